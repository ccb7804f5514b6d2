//! The directory that describes an ensemble: creates and opens it, and writes the bundles that are derived from its
//! `sources`. Must not depend on `install`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use super::adopt::Adopted;
use super::certificates::Subject;
use super::description::Description;
use super::files::{self, PRIVATE, checksum, failed};
use super::sources::{CLIENTS, MEMBERS, METRICS, PEOPLE, SESSION_SECRET, Sources, ca_file, password_file};
use super::{DAYS_DEFAULT, Failure, bundles, outside, rotation};
use crate::config::shell_word;
use crate::disk::folder_of;

const DESCRIPTION: &str = "ensemble.json";
/// The commands on a member's host connect to these.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

pub(super) struct Directory {
    pub path: PathBuf,
    pub description: Description,
    /// The description as it was read.
    pub before: Description,
    /// If all certificates are to be replaced, the days for which the new ones are valid.
    pub renewal_days: Option<u16>,
    /// The keys and certificates from the outside CA that are to be stored, by bundle.
    pub taken: BTreeMap<String, String>,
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

fn holders(description: &Description) -> Vec<Holder> {
    let client =
        |ca, bundle, name: &str| Holder { ca, bundle, subject: Subject { name: name.into(), hosts: [].into() } };

    let mut holders = Vec::new();
    for member in &description.members {
        let hosts = member.names().cloned().chain(LOOPBACK.map(String::from)).collect();
        let subject = Subject { name: member.host.clone(), hosts };
        holders.push(Holder { ca: MEMBERS, bundle: bundles::of_member(member), subject });
    }
    for (name, application) in &description.applications {
        holders.push(client(CLIENTS, bundles::of_application(name), &application.common_name));
    }
    for (name, person) in &description.people {
        holders.push(client(PEOPLE, bundles::of_person(name), &person.common_name));
    }
    holders.extend(description.prometheus.iter().map(|_| client(METRICS, bundles::PROMETHEUS.into(), "prometheus")));
    holders
}

/// The files outside the bundles that exist for single members and clients.
fn own_files(description: &Description) -> BTreeSet<String> {
    let keys = holders(description).into_iter().map(|holder| key_file(&holder.bundle));
    let passwords = description.applications.keys().chain(description.people.keys()).map(|name| password_file(name));
    let applicants = outside::applicants(description).into_iter();
    keys.chain(passwords)
        .chain(applicants.flat_map(|it| [it.signed_file(), it.next_key_file(), it.request_file()]))
        .collect()
}

pub(super) fn openssl_failed(error: openssl::error::ErrorStack) -> Failure {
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
        let directory = Directory::begin(path, &description, &[])?;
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

    pub(super) fn adopt(path: &Path, adopted: &Adopted) -> Result<Directory, Failure> {
        let directory = Directory::begin(path, &adopted.description, &adopted.files)?;
        match directory.description.ensemble == adopted.description.ensemble {
            true => Ok(directory),
            false => {
                Err(failed(path, "it describes an ensemble already. Use it, or name another directory with --dir"))
            }
        }
    }

    /// Opens the directory. If it has no description yet, it gets this one, after these files.
    fn begin(path: &Path, description: &Description, first_files: &[(String, String)]) -> Result<Directory, Failure> {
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

            first_files.iter().try_for_each(|(file, text)| files::write(&path.join(file), text, PRIVATE))?;
            files::write(&path.join(DESCRIPTION), &files::to_json(description), PRIVATE)?;
        }
        Directory::load(path, lock)
    }

    pub(super) fn open(path: &Path) -> Result<Directory, Failure> {
        refuse_nested(path)?;
        if files::read(&path.join(DESCRIPTION))?.is_none() {
            let why = "no ensemble is described here. Name the ensemble's directory with --dir. For a new ensemble, run \
                       oxkeeper setup HOST..., and for a running one, oxkeeper setup adopt";
            return Err(failed(path, why));
        }
        Directory::load(path, files::lock(path)?)
    }

    fn load(path: &Path, lock: File) -> Result<Directory, Failure> {
        let file = path.join(DESCRIPTION);
        let before: Description = files::read_json(&file)?.ok_or_else(|| failed(&file, "the file is missing"))?;
        let description = before.clone().upgraded();
        description.validate().map_err(|why| failed(&file, why))?;
        Ok(Directory {
            path: path.into(),
            before,
            description,
            renewal_days: None,
            taken: BTreeMap::new(),
            _lock: lock,
        })
    }

    /// Whether no bundle has been written yet.
    pub(super) fn is_new(&self) -> bool {
        self.before.serial == 0
    }

    /// Takes a step of the rotation of the session secret. Returns a note on what to do next.
    pub(super) fn rotate(&self, step: u8) -> Result<String, Failure> {
        if self.description.is_being_adopted() {
            return Err(Failure::new(
                "the session secret is a part of the stages, so bring the members to stage 3 first",
            ));
        }

        let file = self.path.join(SESSION_SECRET);
        let text = rotation::advance(&self.session_secret()?, step, &files::random_hex::<32>());
        let text = text.map_err(|why| failed(&file, why))?;
        files::write(&file, &text, PRIVATE)?;
        Ok(rotation::next_step(rotation::step(&text).unwrap_or(step)).into())
    }

    /// Has [`Directory::publish`] replace all certificates. Returns a note on what to do next.
    pub(super) fn renew(&mut self, days: u16) -> Result<String, Failure> {
        self.renewal_days = Some(days);

        let mut left = i32::from(days);
        for ca in self.own_cas() {
            left = left.min(self.authority(ca)?.0.days_left());
        }
        let reason = if left < days.into() { ", because a CA expires then" } else { "" };
        Ok(format!("the new certificates are valid for {left} days{reason}. Copy each bundle to its host"))
    }

    /// Writes what the description calls for, and deletes what it no longer has. Returns the changed bundles.
    pub(super) fn publish(&mut self) -> Result<BTreeSet<String>, Failure> {
        let mut sources = self.sources()?;
        let new_keys = [self.add_keys(&mut sources)?, self.outside_files(&sources.signed)?].concat();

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

        for applicant in outside::applicants(&self.description).iter().filter(|it| self.taken.contains_key(&it.bundle))
        {
            self.remove(&applicant.request_file())?;
            self.remove(&applicant.next_key_file())?;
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
                    self.path.join(bundles::ZOO_CFG).display(),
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
                    return Err(failed(&self.path.join(ca_file(ca)), why));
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
