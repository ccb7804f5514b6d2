//! Oxkeeper's extension of the election and quorum protocols: a version and tagged fields.
//!
//! A member announces its support for the extension in places that Apache ZooKeeper ignores: after the configuration in
//! a notification, and in the `authinfo` of FOLLOWERINFO, OBSERVERINFO and LEADERINFO. Packets of the type [`PACKET`]
//! travel only on a link whose ends have both announced it.
//!
//! ```text
//! extension = "OXK" version:u8 field*
//! field     = tag:i32 length:i32 byte*      the fields of version 1 are lists of i64
//! ```
//!
//! A later version may add tags, and may append numbers to a field whose length is fixed. Readers skip both.
//! Never send the tag 51: a voter of release 1.4.0 would stand back for its sender.

use crate::consensus::election::Notification;
use crate::consensus::moves::{self, Position, Tail};
use crate::consensus::rehearsal::RehearsalReport;
use crate::consensus::summary::{Recency, Summary};
use crate::consensus::zab::{LinkId, Packet, ServerId, kind};
use crate::wire::jute::{DecodeError, Encode, Reader};
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::{Bytes, BytesMut};

/// The type of a quorum packet whose data is an extension.
pub(crate) const PACKET: i32 = 0x4f58;
/// The limit on the sessions in one packet, which must fit in `jute.maxbuffer`.
pub(crate) const SESSIONS_MAX: usize = 4_000;
const MAGIC: &[u8] = b"OXK";
const VERSION: u8 = 1;
/// The scheme of the `authinfo` entry. Its id is the extension in Base64.
const SCHEME: &str = "oxkeeper";
/// The tag of the field that completes the summary before it.
const RECENCY: i32 = 19;
const FIELDS_MAX: usize = 64;
/// The bytes of a notification before its configuration.
const NOTIFICATION_HEAD: usize = 44;

