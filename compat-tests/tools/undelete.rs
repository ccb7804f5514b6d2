//! `oxkeeper undelete`, `history` and the shell's subtree commands against a server in the same process.

use crate::program;
use oxkeeper::config::{Config, SystemProperties};
use oxkeeper::server::Server;
use serde_json::{Value, json};
use std::path::Path;

const BOB: &str = "digest:bob:secret";

struct Fixture {
    server: Option<Server>,
    home: tempfile::TempDir,
}

impl Fixture {
    /// A server whose small `snapCount` spreads the history over several logs and snapshots.
    fn start() -> Fixture {
        Fixture::start_with("")
    }

    /// With these additional lines in zoo.cfg.
    fn start_with(more: &str) -> Fixture {
        let home = tempfile::tempdir().unwrap();
        let text = format!(
            "dataDir={}\nclientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\nextendedTypesEnabled=true\n\
             snapCount=20\npreAllocSize=64\nforceSync=no\n{more}",
            home.path().join("data").display()
        );
        let config = Config::parse(text.as_bytes(), Path::new("zoo.cfg"), &SystemProperties::default()).unwrap();
        Fixture { server: Some(Server::start(&config).unwrap()), home }
    }

    /// Runs the program in the home directory. Returns its exit code, standard output and standard error.
    fn run(&self, line: &str, input: &str) -> (i32, String, String) {
        let mut command = program::command();
        command.args(line.split(' ')).current_dir(self.home.path()).env_remove("OXKEEPER_AUTH");
        command.env("OXKEEPER_SERVER", self.server.as_ref().unwrap().address().to_string());
        let output = program::output_of(&mut command, input);
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let (code, printed, complaint) = self.run(line, "");
        assert_eq!(code, 0, "{line}: {complaint}");
        printed
    }

    #[track_caller]
    fn fails(&self, line: &str, expected: &str) -> String {
        let (code, printed, complaint) = self.run(line, "");
        assert!(code == 1 && complaint.contains(expected), "{line}: {code} {complaint}");
        printed
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(line)).unwrap()
    }

    /// Runs shell commands as Bob, in one session.
    #[track_caller]
    fn script(&self, lines: &[&str]) {
        let (_, _, complaint) = self.run(&format!("cli -q --auth {BOB}"), &(lines.join("\n") + "\nquit\n"));
        assert!(complaint.lines().all(|line| line.starts_with("Created")), "{complaint}");
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let _ = self.server.take().map(Server::stop);
    }
}

#[test]
fn a_deleteall_is_undone_without_a_zxid() {
    let zk = Fixture::start();
    let mut lines = vec!["create -p /top/app/config v1", "create -c /top/app/box", "create -t 600000 /top/app/ttl t"];
    lines.extend(["create /top/app/private p auth::cdrwa", "create /top/app/private/key k", "create /top/app/queue"]);
    lines.extend(["create -s /top/app/queue/item- i"; 40]);
    lines.extend(["delete /top/app/queue/item-0000000000"]);
    zk.script(&lines);
    zk.script(&["export -o before.json /top", "create -e /top/app/lock", "deleteall /top -b 1"]);

    let history = zk.ok("history /top/app/config data");
    assert_eq!(history.lines().map(|line| line.split(' ').nth(3).unwrap()).collect::<Vec<_>>(), ["create", "delete"]);
    let plan = zk.json("undelete /top/app data --dry-run --format json");
    assert_eq!((&plan["created"][0], plan["created"].as_array().unwrap().len()), (&json!("/top"), 47));
    assert_eq!(plan["ephemerals"], json!(["/top/app/lock"]));
    assert_eq!(plan["sequenceCounters"], json!({"/top/app/queue": 39}));
    assert_eq!(zk.ok("cli -q ls /"), "[zookeeper]\n");

    // Creating protected znodes and their children does not need the credentials of their owner.
    assert!(zk.ok("undelete /top/app data").contains("/top/app: created 47, overwritten 0, kept 0, unchanged 0"));
    zk.ok(&format!("cli -q --auth {BOB} diff -f before.json"));
    let again = zk.ok(&format!("undelete /top/app data --auth {BOB}"));
    assert!(again.contains("created 0, overwritten 0, kept 0, unchanged 46"), "{again}");
}

