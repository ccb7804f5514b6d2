use super::*;
use crate::wire::proto::OpCode;
use crate::wire::proto::txn::TxnHeader;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// A zxid, and the leader that assigned it.
type Transaction = (Zxid, i64);

/// Each epoch with its leader and its number of transactions.
fn history(epochs: &[(u32, i64, u32)]) -> Vec<Transaction> {
    let epoch = |&(epoch, leader, count): &(u32, i64, u32)| (1..=count).map(move |n| (Zxid::new(epoch, n), leader));
    epochs.iter().flat_map(epoch).collect()
}

/// What a server observes whose snapshot holds the first `skipped` transactions.
fn observed(history: &[Transaction], skipped: usize) -> Lineage {
    let (mut tracker, mut last) = (Tracker::default(), history[..skipped].last().map_or(Zxid::ZERO, |it| it.0));
    for &(zxid, leader) in &history[skipped..] {
        let header = TxnHeader { client_id: leader, cxid: 0, zxid: zxid.0, time_ms: zxid.0, op: OpCode::CREATE.0 };
        tracker.observe(std::mem::replace(&mut last, zxid), &header);
    }
    tracker.lineage(last)
}

fn of(epochs: &[(u32, i64, u32)]) -> Lineage {
    observed(&history(epochs), 0)
}

#[test]
fn a_gap_needs_the_same_later_epoch() {
    let whole = history(&[(1, 1, 5), (3, 1, 2)]);
    let recorded = observed(&whole, 0);
    for (loaded, has_gap) in [
        (of(&[(3, 1, 1)]), true),
        (of(&[(1, 1, 4), (3, 1, 2)]), true),
        (of(&[(1, 1, 4), (3, 2, 2)]), false),
        (of(&[(1, 1, 4)]), false),
    ] {
        assert_eq!(recorded.gap_in(&loaded, Some(3)), has_gap.then_some(Zxid::new(1, 5)));
    }
    assert!((0..=whole.len()).all(|skipped| recorded.gap_in(&observed(&whole, skipped), Some(3)).is_none()));
}

#[test]
fn a_gap_before_the_current_epoch_needs_no_record_of_its_first_transaction() {
    let recorded = of(&[(1, 1, 5)]);

    assert_eq!(recorded.gap_in(&of(&[(2, 1, 1)]), Some(2)), Some(Zxid::new(1, 5)));
    assert_eq!(recorded.gap_in(&of(&[(2, 1, 1)]), Some(1)), None);
    assert_eq!(recorded.gap_in(&of(&[(1, 1, 5), (2, 1, 1)]), Some(2)), None);
}

#[test]
fn the_relation_names_the_fork() {
    let mine = of(&[(1, 1, 5), (2, 1, 9)]);
    for (theirs, expected) in [
        (of(&[(1, 1, 5), (2, 1, 9)]), Relation::Contains),
        (of(&[(1, 1, 5), (2, 1, 12), (7, 1, 1)]), Relation::Contains),
        (of(&[(1, 1, 5), (2, 1, 8)]), Relation::Behind),
        (of(&[(1, 1, 7)]), Relation::Behind),
        (of(&[]), Relation::Behind),
        (of(&[(1, 1, 5), (2, 1, 4), (3, 1, 1)]), Relation::Forked(Zxid::new(2, 4))),
        (of(&[(1, 1, 5), (2, 1, 4)]).led_to(Zxid::new(3, 0)), Relation::Forked(Zxid::new(2, 4))),
        (of(&[(1, 1, 5), (2, 2, 30)]), Relation::Forked(Zxid::new(1, 5))),
        (of(&[(1, 2, 2)]), Relation::Forked(Zxid::ZERO)),
        (of(&Vec::from_iter((1..500).map(|epoch| (epoch, 2, 1)))), Relation::Forked(Zxid::ZERO)),
        (Lineage::default().ending_at(Zxid::new(4, 4)), Relation::Unknown),
    ] {
        assert_eq!(theirs.relation_to(&mine), expected, "{theirs:?}");
    }
}

