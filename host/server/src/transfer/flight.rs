//! A sliding window with selective retransmission, for numbered requests that each get confirmed.

use std::collections::VecDeque;

use coracle::Ticks;
use coracle::internal::{Arrived, Congestion, WindowBounds};

use super::{SPAN, WINDOW};
use crate::limits::DATAGRAM_BYTES;

/// What a client knows of the path to its cluster. It outlasts each transfer.
#[derive(Clone, Copy)]
pub struct Path {
    congestion: Congestion,
    /// The number of the last datagram.
    number: u64,
}

impl Path {
    pub const NEW: Self = Self { congestion: Congestion::NEW, number: 0 };
}

pub struct Flight {
    pub path: Path,
    confirmed: Vec<bool>,
    /// The number of confirmed items, and the first one that is not.
    count: usize,
    upto: usize,
    /// The first item that was never sent.
    next: usize,
    /// The items in flight, in the order of sending.
    sent: VecDeque<Sent>,
    lost: VecDeque<usize>,
    /// The most items in flight that the peer accepts.
    pub window: usize,
    pub round_trip: Ticks,
    /// When an item was last confirmed.
    confirmed_at: Ticks,
    /// When the flight last timed out, and how many probes that still allows.
    probed_at: Ticks,
    probes: usize,
    /// Whether a later item has shown an earlier one to be lost.
    has_lost: bool,
}

struct Sent {
    item: usize,
    number: u64,
    at: Ticks,
    is_repeat: bool,
}

impl Flight {
    pub fn new(items: usize, mut path: Path, round_trip: Ticks, now: Ticks) -> Self {
        path.congestion.forget();
        Self {
            path,
            confirmed: vec![false; items],
            count: 0,
            upto: 0,
            next: 0,
            sent: VecDeque::new(),
            lost: VecDeque::new(),
            window: WINDOW,
            round_trip,
            confirmed_at: now,
            probed_at: now,
            probes: 0,
            has_lost: false,
        }
    }

    /// The number of confirmed items.
    pub const fn count(&self) -> usize {
        self.count
    }

    /// The first item that is not confirmed.
    pub const fn upto(&self) -> usize {
        self.upto
    }

    pub const fn is_complete(&self) -> bool {
        self.count == self.confirmed.len()
    }

    pub const fn has_sent_all(&self) -> bool {
        self.next >= self.confirmed.len()
    }

    /// Marks items as confirmed, and those sent well before them as lost.
    pub fn confirm(&mut self, items: impl IntoIterator<Item = usize>, now: Ticks) {
        let before = self.count;
        for item in items {
            if let Some(is_confirmed @ false) = self.confirmed.get_mut(item) {
                (*is_confirmed, self.count, self.confirmed_at) = (true, self.count + 1, now);
            }
        }
        while self.confirmed.get(self.upto) == Some(&true) {
            self.upto += 1;
        }
        let newest = self.sent.iter().rposition(|sent| self.confirmed[sent.item]);
        let bytes = (self.count - before) * usize::from(DATAGRAM_BYTES);
        let arrived = Arrived::Bytes(u32::try_from(bytes).unwrap_or(u32::MAX));
        let echo = newest.map_or(0, |newest| self.sent[newest].number);
        self.path.congestion.on_reply(echo, arrived, BOUNDS, now);
        let Some(newest) = newest else { return };
        if !self.sent[newest].is_repeat {
            let sample = now.since(self.sent[newest].at);
            self.round_trip = Ticks((self.round_trip.0.saturating_mul(3) + sample.0) / 4);
        }
        // Three later items are enough. Fewer may only have overtaken it.
        let overdue = self.round_trip.plus(Ticks(self.round_trip.0 / 4));
        let mut place = 0;
        self.sent.retain(|sent| {
            let is_passed = place + 3 <= newest || place < newest && now.since(sent.at) > overdue;
            place += 1;
            if is_passed && !self.confirmed[sent.item] {
                self.lost.push_back(sent.item);
                self.has_lost = true;
            }
            !is_passed && !self.confirmed[sent.item]
        });
    }

