//! Random choices for the workloads. Each choice takes one number from the run's generator, so a change to the order
//! or the weights of a table changes what every seed does.

use crate::simulation::world::World;
use bytes::Bytes;

impl World {
    /// Draws one of equally likely choices.
    pub(super) fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }

    /// Draws a choice with a probability that is proportional to its weight.
    pub(super) fn weighted<T: Copy>(&mut self, choices: &[(T, usize)]) -> T {
        let total = choices.iter().map(|(_, weight)| weight).sum();
        let mut remaining = self.index(total);

        for &(choice, weight) in choices {
            if remaining < weight {
                return choice;
            }
            remaining -= weight;
        }
        unreachable!("the drawn number is below the sum of the weights")
    }

    /// Data that no other write of this run has.
    pub(super) fn unique_data(&mut self, client: usize) -> Bytes {
        self.clients[client].counter += 1;
        Bytes::from(format!("{client}.{}", self.clients[client].counter))
    }
}
