//! The logs: finding the current one, reading it, and switching to the next.
//!
//! A switch erases the new log, and writes one record with all live data, then the head, then the
//! mark. It then writes the old log's void mark. Data that only the new log holds is acknowledged
//! after that. So a log without a void mark holds everything acknowledged, and a void mark implies
//! that the next log was complete.
//!
//! The log with the newest head is current, whatever its mark says: a head is written after the
//! record, and a log is erased only while another one is current.
//!
//! A log that fails to erase or to write is skipped, but only if it is retired: it has no head, or a
//! whole void mark. Each attempt uses a generation of its own, so the log that succeeds is newer
//! than any head that a failed attempt has left. Such a head may be invalid only through a weak
//! bit, so it is erased before anything is acknowledged.
//!
//! A word whose write was interrupted by power loss may read as blank, yet must not be written
//! again, and nothing in the flash reveals it. So the first write after opening always switches to
//! the next log, erasing it first.

use coracle::{HardState, Index, Write};
use embedded_storage::nor_flash::NorFlash;

use crate::area;
use crate::error::{FlashError, LayoutError};
use crate::format::{
    self, Digest, ENTRIES, FIRST_BYTES, HARD, HARD_BYTES, HEAD_BYTES, Identity, KEPT, KEPT_BYTES,
    Kept, RECORD_HEAD_BYTES, RecordHead,
};
use crate::layout::{overhead, records_at};
use crate::medium::{
    Mark, Result, Writer, bytes_of, each_block, erase_pages, is_blank, is_worn, mark_bytes, padded,
    read, read_mark, write_mark, write_worn_mark, zeros,
};
use crate::notice::{self, read_head, write_head};
use crate::probe::{check_kept, check_sectors};
use crate::ring::Ring;
use crate::wear::Wear;

/// The state of the current log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Log {
    pub ring: Ring,
    pub identity: Identity,
    /// Its number, or `None` if nothing was ever written.
    current: Option<u32>,
    generation: u64,
    /// The generation that was found when the flash was opened.
    opened_at: u64,
    /// The address of the next record.
    end: u32,
    /// The log was erased since the flash was opened, so everything after `end` is untouched.
    is_fresh: bool,
    /// Whether the notice was found. It must then stay until the first log is complete.
    has_notice: bool,
    /// Whether the sectors were probed since the flash was opened.
    is_probed: bool,
    pub hard: Option<HardState>,
    pub kept: Option<Kept>,
    /// The address of the snapshot's members.
    members_at: u32,
    /// The last entry, or the base if there is none.
    pub last: Index,
    /// The size of the live entries in bytes.
    live: u32,
    /// Whether a record replaces entries of an earlier one.
    has_replaced: bool,
    /// How often a worn log or area was skipped since the flash was opened.
    pub failures: u32,
}

/// The addresses of a record's parts.
#[derive(Clone, Copy)]
struct Record {
    hard_at: Option<u32>,
    kept_at: Option<u32>,
    members_at: u32,
    first: Index,
    run_at: u32,
    run_bytes: u32,
    /// The address of the next record.
    next: u32,
}

/// A contiguous run of live entries in flash.
#[derive(Clone, Copy)]
pub(crate) struct Extent {
    pub at: u32,
    pub bytes: u32,
}

/// The contents of a new log.
pub(crate) struct Plan<'p> {
    pub hard: Option<HardState>,
    pub kept: Option<Kept>,
    /// New members, or `None` to copy the stored ones.
    pub members: Option<&'p [u8]>,
    /// Whether to drop all entries.
    pub is_empty: bool,
    /// A write to include.
    pub write: Option<&'p Write<'p>>,
}

/// A log's head and marks.
#[derive(Clone, Copy)]
struct LogHeader {
    generation: Option<(u64, Identity)>,
    is_readable: bool,
    /// Whether the head is invalid, but neither a few worn bits nor other data.
    is_torn: bool,
    mark: Mark,
    void: Mark,
}

impl LogHeader {
    /// Whether a switch may pass over this log: it has no valid head, or is void.
    const fn is_retired(&self) -> bool {
        self.generation.is_none() && self.is_readable || self.void.is_set && self.void.is_whole
    }

    /// Whether it can be left as it is. A torn head may become valid, and after a skip it is newer
    /// than that of the skipped log, which may work next time.
    const fn is_settled(&self) -> bool {
        self.is_retired() && (!self.is_torn || self.void.is_set)
    }

