//! `oxkeeper setup adopt`: reads the configuration of the member that runs on this host, and derives the first files of
//! a setup directory from it. It changes nothing on the host.

use std::collections::BTreeSet;
use std::path::Path;

use openssl::x509::X509;

use super::adoption::Adoption;
use super::bundles::{self, ADMINISTRATOR, CONFIG_DIR, COPIED, ENVIRONMENT, RULES, SUPER_AUTH, ZOO_CFG};
use super::description::{Description, Member, parse_host};
use super::files::{self, failed};
use super::plan::{Configuration, Items};
use super::sources::{self, ADOPTED_CLIENTS, ADOPTED_LOGINS, ADOPTED_MEMBERS, ADOPTED_SERVERS, SESSION_SECRET};
use super::{Failure, certificates, logins};
use crate::commands::environment_file::quote;
use crate::commands::installation::service_environment;
use crate::commands::tools::in_use;
use crate::commands::tools::preflight::{java_properties, own_properties};
use crate::config::jaas::Sections;
use crate::config::{Config, Ensemble, Properties, Property, SystemProperties, shell_quote};
use crate::disk::Dirs;
use crate::security::tls::Settings;
use crate::security::{jaas, session_secret};
use crate::wire::proto::session::NO_SECRET;

/// The description of the adopted ensemble, and the other files with which its directory begins.
pub(super) struct Adopted {
    pub description: Description,
    pub files: Vec<(String, String)>,
    pub notes: Vec<String>,
}

pub(super) fn read(file: &Path) -> Result<Adopted, Failure> {
    let file = &std::path::absolute(file).map_err(|error| failed(file, error))?;
    let (config, system) = running_member(file)?;
    adopt(file, &config, &system, service_environment(file).quoted(), CONFIG_DIR.as_ref())
}

/// Only a running server shows its system properties.
fn running_member(file: &Path) -> Result<(Config, SystemProperties), Failure> {
    let load = |system: &SystemProperties| Config::load(file, system).map_err(|error| Failure::new(error.to_string()));
    let text =
        files::read(file)?.ok_or_else(|| failed(file, "the file is missing. Name the zoo.cfg of a running member"))?;
    let settings = Configuration::of(files::settings(file, &text)?).settings;

    let dir = |key: &str| settings.get(key).filter(|dir| !dir.is_empty()).map(Path::new);
    let data_dir = dir("dataDir").ok_or_else(|| failed(file, "dataDir is not set"))?;
    let dirs = Dirs::new(data_dir, dir("dataLogDir"));
    if in_use::evidence(&dirs).is_none() {
        let why = "no server runs on its dataDir. As root, name the zoo.cfg of the member that runs on this host";
        return Err(failed(file, why));
    }

    let system = system_properties(file, &dirs);
    Ok((load(&system)?, system))
}

/// Those of the Java server that runs on these directories, or else those that Oxkeeper gets.
pub(super) fn system_properties(file: &Path, dirs: &Dirs) -> SystemProperties {
    java_properties(dirs).map_or_else(|| own_properties(file, &[]), |(_, system)| system)
}

pub(super) fn adopt(
    file: &Path,
    config: &Config,
    system: &SystemProperties,
    variables: Items,
    config_dir: &Path,
) -> Result<Adopted, Failure> {
    let refuse = |why: String| failed(file, format!("setup cannot take over this ensemble, because {why}"));
    obstacle(config).map_or(Ok(()), |why| Err(refuse(why.into())))?;
    let sections = sections(config).map_err(refuse)?;
    let secret = secret(config).map_err(refuse)?;

    let text = files::read(file)?.unwrap_or_default();
    let file_settings = Configuration::of(files::settings(file, &text)?).settings;
    let (option_settings, flags) = options(config, system, &file_settings);
    let has_admin = logins::adopted_password(&sections, ADMINISTRATOR).is_some();
    let has_own_files = COPIED.iter().any(|name| *name != SUPER_AUTH && config_dir.join(name).exists());

    let lines = config.more.ensemble.members.values().filter(|member| member.client.is_some());
    let adoption = Adoption {
        stage: 1,
        source: file.into(),
        file_settings,
        option_settings,
        variables,
        open_lines: lines.filter_map(|it| Some((it.id.try_into().ok()?, it.to_string()))).collect(),
        needs_secret: secret.is_none(),
        administrator: if has_admin { "oxkeeper-admin" } else { ADMINISTRATOR }.into(),
        prefix: if has_own_files { "setup-" } else { "" }.into(),
    };
    let members = members(&config.more.ensemble).map_err(refuse)?;

    let (settings, notes) = final_settings(config, &adoption)?;
    sources::check_settings(file, &settings, &Properties::default())
        .map_err(|it| Failure::new(format!("{}. {CORRECT_FIRST}", it.text)))?;

    let mut first_files = vec![(ZOO_CFG.to_owned(), settings), (ENVIRONMENT.into(), flags)];
    first_files.extend((!sections.is_empty()).then(|| (ADOPTED_LOGINS.into(), logins::render(&sections))));
    first_files.extend(secret.map(|text| (SESSION_SECRET.into(), text)));
    let rules = config.confinement_file.as_deref().map(files::read).transpose()?.flatten();
    first_files.extend(rules.map(|text| (RULES.into(), text)));
    first_files.extend(authorities(config).map_err(|why| failed(file, why))?);

    Ok(Adopted { description: Description::adopted(members, adoption), files: first_files, notes })
}

