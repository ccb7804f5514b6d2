//! Tells all members up to which zxid each listening client has received its watch events (`reactor/receipts.rs`), because the
//! client may reconnect to any of them. A receipt stays true across leaders, and a lost one only causes repeats.

use super::{SharedTree, Step};
use crate::consensus::extension::{Extension, Field, SESSIONS_MAX};
use crate::consensus::zab::LinkId;
use crate::wire::proto::Zxid;
use crate::wire::proto::session::SessionId;

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn share_receipts(&mut self) {
        let links = self.member.extended_links();
        if !links.is_empty() {
            self.send_receipts(&self.member.engine.sessions.take_receipts(), &links);
        }
    }

    /// Takes the receipts out of a packet, records them, and relays the new ones.
    pub(super) fn receive_receipts(&mut self, from: LinkId, extension: &mut Extension) {
        while let Some(Field::Receipts(mut receipts)) = extension.0.pop_if(|field| matches!(field, Field::Receipts(_)))
        {
            receipts.retain(|(session, zxid)| self.member.engine.sessions.add_receipt(*session, *zxid));
            let mut links = self.member.extended_links();
            links.retain(|link| *link != from);
            self.send_receipts(&receipts, &links);
        }
    }

    fn send_receipts(&mut self, receipts: &[(SessionId, Zxid)], links: &[LinkId]) {
        for chunk in receipts.chunks(SESSIONS_MAX) {
            let packet = Extension(vec![Field::Receipts(chunk.into())]).packet();
            links.iter().for_each(|link| self.send(*link, packet.clone()));
        }
    }
}