    /// Whether it may hold acknowledged data. A log is voided only after the next is complete, so
    /// a marked log that is also void is left over from an erase.
    const fn is_in_use(&self) -> bool {
        self.mark.is_set && !(self.void.is_set && self.void.is_readable)
    }
}

/// What the headers of all logs show.
#[derive(Default)]
struct Survey {
    /// The log with the newest head.
    newest: Option<(u32, LogHeader)>,
    /// The first log that is in use.
    in_use: Option<u32>,
    /// The number of logs that are not settled.
    unsettled: u32,
    /// Whether a marked log has no head.
    has_lost: bool,
    has_first_head: bool,
}

impl Log {
    /// Finds the current log and verifies all of it.
    pub(crate) fn open<F: NorFlash>(
        flash: &mut F,
        ring: Ring,
        identity: Identity,
    ) -> Result<Self, F> {
        let mut log = Self {
            ring,
            identity,
            current: None,
            generation: 0,
            opened_at: 0,
            end: 0,
            is_fresh: false,
            has_notice: false,
            is_probed: false,
            hard: None,
            kept: None,
            members_at: 0,
            last: Index::ZERO,
            live: 0,
            has_replaced: false,
            failures: 0,
        };
        let survey = log.survey(flash);
        log.has_notice = notice::is_there(flash, &ring.first);
        let Some((current, here @ LogHeader { generation: Some((generation, found)), .. })) =
            survey.newest
        else {
            log.check_unused(flash, survey.in_use)?;
            return Ok(log);
        };
        if found != identity {
            return Err(FlashError::Foreign);
        }
        // An unreadable void mark may be a blank word that has decayed. It was being written only
        // if another log appears to have been current.
        if here.void.is_set && (here.void.is_readable || survey.has_lost) {
            let next = ring.after(current);
            // The next log still has its older head, so a larger ring went on elsewhere.
            if next == 0 && survey.has_first_head && !survey.has_lost {
                return Err(FlashError::Layout(LayoutError::Changed));
            }
            return Err(log.damage(flash, next));
        }
        log.current = Some(current);
        (log.generation, log.opened_at) = (generation, generation);
        let are_marks_whole = log.replay(flash)?;
        log.check_end()?;
        log.live = log.measure(flash)?;
        // Rewrite the log if a significant mark may read differently next time, or if another log
        // could pass for the newest.
        let is_marked = here.mark.is_set && here.mark.is_whole && here.void.is_whole;
        if !(are_marks_whole && is_marked && survey.unsettled == 1) {
            let plan = log.plan();
            log.begin(flash, &plan)?;
            log.retire_others(flash)?;
        }
        if log.has_notice {
            notice::withdraw(flash, &ring.first)?;
        }
        Ok(log)
    }

    fn survey<F: NorFlash>(&self, flash: &mut F) -> Survey {
        let (mut survey, mut newest) = (Survey::default(), None);
        for which in 0..self.ring.places {
            let header = self.header(flash, which);
            let generation = header.generation.map(|(generation, _)| generation);
            if generation > newest {
                (newest, survey.newest) = (generation, Some((which, header)));
            }
            survey.in_use = survey.in_use.or(header.is_in_use().then_some(which));
            survey.unsettled += u32::from(!header.is_settled());
            survey.has_lost |= header.mark.is_set && generation.is_none();
            survey.has_first_head |= which == 0 && generation.is_some();
        }
        survey
    }

    /// Erases the logs that could pass for the newest, after a switch. Their void marks may be
    /// torn, and so cannot be written.
    fn retire_others<F: NorFlash>(&mut self, flash: &mut F) -> Result<(), F> {
        for which in 0..self.ring.places {
            if Some(which) != self.current && !self.header(flash, which).is_settled() {
                self.retire_by_erase(flash, which)?;
            }
        }
        Ok(())
    }

    /// Voids the log that was left. If its void mark is not blank or does not take, it cannot be
    /// relied on, so this erases instead.
    fn retire<F: NorFlash>(&mut self, flash: &mut F, left: u32) -> Result<(), F> {
        let void_at = self.ring.log(left) + mark_bytes::<F>();
        if is_blank(flash, void_at, mark_bytes::<F>()) {
            match write_mark(flash, void_at) {
                Err(FlashError::NotWritten(_)) => self.count_failure(),
                written => return written,
            }
        }
        self.retire_by_erase(flash, left)
    }

