//! The entry encoding shared by the log, the wire and the disk.
//!
//! ```text
//! length: u16 little-endian, of all that follows it | term: varint | kind: u8 | data: the rest
//! ```
//!
//! Commands of level 1 have kind 2, those of level 2 kind 3, and so on. Configurations have kind 1,
//! or 64 if they include a witness. Level 1 nodes accept only kinds 0 to 2, so they never
//! acknowledge an entry that they cannot apply.
//!
//! The length has a fixed width, so that a command can be encoded in place before its length is
//! known.

use crate::types::{EntryId, Index, Term};
use crate::varint;

/// A log entry (section 5.3), borrowed from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Entry<'a> {
    /// Its term and index.
    pub id: EntryId,
    /// Its kind.
    pub kind: EntryKind,
    /// A configuration, a command, or nothing. From level 2 on, a command is prefixed with the
    /// cluster time.
    pub data: &'a [u8],
    /// The command's level (see [`StateMachine::level_of`](crate::StateMachine::level_of)); 1 for
    /// other entries.
    pub level: u8,
}

impl<'a> Entry<'a> {
    /// Creates an entry from its encoded kind. Returns `None` for an unknown kind.
    #[must_use]
    pub const fn of_code(id: EntryId, code: u8, data: &'a [u8]) -> Option<Self> {
        let tag = Tag(code);
        if tag.is_known() {
            Some(Self { id, kind: tag.kind(), data, level: tag.level() })
        } else {
            None
        }
    }

    /// Whether it switches wide sessions on. A state machine's own command of that level never has
    /// these bytes, since no content begins with the second.
    pub(crate) const fn begins_wide_sessions(&self) -> bool {
        cfg!(feature = "alloc") && matches!((self.level, self.data), (62, [2, 0x80..=0xff, ..]))
    }

    /// The data without the time prefix of level 2 and above.
    #[must_use]
    pub fn content(&self) -> &'a [u8] {
        if self.level == 1 {
            return self.data;
        }
        varint::read_u64(self.data).map_or(&[], |(_, content)| content)
    }
}

/// The kind of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum EntryKind {
    /// A leader's first entry, which lets it commit entries of earlier terms (section 5.4.2).
    Noop,
    /// The configuration from this entry on (thesis 4.3).
    Configuration,
    /// A command for the state machine.
    Command,
}

/// The byte that encodes an entry's kind and a command's level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tag(u8);

impl Tag {
    const COMMAND: u8 = 2;
    /// The kind of the highest command level.
    const LAST_COMMAND: u8 = 63;
    const WITNESSED: u8 = 64;

    /// The tag of a configuration entry.
    pub(crate) const fn members(has_witness: bool) -> Self {
        Self(if has_witness { Self::WITNESSED } else { 1 })
    }

    const fn is_known(self) -> bool {
        self.0 <= Self::WITNESSED
    }

    /// The tag of a command. `level` is at least 1.
    pub(crate) const fn command(level: u8) -> Self {
        Self(level.saturating_add(Self::COMMAND - 1))
    }

    pub(super) const fn kind(self) -> EntryKind {
        match self.0 {
            0 => EntryKind::Noop,
            1 => EntryKind::Configuration,
            Self::COMMAND..=Self::LAST_COMMAND => EntryKind::Command,
            Self::WITNESSED.. => EntryKind::Configuration,
        }
    }

    const fn level(self) -> u8 {
        match self.kind() {
            EntryKind::Command => self.0 - (Self::COMMAND - 1),
            EntryKind::Noop | EntryKind::Configuration => 1,
        }
    }
}

impl From<EntryKind> for Tag {
    fn from(kind: EntryKind) -> Self {
        Self(match kind {
            EntryKind::Noop => 0,
            EntryKind::Configuration => 1,
            EntryKind::Command => Self::COMMAND,
        })
    }
}

/// The maximum size of an entry's header.
pub(crate) const ENTRY_OVERHEAD_MAX: usize = LENGTH_BYTES + varint::MAX_BYTES + KIND_BYTES;

/// The minimum size of an entry.
pub(super) const ENTRY_BYTES_MIN: usize = LENGTH_BYTES + 1 + KIND_BYTES;

const LENGTH_BYTES: usize = 2;
const KIND_BYTES: usize = 1;

/// A parsed entry.
#[derive(Clone, Copy)]
pub(super) struct Encoded<'a> {
    pub(super) term: Term,
    pub(super) kind: EntryKind,
    pub(super) tag: Tag,
    pub(super) data: &'a [u8],
    /// The length including the header.
    pub(super) length: usize,
    /// The bytes after the entry.
    pub(super) rest: &'a [u8],
}

impl<'a> Encoded<'a> {
    pub(super) const fn at(self, index: Index) -> Entry<'a> {
        let id = EntryId { term: self.term, index };
        Entry { id, kind: self.kind, data: self.data, level: self.tag.level() }
    }
}

/// Parses the first entry of a run. Returns `None` if it is malformed.
#[inline]
pub(super) fn read(run: &[u8]) -> Option<Encoded<'_>> {
    let [low, high, rest @ ..] = run else {
        return None;
    };
    let length = usize::from(u16::from_le_bytes([*low, *high]));
    let (body, rest) = rest.split_at_checked(length)?;
    let (term, body) = varint::read_u64(body)?;
    let (&tag, data) = body.split_first()?;
    let length = LENGTH_BYTES + length;
    let tag = Tag(tag);
    let (is_one, kind) = (term != 0 && tag.is_known(), tag.kind());
    is_one.then_some(Encoded { term: Term(term), kind, tag, data, length, rest })
}

/// The entries of two consecutive runs, from index `first` on, each with its encoding.
pub(crate) fn entries<'a>(
    first: Index,
    runs: [&'a [u8]; 2],
) -> impl Iterator<Item = (Entry<'a>, &'a [u8])> + Clone {
    let mut next = first;
    let split = |mut run: &'a [u8]| {
        core::iter::from_fn(move || {
            let entry = read(run)?;
            Some((entry, core::mem::replace(&mut run, entry.rest).get(..entry.length)?))
        })
    };
    runs.into_iter().flat_map(split).map(move |(entry, bytes)| {
        let index = next;
        next = index.next();
        (entry.at(index), bytes)
    })
}

/// Reads the term of an entry that is known to be valid.
#[inline]
pub(super) fn read_term(entry: &[u8]) -> Option<Term> {
    let [_, _, body @ ..] = entry else {
        return None;
    };
    varint::read_u64(body).map(|(term, _)| Term(term))
}

/// Encodes an entry at the start of `space`, with data from `write`, and returns its length.
///
/// Returns `None` if it does not fit; `space` may then be partly overwritten.
pub(crate) fn write(
    space: &mut [u8],
    term: Term,
    Tag(kind): Tag,
    write: impl FnOnce(&mut [u8]) -> Option<usize>,
) -> Option<usize> {
    let [low, high, body @ ..] = space else {
        return None;
    };
    let term_bytes = varint::write_u64(term.0, body)?;
    let (tag, data) = body.get_mut(term_bytes..)?.split_first_mut()?;
    let data_bytes = write(data).filter(|&bytes| bytes <= data.len())?;
    let body_bytes = term_bytes + KIND_BYTES + data_bytes;
    *tag = kind;
    [*low, *high] = u16::try_from(body_bytes).ok()?.to_le_bytes();
    Some(LENGTH_BYTES + body_bytes)
}
