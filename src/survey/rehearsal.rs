//! What the members' last rehearsal says about the next election, for `status`, the web page and the gauge of
//! redundancy. The decisions that need a fresh one are in `can_stop` and `handover`. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::status::{MemberStatus, Status, servers};
use crate::config::{Ensemble, Member};
use crate::consensus::rehearsal::{Failure, Rehearsal, SLOW_UNITS, Step};
use crate::wire::printable::escape;

/// The members' results of one rehearsal differ in age by less than this.
const SAME_REHEARSAL_MS: i64 = 2_000;
/// One cause can fail every pair of voters, so a warning names only the first few.
const FAILURES_SHOWN: usize = 3;
pub(super) const LINK_REMEDY: &str = "check the member's name in DNS, and the firewall in front of its election port";

#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct RehearsalStatus {
    /// `None` if no member has a result.
    pub age_ms: Option<i64>,
    /// How long an election would take. `None` if it could fail.
    pub election_ms: Option<i64>,
    pub failures: Vec<Failure>,
    /// The pairs of voters that could not open a new election connection. The first one dials.
    pub missing_election_links: Vec<(i64, i64)>,
    /// The synced voters that cannot rehearse.
    pub unable: Vec<i64>,
    /// One line for the operator. Empty if there is nothing to say.
    pub summary: String,
    #[serde(skip)]
    is_slow: bool,
}

impl RehearsalStatus {
    pub(super) fn of(ensemble: &Ensemble, members: &[MemberStatus]) -> RehearsalStatus {
        let last = last_rehearsal(members);
        let synced = || members.iter().filter(|one| one.voter && one.is_synced);
        let unable = Vec::from_iter(synced().filter(|one| !can_rehearse(one, members, last)).map(|one| one.id));
        let mut status = RehearsalStatus { unable, ..RehearsalStatus::default() };

        if let Some(last) = &last.map(|last| with_ports_judged(last.clone(), ensemble)) {
            // A member that is down has its own problem.
            let is_current =
                |failure: &&Failure| ends(failure).all(|id| synced().any(|one| one.id == id && confirms(one, failure)));
            let unit_ms = members.iter().find_map(|one| one.report.as_ref()?.rehearsal_unit_ms).unwrap_or(i64::MAX);

            status.age_ms = Some(last.age_ms);
            status.election_ms = last.election_ms();
            status.failures = last.latent_failures().filter(is_current).cloned().collect();
            status.missing_election_links = last
                .missing_election_links()
                .filter(|link| {
                    [link.0, link.1].iter().all(|id| synced().any(|one| one.id == *id && confirms_link(one)))
                })
                .collect();
            status.is_slow = status.election_ms.is_some_and(|ms| ms > unit_ms.saturating_mul(SLOW_UNITS));
        }

        let is_awaited = last.is_none() && synced().count() > status.unable.len();
        let parts = [status.result(), is_awaited.then(|| "no rehearsal of an election yet".into()), status.limit()];
        status.summary = Vec::from_iter(parts.into_iter().flatten()).join("; ");
        status
    }

    /// Without a quorum, the time that an election would have taken says nothing about the present.
    pub(super) fn without_forecast(self) -> RehearsalStatus {
        let summary = if self.failures.is_empty() { String::new() } else { self.summary };
        RehearsalStatus { election_ms: None, summary, ..self }
    }

    fn result(&self) -> Option<String> {
        let outcome = match self.election_ms {
            _ if !self.failures.is_empty() => "the next election may fail".into(),
            Some(ms) => format!("an election would take about {} ms", ms.max(1)),
            None => "it did not cover the present members".into(),
        };
        Some(format!("rehearsal {} s ago: {outcome}", self.age_ms? / 1_000))
    }

    /// Says for which voters a verdict rests on their present state alone.
    pub(crate) fn limit(&self) -> Option<String> {
        (!self.unable.is_empty()).then(|| {
            format!(
                "{} cannot rehearse an election (Apache ZooKeeper, Oxkeeper up to 1.3.0, or no status report)",
                servers(&self.unable)
            )
        })
    }

    /// One warning for each step that has failed, with its remedy.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut by_step = BTreeMap::<Step, Vec<&Failure>>::new();
        for failure in &self.failures {
            by_step.entry(failure.step).or_default().push(failure);
        }

        let mut warnings = Vec::new();
        for failures in by_step.into_values() {
            let mut shown = Vec::from_iter(failures.iter().take(FAILURES_SHOWN).map(ToString::to_string));
            if failures.len() > FAILURES_SHOWN {
                shown.push(format!("and {} more", failures.len() - FAILURES_SHOWN));
            }
            warnings.push(format!("{}. Remedy: {}", escape(&shown.join("; ")), failures[0].remedy()));
        }

        if !self.missing_election_links.is_empty() {
            let shown =
                Vec::from_iter(self.missing_election_links.iter().take(FAILURES_SHOWN).copied().map(describe_link));
            warnings
                .push(format!("{}, so a member that restarts may not rejoin. Remedy: {LINK_REMEDY}", shown.join("; ")));
        }

        if let Some(ms) = self.election_ms.filter(|_| self.is_slow) {
            warnings.push(format!(
                "an election would take {:.1} s, so a silent leader is replaced only after syncLimit; check the disks of \
                 dataDir, DNS, the network and the members' CPU time",
                ms as f64 / 1e3
            ));
        }
        warnings
    }
}

