//! How long the member's own commands take, and so how long a new one would wait for its turn.

use coracle::{NodeId, Ticks};

pub struct Pace {
    /// The smoothed time from a command's start to its answer; zero before the first.
    duration: Ticks,
    leader: Option<NodeId>,
    /// Since when that one leads. An election says nothing about the cluster's pace.
    led_since: Ticks,
}

impl Pace {
    pub const NEW: Self = Self { duration: Ticks(0), leader: None, led_since: Ticks(0) };

    #[inline]
    pub fn follow(&mut self, leader: Option<NodeId>, now: Ticks) {
        if self.leader != leader {
            (self.leader, self.led_since) = (leader, now);
        }
    }

    pub fn on_answered(&mut self, started_at: Ticks, now: Ticks) {
        if self.leader.is_some() && started_at >= self.led_since {
            let (old, new) = (self.duration.0, now.since(started_at).0);
            self.duration =
                Ticks(if old == 0 { new } else { (old * (SAMPLES - 1) + new) / SAMPLES });
        }
    }

    /// The time until `waiting` commands have started, while `running` are in flight at a time. It is
    /// zero without a leader, since the end of an election cannot be foreseen.
    #[inline]
    pub fn wait(&self, waiting: usize, running: usize) -> Ticks {
        if waiting == 0 || running == 0 || self.leader.is_none() {
            return Ticks(0);
        }
        Ticks(self.duration.times(waiting as u64).0 / running as u64)
    }
}

/// About how many commands the mean covers.
const SAMPLES: u64 = 64;
