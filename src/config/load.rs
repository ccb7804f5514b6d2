//! Builds a `Config` from zoo.cfg and the system properties, by looking up each key in `table.rs`. The checks that
//! involve several keys are in `rules.rs`. Opens no socket, creates no file and logs nothing: notes are returned to the
//! caller.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::error::{ConfigError, ExitCode, Loudness, Note};
use super::families::{AUTH_PROVIDER, METRICS, SUPER_USER};
use super::keys::{Applies, Bound, Entry, Key, Source};
use super::properties::{Properties, Property};
use super::redacted::stray_secrets;
use super::servers::Ensemble;
use super::system::{NO_JMX, SystemProperties};
use super::table::{Config, ENTRIES, name};
use super::value::{Reading, Secret, Value, exit_unresolved, shown};
use super::{mistakes, text};

/// Where the value of a key was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A line of zoo.cfg.
    Line(usize),
    /// A system property, with its source: an environment variable or the command line.
    System(&'static str),
    /// A positional argument on the command line.
    Argument,
}

impl Origin {
    pub(super) fn line(self) -> Option<usize> {
        match self {
            Self::Line(line) => Some(line),
            Self::System(_) | Self::Argument => None,
        }
    }
}

/// The parts of a [`Config`] that have no row in the key table.
#[derive(Clone, Debug, Default)]
pub(crate) struct More {
    /// The configuration file.
    pub file: Option<PathBuf>,
    /// The text of the file when it was loaded, including any passwords.
    pub text: Option<Secret>,
    /// The members of the ensemble, if any are listed.
    pub ensemble: Ensemble,
    /// The configuration in the `.dynamic.next` file, which was proposed but not yet active when the server stopped.
    pub next_ensemble: Option<Ensemble>,
    /// A start has replaced the configured members with different ones from the data directory.
    pub uses_saved_list: bool,
    /// The server id from the file `myid`, if there is one.
    pub my_id: Option<i64>,
    /// `authProvider.<name>`: classes of authentication schemes.
    pub auth_providers: BTreeMap<String, String>,
    /// `superUser` and `superUser.<name>`: SASL ids that bypass all ACLs.
    pub super_users: BTreeMap<String, String>,
    /// `metricsProvider.<name>`, other than those of the table.
    pub metrics_properties: BTreeMap<String, String>,
    /// Unrecognized keys. Apache ZooKeeper would turn them into system properties named `zookeeper.<key>`.
    pub unknown: BTreeMap<String, String>,
    /// All system properties, which the JAAS file may refer to. As in Java, that includes those that zoo.cfg sets.
    pub system: BTreeMap<String, Secret>,
    /// The origin of each explicitly set value, by key name.
    pub origins: BTreeMap<&'static str, Origin>,
    /// The keys that have their default because the given value is invalid.
    pub defaulted: BTreeSet<&'static str>,
    /// Warnings and other notes from loading, in order. [`Config::log_notes`] logs them.
    pub notes: Vec<Note>,
    /// True for the built-in configuration of [`Config::embedded`].
    pub embedded: bool,
}

/// The effective value of one key; see [`Config::effective`].
#[derive(Clone, Debug)]
pub(crate) struct Setting {
    /// The metadata of the key.
    pub key: &'static Key,
    /// The value as text, with secrets redacted.
    pub text: String,
    /// Where the value was set, or `None` for a default.
    pub origin: Option<Origin>,
}

/// The configuration of a server that is started without a file.
///
/// tickTime is 2000 instead of the default 3000, because nearly every zoo.cfg sets that, and clients expect the
/// resulting session timeouts of 4 to 40 seconds. Autopurge is on, because a trial server's disk usage is unmonitored.
const EMBEDDED: &str = "\
dataDir=./data
clientPort=2181
clientPortAddress=127.0.0.1
admin.serverAddress=127.0.0.1
tickTime=2000
autopurge.purgeInterval=1
4lw.commands.whitelist=srvr,ruok,stat,mntr,conf,cons,dump,envi,isro,wchs,otop,wcnt
";

