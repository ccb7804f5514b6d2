//! `oxkeeper session`: finds sessions across the ensemble, and acts on one session or client.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use super::admin::encoded;
use super::census::{AdminArgs, Census};
use super::expire::expire;
use super::{Common, Failure, Outcome, Output, refused, table};
use crate::policy::guard::ClientPattern;
use crate::survey::{Session, session_id};
use crate::wire::printable::escape;

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Args)]
#[command(about = None, long_about = None)]
struct Options {
    #[command(flatten)]
    admins: AdminArgs,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List the sessions of all members, the busiest in the next second first (the default)
    List(Options),
    /// Show a session with its address, identities, ephemeral znodes and watches
    Show {
        /// A session id, or a path: for the owner of that znode, or of its first ephemeral child
        #[arg(value_name = "ID|PATH", value_parser = id_or_path)]
        session: String,
        #[command(flatten)]
        options: Options,
    },
    /// Close a session's connection. The client can resume the session
    Disconnect {
        /// The session id
        #[arg(value_parser = id)]
        id: String,
        #[command(flatten)]
        options: Options,
    },
    /// Close a session's connection, then end the session and delete its ephemeral znodes
    Expire {
        /// The session id, or the path of one of its ephemeral znodes
        #[arg(value_name = "ID|PATH", value_parser = id_or_path)]
        id: String,
        /// Proceed although the client may be connected to a member that cannot close its connection first
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        options: Options,
    },
    /// Disconnect and refuse a client on every member, until that member restarts
    Block(Block),
    /// Lift such a block
    Unblock(Block),
}

#[derive(Debug, clap::Args)]
struct Block {
    /// An address, a network or an identity, such as 10.0.0.7, 10.1.0.0/16 or sasl:bob
    #[arg(value_parser = ClientPattern::parse)]
    client: ClientPattern,
    #[command(flatten)]
    options: Options,
}

/// The time over which `list` measures the request rates.
const RATE_INTERVAL: std::time::Duration = std::time::Duration::from_secs(1);

/// A session id as the servers write it.
fn id(text: &str) -> Result<String, String> {
    session_id(text).map(|id| format!("{id:#x}"))
}

fn id_or_path(text: &str) -> Result<String, String> {
    if text.starts_with('/') { Ok(text.into()) } else { id(text) }
}

pub(super) fn run(args: &Args, out: &mut Output) -> Result<u8, Failure> {
    match &args.command {
        None => args.options.run(out, list),
        Some(Command::List(options)) => options.run(out, list),
        Some(Command::Show { session, options }) => options.run(out, |census| show(census, session)),
        Some(Command::Disconnect { id, options }) => options.run(out, |census| disconnect(census, id)),
        Some(Command::Expire { id, force, options }) => options.run(out, |census| {
            let id = exact_owner(census, id)?;
            expire(census, &options.admins, &id, *force)
        }),
        Some(Command::Block(Block { client, options })) => options.run(out, |census| block(census, client)),
        Some(Command::Unblock(Block { client, options })) => options.run(out, |census| unblock(census, client)),
    }
}

#[derive(Serialize)]
struct WithWarnings<Json> {
    #[serde(flatten)]
    fields: Json,
    warnings: Vec<String>,
}

/// The JSON output of `list`.
#[derive(Serialize)]
struct List {
    sessions: Vec<Listed>,
    blocked: Vec<String>,
    not_blocked_on: BTreeMap<String, Vec<i64>>,
}

#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    session: Session,
    requests_per_second: u64,
}

