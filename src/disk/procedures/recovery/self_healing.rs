//! The file side of self-healing. A member whose files are damaged starts without data, and leaves them untouched until
//! it has received a leader's snapshot. A member whose files are only a prefix records that. Must not depend on the
//! role of the server.

use super::startup::{LoadTimes, Loaded};
use super::verdict::{EpochRepair, Excuse, Shortfall, misplaced_logs};
use crate::consensus::membership::startup::{RESET_FILE, damaged_membership, is_list_outdated};
use crate::disk::format::epoch::{EPOCHS, valid_epoch};
use crate::disk::fs::set_aside::{SUPERSEDED, set_aside};
use crate::disk::markers::{self, Damage, MemberState, Phase, Record};
use crate::disk::procedures::{Storage, supersede};
use crate::disk::{self, Disk, EpochFile, Epochs, Fresh, Recovered, StoreError, Watermark};
use crate::state::tree::Tree;
use crate::wire::proto::{Zxid, path};

/// When the files are loaded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    Start,
    /// The core is running and owns the record, so a new shortfall cannot be recorded.
    Reload,
}

impl<D: Disk> Storage<D> {
    /// Whether this server may replace its data with another member's.
    pub(crate) fn heals(&self) -> bool {
        let has_peers = self.config.more.ensemble.voters().any(|voter| Some(voter.id) != self.config.more.my_id);
        self.config.self_healing_enabled && self.config.is_quorum() && has_peers
    }

    /// The second step of a start: reads the files into a new tree.
    pub(crate) fn load(&self) -> Result<Loaded, StoreError> {
        for Damage { path, what } in Record::read(&self.disk, &self.dirs).damage {
            tracing::warn!(path = %path.display(), what, "a file of the state record is damaged or missing");
        }
        self.repair_observers_epoch()?;
        let loaded = self.give_up_damaged_membership(self.load_or_report(Occasion::Start)?)?;
        // Zab does not write the file again if the leader has the epoch that the record names.
        let accepted = loaded.loss.as_ref().map(|_| self.epochs_without_data().accepted);
        if let Some(accepted) = accepted.filter(|epoch| Some(*epoch) != self.valid_epoch(EpochFile::Accepted)) {
            self.write_epoch(EpochFile::Accepted, accepted)?;
        }
        Ok(loaded)
    }

    /// Reads the files of a running server again: after a TRUNC sync, or if the leader's snapshot cannot be used.
    pub(crate) fn reload(&self) -> Result<Loaded, StoreError> {
        self.load_or_report(Occasion::Reload)
    }

    fn load_or_report(&self, occasion: Occasion) -> Result<Loaded, StoreError> {
        let Storage { disk, dirs, .. } = self;
        let misplaced = if self.heals() { self.refuse_lost_logs()?.or(misplaced_logs(disk, dirs)?) } else { None };
        let loss = match markers::data_loss(disk, dirs).or(misplaced.map(|error| error.to_string())) {
            Some(reason) if self.heals() => reason,
            Some(reason) => {
                let why = format!(
                    "this member's data was found unusable and has not been replaced yet ({reason}). Start it with its \
                     ensemble's zoo.cfg and selfHealing.enabled=true, or run `oxkeeper recover --yes {}`, which can lose writes",
                    self.config.tool_argument()
                );
                return Err(StoreError::Folder { path: dirs.snapshots.clone(), why });
            }
            None => match self.accept_deleted_logs(occasion).and_then(|()| self.load_files(occasion)) {
                Err(error) if self.heals() && error.is_damage() => error.cause(),
                loaded => return loaded,
            },
        };
        let mut tree = self.empty_tree();
        tree.set_zxid(Zxid(-1));
        let (recovered, times) = (Recovered::nothing(), LoadTimes::default());
        Ok(Loaded { tree, is_partial: false, loss: Some(loss), recovered, times })
    }

    /// A member whose logs were all deleted has its snapshot as a prefix. A standalone server refuses it, because no
    /// other server has the rest.
    fn accept_deleted_logs(&self, occasion: Occasion) -> Result<(), StoreError> {
        let Storage { disk, dirs, .. } = self;
        if occasion == Occasion::Reload || !self.heals() || !dirs.list_logs(disk)?.is_empty() {
            return Ok(());
        }
        let Some(last) = dirs.list_snapshots(disk)?.first().map(|newest| newest.zxid) else { return Ok(()) };
        let Some(durable) = Watermark::read(disk, dirs).missing_after(last, i64::MIN) else { return Ok(()) };
        tracing::warn!(%durable, "the transaction logs were deleted: starting with the snapshot of {last}");
        self.update_record(|record| {
            record.files.fuzzy = Some(last.0);
            let (committed, state) = (record.markers.committed.zxid, self.member_state(record));
            state.acknowledged = state.acknowledged.max(durable.0).max(committed);
        })?;
        disk::lower_watermark(disk, dirs, last).map(drop)
    }

