//! A client's side of a long reply.

use std::net::SocketAddr;

use coracle::Ticks;

use super::saturate;
use super::upload::MAX_GUESS;
use crate::limits::{DATAGRAM_BYTES, MAX_COMMAND_BYTES};
use crate::transfer::flight::{Flight, Path};
use crate::transfer::{PART_BYTES, Step, part_range};

pub struct Download {
    pub from: SocketAddr,
    pub serial: u32,
    pub flight: Flight,
    /// The reply, encoded like any other.
    bytes: Vec<u8>,
}

impl Download {
    /// `waited` is the time since the request. Returns `None` for a length that no member sends.
    pub fn new(
        from: SocketAddr,
        serial: u32,
        total: usize,
        path: Path,
        waited: Ticks,
        now: Ticks,
    ) -> Option<Self> {
        (total <= MAX_COMMAND_BYTES + usize::from(DATAGRAM_BYTES)).then(|| Self {
            from,
            serial,
            flight: Flight::new(total.div_ceil(PART_BYTES), path, waited.min(MAX_GUESS), now),
            bytes: vec![0; total],
        })
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn progress(&self) -> (usize, usize) {
        (part_range(self.flight.count(), self.bytes.len()).start, self.bytes.len())
    }

    pub fn add(&mut self, index: usize, piece: &[u8], now: Ticks) {
        let range = part_range(index, self.bytes.len());
        if range.len() == piece.len() {
            self.bytes[range].copy_from_slice(piece);
            self.flight.confirm([index], now);
        }
    }

    /// While it is stalled the request is retried. It continues if the same member answers.
    pub fn is_stalled(&self, now: Ticks) -> bool {
        self.flight.stalls_at() <= now
    }

    /// Continues with a longer timeout, since quick retransmissions would swamp a slow member.
    pub fn resume_if_stalled(&mut self, now: Ticks) {
        if self.is_stalled(now) {
            self.flight.round_trip = self.flight.round_trip.max(MAX_GUESS);
            self.flight.resume(now);
        }
    }

    pub fn poll(&mut self, now: Ticks) -> Option<(SocketAddr, Step, &[u8])> {
        let index = saturate(self.flight.poll(now)?);
        Some((self.from, Step::Fetch { serial: self.serial, index }, &[]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::addressing::loopback;

    #[test]
    fn duplicates_do_not_postpone_a_stall_and_retransmission_slows_down_after_one() {
        let mut download = Download::new(loopback(1), 1, 1, Path::NEW, Ticks(1), Ticks(0)).unwrap();
        let stall = download.flight.stalls_at();
        download.resume_if_stalled(Ticks(stall.0 - 1));
        assert!(download.is_stalled(stall));

        download.resume_if_stalled(stall);
        assert!(!download.is_stalled(stall) && download.poll(stall).is_some());
        assert!(download.poll(stall.plus(MAX_GUESS)).is_none());
    }
}
