//! The state shared by a place, its driver and its watcher.

use std::time::Duration;

use super::{Contender, Stand, Why};

/// What the program and the threads tell each other.
#[derive(Debug)]
pub(super) struct State {
    stand: Stand,
    /// What the program was told last.
    told: Option<Stand>,
    /// The key of the place and its version.
    place: Option<(Vec<u8>, u64)>,
    /// The same of the one before, which is to be watched.
    pub(super) before: Option<(Vec<u8>, u64)>,
    /// Whether that may be gone.
    pub(super) is_woken: bool,
    /// Whether the program gives the place up.
    pub(super) is_leaving: bool,
    /// Whether it leaves the place to end by itself.
    pub(super) is_abandoned: bool,
    /// Whether nothing is asked any more.
    pub(super) has_left: bool,
    /// When the first question was sent since the last one that was answered.
    pub(super) unanswered_since: Option<Duration>,
}

impl Default for State {
    fn default() -> Self {
        let stand = Stand::Coming;
        Self {
            stand,
            told: Some(stand),
            place: None,
            before: None,
            is_woken: false,
            is_leaving: false,
            is_abandoned: false,
            has_left: false,
            unanswered_since: None,
        }
    }
}

impl State {
    /// What was not told yet.
    pub(super) fn news(&mut self, now: Duration) -> Option<Stand> {
        let stand = self.stand(now);
        // Time goes on, which is no news.
        let is_old = match (stand, self.told) {
            (Stand::Closed { .. }, Some(Stand::Closed { .. })) => true,
            (stand, told) => told == Some(stand),
        };
        self.told = Some(stand);
        (!is_old).then_some(stand)
    }

    /// How it stands. Once the lock is lost, it stays so.
    pub(super) fn stand(&mut self, now: Duration) -> Stand {
        if self.is_over() {
            return Stand::Left;
        }
        if self.expires() <= now {
            self.stand = Stand::Lost(Why::Silence);
        }
        self.stand
    }

    pub(super) const fn is_over(&self) -> bool {
        self.is_leaving || self.is_abandoned
    }

    /// When the lock is lost without another renewal.
    pub(super) const fn expires(&self) -> Duration {
        match &self.stand {
            Stand::Held(held) if !self.is_over() => held.until,
            _ => Duration::MAX,
        }
    }

    /// The key of the place and its version, while it holds the lock.
    pub(super) fn held_place(&mut self, now: Duration) -> Option<(Vec<u8>, u64)> {
        if let Stand::Held(_) = self.stand(now) { self.place.clone() } else { None }
    }

    /// How long requests have gone unanswered.
    pub(super) fn silence(&self, now: Duration) -> Duration {
        self.unanswered_since.map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }

    pub(super) fn publish(&mut self, contender: &Contender, now: Duration) {
        let owned = |(key, version): (&[u8], u64)| (key.to_vec(), version);
        self.place = contender.place().map(owned);
        self.before = contender.before().map(owned);
        if !matches!(self.stand(now), Stand::Lost(_)) {
            self.stand = contender.stand(now);
        }
    }
}
