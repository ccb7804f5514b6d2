//! Evaluates the health of an ensemble from the reports of its members. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::Serialize;

use super::confinement::ConfinementReport;
use super::findings::Cause;
use super::observer::ObserverProgress;
use super::quorum;
use super::rehearsal::{RehearsalStatus, blamed_voters};
use super::report::{DiskSpace, FsyncTime, Report, Role};
use super::session_secrets::SecretsReport;
use crate::config::{Ensemble, PeerType};
use crate::consensus::rehearsal::Rehearsal;
use crate::wire::printable::escape;
use crate::wire::proto::Zxid;

/// A member that lags the leader by more transactions than this is not healthy. The members are not queried at the same
/// instant, so a busy ensemble always shows some lag.
const LAG_MAX: u64 = 10_000;
/// Less free disk space than this is a warning.
const FREE_PERCENT_MIN: u64 = 10;
/// A smaller difference between the voters' numbers of clients is not worth a warning.
const SPREAD_MIN: u64 = 30;
/// The state of a member that could not be asked, and that may be running.
const UNKNOWN: &str = "unknown";

/// The result of querying one member.
pub(super) struct Observation {
    pub address: Option<String>,
    /// The member may be running at another address.
    pub is_guess: bool,
    pub report: io::Result<Report>,
}

impl Observation {
    /// Whether the failure shows that the member hangs or has stopped, and not only that it could not be asked.
    pub(super) fn is_down(&self) -> bool {
        self.hangs()
            || !self.is_guess && self.report.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::ConnectionRefused)
    }

    pub(super) fn hangs(&self) -> bool {
        self.report.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut)
    }

    /// Whether the member hangs, or does not even accept a connection.
    pub(super) fn is_silent(&self) -> bool {
        self.hangs() || self.report.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::HostUnreachable)
    }

    pub(super) fn explain(&self, error: &io::Error) -> String {
        self.address.as_ref().map_or_else(|| error.to_string(), |address| format!("{address}: {error}"))
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Health {
    /// There is one leader, and every member is synced with it.
    Healthy,
    /// There is a quorum, but a member is down, is sick, lags, runs twice, has other data or has reached a budget.
    /// Or a member has a full disk, or refuses session passwords that are in use. Or the last rehearsal has failed.
    /// Or a client can get round confinement.
    Degraded,
    /// There is no quorum.
    Unavailable,
    /// Too few members could be asked to tell whether there is a quorum.
    #[default]
    Unknown,
}

#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Status {
    pub health: Health,
    pub summary: String,
    /// What to do, unless the ensemble is healthy.
    pub next_step: Option<String>,
    /// The disks and links that delay writes. They do not change the health.
    pub slow_writes: Vec<String>,
    pub leader: Option<i64>,
    /// How many more voters can fail, whichever they are. `None` without a quorum.
    pub failures_tolerated: Option<usize>,
    pub members: Vec<MemberStatus>,
    pub warnings: Vec<String>,
    /// The Oxkeeper observers of a Java leader.
    pub observers: Vec<ObserverProgress>,
    /// The last rehearsal. `None` for a standalone server.
    pub rehearsal: Option<RehearsalStatus>,
    /// A rehearsal that began after the operator's command.
    #[serde(skip)]
    pub fresh_rehearsal: Option<Rehearsal>,
    /// Empty for a standalone server.
    #[serde(skip)]
    pub ensemble: Ensemble,
}

#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct MemberStatus {
    /// 0 for a standalone server.
    pub id: i64,
    /// The client address.
    pub address: Option<String>,
    pub voter: bool,
    /// The name of a [`Role`], `down` or `unknown`.
    pub state: &'static str,
    /// The member serves, and is synced with the leader.
    #[serde(skip)]
    pub is_synced: bool,
    /// The member is synced, and not sick.
    pub healthy: bool,
    /// Why the member is sick.
    pub causes: Vec<Cause>,
    pub implementation: Option<String>,
    pub version: Option<String>,
    pub zxid: Option<String>,
    /// Transactions behind the leader.
    pub lag: Option<u64>,
    /// `None` if the member and the leader have reported no digest of the same transaction.
    pub digest_matches: Option<bool>,
    pub clients: Option<u64>,
    pub disk: Option<DiskSpace>,
    pub fsync: Option<FsyncTime>,
    /// To the leader.
    pub round_trip_ms: Option<i64>,
    pub memory_bytes: Option<u64>,
    /// The memory budget, or else the limit of the process or the host.
    pub memory_max_bytes: Option<u64>,
    pub znodes: Option<u64>,
    /// `None` without `session.secretFile`.
    pub session_secrets: Option<SecretsReport>,
    /// `None` if the member confines no client, or has not responded.
    pub confinement: Option<ConfinementReport>,
    /// Why the member is not healthy, or why its row is incomplete.
    pub problem: Option<String>,
    /// The voters whose lines in this member's server list lead to its own host, each with the explanation.
    #[serde(skip)]
    pub misleading_lines: Vec<(i64, String)>,
    #[serde(skip)]
    pub report: Option<Report>,
}

