//! Decides whether the running ensemble is ready for a bundle with another stage, secret or certificate. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use crate::security::auth::confinement::{self, Access, Rule, Rules};
use crate::security::auth::ip_identity;
use crate::survey::{SecretsReport, Session};
use crate::wire::printable::escape;
use crate::wire::proto::acl::Id;

const CLIENTS_SHOWN: usize = 20;

/// Asks the ensemble that this host belongs to. An error says why the answer is not known.
pub(crate) trait Members {
    /// Succeeds if all members enforce their rules.
    fn enforcement(&self) -> Result<(), String>;
    /// `None` for a member that does not respond.
    fn stages(&self) -> Result<BTreeMap<i64, Option<u16>>, String>;
    fn secrets(&self) -> Result<BTreeMap<i64, SecretsReport>, String>;
    /// The connected clients of all members, and the rules that would allow the requests that they have observed.
    fn clients(&self) -> Result<(Vec<Session>, Vec<String>), String>;
}

/// A stage works only beside the one before and the one after it. A way back must stay open while members are down.
pub(super) fn check_stage(from: u16, to: u16, members: &dyn Members) -> Result<(), String> {
    let needs_all = to > from.max(1);
    let stages = match members.stages() {
        Err(why) if needs_all => return Err(format!("the members' stages are not known: {why}")),
        stages => stages.unwrap_or_default(),
    };

    for (id, stage) in stages {
        match stage {
            None if needs_all => return Err(format!("server.{id} does not respond. Start it first")),
            Some(stage) if stage.abs_diff(to) > 1 => {
                let next = if stage < to { stage + 1 } else { stage - 1 };
                return Err(format!(
                    "server.{id} runs stage {stage}, and this bundle has stage {to}. First bring all members to stage {next}, \
                     and restart them"
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

/// `accepted` names the bundle's secrets, of which the first issues the passwords.
pub(super) fn check_secrets(accepted: &[String], members: &dyn Members) -> Result<(), String> {
    for (id, running) in members.secrets().unwrap_or_default() {
        let flaw = if !running.accepted.contains(&accepted[0]) {
            "does not accept the new session secret yet"
        } else if running.in_use().any(|name| !accepted.contains(name)) {
            "issues passwords from the old session secret, or has clients with such passwords"
        } else {
            continue;
        };
        return Err(format!(
            "server.{id} {flaw}, so clients would lose their sessions. Finish the step before this one"
        ));
    }
    Ok(())
}

/// What the last stage demands of a client.
pub(super) struct Demands<'a> {
    /// The one client port that stays open, if the others close.
    pub only_port: Option<u16>,
    pub rules: &'a str,
    /// The SASL user of the commands on the members' hosts, which find the right port by themselves.
    pub administrator: &'a str,
}

/// The listing of sessions has the user of a digest login, without its hash.
fn without_hash(mut rule: Rule) -> Rule {
    if rule.identity.scheme == "digest" {
        rule.identity = Id::new("digest", rule.identity.id.split(':').next().unwrap_or_default());
    }
    rule
}

pub(super) fn check_clients(demands: &Demands<'_>, members: &dyn Members) -> Result<(), String> {
    let (sessions, observed) =
        members.clients().map_err(|why| format!("the connected clients are not known: {why}"))?;
    let parse = |text: &str| Vec::from_iter(confinement::parse(text).into_iter().flatten().map(without_hash));
    let rules = parse(demands.rules);
    let observed = Vec::from_iter(observed.iter().flat_map(|line| parse(line)));

    let judge = Judge { demands, indexed: Rules::new(&rules), rules, observed };
    let advice = "Give each its files from oxkeeper setup application, or a line in the directory's confinement.rules";
    name_clients("stage 3 would cut off", sessions.iter().filter_map(|session| judge.harm(session)), advice)
}

/// Before the client port first presents a certificate of the outside CA. Only the clients with files from `setup` are known
/// to trust that CA, and the others would fail at their next connection.
pub(super) fn check_trust(subjects: &[String], administrator: &str, members: &dyn Members) -> Result<(), String> {
    let is_known = |name: &String| match name.split_once(':') {
        Some(("x509", subject)) => subjects.iter().any(|known| known == subject),
        Some(("sasl", user)) => user == administrator,
        other => matches!(other, Some(("super" | "reader", _))),
    };

    let (sessions, _) = members.clients().unwrap_or_default();
    let unknown = sessions.iter().filter(|it| it.tls == Some(true) && !it.identities.iter().any(is_known));
    let what = "the client port gets a certificate of the outside CA, which could cut off";
    name_clients(what, unknown.map(name_of), "They have no files from setup, so first let them trust that CA")
}

fn address_of(session: &Session) -> Option<IpAddr> {
    Some(session.address.as_ref()?.parse::<SocketAddr>().ok()?.ip())
}

fn name_of(session: &Session) -> String {
    let host = address_of(session).map(|it| it.to_string()).or(session.address.clone()).unwrap_or_default();
    let login = if session.identities.is_empty() { "no login".into() } else { session.identities.join(", ") };
    format!("{host} ({login})")
}

/// Fails if there are any.
fn name_clients(what: &str, clients: impl Iterator<Item = String>, advice: &str) -> Result<(), String> {
    let clients = BTreeSet::from_iter(clients);
    let mut lines = String::from_iter(clients.iter().take(CLIENTS_SHOWN).map(|line| format!("\n  {}", escape(line))));
    if clients.len() > CLIENTS_SHOWN {
        lines += &format!("\n  and {} more; oxkeeper session lists all clients", clients.len() - CLIENTS_SHOWN);
    }
    if clients.is_empty() { Ok(()) } else { Err(format!("{what} these clients:{lines}\n{advice}")) }
}

struct Judge<'a> {
    demands: &'a Demands<'a>,
    rules: Vec<Rule>,
    indexed: Rules,
    observed: Vec<Rule>,
}

impl Judge<'_> {
    /// Names the client, and says how it would be cut off.
    fn harm(&self, session: &Session) -> Option<String> {
        let logins = session.identities.iter().filter_map(|name| name.split_once(':'));
        let logins = Vec::from_iter(logins.map(|(scheme, id)| Id::new(scheme, id)));
        if session.address.is_none() || logins.contains(&Id::new("sasl", self.demands.administrator)) {
            return None;
        }

        let harm = match session.port.filter(|port| self.demands.only_port.is_some_and(|only| only != *port)) {
            Some(port) => format!("uses port {port}"),
            None => self.refusal(&logins, address_of(session).map(ip_identity))?,
        };
        Some(format!("{} {harm}", name_of(session)))
    }

    fn refusal(&self, logins: &[Id], address: Option<Id>) -> Option<String> {
        let scope = self.indexed.scope_of(&Vec::from_iter(logins.iter().cloned().chain(address.clone())))?;
        if !self.rules.iter().any(|rule| scope.covers(Access::Read, rule.subtree.as_bytes())) {
            return Some("has no subtree".into());
        }

        // A member lists a request under the client's address only if that client has no login.
        let is_own = |id: &Id| if logins.is_empty() { address.as_ref() == Some(id) } else { logins.contains(id) };
        let mut own = self.observed.iter().filter(|it| is_own(&it.identity));
        let foreign = own.find(|it| !scope.covers(it.access, it.subtree.as_bytes()))?;
        Some(format!("has used {}, outside its subtrees", foreign.subtree))
    }
}
