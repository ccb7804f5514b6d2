//! The bytes of `memberState` and `committedZxid`: one line of JSON, and one with its CRC-32. Must not access a file;
//! [`super::markers`] does.
//!
//! Version 1 of `memberState` has no version number. Version 2 keeps all fields of version 1, so that an earlier
//! release can still read the file.

use super::member_state::{Committed, MemberState, Phase, Service};
use crate::lineage::{Lineage, Run};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::ops::RangeInclusive;

const VERSION: u64 = 2;
/// `committedZxid` is rewritten in place, so it must fit into one sector.
pub(super) const SECTOR: usize = 512;

/// The part of `memberState` that describes the data files. `disk::procedures` maintains it, also on a standalone
/// server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileNotes {
    /// The directory of the transaction logs, if it is not that of the snapshots.
    pub log_dir: Option<String>,
    /// The zxids of the snapshots of unfinished SNAP syncs. The file `incomplete-copy` lists them too, but has no
    /// checksum.
    pub incomplete: Vec<i64>,
    /// The zxid of a fuzzy snapshot that recovery has accepted although the logs lack transactions that the snapshot
    /// contains in part.
    pub fuzzy: Option<i64>,
    /// For the newest snapshots, oldest first. Earlier releases ignore this field, and drop it when they write the record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_writes: Vec<SnapshotNote>,
}

/// The last write under a snapshot, for which Apache ZooKeeper's format has no place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotNote {
    pub snapshot: SnapshotId,
    /// The last transaction that the fuzzy snapshot reflects.
    pub until: i64,
    pub zxid: i64,
    pub time_ms: Option<i64>,
}

/// Tells a snapshot from another history's that has the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotId {
    pub zxid: i64,
    pub nodes: u64,
    pub digest: Option<i64>,
}

#[derive(Serialize, Deserialize)]
struct Version1 {
    accepted: RangeInclusive<i64>,
    server_lists: Vec<String>,
    never_seen: Vec<i64>,
    had_data: bool,
    standalone_after: Option<i64>,
    is_joining: bool,
}

#[derive(Serialize, Deserialize)]
struct Version2 {
    version: u64,
    #[serde(flatten)]
    base: Option<Version1>,
    member: Option<Member>,
    files: FileNotes,
}

/// The fields of [`MemberState`] that version 1 lacks.
#[derive(Serialize, Deserialize)]
struct Member {
    server_id: Option<i64>,
    current: Option<i64>,
    phase: Phase,
    lineage: Lineage,
    #[serde(default)]
    chosen_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_salvaged: bool,
    acknowledged: i64,
    #[serde(default)]
    standalone_idle_until: i64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    standalone_runs: Vec<Run>,
    disputed: Option<(i64, i64)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    snapshot_service: Option<Service>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    replaced_lists: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_old_session: Option<i64>,
}

impl From<Version1> for MemberState {
    fn from(old: Version1) -> Self {
        let Version1 { accepted, server_lists, never_seen, had_data, standalone_after, is_joining } = old;
        // Version 1 does not set `had_data` during a repair, but an accepted epoch above 0 shows that the member had
        // data.
        let phase = match (had_data, is_joining) {
            (false, false) => Phase::Settled,
            (false, true) if *accepted.start() <= 0 => Phase::Founding,
            _ => Phase::Rejoining,
        };
        MemberState { accepted, phase, server_lists, never_seen, standalone_after, ..MemberState::new(0) }
    }
}

fn split(state: MemberState) -> (Version1, Member) {
    let MemberState { accepted, server_lists, never_seen, standalone_after, .. } = state;
    let had_data = state.acknowledged > 0 || matches!(state.phase, Phase::Rejoining | Phase::Replacing(_));
    let is_joining = had_data || state.phase == Phase::Founding;

    let member = Member {
        server_id: state.server_id,
        current: state.current,
        phase: state.phase,
        lineage: state.lineage,
        chosen_ms: state.chosen_ms,
        is_salvaged: state.is_salvaged,
        acknowledged: state.acknowledged,
        standalone_idle_until: state.standalone_idle_until,
        standalone_runs: state.standalone_runs,
        disputed: state.disputed,
        snapshot_service: state.snapshot_service,
        replaced_lists: state.replaced_lists,
        last_old_session: state.last_old_session,
    };
    (Version1 { accepted, server_lists, never_seen, had_data, standalone_after, is_joining }, member)
}

fn join(base: Version1, member: Member) -> MemberState {
    MemberState {
        server_id: member.server_id,
        current: member.current,
        phase: member.phase,
        lineage: member.lineage,
        chosen_ms: member.chosen_ms,
        is_salvaged: member.is_salvaged,
        acknowledged: member.acknowledged,
        standalone_idle_until: member.standalone_idle_until,
        standalone_runs: member.standalone_runs,
        disputed: member.disputed,
        snapshot_service: member.snapshot_service,
        replaced_lists: member.replaced_lists,
        last_old_session: member.last_old_session,
        ..base.into()
    }
}

pub(super) fn encode_state(state: Option<&MemberState>, files: &FileNotes) -> String {
    let (base, member) = state.cloned().map(split).unzip();
    seal(&Version2 { version: VERSION, base, member, files: files.clone() })
}

