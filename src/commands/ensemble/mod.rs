//! The commands that operate a running ensemble: `status`, `move-leader`, `member`, `log-level`, `reload`, `session`
//! and `rebalance`. They act as a client does, on the client port and the admin port, or on the local socket.
//! Must not depend on the server's modules.

mod acls;
mod admin;
pub(super) mod apply;
mod census;
mod client_ports;
mod expire;
mod loading;
mod member;
pub(super) mod own_ensemble;
mod past_clients;
mod plan;
mod prepare;
mod reach;
mod rebalance;
mod refusals;
mod reload;
mod session;
mod spread;
mod status;

pub(super) use past_clients::past_clients;

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::{Value, json};

use super::connect::{self, ConnectArgs, Connector};
use super::terminal::{self, table};
use super::tools::{Failure, Output};
use crate::client::Client;
use crate::config::shell_quote;
use crate::survey::{Prober, RESPONSE_TIMEOUT, ReadConfig, Status, TLS_RESPONSE_TIMEOUT};
use crate::wire::printable;
use crate::wire::proto::{ErrorCode, path};

/// The exit code when the state of the ensemble does not allow the command, or the command has failed.
const REFUSED: u8 = 1;
/// The exit code for invalid arguments, and when no named server responds.
const INVALID: u8 = 2;
/// The interval between status requests.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long it may take to read the server list through a session.
const SESSION_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Show every member of an ensemble, and how many more can fail
    ///
    /// Exit code 0: healthy, 1: degraded, 2: no quorum. With --can-stop or --wait, 0: yes, 1: no. In every form, 2 also
    /// means invalid arguments, no response, or servers that are not one ensemble.
    Status(status::Args),
    /// Hand the leadership to another voter
    ///
    /// Exit code 0: that voter leads, 1: refused or failed, 2: invalid arguments or no response.
    MoveLeader(admin::MoveLeader),
    /// List, add and remove the members of an ensemble
    #[command(subcommand)]
    Member(member::Command),
    /// Show or change the log filter of running servers
    ///
    /// Exit code 0: done, 1: refused or failed, 2: invalid arguments or no response.
    LogLevel(admin::LogLevel),
    /// Apply changed limits, passwords and certificates to running servers
    ///
    /// Each server reads its own zoo.cfg, JAAS file and stores again. If one of its files is invalid, it changes nothing.
    ///
    /// Exit code 0: done, 1: a server has refused or was left out, 2: invalid arguments or no response.
    Reload(reload::Args),
    /// List, inspect, disconnect and expire sessions, and block clients
    ///
    /// Exit code 0: done, 1: refused, failed or incomplete, 2: invalid arguments or no response.
    Session(session::Args),
    /// Spread the clients evenly over the voters, or drain one member
    ///
    /// It closes connections, and their clients resume their sessions on other members.
    ///
    /// Exit code 0: done, 1: refused or incomplete, 2: invalid arguments or no response.
    Rebalance(rebalance::Args),
}

/// The options of all these commands.
#[derive(Debug, clap::Args)]
#[command(about = None, long_about = None)]
struct Common {
    #[command(flatten)]
    connection: ConnectArgs,
    /// How long a member may take to respond on its client port [default: 0.6; with TLS, 2]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    response_timeout: Option<Duration>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok().filter(|seconds| (0.01..=1e6).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or_else(|| "expected a number of seconds from 0.01 to 1000000".into())
}

/// The exit code and the output of a command.
struct Outcome<Json = Value> {
    code: u8,
    text: String,
    json: Json,
}

pub(crate) fn run(command: &Command, out: &mut Output) -> Result<u8, Failure> {
    match command {
        Command::Status(args) => {
            // `status` names the next step itself.
            let status =
                |target: &mut Target| status::run(args, target).inspect(|_| *target.lacks_quorum.get_mut() = false);
            args.common.naming(&args.servers).run(out, status)
        }
        Command::MoveLeader(args) => args.common.run(out, |target| admin::move_leader(args, target)),
        Command::Reload(args) => reload::run(args, out),
        Command::Session(args) => session::run(args, out),
        Command::Rebalance(args) => args.common.run(out, |target| rebalance::run(args, target)),
        Command::Member(command) => member::run(command, out),
        Command::LogLevel(args) => args.common.run(out, |target| admin::log_level(args, target)),
    }
}

impl Common {
    fn naming(&self, servers: &[String]) -> Common {
        Common { connection: self.connection.naming(servers), ..*self }
    }

    fn run<Json: Serialize>(
        &self,
        out: &mut Output,
        command: impl FnOnce(&mut Target) -> Result<Outcome<Json>, Failure>,
    ) -> Result<u8, Failure> {
        let mut lacks_quorum = false;
        let outcome = self.connection.connector().map_err(invalid).and_then(|connector| {
            let tls = connector.configuration.tls.clone();
            let default = if tls.is_some() { TLS_RESPONSE_TIMEOUT } else { RESPONSE_TIMEOUT };
            let prober = Prober { tls, timeout: self.response_timeout.unwrap_or(default) };
            let mut target = Target::new(connector, prober);
            let outcome = command(&mut target);
            lacks_quorum = target.lacks_quorum.into_inner();
            outcome
        });

        let advice = format!("The ensemble has no known quorum. {}", connect::NO_QUORUM_ADVICE);
        match self.print(out, outcome) {
            Err(failure) if lacks_quorum => Err(Failure { text: format!("{}\n{advice}", failure.text), ..failure }),
            Ok(code) if lacks_quorum => {
                out.flush()?;
                let _ = writeln!(terminal::stderr(), "{advice}");
                Ok(code)
            }
            result => result,
        }
    }

