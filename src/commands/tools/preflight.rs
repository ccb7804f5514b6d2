//! `oxkeeper check`: whether a server would start with a zoo.cfg, what would differ from the running Java server, and
//! what would be exposed. It runs the server's own checks and collects their messages. It changes nothing.

mod changed_defaults;
mod for_java;
mod java_confinement;
mod java_connections;
mod java_gaps;
mod java_members;
mod security;
mod session_secrets;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::{Value, json};
use tracing_subscriber::layer::SubscriberExt;

use super::log_check::{Category, Finding, Level};
use super::output::{Failure, Output};
use super::tool_disk::abandoned_staging;
use super::user::User;
use super::{Questions, disk_trouble, in_use};
use crate::commands::tools::installation::{
    SERVICE_ENVIRONMENT, default_source, is_quick_start, is_read_only_for_unit, is_service, is_unit_config,
    load_config, parse_path, service_environment, unit_user,
};
use crate::config::address_families::AddressFamilies;
use crate::config::{Config, Loudness, Note, Properties, SystemProperties, shell_quote};
use crate::disk::{Dirs, process_scan};
use crate::os::platform;
use crate::security::jaas;
use crate::server::{DataSummary, certificate_obstacles, dry_run_recovery, dry_run_settings, waiting_server};
use crate::wire::printable;
use for_java::Release;
pub(crate) use java_confinement::{AskReliance, Reliance};
pub(crate) use java_connections::AskSessions;

#[derive(Debug, Default, clap::Args)]
pub(crate) struct Check {
    /// The configuration file [default: the installed zoo.cfg, or the built-in one for ./data]
    #[arg(default_value_os_t = default_source(), hide_default_value = true, value_parser = parse_path, value_name = "zoo.cfg")]
    file: PathBuf,
    /// A system property that the server will get. SERVER_JVMFLAGS and JVMFLAGS are read too; for a file in
    /// /etc/zookeeper, also from /etc/default/oxkeeper
    #[arg(short = 'D', value_name = "key=value")]
    properties: Vec<String>,
    /// Do not load the snapshot and the logs, which takes as much memory as a server
    #[arg(long)]
    no_data: bool,
    /// Also list what would stop this release of Apache ZooKeeper: 3.8, 3.9, 3.10, or one such as 3.9.7
    #[arg(long, value_name = "VERSION", value_parser = Release::parse)]
    for_java: Option<Release>,
    /// The server's user, whose permissions root checks [default: that of the systemd unit, or the owner of dataDir]
    #[arg(long, value_name = "NAME", value_parser = User::parse)]
    user: Option<User>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Check, ask: &Questions, out: &mut Output) -> Result<u8, Failure> {
    let (mut findings, mut advice) = inspect(args);
    if let Some(release) = args.for_java
        && let Ok(config) = load_config(&args.file, &own_properties(&args.file, &args.properties))
    {
        advice.extend(java_confinement::advice(release, &args.file, &config, ask.reliance));
        findings.extend(java_connections::findings(release, &config, ask.sessions));
    }

    let is_hidden = is_hidden_from_caller(&args.file);
    for finding in findings.iter_mut().filter(|_| is_hidden) {
        finding.remedy = "Run the command as root".into();
    }

    let level = findings.iter().map(|finding| finding.level).max().unwrap_or(Level::Fine);
    // The default configuration has security warnings, and scripts restart a server only after exit code 0.
    let is_unsecured = advice.iter().any(|finding| finding.level == Level::Warning);
    findings.extend(advice);
    findings.sort_by_key(|finding| finding.level);
    let word = |level| ["note", "warning", "error"][usize::from(Level::exit_code(level))];
    let would_start = findings.iter().all(|it| it.level < Level::Risk || it.category == Category::JavaGap);
    let refusal = if would_start { "Apache ZooKeeper could lose writes" } else { "a server would not start" };
    let refusal = if is_hidden { "unknown" } else { refusal };
    let verdict = ["ready", "ready, with warnings", refusal][usize::from(level.exit_code())];
    if args.json {
        let finding = |one: &Finding| json!({"level": word(one.level), "what": one.text, "do": one.remedy});
        let findings: Value = findings.iter().map(finding).collect();
        let report = json!({"verdict": verdict, "exitCode": level.exit_code(), "findings": findings});
        writeln!(out, "{}", printable::json(&report))?;
        return Ok(level.exit_code());
    }
    for finding in &findings {
        writeln!(out, "{}: {}", word(finding.level), printable::escape(&finding.text))?;
        if !finding.remedy.is_empty() {
            writeln!(out, "    {}", printable::escape(&finding.remedy))?;
        }
    }
    let reservation = if is_unsecured && level == Level::Fine { ", but not secured" } else { "" };
    writeln!(out, "verdict: {verdict}{reservation}")?;
    Ok(level.exit_code())
}

