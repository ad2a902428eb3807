//! Reads choices from a fuzzer's input.

use coracle::{Checksum, Seal};

/// The remaining input. Once it is exhausted, every read is zero or empty.
pub struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    /// The next byte.
    pub fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or(0)
    }

    /// The next byte, or `None` at the end.
    pub fn next(&mut self) -> Option<u8> {
        self.take(1).first().copied()
    }

    /// A two-byte number.
    pub fn word(&mut self) -> usize {
        usize::from(self.byte()) << 8 | usize::from(self.byte())
    }

    /// A slice prefixed by a length byte.
    pub fn run(&mut self) -> &'a [u8] {
        let length = usize::from(self.byte());
        self.take(length)
    }

    fn take(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(count.min(self.0.len()));
        self.0 = rest;
        taken
    }
}

/// Builds a datagram from another's header and this kind, number and body, with a valid checksum.
pub fn forge(address: &[u8], kind: u8, number: u8, body: &[u8]) -> Vec<u8> {
    let mut datagram = [address, body].concat();
    datagram[1] = datagram[1] & !KINDS | kind & KINDS;
    datagram[3] = number;
    let mut seal = [0; Checksum::BYTES];
    Checksum.seal(&datagram, &mut seal);
    datagram.extend(seal);
    datagram
}

/// The header of a datagram: `core/WIRE.md` says how long each form of it is.
pub fn address(datagram: &[u8]) -> &[u8] {
    let length = match datagram[1] & !KINDS {
        0x00 => 17,
        0x40 => 57,
        _ => 41,
    };
    &datagram[..length]
}

const KINDS: u8 = 0x3f;
