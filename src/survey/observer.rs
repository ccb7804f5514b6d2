//! How an Oxkeeper observer keeps up with a Java leader, for a trial before a migration. No I/O.

use std::collections::BTreeMap;

use serde::Serialize;

use super::report::{Report, Resources, Role};
use super::status::{Status, lag};

#[derive(Debug, Clone, Serialize)]
pub(crate) struct ObserverProgress {
    pub id: i64,
    pub matching_transactions: u64,
    pub differing_transactions: u64,
    pub lag: u64,
    pub resources: Resources,
}

impl ObserverProgress {
    /// The observers among the members and the `named` servers. The voters need not list an observer.
    pub(super) fn of_all<'a>(status: &'a Status, named: impl Iterator<Item = &'a Report>) -> Vec<ObserverProgress> {
        let leader = status.leader.and_then(|id| status.member(id).ok()?.report.as_ref());
        let Some(leader) = leader.filter(|leader| leader.implementation == "zookeeper") else { return Vec::new() };

        let reports = named.chain(status.members.iter().filter_map(|member| member.report.as_ref()));
        let observers = reports.filter_map(|report| Self::of(report, leader));
        BTreeMap::from_iter(observers.map(|observer| (observer.id, observer))).into_values().collect()
    }

    fn of(report: &Report, leader: &Report) -> Option<ObserverProgress> {
        let [matching_transactions, differing_transactions] =
            report.digest_counts.filter(|_| report.role == Role::Observer)?;
        Some(ObserverProgress {
            id: report.id?,
            matching_transactions,
            differing_transactions,
            lag: lag(leader.zxid?, report.zxid?),
            resources: report.resources?,
        })
    }
}