/// Whether the caller cannot read the service's zoo.cfg, which says nothing about the service's user.
fn is_hidden_from_caller(file: &Path) -> bool {
    let is_other = |user: User| user.id != rustix::process::geteuid().as_raw();
    rustix::fs::access(file, rustix::fs::Access::READ_OK) == Err(rustix::io::Errno::ACCESS)
        && is_unit_config(file)
        && unit_user().and_then(|name| User::parse(&name).ok()).is_some_and(is_other)
}

/// The findings without the security warnings, the worst last. [`Level::Risk`] means that a server would not start.
pub(super) fn examine(file: &Path, properties: &[String], loads_data: bool) -> Vec<Finding> {
    let (mut findings, _) =
        inspect(&Check { file: file.into(), properties: properties.into(), no_data: !loads_data, ..Check::default() });
    findings.sort_by_key(|finding| finding.level);
    findings
}

/// The findings, and the security warnings and changed defaults, which do not count for the exit code.
fn inspect(args: &Check) -> (Vec<Finding>, Vec<Finding>) {
    let file = &args.file;
    let system = own_properties(file, &args.properties);
    AddressFamilies::adopt_from(&system);
    let config = match load_config(file, &system) {
        Ok(config) => config,
        Err(error) => {
            let refusal = Finding::new(Level::Risk, error.to_string());
            return (environment_mistakes(file).chain([refusal]).collect(), Vec::new());
        }
    };
    let dirs = Dirs::new(&config.data_dir, Some(&config.data_log_dir));
    let sign = in_use::evidence(&dirs);
    let mut findings: Vec<_> = config.more.notes.iter().filter_map(finding_of).collect();
    findings.extend(sign.iter().map(|sign| note(format!("a server is using the data directory: {sign}"))));
    findings.extend(is_quick_start(file).then(|| note("this checks a server that is started without a zoo.cfg")));
    findings.extend(environment_mistakes(file));
    findings.extend(java_differences(file, &config, &system, &dirs));
    findings.extend(security::notes(&config, process_scan::apache_process(&dirs).is_some()));
    findings.extend(abandoned_staging(&dirs));
    findings.extend(outside_sandbox(file, &config));
    findings.extend(disk_trouble::lack_of_space(&dirs));
    findings.extend(disk_trouble::stall(&config, &dirs));
    // A server that waits for its disk has its ports, but no lock.
    let is_in_use = sign.is_some() || waiting_server(&dirs).is_some();
    // The packages' unit does not run as root, even if the server that it replaces does.
    let stays_root = args.user.is_none() && is_in_use && !is_service(file) && is_served_by_root(&config);
    let user = if stays_root { None } else { other_user(args, &config, &mut findings) };
    findings.extend(user.as_ref().and_then(|user| user.lacks_access(&dirs)));
    let mut load = || (!args.no_data).then(|| data(&config, is_in_use, &mut findings)).flatten();
    let data = user.as_ref().and_then(|user| user.run(&mut load).ok()).unwrap_or_else(load);
    // The data may hold a newer membership, with other ports.
    let effective = data.as_ref().map_or(&config, |data| &data.config);
    // The caller goes first, because only root can see which process has a port.
    let (settings, logged) = with_warnings(|| dry_run_settings(effective, is_in_use));
    if let Some(user) = user.filter(|_| settings.is_ok()) {
        let as_user = |level, why| Finding::new(level, format!("as user id {}: {why}", user.id));
        let attempt = || (load_config(file, &system).err(), with_warnings(|| dry_run_settings(effective, is_in_use)));
        if let Ok((unreadable, (settings, warnings))) = user.run(attempt) {
            // The file may be a draft that will be installed elsewhere.
            let level = if is_service(file) { Level::Risk } else { Level::Warning };
            findings.extend(unreadable.map(|error| as_user(level, error.to_string())));
            findings
                .extend(warnings.into_iter().filter(|it| !logged.contains(it)).map(|it| as_user(Level::Warning, it)));
            findings.extend(settings.err().map(|error| as_user(Level::Risk, error.to_string())));
        }
    }
    findings.extend(logged.into_iter().map(|text| Finding::new(Level::Warning, text)));
    findings.extend(settings.err().map(|error| Finding::new(Level::Risk, error.to_string())));
    findings.extend(certificates(effective));
    // The dry run has reported what loading the stores logs.
    findings.extend(with_warnings(|| session_secrets::findings(effective)).0);
    findings.extend(args.for_java.iter().flat_map(|release| release.obstacles(file, &config, data.as_ref())));
    let has_open_root = data.as_ref().filter(|data| data.tree.is_some()).map(|data| data.has_open_root);
    let has_protected_znodes = data.as_ref().is_some_and(|data| data.has_protected_znodes);
    // The dry run has reported what loading the stores logs.
    let (mut advice, _) = with_warnings(|| security::warnings(effective, has_open_root, has_protected_znodes));
    advice.extend(changed_defaults::notes(effective));
    let open_quota = data.as_ref().filter(|_| has_open_root == Some(false)).and_then(|data| data.open_quota.as_deref());
    advice.extend(open_quota.and_then(|path| security::open_quota(effective, path)));
    (findings, advice)
}

