//! The table of routes, callers and configurations. Requests go straight to the router, so a caller can have any address.

use super::super::routes::{may_be_dns_rebinding, router};
use super::super::{Peer, commands::own_commands};
use super::*;
use crate::telemetry::admin::commands::all;
use crate::wire::proto::acl::{ALL, READ};
use axum::body::Body;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use std::collections::BTreeSet;

/// What a request needs.
#[derive(Clone, Copy)]
enum Needs {
    Nothing,
    Privilege,
    /// Also the permissions of the application that owns the lock.
    Application,
}

/// Routes without a slash are commands. LOCKER owns `/app/lock`, WATCHER watches it, and SHOWN owns a znode that anyone
/// may read. OPEN owns one that anyone may delete. Unless they are refused, the last requests end these sessions.
const ROUTES: [(Needs, &str, &str); 6] = [
    (
        Needs::Nothing,
        "GET",
        "/ /livez /readyz /metrics /ensemble.js /page.css /page.js /chart.js /parts.js /tree.js /api/overview \
         /api/connections /api/watches /api/top /api/node /api/ensemble /api/latency /api/subtrees \
         configuration connection_stat_reset connections dirs dump environment get_trace_mask hash initial_configuration \
         is_read_only last_snapshot leader monitor observer_connection_stat_reset observers ruok server_stats set_trace_mask \
         stat_reset stats system_properties voting_view watch_summary watches watches_by_path zabstate top watch_counts",
    ),
    (
        Needs::Privilege,
        "GET",
        "snapshot log_level member_report sessions sessions?all=true sessions?id=OPEN sessions?id=SHOWN \
         session_owner?path=/open session_owner?path=/shown session_owner?path=/missing",
    ),
    (
        Needs::Application,
        "GET",
        "sessions?id=LOCKER sessions?id=WATCHER session_owner?path=/app session_owner?path=/app/lock",
    ),
    (
        Needs::Privilege,
        "POST",
        "restore move_leader shed shed_connections reload block_client?client=192.0.2.77 unblock_client?client=192.0.2.77 \
         block_client?client=digest:other",
    ),
    (
        Needs::Application,
        "POST",
        "block_client?client=digest:app block_client?client=127.0.0.0/8 disconnect_sessions?id=OPEN,LOCKER \
         disconnect_sessions?id=LOCKER&purpose=rebalance disconnect_sessions?id=LOCKER&purpose=expire \
         expire_session?id=LOCKER expire_session?id=SHOWN",
    ),
    (Needs::Privilege, "POST", "disconnect_sessions?id=OPEN expire_session?id=OPEN expire_session?id=WATCHER"),
];

const HERE: &str = "192.0.2.1";
const ELSEWHERE: &str = "192.0.2.2";

