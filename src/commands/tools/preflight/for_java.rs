//! `check --for-java`: what Oxkeeper accepts in the configuration and the data, and a release of Apache ZooKeeper does
//! not. `compat-tests/tools/for_java.py` compares these rules with the real servers.

use std::fmt;
use std::ops::ControlFlow;
use std::path::Path;

use super::super::log_check::{Finding, Level};
use super::{java_gaps, java_members};
use crate::config::{Config, Properties, text};
use crate::disk::inventory::{Found, Inventory};
use crate::disk::{Dirs, EpochFile, HeaderFound, RealDisk, examine_epochs, read_epoch};
use crate::security::{jaas, session_secret};
use crate::server::{DataSummary, StandaloneSecret};
use crate::wire::proto::session::NO_SECRET;

const NETTY: &str = "org.apache.zookeeper.server.NettyServerCnxnFactory";
const REPAIR: &str = "Run Oxkeeper until it serves, stop it, and check again";
/// The keys that ZooKeeper 3.10 has added for TLS.
const KEYS_OF_3_10: [&str; 5] = [
    "ssl.server.trustStore.location",
    "ssl.quorum.server.trustStore.location",
    "ssl.quorum.client.keyStore.location",
    "metricsProvider.httpsPort",
    "metricsProvider.ssl.keyStore.location",
];

/// The release 3.`minor`.`patch`. Without a patch number, it is the newest of its line.
#[derive(Debug, Clone, Copy)]
pub(super) struct Release {
    minor: u32,
    patch: Option<u32>,
}

impl Release {
    pub(super) fn parse(text: &str) -> Result<Release, String> {
        match text.split('.').map(str::parse).collect::<Result<Vec<u32>, _>>().as_deref() {
            Ok(&[3, minor @ 8..=10]) => Ok(Release { minor, patch: None }),
            Ok(&[3, minor @ 8..=10, patch]) => Ok(Release { minor, patch: Some(patch) }),
            _ => Err("expected 3.8, 3.9 or 3.10, or a release of these such as 3.9.7".into()),
        }
    }

    pub(super) fn is_at_least(self, minor: u32, patch: u32) -> bool {
        (self.minor, self.patch.unwrap_or(u32::MAX)) >= (minor, patch)
    }

    fn error(self, what: impl fmt::Display, remedy: &str) -> Finding {
        Finding::new(Level::Risk, format!("{self} {what}")).remedy(remedy)
    }

    /// `config` is as the files have it.
    pub(super) fn obstacles(self, file: &Path, config: &Config, data: Option<&DataSummary>) -> Vec<Finding> {
        let mut findings = self.in_text(file, config);
        findings.extend(self.in_server_lines(config, data.map_or(config, |data| &data.config)));
        findings.extend(self.in_tls(config));
        findings.extend(java_members::certificates(self, data.map_or(config, |data| &data.config)));
        findings.extend(java_members::outdated_original(self, file, config));
        findings.extend(self.in_sasl(config));
        findings.extend(self.in_sessions(config));
        findings.extend(self.in_standalone_sessions(config, data));
        findings.extend(data.into_iter().flat_map(|data| self.in_data(data)));
        findings
    }

    fn in_text(self, file: &Path, config: &Config) -> Vec<Finding> {
        let mut findings = Vec::new();
        let jaas_file = jaas::file(config);
        for file in [Some(file), config.dynamic_config_file.as_deref(), jaas_file.as_deref()].into_iter().flatten() {
            let bytes = text::read_bytes(file).unwrap_or_default();
            // A byte order mark before a comment becomes a harmless unknown key.
            if bytes.contains(&0) || bytes.strip_prefix("\u{feff}".as_bytes()).is_some_and(|it| !it.starts_with(b"#")) {
                let what = format!("misreads {}, which is UTF-16 or begins with a byte order mark", file.display());
                findings.push(self.error(what, "Save it as ASCII"));
            }
        }
        let lines = text::read_bytes(file).ok().and_then(|bytes| Properties::parse(&bytes).ok());
        let raw = text::read(file).unwrap_or_default();
        for line in lines.iter().flat_map(|lines| &lines.entries) {
            if !line.value.is_ascii() && raw.contains(&line.value) {
                let what = format!("reads the value of {} as ISO-8859-1, not as UTF-8", line.key);
                findings.push(self.error(what, "Use only ASCII characters, or \\u escapes"));
            }
            if line.key == "autopurge.purgeInterval" && line.value.parse::<i32>().is_err() && self.minor < 10 {
                findings.push(self.error(format!("cannot read a unit in {}", line.key), "Write a number of hours"));
            }
        }
        let myid = config.data_dir.join("myid");
        let is_number =
            |bytes: &[u8]| String::from_utf8_lossy(bytes).lines().next().is_some_and(|it| it.parse::<i64>().is_ok());
        if text::read_bytes(&myid).is_ok_and(|bytes| !is_number(&bytes)) {
            findings
                .push(self.error(format!("cannot read {}", myid.display()), "Write only the number, without blanks"));
        }
        findings
    }

