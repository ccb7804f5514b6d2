//! Tests of backup, restore and verify on the golden data directories, including damaged and mismatched backups.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::super::testing::{cases, contents, golden, text};
use crate::disk::restore_placeholder::NAME as PLACEHOLDER;

fn expected(case: &str) -> Value {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("compat-tests/golden/{case}.json.gz"));
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(std::fs::File::open(path).unwrap()).read_to_end(&mut bytes).unwrap();
    serde_json::from_slice(&bytes).unwrap()
}

fn name(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}

/// Runs `oxkeeper backup` on an unpacked case, into its subdirectory `backup`.
fn back_up(root: &Path, more: &[&str]) -> (u8, String) {
    let (data, logs, backup) = (name(&root.join("data")), name(&root.join("datalog")), name(&root.join("backup")));
    // Always pass `--log-dir`, because some cases have no log.
    let logs = if Path::new(&logs).is_dir() { &logs } else { &data };
    let mut arguments = vec!["backup", &data, &backup, "--log-dir", logs];
    arguments.extend(more);
    let (code, printed, error_text) = text(&arguments);
    (code, printed + &error_text)
}

fn manifest(root: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(root.join("backup/backup.json")).unwrap()).unwrap()
}

fn verify(root: &Path) -> (u8, String) {
    let (code, printed, error_text) = text(&["verify", &name(&root.join("backup"))]);
    (code, printed + &error_text)
}

/// Restores into the new subdirectory `to`. Returns the zxid and the digest.
fn restore(root: &Path, to: &str, more: &[&str]) -> Result<(String, String), String> {
    let (from, to) = (name(&root.join("backup")), name(&root.join(to)));
    let mut arguments = vec!["restore", &from, &to];
    arguments.extend(more);
    let (code, printed, error_text) = text(&arguments);
    if code > 0 && !error_text.is_empty() {
        return Err(error_text);
    }
    let line = printed.strip_prefix(&format!("{to}: ")).unwrap();
    let zxid = line.split([':', ',']).next().unwrap().to_owned();
    Ok((zxid, line.trim_end().rsplit(' ').next().unwrap().to_owned()))
}

#[test]
fn a_missing_backup_is_not_called_unfinished() {
    let (code, printed) = verify(tempfile::tempdir().unwrap().path());
    assert!(code == 2 && printed.contains("there is no such directory"), "{code}: {printed}");
}

#[test]
fn a_backup_of_loadable_data_has_the_digest_of_the_java_server() {
    let (mut taken, mut refused) = (0, 0);
    for case in cases() {
        let root = golden(&case);
        let before = contents(&root.path().join("data"));
        let expected = expected(&case);
        let (code, message) = back_up(root.path(), &[]);
        assert!(before == contents(&root.path().join("data")), "{case} was changed");
        let empty = !before.iter().any(|(path, _)| name(path).contains("snapshot."));
        // `doctor` reports these as damaged. The Java server loads them, but loses data or cannot rule out a loss.
        let damaged = ["log-torn-mid", "log-zero-mid", "log-flip-len-small", "log-prefix-lost", "snap-none-trust"];
        let tolerated = ["kinds-digest-off-default-reader", "log-trunc-header8"];
        let loads = expected["loads"] == true && !empty && !damaged.contains(&case.as_str());
        if !loads && !tolerated.contains(&case.as_str()) {
            assert_eq!(code, 1, "{case}: {message}");
            assert!(!root.path().join("backup/backup.json").exists(), "{case}: a failed backup must not look like one");
            let left = root.path().join("backup/version-2");
            assert!(!left.is_dir() || contents(&left).is_empty(), "{case}: {message}");
            refused += 1;
            continue;
        }
        let manifest = manifest(root.path());
        if loads {
            assert_eq!(manifest["zxid"], expected["lastProcessedZxid"], "{case}: {message}");
            if case != "kinds-digest-off" {
                assert_eq!(manifest["digest"], expected["treeDigest"], "{case}: {message}");
            }
        }
        // The digests mismatch in exactly the cases in which they do for the Java server.
        let differ = expected["digestMismatches"].as_u64().unwrap_or(0) > 0;
        assert_eq!(code, u8::from(differ), "{case}: {message}");
        assert_eq!(message.contains("differs from the logged one"), differ, "{case}: {message}");
        assert_eq!(verify(root.path()).0, code, "{case}");
        let restored = restore(root.path(), "restored", &[]).unwrap();
        assert_eq!(
            (Value::from(restored.0), Value::from(restored.1)),
            (manifest["zxid"].clone(), manifest["digest"].clone())
        );
        taken += 1;
    }
    // Refused: the 17 cases on which `doctor` finds that no server starts, and 3 without data.
    assert_eq!((taken, refused), (73, 20));
}

/// The digests that the server logged, by transaction.
fn logged(root: &Path) -> BTreeMap<i64, String> {
    let data = name(&root.join("data"));
    let (_, printed, _) = text(&["txnlog", "range", "--json", &data, "0", "0x7fffffffffffffff"]);
    let rows = printed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let number = |row: &Value| i64::from_str_radix(&row["zxid"].as_str().unwrap()[2..], 16).unwrap();
    rows.filter(|row| row["digest"].is_string())
        .map(|row| (number(&row), row["digest"].as_str().unwrap().to_owned()))
        .collect()
}

