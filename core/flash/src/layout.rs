//! The layout of the flash.

use core::ops::Range;

use embedded_storage::nor_flash::NorFlash;

use crate::error::LayoutError;
use crate::format::{FIRST_BYTES, HARD_BYTES, HEAD_BYTES, KEPT_BYTES, RECORD_HEAD_BYTES};
use crate::medium::{BLOCK, bytes_of, mark_bytes, padded};

/// The layout of a flash range: two logs, followed by two snapshot areas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Layout {
    /// The offset of the range in the flash.
    pub offset: u32,
    /// The size of each log in bytes. The more it exceeds `memory_bytes`, the fewer erases are
    /// needed.
    pub log_bytes: u32,
    /// The size of each snapshot area in bytes. It must hold the largest snapshot, plus 8 bytes and
    /// one word for each datagram in which a leader may send it.
    pub snapshot_bytes: u32,
    /// The size of the node's in-memory log in bytes ([`coracle::Memory`]).
    pub memory_bytes: u32,
}

impl Layout {
    /// Divides a range evenly between the two logs and the two areas, for a node with
    /// `memory_bytes` of log memory. Each quarter must be a whole number of pages.
    ///
    /// For larger snapshots or fewer erases, adjust the fields:
    ///
    /// ```
    /// use coracle_flash::Layout;
    ///
    /// let even = Layout::new(0x4_0000..0x5_0000, 4096);
    /// assert_eq!((even.log_bytes, even.snapshot_bytes), (0x4000, 0x4000));
    /// let layout = Layout { log_bytes: 0x6000, snapshot_bytes: 0x2000, ..even };
    /// assert_eq!(layout.bytes(), 0x1_0000);
    /// ```
    ///
    /// The layout must not change once a node has stored data.
    #[must_use]
    pub const fn new(range: Range<u32>, memory_bytes: u32) -> Self {
        let quarter = range.end.saturating_sub(range.start) / 4;
        Self { offset: range.start, log_bytes: quarter, snapshot_bytes: quarter, memory_bytes }
    }

    /// The length of the whole range in bytes.
    #[must_use]
    pub const fn bytes(&self) -> u32 {
        self.log_bytes.saturating_add(self.snapshot_bytes).saturating_mul(2)
    }

    pub(crate) const fn log(&self, log: u32) -> u32 {
        self.offset + self.log_bytes * log
    }

    pub(crate) const fn area(&self, area: u32) -> u32 {
        self.offset + self.log_bytes * 2 + self.snapshot_bytes * area
    }

    pub(crate) fn check<F: NorFlash>(&self, flash: &F) -> Result<(), LayoutError> {
        let bytes = u64::from(self.log_bytes) * 2 + u64::from(self.snapshot_bytes) * 2;
        let end = u32::try_from(u64::from(self.offset) + bytes).unwrap_or(u32::MAX);
        check_range(flash, &(self.offset..end))?;
        let page = bytes_of(F::ERASE_SIZE);
        if !self.log_bytes.is_multiple_of(page) || !self.snapshot_bytes.is_multiple_of(page) {
            return Err(LayoutError::NotAligned);
        }
        let needed = overhead::<F>().saturating_add(MEMBERS_BYTES);
        let needed = needed.saturating_add(self.memory_bytes);
        if self.log_bytes < needed {
            return Err(LayoutError::LogTooSmall(needed));
        }
        if self.snapshot_bytes == 0 {
            return Err(LayoutError::SnapshotTooSmall);
        }
        Ok(())
    }
}

/// Checks the flash's geometry, and the range's bounds and alignment.
pub(crate) fn check_range<F: NorFlash>(flash: &F, range: &Range<u32>) -> Result<(), LayoutError> {
    let (word, page, unit) = (F::WRITE_SIZE, F::ERASE_SIZE, F::READ_SIZE);
    let are_powers = word.is_power_of_two() && page.is_power_of_two() && unit.is_power_of_two();
    if !are_powers || word > BLOCK || unit > BLOCK || word > page || unit > page {
        return Err(LayoutError::Geometry);
    }
    if usize::try_from(range.end).unwrap_or(usize::MAX) > flash.capacity() {
        return Err(LayoutError::OutOfBounds);
    }
    let page = bytes_of(page);
    if !range.start.is_multiple_of(page) || !range.end.is_multiple_of(page) {
        return Err(LayoutError::NotAligned);
    }
    Ok(())
}

/// The offset of the first record in a log.
pub(crate) fn records_at<F: NorFlash>() -> u32 {
    mark_bytes::<F>() * 2 + padded::<F>(bytes_of(HEAD_BYTES))
}

/// The size of a log with one record, excluding members and entries.
pub(crate) fn overhead<F: NorFlash>() -> u32 {
    let parts = RECORD_HEAD_BYTES + HARD_BYTES + KEPT_BYTES + FIRST_BYTES;
    records_at::<F>() + mark_bytes::<F>() + padded::<F>(bytes_of(parts)) + padded::<F>(1)
}

/// The bytes reserved for a snapshot's members.
const MEMBERS_BYTES: u32 = 256;
