//! The commands and queries of a store that clients coordinate with: versions, conditions, expiry, leases,
//! lists and changes.
//!
//! They are those of [`Machine`](crate::Machine), with the same bytes, and more behind them. `coracle-store`
//! has the state machine for hosts, and [`SmallStore`] is the one for microcontrollers. A program without an
//! allocator can ask their nodes with these types.
//!
//! A key's **version** is the index of the entry that has changed it last, so versions only grow, also when a
//! key is deleted and set again.

mod room;
mod small;
mod takeover;

use core::marker::PhantomData;

use coracle::Time;
use heapless::Vec;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

use crate::{bytes, integer::Integer, machine::Refusal};

pub use room::{LOCK_MARKER, is_lock_key};
pub use small::SmallStore;
pub use takeover::{Takeover, lease_limit};

/// The longest key, in bytes.
pub const MAX_KEY_BYTES: usize = 512;

/// The longest value, in bytes.
pub const MAX_VALUE_BYTES: usize = 1 << 20;

/// The most conditions, and the most operations, of one command.
pub const MAX_OPERATIONS: usize = 64;

/// The most items that an answer lists.
pub const MAX_ITEMS: usize = 32;

/// Longer values are not shown in lists: [`Query::Read`] gets them, piece by piece.
pub const MAX_SHOWN_BYTES: usize = 384;

/// The most bytes of a value that an answer to [`Query::Read`] has.
pub const MAX_PIECE_BYTES: usize = 960;

/// The shortest span of a lease, in milliseconds.
pub const MIN_LEASE: u64 = 3000;

/// The most leases. There may be no more than keys, either.
pub const MAX_LEASES: usize = 65_536;

/// The most keys of one lease, which end at once.
pub const MAX_LEASE_KEYS: usize = 4096;

/// The most keys that end with their own time at one entry; the others follow at the next ones.
pub const MAX_ENDINGS: usize = 256;

/// The most values that are handed over in pieces at once. Another one takes the place of that which has
/// waited longest.
pub const MAX_UPLOADS: usize = 16;

/// What a key counts against a [`Capacity`], above its own bytes and those of its value.
pub const KEY_OVERHEAD: usize = 4;

/// How long the pieces of a value are kept after the last of them, in milliseconds.
pub const UPLOAD_SPAN: u64 = 60_000;

/// The prefix of the keys that are places in line for locks.
pub const LOCK_PREFIX: &[u8] = b"\0lock\0";

/// A lease. In commands and queries it is the index of the entry that has begun it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct LeaseId(pub u64);

