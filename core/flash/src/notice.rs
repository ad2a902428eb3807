//! The notice, which records that nothing has been acknowledged yet.
//!
//! While a log is being written, the other one holds everything, except the very first time. An
//! interrupted erase would then look like a damaged log. So a first start writes a notice, a head
//! of generation 0, into the first snapshot area. It is erased before anything is acknowledged.

use embedded_storage::nor_flash::NorFlash;

use crate::error::{FlashError, LayoutError};
use crate::format::{self, HEAD_BYTES, Identity};
use crate::layout::Layout;
use crate::medium::{
    BLOCK, Result, bytes_of, erase_worn_page, is_blank, mark_bytes, padded, read, write_short,
};

pub(crate) fn is_there<F: NorFlash>(flash: &mut F, layout: &Layout) -> bool {
    read_head(flash, layout.area(0)).is_some_and(|(generation, _)| generation == 0)
}

/// Writes a notice, unless there is one.
pub(crate) fn leave<F: NorFlash>(
    flash: &mut F,
    layout: &Layout,
    identity: Identity,
) -> Result<(), F> {
    if is_there(flash, layout) {
        return Ok(());
    }
    let at = layout.area(0);
    erase_worn_page(flash, at)?;
    if !is_blank(flash, at, padded::<F>(bytes_of(HEAD_BYTES))) {
        return Err(FlashError::NotErased(at));
    }
    write_head(flash, at, (0, identity))
}

/// Erases the notice, which must be there.
pub(crate) fn withdraw<F: NorFlash>(flash: &mut F, layout: &Layout) -> Result<(), F> {
    erase_worn_page(flash, layout.area(0))
}

/// Checks that a log or a page that seems unused has no head, for any word size. A head follows two
/// marks, whose size depends on the word.
///
/// # Errors
/// [`FlashError::Dead`] for a head that opening has missed, as when the chip was not yet awake.
#[inline(never)]
pub(crate) fn check_headless<F: NorFlash>(flash: &mut F, at: u32, length: u32) -> Result<(), F> {
    let mut mark = bytes_of(BLOCK);
    while mark >= 4 {
        // Generation zero is a notice that another layout has left.
        if mark * 2 + bytes_of(HEAD_BYTES) <= length
            && read_head(flash, at + mark * 2).is_some_and(|(generation, _)| generation > 0)
        {
            let is_missed = mark == mark_bytes::<F>();
            return Err(if is_missed {
                FlashError::Dead
            } else {
                FlashError::Layout(LayoutError::Changed)
            });
        }
        mark /= 2;
    }
    Ok(())
}

/// Returns a head's generation and owner, if it is valid.
pub(crate) fn read_head<F: NorFlash>(flash: &mut F, at: u32) -> Option<(u64, Identity)> {
    let mut head = [0; HEAD_BYTES];
    read(flash, at, &mut head).ok()?;
    format::decode_head(head)
}

pub(crate) fn write_head<F: NorFlash>(
    flash: &mut F,
    at: u32,
    (generation, identity): (u64, Identity),
) -> Result<(), F> {
    write_short(flash, at, (&format::encode_head(generation, identity), &[]))?;
    Ok(())
}
