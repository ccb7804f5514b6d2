//! Writes the record of clients, from which `oxkeeper history` learns who was behind a session. Nothing waits for it: if
//! its queue is full or its disk fails, entries are lost. `survey::past_clients` defines the files.

use crate::config::Config;
use crate::os::clock::Clock;
use crate::policy::throttle::LogLimiter;
use crate::reactor::Writer;
use crate::server::{ServerError, task_thread};
use crate::survey::PastClient;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use tokio::sync::mpsc::{Sender, channel};

/// Entries that may wait for the disk.
const QUEUED_MAX: usize = 16_384;
/// Entries in one write.
const BATCH_MAX: usize = 256;
const ERROR_LOG_INTERVAL_MS: i64 = 600_000;

/// It takes no entries until it is started.
#[derive(Default)]
pub(crate) struct ClientRecord(OnceLock<Sender<PastClient>>);

impl ClientRecord {
    pub(in crate::server) fn start(&self, config: &Config, clock: Clock) -> Result<(), ServerError> {
        if !config.history_record_clients {
            return Ok(());
        }
        let files = PastClient::files(Path::new(&config.data_dir));
        let (to, mut from) = channel(QUEUED_MAX);
        self.0.get_or_init(|| to);

        task_thread("client-record", async move {
            let mut log_limit = LogLimiter::new(ERROR_LOG_INTERVAL_MS);
            // The first batch is empty. It creates the file, by which `history` knows that clients are recorded.
            let mut batch = Vec::new();
            loop {
                if let Err(error) = append(&files, &batch, PastClient::FILE_BYTES_MAX)
                    && log_limit.pass(clock.now_ms()).is_some()
                {
                    tracing::warn!(%error, file = %files[1].display(), "cannot record who writes; oxkeeper history will lack some names");
                }

                batch.clear();
                if from.recv_many(&mut batch, BATCH_MAX).await == 0 {
                    return;
                }
            }
        })
    }

    pub(in crate::server) fn add(&self, writers: impl Iterator<Item = Writer>, time_ms: i64) {
        let Some(queue) = self.0.get() else { return };
        for Writer { session, address, identity, after } in writers {
            let address = std::net::SocketAddr::new(address.ip().to_canonical(), address.port()).to_string();
            let session = format!("{session:#x}");
            let _ = queue.try_send(PastClient { time_ms, session, after_zxid: after.0, address, identity });
        }
    }
}

/// Each entry begins with a line end, so that a write that was cut short does not spoil the next entry.
fn append([older, newer]: &[PathBuf; 2], entries: &[PastClient], bytes_max: u64) -> io::Result<()> {
    let text = String::from_iter(entries.iter().map(|entry| format!("\n{}", serde_json::json!(entry))));
    if newer.metadata().is_ok_and(|file| file.len() + text.len() as u64 > bytes_max) {
        std::fs::rename(newer, older)?;
    }

    crate::disk::owner::open(newer, OpenOptions::new().create(true).append(true).mode(0o640))?
        .write_all(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::proto::Zxid;

    #[test]
    fn the_files_keep_the_newest_entries_within_their_limit_and_survive_a_cut_line() {
        let dir = tempfile::tempdir().unwrap();
        let files = PastClient::files(dir.path());
        std::fs::write(&files[1], "\n{\"time_ms\":").unwrap();

        let entry = |after_zxid| PastClient { after_zxid, identity: "a\n\"b".into(), ..PastClient::default() };
        let read = || {
            let mut entries = Vec::new();
            PastClient::read(dir.path(), |entry| entries.push(entry)).unwrap();
            entries
        };
        append(&files, &[entry(0)], 1_000).unwrap();
        assert_eq!(read(), [entry(0)]);

        (1..=100).for_each(|zxid| append(&files, &[entry(zxid)], 1_000).unwrap());
        let kept = read();
        assert_eq!(kept, Vec::from_iter((101 - kept.len() as i64..=100).map(entry)));
        assert!(kept.len() > 10 && files.iter().all(|file| file.metadata().unwrap().len() <= 1_000));
    }

    #[test]
    fn a_full_queue_drops_entries_and_keeps_no_caller_waiting() {
        let (to, from) = channel(2);
        let writer =
            |session| Writer { session, address: ([10, 0, 0, 7], 1).into(), identity: String::new(), after: Zxid(1) };

        ClientRecord(to.into()).add((1..10).map(writer), 0);
        assert_eq!(from.len(), 2);
    }
}
