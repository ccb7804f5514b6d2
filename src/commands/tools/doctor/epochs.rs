//! Checks the epoch files, the marker files and myid against the data, as a member does at startup.

use super::{Finding, Level, Report};
use crate::commands::tools::output::Failure;
use crate::commands::tools::recover::{UNDO, data_set_aside, is_interrupted};
use crate::disk::markers::{self, Markers};
use crate::disk::{Dirs, EpochFile, MEMBER_REMEDY, RealDisk, examine_epochs, folder_of, read_epoch};
use crate::wire::proto::Zxid;

/// Adds the findings about these files. A standalone server has none of them.
pub fn check(dirs: &Dirs, report: &mut Report) -> Result<(), Failure> {
    // `examine_epochs` reports unreadable files below.
    let read = |which: EpochFile| read_epoch(&RealDisk, dirs, which).ok().flatten();
    let (accepted, current) = (read(EpochFile::Accepted), read(EpochFile::Current));
    report.epochs = (accepted, current);
    let last = report.safe.unwrap_or(Zxid::ZERO);
    let of_data = i64::from(last.epoch());
    match examine_epochs(&RealDisk, dirs, last) {
        Err(error) => {
            let text = format!("the member cannot use its data: {error}");
            report.findings.push(Finding::new(Level::Risk, text));
        }
        Ok(settled) => {
            if let Some(current) = current.filter(|current| settled.current > *current) {
                report.findings.push(stale_epoch_finding(dirs, current, of_data, settled.current));
            }
            if accepted.is_some() != current.is_some() {
                let missing = if accepted.is_some() { "currentEpoch" } else { "acceptedEpoch" };
                let text = format!("{missing} is missing, and a member that forgets its epoch can follow two leaders");
                let remedy = match Markers::read(&RealDisk, dirs).state {
                    Some(_) => MEMBER_REMEDY,
                    None => {
                        "The next start recreates it from the data. If the file was lost, run `oxkeeper recover --rejoin`"
                    }
                };
                report.findings.push(Finding::new(Level::Warning, text).remedy(remedy));
            }
        }
    }
    check_markers(dirs, last, report);
    if is_interrupted(dirs) {
        let finding =
            Finding::new(Level::Warning, "`oxkeeper recover` was interrupted while it changed these files".to_owned());
        report.findings.push(finding.remedy("Run the same command again before you start the server"));
    }
    for dir in data_set_aside(dirs) {
        let text = format!("{}: data that `oxkeeper recover` has set aside. {UNDO}", dir.display());
        report.findings.push(Finding::new(Level::Fine, text));
    }
    let my_id = folder_of(&dirs.snapshots).join("myid");
    if let Ok(text) = crate::config::text::read(&my_id)
        && text.trim_start().lines().next().unwrap_or_default().trim().parse::<u64>().is_err()
    {
        let text = format!("{}: the first line is not a number", my_id.display());
        report.findings.push(Finding::new(Level::Warning, text).remedy("Write this member's server id into it"));
    }
    Ok(())
}

/// Reports markers that keep a member from using data that ends at `last`, even if the data files are intact.
fn check_markers(dirs: &Dirs, last: Zxid, report: &mut Report) {
    let Markers { state, committed, .. } = Markers::read(&RealDisk, dirs);
    let remedy = "Start the member: it takes a snapshot from the leader. If the other members cannot elect one, run \
         `oxkeeper recover`";
    let risk = |text: String| Finding::new(Level::Risk, text).remedy(remedy);
    if let Some(why) = markers::data_loss(&RealDisk, dirs) {
        report
            .findings
            .push(risk(format!("the member has marked its data as lost (dataLost): {}", why.escape_debug())));
    } else if last.0 < committed.zxid && report.held_by.is_none() && report.level() < Level::Risk {
        let text = format!("the data ends at {last}, but the member had transaction {}", Zxid(committed.zxid));
        report.findings.push(risk(text));
    }
    let has_wrong_checksum = |path: std::path::PathBuf| format!("{}: the checksum is wrong", path.display());
    report.findings.extend(markers::damaged_state(&RealDisk, dirs).map(has_wrong_checksum).map(risk));
    if let Some(text) = markers::damaged_committed(&RealDisk, dirs).map(has_wrong_checksum) {
        let remedy = "Until the member serves, it cannot refuse a leader that lacks committed writes: start it last";
        report.findings.push(Finding::new(Level::Warning, text).remedy(remedy));
    }
    if let Some(after) = state.and_then(|state| state.standalone_writes_after(last)) {
        let (level, text) = match after {
            Zxid::ZERO => {
                (Level::Warning, "a standalone server created this database: it has none of the ensemble's data".into())
            }
            _ => (Level::Fine, format!("a standalone server wrote to this member's data after {after}")),
        };
        let remedy = "If it starts as a member again, it sets those writes aside and takes a snapshot from the leader";
        report.findings.push(Finding::new(level, text).remedy(remedy));
    }
}

/// The finding for a currentEpoch that is older than the data but does not prevent a start.
fn stale_epoch_finding(dirs: &Dirs, current: i64, of_data: i64, settled: i64) -> Finding {
    let text = format!("currentEpoch says {current}, the data is of epoch {of_data}");
    let pending = ["currentEpoch.tmp", "updatingEpoch"].into_iter().find(|name| dirs.snapshots.join(name).is_file());
    match pending {
        Some(name) => Finding::new(Level::Warning, format!("{text}; {name} lets the next start continue")),
        None => {
            let why = "the member stopped while it was synchronizing with a leader";
            let effect = format!("Oxkeeper starts with epoch {settled}, Apache ZooKeeper refuses");
            let remedy = "No action is needed for Oxkeeper. Its next start corrects the file, after which Apache ZooKeeper \
                 starts too";
            Finding::new(Level::Warning, format!("{text}: {why}. {effect}")).remedy(remedy)
        }
    }
}
