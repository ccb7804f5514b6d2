//! The steps of a story's clients. `send` returns at once, so that a fault can strike before the reply. The other steps wait.

use super::{Server, Story, text};
use crate::simulation::clients::{Request, Write};
use crate::simulation::ensemble::{Part, members};
use crate::wire::jute::Reader;
use crate::wire::proto::txn::CreateKind;
use crate::wire::proto::{ErrorCode, OpCode};

/// A client, by its index in `World::clients`.
#[derive(Clone, Copy)]
pub(super) struct Client(usize);

/// The client of the first [`Story::connect`], which is the super user.
pub(super) const ADMIN: Client = Client(crate::simulation::clients::ADMIN);

/// A request that was sent.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    client: Client,
    xid: i32,
}

pub(super) fn create(path: &str, data: &'static str) -> Request {
    Request::Write(Write::create(path.into(), data.into(), CreateKind::Persistent))
}

pub(super) fn create_ephemeral(path: &str, data: &'static str) -> Request {
    Request::Write(Write::create(path.into(), data.into(), CreateKind::Ephemeral))
}

/// Only the first client may send it.
pub(super) fn reconfig(parts: &[Part]) -> Request {
    Request::Write(Write::Reconfigure { members: members(parts, false) })
}

impl Story {
    /// Opens a session. The client keeps it alive, but does not reconnect.
    #[track_caller]
    pub(super) fn connect(&mut self, server: Server) -> Client {
        let client = Client(self.world.connect_scripted(server.0));

        self.wait_until(&format!("client {} has a session", client.0), |story| story.is_connected(client));
        client
    }

    /// Resumes the session on this member. The previous member does not see its connection close.
    #[track_caller]
    pub(super) fn resume(&mut self, client: Client, server: Server) {
        self.world.resume_scripted(client.0, server.0);
        self.wait_until(&format!("client {} has resumed its session", client.0), |story| story.is_connected(client));
    }

    /// The packets of a mute client are lost.
    pub(super) fn set_mute(&mut self, client: Client, is_mute: bool) {
        self.world.clients[client.0].is_mute = is_mute;
    }

    /// Tries to resume the session on this member. Returns false if the client is told that it has expired.
    #[track_caller]
    pub(super) fn can_resume(&mut self, client: Client, server: Server) -> bool {
        self.world.resume_scripted(client.0, server.0);
        self.wait_until(&format!("client {} has an answer", client.0), |story| {
            story.is_connected(client) || story.world.clients[client.0].session == 0
        });
        self.is_connected(client)
    }

    pub(super) fn is_connected(&self, client: Client) -> bool {
        self.world.counts_as_connected(client.0)
    }

    #[track_caller]
    pub(super) fn send(&mut self, client: Client, request: Request) -> Sent {
        self.tell(format_args!("client {} sends {request:?}", client.0));
        assert!(self.is_connected(client), "client {} is not connected", client.0);

        Sent { client, xid: self.world.send_scripted(client.0, request) }
    }

    /// Waits for the reply, and returns its body. As in a client library, a closed connection gives `CONNECTION_LOSS`.
    #[track_caller]
    pub(super) fn reply(&mut self, Sent { client, xid }: Sent) -> Result<Vec<u8>, ErrorCode> {
        self.wait_until(&format!("client {} has a reply or is disconnected", client.0), |story| {
            story.world.clients[client.0].reply_to(xid).is_some() || !story.is_connected(client)
        });

        match self.world.clients[client.0].reply_to(xid) {
            Some((ErrorCode::OK, body)) => Ok(body.to_vec()),
            Some((error, _)) => Err(error),
            None => Err(ErrorCode::CONNECTION_LOSS),
        }
    }

    /// Sends a request, which must succeed.
    #[track_caller]
    pub(super) fn call(&mut self, client: Client, request: Request) {
        let sent = self.send(client, request);
        self.reply(sent).expect("the request must succeed");
    }

    /// `getData`.
    #[track_caller]
    pub(super) fn read(&mut self, client: Client, path: &str) -> Result<String, ErrorCode> {
        let sent = self.send(client, Request::Read { op: OpCode::GET_DATA, path: path.into(), watch: false });
        let body = self.reply(sent)?;

        Ok(text(Reader::unlimited(&body).buffer().expect("a server has encoded it")))
    }
}
