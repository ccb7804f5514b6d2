//! The rules that tie several keys together, and the files that zoo.cfg implies: myid and the dynamic file.
//! Runs after every key has its value (`load.rs`); the members' lines themselves are read in `servers.rs`.
//! Rules read from QuorumPeerConfig and AuthenticationHelper, by asking them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use super::dynamic::NEXT;
use super::error::{ConfigError, ExitCode, Loudness, Note};
use super::families::{AUTH_PROVIDER, SERVER};
use super::load::read_file;
use super::properties::Properties;
use super::servers::{ClientAddress, Ensemble};
use super::table::{Config, name};
use super::text::normalize;
use super::value::{PeerType, exit_unresolved, resolve, shown, whole_number};
use crate::wire::proto::path;

const X509_PROVIDER: &str = "org.apache.zookeeper.server.auth.X509AuthenticationProvider";

/// The highest server id while TTL nodes are on: their ephemeralOwner needs the byte above (EphemeralType).
const EXTENDED_TYPES_MY_ID_MAX: i64 = 254;

/// The built-in scheme that stands for one of the original's classes.
pub fn scheme_of_class(class: &str) -> Option<&'static str> {
    match class.strip_prefix("org.apache.zookeeper.server.auth.")? {
        "DigestAuthenticationProvider" => Some("digest"),
        "IPAuthenticationProvider" => Some("ip"),
        "SASLAuthenticationProvider" => Some("sasl"),
        "X509AuthenticationProvider" => Some("x509"),
        "EnsembleAuthenticationProvider" => Some("ensemble"),
        "KeyAuthenticationProvider" => Some("key"),
        _ => None,
    }
}

/// `name=requestsPerSecond`; a name may hold further equals signs.
fn rate(entry: &str) -> Option<(String, u32)> {
    let (name, rate) = entry.rsplit_once('=')?;
    let rate = rate.trim().parse().ok().filter(|rate| *rate > 0)?;
    Some((name.trim().to_owned(), rate))
}

impl Config {
    /// Whether this server is a member of an ensemble, also of one member.
    pub fn is_quorum(&self) -> bool {
        let voters = self.more.ensemble.voters().count();
        voters > 1 || voters > 0 && !self.standalone_enabled
    }

