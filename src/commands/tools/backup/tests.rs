//! Tests of backup, restore and verify on the golden data directories, including damaged and mismatched backups.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::super::testing::{cases, contents, golden, text};

fn expected(case: &str) -> Value {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("src/disk/testdata/golden/{case}.json.gz"));
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(std::fs::File::open(path).unwrap()).read_to_end(&mut bytes).unwrap();
    serde_json::from_slice(&bytes).unwrap()
}

fn name(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}

/// Runs `oxkeeper backup` on an unpacked case, into its subdirectory `backup`.
fn back_up(folder: &Path, more: &[&str]) -> (u8, String) {
    let (data, logs, backup) =
        (name(&folder.join("data")), name(&folder.join("datalog")), name(&folder.join("backup")));
    // Always pass `--log-dir`, because some cases have no log.
    let logs = if Path::new(&logs).is_dir() { &logs } else { &data };
    let mut words = vec!["backup", &data, &backup, "--log-dir", logs];
    words.extend(more);
    let (code, printed, complaint) = text(&words);
    (code, printed + &complaint)
}

fn manifest(folder: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(folder.join("backup/backup.json")).unwrap()).unwrap()
}

fn verify(folder: &Path) -> (u8, String) {
    let (code, printed, complaint) = text(&["verify", &name(&folder.join("backup"))]);
    (code, printed + &complaint)
}

/// Restores into the new subdirectory `to`. Returns the zxid and the digest.
fn restore(folder: &Path, to: &str, more: &[&str]) -> Result<(String, String), String> {
    let (from, to) = (name(&folder.join("backup")), name(&folder.join(to)));
    let mut words = vec!["restore", &from, &to];
    words.extend(more);
    let (code, printed, complaint) = text(&words);
    if code > 0 && !complaint.is_empty() {
        return Err(complaint);
    }
    let line = printed.strip_prefix(&format!("{to}: ")).unwrap();
    let zxid = line.split([':', ',']).next().unwrap().to_owned();
    Ok((zxid, line.trim_end().rsplit(' ').next().unwrap().to_owned()))
}

