//! `oxkeeper check`: whether a server would start with a zoo.cfg, what would differ from the running Java server, and
//! what would be exposed. It runs the server's own checks and collects their messages. It changes nothing.

use std::fmt::Write as _;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::{Value, json};
use tracing_subscriber::layer::SubscriberExt;

use super::in_use;
use super::log_check::{Finding, Level};
use super::output::{Failure, Output};
use crate::config::{Config, Loudness, Note, Properties, SystemProperties};
use crate::disk::{Dirs, process_scan};
use crate::server::{dry_run_recovery, dry_run_settings};
use crate::wire::printable;

/// The systemd unit reads this file, and runs a configuration below [`SERVICE_CONFIG_DIR`].
const SERVICE_ENVIRONMENT: &str = "/etc/default/oxkeeper";
const SERVICE_CONFIG_DIR: &str = "/etc/zookeeper";

#[derive(Debug, clap::Args)]
pub struct Check {
    /// The configuration file
    #[arg(value_name = "zoo.cfg")]
    file: PathBuf,
    /// A system property that the server will get. SERVER_JVMFLAGS and JVMFLAGS are read too; for a file in
    /// /etc/zookeeper, also from /etc/default/oxkeeper
    #[arg(short = 'D', value_name = "key=value")]
    properties: Vec<String>,
    /// Do not load the snapshot and the logs, which takes as much memory as a server
    #[arg(long)]
    no_data: bool,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

pub fn run(args: &Check, out: &mut Output) -> Result<u8, Failure> {
    let findings = examine(&args.file, &args.properties, !args.no_data);
    let level = findings.iter().map(|finding| finding.level).max().unwrap_or(Level::Fine);
    let word = |level| ["note", "warning", "error"][usize::from(Level::exit_code(level))];
    let verdict = ["ready", "ready, with warnings", "a server would not start"][usize::from(level.exit_code())];
    if args.json {
        let finding = |one: &Finding| json!({"level": word(one.level), "what": one.text, "do": one.remedy});
        let findings: Value = findings.iter().map(finding).collect();
        writeln!(out, "{}", json!({"verdict": verdict, "exitCode": level.exit_code(), "findings": findings}))?;
        return Ok(level.exit_code());
    }
    for finding in &findings {
        writeln!(out, "{}: {}", word(finding.level), printable::escape(&finding.text))?;
        if !finding.remedy.is_empty() {
            writeln!(out, "    {}", printable::escape(&finding.remedy))?;
        }
    }
    writeln!(out, "verdict: {verdict}")?;
    Ok(level.exit_code())
}

/// All findings, the worst last. [`Level::Risk`] means that a server would not start.
pub(super) fn examine(file: &Path, properties: &[String], loads_data: bool) -> Vec<Finding> {
    let system = own_properties(file, properties);
    let config = match Config::load(file, &system) {
        Ok(config) => config,
        Err(error) => return vec![Finding::new(Level::Risk, error.to_string())],
    };
    let dirs = Dirs::new(&config.data_dir, Some(&config.data_log_dir));
    let user = in_use::evidence(&dirs);
    let mut findings: Vec<_> = config.more.notes.iter().filter_map(finding_of).collect();
    findings.extend(user.iter().map(|sign| note(format!("a server is using the data directory: {sign}"))));
    findings.extend(other_owner(&config));
    findings.extend(java_differences(file, &config, &system, &dirs));
    findings.extend(exposures(&config));
    // The data may hold a newer membership, with other ports.
    let effective = loads_data.then(|| data(&config, user.is_some(), &mut findings)).flatten();
    let (settings, logged) = with_warnings(|| dry_run_settings(effective.as_ref().unwrap_or(&config), user.is_some()));
    findings.extend(logged.into_iter().map(|text| Finding::new(Level::Warning, text)));
    findings.extend(settings.err().map(|error| Finding::new(Level::Risk, error.to_string())));
    findings.sort_by_key(|finding| finding.level);
    findings
}

fn note(text: impl Into<String>) -> Finding {
    Finding::new(Level::Fine, text)
}

fn finding_of(remark: &Note) -> Option<Finding> {
    let level = if remark.loudness >= Loudness::Warn { Level::Warning } else { Level::Fine };
    (remark.loudness > Loudness::Debug).then(|| Finding::new(level, remark.to_string()))
}

/// Adds the findings about the data. Returns the configuration that the server would run with.
fn data(config: &Config, is_in_use: bool, findings: &mut Vec<Finding>) -> Option<Config> {
    let progress = indicatif::ProgressBar::new_spinner().with_message("loading the data");
    progress.enable_steady_tick(std::time::Duration::from_millis(200));
    let (loaded, mut logged) = with_warnings(|| dry_run_recovery(config, is_in_use));
    progress.finish_and_clear();
    // A file that a running server is still writing looks like the remains of a crash.
    let is_unfinished =
        |text: &str| is_in_use && ["torn tail", "invalid snapshot"].iter().any(|part| text.contains(part));
    logged.dedup();
    let level = |text: &str| if is_unfinished(text) { Level::Fine } else { Level::Warning };
    findings.extend(logged.into_iter().map(|text| Finding::new(level(&text), text)));
    let data = loaded.map_err(|error| findings.push(Finding::new(Level::Risk, error.to_string()))).ok()?;
    findings.extend(data.tree.map(|(zxid, nodes)| match zxid.0 > 0 {
        true => note(format!("the data loads: {nodes} znodes at zxid {zxid}")),
        false => note(format!("there are no transactions in {} yet", config.data_dir.display())),
    }));
    Some(data.config)
}

/// The system properties that a server would get.
fn own_properties(file: &Path, properties: &[String]) -> SystemProperties {
    let is_service = std::path::absolute(file).is_ok_and(|file| file.starts_with(SERVICE_CONFIG_DIR));
    let service = is_service.then(|| std::fs::read_to_string(SERVICE_ENVIRONMENT).ok()).flatten().unwrap_or_default();
    let of_service = |name: &str| {
        let value = service.lines().rev().find_map(|line| line.trim().strip_prefix(name)?.strip_prefix('='))?;
        let unquoted = ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote));
        Some(unquoted.unwrap_or(value).to_owned())
    };
    let arguments = properties.iter().map(|property| format!("-D{property}"));
    SystemProperties::collect(arguments, "SERVER_JVMFLAGS", |name| {
        std::env::var(name).ok().or_else(|| of_service(name))
    })
    .0
}

