//! Surveys the ensemble for the web page and for `move_leader`, and finds the other members' pages. `page_relay` asks those.

use super::Running;
use crate::config::Config;
use crate::security::tls::Dialler;
use crate::server::locked;
use crate::server::threads::blocking;
use crate::survey::{AdminEndpoint, MemberStatus, Prober, RESPONSE_TIMEOUT, Seed, Status};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// However many pages are open, the other members are queried at most this often.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
/// TLS stores are loaded again after this time, because they may have been rotated.
const STORES_INTERVAL: Duration = Duration::from_secs(30);

/// A dialler that is loaded when it is needed.
#[derive(Default)]
pub(super) struct RecentDialler(Mutex<Option<(Instant, Dialler)>>);

impl RecentDialler {
    /// It may block.
    pub(super) fn get<E>(&self, load: impl FnOnce() -> Result<Dialler, E>) -> Result<Dialler, E> {
        let mut recent = locked(&self.0);
        match recent.as_ref().filter(|(at, _)| at.elapsed() < STORES_INTERVAL) {
            Some((_, dialler)) => Ok(dialler.clone()),
            None => Ok(recent.insert((Instant::now(), load()?)).1.clone()),
        }
    }
}

/// Where a member was last seen.
#[derive(Clone)]
pub(super) struct Place {
    client_address: String,
    pub admin: Option<AdminEndpoint>,
}

impl Place {
    /// The host by which this server knows the member, as in a URL.
    pub(super) fn host(&self) -> &str {
        self.client_address.rsplit_once(':').map_or("", |(host, _)| host)
    }

    /// The `host:port` of its admin server.
    pub(super) fn authority(&self, admin: SocketAddr) -> String {
        match admin.ip().is_unspecified() || admin.ip().is_loopback() {
            true => format!("{}:{}", self.host(), admin.port()),
            false => admin.to_string(),
        }
    }

    fn page(&self, prefers_https: bool) -> Option<String> {
        let admin = self.admin.as_ref()?;
        let scheme = if admin.uses_https(prefers_https) { "https" } else { "http" };
        Some(format!("{scheme}://{}/", self.authority(admin.address)))
    }
}

#[derive(Default)]
pub(super) struct Survey {
    /// The response of `/api/ensemble`.
    pub fields: Value,
    /// It includes the members that have stopped responding.
    pub places: BTreeMap<i64, Place>,
    /// The members whose digests differ from the leader's.
    pub differing: Vec<i64>,
}

pub(super) struct EnsembleView {
    /// Set on a member without a plaintext client port. It queries the others over TLS, with its own certificate.
    tls: Option<Arc<(Config, RecentDialler)>>,
    prefers_https: bool,
    latest: tokio::sync::Mutex<Option<(Instant, Arc<Survey>)>>,
}

impl EnsembleView {
    pub(super) fn new(config: &Config) -> Self {
        let needs_tls = config.is_quorum() && config.client_port.is_none() && config.secure_client_port.is_some();
        EnsembleView {
            tls: needs_tls.then(|| Arc::new((config.clone(), RecentDialler::default()))),
            prefers_https: config.admin_force_https || config.admin_port_unification,
            latest: Default::default(),
        }
    }

    /// The result may be older than [`SURVEY_INTERVAL`] by `slack`.
    pub(super) async fn survey(&self, running: &Running, slack: Duration) -> Arc<Survey> {
        let mut latest = self.latest.lock().await;
        if let Some((_, survey)) = latest.as_ref().filter(|(at, _)| at.elapsed() < SURVEY_INTERVAL + slack) {
            return survey.clone();
        }

        let mut places = latest.as_ref().map_or_default(|(_, survey)| survey.places.clone());
        let (tls, runner, prefers_https) = (self.tls.clone(), running.runner.clone(), self.prefers_https);
        let survey = move || {
            let tls = tls.and_then(|tls| tls.1.get(|| Dialler::new(&tls.0)).ok());
            let prober = Prober { tls, timeout: RESPONSE_TIMEOUT };
            let report = runner.status_report(0);
            let (id, address) = (report.id, runner.own_address(&report));

            let mut differing = Vec::new();
            let fields = match prober.survey_from(&[Seed { address, report }], Some(&|| runner.status_report(0))) {
                Ok(mut status) => {
                    follow_places(&prober, &mut status, &mut places);
                    differing.extend(status.members.iter().filter(|one| one.has_other_data()).map(|one| one.id));
                    let pages = BTreeMap::from_iter(places.iter().map(|(id, place)| (id, place.page(prefers_https))));
                    json!({ "own_id": id, "status": status, "pages": pages })
                }
                Err(why) => json!({ "error": why }),
            };
            Survey { fields, places, differing }
        };
        let survey = Arc::new(blocking(survey).await.unwrap_or_default());
        latest.insert((Instant::now(), survey)).1.clone()
    }
}

/// Updates the places. A member that shares this host has no address once its process is gone, so its last one is tried.
fn follow_places(prober: &Prober, status: &mut Status, places: &mut BTreeMap<i64, Place>) {
    places.retain(|id, _| status.members.iter().any(|member| member.id == *id));
    for member in &mut status.members {
        if let Some((address, report)) = member.response() {
            places.insert(member.id, Place { client_address: address.clone(), admin: report.admin.clone() });
        } else if let Some(place) = places.get(&member.id).filter(|_| member.address.is_none())
            && let Err(error) = prober.report(&place.client_address)
            && error.kind() == io::ErrorKind::ConnectionRefused
            && !member.is_synced
        {
            let problem = Some(format!("{}: {error}", place.client_address));
            *member =
                MemberStatus { state: "down", address: Some(place.client_address.clone()), problem, ..member.clone() };
        }
    }
}
