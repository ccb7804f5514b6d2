//! The table of routes, callers and configurations. Requests go straight to the router, so a caller can have any address.

use super::super::page::SCRIPTS;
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
    /// The permissions of the application that owns `/app`, or those of an operator.
    Data,
    Operator,
}

/// Routes without a slash are commands. LOCKER owns `/app/lock`, and OPEN owns a znode that anyone may delete. Unless they
/// are refused, the last requests end these sessions.
const ROUTES: [(Needs, &str, &str); 4] = [
    (
        Needs::Nothing,
        "GET",
        "/ /livez /readyz /metrics /page.css /page.js /api/overview /api/member /api/relayed/connections /api/relayed/top \
         /api/connections /api/top /api/node /api/ensemble /api/latency /api/subtrees \
         configuration connections dirs dump environment get_trace_mask hash initial_configuration is_read_only \
         last_snapshot leader monitor observers ruok server_stats stats system_properties voting_view watch_summary watches \
         watches_by_path zabstate top watch_counts",
    ),
    (Needs::Data, "GET", "snapshot"),
    (
        Needs::Operator,
        "GET",
        "log_level member_report sessions sessions?past=true sessions?id=OPEN session_owner?path=/open",
    ),
    (
        Needs::Operator,
        "POST",
        "restore move_leader shed shed_connections reload block_client?client=192.0.2.77 unblock_client?client=192.0.2.77 \
         disconnect_sessions?id=OPEN expire_session?id=OPEN expire_session?id=LOCKER",
    ),
];

/// They need no credentials, but refuse an untrusted caller.
const RESETS: &str = "connection_stat_reset observer_connection_stat_reset set_trace_mask?traceMask=1 stat_reset";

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
    ("", None, [0, 0, 0, 0, 0, 0, 1, 2, 2, 2]),
    ("IPAuthenticationProvider.usexforwardedfor=true", None, [0, 0, 0, 0, 0, 0, 1, 2, 2, 2]),
    ("", Some(ALL), [0, 0, 0, 0, 0, 2, 1, 2, 2, 2]),
    ("", Some(READ), [0, 0, 0, 0, 0, 2, 0, 0, 0, 2]),
    ("skipACL=yes", None, [0, 1, 1, 1, 1, 1, 1, 2, 2, 2]),
    ("enforce.auth.enabled=true\nenforce.auth.schemes=digest", None, [0, 0, 0, 0, 0, 0, 0, 0, 0, 2]),
    ("admin.requireAdministrator=true", None, [0, 0, 0, 0, 0, 0, 0, 0, 0, 2]),
    ("admin.requireAdministrator=true", Some(ALL), [0, 0, 0, 0, 0, 2, 0, 0, 0, 2]),
    ("admin.requireAdministrator=true\nskipACL=yes", None, [0, 0, 0, 0, 0, 0, 0, 0, 0, 2]),
];

fn routes_of(fixture: &Fixture) -> axum::Router {
    router(fixture.server.as_ref().unwrap().started.local_admin.upgrade().unwrap().shared.clone())
}

/// The client port is open to every caller of the table.
fn start(lines: &str) -> Fixture {
    let common = "forceSync=no\npreAllocSize=64\nclientPortAddress=0.0.0.0\ntopTalkers.halfLife=600000";
    Fixture::start(&format!("{common}\n{lines}\n{}", super_digest()))
}

async fn passes(routes: &axum::Router, caller: Caller, method: &str, route: &str) -> bool {
    ![401, 403].contains(&call(routes, caller, method, route).await.0)
}

async fn call(routes: &axum::Router, caller: Caller, method: &str, route: &str) -> (u16, String) {
    let (status, body) = fetch(routes, caller, method, route).await;
    (status, String::from_utf8_lossy(&body).into())
}

