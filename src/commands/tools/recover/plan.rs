//! Chooses the history that survives, lists the writes that this loses, and applies the choice. Must not print.

use super::{Member, Recover};
use crate::commands::tools::output::Failure;
use crate::commands::tools::tool_disk::{abandoned_saves, config_argument, remove_staging, restore_saved};
use crate::config::{Ensemble, shell_word};
use crate::consensus::membership::startup::{self, RESET_FILE};
use crate::disk::procedures::disaster_recovery::{Choice, Difference, History, Journal, Source, aside_at};
use crate::disk::{RealDisk, folder_of};
use crate::wire::proto::Zxid;

/// The changes that a run makes.
pub(super) struct Plan<'a> {
    pub start: Option<Start<'a>>,
    /// The members that start empty.
    pub emptied: Vec<&'a Member>,
    /// The time of the choice.
    wall_ms: i64,
    /// Possible data loss, and other facts that the operator must weigh.
    pub warnings: Vec<String>,
}

/// The member that starts the new ensemble.
pub(super) struct Start<'a> {
    pub member: &'a Member,
    pub zxid: Zxid,
    pub work: Work<'a>,
}

pub(super) enum Work<'a> {
    /// An interrupted run has prepared everything.
    Resume(&'a Journal),
    Prepare(Choice<'a>),
    /// The data of a server that has never been a member.
    Standalone(Source<'a>),
}

impl<'a> Plan<'a> {
    pub(super) fn new(members: &'a [Member], args: &Recover) -> Result<Plan<'a>, Failure> {
        let wall_ms = jiff::Timestamp::now().as_millisecond();
        let mut plan = Plan { start: None, emptied: members.iter().collect(), wall_ms, warnings: Vec::new() };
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
        refuse_newer_save(members)?;
        let resumed = members.iter().find_map(|member| {
            let journal = member.files.pending.as_ref()?;
            Some(Start { member, zxid: Zxid(journal.chosen?), work: Work::Resume(journal) })
        });
        let start = match resumed {
            Some(start) => start,
            None if args.empty => plan.start_with(members, &members[0], Source::EmptyTree)?,
            None => plan.choose(members, args.superseded)?,
        };
        if matches!(start.work, Work::Prepare(_)) {
            refuse_unelectable(start.member)?;
        }

        plan.emptied.retain(|member| !std::ptr::eq(*member, start.member));
        plan.warnings.push(format!("writes after {} that only members not named here have are lost", start.zxid));
        plan.warnings.extend(ineffective_choice(start.member));
        Ok(Plan { start: Some(start), ..plan })
    }

    fn choose(&mut self, members: &'a [Member], is_superseded: bool) -> Result<Start<'a>, Failure> {
        let current =
            members.iter().flat_map(|member| member.files.current.iter().map(move |history| (member, history)));
        let superseded =
            members.iter().flat_map(|member| member.files.superseded.iter().map(move |history| (member, history)));
        let (current, superseded) = (Vec::from_iter(current), Vec::from_iter(superseded));
        let candidates = if is_superseded { &superseded } else { &current };
        let standalone_after = |member: &Member| member.files.standalone_after().filter(|_| !is_superseded);
        let source = if is_superseded { Source::Superseded } else { Source::Current };
        // Rank by epoch and zxid as in an election, ignoring standalone writes. In a tie, prefer the first member that
        // has no standalone writes and needs no repair.
        let rank = |&&(member, history): &&(&'a Member, &'a History)| {
            let after = standalone_after(member);
            let is_whole = (after.is_none(), history.partial_up_to.is_none(), history.problems.is_empty());
            let epoch = if after == Some(Zxid::ZERO) { 0 } else { member.files.choice(source(history)).current_epoch };
            (epoch, after.unwrap_or(history.last), is_whole)
        };
        let Some(&(member, history)) = candidates.iter().rev().max_by_key(rank) else {
            return Err(Failure::new(match (is_superseded, superseded.is_empty()) {
                (true, _) => "no superseded-* files hold usable data; nothing was changed",
                (false, false) => {
                    "only superseded-* files hold usable data: restore them with --superseded. To continue with an \
                     empty tree, add --empty"
                }
                (false, true) => {
                    "no directory holds usable data: run this on another member, or restore a backup. To continue \
                     with an empty tree, add --empty"
                }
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
        self.start_with(members, member, source(history))
    }

    fn start_with(&mut self, members: &[Member], member: &'a Member, source: Source<'a>) -> Result<Start<'a>, Failure> {
        let has_joined = member.files.accepted_epoch.max(member.files.current_epoch) > Some(0);
        if members.len() == 1 && member.is_standalone && !has_joined {
            return Ok(Start { member, zxid: source.zxid(), work: Work::Standalone(source) });
        }

        let mut choice = member.files.choice(source);
        // The next epoch must be one that none of these members has seen.
        choice.accepted_epoch = members.iter().map(|one| one.files.latest_epoch).fold(choice.accepted_epoch, i64::max);
        choice.resets_membership = self.check_membership(member, source)?;
        Ok(Start { member, zxid: source.zxid(), work: Work::Prepare(choice) })
    }

    /// Warns of transactions that only `other` has. Rejects data of two ensembles, whose zxids are not comparable.
    fn compare(
        &mut self,
        (member, chosen): (&Member, &History),
        (other, theirs): (&Member, &History),
        is_superseded: bool,
    ) -> Result<(), Failure> {
        let (name, common) = (other.name.display(), theirs.last.min(chosen.last));
        let ours = chosen.files.header_up_to(&RealDisk, common);
        let shared = ours.as_ref().map(|header| header.zxid());
        let same_zxid =
            shared.and_then(|zxid| theirs.files.header_up_to(&RealDisk, zxid).filter(|header| header.zxid() == zxid));
        let differs = same_zxid.is_some() && same_zxid != ours;

        // If the logs have no transaction in common, as after a purge, only the trees can show what is lost.
        let standalone_after = other.files.standalone_after();
        let needs_trees = (same_zxid.is_none() || differs) && !is_superseded && standalone_after != Some(Zxid::ZERO);
        let lacked = needs_trees.then(|| difference(theirs, chosen)).transpose()?;
        let refusal = |why: &str| refuse_to_choose(why, (member, chosen), (other, theirs));
        let different = "hold different histories, so zxids do not show which is newer";
        if lacked.as_ref().is_some_and(Difference::is_unrelated) {
            return refusal(different);
        }

        if let Some(after) = standalone_after {
            self.warnings.push(format!(
                "{name}: what a standalone server wrote after {after} is not in the chosen data. Such writes do not \
                 count in the comparison; to keep them, run `oxkeeper recover` on that member alone"
            ));
            return Ok(());
        }

        let shared = shared.max(Some(chosen.start()).filter(|start| *start <= theirs.last));
        // The start of an epoch is not a transaction.
        let shares_nothing = shared == Some(Zxid::ZERO) && theirs.last.counter() > 0;
        let committed = Zxid(other.files.markers.committed.zxid).min(theirs.last);
        let lacks_committed = chosen.start() <= theirs.last && shared.is_some_and(|shared| shared < committed);
        if differs || shares_nothing {
            if !is_superseded {
                return refusal(different);
            }
            self.warnings
                .push(format!("{name}: its current data, up to {}, is another history and is lost", theirs.last));
        } else if lacks_committed && !is_superseded {
            return refusal(&format!(
                "have forked: the first has the later epoch, but lacks transactions up to {committed} that the second \
                 knows to be committed"
            ));
        } else if let Some(shared) = shared.filter(|shared| *shared < theirs.last && theirs.last.counter() > 0) {
            let last = theirs.last;
            self.warnings
                .push(format!("{name}: its transactions after {shared} up to {last} are not in the chosen data"));
        }
        if let Some(lacked) = lacked.filter(|it| !it.is_continued() && theirs.partial_up_to.is_none()) {
            self.warnings
                .push(format!("{name}: it has writes that are not in the chosen data, which {}", lacks(&lacked)));
        }
        if let Some(lost) = theirs.lost_up_to.filter(|lost| *lost > chosen.last) {
            self.warnings.push(format!("{name}: it had logged transactions up to {lost} that cannot be used"));
        }
        Ok(())
    }

    /// Whether the configured server list has to replace a membership that a reconfiguration has left in the data.
    fn check_membership(&mut self, member: &Member, source: Source<'_>) -> Result<bool, Failure> {
        let config_node = source.history().and_then(|history| history.config_node.as_deref());
        let held = startup::reconfigured(&RealDisk, &member.files.dirs, config_node);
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
    pub(super) fn aside_of(&self, member: &'a Member) -> String {
        member
            .files
            .pending
            .as_ref()
            .filter(|_| self.resumes(member))
            .map_or_else(|| aside_at(self.wall_ms), |journal| journal.aside.clone())
    }

    /// Whether an interrupted change of `member` does what this plan wants.
    fn resumes(&self, member: &Member) -> bool {
        match self.start.as_ref().filter(|start| std::ptr::eq(start.member, member)) {
            Some(start) => matches!(start.work, Work::Resume(_)),
            None => member.files.pending.as_ref().is_some_and(|journal| journal.chosen.is_none()),
        }
    }

    /// The chosen member is prepared first and finished last. So no member is emptied before the data is safe, and a
    /// run that follows an interruption makes the same choice.
    pub(super) fn apply(&self) -> Result<(), Failure> {
        let journal = self.start.as_ref().map(|start| match &start.work {
            Work::Resume(journal) => Ok((*journal).clone()),
            Work::Prepare(choice) => start.member.files.prepare(&RealDisk, choice, self.wall_ms),
            Work::Standalone(source) => start.member.files.prepare_standalone(&RealDisk, *source, self.wall_ms),
        });
        let journal = journal.transpose()?;
        let resets = journal.as_ref().is_some_and(|journal| journal.creates(RESET_FILE));
        self.emptied.iter().try_for_each(|member| self.empty(member, resets))?;
        if let Some((start, journal)) = self.start.as_ref().zip(journal) {
            journal.finish(&RealDisk, &start.member.files.dirs)?;
            remove_staging(&start.member.files.dirs);
        }
        Ok(())
    }

    fn empty(&self, member: &Member, resets_membership: bool) -> Result<(), Failure> {
        let dirs = &member.files.dirs;
        if !folder_of(&dirs.snapshots).is_dir() && !dirs.logs.is_dir() {
            return Ok(());
        }
        member.files.empty(&RealDisk, self.wall_ms, resets_membership)?;
        remove_staging(dirs);
        if member.heals {
            member.files.allow_vote(&RealDisk)?;
        }
        Ok(())
    }
}

fn difference(earlier: &History, later: &History) -> Result<Difference, Failure> {
    earlier.compare_with(&RealDisk, later).map_err(Failure::new)
}

/// Continues a sentence whose subject is the later tree.
fn lacks(found: &Difference) -> String {
    let subtrees = Vec::from_iter(found.subtrees.iter().map(|path| path.escape_debug().to_string())).join(", ");
    match found.lacking {
        0 => "has each of its znodes".into(),
        count => format!("lacks {count} of its znodes, or has them in another version (such as those in {subtrees})"),
    }
}

/// Always fails, and names what the choice of each member would lose. `why` follows the names of both.
fn refuse_to_choose(why: &str, one: (&Member, &History), other: (&Member, &History)) -> Result<(), Failure> {
    let mut text = format!("{} and {} {why}.", one.0.name.display(), other.0.name.display());
    for ((member, kept), (loser, lost)) in [(one, other), (other, one)] {
        let (name, loser, lacks) = (member.name.display(), loser.name.display(), lacks(&difference(lost, kept)?));
        text += &format!("\nKeeping {name} gives up the data of {loser}: the kept tree {lacks}.");
    }
    Err(Failure::new(format!(
        "{text}\nTo keep exactly one member's data, stop all members, run `oxkeeper restore ZOO_CFG ZOO_CFG --replace` on \
         it, and start it first. Nothing was changed"
    )))
}

fn server_list(member: &Member) -> Option<&Ensemble> {
    member.configured.as_ref().filter(|list| list.voters().next().is_some())
}

/// Only a leader can pass its data on.
fn refuse_unelectable(member: &Member) -> Result<(), Failure> {
    match server_list(member).zip(member.id) {
        Some((list, id)) if !list.may_lead(id) => Err(Failure::new(format!(
            "{}: it is not a voter, or has weight 0, and cannot lead. Make it a voter in the server list of all members, \
             or copy its version-2 directories to a voter and run the command there. Nothing was changed",
            member.name.display()
        ))),
        _ => Ok(()),
    }
}

/// A warning if the other members will not take the chosen member's data by themselves.
fn ineffective_choice(member: &Member) -> Option<String> {
    let advice = "with selfHealing.enabled=false, run `oxkeeper recover --rejoin` on each other member. No \
                  session ends, so restart all clients";
    server_list(member).filter(|_| !member.heals).map(|_| format!("{}: {advice}", member.name.display()))
}

/// A member that waits for a leader's data may have saved a later state than any that a recovery could choose.
fn refuse_newer_save(members: &[Member]) -> Result<(), Failure> {
    let newest = members.iter().flat_map(|member| &member.files.current).map(|history| history.last).max();
    for member in members.iter().filter(|member| member.files.is_replacing()) {
        let saved = abandoned_saves(&member.files.dirs).into_iter().max_by_key(|(_, zxid)| *zxid);
        if let Some((dir, zxid)) = saved.filter(|(_, zxid)| Some(*zxid) > newest) {
            return Err(Failure::new(format!(
                "{} holds newer data, up to {zxid}. To continue with it, run `{}`. To continue without it, move that \
                 directory away. Nothing was changed",
                dir.display(),
                restore_saved(&dir, &config_argument(&member.name))
            )));
        }
    }
    Ok(())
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
    let file = folder_of(&member.files.dirs.snapshots).join("myid");
    (!file.exists()).then(|| {
        format!(
            "{} is missing: check the path. A new disk needs `oxkeeper init DIR --myid ID --no-initialize` first",
            file.display()
        )
    })
}

/// A warning if the saved membership of a member that rejoins will replace its configured one.
fn outdated_membership(member: &Member) -> Option<String> {
    let held = startup::reconfigured(&RealDisk, &member.files.dirs, None).ok()??;
    let (name, reset) = (member.name.display(), member.files.dirs.snapshots.join(RESET_FILE));
    (!held.is_same(member.configured.as_ref()?) && !reset.exists()).then(|| {
        let (held, reset) = (shown(&held), shell_word(&reset));
        format!(
            "{name}: its saved server list stays in effect ({held}); to use the configured one, run `touch {reset}`"
        )
    })
}
