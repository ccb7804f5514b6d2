//! Reads and writes the file of a unit's `EnvironmentFile=` by systemd's rules, which are not a shell's. No I/O.

use std::collections::BTreeMap;
use std::ops::Range;

use nom::branch::alt;
use nom::bytes::complete::{take_till, take_while};
use nom::character::complete::{anychar, char, none_of, one_of};
use nom::combinator::{opt, recognize};
use nom::multi::{many0, many0_count};
use nom::sequence::{delimited, pair, preceded};
use nom::{IResult, Parser};

const BLANKS: [char; 2] = [' ', '\t'];
const LINE_ENDS: [char; 2] = ['\n', '\r'];

/// The variables of one file.
#[derive(Debug, Default)]
pub(crate) struct EnvironmentFile {
    text: String,
    assignments: Vec<Assignment>,
}

#[derive(Debug)]
struct Assignment {
    name: String,
    value: String,
    /// Its bytes in the file, with the line end.
    span: Range<usize>,
    /// The value ends with unquoted text that has a `#`.
    has_comment: bool,
}

impl Assignment {
    fn is_valid(&self) -> bool {
        let starts_well = self.name.starts_with(|c: char| !c.is_ascii_digit());
        starts_well && self.name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    }
}

impl EnvironmentFile {
    pub(crate) fn parse(text: &str) -> EnvironmentFile {
        let mut assignments = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let start = text.len() - rest.len();
            let (after, found) = line(rest).expect("every text is a line");
            rest = after;

            assignments.extend(found.map(|(name, quoted, bare)| Assignment {
                name: name.trim_matches(BLANKS).into(),
                has_comment: bare.starts_with('#') || bare.contains(" #"),
                value: quoted + &bare,
                span: start..text.len() - rest.len(),
            }));
        }
        EnvironmentFile { text: text.into(), assignments }
    }

    pub(crate) fn get(&self, name: &str) -> Option<String> {
        self.assignments.iter().rfind(|it| it.name == name).map(|it| it.value.clone())
    }

    /// Each variable with its value, as [`quote`] writes that.
    pub(crate) fn quoted(&self) -> BTreeMap<String, String> {
        self.assignments.iter().filter(|it| it.is_valid()).map(|it| (it.name.clone(), quote(&it.value))).collect()
    }

    /// The text in which the named variables have the quoted values of `new`, or are gone. All other lines stay.
    pub(crate) fn with(&self, new: &BTreeMap<String, String>, names: &[&String]) -> String {
        let mut text = self.text.clone();
        for dropped in self.assignments.iter().rev().filter(|it| names.contains(&&it.name)) {
            text.replace_range(dropped.span.clone(), "");
        }
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }

        text.extend(names.iter().filter_map(|name| Some(format!("{name}={}\n", new.get(*name)?))));
        text
    }

    /// The lines that a shell would read in another way. No value is quoted, because it may be a secret.
    pub(crate) fn mistakes(&self) -> Vec<String> {
        let mistake = |it: &Assignment| {
            let why = if !it.is_valid() {
                "systemd ignores it. Write NAME=VALUE, without export and without a byte order mark"
            } else if it.value.contains(['\0', char::REPLACEMENT_CHARACTER]) {
                "it is not UTF-8, so systemd ignores the file. Save it as UTF-8"
            } else if it.has_comment {
                "the text after # is part of the value. Put a comment on a line of its own"
            } else {
                return None;
            };
            Some(format!("line {}: {why}", self.text[..it.span.start].matches('\n').count() + 1))
        };
        self.assignments.iter().filter_map(mistake).collect()
    }
}

/// A value that systemd and a shell read alike.
pub(crate) fn quote(value: &str) -> String {
    if value.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:,=".contains(c)) {
        value.into()
    } else if !value.contains('\'') {
        format!("'{value}'")
    } else {
        let escaped = ['\\', '"', '$', '`'].iter().fold(value.to_owned(), |it, c| it.replace(*c, &format!("\\{c}")));
        format!("\"{escaped}\"")
    }
}

type Parsed<'a, T> = IResult<&'a str, T>;

fn blanks(text: &str) -> Parsed<'_, &str> {
    take_while(|c| BLANKS.contains(&c)).parse(text)
}

