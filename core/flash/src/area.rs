//! The two snapshot areas. Each holds the pieces of one snapshot, in order of arrival.

use embedded_storage::nor_flash::NorFlash;

use crate::error::{FlashError, LayoutError};
use crate::format::{Digest, PIECE_HEAD_BYTES, decode_piece, encode_piece};
use crate::medium::{BLOCK, Result, Writer, bytes_of, padded, read};
use crate::ring::Ring;

/// The end address of the piece at `at`.
pub(crate) fn piece_end<F: NorFlash>(at: u32, length: u32) -> u32 {
    at.saturating_add(padded::<F>(length.saturating_add(bytes_of(PIECE_HEAD_BYTES))))
}

/// Appends a piece at `at`, and returns its end address.
pub(crate) fn put_piece<F: NorFlash>(
    flash: &mut F,
    at: u32,
    offset: u32,
    bytes: &[u8],
) -> Result<u32, F> {
    let mut writer = Writer::new(at);
    writer.put(flash, &encode_piece(offset, bytes_of(bytes.len())))?;
    writer.put(flash, bytes)?;
    writer.finish(flash)
}

/// Whether a piece with this offset and length is stored.
pub(crate) fn has_piece<F: NorFlash>(
    flash: &mut F,
    (from, end): (u32, u32),
    piece: (u32, u32),
) -> Result<bool, F> {
    let mut at = from;
    while at < end {
        let mut head = [0; PIECE_HEAD_BYTES];
        read(flash, at, &mut head)?;
        let (offset, length) = decode_piece(head);
        if (offset, length) == piece {
            return Ok(true);
        }
        at = piece_end::<F>(at, length);
    }
    Ok(false)
}

/// Fills `into` from the pieces in an address range. Returns `false` if any bytes are missing.
pub(crate) fn read_pieces<F: NorFlash>(
    flash: &mut F,
    (from, end): (u32, u32),
    offset: u32,
    into: &mut [u8],
) -> Result<bool, F> {
    let wanted = offset.saturating_add(bytes_of(into.len()));
    let mut done = offset;
    // Each pass looks for the piece with the next byte, and a pass without progress ends the
    // search.
    while done < wanted {
        let before = done;
        let mut at = from;
        while at < end && done < wanted {
            let mut head = [0; PIECE_HEAD_BYTES];
            read(flash, at, &mut head)?;
            let (start, length) = decode_piece(head);
            let next = piece_end::<F>(at, length);
            if next > end {
                return Ok(false);
            }
            if start <= done && done - start < length {
                let skip = done - start;
                let count = (length - skip).min(wanted - done);
                let place = usize::try_from(done - offset).unwrap_or(usize::MAX);
                let to = into.get_mut(place..).unwrap_or_default();
                let to = to.get_mut(..usize::try_from(count).unwrap_or(0)).unwrap_or_default();
                read(flash, at + bytes_of(PIECE_HEAD_BYTES) + skip, to)?;
                done += count;
            }
            at = next;
        }
        if done == before {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Verifies a snapshot's bounds and checksum.
pub(crate) fn check<F: NorFlash>(
    flash: &mut F,
    ring: &Ring,
    kept: &crate::format::Kept,
) -> Result<(), F> {
    let from = ring.area(kept.area);
    let damage = FlashError::Damaged(from);
    let Ok(length) = u32::try_from(kept.length) else { return Err(damage) };
    // The record that gives the end has been verified.
    if kept.end < from || kept.end - from > ring.first.snapshot_bytes {
        return Err(FlashError::Layout(LayoutError::Changed));
    }
    if length > kept.end - from {
        return Err(damage);
    }
    let mut digest = Digest::default();
    let mut buffer = [0; BLOCK];
    let mut done = 0;
    while done < length {
        let count = usize::try_from(length - done).unwrap_or(BLOCK).min(BLOCK);
        let block = buffer.get_mut(..count).unwrap_or_default();
        if !read_pieces(flash, (from, kept.end), done, block)? {
            return Err(damage);
        }
        digest.update(block);
        done += bytes_of(count);
    }
    if digest.finalize() == kept.checksum { Ok(()) } else { Err(damage) }
}
