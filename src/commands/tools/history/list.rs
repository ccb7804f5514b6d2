//! `oxkeeper history`: prints one line for each change of a subtree. Must not depend on the data tree or the client.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::Args;

use super::clients::{AskMembers, Client, Clients};
use super::growth::Growth;
use super::source::{Source, is_within};
use crate::commands::cli::permissions;
use crate::commands::connect::ConnectArgs;
use crate::commands::tools::output::{Failure, Output, print_diagnostic};
use crate::commands::tools::parse_zxid;
use crate::commands::tools::time::{self, Moment, rfc3339};
use crate::commands::tools::timeline::{Gap, Timeline, operations, too_early};
use crate::wire::printable::{escape, escape_json};
use crate::wire::proto::acl::Acl;
use crate::wire::proto::txn::{CreateKind, Txn, TxnHeader, TxnRecord};
use crate::wire::proto::{OpCode, Zxid};

/// Bytes of data that a line of text shows without `--full`.
const PREVIEW_BYTES: usize = 64;

/// Arguments of `history`.
#[derive(Debug, Args)]
#[command(after_help = time::HELP, group = clap::ArgGroup::new("start").args(["since", "after_zxid"]).multiple(true))]
pub(crate) struct History {
    #[command(flatten)]
    source: Source,
    /// Leave out the descendants of the znode.
    #[arg(long)]
    no_children: bool,
    /// Leave out earlier changes.
    #[arg(long, value_name = "TIME", value_parser = Moment::parse)]
    since: Option<Moment>,
    /// Leave out later changes. A date includes that day.
    #[arg(long, value_name = "TIME", value_parser = Moment::parse)]
    until: Option<Moment>,
    /// Leave out the changes up to and including this transaction.
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid)]
    after_zxid: Option<Zxid>,
    /// Print only the changes of this session, such as 0x100000a1b2c0003.
    #[arg(long, value_name = "ID", value_parser = parse_session)]
    session: Option<i64>,
    /// Print all data, not only the first 64 bytes. JSON always has all data.
    #[arg(long)]
    full: bool,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    /// Print by how many znodes and bytes each subtree has grown since --since or --after-zxid, instead of the changes.
    #[arg(long, requires = "start", conflicts_with_all = ["no_children", "session", "full", "server"])]
    growth: bool,
    /// With --growth: the levels below the znode that get lines of their own.
    #[arg(long, value_name = "LEVELS", default_value_t = 1, requires = "growth")]
    depth: usize,
    #[command(flatten)]
    connection: ConnectArgs,
}

impl History {
    fn since_ms(&self) -> Option<i64> {
        self.since.as_ref().map(|since| since.first_ms)
    }

    fn until_ms(&self) -> Option<i64> {
        self.until.as_ref().map(|until| until.last_ms)
    }

    /// Tells how the period was read. Fails if it is empty.
    fn tell_period(&self) -> Result<(), Failure> {
        self.since.iter().for_each(|since| since.tell("--since", since.first_ms));
        self.until.iter().for_each(|until| until.tell("--until", until.last_ms));

        match self.since_ms().zip(self.until_ms()) {
            Some((since, until)) if since > until => Err(Failure::with_code(2, "--since is later than --until")),
            _ => Ok(()),
        }
    }

    /// The last transactions before the period and in it.
    fn ends(&self, timeline: &Timeline) -> Result<[Zxid; 2], Failure> {
        let since_ms = self.since_ms().filter(|since| !timeline.is_founded_since(*since));
        let by_time = since_ms.map(|since| timeline.target(None, Some(since - 1))).transpose()?;
        let by_zxid = self.after_zxid.map(|zxid| timeline.target(Some(zxid), None)).transpose()?;

        let from = by_time.max(by_zxid).unwrap_or_default();
        Ok([from, timeline.target(None, self.until_ms())?.max(from)])
    }

    fn selects(&self, header: &TxnHeader) -> bool {
        (self.since_ms().unwrap_or(i64::MIN)..=self.until_ms().unwrap_or(i64::MAX)).contains(&header.time_ms)
            && self.after_zxid.is_none_or(|after| header.zxid > after.0)
            && self.session.is_none_or(|session| session == header.client_id)
    }

    /// Whether the missing transactions may be in the requested period.
    fn depends_on(&self, gap: &Gap, timeline: &Timeline) -> bool {
        let is_earlier = self.since_ms().is_some_and(|since| timeline.ends_before(gap, since));
        let is_later = self.until_ms().zip(gap.before).is_some_and(|(until, before)| before.time_ms > until);
        !is_earlier && !is_later
    }
}

