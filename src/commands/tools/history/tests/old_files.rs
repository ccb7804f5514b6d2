//! The rescue tools on directories with archives, gaps, old damage, and snapshots that do not record their end.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use super::*;
use crate::disk::{Archive, Compression, SnapshotWriter};
use crate::lineage::Lineage;

const HOUR_MS: i64 = 3_600_000;

/// A data directory, and the tree of its ensemble. Times are hours since 1970.
struct Site {
    home: tempfile::TempDir,
    dirs: Dirs,
    tree: Tree,
    last: Zxid,
}

impl Site {
    fn new() -> Site {
        let home = tempfile::tempdir().unwrap();
        let dirs = Dirs::new(&home.path().join("data"), None);
        dirs.open(&RealDisk, true).unwrap();

        let mut site = Site { home, dirs, tree: Tree::new(OWNERS, false), last: Zxid::new(1, 20_000) };
        site.miss(1, &[node("/a"), node("/a/x"), node("/a/y")]);
        site.snapshot(site.last, 1);
        site
    }

    /// Transactions that this member does not log.
    fn miss(&mut self, hour: i64, operations: &[Operation]) -> Vec<(Zxid, Vec<u8>)> {
        let mut records = Vec::new();
        for (op, txn) in operations {
            self.last = self.last.next();
            let header = TxnHeader { client_id: 1, cxid: 0, zxid: self.last.0, time_ms: hour * HOUR_MS, op: op.0 };
            self.tree.apply(&header, txn, None);

            let mut body = Vec::new();
            TxnRecord { header, txn: txn.clone(), digest: None }.encode(&mut body);
            records.push((self.last, body));
        }
        records
    }

    fn log(&mut self, hour: i64, operations: &[Operation]) -> Zxid {
        let mut log =
            LogWriter::unmarked(&RealDisk, &self.dirs, LogOptions { preallocate: 0, ..LogOptions::default() });
        self.miss(hour, operations).iter().for_each(|(zxid, body)| log.append(*zxid, body));
        log.roll().unwrap();
        self.last
    }

    fn snapshot(&self, zxid: Zxid, hour: u64) {
        self.snapshot_without(zxid, hour, "none");
    }

    fn snapshot_without(&self, zxid: Zxid, hour: u64, missing: &str) {
        let mut file =
            SnapshotWriter::begin(&RealDisk, &self.dirs, zxid, Compression::None, &[], [].into_iter()).unwrap();
        file.node("", None, -1, &Default::default()).unwrap();
        for path in ["/a", "/a/x", "/a/y"].into_iter().filter(|path| *path != missing) {
            self.tree.get(path).inspect(|node| file.node(path, node.data(), -1, &node.stat).unwrap());
        }

        let file = fs::File::open(file.finish(None, None).unwrap().path).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(hour * 3600)).unwrap();
    }

    /// A SNAP sync at the start of the next epoch. Returns the archive.
    fn sync(&mut self, hour: u64) -> Dirs {
        self.last = Zxid::new(self.last.epoch() + 1, 0);
        let archive = Archive::after(Archive::list(&RealDisk, &self.dirs).unwrap().pop(), self.last).dirs(&self.dirs);
        archive.open(&RealDisk, true).unwrap();
        for name in crate::disk::Disk::list(&RealDisk, &self.dirs.logs).unwrap() {
            fs::rename(self.dirs.logs.join(&name), archive.logs.join(name)).unwrap();
        }

        self.snapshot(self.last, hour);
        archive
    }

    /// The same sync, with the old files in place.
    fn sync_in_place(&mut self, hour: u64) {
        self.last = Zxid::new(self.last.epoch() + 1, 0);
        self.snapshot(self.last, hour);
        crate::disk::record_sync(&RealDisk, &self.dirs, self.last, self.last).unwrap();
    }

    fn timeline(&self) -> Timeline {
        Timeline::of(&self.dirs).unwrap()
    }

    /// The exit code and the number of changes.
    fn history(&self, option: &str, hour: i64) -> (u8, usize) {
        let (code, printed, _) = history("/a", &self.dirs.logs, &[option, &(hour * HOUR_MS).to_string()]);
        (code, printed.lines().count())
    }

    fn path(&self, name: &str) -> String {
        self.home.path().join(name).to_str().unwrap().into()
    }

    /// The zxid that `restore --time` reaches.
    fn restore(&self, source: &str, hour: i64) -> Result<Zxid, String> {
        let (to, time) = (self.path(&format!("{source}-{hour}")), (hour * HOUR_MS).to_string());
        let (code, printed, error) = text(&["restore", &self.path(source), &to, "--time", &time, "--json"]);
        if code != 0 {
            return Err(error);
        }
        crate::commands::tools::parse_zxid(serde_json::from_str::<Value>(&printed).unwrap()["zxid"].as_str().unwrap())
    }

    fn undeleted(&self) -> usize {
        let timeline = self.timeline();
        let deletion = find_deletions(&timeline, "/a").unwrap().of_top.unwrap();
        removed_by(timeline.files_with(deletion.before).unwrap(), "/a", &deletion).unwrap().len()
    }
}

