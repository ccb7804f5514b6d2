//! The latest important events, for the report of a failure, and the output of a verbose run.

use std::collections::VecDeque;
use std::fmt::Arguments;

/// How many notes a failure report has.
const NOTES_MAX: usize = 400;

pub struct Journal {
    notes: VecDeque<(i64, usize, &'static str, i64, i64)>,
    pub is_verbose: bool,
}

impl Journal {
    pub fn new(is_verbose: bool) -> Self {
        Journal { notes: VecDeque::new(), is_verbose }
    }

    /// Remembers an important event of server `n`.
    pub fn note(&mut self, now: i64, n: usize, what: &'static str, a: i64, b: i64) {
        self.say(now, n, format_args!("{what} {a:#x} {b:#x}"));
        self.notes.push_back((now, n, what, a, b));
        if self.notes.len() > NOTES_MAX {
            self.notes.pop_front();
        }
    }

    /// Prints a detail of server `n`, if the run is verbose.
    pub fn say(&self, now: i64, n: usize, what: Arguments<'_>) {
        if self.is_verbose {
            eprintln!("{now:>6} server {} {what}", n + 1);
        }
    }

    /// The latest notes.
    pub fn story(&self) -> Vec<String> {
        self.notes.iter().map(|(at, n, what, a, b)| format!("{at:>6} server {} {what} {a:#x} {b:#x}", n + 1)).collect()
    }
}