/// The settings that the running Java server has from its command line and environment, and Oxkeeper would lack.
fn java_differences(file: &Path, config: &Config, system: &SystemProperties, dirs: &Dirs) -> Vec<Finding> {
    let Some((pid, arguments)) = process_scan::apache_process(dirs) else { return Vec::new() };
    let environment = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    let environment = String::from_utf8_lossy(&environment);
    // The JVM reads these itself; zkServer.sh has put the other variables on the command line.
    let variable = |name: &str| {
        let value = environment.split('\0').find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
        value.filter(|_| name.ends_with("_OPTIONS")).map(str::to_owned)
    };
    let (java, _) = SystemProperties::collect(arguments, "SERVER_JVMFLAGS", variable);
    let mut merged = system.clone();
    java.iter().for_each(|(key, property)| merged.set(key, &property.value, "the Java server"));
    merged.notes.extend(java.notes);
    let as_java = match Config::load(file, &merged) {
        Ok(as_java) => as_java,
        Err(error) => return vec![Finding::new(Level::Risk, format!("with the options of process {pid}: {error}"))],
    };
    let remarks = as_java.more.notes.iter().filter(|remark| !config.more.notes.contains(remark)).filter_map(finding_of);
    let mut findings: Vec<_> = remarks.map(|remark| note(format!("process {pid}: {}", remark.text))).collect();
    // Secrets are shown as ***, so the raw values are compared.
    let lacks = |key: &str| java_value(&merged, key) != java_value(system, key);
    let is_unknown =
        |key: &str| key.strip_prefix("zookeeper.").is_some_and(|key| as_java.more.unknown.contains_key(key));
    let text = config.more.text.as_ref().and_then(|text| Properties::parse(text.expose().as_bytes()).ok());
    let is_overridden = |key: &str| {
        text.as_ref().is_some_and(|text| {
            text.get(key.trim_start_matches("zookeeper.")).is_some() && key.starts_with("zookeeper.")
        })
    };
    let providers = as_java
        .more
        .auth_providers
        .iter()
        .map(|(name, class)| (format!("zookeeper.authProvider.{name}"), class.clone()));
    let missing = as_java.shown_properties().into_iter().chain(providers);
    let missing = missing.filter(|(key, _)| lacks(key) && !is_unknown(key) && !is_overridden(key));
    let flags: Vec<_> = missing.map(|(key, value)| format!("-D{key}={value}")).collect();
    if !flags.is_empty() {
        let text =
            format!("the Java server (process {pid}) has options that Oxkeeper would not get: {}", flags.join(" "));
        let remedy =
            format!("Add them to SERVER_JVMFLAGS, for the systemd unit in {SERVICE_ENVIRONMENT}, and check again");
        findings.push(Finding::new(Level::Warning, text).remedy(remedy));
    }
    findings
}

fn java_value<'a>(system: &'a SystemProperties, key: &str) -> Option<&'a str> {
    system.get(key).map(|property| property.value.as_str())
}

/// Permissions are checked for the user who runs the check.
fn other_owner(config: &Config) -> Option<Finding> {
    let (owner, user) = (config.data_dir.metadata().ok()?.uid(), rustix::process::geteuid().as_raw());
    let text = format!("permissions were checked for user id {user}, but dataDir belongs to user id {owner}");
    (owner != user).then(|| note(text).remedy("Run the check as the server's user, for example with runuser"))
}

