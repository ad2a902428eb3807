//! Carries the commands of a wide session to the leader: short ones several per datagram, and those of
//! up to 68 KiB in fragments.
//!
//! A *bundle* holds commands. The leader confirms it with a receipt, which ends the repeats and frees
//! the congestion window, and it bundles the replies too. The stream decides when to repeat a command.

mod bundle;
mod receiver;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use coracle::Ticks;
use coracle::internal::{Arrived, Congestion, Grant, RoundTrip};

use crate::limits::DATAGRAM_BYTES;
use crate::platform::RETRY;
use crate::transfer::BOUNDS;
use bundle::{Bundle, MAX_FRAGMENTED_BYTES, MAX_REPLY_BYTES};
pub use bundle::{Fragment, Item, Receipt, Replies, Requests, stream_client};
pub use receiver::Streams;

/// The sending end.
pub struct Stream {
    /// The bundle that is being filled, and its number.
    bundle: Bundle,
    number: u64,
    congestion: Congestion,
    /// The bundles without a receipt, the oldest first.
    in_flight: VecDeque<InFlight>,
    /// The bundles whose commands must be repeated, in ascending order.
    lost: Vec<u64>,
    /// The last bundle of which a command was answered.
    answered: u64,
    round_trip: RoundTrip,
    response_time: RoundTrip,
    /// The length of the longest recent response that fits a bundle, and whether the last one did not.
    response_bytes: usize,
    is_response_long: bool,
    /// The longest command that this leader has taken.
    taken_bytes: usize,
    moved: u64,
    /// When the last receipt came or the timer last fired, and how often it has since.
    waits_since: Ticks,
    timeouts: u32,
    /// Whether the next bundle may exceed the window, to provoke a receipt.
    may_probe: bool,
    /// When a command was last repeated only because none was answered.
    asked_at: Ticks,
}

struct InFlight {
    number: u64,
    bytes: u16,
    at: Ticks,
    /// Whether its commands were already declared lost.
    is_repeated: bool,
}

/// Where and when a command was last sent.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    pub bundle: u64,
    at: Ticks,
    repeats: u32,
}

/// A command's place among those that wait for replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rank {
    /// The first of its kind, for which the leader may be holding the others.
    First,
    /// The one that was sent longest ago.
    Oldest,
    Other,
}

impl Stream {
    pub fn new(grant: Grant) -> Self {
        Self {
            bundle: Bundle::new(grant),
            number: 1,
            congestion: Congestion::NEW,
            in_flight: VecDeque::new(),
            lost: Vec::new(),
            answered: 0,
            round_trip: RoundTrip::UNKNOWN,
            response_time: RoundTrip::UNKNOWN,
            response_bytes: SHORT_RESPONSE_BYTES,
            is_response_long: false,
            taken_bytes: 0,
            moved: 0,
            waits_since: Ticks(0),
            timeouts: 0,
            may_probe: false,
            asked_at: Ticks(0),
        }
    }

    /// Starts over with another leader, which needs all commands again.
    pub fn restart(&mut self) {
        *self = Self { number: self.number, ..Self::new(self.bundle.grant()) };
    }

    /// Whether the window has room for another command.
    pub fn may_send(&self) -> bool {
        let reserved = if self.bundle.is_empty() { 0 } else { DATAGRAM_BYTES };
        self.congestion.has_room(reserved.into(), DATAGRAM_BYTES)
            || self.bundle.has_room()
            || self.bundle.is_empty() && (self.may_probe || self.in_flight.is_empty())
    }

    /// The reply length that a command reserves, or `None` if a bundle has no room for that.
    pub fn reply_bytes(&self, at_least: usize) -> Option<u16> {
        let bytes = (self.response_bytes + REPLY_OVERHEAD).max(at_least);
        u16::try_from(bytes).ok().filter(|bytes| *bytes <= MAX_REPLY_BYTES)
    }

    pub const fn expects_long_response(&self) -> bool {
        self.is_response_long
    }

