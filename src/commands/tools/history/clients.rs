//! Finds the client behind a transaction, in the members' records of clients. Must not depend on the ensemble's commands.

use std::collections::BTreeMap;

use compact_str::CompactString;

use crate::commands::connect::ConnectArgs;
use crate::commands::tools::in_use::server_of;
use crate::commands::tools::output::{Failure, print_diagnostic};
use crate::disk::{Dirs, folder_of};
use crate::survey::{PastClient, session_id};
use crate::wire::proto::txn::TxnHeader;

/// Visits the entries of all members, and returns a note for each that is left out. It starts from this process, if one
/// is given.
pub(crate) type AskMembers = fn(&ConnectArgs, Option<u32>, &mut dyn FnMut(PastClient)) -> Result<Vec<String>, Failure>;

/// What is shown of a [`PastClient`]. Each member's record can have over 100,000.
pub(super) struct Client {
    pub address: CompactString,
    pub identity: CompactString,
}

/// By session, and by the zxid after which an entry applies.
#[derive(Default)]
pub(super) struct Clients(BTreeMap<(i64, i64), Client>);

impl Clients {
    /// Asks no server unless one is named, or these directories have a record. A failure only costs names.
    pub(super) fn load(dirs: &Dirs, connection: &ConnectArgs, ask_members: AskMembers) -> Clients {
        let data_dir = folder_of(&dirs.snapshots);
        if !connection.has_server() && !PastClient::files(&data_dir).iter().any(|file| file.exists()) {
            return Clients::default();
        }

        let pid = if connection.has_server() { None } else { server_of(dirs) };
        let mut clients = Clients::default();
        let mut notes = ask_members(connection, pid, &mut |entry| clients.add(entry))
            .unwrap_or_else(|failure| vec![format!("the members cannot be asked: {}", failure.text)]);
        if let Err(why) = PastClient::read(&data_dir, |entry| clients.add(entry)) {
            notes.push(why);
        }

        notes.iter().for_each(|note| print_diagnostic(&format!("note: some clients may be missing: {note}")));
        clients
    }

    fn add(&mut self, entry: PastClient) {
        let Ok(session) = session_id(&entry.session) else { return };
        let client = Client { address: entry.address.into(), identity: entry.identity.into() };
        self.0.insert((session, entry.after_zxid), client);
    }

    /// The last connection on which the session had begun to write.
    pub(super) fn of(&self, header: &TxnHeader) -> Option<&Client> {
        let earlier = (header.client_id, i64::MIN)..(header.client_id, header.zxid);
        self.0.range(earlier).next_back().map(|(_, entry)| entry)
    }
}
