//! Clients at both ports of one server: real sockets on loopback.

use crate::commands::client::{Client, Options};
use crate::config::{Config, SystemProperties};
use crate::os::tls::Dialler;
use crate::server::Server;
use std::io::ErrorKind::{ConnectionReset, NotConnected, UnexpectedEof};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

/// A key, and its certificate as a trusted one.
pub const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/os/tls/testdata/server.jks");

/// Lines for a server with a TLS port on loopback.
pub fn settings(port: u16) -> String {
    let store = |name| format!("ssl.{name}.location={STORE}\nssl.{name}.password=password");
    let stores = [store("keyStore"), store("trustStore")].join("\n");
    format!("secureClientPort={port}\nsecureClientPortAddress=127.0.0.1\n{stores}")
}

/// A client that has the key of [`STORE`], and trusts nobody else.
fn dialler() -> Dialler {
    let system = SystemProperties::of([
        ("zookeeper.ssl.keyStore.location", STORE),
        ("zookeeper.ssl.keyStore.password", "password"),
        ("zookeeper.ssl.trustStore.location", STORE),
        ("zookeeper.ssl.trustStore.password", "password"),
        ("zookeeper.ssl.hostnameVerification", "false"),
    ]);
    Dialler::of(&system).unwrap()
}

/// What the TLS port answers to a four-letter word.
fn ask_secured(port: u16, word: &str) -> String {
    let dialler = dialler();
    let mut stream = loop {
        match dialler.lock_blocking(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap()) {
            // The place of who asked before is not free yet.
            Err(error) if matches!(error.kind(), ConnectionReset | NotConnected | UnexpectedEof) => {
                std::thread::sleep(Duration::from_millis(10))
            }
            locked => break locked.unwrap(),
        }
    };
    stream.write_all(word.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

/// A server with a TLS port as in these lines.
fn start(folder: &Path, settings: &str) -> Server {
    let text = format!(
        "tickTime=2000\ndataDir={}\nclientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
         maxClientCnxns=1\nnetty.server.outstandingHandshake.limit=0\n4lw.commands.whitelist=*\n{settings}",
        folder.display()
    );
    Server::start(&Config::parse(text.as_bytes(), Path::new("zoo.cfg"), &SystemProperties::default()).unwrap()).unwrap()
}

fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

#[test]
fn a_key_store_that_is_renewed_in_place_is_taken_up() {
    let (folder, port) = (tempfile::tempdir().unwrap(), free_port());
    let store = folder.path().join("key.jks");
    std::fs::copy(Path::new(STORE).with_file_name("roles.jks"), &store).unwrap();
    let server = start(folder.path(), &settings(port).replacen(STORE, store.to_str().unwrap(), 1));
    let is_trusted = || dialler().lock_blocking(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap()).is_ok();
    assert!(!is_trusted());
    std::fs::copy(STORE, &store).unwrap();
    let deadline = Instant::now() + Duration::from_secs(30);
    while !is_trusted() {
        assert!(Instant::now() < deadline, "the old key is still shown");
        std::thread::sleep(Duration::from_millis(50));
    }
    server.stop().unwrap();
}

#[test]
fn each_port_has_places_of_its_own_and_shows_its_own_clients() {
    let (folder, port) = (tempfile::tempdir().unwrap(), free_port());
    let server = start(folder.path(), &settings(port));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let plain = runtime.block_on(Client::connect(&[server.address()], &Options::default())).unwrap();
    assert_eq!(ask_secured(port, "ruok"), "imok");
    assert_eq!(ask_secured(port, "cons").trim().lines().count(), 1, "who asks, and no plain client");
    let told = ask_secured(port, "mntr");
    assert!(told.contains("zk_non_mtls_local_conn_count\t1\n"), "who still speaks plainly is counted: {told}");
    drop(plain);
    server.stop().unwrap();
}

/// The original counts these as failed authentications, and nothing else.
#[test]
fn a_failed_handshake_is_a_failed_authentication() {
    let (folder, port) = (tempfile::tempdir().unwrap(), free_port());
    let server = start(folder.path(), &settings(port));
    let mut stranger = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stranger.write_all(b"this is no TLS").unwrap();
    let _ = stranger.read_to_end(&mut Vec::new());
    let told = ask_secured(port, "mntr");
    for line in ["zk_auth_failed_count\t1\n", "zk_unsuccessful_handshake\t1\n"] {
        assert!(told.contains(line), "{line} in {told}");
    }
    server.stop().unwrap();
}
