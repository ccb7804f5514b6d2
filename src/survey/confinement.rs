//! Compares the members' confinement (`confinement.mode`) by its mode and the fingerprint of its rules. No I/O.
//!
//! Each member checks only its own clients, so one that does not enforce is a way round the others. No finding here may
//! keep a member from stopping, because restarts are how an operator removes that difference.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::report::Report;
use super::session_secrets::SecretsReport;
use super::status::{Health, MemberStatus, Status, servers};
use crate::wire::printable::escape;
use crate::wire::proto::session::NO_SECRET;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ConfinementMode {
    Observe,
    Enforce,
    /// The server does not tell, or has not loaded its rules.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The confinement of one server. Apache ZooKeeper, releases before 2.0 and a server with the mode `off` report none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ConfinementReport {
    pub mode: ConfinementMode,
    /// The fingerprint of the rules.
    pub rules: String,
    /// How often it has refused, or would have refused, since its mode or its rules last changed.
    pub refusals: u64,
}

/// What one server has refused, or would have refused.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RefusalListing {
    /// Lines for `confinement.file` that would allow it, each with the number of refusals.
    pub rules: BTreeMap<String, u64>,
    /// The refusals that are missing from `rules`, because the server's table was full.
    pub unlisted: u64,
}

impl MemberStatus {
    fn has_mode(&self, mode: ConfinementMode) -> bool {
        self.confinement.as_ref().is_some_and(|confinement| confinement.mode == mode)
    }

    /// The member has responded itself, and confines no client.
    fn is_unconfined(&self) -> bool {
        self.confinement.is_none() && self.implementation.is_some()
    }

    fn is_java(&self) -> bool {
        self.implementation.as_deref() == Some("zookeeper")
    }
}

impl Status {
    /// The fingerprint of the rules, if every member is known to enforce the same ones.
    pub(crate) fn enforced_rules(&self) -> Option<&str> {
        let groups = self.members_by_rules();
        let all_enforce = self.members.iter().all(|member| member.has_mode(ConfinementMode::Enforce));

        groups.keys().next().copied().filter(|_| all_enforce && groups.len() == 1)
    }

    /// Adds the warnings about confinement. The ensemble is degraded if a client can evade rules that a member enforces.
    pub(super) fn with_confinement_compared(mut self) -> Status {
        let enforcing = self.ids(|member| member.has_mode(ConfinementMode::Enforce));
        let observing = self.ids(|member| member.has_mode(ConfinementMode::Observe));
        if enforcing.is_empty() && observing.is_empty() {
            return self;
        }

        let java = self.ids(|member| member.is_unconfined() && member.is_java());
        let off = self.ids(|member| member.is_unconfined() && !member.is_java());
        if !enforcing.is_empty() && observing.len() + java.len() + off.len() > 0 && self.health == Health::Healthy {
            self.health = Health::Degraded;
        }

        let is_silent = |member: &MemberStatus| member.is_synced && member.implementation.is_none();
        let unknown = self.ids(|member| member.has_mode(ConfinementMode::Unknown) || is_silent(member));
        let has_open_sessions = |member: &MemberStatus| member.report.as_ref().is_some_and(has_computable_passwords);
        let open = self.ids(|member| member.has_mode(ConfinementMode::Enforce) && has_open_sessions(member));

        let way_round = "a client can get round confinement through";
        let until = match self.is_being_adopted() {
            true => ", and refuses nothing before stage 3",
            false => ", and refuses nothing; to finish, set confinement.mode=enforce",
        };
        let warnings = [
            (observing, "confinement only observes on", until),
            (java, way_round, ": Apache ZooKeeper confines no client"),
            (off, way_round, ": confinement.mode is off there, or the release is older than 2.0"),
            (unknown, "the confinement of", " is not known"),
            (
                open,
                "despite confinement, an application can take over or close the sessions of others on",
                "; every member needs session.secretFile, without the line zookeeper",
            ),
        ];
        for (ids, before, after) in warnings.into_iter().filter(|(ids, ..)| !ids.is_empty()) {
            self.warnings.push(format!("{before} {}{after}", self.names(&ids)));
        }

        let groups = self.members_by_rules();
        if groups.len() > 1 {
            let groups =
                Vec::from_iter(groups.iter().map(|(rules, ids)| format!("{} on {}", escape(rules), servers(ids))));
            self.warnings.push(format!(
                "the confinement rules differ: {}. Give every member the same file, and run oxkeeper reload --all",
                groups.join("; ")
            ));
        }
        self
    }

    /// Says that all members enforce, and how often they have refused. Empty without confinement.
    pub(crate) fn confinement_notes(&self) -> Vec<String> {
        let refusals = |mode| {
            let reports = self.members.iter().filter_map(|member| member.confinement.as_ref());
            reports.filter(|report| report.mode == mode).fold(0u64, |sum, report| sum.saturating_add(report.refusals))
        };
        let counts = [("has refused", ConfinementMode::Enforce), ("would have refused", ConfinementMode::Observe)];
        let counts = counts.into_iter().map(|(verb, mode)| (verb, refusals(mode))).filter(|(_, count)| *count > 0);

        let enforced =
            self.enforced_rules().map(|rules| format!("confinement is enforced, with the rules {}", escape(rules)));
        let counts = counts
            .map(|(verb, count)| format!("confinement {verb} requests ({count}); see oxkeeper status --refusals"));
        enforced.into_iter().chain(counts).collect()
    }

