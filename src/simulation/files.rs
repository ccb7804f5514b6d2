//! Holds what a start makes of a server's files against what the simulator knows: at each start, between terms, and in the end.

use super::check::{dump, empty_tree};
use super::process::Process;
use super::world::World;
use crate::config::{Config, Ensemble};
use crate::state::engine::Replay;
use crate::state::tree::Tree;
use crate::storage::{self, Storage};
use crate::store::{self, Dirs, Disk, Epochs, LogReader, ReadOptions, RecoverOptions, SimDisk, StoreError};
use crate::wire::proto::Zxid;
use bytes::Bytes;

/// What a start found, as the checks need it.
pub struct Loaded {
    pub tree: Tree,
    pub last: Zxid,
    /// The snapshot that was read, and whether a SNAP sync installed it.
    pub base: Zxid,
    pub copied: bool,
    /// The transactions that were replayed.
    pub records: Vec<(Zxid, Bytes)>,
}

/// The default settings of a member of an ensemble.
pub fn member_config() -> Config {
    let mut config = Config::default();
    config.more.ensemble = Ensemble::parse_text("server.1=a:1:2\nserver.2=b:1:2", true, false).expect("it is valid");
    config
}

/// Reads the transactions that a load has replayed once more.
pub fn inspect(disk: &SimDisk, dirs: &Dirs, loaded: storage::Loaded) -> Result<Loaded, StoreError> {
    let snapshot = loaded.recovered.snapshot;
    let copied = snapshot.as_ref().is_some_and(|(_, summary)| summary.last_zxid.is_none());
    let base = snapshot.map_or(Zxid::ZERO, |(name, _)| name.zxid);
    let mut reader = LogReader::open(disk, dirs, base.next(), Some(base), ReadOptions::default())?;
    let mut records = Vec::new();
    while let Some(record) = reader.next_record()? {
        records.push((record.zxid, Bytes::copy_from_slice(record.body)));
    }
    Ok(Loaded { tree: loaded.tree, last: loaded.recovered.last_zxid, base, copied, records })
}

/// What a start would find on a fork of a server's disk.
pub fn load(disk: &SimDisk, dirs: &Dirs) -> Result<Loaded, StoreError> {
    inspect(disk, dirs, Storage::new(disk.clone(), &member_config(), || 0).in_dirs(dirs.clone()).load()?)
}

impl World {
    /// D5, D6, D7 and that nothing that was durable is gone.
    pub fn check_start(&mut self, n: usize, loaded: &Loaded, epochs: Epochs) {
        let node = &mut self.nodes[n];
        if epochs.accepted < node.accepted || epochs.current < node.current {
            let (accepted, current) = (node.accepted, node.current);
            self.check.fail(format!("D6: server {} had epochs {accepted}, {current} and has {epochs:?}", n + 1));
            return;
        }
        (node.accepted, node.current) = (epochs.accepted, epochs.current);
        if loaded.last < node.durable {
            let durable = node.durable;
            self.check.fail(format!("D1: server {} had {durable} on disk and has {}", n + 1, loaded.last));
            return;
        }
        node.durable = loaded.last;
        let mut before = loaded.base;
        for (zxid, _) in &loaded.records {
            if !zxid.follows(before) {
                return self.check.fail(format!("D7: the log of server {} goes from {before} to {zxid}", n + 1));
            }
            before = *zxid;
        }
        if let Some((zxid, end)) = node.installing.take()
            && zxid == loaded.base
        {
            node.fuzzy_until = end.fuzzy_until;
            node.ghost = end.history;
        }
        node.ghost.retain(|(zxid, _)| *zxid <= loaded.base);
        node.ghost.extend(loaded.records.iter().cloned());
        let whole_at = node.fuzzy_until;
        if loaded.copied
            && !node.leftovers
            && loaded.last < whole_at
            && matches!(store::is_incomplete(&node.disk, &node.dirs), Ok(false))
        {
            let last = loaded.last;
            return self
                .check
                .fail(format!("ATOMIC: server {} takes its copy for whole at {last}, not {whole_at}", n + 1));
        }
        // The logs of the next epoch would fit behind an older snapshot that ends earlier. The start of an epoch is nobody's transaction.
        let before = without_newest(&node.disk, &node.dirs).filter(|_| loaded.last.counter() != 0 && !node.leftovers);
        if let Some(Ok(older)) = before.map(|disk| load(&disk, &node.dirs))
            && older.last != loaded.last
        {
            let (older, last) = (older.last, loaded.last);
            self.check.fail(format!("D8: the snapshots of server {} lead to {last} and to {older}", n + 1));
        }
    }

