//! Tests of `recover` on golden directories of Java servers, and on generated histories.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tempfile::TempDir;

use super::super::testing::{cases, contents, golden, text};
use super::*;
use crate::commands::tools::OWNERS;
use crate::config::Config;
use crate::disk::markers::{Committed, DATA_LOST, MARKERS, MemberState, Phase};
use crate::disk::procedures::{Storage, disaster_recovery};
use crate::disk::{self, LogOptions, LogWriter, ReadOptions};
use crate::state::tree::Tree;
use crate::wire::proto::txn::{DIGEST_VERSION, Txn, TxnDigest, TxnHeader, TxnRecord};
use crate::wire::proto::{OpCode, Zxid};

/// A member with generated data.
struct TestMember {
    dir: TempDir,
    dirs: Dirs,
    tree: Tree,
}

impl TestMember {
    fn new(epoch: i64) -> TestMember {
        let dir = tempfile::tempdir().unwrap();
        let member = TestMember { dirs: Dirs::new(dir.path(), None), dir, tree: Tree::new(OWNERS, true) };
        member.dirs.open(&RealDisk, true).unwrap();
        member.snapshot();
        for (name, text) in [("acceptedEpoch", epoch.to_string()), ("currentEpoch", epoch.to_string())] {
            fs::write(member.file(name), text).unwrap();
        }
        ["memberState", "committedZxid"].iter().for_each(|name| fs::write(member.file(name), "old").unwrap());
        member
    }

    fn storage(&self) -> Storage<RealDisk> {
        Storage::new(RealDisk, &Config::default(), || 0).in_dirs(self.dirs.clone())
    }

    fn snapshot(&self) {
        self.storage().write_snapshot(&self.tree, false).unwrap();
    }

    /// Logs transactions that set the data of a node, in a new file. Other values of `origin` give other histories.
    fn log(mut self, epoch: u32, counters: std::ops::RangeInclusive<u32>, origin: i64) -> TestMember {
        let mut log = LogWriter::new(&RealDisk, &self.dirs, LogOptions { preallocate: 0, ..LogOptions::default() });
        for counter in counters {
            let zxid = Zxid::new(epoch, counter);
            let header = TxnHeader { client_id: 1, cxid: 0, zxid: zxid.0, time_ms: origin, op: OpCode::SET_DATA.0 };
            let txn = Txn::SetData { path: Some("/zookeeper".into()), data: Some(b"x"), version: counter as i32 };
            self.tree.apply(&header, &txn, None);
            let digest = Some(TxnDigest { version: DIGEST_VERSION, tree_digest: self.tree.digest() as i64 });
            let mut record = Vec::new();
            TxnRecord { header, txn, digest }.encode(&mut record);
            log.append(zxid, &record);
        }
        log.roll().unwrap();
        self
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dirs.snapshots.join(name)
    }

    fn name(&self) -> &str {
        self.dir.path().to_str().unwrap()
    }

    fn names(&self) -> Vec<String> {
        disaster_recovery::all_names(&RealDisk, &self.dirs).unwrap()
    }

    fn state(&self) -> MemberState {
        self.storage().markers().state.unwrap()
    }

    /// Writes the zoo.cfg of a member of three, and returns its path.
    fn configure(&self, id: i64, more: &str) -> String {
        let (dir, servers) = (self.name(), "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\nserver.3=127.0.0.1:5:6");
        let file = format!("{dir}/zoo.cfg");
        fs::write(format!("{dir}/myid"), id.to_string()).unwrap();
        fs::write(&file, format!("dataDir={dir}\nclientPort=2181\ninitLimit=10\nsyncLimit=5\n{servers}{more}"))
            .unwrap();
        file
    }

    fn flip(&self, name: &str, from_end: usize) {
        let mut bytes = fs::read(self.file(name)).unwrap();
        *bytes.iter_mut().nth_back(from_end).unwrap() ^= 1;
        fs::write(self.file(name), bytes).unwrap();
    }

    /// The zxid with which a server starts, and its epochs.
    fn start(&self) -> (i64, i64, i64) {
        let zxid = self.storage().load().unwrap().tree.zxid();
        let epochs = disk::examine_epochs(&RealDisk, &self.dirs, zxid).unwrap();
        (zxid.0, epochs.accepted, epochs.current)
    }
}

#[track_caller]
fn recover(arguments: &[&str]) -> Value {
    let (code, printed, error_text) = text(&[&["recover", "--json"], arguments].concat());
    assert_eq!(code, 0, "{error_text}");
    serde_json::from_str(&printed).unwrap()
}

