//! The proposed commands, which differ only in a sequence number.

/// The minimum length of a command.
pub const MIN_BYTES: usize = NUMBER_BYTES;

/// Generates successive commands in one buffer.
pub struct Commands {
    bytes: Box<[u8]>,
    number: u64,
}

impl Commands {
    /// Creates a generator for commands of `bytes` bytes, at least [`MIN_BYTES`].
    pub fn new(bytes: usize) -> Self {
        assert!(bytes >= MIN_BYTES, "a command has at least {MIN_BYTES} bytes");
        Self { bytes: vec![b'x'; bytes].into_boxed_slice(), number: 0 }
    }

    /// The next command.
    pub fn next(&mut self) -> &[u8] {
        self.number += 1;
        self.bytes[..NUMBER_BYTES].copy_from_slice(&self.number.to_le_bytes());
        &self.bytes
    }
}

/// A very cheap digest, so that only the protocol is measured. The bytes that it skips are compared
/// at the end of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(u64);

impl Digest {
    /// Mixes in a command's number.
    #[inline]
    pub fn add(&mut self, command: &[u8]) {
        let number = command.first_chunk().map_or(0, |number| u64::from_le_bytes(*number));
        self.0 = self.0.rotate_left(5) ^ number;
    }
}

const NUMBER_BYTES: usize = 8;
