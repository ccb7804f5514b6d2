//! What Kerberos needs of this machine: the keytab, the default realm, the clock, and which proofs have come before. A member
//! that logs in to others also needs a KDC (`tickets`).

mod conf;
mod keytab;
mod tickets;

pub use tickets::Tickets;

use crate::config::{Config, LoginModule};
use crate::policy::auth::kerberos::{Fresh, Key, SKEW_S, Surroundings};
use crate::policy::auth::names::NameRules;
use crate::policy::auth::sasl::Mechanism;
use crate::server::ServerError;
use crate::server::net::addresses::look_up;
use conf::Krb5Conf;
use keytab::Keytab;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Hosts of which something is remembered: who greets may name any as its own.
const HOSTS_MAX: usize = 512;

fn refused(why: impl std::fmt::Display) -> ServerError {
    ServerError::Unsupported(format!("Kerberos: {why}"))
}

/// The keytab that a `Krb5LoginModule` names, and the default realm, which is empty where there is none.
fn login(config: &Config, module: &LoginModule) -> Result<(Keytab, String), ServerError> {
    let file = &config.krb5_config_file;
    let conf = Krb5Conf::read(file);
    for (file, error) in &conf.unread {
        tracing::warn!(?file, %error, "cannot read a Kerberos configuration file; without its default_realm, ids keep their realm");
    }
    let realm = config.krb5_realm.as_deref().or_else(|| conf.default_of("default_realm"));
    if realm.is_none() && config.require_kerberos_config {
        return Err(refused(format!("{} has no default_realm, which requireKerberosConfig requires", file.display())));
    }
    let realm = realm.unwrap_or_default().to_owned();
    let path = module.options.get("keyTab").map(String::as_str).or_else(|| conf.default_of("default_keytab_name"));
    let path = path.ok_or_else(|| refused("the JAAS login module needs the option keyTab"))?;
    // Without one, a ticket for any other service that has a key here would do. The login of the original fails.
    let principal = module.options.get("principal").filter(|principal| *principal != "*");
    let unnamed = || refused("the JAAS option principal must name the service, for example zookeeper/host@REALM");
    let principal = principal.ok_or_else(unnamed)?;
    let principal = if principal.contains('@') { principal.clone() } else { format!("{principal}@{realm}") };
    let path =
        path.split_once(':').filter(|(kind, _)| kind.eq_ignore_ascii_case("FILE")).map_or(path, |(_, path)| path);
    Ok((Keytab::open(path.into(), principal).map_err(refused)?, realm))
}

/// The mechanism for clients that a `Krb5LoginModule` asks for.
pub fn mechanism(config: &Config, module: &LoginModule) -> Result<Mechanism, ServerError> {
    let (keytab, realm) = login(config, module)?;
    let (names, removes) =
        (&config.kerberos_auth_to_local, (config.kerberos_remove_host, config.kerberos_remove_realm));
    let names = NameRules::new(names, realm, removes.0, removes.1)
        .map_err(|rule| refused(format!("invalid rule in security.auth_to_local, starting at: {rule}")))?;
    tracing::info!(keytab = %keytab.path.display(), keys = keytab.current().len(), "Kerberos authentication is enabled");
    Ok(Mechanism::Kerberos { world: Arc::new(World(keytab)), names })
}

/// What the tickets of members are judged by.
pub fn of_members(config: &Config, module: &LoginModule) -> Result<Box<dyn Surroundings>, ServerError> {
    Ok(Box::new(World(login(config, module)?.0)))
}

/// The name that the address of a host has, if that name has the address (`InetAddress.getCanonicalHostName`); else the host. One
/// that was found stays, as in the original: members need not find a name server to find each other again.
pub fn canonical(host: &str) -> String {
    static FOUND: LazyLock<Mutex<HashMap<String, String>>> = LazyLock::new(Mutex::default);
    let found = || FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(name) = found().get(host) {
        return name.clone();
    }
    let name = look_up(host, 0).first().and_then(|address| {
        dns_lookup::lookup_addr(&address.ip()).ok().filter(|name| look_up(name, 0).contains(address))
    });
    let Some(name) = name else { return host.to_owned() };
    let mut found = found();
    if found.len() < HOSTS_MAX {
        found.insert(host.to_owned(), name.clone());
    }
    name
}

/// The time and chance for one message.
pub fn fresh() -> Fresh {
    Fresh { now_us: since_1970().as_micros() as i64, number: rand::random(), bytes: rand::random() }
}

fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

struct World(Keytab);

/// One for all ports: clients and members may come to the same principal, and what was overheard at one port must not count at another.
static SEEN: LazyLock<Mutex<Seen>> = LazyLock::new(Mutex::default);

/// Proofs of this period and of the one before; a period is as long as one may count. Not by the wall clock: set back, it would end none,
/// and set forward, all of them.
#[derive(Default)]
struct Seen {
    since: Option<Instant>,
    now: HashSet<[u8; 32]>,
    before: HashSet<[u8; 32]>,
}

impl Surroundings for World {
    fn keys(&self) -> Arc<[Key]> {
        self.0.current()
    }

    fn now_s(&self) -> i64 {
        since_1970().as_secs() as i64
    }

    fn is_new(&self, proof: [u8; 32]) -> bool {
        SEEN.lock().unwrap_or_else(PoisonError::into_inner).is_new(proof, Instant::now())
    }
}

impl Seen {
    fn is_new(&mut self, proof: [u8; 32], now: Instant) -> bool {
        let period = Duration::from_secs(2 * SKEW_S.unsigned_abs());
        if self.since.is_none_or(|since| now.duration_since(since) > period) {
            (self.since, self.before) = (Some(now), std::mem::take(&mut self.now));
        }
        !self.before.contains(&proof) && self.now.insert(proof)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_counts_at_one_port_only() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, [&[5, 2][..], &keytab::tests::entry(&["zk", "h"], 1, None)].concat()).unwrap();
        let config = Config::embedded(&crate::config::SystemProperties::default()).unwrap();
        // As Java reads them.
        let options = [("keyTab", format!("file:{}", file.path().display())), ("principal", "ZK/H@A.COM".into())];
        let module =
            LoginModule { class: String::new(), options: options.map(|(name, value)| (name.into(), value)).into() };
        let Ok(Mechanism::Kerberos { world, .. }) = mechanism(&config, &module) else { panic!("no login") };
        assert!(world.is_new([7; 32]));
        assert!(!of_members(&config, &module).unwrap().is_new([7; 32]));
    }

    #[test]
    fn a_proof_counts_once_as_long_as_it_could() {
        let (mut seen, begin) = (Seen::default(), Instant::now());
        assert!(seen.is_new([1; 32], begin) && !seen.is_new([1; 32], begin));
        assert!(!seen.is_new([1; 32], begin + Duration::from_secs(601)));
        assert!(seen.is_new([2; 32], begin + Duration::from_secs(1203)));
        assert_eq!((seen.now.len(), seen.before.len()), (1, 0), "the first is forgotten");
    }
}
