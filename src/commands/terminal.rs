//! Escapes control characters in output that goes to a terminal. Clients choose znode data and ACL ids, and an escape
//! sequence in them could rewrite the operator's screen or clipboard. Output to a pipe or a file stays byte for byte
//! what Apache ZooKeeper's tools print.
//!
//! Must not depend on any module but `printable`, which defines the characters.

use std::io::{self, IsTerminal, Write};

use crate::wire::printable;

/// A longer cell does not widen its column any further.
const COLUMN_CHARS_MAX: usize = 100;

/// A writer that escapes control characters if its destination is a terminal.
///
/// Each write must hold whole characters, so put any buffer inside this writer, not around it.
pub(crate) struct TerminalSafe<W> {
    inner: W,
    is_terminal: bool,
}

/// Buffered standard output. Flush it to see write errors.
pub(crate) fn stdout() -> TerminalSafe<io::BufWriter<io::Stdout>> {
    const BUFFER_BYTES: usize = 64 << 10;
    let out = io::stdout();
    TerminalSafe { is_terminal: out.is_terminal(), inner: io::BufWriter::with_capacity(BUFFER_BYTES, out) }
}

/// Unbuffered standard error.
pub(crate) fn stderr() -> TerminalSafe<io::Stderr> {
    TerminalSafe { is_terminal: io::stderr().is_terminal(), inner: io::stderr() }
}

impl<W: Write> Write for TerminalSafe<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_terminal {
            return self.inner.write(bytes);
        }
        self.inner.write_all(escape(&String::from_utf8_lossy(bytes)).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Replaces control characters other than tabs and line ends with `\u001b` and the like. JSON uses the same notation,
/// so a JSON document keeps its meaning.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if printable::is_unsafe(c) && !matches!(c, '\t' | '\n') && !text[at..].starts_with("\r\n") {
            escaped.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Formats rows as aligned columns. The cells are escaped, because they come from the network.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    let mut widths = vec![0; rows.iter().map(Vec::len).max().unwrap_or(0)];
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = printable::escape(cell).chars().take(COLUMN_CHARS_MAX).count().max(*width);
        }
    }

    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, &width)| format!("{:width$}", printable::escape(cell)));
        Vec::from_iter(cells).join("  ").trim_end().to_owned()
    };
    Vec::from_iter(rows.iter().map(line)).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(is_terminal: bool, bytes: &[u8]) -> Vec<u8> {
        let mut writer = TerminalSafe { inner: Vec::new(), is_terminal };
        writer.write_all(bytes).unwrap();
        writer.inner
    }

    #[test]
    fn a_terminal_gets_no_control_sequences() {
        for (raw, shown) in [
            (&b"\x1b]52;c;eA==\x07"[..], r"\u001b]52;c;eA==\u0007"),
            (b"secret\rcover\x08\x7f", r"secret\u000dcover\u0008\u007f"),
            (b"\xc2\x9b2J", r"\u009b2J"),
            (b"\x9b2J", "\u{fffd}2J"),
            ("é\tb\r\nc\n".as_bytes(), "é\tb\r\nc\n"),
        ] {
            assert_eq!(written(true, raw), shown.as_bytes(), "{shown}");
        }
    }

    #[test]
    fn a_column_is_as_wide_as_its_widest_escaped_cell() {
        let rows = [["é", "b"], ["\n", ""]].map(|row| row.map(String::from).to_vec());
        assert_eq!(table(&rows), "é      b\n\\u{a}");
    }

    #[test]
    fn a_pipe_gets_every_byte_unchanged() {
        let bytes: Vec<u8> = (0..=255).collect();
        assert_eq!(written(false, &bytes), bytes);
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = serde_json::json!({"data": "\\\u{7f}\u{9b}\u{1b}\r"});
        let shown = escape(&value.to_string());
        assert!(!shown.contains(char::is_control), "{shown:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&shown).unwrap(), value);
    }
}
