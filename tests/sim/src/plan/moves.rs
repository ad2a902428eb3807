//! Members that move: some, or all at once, while they run or with a restart.

use super::Plan;
use crate::dimensions::{Choice, Dimension};
use crate::faults::{Trouble, Victim};
use crate::queue::Micros;

impl Plan {
    /// Moves some nodes to a new address in each phase.
    pub(super) fn with_moves(mut self, choice: &Choice) -> Self {
        let Some(mut chance) = choice.draws(Dimension::Moves, self.seed) else { return self };
        let chance = &mut chance;
        self.has_moves = true;
        let nodes = self.nodes();
        for phase in &mut self.phases {
            let at = Micros(chance.below(phase.length.0));
            let (is_everybody, restarts) = (chance.permille(300), chance.coin());
            for node in 0..nodes {
                if is_everybody || chance.permille(300) {
                    let victim = Victim::Node(node);
                    phase.troubles.push((at, Trouble::Move { victim, restarts }));
                }
            }
        }
        self
    }
}
