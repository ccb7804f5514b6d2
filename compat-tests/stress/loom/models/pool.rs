//! If one reactor frees a pool while another queues a connection for it, that connection is resumed exactly once.

use super::Pool;
use loom::sync::Arc;
use loom::thread::spawn;

/// As `Reactor::admit_waiting`. Returns how many connections it has resumed.
fn admit(pool: &Pool, wakes: &mut u64) -> usize {
    let waiters = std::iter::from_fn(|| pool.has_next().then(|| pool.next(wakes)).flatten());
    waiters.map(|waiter| pool.end_reservation(waiter)).count()
}

pub fn run() {
    let shared = Arc::default();
    let [mut holding, waiting] = [0, 1].map(|reactor| Pool::new(&shared, reactor, 10, 0, 1));
    holding.set(&mut 0, 10);

    let holder = spawn(move || {
        let mut wakes = 0;
        holding.set(&mut 10, 0);
        assert_eq!(admit(&holding, &mut wakes), 0);
        wakes
    });

    waiting.enqueue(7, 5);
    let mut resumed = admit(&waiting, &mut 0);
    if holder.join().unwrap() == 0b10 {
        resumed += admit(&waiting, &mut 0);
    }
    assert_eq!((resumed, waiting.used()), (1, 0));
}