#[track_caller]
fn assert_refused(arguments: &[&str], why: &str) {
    let (code, _, error_text) = text(&[&["recover", "--yes"], arguments].concat());
    assert!(code == 1 && error_text.contains(why), "{code}: {error_text}");
}

#[track_caller]
fn assert_nothing_deleted(before: &[(PathBuf, Vec<u8>)], dir: &Path) {
    let after = contents(dir);
    for (path, bytes) in before.iter().filter(|(path, _)| !path.ends_with(WATERMARK)) {
        assert!(after.iter().any(|(now, same)| now.file_name() == path.file_name() && same == bytes), "{path:?}");
    }
}

#[test]
fn tools_name_an_unfinished_save_from_memory_and_change_nothing() {
    let member = TestMember::new(1).log(1, 1..=3, 0);
    member.storage().stage_rescue(&member.tree, &Default::default(), 0).unwrap();
    let (dir, before) = (member.name(), contents(member.dir.path()));
    for arguments in [&["recover", "--yes", dir][..], &["purge", dir, "-n", "3"], &["doctor", dir]] {
        let (_, printed, error_text) = text(arguments);
        assert!((printed + &error_text).contains("rescue.tmp"), "{arguments:?}: {error_text}");
    }
    assert_eq!(contents(member.dir.path()), before);
}

#[test]
fn recover_and_doctor_lead_to_a_newer_state_that_was_saved_from_memory() {
    let member = TestMember::new(1).log(1, 1..=3, 0);
    member.storage().stage_rescue(&member.tree, &Default::default(), 0).unwrap();
    fs::rename(member.file("rescue.tmp"), member.file("rescue-1")).unwrap();
    let (file, mut state) = (member.configure(1, ""), MemberState::new(1));
    state.phase = crate::disk::markers::Phase::Replacing("see rescue-1".into());
    member.storage().save_member_state(&state).unwrap();
    assert_eq!(text(&["recover", &file]).0, 0, "the files in place have all of the saved state");

    fs::remove_file(member.file("log.100000001")).unwrap();
    let (code, _, error_text) = text(&["recover", "--yes", &file]);
    assert!(code == 1 && error_text.contains("rescue-1 holds newer data, up to 0x100000003"), "{error_text}");
    assert!(text(&["doctor", &file]).1.contains("rescue-1: the state up to 0x100000003"));
    follow_advice(&error_text, "restore");
    assert!(member.names().contains(&"snapshot.100000003".to_owned()), "{:?}", member.names());
}

#[test]
fn the_newest_member_is_chosen_and_the_others_are_emptied() {
    // The highest zxid was never committed: a later leader did not have it.
    let uncommitted = TestMember::new(2).log(1, 1..=3, 0).log(2, 1..=1, 0);
    let (newest, lagging) = (TestMember::new(3).log(1, 1..=5, 0), TestMember::new(1).log(1, 1..=2, 0));
    fs::write(lagging.file("acceptedEpoch"), "7").unwrap();
    fs::write(lagging.file("membership"), "kept").unwrap();
    let all = [&uncommitted, &newest, &lagging];
    let (names, before) = (all.map(TestMember::name), all.map(|member| contents(member.dir.path())));

    let plan = recover(&names);
    assert_eq!((&plan["chosen"], &plan["applied"]), (&newest.name().into(), &false.into()));
    assert!(plan["warnings"][0].as_str().unwrap().contains("after 0x100000005 up to 0x200000001"), "{plan}");
    assert_eq!(all.map(|member| contents(member.dir.path())), before);

    for _ in 0..2 {
        assert_eq!(recover(&[&names[..], &["--yes"]].concat())["chosen"], newest.name());
        assert_eq!(newest.state().phase, Phase::Chosen { rolls_back: false });
        let kept = ["acceptedEpoch", "currentEpoch", "durableZxid", "forceElection", "log.100000001"];
        let kept =
            Vec::from_iter(kept.into_iter().chain(["memberState", "memberState.copy", "snapshot.0"]).map(String::from));
        assert_eq!((newest.names(), newest.start()), (kept, (0x1_0000_0005, 7, 3)));
        assert_eq!(uncommitted.names(), ["memberState", "memberState.copy"]);
        assert_eq!(lagging.names(), ["memberState", "memberState.copy", "membership"]);
    }
    assert!(lagging.state().phase == Phase::Rejoining && lagging.dirs.may_initialize(&RealDisk));
    all.iter().zip(&before).for_each(|(member, before)| assert_nothing_deleted(before, member.dir.path()));
}

