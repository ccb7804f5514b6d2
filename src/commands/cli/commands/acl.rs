//! The shell commands `getAcl` and `setAcl`, and the text form of an ACL (`AclParser`).

use super::{Context, version};
use crate::commands::cli::error::{Failure, plain_message};
use crate::commands::cli::options::{Options, Parsed, flag, valued};
use crate::commands::cli::output::Output;
use crate::commands::cli::path::child;
use crate::commands::cli::walk::sort;
use crate::wire::proto::ErrorCode;
use crate::wire::proto::acl::{ADMIN, Acl, CREATE, DELETE, READ, WRITE};

pub(super) const GET: Options = Options::any(&[flag("s", "stats")]);
pub(super) const SET: Options = Options::any(&[flag("s", "stats"), valued("v", "version"), flag("R", "recursive")]);

/// Parses `scheme:id:perms,...`. As in zkCli.sh, invalid parts are reported and skipped.
pub(super) fn parse(cx: &Context, text: &str) -> Vec<Acl> {
    // As Java's `String.split`: trailing empty parts are dropped, but a text without a comma is one part.
    let pieces = text.split(',').take(match text.trim_end_matches(',') {
        "" => usize::from(text.is_empty()),
        kept => kept.split(',').count(),
    });
    let entry = |piece: &str| match (piece.find(':'), piece.rfind(':')) {
        (Some(first), Some(last)) if first < last => {
            let perms = permissions(cx, &piece[last + 1..]);
            Some(Acl::new(perms, &piece[..first], &piece[first + 1..last]))
        }
        _ => {
            cx.print_diagnostic(&format!("{piece} does not have the form scheme:id:perm"));
            None
        }
    };
    pieces.filter_map(entry).collect()
}

fn permissions(cx: &Context, letters: &str) -> i32 {
    letters.chars().fold(0, |bits, letter| {
        bits | match letter {
            'r' => READ,
            'w' => WRITE,
            'c' => CREATE,
            'd' => DELETE,
            'a' => ADMIN,
            _ => {
                cx.print_diagnostic(&format!("Unknown perm type: {letter}"));
                0
            }
        }
    })
}

pub(super) fn get(cx: &Context, args: &Parsed) -> Result<(), Failure> {
    let (acl, stat) = cx.session.acl(args.path())?;
    cx.print(&Output::Acl { path: args.path(), acl: &acl, stat: args.has("s").then_some(&stat) })
}

pub(super) fn set(cx: &Context, args: &Parsed) -> Result<(), Failure> {
    let acl = parse(cx, args.positional(2).unwrap_or_default());
    let version = version(args)?;
    if args.has("R") {
        return set_below(cx, args.path(), &acl, version);
    }
    let stat = cx.session.set_acl(args.path(), &acl, version)?;
    cx.print(&Output::Done { path: args.path(), stat: args.has("s").then_some(&stat) })
}

/// A znode of a `setAcl -R`.
struct Target {
    path: String,
    /// Its `cversion` when its children were listed.
    cversion: Option<i32>,
    /// The result of its setACL, once that is sent.
    result: Option<Result<(), String>>,
}

impl Target {
    fn new(path: String) -> Self {
        Target { path, cversion: None, result: None }
    }

    fn list(&mut self, cx: &Context) -> Result<Vec<Target>, Failure> {
        let (mut names, stat) = cx.session.children(&self.path, false)?;
        self.cversion = Some(stat.cversion);

        sort(&mut names);
        Ok(names.iter().map(|name| Target::new(child(&self.path, name))).collect())
    }

    fn set(&mut self, cx: &Context, acl: &[Acl], version: i32) -> Result<(), Failure> {
        let result = match cx.session.set_acl(&self.path, acl, version) {
            Ok(stat) => Ok(stat),
            Err(Failure::Keeper { code, path, .. }) if code != ErrorCode::CONNECTION_LOSS => {
                Err(plain_message(code, path.as_deref()))
            }
            Err(other) => return Err(other),
        };

        if result.as_ref().is_ok_and(|stat| self.cversion.is_some_and(|listed| listed != stat.cversion)) {
            cx.print_diagnostic(&format!("The children of {} changed meanwhile; new ones keep their ACL", self.path));
        }
        self.result = Some(result.map(drop));
        Ok(())
    }
}

/// Sets the ACL of each znode in a subtree. The new ACL may lock this session out, so the subtree is listed first, and
/// children are set before their parents. A rejected request is reported and does not stop the others.
fn set_below(cx: &Context, path: &str, acl: &[Acl], version: i32) -> Result<(), Failure> {
    cx.session.data(path, false)?;

    let mut targets = vec![Target::new(path.to_owned())];
    let mut unlisted = vec![0];
    let mut unreadable = None;
    while let Some(index) = unlisted.pop() {
        let target = &mut targets[index];
        let mut children = target.list(cx);
        // The new ACL may be what makes the znode readable.
        if children.as_ref().is_err_and(|failure| failure.code() == Some(ErrorCode::NO_AUTH)) {
            target.set(cx, acl, version)?;
            children = target.list(cx);
        }

        match children {
            Ok(children) => {
                unlisted.extend((targets.len()..targets.len() + children.len()).rev());
                targets.extend(children);
            }
            Err(failure) if failure.code() == Some(ErrorCode::NO_NODE) => target.result = Some(Ok(())),
            Err(failure) if failure.code() == Some(ErrorCode::NO_AUTH) => unreadable = unreadable.or(Some(failure)),
            Err(failure) => return Err(failure),
        }
    }

    for target in targets.iter_mut().rev().filter(|target| target.result.is_none()) {
        target.set(cx, acl, version)?;
    }
    for message in targets.into_iter().filter_map(|target| target.result?.err()) {
        cx.print(&Output::AclRefused { message: &message })?;
    }
    unreadable.map_or(Ok(()), Err)
}
