//! Newtypes for the protocol's quantities.

use postcard::fixint;
use serde::{Deserialize, Serialize};

macro_rules! quantity {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[cfg_attr(feature = "defmt", derive(defmt::Format))]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl core::fmt::Display for $name {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

/// Defines a newtype for random values, with a fixed-width encoding and hexadecimal formatting.
macro_rules! random_quantity {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[cfg_attr(feature = "defmt", derive(defmt::Format))]
        #[serde(transparent)]
        pub struct $name(#[serde(with = "fixint::le")] pub u64);

        impl core::fmt::Display for $name {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                write!(f, "{:016x}", self.0)
            }
        }
    };
}

quantity! {
    /// An election term (section 5.1). Term 0 precedes every election.
    Term(u64)
}

quantity! {
    /// A position in the log. The first entry has index 1.
    Index(u64)
}

quantity! {
    /// A duration or an instant, in a unit that the embedder chooses. Hosts use microseconds.
    Ticks(u64)
}

quantity! {
    /// A node's id: any number that its operator chooses.
    NodeId(u32)
}

quantity! {
    /// A client session: the index of the entry that opened it (thesis 6.3). Zero means none.
    SessionId(u64)
}

random_quantity! {
    /// A random number that a node draws when it starts without stored data, so that a node which
    /// lost its data is a different member. Zero means none.
    ///
    /// It also encodes whether the node stores its state; see
    /// [`is_stored`](Incarnation::is_stored).
    Incarnation
}

random_quantity! {
    /// One formation of the cluster: a hash of its founding members. Zero means none.
    Epoch
}

random_quantity! {
    /// A cluster's id, which keeps clusters on the same network apart.
    ClusterId
}

impl ClusterId {
    /// The id that the `coracle` program and `coracle-server` use. They cannot reach a member that
    /// has another.
    pub const DEFAULT: Self = Self(u64::from_le_bytes(*b"coracle\0"));
}

random_quantity! {
    /// A client's randomly drawn id. Clients are not members and do not vote.
    ClientId
}

random_quantity! {
    /// A random number that a valid answer must echo.
    Nonce
}

impl Incarnation {
    /// The upper 16 bits of a durable incarnation. The other 48 are random, so two collide with
    /// probability 2^-48.
    const STORED: u64 = 0xd15c;

    /// Whether this incarnation is known to store its state, and so survives a restart.
    /// [`Node::new`](crate::Node::new) sets this.
    ///
    /// It is always false for a [`Raft`](crate::Raft) without a [`Node`](crate::Node). For
    /// incarnations drawn by earlier versions, it is true by chance once in 65,536.
    #[must_use]
    pub const fn is_stored(self) -> bool {
        self.0 >> 48 == Self::STORED
    }

    /// The command level of the program that created this incarnation, or 1 if it left no mark.
    /// One that an earlier version drew appears to have a higher level once in 2,300.
    pub(crate) const fn level(self) -> u8 {
        let [low, high, ..] = self.0.to_le_bytes();
        let low = low & !Self::LONG_MARK;
        if high == Self::LEVEL_MARK && low >= 2 && low <= Self::MAX_LEVEL { low } else { 1 }
    }

    /// The same incarnation with a level in its lowest 16 bits. At least 32 random bits remain.
    #[must_use]
    pub(crate) fn with_level(self, level: u8) -> Self {
        let mark = u16::from_le_bytes([level.min(Self::MAX_LEVEL), Self::LEVEL_MARK]);
        let is_marked = self.level() >= 2 || self.has_long_commands();
        if level < 2 && !is_marked { self } else { Self(self.0 & !0xffff | u64::from(mark)) }
    }

    /// Whether the program that created this incarnation applies long commands. One that an earlier
    /// version drew appears to once in 4,400.
    pub(crate) const fn has_long_commands(self) -> bool {
        let [low, high, ..] = self.0.to_le_bytes();
        high == Self::LEVEL_MARK
            && low > Self::LONG_MARK
            && low <= Self::LONG_MARK | Self::MAX_LEVEL
    }

    #[cfg(feature = "alloc")]
    #[must_use]
    pub(crate) fn with_long_commands(self) -> Self {
        let mark = u16::from_le_bytes([self.level() | Self::LONG_MARK, Self::LEVEL_MARK]);
        Self(self.0 & !0xffff | u64::from(mark))
    }

    /// The same incarnation with the marks of an earlier one of this program.
    #[must_use]
    pub(crate) fn marked_like(self, earlier: Self) -> Self {
        let marked = self.with_level(earlier.level());
        #[cfg(feature = "alloc")]
        if earlier.has_long_commands() {
            return marked.with_long_commands();
        }
        marked
    }

    const LEVEL_MARK: u8 = 0x1e;
    const LONG_MARK: u8 = 0x80;
    const MAX_LEVEL: u8 = 15;

    /// The same random bits, marked as durable or not.
    #[must_use]
    pub(crate) const fn of_kind(self, is_stored: bool) -> Self {
        let random = self.0 & (u64::MAX >> 16);
        match (is_stored, self.is_stored()) {
            (true, _) => Self(Self::STORED << 48 | random),
            (false, true) => Self(!Self::STORED << 48 | random),
            (false, false) => self,
        }
    }
}

impl Term {
    /// The next term, saturating.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl Index {
    /// The position before the first entry.
    pub const ZERO: Self = Self(0);

    /// The next index, saturating.
    #[must_use]
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The previous index, saturating at zero.
    #[must_use]
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Adds `count`, saturating.
    #[must_use]
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0.saturating_add(count))
    }

    /// The number of entries in `(base, self]`, or zero if `base` is not lower.
    #[must_use]
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub const fn since(self, base: Self) -> u64 {
        self.0.saturating_sub(base.0)
    }
}

