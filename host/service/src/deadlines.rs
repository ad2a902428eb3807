//! When each part of a service must be gone, unless the lock is renewed.

use std::time::Duration;

use coracle_store::lock::Held;

/// The deadlines that follow from one renewal, on the lock's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadlines {
    /// The service may be started until then.
    pub start: Duration,
    /// An orderly stop begins.
    pub stop: Duration,
    /// The guard's timer fires, and the processes are killed.
    pub kill: Duration,
    /// The lock's validity ends.
    pub until: Duration,
}

/// Permission to set a relative kernel timer: an address's lifetime, or a watchdog's timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The timer's duration.
    pub seconds: u32,
    /// Set after this time, the timer could outlast the lock. A process can be suspended at any
    /// instruction, so the caller must arrange to be killed rather than continue then.
    pub before: Duration,
}

impl Deadlines {
    pub(crate) fn new(held: &Held, has_watchdog: bool) -> Self {
        let (stop, kill) = if has_watchdog {
            // A stop that is confirmed before the watchdog fires saves a reboot.
            (held.at(45), held.at(60))
        } else {
            let kill = held.at(90).min(held.until.saturating_sub(KILL_MARGIN));
            (kill.saturating_sub(held.until.saturating_sub(held.since) / 8), kill)
        };
        Self { start: held.at(40), stop, kill, until: held.until }
    }

    /// The longest lifetime that an address can be given now, if any.
    #[must_use]
    pub fn lifetime(&self, now: Duration) -> Option<Grant> {
        let seconds = self.until.saturating_sub(now + EXPIRY_ROUNDING + SLACK).as_secs();
        let before = self.until.saturating_sub(EXPIRY_ROUNDING + Duration::from_secs(seconds));
        Some(Grant { seconds: u32::try_from(seconds).ok().filter(|it| *it > 0)?, before })
    }

    /// Whether a watchdog may be fed now, and with which timeout.
    ///
    /// Linux feeds it once more when its owner dies, so two timeouts must fit into the validity.
    pub(crate) fn feed(&self, now: Duration, ttl: Duration) -> Option<Grant> {
        let seconds = Self::watchdog_seconds(ttl);
        let before =
            self.until.saturating_sub(EXPIRY_ROUNDING + 2 * Duration::from_secs(seconds.into()));
        (now + SLACK <= before).then_some(Grant { seconds, before })
    }

    /// The time after a feed within which a watchdog must fire, while a service with this TTL is active.
    #[must_use]
    pub fn watchdog_seconds(ttl: Duration) -> u32 {
        let seconds = ((ttl / 100 * 98).saturating_sub(EXPIRY_ROUNDING + SLACK) / 4).as_secs();
        u32::try_from(seconds).unwrap_or(u32::MAX)
    }
}

/// The least time that the service manager gets to kill the units.
const KILL_MARGIN: Duration = Duration::from_millis(250);
/// The kernel rounds the expiry of an address up by at most 250 ms.
const EXPIRY_ROUNDING: Duration = Duration::from_millis(300);
/// The least time that the caller gets to use a [`Grant`].
const SLACK: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    fn held(ttl: Duration) -> Held {
        Held { token: 1, since: Duration::ZERO, until: ttl / 100 * 98 }
    }

    fn milliseconds(from: u64, to: u64) -> impl Iterator<Item = Duration> {
        (from..=to).step_by(50).map(Duration::from_millis)
    }

    #[test]
    fn the_deadlines_are_in_order_for_every_ttl() {
        for (ttl, has_watchdog) in
            milliseconds(1000, 60_000).flat_map(|it| [(it, false), (it, true)])
        {
            let Deadlines { start, stop, kill, until } = Deadlines::new(&held(ttl), has_watchdog);
            assert!(ttl / 5 < start && start < stop && stop < kill, "{ttl:?}");
            assert!(kill + KILL_MARGIN <= until, "{ttl:?}");
        }
    }

    #[test]
    fn an_address_outlasts_the_next_renewal_and_never_the_lock() {
        for ttl in milliseconds(2000, 12_000) {
            let deadlines = Deadlines::new(&held(ttl), false);
            assert!(deadlines.lifetime(ttl / 5).is_some(), "{ttl:?}");
            for now in milliseconds(0, 13_000) {
                let Some(Grant { seconds, before }) = deadlines.lifetime(now) else { continue };
                assert!(now + SLACK <= before);
                assert!(
                    before + Duration::from_secs(seconds.into()) + EXPIRY_ROUNDING
                        <= deadlines.until
                );
            }
        }
    }

    #[test]
    fn a_watchdog_fires_after_the_kill_and_before_the_lock_ends() {
        for ttl in milliseconds(5000, 60_000) {
            let deadlines = Deadlines::new(&held(ttl), true);
            let Grant { seconds, before } = deadlines.feed(deadlines.start, ttl).unwrap();
            let timeout = Duration::from_secs(seconds.into());
            assert!(
                seconds > 0 && before + 2 * timeout + EXPIRY_ROUNDING <= deadlines.until,
                "{ttl:?}"
            );
            assert!(deadlines.kill < before - SLACK + timeout, "{ttl:?}");
            assert_eq!(deadlines.feed(before, ttl), None);
        }
    }
}
