//! A short run for every test run. `scripts/simulate` makes long ones.

use super::*;

#[test]
fn seeds_of_the_short_run_hold() {
    let (mut portions, mut overtaken) = (0, 0);
    for seed in 0..24 {
        match run(seed, Options { traced: true, ..Options::default() }) {
            Ok(report) => (portions, overtaken) = (portions + report.portions, overtaken + report.overtaken),
            Err(failure) => {
                panic!("scripts/simulate --model --seed {seed}: {}\n{}", failure.what, failure.story.join("\n"))
            }
        }
    }
    assert!(
        portions > 0 && overtaken > 0,
        "a kind of DIFF sync never occurred: {portions} parts from memory, {overtaken} continued from files"
    );
}

/// Only bugs that a few seeds find. `scripts/simulate --mutants` looks for all.
#[test]
fn reintroduced_bugs_are_found() {
    for mutant in [
        Mutant::AckBeforeSync,
        Mutant::NewLeaderAckBeforeLog,
        Mutant::ForwardingLate,
        Mutant::LogsBeforeCopyStay,
        Mutant::LogNameNotSynced,
        Mutant::UncommittedTreeKept,
        Mutant::SnapshotNamedLate,
        Mutant::EphemeralsSurvive,
        Mutant::ExpiredBeforeClose,
        Mutant::DamagedMemberVotes,
        Mutant::HeldPastExpiry,
        Mutant::UncommittedResultsDelivered,
    ] {
        let mut seeds = 0..100;
        let found = seeds.any(|seed| run(seed, Options { mutant: Some(mutant), ..Options::default() }).is_err());
        assert!(found, "scripts/simulate --mutant {mutant:?} --seeds 100 holds: {}", mutant.text());
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 1000..1003 {
        let (one, two) = (run(seed, Options::default()), run(seed, Options::default()));
        let (Ok(one), Ok(two)) = (one, two) else { panic!("seed {seed} fails") };
        assert_eq!(one.fingerprint, two.fingerprint);
    }
}