#[test]
fn every_transaction_can_be_restored_to_with_its_logged_digest() {
    for case in ["kinds-nobig", "quorum-s3"] {
        let root = golden(case);
        // Any data directory can be restored from, so all snapshots and logs of the case are used.
        std::fs::rename(root.path().join("data"), root.path().join("backup")).unwrap();
        std::os::unix::fs::symlink(root.path().join("backup"), root.path().join("data")).unwrap();
        let digests = logged(root.path());
        assert!(digests.len() > 100, "{case}");
        let step = digests.len() / 60 + 1;
        for (zxid, digest) in digests.iter().step_by(step) {
            let to = format!("at-{zxid:x}");
            let restored = restore(root.path(), &to, &["--zxid", &zxid.to_string()]).unwrap();
            assert_eq!(restored, (format!("{zxid:#x}"), digest.clone()), "{case}");
        }
    }
}

#[test]
fn a_zxid_within_a_fuzzy_snapshot_is_restored_from_an_older_one() {
    let root = golden("fuzzy");
    let digests = logged(root.path());
    std::fs::rename(root.path().join("data"), root.path().join("backup")).unwrap();
    // snapshot.374a holds changes up to 0x3786.
    for zxid in [0x374a, 0x3760, 0x3785, 0x3786] {
        let zxid = digests.range(..=zxid).next_back().unwrap().0;
        let to = format!("at-{zxid:x}");
        let restored = restore(root.path(), &to, &["--zxid", &zxid.to_string()]).unwrap();
        assert_eq!(restored, (format!("{zxid:#x}"), digests[zxid].clone()));
        let base = contents(&root.path().join(to)).into_iter().map(|(path, _)| name(&path));
        let older = base.filter(|path| path.contains("snapshot")).all(|path| path.ends_with("snapshot.1d99.gz"));
        assert_eq!(older, *zxid < 0x3786, "{zxid:#x}");
    }
}

#[test]
fn a_fuzzy_snapshot_that_extends_past_the_logs_is_not_used() {
    let root = golden("fuzzy");
    std::fs::remove_file(root.path().join("data/version-2/log.376d")).unwrap();
    let digests = logged(root.path());
    std::fs::rename(root.path().join("data"), root.path().join("backup")).unwrap();
    let restored = restore(root.path(), "restored", &[]).unwrap();
    assert_eq!(restored, ("0x376c".into(), digests[&0x376c].clone()));
    for older in ["snapshot.1d99.gz", "snapshot.0.gz"] {
        std::fs::remove_file(root.path().join("backup/version-2").join(older)).unwrap();
    }
    let refused = restore(root.path(), "refused", &[]).unwrap_err();
    assert!(refused.contains("0x376c: no valid snapshot is old enough"), "{refused}");
}

#[test]
fn a_restore_to_a_time_omits_later_transactions() {
    let root = golden("fuzzy");
    std::fs::rename(root.path().join("data"), root.path().join("backup")).unwrap();
    let data = name(&root.path().join("backup"));
    let (_, printed, _) = text(&["txnlog", "range", "--json", &data, "0x2000", "0x3000"]);
    let rows: Vec<Value> = printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let at = rows.windows(2).find(|pair| pair[0]["timeMs"].as_i64() < pair[1]["timeMs"].as_i64()).unwrap();
    let restored = restore(root.path(), "then", &["--time", at[0]["time"].as_str().unwrap()]).unwrap();
    assert_eq!(Value::from(restored.0), at[0]["zxid"]);
    let all = restore(root.path(), "all", &["--time", "2999-01-01T00:00:00Z"]).unwrap();
    assert_eq!(all.0, "0x46e2");
    let refusal = restore(root.path(), "none", &["--time", "0"]).unwrap_err();
    assert!(refusal.contains("too early"), "{refusal}");
    assert_eq!(restore(root.path(), "none", &["--zxid", "0"]).unwrap().0, "0x0", "snapshot.0 is there");

    let (code, _, refusal) = text(&["history", "/", &data, "--log-dir", &data, "--until", "2001-01-01"]);
    assert!(code == 1 && refusal.contains("too early"), "{refusal}");
}

/// After a SNAP sync, the logs of a Java member lack the transactions that the snapshot covers.
#[test]
fn a_time_after_a_gap_that_a_snapshot_covers_is_found() {
    let root = golden("kinds");
    std::fs::rename(root.path().join("data"), root.path().join("backup")).unwrap();
    std::fs::remove_file(root.path().join("backup/version-2/log.2d")).unwrap();
    let all = restore(root.path(), "all", &["--time", "2999-01-01T00:00:00Z"]).unwrap();
    assert!(all.0.as_str() > "0x8d", "{all:?}");
}

