//! Transactions, and how they are split into commands that each fit a datagram.

use std::time::Duration;

use coracle::Epoch;
use coracle_machines::Refusal;
use coracle_machines::store::{
    Command, Condition, Expected, LeaseId, Life, List, MAX_KEY_BYTES, MAX_OPERATIONS,
    MAX_PIECE_BYTES, MAX_UPLOADS, MAX_VALUE_BYTES, Operation, Value,
};
use postcard::experimental::serialized_size;
use serde::Serialize;

use super::{StoreError, encode};
use crate::numbers::{Version, lease_index};

/// A transaction: its operations are applied in order if all conditions hold, and otherwise none.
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
    pub conditions: Vec<(Vec<u8>, Is)>,
    /// The operations, in order.
    pub operations: Vec<Do>,
}

/// The expected state of a key; also available as [`Precondition`](crate::Precondition).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Is {
    /// It is not set.
    Absent,
    /// It is set.
    Present,
    /// It is set, and has this version.
    Version(u64),
    /// It has this value, which must fit one datagram with the rest of the change.
    Value(Vec<u8>),
    /// Like `Version`, but the change fails with [`StoreError::OtherEpoch`] unless the cluster is in this epoch.
    VersionIn(u64, Epoch),
}

impl From<Version> for Is {
    fn from(Version { number, epoch }: Version) -> Self {
        epoch.map_or(Self::Version(number), |epoch| Self::VersionIn(number, epoch))
    }
}

/// One step of a change; also available as [`Mutation`](crate::Mutation).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Do {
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
        self.if_is(key, Is::Absent)
    }

    /// Requires that the key is set.
    #[must_use]
    pub fn if_present(self, key: impl Into<Vec<u8>>) -> Self {
        self.if_is(key, Is::Present)
    }

    /// Requires that the key has this version.
    #[must_use]
    pub fn if_version(self, key: impl Into<Vec<u8>>, version: u64) -> Self {
        self.if_is(key, Is::Version(version))
    }

    /// Requires that the key has this version, in this epoch.
    #[must_use]
    pub fn if_version_in(self, key: impl Into<Vec<u8>>, version: u64, epoch: Epoch) -> Self {
        self.if_is(key, Is::VersionIn(version, epoch))
    }

    /// Requires that the key has this value.
    #[must_use]
    pub fn if_value(self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        self.if_is(key, Is::Value(value.into()))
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
        self.operations.push(Do::Delete { key: key.into() });
        self
    }

    fn if_is(mut self, key: impl Into<Vec<u8>>, is: Is) -> Self {
        self.conditions.push((key.into(), is));
        self
    }

    fn set_with(mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, life: Life) -> Self {
        self.operations.push(Do::Set { key: key.into(), value: value.into(), life });
        self
    }

    /// The epoch that the conditions name, if any.
    pub(super) fn epoch(&self) -> Result<Option<Epoch>, StoreError> {
        let mut named = self.conditions.iter().filter_map(|(_, is)| match is {
            Is::VersionIn(_, epoch) => Some(*epoch),
            Is::Absent | Is::Present | Is::Version(_) | Is::Value(_) => None,
        });
        let first = named.next();
        if named.all(|epoch| Some(epoch) == first) {
            Ok(first)
        } else {
            Err(StoreError::OtherEpoch)
        }
    }

    pub(super) fn leases(&self) -> impl Iterator<Item = LeaseId> {
        self.operations.iter().filter_map(|operation| match operation {
            Do::Set { life: Life::Lease(lease), .. } => Some(*lease),
            Do::Set { .. } | Do::Delete { .. } => None,
        })
    }

    /// Whether it would mean something else in another epoch.
    pub(super) fn has_indexes(&self) -> bool {
        self.leases().next().is_some()
            || self.conditions.iter().any(|(_, is)| matches!(is, Is::Version(_)))
    }

    /// Builds the command for `epoch`, and lists the values to upload first.
    pub(super) fn prepare(
        &self,
        epoch: Option<Epoch>,
        mut draw: impl FnMut() -> u64,
    ) -> Result<Prepared<'_>, StoreError> {
        self.check()?;
        if let Some(command) = self.plain() {
            return Ok(Prepared { command: encode(&command), uploads: Vec::new(), is_new: false });
        }
        let conditions: Vec<Condition<'_>> = self.conditions.iter().map(condition).collect();
        let mut operations: Vec<Operation<'_>> =
            self.operations.iter().map(|it| operation(it, epoch)).collect();
        let mut uploads = Vec::new();
        let mut bytes = LISTS_BYTES + total(&conditions) + total(&operations);
        while bytes > COMMAND_BYTES {
            let Some((value, longest)) = longest_value(&mut operations) else {
                return Err(too_long(&conditions, &operations, bytes));
            };
            let upload = Upload { number: draw(), value: longest };
            let length = u32::try_from(longest.len()).unwrap_or(u32::MAX);
            bytes -= size(value);
            *value = Value::Pieces { upload: upload.number, length };
            bytes += size(value);
            uploads.push(upload);
        }
        if uploads.len() > MAX_UPLOADS {
            return Err(StoreError::TooMany);
        }
        let (mut first, mut second) = ([0; COMMAND_BYTES], [0; COMMAND_BYTES]);
        let conditions = List::write(conditions, &mut first).ok_or(StoreError::TooMany)?;
        let operations = List::write(operations, &mut second).ok_or(StoreError::TooMany)?;
        let command = encode(&Command::Change { conditions, operations });
        Ok(Prepared { command, uploads, is_new: true })
    }

    /// Rejects what the store would refuse, before anything is uploaded.
    fn check(&self) -> Result<(), StoreError> {
        if self.conditions.len().max(self.operations.len()) > MAX_OPERATIONS {
            return Err(StoreError::TooMany);
        }
        for operation in &self.operations {
            let (key, value_bytes) = match operation {
                Do::Set { key, value, .. } => (key, value.len()),
                Do::Delete { key } => (key, 0),
            };
            if key.len() > MAX_KEY_BYTES {
                return Err(StoreError::Refused(Refusal::KeyTooLong));
            }
            if value_bytes > MAX_VALUE_BYTES {
                return Err(StoreError::Refused(Refusal::ValueTooLong));
            }
        }
        Ok(())
    }

    /// The equivalent command of level 1, if there is one.
    fn plain(&self) -> Option<Command<'_>> {
        match (self.conditions.as_slice(), self.operations.as_slice()) {
            ([], [Do::Set { key, value, life: Life::Forever }])
                if key.len() <= coracle_machines::MAX_KEY_BYTES
                    && value.len() <= coracle_machines::MAX_VALUE_BYTES =>
            {
                Some(Command::Set { key, value })
            }
            ([], [Do::Delete { key }]) => Some(Command::Delete { key }),
            _ => None,
        }
    }
}

