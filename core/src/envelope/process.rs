//! Handshake and replay state of a remote process.

use core::ops::RangeInclusive;

use super::frame::{Salt, Subkey};
use crate::types::Ticks;

/// A process that completed a handshake.
#[derive(Clone, Copy, Debug)]
pub(super) struct Process {
    pub(super) salt: Salt,
    /// The cached subkey of its last datagram.
    pub(super) subkey: Subkey,
    /// The highest count received.
    newest: u64,
    /// A bitmap of the last 64 counts, with the newest in the lowest bit.
    seen: u64,
    /// Our own count at the first handshake. Answers to earlier messages cannot replace it.
    pub(super) floor: u64,
    /// The time of its last proof of life.
    pub(super) proved_at: Ticks,
    /// The time of its last datagram.
    pub(super) heard_at: Ticks,
    /// How many of a member's latest silences in a row have looked like sleep.
    sleeps: u8,
}

impl Process {
    /// A process just met through a message with this count. Anything it sent earlier is rejected.
    pub(super) const fn new(
        salt: Salt,
        subkey: Subkey,
        count: u64,
        floor: u64,
        now: Ticks,
    ) -> Self {
        let (proved_at, heard_at) = (now, now);
        Self { salt, subkey, newest: count, seen: u64::MAX, floor, proved_at, heard_at, sleeps: 0 }
    }

    /// Its identifier in sealed datagrams: the first half of its salt.
    pub(super) const fn sender(&self) -> [u8; 8] {
        let [a, b, c, d, e, f, g, h, ..] = self.salt;
        [a, b, c, d, e, f, g, h]
    }

    /// Whether this count is new and within the replay window.
    pub(super) const fn admits(&self, count: u64) -> bool {
        if self.is_next(count) {
            return true;
        }
        let age = self.newest - count;
        age < WINDOW && self.seen >> age & 1 == 0
    }

    /// Whether this count exceeds all received so far.
    pub(super) const fn is_next(&self, count: u64) -> bool {
        count > self.newest
    }

    /// Records an admitted and authenticated count.
    pub(super) fn record(&mut self, count: u64, subkey: Subkey, now: Ticks) {
        if self.is_next(count) {
            let step = u32::try_from(count - self.newest).unwrap_or(u32::MAX);
            self.seen = self.seen.checked_shl(step).unwrap_or(0);
            self.newest = count;
        }
        self.seen |=
            1_u64.checked_shl(u32::try_from(self.newest - count).unwrap_or(0)).unwrap_or(0);
        (self.subkey, self.heard_at) = (subkey, now);
    }

    /// Measures the silence that a datagram ends, by the beats that have begun since the last one.
    pub(super) fn measure_pause(&mut self, now: Ticks, beat: Ticks) {
        let beats_at = |time: Ticks| time.0.checked_div(beat.0).unwrap_or(0);
        let beats = beats_at(now).saturating_sub(beats_at(self.heard_at));
        if beats > 0 {
            self.sleeps = if SLEEP.contains(&beats) { self.sleeps.saturating_add(1) } else { 0 };
        }
    }

    /// Whether it sends in bursts, as a member does whose radio sleeps.
    pub(super) const fn is_sleeper(&self) -> bool {
        self.sleeps >= 2
    }
}

const WINDOW: u64 = 64;
/// The silences that look like a radio's sleep, in beats. Followers hear each other more rarely.
const SLEEP: RangeInclusive<u64> = 4..=40;