fn deleteall() -> [Operation; 3] {
    ["/a/x", "/a/y", "/a"].map(delete)
}

#[test]
fn the_tools_reach_both_sides_of_a_sync_and_never_guess_inside_its_gap() {
    check_both_sides(|site, hour| {
        site.sync_in_place(hour);
        assert_eq!(site.history("--since", 0), (1, 2));
    });
    check_both_sides(|site, hour| drop(site.sync(hour)));
}

fn check_both_sides(sync: fn(&mut Site, u64)) {
    let mut site = Site::new();
    let early = site.log(10, &[set("/a", b"early")]);
    let edge = site.log(20, &[set("/a", b"edge")]);
    site.miss(30, &[delete("/a/y")]);
    sync(&mut site, 40);
    site.log(50, &[delete("/a/x"), delete("/a")]);

    assert_eq!([0, 35, 45].map(|hour| site.history("--since", hour)), [(1, 4), (1, 2), (0, 2)]);
    assert_eq!([15, 25].map(|hour| site.history("--until", hour)), [(0, 1), (1, 2)]);
    assert_eq!(site.undeleted(), 2);

    assert_eq!(site.restore("data", 15), Ok(early));
    assert!(site.restore("data", 25).unwrap_err().contains(&format!("--zxid {edge}")));
    for (zxid, is_known) in [(edge, true), (edge.next(), false)] {
        let (to, zxid) = (site.path(&zxid.to_string()), zxid.to_string());
        assert_eq!(text(&["restore", &site.path("data"), &to, "--zxid", &zxid]).0 == 0, is_known);
    }
    assert!(site.timeline().files_with(edge).is_ok() && site.timeline().files_with(edge.next()).is_err());

    assert_eq!(text(&["backup", &site.path("data"), &site.path("backup")]).0, 0);
    for source in ["data", "backup"] {
        assert_eq!(site.restore(source, 45), Ok(Zxid::new(2, 0)));
        assert!(site.restore(source, 35).is_err() && site.restore(source, 0).is_err());
    }
    assert_eq!(text(&["doctor", &site.path("data")]).0, 0);
}

#[test]
fn a_deletion_before_a_sync_counts_unless_the_gap_may_hide_a_later_one() {
    for (is_created_again, is_in_place) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut site = Site::new();
        site.log(10, &deleteall());
        site.log(20, &[node(if is_created_again { "/a" } else { "/b" })]);
        for hour in [30, 40] {
            if is_in_place { site.sync_in_place(hour) } else { drop(site.sync(hour)) }
        }

        assert_eq!(site.undeleted(), 3);
        assert_eq!(find_deletions(&site.timeline(), "/a").unwrap().may_be_outdated, is_created_again);
    }
}

#[test]
fn an_uncommitted_tail_is_not_history() {
    let mut site = Site::new();
    let committed = site.log(10, &[set("/a", b"committed")]);
    let dropped = site.log(20, &[node("/a/uncommitted")]);
    let lineage = Lineage::default().ending_at(committed).led_to(Zxid::new(2, 1));
    fs::write(site.sync(30).snapshots.join("lineage.json"), serde_json::to_vec(&lineage).unwrap()).unwrap();
    site.log(40, &[set("/a", b"later")]);

    assert_eq!(site.history("--since", 0), (0, 2));
    assert_eq!(site.restore("data", 25), Ok(committed));
    assert!(site.timeline().files_with(dropped).is_err());
}

