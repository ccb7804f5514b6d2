//! Reads the server list from one server, derives each member's client address, and queries all members in parallel.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use super::probe::{Prober, timed_out};
use super::report::{Report, Role};
use super::status::{Observation, Status};
use crate::config::{Config, Ensemble, Member, SystemProperties};
use crate::disk::process_scan;

/// How long the other named servers are waited for once one has supplied the server list.
const GRACE: Duration = Duration::from_millis(100);
/// The time beyond a probe's timeout for which its thread's result is awaited.
const SCHEDULING_MARGIN: Duration = Duration::from_millis(50);
/// Each member takes a thread, and the server list comes from the network.
const MEMBERS_MAX: usize = 255;

/// Opens a session on a server, and returns that server's id and the content of `/zookeeper/config`.
pub(crate) type ReadConfig = Arc<dyn Fn(&str) -> Result<(i64, String), String> + Send + Sync>;

/// A server from which the survey starts.
pub(crate) struct Seed {
    /// As `host:port`.
    pub address: String,
    pub report: Report,
}

/// A member's client address.
#[derive(Clone)]
struct Location {
    address: String,
    /// The server line has no client port, and the seed's is assumed.
    is_guess: bool,
}

impl Prober {
    /// Surveys the ensemble of these servers. `read_config` must return within `config_timeout`; it is used for servers
    /// whose four-letter words do not reveal the server list.
    pub(crate) fn survey(
        &self,
        servers: &[String],
        read_config: &ReadConfig,
        config_timeout: Duration,
    ) -> Result<Status, String> {
        let (prober, read_config) = (self.clone(), read_config.clone());
        let results = in_parallel(servers.to_vec(), move |server| seed(&prober, server, &read_config));
        let mut deadline = Instant::now() + self.timeout + config_timeout;
        let (mut seeds, mut failures) = (Vec::new(), Vec::new());
        while let Ok((_, result)) = results.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            match result {
                Ok(seed) => {
                    seeds.push(seed);
                    deadline = deadline.min(Instant::now() + GRACE);
                }
                Err(why) => failures.push(why),
            }
        }
        match seeds.is_empty() {
            true if failures.is_empty() => Err(format!("{}: {}", servers.join(","), timed_out())),
            true => Err(failures.join("; ")),
            false => self.survey_from(seeds, false),
        }
    }

    /// Surveys the ensemble of these seeds, of which there is at least one. With `is_own`, the first seed is the
    /// calling server, which is not asked again.
    pub(crate) fn survey_from(&self, mut seeds: Vec<Seed>, is_own: bool) -> Result<Status, String> {
        if let Some(at) = seeds.iter().position(|seed| seed.report.role == Role::Standalone) {
            let Seed { address, report } = seeds.swap_remove(at);
            return match seeds.iter().all(|other| other.report.role == Role::Standalone) {
                true => Ok(Status::standalone(address, report)),
                false => {
                    Err(format!("{address} is a standalone server, but other named servers belong to an ensemble"))
                }
            };
        }
        let lists = seeds.iter().filter_map(|seed| Some((seed.report.ensemble()?, seed)));
        let newest = lists.max_by_key(|(ensemble, seed)| (seed.report.role == Role::Leader, ensemble.version));
        let (ensemble, seed) = newest.ok_or_else(|| format!("{}: cannot parse its server list", seeds[0].address))?;
        let own = Some(seed).filter(|_| is_own);
        let known = |seed: &Seed| Some((seed.report.id?, Location { address: seed.address.clone(), is_guess: false }));
        let mut locations: BTreeMap<_, _> = seeds.iter().filter_map(known).collect();
        let mut observed = BTreeMap::new();
        self.observe(&ensemble, seed, own, &mut locations, &mut observed)?;
        // The seed may have missed a change of the membership.
        let reports = observed.values().filter_map(|observation| observation.report.as_ref().ok());
        let leaders = reports.filter(|report| report.role == Role::Leader).max_by_key(|report| report.zxid);
        let ensemble = leaders.and_then(Report::ensemble).unwrap_or(ensemble);
        self.observe(&ensemble, seed, own, &mut locations, &mut observed)?;
        Ok(Status::of(ensemble, observed))
    }

    /// Queries the members that are not in `observed` yet.
    fn observe(
        &self,
        ensemble: &Ensemble,
        seed: &Seed,
        own: Option<&Seed>,
        locations: &mut BTreeMap<i64, Location>,
        observed: &mut BTreeMap<i64, Observation>,
    ) -> Result<(), String> {
        if ensemble.members.len() > MEMBERS_MAX {
            return Err(format!("{}: its server list has more than {MEMBERS_MAX} members", seed.address));
        }
        let mut targets = Vec::new();
        for member in ensemble.members.values() {
            if observed.contains_key(&member.id) {
                continue;
            }
            let location = locations.remove(&member.id).or_else(|| self.locate(member, ensemble, seed));
            let report = match (own.filter(|own| own.report.id == Some(member.id)), &location) {
                (Some(own), _) => Ok(own.report.clone()),
                (None, None) => Err(unknown_address()),
                (None, Some(location)) => {
                    targets.push((member.id, location.address.clone()));
                    Err(timed_out())
                }
            };
            let is_guess = location.as_ref().is_none_or(|location| location.is_guess);
            let address = location.map(|location| location.address);
            observed.insert(member.id, Observation { address, is_guess, report });
        }
        let prober = self.clone();
        let results = in_parallel(targets, move |(id, address)| match prober.report(address)? {
            Report { id: Some(other), .. } if other != *id => Err(io::Error::other(format!("this is server.{other}"))),
            report => Ok(report),
        });
        let deadline = Instant::now() + self.timeout + SCHEDULING_MARGIN;
        while let Ok(((id, _), report)) = results.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            observed.entry(id).and_modify(|observation| observation.report = report);
        }
        Ok(())
    }

    /// The client address of a member, as seen from where the seed was reached.
    fn locate(&self, member: &Member, ensemble: &Ensemble, seed: &Seed) -> Option<Location> {
        let (seed_host, seed_port) = seed.address.rsplit_once(':')?;
        let line_port = |member: &Member| {
            let secure = member.secure_client().filter(|_| self.tls.is_some());
            secure.or(member.client.as_ref()).map(|client| client.port.to_string())
        };
        // A server line may name only the plaintext port, which takes TLS only with port unification.
        let seed_line_port = seed.report.id.and_then(|id| line_port(ensemble.members.get(&id)?));
        let is_other_port = self.tls.is_some() && seed_line_port.is_some_and(|port| port != seed_port);
        let peer_host = &member.addresses.first()?.host;
        let client_host = member.client.as_ref().map(|client| &client.host).filter(|host| !host.is_any());
        let host = client_host.filter(|host| !host.is_loopback()).unwrap_or(peer_host);
        let seed_is_remote = !Member::parse(0, &format!("{seed_host}:1:2")).ok()?.addresses[0].host.is_loopback();
        let host = match host.is_any() || host.is_loopback() && seed_is_remote {
            true => seed_host.to_owned(),
            false => client_host.filter(|_| host.is_loopback()).unwrap_or(host).to_string(),
        };
        let at = |port: String, is_guess| Location { address: format!("{host}:{port}"), is_guess };
        if let Some(port) = line_port(member).filter(|_| !is_other_port) {
            return Some(at(port, false));
        }
        let has_host = |other: &&Member| other.addresses.iter().any(|address| address.host == *peer_host);
        let shares_host = ensemble.members.values().filter(has_host).count() > 1;
        let local = (shares_host || peer_host.is_loopback()).then(|| self.local_port(member)).flatten();
        local.map(|port| at(port.to_string(), false)).or_else(|| (!shares_host).then(|| at(seed_port.into(), true)))
    }

    /// Finds the client port of a member on this host, from the zoo.cfg on its process's command line. Members that
    /// share a host have different client ports, so the seed's port cannot be assumed.
    fn local_port(&self, member: &Member) -> Option<u16> {
        let arguments =
            process_scan::command_lines().filter(|(pid, _)| process_scan::is_server(*pid)).flat_map(|(_, line)| line);
        let files = arguments.filter(|argument| argument.ends_with(".cfg") || argument.ends_with(".properties"));
        let mut configs = files.filter_map(|file| Config::load(Path::new(&file), &SystemProperties::default()).ok());
        let config = configs.find(|config| {
            let own = config.more.my_id.and_then(|id| config.more.ensemble.members.get(&id));
            own.is_some_and(|own| own.id == member.id && own.addresses == member.addresses)
        })?;
        config.secure_client_port.filter(|_| self.tls.is_some()).or(config.client_port)
    }
}

