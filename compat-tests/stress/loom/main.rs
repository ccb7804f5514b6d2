//! Explores the interleavings of each model. The shipped code must pass, and each seeded bug must fail. With the name of
//! a check as its argument, the program runs only that model and shows its failure.

#![allow(dead_code, reason = "a model uses only a part of its file")]

// The mailbox finds `tokio::sync::Notify` here.
extern crate self as tokio;

use std::process::{Command, ExitCode};

// The shipped files name these modules by their paths from the crate's root.
include!("stand_ins.rs");

struct Check {
    name: &'static str,
    has_bug: bool,
    model: fn(),
}

const CHECKS: &[Check] = include!(concat!(env!("OUT_DIR"), "/checks.rs"));
/// The most preemptions in one interleaving, unless `LOOM_MAX_PREEMPTIONS` is set.
const PREEMPTIONS_MAX: usize = 4;

fn main() -> std::io::Result<ExitCode> {
    if let Some(name) = std::env::args().nth(1) {
        let check = CHECKS.iter().find(|check| check.name == name);
        let mut builder = loom::model::Builder::new();
        builder.preemption_bound.get_or_insert(PREEMPTIONS_MAX);
        builder.check(check.ok_or_else(|| std::io::Error::other(format!("no check is called {name}")))?.model);
        return Ok(ExitCode::SUCCESS);
    }

    let mut failed = 0;
    for Check { name, has_bug, .. } in CHECKS {
        // A failing model may abort its process.
        let output = Command::new(std::env::current_exe()?).arg(name).env("RUST_BACKTRACE", "0").output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        let finding = errors.lines().skip_while(|line| !line.contains("panicked at")).nth(1);

        let is_right = if *has_bug { finding.is_some() } else { output.status.success() };
        println!("{} {name}: {:.100}", if is_right { "ok" } else { "FAIL" }, finding.unwrap_or("no finding"));
        failed += usize::from(!is_right);
    }

    println!("{} passed, {failed} failed, 0 skipped", CHECKS.len() - failed);
    Ok(ExitCode::from(u8::from(failed > 0)))
}
