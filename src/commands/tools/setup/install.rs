//! `oxkeeper setup install`: puts a bundle's files in place on its host, and prepares the data directory. It checks
//! everything before it writes anything, and starts nothing. Must not depend on `directory`.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::adoption::{CLIENT_PORT, OwnSettings};
use super::bundles::{
    CLIENT_PORT_KEY, CONFIG_DIR, COPIED, ENVIRONMENT, HOST_KEY, MANIFEST, MYID, Manifest, RULES, SESSION_SECRET,
    SUPER_AUTH, ZOO_CFG,
};
use super::confinement::{self, REQUIRES_SASL, requires_sasl};
use super::description::check_format;
use super::files::{self, Access, PRIVATE, PUBLIC, checksum, failed};
use super::guards::{self, Demands, Members};
use super::host_files::{create_data_dirs, data_dirs, has_data, open_installed, read_installed, write_for_server};
use super::plan::{Configuration, Differences, Items};
use super::{Failure, Output, adopt, certificates};
use crate::commands::environment_file::EnvironmentFile;
use crate::commands::installation::{SERVICE_ENVIRONMENT, is_unit_config, unit_user};
use crate::commands::own_server::is_on_this_host;
use crate::commands::tools::user::User;
use crate::config::{ConfinementMode, sample};
use crate::disk::Dirs;
use crate::security::auth::session_password::Passwords;

/// Only root can write here, unlike in the directory of zoo.cfg.
pub(super) const RECORD_DIR: &str = "/etc/oxkeeper";
/// Lets an empty member vote at its next start.
const MARKER: &str = "initialize";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The copy of this host's directory from ensemble/hosts
    pub(super) bundle: PathBuf,
    /// Let this member begin an empty tree. Only for the first start of an ensemble, never for a replacement
    #[arg(long)]
    pub(super) new_ensemble: bool,
    /// Replace files and settings of this host that conflict with the bundle. Copies stay in /etc/oxkeeper/replaced
    #[arg(long)]
    pub(super) replace: bool,
    /// Install it although the running members or their clients are not ready for its stage, secret or certificate
    #[arg(long)]
    pub(super) force: bool,
    /// Print one JSON object
    #[arg(long)]
    pub(super) json: bool,
}

/// Where a host has its files.
pub(super) struct Host {
    pub config_dir: PathBuf,
    pub record_dir: PathBuf,
    pub environment: PathBuf,
    /// The group of the server's user.
    pub group: u32,
}

/// What a bundle holds, without its secrets. A host keeps that of the bundle that it has installed last.
#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    pub manifest: Manifest,
    pub settings: Items,
    variables: Items,
    /// On an adopted host.
    #[serde(default)]
    own: OwnSettings,
}

struct Bundle {
    record: Record,
    configuration: Configuration,
    texts: BTreeMap<&'static str, String>,
}

/// What an installation does.
#[derive(Default)]
struct Plan {
    writes: Vec<(PathBuf, String, Access)>,
    /// The host's own changes, which stay.
    kept: Vec<String>,
    /// What differs from the bundle, with the file that has it.
    conflicts: Vec<(String, PathBuf)>,
    /// The zoo.cfg that an adoption replaces.
    original: Option<PathBuf>,
}

#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub host: String,
    pub id: String,
    pub changed: Vec<String>,
    pub kept: Vec<String>,
    /// `kept`, `new` or `from the leader`.
    pub data: &'static str,
    /// The stage of an adoption that begins with this bundle.
    pub new_stage: Option<u16>,
    pub warnings: Vec<String>,
}

pub(super) fn run(args: &Args, members: &dyn Members, out: &mut Output) -> Result<u8, Failure> {
    let mut report = install(args, &Host::this()?, members)?;
    // A new host has no record that would show a mistake. Its name may also be assigned later, so this is no refusal.
    if report.data != "kept" && !is_on_this_host(&report.host) {
        report.warnings.push(format!(
            "{} does not lead to this host. If this is another host's bundle, install the right one with --replace",
            report.host
        ));
    }

    if args.json {
        writeln!(out, "{}", json!(report))?;
        return Ok(0);
    }

    for file in &report.changed {
        writeln!(out, "wrote {file}")?;
    }
    for item in &report.kept {
        writeln!(out, "kept {item}, which was changed on this host")?;
    }
    for warning in &report.warnings {
        writeln!(out, "warning: {warning}")?;
    }
    let next = match report.data {
        "new" => "At its next start, it begins an empty tree",
        "kept" if report.new_stage.is_some() => {
            "It begins another stage. Once all members have their bundles, restart them in turn, and run oxkeeper setup apply"
        }
        "kept" if report.changed.is_empty() => "Nothing has changed",
        "kept" => "Once all members have their bundles, run oxkeeper setup apply",
        _ => "It has no data, and will wait for a leader. Only a new ensemble needs --new-ensemble",
    };
    writeln!(out, "installed the bundle of {} (server.{}). {next}", report.host, report.id)?;
    Ok(0)
}

