//! Passes socket events, timer ticks and commands to the role of this process.

use crate::Result;
use mio::event::Event;
use mio::{Events, Interest, Poll, Token, unix::SourceFd};
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use std::io::{ErrorKind, stdin};
use std::os::fd::{AsFd, AsRawFd};
use std::time::{Duration, Instant};

const COMMANDS: Token = Token(usize::MAX);
const TIMER: Token = Token(usize::MAX - 1);

pub type Report = Vec<(&'static str, u64)>;

pub trait Role {
    /// The time between calls of `tick`. Zero turns them off.
    const TICK: Duration = Duration::ZERO;

    /// Called once for each tick, even if the process is late.
    fn tick(&mut self, _due: Instant) -> Result<()> {
        Ok(())
    }

    fn ready(&mut self, event: &Event) -> Result<()>;

    fn command(&mut self, words: &[&str]) -> Result<Report>;
}

pub fn run<R: Role>(mut poll: Poll, mut role: R) -> Result<()> {
    // The timeout of a poll is rounded up to a millisecond, which would count as the bystander's latency.
    let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::empty())?;
    let mut due = Instant::now() + R::TICK;
    timer.set(Expiration::Interval(R::TICK.into()), TimerSetTimeFlags::empty())?;
    poll.registry().register(&mut SourceFd(&timer.as_fd().as_raw_fd()), TIMER, Interest::READABLE)?;
    poll.registry().register(&mut SourceFd(&stdin().as_raw_fd()), COMMANDS, Interest::READABLE)?;

    let mut events = Events::with_capacity(1024);
    loop {
        match poll.poll(&mut events, None) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            result => result?,
        }

        for event in &events {
            match event.token() {
                COMMANDS if event.is_read_closed() => return Ok(()),
                COMMANDS => answer(&mut role)?,
                TIMER => {
                    timer.wait()?;
                    let now = Instant::now();
                    while due <= now {
                        role.tick(due)?;
                        due += R::TICK;
                    }
                }
                _ => role.ready(event)?,
            }
        }
    }
}

/// The benchmark waits for each answer, so the input holds exactly one line.
fn answer(role: &mut impl Role) -> Result<()> {
    let mut line = String::new();
    stdin().read_line(&mut line)?;

    let report = role.command(&line.split_whitespace().collect::<Vec<_>>())?;
    let fields: Vec<String> = report.iter().map(|(name, value)| format!("\"{name}\": {value}")).collect();
    println!("{{{}}}", fields.join(", "));
    Ok(())
}
