//! Recovers the golden data directories, which Apache ZooKeeper 3.4 to 3.9 wrote and of which some are damaged.
//! Compares each result, node by node, with the state that Apache ZooKeeper loads. [`BY_DESIGN`] lists the intended
//! differences.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use flate2::read::GzDecoder;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::naive_tree::{self, NaiveTree};
use crate::disk::*;
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::records::StatPersisted;

/// The cases in which recovery intentionally differs from Apache ZooKeeper, with the outcome and the reason.
const BY_DESIGN: &[(&str, Instead, &str)] = &[
    (
        "kinds-digest-off-default-reader",
        Instead::Loads,
        "Apache ZooKeeper reads the sections after the nodes by its own settings and refuses a snapshot written with others; \
         here the number of bytes left shows which sections there are",
    ),
    (
        "log-trunc-header8",
        Instead::Loads,
        "Apache ZooKeeper refuses a last log that is shorter than its header; it cannot hold a transaction, and is removed here",
    ),
    (
        "log-torn-mid",
        Instead::Refuses("good records follow"),
        "Apache ZooKeeper ends the file at the torn record and silently loses the ten valid ones after it",
    ),
    (
        "log-zero-mid",
        Instead::Refuses("good records follow"),
        "the same for a record overwritten with zeros, which is less than a sector and so no power cut",
    ),
    (
        "log-flip-len-small",
        Instead::Refuses("good records follow"),
        "the same for a wrong length, after which no end marker is found",
    ),
    (
        "log-prefix-lost",
        Instead::Refuses("in between are missing"),
        "Apache ZooKeeper ignores transactions that are missing after the snapshot and only logs that digests differ",
    ),
    (
        "kinds-digest-off",
        Instead::LoadsButDigest,
        "the digest in the expectation is 0, because the feature was off in the server that produced it",
    ),
];

#[derive(Clone, Copy, PartialEq)]
enum Instead {
    Loads,
    LoadsButDigest,
    Refuses(&'static str),
}

fn golden_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compat-tests/golden")
}

fn unzip(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    GzDecoder::new(std::fs::File::open(path).unwrap()).read_to_end(&mut bytes).unwrap();
    bytes
}

/// The names of all cases.
fn cases() -> Vec<String> {
    let names = std::fs::read_dir(golden_dir()).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut cases: Vec<_> = names.filter_map(|name| Some(name.strip_suffix(".tar.gz")?.to_owned())).collect();
    cases.sort();
    cases
}

/// Unpacks a case onto a new simulated disk, and returns it with its options and expected result.
pub(crate) fn case(name: &str) -> (SimDisk, Dirs, RecoverOptions, Value) {
    let disk = SimDisk::new(0);
    let mut archive = tar::Archive::new(std::io::Cursor::new(unzip(&golden_dir().join(format!("{name}.tar.gz")))));
    let mut data_log_dir = None;
    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        let path = Path::new("/").join(entry.path().unwrap());
        if path.starts_with("/datalog") {
            data_log_dir = Some(Path::new("/datalog"));
        }
        if entry.header().entry_type().is_file() {
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            disk.install(&path, content);
        }
    }
    let expected: Value = serde_json::from_slice(&unzip(&golden_dir().join(format!("{name}.json.gz")))).unwrap();
    let is = |key: &str, value: &str| expected["startProps"][format!("zookeeper.{key}")] == value;
    let options = RecoverOptions {
        autocreate_db: !is("db.autocreate", "false"),
        trust_empty: is("snapshot.trust.empty", "true"),
        ..RecoverOptions::default()
    };
    (disk, Dirs::new(Path::new("/data"), data_log_dir), options, expected)
}

fn hex(number: i64) -> String {
    format!("{number:#x}")
}

/// A znode, with the fields that the expected results contain.
pub(crate) struct DumpNode {
    pub data: Option<Vec<u8>>,
    /// `None` if the ACL is unknown.
    pub acl: Option<Vec<Acl>>,
    pub stat: StatPersisted,
    pub children: i32,
}

/// A restored state in a form that is independent of the tree implementation.
pub(crate) struct Dump {
    /// The nodes by path. The root has the empty path.
    pub nodes: BTreeMap<String, DumpNode>,
    pub sessions: BTreeMap<i64, i32>,
    pub ephemerals: BTreeMap<i64, BTreeSet<String>>,
    pub containers: BTreeSet<String>,
    pub ttls: BTreeSet<String>,
    pub digest: u64,
    /// The number of digest mismatches. `None` unless every digest was compared.
    pub mismatches: Option<u64>,
}

