//! `oxkeeper member`: lists the members, and carries out the steps that `plan` chooses with `reconfig`.

use std::time::{Duration, Instant};

use serde_json::json;

use super::plan::{self, Change, Step};
use super::{Common, Failure, Outcome, Output, Target, Waiter, in_session, invalid, prepare, refused, seconds, table};
use crate::client::Client;
use crate::commands::connect;
use crate::config::{Ensemble, Member, PeerType};
use crate::survey::{MemberStatus, Status};
use crate::wire::proto::{ErrorCode, path};

/// How long one `reconfig` may take before the state is read again.
const RECONFIG_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a server that has just been started may take to open its client port.
const START_GRACE: Duration = Duration::from_secs(3);
/// A data version that no znode has.
const IMPOSSIBLE_VERSION: i32 = i32::MIN;
const EXIT_CODES: &str = "Exit code 0: done, 1: refused, failed or timed out, 2: invalid arguments or no response.\n\
                          After an interruption, run the same command again.";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Show the server lines of the active configuration
    List(List),
    /// On a new host, write the zoo.cfg and the myid with which it can join
    Prepare(prepare::Args),
    /// Add a running server: first as an observer, and as a voter once it has caught up
    #[command(after_help = EXIT_CODES)]
    Add(Add),
    /// Remove a member, unless that loses the quorum
    #[command(after_help = EXIT_CODES)]
    Remove(Remove),
}

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    #[command(flatten)]
    common: Common,
}

/// A new member.
#[derive(Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct Joiner {
    /// Its server id
    #[arg(value_parser = clap::value_parser!(i64).range(0..=255))]
    pub id: i64,
    /// Its server line, host:quorumPort:electionPort[;[clientPort][;securePort]]. The default client port is that of
    /// --server
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are part of the help")]
    address: String,
    /// Keep the secure port in the server line, although Apache ZooKeeper before 3.10 cannot read such a line
    #[arg(long)]
    secure_port_in_line: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Add {
    #[command(flatten)]
    joiner: Joiner,
    /// Leave it an observer
    #[arg(long)]
    observer: bool,
    /// Add it although it does not report its id and ports
    #[arg(long)]
    no_verify: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Remove {
    /// Its server id
    id: i64,
    /// Succeed if it is not a member
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Debug, clap::Args)]
struct ChangeOptions {
    /// Check the preconditions and show the steps, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// The longest time to wait for members to sync
    #[arg(long, value_name = "SECONDS", default_value = "300", value_parser = seconds)]
    timeout: Duration,
    #[command(flatten)]
    common: Common,
}

pub(super) fn run(command: &Command, out: &mut Output) -> Result<u8, Failure> {
    match command {
        Command::List(args) => args.common.run(out, |target| Ok(list(&target.status()?))),
        Command::Prepare(args) => args.common.run(out, |target| prepare::run(args, target)),
        Command::Add(args) => args.options.common.run(out, |target| add(args, target)),
        Command::Remove(args) => args.options.common.run(out, |target| remove(args, target)),
    }
}

fn list(status: &Status) -> Outcome {
    let state = |id| status.member(id).map_or("", |member| member.state);
    let members = || status.ensemble.members.values();
    let head = ["ID", "SERVER LINE", "STATE"].map(String::from).to_vec();
    let rows = members().map(|member| vec![member.id.to_string(), member.to_string(), state(member.id).into()]);
    let text = match status.ensemble.members.is_empty() {
        true => status.summary.clone(),
        false => table(&std::iter::once(head).chain(rows).collect::<Vec<_>>()),
    };
    let fields = |member: &Member| {
        let voter = member.role == PeerType::Participant;
        json!({"id": member.id, "line": member.to_string(), "voter": voter, "state": state(member.id)})
    };
    let members: Vec<_> = members().map(fields).collect();
    Outcome { code: 0, text, json: json!({"version": format!("{:x}", status.ensemble.version), "members": members}) }
}

