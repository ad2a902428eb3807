//! Measures time for upper bounds, leaving out the time that the machine was stalled.

use std::sync::{Mutex, Once, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Like [`Instant`], but it pauses while a thread that is due does not get a processor. On an idle
/// machine the two agree. Use `Instant` for lower bounds.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(Duration);

impl Stopwatch {
    /// Starts measuring.
    pub fn start() -> Self {
        static TICKER: Once = Once::new();
        TICKER.call_once(|| {
            thread::spawn(|| {
                loop {
                    thread::sleep(TICK);
                    now();
                }
            });
        });
        Self(now())
    }

    /// Returns the time since the start, without stalls.
    pub fn elapsed(self) -> Duration {
        now() - self.0
    }
}

fn now() -> Duration {
    static CLOCK: Mutex<Clock> = Mutex::new(Clock { read_at: None, total: Duration::ZERO });
    CLOCK.lock().unwrap_or_else(PoisonError::into_inner).read(Instant::now())
}

#[derive(Default)]
struct Clock {
    read_at: Option<Instant>,
    total: Duration,
}

impl Clock {
    fn read(&mut self, now: Instant) -> Duration {
        let gap = now - self.read_at.replace(now).unwrap_or(now);
        self.total += gap.min(TICK + SLACK);
        self.total
    }
}

const TICK: Duration = Duration::from_millis(10);
/// How much a thread oversleeps on an idle machine.
const SLACK: Duration = Duration::from_millis(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_count_in_full_and_a_stall_counts_as_one() {
        let (mut clock, start) = (Clock::default(), Instant::now());
        let read = |millis| clock.read(start + Duration::from_millis(millis)).as_millis();
        assert_eq!([0, 10, 21, 25, 5000, 5010].map(read), [0, 10, 21, 25, 37, 47]);
    }

    #[test]
    fn it_runs_while_nobody_reads_it() {
        let measure = |ticks| {
            let stopwatch = Stopwatch::start();
            thread::sleep(TICK * ticks);
            stopwatch.elapsed()
        };
        assert!([10, 100, 3000].into_iter().any(|ticks| measure(ticks) > 5 * TICK));
    }
}
