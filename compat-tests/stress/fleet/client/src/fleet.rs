//! The instances of one process, and the commands that the benchmark gives them.

use crate::event_loop::{Report, Role};
use crate::instance::{Application, Instance};
use crate::session::{Connector, Session};
use crate::{Result, wire, znodes};
use mio::{Token, event::Event};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::time::{Duration, Instant};

/// How many instances start for the first time at once. Reconnections have no limit.
const STARTING_MAX: usize = 100;
/// A cold JVM does not finish many handshakes within the connect timeout, and then falls ever further behind.
const STARTING_WITH_TLS_MAX: usize = 12;
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);
const INSTANCES_PER_ADDRESS: usize = 16;

pub struct Fleet {
    connector: Connector,
    application: Application,
    unstarted: Range<usize>,
    /// The indexes of the instances that have yet to register and set their watches for the first time.
    starting: Vec<usize>,
    instances: Vec<Instance>,
    /// A dense copy of the sessions' deadlines, which is cheap to scan.
    deadlines: Vec<Instant>,
}

impl Fleet {
    pub fn new(connector: Connector, ids: Range<usize>, shared_watches: usize, own_watches: usize) -> Self {
        let paths: Vec<_> = (0..shared_watches).map(znodes::shared_path).collect();
        let shared_watches = wire::watch_batches([&paths, &[], &[]]);
        let application = Application { shared_watches, own_watches, ..Application::default() };
        Self {
            connector,
            application,
            unstarted: ids,
            starting: Vec::new(),
            instances: Vec::new(),
            deadlines: Vec::new(),
        }
    }

    fn drive(&mut self, index: usize, event: Option<&Event>) -> Result<()> {
        let instance = &mut self.instances[index];
        for notice in instance.session.poll(event, &mut self.connector)? {
            instance.handle(notice, &mut self.application)?;
        }

        instance.proceed(&mut self.application);
        instance.session.flush(&mut self.connector);
        self.deadlines[index] = instance.session.deadline();
        Ok(())
    }

    fn update_all(&mut self, update: impl Fn(&mut Instance)) -> Result<()> {
        for index in 0..self.instances.len() {
            update(&mut self.instances[index]);
            self.drive(index, None)?;
        }
        Ok(())
    }

    fn count(&self, condition: impl Fn(&Instance) -> bool) -> u64 {
        self.instances.iter().filter(|instance| condition(instance)).count() as u64
    }

    fn status(&self) -> Report {
        let mut report = self.connector.report();
        report.extend([
            ("busy", self.unstarted.len() as u64 + self.count(|instance| !instance.session.is_idle())),
            ("unnotified", self.count(|instance| instance.awaits_change)),
            ("lists", self.application.lists),
            ("list_bytes", self.application.list_bytes),
        ]);
        report
    }

    /// Counts the instances whose last list has another size, or is older than `zxid`.
    fn stale(&self, children: usize, zxid: u64) -> u64 {
        self.count(|instance| instance.list.as_ref().is_some_and(|list| list.children != children || list.zxid < zxid))
    }
}

impl Role for Fleet {
    const TICK: Duration = Duration::from_millis(25);

    fn tick(&mut self, due: Instant) -> Result<()> {
        self.starting.retain(|&index| !self.instances[index].session.is_idle());
        let starting_max = if self.connector.tls.is_some() { STARTING_WITH_TLS_MAX } else { STARTING_MAX };
        for id in self.unstarted.by_ref().take(starting_max - self.starting.len()) {
            let source = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + (id / INSTANCES_PER_ADDRESS) as u32);
            let session = Session::new(Token(self.instances.len()), source, &self.connector);
            self.starting.push(self.instances.len());
            self.instances.push(Instance::new(id, session));
            self.deadlines.push(due);
        }

        for index in 0..self.deadlines.len() {
            if self.deadlines[index] <= due {
                self.drive(index, None)?;
            }
        }
        Ok(())
    }

    fn ready(&mut self, event: &Event) -> Result<()> {
        self.drive(event.token().0, Some(event))
    }

    fn command(&mut self, words: &[&str]) -> Result<Report> {
        match *words {
            ["status"] => return Ok(self.status()),
            ["last-registration"] => return Ok(vec![("zxid", self.application.registration_zxid)]),
            ["stale", children, zxid] => return Ok(vec![("stale", self.stale(children.parse()?, zxid.parse()?))]),
            ["list", read_delay_s] => {
                self.update_all(|instance| instance.tasks.list = true)?;
                std::thread::sleep(Duration::try_from_secs_f64(read_delay_s.parse()?)?);
            }
            ["consumers", count] => {
                let count: usize = count.parse()?;
                self.update_all(|instance| {
                    instance.is_consumer = instance.id < count;
                    instance.tasks.list = instance.is_consumer;
                    instance.list = None;
                })?;
            }
            ["expect", path, value] => {
                self.application.changed_path = path.to_owned();
                self.application.changed_value = value.to_owned();
                self.update_all(|instance| instance.awaits_change = true)?;
            }
            ["restart", id] => {
                if let Ok(index) = self.instances.binary_search_by_key(&id.parse()?, |instance| instance.id) {
                    self.instances[index].tasks.restart = true;
                    self.drive(index, None)?;
                }
            }
            _ => return Err(format!("unknown command {words:?}").into()),
        }
        Ok(Report::new())
    }
}
