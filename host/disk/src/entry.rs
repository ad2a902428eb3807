//! Parses as much of the entry encoding as the storage needs.

use coracle::{Entry, EntryId, Index, Term};

/// An entry within an encoded run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored<'a> {
    /// Its term and index.
    pub id: EntryId,
    /// The tag of its kind.
    pub kind: u8,
    /// Its payload.
    pub data: &'a [u8],
    /// Its complete encoding.
    pub bytes: &'a [u8],
}

impl<'a> Stored<'a> {
    /// Decodes it for the core. Returns `None` if its kind is unknown.
    #[must_use]
    pub const fn entry(&self) -> Option<Entry<'a>> {
        Entry::of_code(self.id, self.kind, self.data)
    }
}

/// Iterates over a run whose first entry has index `first`. Malformed bytes yield one `None`, which
/// ends the iteration.
pub fn walk(run: &[u8], first: Index) -> impl Iterator<Item = Option<Stored<'_>>> {
    let mut rest = run;
    let mut index = first;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let Some((stored, remaining)) = read(rest, index) else {
            rest = &[];
            return Some(None);
        };
        rest = remaining;
        index = index.next();
        Some(Some(stored))
    })
}

/// The size and count of the leading whole entries that fit in `room` bytes.
pub(crate) fn fitting(run: &[u8], room: usize) -> (usize, u64) {
    let (mut length, mut count) = (0, 0);
    while let Some(next) = run.get(length..).and_then(entry_length)
        && length + next <= room.min(run.len())
    {
        length += next;
        count += 1;
    }
    (length, count)
}

/// The size of a run's first entry, according to its length prefix.
pub(crate) fn entry_length(run: &[u8]) -> Option<usize> {
    let (length, _) = run.split_first_chunk::<LENGTH_BYTES>()?;
    Some(LENGTH_BYTES + usize::from(u16::from_le_bytes(*length)))
}

fn read(run: &[u8], index: Index) -> Option<(Stored<'_>, &[u8])> {
    let (bytes, rest) = run.split_at_checked(entry_length(run)?)?;
    let body = bytes.get(LENGTH_BYTES..)?;
    let mut term = 0_u64;
    let mut used = 0;
    loop {
        let byte = *body.get(used)?;
        let shift = u32::try_from(7 * used).ok()?;
        term |= u64::from(byte & 0x7f).checked_shl(shift)?;
        used += 1;
        if byte < 0x80 {
            break;
        }
    }
    let (&kind, data) = body.get(used..)?.split_first()?;
    let id = EntryId { term: Term(term), index };
    (term > 0).then_some((Stored { id, kind, data, bytes }, rest))
}

const LENGTH_BYTES: usize = 2;
