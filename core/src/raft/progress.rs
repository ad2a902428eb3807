//! Per-follower replication progress and retransmission timers.

use super::compaction::Wait;
use super::path::Path;
use super::rollback::Suspicion;
use super::send_snapshot::CatchUp;
use super::write_delay::WriteDelay;
use crate::options::Timing;
use crate::peer_set::PeerSet;
use crate::round_trip::RoundTrip;
use crate::types::{Index, Nonce, Ticks};

/// Replication progress of one follower.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    /// Its log durably matches ours up to here. Never decreases.
    pub(crate) matched: Index,
    /// The next entry to send. Always above `matched`.
    pub(crate) next: Index,
    /// The first entry that it is not believed to hold, from which sending resumes after a timeout.
    /// Above `matched`, and not above `next`.
    pub(crate) oldest: Index,
    /// The start of the last run sent, which the next datagram may repeat.
    pub(crate) repeat_from: Index,
    /// Limits sending to one datagram at a time, until the match point is known or after a timeout.
    pub(crate) probe: Probe,
    /// Rejections of datagrams up to this number have already been handled by a resend.
    pub(crate) resent_at: u64,
    /// Where that resend started, until something is acknowledged. A second consecutive rejection
    /// waits for the timer, because the follower's log may be full.
    pub(crate) resent_from: Index,
    /// Whether a heartbeat is due.
    pub(crate) beat: bool,
    /// Whether its last transfer was cut short, so that our next snapshot should wait for it.
    pub(crate) is_wait_owed: bool,
    /// Whether a transfer of leadership to it has failed, so that the others are tried first.
    pub(crate) has_failed: bool,
    pub(crate) timer: RetransmissionTimer,
    /// Until then every datagram repeats the previous run, because a loss was seen.
    pub(crate) lossy_until: Ticks,
    /// The last datagram before a timeout, if that timeout is the only sign of loss; otherwise
    /// zero. A reply to it shows that the timeout was spurious.
    pub(crate) doubted: u64,
    pub(crate) write_delay: WriteDelay,
    /// When it was last heard in this term.
    pub(crate) heard_at: Ticks,
    /// When it last accepted entries.
    pub(crate) taken_at: Ticks,
    /// When its promise not to elect another node expires, on our clock and allowing for drift.
    pub(crate) promised_until: Ticks,
    /// A reply to this datagram or a later one confirms the read round.
    pub(crate) round_number: u64,
    /// Evidence that its storage was rolled back; all zero if there is none.
    pub(crate) suspicion: Suspicion,
    /// Whether it needs a snapshot.
    pub(crate) catch_up: CatchUp,
    /// Whether our next snapshot waits for it.
    pub(crate) wait: Wait,
    /// Its read requests for the current round and for the next.
    pub(crate) asked: Option<Asked>,
    pub(crate) asks: Option<Asked>,
    /// The datagram size that its path carries.
    pub(crate) path: Path,
}

/// A follower's read request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    pub(crate) number: u64,
    pub(crate) nonce: Nonce,
}

/// Whether entries are pipelined or sent one datagram at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// Pipelined, up to the window.
    No,
    /// One datagram may be sent.
    Ready,
    /// The probe was sent. A reply or a timeout allows the next.
    Sent,
}

impl Progress {
    /// The initial progress, which starts sending at `next`.
    pub(crate) const fn new(next: Index, now: Ticks) -> Self {
        Self {
            matched: Index::ZERO,
            next,
            oldest: next,
            repeat_from: next,
            probe: Probe::Ready,
            resent_at: 0,
            resent_from: Index::ZERO,
            beat: false,
            is_wait_owed: false,
            has_failed: false,
            timer: RetransmissionTimer::new(),
            lossy_until: Ticks(0),
            doubted: 0,
            write_delay: WriteDelay::NONE,
            heard_at: now,
            taken_at: now,
            promised_until: Ticks(0),
            round_number: 0,
            suspicion: Suspicion { index: Index::ZERO, number: 0 },
            catch_up: CatchUp::Log,
            wait: Wait::NONE,
            asked: None,
            asks: None,
            path: Path::new(),
        }
    }

    /// Records a timeout. Datagrams up to `number` may have been lost.
    pub(crate) fn suspect_loss(&mut self, number: u64, now: Ticks, until: Ticks) {
        if now >= self.lossy_until {
            self.doubted = number;
        }
        self.lossy_until = until;
        self.write_delay.on_retransmission(number.saturating_add(1));
    }

    /// Handles an acknowledgement after a retransmission, which may show that its writes are slow.
    #[cold]
    pub(crate) fn adapt_to_writes(&mut self, echo: u64, matched: Index, timing: &Timing) {
        if matched <= self.matched {
            return self.write_delay.on_repeated_reply(echo);
        }
        let timeout = self.timer.timeout(Limits::new(timing, Ticks(0)));
        self.write_delay.on_progress(echo, matched.next() == self.next, timeout, timing.heartbeat);
    }