/// The error describes the flaw for the operator.
pub(super) fn decode_state(bytes: &[u8]) -> Result<(Option<MemberState>, FileNotes), String> {
    let json = unseal(bytes)?;
    let Version2 { base, member, files, .. } = match json.get("version") {
        None => return Ok((Some(Version1::deserialize(json).map_err(invalid)?.into()), FileNotes::default())),
        Some(version) if *version == VERSION => Version2::deserialize(json).map_err(invalid)?,
        Some(version) => return Err(format!("it has version {version}, and this release knows up to {VERSION}")),
    };
    match (base, member) {
        (None, None) => Ok((None, files)),
        (Some(base), Some(member)) => Ok((Some(join(base, member)), files)),
        _ => Err("a field is missing or invalid".into()),
    }
}

/// Encodes `committed` into exactly one sector. If it is too long, entries are dropped from `nodes` first, and then
/// from `progress`.
pub(super) fn encode_committed(committed: &Committed) -> String {
    let mut fitting = committed.clone();
    loop {
        let text = seal(&fitting);
        if text.len() <= SECTOR {
            return format!("{text:SECTOR$}");
        }
        fitting.is_complete = false;
        fitting.nodes.pop().or_else(|| fitting.progress.pop()).expect("the other fields fit into a sector");
    }
}

/// Whether an encoded [`Committed`] has this lineage entry. The entry's last zxid is not compared.
pub(super) fn names_entry(bytes: &[u8], entry: crate::lineage::Entry) -> bool {
    let [after, start, id, ..] = <[i64; 5]>::from(entry);
    str::from_utf8(bytes).is_ok_and(|text| text.contains(&format!("[{after},{start},{id},")))
}

pub(super) fn decode_committed(bytes: &[u8]) -> Result<Committed, String> {
    Committed::deserialize(unseal(bytes)?).map_err(invalid)
}

fn seal(value: &impl Serialize) -> String {
    let json = serde_json::to_string(value).expect("a record holds numbers and strings");
    format!("{json}\n{:08x}\n", crc32fast::hash(json.as_bytes()))
}

fn unseal(bytes: &[u8]) -> Result<Value, String> {
    let lines = str::from_utf8(bytes).ok().and_then(|text| text.trim_end().split_once('\n'));
    let is_intact = |(json, sum): &(&str, &str)| u32::from_str_radix(sum, 16) == Ok(crc32fast::hash(json.as_bytes()));
    serde_json::from_str(lines.filter(is_intact).ok_or("the checksum is wrong")?.0).map_err(invalid)
}

fn invalid(error: serde_json::Error) -> String {
    format!("its content is invalid: {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_committed_record_drops_znodes_before_voters() {
        for (voters, kept) in [(5, 5..=5), (255, 5..=254)] {
            let committed = Committed {
                zxid: i64::MAX,
                creations: i32::MIN,
                nodes: vec![(i64::MAX, 9_999_999_999_999); Committed::NODES_MAX],
                is_complete: true,
                is_lost_elsewhere: false,
                entry: Some([i64::MAX; 5].into()),
                progress: vec![(255, i64::MAX); voters],
                confirmed: i64::MAX,
                served: [9_999_999_999_999, 0, i64::MAX].into(),
            };
            let text = encode_committed(&committed);
            let read = decode_committed(text.as_bytes()).unwrap();
            assert_eq!((text.len(), read.entry, read.is_complete), (SECTOR, committed.entry, false));
            assert!(kept.contains(&read.progress.len()) && read.nodes.is_empty() == (voters == 255));
        }
    }

    #[test]
    fn a_reader_of_version_1_gets_the_meaning_of_each_phase() {
        for (phase, acknowledged, flags) in [
            (Phase::Settled, 0, (false, false)),
            (Phase::Settled, 7, (true, true)),
            (Phase::Founding, 0, (false, true)),
            (Phase::Rejoining, 0, (true, true)),
            (Phase::Replacing("damage".into()), 0, (true, true)),
            (Phase::Chosen { rolls_back: true }, 0, (false, false)),
        ] {
            let state = MemberState { phase, acknowledged, ..MemberState::new(3) };
            let text = encode_state(Some(&state), &FileNotes::default());
            let old = Version1::deserialize(unseal(text.as_bytes()).unwrap()).unwrap();
            assert_eq!((old.accepted, (old.had_data, old.is_joining)), (3..=3, flags));
            assert_eq!(decode_state(text.as_bytes()).unwrap().0, Some(state));
        }
    }

    #[test]
    fn a_changed_byte_a_missing_field_or_another_version_never_gives_another_state() {
        let whole = encode_state(Some(&MemberState::new(3)), &FileNotes::default()).into_bytes();
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 4;
            assert!(decode_state(&damaged).is_err(), "byte {at}");
        }
        for (key, value) in [("never_seen", Value::Null), ("member", Value::Null), ("version", 3.into())] {
            let mut json = unseal(&whole).unwrap();
            json[key] = value;
            assert!(decode_state(seal(&json).as_bytes()).is_err(), "{key}");
        }
    }
}
