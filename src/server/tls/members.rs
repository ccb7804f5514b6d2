//! TLS between members (`sslQuorum`). The peer threads read and write plaintext sockets. So each TLS connection is
//! bridged to a local socket pair, and a dedicated thread copies the bytes in both directions.

use crate::config::Config;
use crate::os::resolver::look_up;
use crate::security::tls::{HANDSHAKE, Rules, Settings, check_peer, explain, server_name};
use crate::server::ServerError;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ServerConfig};
use std::io;
use std::net::{IpAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy, split};
use tokio::runtime::{Builder, Runtime};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// How long one direction of a connection stays open after the other has closed.
const LINGER: Duration = Duration::from_secs(1);

/// The TLS contexts for incoming and for outgoing connections.
type Contexts = (Arc<ServerConfig>, Arc<ClientConfig>);

/// Encrypts this server's connections to other members.
pub struct Members {
    runtime: Runtime,
    contexts: Arc<Mutex<Contexts>>,
    /// `sslQuorum`: outgoing connections use TLS. Otherwise TLS is only accepted, from members that a rolling upgrade
    /// has already switched.
    dials: bool,
    /// `portUnification`: plaintext connections are accepted too.
    accepts_plain: bool,
    /// Whether host names are verified on outgoing and on incoming connections. As in ZooKeeper 3.9.7, `fips-mode`
    /// makes no difference.
    checks_names: (bool, bool),
    /// `ssl.quorum.allowReverseDnsLookup`, for outgoing and for incoming connections. With `fips-mode`, Java uses no
    /// reverse lookup on outgoing connections.
    reverse_dns: (bool, bool),
}

impl Members {
    /// Loads the configured stores. Returns `None` if members use only plaintext.
    pub fn new(config: &Config) -> Result<Option<Members>, ServerError> {
        if !config.ssl_quorum && !config.port_unification {
            return Ok(None);
        }
        let (checks, reverse_dns) =
            (config.ssl_quorum_hostname_verification, config.ssl_quorum_allow_reverse_dns_lookup);
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("members-tls").enable_all().build();
        let runtime = runtime.map_err(|error| ServerError::System { what: "thread", error })?;
        let contexts = Arc::new(Mutex::new(contexts(config, false)?));
        if config.ssl_quorum_reload_cert_files {
            let (config, contexts) = (config.clone(), contexts.clone());
            runtime.spawn(super::reload(Settings::of_members(&config).files(), move || {
                *contexts.lock().unwrap_or_else(PoisonError::into_inner) = self::contexts(&config, true)?;
                Ok(())
            }));
        }
        Ok(Some(Members {
            runtime,
            contexts,
            dials: config.ssl_quorum,
            accepts_plain: config.port_unification,
            checks_names: (checks, checks && config.ssl_quorum_client_hostname_verification),
            reverse_dns: (reverse_dns && !config.fips_mode, reverse_dns),
        }))
    }

