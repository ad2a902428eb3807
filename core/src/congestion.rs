//! Congestion control for everything that is sent in bulk: entries, snapshots, clients' streams and
//! long transfers.
//!
//! The window limits the bytes in the network. It is tested in *rounds*: one begins with the
//! datagram that fills the window, and ends with the reply to it or to a later one. What arrived in
//! that time is the rate of delivery, from which the next window follows.
//!
//! - Without loss the window doubles, up to what is delivered in two of the shortest round trips,
//!   plus a short queue.
//! - After a loss it *rests* a little below what was delivered, and then probes with twice that,
//!   or in two smaller steps if the loss was heavy and there is none at rest.
//! - If the probe loses no larger share than the rest did, the loss is random, and the window keeps
//!   growing. Otherwise the path is full, and the next rest is twice as long.

use crate::types::Ticks;

/// The congestion window of one path.
#[derive(Clone, Copy, Debug)]
pub struct Congestion {
    /// Zero until the first round has ended.
    window: u32,
    /// The bytes of the datagrams after `answered`, up to `sent`.
    in_flight: u32,
    sent: u64,
    answered: u64,
    round: Round,
    /// The share of datagrams that is lost at rest, and so at random, in 256ths.
    random_loss: u32,
    /// The rounds until the next probe.
    rest: u8,
    /// Whether this is the first round of a rest, which still sees the losses of the probe, or the
    /// first small step of a probe.
    is_first: bool,
    /// The consecutive probes that have found the path full.
    failures: u8,
    /// Whether the last of them lost a large share.
    has_overflowed: bool,
    /// When a datagram entered the empty network; `NEVER` once there is a reply.
    woke_at: Ticks,
    /// The round trip without a queue of ours.
    shortest: Ticks,
    /// The bytes that may queue: what the path delivers within the tolerance, at its best rate.
    queue: u32,
}

/// What the limits of a congestion window follow from.
#[derive(Clone, Copy, Debug)]
pub struct WindowBounds {
    /// The size of a full datagram.
    pub datagram: u16,
    /// A delay that is no sign of a queue.
    pub tolerance: Ticks,
    /// A delay that every path's queue can hold, so that no loss within it is a sign of congestion.
    pub least_queue: Ticks,
}

/// What a reply says about the datagrams up to the one that it answers.
#[derive(Clone, Copy, Debug)]
pub enum Arrived {
    /// Those after this number have arrived.
    After(u64),
    /// This many bytes have arrived since the last reply.
    Bytes(u32),
}

#[derive(Clone, Copy, Debug)]
struct Round {
    /// The datagram that has filled the window; zero between two rounds.
    number: u64,
    started_at: Ticks,
    /// The bytes that have left the network since then, and those of them that have arrived.
    departed: u32,
    delivered: u32,
    /// The fewest bytes in flight meanwhile.
    lowest: u32,
}

impl Congestion {
    /// The state of a path about which nothing is known.
    pub const NEW: Self = Self {
        window: 0,
        in_flight: 0,
        sent: 0,
        answered: 0,
        round: Round { number: 0, started_at: Ticks(0), departed: 0, delivered: 0, lowest: 0 },
        random_loss: 0,
        rest: 0,
        is_first: false,
        failures: 0,
        has_overflowed: false,
        woke_at: Ticks::NEVER,
        shortest: Ticks::NEVER,
        queue: 0,
    };

    /// The window in bytes, on a path with datagrams of this size.
    #[must_use]
    pub fn window(&self, datagram: u16) -> u32 {
        if self.window == 0 { u32::from(datagram) * INITIAL_DATAGRAMS } else { self.window }
    }

    /// Whether the window has room for another full datagram.
    #[must_use]
    pub fn may_send(&self, datagram: u16) -> bool {
        self.has_room(0, datagram)
    }

