//! Shell commands that move or compare whole subtrees: `export`, `import`, `cp` and `diff`. They handle data, znode
//! types and ACLs. A subtree is read znode by znode, so the result is not a point-in-time snapshot.
//!
//! `export_format` defines the file format, and `commands::subtree` writes the znodes. Must not depend on the server.

use super::Context;
use super::explore::TYPES_UNAVAILABLE;
use super::nodes::with_parents;
use crate::client::Client;
use crate::commands::cli::error::Failure;
use crate::commands::cli::export_format::{Document, Entry, FORMAT, SequenceCounters, VERSION, entry_text};
use crate::commands::cli::json::hex;
use crate::commands::cli::options::{Options, Parsed, flag, valued};
use crate::commands::cli::output::Output;
use crate::commands::cli::path::check;
use crate::commands::cli::session::failure;
use crate::commands::cli::walk::{NodeState, Order, Source, Unfetched, sort, walk};
use crate::commands::cli::znode_type::{Kind, TypeReader};
use crate::commands::output_file::{OutputFile, Readers};
use crate::commands::subtree::sequence::{self, Counters};
use crate::commands::subtree::{self, Failed, Step, is_redacted};
use crate::wire::printable;
use crate::wire::proto::ErrorCode;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::path::ZOOKEEPER;
use crate::wire::proto::records::Stat;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Write};

const COUNTERS: &str = "-counters";
const COUNTERS_HELP: &str = "sequence counters to advance: all or none; by default all, up to a million numbers";

pub(super) const EXPORT: Options = Options::any(&[
    valued("o", "file to write, readable only by its owner"),
    flag("skip", "leave out the znodes that are not readable, with their subtrees"),
]);
pub(super) const EXPORT_USAGE: &str = "[-o file] [-skip] [path]";
pub(super) const IMPORT: Options = Options::any(&[
    flag("skip", "leave existing nodes unchanged"),
    flag("overwrite", "replace the data and ACL of existing nodes"),
    flag("p", "create missing parents of the path, with its ACL"),
    flag("n", "dry run: only print what would be done"),
    valued("counters", COUNTERS_HELP),
]);
pub(super) const IMPORT_USAGE: &str = "file|- [path] [-skip|-overwrite] [-p] [-n] [-counters all|none]";
pub(super) const COPY: Options = Options::any(&[
    flag("r", "copy the whole subtree"),
    flag("skip", "leave existing nodes unchanged"),
    flag("overwrite", "replace the data and ACL of existing nodes"),
    flag("p", "create missing parents of the target, with its ACL"),
    flag("n", "dry run: only print what would be done"),
    valued("counters", COUNTERS_HELP),
]);
pub(super) const COPY_USAGE: &str = "[-r] [-skip|-overwrite] [-p] [-n] [-counters all|none] source target";
pub(super) const DIFF: Options = Options::any(&[flag("f", "the first argument is a file written by export")]);
pub(super) const DIFF_USAGE: &str = "path path | -f file [path]";

/// The complete state of a znode.
struct FullNode {
    names: Vec<String>,
    data: Option<Vec<u8>>,
    acl: Vec<Acl>,
    stat: Stat,
    kind: Kind,
}

impl NodeState for FullNode {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn data_len(&self) -> usize {
        self.data.as_ref().map_or(0, Vec::len)
    }
}

async fn fetch_node(source: Source, kinds: TypeReader) -> Result<FullNode, Unfetched> {
    let Source { client, path, .. } = &source;
    let (mut names, listed) = source.children(false).await?;
    // `/zookeeper` belongs to the server and is not transferred.
    let system = ZOOKEEPER.trim_start_matches('/');
    names.retain(|name| path != "/" || name != system);
    sort(&mut names);

    let others = async { Ok(tokio::try_join!(client.acl(path), kinds.of(client, path, &listed))?) };
    let ((data, stat), ((acl, _), kind)) = tokio::try_join!(biased; source.data(&listed), others)?;
    Ok(FullNode { names, data, acl, stat, kind })
}

/// Which znodes [`read_subtree`] visits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Root,
    /// An unreadable znode is an error.
    All,
    /// An unreadable znode below the root is left out, with its subtree.
    Readable,
}