/// The name of an assignment, and the quoted and the bare part of its value. A comment, and a line without `=`, have none.
fn line(text: &str) -> Parsed<'_, Option<(&str, String, String)>> {
    let is_end = |c| LINE_ENDS.contains(&c);
    let comment = pair(one_of("#;"), take_till(is_end)).map(|_| None);
    let assignment = (take_till(|c| is_end(c) || c == '='), char('='), blanks, many0(quoted_part), bare_part);
    let assignment = assignment.map(|(name, _, _, quoted, bare)| Some((name, quoted.concat(), bare)));

    delimited(blanks, alt((comment, assignment, take_till(is_end).map(|_| None))), opt(one_of("\n\r"))).parse(text)
}

/// It may span lines, and ends with the file at the latest.
fn quoted_part(text: &str) -> Parsed<'_, String> {
    let single = delimited(char('\''), take_till(|c| c == '\''), opt(char('\''))).map(String::from);
    let letter = alt((
        recognize(pair(char('\\'), char('\n'))).map(|_| ""),
        preceded(char('\\'), recognize(one_of("\"\\`$"))),
        recognize(none_of("\"")),
    ));
    let double = delimited(char('"'), many0(letter), opt(char('"'))).map(|letters| letters.concat());

    pair(alt((single, double)), blanks).map(|(part, _)| part).parse(text)
}

/// Quotes have no meaning here, and blanks at the end are dropped.
fn bare_part(text: &str) -> Parsed<'_, String> {
    let escape = recognize(pair(char('\\'), opt(anychar)));
    let (rest, raw) = recognize(many0_count(alt((escape, recognize(none_of("\n\r")))))).parse(text)?;

    let (mut value, mut kept) = (String::new(), 0);
    let mut letters = raw.chars();
    while let Some(letter) = letters.next() {
        let is_escape = letter == '\\';
        value.extend(if is_escape { letters.next().filter(|c| !LINE_ENDS.contains(c)) } else { Some(letter) });
        if !BLANKS.contains(&letter) {
            kept = value.len();
        }
    }
    value.truncate(kept);
    Ok((rest, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_those_of_systemd() {
        for (text, expected) in [
            ("A=1\nA=2", Some("2")),
            (" A = \"b c\" \r\n", Some("b c")),
            ("A=\"b\n c\"", Some("b\n c")),
            ("A=\"b \\\nc\"", Some("b c")),
            ("A=b \\\n c  ", Some("b  c")),
            ("A=\"b\"  # why", Some("b# why")),
            ("A=b 'c' \\ ", Some("b 'c'  ")),
            (r#"A="\$b \c\\""#, Some(r"$b \c\")),
            ("A='b\\' \"c\"", Some("b\\c")),
            ("A='b\nB=c", Some("b\nB=c")),
            ("A=", Some("")),
            ("#A=1\n;A=2\nA\nexport A=3\nB='\nA=4\n'", None),
        ] {
            assert_eq!(EnvironmentFile::parse(text).get("A").as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn a_quoted_value_is_read_back() {
        for value in ["", "-Da=b", "a b", "it's $a `b` \"c\" \\", "a\nb", "#"] {
            assert_eq!(EnvironmentFile::parse(&format!("A={}\n", quote(value))).get("A").unwrap(), value);
        }
    }

    #[test]
    fn other_lines_stay() {
        let new = EnvironmentFile::parse("A='4 5'\nC=5").quoted();
        let file = EnvironmentFile::parse("#A=0\nA = \"1\n  2\"\nB=3");
        assert_eq!(file.with(&new, &Vec::from_iter(new.keys())), "#A=0\nB=3\nA='4 5'\nC=5\n");
    }

    #[test]
    fn lines_for_a_shell_are_named() {
        let found = EnvironmentFile::parse("\u{feff}A=1\nexport B=2\nC='# c'\nD=\"d\" # why\nE=\u{fffd}").mistakes();
        let lines = Vec::from_iter(found.iter().map(|it| it.split(':').next().unwrap()));
        assert_eq!(lines, ["line 1", "line 2", "line 4", "line 5"]);
    }
}
