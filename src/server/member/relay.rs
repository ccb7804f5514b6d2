//! What a follower passes on to the leader for the observers that learn from it. To the leader all of that comes from this follower,
//! so it is looked at here whether a client has left the one that speaks for it (ORDER-2).

use super::super::pipeline::{Pipeline, State, Wakes};
use super::super::resume::Asker;
use super::Machine;
use super::forward::{NOTHING, request};
use crate::consensus::zab::{LEADER, LinkId, Packet, kind};
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{OpCode, Zxid};
use bytes::Bytes;

impl Pipeline {
    /// A client of an observer wants something.
    pub(super) fn relay(&self, state: &mut State, link: LinkId, data: Bytes, ids: Vec<Id>, wakes: &mut Wakes) {
        let (Some(leader), Machine::Learning(learner)) = (state.member.links.get(&LEADER), &mut state.member.machine)
        else {
            return;
        };
        let mut reader = Reader::unlimited(&data);
        let (Ok(session), Ok(xid), Ok(op)) = (reader.long(), reader.int(), reader.int()) else { return };
        let is_client = |by: &Asker| matches!(by, Asker::Client(..));
        let comes_here = || state.member.resuming.get(&session).is_some_and(|askers| askers.iter().any(is_client));
        // Whoever ends a session may.
        let late =
            OpCode(op) != OpCode::CLOSE_SESSION && (state.engine.sessions.has_left(session, link) || comes_here());
        let packet = if late {
            // The observer waits for a transaction.
            let xid = learner.refuse(link, session, xid);
            request(session, xid, OpCode::DELETE, &NOTHING, &[])
        } else {
            Packet { ids: Some(ids), ..Packet::with(kind::REQUEST, Zxid(-1), data) }
        };
        wakes.send(leader, &packet.encode());
    }

    /// A client of an observer wants its session back.
    pub(super) fn relay_revalidation(&self, state: &mut State, link: LinkId, data: Bytes, wakes: &mut Wakes) {
        let (Some(leader), Ok(session)) = (state.member.links.get(&LEADER).cloned(), Reader::unlimited(&data).long())
        else {
            return;
        };
        self.forget_resuming(state, session);
        state.engine.sessions.set_owner(session, link);
        state.member.resuming.entry(session).or_default().push_back(Asker::Observer(link));
        wakes.send(&leader, &Packet::with(kind::REVALIDATE, Zxid(-1), data).encode());
    }

    /// The leader has said whether the session of an observer's client lives.
    pub(super) fn relay_answer(
        &self,
        state: &mut State,
        link: LinkId,
        session: SessionId,
        lives: bool,
        wakes: &mut Wakes,
    ) {
        let Machine::Learning(learner) = &state.member.machine else { return };
        let mut data = session.to_bytes();
        lives.encode(&mut data);
        let answer = Packet::with(kind::REVALIDATE, learner.last_made(), data);
        if lives {
            // It may have been unknown here when its client came.
            state.engine.sessions.set_owner(session, link);
        }
        if let Some(link) = state.member.links.get(&link) {
            wakes.send(link, &answer.encode());
        }
    }
}
