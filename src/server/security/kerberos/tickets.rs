//! The tickets that this member shows to others. It gets them for all members before it needs them, and anew when half of their
//! time is over, so that a fail-over does not need the KDC. Members dial each other again and again: what the KDC has refused
//! is not asked for at once.

use super::conf::{self, Krb5Conf};
use super::keytab::Keytab;
use super::{HOSTS_MAX, fresh, login, refused, since_1970};
use crate::config::{Config, LoginModule};
use crate::policy::auth::kerberos::{Denial, Key, Request, Ticket};
use crate::server::net::addresses::look_up;
use crate::server::{ServerError, locked};
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How long one KDC may take for an answer.
const PATIENCE: Duration = Duration::from_secs(3);
/// Between two requests for the same ticket, when it is needed.
const PAUSE: Duration = Duration::from_secs(2);
/// The same at most, when nobody waits for it: the pause doubles with each failure.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// Longest reply of a KDC.
const REPLY_MAX: usize = 1 << 17;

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
#[derive(Default)]
struct Login {
    /// When the KDC has not taken which keys, and why.
    denied: Option<(Instant, Arc<[Key]>, Denial)>,
    /// The KDC that has answered last is asked first.
    answering: Option<(String, u16)>,
}

/// Those of one principal.
pub struct Tickets {
    keytab: Keytab,
    realm: String,
    /// `quorum.auth.kerberos.servicePrincipal`, without its realm.
    service: String,
    /// krb5.conf, which is read whenever a KDC is needed, and what `java.security.krb5.kdc` says in its place.
    kdcs: (PathBuf, Option<String>),
    /// `kerberos.minReLoginTimeMs`.
    login_pause: Duration,
    /// Never held while a KDC is waited for.
    kept: Mutex<HashMap<String, Kept>>,
    login: Mutex<Login>,
}

/// Why there is no ticket.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Denied(#[from] Denial),
    #[error("no KDC is reachable over TCP: {0}")]
    Unreached(String),
}

fn now_s() -> i64 {
    since_1970().as_secs() as i64
}

fn is_valid(ticket: &Ticket) -> bool {
    ticket.until_s > now_s()
}

impl Tickets {
    /// As a `Krb5LoginModule` says. No KDC is asked yet.
    pub fn new(config: &Config, module: &LoginModule) -> Result<Self, ServerError> {
        let (keytab, _) = login(config, module)?;
        let realm = keytab.principal.rsplit('@').next().unwrap_or_default().to_owned();
        let service = &config.quorum_auth_kerberos_service_principal;
        let (service, of) = service.split_once('@').unwrap_or((service, &realm));
        if of != realm {
            let own = &keytab.principal;
            return Err(refused(format!("quorum.auth.kerberos.servicePrincipal must be in the same realm as {own}")));
        }
        let tickets = Tickets {
            service: service.to_owned(),
            keytab,
            realm,
            kdcs: (config.krb5_config_file.clone(), config.krb5_kdc.clone()),
            login_pause: Duration::from_millis(config.kerberos_min_re_login_time_ms.try_into().unwrap_or(0)),
            kept: Mutex::default(),
            login: Mutex::default(),
        };
        if tickets.kdcs().is_empty() {
            let (file, realm) = (config.krb5_config_file.display(), &tickets.realm);
            return Err(refused(format!(
                "quorum authentication needs a KDC, and DNS discovery is not supported: add `kdc = host` for {realm} under [realms] in {file}"
            )));
        }
        Ok(tickets)
    }

    /// Who this member is.
    pub fn principal(&self) -> &str {
        &self.keytab.principal
    }

    /// Who the member at this host is.
    pub fn service_at(&self, host: &str) -> String {
        match self.service.split_once('/') {
            Some((name, named)) => {
                let host = if named == "_HOST" { host } else { named };
                format!("{name}/{}@{}", host.to_lowercase(), self.realm)
            }
            None => format!("{}@{}", self.service, self.realm),
        }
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
        self.ask(login, &Request::for_service(&granting, service, &fresh())?)
    }

    fn log_in(&self, login: &mut Login) -> Result<Ticket, Failure> {
        let keys = self.keytab.current();
        if let Some((at, tried, why)) = &login.denied
            && *tried == keys
            && at.elapsed() < self.login_pause
        {
            return Err(why.clone().into());
        }
        let mut with =
            |wanted: Option<&[i64]>| self.ask(login, &Request::login(self.principal(), &keys, wanted, &fresh())?);
        let granting = match with(None) {
            Err(Failure::Denied(Denial::WantsProof(kinds))) => with(Some(&kinds)),
            other => other,
        };
        if let Err(Failure::Denied(why)) = &granting
            && why.is_of_keys()
        {
            login.denied = Some((Instant::now(), keys, why.clone()));
        }
        granting
    }

    fn kdcs(&self) -> Vec<(String, u16)> {
        match &self.kdcs {
            (_, Some(hosts)) => hosts.split(':').filter_map(conf::kdc).collect(),
            (file, None) => Krb5Conf::read(file).kdcs(&self.realm),
        }
    }

    /// One KDC after the other, until one answers.
    fn ask(&self, login: &mut Login, request: &Request) -> Result<Ticket, Failure> {
        let (mut kdcs, mut silent) = (self.kdcs(), Vec::new());
        kdcs.sort_by_key(|kdc| Some(kdc) != login.answering.as_ref());
        for (host, port) in kdcs {
            let mut why = "cannot resolve the host name".to_owned();
            for address in look_up(&host, port) {
                match talk(address, &request.message).map(|reply| request.read(&reply)) {
                    Ok(Err(denial)) if denial.is_of_kdc() => why = denial.to_string(),
                    Ok(answer) => {
                        login.answering = Some((host, port));
                        return Ok(answer?);
                    }
                    Err(error) => why = error.to_string(),
                }
            }
            silent.push(format!("{host}:{port}: {why}"));
        }
        Err(Failure::Unreached(silent.join("; ")))
    }
}

/// A message and its reply, each behind its length (RFC 4120, 7.2.2).
fn talk(address: SocketAddr, message: &[u8]) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + PATIENCE;
    let late = || io::Error::other(format!("no response within {PATIENCE:?}"));
    let mut socket = TcpStream::connect_timeout(&address, PATIENCE)?;
    socket.set_write_timeout(Some(PATIENCE))?;
    socket.write_all(&[&(message.len() as u32).to_be_bytes(), message].concat())?;
    let (mut reply, mut chunk) = (Vec::new(), [0; 4096]);
    loop {
        match reply.split_first_chunk().map(|(length, rest)| (u32::from_be_bytes(*length) as usize, rest)) {
            Some((length, _)) if length > REPLY_MAX => return Err(io::Error::other(Denial::Malformed)),
            Some((length, rest)) if rest.len() >= length => return Ok(rest[..length].to_vec()),
            _ => {}
        }
        let left = deadline.saturating_duration_since(Instant::now());
        socket.set_read_timeout(Some(Some(left).filter(|left| !left.is_zero()).ok_or_else(late)?))?;
        match socket.read(&mut chunk) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => reply.extend_from_slice(&chunk[..count]),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
    }
}
