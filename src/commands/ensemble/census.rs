//! Collects the sessions of all members whose admin servers can list them.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::admin::{control_url, send, send_as};
use super::{Failure, Target, invalid, refused};
use crate::commands::http::AdminUrl;
use crate::os::local_socket::Process;
use crate::survey::{Session, SessionListing, Status};

/// Admin servers that the members do not report, or not as they are reached.
#[derive(Debug, Default, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct AdminArgs {
    /// A member's admin server, if it is not reached at the port that it reports. May be repeated; a standalone server
    /// has the id 0
    #[arg(long, value_name = "ID=[https://]HOST:PORT", value_parser = member_and_url)]
    admin: Vec<(i64, AdminUrl)>,
    /// Start from this server process on this host, as root or as its user. It needs no admin port and no password
    #[arg(long, conflicts_with = "server")]
    pid: Option<u32>,
}

impl AdminArgs {
    pub(super) fn starting_from(pid: Option<u32>) -> Self {
        AdminArgs { admin: Vec::new(), pid }
    }
}

fn member_and_url(text: &str) -> Result<(i64, AdminUrl), String> {
    let parsed = text.split_once('=').and_then(|(id, url)| Some((id.parse().ok()?, AdminUrl::parse(url))));
    parsed.ok_or_else(|| "expected a member's id and its admin server, such as 1=localhost:8080".into())
}

pub(super) struct Census<'a> {
    pub target: &'a Target,
    pub status: Status,
    /// The members that have answered every request.
    pub urls: BTreeMap<i64, AdminUrl>,
    /// Why each other member is left out.
    pub left_out: BTreeMap<i64, String>,
    pub sessions: BTreeMap<String, Session>,
    /// The members that block each client.
    pub blocked: BTreeMap<String, BTreeSet<i64>>,
}

impl<'a> Census<'a> {
    /// Finds the members. It has no sessions yet.
    pub(super) fn new(target: &'a Target, args: &AdminArgs) -> Result<Self, Failure> {
        let mut urls = BTreeMap::from_iter(args.admin.clone());
        let status = match args.pid.map(|pid| AdminUrl::of_process(Process { pid, namespace: None })) {
            Some(url) => {
                let seed = target.seed_at(&url)?;
                urls.insert(seed.report.id.unwrap_or(0), url.clone());
                target.status_from(seed, &url)?
            }
            None => target.admin_status(&args.admin)?,
        };
        if let Some((id, _)) = args.admin.iter().find(|(id, _)| status.members.iter().all(|member| member.id != *id)) {
            return Err(invalid(format!("--admin: server.{id} is not a member")));
        }

        let mut left_out = BTreeMap::new();
        for member in Vec::from_iter(status.members.iter().filter(|member| !urls.contains_key(&member.id))) {
            match control_url(member, target) {
                Ok(url) => _ = urls.insert(member.id, url),
                Err(why) => _ = left_out.insert(member.id, why.replace("--admin ", &format!("--admin {}=", member.id))),
            }
        }
        Ok(Census { target, status, urls, left_out, sessions: BTreeMap::new(), blocked: BTreeMap::new() })
    }

    pub(super) fn send(&self, member: i64, method: &str, command: &str) -> Result<Value, Failure> {
        let url = self.urls.get(&member).ok_or_else(|| refused(self.notes().join("; ")))?;
        send(self.target, url, method, command)
    }

    /// Runs a command on one member after the other, and leaves out those on which it fails. Fails if none remains.
    /// `take` gets each member's id and response before the next member is asked, because responses can be large.
    pub(super) fn ask_each<T: DeserializeOwned>(
        &mut self,
        method: &str,
        command: &str,
        mut take: impl FnMut(i64, T),
    ) -> Result<(), Failure> {
        for (member, url) in self.urls.clone() {
            match send_as(self.target, &url, method, command) {
                Ok(response) => take(member, response),
                Err(failure) => {
                    self.urls.remove(&member);
                    self.left_out.insert(member, failure.text);
                }
            }
        }
        if self.urls.is_empty() { Err(refused(self.notes().join("; "))) } else { Ok(()) }
    }

    /// Like [`Census::ask_each`], for small responses.
    pub(super) fn send_to_all(&mut self, method: &str, command: &str) -> Result<Vec<Value>, Failure> {
        let mut responses = Vec::new();
        self.ask_each(method, command, |_, fields| responses.push(fields))?;
        Ok(responses)
    }

    /// Adds the sessions that the admin command `sessions` lists with this query.
    pub(super) fn count(&mut self, query: &str) -> Result<(), Failure> {
        let mut sessions = std::mem::take(&mut self.sessions);
        let mut blocked = std::mem::take(&mut self.blocked);

        let result = self.ask_each("GET", &format!("sessions{query}"), |member, listing: SessionListing| {
            for client in listing.blocked {
                blocked.entry(client).or_default().insert(member);
            }

            // A member may still have the connection that a client has left.
            let rank = |session: &Session| (session.member.is_none(), session.connected_ms);
            for session in listing.sessions {
                if sessions.get(&session.id).is_none_or(|known| rank(&session) < rank(known)) {
                    sessions.insert(session.id.clone(), session);
                }
            }
        });

        self.sessions = sessions;
        self.blocked = blocked;
        result
    }

    /// Finds a session to act on.
    pub(super) fn locate(&mut self, id: &str) -> Result<Session, Failure> {
        self.sessions.clear();
        self.count(&format!("?id={id}"))?;
        self.sessions.get(id).cloned().ok_or_else(|| self.refusal(format!("there is no session {id}")))
    }

    /// A refusal that the members which are left out may explain.
    pub(super) fn refusal(&self, why: String) -> Failure {
        refused([vec![why], self.notes()].concat().join("; "))
    }

    /// The members that can be asked: the leader first, then the healthy ones.
    pub(super) fn best_first(&self) -> Vec<i64> {
        let mut members = Vec::from_iter(self.urls.keys().copied());
        members.sort_by_key(|id| (self.status.leader != Some(*id), !self.status.is_healthy(*id)));
        members
    }

    pub(super) fn notes(&self) -> Vec<String> {
        self.left_out.iter().map(|(id, why)| format!("server.{id} is left out: {why}")).collect()
    }
}
