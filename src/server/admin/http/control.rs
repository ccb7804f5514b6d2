//! The commands for an incident: `reload`, and those for sessions. All are privileged, and take their parameters from
//! the URL.

use super::super::command_runner::{CommandRunner, JsonList, Purpose, Selection};
use super::access::{authorize, viewer};
use super::commands::{document, not_allowed};
use super::routes::body;
use super::{Shared, query};
use crate::config::ReloadMode;
use crate::policy::guard::ClientPattern;
use crate::server::live::Live;
use crate::survey::session_id;
use crate::telemetry::admin::json::refusal;
use crate::wire::printable;
use axum::body::HttpBody;
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use std::collections::BTreeMap;

enum Action {
    Reload(ReloadMode),
    List(Selection),
    ListPast,
    Owner(String),
    Disconnect(Vec<i64>, Purpose),
    Expire(i64),
    Block(ClientPattern),
    Unblock(ClientPattern),
    Report,
}

/// The fields of a response.
struct Answer {
    list: Option<JsonList>,
    fields: Value,
}

/// The parameters that have not been taken yet.
struct Parameters(BTreeMap<String, String>);

impl Parameters {
    fn required(&mut self, name: &str) -> Result<String, String> {
        self.0.remove(name).ok_or_else(|| format!("the parameter {name} is missing from the URL"))
    }

    fn flag(&mut self, name: &str) -> Result<bool, String> {
        self.0
            .remove(name)
            .map_or(Ok(false), |value| value.parse().map_err(|_| format!("{name} must be true or false")))
    }
}

pub(super) struct Command {
    pub name: &'static str,
    /// It changes the server, and so needs POST.
    is_change: bool,
    parse: fn(&mut Parameters) -> Result<Action, String>,
}

pub(super) static COMMANDS: [Command; 8] = [
    Command { name: "reload", is_change: true, parse: reload },
    Command { name: "sessions", is_change: false, parse: list },
    Command { name: "session_owner", is_change: false, parse: |given| given.required("path").map(Action::Owner) },
    Command { name: "disconnect_sessions", is_change: true, parse: disconnect },
    Command {
        name: "expire_session",
        is_change: true,
        parse: |given| session_id(&given.required("id")?).map(Action::Expire),
    },
    Command { name: "block_client", is_change: true, parse: |given| client(given).map(Action::Block) },
    Command { name: "unblock_client", is_change: true, parse: |given| client(given).map(Action::Unblock) },
    Command { name: "member_report", is_change: false, parse: |_| Ok(Action::Report) },
];

/// `member_report` is not among them, because its refusals have the hashes of passwords.
const FOR_READERS: [&str; 2] = ["sessions", "session_owner"];

fn reload(given: &mut Parameters) -> Result<Action, String> {
    Ok(Action::Reload(ReloadMode { is_forced: given.flag("force")?, is_dry_run: given.flag("dry_run")? }))
}

fn list(given: &mut Parameters) -> Result<Action, String> {
    if given.flag("past")? {
        return Ok(Action::ListPast);
    }

    Ok(Action::List(match given.0.remove("id") {
        Some(id) => Selection::One(session_id(&id)?),
        None if given.flag("all")? => Selection::All,
        None => Selection::Connected,
    }))
}

fn disconnect(given: &mut Parameters) -> Result<Action, String> {
    let purpose = match given.0.remove("purpose").as_deref() {
        None => Purpose::Disconnect,
        Some("rebalance") => Purpose::Rebalance,
        Some("expire") => Purpose::Expire,
        Some(_) => return Err("purpose must be rebalance or expire".into()),
    };
    Ok(Action::Disconnect(given.required("id")?.split(',').map(session_id).collect::<Result<_, _>>()?, purpose))
}

fn client(given: &mut Parameters) -> Result<ClientPattern, String> {
    ClientPattern::parse(&given.required("client")?)
}

fn parse(command: &Command, request: &Request) -> Result<Action, String> {
    if !request.body().is_end_stream() {
        return Err("the request must have no body; put the parameters in the URL".into());
    }

    let mut given = Parameters(query::parameters(request.uri().query()));
    let action = (command.parse)(&mut given)?;
    given.0.keys().next().map_or(Ok(action), |name| Err(format!("unexpected parameter {name}")))
}

pub(super) async fn run(shared: &Shared, command: &'static Command, post: bool, request: Request) -> Response {
    let refuse = |status, why: &str| document(status, &refusal(command.name, why));
    // A reload must work without a quorum: it may bring the certificates for one.
    let running = match shared.with_data(&request) {
        Ok(running) => running,
        Err(why) => return refuse(StatusCode::SERVICE_UNAVAILABLE, why),
    };
    let is_for_reader = FOR_READERS.contains(&command.name) && viewer(shared, &request).is_reader();
    if !is_for_reader && let Err((status, why)) = authorize(shared, running, command.name, &request) {
        return refuse(status, why);
    }
    if post != command.is_change {
        return not_allowed(if post { "GET, HEAD" } else { "POST" });
    }
    let action = match parse(command, &request) {
        Ok(action) => action,
        Err(why) => return refuse(StatusCode::BAD_REQUEST, &why),
    };
    viewer(shared, &request).log_change(command.name, request.uri().query());

    let runner = running.runner.clone();
    let live = running.driver.live.clone();
    let work = async move {
        let (status, Answer { list, mut fields }, error) = match perform(action, &runner, &live).await {
            Ok(answer) => (StatusCode::OK, answer, None),
            Err(why) => (StatusCode::CONFLICT, Answer { list: None, fields: json!({}) }, Some(why)),
        };
        fields["command"] = command.name.into();
        fields["error"] = error.into();

        match list {
            Some(list) => (status, list.finish(&fields)),
            None => (status, printable::json(&fields)),
        }
    };
    match shared.control.run_with(work).await {
        Ok((status, output)) => {
            (status, [(header::CONTENT_TYPE, "application/json")], body(Ok(output))).into_response()
        }
        Err(error) => body(Err(error)),
    }
}

async fn perform(action: Action, runner: &CommandRunner, live: &Live) -> Result<Answer, String> {
    let mut list = None;
    let fields = match action {
        Action::Reload(mode) => json!(live.reload(mode)?),
        Action::List(selection) => {
            list = Some(runner.sessions(selection).await);
            json!({"blocked": runner.blocked().await})
        }
        Action::ListPast => {
            list = Some(runner.past_clients().await?);
            json!({})
        }
        Action::Owner(path) => {
            let (session, znode) = runner.owner_of(&path)?;
            json!({"id": format!("{session:#x}"), "znode": znode})
        }
        Action::Disconnect(sessions, purpose) => json!({"disconnected": runner.disconnect(&sessions, purpose).await?}),
        Action::Expire(_) if !runner.is_serving() => return Err("this server has no leader".into()),
        Action::Expire(session) => {
            runner.expire(session).await.map(|()| json!({"expired": format!("{session:#x}")}))?
        }
        Action::Block(pattern) => {
            runner.block(pattern).await?;
            json!({"blocked": runner.blocked().await})
        }
        Action::Unblock(pattern) => {
            runner.unblock(pattern).await;
            json!({"blocked": runner.blocked().await})
        }
        Action::Report => runner.member_report(),
    };
    Ok(Answer { list, fields })
}
