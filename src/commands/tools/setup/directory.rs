//! The directory that describes an ensemble. Its CAs, secrets and settings are created once and never replaced. The
//! bundles are derived from them. Must not depend on `install`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use super::bundles::{self, ADMINISTRATOR, RULES, SUPER_USER, Sources, ZOO_CFG};
use super::certificates::{self, Authority, Subject};
use super::confinement;
use super::description::{Description, FORMAT};
use super::files::{self, PRIVATE, checksum, failed};
use super::plan::{Configuration, Items, is_membership};
use super::{DAYS_DEFAULT, Failure};
use crate::config::{Config, shell_word};
use crate::disk::folder_of;
use crate::security::auth;
use crate::security::auth::session_password::Passwords;

const DESCRIPTION: &str = "ensemble.json";
const SESSION_SECRET: &str = "secrets/session.secret";
const MEMBERS: &str = "members";
const CLIENTS: &str = "clients";
const METRICS: &str = "metrics";
/// The commands on a member's host connect to these.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

pub(super) struct Directory {
    path: PathBuf,
    pub description: Description,
    /// The description as it was read.
    before: Description,
    /// If all certificates are to be replaced, the days for which the new ones are valid.
    renewal_days: Option<u16>,
    _lock: File,
}

/// A certificate that the description calls for.
struct Holder {
    ca: &'static str,
    bundle: String,
    subject: Subject,
}

fn key_file(bundle: &str) -> String {
    format!("certificates/{bundle}.pem")
}

fn password_file(user: &str) -> String {
    format!("secrets/{user}.password")
}

fn holders(description: &Description) -> Vec<Holder> {
    let client =
        |ca, bundle, name: &str| Holder { ca, bundle, subject: Subject { name: name.into(), hosts: [].into() } };

    let mut holders = Vec::new();
    for member in &description.members {
        let hosts = member.alt_names.iter().chain([&member.host]).cloned().chain(LOOPBACK.map(String::from)).collect();
        let subject = Subject { name: member.host.clone(), hosts };
        holders.push(Holder { ca: MEMBERS, bundle: bundles::of_member(member), subject });
    }
    for (name, application) in &description.applications {
        holders.push(client(CLIENTS, bundles::of_application(name), &application.common_name));
    }
    holders.extend(description.prometheus.iter().map(|_| client(METRICS, bundles::PROMETHEUS.into(), "prometheus")));
    holders
}

/// The files outside the bundles that exist for single members and clients.
fn own_files(description: &Description) -> BTreeSet<String> {
    let keys = holders(description).into_iter().map(|holder| key_file(&holder.bundle));
    keys.chain(description.applications.keys().map(|name| password_file(name))).collect()
}

fn openssl_failed(error: openssl::error::ErrorStack) -> Failure {
    Failure::new(format!("cannot create a key or a certificate: {error}"))
}

/// Someone who has changed into the directory must not get a second ensemble in it, with other CAs.
fn refuse_nested(path: &Path) -> Result<(), Failure> {
    let outer = folder_of(path);
    if outer.join(DESCRIPTION).exists() && !path.join(DESCRIPTION).exists() {
        let why =
            format!("this would be inside an ensemble's directory. To use that one, add --dir {}", shell_word(&outer));
        return Err(failed(path, why));
    }
    Ok(())
}

impl Directory {
    /// Begins a directory for these hosts, or opens the one that has them.
    pub(super) fn create(path: &Path, hosts: &[String]) -> Result<Directory, Failure> {
        let description = Description::new(hosts)?;
        refuse_nested(path)?;
        files::create_private_dir(path)
            .map_err(|error| failed(path, format!("cannot create the directory: {error}")))?;
        let lock = files::lock(path)?;

        if files::read(&path.join(DESCRIPTION))?.is_none() {
            let names = fs::read_dir(path).map_err(|error| failed(path, error))?.flatten().map(|it| it.file_name());
            let mut names = names.map(|name| name.to_string_lossy().into_owned());
            if names.any(|name| name != "lost+found" && !name.starts_with(files::TEMPORARY_PREFIX)) {
                let why = format!("the directory has other files, and no {DESCRIPTION}. Name another with --dir");
                return Err(failed(path, why));
            }
            files::write(&path.join(DESCRIPTION), &files::to_json(&description), PRIVATE)?;
        }

        let directory = Directory::load(path, lock)?;
        let Some(host) = hosts.iter().find(|host| !directory.description.has_member(host)) else {
            return Ok(directory);
        };
        let known = Vec::from_iter(directory.description.members.iter().map(|member| member.host.as_str())).join(", ");
        let why = format!(
            "it describes an ensemble of {known}. To add {host}, run oxkeeper setup member {host}. For another ensemble, \
             name another directory with --dir"
        );
        Err(failed(path, why))
    }

    pub(super) fn open(path: &Path) -> Result<Directory, Failure> {
        refuse_nested(path)?;
        if files::read(&path.join(DESCRIPTION))?.is_none() {
            let why = "no ensemble is described here. Name the ensemble's directory with --dir. For a new ensemble, run \
                       oxkeeper setup HOST...";
            return Err(failed(path, why));
        }
        Directory::load(path, files::lock(path)?)
    }