#[test]
fn a_standalone_run_continues_only_the_history_before_it() {
    let (unaware, after) = (of(&[(1, 1, 9)]), Zxid::new(1, 5));
    let run = unaware.clone().with_standalone_runs(after, &[], 7);
    assert_eq!(run.relation_to(&of(&[(1, 1, 5)])), Relation::Contains);
    assert_eq!(run.relation_to(&of(&[(1, 1, 6)])), Relation::Forked(after));
    assert_eq!((unaware.relation_to(&run), run.relation_to(&unaware)), (Relation::Contains, Relation::Contains));
    assert_eq!(run.merged(&unaware).as_ref(), Some(&run));
    assert_eq!([5, 6].map(|counter| run.may_have_reused(Zxid::new(1, counter))), [false, true]);
}

#[test]
fn a_run_that_ends_where_another_begins_is_a_fork() {
    let recorded = of(&[(1, 1, 3)]);
    let logged = of(&[(1, 1, 4)]);
    let later_run = logged.clone().with_standalone_runs(Zxid::new(1, 3), &[], 7).merged(&recorded).unwrap();

    let rival = [(Zxid::new(1, 1), 1), (Zxid::new(1, 2), 2), (Zxid::new(1, 3), 2)];
    let earlier_run = observed(&rival, 0).with_standalone_runs(Zxid::new(1, 1), &[], 8);

    // The arbiter merges its record with the log again for each summary.
    for lineage in [later_run.merged(&logged).unwrap(), later_run] {
        assert_eq!(lineage.relation_to(&earlier_run), Relation::Forked(Zxid::new(1, 1)));
        assert_eq!(lineage.relation_to(&recorded), Relation::Contains);
    }
}

#[test]
fn a_standalone_run_on_an_empty_tree_is_recognized_without_its_log() {
    let transactions = history(&[(0, 1, 6)]);
    let run = observed(&transactions, 6).with_standalone_runs(Zxid::ZERO, &[], 7);

    assert_eq!(run.clone().led_to(Zxid::new(2, 9)).relation_to(&run), Relation::Contains);
    assert_eq!(run.merged(&observed(&transactions, 0)).unwrap().relation_to(&run), Relation::Contains);
    assert_ne!(of(&[(0, 2, 9)]).relation_to(&run), Relation::Contains);
}

/// Standalone runs on an empty tree, each with the counter at its start and its id, up to the counter `last`.
fn after_runs(runs: &[(i64, u32)], last: u32, skipped: usize) -> Lineage {
    let runs = Vec::from_iter(runs.iter().map(|&(after, id)| Run { after, id }));
    observed(&history(&[(0, 1, last)]), skipped).with_standalone_runs(Zxid::ZERO, &runs, last.into())
}

#[test]
fn a_copy_of_a_standalone_run_is_a_prefix_whichever_files_each_server_reads() {
    for (copy_skips, original_skips) in [(0, 0), (0, 9), (6, 0), (6, 9)] {
        let copy = after_runs(&[(0, 11)], 6, copy_skips);

        for runs in [&[(0, 11)][..], &[(0, 11), (6, 12)], &[(0, 11), (7, 12), (9, 13)]] {
            let original = after_runs(runs, 9, original_skips);
            assert_eq!(original.relation_to(&copy), Relation::Contains);
            assert_eq!(copy.relation_to(&original), Relation::Behind);
        }
    }
}

#[test]
fn standalone_runs_that_continue_the_same_data_fork() {
    let histories = [&[(0, 11)][..], &[(0, 11), (6, 12)], &[(0, 11), (6, 13)]];

    for (longer, shorter) in [(0, 1), (1, 0), (1, 2)] {
        let (longer, shorter) = (after_runs(histories[longer], 9, 0), after_runs(histories[shorter], 8, 0));
        assert_eq!(longer.relation_to(&shorter), Relation::Forked(Zxid(6)));
        assert_ne!(shorter.relation_to(&longer), Relation::Contains);
    }
}

