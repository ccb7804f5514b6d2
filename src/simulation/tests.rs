//! A short run for every test run. `scripts/simulate` makes long ones.

use super::coverage::Situation;
use super::*;

#[test]
fn seeds_of_the_short_run_hold() {
    let (mut portions, mut overtaken) = (0, 0);
    let mut unreached = vec![Situation::RequestBatch, Situation::CumulativeAck, Situation::CumulativeCommit];
    for seed in 0..24 {
        match run(seed, Options { traced: true, ..Options::default() }) {
            Ok(report) => {
                (portions, overtaken) = (portions + report.portions, overtaken + report.overtaken);
                unreached.retain(|situation| report.situations[*situation as usize] == 0);
            }
            Err(failure) => {
                panic!("scripts/simulate --model --seed {seed}: {}\n{}", failure.what, failure.story.join("\n"))
            }
        }
    }
    assert_eq!(unreached, []);
    assert!(
        portions > 0 && overtaken > 0,
        "a kind of DIFF sync never occurred: {portions} parts from memory, {overtaken} continued from files"
    );
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 1000..1003 {
        let (one, two) = (run(seed, Options::default()), run(seed, Options::default()));
        let (Ok(one), Ok(two)) = (one, two) else { panic!("seed {seed} fails") };
        assert_eq!(one.fingerprint, two.fingerprint);
    }
}
