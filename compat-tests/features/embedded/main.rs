//! An embedded server leaves nothing in its host program, and returns its fatal errors.
//! `EMBEDDED_CYCLES` sets the number of starts and stops.

#![cfg(target_os = "linux")]

mod example;

use crate::program;
use oxkeeper::client::{Client, Options};
use oxkeeper::config::{Config, SystemProperties};
use oxkeeper::server::Server;
use oxkeeper::testing;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs};
use tempfile::TempDir;

const CYCLES: i32 = 3;
const TIMEOUT: Duration = Duration::from_secs(45);
/// The kernel lists a joined thread until it has run once more, which takes long for one of low priority.
const THREAD_EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Set in the process that runs a single test.
const IS_HOST: &str = "EMBEDDED_IS_HOST";
const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/security/tls/testdata/server.jks");

/// Each free port is reserved by a socket that stays open.
static RESERVATIONS: AtomicUsize = AtomicUsize::new(0);

fn free_port() -> u16 {
    RESERVATIONS.fetch_add(1, Ordering::Relaxed);
    program::free_port()
}

fn cycles() -> i32 {
    env::var("EMBEDDED_CYCLES").map_or(CYCLES, |cycles| cycles.parse().unwrap())
}

/// Runs the test `name` in a process of its own, under the command `wrapper`, and checks that it leaks nothing.
fn in_a_host(name: &str, wrapper: &[&str], test: impl AsyncFnOnce(&Baseline)) {
    if env::var_os(IS_HOST).is_some() {
        testing::log_to_stdout();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let baseline = Baseline { threads: threads().len(), descriptors: descriptors().len() };
        return runtime.block_on(async {
            test(&baseline).await;
            baseline.assert_restored().await;
        });
    }

    let temporary = tempfile::tempdir().unwrap();
    let mut host = Command::new("env");
    host.args(wrapper).arg(env::current_exe().unwrap()).args([name, "--nocapture"]);
    let output = host.env(IS_HOST, "1").env("TMPDIR", temporary.path()).output().unwrap();

    let log = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(log.contains("ok. 1 passed") && !log.contains("threads are blocked"), "{log}");
    assert_eq!(log.matches("running 1 test").count(), 1, "the host was executed again");
}

fn threads() -> Vec<String> {
    let tasks = fs::read_dir("/proc/self/task").unwrap().flatten();
    tasks.flat_map(|task| fs::read_to_string(task.path().join("comm"))).collect()
}

fn descriptors() -> Vec<std::path::PathBuf> {
    fs::read_dir("/proc/self/fd").unwrap().flatten().flat_map(|entry| fs::read_link(entry.path())).collect()
}

/// What the host has without a server.
struct Baseline {
    threads: usize,
    descriptors: usize,
}

impl Baseline {
    async fn assert_restored(&self) {
        // The tasks of the test's own clients have sockets too.
        while tokio::runtime::Handle::current().metrics().num_alive_tasks() > 0 {
            tokio::task::yield_now().await;
        }
        assert_eq!(descriptors().len(), self.descriptors + RESERVATIONS.load(Ordering::Relaxed), "{:?}", descriptors());
        self.wait_for_threads().await;
    }

    async fn wait_for_threads(&self) {
        let began = Instant::now();
        while threads().len() != self.threads {
            pause(began, THREAD_EXIT_TIMEOUT).await;
        }
    }
}

async fn pause(began: Instant, timeout: Duration) {
    assert!(began.elapsed() < timeout, "timed out with the threads {:?}", threads());
    tokio::time::sleep(Duration::from_millis(10)).await;
}

/// The directory and the ports of one server. The optional threads are enabled.
struct Home {
    dir: TempDir,
}

impl Home {
    fn new(id: u8, more: &str) -> Home {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("myid"), id.to_string()).unwrap();

