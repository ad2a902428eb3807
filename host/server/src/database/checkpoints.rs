//! Decides when a database is synced, and when its snapshot is a checkpoint or an export.
//!
//! A *checkpoint* holds the sessions and names a synced bookmark, so it lets the log drop entries at
//! little cost. An *export* also holds all rows, and is taken only for a follower that needs it.

use coracle::internal::SnapshotKind;
use coracle::{Index, Ticks};

use crate::service::Position;

#[derive(Default)]
pub struct Checkpoints {
    /// The last entry of the stored snapshot.
    pub covered: Index,
    is_export_stored: bool,
    /// The totals of bytes and transactions when that snapshot was taken, and the one being saved.
    stored_totals: Totals,
    saved_totals: Totals,
    /// The kind that is being saved, or was saved last.
    pub is_exporting: bool,
    /// When a follower last needed the stored export, and when another export may be tried.
    export_used_at: Ticks,
    export_at: Ticks,
    /// The exports in a row that have failed, or that a follower has not accepted.
    failures: u32,
    is_sending: bool,
    is_due: bool,
    /// Whether an export has failed since the last snapshot. The member counts as full until it stores
    /// another, so a checkpoint follows.
    has_export_failed: bool,
    /// The count of sent chunks before the present series of exports, and when it last had a transfer.
    chunks_before: u32,
    sent_at: Ticks,
    /// Whether that series has been sent more often than the members can need it, and whether that
    /// has yet to be reported. A follower that cannot read an export stops, and asks again after
    /// each restart.
    is_send_limit_reached: bool,
    pub has_rejected_export: bool,
    now: Ticks,
}

pub type Totals = (u64, u64);

impl Checkpoints {
    /// Records a snapshot that this member has found at its start, or received.
    pub const fn on_found(&mut self, covered: Index, is_export: bool) {
        (self.covered, self.is_export_stored) = (covered, is_export);
    }

    pub fn is_due(&mut self, position: &Position, (bytes, transactions): Totals) -> bool {
        let Position { now, applied, log, is_log_long, is_sending, is_advancing, .. } = *position;
        (self.now, self.is_sending) = (now, is_sending);
        // A sync writes every changed page, so it comes early only if the log needs the space.
        let parts = if is_log_long { 1 } else { 4 };
        self.is_due = self.has_export_failed
            || bytes - self.stored_totals.0 >= MAX_BYTES.min(log.bytes() as u64 / parts)
            || transactions - self.stored_totals.1 >= MAX_TRANSACTIONS
            || applied.since(self.covered) >= MAX_ENTRIES.min(log.slots() as u64 / parts);
        if is_advancing {
            self.export_used_at = now;
        }
        self.count_chunks(position);
        // A checkpoint would cut a transfer off, but an export that nobody needs wastes the disk.
        if self.is_export_stored { self.is_export_unused() } else { self.is_due }
    }

    fn count_chunks(&mut self, position: &Position) {
        if self.now.since(self.sent_at) >= SERIES_GAP {
            self.chunks_before = position.chunks_sent;
        }
        if !position.is_sending {
            return;
        }
        self.sent_at = self.now;
        // A path that needs small or repeated chunks gets more with each attempt.
        let allowed = position.chunks_for_all.saturating_mul(2 << self.failures.min(MAX_DOUBLINGS));
        if allowed > 0 && u64::from(position.chunks_sent - self.chunks_before) > allowed {
            (self.is_send_limit_reached, self.has_rejected_export) = (true, true);
            self.chunks_before = position.chunks_sent;
        }
    }

    fn is_export_unused(&self) -> bool {
        self.is_export_stored
            && (self.is_send_limit_reached
                || self.now.since(self.export_used_at) >= EXPORT_IDLE_TIMEOUT)
    }

    /// The kind of the next snapshot, if one should be taken.
    pub fn choose(&self, is_for_follower: bool) -> Option<SnapshotKind> {
        if self.is_export_unused() {
            return Some(SnapshotKind::Checkpoint);
        }
        if is_for_follower && self.now >= self.export_at {
            return Some(SnapshotKind::Complete);
        }
        (!is_for_follower || self.is_due).then_some(SnapshotKind::Checkpoint)
    }

    pub fn on_submitted(&mut self, kind: SnapshotKind, totals: Totals) {
        (self.is_exporting, self.saved_totals) = (kind == SnapshotKind::Complete, totals);
    }