    /// The authentication schemes that exist.
    pub fn auth_schemes(&self) -> BTreeSet<&'static str> {
        let configured = self.more.auth_providers.values().filter_map(|class| scheme_of_class(class));
        let digest = self.digest_auth_enabled.then_some("digest");
        configured.chain(digest).chain(["ip"]).collect()
    }

    /// Whether a four-letter word is answered.
    pub fn four_letter_word_allowed(&self, word: &str) -> bool {
        word == "srvr"
            || word == "isro" && self.read_only_mode
            || self.four_letter_word_whitelist.iter().any(|allowed| allowed == "*" || allowed == word)
    }

    /// Whether the client port sends the report for `oxkeeper status`, which needs no authentication.
    pub(crate) fn reports_status(&self) -> bool {
        self.status_report_enabled()
            && (self.enforced_auth_schemes().is_empty() || self.is_said(name::status_report_enabled))
    }

    pub(super) fn take_ensemble(&mut self, properties: &Properties) -> Result<(), ConfigError> {
        let owned = || properties.entries.iter().filter(|line| Ensemble::owns(&line.key));
        if let Some(path) = self.dynamic_config_file.clone() {
            if let Some(line) = owned().next() {
                let why = format!("must be in the dynamic file {} and not here", path.display());
                return Err(ConfigError::key(&line.key, why).at_line(Some(line.line)));
            }
            self.more.ensemble = dynamic_file(&path).map_err(|error| error.in_file(&path))?;
            self.more.next_ensemble = self.more.file.as_deref().map(next_file).transpose()?.flatten();
        } else {
            let version = properties.get("version");
            self.more.ensemble = Ensemble::parse(owned().chain(version))?;
        }
        self.check_members()
    }

    fn check_members(&mut self) -> Result<(), ConfigError> {
        let ensemble = &self.more.ensemble;
        if let Some(member) = ensemble.members.values().find(|member| member.addresses.len() > 1)
            && !self.multi_address_enabled
        {
            let why = format!("has several addresses; that needs {}=true", name::multi_address_enabled);
            return Err(ConfigError::key(format!("{}{}", SERVER.prefix, member.id), why));
        }
        let (voters, observers) = (ensemble.voters().count(), ensemble.observers().count());
        let hierarchical = ensemble.is_hierarchical();
        let mut note = |loudness, text: &str| self.more.notes.push(Note::general(loudness, text));
        match voters {
            0 if observers > 0 => return Err(ConfigError::new("observers are listed without a participant")),
            0 if !self.standalone_enabled => {
                return Err(ConfigError::key(
                    "standaloneEnabled",
                    "false needs at least one participant among the server lines",
                ));
            }
            1 if self.standalone_enabled && observers > 0 => {
                let why = format!(
                    "observers need an ensemble: list more participants, or set {}=false",
                    name::standalone_enabled
                );
                return Err(ConfigError::new(why));
            }
            1 if self.standalone_enabled => {
                note(
                    Loudness::Error,
                    "only one server is listed; its line is ignored, and this server runs standalone",
                );
            }
            1 | 2 if !hierarchical => note(
                Loudness::Warn,
                "this ensemble cannot tolerate the failure of a server; that requires at least three participants",
            ),
            n if n > 0 && n % 2 == 0 && !hierarchical => {
                note(
                    Loudness::Warn,
                    "an even number of participants tolerates no more failures than the next smaller odd number",
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// What depends on several keys: derived values, and contradictions.
    pub(super) fn finish(&mut self) -> Result<(), ConfigError> {
        self.check_folders_and_ports()?;
        self.derive_times()?;
        self.check_rates()?;
        self.more.my_id = match read_my_id(&self.data_dir) {
            // Debian's package leaves a text there, and releases before 3.5 never looked.
            Err(error) if self.more.ensemble.members.is_empty() => {
                self.more
                    .notes
                    .push(Note::general(Loudness::Warn, format!("{error}; it is ignored, as no servers are listed")));
                None
            }
            read => read?,
        };
        self.settle_client_address()?;
        self.settle_secure_client_address()?;
        self.settle_unification();
        self.check_auth()?;
        self.settle_peer_type();
        self.check_quorum()
    }

    /// A refusal that names the line the key is on.
    fn blame(&self, key: &str, why: impl Into<String>) -> ConfigError {
        let line = match self.more.origins.get(key) {
            Some(super::load::Origin::Line(line)) => Some(*line),
            _ => None,
        };
        ConfigError::key(key, why).at_line(line)
    }

    /// A key that must be set and is not. It may stand there with other capitals.
    fn missing(&self, key: &str, why: &str) -> ConfigError {
        let meant = |note: &&Note| note.key.as_deref().is_some_and(|found| found.eq_ignore_ascii_case(key));
        match self.more.notes.iter().find(meant) {
            Some(Note { key: Some(found), line, .. }) if found != key => {
                ConfigError::key(found, format!("is not known; write {key}")).at_line(*line)
            }
            _ => self.blame(key, why),
        }
    }

    fn check_rates(&self) -> Result<(), ConfigError> {
        let keys = [
            (name::request_rate_identities, &self.request_rate_identities),
            (name::request_rate_prefixes, &self.request_rate_prefixes),
        ];
        for (key, entries) in keys {
            for entry in entries {
                rate(entry)
                    .ok_or_else(|| self.blame(key, format!("{entry:?} is not of the form name=requestsPerSecond")))?;
            }
        }
        // Another separator or a wildcard makes a valid path, which would silently cover nothing.
        let is_path = |prefix: &&String| {
            let is_valid = path::is_valid(prefix)
                || prefix.strip_suffix('/').is_some_and(|rest| rest != "/" && path::is_valid(rest));
            is_valid && !prefix.contains(" /") && !prefix.contains(";/") && !prefix.ends_with('*')
        };
        if let Some(prefix) = self.linearizable_reads_prefixes().iter().find(|prefix| !is_path(prefix)) {
            let why = format!(
                "{prefix:?} is not a znode path, such as /locks; separate paths by commas, and use no wildcards"
            );
            return Err(self.blame(name::linearizable_reads_prefixes, why));
        }
        match self.request_rate_prefixes.iter().find(|entry| !entry.starts_with('/')) {
            Some(entry) => {
                Err(self.blame(name::request_rate_prefixes, format!("{entry:?} does not begin with a path")))
            }
            None => Ok(()),
        }
    }

    /// Requests each second of single identities.
    pub fn identity_rates(&self) -> impl Iterator<Item = (String, u32)> {
        self.request_rate_identities.iter().filter_map(|entry| rate(entry))
    }

    /// Requests each second of parts of the tree.
    pub fn prefix_rates(&self) -> impl Iterator<Item = (String, u32)> {
        self.request_rate_prefixes.iter().filter_map(|entry| rate(entry))
    }

    fn check_folders_and_ports(&mut self) -> Result<(), ConfigError> {
        if self.data_dir.as_os_str().is_empty() {
            return Err(self.missing(name::data_dir, "is not set; set it to the data directory"));
        }
        if self.data_log_dir.as_os_str().is_empty() {
            self.data_log_dir = self.data_dir.clone();
        }
        for (key, folder) in [(name::data_dir, &self.data_dir), (name::data_log_dir, &self.data_log_dir)] {
            if let Some(other) = left_by_java(folder) {
                let why = format!(
                    "{} has no data, and {} has: Apache ZooKeeper reads zoo.cfg as ISO-8859-1, and Oxkeeper as UTF-8. Rename that directory",
                    folder.display(),
                    other.display()
                );
                return Err(self.blame(key, why));
            }
        }
        if self.client_port_address.is_some() && self.client_port.is_none() {
            return Err(self.blame(name::client_port_address, format!("is set, but {} is not", name::client_port)));
        }
        if self.secure_client_port_address.is_some() && self.secure_client_port.is_none() {
            return Err(self
                .blame(name::secure_client_port_address, format!("is set, but {} is not", name::secure_client_port)));
        }
        Ok(())
    }

    fn derive_times(&mut self) -> Result<(), ConfigError> {
        let ticks = |number: i32| {
            let too_long = || {
                self.blame(name::tick_time_ms, format!("{} is too long: {number} ticks overflow", self.tick_time_ms))
            };
            self.tick_time_ms.checked_mul(number).ok_or_else(too_long)
        };
        let min = if self.min_session_timeout_ms == -1 { ticks(2)? } else { self.min_session_timeout_ms };
        let max = if self.max_session_timeout_ms == -1 { ticks(20)? } else { self.max_session_timeout_ms };
        if min > max {
            let key = match self.is_said(name::min_session_timeout_ms) {
                true => name::min_session_timeout_ms,
                false => name::max_session_timeout_ms,
            };
            let why = format!(
                "the shortest session timeout, {min}, is above the longest, {max}; unset they are 2 and 20 ticks"
            );
            return Err(self.blame(key, why));
        }
        (self.min_session_timeout_ms, self.max_session_timeout_ms) = (min, max);
        if self.max_write_queue_poll_time_ms == -1 {
            self.max_write_queue_poll_time_ms = self.flush_delay_ms / 3;
        }
        if self.jute_extra_size == -1 {
            self.jute_extra_size = self.jute_max_buffer;
        }
        Ok(())
    }

    /// Old files say that a port takes both kinds, and name no key. The original then serves plain connections there.
    fn settle_unification(&mut self) {
        if self.port_unification && !self.ssl_quorum && self.ssl_quorum_key_store_location.is_none() {
            self.port_unification = false;
            self.warn_of_no_key(name::port_unification, name::ssl_quorum_key_store_location);
        }
        if self.client_port_unification && self.secure_client_port.is_none() && self.ssl_key_store_location.is_none() {
            self.client_port_unification = false;
            self.warn_of_no_key(name::client_port_unification, name::ssl_key_store_location);
        }
    }

    fn warn_of_no_key(&mut self, unification: &str, store: &str) {
        self.note(Loudness::Warn, unification, None, format!("needs {store}; only plaintext connections are accepted"));
    }

    fn check_auth(&mut self) -> Result<(), ConfigError> {
        let (enable, learner) = (self.quorum_auth_enable_sasl, self.quorum_auth_learner_require_sasl);
        let contradictions = [
            (name::quorum_auth_learner_require_sasl, learner && !enable, name::quorum_auth_enable_sasl),
            (
                name::quorum_auth_server_require_sasl,
                self.quorum_auth_server_require_sasl && !enable,
                name::quorum_auth_enable_sasl,
            ),
            (
                name::quorum_auth_server_require_sasl,
                self.quorum_auth_server_require_sasl && !learner,
                name::quorum_auth_learner_require_sasl,
            ),
        ];
        if let Some((key, _, needed)) = contradictions.into_iter().find(|(_, contradicts, _)| *contradicts) {
            return Err(self.blame(key, format!("needs {needed}=true")));
        }
        // It decides who may connect: without it, everybody could whose certificate is trusted.
        let with_tls = self.may_serve_tls();
        let decides = self.more.auth_providers.get(&self.ssl_auth_provider).filter(|_| with_tls);
        if let Some(class) = decides.filter(|class| *class != X509_PROVIDER) {
            let why = format!("{} is not built in, and classes cannot be loaded", shown(class));
            return Err(self.blame(name::ssl_auth_provider, why));
        }
        if with_tls && !self.more.auth_providers.contains_key(&self.ssl_auth_provider) {
            if self.ssl_auth_provider != "x509" {
                let why = format!(
                    "{} is not configured; set {}{}",
                    shown(&self.ssl_auth_provider),
                    AUTH_PROVIDER.prefix,
                    self.ssl_auth_provider
                );
                return Err(self.blame(name::ssl_auth_provider, why));
            }
            self.more.auth_providers.insert("x509".into(), X509_PROVIDER.into());
        }
        self.check_enforced_auth()
    }

    /// The schemes of which a client must have one before any request is answered; none means that nothing is enforced.
    /// Where SASL is required, enforce.auth.* does not count (`AuthenticationHelper.initConfigurations`).
    pub fn enforced_auth_schemes(&self) -> Vec<&str> {
        match (self.session_require_sasl, self.enforce_auth_enabled) {
            (true, _) => vec!["sasl"],
            (false, true) => self.enforce_auth_schemes.iter().map(String::as_str).collect(),
            (false, false) => Vec::new(),
        }
    }

    fn check_enforced_auth(&self) -> Result<(), ConfigError> {
        if self.enforce_auth_enabled && self.enforced_auth_schemes().is_empty() {
            let why = format!("needs {}, the schemes that are accepted", name::enforce_auth_schemes);
            return Err(self.blame(name::enforce_auth_enabled, why));
        }
        let existing = self.auth_schemes();
        let Some(stranger) = self.enforced_auth_schemes().into_iter().find(|scheme| !existing.contains(scheme)) else {
            return Ok(());
        };
        let key = if self.session_require_sasl { name::session_require_sasl } else { name::enforce_auth_schemes };
        let existing = Vec::from_iter(existing).join(", ");
        let why = format!(
            "the scheme {} does not exist; there are {existing}, and a line such as {} adds one",
            shown(stranger),
            AUTH_PROVIDER.example
        );
        Err(self.blame(key, why))
    }

    /// The client address may be said twice, in zoo.cfg and in the member's line; they must not differ.
    fn settle_client_address(&mut self) -> Result<(), ConfigError> {
        let Some(id) = self.more.my_id else { return Ok(()) };
        let Some(line) = self.more.ensemble.members.get(&id).and_then(|member| member.client.clone()) else {
            return Ok(());
        };
        let of_line = listen_address(&line).map_err(|why| {
            ConfigError::key(format!("{}{id}", SERVER.prefix), why).exit_with(exit_unresolved(line.host.as_str()))
        })?;
        if let Some(port) = self.client_port {
            let same = match self.client_port_address {
                Some(address) if !address.is_unspecified() => port == line.port && of_line == Some(address),
                _ => port == line.port,
            };
            if !same {
                let why = format!("the line {}{id} has a different client address, {line}", SERVER.prefix);
                return Err(self.blame(name::client_port, why));
            }
        }
        self.client_port = Some(line.port);
        self.client_port_address = of_line;
        Ok(())
    }

    fn settle_peer_type(&mut self) {
        let listed = self.more.my_id.and_then(|id| self.more.ensemble.members.get(&id));
        let role = listed.map_or(PeerType::Participant, |member| member.role);
        if role != self.peer_type && self.is_said(name::peer_type) {
            self.note(
                Loudness::Warn,
                name::peer_type,
                None,
                "differs from the role in the server line, which takes precedence",
            );
        }
        self.peer_type = role;
    }

    fn check_quorum(&self) -> Result<(), ConfigError> {
        if !self.is_quorum() {
            return Ok(());
        }
        for (key, ticks) in
            [(name::init_limit_ticks, self.init_limit_ticks), (name::sync_limit_ticks, self.sync_limit_ticks)]
        {
            if ticks == 0 {
                return Err(self.missing(key, "is not set; an ensemble needs it, in ticks"));
            }
        }
        let Some(id) = self.more.my_id else {
            let why = "is missing; in an ensemble it holds the id of this server, the N of its line server.N";
            let error = ConfigError::new(why).in_file(self.data_dir.join("myid"));
            // Where nothing is at all, a disk may be late: a service is started again.
            let is_bare = std::fs::read_dir(&self.data_dir).map_or(true, |mut entries| entries.next().is_none());
            return Err(if is_bare { error.exit_with(ExitCode::Unexpected) } else { error });
        };
        if self.extended_types_enabled && id > EXTENDED_TYPES_MY_ID_MAX {
            let why = format!("needs a myid of at most {EXTENDED_TYPES_MY_ID_MAX}, and it is {id}");
            return Err(self.blame(name::extended_types_enabled, why));
        }
        Ok(())
    }
}

/// Where the original has kept the data that is to be in this folder: it reads zoo.cfg as ISO-8859-1.
fn left_by_java(folder: &Path) -> Option<PathBuf> {
    let has_data = |folder: &Path| folder.join("version-2").is_dir();
    let text = folder.to_str().filter(|text| !text.is_ascii() && !has_data(folder))?;
    let other = PathBuf::from(text.bytes().map(char::from).collect::<String>());
    has_data(&other).then_some(other)
}

fn listen_address(line: &ClientAddress) -> Result<Option<IpAddr>, String> {
    if line.host.is_any() { Ok(None) } else { resolve(line.host.as_str()).map(Some) }
}

fn dynamic_file(path: &Path) -> Result<Ensemble, ConfigError> {
    let properties = Properties::parse(&read_file(path)?)?;
    if let Some(line) = properties.entries.iter().find(|line| !Ensemble::owns(&line.key)) {
        let why = match line.key.as_str() {
            "version" => "must not be in a dynamic file; the version is the suffix of the file name",
            _ => "is not known in a dynamic file; it holds server, group and weight lines only",
        };
        return Err(ConfigError::key(&line.key, why).at_line(Some(line.line)));
    }
    let mut ensemble = Ensemble::parse(&properties.entries)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let ending = name.rsplit_once('.').and_then(|(_, ending)| i64::from_str_radix(ending, 16).ok());
    ensemble.version = ending.unwrap_or(0);
    Ok(ensemble)
}

/// The configuration that was proposed last; the file names its version within.
fn next_file(zoo_cfg: &Path) -> Result<Option<Ensemble>, ConfigError> {
    let mut path = zoo_cfg.as_os_str().to_owned();
    path.push(NEXT);
    let path = Path::new(&path);
    if !path.is_file() {
        return Ok(None);
    }
    let lines = Properties::parse(&read_file(path)?).map_err(|error| error.in_file(path))?;
    let lines = lines.entries.iter().filter(|line| Ensemble::owns(&line.key) || line.key == "version");
    Ensemble::parse(lines).map(Some).map_err(|error| error.in_file(path))
}

/// The first line of the file myid, if there is one.
pub(crate) fn read_my_id(data_dir: &Path) -> Result<Option<i64>, ConfigError> {
    let path = data_dir.join("myid");
    if !path.is_file() {
        return Ok(None);
    }
    let text = normalize(&read_file(&path)?);
    let first = text.trim_start().lines().next().unwrap_or_default().trim();
    match whole_number(first) {
        Ok(id) => Ok(Some(id)),
        Err(why) => {
            Err(ConfigError::new(format!("{why}; it holds the id of this server and nothing else")).in_file(&path))
        }
    }
}
