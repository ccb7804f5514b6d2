//! Which keys a running server can take from a changed zoo.cfg, and what has changed in that file. `server::live`
//! applies the result.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::client_limits::LISTS;
use super::error::{ConfigError, Loudness};
use super::families::{AUTH_PROVIDER, SUPER_USER};
use super::keys::{Applies, Entry, Key, Source};
use super::load::fallback_reason;
use super::servers::Ensemble;
use super::system::SystemProperties;
use super::table::{Config, ENTRIES, name};
use super::value::Reading;

const RELOADABLE: &[&str] = &[
    name::max_client_cnxns,
    name::max_cnxns,
    name::global_outstanding_limit,
    name::large_request_threshold,
    name::large_request_max_bytes,
    name::enforce_quota,
    name::memory_budget_mb,
    name::disk_budget_mb,
    name::disk_reserve_mb,
    name::blocked_clients,
    name::confinement_mode,
    name::confinement_file,
    name::set_watches_max_bytes,
    name::oversize_request_reply,
    name::size_warning_ignored_prefixes,
    name::throttled_op_wait_time_ms,
    name::autopurge_snap_retain_count,
    name::autopurge_purge_interval,
    name::super_digest,
    name::operator_digests,
    name::reader_digests,
    name::admin_require_administrator,
    name::sasl_super_password,
    name::session_secret_file,
    name::four_letter_word_whitelist,
    name::slow_request_threshold_ms,
    name::rehearsal_interval_ms,
    name::failover_preferred_leaders,
    name::failover_preferred_leader_delay_ms,
];
/// So is every key whose name contains one of these.
const RELOADABLE_GROUPS: &[&str] =
    &["requestRate.", "multiRead.", "_throttle_", "request_stale_", "keyStore.", "trustStore."];

/// With `reconfigEnabled`, the server itself rewrites these keys and the server lines.
const REWRITTEN: &[&str] = &[
    name::dynamic_config_file,
    name::peer_type,
    name::client_port,
    name::client_port_address,
    name::secure_client_port,
    name::secure_client_port_address,
];

impl Key {
    /// Whether `oxkeeper reload` applies a new value.
    pub(crate) fn is_reloadable(&self) -> bool {
        let is_listed =
            RELOADABLE.contains(&self.name) || RELOADABLE_GROUPS.iter().any(|part| self.name.contains(part));
        is_listed && self.applies == Applies::Now
    }
}

/// A key with another value. Secrets are shown as `***`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Change {
    pub key: String,
    pub from: String,
    pub to: String,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ReloadMode {
    /// Take unknown keys, a file that seems cut off, and credentials that the other members would refuse.
    pub is_forced: bool,
    /// Check and report everything, but apply nothing.
    pub is_dry_run: bool,
}

impl ReloadMode {
    /// The parameters of the admin command. Release 1.1.0 refuses a request with `dry_run`.
    pub(crate) fn query(self) -> Option<&'static str> {
        match (self.is_forced, self.is_dry_run) {
            (false, false) => None,
            (true, false) => Some("force=true"),
            (false, true) => Some("dry_run=true"),
            (true, true) => Some("dry_run=true&force=true"),
        }
    }
}

/// What a reload has done, or would do.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReloadReport {
    pub changed: Vec<Change>,
    /// The other files that had changed: stores, JAAS sections, keytabs and session secrets.
    pub reloaded: Vec<String>,
    /// The other keys that differ from those of the server's start.
    pub needs_restart: Vec<Change>,
    pub warnings: Vec<String>,
}

/// The configuration file of a running server.
pub(crate) struct ConfigFile {
    system: SystemProperties,
    at_start: Config,
    /// As the last successful reload has read it.
    latest: Config,
}

impl ConfigFile {
    pub(crate) fn new(config: &Config, system: &SystemProperties) -> Self {
        ConfigFile { system: system.clone(), at_start: config.clone(), latest: config.clone() }
    }

    /// Reads the file again.
    pub(crate) fn read(&self, is_forced: bool) -> Result<(Config, ReloadReport), ConfigError> {
        let Some(path) = &self.at_start.more.file else { return Ok((self.latest.clone(), ReloadReport::default())) };
        let config = Config::load(path, &self.system)?;

        if let Some(line) = cut_line(&self.latest, &config).filter(|_| !is_forced) {
            let why = "the file seems to be cut off here; if it is complete, end it with a line break";
            return Err(ConfigError::new(why).at_line(Some(line)).in_file(path));
        }
        let warnings = self.warnings(&config, is_forced).map_err(|error| error.in_file(path))?;
        let mut report = ReloadReport { warnings, ..ReloadReport::default() };

        let is_reloadable = |key: &str| Entry::find(key).is_some_and(|entry| entry.key.is_reloadable());
        let is_rewritten =
            |key: &str| self.at_start.reconfig_enabled && (REWRITTEN.contains(&key) || Ensemble::owns(key));
        report.changed = changes(&self.latest, &config, is_reloadable);
        report.needs_restart =
            changes(&self.at_start, &config, |key| has_effect(key) && !is_reloadable(key) && !is_rewritten(key));
        Ok((config, report))
    }

