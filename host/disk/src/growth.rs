//! Decides when the log on disk may outgrow the one in memory, and when a snapshot is due
//! (thesis 5.1.2).

/// The sizes of the snapshot, and of the entries written since.
pub(crate) struct Growth {
    /// The capacity of the log in memory, once a long log is allowed.
    pub(crate) memory: Option<u64>,
    /// Whether the segment being written is marked as long.
    pub(crate) is_marked: bool,
    snapshot: u64,
    logged: u64,
    /// How much of `logged` the snapshot being saved covers.
    covered: u64,
}

impl Growth {
    pub(crate) const fn new(snapshot: u64, logged: u64, is_marked: bool) -> Self {
        Self { memory: None, is_marked, snapshot, logged, covered: 0 }
    }

    pub(crate) const fn snapshot_bytes(&self) -> u64 {
        self.snapshot
    }

    pub(crate) const fn on_logged(&mut self, bytes: u64) {
        self.logged += bytes;
    }

    pub(crate) const fn on_submitted(&mut self) {
        self.covered = self.logged;
    }

    pub(crate) const fn on_saved(&mut self, length: u64) {
        self.snapshot = length;
        self.logged = self.logged.saturating_sub(self.covered);
    }

    /// Records a snapshot that has replaced the whole log.
    pub(crate) const fn on_replaced(&mut self, length: u64) {
        (self.snapshot, self.logged, self.covered) = (length, 0, 0);
    }

    /// The free bytes that a long log needs, if the state is large enough for one. Each entry may
    /// have enlarged the next snapshot.
    pub(crate) fn space_wanted(&self) -> Option<u64> {
        let memory = self.memory.filter(|memory| self.snapshot > *memory)?;
        Some(self.snapshot + self.logged + 2 * memory)
    }

    /// Whether the node may drop entries without a snapshot. If snapshots fall far behind, it may
    /// not, and so its full log slows the clients down.
    #[inline]
    pub(crate) fn is_long(&self) -> bool {
        let is_within =
            |memory| self.snapshot > memory && self.logged < 2 * (self.snapshot + memory);
        self.is_marked && self.memory.is_some_and(is_within)
    }

    /// A snapshot starts at two thirds of the state's size. With the entries that arrive while it
    /// is written, a restart then reads no more log than state.
    #[inline]
    pub(crate) const fn is_snapshot_due(&self) -> bool {
        self.logged >= self.snapshot / 3 * 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(snapshot: u64) -> Growth {
        Growth { memory: Some(100), ..Growth::new(snapshot, 0, true) }
    }

    #[test]
    fn a_log_is_long_only_if_allowed_marked_and_beside_a_larger_state() {
        assert!(allowed(101).is_long());
        assert!(!allowed(100).is_long() && allowed(100).space_wanted().is_none());
        assert!(!Growth { is_marked: false, ..allowed(101) }.is_long());
        let forbidden = Growth { memory: None, ..allowed(101) };
        assert!(!forbidden.is_long() && forbidden.space_wanted().is_none());
    }

    #[test]
    fn entries_that_arrive_during_a_snapshot_count_towards_the_next() {
        let mut growth = allowed(900);
        growth.on_logged(599);
        assert!(!growth.is_snapshot_due());
        growth.on_logged(1);
        assert!(growth.is_snapshot_due());
        growth.on_submitted();
        growth.on_logged(599);
        growth.on_saved(900);
        assert!(!growth.is_snapshot_due());
        growth.on_logged(1);
        assert!(growth.is_snapshot_due());
    }

    #[test]
    fn the_log_stops_growing_at_twice_the_state_and_the_memory() {
        let mut growth = allowed(900);
        growth.on_logged(1999);
        assert!(growth.is_long());
        growth.on_logged(1);
        assert!(!growth.is_long());
    }
}
