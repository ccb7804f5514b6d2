//! Decides what a host takes of a bundle. No I/O.
//!
//! Each file, each key of zoo.cfg and each variable is an item with three values: the host's, that of the bundle that
//! was installed last, and that of the new bundle. The side that has changed wins. If both have, the operator decides.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::{Ensemble, Properties, dynamic};

/// The value of each item that exists, by its name.
pub(super) type Items = BTreeMap<String, String>;

/// The names of the items that differ between the host and the new bundle.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Differences {
    /// Only the bundle has changed.
    pub updated: Vec<String>,
    /// Only the host has changed.
    pub kept: Vec<String>,
    /// Both have changed.
    pub conflicts: Vec<String>,
}

impl Differences {
    pub(super) fn of(host: &Items, last: &Items, new: &Items) -> Differences {
        let mut differences = Differences::default();
        for name in BTreeSet::from_iter(last.keys().chain(new.keys())) {
            let list = match (host.get(name), last.get(name), new.get(name)) {
                (host, _, new) if host == new => continue,
                (host, last, _) if host == last => &mut differences.updated,
                (_, last, new) if last == new => &mut differences.kept,
                _ => &mut differences.conflicts,
            };
            list.push(name.clone());
        }
        differences
    }

    /// The items that get the bundle's value, once the operator has accepted the conflicts.
    pub(super) fn taken(&self) -> impl Iterator<Item = &String> {
        self.updated.iter().chain(&self.conflicts)
    }
}

pub(super) fn is_true(settings: &Items, key: &str) -> bool {
    settings.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Whether a key of zoo.cfg belongs to the server list.
pub(super) fn is_membership(key: &str) -> bool {
    Ensemble::owns(key) || key == "dynamicConfigFile" || key == "peerType"
}

/// The content of a zoo.cfg.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Configuration {
    pub settings: Items,
    pub membership: Items,
}

impl Configuration {
    pub(super) fn of(properties: Properties) -> Configuration {
        let entries = properties.entries.into_iter().map(|line| (line.key, line.value));
        let (membership, settings) = entries.partition(|(key, _)| is_membership(key));
        Configuration { settings, membership }
    }

    /// Gives the named settings the values of `other`.
    pub(super) fn take<'a>(&mut self, other: &Configuration, keys: impl Iterator<Item = &'a String>) {
        for key in keys {
            match other.settings.get(key) {
                Some(value) => self.settings.insert(key.clone(), value.clone()),
                None => self.settings.remove(key),
            };
        }
    }

    /// Without comments, as a server rewrites the file at a reconfig.
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        for (key, value) in self.settings.iter().chain(&self.membership) {
            dynamic::put_line(key, value, &mut text);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::environment_file::EnvironmentFile;

    #[test]
    fn the_side_that_has_changed_wins() {
        let items = |text: &str| EnvironmentFile::parse(&text.replace(' ', "\n")).quoted();
        let host = items("same=2 updated=1 dropped=1 edited=2 both=2 own=1 taken=2");
        let last = items("same=1 updated=1 dropped=1 edited=1 both=1 deleted=1");
        let new = items("same=2 updated=2 added=1 edited=1 both=3 deleted=1 taken=1");

        let found = Differences::of(&host, &last, &new);
        assert_eq!(found.updated, ["added", "dropped", "updated"]);
        assert_eq!(found.kept, ["deleted", "edited"]);
        assert_eq!(found.conflicts, ["both", "taken"]);
    }
}
