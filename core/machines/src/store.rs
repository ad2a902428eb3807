//! Commands and queries of the coordination store: versions, conditions, expiry, leases, lists and
//! watches.
//!
//! They extend those of [`Machine`](crate::Machine), whose encoding is unchanged. `coracle-store`
//! has the state machine for hosts, and [`SmallStore`] the one for microcontrollers. Programs
//! without an allocator can talk to either with these types.
//!
//! A key's **version** is the index of the entry that last changed it, so versions only grow, even
//! if a key is deleted and set again.

mod backup;
mod blob;
mod list;
pub(crate) mod room;
pub(crate) mod rules;
mod small;
pub(crate) mod takeover;

use heapless::Vec;
use serde::{Deserialize, Serialize};

use crate::{bytes, integer::Integer, machine::Refusal};

pub use backup::{BACKUP_CHUNK_BYTES, BackupReply, BackupStep};
pub use blob::Blob;
pub use list::List;
use room::{LOCK_MARKER, is_lock_key};
use rules::{deadline, is_listed};
pub use small::SmallStore;
use takeover::{Takeover, lease_limit};

/// The maximum length of a key, in bytes.
pub const MAX_KEY_BYTES: usize = 512;

/// The maximum length of a value, in bytes.
pub const MAX_VALUE_BYTES: usize = 1 << 20;

/// The maximum number of conditions, and of operations, in a [`Command::Change`]. A
/// [`Command::Transaction`] may have more.
pub const MAX_OPERATIONS: usize = 64;

/// The maximum number of items in an answer that fits a datagram.
pub const MAX_ITEMS: usize = 32;

/// The maximum length of a value shown in a list. Fetch longer ones with [`Query::Read`].
pub const MAX_SHOWN_BYTES: usize = 384;

/// The maximum number of value bytes in an answer to [`Query::Read`].
pub const MAX_PIECE_BYTES: usize = 960;

/// The minimum duration of a lease, in milliseconds.
pub const MIN_LEASE: u64 = 3000;

/// The minimum duration of a [lock's lease](Command::LockLease), in milliseconds.
pub const MIN_LOCK_LEASE: u64 = 1000;

/// The maximum number of leases. The capacity in keys also limits them.
pub const MAX_LEASES: usize = 65_536;

/// The maximum number of keys under one lease, all of which expire together.
pub const MAX_LEASE_KEYS: usize = 4096;

/// The maximum number of keys that one command deletes by prefix or range. A leader sends no
/// heartbeats while it applies the command, so many more would cause an election.
pub const MAX_DELETIONS: usize = 32_768;

/// The maximum number of TTLs that expire at one entry; the rest follow at the next ones.
pub const MAX_ENDINGS: usize = 256;

/// The maximum number of concurrent uploads. A new one evicts the one idle longest.
pub const MAX_UPLOADS: usize = 16;

/// The bytes that each key counts against a [`Capacity`], beyond the key and its value.
pub const KEY_OVERHEAD: usize = 4;

/// How long an upload is kept after its last piece, in milliseconds.
pub const UPLOAD_SPAN: u64 = 60_000;

/// The prefix of the keys that are places in line for locks.
pub const LOCK_PREFIX: &[u8] = b"\0lock\0";

/// Identifies a lease. In commands and queries it is the index of the entry that granted it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct LeaseId(pub u64);

