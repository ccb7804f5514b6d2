//! `oxkeeper recover`: records on one member that the ensemble continues with its data, after comparing it with the
//! other members that are named; or empties members so that they take the leader's data. It changes nothing without
//! `--yes`. Must not depend on the server. `disk::procedures::disaster_recovery` changes the files.

mod plan;
mod report;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use clap::Args;

use super::output::{Failure, Output};
use super::tool_disk::data_set_aside;
use super::{in_use, no_log_advice, path_exists, resolve_dirs};
use crate::commands::tools::installation::{default_source, is_quick_start, load_config, parse_path};
use crate::config::{Ensemble, SystemProperties};
use crate::disk::markers::{self, FORCE_ELECTION};
use crate::disk::procedures::disaster_recovery::{Survivor, names_in};
use crate::disk::{Dirs, EpochFile, FolderLock, RealDisk, WATERMARK, read_epoch};
use plan::Plan;

/// Arguments of `recover`.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// The zoo.cfg, or the data directory, of each surviving member that this host can read. No server may be running
    /// on them.
    /// Default: the installed zoo.cfg, or ./data.
    #[arg(default_values_os_t = [default_source()], hide_default_value = true, value_parser = parse_path, value_name = "ZOO_CFG|DIR")]
    members: Vec<PathBuf>,
    /// The directory of the transaction logs, if it is separate (dataLogDir). Give it once for each member, in the same
    /// order.
    #[arg(long)]
    log_dir: Vec<PathBuf>,
    /// Restore the data that a SNAP or TRUNC sync has replaced (superseded-*, kept-* and a recent history-*) instead of
    /// the current data.
    /// The other members go back to it too.
    #[arg(long)]
    superseded: bool,
    /// Do not recover from these members: set their data aside, so that they start empty and take the leader's data.
    #[arg(long, conflicts_with = "superseded")]
    rejoin: bool,
    /// Continue with an empty tree instead of any member's data. All members set their data aside.
    #[arg(long, conflicts_with_all = ["superseded", "rejoin"])]
    empty: bool,
    /// Carry the plan out. Without this flag, nothing is changed.
    #[arg(long)]
    yes: bool,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// A member that the command line names.
struct Member {
    /// The path as given on the command line.
    name: PathBuf,
    files: Survivor,
    /// Its server id and its server list, if a zoo.cfg was named.
    id: Option<i64>,
    configured: Option<Ensemble>,
    /// Its configuration is known, and is that of a standalone server.
    is_standalone: bool,
    /// False if its zoo.cfg turns self-healing off.
    heals: bool,
    /// Where earlier runs have put its data.
    set_aside: Vec<PathBuf>,
}

/// Shows the plan, and carries it out with `--yes`.
pub(super) fn run(args: &Recover, out: &mut Output) -> Result<u8, Failure> {
    let member_dirs = member_dirs(args)?;
    let mut locks = Vec::new();
    for (_, dirs) in &member_dirs {
        in_use::refuse_if_held(dirs)?;
        if let [first, .., last] | [first @ last] = existing(dirs)[..] {
            locks.push(FolderLock::take(&Dirs { snapshots: first.clone(), logs: last.clone() })?);
        }
    }
    let members = member_dirs.into_iter().map(|(name, dirs)| examine(name, dirs)).collect::<Result<Vec<_>, _>>()?;
    let plan = Plan::new(&members, args);
    if !args.json {
        // A closed pipe normally means exit code 0, which would look like a successful recovery.
        let shown = report::text(&members, plan.as_ref().ok(), out).and_then(|()| out.flush());
        shown.map_err(
            |failure| if args.yes { Failure::new("cannot show the plan; nothing was changed") } else { failure },
        )?;
    }
    let done = plan.as_ref().map_err(Failure::clone).and_then(|plan| if args.yes { plan.apply() } else { Ok(()) });
    match args.json {
        true => report::json(&members, plan.as_ref().ok(), done.as_ref().map(|()| args.yes), out)?,
        false if done.is_ok() => report::conclusion(args, out)?,
        false => {}
    }
    done.map(|()| 0)
}

