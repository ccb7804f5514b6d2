//! Requests the [`Report`] of one server on its client port, within a deadline.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use super::findings::FINDINGS_FIELD;
use super::four_letter::{self, Response};
use super::rehearsal::has_missed_any;
use super::report::{BRIEF_FIELD, REHEARSAL_REQUEST, REPORT_REQUEST, Report, Role, TRIAL_REQUEST};
use super::session_secrets::SecretsReport;
use super::status::{MemberStatus, Status};
use crate::config::address_families::look_up;
use crate::consensus::rehearsal::{Rehearsal, WAIT_UNITS};
use crate::os::dial::connect_to_any;
use crate::security::tls::Dialler;

const RESPONSE_BYTES_MAX: usize = 1 << 20;
pub(crate) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";
/// What is said of a server that has accepted a connection, and has not responded within the timeout.
pub(crate) const TIMED_OUT: &str = "no response in time";

#[derive(Debug, thiserror::Error)]
#[error("no ZooKeeper response: this is not a client port, it requires TLS, or it has reached maxClientCnxns")]
struct NoResponse;

/// How long a member may take to respond, unless the operator says otherwise.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_millis(600);
/// A handshake takes more round trips, and much longer on a Java server that has just started.
pub(crate) const TLS_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How much longer a member may take for trial handshakes with members that hang.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// A member says how long its rehearsal may take. This bounds a wrong answer.
const REHEARSAL_WAIT_MAX_MS: i64 = 120_000;
const REHEARSAL_POLL: Duration = Duration::from_millis(50);
/// The members that are asked in turn, if one stops responding.
const WITNESSES_MAX: usize = 2;

#[derive(Clone)]
pub(crate) struct Prober {
    pub tls: Option<Dialler>,
    /// The total time for all requests to one server. Only a name lookup can take longer.
    pub timeout: Duration,
}

/// Two numbers of `srvr` that only grow.
pub(super) struct Progress {
    pub packets: u64,
    pub zxid: i64,
}

impl Prober {
    /// `server` is `host:port`.
    pub(crate) fn report(&self, server: &str) -> io::Result<Report> {
        let deadline = Instant::now() + self.timeout;
        let response = match self.ask(server, REPORT_REQUEST, deadline) {
            // A member closes its connections when its role changes.
            first if is_closed(&first) => self.ask(server, REPORT_REQUEST, deadline)?,
            first => first?,
        };
        if response.starts_with('{') {
            return Ok(serde_json::from_str(&response)?);
        }
        let mut report = from_srvr(&response)?;
        if report.role.serves() {
            // The whitelist may refuse any of these.
            let ask = |word: &[u8]| self.ask(server, word, deadline).unwrap_or_default();
            add_conf(&ask(b"conf"), &mut report);
            if report.implementation != "oxkeeper"
                && let Some((_, version)) = fields(&ask(b"envi")).find(|(name, _)| *name == "oxkeeper.version")
            {
                (report.implementation, report.version) = ("oxkeeper".into(), version.into());
                // Its report is turned off, so its secrets and its confinement are not known.
                report.session_secrets = Some(SecretsReport::default());
                report.confinement = Some(Default::default());
            }
            let sample =
                |(zxid, digest): (&str, &str)| Some((i64::from_str_radix(zxid, 16).ok()?, digest.parse().ok()?));
            report.digests = fields(&ask(b"hash")).filter_map(sample).collect();
        }
        Ok(report)
    }