/// Whether a member of an ensemble uses this `dataDir`, or has used it.
pub(crate) fn belongs_to_member(data_dir: &Path) -> bool {
    let names = ["myid", "version-2/acceptedEpoch", "version-2/currentEpoch"];
    names.into_iter().any(|name| data_dir.join(name).symlink_metadata().is_ok())
}

/// The start of the warning about an unknown key.
const NOT_KNOWN: &str = "is not known and has no effect";

const USAGE: &str = "give a configuration file, or: port dataDir [tickTime] [maxClientCnxns]";

impl Config {
    /// Loads and validates a zoo.cfg, with its `myid` and dynamic configuration files. Keys in zoo.cfg take precedence
    /// over `system`. Warnings are collected in [`More::notes`] and are not logged.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be read, a listen address does not resolve, or a value is missing, invalid or
    /// inconsistent with another.
    pub(crate) fn load(path: &Path, system: &SystemProperties) -> Result<Self, ConfigError> {
        Self::parse(&read_file(path)?, path, system).map_err(|error| error.in_file(path))
    }

    /// Parses and validates the content of a zoo.cfg, and reads the `myid` and dynamic configuration files that it names.
    /// `path` need not exist; dynamic reconfiguration uses it to locate its files.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be read, a listen address does not resolve, or a value is missing, invalid or
    /// inconsistent with another.
    pub fn parse(bytes: &[u8], path: &Path, system: &SystemProperties) -> Result<Self, ConfigError> {
        let properties = Properties::parse(bytes)?;
        let mut config = Self::default();
        config.more.file = Some(path.to_owned());
        config.more.text = text::decode(bytes).ok().map(Secret::new);
        config.apply_system_properties(system)?;
        config.apply_lines(&properties)?;
        config.load_ensemble(&properties)?;
        config.finish()?;
        Ok(config)
    }

    #[cfg(test)]
    pub(crate) fn embedded_default() -> Self {
        match Self::embedded(&SystemProperties::default()) {
            Ok(config) => config,
            Err(error) => panic!("the embedded configuration is wrong: {error}"),
        }
    }

    /// Returns the configuration that `oxkeeper` uses without a file: a standalone server on `127.0.0.1:2181`, with its
    /// data in `./data`. `system` overrides the built-in values.
    pub(crate) fn embedded(system: &SystemProperties) -> Result<Self, ConfigError> {
        let properties = Properties::parse(EMBEDDED.as_bytes())?;
        let mut config = Self::default();
        config.apply_lines(&properties)?;
        config.more.origins.clear();
        config.more.embedded = true;
        config.apply_system_properties(system)?;
        if belongs_to_member(&config.data_dir) {
            return Err(ConfigError::new(format!(
                "{} belongs to a member of an ensemble, so a server without a configuration does not use it. Name the \
                 member's zoo.cfg, or run `oxkeeper` in another directory",
                config.data_dir.display()
            )));
        }

        config.finish()?;
        Ok(config)
    }

    /// Builds the configuration of a client from system properties. Clients use the same TLS keys as servers. The
    /// result is not sufficient to run a server.
    pub(crate) fn of_client(system: &SystemProperties) -> Result<Self, ConfigError> {
        let mut config = Self::default();
        config.apply_system_properties(system)?;
        Ok(config)
    }

    /// Builds a configuration from the arguments of Java's `ZooKeeperServerMain`: either the path of a zoo.cfg, or
    /// `port dataDir [tickTime] [maxClientCnxns]`.
    pub(crate) fn from_arguments(arguments: &[String], system: &SystemProperties) -> Result<Self, ConfigError> {
        const NAMES: [&str; 4] = [name::client_port, name::data_dir, name::tick_time_ms, name::max_client_cnxns];
        match arguments.len() {
            1 => Self::load(Path::new(&arguments[0]), system),
            2..=4 => {
                // The default of 60 applies only to configuration files (`ServerConfig`).
                let mut config = Self { max_client_cnxns: 0, ..Self::default() };
                config.apply_system_properties(system)?;
                for (name, argument) in NAMES.into_iter().zip(arguments) {
                    let entry = Entry::find(name).expect("these names come from the table");
                    config.set(entry, argument, Origin::Argument)?;
                }
                config.finish()?;
                Ok(config)
            }
            0 => Err(ConfigError::new(format!("no configuration: {USAGE}"))),
            _ => Err(ConfigError::new(format!("too many arguments: {USAGE}"))),
        }
    }

