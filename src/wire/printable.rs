//! Makes client-controlled text safe for terminals, logs and line-based formats. Depends on no other module.
//!
//! Paths, user names and certificate subjects can contain characters that move the cursor, start a forged line or
//! reorder the text around them. Every output that a person reads escapes the same set of characters, defined here.

use std::borrow::Cow;
use std::fmt::Write as _;

/// C0 and C1 controls, DEL, the Unicode line and paragraph separators, and the bidirectional controls.
pub(crate) fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Writes unsafe characters as `\u{1b}`. Backslashes stay as they are, so ordinary paths look as they do on the Java
/// server.
pub(crate) fn escape(text: &str) -> Cow<'_, str> {
    escape_except(text, &[])
}

/// Like [`escape`], but keeps the separators of the surrounding format.
pub(crate) fn escape_except<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    replace(text, kept, |c, out| out.extend(c.escape_unicode()))
}

/// Escapes the unsafe characters that a JSON serializer leaves in strings. The document still parses to the same value.
pub(crate) fn escape_json(document: &str) -> Cow<'_, str> {
    replace(document, &['\n'], push_json_escape)
}

/// A JSON value on one line, without unsafe characters.
pub(crate) fn json(value: &impl serde::Serialize) -> String {
    let text = serde_json::to_string(value).expect("the program's types have texts or numbers as keys");
    match escape_json(&text) {
        Cow::Borrowed(_) => text,
        Cow::Owned(escaped) => escaped,
    }
}

/// Appends `\uXXXX`. All unsafe characters are in the Basic Multilingual Plane.
fn push_json_escape(c: char, out: &mut String) {
    write!(out, "\\u{:04X}", u32::from(c)).expect("writing to a string cannot fail");
}

fn replace<'a>(text: &'a str, kept: &[char], push_escape: impl Fn(char, &mut String)) -> Cow<'a, str> {
    let is_replaced = |c: char| is_unsafe(c) && !kept.contains(&c);
    if !text.contains(is_replaced) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if is_replaced(c) { push_escape(c, &mut out) } else { out.push(c) }
    }
    Cow::Owned(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_are_escaped_and_other_text_is_unchanged() {
        assert_eq!(escape("/a\x1b[2J\n\t\x7f\u{9b}"), r"/a\u{1b}[2J\u{a}\u{9}\u{7f}\u{9b}");
        assert_eq!(escape("\u{202e}\u{2066}\u{2028}\u{61c}"), r"\u{202e}\u{2066}\u{2028}\u{61c}");
        assert_eq!(escape_except("a\tb\n", &['\t']), "a\tb\\u{a}");
        assert!(matches!(escape("/é/日本/שלום/a\\b c"), Cow::Borrowed(_)));
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let all: String = (char::MIN..=char::MAX).filter(|c| is_unsafe(*c)).flat_map(|c| ['\\', c]).collect();
        let document = serde_json::to_string_pretty(&[&all]).unwrap();
        let escaped = escape_json(&document);
        assert!(!escaped.contains(|c| c != '\n' && is_unsafe(c)));
        assert_eq!(serde_json::from_str::<[String; 1]>(&escaped).unwrap(), [all]);
    }
}
