//! The tickets that this member shows to others. It gets them for all members before it needs them, and anew when half of their
//! time is over, so that a fail-over does not need the KDC. Members dial each other again and again: what the KDC has refused
//! is not asked for at once.

use super::{HOSTS_MAX, login, refused};
use crate::config::{Config, LoginModule};
use crate::security::kerberos::protocol::{Denial, Key, Ticket};
use crate::security::kerberos::{Failure, Kdcs, Keytab, Krb5Conf, Krb5Source, now_s, realm_of};
use crate::server::net::addresses::look_up;
use crate::server::{ServerError, locked};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Between two requests for the same ticket, when it is needed.
const PAUSE: Duration = Duration::from_secs(2);
/// The same at most, when nobody waits for it: the pause doubles with each failure.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// What there is for a service.
#[derive(Clone)]
struct Kept {
    /// When the KDC was asked last, and how long it is left alone behind that while nobody waits.
    asked: Instant,
    pause: Duration,
    /// The last good one while it lasts; else why there is none.
    ticket: Result<Ticket, String>,
    /// From when on another one is wanted, seconds since 1970.
    due_s: i64,
    /// The service has not taken it: it may have new keys.
    refused: bool,
}

/// What one has who talks to the KDC.
struct Login {
    /// When the KDC has not taken which keys, and why.
    denied: Option<(Instant, Arc<[Key]>, Denial)>,
    kdcs: Kdcs,
}

/// Those of one principal.
pub struct Tickets {
    keytab: Keytab,
    conf: Krb5Conf,
    /// `quorum.auth.kerberos.servicePrincipal`.
    service: String,
    /// `kerberos.minReLoginTimeMs`.
    login_pause: Duration,
    /// Never held while a KDC is waited for.
    kept: Mutex<HashMap<String, Kept>>,
    login: Mutex<Login>,
}

fn is_valid(ticket: &Ticket) -> bool {
    ticket.until_s > now_s()
}

impl Tickets {
    /// As a `Krb5LoginModule` says. No KDC is asked yet.
    pub fn new(config: &Config, module: &LoginModule) -> Result<Self, ServerError> {
        let (keytab, conf) = login(config, module)?;
        let realm = realm_of(&keytab.principal);
        if conf.kdcs(realm).is_empty() && !conf.looks_up_kdcs() {
            let file = config.krb5_config_file.display();
            return Err(refused(format!(
                "quorum authentication needs a KDC, and dns_lookup_kdc is false: add `kdc = host` for {realm} under [realms] in {file}"
            )));
        }
        Ok(Tickets {
            service: config.quorum_auth_kerberos_service_principal.clone(),
            keytab,
            conf,
            login_pause: Duration::from_millis(config.kerberos_min_re_login_time_ms.try_into().unwrap_or(0)),
            kept: Mutex::default(),
            login: Mutex::new(Login { denied: None, kdcs: Kdcs::new(Krb5Source::new(config), look_up) }),
        })
    }

    /// Who this member is.
    pub fn principal(&self) -> &str {
        &self.keytab.principal
    }

    /// Who the member at this host is.
    pub fn service_at(&self, host: &str) -> String {
        let (name, realm) =
            self.service.split_once('@').map_or((&*self.service, None), |(name, realm)| (name, Some(realm)));
        let own_realm = realm_of(self.principal());
        let Some((name, named)) = name.split_once('/') else { return format!("{name}@{}", realm.unwrap_or(own_realm)) };
        let host = if named == "_HOST" { host } else { named };
        let realm = realm.or_else(|| self.conf.realm_of_host(host)).unwrap_or(own_realm);
        format!("{name}/{}@{realm}", host.to_lowercase())
    }

    /// A ticket for this service, from the KDC if it has to be.
    pub fn ticket(&self, service: &str) -> Result<Ticket, String> {
        let will_do =
            |kept: &Kept| kept.asked.elapsed() < PAUSE || !kept.refused && kept.ticket.as_ref().is_ok_and(is_valid);
        self.fetch_unless(service, will_do)
    }

    /// Sees to it that there is one when it is needed.
    pub fn renew(&self, service: &str) {
        // What fails is said there.
        let _ = self.fetch_unless(service, |kept| kept.asked.elapsed() < kept.pause || now_s() < kept.due_s);
    }

    /// The service has not taken its ticket.
    pub fn refused(&self, service: &str) {
        if let Some(kept) = locked(&self.kept).get_mut(service) {
            kept.refused = true;
        }
    }

    fn fetch_unless(&self, service: &str, will_do: impl Fn(&Kept) -> bool) -> Result<Ticket, String> {
        let look = || locked(&self.kept).get(service).cloned();
        if let Some(kept) = look().filter(&will_do) {
            return kept.ticket;
        }
        let mut login = locked(&self.login);
        // Who had it before may have wanted the same.
        let before = match look() {
            Some(kept) if will_do(&kept) => return kept.ticket,
            before => before,
        };
        let own = self.principal();
        let kept = match self.grant(&mut login, service) {
            Ok(ticket) => {
                tracing::info!(seconds = ticket.until_s - now_s(), "{own} obtained a ticket for {service}");
                let due_s = now_s().midpoint(ticket.until_s);
                Kept { asked: Instant::now(), pause: PAUSE, ticket: Ok(ticket), due_s, refused: false }
            }
            Err(failure) => {
                let why = format!("{own} cannot obtain a ticket for {service}: {failure}");
                let pause = before.as_ref().map_or(PAUSE, |before| PAUSE_MAX.min(2 * before.pause));
                if before.as_ref().is_none_or(|before| before.pause < pause || before.asked.elapsed() >= PAUSE_MAX) {
                    tracing::warn!("{why}");
                }
                let refused = before.as_ref().is_some_and(|before| before.refused);
                let ticket = before.and_then(|before| before.ticket.ok()).filter(is_valid).ok_or(why);
                Kept { asked: Instant::now(), pause, ticket, due_s: 0, refused }
            }
        };
        let mut all = locked(&self.kept);
        if all.len() >= HOSTS_MAX {
            all.retain(|_, kept| kept.ticket.as_ref().is_ok_and(is_valid));
        }
        all.insert(service.to_owned(), kept.clone());
        kept.ticket
    }

    /// With a login of its own: a ticket lasts no longer than the one that has granted it.
    fn grant(&self, login: &mut Login, service: &str) -> Result<Ticket, Failure> {
        let granting = self.log_in(login)?;
        login.kdcs.service_ticket(&granting, service)
    }

    fn log_in(&self, login: &mut Login) -> Result<Ticket, Failure> {
        let keys = self.keytab.current();
        if let Some((at, tried, why)) = &login.denied
            && *tried == keys
            && at.elapsed() < self.login_pause
        {
            return Err(why.clone().into());
        }
        let granting = login.kdcs.log_in(self.principal(), &keys);
        if let Err(Failure::Denied(why)) = &granting
            && why.is_of_keys()
        {
            login.denied = Some((Instant::now(), keys, why.clone()));
        }
        granting
    }
}
