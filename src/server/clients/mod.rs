//! Client connections: listeners, connection limits and reactor threads.

pub(super) mod budgets;
pub(super) mod client_port;
pub(super) mod limits;
pub(super) mod mailbox;
pub(super) mod reactor_thread;
