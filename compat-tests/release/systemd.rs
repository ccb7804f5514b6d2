//! The server tells systemd when it has loaded its data and when it stops (`Type=notify` in conf/oxkeeper.service).

#![cfg(target_os = "linux")]

use crate::program::{self, launcher::Process};
use rustix::process::Signal;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::Stdio;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_member_without_a_quorum_is_ready_and_reports_its_stop() {
    for is_abstract in [false, true] {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("notify").display().to_string();
        let (variable, address) = match is_abstract {
            true => (format!("@{path}"), SocketAddr::from_abstract_name(&path)),
            false => (path.clone(), SocketAddr::from_pathname(&path)),
        };
        let systemd = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
        systemd.set_read_timeout(Some(TIMEOUT)).unwrap();
        let next = || {
            let mut buffer = [0; 256];
            let length = systemd.recv(&mut buffer).unwrap();
            String::from_utf8_lossy(&buffer[..length]).lines().next().unwrap().to_owned()
        };

        let [a, b, c, d] = [(); 4].map(|()| program::free_port());
        let zoo_cfg = format!(
            "dataDir=.\nclientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\ninitLimit=5\nsyncLimit=2\n\
             server.1=127.0.0.1:{a}:{b}\nserver.2=127.0.0.1:{c}:{d}\n"
        );
        std::fs::write(home.path().join("zoo.cfg"), zoo_cfg).unwrap();
        std::fs::write(home.path().join("myid"), "1").unwrap();
        let mut command = program::command();
        command.args(["server", "zoo.cfg"]).current_dir(home.path()).env("NOTIFY_SOCKET", variable);
        let mut server = Process::start(command.stdout(Stdio::null())).unwrap();

        assert_eq!([next(), next()], ["STATUS=Loading the data", "READY=1"]);
        server.signal(Signal::TERM).unwrap();
        assert_eq!(next(), "STOPPING=1");
        assert_eq!(server.wait(TIMEOUT).unwrap().code(), Some(143));
    }
}