    fn retire_by_erase<F: NorFlash>(&mut self, flash: &mut F, which: u32) -> Result<(), F> {
        let erased = self.erase(flash, self.ring.log(which), self.ring.first.log_bytes, None);
        erased.or_else(|error| self.skip(error, self.header(flash, which).is_settled()))
    }

    /// Accepts the failure of a log if it is worn, and its header is harmless.
    fn skip<E>(
        &mut self,
        error: FlashError<E>,
        is_harmless: bool,
    ) -> core::result::Result<(), FlashError<E>> {
        if !is_worn(&error) || !is_harmless {
            return Err(error);
        }
        self.count_failure();
        Ok(())
    }

    pub(crate) const fn count_failure(&mut self) {
        self.failures = self.failures.saturating_add(1);
    }

    /// Erases a log or an area, and checks that this log, its snapshot and the `next` snapshot have
    /// survived. A ring that is in use cannot be probed, so this is its only guard.
    pub(crate) fn erase<F: NorFlash>(
        &self,
        flash: &mut F,
        at: u32,
        length: u32,
        next: Option<&Kept>,
    ) -> Result<(), F> {
        let before = self.live_zeros(flash, next);
        let erased = erase_pages(flash, at, length);
        let was_readable = before.is_ok();
        if matches!(erased, Ok(()) | Err(FlashError::NotErased(_)))
            && !before
                .is_ok_and(|before| self.live_zeros(flash, next).is_ok_and(|after| after >= before))
        {
            // A torn mark may be unreadable or unstable, so the checksums decide.
            self.check_live(flash, at, next, was_readable).map_err(|error| match error {
                FlashError::Damaged(_) => FlashError::SectorTooLarge(at),
                error => error,
            })?;
        }
        erased
    }

    /// Verifies this log, its snapshot and the `next` snapshot after an erase at `erased`.
    fn check_live<F: NorFlash>(
        &self,
        flash: &mut F,
        erased: u32,
        next: Option<&Kept>,
        was_readable: bool,
    ) -> Result<(), F> {
        let Some(current) = self.current else { return Ok(()) };
        check_kept(flash, self.ring.log(current) + mark_bytes::<F>() * 2, erased)?;
        // An erase leaves readable bytes. What was unreadable before may be about to be replaced.
        let excuse = |checked| match checked {
            Err(FlashError::Unreadable(..)) if !was_readable => Ok(()),
            checked => checked,
        };
        excuse(self.verify(flash))?;
        excuse(self.kept.as_ref().map_or(Ok(()), |kept| area::check(flash, &self.ring, kept)))?;
        let next = next.filter(|it| self.kept.as_ref().is_none_or(|kept| kept.area != it.area));
        next.map_or(Ok(()), |kept| area::check(flash, &self.ring, kept))
    }

    /// Counts the programmed bits of this log, its snapshot and the `next` snapshot.
    fn live_zeros<F: NorFlash>(&self, flash: &mut F, next: Option<&Kept>) -> Result<u32, F> {
        let Some(current) = self.current else { return Ok(0) };
        let at = self.ring.log(current);
        let mut sum = zeros(flash, at, self.end - at)?;
        for kept in [self.kept.as_ref(), next].into_iter().flatten() {
            let at = self.ring.area(kept.area);
            sum = sum.saturating_add(zeros(flash, at, kept.end.saturating_sub(at))?);
        }
        Ok(sum)
    }

    pub(crate) const fn wear(&self) -> Wear {
        Wear::new(self.ring.places, self.opened_at, self.generation).with_failures(self.failures)
    }

    /// Checks that nothing was ever acknowledged, given that no log has a head.
    fn check_unused<F: NorFlash>(&self, flash: &mut F, in_use: Option<u32>) -> Result<(), F> {
        self.check_headless(flash)?;
        if self.has_notice {
            return Ok(());
        }
        if let Some(which) = in_use {
            return Err(self.damage(flash, which));
        }
        // Something else was stored here, or the part erases to 0x00.
        if !is_blank(flash, self.ring.area(0), bytes_of(F::ERASE_SIZE)) {
            self.leave_notice(flash)?;
        }
        Ok(())
    }

