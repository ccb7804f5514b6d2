//! Shows the other members that this process runs while one step of the core takes long, such as the end of a session
//! with very many ephemeral znodes. A new leader would have to do the same work, so an election would not help.
//!
//! The packets renew no lease and do not count for `syncLimit`, which still ends the role of a core that hangs. Must not
//! take the core's lock.

use crate::consensus::extension::Extension;
use crate::server::peers::Link;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// The timer sends the current links whenever it runs. While it does not, each of them gets an empty packet.
pub(super) fn run(from_timer: &Receiver<Vec<Link>>, interval: Duration) {
    let mut links = Vec::new();
    loop {
        match from_timer.recv_timeout(interval) {
            Ok(current) => links = current,
            Err(RecvTimeoutError::Timeout) => {
                links.iter().filter(|link| link.send([Extension::default().packet()])).for_each(Link::flush);
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