#[test]
fn damaged_data_counts_up_to_its_last_good_transaction() {
    let (damaged, lagging) =
        (TestMember::new(2).log(1, 1..=5, 0).log(2, 1..=2, 0), TestMember::new(1).log(1, 1..=3, 0));
    damaged.flip("log.100000001", 20);
    fs::write(damaged.file("currentEpoch"), "0").unwrap();
    fs::write(damaged.file(DATA_LOST), "").unwrap();
    let doctor = text(&["doctor", damaged.name()]).1;
    for finding in ["marked its data as lost", "memberState: the checksum is wrong", "committedZxid: the checksum is"] {
        assert!(doctor.contains(finding), "{doctor}");
    }
    let before = contents(damaged.dir.path());
    let done = recover(&[lagging.name(), damaged.name(), "--yes"]);
    assert_eq!(done["members"][1]["data"]["lostUpTo"], "0x200000002");
    assert_eq!(
        damaged.names(),
        ["acceptedEpoch", "currentEpoch", "forceElection", "memberState", "memberState.copy", "snapshot.100000004"]
    );
    assert_eq!(damaged.start(), (0x1_0000_0004, 2, 1));
    assert_nothing_deleted(&before, damaged.dir.path());
}

#[test]
fn what_only_the_markers_show_is_reported() {
    let member = TestMember::new(1).log(1, 1..=3, 0);
    let state = MemberState { standalone_after: Some(0x1_0000_0002), ..MemberState::new(1) };
    member.storage().save_member_state(&state).unwrap();
    member.storage().save_committed(&Committed { zxid: 0x1_0000_0009, ..Committed::default() });
    let (doctor, warnings) = (text(&["doctor", member.name()]).1, recover(&[member.name()])["warnings"].to_string());
    for printed in [doctor, warnings] {
        assert!(printed.contains("0x100000009") && printed.contains("a standalone server wrote"), "{printed}");
    }
}

#[test]
fn standalone_writes_do_not_make_a_member_the_newest() {
    let (stray, right) = (TestMember::new(1).log(1, 1..=2, 0).log(1, 3..=9, 1), TestMember::new(1).log(1, 1..=4, 0));
    let state = MemberState { standalone_after: Some(0x1_0000_0002), ..MemberState::new(1) };
    stray.storage().save_member_state(&state).unwrap();
    let plan = recover(&[stray.name(), right.name()]);
    assert!(plan["chosen"] == right.name() && plan["warnings"].to_string().contains("standalone"), "{plan}");
}

#[test]
fn a_database_that_a_standalone_server_created_has_no_claim_to_the_members_epoch() {
    let (stray, right) = (TestMember::new(2).log(0, 1..=2, 1), TestMember::new(1).log(1, 1..=4, 0));
    stray.storage().save_member_state(&MemberState { standalone_after: Some(-1), ..MemberState::new(2) }).unwrap();
    assert_eq!(recover(&[stray.name(), right.name()])["chosen"], right.name());
    for tool in ["doctor", "recover"] {
        assert!(text(&[tool, stray.name()]).1.contains("none of the ensemble's data"), "{tool}");
    }
}

#[test]
fn the_chosen_member_still_knows_what_is_committed() {
    let (member, committed) =
        (TestMember::new(1).log(1, 1..=3, 0), Committed { zxid: 0x1_0000_0003, ..Committed::default() });
    member.storage().save_member_state(&MemberState::new(1)).unwrap();
    member.storage().save_committed(&committed);
    recover(&[member.name(), "--yes"]);
    assert_eq!(member.storage().markers().committed, committed);
}

#[test]
fn data_that_was_set_aside_is_named_and_can_be_moved_back() {
    let member = TestMember::new(1).log(1, 1..=3, 0);
    recover(&[member.name(), "--rejoin", "--yes"]);
    let aside = data_set_aside(&member.dirs).pop().unwrap();
    for tool in ["doctor", "recover"] {
        assert!(text(&[tool, member.name()]).1.contains(aside.to_str().unwrap()), "{tool}");
    }
    names_in(&RealDisk, &aside)
        .unwrap()
        .iter()
        .for_each(|name| fs::rename(aside.join(name), member.file(name)).unwrap());
    assert_eq!(recover(&[member.name(), "--yes"])["zxid"], "0x100000003");
}

