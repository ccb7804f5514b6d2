//! Watches one server: what it sends must be on its disk, what it applies must be committed, and its roles must follow
//! each other as Zab says. The driver calls these functions as things happen.

use super::Check;
use super::Step;
use super::digests::has_replaced_flipped_timeout;
use super::forks::Ripening;
use super::healing::Servers;
use super::sessions::LastReads;
use crate::config::Ensemble;
use crate::consensus::election::{Notification, PeerState};
use crate::consensus::extension::{self, Field};
use crate::consensus::zab::{LinkId, Packet, Rejection, ServerId, Voters, kind};
use crate::disk::procedures::LogEntry;
use crate::disk::{EpochFile, Epochs, StoreError};
use crate::member::{Fatal, Job, MembershipChange, Mode, Output, Port, Status};
use crate::simulation::coverage::Situation;
use crate::simulation::driver::{Death, Process};
use crate::simulation::journal::packet_name;
use crate::simulation::network::LEARNER;
use crate::state::engine::forwarding_error;
use crate::wire::jute::Reader;
use crate::wire::proto::txn::TxnRecord;
use crate::wire::proto::{JUTE_MAX_BUFFER, OpCode, Zxid};
use bytes::Bytes;
use std::collections::BTreeMap;

/// What is known about a server from the end of one role to the end of the next.
#[derive(Debug, Default)]
pub(crate) struct RoleView {
    /// Unique in a run.
    number: u64,
    /// The number of the role of its leader, which may be its own.
    pub leader: Option<u64>,
    pub(super) ripening: Option<Ripening>,
    /// The epoch that it has chosen as leader.
    epoch: Option<i64>,
    /// The highest accepted epoch that followers reported before that.
    reported_epoch: i64,
    is_established: bool,
    /// The end of the log when the election began, and whether the first vote is still to come.
    last: Zxid,
    awaits_vote: bool,
    /// How many of its transactions it has applied as committed.
    pub(super) applied: Option<usize>,
    stop: Option<Stop>,
    has_stopped: bool,
    pub(super) last_reads: LastReads,
    /// The learners that have sent ACKEPOCH, and those of them that may count.
    pub(super) present: Servers,
    pub(super) countable: Servers,
    /// Those that had not accepted the epoch before.
    pub(super) promised: Servers,
    /// The voters whose votes have disputed this member's tree.
    pub(super) objectors: Servers,
    /// When a peer last disputed its tree. A leader acts on that within `syncLimit`, and rebuilds the tree in its next role.
    pub(super) objected_ms: Option<i64>,
    /// It has received LEADERINFO.
    pub(super) has_leader: bool,
    /// The learners that have acknowledged NEWLEADER.
    synchronized: Servers,
    pub(super) has_seen_mismatch: bool,
    /// Its previous role ended with a mismatch, and it has not rebuilt its tree since.
    has_disputed_tree: bool,
    /// How many transactions it had applied when it stopped serving in its previous role.
    served: Option<usize>,
    /// What `applied` was when the member stopped serving in this role.
    last_applied: Option<usize>,
    /// The end of the log when it began to serve. After a SNAP sync, digests are compared only from there on.
    pub(super) synced: Zxid,
    /// The last conditional COMMIT that it has sent to each server.
    pub(super) conditions: BTreeMap<usize, Zxid>,
}

#[derive(Debug, Clone, Copy)]
struct Stop {
    since_ms: i64,
    aborts: bool,
}

impl RoleView {
    pub(crate) fn is_aborted(&self) -> bool {
        self.stop.is_some_and(|stop| stop.aborts)
    }
}

/// What has come over one quorum connection.
#[derive(Debug, Default)]
pub(crate) struct LinkView {
    /// The epoch of LEADERINFO.
    epoch: i64,
    /// The last transaction that was committed before NEWLEADER.
    history: Zxid,
    has_new_leader: bool,
    is_observer: bool,
    /// The peer has announced that it accepts cumulative ACKs and COMMITs.
    is_cumulative: bool,
    pub(super) accepts_conditions: bool,
    /// The last proposal that this side has acknowledged.
    acked: Option<Zxid>,
    /// The links whose SNAP syncs were running when it was ready for one.
    syncs_before: Vec<LinkId>,
}

