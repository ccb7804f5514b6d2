//! Quotas: setquota, listquota, delquota. The client does the work: limits and statistics are plain nodes below
//! `/zookeeper/quota` (`SetQuotaCommand`, `ListQuotaCommand`, `DelQuotaCommand`).

use super::Context;
use crate::client::CreateMode;
use crate::commands::cli::error::Failure;
use crate::commands::cli::options::{Combination, Options, Parsed, flag, valued};
use crate::commands::cli::output::Output;
use crate::commands::cli::path::check;
use crate::commands::cli::quota::{BYTES, BYTES_HARD, COUNT, COUNT_HARD, Limits};
use crate::commands::cli::walk::{Order, children, walk};
use crate::wire::proto::ErrorCode;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::path::{QUOTA, QUOTA_LIMITS, QUOTA_STATS, ZOOKEEPER};

pub(super) const SET: Options = Options {
    all: &[
        valued("n", "num soft quota"),
        valued("b", "bytes soft quota"),
        valued("N", "num hard quota"),
        valued("B", "bytes hard quota"),
    ],
    combination: Combination::One,
};
pub(super) const DELETE: Options = Options {
    all: &[
        flag("n", "num soft quota"),
        flag("b", "bytes soft quota"),
        flag("N", "num hard quota"),
        flag("B", "bytes hard quota"),
    ],
    combination: Combination::AtMostOne,
};

/// Each option, its quota key, and whether it limits the number of znodes rather than bytes.
const KEYS: [(&str, &str, bool); 4] =
    [("n", COUNT, true), ("b", BYTES, false), ("N", COUNT_HARD, true), ("B", BYTES_HARD, false)];

fn limits_path(path: &str) -> String {
    format!("{QUOTA}{path}/{QUOTA_LIMITS}")
}

fn stats_path(path: &str) -> String {
    format!("{QUOTA}{path}/{QUOTA_STATS}")
}

fn read(cx: &Context, path: &str) -> Result<Limits, Failure> {
    let (data, _) = cx.session.data(path, false)?;
    Ok(Limits::parse(data.as_deref().unwrap_or_default()))
}

/// Whether the failure is NoNode.
fn is_missing(failure: &Failure) -> bool {
    failure.code() == Some(ErrorCode::NO_NODE)
}

pub(super) fn list(cx: &Context, args: &Parsed) -> Result<(), Failure> {
    let path = args.path();
    let limits = limits_path(path);
    cx.print_diagnostic(&format!("absolute path is {limits}"));
    let both = read(cx, &limits).and_then(|limits| Ok((limits, read(cx, &stats_path(path))?)));
    match both {
        Ok((limits, usage)) => cx.print(&Output::Quota { path, limits: &limits, usage: &usage }),
        Err(failure) if is_missing(&failure) => {
            cx.print_diagnostic(&format!("quota for {path} does not exist."));
            Ok(())
        }
        Err(failure) => Err(failure),
    }
}

pub(super) fn set(cx: &Context, args: &Parsed) -> Result<(), Failure> {
    let path = args.path();
    // As in zkCli.sh, the next two errors are printed, but the exit code is 0.
    if path.starts_with(QUOTA) {
        cx.print_diagnostic(&format!("cannot set a quota under the path: {QUOTA}"));
        return Ok(());
    }
    let requested = match requested(args) {
        Ok(requested) => requested,
        Err(why) => {
            cx.print_diagnostic(why);
            return Ok(());
        }
    };
    if cx.session.exists(path, false)?.is_none() {
        return Err(Failure::Message(format!("{path} does not exist.")));
    }
    no_quota_below(cx, path)?;
    no_quota_above(cx, path)?;
    write(cx, path, &requested)?;

    let is_hard = requested.iter().any(|(key, _)| [COUNT_HARD, BYTES_HARD].contains(key));
    if is_hard && cx.session.server_report().is_some_and(|report| report.ignores_hard_quotas) {
        cx.print_diagnostic("warning: this hard quota is not enforced; that needs enforceQuota=true on all members");
    }
    Ok(())
}

