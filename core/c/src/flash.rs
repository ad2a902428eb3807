//! A flash driver built from the C program's read, write and erase callbacks.

use core::ffi::{c_int, c_void};
use core::ops::Range;

use coracle::{ClusterId, NodeId};
use coracle_flash::{Identity, Layout, Ring, Wear};
use embedded_storage::nor_flash::{ErrorType, NorFlash, ReadNorFlash};

use crate::capacities::{FLASH_PAGE_BYTES, FLASH_WORD_BYTES, LOG_BYTES};
use crate::errors::{DriverFailed, Error};
use crate::sized::{Shared, write_if_wanted};

type ReadCall = unsafe extern "C" fn(*mut c_void, u32, *mut c_void, usize) -> c_int;
type WriteCall = unsafe extern "C" fn(*mut c_void, u32, *const c_void, usize) -> c_int;
type EraseCall = unsafe extern "C" fn(*mut c_void, u32, u32) -> c_int;

/// `coracle_flash`. The header documents the fields.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
#[allow(missing_docs, reason = "the header documents them")]
pub struct FlashOptions {
    pub size: usize,
    pub context: *mut c_void,
    pub read: Option<ReadCall>,
    pub write: Option<WriteCall>,
    pub erase: Option<EraseCall>,
    pub offset: u32,
    pub log_bytes: u32,
    pub snapshot_bytes: u32,
    pub reserved: u32,
    pub buffer: *mut c_void,
    pub buffer_size: usize,
}

// SAFETY: numbers, pointers and optional functions may all be zero.
unsafe impl Shared for FlashOptions {
    const FIRST_SIZE: usize = size_of::<Self>();
}

impl FlashOptions {
    /// The defaults of `coracle_flash_default`: logs of twice the required size, and one-page
    /// snapshots.
    pub(crate) const fn new(size: usize) -> Self {
        #[allow(clippy::cast_possible_truncation, reason = "flash has less than 4 GiB")]
        let (page, log) = (FLASH_PAGE_BYTES as u32, (2 * LOG_BYTES + 512) as u32);
        let log_bytes = log.div_ceil(page).saturating_mul(page);
        Self { size, log_bytes, snapshot_bytes: page, ..Self::ZERO }
    }

    pub(crate) fn layout(&self) -> Layout {
        let Self { offset, log_bytes, snapshot_bytes, .. } = *self;
        let memory_bytes = u32::try_from(LOG_BYTES).unwrap_or(u32::MAX);
        Layout { offset, log_bytes, snapshot_bytes, memory_bytes }
    }

    pub(crate) fn driver(&self, ring: &Ring) -> Result<Driver, Error> {
        self.driver_up_to(self.offset.saturating_add(ring.bytes()))
    }

    /// A driver for this many pages from the offset on, and their range.
    pub(crate) fn driver_of_pages(&self, pages: u32) -> Result<(Driver, Range<u32>), Error> {
        let bytes = u32::try_from(FLASH_PAGE_BYTES).ok().and_then(|page| page.checked_mul(pages));
        let end =
            bytes.and_then(|bytes| bytes.checked_add(self.offset)).ok_or(Error::FlashLayout)?;
        Ok((self.driver_up_to(end)?, self.offset..end))
    }

    fn driver_up_to(&self, end: u32) -> Result<Driver, Error> {
        let Self { context, read: Some(read), write: Some(write), erase: Some(erase), .. } = *self
        else {
            return Err(Error::Callback);
        };
        let capacity = usize::try_from(end).unwrap_or(usize::MAX);
        Ok(Driver { context, read, write, erase, capacity })
    }
}

/// The identity of the flash's owner.
pub(crate) const fn identity(options: &coracle::Options) -> Identity {
    let (cluster, id): (ClusterId, NodeId) = (options.cluster, options.id);
    Identity { cluster, id }
}

/// Writes the erases so far and the life that is left.
///
/// # Safety
/// `erases` and `life` must be null or writable.
pub(crate) unsafe fn write_wear(
    wear: Option<Wear>,
    (rated_erases, uptime): (u32, u64),
    erases: *mut u64,
    life: *mut u64,
) {
    let left = wear.and_then(|wear| wear.life(rated_erases, uptime));
    // SAFETY: as for this function.
    unsafe {
        write_if_wanted(wear.map_or(0, |wear| wear.erases()), erases);
        write_if_wanted(left.unwrap_or(u64::MAX), life);
    }
}

/// The C program's callbacks.
#[derive(Debug)]
pub(crate) struct Driver {
    context: *mut c_void,
    read: ReadCall,
    write: WriteCall,
    erase: EraseCall,
    capacity: usize,
}

const fn done(status: c_int) -> Result<(), DriverFailed> {
    if status == 0 { Ok(()) } else { Err(DriverFailed) }
}

impl ErrorType for Driver {
    type Error = DriverFailed;
}

impl ReadNorFlash for Driver {
    const READ_SIZE: usize = 1;

    fn read(&mut self, offset: u32, into: &mut [u8]) -> Result<(), DriverFailed> {
        // SAFETY: the callback comes from the options, and the buffer has this length.
        done(unsafe { (self.read)(self.context, offset, into.as_mut_ptr().cast(), into.len()) })
    }

    fn capacity(&self) -> usize {
        self.capacity
    }
}

impl NorFlash for Driver {
    const WRITE_SIZE: usize = FLASH_WORD_BYTES;
    const ERASE_SIZE: usize = FLASH_PAGE_BYTES;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), DriverFailed> {
        // SAFETY: the callback comes from the options.
        done(unsafe { (self.erase)(self.context, from, to.saturating_sub(from)) })
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), DriverFailed> {
        let (mut at, mut rest) = (offset, bytes);
        while !rest.is_empty() {
            let room = PROGRAM_PAGE_BYTES - at % PROGRAM_PAGE_BYTES;
            let length = usize::try_from(room).unwrap_or(usize::MAX).min(rest.len());
            // SAFETY: the callback comes from the options, and the slice has at least this length.
            done(unsafe { (self.write)(self.context, at, rest.as_ptr().cast(), length) })?;
            (at, rest) = (at.saturating_add(room), rest.get(length..).unwrap_or_default());
        }
        Ok(())
    }
}

/// A write to SPI NOR flash wraps around at a multiple of this. Every word size divides it.
const PROGRAM_PAGE_BYTES: u32 = 256;
