//! Tests the verdict of `doctor` on every golden data directory, and on damage that none of them has.

use std::path::{Path, PathBuf};

use super::super::testing::{cases, contents, golden, text};
use crate::disk::{Dirs, FolderLock, LogOptions, LogWriter, RealDisk};
use crate::wire::proto::txn::TxnRecord;

/// The exit code, the cases, a substring of the expected finding (empty for none), and the reason.
const VERDICTS: &[(u8, &[&str], &str, &str)] = &[
    (
        0,
        &[
            "default-prealloc",
            "era-3.4.14",
            "era-3.4.14-upgraded",
            "era-3.5.10",
            "era-3.5.10-upgraded",
            "era-3.6.4",
            "era-3.6.4-upgraded",
            "era-3.8.4",
            "era-3.8.4-upgraded",
            "fuzzy",
            "kinds",
            "kinds-all-off",
            "kinds-lastzxid-off",
            "kinds-nobig",
            "kinds-restarted",
            "log-size-limit",
            "separate-datalogdir",
            "small",
            "snapshot-gz",
            "snapshot-mixed",
            "snapshot-mixed2",
            "snapshot-snappy",
            "ttl-disabled",
        ],
        "",
        "intact files of each version, setting and compression",
    ),
    (0, &["kill9-midwrite"], "", "the process died, not the machine: what it wrote is intact"),
    (
        0,
        &["quorum-before-s2", "quorum-before-s4", "quorum-s1", "quorum-s2", "quorum-s3", "quorum-s4"],
        "",
        "members after elections, SNAP syncs and reconfigurations; their epochs fit the data",
    ),
    (
        0,
        &["trunc-before", "trunc-after", "trunc-dirty-before"],
        "",
        "a member with transactions that were never committed, and one after a TRUNC sync: each is consistent",
    ),
    (
        0,
        &["empty-autocreate", "empty-noautocreate", "empty-noautocreate-initialize"],
        "a server creates a new database here",
        "there is no data to lose, and the files do not record db.autocreate",
    ),
    (0, &["log-flip-version", "log-flip-dbid"], "", "no server looks at these fields, and every record is unchanged"),
    (0, &["log-trunc-exact"], "", "truncated after a record: nothing in the files shows that there was another"),
    (
        0,
        &["snap-newest-deleted", "snap-only-zero"],
        "",
        "the logs hold everything since an older snapshot, without a gap",
    ),
    (
        0,
        &["snap-trunc-after-seal1", "snap-trunc-after-seal2"],
        "",
        "truncated after a checksum: the valid layout of an older version",
    ),
    (
        1,
        &["kinds-closetxn-off"],
        "digest mismatch",
        "an early digest of a fuzzy snapshot, a known false alarm; still not what the log says",
    ),
    (
        1,
        &["kinds-digest-off", "kinds-digest-off-default-reader"],
        "digest.enabled=false",
        "Oxkeeper reads it, the Java server with default settings refuses",
    ),
    (1, &["seq-overflow-start"], "numbers left", "a sequence counter is near its end"),
    (
        1,
        &["seq-overflow"],
        "/wrap: the counter for sequential nodes is exhausted",
        "nothing is lost, but the next sequence node fails",
    ),
    (1, &["log-empty-tail"], "the file is empty", "a crash at the creation of a file; nothing was in it"),
    (
        1,
        &["log-trunc-header16"],
        "too short to hold a transaction",
        "a crash or a truncation: the files do not show which",
    ),
    (
        1,
        &["log-torn-body", "log-torn-half", "log-torn-marker"],
        "nothing shows that it had been synced",
        "the last record is torn, and nothing follows it",
    ),
    (
        1,
        &["log-trunc-body", "log-trunc-crc", "log-trunc-len", "log-trunc-marker"],
        "nothing shows that it had been synced",
        "the file ends inside its last record",
    ),
    (0, &["log-flip-old"], "no start needs this file", "damage in a log that is older than every start"),
    (1, &["log-garbage-name"], "servers ignore it", "names that only look like ours"),
    (1, &["logs-none"], "no log at all", "a server starts, but writes after the snapshot may be missing"),
    (
        1,
        &[
            "snap-flip-data",
            "snap-flip-digest",
            "snap-flip-digestzxid",
            "snap-flip-endmark",
            "snap-flip-lastzxid",
            "snap-flip-magic",
            "snap-flip-seal1",
            "snap-flip-seal2",
            "snap-flip-seal3",
            "snap-flip-version",
            "snap-trunc-9",
            "snap-trunc-empty",
            "snap-trunc-half",
            "snap-trunc-in-digest",
        ],
        "snapshot.4a cannot be used",
        "the newest snapshot is damaged, the older one and the logs since are intact",
    ),
    (2, &["snap-all-bad"], "not able to find a valid snapshot", "no snapshot is valid"),
    (
        2,
        &["snap-none", "snap-none-trust"],
        "no snapshot found",
        "logs alone: they may begin too late; the operator decides",
    ),
    (
        2,
        &["log-flip-body-last", "log-flip-body-mid", "log-flip-crc"],
        "has checksum",
        "a record is not what was written, no matter where",
    ),
    (
        2,
        &["log-flip-len-huge", "log-flip-len-negative", "log-len-minus1"],
        "claims the length",
        "an invalid length, followed by valid records",
    ),
    (
        2,
        &["log-flip-len-small", "log-torn-mid", "log-zero-mid"],
        "9 good records follow",
        "valid records after the offset at which the Java server stops silently",
    ),
    (2, &["log-flip-magic"], "not a transaction log", "the newest log cannot be read"),
    (1, &["log-trunc-header8"], "too short to hold a transaction", "a full disk can leave half a header"),
    (2, &["log-empty-middle"], "the file is empty", "a log in the middle lost its content"),
    (
        2,
        &["log-missing-middle", "log-prefix-lost"],
        "in between are missing",
        "transactions after the snapshot are missing",
    ),
    (2, &["swapped-datalogdir"], "swapped", "no server starts"),
    (
        2,
        &["trunc-dirty-after"],
        "which no log has",
        "the Java server restored transactions that a TRUNC sync had removed",
    ),
];

