//! A writer excludes the readers of the common lock and of their own locks, and no reader goes back in time.

use super::{Tree, TreeLock};
use loom::thread::spawn;
use std::rc::Rc;

pub fn run() {
    let lock = Rc::new(TreeLock::new(Tree::new(0), 2));
    let readers = [0, 1].map(|id| {
        let lock = lock.clone();
        let read = move || {
            let visit = |tree: &Tree| {
                loom::thread::yield_now();
                tree.get()
            };
            lock.read_waited(Some(id), visit).0
        };

        // This gives the second reactor its own reference.
        read();
        spawn(move || assert!((0..=id).map(|_| read()).is_sorted()))
    });

    lock.write_waited(|tree| tree.set(1));
    readers.into_iter().for_each(|reader| reader.join().unwrap());
    assert_eq!(lock.read_waited(Some(1), Tree::get).0, 1);
}