/// A list of fields. An empty list only announces that the sender supports the extension.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Extension(pub Vec<Field>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Field {
    /// The first field of a packet that an observer master relays: it identifies the master's connection to the
    /// observer.
    Via(LinkId),
    /// The observer that `Via` names has disconnected.
    Departed,
    /// The learner's heartbeats keep these sessions alive from now on.
    Claims(Vec<SessionId>),
    /// The learner's heartbeats no longer keep these sessions alive.
    Releases(Vec<SessionId>),
    /// Precedes [`Field::Releases`]: for how many more milliseconds the clients of these sessions may count as connected.
    Kept(Vec<(SessionId, i64)>),
    /// The leader cannot keep these sessions of an earlier [`Field::Claims`] alive, because they have ended.
    Refusals(Vec<SessionId>),
    Heartbeat(Heartbeat),
    /// The leader's answer to the heartbeat that was sent at `sent_ms`. A quorum is known to have followed this leader
    /// `quorum_age_ms` before that heartbeat arrived.
    Confirmation {
        sent_ms: i64,
        quorum_age_ms: i64,
    },
    Leader(LeaderReport),
    /// A voter's status. The notification that carries this field does not count as a vote.
    Voter(VoterReport),
    /// The zxid up to which each session has received its watch events. It is the last field of its packet.
    Receipts(Vec<(SessionId, Zxid)>),
    /// The checksums of the sender's znodes, ACLs and sessions after it applied this transaction.
    Fingerprint(Zxid, [u32; 3]),
    /// In a vote: the sender's tree diverged from this leader's, but matches the sender's own snapshot and logs. So the
    /// leader's tree may be the faulty one. On the quorum port: the sender has found a mismatch, and is leaving.
    Dispute(ServerId),
    /// Accompanies [`Field::Dispute`] in a vote: the epoch of the mismatch. Releases up to 1.3.0 do not send it.
    DisputedEpoch(i64),
    Summary(Box<Summary>),
    /// Accompanies a leader's summary: a follower may have committed a later write than the summary's last one.
    UndecidedWrite,
    /// In NEWLEADER: a command has discarded history, and the leader has yet to close this session and all lower ones.
    /// Releases up to 2.0.0 ignore it.
    LastOldSession(SessionId),
    /// The last committed transaction that each voter has acknowledged.
    Progress(Vec<(ServerId, Zxid)>),
    /// A quorum has compared its trees with the leader's after this transaction.
    TreeConfirmed(Zxid),
    /// In a vote: the sender has won its last election, and has given up before it served.
    DidNotServe {
        stands_back: bool,
    },
    /// In SNAP. Release 1.1.0 neither sends nor reads it.
    Snapshot(SnapshotHead),
    /// In LEADERINFO: the leader supports the additional write operations of ClickHouse Keeper.
    KeeperWrites,
    /// In LEADERINFO: the leader logs the longer timeout of a resumed session.
    LogsTimeouts,
    /// In an announcement: the sender accepts an ACK or a COMMIT that stands for several transactions.
    Cumulative,
    /// In an announcement: the sender has `followerCommit.enabled`. Release 2.0.0 always sends it.
    ConditionalCommits,
    /// In a learner's announcement: it holds client connections, which a SNAP sync would close.
    HoldsClients,
    /// In an announcement: the sender keeps the log of moved sessions. Releases up to 1.4.0 do not.
    MoveLog(moves::Progress),
    /// Entries of that log. It is the only field of its packet.
    Moves(Tail),
    /// Accompanies [`Field::Voter`]. Release 1.0.0 does not send it.
    PreVote(PreVote),
    /// Accompanies [`Field::Voter`]: the sender has left this leader, with the agreement of a quorum.
    Deposed(Leadership),
    /// Accompanies a confirmation: how the leader identifies this learner's claims.
    Claimant(ClaimantId),
    /// With a heartbeat: the leader timeout that the learner's sessions need. With a confirmation: the longest of these.
    LeaderTimeout(i64),
    /// Accompanies [`Field::Voter`].
    Express(ExpressHeartbeat),
    /// Accompanies a confirmation: the shortest time in which a quorum has answered this leader.
    QuorumRoundTrip(i64),
    /// Follows a confirmation: the leader considers a hand-over, in the trial with this number.
    Trial(i64),
    /// Accompanies a heartbeat during a trial.
    Consent(Consent),
    /// Accompanies [`Field::Voter`], or an observer's [`Field::Consent`]. Releases up to 1.3.0 do not send it.
    Rehearsal(Box<RehearsalReport>),
    /// From an observer to the leader: a command has asked for a rehearsal. Releases up to 1.4.0 ignore it.
    WantsRehearsal,
    /// From the leader of `epoch` to its successor: for how many milliseconds these sessions had been silent.
    Silences {
        epoch: i64,
        sessions: Vec<(SessionId, i64)>,
    },
    /// In LEADERINFO: the last epoch whose leader named the sender as its successor. Releases up to 2.0.0 do not send it.
    NamedIn(i64),
    /// Follows a learner's first [`Field::Claims`] to such a successor: for how many milliseconds the sessions of its held
    /// connections had been silent.
    HeldSilences(Vec<(SessionId, i64)>),
}

/// A learner's link on the leader. An observer that learns from a follower also has its link on that follower.
pub(crate) type ClaimantId = (LinkId, Option<LinkId>);

/// What the stream of a SNAP sync does not show, or shows only at its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SnapshotHead {
    pub last_write: Zxid,
    pub znodes: u64,
}

/// A member's answer to a leader that considers a hand-over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Consent {
    pub trial: i64,
    pub refusal: Option<Refusal>,
    /// The longest election that costs none of its clients a connection.
    pub bearable_ms: i64,
    /// No connection would close because this member is the successor.
    pub keeps_clients_as_leader: bool,
}

/// Why a member could lose connections in any hand-over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    HoldsNoClients = 1,
    ObserverMaster,
    ObserverDelay,
    /// One that only a later release knows.
    Other,
}

impl Refusal {
    fn from_number(number: i64) -> Option<Refusal> {
        let known = [Refusal::HoldsNoClients, Refusal::ObserverMaster, Refusal::ObserverDelay];
        (number != 0).then(|| known.into_iter().find(|it| *it as i64 == number).unwrap_or(Refusal::Other))
    }
}

