//! The members and clients of an ensemble, as `ensemble.json` stores them, and the rules for their names. No I/O.
//!
//! Names become parts of paths, of JAAS files and of shell variables without quoting, so the rules are strict.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::adoption::Adoption;
use super::bundles::{ADMINISTRATOR, CONFIG_DIR, SUPER_USER};
use super::certificates::COMMON_NAME_CHARS_MAX;
use super::plan::Items;
use super::{Failure, confinement, files};
use crate::commands::connect::address;
use crate::config::shell_quote;
use crate::survey::LAST_STAGE;
use crate::wire::proto::path;

/// The version of `ensemble.json` and `bundle.json`. Release 1.4.0 has written format 1, which has no confinement.
pub(super) const FORMAT: u32 = 2;
const QUORUM_PORT: u16 = 2888;
const ELECTION_PORT: u16 = 3888;
const HOST_BYTES_MAX: usize = 240;
const APPLICATION_BYTES_MAX: usize = 64;
const PROMETHEUS_LOCATION: &str = "/etc/prometheus/oxkeeper";
/// The subtree of a Kafka cluster without a chroot, and its other top-level znodes. Some exist only now and then.
pub(super) const KAFKA_SUBTREE: &str = "/brokers";
pub(super) const KAFKA_ZNODES: [&str; 16] = [
    "/admin",
    "/cluster",
    "/config",
    "/consumers",
    "/controller",
    "/controller_epoch",
    "/delegation_token",
    "/feature",
    "/isr_change_notification",
    "/kafka-acl",
    "/kafka-acl-changes",
    "/kafka-acl-extended",
    "/kafka-acl-extended-changes",
    "/latest_producer_id_block",
    "/log_dir_event_notification",
    "/migration",
];

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Description {
    pub format: u32,
    /// Random, so that a host can tell the bundles of two directories apart.
    pub ensemble: String,
    /// Grows with each change of a host's bundle. 0 until the CAs and secrets are complete.
    pub serial: u64,
    /// The id of a removed member is not assigned again, because the running ensemble may still have that member.
    last_id: u8,
    pub members: Vec<Member>,
    pub applications: BTreeMap<String, Application>,
    #[serde(default)]
    pub people: BTreeMap<String, Person>,
    /// The common names of removed applications and people. They stay blocked, and are never issued again.
    #[serde(default)]
    pub revoked: BTreeSet<String>,
    /// The same for the subjects that the outside CA has signed.
    #[serde(default)]
    pub revoked_subjects: BTreeSet<String>,
    /// `None` if `setup` has founded the ensemble.
    #[serde(default)]
    pub adoption: Option<Adoption>,
    /// Format 1 has not recorded its removed applications, so any plain name may have been issued before.
    #[serde(default)]
    has_unknown_removals: bool,
    /// Where Prometheus has its files.
    pub prometheus: Option<String>,
    /// The checksums that each file of a bundle may have. An interrupted command leaves two.
    pub written: BTreeMap<String, Vec<String>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Member {
    pub id: u8,
    pub host: String,
    /// Further names in its certificate.
    pub alt_names: Vec<String>,
    /// The server line of an adopted member, without a plaintext client address.
    #[serde(default)]
    pub line: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Person {
    pub common_name: String,
    pub is_reader: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Application {
    pub subtree: String,
    /// Where its hosts have its files.
    pub location: String,
    /// That of its certificate: its name, or its name and a number such as `billing.2`.
    #[serde(default)]
    pub common_name: String,
    /// Those that the outside CA has signed for it, the newest last.
    #[serde(default)]
    pub outside_subjects: Vec<String>,
    /// Further subtrees, which it creates and deletes by itself.
    #[serde(default)]
    pub own_znodes: BTreeSet<String>,
    /// What it may do in the subtrees of others.
    #[serde(default)]
    pub shares: BTreeMap<String, Share>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Share {
    Read,
    Write,
}

impl fmt::Display for Share {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if *self == Share::Read { "read" } else { "write" })
    }
}

impl Member {
    /// The value of its server line.
    pub(super) fn address(&self) -> String {
        self.line.clone().unwrap_or_else(|| format!("{}:{ELECTION_PORT}", address(&self.host, QUORUM_PORT)))
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.alt_names.iter().chain([&self.host])
    }
}

impl Application {
    /// The subjects of its certificates, the newest last.
    pub(super) fn subjects(&self) -> impl Iterator<Item = String> {
        let own = confinement::subject(&self.common_name);
        (!self.outside_subjects.contains(&own)).then_some(own).into_iter().chain(self.outside_subjects.clone())
    }

    pub(super) fn owned(&self) -> impl Iterator<Item = &String> {
        [&self.subtree].into_iter().chain(&self.own_znodes)
    }
}

impl Description {
    pub(super) fn new(hosts: &[String]) -> Result<Self, Failure> {
        let mut description = Description::empty();
        for host in hosts {
            if description.has_member(host) {
                return Err(Failure::with_code(2, format!("{host} is named twice; each member needs its own host")));
            }
            description.add_member(host, &[])?;
        }
        Ok(description)
    }

    fn empty() -> Description {
        Description { format: FORMAT, ensemble: files::random_hex::<8>(), ..Description::default() }
    }

    pub(super) fn adopted(members: Vec<Member>, adoption: Adoption) -> Description {
        let last_id = members.iter().map(|member| member.id).max().unwrap_or(0);
        Description { last_id, members, adoption: Some(adoption), ..Description::empty() }
    }

    pub(super) fn stage(&self) -> Option<u16> {
        self.adoption.as_ref().map(|adoption| adoption.stage)
    }

    pub(super) fn is_being_adopted(&self) -> bool {
        self.stage().is_some_and(|stage| stage < LAST_STAGE)
    }

    pub(super) fn set_stage(&mut self, stage: u16) -> Result<(), Failure> {
        let adoption = self.adoption.as_mut();
        let adoption = adoption.ok_or_else(|| Failure::new("setup has founded this ensemble, so it has no stages"))?;
        if stage.abs_diff(adoption.stage) > 1 {
            let now = adoption.stage;
            return Err(Failure::new(format!("the directory is at stage {now}, and the members can skip no stage")));
        }
        adoption.stage = stage;
        Ok(())
    }

    /// What the members get now of the directory's settings.
    pub(super) fn stage_settings(&self, settings: &Items) -> Items {
        self.adoption.as_ref().map_or_else(|| settings.clone(), |adoption| adoption.settings(settings))
    }

    pub(super) fn administrator(&self) -> &str {
        self.adoption.as_ref().map_or(ADMINISTRATOR, |adoption| &adoption.administrator)
    }

    /// Where a host has this file of its bundle.
    pub(super) fn host_file(&self, name: &str) -> String {
        format!("{CONFIG_DIR}/{}{name}", self.adoption.as_ref().map_or("", |adoption| &adoption.prefix))
    }

    /// The same ensemble in the current format.
    pub(super) fn upgraded(mut self) -> Description {
        if self.format == 1 {
            self.format = FORMAT;
            self.has_unknown_removals = true;
            for (name, application) in &mut self.applications {
                application.common_name.clone_from(name);
            }
        }
        self
    }

    /// Applies the rules of the command line to a description that was read from a file.
    pub(super) fn validate(&self) -> Result<(), String> {
        check_format(self.format)?;
        let hosts = self.members.iter().flat_map(Member::names);
        for host in hosts {
            parse_host(host).map_err(|why| format!("{host:?}: {why}"))?;
        }
        for (name, its) in &self.applications {
            let paths = its.shares.keys().chain(its.owned()).try_for_each(|path| parse_subtree(path).map(drop));
            let parsed = parse_application(name).and(paths).and(parse_location(&its.location));
            parsed.map_err(|why| format!("application {name:?}: {why}"))?;
        }
        for name in self.people.keys() {
            parse_application(name).map_err(|why| format!("person {name:?}: {why}"))?;
        }
        if !is_word(self.administrator()) || self.stage() > Some(LAST_STAGE) {
            return Err("the record of the adoption is damaged".into());
        }
        if let Some(name) = self.common_names().find(|name| !name.split('.').all(is_word)) {
            return Err(format!("{name:?} is not the common name of an application"));
        }
        self.prometheus.as_deref().map(parse_location).transpose()?;

        match self.written.keys().find(|file| file.split('/').any(|part| ["", ".."].contains(&part))) {
            Some(file) => Err(format!("{file:?} is not a file of a bundle")),
            None => Ok(()),
        }
    }

    pub(super) fn has_member(&self, host: &str) -> bool {
        self.position(host).is_some()
    }

    fn position(&self, host: &str) -> Option<usize> {
        self.members.iter().position(|member| member.host.eq_ignore_ascii_case(host))
    }

    /// Adds the member unless it exists, and adds the names to its certificate.
    pub(super) fn add_member(&mut self, host: &str, alt_names: &[String]) -> Result<&Member, Failure> {
        let at = self.position(host).unwrap_or(self.members.len());
        if at == self.members.len() {
            self.last_id = self.last_id.checked_add(1).ok_or_else(|| Failure::new("all 255 server ids are used"))?;
            self.members.push(Member { id: self.last_id, host: host.into(), alt_names: Vec::new(), line: None });
        }

        let member = &mut self.members[at];
        member.alt_names.extend_from_slice(alt_names);
        member.alt_names.sort();
        member.alt_names.dedup();
        Ok(member)
    }

    /// Returns the server id that the host had.
    pub(super) fn remove_member(&mut self, host: &str) -> Result<Option<u8>, Failure> {
        match self.position(host) {
            Some(_) if self.members.len() == 1 => {
                Err(Failure::new(format!("{host} is the last member; add another one first")))
            }
            at => Ok(at.map(|at| self.members.remove(at).id)),
        }
    }

    /// Adds the application, or changes the values that are given.
    pub(super) fn add_application(
        &mut self,
        name: &str,
        subtree: Option<&str>,
        location: Option<&str>,
    ) -> Result<Application, Failure> {
        if self.people.contains_key(name) || name == self.administrator() {
            return Err(Failure::new(format!("{name} is the name of a person's login; choose another")));
        }
        let known = self.applications.get(name).cloned().unwrap_or_else(|| Application {
            subtree: format!("/{name}"),
            location: format!("/etc/zookeeper-{name}"),
            common_name: self.unused_common_name(name),
            ..Application::default()
        });
        let subtree = subtree.unwrap_or(&known.subtree).to_owned();
        let location = location.unwrap_or(&known.location).to_owned();

        self.check_free(name, &subtree, "choose another with --subtree")?;

        let application = Application { subtree, location, ..known };
        self.applications.insert(name.into(), application.clone());
        Ok(application)
    }

    /// No application and no host has a name that ends in a dot and a number.
    fn unused_common_name(&self, name: &str) -> String {
        let is_unused =
            |candidate: &String| !self.has_member(candidate) && self.common_names().all(|used| used != candidate);
        let numbered = |number: u64| {
            let suffix = format!(".{number}");
            format!("{}{suffix}", &name[..name.len().min(COMMON_NAME_CHARS_MAX - suffix.len())])
        };

        let plain = (!self.has_unknown_removals).then(|| name.to_owned());
        plain.into_iter().chain((2..).map(numbered)).find(is_unused).expect("only finitely many names are used")
    }

    /// Returns whether the application existed.
    pub(super) fn remove_application(&mut self, name: &str) -> bool {
        let Some(removed) = self.applications.remove(name) else { return false };
        let own = confinement::subject(&removed.common_name);
        self.revoked_subjects.extend(removed.outside_subjects.into_iter().filter(|subject| *subject != own));
        self.revoked.insert(removed.common_name);
        true
    }

    /// Those of the applications and the people, also of the removed ones.
    fn common_names(&self) -> impl Iterator<Item = &String> {
        let of_people = self.people.values().map(|person| &person.common_name);
        self.applications.values().map(|its| &its.common_name).chain(of_people).chain(&self.revoked)
    }

    /// Records the subject that the outside CA has signed for an application. It must not be anyone else's.
    pub(super) fn add_subject(&mut self, name: &str, subject: String) -> Result<(), String> {
        let hosts = self.members.iter().map(|member| &member.host);
        let own = &self.applications[name].common_name;
        let others = self.applications.iter().filter(|(other, _)| *other != name).flat_map(|it| &it.1.outside_subjects);

        if self.common_names().filter(|it| *it != own).chain(hosts).any(|it| confinement::subject(it) == subject)
            || others.chain(&self.revoked_subjects).any(|other| *other == subject)
        {
            return Err(format!("its subject {subject} is or was another's. Have the CA keep the common name"));
        }

        let subjects = self.applications.get_mut(name).map(|its| &mut its.outside_subjects);
        subjects.into_iter().for_each(|subjects| {
            subjects.retain(|known| *known != subject);
            subjects.push(subject.clone());
        });
        Ok(())
    }

    /// Gives an application further subtrees of its own.
    pub(super) fn add_own_znodes(&mut self, name: &str, paths: &[String]) -> Result<(), Failure> {
        paths.iter().try_for_each(|path| self.check_free(name, path, "leave it out"))?;
        self.applications.get_mut(name).into_iter().for_each(|its| its.own_znodes.extend(paths.iter().cloned()));
        Ok(())
    }

    /// Fails if the path overlaps a subtree of another application than `name`.
    fn check_free(&self, name: &str, path: &str, advice: &str) -> Result<(), Failure> {
        let others = self.applications.iter().filter(|(other, _)| *other != name);
        let mut taken = others.flat_map(|(other, its)| its.owned().map(move |subtree| (other, subtree)));

        match taken.find(|(_, subtree)| is_within(path, subtree) || is_within(subtree, path)) {
            None => Ok(()),
            Some((other, subtree)) => Err(Failure::new(format!(
                "{path} overlaps {subtree}, the subtree of {other}; {advice}. To share znodes, add --read or --write"
            ))),
        }
    }

    /// An open connection keeps its rights, so a role changes only with a removal, which closes it.
    pub(super) fn add_person(&mut self, name: &str, is_reader: bool) -> Result<(), Failure> {
        if self.applications.contains_key(name) || name == self.administrator() {
            return Err(Failure::new(format!("{name} is the name of an application's login; choose another")));
        }
        if self.people.get(name).is_some_and(|known| known.is_reader != is_reader) {
            return Err(Failure::new(format!("{name} has the other role. To change it, remove the login first")));
        }

        let common_name = self.unused_common_name(name);
        self.people.entry(name.into()).or_insert(Person { common_name, is_reader });
        Ok(())
    }

    /// Returns whether the person existed.
    pub(super) fn remove_person(&mut self, name: &str) -> bool {
        self.people.remove(name).is_some_and(|removed| self.revoked.insert(removed.common_name))
    }

    /// Lets the application `name` use a part of another's subtree. `None` ends that.
    pub(super) fn share(&mut self, name: &str, path: &str, share: Option<Share>) -> Result<(), Failure> {
        let mut others = self.applications.iter().filter(|(other, _)| *other != name).flat_map(|(_, its)| its.owned());
        let is_foreign = others.any(|subtree| is_within(path, subtree));
        drop(others);
        let application = self.applications.get_mut(name);
        let shares = &mut application.ok_or_else(|| Failure::new(format!("there is no application {name}")))?.shares;

        match share {
            Some(share) if is_foreign || shares.contains_key(path) => _ = shares.insert(path.into(), share),
            Some(_) => {
                let why = "is not in the subtree of another application. Check the path, or add its owner first";
                return Err(Failure::new(format!("{path} {why}")));
            }
            None => _ = shares.remove(path),
        }
        Ok(())
    }

    /// One line for each share that the application `name` has or grants.
    pub(super) fn shares_of(&self, name: &str) -> Vec<String> {
        let Some(own) = self.applications.get(name).map(|its| &its.subtree) else { return Vec::new() };

        let mut lines = Vec::new();
        for (user, application) in &self.applications {
            let concerns = |path: &str| user == name || is_within(path, own) || is_within(own, path);
            let shares = application.shares.iter().filter(|(path, _)| concerns(path));
            lines.extend(shares.map(|(path, share)| format!("{user} may also {share} {}", shell_quote(path))));
        }
        lines
    }

    /// Returns a note on what to do next.
    pub(super) fn admit_prometheus(&mut self, location: Option<&str>) -> String {
        let location = location.or(self.prometheus.as_deref()).unwrap_or(PROMETHEUS_LOCATION).to_owned();
        let note = format!("the files belong in {location}. The members need no change");
        self.prometheus = Some(location);
        note
    }
}

pub(super) fn check_format(format: u32) -> Result<(), String> {
    match (1..=FORMAT).contains(&format) {
        true => Ok(()),
        false => Err(format!("it has format {format}; use the release that has written it")),
    }
}

fn is_within(path: &str, top: &str) -> bool {
    path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Letters, digits, `-` and `_`, beginning with a letter or a digit.
fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
}

pub(super) fn parse_host(text: &str) -> Result<String, String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    match bare.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => return Err("name the address at which the other members reach it".into()),
        Ok(ip) => return Ok(ip.to_string()),
        Err(_) => {}
    }

    let ends_in_number = text.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    match text.len() <= HOST_BYTES_MAX && text.split('.').all(is_word) && !ends_in_number {
        true => Ok(text.into()),
        false => Err("expected a host name such as zk1.example.com, or an IP address, without a port".into()),
    }
}

pub(super) fn parse_application(text: &str) -> Result<String, String> {
    if [ADMINISTRATOR, SUPER_USER, "zookeeper"].contains(&text) {
        return Err("this name is reserved".into());
    }
    match is_word(text) && text.len() <= APPLICATION_BYTES_MAX {
        true => Ok(text.into()),
        false => Err(format!("expected up to {APPLICATION_BYTES_MAX} ASCII letters, digits, - and _")),
    }
}

pub(super) fn parse_subtree(text: &str) -> Result<String, String> {
    match path::is_valid(text) && text != "/" && !is_within(text, path::ZOOKEEPER) {
        true => Ok(text.into()),
        false => Err(format!("expected the path of a znode such as /kafka, outside {}", path::ZOOKEEPER)),
    }
}

pub(super) fn parse_location(text: &str) -> Result<String, String> {
    let text = text.trim_end_matches('/');
    match text.starts_with('/') && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        true => Ok(text.into()),
        false => Err("expected an absolute path of ASCII letters, digits and the characters /._-".into()),
    }
}
