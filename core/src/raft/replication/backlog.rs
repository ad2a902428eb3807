//! What a leader tracks of a follower that catches up from stored entries (`stored.rs`).

use crate::types::{EntryId, Term};

/// It lasts from a follower's first stored entry until the follower has acknowledged the last.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    /// An estimate, since only the storage knows the entries' sizes.
    pub(super) unacknowledged_bytes: usize,
    /// The term in the follower's last rejection. Its entry before `next` has no higher one.
    pub(super) hinted_term: Term,
    /// The last stored entry in flight, whose term the memory no longer has.
    pub(super) last_sent: EntryId,
}

pub(super) const ANY_TERM: Term = Term(u64::MAX);

impl Backlog {
    pub(super) fn new() -> Self {
        Self { unacknowledged_bytes: 0, hinted_term: ANY_TERM, last_sent: EntryId::default() }
    }

    pub(super) const fn on_sent(&mut self, bytes: usize) {
        self.hinted_term = ANY_TERM;
        self.unacknowledged_bytes = self.unacknowledged_bytes.saturating_add(bytes);
    }

    /// Handles a reply that leaves `left` of the `sent` entries unacknowledged.
    pub(super) fn on_ack(&mut self, left: u64, sent: u64) {
        let bytes = u64::try_from(self.unacknowledged_bytes).unwrap_or(u64::MAX);
        let bytes = bytes.saturating_mul(left).checked_div(sent).unwrap_or(0);
        self.unacknowledged_bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.hinted_term = ANY_TERM;
    }

    /// Forgets what is in flight.
    pub(super) fn on_rewind(&mut self) {
        *self = Self { hinted_term: self.hinted_term, ..Self::new() };
    }

    /// The state to include in a fingerprint.
    pub(crate) fn fingerprint_words(&self) -> [u64; 3] {
        let bytes = u64::try_from(self.unacknowledged_bytes).unwrap_or(u64::MAX);
        [self.hinted_term.0, self.last_sent.index.0, bytes]
    }
}
