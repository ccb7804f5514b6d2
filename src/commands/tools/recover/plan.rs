//! Chooses the history that survives, lists the writes that this loses, and applies the choice. Must not print.

use std::path::Path;

use super::history::History;
use super::journal::{self, Journal};
use super::{ASIDE, Member, Recover};
use crate::commands::tools::OWNERS;
use crate::commands::tools::backup::remove_staging;
use crate::commands::tools::output::Failure;
use crate::config::{Config, Ensemble};
use crate::consensus::membership::startup::{self, RESET_FILE, STATE_FILES};
use crate::disk::markers::{self, FORCE_ELECTION, MARKERS, MemberState};
use crate::disk::procedures::Storage;
use crate::disk::{self, Dirs, EpochFile, RealDisk, RecoverOptions, StoreError, folder_of};
use crate::state::engine::Replay;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;

/// The changes that a run makes.
pub struct Plan<'a> {
    pub start: Option<Start<'a>>,
    /// The members that start empty.
    pub emptied: Vec<&'a Member>,
    /// The subdirectory of each directory that gets its old files.
    aside: String,
    /// Possible data loss, and other facts that the operator must weigh.
    pub warnings: Vec<String>,
}

/// The member that starts the new ensemble.
pub struct Start<'a> {
    pub member: &'a Member,
    pub zxid: Zxid,
    pub work: Work<'a>,
}

pub enum Work<'a> {
    /// An interrupted run has prepared everything.
    Resume(&'a Journal),
    Prepare(Choice<'a>),
}

pub struct Choice<'a> {
    pub history: &'a History,
    pub is_superseded: bool,
    pub accepted_epoch: i64,
    pub current_epoch: i64,
    /// The configured server list replaces the membership in the data.
    pub resets_membership: bool,
}

impl Choice<'_> {
    /// Whether a new snapshot replaces the snapshots and logs.
    pub fn rewrites(&self) -> bool {
        self.is_superseded || !self.history.problems.is_empty()
    }
}

impl<'a> Plan<'a> {
    pub fn new(members: &'a [Member], args: &Recover) -> Result<Plan<'a>, Failure> {
        let aside = format!("{ASIDE}{}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ"));
        let mut plan = Plan { start: None, emptied: members.iter().collect(), aside, warnings: Vec::new() };
        if args.rejoin {
            if members.len() > 1 && names_all_voters(members) {
                return Err(Failure::new(
                    "--rejoin on all voters would start an empty ensemble. Leave out the member whose data you want to \
                     keep, or run the command without --rejoin to let it choose. Nothing was changed",
                ));
            }
            plan.warnings.push(
                "writes that only these members have are lost to the ensemble: make sure that another member has the \
                 data"
                    .into(),
            );
            plan.warnings.extend(members.iter().filter_map(outdated_membership));
            plan.warnings.extend(members.iter().filter_map(missing_id));
            return Ok(plan);
        }
        let resumed = members.iter().find_map(|member| {
            let journal = member.pending.as_ref()?;
            Some(Start { member, zxid: Zxid(journal.chosen?), work: Work::Resume(journal) })
        });
        let start = resumed.map_or_else(|| plan.choose(members, args.superseded), Ok)?;
        plan.emptied.retain(|member| !std::ptr::eq(*member, start.member));
        plan.warnings.push(format!("writes after {} that only members not named here have are lost", start.zxid));
        Ok(Plan { start: Some(start), ..plan })
    }