    /// Has the voters rehearse an election, and waits for the result. `None` if no voter that stays can rehearse, or
    /// none has a result in time. The member `leaving` is the last voter to be asked, because it may be cut off from the
    /// others. Observers come after it.
    pub(crate) fn rehearse(&self, status: &Status, leaving: Option<i64>) -> Option<Rehearsal> {
        let mut voters = Vec::from_iter(status.members.iter().filter(|one| one.voter && one.is_synced));
        if voters.iter().all(|one| Some(one.id) == leaving || !status.can_rehearse(one)) {
            return None;
        }
        // A server that does not report its intake does not report closed election ports either.
        let is_earlier = |one: &MemberStatus| one.report.as_ref().is_none_or(|report| report.intake.is_none());
        voters
            .sort_by_key(|one| (Some(one.id) == leaving, !one.healthy, is_earlier(one), Some(one.id) != status.leader));

        let able = Vec::from_iter(voters.iter().filter(|one| status.can_rehearse(one)).map(|one| one.id));
        let observers = status.members.iter().filter(|one| !one.voter && one.is_synced);
        let witnesses = voters.into_iter().chain(observers).filter_map(|one| {
            let (address, report) = one.response()?;
            Some((address, report.rehearsal_unit_ms?, report.rehearsal.as_ref().filter(|_| !one.voter)))
        });

        witnesses.take(WITNESSES_MAX).find_map(|(address, unit_ms, last_of_observer)| {
            // An observer passes the request on, but the leader may be one that ignores it.
            let Some(first) = self.rehearse_at(address, unit_ms) else { return last_of_observer.cloned() };
            if has_missed_any(&first, &able) { self.rehearse_at(address, unit_ms) } else { Some(first) }
        })
    }

    /// A server that fails here is not counted on, and the next survey says what is wrong with it.
    fn rehearse_at(&self, server: &str, unit_ms: i64) -> Option<Rehearsal> {
        let wait_ms = unit_ms.saturating_mul(WAIT_UNITS).min(REHEARSAL_WAIT_MAX_MS);
        let requested = Instant::now();
        // A slow server still gets the request.
        if self
            .ask(server, REHEARSAL_REQUEST, requested + self.timeout)
            .is_err_and(|it| it.kind() != io::ErrorKind::TimedOut)
        {
            return None;
        }

        loop {
            std::thread::sleep(REHEARSAL_POLL);
            let report = self.report(server);
            let waited_ms = requested.elapsed().as_millis() as i64;

            let has_stopped = report.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
            let fresh = report.ok().and_then(|report| report.rehearsal).filter(|it| it.age_ms <= waited_ms + 1);
            if fresh.is_some() || has_stopped || waited_ms > wait_ms {
                return fresh;
            }
        }
    }

    /// If a voter cannot rehearse, has all try new TLS connections with their loaded certificates, for
    /// [`Status::can_stop_despite`].
    pub(crate) fn try_handshakes(&self, status: &mut Status) {
        if status.rehearsal.as_ref().is_none_or(|rehearsal| rehearsal.unable.is_empty()) {
            return;
        }

        for member in status.members.iter_mut().filter(|member| member.voter) {
            if let Some(address) = &member.address
                && let Some(report) = member.report.as_mut().filter(|report| report.has_quorum_tls)
            {
                let response = self.ask(address, TRIAL_REQUEST, Instant::now() + self.timeout + TRIAL_TIMEOUT);
                report.failed_handshakes = response.ok().and_then(|json| serde_json::from_str(&json).ok());
            }
        }

        // One end of a connection can try both certificates.
        let reports =
            || status.members.iter().filter(|one| one.voter).filter_map(|one| Some((one.id, one.report.as_ref()?)));
        let untried =
            Vec::from_iter(reports().filter(|(_, report)| report.failed_handshakes.is_none()).map(|(id, _)| id));
        if untried.len() > 1 && reports().any(|(_, report)| report.has_quorum_tls) {
            status.warnings.push(format!("new TLS connections between the members {untried:?} could not be tried"));
        }
    }

    /// Asks at one address of a `host:port`.
    pub(super) fn progress(&self, (server, address): (&str, SocketAddr)) -> Option<Progress> {
        let deadline = Instant::now() + self.timeout;
        let socket = TcpStream::connect_timeout(&address, self.timeout).ok()?;
        let response = self.exchange(server, socket, b"srvr", deadline).ok()?;
        Some(Progress { packets: field(&response, "Received")?.parse().ok()?, zxid: from_srvr(&response).ok()?.zxid? })
    }

    fn ask(&self, server: &str, request: &[u8], deadline: Instant) -> io::Result<String> {
        let addresses = look_up(server)?;
        match time_left(deadline).and_then(|timeout| connect_to_any(&addresses, timeout)) {
            Ok(socket) => self.exchange(server, socket, request, deadline),
            // A firewall may drop the packets of a member that is running.
            Err(error) if error.kind() == io::ErrorKind::TimedOut => Err(unreachable()),
            Err(error) => Err(error),
        }
    }

