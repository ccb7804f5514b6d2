//! The content of the hosts' bundles, derived from a description and its sources. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::adoption::Adoption;
use super::client_bundles::{for_application, for_person, for_prometheus};
use super::description::{Description, FORMAT, Member, Share};
use super::files::{checksum, to_json};
use super::plan::{Configuration, Items};
use super::sources::{ADOPTED_CLIENTS, ADOPTED_MEMBERS, CLIENTS, MEMBERS, METRICS, OUTSIDE, PEOPLE, Sources};
use super::{confinement, logins, rotation};
use crate::commands::connect::address;
use crate::commands::environment_file::quote;
use crate::security::jaas;

/// The SASL user that owns the root.
pub(super) const ADMINISTRATOR: &str = "admin";
pub(super) const SUPER_USER: &str = "super";

pub(super) const CONFIG_DIR: &str = "/etc/zookeeper";
pub(super) const HOSTS: &str = "hosts";
pub(super) const MANIFEST: &str = "bundle.json";
pub(super) const ZOO_CFG: &str = "zoo.cfg";
pub(super) const MYID: &str = "myid";
pub(super) const ENVIRONMENT: &str = "environment";
pub(super) const HOST_KEY: &str = "host.pem";
pub(super) const SUPER_AUTH: &str = "super.auth";
pub(super) const RULES: &str = "confinement.rules";
pub(super) const MEMBERS_CA: &str = "members-ca.pem";
pub(super) const JAAS: &str = "jaas.conf";
pub(super) const SESSION_SECRET: &str = "session.secret";
/// From the outside CA.
pub(super) const CLIENT_PORT_KEY: &str = "client-port.pem";
const CLIENT_PORT_CA: &str = "client-port-ca.pem";
const METRICS_CA: &str = "metrics-ca.pem";
const ADMIN_CA: &str = "admin-ca.pem";
/// For the commands, if the client ports may present other certificates than the quorum ports.
const SERVERS_CA: &str = "servers-ca.pem";
/// The files that a host gets as they are, if its bundle has them.
pub(super) const COPIED: [&str; 11] = [
    MEMBERS_CA,
    CLIENT_PORT_CA,
    METRICS_CA,
    ADMIN_CA,
    SERVERS_CA,
    HOST_KEY,
    CLIENT_PORT_KEY,
    JAAS,
    SESSION_SECRET,
    SUPER_AUTH,
    RULES,
];
/// The server's JAAS file, and then the two with which the commands connect.
pub(super) const OWN_VARIABLES: [&str; 3] = ["JVMFLAGS", "CLIENT_JVMFLAGS", "BACKUP_SERVER"];
const SUPER_DIGEST: &str = "DigestAuthenticationProvider.superDigest";

/// The first content of the directory's zoo.cfg.
pub(super) const SETTINGS: &str = "\
# The settings of all members. oxkeeper setup adds the super user, the rules and the server lines, and writes the bundles.
tickTime=2000
initLimit=10
syncLimit=5
dataDir=/var/lib/zookeeper
autopurge.purgeInterval=1
db.autocreate=false
reconfigEnabled=true
standaloneEnabled=false
backup.metricsFile=/var/lib/oxkeeper-backup/backup.prom
history.recordClients=true

secureClientPort=2281
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
ssl.keyStore.location=/etc/zookeeper/host.pem
ssl.trustStore.location=/etc/zookeeper/client-port-ca.pem
authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
confinement.mode=enforce
session.secretFile=/etc/zookeeper/session.secret
fips-mode=false
statusReport.enabled=true

sslQuorum=true
ssl.quorum.keyStore.location=/etc/zookeeper/host.pem
ssl.quorum.trustStore.location=/etc/zookeeper/members-ca.pem
sslQuorumReloadCertFiles=true

admin.forceHttps=true
admin.needClientAuth=true
admin.requireAdministrator=true

metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
metricsProvider.httpsPort=7000
metricsProvider.ssl.keyStore.location=/etc/zookeeper/host.pem
metricsProvider.ssl.trustStore.location=/etc/zookeeper/metrics-ca.pem
";

/// `bundle.json`: says whose bundle this is, and lets a host detect an incomplete copy or an old bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub format: u32,
    pub ensemble: String,
    pub serial: u64,
    pub host: String,
    /// The subtree of each application.
    pub subtrees: BTreeMap<String, String>,
    /// The subjects of each application's certificates, the newest last. In format 1, it has one with its name.
    #[serde(default)]
    pub subjects: BTreeMap<String, Vec<String>>,
    /// The further subtrees that applications create by themselves.
    #[serde(default)]
    pub own_znodes: BTreeMap<String, BTreeSet<String>>,
    /// What applications may do in the subtrees of others.
    #[serde(default)]
    pub shares: BTreeMap<String, BTreeMap<String, Share>>,
    #[serde(default)]
    pub adopted: Option<Adoption>,
    /// `setup rotate` has written the session secret.
    #[serde(default)]
    pub is_rotating: bool,
    /// The SHA-256 of each file.
    pub checksums: BTreeMap<String, String>,
}

