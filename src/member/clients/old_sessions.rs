//! Ends all sessions after a command has discarded history (R7), because any of their clients may hold a lock that the
//! tree lacks. Must not decide whether history was discarded: `consensus/zab/leader/safeguards.rs` does.

use super::Clients;
use crate::member::SharedTree;
use crate::member::context::Context;
use crate::member::role::Leading;
use crate::member::role::propose::Batch;
use crate::wire::proto::OpCode;
use crate::wire::proto::session::SessionId;

impl Leading {
    /// The sessions to close, in ascending order: the highest one shows a later leader that the work is unfinished.
    pub(in crate::member) fn take_old_sessions(&mut self, cx: &Context<impl SharedTree>) -> Vec<SessionId> {
        let Some(last) = self.last_old_session.take() else { return Vec::new() };
        if !cx.shared.read(|tree| tree.sessions().contains_key(&last)) {
            return Vec::new();
        }

        let mut sessions = cx.shared.read(|tree| Vec::from_iter(tree.sessions().keys().copied()));
        sessions.sort_unstable();
        tracing::warn!(
            sessions = sessions.len(),
            "ending all sessions, with their ephemeral znodes: the recovery may have discarded writes that their \
             clients have seen"
        );
        sessions
    }
}

impl Clients {
    /// From now on, no member lets a client resume one of these sessions.
    pub(in crate::member) fn prepare_closes(&mut self, sessions: &[SessionId], cx: &Context<impl SharedTree>) -> Batch {
        let mut batch = Batch::new(std::iter::empty(), cx.now.us);
        batch.times = cx.shared.read_timed(|tree| {
            for session in sessions {
                batch.prepare_own(tree, &mut self.engine, *session, OpCode::CLOSE_SESSION, &[], cx);
                self.leases.expired(*session);
            }
        });
        batch
    }
}