impl Host {
    fn this() -> Result<Host, Failure> {
        if !rustix::process::geteuid().is_root() {
            return Err(Failure::new("only root can install a bundle"));
        }
        let (config_dir, name) = (PathBuf::from(CONFIG_DIR), unit_user());
        if name.is_some() && !is_unit_config(&config_dir.join(ZOO_CFG)) {
            return Err(Failure::new(format!(
                "the service does not read {CONFIG_DIR}/{ZOO_CFG}, so it would ignore the bundle. See the last ExecStart \
                 of systemctl cat oxkeeper"
            )));
        }

        let name = name.unwrap_or_else(|| "zookeeper".into());
        let user = User::parse(&name).ok().filter(|_| config_dir.is_dir());
        let missing =
            || Failure::new(format!("the user {name} or {CONFIG_DIR} is missing; install Oxkeeper's package first"));
        let group = user.ok_or_else(missing)?.group();
        Ok(Host { config_dir, record_dir: RECORD_DIR.into(), environment: SERVICE_ENVIRONMENT.into(), group })
    }

    fn path(&self, name: &str, bundle: &Bundle) -> PathBuf {
        let prefix = bundle.record.manifest.adopted.as_ref().map_or("", |adoption| &adoption.prefix);
        if name == SUPER_AUTH { self.record_dir.join(name) } else { self.config_dir.join(format!("{prefix}{name}")) }
    }

    /// The configuration of a member that is about to be adopted, and a record as if a bundle had installed that.
    fn before_adoption(&self, bundle: &Bundle) -> Result<Option<(Configuration, Record)>, Failure> {
        let Some(adoption) = &bundle.record.manifest.adopted else { return Ok(None) };
        let files = [&adoption.source, &self.config_dir.join(ZOO_CFG)].map(|file| read_configuration(file));
        let found = files.into_iter().collect::<Result<Vec<_>, _>>()?;
        let Some(present) = found.into_iter().flatten().find(|present| !is_sample(present)) else { return Ok(None) };

        // The site's own password for its super user stays valid.
        let mut manifest = Manifest { adopted: None, ..bundle.record.manifest.clone() };
        manifest.checksums.retain(|name, _| name == SUPER_AUTH);

        let (settings, variables) = (present.settings.clone(), adoption.variables.clone());
        let dirs = data_dirs(&present).map(|(data_dir, log_dir)| Dirs::new(&data_dir, Some(&log_dir)));
        let system = dirs.map(|dirs| adopt::system_properties(&adoption.source, &dirs)).unwrap_or_default();
        let record = Record { manifest, own: adoption.own_settings(&settings, &system), settings, variables };
        Ok(Some((present, record)))
    }

    fn access(&self, name: &str) -> Access {
        if name == SUPER_AUTH { PRIVATE } else { Access { mode: 0o640, group: Some(self.group) } }
    }

    fn create_record_dir(&self) -> Result<(), Failure> {
        if self.record_dir.exists() {
            return Ok(());
        }
        // The scripts of all users read this directory.
        let created = fs::create_dir(&self.record_dir);
        let opened = created.and_then(|()| fs::set_permissions(&self.record_dir, fs::Permissions::from_mode(0o755)));
        opened.map_err(|error| failed(&self.record_dir, format!("cannot create the directory: {error}")))
    }

    /// The record of the last installation, if that was for the same ensemble. Fails if `new` is older.
    fn last(&self, new: &Manifest, may_replace: bool) -> Result<Option<Record>, Failure> {
        let file = self.record_dir.join(MANIFEST);
        let Some(record) = files::read_json::<Record>(&file)? else { return Ok(None) };
        let last = &record.manifest;

        if last.ensemble != new.ensemble || last.host != new.host {
            let whose = match last.ensemble == new.ensemble {
                true => format!("this host has the bundle of {}, and this one is for {}", last.host, new.host),
                false => "this host's bundle is from another setup directory, with other CAs and passwords".into(),
            };
            let refusal = Failure::new(format!("{whose}; nothing was changed. To install it anyway, add --replace"));
            return if may_replace { Ok(None) } else { Err(refusal) };
        }
        if new.serial <= last.serial && new != last {
            return Err(Failure::new(format!(
                "this bundle has serial {}, and is not newer than the installed one with {}; nothing was changed. Copy the \
                 current bundle. If you have gone back to an older setup directory, delete {} and add --replace",
                new.serial,
                last.serial,
                file.display()
            )));
        }
        Ok(Some(record))
    }
}