/// A leader in one epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub leader: ServerId,
    pub epoch: i64,
}

/// Ties a voter's report to the questions of the other voters. A question is the time at which it was asked, on the
/// clock of the voter that asks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PreVote {
    /// Set while the sender's leader is silent.
    pub question: Option<i64>,
    /// The questions that the sender had received when it made this report.
    pub answers: Vec<(ServerId, i64)>,
}

/// A heartbeat on the election port, where no transactions are queued, or the leader's answer to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ExpressHeartbeat {
    pub epoch: i64,
    pub claimant: ClaimantId,
    /// When the learner sent the heartbeat, on its own clock.
    pub learner_ms: i64,
    /// When the leader sent its last answer, on its own clock, or 0.
    pub leader_ms: i64,
    /// In an answer: as in [`Field::Confirmation`].
    pub quorum_age_ms: i64,
}

/// Accepted links are numbered from 1, so 0 stands for no observer.
fn claimant_to_numbers((link, via): ClaimantId) -> [i64; 2] {
    [link, via.unwrap_or(0)].map(u64::cast_signed)
}

/// Ignores a last number that has no partner.
fn in_pairs(numbers: &[i64]) -> impl Iterator<Item = (i64, i64)> {
    numbers.as_chunks().0.iter().map(|&[first, second]| (first, second))
}

fn claimant_from_numbers(link: i64, via: i64) -> ClaimantId {
    (link.cast_unsigned(), (via != 0).then_some(via.cast_unsigned()))
}

fn pairs_to_numbers(first: i64, pairs: &[(i64, i64)]) -> Vec<i64> {
    [first].into_iter().chain(pairs.iter().flat_map(|(key, value)| [*key, *value])).collect()
}

/// The periodic message from a serving learner to the leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Heartbeat {
    /// The send time on the learner's monotonic clock. The leader only echoes it.
    pub sent_ms: i64,
    /// One bit for each reason for which the learner considers itself unhealthy.
    pub causes: i64,
    /// The learner is the observer master of an observer without the extension.
    pub has_stock_observers: bool,
    /// Its tree differs from the leader's, and it serves without self-healing. Releases up to 2.0.0 do not say so.
    pub has_other_data: bool,
}

/// The leader's status, which it sends to its learners.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LeaderReport {
    /// The leader has received nothing from a quorum for the leader timeout.
    pub lacks_quorum: bool,
    /// All learners stop answering a client when its session lease ends (see `member/clients/lease.rs`). So the voters may
    /// replace a silent leader before `syncLimit`, and no two clients will believe that they hold the same lock.
    pub is_replaceable: bool,
    /// How long proposals have recently waited for their commits.
    pub commit_wait_ms: i64,
    /// The leader, and the learners whose heartbeats arrive.
    pub live: Vec<ServerId>,
}

/// A voter's status, which it sends to every other member on the election port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct VoterReport {
    /// The voter has no leader, or its leader is silent (Raft's pre-vote).
    pub wants_election: bool,
    /// The epoch in which the voter serves fresh data, or 0.
    pub serving_epoch: i64,
    /// The voters whose reports the sender receives.
    pub receives: Vec<ServerId>,
}

