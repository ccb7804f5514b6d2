//! `oxkeeper status`: a table of all members, and `--can-stop` and `--wait` for rolling restarts.

use std::time::Duration;

use serde_json::json;

use super::{Common, Failure, INVALID, Outcome, REFUSED, Target, Waiter, invalid, seconds, table};
use crate::survey::{FsyncTime, Health, MemberStatus, ObserverProgress, Overrides, Status, TIMED_OUT};
use crate::wire::printable;

/// An older figure is shown with its age.
const CURRENT: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Client addresses, as for --server
    #[arg(value_name = "SERVER", conflicts_with = "server")]
    pub(super) servers: Vec<String>,
    /// Rehearse an election, and ask whether the ensemble keeps serving if this member stops
    #[arg(long, value_name = "ID")]
    can_stop: Option<i64>,
    /// With --can-stop: do not ask whether the other members can take this member's clients
    #[arg(long, requires = "can_stop")]
    ignore_clients: bool,
    /// With --can-stop: accept that a voter whose digest differs from the leader's would win the election
    #[arg(long, requires = "can_stop")]
    ignore_digests: bool,
    /// Wait until every member is synced with the leader, and accepts the session passwords in use; with --can-stop, until that member can stop
    #[arg(long)]
    wait: bool,
    /// The longest time that --wait waits
    #[arg(long, value_name = "SECONDS", default_value = "300", value_parser = seconds, requires = "wait")]
    timeout: Duration,
    /// Print the requests that confinement refuses or would refuse, as rules that would allow them
    #[arg(long, conflicts_with_all = ["can_stop", "wait"])]
    refusals: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) fn run(args: &Args, target: &mut Target) -> Result<Outcome, Failure> {
    if args.refusals {
        return super::refusals::run(target);
    }

    let mut waiter = Waiter::new(args.timeout);
    // A SASL login takes several round trips, and may need a KDC.
    let is_urgent = !args.wait && !target.connector.configuration.wants_sasl;
    loop {
        let survey = || if is_urgent { target.status_within(target.prober.timeout) } else { target.status() };
        let status = survey().map(|status| match args.can_stop {
            Some(id) if status.needs_rehearsal_to_stop(id) => target.rehearsed(status, Some(id), survey),
            _ => status,
        });
        let mut status = match status {
            Ok(status) => status,
            Err(failure) if args.wait && waiter.pause(&failure.text) => continue,
            Err(mut failure) => {
                failure.text.extend(timeout_advice(&failure.text).map(|advice| format!("; {advice}")));
                return Err(failure);
            }
        };
        super::loading::add_progress(&mut status);
        let (is_met, answer) = match args.can_stop {
            Some(id) => {
                target.prober.try_handshakes(&mut status);
                can_stop(&mut status, id, Overrides { clients: args.ignore_clients, digests: args.ignore_digests })?
            }
            None => (is_settled(&status), String::new()),
        };
        if args.wait && !is_met && waiter.pause(format!("{}\n{answer}", obstacles(&status)).trim_end()) {
            continue;
        }
        let code = match status.health {
            _ if args.wait || args.can_stop.is_some() => u8::from(!is_met),
            Health::Healthy => 0,
            Health::Degraded => REFUSED,
            Health::Unavailable | Health::Unknown => INVALID,
        };
        let mut json = json!(status);
        json["can_stop"] = args.can_stop.map(|_| is_met).into();
        json["can_stop_reason"] = Some(answer.as_str()).filter(|answer| !answer.is_empty()).into();
        return Ok(Outcome { code, text: format!("{}\n{answer}", text(&status)).trim_end().into(), json });
    }
}

/// What `--wait` waits for.
fn is_settled(status: &Status) -> bool {
    status.failures_tolerated.is_some()
        && status.members.iter().all(|one| one.healthy)
        && status.secret_conflicts().is_empty()
}

/// Returns the verdict and its line, and adds its warnings to the status.
fn can_stop(status: &mut Status, id: i64, overrides: Overrides) -> Result<(bool, String), Failure> {
    status.member(id).map_err(invalid)?;

    match status.can_stop_despite(id, overrides) {
        Ok(approval) => status.warnings.extend(approval.warnings),
        Err(refusal) => {
            return Ok((false, format!("server.{id} cannot stop: {}. Remedy: {}", refusal.why, refusal.remedy)));
        }
    }

    let election = if status.leader == Some(id) { "; it leads, so an election follows" } else { "" };
    Ok((true, format!("server.{id} can stop{election}")))
}

fn problems(status: &Status) -> Vec<String> {
    let problem = |one: &MemberStatus| Some(format!("server.{}: {}", one.id, printable::escape(one.problem.as_ref()?)));
    status.members.iter().filter_map(problem).collect()
}

/// A slow network looks like a member that hangs.
fn timeout_advice(problem: &str) -> Option<&'static str> {
    problem.contains(TIMED_OUT).then_some("if the network is slow, raise --response-timeout")
}

