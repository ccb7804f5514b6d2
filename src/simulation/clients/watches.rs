//! Checks watches from the client's side, against the committed history (WATCH-1 to WATCH-4): events come in the order of
//! the changes, none is missing or unexpected, each precedes any reply that shows its change, and a client that
//! reconnects is told what it has missed.

use super::Client;
use crate::reactor::event;
use crate::simulation::check::Seen;
use crate::simulation::world::World;
use crate::wire::proto::Zxid;
pub use crate::wire::proto::records::WatchKind as Kind;
use crate::wire::proto::records::{SetPersistentWatches, SetWatches};
use std::fmt;

/// A watch that a client has, and up to where it has heard.
#[derive(Debug, Clone)]
pub struct Watch {
    pub path: String,
    pub kind: Kind,
    /// What it hears next is at this place of what was seen, or behind it.
    pub from: usize,
}

impl Watch {
    fn stays(&self) -> bool {
        matches!(self.kind, Kind::Persistent | Kind::Recursive)
    }

    fn hears(&self, seen: &Seen) -> bool {
        let here = seen.path == self.path;
        let below = || self.path == "/" || seen.path.strip_prefix(&self.path).is_some_and(|rest| rest.starts_with('/'));
        match self.kind {
            Kind::Data | Kind::Exist => here && seen.event != event::CHILDREN_CHANGED,
            Kind::Child => here && matches!(seen.event, event::CHILDREN_CHANGED | event::DELETED),
            Kind::Persistent => here,
            Kind::Recursive => (here || below()) && seen.event != event::CHILDREN_CHANGED,
        }
    }

    /// Goes on to what it hears next.
    fn next<'a>(&mut self, seen: &'a [Seen]) -> Option<&'a Seen> {
        while let Some(next) = seen.get(self.from) {
            if self.hears(next) {
                return Some(next);
            }
            self.from += 1;
        }
        None
    }
}

impl fmt::Display for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} watch of {}", self.kind, self.path)
    }
}

/// Of a client that comes back: what it watches, and the last zxid it has seen.
pub fn set_watches(client: &Client) -> (SetWatches<'_>, SetPersistentWatches<'_>) {
    let list = |kind| {
        let of_kind = client.watches.iter().filter(|watch| watch.kind == kind);
        Some(of_kind.map(|watch| Some(watch.path.as_str().into())).collect())
    };
    let standard = SetWatches {
        relative_zxid: client.last_seen.0,
        data_watches: list(Kind::Data),
        exist_watches: list(Kind::Exist),
        child_watches: list(Kind::Child),
    };
    let persistent = SetPersistentWatches {
        persistent_watches: list(Kind::Persistent),
        persistent_recursive_watches: list(Kind::Recursive),
    };
    (standard, persistent)
}

impl World {
    /// A read of a server at `zxid` has left a watch.
    pub fn watches_from(&mut self, c: usize, path: &str, kind: Kind, zxid: Zxid) {
        let from = self.history.seen_until(zxid);
        let watches = &mut self.clients[c].watches;
        if !watches.iter().any(|watch| watch.path == path && watch.kind == kind) {
            watches.push(Watch { path: path.to_owned(), kind, from });
        }
    }

    /// An answer shows a server at `zxid`: whoever waits for a change up to there has heard of it.
    pub fn shows(&mut self, c: usize, zxid: Zxid) {
        for watch in &mut self.clients[c].watches {
            if let Some(next) = watch.next(&self.history.seen)
                && next.zxid <= zxid
            {
                let why = format!("WATCH-1: client {c} sees {zxid} before its {watch} tells of {next:?}");
                return self.history.fail(why);
            }
        }
    }

    /// An event comes.
    pub fn event(&mut self, c: usize, zxid: Zxid, event: i32, path: &str, resumes: bool) {
        self.report.watched += 1;
        if zxid == Zxid(-1) {
            return self.missed_event(c, event, path, resumes);
        }
        let client = &mut self.clients[c];
        if zxid <= client.last_seen {
            let last = client.last_seen;
            return self
                .history
                .fail(format!("WATCH-1: client {c} hears of {path} at {zxid} after an answer at {last}"));
        }
        let (seen, mut heard) = (&self.history.seen, None);
        client.watches.retain_mut(|watch| {
            let is_it =
                watch.next(seen).is_some_and(|next| next.zxid == zxid && next.event == event && next.path == path);
            if is_it {
                heard = Some(watch.from);
                watch.from += 1;
            }
            !is_it || watch.stays()
        });
        match heard {
            None => {
                self.history.fail(format!("WATCH-3: client {c} hears of {event} {path} at {zxid}, and waits for none"))
            }
            Some(at) if at < client.heard => {
                self.history
                    .fail(format!("WATCH-2: client {c} hears of {event} {path} at {zxid} behind a later change"));
            }
            Some(at) => client.heard = at,
        }
    }

    /// What happened while a client was away is told in front of the answer to its setWatches; each list is told by itself.
    fn missed_event(&mut self, c: usize, event: i32, path: &str, resumes: bool) {
        let client = &mut self.clients[c];
        let tells = |kind| match kind {
            Kind::Data => matches!(event, event::DATA_CHANGED | event::DELETED),
            Kind::Exist => event == event::CREATED,
            Kind::Child => matches!(event, event::CHILDREN_CHANGED | event::DELETED),
            Kind::Persistent | Kind::Recursive => false,
        };
        let at = client.watches.iter().position(|watch| watch.path == path && tells(watch.kind));
        match at.filter(|_| resumes) {
            None => {
                self.history.fail(format!("WATCH-4: client {c} is told that it missed {event} {path}, and did not"))
            }
            Some(at) => {
                let mut watch = client.watches.remove(at);
                if watch.next(&self.history.seen).is_none() {
                    self.history
                        .fail(format!("WATCH-4: client {c} is told that its {watch} missed {event}: nothing was"));
                }
            }
        }
    }

    /// A client remembers the zxids of replies only, so its persistent watches hear again what came after the last reply.
    pub fn rewind_watches(&mut self, c: usize) {
        let from = self.history.seen_until(self.clients[c].last_seen);
        self.clients[c].watches.iter_mut().filter(|watch| watch.stays()).for_each(|watch| watch.from = from);
    }

    /// The watches are set again on a server at `zxid`, and what was missed has been told.
    pub fn resumed(&mut self, c: usize, zxid: Zxid) {
        let until = self.history.seen_until(zxid);
        // A server that knows one of the missed changes knows them all.
        let has_caught_up = self.clients[c].heard > 0;
        for watch in &mut self.clients[c].watches {
            if watch.kind == Kind::Exist && self.history.value(&watch.path, zxid).is_some() {
                return self.history.fail(format!("WATCH-4: client {c} was not told that {} is there", watch.path));
            }
            // Otherwise persistent watches are not told what they missed, nor are those who wait for a node that came and went.
            if !has_caught_up && (watch.stays() || watch.kind == Kind::Exist) {
                watch.from = until;
            }
        }
        self.shows(c, zxid);
    }
}
