//! One instance of an application. It registers with an ephemeral, watches the configuration, and lists the other
//! instances when asked to. It repeats a request whose connection was lost, and registers again after an expiry.

use crate::session::{Notice, Reply, Session};
use crate::wire::{self, Bytes, Reader};
use crate::{Result, znodes};

/// One list in this many is read in full, to check its names.
const LISTS_PER_FULL_CHECK: u64 = 500;

/// What the instances of a process share.
#[derive(Default)]
pub struct Application {
    pub shared_watches: Vec<Bytes>,
    pub own_watches: usize,
    /// The shared znode that the benchmark changes, and its new value.
    pub changed_path: String,
    pub changed_value: String,
    pub registration_zxid: u64,
    pub lists_requested: u64,
    pub lists: u64,
    pub list_bytes: u64,
}

pub struct List {
    pub children: usize,
    pub zxid: u64,
}

/// The requests that an instance has yet to complete.
#[derive(Default)]
pub struct Tasks {
    pub restart: bool,
    pub list: bool,
    register: bool,
    set_watches: bool,
    read_change: bool,
}

pub struct Instance {
    pub id: usize,
    pub session: Session,
    pub tasks: Tasks,
    /// A consumer lists the parent again at each event.
    pub is_consumer: bool,
    pub awaits_change: bool,
    pub list: Option<List>,
    watches_parent: bool,
    starts: usize,
}

impl Instance {
    pub fn new(id: usize, session: Session) -> Self {
        let tasks = Tasks { register: true, ..Tasks::default() };
        Self {
            id,
            session,
            tasks,
            is_consumer: false,
            awaits_change: false,
            list: None,
            watches_parent: false,
            starts: 0,
        }
    }

    fn name(&self) -> String {
        znodes::instance_name(self.id, self.starts)
    }

    /// Sends the next request once the previous one is answered.
    pub fn proceed(&mut self, application: &mut Application) {
        if !self.session.is_idle() {
            return;
        }

        if self.tasks.register {
            let path = format!("{}/{}", znodes::PARENT, self.name());
            return self.session.send(wire::CREATE, wire::create_ephemeral(&path, &znodes::VALUE));
        }
        if self.tasks.set_watches {
            self.set_watches(application);
        }

        if self.tasks.restart {
            self.session.send(wire::CLOSE_SESSION, Bytes::default());
        } else if self.tasks.read_change {
            self.session.send(wire::GET_DATA, wire::read(&application.changed_path, true));
        } else if self.tasks.list {
            if application.lists_requested.is_multiple_of(LISTS_PER_FULL_CHECK) {
                self.session.keep_next_large_reply();
            }
            application.lists_requested += 1;
            self.session.send(wire::GET_CHILDREN, wire::read(znodes::PARENT, self.is_consumer));
        }
    }

    /// A new session sets its watches in this way too, because millions of reads would take most of a run.
    fn set_watches(&mut self, application: &Application) {
        let own: Vec<_> = (0..application.own_watches).map(|index| znodes::own_path(self.id, index)).collect();
        let parent = self.watches_parent.then(|| znodes::PARENT.to_owned());
        let others = wire::watch_batches([&[], &own, parent.as_slice()]);

        for batch in application.shared_watches.iter().chain(&others) {
            self.session.send(wire::SET_WATCHES, batch.clone());
        }
        self.tasks.set_watches = false;
    }

    pub fn handle(&mut self, notice: Notice, application: &mut Application) -> Result<()> {
        match notice {
            Notice::Connected => self.tasks.set_watches = true,
            Notice::Ended => {
                let list = self.tasks.list || self.is_consumer;
                self.tasks = Tasks { register: true, list, read_change: self.awaits_change, ..Tasks::default() };
                self.watches_parent = false;
                self.starts += 1;
            }
            Notice::Event { kind: wire::DATA_CHANGED, path }
                if self.awaits_change && path == application.changed_path =>
            {
                self.tasks.read_change = true;
            }
            Notice::Event { kind: wire::CHILDREN_CHANGED, path } if self.watches_parent && path == znodes::PARENT => {
                self.watches_parent = false;
                self.tasks.list |= self.is_consumer;
            }
            Notice::Event { kind, path } => return Err(format!("unexpected event of type {kind} for {path}").into()),
            Notice::Reply(reply) => self.complete(&reply, application)?,
        }
        Ok(())
    }

    fn complete(&mut self, reply: &Reply, application: &mut Application) -> Result<()> {
        match reply.opcode {
            wire::CREATE => {
                self.tasks.register = false;
                application.registration_zxid = application.registration_zxid.max(reply.zxid);
            }
            wire::GET_DATA => {
                self.tasks.read_change = false;
                self.awaits_change = Reader(reply.body()).string()? != application.changed_value;
            }
            wire::GET_CHILDREN => {
                let children = znodes::check_list(reply.body(), reply.body_length(), || self.name())?;
                self.list = Some(List { children, zxid: reply.zxid });
                self.tasks.list = false;
                self.watches_parent |= self.is_consumer;

                application.lists += 1;
                application.list_bytes += reply.body_length() as u64;
            }
            _ => {}
        }
        Ok(())
    }
}
