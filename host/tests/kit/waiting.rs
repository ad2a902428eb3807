//! Waiting for events. Only a hang has a deadline.

use std::thread;
use std::time::{Duration, Instant};

/// How long anything may take. Nothing comes near it unless it hangs.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// Whether this holds before patience ends.
pub fn eventually(mut holds: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        if holds() {
            return true;
        }
        thread::sleep(Duration::from_millis(2));
    }
    holds()
}

/// What this finds before patience ends.
pub fn awaited<T>(mut find: impl FnMut() -> Option<T>) -> Option<T> {
    let mut found = None;
    eventually(|| {
        found = find();
        found.is_some()
    });
    found
}
