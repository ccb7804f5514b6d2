//! Delivers quorum packets to a simulated server, and checks that correct servers never violate the protocol.

use super::process::{Input, Process, Role};
use super::world::World;
use crate::consensus::zab::{History, LinkId, Packet, Rejection, kind};
use crate::wire::proto::Zxid;

impl World {
    /// A learner's connection was closed. Before the leader's first packet, that counts as a refused connection.
    pub(super) fn leader_closed(&mut self, n: usize, p: &mut Process) {
        if p.told_epoch != 0 {
            return self.stand_down(n, p, "the leader closed the connection");
        }
        let placeholder = Role::Looking(History::new(Zxid::ZERO, 0));
        let Role::Learning(learner) = std::mem::replace(&mut p.role, placeholder) else {
            unreachable!("only learners have a leader")
        };
        p.role = Role::Dialing { history: learner.into_history(), leader: p.leader, tries: p.dial_tries };
        p.inbox.push_front(Input::Refused);
    }

    /// A packet has arrived on a link of server `n`.
    pub(super) fn receive_packet(&mut self, n: usize, p: &mut Process, link: LinkId, packet: Packet) {
        if !p.wires.contains_key(&link) {
            return;
        }
        let (now, mut out) = (self.clock(n), Vec::new());
        match &mut p.role {
            Role::Leading(leader) => {
                if packet.kind == kind::FOLLOWERINFO && leader.epoch().is_none() {
                    p.heard_epoch = p.heard_epoch.max(packet.zxid.0 >> 32);
                }
                let received = leader.try_receive(link, packet, now, &mut out);
                p.outputs.extend(out);
                if let Err(bug @ (Rejection::UnexpectedPacket { .. } | Rejection::UnexpectedAck { .. })) = received {
                    self.check.fail(format!("C4/C5: server {} closes a link: {bug}", n + 1));
                }
            }
            Role::Learning(learner) => {
                match packet.kind {
                    kind::LEADERINFO => (p.told_epoch, p.wants_copy) = (packet.zxid.0 >> 32, false),
                    kind::NEWLEADER => p.in_sync_stream = false,
                    kind::COMMIT | kind::INFORM | kind::TRUNC | kind::SNAP if p.in_sync_stream => {
                        p.told_history = packet.zxid;
                    }
                    _ => {}
                }
                let received = learner.try_receive(packet, now, &mut out);
                p.outputs.extend(out);
                if let Err(rejection) = received {
                    // A deposed leader is possible. Every other rejection is a bug in the leader.
                    if !matches!(rejection, Rejection::StaleLeader { .. }) {
                        self.check.fail(format!("C2/C3: server {} rejects a packet: {rejection}", n + 1));
                    }
                    self.stand_down(n, p, &rejection.to_string());
                }
            }
            _ => {}
        }
    }
}