        let [client, secure, admin, metrics] = [(); 4].map(|()| free_port());
        let text = format!(
            "dataDir={}\ninitLimit=20\nsyncLimit=10\npreAllocSize=64\nreactorThreads=2\n4lw.commands.whitelist=*
             clientPort={client}\nclientPortAddress=127.0.0.1
             secureClientPort={secure}\nsecureClientPortAddress=127.0.0.1
             admin.serverPort={admin}\nadmin.serverAddress=127.0.0.1
             metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
             metricsProvider.httpPort={metrics}\nmetricsProvider.httpHost=127.0.0.1
             failover.leaderTimeoutMs=20000
             audit.enable=true\njvm.pause.monitor=true\nautopurge.purgeInterval=1\n{}{more}",
            dir.path().display(),
            stores("ssl"),
        );
        fs::write(dir.path().join("zoo.cfg"), text).unwrap();
        Home { dir }
    }

    fn config(&self) -> Config {
        let file = self.dir.path().join("zoo.cfg");
        Config::parse(&fs::read(&file).unwrap(), &file, &SystemProperties::default()).unwrap()
    }

    fn start(&self) -> Server {
        testing::start_with_reload(&self.config()).unwrap()
    }
}

fn stores(prefix: &str) -> String {
    let lines = |store| format!("{prefix}.{store}.location={STORE}\n{prefix}.{store}.password=password\n");
    lines("keyStore") + &lines("trustStore")
}

fn server_list(election_ports: [u16; 3]) -> String {
    (1..).zip(election_ports).map(|(id, port)| format!("server.{id}=127.0.0.1:{}:{port}\n", free_port())).collect()
}

async fn connect(address: SocketAddr) -> Client {
    let began = Instant::now();
    loop {
        match Client::connect(&[address], &Options::default()).await {
            Ok((client, _events)) => return client,
            Err(_) => pause(began, TIMEOUT).await,
        }
    }
}

/// Uses the ports, and returns the open connections.
fn query(server: &Server) -> [TcpStream; 4] {
    let requests = [
        (server.address(), "mntr", b"zk_version\t3"),
        (server.admin_address().unwrap(), "GET /commands/mntr HTTP/1.1\r\n\r\n", b"HTTP/1.1 200"),
        (testing::metrics_address(server).unwrap(), "GET /metrics HTTP/1.1\r\n\r\n", b"HTTP/1.1 200"),
        (testing::metrics_address(server).unwrap(), "TRACE /metrics HTTP/1.1\r\n\r\n", b"HTTP/1.1 403"),
    ];
    requests.map(|(address, request, expected)| {
        let mut socket = TcpStream::connect(address).unwrap();
        socket.write_all(request.as_bytes()).unwrap();

        let mut response = [0; 12];
        socket.read_exact(&mut response).unwrap();
        assert_eq!(&response, expected);
        socket
    })
}

/// Each cycle stops the servers while clients are connected, and while callers say nothing on the `silent_ports`.
async fn start_and_stop(homes: &[Home], silent_ports: &[u16], baseline: &Baseline) {
    for cycle in 0..cycles() {
        let mut servers = Vec::from_iter(homes.iter().map(Home::start));
        servers.rotate_left(cycle as usize % homes.len());
        let mut clients = Vec::new();
        for server in &servers {
            clients.push(connect(server.address()).await);
        }

        let mut sockets =
            Vec::from_iter(silent_ports.iter().map(|port| TcpStream::connect(("127.0.0.1", *port)).unwrap()));
        sockets.extend(query(&servers[0]));
        clients[0].set_data("/", b"", cycle).await.expect("the version counts the earlier cycles");

        let _close = testing::closer(&servers[0]);
        servers.into_iter().for_each(|server| server.stop().unwrap());
        drop((clients, sockets));
        baseline.assert_restored().await;
    }
}

#[test]
fn a_standalone_server_leaves_nothing() {
    in_a_host("a_standalone_server_leaves_nothing", &[], async |baseline| {
        start_and_stop(&[Home::new(1, "")], &[], baseline).await;
    });
}

async fn start_and_stop_an_ensemble(more: &str, baseline: &Baseline) {
    let election_ports = [(); 3].map(|()| free_port());
    let settings = server_list(election_ports) + more;
    start_and_stop(&[1, 2, 3].map(|id| Home::new(id, &settings)), &election_ports, baseline).await;
}

#[test]
fn an_ensemble_leaves_nothing() {
    in_a_host("an_ensemble_leaves_nothing", &[], async |baseline| {
        start_and_stop_an_ensemble("reconfigEnabled=true", baseline).await;
    });
}

#[test]
fn an_ensemble_with_tls_leaves_nothing() {
    in_a_host("an_ensemble_with_tls_leaves_nothing", &[], async |baseline| {
        let tls = stores("ssl.quorum") + "sslQuorum=true\nssl.quorum.hostnameVerification=false";
        start_and_stop_an_ensemble(&tls, baseline).await;
    });
}