#[test]
fn epochs_are_kept_for_a_member_and_reset_for_a_new_ensemble() {
    let root = golden("quorum-s1");
    assert_eq!(back_up(root.path(), &[]).0, 0);
    let epochs = |to: &str| {
        let read = |name: &str| std::fs::read_to_string(root.path().join(to).join("version-2").join(name)).unwrap();
        (read("acceptedEpoch"), read("currentEpoch"))
    };
    restore(root.path(), "member", &[]).unwrap();
    let original =
        |name: &str| std::fs::read_to_string(root.path().join("data/version-2").join(name)).unwrap().trim().to_owned();
    assert_eq!(epochs("member"), (original("acceptedEpoch"), original("currentEpoch")));
    restore(root.path(), "ensemble", &["--zxid", "0x300000009", "--new-ensemble"]).unwrap();
    assert_eq!(epochs("ensemble"), ("3".into(), "3".into()));
    let resets =
        |dir| root.path().join(dir).join("version-2").join(crate::consensus::membership::startup::RESET_FILE).exists();
    assert!(resets("ensemble") && !resets("member"));
    let (code, printed, _) = text(&["doctor", &name(&root.path().join("ensemble"))]);
    assert_eq!(code, 0, "{printed}");
}

/// With the later currentEpoch, it would win an election against members that have more transactions.
#[test]
fn a_restore_to_an_earlier_epoch_lowers_current_epoch() {
    let root = golden("quorum-s1");
    for epoch in ["acceptedEpoch", "currentEpoch"] {
        std::fs::write(root.path().join("data/version-2").join(epoch), "7").unwrap();
    }
    assert_eq!(back_up(root.path(), &[]).0, 0);
    for from in ["backup", "data"] {
        let (from, to) = (root.path().join(from), root.path().join(format!("of-{from}")));
        assert_eq!(text(&["restore", &name(&from), &name(&to), "--zxid", "0x300000009"]).0, 0);
        let read = |epoch: &str| std::fs::read_to_string(to.join("version-2").join(epoch)).unwrap();
        assert_eq!((read("acceptedEpoch"), read("currentEpoch")), ("7".into(), "3".into()), "{from:?}");
    }
}

#[test]
fn logs_that_are_kept_elsewhere_are_not_forgotten() {
    let root = golden("kinds");
    let path = |to: &str| root.path().join(to);
    std::fs::create_dir_all(path("elsewhere/version-2")).unwrap();
    for entry in std::fs::read_dir(path("data/version-2")).unwrap().map(Result::unwrap) {
        if entry.file_name().to_string_lossy().starts_with("log.") {
            std::fs::rename(entry.path(), path("elsewhere/version-2").join(entry.file_name())).unwrap();
        }
    }
    for epoch in ["acceptedEpoch", "currentEpoch"] {
        std::fs::write(path("data/version-2").join(epoch), "1").unwrap();
    }
    let (data, backup) = (name(&path("data")), name(&path("backup")));
    let (code, _, error_text) = text(&["backup", &data, &backup]);
    assert!(code == 1 && error_text.contains("dataLogDir"), "{error_text}");
    let (code, printed, _) = text(&["doctor", &data]);
    assert!(code == 1 && printed.contains("dataLogDir"), "{printed}");
    let (code, _, error_text) = text(&["restore", &data, &name(&path("part"))]);
    assert!(code == 1 && error_text.contains("--from-log-dir") && !path("part").exists(), "{error_text}");
    let config = name(&path("zoo.cfg"));
    // A directory without logs is legitimate right after a SNAP sync.
    std::fs::write(&config, format!("dataDir={data}\n")).unwrap();
    for (to, from) in [("said", &[data.as_str(), "--from-log-dir", &data][..]), ("known", &[&config])] {
        let (code, _, error_text) = text(&[&["restore", from[0], &name(&path(to))], &from[1..]].concat());
        assert_eq!(code, 0, "{error_text}");
    }
    std::fs::write(&config, format!("dataDir={data}\ndataLogDir = {}\n", name(&path("elsewhere")))).unwrap();
    assert_eq!(text(&["backup", &config, &backup]).0, 0);
    let all = restore(root.path(), "all", &[]).unwrap();
    for (to, from) in
        [("direct", &[data.as_str(), "--from-log-dir", &name(&path("elsewhere"))][..]), ("named", &[&config])]
    {
        let (code, printed, error_text) = text(&[&["restore", from[0], &name(&path(to))], &from[1..]].concat());
        assert!(code == 0 && printed.contains(&format!("{to}: {}", all.0)), "{printed}{error_text}");
    }
    let printed = text(&["doctor", &config]).1;
    assert!(printed.contains(&format!("up to {}", all.0)), "{printed}");
}

#[test]
fn a_backup_continues_only_with_the_same_history() {
    let root = golden("kinds");
    assert_eq!(back_up(root.path(), &["--zxid", "0x8e"]).0, 0);
    assert_eq!(manifest(root.path())["zxid"], "0x8e");
    assert_eq!(back_up(root.path(), &[]).0, 0);
    assert_eq!(
        (manifest(root.path())["zxid"].as_str(), manifest(root.path())["digestProven"].as_bool()),
        (Some("0x91"), Some(true))
    );
    assert_eq!(verify(root.path()).0, 0);
    let before = contents(&root.path().join("backup"));
    assert_eq!(back_up(root.path(), &[]).0, 0, "nothing new");
    assert!(before == contents(&root.path().join("backup")));

    // Another server's data, with different transactions at the same zxids.
    let other = golden("era-3.8.4-upgraded");
    std::fs::rename(root.path().join("backup"), other.path().join("backup")).unwrap();
    let (code, message) = back_up(other.path(), &[]);
    assert!(code == 1 && message.contains("belongs to another server"), "{message}");
    assert!(
        before.iter().zip(contents(&other.path().join("backup"))).all(|((_, a), (_, b))| *a == b),
        "it was changed"
    );
}