    /// D8: what a start would find is what is in memory.
    pub fn compare_with_disk(&mut self, n: usize, p: &Process, last: Zxid) {
        let (disk, dirs) = (self.nodes[n].disk.clone(), self.nodes[n].dirs.clone());
        let mut replay = Replay::new(empty_tree());
        let Ok(found) = store::examine(&disk, &dirs, &RecoverOptions::default(), &mut replay) else { return };
        if found.last_zxid != last && last.counter() != 0 {
            let on_disk = found.last_zxid;
            return self.check.fail(format!("D8: server {} is at {last} in memory and at {on_disk} on disk", n + 1));
        }
        if let Some(zxid) = replay.diverged_at().filter(|_| matches!(store::is_incomplete(&disk, &dirs), Ok(false))) {
            return self
                .check
                .fail(format!("D11: server {} would refuse its files for a digest mismatch at {zxid}", n + 1));
        }
        replay.tree.restore_done();
        if let Some(odd) = difference(&dump(&p.tree), &dump(&replay.tree)) {
            self.check.fail(format!("D8: server {} at {last} has another tree on disk than in memory: {odd}", n + 1));
        }
        self.compared += 1;
    }

    /// The trees of all servers are one, in memory and on disk.
    pub fn compare_all(&mut self) {
        let expected = dump(&self.check.tree);
        for n in 0..self.nodes.len() {
            let Some(p) = &self.nodes[n].process else { continue };
            let (active, newest) = (p.membership.active(), self.check.configuration());
            if !active.is_same(newest) || p.membership.is_pending() {
                return self.check.fail(format!(
                    "in the end server {} has the configuration {active}, and {newest} is in force",
                    n + 1
                ));
            }
            let found = dump(&p.tree);
            if let Some(odd) = difference(&expected, &found) {
                return self.check.fail(format!("D11: in the end server {} has another tree: {odd}", n + 1));
            }
            let last = self.check.last();
            // What every start would find, also if the newest snapshot were gone.
            let mut disk = self.nodes[n].disk.fork();
            let dirs = self.nodes[n].dirs.clone();
            for older in 0..3 {
                let loaded = match load(&disk, &dirs) {
                    Ok(loaded) => loaded,
                    Err(error) if older == 0 => {
                        return self.check.fail(format!("D8: server {} would not start: {error}", n + 1));
                    }
                    // Without the newest snapshot there may be no unbroken way, and then it says so.
                    Err(_) => break,
                };
                let found = dump(&loaded.tree);
                if let Some(odd) = difference(&expected, &found) {
                    return self.check.fail(format!(
                        "D8: server {} would start at {} with another tree ({older} snapshots taken away): {odd}",
                        n + 1,
                        loaded.last
                    ));
                }
                if loaded.last < last {
                    return self.check.fail(format!("D8: server {} would start at {} of {last}", n + 1, loaded.last));
                }
                let Some(rest) = without_newest(&disk, &dirs).filter(|_| !self.nodes[n].leftovers) else { break };
                disk = rest;
            }
        }
    }
}

/// Another disk, which has lost the newest snapshot, if there is an older one.
fn without_newest(disk: &SimDisk, dirs: &Dirs) -> Option<SimDisk> {
    let snapshots = dirs.list_snapshots(disk).ok()?;
    let [newest, _, ..] = snapshots.as_slice() else { return None };
    let rest = disk.fork();
    rest.remove(&dirs.snapshots.join(&newest.name)).ok()?;
    Some(rest)
}

fn difference(expected: &[String], found: &[String]) -> Option<String> {
    if expected == found {
        return None;
    }
    let lacks = expected.iter().find(|line| !found.contains(line));
    let has = found.iter().find(|line| !expected.contains(line));
    Some(format!("lacks {lacks:?}, has {has:?}"))
}
