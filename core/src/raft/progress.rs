//! What a leader knows of a follower's log, and when it sends again.

use super::compaction::Wait;
use super::link::PeerSet;
use super::path::Path;
use super::rollback::Suspicion;
use super::send_snapshot::CatchUp;
use crate::options::Timing;
use crate::round_trip::RoundTrip;
use crate::types::{Index, Nonce, Ticks};

/// A leader's view of one follower.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    /// Its log equals ours up to here, durably. Never falls.
    pub(crate) matched: Index,
    /// The next entry to send. Always above `matched`.
    pub(crate) next: Index,
    /// The first entry that it is not believed to hold: after silence, sending goes on from here.
    /// Above `matched`, not above `next`.
    pub(crate) oldest: Index,
    /// Where the run sent last began: the next datagram may repeat it.
    pub(crate) repeat_from: Index,
    /// While it is not known where the logs agree, or after silence: one datagram at a time.
    pub(crate) probe: Probe,
    /// A refusal of a datagram up to this number was answered by sending again.
    pub(crate) resent_at: u64,
    /// From where that was, until something is acknowledged: a second refusal in a row waits for the
    /// timer, for the follower's log may be full.
    pub(crate) resent_from: Index,
    /// A heartbeat is owed.
    pub(crate) beat: bool,
    /// What it was being sent was taken away: the next snapshot sent to it is to be waited for.
    pub(crate) is_wait_owed: bool,
    pub(crate) timer: RetransmissionTimer,
    /// Loss was seen: until then every datagram repeats the run before it.
    pub(crate) lossy_until: Ticks,
    /// The last datagram before the timer ran out, where that alone speaks of loss: an answer to it shows that
    /// it was late. Zero without such a doubt.
    pub(crate) doubted: u64,
    /// When it was last heard in this term.
    pub(crate) heard_at: Ticks,
    /// When it last took entries.
    pub(crate) taken_at: Ticks,
    /// Until when it has promised to elect no other node, by our clock and less the drift.
    pub(crate) promised_until: Ticks,
    /// An answer to a datagram from this number on confirms the read round.
    pub(crate) round_number: u64,
    /// Whether it may have gone back in time; all zero if nothing has suggested so.
    pub(crate) suspicion: Suspicion,
    /// Whether the log is enough for it.
    pub(crate) catch_up: CatchUp,
    /// Whether our next snapshot waits for it.
    pub(crate) wait: Wait,
    /// The read request to be answered when the round is confirmed, and the one for the next.
    pub(crate) asked: Option<Asked>,
    pub(crate) asks: Option<Asked>,
    /// How large its datagrams may be.
    pub(crate) path: Path,
}

/// A follower's read request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    pub(crate) number: u64,
    pub(crate) nonce: Nonce,
}

/// Whether entries flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// They flow, as far as the window allows.
    No,
    /// One datagram may be sent.
    Ready,
    /// It was sent; an answer or the timer allows the next.
    Sent,
}

impl Progress {
    /// At the start of a leadership that sends from `next` on: nothing is known.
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
            timer: RetransmissionTimer::new(),
            lossy_until: Ticks(0),
            doubted: 0,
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

    /// Nothing was heard in time: something may have been lost, the last of it this datagram.
    pub(crate) fn suspect_loss(&mut self, number: u64, now: Ticks, until: Ticks) {
        if now >= self.lossy_until {
            self.doubted = number;
        }
        self.lossy_until = until;
    }

    /// An answer to this datagram has come, late or not.
    #[inline]
    pub(crate) fn settle_doubt(&mut self, echo: u64) {
        if self.doubted != 0 && echo >= self.doubted {
            if echo == self.doubted {
                self.lossy_until = Ticks(0);
            }
            self.doubted = 0;
        }
    }

    /// Between which spans its timer is set now.
    #[inline]
    pub(crate) fn patience(&self, now: Ticks, limits: Limits) -> Limits {
        let floor = if now < self.lossy_until { limits.floor } else { limits.calm_floor };
        Limits { floor, ..limits }
    }

    /// Whether anything sent has not been acknowledged.
    #[inline]
    pub(crate) fn has_in_flight(&self) -> bool {
        self.oldest < self.next
    }

    /// The entry that a heartbeat asks for. While it is not known whether a large datagram has arrived it
    /// is the last one sent: a follower that lacks it says so.
    #[inline]
    pub(crate) fn heartbeat_entry(&self) -> Index {
        let is_asked = self.path.in_doubt != 0 && matches!(self.catch_up, CatchUp::Log);
        if is_asked { self.matched.max(self.next.previous()) } else { self.matched }
    }