impl Record {
    fn stage(&self) -> Option<u16> {
        self.manifest.adopted.as_ref().map(|adoption| adoption.stage)
    }
}

impl Bundle {
    fn read(dir: &Path) -> Result<Bundle, Failure> {
        let no_bundle =
            || failed(dir, format!("there is no {MANIFEST}. Name the copy of a directory from ensemble/hosts"));
        let manifest: Manifest = files::read_json(&dir.join(MANIFEST))?.ok_or_else(no_bundle)?;
        check_format(manifest.format).map_err(|why| failed(dir, why))?;

        let mut texts = BTreeMap::new();
        let copied = COPIED.into_iter().filter(|name| manifest.checksums.contains_key(*name));
        for name in copied.chain([ZOO_CFG, MYID, ENVIRONMENT]) {
            let file = dir.join(name);
            let text = files::read(&file)?.filter(|text| manifest.checksums.get(name) == Some(&checksum(text)));
            let why = "the file is missing, incomplete or edited; nothing was changed. Copy the whole bundle again";
            texts.insert(name, text.ok_or_else(|| failed(&file, why))?);
        }
        if texts.get(HOST_KEY).and_then(|pem| certificates::days_left(pem)).is_some_and(|days| days <= 0) {
            let why =
                "the certificate has expired; nothing was changed. Run oxkeeper setup renew, and copy the new bundle";
            return Err(failed(&dir.join(HOST_KEY), why));
        }

        let configuration = Configuration::of(files::settings(&dir.join(ZOO_CFG), &texts[ZOO_CFG])?);
        let variables = EnvironmentFile::parse(&texts[ENVIRONMENT]).quoted();
        let record = Record { manifest, settings: configuration.settings.clone(), variables, own: OwnSettings::new() };
        Ok(Bundle { record, configuration, texts })
    }

    fn change_settings(&mut self, change: impl FnOnce(&mut Items)) {
        change(&mut self.configuration.settings);
        if self.configuration.settings != self.record.settings {
            self.record.settings.clone_from(&self.configuration.settings);
            self.texts.insert(ZOO_CFG, self.configuration.text());
        }
    }

    /// An adopted host keeps the settings in which it has differed from the member that `setup adopt` has read.
    fn localize(&mut self, last: &Record) {
        if let Some(adoption) = self.record.manifest.adopted.clone() {
            self.record.own.clone_from(&last.own);
            self.change_settings(|settings| adoption.localize(settings, &last.own));
        }
    }

    /// The stage that this bundle begins on a host with that record.
    fn new_stage(&self, last: &Record) -> Option<u16> {
        self.record.stage().filter(|stage| *stage != last.stage().unwrap_or(0))
    }

    /// Fails if the running members or their clients are not ready for this bundle.
    fn check_readiness(&self, last: &Record, members: &dyn Members) -> Result<(), String> {
        let Record { manifest, settings, .. } = &self.record;
        let text = |name| self.texts.get(name).map_or("", String::as_str);

        if manifest.is_rotating && manifest.checksums.get(SESSION_SECRET) != last.manifest.checksums.get(SESSION_SECRET)
        {
            guards::check_secrets(&Passwords::parse(text(SESSION_SECRET))?.names(), members)?;
        }

        if manifest.checksums.contains_key(CLIENT_PORT_KEY) && !last.manifest.checksums.contains_key(CLIENT_PORT_KEY) {
            let subjects = Vec::from_iter(manifest.subjects.values().flatten().cloned());
            guards::check_trust(&subjects, manifest.administrator(), members)?;
        }

        let Some((adoption, stage)) = manifest.adopted.as_ref().zip(self.new_stage(last)) else { return Ok(()) };
        guards::check_stage(last.stage().unwrap_or(0), stage, members)?;
        if !adoption.is_finished() {
            return Ok(());
        }

        let secure_port = settings.get("secureClientPort").and_then(|port| port.parse().ok());
        let is_enforcing = confinement::mode(settings) == ConfinementMode::Enforce;
        let demands = Demands {
            only_port: secure_port.filter(|_| !settings.contains_key(CLIENT_PORT)),
            rules: if is_enforcing { text(RULES) } else { "write / world:anyone" },
            administrator: manifest.administrator(),
        };
        guards::check_clients(&demands, members)
    }

