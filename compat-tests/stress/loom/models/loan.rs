//! A link has one reader at a time, and its thread gets it back when the loan is dropped or its period ends.

use super::{Link, Loan, PERIOD, Shared};
use loom::sync::Arc;
use loom::thread::spawn;

pub fn run() {
    let link = Link::default();
    let shared = Arc::new(Shared::default());
    let loan = Loan { link: link.clone(), shared: shared.clone() };
    let borrower = spawn(move || [(); 2].map(|()| loan.lock().and_then(|mut guard| guard.read())));

    // loom has no time. A wake-up at any moment stands for the end of the period.
    let timer = shared.clone();
    spawn(move || {
        drop(timer.state.lock());
        timer.ended.notify_one();
    });

    shared.wait_for_end(PERIOD).unwrap();
    let (last, _) = link.try_read().unwrap();
    assert!(borrower.join().unwrap().into_iter().flatten().all(|packets| packets < last));
}