    /// Handles a reply to datagram `echo`, which may show that a timeout was spurious.
    #[inline]
    pub(crate) fn settle_doubt(&mut self, echo: u64) {
        if self.doubted != 0 && echo >= self.doubted {
            if echo == self.doubted {
                self.lossy_until = Ticks(0);
            }
            self.doubted = 0;
        }
    }

    /// The current bounds of its retransmission timeout.
    #[inline]
    pub(crate) fn patience(&self, now: Ticks, limits: Limits) -> Limits {
        let floor = if now < self.lossy_until { limits.floor } else { limits.calm_floor };
        Limits { floor: floor.max(self.write_delay.allowance), ..limits }
    }

    /// Whether any entries are unacknowledged.
    #[inline]
    pub(crate) fn has_in_flight(&self) -> bool {
        self.oldest < self.next
    }

    /// The entry that a heartbeat checks for. While a large datagram's fate is unknown, this is the
    /// last entry sent, so that the reply reveals a loss.
    #[inline]
    pub(crate) fn heartbeat_entry(&self) -> Index {
        let is_asked = self.path.in_doubt != 0 && self.catch_up.is_by_appends();
        if is_asked { self.matched.max(self.next.previous()) } else { self.matched }
    }

    /// Handles an acknowledgement, and returns whether it raised `matched`.
    #[cfg_attr(target_pointer_width = "64", inline(always))]
    pub(crate) fn acknowledge(&mut self, matched: Index) -> bool {
        if matched <= self.matched {
            // If the follower had no space for a probe, the timer resends it.
            if !self.has_in_flight() {
                self.probe = Probe::No;
            }
            return false;
        }
        self.probe = Probe::No;
        self.resent_from = Index::ZERO;
        self.matched = matched;
        self.oldest = self.oldest.max(matched.next());
        self.next = self.next.max(matched.next());
        true
    }

    /// Handles a timeout: resends from `oldest`, one datagram at a time until a reply arrives. A
    /// rejection may still be in flight if round trips vary, and remains valid.
    pub(crate) fn start_over(&mut self) {
        self.go_back(self.oldest, Probe::Ready, self.resent_at);
    }

    /// Resends from `from`, which must be above `matched`.
    #[inline(never)]
    pub(crate) fn go_back(&mut self, from: Index, probe: Probe, number: u64) {
        self.next = from;
        self.oldest = from;
        self.repeat_from = from;
        self.resent_from = from;
        self.probe = probe;
        self.resent_at = number;
    }
}

/// The bounds of a retransmission timeout.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The minimum.
    pub(crate) floor: Ticks,
    /// The minimum while there has been no recent loss. Silence then usually means a busy machine,
    /// and a longer timeout avoids re-arming a timer for every command.
    pub(crate) calm_floor: Ticks,
    /// The timeout before any round trip is measured, and the limit of the backoff. A longer
    /// measured round trip overrides it.
    pub(crate) ceiling: Ticks,
}

impl Limits {
    /// An unmeasured follower may be as distant as the others, so the ceiling allows for
    /// their round trip.
    #[cfg_attr(target_pointer_width = "64", inline)]
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(crate) fn new(timing: &Timing, round_trip: Ticks) -> Self {
        let Timing { retransmit_min, heartbeat, .. } = *timing;
        let ceiling = heartbeat.max(round_trip.plus(Ticks(round_trip.0 / 2)));
        let calm_floor = retransmit_min.max(Ticks(heartbeat.0 / CALM_PART));
        Self { floor: retransmit_min, calm_floor, ceiling }
    }
}

/// Without recent loss, the timeout is at least a heartbeat divided by this.
const CALM_PART: u64 = 50;

/// A follower's retransmission timer: RFC 6298 without its one-second minimum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetransmissionTimer {
    round_trip: RoundTrip,
    backoff: u32,
    /// The number and send time of the datagram being timed.
    timed: Option<(u64, Ticks)>,
    at: Ticks,
}

/// The number of timeouts per doubling.
const SILENCES: u32 = 4;

/// The timeout doubles at most sixteen times.
const BACKOFF_MAX: u32 = 16 * SILENCES;

impl RetransmissionTimer {
    pub(crate) const fn new() -> Self {
        Self { round_trip: RoundTrip::UNKNOWN, backoff: 0, timed: None, at: Ticks::NEVER }
    }

    pub(crate) const fn at(&self) -> Ticks {
        self.at
    }

    pub(crate) const fn stop(&mut self) {
        self.at = Ticks::NEVER;
    }

    /// Stops the timer and resets the backoff, once everything is acknowledged.
    pub(crate) const fn settle(&mut self) {
        self.at = Ticks::NEVER;
        self.backoff = 0;
    }