    fn ids(&self, is_chosen: impl Fn(&MemberStatus) -> bool) -> Vec<i64> {
        self.members.iter().filter(|member| is_chosen(member)).map(|member| member.id).collect()
    }

    fn names(&self, ids: &[i64]) -> String {
        if self.ensemble.members.is_empty() { "this server".into() } else { servers(ids) }
    }

    fn members_by_rules(&self) -> BTreeMap<&str, Vec<i64>> {
        let mut groups = BTreeMap::<&str, Vec<i64>>::new();
        for member in &self.members {
            if let Some(report) = member.confinement.as_ref().filter(|report| report.mode != ConfinementMode::Unknown) {
                groups.entry(&report.rules).or_default().push(member.id);
            }
        }
        groups
    }
}

/// Whether a member accepts the passwords of Apache ZooKeeper. A standalone server has no id, and makes its own secret.
fn has_computable_passwords(report: &Report) -> bool {
    let accepts_them = |secrets: SecretsReport| secrets.accepted.iter().any(|name| name == NO_SECRET);
    report.id.is_some() && SecretsReport::of(report).is_some_and(accepts_them)
}

#[cfg(test)]
mod tests {
    use super::super::Role;
    use super::super::status::Observation;
    use super::*;
    use crate::config::Ensemble;

    /// Each member is `java`, `off`, `down`, or a mode and its rules. The word `open` removes its session secret.
    fn status(members: [&str; 3]) -> Status {
        let observe = |(id, text): (i64, &str)| {
            let words = Vec::from_iter(text.split(' '));
            let mode = serde_json::from_value(words[0].into()).unwrap();
            let confinement = words.get(1).map(|rules| ConfinementReport { mode, rules: (*rules).into(), refusals: 0 });
            let secret = if members.iter().any(|it| it.contains("open") || *it == "java") { NO_SECRET } else { "s" };
            let report = Report {
                implementation: if text == "java" { "zookeeper" } else { "oxkeeper" }.into(),
                id: Some(id),
                role: if id == 1 { Role::Leader } else { Role::Follower },
                session_secrets: Some(SecretsReport { accepted: vec![secret.into()], ..SecretsReport::default() }),
                confinement,
                ..Report::default()
            };
            let report = if text == "down" { Err(std::io::ErrorKind::ConnectionRefused.into()) } else { Ok(report) };
            (id, Observation { address: None, is_guess: false, report })
        };

        let ensemble = Ensemble::parse_text("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2", false, false).unwrap();
        Status::of(ensemble, (1..).zip(members).map(observe).collect())
    }

    #[test]
    fn equal_members_and_members_without_confinement_get_no_warning() {
        for members in [["enforce a"; 3], ["off"; 3], ["off", "java", "off"]] {
            let status = status(members);
            assert_eq!((status.health, status.warnings), (Health::Healthy, Vec::new()), "{members:?}");
        }
        assert_eq!(status(["enforce a"; 3]).confinement_notes(), ["confinement is enforced, with the rules a"]);
        assert!(status(["off"; 3]).confinement_notes().is_empty());
    }

    #[test]
    fn each_gap_is_named_and_none_keeps_a_member_from_stopping() {
        for (members, health, expected) in [
            (["enforce a", "enforce a", "java"], Health::Degraded, "through server.3: Apache ZooKeeper"),
            (["enforce a", "off", "off"], Health::Degraded, "through server.2, server.3: confinement.mode is off"),
            (["enforce a", "observe a", "enforce a"], Health::Degraded, "only observes on server.2,"),
            (["observe a"; 3], Health::Healthy, "only observes on server.1, server.2, server.3,"),
            (["observe a", "observe a", "java"], Health::Healthy, "through server.3: Apache ZooKeeper"),
            (["enforce a", "enforce b", "enforce a"], Health::Healthy, "a on server.1, server.3; b on server.2."),
            (["enforce a", "enforce a", "later a"], Health::Healthy, "of server.3 is not known"),
        ] {
            let status = status(members);

            assert_eq!((status.health, status.enforced_rules()), (health, None), "{members:?}");
            assert!(status.warnings.iter().any(|warning| warning.contains(expected)), "{:?}", status.warnings);
            assert!(status.members.iter().all(|member| member.healthy) && status.can_stop(2).is_ok(), "{members:?}");
        }
    }

    #[test]
    fn a_member_that_is_down_is_no_way_round_and_is_not_known_to_enforce() {
        let status = status(["enforce a", "enforce a", "down"]);

        assert_eq!((status.enforced_rules(), &status.warnings), (None, &Vec::new()));
    }

    #[test]
    fn a_missing_session_secret_is_only_a_warning() {
        let status = status(["enforce a open"; 3]);

        assert_eq!((status.health, status.enforced_rules()), (Health::Healthy, Some("a")));
        assert!(status.warnings[0].contains("session.secretFile"), "{:?}", status.warnings);
    }
}
