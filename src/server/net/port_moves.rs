//! Moves the client ports when a reconfiguration changes this server's `server.N` line. Must not open a socket.

use crate::config::{ClientAddress, Config, Ensemble, Member};
use std::sync::mpsc::{Receiver, Sender, channel};

/// The addresses at which one port is to listen, in order. `None` closes it.
pub(in crate::server) type Moves = Receiver<Option<ClientAddress>>;

/// Notifies the threads of the plain and the secure port of their new addresses (`QuorumPeer.processReconfig`).
pub(in crate::server) struct PortMoves {
    me: Option<i64>,
    line: Option<Member>,
    /// `setup` has opened a secure port, and closes the plain one by taking it out of the line.
    is_adopted: bool,
    ports: [Sender<Option<ClientAddress>>; 2],
}

impl PortMoves {
    /// Also returns the receivers for the plain and the secure port.
    pub(crate) fn new(config: &Config) -> (PortMoves, [Moves; 2]) {
        let ((plain, plain_moves), (secure, secure_moves)) = (channel(), channel());
        let moves = PortMoves {
            me: config.more.my_id,
            line: config.own_line().cloned(),
            is_adopted: config.setup_stage.is_some(),
            ports: [plain, secure],
        };
        (moves, [plain_moves, secure_moves])
    }

    pub(crate) fn activate(&mut self, active: &Ensemble) {
        let Some(line) = self.me.and_then(|me| active.members.get(&me)) else { return };
        let before = self.line.replace(line.clone());
        let [plain, secure] = &self.ports;
        // As in ZooKeeper 3.9, a line without any client address leaves the plain port open.
        let names_a_port = line.client.is_some() || line.secure_client.is_some() || self.is_adopted;
        if names_a_port && line.client.as_ref() != before.as_ref().and_then(|before| before.client.as_ref()) {
            // Cannot fail: the plain port's thread outlives this sender.
            let _ = plain.send(line.client.clone());
        }
        let address = line.secure_client.as_ref();
        if address != before.as_ref().and_then(|before| before.secure_client.as_ref())
            && secure.send(address.cloned()).is_err()
        {
            tracing::error!(
                "cannot open the secure client port of the new configuration; set ssl.keyStore.location and restart"
            );
        }
    }
}