    /// Takes an acknowledgement up to `matched`; true if it is news.
    #[cfg_attr(target_pointer_width = "64", inline(always))]
    pub(crate) fn acknowledge(&mut self, matched: Index) -> bool {
        if matched <= self.matched {
            // A probe that was not taken, for want of room, is sent again by the timer.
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

    /// Nothing was heard: sends again from `oldest`, one datagram at a time until it is answered. A
    /// refusal may be on its way still, where round trips vary, and counts.
    pub(crate) fn start_over(&mut self) {
        self.go_back(self.oldest, Probe::Ready, self.resent_at);
    }

    /// Sends again from this entry, which is above `matched`.
    pub(crate) fn go_back(&mut self, from: Index, probe: Probe, number: u64) {
        self.next = from;
        self.oldest = from;
        self.repeat_from = from;
        self.resent_from = from;
        self.probe = probe;
        self.resent_at = number;
    }
}

/// Between which spans a retransmission timer is set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The least that it waits.
    pub(crate) floor: Ticks,
    /// The same while no loss was seen lately: silence is a busy machine then, more often than not, and a
    /// timer that is not armed for each command costs nothing.
    pub(crate) calm_floor: Ticks,
    /// What it waits while no round trip was measured, and how far back-off goes. A round trip that is
    /// longer is waited for all the same.
    pub(crate) ceiling: Ticks,
}

impl Limits {
    /// A follower whose round trip is not known yet may be as far away as the others, which a broadcast shows.
    #[inline]
    pub(crate) fn new(timing: &Timing, broadcast: Ticks) -> Self {
        let Timing { retransmit_min, heartbeat, .. } = *timing;
        let ceiling = heartbeat.max(broadcast.plus(Ticks(broadcast.0 / 2)));
        let calm_floor = retransmit_min.max(Ticks(heartbeat.0 / CALM_PART));
        Self { floor: retransmit_min, calm_floor, ceiling }
    }
}

/// Which part of a heartbeat an answer is waited for at least while no loss was seen lately.
const CALM_PART: u64 = 50;

/// One timer for each follower: RFC 6298 without its floor of a second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetransmissionTimer {
    round_trip: RoundTrip,
    backoff: u32,
    /// The datagram that is being timed, and when it left.
    timed: Option<(u64, Ticks)>,
    at: Ticks,
}

/// The number of silences after which the wait is doubled.
const SILENCES: u32 = 4;

/// No timeout is doubled more often than sixteen times.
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

    /// All is acknowledged: it stops, and the next one begins without back-off.
    pub(crate) const fn settle(&mut self) {
        self.at = Ticks::NEVER;
        self.backoff = 0;
    }

    /// Something was acknowledged: it begins anew, without back-off.
    #[inline]
    pub(crate) fn restart(&mut self, now: Ticks, limits: Limits) {
        self.backoff = 0;
        self.at = now.plus(self.timeout(limits));
    }

    /// Begins unless it runs.
    #[inline]
    pub(crate) fn start(&mut self, now: Ticks, limits: Limits) {
        if self.at == Ticks::NEVER {
            self.at = now.plus(self.timeout(limits));
        }
    }

    /// It runs out then, whatever was measured.
    pub(crate) const fn put_off(&mut self, until: Ticks) {
        self.at = until;
    }

    /// It ran out: the next wait may be longer. What is being timed may still be answered, and shows
    /// then that the wait was too short.
    pub(crate) fn back_off(&mut self) {
        self.backoff = (self.backoff + 1).min(BACKOFF_MAX);
    }

    /// Times a datagram, if none is being timed.
    #[inline]
    pub(crate) fn sent(&mut self, number: u64, now: Ticks) {
        if self.timed.is_none() {
            self.timed = Some((number, now));
        }
    }

    /// Takes an answer to datagram `echo`, which counts as no later than the longest broadcast.
    ///
    /// Each datagram has a number of its own, so that a repeated one is never mistaken for the first
    /// (Karn's problem does not arise).
    #[cfg_attr(target_pointer_width = "64", inline(always))]
    pub(crate) fn answered(&mut self, echo: u64, now: Ticks, timing: &Timing) {
        let Some((number, sent)) = self.timed else { return };
        if echo < number {
            return;
        }
        self.timed = None;
        if echo > number {
            return;
        }
        self.round_trip.measured(now.since(sent).min(timing.longest_broadcast()));
    }

    /// The smoothed round trip, if one was measured.
    pub(crate) fn round_trip(&self) -> Option<Ticks> {
        self.round_trip.smoothed()
    }

    /// `SRTT + 4 RTTVAR`, not below the floor, and doubled up to the ceiling.
    ///
    /// Unlike RFC 6298, only every fourth silence doubles it: where a datagram and its answer are
    /// lost half of the time, doubling at each would make the mean wait as long as the ceiling.
    #[inline]
    fn timeout(&self, Limits { floor, ceiling, .. }: Limits) -> Ticks {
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

/// The followers that have confirmed the leader since the round began.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Round {
    pub(crate) confirmed: PeerSet,
    /// What was committed when it began.
    pub(crate) index: Index,
}
