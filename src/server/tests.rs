//! Whole servers in this process, on loopback.

use super::*;
use crate::client::{Client, CreateMode, Login, Options};
use crate::config::SystemProperties;
use crate::disk::FolderLock;
use crate::member::{Member, Mode};
use crate::wire::proto::acl::Acl;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

fn start(directory: &Path, more: &str) -> Server {
    start_with(directory, more, &SystemProperties::default())
}

fn start_with(directory: &Path, more: &str, system: &SystemProperties) -> Server {
    let text = format!(
        "dataDir={}\nclientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n{more}",
        directory.display()
    );
    let config = Config::parse(text.as_bytes(), &directory.join("zoo.cfg"), system);
    Server::start(&config.unwrap()).unwrap()
}

/// The response up to the end of the connection; empty if that fails.
pub(super) fn ask(address: SocketAddr, request: &str) -> String {
    let mut response = String::new();
    let _ = TcpStream::connect(address).and_then(|mut stream| {
        stream.write_all(request.as_bytes())?;
        stream.read_to_string(&mut response)
    });
    response
}

pub(super) fn await_that(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Returns whether the node was created.
fn create(server: &Server, path: &str) -> bool {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let creating = async {
        let (client, _events) = Client::connect(&[server.address()], &Options::default()).await?;
        client.create(path, None, &[Acl::new(31, "world", "anyone")], CreateMode::Persistent).await
    };
    runtime.block_on(creating).is_ok()
}

#[test]
fn a_dropped_server_keeps_its_directories_locked_until_it_stops() {
    let directory = tempfile::tempdir().unwrap();
    let dirs = Dirs::new(directory.path(), None);
    let close = start(directory.path(), "").closer();
    assert!(FolderLock::take(&dirs).is_err());

    close();
    await_that("the lock is free", || FolderLock::take(&dirs).is_ok());
}

#[test]
fn a_caught_panic_under_the_lock_of_the_core_ends_the_server() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path(), "");
    let faulty = std::panic::AssertUnwindSafe(|| server.driver.member(|_| panic!("on purpose")));
    assert!(std::panic::catch_unwind(faulty).is_err());

    server.closer()();
    await_that("the server ends", || server.group.is_cancelled());
    assert!(server.wait().unwrap_err().to_string().contains("panicked"));
    start(directory.path(), "").stop().unwrap();
}

#[test]
fn a_connection_beyond_the_limits_gets_a_four_letter_word_and_no_session() {
    for limit in ["maxClientCnxns=1", "maxCnxns=1"] {
        let directory = tempfile::tempdir().unwrap();
        let server = start(directory.path(), limit);
        let _leaked = TcpStream::connect(server.address()).unwrap();
        assert!(ask(server.address(), "srvr").contains("Mode: standalone"));
        assert!(ask(server.address(), "ruok").contains("not in the whitelist"));
        let connect_request = [&[0, 0, 0, 28][..], &[0; 28]].concat();
        for request in [&connect_request[..], b"sr"] {
            let mut stream = TcpStream::connect(server.address()).unwrap();
            stream.write_all(request).unwrap();
            assert_eq!(stream.read(&mut [0]).unwrap_err().kind(), io::ErrorKind::ConnectionReset);
        }
        server.stop().unwrap();
    }
}

#[test]
fn a_sasl_user_at_its_connection_limit_is_disconnected_and_does_not_lock_out_another() {
    let directory = tempfile::tempdir().unwrap();
    let jaas = directory.path().join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let clients = ["blog", "shop"].map(|user| format!("{user} {{ {module} username={user} password=pw; }};"));
    std::fs::write(&jaas, format!("Server {{ {module} user_blog=pw user_shop=pw; }};\n{}", clients.join("\n")))
        .unwrap();
    let jaas = ("java.security.auth.login.config", jaas.to_str().unwrap());

    let more = "maxClientCnxns=1\nfips-mode=false";
    let server = start_with(directory.path(), more, &SystemProperties::of([jaas]));
    let connect = async |user: &str| {
        let login = Login::of(&SystemProperties::of([jaas, ("zookeeper.sasl.clientconfig", user)])).unwrap();
        Client::connect_as(&[server.address()], &Options::default(), login).await.unwrap()
    };

    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let (blog, _events) = connect("blog").await;
        let (leaked, _events) = connect("blog").await;
        assert!(leaked.exists("/", false).await.is_err());

        let (shop, _events) = connect("shop").await;
        assert!(shop.exists("/", false).await.is_ok() && blog.exists("/", false).await.is_ok());
    });
    server.stop().unwrap();
}