/// The summary, and below it each problem once, with the members that have it.
fn obstacles(status: &Status) -> String {
    let mut groups = Vec::<(&String, String)>::new();
    for member in &status.members {
        let Some(problem) = &member.problem else { continue };
        match groups.iter_mut().find(|(known, _)| *known == problem) {
            Some((_, names)) => *names += &format!(", server.{}", member.id),
            None => groups.push((problem, format!("server.{}", member.id))),
        }
    }

    let mut text = status.summary.clone();
    text.extend(groups.iter().map(|(problem, names)| format!("\n  {names}: {}", printable::escape(problem))));
    text.extend(status.secret_conflicts().iter().map(|conflict| format!("\n  {conflict}")));
    text
}

fn text(status: &Status) -> String {
    let head = ["ID", "ADDRESS", "ROLE", "SERVER", "ZXID", "LAG", "DIGEST", "CLIENTS", "DISK FREE"];
    let head = head.into_iter().chain(["FSYNC", "TO LEADER", "MEMORY", "ZNODES"]).map(String::from).collect();
    let rows: Vec<_> = std::iter::once(head).chain(status.members.iter().map(row)).collect();
    let warnings = status.warnings.iter().map(|warning| format!("warning: {warning}"));
    let verdict = format!("{}: {}", json!(status.health).as_str().unwrap_or_default(), status.summary);
    let rehearsal = status.rehearsal.iter().map(|it| it.summary.clone()).filter(|summary| !summary.is_empty());
    let notes = status.observers.iter().map(progress).chain(status.secret_notes()).chain(rehearsal);
    let notes = notes.chain(status.confinement_notes());
    let advice = status.members.iter().find_map(|one| timeout_advice(one.problem.as_ref()?));
    let notes = notes.chain(problems(status)).chain(advice.map(|advice| format!("hint: {advice}"))).chain(warnings);
    let notes = notes.chain(status.slow_writes.iter().map(|cause| format!("slow: {cause}")));
    let notes = notes.chain(status.next_step.iter().map(|step| format!("next step: {step}")));
    [table(&rows)].into_iter().chain(notes).chain([verdict]).collect::<Vec<_>>().join("\n")
}

fn progress(observer: &ObserverProgress) -> String {
    let ObserverProgress { id, matching_transactions, differing_transactions, lag, resources } = observer;
    format!(
        "server.{id} observes: {matching_transactions} transactions with the leader's digest, {differing_transactions} \
         with another; lag {lag}; memory {}; CPU {:.1} s in {} s",
        indicatif::HumanBytes(resources.memory_bytes),
        resources.cpu_seconds,
        resources.uptime_seconds
    )
}

fn fsync_cell(FsyncTime { ms, age_ms }: FsyncTime) -> String {
    let age = Duration::from_millis(age_ms.unsigned_abs());
    let age = if age > CURRENT { format!(" ({:#} ago)", indicatif::HumanDuration(age)) } else { String::new() };
    format!("{ms:.1} ms{age}")
}

fn row(member: &MemberStatus) -> Vec<String> {
    let cells = [
        Some(member.id.to_string()),
        member.address.clone(),
        Some(member.state.into()),
        member.implementation.as_ref().zip(member.version.as_ref()).map(|(name, version)| format!("{name} {version}")),
        member.zxid.clone(),
        member.lag.map(|lag| lag.to_string()),
        member.digest_matches.map(|matches| if matches { "same" } else { "DIFFERS" }.into()),
        member.clients.map(|clients| clients.to_string()),
        member.disk.map(|disk| format!("{} ({}%)", indicatif::HumanBytes(disk.free_bytes), disk.free_percent())),
        member.fsync.map(fsync_cell),
        member.round_trip_ms.map(|ms| if ms == 0 { "<1 ms".into() } else { format!("{ms} ms") }),
        member.memory_bytes.map(|bytes| {
            let percent = member.memory_max_bytes.and_then(|max| bytes.saturating_mul(100).checked_div(max));
            format!("{}{}", indicatif::HumanBytes(bytes), percent.map_or_default(|percent| format!(" ({percent}%)")))
        }),
        member.znodes.map(|znodes| znodes.to_string()),
    ];
    cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".into())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_fsync_time_shows_its_age() {
        let cells = [500, 300_000].map(|age_ms| fsync_cell(FsyncTime { ms: 1.25, age_ms }));
        assert_eq!(cells, ["1.2 ms", "1.2 ms (5m ago)"]);
    }

    #[test]
    fn only_a_late_response_names_the_timeout() {
        let hints = |problem: &str| {
            let member = |id| MemberStatus { id, problem: Some(problem.into()), ..Default::default() };
            text(&Status { members: [1, 2].map(member).into(), ..Status::default() })
                .matches("--response-timeout")
                .count()
        };
        assert_eq!((hints("zk1:2181: no response in time"), hints("zk1:2181: Connection refused")), (1, 0));
    }

    #[test]
    fn a_wait_shows_each_problem_once_on_a_line_of_its_own() {
        let member =
            |(id, problem): (i64, &str)| MemberStatus { id, problem: Some(problem.into()), ..Default::default() };
        let status = Status {
            summary: "no leader".into(),
            members: [(1, "advice"), (2, "down"), (3, "advice")].map(member).into(),
            ..Status::default()
        };
        assert_eq!(obstacles(&status), "no leader\n  server.1, server.3: advice\n  server.2: down");
    }
}