    /// Notes the length of a response, from which that of the next ones is guessed.
    pub fn on_response(&mut self, bytes: usize) {
        self.is_response_long = bytes + REPLY_OVERHEAD > MAX_REPLY_BYTES.into();
        if !self.is_response_long {
            self.response_bytes = bytes.max(self.response_bytes * 15 / 16);
        }
    }

    /// Notes that the leader has taken a command of this length.
    pub fn on_taken(&mut self, bytes: usize) {
        self.taken_bytes = self.taken_bytes.max(bytes);
    }

    /// Notes that a long command has failed, so that the leader's limit may have fallen.
    pub const fn on_refused(&mut self) {
        self.taken_bytes = 0;
    }

    /// Takes the count of the parts that the leader has appended. Returns whether it has grown.
    pub const fn on_moved(&mut self, moved: u64) -> bool {
        let has_grown = moved > self.moved;
        if has_grown {
            self.moved = moved;
        }
        has_grown
    }

    /// Whether to send a long command in fragments. The first of its length needs a transfer, which
    /// can be refused before anything is sent.
    pub fn fragments(&self, bytes: usize) -> bool {
        bytes <= self.taken_bytes.min(MAX_FRAGMENTED_BYTES)
    }

    pub fn has_lost(&self, bundle: u64) -> bool {
        self.lost.binary_search(&bundle).is_ok()
    }

    /// Adds a command, and sends the bundle before it if that is full.
    pub fn push(
        &mut self,
        item: &Item<'_>,
        repeats: u32,
        now: Ticks,
        send: &mut dyn FnMut(&[u8]),
    ) -> Mark {
        if !self.bundle.fits(item) {
            self.flush(now, send);
        }
        self.bundle.push(item);
        Mark { bundle: self.number, at: now, repeats }
    }

    /// Marks a request that the member has handed to its own node, so that it cannot be lost.
    pub const fn skip(&mut self, repeats: u32, now: Ticks) -> Mark {
        self.number += 1;
        Mark { bundle: self.number - 1, at: now, repeats }
    }

    /// Sends the bundle that is being filled.
    pub fn flush(&mut self, now: Ticks, send: &mut dyn FnMut(&[u8])) {
        if self.bundle.is_empty() {
            return;
        }
        let (number, mut buffer) = (self.number, [0; DATAGRAM_BYTES as usize]);
        let Some(datagram) = self.bundle.take(number, &mut buffer) else { return };
        send(datagram);
        let bytes = u16::try_from(datagram.len()).unwrap_or(DATAGRAM_BYTES);
        self.congestion.on_sent(number, bytes, DATAGRAM_BYTES, now);
        self.in_flight.push_back(InFlight { number, bytes, at: now, is_repeated: false });
        (self.number, self.may_probe) = (number + 1, false);
    }

    pub fn on_receipt(&mut self, receipt: Receipt, now: Ticks) {
        if receipt.newest >= self.number {
            return;
        }
        let newest = self.in_flight.iter().find(|it| it.number == receipt.newest);
        if let Some(newest) = newest {
            self.round_trip.add_sample(now.since(newest.at));
            (self.waits_since, self.timeouts) = (now, 0);
        }
        // Three later bundles are enough. Fewer may only have overtaken it.
        let overdue = Ticks(self.round_trip.smoothed().unwrap_or_default().0 / 4 * 5);
        let mut arrived = 0;
        self.in_flight.retain(|sent| {
            if receipt.has(sent.number) {
                arrived += u32::from(sent.bytes);
                return false;
            }
            let passed = receipt.newest.saturating_sub(sent.number);
            let is_lost = passed >= 3 || passed > 0 && now.since(sent.at) > overdue;
            if is_lost && !sent.is_repeated {
                self.lost.push(sent.number);
            }
            !is_lost
        });
        self.lost.sort_unstable();
        self.congestion.on_reply(receipt.newest, Arrived::Bytes(arrived), BOUNDS, now);
    }

