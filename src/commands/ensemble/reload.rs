//! `oxkeeper reload`: has servers read their files again, and prints what has changed.

use serde_json::{Value, json};

use super::admin::{control_url, named_urls, send};
use super::{Common, Failure, Outcome, Output, Target, invalid, refused};
use crate::commands::http::AdminUrl;
use crate::config::{Change, ReloadReport};
use crate::os::reload_socket;
use crate::wire::printable::escape;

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
    /// Take certificates and quorum logins even if the other members would refuse them
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    common: Common,
}

pub(super) fn run(args: &Args, out: &mut Output) -> Result<u8, Failure> {
    match args.pid {
        Some(pid) => args.common.print(out, outcome(vec![(format!("process {pid}"), by_pid(pid, args.force))])),
        None => args.common.run(out, |target| by_admin_port(args, target)),
    }
}

fn by_pid(pid: u32, is_forced: bool) -> Result<Value, Failure> {
    let response = reload_socket::request(pid, is_forced).and_then(|text| Ok(serde_json::from_str::<Value>(&text)?));
    let fields = response.map_err(|error| {
        invalid(format!("no response from process {pid}: {error}. It must be a server of this version that has started, and this user must be root or its user"))
    })?;

    match fields["error"].as_str() {
        Some(why) => Err(refused(escape(why))),
        None => Ok(fields),
    }
}

fn by_admin_port(args: &Args, target: &Target) -> Result<Outcome, Failure> {
    let reload = |url: &AdminUrl| send(target, url, "POST", if args.force { "reload?force=true" } else { "reload" });

    if args.all {
        let members = target.admin_status(&[])?.members;
        let of_member = |member| reload(&control_url(member, target).map_err(refused)?);
        return outcome(members.iter().map(|member| (format!("server.{}", member.id), of_member(member))).collect());
    }

    let urls = args.admin.as_ref().map_or_else(|| named_urls(target), |admin| Ok(vec![AdminUrl::parse(admin)]))?;
    outcome(urls.iter().map(|url| (url.server.clone(), reload(url))).collect())
}

fn outcome(results: Vec<(String, Result<Value, Failure>)>) -> Result<Outcome, Failure> {
    let code = results.iter().any(|(_, result)| result.is_err()).into();
    let is_single = results.len() == 1;

    let mut text = Vec::new();
    let mut servers = Vec::new();
    for (server, result) in results {
        let (report, error) = match result {
            Ok(fields) => {
                (serde_json::from_value(fields).map_err(|error| invalid(format!("{server}: {error}")))?, None)
            }
            Err(failure) if is_single => return Err(failure),
            Err(failure) => (ReloadReport::default(), Some(failure.text)),
        };

        let lines = error.as_ref().map_or_else(|| lines(&report), |why| vec![format!("not reloaded: {why}")]);
        text.extend(lines.iter().map(|line| format!("{server}: {}", escape(line))));

        let mut fields = json!(report);
        fields["server"] = server.into();
        fields["error"] = error.into();
        servers.push(fields);
    }
    Ok(Outcome { code, text: text.join("\n"), json: json!({ "servers": servers }) })
}

fn lines(report: &ReloadReport) -> Vec<String> {
    let shown = |Change { key, from, to }: &Change| {
        let [from, to] = [from, to].map(|value| if value.is_empty() { "unset" } else { value });
        format!("{key} from {from} to {to}")
    };

    let mut lines = Vec::from_iter(report.changed.iter().map(|change| format!("changed {}", shown(change))));
    lines.extend(report.reloaded.iter().map(|files| format!("reloaded {files}")));
    if lines.is_empty() {
        lines.push("nothing has changed".into());
    }

    lines.extend(report.needs_restart.iter().map(|change| format!("needs a restart to change {}", shown(change))));
    lines.extend(report.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines
}