fn parse_session(text: &str) -> Result<i64, String> {
    let id = u64::from_str_radix(text.strip_prefix("0x").unwrap_or(text), 16);
    id.map(|id| id as i64).map_err(|_| "expected a hexadecimal session id".into())
}

/// One change of one znode.
#[derive(Default, Clone, Copy)]
struct Change<'a> {
    operation: &'static str,
    path: &'a str,
    /// The znode type of a create.
    kind: Option<&'static str>,
    ttl_ms: Option<i64>,
    /// Why the server deleted the znode.
    cause: Option<&'static str>,
    version: Option<i32>,
    /// The inner `None` is null data.
    data: Option<Option<&'a [u8]>>,
    acl: Option<&'a [Acl]>,
    client: Option<&'a Client>,
}

impl<'a> Change<'a> {
    fn of(path: &'a str, op: OpCode, txn: &'a Txn<'a>) -> Self {
        let change = Change { path, ..Change::default() };
        match txn {
            Txn::Create(create) => {
                let (kind, ttl_ms) = match create.kind {
                    CreateKind::Persistent => ("persistent", None),
                    CreateKind::Ephemeral => ("ephemeral", None),
                    CreateKind::Container => ("container", None),
                    CreateKind::Ttl(ttl_ms) => ("ttl", Some(ttl_ms)),
                };
                let (data, acl) = (Some(create.data), create.acl.as_deref());
                Change { operation: "create", kind: Some(kind), ttl_ms, data, acl, ..change }
            }
            Txn::SetData { data, version, .. } => {
                let operation = if op == OpCode::RECONFIG { "reconfig" } else { "setData" };
                Change { operation, version: Some(*version), data: Some(*data), ..change }
            }
            Txn::SetAcl { acl, version, .. } => {
                Change { operation: "setACL", version: Some(*version), acl: acl.as_deref(), ..change }
            }
            _ => {
                let cause = (op == OpCode::DELETE_CONTAINER).then_some("container or TTL expired");
                Change { operation: "delete", cause, ..change }
            }
        }
    }

    fn write_text(&self, line: &mut Vec<u8>, header: &TxnHeader, time: &str, data_max: usize) -> io::Result<()> {
        write!(line, "{time} {:#x} {:#x} {} {}", header.zxid, header.client_id, self.operation, escape(self.path))?;
        match (self.ttl_ms, self.kind) {
            (Some(ttl_ms), _) => write!(line, " ttl={ttl_ms}")?,
            (None, None | Some("persistent")) => {}
            (None, Some(kind)) => write!(line, " {kind}")?,
        }
        if let Some(cause) = self.cause {
            write!(line, " ({cause})")?;
        }
        if let Some(version) = self.version {
            write!(line, " version={version}")?;
        }
        match self.data {
            Some(Some(data)) => write_data(line, data, data_max)?,
            Some(None) => line.extend_from_slice(b" data=null"),
            None => {}
        }
        for (at, entry) in self.acl.unwrap_or_default().iter().enumerate() {
            let (before, id) = (if at == 0 { " acl=" } else { "," }, &entry.id);
            write!(line, "{before}{}:{}:{}", escape(&id.scheme), escape(&id.id), permissions(entry.perms))?;
        }
        if let Some(client) = self.client {
            write!(line, " by={:?} from={}", client.identity, escape(&client.address))?;
        }
        Ok(())
    }

