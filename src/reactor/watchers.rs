//! The connections that watch one path, each with its watch modes as bits. Most paths have one watcher, which needs no
//! allocation. `watches` keeps one such set for data watches and one for child watches.

use super::Number;
use hashbrown::HashMap;

#[derive(Debug, Default)]
pub(super) enum Watchers {
    #[default]
    None,
    One(Number, u8),
    Many(Box<HashMap<Number, u8>>),
}

impl Watchers {
    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Watchers::None)
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Watchers::None => 0,
            Watchers::One(..) => 1,
            Watchers::Many(all) => all.len(),
        }
    }

    /// The modes of a connection; 0 if it has none.
    pub(super) fn get(&self, number: Number) -> u8 {
        match self {
            Watchers::One(only, modes) if *only == number => *modes,
            Watchers::Many(all) => all.get(&number).copied().unwrap_or(0),
            _ => 0,
        }
    }

    /// Replaces the modes of a connection; 0 removes it.
    pub(super) fn set(&mut self, number: Number, modes: u8) {
        match (&mut *self, modes) {
            (Watchers::Many(all), 0) => {
                all.remove(&number);
                if all.is_empty() {
                    *self = Watchers::None;
                } else if all.len() < all.capacity() / 8 {
                    all.shrink_to_fit();
                }
            }
            (Watchers::Many(all), _) => drop(all.insert(number, modes)),
            (Watchers::One(only, _), 0) if *only == number => *self = Watchers::None,
            (_, 0) => {}
            (Watchers::One(other, its), _) if *other != number => {
                *self = Watchers::Many(Box::new([(*other, *its), (number, modes)].into()));
            }
            _ => *self = Watchers::One(number, modes),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Number, u8)> {
        let (one, many) = match self {
            Watchers::None => (None, None),
            Watchers::One(number, modes) => (Some((*number, *modes)), None),
            Watchers::Many(all) => (None, Some(all.iter().map(|(number, modes)| (*number, *modes)))),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    /// The connections that have one of these modes.
    pub(super) fn with(&self, mask: u8) -> impl Iterator<Item = Number> {
        self.iter().filter(move |(_, modes)| modes & mask != 0).map(|(number, _)| number)
    }
}
