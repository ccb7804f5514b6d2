//! The filter and the format of the server's log. Escaping happens here, once, so that no log statement can pass a
//! client's control characters to the operator's terminal or let a client forge a line.
//!
//! Must not depend on any module but `printable` and `log_output`.

use super::log_output;
use crate::wire::printable;
use std::fmt;
use std::io::{self, IsTerminal};
use std::sync::{Mutex, PoisonError};
use tracing::Dispatch;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::{FormatFields, MakeWriter};
use tracing_subscriber::util::SubscriberInitExt;

/// The longest filter that can be set at run time.
const FILTER_BYTES_MAX: usize = 1024;
/// Without `audit.file`, audit events are lines of this log. A change of the filter must not turn them off.
const AUDIT_DIRECTIVE: &str = "org.apache.zookeeper.audit.Slf4jAuditLogger=info";
/// The target of the lines that name the caller of an admin command. A change of the filter does not hide them either.
pub(crate) const CALLERS: &str = "oxkeeper::callers";

/// Replaces the filter of a subscriber.
type Reload = Box<dyn Fn(EnvFilter) + Send>;

/// The filter of the subscriber that [`log_to_stdout`] has installed.
struct Installed {
    at_start: String,
    current: String,
    reload: Reload,
}

static INSTALLED: Mutex<Option<Installed>> = Mutex::new(None);

#[derive(Debug, thiserror::Error)]
pub(crate) enum FilterError {
    #[error("the program that embeds this server controls its log")]
    NotInstalled,
    #[error(
        "{0}; expected a level (error, warn, info, debug, trace), a filter such as info,oxkeeper::store=debug, or reset"
    )]
    Invalid(String),
}

pub(crate) fn current_filter() -> Result<String, FilterError> {
    let installed = INSTALLED.lock().unwrap_or_else(PoisonError::into_inner);
    installed.as_ref().map(|installed| installed.current.clone()).ok_or(FilterError::NotInstalled)
}

/// Replaces the filter, and returns the new one. `reset` restores the filter that the process started with.
pub(crate) fn set_filter(setting: &str) -> Result<String, FilterError> {
    let mut installed = INSTALLED.lock().unwrap_or_else(PoisonError::into_inner);
    let Installed { at_start, current, reload } = installed.as_mut().ok_or(FilterError::NotInstalled)?;
    let (setting, filter) = match setting {
        "reset" => (at_start.as_str(), filter(Some(at_start))),
        _ => (setting, strict_filter(setting).map_err(FilterError::Invalid)?),
    };
    tracing::warn!(from = current, to = setting, "changing the log filter on request");
    reload(filter);
    setting.clone_into(current);
    Ok(current.clone())
}

/// Accepts only `level` and `target=level`. Any other word would be taken for a target, so a mistyped level would turn
/// the log off. Without a plain level, other targets stay at `info`.
fn strict_filter(setting: &str) -> Result<EnvFilter, String> {
    let is_valid = |directive: &str| {
        let (target, level) = directive.split_once('=').unwrap_or(("oxkeeper", directive));
        let is_target = !target.is_empty() && target.chars().all(|c| c.is_ascii_alphanumeric() || "_:".contains(c));
        is_target && !level.is_empty() && level.parse::<LevelFilter>().is_ok()
    };
    if setting.len() > FILTER_BYTES_MAX || !setting.split(',').all(is_valid) {
        return Err("the filter is invalid".into());
    }
    let directives = format!("info,{},{AUDIT_DIRECTIVE},{CALLERS}=info", with_modules(setting));
    EnvFilter::builder().parse(directives).map_err(|error| error.to_string())
}

/// Sends the log of this process to standard output. `OXKEEPER_LOG` is the filter (default `info`), and
/// `OXKEEPER_LOG_FORMAT=json` selects one JSON object per line. Panics if the process already has a subscriber.
pub(crate) fn log_to_stdout() {
    log_with_default_filter("info");
}

pub(crate) fn log_with_default_filter(default: &str) {
    let setting = std::env::var("OXKEEPER_LOG").unwrap_or_else(|_| default.into());
    let json = std::env::var("OXKEEPER_LOG_FORMAT").is_ok_and(|format| format == "json");
    let (subscriber, reload) =
        subscriber(filter(Some(&setting)), json, io::stdout().is_terminal(), || log_output::Stdout);
    subscriber.init();
    let installed = Installed { at_start: setting.clone(), current: setting, reload };
    *INSTALLED.lock().unwrap_or_else(PoisonError::into_inner) = Some(installed);
}

/// The filter for a value of `OXKEEPER_LOG`: `info` if it is missing or invalid.
fn filter(setting: Option<&str>) -> EnvFilter {
    let directives = |text: &str| match text {
        "" | "off" => text.to_owned(),
        _ => format!("{CALLERS}=info,{}", with_modules(text)),
    };
    let parsed = setting.and_then(|text| EnvFilter::builder().parse(directives(text)).ok());
    parsed.unwrap_or_else(|| EnvFilter::new("info"))
}

