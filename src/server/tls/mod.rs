//! TLS on the server's sockets: for clients, for HTTP ports and between members. Handshakes are too slow to run on a
//! reactor thread. Key stores and trust stores are in `crate::security::tls`.

mod clients;
mod https;
mod members;

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

/// How often the stores are checked for changes: those for clients always, those for members with
/// `sslQuorumReloadCertFiles`.
const RELOAD: Duration = Duration::from_secs(2);

/// Calls `load` whenever one of the files changes, so that new connections use the new stores. If a store is
/// invalid, the previous ones stay in use.
pub(in crate::server) async fn reload(
    files: Vec<PathBuf>,
    mut load: impl FnMut() -> Result<(), crate::server::ServerError>,
) {
    let times = || -> HashMap<&PathBuf, Option<SystemTime>> {
        let changed = |file: &PathBuf| file.metadata().and_then(|file| file.modified()).ok();
        files.iter().map(|file| (file, changed(file))).collect()
    };
    let (mut known, mut refused) = (times(), None);
    loop {
        tokio::time::sleep(RELOAD).await;
        let now = times();
        if now == known {
            continue;
        }
        let is_new_change = refused.replace(now.clone()) != Some(now.clone());
        match load() {
            Ok(()) => {
                tracing::info!("reloaded the key store and trust store; new connections use them");
                known = now;
            }
            // Another process may still be writing the file, so the next round tries again.
            Err(error) if is_new_change => {
                tracing::warn!(%error, "cannot reload the changed key store or trust store; keeping the previous ones")
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
pub(in crate::server) mod tests;

pub(in crate::server) use clients::{TlsSession, accept_handshake};
pub(in crate::server) use https::{Https, Stream};
pub(in crate::server) use members::Members;
