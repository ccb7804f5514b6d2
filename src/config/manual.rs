//! Generates the key reference in `docs/reference/keys.md` from the key table, and tests that the page is current.
//! Everything above the marker line is written by hand. To update:
//! `OXKEEPER_WRITE_SAMPLE=1 cargo test --lib generated`.

use super::families::FAMILIES;
use super::keys::{Applies, Bound, Key, Source};
use super::table::ENTRIES;
use super::value::Reading;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/keys.md");
const MARKER: &str = "<!-- Everything below is generated from src/config/table.rs. -->\n";

fn reference() -> String {
    let mut out = String::new();
    for entries in ENTRIES.chunk_by(|a, b| a.key.topic == b.key.topic) {
        let topic = entries[0].key.topic;
        out += &format!("\n## {topic}\n\n");

        // The server ignores these keys, so a reader needs only their names.
        if topic.starts_with("Accepted") {
            let names = Vec::from_iter(entries.iter().map(|entry| name(&entry.key)));
            out += &format!("{}\n", names.join(",\n"));
            continue;
        }

        out += "| Key | Default | Value | Description |\n|---|---|---|---|\n";
        for key in entries.iter().map(|entry| &entry.key) {
            out += &row([name(key), default(key), value(key), description(key.doc, key.applies)]);
        }
        for family in FAMILIES.iter().filter(|family| family.topic == topic) {
            let (example, text) = (format!("`{}`", family.example), description(family.doc, family.applies));
            out += &row([example, "unset".into(), "as in this example".into(), text]);
        }
    }
    out
}

fn row(cells: [String; 4]) -> String {
    format!("| {} |\n", cells.join(" | "))
}

fn name(key: &Key) -> String {
    match (key.source, key.is_reloadable()) {
        (Source::ZooCfg, false) => format!("`{}`", key.name),
        (Source::ZooCfg, true) => format!("`{}` (R)", key.name),
        (Source::Property | Source::Both, false) => format!("`{}` (P)", key.name),
        (Source::Property | Source::Both, true) => format!("`{}` (P,R)", key.name),
        (Source::SystemOnly, _) => format!("`-D{}`", key.name),
    }
}

fn default(key: &Key) -> String {
    match (key.default, key.default_note) {
        ("", "") => "unset".into(),
        (text, "") => format!("`{text}`"),
        (_, note) => note.into(),
    }
}

fn value(key: &Key) -> String {
    let kind = match (key.unit.name(), key.reading) {
        // The class names are in the sample file; they would make the table unreadable.
        (_, Reading::Choice([first, ..])) if first.starts_with("org.") => "a class name".into(),
        ("", reading) => reading.describe(),
        (unit, _) => unit.into(),
    };
    match key.bound {
        Bound::None | Bound::Only(_) => kind,
        Bound::AtLeast(least) | Bound::RaisedTo(least) => format!("{kind}, at least {least}"),
    }
}

fn description(doc: &str, applies: Applies) -> String {
    let text = doc.replace('<', "&lt;").replace('*', "\\*");
    match applies == Applies::Now {
        true => text,
        false => format!("{text} **No effect.**"),
    }
}

#[test]
fn the_configuration_page_is_the_generated_one() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (head, _) = page.split_once(MARKER).expect("the page has the marker line");
    let expected = format!("{head}{MARKER}{}", reference());
    if std::env::var_os("OXKEEPER_WRITE_SAMPLE").is_some() {
        std::fs::write(PAGE, &expected).unwrap();
    }
    assert!(std::fs::read_to_string(PAGE).unwrap() == expected, "{PAGE} is out of date; see the header of this module");
}