impl Options {
    /// Adds the members that were left out to the command's output.
    fn run<Json: Serialize>(
        &self,
        out: &mut Output,
        command: impl FnOnce(&mut Census<'_>) -> Result<Outcome<Json>, Failure>,
    ) -> Result<u8, Failure> {
        self.common.run(out, |target| {
            let mut census = Census::new(target, &self.admins)?;
            let Outcome { code, mut text, json } = command(&mut census)?;

            let warnings = census.notes();
            text.extend(warnings.iter().map(|note| format!("\nwarning: {note}")));
            Ok(Outcome { code, text, json: WithWarnings { fields: json, warnings } })
        })
    }
}

const HEAD: [&str; 10] = [
    "SESSION",
    "MEMBER",
    "ADDRESS",
    "IDENTITY",
    "TIMEOUT",
    "EPHEMERALS",
    "WATCHES",
    "PORT",
    "TLS",
    "CERTIFICATE EXPIRES",
];

fn cells(session: &Session) -> Vec<String> {
    let cells = [
        Some(session.id.clone()),
        session.member.map(|id| id.to_string()),
        session.address.clone(),
        Some(session.identities.join(" ")).filter(|names| !names.is_empty()),
        Some(format!("{} s", f64::from(session.timeout_ms) / 1e3)),
        Some(session.ephemerals.to_string()),
        session.member.map(|_| session.watches.to_string()),
        session.port.map(|port| port.to_string()),
        session.tls.map(|tls| if tls { "yes" } else { "no" }.into()),
        session
            .certificate_expiry_ms
            .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok())
            .map(|at| at.to_string()),
    ];
    cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".into())).collect()
}

/// The requests per second since an earlier listing, or since the client has connected.
fn rate(now: &Session, before: Option<&Session>) -> u64 {
    let before = before.filter(|before| before.address == now.address);
    let (requests, ms) = before.map_or((0, 0), |before| (before.requests, before.connected_ms));
    let elapsed_ms = now.connected_ms.abs_diff(ms).max(RATE_INTERVAL.as_millis() as u64);
    now.requests.saturating_sub(requests).saturating_mul(1_000) / elapsed_ms
}

fn list(census: &mut Census<'_>) -> Result<Outcome<List>, Failure> {
    census.count("")?;
    let before = std::mem::take(&mut census.sessions);
    std::thread::sleep(RATE_INTERVAL);
    census.count("?all=true")?;

    let listed =
        move |session: Session| Listed { requests_per_second: rate(&session, before.get(&session.id)), session };
    let mut sessions = Vec::from_iter(std::mem::take(&mut census.sessions).into_values().map(listed));
    sessions.sort_by_cached_key(|one| (Reverse(one.requests_per_second), one.session.member.is_none()));

    let mut rows = vec![HEAD.into_iter().chain(["REQUESTS/S"]).map(String::from).collect()];
    for Listed { session, requests_per_second: rate } in &sessions {
        // A session without a known member may be connected to one that is left out.
        if session.member.is_some() || session.ephemerals > 0 || !census.left_out.is_empty() {
            rows.push([cells(session), vec![session.member.map_or("-".into(), |_| rate.to_string())]].concat());
        }
    }

    let mut text = table(&rows);
    if let hidden @ 1.. = sessions.len() - (rows.len() - 1) {
        text += &format!("\nnot shown: {hidden} disconnected sessions that own no znode; --json lists them");
    }

    let mut not_blocked_on = BTreeMap::new();
    for (client, members) in &census.blocked {
        let others = Vec::from_iter(census.urls.keys().copied().filter(|id| !members.contains(id)));
        text += &format!("\nblocked: {}", escape(client));
        text.extend(others.iter().map(|id| format!("; not on server.{id}")));
        not_blocked_on.insert(client.clone(), others);
    }

    let blocked = census.blocked.keys().cloned().collect();
    Ok(Outcome { code: 0, text, json: List { sessions, blocked, not_blocked_on } })
}

fn find(census: &mut Census<'_>, id: &str) -> Result<Session, Failure> {
    census.count(&format!("?id={}", encoded(id)))?;
    census.sessions.get(id).cloned().ok_or_else(|| refused(format!("there is no session {}", escape(id))))
}

/// Asks the members in turn, because some may be of an earlier version.
fn owner(census: &Census<'_>, path: &str) -> Result<Value, Failure> {
    let mut failure = None;
    for member in census.best_first() {
        match census.send(member, "GET", &format!("session_owner?path={}", encoded(path))) {
            Ok(owner) => return Ok(owner),
            Err(this) => failure = failure.or(Some(this)),
        }
    }
    Err(failure.unwrap_or_else(|| refused(census.notes().join("; "))))
}