impl LeaseId {
    /// Whether a lease that is named after its entry was granted before a recovery or a restore, as
    /// seen at the entry `version`. Both skip at least 2^40 indexes.
    #[must_use]
    pub const fn predates_recovery(self, version: u64) -> bool {
        version.saturating_sub(self.0) >> 40 > 0
    }
}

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
    /// Adds two operands without changing the state; answered by `Sum`.
    Sum(i64, i64),
    /// Sets a key that never expires; answered by `Done`.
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
    /// A transaction: applies all operations in order if all conditions hold, and otherwise none.
    /// Answered by `Done` or `Unmet`. Level 2 starts with this command.
    Change {
        /// The conditions, which are checked first.
        #[serde(borrow)]
        conditions: List<'a, Condition<'a>>,
        /// The operations, none of which may be [`Operation::DeletePrefix`].
        #[serde(borrow, deserialize_with = "List::of_level_2")]
        operations: List<'a, Operation<'a>>,
    },
    /// Grants a lease, whose id is the index of this entry; answered by `Done`. It expires with its
    /// keys unless it is renewed in time.
    Lease {
        /// The duration in milliseconds, at least [`MIN_LEASE`].
        span: u64,
    },
    /// Revokes a lease and deletes its keys; answered by `Deleted`. Leaders refuse it for a lock's
    /// lease, since the holder relies on that until it expires.
    Release(LeaseId),
    /// Uploads a piece of a value that is too long for one datagram; answered by `Done`. It has no
    /// effect until [`Value::Pieces`] uses the upload, which is dropped a minute after its last
    /// piece. Clients need this only while the cluster cannot take long commands.
    Piece {
        /// Identifies the upload. The client chooses it at random.
        upload: u64,
        /// The offset of the piece. All earlier bytes must have arrived.
        offset: u32,
        /// Its bytes.
        #[serde(serialize_with = "bytes::serialize")]
        bytes: &'a [u8],
    },
    /// Expires leases that were not renewed. Only leaders propose it.
    End {
        /// The leases.
        #[serde(borrow)]
        leases: List<'a, LeaseId>,
    },
    /// Sets the store's capacity. Only leaders propose it.
    Limit(Capacity),
    /// Like `Lease`, but may use the [reserve for locks](Capacity::lock_reserve). Level 3 starts
    /// with this command.
    LockLease {
        /// The duration in milliseconds, at least [`MIN_LOCK_LEASE`].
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
    /// Like `Change`, but with any number of conditions and operations, and with deletions by
    /// prefix. It can also be answered by `DeletedKeys` or `UnmetLate`. Level 3.
    Transaction {
        /// The conditions, which are checked first.
        #[serde(borrow, deserialize_with = "List::unbounded")]
        conditions: List<'a, Condition<'a>>,
        /// The operations.
        #[serde(borrow, deserialize_with = "List::unbounded")]
        operations: List<'a, Operation<'a>>,
    },
    /// A command on key ranges and revisions, as `coracle_store::internal::mvcc` encodes it. Only hosts apply
    /// it. Level 3.
    Mvcc(#[serde(serialize_with = "bytes::serialize")] &'a [u8]),
}

impl Command<'_> {
    /// The level that introduced this command; see
    /// [`StateMachine::level_of`](coracle::StateMachine::level_of).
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
            Self::LockLease { .. } | Self::Transaction { .. } | Self::Mvcc(_) => Some(3),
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
            | Self::Piece { .. }
            | Self::Mvcc(_) => true,
            Self::Delete { key } => !is_lock_key(key),
            Self::Change { operations, .. } | Self::Transaction { operations, .. } => {
                !operations.iter().all(|operation| operation.key().is_some_and(is_lock_key))
            }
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
        let operations = match self {
            Self::Change { operations, .. } | Self::Transaction { operations, .. } => {
                Some(operations)
            }
            _ => None,
        };
        operations.into_iter().flat_map(List::iter).filter_map(|operation| match operation {
            Operation::Set { key, life: Life::Lease(lease), .. }
                if key.starts_with(LOCK_PREFIX) =>
            {
                Some(lease)
            }
            Operation::Set { .. } | Operation::Delete { .. } | Operation::DeletePrefix { .. } => {
                None
            }
        })
    }
}

/// The limits of a store's size. Deletions always succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Capacity {
    /// The number of keys.
    pub keys: u64,
    /// The bytes of keys and values, plus [`KEY_OVERHEAD`] per key.
    pub bytes: u64,
}

/// A precondition of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Condition<'a> {
    /// The key to check.
    #[serde(serialize_with = "bytes::serialize")]
    pub key: &'a [u8],
    /// Its expected state.
    #[serde(borrow)]
    pub is: Expected<'a>,
}

/// The expected state of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Expected<'a> {
    /// It is not set.
    Absent,
    /// It is set.
    Present,
    /// It is set, and has this version.
    Version(u64),
    /// It has this value.
    Value(#[serde(serialize_with = "bytes::serialize")] &'a [u8]),
}

/// One step of a transaction.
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
        /// Its lifetime.
        life: Life,
    },
    /// Deletes a key, if it exists.
    Delete {
        /// The key.
        #[serde(serialize_with = "bytes::serialize")]
        key: &'a [u8],
    },
    /// Deletes the [visible](is_listed) keys with a prefix. Only a [`Command::Transaction`] may
    /// have it.
    DeletePrefix {
        /// The prefix.
        #[serde(serialize_with = "bytes::serialize")]
        prefix: &'a [u8],
    },
}

impl<'a> Operation<'a> {
    /// The key that it changes; `None` for a deletion by prefix.
    #[must_use]
    pub const fn key(&self) -> Option<&'a [u8]> {
        match *self {
            Self::Set { key, .. } | Self::Delete { key } => Some(key),
            Self::DeletePrefix { .. } => None,
        }
    }
}