impl Joiner {
    /// The new member's addresses. Without TLS, they always include a client address.
    pub(super) fn member(&self, target: &Target) -> Result<Member, Failure> {
        let parse = |line: &str| Member::parse(self.id, line).map_err(|flaw| invalid(flaw.to_string()));
        if self.address.contains(|c: char| c == ',' || c == '=' || c == '\\' || c.is_whitespace() || c.is_control()) {
            return Err(invalid("the server line must have the form host:quorumPort:electionPort[;clientPort]"));
        }
        match parse(&self.address)? {
            member if member.client.is_some() || member.secure_client.is_some() => Ok(member),
            member if target.prober.tls.is_some() => Ok(member),
            member => parse(&format!("{member};{}", seed_port(target))),
        }
    }

    /// The line that the ensemble gets. It has a secure port only on request, or if another line has one already.
    pub(super) fn line(&self, member: &Member, status: &Status) -> Result<Member, Failure> {
        let is_usual = status.ensemble.members.values().any(|other| other.secure_client.is_some());
        if member.secure_client.is_none() || !is_usual && !self.secure_port_in_line {
            return Ok(Member { secure_client: None, ..member.clone() });
        }
        let is_old_java = |one: &&MemberStatus| {
            let minor =
                one.version.as_ref().and_then(|it| it.strip_prefix("3.")?.split('.').next()?.parse::<u32>().ok());
            !is_usual && minor.is_some_and(|minor| minor < 10) && one.implementation.as_deref() == Some("zookeeper")
        };
        match status.members.iter().find(is_old_java) {
            Some(one) => Err(refused(format!(
                "server.{} cannot read a line with a secure port; omit --secure-port-in-line",
                one.id
            ))),
            None => Ok(member.clone()),
        }
    }
}

pub(super) fn seed_port(target: &Target) -> &str {
    target.connector.servers[0].rsplit(':').next().unwrap_or_default()
}

fn add(args: &Add, target: &mut Target) -> Result<Outcome, Failure> {
    let mut requested = args.joiner.member(target)?;
    if args.observer {
        requested.role = PeerType::Observer;
    }
    let uses_tls = target.prober.tls.is_some();
    let secure = requested.secure_client.as_ref().filter(|_| uses_tls);
    let client = secure.or(requested.client.as_ref());
    if client.is_none() && !uses_tls {
        return Err(invalid("the server line has only a secure port; connect with TLS"));
    }
    let host = client.map(|client| &client.host).filter(|host| !host.is_any()).unwrap_or(&requested.addresses[0].host);
    // If the line names no secure port, it may be the same as on the other members.
    let usual = seed_port(target).parse().unwrap_or(crate::client::DEFAULT_PORT);
    let port = client.map_or(usual, |client| client.port);
    let other_port = Some(usual).filter(|usual| uses_tls && secure.is_none() && *usual != port);
    let (prober, grace_end) = (target.prober.clone(), Instant::now() + START_GRACE);
    let probe = |port| {
        let address = connect::address(host.as_str(), port);
        prober.report(&address).map_err(|error| format!("{address}: {error}"))
    };
    let role = if requested.role == PeerType::Observer { "an observer" } else { "a voter" };
    converge(target, &args.options, &format!("server.{} is {role}", requested.id), None, |status| {
        let joiner = probe(port).or_else(|why| other_port.map_or(Err(why), probe));
        let line = args.joiner.line(&requested, status)?;
        match &joiner {
            Err(why) if Instant::now() < grace_end && status.member(requested.id).is_err() && !args.options.dry_run => {
                Ok(Step::Wait(why.clone()))
            }
            Ok(report) if plan::is_unverified(status, requested.id, report) && !args.no_verify => {
                Err(refused(format!(
                    "server.{} does not report its id and ports, so the server line cannot be checked. Start it with \
                 statusReport.enabled=true or with conf in 4lw.commands.whitelist, or use --no-verify",
                    requested.id
                )))
            }
            Ok(report) if report.has_secure_line && line.secure_client.is_none() && status.member(line.id).is_err() => {
                Err(refused(format!(
                    "server.{} has its secure port in its server line, which Apache ZooKeeper before 3.10 cannot read. \
                     Run oxkeeper member prepare and restart it, or use --secure-port-in-line",
                    line.id
                )))
            }
            _ => plan::add(status, &line, joiner.as_ref().map_err(String::as_str)),
        }
    })
}