    /// An `acceptedEpoch` above the record is damage, or the promise of a Java server. A voter keeps it, and makes the
    /// leader begin a later epoch. No leader does that for an observer, and no quorum counts on an observer's promise.
    fn repair_observers_epoch(&self) -> Result<(), StoreError> {
        let votes = self.config.more.my_id.is_none_or(|me| self.config.more.ensemble.voters().any(|it| it.id == me));
        if votes || !self.heals() {
            return Ok(());
        }
        let (found, recorded) =
            (self.valid_epoch(EpochFile::Accepted), self.markers().state.map(|it| *it.accepted.end()));
        let Some(recorded) = recorded.filter(|epoch| EPOCHS.contains(epoch) && found > Some(*epoch)) else {
            return Ok(());
        };
        tracing::warn!(found, recorded, "acceptedEpoch is too high; writing it again from the state record");
        self.write_epoch(EpochFile::Accepted, recorded)
    }

    /// No server starts beside a damaged `membership`. Without it, the member may have forgotten a reconfiguration that
    /// it has acknowledged, so it rejoins. It keeps its data, unless it needs that file to replace an outdated server list.
    fn give_up_damaged_membership(&self, loaded: Loaded) -> Result<Loaded, StoreError> {
        let Storage { disk, dirs, config, .. } = self;
        let is_needed = self.heals() && !disk.is_file(&dirs.snapshots.join(RESET_FILE));
        let Some(path) = damaged_membership(disk, dirs).filter(|_| is_needed) else { return Ok(loaded) };

        let why = format!("{}: the checksum is wrong", path.display());
        let is_outdated = is_list_outdated(config, loaded.tree.get(path::CONFIG).and_then(|node| node.data()));
        tracing::warn!("{why}; using the configured server list until this member has synchronized with a leader");
        self.update_record(|record| {
            let state = self.member_state(record);
            if is_outdated {
                state.phase = Phase::Replacing(why);
            } else if state.phase == Phase::Settled {
                state.phase = Phase::Rejoining;
            }
        })?;
        set_aside(disk, &dirs.snapshots, &path.file_name().unwrap_or_default().to_string_lossy(), SUPERSEDED)?;

        if is_outdated { self.load_or_report(Occasion::Start) } else { Ok(loaded) }
    }

    /// Runs between reading the data and repairing it, because the repair erases the evidence of a shortfall. Returns
    /// whether the tree holds parts of transactions that the logs lack.
    pub(super) fn check_recovered(
        &self,
        recovered: &Recovered,
        unreached: Option<Zxid>,
        occasion: Occasion,
    ) -> Result<bool, StoreError> {
        let (Storage { disk, dirs, config, .. }, last) = (self, recovered.last_zxid.max(Zxid::ZERO));
        let record = Record::read(disk, dirs);
        let base = recovered.snapshot.as_ref().map(|(name, _)| name.zxid);
        let is_marked = disk::is_incomplete(disk, dirs)?;
        let unmarked = base.filter(|base| !is_marked && record.files.incomplete.contains(&base.0));
        // With forceSync=no the operator has accepted that a power failure loses the end of the log.
        let counts = |found: &Shortfall| config.force_sync || found.excuse.is_some_and(|it| it != Excuse::Accepted);
        let shortfall = Shortfall::find(disk, dirs, &record, recovered, unreached).filter(counts);
        let is_partial = is_marked || unmarked.is_some() || shortfall.is_some_and(|found| found.is_fuzzy);
        if !is_partial {
            self.check_fuzzy_range(recovered)?;
        }
        let is_known = record.markers.state.is_some_and(|it| it.acknowledged > last.0 || it.phase == Phase::Rejoining);
        let is_damage = |found: &Shortfall| found.excuse.is_none() || occasion == Occasion::Reload && !is_known;
        if let Some(Shortfall { reached, .. }) = shortfall.filter(|found| self.heals() && is_damage(found)) {
            let what = format!("the data ends at {last}, but this member had transaction {reached}");
            return Err(StoreError::Damaged { path: dirs.logs.clone(), offset: 0, what, remedy: String::new() });
        }
        if let Some(base) = unmarked {
            tracing::warn!(%base, "{} was lost or changed; writing it again", supersede::INCOMPLETE);
            supersede::mark_incomplete(disk, dirs, base)?;
        }
        if let Some(shortfall) = shortfall.filter(|_| occasion == Occasion::Start) {
            self.record_shortfall(shortfall, last, base)?;
        }
        Ok(is_partial)
    }

