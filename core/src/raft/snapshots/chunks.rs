//! Progress of a snapshot transfer: which chunks the follower has, which are in flight, and which
//! to send next.
//!
//! A reply names the first missing chunk and carries a bitmap of later ones received, so losses are
//! repaired selectively. The follower's congestion window limits the chunks in flight; at the start
//! and after a timeout the limit is one.

use crate::raft::replication::progress::Probe;
use crate::snapshot::SnapshotName;
use crate::types::Ticks;

/// The leader's state of one snapshot transfer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChunkProgress {
    pub(crate) name: SnapshotName,
    /// The size of every chunk except the last.
    pub(crate) chunk_bytes: u16,
    /// The total number of chunks.
    count: u32,
    /// The first chunk that the follower lacks. Never above `next`.
    pub(crate) from: u32,
    /// A bitmap of the chunks that it has, with `from` in the lowest bit.
    taken: u64,
    /// The first chunk that was never sent.
    pub(crate) next: u32,
    /// Unacknowledged chunks in `resend_from..resend_end` are due for retransmission.
    resend_from: u32,
    resend_end: u32,
    /// Replies to datagrams up to this number predate the last retransmission, and signal no new
    /// loss.
    repeated_at: u64,
    /// The newest datagram that was answered.
    answered: u64,
    /// How far sending may run ahead of `from`. One chunk until the first reply.
    window: u32,
    /// During a probe, all other chunks in flight count as lost.
    probe: Probe,
    /// Whether the follower drops the chunks that reach it, because its storage is behind.
    #[cfg(feature = "alloc")]
    is_follower_busy: bool,
    /// When the follower last accepted a chunk, or was sent one while none was in flight. During a
    /// back-off, when that ends.
    pub(crate) progressed_at: Ticks,
    /// The heartbeats to wait when the follower next discards its chunks.
    back_off: u8,
}

impl ChunkProgress {
    /// Returns `None` if the number of chunks overflows a `u32`.
    pub(crate) fn new(name: SnapshotName, chunk_bytes: u16, now: Ticks) -> Option<Self> {
        let count = name.length.div_ceil(u64::from(chunk_bytes.max(1)));
        Some(Self {
            name,
            chunk_bytes: chunk_bytes.max(1),
            count: u32::try_from(count).ok()?,
            from: 0,
            taken: 0,
            next: 0,
            resend_from: 0,
            resend_end: 0,
            repeated_at: 0,
            answered: 0,
            window: 1,
            probe: Probe::Ready,
            #[cfg(feature = "alloc")]
            is_follower_busy: false,
            progressed_at: now,
            back_off: 0,
        })
    }

    /// The total number of chunks.
    pub(crate) const fn count(&self) -> u32 {
        self.count
    }

    /// Converts a window in bytes to one in chunks.
    pub(crate) fn window(&self, bytes: usize) -> u32 {
        let window = bytes.checked_div(usize::from(self.chunk_bytes)).unwrap_or(1);
        u32::try_from(window).unwrap_or(u32::MAX).max(1)
    }

    /// When the follower last accepted a chunk, or was sent one while none was in flight.
    pub(crate) const fn progressed_at(&self) -> Ticks {
        self.progressed_at
    }

    /// Whether the follower has accepted any chunk.
    pub(crate) const fn has_begun(&self) -> bool {
        self.from > 0 || self.taken > 0
    }

    /// Whether the follower has every chunk.
    pub(crate) const fn is_complete(&self) -> bool {
        self.from == self.count
    }

    /// The number and total size of the chunks sent but not acknowledged.
    pub(crate) fn in_flight(&self) -> (u64, usize) {
        let lacking = (self.from..self.next).filter(|chunk| self.lacks(*chunk));
        lacking.fold((0, 0), |(count, bytes), chunk| {
            let (_, length) = self.extent(chunk);
            (u64::saturating_add(count, 1), usize::saturating_add(bytes, length))
        })
    }

    /// The next chunk to send, if any. `has_room` says whether the congestion window allows one.
    pub(crate) fn due(&self, has_room: bool) -> Option<u32> {
        let may_send = match self.probe {
            Probe::Ready => true,
            Probe::Sent => false,
            Probe::No | Probe::Tail => has_room || self.is_idle(),
        };
        if !may_send {
            return None;
        }
        let repeated = (self.resend_from..self.resend_end).find(|chunk| self.lacks(*chunk));
        // After a gap, the follower drops all chunks beyond its bitmap.
        let window = if self.taken == 0 { self.window } else { self.window.min(CHUNK_WINDOW) };
        let is_new = self.next < self.count && self.next - self.from < window;
        repeated.or_else(|| is_new.then_some(self.next))
    }

    /// How many more chunks a reply reports than the follower was known to have.
    pub(crate) fn news(&self, upto: u32, taken: u64) -> u32 {
        held(upto, taken).saturating_sub(held(self.from, self.taken))
    }

    /// Whether a reply without news is no sign of congestion, so that the timer alone keeps
    /// probing: the follower has dropped the probe in datagram `probe`, or has not seen it yet.
    #[cfg(feature = "alloc")]
    pub(crate) fn is_busy(&mut self, upto: u32, taken: u64, echo: u64, probe: u64) -> bool {
        let is_same = (upto, taken) == (self.from, self.taken);
        let is_stuck = is_same && self.probe != Probe::No && !self.is_complete();
        self.is_follower_busy = is_stuck && (self.is_follower_busy || echo == probe);
        // Waiting for the probe's own reply delays a repair, which pays only in a long transfer.
        self.is_follower_busy || is_stuck && echo < probe && self.from >= CHUNK_WINDOW
    }