    /// Until all members enforce the rules, only SASL keeps out the certificates that have no rule. So the bundle gets
    /// the requirement back, and a later installation drops it. Returns a warning if that has happened.
    fn keep_sasl_required(
        &mut self,
        host: &Host,
        last: Option<&Record>,
        members: &dyn Members,
    ) -> Result<Option<String>, Failure> {
        if !last.is_some_and(|last| requires_sasl(&last.settings)) || requires_sasl(&self.record.settings) {
            return Ok(None);
        }
        if read_configuration(&host.config_dir.join(ZOO_CFG))?.is_some_and(|present| !requires_sasl(&present.settings))
        {
            return Ok(None);
        }

        let is_enforcing = confinement::mode(&self.record.settings) == ConfinementMode::Enforce;
        let verdict =
            if is_enforcing { members.enforcement() } else { Err("the bundle does not enforce confinement".into()) };
        let Err(why) = verdict else { return Ok(None) };

        self.change_settings(|settings| _ = settings.insert(REQUIRES_SASL.into(), "true".into()));
        Ok(Some(format!(
            "{REQUIRES_SASL} stays true, because {why}. Once all members enforce, install the bundle again"
        )))
    }
}

fn read_configuration(file: &Path) -> Result<Option<Configuration>, Failure> {
    read_installed(file)?.map(|text| files::settings(file, &text).map(Configuration::of)).transpose()
}

/// Whether this is the configuration that the package installs.
fn is_sample(present: &Configuration) -> bool {
    files::settings(ZOO_CFG.as_ref(), &sample()).is_ok_and(|sample| Configuration::of(sample) == *present)
}

impl Plan {
    /// Notes the items of a file that stay or conflict.
    fn note(&mut self, differences: &Differences, file: &Path) {
        let item = |name: &String| format!("{name} in {}", file.display());
        self.kept.extend(differences.kept.iter().map(item));
        self.conflicts.extend(differences.conflicts.iter().map(|name| (item(name), file.to_owned())));
    }

    fn conflict(&mut self, file: &Path) {
        self.conflicts.push((file.display().to_string(), file.to_owned()));
    }

    fn add_files(&mut self, host: &Host, bundle: &Bundle, last: Option<&Record>) -> Result<(), Failure> {
        for name in COPIED {
            let Some(text) = bundle.texts.get(name) else { continue };
            let file = host.path(name, bundle);
            let of_last = last.and_then(|last| last.manifest.checksums.get(name));

            match read_installed(&file)?.map(|present| checksum(&present)) {
                Some(present) if present == checksum(text) => continue,
                Some(_) if of_last == Some(&checksum(text)) => {
                    self.kept.push(file.display().to_string());
                    continue;
                }
                Some(present) if of_last != Some(&present) => self.conflict(&file),
                _ => {}
            }
            self.writes.push((file, text.clone(), host.access(name)));
        }
        Ok(())
    }

    fn add_environment(&mut self, host: &Host, bundle: &Bundle, last: Option<&Record>) -> Result<(), Failure> {
        let environment = EnvironmentFile::parse(&files::read(&host.environment)?.unwrap_or_default());
        let (present, new) = (environment.quoted(), &bundle.record.variables);

        // The server cannot do without these variables, so a missing one is written again.
        let mut of_last = last.map(|last| last.variables.clone()).unwrap_or_default();
        of_last.retain(|name, _| present.contains_key(name));
        let differences = Differences::of(&present, &of_last, new);
        self.note(&differences, &host.environment);

        let taken = Vec::from_iter(differences.taken());
        if !taken.is_empty() {
            // The operator may have restricted the file, or made it a link.
            let file = host.environment.canonicalize().unwrap_or_else(|_| host.environment.clone());
            let access = file.metadata().map_or(PUBLIC, |it| Access { mode: it.mode() & 0o777, group: Some(it.gid()) });
            self.writes.push((file, environment.with(new, &taken), access));
        }
        Ok(())
    }