#[test]
fn transactions_before_the_oldest_recorded_run_are_not_taken_for_the_ensembles() {
    let runs = [Run { after: Zxid::new(1, 8).0, id: 11 }];
    let lineage = of(&[(1, 1, 9)]).with_standalone_runs(Zxid::new(1, 5), &runs, 7);

    assert_eq!(lineage.relation_to(&of(&[(1, 1, 7)])), Relation::Forked(Zxid::new(1, 5)));
}

#[test]
fn partial_knowledge_never_gives_a_wrong_answer() {
    let mut random = SmallRng::seed_from_u64(1);
    let mut epochs = |first: u32, leader| {
        history(&Vec::from_iter((first..first + 4).map(|epoch| (epoch, leader, random.random_range(0..4)))))
    };
    let mut choice = SmallRng::seed_from_u64(2);
    for _ in 0..5_000 {
        let one = epochs(1, 1);
        let mut other = one[..choice.random_range(0..=one.len())].to_vec();
        other.extend(epochs(other.last().map_or(1, |it| it.0.epoch() + 1), 2).iter().take(choice.random_range(0..6)));
        let mut known = |all: &[Transaction]| {
            let recorded = observed(&all[..choice.random_range(0..=all.len())], 0);
            recorded.merged(&observed(all, choice.random_range(0..=all.len()))).expect("one history")
        };
        for (theirs, mine) in [(&one, &other), (&other, &one)] {
            let is_right = |relation| (relation == Relation::Contains) == theirs.starts_with(mine);
            assert!(is_right(observed(theirs, 0).relation_to(&observed(mine, 0))), "{theirs:?} {mine:?}");
            let relation = known(theirs).relation_to(&known(mine));
            assert!(relation == Relation::Unknown || is_right(relation), "{theirs:?} {mine:?}");
        }
    }
}

#[test]
fn the_stored_form_is_stable() {
    let text = serde_json::to_string(&of(&[(1, 1, 2)]).in_generation(3)).unwrap();
    assert_eq!(text, r#"{"entries":[[0,4294967296,2268444099,4294967298,1039450219]],"chosen_ms":3}"#);
}

#[test]
fn another_identity_of_an_epoch_is_a_fork_even_if_a_gap_follows_it() {
    let after_gap = observed(&history(&[(1, 1, 3), (2, 1, 5)]), 5);
    let shorter = of(&[(1, 1, 3)]).merged(&after_gap).unwrap();
    assert_eq!(shorter.relation_to(&of(&[(1, 2, 9)])), Relation::Forked(Zxid::ZERO));
}

#[test]
fn the_xid_that_an_observer_master_rewrites_keeps_its_identity() {
    let [original, rewritten] = [7, 7 ^ i32::MIN].map(|cxid| {
        let (mut tracker, zxid) = (Tracker::default(), Zxid::new(1, 1));
        tracker.observe(Zxid::ZERO, &TxnHeader { client_id: 1, cxid, zxid: zxid.0, time_ms: 1, op: OpCode::ERROR.0 });
        tracker.lineage(zxid)
    });
    assert_eq!(original.relation_to(&rewritten), Relation::Contains);
}

#[test]
fn a_truncation_across_epochs_needs_proof_of_the_shared_part() {
    let leader = of(&[(1, 1, 5), (3, 2, 2)]);
    for (peer, is_proven) in [
        (of(&[(1, 1, 7)]), true),
        (of(&[(1, 1, 5), (2, 1, 1)]), true),
        (of(&[(1, 1, 5)]), false),
        (of(&[(1, 9, 7)]), false),
        (of(&[(1, 1, 4), (2, 1, 1)]), false),
        (observed(&history(&[(1, 1, 7)]), 6), false),
    ] {
        assert_eq!(leader.truncation_point(&peer), is_proven.then_some(Zxid::new(1, 5)), "{peer:?}");
    }
}
