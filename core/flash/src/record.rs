//! Stores the latest of a series of short records, such as those of a [`coracle::Witness`].
//!
//! ```text
//! page: unused | void mark | head | record, record, ...
//! record: mark | CRC-32: 4 | bytes
//! ```
//!
//! The head and the marks are those of a log. Records are appended to one page. When it is full,
//! and after each start, the next page is erased and gets its first record, followed by the head
//! that makes it current. The record is acknowledged only once the previous page is void, so a void
//! page without a newer one means damage. The very first page gets only a head, so that the current
//! page always has a predecessor.

use core::ops::Range;

use coracle::ClusterId;
use embedded_storage::nor_flash::NorFlash;

use crate::error::{FlashError, LayoutError};
use crate::format::{HEAD_BYTES, Identity, decode_head, sum};
use crate::layout::{check_range, records_at};
use crate::medium::{
    BLOCK, Result, bytes_of, confirm_damage, erase_pages, is_blank, leave, mark_bytes, padded,
    read, read_mark, write_mark, write_short,
};
use crate::notice::{check_headless, write_head};
use crate::probe::check_kept;
use crate::wear::Wear;

/// Stores the latest of a series of short records in two or more pages of NOR flash, with even
/// wear. A record has `BYTES` bytes, at most 252.
///
/// A [`coracle::Witness`] stores its vote this way. An acknowledged record survives power loss at
/// any moment. If it is damaged, opening fails instead of returning an older record.
///
/// A write that needs a new page erases it first, unless [`erase_ahead`](Self::erase_ahead) has
/// made room.
///
/// ```no_run
/// use coracle::{ClusterId, NodeId};
/// use coracle_flash::{FlashError, Identity, LastRecord};
/// use embedded_storage::nor_flash::NorFlash;
///
/// fn count<F: NorFlash>(driver: F) -> Result<u32, FlashError<F::Error>> {
///     let identity = Identity { cluster: ClusterId(7), id: NodeId(3) };
///     let (mut store, last) = LastRecord::open(driver, 0x4_0000..0x4_4000, identity)?;
///     let starts = last.map_or(0, u32::from_le_bytes) + 1;
///     store.write(&starts.to_le_bytes())?;
///     Ok(starts)
/// }
/// ```
#[derive(Debug)]
pub struct LastRecord<F, const BYTES: usize> {
    flash: F,
    pages: Range<u32>,
    owner: Identity,
    /// The current page and its generation; the last page and zero if nothing was ever written.
    page: u32,
    generation: u64,
    /// The address of the next record, if the page has space.
    next: u32,
    /// The generation that was current when the pages were opened.
    opened_at: u64,
    latest: Option<[u8; BYTES]>,
    /// A write or erase failed, so words that seem blank may not be.
    is_dead: bool,
}

impl<F: NorFlash, const BYTES: usize> LastRecord<F, BYTES> {
    /// Opens these pages, and returns the latest record if there is one. A write that a power loss
    /// interrupted is found either complete or not at all.
    ///
    /// # Errors
    /// Any [`FlashError`] leaves acknowledged data unchanged. `Foreign` also covers the pages of a
    /// full member, and records of another length. To start over, erase all the pages with the
    /// driver; a witness then rejoins as one that has lost its data.
    pub fn open(
        flash: F,
        pages: Range<u32>,
        identity: Identity,
    ) -> Result<(Self, Option<[u8; BYTES]>), F> {
        const { assert!(BYTES <= MAX_BYTES, "a record and its sum are written at once") };
        check_range(&flash, &pages).map_err(FlashError::Layout)?;
        let page = bytes_of(F::ERASE_SIZE);
        let needed = records_at::<F>() + Self::slot();
        if page < needed || pages.end.saturating_sub(pages.start) / 2 < page {
            return Err(FlashError::Layout(LayoutError::TooFewPages));
        }
        // Alter the cluster id, so that even a member that predates these records refuses the pages
        // as foreign.
        let kind = KIND ^ u64::from(bytes_of(BYTES));
        let owner = Identity { cluster: ClusterId(identity.cluster.0 ^ kind), ..identity };
        let (last, next) = (pages.end - page, pages.end);
        let mut store = Self {
            flash,
            pages,
            owner,
            page: last,
            generation: 0,
            next,
            opened_at: 0,
            latest: None,
            is_dead: false,
        };
        // A chip that was not awake for the first page can make that look like an interrupted first
        // write. So if there seems to be no record, look again.
        let record =
            confirm_damage(|| store.find()?.map_or_else(|| store.find(), |it| Ok(Some(it))))?;
        // The very first write begins two pages.
        (store.opened_at, store.latest) = (store.generation.max(1), record);
        Ok((store, record))
    }

