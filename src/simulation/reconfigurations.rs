//! Reconfigurations: the configurations of a server on its disk, and what it does when another is proposed or in force. The
//! files and the decisions are the real ones (`membership`).

use super::process::{Death, Process, Role};
use super::world::{EPOCH_MS, World};
use crate::config::Ensemble;
use crate::consensus::membership::{Consequence, Membership, parse};
use crate::consensus::quorum;
use crate::consensus::zab::{self, Output, ServerId, Voters};
use crate::state::engine::Configurations;
use crate::store::{Disk, SimDisk, StoreError, read_small, replace_small};
use crate::wire::proto::{Zxid, path};
use std::path::{Path, PathBuf};

const FILE: &str = "/conf/zoo.cfg";

/// What a server is by a configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Votes,
    Observes,
    /// It is not in it.
    Nothing,
}

/// What the votes of the servers weigh where groups decide. One that weighs nothing never leads.
const WEIGHTS: [i64; 7] = [2, 2, 2, 1, 0, 1, 1];

/// The members' lines of a configuration, by the parts of the servers, and those of three groups if these decide.
pub fn members(parts: &[Part], grouped: bool) -> String {
    let line = |(n, part): (usize, &Part)| {
        let role = match part {
            Part::Votes => "participant",
            Part::Observes => "observer",
            Part::Nothing => return None,
        };
        Some(format!("server.{id}=10.0.0.{id}:2888:3888:{role}\n", id = n + 1))
    };
    let mut lines: String = parts.iter().enumerate().filter_map(line).collect();
    for group in (0..3).filter(|_| grouped) {
        let voters = || (group..parts.len()).step_by(3).filter(|n| parts[*n] == Part::Votes);
        let ids: Vec<String> = voters().map(|n| (n + 1).to_string()).collect();
        if !ids.is_empty() {
            lines += &format!("group.{}={}\n", group + 1, ids.join(":"));
        }
        lines.extend(voters().map(|n| format!("weight.{}={}\n", n + 1, WEIGHTS[n])));
    }
    lines
}

/// The configuration that every server begins with.
pub fn first(lines: &str) -> Ensemble {
    parse(format!("{lines}version=0").as_bytes()).expect("made by this simulator")
}

/// Writes the configuration that a server begins with, as its operator does.
pub fn configure(disk: &SimDisk, lines: &str) {
    let made = disk.create_dir(Path::new("/conf")).and_then(|()| disk.sync_dir(Path::new("/")));
    made.and_then(|()| replace_small(disk, Path::new(FILE), lines.as_bytes())).expect("a disk without faults");
}

/// Reads the configurations of a server, and tidies up what a crash has left.
pub fn read(disk: &SimDisk, me: ServerId) -> Result<Membership<SimDisk>, StoreError> {
    let text = |path: &Path| {
        let bytes = read_small(disk, path, 1 << 20).map_err(StoreError::io(path, "read the configuration"))?;
        Ok::<_, StoreError>(String::from_utf8(bytes).expect("written by this simulator"))
    };
    let file = PathBuf::from(FILE);
    let static_lines = text(&file)?;
    let active = match static_lines.lines().find_map(|line| line.strip_prefix("dynamicConfigFile=")) {
        Some(dynamic) => {
            let version = dynamic.rsplit('.').next().unwrap_or_default();
            parse(format!("{}\nversion={version}", text(Path::new(dynamic))?).as_bytes())
        }
        None => Ok(first(&static_lines)),
    };
    let active = active.expect("a configuration in force is whole");
    let next = Path::new("/conf/zoo.cfg.dynamic.next");
    let last_seen = match disk.is_file(next) {
        true => parse(text(next)?.as_bytes()).expect("a proposed configuration is whole"),
        false => active.clone(),
    };
    let membership = Membership::of(disk.clone(), file, me, true, active, last_seen);
    membership.start()?;
    Ok(membership)
}

/// The configurations as elections want them.
pub fn votes(membership: &Membership<SimDisk>) -> quorum::Membership {
    let next = membership.is_pending().then(|| membership.last_seen());
    quorum::Membership::new(membership.active().clone(), next)
}

impl World {
    /// The configurations of a server that starts.
    pub fn read_membership(&self, n: usize) -> Result<Membership<SimDisk>, StoreError> {
        let me = n as ServerId + 1;
        if self.plan.reconfigures {
            return read(&self.nodes[n].disk, me);
        }
        let active = self.first.clone();
        Ok(Membership::of(self.nodes[n].disk.clone(), PathBuf::from(FILE), me, false, active.clone(), active))
    }

    pub fn kept<T>(&self, n: usize, kept: Result<T, StoreError>) -> Result<T, Death> {
        kept.map_err(|_| if self.nodes[n].disk.is_dead() { Death::Power } else { Death::Exit })
    }

    /// What a leader judges reconfigurations by, with who follows right now.
    pub fn configurations(&self, p: &Process) -> Option<Configurations> {
        let Role::Leading(leader) = &p.role else { return None };
        Some(Configurations {
            active: p.membership.active().clone(),
            last_seen: p.membership.last_seen().clone(),
            synced: leader.in_step().collect(),
            standalone: false,
            multi_address: false,
        })
    }

