//! The congestion window, on a path that answers one flight at a time. `tests/product/tests/load` has
//! real members on narrow links.

use coracle::Ticks;
use coracle::internal::{Arrived, Congestion, WindowBounds};

struct Path {
    congestion: Congestion,
    number: u64,
    now: u64,
    round_trip: u64,
    /// The time for one datagram, and the most datagrams that the path and its queue hold.
    each: u64,
    holds: u64,
    /// One in this many is lost at random.
    loses_every: u64,
}

impl Path {
    const fn new() -> Self {
        let (holds, loses_every) = (u64::MAX, u64::MAX);
        Self {
            congestion: Congestion::NEW,
            number: 0,
            now: 0,
            round_trip: 100_000,
            each: 0,
            holds,
            loses_every,
        }
    }

    /// Sends a whole window in each round, but at most 500 datagrams, and returns their sizes in datagrams.
    fn rounds(&mut self, count: usize) -> Vec<u64> {
        (0..count).map(|_| self.round()).collect()
    }

    fn round(&mut self) -> u64 {
        let (first, start) = (self.number, self.now);
        while self.congestion.may_send(BOUNDS.datagram) && self.number < first + 500 {
            self.number += 1;
            self.congestion.on_sent(self.number, BOUNDS.datagram, BOUNDS.datagram, Ticks(start));
        }
        let sent = self.number - first;
        for place in 1..=sent.min(self.holds) {
            self.now = start + self.round_trip.max(place * self.each);
            if (first + place) % self.loses_every != 0 {
                self.reply(first + place, BOUNDS.datagram);
            }
        }
        // A later datagram reveals what was lost at the end.
        self.reply(self.number, 0);
        sent
    }

    fn reply(&mut self, echo: u64, bytes: u16) {
        self.congestion.on_reply(echo, Arrived::Bytes(bytes.into()), BOUNDS, Ticks(self.now));
    }
}

#[test]
fn the_window_doubles_while_it_is_used() {
    assert_eq!(Path::new().rounds(9), [4, 8, 16, 32, 64, 128, 256, 500, 500]);
}

#[test]
fn on_a_full_path_it_rests_below_what_fits_and_probes_ever_more_rarely() {
    let sizes = Path { holds: 24, ..Path::new() }.rounds(200);
    assert_eq!(sizes[..10], [4, 8, 16, 32, 21, 21, 21, 21, 31, 21]);
    let probes: Vec<_> = (0..sizes.len()).filter(|round| sizes[*round] > 24).collect();
    assert_eq!(probes, [3, 8, 17, 34, 67, 132, 197]);
}

#[test]
fn it_follows_a_path_that_narrows_or_widens_during_a_long_rest() {
    let mut path = Path { holds: 24, ..Path::new() };
    path.rounds(70);
    path.holds = 8;
    assert_eq!(path.rounds(10)[9], 7);
    path.holds = u64::MAX;
    assert_eq!(path.rounds(75)[74], 500);
}

#[test]
fn random_loss_does_not_keep_it_from_growing() {
    for loses_every in [3, 10, 100] {
        let sizes = Path { loses_every, ..Path::new() }.rounds(60);
        assert!(sizes[..30].contains(&500), "{sizes:?}");
        assert!(sizes[30..].iter().all(|size| *size > 250), "{sizes:?}");
    }
}

#[test]
fn it_never_falls_below_two_datagrams() {
    let mut path = Path { holds: 0, ..Path::new() };
    assert_eq!(path.rounds(50).into_iter().min(), Some(2));
}

#[test]
fn a_deep_queue_is_not_filled() {
    // The path carries 100 datagrams in its round trip.
    let mut path = Path { each: 1000, ..Path::new() };
    let largest = path.rounds(30).into_iter().max().unwrap();
    // Twice that, and 128 KiB.
    assert!((200..=331).contains(&largest), "{largest}");
}

const BOUNDS: WindowBounds =
    WindowBounds { datagram: 1000, tolerance: Ticks(10_000), least_queue: Ticks(0) };
