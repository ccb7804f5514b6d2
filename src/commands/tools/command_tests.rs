//! Tests of each tool's normal use and of the input that it rejects.

use std::path::Path;

use super::testing::{contents, golden, text};
use crate::disk::{Dirs, FolderLock};

fn path(root: &Path, name: &str) -> String {
    root.join(name).to_str().unwrap().to_owned()
}

#[test]
fn a_range_of_transactions_is_printed_from_all_logs_of_a_directory() {
    let root = golden("small");
    let data = path(root.path(), "data");
    let (code, printed, _) = text(&["txnlog", "range", &data, "0x24", "38", "--json"]);
    let zxids: Vec<_> = printed
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["zxid"].as_str().unwrap().to_owned())
        .collect();
    assert_eq!((code, zxids), (0, vec!["0x24".to_owned(), "0x25".into(), "0x26".into()]), "the files meet at 0x25");
    let (code, printed, _) = text(&["txnlog", "range", &path(root.path(), "data/version-2/log.4c"), "0x1", "0x4c"]);
    assert_eq!((code, printed.lines().next().unwrap().contains("zxid 0x4c create")), (0, true));
}

#[test]
fn logs_are_verified_one_by_one_and_together() {
    for (case, file, code, arguments) in [
        ("small", "", 0, "healthy"),
        ("log-flip-crc", "", 2, "has checksum"),
        ("log-torn-mid", "", 2, "9 good records follow"),
        ("log-zero-mid", "", 2, "9 good records follow"),
        ("log-trunc-body", "", 1, "a torn tail"),
        ("log-torn-marker", "", 1, "a torn tail"),
        ("log-empty-tail", "", 1, "the file is empty"),
        ("log-empty-middle", "", 2, "inside its header"),
        ("log-flip-magic", "", 2, "not a transaction log"),
        ("log-len-minus1", "", 2, "claims the length -1"),
        ("log-missing-middle", "", 2, "transactions between 0x24 and 0x4c are missing"),
        // A single file does not show a gap before its first record.
        ("log-missing-middle", "/version-2/log.4c", 0, "healthy"),
    ] {
        let root = golden(case);
        let before = contents(root.path());
        let path = format!("{}{file}", path(root.path(), "data"));
        let (found, printed, _) = text(&["txnlog", "verify", &path]);
        assert_eq!(found, code, "{case}{file}: {printed}");
        assert!(printed.contains(arguments), "{case}{file}: {printed}");
        let (found, printed, _) = text(&["txnlog", "verify", "--json", &path]);
        let json: serde_json::Value = serde_json::from_str(&printed).unwrap();
        assert_eq!((found, json["logs"].as_array().unwrap().is_empty()), (code, false));
        assert!(before == contents(root.path()), "{case} was changed");
    }
}

#[test]
fn a_checksum_is_repaired_only_if_the_operator_agrees() {
    use super::output::Output;
    use super::txnlog::repair::{Recover, recover};
    let root = golden("log-flip-crc");
    let log = root.path().join("data/version-2/log.4c");
    let original = std::fs::read(&log).unwrap();
    // The expected exit code of verifying the output: no file, still damaged (2), or repaired (0).
    for (answers, expected) in [("a\n", None), ("", None), ("maybe\nno\n", Some(2)), ("q\nYes\n", Some(0))] {
        let copy = root.path().join("copy");
        let args = Recover { file: log.clone(), yes: false, verbose: false, output: Some(copy.clone()), json: false };
        let code = recover(&args, &mut Output::to(std::io::sink()), &mut answers.as_bytes()).unwrap();
        assert_eq!((code, copy.exists()), (0, expected.is_some()), "{answers:?}");
        if let Some(verdict) = expected {
            assert_eq!(text(&["txnlog", "verify", copy.to_str().unwrap()]).0, verdict, "{answers:?}");
            let again = recover(&args, &mut Output::to(std::io::sink()), &mut answers.as_bytes()).unwrap_err();
            assert!(again.text.contains("already exists"), "{}", again.text);
            std::fs::remove_file(copy).unwrap();
        }
        assert!(std::fs::read(&log).unwrap() == original, "the file itself was changed");
    }
}