impl Status {
    pub(super) fn standalone(address: String, report: Report) -> Status {
        let sick = BTreeSet::from_iter(report.findings.sick.iter().copied());
        let member = MemberStatus { address: Some(address), voter: true, healthy: true, ..MemberStatus::from(report) };
        let member = member.with_findings(&sick);
        let problem = member.problem.as_ref().map_or_else(String::new, |problem| format!("; {problem}"));

        Status {
            health: if member.is_dependable() && !member.is_over_budget() { Health::Healthy } else { Health::Degraded },
            summary: format!("a standalone server, without redundancy{problem}"),
            leader: None,
            failures_tolerated: Some(0),
            warnings: own_warnings(&member),
            members: vec![member],
            ..Status::default()
        }
        .with_confinement_compared()
        .with_stages_compared()
        .with_advice()
    }

    pub(super) fn of(ensemble: Ensemble, mut observed: BTreeMap<i64, Observation>) -> Status {
        observed.retain(|id, _| ensemble.members.contains_key(id));
        let reports = observed.iter().filter_map(|(id, observation)| Some((*id, observation.report.as_ref().ok()?)));
        let leaders = reports.filter(|(_, report)| report.role == Role::Leader);
        // A deposed leader may still report itself as the leader, so the highest zxid decides. One that is known
        // from the peer links has proven its quorum.
        let leader = leaders
            .max_by_key(|(_, report)| (report.unreachable.is_some(), report.zxid))
            .map(|(id, report)| (id, report.clone()));
        let evaluate = |(id, observation)| member_status(id, &ensemble, observation, leader.as_ref());
        let sick = sick_members(&observed, leader.as_ref().map(|(id, _)| *id));
        let members: Vec<_> = observed.into_iter().map(evaluate).map(|member| member.with_findings(&sick)).collect();
        let margin = |counts: &dyn Fn(&MemberStatus) -> bool| quorum::margin(&ensemble, &members, counts);

        // A member that is sick, or would fail in an election, keeps the ensemble available but adds no redundancy.
        let rehearsal = RehearsalStatus::of(&ensemble, &members);
        let blamed = blamed_voters(rehearsal.failures.iter());
        let is_dependable = |member: &MemberStatus| member.is_dependable() && !blamed.contains(&member.id);
        let has_quorum = leader.is_some() && margin(&|member| member.is_synced).is_some();
        let failures_tolerated = has_quorum.then(|| margin(&is_dependable).unwrap_or(0));

        let may_serve =
            |one: &MemberStatus| one.state == UNKNOWN || one.report.as_ref().is_some_and(|it| it.role.serves());
        let any_serves = members.iter().filter_map(|one| one.report.as_ref()).any(|report| report.role.serves());
        let is_open =
            members.iter().any(|one| one.voter && one.state == UNKNOWN && (one.address.is_some() || any_serves))
                && margin(&may_serve).is_some();
        let reports = members.iter().filter_map(|member| member.report.as_ref());
        let duplicates = BTreeSet::from_iter(reports.flat_map(|report| &report.findings.duplicates));
        let health = match failures_tolerated {
            None if is_open => Health::Unknown,
            None => Health::Unavailable,
            _ if members.iter().any(MemberStatus::is_over_budget) || !duplicates.is_empty() => Health::Degraded,
            _ if !rehearsal.missing_election_links.is_empty() => Health::Degraded,
            _ if members.iter().all(|member| is_dependable(member) && !member.has_other_data()) => Health::Healthy,
            _ => Health::Degraded,
        };
        let warnings = members.iter().flat_map(|member| warnings(member, &ensemble)).chain(spread_warning(&members));
        let warnings = duplicates.iter().map(ToString::to_string).chain(warnings).chain(rehearsal.warnings()).collect();
        let leader = leader.map(|(id, _)| id);
        let unknown = members.iter().filter(|one| one.state == UNKNOWN).map(|one| format!("server.{}", one.id));
        let summary = match health {
            Health::Unknown => {
                format!("no quorum is proven, because {} could not be asked", Vec::from_iter(unknown).join(", "))
            }
            _ => summary(&members, leader, failures_tolerated),
        };
        let rehearsal = Some(if has_quorum { rehearsal } else { rehearsal.without_forecast() });
        Status {
            health,
            summary,
            leader,
            failures_tolerated,
            members,
            warnings,
            rehearsal,
            ensemble,
            ..Status::default()
        }
        .with_secrets_compared()
        .with_confinement_compared()
        .with_advice()
    }