impl Manifest {
    pub(super) fn administrator(&self) -> &str {
        self.adopted.as_ref().map_or(ADMINISTRATOR, |adoption| &adoption.administrator)
    }
}

pub(super) const PROMETHEUS: &str = "prometheus";

pub(super) fn of_member(member: &Member) -> String {
    format!("{HOSTS}/{}", member.host)
}

pub(super) fn of_application(name: &str) -> String {
    format!("applications/{name}")
}

pub(super) fn of_person(name: &str) -> String {
    format!("people/{name}")
}

pub(super) type Files = Vec<(&'static str, String)>;

/// The text of every file of every bundle, by its path in the directory.
pub(super) fn render(description: &Description, sources: &Sources) -> BTreeMap<String, String> {
    let mut bundles = Vec::new();
    for member in &description.members {
        bundles.push((of_member(member), HostBundle::new(member, description, sources).files()));
    }
    for (name, application) in &description.applications {
        bundles.push((of_application(name), for_application(name, application, description, sources)));
    }
    for name in description.people.keys() {
        bundles.push((of_person(name), for_person(name, description, sources)));
    }
    if let Some((location, port)) = description.prometheus.as_ref().zip(sources.metrics_port) {
        bundles.push((PROMETHEUS.into(), for_prometheus(location, port, description, sources)));
    }

    let with_paths =
        |(dir, files): (String, Files)| files.into_iter().map(move |(name, text)| (format!("{dir}/{name}"), text));
    bundles.into_iter().flat_map(with_paths).collect()
}

struct HostBundle<'a> {
    member: &'a Member,
    description: &'a Description,
    sources: &'a Sources,
    /// The key and the certificate of the client port, if they are from the outside CA.
    signed: Option<&'a String>,
    /// With all that `setup` adds.
    settings: Items,
}

impl<'a> HostBundle<'a> {
    fn new(member: &'a Member, description: &'a Description, sources: &'a Sources) -> Self {
        let settings = description.stage_settings(&sources.settings);
        let mut bundle =
            HostBundle { member, description, sources, signed: sources.signed.get(&of_member(member)), settings };
        if description.stage() != Some(0) {
            bundle.add_settings();
        }
        bundle
    }

    /// The digest identity of each operator, or of each reader.
    fn digests(&self, of_readers: bool) -> impl Iterator<Item = String> {
        let people = self.description.people.iter().filter(move |(_, person)| person.is_reader == of_readers);
        people.map(|(name, _)| self.sources.algorithm.identity(&format!("{name}:{}", self.sources.people[name])))
    }

    fn super_login(&self) -> String {
        format!("{SUPER_USER}:{}", self.sources.super_password)
    }

    fn add_settings(&mut self) {
        let mut added = confinement::added_settings(self.description, &self.settings);

        // A super user that the directory's zoo.cfg has keeps the key that Java reads.
        let mut operators = Vec::from_iter(self.digests(false));
        let own = self.sources.algorithm.identity(&self.super_login());
        match self.settings.contains_key(SUPER_DIGEST) {
            true => operators.push(own),
            false => _ = added.insert(SUPER_DIGEST.into(), own),
        }
        for (key, entries) in [("operatorDigests", operators), ("readerDigests", self.digests(true).collect())] {
            added.extend(confinement::extended(&self.settings, key, entries));
        }

        let file = |key: &str, name| (key.to_owned(), self.description.host_file(name));
        if !self.description.people.is_empty() {
            added.extend([file("admin.trustStore.location", ADMIN_CA)]);
        }
        if self.signed.is_some() {
            self.settings
                .retain(|key, _| !key.starts_with("ssl.keyStore.") && !key.starts_with("ssl.client.keyStore."));
            added.extend([
                file("ssl.keyStore.location", CLIENT_PORT_KEY),
                file("ssl.client.keyStore.location", HOST_KEY),
            ]);
        }
        self.settings.extend(added);
    }

    /// It keeps the comments of the directory's zoo.cfg, unless a line of that must change.
    fn zoo_cfg(&self) -> String {
        let text_of = |settings: Items| Configuration { settings, membership: Items::new() }.text();
        let mut added = self.settings.clone();
        let keeps_lines = self.sources.settings.iter().all(|(key, value)| added.remove(key).as_ref() == Some(value));
        let settings = match keeps_lines {
            true => format!("{}\n\n{}", self.sources.text.trim_end(), text_of(added)),
            false => text_of(self.settings.clone()),
        };

        let open = self.description.adoption.as_ref().filter(|it| !it.closes_lines(&self.settings));
        let line =
            |member: &Member| open.and_then(|it| it.open_lines.get(&member.id).cloned()).unwrap_or(member.address());
        let servers = self.description.members.iter().map(|member| format!("server.{}={}\n", member.id, line(member)));
        settings + &String::from_iter(servers)
    }

