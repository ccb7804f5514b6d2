//! Watches a leader's conditional COMMITs (D16). `protocol` checks that what a follower then applies is on a quorum's disks.

use super::Check;
use super::protocol::is_reconfig;
use crate::consensus::zab::{LinkId, Packet, ServerId, kind};
use crate::simulation::coverage::Situation;
use crate::simulation::driver::Process;
use crate::simulation::network::LEARNER;
use crate::wire::proto::Zxid;

impl Check<'_> {
    /// A packet is sent to a learner.
    pub(super) fn conditions(&mut self, p: &mut Process, id: LinkId, packet: &Packet) {
        if !matches!(packet.kind, kind::CONDITIONAL_COMMIT | kind::DIFF | kind::TRUNC | kind::SNAP) {
            return;
        }

        // Accepted links have the numbers of their wires.
        let learner = self.wires[&id].ends[LEARNER].node;
        if packet.kind == kind::CONDITIONAL_COMMIT {
            self.conditional_commit(p, id, learner, packet.zxid);
        } else if let Some(&zxid) = p.role.conditions.get(&learner) {
            let what = format_args!("D16: synchronizes server {}, which may have committed {zxid}", learner + 1);
            self.local_rule(p.n, zxid <= p.tree().zxid(), what);
        }
    }

    /// A follower can record a conditional COMMIT that it has met before any member applies it. If the follower and its
    /// leader are a quorum that has logged the transactions, they are committed from now on.
    pub(super) fn commit_conditionally(&mut self, p: &Process, zxid: Zxid) {
        let is_current = p.is_in_epoch() && i64::from(zxid.epoch()) == p.epoch();
        let pair = [p.n, self.history.newest_leader()];
        let has = |id: ServerId| pair.contains(&(id as usize - 1)) && self.state.files[id as usize - 1].has_had(zxid);
        if p.is_leader || !is_current || !self.history.has_quorum(zxid, has) {
            return;
        }

        for at in self.history.committed.len()..self.state.files[p.n].count_until(zxid) {
            let (zxid, record) = self.state.files[p.n].transactions[at].clone();
            self.history.commit(at, zxid, &record, p.n, Some(p.epoch()));
        }
    }

    fn conditional_commit(&mut self, p: &mut Process, id: LinkId, learner: usize, zxid: Zxid) {
        self.reach(Situation::ConditionalCommit);
        p.role.conditions.insert(learner, zxid);
        let is_accepted = p.links[&id].view.accepts_conditions;
        self.local_rule(p.n, is_accepted, format_args!("C3: conditional COMMIT of {zxid} to a peer without them"));

        let durable = self.state.files[p.n].durable;
        self.local_rule(p.n, zxid <= durable, format_args!("D16: conditional COMMIT of {zxid}, on disk is {durable}"));

        let files = &self.state.files[p.n];
        let uncommitted = files.transactions.get(files.count_until(p.tree().zxid())..files.count_until(zxid));
        let reconfigures = uncommitted.unwrap_or_default().iter().any(|(_, record)| is_reconfig(record));
        let follower = learner as ServerId + 1;
        let is_quorum = !reconfigures && self.history.has_quorum(zxid, |voter| voter == p.id() || voter == follower);
        self.rule(
            p.n,
            is_quorum,
            format_args!("D16: conditional COMMIT of {zxid} to server {follower}, without a quorum"),
        );
    }
}
