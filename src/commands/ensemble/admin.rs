//! `oxkeeper move-leader` and `oxkeeper log-level`: they find a server's admin port, and run its command there.

use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Common, Failure, INVALID, Outcome, Target, Waiter, invalid, refused, table};
use crate::commands::http::{AdminUrl, Request, Response};
use crate::survey::{MemberStatus, Move, Role, Status};
use crate::wire::printable;

/// Longer than the server waits for the next leader.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(40);
/// How long the members may take to follow the new leader.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Ends the message if a server has not authorized the caller.
const AUTH_HINT: &str =
    "; use --auth or OXKEEPER_AUTH with a super user, or an identity that has all permissions on / (not SASL)";
/// Ends the message if a server does not know the caller's address as that of a member's host.
const HOST_HINT: &str = "; use --auth or OXKEEPER_AUTH with an administrator, or run the command on a member's host. \
                         Behind NAT, a member recognizes only its own host";
/// Ends the message instead, if the caller's password was not sent.
const PLAINTEXT_HINT: &str = "; the password was not sent, because this command uses TLS and the admin port does not. Set \
                              admin.portUnification=true on the server, or accept plaintext with http:// in --admin";
/// How a server ends such a refusal.
const HOST_REFUSAL: &str = "a caller on a member's host";
/// How a server ends its refusal of a confined caller.
const CONFINED_REFUSAL: &str = "the local socket";

