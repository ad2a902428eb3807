//! Wide sessions, and members that cannot apply them.

use super::{Plan, Tables};
use crate::dimensions::{Choice, Dimension};

/// What a node's program does about wide sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// A server that allows them from this life on. Lives are counted from 1.
    Server {
        /// Its first life after the upgrade.
        since_life: u32,
    },
    /// A board that holds data, and has room for only four plain sessions.
    Small,
}

impl Plan {
    pub(super) fn with_wide_sessions(mut self, choice: &Choice) -> Self {
        let chance = choice.draws(Dimension::Wide, self.seed).filter(|_| cfg!(feature = "alloc"));
        let Some(mut chance) = chance else { return self };
        // A cluster that outgrows its founders cannot wait.
        let has_small = !self.is_outgrown && chance.permille(500);
        // A leader of an earlier version makes no room for a board.
        let is_upgraded = chance.permille(500) && !has_small;
        for node in 0..self.nodes() {
            let is_late = node >= self.founders || self.late.iter().any(|(late, _)| *late == node);
            let is_small = has_small && chance.permille(if is_late { 500 } else { 30 });
            let is_old = is_upgraded && chance.coin();
            let since_life = if is_old { chance.pick(&[2, 2, 3, u32::MAX]) } else { 1 };
            self.programs.push(match is_small && !self.is_witness(node) {
                true => Program::Small,
                false => Program::Server { since_life },
            });
        }
        if self.programs.contains(&Program::Small) {
            self.tables = Tables::Roomy;
        }
        self.clients.count = chance.between(4, 8) as usize;
        // An abandoned command parks its lane.
        self.clients.quitting = chance.pick(&[50, 200, 500]);
        let room = &mut self.disk.habits.snapshot_room;
        *room = room.saturating_add(LANES_BYTES);
        self
    }

    /// Whether a node applies wide sessions in one of its lives.
    #[must_use]
    pub fn allows_wide(&self, node: usize, life: u32) -> bool {
        matches!(self.programs.get(node), Some(Program::Server { since_life }) if life >= *since_life)
    }

    /// Whether a node is a board that holds data.
    #[must_use]
    pub fn is_small(&self, node: usize) -> bool {
        self.programs.get(node) == Some(&Program::Small)
    }
}

/// What lanes usually add to a snapshot.
const LANES_BYTES: u64 = 500;
