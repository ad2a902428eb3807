//! Parses a log segment, and tells complete, torn and damaged records apart.
//!
//! A record is written only once the previous one is durable. So an incomplete record is either the
//! last one and was never acknowledged, or it is damaged. A mark after each acknowledged record
//! settles this for the last record too, and the file `end` does if the mark was lost with it.

use coracle::Index;

use crate::catalog::Records;
use crate::error::Damage;
use crate::format::{
    ALIGN, MARK_BYTES, RECORD_HEAD_BYTES, RecordHead, SECTION_BYTES, SEGMENT_HEAD_BYTES,
    SegmentHead, marked, salted,
};

/// The end of a segment's records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    /// The offset after the last complete record and its mark.
    pub(crate) offset: u64,
    /// The offset of the last complete record; equal to `offset` if there is none.
    pub(crate) last_at: u64,
    /// The sequence number of the next record.
    pub(crate) sequence: u64,
    /// The bytes of a torn record at `offset`, which must be zeroed.
    pub(crate) torn: u64,
}

/// A run's first index, its entries, its offset in the file, and its record.
pub(crate) type Section<'a> = (Index, &'a [u8], u64, Records);

/// Parses a segment. `following` is the next segment's first sequence number, if there is a next
/// segment; all earlier records must then be present.
pub(crate) fn scan(
    file: &str,
    bytes: &[u8],
    head: &SegmentHead,
    following: Option<u64>,
    mut on_section: impl FnMut(Section<'_>) -> Result<(), Damage>,
) -> Result<End, Damage> {
    let damage = |offset: usize, what: &str| Damage {
        file: file.to_owned(),
        offset: to_u64(offset),
        what: what.to_owned(),
    };
    let mut at = SEGMENT_HEAD_BYTES;
    let mut last_at = at;
    let mut sequence = head.first;
    while let Some((body, next_at)) = record(bytes, at, head.salt, sequence) {
        let mut from = at + RECORD_HEAD_BYTES;
        let mut rest = body;
        let (start, end) = (to_u64(at), to_u64(next_at));
        let record = Records { segment: head.number, salt: head.salt, sequence, start, end };
        while !rest.is_empty() {
            let section =
                section(rest).ok_or_else(|| damage(from, "a run of entries is malformed"))?;
            let (first, run, more) = section;
            on_section((first, run, to_u64(from + SECTION_BYTES), record))?;
            from += rest.len() - more.len();
            rest = more;
        }
        (last_at, at, sequence) = (at, next_at, sequence.saturating_add(1));
    }
    let rest = bytes.get(at..).unwrap_or_default();
    let (offset, last_at) = (to_u64(at), to_u64(last_at));
    if let Some(next) = following {
        if next != sequence {
            return Err(damage(at, "a record is corrupt"));
        }
        return Ok(End { offset, last_at, sequence, torn: 0 });
    }
    let written = written(rest);
    if was_confirmed(rest, written, head.salt, sequence) {
        return Err(damage(at, "a confirmed record is corrupt"));
    }
    Ok(End { offset, last_at, sequence, torn: to_u64(written) })
}

/// The runs in consecutive records, each with its first index, up to the first damage.
pub(crate) fn sections(
    bytes: &[u8],
    salt: u64,
    mut sequence: u64,
) -> impl Iterator<Item = (Index, &[u8])> {
    let (mut at, mut body) = (0, &[][..]);
    std::iter::from_fn(move || {
        while body.is_empty() {
            (body, at) = record(bytes, at, salt, sequence)?;
            sequence += 1;
        }
        let (first, run, rest) = section(body)?;
        body = rest;
        Some((first, run))
    })
}

/// Returns the body of the record with this sequence number, and the offset of the next record.
fn record(bytes: &[u8], at: usize, salt: u64, sequence: u64) -> Option<(&[u8], usize)> {
    let head = RecordHead::decode(bytes.get(at..)?, salt)?;
    let from = at + RECORD_HEAD_BYTES;
    let length = usize::try_from(head.length).ok()?;
    let body = bytes.get(from..from.checked_add(length)?)?;
    let is_whole = head.sequence == sequence && salted(salt, &[body]) == head.checksum;
    is_whole.then(|| (body, from + length.next_multiple_of(ALIGN) + MARK_BYTES))
}

/// Splits a record's body into its first run's index, that run, and the rest.
pub(crate) fn section(body: &[u8]) -> Option<(Index, &[u8], &[u8])> {
    let (first, rest) = body.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let length = usize::try_from(u64::from_le_bytes(*length)).ok()?;
    let (run, rest) = rest.split_at_checked(length)?;
    Some((Index(u64::from_le_bytes(*first)), run, rest))
}

/// The length without trailing zeros. Most of a segment is unused, so this compares whole blocks.
fn written(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    while let Some((before, block)) = rest.split_last_chunk()
        && *block == EMPTY
    {
        rest = before;
    }
    rest.len() - rest.iter().rev().take_while(|byte| **byte == 0).count()
}

/// Whether the first `written` bytes hold a mark or a header that proves that the record
/// `sequence`, which belongs at their start, was confirmed.
fn was_confirmed(bytes: &[u8], written: usize, salt: u64, sequence: u64) -> bool {
    (0..written).step_by(ALIGN).filter_map(|at| bytes.get(at..)).any(|bytes| {
        marked(bytes, salt).is_some_and(|number| number >= sequence)
            || RecordHead::decode(bytes, salt).is_some_and(|head| head.sequence > sequence)
    })
}

fn to_u64(value: usize) -> u64 {
    u64::try_from(value).unwrap_or(u64::MAX)
}

const EMPTY: [u8; 4096] = [0; 4096];