    fn print(&self, out: &mut Output, outcome: Result<Outcome<impl Serialize>, Failure>) -> Result<u8, Failure> {
        match &outcome {
            Ok(outcome) if self.json => writeln!(out, "{}", printable::json(&outcome.json))?,
            Ok(outcome) => writeln!(out, "{}", outcome.text)?,
            Err(failure) if self.json => writeln!(out, "{}", printable::json(&json!({ "error": failure.text })))?,
            Err(_) => {}
        }
        outcome.map(|outcome| outcome.code)
    }
}

fn invalid(why: impl Into<String>) -> Failure {
    Failure::with_code(INVALID, why)
}

fn refused(why: impl Into<String>) -> Failure {
    Failure::with_code(REFUSED, why)
}

/// The ensemble that a command works on.
struct Target {
    connector: Connector,
    prober: Prober,
    /// The last survey has found no quorum. It guards no other data.
    lacks_quorum: AtomicBool,
}

impl Target {
    fn new(connector: Connector, prober: Prober) -> Target {
        Target { connector, prober, lacks_quorum: AtomicBool::new(false) }
    }

    fn status(&self) -> Result<Status, Failure> {
        self.status_within(SESSION_TIMEOUT.max(self.prober.timeout))
    }

    /// `session_timeout` applies if the server list must be read through a session, as on a Java server.
    fn status_within(&self, session_timeout: Duration) -> Result<Status, Failure> {
        let connector = self.connector.clone();
        let read_config: ReadConfig = Arc::new(move |server| {
            let started = Instant::now();
            in_session(&connector, server, session_timeout, async |client| {
                let read = client.get_data(path::CONFIG, false).await;
                let (text, _) = read.map_err(|error| {
                    let hint = match error.code() {
                        Some(ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH) => {
                            ". The server requires a login; see \"The command-line tools\" in docs/reference/security.md"
                        }
                        _ => "",
                    };
                    format!("{server}: cannot read {}: {error}{hint}", path::CONFIG)
                })?;
                // The first byte of a session id is the id of the server that created it.
                let id = i64::from(client.session().id.to_be_bytes()[0]);
                Ok((id, String::from_utf8_lossy(&text.unwrap_or_default()).into_owned()))
            })
            .map_err(|why| match started.elapsed() < session_timeout {
                true => why,
                false => format!(
                    "{why}. It responds to srvr, but a session needs a quorum, so the leader may hang, or its followers. \
                     To see the members without a session, put conf into 4lw.commands.whitelist; to wait longer, use \
                     --response-timeout"
                ),
            })?
        });

        let status = self.prober.survey(&self.connector.servers, &read_config, session_timeout + POLL_INTERVAL);
        self.lacks_quorum.store(status.as_ref().is_ok_and(|it| it.failures_tolerated.is_none()), Ordering::Relaxed);
        status.map_err(|why| match self.connector.other_members.join(",") {
            others if others.is_empty() => invalid(why),
            others => invalid(format!("{why}. To ask the other members, add --server {}", shell_quote(&others))),
        })
    }
}

/// The members of the ensemble that the connector's servers belong to. Each may take `timeout` to respond.
pub(super) fn survey(connector: Connector, timeout: Duration) -> Result<Status, String> {
    let prober = Prober { tls: connector.configuration.tls.clone(), timeout };
    Target::new(connector, prober).status().map_err(|failure| failure.text)
}

/// Runs `work` in a new session.
fn in_session<T>(
    connector: &Connector,
    server: &str,
    timeout: Duration,
    work: impl AsyncFnOnce(&Client) -> T,
) -> Result<T, String> {
    connect::runtime()?.block_on(async {
        let session = async {
            let client = connector.connect_to(server).await?;
            let result = work(&client).await;
            Ok::<_, String>((client, result))
        };
        let timed = tokio::time::timeout(timeout, session).await;
        let (client, result) =
            timed.map_err(|_| format!("{server}: no response to a client session within {timeout:?}"))??;
        // A session that is not closed expires.
        let _ = tokio::time::timeout(POLL_INTERVAL, client.close()).await;
        Ok(result)
    })
}

/// Paces a wait, and shows its progress on standard error.
struct Waiter {
    deadline: Instant,
    shown: String,
}

impl Waiter {
    fn new(timeout: Duration) -> Waiter {
        Waiter { deadline: Instant::now() + timeout, shown: String::new() }
    }

    fn show(&mut self, progress: &str) {
        if self.shown != progress {
            let _ = writeln!(terminal::stderr(), "{progress}");
            progress.clone_into(&mut self.shown);
        }
    }

    /// Pauses before the next attempt. Returns false once the time is up.
    fn pause(&mut self, obstacle: &str) -> bool {
        let has_time = Instant::now() < self.deadline;
        if has_time {
            self.show(&format!("waiting: {obstacle}"));
            std::thread::sleep(POLL_INTERVAL);
        }
        has_time
    }
}
