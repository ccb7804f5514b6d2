//! Zab's follower and observer for one connection to the leader (`Learner`, `Follower`, `Observer`). The learner
//! accepts the leader's epoch, synchronizes, and then logs, acknowledges and applies the leader's transactions.
//!
//! At NEWLEADER, the learner makes the synchronized history durable, then `currentEpoch`, and only then sends the ACK
//! (D3). It acknowledges a proposal only after that ACK, and only when the proposal is durable (D2).

use super::observer_master::Observers;
use super::{Encoder, History, LinkId, Output, PROTOCOL, Packet, Plan, Rejection, ServerId, Times, Violation, kind};
use crate::disk::{EpochFile, Epochs};
use crate::mutant::{self, Mutant};
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::session::SessionId;
use crate::wire::proto::txn::{Txn, TxnRecord};
use crate::wire::proto::{OpCode, Zxid};
use bytes::Bytes;
use std::collections::VecDeque;

/// The link id of a learner's connection to its leader.
pub(crate) const LEADER: LinkId = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Waiting for LEADERINFO.
    Discovery,
    /// Waiting for DIFF, TRUNC or SNAP.
    AwaitingSyncMode,
    /// The caller is truncating the log or installing a snapshot.
    Installing,
    /// Receiving the missing transactions, until NEWLEADER.
    Synchronization,
    /// NEWLEADER has arrived. Waiting until the log is durable up to this zxid.
    Persisting(Zxid),
    /// NEWLEADER is acknowledged. Waiting for UPTODATE, which the leader sends once it has a quorum.
    Synced,
    /// Clients are served.
    Broadcast,
}

impl Phase {
    /// The event that the learner waits for, as named in error messages.
    fn awaited(self) -> &'static str {
        match self {
            Phase::Discovery => "LEADERINFO",
            Phase::AwaitingSyncMode => "DIFF, TRUNC or SNAP",
            Phase::Installing | Phase::Persisting(_) => "this server's disk",
            Phase::Synchronization => "NEWLEADER",
            Phase::Synced => "UPTODATE",
            Phase::Broadcast => "PING",
        }
    }

    fn unexpected(self, kind: i32) -> Rejection {
        Rejection::UnexpectedPacket { kind, awaited: self.awaited() }
    }
}

/// A follower or an observer.
#[derive(Debug)]
pub(crate) struct Learner {
    me: ServerId,
    observer: bool,
    times: Times,
    epochs: Epochs,
    epoch: i64,
    phase: Phase,
    history: History,
    /// Proposals received during the sync and not yet appended to the log. The first `committed_proposals` are
    /// committed.
    proposals: VecDeque<(Zxid, Bytes)>,
    committed_proposals: usize,
    /// The size of those committed proposals, in bytes.
    held_bytes: usize,
    /// The last committed zxid.
    committed: Zxid,
    /// The last conditional COMMIT: the leader's log has this transaction, and the two are a quorum (D16).
    condition: Option<Zxid>,
    /// The number of transactions that this follower has committed by itself, and whose COMMIT is still to come.
    committed_early: usize,
    /// The leader's last zxid, as reported in its replies to REVALIDATE.
    leader_zxid: Zxid,
    /// The last zxid that was acknowledged to the leader.
    acked: Zxid,
    /// See [`Learner::ack_cumulatively`].
    is_cumulative: bool,
    encoder: Encoder,
    /// Set at UPTODATE: clients are served once this zxid is applied. Until then the tree may be a fuzzy snapshot that
    /// contains parts of later transactions (ATOMIC).
    serves_from: Option<Zxid>,
    /// The leader's configuration, until it is active.
    config: Option<Bytes>,
    /// The zxid of the SNAP or TRUNC, if the sync began with one.
    installed_zxid: Zxid,
    /// The zxid and the designated leader of each reconfiguration that is committed and not applied.
    activations: VecDeque<(Zxid, ServerId)>,
    /// The observers of this follower. Set while it serves.
    observers: Option<Observers>,
    /// Request a SNAP sync if the leader has this epoch.
    snapshot_in_epoch: Option<i64>,
    /// Set if the leader must ignore this server's history in discovery. It caps the `currentEpoch` that ACKEPOCH
    /// reports. See [`Learner::abstain`].
    abstains: Option<i32>,
    deadline_ms: i64,
}

