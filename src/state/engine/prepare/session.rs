//! createSession and closeSession.

use super::{Engine, Refusal, Txnal, Undecodable};
use crate::wire::jute::Reader;
use crate::wire::proto::OpCode;
use crate::wire::proto::txn::Txn;

impl Engine {
    /// The body is the negotiated timeout.
    pub(super) fn create_session(
        &mut self,
        at: &Txnal<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Result<(), Refusal>, Undecodable> {
        let timeout_ms = Reader::unlimited(at.request.body).int()?;
        Txn::CreateSession { timeout_ms }.encode(OpCode::CREATE_SESSION, out);
        Ok(Ok(()))
    }

    /// Names every ephemeral the session will own by then: those in the tree, with what is in flight. More names than a record may
    /// have are left out, as before there were any (ZOOKEEPER-4306): whoever applies it finds the nodes by their owner.
    pub(super) fn close_session(&mut self, at: &Txnal<'_>, out: &mut Vec<u8>) -> Result<(), Refusal> {
        let session = at.request.session;
        let owned = self.outstanding.ephemerals(at.tree, session);
        owned.iter().for_each(|path| self.put_deleted(at, path));
        if self.rules.close_session_paths {
            let (start, paths) = (out.len(), owned.iter().map(|path| Some(path.as_str().into())).collect());
            Txn::CloseSession { paths: Some(paths) }.encode(OpCode::CLOSE_SESSION, out);
            if out.len() - start > at.body_max() {
                out.truncate(start);
            }
        }
        self.sessions.set_closing(session);
        Ok(())
    }
}
