//! The entries of long commands, and the replicated state that they build up.

use alloc::vec::Vec;

use serde::Serialize;

use crate::encode::{encode_into, encoded_length};
use crate::era::Time;
use crate::log::Entry;
use crate::machine::{BadSnapshot, Full, Sink, Source, StateMachine};
use crate::node::apply::{Applied, CannotApply, Effect, apply_entry};
use crate::node::command::Content;
use crate::node::sessions::Sessions;
use crate::take::take;
use crate::types::{Index, SessionId, Term, Ticks};
use crate::varint;
use crate::wire::writer::Writer;

/// The [level](Entry::level) of the entries that carry long commands, or switch wide sessions on or
/// off. A node that cannot apply them stops, as it does at any level that it does not know.
pub const LONG_LEVEL: u8 = 62;

/// The maximum size of a part without its bytes: a tag and two 35-bit varints.
pub(super) const PART_OVERHEAD: usize = 11;

/// Beyond this, memory grows only as the parts of a command arrive.
const MAX_RESERVED_BYTES: usize = 2 << 20;

/// Shorter responses are always retained.
pub(super) const SHORT_RESPONSE_BYTES: usize = 1024;

/// The data of an entry of `LONG_LEVEL`.
#[derive(Clone, Copy)]
pub(in crate::node) enum Piece<'a> {
    Part {
        offset: usize,
        total: usize,
        bytes: &'a [u8],
    },
    /// Drops the oldest long responses, until the others fit the budget.
    Trim {
        budget: usize,
    },
    /// Sets the limit on the lanes of all wide sessions. Zero ends those sessions.
    Lanes(usize),
}

impl<'a> Piece<'a> {
    const PART: u8 = 0;
    const TRIM: u8 = 1;
    const LANES: u8 = 2;

    fn read(data: &'a [u8]) -> Option<Self> {
        let size = |bytes| {
            let (size, rest) = varint::read_u64(bytes)?;
            Some((usize::try_from(size).unwrap_or(usize::MAX), rest))
        };
        let (tag, rest) = data.split_first()?;
        let (first, rest) = size(rest)?;
        match *tag {
            Self::PART => {
                size(rest).map(|(total, bytes)| Self::Part { offset: first, total, bytes })
            }
            Self::TRIM if rest.is_empty() => Some(Self::Trim { budget: first }),
            Self::LANES if rest.is_empty() => Some(Self::Lanes(first)),
            _ => None,
        }
    }

    pub(in crate::node) fn write(self, space: &mut [u8]) -> Option<usize> {
        let mut writer = Writer::new(space);
        match self {
            Self::Part { offset, total, bytes } => {
                writer.postcard(&(Self::PART, offset, total))?;
                writer.put(bytes)?;
            }
            Self::Trim { budget } => writer.postcard(&(Self::TRIM, budget))?,
            Self::Lanes(most) => writer.postcard(&(Self::LANES, most))?,
        }
        Some(writer.written())
    }
}

/// Writes what precedes a long command in its parts: its level, and the start of an ordinary entry.
pub(super) fn write_head<'b>(
    level: u8,
    time: Option<Time>,
    content: Content<'_>,
    buffer: &'b mut [u8],
) -> Option<&'b [u8]> {
    let mut writer = Writer::new(buffer);
    writer.byte(level)?;
    time.map_or(Some(()), |time| writer.varint(time.0))?;
    writer.with(|space| content.write(space))?;
    let length = writer.written();
    buffer.get(..length)
}

pub(in crate::node) fn is_level_free<F: StateMachine>(machine: &F) -> bool {
    machine.era().is_none_or(|era| era.known < LONG_LEVEL)
}

/// If this entry switches wide sessions on or off, whether they are on afterwards.
#[must_use]
pub fn session_switch(entry: &Entry<'_>) -> Option<bool> {
    match Piece::read(entry.data).filter(|_| entry.level == LONG_LEVEL)? {
        Piece::Lanes(most) => Some(most > 0),
        Piece::Part { .. } | Piece::Trim { .. } => None,
    }
}

