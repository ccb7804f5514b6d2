//! Tells all members up to which zxid each listening client has received its watch events (`reactor/watches/receipts.rs`), because the
//! client may reconnect to any of them. A receipt stays true across leaders, and a lost one only causes repeats.

use crate::consensus::extension::{Extension, Field, SESSIONS_MAX};
use crate::consensus::zab::LinkId;
use crate::member::SharedTree;
use crate::member::context::Context;
use crate::member::role::Role;
use crate::state::engine::SessionTable;
use crate::wire::proto::Zxid;
use crate::wire::proto::session::SessionId;

pub(in crate::member) fn share(role: &Role, sessions: &SessionTable, cx: &mut Context<impl SharedTree>) {
    let links = role.extended_links();
    if !links.is_empty() {
        send(&sessions.take_receipts(), &links, cx);
    }
}

/// Takes the receipts out of a packet, records them, and relays the new ones.
pub(in crate::member) fn receive(
    from: LinkId,
    extension: &mut Extension,
    role: &Role,
    sessions: &SessionTable,
    cx: &mut Context<impl SharedTree>,
) {
    while let Some(Field::Receipts(mut receipts)) = extension.0.pop_if(|field| matches!(field, Field::Receipts(_))) {
        receipts.retain(|(session, zxid)| sessions.add_receipt(*session, *zxid));

        let mut links = role.extended_links();
        links.retain(|link| *link != from);
        send(&receipts, &links, cx);
    }
}

fn send(receipts: &[(SessionId, Zxid)], links: &[LinkId], cx: &mut Context<impl SharedTree>) {
    for chunk in receipts.chunks(SESSIONS_MAX) {
        let packet = Extension(vec![Field::Receipts(chunk.into())]).packet();
        links.iter().for_each(|link| cx.send(*link, packet.clone()));
    }
}