    fn with_advice(self) -> Status {
        Status { next_step: self.next_step(), slow_writes: self.slow_writes(), ..self }
    }

    pub(crate) fn member(&self, id: i64) -> Result<&MemberStatus, String> {
        if self.ensemble.members.is_empty() {
            return Err("this is a standalone server, not an ensemble".into());
        }
        self.members.iter().find(|member| member.id == id).ok_or_else(|| {
            let ids: Vec<_> = self.members.iter().map(|member| member.id.to_string()).collect();
            format!("server.{id} is not a member; the members are {}", ids.join(", "))
        })
    }

    pub(crate) fn is_healthy(&self, id: i64) -> bool {
        self.member(id).is_ok_and(|member| member.healthy)
    }
}

impl MemberStatus {
    /// The client address and the report of a member that has responded itself.
    pub(crate) fn response(&self) -> Option<(&String, &Report)> {
        self.address.as_ref().zip(self.report.as_ref().filter(|report| report.unreachable.is_none()))
    }

    /// Whether its digest is known to differ from the leader's.
    pub(crate) fn has_other_data(&self) -> bool {
        self.digest_matches == Some(false)
    }

    /// Whether clients may be sent to this member.
    pub(crate) fn takes_clients(&self) -> bool {
        self.healthy && self.response().is_some_and(|(_, report)| !report.refuses_clients)
    }

    /// The member still serves, but it stops at the first write that does not fit.
    pub(super) fn has_full_disk(&self) -> bool {
        self.disk.is_some_and(DiskSpace::is_full)
    }

    fn is_dependable(&self) -> bool {
        self.healthy && !self.has_full_disk()
    }

    pub(super) fn is_over_budget(&self) -> bool {
        self.report.as_ref().is_some_and(|report| !report.budgets_reached.is_empty())
    }

    /// Adds the health problems that any member has reported about this one.
    fn with_findings(mut self, sick: &BTreeSet<(i64, Cause)>) -> MemberStatus {
        let is_withdrawn = self.report.as_ref().is_some_and(|report| report.findings.withdrawn.is_some());
        let causes = sick.iter().filter(|(id, _)| *id == self.id).map(|(_, cause)| *cause);
        // An unreachable election port is a symptom of a member that is down, not the cause.
        self.causes = causes.filter(|cause| *cause != Cause::ElectionPort || self.state != "down").collect();
        self.is_synced = self.healthy && !is_withdrawn;
        self.healthy = self.is_synced && self.causes.is_empty();
        let texts =
            self.causes.iter().map(|cause| cause.text()).chain(is_withdrawn.then_some("it is behind the ensemble"));
        let texts = Vec::from_iter(texts.chain(self.problem.as_deref()));
        self.problem = (!texts.is_empty()).then(|| texts.join("; "));
        self
    }
}

/// The findings of all members. From a deposed leader, only the findings about itself count.
fn sick_members(observed: &BTreeMap<i64, Observation>, leader: Option<i64>) -> BTreeSet<(i64, Cause)> {
    let mut sick = BTreeSet::new();
    for (id, observation) in observed {
        let Ok(report) = &observation.report else { continue };
        let is_replaced = report.role == Role::Leader && leader != Some(*id);
        sick.extend(report.findings.sick.iter().filter(|(member, _)| member == id || !is_replaced));
    }
    sick
}

impl From<Report> for MemberStatus {
    fn from(report: Report) -> MemberStatus {
        let text = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        MemberStatus {
            state: report.role.name(),
            implementation: text(&report.implementation),
            version: text(&report.version),
            zxid: report.zxid.filter(|zxid| *zxid >= 0).map(|zxid| format!("{zxid:#x}")),
            clients: report.clients,
            disk: report.disk,
            fsync: report.fsync,
            round_trip_ms: report.round_trip_ms,
            memory_bytes: report.resources.map(|resources| resources.memory_bytes),
            memory_max_bytes: report.resources.and_then(|resources| resources.memory_max_bytes),
            znodes: report.znodes,
            session_secrets: report.session_secrets.clone(),
            confinement: report.confinement.clone(),
            report: Some(report),
            ..MemberStatus::default()
        }
    }
}

