//! The harms that mild trouble must not cause (CALM-1 to CALM-5). A run goes on after a harm, so that a closed connection
//! does not hide an expiry that follows from it.

use super::hand_over::HandOvers;
use super::trade::{Incident, Trade};
use crate::simulation::coverage::Situation;
use crate::simulation::world::World;
use std::fmt::Arguments;

/// Each has the number of its invariant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Harm {
    ConnectionClosed = 1,
    RequestFailed = 2,
    SessionExpired = 3,
    SnapshotSent = 4,
    LockKept = 5,
}

#[derive(Default)]
pub(crate) struct Harms {
    /// Set once the ensemble of a mild run has started.
    pub are_checked: bool,
    /// The trouble of the latest episode.
    episode: Vec<String>,
    /// The first harm of each kind, in the order of time.
    found: Vec<(Harm, String)>,
    /// The latest trade that the trouble has allowed. It may outlast its episode.
    pub(super) trade: Option<Trade>,
    pub(super) hand_overs: HandOvers,
}

impl Harms {
    pub(super) fn begin_episode(&mut self) {
        self.episode.clear();
        self.hand_overs.begin_episode();
    }

    pub(super) fn add_trouble(&mut self, trouble: String) {
        self.episode.push(trouble);
    }

    pub(super) fn has(&self, harm: Harm) -> bool {
        self.found.iter().any(|(found, _)| *found == harm)
    }

    pub(super) fn descriptions(&self) -> Vec<String> {
        self.found.iter().map(|(_, text)| text.clone()).collect()
    }
}

impl World {
    /// Records a client's harm, unless it is the price of an early election or of a hand-over.
    pub(crate) fn harm_client(&mut self, incident: Incident, what: Arguments<'_>) {
        if self.harms.trade.as_ref().is_some_and(|trade| trade.excuses(incident)) {
            self.journal.announce(self.now, format_args!("TRADE: {what}"));
            self.reach(Situation::EarlyElectionTrade);
        } else if self.harms.hand_overs.excuses(incident.harm) {
            self.journal.announce(self.now, format_args!("TRADE: {what}"));
            let is_close = incident.harm == Harm::ConnectionClosed;
            self.reach(if is_close { Situation::HandOverCloseTrade } else { Situation::HandOverOutageTrade });
        } else {
            self.harm(incident.harm, what);
        }
    }

    pub(crate) fn harm(&mut self, harm: Harm, what: Arguments<'_>) {
        if !self.harms.are_checked {
            return;
        }
        let number = harm as u8;
        self.journal.announce(self.now, format_args!("HARM CALM-{number}: {what}"));

        if !self.harms.has(harm) {
            let episode = &self.harms.episode;
            let trouble = if episode.is_empty() { "no trouble".into() } else { episode.join(" and ") };
            self.harms.found.push((harm, format!("CALM-{number}: {what}, at {} after {trouble}", self.now)));
        }
    }
}