    /// Takes the last entry of the snapshot that is stored now, or `None` if it has failed.
    pub fn on_saved(&mut self, stored: Option<Index>) {
        match stored {
            Some(covered) => {
                // A follower whose disk is full answers, but accepts nothing.
                match (self.is_export_unused(), self.is_sending || self.is_send_limit_reached) {
                    (true, true) => self.postpone_export(),
                    (true, false) => self.failures = 0,
                    (false, _) => {}
                }
                self.on_found(covered, self.is_exporting);
                (self.stored_totals, self.export_used_at) = (self.saved_totals, self.now);
                (self.is_due, self.has_export_failed, self.is_send_limit_reached) =
                    (false, false, false);
            }
            None if self.is_exporting => {
                self.has_export_failed = true;
                self.postpone_export();
            }
            None => {}
        }
    }

    fn postpone_export(&mut self) {
        self.export_at = self.now.plus(Ticks(EXPORT_PAUSE.0 << self.failures.min(MAX_DOUBLINGS)));
        self.failures = self.failures.saturating_add(1);
    }
}

/// These bound what one run adds to the log and the bookmarks that the next start must read.
const MAX_BYTES: u64 = 16 << 20;
const MAX_TRANSACTIONS: u64 = 10_000;
const MAX_ENTRIES: u64 = 100_000;
/// A follower that stores a large export may be silent for some seconds.
const EXPORT_IDLE_TIMEOUT: Ticks = Ticks(10_000_000);
/// The wait after an export that has failed or was not accepted. It doubles up to about five
/// minutes.
const EXPORT_PAUSE: Ticks = Ticks(10_000_000);
const MAX_DOUBLINGS: u32 = 5;
/// Transfers that are further apart are not counted together.
const SERIES_GAP: Ticks = Ticks(120_000_000);

#[cfg(test)]
mod tests {
    use coracle::LogSize;

    use super::*;

    /// Plays ten minutes of writes beside a follower that needs an export. Returns the seconds at which
    /// exports were taken, and the number of checkpoints.
    fn play(is_advancing: bool) -> (Vec<u64>, u32) {
        let (mut state, mut exports, mut checkpoints) = (Checkpoints::default(), Vec::new(), 0);
        for second in 0..600 {
            let is_sending = state.is_export_stored;
            let position = Position {
                now: Ticks(second * 1_000_000),
                applied: Index(second * MAX_ENTRIES),
                log: LogSize::new(1 << 20, 1 << 10),
                is_log_long: true,
                is_sending,
                is_advancing: is_sending && is_advancing,
                chunks_sent: 0,
                chunks_for_all: 0,
            };
            let is_asked = state.is_due(&position, (0, 0)) || !is_sending;
            let Some(kind) = state.choose(true).filter(|_| is_asked) else { continue };
            match kind {
                SnapshotKind::Complete => exports.push(second),
                SnapshotKind::Checkpoint => checkpoints += 1,
            }
            state.on_submitted(kind, (0, 0));
            state.on_saved(Some(position.applied));
        }
        (exports, checkpoints)
    }

    #[test]
    fn a_long_log_needs_a_quarter_of_the_checkpoints() {
        let log = LogSize::new(1 << 20, 1 << 10);
        for (is_log_long, bytes) in [(false, 1 << 18), (true, 1 << 20)] {
            let (now, applied, is_sending, is_advancing) = (Ticks(0), Index(1), false, false);
            let position = Position {
                now,
                applied,
                log,
                is_log_long,
                is_sending,
                is_advancing,
                chunks_sent: 0,
                chunks_for_all: 0,
            };
            let is_due = |bytes| Checkpoints::default().is_due(&position, (bytes, 1));
            assert_eq!([bytes - 1, bytes].map(is_due), [false, true]);
        }
    }

    #[test]
    fn an_export_stays_while_a_follower_accepts_it() {
        assert_eq!(play(true), (vec![0], 0));
    }

    #[test]
    fn a_follower_that_accepts_nothing_stops_no_checkpoints_and_gets_ever_fewer_exports() {
        let (exports, checkpoints) = play(false);
        assert_eq!(exports, [0, 20, 50, 100, 190, 360]);
        assert!(checkpoints > 500, "{checkpoints}");
    }
}