    /// Durably replaces the record.
    ///
    /// # Errors
    /// The previous record is intact after any [`FlashError`]. The new one must not be
    /// acknowledged, but may be found when the flash is reopened.
    pub fn write(&mut self, record: &[u8; BYTES]) -> Result<(), F> {
        if self.is_dead {
            return Err(FlashError::Dead);
        }
        self.is_dead = true;
        if self.generation == 0 {
            // The chip may not have been awake so far. Only reading a head back proves that it is.
            self.check_headless(self.pages.start)?;
            self.begin(None)?;
            self.check_headless(self.page + bytes_of(F::ERASE_SIZE))?;
        }
        if self.next + Self::slot() > self.page + bytes_of(F::ERASE_SIZE) {
            self.begin(Some(record))?;
        } else {
            self.next = self.append(self.next, record)?;
        }
        (self.latest, self.is_dead) = (Some(*record), false);
        Ok(())
    }

    /// Moves the record to a new page if less than half of the current one is free, as it is after
    /// opening. Call it whenever a delay does no harm: the next writes then need no erase.
    ///
    /// # Errors
    /// The record is intact after any [`FlashError`].
    pub fn erase_ahead(&mut self) -> Result<(), F> {
        let (used, records) = (self.next - self.page, Self::records_per_page());
        let is_due = used > records_at::<F>() + Self::slot() * records.div_ceil(2);
        let Some(record) = self.latest.filter(|_| is_due) else { return Ok(()) };
        self.next = self.page + bytes_of(F::ERASE_SIZE);
        self.write(&record)
    }

    /// The number of writes for each erase.
    #[must_use]
    pub fn records_per_page() -> u32 {
        bytes_of(F::ERASE_SIZE).saturating_sub(records_at::<F>()) / Self::slot()
    }

    /// The wear of the pages.
    #[must_use]
    pub fn wear(&self) -> Wear {
        let pages = (self.pages.end - self.pages.start) / bytes_of(F::ERASE_SIZE);
        Wear::new(pages, self.opened_at, self.generation)
    }

    /// Closes the store and returns its driver.
    pub fn into_driver(self) -> F {
        self.flash
    }

    /// The size of a record with its mark and checksum.
    fn slot() -> u32 {
        mark_bytes::<F>() + padded::<F>(bytes_of(SUM_BYTES + BYTES))
    }

    fn find(&mut self) -> Result<Option<[u8; BYTES]>, F> {
        let page = bytes_of(F::ERASE_SIZE);
        let (mut at, mut in_use, mut void, mut lost) = (self.pages.start, 0, None, None);
        // Without any head, only the first page can have been torn.
        let (mut unread, mut unread_beyond_first, mut doubtful) = (None, false, 0);
        self.generation = 0;
        while at < self.pages.end {
            // The head comes first: a valid one proves that the chip is awake for the mark.
            let mut head = [0; HEAD_BYTES];
            let head =
                read(&mut self.flash, head_at::<F>(at), &mut head).map(|()| decode_head(head));
            let mark = read_mark(&mut self.flash, at + mark_bytes::<F>());
            match head {
                Ok(Some((_, owner))) if owner != self.owner => return Err(FlashError::Foreign),
                Ok(Some((generation, _))) => {
                    in_use += u32::from(!(mark.is_set && mark.is_whole));
                    if generation > self.generation {
                        (self.page, self.generation, void) = (at, generation, Some(mark));
                    }
                }
                Ok(None) | Err(_) => {
                    if let Ok(Some(_)) = self.last_of(at) {
                        lost = Some(at);
                    }
                    doubtful += u32::from(head.is_err() || lost == Some(at));
                    unread_beyond_first |= head.is_err() && at > self.pages.start;
                    unread = head.err().or(unread);
                }
            }
            at += page;
        }
        let Some(void) = void else {
            self.check_headless(self.pages.start)?;
            // A read error is no evidence that nothing is stored.
            return match (unread, lost) {
                (Some(error), _) if unread_beyond_first || lost.is_some() => Err(error),
                (_, Some(at)) => Err(FlashError::Damaged(at)),
                (_, None) => Ok(None),
            };
        };
        let again = read_mark(&mut self.flash, self.page + mark_bytes::<F>());
        let void = if void.is_readable { void } else { again };
        // A page is voided only after the next one is complete. So an unreadable mark is a blank word
        // that has decayed, unless a head is unreadable too. And power loss can leave a page without
        // its mark, behind two newer ones.
        if void.is_set && (void.is_readable || unread.is_some()) || doubtful > 1 {
            return Err(unread.unwrap_or(FlashError::Damaged(self.page_after(self.page))));
        }
        self.next = self.page + page;
        match self.last_of(self.page)? {
            Some((record, are_marks_whole)) => {
                // Rewrite a record that might not be the one found next time.
                if !are_marks_whole || in_use > 1 || unread.is_some() {
                    self.begin(Some(&record))?;
                }
                Ok(Some(record))
            }
            None if self.generation == 1 => Ok(None),
            None => Err(FlashError::Damaged(self.page)),
        }
    }