fn environment_mistakes(file: &Path) -> impl Iterator<Item = Finding> + use<> {
    let mistakes = service_environment(file).mistakes().into_iter();
    mistakes.map(|mistake| Finding::new(Level::Warning, format!("{SERVICE_ENVIRONMENT}: {mistake}")))
}

/// The directories that the installed unit would make read-only for its server.
fn outside_sandbox(file: &Path, config: &Config) -> Option<Finding> {
    let mut closed = vec![&config.data_dir, &config.data_log_dir];
    closed.dedup();
    closed.retain(|dir| is_unit_config(file) && is_read_only_for_unit(dir));

    let text = format!("the systemd unit does not let the server write {}", closed.first()?.display());
    let paths = Vec::from_iter(closed.iter().map(|dir| unit_word(&format!("-{}", dir.display())))).join(" ");
    let remedy = format!("With `systemctl edit oxkeeper`, add ReadWritePaths={paths} under [Service]");
    Some(Finding::new(Level::Warning, text).remedy(remedy))
}

/// One word of a list in a systemd unit.
fn unit_word(text: &str) -> String {
    let escaped = text.replace('\\', r"\\").replace('"', "\\\"").replace('%', "%%");
    if shell_quote(text) == text { escaped } else { format!("\"{escaped}\"") }
}

/// Whether this member, with its files, and the running members, with what they have loaded, would accept each other.
fn certificates(config: &Config) -> impl Iterator<Item = Finding> {
    // The dry run has reported what loading the stores logs.
    let (obstacles, _) = with_warnings(|| certificate_obstacles(config));
    let remedy = "Do not restart this member yet. Correct the stores, and run oxkeeper reload --all";
    obstacles.into_iter().map(move |text| Finding::new(Level::Warning, text).remedy(remedy))
}

fn note(text: impl Into<String>) -> Finding {
    Finding::new(Level::Fine, text)
}

fn finding_of(remark: &Note) -> Option<Finding> {
    let level = if remark.loudness >= Loudness::Warn { Level::Warning } else { Level::Fine };
    (remark.loudness > Loudness::Debug).then(|| Finding::new(level, remark.to_string()))
}