/// Whether this is a well-formed entry of `LONG_LEVEL`.
pub(in crate::node) fn is_piece<F: StateMachine>(machine: &F, entry: &Entry<'_>) -> bool {
    entry.level == LONG_LEVEL && is_level_free(machine) && Piece::read(entry.data).is_some()
}

pub(in crate::node) fn is_trim(entry: &Entry<'_>) -> bool {
    entry.level == LONG_LEVEL && matches!(Piece::read(entry.data), Some(Piece::Trim { .. }))
}

/// The replicated state of long commands. Snapshots omit it until the first such entry, so that
/// older versions can read them.
#[derive(Clone, Debug, Default)]
pub(in crate::node) struct LongState {
    /// The last applied part or trim.
    last_index: Index,
    /// The parts applied so far, and their term. They are dropped in the next term.
    collected: Vec<u8>,
    term: Term,
    /// Sessions whose last response was dropped, with its sequence number.
    forgotten: Vec<(SessionId, u64)>,
    /// The bytes of long responses that the last trim has kept, and of those since. Snapshots omit them.
    kept: usize,
    untrimmed: usize,
}

impl LongState {
    pub(in crate::node) const fn is_used(&self) -> bool {
        self.last_index.0 != 0
    }

    pub(super) const fn last_index(&self) -> Index {
        self.last_index
    }

    pub(super) const fn kept(&self) -> usize {
        self.kept
    }

    /// Counts a response, and returns the bytes of long ones since the last trim.
    pub(super) const fn add_response(&mut self, bytes: usize) -> usize {
        if bytes > SHORT_RESPONSE_BYTES {
            self.untrimmed = self.untrimmed.saturating_add(bytes);
        }
        self.untrimmed
    }

    pub(in crate::node) fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        let forgotten = self.forgotten.as_slice();
        encode_into(&(self.last_index, self.term, self.collected.len(), forgotten), sink)?;
        sink.write(&self.collected)
    }

    pub(in crate::node) fn restore<K: Source>(source: &mut K) -> Result<Self, BadSnapshot> {
        let (last_index, term, length, count): (Index, Term, usize, usize) = take(source)?;
        let mut state = Self { last_index, term, ..Self::default() };
        // Memory grows only as far as the source really has bytes.
        for _ in 0..count {
            state.forgotten.push(take(source)?);
        }
        while state.collected.len() < length {
            let start = state.collected.len();
            state.collected.resize(length.min(start.saturating_add(1 << 16)), 0);
            source.read(state.collected.get_mut(start..).unwrap_or_default())?;
        }
        state.is_used().then_some(state).ok_or(BadSnapshot)
    }

    /// Adds an entry's part, and returns the whole command after the last one.
    fn collect(
        &mut self,
        offset: usize,
        total: usize,
        bytes: &[u8],
    ) -> Result<Option<Vec<u8>>, CannotApply> {
        if offset == 0 {
            self.collected.clear();
            self.collected.reserve(total.min(MAX_RESERVED_BYTES));
        }
        if offset != self.collected.len() {
            return Err(CannotApply::Undecodable);
        }
        self.collected.extend_from_slice(bytes);
        Ok((self.collected.len() >= total).then(|| core::mem::take(&mut self.collected)))
    }

    /// Like applying the entry, but only tells whether a command that it completes passes `check`.
    pub(in crate::node) fn rehearse(
        &mut self,
        entry: &Entry<'_>,
        check: impl Fn(&Entry<'_>) -> bool,
    ) -> bool {
        self.enter(entry.id.term);
        let Some(Piece::Part { offset, total, bytes }) = Piece::read(entry.data) else {
            return true;
        };
        let passes = |whole: Vec<u8>| {
            let inner = whole.split_first().filter(|(level, _)| **level != LONG_LEVEL);
            inner.is_some_and(|(&level, data)| check(&Entry { level, data, ..*entry }))
        };
        self.collect(offset, total, bytes).is_ok_and(|whole| whole.is_none_or(passes))
    }

    fn enter(&mut self, term: Term) {
        if self.term != term {
            (self.term, self.collected) = (term, Vec::new());
        }
    }

    /// Whether this entry repeats a command whose response was dropped.
    fn is_forgotten(&mut self, entry: &Entry<'_>) -> Option<(SessionId, u64)> {
        self.forgotten.first()?;
        let Content::Session { session, sequence, .. } = Content::read(entry.content())? else {
            return None;
        };
        let place = self.forgotten.iter().position(|(id, _)| *id == session)?;
        if self.forgotten.get(place).is_some_and(|(_, last)| sequence <= *last) {
            return Some((session, sequence));
        }
        self.forgotten.swap_remove(place);
        None
    }
}