#[test]
fn a_backup_whose_continuation_was_purged_says_so() {
    let root = golden("kinds");
    assert_eq!(back_up(root.path(), &["--zxid", "0x2b"]).0, 0);
    for gone in ["log.1", "log.2d"] {
        std::fs::remove_file(root.path().join("data/version-2").join(gone)).unwrap();
    }
    let (code, message) = back_up(root.path(), &[]);
    assert!(code == 1 && message.contains("have been purged: begin a new backup"), "{message}");
}

#[test]
fn damaged_backups_are_found_and_never_restored() {
    let root = golden("kinds-nobig");
    assert_eq!(back_up(root.path(), &[]).0, 0);
    let files: Vec<(PathBuf, Vec<u8>)> = contents(&root.path().join("backup"));
    assert!(files.len() >= 3, "a snapshot, a log and the manifest");
    let mut round = 0;
    for (path, bytes) in &files {
        let json = path.ends_with("backup.json");
        let mut damages: Vec<Vec<u8>> = vec![Vec::new(), bytes[..bytes.len() / 2].to_vec()];
        if !json {
            for at in [bytes.len() / 3, bytes.len() / 2, bytes.len() - 30] {
                let mut flipped = bytes.clone();
                flipped[at] ^= 0x10;
                damages.push(flipped);
            }
        }
        for damage in damages {
            std::fs::write(path, &damage).unwrap();
            let (code, message) = verify(root.path());
            assert_eq!(code, 2, "{}: {message}", path.display());
            round += 1;
            let to = format!("round-{round}");
            restore(root.path(), &to, &[]).unwrap_err();
            let left = root.path().join(to);
            let has_no_data = || contents(&left).iter().all(|(path, _)| path.ends_with(PLACEHOLDER));
            let is_refused = || text(&["doctor", &name(&left)]).0 == 2;
            assert!(!left.is_dir() || has_no_data() && is_refused(), "a failed restore leaves nothing to serve");
        }
        std::fs::write(path, bytes).unwrap();
    }
    assert_eq!(verify(root.path()).0, 0);
    std::fs::remove_file(root.path().join("backup/backup.json")).unwrap();
    assert!(verify(root.path()).1.contains("there is no backup.json"));
}

#[test]
fn existing_data_is_never_overwritten() {
    let root = golden("small");
    assert_eq!(back_up(root.path(), &[]).0, 0);
    let before = contents(&root.path().join("data"));
    let refused = restore(root.path(), "data", &[]).unwrap_err();
    assert!(refused.contains("move its content away first, or use --replace"), "{refused}");
    let data = name(&root.path().join("data"));
    let (code, _, error_text) = text(&["backup", &data, &data]);
    assert!(code == 1 && error_text.contains("the server's own data directory"), "{error_text}");
    let other = name(&root.path().join("other"));
    std::fs::create_dir(&other).unwrap();
    std::fs::write(format!("{other}/letters"), "dear").unwrap();
    let (code, _, error_text) = text(&["backup", &data, &other]);
    assert!(code == 1 && error_text.contains("is not a backup"), "{error_text}");
    assert!(before == contents(&root.path().join("data")));
}

/// Old logs in dataLogDir would replay the transactions that the restore is meant to undo.
#[test]
fn a_restore_to_a_zoo_cfg_needs_both_directories_empty() {
    let root = golden("kinds");
    assert_eq!(back_up(root.path(), &["--zxid", "0x8e"]).0, 0);
    let path = |to: &str| root.path().join(to);
    let (config, backup) = (name(&path("zoo.cfg")), name(&path("backup")));
    std::fs::write(&config, format!("dataDir={}\ndataLogDir={}\n", name(&path("new")), name(&path("logs")))).unwrap();
    std::fs::create_dir_all(path("logs/version-2")).unwrap();
    std::fs::copy(path("data/version-2/log.2d"), path("logs/version-2/log.2d")).unwrap();
    let (code, _, error_text) = text(&["restore", &backup, &config]);
    assert!(code == 1 && error_text.contains("move its content away first") && !path("new").exists(), "{error_text}");
    std::fs::remove_file(path("logs/version-2/log.2d")).unwrap();
    let (code, printed, error_text) = text(&["restore", &backup, &config]);
    assert!(code == 0 && printed.contains("new: 0x8e"), "{printed}{error_text}");
}

#[test]
fn a_restored_copy_has_its_logs_in_the_log_directory() {
    let root = golden("kinds");
    assert_eq!(back_up(root.path(), &["--zxid", "0x8e"]).0, 0);
    let path = |to: &str| root.path().join(to);
    assert_eq!(text(&["restore", &name(&path("backup")), &name(&path("new")), "--log-dir", &name(&path("logs"))]).0, 0);
    let logs = contents(&path("logs"));
    assert!(!logs.is_empty() && logs.iter().all(|(path, _)| name(path).contains("version-2/log.")));
    assert!(contents(&path("new")).iter().all(|(path, _)| name(path).contains("version-2/snapshot.")));
}

