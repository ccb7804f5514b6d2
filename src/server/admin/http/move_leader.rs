//! The command `move_leader`: asks the leader to hand over, and waits for the result.

use super::Running;
use super::commands::document;
use crate::consensus::zab::ServerId;
use crate::member::{Input, Member};
use crate::server::threads::blocking;
use crate::telemetry::admin::json;
use axum::http::StatusCode;
use axum::response::Response;
use std::time::Duration;

pub(super) const NAME: &str = "move_leader";
/// How long the command waits for the next leader.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(10);

/// `id` names the successor; without it, the leader chooses.
pub(super) async fn run(running: &Running, id: Option<&String>) -> Response {
    match hand_over(running, id).await {
        Ok(leader) => {
            let fields = [("leader_id", leader.into()), ("command", NAME.into()), ("error", serde_json::Value::Null)];
            document(StatusCode::OK, &fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
        }
        Err((status, why)) => document(status, &json::refusal(NAME, &why)),
    }
}

async fn hand_over(running: &Running, id: Option<&String>) -> Result<ServerId, (StatusCode, String)> {
    let not_an_id = |_| (StatusCode::BAD_REQUEST, "the parameter id must be the number of a server line".to_owned());
    let (driver, wanted) = (running.driver.clone(), id.map(|id| id.parse()).transpose().map_err(not_an_id)?);
    let successor = driver.member(|member| member.successor(wanted)).map_err(|why| (StatusCode::CONFLICT, why))?;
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
        Ok(leader) if leader == successor => Ok(leader),
        Ok(leader) => Err((StatusCode::CONFLICT, format!("server.{leader} was elected instead of server.{successor}"))),
        Err(_) => Err((StatusCode::GATEWAY_TIMEOUT, "this server has no new leader yet; see its log".to_owned())),
    }
}
