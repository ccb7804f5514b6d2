//! A reactor that sleeps between wake-ups gets every query, and every delivery in order.

use super::{Delivery, Mailbox};
use loom::thread::spawn;
use std::rc::Rc;
use std::task::{Context, Waker};

pub fn run() {
    let mailbox = Rc::new(Mailbox::default());
    let sender = mailbox.clone();
    spawn(move || {
        for byte in [1, 2] {
            sender.deliver(Delivery { bytes: vec![byte] });
            sender.wake();
        }
        sender.query(Box::new(|()| ()));
    });

    let mut bytes = Vec::new();
    let mut queries = 0;
    while bytes.len() < 2 || queries == 0 {
        assert!(std::pin::pin!(mailbox.woken()).poll(&mut Context::from_waker(Waker::noop())).is_ready());
        queries += mailbox.take_arrivals_and_queries().1.len();
        bytes.extend(mailbox.deliveries().into_iter().flat_map(|delivery| delivery.bytes));
    }
    assert_eq!((bytes, mailbox.undelivered()), (vec![1, 2], 0));
}