#[test]
fn r7_a_plain_restore_copies_into_a_directory_ends_standalone_sessions_and_refuses_a_member() {
    let root = golden("kinds");
    assert_eq!(back_up(root.path(), &["--zxid", "0x8e"]).0, 0);
    let path = |to: &str| name(&root.path().join(to));
    let restore_with = |dir: &str, servers: &str| {
        let config = path(&format!("{dir}.cfg"));
        let lines = format!("dataDir={}\nclientPort=2181\ninitLimit=5\nsyncLimit=5\n{servers}", path(dir));
        std::fs::write(&config, lines).unwrap();
        text(&["restore", &path("backup"), &config])
    };
    let sessions = |dir: &str| {
        let report = text(&["doctor", "--json", &path(dir), "--log-dir", &path(dir)]).1;
        serde_json::from_str::<Value>(&report).unwrap()["state"]["sessions"].as_u64().unwrap()
    };

    assert!(restore(root.path(), "copy", &[]).is_ok() && sessions("copy") > 0);

    let (code, _, said) = restore_with("standalone", "");
    assert!(code == 0 && sessions("standalone") == 0, "{said}");

    for has_id in [false, true] {
        if has_id {
            std::fs::create_dir(path("member")).unwrap();
            std::fs::write(path("member/myid"), "1").unwrap();
        }
        let (code, _, said) = restore_with("member", "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4");
        assert!(code == 1 && said.contains("--replace") && !root.path().join("member/version-2").exists(), "{said}");
    }
}

/// A restore may be interrupted at any time, and the next server would serve the files that are in place.
#[test]
fn a_restore_moves_its_snapshot_into_place_last() {
    let root = golden("fuzzy");
    assert_eq!(back_up(root.path(), &["--zxid", "0x3700"]).0, 0);
    let data = root.path().join("new/version-2");
    // The remains of an interrupted restore.
    std::fs::create_dir_all(data.join("unfinished-restore")).unwrap();
    std::fs::write(data.join("unfinished-restore/log.1"), "ZKLG").unwrap();
    let files = || {
        let names = std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| !name.ends_with("unfinished-restore")).collect::<std::collections::BTreeSet<_>>()
    };
    std::thread::scope(|scope| {
        let restored = scope.spawn(|| restore(root.path(), "new", &[]).unwrap());
        let mut first = files();
        while !first.iter().any(|name| name.starts_with("snapshot.")) {
            first = files();
        }
        assert_eq!(restored.join().unwrap().0, "0x3700");
        assert_eq!(first, files());
    });
    assert!(!data.join("unfinished-restore").exists());
}

#[test]
fn an_interrupted_first_backup_is_restarted() {
    let root = golden("kinds");
    let begun = root.path().join("backup/version-2");
    std::fs::create_dir_all(&begun).unwrap();
    std::fs::write(begun.join("unfinished-backup"), "").unwrap();
    // None of these partial files may remain.
    for file in ["snapshot.2c", "log.2d"] {
        std::fs::copy(root.path().join("data/version-2/log.2d"), begun.join(file)).unwrap();
    }
    std::fs::write(root.path().join("backup/backup.json.tmp"), "{").unwrap();
    let refused = restore(root.path(), "restored", &[]).unwrap_err();
    assert!(refused.contains("never finished"), "{refused}");
    assert_eq!(back_up(root.path(), &[]).0, 0);
    assert!(!begun.join("unfinished-backup").exists() && !begun.join("snapshot.2c").exists());
    assert_eq!(verify(root.path()).0, 0);
    assert_eq!(restore(root.path(), "restored", &[]).unwrap().0, "0x91");
}

/// A Java member keeps its old logs after a SNAP sync, and the first zxid of a later epoch seems to continue them.
#[test]
fn logs_from_before_a_snap_sync_are_not_continued_past_it() {
    let root = golden("quorum-s3");
    assert_eq!(back_up(root.path(), &["--zxid", "0x100000400"]).0, 0);
    let data = name(&root.path().join("data"));
    let (_, printed, _) = text(&["txnlog", "range", "--json", &data, "0x200000003", "0x200000003"]);
    let missing: Value = serde_json::from_str(printed.lines().next().unwrap()).unwrap();
    std::fs::remove_file(root.path().join("data/version-2/log.200000001")).unwrap();
    let before = contents(&root.path().join("backup"));
    let (code, message) = back_up(root.path(), &[]);
    assert!(code == 1 && message.contains("0x200000006 came from a SNAP sync"), "{message}");
    assert_eq!(before.len(), contents(&root.path().join("backup")).len());
    let to = name(&root.path().join("restored"));
    let (code, _, error_text) = text(&["restore", &data, &to, "--time", missing["time"].as_str().unwrap()]);
    assert!(code == 1 && error_text.contains("the logs do not show the state at"), "{error_text}");
    assert_eq!(text(&["restore", &data, &to]).0, 0);
}

