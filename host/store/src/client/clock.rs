//! Deadlines on a clock that keeps running during a suspend, as leases do.

use std::time::Duration;

pub(crate) use coracle_server::internal::system_clock as now;

/// The time until which a lease is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Until(pub(super) Duration);

impl Until {
    /// The time remaining, by the system's clock.
    #[must_use]
    pub fn left(self) -> Duration {
        self.left_at(now())
    }

    /// The time remaining at `now`, a reading of [`Session::now`](coracle_server::Session::now).
    #[must_use]
    pub const fn left_at(self, now: Duration) -> Duration {
        self.0.saturating_sub(now)
    }
}