#[test]
fn existing_znodes_change_only_with_overwrite_and_with_permission() {
    let zk = Fixture::start();
    zk.script(&["create -p /app/a old", "create /app/gone", "create /app/z old auth::cdrwa,world:anyone:r"]);
    let zxid = zk.json("cli --json stat /app/z")["stat"]["mZxid"].as_str().unwrap().to_owned();
    zk.script(&["set /app/a new", "set /app/z new", "delete /app/gone", "create /app/later"]);
    let undelete = format!("undelete /app data --zxid {zxid}");

    zk.fails("undelete /app data", "/app itself was not deleted");
    zk.fails(&format!("{undelete} --server 127.0.0.1:1"), "cannot open a session");
    zk.fails(&format!("{undelete} --to /no/parent"), "its parent does not exist");
    zk.fails(
        &format!("{undelete} --overwrite"),
        "/app/z: permission denied (NoAuth); authenticate with --auth. Nothing",
    );
    assert_eq!((zk.ok("cli -q ls /app"), zk.ok("cli -q get /app/a")), ("[a, later, z]\n".into(), "new\n".into()));

    let report = zk.json(&format!("{undelete} --json"));
    assert_eq!((&report["created"], &report["kept"]), (&json!(["/app/gone"]), &json!(["/app/a", "/app/z"])));
    zk.ok(&format!("{undelete} --to /old"));
    zk.ok(&format!("{undelete} --overwrite --auth {BOB}"));
    assert_eq!(zk.fails(&format!("cli -q --auth {BOB} diff /old /app"), "differ in 1 znodes"), "+ /app/later\n");
}

#[test]
fn the_files_of_another_server_are_refused() {
    let (zk, other) = (Fixture::start(), Fixture::start());
    other.script(&["create /config", "create /app x", "deleteall /app"]);
    zk.script(&["create /config", "set /config 1", "set /config 2"]);
    let undelete = format!("undelete /app {}", other.home.path().join("data").display());

    zk.fails(&undelete, "are not from the ensemble");
    assert_eq!(zk.ok("cli -q ls /"), "[config, zookeeper]\n");
    assert!(zk.ok(&format!("{undelete} --no-verify")).contains("created 1"));
}

#[test]
fn a_second_run_finishes_an_interrupted_undelete() {
    let zk = Fixture::start();
    zk.script(&["create /app x auth::cdrwa", "create /app/a", "create /app/b", "export -o before.json /app"]);
    // What a run leaves that is killed after its first create: a znode with a temporary ACL.
    zk.script(&["deleteall /app"]);
    let acl = json!([
        {"scheme": "ip", "id": "127.0.0.1", "permissions": "cdrwa"}, {"scheme": "ip", "id": "192.0.2.0/32", "permissions": ""},
    ]);
    let nodes = json!([{"path": "", "kind": "persistent", "data": "x", "acl": acl}]);
    let unfinished = json!({"format": "oxkeeper-export", "version": 1, "path": "/app", "nodes": nodes});
    assert_eq!(zk.run("cli -q import -", &unfinished.to_string()).0, 0);

    assert!(zk.ok("undelete /app data").contains("created 3"));
    zk.fails("cli -q ls /app", "Insufficient permission");
    zk.ok(&format!("cli -q --auth {BOB} diff -f before.json"));
}

#[test]
fn parents_end_with_the_acl_of_their_child_and_an_import_with_that_of_its_export() {
    let zk = Fixture::start();
    let acl = |path: &str| zk.ok(&format!("cli -q --auth {BOB} getAcl {path}"));
    zk.script(&["create -p /own/db/key k auth::cdrwa", "create -p /shown/a/b b world:anyone:r", "create -p /open/a"]);
    zk.ok(&format!("cli -q --auth {BOB} cp -p /own/db/key /copy/of/key"));
    zk.ok("cli -q cp -p /shown/a/b /mirror/b");

    for (child, parents) in
        [("/own/db/key", "/own /own/db /copy /copy/of"), ("/shown/a/b", "/shown /shown/a /mirror"), ("/", "/open")]
    {
        parents.split(' ').for_each(|parent| assert_eq!(acl(parent), acl(child), "{parent}"));
    }

    let (open, own) = (acl("/"), acl("/own"));
    zk.script(&["export -o own.json /own", "export -o open.json /open"]);
    for (import, expected) in [("own.json /", &own), ("open.json /", &own), ("-overwrite open.json /", &open)] {
        zk.ok(&format!("cli -q --auth {BOB} import {import}"));
        assert_eq!(&acl("/"), expected, "{import}");
    }
}