#[test]
fn damage_that_other_files_cover_loses_nothing() {
    let member = TestMember::new(1).log(1, 1..=3, 0);
    member.flip("snapshot.0", 100);
    assert_eq!(recover(&[member.name(), "--yes"])["zxid"], "0x100000003");

    let member = TestMember::new(1).log(1, 1..=3, 0);
    member.snapshot();
    member.flip("log.100000001", 20);
    let member = member.log(2, 1..=2, 0);
    assert_eq!(recover(&[member.name(), "--yes"])["zxid"], "0x200000002");
}

#[test]
fn a_diff_from_a_foreign_leader_is_left_out() {
    for has_later_snapshot in [false, true] {
        let (mut survivor, foreign) = (TestMember::new(1).log(1, 1..=3, 0), TestMember::new(1).log(1, 1..=3, 1));
        let own = std::mem::replace(&mut survivor.tree, foreign.tree);
        // The logged digests are the leader's from now on, whose tree differs in a way that no later write undoes.
        let header = TxnHeader { client_id: 1, cxid: 0, zxid: own.zxid().0, time_ms: 5, op: OpCode::SET_ACL.0 };
        survivor.tree.apply(&header, &Txn::SetAcl { path: Some("/zookeeper".into()), acl: None, version: 9 }, None);
        let survivor = survivor.log(1, 4..=5, 1);
        if has_later_snapshot {
            let config = Config { accept_damage: true, ..Config::default() };
            let storage = Storage::new(RealDisk, &config, || 0).in_dirs(survivor.dirs.clone());
            storage.write_snapshot(&storage.load().unwrap().tree, false).unwrap();
        }
        let survivor = survivor.log(1, 6..=7, 1);
        let done = recover(&[survivor.name(), "--yes"]);
        assert!(done["members"][0]["problems"].to_string().contains("digest mismatch from transaction 0x100000004"));
        assert_eq!(survivor.storage().load().unwrap().tree.digest(), own.digest());
    }
}

#[test]
fn superseded_files_are_restored_on_request() {
    let mut member = TestMember::new(1).log(1, 1..=5, 0);
    let digest = member.tree.digest();
    member.tree = TestMember::new(2).log(2, 1..=1, 1).tree;
    member.snapshot();
    disk::supersede(&RealDisk, &member.dirs, member.tree.zxid()).unwrap();
    assert_eq!(recover(&[member.name()])["zxid"], "0x200000001");
    assert_eq!(recover(&[member.name(), "--superseded", "--yes"])["zxid"], "0x100000005");
    assert_eq!(member.state().phase, Phase::Chosen { rolls_back: true });
    assert_refused(&[member.name(), "--superseded"], "no superseded-* files");
    assert_eq!((member.start(), member.storage().load().unwrap().tree.digest()), ((0x1_0000_0005, 2, 1), digest));

    let member = TestMember::new(1).log(1, 1..=4, 0).log(1, 5..=6, 0);
    disk::truncate(&RealDisk, &member.dirs, Zxid::new(1, 2), ReadOptions::default()).unwrap();
    let member = member.log(1, 3..=3, 1);
    assert_eq!(recover(&[member.name(), "--superseded", "--yes"])["zxid"], "0x100000006");
}

#[test]
fn an_interrupted_run_is_completed_with_the_same_choice() {
    // A directory in the place of a file stops the run: while another member is emptied, and at each new file.
    for obstacle in [None, Some("acceptedEpoch"), Some("snapshot.100000004"), Some(FORCE_ELECTION)] {
        let (damaged, other) = (TestMember::new(1).log(1, 1..=5, 0), TestMember::new(1).log(1, 1..=3, 0));
        damaged.flip("log.100000001", 20);
        obstacle.iter().for_each(|name| drop(fs::remove_file(damaged.file(name))));
        let obstacle = obstacle.map_or_else(|| other.file(markers::RECOVERY_JOURNAL), |name| damaged.file(name));
        let before = contents(damaged.dir.path());
        fs::create_dir(&obstacle).unwrap();
        assert_refused(&[other.name(), damaged.name()], "cannot");
        fs::remove_dir(&obstacle).unwrap();
        let done = recover(&[other.name(), damaged.name(), "--yes"]);
        assert!(done["plan"][1].as_str().unwrap().contains("interrupted"), "{done}");
        assert_eq!(
            damaged.names(),
            ["acceptedEpoch", "currentEpoch", "forceElection", "memberState", "memberState.copy", "snapshot.100000004"]
        );
        assert_eq!(
            (damaged.start(), other.names()),
            ((0x1_0000_0004, 1, 1), vec!["memberState".into(), "memberState.copy".into()])
        );
        assert_nothing_deleted(&before, damaged.dir.path());
    }
}