impl Field {
    fn to_numbers(&self) -> (i32, Vec<i64>) {
        match self {
            Field::Via(link) => (1, vec![link.cast_signed()]),
            Field::Departed => (2, Vec::new()),
            Field::Claims(sessions) => (3, sessions.clone()),
            Field::Releases(sessions) => (4, sessions.clone()),
            Field::Refusals(sessions) => (5, sessions.clone()),
            Field::Heartbeat(it) => {
                let numbers = [it.sent_ms, it.causes, it.has_stock_observers.into()];
                (6, numbers.into_iter().chain(it.has_other_data.then_some(1)).collect())
            }
            Field::Confirmation { sent_ms, quorum_age_ms } => (7, vec![*sent_ms, *quorum_age_ms]),
            Field::Leader(it) => {
                (8, [&[it.lacks_quorum.into(), it.is_replaceable.into(), it.commit_wait_ms], &it.live[..]].concat())
            }
            Field::Voter(it) => (9, [&[it.wants_election.into(), it.serving_epoch], &it.receives[..]].concat()),
            Field::Fingerprint(zxid, sums) => (20, [zxid.0].into_iter().chain(sums.map(i64::from)).collect()),
            Field::Dispute(leader) => (21, vec![*leader]),
            Field::DisputedEpoch(epoch) => (25, vec![*epoch]),
            Field::Summary(summary) => (11, summary.to_numbers()),
            Field::Progress(pairs) => (12, pairs.iter().flat_map(|(voter, zxid)| [*voter, zxid.0]).collect()),
            Field::Receipts(pairs) => (10, pairs.iter().flat_map(|(session, zxid)| [*session, zxid.0]).collect()),
            Field::DidNotServe { stands_back } => (50, vec![(*stands_back).into()]),
            Field::QuorumRoundTrip(ms) => (60, vec![*ms]),
            Field::Trial(number) => (61, vec![*number]),
            Field::Consent(it) => {
                let refusal = it.refusal.map_or(0, |refusal| refusal as i64);
                (62, vec![it.trial, refusal, it.bearable_ms, it.keeps_clients_as_leader.into()])
            }
            Field::LastOldSession(session) => (90, vec![*session]),
            Field::TreeConfirmed(zxid) => (22, vec![zxid.0]),
            Field::Snapshot(it) => (23, vec![it.last_write.0, it.znodes.cast_signed()]),
            Field::Kept(pairs) => (24, pairs.iter().flat_map(|(session, ms)| [*session, *ms]).collect()),
            Field::LogsTimeouts => (33, Vec::new()),
            Field::KeeperWrites => (30, Vec::new()),
            Field::Cumulative => (31, Vec::new()),
            Field::ConditionalCommits => (34, Vec::new()),
            Field::UndecidedWrite => (35, Vec::new()),
            Field::HoldsClients => (32, Vec::new()),
            Field::MoveLog(it) => {
                (70, it.last.map_or_else(Vec::new, |at| vec![at.epoch, at.number, it.is_witness.into()]))
            }
            Field::Moves(tail) => (71, tail.to_numbers()),
            Field::PreVote(it) => (13, pairs_to_numbers(it.question.unwrap_or(-1), &it.answers)),
            Field::Deposed(it) => (14, vec![it.leader, it.epoch]),
            Field::Claimant(claimant) => (15, claimant_to_numbers(*claimant).into()),
            Field::LeaderTimeout(ms) => (16, vec![*ms]),
            Field::Express(it) => {
                let [link, via] = claimant_to_numbers(it.claimant);
                (17, vec![it.epoch, link, via, it.learner_ms, it.leader_ms, it.quorum_age_ms])
            }
            Field::Rehearsal(report) => (40, report.to_numbers()),
            Field::NamedIn(epoch) => (63, vec![*epoch]),
            Field::HeldSilences(pairs) => (64, pairs.iter().flat_map(|(session, ms)| [*session, *ms]).collect()),
            Field::WantsRehearsal => (80, Vec::new()),
            Field::Silences { epoch, sessions } => (18, pairs_to_numbers(*epoch, sessions)),
        }
    }

