//! Counts what a node's loop sends and receives, for measurements.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use coracle::Ticks;
use serde::{Deserialize, Serialize};

/// Counters that one thread increments and others read.
#[derive(Clone, Default)]
pub struct Traffic {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    sent: AtomicU64,
    sent_bytes: AtomicU64,
    received: AtomicU64,
    received_bytes: AtomicU64,
    waits: AtomicU64,
    calls: AtomicU64,
    syncs: AtomicU64,
    longest_turn: AtomicU64,
    longest_turn_cpu: AtomicU64,
    rebound: Mutex<Option<SocketAddr>>,
}

/// A snapshot of the counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Counted {
    /// Datagrams sent.
    pub sent: u64,
    /// Bytes sent.
    pub sent_bytes: u64,
    /// Datagrams received.
    pub received: u64,
    /// Bytes received.
    pub received_bytes: u64,
    /// The number of times that the loop has waited.
    pub waits: u64,
    /// The loop's system calls: waiting, receiving, sending and setting its timer.
    #[serde(default)]
    pub calls: u64,
    /// The number of syncs of files and directories.
    pub syncs: u64,
    /// The loop's longest turn of the last one to two minutes, in microseconds. It is not a counter.
    #[serde(default)]
    pub longest_turn_micros: u64,
    /// The most processor time that one of those turns took, to within 5 ms.
    #[serde(default)]
    pub longest_turn_cpu_micros: u64,
}

impl Traffic {
    /// Counts a sent datagram.
    pub fn sent(&self, bytes: usize) {
        raise(&self.shared.sent, 1);
        raise(&self.shared.sent_bytes, bytes as u64);
    }

    /// Counts a received datagram.
    pub fn received(&self, bytes: usize) {
        raise(&self.shared.received, 1);
        raise(&self.shared.received_bytes, bytes as u64);
    }

    /// The address of the loop's socket, if that is no longer the one that it started with.
    pub fn rebound(&self) -> Option<SocketAddr> {
        *self.shared.rebound.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_rebound(&self, address: SocketAddr) {
        *self.shared.rebound.lock().unwrap_or_else(PoisonError::into_inner) = Some(address);
    }

    /// Counts a wait.
    pub fn waited(&self) {
        raise(&self.shared.waits, 1);
    }

    /// Counts system calls.
    pub fn called(&self, times: u64) {
        raise(&self.shared.calls, times);
    }

    /// Counts a sync. Any thread may call this.
    pub fn synced(&self) {
        self.shared.syncs.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn set_longest_turn(&self, elapsed: Ticks, processor: Ticks) {
        self.shared.longest_turn.store(elapsed.0, Ordering::Relaxed);
        self.shared.longest_turn_cpu.store(processor.0, Ordering::Relaxed);
    }

    /// Reads the counters.
    pub fn counted(&self) -> Counted {
        let (shared, read) = (&*self.shared, |counter: &AtomicU64| counter.load(Ordering::Relaxed));
        Counted {
            sent: read(&shared.sent),
            sent_bytes: read(&shared.sent_bytes),
            received: read(&shared.received),
            received_bytes: read(&shared.received_bytes),
            waits: read(&shared.waits),
            calls: read(&shared.calls),
            syncs: read(&shared.syncs),
            longest_turn_micros: read(&shared.longest_turn),
            longest_turn_cpu_micros: read(&shared.longest_turn_cpu),
        }
    }
}

impl Counted {
    /// The increase since an earlier snapshot.
    pub const fn since(&self, earlier: &Self) -> Self {
        Self {
            sent: self.sent - earlier.sent,
            sent_bytes: self.sent_bytes - earlier.sent_bytes,
            received: self.received - earlier.received,
            received_bytes: self.received_bytes - earlier.received_bytes,
            waits: self.waits - earlier.waits,
            calls: self.calls - earlier.calls,
            syncs: self.syncs - earlier.syncs,
            ..*self
        }
    }

    /// Adds two snapshots.
    pub const fn plus(&self, other: &Self) -> Self {
        Self {
            sent: self.sent + other.sent,
            sent_bytes: self.sent_bytes + other.sent_bytes,
            received: self.received + other.received,
            received_bytes: self.received_bytes + other.received_bytes,
            waits: self.waits + other.waits,
            calls: self.calls + other.calls,
            syncs: self.syncs + other.syncs,
            longest_turn_micros: larger(self.longest_turn_micros, other.longest_turn_micros),
            longest_turn_cpu_micros: larger(
                self.longest_turn_cpu_micros,
                other.longest_turn_cpu_micros,
            ),
        }
    }
}

const fn larger(one: u64, other: u64) -> u64 {
    if one > other { one } else { other }
}

/// Only one thread increments these, so no atomic addition is needed.
fn raise(counter: &AtomicU64, by: u64) {
    counter.store(counter.load(Ordering::Relaxed).wrapping_add(by), Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_counted_since_and_together() {
        let traffic = Traffic::default();
        traffic.sent(100);
        traffic.sent(20);
        let before = traffic.counted();
        traffic.received(7);
        traffic.waited();
        traffic.synced();
        let counted = traffic.counted();
        assert_eq!((before.sent, before.sent_bytes, before.received), (2, 120, 0));
        assert_eq!(counted.since(&before).sent, 0);
        assert_eq!(counted.since(&before).plus(&before), counted);
        assert_eq!([counted.received_bytes, counted.waits, counted.syncs], [7, 1, 1]);
    }
}
