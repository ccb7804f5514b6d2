//! Handles requests below `admin.commandURL`: looks the command up, authorizes the caller, runs the command, and sends
//! its fields as JSON (`org.apache.zookeeper.server.admin.Commands`, `JettyAdminServer`).

use super::super::command_runner::Viewer;
use super::access::{authorize, viewer};
use super::routes::{body, text};
use super::untrusted::{OPERATORS_ONLY, Transfer, visitor_of};
use super::{Shared, control, log_level, move_leader, query, restore, shed_connections, snapshot};
use crate::telemetry::admin::commands::{COMMANDS, named};
use crate::telemetry::admin::json::{self, Fields};
use crate::telemetry::admin::{Command, Part, View, Work, jackson};
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The fallback handler, for every path that has no route of its own.
pub(super) async fn answer(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let path = request.uri().path();
    let below =
        path.strip_prefix(shared.settings.command_url.as_str()).filter(|rest| rest.is_empty() || rest.starts_with('/'));
    let Some(below) = below else { return text(StatusCode::NOT_FOUND, "not found\n") };
    let post = match *request.method() {
        Method::GET | Method::HEAD => false,
        Method::POST => true,
        Method::OPTIONS => return (StatusCode::OK, [(header::ALLOW, ALLOWED)]).into_response(),
        _ => return not_allowed(ALLOWED),
    };
    match below.strip_prefix('/').unwrap_or_default() {
        "" => index(&shared.settings.command_url),
        requested_name => {
            let requested_name = query::decoded(requested_name, false);
            run(&shared, &requested_name, post, request).await
        }
    }
}

const ALLOWED: &str = "GET, HEAD, POST, OPTIONS";

pub(super) fn not_allowed(allowed: &'static str) -> Response {
    (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, allowed)], "method not allowed\n").into_response()
}

/// Lists all commands as links. Like Apache ZooKeeper, it sends no content type.
fn index(url: &str) -> Response {
    let mut page = String::new();
    for Command { name, .. } in COMMANDS {
        writeln!(page, "<a href=\"{url}/{name}\">{name}</a>\n<br/>").expect("writing to a String cannot fail");
    }
    Response::new(Body::from(page))
}

/// Fields as a JSON document.
pub(super) fn document(status: StatusCode, fields: &Fields) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], jackson::document(fields)).into_response()
}

/// What runs a command that is not in the table of Apache ZooKeeper's commands.
#[derive(Clone, Copy)]
pub(super) enum Handler {
    Action,
    Control(&'static control::Command),
    LogLevel,
}

/// All such commands, by name.
pub(super) fn own_commands() -> impl Iterator<Item = (&'static str, Handler)> {
    let actions = shed_connections::NAMES.into_iter().chain([move_leader::NAME]).map(|name| (name, Handler::Action));
    let controls = control::COMMANDS.iter().map(|command| (command.name, Handler::Control(command)));
    actions.chain(controls).chain([(log_level::NAME, Handler::LogLevel)])
}

impl Handler {
    pub(super) fn of(name: &str) -> Option<Handler> {
        own_commands().find(|(known, _)| *known == name).map(|(_, handler)| handler)
    }