    /// Restarts the timer and resets the backoff, after an acknowledgement.
    #[inline]
    pub(crate) fn restart(&mut self, now: Ticks, limits: Limits) {
        self.backoff = 0;
        self.at = now.plus(self.timeout(limits));
    }

    /// Starts the timer unless it is running.
    #[inline]
    pub(crate) fn start(&mut self, now: Ticks, limits: Limits) {
        if self.at == Ticks::NEVER {
            self.at = now.plus(self.timeout(limits));
        }
    }

    /// Sets the expiry, ignoring the round-trip estimate.
    pub(crate) const fn put_off(&mut self, until: Ticks) {
        self.at = until;
    }

    /// Increases the backoff after a timeout. The timed datagram is kept, since a late reply to it
    /// shows that the timeout was too short.
    pub(crate) fn back_off(&mut self) {
        self.backoff = (self.backoff + 1).min(BACKOFF_MAX);
    }

    /// Starts timing a datagram, unless one is already being timed.
    #[inline]
    pub(crate) fn sent(&mut self, number: u64, now: Ticks) {
        if self.timed.is_none() {
            self.timed = Some((number, now));
        }
    }

    /// Handles a reply to datagram `echo`. Samples are capped at the longest broadcast time. After
    /// a timeout, a late reply to an earlier datagram is a sample too, as a lower bound.
    ///
    /// Every datagram has its own number, so a retransmission is never mistaken for the original,
    /// and Karn's algorithm is not needed.
    #[cfg_attr(target_pointer_width = "64", inline(always))]
    pub(crate) fn answered(&mut self, echo: u64, now: Ticks, timing: &Timing) {
        let Some((number, sent)) = self.timed else { return };
        // An earlier datagram has taken at least as long. Without that bound, premature timeouts
        // can crowd every timed datagram out of a narrow link, and so never end. As the first
        // sample it would be far too low.
        let is_bound = || {
            self.backoff > 0
                && self.round_trip.smoothed().is_some()
                && now.since(sent) > self.round_trip.patience()
        };
        if echo < number && !is_bound() {
            return;
        }
        if echo >= number {
            self.timed = None;
        }
        if echo <= number {
            self.round_trip.measured(now.since(sent).min(timing.longest_broadcast()));
        }
    }

    /// The smoothed round trip, if one was measured.
    pub(crate) fn round_trip(&self) -> Option<Ticks> {
        self.round_trip.smoothed()
    }

    /// `SRTT + 4 RTTVAR`, at least the floor, with backoff up to the ceiling.
    ///
    /// Unlike RFC 6298, only every fourth timeout doubles it. If half of all round trips fail,
    /// doubling every time would push the mean wait to the ceiling.
    #[cfg_attr(target_pointer_width = "64", inline)]
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(crate) fn timeout(&self, Limits { floor, ceiling, .. }: Limits) -> Ticks {
        if self.round_trip.smoothed().is_none() {
            return ceiling;
        }
        let base = self.round_trip.patience().0.max(floor.0);
        if self.backoff < SILENCES {
            return Ticks(base);
        }
        let factor = 1_u64.checked_shl(self.backoff / SILENCES).unwrap_or(u64::MAX);
        Ticks(base.saturating_mul(factor).min(ceiling.0).max(base))
    }
}

/// A read round: the followers that have confirmed our leadership since it started.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Round {
    pub(crate) confirmed: PeerSet,
    /// The commit index when it started.
    pub(crate) index: Index,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_reply_to_an_earlier_datagram_raises_the_round_trip_only_after_a_timeout() {
        let timing = Timing::from_heartbeat(Ticks(1000));
        for (has_timed_out, at, expected) in [(false, 188, 8), (true, 124, 8), (true, 188, 18)] {
            let mut timer = RetransmissionTimer::new();
            timer.sent(1, Ticks(0));
            timer.answered(1, Ticks(8), &timing);
            timer.sent(3, Ticks(100));
            if has_timed_out {
                timer.back_off();
            }
            timer.answered(2, Ticks(at), &timing);
            assert_eq!(timer.round_trip(), Some(Ticks(expected)));
            timer.answered(3, Ticks(900), &timing);
            assert!(timer.round_trip() > Some(Ticks(100)), "it is still being timed");
        }
    }

    #[test]
    fn a_lower_bound_is_never_the_first_sample() {
        let timing = Timing::from_heartbeat(Ticks(1000));
        let mut timer = RetransmissionTimer::new();
        timer.sent(2, Ticks(100));
        timer.back_off();
        timer.answered(1, Ticks(110), &timing);
        assert_eq!(timer.round_trip(), None);
        timer.answered(2, Ticks(900), &timing);
        assert_eq!(timer.round_trip(), Some(Ticks(800)));
    }
}