impl Learner {
    /// Starts discovery on a new connection by sending FOLLOWERINFO or OBSERVERINFO. All transactions in `history` must
    /// be logged, and the sync decides about those that are not applied. `version` is that of the active configuration.
    #[allow(clippy::too_many_arguments)]
    pub(crate) fn new(
        me: ServerId,
        observer: bool,
        version: i64,
        history: History,
        epochs: Epochs,
        times: Times,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Self {
        let mut info = me.to_bytes();
        PROTOCOL.encode(&mut info);
        version.encode(&mut info);
        let packet_kind = if observer { kind::OBSERVERINFO } else { kind::FOLLOWERINFO };
        let (committed, acked) = (history.applied(), history.applied());
        let learner = Learner {
            me,
            observer,
            times,
            epochs,
            epoch: 0,
            phase: Phase::Discovery,
            history,
            proposals: VecDeque::new(),
            committed_proposals: 0,
            held_bytes: 0,
            committed,
            condition: None,
            committed_early: 0,
            leader_zxid: Zxid::ZERO,
            acked,
            is_cumulative: false,
            encoder: Encoder::default(),
            serves_from: None,
            config: None,
            installed_zxid: Zxid::ZERO,
            activations: VecDeque::new(),
            observers: None,
            snapshot_in_epoch: None,
            abstains: None,
            deadline_ms: now_ms + times.init_ms,
        };
        learner.send(&Packet::with(packet_kind, Zxid(epochs.accepted << 32), info), out);
        learner
    }

    /// Requests a SNAP sync after a failed TRUNC. If the leader still has the last accepted epoch, this server reports
    /// an empty log, as if it had lost its disk. To a leader of a later epoch it reports its real last zxid, because
    /// that leader's discovery must take this server's history into account.
    pub(crate) fn want_copy(&mut self) {
        self.snapshot_in_epoch = Some(self.epochs.accepted);
    }

    /// Makes ACKEPOCH report an empty log, so that the leader sends a snapshot and does not count this server for the
    /// quorum in discovery. `current` caps the reported `currentEpoch`. With 0, the leader's safeguards may still count
    /// this server as a voter without data. With -1, it never counts.
    pub(crate) fn abstain(&mut self, current: i32) {
        self.abstains = Some(current);
    }

    /// Makes ACKEPOCH report `current` instead of the `currentEpoch` on disk.
    pub(crate) fn claim_epoch(&mut self, current: i64) {
        self.epochs.current = current;
    }

    /// Lowers the accepted epoch in memory, so that this server can join a leader of `epoch`. Only a server that
    /// does not vote may do so, because no quorum relies on it to reject earlier epochs.
    pub(crate) fn lower_accepted_epoch(&mut self, epoch: i64) {
        self.epochs.accepted = epoch;
    }

    /// From now on, acknowledges only the last of the newly logged proposals, because this leader applies an ACK to all
    /// earlier proposals too. A Java leader needs one ACK for each proposal.
    pub(crate) fn ack_cumulatively(&mut self) {
        self.is_cumulative = true;
    }

    /// The encoder for packets to the leader.
    pub(crate) fn encoder(&mut self) -> &mut Encoder {
        &mut self.encoder
    }

    /// The leader's epoch, or 0 before LEADERINFO.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch
    }

    /// Ends the role and returns the history, for the next role.
    pub(crate) fn into_history(self) -> History {
        self.history
    }

    /// The retained and the outstanding transactions.
    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// For a change of its limits.
    pub(crate) fn history_mut(&mut self) -> &mut History {
        &mut self.history
    }

    /// Whether the caller must stop reading until the log has caught up. Nothing after NEWLEADER is logged before then.
    pub(crate) fn is_full_until_logged(&self) -> bool {
        matches!(self.phase, Phase::Persisting(_)) && self.holds_too_much()
    }

    fn holds_too_much(&self) -> bool {
        self.held_bytes > self.history.lag_max
    }

    /// The observers of this follower that may have clients.
    pub(crate) fn serving_observers(&self) -> impl Iterator<Item = LinkId> {
        self.observers.iter().flat_map(Observers::serving)
    }