    /// Returns the effective value of every key, in the order of [`ENTRIES`].
    pub(crate) fn effective(&self) -> impl Iterator<Item = Setting> {
        ENTRIES.iter().map(|entry| Setting {
            key: &entry.key,
            text: (entry.text)(self),
            origin: self.more.origins.get(entry.key.name).copied(),
        })
    }

    /// The lines of zoo.cfg as it was loaded.
    pub(super) fn properties(&self) -> Properties {
        self.more.text.as_ref().and_then(|text| Properties::parse(text.expose().as_bytes()).ok()).unwrap_or_default()
    }

    /// Logs all [`More::notes`] through `tracing`.
    pub(crate) fn log_notes(&self) {
        self.more.notes.iter().for_each(Note::log);
    }

    pub(super) fn note(&mut self, loudness: Loudness, key: &str, line: Option<usize>, text: impl Into<String>) {
        self.more.notes.push(Note::new(loudness, key, line, text));
    }

    /// Returns true if the key `name` was set explicitly.
    pub(crate) fn is_said(&self, name: &str) -> bool {
        self.more.origins.contains_key(name)
    }

    /// Whether the key is set and has not fallen back to its default.
    pub(crate) fn has_valid_value(&self, name: &str) -> bool {
        self.is_said(name) && !self.more.defaulted.contains(name)
    }

    /// Validates the lines of a zoo.cfg for other hosts, each by itself. Unlike a start, this refuses a key that zoo.cfg
    /// cannot have, a value that would fall back to its default, and a boolean that is neither of its two words.
    /// It also refuses a value that is surely a mistake, unless that is a password, or the hosts have it `in_use` already.
    /// Returns the other warnings.
    pub(crate) fn check_lines(properties: &Properties, in_use: &Properties) -> Result<Vec<String>, ConfigError> {
        let reading = |line: &Property| Entry::find(&line.key).map(|entry| entry.key.reading);
        // A host name may resolve only on those hosts.
        let mut properties = properties.clone();
        properties.entries.retain(|line| reading(line) != Some(Reading::Address));

        let mut config = Self::default();
        config.apply_lines(&properties)?;
        config.check_client_limits()?;

        for line in &properties.entries {
            let note = config.more.notes.iter().rfind(|note| note.line == Some(line.line));
            let Some(note) = note else { continue };
            let is_misplaced = Entry::find(&line.key).is_some_and(|entry| entry.key.source == Source::SystemOnly);
            let ignored = (is_misplaced || config.is_unknown(line)).then(|| note.text.clone());
            let odd = reading(line).and_then(|reading| {
                let meaning = reading.odd_switch(&line.value)?;
                Some(format!("{} would mean {meaning}; write {}", shown(&line.value), reading.describe()))
            });
            let is_new = in_use.get(&line.key).is_none_or(|used| used.value != line.value);
            let plain = reading(line).filter(|reading| is_new && *reading != Reading::Secret);
            let mistake = plain.and_then(|reading| mistakes::in_value(&line.key, reading, &line.value));
            if let Some(why) =
                ignored.or(odd).or(mistake.map(String::from)).or_else(|| fallback_reason(&line.key, &line.value))
            {
                return Err(ConfigError { key: note.key.clone(), line: note.line, ..ConfigError::new(why) });
            }
        }

        let warnings = config.more.notes.iter().filter(|note| note.loudness >= Loudness::Warn);
        Ok(warnings.map(ToString::to_string).collect())
    }

    /// Whether a line of this configuration's file has an unknown key.
    pub(super) fn is_unknown(&self, line: &Property) -> bool {
        Entry::find(&line.key).is_none() && (self.more.unknown.contains_key(&line.key) || is_metrics_tls_key(&line.key))
    }