fn remove(args: &Remove, target: &mut Target) -> Result<Outcome, Failure> {
    if !args.if_exists {
        let unknown = |why| invalid(format!("{why}. If an earlier run has removed it, nothing is left to do"));
        target.status()?.member(args.id).map_err(unknown)?;
    }
    let goal = format!("server.{} is not a member, and can be stopped", args.id);
    converge(target, &args.options, &goal, Some(args.id), |status| plan::remove(status, args.id))
}

/// Takes the steps that `next_step` chooses until `goal` is reached. `leaving` is a member to be removed.
fn converge(
    target: &mut Target,
    options: &ChangeOptions,
    goal: &str,
    leaving: Option<i64>,
    next_step: impl Fn(&Status) -> Result<Step, Failure>,
) -> Result<Outcome, Failure> {
    let mut waiter = Waiter::new(options.timeout);
    let (mut done, mut is_started) = (Vec::<String>::new(), false);
    let mut status = target.status()?;
    if status.failures_tolerated.is_none() {
        return Err(refused(format!("there is no quorum: {}; nothing was changed", status.summary)));
    }
    loop {
        let stays = status.members.iter().filter(|member| member.healthy && Some(member.id) != leaving);
        let servers: Vec<_> = stays.filter_map(|member| Some(member.response()?.0.clone())).collect();
        if !servers.is_empty() {
            target.connector.servers = servers;
        }

        let mut step = next_step(&status);
        if matches!(step, Ok(Step::Reconfig(_))) || is_started && matches!(step, Ok(Step::Done)) {
            status = target.rehearsed(status, leaving, || target.status());
            step = next_step(&status).and_then(|step| rehearsed_step(&status, step));
        }

        let with_state = |failure: Failure| {
            let state = if done.is_empty() {
                "nothing was changed".into()
            } else {
                format!("done so far: {}", done.join(", "))
            };
            Failure { text: format!("{}; {state}", failure.text), ..failure }
        };
        let outcome = |text, steps: &[String]| Outcome {
            code: 0,
            text,
            json: json!({"dry_run": options.dry_run, "steps": steps, "status": status}),
        };
        let obstacle = match step {
            Ok(Step::Done) => return Ok(outcome(format!("{goal}\n{}{}", notes(&status), status.summary), &done)),
            Ok(Step::Wait(obstacle)) => obstacle,
            Ok(Step::Reconfig(changes)) if options.dry_run => {
                check_permission(target).map_err(with_state)?;
                let steps: Vec<_> = changes.iter().map(Change::to_string).collect();
                return Ok(outcome(format!("would run:\n  {}", steps.join("\n  ")), &steps));
            }
            Ok(Step::Reconfig(changes)) => {
                waiter.show(&changes[0].to_string());
                let obstacle = reconfig(target, &changes[0], &status.ensemble).map_err(with_state)?;
                is_started = true;
                done.extend(obstacle.is_none().then(|| changes[0].to_string()));
                obstacle.unwrap_or_else(|| "the members take the new configuration".into())
            }
            // Members may be out of sync briefly after a reconfiguration.
            Err(failure) if is_started && failure.code == super::REFUSED => failure.text,
            Err(failure) => return Err(with_state(failure)),
        };
        if options.dry_run || !waiter.pause(&obstacle) {
            let next = if options.dry_run {
                "the change would have to wait"
            } else {
                "timed out; run the command again to continue"
            };
            return Err(refused(format!("{obstacle}: {next}")));
        }
        status = loop {
            match target.status() {
                Ok(status) => break status,
                Err(failure) if waiter.pause(&failure.text) => {}
                Err(failure) => return Err(failure),
            }
        };
    }
}