    /// The new warnings, and all about rates and blocks. A start ignores unknown keys and some invalid values, as Java
    /// does. Here a new one is an error, because a typing error would remove a limit.
    fn warnings(&self, config: &Config, is_forced: bool) -> Result<Vec<String>, ConfigError> {
        let old_notes = BTreeSet::from_iter(self.latest.more.notes.iter().map(|note| (&note.key, &note.text)));
        let old_lines = lines(&self.latest);
        let properties = config.properties();
        let new_lines = BTreeMap::from_iter(properties.entries.iter().map(|line| (Some(line.line), line)));

        let mut warnings = Vec::new();
        for note in config.more.notes.iter().filter(|note| note.loudness >= Loudness::Warn) {
            let error = |why: &str| ConfigError { key: note.key.clone(), line: note.line, ..ConfigError::new(why) };
            let line = new_lines.get(&note.line);
            let added = line.filter(|line| !old_lines.contains_key(&line.key));
            if added.is_some_and(|line| config.is_unknown(line)) && !is_forced {
                return Err(error(&format!("{} (correct the line, or use --force)", note.text)));
            }

            let is_of_list = note.key.as_deref().is_some_and(|key| LISTS.contains(&key));
            if added.is_some() || is_of_list || !old_notes.contains(&(&note.key, &note.text)) {
                let applied = line.filter(|line| config.line_of(&line.key) == note.line);
                if let Some(why) = applied.and_then(|line| fallback_reason(&line.key, &line.value)) {
                    return Err(error(&why));
                }
                warnings.push(note.to_string());
            }
        }
        Ok(warnings)
    }

    /// The result of [`ConfigFile::read`] has been applied.
    pub(crate) fn accept(&mut self, config: Config) {
        self.latest = config;
    }
}

fn has_effect(key: &str) -> bool {
    match Entry::find(key) {
        Some(entry) => entry.key.applies == Applies::Now && entry.key.source != Source::SystemOnly,
        None => Ensemble::owns(key) || key.starts_with(AUTH_PROVIDER.prefix) || key.starts_with(SUPER_USER.prefix),
    }
}

fn lines(config: &Config) -> BTreeMap<String, String> {
    config.properties().entries.into_iter().map(|line| (line.key, line.value)).collect()
}

/// The last line of a file that seems to be partly written. An edit can cause any one of the signs, so it takes two.
fn cut_line(old: &Config, new: &Config) -> Option<usize> {
    let ends_line =
        |config: &Config| config.more.text.as_ref().is_some_and(|text| text.expose().ends_with(['\n', '\r']));
    let last = new.properties().entries.pop().filter(|_| !ends_line(new))?;
    let before = old.properties();

    let has_lost_line_end = ends_line(old);
    let has_lost_last_key = before.entries.last().is_some_and(|line| !lines(new).contains_key(&line.key));
    let is_shortened =
        before.get(&last.key).is_some_and(|line| line.value != last.value && line.value.starts_with(&last.value));

    let signs = [has_lost_line_end, has_lost_last_key, is_shortened];
    (signs.into_iter().filter(|sign| *sign).count() >= 2).then_some(last.line)
}

fn changes(old: &Config, new: &Config, is_wanted: impl Fn(&str) -> bool) -> Vec<Change> {
    let versions = [old, new].map(|config| (config, lines(config)));
    let keys = BTreeSet::from_iter(versions.iter().flat_map(|(_, lines)| lines.keys()));

    let change = |key: &String| {
        let entry = Entry::find(key);
        let effective = |config| entry.map(|entry| (entry.text)(config)).unwrap_or_default();
        let is_secret = entry.is_some_and(|entry| entry.key.reading == Reading::Secret);
        // What applies may differ from the text, as for an octal number.
        let is_field_exact = entry.is_some_and(|entry| entry.key.is_reloadable()) && !is_secret;

        let values = versions.each_ref().map(|(config, lines)| {
            lines.get(key).filter(|_| !is_field_exact).cloned().unwrap_or_else(|| effective(config))
        });
        if values[0] == values[1] {
            return None;
        }

        let [from, to] = if is_secret { [old, new].map(effective) } else { values };
        Some(Change { key: key.clone(), from, to })
    };
    keys.into_iter().filter(|key| is_wanted(key)).filter_map(change).collect()
}