#[test]
fn rejoin_warns_of_a_directory_without_an_id() {
    let directory = tempfile::tempdir().unwrap();
    let warns = || text(&["recover", "--rejoin", directory.path().to_str().unwrap()]).1.contains("myid is missing");
    assert!(warns());
    fs::write(directory.path().join("myid"), "1\n").unwrap();
    assert!(!warns());
}

#[test]
fn an_interrupted_run_is_forgotten_once_a_server_has_written() {
    let member = TestMember::new(1).log(1, 1..=2, 0);
    fs::create_dir(member.file(FORCE_ELECTION)).unwrap();
    assert_refused(&[member.name()], "cannot");
    fs::remove_dir(member.file(FORCE_ELECTION)).unwrap();
    assert!(text(&["doctor", member.name()]).1.contains("was interrupted"));
    let member = member.log(2, 1..=1, 0);
    assert!(!text(&["doctor", member.name()]).1.contains("was interrupted"));
    assert_eq!(recover(&[member.name(), "--yes"])["zxid"], "0x200000001");
}

#[test]
fn doubtful_input_changes_nothing() {
    let (one, foreign) = (TestMember::new(1).log(1, 1..=3, 0), TestMember::new(1).log(1, 1..=5, 1));
    let (later, without_logs) = (TestMember::new(2).log(2, 1..=1, 1), TestMember::new(1));
    let before = contents(one.dir.path());
    assert_refused(&[one.name(), foreign.name()], "different histories");
    assert_refused(&[one.name(), later.name()], "different histories");
    assert_refused(&[one.name(), one.dirs.snapshots.to_str().unwrap()], "named twice");
    assert_refused(&[one.name(), without_logs.name()], "no transaction log found");
    assert_refused(&[without_logs.name(), "--log-dir", without_logs.name()], "no directory holds usable data");
    let _server = FolderLock::take(&later.dirs).unwrap();
    assert_refused(&["--rejoin", one.name(), later.name()], "a server holds this directory");
    assert_eq!(contents(one.dir.path()), before);
}

/// A member whose logs were purged. Its last transaction changes one more znode, `/zookeeper`.
fn purged(epochs: &[(u32, i64, &str)]) -> TestMember {
    let epoch = epochs.last().unwrap().0;
    let member = TestMember { tree: disaster_recovery::tree_after(epochs), ..TestMember::new(epoch.into()) };
    member.snapshot();

    let next = member.tree.zxid().counter() + 1;
    member.log(epoch, next..=next, epochs[0].1)
}

#[test]
fn without_common_logs_the_trees_show_what_a_choice_would_lose() {
    let first = (1, 10, "+/app +/app/a +/app/b");
    let real = purged(&[first]);
    for (writes, count) in [("+/fresh", "lacks 2 of"), (first.2, "lacks 4 of")] {
        let refounded = purged(&[(2, 20, writes)]);
        let (code, _, error_text) = text(&["recover", "--yes", real.name(), refounded.name()]);

        let loss =
            |of: &TestMember| error_text.split(&format!("data of {}: ", of.name())).nth(1).unwrap().lines().next();
        assert!(code == 1 && error_text.contains("different histories"), "{error_text}");
        assert!(loss(&real).is_some_and(|it| it.contains("lacks 4 of") && it.contains("/app")), "{error_text}");
        assert!(loss(&refounded).is_some_and(|it| it.contains(count)), "{error_text}");
    }

    let ahead = purged(&[first, (1, 10, "=/zookeeper"), (2, 20, "s s s s -/app/a")]);
    let forked = purged(&[(1, 10, "+/app"), (2, 20, "s")]);
    for (other, warns) in [(ahead, false), (forked, true)] {
        let plan = recover(&[real.name(), other.name()]);
        assert_eq!(plan["chosen"], other.name());
        assert_eq!(plan["warnings"].to_string().contains(real.name()), warns, "{plan}");
    }
}

#[test]
fn an_edited_server_list_replaces_a_reconfigured_one() {
    let mut member = TestMember::new(1).log(1, 1..=3, 0);
    let lines = ["server.1=127.0.0.1:1:2:participant\n", "server.2=127.0.0.1:3:4:participant\n"];
    member.tree.set_config(&format!("{}version=100000002", lines.concat()), 0x1_0000_0002, 0);
    member.snapshot();
    fs::write(member.dir.path().join("myid"), "1").unwrap();
    let file = member.dir.path().join("zoo.cfg");
    for count in [2, 1] {
        let settings = "clientPort=1\ninitLimit=5\nsyncLimit=5\nstandaloneEnabled=false";
        fs::write(&file, format!("dataDir={}\n{settings}\n{}", member.name(), lines[..count].concat())).unwrap();
        recover(&[file.to_str().unwrap(), "--yes"]);
        assert_eq!(member.file("resetMembership").exists(), count == 1);
    }
}

