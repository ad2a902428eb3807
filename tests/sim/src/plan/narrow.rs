//! Rate-limited links that drop excess datagrams, combined with large snapshots.

use super::Plan;
use crate::dimensions::{Choice, Dimension};
use crate::network::Narrowness;

impl Plan {
    /// Makes the window larger than a link can carry.
    pub(super) fn with_narrow_links(mut self, choice: &Choice) -> Self {
        let drawn = choice.draws(Dimension::NarrowLinks, self.seed);
        let Some(mut chance) = drawn.filter(|_| !self.disk.habits.is_memory) else { return self };
        let span = self.calm.round_trip();
        // Leave capacity for heartbeats and their replies, or no cluster could work.
        let heartbeats = span.0 / (self.timing.heartbeat.0 * self.tick.0);
        self.narrowness =
            Some(Narrowness { datagrams: chance.between(8, 16) + 2 * heartbeats, span });
        self.window_bytes = 65536;
        self.disk.habits.snapshot_room = u64::MAX;
        self.ballast = chance.between(10, 60) as usize * 1024;
        self
    }
}
