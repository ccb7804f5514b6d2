//! The quorum connections of a leader or learner: what their handshakes announce, and what ends with them.
//! Must not change the role. [`crate::member::step::packets`] routes what arrives on them.

use super::dial::Dialler;
use super::{Leading, Learning, Role};
use crate::consensus::extension::{self, Extension, Field};
use crate::consensus::zab::{LEADER, LinkId, Packet, ServerId};
use crate::member::clients::Clients;
use crate::member::context::Context;
use crate::member::{Output, Settings, SharedTree};
use crate::state::engine::SessionTable;
use crate::telemetry::metrics::Readings;

impl Role {
    /// The synchronized peers that have the extension.
    pub(in crate::member) fn extended_links(&self) -> Vec<LinkId> {
        match self {
            Role::Leading(leading) => leading.extended_learners().collect(),
            Role::Learning(learning) if learning.has_extension && learning.serves() => {
                learning.extended_observers().chain([learning.link]).collect()
            }
            _ => Vec::new(),
        }
    }

    pub(in crate::member) fn forget_learner(
        &mut self,
        link: LinkId,
        sessions: &mut SessionTable,
        cx: &mut Context<impl SharedTree>,
    ) {
        match self {
            Role::Leading(leading) => leading.forget_learner(link, sessions, &mut cx.metrics.readings),
            Role::Learning(learning) => learning.forget_observer(link, sessions, cx),
            _ => {}
        }
    }

    pub(in crate::member) fn close_link(
        &mut self,
        link: LinkId,
        why: Option<String>,
        sessions: &mut SessionTable,
        cx: &mut Context<impl SharedTree>,
    ) {
        self.forget_learner(link, sessions, cx);
        cx.emit(Output::Close { link, why });
    }

    /// Closes all quorum connections and stops listening.
    pub(in crate::member) fn close_links(
        &mut self,
        dialler: &mut Dialler,
        sessions: &mut SessionTable,
        cx: &mut Context<impl SharedTree>,
    ) {
        let mut links = self.learners().map_or_else(Vec::new, |learners| learners.links().collect());
        if let Role::Learning(learning) = self {
            links.push(learning.link);
            dialler.disconnected(learning);
        }

        links.into_iter().for_each(|link| self.close_link(link, None, sessions, cx));
        cx.emit(Output::Listen(None));
    }

    /// Whether the learner on `link` has announced the extension.
    pub(in crate::member) fn has_extended_learner(&self, link: LinkId) -> bool {
        match self {
            Role::Leading(leading) => leading.learners.has_extension(link),
            Role::Learning(learning) => learning.learners.has_extension(link),
            _ => false,
        }
    }

    /// What this server announces in its greeting on `link`. An observer master passes on what its leader has
    /// announced about Keeper's writes, longer timeouts and the log of moves.
    pub(in crate::member) fn announcement(
        &self,
        link: LinkId,
        clients: &Clients,
        settings: &Settings,
    ) -> Option<Extension> {
        let is_wanted = if link == LEADER { settings.has_extension } else { self.has_extended_learner(link) };
        let logs_moves = link == LEADER || self.learning().is_none_or(|learning| learning.leader_moves.is_some());
        let named_in = if self.leading().is_some() { clients.succession.named_in() } else { None };
        let fields = [
            named_in.map(Field::NamedIn),
            self.has_keeper_writes(settings).then_some(Field::KeeperWrites),
            self.logs_timeouts().then_some(Field::LogsTimeouts),
            settings.is_cumulative.then_some(Field::Cumulative),
            (link == LEADER && settings.follower_commit).then_some(Field::ConditionalCommits),
            (link == LEADER && clients.hold.is_some()).then_some(Field::HoldsClients),
            logs_moves.then(|| Field::MoveLog(clients.moves.progress())),
        ];

        is_wanted.then(|| Extension(fields.into_iter().flatten().collect()))
    }
}

fn announced_in(packet: &Packet, settings: &Settings) -> Option<Extension> {
    extension::announcement(packet).filter(|_| settings.has_extension)
}

impl Leading {
    pub(in crate::member) fn extended_learners(&self) -> impl Iterator<Item = LinkId> {
        self.leader.serving_links().filter(|link| self.learners.has_extension(*link))
    }

    pub(in crate::member) fn is_synchronized(&self, link: LinkId) -> bool {
        self.leader.serving_links().any(|serving| serving == link)
    }

    pub(in crate::member) fn voter_on(&self, link: LinkId) -> Option<ServerId> {
        self.leader.member(link).filter(|_| self.leader.votes(link))
    }

    pub(in crate::member) fn note_announcement(&mut self, link: LinkId, packet: &Packet, settings: &Settings) {
        let Some(announcement) = announced_in(packet, settings) else { return };

        self.learners.set_extension(link, &announcement);
        if settings.is_cumulative && announcement.0.contains(&Field::Cumulative) {
            self.leader.commit_cumulatively(link);
        }
        if settings.follower_commit && announcement.0.contains(&Field::ConditionalCommits) {
            self.leader.accepts_conditions(link);
        }
    }

    pub(in crate::member) fn forget_learner(&mut self, link: LinkId, sessions: &SessionTable, readings: &mut Readings) {
        if self.learners.remove(link, readings) {
            self.leader.closed(link);
            self.admission.forget(link);
            self.claims.remove(|(of, _)| of == link, sessions);
        }
    }
}

impl Learning {
    /// The synchronized observers.
    pub(in crate::member) fn observer_links(&self) -> impl Iterator<Item = LinkId> {
        self.learner.observers().map(|(link, _)| link)
    }

    pub(in crate::member) fn extended_observers(&self) -> impl Iterator<Item = LinkId> {
        self.observer_links().filter(|link| self.learners.has_extension(*link))
    }

    pub(in crate::member) fn note_leaders_announcement(&mut self, packet: &Packet, settings: &Settings) {
        let Some(announcement) = announced_in(packet, settings) else { return };
        let fields = &announcement.0;

        self.has_extension = true;
        self.leader_named_in = announcement.named_in();
        self.leader_moves = announcement.move_log();
        self.has_keeper_writes = fields.contains(&Field::KeeperWrites);
        self.leader_logs_timeouts = fields.contains(&Field::LogsTimeouts);
        if settings.is_cumulative && fields.contains(&Field::Cumulative) {
            self.learner.ack_cumulatively();
        }
    }

    /// An observer master only relays the extension, so it offers none that its own leader lacks.
    pub(in crate::member) fn note_observers_announcement(
        &mut self,
        link: LinkId,
        packet: &Packet,
        settings: &Settings,
    ) {
        if self.has_extension
            && let Some(announcement) = announced_in(packet, settings)
        {
            self.learners.set_extension(link, &announcement);
        }
    }

    fn forget_observer(&mut self, link: LinkId, sessions: &mut SessionTable, cx: &mut Context<impl SharedTree>) {
        let has_extension = self.learners.has_extension(link);
        if !self.learners.remove(link, &mut cx.metrics.readings) {
            return;
        }

        self.learner.observer_closed(link);
        if has_extension {
            self.relay_extension(link, vec![Field::Departed], sessions, cx);
        }
    }
}
