//! `oxkeeper history`: prints one line for each change of a subtree. Must not depend on the data tree or the client.

use std::collections::{BTreeSet, HashMap};
use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::Args;

use super::scan::{Source, is_within, operations, parse_moment, scan};
use crate::commands::cli::permissions;
use crate::commands::tools::output::{Failure, Output, print_diagnostic, rfc3339};
use crate::commands::tools::parse_zxid;
use crate::wire::printable::{escape, escape_json};
use crate::wire::proto::acl::Acl;
use crate::wire::proto::txn::{CreateKind, Txn, TxnHeader, TxnRecord};
use crate::wire::proto::{OpCode, Zxid};

/// Bytes of data that a line of text shows without `--full`.
const PREVIEW_BYTES: usize = 64;

/// Arguments of `history`.
#[derive(Debug, Args)]
pub(crate) struct History {
    #[command(flatten)]
    source: Source,
    /// Leave out the descendants of the znode.
    #[arg(long)]
    no_children: bool,
    /// Leave out earlier changes: RFC 3339 (2026-11-22T08:50:20Z), ms since 1970, or a time ago (15m, 2h, 1d).
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    since: Option<i64>,
    /// Leave out later changes.
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    until: Option<i64>,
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
}

fn parse_session(text: &str) -> Result<i64, String> {
    let id = u64::from_str_radix(text.strip_prefix("0x").unwrap_or(text), 16);
    id.map(|id| id as i64).map_err(|_| "expected a hexadecimal session id".into())
}

/// One change of one znode.
#[derive(Default)]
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
    ephemerals: Ephemerals,
    line: Vec<u8>,
    /// The last timestamp with its text. Under load, many transactions share one.
    time: (i64, String),
    printed: u64,
}

impl Printer<'_> {
    fn transaction(&mut self, record: &TxnRecord) -> Result<(), Failure> {
        let header = &record.header;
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

    fn change(&mut self, header: &TxnHeader, change: &Change) -> Result<(), Failure> {
        let args = self.args;
        let top = args.source.path.as_str();
        if !(if args.no_children { change.path == top } else { is_within(change.path, top) }) {
            return Ok(());
        }
        self.ephemerals.follow(header.client_id, change);
        let period = args.since.unwrap_or(i64::MIN)..=args.until.unwrap_or(i64::MAX);
        let is_in_range = period.contains(&header.time_ms) && args.after_zxid.is_none_or(|after| header.zxid > after.0);
        if !is_in_range || args.session.is_some_and(|session| session != header.client_id) {
            return Ok(());
        }
        if self.time.0 != header.time_ms {
            self.time = (header.time_ms, rfc3339(header.time_ms));
        }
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

/// Prints the changes, oldest first. Fails after the last one if the logs have gaps.
pub(crate) fn history(args: &History, out: &mut Output) -> Result<u8, Failure> {
    let dirs = args.source.dirs()?;
    let (ephemerals, time) = (Ephemerals::default(), (0, rfc3339(0)));
    let mut printer = Printer { args, out, ephemerals, line: Vec::new(), time, printed: 0 };
    let scanned = scan(&dirs, (None, None), |record| printer.transaction(record))?;
    printer.out.flush()?;
    print_diagnostic(&match scanned.first.zip(scanned.last) {
        Some(((first, first_ms), (last, last_ms))) => format!(
            "{} changes in {} transactions. The logs reach from {first} ({}) to {last} ({})",
            printer.printed,
            scanned.transactions,
            rfc3339(first_ms),
            rfc3339(last_ms)
        ),
        None => format!("{}: the logs contain no transactions", dirs.logs.display()),
    });
    match scanned.gaps.is_empty() {
        true => Ok(0),
        false => Err(Failure::new(format!(
            "The history is incomplete. Another member or a backup may have the missing transactions.\n{}",
            scanned.gaps.join("\n")
        ))),
    }
}