fn existing(dirs: &Dirs) -> Vec<&PathBuf> {
    [&dirs.snapshots, &dirs.logs].into_iter().filter(|dir| dir.is_dir()).collect()
}

/// The directories of each member. They must be known completely, and belong to no other member.
fn member_dirs(args: &Recover) -> Result<Vec<(&Path, Dirs)>, Failure> {
    if !args.log_dir.is_empty() && args.log_dir.len() != args.members.len() {
        return Err(Failure::new("give --log-dir once for each member, or name the zoo.cfg files instead"));
    }
    let (mut member_dirs, mut seen) = (Vec::new(), Vec::new());
    for (at, name) in args.members.iter().enumerate() {
        let log_dir = args.log_dir.get(at).map(PathBuf::as_path);
        for path in [name.as_path()].into_iter().chain(log_dir) {
            if !path_exists(path)? {
                return Err(Failure::new(format!("{}: there is no such file or directory", path.display())));
            }
        }
        let mut dirs = resolve_dirs(name, log_dir)?;
        let mut own = Vec::from_iter(existing(&dirs).into_iter().filter_map(|dir| dir.canonicalize().ok()));
        if let Some(dir) = own.iter().find(|dir| seen.contains(*dir)) {
            return Err(Failure::new(format!("{}: this directory is named twice; nothing was changed", dir.display())));
        }
        if matches!(&own[..], [snapshots, logs] if snapshots == logs) {
            dirs.logs = dirs.snapshots.clone();
        }
        seen.append(&mut own);
        if name.is_dir() && log_dir.is_none() && are_logs_elsewhere(&dirs)? {
            let (dir, remedy) = (dirs.logs.display(), no_log_advice("--log-dir"));
            return Err(Failure::new(format!("{dir}: no transaction log found: {remedy}")));
        }
        let holds = |dir: &Path, prefix| {
            names_in(&RealDisk, dir).map(|names| names.iter().any(|name| name.starts_with(prefix)))
        };
        if dirs.logs != dirs.snapshots && (holds(&dirs.snapshots, "log.")? || holds(&dirs.logs, "snapshot.")?) {
            let why = "logs or snapshots are in the wrong directory; check whether dataDir and dataLogDir are swapped";
            return Err(Failure::new(format!("{dirs}: {why}")));
        }
        member_dirs.push((name.as_path(), dirs));
    }
    Ok(member_dirs)
}

/// Whether a directory has been used, and nothing shows that its logs were here.
fn are_logs_elsewhere(dirs: &Dirs) -> Result<bool, Failure> {
    let names = names_in(&RealDisk, &dirs.snapshots)?;
    let is_sign = |name: &String| {
        name.contains("log.") || [WATERMARK, FORCE_ELECTION, markers::RECOVERY_JOURNAL].contains(&&**name)
    };
    let has_epoch = matches!(read_epoch(&RealDisk, dirs, EpochFile::Accepted), Ok(Some(1..)));
    let is_used = |name: &String| name.contains("snapshot.") && (has_epoch || name != "snapshot.0");
    Ok(names.iter().any(is_used) && !names.iter().any(is_sign))
}

fn examine(name: &Path, dirs: Dirs) -> Result<Member, Failure> {
    let has_config = name.is_file() || is_quick_start(name);
    let config = has_config.then(|| load_config(name, &SystemProperties::default()).ok()).flatten();
    Ok(Member {
        name: name.to_owned(),
        is_standalone: config.as_ref().is_some_and(|config| !config.is_quorum()),
        heals: config.as_ref().is_none_or(|config| config.self_healing_enabled),
        set_aside: data_set_aside(&dirs),
        id: config.as_ref().and_then(|config| config.more.my_id),
        configured: config.map(|config| config.more.ensemble),
        files: Survivor::examine(&RealDisk, dirs)?,
    })
}