    pub(super) async fn run(self, shared: &Shared, name: &str, post: bool, request: Request) -> Response {
        match self {
            Handler::Action => run_action(shared, name, post, request).await,
            Handler::Control(command) => control::run(shared, command, post, request).await,
            Handler::LogLevel => log_level::run(shared, post, &request),
        }
    }
}

pub(super) fn unknown(name: &str) -> Response {
    document(StatusCode::OK, &json::refusal(name, &format!("Unknown command: {name}")))
}

async fn run(shared: &Arc<Shared>, requested_name: &str, post: bool, request: Request) -> Response {
    if let Some(handler) = Handler::of(requested_name) {
        return handler.run(shared, requested_name, post, request).await;
    }
    let Some(command) = named(requested_name) else {
        return unknown(requested_name);
    };
    let serving = shared.serving();
    // Backup and restore scripts check the HTTP status. They would mistake Apache ZooKeeper's response, 200 with an
    // error in the body, for success.
    let absent = if command.work == Work::Answer { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    if command.needs_server && serving.is_none() {
        return document(absent, &json::not_serving(requested_name));
    }
    if command.work != Work::Answer {
        let Some(running) = serving else { return document(absent, &json::not_serving(requested_name)) };
        if let Err((status, why)) = authorize(shared, running, command.name, &request) {
            return document(status, &json::refusal(requested_name, why));
        }
    }
    if post != (command.work == Work::Restore) {
        return not_allowed(if post { "GET, HEAD" } else { "POST" });
    }
    let parameters = query::parameters(request.uri().query());
    if command.work != Work::Answer {
        viewer(shared, &request).log_change(command.name, None);
    }
    match (command.work, serving) {
        (Work::Snapshot, Some(running)) => {
            let transfer = Transfer::new(command.work, shared, running, &request);
            let response = snapshot::send(shared, running, command, &parameters, transfer.sessions(shared)).await;

            let refuse = |why| document(StatusCode::FORBIDDEN, &json::refusal(requested_name, why));
            transfer.check(running).map_or_else(refuse, |()| response)
        }
        (Work::Restore, Some(running)) => {
            let transfer = Transfer::new(command.work, shared, running, &request);
            restore::take(shared, command, transfer, request.into_body()).await
        }
        _ => fields(shared, command, &parameters, visitor_of(command, shared, &request)).await,
    }
}

/// The commands that Apache ZooKeeper 3.9 lacks are not in the table. They need POST and every permission on the root
/// node.
async fn run_action(shared: &Shared, requested_name: &str, post: bool, request: Request) -> Response {
    let Some(running) = shared.serving() else {
        return document(StatusCode::SERVICE_UNAVAILABLE, &json::not_serving(requested_name));
    };
    if let Err((status, why)) = authorize(shared, running, requested_name, &request) {
        return document(status, &json::refusal(requested_name, why));
    }
    if !post {
        return not_allowed("POST");
    }
    viewer(shared, &request).log_change(requested_name, request.uri().query());
    if requested_name != move_leader::NAME {
        return shed_connections::run(running, request.into_body()).await;
    }
    let parameters = query::parameters(request.uri().query());
    let refuse = |status, why| document(status, &json::refusal(move_leader::NAME, why));
    if !shared.settings.move_leader_enabled {
        return refuse(StatusCode::SERVICE_UNAVAILABLE, "admin.moveLeader.enabled is off");
    }
    // A misspelt or misplaced `id` would hand over to any member.
    if parameters.keys().any(|name| name != "id" && name != "rehearse") {
        return refuse(StatusCode::BAD_REQUEST, "the only parameters are id and rehearse");
    }
    if !request.body().is_end_stream() {
        return refuse(StatusCode::BAD_REQUEST, "the request must have no body; put id in the URL: move_leader?id=3");
    }
    move_leader::run(running, &shared.settings.ensemble, parameters.get("id"), parameters.get("rehearse")).await
}

async fn fields(
    shared: &Shared,
    command: &'static Command,
    parameters: &std::collections::BTreeMap<String, String>,
    viewer: Viewer,
) -> Response {
    let running = shared.running.get();
    let serving = shared.serving().is_some();
    if command.name == "monitor" && !serving {
        // Apache ZooKeeper fails too, because it has no metrics while it is not serving.
        return document(StatusCode::INTERNAL_SERVER_ERROR, &json::not_serving(command.name));
    }
    if let Err(why) = viewer.check_listing(command.parts) {
        return document(StatusCode::FORBIDDEN, &json::refusal(command.name, why));
    }
    let effect = command.effect_of_query(serving, parameters);
    if let Ok(Some(_)) = effect {
        if viewer.is_untrusted || viewer.is_reader() {
            return document(StatusCode::FORBIDDEN, &json::refusal(command.name, OPERATORS_ONLY));
        }
        viewer.log_change(command.name, None);
    }
    match effect {
        Err(error) => return document(StatusCode::OK, &json::failure(command, &error)),
        Ok(Some(crate::telemetry::admin::Effect::SetTraceMask(mask))) => {
            shared.trace_mask.store(mask, Ordering::Relaxed)
        }
        Ok(Some(effect)) => {
            if let Some(running) = running {
                running.runner.perform(effect).await;
            }
        }
        Ok(None) => {}
    }
    let properties = if command.needs().contains(&Part::Properties) { shared.properties() } else { Vec::new() };
    let render = move |view: View, warning: Option<&str>| command.document(&View { properties, ..view }, warning);
    let output = match running {
        Some(running) => running.runner.report(command.needs(), viewer, render).await,
        None => Ok(render(shared.unloaded(), None).into()),
    };
    ([(header::CONTENT_TYPE, "application/json")], body(output)).into_response()
}