    /// Leaves the notice, unless a head has appeared. A chip that is not awake reads as all ones or
    /// all zeros, and only reading the notice back proves that it answers. So this checks twice.
    fn leave_notice<F: NorFlash>(&self, flash: &mut F) -> Result<(), F> {
        self.check_headless(flash)?;
        notice::leave(flash, &self.ring.first, self.identity)?;
        self.check_headless(flash)
    }

    /// Checks that no log has a head. The first log is the likeliest to have one, so it is read
    /// last, when a chip that wakes up late is the likeliest to answer.
    #[inline(never)]
    fn check_headless<F: NorFlash>(&self, flash: &mut F) -> Result<(), F> {
        (0..self.ring.places).rev().try_for_each(|which| {
            notice::check_headless(flash, self.ring.log(which), self.ring.first.log_bytes)
        })
    }

    /// Whether one of the node's logs starts where this ring has none.
    pub(crate) fn is_misplaced<F: NorFlash>(flash: &mut F, ring: &Ring, owner: Identity) -> bool {
        let layout = &ring.first;
        (0..ring.bytes()).step_by(F::ERASE_SIZE).any(|place| {
            let within = place.checked_rem(layout.bytes()).unwrap_or(0);
            let head_at = layout.offset + place + mark_bytes::<F>() * 2;
            within != 0
                && within != layout.log_bytes
                && read_head(flash, head_at).is_some_and(|(_, found)| found == owner)
        })
    }

    /// The error for a log that should be current but has no head.
    fn damage<F: NorFlash>(&self, flash: &mut F, which: u32) -> FlashError<F::Error> {
        let at = self.ring.log(which);
        let all = each_block(flash, at, records_at::<F>(), |_, _| Ok(()));
        all.err().unwrap_or(FlashError::Damaged(at))
    }

    fn header<F: NorFlash>(&self, flash: &mut F, which: u32) -> LogHeader {
        let at = self.ring.log(which);
        // The head comes first: a valid one proves that the chip is awake for the marks.
        let mut head = [0; HEAD_BYTES];
        let is_readable = read(flash, at + mark_bytes::<F>() * 2, &mut head).is_ok();
        let mark = read_mark(flash, at);
        let void = read_mark(flash, at + mark_bytes::<F>());
        let generation = format::decode_head(head);
        let written = head.iter().filter(|byte| **byte != 0xff).count();
        let is_torn =
            generation.is_none() && written > HEAD_BYTES / 2 && format::could_become_head(&head);
        LogHeader { generation, is_readable, is_torn, mark, void }
    }

    fn base(&self) -> Index {
        self.kept.map_or(Index::ZERO, |kept| kept.base.index)
    }

    fn limit(&self) -> u32 {
        let log = self.current.unwrap_or(0);
        self.ring.log(log) + self.ring.first.log_bytes
    }

    /// Reads all records, and returns whether their marks are whole.
    fn replay<F: NorFlash>(&mut self, flash: &mut F) -> Result<bool, F> {
        let mut at = self.ring.log(self.current.unwrap_or(0)) + records_at::<F>();
        let mut is_whole = true;
        self.end = at;
        while at < self.limit() {
            let mark = read_mark(flash, at);
            let head_at = at + mark_bytes::<F>();
            if !(mark.is_set && mark.is_whole) && self.is_shifted(flash, at) {
                return Err(FlashError::Layout(LayoutError::Changed));
            }
            if !mark.is_set && self.is_followed(flash, at) {
                return Err(FlashError::Damaged(at));
            }
            // A mark is written last, so one without a record is a blank word that has decayed.
            if !mark.is_set
                || !mark.is_whole && is_blank(flash, head_at, bytes_of(RECORD_HEAD_BYTES))
            {
                break;
            }
            is_whole &= mark.is_whole;
            let record = self.check_record(flash, at)?;
            self.follow(flash, at, &record)?;
            at = record.next;
            self.end = at;
            if self.limit() - at < mark_bytes::<F>() {
                break;
            }
        }
        Ok(is_whole)
    }

    /// Whether an intact record starts just beside `at`. Words of up to four bytes have the same
    /// heads and marks, so only the padding of records shows that their size has changed.
    fn is_shifted<F: NorFlash>(&self, flash: &mut F, at: u32) -> bool {
        F::WRITE_SIZE <= 4
            && (at - 3..at + 4).any(|near| near != at && self.check_record(flash, near).is_ok())
    }

