//! Makes the core wait for a barrier job, such as the write of an epoch. Later outputs are withheld and inputs are
//! queued until the job is done, so no peer learns of the change before it is durable (D3, D4). Client deadlines and a
//! leader's status reports bypass the barrier.

use crate::member::{Input, Output};
use std::collections::VecDeque;

#[derive(Default)]
pub(in crate::member) struct Barrier {
    /// The outputs that wait. `None` if no barrier job is outstanding.
    withheld: Option<Vec<Output>>,
    deferred: VecDeque<Input>,
}

impl Barrier {
    pub fn is_outstanding(&self) -> bool {
        self.withheld.is_some()
    }

    /// Appends an output to `out`, unless it must wait.
    pub fn emit(&mut self, output: Output, out: &mut Vec<Output>) {
        if let Some(withheld) = &mut self.withheld {
            return withheld.push(output);
        }
        if matches!(&output, Output::Job(job) if job.is_barrier()) {
            self.withheld = Some(Vec::new());
        }
        out.push(output);
    }

    /// The job is done. Releases the outputs up to the next barrier job.
    pub fn complete(&mut self, out: &mut Vec<Output>) {
        let withheld = self.withheld.take().expect("a barrier job is outstanding");
        withheld.into_iter().for_each(|output| self.emit(output, out));
    }

    pub fn defer(&mut self, input: Input) {
        self.deferred.push_back(input);
    }

    /// The oldest queued input, if it may run now.
    pub fn next_input(&mut self) -> Option<Input> {
        if self.is_outstanding() { None } else { self.deferred.pop_front() }
    }
}