/// The snapshot from an idle leader is named after the start of its epoch, so its zxid does not reveal the gap.
#[test]
fn a_backup_older_than_all_snapshots_does_not_continue_into_another_epoch() {
    let root = golden("quorum-s3");
    assert_eq!(back_up(root.path(), &["--zxid", "0x100000400"]).0, 0);
    let data = root.path().join("data/version-2");
    for file in ["log.200000001", "snapshot.0", "snapshot.100000000", "snapshot.100000486"] {
        std::fs::remove_file(data.join(file)).unwrap();
    }
    std::fs::rename(data.join("snapshot.200000006"), data.join("snapshot.300000001")).unwrap();
    let (code, message) = back_up(root.path(), &[]);
    assert!(code == 1 && message.contains("the logs continue with 0x300000001"), "{message}");
    assert_eq!(manifest(root.path())["zxid"], "0x100000400");
}

/// Members of an ensemble do not accept a restore through the admin server. The snapshot records its last zxid, which
/// may be later than the one in its file name.
#[test]
fn a_single_snapshot_can_begin_a_new_ensemble() {
    for (case, snapshot, zxid, made) in [
        ("quorum-s1", "snapshot.300000008", "0x300000008", "snapshot.300000008"),
        ("snapshot-gz", "snapshot.7d.gz", "0x7e", "snapshot.7e.gz"),
    ] {
        let root = golden(case);
        let snapshot = root.path().join("data/version-2").join(snapshot);
        let (code, _, refused) = text(&["restore", &name(&snapshot), &name(&root.path().join("new"))]);
        assert!(code != 0 && refused.contains("complete only with its logs"), "{refused}");
        std::fs::rename(snapshot, root.path().join("backup")).unwrap();
        assert!(verify(root.path()).1.contains("name a backup directory"));
        let restored = restore(root.path(), "new", &["--new-ensemble", "--accept-torn"]).unwrap();
        assert_eq!(restored.0, zxid);
        let (code, printed, _) = text(&["doctor", &name(&root.path().join("new"))]);
        assert!(code == 0 && printed.contains(made), "{printed}");
        let refused = restore(root.path(), "then", &["--zxid", "1"]).unwrap_err();
        assert!(refused.contains("do not apply to a single snapshot"), "{refused}");
    }
}

#[test]
fn a_torn_snapshot_is_refused_before_anything_changes_unless_it_is_accepted() {
    use crate::disk::{Compression, Dirs, RealDisk, SnapshotWriter};
    use crate::wire::proto::{Zxid, txn::TxnDigest};
    let root = tempfile::tempdir().unwrap();
    let dirs = Dirs { snapshots: root.path().into(), logs: root.path().into() };
    let mut writer = SnapshotWriter::begin(&RealDisk, &dirs, Zxid(5), Compression::None, &[], [].into_iter()).unwrap();
    writer.node("", None, -1, &Default::default()).unwrap();
    let written = writer.finish(Some((Zxid(9), TxnDigest { version: 2, tree_digest: 7 })), Some(Zxid(9))).unwrap();
    std::fs::rename(written.path, root.path().join("backup")).unwrap();

    let refused = restore(root.path(), "new", &[]).unwrap_err();
    assert!(refused.contains("--accept-torn") && !root.path().join("new").exists(), "{refused}");

    let [from, to] = ["backup", "new"].map(|dir| name(&root.path().join(dir)));
    assert_eq!(text(&["restore", &from, &to, "--accept-torn"]).0, 0);
}

/// A server refuses each of these, so no tool may call it healthy.
#[test]
fn all_tools_refuse_what_a_start_refuses() {
    use crate::disk::{Dirs, RealDisk, RecoverOptions, recover};
    use crate::state::engine::Replay;
    type Damage = fn(&mut Vec<u8>);
    let damages: [Damage; 3] = [|log| log[1024..].fill(0), |log| log[512..1024].fill(0), |log| log.truncate(1130)];
    for (at, damage) in damages.into_iter().enumerate() {
        let root = golden("small");
        let (data, log) = (root.path().join("data"), root.path().join("data/version-2/log.4c"));
        // Recovery at startup writes the watermark.
        let mut replay = Replay::new(crate::state::tree::Tree::new(crate::commands::tools::OWNERS, true));
        recover(&RealDisk, &Dirs::new(&data, None), &RecoverOptions::default(), &mut replay).unwrap();
        let intact = std::fs::read(&log).unwrap();
        let mut damaged = intact.clone();
        damage(&mut damaged);
        std::fs::write(&log, damaged).unwrap();
        for arguments in [&["doctor", &name(&data)][..], &["txnlog", "verify", &name(&data)]] {
            let (code, printed, _) = text(arguments);
            assert!(code == 2 && printed.contains("synced up to 0x5f"), "{at}, {arguments:?}: {printed}");
        }
        let (code, message) = back_up(root.path(), &[]);
        assert!(code == 1 && message.contains("synced up to 0x5f"), "{at}: {message}");

        // A log that `txnlog chop` has shortened does not count as data loss.
        std::fs::write(&log, intact).unwrap();
        let chopped = root.path().join("chopped");
        assert_eq!(text(&["txnlog", "chop", &name(&log), "-z", "0x50", "-o", &name(&chopped)]).0, 0);
        std::fs::rename(chopped, &log).unwrap();
        assert_eq!(text(&["doctor", &name(&data)]).0, 0);
    }
}