/// Its address, the address that it has called, and its headers `Authorization` and `X-Forwarded-For`.
type Caller = [&'static str; 4];

const CALLERS: [Caller; 10] = [
    [HERE, HERE, "", ""],
    [ELSEWHERE, HERE, "digest super:wrong", ""],
    [ELSEWHERE, HERE, "ip", HERE],
    ["127.0.0.1", "127.0.0.1", "ip", ELSEWHERE],
    ["127.0.0.6", HERE, "ip", ""],
    [ELSEWHERE, HERE, "digest admin:pw", ""],
    [ELSEWHERE, HERE, "digest app:pw", ""],
    ["127.0.0.1", "127.0.0.1", "ip", ""],
    [HERE, HERE, "ip", ""],
    [ELSEWHERE, HERE, SUPER, ""],
];

/// The settings, what anyone may do on a root whose ACL names `admin`, and the highest [`Needs`] that each caller meets.
const CONFIGURATIONS: [(&str, Option<i32>, [u8; 10]); 9] = [
    ("", None, [0, 1, 1, 1, 1, 1, 2, 2, 2, 2]),
    ("IPAuthenticationProvider.usexforwardedfor=true", None, [0, 1, 1, 1, 1, 1, 2, 2, 2, 2]),
    ("", Some(ALL), [0, 1, 1, 1, 1, 2, 2, 2, 2, 2]),
    ("", Some(READ), [0, 0, 0, 0, 0, 2, 0, 0, 0, 2]),
    ("skipACL=yes", None, [0, 2, 2, 2, 2, 2, 2, 2, 2, 2]),
    ("enforce.auth.enabled=true\nenforce.auth.schemes=digest", None, [0, 0, 0, 0, 0, 0, 0, 0, 0, 2]),
    ("admin.requireAdministrator=true", None, [0, 0, 0, 0, 0, 0, 0, 0, 0, 2]),
    ("admin.requireAdministrator=true", Some(ALL), [0, 0, 0, 0, 0, 2, 0, 0, 0, 2]),
    ("admin.requireAdministrator=true\nskipACL=yes", None, [0, 0, 0, 0, 0, 0, 0, 0, 0, 2]),
];

fn routes_of(fixture: &Fixture) -> axum::Router {
    router(fixture.server.as_ref().unwrap().started.local_admin.upgrade().unwrap().shared.clone())
}

async fn passes(routes: &axum::Router, [from, to, login, forwarded]: Caller, method: &str, route: &str) -> bool {
    let uri = if route.starts_with('/') { route.into() } else { format!("/commands/{route}") };
    let peer = Peer { address: from.parse().unwrap(), local_address: to.parse().unwrap() };
    let mut request = hyper::Request::builder().method(method).uri(uri).extension(peer);
    for (name, value) in [("authorization", login), ("x-forwarded-for", forwarded)] {
        if !value.is_empty() {
            request = request.header(name, value);
        }
    }

    let response = TowerToHyperService::new(routes.clone()).call(request.body(Body::empty()).unwrap()).await.unwrap();
    ![401, 403].contains(&response.status().as_u16())
}

/// Opens the sessions that [`ROUTES`] names.
async fn open_sessions(fixture: &Fixture) -> Vec<(&'static str, Client)> {
    let mut sessions = Vec::new();
    for (name, parent, anyone) in
        [("LOCKER", "/app", 0), ("SHOWN", "/shown", READ), ("OPEN", "/open", ALL), ("WATCHER", "", 0)]
    {
        let (client, _) =
            Client::connect(&[fixture.server.as_ref().unwrap().address()], &Options::default()).await.unwrap();
        client.add_auth("digest", b"app:pw").await.unwrap();

        let acl = [Acl::new(ALL, "auth", ""), Acl::new(anyone, "world", "anyone")];
        if parent.is_empty() {
            client.exists("/app/lock", true).await.unwrap();
        } else {
            client.create(parent, None, &acl, CreateMode::Persistent).await.unwrap();
            client.create(&format!("{parent}/lock"), None, &acl, CreateMode::Ephemeral).await.unwrap();
        }
        sessions.push((name, client));
    }
    sessions
}

fn check(lines: &str, root: Option<i32>, caller: Caller, level: u8) {
    // The keys that disable a command apply after the authorization.
    let quick = "forceSync=no\npreAllocSize=64\nadmin.snapshot.enabled=false\nadmin.restore.enabled=false\nadmin.page.enabled=true";
    let fixture = Fixture::start(&format!("{quick}\n{lines}\n{}", super_digest()));
    let router = routes_of(&fixture);

    fixture.client(async |admin| {
        let sessions = open_sessions(&fixture).await;
        if let Some(anyone) = root {
            admin.add_auth("digest", b"admin:pw").await.unwrap();
            admin.set_acl("/", &[Acl::new(ALL, "auth", ""), Acl::new(anyone, "world", "anyone")], -1).await.unwrap();
        }

        for (needs, method, routes) in ROUTES {
            for route in routes.split_whitespace() {
                let with_id = |url: String, (name, client): &(&str, Client)| {
                    url.replace(name, &format!("{:#x}", client.session().id))
                };
                let has_passed = passes(&router, caller, method, &sessions.iter().fold(route.into(), with_id)).await;

                // The page shows znodes only to a visitor that could be a client.
                let lacks_login = ["/api/node", "/api/subtrees"].contains(&route)
                    && lines.contains("enforce")
                    && !caller[2].starts_with("digest");
                assert!(
                    lacks_login || has_passed == (needs as u8 <= level),
                    "{route} by {caller:?} with {lines:?}, root {root:?}"
                );
            }
        }

        let has_lock = fixture.server.as_ref().unwrap().driver.tree.read(|tree| tree.get("/app/lock").is_some());
        assert_eq!(has_lock, level < Needs::Application as u8);
    });
}

#[test]
fn each_route_admits_the_callers_of_the_table() {
    for (lines, root, levels) in CONFIGURATIONS {
        CALLERS.into_iter().zip(levels).for_each(|(caller, level)| check(lines, root, caller, level));
    }
}

#[test]
fn the_table_has_every_route() {
    // A router shows its paths only in this form.
    let router = format!("{:?}", routes_of(&Fixture::start("")));
    let paths = router.split('"').filter(|text| text.starts_with('/') && !text.contains("fallback"));
    let commands = all().map(|command| command.name).chain(own_commands().map(|(name, _)| name));

    let listed =
        ROUTES.iter().flat_map(|(.., routes)| routes.split_whitespace()).filter_map(|route| route.split('?').next());
    assert_eq!(BTreeSet::from_iter(paths.chain(commands)), listed.collect());
}

#[test]
fn only_a_connection_within_loopback_can_be_dns_rebinding() {
    let is_suspect = |from: &str, to: &str| {
        let peer = Peer { address: from.parse().unwrap(), local_address: to.parse().unwrap() };
        let request = hyper::Request::builder().header("host", "zookeeper.example:8080").extension(peer);
        may_be_dns_rebinding(&request.body(Body::empty()).unwrap())
    };

    assert!(is_suspect("127.0.0.1", "127.0.0.1") && is_suspect("::1", "::1"));
    assert!(!is_suspect("127.0.0.6", "192.0.2.1"), "a sidecar");
    assert!(!is_suspect("192.0.2.2", "192.0.2.1"), "another host");
}
