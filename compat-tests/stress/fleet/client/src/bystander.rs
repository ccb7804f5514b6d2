//! A client that has nothing to do with the fleet. It sends 200 requests a second, of which a tenth are writes, and
//! measures each from when it was due. Reads and writes have separate sessions, one of each on every server.

use crate::event_loop::{Report, Role};
use crate::session::{Connector, Notice, Session};
use crate::wire::{self, Bytes, Reader, Record};
use crate::{Result, znodes};
use mio::{Token, event::Event};
use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

const REQUESTS_PER_WRITE: usize = 10;
/// A row lasts until older requests are answered, so that they do not count in the next one.
const BACKLOG_AGE_MAX: Duration = Duration::from_millis(500);

struct Probe {
    session: Session,
    opcode: i32,
    request: Bytes,
    /// When each unanswered request was due.
    unanswered: VecDeque<Instant>,
    latencies: Vec<Duration>,
}

impl Probe {
    fn is_busy(&self) -> bool {
        !self.session.is_connected() || self.unanswered.front().is_some_and(|due| due.elapsed() > BACKLOG_AGE_MAX)
    }
}

pub struct Bystander {
    connector: Connector,
    /// The readers, and then the writers.
    probes: Vec<Probe>,
    reads: usize,
    writes: usize,
}

impl Bystander {
    pub fn new(connector: Connector) -> Self {
        let read = wire::read(znodes::BYSTANDER_READS, false);
        let write = Record::default().buffer(znodes::BYSTANDER_WRITES).buffer(znodes::VALUE).int(-1).bytes();

        let mut probes = Vec::new();
        for (opcode, request) in [(wire::GET_DATA, read), (wire::SET_DATA, write)] {
            for request in std::iter::repeat_n(request, connector.servers.len()) {
                let session = Session::new(Token(probes.len()), Ipv4Addr::LOCALHOST, &connector);
                probes.push(Probe { session, opcode, request, unanswered: VecDeque::new(), latencies: Vec::new() });
            }
        }
        Self { connector, probes, reads: 0, writes: 0 }
    }

    fn drive(&mut self, index: usize, event: Option<&Event>) -> Result<()> {
        let probe = &mut self.probes[index];
        for notice in probe.session.poll(event, &mut self.connector)? {
            match notice {
                Notice::Connected => {
                    for _ in &probe.unanswered {
                        probe.session.send(probe.opcode, probe.request.clone());
                    }
                }
                Notice::Reply(reply) => {
                    if reply.opcode == wire::GET_DATA && Reader(reply.body()).buffer()? != znodes::VALUE {
                        return Err("the bystander has read a wrong value".into());
                    }
                    probe.latencies.extend(probe.unanswered.pop_front().map(|due| due.elapsed()));
                }
                Notice::Event { path, .. } => return Err(format!("the bystander has no watch on {path}").into()),
                Notice::Ended => {}
            }
        }

        probe.session.flush(&mut self.connector);
        Ok(())
    }

    /// The p99 since the previous call. An unanswered request counts with its wait so far.
    fn take_p99_us(&mut self, opcode: i32) -> u64 {
        let mut latencies = Vec::new();
        for probe in self.probes.iter_mut().filter(|probe| probe.opcode == opcode) {
            latencies.append(&mut probe.latencies);
            latencies.extend(probe.unanswered.iter().map(Instant::elapsed));
        }

        latencies.sort_unstable();
        latencies.get(latencies.len() * 99 / 100).map_or(0, |latency| latency.as_micros() as u64)
    }
}

impl Role for Bystander {
    const TICK: Duration = Duration::from_millis(5);

    fn tick(&mut self, due: Instant) -> Result<()> {
        let servers = self.connector.servers.len();
        let index = if (self.reads + self.writes).is_multiple_of(REQUESTS_PER_WRITE) {
            self.writes += 1;
            servers + self.writes % servers
        } else {
            self.reads += 1;
            self.reads % servers
        };

        let probe = &mut self.probes[index];
        probe.unanswered.push_back(due);
        probe.session.send(probe.opcode, probe.request.clone());

        (0..self.probes.len()).try_for_each(|index| self.drive(index, None))
    }

    fn ready(&mut self, event: &Event) -> Result<()> {
        self.drive(event.token().0, Some(event))
    }

    fn command(&mut self, words: &[&str]) -> Result<Report> {
        match words {
            ["status"] => {
                let busy = self.probes.iter().filter(|probe| probe.is_busy()).count();
                Ok([self.connector.report(), vec![("busy", busy as u64)]].concat())
            }
            ["p99"] => {
                Ok(vec![("read_us", self.take_p99_us(wire::GET_DATA)), ("write_us", self.take_p99_us(wire::SET_DATA))])
            }
            _ => Err(format!("unknown command {words:?}").into()),
        }
    }
}
