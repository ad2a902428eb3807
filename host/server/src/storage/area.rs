//! A snapshot in memory, in blocks that are allocated on demand.

use coracle::{Full, Sink};

/// A byte array with a maximum size.
pub struct Area {
    blocks: Vec<Vec<u8>>,
    most: usize,
}

impl Area {
    /// Creates an empty area.
    pub const fn new(most: usize) -> Self {
        Self { blocks: Vec::new(), most }
    }

    /// The offset after the last byte written.
    pub fn length(&self) -> usize {
        let before = self.blocks.len().saturating_sub(1) * BLOCK_BYTES;
        before + self.blocks.last().map_or(0, Vec::len)
    }

    /// All bytes, in order.
    pub fn blocks(&self) -> impl Iterator<Item = &[u8]> {
        self.blocks.iter().map(Vec::as_slice)
    }

    /// Writes at this offset.
    ///
    /// # Errors
    /// `Full` if the limit is exceeded, or an allocation fails.
    pub fn put(&mut self, offset: usize, bytes: &[u8]) -> Result<(), Full> {
        offset.checked_add(bytes.len()).filter(|end| *end <= self.most).ok_or(Full)?;
        let (mut offset, mut rest) = (offset, bytes);
        while !rest.is_empty() {
            let (number, start) = (offset / BLOCK_BYTES, offset % BLOCK_BYTES);
            let (now, later) = rest.split_at(rest.len().min(BLOCK_BYTES - start));
            if number >= self.blocks.len() {
                self.blocks.resize_with(number + 1, Vec::new);
            }
            let block = self.blocks.get_mut(number).ok_or(Full)?;
            if block.capacity() == 0 {
                block.try_reserve_exact(BLOCK_BYTES).map_err(|_| Full)?;
            }
            if block.len() == start {
                block.extend_from_slice(now);
            } else {
                // Chunks of a leader's snapshot arrive in any order.
                block.resize(block.len().max(start + now.len()), 0);
                let place = block.get_mut(start..start + now.len()).ok_or(Full)?;
                place.copy_from_slice(now);
            }
            offset += now.len();
            rest = later;
        }
        Ok(())
    }

    /// Reads from this offset. Unwritten bytes are zero.
    pub fn read(&self, offset: usize, into: &mut [u8]) {
        let (mut offset, mut rest) = (offset, into);
        while !rest.is_empty() {
            let (number, start) = (offset / BLOCK_BYTES, offset % BLOCK_BYTES);
            let (now, later) = rest.split_at_mut(rest.len().min(BLOCK_BYTES - start));
            let block = self.blocks.get(number).and_then(|block| block.get(start..));
            let block = block.unwrap_or_default();
            let (there, missing) = now.split_at_mut(now.len().min(block.len()));
            there.copy_from_slice(&block[..there.len()]);
            missing.fill(0);
            offset += there.len() + missing.len();
            rest = later;
        }
    }
}

/// Appends to the area.
impl Sink for Area {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.put(self.length(), bytes)
    }
}

const BLOCK_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(length: usize) -> Vec<u8> {
        (0..length).map(|place| (place * 31 % 251).to_le_bytes()[0]).collect()
    }

    fn read(area: &Area, piece: usize) -> Vec<u8> {
        let mut all = vec![9; area.length()];
        for (number, into) in all.chunks_mut(piece).enumerate() {
            area.read(number * piece, into);
        }
        all
    }

    #[test]
    fn what_is_written_in_any_order_is_read() {
        let bytes = bytes(2 * BLOCK_BYTES + 700);
        let pieces: Vec<_> = bytes.chunks(1100).enumerate().collect();
        let mut backwards = Area::new(bytes.len());
        for (number, piece) in pieces.iter().rev() {
            backwards.put(number * 1100, piece).unwrap();
        }
        let mut behind = Area::new(bytes.len());
        pieces.iter().for_each(|(_, piece)| behind.write(piece).unwrap());
        for area in [backwards, behind] {
            assert!(read(&area, 999) == bytes);
            assert!(area.blocks().collect::<Vec<_>>().concat() == bytes);
        }
    }

    #[test]
    fn it_takes_no_more_than_it_may() {
        let mut area = Area::new(BLOCK_BYTES + 5);
        area.write(&bytes(BLOCK_BYTES)).unwrap();
        assert_eq!(area.write(&[1; 6]), Err(Full));
        assert_eq!(area.put(usize::MAX, &[1]), Err(Full));
        assert_eq!(area.length(), BLOCK_BYTES);
        area.write(&[1; 5]).unwrap();
        let mut beyond = [7; 8];
        area.read(BLOCK_BYTES + 1, &mut beyond);
        assert_eq!(beyond, [1, 1, 1, 1, 0, 0, 0, 0]);
    }
}
