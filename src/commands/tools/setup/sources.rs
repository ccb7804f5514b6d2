//! Reads the files of a setup directory that its bundles are made of. Those that a new directory lacks are created once,
//! and never replaced.

use std::collections::BTreeMap;
use std::path::Path;

use super::bundles::{self, ENVIRONMENT, OWN_VARIABLES, RULES, SUPER_USER, ZOO_CFG};
use super::certificates::{self, Authority};
use super::description::FORMAT;
use super::directory::{Directory, openssl_failed};
use super::files::{self, PRIVATE, failed};
use super::plan::{Configuration, Items, is_membership};
use super::{Failure, adoption, confinement, logins};
use crate::commands::environment_file::EnvironmentFile;
use crate::config::jaas::{self, Sections};
use crate::config::{Config, Properties};
use crate::security::auth::session_password::Passwords;
use crate::security::auth::{self, Algorithm};

pub(super) const SESSION_SECRET: &str = "secrets/session.secret";
/// The JAAS sections of an adopted ensemble.
pub(super) const ADOPTED_LOGINS: &str = "secrets/adopted-jaas.conf";

pub(super) const MEMBERS: &str = "members";
pub(super) const CLIENTS: &str = "clients";
pub(super) const METRICS: &str = "metrics";
pub(super) const PEOPLE: &str = "people";
/// The directory has no key for the following ones.
pub(super) const OUTSIDE: &str = "outside";
/// What an adopted ensemble has trusted on its quorum ports and on its client port, and what verifies that port.
pub(super) const ADOPTED_MEMBERS: &str = "adopted-members";
pub(super) const ADOPTED_CLIENTS: &str = "adopted-clients";
pub(super) const ADOPTED_SERVERS: &str = "adopted-servers";
pub(super) const ALL_CAS: [&str; 8] =
    [MEMBERS, CLIENTS, METRICS, PEOPLE, OUTSIDE, ADOPTED_MEMBERS, ADOPTED_CLIENTS, ADOPTED_SERVERS];

/// What the directory keeps besides the description.
pub(super) struct Sources {
    /// The text of its zoo.cfg, and the keys in it.
    pub text: String,
    pub settings: Items,
    /// The operator's further variables, quoted.
    pub variables: Items,
    /// The applications' rules of confinement, and then the operator's own.
    pub rules: String,
    pub client_port: u16,
    /// `None` if the metrics are not served over HTTPS. The description then has no Prometheus.
    pub metrics_port: Option<u16>,
    /// The certificates of each CA that exists.
    cas: BTreeMap<&'static str, String>,
    pub session_secret: String,
    pub algorithm: Algorithm,
    pub super_password: String,
    /// The SASL passwords of the administrator and the applications, by user.
    pub logins: BTreeMap<String, String>,
    pub adopted_logins: Sections,
    /// The digest passwords of the people.
    pub people: BTreeMap<String, String>,
    /// Each key with its certificate, by the path of its bundle.
    pub keys: BTreeMap<String, String>,
    /// The same from the outside CA.
    pub signed: BTreeMap<String, String>,
}

impl Sources {
    /// The text of a trust store with those of these CAs that exist.
    pub(super) fn trust(&self, names: &[&str]) -> String {
        names.iter().filter_map(|name| self.cas.get(name)).map(|pem| format!("{}\n", pem.trim_end())).collect()
    }

    /// What a client needs to verify the members.
    pub(super) fn servers_ca(&self) -> String {
        self.trust(&[MEMBERS, OUTSIDE, ADOPTED_SERVERS])
    }
}

pub(super) fn ca_file(name: &str) -> String {
    format!("ca/{name}.pem")
}

pub(super) fn password_file(user: &str) -> String {
    format!("secrets/{user}.password")
}