/// The value to set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Value<'a> {
    /// These bytes.
    Whole(#[serde(serialize_with = "bytes::serialize")] &'a [u8]),
    /// A value uploaded with [`Command::Piece`].
    Pieces {
        /// The id of the upload.
        upload: u64,
        /// The expected length, in bytes.
        length: u32,
    },
}

/// The lifetime of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Life {
    /// Until it is deleted.
    #[default]
    Forever,
    /// For this many milliseconds of cluster time.
    Span(u64),
    /// Until this lease expires or is revoked.
    Lease(LeaseId),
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
    /// Whether the key or lease existed.
    Deleted(bool),
    /// The command was refused, and changed nothing on any node.
    Refused(Refusal),
    /// A condition failed, and nothing has changed.
    Unmet {
        /// The position of the first failed condition, from zero.
        condition: u8,
        /// The version of its key, or zero if that is not set.
        version: u64,
    },
    /// Like `Unmet`, for a condition whose position does not fit a byte.
    UnmetLate {
        /// The position of the first failed condition, from zero.
        condition: u32,
        /// The version of its key, or zero if that is not set.
        version: u64,
    },
    /// A transaction has taken effect, and its deletions by prefix removed this many keys.
    DeletedKeys(u64),
}

impl Response {
    /// The response to a transaction whose condition at this position failed.
    #[must_use]
    pub fn unmet(condition: u32, version: u64) -> Self {
        match u8::try_from(condition) {
            Ok(condition) => Self::Unmet { condition, version },
            Err(_) => Self::UnmetLate { condition, version },
        }
    }
}

/// A query. `K` holds a key; a query whose key does not fit is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Query<K = crate::Key> {
    /// The integer; answered by `Integer`.
    Integer,
    /// The value of a key, if it fits a datagram; answered by `Value`.
    Get(K),
    /// Reads up to [`MAX_PIECE_BYTES`] of a key's value; answered by `Piece`. Level 2 starts with
    /// this query.
    Read {
        /// The key.
        key: K,
        /// The offset of the piece.
        offset: u32,
        /// The version to read, if it is still in the history; zero for the current value.
        version: u64,
    },
    /// Lists the [visible](is_listed) keys with a prefix, in order; answered by `Keys`.
    List {
        /// The prefix.
        prefix: K,
        /// The last key of the previous page, or `None` for the first page.
        after: Option<K>,
    },
    /// Fetches the changes to [visible](is_listed) keys since a cursor, in order; answered by
    /// `Changes`.
    Changes {
        /// The key or prefix to watch.
        key: K,
        /// Whether `key` is a prefix.
        is_prefix: bool,
        /// The position of the first change to return.
        from: Cursor,
    },
    /// Renews a lease; answered by `Lease`. The client may rely on the lease for 98 % of its
    /// duration, counted from when it first sent this query.
    Renew(LeaseId),
    /// How full the store is; answered by `Usage`. Nodes that know only level 2 refuse it.
    Usage,
    /// Downloads a backup from the node that is asked; answered by `Backup`. It works at every level.
    Backup {
        /// A random number that the client uses for all steps of one download.
        id: u64,
        /// The step.
        step: BackupStep,
    },
    /// Like `Read` at offset zero, but a host's `Piece` has the whole value. Nodes that know only
    /// level 2 refuse this query and those below.
    LongRead {
        /// The key.
        key: K,
        /// The version to read, if it is still in the history; zero for the current value.
        version: u64,
    },
    /// Like `List`, but a host answers with `LongKeys`.
    LongList {
        /// The prefix.
        prefix: K,
        /// The last key of the previous page, or `None` for the first page.
        after: Option<K>,
        /// The most keys that are needed.
        most: u32,
        /// Whether to include values that are longer than [`MAX_SHOWN_BYTES`].
        has_long_values: bool,
    },
    /// Like `Changes`, but a host answers with `LongChanges`, and never waits for a change.
    LongChanges {
        /// The key or prefix to watch.
        key: K,
        /// Whether `key` is a prefix.
        is_prefix: bool,
        /// The position of the first change to return.
        from: Cursor,
    },
    /// The time until a lease of [`Command::Mvcc`] expires, which only the leader knows; answered by
    /// `Lease`. It renews nothing.
    TimeLeft(LeaseId),
    /// Reads the value that one change gave a key, even if its transaction changed the key again;
    /// answered by `Piece`.
    ReadChange {
        /// The key.
        key: K,
        /// A position in the change's version, at or before the change.
        from: Cursor,
        /// How many changes to the key lie between that position and this change.
        passed: u32,
        /// The offset of the piece.
        offset: u32,
        /// Whether a host answers with all the rest of the value.
        is_long: bool,
    },
    /// The memory and the configured capacity of the node that is asked; answered by `Memory`. Microcontrollers
    /// answer `Lease(None)`.
    Memory,
    /// Finds a key's place among those with a prefix, in the order of their versions; answered by
    /// `Place`. Microcontrollers answer as to `List`.
    Place {
        /// The prefix.
        prefix: K,
        /// The last key of the previous page, if the answers are pages.
        after: Option<K>,
        /// The version of the key.
        version: u64,
    },
}

