//! What would really follow if one member stopped: an election and its winner, or only one acknowledgement fewer. No I/O.
//!
//! A fresh rehearsal answers for the voters that can rehearse. For the others, only a few known causes are checked.
//! [`super::intake`] says whether the clients could move.

use std::collections::BTreeSet;

use super::findings::Cause;
use super::quorum::with_oracle;
use super::rehearsal::{LINK_REMEDY, describe_link, ends};
use super::report::Role;
use super::status::{MemberStatus, Status, servers};
use crate::consensus::rehearsal::{Failure, Rehearsal, Step};
use crate::wire::printable::escape;
use crate::wire::proto::Zxid;

/// How long a quorum waits for a better vote. It may elect without a voter that is farther away.
const FINALIZE_WAIT_MS: i64 = 200;

/// Why a member must keep running, or why some voters cannot work together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub why: String,
    pub remedy: String,
}

impl Refusal {
    pub(super) fn new(why: impl Into<String>, remedy: impl Into<String>) -> Refusal {
        Refusal { why: why.into(), remedy: remedy.into() }
    }

    /// Makes this the cause of a `consequence`.
    fn causing(self, consequence: &str) -> Refusal {
        Refusal { why: format!("{consequence}, because {}", self.why), ..self }
    }
}

impl From<&Failure> for Refusal {
    fn from(failure: &Failure) -> Refusal {
        Refusal::new(escape(&failure.to_string()), failure.remedy())
    }
}

/// The ensemble would go on serving.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Approval {
    /// The voters that could not follow the next leader.
    pub left_behind: BTreeSet<i64>,
    pub warnings: Vec<String>,
}

/// The harms that the operator accepts.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Overrides {
    /// The other members cannot take the clients.
    pub clients: bool,
    /// A voter whose digest differs becomes the leader.
    pub digests: bool,
}

impl Status {
    pub(crate) fn can_stop_despite(&self, id: i64, overrides: Overrides) -> Result<Approval, Refusal> {
        let approval = self.can_serve_without(id, overrides)?;
        if !overrides.clients {
            self.can_move_clients(id, &approval.left_behind)?;
        }
        Ok(approval)
    }

    #[cfg(test)]
    pub(super) fn can_stop(&self, id: i64) -> Result<Approval, Refusal> {
        self.can_stop_despite(id, Overrides::default())
    }

    fn can_serve_without(&self, id: i64, overrides: Overrides) -> Result<Approval, Refusal> {
        self.can_spare(id)?;
        if !self.has_weight(id) {
            return Ok(Approval::default());
        }

        let stop = Stop { status: self, id, rehearsal: self.evidence(), others: self.sound_voters(id) };
        match self.leader.filter(|leader| *leader != id) {
            Some(leader) => stop.of_follower(leader),
            None => stop.of_leader(overrides),
        }
    }

    /// Whether a fresh rehearsal can change the verdict on this member's stop.
    pub(crate) fn needs_rehearsal_to_stop(&self, id: i64) -> bool {
        self.has_weight(id) && self.can_spare(id).is_ok()
    }

    /// Observers and voters of weight 0 are in no quorum.
    fn has_weight(&self, id: i64) -> bool {
        self.member(id).is_ok_and(|member| member.voter) && self.ensemble.weight(id) > 0
    }

    fn can_spare(&self, id: i64) -> Result<(), Refusal> {
        let sound = self.sound_voters(id);
        if self.failures_tolerated.is_some() && (!self.has_weight(id) || self.margin(&sound).is_some()) {
            return Ok(());
        }

        let is_missing = |other: &i64| *other != id && self.has_weight(*other) && !sound.contains(other);
        let missing = Vec::from_iter(self.members.iter().map(|one| one.id).filter(is_missing));
        let remedy = match (&self.next_step, with_oracle(&self.members, false).find(|one| one.id != id)) {
            (Some(step), _) => step.clone(),
            _ if !missing.is_empty() => format!("start or repair {} first", servers(&missing)),
            (_, Some(other)) => format!("make the oracle let server.{} continue alone, and only that one", other.id),
            _ => "add a voter, or stop it anyway and accept an outage until it is back".into(),
        };
        Err(Refusal::new("the other healthy voters are no quorum", remedy))
    }

    fn sound_voters(&self, without: i64) -> Vec<i64> {
        // Both ends of a broken election link are reported as sick, but either can be in a quorum without the other.
        let is_sound = |one: &MemberStatus| {
            one.is_synced && !one.has_full_disk() && one.causes.iter().all(|cause| *cause == Cause::ElectionPort)
        };
        self.members.iter().filter(|one| one.id != without && one.voter && is_sound(one)).map(|one| one.id).collect()
    }
}