/// `TxnLogToolkit` also exits with 1 and keeps the readable records in the output file.
#[test]
fn a_repaired_log_keeps_the_records_before_a_torn_tail() {
    for (case, records) in [("log-torn-marker", 19), ("log-trunc-marker", 19), ("log-len-minus1", 10)] {
        let root = golden(case);
        let (log, copy) = (path(root.path(), "data/version-2/log.4c"), path(root.path(), "copy"));
        let (code, _, error_text) = text(&["txnlog", "recover", "-y", "-o", &copy, &log]);
        let is_reported =
            error_text.ends_with(&format!("copy has been written with the {records} records in front of it"));
        assert!(code == 1 && is_reported, "{case}: {code} {error_text}");
        let (code, printed, _) = text(&["txnlog", "verify", &copy]);
        assert!(code == 0 && printed.contains(&format!("copy: {records} records")), "{case}: {code} {printed}");
    }
}

#[test]
fn a_log_is_chopped_after_a_transaction_that_it_holds() {
    let root = golden("small");
    let log = path(root.path(), "data/version-2/log.4c");
    let (code, printed, _) = text(&["txnlog", "chop", &log, "-z", "80"]);
    // The size and the message were recorded from `TxnLogToolkit`.
    assert!(code == 0 && printed.ends_with("Chopping at 50 new log has 5 records\n"), "{printed}");
    assert_eq!(std::fs::metadata(format!("{log}.chopped80")).unwrap().len(), 551);
    let json = |arguments: &[&str]| {
        let printed = text(&[&["txnlog"], arguments, &[&log, "--json"]].concat()).1;
        serde_json::from_str::<serde_json::Value>(&printed).unwrap()
    };
    assert_eq!(json(&["chop", "-z", "0x4d"])["records"], 2);
    assert_eq!(json(&["recover", "--yes"])["file"], format!("{log}.fixed"));
    let (code, _, error_text) = text(&["txnlog", "chop", &log, "-z", "0x900"]);
    assert_eq!((code, error_text.as_str()), (1, "Failed to chop log.4c"));
    assert!(!Path::new(&format!("{log}.chopped2304")).exists(), "half a copy is left");
}

#[test]
fn purge_keeps_what_recovery_needs_and_prints_like_purge_txn_log() {
    let root = golden("kinds");
    let data = path(root.path(), "data");
    let (code, _, error_text) = text(&["purge", &data, "-n", "2"]);
    assert_eq!(code, 1);
    assert!(error_text.starts_with("count should be greater than or equal to 3\nUsage:\nPurgeTxnLog"), "{error_text}");
    let (code, printed, _) = text(&["purge", &data, "-n", "3"]);
    assert_eq!((code, printed.lines().count()), (0, 1));
    assert!(printed.starts_with("Removing file: ") && printed.contains("M\t/"), "{printed}");
    assert!(printed.ends_with("/snapshot.0\n"), "{printed}");
    let left: Vec<_> = contents(&root.path().join("data/version-2"));
    let mut names: Vec<_> = left.iter().map(|(path, _)| path.file_name().unwrap().to_str().unwrap()).collect();
    names.retain(|name| name.starts_with("snapshot") || name.starts_with("log"));
    // log.1 ends with 0x2c: it holds what follows the oldest snapshot that is kept.
    assert_eq!(names, ["log.1", "log.2d", "log.61", "log.8d", "snapshot.2b", "snapshot.5f", "snapshot.8b"]);
}

#[test]
fn nothing_is_written_to_a_directory_in_use() {
    let root = golden("kinds");
    let data = path(root.path(), "data");
    let log = path(root.path(), "data/version-2/log.8d");
    let lock = FolderLock::take(&Dirs::new(Path::new(&data), None)).unwrap();
    let before = contents(root.path());
    for arguments in [
        vec!["init", &data, "--force"],
        vec!["txnlog", "recover", "-y", &log],
        vec!["txnlog", "chop", &log, "-z", "0x8e"],
    ] {
        let (code, _, error_text) = text(&arguments);
        assert_eq!(code, 1, "{arguments:?}");
        assert!(error_text.contains("a server holds this directory") && error_text.contains("locked"), "{error_text}");
    }
    // Reading is allowed.
    assert_eq!(text(&["txnlog", "verify", &data]).0, 0);
    assert!(before == contents(root.path()));
    // Purging is allowed beside a running server, because scheduled cleanups rely on it.
    assert_eq!(text(&["purge", &data, "-n", "3"]).0, 0);
    assert!(before != contents(root.path()));
    drop(lock);
}