    fn record_shortfall(&self, shortfall: Shortfall, last: Zxid, base: Option<Zxid>) -> Result<(), StoreError> {
        let Shortfall { reached, excuse, is_fuzzy } = shortfall;
        let why = excuse.unwrap_or(Excuse::Accepted).describe();
        let parts = if is_fuzzy { "; the snapshot contains some of them in part" } else { "" };
        tracing::warn!(%reached, "{why}: starting with the transactions up to {last}, and without any later ones{parts}");
        self.update_record(|record| {
            record.files.fuzzy = base.filter(|_| is_fuzzy).map(|base| base.0);
            if record.files.log_dir.is_some() {
                record.files.log_dir = markers::separate_log_dir(&self.dirs);
            }
            let has_joined = record.markers.state.is_some() || self.valid_epoch(EpochFile::Current) > Some(0);
            if self.config.self_healing_enabled && (has_joined || self.config.is_quorum()) {
                let state = self.member_state(record);
                state.acknowledged = state.acknowledged.max(reached.0);
                // Like a wiped member, a member without data is bound by no earlier server list.
                state.server_lists.retain(|_| excuse != Some(Excuse::Reset));
            }
        })
    }

    /// The first transaction of an epoch may follow any zxid, so without a later digest only the record shows that a
    /// snapshot or a log before it is missing.
    pub(super) fn check_lineage(&self, tree: &Tree, has_wrong_digest: bool) -> Result<(), StoreError> {
        let applies = self.heals() && !self.config.accept_damage;
        let markers = self.markers();
        let current = markers.state.as_ref().and_then(|state| state.current);
        let entered = current.filter(|_| has_wrong_digest);
        let Some(missing) = markers.lineage().gap_in(&tree.lineage(), entered).filter(|_| applies) else {
            return Ok(());
        };

        let what = format!("a snapshot or a log is missing: the data lacks transaction {missing}, but has later ones");
        Err(StoreError::Damaged { path: self.dirs.logs.clone(), offset: 0, what, remedy: String::new() })
    }

    /// Brings the record and the epoch files up to date, after a start has loaded usable data.
    pub(super) fn note_start(&self, tree: &Tree, fresh: Fresh, disputed: Option<(i64, i64)>) -> Result<(), StoreError> {
        let (Storage { disk, dirs, config, .. }, last, mut repair) = (self, tree.zxid(), None);
        let reset = self.pending_reset(tree)?;
        self.update_record(|record| {
            self.note_commands(record, reset, tree);
            if let Some(state) = &mut record.markers.state {
                state.disputed = disputed;
            }
            if !config.self_healing_enabled {
                return;
            }
            record.files.log_dir = markers::separate_log_dir(dirs);
            let recorded = record.markers.state.as_ref().and_then(|state| state.current);
            // Without a current epoch, the data can still be an ensemble's: after a copy, or an interrupted first sync.
            let has_history = record.markers.lineage().end().max(last).0 >> 32 > 0;
            if config.is_quorum() {
                repair = EpochRepair::plan(disk, dirs, record.markers.state.as_ref(), last);
            } else if self.valid_epoch(EpochFile::Current).max(recorded) > Some(0) || has_history {
                let is_new = fresh != Fresh::No;
                self.member_state(record).begin_standalone_run(self.run_id, last, is_new);
            }
            if let Some(EpochRepair { epochs, is_exact }) = repair {
                let state = self.member_state(record);
                state.accepted = epochs.accepted..=epochs.accepted;
                // A recorded shortfall has the same effect, and ends if the missing files come back.
                if !is_exact && state.phase == Phase::Settled && last.0.max(0) >= state.acknowledged {
                    state.phase = Phase::Rejoining;
                }
            }
        })?;
        let Some(EpochRepair { epochs: Epochs { accepted, current }, is_exact }) = repair else { return Ok(()) };
        let source = if is_exact { "the state record" } else { "the data" };
        tracing::warn!(
            accepted,
            current,
            "an epoch file is missing, invalid or too low; writing it again from {source}"
        );
        self.write_epoch(EpochFile::Accepted, accepted)?;
        self.write_epoch(EpochFile::Current, current)
    }

    /// The epochs of a member whose data cannot be used. Its `currentEpoch` stays as it is, even if it is invalid.
    pub(in crate::disk::procedures) fn epochs_without_data(&self) -> Epochs {
        let recorded = self.markers().state.map(|state| *state.accepted.end()).filter(|epoch| EPOCHS.contains(epoch));
        let current = self.valid_epoch(EpochFile::Current);
        let accepted = self.valid_epoch(EpochFile::Accepted).max(recorded).or(current).unwrap_or(0).max(0);
        Epochs { accepted, current: current.filter(|current| (0..=accepted).contains(current)).unwrap_or(0) }
    }

    fn valid_epoch(&self, which: EpochFile) -> Option<i64> {
        valid_epoch(&self.disk, &self.dirs, which)
    }

    pub(in crate::disk::procedures) fn member_state<'a>(&self, record: &'a mut Record) -> &'a mut MemberState {
        let initial = || MemberState::new(self.valid_epoch(EpochFile::Accepted).unwrap_or(0));
        record.markers.state.get_or_insert_with(initial)
    }
}