impl Dump {
    /// The state in the JSON format of the expected results.
    pub(crate) fn describe(&self) -> Value {
        let nodes = self.nodes.iter().map(|(path, node)| {
            let data = match &node.data {
                None => Value::Null,
                Some(data) if data.len() <= 4096 => json!(BASE64.encode(data)),
                Some(data) => {
                    let sum: String = Sha256::digest(data).iter().map(|byte| format!("{byte:02x}")).collect();
                    json!({"len": data.len(), "sha256": sum})
                }
            };
            let acl = node.acl.as_ref().unwrap_or_else(|| panic!("the ACL of {path} is not known"));
            let acl: Vec<_> = acl.iter().map(|acl| json!([acl.perms, acl.id.scheme, acl.id.id])).collect();
            let stat = &node.stat;
            let owner = stat.ephemeral_owner;
            let seen_owner = if self.containers.contains(path) || self.ttls.contains(path) { 0 } else { owner };
            let path = if path.is_empty() { "/" } else { path };
            json!({
                "path": path, "data": data, "acl": acl,
                "czxid": hex(stat.czxid), "mzxid": hex(stat.mzxid), "ctime": stat.ctime, "mtime": stat.mtime,
                "version": stat.version, "cversionRaw": stat.cversion,
                "cversion": stat.cversion.wrapping_mul(2).wrapping_sub(node.children), "aversion": stat.aversion,
                "ephemeralOwnerRaw": hex(owner), "ephemeralOwner": hex(seen_owner),
                "pzxid": hex(stat.pzxid), "numChildren": node.children,
            })
        });
        let nodes: BTreeMap<_, _> = nodes.map(|node| (node["path"].as_str().unwrap().to_owned(), node)).collect();
        let sessions: BTreeMap<_, _> = self.sessions.iter().map(|(id, timeout)| (hex(*id), json!(timeout))).collect();
        let ephemerals: BTreeMap<_, _> = self.ephemerals.iter().map(|(id, paths)| (hex(*id), json!(paths))).collect();
        json!({
            "nodes": nodes, "sessions": sessions, "ephemerals": ephemerals, "treeDigest": format!("{:#x}", self.digest),
            "containers": self.containers, "ttls": self.ttls,
        })
    }
}

/// Dumps the reference model.
pub(crate) fn dump_naive(tree: &NaiveTree) -> Dump {
    let node = |(path, node): (&String, &naive_tree::Node)| {
        let children = tree.children[path].len() as i32;
        (path.clone(), DumpNode { data: node.data.clone(), acl: node.acl.clone(), stat: node.stat, children })
    };
    let owned = |wanted: &dyn Fn(i64) -> bool| -> BTreeSet<String> {
        tree.nodes.iter().filter(|(_, node)| wanted(node.stat.ephemeral_owner)).map(|(path, _)| path.clone()).collect()
    };
    Dump {
        nodes: tree.nodes.iter().map(node).collect(),
        sessions: tree.sessions.clone(),
        ephemerals: tree.ephemerals(),
        containers: owned(&|owner| owner == i64::MIN),
        ttls: owned(&|owner| tree.is_ttl(owner)),
        digest: tree.digest(),
        mismatches: (tree.compare_every == 1).then_some(tree.mismatches),
    }
}

/// Describes each difference between the expected and the recovered state.
fn differences(expected: &Value, dump: &Dump, recovered: &Recovered) -> Vec<String> {
    let found = dump.describe();
    let mut out = Vec::new();
    let mut compare = |what: &str, expected: &Value, found: &Value| {
        if expected != found {
            out.push(format!("{what}: expected {expected}, found {found}"));
        }
    };
    let nodes: BTreeMap<_, _> =
        expected["nodes"].as_array().unwrap().iter().map(|node| (node["path"].as_str().unwrap(), node)).collect();
    for (path, node) in &nodes {
        compare(path, node, &found["nodes"][path]);
    }
    for (path, node) in found["nodes"].as_object().unwrap() {
        if !nodes.contains_key(path.as_str()) {
            compare(path, &Value::Null, node);
        }
    }
    for what in ["sessions", "ephemerals", "containers", "ttls", "treeDigest"] {
        compare(what, &expected[what], &found[what]);
    }
    compare("last zxid", &expected["lastProcessedZxid"], &json!(hex(recovered.last_zxid.0)));
    // For a new database, Apache ZooKeeper reports the snapshot that it writes at startup.
    let used = match (&recovered.snapshot, recovered.fresh) {
        (Some((name, _)), _) => Some(name.zxid),
        (None, Fresh::Initialize) => Some(Zxid::ZERO),
        (None, _) => None,
    };
    compare("snapshot", &expected["snapshotZxidUsed"], &json!(used.map(|zxid| hex(zxid.0))));
    if let Some(mismatches) = dump.mismatches {
        compare("digest mismatches", &expected["digestMismatches"], &json!(mismatches));
    }
    out
}

