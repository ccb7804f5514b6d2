//! Ties a server to a scope, for tests. Must use only the public methods of `Server`.

use super::Server;
use std::ops::Deref;

/// A [`Server`] that stops when it is dropped, also in a test that panics. [`Server::stop_on_drop`] returns it.
///
/// # Panics
///
/// Dropping it panics if the server has had a fatal error, unless the thread is panicking already.
#[must_use = "the server stops when the guard is dropped"]
pub struct ServerGuard(pub(super) Option<Server>);

impl Deref for ServerGuard {
    type Target = Server;

    fn deref(&self) -> &Server {
        self.0.as_ref().expect("only the drop takes the server")
    }
}

impl Drop for ServerGuard {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.0.take().map(Server::stop)
            && !std::thread::panicking()
        {
            panic!("the embedded server has failed: {error}");
        }
    }
}
