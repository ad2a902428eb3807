//! A clock that goes on while the machine sleeps, for leases do so too.

use std::time::Duration;

pub(crate) use coracle_server::system_clock as now;

/// A moment until which a lease can be counted on.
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