    /// Whether an unmarked record is intact and followed by a marked one. No write produces that,
    /// so its mark was lost. On the last record, a lost mark looks like one that was never written.
    fn is_followed<F: NorFlash>(&self, flash: &mut F, at: u32) -> bool {
        let behind = self.check_record(flash, at).map_or(self.limit(), |record| record.next);
        let has_room = self.limit().saturating_sub(behind) >= mark_bytes::<F>();
        has_room && matches!(read_mark(flash, behind), Mark { is_set: true, is_readable: true, .. })
    }

    /// Verifies the checksums of all records again. Call it after reading them, since bits may flip at
    /// any time.
    pub(crate) fn verify<F: NorFlash>(&self, flash: &mut F) -> Result<(), F> {
        let Some(current) = self.current else { return Ok(()) };
        let mut at = self.ring.log(current) + records_at::<F>();
        while at < self.end {
            at = self.check_record(flash, at)?.next;
        }
        Ok(())
    }

    /// Verifies a record's checksum and parses it.
    fn check_record<F: NorFlash>(&self, flash: &mut F, at: u32) -> Result<Record, F> {
        let damage = || FlashError::Damaged(at);
        let mut head = [0; RECORD_HEAD_BYTES];
        let head_at = at + mark_bytes::<F>();
        let parts_at = head_at + bytes_of(RECORD_HEAD_BYTES);
        if self.limit().saturating_sub(parts_at) == 0 {
            return Err(damage());
        }
        read(flash, head_at, &mut head)?;
        let head = RecordHead::decode(head);
        if head.length > self.limit() - parts_at {
            return Err(damage());
        }
        let mut digest = Digest::default();
        each_block(flash, parts_at, head.length, |_, block| {
            digest.update(block);
            Ok(())
        })?;
        if RecordHead::sum(digest, head.length, head.parts, self.generation) != head.checksum {
            return Err(damage());
        }
        self.record(flash, at)?.ok_or_else(damage)
    }

    /// Parses a record without verifying it.
    fn record<F: NorFlash>(&self, flash: &mut F, at: u32) -> Result<Option<Record>, F> {
        let head_at = at + mark_bytes::<F>();
        let mut head = [0; RECORD_HEAD_BYTES];
        read(flash, head_at, &mut head)?;
        let head = RecordHead::decode(head);
        let parts_at = head_at + bytes_of(RECORD_HEAD_BYTES);
        let end = parts_at.saturating_add(head.length);
        if end > self.limit() {
            return Ok(None);
        }
        let mut at = parts_at;
        let mut hard_at = None;
        if head.parts & HARD != 0 {
            hard_at = Some(at);
            at += bytes_of(HARD_BYTES);
        }
        let (mut kept_at, mut members_at) = (None, 0);
        if head.parts & KEPT != 0 {
            let mut bytes = [0; KEPT_BYTES];
            read(flash, at.min(end), &mut bytes)?;
            kept_at = Some(at);
            members_at = at + bytes_of(KEPT_BYTES);
            at = members_at.saturating_add(Kept::decode(bytes).members_bytes);
        }
        let (mut first, mut run_at) = (Index::ZERO, end);
        if head.parts & ENTRIES != 0 {
            let mut bytes = [0; FIRST_BYTES];
            read(flash, at.min(end), &mut bytes)?;
            first = Index(u64::from_le_bytes(bytes));
            run_at = at.saturating_add(bytes_of(FIRST_BYTES));
            at = run_at;
        }
        if at > end {
            return Ok(None);
        }
        let next = head_at + padded::<F>(end - head_at);
        Ok(Some(Record {
            hard_at,
            kept_at,
            members_at,
            first,
            run_at,
            run_bytes: end - run_at,
            next,
        }))
    }

    /// Applies the next record to the state.
    fn follow<F: NorFlash>(&mut self, flash: &mut F, at: u32, record: &Record) -> Result<(), F> {
        if let Some(at) = record.hard_at {
            let mut bytes = [0; HARD_BYTES];
            read(flash, at, &mut bytes)?;
            self.hard = Some(format::decode_hard(bytes).ok_or(FlashError::Damaged(at))?);
        }
        if let Some(at) = record.kept_at {
            let mut bytes = [0; KEPT_BYTES];
            read(flash, at, &mut bytes)?;
            let mut kept = Kept::decode(bytes);
            kept.area = self.ring.area_of(kept.area, kept.end);
            self.members_at = record.members_at;
            self.kept = Some(kept);
            self.last = kept.base.index;
        }
        if record.run_bytes > 0 {
            let before = record.first.previous();
            if record.first == Index::ZERO || before > self.last || before < self.base() {
                return Err(FlashError::Damaged(at));
            }
            self.has_replaced |= before < self.last;
            self.last = before;
            let mut offset = 0;
            while offset < record.run_bytes {
                offset += entry_bytes(flash, record.run_at + offset)?;
                self.last = self.last.next();
            }
            if offset != record.run_bytes {
                return Err(FlashError::Damaged(at));
            }
        }
        Ok(())
    }

