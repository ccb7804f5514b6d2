//! Whole servers in this process, on loopback.

use super::*;
use crate::commands::client::{Client, CreateMode, Options};
use crate::config::SystemProperties;
use crate::member::{Member, Mode};
use crate::wire::proto::acl::Acl;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

fn start(directory: &Path, more: &str) -> Server {
    let text = format!(
        "dataDir={}\nclientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n{more}",
        directory.display()
    );
    let config = Config::parse(text.as_bytes(), &directory.join("zoo.cfg"), &SystemProperties::default());
    Server::start(&config.unwrap()).unwrap()
}

fn await_that(what: &str, condition: impl Fn() -> bool) {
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
fn waiting_ends_with_an_error_when_the_log_cannot_be_written() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path(), "tickTime=500");
    std::fs::create_dir_all(directory.path().join("version-2/log.1/obstacle")).unwrap();
    let connection = crate::state::engine::ConnectionKey { reactor: 0, number: 1 };
    let what = crate::reactor::Wanted::NewSession { timeout_ms: 5000 };
    server.driver.submit(0, &mut vec![crate::reactor::Submission { connection, what }], false);
    assert!(matches!(server.wait(), Err(ServerError::Store(_))));
}