#[test]
fn the_shell_measures_copies_and_compares_subtrees() {
    let zk = Fixture::start();
    zk.script(&["create -p /app/big/blob 0123456789012345678901234567890123456789", "create -c /app/box b"]);
    zk.script(&["create /app/private p auth::cdrwa", "create /app/private/key k"]);
    zk.fails("cli -q create -p /app/private/a/b", "Insufficient permission");
    zk.fails("cli -q --auth nosuchscheme:x ls /", "AuthFailed");

    let sizes = zk.fails("cli -q du -n 2 /app", "1 subtrees were not readable");
    let rows: Vec<Vec<_>> = sizes.lines().skip(1).map(|row| row.split_whitespace().collect()).collect();
    assert_eq!(rows, [["86", "41", "5", "/app"], ["61", "40", "2", "/app/big"]]);
    let whole = zk.json(&format!("cli --auth {BOB} --format json du -L 0 /app"));
    assert_eq!(whole, json!({"path": "/app", "nodes": 6, "bytes": 104, "dataBytes": 43}));

    zk.fails("cli -q export /app", "Insufficient permission");
    let export = zk.json("cli -q export -skip /app");
    assert_eq!((&export["version"], &export["skipped"]), (&json!(1), &json!(["/app/private"])));
    assert_eq!(zk.run("cli -q import - /part", &export.to_string()).1, "/part: created 4, overwritten 0, kept 0\n");

    let bob = format!("cli -q --auth {BOB}");
    zk.fails(&format!("{bob} cp -r /app /app/big/copy"), "into itself");
    zk.ok(&format!("{bob} cp -r -p /app /x/copy"));
    zk.fails(&format!("{bob} cp -r /app /x/copy"), "already exists");
    assert_eq!(zk.ok(&format!("{bob} diff /app /x/copy")), "");
    assert_eq!(zk.ok("cli -q cp /app/big /one"), "/one: created 1, overwritten 0, kept 0\n");
    zk.script(&[
        "set /x/copy/big new",
        "delete /x/copy/box",
        "create /x/copy/box b world:anyone:r",
        "delete /x/copy/big/blob",
    ]);
    let differences = zk.fails(&format!("{bob} diff /app /x/copy"), "differ in 3 znodes");
    assert_eq!(differences, "~ /x/copy/big (data)\n- /app/big/blob\n~ /x/copy/box (acl, type)\n");
}

#[test]
fn new_sequential_znodes_sort_after_the_restored_ones() {
    let zk = Fixture::start();
    let mut lines = vec!["create /q x auth::cdrwa,world:anyone:cr"];
    lines.extend(["create -s /q/i-"; 4]);
    lines.extend(["delete /q/i-0000000000", "delete /q/i-0000000001", "delete /q/i-0000000003"]);
    lines.extend(["export -o q.json /q", "cp -r /q /copied"]);
    zk.script(&lines);
    zk.script(&["deleteall /q"]);
    zk.ok("undelete /q data");
    zk.ok("cli -q import q.json /imported");
    zk.ok("cli -q import q.json /low -counters none");
    zk.fails("cli -q import q.json /low -skip", "/low: cannot advance the sequence counter");
    let mut released = zk.json(&format!("cli -q --auth {BOB} export /q"));
    assert_eq!(released.as_object_mut().unwrap().remove("sequenceCounters"), Some(json!({"": 4})));
    assert_eq!(zk.run("cli -q import - /released", &released.to_string()).0, 0);
    for (parent, next) in [("/q", 4), ("/copied", 4), ("/imported", 4), ("/released", 3), ("/low", 1)] {
        zk.ok(&format!("cli -q --auth {BOB} diff -f q.json {parent}"));
        assert_eq!(zk.run(&format!("cli -q create -s {parent}/i-"), "").2, format!("Created {parent}/i-{next:010}\n"));
    }

    let (code, _, refusal) = zk.run("cli -q import - /far", &released.to_string().replace("0000000002", "0900000000"));
    assert!(code == 1 && refusal.contains("-counters all"), "{refusal}");
    zk.fails("cli -q ls /far", "does not exist");
}

