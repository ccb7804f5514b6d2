//! The filter and the format of the server's log. Escaping happens here, once, so that no log statement can pass a
//! client's control characters to the operator's terminal or let a client forge a line.
//!
//! Must not depend on any module but `printable` and `log_filter`.

use super::log_filter;
use crate::wire::printable;
use std::fmt;
use std::io::{self, IsTerminal};
use tracing::Dispatch;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::util::SubscriberInitExt;

/// Sends the log of this process to standard output. `OXKEEPER_LOG` is the filter (default `info`), and
/// `OXKEEPER_LOG_FORMAT=json` selects one JSON object per line. Panics if the process already has a subscriber.
pub fn log_to_stdout() {
    let filter = filter(std::env::var("OXKEEPER_LOG").ok().as_deref());
    let json = std::env::var("OXKEEPER_LOG_FORMAT").is_ok_and(|format| format == "json");
    subscriber(filter, json, io::stdout().is_terminal(), io::stdout).init();
}

/// The filter for a value of `OXKEEPER_LOG`: `info` if it is missing or invalid.
fn filter(setting: Option<&str>) -> EnvFilter {
    let parsed = setting.and_then(|text| EnvFilter::builder().parse(log_filter::translate(text)).ok());
    parsed.unwrap_or_else(|| EnvFilter::new("info"))
}

fn subscriber<W: io::Write + 'static>(
    filter: EnvFilter,
    json: bool,
    colours: bool,
    output: impl Fn() -> W + Send + Sync + 'static,
) -> Dispatch {
    let builder = tracing_subscriber::fmt().with_env_filter(filter).log_internal_errors(false);
    match json {
        true => builder.json().with_writer(move || EscapedJson(output())).into(),
        false => builder.with_ansi(colours).fmt_fields(EscapedFields).with_writer(output).into(),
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
    fn a_filter_with_released_module_paths_selects_the_moved_modules() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let output = file.reopen().unwrap();
        let filter = filter(Some("warn,oxkeeper::zab=debug,oxkeeper::zab::learner=off"));
        let subscriber = subscriber(filter, false, false, move || output.try_clone().unwrap());
        tracing::dispatcher::with_default(&subscriber, || {
            tracing::debug!(target: "oxkeeper::consensus::zab::leader", "selected");
            tracing::error!(target: "oxkeeper::consensus::zab::learner", "hidden");
            tracing::info!(target: "oxkeeper::consensus::quorum", "hidden");
        });
        let log = std::fs::read_to_string(file.path()).unwrap();
        assert!(log.contains("selected") && !log.contains("hidden"), "{log}");
    }

    #[test]
    fn client_text_cannot_forge_a_line_or_control_the_terminal() {
        let name = "a\x1b[2J\nERROR forged\r\u{9b}\u{202e}";
        for json in [false, true] {
            let file = tempfile::NamedTempFile::new().unwrap();
            let output = file.reopen().unwrap();
            let subscriber = subscriber(EnvFilter::new("info"), json, false, move || output.try_clone().unwrap());
            tracing::dispatcher::with_default(&subscriber, || tracing::warn!(user = %name, name, "refused {name}"));
            let log = std::fs::read_to_string(file.path()).unwrap();
            let line = log.strip_suffix('\n').unwrap();
            assert!(!line.contains(printable::is_unsafe), "{line:?}");
            assert_eq!(line.matches("ERROR forged").count(), 3, "{line:?}");
        }
    }
}