    #[inline(never)]
    fn lacks(&self, chunk: u32) -> bool {
        let bit = chunk.checked_sub(self.from).and_then(|place| self.taken.checked_shr(place));
        bit.is_none_or(|bits| bits & 1 == 0)
    }

    /// Records that `chunk` was sent in datagram `number`.
    pub(crate) fn on_sent(&mut self, chunk: u32, number: u64, now: Ticks) {
        if self.is_idle() {
            self.progressed_at = now;
        }
        if self.probe == Probe::Ready {
            self.probe = Probe::Sent;
        }
        let behind = chunk.saturating_add(1);
        if (self.resend_from..self.resend_end).contains(&chunk) {
            self.resend_from = behind;
            self.repeated_at = number.saturating_sub(1);
        }
        self.next = self.next.max(behind);
    }

    /// Whether nothing is in flight although chunks remain, so no timer is needed.
    pub(crate) const fn is_idle(&self) -> bool {
        self.from == self.next && self.next < self.count
    }

    /// Handles a reply to datagram `echo`; `sent` is the last datagram number used. Returns whether
    /// the follower's state changed.
    pub(crate) fn on_reply(
        &mut self,
        echo: u64,
        upto: u32,
        taken: u64,
        sent: u64,
        window: u32,
    ) -> bool {
        // A chunk that was overtaken is acknowledged with the echo of the newest one.
        let is_overtaken = echo == self.answered && self.news(upto, taken) > 0;
        if echo <= self.answered && !is_overtaken || upto > self.count {
            return false;
        }
        self.answered = echo;
        let is_probing = core::mem::replace(&mut self.probe, Probe::No) != Probe::No;
        self.window = window;
        let has_advanced = upto != self.from || taken != self.taken;
        // A follower that has lost its chunks starts over.
        self.next = if upto < self.from { upto } else { self.next.max(upto) };
        self.from = upto;
        self.taken = taken;
        self.resend_from = self.resend_from.max(upto);
        self.resend_end = self.resend_end.min(self.next);
        // Gaps below the highest acknowledged chunk are losses. After a timeout, everything in
        // flight is.
        let top = CHUNK_WINDOW - taken.leading_zeros();
        let lost_end = if is_probing { self.next } else { upto.saturating_add(top) };
        let is_lost = is_probing || top > REORDERED;
        if is_lost && echo > self.repeated_at && lost_end > upto {
            self.next = self.next.min(upto.saturating_add(CHUNK_WINDOW));
            self.resend_from = upto;
            self.resend_end = lost_end.min(self.next);
            self.repeated_at = sent;
        }
        has_advanced
    }

    /// Returns the heartbeats to wait after the follower has discarded its chunks: none the first
    /// time, and then 1, 3, 7 and so on.
    pub(crate) const fn back_off(&mut self) -> u8 {
        let beats = self.back_off;
        self.back_off = beats << 1 | 1;
        beats
    }

    /// Handles a timeout: resends only the first missing chunk, or the last chunk if all have
    /// arrived and the result of the install is unknown.
    pub(crate) fn on_timeout(&mut self, sent: u64) {
        let first = self.from.min(self.count.saturating_sub(1));
        self.resend_from = first;
        self.resend_end = first.saturating_add(1);
        self.repeated_at = sent;
        self.probe = Probe::Ready;
    }

    /// The offset and length of a chunk.
    pub(crate) fn extent(&self, chunk: u32) -> (u64, usize) {
        self.name.chunk_extent(self.chunk_bytes, chunk)
    }

    /// The state to include in a fingerprint.
    pub(crate) fn fingerprint_words(&self) -> impl Iterator<Item = u64> {
        let Self { name, from, taken, next, resend_from, resend_end, window, probe, .. } = *self;
        let newest = self.answered.max(self.repeated_at);
        let probe = [Probe::Ready, Probe::Sent].map(|state| u32::from(probe == state));
        let numbers = [from, next, resend_from, resend_end, window, self.back_off.into()];
        let numbers = numbers.into_iter().chain(probe).map(u64::from);
        [name.last.index.0, taken, newest].into_iter().chain(numbers)
    }
}

/// The number of chunks that a follower reports as received.
#[inline(never)]
fn held(upto: u32, taken: u64) -> u32 {
    upto.saturating_add(taken.count_ones())
}

/// The number of chunks that one reply covers.
pub(crate) const CHUNK_WINDOW: u32 = u64::BITS;

/// Reordering threshold: a missing chunk counts as lost once the acknowledged ones reach further
/// than this past it.
const REORDERED: u32 = 3;

#[cfg(all(test, feature = "alloc"))]
mod tests {
    use super::*;

    #[test]
    fn a_follower_is_busy_from_a_probe_that_it_drops_until_it_takes_a_chunk() {
        let name = SnapshotName { length: 100_000, ..SnapshotName::default() };
        let mut chunks = ChunkProgress::new(name, 1000, Ticks(0)).unwrap();
        chunks.on_sent(0, 1, Ticks(0));
        assert!(chunks.on_reply(1, 70, 0, 1, 64));
        chunks.on_sent(70, 2, Ticks(0));
        assert!(!chunks.is_busy(70, 0, 2, 2), "only the timer makes it a probe");
        // A heartbeat goes first, as datagram 3.
        chunks.on_timeout(2);
        chunks.on_sent(70, 4, Ticks(0));
        assert!(!chunks.clone().is_busy(70, 0, 5, 4), "a later one may pass where chunks are lost");
        assert!([(3, 4), (4, 4), (5, 0)].iter().all(|it| chunks.is_busy(70, 0, it.0, it.1)));
        assert_eq!(chunks.due(true), None);
        assert!(!chunks.is_busy(71, 0, 6, 6));
    }
}
