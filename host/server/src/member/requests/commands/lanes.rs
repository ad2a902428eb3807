//! The lanes of a wide session.

use std::collections::VecDeque;

use coracle::internal::{LANES, Lane};

/// Hands out the lanes that carry no command.
#[derive(Default)]
pub struct Lanes {
    free: Vec<Lane>,
    /// The first lane that was never used. Every member keeps a response for each that was.
    unused: u16,
    /// The lanes of commands whose outcome is unknown, the oldest first. Such a command can be retried
    /// until its lane is used again.
    parked: VecDeque<Lane>,
}

impl Lanes {
    pub fn take(&mut self) -> Option<Lane> {
        if self.free.is_empty() && self.unused < LANES {
            self.unused += 1;
            return Some(Lane::new(self.unused - 1));
        }
        self.free.pop().or_else(|| self.parked.pop_front())
    }

    /// Takes back a lane whose last request had this number.
    pub fn release(&mut self, lane: Lane, number: u64) {
        self.free.push(lane.next(number));
    }

    /// Like [`release`](Self::release), but uses the lane again as late as possible.
    pub fn park(&mut self, lane: Lane, number: u64) {
        self.parked.push_back(lane.after_ticket(number));
    }

    pub fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }
}
