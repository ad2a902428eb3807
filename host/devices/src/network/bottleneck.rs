//! A link with a bandwidth, behind a queue that drops what does not fit.

use crate::queue::Micros;

/// One direction of a narrow link, and what it has carried.
#[derive(Clone, Copy, Debug)]
pub struct Bottleneck {
    bits_per_second: u64,
    /// The longest wait in the queue.
    queue: Micros,
    /// When the queue will be empty, in nanoseconds.
    free_at: u64,
    /// The bytes of all packets that were sent to it, with their IP and UDP headers.
    pub offered_bytes: u64,
    /// The packets that the queue has dropped.
    pub dropped: u64,
}

impl Bottleneck {
    /// An idle link whose queue holds what it sends in the time `queue`, but at least three packets.
    #[must_use]
    pub const fn new(bits_per_second: u64, queue: Micros) -> Self {
        Self { bits_per_second, queue, free_at: 0, offered_bytes: 0, dropped: 0 }
    }

    /// Queues a datagram, and returns when from now it will have passed. `None` if it is dropped.
    pub fn pass(&mut self, now: Micros, length: usize) -> Option<Micros> {
        let (now, bytes) = (now.0 * 1000, length as u64 + HEADER_BYTES);
        self.offered_bytes += bytes;
        let nanoseconds = |bytes: u64| bytes * 8_000_000_000 / self.bits_per_second;
        let passed_at = self.free_at.max(now) + nanoseconds(bytes);
        if passed_at - now > (self.queue.0 * 1000).max(nanoseconds(3 * 1500)) {
            self.dropped += 1;
            return None;
        }
        self.free_at = passed_at;
        Some(Micros((passed_at - now) / 1000))
    }
}

const HEADER_BYTES: u64 = 28;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_leaves_at_the_links_rate_and_its_excess_is_dropped() {
        let mut link = Bottleneck::new(8_000_000, Micros(5000));
        let delays = [(); 7].map(|()| link.pass(Micros(0), 972).map(|delay| delay.0 / 1000));
        assert_eq!(delays, [Some(1), Some(2), Some(3), Some(4), Some(5), None, None]);
        assert_eq!(link.pass(Micros(9000), 972), Some(Micros(1000)));
        assert_eq!((link.offered_bytes, link.dropped), (8000, 2));
    }
}