#[test]
fn what_loads_can_be_backed_up_and_leads_to_the_digest_of_the_original() {
    let (mut taken, mut refused) = (0, 0);
    for case in cases() {
        let folder = golden(&case);
        let before = contents(&folder.path().join("data"));
        let expected = expected(&case);
        let (code, said) = back_up(folder.path(), &[]);
        assert!(before == contents(&folder.path().join("data")), "{case} was changed");
        let empty = !before.iter().any(|(path, _)| name(path).contains("snapshot."));
        // `doctor` reports these as damaged. The Java server loads them, but loses data or cannot rule out a loss.
        let damaged = ["log-torn-mid", "log-zero-mid", "log-flip-len-small", "log-prefix-lost", "snap-none-trust"];
        let tolerated = ["kinds-digest-off-default-reader", "log-trunc-header8"];
        let loads = expected["loads"] == true && !empty && !damaged.contains(&case.as_str());
        if !loads && !tolerated.contains(&case.as_str()) {
            assert_eq!(code, 1, "{case}: {said}");
            assert!(
                !folder.path().join("backup/backup.json").exists(),
                "{case}: a failed backup must not look like one"
            );
            let left = folder.path().join("backup/version-2");
            assert!(!left.is_dir() || contents(&left).is_empty(), "{case}: {said}");
            refused += 1;
            continue;
        }
        let manifest = manifest(folder.path());
        if loads {
            assert_eq!(manifest["zxid"], expected["lastProcessedZxid"], "{case}: {said}");
            if case != "kinds-digest-off" {
                assert_eq!(manifest["digest"], expected["treeDigest"], "{case}: {said}");
            }
        }
        // The digests mismatch in exactly the cases in which they do for the Java server.
        let differ = expected["digestMismatches"].as_u64().unwrap_or(0) > 0;
        assert_eq!(code, u8::from(differ), "{case}: {said}");
        assert_eq!(said.contains("differs from the logged one"), differ, "{case}: {said}");
        assert_eq!(verify(folder.path()).0, code, "{case}");
        let restored = restore(folder.path(), "restored", &[]).unwrap();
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
fn logged(folder: &Path) -> BTreeMap<i64, String> {
    let data = name(&folder.join("data"));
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
        let folder = golden(case);
        // Any data directory can be restored from, so all snapshots and logs of the case are used.
        std::fs::rename(folder.path().join("data"), folder.path().join("backup")).unwrap();
        std::os::unix::fs::symlink(folder.path().join("backup"), folder.path().join("data")).unwrap();
        let digests = logged(folder.path());
        assert!(digests.len() > 100, "{case}");
        let step = digests.len() / 60 + 1;
        for (zxid, digest) in digests.iter().step_by(step) {
            let to = format!("at-{zxid:x}");
            let restored = restore(folder.path(), &to, &["--zxid", &zxid.to_string()]).unwrap();
            assert_eq!(restored, (format!("{zxid:#x}"), digest.clone()), "{case}");
        }
    }
}

#[test]
fn a_transaction_inside_the_walk_of_a_snapshot_is_reached_from_an_older_one() {
    let folder = golden("fuzzy");
    let digests = logged(folder.path());
    std::fs::rename(folder.path().join("data"), folder.path().join("backup")).unwrap();
    // snapshot.374a holds changes up to 0x3786.
    for zxid in [0x374a, 0x3760, 0x3785, 0x3786] {
        let zxid = digests.range(..=zxid).next_back().unwrap().0;
        let to = format!("at-{zxid:x}");
        let restored = restore(folder.path(), &to, &["--zxid", &zxid.to_string()]).unwrap();
        assert_eq!(restored, (format!("{zxid:#x}"), digests[zxid].clone()));
        let base = contents(&folder.path().join(to)).into_iter().map(|(path, _)| name(&path));
        let older = base.filter(|path| path.contains("snapshot")).all(|path| path.ends_with("snapshot.1d99.gz"));
        assert_eq!(older, *zxid < 0x3786, "{zxid:#x}");
    }
}

#[test]
fn a_snapshot_whose_walk_went_on_behind_the_end_of_the_logs_is_no_base() {
    let folder = golden("fuzzy");
    std::fs::remove_file(folder.path().join("data/version-2/log.376d")).unwrap();
    let digests = logged(folder.path());
    std::fs::rename(folder.path().join("data"), folder.path().join("backup")).unwrap();
    let restored = restore(folder.path(), "restored", &[]).unwrap();
    assert_eq!(restored, ("0x376c".into(), digests[&0x376c].clone()));
    for older in ["snapshot.1d99.gz", "snapshot.0.gz"] {
        std::fs::remove_file(folder.path().join("backup/version-2").join(older)).unwrap();
    }
    let refused = restore(folder.path(), "refused", &[]).unwrap_err();
    assert!(refused.contains("0x376c: no valid snapshot is old enough"), "{refused}");
}

#[test]
fn a_time_restores_what_was_made_up_to_it() {
    let folder = golden("fuzzy");
    std::fs::rename(folder.path().join("data"), folder.path().join("backup")).unwrap();
    let data = name(&folder.path().join("backup"));
    let (_, printed, _) = text(&["txnlog", "range", "--json", &data, "0x2000", "0x3000"]);
    let rows: Vec<Value> = printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let at = rows.windows(2).find(|pair| pair[0]["timeMs"].as_i64() < pair[1]["timeMs"].as_i64()).unwrap();
    let restored = restore(folder.path(), "then", &["--time", at[0]["time"].as_str().unwrap()]).unwrap();
    assert_eq!(Value::from(restored.0), at[0]["zxid"]);
    let all = restore(folder.path(), "all", &["--time", "2999-01-01T00:00:00Z"]).unwrap();
    assert_eq!(all.0, "0x46e2");
    let none = restore(folder.path(), "none", &["--time", "0"]).unwrap();
    assert_eq!(none.0, "0x0", "snapshot.0 is there");
}

/// After a SNAP sync, the logs of a Java member lack the transactions that the snapshot covers.
#[test]
fn a_time_behind_a_hole_that_a_snapshot_covers_is_found() {
    let folder = golden("kinds");
    std::fs::rename(folder.path().join("data"), folder.path().join("backup")).unwrap();
    std::fs::remove_file(folder.path().join("backup/version-2/log.2d")).unwrap();
    let all = restore(folder.path(), "all", &["--time", "2999-01-01T00:00:00Z"]).unwrap();
    assert!(all.0.as_str() > "0x8d", "{all:?}");
}

#[test]
fn epochs_are_kept_for_a_member_and_made_anew_for_an_ensemble() {
    let folder = golden("quorum-s1");
    assert_eq!(back_up(folder.path(), &[]).0, 0);
    let epochs = |to: &str| {
        let read = |name: &str| std::fs::read_to_string(folder.path().join(to).join("version-2").join(name)).unwrap();
        (read("acceptedEpoch"), read("currentEpoch"))
    };
    restore(folder.path(), "member", &[]).unwrap();
    let original = |name: &str| {
        std::fs::read_to_string(folder.path().join("data/version-2").join(name)).unwrap().trim().to_owned()
    };
    assert_eq!(epochs("member"), (original("acceptedEpoch"), original("currentEpoch")));
    restore(folder.path(), "ensemble", &["--zxid", "0x300000009", "--new-ensemble"]).unwrap();
    assert_eq!(epochs("ensemble"), ("3".into(), "3".into()));
    let resets = |dir| {
        folder.path().join(dir).join("version-2").join(crate::consensus::membership::startup::RESET_FILE).exists()
    };
    assert!(resets("ensemble") && !resets("member"));
    let (code, printed, _) = text(&["doctor", &name(&folder.path().join("ensemble"))]);
    assert_eq!(code, 0, "{printed}");
}

/// With the later currentEpoch, it would win an election against members that have more transactions.
#[test]
fn who_is_restored_to_an_earlier_epoch_claims_no_later_one() {
    let folder = golden("quorum-s1");
    for epoch in ["acceptedEpoch", "currentEpoch"] {
        std::fs::write(folder.path().join("data/version-2").join(epoch), "7").unwrap();
    }
    assert_eq!(back_up(folder.path(), &[]).0, 0);
    for from in ["backup", "data"] {
        let (from, to) = (folder.path().join(from), folder.path().join(format!("of-{from}")));
        assert_eq!(text(&["restore", &name(&from), &name(&to), "--zxid", "0x300000009"]).0, 0);
        let read = |epoch: &str| std::fs::read_to_string(to.join("version-2").join(epoch)).unwrap();
        assert_eq!((read("acceptedEpoch"), read("currentEpoch")), ("7".into(), "3".into()), "{from:?}");
    }
}

#[test]
fn logs_that_are_kept_elsewhere_are_not_forgotten() {
    let folder = golden("kinds");
    let path = |to: &str| folder.path().join(to);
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
    let (code, _, complaint) = text(&["backup", &data, &backup]);
    assert!(code == 1 && complaint.contains("dataLogDir"), "{complaint}");
    let (code, printed, _) = text(&["doctor", &data]);
    assert!(code == 1 && printed.contains("dataLogDir"), "{printed}");
    let (code, _, complaint) = text(&["restore", &data, &name(&path("part"))]);
    assert!(code == 1 && complaint.contains("--from-log-dir") && !path("part").exists(), "{complaint}");
    let config = name(&path("zoo.cfg"));
    // A directory without logs is legitimate right after a SNAP sync.
    std::fs::write(&config, format!("dataDir={data}\n")).unwrap();
    for (to, from) in [("said", &[data.as_str(), "--from-log-dir", &data][..]), ("known", &[&config])] {
        let (code, _, complaint) = text(&[&["restore", from[0], &name(&path(to))], &from[1..]].concat());
        assert_eq!(code, 0, "{complaint}");
    }
    std::fs::write(&config, format!("dataDir={data}\ndataLogDir = {}\n", name(&path("elsewhere")))).unwrap();
    assert_eq!(text(&["backup", &config, &backup]).0, 0);
    let all = restore(folder.path(), "all", &[]).unwrap();
    for (to, from) in
        [("direct", &[data.as_str(), "--from-log-dir", &name(&path("elsewhere"))][..]), ("named", &[&config])]
    {
        let (code, printed, complaint) = text(&[&["restore", from[0], &name(&path(to))], &from[1..]].concat());
        assert!(code == 0 && printed.contains(&format!("{to}: {}", all.0)), "{printed}{complaint}");
    }
    let printed = text(&["doctor", &config]).1;
    assert!(printed.contains(&format!("up to {}", all.0)), "{printed}");
}

#[test]
fn a_backup_goes_on_with_the_same_history_alone() {
    let folder = golden("kinds");
    assert_eq!(back_up(folder.path(), &["--zxid", "0x8e"]).0, 0);
    assert_eq!(manifest(folder.path())["zxid"], "0x8e");
    assert_eq!(back_up(folder.path(), &[]).0, 0);
    assert_eq!(
        (manifest(folder.path())["zxid"].as_str(), manifest(folder.path())["digestProven"].as_bool()),
        (Some("0x91"), Some(true))
    );
    assert_eq!(verify(folder.path()).0, 0);
    let before = contents(&folder.path().join("backup"));
    assert_eq!(back_up(folder.path(), &[]).0, 0, "nothing new");
    assert!(before == contents(&folder.path().join("backup")));

    // Another server's data, with different transactions at the same zxids.
    let other = golden("era-3.8.4-upgraded");
    std::fs::rename(folder.path().join("backup"), other.path().join("backup")).unwrap();
    let (code, said) = back_up(other.path(), &[]);
    assert!(code == 1 && said.contains("belongs to another server"), "{said}");
    assert!(
        before.iter().zip(contents(&other.path().join("backup"))).all(|((_, a), (_, b))| *a == b),
        "it was changed"
    );
}

#[test]
fn a_backup_whose_continuation_was_purged_says_so() {
    let folder = golden("kinds");
    assert_eq!(back_up(folder.path(), &["--zxid", "0x2b"]).0, 0);
    for gone in ["log.1", "log.2d"] {
        std::fs::remove_file(folder.path().join("data/version-2").join(gone)).unwrap();
    }
    let (code, said) = back_up(folder.path(), &[]);
    assert!(code == 1 && said.contains("have been purged: begin a new backup"), "{said}");
}

#[test]
fn damaged_backups_are_found_and_never_restored() {
    let folder = golden("kinds-nobig");
    assert_eq!(back_up(folder.path(), &[]).0, 0);
    let files: Vec<(PathBuf, Vec<u8>)> = contents(&folder.path().join("backup"));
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
            let (code, said) = verify(folder.path());
            assert_eq!(code, 2, "{}: {said}", path.display());
            round += 1;
            let to = format!("round-{round}");
            // A backup that lacks its last records is still a valid history, but ends before the zxid in its manifest.
            if let Ok((zxid, _)) = restore(folder.path(), &to, &[]) {
                assert_ne!(Value::from(zxid), manifest(folder.path())["zxid"], "{}", path.display());
            } else {
                let left = folder.path().join(to);
                assert!(!left.is_dir() || contents(&left).is_empty(), "a failed restore leaves nothing");
            }
        }
        std::fs::write(path, bytes).unwrap();
    }
    assert_eq!(verify(folder.path()).0, 0);
    std::fs::remove_file(folder.path().join("backup/backup.json")).unwrap();
    assert!(verify(folder.path()).1.contains("there is no backup.json"));
}

