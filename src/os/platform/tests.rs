//! What each platform must do.

use super::*;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};

#[test]
fn another_process_can_be_inspected() {
    let dir = tempfile::tempdir().unwrap();
    let (log, script) = (dir.path().join("log.1"), "exec 3>log.1; echo ready; read -r _");
    let mut command = Command::new("sh");
    command.args(["-c", script]).env("MARK", "a b").current_dir(&dir);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    let pid = child.id();
    assert!(processes().any(|other| other == pid));
    assert_eq!(parent(pid), Some(std::process::id()));
    assert_eq!(command_line(pid).unwrap()[1..], ["-c", script]);
    assert!(environment(pid).contains(&"MARK=a b".into()));
    assert_eq!(user_of(pid), Some(rustix::process::geteuid().as_raw()));
    assert_eq!(identity(&path_as_seen_by(pid, "log.1").unwrap()), identity(&log));
    assert_eq!(writer(&[dir.path()]), Some((pid, log.canonicalize().unwrap())));
    child.wait().unwrap();
    assert_eq!(writer(&[dir.path()]), None);
}

#[test]
fn an_interrupted_accept_returns() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (accepting, (done, returned)) = (listener.try_clone().unwrap(), std::sync::mpsc::channel());
    std::thread::spawn(move || done.send(accepting.accept()));
    interrupt_accept(&listener);
    assert!(returned.recv_timeout(std::time::Duration::from_secs(60)).is_ok());
}
