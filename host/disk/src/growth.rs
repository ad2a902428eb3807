//! Decides when the log on disk may outgrow the one in memory, and when a snapshot is due
//! (thesis 5.1.2).

/// The sizes of the snapshot, and of the entries written since.
pub(crate) struct Growth {
    /// The capacity of the log in memory, once a long log is allowed.
    pub(crate) memory: Option<u64>,
    /// If the snapshots are checkpoints of a state that is stored elsewhere: the bytes that the log
    /// may take. Their size then says nothing about the state's.
    pub(crate) fixed_budget: Option<u64>,
    /// Whether the segment being written is marked as long.
    pub(crate) is_marked: bool,
    /// Whether a follower is receiving the snapshot, or this node is catching up.
    pub(crate) is_busy: bool,
    /// Whether a segment is damaged, so that a restart might fail without a new snapshot.
    pub(crate) is_damaged: bool,
    /// Whether the snapshot being saved is to replace such a segment.
    is_repairing: bool,
    snapshot: u64,
    logged: u64,
    entries: u64,
    /// How much of `logged` and `entries` the snapshot being saved covers.
    covered: (u64, u64),
}

impl Growth {
    pub(crate) const fn new(snapshot: u64, (logged, entries): (u64, u64), is_marked: bool) -> Self {
        let (is_busy, is_damaged, is_repairing, covered) = (false, false, false, (0, 0));
        Self {
            memory: None,
            fixed_budget: None,
            is_marked,
            is_busy,
            is_damaged,
            is_repairing,
            snapshot,
            logged,
            entries,
            covered,
        }
    }

    pub(crate) const fn snapshot_bytes(&self) -> u64 {
        self.snapshot
    }

    pub(crate) const fn on_logged(&mut self, bytes: u64, entries: u64) {
        self.logged += bytes;
        self.entries += entries;
    }

    pub(crate) const fn on_submitted(&mut self) {
        self.covered = (self.logged, self.entries);
        (self.is_repairing, self.is_damaged) = (self.is_damaged, false);
    }

    pub(crate) const fn on_refused(&mut self) {
        self.is_damaged |= self.is_repairing;
    }

    pub(crate) const fn on_saved(&mut self, length: u64) {
        self.snapshot = length;
        self.logged = self.logged.saturating_sub(self.covered.0);
        self.entries = self.entries.saturating_sub(self.covered.1);
    }

    /// Records a snapshot that has replaced the whole log.
    pub(crate) const fn on_replaced(&mut self, length: u64) {
        (self.snapshot, self.is_damaged) = (length, false);
        (self.logged, self.entries, self.covered) = (0, 0, (0, 0));
    }

    /// The free bytes that a long log needs, if the state is large enough for one. Each entry may
    /// have enlarged the next snapshot.
    pub(crate) fn space_wanted(&self) -> Option<u64> {
        let next_snapshot =
            if self.fixed_budget.is_some() { 0 } else { self.snapshot + self.logged };
        Some(next_snapshot + 2 * self.outgrown_memory()?)
    }

    /// The capacity of the log in memory, if the state is larger than that.
    #[inline]
    fn outgrown_memory(&self) -> Option<u64> {
        self.memory.filter(|memory| self.fixed_budget.map_or(self.snapshot > *memory, |it| it > 0))
    }

    /// Whether the node may drop entries without a snapshot. If snapshots fall far behind, it may
    /// not, and so its full log slows the clients down.
    #[inline]
    pub(crate) fn is_long(&self) -> bool {
        self.is_marked && self.logged < self.budget()
    }

    /// The most bytes that a long log may take; zero if the state is too small for one.
    #[inline]
    pub(crate) fn budget(&self) -> u64 {
        let budget = |memory| self.fixed_budget.unwrap_or(2 * (self.snapshot + memory));
        self.outgrown_memory().map_or(0, budget)
    }

    /// A snapshot starts at two thirds of the state's size. With the entries that arrive while it
    /// is written, a restart then reads no more log than state. Small entries take longer to replay, so
    /// their number counts too. A busy node waits for twice the bytes: a snapshot would cut a transfer off.
    #[inline]
    pub(crate) const fn is_snapshot_due(&self) -> bool {
        if self.fixed_budget.is_some() {
            // The owner of the state decides when a checkpoint is due.
            return self.is_damaged;
        }
        let factor = if self.is_busy { 2 } else { 1 };
        self.logged >= self.snapshot / 3 * 2 * factor
            || self.entries >= MAX_REPLAY_ENTRIES && !self.is_busy
            || self.is_damaged
    }
}

/// Replaying this many takes some seconds.
const MAX_REPLAY_ENTRIES: u64 = 2_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(snapshot: u64) -> Growth {
        Growth { memory: Some(100), ..Growth::new(snapshot, (0, 0), true) }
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
        growth.on_logged(599, 1);
        assert!(!growth.is_snapshot_due());
        growth.on_logged(1, 1);
        assert!(growth.is_snapshot_due());
        growth.on_submitted();
        growth.on_logged(599, 1);
        growth.on_saved(900);
        assert!(!growth.is_snapshot_due());
        growth.on_logged(1, 1);
        assert!(growth.is_snapshot_due());
    }

    #[test]
    fn a_snapshot_is_due_by_bytes_or_by_entries_and_during_a_transfer_by_twice_the_bytes() {
        for (bytes, entries) in [(600 << 20, 1), (1, MAX_REPLAY_ENTRIES)] {
            let mut growth = allowed(900 << 20);
            growth.on_logged(bytes - 1, entries - 1);
            assert!(!growth.is_snapshot_due());
            growth.on_logged(1, 1);
            assert!(growth.is_snapshot_due());
            growth.is_busy = true;
            assert!(!growth.is_snapshot_due());
            growth.on_logged(bytes, entries);
            assert_eq!(growth.is_snapshot_due(), entries == 1);
            growth.is_busy = false;
            growth.on_submitted();
            growth.on_saved(900 << 20);
            assert!(!growth.is_snapshot_due());
        }
    }

    #[test]
    fn damage_asks_for_snapshots_until_a_later_one_is_saved() {
        let mut growth = allowed(900);
        growth.on_submitted();
        growth.is_damaged = true;
        growth.on_saved(900);
        assert!(growth.is_snapshot_due());
        growth.on_submitted();
        growth.on_refused();
        assert!(growth.is_snapshot_due());
        growth.on_submitted();
        growth.on_saved(900);
        assert!(!growth.is_snapshot_due());
    }

    #[test]
    fn the_log_stops_growing_at_twice_the_state_and_the_memory() {
        let mut growth = allowed(900);
        growth.on_logged(1999, 1);
        assert!(growth.is_long());
        growth.on_logged(1, 1);
        assert!(!growth.is_long());
    }
}