fn unknown_address() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "no process of it was found, and its server line has no client port")
}

/// A server's report, completed with its id and the server list.
fn seed(prober: &Prober, server: &str, read_config: &ReadConfig) -> Result<Seed, String> {
    let mut report = prober.report(server).map_err(|error| format!("{server}: {error}"))?;
    if report.membership.is_none() && report.role != Role::Standalone {
        if let Some(reason) = &report.reason {
            return Err(format!("{server} is not serving: {}", crate::wire::printable::escape(reason)));
        }
        if !report.role.serves() {
            return Err(format!(
                "{server} is running but has no quorum or is still syncing; it reveals its server list in that state \
                 only if it is Oxkeeper with statusReport.enabled=true"
            ));
        }
        let (id, membership) = read_config(server)?;
        (report.id, report.membership) = (Some(id), Some(membership));
    }
    Ok(Seed { address: server.to_owned(), report })
}

/// Runs `work` for each item on a thread of its own. The caller may stop waiting, because a name lookup has no timeout.
/// An item whose thread cannot start has no result.
fn in_parallel<T: Send + 'static, R: Send + 'static>(
    items: Vec<T>,
    work: impl Fn(&T) -> R + Clone + Send + 'static,
) -> Receiver<(T, R)> {
    let (sender, results) = channel();
    for item in items {
        let (sender, work) = (sender.clone(), work.clone());
        let _ = std::thread::Builder::new().name("survey".into()).spawn(move || {
            let result = work(&item);
            let _ = sender.send((item, result));
        });
    }
    results
}
