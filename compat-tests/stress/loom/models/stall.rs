//! While a stall ends and the next wait begins, a reactor never takes the backlog for read.

use super::Stall;
use loom::thread::spawn;
use std::rc::Rc;

pub fn run() {
    let stall = Rc::new(Stall::default());
    stall.begins(1_000);

    let reactor = stall.clone();
    // A half-written record may give an earlier time, which only puts a timeout off.
    spawn(move || assert!(reactor.read_until(9_000) <= 1_000));

    stall.ends(9_000);
    stall.begins(9_000);
}
