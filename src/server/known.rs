//! The configurations of an ensemble as the threads of a member share them: who votes, where members are, and what becomes
//! of this server when another configuration comes into force. The files are kept in `membership`.

use super::ServerError;
use crate::config::{Config, Ensemble, Member};
use crate::consensus::membership::startup::{self, Refusal};
use crate::consensus::membership::{Activated, Membership, parse};
use crate::consensus::zab::{self, Pending, ServerId};
use crate::state::tree::Tree;
use crate::store::{Dirs, RealDisk, StoreError};
use crate::wire::proto::{Zxid, path};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// What is called when a configuration comes into force.
type Listening = Box<dyn Fn(&Ensemble, Option<&Ensemble>, &Activated) + Send + Sync>;

/// The configuration to run with, given the recovered tree: see [`startup`].
pub fn effective_config(config: &Config, dirs: &Dirs, tree: &Tree) -> Result<Config, ServerError> {
    let node = tree.get(path::CONFIG).and_then(|node| node.data());
    startup::effective_config(&RealDisk, config, dirs, node).map_err(|refusal| match refusal {
        Refusal::Store(error) => error.into(),
        refusal => ServerError::Unsupported(refusal.to_string()),
    })
}

/// Both configurations, and who wants to hear of changes.
pub struct Known {
    me: ServerId,
    /// Where this server's own quorum ports are while no configuration lists it: who joins serves observers before.
    own_ports: Vec<(String, u16)>,
    standalone: bool,
    multi_address: bool,
    reconfig: bool,
    membership: Mutex<Membership<RealDisk>>,
    listening: Mutex<Vec<Listening>>,
}