    fn load(path: &Path, lock: File) -> Result<Directory, Failure> {
        let file = path.join(DESCRIPTION);
        let before: Description = files::read_json(&file)?.ok_or_else(|| failed(&file, "the file is missing"))?;
        let description = before.clone().upgraded();
        description.validate().map_err(|why| failed(&file, why))?;
        Ok(Directory { path: path.into(), before, description, renewal_days: None, _lock: lock })
    }

    /// Whether no bundle has been written yet.
    pub(super) fn is_new(&self) -> bool {
        self.before.serial == 0
    }

    /// The next step, unless the members are to enforce the rules.
    pub(super) fn confinement_advice(&self) -> Result<Option<String>, Failure> {
        Ok(confinement::advice(&self.settings()?.1))
    }

    /// Has [`Directory::publish`] replace all certificates. Returns a note on what to do next.
    pub(super) fn renew(&mut self, days: u16) -> Result<String, Failure> {
        self.renewal_days = Some(days);

        let mut left = i32::from(days);
        for ca in [MEMBERS, CLIENTS, METRICS] {
            left = left.min(self.authority(ca)?.0.days_left());
        }
        let reason = if left < days.into() { ", because a CA expires then" } else { "" };
        Ok(format!("the new certificates are valid for {left} days{reason}. Copy each bundle to its host"))
    }

    /// Writes what the description calls for, and deletes what it no longer has. Returns the changed bundles.
    pub(super) fn publish(mut self) -> Result<BTreeSet<String>, Failure> {
        let mut sources = self.sources()?;
        let new_keys = self.add_keys(&mut sources)?;

        let mut wanted = bundles::render(&self.description, &sources);
        let is_known = |(file, text): (&String, &String)| {
            self.before.written.get(file).and_then(|sums| sums.first()) == Some(&checksum(text))
        };
        if !wanted.iter().filter(|(file, _)| file.starts_with(bundles::HOSTS)).all(is_known) {
            self.description.serial = self.description.serial.saturating_add(1);
            wanted = bundles::render(&self.description, &sources);
        }
        let present = self.present(&wanted)?;

        for (file, text) in new_keys {
            files::write(&self.path.join(file), &text, PRIVATE)?;
        }
        self.save(&wanted, &present)?;

        let mut changed = BTreeSet::new();
        for (file, text) in wanted.iter().filter(|(file, text)| present.get(*file) != Some(&checksum(text))) {
            files::write(&self.path.join(file), text, PRIVATE)?;
            changed.extend(file.rsplit_once('/').map(|(bundle, _)| bundle.to_owned()));
        }
        let (had, has) = (own_files(&self.before), own_files(&self.description));
        for file in present.keys().filter(|file| !wanted.contains_key(*file)).chain(had.difference(&has)) {
            self.remove(file)?;
        }

        self.save(&wanted, &BTreeMap::new())?;
        Ok(changed)
    }

    /// The checksums of the bundles' files that exist. Fails if one has content that no command has written.
    fn present(&self, wanted: &BTreeMap<String, String>) -> Result<BTreeMap<String, String>, Failure> {
        let mut present = BTreeMap::new();
        for file in BTreeSet::from_iter(wanted.keys().chain(self.before.written.keys())) {
            let path = self.path.join(file);
            let Some(text) = files::read(&path)? else { continue };

            let sum = checksum(&text);
            if wanted.get(file) != Some(&text) && !self.before.written.get(file).is_some_and(|sums| sums.contains(&sum))
            {
                let why = format!(
                    "this file was edited, so no bundle was changed. Settings belong in {}, and secrets in {}. Delete \
                     the file, and run the command again",
                    self.path.join(ZOO_CFG).display(),
                    self.path.join("secrets").display()
                );
                return Err(failed(&path, why));
            }
            present.insert(file.clone(), sum);
        }
        Ok(present)
    }

    /// Stores the description. Each file of a bundle may then have its wanted content, or its present one.
    fn save(&mut self, wanted: &BTreeMap<String, String>, present: &BTreeMap<String, String>) -> Result<(), Failure> {
        let mut written = BTreeMap::from_iter(wanted.iter().map(|(file, text)| (file.clone(), vec![checksum(text)])));
        for (file, sum) in present {
            let sums = written.entry(file.clone()).or_default();
            sums.push(sum.clone());
            sums.dedup();
        }
        self.description.written = written;

        let (file, text) = (self.path.join(DESCRIPTION), files::to_json(&self.description));
        if files::read(&file)?.as_ref() == Some(&text) { Ok(()) } else { files::write(&file, &text, PRIVATE) }
    }