    /// Starts again after a [stall](Self::stalls_at). That says nothing about the path's capacity, and
    /// what was in flight is lost.
    pub fn resume(&mut self, now: Ticks) {
        self.confirmed_at = now;
        self.lost.extend(self.sent.drain(..).map(|sent| sent.item));
        self.path.congestion.forget();
    }

    /// The next item to send.
    pub fn poll(&mut self, now: Ticks) -> Option<usize> {
        if self.times_out_at() <= now {
            // The last items are repeated. Whichever copy is confirmed, the others have had their time.
            (self.probed_at, self.probes) = (now, self.sent.len().min(PROBES));
            for sent in self.sent.drain(self.sent.len() - self.probes..).rev() {
                self.lost.push_front(sent.item);
            }
        }
        while self.lost.pop_front_if(|item| self.confirmed[*item]).is_some() {}
        self.next = self.next.max(self.upto);
        if !self.may_send() {
            return None;
        }
        let repeated = self.lost.pop_front();
        let item = repeated.unwrap_or(self.next);
        self.next = self.next.max(item + 1);
        self.probes = self.probes.saturating_sub(1);
        self.path.number += 1;
        let Path { congestion, number } = &mut self.path;
        congestion.on_sent(*number, DATAGRAM_BYTES, DATAGRAM_BYTES, now);
        self.sent.push_back(Sent { item, number: *number, at: now, is_repeat: repeated.is_some() });
        Some(item)
    }

    fn may_send(&self) -> bool {
        let has_new = self.next < self.confirmed.len().min(self.upto + SPAN);
        let has_room =
            self.sent.len() < self.window && self.path.congestion.may_send(DATAGRAM_BYTES);
        (has_room || self.probes > 0 || self.sent.is_empty()) && (has_new || !self.lost.is_empty())
    }

    /// When to poll next.
    pub fn deadline(&self, now: Ticks) -> Ticks {
        if self.may_send() { now } else { self.times_out_at().min(self.stalls_at()) }
    }

    /// When to give up on this peer, unless it confirms something.
    pub fn stalls_at(&self) -> Ticks {
        self.confirmed_at.plus(self.timeout().times(4).max(MIN_STALL))
    }

    /// When to probe, unless something is confirmed first. The wait grows with the peer's silence.
    fn times_out_at(&self) -> Ticks {
        let Some(oldest) = self.sent.front() else { return Ticks::NEVER };
        let timeout = self.timeout().max(Ticks(self.probed_at.since(self.confirmed_at).0 / 2));
        oldest.at.max(self.confirmed_at).max(self.probed_at).plus(timeout)
    }

    fn timeout(&self) -> Ticks {
        self.round_trip.times(2).max(if self.has_lost { LOSSY_TIMEOUT } else { MIN_TIMEOUT })
    }
}

pub const BOUNDS: WindowBounds =
    WindowBounds { datagram: DATAGRAM_BYTES, tolerance: Ticks(12_500), least_queue: Ticks(1_000) };
/// The items that a timeout repeats.
const PROBES: usize = 2;
/// Until something is lost, silence usually means a busy machine or a slow link.
const MIN_TIMEOUT: Ticks = Ticks(5_000);
const LOSSY_TIMEOUT: Ticks = Ticks(1_000);
const MIN_STALL: Ticks = Ticks(250_000);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retransmissions_back_off_until_something_is_confirmed() {
        let mut flight = Flight::new(2, Path::NEW, Ticks(100), Ticks(0));
        flight.window = 1;
        for start in [0, 60] {
            let is_sent = |ms: &u64| flight.poll(Ticks((start + ms) * 1000)).is_some();
            assert_eq!((0..60).filter(is_sent).collect::<Vec<_>>(), [0, 5, 10, 15, 23, 35, 53]);
            flight.confirm([0], Ticks(60_000));
        }
    }
}
