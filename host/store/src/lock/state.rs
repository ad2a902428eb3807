//! The state shared by a place, its driver and its watcher.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::Epoch;

use super::{Contender, LockStatus, LossReason};

/// The status of a place, and the program's requests.
#[derive(Debug)]
pub(super) struct State {
    stand: LockStatus,
    /// The status last returned to the program.
    reported: Option<LockStatus>,
    /// The key and version of the place.
    place: Option<(Vec<u8>, u64)>,
    /// The key and version of the place ahead, to be watched.
    pub(super) before: Option<(Vec<u8>, u64)>,
    /// The driver's servers, starting with the one that answers it, and their epoch.
    pub(super) servers: Vec<SocketAddr>,
    pub(super) epoch: Option<Epoch>,
    /// Until then the watcher guarantees that it will notice when the place ahead is gone.
    pub(super) watched_until: Duration,
    /// Whether the place ahead may be gone.
    pub(super) is_woken: bool,
    /// The server that has reported that. It is alive, which the driver's own may not be.
    pub(super) woken_by: Option<SocketAddr>,
    /// Whether the program is releasing the place.
    pub(super) is_leaving: bool,
    /// Whether the program leaves the place to expire.
    pub(super) is_abandoned: bool,
    /// Whether the driver has finished.
    pub(super) has_left: bool,
    /// When the oldest request since the last answer was sent.
    pub(super) unanswered_since: Option<Duration>,
}

impl Default for State {
    fn default() -> Self {
        let stand = LockStatus::Coming;
        Self {
            stand,
            reported: Some(stand),
            place: None,
            before: None,
            servers: Vec::new(),
            epoch: None,
            watched_until: Duration::ZERO,
            is_woken: false,
            woken_by: None,
            is_leaving: false,
            is_abandoned: false,
            has_left: false,
            unanswered_since: None,
        }
    }
}

impl State {
    /// The status, if it differs from the last one returned.
    pub(super) fn news(&mut self, now: Duration) -> Option<LockStatus> {
        let stand = self.stand(now);
        // A shrinking wait is not a change.
        let is_old = match (stand, self.reported) {
            (LockStatus::Closed { .. }, Some(LockStatus::Closed { .. })) => true,
            (stand, reported) => reported == Some(stand),
        };
        self.reported = Some(stand);
        (!is_old).then_some(stand)
    }

    /// The current status. A loss is final.
    pub(super) fn stand(&mut self, now: Duration) -> LockStatus {
        if self.is_over() {
            return LockStatus::Left;
        }
        if self.expires() <= now {
            self.stand = LockStatus::Lost(LossReason::Silence);
        }
        self.stand
    }

    pub(super) const fn is_over(&self) -> bool {
        self.is_leaving || self.is_abandoned
    }

    /// When the lock is lost without another renewal.
    pub(super) const fn expires(&self) -> Duration {
        match &self.stand {
            LockStatus::Held(held) if !self.is_over() => held.until,
            _ => Duration::MAX,
        }
    }

    /// The key and version of the place, while it holds the lock.
    pub(super) fn held_place(&mut self, now: Duration) -> Option<(Vec<u8>, u64)> {
        if let LockStatus::Held(_) = self.stand(now) { self.place.clone() } else { None }
    }

    /// How long requests have gone unanswered.
    pub(super) fn silence(&self, now: Duration) -> Duration {
        self.unanswered_since.map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }

    pub(super) fn publish(&mut self, contender: &Contender, now: Duration) {
        let owned = |(key, version): (&[u8], u64)| (key.to_vec(), version);
        self.place = contender.place().map(owned);
        self.before = contender.before().map(owned);
        if !matches!(self.stand(now), LockStatus::Lost(_)) {
            self.stand = contender.stand(now);
        }
    }
}