    /// Writes the fields directly: building a JSON value for each change would take longer than reading the log.
    fn write_json(&self, line: &mut Vec<u8>, header: &TxnHeader, time: &str) -> io::Result<()> {
        fn field(line: &mut Vec<u8>, name: &str, value: Option<impl serde::Serialize>) -> io::Result<()> {
            let Some(value) = value else { return Ok(()) };
            [",\"", name, "\":"].iter().for_each(|part| line.extend_from_slice(part.as_bytes()));
            Ok(serde_json::to_writer(line, &value)?)
        }
        write!(line, r#"{{"time":"{time}","zxid":"{:#x}","session":"{:#x}""#, header.zxid, header.client_id)?;
        field(line, "operation", Some(self.operation))?;
        field(line, "path", Some(self.path))?;
        field(line, "identity", self.client.map(|client| &client.identity))?;
        field(line, "address", self.client.map(|client| &client.address))?;
        field(line, "multi", (OpCode(header.op) == OpCode::MULTI).then_some(true))?;
        field(line, "kind", self.kind)?;
        field(line, "ttl", self.ttl_ms)?;
        field(line, "cause", self.cause)?;
        field(line, "version", self.version)?;
        match self.data.map(|data| data.map(|bytes| str::from_utf8(bytes).map_err(|_| bytes)).transpose()) {
            Some(Ok(text)) => field(line, "data", Some(text))?,
            Some(Err(bytes)) => field(line, "base64", Some(BASE64.encode(bytes)))?,
            None => {}
        }
        if let Some(acl) = self.acl {
            line.extend_from_slice(br#","acl":["#);
            for (at, entry) in acl.iter().enumerate() {
                write!(line, r#"{}{{"permissions":"{}""#, if at == 0 { "" } else { "," }, permissions(entry.perms))?;
                field(line, "scheme", Some(&entry.id.scheme))?;
                field(line, "id", Some(&entry.id.id))?;
                line.push(b'}');
            }
            line.push(b']');
        }
        line.push(b'}');
        if line.iter().any(|byte| *byte >= 0x7f) {
            *line = escape_json(&String::from_utf8_lossy(line)).into_owned().into_bytes();
        }
        Ok(())
    }
}

/// Writes at most `bytes_max` bytes as a quoted string. Control characters and invalid UTF-8 are escaped.
fn write_data(line: &mut Vec<u8>, data: &[u8], bytes_max: usize) -> io::Result<()> {
    match str::from_utf8(data) {
        Ok(text) => write!(line, " data={:?}", &text[..text.floor_char_boundary(bytes_max)])?,
        Err(_) => write!(line, " data=\"{}\"", data[..data.len().min(bytes_max)].escape_ascii())?,
    }
    if data.len() > bytes_max { write!(line, "... ({} bytes)", data.len()) } else { Ok(()) }
}

/// The ephemeral znodes that exist in the subtree. Before ZooKeeper 3.6, and with `closeSessionTxn.enabled=false`, a
/// closeSession transaction does not list what it deletes.
#[derive(Default)]
struct Ephemerals {
    owners: HashMap<String, i64>,
    by_owner: BTreeSet<(i64, String)>,
}

impl Ephemerals {
    fn follow(&mut self, session: i64, change: &Change) {
        if change.kind == Some("ephemeral") {
            self.owners.insert(change.path.to_owned(), session);
            self.by_owner.insert((session, change.path.to_owned()));
        } else if change.operation == "delete"
            && let Some((path, owner)) = self.owners.remove_entry(change.path)
        {
            self.by_owner.remove(&(owner, path));
        }
    }

    fn of(&self, session: i64) -> Vec<String> {
        let owned = self.by_owner.range((session, String::new())..).take_while(|(owner, _)| *owner == session);
        owned.map(|(_, path)| path.clone()).collect()
    }
}

struct Printer<'a> {
    args: &'a History,
    out: &'a mut Output,
    timeline: &'a Timeline,
    clients: Clients,
    ephemerals: Ephemerals,
    /// The open sessions that began during the scan. `None` if `ephemerals` covers all earlier logs too.
    known_sessions: Option<HashSet<i64>>,
    line: Vec<u8>,
    /// The last timestamp with its text. Under load, many transactions share one.
    time: (i64, String),
    printed: u64,
    is_silent: bool,
}

impl Printer<'_> {
    fn transaction(&mut self, record: &TxnRecord) -> Result<(), Failure> {
        let header = &record.header;
        self.follow_session(record)?;

        let Txn::CloseSession { paths } = &record.txn else {
            return operations(record).try_for_each(|(path, op, txn)| self.change(header, &Change::of(path, op, txn)));
        };
        let paths = match paths {
            Some(paths) => paths.iter().flatten().map(|path| path.to_string()).collect(),
            None => self.ephemerals.of(header.client_id),
        };
        // The leader's own requests have the cxid 0.
        let cause = Some(if header.cxid == 0 { "session expired" } else { "session closed" });
        let deletion = |path| Change { operation: "delete", path, cause, ..Change::default() };
        paths.iter().try_for_each(|path| self.change(header, &deletion(path)))
    }

    /// Reads the earlier logs after all, if only they can show what the end of a session has deleted.
    fn follow_session(&mut self, record: &TxnRecord) -> Result<(), Failure> {
        let (Some(known), header) = (&mut self.known_sessions, &record.header) else { return Ok(()) };
        if matches!(record.txn, Txn::CreateSession { .. }) && !header.is_longer_timeout() {
            known.insert(header.client_id);
        }
        let Txn::CloseSession { paths } = &record.txn else { return Ok(()) };
        if known.remove(&header.client_id) || paths.is_some() || !self.args.selects(header) {
            return Ok(());
        }

        self.known_sessions = None;
        self.ephemerals = Ephemerals::default();
        let timeline = self.timeline;
        let earlier = (Zxid::ZERO, Some(Zxid(header.zxid.saturating_sub(1))));

        self.is_silent = true;
        timeline.scan(earlier, |record| self.transaction(record))?;
        self.is_silent = false;
        Ok(())
    }

    fn change(&mut self, header: &TxnHeader, change: &Change) -> Result<(), Failure> {
        let args = self.args;
        let top = args.source.path.as_str();
        if !(if args.no_children { change.path == top } else { is_within(change.path, top) }) {
            return Ok(());
        }
        self.ephemerals.follow(header.client_id, change);
        if self.is_silent || !args.selects(header) {
            return Ok(());
        }
        if self.time.0 != header.time_ms {
            self.time = (header.time_ms, rfc3339(header.time_ms));
        }
        let change = Change { client: self.clients.of(header), ..*change };
        self.line.clear();
        match (args.json, args.full) {
            (true, _) => change.write_json(&mut self.line, header, &self.time.1)?,
            (false, true) => change.write_text(&mut self.line, header, &self.time.1, usize::MAX)?,
            (false, false) => change.write_text(&mut self.line, header, &self.time.1, PREVIEW_BYTES)?,
        }
        self.line.push(b'\n');
        self.printed += 1;
        Ok(self.out.write_all(&self.line)?)
    }
}

/// Prints the changes, oldest first. Fails after the last one if a gap may hide others.
pub(crate) fn history(args: &History, ask_members: AskMembers, out: &mut Output) -> Result<u8, Failure> {
    args.tell_period()?;
    let dirs = args.source.dirs()?;
    let timeline = &Timeline::of(&dirs)?;
    if args.growth {
        let growth = Growth { top: &args.source.path, depth: args.depth, json: args.json };
        return growth.print(timeline, args.ends(timeline)?, out);
    }

    let start = args.since_ms().map(|since| timeline.start_before(since)).max(args.after_zxid).unwrap_or_default();
    let start = start.clamp(Zxid::ZERO, Zxid(i64::MAX - 1));

    let mut printer = Printer {
        args,
        out,
        timeline,
        clients: Clients::load(&dirs, &args.connection, ask_members),
        ephemerals: Ephemerals::default(),
        known_sessions: (start > Zxid::ZERO).then(HashSet::new),
        line: Vec::new(),
        time: (0, rfc3339(0)),
        printed: 0,
        is_silent: false,
    };
    let scanned = timeline.scan((start, None), |record| printer.transaction(record))?;
    printer.out.flush()?;

    if let Some((until, first)) = args.until_ms().zip(scanned.first)
        && (start, printer.printed) == (Zxid::ZERO, 0)
        && until < first.time_ms
    {
        return Err(too_early(until, Some(first)));
    }

    let logs = if start > Zxid::ZERO { "logs that were read" } else { "logs" };
    print_diagnostic(&match scanned.first.zip(scanned.last) {
        Some((first, last)) => format!(
            "{} changes in {} transactions. The {logs} reach from {} ({}) to {} ({})",
            printer.printed,
            scanned.transactions,
            first.zxid,
            rfc3339(first.time_ms),
            last.zxid,
            rfc3339(last.time_ms)
        ),
        None => format!("{}: the {logs} contain no transactions", dirs.logs.display()),
    });

    let (gaps, others): (Vec<_>, Vec<_>) = scanned.gaps.into_iter().partition(|gap| args.depends_on(gap, timeline));
    for gap in others {
        print_diagnostic(&format!("note: outside the requested period: {}", gap.what));
    }
    match gaps.is_empty() {
        true => Ok(0),
        false => Err(Failure::new(format!(
            "The list is incomplete. Another member or a backup may have the missing transactions.\n{}",
            Vec::from_iter(gaps.into_iter().map(|gap| gap.what)).join("\n")
        ))),
    }
}