    fn in_server_lines(self, config: &Config, effective: &Config) -> Vec<Finding> {
        let lists =
            [config, effective].into_iter().flat_map(|it| it.more.next_ensemble.iter().chain([&it.more.ensemble]));
        let secure =
            lists.flat_map(|list| list.members.values()).filter(|it| self.minor < 10 && it.secure_client.is_some());
        let ids = std::collections::BTreeSet::from_iter(secure.map(|member| member.id));
        let remedy =
            "Set secureClientPort on that member, and remove the port from its line, with reconfig if that is enabled";
        let mut findings = Vec::from_iter(
            ids.iter().map(|id| self.error(format!("cannot read the secure port in the line server.{id}"), remedy)),
        );
        if effective.more.ensemble.members != config.more.ensemble.members {
            let what = "would use the configured server list, which is older than the one in the data directory";
            findings.push(self.error(what, "Put the lines of oxkeeper member list into the configuration"));
        }
        findings
    }

    fn in_tls(self, config: &Config) -> Vec<Finding> {
        let mut findings = Vec::new();
        let selects_netty = self.minor >= 10 && !config.is_said("serverCnxnFactory") && !config.client_port_unification;
        let serves_tls = config.secure_client_port.is_some() || config.client_port_unification;
        if serves_tls && config.server_cnxn_factory != NETTY && !selects_netty {
            findings
                .push(self.error("serves TLS to clients only with Netty", &format!("Set serverCnxnFactory={NETTY}")));
        }
        let stores =
            [(serves_tls, &config.ssl_key_store_location), (config.ssl_quorum, &config.ssl_quorum_key_store_location)];
        for file in stores.into_iter().filter_map(|(is_used, file)| file.as_ref().filter(|_| is_used)) {
            let pem = text::read(file).unwrap_or_default();
            if ["BEGIN RSA PRIVATE KEY", "BEGIN EC PRIVATE KEY"].iter().any(|label| pem.contains(label)) {
                let what = format!("cannot read the key in {}, which is not PKCS#8", file.display());
                findings.push(self.error(what, "Convert it with openssl pkcs8 -topk8 -nocrypt"));
            }
        }
        let ignored = KEYS_OF_3_10.iter().filter(|key| self.minor < 10 && config.is_said(key));
        findings.extend(ignored.map(|key| Finding::new(Level::Warning, format!("{self} ignores {key}"))));
        findings
    }

    fn in_sasl(self, config: &Config) -> Vec<Finding> {
        let is_fips = if config.is_said("fips-mode") { config.fips_mode } else { self.minor >= 9 };
        let has_passwords =
            |name: &str| jaas::section(config, name).ok().flatten().is_some_and(|it| jaas::kerberos(&it).is_none());
        let has_quorum_sasl = config.is_quorum() && config.quorum_auth_enable_sasl;
        let mut findings = Vec::new();
        for (applies, section) in [
            (self.is_at_least(9, 7), &config.sasl_server_config),
            (has_quorum_sasl, &config.quorum_auth_learner_login_context),
        ] {
            if applies && is_fips && has_passwords(section) {
                let what = format!("refuses the passwords (DIGEST-MD5) of the JAAS section {section} in FIPS mode");
                findings.push(self.error(what, "Set fips-mode=false"));
            }
        }
        if has_quorum_sasl && config.quorum_auth_kerberos_service_principal.contains("_HOST@") {
            findings
                .push(self.error("cannot use a realm in quorum.auth.kerberos.servicePrincipal", "Remove the realm"));
        }
        findings
    }

    fn in_sessions(self, config: &Config) -> Option<Finding> {
        let remedy = "Turn the secret off on all members first, with the steps under Session passwords in \
                      docs/reference/security.md";
        let what = "ignores session.secretFile, so clients with passwords from a secret would lose their sessions";
        if config.setup_stage == Some(1) && session_secret::load(config).is_ok_and(|it| it.0.names()[0] == NO_SECRET) {
            let remedy = "Go back only while oxkeeper status shows no member at stage 2";
            return Some(
                Finding::new(Level::Fine, "at stage 1, no member issues passwords from a secret").remedy(remedy),
            );
        }
        let has_secret = session_secret::load(config).map_or(true, |(passwords, _)| passwords.has_secret());
        has_secret.then(|| self.error(what, remedy))
    }

