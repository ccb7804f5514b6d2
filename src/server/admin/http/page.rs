//! The read-only web page at the root of the admin port, and its JSON routes below `/api`. All assets are embedded in
//! the binary. Znodes are shown with the permissions of the identity that the request authenticates.

use super::super::command_runner::Viewer;
use super::access::{authenticate, viewer};
use super::page_children::Listing;
use super::routes::{HOST_REJECTED, body, may_be_dns_rebinding, text};
use super::untrusted::visitor;
use super::{Running, Shared, page_relay, page_statistics, query};
use crate::security::auth;
use crate::server::admin::health::HealthView;
use crate::state::tree::{AclList, Node, Owner, Tree};
use crate::telemetry::admin::commands::named;
use crate::telemetry::admin::json::detailed;
use crate::telemetry::admin::view::Connection;
use crate::telemetry::admin::{Part, View};
use crate::wire::printable;
use crate::wire::proto::acl;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderName, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use base64::Engine;
use serde_json::{Map, Value, json};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of connections in one response.
pub(super) const CONNECTIONS_MAX: usize = 200;
/// The first ephemeral child is looked for among this many children at most.
const CONTENDERS_MAX: u64 = 1_000;
/// Bytes of a node's data that are shown.
const DATA_MAX: usize = 64 << 10;
/// The Content-Security-Policy: the page may load resources only from its own origin.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; connect-src 'self'; \
                      img-src data:; form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

/// The response to a caller that requests a znode but could not connect as a client.
const ZNODES_HIDDEN: &str = "znodes are hidden because the server has no plain-text client port on this address: \
                             authenticate as an administrator in the Tree section. Only an explicit \
                             admin.page.enabled=true in zoo.cfg shows them to every visitor\n";

/// The response to an untrusted caller that requests a znode of a server that sends no snapshots.
const DATA_HIDDEN: &str = "znodes are hidden because the admin command snapshot is switched off: authenticate as an \
                           administrator in the Tree section. Only an explicit admin.page.enabled=true in zoo.cfg shows \
                           them to every visitor\n";
const FOREIGN: &str = "this znode is outside your subtrees (confinement.file): authenticate in the Tree section as the \
                       super user, or as an identity with a rule for it\n";
pub(super) const STATUS_HIDDEN: &str =
    "the status report is restricted, so only administrators and the members' hosts see the ensemble";

macro_rules! scripts {
    ($($name:literal)*) => { &[$((concat!("/", $name, ".js"), include_str!(concat!("page/", $name, ".js")))),*] };
}

/// The scripts of the page, by URL path.
pub(super) const SCRIPTS: &[(&str, &str)] = scripts!(
    "api" "branches" "chart" "connections" "data" "dom" "ensemble" "format" "identity" "load" "members" "page" "refresh"
    "server" "subtrees" "talkers" "tree" "znode"
);

/// The routes of the page, its assets and its API.
pub(super) fn routes(shared: &Arc<Shared>) -> Router<Arc<Shared>> {
    let index = include_str!("page/index.html").replace("{commands}", &escaped(&shared.settings.command_url));
    let index = index.replace("{version}", crate::telemetry::admin::version::OXKEEPER);
    let mut routes = Router::new()
        .route("/api/overview", get(overview))
        .route("/api/connections", get(connections))
        .route("/api/top", get(top))
        .route(
            "/api/relayed/connections",
            get(connections).layer(from_fn_with_state(shared.clone(), page_relay::admit)),
        )
        .route("/api/relayed/top", get(top).layer(from_fn_with_state(shared.clone(), page_relay::admit)))
        .route("/api/member", get(page_relay::ask))
        .route("/api/node", get(node))
        .route("/api/ensemble", get(ensemble))
        .route("/api/latency", get(latency))
        .route("/api/subtrees", get(subtrees))
        .route_layer(from_fn(reject_dns_rebinding))
        .route("/", get(move || async move { asset("text/html; charset=utf-8", index) }))
        .route("/page.css", get(async || asset("text/css; charset=utf-8", include_str!("page/page.css"))));
    for (address, content) in SCRIPTS {
        routes = routes.route(address, get(move || async move { asset("text/javascript; charset=utf-8", *content) }));
    }
    routes
}

