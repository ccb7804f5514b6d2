//! Decides whether the running ensemble is ready for a bundle that begins a stage, or a step of a rotation. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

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
    let harmed = BTreeSet::from_iter(sessions.iter().filter_map(|session| judge.harm(session)));
    if harmed.is_empty() {
        return Ok(());
    }

    let mut lines = String::from_iter(harmed.iter().take(CLIENTS_SHOWN).map(|line| format!("\n  {}", escape(line))));
    if harmed.len() > CLIENTS_SHOWN {
        lines += &format!("\n  and {} more; oxkeeper session lists all clients", harmed.len() - CLIENTS_SHOWN);
    }
    Err(format!("stage 3 would cut off these clients:{lines}\nGive each its files from oxkeeper setup application"))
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
        let address = session.address.as_ref()?.parse::<SocketAddr>().ok().map(|at| at.ip());
        let logins = session.identities.iter().filter_map(|name| name.split_once(':'));
        let logins = Vec::from_iter(logins.map(|(scheme, id)| Id::new(scheme, id)));
        if logins.contains(&Id::new("sasl", self.demands.administrator)) {
            return None;
        }

        let harm = match session.port.filter(|port| self.demands.only_port.is_some_and(|only| only != *port)) {
            Some(port) => format!("uses port {port}"),
            None => self.refusal(&logins, address.map(ip_identity))?,
        };
        let host = address.map_or_else(|| session.address.clone().unwrap_or_default(), |it| it.to_string());
        let login = if logins.is_empty() { "no login".into() } else { session.identities.join(", ") };
        Some(format!("{host} ({login}) {harm}"))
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