impl Status {
    pub(super) fn can_rehearse(&self, voter: &MemberStatus) -> bool {
        can_rehearse(voter, &self.members, self.fresh_rehearsal.as_ref().or_else(|| last_rehearsal(&self.members)))
    }

    /// The fresh rehearsal, for a verdict. Without one, no voter has taken part.
    pub(super) fn evidence(&self) -> Rehearsal {
        // A voter that has just been upgraded may still be listed as unable.
        let unable = self.members.iter().filter(|one| !self.can_rehearse(one)).map(|one| one.id).collect();
        with_ports_judged(Rehearsal { unable, ..self.fresh_rehearsal.clone().unwrap_or_default() }, &self.ensemble)
    }
}

/// Applies what the server list says about quorum ports. The members do that too, but not during an upgrade from 1.4.0,
/// whose restarts wait for these verdicts.
fn with_ports_judged(mut rehearsal: Rehearsal, ensemble: &Ensemble) -> Rehearsal {
    for voter in ensemble.voters() {
        let shares = |other: &&Member| {
            voter.addresses.iter().zip(&other.addresses).any(|(own, other)| {
                own.host == other.host
                    && own.quorum_port == other.quorum_port
                    && own.election_port != other.election_port
            })
        };
        rehearsal.share_port(voter.id, &Vec::from_iter(ensemble.voters().filter(shares).map(|other| other.id)));
    }

    ensemble.voters().filter(|it| ensemble.weight(it.id) == 0).for_each(|it| rehearsal.disregard_port(it.id));
    rehearsal
}

pub(super) fn describe_link((member, peer): (i64, i64)) -> String {
    format!("server.{member} cannot connect to the election port of server.{peer}")
}

/// Whether it has left out one of these voters without a failure, as it can just after that voter's start. Another
/// rehearsal then says more.
pub(crate) fn has_missed_any(rehearsal: &Rehearsal, voters: &[i64]) -> bool {
    let has_failed = |id: i64| rehearsal.failures.iter().flat_map(ends).any(|end| end == id);
    voters.iter().any(|id| rehearsal.absent.contains(id) && !has_failed(*id))
}

/// Few voters without which none of these failures remains.
pub(crate) fn blamed_voters<'a>(failures: impl Iterator<Item = &'a Failure>) -> BTreeSet<i64> {
    let (own, mut links): (Vec<_>, Vec<_>) = failures.partition(|failure| failure.peer.is_none());
    let mut blamed = BTreeSet::from_iter(own.iter().map(|failure| failure.member));

    loop {
        links.retain(|link| !ends(link).any(|id| blamed.contains(&id)));

        let mut counts = BTreeMap::<i64, usize>::new();
        for id in links.iter().flat_map(|link| ends(link)) {
            *counts.entry(id).or_default() += 1;
        }
        let Some((worst, _)) = counts.into_iter().max_by_key(|(_, count)| *count) else { return blamed };
        blamed.insert(worst);
    }
}

/// The one or two voters that a failure concerns.
pub(super) fn ends(failure: &Failure) -> impl Iterator<Item = i64> + use<> {
    std::iter::once(failure.member).chain(failure.peer)
}

/// The newest rehearsal, as seen by the member that has received the most parts of it.
fn last_rehearsal(members: &[MemberStatus]) -> Option<&Rehearsal> {
    let all = || members.iter().filter_map(|member| member.report.as_ref()?.rehearsal.as_ref());
    let newest_ms = all().map(|rehearsal| rehearsal.age_ms).min()?;

    let same = all().filter(|rehearsal| rehearsal.age_ms.saturating_sub(newest_ms) < SAME_REHEARSAL_MS);
    same.min_by_key(|it| (it.absent.len(), std::cmp::Reverse(it.closed_election_ports.len()), it.age_ms))
}

/// Whether a verdict needs this voter's part of a rehearsal. Its own report knows best, because it may just have been
/// upgraded or replaced by Apache ZooKeeper.
fn can_rehearse(voter: &MemberStatus, members: &[MemberStatus], rehearsal: Option<&Rehearsal>) -> bool {
    let announces = |one: &MemberStatus| one.report.as_ref().is_some_and(|it| it.rehearsal_unit_ms.is_some());

    match (voter.response(), rehearsal) {
        (Some(_), _) => announces(voter) || rehearsal.is_some_and(|it| it.parts.contains_key(&voter.id)),
        (None, Some(rehearsal)) => !rehearsal.unable.contains(&voter.id),
        (None, None) => members.iter().any(announces),
    }
}

/// Whether the member's own last result has this failure too. It lacks it if the member has restarted since, or if it
/// closed its quorum port before the dial, as a leader does that stops. One that reports no results cannot object.
fn confirms(member: &MemberStatus, failure: &Failure) -> bool {
    let report = member.report.as_ref().filter(|report| report.rehearsal_unit_ms.is_some());
    report.is_none_or(|report| report.rehearsal.as_ref().is_some_and(|own| failure.is_among(&own.failures)))
}

/// Like [`confirms`]. Release 1.4.0 does not report such links, so only a member without any result objects.
fn confirms_link(member: &MemberStatus) -> bool {
    member.report.as_ref().is_none_or(|report| report.rehearsal_unit_ms.is_none() || report.rehearsal.is_some())
}
