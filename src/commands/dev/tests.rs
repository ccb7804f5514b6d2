use super::Args;
use super::plan::Plan;
use super::report::{MemberStatus, State, state, table};
use clap::Parser;
use std::net::TcpListener;

fn args(data: &std::path::Path, arguments: &[&str]) -> Args {
    let data = data.to_str().unwrap();
    Args::parse_from(["dev", "--data", data].iter().chain(arguments))
}

fn members(roles: &[Option<&str>]) -> Vec<MemberStatus> {
    let member = |(at, role): (usize, &Option<&str>)| MemberStatus {
        id: at as u8 + 1,
        port: 2181 + at as u16,
        votes: true,
        process: (*role != Some("gone")).then_some(77),
        role: role.filter(|role| *role != "gone").map(Into::into),
    };
    roles.iter().enumerate().map(member).collect()
}

#[test]
fn an_ensemble_serves_with_one_leader_and_a_majority() {
    for (roles, expected) in [
        (&[Some("follower"), Some("leader"), Some("follower")][..], State::Healthy),
        (&[Some("follower"), Some("leader"), None], State::Degraded),
        (&[Some("gone"), Some("leader"), Some("follower")], State::Degraded),
        (&[None, Some("leader"), Some("gone")], State::Down),
        (&[Some("follower"), Some("follower"), Some("gone")], State::Down),
        (&[Some("leader"), Some("leader"), Some("follower")], State::Down),
        (&[Some("standalone")], State::Healthy),
        (&[None], State::Down),
    ] {
        assert_eq!(state(&members(roles)), expected, "{roles:?}");
    }
    let shown = table(&members(&[Some("gone"), Some("leader"), None]));
    let lines = [
        "  1   127.0.0.1:2181   not running",
        "  2   127.0.0.1:2182   leader          process 77",
        "  3   127.0.0.1:2183   not serving     process 77",
    ];
    assert_eq!(shown, lines.join("\n"));
}

#[test]
fn a_plan_that_cannot_work_is_refused_before_anything_starts() {
    let dir = tempfile::tempdir().unwrap();
    let refusal = |arguments: &[&str]| Plan::make(&args(dir.path(), arguments)).map(|_| ()).unwrap_err().0;
    let plan = Plan::make(&args(dir.path(), &["--set", "tickTime=500"])).unwrap();
    let text = std::fs::read_to_string(plan.members[1].config()).unwrap();
    assert!(text.ends_with("tickTime=500\n") && text.contains("server.3=127.0.0.1:"), "{text}");
    assert_eq!(plan.connection_string().split(',').count(), 3);
    let message = refusal(&[]);
    assert!(message.contains("another oxkeeper dev"), "{message}");
    for member in &plan.members {
        std::fs::create_dir(member.home.join("data/version-2")).unwrap();
    }
    drop(plan);
    let message = refusal(&["--servers", "5"]);
    assert!(message.contains("the data of 3 members, but 5 were requested"), "{message}");
    for setting in ["clientPort=1", "server.9=127.0.0.1:1:2"] {
        let message = refusal(&["--set", setting]);
        assert!(message.contains("--set cannot change"), "{setting}: {message}");
    }
    let message = refusal(&["--set", "tickTime=never"]);
    assert!(message.contains("tickTime"), "{message}");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let holder = TcpListener::bind(("127.0.0.1", taken)).unwrap();
    let message = refusal(&["--port", &taken.to_string()]);
    assert!(message.contains("port"), "{message}");
    drop(holder);
    let message = refusal(&["--port", "65000"]);
    assert!(message.contains("65000"), "{message}");
}

/// Member directories without data do not fix the size of the ensemble.
#[test]
fn a_refused_ensemble_leaves_nothing_in_the_way() {
    let dir = tempfile::tempdir().unwrap();
    assert!(Plan::make(&args(dir.path(), &["--servers", "5", "--set", "sslQuorum=true"])).is_err());
    assert!(dir.path().join("5").is_dir());
    assert!(Plan::make(&args(dir.path(), &["--servers", "3"])).is_ok());
}

/// The server's own validation reports the error, before any member starts.
#[test]
fn what_servers_refuse_is_refused_for_the_ensemble() {
    let dir = tempfile::tempdir().unwrap();
    let message = Plan::make(&args(dir.path(), &["--set", "sslQuorum=true"])).map(|_| ()).unwrap_err().0;
    assert!(message.contains("ssl.quorum.keyStore.location"), "{message}");
    assert!(Args::try_parse_from(["dev", "--servers", "0"]).is_err());
    assert!(Args::try_parse_from(["dev", "--set", "nothing"]).is_err());
}
