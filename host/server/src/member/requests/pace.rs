//! How fast the member's own commands are committed, and so whether a new one would wait too long.
//!
//! Commands wait in two places. Those without a lane wait for a batch of others to end. Those
//! in flight wait for the bytes ahead of them, if a link is narrow.

use coracle::{NodeId, Ticks};

use crate::handle::admission::Headroom;

pub struct Pace {
    leader: Option<NodeId>,
    /// Since when that one leads. An election says nothing about the cluster's pace.
    led_since: Ticks,
    /// The smoothed time from a command's start to its answer, and the shortest under this leader.
    duration: Ticks,
    shortest: Ticks,
    /// The bytes of the recent commands, and for how long any of them was in flight.
    bytes: u64,
    busy: Ticks,
    answered_at: Ticks,
}

/// The commands that a member has not finished.
#[derive(Clone, Copy)]
pub struct Backlog {
    pub waiting: usize,
    pub running: usize,
    /// When the oldest running one started, and when a long one last advanced.
    pub oldest: Ticks,
    pub progress_at: Ticks,
}

impl Pace {
    pub const NEW: Self = Self {
        leader: None,
        led_since: Ticks(0),
        duration: Ticks(0),
        shortest: Ticks::NEVER,
        bytes: 0,
        busy: Ticks(0),
        answered_at: Ticks(0),
    };

    #[inline]
    pub fn follow(&mut self, leader: Option<NodeId>, now: Ticks) {
        if self.leader != leader {
            *self = Self { leader, led_since: now, ..Self::NEW };
        }
    }

    pub fn on_answered(&mut self, bytes: usize, started_at: Ticks, now: Ticks) {
        if started_at < self.led_since {
            return;
        }
        let (old, new) = (self.duration.0, now.since(started_at).0);
        self.duration = Ticks(if old == 0 { new } else { (old * (SAMPLES - 1) + new) / SAMPLES });
        self.shortest = self.shortest.min(Ticks(new));
        if self.busy > MAX_WAIT {
            (self.bytes, self.busy) = (self.bytes / 2, Ticks(self.busy.0 / 2));
        }
        self.bytes += bytes as u64;
        self.busy = self.busy.plus(now.since(started_at.max(self.answered_at)));
        self.answered_at = now;
    }

    /// Notes that a command has timed out, so that the recent rate no longer holds.
    pub const fn on_timeout(&mut self) {
        self.bytes = 0;
    }

    /// The bytes of short commands that may be in flight. Those cannot be withdrawn, so more than
    /// can be committed in time would only delay all later ones.
    pub fn window(&self) -> usize {
        let allowed = IN_FLIGHT_WAIT.plus(self.shortest.times(2));
        let bytes = self.bytes.saturating_mul(allowed.0).checked_div(self.busy.0).unwrap_or(0);
        usize::try_from(bytes).unwrap_or(usize::MAX).max(MIN_WINDOW)
    }

    /// What can still be committed in time. There is no limit without a leader, since the end of an
    /// election cannot be foreseen.
    pub fn headroom(&self, backlog: Backlog, now: Ticks) -> Headroom {
        if self.leader.is_none() || self.busy == Ticks(0) {
            return Headroom::UNLIMITED;
        }
        let (waiting, running) = (backlog.waiting as u64, backlog.running.max(1) as u64);
        // The recent rate is the path's capacity only if commands are late although others advance.
        let is_late = now.since(backlog.oldest.max(self.led_since)) > LATE.plus(self.shortest);
        let is_moving = now.since(self.answered_at.max(backlog.progress_at)) <= LATE;
        let allowed = MAX_WAIT.plus(self.shortest.times(2));
        let bytes = usize::try_from(self.bytes.saturating_mul(allowed.0) / self.busy.0);
        Headroom {
            is_queue_full: self.duration.times(waiting) > MAX_WAIT.times(running),
            bytes: bytes.ok().filter(|_| is_late && is_moving).unwrap_or(usize::MAX),
        }
    }
}

/// Clients commonly give up after five seconds.
const MAX_WAIT: Ticks = Ticks(2_000_000);
const IN_FLIGHT_WAIT: Ticks = Ticks(1_000_000);
/// What a link of 1 Mbit/s carries in that time.
const MIN_WINDOW: usize = 128 << 10;
const LATE: Ticks = Ticks(500_000);
/// About how many commands the mean duration covers.
const SAMPLES: u64 = 64;