#[test]
fn a_taken_election_port_is_an_error() {
    in_a_host("a_taken_election_port_is_an_error", &[], async |baseline| {
        let election_ports = [(); 3].map(|()| free_port());
        let settings = server_list(election_ports) + "electionPortBindRetry=1";
        let home = Home::new(1, &settings);
        let taken = TcpListener::bind(("127.0.0.1", election_ports[0])).unwrap();

        let error = Server::start(&home.config()).err().unwrap();
        assert!(error.to_string().contains("election port") && testing::exit_code(&error) == 14, "{error}");
        drop(taken);
        // A failed start waits only briefly for its threads.
        baseline.wait_for_threads().await;
        baseline.assert_restored().await;

        home.start().stop().unwrap();
    });
}

/// Runs a test whose temporary directory is a volume of 16 MB.
fn on_a_small_volume(name: &str, test: impl AsyncFnOnce(&Baseline)) {
    let mount = r#"mount -t tmpfs -o size=16m tmpfs "$TMPDIR" && exec "$@""#;
    let wrapper = ["unshare", "-rm", "sh", "-c", mount, "sh"];
    let dir = tempfile::tempdir().unwrap();

    if Command::new("env").args(wrapper).arg("true").env("TMPDIR", dir.path()).status().unwrap().success() {
        in_a_host(name, &wrapper, test);
    } else {
        eprintln!("skipped: cannot mount a tmpfs in a user namespace");
    }
}

fn fill(file: &Path) {
    assert_eq!(fs::write(file, vec![1; 17 << 20]).unwrap_err().kind(), std::io::ErrorKind::StorageFull);
}

#[test]
fn a_full_disk_under_the_log_is_an_error() {
    on_a_small_volume("a_full_disk_under_the_log_is_an_error", async |baseline| {
        let home = Home::new(1, "");
        let filler = home.dir.path().join("filler");
        let server = home.start();
        let client = connect(server.address()).await;
        client.set_data("/", b"", 0).await.unwrap();

        fill(&filler);
        let mut acknowledged = 1;
        while client.set_data("/", &[1; 20_000], acknowledged).await.is_ok() {
            acknowledged += 1;
        }
        assert!(testing::is_disk_full(&server.wait().unwrap_err()));
        baseline.assert_restored().await;

        fs::remove_file(filler).unwrap();
        let server = home.start().stop_on_drop();
        connect(server.address()).await.set_data("/", b"", acknowledged).await.unwrap();
    });
}

#[test]
fn a_member_that_cannot_save_its_epoch_stops() {
    in_a_host("a_member_that_cannot_save_its_epoch_stops", &[], async |_| {
        let settings = server_list([(); 3].map(|()| free_port()));
        let homes = [1, 2].map(|id| Home::new(id, &settings));
        let failing = homes[0].start();

        // The first election creates both epoch files, this one last.
        let data = homes[0].dir.path().join("version-2");
        let began = Instant::now();
        while !data.join("currentEpoch").exists() {
            pause(began, TIMEOUT).await;
        }
        fs::create_dir_all(data.join("acceptedEpoch.tmp/obstacle")).unwrap();

        // The leader moves on to the new epoch only if the failing member acknowledges it.
        let _leader = homes[1].start().stop_on_drop();
        let error = failing.wait().unwrap_err();
        assert!(error.to_string().contains("acceptedEpoch"), "{error}");
        assert_eq!(fs::read_to_string(homes[1].dir.path().join("version-2/currentEpoch")).unwrap(), "0");
    });
}

#[test]
fn a_dropped_server_serves_and_excludes_others() {
    in_a_host("a_dropped_server_serves_and_excludes_others", &[], async |baseline| {
        let home = Home::new(1, "");
        let server = home.start();
        let address = server.address();
        let close = testing::closer(&server);
        drop(server);

        assert!(Server::start(&home.config()).err().unwrap().to_string().contains("has locked this directory"));
        connect(address).await.set_data("/", b"", 0).await.unwrap();

        close();
        baseline.wait_for_threads().await;
    });
}

#[test]
fn the_manual_shows_the_example() {
    assert!(include_str!("../../../docs/reference/test-server.md").contains(include_str!("example.rs")));
}