    fn contexts(&self) -> Contexts {
        self.contexts.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Runs the handshake on an outgoing connection. `names` are the peer's host names.
    pub fn dialled(&self, socket: TcpStream, names: &[String], timeout: Duration) -> io::Result<TcpStream> {
        if !self.dials {
            return Ok(socket);
        }
        let address = socket.peer_addr()?.ip();
        // With `multiAddress`, the name is the one that has led to this address.
        let leads_here = |name: &&String| names.len() == 1 || look_up(name, 0).iter().any(|at| at.ip() == address);
        let name = server_name(names.iter().find(leads_here).or(names.first()).map_or("", String::as_str), address);
        let connector = TlsConnector::from(self.contexts().1);
        let stream = self.run_handshake(timeout, async {
            socket.set_nonblocking(true)?;
            connector.connect(name, tokio::net::TcpStream::from_std(socket)?).await
        })?;
        if self.checks_names.0 {
            check_names(
                stream.get_ref().1.peer_certificates(),
                names,
                address,
                self.reverse_dns.0,
                "ssl.quorum.hostnameVerification",
            )?;
        }
        self.bridge(stream, address)
    }

    /// Runs the handshake on an incoming connection. `names` are the host names of all members.
    pub fn accepted(&self, socket: TcpStream, names: &[String], timeout: Duration) -> io::Result<TcpStream> {
        socket.set_read_timeout(Some(timeout))?;
        let mut first = [0];
        let (count, uses_tls) = (socket.peek(&mut first)?, first[0] == HANDSHAKE);
        socket.set_read_timeout(None)?;
        if count == 0 || !uses_tls && self.accepts_plain {
            return Ok(socket);
        }
        if !uses_tls {
            let why = "the peer does not use TLS: set sslQuorum=true on every member, with portUnification=true during the change";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        let address = socket.peer_addr()?.ip();
        let acceptor = TlsAcceptor::from(self.contexts().0);
        let stream = self.run_handshake(timeout, async {
            socket.set_nonblocking(true)?;
            acceptor.accept(tokio::net::TcpStream::from_std(socket)?).await
        })?;
        // `ssl.quorum.clientAuth` may allow a member without a certificate. There is then no name to verify
        // (`ZKTrustManager`).
        let shown = stream.get_ref().1.peer_certificates();
        if self.checks_names.1 && shown.is_some() {
            check_names(shown, names, address, self.reverse_dns.1, "ssl.quorum.clientHostnameVerification")?;
        }
        self.bridge(stream, address)
    }

    fn run_handshake<T>(&self, timeout: Duration, handshake: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let _here = self.runtime.enter();
        self.runtime.block_on(async { tokio::time::timeout(timeout, handshake).await })?.map_err(explain)
    }

    /// Bridges a TLS stream to a local socket pair, and returns the plaintext end.
    fn bridge(
        &self,
        encrypted: impl AsyncRead + AsyncWrite + Send + 'static,
        address: IpAddr,
    ) -> io::Result<TcpStream> {
        let (near, far) = UnixStream::pair()?;
        far.set_nonblocking(true)?;
        let _here = self.runtime.enter();
        let far = tokio::net::UnixStream::from_std(far)?;
        self.runtime.spawn(async move {
            let ((mut from, mut to), (mut plain_reader, mut plain_writer)) = (split(encrypted), far.into_split());
            let out = async {
                let _ = copy(&mut plain_reader, &mut to).await;
                let _ = to.shutdown().await;
            };
            let into = async {
                if let Err(error) = copy(&mut from, &mut plain_writer).await
                    && error.kind() == io::ErrorKind::InvalidData
                {
                    tracing::warn!(
                        %address, %error,
                        "quorum TLS connection failed; check that the peer trusts this server's certificate (ssl.quorum.keyStore.location)"
                    );
                }
                let _ = plain_writer.shutdown().await;
            };
            tokio::pin!(out, into);
            // Members never half-close a connection, so the other direction gets only a short time to finish.
            let _ = tokio::select! {
                () = &mut out => tokio::time::timeout(LINGER, into).await,
                () = &mut into => tokio::time::timeout(LINGER, out).await,
            };
        });
        Ok(TcpStream::from(OwnedFd::from(near)))
    }
}

fn contexts(config: &Config, is_reload: bool) -> Result<Contexts, ServerError> {
    let settings = Settings::of_members(config).reloading(is_reload);
    let parts = settings.parts()?;
    let mut accepting = settings.accepting(&parts)?;
    // Otherwise a Java member that connects with TLS 1.2 selects a cipher suite that limits how much one key may
    // encrypt.
    Arc::make_mut(&mut accepting).ignore_client_order = true;
    Ok((accepting, settings.dialling(&parts)?))
}

/// Rejects a certificate that matches neither one of these host names nor the address.
fn check_names(
    chain: Option<&[CertificateDer<'_>]>,
    names: &[String],
    address: IpAddr,
    reverse_dns: bool,
    key: &str,
) -> io::Result<()> {
    let mut hosts: Vec<String> = names.iter().cloned().chain([address.to_canonical().to_string()]).collect();
    hosts.sort_unstable();
    hosts.dedup();
    check_peer(chain, &hosts, reverse_dns.then_some(address), Rules::Own, key)
}

#[cfg(test)]
mod tests {
    use super::super::tests::STORE;
    use super::*;
    use crate::config::SystemProperties;
    use std::net::TcpListener;
    use std::path::Path;

    const TIMEOUT: Duration = Duration::from_secs(10);

    /// A member with the key of [`STORE`], which is for `localhost`, and with these additional zoo.cfg lines.
    fn member(lines: &str) -> Members {
        let store = |name| format!("ssl.quorum.{name}.location={STORE}\nssl.quorum.{name}.password=password");
        let text = format!(
            "dataDir=/nowhere\nsslQuorum=true\nssl.quorum.allowReverseDnsLookup=false\n{}\n{}\n{lines}",
            store("keyStore"),
            store("trustStore")
        );
        let config = Config::parse(text.as_bytes(), Path::new("zoo.cfg"), &SystemProperties::default()).unwrap();
        Members::new(&config).unwrap().unwrap()
    }

    /// The results of a handshake for the connecting and the accepting member, which both expect `host`.
    fn handshake(lines: &str, host: &str) -> [Result<(), String>; 2] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, names) = (listener.local_addr().unwrap(), [host.to_owned()]);
        std::thread::scope(|scope| {
            let connecting =
                scope.spawn(|| member(lines).dialled(TcpStream::connect(address).unwrap(), &names, TIMEOUT));
            let accepted = member(lines).accepted(listener.accept().unwrap().0, &names, TIMEOUT);
            [connecting.join().unwrap(), accepted].map(|result| result.map(drop).map_err(|error| error.to_string()))
        })
    }

    #[test]
    fn a_member_names_the_host_that_it_dials() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| member("").dialled(socket, &["zk2.example.com".into()], TIMEOUT));
            let (mut socket, mut acceptor) = (listener.accept().unwrap().0, rustls::server::Acceptor::default());
            acceptor.read_tls(&mut socket).unwrap();
            assert_eq!(acceptor.accept().unwrap().unwrap().client_hello().server_name(), Some("zk2.example.com"));
        });
    }

    #[test]
    fn host_names_are_verified_in_both_directions_whatever_the_fips_mode() {
        for lines in ["", "fips-mode=false", "ssl.quorum.clientAuth=want"] {
            assert_eq!(handshake(lines, "localhost"), [Ok(()), Ok(())]);
            let keys = ["ssl.quorum.hostnameVerification=false", "ssl.quorum.clientHostnameVerification=false"];
            for (error, key) in handshake(lines, "zk1").map(Result::unwrap_err).iter().zip(keys) {
                assert!(["CN=localhost", "zk1", key].iter().all(|part| error.contains(part)), "{error}");
            }
        }
    }

    #[test]
    fn the_name_of_an_address_counts_if_reverse_lookups_are_allowed() {
        if dns_lookup::lookup_addr(&[127, 0, 0, 1].into()).ok().as_deref() != Some("localhost") {
            return eprintln!("skipped: 127.0.0.1 is not called localhost here");
        }
        let passes = |lines| handshake(lines, "zk1").map(|result| result.is_ok());
        assert_eq!(passes("ssl.quorum.allowReverseDnsLookup=true"), [false, true]);
        assert_eq!(passes("ssl.quorum.allowReverseDnsLookup=true\nfips-mode=false"), [true, true]);
    }

    #[test]
    fn host_name_verification_can_be_turned_off() {
        let passes = |lines| handshake(lines, "zk1").map(|result| result.is_ok());
        assert_eq!(passes("ssl.quorum.hostnameVerification=false"), [true, true]);
        assert_eq!(passes("ssl.quorum.clientHostnameVerification=false"), [false, true]);
        assert_eq!(passes("ssl.quorum.clientAuth=none"), [false, true], "there is no certificate to verify");
    }
}