#[test]
fn other_tools_leave_no_markers_on_other_data() {
    let (member, backup) = (TestMember::new(1).log(1, 1..=3, 0), tempfile::tempdir().unwrap());
    let backup = backup.path().to_str().unwrap();
    let mark = || MARKERS.iter().for_each(|name| fs::write(member.file(name), "").unwrap());
    let is_marked = |dir: &str| MARKERS.iter().any(|name| Path::new(dir).join("version-2").join(name).exists());
    mark();
    assert_eq!((text(&["backup", member.name(), backup]).0, is_marked(backup)), (0, false));
    assert_eq!((text(&["init", "--force", member.name()]).0, is_marked(member.name())), (0, false));
    mark();
    assert_eq!((text(&["restore", backup, member.name()]).0, is_marked(member.name())), (0, false));
}

#[test]
fn a_server_starts_on_recovered_golden_directories() {
    let is_large = |case: &str| case.starts_with("kinds") && case != "kinds-nobig" || case == "default-prealloc";
    // A sample, because each case is read five times.
    for case in cases().into_iter().filter(|case| !is_large(case) && !case.ends_with("datalogdir")).step_by(6) {
        let dir = golden(&case);
        let data = dir.path().join("data");
        let name = data.to_str().unwrap();
        let doctor = |name| serde_json::from_str::<Value>(&text(&["doctor", "--json", name]).1).unwrap_or_default();
        let before = doctor(name);
        let (code, printed, error_text) = text(&["recover", name, "--log-dir", name, "--yes", "--json"]);
        if code != 0 {
            assert!(before["safeUpTo"].is_null(), "{case}: {error_text}");
            continue;
        }
        let (done, after) = (serde_json::from_str::<Value>(&printed).unwrap(), doctor(name));
        // An older snapshot contradicts these logs, but no server reads it.
        let is_contradicted = after["findings"].to_string().contains("which no log has");
        assert!(
            is_contradicted || after["exitCode"] != 2 && after["safeUpTo"] == done["zxid"],
            "{case}: {done} {after}"
        );
        if before["exitCode"] != 2 {
            let state = |report: &Value| ["nodes", "sessions", "digest"].map(|field| report["state"][field].clone());
            assert_eq!((&before["safeUpTo"], state(&before)), (&after["safeUpTo"], state(&after)), "{case}: {done}");
        }
    }
}

#[test]
fn r7_a_standalone_server_gets_a_later_epoch_and_no_sessions_but_a_members_data_stays_as_it_is() {
    for (epoch, zxid, sessions) in [(0, Zxid::new(1, 0), 0), (1, Zxid::new(1, 3), 1)] {
        let mut member = TestMember::new(epoch.into()).log(epoch, 1..=3, 0);
        member.tree.restore_session(7, 4_000);
        member.snapshot();
        let config = format!("{}/zoo.cfg", member.name());
        fs::write(&config, format!("dataDir={}\nclientPort=2181", member.name())).unwrap();

        recover(&["--yes", &config]);

        let tree = member.storage().load().unwrap().tree;
        assert_eq!((tree.zxid(), tree.sessions().len()), (zxid, sessions));
        let last_old_session = member.storage().markers().state.and_then(|state| state.last_old_session);
        assert_eq!(last_old_session, tree.last_session());
    }
}

#[test]
fn a_later_epoch_is_not_chosen_over_committed_transactions() {
    let (later, complete) = (TestMember::new(2).log(1, 1..=3, 0), TestMember::new(1).log(1, 1..=5, 0));
    markers::write_member_state(&RealDisk, &complete.dirs, &MemberState::new(1)).unwrap();
    let commit = |counter| {
        let committed = Committed { zxid: Zxid::new(1, counter).0, ..Committed::default() };
        markers::write_committed(&RealDisk, &complete.dirs, &committed).unwrap();
    };
    commit(3);
    assert_eq!(recover(&[later.name(), complete.name()])["chosen"], later.name());
    commit(4);
    assert_refused(&[later.name(), complete.name()], "lacks transactions up to 0x100000004");
}

