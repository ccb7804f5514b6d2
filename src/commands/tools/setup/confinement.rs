//! What the members' bundles say about who may use which znodes: the rules, the mode and the blocked certificates.
//! No I/O.

use std::collections::BTreeMap;

use super::bundles::RULES;
use super::description::{Description, Share};
use super::plan::{Items, is_true};
use crate::config::ConfinementMode;
use crate::security::auth::confinement::{Access, Rule};

pub(super) const MODE: &str = "confinement.mode";
pub(super) const FILE: &str = "confinement.file";
pub(super) const BLOCKED: &str = "blockedClients";
pub(super) const REQUIRES_SASL: &str = "sessionRequireClientSASLAuth";

/// The first content of the directory's rules.
pub(super) const OWN_RULES: &str = "\
# Further rules for all members, for clients that are no application of this directory. oxkeeper setup adds its own.
# Each line has read or write, a subtree and an identity, for example: read /billing/rates x509:CN=reports
";

pub(super) fn mode(settings: &Items) -> ConfinementMode {
    match settings.get(MODE).map(|value| value.trim().to_ascii_lowercase()).as_deref() {
        Some("enforce") => ConfinementMode::Enforce,
        Some("observe") => ConfinementMode::Observe,
        _ => ConfinementMode::Off,
    }
}

pub(super) fn requires_sasl(settings: &Items) -> bool {
    is_true(settings, REQUIRES_SASL)
}

/// The id of the scheme `x509` for a certificate that `setup` has issued.
pub(super) fn subject(common_name: &str) -> String {
    format!("CN={common_name}")
}

/// The rules name only certificates. A later application can have the same SASL user, but never the same subject.
pub(super) fn rules(description: &Description) -> Result<String, String> {
    let mut text = format!("# Written by oxkeeper setup.\nwrite / sasl:{}\n", description.administrator());
    for (name, application) in &description.applications {
        for subject in application.subjects() {
            for (path, share) in application.owned().map(|path| (path, &Share::Write)).chain(&application.shares) {
                let access = if *share == Share::Read { Access::Read } else { Access::Write };
                let rule = Rule::new(access, path, &format!("x509:{subject}"));
                text += &format!("{}\n", rule.map_err(|why| format!("application {name}: {why}"))?);
            }
        }
    }
    Ok(text)
}

/// The keys that a bundle's zoo.cfg gets on top of the directory's `settings`.
pub(super) fn added_settings(description: &Description, settings: &Items) -> Items {
    let mut added = BTreeMap::from([(FILE.to_owned(), description.host_file(RULES))]);
    // A directory of release 1.4.0 lacks the key, and its applications may use each other's znodes.
    if !settings.contains_key(MODE) {
        added.insert(MODE.into(), "observe".into());
    }

    // Only enforced rules keep a reader from changing open znodes.
    let readers = description.people.values().filter(|it| it.is_reader && mode(settings) != ConfinementMode::Enforce);
    let revoked = description.revoked.iter().chain(readers.map(|reader| &reader.common_name));

    // A member's commands would be blocked too. Without a rule, the certificate still gets at nothing.
    let revoked = revoked.filter(|name| !description.has_member(name)).map(|name| subject(name));
    let revoked = revoked.chain(description.revoked_subjects.iter().cloned()).map(|subject| format!("x509:{subject}"));
    added.extend(extended(settings, BLOCKED, revoked.collect()));
    added
}

/// A key with its list and these further entries, if there are any.
pub(super) fn extended(settings: &Items, key: &str, entries: Vec<String>) -> Option<(String, String)> {
    let own = settings.get(key).filter(|list| !list.is_empty()).cloned();
    (!entries.is_empty()).then(|| (key.into(), Vec::from_iter(own.into_iter().chain(entries)).join(",")))
}

/// The next step for a directory whose applications are not separated.
pub(super) fn advice(settings: &Items) -> Option<String> {
    let state = match mode(settings) {
        ConfinementMode::Enforce => return None,
        ConfinementMode::Off if settings.contains_key(MODE) => "is off",
        _ => "only observes",
    };
    Some(format!(
        "warning: confinement {state}, so applications can use each other's open znodes. See docs/routine/confine-setup.md"
    ))
}