    /// Notes the reply to a command.
    pub fn on_answered(&mut self, mark: Mark, now: Ticks) {
        self.answered = self.answered.max(mark.bundle);
        if mark.repeats == 0 {
            self.response_time.add_sample(now.since(mark.at));
        }
    }

    /// When the last bundle counts as lost, unless a receipt comes.
    pub fn deadline(&self) -> Ticks {
        let Some(oldest) = self.in_flight.front() else { return Ticks::NEVER };
        let timeout = timeout(self.round_trip, MIN_RECEIPT_TIMEOUT);
        oldest.at.max(self.waits_since).plus(backed_off(timeout, self.timeouts, RETRY.1))
    }

    /// Runs the timer. The receipt for the repeat of one bundle shows the fate of all others.
    pub fn tell_time(&mut self, now: Ticks) {
        if self.deadline() > now {
            return;
        }
        (self.waits_since, self.timeouts, self.may_probe) = (now, self.timeouts + 1, true);
        if let Some(newest) = self.in_flight.iter_mut().rfind(|it| !it.is_repeated) {
            newest.is_repeated = true;
            self.lost.push(newest.number);
            self.lost.sort_unstable();
        }
        // During an outage, the records of repeated bundles would pile up.
        let excess = self.in_flight.iter().filter(|it| it.is_repeated).count() > MAX_PROBES;
        if let Some(place) = self.in_flight.iter().position(|it| excess && it.is_repeated) {
            self.in_flight.remove(place);
        }
    }

    /// No command that started at this time or later is repeated before the time that this returns.
    pub fn first_repeat(&self, started_at: Ticks) -> Ticks {
        if self.lost.is_empty() { started_at.plus(RETRY.0) } else { Ticks(0) }
    }

    /// When to repeat a command. One that has arrived is repeated only if a later one was answered,
    /// so that its reply seems lost, or if it stands in for the others.
    pub fn repeats_at(&self, mark: Mark, rank: Rank) -> Ticks {
        if self.has_lost(mark.bundle) {
            return Ticks(0);
        }
        let has_own_timer = mark.bundle <= self.answered || rank == Rank::First;
        if !has_own_timer && rank != Rank::Oldest
            || self.in_flight.binary_search_by_key(&mark.bundle, |it| it.number).is_ok()
        {
            return Ticks::NEVER;
        }
        let timeout = timeout(self.response_time, RETRY.0);
        let since = if has_own_timer { mark.at } else { mark.at.max(self.asked_at) };
        since.plus(backed_off(timeout, mark.repeats, RETRY.1))
    }

    /// Notes that a command is due again, and returns how often it was.
    pub fn on_repeat(&mut self, mark: Mark, now: Ticks) -> u32 {
        if mark.bundle > self.answered {
            self.asked_at = now;
        }
        mark.repeats.saturating_add(1)
    }

    /// Forgets the lost bundles, once their commands are due again.
    pub fn clear_lost(&mut self) {
        self.lost.clear();
    }

    /// Forgets the bundles in flight, once no command waits for them.
    pub fn rest(&mut self) {
        self.in_flight.clear();
        self.congestion.forget();
        self.timeouts = 0;
    }
}

/// At least twice the mean, since samples from one batch are alike and hide the variation.
fn timeout(estimate: RoundTrip, least: Ticks) -> Ticks {
    estimate.smoothed().map_or(RETRY.0, |mean| estimate.timeout().max(mean.times(2)).max(least))
}

/// Doubles a timeout for each attempt, but not beyond `most`.
pub fn backed_off(timeout: Ticks, attempts: u32, most: Ticks) -> Ticks {
    timeout.times(2_u64.saturating_pow(attempts)).min(most).max(timeout)
}

/// Shorter silence usually means a busy machine.
const MIN_RECEIPT_TIMEOUT: Ticks = Ticks(5_000);
const MAX_PROBES: usize = 16;
/// What is expected before the first response.
pub const SHORT_RESPONSE_BYTES: usize = 64;
/// A reply without its response, with long numbers.
const REPLY_OVERHEAD: usize = 72;