impl Check<'_> {
    pub(crate) fn new_role(&mut self) -> RoleView {
        self.state.last_role += 1;
        RoleView { number: self.state.last_role, ..RoleView::default() }
    }

    pub(crate) fn dials(&mut self, p: &mut Process) {
        p.role.awaits_vote = false;
        self.rule(p.n, !p.role.has_disputed_tree, format_args!("H4: keeps the tree that differed from its leader's"));
    }

    /// A rule about one server and its own disk.
    pub(super) fn local_rule(&mut self, n: usize, holds: bool, what: std::fmt::Arguments<'_>) {
        if !holds && self.state.checks_rules {
            self.fail_always(n, what);
        }
    }

    pub(super) fn rule(&mut self, n: usize, holds: bool, what: std::fmt::Arguments<'_>) {
        if !holds && self.state.checks_rules {
            self.fail(n, what);
        }
    }

    /// After each step of the core, before its outputs are performed.
    pub(crate) fn step(&mut self, p: &mut Process) {
        match p.member.take_rejection() {
            // Correct servers meet deposed leaders, and a leader meets learners that do not fit it.
            None | Some((_, Rejection::StaleLeader { .. })) => {}
            Some((link, Rejection::Other(_))) if p.links.get(&link).is_none_or(|link| link.side != LEARNER) => {}
            Some((_, rejection)) => self.fail(p.n, format_args!("C2/C3/C4/C5: rejects a packet: {rejection}")),
        }
        if p.is_in_epoch() && !p.role.is_aborted() {
            self.applied(p);
            if p.commits() && !p.member.is_blocked() && !p.status.is_stopping {
                self.healed(p);
            }
        }
    }

    /// After the outputs of a step.
    pub(crate) fn applied_ahead(&mut self, p: &mut Process) {
        if p.role.applied.is_some() && !p.role.is_aborted() && !p.tree().is_logged(p.tree().zxid()) {
            self.applied(p);
        }
        self.ripen(p);
    }

    /// What a serving member has applied is committed, and on the disks of a quorum (D1, D11).
    fn applied(&mut self, p: &mut Process) {
        let (n, count) = (p.n, self.state.files[p.n].count_until(p.tree().zxid()));
        let Some(before) = p.role.applied.replace(count).filter(|before| *before < count) else { return };
        self.agrees_with_leader(p, before, count);
        if has_replaced_flipped_timeout(p) {
            self.dispute_begins();
        }
        for at in before..count {
            let (zxid, record) = self.state.files[n].transactions[at].clone();
            self.say(n, format_args!("applies {zxid}"));
            self.model(|_| Step::Deliver { node: n, zxid });
            if !p.is_leader && !self.plan.is_standalone && at == self.history.committed.len() {
                self.reach(Situation::CommittedByFollower);
            }
            self.history.commit(at, zxid, &record, n, Some(p.epoch()));
            let durable = self.state.files[n].durable;
            if zxid > durable {
                self.reach(Situation::AppliedAhead);
            }
            let holds = zxid <= durable || !self.plan.is_standalone;
            self.rule(n, holds, format_args!("D1: applies {zxid}, and its disk ends at {durable}"));
            let has = |id: ServerId| self.state.files[id as usize - 1].has_had(zxid);
            if !self.history.has_quorum(zxid, has) {
                let by_oracle = self.plan.oracle.is_some_and(|granted| has(granted as ServerId + 1));
                self.rule(n, by_oracle, format_args!("D1: commits {zxid}, which no quorum has on disk"));
                self.reach(Situation::OracleCommit);
            }
            if self.plan.is_standalone {
                self.reach(Situation::Standalone);
            }
        }
        // A transaction that is applied ahead of the log may have its Append among the outputs that are still to come.
        if self.state.files[n].transactions[count - 1].0 < p.tree().last_transaction() {
            return;
        }
        if self.state.files[n].is_diverged {
            self.diverged(p);
        }
        self.digest(p, count);
    }

    fn digest(&mut self, p: &Process, count: usize) {
        let files = &self.state.files[p.n];
        if files.is_whole_at(p.tree().zxid()) && !files.is_diverged {
            self.report.comparisons += 1;
            self.history.check_digest(p.n, count, p.tree().digest());
        }
    }

    /// A snapshot from a SNAP sync shows parts of later transactions. No client may read it before they have come.
    pub(crate) fn tree_is_whole(&mut self, p: &Process) {
        let zxid = p.tree().zxid();
        let files = &self.state.files[p.n];
        if p.status.mode.serves() && !files.is_whole_at(zxid) && !files.is_disguised {
            self.fail(p.n, format_args!("ATOMIC: serves a fuzzy snapshot at {zxid}"));
        }
    }

    pub(crate) fn status(&mut self, p: &mut Process, before: Status) {
        let (n, mode) = (p.n, p.status.mode);
        if mode == Mode::ReadOnly && before.mode != mode {
            self.note(n, "serves read-only", 0, 0);
            if self.plan.settings.read_only_after_ms.is_none() {
                self.fail(n, "serves read-only, which is not enabled");
            }
        }
        if !p.is_in_epoch() {
            p.role.last_applied = p.role.applied.take().or(p.role.last_applied);
        } else if p.role.applied.is_none() && !p.role.is_aborted() {
            self.begins_to_serve(p);
        }
    }

    /// Everything that a member has applied when it begins to serve is committed.
    pub(crate) fn begins_to_serve(&mut self, p: &mut Process) {
        let (n, epoch, zxid) = (p.n, self.state.files[p.n].current_epoch, p.tree().zxid());
        self.note(n, "serves epoch", epoch, zxid.0);
        let count = self.state.files[n].count_until(zxid);
        match (self.plan.is_standalone, p.is_leader) {
            (true, _) => self.commit_log(n),
            (_, true) => self.established(p),
            _ => {
                let transactions = &self.state.files[n].transactions[..count];
                for (at, (zxid, record)) in transactions.iter().enumerate() {
                    self.history.commit(at, *zxid, record, n, Some(epoch));
                }
                self.model(|files| Step::Joined { node: n, epoch, history: files[n].zxids(count) });
            }
        }
        let transactions = self.state.files[n].transactions.clone();
        self.keeps(n, &transactions, "serves");
        self.state.files[n].may_yield = false;
        self.agrees_with_leader(p, 0, count);
        p.role.applied = Some(count);
        self.state.files[n].is_misled &= p.links.values().any(|link| self.state.misleading.contains(&link.wire));
        self.end_doubts_if_settled(n);
        p.role.synced = self.state.files[n].transactions.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        // The step that releases the new status may also have applied transactions whose Append is still to come.
        // `applied_ahead` compares the tree then.
        if p.tree().is_logged(zxid) || zxid <= p.role.synced {
            self.digest(p, count);
        }
        if self.state.files[n].is_whole_at(zxid) {
            self.history.check_ephemerals(n, &p.tree());
        }
    }

    /// The core has resumed the reactors. Held clients get their replies before a barrier lets the new status out.
    pub(crate) fn resumed(&mut self, p: &mut Process, outputs: &[Output]) {
        p.leader_read_ms = self.clock(p.n);
        let status = p.member.status();
        // Read-only mode disconnects the held clients, and an election may end it in the same step.
        let is_read_only = status.mode == Mode::ReadOnly
            || outputs.iter().any(|output| matches!(output, Output::Status(Status { mode: Mode::ReadOnly, .. })));
        if status.serving_since_ms == p.status.serving_since_ms || is_read_only || p.is_in_epoch() {
            return;
        }
        if status.mode == Mode::Leading && p.role.epoch.is_none() {
            // The oracle or its weight lets it lead alone.
            self.history.sole_epoch = status.epoch_start.epoch().into();
            self.commit_log(p.n);
        } else {
            self.begins_to_serve(p);
        }
    }

    /// A leader acts as if a quorum had its history.
    fn established(&mut self, p: &mut Process) {
        let (n, epoch) = (p.n, p.role.epoch.unwrap_or(0));
        if std::mem::replace(&mut p.role.is_established, true) {
            return;
        }
        self.note(n, "establishes epoch", epoch, 0);
        let has_history = |id| id == p.id() || p.role.synchronized.has(id);
        let holds = self.plan.oracle.is_some() || p.active().is_none_or(|all| Voters::of(all).is_quorum(has_history));
        self.rule(n, holds, format_args!("I2: establishes epoch {epoch} before a quorum has acknowledged NEWLEADER"));
        self.report.terms += 1;
        p.role.leader = Some(p.role.number);
        let count = self.state.files[n].transactions.len();
        self.model(|files| Step::Established { node: n, epoch, history: files[n].zxids(count) });
        self.history.established(epoch, (n, p.role.number), &self.state.files[n].transactions);
        p.active().into_iter().for_each(|active| self.history.activated(epoch, active));
    }

    pub(crate) fn append(&mut self, p: &mut Process, zxid: Zxid, record: &Bytes) {
        if p.is_leader || self.plan.is_standalone {
            self.proposal(p, zxid, record);
        }
        let transactions = &mut self.state.files[p.n].transactions;
        let before = transactions.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        transactions.push((zxid, record.clone()));
        if zxid <= before || p.status.mode == Mode::ReadOnly {
            self.fail(p.n, format_args!("D7: appends {zxid} after {before}, as {:?}", p.status.mode));
        } else if p.role.has_stopped {
            self.fail_always(p.n, format_args!("BOUNDED: appends {zxid} after it has stopped"));
        }
    }

    /// A proposal shows first in the leader's log or in a packet, depending on the order of the outputs.
    fn proposal(&mut self, p: &mut Process, zxid: Zxid, record: &Bytes) {
        if !self.history.proposed(zxid, record, p.role.number) {
            return;
        }
        if self.has_wrong_tree(p) {
            self.history.wrong_digests.insert(zxid);
        }
        let node = p.n;
        self.model(|_| Step::Propose { node, epoch: p.role.epoch.unwrap_or(0), zxid });
        self.expiry(p, zxid, record);
        if p.status.is_stopping {
            self.fail(node, format_args!("proposes {zxid} while it shuts down"));
        }
    }

    pub(crate) fn job(&mut self, p: &mut Process, job: &Job) {
        match job {
            Job::FlushLog { .. } => {
                self.note(p.n, "ends its role", 0, 0);
                let is_saved = !p.member.is_saving_membership();
                self.local_rule(p.n, is_saved, format_args!("D12: ends its role before its membership is saved"));
                let recent_ms = self.clock(p.n) - 2 * self.plan.settings.times.sync_ms;
                p.role = RoleView {
                    objected_ms: p.role.objected_ms.filter(|at_ms| *at_ms >= recent_ms),
                    stop: p.role.stop,
                    has_disputed_tree: p.role.has_seen_mismatch,
                    served: p.role.last_applied,
                    ..self.new_role()
                };
            }
            Job::Truncate(zxid, _) => {
                let files = &self.state.files[p.n];
                let is_logged = files.transactions.iter().any(|(logged, _)| logged == zxid);
                if is_logged && (p.tree().zxid()..files.last()).contains(zxid) && !files.is_harmed {
                    self.fail(p.n, format_args!("D15: reloads a tree that has nothing after {zxid}"));
                }
            }
            Job::WriteEpoch(EpochFile::Accepted, epoch, _) if p.is_leader => p.role.epoch = Some(*epoch),
            Job::WriteEpoch(EpochFile::Current, epoch, _) if p.is_leader => self.counted(p, *epoch),
            Job::SaveMembership(change) => {
                let MembershipChange::Activate(next) = &**change else { return };
                self.note(p.n, "activates configuration", next.version, 0);
                if let Some(epoch) = p.role.epoch {
                    self.history.activated(epoch, next);
                }
                self.activation(p.n, next);
            }
            Job::SaveMembershipInBackground(change) => {
                let MembershipChange::Activate(next) = &**change else { return };
                let (zxid, durable) = (Zxid(next.version), self.state.files[p.n].durable);
                let what = format_args!("D12: saves configuration {zxid} as active, and its disk ends at {durable}");
                self.rule(p.n, zxid <= durable, what);
            }
            _ => {}
        }
    }

    /// The log is flushed after a role. A sound member that served in it has applied only what a quorum has (D15).
    pub(crate) fn role_ended(&mut self, p: &Process) {
        let files = &self.state.files[p.n];
        let Some(rest) = p.role.served.and_then(|count| files.transactions.get(count..)) else { return };

        let is_in_doubt =
            p.role.has_disputed_tree || p.tree().fault().is_some() || files.is_diverged || files.is_misled;
        let is_exempt =
            is_in_doubt || self.plan.is_standalone || p.status.is_stopping || p.status.mode != Mode::Looking;
        if is_exempt || p.member.is_blocked() || rest.iter().any(|(_, record)| is_reconfig(record)) {
            return;
        }

        let zxid = p.tree().zxid();
        let has = |id: ServerId| self.state.files[id as usize - 1].has_had(zxid);
        let is_decided = self.history.is_committed(zxid) || self.history.has_quorum(zxid, has);
        if rest.iter().any(|(late, _)| *late == zxid) && !is_decided {
            self.fail(p.n, format_args!("D15: applies {zxid} at the end of its role, and no quorum has it"));
        }
    }

    /// The core has changed its configurations. A serving member saves them afterwards.
    pub(crate) fn announced(&mut self, p: &mut Process, active: &Ensemble) {
        let saved = p.active().map_or(0, |saved| saved.version);
        let before = std::mem::replace(&mut p.running_version, active.version).max(saved);

        if active.version < before {
            self.fail(p.n, format_args!("D12: goes from configuration {before:x} back to {:x}", active.version));
        } else if active.version > saved {
            self.note(p.n, "activates configuration", active.version, 0);
            self.activation(p.n, active);
        }
    }

    /// A start finds every configuration that the log proposes in the membership's files, also that of a Java server (D12).
    pub(crate) fn begins_to_log(&mut self, p: &Process, entries: &[LogEntry]) {
        let Some(saved) = p.membership.as_ref().filter(|_| self.plan.reconfigures && p.commits()) else { return };

        for LogEntry { zxid, .. } in entries.iter().filter(|entry| is_reconfig(&entry.record)) {
            let is_saved = saved.last_seen().version >= zxid.0;
            self.rule(p.n, is_saved, format_args!("D12: logs reconfiguration {zxid} before it has saved it"));
        }
    }

    /// A configuration that no server has applied yet is active only if both quorums have its transaction (D12).
    fn activation(&mut self, n: usize, next: &Ensemble) {
        let (zxid, committed) = (Zxid(next.version), self.history.configuration());
        if next.version > committed.version && zxid.counter() > 0 {
            let has = |id: ServerId| self.state.files[id as usize - 1].has_had(zxid);
            let holds = Voters::of(committed).is_quorum(has) && Voters::of(next).is_quorum(has);
            self.rule(n, holds, format_args!("D12: activates configuration {zxid}, which is only proposed"));
        }
    }

    pub(crate) fn epoch_written(&mut self, p: &Process, file: EpochFile, epoch: i64) {
        let (n, files) = (p.n, &mut self.state.files[p.n]);
        let (known, what) = match file {
            EpochFile::Accepted => (&mut files.accepted_epoch, "accepts epoch"),
            EpochFile::Current => (&mut files.current_epoch, "enters epoch"),
        };
        let before = std::mem::replace(known, epoch);
        files.lacks_data &= file != EpochFile::Current;
        self.note(n, what, epoch, 0);
        if epoch < before {
            self.fail(n, format_args!("D6: writes {file:?} epoch {epoch} after {before}"));
        }
        if file == EpochFile::Current && p.is_leader {
            self.history.leads(epoch, (n, p.role.number));
            self.model(|_| Step::Leads { node: n, epoch });
        }

        let sync = p.links.values().map(|link| &link.view).find(|view| view.has_new_leader && view.epoch == epoch);
        if let Some(&LinkView { history, .. }) = sync.filter(|_| file == EpochFile::Current) {
            let durable = self.state.files[n].durable;
            let holds = history.counter() == 0 || history <= durable;
            self.local_rule(n, holds, format_args!("D3: enters epoch {epoch} with {durable} of {history}"));
        }
    }

    /// The log is written out for an election, and the epochs are read (D5, D6, D9).
    pub(crate) fn flushed(
        &mut self,
        p: &mut Process,
        last: Zxid,
        epochs: Result<Option<Epochs>, StoreError>,
    ) -> Result<Option<Epochs>, Death> {
        let n = p.n;
        let Some(epochs) = epochs.map_err(|error| self.disk_error(n, "D5", error))? else { return Ok(None) };
        self.note(n, "looks with", last.0, epochs.current);
        let files = &mut self.state.files[n];
        let (accepted, current, durable) = (files.accepted_epoch, files.current_epoch, files.durable);
        (files.accepted_epoch, files.current_epoch) = (epochs.accepted, epochs.current);
        if epochs.accepted < accepted || epochs.current < current {
            self.fail(n, format_args!("D6: had epochs {accepted} and {current}, and has {epochs:?}"));
        }
        // The start of an epoch is not a transaction, so the vote must name what is on disk.
        let last = if last.counter() == 0 { durable } else { last };
        if last != durable && !self.state.files[n].is_lost {
            self.fail(n, format_args!("D9: takes {last} for the end of its log, and its disk ends at {durable}"));
        }
        (p.role.last, p.role.awaits_vote) = (last, true);
        Ok(Some(epochs))
    }

    /// A voter's first vote for itself describes its log (D9), unless it stands back.
    pub(crate) fn vote(&mut self, p: &mut Process, to: ServerId, notification: &Notification) {
        let (state, vote) = (notification.state, notification.vote);
        self.say(p.n, format_args!("votes to {to}: {state:?} {vote:x?}"));
        let is_candidate = state == PeerState::Looking && vote.leader == p.id() && vote.epoch > 0;
        let holds = !(is_candidate && p.role.has_disputed_tree);
        self.rule(p.n, holds, format_args!("H4: is a candidate with the tree that differed from its leader's"));
        let is_first = state == PeerState::Looking && std::mem::take(&mut p.role.awaits_vote);
        if is_first && vote.stands_back() {
            return self.rule(p.n, !self.state.files[p.n].is_lost, format_args!("H1: votes, and has lost its data"));
        }
        if is_first && vote.leader == p.id() && p.active().is_some_and(|all| all.voters().any(|it| it.id == p.id())) {
            let (last, files) = (p.role.last, &self.state.files[p.n]);
            let has_standalone =
                self.state.files.iter().any(|it| it.standalone_write.is_some() || it.may_have_standalone_write);
            let waits = vote.epoch < 0 && (has_standalone || self.state.may_expect_standalone[p.n]);
            if files.is_lost {
                return self.rule(p.n, vote.zxid == Zxid(-1), format_args!("H1: votes, and has lost its data"));
            } else if (files.is_harmed || self.state.may_doubt[p.n] || waits) && vote.zxid < last {
                return;
            }
            // A leader whose counter is exhausted nominates itself.
            let is_nominee = last.counter() > self.plan.settings.epoch_zxids_max && vote.zxid == last.next();
            self.rule(
                p.n,
                vote.zxid == last || is_nominee,
                format_args!("D9: votes with {}, and has {last}", vote.zxid),
            );
        }
    }

    fn say_packet(&self, p: &Process, verb: &str, id: LinkId, packet: &Packet) {
        if !self.journal.shows_details(self.now) {
            return;
        }
        let peer = p.links.get(&id).map_or(0, |link| self.wires[&link.wire].ends[1 - link.side].node + 1);
        let bytes = packet.data.as_ref().map_or(0, Bytes::len);
        let Packet { kind, zxid, .. } = packet;
        self.say(p.n, format_args!("{verb} {peer} on {id:x}: {} ({kind}) {zxid}, {bytes} bytes", packet_name(*kind)));
    }

    /// A packet is about to be given to the core.
    pub(crate) fn received(&mut self, p: &mut Process, id: LinkId, packet: &Packet) {
        self.say_packet(p, "receives from", id, packet);
        if p.is_leader
            && packet.kind == extension::PACKET
            && let Ok(extension) = extension::Extension::decode(packet.data.as_deref().unwrap_or_default())
        {
            self.note_objection(p, &extension);
        }

        let snap_syncs = if packet.kind == kind::ACKEPOCH { snap_syncs(p).collect() } else { Vec::new() };
        let Some(link) = p.links.get_mut(&id) else { return };
        if link.side == LEARNER {
            self.learner_receives(p.n, link.wire, link.view.epoch, packet);
        }
        let view = &mut link.view;
        if let Some(announcement) = extension::announcement(packet) {
            view.is_cumulative |= announcement.0.contains(&Field::Cumulative);
            view.accepts_conditions |= announcement.0.contains(&Field::ConditionalCommits);
        }
        match packet.kind {
            kind::FOLLOWERINFO if p.role.epoch.is_none() => {
                p.role.reported_epoch = p.role.reported_epoch.max(packet.zxid.0 >> 32);
            }
            kind::OBSERVERINFO => view.is_observer = true,
            kind::ACKEPOCH => {
                view.syncs_before = snap_syncs;
                // Accepted links have the numbers of their wires.
                let learner = self.wires[&id].ends[LEARNER].node;
                p.role.present.insert(learner);
                if !packet.data.as_deref().unwrap_or_default().starts_with(&(-1i32).to_be_bytes()) {
                    p.role.promised.insert(learner);
                } else if p.role.epoch > Some(self.state.files[p.n].current_epoch) {
                    self.reach(Situation::EpochAcceptedBefore);
                }
                if !self.state.uncountable.contains(&id) {
                    p.role.countable.insert(learner);
                }
            }
            kind::ACK if packet.zxid.counter() == 0 => p.role.synchronized.insert(self.wires[&id].ends[LEARNER].node),
            kind::LEADERINFO => {
                view.epoch = packet.zxid.epoch().into();
                (p.role.has_leader, p.role.objected_ms) = (true, None);
            }
            kind::NEWLEADER => view.has_new_leader = true,
            kind::COMMIT | kind::INFORM | kind::TRUNC | kind::SNAP if !view.has_new_leader => {
                view.history = packet.zxid;
            }
            kind::UPTODATE => {
                p.role.leader = self.state.forks.leaders.remove(&link.wire);
                if link.port == Port::ObserverMaster {
                    self.reach(Situation::ObserverMaster);
                }
            }
            kind::COMMITANDACTIVATE => {
                let designated = packet.data.as_deref().and_then(|data| Reader::unlimited(data).long().ok());
                self.report.handovers += u64::from(designated != p.member.elected());
            }
            _ => {}
        }
        // A learner that has stopped discards what it reads, as `check_append` verifies.
        let appends = link.side == LEARNER && !p.member.has_stopped();
        if appends && p.disk.unlogged_bytes > self.plan.settings.unlogged_bytes_max {
            self.fail_always(p.n, format_args!("BOUNDED: reads on with {} bytes unlogged", p.disk.unlogged_bytes));
        }
    }

    /// What a packet promises must be on disk before it leaves (D2 to D4).
    pub(crate) fn sent(&mut self, p: &mut Process, id: LinkId, packet: &Packet) {
        let (n, zxid, epoch) = (p.n, packet.zxid, i64::from(packet.zxid.epoch()));
        self.say_packet(p, "sends to", id, packet);
        if p.links[&id].side != LEARNER {
            self.master_sends(p, id);
            self.conditions(p, id, packet);
        }
        self.cumulative(p, id, packet);
        let (view, files) = (&p.links[&id].view, &self.state.files[n]);
        let (accepted, current, durable) = (files.accepted_epoch, files.current_epoch, files.durable);
        match packet.kind {
            // It is sent again at UPTODATE, when newer proposals may be on their way to the log.
            kind::ACK if zxid.counter() == 0 => {
                let history = view.history;
                let holds = current == epoch && (history.counter() == 0 || history <= durable);
                let what = format_args!("D3: ACK of NEWLEADER {zxid} with epoch {current}, {durable} of {history}");
                self.local_rule(n, holds, what);
            }
            kind::ACK => self.local_rule(n, zxid <= durable, format_args!("D2: ACK of {zxid}, on disk is {durable}")),
            kind::ACKEPOCH => {
                self.state.uncountable.extend(files.must_not_count().then_some(p.links[&id].wire));
                let observes = p.active().is_some_and(|active| !Voters::of(active).contains(p.id()));
                let is_durable = accepted == view.epoch || observes && accepted > view.epoch;
                self.local_rule(n, is_durable, format_args!("D4: ACKEPOCH with epoch {accepted} on disk"));
            }
            kind::LEADERINFO if p.is_leader => {
                let reported = p.role.reported_epoch;
                self.rule(n, epoch > reported, format_args!("I1: leads {epoch}, a follower has {reported}"));
                self.local_rule(n, epoch == accepted, format_args!("D4: LEADERINFO {epoch}, on disk is {accepted}"));
            }
            kind::UPTODATE => {
                if p.is_leader {
                    let is_durable = p.role.epoch == Some(current);
                    self.local_rule(n, is_durable, format_args!("D3: UPTODATE with epoch {current} on disk"));
                    self.established(p);
                }
                self.state.forks.leaders.extend(p.role.leader.map(|leader| (id, leader)));
            }
            kind::PROPOSAL if p.role.epoch == Some(epoch) => {
                self.proposal(p, zxid, packet.data.as_ref().expect("a proposal has a record"));
            }
            kind::TRUNC if p.role.epoch == Some(self.history.newest_epoch().max(self.history.sole_epoch)) => {
                // Accepted links have the numbers of their wires.
                let end = &self.wires[&id].ends[LEARNER];
                let learner = &self.state.files[end.node];
                let removed = learner.transactions.get(learner.count_until(zxid)).map(|(removed, _)| *removed);
                // The oracle may have let the leader commit it alone since it decided on the TRUNC.
                let is_needed = |removed| self.history.is_committed(removed) && self.plan.oracle != Some(n);
                let holds = end.is_closed || !removed.is_some_and(is_needed);
                self.rule(n, holds, format_args!("D1: TRUNC to {zxid} removes a committed transaction"));
            }
            kind::REQUEST => self.forwarded(n, packet.data.as_deref().unwrap_or_default()),
            _ => {}
        }
    }

    /// A peer that has not announced otherwise needs an ACK or a COMMIT for each proposal.
    fn cumulative(&mut self, p: &mut Process, id: LinkId, packet: &Packet) {
        let (zxid, view) = (packet.zxid, &mut p.links.get_mut(&id).expect("the link is open").view);
        let before = if packet.kind == kind::ACK && zxid.counter() > 0 { view.acked.replace(zxid) } else { None };
        let situation = match packet.kind {
            kind::ACK if before.is_some_and(|before| !zxid.follows(before)) => Situation::CumulativeAck,
            kind::COMMIT if packet.data.is_some() => Situation::CumulativeCommit,
            _ => return,
        };
        self.reach(situation);
        self.local_rule(p.n, view.is_cumulative, format_args!("C3: {situation:?} {zxid} to a peer without them"));
    }

    /// A Java leader would stop on a request that it cannot decode.
    fn forwarded(&mut self, n: usize, data: &[u8]) {
        let mut reader = Reader::unlimited(data);
        let op = reader.long().and_then(|_| reader.int()).and_then(|_| reader.int()).expect("the core has encoded it");
        if let Some(error) = forwarding_error(OpCode(op), reader.rest(), JUTE_MAX_BUFFER) {
            self.fail(n, format_args!("forwards a request of type {op} that is unfit: {error:?}"));
        }
    }

    /// An observer waits while `leader.maxConcurrentSnapSyncs` are running. A voter does not wait, so its sync may begin
    /// after the observer has its permit.
    pub(crate) fn snap_sync(&mut self, p: &Process, id: LinkId) {
        let Some(view) = p.links.get(&id).map(|link| &link.view).filter(|view| view.is_observer) else { return };
        let counts = |other: &LinkId| p.links[other].view.is_observer || view.syncs_before.contains(other);
        let (running, limit) = (snap_syncs(p).filter(counts).count(), self.plan.settings.snap_syncs_max);
        if running >= limit {
            self.fail_always(p.n, format_args!("BOUNDED: starts an observer's SNAP sync beside {running} others"));
        } else if view.syncs_before.len() >= limit {
            self.reach(Situation::SyncLimited);
        }
    }

    pub(crate) fn shutdown_begins(&mut self, p: &mut Process, aborts: bool) {
        p.role.stop = Some(Stop { since_ms: self.clock(p.n), aborts });
        if !aborts && p.commits() && !p.status.mode.forwards() && p.member.outstanding() > 0 {
            self.reach(Situation::ShutdownWithWrites);
        }
    }

    /// A leader that stops before its timeout has committed all that it proposed. An abort has applied all of the log.
    pub(crate) fn stopped(&mut self, p: &mut Process) {
        p.role.has_stopped = true;
        let Some(Stop { since_ms, aborts }) = p.role.stop else { return self.fail(p.n, "stops unasked") };
        let files = &self.state.files[p.n];
        let (zxid, last) = (p.tree().zxid(), files.transactions.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid));
        let is_early = self.clock(p.n) - since_ms < self.plan.settings.times.tick_ms;
        let leads = p.role.is_established || self.plan.is_standalone;
        let expected = if aborts { p.disk.logged } else { last };
        if zxid.max(Zxid::ZERO) < expected && (aborts || leads && is_early && p.commits()) {
            self.fail(p.n, format_args!("stops at {zxid}, and its log goes on to {expected}"));
        }
    }

    pub(crate) fn fatal(&mut self, p: &Process, fatal: Fatal) {
        self.fail_always(p.n, format_args!("exits, although self-healing is on: {fatal:?}"));
    }
}

pub(super) fn is_reconfig(record: &[u8]) -> bool {
    TxnRecord::decode(record).is_ok_and(|it| it.header.op == OpCode::RECONFIG.0)
}

fn snap_syncs(p: &Process) -> impl Iterator<Item = LinkId> {
    p.links.iter().filter(|(_, link)| link.sends_snapshot()).map(|(id, _)| *id)
}