impl Known {
    /// As the configuration file has them.
    pub fn new(config: &Config, me: ServerId) -> Result<Self, StoreError> {
        let membership = Membership::new(RealDisk, config, me);
        if config.dynamic_config_file.is_none() {
            membership.back_up()?;
        }
        membership.start()?;
        Ok(Known {
            me,
            own_ports: config.more.ensemble.members.get(&me).map(ports_of).unwrap_or_default(),
            standalone: config.standalone_enabled,
            multi_address: config.multi_address_enabled,
            reconfig: config.reconfig_enabled,
            membership: Mutex::new(membership),
            listening: Mutex::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Membership<RealDisk>> {
        self.membership.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has somebody called with the active configuration, the proposed one while there is one, and what has changed.
    pub fn listen(&self, listening: Listening) {
        self.listening.lock().unwrap_or_else(PoisonError::into_inner).push(listening);
    }

    fn tell(&self, activated: &Activated) {
        let (active, next) = {
            let membership = self.lock();
            (membership.active().clone(), membership.is_pending().then(|| membership.last_seen().clone()))
        };
        for listening in &*self.listening.lock().unwrap_or_else(PoisonError::into_inner) {
            listening(&active, next.as_ref(), activated);
        }
    }

    /// The active configuration.
    pub fn active(&self) -> Ensemble {
        self.lock().active().clone()
    }

    /// What a leader judges reconfigurations by.
    pub fn configurations(&self) -> crate::state::engine::Configurations {
        let membership = self.lock();
        crate::state::engine::Configurations {
            active: membership.active().clone(),
            last_seen: membership.last_seen().clone(),
            synced: [self.me].into(),
            standalone: self.standalone,
            multi_address: self.multi_address,
        }
    }

    /// Whether this server has no vote by the will of the configuration.
    pub fn observes(&self) -> bool {
        self.lock().observes()
    }

    /// Writes the active configuration into its node: of a tree that was read from files, or that another server has
    /// made and that knows its own. One that the log holds and that is not in force yet stays, for elections and whoever gets a copy.
    pub fn put_into(&self, tree: &mut Tree, wall_ms: i64) {
        let membership = self.lock();
        if tree.get(path::CONFIG).is_some_and(|node| membership.awaits(node.stat.mzxid)) {
            return;
        }
        tree.set_config(&membership.active().to_string(), membership.active().version, wall_ms);
    }

    /// Whether members may be changed while running.
    pub fn reconfigures(&self) -> bool {
        self.reconfig
    }

    /// The version of the active configuration.
    pub fn version(&self) -> i64 {
        self.lock().active().version
    }

    /// Where the quorum ports of a member are, by either configuration.
    pub fn quorum_ports(&self, id: ServerId) -> Vec<(String, u16)> {
        let membership = self.lock();
        let mut ports = Vec::new();
        for member in
            [membership.active(), membership.last_seen()].into_iter().filter_map(|known| known.members.get(&id))
        {
            for port in ports_of(member) {
                if !ports.contains(&port) {
                    ports.push(port);
                }
            }
        }
        if ports.is_empty() && id == self.me { self.own_ports.clone() } else { ports }
    }

    /// Whether the active or the proposed configuration lists this server id.
    pub fn lists(&self, id: ServerId) -> bool {
        let membership = self.lock();
        membership.active().members.contains_key(&id) || membership.last_seen().members.contains_key(&id)
    }

    /// Where members are, by the active configuration.
    pub fn hosts(&self) -> Vec<String> {
        let membership = self.lock();
        let addresses = membership.active().members.values().flat_map(|member| &member.addresses);
        addresses.map(|at| at.host.as_str().to_owned()).collect()
    }

    /// What a term as leader begins with.
    pub fn term(&self) -> (zab::Membership, Pending) {
        self.lock().term()
    }

    /// The proposed configuration as Zab wants it.
    pub fn proposed(&self) -> zab::Membership {
        self.lock().proposed()
    }

    /// A configuration is proposed: on disk when this returns.
    pub fn propose(&self, text: &[u8]) -> Result<(), StoreError> {
        if !self.reconfig {
            return Ok(());
        }
        match parse(text) {
            Ok(next) => self.hear(|membership| membership.propose(next))?,
            Err(flaw) => tracing::error!(%flaw, "cannot parse the proposed configuration; ignoring it"),
        }
        Ok(())
    }

    /// An election begins, with this last transaction and this configuration in the tree: see [`Membership::forget_lost`].
    pub fn forget_lost(&self, last: Zxid, made: Option<&[u8]>) -> Result<(), StoreError> {
        self.hear(|membership| membership.forget_lost(last.0, made))
    }

    /// A copy of everything may hold a reconfiguration that this server has not heard of.
    pub fn copied(&self, tree: &Tree) -> Result<(), StoreError> {
        let text = tree.get(path::CONFIG).and_then(|node| node.data());
        self.hear(|membership| membership.copied(text))
    }

    /// Something may have been proposed. Those who talk to the others hear of it when it was news.
    fn hear(&self, note: impl FnOnce(&mut Membership<RealDisk>) -> Result<(), StoreError>) -> Result<(), StoreError> {
        let (before, after) = {
            let mut membership = self.lock();
            let before = membership.last_seen().version;
            note(&mut membership)?;
            (before, membership.last_seen().version)
        };
        if before != after {
            self.tell(&Activated::NOTHING);
        }
        Ok(())
    }

    /// A configuration is in force: on disk when this returns. `leader` leads at the moment.
    pub fn activate(&self, text: &[u8], leader: ServerId) -> Result<Activated, StoreError> {
        let next = match parse(text) {
            Ok(next) => next,
            Err(flaw) => {
                tracing::error!(%flaw, "cannot parse the committed configuration; this server keeps its previous one");
                return Ok(Activated::NOTHING);
            }
        };
        self.take_up(next, leader)
    }

    /// The same, for one that is read already.
    pub fn take_up(&self, next: Ensemble, leader: ServerId) -> Result<Activated, StoreError> {
        let before = self.version();
        let activated = self.lock().activate(next, Some(leader))?;
        let version = self.version();
        if version > before {
            tracing::info!(
                version = format_args!("{version:x}"),
                members_changed = activated.differs,
                "new configuration is active"
            );
            self.tell(&activated);
        }
        Ok(activated)
    }
}

fn ports_of(member: &Member) -> Vec<(String, u16)> {
    member.addresses.iter().map(|at| (at.host.as_str().to_owned(), at.quorum_port)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SystemProperties;

    /// It takes up what the others know as soon as it follows, and observers may come to it then.
    #[test]
    fn who_is_not_listed_yet_knows_its_own_ports() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("zoo.cfg");
        let line = |id| format!("server.{id}=h{id}:2888:3888:participant;2181\n");
        let text = format!(
            "dataDir={}\ninitLimit=9\nsyncLimit=9\nreconfigEnabled=true\n{}{}",
            folder.path().display(),
            line(1),
            line(3)
        );
        std::fs::write(&file, &text).unwrap();
        std::fs::write(folder.path().join("myid"), "3").unwrap();
        std::fs::create_dir(folder.path().join("version-2")).unwrap();
        let config = Config::parse(text.as_bytes(), &file, &SystemProperties::default()).unwrap();
        let known = Known::new(&config, 3).unwrap();
        known.activate(format!("{}version=7", line(1)).as_bytes(), 1).unwrap();
        assert_eq!([1, 2, 3].map(|id| known.quorum_ports(id).len()), [1, 0, 1]);
    }
}
