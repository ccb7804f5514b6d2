//! What a client has shown about reading its large replies. While others have stopped reading and fill the pool for
//! replies, that decides how much of the pool's reserve it may use (see `limits.rs`).

use super::Resource;
use crate::reactor::HEADER;
use crate::reactor::connection::Connection;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::reactor) enum Reading {
    #[default]
    Unknown,
    /// It has been given a large reply.
    Served,
    /// It has sent something after such a reply had left, or has pinged while it waited for one.
    Prompt,
    /// Since it was last idle, a reply has stayed unsent from one sweep to the next.
    Slow,
}

impl Reading {
    pub(in crate::reactor) fn note_large_reply(&mut self) {
        if *self == Reading::Unknown {
            *self = Reading::Served;
        }
    }

    /// The part of the reserve that its pipelined requests may use. Frozen newcomers can fill only the first third.
    pub(super) fn part_of(self, reserve: usize) -> Option<usize> {
        match self {
            Reading::Slow => None,
            Reading::Unknown | Reading::Served => Some(reserve / 3),
            Reading::Prompt => Some(reserve * 2 / 3),
        }
    }
}

impl Connection {
    /// The client has sent these bytes, and its socket is not full.
    pub(in crate::reactor) fn note_sign_of_reading(&mut self, bytes: &[u8]) {
        let has_read = self.reading == Reading::Served && self.output.is_empty() && self.queue.is_empty();
        let has_pinged = bytes.len() == HEADER && self.reading != Reading::Slow && self.usage.needs(Resource::Output);

        if has_read || has_pinged {
            self.reading = Reading::Prompt;
        }
    }

    /// Runs with each sweep.
    pub(in crate::reactor) fn check_reading(&mut self, waits_for_server: bool, last_sweep_ms: i64) {
        if self.is_socket_full && self.stats.last_response_ms <= last_sweep_ms {
            self.reading = Reading::Slow;
        } else if self.reading == Reading::Slow && !self.is_socket_full && !waits_for_server {
            self.reading = Reading::Unknown;
        }
    }
}
