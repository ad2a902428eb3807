//! A directory's options, and the sizes derived from them.

use crate::format::{RECORD_OVERHEAD, SEGMENT_HEAD_BYTES};

/// The options of a directory.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size of a segment of the log in bytes, if there is room. One more segment is always
    /// allocated.
    pub segment_bytes: u64,
    /// The most bytes that an entry can have.
    pub entry_bytes: u64,
    /// A random number that clients do not know.
    pub salt: u64,
}

impl Options {
    /// Segments of 4 MiB, for a node that takes datagrams of this many bytes
    /// ([`coracle::Options::datagram`]). `salt` is a random number that clients do not know.
    #[must_use]
    pub fn new(datagram: u16, salt: u64) -> Self {
        Self { segment_bytes: 4 << 20, entry_bytes: u64::from(datagram), salt }
    }

    /// No segment is smaller: it holds a few of the largest entries.
    pub(crate) const fn smallest(&self) -> u64 {
        SEGMENT_HEAD_BYTES as u64 + 4 * (RECORD_OVERHEAD + self.entry_bytes)
    }

    /// What is left for entries that are no commands; and by how much a small snapshot may grow.
    pub(crate) const fn margin(&self) -> u64 {
        self.segment_bytes / 64
    }
}