impl Config {
    /// This configuration, with the reloadable keys of `new`.
    pub(crate) fn reloaded_from(&self, new: &Config) -> Config {
        let mut merged = self.clone();
        merged.more.system.clone_from(&new.more.system);

        for entry in ENTRIES.iter().filter(|entry| entry.key.is_reloadable()) {
            (entry.copy)(&mut merged, new);
            merged.more.origins.remove(entry.key.name);
            merged.more.origins.extend(new.more.origins.get_key_value(entry.key.name));
            merged.more.defaulted.remove(entry.key.name);
            merged.more.defaulted.extend(new.more.defaulted.get(entry.key.name));
        }
        merged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The configuration and the report after the lines of a file have changed.
    fn reload(before: &str, after: &str) -> Result<(Config, ReloadReport), ConfigError> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("zoo.cfg");
        let write = |lines| std::fs::write(&path, format!("dataDir=/nowhere\n{lines}")).unwrap();
        let system = SystemProperties::of([("zookeeper.multiRead.maxOps", "7")]);

        write(before);
        let running = Config::load(&path, &system).unwrap();
        write(after);
        ConfigFile::new(&running, &system).read(false).map(|(new, report)| (running.reloaded_from(&new), report))
    }

    fn shown(changes: &[Change]) -> Vec<String> {
        changes.iter().map(|Change { key, from, to }| format!("{key} {from} {to}")).collect()
    }

    #[test]
    fn a_corrected_value_counts_as_chosen() {
        let key = "multiRead.maxResponseBytes";
        for (value, is_valid) in [("abc", false), ("5000", true)] {
            let (config, _) = reload(&format!("{key}=abc\n"), &format!("{key}={value}\n")).unwrap();
            assert_eq!(config.has_valid_value(key), is_valid, "{value}");
        }
    }

    #[test]
    fn only_reloadable_keys_change_and_a_removed_line_restores_the_property() {
        let before = "multiRead.maxOps=1\nautopurge.purgeInterval=30m\nssl.keyStore.password=old";
        let after = "maxClientCnxns=60\ntickTime=1\nautopurge.purgeInterval=20m\nssl.keyStore.password=new";
        let (config, report) = reload(before, after).unwrap();

        assert_eq!(
            shown(&report.changed),
            ["autopurge.purgeInterval 30m 20m", "multiRead.maxOps 1 7", "ssl.keyStore.password *** ***"]
        );
        assert_eq!(shown(&report.needs_restart), ["tickTime 3000 1"]);
        assert_eq!(
            (config.tick_time_ms, config.multi_read_max_ops, config.autopurge_purge_interval.duration().as_secs()),
            (3000, 7, 1200)
        );
    }

    #[test]
    fn a_new_mistake_names_its_line_and_an_old_one_is_no_obstacle() {
        for line in
            ["memoryBudgetInMb=6O", "maxClientCnxns=many", "requestRate.prefixes=/a", "blockedClients=bob", "maxCnxn=5"]
        {
            assert_eq!(reload("", line).unwrap_err().line, Some(2), "{line}");
        }
        assert_eq!(reload("memoryBudgetInMb=6O", "maxCnxns=5\nmemoryBudgetInMb=6O").unwrap().0.max_cnxns, 5);
        assert_eq!(reload("maxCnxn=5", "maxCnxns=5\nmaxCnxn=6").unwrap().0.max_cnxns, 5);
        assert_eq!(reload("hush", "hush\nother").unwrap_err().line, Some(3));
    }

    #[test]
    fn a_file_that_is_cut_within_a_line_is_refused_and_an_edit_is_not() {
        let whole = "memoryBudgetInMb=4096\n# limits\nmaxCnxns=500\n";
        for cut in (1..whole.len() - 1).map(|end| &whole[..end]).filter(|cut| !cut.ends_with('\n')) {
            assert!(reload(whole, cut).is_err(), "{cut}");
        }

        for (before, after) in [
            (whole, whole.trim_end()),
            (whole, "memoryBudgetInMb=4\n"),
            (whole, "maxCnxns=7"),
            ("maxCnxns=500", "maxCnxns=50"),
            (whole.trim_end(), "memoryBudgetInMb=4096"),
        ] {
            assert!(reload(before, after).is_ok(), "{after}");
        }
    }

    #[test]
    fn the_report_has_the_values_that_apply_and_repeats_useless_entries() {
        let before = "requestRate.prefixes=/a/*=1,/b=2";
        let after = "requestRate.prefixes=/a/*=1, /b=2\nmemoryBudgetInMb=0100\nautopurge.snapRetainCount=1";
        let (_, report) = reload(before, after).unwrap();

        assert_eq!(shown(&report.changed), ["memoryBudgetInMb 0 64"]);
        assert_eq!(report.warnings.len(), 2);
    }
}