/// Keeps other websites from reading the API through DNS rebinding.
async fn reject_dns_rebinding(request: Request, next: Next) -> Response {
    if may_be_dns_rebinding(&request) { text(StatusCode::FORBIDDEN, HOST_REJECTED) } else { next.run(request).await }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('"', "&quot;").replace('<', "&lt;")
}

pub(super) fn asset(kind: &'static str, content: impl IntoResponse) -> Response {
    let nosniff = (HeaderName::from_static("x-content-type-options"), "nosniff");
    let policy = (header::CONTENT_SECURITY_POLICY, POLICY);
    let referrer = (header::REFERRER_POLICY, "no-referrer");
    ([(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "no-cache"), nosniff, policy, referrer], content)
        .into_response()
}

/// Gathers these parts for the caller, and responds with what `render` makes of them.
async fn report(
    shared: &Shared,
    viewer: Viewer,
    parts: Vec<Part>,
    render: impl FnOnce(View) -> Value + Send + 'static,
) -> Response {
    let Some(running) = shared.running.get() else { return not_loaded() };
    let output = running.runner.report(parts, viewer, |view, _| printable::json(&render(view))).await;
    asset("application/json", body(output))
}

pub(super) fn not_loaded() -> Response {
    text(StatusCode::SERVICE_UNAVAILABLE, "the server is loading its data\n")
}

/// Renders the fields of a command. `view` must contain the parts that the command needs.
fn fields(name: &str, view: &View) -> Value {
    named(name).map_or(Value::Null, |command| Value::Object(command.answer(view)))
}

async fn overview(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let since = query::parameters(request.uri().query()).get("since").and_then(|since| since.parse().ok());
    let parts = vec![Part::Statistics, Part::Sizes, Part::Settings, Part::Ensemble, Part::Snapshot];
    let server = shared.clone();
    let render = move |view: View| {
        let mut overview = overview_of(&view, server.history.since(since.unwrap_or(0)), server.guard());
        overview["sickness"] =
            server.running.get().and_then(|running| HealthView::of(&running.driver).obstacle(view.serving)).into();

        let disks = server.running.get().map(|running| running.monitor.files.disks());
        let space = disks.as_ref().and_then(|disks| disks.space[0]);
        let (free, total) = space.map_or((0, 0), |space| (space.free_bytes, space.size_bytes));
        let warnings = Vec::from_iter(disks.iter().flat_map(|disks| disks.delays()));
        overview["disk"] = json!({ "free": free, "total": total, "warnings": warnings });
        overview["uptime_ms"] = server.running.get().map(|running| running.driver.clock.now_ms()).into();
        overview["secure_port"] = server.config().secure_client_port.into();
        overview["set_aside"] = disks.and_then(|disks| disks.set_aside_warning).into();
        overview
    };
    report(&shared, viewer(&shared, &request), parts, render).await
}

fn overview_of(view: &View, history: Value, guard: Option<String>) -> Value {
    let mut out = Map::new();
    out.insert("serving".into(), view.serving.into());
    out.insert("guard".into(), guard.into());
    out.insert("zxid".into(), format!("0x{:x}", view.statistics.zxid.0).into());
    out.insert("peer_state".into(), view.statistics.peer_state.clone().into());
    for name in ["server_stats", "voting_view", "observers", "leader", "last_snapshot", "configuration"] {
        out.insert(name.into(), fields(name, view));
    }
    out.insert("history".into(), history);
    Value::Object(out)
}

/// Lists the first connections that contain the text `filter`, sorted by the field `sort`. Session ids are sent as
/// strings, because JavaScript numbers cannot hold 64 bits.
async fn connections(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let parameters = query::parameters(request.uri().query());
    let command = named("connections").expect("Apache ZooKeeper has this command");
    let caller = page_relay::caller_of(command, &shared, &request);
    let hides_sessions = caller.is_untrusted;
    let render = move |view| {
        let mut fields = connections_of(view, &parameters);
        fields["hides_sessions"] = hides_sessions.into();
        fields
    };
    report(&shared, caller, vec![Part::Connections], render).await
}