    /// Like [`may_send`](Self::may_send), beside `reserved` bytes that are about to be sent.
    #[must_use]
    pub fn has_room(&self, reserved: u32, datagram: u16) -> bool {
        let in_flight = self.in_flight.saturating_add(reserved);
        in_flight.saturating_add(datagram.into()) <= self.window(datagram)
    }

    /// Records that datagram `number` was sent with `bytes`. Numbers must grow, but may have gaps.
    pub fn on_sent(&mut self, number: u64, bytes: u16, datagram: u16, now: Ticks) {
        if self.in_flight == 0 {
            (self.answered, self.woke_at) = (number.saturating_sub(1), now);
        }
        self.in_flight = self.in_flight.saturating_add(bytes.into());
        self.sent = number;
        // A retransmission may exceed the window, and would then test an earlier one.
        let is_full = !self.may_send(datagram) && self.in_flight <= self.window(datagram);
        if self.round.number == 0 && is_full {
            let lowest = self.in_flight;
            self.round = Round { number, started_at: now, departed: 0, delivered: 0, lowest };
        }
    }

    /// Handles a reply to datagram `echo`. That and all earlier ones have left the network.
    pub fn on_reply(&mut self, echo: u64, arrived: Arrived, bounds: WindowBounds, now: Ticks) {
        let missing = match arrived {
            Arrived::After(number) if number > self.answered => self.depart(number),
            Arrived::After(_) | Arrived::Bytes(_) => 0,
        };
        let departed = self.depart(echo).saturating_add(missing);
        if departed > 0 && self.woke_at != Ticks::NEVER {
            // A single datagram has met no queue of ours, so it also shows a route that got longer.
            let sample = now.since(core::mem::replace(&mut self.woke_at, Ticks::NEVER));
            let is_single = departed <= bounds.datagram.into();
            self.shortest = if is_single { sample } else { sample.min(self.shortest) };
        }
        let round = &mut self.round;
        if round.number == 0 {
            return;
        }
        let delivered = match arrived {
            Arrived::After(_) => departed.saturating_sub(missing),
            Arrived::Bytes(bytes) => bytes,
        };
        round.departed = round.departed.saturating_add(departed);
        round.delivered = round.delivered.saturating_add(delivered);
        round.lowest = round.lowest.min(self.in_flight);
        if echo >= round.number {
            self.end_round(bounds, now);
        }
    }

    /// Forgets the datagrams in flight, for which no reply is expected any more.
    pub const fn forget(&mut self) {
        (self.in_flight, self.round.number) = (0, 0);
    }

    /// The state to include in a fingerprint.
    pub(crate) fn fingerprint_words(&self) -> [u64; 3] {
        [self.window.into(), self.in_flight.into(), self.round.number]
    }

    /// Removes the datagrams up to `echo` from the flight, and returns their bytes. It takes them
    /// all to have the same size, so that it needs no record of each.
    fn depart(&mut self, echo: u64) -> u32 {
        let departed = if echo >= self.sent {
            self.in_flight
        } else {
            let count = echo.saturating_sub(self.answered);
            scale(self.in_flight, count, self.sent.saturating_sub(self.answered))
        };
        self.answered = self.answered.max(echo);
        self.in_flight = self.in_flight.saturating_sub(departed);
        departed
    }

