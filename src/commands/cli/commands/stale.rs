//! The options `-older` and `-delete` of `find`: which znodes have not been used for some time, and how they are deleted
//! beside their application.

use super::Context;
use crate::commands::cli::error::Failure;
use crate::commands::cli::output::Output;
use crate::commands::cli::znode_type::Kind;
use crate::config::duration_ms;
use crate::os::clock::Clock;
use crate::wire::proto::ErrorCode;
use crate::wire::proto::path::ZOOKEEPER;
use crate::wire::proto::records::Stat;

/// Selects the znodes whose data and children have not changed since a cutoff. A stat has no time for the last change
/// of the children, only its zxid. The stats of other znodes show how old that zxid is at least.
pub(super) struct Stale {
    cutoff_ms: i64,
    /// The newest transaction that is known to precede the cutoff.
    old_zxid: i64,
    candidates: Vec<(String, Stat, Kind)>,
}

impl Stale {
    pub fn older_than(age: &str) -> Result<Self, Failure> {
        let age_ms = duration_ms(age).and_then(|ms| i64::try_from(ms).ok());
        let invalid =
            || Failure::Message(format!("{age} is not an age: expected a number with s, m, h or d, such as 7d"));

        Ok(match age_ms.ok_or_else(invalid)? {
            0 => Stale { cutoff_ms: i64::MAX, old_zxid: i64::MAX, candidates: Vec::new() },
            age_ms => Stale { cutoff_ms: Clock::default().wall_ms() - age_ms, old_zxid: 0, candidates: Vec::new() },
        })
    }

    /// To be called for every znode of the search, parents first.
    pub fn visit(&mut self, path: &str, stat: &Stat, kind: Kind, is_match: bool) {
        for (zxid, time_ms) in [(stat.czxid, stat.ctime), (stat.mzxid, stat.mtime)] {
            if (1..=self.cutoff_ms).contains(&time_ms) {
                self.old_zxid = self.old_zxid.max(zxid);
            }
        }

        if is_match && stat.mtime <= self.cutoff_ms {
            self.candidates.push((path.to_owned(), *stat, kind));
        }
    }

    /// Prints the selected znodes. If it `deletes`, it prints those that it has deleted.
    pub fn finish(self, cx: &Context, deletes: bool) -> Result<(), Failure> {
        let (old, unproven): (Vec<_>, Vec<_>) =
            self.candidates.iter().partition(|(_, stat, _)| stat.pzxid <= self.old_zxid);

        let mut refused = None;
        for (path, stat, kind) in old {
            match if deletes { delete_unused(cx, path, stat) } else { Ok(true) } {
                Ok(true) => cx.print(&Output::Found { path, stat, kind: *kind })?,
                Ok(false) => {}
                Err(failure) if failure.code() == Some(ErrorCode::NO_AUTH) => {
                    cx.print_diagnostic(&failure.message());
                    refused = Some(Failure::Message("Some znodes could not be deleted".into()));
                }
                Err(failure) => return Err(failure),
            }
        }

        if !unproven.is_empty() {
            cx.print_diagnostic(&format!("Left out {} znodes whose children may have changed since", unproven.len()));
        }
        refused.map_or(Ok(()), Err)
    }
}

/// Returns false if the znode belongs to a session or to the server, or has changed since it had this stat.
fn delete_unused(cx: &Context, path: &str, stat: &Stat) -> Result<bool, Failure> {
    let is_system = format!("{}/", cx.session.server_path(path)).starts_with(&format!("{ZOOKEEPER}/"));
    if is_system || stat.ephemeral_owner != 0 || cx.session.exists(path, false)?.as_ref() != Some(stat) {
        return Ok(false);
    }

    let changes = [ErrorCode::NO_NODE, ErrorCode::NOT_EMPTY, ErrorCode::BAD_VERSION];
    match cx.session.delete(path, stat.version) {
        Err(failure) if failure.code().is_some_and(|code| changes.contains(&code)) => Ok(false),
        result => result.map(|()| true),
    }
}
