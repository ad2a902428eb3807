//! A directory's options, and the sizes derived from them.

use crate::format::{RECORD_OVERHEAD, SEGMENT_HEAD_BYTES};

/// The options of a directory.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size of a log segment in bytes, space permitting. One extra segment is always allocated.
    /// Large batches get segments of up to four times this size, if space is plentiful.
    pub segment_bytes: u64,
    /// The maximum size of an entry in bytes.
    pub entry_bytes: u64,
    /// A random number that clients do not know.
    pub salt: u64,
}

impl Options {
    /// Options with 4 MiB segments, for a node with this datagram size
    /// ([`coracle::Options::datagram`]). `salt` is a random number that clients do not know.
    #[must_use]
    pub fn new(datagram: u16, salt: u64) -> Self {
        Self { segment_bytes: 4 << 20, entry_bytes: u64::from(datagram), salt }
    }

    /// The minimum segment size, which holds a few of the largest entries.
    pub(crate) const fn min_segment_bytes(&self) -> u64 {
        SEGMENT_HEAD_BYTES as u64 + 4 * (RECORD_OVERHEAD + self.entry_bytes)
    }

    /// The space reserved for entries other than commands, and for a small snapshot's growth.
    pub(crate) const fn margin(&self) -> u64 {
        self.segment_bytes / 64
    }
}
