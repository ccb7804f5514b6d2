//! Shows the other members that this process runs while one step of the core takes long, such as the end of a session
//! with very many ephemeral znodes. A new leader would have to do the same work, so an election would not help.
//!
//! The packets renew no lease and do not count for `syncLimit`, which still ends the role of a core that hangs. Must not
//! take the core's lock.

use crate::consensus::extension::Extension;
use crate::server::peers::Link;
use crate::server::threads::sleep;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, Instant};

/// When the timer has run, and the links of that time.
pub(super) type TimerRun = (Instant, Vec<Link>);

/// While the timer does not run, each link gets an empty packet. This thread sleeps apart from the channel, so that the
/// timer does not wake it.
pub(super) fn run(from_timer: &Receiver<TimerRun>, interval: Duration) {
    let mut links = Vec::new();
    let mut since = Instant::now();

    loop {
        match from_timer.try_recv() {
            Ok((at, current)) => {
                since = at;
                links = current;
            }
            Err(TryRecvError::Empty) if since.elapsed() >= interval => {
                links.iter().filter(|link| link.send([Extension::default().packet()])).for_each(Link::flush);
                since = Instant::now();
            }
            Err(TryRecvError::Empty) => {
                if !sleep(interval.saturating_sub(since.elapsed())) {
                    return;
                }
            }
            Err(TryRecvError::Disconnected) => return,
        }
    }
}