/// A Java server takes no lock. It is detected by the log that it has open for writing.
#[test]
fn a_file_that_another_process_may_write_to_counts_as_held() {
    let root = golden("kinds");
    let data = path(root.path(), "data");
    let log = path(root.path(), "data/version-2/log.8d");
    let mut writer = std::process::Command::new("sh")
        .args(["-c", "exec 3>>\"$0\"; echo ready; read -r _", &log])
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    std::io::BufRead::read_line(&mut std::io::BufReader::new(writer.stdout.as_mut().unwrap()), &mut line).unwrap();
    let (code, _, error_text) = text(&["init", &data, "--force"]);
    let (_, _, advice) = text(&["init", &data]);
    drop(writer.stdin.take());
    writer.wait().unwrap();
    assert!(advice.contains("stop it, and then add `--force`"), "{advice}");
    assert_eq!(code, 1);
    assert!(error_text.contains(&format!("process {} has {log} open", writer.id())), "{error_text}");
    assert_eq!(text(&["init", &data, "--force"]).0, 0);
}

#[test]
fn init_prepares_a_member_and_removes_data_only_with_force() {
    let root = tempfile::tempdir().unwrap();
    let (data, logs) = (path(root.path(), "data"), path(root.path(), "logs"));
    let config = path(root.path(), "zoo.cfg");
    std::fs::write(&config, format!("# dataDir=/nowhere\ndataDir={data}\ndataLogDir = {logs}\nserver.1=a:1:2\n"))
        .unwrap();
    let (code, printed, _) = text(&["init", "--configfile", &config, "--myid", "3"]);
    assert_eq!((code, printed.as_str()), (0, "Using myid of 3\n"));
    assert_eq!(std::fs::read_to_string(format!("{data}/myid")).unwrap(), "3\n");
    let marked = |root: &str| Path::new(root).join("initialize").is_file();
    assert!(marked(&data) && !marked(&logs), "where zkServer-initialize.sh leaves it; our server looks there too");
    assert!(Path::new(&format!("{data}/version-2")).is_dir() && Path::new(&format!("{logs}/version-2")).is_dir());
    std::fs::write(format!("{data}/version-2/snapshot.0"), "x").unwrap();
    let (code, _, error_text) = text(&["init", &data, "--log-dir", &logs]);
    assert_eq!((code, error_text.contains("--force")), (1, true), "{error_text}");
    assert!(Path::new(&format!("{data}/version-2/snapshot.0")).is_file());
    let (code, printed, _) = text(&["init", &data, "--log-dir", &logs, "--force"]);
    assert_eq!((code, printed.contains("No myid provided")), (0, true));
    assert_eq!(
        text(&["init", &data, "--log-dir", &logs, "--force", "--myid", "0"]).0,
        0,
        "zkServer-initialize.sh accepts 0"
    );
    assert!(!Path::new(&format!("{data}/version-2/snapshot.0")).exists());

    let (_, printed, _) = text(&["init", "--configfile", &config, "--force", "--myid=4", "--no-initialize", "--json"]);
    let expected = serde_json::json!({"dataDir": data, "dataLogDir": logs, "myid": 4, "initialize": false});
    assert_eq!((printed, marked(&data)), (format!("{expected}\n"), false));
}

#[test]
fn malformed_files_are_rejected_with_a_message() {
    let root = tempfile::tempdir().unwrap();
    let file = path(root.path(), "snapshot.1");
    // Counts and lengths that exceed the size of the file.
    let mut hostile = b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff".to_vec();
    hostile.extend([0x7f, 0xff, 0xff, 0xff]);
    let mut hostile_log = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0".to_vec();
    hostile_log.extend([0, 0, 0, 0, 0, 0, 0, 1, 0x7f, 0xff, 0xff, 0xff, 1]);
    for bytes in [Vec::new(), vec![0; 100], vec![0xff; 5000], hostile, hostile_log] {
        std::fs::write(&file, &bytes).unwrap();
        for arguments in [
            &["snapshot", "dump", &file][..],
            &["snapshot", "json", &file],
            &["snapshot", "stats", &file],
            &["snapshot", "compare", "-l", &file, "-r", &file, "-b", "0", "-n", "0"],
            &["txnlog", "dump", &file],
            &["txnlog", "chop", &file, "-z", "1"],
        ] {
            let (code, _, error_text) = text(arguments);
            assert!(code > 0 && !error_text.is_empty(), "{arguments:?} of {} bytes: {code} {error_text}", bytes.len());
        }
        assert_eq!(text(&["txnlog", "verify", &file]).0, if bytes.is_empty() || bytes == [0; 100] { 1 } else { 2 });
    }
    let (code, _, error_text) = text(&["snapshot", "dump", "/nowhere/snapshot.1"]);
    assert_eq!((code, error_text.contains("/nowhere/snapshot.1: cannot read")), (1, true));
}