fn member_status(
    id: i64,
    ensemble: &Ensemble,
    observation: Observation,
    leader: Option<&(i64, Report)>,
) -> MemberStatus {
    let voter = ensemble.role(id) == PeerType::Participant;
    let status = match observation.report {
        Ok(report) => responding(id, voter, report, leader),
        Err(ref error) => {
            let leader = leader.map(|(_, report)| report).filter(|_| !observation.is_down());
            let is_absent = voter && leader.is_some_and(|leader| leader.followers.is_some());
            let is_down = observation.is_down() || is_absent || error.kind() == io::ErrorKind::ConnectionRefused;
            silent(id, observation.explain(error), leader, is_down)
        }
    };
    MemberStatus { id, address: observation.address, voter, ..status }
}

fn responding(id: i64, voter: bool, mut report: Report, leader: Option<&(i64, Report)>) -> MemberStatus {
    let acked = leader.and_then(|(_, leader)| leader.followers.as_ref()?.iter().find(|(follower, _)| *follower == id));
    report.zxid = report.zxid.or(acked.map(|(_, zxid)| *zxid));
    let lag = leader.and_then(|(_, leader)| Some(lag(leader.zxid?, report.zxid?))).filter(|_| report.role.serves());
    let is_dropped =
        |leader: &Report| leader.followers.as_ref().is_some_and(|all| all.iter().all(|(one, _)| *one != id));
    let problem = match (report.role, leader) {
        (Role::Standalone, _) => Some("it runs standalone, outside the ensemble; check its zoo.cfg".to_owned()),
        (role, _) if !role.serves() => {
            Some(report.reason.clone().unwrap_or_else(|| "it has no leader, or is syncing".into()))
        }
        (_, None) => Some("its leader does not respond".into()),
        (Role::Leader, Some((leader, _))) if *leader != id => Some(format!("server.{leader} leads a later epoch")),
        (Role::Observer, _) if voter => Some("it still runs as an observer".into()),
        (Role::Follower, Some((_, leader))) if voter && is_dropped(leader) => {
            Some("the leader does not count it as a follower".into())
        }
        _ => lag.filter(|lag| *lag > LAG_MAX).map(|lag| format!("it is {lag} transactions behind the leader")),
    };
    let digest_matches = leader.and_then(|(_, leader)| {
        let of_leader = |zxid| leader.digests.iter().find(|(at, _)| *at == zxid).map(|(_, digest)| *digest);
        report.digests.iter().rev().find_map(|(zxid, digest)| Some(of_leader(*zxid)? == *digest))
    });
    let healthy = problem.is_none();
    let source = report.unreachable.as_ref().map(|why| format!("shown as its peers see it ({why})"));
    let problem = problem.into_iter().chain(source).reduce(|problem, source| format!("{problem}; {source}"));
    let misleading_lines = report.ensemble().map_or_else(Vec::new, |list| misleading_lines(id, &list));
    MemberStatus { healthy, problem, lag, digest_matches, misleading_lines, ..MemberStatus::from(report) }
}

fn misleading_lines(id: i64, list: &Ensemble) -> Vec<(i64, String)> {
    let Some(own) = list.members.get(&id) else { return Vec::new() };
    let explain = |peer| {
        format!(
            "server.{id} has only a wildcard or loopback address for server.{peer}; put the host name into that line"
        )
    };
    list.voters().filter(|peer| peer.is_misleading_for(own)).map(|peer| (peer.id, explain(peer.id))).collect()
}

/// The status of a member that did not respond. `leader` is given if the member may be running, because the
/// leader's report may show that the member is connected.
fn silent(id: i64, why: String, leader: Option<&Report>, is_down: bool) -> MemberStatus {
    let acked = leader.and_then(|leader| leader.followers.as_ref()?.iter().find(|(follower, _)| *follower == id));
    let observes = leader.is_some_and(|leader| leader.observers.contains(&id));
    if acked.is_none() && !observes {
        return MemberStatus {
            state: if is_down { "down" } else { UNKNOWN },
            problem: Some(why),
            ..Default::default()
        };
    }
    let lag = acked.and_then(|(_, acked)| Some(lag(leader?.zxid?, *acked)));
    MemberStatus {
        state: if observes { Role::Observer } else { Role::Follower }.name(),
        healthy: lag.is_none_or(|lag| lag <= LAG_MAX),
        zxid: acked.map(|(_, zxid)| format!("{zxid:#x}")),
        lag,
        problem: Some(format!("shown as the leader sees it ({why})")),
        ..MemberStatus::default()
    }
}