    /// Returns the configuration that the host will have.
    fn add_configuration(
        &mut self,
        host: &Host,
        bundle: &Bundle,
        present: Option<&Configuration>,
        last: Option<&Record>,
    ) -> Result<Configuration, Failure> {
        let (file, new) = (host.config_dir.join(ZOO_CFG), &bundle.configuration);
        let mut result = new.clone();

        if let Some(present) = present {
            match last.filter(|_| !is_sample(present)) {
                Some(last) => {
                    let differences = Differences::of(&present.settings, &last.settings, &new.settings);
                    self.note(&differences, &file);
                    result.settings = present.settings.clone();
                    result.take(new, differences.taken());
                }
                None if is_sample(present) || present.settings == new.settings => {}
                None => self.conflict(&file),
            }

            // The server list of a member that has run belongs to the ensemble.
            let dirs = data_dirs(present);
            let holds_data = dirs.as_ref().map(has_data).transpose()?.unwrap_or(false);
            let is_reconfigured = present.membership.get("dynamicConfigFile").is_some_and(|it| Path::new(it).exists());
            if !present.membership.is_empty() && (holds_data || is_reconfigured && last.is_some()) {
                result.membership = present.membership.clone();
            }
            if holds_data && dirs != data_dirs(&result) {
                let why = "the bundle names other data directories than those with this host's data; nothing was changed. \
                           Stop the server, move the data, and change dataDir and dataLogDir in this file";
                return Err(failed(&file, why));
            }
        }

        if read_configuration(&file)?.as_ref() != Some(&result) {
            let text = if result == *new { bundle.texts[ZOO_CFG].clone() } else { result.text() };
            self.writes.push((file, text, host.access(ZOO_CFG)));
        }
        Ok(result)
    }

    /// Fails on conflicts, unless the operator has accepted them. Then it saves the files that have them. `is_foreign` says
    /// that the host has run a member without a bundle.
    fn settle_conflicts(&self, host: &Host, may_replace: bool, is_foreign: bool) -> Result<(), Failure> {
        if !may_replace && !self.conflicts.is_empty() {
            let items = String::from_iter(self.conflicts.iter().map(|(item, _)| format!("\n  {item}")));
            let advice = match is_foreign {
                true => {
                    "This member has data, and was set up without a bundle. With other CAs or secrets it cannot rejoin its \
                     ensemble, so use oxkeeper setup adopt. Add --replace only if all members are stopped, and each gets its \
                     bundle"
                }
                false => "Make the same changes in the setup directory, or add --replace to take the bundle's",
            };
            return Err(Failure::new(format!(
                "nothing was changed, because these differ from the bundle, and no earlier bundle has written them so:{items}\n\
                 {advice}"
            )));
        }

        for file in self.conflicts.iter().map(|(_, file)| file).chain(&self.original) {
            let text = if *file == host.environment { files::read(file)? } else { read_installed(file)? };
            let (text, name) = (text.unwrap_or_default(), file.file_name().unwrap_or_default().to_string_lossy());
            files::write(&host.record_dir.join(format!("replaced/{name}.{}", &checksum(&text)[..8])), &text, PRIVATE)?;
        }
        Ok(())
    }
}

/// Checks the bundle against the host and the running members, and plans the writes.
fn prepare(args: &Args, host: &Host, bundle: &mut Bundle, members: &dyn Members) -> Result<Prepared, Failure> {
    if args.new_ensemble && bundle.record.manifest.adopted.is_some() {
        return Err(Failure::new("an adopted ensemble has its tree already; nothing was changed. Omit --new-ensemble"));
    }

    let zoo_cfg = host.config_dir.join(ZOO_CFG);
    let (mut plan, mut present) = (Plan::default(), read_configuration(&zoo_cfg)?);
    let mut last = host.last(&bundle.record.manifest, args.replace)?;
    if last.is_none()
        && let Some((original, record)) = host.before_adoption(bundle)?
    {
        plan.original = present.replace(original).map(|_| zoo_cfg);
        last = Some(record);
    }

    last.iter().for_each(|last| bundle.localize(last));
    if let Some(last) = last.as_ref().filter(|_| !args.force) {
        let refusal =
            |why| Failure::new(format!("nothing was changed, because {why}. To install it anyway, add --force"));
        bundle.check_readiness(last, members).map_err(refusal)?;
    }
    let postponed = bundle.keep_sasl_required(host, last.as_ref(), members)?;

    plan.add_files(host, bundle, last.as_ref())?;
    plan.add_environment(host, bundle, last.as_ref())?;
    let configuration = plan.add_configuration(host, bundle, present.as_ref(), last.as_ref())?;
    Ok(Prepared { plan, configuration, last, postponed })
}