/// A lock's parent is not accepted, because a repeated command would then expire the next holder.
fn exact_owner(census: &Census<'_>, id_or_path: &str) -> Result<String, Failure> {
    if !id_or_path.starts_with('/') {
        return Ok(id_or_path.into());
    }

    let owner = owner(census, id_or_path)?;
    let [id, znode] = ["id", "znode"].map(|field| owner[field].as_str().unwrap_or_default());
    if znode != id_or_path {
        let (path, znode, id) = (escape(id_or_path), escape(znode), escape(id));
        return Err(refused(format!(
            "{path} is not ephemeral. Its first ephemeral child, {znode}, belongs to session {id}: name one of these two"
        )));
    }
    self::id(id).map_err(refused)
}

fn show(census: &mut Census<'_>, id_or_path: &str) -> Result<Outcome, Failure> {
    let owner = if id_or_path.starts_with('/') { owner(census, id_or_path)? } else { Value::Null };
    let session = find(census, owner["id"].as_str().unwrap_or(id_or_path))?;

    let mut lines = Vec::from_iter(owner["znode"].as_str().map(|znode| format!("{} belongs to:", escape(znode))));
    lines.push(table(&[HEAD.map(String::from).into(), cells(&session)]));
    for (kind, paths, count) in [
        ("ephemeral", &session.ephemeral_paths, session.ephemerals),
        ("watch", &session.watched_paths, session.watches),
    ] {
        let paths = paths.as_deref().unwrap_or_default();
        lines.extend(paths.iter().map(|path| format!("{kind} {}", escape(path))));
        lines.extend((count > paths.len()).then(|| format!("... and {} more", count - paths.len())));
    }
    Ok(Outcome { code: 0, text: lines.join("\n"), json: json!({"session": session, "znode": owner["znode"]}) })
}

fn disconnect(census: &mut Census<'_>, id: &str) -> Result<Outcome, Failure> {
    let session = census.locate(id)?;
    let member = session.member.ok_or_else(|| census.refusal(format!("session {id} has no known connection")))?;

    census.send(member, "POST", &format!("disconnect_sessions?id={id}"))?;
    Ok(Outcome {
        code: 0,
        text: format!("disconnected session {id} from server.{member}"),
        json: json!({"disconnected": id, "member": member}),
    })
}

fn block(census: &mut Census<'_>, client: &ClientPattern) -> Result<Outcome, Failure> {
    let warning =
        client.flaw().map(|why| format!("\nwarning: this probably matches no client: {why}")).unwrap_or_default();

    census.count("")?;
    let is_match = |session: &&Session| {
        let address = session.address.as_ref().and_then(|address| address.parse::<std::net::SocketAddr>().ok());
        address.is_some_and(|address| client.matches(address.ip(), &session.identities))
    };
    let connections = census.sessions.values().filter(is_match).filter(|session| session.member.is_some()).count();

    let client = client.to_string();
    census.send_to_all("POST", &format!("block_client?client={}", encoded(&client)))?;

    Ok(Outcome {
        code: (!census.left_out.is_empty()).into(),
        text: format!(
            "blocked {client}; connections closed: {connections}. To outlast a restart, add it to blockedClients{warning}"
        ),
        json: json!({"blocked": client, "connections": connections}),
    })
}

fn unblock(census: &mut Census<'_>, client: &ClientPattern) -> Result<Outcome, Failure> {
    let client = client.to_string();
    census.count("")?;
    if !census.blocked.contains_key(&client) {
        return Err(
            census.refusal(format!("{client} is not blocked under that name; oxkeeper session lists the blocks"))
        );
    }

    let responses = census.send_to_all("POST", &format!("unblock_client?client={}", encoded(&client)))?;
    if responses.iter().filter_map(|fields| fields["blocked"].as_array()).flatten().any(|other| *other == *client) {
        return Err(refused(format!("{client} is in blockedClients; remove it there, and run oxkeeper reload --all")));
    }
    Ok(Outcome {
        code: (!census.left_out.is_empty()).into(),
        text: format!("unblocked {client}"),
        json: json!({ "unblocked": client }),
    })
}