/// Recovers every case into a state from `empty`, whose argument is true for a large case, and compares its `dump` with
/// the expected result. Panics with the first differences of each case.
pub(crate) fn check_all<R: Restore>(
    empty: impl Fn(bool) -> R,
    dump: impl Fn(R) -> Dump,
    adjust: impl Fn(&str, &mut Value),
) {
    let mut wrong = Vec::new();
    let cases = cases();
    assert_eq!(cases.len(), 93);
    for name in &cases {
        let (disk, dirs, options, mut expected) = case(name);
        adjust(name, &mut expected);
        let by_design = BY_DESIGN.iter().find(|(case, _, _)| case == name).map(|(_, instead, _)| *instead);
        let large = expected["nodes"].as_array().is_some_and(|nodes| nodes.len() > 1500);
        let mut state = empty(large);
        let result = recover(&disk, &dirs, &options, &mut state);
        match (&result, by_design) {
            (Err(error), Some(Instead::Refuses(why))) => {
                assert_eq!(expected["loads"], true, "{name} no longer differs");
                assert!(error.to_string().contains(why), "{name}: {error}");
            }
            (Err(_), None) if expected["loads"] == false => {}
            (Err(error), _) => wrong.push(format!("{name}: refused: {error}")),
            (Ok(_), Some(Instead::Loads)) => assert_eq!(expected["loads"], false),
            (Ok(_), _) if expected["loads"] == false => {
                wrong.push(format!("{name}: loaded, but Apache ZooKeeper refuses: {}", expected["refusal"]));
            }
            (Ok(recovered), _) => {
                let mut found = differences(&expected, &dump(state), recovered);
                if by_design == Some(Instead::LoadsButDigest) {
                    found.retain(|difference| !difference.starts_with("treeDigest"));
                }
                wrong.extend(found.into_iter().take(5).map(|difference| format!("{name}: {difference}")));
            }
        }
    }
    assert!(wrong.is_empty(), "{} differences\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn golden_directories_load_as_in_apache_zookeeper() {
    check_all(|large| NaiveTree::new(if large { 200 } else { 1 }), |tree| dump_naive(&tree), |_, _| {});
}

#[test]
fn errors_name_the_file_and_the_remedy() {
    let refusal = |name: &str| {
        let (disk, dirs, options, _) = case(name);
        recover(&disk, &dirs, &options, &mut NaiveTree::new(1)).unwrap_err()
    };
    for (name, code, phrases) in [
        ("swapped-datalogdir", 3, ["/datalog/version-2", "swapped"]),
        ("log-flip-body-mid", 1, ["log.4c: offset 1130", "checksum"]),
        ("log-len-minus1", 1, ["log.4c: offset 1130", "length -1"]),
        ("log-flip-magic", 1, ["log.4c", "not a transaction log"]),
        ("log-empty-middle", 1, ["log.25", "empty"]),
        ("log-missing-middle", 1, ["log.4c", "0x4c follows 0x24"]),
        ("log-torn-mid", 1, ["log.4c: offset 1130", ACCEPT_DAMAGE]),
        ("snap-all-bad", 1, ["snapshot.4a", "backup"]),
        ("snap-none", 1, ["from 0x1 on", "snapshot.trust.empty"]),
    ] {
        let error = refusal(name);
        assert_eq!(error.exit_code(), code, "{name}");
        for phrase in phrases {
            assert!(error.to_string().contains(phrase), "{name}: {error} lacks {phrase:?}");
        }
    }
}

#[test]
fn accepted_damage_loads_as_in_apache_zookeeper() {
    for name in ["log-torn-mid", "log-zero-mid", "log-flip-len-small", "log-prefix-lost"] {
        let (disk, dirs, mut options, expected) = case(name);
        options.read.accept_damage = true;
        let mut tree = NaiveTree::new(1);
        let recovered = recover(&disk, &dirs, &options, &mut tree).unwrap();
        assert_eq!(differences(&expected, &dump_naive(&tree), &recovered), Vec::<String>::new(), "{name}");
        assert_eq!(recovered.ends.len(), 1, "{name}: the loss is reported");
        assert!(!recovered.ends[0].unsynced, "{name}");
    }
}

/// Apache ZooKeeper fails on such a log even if a later log follows it, so the damage must be removed.
#[test]
fn accepted_damage_is_cut_off_and_kept_aside() {
    for name in ["log-flip-body-mid", "log-flip-body-last", "log-flip-crc", "log-flip-len-huge", "log-len-minus1"] {
        let (disk, dirs, mut options, _) = case(name);
        let damaged = disk.content(&dirs.logs.join("log.4c"));
        options.read.accept_damage = true;
        let accepted = recover(&disk, &dirs, &options, &mut NaiveTree::new(1)).unwrap();
        assert_eq!(accepted.ends.len(), 1, "{name}");
        options.read.accept_damage = false;
        let after = recover(&disk, &dirs, &options, &mut NaiveTree::new(1)).expect(name);
        assert_eq!((after.last_zxid, after.ends.len()), (accepted.last_zxid, 0), "{name}");
        assert_eq!(disk.content(&dirs.logs.join("given-up-log.4c")), damaged, "{name}");
    }
}
