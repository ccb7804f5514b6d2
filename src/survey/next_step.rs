//! What an operator does next if the ensemble is not healthy. No I/O.

use super::report::Report;
use super::status::{Health, MemberStatus, Status, servers};
use crate::config::Ensemble;
use crate::wire::printable::escape;

const STANDBY_PAGE: &str = "docs/emergency/standby-site.md";

const RUNS_TWICE: &str = "stop the wrong server. See \"Two servers with one id\" in docs/reference/troubleshooting.md";
const FAILS_ELECTION: &str =
    "apply the remedy in the warning. See \"The next election may fail\" in docs/reference/troubleshooting.md";
const OTHER: &str = "look up the warning in docs/emergency/README.md";

/// A problem of a member, and its cure. `{}` stands for the members that have it.
type Cure = (fn(&MemberStatus) -> bool, &'static str);

/// The most urgent comes first.
const CURES: [Cure; 6] = [
    (
        |one| one.digest_matches == Some(false),
        "find out whether {} or the leader has the right data. See docs/emergency/wrong-data.md",
    ),
    (MemberStatus::has_full_disk, "free disk space on {}. See docs/emergency/disk-full.md"),
    (
        |one| !one.healthy && one.response().is_none_or(|(_, report)| !report.role.serves()),
        "start or repair {}, and restart no other member meanwhile. See docs/emergency/member-down.md",
    ),
    (
        |one| !one.healthy,
        "check the disk and the network of {}. See \"A member is sick\" in docs/reference/troubleshooting.md",
    ),
    (
        MemberStatus::is_over_budget,
        "raise the budget of {}, or delete data. See \"Writes fail with QuotaExceeded or ThrottledOp\" in \
         docs/reference/troubleshooting.md",
    ),
    (|one| one.report.as_ref().is_some_and(|report| !report.findings.duplicates.is_empty()), RUNS_TWICE),
];

impl Status {
    pub(super) fn next_step(&self) -> Option<String> {
        let usual = match self.health {
            Health::Healthy => return None,
            Health::Degraded => return Some(self.cure()),
            Health::Unavailable => {
                "start or repair the voters that do not serve, with their data. See docs/emergency/no-quorum.md"
            }
            Health::Unknown => {
                "if the hosts of those members run, ask on one of them. If they are off, see docs/emergency/no-quorum.md"
            }
        };
        let special = why_members_wait(&self.ensemble, &self.members);
        Some(special.map_or(usual.into(), |special| format!("{usual}. {special}")))
    }

    fn cure(&self) -> String {
        let of_members = CURES.iter().find_map(|(has_problem, cure)| {
            let ids = Vec::from_iter(self.members.iter().filter(|one| has_problem(one)).map(|one| one.id));
            (!ids.is_empty()).then(|| cure.replace("{}", &servers(&ids)))
        });
        let may_fail =
            self.rehearsal.as_ref().is_some_and(|it| !it.failures.is_empty() || !it.missing_election_links.is_empty());

        of_members.unwrap_or_else(|| if may_fail { FAILS_ELECTION } else { OTHER }.into())
    }
}

fn why_members_wait(ensemble: &Ensemble, members: &[MemberStatus]) -> Option<String> {
    let responding = |is_chosen: &dyn Fn(&MemberStatus, &Report) -> bool| {
        let chosen = members.iter().filter(|one| one.response().is_some_and(|(_, report)| is_chosen(one, report)));
        Vec::from_iter(chosen.map(|one| one.id))
    };
    let with_saved_list = responding(&|_, report| report.uses_saved_list);
    let with_weight = responding(&|one, _| one.voter && ensemble.weight(one.id) > 0);
    let guard = members.iter().find_map(|one| one.report.as_ref()?.guard.as_ref());

    let special = if !with_saved_list.is_empty() {
        format!(
            "The configured server list is not in use on {}, because a reconfig has saved a later one. If the other \
             voters are lost for good, stop all members, write the new list again, create version-2/resetMembership in \
             each dataDir, and start them. See {STANDBY_PAGE}",
            servers(&with_saved_list)
        )
    } else if let Some(guard) = guard {
        let advice = match guard.as_str() {
            "earlier_voters" => format!("If those voters are lost for good, run oxkeeper recover. See {STANDBY_PAGE}"),
            _ => "See \"Guards\" in docs/guarantees/self-healing.md".into(),
        };
        format!(
            "The guard {} holds {}, for the reason above. {advice}",
            escape(guard),
            servers(&responding(&|_, report| report.guard.as_ref() == Some(guard)))
        )
    } else if with_weight.is_empty() && !responding(&|_, _| true).is_empty() {
        format!("Only observers and voters of weight 0 respond. To let them take over, see {STANDBY_PAGE}")
    } else {
        return None;
    };
    Some(special)
}