    /// Whether this server is connected as an observer.
    pub(crate) fn observes(&self) -> bool {
        self.observer
    }

    /// Whether clients are served.
    pub(crate) fn serves(&self) -> bool {
        self.phase == Phase::Broadcast && self.serves_from.is_none()
    }

    /// The last zxid that is known to be committed.
    pub(crate) fn committed(&self) -> Zxid {
        self.committed
    }

    /// The last zxid that the leader is known to have assigned. Requests that are forwarded now get higher ones. An
    /// observer may not have received this transaction yet.
    pub(crate) fn last_made(&self) -> Zxid {
        self.leader_zxid.max(self.history.last())
    }

    /// Records that the leader has assigned this zxid, as a REVALIDATE reply or an earlier connection has shown. See
    /// [`Learner::last_made`].
    pub(crate) fn note_leader_zxid(&mut self, zxid: Zxid) {
        self.leader_zxid = self.leader_zxid.max(zxid);
    }

    fn send(&self, packet: &Packet, out: &mut Vec<Output>) {
        out.push(Output::Send { link: LEADER, packet: packet.encode() });
    }

    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn receive(&mut self, packet: Packet, now_ms: i64, out: &mut Vec<Output>) -> Result<(), Violation> {
        Ok(self.try_receive(packet, now_ms, out)?)
    }

    /// Handles a packet from the leader. After a protocol violation, the caller must end the role.
    pub(crate) fn try_receive(&mut self, packet: Packet, now_ms: i64, out: &mut Vec<Output>) -> Result<(), Rejection> {
        let timeout_ms = match self.phase {
            Phase::Synced | Phase::Broadcast => self.times.sync_ms,
            _ => self.times.init_ms,
        };
        self.deadline_ms = now_ms + timeout_ms;
        match self.phase {
            Phase::Discovery => self.on_leader_info(&packet, out),
            Phase::AwaitingSyncMode => Ok(self.on_sync_mode(&packet, out)?),
            Phase::Installing => Err(self.phase.unexpected(packet.kind)),
            Phase::Synchronization | Phase::Persisting(_) | Phase::Synced => Ok(self.synchronize(packet, now_ms, out)?),
            Phase::Broadcast => Ok(self.broadcast(packet, out)?),
        }
    }

    fn on_leader_info(&mut self, packet: &Packet, out: &mut Vec<Output>) -> Result<(), Rejection> {
        if packet.kind != kind::LEADERINFO {
            return Err(self.phase.unexpected(packet.kind));
        }
        self.epoch = packet.zxid.0 >> 32;
        let late = mutant::is(Mutant::AcceptedEpochLate);
        self.snapshot_in_epoch.take_if(|epoch| *epoch != self.epoch);
        let current = match self.epoch.cmp(&self.epochs.accepted) {
            std::cmp::Ordering::Less => {
                return Err(Rejection::StaleLeader { epoch: self.epoch, accepted: self.epochs.accepted });
            }
            // This server has already accepted this epoch, from this leader or another. It must not count twice (I1).
            std::cmp::Ordering::Equal => -1,
            std::cmp::Ordering::Greater => {
                if !late {
                    out.push(Output::WriteEpoch(EpochFile::Accepted, self.epoch));
                }
                self.epochs.current as i32
            }
        };
        let current = self.abstains.map_or(current, |highest| highest.min(current));
        self.snapshot_in_epoch = self.abstains.map(|_| self.epoch).or(self.snapshot_in_epoch);
        let last = if self.snapshot_in_epoch.is_some() { Zxid(-1) } else { self.history.last() };
        self.send(&Packet::with(kind::ACKEPOCH, last, current.to_bytes()), out);
        if late {
            out.push(Output::WriteEpoch(EpochFile::Accepted, self.epoch));
        }
        self.phase = Phase::AwaitingSyncMode;
        Ok(())
    }