/// Visits the znodes from `top` down, parents first. Returns the paths that were left out, and the counters.
fn read_subtree(
    cx: &Context,
    top: &str,
    scope: Scope,
    mut visit: impl FnMut(Entry, &Stat) -> Result<(), Failure>,
) -> Result<(Vec<String>, SequenceCounters), Failure> {
    check(top, false).map_err(Failure::Message)?;
    let (mut skipped, mut counters) = (Vec::new(), SequenceCounters::new());
    let kinds = TypeReader::default();
    let fetch = |source| fetch_node(source, kinds.clone());
    walk(cx.session, top, Order::Depth, fetch, |node| {
        let is_unreadable = match &node.result {
            Ok(found) => found.acl.iter().any(is_redacted),
            Err(failure) => failure.code() == Some(ErrorCode::NO_AUTH),
        };
        if is_unreadable && scope == Scope::Readable && node.depth > 0 {
            cx.print_diagnostic(&format!("Skipped, because its data or ACL is not readable: {}", node.path));
            skipped.push(node.path);
            return Ok(None);
        }
        let mut found = node.result?;
        if is_unreadable {
            let why =
                "the server hides this ACL's digests from clients without ADMIN permission; authenticate with addauth";
            return Err(Failure::Message(format!("{}: {why}", node.path)));
        }
        let below = if node.depth == 0 { "" } else { &node.path[top.trim_end_matches('/').len()..] };
        let counter = sequence::counter_of(&found.stat);
        // Children that are gone may have been sequential.
        let has_numbers =
            counter as usize > found.names.len() || found.names.iter().any(|name| sequence::suffix(name).is_some());
        if has_numbers && scope != Scope::Root {
            counters.insert(below.to_owned(), counter);
        }
        let (acl, data) = (std::mem::take(&mut found.acl), found.data.take());
        visit(Entry { path: below.to_owned(), kind: found.kind, acl, data }, &found.stat)?;
        Ok((scope != Scope::Root).then_some(found))
    })?;
    if kinds.unsupported() {
        cx.print_diagnostic(&format!("{TYPES_UNAVAILABLE}: all are treated as persistent"));
    }
    Ok((skipped, counters))
}

fn read_entries(cx: &Context, top: &str, scope: Scope) -> Result<Document, Failure> {
    let mut nodes = Vec::new();
    let (_, counters) = read_subtree(cx, top, scope, |entry, _| {
        nodes.push(entry);
        Ok(())
    })?;
    Ok(Document { path: top.to_owned(), nodes, counters })
}

/// The path of an entry when its subtree is at `top`.
fn absolute(top: &str, below: &str) -> String {
    if top == "/" && !below.is_empty() { below.to_owned() } else { format!("{top}{below}") }
}

pub(super) fn export(cx: &Context, args: &Parsed) -> Result<(), Failure> {
    let top = args.positional(1).unwrap_or("/");
    let scope = if args.has("skip") { Scope::Readable } else { Scope::All };
    let Some(file) = args.value("o") else {
        return write_export(cx, top, scope, &mut |text| cx.print(&Output::Document(text)));
    };
    let io_failure = |error: std::io::Error| Failure::Message(format!("{file}: {error}"));
    let mut out = OutputFile::create(file.as_ref(), Readers::Owner).map_err(io_failure)?;
    write_export(cx, top, scope, &mut |text| out.write_all(text.as_bytes()).map_err(io_failure))?;
    out.finish().map_err(io_failure)
}