    fn apply_system_properties(&mut self, system: &SystemProperties) -> Result<(), ConfigError> {
        self.more.notes.extend(system.notes.iter().cloned());
        self.more.system.extend(system.iter().map(|(name, property)| (name.to_owned(), Secret::new(&property.value))));
        for entry in ENTRIES {
            let names = [entry.key.alias.map(Into::into), entry.key.system_property()];
            // The alias is applied first, so that the primary name overrides it.
            for name in names.into_iter().flatten() {
                if let Some(property) = system.get(&name) {
                    self.set(entry, &property.value, Origin::System(property.origin)).map_err(|error| ConfigError {
                        key: Some(format!("-D{name}, from {}", property.origin)),
                        ..error
                    })?;
                }
            }
        }
        for (name, property) in system.iter() {
            self.apply_other_property(name, &property.value);
        }
        Ok(())
    }

    /// Handles a system property that has no row: stores it if it belongs to a family, and warns about likely mistakes.
    fn apply_other_property(&mut self, name: &str, value: &str) {
        if ENTRIES.iter().any(|entry| {
            entry.key.alias == Some(name) || entry.key.source == Source::SystemOnly && entry.key.name == name
        }) {
            return;
        }
        let shown_name = format!("-D{name}");
        let Some(short) = name.strip_prefix("zookeeper.") else {
            if name.starts_with("com.sun.management.jmxremote") {
                self.note(Loudness::Warn, &shown_name, None, format!("has no effect{NO_JMX}"));
            }
            if Entry::find(name).is_some_and(|entry| entry.key.source == Source::Property) {
                let text = format!("has no effect; the property is called zookeeper.{name}");
                self.note(Loudness::Warn, &shown_name, None, text);
            }
            return;
        };
        match Entry::find(short).map(|entry| entry.key.source) {
            Some(Source::Property | Source::Both) => {}
            Some(Source::ZooCfg) => {
                self.note(
                    Loudness::Warn,
                    &shown_name,
                    None,
                    format!("has no effect; {short} can be set only in zoo.cfg"),
                );
            }
            Some(Source::SystemOnly) => {
                self.note(Loudness::Warn, &shown_name, None, format!("has no effect; the property is called {short}"));
            }
            None if self.apply_family_key(short, value, None) || is_log_setting(short) => {}
            None => {
                self.more.unknown.insert(short.to_owned(), value.to_owned());
                self.note(Loudness::Warn, &shown_name, None, NOT_KNOWN);
            }
        }
    }

    fn apply_lines(&mut self, properties: &Properties) -> Result<(), ConfigError> {
        let secrets = stray_secrets(properties);
        for line in properties.replaced.iter().filter(|line| !secrets.contains(&*line.key)) {
            let last = properties.get(&line.key).map_or(0, |last| last.line);
            self.note(
                Loudness::Warn,
                &line.key,
                Some(line.line),
                format!("given again on line {last}, which takes precedence"),
            );
        }
        for line in &properties.entries {
            match Entry::find(&line.key) {
                Some(entry) if entry.key.source == Source::SystemOnly => {
                    let value = if entry.key.reading == Reading::Secret { "..." } else { &line.value };
                    let text = format!("has no effect in zoo.cfg; pass it to the process as -D{}={value}", line.key);
                    self.note(Loudness::Warn, &line.key, Some(line.line), text);
                }
                Some(entry) => {
                    self.set(entry, &line.value, Origin::Line(line.line))
                        .map_err(|error| error.at_line(Some(line.line)))?;
                }
                None if Ensemble::owns(&line.key) || line.key == "version" => {}
                None if self.apply_family_key(&line.key, &line.value, Some(line.line)) => {}
                None => self.record_unknown(line, secrets.contains(&*line.key)),
            }
        }
        Ok(())
    }