#[derive(Debug, clap::Args)]
pub(crate) struct MoveLeader {
    /// The next leader [default: the best follower, by its data, its health and failover.preferredLeaders]
    id: Option<i64>,
    /// The leader's admin server, if it is not reached at the port that it reports
    #[arg(long, value_name = "[https://]HOST:PORT")]
    admin: Option<String>,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct LogLevel {
    /// A level (error, warn, info, debug, trace), a filter (info,oxkeeper::store=debug), or "reset" for the filter of
    /// the server's start. Without it, the current filter is shown
    filter: Option<String>,
    /// Apply to all members, not only to the servers of --server
    #[arg(long)]
    all: bool,
    /// Use this admin server instead of --server
    #[arg(long, value_name = "[https://]HOST:PORT", conflicts_with = "all")]
    admin: Option<String>,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) fn move_leader(args: &MoveLeader, target: &mut Target) -> Result<Outcome, Failure> {
    let status = target.admin_status(&[])?;
    // Without an id, this still rejects a standalone server.
    status.member(args.id.or(status.members.first().map(|first| first.id)).unwrap_or(0)).map_err(invalid)?;
    let leader = status.leader.filter(|_| status.failures_tolerated.is_some());
    let before = leader.ok_or_else(|| refused(format!("there is no quorum: {}", status.summary)))?;
    let outcome = |mut text: String, leader, left_behind: &[(i64, String)]| {
        text.extend(left_behind.iter().map(|(id, why)| format!("\nwarning: server.{id} stays behind, because {why}")));
        let left_behind = Vec::from_iter(left_behind.iter().map(|(id, _)| id));
        Outcome {
            code: 0,
            text,
            json: json!({"previous_leader": before, "leader": leader, "left_behind": left_behind}),
        }
    };
    if args.id == Some(before) {
        return Ok(outcome(format!("server.{before} is the leader already"), before, &[]));
    }
    if let Some(member) = args.id.and_then(|id| status.member(id).ok()).filter(|member| !member.healthy) {
        let why = member.problem.as_deref().unwrap_or_default();
        return Err(refused(format!("server.{} cannot lead: {why}; nothing was changed", member.id)));
    }
    let url = match &args.admin {
        Some(admin) => AdminUrl::parse(admin),
        None => member_url(&status, before, target).map_err(|why| {
            refused(format!("{why}. To change the leader without that command, restart server.{before}"))
        })?,
    };
    let status = target.rehearsed(status, Some(before), || target.admin_status(&[]));
    let (command, mut left_behind) = move_command(&status, before, args.id)?;
    if let Some(limit) = status.rehearsal.as_ref().and_then(|rehearsal| rehearsal.limit()) {
        Waiter::new(Duration::ZERO).show(&limit);
    }
    let after = match send(target, &url, "POST", &command) {
        Ok(fields) => {
            let reported = fields["left_behind"].as_array().into_iter().flatten().filter_map(Value::as_i64);
            left_behind.extend(reported.map(|id| (id, "it has failed in the leader's rehearsal".into())));
            fields["leader_id"].as_i64().unwrap_or(-1)
        }
        Err(failure) if failure.code == INVALID => {
            let after = leader_after_stop(target, &status, before).ok_or(failure)?;
            let text = format!(
                "server.{after} is the leader now, instead of server.{before}, which has stopped serving; see its log"
            );
            let is_wanted = args.id.is_none_or(|id| id == after);
            return if is_wanted { Ok(outcome(text, after, &left_behind)) } else { Err(refused(text)) };
        }
        Err(failure) => return Err(failure),
    };

    // Wait until the members have synced with the new leader, so that a script's next command finds them serving.
    let is_expected = |one: &&MemberStatus| one.healthy && left_behind.iter().all(|(id, _)| *id != one.id);
    let is_settled = |now: Status| {
        now.leader == Some(after) && status.members.iter().filter(is_expected).all(|one| now.is_healthy(one.id))
    };
    let mut waiter = Waiter::new(SETTLE_TIMEOUT);
    while !target.admin_status(&[]).is_ok_and(is_settled) && waiter.pause("the members sync with the new leader") {}
    Ok(outcome(format!("server.{after} is the leader now, instead of server.{before}"), after, &left_behind))
}

/// The next leader, if the old one has stopped without a response. It does so if it cannot write the new epoch.
fn leader_after_stop(target: &Target, status: &Status, before: i64) -> Option<i64> {
    let role = |member: &MemberStatus| Some(target.prober.report(member.response()?.0).ok()?.role);
    let old = status.member(before).ok()?;
    let leads = |member: &&MemberStatus| role(member) == Some(Role::Leader);

    let mut waiter = Waiter::new(SETTLE_TIMEOUT);
    loop {
        match status.members.iter().find(leads) {
            Some(leader) if leader.id == before => return None,
            Some(leader) if role(old).is_none_or(|role| role == Role::NotServing) => return Some(leader.id),
            _ if waiter.pause("the leader has not responded") => {}
            _ => return None,
        }
    }
}

/// The admin command for the leader, and who is known to stay behind. The leader rehearses by itself, unless a follower
/// has done so for this command.
fn move_command(status: &Status, leader: i64, wanted: Option<i64>) -> Result<(String, Vec<(i64, String)>), Failure> {
    if status.leader != Some(leader) {
        return Err(refused(format!("server.{leader} no longer leads; run the command again")));
    }
    let is_rehearsed = status.fresh_rehearsal.is_some();

    // Without a rehearsal here, the leader can choose better. But it may not see the digests that this command has seen.
    if !is_rehearsed && wanted.is_none() && !status.members.iter().any(MemberStatus::has_other_data) {
        return Ok(("move_leader".into(), Vec::new()));
    }
    let Move { successor, left_behind } =
        status.successor(wanted).map_err(|why| refused(format!("{why}; nothing was changed")))?;

    // Earlier releases refuse the parameter.
    let report = status.member(leader).ok().and_then(|member| member.report.as_ref());
    let knows_option = report.is_some_and(|it| it.rehearsal_unit_ms.is_some());
    let option = if is_rehearsed && knows_option { "&rehearse=false" } else { "" };
    Ok((format!("move_leader?id={successor}{option}"), left_behind))
}

pub(super) fn log_level(args: &LogLevel, target: &mut Target) -> Result<Outcome, Failure> {
    let urls: Vec<_> = match &args.admin {
        Some(admin) => vec![AdminUrl::parse(admin)],
        None if args.all => {
            let status = target.admin_status(&[])?;
            let urls = status.members.iter().map(|member| member_url(&status, member.id, target));
            let advice = |why| {
                refused(format!("{why}; nothing was changed. Name the other members with --server, without --all"))
            };
            urls.collect::<Result<_, _>>().map_err(advice)?
        }
        None => named_urls(target)?,
    };
    let run_on_all = |method, command: &str| -> Result<Vec<Value>, Failure> {
        urls.iter()
            .map(|url| Ok(json!({"admin": url.server, "filter": send(target, url, method, command)?["filter"]})))
            .collect()
    };
    // The GET verifies that every server accepts the command before any server is changed.
    let mut servers = run_on_all("GET", "log_level")?;
    if let Some(filter) = &args.filter {
        servers = run_on_all("POST", &format!("log_level?filter={}", encoded(filter)))?;
    }
    let row =
        |server: &Value| ["admin", "filter"].map(|name| server[name].as_str().unwrap_or_default().into()).to_vec();
    Ok(Outcome {
        code: 0,
        text: table(&servers.iter().map(row).collect::<Vec<_>>()),
        json: json!({ "servers": servers }),
    })
}

/// The value of a parameter in a URL. The server logs it in this form.
pub(super) fn encoded(value: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'/').remove(b':').remove(b'-').remove(b'_');
    utf8_percent_encode(value, ESCAPED).to_string()
}

/// The admin servers of the servers that `--server` names.
pub(super) fn named_urls(target: &Target) -> Result<Vec<AdminUrl>, Failure> {
    let url = |server: &String| {
        let seed = target.prober.pin(server).map_err(|error| invalid(format!("{server}: {error}")))?;
        target.admin_url(&seed.address, &seed.report).map_err(refused)
    };
    target.connector.servers.iter().map(url).collect()
}

/// The admin server of a member, or why it lacks the commands for an incident.
pub(super) fn control_url(member: &MemberStatus, target: &Target) -> Result<AdminUrl, String> {
    match member.response() {
        None => Err("it does not respond".into()),
        Some((_, report)) if report.implementation == "zookeeper" => {
            Err("it is Apache ZooKeeper, or has statusReport.enabled=false".into())
        }
        Some((address, report)) => target.admin_url(address, report),
    }
}

