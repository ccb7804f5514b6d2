//! What clients say for Kerberos: a first token, and another one where the first was good. And what a KDC answers.
#![no_main]

use libfuzzer_sys::fuzz_target;
use oxkeeper::auth::kerberos::{Fresh, Initiator, Key, Request, Surroundings, accept};
use std::sync::Arc;

/// Knows the key of the ticket in the corpus, at the time of its proof.
struct World;

impl Surroundings for World {
    fn keys(&self) -> Arc<[Key]> {
        [Key { kind: 18, bytes: vec![1; 32] }].into()
    }

    fn now_s(&self) -> i64 {
        1_798_027_200
    }

    fn is_new(&self, _: [u8; 32]) -> bool {
        true
    }
}

fuzz_target!(|bytes: &[u8]| {
    let (first, second) = bytes.split_at(bytes.len().min(512));
    if let Ok((mut context, answer)) = accept(first, &World) {
        assert!(!answer.is_empty() && context.client.contains('@'));
        let _ = context.receive(second);
    }
    let fresh = Fresh { now_us: 0, number: 0, bytes: [2; 32] };
    let login = Request::login("bob@A.COM", &World.keys(), None, &fresh).expect("the key is for AES");
    if let Ok(ticket) = login.read(bytes) {
        let _ = Initiator::begin(&ticket, &fresh);
    }
});
