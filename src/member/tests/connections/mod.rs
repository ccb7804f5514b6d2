//! What the reactors guarantee each connection, also beside heavy and slow clients.

mod backlog;
mod catch_up;
mod client_trouble;
mod close_reasons;
mod heavy;
mod limits;
mod live;
mod oversize;
mod reactors;
mod shared_replies;
mod slow_clients;
mod watches;

use super::*;
