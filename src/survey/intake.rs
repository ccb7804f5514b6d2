//! How many more clients a server can take, and whether the other members could take those of one that stops. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::can_stop::Refusal;
use super::status::{Status, servers};
use crate::policy::guard::Source;

/// The addresses, and the sources, that a report covers on each port.
const BUSIEST_MAX: usize = 16;

/// What limits the new clients of one server. A limit of 0 is none.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Intake {
    /// The plain and the secure client port, if they are open. Each counts its connections separately.
    pub ports: [Option<PortLoad>; 2],
    /// `maxClientCnxns`.
    pub per_address_max: u64,
    /// `maxCnxns`.
    pub total_max: u64,
    /// The file descriptors that clients may still take. `None` without a limit.
    pub free_descriptors: Option<u64>,
    /// `None` unless clients can use TLS.
    pub has_valid_certificate: Option<bool>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PortLoad {
    pub connections: u64,
    /// The connections of the busiest addresses. A report names no client, so an address is only a hash of one byte.
    pub busiest: Vec<(u8, u64)>,
    /// The same by address and login. `None` if the server counts by address alone, as releases up to 2.0.0 do.
    pub busiest_sources: Option<Vec<(u8, u64)>>,
}

impl PortLoad {
    pub(crate) fn of(by_source: &[(Source, u64)]) -> PortLoad {
        let address_of = |source: &Source| source.address.to_canonical().to_string();
        let name_of = |source: &Source| match source.login.as_deref() {
            Some(login) => {
                let [certificate, user] = [&login.certificate, &login.sasl_user].map(|it| it.as_deref().unwrap_or(""));
                format!("{} {certificate} {user}", address_of(source))
            }
            None => address_of(source),
        };

        PortLoad {
            connections: by_source.iter().map(|(_, count)| count).sum(),
            busiest: busiest(by_source, address_of),
            busiest_sources: Some(busiest(by_source, name_of)),
        }
    }

    /// The busiest sources if they are wanted and known, and otherwise the busiest addresses.
    fn counts(&self, by_source: bool) -> &[(u8, u64)] {
        match &self.busiest_sources {
            Some(sources) if by_source => sources,
            _ => &self.busiest,
        }
    }
}

/// Sums the connections by name, and returns the largest sums with the hashes of their names.
fn busiest(by_source: &[(Source, u64)], name_of: impl Fn(&Source) -> String) -> Vec<(u8, u64)> {
    let mut sums = BTreeMap::<String, u64>::new();
    for (source, count) in by_source {
        *sums.entry(name_of(source)).or_default() += count;
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort_by_key(|(_, count)| std::cmp::Reverse(*count));

    // Of two names with the same hash, the busier one stays.
    let largest = sums.iter().take(BUSIEST_MAX).rev();
    let hashed = largest.map(|(name, count)| (crc32fast::hash(name.as_bytes()) as u8, *count));
    BTreeMap::from_iter(hashed).into_iter().collect()
}

/// The members to which clients could move. One whose intake is not known is taken to have room.
struct Takers<'a>(Vec<(i64, Option<&'a Intake>)>);

impl Status {
    /// `left_behind` are the members that would stop serving too.
    pub(super) fn can_move_clients(&self, id: i64, left_behind: &BTreeSet<i64>) -> Result<(), Refusal> {
        let overridable = |refusal: Refusal| Refusal {
            remedy: format!("{}. To accept the harm, add --ignore-clients", refusal.remedy),
            ..refusal
        };
        if let Some(other) = self.refuser_of_clients(id) {
            let why =
                format!("its clients would lose their sessions on server.{other}, which lacks their session secret");
            return Err(overridable(Refusal::new(
                why,
                "give all members the same session secrets, and run oxkeeper reload",
            )));
        }

        let serving = self.members.iter().filter(|one| one.is_synced && !left_behind.contains(&one.id));
        let serving = serving.filter(|one| one.report.as_ref().is_none_or(|report| !report.refuses_clients));
        let (own, others): (Vec<_>, Vec<_>) = serving.partition(|one| one.id == id);
        let Some(own) = own.first().and_then(|own| own.report.as_ref()) else { return Ok(()) };

        let takers = others.iter().map(|one| (one.id, one.report.as_ref().and_then(|report| report.intake.as_ref())));
        let intake = own.intake.clone().unwrap_or_default();
        Takers(takers.collect()).check(own.clients.unwrap_or(0), &intake).map_err(overridable)
    }
}

