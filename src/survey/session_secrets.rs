//! Compares the members' session secrets (`session.secretFile`) by their fingerprints. No I/O.
//!
//! The files differ during every rotation. That is a fault only if a member refuses a password that a client can have.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::report::Report;
use super::status::{Health, Status, servers};
use crate::wire::printable::escape;
use crate::wire::proto::session::NO_SECRET;

/// The session secrets of one server. Each is named by its fingerprint, or by [`NO_SECRET`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SecretsReport {
    /// The first one issues the passwords. Empty if the server does not tell.
    pub accepted: Vec<String>,
    /// The numbers of connected clients that have a password of another secret than the first.
    pub still_held: BTreeMap<String, usize>,
}

impl SecretsReport {
    /// Those of a server without `session.secretFile`.
    pub(crate) fn stock() -> SecretsReport {
        SecretsReport { accepted: vec![NO_SECRET.into()], still_held: BTreeMap::new() }
    }

    /// `None` if the server's secrets are not known.
    pub(crate) fn of(report: &Report) -> Option<SecretsReport> {
        let secrets = report.session_secrets.clone().unwrap_or_else(SecretsReport::stock);
        (!report.implementation.is_empty() && !secrets.accepted.is_empty()).then_some(secrets)
    }

    /// The secrets of the passwords that this server's clients get or have.
    pub(crate) fn in_use(&self) -> impl Iterator<Item = &String> {
        self.accepted.iter().take(1).chain(self.still_held.keys())
    }

    fn has_secret(&self) -> bool {
        self.accepted.iter().chain(self.still_held.keys()).any(|name| name != NO_SECRET)
    }
}

impl Status {
    /// Adds the warnings about session secrets. The ensemble is degraded if a client could lose its session.
    pub(super) fn with_secrets_compared(mut self) -> Status {
        let known = self.known_secrets();
        if !known.values().any(SecretsReport::has_secret) {
            return self;
        }

        let refusals = refusals(&known, None);
        if !refusals.is_empty() && self.health == Health::Healthy {
            self.health = Health::Degraded;
        }
        self.warnings.extend(refusals);

        for member in &self.members {
            let what = match member.implementation.as_deref() {
                Some("zookeeper") => {
                    "is Apache ZooKeeper, which can neither issue nor accept passwords from a session secret"
                }
                _ if member.is_synced && !known.contains_key(&member.id) => "has not reported its session secrets",
                _ => continue,
            };
            self.warnings.push(format!("server.{} {what}", member.id));
        }
        self
    }

    /// The ways in which a client could lose its session by reconnecting to another member.
    pub(crate) fn secret_conflicts(&self) -> Vec<String> {
        refusals(&self.known_secrets(), None)
    }

    /// The conflicts that a server with this id and these secrets would have with the other members.
    pub(crate) fn secret_conflicts_with(&self, id: i64, secrets: SecretsReport) -> Vec<String> {
        let mut known = self.known_secrets();
        known.insert(id, secrets);
        refusals(&known, Some(id))
    }

    /// Whether the secrets of any member are known.
    pub(crate) fn knows_secrets(&self) -> bool {
        !self.known_secrets().is_empty()
    }

    /// Says how far a change of the secrets has come. Empty if all members have the same single secret, or none.
    pub(crate) fn secret_notes(&self) -> Vec<String> {
        let mut groups = BTreeMap::<Vec<String>, Vec<i64>>::new();
        let mut still_held = BTreeMap::<String, usize>::new();
        for (id, secrets) in self.known_secrets() {
            groups.entry(secrets.accepted).or_default().push(id);
            for (name, clients) in secrets.still_held {
                let sum = still_held.entry(name).or_default();
                *sum = sum.saturating_add(clients);
            }
        }

        if groups.len() <= 1 && groups.keys().all(|names| names.len() == 1) && still_held.is_empty() {
            return Vec::new();
        }

        let members =
            groups.iter().map(|(names, ids)| format!("session secrets of {}: {}", servers(ids), names.join(", ")));
        let clients = still_held
            .iter()
            .map(|(name, clients)| format!("connected clients that still have a password of {name}: {clients}"));
        members.chain(clients).map(|note| escape(&note).into_owned()).collect()
    }

    /// Another member that would refuse the password of a client that is connected to this member.
    pub(super) fn refuser_of_clients(&self, id: i64) -> Option<i64> {
        let member = self.member(id).ok()?;
        if !member.is_synced || member.clients == Some(0) {
            return None;
        }

        let mut others = self.known_secrets();
        let own = others.remove(&id)?;
        let refuses = |other: &SecretsReport| own.in_use().any(|name| !other.accepted.contains(name));
        others.into_iter().find(|(_, other)| refuses(other)).map(|(other, _)| other)
    }

    pub(crate) fn known_secrets(&self) -> BTreeMap<i64, SecretsReport> {
        self.members
            .iter()
            .filter_map(|member| Some((member.id, SecretsReport::of(member.report.as_ref()?)?)))
            .collect()
    }
}