    /// Checks that the log reaches the snapshot's last applied entry.
    fn check_end<E>(&self) -> core::result::Result<(), FlashError<E>> {
        let applied = self.kept.map_or(Index::ZERO, |kept| kept.applied.index);
        if self.last < applied { Err(FlashError::Damaged(self.end)) } else { Ok(()) }
    }

    /// Calls `take` with each extent of live entries strictly between `above` and `below`.
    pub(crate) fn each_extent<F: NorFlash>(
        &self,
        flash: &mut F,
        (above, below): (Index, Index),
        mut take: impl FnMut(&mut F, Extent) -> Result<(), F>,
    ) -> Result<(), F> {
        let Some(current) = self.current else { return Ok(()) };
        let mut at = self.ring.log(current) + records_at::<F>();
        while at < self.end {
            let record = self.record(flash, at)?.ok_or(FlashError::Damaged(at))?;
            at = record.next;
            if record.run_bytes == 0 {
                continue;
            }
            let below = self.replaced_from(flash, at, below)?;
            let (mut index, mut offset) = (record.first, 0);
            let mut from = None;
            while offset < record.run_bytes && index < below {
                if index > above && from.is_none() {
                    from = Some(offset);
                }
                offset += entry_bytes(flash, record.run_at + offset)?;
                index = index.next();
            }
            if offset > record.run_bytes {
                return Err(FlashError::Damaged(record.run_at));
            }
            if let Some(from) = from {
                take(flash, Extent { at: record.run_at + from, bytes: offset - from })?;
            }
        }
        Ok(())
    }

    /// The lowest index that records at or after `at` overwrite, capped at `below`.
    fn replaced_from<F: NorFlash>(&self, flash: &mut F, at: u32, below: Index) -> Result<Index, F> {
        let (mut at, mut below) = (at, below);
        while self.has_replaced && at < self.end {
            let record = self.record(flash, at)?.ok_or(FlashError::Damaged(at))?;
            if record.run_bytes > 0 {
                below = below.min(record.first);
            }
            at = record.next;
        }
        Ok(below)
    }

    fn measure<F: NorFlash>(&self, flash: &mut F) -> Result<u32, F> {
        let mut bytes = 0;
        self.each_extent(flash, (self.base(), Index(u64::MAX)), |_, extent| {
            bytes += extent.bytes;
            Ok(())
        })?;
        Ok(bytes)
    }

