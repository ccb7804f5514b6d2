//! The handshake: a ConnectRequest asks for a new session or an old one back; the checks, in the order of the original
//! (`ZooKeeperServer.processConnectRequest`). A refusal before the session question is a close without a byte.

use super::connection::{Connection, State, Waiting};
use super::read::end_reply;
use super::{Number, Reactor, Submission, Turn, Wanted};
use crate::state::engine::{ConnectionKey, Touch};
use crate::state::tree::Tree;
use crate::telemetry::metrics;
use crate::wire::jute::{Decode, Encode, Reader};
use crate::wire::proto::records::{ConnectRequest, ConnectResponse};
use crate::wire::proto::session::{PASSWORD_LEN, SessionId, password};
use crate::wire::proto::{OpCode, Zxid};
use std::sync::Arc;

impl Reactor {
    /// Where the term began in which clients are served. A leader tells that number before anybody has written, and who has seen it
    /// there has seen nothing that is missing here.
    pub fn set_begun(&mut self, begun: Zxid) {
        self.begun = begun;
    }

    pub(super) fn connect(&mut self, tree: &Tree, number: Number, frame: &[u8], now_ms: i64, turn: &mut Turn) {
        let Some(connection) = self.connections.get_mut(&number) else { return };
        let mut reader = Reader::new(frame, self.settings.field_max);
        let Ok(request) = ConnectRequest::decode(&mut reader) else {
            if let Some(withheld) = self.complaints.stranger.pass(now_ms) {
                tracing::warn!(peer = %connection.remote, withheld, "closing the connection: the first packet is not a ConnectRequest");
            }
            return self.hang_up(number, turn);
        };
        // An ancient client ends here; it gets no readOnly byte back either.
        let wants_read_only = reader.bool();
        connection.knows_read_only = wants_read_only.is_ok();
        connection.read_only = self.read_only;
        if self.read_only && wants_read_only != Ok(true) {
            if let Some(withheld) = self.complaints.writer.pass(now_ms) {
                tracing::info!(peer = %connection.remote, withheld, "closing the connection: this server is in read-only mode, and the client does not allow that");
            }
            return self.hang_up(number, turn);
        }
        // A server without a database is at -1 and serves nobody, whatever the client says that it has seen.
        let last = if tree.zxid() < Zxid::ZERO { tree.zxid() } else { tree.zxid().max(self.begun) };
        if request.last_zxid_seen.max(0) > last.0 {
            // Those that are let in count where they are.
            self.readings.add(metrics::CONNECTION_REQUEST_COUNT, 1);
            if let Some(withheld) = self.complaints.ahead.pass(now_ms) {
                tracing::info!(
                    peer = %connection.remote,
                    seen = format_args!("0x{:x}", request.last_zxid_seen),
                    ours = %tree.zxid(),
                    withheld,
                    "closing the connection: the client has seen a later zxid than this server; it must try another server"
                );
            }
            return self.hang_up(number, turn);
        }
        // The start of an epoch is no transaction, so a TRUNC sync may take the tree behind it before the session is open.
        if request.last_zxid_seen > tree.zxid().0 || Zxid(request.last_zxid_seen).counter() == 0 {
            connection.zxid_floor = request.last_zxid_seen.max(0);
        }
        let timeout_ms =
            request.timeout_ms.clamp(self.settings.min_session_timeout_ms, self.settings.max_session_timeout_ms);
        let what = match request.session_id {
            0 => {
                self.readings.record(metrics::REQUEST_THROTTLE_QUEUE_TIME_MS, 0);
                Wanted::NewSession { timeout_ms }
            }
            session => Wanted::Resume { session, password: request.password.map(Into::into), timeout_ms },
        };
        connection.asked_ms = (request.session_id == 0).then_some(now_ms);
        // The disk or an election may take their time, and the client waits.
        connection.timeout_ms = timeout_ms;
        connection.state = State::Connecting;
        turn.submissions.push(Submission { connection: ConnectionKey { reactor: self.id, number }, what });
    }

    /// True when the connection is still there.
    pub(super) fn session_opened(
        &mut self,
        number: Number,
        session: SessionId,
        timeout_ms: i32,
        touch: Arc<Touch>,
        behind: bool,
        now_ms: i64,
    ) -> bool {
        let Some(connection) = self.connections.get_mut(&number) else { return false };
        connection.timeout_ms = timeout_ms;
        touch.client.set_address(connection.remote);
        connection.state = State::Open { session, touch };
        if behind {
            connection.lane.push_back(Waiting::Place);
            connection.writes_in_flight += 1;
        }
        connection.put_connect_response(timeout_ms, session, password(session));
        match connection.asked_ms {
            Some(since_ms) => {
                let latency = connection.replied(OpCode::CREATE_SESSION, -1, 0, since_ms, now_ms);
                self.stats.count(latency);
                self.readings.record(metrics::UPDATELATENCY, latency);
                super::statistics::count_operation(&mut self.readings, OpCode::CREATE_SESSION);
            }
            // An old one that is back is no request (`ZooKeeperServer.finishSessionInit`).
            None => {
                connection.stats.sent += 1;
                self.stats.sent += 1;
            }
        }
        true
    }
}

impl Connection {
    /// The answer that tells a client that its session has expired.
    pub(super) fn refuse_session(&mut self) {
        self.put_connect_response(0, 0, [0; PASSWORD_LEN]);
        self.state = State::Closing;
    }

    fn put_connect_response(&mut self, timeout_ms: i32, session_id: SessionId, password: [u8; PASSWORD_LEN]) {
        let out = self.output.end();
        let frame = out.len();
        out.extend_from_slice(&[0; 4]);
        ConnectResponse { protocol_version: 0, timeout_ms, session_id, password: Some(&password) }.encode(out);
        if self.knows_read_only {
            self.read_only.encode(out);
        }
        end_reply(out, frame);
    }
}

/// What a stranger probably wanted.
pub(super) fn hint_of(head: &[u8; 4]) -> &'static str {
    match head {
        b"GET " | b"POST" | b"HEAD" | b"PUT " => "this looks like HTTP",
        [0x16, 3, ..] => "this looks like TLS on a plaintext port",
        [b'a'..=b'z', b'a'..=b'z', b'a'..=b'z', b'a'..=b'z'] => "this looks like an unknown four-letter word",
        _ => "",
    }
}