async fn fetch(
    routes: &axum::Router,
    [from, to, login, forwarded]: Caller,
    method: &str,
    route: &str,
) -> (u16, Vec<u8>) {
    let uri = if route.starts_with('/') { route.into() } else { format!("/commands/{route}") };
    let peer = Peer { address: from.parse().unwrap(), local_address: to.parse().unwrap() };
    let mut request = hyper::Request::builder().method(method).uri(uri).extension(peer);
    for (name, value) in [("authorization", login), ("x-forwarded-for", forwarded)] {
        if !value.is_empty() {
            request = request.header(name, value);
        }
    }

    if route.starts_with("/api/relayed") {
        let visitor = serde_json::json!({"address": "192.0.2.9", "may_connect": true, "has_certificate": false});
        request = request.header("oxkeeper-visitor", visitor.to_string());
    }

    let response = TowerToHyperService::new(routes.clone()).call(request.body(Body::empty()).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    (status, axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap().into())
}

/// Opens the sessions that [`ROUTES`] names.
async fn open_sessions(fixture: &Fixture) -> Vec<(&'static str, Client)> {
    let mut sessions = Vec::new();
    for (name, parent, anyone) in [("LOCKER", "/app", 0), ("OPEN", "/open", ALL), ("WATCHER", "", 0)] {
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

#[test]
fn a_reader_sees_protected_znodes_and_sessions_and_changes_nothing() {
    let digest = |login| crate::security::auth::Algorithm::default().identity(login);
    let fixture = start(&format!("readerDigests=a:b, {}\noperatorDigests={}", digest("bob:pw"), digest("alice:pw")));
    let router = routes_of(&fixture);
    let [reader, impostor, operator] =
        ["digest bob:pw", "digest bob:wrong", "digest alice:pw"].map(|login| [ELSEWHERE, HERE, login, ""]);

    fixture.client(async |client| {
        let _sessions = open_sessions(&fixture).await;
        for (caller, may_read) in [(reader, true), (impostor, false)] {
            let (_, node) = call(&router, caller, "GET", "/api/node?path=/app/lock").await;
            assert_eq!(node.contains("\"owner\":\"0x"), may_read, "{node}");
            assert_eq!(passes(&router, caller, "GET", "sessions").await, may_read);
        }

        let changes = ROUTES[3].2.split_whitespace().map(|route| ("POST", route));
        let others = RESETS.split_whitespace().chain(["snapshot", "member_report"]).map(|route| ("GET", route));
        for (method, route) in changes.chain(others) {
            assert!(!passes(&router, reader, method, route).await, "{route}");
        }
        assert!(passes(&router, operator, "GET", "member_report").await);

        client.add_auth("digest", b"bob:pw").await.unwrap();
        assert!(client.get_data("/app/lock", false).await.is_ok());
        assert!(client.set_data("/app/lock", b"", -1).await.is_err());
    });
}

fn check(lines: &str, root: Option<i32>, caller: Caller, level: u8) {
    // The keys that disable a command apply after the authorization.
    let fixture =
        start(&format!("admin.snapshot.enabled=false\nadmin.restore.enabled=false\nadmin.page.enabled=true\n{lines}"));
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
        assert_eq!(has_lock, level < Needs::Operator as u8);
    });
}

#[test]
fn each_route_admits_the_callers_of_the_table() {
    for (lines, root, levels) in CONFIGURATIONS {
        CALLERS.into_iter().zip(levels).for_each(|(caller, level)| check(lines, root, caller, level));
    }
}

const UNTRUSTED: Caller = [ELSEWHERE, HERE, "digest made:up", ""];
const NEIGHBOR: Caller = [HERE, HERE, "", ""];

#[test]
fn an_untrusted_caller_sees_ids_and_protected_paths_only_where_the_word_is_whitelisted() {
    let listings =
        ["connections", "/api/connections", "dump", "watches", "watches_by_path", "top", "/api/top", "watch_counts"];

    for (whitelist, open) in [("srvr", &listings[..0]), ("cons,dump", &listings[..3]), ("*", &listings[..])] {
        let fixture = start(&format!("4lw.commands.whitelist={whitelist}"));
        let router = routes_of(&fixture);
        fixture.client(async |_| {
            let sessions = open_sessions(&fixture).await;
            let ids = sessions.iter().map(|(_, client)| client.session().id);
            let secrets =
                Vec::from_iter(ids.flat_map(|id| [format!("{id}"), format!("{id:x}")]).chain(["/app/lock".into()]));
            let reveals = async |caller, route| {
                let (status, text) = call(&router, caller, "GET", route).await;
                assert_eq!(status, 200, "{route}");
                secrets.iter().any(|secret| text.contains(secret))
            };

            for route in listings {
                assert_eq!(reveals(UNTRUSTED, route).await, open.contains(&route), "{route} with {whitelist}");
                assert!(reveals(NEIGHBOR, route).await, "{route}");
            }
            assert!(!reveals(UNTRUSTED, "/api/node?path=/open/lock").await);
            assert!(call(&router, UNTRUSTED, "GET", "dump").await.1.contains("/open/lock"));

            for route in RESETS.split_whitespace() {
                assert_eq!(passes(&router, UNTRUSTED, "GET", route).await, whitelist == "*", "{route}");
                assert!(passes(&router, NEIGHBOR, "GET", route).await, "{route}");
            }
        });
    }
}

#[test]
fn a_relayed_visitor_gets_no_right_from_the_member_that_asks() {
    for (lines, sees_open_names) in [("", true), ("blockedClients=192.0.2.9", false)] {
        let fixture = start(lines);
        let router = routes_of(&fixture);
        fixture.client(async |client| {
            client.add_auth("digest", b"super:secret").await.unwrap();
            let by_address = [Acl::new(ALL, "ip", HERE)];
            for (path, acl) in [("/mine", &by_address[..]), ("/mine/hidden", &open()), ("/open", &open())] {
                client.create(path, None, acl, CreateMode::Persistent).await.unwrap();
            }
            client.exists("/mine/hidden/x", false).await.unwrap();
            client.exists("/open/x", false).await.unwrap();
            client.set_acl("/", &[Acl::new(READ, "world", "anyone"), by_address[0].clone()], -1).await.unwrap();

            let session = format!("{:#x}", client.session().id);
            let seen = async |caller, route| {
                let (_, text) = call(&router, caller, "GET", route).await;
                [&session, "/mine/hidden", "/open"].map(|secret| text.contains(secret))
            };
            assert_eq!(seen([HERE, HERE, "ip", ""], "/api/top").await, [true; 3]);
            assert_eq!(seen([HERE, HERE, "ip", "unknown"], "/api/relayed/top").await, [false, false, sees_open_names]);
            assert_eq!(seen([HERE, HERE, SUPER, "unknown"], "/api/relayed/top").await, [true; 3]);
        });
    }
}

#[test]
fn the_metrics_name_top_level_znodes_only_to_an_untrusted_caller_that_may_list_them() {
    let fixture = start("");
    fixture.create("/tenant", b"");
    let router = routes_of(&fixture);

    fixture.client(async |client| {
        for anyone in [ALL, ALL & !READ] {
            client.set_acl("/", &[Acl::new(anyone, "world", "anyone")], -1).await.unwrap();
            for route in ["monitor", "/metrics"] {
                assert_eq!(call(&router, UNTRUSTED, "GET", route).await.1.contains("tenant"), anyone == ALL, "{route}");
                assert!(call(&router, NEIGHBOR, "GET", route).await.1.contains("tenant"), "{route}");
            }
        }
    });
}

#[test]
fn an_untrusted_caller_gets_open_data_only_where_the_client_port_and_apache_zookeeper_would_give_it() {
    for (lines, expected) in [
        ("", [true, true]),
        ("admin.snapshot.enabled=false", [false, false]),
        ("clientPortAddress=127.0.0.1", [false, false]),
        ("blockedClients=192.0.2.2", [false, false]),
        ("admin.snapshot.enabled=false\nadmin.page.enabled=true", [false, true]),
    ] {
        let fixture = start(lines);
        fixture.create("/open", b"");
        let router = routes_of(&fixture);

        fixture.client(async |_| {
            for (route, expected) in ["snapshot", "/api/node?path=/open"].into_iter().zip(expected) {
                assert_eq!(call(&router, UNTRUSTED, "GET", route).await.0 == 200, expected, "{route} with {lines:?}");
            }
            assert!(passes(&router, ["127.0.0.1", "127.0.0.1", "", ""], "GET", "/api/node?path=/open").await);
        });
    }
}

#[test]
fn an_untrusted_caller_transfers_no_password_hash_and_ends_no_session() {
    let fixture = start("admin.snapshot.enabled=false\nadmin.restore.enabled=false");
    let router = routes_of(&fixture);
    let verdicts = async || {
        [passes(&router, UNTRUSTED, "GET", "snapshot").await, passes(&router, UNTRUSTED, "POST", "restore").await]
    };

    fixture.client(async |client| {
        assert_eq!(verdicts().await, [true, false]);
        client.close().await.unwrap();
        assert_eq!(verdicts().await, [true, true]);
    });
    for (entry, expected) in
        [(Acl::new(READ, "world", "anyone"), [true, false]), (Acl::new(ALL, "auth", ""), [false, false])]
    {
        fixture.client(async |client| {
            client.add_auth("digest", b"app:pw").await.unwrap();
            let acl = [Acl::new(READ, "world", "anyone"), entry];
            client.create("/a", None, &acl, CreateMode::PersistentSequential).await.unwrap();
            client.close().await.unwrap();
            assert_eq!(verdicts().await, expected);
        });
    }
}

#[test]
fn an_untrusted_callers_download_lists_only_the_owners_of_ephemerals_and_leaves_no_file() {
    for (lines, caller, is_listed) in
        [("", UNTRUSTED, false), ("4lw.commands.whitelist=cons", UNTRUSTED, true), ("", [HERE, HERE, "ip", ""], true)]
    {
        let (fixture, other) = (start(lines), start(""));
        let router = routes_of(&fixture);
        let files = || std::fs::read_dir(fixture.dir.path().join("version-2")).unwrap().flatten();
        let snapshots = || files().filter(|file| file.file_name().to_string_lossy().contains("snapshot.")).count();

        fixture.client(async |client| {
            let address = fixture.server.as_ref().unwrap().address();
            let (owner, _events) = Client::connect(&[address], &Options::default()).await.unwrap();
            owner.create("/open", None, &open(), CreateMode::Ephemeral).await.unwrap();

            let (before, (status, file)) = (snapshots(), fetch(&router, caller, "GET", "snapshot").await);
            let mentions =
                |client: &Client| file.windows(8).filter(|it| *it == client.session().id.to_be_bytes()).count();
            let has_id = mentions(&client) > 0;
            assert_eq!(mentions(&owner), 2, "in the table of sessions, and in the znode");
            assert_eq!((status, has_id, snapshots() - before), (200, is_listed, is_listed.into()), "{lines:?}");
            assert_eq!(restore_into(&other, &file).status, 200);
        });
    }
}

#[test]
fn the_table_has_every_route() {
    // A router shows its paths only in this form.
    let router = format!("{:?}", routes_of(&Fixture::start("")));
    let paths = router.split('"').filter(|text| text.starts_with('/') && !text.contains("fallback"));
    let commands = all().map(|command| command.name).chain(own_commands().map(|(name, _)| name));

    let listed = ROUTES.iter().map(|(.., routes)| *routes).chain([RESETS]).flat_map(str::split_whitespace);
    let listed = listed.filter_map(|route| route.split('?').next()).chain(SCRIPTS.iter().map(|(path, _)| *path));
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

/// The clients of these tests connect from the loopback address, and nothing confines them.
fn start_confined(mode: &str) -> Fixture {
    let rules = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&rules, format!("write / ip:127.0.0.1\nread /open ip:{HERE}\n")).unwrap();

    let keys = "admin.page.enabled=true\n4lw.commands.whitelist=*";
    start(&format!("{keys}\nconfinement.mode={mode}\nconfinement.file={}", rules.path().display()))
}

/// Without confinement, it is an operator that may read `/app`.
const CONFINED: Caller = [HERE, HERE, "digest app:pw", ""];

#[test]
fn confined_callers_get_no_privileged_command_and_no_foreign_path() {
    const LISTINGS: [&str; 5] = ["dump", "watches", "watches_by_path", "/api/node", "/api/subtrees"];

    let fixture = start_confined("enforce");
    let router = routes_of(&fixture);
    fixture.client(async |_| {
        let _sessions = open_sessions(&fixture).await;

        for (needs, method, routes) in ROUTES {
            for route in routes.split_whitespace() {
                let (status, text) = call(&router, CONFINED, method, route).await;
                let is_open = matches!(needs, Needs::Nothing) && !LISTINGS.contains(&route);

                assert_eq!(status != 403, is_open, "{route}: {text}");
                assert!(!text.contains("/app/") && !text.contains("\"/app\""), "{route}: {text}");
            }
        }

        for route in ["/api/node?path=", "/api/subtrees?path="] {
            let status = async |path| call(&router, CONFINED, "GET", &format!("{route}{path}")).await.0;
            assert_eq!([status("/open").await, status("/app").await, status("/absent").await], [200, 403, 403]);
        }
        assert!(call(&router, CONFINED, "GET", "top").await.1.contains("\"/open"));
        let relayed = call(&router, CONFINED, "GET", "/api/relayed/top").await.1;
        assert!(!relayed.contains("\"/open"), "the rule for the asking member's address is not the visitor's");

        for caller in [[ELSEWHERE, HERE, SUPER, ""], ["127.0.0.1", "127.0.0.1", "ip", ""]] {
            assert!(call(&router, caller, "GET", "dump").await.1.contains("/app/lock"));
            assert!(passes(&router, caller, "GET", "sessions").await);
        }
    });
}

#[test]
fn an_observed_caller_of_the_admin_port_is_served_and_listed() {
    let fixture = start_confined("observe");
    let router = routes_of(&fixture);
    fixture.client(async |_| {
        let (status, text) = call(&router, [HERE, HERE, "ip", ""], "GET", "member_report").await;

        assert_eq!(status, 200);
        assert!(text.contains(&format!("\"write / ip:{HERE}\":1")), "{text}");
    });
}