fn member_url(status: &Status, id: i64, target: &Target) -> Result<AdminUrl, String> {
    let member = status.members.iter().find(|member| member.id == id);
    let known = member.and_then(|member| member.response());
    let (address, report) = known.ok_or_else(|| {
        format!("server.{id} does not respond on its client port; name its admin server with --admin")
    })?;
    target.admin_url(address, report)
}

/// Why an admin server has refused the caller.
#[derive(Clone, Copy)]
enum Denial {
    /// The caller lacks an identity with the right to the command.
    Identity,
    /// The server would have accepted the command from its own host.
    ForeignHost,
    /// The caller's password was not sent.
    Plaintext,
    /// The server's confinement rules do not give `/` to the caller.
    Confined,
}

/// What an admin server has answered.
struct Answer {
    result: Result<Response, Failure>,
    denial: Option<Denial>,
}

/// The field that every response of an admin server has.
#[derive(Deserialize)]
struct Verdict {
    error: Option<String>,
}

/// Runs an admin command, and returns its fields.
pub(super) fn send(target: &Target, url: &AdminUrl, method: &str, command: &str) -> Result<Value, Failure> {
    send_as(target, url, method, command)
}

/// Like [`send`]. A long list takes far less memory in a type of its own than as a [`Value`].
pub(super) fn send_as<T: DeserializeOwned>(
    target: &Target,
    url: &AdminUrl,
    method: &str,
    command: &str,
) -> Result<T, Failure> {
    let Answer { mut result, denial } = send_once(target, url, method, command)?;

    // Behind NAT, even a connection from the member's own host can arrive from another address.
    if matches!(denial, Some(Denial::ForeignHost | Denial::Plaintext | Denial::Confined))
        && let Some(Ok(local)) = url.local.map(|local| target.local_url(local))
    {
        result = send_once(target, &local, method, command)?.result;
    }
    serde_json::from_slice(result?.body()).map_err(|error| invalid(format!("admin server {}: {error}", url.server)))
}

/// The failure of a request to a local socket.
pub(super) fn no_local_response(url: &AdminUrl, error: &dyn std::fmt::Display) -> Failure {
    invalid(format!(
        "no response from {}: {error}. It must be a server that has started, and this user must be root or its user",
        url.server
    ))
}

fn send_once(target: &Target, url: &AdminUrl, method: &str, command: &str) -> Result<Answer, Failure> {
    let is_withheld = target.withholds_password(url);
    let auth = target.connector.admin_auth(&url.server, url.is_https).filter(|_| !is_withheld);
    // The caller's address is an identity too, and suffices while the root's ACL is open.
    let authorization = auth.map_or("ip".into(), |(scheme, credentials)| format!("{scheme} {credentials}"));
    let tls = url.is_https.then(|| target.connector.dialler()).transpose().map_err(invalid)?;
    let request =
        Request { method, command, authorization: Some(&authorization), tls: tls.as_ref(), timeout: COMMAND_TIMEOUT };
    let unreachable = |error: &dyn std::fmt::Display| match url.process {
        Some(_) => no_local_response(url, error),
        None => invalid(format!("admin server {}: {error}", url.server)),
    };
    let response = url.send(&request).map_err(|error| unreachable(&error))?;

    let verdict = serde_json::from_slice::<Verdict>(response.body()).ok();
    let why = verdict.as_ref().and_then(|verdict| verdict.error.as_deref());
    let denial = match response.status {
        200 if verdict.is_some() && why.is_none() => {
            return Ok(Answer { result: Ok(response), denial: None });
        }
        0 if url.process.is_some() => return Err(unreachable(&"it has closed the connection")),
        401 if url.process.is_some() => None,
        401 | 403 if is_withheld => Some(Denial::Plaintext),
        403 if why.is_some_and(|why| why.ends_with(HOST_REFUSAL)) => Some(Denial::ForeignHost),
        403 if why.is_some_and(|why| why.ends_with(CONFINED_REFUSAL)) => Some(Denial::Confined),
        401 | 403 => Some(Denial::Identity),
        _ => None,
    };
    let hint = match denial {
        Some(Denial::Identity) => target.without_super_user() + AUTH_HINT,
        Some(Denial::ForeignHost) => HOST_HINT.into(),
        Some(Denial::Confined) => "; use --auth or OXKEEPER_AUTH with such an identity (not SASL)".into(),
        Some(Denial::Plaintext) => PLAINTEXT_HINT.into(),
        None if why.is_some_and(|why| why.starts_with("Unknown command")) => {
            "; it needs a later version of Oxkeeper".into()
        }
        None => String::new(),
    };

    let failure: fn(String) -> Failure = if response.status == 400 || why.is_none() { invalid } else { refused };
    let why = why.unwrap_or("the response is not that of an admin server; for HTTPS, begin --admin with https://");
    let failure = failure(format!("admin server {}: {}{hint}", url.server, printable::escape(why)));
    Ok(Answer { result: Err(failure), denial })
}
