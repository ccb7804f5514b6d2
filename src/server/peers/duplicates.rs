//! Keeps a second process with a voter's id from replacing that voter's connections, and remembers it for `status`.
//! [`crate::consensus::duplicate_id`] decides; this module supplies the times and addresses, and waits.

use super::Peers;
use crate::consensus::duplicate_id::{Contest, Verdict, silence_max_ms};
use crate::consensus::zab::ServerId;
use crate::os::log_limit::LogLimit;
use crate::os::resolver::look_up_quickly;
use crate::server::locked;
use crate::server::threads::sleep;
use crate::survey::Duplicate;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// How often a waiting claimant looks at the holder.
const POLL: Duration = Duration::from_millis(5);
/// How long a refusal is reported. The refused process tries again every few seconds.
const REPORTED_FOR: Duration = Duration::from_secs(15);

/// The open connection of a voter on one port.
#[derive(Debug, Clone, Copy)]
pub(super) struct Holder {
    pub address: IpAddr,
    /// When its last message arrived.
    pub heard: Instant,
}

/// The last refusal for each voter.
#[derive(Default)]
pub(super) struct Duplicates {
    refused: Mutex<BTreeMap<ServerId, (Duplicate, Instant)>>,
    warnings: LogLimit<ServerId>,
}

impl Peers {
    /// Waits until it is known whether a connection from `claimant` may take the place of the one that `holder` returns.
    /// Observers may share an id, as in Apache ZooKeeper.
    pub(super) fn claim_id(
        &self,
        id: ServerId,
        claimant: IpAddr,
        holder: impl Fn() -> Option<Holder>,
    ) -> Result<(), Duplicate> {
        if holder().is_none() || !self.address_book.is_voter(id) {
            return Ok(());
        }

        let arrived = Instant::now();
        let tick_ms = i64::from(self.config.tick_time_ms);
        let silence_max_ms = silence_max_ms(tick_ms, tick_ms * i64::from(self.config.sync_limit_ticks));
        let names = self.address_book.election_ports(id);
        let listed = Vec::from_iter(names.iter().flat_map(|(host, port)| look_up_quickly(host, *port)));
        let is_listed = |address: IpAddr| listed.iter().any(|at| at.ip().to_canonical() == address.to_canonical());

        while let Some(Holder { address, heard }) = holder() {
            let contest = Contest {
                holder_silence_ms: heard.elapsed().as_millis() as i64,
                waited_ms: arrived.elapsed().as_millis() as i64,
                is_holder_listed: is_listed(address),
                is_claimant_listed: is_listed(claimant),
            };
            match contest.verdict(silence_max_ms) {
                Verdict::Admit => break,
                Verdict::Wait if sleep(POLL) => {}
                // The server stops, and takes no more input.
                Verdict::Wait => break,
                Verdict::Refuse => {
                    return Err(Duplicate {
                        id,
                        connected: address.to_canonical(),
                        refused: claimant.to_canonical(),
                        port: None,
                    });
                }
            }
        }
        Ok(())
    }

    pub(super) fn report_duplicate(&self, duplicate: Duplicate) {
        locked(&self.duplicates.refused).insert(duplicate.id, (duplicate, Instant::now()));
        if self.duplicates.warnings.allows(duplicate.id) {
            tracing::error!("{duplicate}");
        }
    }

    /// The processes that were refused recently.
    pub fn duplicates(&self) -> Vec<Duplicate> {
        let refused = locked(&self.duplicates.refused);
        refused.values().filter(|(_, at)| at.elapsed() < REPORTED_FOR).map(|(duplicate, _)| *duplicate).collect()
    }
}