const CORRECT_FIRST: &str = "Correct that on all members first";

fn serves_tls(config: &Config) -> bool {
    config.secure_client_port.is_some() || config.client_port_unification
}

/// Completes the sentence "setup cannot take over this ensemble, because".
fn obstacle(config: &Config) -> Option<&'static str> {
    let has_two_way_stores = [
        &config.ssl_server_trust_store_location,
        &config.ssl_quorum_server_trust_store_location,
        &config.ssl_quorum_client_key_store_location,
    ];
    let refuses_sasl = config.enforce_auth_enabled && config.enforce_auth_schemes.iter().all(|it| it != "sasl");

    let obstacles = [
        (
            !config.is_quorum(),
            "this file has no ensemble. Name the zoo.cfg of the running member, or add members first",
        ),
        (config.setup_stage.is_some(), "it has been adopted already. Use its setup directory"),
        (config.more.ensemble.is_hierarchical(), "it has groups and weights, which a bundle cannot hold"),
        (!config.digest_auth_enabled, "the scheme digest is off, and the super user needs it"),
        (refuses_sasl, "enforce.auth.schemes lacks sasl, with which the commands log in. Add it first"),
        (
            serves_tls(config) && (config.ssl_crl || config.ssl_ocsp)
                || config.ssl_quorum && (config.ssl_quorum_crl || config.ssl_quorum_ocsp),
            "it checks certificates for revocation, and the CAs of setup publish no lists",
        ),
        (has_two_way_stores.iter().any(|it| it.is_some()), "it has separate TLS stores for the two directions"),
    ];
    obstacles.into_iter().find(|(applies, _)| *applies).map(|(_, why)| why)
}

fn members(ensemble: &Ensemble) -> Result<Vec<Member>, String> {
    let mut members = Vec::<Member>::new();
    for (id, line) in &ensemble.members {
        let [address] = &line.addresses[..] else { return Err(format!("server.{id} has several addresses")) };
        let host = parse_host(address.host.as_str()).map_err(|_| {
            format!(
                "the line server.{id} names no host that the others can reach. Write its name there, and set \
                 quorumListenOnAllIPs=true if it must listen on all addresses"
            )
        })?;
        if members.iter().any(|other| other.host.eq_ignore_ascii_case(&host)) {
            return Err(format!("{host} has several members, and a host can have only one bundle"));
        }

        let id = u8::try_from(*id).map_err(|_| format!("the id of server.{id} is not between 0 and 255"))?;
        let closed = crate::config::Member { client: None, ..line.clone() };
        members.push(Member { id, host, alt_names: Vec::new(), line: Some(closed.to_string()) });
    }
    Ok(members)
}

/// The sections of the JAAS file that the server uses. That of the clients gets the name `Server`.
fn sections(config: &Config) -> Result<Sections, String> {
    let mut names = vec![(&config.sasl_server_config, logins::SERVER, "clients")];
    if config.quorum_auth_enable_sasl {
        let of_members = [&config.quorum_auth_server_login_context, &config.quorum_auth_learner_login_context];
        names.extend(of_members.map(|name| (name, name.as_str(), "members")));
    }

    let mut sections = Sections::new();
    for (name, new_name, users) in names {
        let Some(modules) = jaas::section_with_warnings(config, name, &mut Vec::new())? else { continue };
        if jaas::kerberos(&modules).is_some() {
            return Err(format!("its {users} log in with Kerberos. See docs/reference/security.md"));
        }
        sections.insert(new_name.into(), modules);
    }
    Ok(sections)
}