    /// `None` for an unknown tag.
    fn from_numbers(tag: i32, numbers: &[i64]) -> Result<Option<Field>, DecodeError> {
        /// Limits the times from a peer, so that sums of them cannot overflow.
        const MS_MAX: i64 = 1 << 48;
        Ok(Some(match (tag, numbers) {
            (1, &[link, ..]) => Field::Via(link.cast_unsigned()),
            (2, _) => Field::Departed,
            (3, sessions) => Field::Claims(sessions.into()),
            (4, sessions) => Field::Releases(sessions.into()),
            (5, sessions) => Field::Refusals(sessions.into()),
            (6, &[sent_ms @ 0..MS_MAX, causes, stock, ref more @ ..]) => {
                let has_other_data = more.first() == Some(&1);
                Field::Heartbeat(Heartbeat { sent_ms, causes, has_stock_observers: stock != 0, has_other_data })
            }
            (7, &[sent_ms @ 0..MS_MAX, quorum_age_ms @ 0..MS_MAX, ..]) => {
                Field::Confirmation { sent_ms, quorum_age_ms }
            }
            (8, &[lacks, replaceable, commit_wait_ms @ 0..MS_MAX, ref live @ ..]) => Field::Leader(LeaderReport {
                lacks_quorum: lacks != 0,
                is_replaceable: replaceable != 0,
                commit_wait_ms,
                live: live.into(),
            }),
            (9, &[wants, serving_epoch, ref receives @ ..]) => {
                Field::Voter(VoterReport { wants_election: wants != 0, serving_epoch, receives: receives.into() })
            }
            (11, _) => Field::Summary(Summary::from_numbers(numbers).ok_or(DecodeError::Value(11))?.into()),
            (12, pairs) => Field::Progress(in_pairs(pairs).map(|(id, zxid)| (id, Zxid(zxid))).collect()),
            (10, pairs) => Field::Receipts(in_pairs(pairs).map(|(id, zxid)| (id, Zxid(zxid))).collect()),
            (50, &[stands_back, ..]) => Field::DidNotServe { stands_back: stands_back != 0 },
            (60, &[ms @ 0..MS_MAX, ..]) => Field::QuorumRoundTrip(ms),
            (61, &[number, ..]) => Field::Trial(number),
            (62, &[trial, refusal, bearable_ms, keeps, ..]) => Field::Consent(Consent {
                trial,
                refusal: Refusal::from_number(refusal),
                bearable_ms,
                keeps_clients_as_leader: keeps != 0,
            }),
            (22, &[zxid, ..]) => Field::TreeConfirmed(Zxid(zxid)),
            (23, &[zxid @ 0..=i64::MAX, znodes, ..]) => {
                Field::Snapshot(SnapshotHead { last_write: Zxid(zxid), znodes: znodes.cast_unsigned() })
            }
            (24, pairs) => Field::Kept(in_pairs(pairs).map(|(id, ms)| (id, ms.clamp(0, MS_MAX))).collect()),
            (40, _) => Field::Rehearsal(RehearsalReport::from_numbers(numbers).ok_or(DecodeError::Value(40))?.into()),
            (63, &[epoch, ..]) => Field::NamedIn(epoch),
            (64, pairs) => Field::HeldSilences(in_pairs(pairs).map(|(id, ms)| (id, ms.clamp(0, MS_MAX))).collect()),
            (90, &[session, ..]) => Field::LastOldSession(session),
            (80, _) => Field::WantsRehearsal,
            (33, _) => Field::LogsTimeouts,
            (30, _) => Field::KeeperWrites,
            (31, _) => Field::Cumulative,
            (34, _) => Field::ConditionalCommits,
            (35, _) => Field::UndecidedWrite,
            (32, _) => Field::HoldsClients,
            (70, &[epoch, number, is_witness, ..]) => {
                Field::MoveLog(moves::Progress { last: Some(Position { epoch, number }), is_witness: is_witness != 0 })
            }
            (70, _) => Field::MoveLog(moves::Progress::default()),
            (71, _) => Field::Moves(Tail::from_numbers(numbers).ok_or(DecodeError::Value(71))?),
            (20, &[zxid, znodes, acls, sessions, ..]) => {
                Field::Fingerprint(Zxid(zxid), [znodes, acls, sessions].map(|sum| sum as u32))
            }
            (21, &[leader, ..]) => Field::Dispute(leader),
            (25, &[epoch, ..]) => Field::DisputedEpoch(epoch),
            (13, &[question, ref pairs @ ..]) => Field::PreVote(PreVote {
                question: (question >= 0).then_some(question),
                answers: in_pairs(pairs).collect(),
            }),
            (14, &[leader, epoch, ..]) => Field::Deposed(Leadership { leader, epoch }),
            (15, &[link, via, ..]) => Field::Claimant(claimant_from_numbers(link, via)),
            (16, &[ms @ 0..MS_MAX, ..]) => Field::LeaderTimeout(ms),
            (17, &[epoch, link, via, learner_ms @ 0..MS_MAX, leader_ms, quorum_age_ms @ 0..MS_MAX, ..]) => {
                let claimant = claimant_from_numbers(link, via);
                Field::Express(ExpressHeartbeat { epoch, claimant, learner_ms, leader_ms, quorum_age_ms })
            }
            (18, &[epoch, ref pairs @ ..]) => {
                Field::Silences { epoch, sessions: in_pairs(pairs).map(|(id, ms)| (id, ms.clamp(0, MS_MAX))).collect() }
            }
            (1..=9 | 13..=18 | 20..=22, _) => return Err(DecodeError::Value(tag.into())),
            _ => return Ok(None),
        }))
    }
}

