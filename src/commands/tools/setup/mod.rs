//! `oxkeeper setup`: keeps a directory that describes a secured ensemble, writes a bundle of files for each host and
//! client from it, and installs a bundle on its host.
//!
//! Must not use the network. `description` says what the ensemble has, `directory` keeps it with its `sources`, `bundles` and
//! `client_bundles` derive the files, `plan` decides what a host takes of a bundle, and `install` carries that out behind
//! its `guards`. `adopt` begins a directory from a running member, whose stages are in `adoption`. `installed` reads a host's
//! record for the commands that act on the running ensemble.

mod adopt;
mod adoption;
mod bundles;
mod certificates;
mod client_bundles;
mod confinement;
mod description;
mod directory;
mod files;
mod guards;
mod host_files;
mod install;
mod installed;
mod listing;
mod logins;
mod outside;
mod plan;
mod rotation;
mod sources;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io::Write;
use std::path::PathBuf;

use serde_json::json;

use super::output::{Failure, Output};
use crate::commands::installation::{default_config, parse_path};
use crate::config::{ConfinementMode, shell_quote};
use crate::survey::LAST_STAGE;
use crate::wire::printable;
use description::{
    Description, KAFKA_SUBTREE, KAFKA_ZNODES, parse_application, parse_host, parse_location, parse_subtree,
};
use directory::Directory;

pub(crate) use adoption::after_stage;
pub(crate) use description::Share;
pub(crate) use guards::Members;
pub(crate) use installed::{Installed, Tenant};

const DAYS_DEFAULT: u16 = 365;
const TRUST_FIRST: &str = "if the ensemble runs, first update the members, and give the applications their new files";