    fn exchange(&self, server: &str, socket: TcpStream, request: &[u8], deadline: Instant) -> io::Result<String> {
        let host = server.rsplit_once(':').map_or(server, |(host, _)| host).trim_matches(['[', ']']);
        let tls = self.tls.as_ref().map(|tls| tls.to(host).for_words());

        let response = four_letter::exchange(socket, tls.as_ref(), request, RESPONSE_BYTES_MAX, || time_left(deadline));
        let response = response.and_then(|Response { bytes, end }| match end {
            // Apache ZooKeeper leaves the last byte of the request unread, and its close becomes a reset.
            Err(error) if !matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof) => {
                Err(error)
            }
            _ => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        });
        response.map_err(|error| if error.kind() == io::ErrorKind::WouldBlock { timed_out() } else { error })
    }
}

/// Whether the server has accepted the connection, and closed it without a response.
fn is_closed(response: &io::Result<String>) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    match response {
        Ok(text) => text.is_empty(),
        Err(error) => matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof),
    }
}

/// Whether a client would be rejected too: the server has closed the connection, or its certificate has expired.
pub(super) fn is_rejection(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
        || error.get_ref().is_some_and(|inner| inner.is::<NoResponse>())
        || error.to_string().to_lowercase().contains("expired")
}

pub(super) fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, TIMED_OUT)
}

pub(super) fn unreachable() -> io::Error {
    io::Error::new(io::ErrorKind::HostUnreachable, "no connection in time")
}

fn time_left(deadline: Instant) -> io::Result<Duration> {
    Some(deadline.saturating_duration_since(Instant::now())).filter(|left| !left.is_zero()).ok_or_else(timed_out)
}

/// The names and values in the response to `srvr`, `mntr`, `conf`, `envi` or `hash`.
pub(crate) fn fields(response: &str) -> impl Iterator<Item = (&str, &str)> {
    response.lines().filter_map(|line| {
        let at = [line.find('\t'), line.find('='), line.find(": ")].into_iter().flatten().min()?;
        Some((line[..at].trim(), line[at + 1..].trim())).filter(|(name, _)| !name.is_empty())
    })
}

fn field<'a>(response: &'a str, wanted: &str) -> Option<&'a str> {
    fields(response).find(|(name, _)| *name == wanted).map(|(_, value)| value)
}

fn from_srvr(response: &str) -> io::Result<Report> {
    if let Some(json) = field(response, BRIEF_FIELD) {
        return Ok(serde_json::from_str(json)?);
    }
    let findings = field(response, FINDINGS_FIELD).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
    if response.starts_with(NOT_SERVING) {
        return Ok(Report { findings, ..Report::default() });
    }
    let (Some(version), Some(mode)) = (field(response, "Zookeeper version"), field(response, "Mode")) else {
        return Err(io::Error::new(io::ErrorKind::InvalidData, NoResponse));
    };
    let roles = [Role::Standalone, Role::Leader, Role::Follower, Role::Observer, Role::ReadOnly];
    let zxid = field(response, "Zxid").and_then(|zxid| u64::from_str_radix(zxid.strip_prefix("0x")?, 16).ok());
    let connections = field(response, "Connections").and_then(|count| count.parse::<u64>().ok());
    Ok(Report {
        implementation: "zookeeper".into(),
        version: version.split(['-', ',']).next().unwrap_or_default().into(),
        role: roles.into_iter().find(|role| role.name() == mode).unwrap_or_default(),
        zxid: zxid.map(|zxid| zxid as i64),
        // Do not count the connection of this request.
        clients: connections.map(|count| count.saturating_sub(1)),
        znodes: field(response, "Node count").and_then(|count| count.parse().ok()),
        findings,
        ..Report::default()
    })
}

fn add_conf(response: &str, report: &mut Report) {
    let port = |name| field(response, name)?.parse().ok();
    report.membership = response.split_once("membership: \n").map(|(_, lines)| lines.to_owned());
    let id = field(response, "serverId").and_then(|id| id.parse().ok()).filter(|_| report.membership.is_some());
    report.id = report.id.or(id);
    report.peer_ports = report.peer_ports.or(port("quorumPort").zip(port("electionPort")));
}