/// The keys in the text of a directory's zoo.cfg, and the warnings that a server would log about them.
pub(super) fn check_settings(file: &Path, text: &str, in_use: &Properties) -> Result<(Items, Vec<String>), Failure> {
    let settings = files::settings(file, text)?;
    for line in &settings.entries {
        let why = match line.key.as_str() {
            key if is_membership(key) => "setup defines the membership",
            confinement::FILE => "setup writes that file. Put your own rules into confinement.rules, beside this file",
            adoption::STAGE => "oxkeeper setup stage sets it",
            _ => continue,
        };
        return Err(failed(file, format!("line {}: remove {}, because {why}", line.line, line.key)));
    }

    let warnings = Config::check_lines(&settings, in_use).map_err(|error| failed(file, error))?;
    let is_absolute = |key| settings.get(key).map(|line| line.value.starts_with('/'));
    if is_absolute("dataDir") != Some(true) {
        return Err(failed(file, "dataDir must be an absolute path"));
    }

    let warnings = warnings.iter().map(|warning| format!("warning: {}: {warning}", file.display())).collect();
    Ok((Configuration::of(settings).settings, warnings))
}

impl Directory {
    /// Reads a file that must never be replaced. If it is missing and `is_new`, `create` gives its text.
    fn source(
        &self,
        file: &str,
        is_new: bool,
        create: impl FnOnce() -> Result<String, Failure>,
    ) -> Result<String, Failure> {
        let path = self.path.join(file);
        match files::read(&path)? {
            Some(text) => Ok(text),
            None if is_new => create().and_then(|text| files::write(&path, &text, PRIVATE).map(|()| text)),
            None => Err(failed(&path, "the file is missing. The hosts depend on it, so restore it from your copy")),
        }
    }

