//! Faults that Zab does not provide for: a member's files are damaged, lost or replaced, or its operator starts it with
//! the wrong server list. `check::healing` says what must come of them.

use super::check::{Files, Loss};
use super::clients::Write;
use super::coverage::Fault;
use super::driver::{Death, Process, Shared, Task};
use super::ensemble::{Part, members, read_config};
use super::plan::{CONFIG_FILE, GROWN_VOTERS};
use super::world::{Event, World};
use crate::consensus::membership::startup::{Refusal, effective_config};
use crate::consensus::zab::ServerId;
use crate::disk::markers::{DATA_LOST, STATE};
use crate::disk::procedures::{LogEntry, Storage};
use crate::disk::{self, Disk, EpochFile, INCOMPLETE, SUPERSEDED, SimDisk, WATERMARK};
use crate::member::{Input, Member, Output, Recovered, Stall};
use crate::reactor::{Submission, Wanted};
use crate::state::engine::{ConnectionKey, Rules};
use crate::wire::proto::Zxid;
use crate::wire::proto::path::CONFIG;
use crate::wire::proto::session::first_id;
use crate::wire::proto::txn::CreateKind;
use std::path::{Path, PathBuf};

const SECTOR: usize = 512;
/// A node that clients write and never read.
const UNREAD_NODE: &str = "/private";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Accident {
    BitFlip,
    ZeroedSector,
    LostFile,
    Wipe,
    Rollback,
    StandaloneRun,
}

impl Accident {
    pub const ALL: [Accident; 6] = {
        use Accident::*;
        [BitFlip, ZeroedSector, LostFile, Wipe, Rollback, StandaloneRun]
    };
}

/// Whole files with their paths.
type Contents = Vec<(PathBuf, Vec<u8>)>;

/// A member's data directories at one instant, as a snapshot of the volume has them.
pub struct OldCopy(Contents, Files);

fn paths_in(disk: &SimDisk, dir: &Path) -> Vec<PathBuf> {
    disk.list(dir).unwrap_or_default().iter().map(|name| dir.join(name)).collect()
}

