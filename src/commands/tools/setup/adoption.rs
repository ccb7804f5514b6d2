//! The way from the settings of an adopted ensemble to those of a new one. No I/O.
//!
//! The directory's zoo.cfg has the final settings. Each earlier stage holds some of them back, so that a member works beside
//! those at the stages before and after its own. Stage 0 is the original configuration.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::confinement::{self, MODE};
use super::plan::{Items, is_true};
use crate::config::{ConfinementMode, SystemProperties};
use crate::survey::LAST_STAGE;
use crate::wire::proto::session::NO_SECRET;

pub(super) const STAGE: &str = "setup.stage";
pub(super) const CLIENT_PORT: &str = "clientPort";

/// The beginnings of the keys that the final settings lack, or have with the values of a new ensemble.
const REPLACED: [&str; 12] = [
    CLIENT_PORT,
    "client.portUnification",
    "portUnification",
    "ssl.quorum.",
    "ssl.trustStore.",
    "metricsProvider.httpPort",
    "metricsProvider.ssl.",
    "admin.portUnification",
    "admin.enableServer",
    "admin.trustStore.",
    confinement::FILE,
    STAGE,
];
/// An adopted ensemble keeps even the absence of these. Autopurge would delete files that the site may want.
const NEVER_ADDED: [&str; 5] = ["tickTime", "initLimit", "syncLimit", "dataDir", "autopurge.purgeInterval"];
const ADDED_IF_MISSING: [&str; 4] =
    ["secureClientPort", "ssl.keyStore.location", "backup.metricsFile", "history.recordClients"];

/// What clients, Prometheus and the members at stage 1 depend on.
const HELD_UNTIL_3: [&str; 6] = [
    "client.portUnification",
    "portUnification",
    "metricsProvider.",
    "ssl.quorum.hostnameVerification",
    "ssl.quorum.clientHostnameVerification",
    "ssl.quorum.allowReverseDnsLookup",
];
/// What a member with the original settings depends on.
const HELD_UNTIL_2: [&str; 4] = ["sslQuorum", "reconfigEnabled", "standaloneEnabled", "admin."];

/// What `setup adopt` has found on one member, and how far the ensemble has come. Each host's bundle has it too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Adoption {
    pub stage: u16,
    /// The path of that member's zoo.cfg, and its keys.
    pub source: PathBuf,
    pub file_settings: Items,
    /// The keys that the server had as system properties.
    pub option_settings: Items,
    /// Those of the systemd unit.
    pub variables: Items,
    /// The server lines that have a plaintext client address, by id.
    pub open_lines: BTreeMap<u8, String>,
    /// The members had no session secret.
    pub needs_secret: bool,
    /// The SASL user that owns the root. It is not `admin` if the site has a user of that name.
    pub administrator: String,
    /// Precedes the names of a bundle's files on a host, if the site has files with those names.
    pub prefix: String,
}

/// The keys in which a host's original settings differ from the adopted ones. `None` if it lacked the key.
pub(super) type OwnSettings = BTreeMap<String, Option<String>>;

fn begins_with_any(key: &str, beginnings: &[&str]) -> bool {
    beginnings.iter().any(|beginning| key.starts_with(beginning))
}

fn has_local_admin_port(settings: &Items) -> bool {
    let is_local = |host: &String| host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    settings.get("admin.serverAddress").is_some_and(is_local)
}

impl Adoption {
    fn original(&self) -> Items {
        self.option_settings.clone().into_iter().chain(self.file_settings.clone()).collect()
    }

    pub(super) fn is_finished(&self) -> bool {
        self.stage == LAST_STAGE
    }

    /// The first content of the directory's zoo.cfg. `new` has the settings of a new ensemble.
    /// A client port with TLS keeps its certificate, because its clients trust no other.
    pub(super) fn final_settings(&self, new: Items, serves_tls: bool) -> Items {
        let mut settings = self.original();
        let metrics_port =
            settings.get("metricsProvider.httpsPort").or(settings.get("metricsProvider.httpPort")).cloned();
        if has_local_admin_port(&settings) {
            settings.remove("admin.serverAddress");
        }
        settings.retain(|key, _| !begins_with_any(key, &REPLACED) && (serves_tls || !key.starts_with("ssl.")));

        for (key, value) in new.into_iter().filter(|(key, _)| !NEVER_ADDED.contains(&key.as_str())) {
            if !ADDED_IF_MISSING.contains(&key.as_str()) || !settings.contains_key(&key) {
                settings.insert(key, value);
            }
        }
        settings.extend(metrics_port.map(|port| ("metricsProvider.httpsPort".into(), port)));
        // The rules know an application by its certificate.
        if let Some(choice) = settings.get_mut("ssl.clientAuth").filter(|it| it.eq_ignore_ascii_case("none")) {
            *choice = "want".into();
        }
        settings
    }