/// The text of the members' session secret, if they have one.
fn secret(config: &Config) -> Result<Option<String>, String> {
    let (passwords, _) = session_secret::load(config)?;
    let Some(file) = config.session_secret_file.as_ref().filter(|_| passwords.has_secret()) else { return Ok(None) };

    match &passwords.names()[..] {
        [name] if name != NO_SECRET => files::read(file).map_err(|failure| failure.text),
        _ => Err(format!("{} has several secrets. Finish that change first", file.display())),
    }
}

fn is_valid_line(key: &str, value: &str) -> bool {
    let entries = vec![Property { key: key.into(), value: value.into(), line: 1 }];
    Config::check_lines(&Properties { entries, replaced: Vec::new() }, &Properties::default()).is_ok()
}

/// Sorts the system properties that have an effect into keys for zoo.cfg, and an environment file with the others.
fn options(config: &Config, system: &SystemProperties, file_settings: &Items) -> (Items, String) {
    let known = Vec::from_iter(config.shown_properties().into_iter().map(|(name, _)| name));
    let (mut settings, mut flags) = (Items::new(), Vec::new());

    for (name, property) in system.iter().filter(|(name, _)| *name != jaas::PROPERTY) {
        let key = name.strip_prefix("zookeeper.");
        if key.is_some_and(|key| file_settings.contains_key(key) || config.more.unknown.contains_key(key)) {
            continue;
        }

        let is_provider = key.is_some_and(|key| key.starts_with("authProvider."));
        if is_provider || known.iter().any(|known| known == name) {
            match key.filter(|key| is_valid_line(key, &property.value)) {
                Some(key) => _ = settings.insert(key.into(), property.value.clone()),
                None => flags.push(format!("-D{name}={}", shell_quote(&property.value))),
            }
        }
    }
    (settings, format!("# Further variables for /etc/default/oxkeeper.\nSERVER_JVMFLAGS={}\n", quote(&flags.join(" "))))
}

/// The text of the directory's zoo.cfg, and notes on the keys that it lacks.
fn final_settings(config: &Config, adoption: &Adoption) -> Result<(String, Vec<String>), Failure> {
    let new = bundles::SETTINGS.replace(&format!("{CONFIG_DIR}/"), &format!("{CONFIG_DIR}/{}", adoption.prefix));
    let new = Configuration::of(files::settings(ZOO_CFG.as_ref(), &new)?).settings;

    let mut settings = adoption.final_settings(new, serves_tls(config));
    settings.extend(config.secure_client_port.map(|port| ("secureClientPort".into(), port.to_string())));

    let unknown = settings.extract_if(.., |key, _| config.more.unknown.contains_key(key));
    let notes =
        unknown.map(|(key, _)| format!("warning: {key} is left out, because it has no effect on Oxkeeper")).collect();

    let text = Configuration { settings, membership: Items::new() }.text();
    Ok((format!("# The settings of all members at stage 3. The earlier stages hold some of them back.\n{text}"), notes))
}

/// The files with the certificates that the ensemble and its clients trust now.
fn authorities(config: &Config) -> Result<Vec<(String, String)>, crate::security::tls::Flaw> {
    let mut found = Vec::new();
    if config.ssl_quorum {
        found.push((ADOPTED_MEMBERS, Settings::of_members(config).trusted_certificates()?));
    }
    if serves_tls(config) {
        let port = Settings::of_clients(config);
        let trusted = port.trusted_certificates()?;
        let issuers = [&found.first().map(|(_, of_members)| of_members.clone()).unwrap_or_default(), &trusted];
        let servers = issuers.into_iter().flatten().cloned().chain(port.own_chain()?.pop());
        found.extend([(ADOPTED_SERVERS, servers.collect()), (ADOPTED_CLIENTS, trusted)]);
    }

    let pem =
        |all: Vec<X509>| String::from_iter(BTreeSet::from_iter(all.iter().flat_map(|it| certificates::to_pem(it))));
    Ok(found
        .into_iter()
        .filter(|(_, all)| !all.is_empty())
        .map(|(name, all)| (sources::ca_file(name), pem(all)))
        .collect())
}
