//! Per-block checksums of a snapshot, kept only in memory. The file has a single checksum, so a
//! node needs these to verify the parts that it reads for a follower.

use coracle::Summary;
use crc32fast::Hasher;

/// The checksums of the bytes added so far.
#[derive(Clone, Default)]
pub(crate) struct Sums {
    length: u64,
    /// One for each full block.
    blocks: Vec<u32>,
    /// The checksum of all full blocks.
    full: Hasher,
    /// The checksum of the partial last block.
    rest: Hasher,
}

impl Sums {
    /// Adds the next bytes.
    pub(crate) fn add(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let room =
                usize::try_from(BLOCK_BYTES - self.length % BLOCK_BYTES).unwrap_or(usize::MAX);
            let (now, later) = bytes.split_at(bytes.len().min(room));
            self.rest.update(now);
            self.length += now.len() as u64;
            if now.len() == room {
                self.full.combine(&self.rest);
                self.blocks.push(std::mem::take(&mut self.rest).finalize());
            }
            bytes = later;
        }
    }

    pub(crate) const fn length(&self) -> u64 {
        self.length
    }

    pub(crate) fn summary(&self) -> Summary {
        let mut all = self.full.clone();
        all.combine(&self.rest);
        Summary { length: self.length, checksum: all.finalize() }
    }

    /// Whether these bytes match the checksum of this block.
    pub(crate) fn matches_block(&self, number: u64, bytes: &[u8]) -> bool {
        let full = usize::try_from(number).ok().and_then(|number| self.blocks.get(number));
        crc32fast::hash(bytes) == full.copied().unwrap_or_else(|| self.rest.clone().finalize())
    }
}

pub(crate) const BLOCK_BYTES: u64 = 1 << 16;