/// The number of transactions by which a member lags. A member that serves has all transactions of earlier epochs.
pub(super) fn lag(leader: i64, member: i64) -> u64 {
    let epoch_start = Zxid::new(Zxid(leader).epoch(), 0).0;
    u64::try_from(leader.saturating_sub(member.max(epoch_start))).unwrap_or(0)
}

fn warnings(member: &MemberStatus, ensemble: &Ensemble) -> Vec<String> {
    let Some(report) = &member.report else { return Vec::new() };
    let voters = |ensemble: &Ensemble| ensemble.voters().map(|voter| voter.id).collect::<Vec<_>>();
    let cases = [
        (member.has_other_data(), "has other data than the leader: their digests differ"),
        (report.ensemble().is_some_and(|own| voters(&own) != voters(ensemble)), "has a different list of voters"),
        (report.is_reconfiguring, "knows a reconfiguration that is not committed yet"),
    ];
    let found = cases.into_iter().filter(|(applies, _)| *applies);
    let lines = member.misleading_lines.iter().map(|(_, why)| why.clone());
    found.map(|(_, what)| format!("server.{} {what}", member.id)).chain(lines).chain(own_warnings(member)).collect()
}

/// The warnings that do not depend on other members.
fn own_warnings(member: &MemberStatus) -> Vec<String> {
    let Some(report) = &member.report else { return Vec::new() };
    let budgets = report
        .budgets_reached
        .iter()
        .map(|key| format!("rejects writes that add data: it has reached the budget {key}"));
    let reported = budgets.chain(report.warnings.clone()).map(|what| format!("server.{} {}", member.id, escape(&what)));
    disk_warning(member).into_iter().chain(memory_warning(member)).chain(reported).collect()
}

/// Observers do not count, because they often have clients of their own.
fn spread_warning(members: &[MemberStatus]) -> Option<String> {
    let counts =
        Vec::from_iter(members.iter().filter(|one| one.voter && one.takes_clients()).filter_map(|one| one.clients));
    let least = counts.iter().min()?;
    let most = counts.iter().max()?;
    (most - least >= SPREAD_MIN && most / 3 > *least)
        .then(|| format!("the clients are spread unevenly, from {least} to {most} for a voter; see oxkeeper rebalance"))
}

fn memory_warning(member: &MemberStatus) -> Option<String> {
    Some(format!("server.{} {}", member.id, member.report.as_ref()?.resources?.memory_warning()?))
}

fn disk_warning(member: &MemberStatus) -> Option<String> {
    if member.has_full_disk() && member.is_synced {
        return Some(format!("server.{} has a full disk, and cannot serve once a write fails there", member.id));
    }

    let free = member.disk?.free_percent();
    (free < FREE_PERCENT_MIN).then(|| format!("server.{} has only {free}% free disk space", member.id))
}

fn summary(members: &[MemberStatus], leader: Option<i64>, failures_tolerated: Option<usize>) -> String {
    let count =
        |counts: fn(&MemberStatus) -> bool| members.iter().filter(|member| member.voter && counts(member)).count();
    let (voters, synced, running) = (count(|_| true), count(|one| one.is_synced), count(|one| one.report.is_some()));
    let Some(leader) = leader else {
        return format!("no leader responds; {running} of {voters} voters respond");
    };
    let alone = quorum::with_oracle(members, true).find(|one| one.is_synced);
    let margin = match (failures_tolerated, alone) {
        (None, _) => "that is no quorum".into(),
        (Some(0), Some(one)) => format!("the oracle lets server.{} continue alone", one.id),
        (Some(0), None) if synced == 2 && quorum::with_oracle(members, false).next().is_some() => {
            "the oracle decides whether one can continue alone".into()
        }
        (Some(0), None) => "the next failure loses the quorum".into(),
        (Some(failures), _) => format!("{failures} more can fail"),
    };
    let sick = members.iter().filter(|member| !member.causes.is_empty());
    let sick = String::from_iter(sick.map(|member| format!(", server.{} is sick", member.id)));
    format!("server.{leader} leads, {synced} of {voters} voters are synced{sick}; {margin}")
}

pub(super) fn servers(ids: &[i64]) -> String {
    Vec::from_iter(ids.iter().map(|id| format!("server.{id}"))).join(", ")
}
