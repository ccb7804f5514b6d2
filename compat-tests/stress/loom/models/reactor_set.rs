//! A reactor that withholds output either sees the renewed lease, or is woken by the core.

use super::ReactorSet;
use loom::sync::atomic::{AtomicBool, Ordering::Relaxed};
use loom::thread::spawn;
use std::rc::Rc;

pub fn run() {
    let shared = Rc::new((ReactorSet::default(), AtomicBool::new(false)));
    let for_core = shared.clone();
    let core = spawn(move || {
        let (withholding, is_leased) = &*for_core;
        is_leased.store(true, Relaxed);
        withholding.waiters()
    });

    let (withholding, is_leased) = &*shared;
    let may_send = withholding.wait_for(1, || is_leased.load(Relaxed));
    assert!(core.join().unwrap() == 0b10 || may_send, "the output waits for ever");
}