fn exposures(config: &Config) -> Vec<Finding> {
    let address = &config.admin_server_address;
    let is_local = address == "localhost" || address.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let is_open = config.admin_enable_server && !is_local;
    let admin = format!("the admin port {address}:{}", config.admin_server_port);
    let cases = [
        (
            is_open && config.admin_page_enabled,
            format!("{admin} serves a web page with the znodes that a visitor may read; Apache ZooKeeper has none"),
            "To restrict it, set admin.page.enabled=false or admin.serverAddress=127.0.0.1",
        ),
        (
            is_open,
            format!(
                "{admin} takes snapshot, move_leader and log_level from any caller while / has its initial open ACL"
            ),
            "To restrict them, set an ACL on / or admin.serverAddress=127.0.0.1",
        ),
        (
            config.reports_status(),
            "the client port tells oxkeeper status the server list, digests and free disk space without authentication"
                .into(),
            "To turn that off, set statusReport.enabled=false",
        ),
        (
            config.is_quorum() && !config.ssl_quorum && !config.quorum_auth_server_require_sasl,
            "the quorum and election ports accept any peer, as in Apache ZooKeeper".into(),
            "To restrict them, use a firewall, sslQuorum or quorum.auth.serverRequireSasl",
        ),
        (config.skip_acl, "skipACL is on: every client can read and write every znode".into(), ""),
    ];
    cases.into_iter().filter(|(applies, ..)| *applies).map(|(_, text, remedy)| note(text).remedy(remedy)).collect()
}

/// Runs `work`, and returns the warnings and errors that it has logged on this thread.
fn with_warnings<R>(work: impl FnOnce() -> R) -> (R, Vec<String>) {
    let warnings = Warnings::default();
    let result = tracing::subscriber::with_default(tracing_subscriber::registry().with(warnings.clone()), work);
    let lines = std::mem::take(&mut *warnings.0.lock().unwrap_or_else(PoisonError::into_inner));
    (result, lines)
}

#[derive(Clone, Default)]
struct Warnings(Arc<Mutex<Vec<String>>>);

impl<S: tracing::Subscriber> tracing_subscriber::Layer<S> for Warnings {
    fn on_event(&self, event: &tracing::Event<'_>, _: tracing_subscriber::layer::Context<'_, S>) {
        if *event.metadata().level() > tracing::Level::WARN {
            return;
        }
        let mut line = String::new();
        event.record(&mut |field: &tracing::field::Field, value: &dyn std::fmt::Debug| {
            let _ =
                if field.name() == "message" { write!(line, "{value:?}") } else { write!(line, " {field}={value:?}") };
        });
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    /// The worst finding for server.1 with these lines, in which `P0` to `P7` stand for free ports.
    fn worst(lines: &str) -> (Level, String) {
        // No other test binds this address, so the ports stay free.
        const HOST: &str = "127.0.0.80";
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join("myid"), "1").unwrap();
        let mut text = format!(
            "initLimit=5\nsyncLimit=5\nclientPort=P0\nclientPortAddress={HOST}\nadmin.serverAddress={HOST}\n\
             admin.serverPort=P7\nserver.1={HOST}:P1:P2\n{}",
            lines.replace("HOST", HOST)
        );
        for (at, listener) in [(); 8].map(|()| TcpListener::bind((HOST, 0)).unwrap()).into_iter().enumerate() {
            text = text.replace(&format!("P{at}"), &listener.local_addr().unwrap().port().to_string());
        }
        std::fs::write(home.path().join("zoo.cfg"), format!("dataDir={}\n{text}", home.path().display())).unwrap();
        let finding = examine(&home.path().join("zoo.cfg"), &[], true).pop().unwrap();
        (finding.level, finding.text)
    }

    #[test]
    fn shared_ports_and_a_disabled_admin_server_are_found() {
        let others = "server.2=HOST:P3:P4\nserver.3=HOST:P5:P6\n";
        for (lines, level, expected) in [
            (others.to_owned(), Level::Fine, ""),
            ("server.2=127.0.0.81:P1:P2\nserver.3=127.0.0.82:P1:P2".into(), Level::Fine, ""),
            (others.replace("P4", "P2"), Level::Risk, "server.1 and the election port of server.2 are both"),
            (others.replace("P4", "P0"), Level::Risk, "clientPort and the election port of server.2"),
            (others.replace("P3", "P1"), Level::Warning, "server.1 and the quorum port of server.2"),
            (others.replace("P4", "P4;P0"), Level::Warning, "clientPort and the client port of server.2"),
            (others.replace("P6", "P4"), Level::Warning, "server.2 and the election port of server.3"),
            (format!("{others}observerMasterPort=P0"), Level::Warning, "it is also clientPort"),
            (format!("{others}admin.forceHttps=true"), Level::Warning, "admin.forceHttps needs"),
            (format!("{others}admin.portUnification=true"), Level::Warning, "admin.portUnification needs"),
        ] {
            let found = worst(&lines);
            assert!(found.0 == level && found.1.contains(expected), "{lines}: {found:?}");
        }
    }
}
