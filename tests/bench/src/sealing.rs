//! The trailer of each datagram: none, or the checksum in one of two implementations.
//!
//! Every variant encodes and decodes each message, since coracle has no in-memory message path.

use coracle::Seal;

/// How datagrams are sealed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Sealing {
    /// Encode and decode every message, without a checksum. This is the minimum: coracle always
    /// encodes messages
    Ser,
    /// Add the core's four-byte, table-driven checksum
    Sealed,
    /// Add the same checksum using processor instructions, as a host does
    Fast,
}

/// Adds no seal and accepts everything, to separate the protocol's cost from the checksum's.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

impl Seal for Plain {
    const BYTES: usize = 0;

    fn key(&self) -> u8 {
        0
    }

    fn seal(&self, _datagram: &[u8], _seal: &mut [u8]) {}

    fn is_genuine(&self, _datagram: &[u8], _seal: &[u8]) -> bool {
        true
    }
}

/// A faster implementation of [`coracle::Checksum`].
#[derive(Clone, Copy, Debug)]
pub struct Fast;

impl Seal for Fast {
    const BYTES: usize = 4;

    fn key(&self) -> u8 {
        0
    }

    #[inline]
    fn seal(&self, datagram: &[u8], seal: &mut [u8]) {
        seal.copy_from_slice(&crc32fast::hash(datagram).to_le_bytes());
    }

    #[inline]
    fn is_genuine(&self, datagram: &[u8], seal: &[u8]) -> bool {
        seal == crc32fast::hash(datagram).to_le_bytes()
    }
}

#[cfg(test)]
mod tests {
    use coracle::{Checksum, Seal};

    use super::Fast;

    #[test]
    fn the_fast_checksum_is_the_one_of_the_core() {
        for length in [0, 1, 17, 64, 129, 1200] {
            let datagram: Vec<u8> = (0..=u8::MAX).cycle().take(length).collect();
            let mut seal = [0; 4];
            Fast.seal(&datagram, &mut seal);
            assert!(Checksum.is_genuine(&datagram, &seal));
        }
    }
}