/// The answer to a query, borrowed from the state or from the datagram.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "without an allocator nothing can be boxed")]
pub enum Answer<'a> {
    /// The answering node's integer, `a*init + b`.
    Integer {
        /// The replicated factor.
        #[serde(borrow)]
        a: Integer<'a>,
        /// The replicated constant term.
        #[serde(borrow)]
        b: Integer<'a>,
        /// The answering node's own initial value.
        #[serde(borrow)]
        init: Integer<'a>,
    },
    /// The value of the key; `None` if the key is missing.
    Value(#[serde(borrow, serialize_with = "bytes::serialize_option")] Option<&'a [u8]>),
    /// A piece of the value; `None` if the key is not set, or that version has left the history.
    Piece(#[serde(borrow)] Option<Piece<'a>>),
    /// A page of keys.
    Keys {
        /// The index of the last applied entry.
        at: u64,
        /// Whether this is the last page.
        is_last: bool,
        /// The keys.
        #[serde(borrow)]
        keys: Vec<Listed<'a>, MAX_ITEMS>,
    },
    /// A page of changes.
    Changes {
        /// The cursor for the next query.
        next: Cursor,
        /// Whether more changes are already available.
        has_more: bool,
        /// The changes, in order.
        #[serde(borrow)]
        changes: Vec<Changed<'a>, MAX_ITEMS>,
    },
    /// This node's history does not reach back that far; another node's may.
    Forgotten {
        /// The oldest version in its history, or zero below level 2.
        from: u64,
    },
    /// The duration of the renewed lease in milliseconds, or `None` if it can no longer be relied
    /// on.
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
    /// The answer to one step of a backup.
    Backup(BackupReply),
    /// Like `Keys`, with as many as fit a long answer.
    LongKeys {
        /// The index of the last applied entry.
        at: u64,
        /// Whether this is the last page.
        is_last: bool,
        /// The keys, as [items](Blob::items) of type [`Listed`].
        #[serde(borrow)]
        keys: Blob<'a>,
    },
    /// Like `Changes`, with as many as fit a long answer.
    LongChanges {
        /// The cursor for the next query.
        next: Cursor,
        /// Whether more changes are already available.
        has_more: bool,
        /// The changes in order, as [items](Blob::items) of type [`Changed`].
        #[serde(borrow)]
        changes: Blob<'a>,
    },
    /// A chunk of a backup, which is shorter than requested at the end of the image.
    Chunk(#[serde(borrow)] Blob<'a>),
    /// What the answering node can hold.
    Memory {
        /// The bytes of memory that it may use; zero if it does not know.
        bytes: u64,
        /// The capacity that applies when it leads.
        configured: Capacity,
    },
    /// The keys next to a version.
    Place {
        /// The number of keys with an earlier version.
        ahead: u64,
        /// The latest of those, without its value.
        #[serde(borrow)]
        before: Option<Listed<'a>>,
        /// A key with exactly that version, likewise.
        #[serde(borrow)]
        at: Option<Listed<'a>>,
    },
}

/// A position in the history of changes.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Cursor {
    /// The version.
    pub version: u64,
    /// The number of changes of this version to skip, including those of other keys.
    pub skip: u32,
}

/// A piece of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Piece<'a> {
    /// The key's version.
    pub version: u64,
    /// The key's lifetime. A span is the time remaining, as the answering node estimates it.
    pub life: Life,
    /// The length of the whole value.
    pub length: u32,
    /// The bytes from the requested offset.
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
    /// The whole value: at most [`MAX_SHOWN_BYTES`], unless the query asked for long values.
    Whole(#[serde(serialize_with = "bytes::serialize")] &'a [u8]),
    /// The length of a value that is too long to show.
    Long(u32),
}

/// A change to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Changed<'a> {
    /// The version of the change.
    pub version: u64,
    /// The key.
    #[serde(serialize_with = "bytes::serialize")]
    pub key: &'a [u8],
    /// The key's new state.
    #[serde(borrow)]
    pub to: Became<'a>,
}

/// The state of a key after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Became<'a> {
    /// It was set to this value.
    Set(#[serde(borrow)] Shown<'a>),
    /// It was deleted, or its lease was revoked.
    Deleted,
    /// Its TTL or lease expired.
    Ended,
}
