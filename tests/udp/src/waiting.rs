//! Waiting for events, with a deadline that only a hang reaches.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::{Duration, Instant};

/// The time limit for any wait. Only a hang comes near it.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// Polls a condition, and returns whether it became true within [`PATIENCE`].
pub fn eventually(mut holds: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while start.elapsed() < PATIENCE {
        if holds() {
            return true;
        }
        // Many conditions start a process, so rapid polling would starve the nodes of all tests.
        let pause = start.elapsed() / 4;
        thread::sleep(pause.clamp(Duration::from_millis(2), Duration::from_millis(250)));
    }
    holds()
}

/// Polls a condition, and panics unless it becomes true within [`PATIENCE`].
#[track_caller]
pub fn until(what: &str, holds: impl FnMut() -> bool) {
    assert!(eventually(holds), "never: {what}");
}

/// Polls until `find` returns a value, for at most [`PATIENCE`].
pub fn awaited<T>(mut find: impl FnMut() -> Option<T>) -> Option<T> {
    let mut found = None;
    eventually(|| {
        found = find();
        found.is_some()
    });
    found
}

/// Iterates over the messages that arrive within [`PATIENCE`].
pub fn arrivals<T>(channel: &Receiver<T>) -> impl Iterator<Item = T> {
    let start = Instant::now();
    std::iter::from_fn(move || channel.recv_timeout(PATIENCE.checked_sub(start.elapsed())?).ok())
}

/// Sets a flag when dropped, so that worker threads stop even if the test panics.
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
