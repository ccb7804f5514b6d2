//! Tells all members up to which zxid each listening client has received its watch events (`reactor/receipts.rs`), because the
//! client may reconnect to any of them. A receipt stays true across leaders, and a lost one only causes repeats.
//!
//! Receipts travel in the authinfo of a PING. Apache ZooKeeper and earlier releases ignore it, and a Java learner echoes it.

use super::role::Role;
use super::{SharedTree, Step};
use crate::consensus::zab::{LinkId, Packet, ROUNDS, kind};
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use bytes::Bytes;

const SCHEME: &str = "oxkeeper-receipt";
/// Each takes at most 57 bytes.
const RECEIPTS_PER_PACKET: usize = 1_000;

type Receipt = (SessionId, Zxid);

pub(super) fn encode(receipts: &[Receipt]) -> Packet {
    let ids = receipts.iter().map(|(session, zxid)| Id::new(SCHEME, &*format!("{session:x}:{:x}", zxid.0)));
    Packet { ids: Some(ids.collect()), ..Packet::with(kind::PING, Zxid(ROUNDS.start), Bytes::new()) }
}

pub(super) fn decode(packet: &Packet) -> impl Iterator<Item = Receipt> {
    let ids = packet.ids.iter().filter(|_| packet.kind == kind::PING).flatten();
    ids.filter(|id| &*id.scheme == SCHEME).filter_map(|id| {
        let (session, zxid) = id.id.split_once(':')?;
        Some((u64::from_str_radix(session, 16).ok()?.cast_signed(), Zxid(i64::from_str_radix(zxid, 16).ok()?)))
    })
}

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn share_receipts(&mut self) {
        let links = self.synced_links();
        if !links.is_empty() {
            self.send_receipts(&self.member.engine.sessions.take_receipts(), &links);
        }
    }

    /// Records the receipts in these packets, and relays the new ones.
    pub(super) fn receive_receipts(&mut self, from: LinkId, packets: &[Packet]) {
        let mut receipts = Vec::from_iter(packets.iter().flat_map(decode));
        if receipts.is_empty() {
            return;
        }
        let mut links = self.synced_links();
        let Some(at) = links.iter().position(|link| *link == from) else { return };
        links.remove(at);
        receipts.retain(|(session, zxid)| self.member.engine.sessions.add_receipt(*session, *zxid));
        self.send_receipts(&receipts, &links);
    }

    fn synced_links(&self) -> Vec<LinkId> {
        match &self.member.role {
            Role::Leading(leading) => leading.leader.serving_links().collect(),
            Role::Learning(learning) if self.member.mode().forwards() => {
                self.member.observers().into_iter().map(|(link, _)| link).chain([learning.link]).collect()
            }
            _ => Vec::new(),
        }
    }

    fn send_receipts(&mut self, receipts: &[Receipt], links: &[LinkId]) {
        for chunk in receipts.chunks(RECEIPTS_PER_PACKET) {
            let packet = encode(chunk).encode();
            links.iter().for_each(|link| self.send(*link, packet.clone()));
        }
    }
}