#[test]
fn nothing_that_is_there_is_written_over() {
    let folder = golden("small");
    assert_eq!(back_up(folder.path(), &[]).0, 0);
    let before = contents(&folder.path().join("data"));
    let refused = restore(folder.path(), "data", &[]).unwrap_err();
    assert!(refused.contains("move its content away first"), "{refused}");
    let data = name(&folder.path().join("data"));
    let (code, _, complaint) = text(&["backup", &data, &data]);
    assert!(code == 1 && complaint.contains("the server's own data directory"), "{complaint}");
    let other = name(&folder.path().join("other"));
    std::fs::create_dir(&other).unwrap();
    std::fs::write(format!("{other}/letters"), "dear").unwrap();
    let (code, _, complaint) = text(&["backup", &data, &other]);
    assert!(code == 1 && complaint.contains("is not a backup"), "{complaint}");
    assert!(before == contents(&folder.path().join("data")));
}

/// Old logs in dataLogDir would replay the transactions that the restore is meant to undo.
#[test]
fn a_configuration_says_where_a_restore_goes_and_both_folders_must_be_empty() {
    let folder = golden("kinds");
    assert_eq!(back_up(folder.path(), &["--zxid", "0x8e"]).0, 0);
    let path = |to: &str| folder.path().join(to);
    let (config, backup) = (name(&path("zoo.cfg")), name(&path("backup")));
    std::fs::write(&config, format!("dataDir={}\ndataLogDir={}\n", name(&path("new")), name(&path("logs")))).unwrap();
    std::fs::create_dir_all(path("logs/version-2")).unwrap();
    std::fs::copy(path("data/version-2/log.2d"), path("logs/version-2/log.2d")).unwrap();
    let (code, _, complaint) = text(&["restore", &backup, &config]);
    assert!(code == 1 && complaint.contains("move its content away first") && !path("new").exists(), "{complaint}");
    std::fs::remove_file(path("logs/version-2/log.2d")).unwrap();
    let (code, printed, complaint) = text(&["restore", &backup, &config]);
    assert!(code == 0 && printed.contains("new: 0x8e"), "{printed}{complaint}");
    let logs = contents(&path("logs"));
    assert!(!logs.is_empty() && logs.iter().all(|(path, _)| name(path).contains("version-2/log.")));
    assert!(contents(&path("new")).iter().all(|(path, _)| name(path).contains("version-2/snapshot.")));
}