#[test]
fn a_backup_reaches_a_plaintext_port_although_the_environment_selects_tls() {
    let zk = Fixture::start();
    let server = zk.server.as_ref().unwrap().address();
    zk.script(&["create /a"]);
    let output = program::command()
        .args(["backup", "data", "copy", &format!("--server={server}")])
        .env("CLIENT_JVMFLAGS", "-Dzookeeper.client.secure=true")
        .current_dir(zk.home.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_backup_of_data_that_is_behind_its_server_fails() {
    let zk = Fixture::start();
    let server = zk.server.as_ref().unwrap().address();
    zk.script(&["create /a"]);
    zk.ok(&format!("backup data old --server {server}"));
    zk.script(&["create /b"]);
    zk.fails(&format!("backup old new --server {server} --metrics-file backup.prom"), "the backup is out of date");
    assert!(!zk.home.path().join("backup.prom").exists());

    zk.fails(&format!("backup old series --server {server} --keep 2"), "the next run removes it");
    zk.ok(&format!("backup data series --server {server} --keep 2"));
    assert_eq!(zk.home.path().join("series").read_dir().unwrap().count(), 1, "only the verified backup is kept");
}

#[test]
fn a_recursive_acl_that_locks_the_session_out_reaches_every_znode() {
    let zk = Fixture::start();
    zk.script(&["create /app", "create /app/a", "create /app/a/b", "setAcl /app/a world:anyone:a"]);

    zk.ok("cli -q setAcl -R /app world:anyone:ra");
    assert!(zk.ok("cli -q getAcl /app/a/b").contains(": ra"));

    zk.ok("cli -q setAcl -R /app world:anyone:a");
    assert!(zk.ok("cli -q getAcl /app/a/b").contains(": a"));
}

#[test]
fn find_deletes_only_old_and_unused_znodes() {
    let zk = Fixture::start();
    zk.script(&[
        "create /l",
        "create /l/leaked",
        "create /l/leaked/x",
        "delete /l/leaked/x",
        "create /l/data x",
        "create /l/busy",
    ]);
    assert_eq!(zk.ok("cli -q find /l -empty -older 1d -delete"), "");
    assert_eq!(zk.run("cli -q find /l -empty -delete", "").0, 1);

    std::thread::sleep(std::time::Duration::from_secs(1));
    zk.script(&["create /l/busy/x", "delete /l/busy/x"]);
    assert_eq!(zk.ok("cli -q find /l -empty -older 1s -delete").trim(), "/l/leaked");
    assert_eq!(zk.ok("cli -q find /l -empty -size +0 -older 0s -delete"), "");
    assert_eq!(zk.ok("cli -q find / -empty -older 0s -delete").trim(), "/l/busy");
    assert_eq!(zk.ok("cli -q ls /l").trim(), "[data]");
}

#[test]
fn a_dry_run_of_find_prints_what_the_deletion_prints() {
    let zk = Fixture::start();
    zk.script(&[
        "create -p /l/a/leaked",
        "create /l/a/too",
        "create /l/data x",
        "create -p /l/kept/x",
        "setAcl /l/kept world:anyone:r",
    ]);
    let tree = zk.ok("cli -q ls -R /");

    let preview = zk.run("cli -q find /l -empty -older 0s -delete -dry-run", "");
    assert_eq!(zk.run("cli -q find /l -empty -older 0s --dry-run -delete", ""), preview);
    assert_eq!(zk.ok("cli -q ls -R /"), tree);

    assert_eq!(zk.run("cli -q find /l -empty -older 0s -delete", ""), preview);
    assert_eq!(preview.0, 1, "one znode is protected");
    assert_eq!(zk.ok("cli -q ls /l/a").trim(), "[]");
}

#[test]
fn setquota_and_status_warn_only_of_a_hard_quota_that_is_not_enforced() {
    let cases = [("", "-n", false), ("", "-N", true), ("", "-B", true), ("enforceQuota=true", "-B", false)];
    for (setting, option, warns) in cases {
        let fixture = Fixture::start_with(setting);
        fixture.ok("cli -q create /a");

        let (code, _, complaint) = fixture.run(&format!("cli -q setquota {option} 5 /a"), "");
        let warnings = [complaint, fixture.ok("status")].map(|text| text.contains("enforceQuota=true"));
        assert_eq!((code, warnings), (0, [warns; 2]), "{setting} {option}");
    }
}

#[test]
fn setquota_finishes_an_interrupted_one() {
    let fixture = Fixture::start();
    for line in ["create /a", "setquota -n 5 /a", "delete /zookeeper/quota/a/zookeeper_stats", "setquota -n 7 /a"] {
        fixture.ok(&format!("cli -q {line}"));
    }
    assert!(fixture.ok("cli -q listquota /a").contains("count=7"));
}