    /// Checks that no page at or after `from` has a head.
    fn check_headless(&mut self, from: u32) -> Result<(), F> {
        let (mut at, page) = (self.pages.end, bytes_of(F::ERASE_SIZE));
        while at > from {
            at -= page;
            check_headless(&mut self.flash, at, page)?;
        }
        Ok(())
    }

    /// The last record in a page, and whether all marks are whole.
    fn last_of(&mut self, page: u32) -> Result<Option<([u8; BYTES], bool)>, F> {
        let end = page + bytes_of(F::ERASE_SIZE);
        let mut at = page + records_at::<F>();
        let (mut last, mut are_whole) = (None, true);
        while at + Self::slot() <= end {
            let mark = read_mark(&mut self.flash, at);
            are_whole &= mark.is_whole;
            let record_at = at + mark_bytes::<F>();
            // A mark is written last, so one without a record is a blank word that has decayed.
            let is_blank = |flash| is_blank(flash, record_at, bytes_of(SUM_BYTES + BYTES));
            if mark.is_set && (mark.is_whole || !is_blank(&mut self.flash)) {
                last = Some(record_at);
            }
            at += Self::slot();
        }
        // An intact record after it may have been acknowledged and then lost its mark.
        let first = page + records_at::<F>() + mark_bytes::<F>();
        let behind = last.map_or(first, |at| at + Self::slot());
        if behind - mark_bytes::<F>() + Self::slot() <= end
            && !is_blank(&mut self.flash, behind, bytes_of(SUM_BYTES + BYTES))
        {
            are_whole = false;
            if let Ok(record) = self.record_at(behind) {
                return Ok(Some((record, false)));
            }
        }
        let Some(at) = last else { return Ok(None) };
        Ok(Some((self.record_at(at)?, are_whole)))
    }

    fn record_at(&mut self, at: u32) -> Result<[u8; BYTES], F> {
        let (mut stored, mut record) = ([0; SUM_BYTES], [0; BYTES]);
        read(&mut self.flash, at, &mut stored)?;
        read(&mut self.flash, at + bytes_of(SUM_BYTES), &mut record)?;
        if stored == sum(&record) { Ok(record) } else { Err(FlashError::Damaged(at)) }
    }

    fn page_after(&self, page: u32) -> u32 {
        let next = page + bytes_of(F::ERASE_SIZE);
        if next < self.pages.end { next } else { self.pages.start }
    }

    /// Starts the next page with a record, and voids this one. The very first page gets no record.
    fn begin(&mut self, record: Option<&[u8; BYTES]>) -> Result<(), F> {
        let length = bytes_of(F::ERASE_SIZE);
        let page = self.page_after(self.page);
        erase_pages(&mut self.flash, page, length)?;
        // At the very first write, this page holds no record yet, so this probes without risk.
        if self.generation > 0 {
            check_kept(&mut self.flash, head_at::<F>(self.page), page)?;
        }
        let next = match record {
            Some(record) => self.append(page + records_at::<F>(), record)?,
            None => page + length,
        };
        let generation = self.generation + 1;
        write_head(&mut self.flash, head_at::<F>(page), (generation, self.owner))?;
        if self.generation > 0 {
            leave(&mut self.flash, self.page, length)?;
        }
        (self.page, self.generation, self.next) = (page, generation, next);
        Ok(())
    }

    /// Writes a record and then its mark, and returns the end address.
    fn append(&mut self, at: u32, record: &[u8; BYTES]) -> Result<u32, F> {
        let pieces = (&sum(record)[..], &record[..]);
        let next = write_short(&mut self.flash, at + mark_bytes::<F>(), pieces)?;
        write_mark(&mut self.flash, at)?;
        Ok(next)
    }
}

/// The address of a page's head. It matches a log's, so that members find it.
fn head_at<F: NorFlash>(page: u32) -> u32 {
    page + mark_bytes::<F>() * 2
}

const SUM_BYTES: usize = 4;
const MAX_BYTES: usize = BLOCK - SUM_BYTES;
const KIND: u64 = u64::from_le_bytes(*b"lastrec\0");