/// A change that is ready to send.
#[derive(Debug)]
pub(super) struct Prepared<'a> {
    /// The encoded command.
    pub command: Vec<u8>,
    /// The values to upload first.
    pub uploads: Vec<Upload<'a>>,
    /// Whether the command is of level 2.
    pub is_new: bool,
}

/// A value that is sent in pieces.
#[derive(Debug)]
pub(super) struct Upload<'a> {
    pub number: u64,
    pub value: &'a [u8],
}

impl Upload<'_> {
    pub fn pieces(&self) -> impl Iterator<Item = Command<'_>> {
        let pieces = self.value.chunks(MAX_PIECE_BYTES).enumerate();
        pieces.map(|(place, bytes)| {
            let offset = u32::try_from(place * MAX_PIECE_BYTES).unwrap_or(u32::MAX);
            Command::Piece { upload: self.number, offset, bytes }
        })
    }
}

fn condition((key, is): &(Vec<u8>, Is)) -> Condition<'_> {
    let is = match is {
        Is::Absent => Expected::Absent,
        Is::Present => Expected::Present,
        Is::Version(version) | Is::VersionIn(version, _) => Expected::Version(*version),
        Is::Value(value) => Expected::Value(value),
    };
    Condition { key, is }
}

fn operation(operation: &Do, epoch: Option<Epoch>) -> Operation<'_> {
    match operation {
        Do::Set { key, value, life } => {
            let life = match (*life, epoch) {
                (Life::Lease(id), Some(epoch)) => Life::Lease(lease_index(id, epoch)),
                (life, _) => life,
            };
            Operation::Set { key, value: Value::Whole(value), life }
        }
        Do::Delete { key } => Operation::Delete { key },
    }
}

/// The longest inline value, if uploading it would shorten the command.
fn longest_value<'o, 'a>(
    operations: &'o mut [Operation<'a>],
) -> Option<(&'o mut Value<'a>, &'a [u8])> {
    let values = operations.iter_mut().filter_map(|operation| match operation {
        Operation::Set { value, .. } => match *value {
            Value::Whole(bytes) if bytes.len() > PIECES_BYTES => Some((value, bytes)),
            _ => None,
        },
        _ => None,
    });
    values.max_by_key(|(_, bytes)| bytes.len())
}

/// Builds the error, naming the longest part that cannot be uploaded.
fn too_long(
    conditions: &[Condition<'_>],
    operations: &[Operation<'_>],
    bytes: usize,
) -> StoreError {
    let name = |kind: &str, place: usize, bytes: usize| {
        (bytes, format!("{kind} {} with {bytes} bytes", place + 1))
    };
    let conditions = conditions.iter().map(size).enumerate();
    let operations = operations.iter().map(size).enumerate();
    let longest = (conditions.map(|(place, bytes)| name("condition", place, bytes)))
        .chain(operations.map(|(place, bytes)| name("operation", place, bytes)))
        .max_by_key(|(bytes, _)| *bytes);
    let part = longest.map(|(_, part)| part).unwrap_or_default();
    StoreError::TooLong { part, bytes, limit: COMMAND_BYTES }
}

fn total(parts: &[impl Serialize]) -> usize {
    parts.iter().map(size).sum()
}

fn size(part: &impl Serialize) -> usize {
    // Measuring fails only for types that cannot be encoded.
    serialized_size(part).unwrap_or(usize::MAX / MAX_OPERATIONS / 4)
}

/// Converts to milliseconds, rounding up.
pub(crate) fn milliseconds(span: Duration) -> u64 {
    u64::try_from(span.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// The longest command that every member accepts: a `Set` of level 1 with the longest key and
/// value.
const COMMAND_BYTES: usize = 1028;
/// The command's tag and the lengths of its two lists.
const LISTS_BYTES: usize = 1 + 2 * 2;
/// The maximum encoded size of [`Value::Pieces`].
const PIECES_BYTES: usize = 16;

#[cfg(test)]
mod tests;
