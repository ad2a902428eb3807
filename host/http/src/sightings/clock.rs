//! A clock that all processes of a machine share.

use std::time::Duration;

/// The current time, in microseconds.
pub fn now_us() -> u64 {
    u64::try_from(now().as_micros()).unwrap_or(u64::MAX)
}

#[cfg(unix)]
fn now() -> Duration {
    coracle_server::internal::system_clock()
}

/// The wall clock, because an `Instant` cannot be shared with another process.
#[cfg(windows)]
fn now() -> Duration {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default()
}
