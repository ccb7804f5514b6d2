//! Runs the program under test from Rust tests.

// Each test program uses a part of it.
#![allow(dead_code)]

use oxkeeper::client::{Client, Options};
use std::fs::{self, File};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const PROGRAM: &str = env!("CARGO_BIN_EXE_oxkeeper");
const TIMEOUT: Duration = Duration::from_secs(45);

/// A free port below the ephemeral range, so that no outgoing connection takes it before the server does.
pub fn free_port() -> u16 {
    let reserve = |port| {
        // The UDP port of the same number stays bound, and tells other tests and processes that the TCP port is taken.
        let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
        std::mem::forget(reservation);
        Some(port)
    };
    (12_500..14_500).find_map(reserve).unwrap()
}

/// Runs a command that must succeed.
pub fn run(arguments: &[&str], input: &str) {
    let mut command = Command::new(PROGRAM);
    let mut child =
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&said));
}

/// A server process with its data in `home/data`. It is killed when dropped.
pub struct Server {
    pub address: SocketAddr,
    pub home: PathBuf,
    pub child: Child,
    command: Command,
}

impl Server {
    /// Starts a server with these additional lines of zoo.cfg.
    pub fn start(home: &Path, more: &str) -> Server {
        Server::start_under(&[], home, more)
    }

    /// The same, as the last arguments of a command that executes them.
    pub fn start_under(wrapper: &[&str], home: &Path, more: &str) -> Server {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let config = format!(
            "tickTime=500\ninitLimit=20\nsyncLimit=10\ndataDir={}/data\nclientPort={}\nclientPortAddress=127.0.0.1\n\
             admin.enableServer=false\npreAllocSize=64\nreactorThreads=4\n{more}",
            home.display(),
            address.port()
        );
        fs::write(home.join("zoo.cfg"), config).unwrap();
        let log = File::options().create(true).append(true).open(home.join("log")).unwrap();
        let words = [wrapper, &[PROGRAM, "server"]].concat();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).arg(home.join("zoo.cfg")).stdout(log.try_clone().unwrap()).stderr(log);
        Server { address, home: home.to_owned(), child: command.spawn().unwrap(), command }
    }

    /// Starts the process again, after killing it if it still runs.
    pub fn restart(&mut self) {
        self.kill();
        self.child = self.command.spawn().unwrap();
    }

    fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    }

    /// Waits for the process to end.
    pub fn exit_code(&mut self) -> Option<i32> {
        let started = Instant::now();
        while self.child.try_wait().unwrap().is_none() {
            self.pause(started);
        }
        self.child.wait().unwrap().code()
    }

    /// Waits until the log contains this text.
    pub fn wait_for_log(&self, text: &str) {
        let started = Instant::now();
        while !self.log().contains(text) {
            self.pause(started);
        }
    }

    /// What the server has printed.
    pub fn log(&self) -> String {
        fs::read_to_string(self.home.join("log")).unwrap()
    }

    fn pause(&self, started: Instant) {
        assert!(started.elapsed() < TIMEOUT, "timed out; the server's log:\n{}", self.log());
        std::thread::sleep(Duration::from_millis(20));
    }

    /// Waits until the server accepts a session, and does the work in it.
    pub fn client<T>(&self, work: impl AsyncFnOnce(&Client) -> T) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let started = Instant::now();
        loop {
            match runtime.block_on(Client::connect(&[self.address], &Options::default())) {
                Ok((client, _events)) => return runtime.block_on(work(&client)),
                Err(_) => self.pause(started),
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}
