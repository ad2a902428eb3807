//! Emulates NOR flash in file-backed memory: writes only clear bits, and erases set them.
//!
//! The first mebibyte is the flash. The word after it, unless blank, is the time that an erase takes
//! in milliseconds.

use core::{convert::Infallible, slice};

use embassy_time::{Duration, block_for};
use embedded_storage::nor_flash::{ErrorType, NorFlash, ReadNorFlash};

use crate::machine;

/// The size of the flash.
pub const BYTES: u32 = 1 << 20;

/// The member's flash.
pub struct Kept(&'static mut [u8]);

impl Kept {
    /// Claims the flash. Call this only once.
    pub fn take() -> Self {
        // SAFETY: nothing else in the program uses this memory.
        Self(unsafe { slice::from_raw_parts_mut(0x2100_0000 as *mut u8, BYTES as usize + 4) })
    }

    /// The time that erasing a page takes.
    pub fn erase_milliseconds(&self) -> u32 {
        let word = self.0.last_chunk().map(|word| u32::from_le_bytes(*word));
        word.filter(|word| *word != u32::MAX).unwrap_or(0)
    }

    fn at(&mut self, offset: u32, length: usize) -> &mut [u8] {
        &mut self.0[offset as usize..][..length]
    }
}

impl ErrorType for Kept {
    type Error = Infallible;
}

impl ReadNorFlash for Kept {
    const READ_SIZE: usize = 1;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Infallible> {
        bytes.copy_from_slice(self.at(offset, bytes.len()));
        Ok(())
    }

    fn capacity(&self) -> usize {
        BYTES as usize
    }
}

impl NorFlash for Kept {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = 4096;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Infallible> {
        for _ in 0..self.erase_milliseconds() / 10 {
            block_for(Duration::from_millis(10));
            // The watchdogs of the real boards outlast an erase, and this one does not.
            machine::feed_watchdog();
        }
        self.at(from, (to - from) as usize).fill(0xff);
        Ok(())
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Infallible> {
        self.at(offset, bytes.len()).iter_mut().zip(bytes).for_each(|(kept, new)| *kept &= new);
        Ok(())
    }
}