    fn on_sync_mode(&mut self, packet: &Packet, out: &mut Vec<Output>) -> Result<(), Violation> {
        match packet.kind {
            kind::DIFF | kind::TRUNC if self.snapshot_in_epoch.is_some() => {
                return Err(Violation::new("the leader sent DIFF or TRUNC, but this server needs a SNAP sync"));
            }
            kind::DIFF => {
                self.phase = Phase::Synchronization;
                self.keep_log_up_to(self.history.last(), out);
            }
            kind::TRUNC => {
                self.phase = Phase::Installing;
                if !mutant::is(Mutant::UndecidedSkipped) {
                    self.keep_log_up_to(packet.zxid, out);
                }
                out.push(Output::Truncate(packet.zxid));
            }
            kind::SNAP => {
                self.phase = Phase::Installing;
                out.push(Output::Install(packet.zxid));
            }
            kind::PING => {}
            packet_kind => return Err(self.phase.unexpected(packet_kind).into()),
        }
        Ok(())
    }

    /// The leader's history has this server's transactions up to `zxid`.
    fn keep_log_up_to(&mut self, zxid: Zxid, out: &mut Vec<Output>) {
        out.extend(self.history.advance(zxid, |_, _| {}).map(Output::Apply));
        self.committed = self.history.applied();
        self.acked = self.committed;
    }

    /// Reports that a SNAP or TRUNC is done: the files and the tree now end at `zxid`.
    pub(crate) fn installed(&mut self, zxid: Zxid, now_ms: i64) {
        assert_eq!(self.phase, Phase::Installing, "a snapshot was installed outside a SNAP or TRUNC sync");
        assert!(self.proposals.is_empty(), "D10: {} proposals precede the sync to {zxid}", self.proposals.len());
        self.history.reset(zxid);
        (self.committed, self.acked, self.installed_zxid) = (zxid, zxid, zxid);
        self.phase = Phase::Synchronization;
        self.deadline_ms = now_ms + self.times.init_ms;
    }

    /// This server has waited for its own disk. The leader could not answer what it had not been sent yet.
    pub(crate) fn postpone_handshake(&mut self, waited_ms: i64) {
        if self.phase != Phase::Broadcast {
            self.deadline_ms += waited_ms;
        }
    }

    fn synchronize(&mut self, packet: Packet, now_ms: i64, out: &mut Vec<Output>) -> Result<(), Violation> {
        let Packet { kind: packet_kind, zxid, data, .. } = packet;
        let data = data.unwrap_or_default();
        match packet_kind {
            kind::PROPOSAL => self.queue_proposal(zxid, data, out)?,
            kind::COMMIT => self.commit_during_sync(zxid, out)?,
            kind::COMMITANDACTIVATE => {
                self.activates(zxid, &data)?;
                self.commit_during_sync(zxid, out)?;
            }
            kind::INFORM => {
                self.queue_proposal(zxid, data, out)?;
                self.commit_during_sync(zxid, out)?;
            }
            kind::INFORMANDACTIVATE => {
                self.activates(zxid, &data)?;
                self.queue_proposal(zxid, data.slice(8..), out)?;
                self.commit_during_sync(zxid, out)?;
            }
            kind::NEWLEADER if self.phase == Phase::Synchronization => {
                if zxid != Zxid(self.epoch << 32) {
                    return Err(Violation(format!(
                        "NEWLEADER {zxid} does not match the leader's epoch {}",
                        self.epoch
                    )));
                }
                if data.len() > 1 {
                    out.push(Output::Seen(data.clone()));
                    self.config = Some(data);
                }
                if mutant::is(Mutant::EpochBeforeHistory) {
                    out.push(Output::WriteEpoch(EpochFile::Current, self.epoch));
                }
                self.log_committed(out)?;
                self.phase = Phase::Persisting(self.history.last());
                out.push(Output::Flush);
                self.persisted(now_ms, out);
            }
            kind::UPTODATE if self.phase == Phase::Synced => self.up_to_date(out)?,
            kind::NEWLEADER | kind::UPTODATE => {
                return Err(self.phase.unexpected(packet_kind).into());
            }
            // Other packets, including PING, get no reply during the sync, as in Java.
            _ => {}
        }
        Ok(())
    }