/// A restore may be interrupted at any time, and the next server would serve the files that are in place.
#[test]
fn a_restore_shows_its_snapshot_when_everything_else_is_there() {
    let folder = golden("fuzzy");
    assert_eq!(back_up(folder.path(), &["--zxid", "0x3700"]).0, 0);
    let data = folder.path().join("new/version-2");
    // The remains of an interrupted restore.
    std::fs::create_dir_all(data.join("unfinished-restore")).unwrap();
    std::fs::write(data.join("unfinished-restore/log.1"), "ZKLG").unwrap();
    let files = || {
        let names = std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name != "unfinished-restore").collect::<std::collections::BTreeSet<_>>()
    };
    std::thread::scope(|scope| {
        let restored = scope.spawn(|| restore(folder.path(), "new", &[]).unwrap());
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
fn a_first_backup_that_was_killed_is_begun_anew() {
    let folder = golden("kinds");
    let begun = folder.path().join("backup/version-2");
    std::fs::create_dir_all(&begun).unwrap();
    std::fs::write(begun.join("unfinished-backup"), "").unwrap();
    // None of these partial files may remain.
    for file in ["snapshot.2c", "log.2d"] {
        std::fs::copy(folder.path().join("data/version-2/log.2d"), begun.join(file)).unwrap();
    }
    std::fs::write(folder.path().join("backup/backup.json.tmp"), "{").unwrap();
    let refused = restore(folder.path(), "restored", &[]).unwrap_err();
    assert!(refused.contains("never finished"), "{refused}");
    assert_eq!(back_up(folder.path(), &[]).0, 0);
    assert!(!begun.join("unfinished-backup").exists() && !begun.join("snapshot.2c").exists());
    assert_eq!(verify(folder.path()).0, 0);
    assert_eq!(restore(folder.path(), "restored", &[]).unwrap().0, "0x91");
}

/// A Java member keeps its old logs after a SNAP sync, and the first zxid of a later epoch seems to continue them.
#[test]
fn logs_from_before_a_copy_do_not_lead_past_it() {
    let folder = golden("quorum-s3");
    assert_eq!(back_up(folder.path(), &["--zxid", "0x100000400"]).0, 0);
    let data = name(&folder.path().join("data"));
    let (_, printed, _) = text(&["txnlog", "range", "--json", &data, "0x200000003", "0x200000003"]);
    let missing: Value = serde_json::from_str(printed.lines().next().unwrap()).unwrap();
    std::fs::remove_file(folder.path().join("data/version-2/log.200000001")).unwrap();
    let before = contents(&folder.path().join("backup"));
    let (code, said) = back_up(folder.path(), &[]);
    assert!(code == 1 && said.contains("0x200000006 came from a SNAP sync"), "{said}");
    assert_eq!(before.len(), contents(&folder.path().join("backup")).len());
    let to = name(&folder.path().join("restored"));
    let (code, _, complaint) = text(&["restore", &data, &to, "--time", missing["time"].as_str().unwrap()]);
    assert!(code == 1 && complaint.contains("is too early: the first transaction"), "{complaint}");
    assert_eq!(text(&["restore", &data, &to]).0, 0);
}

/// The snapshot from an idle leader is named after the start of its epoch, so its zxid does not reveal the gap.
#[test]
fn a_backup_does_not_go_on_to_another_epoch_from_before_the_oldest_snapshot() {
    let folder = golden("quorum-s3");
    assert_eq!(back_up(folder.path(), &["--zxid", "0x100000400"]).0, 0);
    let data = folder.path().join("data/version-2");
    for file in ["log.200000001", "snapshot.0", "snapshot.100000000", "snapshot.100000486"] {
        std::fs::remove_file(data.join(file)).unwrap();
    }
    std::fs::rename(data.join("snapshot.200000006"), data.join("snapshot.300000000")).unwrap();
    let (code, said) = back_up(folder.path(), &[]);
    assert!(code == 1 && said.contains("the logs continue with 0x300000001"), "{said}");
    assert_eq!(manifest(folder.path())["zxid"], "0x100000400");
}

/// Members of an ensemble do not accept a restore through the admin server. The snapshot records its last zxid, which
/// may be later than the one in its file name.
#[test]
fn a_single_snapshot_can_begin_a_new_ensemble() {
    for (case, snapshot, zxid, made) in [
        ("quorum-s1", "snapshot.300000008", "0x300000008", "snapshot.300000008"),
        ("snapshot-gz", "snapshot.7d.gz", "0x7e", "snapshot.7e.gz"),
    ] {
        let folder = golden(case);
        let snapshot = folder.path().join("data/version-2").join(snapshot);
        let (code, _, refused) = text(&["restore", &name(&snapshot), &name(&folder.path().join("new"))]);
        assert!(code != 0 && refused.contains("complete only with its logs"), "{refused}");
        std::fs::rename(snapshot, folder.path().join("backup")).unwrap();
        let restored = restore(folder.path(), "new", &["--new-ensemble"]).unwrap();
        assert_eq!(restored.0, zxid);
        let (code, printed, _) = text(&["doctor", &name(&folder.path().join("new"))]);
        assert!(code == 0 && printed.contains(made), "{printed}");
        let refused = restore(folder.path(), "then", &["--zxid", "1"]).unwrap_err();
        assert!(refused.contains("do not apply to a single snapshot"), "{refused}");
    }
}

/// A server refuses each of these, so no tool may call it healthy.
#[test]
fn all_tools_refuse_what_a_start_refuses() {
    use crate::disk::{Dirs, RealDisk, RecoverOptions, recover};
    use crate::state::engine::Replay;
    type Damage = fn(&mut Vec<u8>);
    let damages: [Damage; 3] = [|log| log[1024..].fill(0), |log| log[512..1024].fill(0), |log| log.truncate(1130)];
    for (at, damage) in damages.into_iter().enumerate() {
        let folder = golden("small");
        let (data, log) = (folder.path().join("data"), folder.path().join("data/version-2/log.4c"));
        // Recovery at startup writes the watermark.
        let mut replay = Replay::new(crate::state::tree::Tree::new(crate::commands::tools::OWNERS, true));
        recover(&RealDisk, &Dirs::new(&data, None), &RecoverOptions::default(), &mut replay).unwrap();
        let intact = std::fs::read(&log).unwrap();
        let mut damaged = intact.clone();
        damage(&mut damaged);
        std::fs::write(&log, damaged).unwrap();
        for words in [&["doctor", &name(&data)][..], &["txnlog", "verify", &name(&data)]] {
            let (code, printed, _) = text(words);
            assert!(code == 2 && printed.contains("synced up to 0x5f"), "{at}, {words:?}: {printed}");
        }
        let (code, said) = back_up(folder.path(), &[]);
        assert!(code == 1 && said.contains("synced up to 0x5f"), "{at}: {said}");

        // A log that `txnlog chop` has shortened does not count as data loss.
        std::fs::write(&log, intact).unwrap();
        let chopped = folder.path().join("chopped");
        assert_eq!(text(&["txnlog", "chop", &name(&log), "-z", "0x50", "-o", &name(&chopped)]).0, 0);
        std::fs::rename(chopped, &log).unwrap();
        assert_eq!(text(&["doctor", &name(&data)]).0, 0);
    }
}

/// Zxids do not show this gap, and the files of a Java server have no watermark.
#[test]
fn a_gap_at_the_end_of_an_epoch_is_found_by_the_digests() {
    use crate::disk::{Dirs, LogScan, RealDisk};
    let folder = golden("quorum-s3");
    let dirs = Dirs::new(&folder.path().join("data"), None);
    for snapshot in dirs.list_snapshots(&RealDisk).unwrap().iter().rev().skip(1) {
        std::fs::remove_file(dirs.snapshots.join(&snapshot.name)).unwrap();
    }
    assert_eq!(text(&["doctor", &name(&folder.path().join("data"))]).0, 0);
    let logs = dirs.list_logs(&RealDisk).unwrap();
    let last_of_epoch = logs.windows(2).find(|pair| pair[1].zxid.counter() == 1).unwrap();
    let path = dirs.logs.join(&last_of_epoch[0].name);
    let (mut scan, _) = LogScan::open(&RealDisk, &path).unwrap();
    scan.next_frame().unwrap().unwrap();
    std::fs::File::options().write(true).open(&path).unwrap().set_len(scan.position()).unwrap();

    let (code, printed, _) = text(&["doctor", &name(&folder.path().join("data"))]);
    assert!(code == 2 && printed.contains("digest mismatch") && !printed.contains("provably safe"), "{printed}");
    let (code, said) = back_up(folder.path(), &[]);
    assert!(code == 1 && said.contains("A server refuses to start"), "{said}");
    assert_eq!(verify(folder.path()).0, 2);
}

#[test]
fn backup_restore_and_purge_print_json() {
    let folder = golden("small");
    let [data, backup, restored] = ["data", "backup", "restored"].map(|dir| name(&folder.path().join(dir)));
    let json = |arguments: &[&str]| {
        let (code, printed, complaint) = text(&[arguments, &["--json"]].concat());
        assert_eq!(code, 0, "{complaint}");
        serde_json::from_str::<serde_json::Value>(&printed).unwrap()
    };
    let (saved, loaded) = (json(&["backup", &data, &backup]), json(&["restore", &backup, &restored]));
    assert!(saved["zxid"].is_string() && saved["zxid"] == loaded["zxid"] && saved["digest"] == loaded["digest"]);
    assert_eq!(json(&["purge", &restored, "-n", "3"]), serde_json::json!({ "removed": [] }));
}