    /// Stores a key that belongs to a family. Returns false for any other key.
    fn apply_family_key(&mut self, key: &str, value: &str, line: Option<usize>) -> bool {
        let value = value.to_owned();
        if let Some(name) = key.strip_prefix(AUTH_PROVIDER.prefix) {
            match super::rules::scheme_of_class(&value) {
                Some("digest" | "ip") => {}
                Some(_) => self.note_no_effect(AUTH_PROVIDER.applies, key, line),
                None => {
                    let text =
                        format!("{} is not built in, and classes cannot be loaded; it adds no scheme", shown(&value));
                    self.note(Loudness::Warn, key, line, text);
                }
            }
            self.more.auth_providers.insert(name.to_owned(), value);
        } else if key.strip_prefix(SUPER_USER.prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('.')) {
            self.note_no_effect(SUPER_USER.applies, key, line);
            self.more.super_users.insert(key.to_owned(), value);
        } else if let (Some(name), Some(_)) = (key.strip_prefix(METRICS.prefix), line) {
            self.note_no_effect(METRICS.applies, key, line);
            if is_metrics_tls_key(key) {
                self.warn_of_unknown(key, line);
            }
            self.more.metrics_properties.insert(name.to_owned(), value);
        } else {
            return false;
        }
        true
    }

    fn warn_of_unknown(&mut self, key: &str, line: Option<usize>) {
        let hint = mistakes::nearest_key(key).map(|key| format!("; did you mean {key}?")).unwrap_or_default();
        self.note(Loudness::Warn, key, line, format!("{NOT_KNOWN}{hint}"));
    }

    fn record_unknown(&mut self, line: &Property, may_be_secret: bool) {
        if may_be_secret {
            let text = format!(
                "{NOT_KNOWN}; it is not shown, because it may be part of a password. Keep a value on the line of its key"
            );
            self.more.notes.push(Note { line: Some(line.line), ..Note::general(Loudness::Warn, text) });
        } else {
            self.warn_of_unknown(&line.key, Some(line.line));
        }
        self.more.unknown.insert(line.key.clone(), line.value.clone());
    }

    /// Parses and stores the value of a key. An invalid value falls back to the default if it does so in Java.
    fn set(&mut self, entry: &'static Entry, text: &str, origin: Origin) -> Result<Stored, ConfigError> {
        let key = &entry.key;
        let line = origin.line();
        // In ZooKeeper 3.10, -1 disables the port.
        if text == "-1" && [name::metrics_http_port, name::metrics_https_port].contains(&key.name) {
            return Ok(Stored::Given);
        }
        let reading = match (key.source, key.reading, line) {
            (Source::Both, Reading::Bool, None) => Reading::Truth,
            (_, reading, _) => reading,
        };
        let set = |config: &mut Self, value| (entry.set)(config, value);
        let value = match reading {
            Reading::ChoiceOrEmpty(_) if text.is_empty() => key.default_value(),
            _ => reading.read(text),
        };

        let mut stored = Stored::Given;
        self.more.defaulted.remove(key.name);
        match value.and_then(|value| set(self, value.clone()).map(|()| value)) {
            Ok(value) if text != key.default => self.keep_in_bounds(entry, value, line)?,
            Ok(_) => {}
            Err(why) if reading.falls_back() => {
                key.default_value()
                    .and_then(|value| set(self, value))
                    .map_err(|why| ConfigError::key(key.name, why))?;
                self.more.defaulted.insert(key.name);
                self.note(Loudness::Warn, key.name, line, format!("{why}; the default is used"));
                stored = Stored::Default { why };
            }
            Err(why) if reading == Reading::Address => {
                return Err(invalid_value(key, line, why).exit_with(exit_unresolved(text)));
            }
            Err(why) => return Err(invalid_value(key, line, why)),
        }
        if let Some(meaning) = reading.odd_switch(text) {
            self.note(Loudness::Warn, key.name, line, format!("{} means {meaning} here", shown(text)));
        }
        if let Some(why) = mistakes::in_value(key.name, reading, text) {
            self.note(Loudness::Warn, key.name, line, why);
        }
        if text != key.default {
            self.note_no_effect(key.applies, key.name, line);
        }

        self.more.system.extend(key.system_property().map(|name| (name.into_owned(), Secret::new(text))));
        self.more.origins.insert(key.name, origin);
        Ok(stored)
    }