    /// Queues a proposal during the sync. A duplicate is ignored, and a gap is a violation (C2).
    fn queue_proposal(&mut self, zxid: Zxid, record: Bytes, out: &mut Vec<Output>) -> Result<(), Violation> {
        let before = self.proposals.back().map_or(self.history.last(), |(zxid, _)| *zxid);
        if zxid <= before {
            // The leader may serialize the snapshot after it has built NEWLEADER. The snapshot can then contain a newer
            // configuration than that packet.
            if zxid <= self.installed_zxid
                && let Some(text) = self.check(zxid, &record, out)?
            {
                self.config = Some(text);
            }
            return Ok(());
        }
        self.check(zxid, &record, out)?;
        if !zxid.follows(before) {
            return Err(Violation(format!("gap in the transactions: PROPOSAL {zxid} does not follow {before}")));
        }
        self.proposals.push_back((zxid, record));
        Ok(())
    }

    /// Checks that a record can be decoded and has this zxid. Returns the new configuration if it is a reconfig.
    fn check(&self, zxid: Zxid, record: &[u8], out: &mut Vec<Output>) -> Result<Option<Bytes>, Violation> {
        let decoded = TxnRecord::decode(record)
            .map_err(|error| Violation(format!("PROPOSAL {zxid} cannot be decoded: {error}")))?;
        if decoded.header.zxid() != zxid {
            return Err(Violation(format!("PROPOSAL {zxid} contains transaction {}", decoded.header.zxid())));
        }
        let configuration = configuration_of(&decoded);
        if !mutant::is(Mutant::ProposedForgotten) {
            out.extend(configuration.clone().map(Output::Seen));
        }
        Ok(configuration)
    }

    /// Handles a commit during the sync. It must be for the oldest uncommitted proposal (C3).
    fn commit_during_sync(&mut self, zxid: Zxid, out: &mut Vec<Output>) -> Result<(), Violation> {
        let next = self.proposals.get(self.committed_proposals);
        let (next, length) = next.map_or((None, 0), |(zxid, record)| (Some(*zxid), record.len()));
        if Some(zxid) != next {
            // The leader may resend transactions that the snapshot already contains.
            return match zxid <= self.committed {
                true => Ok(()),
                false => Err(misplaced_commit(zxid, next)),
            };
        }
        self.committed = zxid;
        self.committed_proposals += 1;
        self.held_bytes += length;
        // Transactions of the epochs up to `currentEpoch` are logged at once, so that they do not accumulate in memory.
        // Those of a later epoch wait for NEWLEADER, within a limit: a Java server refuses to start if its log is
        // ahead of `currentEpoch` (D5).
        let reached = i64::from(zxid.epoch()) <= self.epochs.current;
        let is_due = match self.phase {
            Phase::Synchronization => reached || self.holds_too_much(),
            // UPTODATE may be queued behind a long backlog. A reconfiguration must follow the one that UPTODATE activates.
            Phase::Synced => self.holds_too_much() && self.activations.is_empty(),
            _ => false,
        };
        if is_due { self.log_committed(out) } else { Ok(()) }
    }

    fn log_committed(&mut self, out: &mut Vec<Output>) -> Result<(), Violation> {
        self.held_bytes = 0;
        for _ in 0..std::mem::take(&mut self.committed_proposals) {
            let (zxid, record) = self.proposals.pop_front().expect("the committed proposals are a prefix of the queue");
            self.history.append(zxid, record.clone())?;
            out.push(Output::Append { zxid, record });
        }
        Ok(())
    }

    fn activates(&mut self, zxid: Zxid, data: &[u8]) -> Result<(), Violation> {
        let leader = Reader::unlimited(data).long();
        let leader = leader.map_err(|_| Violation::new("a reconfiguration commit lacks the designated leader"))?;
        // The leader may resend transactions that the snapshot already contains.
        if zxid > self.committed {
            self.activations.push_back((zxid, leader));
        }
        Ok(())
    }

    /// Reports that this server's log is durable up to `zxid`.
    pub(crate) fn logged(&mut self, zxid: Zxid, now_ms: i64, out: &mut Vec<Output>) {
        self.history.synced(zxid.min(self.history.last()));
        if matches!(self.phase, Phase::Synced | Phase::Broadcast) && !self.observer {
            let logged = self.history.logged();
            let zxids = self.history.zxids_in(self.acked, logged);
            let ack = |zxid| Output::Send { link: LEADER, packet: self.encoder.encode(kind::ACK, zxid, &[], None) };
            if self.is_cumulative {
                out.extend(zxids.last().map(ack));
            } else {
                out.extend(zxids.map(ack));
            }
            self.acked = self.acked.max(logged);
            self.commit_alone(out);
        }
        self.advance(out);
        self.persisted(now_ms, out);
    }

