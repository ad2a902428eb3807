//! An adversary on the network, without a key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use chacha20::ChaCha8Rng;
use coracle_testing::internal::tap::{Passed, Tap, Way};
use rand_core::{Rng, SeedableRng};

/// Replays a relay's datagrams unchanged, modified, redirected or reflected, and forges others.
/// Delay and loss are left to the relay's faults. It stops when dropped, or after a minute.
pub struct Adversary {
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Adversary {
    /// Starts sending about `rate` datagrams per second.
    ///
    /// # Panics
    /// If the thread cannot be spawned.
    #[must_use]
    pub fn start(tap: Tap, seed: u64, rate: u32) -> Self {
        let is_over = Arc::new(AtomicBool::new(false));
        let ends = Arc::clone(&is_over);
        let work = move || {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let started = Instant::now();
            let mut sent = 0;
            while !ends.load(Ordering::Relaxed) && started.elapsed() < MAX_DURATION {
                thread::sleep(PAUSE);
                while sent < started.elapsed().as_millis() * u128::from(rate) / 1000 {
                    sent += 1;
                    let Some(passed) = tap.pick(random.next_u64()) else { break };
                    let Passed { way, datagram } = meddle(&mut random, passed, tap.ends());
                    tap.send(way, &datagram);
                }
            }
        };
        let thread = thread::Builder::new().name("adversary".to_owned()).spawn(work);
        Self { is_over, thread: Some(thread.expect("a thread")) }
    }
}

impl Drop for Adversary {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        let ended = self.thread.take().map(JoinHandle::join);
        assert!(!matches!(ended, Some(Err(_))) || thread::panicking(), "the adversary has failed");
    }
}

/// Tampers with a recorded datagram.
fn meddle(random: &mut ChaCha8Rng, passed: Passed, ends: usize) -> Passed {
    let Passed { way, mut datagram } = passed;
    let mut below =
        |limit: usize| usize::try_from(random.next_u64() % limit.max(1) as u64).unwrap_or(0);
    let way = match below(8) {
        0 => Way { from: way.to, to: way.from },
        1 => Way { from: way.from, to: below(ends) },
        2 => Way { from: below(ends), to: way.to },
        _ => way,
    };
    match below(8) {
        0 => datagram.truncate(below(datagram.len())),
        1 => datagram.extend_from_slice(&[0; 7]),
        2 | 3 => {
            let at = below(datagram.len());
            if let Some(byte) = datagram.get_mut(at) {
                *byte ^= 1 << below(8);
            }
        }
        4 => {
            let clear = below(datagram.len());
            random.fill_bytes(datagram.get_mut(clear..).unwrap_or_default());
        }
        _ => {}
    }
    Passed { way, datagram }
}

const PAUSE: Duration = Duration::from_millis(1);
const MAX_DURATION: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_repeats_reflects_cuts_and_changes() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        let way = Way { from: 0, to: 1 };
        let real = Passed { way, datagram: (0..100).collect() };
        let all: Vec<Passed> = (0..1000).map(|_| meddle(&mut random, real.clone(), 5)).collect();
        let back = Way { from: 1, to: 0 };
        let flipped = |it: &&Passed| {
            let pairs = it.datagram.iter().zip(&real.datagram);
            it.datagram.len() == 100 && pairs.map(|(a, b)| (a ^ b).count_ones()).sum::<u32>() == 1
        };
        for (what, count) in [
            ("as it was", all.iter().filter(|it| **it == real).count()),
            ("reflected", all.iter().filter(|it| it.way == back).count()),
            ("cut", all.iter().filter(|it| it.datagram.len() < 100).count()),
            ("a bit flipped", all.iter().filter(flipped).count()),
            ("to somebody else", all.iter().filter(|it| it.way.to > 1).count()),
        ] {
            assert!(count > 40, "{what}: {count}");
        }
    }
}