    #[cold]
    fn end_round(&mut self, bounds: WindowBounds, now: Ticks) {
        self.round.number = 0;
        let window = self.window(bounds.datagram);
        let Round { departed, delivered, .. } = self.round;
        let lost = departed.saturating_sub(delivered);
        let is_lossy = lost > u32::from(bounds.datagram / 2);
        let loss = if is_lossy { scale(WHOLE, lost.into(), departed.into()) } else { 0 };
        let took = now.since(self.round.started_at).max(Ticks(1));
        let limit = self.limit(bounds, took).max(window / 2);
        let (usual, timely) = (self.random_loss, self.shortest.plus(bounds.tolerance));
        // A full path would lose half of a doubled window. Rare loss varies by less than that.
        let margin = ((WHOLE - usual) / 3).min(usual + WHOLE / 16);
        let is_random = usual > WHOLE / 64 && loss <= usual + margin;
        let wanted = if self.rest > 0 {
            // Loss at rest is random, or the path has narrowed, and a probe tells which. With a queue
            // it may also come from a burst of ours.
            let is_burst = is_lossy && took > timely;
            if !core::mem::take(&mut self.is_first) && !is_burst {
                self.random_loss = usual.midpoint(loss);
            }
            self.rest = if is_lossy { self.rest / 2 } else { self.rest - 1 };
            // A doubling tells random loss from a full path, but on that it costs a window of repeats.
            let is_full = self.has_overflowed && self.random_loss <= WHOLE / 64;
            let step = if is_full { window / 2 } else { window };
            self.is_first = self.rest == 0 && is_full;
            if self.rest > 0 { window } else { window.saturating_add(step) }
        } else if core::mem::take(&mut self.is_first) && !is_lossy {
            // One small step does not show that the path has more room than when it overflowed.
            window.saturating_add(window / 2)
        } else if !is_lossy || is_random && limit > window {
            self.failures = 0;
            window.saturating_mul(2)
        } else {
            (self.rest, self.is_first) = (SHORTEST_REST << self.failures, true);
            self.failures = MAX_DOUBLINGS.min(self.failures + 1);
            self.has_overflowed = loss > WHOLE / 16;
            // A round that overflows a queue outlasts it, and so delivers more than the path holds.
            let fits =
                scale(delivered, timely.0, took.0).max(delivered / 2).min(delivered).min(window);
            fits - fits / 8
        };
        let harmless = scale(delivered, bounds.least_queue.0, took.0).min(MAX_QUEUE_BYTES);
        let wanted = wanted.max(harmless.min(window.saturating_mul(2)));
        self.window = wanted.min(limit).max(u32::from(bounds.datagram) * FLOOR_DATAGRAMS);
    }

    /// The window that fills the path at the rate of the last round, with a short queue.
    fn limit(&mut self, bounds: WindowBounds, took: Ticks) -> u32 {
        let window = self.window(bounds.datagram);
        self.shortest = self.shortest.min(took);
        if window <= u32::from(bounds.datagram) * INITIAL_DATAGRAMS && self.failures == 0 {
            // So few datagrams make no long queue, so the route may have changed during a transfer.
            // After a loss they are few for another reason.
            self.shortest = self.shortest.max(Ticks(took.0 / 2));
        }
        // Busy machines and sleeping radios answer in batches. One must not empty the network.
        let batch = window.saturating_sub(self.round.lowest);
        // With the current rate alone, a queue on the way back would close the window round by round.
        let current = scale(window, bounds.tolerance.0, took.0);
        self.queue = self.queue.max(current).min(current.saturating_mul(3));
        let queue = self.queue.max(batch.saturating_mul(2));
        scale(window, self.shortest.times(2).0, took.0).saturating_add(queue.min(MAX_QUEUE_BYTES))
    }
}

/// `bytes` × `part` / `whole`.
#[inline(never)]
fn scale(bytes: u32, part: u64, whole: u64) -> u32 {
    let scaled = u64::from(bytes).saturating_mul(part).checked_div(whole).unwrap_or(0);
    u32::try_from(scaled).unwrap_or(u32::MAX)
}

/// The first window. At 1 Mbit/s it delays a heartbeat by 40 ms.
const INITIAL_DATAGRAMS: u32 = 4;
/// The smallest window. The second datagram reveals the loss of the first.
const FLOOR_DATAGRAMS: u32 = 2;
/// What a socket's buffer holds with Linux's default limits.
const MAX_QUEUE_BYTES: u32 = 128 << 10;
/// The rounds between two probes, and how often that doubles.
const SHORTEST_REST: u8 = 4;
const MAX_DOUBLINGS: u8 = 4;
/// A share of one.
const WHOLE: u32 = 256;