    /// Once the synchronized history is durable, writes `currentEpoch` and then acknowledges NEWLEADER (D3).
    fn persisted(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        let Phase::Persisting(upto) = self.phase else { return };
        if self.history.logged() < upto && !mutant::is(Mutant::NewLeaderAckBeforeLog) {
            return;
        }
        self.acked = upto;
        out.push(Output::WriteEpoch(EpochFile::Current, self.epoch));
        self.send(&Packet::bare(kind::ACK, Zxid(self.epoch << 32)), out);
        self.phase = Phase::Synced;
        // As in Apache ZooKeeper. An Oxkeeper leader sends PINGs while it waits for the rest of its quorum.
        self.deadline_ms = now_ms + self.times.sync_ms;
    }

    fn up_to_date(&mut self, out: &mut Vec<Output>) -> Result<(), Violation> {
        self.send(&Packet::bare(kind::ACK, Zxid(self.epoch << 32)), out);
        self.phase = Phase::Broadcast;
        // A Java leader's NEWLEADER may carry an uncommitted reconfiguration of its epoch. Such a configuration becomes
        // active only with its commit.
        let committed = Zxid(self.epoch << 32).max(self.committed);
        let is_committed = |text: &Bytes| version_of(text).is_none_or(|version| version <= committed);
        if let Some(text) = self.config.take().filter(|text| is_committed(text) || mutant::is(Mutant::ProposedInForce))
        {
            out.push(Output::Activate { text: Some(text), leader: None });
        }
        if mutant::is(Mutant::PendingDropped) {
            self.proposals.truncate(self.committed_proposals);
        }
        if mutant::is(Mutant::PendingCommitted) {
            self.committed = self.proposals.back().map_or(self.committed, |(zxid, _)| *zxid);
        }
        self.committed_proposals = self.proposals.len();
        self.log_committed(out)?;
        self.serves_from = Some(self.committed);
        self.serve(out);
        Ok(())
    }

    fn serve(&mut self, out: &mut Vec<Output>) {
        if self.serves_from.take_if(|zxid| self.history.applied() >= *zxid).is_some() {
            assert_eq!(self.phase, Phase::Broadcast, "ATOMIC: serving epoch {} before UPTODATE", self.epoch);
            self.observers = (!self.observer).then(|| Observers::new(self.me, self.epoch, self.times));
            out.push(Output::Serve { epoch: self.epoch });
        }
    }

    fn broadcast(&mut self, packet: Packet, out: &mut Vec<Output>) -> Result<(), Violation> {
        let count = packet.commit_count() as usize;
        let Packet { kind: packet_kind, zxid, data, .. } = packet;
        let data = data.unwrap_or_default();
        match packet_kind {
            // An observer receives only the proposal that promotes it. It records the configuration and logs nothing.
            kind::PROPOSAL if self.observer => drop(self.check(zxid, &data, out)?),
            kind::PROPOSAL => self.log_proposal(zxid, data, out)?,
            kind::COMMIT => self.commit(zxid, count, out)?,
            kind::CONDITIONAL_COMMIT => {
                if self.observer || zxid > self.history.last() {
                    return Err(Violation(format!("conditional COMMIT of {zxid}, which was not proposed here")));
                }
                self.condition = Some(zxid);
                self.commit_alone(out);
            }
            kind::COMMITANDACTIVATE => {
                self.activates(zxid, &data)?;
                self.commit(zxid, 1, out)?;
            }
            kind::INFORM => {
                self.log_proposal(zxid, data, out)?;
                self.commit(zxid, 1, out)?;
            }
            kind::INFORMANDACTIVATE => {
                self.activates(zxid, &data)?;
                self.log_proposal(zxid, data.slice(8..), out)?;
                self.commit(zxid, 1, out)?;
            }
            // A leadership check. These can be very frequent, so the reply does not collect the touched sessions.
            kind::PING if super::ROUNDS.contains(&zxid.0) => {
                out.push(Output::Send { link: LEADER, packet: Packet::with(kind::PING, zxid, Bytes::new()).encode() });
            }
            kind::PING => out.push(Output::Pong(zxid)),
            kind::SYNC => out.push(Output::Synced),
            kind::REVALIDATE => {
                self.note_leader_zxid(zxid);
                out.push(Output::Revalidated(data));
            }
            // Unknown packet types are ignored, as in Java.
            _ => {}
        }
        Ok(())
    }