struct Prepared {
    plan: Plan,
    /// What the host will have.
    configuration: Configuration,
    last: Option<Record>,
    /// A warning about a change that must wait.
    postponed: Option<String>,
}

pub(super) fn install(args: &Args, host: &Host, members: &dyn Members) -> Result<Report, Failure> {
    let mut bundle = Bundle::read(&args.bundle)?;
    let _lock = files::lock(&host.config_dir)?;
    let Prepared { mut plan, configuration, last, postponed } = prepare(args, host, &mut bundle, members)?;
    let new_stage = last.as_ref().and_then(|last| bundle.new_stage(last));

    let zoo_cfg = host.config_dir.join(ZOO_CFG);
    let dirs = data_dirs(&configuration).ok_or_else(|| failed(&zoo_cfg, "dataDir is not set"))?;
    let (holds_data, id) = (has_data(&dirs)?, bundle.texts[MYID].trim());
    let (myid, marker) = (dirs.0.join(MYID), dirs.0.join(MARKER));
    let present_id = read_installed(&myid)?;
    let has_id = present_id.as_ref().is_some_and(|present| present.trim() == id);
    if holds_data && !has_id {
        let why = format!(
            "it holds data, and its {MYID} is not {id}; nothing was changed. Check that the bundle is this host's. If the \
             data is not needed, stop its server and move it away"
        );
        return Err(failed(&dirs.0, why));
    }
    if present_id.is_some() && !has_id {
        plan.conflict(&myid);
    }

    let has_run = configuration.membership.contains_key("dynamicConfigFile");
    if args.new_ensemble && holds_data && last.is_none() {
        return Err(failed(
            &dirs.0,
            "it holds data, so it cannot begin an empty tree; nothing was changed. Omit --new-ensemble",
        ));
    }
    if args.new_ensemble && !holds_data && has_run {
        let why = "this host has been a member, so its ensemble is not new; nothing was changed. Omit --new-ensemble, and it \
                   gets the leader's data. To begin again with an empty tree, first delete this file on every member";
        return Err(failed(&zoo_cfg, why));
    }

    host.create_record_dir()?;
    plan.settle_conflicts(host, args.replace, holds_data && last.is_none())?;

    let mut changed = Vec::new();
    for (file, text, access) in &plan.writes {
        files::write(file, text, *access)?;
        changed.push(file.display().to_string());
    }
    restore_access(host, &bundle)?;

    if !holds_data {
        let is_from_bundle = Some(&dirs) == data_dirs(&bundle.configuration).as_ref();
        create_data_dirs(&dirs, &zoo_cfg, is_from_bundle)?;

        let founds = args.new_ensemble && !marker.exists();
        for (file, text, is_due) in [(&myid, bundle.texts[MYID].as_str(), !has_id), (&marker, "", founds)] {
            if is_due {
                write_for_server(file, text, &dirs.0)?;
                changed.push(file.display().to_string());
            }
        }
    }
    if last.as_ref() != Some(&bundle.record) {
        files::write(&host.record_dir.join(MANIFEST), &files::to_json(&bundle.record), PRIVATE)?;
    }

    let data = match (holds_data, marker.exists()) {
        (true, _) => "kept",
        (false, true) => "new",
        (false, false) => "from the leader",
    };
    let founding = (data == "new" && !args.new_ensemble).then(|| {
        format!("an earlier --new-ensemble still applies. If the ensemble is not new, delete {}", marker.display())
    });
    let warnings = Vec::from_iter(founding.into_iter().chain(postponed));
    Ok(Report {
        host: bundle.record.manifest.host.clone(),
        id: id.into(),
        changed,
        kept: plan.kept,
        data,
        new_stage,
        warnings,
    })
}

/// Corrects the permissions of files that another tool has copied, or that the host has changed.
fn restore_access(host: &Host, bundle: &Bundle) -> Result<(), Failure> {
    for name in COPIED.into_iter().filter(|name| bundle.texts.contains_key(name)) {
        let path = host.path(name, bundle);
        let Some(file) = open_installed(&path)? else { continue };

        // A second name of the file could be one that the server's user must not read.
        if file.metadata().is_ok_and(|found| found.nlink() == 1) {
            let caller = rustix::process::geteuid().as_raw();
            let restored = fchown(&file, Some(caller), None).and_then(|()| files::set_access(&file, host.access(name)));
            restored.map_err(|error| failed(&path, format!("cannot set the permissions: {error}")))?;
        }
    }
    Ok(())
}
