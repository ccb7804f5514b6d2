//! Checks the recovery rules against sequences of accidents and operator commands.

use crate::conclude;
use oxkeeper::testing::Mutant;
use oxkeeper::testing::simulation::sequences::{follow, search};
use std::process::ExitCode;

/// This page must have a table row for each accepted way to lose writes.
const MANUAL: &str = "docs/guarantees/self-healing.md";
/// The bugs in the recovery rules that the search must find.
const RECOVERY_MUTANTS: [Mutant; 3] =
    [Mutant::RivalWritesIgnored, Mutant::GenerationIgnored, Mutant::ForgottenChoiceWins];

/// Prints what the members serve after each step.
pub(crate) fn print(steps: &str) -> Result<ExitCode, String> {
    println!("{}", follow(steps)?.join("\n"));
    Ok(ExitCode::SUCCESS)
}

/// Checks every sequence with up to `bound` accidents and commands. Also checks that the manual lists each accepted
/// loss, and that the search finds the known bugs.
pub(crate) fn check_all(bound: usize, mutant: Option<Mutant>) -> ExitCode {
    let outcome = search(bound, mutant);
    for (rule, steps) in &outcome.violations {
        println!("scripts/simulate --sequence '{steps}': {rule}");
    }
    println!("{} states with up to {bound} accidents and commands", outcome.states);
    let mut checks = vec![outcome.violations.is_empty()];

    let manual = std::fs::read_to_string(MANUAL).unwrap_or_default();
    for (row, count) in &outcome.losses {
        let is_listed = manual.contains(&format!("| {row}"));
        println!("{count:>10} steps lose writes: {row} ...{}", if is_listed { "" } else { " NOT IN THE MANUAL" });
        checks.push(is_listed);
    }

    for bug in RECOVERY_MUTANTS {
        let outcome = search(bound, Some(bug));
        let steps = outcome.sequence_revealing(bug);
        println!("{bug:?}: {}", steps.unwrap_or("SURVIVES"));
        checks.push(steps.is_some());
    }

    let passed = checks.iter().filter(|has_passed| **has_passed).count() as u64;
    conclude(passed, checks.len() as u64 - passed)
}
