//! Followers with less snapshot space than their leader, media that corrupt received chunks, and
//! machines that sleep with their clocks stopped.

use super::Plan;
use crate::dimensions::{Choice, Dimension};
use crate::excuses;
use crate::faults::{Trouble, victim};
use crate::queue::Micros;

impl Plan {
    /// Gives up to two nodes little snapshot space until the calm.
    pub(super) fn with_small_rooms(mut self, choice: &Choice) -> Self {
        let drawn = choice.draws(Dimension::Rooms, self.seed);
        let Some(mut chance) = drawn else { return self };
        let place = chance.place(self.nodes());
        self.small_rooms = vec![place, (place + 2) % self.nodes()];
        self.disk.habits.damaging = chance.pick(&[0, 20, 200]);
        self
    }

    /// Leases depend on running clocks, so runs with leases have no sleep.
    pub(super) fn with_sleep(mut self, choice: &Choice) -> Self {
        let drawn = choice.draws(Dimension::Sleep, self.seed);
        let drawn = drawn.filter(|_| !excuses::LEASE_CLOCKS.covers(self.lease.is_some()));
        let Some(mut chance) = drawn else { return self };
        let chance = &mut chance;
        let (nodes, election) = (self.nodes(), self.election().0);
        for phase in &mut self.phases {
            for _ in 0..chance.between(0, 2) {
                let at = Micros(chance.below(phase.length.0));
                let length = Micros(election * chance.between(1, 100) / 10);
                phase.troubles.push((at, Trouble::Sleep { victim: victim(nodes, chance), length }));
            }
        }
        self
    }
}