fn connections_of(mut view: View, parameters: &BTreeMap<String, String>) -> Value {
    let parameter = |name: &str| parameters.get(name).map_or("", String::as_str);
    let (filter, sort) = (parameter("filter").to_lowercase(), parameter("sort"));
    view.connections.append(&mut view.secure_connections);

    // Only the sort key of each connection is kept, because there may be very many.
    let mut found = Vec::new();
    for connection in &view.connections {
        let mut row = row_of(connection);
        let texts = ["remote_socket_address", "session_id", "last_operation"].map(|name| row[name].as_str());
        if texts.map(Option::unwrap_or_default).join(" ").to_lowercase().contains(&filter) {
            found.push((row[sort].take(), connection));
        }
    }

    found.sort_by(|(one, _), (other, _)| compare_fields(one, other));
    if parameter("reversed") == "true" {
        found.reverse();
    }

    let rows = Vec::from_iter(found.iter().take(CONNECTIONS_MAX).map(|(_, connection)| row_of(connection)));
    json!({ "connections": rows, "found": found.len(), "total": view.connections.len() })
}

fn row_of(connection: &Connection) -> Value {
    let mut row = Value::Object(detailed(connection));
    let session = row["session_id"].as_i64().filter(|session| *session != 0);
    row["session_id"] = session.map(|session| format!("0x{session:x}")).into();
    row
}

/// Orders numbers descending, and strings ascending.
fn compare_fields(one: &Value, other: &Value) -> Ordering {
    other.as_i64().cmp(&one.as_i64()).then_with(|| one.as_str().cmp(&other.as_str()))
}

/// Lists the top talkers: the clients and paths that cause the most load.
async fn top(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let Some(command) = named("top") else { return text(StatusCode::NOT_FOUND, "top talkers are not available\n") };
    report(&shared, page_relay::caller_of(command, &shared, &request), command.needs(), |view| {
        Value::Object(command.answer(&view))
    })
    .await
}

async fn ensemble(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let Some(running) = shared.running.get() else { return not_loaded() };
    if hides_ensemble(&shared, &request) {
        return asset("application/json", printable::json(&json!({ "error": STATUS_HIDDEN })));
    }

    asset("application/json", printable::json(&shared.settings.ensemble.survey(running, Duration::ZERO).await.fields))
}

pub(super) fn hides_ensemble(shared: &Shared, request: &Request) -> bool {
    !shared.config().reports_status() && visitor(shared, request).is_untrusted
}

async fn latency(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    report(&shared, viewer(&shared, &request), vec![Part::Metrics], |view| page_statistics::latencies(&view.metrics))
        .await
}

/// The server and the caller, if the caller may look at the znode of the request.
fn authorize_viewer<'s>(
    shared: &'s Shared,
    request: &Request,
) -> Result<(&'s Running, Viewer), (StatusCode, &'static str)> {
    let running = shared.serving().ok_or((StatusCode::SERVICE_UNAVAILABLE, "this server is not serving clients\n"))?;
    let viewer = visitor(shared, request);
    if !viewer.may_connect {
        return Err((StatusCode::FORBIDDEN, ZNODES_HIDDEN));
    }
    if viewer.is_untrusted && shared.settings.hides_data {
        return Err((StatusCode::FORBIDDEN, DATA_HIDDEN));
    }
    if request.headers().contains_key(header::AUTHORIZATION) && authenticate(shared, request).is_none() {
        return Err((StatusCode::UNAUTHORIZED, "authentication failed: check the scheme and the credentials\n"));
    }
    if !viewer.policy.admits(&viewer.identities) {
        return Err((StatusCode::FORBIDDEN, "this server requires authentication: enter credentials\n"));
    }
    if !viewer.is_own(query::parameters(request.uri().query()).get("path").map_or("/", String::as_str)) {
        return Err((StatusCode::FORBIDDEN, FOREIGN));
    }
    Ok((running, viewer))
}

async fn subtrees(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let (running, viewer) = match authorize_viewer(&shared, &request) {
        Ok(found) => found,
        Err((status, why)) => return text(status, why),
    };
    let path = query::parameters(request.uri().query()).remove("path").unwrap_or_else(|| "/".into());
    let driver = running.driver.clone();
    let output = running.runner.reports.run_with(async move {
        let found = page_statistics::largest_subtrees(&driver.tree, &path, &viewer);
        (found.is_some(), found.as_ref().map(printable::json).unwrap_or_default())
    });
    match output.await {
        Ok((false, _)) => {
            text(StatusCode::NOT_FOUND, "the znode does not exist, or its ACL does not let you list it\n")
        }
        output => asset("application/json", body(output.map(|(_, output)| output))),
    }
}