/// A command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Command<'a> {
    /// Adds to the integer; answered by `Done`.
    Add(#[serde(borrow)] Integer<'a>),
    /// Subtracts from the integer; answered by `Done`.
    Sub(#[serde(borrow)] Integer<'a>),
    /// Multiplies the integer; answered by `Done`.
    Mul(#[serde(borrow)] Integer<'a>),
    /// Adds two operands; answered by `Sum`. It does not change the state.
    Sum(i64, i64),
    /// Sets a key for ever; answered by `Done`.
    Set {
        /// The key.
        #[serde(serialize_with = "bytes::serialize")]
        key: &'a [u8],
        /// Its value.
        #[serde(serialize_with = "bytes::serialize")]
        value: &'a [u8],
    },
    /// Deletes a key; answered by `Deleted`.
    Delete {
        /// The key.
        #[serde(serialize_with = "bytes::serialize")]
        key: &'a [u8],
    },
    /// Does all operations, in order, if all conditions hold, and else nothing; answered by `Done` or
    /// `Unmet`. This command and those below are of level 2.
    Change {
        /// What must hold before.
        #[serde(borrow)]
        conditions: List<'a, Condition<'a>>,
        /// What is done.
        #[serde(borrow)]
        operations: List<'a, Operation<'a>>,
    },
    /// Begins a lease, whose id is the index of this entry; answered by `Done`. It ends, with its keys, when
    /// its client has not renewed it for this many milliseconds, [`MIN_LEASE`] at least.
    Lease {
        /// The span.
        span: u64,
    },
    /// Ends a lease and deletes its keys; answered by `Deleted`. Leaders do not admit it for the lease of a
    /// lock, whose holder counts on the lease until it expires.
    Release(LeaseId),
    /// Hands over a piece of a value that is too long for one datagram. [`Value::Pieces`] takes the whole;
    /// before that it has no effect. Answered by `Done`. A minute after its last piece it is forgotten.
    Piece {
        /// Drawn at random by the client, for all pieces of this value.
        upload: u64,
        /// Where the piece begins: what came before must be there.
        offset: u32,
        /// Its bytes.
        #[serde(serialize_with = "bytes::serialize")]
        bytes: &'a [u8],
    },
    /// Ends leases that were not renewed. Only leaders propose it.
    End {
        /// The leases.
        #[serde(borrow)]
        leases: List<'a, LeaseId>,
    },
    /// From now on the store has room for this much. Only leaders propose it.
    Limit(Capacity),
    /// Like `Lease`, but may use the [reserve for locks](Capacity::lock_reserve). This command and
    /// those below are of level 3.
    LockLease {
        /// The duration, in milliseconds.
        span: u64,
    },
    /// Gives every lease that has none a [limit](lease_limit) that later leaders do not extend. A
    /// new leader proposes it.
    Doubt,
    /// Lifts the limits of leases that were renewed. Only leaders propose it.
    Confirm {
        /// The leases.
        #[serde(borrow)]
        leases: List<'a, LeaseId>,
    },
}

impl Command<'_> {
    /// The level that has brought this command: see [`StateMachine::level_of`](coracle::StateMachine::level_of).
    #[must_use]
    pub const fn level(&self) -> Option<u8> {
        match self {
            Self::Add(_)
            | Self::Sub(_)
            | Self::Mul(_)
            | Self::Sum(..)
            | Self::Set { .. }
            | Self::Delete { .. } => Some(1),
            Self::Change { .. } | Self::Lease { .. } | Self::Release(_) | Self::Piece { .. } => {
                Some(2)
            }
            Self::LockLease { .. } => Some(3),
            Self::End { .. } | Self::Limit(_) | Self::Doubt | Self::Confirm { .. } => None,
        }
    }

    /// Whether it must wait for the required copies; see
    /// [`StateMachine::needs_copies`](coracle::StateMachine::needs_copies).
    ///
    /// Locks, lease grants and expiry need not. If their only copy is lost, the cluster can only
    /// continue in a new epoch, where earlier locks and lease ids are void.
    #[must_use]
    pub fn needs_copies(&self) -> bool {
        match self {
            Self::Add(_)
            | Self::Sub(_)
            | Self::Mul(_)
            | Self::Sum(..)
            | Self::Set { .. }
            | Self::Release(_)
            | Self::Piece { .. } => true,
            Self::Delete { key } => !is_lock_key(key),
            Self::Change { operations, .. } => operations.iter().any(|operation| {
                let (Operation::Set { key, .. } | Operation::Delete { key }) = operation;
                !is_lock_key(key)
            }),
            Self::Lease { .. }
            | Self::LockLease { .. }
            | Self::End { .. }
            | Self::Limit(_)
            | Self::Doubt
            | Self::Confirm { .. } => false,
        }
    }

    /// The leases under which this command creates places in line for locks.
    pub fn lock_leases(&self) -> impl Iterator<Item = LeaseId> {
        let operations =
            if let Self::Change { operations, .. } = self { Some(operations) } else { None };
        operations.into_iter().flat_map(List::iter).filter_map(|operation| match operation {
            Operation::Set { key, life: Life::Lease(lease), .. }
                if key.starts_with(LOCK_PREFIX) =>
            {
                Some(lease)
            }
            Operation::Set { .. } | Operation::Delete { .. } => None,
        })
    }
}

/// How much a store may hold. Deletions always work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Capacity {
    /// How many keys.
    pub keys: u64,
    /// How many bytes, those of keys and values, and [`KEY_OVERHEAD`] more for each key.
    pub bytes: u64,
}

/// What must hold for a change to happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Condition<'a> {
    /// Of this key.
    #[serde(serialize_with = "bytes::serialize")]
    pub key: &'a [u8],
    /// This.
    #[serde(borrow)]
    pub is: Expected<'a>,
}

/// What is expected of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Expected<'a> {
    /// It is not set.
    Absent,
    /// It is set.
    Present,
    /// It is set, and was changed last at this version.
    Version(u64),
    /// It has this value.
    Value(#[serde(serialize_with = "bytes::serialize")] &'a [u8]),
}

/// A part of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Operation<'a> {
    /// Sets a key.
    Set {
        /// The key.
        #[serde(serialize_with = "bytes::serialize")]
        key: &'a [u8],
        /// Its value.
        #[serde(borrow)]
        value: Value<'a>,
        /// How long it lives.
        life: Life,
    },
    /// Deletes a key, if it is there.
    Delete {
        /// The key.
        #[serde(serialize_with = "bytes::serialize")]
        key: &'a [u8],
    },
}

