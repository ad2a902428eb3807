//! Runs many seeds in parallel, on all processors.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use crate::chance::mix;
use crate::dimensions::Choice;
use crate::invariants::Violation;
use crate::report::Counts;
use crate::run::{Trace, run_of};

/// Aggregate results of many runs.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// Number of completed runs.
    pub runs: u64,
    /// A hash of all runs, independent of the order in which they finished.
    pub hash: u64,
    /// How many events there were.
    pub events: u64,
    /// Event counts by name.
    pub counts: Counts,
    /// The seeds that failed, and how.
    pub failures: BTreeMap<u64, Violation>,
}

/// Whether a batch continues after a seed fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AtFailure {
    /// Start no more seeds.
    Stop,
    /// Run the remaining seeds anyway.
    GoOn,
}

/// Runs `count` seeds from `start` with the dimensions in `choice`, and calls `progress` after
/// each.
pub fn run_all(
    (start, count): (u64, u64),
    choice: &Choice,
    at_failure: AtFailure,
    progress: impl Fn(&Batch) + Sync,
) -> Batch {
    let next = AtomicU64::new(0);
    let batch = Mutex::new(Batch::default());
    let work = || {
        loop {
            let place = next.fetch_add(1, Ordering::Relaxed);
            if place >= count {
                return;
            }
            let seed = start.wrapping_add(place);
            let one = run_one(seed, choice);
            progress(&one);
            let is_last = at_failure == AtFailure::Stop && !one.failures.is_empty();
            if let Ok(mut batch) = batch.lock() {
                batch.merge(one);
            }
            if is_last {
                // The other threads finish the lower seeds that they have started.
                next.store(count, Ordering::Relaxed);
            }
        }
    };
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    batch.into_inner().unwrap_or_default()
}

/// Runs one seed; a panic is a failure like any other.
#[must_use]
pub fn run_one(seed: u64, choice: &Choice) -> Batch {
    let outcome = catch_unwind(AssertUnwindSafe(|| run_of(seed, choice, Trace::Off)));
    match outcome {
        Ok(outcome) => Batch {
            runs: 1,
            hash: mix(seed, outcome.hash),
            events: outcome.events,
            counts: outcome.counts,
            failures: outcome
                .verdict
                .err()
                .map(|violation| (seed, violation))
                .into_iter()
                .collect(),
        },
        Err(_) => {
            let violation = Violation { invariant: 13, seen: "a panic, see above".to_owned() };
            Batch { runs: 1, failures: [(seed, violation)].into(), ..Batch::default() }
        }
    }
}

impl Batch {
    fn merge(&mut self, one: Self) {
        self.runs += one.runs;
        self.hash = self.hash.wrapping_add(one.hash);
        self.events += one.events;
        self.counts.merge(&one.counts);
        self.failures.extend(one.failures);
    }
}