#[test]
fn an_archive_from_before_a_reset_is_ignored() {
    let mut site = Site::new();
    site.log(10, &deleteall());
    site.sync(20);
    site.snapshot(Zxid::ZERO, 30);

    assert!(find_deletions(&site.timeline(), "/a").unwrap().of_top.is_none());
}

#[test]
fn a_snapshot_that_holds_a_later_delete_or_acl_is_no_base() {
    let mut site = Site::new();
    let base = site.last;
    site.snapshot_without(base, 1, "/a/y");
    let deleted = site.log(10, &[delete("/a/y")]);
    assert!(as_of(&site.dirs, "/a", base).is_err() && as_of(&site.dirs, "/a", deleted).is_ok());

    let mut site = Site::new();
    let acl = Txn::SetAcl { path: Some("/a/y".into()), acl: Some(Acl::open_unsafe()), version: 1 };
    let changed = site.log(10, &[(OpCode::SET_ACL, acl)]);
    assert!(as_of(&site.dirs, "/a", base).is_ok());
    site.snapshot(base, 10);
    assert!(as_of(&site.dirs, "/a", base).is_err() && as_of(&site.dirs, "/a", changed).is_ok());
}

#[test]
fn damage_matters_only_to_the_answers_that_depend_on_it() {
    let damages: [fn(&mut Vec<u8>); 3] = [Vec::clear, |bytes| bytes[0] ^= 1, |bytes| bytes[50] ^= 1];
    for damage in damages {
        let mut site = Site::new();
        let logged = [10, 20, 30, 40].map(|hour| {
            let zxid = site.log(hour, &[set("/a", b"value")]);
            site.snapshot(zxid, hour as u64);
            zxid
        });
        site.log(50, &deleteall());

        let mut bytes = fs::read(site.dirs.log_path(logged[2])).unwrap();
        damage(&mut bytes);
        fs::write(site.dirs.log_path(logged[2]), bytes).unwrap();

        assert_eq!([0, 25, 35].map(|hour| site.history("--since", hour)), [(1, 6), (1, 4), (0, 4)]);
        assert_eq!(site.undeleted(), 3);
        let restored = [15, 25, 35, 45].map(|hour| site.restore("data", hour).ok());
        assert_eq!(restored, [Some(logged[0]), None, Some(logged[2]), Some(logged[3])]);
        assert_eq!([text(&["doctor", &site.path("data")]).0, text(&["doctor", &site.path("data"), "--all"]).0], [0, 1]);
    }
}

#[test]
fn earlier_logs_are_read_for_an_old_ephemeral_znode_and_past_a_wrong_clock() {
    let mut site = Site::new();
    site.log(10, &[create("/a/e", CreateKind::Ephemeral)]);
    for hour in [20, 30, 40, 50, 2] {
        site.log(hour, &[set("/a", b"value")]);
    }
    site.log(60, &[(OpCode::CLOSE_SESSION, Txn::CloseSession { paths: None })]);

    assert_eq!(site.history("--since", 45), (0, 2));
}

#[test]
#[cfg(target_os = "linux")]
fn ten_thousand_old_files_are_not_read() {
    let reads = || {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("syscr: ")?.parse::<u64>().ok()).unwrap()
    };

    let [few, many] = [5, 5_000].map(|pairs| {
        let mut site = Site::new();
        for zxid in (1..=pairs).map(|counter| Zxid::new(1, counter)) {
            fs::write(site.dirs.log_path(zxid), []).unwrap();
            fs::write(site.dirs.snapshot_path(zxid, Compression::None), []).unwrap();
        }
        for hour in [10, 20, 30] {
            let zxid = site.log(hour, &[set("/a", b"value")]);
            site.snapshot(zxid, hour as u64);
        }
        site.log(50, &deleteall());

        let before = reads();
        assert_eq!((site.history("--since", 48), site.undeleted()), ((0, 3), 3));
        assert!(site.timeline().target(None, Some(48 * HOUR_MS)).is_ok());
        let count = reads() - before;

        // These two also read /proc, to look for a running server.
        assert!(site.restore("data", 48).is_ok());
        let (code, printed, _) = text(&["doctor", &site.path("data")]);
        assert!(code == 0 && printed.lines().count() < 20, "{printed}");
        count
    });
    assert!(many <= few + 5, "{few} {many}");
}