/// A value to be set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Value<'a> {
    /// These bytes.
    Whole(#[serde(serialize_with = "bytes::serialize")] &'a [u8]),
    /// What was handed over by [`Command::Piece`].
    Pieces {
        /// Its number.
        upload: u64,
        /// How many bytes it must have.
        length: u32,
    },
}

/// How long a key lives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Life {
    /// Until it is deleted.
    #[default]
    Forever,
    /// For this many milliseconds of the cluster's time.
    Span(u64),
    /// As long as a lease.
    Lease(LeaseId),
}

/// When a key ends that is set now for `span` milliseconds. Clocks may differ by a hundredth, and nothing ends
/// early.
#[must_use]
pub const fn deadline(now: Time, span: u64) -> Time {
    now.plus(span.saturating_add(span / 100).saturating_add(1))
}

/// Whether lists and changes of all keys that begin with `prefix` tell of this key.
///
/// Keys that begin with a zero byte are of programs, such as the places in line for a lock. Only a prefix that
/// begins with it, too, means them.
#[must_use]
pub fn is_listed(key: &[u8], prefix: &[u8]) -> bool {
    key.starts_with(prefix) && (!prefix.is_empty() || key.first() != Some(&0))
}

/// The response to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Response {
    /// The command has taken effect.
    Done,
    /// The sum of the two operands.
    Sum(i128),
    /// Whether the key, or the lease, was there.
    Deleted(bool),
    /// The command has changed nothing, on any node.
    Refused(Refusal),
    /// A condition did not hold, and nothing has changed.
    Unmet {
        /// The number of the first one that did not, from zero.
        condition: u8,
        /// The version of its key; zero if that is not set.
        version: u64,
    },
}

/// A query. `K` holds a key; one that does not fit it is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Query<K = crate::Key> {
    /// The integer; answered by `Integer`.
    Integer,
    /// The value of a key, if it fits a datagram; answered by `Value`.
    Get(K),
    /// A piece of a key's value, at most [`MAX_PIECE_BYTES`]; answered by `Piece`. This query and those below
    /// came with level 2.
    Read {
        /// The key.
        key: K,
        /// Where the piece begins.
        offset: u32,
        /// The value that it had at this version, as long as that is remembered; zero for the present one.
        version: u64,
    },
    /// The keys that begin with a prefix, in order, if they [are listed](is_listed); answered by `Keys`.
    List {
        /// The prefix.
        prefix: K,
        /// The last key of the page before; none at first.
        after: Option<K>,
    },
    /// What has changed since a version, in order, of keys that [are listed](is_listed); answered by `Changes`.
    Changes {
        /// Of this key, or of the keys that begin with this.
        key: K,
        /// Whether `key` is a prefix.
        is_prefix: bool,
        /// From here on.
        from: Cursor,
    },
    /// Keeps a lease alive; answered by `Lease`. Its client may count on the lease for 98 % of its span, from
    /// when it first sent this.
    Renew(LeaseId),
    /// How full the store is; answered by `Usage`. Nodes that know only level 2 refuse it.
    Usage,
}

/// The answer to a query, borrowed from the state or from the datagram.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "without an allocator nothing can be boxed")]
pub enum Answer<'a> {
    /// The integer on the node that answers is `a*init + b`.
    Integer {
        /// The factor of the function: replicated.
        #[serde(borrow)]
        a: Integer<'a>,
        /// What the function adds: replicated.
        #[serde(borrow)]
        b: Integer<'a>,
        /// The initial value of the node that answers: its own.
        #[serde(borrow)]
        init: Integer<'a>,
    },
    /// The value of the key; `None` if the key is missing.
    Value(#[serde(borrow, serialize_with = "bytes::serialize_option")] Option<&'a [u8]>),
    /// A piece of the value; `None` if the key is not set, or the version asked for is not remembered.
    Piece(#[serde(borrow)] Option<Piece<'a>>),
    /// A page of keys.
    Keys {
        /// The last entry that was applied.
        at: u64,
        /// Whether there are no more.
        is_last: bool,
        /// The keys.
        #[serde(borrow)]
        keys: Vec<Listed<'a>, MAX_ITEMS>,
    },
    /// Changes.
    Changes {
        /// Where the next ones begin: ask again from here.
        next: Cursor,
        /// Whether there are some already.
        has_more: bool,
        /// What changed, in order.
        #[serde(borrow)]
        changes: Vec<Changed<'a>, MAX_ITEMS>,
    },
    /// The node does not remember changes that far back; another one may.
    Forgotten {
        /// It remembers those from this version on; zero while the cluster is not at level 2.
        from: u64,
    },
    /// Whether the lease goes on, and its span in milliseconds; `None` if it has ended.
    Lease(Option<u64>),
    /// How full the store is.
    Usage {
        /// The keys and bytes in use, including those of locks.
        used: Capacity,
        /// The agreed capacity.
        capacity: Capacity,
        /// The number of leases.
        leases: u64,
    },
}

/// A place among all changes: the first one of a version, or one behind it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Cursor {
    /// The version.
    pub version: u64,
    /// How many changes of this version come before, those of other keys included.
    pub skip: u32,
}