/// Applies any entry, once long commands have been used.
pub(in crate::node) fn apply<F: StateMachine, const SESSIONS: usize>(
    entry: &Entry<'_>,
    clock: (Ticks, Option<Term>),
    machine: &mut F,
    sessions: &mut Sessions<F::Response, SESSIONS>,
) -> Result<Applied<F::Response>, CannotApply> {
    let (id, state) = (entry.id, &mut sessions.long);
    state.enter(id.term);
    if entry.level != LONG_LEVEL || !is_level_free(machine) {
        return apply_whole(entry, clock, machine, sessions);
    }
    match Piece::read(entry.data).ok_or(CannotApply::Undecodable)? {
        Piece::Lanes(most) => sessions.limit_lanes(id.index, most),
        Piece::Trim { budget } => {
            state.last_index = id.index;
            trim(sessions, budget);
        }
        Piece::Part { offset, total, bytes } => {
            state.last_index = id.index;
            if let Some(whole) = state.collect(offset, total, bytes)? {
                let (&level, data) = whole.split_first().ok_or(CannotApply::Undecodable)?;
                return apply_whole(&Entry { level, data, ..*entry }, clock, machine, sessions);
            }
        }
    }
    Ok(Applied { entry: id, session: None, effect: Effect::None })
}

fn apply_whole<F: StateMachine, const SESSIONS: usize>(
    entry: &Entry<'_>,
    clock: (Ticks, Option<Term>),
    machine: &mut F,
    sessions: &mut Sessions<F::Response, SESSIONS>,
) -> Result<Applied<F::Response>, CannotApply> {
    match sessions.long.is_forgotten(entry) {
        None => apply_entry(entry, clock, machine, sessions),
        session => Ok(Applied { entry: entry.id, session, effect: Effect::Expired }),
    }
}

/// Counts the long responses of restored sessions, so that this node would trim a burst among them.
pub(in crate::node) fn count_kept<R: Clone + Serialize, const SESSIONS: usize>(
    sessions: &mut Sessions<R, SESSIONS>,
) {
    if sessions.long.is_used() {
        let sizes = sessions.responses().filter_map(|(.., response)| encoded_length(response));
        let long = sizes.filter(|bytes| *bytes > SHORT_RESPONSE_BYTES);
        sessions.long.kept = long.fold(0, usize::saturating_add);
    }
}

/// Drops the oldest long responses. Their sessions stay open, and still recognise a duplicate.
fn trim<R: Clone + Serialize, const SESSIONS: usize>(
    sessions: &mut Sessions<R, SESSIONS>,
    budget: usize,
) {
    let sized = sessions.responses().map(|(index, command, response)| {
        (core::cmp::Reverse(index), command, encoded_length(response).unwrap_or(0))
    });
    let mut long: Vec<_> = sized.filter(|(.., bytes)| *bytes > SHORT_RESPONSE_BYTES).collect();
    long.sort_unstable();
    let mut forgotten = core::mem::take(&mut sessions.long.forgotten);
    forgotten.retain(|(id, _)| sessions.client(*id).is_some());
    let (mut sum, mut kept) = (0_usize, 0);
    for (_, command, bytes) in long {
        sum = sum.saturating_add(bytes);
        if sum <= budget {
            kept = sum;
        } else if sessions.drop_response(command) {
            forgotten.push(command);
        }
    }
    (sessions.long.forgotten, sessions.long.kept, sessions.long.untrimmed) = (forgotten, kept, 0);
}