/// Adds the findings about the data.
fn data(config: &Config, is_in_use: bool, findings: &mut Vec<Finding>) -> Option<DataSummary> {
    let progress = indicatif::ProgressBar::new_spinner().with_message("loading the data");
    progress.enable_steady_tick(std::time::Duration::from_millis(200));
    let (loaded, mut logged) = with_warnings(|| dry_run_recovery(config, is_in_use));
    progress.finish_and_clear();
    // A file that a running server is still writing looks like the remains of a crash.
    let is_unfinished =
        |text: &str| is_in_use && ["torn tail", "invalid snapshot"].iter().any(|part| text.contains(part));
    logged.dedup();
    findings.extend(logged.into_iter().map(|text| match is_unfinished(&text) {
        true => note(format!("the running server is probably still writing a file. A start would now log: {text}")),
        false => Finding::new(Level::Warning, as_prediction(&text)),
    }));
    let data = loaded.map_err(|error| findings.push(Finding::new(Level::Risk, error.to_string()))).ok()?;
    // Scripts check a member between its recovery and its start, so a choice must not change the exit code.
    let level = if data.is_chosen { Level::Fine } else { Level::Warning };
    findings.extend(data.predictions.iter().map(|text| Finding::new(level, text).category(Category::Prediction)));
    // The count of the tree has the root twice, as that of `srvr` does.
    findings.extend(data.tree.map(|(zxid, nodes)| match zxid.0 > 0 {
        true => note(format!("the data loads: {} znodes at zxid {zxid}", nodes.saturating_sub(1))),
        false => note(format!("there are no transactions in {} yet", config.data_dir.display())),
    }));
    Some(data)
}

/// A start logs what it has done to the files, but a dry run leaves them as they are.
fn as_prediction(logged: &str) -> String {
    logged
        .replace("truncated a torn tail", "a start would truncate a torn tail")
        .replace("were moved to", "would be moved to")
}

/// The system properties that a server would get.
pub(super) fn own_properties(file: &Path, properties: &[String]) -> SystemProperties {
    let service = service_environment(file);
    let arguments = properties.iter().map(|property| format!("-D{property}"));
    SystemProperties::collect(arguments, "SERVER_JVMFLAGS", |name| {
        std::env::var(name).ok().or_else(|| service.get(name))
    })
    .0
}

/// The process id and the system properties of the Java server that runs on these directories.
pub(super) fn java_properties(dirs: &Dirs) -> Option<(u32, SystemProperties)> {
    let (pid, arguments) = process_scan::apache_process(dirs)?;
    let environment = platform::environment(pid);
    // The JVM reads these itself; zkServer.sh has put the other variables on the command line.
    let variable = |name: &str| {
        let value = environment.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
        value.filter(|_| name.ends_with("_OPTIONS")).map(str::to_owned)
    };
    Some((pid, SystemProperties::collect(arguments, "SERVER_JVMFLAGS", variable).0))
}

/// Whether `setup` has put something equal in the place of this option of the Java server.
fn is_adopted(key: &str, config: &Config, as_java: &Config) -> bool {
    let logins = |config: &Config| {
        let modules = jaas::section_with_warnings(config, &config.sasl_server_config, &mut Vec::new());
        let options = modules.ok().flatten().into_iter().flatten().flat_map(|module| module.options);
        BTreeSet::from_iter(options.filter(|(option, _)| option.starts_with(jaas::USER)))
    };
    let has_logins = || logins(as_java).is_subset(&logins(config));

    config.setup_stage.is_some() && (key.starts_with("zookeeper.ssl.") || key == jaas::PROPERTY && has_logins())
}

/// The settings that the running Java server has from its command line and environment, and Oxkeeper would lack.
fn java_differences(file: &Path, config: &Config, system: &SystemProperties, dirs: &Dirs) -> Vec<Finding> {
    let Some((pid, java)) = java_properties(dirs) else { return Vec::new() };
    let mut merged = system.clone();
    java.iter().for_each(|(key, property)| merged.set(key, &property.value, "the Java server"));
    merged.notes.extend(java.notes);
    let as_java = match load_config(file, &merged) {
        Ok(as_java) => as_java,
        Err(error) => return vec![Finding::new(Level::Risk, format!("with the options of process {pid}: {error}"))],
    };
    let remarks = as_java.more.notes.iter().filter(|remark| !config.more.notes.contains(remark)).filter_map(finding_of);
    let mut findings: Vec<_> = remarks.map(|remark| note(format!("process {pid}: {}", remark.text))).collect();
    findings.extend(other_charset(pid, &merged, &platform::environment(pid)));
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
    let missing = missing.filter(|(key, _)| !is_adopted(key, config, &as_java));
    let flags: Vec<_> = missing.map(|(key, value)| format!("-D{key}={}", shell_quote(&value))).collect();
    if !flags.is_empty() {
        let text =
            format!("the Java server (process {pid}) has options that Oxkeeper would not get: {}", flags.join(" "));
        let remedy =
            format!("Add them to SERVER_JVMFLAGS, for the systemd unit in {SERVICE_ENVIRONMENT}, and check again");
        findings.push(Finding::new(Level::Warning, text).remedy(remedy));
    }
    findings
}