impl Ticks {
    /// An instant that is never reached.
    pub const NEVER: Self = Self(u64::MAX);

    /// Adds `span`, saturating.
    #[must_use]
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub const fn plus(self, span: Self) -> Self {
        Self(self.0.saturating_add(span.0))
    }

    /// Multiplies by `factor`, saturating.
    #[must_use]
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub const fn times(self, factor: u64) -> Self {
        Self(self.0.saturating_mul(factor))
    }

    /// The time since `earlier`, or zero if that is in the future.
    #[must_use]
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub const fn since(self, earlier: Self) -> Self {
        Self(self.0.saturating_sub(earlier.0))
    }
}

/// The last clock reading that the driver supplied.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastReading(Option<Ticks>);

impl LastReading {
    /// The time since the previous call. Zero on the first call, or if the clock went back.
    ///
    /// The difference is signed, so a 32-bit clock goes back once when it overflows, whether it was
    /// extended with zeros or with its sign.
    pub(crate) const fn elapsed(&mut self, now: Ticks) -> Ticks {
        let Some(before) = self.0.replace(now) else { return Ticks(0) };
        let elapsed = now.0.wrapping_sub(before.0);
        Ticks(if elapsed.cast_signed() < 0 { 0 } else { elapsed })
    }
}

/// Uniquely identifies an entry within an epoch (section 5.3).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct EntryId {
    /// The term of the leader that created the entry. It is compared first, as in section 5.4.1.
    pub term: Term,
    /// The entry's position in the log.
    pub index: Index,
}

/// One incarnation of one node. Votes and acknowledgements are counted per `MemberId`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct MemberId {
    /// The id that the operator chose.
    pub id: NodeId,
    /// Its incarnation.
    pub incarnation: Incarnation,
}

impl MemberId {
    /// Whether the incarnation is known. It is unknown for a member that was absent at a first
    /// start, until it joins.
    #[must_use]
    pub const fn has_incarnation(self) -> bool {
        self.incarnation.0 != 0
    }
}

/// The persistent state other than the log (figure 2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct HardState {
    /// The node's incarnation; zero only before it is drawn.
    pub incarnation: Incarnation,
    /// The epoch that the node has joined; zero while it is blank.
    pub epoch: Epoch,
    /// The latest term seen.
    pub term: Term,
    /// The candidate voted for in that term.
    pub vote: Option<MemberId>,
    /// The commit index known when this was written. It may lag, since it is only saved along with
    /// the other fields. It lets a full log be compacted after all nodes restart.
    pub commit: Index,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incarnation_says_whether_it_is_stored_and_stays_as_random() {
        let random = 0x1234_5678_9abc;
        for drawn in [random, 0xd15c << 48 | random, 0xd15d << 48 | random, u64::MAX] {
            for is_stored in [false, true] {
                let incarnation = Incarnation(drawn).of_kind(is_stored);
                assert_eq!(incarnation.is_stored(), is_stored, "{drawn:x}");
                assert_eq!(incarnation.0 << 16, drawn << 16, "{drawn:x}");
            }
        }
    }
}
