//! Disks that hang for minutes: writes neither complete nor fail until the disk resumes.

use super::Plan;
use crate::dimensions::{Choice, Dimension};
use crate::faults::{Trouble, victim};
use crate::queue::Micros;

impl Plan {
    /// Hangs some disks during the phases and, in some runs, a leader's throughout the calm.
    pub(super) fn with_hanging_disks(mut self, choice: &Choice) -> Self {
        let drawn = choice.draws(Dimension::Hangs, self.seed);
        let Some(mut chance) = drawn.filter(|_| !self.disk.habits.is_memory) else { return self };
        let chance = &mut chance;
        let (nodes, election) = (self.nodes(), self.election().0);
        for phase in &mut self.phases {
            for _ in 0..chance.between(0, 2) {
                let at = Micros(chance.below(phase.length.0));
                let length = Micros(election * chance.between(1, 100) / 10);
                phase.troubles.push((at, Trouble::Hang { victim: victim(nodes, chance), length }));
            }
        }
        let loses = self.is_operated || self.is_forgetful || self.is_first_start;
        self.hangs_in_calm = self.founders > 2 && !loses && chance.coin();
        self
    }

    /// Fills some disks for a while and, in some runs, a leader's throughout the calm.
    pub(super) fn with_full_disks(mut self, choice: &Choice) -> Self {
        let drawn = choice.draws(Dimension::FullDisks, self.seed);
        let Some(mut chance) = drawn.filter(|_| !self.disk.habits.is_memory) else { return self };
        let chance = &mut chance;
        let nodes = self.nodes();
        for phase in &mut self.phases {
            let victim = victim(nodes, chance);
            let begin = chance.below(phase.length.0);
            let end = chance.between(begin, phase.length.0);
            phase.troubles.push((Micros(begin), Trouble::Full { victim, is_full: true }));
            phase.troubles.push((Micros(end), Trouble::Full { victim, is_full: false }));
        }
        let loses = self.is_operated || self.is_forgetful || self.is_first_start;
        let may = self.founders > 2 && !loses && !self.hangs_in_calm;
        self.is_full_in_calm = may && chance.coin();
        self
    }
}