#[test]
fn not_all_voters_can_rejoin_at_once() {
    let members = [1, 2, 3].map(|id| (id, TestMember::new(1).log(1, 1..=3, 0)));
    let files = members.each_ref().map(|(id, member)| member.configure(*id, ""));
    assert_refused(&["--rejoin", &files[0], &files[1], &files[2]], "would start an empty ensemble");
    assert_eq!(recover(&["--rejoin", "--yes", &files[1], &files[2]])["applied"], true);
}

#[test]
fn the_lineage_outlives_the_logs_that_a_recovery_replaces() {
    let member = TestMember::new(2).log(1, 1..=3, 0).log(2, 1..=3, 0);
    member.flip("log.200000001", 20);
    for _ in 0..2 {
        recover(&[member.name(), "--yes"]);
        let lineage = member.state().lineage;
        assert_eq!((lineage.entries()[0], lineage.end()), (member.tree.lineage().entries()[0], Zxid::new(2, 2)));
    }
}

#[test]
fn an_empty_tree_is_chosen_only_on_request() {
    let member = TestMember::new(3);
    let file = member.configure(1, "");
    assert_refused(&[&file], "add --empty");
    recover(&[&file, "--empty", "--yes"]);
    assert_eq!(member.state().phase, Phase::Chosen { rolls_back: true });
    assert_eq!((member.start(), member.state().phase), ((0, 3, 0), Phase::Rejoining), "a standalone start ends it");
}

#[test]
fn a_restore_replaces_its_own_source_and_a_later_choice_still_rolls_back() {
    let member = TestMember::new(4).log(1, 1..=3, 0).log(2, 1..=3, 0);
    let (file, before) = (member.configure(1, ""), contents(member.dir.path()));
    assert_eq!(text(&["restore", &file, &file, "--replace", "--zxid", "0x100000002"]).0, 0);
    for _ in 0..2 {
        assert_eq!(member.state().phase, Phase::Chosen { rolls_back: true });
        recover(&[&file, "--yes"]);
    }
    assert_eq!(member.start(), (0x1_0000_0002, 4, 1));
    assert_nothing_deleted(&before, member.dir.path());
}

#[test]
fn a_restore_that_cannot_succeed_replaces_nothing() {
    let member = TestMember::new(1).log(1, 1..=3, 0);
    for (more, zxid, why) in [
        ("", "0x100000009", "is not in the data"),
        (":observer", "0x100000002", "not a voter"),
        ("\ngroup.1=1:2:3\nweight.3=0", "0x100000002", "weight 0"),
        ("\nselfHealing.enabled=false", "0x100000002", "--new-ensemble"),
    ] {
        let (file, before) = (member.configure(3, more), contents(member.dir.path()));
        let (code, _, error_text) = text(&["restore", &file, &file, "--replace", "--zxid", zxid]);
        assert!(code == 1 && error_text.contains(why), "{error_text}");
        assert_eq!(contents(member.dir.path()), before);
    }
}

/// Both `check` and `doctor` must warn with this text, once. Returns that warning and the lines after it.
#[track_caller]
fn assert_predicted(file: &str, expected: &str) -> String {
    let [_, of_doctor] = ["check", "doctor"].map(|tool| {
        let printed = text(&[tool, file]).1;
        let lines = Vec::from_iter(printed.lines().filter(|line| line.contains(expected)));
        assert!(matches!(lines[..], [line] if line.starts_with("warning")), "{tool}: {printed}");
        assert!(!printed.contains("ZOO_CFG") && !printed.contains("cannot use its data"), "{tool}: {printed}");
        printed[printed.find(lines[0]).unwrap()..].to_owned()
    });
    of_doctor
}

/// Runs the first command in `advice` that starts with `oxkeeper TOOL`.
#[track_caller]
fn follow_advice(advice: &str, tool: &str) {
    let command = advice.split('`').find(|part| part.starts_with(&format!("oxkeeper {tool} "))).unwrap();
    let (code, _, error_text) = text(&Vec::from_iter(command.split(' ').skip(1)));
    assert_eq!(code, 0, "{command}: {error_text}");
}

/// Keeps `check` away from the default ports.
const NO_PORTS: &str = "\nclientPort=0\nadmin.enableServer=false";

#[test]
fn doctor_points_to_the_warnings_of_check() {
    let member = TestMember::new(1).log(1, 1..=3, 0);
    let file = member.configure(1, &format!("{NO_PORTS}\nsessionRequireClientSASLAuht=true"));

    assert!(text(&["doctor", &file]).1.contains("`oxkeeper check` has warnings"));
    assert!(!text(&["doctor", member.name()]).1.contains("`oxkeeper check` has warnings"));
}