/// Zxids do not show this gap, and the files of a Java server have no watermark.
#[test]
fn a_gap_at_the_end_of_an_epoch_is_found_by_the_digests() {
    use crate::disk::{Dirs, LogScan, RealDisk};
    let root = golden("quorum-s3");
    let dirs = Dirs::new(&root.path().join("data"), None);
    for snapshot in dirs.list_snapshots(&RealDisk).unwrap().iter().rev().skip(1) {
        std::fs::remove_file(dirs.snapshots.join(&snapshot.name)).unwrap();
    }
    assert_eq!(text(&["doctor", &name(&root.path().join("data"))]).0, 0);
    let logs = dirs.list_logs(&RealDisk).unwrap();
    let last_of_epoch = logs.windows(2).find(|pair| pair[1].zxid.counter() == 1).unwrap();
    let path = dirs.logs.join(&last_of_epoch[0].name);
    let (mut scan, _) = LogScan::open(&RealDisk, &path).unwrap();
    scan.next_frame().unwrap().unwrap();
    std::fs::File::options().write(true).open(&path).unwrap().set_len(scan.position()).unwrap();

    let (code, printed, _) = text(&["doctor", &name(&root.path().join("data"))]);
    assert!(code == 2 && printed.contains("digest mismatch") && !printed.contains("provably safe"), "{printed}");
    let (code, message) = back_up(root.path(), &[]);
    assert!(code == 1 && message.contains("A server refuses to start"), "{message}");
    assert_eq!(verify(root.path()).0, 2);
}

#[test]
fn backup_restore_and_purge_print_json() {
    let root = golden("small");
    let [data, backup, restored] = ["data", "backup", "restored"].map(|dir| name(&root.path().join(dir)));
    let json = |arguments: &[&str]| {
        let (code, printed, error_text) = text(&[arguments, &["--json"]].concat());
        assert_eq!(code, 0, "{error_text}");
        serde_json::from_str::<serde_json::Value>(&printed).unwrap()
    };
    let (saved, loaded) = (json(&["backup", &data, &backup]), json(&["restore", &backup, &restored]));
    assert!(saved["zxid"].is_string() && saved["zxid"] == loaded["zxid"] && saved["digest"] == loaded["digest"]);
    assert_eq!(json(&["purge", &restored, "-n", "3"]), serde_json::json!({ "removed": [] }));
}

#[test]
fn a_backup_is_not_continued_from_a_source_that_has_gone_back() {
    let root = golden("small");
    assert_eq!(back_up(root.path(), &[]).0, 0);
    assert_eq!(back_up(root.path(), &["--zxid", "0x50"]).0, 0, "the source still has the backup's history");
    for (zxid, expected) in [("0x50", 1), ("0x5f", 0)] {
        std::fs::remove_dir_all(root.path().join("data")).unwrap();
        restore(root.path(), "data", &["--zxid", zxid]).unwrap();
        let metrics = root.path().join("backup.prom");
        let (code, message) = back_up(root.path(), &["--metrics-file", &name(&metrics)]);
        assert_eq!((code, message.contains("Begin a new backup"), metrics.exists()), (expected, code == 1, code == 0));
    }
}

/// At 0x4a the backup is a snapshot without a record to compare.
#[test]
fn another_history_is_noticed_without_a_new_transaction() {
    let other = golden("kinds-nobig");
    for zxid in ["0x4a", "0x50"] {
        let root = golden("small");
        let [backup, foreign] = ["backup", "foreign"].map(|dir| name(&root.path().join(dir)));
        assert_eq!([0, 1].map(|_| back_up(root.path(), &["--zxid", zxid]).0), [0, 0]);
        assert_eq!(text(&["restore", &name(&other.path().join("data")), &foreign, "--zxid", zxid]).0, 0);
        let (code, _, message) = text(&["backup", &foreign, &backup, "--log-dir", &foreign]);
        assert!(code == 1 && message.contains("belongs to another server"), "{zxid}: {message}");
        assert_eq!(back_up(root.path(), &[]).0, 0);
    }
}

#[test]
fn later_data_that_is_only_in_a_snapshot_is_noticed() {
    let root = golden("small");
    assert_eq!(back_up(root.path(), &["--zxid", "0x10"]).0, 0);
    for (log, _) in contents(&root.path().join("data")).iter().filter(|(path, _)| name(path).contains("/log.")) {
        std::fs::remove_file(log).unwrap();
    }
    let (code, message) = back_up(root.path(), &[]);
    assert!(code == 1 && message.contains("came from a SNAP sync or a restore"), "{message}");
}

#[test]
fn a_backup_continues_after_a_partial_write() {
    for length in [0, 7, 16, 30, 300] {
        let root = golden("small");
        let path = |file| root.path().join("backup").join(file);
        assert_eq!(back_up(root.path(), &["--zxid", "0x50"]).0, 0);
        let before = std::fs::read(path("backup.json")).unwrap();
        assert_eq!(back_up(root.path(), &[]).0, 0);
        std::fs::write(path("backup.json"), before).unwrap();
        std::fs::File::options().write(true).open(path("version-2/log.51")).unwrap().set_len(length).unwrap();
        let (code, message) = back_up(root.path(), &[]);
        assert!(code == 0 && manifest(root.path())["zxid"] == "0x5f", "{length}: {message}");
        assert_eq!(text(&["doctor", &name(&path(""))]).0, 0, "{length}");
    }
}

