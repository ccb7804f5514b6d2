//! The tickets that this member shows to others. They are fetched when they are needed and kept until they end, so that a
//! fail-over seldom needs the KDC. Members dial each other again and again: what the KDC has refused is not asked for at once.

use super::conf::{self, Krb5Conf};
use super::keytab::Keytab;
use super::{login, refused, since_1970};
use crate::auth::kerberos::{Denial, Fresh, Initiator, Key, Request, Ticket};
use crate::config::{Config, LoginModule};
use crate::server::ServerError;
use crate::server::addresses::look_up;
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long one KDC is waited for, at each step.
const PATIENCE: Duration = Duration::from_secs(3);
/// Between two requests for the same ticket.
const PAUSE: Duration = Duration::from_secs(2);
/// Longest reply of a KDC.
const REPLY_MAX: u32 = 1 << 17;
/// Services that are remembered: who greets may name any host as its own.
const SERVICES_MAX: usize = 512;

/// What the KDC has said last about a service.
struct Answer {
    at: Instant,
    ticket: Result<Ticket, String>,
    /// The service has not taken it: it may have new keys.
    refused: bool,
}

/// What one has who talks to the KDC.
#[derive(Default)]
struct Login {
    granting: Option<Ticket>,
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
    answers: Mutex<HashMap<String, Answer>>,
    login: Mutex<Login>,
}

/// Why there is no ticket.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Denied(#[from] Denial),
    #[error("no KDC answers by TCP: {0}")]
    Unreached(String),
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn fresh() -> Fresh {
    Fresh { now_us: since_1970().as_micros() as i64, number: rand::random(), bytes: rand::random() }
}

fn is_valid(ticket: &Ticket) -> bool {
    ticket.until_s > since_1970().as_secs() as i64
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
            return Err(refused(format!("quorum.auth.kerberos.servicePrincipal must be of the same realm as {own}")));
        }
        let tickets = Tickets {
            service: service.to_owned(),
            keytab,
            realm,
            kdcs: (config.krb5_config_file.clone(), config.krb5_kdc.clone()),
            login_pause: Duration::from_millis(config.kerberos_min_re_login_time_ms.try_into().unwrap_or(0)),
            answers: Mutex::default(),
            login: Mutex::default(),
        };
        if tickets.kdcs().is_empty() {
            let (file, realm) = (config.krb5_config_file.display(), &tickets.realm);
            return Err(refused(format!(
                "members need a KDC, and DNS is not asked for one: name it in {file}, as `kdc = host` of {realm} in [realms]"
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

    /// An exchange with this service, and its first token.
    pub fn begin(&self, service: &str) -> Result<(Initiator, Vec<u8>), String> {
        let ticket = self.kept(service).unwrap_or_else(|| self.fetch(service));
        let begun = ticket.and_then(|ticket| Initiator::begin(&ticket, &fresh()).map_err(|error| error.to_string()));
        begun.map_err(|why| format!("{} gets no ticket for {service}: {why}", self.principal()))
    }

    /// The service has not taken its ticket.
    pub fn refused(&self, service: &str) {
        if let Some(answer) = locked(&self.answers).get_mut(service) {
            answer.refused = true;
        }
    }

    fn kept(&self, service: &str) -> Option<Result<Ticket, String>> {
        let holds = |answer: &&Answer| {
            answer.at.elapsed() < PAUSE || !answer.refused && answer.ticket.as_ref().is_ok_and(is_valid)
        };
        locked(&self.answers).get(service).filter(holds).map(|answer| answer.ticket.clone())
    }

    fn fetch(&self, service: &str) -> Result<Ticket, String> {
        let mut login = locked(&self.login);
        // Who had it before may have wanted the same.
        self.kept(service).unwrap_or_else(|| {
            let ticket = self.grant(&mut login, service).map_err(|failure| failure.to_string());
            let mut answers = locked(&self.answers);
            if answers.len() >= SERVICES_MAX {
                answers.clear();
            }
            answers.insert(service.to_owned(), Answer { at: Instant::now(), ticket: ticket.clone(), refused: false });
            ticket
        })
    }

    fn grant(&self, login: &mut Login, service: &str) -> Result<Ticket, Failure> {
        let by =
            |login: &mut Login, granting: &Ticket| self.ask(login, &Request::for_service(granting, service, &fresh())?);
        if let Some(granting) = login.granting.clone().filter(is_valid) {
            match by(login, &granting) {
                // The KDC may have new keys, or a clock that is ahead.
                Err(Failure::Denied(_)) => {}
                other => return other,
            }
        }
        let granting = self.log_in(login)?;
        login.granting = Some(granting.clone());
        by(login, &granting)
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
        match &granting {
            Ok(_) => tracing::info!(principal = self.principal(), "logged in at the KDC"),
            Err(Failure::Denied(why)) if why.is_of_keys() => login.denied = Some((Instant::now(), keys, why.clone())),
            Err(_) => {}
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
            let mut why = "its name is not known".to_owned();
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
    let mut socket = TcpStream::connect_timeout(&address, PATIENCE)?;
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.set_write_timeout(Some(PATIENCE))?;
    socket.write_all(&[&(message.len() as u32).to_be_bytes(), message].concat())?;
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length);
    if length > REPLY_MAX {
        return Err(io::Error::other(Denial::Malformed));
    }
    let mut reply = vec![0; length as usize];
    socket.read_exact(&mut reply)?;
    Ok(reply)
}
