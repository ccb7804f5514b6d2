//! System properties: `-Dkey=value` words of the command line and of the variables that zkServer.sh users set.
//! Knows no key; flags that only a Java virtual machine understands are left out with a remark. Next room: `load.rs`.
//! The caller brings the words: nothing here looks at the process.

use std::collections::BTreeMap;

use super::error::{Loudness, Note};

/// A system property and where it was said.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SystemProperty {
    /// Its value.
    pub value: String,
    /// Where it was said, for messages.
    pub origin: &'static str,
}

/// The system properties of a process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SystemProperties {
    properties: BTreeMap<String, SystemProperty>,
    /// Remarks about words that were left out.
    pub notes: Vec<Note>,
}

impl SystemProperties {
    /// Collects the properties of the environment and the command line, and gives back the words of the command line that are
    /// something else. `flags` is the variable for this kind of program, SERVER_JVMFLAGS or CLIENT_JVMFLAGS; `variable` looks
    /// one up. What counts is what a JVM with these would take: the last that is said.
    pub fn collect(
        arguments: impl IntoIterator<Item = String>,
        flags: &'static str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> (Self, Vec<String>) {
        let mut found = Self::default();
        for name in ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", flags, "JVMFLAGS"] {
            found.take_variable(name, &variable);
        }
        let mut rest = Vec::new();
        for word in arguments {
            if found.define(&word, "the command line") {
                continue;
            }
            if is_jvm_flag(&word) { found.ignore(&word, "the command line") } else { rest.push(word) }
        }
        found.take_variable("_JAVA_OPTIONS", &variable);
        (found, rest)
    }

    fn take_variable(&mut self, name: &'static str, variable: impl Fn(&str) -> Option<String>) {
        for word in words(&variable(name).unwrap_or_default(), name.ends_with("_OPTIONS")) {
            if !self.define(&word, name) {
                self.ignore(&word, name);
            }
        }
    }

    /// Properties given one by one.
    pub fn of<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut found = Self::default();
        for (key, value) in pairs {
            found.set(key, value, "the command line");
        }
        found
    }

    /// The value of a property.
    pub fn get(&self, key: &str) -> Option<&SystemProperty> {
        self.properties.get(key)
    }

    /// All of them, sorted.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &SystemProperty)> {
        self.properties.iter().map(|(key, property)| (key.as_str(), property))
    }

    /// Another one, in the place of an older one with this key.
    pub fn set(&mut self, key: &str, value: &str, origin: &'static str) {
        self.properties.insert(key.to_owned(), SystemProperty { value: value.to_owned(), origin });
    }

    fn define(&mut self, word: &str, origin: &'static str) -> bool {
        let Some(definition) = word.strip_prefix("-D").filter(|definition| !definition.is_empty()) else {
            return false;
        };
        let (key, value) = definition.split_once('=').unwrap_or((definition, ""));
        self.set(key, value, origin);
        true
    }

    fn ignore(&mut self, word: &str, origin: &str) {
        // Somebody relies on what it shows.
        let (loudness, more) = match word.starts_with("-javaagent:") {
            true => (Loudness::Warn, NO_JMX),
            false => (Loudness::Debug, ""),
        };
        let text = format!("{word:?} in {origin} is a JVM option and is ignored{more}");
        self.notes.push(Note::general(loudness, text));
    }
}

/// Where to look instead of JMX.
pub(super) const NO_JMX: &str = ". There is no JMX: metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider serves the metrics";

/// Flags of the `java` command that may stand before its main class and mean nothing here.
fn is_jvm_flag(word: &str) -> bool {
    const PREFIXES: [&str; 9] =
        ["-X", "-javaagent:", "-agentlib:", "-agentpath:", "-ea", "-esa", "--add-opens", "--add-exports", "-verbose:"];
    word == "-server" || PREFIXES.iter().any(|prefix| word.starts_with(prefix))
}

/// Words as a shell would make them: quotes keep blanks, and a backslash keeps a blank, a quote or itself.
/// Any other backslash stays, because zkServer.sh expands these variables without another look at them
/// and Kerberos name rules are full of them. So do quotes inside a word that keep no blank, but where a JVM reads the variable
/// itself and takes them away, or where they hold the whole value, as people write it in files that no shell reads; and a quote that
/// never closes: it would swallow all flags behind it.
fn words(text: &str, for_jvm: bool) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut characters = text.chars().peekable();
    while let Some(c) = characters.next() {
        match (c, quote) {
            ('\\', None | Some('"')) => {
                let keeps = |next: &char| {
                    matches!(next, '"' | '\\') || quote.is_none() && (*next == '\'' || next.is_whitespace())
                };
                let kept = characters.next_if(keeps).unwrap_or('\\');
                word.get_or_insert_default().push(kept);
            }
            (_, Some(open)) if c == open => quote = None,
            ('"' | '\'', None) => match (quoted(c, characters.clone()), &mut word) {
                (None, _) => word.get_or_insert_default().push(c),
                (Some(inside), Some(word))
                    if !for_jvm
                        && !inside.contains(char::is_whitespace)
                        && !is_value(word, characters.clone().nth(inside.chars().count() + 1)) =>
                {
                    word.extend([c].into_iter().chain(characters.by_ref().take(inside.chars().count() + 1)));
                }
                (Some(_), _) => {
                    quote = Some(c);
                    word.get_or_insert_default();
                }
            },
            (_, None) if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

/// Whether what is quoted between these two is all of a property's value.
fn is_value(before: &str, behind: Option<char>) -> bool {
    before.split_once('=').is_some_and(|(_, value)| value.is_empty()) && behind.is_none_or(char::is_whitespace)
}

/// What stands before this quote comes again, without a backslash where that would keep it; `None` if it does not.
fn quoted(quote: char, rest: impl Iterator<Item = char>) -> Option<String> {
    let (mut inside, mut kept) = (String::new(), false);
    for c in rest {
        if c == quote && !kept {
            return Some(inside);
        }
        kept = quote == '"' && c == '\\' && !kept;
        inside.push(c);
    }
    None
}