/// One warning for each secret that is in use, and that a member lacks. With `party`, only if that member lacks the secret,
/// or is the only one to use it.
fn refusals(known: &BTreeMap<i64, SecretsReport>, party: Option<i64>) -> Vec<String> {
    let ids = |is_chosen: &dyn Fn(&SecretsReport) -> bool| {
        Vec::from_iter(known.iter().filter(|(_, secrets)| is_chosen(secrets)).map(|(id, _)| *id))
    };

    let mut warnings = Vec::new();
    for name in BTreeSet::from_iter(known.values().flat_map(SecretsReport::in_use)) {
        let users = ids(&|secrets| secrets.in_use().any(|own| own == name));
        let refusers = ids(&|secrets| !secrets.accepted.contains(name));

        let is_relevant = party.is_none_or(|id| refusers.contains(&id) || users == [id]);
        if is_relevant && !refusers.is_empty() {
            warnings.push(format!(
                "a client of {} loses its session if it reconnects to {}, where session passwords of {} are refused; \
                 every member needs that line in the file of session.secretFile",
                servers(&users),
                servers(&refusers),
                escape(name)
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::super::Role;
    use super::super::status::Observation;
    use super::*;
    use crate::config::Ensemble;

    /// Each member is `java`, `none` for no key, `silent`, or its secrets. A secret after `+` is that of two clients.
    fn status(members: [&str; 3]) -> Status {
        let observe = |(id, text): (i64, &str)| {
            let (accepted, held) = text.split_once('+').unwrap_or((text, ""));
            let secrets = SecretsReport {
                accepted: accepted.split(' ').filter(|name| *name != "silent").map(String::from).collect(),
                still_held: held.split_whitespace().map(|name| (name.into(), 2)).collect(),
            };
            let report = Report {
                implementation: if text == "java" { "zookeeper" } else { "oxkeeper" }.into(),
                role: if id == 1 { Role::Leader } else { Role::Follower },
                session_secrets: (!matches!(text, "java" | "none")).then_some(secrets),
                ..Report::default()
            };
            (id, Observation { address: None, is_guess: false, report: Ok(report) })
        };

        let ensemble = Ensemble::parse_text("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2", false, false).unwrap();
        Status::of(ensemble, (1..).zip(members).map(observe).collect())
    }

    #[test]
    fn no_step_of_a_correct_change_is_a_fault() {
        let on = ["none", "zookeeper a", "a zookeeper+zookeeper"];
        let rotation = ["a zookeeper", "a", "a b", "b a+a"];
        let off = ["b a", "b", "b zookeeper", "zookeeper b+b"];

        for steps in [&on[..], &rotation, &off, &["zookeeper b", "none", "java"]] {
            for (before, after) in steps.iter().zip(&steps[1..]) {
                for members in [[*after, *before, *before], [*before, *after, *after], [*after; 3]] {
                    let status = status(members);
                    assert_eq!([1, 2, 3].map(|id| status.refuser_of_clients(id)), [None; 3], "{members:?}");
                    assert_eq!((status.health, status.warnings), (Health::Healthy, Vec::new()), "{members:?}");
                }
            }
        }
    }

    #[test]
    fn a_member_that_would_refuse_a_client_is_named() {
        for (members, expected) in [
            (["a", "a", "b"], "of server.1, server.2 loses its session if it reconnects to server.3,"),
            (["a", "none", "a"], "of server.1, server.3 loses its session if it reconnects to server.2,"),
            (["a", "a", "java"], "of server.3 loses its session if it reconnects to server.1, server.2,"),
            (["b a", "a b", "a"], "of server.1 loses its session if it reconnects to server.3,"),
            (["b", "b a+a", "b a"], "of server.2 loses its session if it reconnects to server.1,"),
        ] {
            let status = status(members);
            assert_eq!(status.health, Health::Degraded, "{members:?}");
            assert!(status.warnings.iter().any(|warning| warning.contains(expected)), "{:?}", status.warnings);
        }
    }

    #[test]
    fn a_member_cannot_stop_while_another_would_refuse_its_clients() {
        let status = status(["b", "b a+a", "b"]);

        assert_eq!([1, 2, 3].map(|id| status.can_stop(id).is_ok()), [true, false, true]);
    }

    #[test]
    fn a_file_is_compared_with_the_other_members_before_its_server_starts() {
        for (members, file, conflicts) in [
            (["a", "a", "b"], "a", 0),
            (["a", "a", "a"], "b", 2),
            (["a", "a", "a"], "zookeeper", 2),
            (["a", "a", "a"], "a b", 0),
            (["a", "a", "a"], "b a", 1),
            (["b a+a", "b a", "b a"], "b", 1),
            (["java", "none", "java"], "zookeeper a", 0),
            // This server is the repair, or has no part in the conflict.
            (["a", "b", "silent"], "a b", 0),
        ] {
            let secrets = SecretsReport { accepted: file.split(' ').map(String::from).collect(), ..Default::default() };
            assert_eq!(status(members).secret_conflicts_with(3, secrets).len(), conflicts, "{file} beside {members:?}");
        }
    }

    #[test]
    fn java_and_silent_members_are_named_before_a_secret_issues() {
        let status = status(["zookeeper a", "silent", "java"]);

        assert_eq!(status.health, Health::Healthy);
        assert!(status.warnings[0].starts_with("server.2 has not reported"));
        assert!(status.warnings[1].starts_with("server.3 is Apache ZooKeeper"));
    }

    #[test]
    fn the_notes_show_an_unfinished_change() {
        assert_eq!(
            status(["b a+a", "b a+a", "a b"]).secret_notes(),
            [
                "session secrets of server.3: a, b",
                "session secrets of server.1, server.2: b, a",
                "connected clients that still have a password of a: 4"
            ]
        );
        assert!(status(["a"; 3]).secret_notes().is_empty());
        assert!(status(["none", "java", "silent"]).secret_notes().is_empty());
    }
}