    /// Before stage 2, the commands must also work with members that know nothing of `setup`.
    fn environment(&self, servers_ca: &str) -> String {
        let (jaas, path) = (self.description.host_file(JAAS), |name| self.description.host_file(name));
        let client = flags(Some(&jaas), &tls_properties(&path(HOST_KEY), &path(servers_ca)));
        let is_named_localhost = self.settings.get("ssl.keyStore.location") == Some(&path(HOST_KEY));
        let backup =
            address(if is_named_localhost { "localhost" } else { &self.member.host }, self.sources.client_port);

        let values = [flags(Some(&jaas), &[]), client, backup].map(|value| quote(&value));
        let mut variables = Items::from_iter(OWN_VARIABLES.map(String::from).into_iter().zip(values));
        if let Some(adoption) = self.description.adoption.as_ref().filter(|it| it.stage < 2) {
            for name in &OWN_VARIABLES[1..] {
                variables.remove(*name);
                variables.extend(adoption.variables.get(*name).map(|value| ((*name).into(), value.clone())));
            }
        }
        variables.iter().chain(&self.sources.variables).map(|(name, value)| format!("{name}={value}\n")).collect()
    }

    fn jaas(&self) -> String {
        let Sources { logins, people, adopted_logins, settings, .. } = self.sources;
        let mut users = logins.clone();
        users.extend(people.clone().into_iter().filter(|_| confinement::requires_sasl(settings)));

        let section = self.settings.get("sasl.serverconfig").map_or(logins::SERVER, String::as_str);
        let administrator = self.description.administrator();
        logins::of_server(section, &users, adopted_logins) + &logins::of_client(administrator, &logins[administrator])
    }

    fn files(&self) -> Files {
        let HostBundle { member, description, sources, .. } = *self;
        let quorum_cas = if description.is_being_adopted() { &[MEMBERS, ADOPTED_MEMBERS][..] } else { &[MEMBERS] };
        let members_ca = sources.trust(quorum_cas);
        let servers_ca = Some(sources.servers_ca()).filter(|text| *text != members_ca);
        let secret = rotation::for_bundles(&sources.session_secret);
        let readers = self.digests(true).map(|digest| format!("\nread / digest:{digest}\n"));

        let mut files = vec![
            (ZOO_CFG, self.zoo_cfg()),
            (MYID, format!("{}\n", member.id)),
            (ENVIRONMENT, self.environment(if servers_ca.is_some() { SERVERS_CA } else { MEMBERS_CA })),
            (HOST_KEY, sources.keys[&of_member(member)].clone()),
            (MEMBERS_CA, members_ca),
            (CLIENT_PORT_CA, sources.trust(&[MEMBERS, CLIENTS, PEOPLE, OUTSIDE, ADOPTED_CLIENTS])),
            (METRICS_CA, sources.trust(&[METRICS])),
            (JAAS, self.jaas()),
            (SESSION_SECRET, description.adoption.as_ref().map_or(secret.clone(), |it| it.session_secret(&secret))),
            (SUPER_AUTH, format!("digest:{}\n", self.super_login())),
            (RULES, sources.rules.clone() + &String::from_iter(readers)),
        ];
        files.extend(servers_ca.map(|text| (SERVERS_CA, text)));
        files.extend(self.signed.map(|pem| (CLIENT_PORT_KEY, pem.clone())));
        files.extend((!description.people.is_empty()).then(|| (ADMIN_CA, sources.trust(&[MEMBERS, PEOPLE]))));

        files.push((MANIFEST, to_json(&self.manifest(&files))));
        files
    }

    fn manifest(&self, files: &Files) -> Manifest {
        let applications = || self.description.applications.iter().map(|(name, its)| (name.clone(), its));
        Manifest {
            format: FORMAT,
            ensemble: self.description.ensemble.clone(),
            serial: self.description.serial,
            host: self.member.host.clone(),
            subtrees: applications().map(|(name, its)| (name, its.subtree.clone())).collect(),
            subjects: applications().map(|(name, its)| (name, its.subjects().collect())).collect(),
            own_znodes: applications().map(|(name, its)| (name, its.own_znodes.clone())).collect(),
            shares: applications().map(|(name, its)| (name, its.shares.clone())).collect(),
            adopted: self.description.adoption.clone(),
            is_rotating: rotation::step(&self.sources.session_secret).is_some(),
            checksums: files.iter().map(|(name, text)| ((*name).into(), checksum(text))).collect(),
        }
    }
}

pub(super) fn tls_properties(key_store: &str, trust_store: &str) -> Vec<String> {
    vec![
        "zookeeper.client.secure=true".into(),
        format!("zookeeper.ssl.keyStore.location={key_store}"),
        format!("zookeeper.ssl.trustStore.location={trust_store}"),
    ]
}

/// JVM flags for a JAAS file, and for the properties.
pub(super) fn flags(jaas_file: Option<&str>, properties: &[String]) -> String {
    let all = jaas_file.map(|file| format!("{}={file}", jaas::PROPERTY)).into_iter().chain(properties.iter().cloned());
    Vec::from_iter(all.map(|property| format!("-D{property}"))).join(" ")
}
