//! `oxkeeper reload`: has servers read their files again, and prints what has changed.

use std::time::Duration;

use serde_json::{Value, json};

use super::admin::{control_url, named_urls, no_local_response, send};
use super::{Common, Failure, INVALID, Outcome, Output, Target, invalid, refused};
use crate::commands::http::{AdminUrl, Request};
use crate::config::{Change, ReloadMode, ReloadReport};
use crate::os::local_socket::Process;
use crate::survey::{ConfinementMode, MemberStatus};
use crate::wire::printable::escape;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const QUORUM_TLS_WARNING: &str = "a member that restarts with another sslQuorum rejoins only if all have portUnification=true. \
     Restart all members with that setting first. See \"Turn TLS between members on or off\" in \
     docs/reference/security.md";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Reload all members, not only the servers of --server
    #[arg(long)]
    all: bool,
    /// Use this admin server instead of --server
    #[arg(long, value_name = "[https://]HOST:PORT", conflicts_with = "all")]
    admin: Option<String>,
    /// Reload this process on this host, as root or as its user. It needs no admin port and no password
    #[arg(long, conflicts_with_all = ["all", "admin", "server", "auth", "client_configuration", "response_timeout"])]
    pid: Option<u32>,
    /// Also take unknown keys, a file that seems cut off, and certificates and quorum logins that the other members would refuse
    #[arg(long)]
    force: bool,
    /// Have the servers check their files and print what would change, without applying it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    common: Common,
}

impl Args {
    fn mode(&self) -> ReloadMode {
        ReloadMode { is_forced: self.force, is_dry_run: self.dry_run }
    }
}

pub(super) fn run(args: &Args, out: &mut Output) -> Result<u8, Failure> {
    let mode = args.mode();
    match args.pid {
        Some(pid) => args.common.print(out, outcome(mode, vec![(format!("process {pid}"), by_pid(pid, mode))])),
        None if args.all => args.common.run(out, |target| all(target, mode)),
        None => args.common.run(out, |target| named(args, target)),
    }
}

fn command(mode: ReloadMode) -> String {
    mode.query().map_or("reload".into(), |query| format!("reload?{query}"))
}

/// It reads no client configuration, so that a service manager's reload depends on none.
fn by_pid(pid: u32, mode: ReloadMode) -> Result<Value, Failure> {
    let (url, command) = (AdminUrl::of_process(Process { pid, namespace: None }), command(mode));
    let request =
        Request { method: "POST", command: &command, authorization: None, tls: None, timeout: RESPONSE_TIMEOUT };

    let response = url.send(&request).map_err(|error| match error.kind() {
        std::io::ErrorKind::TimedOut if !mode.is_dry_run => {
            invalid(format!("no response from process {pid} in time. It may still reload; see its log"))
        }
        _ => no_local_response(&url, &error),
    })?;
    let fields: Value = serde_json::from_slice(response.body())
        .map_err(|_| no_local_response(&url, &"it has closed the connection"))?;

    match fields["error"].as_str() {
        Some(why) => Err(refused(escape(why))),
        None => Ok(fields),
    }
}

fn by_admin_port(target: &Target, url: &AdminUrl, mode: ReloadMode) -> Result<Value, Failure> {
    send(target, url, "POST", &command(mode)).map_err(|failure| {
        match failure.text.ends_with("unexpected parameter dry_run") {
            true => invalid(format!(
                "admin server {}: a dry run needs a later version of Oxkeeper; nothing was changed",
                url.server
            )),
            false => failure,
        }
    })
}

/// Reloads every member.
pub(super) fn all(target: &Target, mode: ReloadMode) -> Result<Outcome, Failure> {
    let members = target.admin_status(&[])?.members;
    let reload = |mode| {
        let of_member = |member| by_admin_port(target, &control_url(member, target).map_err(refused)?, mode);
        Vec::from_iter(members.iter().map(|member| (format!("server.{}", member.id), of_member(member))))
    };

    // A member knows only its own clients' requests. If it alone refused to enforce, they would be cut off on the others.
    if !mode.is_forced && !mode.is_dry_run && members.iter().any(has_observed_refusals) {
        let trial = ReloadMode { is_dry_run: true, ..mode };
        let results = reload(trial);
        if results.iter().any(|(_, result)| result.as_ref().is_err_and(|failure| failure.code != INVALID)) {
            let outcome = outcome(trial, results)?;
            return Ok(Outcome { text: format!("{}\nno member has reloaded", outcome.text), ..outcome });
        }
    }
    outcome(mode, reload(mode))
}

fn has_observed_refusals(member: &MemberStatus) -> bool {
    member.confinement.as_ref().is_some_and(|report| report.mode == ConfinementMode::Observe && report.refusals > 0)
}

fn named(args: &Args, target: &Target) -> Result<Outcome, Failure> {
    let urls = args.admin.as_ref().map_or_else(|| named_urls(target), |admin| Ok(vec![AdminUrl::parse(admin)]))?;
    outcome(args.mode(), urls.iter().map(|url| (url.server.clone(), by_admin_port(target, url, args.mode()))).collect())
}

fn outcome(mode: ReloadMode, results: Vec<(String, Result<Value, Failure>)>) -> Result<Outcome, Failure> {
    let code = results.iter().any(|(_, result)| result.is_err()).into();
    let is_single = results.len() == 1;

    let mut text = Vec::new();
    let mut servers = Vec::new();
    for (server, result) in results {
        let (mut report, error) = match result {
            Ok(fields) => {
                (serde_json::from_value(fields).map_err(|error| invalid(format!("{server}: {error}")))?, None)
            }
            Err(failure) if is_single => return Err(failure),
            Err(failure) => (ReloadReport::default(), Some(failure)),
        };
        if report.needs_restart.iter().any(|change| change.key == "sslQuorum") {
            report.warnings.push(QUORUM_TLS_WARNING.into());
        }

        let lines = error
            .as_ref()
            .map_or_else(|| lines(&report, mode.is_dry_run), |failure| vec![failure_line(failure, mode.is_dry_run)]);
        text.extend(lines.iter().map(|line| format!("{server}: {}", escape(line))));

        let mut fields = json!(report);
        fields["server"] = server.into();
        fields["error"] = error.map(|failure| failure.text).into();
        servers.push(fields);
    }
    Ok(Outcome { code, text: text.join("\n"), json: json!({ "servers": servers, "dry_run": mode.is_dry_run }) })
}

fn failure_line(failure: &Failure, is_dry_run: bool) -> String {
    let verdict = match failure.code {
        // A server whose response is late or lost may have reloaded.
        INVALID => "no result",
        _ if is_dry_run => "would not reload",
        _ => "not reloaded",
    };
    format!("{verdict}: {}", failure.text)
}

fn lines(report: &ReloadReport, is_dry_run: bool) -> Vec<String> {
    let [changed, reloaded, nothing] = match is_dry_run {
        true => ["would change", "would reload", "nothing would change"],
        false => ["changed", "reloaded", "nothing has changed"],
    };
    let shown = |Change { key, from, to }: &Change| {
        let [from, to] = [from, to].map(|value| if value.is_empty() { "unset" } else { value });
        format!("{key} from {from} to {to}")
    };

    let mut lines = Vec::from_iter(report.changed.iter().map(|change| format!("{changed} {}", shown(change))));
    lines.extend(report.reloaded.iter().map(|files| format!("{reloaded} {files}")));
    if lines.is_empty() {
        lines.push(nothing.into());
    }

    lines.extend(report.needs_restart.iter().map(|change| format!("needs a restart to change {}", shown(change))));
    lines.extend(report.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines
}
