//! The commands, and their encoding.

use std::cmp::Ordering;

use coracle_machines::store::{self, LeaseId, Query};
use serde::{Deserialize, Serialize};

use crate::encoding::encode;

/// The shortest lease that [`Command::Grant`] accepts, in milliseconds.
pub const MIN_SPAN: u64 = 2000;

/// The longest key that [`Step::Put`] accepts at level 4.
pub const MAX_KEY_BYTES: usize = 4 << 10;

/// The longest value that [`Step::Put`] accepts at level 4.
pub const MAX_VALUE_BYTES: usize = 3 << 19;

/// The lowest id that [`Command::Grant`] accepts at level 4. Lower ones stand for the leases that
/// are named after their entry.
pub const MIN_LEASE_ID: i64 = i64::MIN + (1 << 54);

/// A command on ranges and revisions. Lease ids are not zero, and below level 4 positive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command<'a> {
    /// Runs steps atomically; answered by `DeletedKeys`.
    Run {
        /// Identifies the [receipt](super::Keyspace::expect) that gets the outcomes, or zero for none.
        tag: u64,
        /// The steps.
        #[serde(borrow)]
        steps: Vec<Step<'a>>,
    },
    /// Grants a lease; answered by `Done`.
    Grant {
        /// Its id.
        id: i64,
        /// Its duration in milliseconds, at least [`MIN_SPAN`].
        span: u64,
    },
    /// Makes all revisions before this one unavailable; answered by `Done`.
    Compact(u64),
    /// Raises the cluster to level 4; answered by `Done`. A leader that lacks that level commits it
    /// all the same, and then every member refuses it as malformed.
    Raise,
}

/// One step of a transaction. Branches are forward jumps, so nesting needs no recursion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Step<'a> {
    /// Tests the state from before the transaction.
    If {
        /// The conditions, which must all hold.
        #[serde(borrow)]
        compares: Vec<Compare<'a>>,
        /// The number of steps to skip otherwise.
        skip: usize,
    },
    /// Skips this many steps. It has no outcome.
    Skip(usize),
    /// Sets a key.
    Put {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: &'a [u8],
        /// Its value, or `None` to keep the present one.
        #[serde(borrow, with = "serde_bytes")]
        value: Option<&'a [u8]>,
        /// Its lease, zero for none, or `None` to keep its present lifetime.
        lease: Option<i64>,
    },
    /// Deletes a range.
    Delete(KeyRange),
    /// Captures the state, with the writes of earlier steps.
    Read,
}

/// A condition on every key of a range. An empty range compares as zero, and fails on values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare<'a> {
    /// The keys.
    pub range: KeyRange,
    /// The property, and the operand.
    #[serde(borrow)]
    pub target: Target<'a>,
    /// Whether it holds if the property is less than, equal to or greater than the operand.
    pub accepts: [bool; 3],
}

/// A property of an [`Item`](super::Item), with an operand to compare it to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Target<'a> {
    /// The number of times that it was set.
    Count(i64),
    /// The revision of its creation.
    Created(i64),
    /// The revision of its last change.
    Modified(i64),
    /// Its value.
    Value(#[serde(with = "serde_bytes")] &'a [u8]),
    /// Its lease.
    Lease(i64),
}

/// A half-open range of visible keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    /// The first key.
    #[serde(with = "serde_bytes")]
    pub start: Vec<u8>,
    /// The first key after the range, or `None` for no end.
    #[serde(with = "serde_bytes")]
    pub end: Option<Vec<u8>>,
}

impl Command<'_> {
    /// Encodes it as a command of the store.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(&store::Command::Mvcc(&encode(self)))
    }
}

impl Compare<'_> {
    pub(super) const fn accepts(&self, ordering: Ordering) -> bool {
        match ordering {
            Ordering::Less => self.accepts[0],
            Ordering::Equal => self.accepts[1],
            Ordering::Greater => self.accepts[2],
        }
    }
}

impl KeyRange {
    /// All visible keys.
    pub const ALL: Self = Self { start: Vec::new(), end: None };

    /// The range of one key.
    #[must_use]
    pub fn key(key: &[u8]) -> Self {
        Self { start: key.to_vec(), end: Some([key, &[0]].concat()) }
    }

    /// Whether a key is visible and in the range.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.first() <= key && self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Whether it has room for only one key.
    pub(super) fn is_one_key(&self) -> bool {
        self.end.as_deref().and_then(|end| end.strip_suffix(&[0])) == Some(&self.start)
    }

    /// The start, or the first visible key if that is later.
    pub(super) fn first(&self) -> &[u8] {
        self.start.as_slice().max(&[1])
    }
}

/// Encodes the revocation of a lease; answered by `Deleted`.
#[must_use]
pub fn encode_release(id: i64) -> Vec<u8> {
    encode(&store::Command::Release(granted(id)))
}

/// Encodes the renewal of a lease; answered by `Lease`.
#[must_use]
pub fn encode_renewal(id: i64) -> Vec<u8> {
    encode(&Query::<&[u8]>::Renew(granted(id)))
}

/// Encodes the query for the time that a lease has left; answered by `Lease`.
#[must_use]
pub fn encode_time_left(id: i64) -> Vec<u8> {
    encode(&Query::<&[u8]>::TimeLeft(granted(id)))
}

/// The store's id of a lease from [`Command::Grant`]. It lies above every index, which sets it
/// apart from leases that are named after their entry. An id that is too low matches no lease.
pub(super) const fn granted(id: i64) -> LeaseId {
    LeaseId(GRANTED ^ if id >= MIN_LEASE_ID { id.cast_unsigned() } else { 0 })
}

/// Whether a lease comes from [`Command::Grant`].
pub(in crate::machine) const fn is_granted(lease: LeaseId) -> bool {
    external(lease) >= MIN_LEASE_ID
}

/// The inverse of [`granted`]. Other leases come out below [`MIN_LEASE_ID`].
pub(super) const fn external(lease: LeaseId) -> i64 {
    (lease.0 ^ GRANTED).cast_signed()
}

const GRANTED: u64 = 1 << 63;
/// The encoding of [`Command::Raise`].
pub(in crate::machine) const RAISE: &[u8] = &[3];
