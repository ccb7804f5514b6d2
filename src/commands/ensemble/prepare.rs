//! `oxkeeper member prepare`: writes the zoo.cfg and the myid of a server that is about to join. It changes nothing in
//! the ensemble.

use std::path::{Path, PathBuf};

use serde_json::json;

use super::member::Joiner;
use super::{Common, Failure, Outcome, Target, invalid, refused};
use crate::config::{Config, Ensemble, Member, PeerType, Properties, SystemProperties, dynamic, text};
use crate::disk::{Dirs, RealDisk, replace_small, replace_small_like};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    joiner: Joiner,
    /// The configuration to write: the settings of --from, the ensemble's server lines, and the new one
    #[arg(value_name = "zoo.cfg")]
    file: PathBuf,
    /// A copy of a member's zoo.cfg [default: the file to write]
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) fn run(args: &Args, target: &mut Target) -> Result<Outcome, Failure> {
    let (mut own, source) = (args.joiner.member(target)?, args.from.as_ref().unwrap_or(&args.file));
    let failed = |path: &Path, why: &dyn std::fmt::Display| invalid(format!("{}: {why}", path.display()));
    let bytes = text::read_bytes(source).map_err(|error| failed(source, &error))?;
    let settings = Properties::parse(&bytes).map_err(|error| failed(source, &error))?;
    let data_dir = PathBuf::from(&settings.get("dataDir").ok_or_else(|| failed(source, &"dataDir is not set"))?.value);
    let status = target.status()?;
    status
        .member(status.leader.unwrap_or(-1))
        .map_err(|_| refused(format!("there is no ensemble to join: {}", status.summary)))?;
    let mut ensemble = status.ensemble;
    if ensemble.members.contains_key(&own.id) {
        return Err(invalid(format!("server.{} is a member already; choose another id", own.id)));
    }
    if ensemble.is_hierarchical() {
        return Err(invalid("the ensemble has groups or weights; change it with reconfig -members in oxkeeper cli"));
    }
    let dirs = Dirs::new(&data_dir, None);
    let has_data = dirs.list_snapshots(&RealDisk).is_ok_and(|snapshots| !snapshots.is_empty());
    if has_data && !has_followed(&args.file, own.id, &data_dir, &ensemble) {
        return Err(refused(format!(
            "{} holds data, and a new member must begin empty. If it is not needed, stop its server and move it away",
            dirs.snapshots.display()
        )));
    }
    // An observer cannot form a quorum with other new servers. The second voter must be a follower to be added.
    own.role = if ensemble.voters().count() > 1 { PeerType::Observer } else { PeerType::Participant };
    let has_secure_port = own.secure_client().is_some();
    ensemble.members.insert(own.id, own);
    let lines = configuration(&settings, &ensemble, has_secure_port);
    let myid = data_dir.join("myid");
    std::fs::create_dir_all(&data_dir)
        .and_then(|()| replace_small(&RealDisk, &myid, format!("{}\n", args.joiner.id).as_bytes()))
        .map_err(|error| failed(&myid, &error))?;
    // The file may hold passwords.
    let like = if args.file.is_file() { &args.file } else { source };
    replace_small_like(&RealDisk, &args.file, lines.as_bytes(), like).map_err(|error| failed(&args.file, &error))?;
    let text =
        format!("wrote {} and {}; start the server, and run oxkeeper member add", args.file.display(), myid.display());
    Ok(Outcome { code: 0, text, json: json!({"config": args.file.to_string_lossy(), "myid": myid.to_string_lossy()}) })
}

/// Whether the server of `file` has its data from this ensemble. A server that follows without being a member takes the
/// ensemble's server list, which lacks its own line, so it needs a new configuration before its next start.
fn has_followed(file: &Path, id: i64, data_dir: &Path, ensemble: &Ensemble) -> bool {
    Config::load(file, &SystemProperties::default()).is_ok_and(|config| {
        let listed = &config.more.ensemble.members;
        let is_member = |old: &Member| ensemble.members.get(&old.id).is_some_and(|now| now.addresses == old.addresses);
        let is_same_server = config.more.my_id == Some(id) && config.data_dir == data_dir;
        is_same_server && !listed.contains_key(&id) && listed.values().any(is_member)
    })
}

/// The settings that are not specific to another member, and the server lines.
fn configuration(settings: &Properties, ensemble: &Ensemble, has_secure_port: bool) -> String {
    const REPLACED: [&str; 5] = ["dynamicConfigFile", "clientPort", "clientPortAddress", "peerType", "version"];
    let is_replaced = |key: &str| REPLACED.contains(&key) || has_secure_port && key.starts_with("secureClientPort");
    let mut text = String::new();
    for line in settings.entries.iter().filter(|line| !Ensemble::owns(&line.key) && !is_replaced(&line.key)) {
        dynamic::put_line(&line.key, &line.value, &mut text);
    }
    text + &dynamic::dynamic_text(ensemble, false) + "\n"
}