    fn log_proposal(&mut self, zxid: Zxid, record: Bytes, out: &mut Vec<Output>) -> Result<(), Violation> {
        assert!(self.proposals.is_empty(), "C2: {zxid} overtakes {} proposals of the sync", self.proposals.len());
        self.check(zxid, &record, out)?;
        self.history.append(zxid, record.clone())?;
        out.push(Output::Append { zxid, record });
        if mutant::is(Mutant::AckBeforeSync) && !self.observer {
            self.send(&Packet::bare(kind::ACK, zxid), out);
            self.acked = zxid;
        }
        Ok(())
    }

    /// Handles the leader's commit of its `count` oldest uncommitted proposals, of which `zxid` must be the last (C3).
    fn commit(&mut self, zxid: Zxid, count: usize, out: &mut Vec<Output>) -> Result<(), Violation> {
        let last = match count.checked_sub(self.committed_early + 1) {
            Some(skipped) => self.history.pending_after(self.committed).nth(skipped).map(|(last, _)| *last),
            None => Some(Zxid(self.committed.0 - (self.committed_early - count) as i64)),
        };
        if last != Some(zxid) && !mutant::is(Mutant::PendingCommitted) {
            let oldest = self.history.pending_after(self.committed).next();
            return Err(misplaced_commit(zxid, oldest.map(|(zxid, _)| *zxid)));
        }

        if count > self.committed_early {
            self.commit_up_to(zxid, out);
        }
        self.committed_early = self.committed_early.saturating_sub(count);
        Ok(())
    }

    /// Commits what both this follower and the leader have logged, if the leader has allowed that (D16).
    fn commit_alone(&mut self, out: &mut Vec<Output>) {
        let Some(condition) = self.condition else { return };
        let upto = if mutant::is(Mutant::ConditionNotAwaited) { condition } else { condition.min(self.acked) };

        if upto > self.committed {
            let newly_committed = self.history.pending_after(self.committed).take_while(|(zxid, _)| *zxid <= upto);
            self.committed_early += newly_committed.count();
            self.commit_up_to(upto, out);
        }
    }

    fn commit_up_to(&mut self, last: Zxid, out: &mut Vec<Output>) {
        if let Some(observers) = &mut self.observers {
            for (zxid, record) in self.history.pending_after(self.committed).take_while(|(zxid, _)| *zxid <= last) {
                let designated = self.activations.iter().find(|(at, _)| at == zxid).map(|(_, leader)| *leader);
                observers.committed(*zxid, record, designated, out);
            }
        }
        self.committed = last;
        self.advance(out);
    }

    fn advance(&mut self, out: &mut Vec<Output>) {
        let waits_for_log = !self.serves();
        self.history.await_learner(self.observers.as_ref().is_some_and(Observers::is_syncing));

        let mut activated = Vec::new();
        let activations = &mut self.activations;
        let limit = if waits_for_log { self.committed.min(self.history.logged()) } else { self.committed };
        let newly_applied = self.history.advance_ahead(limit, |zxid, record| {
            if let Some((_, leader)) = activations.pop_front_if(|(at, _)| *at <= zxid) {
                let text = TxnRecord::decode(record).ok().and_then(|record| configuration_of(&record));
                activated.push(Output::Activate { text, leader: Some(leader) });
            }
        });
        if let Some(zxid) = newly_applied {
            out.push(Output::Apply(zxid));
            out.append(&mut activated);
            self.serve(out);
        }
    }