    /// It is a note unless an ephemeral znode would be lost, because each command of the shell leaves a session behind.
    fn in_standalone_sessions(self, config: &Config, data: Option<&DataSummary>) -> Option<Finding> {
        let secret = match StandaloneSecret::read(config) {
            Ok(secret) => Some(secret.filter(StandaloneSecret::is_issuing)?),
            Err(_) => None,
        };
        let is_lost = |session: &_| secret.as_ref().is_none_or(|secret| secret.protects(*session));
        let level = if data.is_none_or(|data| data.owners.iter().any(is_lost)) { Level::Warning } else { Level::Fine };

        let file = StandaloneSecret::path(config);
        let text = format!("{self} ignores {}, so sessions that Oxkeeper has opened would expire", file.display());
        let remedy = "To keep them, set session.secretFile to a file with the one word zookeeper, restart Oxkeeper, and wait \
                      for maxSessionTimeout. See docs/start/go-back.md";
        Some(Finding::new(level, text).remedy(remedy))
    }

    fn in_data(self, data: &DataSummary) -> Vec<Finding> {
        let (config, mut findings) = (&data.config, Vec::new());
        let dirs = Dirs::new(&config.data_dir, Some(&config.data_log_dir));
        let Some((zxid, _)) = data.tree.filter(|_| !data.is_partial) else {
            return vec![self.error("cannot repair this member's damaged or incomplete data", REPAIR)];
        };
        let epoch = read_epoch(&RealDisk, &dirs, EpochFile::Current).ok().flatten();
        if config.is_quorum() && zxid.0 > 0 && epoch.is_some_and(|epoch| epoch < i64::from(zxid.epoch())) {
            findings.push(self.error("refuses a currentEpoch that is older than the last zxid", REPAIR));
        } else if config.is_quorum() && examine_epochs(&RealDisk, &dirs, zxid).is_err() {
            findings.push(self.error("refuses epoch files that are invalid or contradict each other", REPAIR));
        }

        match Inventory::of_existing(&RealDisk, &dirs) {
            Ok(files) => {
                findings.extend(self.in_logs(&files, data));
                findings.extend(java_gaps::findings(self, config, &files));
            }
            Err(error) => findings.push(Finding::new(Level::Warning, format!("cannot check the logs: {error}"))),
        }
        findings
    }

    fn in_logs(self, files: &Inventory, data: &DataSummary) -> Vec<Finding> {
        let (config, mut findings) = (&data.config, Vec::new());

        // Unlike Oxkeeper, Java also reads a file such as `log.5.bak`.
        let logs = files.dirs.list_log_files(&RealDisk).unwrap_or_default();
        let first = logs.iter().rposition(|log| log.zxid <= data.snapshot_zxid.next()).unwrap_or(0);
        let mut largest = data.largest_data;

        for log in &logs[first..] {
            let path = files.dirs.logs.join(&log.name);
            let Ok(walk) = files.open_log(&RealDisk, &path) else { continue };
            let mut refuse = |what: String| findings.push(self.error(format!("refuses {what}"), REPAIR));

            match walk.header {
                // These releases delete the file.
                HeaderFound::Short(0) if logs.last() == Some(log) && self.is_at_least(9, 7) => {}
                HeaderFound::Short(_) => refuse(format!("{}, which is shorter than its header", path.display())),
                // The load of the data has reported a log that cannot be read.
                _ => drop(walk.run(|found| match found {
                    Found::Record(record) => {
                        largest = largest.max(record.body.len());
                        ControlFlow::Continue(())
                    }
                    Found::Flaw { flaw, .. } => {
                        if flaw.blocks_apache {
                            refuse(format!("a wrong checksum or length in {}", path.display()));
                        }
                        ControlFlow::Break(())
                    }
                })),
            }
        }

        if largest as i64 > i64::from(config.jute_max_buffer) + i64::from(config.jute_extra_size) {
            let what = format!("cannot load a stored record of {largest} bytes with this jute.maxbuffer");
            findings.push(self.error(what, &format!("Give every server -Djute.maxbuffer={largest} or more")));
        }
        findings
    }
}

impl fmt::Display for Release {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "ZooKeeper 3.{}", self.minor)?;
        self.patch.map_or(Ok(()), |patch| write!(out, ".{patch}"))
    }
}
