//! Transactions.

use std::time::Duration;

use coracle::Epoch;
use coracle_machines::store::{LeaseId, Life};

use crate::encoding::milliseconds;
use crate::numbers::Version;

/// A transaction: its operations are applied in order if all conditions hold, and otherwise none.
///
/// Only its total size is limited: by default to 1 MiB plus 64 KiB.
///
/// ```
/// use coracle_store::Change;
///
/// let pay = Change::new()
///     .if_value("ann", "10")
///     .if_value("bob", "0")
///     .set("ann", "7")
///     .set("bob", "3");
/// assert_eq!((pay.conditions.len(), pay.operations.len()), (2, 2));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// Keys and their expected states, all checked before any operation.
    pub conditions: Vec<(Vec<u8>, Precondition)>,
    /// The operations, in order.
    pub operations: Vec<Mutation>,
}

/// The expected state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Precondition {
    /// It is not set.
    Absent,
    /// It is set.
    Present,
    /// It is set, and has this version.
    Version(u64),
    /// It has this value.
    Value(Vec<u8>),
    /// Like `Version`, but the change fails with [`OtherEpoch`](crate::StoreError::OtherEpoch)
    /// unless the cluster is in this epoch.
    VersionIn(u64, Epoch),
}

impl From<Version> for Precondition {
    fn from(Version { number, epoch }: Version) -> Self {
        epoch.map_or(Self::Version(number), |epoch| Self::VersionIn(number, epoch))
    }
}

/// One step of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mutation {
    /// Sets a key.
    Set {
        /// The key, of at most 512 bytes.
        key: Vec<u8>,
        /// Its value, of at most 1 MiB.
        value: Vec<u8>,
        /// Its lifetime.
        life: Life,
    },
    /// Deletes a key, if it exists.
    Delete {
        /// The key.
        key: Vec<u8>,
    },
    /// Deletes the keys that a list of this prefix would show.
    DeletePrefix {
        /// The prefix. An empty one matches all keys but the hidden ones.
        prefix: Vec<u8>,
    },
}

impl Change {
    /// Creates an empty change.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Requires that the key is not set.
    #[must_use]
    pub fn if_absent(self, key: impl Into<Vec<u8>>) -> Self {
        self.if_is(key, Precondition::Absent)
    }

    /// Requires that the key is set.
    #[must_use]
    pub fn if_present(self, key: impl Into<Vec<u8>>) -> Self {
        self.if_is(key, Precondition::Present)
    }

    /// Requires that the key has this version.
    #[must_use]
    pub fn if_version(self, key: impl Into<Vec<u8>>, version: u64) -> Self {
        self.if_is(key, Precondition::Version(version))
    }

    /// Requires that the key has this version, in this epoch.
    #[must_use]
    pub fn if_version_in(self, key: impl Into<Vec<u8>>, version: u64, epoch: Epoch) -> Self {
        self.if_is(key, Precondition::VersionIn(version, epoch))
    }

    /// Requires that the key has this value.
    #[must_use]
    pub fn if_value(self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        self.if_is(key, Precondition::Value(value.into()))
    }

    /// Sets a key that never expires.
    #[must_use]
    pub fn set(self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        self.set_with(key, value, Life::Forever)
    }

    /// Sets a key that expires after `span`, unless it is set again.
    #[must_use]
    pub fn set_for(
        self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        span: Duration,
    ) -> Self {
        self.set_with(key, value, Life::Span(milliseconds(span)))
    }

    /// Sets a key that is deleted when the lease ends.
    #[must_use]
    pub fn set_under(
        self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        lease: LeaseId,
    ) -> Self {
        self.set_with(key, value, Life::Lease(lease))
    }

    /// Deletes a key, if it exists.
    #[must_use]
    pub fn delete(mut self, key: impl Into<Vec<u8>>) -> Self {
        self.operations.push(Mutation::Delete { key: key.into() });
        self
    }

    /// Deletes all keys with this prefix. Watchers see each key's deletion, and
    /// [`Applied::deleted`](crate::Applied::deleted) has their number. It needs level 3.
    ///
    /// A change is refused if its prefixes match more than 32,768 keys.
    /// [`Client::delete_in_steps`](crate::Client::delete_in_steps) deletes more, unless that many
    /// share their first 512 bytes.
    #[must_use]
    pub fn delete_prefix(mut self, prefix: impl Into<Vec<u8>>) -> Self {
        self.operations.push(Mutation::DeletePrefix { prefix: prefix.into() });
        self
    }

    fn if_is(mut self, key: impl Into<Vec<u8>>, is: Precondition) -> Self {
        self.conditions.push((key.into(), is));
        self
    }

    fn set_with(mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, life: Life) -> Self {
        self.operations.push(Mutation::Set { key: key.into(), value: value.into(), life });
        self
    }

    pub(super) fn leases(&self) -> impl Iterator<Item = LeaseId> {
        self.operations.iter().filter_map(|operation| match operation {
            Mutation::Set { life: Life::Lease(lease), .. } => Some(*lease),
            Mutation::Set { .. } | Mutation::Delete { .. } | Mutation::DeletePrefix { .. } => None,
        })
    }

    /// Whether it would mean something else in another epoch.
    pub(crate) fn has_indexes(&self) -> bool {
        self.leases().next().is_some()
            || self.conditions.iter().any(|(_, is)| matches!(is, Precondition::Version(_)))
    }
}
