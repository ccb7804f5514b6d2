//! What clients do wrong is told in the log, and cannot fill it.

use super::*;
use std::io::{self, Write};
use std::sync::Mutex;

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn bounded_a_crowd_that_does_everything_wrong_gets_a_line_of_each_kind() {
    let (lines, mut world) = (Lines::default(), World::new());
    let writer = lines.clone();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).finish();
    // Beside a single subscriber, the test that comes to a line first decides for all whether it is wanted.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::default());
    tracing::subscriber::with_default(subscriber, || {
        for _ in 0..50 {
            let stranger = |world: &mut World| {
                let number = world.reactors[0].open("127.0.0.1:1".parse().unwrap(), 0);
                Client { reactor: 0, number }
            };
            let client = stranger(&mut world);
            world.turn(0, Some((client.number, b"GET / HTTP/1.1")));
            let client = stranger(&mut world);
            world.send_body(client, b"");
            world.connect_with(0, 1_000_000);
            let client = world.connect(0);
            world.send_body(client, b"");
            for (scheme, auth) in [("nobody", "knows"), ("digest", "")] {
                let client = world.connect(0);
                let packet = AuthPacket { kind: 0, scheme: Some(scheme.into()), auth: Some(auth.as_bytes()) };
                world.send(client, -4, OpCode::AUTH, &packet);
            }
        }
    });
    let text = String::from_utf8(lines.0.lock().unwrap().clone()).unwrap();
    for phrase in [
        "exceeds jute.maxbuffer",
        "is not a ConnectRequest",
        "has seen a later zxid than this server",
        "too short for a request header",
        "authentication failed",
    ] {
        assert_eq!(text.matches(phrase).count(), 1, "{phrase}: {text}");
    }
}
