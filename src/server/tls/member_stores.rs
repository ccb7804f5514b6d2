//! The stores for TLS between members. A mistake in them stays hidden until the next election, and then stops the
//! ensemble. So new stores are tried first, and refused if they would break a connection that works with the old ones.

use super::stores::Stores;
use super::trial::{self, Contexts, NameChecks};
use crate::config::{Config, Ensemble, Member};
use crate::security::tls::{Accepting, Flaw, Settings};
use crate::server::live::{Part, Reload};
use crate::server::locked;
use rustls::ClientConfig;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// The ALPN name with which a trial asks for a member's staged stores. Java and earlier releases ignore it.
pub(super) const STAGED: &[u8] = b"oxkeeper-staged";
/// How long the results of trials are reused. Any client can ask for them.
const RESULTS_KEPT: Duration = Duration::from_millis(250);

/// The members with which a handshake fails, and why.
type Failures = Vec<(i64, String)>;
type CurrentEnsemble = Box<dyn Fn() -> Option<Ensemble> + Send + Sync>;

pub(in crate::server) struct MemberStores {
    stores: Arc<Stores<Contexts>>,
    pub(super) names: NameChecks,
    /// `sslQuorum`: outgoing connections use TLS. Otherwise TLS is only accepted, from members that a rolling upgrade
    /// has already switched.
    pub(super) dials: bool,
    me: Option<i64>,
    ensemble: OnceLock<CurrentEnsemble>,
    /// Watched stores that wait for the other members to have theirs. If all get a new CA at once, each would otherwise
    /// wait for the others for ever.
    staged: Mutex<Option<Accepting>>,
    last_failures: Mutex<Option<(Instant, Failures)>>,
}

fn build(settings: &Settings<'_>) -> Result<Contexts, Flaw> {
    let parts = settings.parts()?;
    let mut accepting = settings.accepting(&parts)?;
    // Otherwise a Java member that connects with TLS 1.2 selects a cipher suite that limits how much one key may
    // encrypt.
    accepting.prefer_own_suites();
    Ok((accepting, settings.dialling(&parts)?))
}

impl MemberStores {
    pub(super) fn new(config: &Config) -> Result<Self, Flaw> {
        Ok(MemberStores {
            stores: Stores::new(config, |config| Settings::of_members(config), build)?,
            names: NameChecks::of(config),
            dials: config.ssl_quorum,
            me: config.more.my_id,
            ensemble: OnceLock::new(),
            staged: Mutex::default(),
            last_failures: Mutex::default(),
        })
    }

    /// Names the source of the server list.
    pub(crate) fn follow(&self, ensemble: impl Fn() -> Option<Ensemble> + Send + Sync + 'static) {
        self.ensemble.get_or_init(|| Box::new(ensemble));
    }

    fn ensemble(&self) -> Ensemble {
        self.ensemble.get().and_then(|current| current()).unwrap_or_default()
    }

    pub(super) fn contexts(&self) -> Contexts {
        self.stores.context()
    }

    pub(super) fn staged(&self) -> Option<Accepting> {
        locked(&self.staged).clone()
    }

    /// Follows the files (`sslQuorumReloadCertFiles`). Returns whether they are in use.
    pub(super) fn refresh(&self) -> bool {
        let mut is_staged = false;
        let is_current = self.stores.refresh(|new| {
            self.vet_alone(new)?;
            *locked(&self.staged) = Some(new.0.clone());
            is_staged = true;
            self.vet_with_peers(&new.1, true)
        });

        if is_current || !is_staged {
            *locked(&self.staged) = None;
        }
        is_current
    }