/// The target of a line is the path of its module. The help texts call the module `disk` by the name `store`.
fn with_modules(filter: &str) -> String {
    filter.replace("oxkeeper::store", "oxkeeper::disk")
}

fn subscriber<W: io::Write + 'static>(
    filter: EnvFilter,
    json: bool,
    colours: bool,
    output: impl Fn() -> W + Send + Sync + 'static,
) -> (Dispatch, Reload) {
    let builder = tracing_subscriber::fmt().with_env_filter(filter).log_internal_errors(false);
    let is_journal = log_output::is_journal(io::stdout());
    // A reload fails only if the subscriber is gone.
    if json {
        let builder = builder
            .json()
            .with_writer(Lines { output: move || EscapedJson(output()), is_journal })
            .with_filter_reloading();
        let handle = builder.reload_handle();
        return (builder.into(), Box::new(move |filter| drop(handle.reload(filter))));
    }
    let builder = builder
        .with_ansi(colours)
        .fmt_fields(EscapedFields)
        .with_writer(Lines { output, is_journal })
        .with_filter_reloading();
    let handle = builder.reload_handle();
    (builder.into(), Box::new(move |filter| drop(handle.reload(filter))))
}

/// Makes the writer for each line. In the journal, a line begins with its priority.
struct Lines<F> {
    output: F,
    is_journal: bool,
}

impl<W: io::Write, F: Fn() -> W> MakeWriter<'_> for Lines<F> {
    type Writer = Prefixed<W>;

    fn make_writer(&self) -> Prefixed<W> {
        Prefixed("", (self.output)())
    }

    fn make_writer_for(&self, event: &tracing::Metadata<'_>) -> Prefixed<W> {
        let prefix = if self.is_journal { log_output::journal_prefix(*event.level()) } else { "" };
        Prefixed(prefix, (self.output)())
    }
}

/// Receives one whole line per write.
struct Prefixed<W>(&'static str, W);

impl<W: io::Write> io::Write for Prefixed<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.1.write_all(&[self.0.as_bytes(), line].concat())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.flush()
    }
}

/// Formats the message and the fields of a text line.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        // Tabs separate the fields of audit events, which escape their own values.
        writer.write_str(&printable::escape_except(&text, &['\t']))
    }
}

/// Receives one whole JSON line per write.
struct EscapedJson<W>(W);

impl<W: io::Write> io::Write for EscapedJson<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(printable::escape_json(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_filter_that_users_are_shown_names_a_module() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let directive = regex::Regex::new(r"oxkeeper::([\w:]+)=").unwrap();

        for file in ["docs/reference/metrics.md", "conf/oxkeeper.env", "src/commands/command_line/mod.rs"] {
            let text = with_modules(&std::fs::read_to_string(root.join(file)).unwrap());
            let modules = Vec::from_iter(directive.captures_iter(&text).map(|found| found[1].replace("::", "/")));

            assert!(!modules.is_empty(), "{file} shows no filter");
            for module in modules {
                assert!(root.join("src").join(&module).is_dir(), "{file}: {module} is not a module");
            }
        }
    }

    #[test]
    fn a_new_filter_takes_effect_and_keeps_audit_events() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let output = file.reopen().unwrap();
        let (subscriber, reload) = subscriber(filter(None), false, false, move || output.try_clone().unwrap());
        tracing::dispatcher::with_default(&subscriber, || {
            reload(strict_filter("error,oxkeeper::store=debug").unwrap());
            tracing::debug!(target: "oxkeeper::disk::format", "selected");
            tracing::info!(target: "org.apache.zookeeper.audit.Slf4jAuditLogger", "selected");
            tracing::info!(target: CALLERS, "selected");
            tracing::warn!(target: "oxkeeper::member", "hidden");
        });
        let log = std::fs::read_to_string(file.path()).unwrap();
        assert!(log.matches("selected").count() == 3 && !log.contains("hidden"), "{log}");
        for wrong in ["", "debgu", "info,", "=debug", "oxkeeper=", "a[{b=c}]=debug"] {
            assert!(strict_filter(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn client_text_cannot_forge_a_line_or_control_the_terminal() {
        let name = "a\x1b[2J\nERROR forged\r\u{9b}\u{202e}";
        for json in [false, true] {
            let file = tempfile::NamedTempFile::new().unwrap();
            let output = file.reopen().unwrap();
            let (subscriber, _) = subscriber(EnvFilter::new("info"), json, false, move || output.try_clone().unwrap());
            tracing::dispatcher::with_default(&subscriber, || tracing::warn!(user = %name, name, "refused {name}"));
            let log = std::fs::read_to_string(file.path()).unwrap();
            let line = log.strip_suffix('\n').unwrap();
            assert!(!line.contains(printable::is_unsafe), "{line:?}");
            assert_eq!(line.matches("ERROR forged").count(), 3, "{line:?}");
        }
    }
}
