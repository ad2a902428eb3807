//! The chip's second flash bank, which holds no code.
//!
//! A word interrupted by power loss may have a bad ECC. Reading it raises a bus fault on this chip,
//! which this driver turns into an error.

use core::{arch::asm, ptr::copy_nonoverlapping};

use cortex_m::peripheral::SCB;
use defmt::Format;
use embassy_stm32::{
    Peri,
    flash::{self, Bank2Region, Blocking, Flash},
    pac,
    peripherals::FLASH,
};
use embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashError, NorFlashErrorKind, ReadNorFlash,
};

/// The second bank: a megabyte in pages of 128 KB and words of 32 bytes.
pub struct SecondBank(Bank2Region<'static, Blocking>);

/// A flash error.
#[derive(Clone, Copy, Debug, Format)]
pub enum Refused {
    /// A word has a bad ECC.
    Unreadable,
    /// The address is out of range.
    OutOfBounds,
    /// The HAL failed to write or erase.
    Driver(flash::Error),
}

impl SecondBank {
    /// Claims the flash.
    pub fn new(flash: Peri<'static, FLASH>) -> Self {
        Self(Flash::new_blocking(flash).into_blocking_regions().bank2_region)
    }
}

impl ErrorType for SecondBank {
    type Error = Refused;
}

impl ReadNorFlash for SecondBank {
    const READ_SIZE: usize = 1;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Refused> {
        let end = usize::try_from(offset).ok().and_then(|offset| offset.checked_add(bytes.len()));
        if end.is_none_or(|end| end > self.capacity()) {
            return Err(Refused::OutOfBounds);
        }
        // SAFETY: the range is within the bank, and nothing writes it meanwhile.
        unsafe { copy_despite_faults((self.0.0.base() + offset) as *const u8, bytes) };
        let bank = pac::FLASH.bank(1);
        let is_unreadable = bank.sr().read().dbeccerr();
        // A single-bit error was corrected. Clear both flags, or the HAL refuses the next write.
        bank.ccr().write(|clear| {
            clear.set_clr_sneccerr(true);
            clear.set_clr_dbeccerr(true);
        });
        if is_unreadable { Err(Refused::Unreadable) } else { Ok(()) }
    }

    fn capacity(&self) -> usize {
        self.0.capacity()
    }
}

/// Copies bytes while ignoring bus faults. Faulting reads give arbitrary data.
unsafe fn copy_despite_faults(from: *const u8, to: &mut [u8]) {
    /// CCR.BFHFNMIGN: ignore bus faults from loads at fault priority.
    const IGNORE_FAULTS: u32 = 1 << 8;
    // SAFETY: nothing else changes this register, and no interrupt comes between these lines.
    unsafe {
        asm!("cpsid f");
        (*SCB::PTR).ccr.modify(|bits| bits | IGNORE_FAULTS);
        asm!("dsb", "isb");
        copy_nonoverlapping(from, to.as_mut_ptr(), to.len());
        asm!("dsb", "isb");
        (*SCB::PTR).ccr.modify(|bits| bits & !IGNORE_FAULTS);
        asm!("cpsie f");
    }
}

impl NorFlash for SecondBank {
    const WRITE_SIZE: usize = <Bank2Region<'static, Blocking> as NorFlash>::WRITE_SIZE;
    const ERASE_SIZE: usize = <Bank2Region<'static, Blocking> as NorFlash>::ERASE_SIZE;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Refused> {
        self.0.erase(from, to).map_err(Refused::Driver)
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Refused> {
        self.0.write(offset, bytes).map_err(Refused::Driver)
    }
}

impl NorFlashError for Refused {
    fn kind(&self) -> NorFlashErrorKind {
        match self {
            Self::Unreadable => NorFlashErrorKind::Other,
            Self::OutOfBounds => NorFlashErrorKind::OutOfBounds,
            Self::Driver(error) => error.kind(),
        }
    }
}