    fn check_own_names(&self, chain: &[rustls::pki_types::CertificateDer<'_>]) -> io::Result<()> {
        let own = self.me.and_then(|me| self.ensemble().members.remove(&me));
        own.map_or(Ok(()), |own| trial::check_own_names(chain, self.names, &own))
    }

    /// The other members are assumed to trust what this one trusts, if that holds for the stores in use.
    fn vet_alone(&self, new: &Contexts) -> Result<(), String> {
        let attempt = |contexts| self.check_own_names(&trial::with_itself(contexts)?);
        match attempt(new.clone()) {
            Err(why) if attempt(self.contexts()).is_ok() => {
                Err(format!("TLS for the quorum: the members would refuse this member's certificate: {why}"))
            }
            _ => Ok(()),
        }
    }

    fn vet_with_peers(&self, new: &Arc<ClientConfig>, counts_staged: bool) -> Result<(), String> {
        let mut for_staged = new.clone();
        Arc::make_mut(&mut for_staged).alpn_protocols = vec![STAGED.into()];

        let broken = self.with_each_peer(|peer| {
            let attempt = |context: &Arc<ClientConfig>| trial::with_peer(context.clone(), self.names, peer);
            let why = attempt(new).err()?;
            (attempt(&self.contexts().1).is_ok() && !(counts_staged && attempt(&for_staged).is_ok())).then_some(why)
        });
        match broken.into_iter().find_map(|(id, why)| Some((id, why?))) {
            Some((id, why)) => Err(format!("TLS for the quorum: new connections to server.{id} would fail: {why}")),
            None => Ok(()),
        }
    }

    /// Runs `work` for all other members in parallel.
    fn with_each_peer<R: Send>(&self, work: impl Fn(&Member) -> R + Sync) -> Vec<(i64, R)> {
        let ensemble = self.ensemble();
        let peers = ensemble.members.values().filter(|peer| self.dials && Some(peer.id) != self.me);

        std::thread::scope(|scope| {
            let start = |peer| {
                let work = &work;
                (peer, std::thread::Builder::new().name("tls-trial".into()).spawn_scoped(scope, move || work(peer)))
            };
            let threads = Vec::from_iter(peers.map(start)).into_iter();
            threads
                .map(|(peer, thread)| {
                    (peer.id, thread.ok().and_then(|it| it.join().ok()).unwrap_or_else(|| work(peer)))
                })
                .collect()
        })
    }

    fn try_peers(&self) -> Vec<(i64, io::Result<()>)> {
        self.with_each_peer(|peer| trial::with_peer(self.contexts().1, self.names, peer))
    }

    /// Tries the stores in use with the members that can be reached.
    pub(crate) fn failures(&self) -> Failures {
        let mut last = locked(&self.last_failures);
        last.take_if(|(at, _)| at.elapsed() > RESULTS_KEPT);

        let (_, failures) = last.get_or_insert_with(|| {
            let failures = refusals(self.try_peers());
            (Instant::now(), failures)
        });
        failures.clone()
    }
}

fn refusals(results: Vec<(i64, io::Result<()>)>) -> Failures {
    results
        .into_iter()
        .filter_map(|(id, result)| Some((id, result.err().filter(trial::is_refusal)?.to_string())))
        .collect()
}

impl Part for MemberStores {
    fn prepare(self: Arc<Self>, reload: &mut Reload) -> Result<(), String> {
        let is_forced = reload.is_forced;
        self.stores.clone().prepare_vetted(reload, |new| match is_forced {
            true => Ok(()),
            false => self.vet_alone(new).and_then(|()| self.vet_with_peers(&new.1, false)),
        })
    }

    fn taken_without_reload(&self, _: &Config) -> Vec<String> {
        self.stores.taken_by_watch()
    }

    fn warning(&self) -> Option<String> {
        self.stores.refusal()
    }
}

/// The stores that a member would start with. `None` without TLS, or if they cannot be loaded.
fn stores_for_check(config: &Config) -> Option<MemberStores> {
    let stores = (config.is_quorum() && config.ssl_quorum).then(|| MemberStores::new(config))?.ok()?;
    let ensemble = config.more.ensemble.clone();
    stores.follow(move || Some(ensemble.clone()));
    Some(stores)
}

/// For `oxkeeper check`: what the other members present on their election ports.
pub(crate) fn certificates_of_members(config: &Config) -> Vec<(i64, io::Result<trial::Presented>)> {
    let Some(stores) = stores_for_check(config) else { return Vec::new() };
    stores.with_each_peer(|peer| trial::certificates_of(stores.contexts().1, peer))
}

/// For `oxkeeper check`: why a member that starts with the files of `config` could not connect to the running ones.
pub(crate) fn certificate_obstacles(config: &Config) -> Vec<String> {
    let Some(stores) = stores_for_check(config) else { return Vec::new() };

    let results = stores.try_peers();
    let own = match trial::with_itself(stores.contexts()) {
        Ok(chain) => stores.check_own_names(&chain).err(),
        // A trust store may list only the other members.
        Err(why) => results.iter().all(|(_, result)| result.is_err()).then_some(why),
    };

    let own = own.map(|why| format!("a member with the same TLS settings would refuse this one: {why}"));
    let peers = refusals(results).into_iter().map(|(id, why)| format!("a TLS connection to server.{id} fails: {why}"));
    own.into_iter().chain(peers).collect()
}