fn write_export(
    cx: &Context,
    top: &str,
    scope: Scope,
    write: &mut dyn FnMut(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (skipped, counters) = read_subtree(cx, top, scope, |entry, stat| {
        if !entry.path.is_empty() {
            return write(&format!(",\n{}", entry_text(&entry)));
        }
        let (path, mzxid) = (printable::json(&top), hex(stat.mzxid));
        write(&format!(
            "{{\"format\": \"{FORMAT}\", \"version\": {VERSION}, \"path\": {path}, \"mzxid\": \"{mzxid}\", \"nodes\": [\n{}",
            entry_text(&entry)
        ))
    })?;
    let mut end = String::from("\n]");
    if !skipped.is_empty() {
        end += &format!(", \"skipped\": {}", printable::json(&skipped));
    }
    if !counters.is_empty() {
        end += &format!(", \"sequenceCounters\": {}", printable::json(&Value::from_iter(counters)));
    }
    write(&(end + "}\n"))
}

fn read_document(cx: &Context, file: &str) -> Result<Document, Failure> {
    let failed = |why: &dyn std::fmt::Display| Failure::Message(format!("{file}: {why}"));
    let read = match file {
        "-" if cx.scripted => return Err(failed(&"standard input is already used for commands; give a file name")),
        "-" => Document::read(std::io::stdin().lock()),
        _ => Document::read(BufReader::new(File::open(file).map_err(|error| failed(&error))?)),
    };
    read.map_err(|why| failed(&why))
}

pub(super) fn import(cx: &Context, args: &Parsed) -> Result<(), Failure> {
    let document = read_document(cx, args.path())?;
    write_subtree(cx, args, &document, args.positional(2).unwrap_or(&document.path))
}

pub(super) fn copy(cx: &Context, args: &Parsed) -> Result<(), Failure> {
    let (source, target) = (args.path(), args.positional(2).unwrap_or_default());
    let scope = if args.has("r") { Scope::All } else { Scope::Root };
    if scope == Scope::All && format!("{target}/").starts_with(&absolute(source, "/")) {
        return Err(Failure::Message(format!("Cannot copy {source} into itself: {target}")));
    }
    write_subtree(cx, args, &read_entries(cx, source, scope)?, target)?;
    if scope == Scope::Root && cx.session.exists(source, false)?.is_some_and(|stat| stat.num_children > 0) {
        cx.print_diagnostic(&format!("The children of {source} are copied only with -r"));
    }
    Ok(())
}

/// Runs a part of `commands::subtree` on the session's current connection.
fn run<T>(cx: &Context, part: impl AsyncFnOnce(&Client) -> Result<T, Failed>) -> Result<T, Failure> {
    cx.session.wait(async {
        let client = cx.session.client().await?;
        part(&client).await.map_err(|failed| failure(failed.error, Some(&cx.session.client_path(&failed.path))))
    })?
}

/// The same for a part of `sequence`.
fn run_on_counters(cx: &Context, part: impl AsyncFnOnce(&Client) -> Result<(), Failed>) -> Result<(), Failure> {
    let result = run(cx, async |client| Ok(part(client).await))?;
    result.map_err(|failed| Failure::Message(sequence::explain(&failed, COUNTERS)))
}

/// Writes the znodes at `top`, with the options that `import` and `cp` share.
fn write_subtree(cx: &Context, args: &Parsed, document: &Document, top: &str) -> Result<(), Failure> {
    let (skip, overwrite, dry) = (args.has("skip"), args.has("overwrite"), args.has("n"));
    if skip && overwrite {
        return Err(Failure::Message("-skip and -overwrite cannot be combined".into()));
    }
    check(top, false).map_err(Failure::Message)?;
    let counters = args.value("counters").map(|text| <Counters as clap::ValueEnum>::from_str(text, true)).transpose();
    let counters = counters.map_err(|_| Failure::Message(format!("{COUNTERS} must be all or none")))?;
    let mut steps = Vec::new();
    for entry in &document.nodes {
        let Some(mode) = entry.kind.mode() else { continue };
        let path = cx.session.server_path(&absolute(top, &entry.path));
        let mut step = Step::new(path, entry.data.as_deref(), &entry.acl, mode);
        step.source_counter = document.counters.get(&entry.path).copied();
        steps.push(step);
    }
    run(cx, async |client| subtree::inspect(client, &mut steps, &|| ()).await)?;

    let root = cx.session.server_path("/");
    let mut conflicts = steps.iter().filter(|step| step.is_present() && step.path != root);
    if let Some(first) = conflicts.next().filter(|_| !skip && !overwrite) {
        return Err(Failure::Message(format!(
            "Node already exists: {} ({} of {} exist); -skip keeps them, -overwrite replaces them",
            cx.session.client_path(&first.path),
            conflicts.count() + 1,
            steps.len()
        )));
    }
    for step in steps.iter_mut().filter(|step| overwrite && step.found != subtree::Found::Missing) {
        (step.set_data, step.set_acl) = (true, step.path != root);
    }
    let top_acl = document.nodes.first().map_or(&[][..], |entry| &entry.acl);
    if let Some(step) = steps.first_mut().filter(|step| step.path == root && step.has_other_acl()) {
        // The root always exists. While it is open, it has no ACL that anyone has chosen.
        step.set_acl = overwrite || !skip && cx.session.acl("/").is_ok_and(|(acl, _)| acl == Acl::open_unsafe());
        if !step.set_acl {
            cx.print_diagnostic("/ keeps its ACL, which differs from that of the source; -overwrite replaces it");
        }
    }
    sequence::plan(&mut steps, counters, COUNTERS).map_err(Failure::Message)?;
    match run(cx, async |client| subtree::check_permissions(client, &mut steps).await) {
        Err(failure) if args.has("p") && failure.code() == Some(ErrorCode::NO_NODE) => {}
        checked => checked?,
    }
    run_on_counters(cx, async |client| sequence::check_permissions(client, &mut steps).await)?;
    if !dry {
        match args.has("p") {
            true => with_parents(cx, top, top_acl, || apply(cx, &mut steps))?,
            false => apply(cx, &mut steps)?,
        }
    }
    for step in steps.iter().filter(|step| step.loses_counter) {
        cx.print_diagnostic(&format!("{}: {}", cx.session.client_path(&step.path), sequence::LOST));
    }

    let present = steps.iter().filter(|step| step.is_present()).count();
    let (overwritten, kept) = if overwrite { (present, 0) } else { (0, present) };
    let (created, ephemeral) = (steps.len() - present, document.nodes.len() - steps.len());
    cx.print(&Output::Imported { path: top, created, overwritten, kept, ephemeral, dry })
}

/// Writes the znodes and then the ACLs. After a failure, the new znodes still get their final ACLs.
fn apply(cx: &Context, steps: &mut [Step]) -> Result<(), Failure> {
    let written = run(cx, async |client| subtree::write_nodes(client, steps, &|| ()).await);
    let written =
        written.and_then(|()| run_on_counters(cx, async |client| sequence::advance(client, steps, &|_| ()).await));
    if written.is_err() {
        steps.iter_mut().filter(|step| step.is_present()).for_each(|step| step.set_acl = false);
    }
    let protected = run(cx, async |client| subtree::write_acls(client, steps).await);
    for step in steps.iter().filter(|step| step.set_acl) {
        let path = cx.session.client_path(&step.path);
        cx.print_diagnostic(&format!(
            "{path}: the ACL has not been set yet; run the command again with -skip or -overwrite"
        ));
    }
    written.and(protected)
}

pub(super) fn diff(cx: &Context, args: &Parsed) -> Result<(), Failure> {
    let (left_top, left) = match (args.has("f"), args.positional(2)) {
        (true, _) => read_document(cx, args.path()).map(|document| (document.path, document.nodes))?,
        (false, Some(_)) => (args.path().to_owned(), read_entries(cx, args.path(), Scope::All)?.nodes),
        (false, None) => return Err(Failure::Message(format!("diff {DIFF_USAGE}"))),
    };
    let right_top = args.positional(2).unwrap_or(&left_top);
    let right = read_entries(cx, right_top, Scope::All)?.nodes;
    let mut pairs: BTreeMap<&str, [Option<&Entry>; 2]> = BTreeMap::new();
    for (side, entries) in [&left, &right].into_iter().enumerate() {
        entries.iter().for_each(|entry| pairs.entry(&entry.path).or_default()[side] = Some(entry));
    }
    let mut count = 0;
    for (below, [left, right]) in pairs {
        let mut fields = Vec::new();
        if let Some((left, right)) = left.zip(right) {
            let is_same_type = left.kind.mode() == right.kind.mode();
            let same = [("data", left.data == right.data), ("acl", left.acl == right.acl), ("type", is_same_type)];
            fields.extend(same.into_iter().filter(|(_, is_same)| !is_same).map(|(name, _)| name));
            if fields.is_empty() {
                continue;
            }
        }
        count += 1;
        let (left, right) = (left.map(|_| absolute(&left_top, below)), right.map(|_| absolute(right_top, below)));
        cx.print(&Output::Difference { left: left.as_deref(), right: right.as_deref(), fields: &fields })?;
    }
    if count == 0 { Ok(()) } else { Err(Failure::Message(format!("The subtrees differ in {count} znodes"))) }
}
