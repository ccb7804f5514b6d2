//! The command `move_leader`: rehearses an election, asks the leader to hand over, and waits for the result.

use super::Running;
use super::commands::document;
use super::page_ensemble::EnsembleView;
use crate::consensus::rehearsal::Rehearsal;
use crate::consensus::successor::Move;
use crate::consensus::zab::ServerId;
use crate::member::{Input, Member};
use crate::server::driver::Driver;
use crate::server::threads::blocking;
use crate::survey::has_missed_any;
use crate::telemetry::admin::json;
use axum::http::StatusCode;
use axum::response::Response;
use std::time::Duration;

pub(super) const NAME: &str = "move_leader";
/// How long the command waits for the next leader.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(10);

/// `id` names the successor; without it, the leader chooses. `rehearse=false` omits the rehearsal.
pub(super) async fn run(
    running: &Running,
    ensemble: &EnsembleView,
    id: Option<&String>,
    rehearse: Option<&String>,
) -> Response {
    let Ok(rehearses) = rehearse.map_or(Ok(true), |text| text.parse()) else {
        return document(StatusCode::BAD_REQUEST, &json::refusal(NAME, "the parameter rehearse must be true or false"));
    };
    let Ok(wanted) = id.map(|id| id.parse()).transpose() else {
        let why = "the parameter id must be the number of a server line";
        return document(StatusCode::BAD_REQUEST, &json::refusal(NAME, why));
    };

    let moved = match choose(running, ensemble, wanted, rehearses).await {
        Ok(planned) => hand_over(running, planned).await,
        Err(why) => Err((StatusCode::CONFLICT, why)),
    };
    match moved {
        Ok(Move { successor, left_behind }) => {
            let left_behind = left_behind.into_iter().map(|(id, _)| id).collect();
            let fields = [
                ("leader_id", successor.into()),
                ("left_behind", left_behind),
                ("command", NAME.into()),
                ("error", serde_json::Value::Null),
            ];
            document(StatusCode::OK, &fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
        }
        Err((status, why)) => document(status, &json::refusal(NAME, &why)),
    }
}

/// Gathers what the core cannot know: a fresh rehearsal, and the digests of Java members.
async fn choose(
    running: &Running,
    ensemble: &EnsembleView,
    wanted: Option<ServerId>,
    rehearses: bool,
) -> Result<Move, String> {
    running.driver.member(|member| member.candidates(wanted))?;

    let mut differing = Vec::new();
    if wanted.is_none() {
        differing.clone_from(&ensemble.survey(running, Duration::ZERO).await.differing);
    }

    let mut rehearsal = None;
    if rehearses {
        let driver = running.driver.clone();
        let rehearsed =
            blocking(move || rehearse(&driver)).await.map_err(|_| "cannot start a thread for the rehearsal")?;
        rehearsal = Some(rehearsed.ok_or("the rehearsal of the election has not finished in time")?);
    }

    let mut candidates = running.driver.member(|member| member.candidates(wanted))?;
    for follower in &mut candidates.followers {
        follower.has_other_data |= differing.contains(&follower.id);
    }
    candidates.choose(wanted, rehearsal.as_ref())
}

/// Waits for a fresh rehearsal, and for another if the first has left a follower out.
fn rehearse(driver: &Driver) -> Option<Rehearsal> {
    let following = Vec::from_iter(driver.member(Member::followers).into_iter().flatten().map(|(id, _)| id));

    let first = driver.rehearse()?;
    if has_missed_any(&first, &following) { driver.rehearse() } else { Some(first) }
}

async fn hand_over(running: &Running, planned: Move) -> Result<Move, (StatusCode, String)> {
    let driver = running.driver.clone();
    let successor = planned.successor;
    let epoch = driver.status().epoch_start;
    // The step may wait for the disk.
    let _ = blocking(move || driver.step(Input::MoveLeader(Some(successor)))).await;
    let next_leader = |member: &Member| member.elected().filter(|_| member.status().epoch_start > epoch);
    let elected = tokio::time::timeout(TIMEOUT, async {
        loop {
            match running.driver.member(next_leader) {
                Some(leader) => return leader,
                None => tokio::time::sleep(POLL).await,
            }
        }
    });
    match elected.await {
        Ok(leader) if leader == successor => Ok(planned),
        Ok(leader) => Err((StatusCode::CONFLICT, format!("server.{leader} was elected instead of server.{successor}"))),
        Err(_) => Err((StatusCode::GATEWAY_TIMEOUT, "this server has no new leader yet; see its log".to_owned())),
    }
}