impl Extension {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = [MAGIC, &[VERSION]].concat();
        let recency = |field: &Field| match field {
            Field::Summary(summary) => Some((RECENCY, summary.recency?.to_numbers())),
            _ => None,
        };

        for (tag, numbers) in self.0.iter().flat_map(|field| [field.to_numbers()].into_iter().chain(recency(field))) {
            tag.encode(&mut out);
            (size_of_val(&numbers[..]) as i32).encode(&mut out);
            numbers.iter().for_each(|number| number.encode(&mut out));
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Extension, DecodeError> {
        let Some([VERSION..=u8::MAX, fields @ ..]) = bytes.strip_prefix(MAGIC) else {
            return Err(DecodeError::Value(0));
        };
        let (mut reader, mut fields) = (Reader::unlimited(fields), Vec::new());
        while !reader.is_empty() {
            let (tag, body) = (reader.int()?, reader.buffer()?.unwrap_or_default());
            let numbers = Vec::from_iter(body.as_chunks().0.iter().map(|number| i64::from_be_bytes(*number)));
            match fields.last_mut() {
                Some(Field::Summary(summary)) if tag == RECENCY => summary.recency = Recency::from_numbers(&numbers),
                _ => fields.extend(Field::from_numbers(tag, &numbers)?),
            }
            if fields.len() > FIELDS_MAX {
                return Err(DecodeError::Length(fields.len() as i32));
            }
        }
        Ok(Extension(fields))
    }

    /// Encodes the extension as a quorum packet.
    pub(crate) fn packet(&self) -> Bytes {
        Packet::with(PACKET, Zxid(-1), self.encode()).encode()
    }

    /// Removes a leading [`Field::Via`].
    pub(crate) fn take_via(&mut self) -> Option<LinkId> {
        let &Field::Via(link) = self.0.first()? else { return None };
        self.0.remove(0);
        Some(link)
    }

    /// Decodes the extension that follows `notification` in its `frame`.
    pub(crate) fn after(notification: &Notification, frame: &[u8]) -> Option<Extension> {
        Extension::decode(frame.get(NOTIFICATION_HEAD + notification.config.len()..)?).ok()
    }

    pub(crate) fn summary(&self) -> Option<&Summary> {
        self.0.iter().find_map(|field| if let Field::Summary(summary) = field { Some(&**summary) } else { None })
    }

    /// `Some` if the sender has won its last election in vain; true if it stands back.
    pub(crate) fn did_not_serve(&self) -> Option<bool> {
        self.0
            .iter()
            .find_map(|field| if let Field::DidNotServe { stands_back } = field { Some(*stands_back) } else { None })
    }

    pub(crate) fn snapshot_head(&self) -> Option<SnapshotHead> {
        self.0.iter().find_map(|field| if let Field::Snapshot(head) = field { Some(*head) } else { None })
    }

    pub(crate) fn move_log(&self) -> Option<moves::Progress> {
        self.0.iter().find_map(|field| if let Field::MoveLog(progress) = field { Some(*progress) } else { None })
    }

    pub(crate) fn named_in(&self) -> Option<i64> {
        self.0.iter().find_map(|field| if let Field::NamedIn(epoch) = field { Some(*epoch) } else { None })
    }

    pub(crate) fn pre_vote(&self) -> Option<&PreVote> {
        self.0.iter().find_map(|field| if let Field::PreVote(pre_vote) = field { Some(pre_vote) } else { None })
    }

    pub(crate) fn rehearsal_report(&self) -> Option<&RehearsalReport> {
        self.0.iter().find_map(|field| if let Field::Rehearsal(report) = field { Some(&**report) } else { None })
    }

    pub(crate) fn voter_report(&self) -> Option<&VoterReport> {
        self.0.iter().find_map(|field| if let Field::Voter(report) = field { Some(report) } else { None })
    }
}

fn is_greeting(packet_kind: i32) -> bool {
    matches!(packet_kind, kind::FOLLOWERINFO | kind::OBSERVERINFO | kind::LEADERINFO)
}

/// Adds the extension that `announcement` returns, if any, to an encoded FOLLOWERINFO, OBSERVERINFO or LEADERINFO
/// packet. Other packets are returned unchanged.
pub(crate) fn announce(encoded: Bytes, announcement: impl FnOnce() -> Option<Extension>) -> Bytes {
    if !Reader::unlimited(&encoded).int().is_ok_and(is_greeting) {
        return encoded;
    }
    let Some(extension) = announcement() else { return encoded };
    attach(encoded, &extension)
}

/// Adds an extension to the `authinfo` of an encoded packet.
pub(crate) fn attach(encoded: Bytes, extension: &Extension) -> Bytes {
    let packet = Packet::decode(&mut BytesMut::from(encoded), usize::MAX);
    let mut packet = packet.ok().flatten().expect("this server has encoded it");
    packet.ids.get_or_insert_default().push(Id::new(SCHEME, BASE64_STANDARD.encode(extension.encode())));
    packet.encode()
}

/// The extensions in the `authinfo` of a packet.
pub(crate) fn attached(packet: &Packet) -> impl Iterator<Item = Extension> {
    let ids = packet.ids.iter().flatten().filter(|id| id.scheme == SCHEME);
    ids.filter_map(|id| Extension::decode(&BASE64_STANDARD.decode(id.id.as_bytes()).ok()?).ok())
}

/// The announcement of a FOLLOWERINFO, OBSERVERINFO or LEADERINFO packet. It is the last extension that was attached.
pub(crate) fn announcement(packet: &Packet) -> Option<Extension> {
    is_greeting(packet.kind).then(|| attached(packet).last())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::election::{PeerState, Vote};
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    fn every_field() -> Extension {
        Extension(vec![
            Field::Via(7),
            Field::Departed,
            Field::Fingerprint(Zxid(1), [2, 3, u32::MAX]),
            Field::Dispute(2),
            Field::DisputedEpoch(4),
            Field::DidNotServe { stands_back: true },
            Field::TreeConfirmed(Zxid(3)),
            Field::PreVote(PreVote { question: Some(0), answers: vec![(2, 7)] }),
            Field::Deposed(Leadership { leader: 1, epoch: 2 }),
            Field::Claimant((3, None)),
            Field::LeaderTimeout(4),
            Field::Express(ExpressHeartbeat {
                epoch: 1,
                claimant: (2, Some(3)),
                learner_ms: 4,
                leader_ms: 5,
                quorum_age_ms: 6,
            }),
            Field::Silences { epoch: 1, sessions: vec![(-2, 3)] },
            Field::Rehearsal(Box::new(RehearsalReport { round: 3, is_busy: true, ..RehearsalReport::default() })),
            Field::NamedIn(2),
            Field::HeldSilences(vec![(-2, 3)]),
            Field::WantsRehearsal,
            Field::HoldsClients,
            Field::MoveLog(moves::Progress { last: Some(Position { epoch: 1, number: 2 }), is_witness: true }),
            Field::Moves(Tail::from_numbers(&[1, 0, 0, 0, 1, 1, 2, -3]).unwrap()),
            Field::Cumulative,
            Field::ConditionalCommits,
            Field::UndecidedWrite,
            Field::QuorumRoundTrip(7),
            Field::Trial(8),
            Field::LastOldSession(-9),
            Field::Consent(Consent {
                trial: 8,
                refusal: Some(Refusal::ObserverDelay),
                bearable_ms: 9,
                keeps_clients_as_leader: true,
            }),
            Field::Claims(vec![1, -2]),
            Field::LogsTimeouts,
            Field::Kept(vec![(-2, 3)]),
            Field::Releases(vec![]),
            Field::Refusals(vec![3]),
            Field::Heartbeat(Heartbeat { sent_ms: 4, causes: 5, has_stock_observers: true, has_other_data: true }),
            Field::Confirmation { sent_ms: 4, quorum_age_ms: 6 },
            Field::Leader(LeaderReport { lacks_quorum: false, is_replaceable: true, commit_wait_ms: 8, live: vec![1] }),
            Field::Voter(VoterReport { wants_election: true, serving_epoch: 9, receives: vec![2, 3] }),
            Field::Summary(Box::new(Summary {
                choice: Some(true),
                recency: Some(Recency { choice_age_ms: -1, voids: 2, backs_choice: true, ..Recency::default() }),
                rank: (1, Zxid(2)),
                lineage: crate::lineage::Lineage::default().ending_at(Zxid(3)).in_generation(4),
                ..Summary::default()
            })),
            Field::Progress(vec![(1, Zxid(2))]),
            Field::Receipts(vec![(1, Zxid(2))]),
        ])
    }

    #[test]
    fn a_notification_reads_the_same_with_an_extension_behind_it() {
        let vote = Vote { leader: 1, zxid: Zxid(2), round: 3, epoch: 4 };
        let notification = Notification::new(PeerState::Looking, vote, "version=0");
        let frame = [notification.encode(), every_field().encode()].concat();
        assert_eq!(Notification::decode(&frame).as_ref(), Ok(&notification));
        assert_eq!(Extension::after(&notification, &frame), Some(every_field()));
        assert_eq!(Extension::after(&notification, &notification.encode()), None);
    }

    #[test]
    fn a_later_version_may_add_tags_and_numbers() {
        let bytes = b"OXK\x02\0\0\0\x63\0\0\0\x03abc\0\0\0\x01\0\0\0\x10\0\0\0\0\0\0\0\x07whatever";
        assert_eq!(Extension::decode(bytes), Ok(Extension(vec![Field::Via(7)])));
    }

    #[test]
    fn only_greetings_carry_the_announcement() {
        for (packet_kind, expected) in [(kind::FOLLOWERINFO, true), (kind::LEADERINFO, true), (kind::REQUEST, false)] {
            let packet = Packet::bare(packet_kind, Zxid(1));
            let sent = Packet::decode(&mut announce(packet.encode(), || Some(Extension::default())).into(), 100)
                .unwrap()
                .unwrap();
            assert_eq!((announcement(&packet).is_some(), announcement(&sent).is_some()), (false, expected));
        }
    }

    #[test]
    fn bounded_damaged_bytes_are_refused_or_decode_to_no_more_than_their_size() {
        assert!(Extension::decode(&Extension(vec![Field::Departed; FIELDS_MAX + 1]).encode()).is_err());
        let (mut random, whole) = (SmallRng::seed_from_u64(1), every_field().encode());
        for _ in 0..20_000 {
            let mut bytes = whole[..random.random_range(1..whole.len() * 2).min(whole.len())].to_vec();
            for _ in 0..random.random_range(0..4) {
                let at = random.random_range(0..bytes.len());
                bytes[at] = random.random::<u8>() >> random.random_range(0..8);
            }
            if let Ok(decoded) = Extension::decode(&bytes) {
                assert!(decoded.encode().len() <= bytes.len());
                assert_eq!(Extension::decode(&decoded.encode()), Ok(decoded));
            }
        }
    }
}
