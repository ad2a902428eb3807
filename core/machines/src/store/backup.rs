//! The queries with which a client downloads a backup from one node.
//!
//! The node freezes its state, encodes it in the background, and serves the resulting *image* in
//! chunks. None of this is replicated, so all steps must go to the same node.

use serde::{Deserialize, Serialize};

/// The maximum size of a chunk of an image.
pub const BACKUP_CHUNK_BYTES: u32 = 256 << 10;

/// One step of a download. Repeating a step is harmless.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum BackupStep {
    /// Freezes the state, or reports on the image that this id has already started.
    Begin,
    /// Reads a chunk; answered by [`Answer::Chunk`](super::Answer::Chunk) if the image is ready.
    Read {
        /// Its position in the image.
        offset: u64,
        /// Its size, up to [`BACKUP_CHUNK_BYTES`].
        bytes: u32,
    },
    /// Frees the image. The node also frees an image that nobody reads.
    End,
}

/// The answer to a [`BackupStep`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum BackupReply {
    /// This node cannot make an image: it is a microcontroller, or out of memory or threads.
    Unable,
    /// The node is serving other backups; try again later.
    Busy,
    /// The image is being encoded; ask again.
    Preparing,
    /// The image can be read.
    Ready {
        /// Its length in bytes.
        length: u64,
        /// Its CRC-32.
        checksum: u32,
    },
    /// The node has no image with this id.
    Gone,
}