/// The arguments of `setup` without a subcommand.
#[derive(Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(crate) struct Create {
    /// The members' host names or IP addresses. Without any, write the bundles again from the directory
    #[arg(value_name = "HOST", value_parser = parse_host, value_delimiter = ',')]
    hosts: Vec<String>,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// On a running member, create the directory from its configuration. This changes nothing there
    ///
    /// The bundles then lead its ensemble, of Java or Oxkeeper members, through three stages to the state of a new one.
    Adopt(Adopt),
    /// Write the bundles for the next stage of an adopted ensemble, or for the one before
    Stage(Stage),
    /// On a member's host, install its bundle. This starts nothing
    ///
    /// It keeps the data, the server list of a member that has run, and changes that were made on this host. It refuses
    /// a bundle that is older than the installed one.
    Install(install::Args),
    /// Write the bundle of a further member, or forget a member
    Member(Member),
    /// Give an application a certificate, a login and a subtree, share znodes with it, or remove it
    Application(Application),
    /// Give a person a login for the commands and the web page, or remove it
    Person(Person),
    /// Write a certificate, a scrape job and the alert rules for Prometheus
    Prometheus(Prometheus),
    /// Issue new certificates for all members and clients, from the same CAs
    Renew(Renew),
    /// Take a step of the rotation of the session secret
    Rotate(Rotate),
    /// Have an outside CA sign the certificates of the client port, and write the requests for it
    Ca(Ca),
    /// Take the certificates that the outside CA has signed
    Signed(Signed),
    /// Show the members, applications, people and CAs, and when their certificates expire
    List(Common),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Adopt {
    /// The configuration of the member that runs on this host [default: the installed zoo.cfg]
    #[arg(default_value_os_t = default_config(), hide_default_value = true, value_parser = parse_path, value_name = "zoo.cfg")]
    file: PathBuf,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Stage {
    /// 0: the original settings, 1: a TLS port for clients, 2: TLS between members, 3: no plaintext, and confinement
    #[arg(value_parser = clap::value_parser!(u16).range(..=i64::from(LAST_STAGE)))]
    number: u16,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Person {
    /// The name of the login
    #[arg(value_parser = parse_application)]
    name: String,
    /// Let this person see the ensemble and every znode, but change nothing. Otherwise the login is a super user
    #[arg(long)]
    read_only: bool,
    /// Block the certificate for good, and delete the login and its files
    #[arg(long, conflicts_with = "read_only")]
    remove: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Rotate {
    /// 1: accept a new secret, 2: use it, 3: drop the old one
    #[arg(value_parser = clap::value_parser!(u8).range(1..=3))]
    step: u8,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Ca {
    /// The CA's certificate in PEM format
    file: PathBuf,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Signed {
    /// Files in PEM format, with the certificates and any intermediate CAs
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(crate) struct Common {
    /// The directory that describes the ensemble
    #[arg(long, default_value = "ensemble")]
    dir: PathBuf,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Member {
    /// Its host name or IP address
    #[arg(value_parser = parse_host)]
    host: String,
    /// A further name or IP address for its certificate. Can be repeated
    #[arg(long, value_name = "NAME", value_parser = parse_host)]
    alt_name: Vec<String>,
    /// Delete its bundle, and omit it from the others. This does not remove it from the running ensemble
    #[arg(long, conflicts_with = "alt_name")]
    remove: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Application {
    /// Its name, which is also its SASL user
    #[arg(value_parser = parse_application)]
    name: String,
    /// The znode that it owns [default: /NAME]
    #[arg(long, value_name = "PATH", value_parser = parse_subtree)]
    subtree: Option<String>,
    /// A further subtree of its own, which it creates by itself. Can be repeated
    #[arg(long, value_name = "PATH", value_parser = parse_subtree)]
    own: Vec<String>,
    /// Give it all top-level znodes of a Kafka cluster that has no chroot
    #[arg(long, conflicts_with = "subtree")]
    kafka_without_chroot: bool,
    /// Where its files will be on its hosts [default: /etc/zookeeper-NAME]
    #[arg(long, value_name = "DIR", value_parser = parse_location)]
    location: Option<String>,
    /// Let it also read this part of another application's subtree. Can be repeated
    #[arg(long, value_name = "PATH", value_parser = parse_subtree)]
    read: Vec<String>,
    /// Let it also read and write this part of another application's subtree. Can be repeated
    #[arg(long, value_name = "PATH", value_parser = parse_subtree)]
    write: Vec<String>,
    /// Withdraw an earlier --read or --write of this path. Can be repeated
    #[arg(long, value_name = "PATH", value_parser = parse_subtree)]
    unshare: Vec<String>,
    /// Block its certificate for good, and delete its login and its files. Its znodes stay
    #[arg(long, conflicts_with_all = ["subtree", "own", "kafka_without_chroot", "location", "read", "write", "unshare"])]
    remove: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Prometheus {
    /// Where the files will be on the host of Prometheus [default: /etc/prometheus/oxkeeper]
    #[arg(long, value_name = "DIR", value_parser = parse_location)]
    location: Option<String>,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Renew {
    /// How long the new certificates are valid
    #[arg(long, default_value_t = DAYS_DEFAULT, value_parser = clap::value_parser!(u16).range(1..=3650))]
    days: u16,
    #[command(flatten)]
    common: Common,
}

/// Creates the directory, or brings its bundles up to date.
pub(crate) fn create(args: &Create, out: &mut Output) -> Result<u8, Failure> {
    if let Some(command) = mistyped_command(&args.hosts) {
        let why =
            format!("{} looks like a mistyped setup {command}. If it is a host, give its full name", args.hosts[0]);
        return Err(Failure::with_code(2, why));
    }

    let dir = &args.common.dir;
    let directory = if args.hosts.is_empty() { Directory::open(dir)? } else { Directory::create(dir, &args.hosts)? };
    let count = directory.description.members.len();

    let mut notes = Vec::new();
    if directory.is_new() {
        notes.push(format!(
            "{} holds the CAs and all passwords: keep it private, and keep a copy. Copy each bundle to its host, and run \
             oxkeeper setup install there",
            dir.display()
        ));
    }
    if directory.is_new() && count < 3 {
        notes.push("warning: an ensemble with fewer than three members stops when one fails".into());
    }
    for host in directory.description.members.iter().map(|member| &member.host) {
        if !args.hosts.is_empty() && !args.hosts.iter().any(|named| named.eq_ignore_ascii_case(host)) {
            notes.push(format!("{host} keeps its bundle. To delete it, run oxkeeper setup member {host} --remove"));
        }
    }
    publish(directory, &args.common, notes, out)
}

/// `setup instal zk1` must not create an ensemble of two hosts.
fn mistyped_command(hosts: &[String]) -> Option<&'static str> {
    let ([first] | [first, _]) = hosts else { return None };
    let resembles = |command: &&str| strsim::damerau_levenshtein(first, command) <= 1;
    let mut commands =
        "adopt stage install member application app person prometheus renew rotate signed list apply".split(' ');
    let found = commands.find(resembles).filter(|_| first.chars().all(|c| c.is_ascii_alphabetic()))?;
    Some(if found == "app" { "application" } else { found })
}

pub(crate) fn run(command: &Command, members: &dyn Members, out: &mut Output) -> Result<u8, Failure> {
    let mut change = |common: &Common, change: &dyn Fn(&mut Directory) -> Result<Vec<String>, Failure>| {
        let mut directory = Directory::open(&common.dir)?;
        let notes = change(&mut directory)?;
        publish(directory, common, notes, out)
    };

    match command {
        Command::Install(args) => install::run(args, members, out),
        Command::Adopt(args) => adopt(args, out),
        Command::List(common) => list(common, out),
        Command::Stage(args) => change(&args.common, &|it| stage(args.number, &mut it.description)),
        Command::Member(args) => change(&args.common, &|it| Ok(vec![member(args, &mut it.description)?])),
        Command::Application(args) => change(&args.common, &|it| application(args, &mut it.description)),
        Command::Person(args) => change(&args.common, &|it| Ok(vec![person(args, it)?])),
        Command::Prometheus(args) => {
            change(&args.common, &|it| Ok(vec![it.description.admit_prometheus(args.location.as_deref())]))
        }
        Command::Renew(args) => change(&args.common, &|it| Ok(vec![it.renew(args.days)?])),
        Command::Rotate(args) => change(&args.common, &|it| Ok(vec![it.rotate(args.step)?])),
        Command::Ca(args) => {
            change(&args.common, &|it| it.trust_outside(&args.file).map(|()| vec![TRUST_FIRST.into()]))
        }
        Command::Signed(args) => change(&args.common, &|it| it.take_signed(&args.files)),
    }
}

fn adopt(args: &Adopt, out: &mut Output) -> Result<u8, Failure> {
    let mut adopted = adopt::read(&args.file)?;
    let directory = Directory::adopt(&args.common.dir, &adopted)?;

    adopted.notes.push(format!(
        "{} holds the CAs and all passwords: move it off this host, keep it private, and keep a copy",
        args.common.dir.display()
    ));
    publish(directory, &args.common, adopted.notes, out)
}

fn list(common: &Common, out: &mut Output) -> Result<u8, Failure> {
    let directory = Directory::open(&common.dir)?;
    let (rows, notes) = (listing::rows(&directory)?, standing_notes(&directory)?);

    if common.json {
        let fields = json!({"certificates": rows, "stage": directory.description.stage(), "notes": notes});
        writeln!(out, "{}", printable::json(&fields))?;
    } else {
        writeln!(out, "{}", [vec![listing::table(&rows)], notes].concat().join("\n"))?;
    }
    Ok(0)
}

/// The other stages have their note among the standing ones.
fn stage(number: u16, description: &mut Description) -> Result<Vec<String>, Failure> {
    description.set_stage(number)?;
    Ok(Vec::from_iter((number == LAST_STAGE).then(|| adoption::next_step(number))))
}

fn person(args: &Person, directory: &mut Directory) -> Result<String, Failure> {
    let name = &args.name;
    if args.remove {
        return Ok(match directory.description.remove_person(name) {
            true => format!("the login of {name} ends once the members have reloaded their new bundles"),
            false => format!("there is no person {name}"),
        });
    }

    let settings = directory.description.stage_settings(&directory.settings()?.1);
    if args.read_only && confinement::mode(&settings) != ConfinementMode::Enforce {
        return Err(Failure::new(
            "the members do not enforce confinement yet, so a reader could change every open znode",
        ));
    }
    if logins::adopted_password(&directory.adopted_logins()?, name).is_some() {
        return Err(Failure::new(format!("{name} is the name of an adopted login; choose another")));
    }

    directory.description.add_person(name, args.read_only)?;
    Ok(format!("the login of {name} works once the members have reloaded their new bundles"))
}

fn member(args: &Member, description: &mut Description) -> Result<String, Failure> {
    let host = &args.host;
    if args.remove {
        return Ok(match description.remove_member(host)? {
            Some(id) => {
                format!("{host} has no bundle now. If server.{id} is still a member, run oxkeeper member remove {id}")
            }
            None => format!("{host} has no bundle"),
        });
    }

    let member = description.add_member(host, &args.alt_name)?;
    Ok(format!(
        "{host} is server.{id}. If it is not a member yet, start it and run oxkeeper member add {id} {}",
        shell_quote(&member.address()),
        id = member.id
    ))
}

fn application(args: &Application, description: &mut Description) -> Result<Vec<String>, Failure> {
    let name = &args.name;
    if args.remove {
        return Ok(vec![match description.remove_application(name) {
            true => {
                format!("{name} loses its access once the members have reloaded their new bundles. Its znodes stay")
            }
            false => format!("there is no application {name}"),
        }]);
    }

    let known = description.applications.get(name).map(|its| &its.shares);
    let unknown = args.unshare.iter().find(|path| !known.is_some_and(|shares| shares.contains_key(*path)));
    let mut notes = Vec::from_iter(unknown.map(|path| format!("warning: {name} has no share {}", shell_quote(path))));

    let subtree = if args.kafka_without_chroot { Some(KAFKA_SUBTREE) } else { args.subtree.as_deref() };
    let added = description.add_application(name, subtree, args.location.as_deref())?;
    let of_kafka = KAFKA_ZNODES.into_iter().filter(|_| args.kafka_without_chroot).map(String::from);
    description.add_own_znodes(name, &Vec::from_iter(of_kafka.chain(args.own.clone())))?;

    let changes = [(&args.read, Some(Share::Read)), (&args.write, Some(Share::Write)), (&args.unshare, None)];
    let mut named = BTreeSet::new();
    for (paths, share) in changes {
        for path in BTreeSet::from_iter(paths) {
            if !named.insert(path) {
                return Err(Failure::with_code(2, format!("give {path} to only one of --read, --write and --unshare")));
            }
            description.share(name, path, share)?;
        }
    }

    notes.extend(description.shares_of(name));
    let next = match description.is_being_adopted() {
        true => "They work once the members have their new bundles, at stage 2".into(),
        false => format!(
            "Once the members have their new bundles, oxkeeper setup apply creates {}",
            shell_quote(&added.subtree)
        ),
    };
    notes.push(format!("the files of {name} belong in {}. {next}", added.location));
    Ok(notes)
}

/// What is left to do in a directory, whatever the command.
fn standing_notes(directory: &Directory) -> Result<Vec<String>, Failure> {
    let (_, settings, mut notes) = directory.settings()?;
    notes.extend(confinement::advice(&settings));

    let request = |file: PathBuf| format!("have {} signed, and run oxkeeper setup signed FILE", file.display());
    notes.extend(directory.open_requests().into_iter().map(request));
    notes.extend(directory.description.stage().filter(|stage| *stage < LAST_STAGE).map(adoption::next_step));
    Ok(notes)
}

/// Writes the bundles, and prints those that have changed.
fn publish(mut directory: Directory, common: &Common, mut notes: Vec<String>, out: &mut Output) -> Result<u8, Failure> {
    let changed = directory.publish()?;
    notes.extend(standing_notes(&directory)?);
    let changed = Vec::from_iter(changed.iter().map(|bundle| common.dir.join(bundle).display().to_string()));
    if common.json {
        writeln!(out, "{}", printable::json(&json!({"changed": changed, "notes": notes})))?;
        return Ok(0);
    }

    if changed.is_empty() {
        writeln!(out, "the bundles are up to date")?;
    }
    for bundle in changed {
        writeln!(out, "wrote {bundle}")?;
    }
    for note in notes {
        writeln!(out, "{note}")?;
    }
    Ok(0)
}
