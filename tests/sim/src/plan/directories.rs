//! Nodes that are started with a wrong, empty directory, and later with their own again.

use super::Plan;
use crate::dimensions::{Choice, Dimension};
use crate::excuses;
use crate::faults::{Trouble, Victim};
use crate::queue::Micros;

impl Plan {
    /// Gives one node a wrong directory once, in a run that loses no other data. Processes exit
    /// when their nodes report removal.
    pub(super) fn with_wrong_directories(mut self, choice: &Choice) -> Self {
        let is_sound = self.founders > 2 && !self.disk.habits.is_memory && !self.is_forgetful;
        let drawn = choice.draws(Dimension::Directories, self.seed);
        let Some(mut chance) = drawn.filter(|_| is_sound && !self.is_operated) else { return self };
        if excuses::WITNESSED_COPY.covers(!self.witnesses.is_empty()) {
            return self;
        }
        let chance = &mut chance;
        self.heeds_removal = true;
        for phase in &mut self.phases {
            phase.troubles.retain(|(_, trouble)| !matches!(trouble, Trouble::Wipe { .. }));
        }
        let victim = Victim::Node(chance.place(self.founders));
        let election = self.election().0;
        let place = chance.place(self.phases.len());
        let phase = &mut self.phases[place];
        let at = Micros(chance.below(phase.length.0));
        let length = Micros(election * chance.between(5, 100) / 10);
        phase.length = phase.length.max(at.plus(length).plus(Micros(election)));
        phase.troubles.push((at, Trouble::WrongDirectory { victim }));
        phase.troubles.push((at.plus(length), Trouble::OwnDirectory { victim }));
        self
    }
}