/// The stop of a voter that the others can spare.
struct Stop<'a> {
    status: &'a Status,
    id: i64,
    rehearsal: Rehearsal,
    /// The other voters that are synced and not sick.
    others: Vec<i64>,
}

impl Stop<'_> {
    /// No election follows. A voter that cannot write is still not counted on, because its log may be next.
    fn of_follower(&self, leader: i64) -> Result<Approval, Refusal> {
        let voters = self.quorum_without(|id| self.write_obstacle(id), None);
        let voters = voters.map_err(|obstacle| obstacle.causing("the other voters might not commit"))?;

        Ok(Approval { warnings: self.check_return(leader, &voters)?, ..Approval::default() })
    }

    fn of_leader(&self, overrides: Overrides) -> Result<Approval, Refusal> {
        let contenders = self.contenders();
        let winners = self.possible_winners(&contenders);
        let mut approval = Approval::default();

        for &&MemberStatus { id, .. } in contenders.iter().filter(|one| one.has_other_data()) {
            if winners.contains(&id) && !overrides.digests {
                return Err(self.refuse_other_data(id));
            }
            approval.warnings.push(format!("server.{id} has other data than the leader, and may win the election"));
        }

        for &winner in &winners {
            let voters = self.followers_of(winner).map_err(|obstacle| {
                self.suggest_move(
                    obstacle.causing(&format!("server.{winner} would win the election, and could not lead")),
                )
            })?;
            if winner == winners[0] {
                approval.warnings.extend(self.check_return(winner, &voters)?);
            }

            let is_behind = |id: &i64| *id != self.id && *id != winner && self.follow_obstacle(*id, winner).is_some();
            let synced = self.status.members.iter().filter(|one| one.voter && one.is_synced);
            approval.left_behind.extend(synced.map(|one| one.id).filter(is_behind));
        }

        if winners.is_empty() {
            let obstacle = self.others.iter().find_map(|id| self.write_obstacle(*id));
            let obstacle = obstacle.unwrap_or_else(|| Refusal::new("their votes do not get through", LINK_REMEDY));
            return Err(obstacle.causing("the other voters could not elect a leader"));
        }

        if !approval.left_behind.is_empty() {
            let names = servers(&Vec::from_iter(approval.left_behind.iter().copied()));
            approval.warnings.push(format!("{names} could not follow the next leader, and would stop serving"));
        }
        for unusable in contenders.iter().filter(|one| self.followers_of(one.id).is_err()) {
            approval.warnings.push(format!(
                "server.{} could not lead, and would win if its log were ahead; oxkeeper move-leader rules that out",
                unusable.id
            ));
        }
        Ok(approval)
    }

    /// The voters that would stand in the election, the highest id first.
    fn contenders(&self) -> Vec<&MemberStatus> {
        let stands = |one: &&MemberStatus| {
            let is_current = one.report.as_ref().is_some_and(|report| {
                let is_waiting = matches!(report.role, Role::Looking | Role::Syncing) && report.guard.is_none();
                report.role == Role::Follower || is_waiting && self.logged(one) >= self.leaders_zxid()
            });
            let runs = self.rehearsal.parts.contains_key(&one.id) || self.rehearsal.unable.contains(&one.id);
            let is_heard = self.others == [one.id]
                || self.others.iter().any(|other| *other != one.id && self.cut_link(one.id, *other).is_none());
            // A voter does not vote until its log is written out.
            let is_stalled = one.causes.contains(&Cause::Disk) && self.write_obstacle(one.id).is_some();

            (is_current || one.is_synced) && runs && !is_stalled && is_heard
        };

        let voters = self.status.members.iter().rev().filter(|one| one.id != self.id && self.status.has_weight(one.id));
        voters.filter(stands).collect()
    }

    /// The newest log wins, and among equal logs the highest id. A voter that trails may still catch up before the
    /// stop, and one that is sick or far away may vote too late.
    fn possible_winners(&self, contenders: &[&MemberStatus]) -> Vec<i64> {
        let mut winners = Vec::new();
        let mut zxid_to_beat = None;

        for one in contenders {
            let zxid = self.logged(one);
            if zxid_to_beat.is_some_and(|to_beat| zxid <= to_beat) {
                continue;
            }
            winners.push(one.id);

            let dial = self.rehearsal.parts.get(&one.id).and_then(|part| part.dials.get(&self.id));
            if self.others.contains(&one.id) && dial.is_none_or(|dial| dial.round_trip_ms < FINALIZE_WAIT_MS) {
                zxid_to_beat = Some(zxid);
            }
        }
        winners
    }

    fn leaders_zxid(&self) -> i64 {
        self.status.member(self.id).ok().and_then(|leader| leader.report.as_ref()?.zxid).unwrap_or(0)
    }

    /// The leader's list goes first, because the members were not asked at the same instant.
    fn logged(&self, voter: &MemberStatus) -> i64 {
        let followers = self.status.member(self.id).ok().and_then(|leader| leader.report.as_ref()?.followers.as_ref());
        let acked = followers.and_then(|all| all.iter().find(|(id, _)| *id == voter.id)).map(|(_, zxid)| *zxid);
        let known = acked.or_else(|| voter.report.as_ref()?.zxid);
        let zxid = known.unwrap_or_else(|| self.leaders_zxid());

        // Until the first write of an epoch, followers with the same log report its end or the start of the epoch.
        let newest = followers.into_iter().flatten().map(|(_, zxid)| *zxid).chain([self.leaders_zxid()]).max();
        let epoch_start = Zxid::new(Zxid(newest.unwrap_or(0)).epoch(), 0).0;
        if voter.is_synced { zxid.max(epoch_start) } else { zxid }
    }

    /// The quorum that `winner` could lead.
    fn followers_of(&self, winner: i64) -> Result<Vec<i64>, Refusal> {
        if let Some(obstacle) = self.write_obstacle(winner) {
            return Err(obstacle);
        }
        self.rehearsal.led_by(winner, &[]).map_err(|failure| Refusal::from(&failure))?;
        self.quorum_without(|id| self.follow_obstacle(id, winner), Some(winner))
    }

    fn refuse_other_data(&self, winner: i64) -> Refusal {
        let why = format!("server.{winner} would win the election, and its digest differs from the leader's");
        let remedy = "see \"Members hold different data\" in docs/reference/troubleshooting.md. A healthy Java member can \
                      differ too; to accept the winner's data, add --ignore-digests";
        self.suggest_move(Refusal::new(why, remedy))
    }

    /// Puts a hand-over in front of the remedy, if the leader can make one.
    fn suggest_move(&self, mut refusal: Refusal) -> Refusal {
        let is_java = self.status.member(self.id).is_ok_and(|it| it.implementation.as_deref() == Some("zookeeper"));
        if !is_java && let Ok(next) = self.status.successor(None) {
            refusal.remedy = format!("run oxkeeper move-leader {} first, or {}", next.successor, refusal.remedy);
        }
        refusal
    }

    /// The other voters that have no `obstacle`, and their `leader`. If they are no quorum, the first obstacle.
    fn quorum_without(
        &self,
        obstacle: impl Fn(i64) -> Option<Refusal>,
        leader: Option<i64>,
    ) -> Result<Vec<i64>, Refusal> {
        let mut voters = Vec::from_iter(leader);
        let mut first = None;
        for &id in self.others.iter().filter(|id| Some(**id) != leader) {
            match obstacle(id) {
                Some(found) => first = first.or(Some(found)),
                None => voters.push(id),
            }
        }

        first.filter(|_| self.status.margin(&voters).is_none()).map_or(Ok(voters), Err)
    }

    /// A member that could not rejoin is a warning, unless the remaining `voters` would then be a bare quorum. One that
    /// alone has the trouble may always stop, because that is how it gets repaired.
    fn check_return(&self, leader: i64, voters: &[i64]) -> Result<Vec<String>, Refusal> {
        let is_synced = self.status.member(self.id).is_ok_and(|member| member.is_synced);
        let Some(obstacle) = self.return_obstacle(leader).filter(|_| is_synced) else { return Ok(Vec::new()) };
        let obstacle = obstacle.causing(&format!("server.{} could not rejoin after a restart", self.id));

        if self.status.margin(voters) == Some(0) && self.have_others_trouble() {
            let remedy = format!("{}; if it is to stay down, stop it anyway", obstacle.remedy);
            return Err(Refusal { remedy, ..obstacle });
        }
        Ok(vec![obstacle.why])
    }

    /// A member joins once the leader and a quorum of the others have told it who leads.
    fn return_obstacle(&self, leader: i64) -> Option<Refusal> {
        let dial = self.rehearsal.latent_failures().find(|it| it.member == self.id && it.peer == Some(leader));

        dial.map(Refusal::from)
            .or_else(|| self.new_link_obstacle(self.id, leader))
            .or_else(|| self.quorum_without(|id| self.new_link_obstacle(self.id, id), Some(leader)).err())
    }

    fn have_others_trouble(&self) -> bool {
        let mut pairs = self.others.iter().flat_map(|one| self.others.iter().map(move |other| (*one, *other)));

        self.rehearsal.latent_failures().any(|failure| ends(failure).all(|id| id != self.id))
            || pairs.any(|(one, other)| one < other && self.new_link_obstacle(one, other).is_some())
    }

    fn write_obstacle(&self, id: i64) -> Option<Refusal> {
        if self.status.member(id).is_ok_and(MemberStatus::has_full_disk) {
            return Some(Refusal::new(format!("server.{id} has a full disk"), Step::Write.remedy()));
        }
        if self.rehearsal.unable.contains(&id) || self.rehearsal.parts.get(&id).is_some_and(|it| it.write_ms.is_some())
        {
            return None;
        }

        let failure = self.rehearsal.failures.iter().find(|it| it.member == id && it.step == Step::Write);
        let silence = || {
            let why = format!("server.{id} has not reported a rehearsal in time");
            Refusal::new(why, format!("ask again, or with --wait; {}", Step::Report.remedy()))
        };
        Some(failure.map_or_else(silence, Refusal::from))
    }

    fn follow_obstacle(&self, id: i64, leader: i64) -> Option<Refusal> {
        // A voter that cannot rehearse would meet what all others have met.
        let is_reached = self.rehearsal.parts.values().any(|part| part.dials.contains_key(&leader));
        let stand_in = self.rehearsal.latent_failures().find(|it| it.member != self.id && it.peer == Some(leader));
        let stand_in = stand_in.filter(|_| !is_reached && self.rehearsal.unable.contains(&id));

        self.write_obstacle(id)
            .or_else(|| self.cut_link(id, leader))
            .or_else(|| self.known_obstacle(id, leader))
            .or_else(|| self.rehearsal.led_by(leader, &[id]).err().as_ref().or(stand_in).map(Refusal::from))
    }

    /// Why two voters could not open a new election connection.
    fn new_link_obstacle(&self, one: i64, other: i64) -> Option<Refusal> {
        let link = (one.max(other), one.min(other));
        if self.rehearsal.missing_election_links().any(|missing| missing == link) {
            return Some(Refusal::new(describe_link(link), LINK_REMEDY));
        }

        // Both ports use the same credentials.
        let is_refused =
            |it: &&Failure| it.step == Step::Authenticate && (it.member, it.peer) == (link.0, Some(link.1));
        let refused = self.rehearsal.failures.iter().find(is_refused).map(Refusal::from);
        refused.or_else(|| self.cut_link(one, other)).or_else(|| self.known_obstacle(one, other))
    }

    /// Why the open election connection between two voters does not work.
    fn cut_link(&self, one: i64, other: i64) -> Option<Refusal> {
        self.in_either_direction(one, other, |from, to| {
            let is_cut = !from.report.as_ref()?.findings.election_peers.as_ref()?.contains(&to);
            let why = format!("server.{} does not reach server.{to} on the election port", from.id);
            is_cut.then(|| Refusal::new(why, Step::Report.remedy()))
        })
    }

    /// What stands in for a rehearsal between two voters that cannot rehearse together.
    fn known_obstacle(&self, one: i64, other: i64) -> Option<Refusal> {
        if !self.rehearsal.unable.iter().any(|id| [one, other].contains(id)) {
            return None;
        }

        self.in_either_direction(one, other, |from, to| {
            let mut handshakes = from.report.as_ref()?.failed_handshakes.iter().flatten();
            if let Some((_, why)) = handshakes.find(|(peer, _)| *peer == to) {
                let why = format!("a new TLS connection from server.{} to server.{to} fails: {}", from.id, escape(why));
                return Some(Refusal::new(why, Step::Authenticate.remedy()));
            }

            let (_, why) = from.misleading_lines.iter().find(|(peer, _)| *peer == to)?;
            Some(Refusal::new(why, "correct that server line"))
        })
    }

    fn in_either_direction(
        &self,
        one: i64,
        other: i64,
        check: impl Fn(&MemberStatus, i64) -> Option<Refusal>,
    ) -> Option<Refusal> {
        [(one, other), (other, one)].into_iter().find_map(|(from, to)| check(self.status.member(from).ok()?, to))
    }
}