/// A piece of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Piece<'a> {
    /// The key's version.
    pub version: u64,
    /// How long the key lives: a span is what was left of it at the last applied entry.
    pub life: Life,
    /// The length of the whole value.
    pub length: u32,
    /// The bytes from the offset on.
    #[serde(serialize_with = "bytes::serialize")]
    pub bytes: &'a [u8],
}

/// A key in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Listed<'a> {
    /// The key.
    #[serde(serialize_with = "bytes::serialize")]
    pub key: &'a [u8],
    /// Its version.
    pub version: u64,
    /// Its value.
    #[serde(borrow)]
    pub value: Shown<'a>,
}

/// A value in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Shown<'a> {
    /// The value, of at most [`MAX_SHOWN_BYTES`].
    Whole(#[serde(serialize_with = "bytes::serialize")] &'a [u8]),
    /// The length of a longer one.
    Long(u32),
}

/// A change of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Changed<'a> {
    /// Its version from then on.
    pub version: u64,
    /// The key.
    #[serde(serialize_with = "bytes::serialize")]
    pub key: &'a [u8],
    /// What became of it.
    #[serde(borrow)]
    pub to: Became<'a>,
}

/// What became of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Became<'a> {
    /// It was set to this.
    Set(#[serde(borrow)] Shown<'a>),
    /// A command has deleted it, or has released its lease.
    Deleted,
    /// Its time, or that of its lease, had come.
    Ended,
}

/// Values in their postcard form, one behind the other, so that a command needs no room for them.
pub struct List<'a, T> {
    encoded: &'a [u8],
    values: PhantomData<T>,
}

impl<'a, T: Serialize + Deserialize<'a>> List<'a, T> {
    /// No value.
    pub const EMPTY: Self = Self { encoded: &[], values: PhantomData };

    /// Writes values at the front of `space`; `None` if they do not fit, or are more than
    /// [`MAX_OPERATIONS`].
    pub fn write(values: impl IntoIterator<Item = T>, space: &'a mut [u8]) -> Option<Self> {
        let mut length = 0_usize;
        for (count, value) in values.into_iter().enumerate() {
            let room = space.get_mut(length..).filter(|_| count < MAX_OPERATIONS)?;
            length = length.checked_add(postcard::to_slice(&value, room).ok()?.len())?;
        }
        Some(Self { encoded: space.get(..length)?, values: PhantomData })
    }

    /// The values.
    pub fn iter(&self) -> impl Iterator<Item = T> + 'a {
        let mut rest = self.encoded;
        core::iter::from_fn(move || {
            let (value, behind) = postcard::take_from_bytes(rest).ok()?;
            rest = behind;
            Some(value)
        })
    }

    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }
}

impl<T> Clone for List<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for List<'_, T> {}

impl<T> PartialEq for List<'_, T> {
    fn eq(&self, other: &Self) -> bool {
        self.encoded == other.encoded
    }
}

impl<T> Eq for List<'_, T> {}

impl<'a, T: core::fmt::Debug + Serialize + Deserialize<'a>> core::fmt::Debug for List<'a, T> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(feature = "defmt")]
impl<T> defmt::Format for List<'_, T> {
    fn format(&self, fmt: defmt::Formatter<'_>) {
        defmt::write!(fmt, "{=[u8]}", self.encoded);
    }
}

impl<T> Serialize for List<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.encoded)
    }
}

/// Takes nothing but whole values, in the one form that each has, and no more than allowed.
impl<'de: 'a, 'a, T: Serialize + Deserialize<'a>> Deserialize<'de> for List<'a, T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let encoded = <&'a [u8]>::deserialize(deserializer)?;
        let mut rest = encoded;
        for _ in 0..MAX_OPERATIONS {
            if rest.is_empty() {
                break;
            }
            let taken = postcard::take_from_bytes::<T>(rest);
            (_, rest) = taken.map_err(|_| D::Error::custom("a list must be made of its values"))?;
        }
        if rest.is_empty() {
            Ok(Self { encoded, values: PhantomData })
        } else {
            Err(D::Error::custom("a list must not have more values than allowed"))
        }
    }
}