    /// As leader: what a transaction that was just judged makes of the ensemble. It is on disk before anybody hears of it.
    pub fn reconfiguration(&mut self, n: usize, p: &mut Process, zxid: Zxid) -> Result<Option<zab::Membership>, Death> {
        let next = p.engine.configurations.as_ref().map(|known| known.last_seen.clone());
        let Some(next) = next.filter(|next| next.version == zxid.0) else { return Ok(None) };
        self.note(n, "proposes a configuration", zxid.0, 0);
        self.proposed(n, p, next)?;
        Ok(Some(p.membership.proposed()))
    }

    /// Another configuration is proposed.
    pub fn proposed(&mut self, n: usize, p: &mut Process, next: Ensemble) -> Result<(), Death> {
        let before = p.membership.last_seen().version;
        let kept = p.membership.propose(next);
        self.kept(n, kept)?;
        if p.membership.last_seen().version != before {
            self.install(n, p);
        }
        if matches!(&p.role, Role::Learning(learner) if learner.observes()) && !p.membership.observes() {
            p.successor = Some(p.leader as ServerId + 1);
            let why = "a reconfiguration makes this observer a voter; reconnecting as a follower";
            p.outputs.push_back(Output::End(why.into()));
        }
        Ok(())
    }

    /// Elections go by what is known now.
    pub fn install(&mut self, n: usize, p: &mut Process) {
        let last = p.history().last();
        self.nodes[n].votes = votes(&p.membership).is_voter(n as ServerId + 1);
        let (now, mut out) = (self.clock(n), Vec::new());
        p.election.install(votes(&p.membership), last, p.epochs.current, now, &mut out);
        self.elections(n, p, out);
    }

    /// Another configuration is in force; `designated` leads in it, if its leader has said so.
    pub fn activated(
        &mut self,
        n: usize,
        p: &mut Process,
        next: Ensemble,
        designated: Option<ServerId>,
    ) -> Result<(), Death> {
        let (leads, before) = (matches!(p.role, Role::Leading(_)), p.membership.active().version);
        let leader = if leads { n } else { p.leader } as ServerId + 1;
        let activated = p.membership.activate(next, Some(leader));
        let activated = self.kept(n, activated)?;
        let now = p.membership.active().version;
        if now < before {
            self.check.fail(format!("D12: server {} goes from configuration {before:x} back to {now:x}", n + 1));
        }
        self.put_configuration(n, p);
        if p.engine.configurations.is_some() {
            p.engine.configurations = self.configurations(p);
        }
        if let Role::Leading(leader) = &p.role {
            self.check.in_force(leader.epoch().unwrap_or(0), p.membership.active());
        }
        if now > before {
            self.note(n, "another configuration is in force", now, designated.unwrap_or(0));
            self.install(n, p);
        }
        match activated.consequence(leads, leader, designated) {
            Consequence::Nothing => return Ok(()),
            Consequence::EndsBehindLearners => p.serving = false,
            // Behind what came with it.
            Consequence::Ends => {
                p.outputs.push_back(Output::End("a reconfiguration changed this server's role or its leader".into()));
            }
        }
        p.successor = designated;
        if designated.is_some_and(|designated| designated != leader) {
            self.handovers += 1;
        }
        Ok(())
    }

    /// A vote was of a later configuration: this one is in force somewhere.
    pub fn take_up(&mut self, n: usize, p: &mut Process, next: Ensemble) -> Result<(), Death> {
        let activated = p.membership.activate(next, None);
        self.kept(n, activated)?;
        self.put_configuration(n, p);
        self.install(n, p);
        Ok(())
    }

    /// Writes the active configuration into its node, of a tree that has an older one.
    pub fn put_configuration(&self, n: usize, p: &mut Process) {
        let active = p.membership.active();
        if p.tree.get(path::CONFIG).is_some_and(|node| node.stat.mzxid < active.version) {
            p.tree.set_config(&active.to_string(), active.version, EPOCH_MS + self.now + self.nodes[n].wall_ms);
        }
    }

    /// The longest log is of a server that votes by a proposed configuration alone, and members that are needed have not heard of that:
    /// they would not know whom to follow. As in the original, the ensemble waits for an operator.
    pub fn waits_for_the_unheard(&self) -> bool {
        let processes =
            || self.nodes.iter().enumerate().filter_map(|(n, node)| Some((n as ServerId + 1, node.process.as_ref()?)));
        let newest = processes()
            .filter(|(_, p)| p.membership.is_pending())
            .max_by_key(|(_, p)| p.membership.last_seen().version);
        let Some((_, newest)) = newest else { return false };
        let (active, next) = (Voters::of(newest.membership.active()), Voters::of(newest.membership.last_seen()));
        let version = newest.membership.last_seen().version;
        let heard = |p: &Process| p.membership.last_seen().version >= version;
        let longest = |votes_now| {
            let voters = processes().filter(|(id, _)| active.contains(*id) || next.contains(*id));
            let asked = voters.filter(|(id, _)| active.contains(*id) == votes_now);
            asked.map(|(_, p)| (p.epochs.current, p.history().last())).max()
        };
        let has_heard = |id| processes().any(|(of, p)| of == id && heard(p));
        longest(false) > longest(true) && !(active.is_quorum(has_heard) && next.is_quorum(has_heard))
    }
}