    fn remove(&self, file: &str) -> Result<(), Failure> {
        let path = self.path.join(file);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(failed(&path, error)),
            _ => {
                // This succeeds after the last file of a bundle.
                let _ = path.parent().map(fs::remove_dir);
                Ok(())
            }
        }
    }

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

    /// A CA, and the certificates to trust for it.
    fn authority(&self, ca: &str) -> Result<(Authority, String), Failure> {
        let (file, name) = (format!("ca/{ca}.pem"), format!("Oxkeeper {ca} {}", self.description.ensemble));
        let key =
            self.source(&format!("ca/{ca}.key"), self.is_new(), || certificates::new_key().map_err(openssl_failed))?;
        let create = || certificates::new_authority(&key, &name).map_err(openssl_failed);
        let trusted = self.source(&file, self.is_new(), create)?;

        let flawed = |why| failed(&self.path.join(&file), why);
        if trusted.contains("PRIVATE KEY") {
            return Err(flawed("it has a private key, which every host would get; keep only certificates in it"));
        }
        Ok((Authority::parse(&key, &trusted).map_err(flawed)?, trusted))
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

    /// The text of zoo.cfg, and the keys in it.
    fn settings(&self) -> Result<(String, Items), Failure> {
        let file = self.path.join(ZOO_CFG);
        let text = self.source(ZOO_CFG, self.is_new(), || Ok(bundles::SETTINGS.into()))?;
        let settings = files::settings(&file, &text)?;
        if let Some(line) = settings.entries.iter().find(|it| is_membership(&it.key) || it.key.ends_with("superDigest"))
        {
            let why = "setup defines the membership and the super user";
            return Err(failed(&file, format!("line {}: remove {}, because {why}", line.line, line.key)));
        }
        if let Some(line) = settings.get(confinement::FILE) {
            let why = format!("setup writes that file. Put your own rules into {}", self.path.join(RULES).display());
            return Err(failed(&file, format!("line {}: remove {}, because {why}", line.line, line.key)));
        }
        Config::check_lines(&settings).map_err(|error| failed(&file, error))?;
        if !settings.get("dataDir").is_some_and(|line| line.value.starts_with('/')) {
            return Err(failed(&file, "dataDir must be an absolute path"));
        }
        Ok((text, Configuration::of(settings).settings))
    }

    /// The applications' rules, and the operator's own. A member would not start with an invalid one.
    fn rules(&self) -> Result<String, Failure> {
        let is_new = self.is_new() || self.before.format < FORMAT;
        let own = self.source(RULES, is_new, || Ok(confinement::OWN_RULES.into()))?;
        auth::confinement::parse(&own).map_err(|why| failed(&self.path.join(RULES), why))?;

        Ok(format!("{}\n{own}", confinement::rules(&self.description).map_err(Failure::new)?))
    }

    /// Everything that the bundles are made of, except the keys.
    fn sources(&self) -> Result<Sources, Failure> {
        let (file, (text, settings)) = (self.path.join(ZOO_CFG), self.settings()?);
        let port = |key: &str| {
            let port = settings.get(key).and_then(|value| value.parse::<u16>().ok()).filter(|port| *port > 0);
            port.ok_or_else(|| failed(&file, format!("{key} must be a port number, which the clients' bundles name")))
        };

        let session_secret = self.source(SESSION_SECRET, self.is_new(), || Ok(files::random_hex::<32>() + "\n"))?;
        Passwords::parse(&session_secret).map_err(|why| failed(&self.path.join(SESSION_SECRET), why))?;

        let mut logins = BTreeMap::from([(ADMINISTRATOR.to_owned(), self.password(ADMINISTRATOR, self.is_new())?)]);
        for name in self.description.applications.keys() {
            logins.insert(name.clone(), self.password(name, !self.before.applications.contains_key(name))?);
        }

        Ok(Sources {
            client_port: port("secureClientPort")?,
            metrics_port: self
                .description
                .prometheus
                .as_ref()
                .map(|_| port("metricsProvider.httpsPort"))
                .transpose()?,
            text,
            settings,
            rules: self.rules()?,
            members_ca: self.authority(MEMBERS)?.1,
            clients_ca: self.authority(CLIENTS)?.1,
            metrics_ca: self.authority(METRICS)?.1,
            session_secret,
            super_password: self.password(SUPER_USER, self.is_new())?,
            logins,
            keys: BTreeMap::new(),
        })
    }

    /// Adds each holder's key and certificate to `sources`. Returns the new ones by their files, which are not written yet.
    fn add_keys(&self, sources: &mut Sources) -> Result<Vec<(String, String)>, Failure> {
        let mut issued = Vec::new();
        for Holder { ca, bundle, subject } in holders(&self.description) {
            let (file, (authority, _)) = (key_file(&bundle), self.authority(ca)?);
            let kept = files::read(&self.path.join(&file))?;

            let key = match kept.filter(|pem| self.renewal_days.is_none() && authority.has_issued(pem, &subject)) {
                Some(key) => key,
                None if authority.days_left() <= 0 => {
                    let why = "this CA has expired. docs/reference/setup.md says how to change it";
                    return Err(failed(&self.path.join(format!("ca/{ca}.pem")), why));
                }
                None => {
                    let days = self.renewal_days.unwrap_or(DAYS_DEFAULT);
                    let key = authority.issue(&subject, days).map_err(openssl_failed)?;
                    issued.push((file, key.clone()));
                    key
                }
            };
            sources.keys.insert(bundle, key);
        }
        Ok(issued)
    }
}
