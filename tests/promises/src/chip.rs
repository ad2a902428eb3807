//! NOR flash in memory.

use std::cell::RefCell;
use std::rc::Rc;

use embedded_storage::nor_flash::{ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash};

/// A chip with pages of 1 KiB. Its clones share their contents, which so outlive a board.
#[derive(Clone, Debug)]
pub struct Chip {
    bytes: Rc<RefCell<Vec<u8>>>,
    worn: &'static [u32],
}

impl Chip {
    /// What a worn byte holds after an erase.
    pub const WORN: u8 = 0xef;

    /// A chip with these contents, whose bytes at the addresses `worn` do not erase.
    pub fn new(bytes: Vec<u8>, worn: &'static [u32]) -> Self {
        Self { bytes: Rc::new(RefCell::new(bytes)), worn }
    }

    /// A copy of its contents.
    pub fn bytes(&self) -> Vec<u8> {
        self.bytes.borrow().clone()
    }
}

impl ErrorType for Chip {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Chip {
    const READ_SIZE: usize = 1;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Self::Error> {
        bytes.copy_from_slice(&self.bytes.borrow()[offset as usize..][..bytes.len()]);
        Ok(())
    }

    fn capacity(&self) -> usize {
        self.bytes.borrow().len()
    }
}

impl NorFlash for Chip {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = 1024;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Self::Error> {
        let mut bytes = self.bytes.borrow_mut();
        bytes[from as usize..to as usize].fill(0xff);
        for worn in self.worn.iter().filter(|worn| (from..to).contains(worn)) {
            bytes[*worn as usize] = Self::WORN;
        }
        Ok(())
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Self::Error> {
        let target = &mut self.bytes.borrow_mut()[offset as usize..][..bytes.len()];
        assert!(target.iter().all(|byte| *byte == 0xff), "it was not erased");
        target.copy_from_slice(bytes);
        Ok(())
    }
}