    fn keep_in_bounds(&mut self, entry: &Entry, value: Value, line: Option<usize>) -> Result<(), ConfigError> {
        let (key, Value::Int(number)) = (&entry.key, value) else { return Ok(()) };
        let why = match key.bound {
            Bound::AtLeast(least) if number < least => format!("{number} is too small; it must be at least {least}"),
            Bound::Only(only) if number != only => format!("{number} is not supported; only {only} is"),
            Bound::RaisedTo(least) if number < least => {
                self.note(Loudness::Warn, key.name, line, format!("{number} is too small; {least} is used"));
                return (entry.set)(self, Value::Int(least)).map_err(|why| invalid_value(key, line, why));
            }
            _ => return Ok(()),
        };
        Err(invalid_value(key, line, why))
    }

    fn note_no_effect(&mut self, applies: Applies, key: &str, line: Option<usize>) {
        let Some(text) = applies.no_effect() else { return };
        let loudness = match applies {
            Applies::Fixed => Loudness::Warn,
            _ => Loudness::Info,
        };
        self.note(loudness, key, line, text);
    }
}

/// Which value a key has received.
enum Stored {
    Given,
    Default { why: String },
}

/// Why the key `name` would take its default in place of `text`, if it would.
pub(super) fn fallback_reason(name: &str, text: &str) -> Option<String> {
    match Config::default().set(Entry::find(name)?, text, Origin::Argument).ok()? {
        Stored::Given => None,
        Stored::Default { why } => Some(why),
    }
}

fn is_metrics_tls_key(key: &str) -> bool {
    key.strip_prefix(METRICS.prefix).is_some_and(|name| name.starts_with("ssl."))
}

pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, ConfigError> {
    text::read_bytes(path).map_err(|error| ConfigError::new(format!("cannot be read: {error}")).in_file(path))
}

/// Builds the error for an invalid value, with Java's exit code. Java detects an invalid zoo.cfg key while parsing the
/// file (code 2), but an invalid property only in the class that uses it, as an unexpected exception (code 1).
fn invalid_value(key: &Key, line: Option<usize>, why: String) -> ConfigError {
    let exit = match key.source {
        Source::ZooCfg => ExitCode::Config,
        Source::Both if line.is_some() => ExitCode::Config,
        Source::Property | Source::Both | Source::SystemOnly => ExitCode::Unexpected,
    };
    ConfigError::key(key.name, why).exit_with(exit)
}

/// Returns true for the logging properties that scripts such as zkServer.sh pass to Java. Oxkeeper does not use them.
fn is_log_setting(name: &str) -> bool {
    ["log.", "console.", "root.", "auditlog.", "tracelog."].iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_can_be_read() {
        let config = Config::default();
        for setting in config.effective() {
            assert!(setting.origin.is_none(), "{} has an origin although it was not set", setting.key.name);
        }
        assert_eq!(config.tick_time_ms, 3000);
    }

    #[test]
    fn the_files_of_a_member_are_recognized_without_its_id() {
        for (name, is_members) in [("myid", true), ("version-2/currentEpoch", true), ("version-2/snapshot.0", false)] {
            let directory = tempfile::tempdir().unwrap();
            std::fs::create_dir(directory.path().join("version-2")).unwrap();
            std::fs::write(directory.path().join(name), "1").unwrap();
            assert_eq!(belongs_to_member(directory.path()), is_members, "{name}");
        }
    }

    #[test]
    fn the_default_configuration_is_standalone_on_loopback() {
        let config = Config::embedded_default();
        assert_eq!((config.client_port, config.client_port_address), (Some(2181), Some([127, 0, 0, 1].into())));
        assert_eq!(
            (config.tick_time_ms, config.min_session_timeout_ms, config.max_session_timeout_ms),
            (2000, 4000, 40000)
        );
        assert_eq!(config.data_dir, Path::new("./data"));
        assert_eq!(config.data_log_dir, config.data_dir);
        assert!(config.four_letter_word_allowed("ruok") && !config.four_letter_word_allowed("wchp"));
        assert!(!config.is_quorum());
        assert_eq!(config.more.notes, []);
    }
}