fn doctor(root: &Path, json: bool) -> (u8, String) {
    let data = root.join("data").to_str().unwrap().to_owned();
    let logs = root.join("datalog").to_str().unwrap().to_owned();
    let mut arguments = vec!["doctor", &data];
    if Path::new(&logs).is_dir() {
        arguments.extend(["--log-dir", &logs]);
    }
    if json {
        arguments.push("--json");
    }
    let (code, printed, error_text) = text(&arguments);
    (code, printed + &error_text)
}

#[test]
fn every_golden_directory_gets_the_right_verdict() {
    let mut wrong = Vec::new();
    for case in cases() {
        let rows: Vec<_> = VERDICTS.iter().filter(|(_, names, _, _)| names.contains(&case.as_str())).collect();
        let [(code, _, expected, why)] = rows[..] else { panic!("{case} is in {} rows", rows.len()) };
        let root = golden(&case);
        let before = contents(root.path());
        let (found, printed) = doctor(root.path(), false);
        let flawed = printed.lines().any(|line| line.starts_with("warning") || line.starts_with("at risk"));
        if found != *code || !printed.contains(expected) || flawed != (*code > 0) {
            wrong.push(format!("{case}: expected {code} ({why}), found {found}\n{printed}"));
        }
        let (found, printed) = doctor(root.path(), true);
        let json: serde_json::Value = serde_json::from_str(&printed).unwrap();
        assert_eq!((found, json["exitCode"].as_u64()), (*code, Some(u64::from(*code))), "{case}");
        assert!(before == contents(root.path()), "{case} was changed");
    }
    assert!(wrong.is_empty(), "{} wrong\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn the_last_safe_zxid_is_reported_with_its_proof() {
    let json =
        |case: &str| -> serde_json::Value { serde_json::from_str(&doctor(golden(case).path(), true).1).unwrap() };
    let kinds = json("kinds");
    assert_eq!((kinds["safeUpTo"].as_str(), kinds["state"]["digest"].as_str()), (Some("0x91"), Some("0x33ab78cfaa")));
    assert_eq!(
        (kinds["state"]["digestProven"].as_bool(), kinds["lastTime"].as_str()),
        (Some(true), Some("2026-11-22T08:50:20.999Z"))
    );
    // The data is safe only up to the last transaction before the damage.
    assert_eq!(json("log-flip-crc")["safeUpTo"], "0x55");
    assert_eq!(json("log-torn-mid")["safeUpTo"], "0x55");
    // Files that contradict each other prove nothing.
    assert!(json("trunc-dirty-after")["safeUpTo"].is_null());
    // The logs of ZooKeeper 3.5 have no digests.
    assert_eq!(json("era-3.5.10")["state"]["digestProven"], false);
}

#[test]
fn a_fuzzy_snapshot_needs_the_logs_up_to_its_latest_change() {
    let root = golden("fuzzy");
    let logs = root.path().join("data/version-2");
    std::fs::remove_file(logs.join("log.376d")).unwrap();
    let (code, printed) = doctor(root.path(), false);
    assert_eq!(code, 2, "{printed}");
    assert!(printed.contains("snapshot.374a.gz holds changes up to 0x3786, but the logs end with 0x376c"), "{printed}");
    assert!(!printed.contains("provably safe"), "{printed}");
}

/// Replaces a file with a symbolic link to itself. Unlike permissions, that also stops a test that runs as root.
fn unreadable(path: &Path) {
    std::fs::remove_file(path).unwrap();
    std::os::unix::fs::symlink(path, path).unwrap();
}

#[test]
fn a_log_that_cannot_be_read_is_a_finding_like_others() {
    for (name, code) in [("log.4c", 2), ("log.1", 0)] {
        let root = golden("small");
        let log = root.path().join("data/version-2").join(name);
        unreadable(&log);
        let (found, printed) = doctor(root.path(), false);
        assert!(found == code && printed.contains("verdict: "), "{name}: {found} {printed}");
        assert!(printed.contains(&format!("{name}: cannot read the log")), "{printed}");
        let (found, printed, _) = text(&["txnlog", "verify", log.parent().unwrap().to_str().unwrap()]);
        assert!(found == 2 && printed.ends_with("at risk\n"), "{found} {printed}");
    }
}

/// A server falls back to an older snapshot.
#[test]
fn a_snapshot_that_cannot_be_read_stops_no_tool() {
    let root = golden("kinds");
    unreadable(&root.path().join("data/version-2/snapshot.8b"));
    let (code, printed) = doctor(root.path(), false);
    assert!(code == 1 && printed.contains("snapshot.8b cannot be used"), "{code} {printed}");
    let to = |name: &str| root.path().join(name).to_str().unwrap().to_owned();
    let (code, printed, error_text) = text(&["backup", &to("data"), &to("backup")]);
    assert!(code == 0 && printed.contains("0x91 from snapshot.5f"), "{printed}{error_text}");
    let (code, printed, error_text) = text(&["restore", &to("data"), &to("restored"), "--zxid", "0x8e"]);
    assert!(code == 0 && printed.contains("restored: 0x8e"), "{printed}{error_text}");
}

#[test]
fn unreadable_input_is_not_healthy() {
    let root = golden("small");
    let config = root.path().join("zoo.cfg");
    for (content, error_text) in
        [("clientPort=1\n", "dataDir is not set"), ("dataDir=\\u", "cannot read the configuration")]
    {
        std::fs::write(&config, content).unwrap();
        let (code, _, found) = text(&["doctor", config.to_str().unwrap()]);
        assert!(code == 2 && found.contains(error_text), "{code} {found}");
    }
    let version = root.path().join("data/version-2");
    std::fs::remove_dir_all(&version).unwrap();
    std::os::unix::fs::symlink(&version, &version).unwrap();
    let (code, printed) = doctor(root.path(), false);
    assert!(code == 2 && printed.contains("version-2: cannot read"), "{code} {printed}");
}

#[test]
fn epochs_are_checked_against_the_data() {
    for (accepted, current, more, code, expected) in [
        (Some("5"), Some("4"), None, 0, ""),
        (Some("4"), Some("3"), None, 1, "Oxkeeper starts with epoch 4, Apache ZooKeeper refuses"),
        (Some("3"), Some("3"), None, 2, "the current epoch, 3, is older than the last zxid"),
        (Some("3"), Some("3"), Some("currentEpoch.tmp"), 2, "the accepted epoch, 3, is less than the current epoch, 4"),
        (Some("4"), Some("3"), Some("currentEpoch.tmp"), 1, "currentEpoch.tmp lets the next start continue"),
        (Some("4"), Some("5"), None, 2, "the accepted epoch, 4, is less than the current epoch, 5"),
        (Some("x"), Some("4"), None, 2, "has lost its epochs"),
        (None, Some("4"), None, 1, "acceptedEpoch is missing"),
    ] {
        let root = golden("quorum-s1");
        let files = root.path().join("data/version-2");
        for (name, content) in [("acceptedEpoch", accepted), ("currentEpoch", current)] {
            match content {
                Some(content) => std::fs::write(files.join(name), content).unwrap(),
                None => std::fs::remove_file(files.join(name)).unwrap(),
            }
        }
        if let Some(name) = more {
            std::fs::write(files.join(name), "4").unwrap();
        }
        let (found, printed) = doctor(root.path(), false);
        assert_eq!(found, code, "{accepted:?} {current:?} {more:?}\n{printed}");
        assert!(printed.contains(expected), "{printed}");
    }
}

/// A log of one transaction that changes nothing.
fn log_of(root: &Path, zxid: i64) {
    let dirs = Dirs::new(&root.join("data"), None);
    let mut log = LogWriter::new(&RealDisk, &dirs, LogOptions { preallocate: 0, ..LogOptions::default() });
    let mut body = Vec::new();
    let header = crate::wire::proto::txn::TxnHeader { client_id: 1, cxid: 1, zxid, time_ms: 5, op: -1 };
    TxnRecord { header, txn: crate::wire::proto::txn::Txn::Error { err: -4 }, digest: None }.encode(&mut body);
    log.append(crate::wire::proto::Zxid(zxid), &body);
    log.commit().unwrap();
}

/// A Java server keeps its logs from before a SNAP sync, and has never logged the transactions in between.
#[test]
fn a_gap_after_a_snap_sync_is_explained() {
    let root = golden("small");
    let files = root.path().join("data/version-2");
    std::fs::copy(files.join("snapshot.0"), files.join("snapshot.fff0")).unwrap();
    log_of(root.path(), 0xfff1);
    let (code, printed) = doctor(root.path(), false);
    assert!(code == 0 && printed.contains("and 0xfff1 are missing"), "a standalone server has no SNAP sync: {printed}");
    for epoch in ["acceptedEpoch", "currentEpoch"] {
        std::fs::write(files.join(epoch), "0").unwrap();
    }
    let (code, printed) = doctor(root.path(), false);
    assert!(code == 0 && printed.contains("normal after a SNAP sync"), "{printed}");
}

#[test]
fn a_nearly_exhausted_zxid_counter_causes_a_warning() {
    let root = golden("small");
    let files = root.path().join("data/version-2");
    for entry in std::fs::read_dir(&files).unwrap() {
        let path: PathBuf = entry.unwrap().path();
        if path.file_name().unwrap() != "snapshot.0" {
            std::fs::remove_file(path).unwrap();
        }
    }
    std::fs::rename(files.join("snapshot.0"), files.join("snapshot.fffffff0")).unwrap();
    log_of(root.path(), 0xffff_fff1);
    let (code, printed) = doctor(root.path(), false);
    assert!(code == 0 && !printed.contains("are left"), "a standalone server has no limit: {printed}");
    for epoch in ["acceptedEpoch", "currentEpoch"] {
        std::fs::write(files.join(epoch), "0").unwrap();
    }
    let (code, printed) = doctor(root.path(), false);
    assert!(code == 1 && printed.contains("14 transactions are left in this epoch"), "{printed}");
}

#[test]
fn a_directory_in_use_is_checked_and_reported_as_in_use() {
    let root = golden("small");
    let lock = FolderLock::take(&Dirs::new(&root.path().join("data"), None)).unwrap();
    let (code, printed) = doctor(root.path(), false);
    assert!(code == 0 && printed.contains("a server is using the directory"), "{printed}");
    // Files that the server may still be writing cause no warning.
    std::fs::write(root.path().join("data/version-2/unfinished-snapshot.ff.tmp"), b"ZKSN").unwrap();
    std::fs::write(root.path().join("data/version-2/log.fff"), b"").unwrap();
    let (code, printed) = doctor(root.path(), false);
    assert!(code == 0 && printed.contains("note: unfinished-snapshot.ff.tmp"), "{printed}");
    drop(lock);
    let (code, printed) = doctor(root.path(), false);
    assert!(code == 1 && printed.contains("warning: unfinished-snapshot.ff.tmp"), "{printed}");
    let (code, _, error_text) = text(&["doctor", "/nowhere"]);
    assert_eq!((code, error_text.as_str()), (2, "/nowhere: there is no such directory"));
}

#[test]
fn damage_in_an_archive_is_a_warning_only_with_all() {
    use super::Level;

    for (case, expected) in
        [("small", Level::Fine), ("log-flip-body-mid", Level::Warning), ("snap-flip-data", Level::Warning)]
    {
        let [live, old] = ["small", case].map(golden);
        let [dirs, archived] = [&live, &old].map(|it| Dirs::new(&it.path().join("data"), None));
        std::fs::rename(archived.snapshots, dirs.snapshots.join("history-1-0x0")).unwrap();

        let levels = [false, true].map(|all| super::diagnose(&dirs, String::new(), all).ok().unwrap().level());
        assert_eq!(levels, [Level::Fine, expected], "{case}");
    }
}