    /// Ends the role if the leader has timed out, and runs the timers of this follower's observers.
    pub(crate) fn tick(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        if self.phase != Phase::Installing && now_ms >= self.deadline_ms {
            let limit = if matches!(self.phase, Phase::Synced | Phase::Broadcast) { "syncLimit" } else { "initLimit" };
            out.push(Output::End(format!("{limit} expired while waiting for {}", self.phase.awaited())));
        }
        if let Some(observers) = &mut self.observers {
            observers.tick(self.committed, now_ms, out);
        }
    }

    /// Ends the role if this server's disk hangs. An observer sends no ACKs, so it stays for as long as it can apply
    /// transactions ahead of its log.
    pub(crate) fn watch_disk(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        let stuck = self.history.stuck(now_ms, self.times.sync_ms);
        let can_continue = self.observer && self.history.may_apply_ahead();
        if let Some(logged) = stuck.filter(|_| self.phase == Phase::Broadcast && !can_continue) {
            out.push(Output::End(format!(
                "the transaction log is stalled: nothing after {logged} was fsynced within syncLimit; check the disk"
            )));
        }
    }

    /// Registers an observer's connection, or closes it if this follower does not serve yet.
    pub(crate) fn observer_opened(&mut self, link: LinkId, now_ms: i64, out: &mut Vec<Output>) {
        match &mut self.observers {
            Some(observers) => observers.opened(link, now_ms),
            None => {
                out.push(Output::Close { link, why: "this follower has not synchronized with the leader yet".into() })
            }
        }
    }

    /// Rejects an observer's request because its session has moved. Returns the xid of the placeholder request that the
    /// caller forwards instead. See `Observers::refuse`.
    pub(crate) fn refuse(&mut self, link: LinkId, session: SessionId, xid: i32) -> i32 {
        self.observers.as_mut().map_or(xid, |observers| observers.refuse(link, session, xid))
    }

    /// Removes an observer's closed connection.
    pub(crate) fn observer_closed(&mut self, link: LinkId) {
        if let Some(observers) = &mut self.observers {
            observers.closed(link);
        }
    }

    /// Handles a packet from an observer. `version` is that of the active configuration.
    pub(crate) fn receive_of(
        &mut self,
        link: LinkId,
        packet: Packet,
        version: i64,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) {
        if let Some(observers) = &mut self.observers {
            observers.receive(link, packet, version, now_ms, out);
        }
    }

    /// Completes an observer's sync, like [`super::Leader::join`]. `config` is the active configuration.
    pub(crate) fn join_observer(
        &mut self,
        link: LinkId,
        peer: Zxid,
        config: Bytes,
        out: &mut Vec<Output>,
    ) -> Option<Plan> {
        let observers = self.observers.as_mut()?;
        observers.join(link, peer, &self.history, self.committed, config, out)
    }

    /// See [`super::Leader::brought`].
    pub(crate) fn brought_observer(&mut self, link: LinkId, now_ms: i64) {
        if let Some(observers) = &mut self.observers {
            observers.brought(link, now_ms);
        }
    }

    /// The link and id of each observer that receives commits from this follower.
    pub(crate) fn observers(&self) -> impl Iterator<Item = (LinkId, ServerId)> + '_ {
        self.observers.iter().flat_map(Observers::informed)
    }
}

fn misplaced_commit(zxid: Zxid, next: Option<Zxid>) -> Violation {
    Violation(match next {
        Some(next) => format!("unexpected COMMIT of {zxid}; the oldest uncommitted proposal is {next}"),
        None => format!("unexpected COMMIT of {zxid}; no proposal is outstanding"),
    })
}

/// The version of a configuration: the zxid of its reconfig transaction, or the start of an epoch.
fn version_of(text: &[u8]) -> Option<Zxid> {
    let version = text.rsplit(|byte| *byte == b'\n').find_map(|line| line.strip_prefix(b"version="))?;
    i64::from_str_radix(std::str::from_utf8(version).ok()?.trim(), 16).ok().map(Zxid)
}

/// The new configuration, if the record is a reconfig transaction.
pub(super) fn configuration_of(record: &TxnRecord<'_>) -> Option<Bytes> {
    match &record.txn {
        Txn::SetData { data, .. } if record.header.op == OpCode::RECONFIG.0 => data.map(Bytes::copy_from_slice),
        _ => None,
    }
}