/// Before version 18, Java decodes digest credentials in the charset of its locale. Oxkeeper decodes them as UTF-8.
fn other_charset(pid: u32, java: &SystemProperties, environment: &[String]) -> Option<Finding> {
    // Another user's environment may not be readable.
    let is_known = environment.iter().any(|entry| !entry.is_empty());
    let variable = |name: &str| {
        environment.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('=')).filter(|it| !it.is_empty())
    };
    let locale = || ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().find_map(variable).or(is_known.then_some("C"));
    let charset = java_value(java, "file.encoding").or_else(locale)?;

    let text = format!(
        "the Java server (process {pid}) has no UTF-8 locale. Before Java 18, it then derives another identity than \
         Oxkeeper from a digest login with non-ASCII characters"
    );
    let remedy = "Before you switch, give such clients an ASCII login, and add it to their ACLs";
    (!charset.to_lowercase().replace('-', "").contains("utf8")).then(|| note(text).remedy(remedy))
}

fn java_value<'a>(system: &'a SystemProperties, key: &str) -> Option<&'a str> {
    system.get(key).map(|property| property.value.as_str())
}

/// Whether a server that runs as root listens on a client port.
fn is_served_by_root(config: &Config) -> bool {
    let ports = [config.client_port, config.secure_client_port].into_iter().flatten();
    ports
        .flat_map(process_scan::listeners)
        .any(|(_, pid)| process_scan::is_server(pid) && process_scan::user_of(pid) == Some(0))
}

/// The server's user, if it is not the caller and the caller can take its permissions.
fn other_user(args: &Check, config: &Config, findings: &mut Vec<Finding>) -> Option<User> {
    let caller = rustix::process::geteuid().as_raw();
    let user = args.user.clone().or_else(|| User::of_server(&config.data_dir, is_service(&args.file)));
    let user = user.filter(|user| user.id != caller)?;
    let is_possible = user.run(|| ()).is_ok();
    findings.push(match is_possible {
        true => note(format!("permissions were checked for user id {}; --user names another user", user.id)),
        false => note(format!("permissions were checked for user id {caller}, but the server has user id {}", user.id))
            .remedy("Run the check as root or as the server's user"),
    });
    is_possible.then_some(user)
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
    fn root_checks_the_permissions_of_the_owner_of_the_data() {
        use std::os::unix::fs::{PermissionsExt, chown};
        let (home, user) = (tempfile::tempdir().unwrap(), User::parse("54321").unwrap());
        let (file, jaas) = (home.path().join("zoo.cfg"), home.path().join("jaas.conf"));
        if chown(&home, Some(user.id), None).is_err() || !user.run(|| home.path().exists()).unwrap_or(false) {
            return eprintln!("skipped: needs root, and a temporary directory that other users can reach");
        }
        std::fs::write(&file, format!("dataDir={}\nclientPort=0\nadmin.enableServer=false", home.path().display()))
            .unwrap();
        chown(&file, Some(user.id), None).unwrap();
        std::fs::write(&jaas, "Server { a.B required user_a=b; };").unwrap();
        for (mode, is_error) in [(0o600, true), (0o644, false)] {
            std::fs::set_permissions(&jaas, PermissionsExt::from_mode(mode)).unwrap();
            let worst =
                examine(&file, &[format!("java.security.auth.login.config={}", jaas.display())], true).pop().unwrap();
            assert_eq!(worst.level == Level::Risk, is_error, "{}", worst.text);
        }
    }

    #[test]
    fn a_java_server_without_utf8_gets_a_note() {
        for (environment, encoding, expected) in [
            ("PATH=/bin", None, true),
            ("LANG=en_US.UTF-8 LC_ALL=C", None, true),
            ("LANG=C.utf8", Some("ISO-8859-1"), true),
            ("LANG=C.utf8 LC_ALL=", None, false),
            ("PATH=/bin", Some("UTF-8"), false),
            ("", None, false),
        ] {
            let java = SystemProperties::of(encoding.map(|name| ("file.encoding", name)));
            let found = other_charset(1, &java, &Vec::from_iter(environment.split(' ').map(String::from)));
            assert_eq!(found.is_some(), expected, "{environment} {encoding:?}");
        }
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