fn read_all(disk: &SimDisk, paths: Vec<PathBuf>) -> Contents {
    paths.into_iter().filter_map(|path| disk.content(&path).map(|bytes| (path, bytes))).collect()
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

impl World {
    /// The next accident of the plan happens, if a member may have it.
    pub fn cause_accident(&mut self) {
        let (accident, mut n) = (self.plan.accidents[0], self.victim());
        if accident == Accident::Rollback && self.nodes[n].old_copy.is_none() {
            n = self.nodes.iter().position(|node| node.old_copy.is_some()).unwrap_or(n);
        }
        let may_be_harmed = !self.nodes[n].is_off && (self.plan.harms_majority || self.is_dispensable(n));
        let has_happened = may_be_harmed
            && match accident {
                Accident::Wipe => self.wipe_disk(n),
                Accident::Rollback => self.roll_back(n),
                Accident::StandaloneRun => self.run_standalone(n),
                _ => self.damage_file(n, accident),
            };
        self.plan.accidents.rotate_left(1);
        let n = self.index(self.nodes.len());
        let node = &self.nodes[n];
        // A start refuses data with a reconfiguration that the configuration files have withdrawn since.
        let is_settled = node.process.as_ref().and_then(|p| p.membership.as_ref()).is_some_and(|it| !it.is_pending());
        if is_settled
            && node.files.harm.is_none()
            && node.files.has_served
            && (node.old_copy.is_none() || self.chance(0.1))
        {
            let node = &self.nodes[n];
            self.nodes[n].old_copy = Some(OldCopy(read_all(&node.disk, self.data_paths(n)), node.files.clone()));
        }
        self.within(1, if has_happened { self.plan.accident_pause_ms } else { 200 }, Event::Accident);
    }

    fn data_paths(&self, n: usize) -> Vec<PathBuf> {
        let (disk, dirs) = (&self.nodes[n].disk, self.nodes[n].storage.dirs());
        let logs = if dirs.logs == dirs.snapshots { Vec::new() } else { paths_in(disk, &dirs.logs) };
        [paths_in(disk, &dirs.snapshots), logs].concat()
    }

    fn stop(&mut self, n: usize) {
        let death = if self.chance(0.7) { Death::Kill } else { Death::PowerCut };
        self.kill(n, death);
        self.nodes[n].disk.burn_fuse(u64::MAX);
    }

    /// Gives a stopped member a new disk with its configuration and this data.
    fn replace_disk(&mut self, n: usize, data: Contents) {
        let disk = SimDisk::new(self.index(usize::MAX) as u64);
        let node = &mut self.nodes[n];
        let config = read_all(&node.disk, paths_in(&node.disk, Path::new(CONFIG_FILE).parent().expect("a directory")));
        config.into_iter().chain(data).for_each(|(path, bytes)| disk.install(&path, bytes));
        node.storage = Storage::new(disk.clone(), node.storage.config(), || 0);
        node.disk = disk;
    }

    /// Wipes the disks of a member, or only a separate one for its logs.
    fn wipe_disk(&mut self, n: usize) -> bool {
        let dirs = self.nodes[n].storage.dirs().clone();
        self.count(Fault::Wipe);
        if dirs.logs == dirs.snapshots || self.chance(0.7) {
            self.wipe(n);
            return true;
        }
        self.stop(n);
        self.note(n, "loses the disk of its logs", 0, 0);
        self.replace_disk(n, read_all(&self.nodes[n].disk, paths_in(&self.nodes[n].disk, &dirs.snapshots)));
        self.nodes[n].files.suffer(Loss::Damage);
        true
    }

    pub fn wipe(&mut self, n: usize) {
        self.stop(n);
        self.note(n, "is wiped", 0, 0);
        self.replace_disk(n, Vec::new());
        self.nodes[n].files.replace(Files::default(), Loss::Wipe);
    }

    fn roll_back(&mut self, n: usize) -> bool {
        let Some(OldCopy(data, files)) = self.nodes[n].old_copy.take() else { return false };
        self.stop(n);
        self.count(Fault::Rollback);
        self.note(n, "is rolled back to", files.durable.0, files.current_epoch);
        self.replace_disk(n, data);
        let node = &mut self.nodes[n];
        node.storage.dirs().open(&node.disk, true).expect("a disk without faults");
        node.files.replace(files, Loss::Rollback);
        true
    }

    /// Damages any file of a stopped member, or a snapshot or closed log of a running one.
    fn damage_file(&mut self, n: usize, accident: Accident) -> bool {
        let keeps_running = self.nodes[n].process.is_some() && self.chance(0.25);
        if !keeps_running {
            self.stop(n);
        }
        let Some(path) = self.choose_file(n, keeps_running) else { return false };
        let disk = self.nodes[n].disk.clone();
        let mut bytes = disk.content(&path).expect("just listed");
        // A log ends in preallocated zeros.
        let Some(at) = bytes.iter().rposition(|byte| *byte != 0).map(|last| self.index(last + 1)) else { return false };
        let (fault, damaged) = match accident {
            Accident::BitFlip => {
                bytes[at] ^= 1 << self.index(8);
                (Fault::BitFlip, Some(bytes))
            }
            Accident::ZeroedSector => {
                bytes.chunks_mut(SECTOR).nth(at / SECTOR).expect("within the file").fill(0);
                (Fault::ZeroedSector, Some(bytes))
            }
            _ => (Fault::LostFile, None),
        };
        if self.is_undetectable(n, &path, damaged.as_deref()) {
            return false;
        }
        self.count(fault);
        self.nodes[n].files.has_lost_watermark |= name_of(&path) == WATERMARK;
        self.say(n, format_args!("{accident:?} in {} at {at}", path.display()));
        self.note(n, "has a file damaged", accident as i64, keeps_running.into());
        if keeps_running {
            disk.burn_fuse(u64::MAX);
            match damaged {
                Some(bytes) => disk.install(&path, bytes),
                None => disk.remove(&path).expect("just listed"),
            }
            self.nodes[n].files.is_damaged = true;
        } else {
            let mut data = read_all(&disk, self.data_paths(n));
            data.retain(|(other, _)| *other != path);
            data.extend(damaged.map(|bytes| (path, bytes)));
            self.replace_disk(n, data);
            let node = &mut self.nodes[n];
            if disk.is_dir(&node.storage.dirs().logs) {
                node.storage.dirs().open(&node.disk, true).expect("a disk without faults");
            }
            node.files.suffer(Loss::Damage);
        }
        true
    }

    /// Prefers the newest log and the newest snapshot, because a start reads them.
    fn choose_file(&mut self, n: usize, is_running: bool) -> Option<PathBuf> {
        let (disk, dirs) = (&self.nodes[n].disk, self.nodes[n].storage.dirs());
        let log = dirs.list_logs(disk).ok()?.last().map(|log| dirs.logs.join(&log.name));
        let snapshot = dirs.list_snapshots(disk).ok()?.first().map(|snapshot| dirs.snapshots.join(&snapshot.name));
        let mut paths = self.data_paths(n);
        paths.retain(|path| !name_of(path).starts_with(SUPERSEDED) && !name_of(path).ends_with(".tmp"));
        let is_data = |path: &PathBuf| name_of(path).starts_with("log.") || name_of(path).starts_with("snapshot.");
        match self.index(10) {
            0..3 if !is_running => return log,
            3..5 => return snapshot,
            5..8 if !is_running => paths.retain(|path| !is_data(path)),
            _ => paths.retain(|path| is_data(path) && Some(path) != log.as_ref()),
        }
        (!paths.is_empty()).then(|| paths.swap_remove(self.index(paths.len())))
    }

    /// Whether the damage leaves a directory that Apache ZooKeeper could have written, and so cannot be noticed.
    fn is_undetectable(&self, n: usize, path: &Path, damaged: Option<&[u8]>) -> bool {
        let node = &self.nodes[n];
        let Some(bytes) = damaged else {
            // It alone tells of a standalone run, of an earlier server list, and that there were epoch files.
            let state = node.storage.markers().state;
            let records_standalone = state.as_ref().is_some_and(|it| it.standalone_after.is_some());
            let is_needed = self.plan.grows || records_standalone;
            let lacks = |file| matches!(disk::read_epoch(&node.disk, node.storage.dirs(), file), Ok(None));
            return match name_of(path) {
                INCOMPLETE => true,
                // Once `memberState` is damaged, only the evidence of that damage keeps standalone writes out.
                STATE | DATA_LOST if node.files.has_standalone_writes && !records_standalone => true,
                STATE => is_needed || lacks(EpochFile::Accepted) || lacks(EpochFile::Current),
                name if name.ends_with("Epoch") => state.is_none(),
                // After a Java server's SNAP sync, it alone shows that the older logs do not lead up to the newer ones.
                name => name.starts_with("snapshot.") && node.files.has_leftovers,
            };
        };
        let copy = node.disk.fork();
        copy.install(path, bytes.to_vec());
        let epoch = |file| disk::read_epoch(&copy, node.storage.dirs(), file).ok().flatten();
        match (name_of(path), epoch(EpochFile::Accepted), epoch(EpochFile::Current)) {
            ("acceptedEpoch", Some(accepted), current) => current.is_none_or(|current| accepted >= current),
            ("currentEpoch", Some(accepted), Some(current)) => accepted >= current,
            (INCOMPLETE, ..) => !disk::is_incomplete(&copy, node.storage.dirs()).unwrap_or(true),
            _ => false,
        }
    }

    /// The operator starts a standalone server on the data of a member, and a client writes to it. On a directory that
    /// has never been a member's, that would be the migration of a standalone server.
    fn run_standalone(&mut self, n: usize) -> bool {
        self.stop(n);
        let node = &self.nodes[n];
        let is_member = matches!(disk::read_epoch(&node.disk, node.storage.dirs(), EpochFile::Current), Ok(Some(1..)));
        if !is_member || node.files.is_damaged && node.files.harm.is_some() {
            return false;
        }
        self.nodes[n].disk.set_faults(Default::default());
        let has_run = self.write_standalone(n).is_ok();
        self.nodes[n].disk.orphan_files();
        has_run
    }

    fn write_standalone(&mut self, n: usize) -> Result<(), Refusal> {
        let (disk, me) = (self.nodes[n].disk.clone(), n as ServerId + 1);
        let config = self.plan.standalone_config(me);
        let storage = Storage::new(disk.clone(), &config, || 0);
        storage.open(|_| Ok(()))?;
        self.check_watermark(n);
        let dirs = storage.dirs();
        let has_no_data = dirs.list_snapshots(&disk)?.is_empty() && dirs.list_logs(&disk)?.is_empty();
        let mut loaded = storage.load()?;
        let files = &mut self.nodes[n].files;
        if has_no_data && files.is_damaged {
            // A standalone server then creates a new database. The member must still distrust that one.
            files.suffer(Loss::Damage);
            files.durable = Zxid::ZERO;
        }
        self.check_loaded(n, &loaded);
        self.nodes[n].files.suffer(Loss::StandaloneRun);
        effective_config(&disk, &config, storage.dirs(), loaded.tree.get(CONFIG).and_then(|node| node.data()))?;
        storage.finish_start(&mut loaded)?;
        self.count(Fault::StandaloneRun);
        self.note(n, "runs standalone at", loaded.tree.zxid().0, 0);
        let now = Stall::default().now(1_000, self.wall_clock(n));
        let rules = Rules { member: None, reconfig: false, ..self.plan.rules(me) };
        let (tree, markers) = (&mut loaded.tree, Default::default());
        let recovered = Recovered { tree, rules, membership: None, is_partial: false, loss: None, markers };
        let mut member = Member::new(self.plan.settings.clone(), recovered, 0, now);
        let (shared, mut outputs) = (Shared::new(loaded.tree, self.plan.settings.reactors), Vec::new());
        let (session, connection) = (first_id(1, now.wall_ms as u64), ConnectionKey { reactor: 0, number: 1 });
        let write = |xid| {
            let mut body = Vec::new();
            let op = Write::create(format!("/standalone{xid}"), "".into(), CreateKind::Persistent).encode(0, &mut body);
            Wanted::Write { session, xid, op, body: body.into(), identities: [].into(), reads: Vec::new() }
        };
        let requests =
            [Wanted::NewSession { timeout_ms: 1_000 }].into_iter().chain((1..self.range(1, 30) as i32).map(write));
        let (mut log, mut last) = (storage.open_log(self.plan.log, 0, 0), Zxid::ZERO);
        member.handle(now, Input::Start, &shared, &mut outputs);
        for what in requests {
            let submissions = vec![Submission { connection, what }];
            member.handle(now, Input::Requests { generation: 0, since_us: 0, submissions }, &shared, &mut outputs);
            for output in std::mem::take(&mut outputs) {
                let Output::Append { zxid, record, since_us } = output else { continue };
                self.nodes[n].files.transactions.push((zxid, record.clone()));
                self.nodes[n].files.has_standalone_writes = true;
                log.write(&[LogEntry { zxid, record, since_us }], |group| last = group.last)?;
            }
            member.handle(now, Input::Logged(last), &shared, &mut outputs);
        }
        if self.chance(0.5) {
            storage.write_snapshot(&*shared.tree.borrow(), false)?;
        }
        Ok(())
    }

    /// One more server is started, or restarted, with a list of five voters in place of three. The first step waits until
    /// the three have been members: three servers without data would rightly found a new ensemble.
    pub fn grow(&mut self) {
        let lines = members(&[Part::Votes; GROWN_VOTERS], false);
        let has_old_list = |n: &usize| {
            let config = read_config(&self.plan, &self.nodes[*n].disk, *n as ServerId + 1);
            self.nodes[*n].is_off || config.is_ok_and(|config| config.more.ensemble.voters().count() < GROWN_VOTERS)
        };
        let remaining = Vec::from_iter((0..GROWN_VOTERS).filter(has_old_list));
        let have_joined = self.nodes[..self.plan.voters].iter().all(|node| node.files.has_served);
        if remaining.is_empty() {
            return;
        } else if have_joined || remaining.len() < GROWN_VOTERS {
            // As a rule the new servers come first, as in a StatefulSet.
            let at = if self.chance(0.6) { remaining.len() - 1 } else { self.index(remaining.len()) };
            let n = remaining[at];
            self.count(Fault::ServerListChanged);
            self.note(n, "gets five server lines", 0, 0);
            self.stop(n);
            self.nodes[n].disk.install(Path::new(CONFIG_FILE), lines.into());
            self.switch_on(n);
        }
        self.within(1, if self.is_calm { 200 } else { self.plan.accident_pause_ms }, Event::Grow);
    }

    pub fn switch_on(&mut self, n: usize) {
        if std::mem::take(&mut self.nodes[n].is_off) {
            self.within(0, 100, Event::Boot(n));
        }
    }

    /// Corrupts the tree of a learner, or that of the next leader. A leader computes its digests from the tree that it had
    /// when it began to serve.
    pub fn cause_divergence(&mut self) {
        let n = self.victim();
        self.corrupts_next_leader = self.nodes[n].process.as_ref().is_some_and(|p| p.role.is_leader);
        self.run_task(n, if self.corrupts_next_leader { Task::Shutdown } else { Task::CorruptTree });
    }

    /// Bits of a node's data flip in the memory of a member, where only the digest shows it.
    pub fn corrupt_tree(&mut self, p: &Process) {
        if p.shared.tree.borrow_mut().corrupt(UNREAD_NODE) {
            self.count(if p.role.is_leader { Fault::LeaderDiverged } else { Fault::LearnerDiverged });
            self.note(p.n, "has its tree corrupted at", p.tree().zxid().0, 0);
            self.nodes[p.n].files.is_diverged = true;
            self.history.has_wrong_digests |= p.role.is_leader;
        }
    }
}
