//! The two measured delays, a round trip and a write, and the waits that follow from them.
//!
//! Only liveness depends on these. Promises, loyalty and listening before forming stay as configured.

use rand_core::Rng;

use super::Raft;
use crate::log::Memory;
use crate::options::Timing;
use crate::seal::Seal;
use crate::types::Ticks;

/// Estimates of the network's and the storage's latency. Each is zero until it is measured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Latency {
    /// A round trip to a quorum in an election, and then to the leader's slowest follower.
    round_trip: Ticks,
    /// The slowest recent write. The other members' disks are assumed to be like ours.
    write: Ticks,
    /// When the storage began its current write; `NEVER` while it is idle.
    busy_since: Ticks,
}

impl Latency {
    pub(crate) const UNKNOWN: Self =
        Self { round_trip: Ticks(0), write: Ticks(0), busy_since: Ticks::NEVER };

    pub(crate) fn on_round_trip(&mut self, took: Ticks, timing: &Timing) {
        self.round_trip = took.min(timing.longest_broadcast());
    }

    #[inline]
    pub(crate) fn on_submitted(&mut self, now: Ticks) {
        self.busy_since = self.busy_since.min(now);
    }

    /// Handles a completed write. `is_busy` says whether others are waiting.
    #[inline]
    pub(crate) fn on_written(&mut self, now: Ticks, is_busy: bool, timing: &Timing) {
        let took = now.since(self.busy_since).min(timing.longest_broadcast());
        self.write = took.max(Ticks(self.write.0 - self.write.0.div_ceil(WRITES_TO_FORGET)));
        self.busy_since = if is_busy { now } else { Ticks::NEVER };
    }

    /// The time for a reply that needs no write.
    #[inline]
    pub(crate) const fn round_trip(&self) -> Ticks {
        self.round_trip
    }

    pub(crate) const fn write(&self) -> Ticks {
        self.write
    }

    /// The broadcast time (section 5.6), for a reply that waits for a write. Every wait is a multiple
    /// of it, which covers the shorter part.
    #[inline(never)]
    pub(crate) fn broadcast(&self) -> Ticks {
        self.round_trip.max(self.write)
    }

    /// How long to wait for such a reply, which may need a retry, or wait for another write first.
    pub(crate) fn reply_time(&self) -> Ticks {
        self.broadcast().times(3)
    }
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// The longer of a round trip to the voters and a recent write (section 5.6), or zero.
    #[doc(hidden)] // For `coracle-server`.
    #[must_use]
    pub fn broadcast_time(&self) -> Ticks {
        self.latency.broadcast()
    }

    /// How long storage may make no progress before it counts as stalled.
    #[inline(never)]
    pub(super) fn stall_time(&self) -> Ticks {
        self.options.timing.election_max.times(4)
    }

    /// The time that a healthy member may need to store an entry.
    #[inline(never)]
    pub(super) fn write_time(&self) -> Ticks {
        self.latency.reply_time().min(self.stall_time())
    }

    /// The time that a healthy member may need to replace a small snapshot. That takes about six
    /// syncs, each of which may wait for another.
    #[inline(never)]
    pub(super) fn snapshot_time(&self) -> Ticks {
        self.latency.write.min(self.options.timing.election_max).times(12)
    }

    /// The time for a successor to catch up, and then for a `TimeoutNow`, the election and its first
    /// append.
    pub(super) fn succession_time(&self, to_catch_up: Ticks) -> Ticks {
        let election = self.latency.round_trip.times(3).max(self.write_time());
        self.options.timing.election_min.max(election.plus(to_catch_up))
    }
}

/// Each write lowers the estimate by one part in this many, unless it is as slow.
const WRITES_TO_FORGET: u64 = 16;