#[test]
fn a_stopped_leader_frees_its_ports_and_rejoins_by_snapshot() {
    // No other test binds this address, so the ports stay free.
    let listeners = [(); 6].map(|()| TcpListener::bind("127.0.0.78:0").unwrap());
    let ports = listeners.map(|listener| listener.local_addr().unwrap());
    let line = |id: usize| format!("server.{id}={}:{}\n", ports[id], ports[id + 3].port());
    let more = format!("initLimit=10\nsyncLimit=10\nforceSnapshotSync=true\n{}", String::from_iter((0..3).map(line)));
    let directories = [0, 1, 2].map(|id| {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("myid"), id.to_string()).unwrap();
        directory
    });
    let mut servers = Vec::from_iter(directories.iter().map(|directory| start(directory.path(), &more)));
    await_that("all serve", || servers.iter().all(|server| server.driver.is_serving()));
    assert!(create(&servers[0], "/before"));

    let leader = servers.iter().position(|server| server.driver.status().mode == Mode::Leading).unwrap();
    servers.remove(leader).stop().unwrap();
    [ports[leader], ports[leader + 3]].iter().for_each(|address| drop(TcpListener::bind(address).unwrap()));
    let has_new_leader = |server: &Server| server.driver.member(Member::elected) != Some(leader as i64);
    await_that("two serve", || servers.iter().all(|server| has_new_leader(server) && server.driver.is_serving()));
    assert!(create(&servers[0], "/meanwhile"));

    let rejoined = start(directories[leader].path(), &more);
    await_that("it serves again", || rejoined.driver.is_serving());
    assert!(create(&rejoined, "/meanwhile/child") && create(&rejoined, "/before/child"));
    servers.into_iter().chain([rejoined]).for_each(|server| server.stop().unwrap());
}

#[test]
fn a_stopped_server_removes_no_more_files() {
    let directory = tempfile::tempdir().unwrap();
    start(directory.path(), "autopurge.purgeInterval=1s\ndiskBudgetInMb=1").stop().unwrap();
    let file = |name: &str| directory.path().join("version-2").join(name);
    for zxid in 1..=5 {
        std::fs::copy(file("snapshot.0"), file(&format!("snapshot.{zxid}"))).unwrap();
    }
    for name in ["log.9", "superseded-log.9"] {
        std::fs::write(file(name), vec![1; 2 << 20]).unwrap();
    }
    // Longer than the intervals of the purge thread and the budget thread.
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(["snapshot.0", "superseded-log.9"].map(|name| file(name).exists()), [true; 2]);
}

#[test]
fn every_request_of_a_crowd_of_pipelining_connections_is_answered_in_order() {
    const REQUESTS: i32 = 200;
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path(), "maxClientCnxns=0\nforceSync=no");
    let frame = |body: &[u8]| [&(body.len() as i32).to_be_bytes(), body].concat();
    let reply = |mut socket: &TcpStream| {
        let mut length = [0; 4];
        socket.read_exact(&mut length).unwrap();
        let mut body = vec![0; i32::from_be_bytes(length) as usize];
        socket.read_exact(&mut body).unwrap();
        body
    };
    let connect = frame(&[&[0; 12][..], &40_000_i32.to_be_bytes(), &[0; 8], &frame(&[0; 16]), &[0]].concat());
    let sockets = [(); 100].map(|()| {
        let mut socket = TcpStream::connect(server.address()).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        socket.write_all(&connect).unwrap();
        socket
    });
    sockets.iter().for_each(|socket| drop(reply(socket)));
    let exists = |xid: i32| frame(&[&xid.to_be_bytes()[..], &3_i32.to_be_bytes(), &frame(b"/"), &[0]].concat());
    let requests = Vec::from_iter((1..=REQUESTS).flat_map(exists));
    // The reactors wait for the tree, so the connections become readable together.
    server.driver.tree.write_waited(|_| sockets.iter().for_each(|mut socket| socket.write_all(&requests).unwrap()));
    for socket in &sockets {
        (1..=REQUESTS).for_each(|xid| assert_eq!(reply(socket)[..4], xid.to_be_bytes()));
    }
    server.stop().unwrap();
}

#[test]
fn waiting_ends_with_an_error_when_the_log_cannot_be_written() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path(), "tickTime=500");
    std::fs::create_dir_all(directory.path().join("version-2/log.1/obstacle")).unwrap();
    let connection = crate::state::engine::ConnectionKey { reactor: 0, number: 1 };
    let what = crate::reactor::Wanted::NewSession { timeout_ms: 5000 };
    server.driver.submit(0, &mut vec![crate::reactor::Submission { connection, what }]);
    assert!(matches!(server.wait(), Err(super::Error(ServerError::Store(_)))));
}

#[test]
fn scrubbing_lets_a_server_with_a_damaged_open_log_restart() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path(), "scrub.interval=1\npreAllocSize=64");
    assert!(create(&server, "/before"));
    let log = std::fs::OpenOptions::new().write(true).open(directory.path().join("version-2/log.1")).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&log, b"damage", 30).unwrap();
    await_that("the log is set aside", || directory.path().join("version-2/superseded-log.1").exists());
    assert!(create(&server, "/after"));
    server.stop().unwrap();
    let server = start(directory.path(), "");
    assert!(create(&server, "/before/child") && create(&server, "/after/child"));
    server.stop().unwrap();
}

#[test]
fn scrubbing_rewrites_a_damaged_epoch_file() {
    let ports = [(); 2].map(|()| TcpListener::bind("127.0.0.79:0").unwrap()).map(|port| port.local_addr().unwrap());
    let line = format!("server.1={}:{}", ports[0], ports[1].port());
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("myid"), "1").unwrap();
    let more = format!("initLimit=10\nsyncLimit=10\nstandaloneEnabled=false\nscrub.interval=1\n{line}");
    let server = start(directory.path(), &more);
    await_that("it serves", || server.driver.is_serving());
    let file = directory.path().join("version-2/currentEpoch");
    std::fs::write(&file, "9").unwrap();
    await_that("the epoch is back", || std::fs::read(&file).unwrap() == b"1");
    server.stop().unwrap();
}