    /// The settings of the current stage.
    pub(super) fn settings(&self, last: &Items) -> Items {
        let original = self.original();
        if self.stage == 0 {
            return original;
        }
        let mut settings = last.clone();
        settings.insert(STAGE.into(), self.stage.to_string());
        if self.is_finished() {
            return settings;
        }

        let of_original = |beginnings: &[&str]| {
            Items::from_iter(original.clone().into_iter().filter(|(key, _)| begins_with_any(key, beginnings)))
        };
        let hold = |settings: &mut Items, beginnings: &[&str]| {
            settings.retain(|key, _| !begins_with_any(key, beginnings));
            settings.extend(of_original(beginnings));
        };

        hold(&mut settings, &HELD_UNTIL_3);
        settings.extend(of_original(&[CLIENT_PORT]));
        if confinement::mode(&original) != ConfinementMode::Enforce {
            settings.insert(MODE.into(), "observe".into());
        }
        let had_quorum_tls = is_true(&original, "sslQuorum");
        if !had_quorum_tls {
            settings.insert("portUnification".into(), "true".into());
        }

        let is_admin_off = original.get("admin.enableServer").is_some_and(|it| it.eq_ignore_ascii_case("false"));
        if self.stage == 1 {
            hold(&mut settings, &HELD_UNTIL_2);
            hold(&mut settings, if had_quorum_tls { &["ssl.quorum.keyStore."] } else { &[] });
        } else if !is_admin_off && !has_local_admin_port(&original) && !is_true(&original, "admin.forceHttps") {
            hold(&mut settings, &["admin.forceHttps", "admin.needClientAuth", "admin.requireAdministrator"]);
            settings.insert("admin.portUnification".into(), "true".into());
        }
        settings
    }

    /// The members' file of secrets at the current stage. The restarts of stage 2 give every client a new password.
    pub(super) fn session_secret(&self, last: &str) -> String {
        match self.stage {
            0 | 1 if self.needs_secret => format!("{NO_SECRET}\n{last}"),
            2 if self.needs_secret => format!("{}\n{NO_SECRET}\n", last.trim_end()),
            _ => last.into(),
        }
    }

    /// Whether the server lines must lose their plaintext client addresses.
    pub(super) fn closes_lines(&self, settings: &Items) -> bool {
        self.is_finished() && !settings.contains_key(CLIENT_PORT)
    }

    /// `file` has the keys of a host's zoo.cfg, and `system` its server's options, as far as they are known.
    pub(super) fn own_settings(&self, file: &Items, system: &SystemProperties) -> OwnSettings {
        let mut host = self.option_settings.clone();
        for (key, value) in &mut host {
            system.get(&format!("zookeeper.{key}")).inspect(|own| value.clone_from(&own.value));
        }
        host.extend(file.clone());

        let original = self.original();
        let differing = host.keys().chain(original.keys()).filter(|key| host.get(*key) != original.get(*key));
        differing.map(|key| (key.clone(), host.get(key).cloned())).collect()
    }

    /// Gives a bundle's settings the host's own values, wherever they still have those of the adopted member.
    pub(super) fn localize(&self, settings: &mut Items, own: &OwnSettings) {
        let original = self.original();
        for (key, value) in own {
            let is_dropped = self.is_finished() && begins_with_any(key, &REPLACED) && !settings.contains_key(key);
            if is_dropped || settings.get(key) != original.get(key) {
                continue;
            }
            match value {
                Some(value) => settings.insert(key.clone(), value.clone()),
                None => settings.remove(key),
            };
        }
    }
}

/// What follows once all members run this stage.
pub(crate) fn after_stage(stage: u16) -> Option<&'static str> {
    Some(match stage {
        0 => "go back to Java, or begin again with oxkeeper setup stage 1",
        1 => "run oxkeeper setup stage 2. Java can return until then",
        2 => {
            "give each application its files from oxkeeper setup application, move it to the TLS port, and run oxkeeper \
             setup stage 3"
        }
        _ => return None,
    })
}

/// The note of each command in a directory that has not reached the last stage.
pub(super) fn next_step(stage: u16) -> String {
    let then = after_stage(stage).unwrap_or("the ensemble is like a new one");
    format!(
        "stage {stage} of {LAST_STAGE}. Unless the members run it, install their bundles, restart them in turn, and run \
         oxkeeper setup apply. Then {then}"
    )
}
