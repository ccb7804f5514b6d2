//! The requests of an ordinary client: every kind of read, write and watch, on a few nodes that all clients share.

use super::ADMIN;
use super::requests::{Request, Write};
use super::watches::Kind;
use crate::simulation::ensemble::{Part, members};
use crate::simulation::world::World;
use crate::wire::jute::Encode;
use crate::wire::proto::OpCode;
use crate::wire::proto::records::PathModeRequest;
use crate::wire::proto::txn::CreateKind;
use bytes::Bytes;

/// A client sends no more while it waits for so many replies.
pub(super) const PENDING_MAX: usize = 4;
/// removeWatches of every type (`Watcher.WatcherType.Any`).
const ANY_WATCH: i32 = 3;

impl World {
    pub(super) fn send_requests(&mut self, c: usize) {
        let pending = &self.clients[c].pending;
        if pending.len() >= PENDING_MAX || pending.iter().any(|it| it.request == Request::Write(Write::CloseSession)) {
            return;
        }
        match self.index(1_000) {
            0..5 => self.leave(c),
            5..100 => self.ping(c),
            100..200 if c == ADMIN && self.may_reconfigure => {
                let members = self.draw_membership();
                self.write(c, Write::Reconfigure { members });
            }
            // Reads before, after and between writes.
            200..400 => (0..3).for_each(|_| self.send_request(c)),
            _ => self.send_request(c),
        }
    }

    pub(super) fn send_request(&mut self, c: usize) {
        let root = self.plan.root;
        let top = if root.is_empty() { "/" } else { root };
        let (path, ephemeral) = (format!("{root}/n{}", self.index(6)), format!("{root}/e{}", self.index(6)));
        // A read-only server may show transactions that are never committed, so its events cannot be checked.
        let may_watch = !self.clients[c].is_read_only;
        let is_reader = self.plan.has_reader && c == self.clients.len() - 1;
        if self.send_keeper_request(c, is_reader) {
            return;
        }
        match self.index(if is_reader { 52 } else { 140 }) {
            0..25 => {
                let path = if self.chance(0.8) { path } else { ephemeral };
                let op = if self.chance(0.7) { OpCode::GET_DATA } else { OpCode::EXISTS };
                let watch = may_watch && self.chance(0.4);
                self.read(c, op, path, watch);
            }
            25..37 => {
                let watch = may_watch && self.chance(0.6);
                self.read(c, OpCode::GET_CHILDREN2, top.into(), watch);
            }
            37..44 => self.sync(c),
            44..50 if may_watch => {
                let path = if self.chance(0.5) { top.into() } else { path };
                let kind = if self.chance(0.5) { Kind::Recursive } else { Kind::Persistent };
                let mode = i32::from(kind == Kind::Recursive);
                let body = PathModeRequest { path: Some(path.as_str().into()), mode }.to_bytes();
                self.request(c, Request::AddWatch { path, kind }, OpCode::ADD_WATCH, &body);
            }
            50..52 if may_watch => {
                let path = if self.chance(0.5) { top.into() } else { path };
                let body = PathModeRequest { path: Some(path.as_str().into()), mode: ANY_WATCH }.to_bytes();
                self.request(c, Request::RemoveWatches { path }, OpCode::REMOVE_WATCHES, &body);
            }
            _ => {
                let write = self.draw_write(c, path, ephemeral);
                self.write(c, write);
            }
        }
    }

    fn draw_write(&mut self, c: usize, path: String, ephemeral: String) -> Write {
        self.clients[c].counter += 1;
        let data = Bytes::from(format!("{c}.{}", self.clients[c].counter));
        let (root, is_setup) = (self.plan.root, self.clients[c].counter.is_power_of_two());
        match self.index(90) {
            _ if is_setup && !root.is_empty() => Write::create(root.into(), data, CreateKind::Persistent),
            42 if self.plan.sets_root_acl => Write::SetAcl { path: "/".into(), acl: self.index(32) as i32 },
            0..6 => Write::Set { path, data, version: self.index(4) as i32 },
            6..20 => Write::create(path, data, CreateKind::Persistent),
            20..29 => Write::Delete { path },
            29..38 => Write::create(ephemeral, data, CreateKind::Ephemeral),
            38..42 => Write::Delete { path: ephemeral },
            42..45 => Write::SetAcl { path, acl: self.index(32) as i32 },
            45..50 => Write::Multi { set: path, data, create: format!("{root}/n{}", self.index(6)) },
            50 | 51 if self.plan.mild.is_some() => Write::Delete { path },
            50 if self.clients[c].pending.is_empty() && self.chance(0.7) => Write::CloseSession,
            51 => Write::Undecodable,
            52..54 => {
                Write::Create { path: format!("{root}/private"), data, kind: CreateKind::Persistent, is_private: true }
            }
            54..57 => Write::Set { path: format!("{root}/private"), data, version: -1 },
            57..60 => Write::create(format!("{root}/container"), data, CreateKind::Container),
            60..63 => Write::create(format!("{root}/container/child"), data, CreateKind::Persistent),
            63..66 => Write::Delete { path: format!("{root}/container/child") },
            66..68 => Write::create(format!("{root}/ttl{}", self.index(2)), data, CreateKind::Ttl(300)),
            68..70 => Write::Set { path: format!("{root}/ttl0"), data, version: -1 },
            _ => Write::Set { path, data, version: -1 },
        }
    }

    /// Who votes, who observes and who is not a member.
    fn draw_membership(&mut self) -> String {
        let count = self.nodes.len();
        let draw = |_| match self.index(10) {
            0..6 => Part::Votes,
            6..8 => Part::Observes,
            _ => Part::Nothing,
        };
        let mut parts: Vec<Part> = (0..count).map(draw).collect();
        while parts.iter().filter(|part| **part == Part::Votes).count() < 2 {
            parts[self.index(count)] = Part::Votes;
        }
        members(&parts, self.plan.grouped)
    }
}