    /// Reads the snapshot's members. Returns `None` if there is no snapshot or `into` is too short.
    pub(crate) fn read_members<'m, F: NorFlash>(
        &self,
        flash: &mut F,
        into: &'m mut [u8],
    ) -> Result<Option<&'m [u8]>, F> {
        let Some(kept) = &self.kept else { return Ok(None) };
        let length = usize::try_from(kept.members_bytes).unwrap_or(usize::MAX);
        let Some(into) = into.get_mut(..length) else { return Ok(None) };
        read(flash, self.members_at, into)?;
        Ok(Some(into))
    }

    /// The bytes of entries that are guaranteed to fit in one write.
    pub(crate) fn room<F: NorFlash>(&self) -> u32 {
        let members = self.kept.map_or(0, |kept| kept.members_bytes);
        let space = self.ring.first.log_bytes.saturating_sub(overhead::<F>() + members);
        // Reserve an eighth for entries other than commands.
        (space - space / 8).saturating_sub(self.live)
    }

    /// A plan that copies the current contents unchanged.
    pub(crate) fn plan(&self) -> Plan<'static> {
        Plan { hard: self.hard, kept: self.kept, members: None, is_empty: false, write: None }
    }

    /// Makes a write durable, in the next log if this one is worn.
    pub(crate) fn persist<F: NorFlash>(
        &mut self,
        flash: &mut F,
        write: &Write<'_>,
    ) -> Result<(), F> {
        match self.write(flash, write) {
            // What it has left is no worse than a torn record.
            Err(FlashError::NotWritten(at))
                if self.is_fresh && (self.end..self.limit()).contains(&at) =>
            {
                self.count_failure();
                self.is_fresh = false;
                self.write(flash, write)
            }
            written => written,
        }
    }

    /// Appends a record, or switches to the next log if this one cannot take it.
    fn write<F: NorFlash>(&mut self, flash: &mut F, write: &Write<'_>) -> Result<(), F> {
        if !write.has_entries() && write.hard.is_none() {
            return Ok(());
        }
        let [front, back] = write.runs;
        let run_bytes = bytes_of(front.len()).saturating_add(bytes_of(back.len()));
        let hard = write.hard.map(format::encode_hard);
        let hard = hard.as_ref().map_or(&[][..], |hard| hard);
        let first = write.first.0.to_le_bytes();
        let mut parts = if write.hard.is_some() { HARD } else { 0 };
        let mut pieces: [&[u8]; 4] = [hard, &[], &[], &[]];
        if write.has_entries() {
            parts |= ENTRIES;
            pieces = [hard, &first, front, back];
        }
        let mut digest = Digest::default();
        pieces.iter().for_each(|piece| digest.update(piece));
        let length = pieces.iter().fold(0, |sum: u32, it| sum.saturating_add(bytes_of(it.len())));
        let head = bytes_of(RECORD_HEAD_BYTES);
        let needed = mark_bytes::<F>().saturating_add(padded::<F>(head.saturating_add(length)));
        if !self.is_fresh || needed > self.limit() - self.end {
            let hard = write.hard.or(self.hard);
            return self.begin(flash, &Plan { hard, write: Some(write), ..self.plan() });
        }
        let checksum = RecordHead::sum(digest, length, parts, self.generation);
        let head = RecordHead { checksum, length, parts };
        let mut writer = Writer::new(self.end + mark_bytes::<F>());
        writer.put(flash, &head.encode())?;
        for piece in pieces {
            writer.put(flash, piece)?;
        }
        let end = writer.finish(flash)?;
        write_mark(flash, self.end)?;
        self.end = end;
        self.hard = write.hard.or(self.hard);
        if write.has_entries() {
            let has_replaced = write.first <= self.last;
            self.has_replaced |= has_replaced;
            self.last = write.last.index;
            self.live = if has_replaced { self.measure(flash)? } else { self.live + run_bytes };
        }
        Ok(())
    }

    /// Whether a log with these contents fits.
    pub(crate) fn has_room_for<F: NorFlash>(
        &self,
        flash: &mut F,
        plan: &Plan<'_>,
    ) -> Result<bool, F> {
        let mut length = 0_u32;
        self.compose(flash, plan, |_, bytes| {
            length = length.saturating_add(bytes_of(bytes.len()));
            Ok(())
        })?;
        Ok(self.fits::<F>(length))
    }

    fn fits<F: NorFlash>(&self, length: u32) -> bool {
        let record = padded::<F>(length.saturating_add(bytes_of(RECORD_HEAD_BYTES)));
        let needed = (records_at::<F>() + mark_bytes::<F>()).saturating_add(record);
        needed <= self.ring.first.log_bytes
    }

    /// Leaves the notice in unused flash, and probes its sectors. The probe erases pages of logs
    /// and areas, so call this before writing to either.
    #[inline(never)]
    pub(crate) fn prepare<F: NorFlash>(&mut self, flash: &mut F) -> Result<(), F> {
        if self.current.is_some() || self.is_probed {
            return Ok(());
        }
        if self.has_notice {
            self.check_headless(flash)?;
        } else {
            self.leave_notice(flash)?;
        }
        check_sectors(flash, &self.ring, self.identity)?;
        self.is_probed = true;
        Ok(())
    }

    /// Writes the plan to the next log that works, and voids this one.
    pub(crate) fn begin<F: NorFlash>(&mut self, flash: &mut F, plan: &Plan<'_>) -> Result<(), F> {
        let (mut length, mut digest) = (0_u32, Digest::default());
        let parts = self.compose(flash, plan, |_, bytes| {
            length = length.saturating_add(bytes_of(bytes.len()));
            digest.update(bytes);
            Ok(())
        })?;
        // The new checksum must not cover a flipped bit.
        if !plan.is_empty {
            self.verify(flash)?;
        }
        if !self.fits::<F>(length) {
            return Err(FlashError::Full);
        }
        self.prepare(flash)?;
        let (left, failures) = (self.current, self.failures);
        let mut log = left.map_or(0, |current| self.ring.after(current));
        let mut generation = self.generation + 1;
        loop {
            let checksum = RecordHead::sum(digest, length, parts, generation);
            let head = RecordHead { checksum, length, parts };
            let Err(error) = self.move_to(flash, (log, generation), head, plan) else { break };
            let next = self.ring.after(log);
            if next == left.unwrap_or(0) {
                return Err(error);
            }
            self.skip(error, self.header(flash, log).is_retired())?;
            (log, generation) = (next, generation + 1);
        }
        match left {
            Some(left) => self.retire(flash, left)?,
            None => notice::withdraw(flash, &self.ring.first)?,
        }
        // Opening has retired the others only if it found a log.
        if left.is_some() && self.failures == failures { Ok(()) } else { self.retire_others(flash) }
    }

    /// Writes the plan to a log, which becomes the current one unless this fails.
    fn move_to<F: NorFlash>(
        &mut self,
        flash: &mut F,
        (log, generation): (u32, u64),
        head: RecordHead,
        plan: &Plan<'_>,
    ) -> Result<(), F> {
        let at = self.ring.log(log);
        self.erase(flash, at, self.ring.first.log_bytes, plan.kept.as_ref())?;
        let record_at = at + records_at::<F>();
        let mut writer = Writer::new(record_at + mark_bytes::<F>());
        writer.put(flash, &head.encode())?;
        let mut left = head.length;
        self.compose(flash, plan, |flash, bytes| {
            left = left.checked_sub(bytes_of(bytes.len())).ok_or(FlashError::Damaged(self.end))?;
            writer.put(flash, bytes)
        })?;
        let end = writer.finish(flash)?;
        let mut new = Self {
            current: Some(log),
            generation,
            end,
            is_fresh: true,
            last: Index::ZERO,
            has_replaced: false,
            ..*self
        };
        // A bit may also have flipped since the checksum was computed.
        let record = new.check_record(flash, record_at)?;
        new.follow(flash, record_at, &record)?;
        write_mark(flash, record_at)?;
        write_head(flash, at + mark_bytes::<F>() * 2, (generation, self.identity))?;
        // The head has made it current, so it is too late to skip it.
        write_worn_mark(flash, at)?;
        *self = Self { hard: plan.hard, kept: plan.kept, live: record.run_bytes, ..new };
        Ok(())
    }

    /// Passes a log's first record to `put`, and returns its part flags. Repeated calls yield the
    /// same bytes.
    fn compose<F: NorFlash>(
        &self,
        flash: &mut F,
        plan: &Plan<'_>,
        mut put: impl FnMut(&mut F, &[u8]) -> Result<(), F>,
    ) -> Result<u32, F> {
        let mut parts = 0;
        if let Some(hard) = plan.hard {
            parts |= HARD;
            put(flash, &format::encode_hard(hard))?;
        }
        if let Some(kept) = plan.kept {
            parts |= KEPT;
            put(flash, &kept.encode())?;
            match plan.members {
                Some(members) => put(flash, members)?,
                None => each_block(flash, self.members_at, kept.members_bytes, &mut put)?,
            }
        }
        let base = plan.kept.map_or(Index::ZERO, |kept| kept.base.index);
        let write = plan.write.filter(|write| write.has_entries());
        let below = match write {
            _ if plan.is_empty => Index::ZERO,
            Some(write) => write.first,
            None => Index(u64::MAX),
        };
        parts |= ENTRIES;
        put(flash, &base.next().0.to_le_bytes())?;
        self.each_extent(flash, (base, below), |flash, extent| {
            each_block(flash, extent.at, extent.bytes, &mut put)
        })?;
        if let Some(write) = write {
            for run in write.runs {
                put(flash, run)?;
            }
        }
        Ok(parts)
    }
}

/// The size of the entry at `at`, read from its length prefix.
pub(crate) fn entry_bytes<F: NorFlash>(flash: &mut F, at: u32) -> Result<u32, F> {
    let mut length = [0; 2];
    read(flash, at, &mut length)?;
    Ok(u32::from(u16::from_le_bytes(length)) + 2)
}
