//! Tells the program which revision it was built from, and when: operators' tools read both from `srvr`.
//! `OXKEEPER_REVISION` and `SOURCE_DATE_EPOCH` decide where they are set, so that a release can be built again.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-env-changed=OXKEEPER_REVISION");
    println!("cargo:rerun-if-env-changed=SOURCE_DATE_EPOCH");
    // A flag that scripts/compile gives to rustc, of which Cargo would not know.
    println!("cargo:rerun-if-env-changed=OXKEEPER_GUIDE");
    // scripts/simulate leaves out the server and the commands. A Cargo feature must not remove items, so this is not one.
    println!("cargo:rustc-check-cfg=cfg(simulator_only)");
    println!("cargo:rerun-if-env-changed=OXKEEPER_SIMULATOR_ONLY");
    if std::env::var_os("OXKEEPER_SIMULATOR_ONLY").is_some() {
        println!("cargo:rustc-cfg=simulator_only");
    }
    println!("cargo:rustc-env=OXKEEPER_OPT_LEVEL={}", std::env::var("OPT_LEVEL").unwrap_or_default());
    let revision = std::env::var("OXKEEPER_REVISION").ok().or_else(git_revision).unwrap_or_else(|| "unknown".into());
    println!("cargo:rustc-env=OXKEEPER_REVISION={revision}");
    println!("cargo:rustc-env=OXKEEPER_BUILT_ON={} UTC", minute(seconds()));
}

/// The commit that is checked out. Cargo runs this script again, and so compiles the library again, when it changes.
fn git_revision() -> Option<String> {
    // An unpacked crate may lie inside an unrelated repository.
    if !Path::new(".git").exists() {
        return None;
    }

    for path in paths_that_follow_head()? {
        println!("cargo:rerun-if-changed={}", path.display());
    }
    git(&["rev-parse", "HEAD"])
}

/// Every path must exist, because Cargo takes a missing one as changed in each build.
fn paths_that_follow_head() -> Option<Vec<PathBuf>> {
    // These two differ in a linked worktree.
    let own = PathBuf::from(git(&["rev-parse", "--git-dir"])?);
    let common = PathBuf::from(git(&["rev-parse", "--git-common-dir"])?);
    if common.join("reftable").exists() {
        return Some(vec![own.join("reftable"), common.join("reftable")]);
    }

    let mut paths = vec![own.join("HEAD")];
    if let Some(branch) = git(&["symbolic-ref", "HEAD"]) {
        // A packed branch has no file until it moves. The last choice also changes with every other branch.
        let choices = [common.join(&branch), common.join("logs").join(&branch), common.join("refs/heads")];
        paths.extend(choices.into_iter().find(|path| path.exists()));
    }
    Some(paths)
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let line = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !line.is_empty()).then_some(line)
}

fn seconds() -> u64 {
    let fixed = std::env::var("SOURCE_DATE_EPOCH").ok().and_then(|seconds| seconds.parse().ok());
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    fixed.unwrap_or_else(now)
}

/// `2026-02-11 20:18`: the proleptic Gregorian calendar, counted in eras of 400 years that begin in March.
fn minute(seconds: u64) -> String {
    let days = seconds / 86_400 + 719_468;
    let (era, day_of_era) = (days / 146_097, days % 146_097);
    let year_of_era = (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * shifted + 2) / 5 + 1;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    let year = era * 400 + year_of_era + u64::from(month <= 2);
    let (hour, minute) = (seconds / 3_600 % 24, seconds / 60 % 60);
    format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}")
}
