//! Emulates NOR flash in file-backed memory: writes only clear bits, and erases set them.

use core::{convert::Infallible, slice};

use embedded_storage::nor_flash::{ErrorType, NorFlash, ReadNorFlash};

/// The member's flash.
pub struct Kept(&'static mut [u8]);

impl Kept {
    /// Claims the flash. Call this only once.
    pub fn take() -> Self {
        // SAFETY: nothing else in the program uses this memory.
        Self(unsafe { slice::from_raw_parts_mut(0x2100_0000 as *mut u8, 128 << 10) })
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
        self.0.len()
    }
}

impl NorFlash for Kept {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = 4096;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Infallible> {
        self.at(from, (to - from) as usize).fill(0xff);
        Ok(())
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Infallible> {
        self.at(offset, bytes.len()).iter_mut().zip(bytes).for_each(|(kept, new)| *kept &= new);
        Ok(())
    }
}