#[test]
fn a_pending_choice_is_shown_with_its_time_and_can_be_given_up() {
    let member = TestMember::new(1).log(1, 1..=3, 0);
    member.storage().save_member_state(&MemberState::chosen(1, 1_000, true)).unwrap();
    let expected = "at 1970-01-01T00:00:01Z. Starting this member replaces the data of the others";
    assert!(text(&["doctor", member.name()]).1.contains(expected));
    let notes = ["check", "doctor"].map(|tool| {
        let printed = text(&[tool, &member.configure(1, NO_PORTS)]).1;
        printed.lines().find(|line| line.contains(expected) && !line.starts_with("warning")).unwrap().to_owned()
    });
    follow_advice(&notes[1], "recover");
    assert_eq!(member.state().phase, Phase::Rejoining);
}

#[test]
fn check_and_doctor_predict_the_same_guards() {
    let earlier = "server.1=127.0.0.1:1:2\nserver.8=127.0.0.1:7:8\nserver.9=127.0.0.1:9:10";
    for (state, expected) in [
        (MemberState { acknowledged: 0x1_0000_0009, ..MemberState::new(1) }, "may be incomplete"),
        (MemberState { server_id: Some(2), ..MemberState::new(1) }, "a copy of that of server.2, or myid is wrong"),
        (MemberState { standalone_after: Some(0x1_0000_0002), ..MemberState::new(1) }, "before the others"),
        (MemberState { server_lists: vec![earlier.into()], ..MemberState::new(1) }, "earlier_voters"),
    ] {
        let member = TestMember::new(1).log(1, 1..=3, 0);
        member.storage().save_member_state(&state).unwrap();
        follow_advice(&assert_predicted(&member.configure(1, NO_PORTS), expected), "recover");
        assert_eq!(member.state().phase, Phase::Chosen { rolls_back: false });
    }
}

#[test]
fn a_recorded_dispute_is_not_damage() {
    let mut member = TestMember::new(1).log(1, 1..=3, 0);
    // The later digests include a change that the log lacks.
    let header = TxnHeader { client_id: 1, cxid: 0, zxid: 0x1_0000_0004, time_ms: 0, op: OpCode::SET_DATA.0 };
    member.tree.apply(&header, &Txn::SetData { path: Some("/".into()), data: Some(b"x"), version: 1 }, None);
    member.tree.set_zxid(Zxid::new(1, 3));
    let member = member.log(1, 4..=5, 0);
    assert!(text(&["doctor", member.name()]).1.contains("cannot use its data"));
    let state = MemberState { disputed: Some((0x1_0000_0004, 2)), ..MemberState::new(1) };
    member.storage().save_member_state(&state).unwrap();
    assert_predicted(&member.configure(1, NO_PORTS), "once a majority has decided");
}

#[test]
fn a_member_without_its_logs_is_only_incomplete() {
    let member = TestMember::new(1).log(1, 1..=3, 0);
    member.snapshot();
    let member = member.log(1, 4..=5, 0);
    member.storage().save_member_state(&MemberState::new(1)).unwrap();
    ["log.100000001", "log.100000004"].iter().for_each(|name| fs::remove_file(member.file(name)).unwrap());
    let (file, before) = (member.configure(1, NO_PORTS), contents(member.dir.path()));
    assert_predicted(&file, "may be incomplete");
    assert_eq!(contents(member.dir.path()), before);
}

#[test]
fn a_restore_that_was_interrupted_before_its_journal_is_reported() {
    let member = TestMember::new(1).log(1, 1..=3, 0);
    disaster_recovery::Journal::stage(&RealDisk, &member.dirs).unwrap();
    assert_predicted(&member.configure(1, NO_PORTS), "may be the old data");
}

#[test]
fn the_advised_restore_finds_the_old_logs_in_a_separate_directory() {
    let mut member = TestMember::new(1);
    member.dirs.logs = member.dir.path().join("logs/version-2");
    fs::create_dir_all(&member.dirs.logs).unwrap();
    let member = member.log(1, 1..=3, 0);
    let file = member.configure(1, &format!("{NO_PORTS}\ndataLogDir={}/logs", member.name()));
    let printed = text(&["restore", &file, &file, "--replace", "--zxid", "0x100000002", "--json"]).1;
    assert!(printed.contains("logs/version-2/before-recovery-"), "{printed}");
    follow_advice(&text(&["doctor", &file]).1, "restore");
    assert_eq!(member.start().0, 0x1_0000_0003);
}