#[test]
fn a_series_loses_only_its_oldest_backups_and_only_after_a_success() {
    let root = golden("small");
    let series = root.path().join("backup");
    std::fs::create_dir_all(series.join("backup-by-hand")).unwrap();
    let add = || {
        let (_, printed) = back_up(root.path(), &["--keep", "2", "--json"]);
        PathBuf::from(serde_json::from_str::<Value>(&printed).unwrap()["backup"].as_str().unwrap())
    };
    let added = [add(), add(), add()];
    assert!(verify(root.path()).1.contains(&format!("the newest is {}", name(&added[2]))));
    let damaged = golden("log-flip-body-mid");
    assert_eq!(text(&["backup", &name(&damaged.path().join("data")), &name(&series), "--keep", "1"]).0, 1);
    assert_eq!(added.map(|backup| text(&["verify", &name(&backup)]).0), [2, 0, 0]);
    assert!(series.join("backup-by-hand").exists());
}

#[test]
fn copies_of_private_data_are_private() {
    use std::os::unix::fs::PermissionsExt;
    let root = golden("small");
    let path = |file: &str| root.path().join(file);
    std::fs::set_permissions(path("data"), std::fs::Permissions::from_mode(0o700)).unwrap();
    assert_eq!(back_up(root.path(), &[]).0, 0);
    restore(root.path(), "new", &[]).unwrap();
    let log = name(&path("data/version-2/log.4c"));
    assert_eq!(text(&["txnlog", "chop", &log, "-z", "0x50", "-o", &name(&path("chopped"))]).0, 0);
    let dirs = ["backup/version-2", "new/version-2"].map(path);
    let files = dirs.iter().flat_map(|dir| contents(dir)).map(|(file, _)| file);
    for copy in files.chain(dirs.clone()).chain([path("chopped")]) {
        assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o077, 0, "{copy:?}");
    }
}

#[test]
fn an_unfinished_restore_is_refused_until_it_is_repeated_or_given_up() {
    let root = golden("small");
    let [data, new, copy] = ["data", "new", "copy"].map(|dir| name(&root.path().join(dir)));
    let ways_out = [
        &["restore", &data, &new][..],
        &["init", &new, "--force"],
        &["recover", "--rejoin", "--yes", &new, "--log-dir", &new],
    ];
    for way_out in ways_out {
        let dir = root.path().join("new/version-2");
        std::fs::create_dir_all(dir.join("unfinished-restore")).unwrap();
        std::fs::write(dir.join(PLACEHOLDER), crate::disk::restore_placeholder::content(&[])).unwrap();
        // A log that the restore has not written must stay, and a wrong argument must not lift the refusal.
        std::fs::write(dir.join("log.1"), "").unwrap();
        assert!(text(&["restore", &data, &new]).2.contains("not empty (log.1)"));
        std::fs::remove_file(dir.join("log.1")).unwrap();
        assert_eq!(text(&["restore", &data, &new, "--zxid", "0x999"]).0, 1);
        for command in [&["doctor", &new][..], &["backup", &new, &copy], &["restore", &new, &copy]] {
            let (code, printed, error_text) = text(command);
            assert!(code > 0 && (printed + &error_text).contains("has not finished"), "{command:?}");
        }
        assert_eq!(text(way_out).0, 0, "{way_out:?}");
        assert!(!text(&["doctor", &new]).1.contains("has not finished"), "{way_out:?}");
        std::fs::remove_dir_all(&new).unwrap();
    }
}

#[test]
fn a_live_copy_whose_snapshot_is_ahead_of_its_logs_ends_with_the_logs() {
    use crate::disk::{Dirs, RealDisk, RecoverOptions, WATERMARK, recover};
    let (original, copy) = (golden("fuzzy"), golden("fuzzy"));
    let [from, to] = [&original, &copy].map(|root| Dirs::new(&root.path().join("data"), None));
    let tree = crate::state::tree::Tree::new(crate::commands::tools::OWNERS, true);
    recover(&RealDisk, &from, &RecoverOptions::default(), &mut crate::state::engine::Replay::new(tree)).unwrap();
    std::fs::copy(from.logs.join(WATERMARK), to.logs.join(WATERMARK)).unwrap();
    // `doctor` reports a risk in the copy too, because the fuzzy snapshot lacks the ACLs of some of its znodes.
    for (root, dirs, codes) in [(&original, from, [2, 1, 1]), (&copy, to, [2, 0, 0])] {
        ["log.1df5", "log.376d"].iter().for_each(|log| std::fs::remove_file(dirs.logs.join(log)).unwrap());
        let [data, backup, restored] = ["data", "backup", "restored"].map(|dir| name(&root.path().join(dir)));
        let runs = [&["doctor", &data][..], &["backup", &data, &backup], &["restore", &data, &restored]].map(text);
        assert_eq!(runs.each_ref().map(|run| run.0), codes, "{runs:?}");
        assert_eq!(runs[0].1.contains("a server refuses to start"), codes[1] > 0, "{runs:?}");
    }
    assert_eq!(manifest(copy.path())["zxid"], "0x1df4");
}