/// The last change decides, so that a server does not become an observer if it cannot become a voter.
fn rehearsed_step(status: &Status, step: Step) -> Result<Step, Failure> {
    if let Step::Reconfig(changes) = &step
        && let Some(last) = changes.last()
    {
        plan::check_election(status, last)?;
    }
    Ok(step)
}

/// The lines that say what the rehearsal has found, or could not try.
fn notes(status: &Status) -> String {
    let Some(rehearsal) = &status.rehearsal else { return String::new() };
    let warnings = rehearsal.warnings().into_iter().map(|warning| format!("warning: {warning}"));
    rehearsal.limit().into_iter().chain(warnings).map(|line| line + "\n").collect()
}

/// Applies `change` if the active configuration is still `active`. Returns a reason if the failure is transient or the
/// outcome unknown; the caller must then read the state again.
pub(super) fn reconfig(target: &Target, change: &Change, active: &Ensemble) -> Result<Option<String>, Failure> {
    let line = |member: &Member| format!("server.{}={member}", member.id);
    let (joining, leaving, all) = match change {
        // Only the non-incremental form takes a line without a client address.
        Change::Join(member) if member.client.is_none() && member.secure_client.is_none() => {
            let others = active.members.values().filter(|other| other.id != member.id);
            (None, None, Some(Vec::from_iter(others.chain([member]).map(line)).join(",")))
        }
        Change::Join(member) => (Some(line(member)), None, None),
        Change::Leave(id) => (None, Some(id.to_string()), None),
    };
    let send = async |client: &Client| {
        client.reconfig(joining.as_deref(), leaving.as_deref(), all.as_deref(), active.version).await
    };
    let result = in_session(&target.connector.as_super_user(), &target.connector.servers[0], RECONFIG_TIMEOUT, send);
    let Err(error) = result.map_err(|why| refused(format!("{why}; run the command again to continue")))? else {
        return Ok(None);
    };
    match error.code() {
        // Without a code the connection was lost, as it is when the leader leaves.
        None
        | Some(
            ErrorCode::BAD_VERSION
            | ErrorCode::RECONFIG_IN_PROGRESS
            | ErrorCode::NEW_CONFIG_NO_QUORUM
            | ErrorCode::CONNECTION_LOSS,
        ) => Ok(Some(format!("reconfig: {error}"))),
        Some(code) => Err(refusal(code, target)),
    }
}

/// Sends two requests that cannot succeed. How they fail shows whether a `reconfig` would be allowed.
fn check_permission(target: &Target) -> Result<(), Failure> {
    let send = async |client: &Client| {
        let enabled = client.reconfig(None, Some("-1"), None, i64::MAX).await.err();
        [enabled, client.set_data(path::CONFIG, b"", IMPOSSIBLE_VERSION).await.err()]
    };
    let errors = in_session(&target.connector.as_super_user(), &target.connector.servers[0], RECONFIG_TIMEOUT, send)
        .map_err(refused)?;
    match errors.into_iter().flatten().find(|error| error.code() != Some(ErrorCode::BAD_VERSION)) {
        Some(error) => Err(error.code().map_or_else(|| refused(error.to_string()), |code| refusal(code, target))),
        None => Ok(()),
    }
}

fn refusal(code: ErrorCode, target: &Target) -> Failure {
    let advice = match code {
        ErrorCode::RECONFIG_DISABLED => "set reconfigEnabled=true on every member",
        ErrorCode::NO_AUTH => {
            "use --auth or OXKEEPER_AUTH with a super user, or an identity that may write /zookeeper/config"
        }
        ErrorCode::BAD_ARGUMENTS => {
            "members must not share an address, and fewer than two voters need standaloneEnabled=false"
        }
        _ => "see the leader's log",
    };
    let cause = if code == ErrorCode::NO_AUTH { target.without_super_user() } else { String::new() };
    refused(format!("the leader refuses the reconfiguration with {code}{cause}: {advice}"))
}