    fn choose(&mut self, members: &'a [Member], is_superseded: bool) -> Result<Start<'a>, Failure> {
        let current = members.iter().flat_map(|member| member.current.iter().map(move |history| (member, history)));
        let superseded =
            members.iter().flat_map(|member| member.superseded.iter().map(move |history| (member, history)));
        let (current, superseded) = (Vec::from_iter(current), Vec::from_iter(superseded));
        let candidates = if is_superseded { &superseded } else { &current };
        let standalone_after = |member: &Member| member.standalone_after.filter(|_| !is_superseded);
        // Rank by epoch and zxid as in an election, ignoring standalone writes. In a tie, prefer the first member that
        // has no standalone writes and needs no repair.
        let rank = |(member, history): &&(&Member, &History)| {
            let after = standalone_after(member);
            let is_whole = (after.is_none(), history.partial_up_to.is_none(), history.problems.is_empty());
            let epoch = if after == Some(Zxid::ZERO) { 0 } else { current_epoch(member, history, is_superseded) };
            (epoch, after.unwrap_or(history.last), is_whole)
        };
        let Some(&(member, history)) = candidates.iter().rev().max_by_key(rank) else {
            return Err(Failure::new(match (is_superseded, superseded.is_empty()) {
                (true, _) => "no superseded-* files hold usable data; nothing was changed",
                (false, false) => "only superseded-* files hold usable data: restore them with --superseded",
                (false, true) => "no directory holds usable data: run this on another member, or restore a backup",
            }));
        };
        self.warnings.extend(history.lost_up_to.map(|lost| {
            format!("{}: its transactions after {} up to {lost} cannot be used", member.name.display(), history.last)
        }));
        if let Some(after) = standalone_after(member) {
            self.warnings.push(format!(
                "{}: a standalone server wrote its transactions after {after}; they become part of the new ensemble",
                member.name.display()
            ));
        }
        for &(other, theirs) in current.iter().filter(|(_, theirs)| !std::ptr::eq(*theirs, history)) {
            self.compare((member, history), (other, theirs), is_superseded)?;
        }
        for (other, theirs) in superseded.iter().filter(|(_, theirs)| !is_superseded && theirs.nodes > history.nodes) {
            self.warnings.push(format!(
                "{}: its superseded-* files hold more znodes ({}) than the chosen data; if empty members have replaced \
                 the real data, use --superseded",
                other.name.display(),
                theirs.nodes
            ));
        }
        let current_epoch = current_epoch(member, history, is_superseded);
        // The next epoch must be one that none of these members has seen.
        let logged = current.iter().chain(&superseded).map(|(_, history)| history.lost_up_to.unwrap_or(history.last));
        let known = members.iter().flat_map(|member| [member.accepted_epoch, member.current_epoch]).flatten();
        let epochs = known.filter(|epoch| is_epoch(*epoch)).chain(logged.map(|zxid| zxid.epoch().into()));
        let accepted_epoch = epochs.fold(current_epoch, i64::max);
        let resets_membership = self.check_membership(member, history)?;
        let choice = Choice { history, is_superseded, accepted_epoch, current_epoch, resets_membership };
        Ok(Start { member, zxid: history.partial_up_to.unwrap_or(history.last), work: Work::Prepare(choice) })
    }

    /// Warns of transactions that only `other` has. Rejects data of two ensembles, whose zxids are not comparable.
    fn compare(
        &mut self,
        (member, chosen): (&Member, &History),
        (other, theirs): (&Member, &History),
        is_superseded: bool,
    ) -> Result<(), Failure> {
        let (name, common) = (other.name.display(), theirs.last.min(chosen.last));
        if let Some(after) = other.standalone_after {
            self.warnings
                .push(format!("{name}: what a standalone server wrote after {after} is not in the chosen data"));
            return Ok(());
        }
        let ours = chosen.files.header_up_to(common);
        let shared = ours.as_ref().map(|header| header.zxid());
        let same_zxid = shared.and_then(|zxid| theirs.files.header_up_to(zxid).filter(|header| header.zxid() == zxid));
        let differs = same_zxid.is_some() && same_zxid != ours;
        let shared = shared.max(Some(chosen.start()).filter(|start| *start <= theirs.last));
        // The start of an epoch is not a transaction.
        let shares_nothing = shared == Some(Zxid::ZERO) && theirs.last.counter() > 0;
        let committed = Zxid(other.committed.zxid).min(theirs.last);
        let lacks_committed = chosen.start() <= theirs.last && shared.is_some_and(|shared| shared < committed);
        if differs || shares_nothing {
            if !is_superseded {
                return Err(Failure::new(format!(
                    "{} and {name} hold different histories, so zxids do not show which is newer. Decide by the znodes \
                     and times above: run `oxkeeper recover` on one member alone, and `oxkeeper recover --rejoin` on \
                     the others. Nothing was changed",
                    member.name.display()
                )));
            }
            self.warnings
                .push(format!("{name}: its current data, up to {}, is another history and is lost", theirs.last));
        } else if lacks_committed && !is_superseded {
            return Err(Failure::new(format!(
                "{} has the later epoch, but lacks transactions up to {committed} that {name} knows to be committed. Run \
                 `oxkeeper recover` on the member whose data you want to keep, and `oxkeeper recover --rejoin` on the \
                 others. Nothing was changed",
                member.name.display()
            )));
        } else if let Some(shared) = shared.filter(|shared| *shared < theirs.last && theirs.last.counter() > 0) {
            let last = theirs.last;
            self.warnings
                .push(format!("{name}: its transactions after {shared} up to {last} are not in the chosen data"));
        }
        if let Some(lost) = theirs.lost_up_to.filter(|lost| *lost > chosen.last) {
            self.warnings.push(format!("{name}: it had logged transactions up to {lost} that cannot be used"));
        }
        Ok(())
    }

    /// Whether the configured server list has to replace a membership that a reconfiguration has left in the data.
    fn check_membership(&mut self, member: &Member, history: &History) -> Result<bool, Failure> {
        let held = startup::reconfigured(&RealDisk, &member.dirs, history.config_node.as_deref());
        let (warning, resets) = match (held, &member.configured) {
            (Ok(None), _) => return Ok(false),
            (Ok(Some(held)), Some(configured)) if held.is_same(configured) => return Ok(false),
            (Ok(Some(held)), Some(configured)) => {
                let (configured, held) = (shown(configured), shown(&held));
                (format!("the configured server list ({configured}) replaces the one in the data ({held})"), true)
            }
            (Ok(Some(held)), None) => {
                let remedy =
                    "to replace it, edit the list in zoo.cfg first, and name that file instead of the directory";
                (format!("the server list in the data stays in effect ({}); {remedy}", shown(&held)), false)
            }
            (Err(startup::Refusal::Store(error)), _) => return Err(error.into()),
            (Err(_), _) => ("the saved membership is damaged: the configured server list replaces it".into(), true),
        };
        self.warnings.push(warning);
        Ok(resets)
    }

    /// The subdirectory that receives a member's old files.
    pub fn aside_of(&self, member: &'a Member) -> &str {
        member.pending.as_ref().filter(|_| self.resumes(member)).map_or(&self.aside, |journal| &journal.aside)
    }

    /// Whether an interrupted change of `member` does what this plan wants.
    fn resumes(&self, member: &Member) -> bool {
        match self.start.as_ref().filter(|start| std::ptr::eq(start.member, member)) {
            Some(start) => matches!(start.work, Work::Resume(_)),
            None => member.pending.as_ref().is_some_and(|journal| journal.chosen.is_none()),
        }
    }

    /// The chosen member is prepared first and finished last. So no member is emptied before the data is safe, and a
    /// run that follows an interruption makes the same choice.
    pub fn apply(&self) -> Result<(), Failure> {
        let journal = self.start.as_ref().map(|start| match &start.work {
            Work::Resume(journal) => Ok((*journal).clone()),
            Work::Prepare(choice) => self.prepare(start, choice),
        });
        let journal = journal.transpose()?;
        let resets = journal.as_ref().is_some_and(|journal| journal.creates(RESET_FILE));
        self.emptied.iter().try_for_each(|member| self.empty(member, resets))?;
        self.start.iter().zip(journal).try_for_each(|(start, journal)| journal.finish(&start.member.dirs))
    }

    fn prepare(&self, start: &Start<'_>, choice: &Choice<'_>) -> Result<Journal, Failure> {
        let dirs = &start.member.dirs;
        create_dirs(dirs)?;
        let is_epoch_or_marker = |name: &String| MARKERS.contains(&&**name) || name.contains("Epoch");
        let (old, kept): (Vec<_>, Vec<_>) =
            replaceable(dirs)?.into_iter().partition(|name| choice.rewrites() || is_epoch_or_marker(name));
        Journal::prepare(dirs, &self.aside, (old, kept), Some(start.zxid.0), |staging| {
            if choice.rewrites() {
                write_snapshot(choice.history, start.zxid, staging)?;
            }
            disk::write_epoch(&RealDisk, staging, EpochFile::Accepted, choice.accepted_epoch)?;
            disk::write_epoch(&RealDisk, staging, EpochFile::Current, choice.current_epoch)?;
            // The member state makes `forceElection` expire if another server uses the directory first.
            markers::write_member_state(&RealDisk, staging, &MemberState::new(choice.accepted_epoch))?;
            // If the operator has chosen a lagging member too, this one must not give up its writes for it.
            if !choice.is_superseded && (1..=choice.history.last.0).contains(&start.member.committed.zxid) {
                markers::write_committed(&RealDisk, staging, &start.member.committed)?;
            }
            let markers = [FORCE_ELECTION].into_iter().chain(choice.resets_membership.then_some(RESET_FILE));
            markers.into_iter().try_for_each(|name| touch(&staging.snapshots.join(name)))
        })
    }

    fn empty(&self, member: &Member, resets_membership: bool) -> Result<(), Failure> {
        let dirs = &member.dirs;
        if !folder_of(&dirs.snapshots).is_dir() && !dirs.logs.is_dir() {
            return Ok(());
        }
        create_dirs(dirs)?;
        let stage = |staging: &Dirs| {
            // `had_data` keeps the emptied members from forming their own ensemble, in whatever order they start.
            markers::write_member_state(&RealDisk, staging, &MemberState { had_data: true, ..MemberState::new(0) })?;
            if resets_membership { touch(&staging.snapshots.join(RESET_FILE)) } else { Ok(()) }
        };
        match member.pending.as_ref().filter(|_| self.resumes(member)) {
            Some(journal) => journal.finish(dirs)?,
            None => Journal::prepare(dirs, &self.aside, (replaceable(dirs)?, Vec::new()), None, stage)?.finish(dirs)?,
        }
        remove_staging(dirs);
        // With db.autocreate=false the member could not vote for the chosen one otherwise.
        dirs.initialize_paths().take(usize::from(member.heals)).try_for_each(|path| touch(&path))
    }
}

fn shown(ensemble: &Ensemble) -> String {
    ensemble.to_string().replace('\n', " ")
}

fn names_all_voters(members: &[Member]) -> bool {
    let is_named = |id| members.iter().any(|member| member.id == Some(id));
    let mut lists = members.iter().filter_map(|member| member.configured.as_ref());
    lists.any(|list| list.voters().next().is_some() && list.voters().all(|voter| is_named(voter.id)))
}

/// A warning about a directory that may not be a member's at all.
fn missing_id(member: &Member) -> Option<String> {
    let file = folder_of(&member.dirs.snapshots).join("myid");
    (!file.exists()).then(|| {
        format!(
            "{} is missing: check the path. A new disk needs `oxkeeper init DIR --myid ID --no-initialize` first",
            file.display()
        )
    })
}

/// A warning if the saved membership of a member that rejoins will replace its configured one.
fn outdated_membership(member: &Member) -> Option<String> {
    let held = startup::reconfigured(&RealDisk, &member.dirs, None).ok()??;
    let (name, reset) = (member.name.display(), member.dirs.snapshots.join(RESET_FILE));
    (!held.is_same(member.configured.as_ref()?) && !reset.exists()).then(|| {
        let (held, reset) = (shown(&held), reset.display());
        format!(
            "{name}: its saved server list stays in effect ({held}); to use the configured one, run `touch {reset}`"
        )
    })
}

fn is_epoch(number: i64) -> bool {
    (0..i64::from(i32::MAX)).contains(&number)
}

/// The epoch whose history a member can claim. One that has lost transactions can claim only that of its last one.
fn current_epoch(member: &Member, history: &History, is_superseded: bool) -> i64 {
    let is_whole = !is_superseded && history.lost_up_to.is_none() && history.partial_up_to.is_none();
    let is_plausible =
        |epoch: &i64| is_epoch(*epoch) && member.accepted_epoch.is_none_or(|accepted| *epoch <= accepted);
    let claimed = member.current_epoch.filter(|epoch| is_whole && is_plausible(epoch));
    claimed.unwrap_or(0).max(history.partial_up_to.unwrap_or(history.last).epoch().into())
}

/// All files except the server id, the configuration, the membership and the recovery journal.
fn replaceable(dirs: &Dirs) -> Result<Vec<String>, Failure> {
    let stays = |name: &str| {
        STATE_FILES.contains(&name)
            || ["myid", RESET_FILE].contains(&name)
            || name.contains(".cfg")
            || name.starts_with(markers::RECOVERY_JOURNAL)
    };
    Ok(journal::all_names(dirs)?.into_iter().filter(|name| !stays(name)).collect())
}

fn create_dirs(dirs: &Dirs) -> Result<(), Failure> {
    [&dirs.snapshots, &dirs.logs].into_iter().try_for_each(|dir| journal::create_dir(dir))
}

fn touch(path: &Path) -> Result<(), Failure> {
    disk::replace_small(&RealDisk, path, b"").map_err(StoreError::io(path, "create the file"))?;
    journal::give_owner(path, &folder_of(path));
    Ok(())
}

/// Writes the history as one snapshot of `zxid`, and reads it back.
fn write_snapshot(history: &History, zxid: Zxid, to: &Dirs) -> Result<(), Failure> {
    let mut tree = history.tree()?;
    tree.replace_at(zxid);
    // Write both optional sections or neither. A Java server with digest.enabled=false would misread a digest, and one
    // with digests would misread a last zxid that no digest precedes.
    let sections = history.has_digests;
    let config =
        Config { digest_enabled: sections, serialize_last_processed_zxid_enabled: sections, ..Config::default() };
    Storage::new(RealDisk, &config, || 0).in_dirs(to.clone()).write_snapshot(&tree, false)?;
    drop(tree);
    let mut replay = Replay::new(Tree::new(OWNERS, true));
    let found = disk::examine(&RealDisk, to, &RecoverOptions::default(), &mut replay)?;
    if (found.last_zxid, replay.tree.digest()) != (zxid, history.digest) {
        return Err(Failure::new(format!("{to}: the new snapshot reads back differently: check the disk")));
    }
    Ok(())
}