    /// The CAs whose keys the directory has. That of the people is created with the first of them.
    pub(super) fn own_cas(&self) -> Vec<&'static str> {
        let has_people = !self.description.people.is_empty();
        [MEMBERS, CLIENTS, METRICS].into_iter().chain(has_people.then_some(PEOPLE)).collect()
    }

    /// A CA, and the certificates to trust for it.
    pub(super) fn authority(&self, ca: &str) -> Result<(Authority, String), Failure> {
        let (file, name) = (ca_file(ca), format!("Oxkeeper {ca} {}", self.description.ensemble));
        let is_new = self.is_new() || ca == PEOPLE && self.before.people.is_empty();
        let key = self.source(&format!("ca/{ca}.key"), is_new, || certificates::new_key().map_err(openssl_failed))?;
        let trusted =
            self.source(&file, is_new, || certificates::new_authority(&key, &name).map_err(openssl_failed))?;

        Ok((Authority::parse(&key, &trusted).map_err(|why| failed(&self.path.join(&file), why))?, trusted))
    }

    fn cas(&self) -> Result<BTreeMap<&'static str, String>, Failure> {
        let mut cas = BTreeMap::new();
        for ca in ALL_CAS.into_iter().filter(|ca| *ca != PEOPLE || !self.description.people.is_empty()) {
            let file = self.path.join(ca_file(ca));
            let text = if self.own_cas().contains(&ca) { Some(self.authority(ca)?.1) } else { files::read(&file)? };
            let Some(text) = text else { continue };

            if text.contains("PRIVATE KEY") {
                return Err(failed(
                    &file,
                    "it has a private key, which every host would get; keep only certificates in it",
                ));
            }
            if certificates::ends(&text).is_empty() {
                return Err(failed(&file, "it has no certificate in PEM format"));
            }
            cas.insert(ca, text);
        }
        Ok(cas)
    }

    fn password(&self, user: &str, is_new: bool) -> Result<String, Failure> {
        let file = password_file(user);
        let text = self.source(&file, is_new, || Ok(files::random_hex::<16>() + "\n"))?;

        let password = text.trim();
        match !password.is_empty() && password.chars().all(|c| c.is_ascii_graphic() && !"\"\\$".contains(c)) {
            true => Ok(password.into()),
            false => Err(failed(&self.path.join(file), "expected one line of ASCII without spaces, \", \\ and $")),
        }
    }

    /// The text of zoo.cfg, the keys in it, and the warnings about them.
    pub(super) fn settings(&self) -> Result<(String, Items, Vec<String>), Failure> {
        let text = self.source(ZOO_CFG, self.is_new(), || Ok(bundles::SETTINGS.into()))?;
        let (settings, warnings) = check_settings(&self.path.join(ZOO_CFG), &text, &self.published_settings()?)?;
        Ok((text, settings, warnings))
    }

    /// The settings in a member's bundle, before this command changes it.
    fn published_settings(&self) -> Result<Properties, Failure> {
        let Some(member) = self.before.members.first() else { return Ok(Properties::default()) };
        let file = self.path.join(bundles::of_member(member)).join(ZOO_CFG);
        files::settings(&file, &files::read(&file)?.unwrap_or_default())
    }

    fn variables(&self) -> Result<Items, Failure> {
        let path = self.path.join(ENVIRONMENT);
        let file = EnvironmentFile::parse(&files::read(&path)?.unwrap_or_default());
        let own = OWN_VARIABLES.iter().find(|name| file.get(name).is_some());

        let flaw =
            own.map(|name| format!("remove {name}, because setup sets it")).or(file.mistakes().into_iter().next());
        flaw.map_or_else(|| Ok(file.quoted()), |why| Err(failed(&path, why)))
    }

    /// The applications' rules, and the operator's own. A member would not start with an invalid one.
    fn rules(&self) -> Result<String, Failure> {
        let is_new = self.is_new() || self.before.format < FORMAT;
        let own = self.source(RULES, is_new, || Ok(confinement::OWN_RULES.into()))?;
        auth::confinement::parse(&own).map_err(|why| failed(&self.path.join(RULES), why))?;

        Ok(format!("{}\n{own}", confinement::rules(&self.description).map_err(Failure::new)?))
    }

    pub(super) fn session_secret(&self) -> Result<String, Failure> {
        let text = self.source(SESSION_SECRET, self.is_new(), || Ok(files::random_hex::<32>() + "\n"))?;
        Passwords::parse(&text).map_err(|why| failed(&self.path.join(SESSION_SECRET), why))?;
        Ok(text)
    }

    pub(super) fn adopted_logins(&self) -> Result<Sections, Failure> {
        let file = self.path.join(ADOPTED_LOGINS);
        let parsed = jaas::parse_explained(&files::read(&file)?.unwrap_or_default());
        parsed.map_err(|error| failed(&file, format!("line {}: expected {}", error.line, error.expected)))
    }

    /// An application with the name of an adopted login keeps that login's password.
    fn logins(&self, adopted: &Sections) -> Result<BTreeMap<String, String>, Failure> {
        let administrator = self.description.administrator();
        let mut all = BTreeMap::from([(administrator.to_owned(), self.password(administrator, self.is_new())?)]);
        for name in self.description.applications.keys() {
            let own = self.password(name, !self.before.applications.contains_key(name))?;
            all.insert(name.clone(), logins::adopted_password(adopted, name).unwrap_or(own));
        }
        Ok(all)
    }

    /// Everything that the bundles are made of, except the keys from its own CAs.
    pub(super) fn sources(&self) -> Result<Sources, Failure> {
        let (file, (text, settings, _)) = (self.path.join(ZOO_CFG), self.settings()?);
        let port = |key: &str| {
            let port = settings.get(key).and_then(|value| value.parse::<u16>().ok()).filter(|port| *port > 0);
            port.ok_or_else(|| failed(&file, format!("{key} must be a port number, which the clients' bundles name")))
        };
        let algorithm = settings.get("DigestAuthenticationProvider.digestAlg").map(|name| Algorithm::parse(name));
        let of_person =
            |name: &String| Ok((name.clone(), self.password(name, !self.before.people.contains_key(name))?));
        let adopted_logins = self.adopted_logins()?;

        Ok(Sources {
            client_port: port("secureClientPort")?,
            metrics_port: self
                .description
                .prometheus
                .as_ref()
                .map(|_| port("metricsProvider.httpsPort"))
                .transpose()?,
            algorithm: algorithm.transpose().map_err(|error| failed(&file, error))?.unwrap_or_default(),
            text,
            settings,
            variables: self.variables()?,
            rules: self.rules()?,
            cas: self.cas()?,
            session_secret: self.session_secret()?,
            super_password: self.password(SUPER_USER, self.is_new())?,
            logins: self.logins(&adopted_logins)?,
            adopted_logins,
            people: self.description.people.keys().map(of_person).collect::<Result<_, Failure>>()?,
            keys: BTreeMap::new(),
            signed: self.signed()?,
        })
    }
}
