//! The table of reasons for which the server closes a client connection. No other module may spell a reason's label.
//! The reactor records the first reason of each connection, and `server::driver::closes` logs and counts it.
//!
//! Most reasons close a connection at once. These allow a wait first:
//!
//! - A member that loses its leader *holds* its connections through the election (`member::clients::hold`). `NoLeader` closes
//!   one of them when its session could expire, unless its lease has run out first. It closes all if holding is
//!   disabled, or if for `syncLimit` the member has lagged, had a stalled log, or failed to join the serving members.
//! - During a hold, `SnapshotSync` applies if the member needs a SNAP sync, or if over 32 MiB of replies and events wait.
//!   `OutcomeUnknown` applies if the new history cannot show what became of a request, as when the member returns to the
//!   same epoch with an unanswered write.
//! - A *lease* is the leader's confirmation that a session cannot expire yet (`member::clients::lease`). When the last one is 30 %
//!   of the session timeout old, replies are withheld. At 60 %, `LeaseRanOut` lets the client move to another member.
//! - `IdleTimeout` applies after `nio.sessionlessCnxnTimeout` without a session. With a session, it applies after twice
//!   the longer of that and the session timeout, so the session normally expires first.
//! - `UnreadReplies` and `IncompleteRequest` apply only if a stalled client holds memory that other clients need.
//! - `SilentBacklog` applies after a session timeout without new bytes, or after three if the backlog hides them
//!   (`reactor::limits::backlog`).

use tracing::Level;

macro_rules! reasons {
    ($($variant:ident = $label:literal, $level:ident, $text:literal;)*) => {
        /// Why the server closes a client connection.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum CloseReason {
            $(#[doc = $text] $variant),*
        }

        impl CloseReason {
            /// Every reason, at the index of its discriminant.
            pub(crate) const ALL: &[CloseReason] = &[$(CloseReason::$variant),*];
        }

        const TABLE: &[(&str, Level, &str)] = &[$(($label, Level::$level, $text)),*];
    };
}

// A reason that is preceded by a warning with the details has the level INFO.
reasons! {
    SessionClosed = "session_closed", DEBUG, "the client has closed its session";
    SessionExpired = "session_expired", INFO, "the session has expired, or the client has the wrong password for it";
    SessionMoved = "session_moved", INFO, "the session has moved to another connection";
    IdleTimeout = "idle_timeout", INFO, "the connection was idle for too long";
    FourLetterWord = "four_letter_word", DEBUG, "a four-letter word was answered";

    LeaseRanOut = "lease_ran_out", INFO, "no leader has confirmed the session in time";
    NoLeader = "no_leader", INFO, "this member has no leader";
    SnapshotSync = "snapshot_sync", WARN, "this member needs a snapshot, or has missed too much to resume its clients";
    OutcomeUnknown = "outcome_unknown", WARN, "the outcome of a request is unknown after the loss of the leader";
    DataInDoubt = "data_in_doubt", INFO, "this member's data is damaged, or differs from the leader's";
    NotServing = "not_serving", INFO, "this member does not serve clients";
    ReadOnly = "read_only", INFO, "read-only mode begins, ends or cannot serve this client";
    ClientAhead = "client_ahead", INFO, "the client has seen a later zxid than this server";
    KeeperExtensions = "keeper_extensions", INFO, "the new leader does not have keeperExtensions.enabled";

    Shutdown = "shutdown", INFO, "the server is stopping";
    Restore = "restore", INFO, "the admin command restore replaces the data";
    Shed = "shed", INFO, "the admin command shed_connections has chosen it";

    Disconnected = "disconnected", INFO, "an operator has disconnected the session";
    ExpiredByOperator = "expired_by_operator", INFO, "an operator expires the session";
    Rebalanced = "rebalanced", INFO, "oxkeeper rebalance moves the session to another member";
    Blocked = "blocked", INFO, "its address or identity is blocked";
    TlsFailed = "tls_failed", INFO, "the TLS handshake failed";
    AuthFailed = "auth_failed", INFO, "authentication failed, or is required";
    BadRequest = "bad_request", INFO, "a packet is malformed, or exceeds the maximum length";
    UnknownOperation = "unknown_operation", WARN, "the server does not implement the requested operation";

    TooManyConnections = "too_many_connections", INFO, "a limit on connections or TLS handshakes is reached";
    Throttled = "throttled", WARN, "the throttle for connections, requests or large requests has refused it";
    UnreadReplies = "unread_replies", INFO, "it does not read its replies";
    UnreadEvents = "unread_events", INFO, "it does not read its watch events";
    IncompleteRequest = "incomplete_request", INFO, "it does not complete a large request";
    SilentBacklog = "silent_backlog", WARN, "its requests wait for a limit, and the server has long seen no sign that it is alive";
    RepliesTooLarge = "replies_too_large", WARN, "the replies to its pipelined reads are too large";
    TooManyWatches = "too_many_watches", INFO, "its watches take too much memory";
    SocketError = "socket_error", INFO, "the server cannot register the socket";
}

impl CloseReason {
    /// The value of `reason` in the log and in the metric.
    pub(crate) fn label(self) -> &'static str {
        TABLE[self as usize].0
    }

    /// The level of the log line.
    pub(crate) fn level(self) -> Level {
        TABLE[self as usize].1
    }

    /// The explanation in the log line.
    pub(crate) fn text(self) -> &'static str {
        TABLE[self as usize].2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_reason() {
        let page = include_str!("../../../docs/reference/troubleshooting.md");
        let section = page.split("\n## ").find(|section| section.starts_with("By close reason")).unwrap();
        let listed = section.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
        assert_eq!(Vec::from_iter(listed), Vec::from_iter(CloseReason::ALL.iter().map(|reason| reason.label())));
    }
}