async fn node(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let (running, viewer) = match authorize_viewer(&shared, &request) {
        Ok(found) => found,
        Err((status, why)) => return text(status, why),
    };
    let mut parameters = query::parameters(request.uri().query());
    let path = parameters.remove("path").unwrap_or_else(|| "/".into());
    let listing = Listing::of(&parameters);
    let (driver, runner) = (running.driver.clone(), running.runner.clone());
    let output = running.runner.reports.run_with(async move {
        let Some((mut fields, list)) = driver.tree.read(|tree| node_fields(tree, &path, &viewer)) else {
            return (false, String::new());
        };
        fields.extend(list.map(|list| ("acl".to_owned(), list.into_json())));
        if let Some(listing) = listing {
            fields.remove("data");
            fields.extend(listing.run(&driver.tree, &path, &viewer).unwrap_or_default());
        } else if fields
            .get("children_total")
            .and_then(Value::as_u64)
            .is_some_and(|n| (1..=CONTENDERS_MAX).contains(&n))
            && let Ok((_, holder)) = runner.owner_of(&path)
            && let Some((of_holder, Some(_))) = driver.tree.read(|tree| node_fields(tree, &holder, &viewer))
        {
            fields.insert("holder".into(), json!({"path": holder, "owner": of_holder.get("owner")}));
        }
        (true, printable::json(&Value::Object(fields)))
    });
    match output.await {
        Ok((false, _)) => text(StatusCode::NOT_FOUND, "the znode does not exist\n"),
        output => asset("application/json", body(output.map(|(_, output)| output))),
    }
}

/// A node's ACL, which may be long and is therefore rendered after the tree's lock is released.
struct ShownAcl {
    list: Option<AclList>,
    /// As in getACL, only administrators see password digests.
    with_digests: bool,
}

impl ShownAcl {
    fn into_json(self) -> Value {
        let list = match self.list {
            Some(list) if self.with_digests => list.to_vec(),
            Some(list) => auth::redact(&list),
            None => acl::Acl::open_unsafe(),
        };
        list.iter().map(|entry| json!({"perms": entry.perms, "scheme": entry.id.scheme, "id": entry.id.id})).collect()
    }
}

/// A node as far as the caller may see it: as for any client, its data and the names of its children need READ, its
/// stat and ACL need READ or ADMIN.
fn node_fields(tree: &Tree, path: &str, viewer: &Viewer) -> Option<(Map<String, Value>, Option<ShownAcl>)> {
    let node = tree.get(path)?;
    let list = tree.acl(node.acl());
    let may = |wanted| viewer.policy.permits(list.map(|list| &**list), wanted, &viewer.identities);
    let (readable, administrates) = (may(acl::READ), may(acl::ADMIN));
    let mut out = Map::new();
    out.insert("path".into(), path.into());
    out.insert("readable".into(), readable.into());
    if !readable && !administrates {
        return Some((out, None));
    }
    let stat = tree.stat(node);
    let zxid = |zxid: i64| format!("0x{zxid:x}");
    let owner = (stat.ephemeral_owner != 0 && !viewer.is_untrusted).then(|| zxid(stat.ephemeral_owner));
    out.insert("kind".into(), kind(tree, node).into());
    out.insert("owner".into(), owner.filter(|_| matches!(tree.owner(node), Owner::Session(_))).into());
    out.insert(
        "stat".into(),
        json!({
            "czxid": zxid(stat.czxid), "mzxid": zxid(stat.mzxid), "pzxid": zxid(stat.pzxid),
            "ctime": stat.ctime, "mtime": stat.mtime,
            "version": stat.version, "cversion": stat.cversion, "aversion": stat.aversion,
            "data_length": stat.data_length, "num_children": stat.num_children,
        }),
    );
    if readable {
        let data = node.data().map(|data| &data[..data.len().min(DATA_MAX)]);
        out.insert("data_truncated".into(), (node.data_len() > DATA_MAX).into());
        let text = data.map(|data| base64::engine::general_purpose::STANDARD.encode(data));
        out.insert("data".into(), text.into());
        out.insert("children_total".into(), node.children().len().into());
    }
    Some((out, Some(ShownAcl { list: list.cloned(), with_digests: administrates })))
}

fn kind(tree: &Tree, node: &Node) -> &'static str {
    match tree.owner(node) {
        Owner::Session(_) => "ephemeral",
        Owner::Container => "container",
        Owner::Ttl(_) => "TTL",
        Owner::Nobody => "persistent",
    }
}