impl Takers<'_> {
    fn check(&self, clients: u64, own: &Intake) -> Result<(), Refusal> {
        let has_tls_clients = own.ports[1].as_ref().is_some_and(|secure| secure.connections > 0);
        let serves_tls = own.has_valid_certificate == Some(true) || has_tls_clients;

        if self.0.is_empty() && (clients > 0 || serves_tls) {
            let remedy = "check the certificates and connection limits of the other members";
            return Err(Refusal::new("no other member accepts clients", remedy));
        }

        let with_tls = self.with(|intake| intake.has_valid_certificate.is_some());
        let trusted = with_tls.with(|intake| intake.has_valid_certificate == Some(true));
        if serves_tls && trusted.0.is_empty() && !with_tls.0.is_empty() {
            let why = format!(
                "no client could connect with TLS, because the certificates of {} have expired",
                with_tls.names()
            );
            return Err(Refusal::new(why, "renew them, and run oxkeeper reload --all"));
        }

        let descriptors = "the limit on open files (ulimit -n, LimitNOFILE)";
        self.check_room(clients, "", descriptors, |intake| intake.free_descriptors)?;
        self.check_port(own, 0)?;
        trusted.check_port(own, 1)?;

        let tls_clients = own.ports[1].as_ref().map_or(0, |secure| secure.connections);
        trusted.check_room(tls_clients, " with TLS", descriptors, |intake| intake.free_descriptors)
    }

    fn check_port(&self, own: &Intake, port: usize) -> Result<(), Refusal> {
        let Some(load) = &own.ports[port] else { return Ok(()) };
        let takers = self.with(|intake| intake.ports[port].is_some());
        let room = |max: u64, used: u64| (max > 0).then(|| max.saturating_sub(used));

        takers.check_room(load.connections, "", "maxCnxns", |intake| {
            room(intake.total_max, intake.ports[port].as_ref()?.connections)
        })?;

        // The hashes of sources and of addresses cannot be compared. A count by address never finds too much room.
        let others = takers.0.iter().filter_map(|(_, intake)| (*intake)?.ports[port].as_ref());
        let by_source = others.chain([load]).all(|load| load.busiest_sources.is_some());

        load.counts(by_source).iter().try_for_each(|&(hash, count)| {
            takers.check_room(count, " from one address", "maxClientCnxns", |intake| {
                let same = intake.ports[port].as_ref()?.counts(by_source).iter().find(|(other, _)| *other == hash);
                room(intake.per_address_max, same.map_or(0, |(_, used)| *used))
            })
        })
    }

    /// `room` is `None` without a limit. Without any taker, clients use another kind of port, and no limit is at fault.
    fn check_room(
        &self,
        needed: u64,
        kind: &str,
        limit: &str,
        room: impl Fn(&Intake) -> Option<u64>,
    ) -> Result<(), Refusal> {
        let total = self.0.iter().try_fold(0u64, |sum, (_, intake)| Some(sum.saturating_add(room((*intake)?)?)));
        let Some(total) = total.filter(|total| *total < needed && !self.0.is_empty()) else { return Ok(()) };

        let why =
            format!("it has {needed} connections{kind}, and {limit} leaves room for only {total} on the other members");
        Err(Refusal::new(why, format!("raise that limit on {}", self.names())))
    }

    fn with(&self, is_kept: impl Fn(&Intake) -> bool) -> Self {
        Takers(self.0.iter().copied().filter(|(_, intake)| intake.is_none_or(&is_kept)).collect())
    }

    fn names(&self) -> String {
        servers(&Vec::from_iter(self.0.iter().map(|(id, _)| *id)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server with `maxClientCnxns=60`, and these connections from the host 10.0.0.`host`.
    fn plain(host: u8, count: u64) -> Intake {
        let load = PortLoad::of(&[(Source::new([10, 0, 0, host].into()), count)]);
        Intake { ports: [Some(load), None], per_address_max: 60, ..Intake::default() }
    }

    fn secure(count: u64, is_valid: bool) -> Intake {
        let Intake { ports: [load, _], .. } = plain(1, count);
        Intake { ports: [Some(PortLoad::default()), load], has_valid_certificate: Some(is_valid), ..plain(1, 0) }
    }

    /// Why the first of three members cannot stop, or nothing.
    fn refusal(own: &Intake, others: [Option<Intake>; 2]) -> String {
        let clients = own.ports.iter().flatten().map(|load| load.connections).sum();
        let takers = Takers((2..).zip(others.iter().map(Option::as_ref)).collect());
        takers.check(clients, own).err().map(|refusal| refusal.why).unwrap_or_default()
    }

    #[test]
    fn only_the_connections_of_the_same_address_use_up_its_limit() {
        assert!(refusal(&plain(1, 41), [Some(plain(1, 40)), Some(plain(1, 40))]).contains("maxClientCnxns"));

        for others in [
            [Some(plain(1, 40)), Some(plain(1, 39))],
            [Some(plain(2, 60)), Some(plain(3, 60))],
            [Some(plain(1, 60)), Some(Intake { per_address_max: 0, ..plain(1, 60) })],
            [Some(plain(1, 60)), None],
        ] {
            assert_eq!(refusal(&plain(1, 41), others), "");
        }
    }

    #[test]
    fn logins_at_one_address_have_their_own_room_unless_a_member_counts_by_address() {
        let of = |user| {
            let load = PortLoad::of(&[(Source::new([10, 0, 0, 1].into()).with_sasl_user(user), 60)]);
            Intake { ports: [Some(load), None], ..plain(1, 0) }
        };
        let older = |user| {
            let mut intake = of(user);
            intake.ports[0].as_mut().unwrap().busiest_sources = None;
            intake
        };

        assert_eq!(refusal(&of("shop"), [Some(of("blog")), Some(of("blog"))]), "");
        for (own, other) in [(of("shop"), of("shop")), (of("shop"), older("blog")), (older("shop"), of("blog"))] {
            assert!(refusal(&own, [Some(other.clone()), Some(other)]).contains("room for only 0"));
        }
    }

    #[test]
    fn the_room_of_all_other_members_adds_up() {
        let few_files = |free| Some(Intake { free_descriptors: Some(free), ..plain(2, 5) });
        assert!(refusal(&plain(1, 20), [few_files(10), few_files(9)]).contains("open files"));
        assert_eq!(refusal(&plain(1, 20), [few_files(10), few_files(10)]), "");

        let small = |total_max| Some(Intake { total_max, ..plain(2, 5) });
        assert!(refusal(&plain(1, 20), [small(15), small(14)]).contains("maxCnxns"));
        assert_eq!(refusal(&plain(1, 20), [small(15), small(15)]), "");
    }

    #[test]
    fn expired_certificates_matter_only_if_no_valid_one_remains_and_the_stop_takes_something_away() {
        let expired = || Some(secure(0, false));
        for own in [secure(0, true), secure(1, false)] {
            assert!(refusal(&own, [expired(), expired()]).contains("server.2, server.3 have expired"));
            assert_eq!(refusal(&own, [expired(), Some(secure(0, true))]), "");
        }

        assert_eq!(refusal(&secure(0, false), [expired(), expired()]), "");
        assert_eq!(refusal(&secure(0, true), [Some(plain(1, 0)), Some(plain(1, 0))]), "");
        assert!(refusal(&secure(50, true), [expired(), Some(secure(50, true))]).contains("room for only 10"));
    }
}