/// Parses the limits in the options.
fn requested(args: &Parsed) -> Result<Vec<(&'static str, i64)>, &'static str> {
    let mut requested = Vec::new();
    for (option, key, nodes) in KEYS {
        let Some(text) = args.value(option) else { continue };
        let number: i64 = text.parse().map_err(|_| "NumberFormatException happens when parsing the option value")?;
        match nodes {
            true if i32::try_from(number).is_err() => {
                return Err("NumberFormatException happens when parsing the option value");
            }
            true if number <= 0 => return Err("the num quota must be greater than zero"),
            false if number < 0 => return Err("the bytes quota must be greater than or equal to zero"),
            _ => requested.push((key, number)),
        }
    }
    Ok(requested)
}

fn trimmed(quota_path: &str) -> &str {
    quota_path.strip_prefix(QUOTA).unwrap_or(quota_path)
}

fn no_quota_below(cx: &Context, path: &str) -> Result<(), Failure> {
    let top = format!("{QUOTA}{path}");
    // This rejects the root, as zkCli.sh does. A quota on the root would permanently break a Java server.
    check(&top, false).map_err(Failure::Message)?;
    let walked = walk(cx.session, &top, Order::Depth, children, |node| {
        let result = node.result?;
        if node.path != top && result.names.iter().any(|name| name == QUOTA_LIMITS) {
            let below = trimmed(&node.path);
            return Err(Failure::Message(format!("{path} has a child {below} which has a quota")));
        }
        Ok(Some(result))
    });
    match walked {
        Err(failure) if is_missing(&failure) => Ok(()),
        other => other,
    }
}

fn no_quota_above(cx: &Context, path: &str) -> Result<(), Failure> {
    let above = path.match_indices('/').skip(1).map(|(at, _)| &path[..at]);
    for above in above {
        let names = match cx.session.children(&format!("{QUOTA}{above}"), false) {
            Ok((names, _)) if names.is_empty() => return Ok(()),
            Ok((names, _)) => names,
            Err(failure) if is_missing(&failure) => return Ok(()),
            Err(failure) => return Err(failure),
        };
        if names.iter().any(|name| name == QUOTA_LIMITS) {
            return Err(Failure::Message(format!("{path} has a parent {above} which has a quota")));
        }
    }
    Ok(())
}

/// The ACL for new znodes of a quota: that of `/zookeeper/quota`. zkCli.sh always takes the open ACL, with which any
/// client can change the quota. So does this function if the caller cannot read the whole ACL.
fn quota_acl(cx: &Context) -> Result<Vec<Acl>, Failure> {
    let is_masked = |entry: &Acl| entry.id.scheme == "digest" && entry.id.id.ends_with(":x");
    match cx.session.acl(QUOTA) {
        Ok((acl, _)) if !acl.is_empty() && !acl.iter().any(is_masked) => Ok(acl),
        Err(failure) if failure.code() != Some(ErrorCode::NO_AUTH) => Err(failure),
        _ => Ok(Acl::open_unsafe()),
    }
}

/// Creates a znode unless it exists.
fn ensure(cx: &Context, path: &str, acl: &[Acl]) -> Result<(), Failure> {
    match cx.session.create(path, None, acl, CreateMode::Persistent) {
        Err(failure) if failure.code() != Some(ErrorCode::NODE_EXISTS) => Err(failure),
        _ => Ok(()),
    }
}

fn write(cx: &Context, path: &str, requested: &[(&'static str, i64)]) -> Result<(), Failure> {
    if cx.session.exists(QUOTA, false)?.is_none() {
        ensure(cx, ZOOKEEPER, &Acl::open_unsafe())?;
        ensure(cx, QUOTA, &Acl::open_unsafe())?;
    }

    let acl = quota_acl(cx)?;
    let ends = path.match_indices('/').skip(1).map(|(at, _)| at).chain([path.len()]);
    for end in ends {
        let node = format!("{QUOTA}{}", &path[..end]);
        if cx.session.exists(&node, false)?.is_none() {
            ensure(cx, &node, &acl)?;
        }
    }
    let (limits_path, stats_path) = (limits_path(path), stats_path(path));
    let fresh = cx.session.exists(&limits_path, false)?.is_none();
    let mut limits = if fresh { Limits::unset() } else { read(cx, &limits_path)? };
    requested.iter().for_each(|(key, number)| limits.set(key, *number));
    if fresh {
        cx.session.create(&limits_path, Some(limits.to_string().as_bytes()), &acl, CreateMode::Persistent)?;
    }
    // An interrupted command leaves the limits without the statistics.
    if cx.session.exists(&stats_path, false)?.is_none() {
        cx.session.create(&stats_path, Some(b"count=0,bytes=0"), &acl, CreateMode::Persistent)?;
    }
    if fresh {
        limits = read(cx, &limits_path)?;
        return warn(cx, &limits, &read(cx, &stats_path)?);
    }
    warn(cx, &limits, &read(cx, &stats_path)?)?;
    cx.session.set_data(&limits_path, limits.to_string().as_bytes(), -1).map(drop)
}

/// Warns of limits that are below the current usage.
fn warn(cx: &Context, limits: &Limits, usage: &Limits) -> Result<(), Failure> {
    for (what, soft, hard) in [("count", COUNT, COUNT_HARD), ("bytes", BYTES, BYTES_HARD)] {
        let used = usage.get(soft);
        if [soft, hard].iter().any(|key| (0..used).contains(&limits.get(key))) {
            let text = format!("[Warning]: the {what} quota you create is less than the existing {what}:{used}");
            cx.print(&Output::Line(&text))?;
        }
    }
    Ok(())
}

pub(super) fn delete(cx: &Context, args: &Parsed) -> Result<(), Failure> {
    let path = args.path();
    match delete_quota(cx, args, path) {
        Err(failure) if is_missing(&failure) => {
            cx.print_diagnostic(&format!("quota for {path} does not exist."));
            Ok(())
        }
        other => other,
    }
}

fn delete_quota(cx: &Context, args: &Parsed, path: &str) -> Result<(), Failure> {
    let limits_path = limits_path(path);
    if cx.session.exists(&limits_path, false)?.is_none() {
        return cx.print(&Output::Line(&format!("Quota does not exist for {path}")));
    }
    let mut limits = read(cx, &limits_path)?;
    let parts: Vec<_> = KEYS.iter().filter(|(option, _, _)| args.has(option)).collect();
    if !parts.is_empty() {
        parts.iter().for_each(|(_, key, _)| limits.set(key, -1));
        return cx.session.set_data(&limits_path, limits.to_string().as_bytes(), -1).map(drop);
    }
    let mut node = format!("{QUOTA}{path}");
    for name in cx.session.children(&node, false)?.0 {
        cx.session.delete(&format!("{node}/{name}"), -1)?;
    }
    // Also delete the ancestors in the quota tree that have no children left.
    while node != QUOTA && cx.session.children(&node, false)?.0.is_empty() {
        cx.session.delete(&node, -1)?;
        node.truncate(node.rfind('/').unwrap_or(0));
    }
    Ok(())
}
