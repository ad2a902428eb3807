//! Encodes changes as commands, and decodes their responses.

use std::time::Duration;

use coracle::{EntryId, Epoch};
use coracle_machines::Refusal;
use coracle_machines::store::{
    Command, Condition, Expected, Life, List, MAX_KEY_BYTES, MAX_OPERATIONS, MAX_VALUE_BYTES,
    Operation, Response, Value,
};
use serde::Serialize;

use crate::encoding::{encode, milliseconds, size};
use crate::numbers::{lease_id, lease_index};
use crate::{Applied, Change, Mutation, Precondition, StoreError};

/// The epoch that a change's conditions name, if any.
///
/// # Errors
/// [`StoreError::OtherEpoch`] if they name several.
pub(crate) fn named_epoch(change: &Change) -> Result<Option<Epoch>, StoreError> {
    let mut named = change.conditions.iter().filter_map(|(_, is)| match is {
        Precondition::VersionIn(_, epoch) => Some(*epoch),
        Precondition::Absent
        | Precondition::Present
        | Precondition::Version(_)
        | Precondition::Value(_) => None,
    });
    let first = named.next();
    if named.all(|epoch| Some(epoch) == first) { Ok(first) } else { Err(StoreError::OtherEpoch) }
}

/// Encodes a change as one command of the lowest possible level. Its leases belong to `epoch`.
///
/// # Errors
/// If a key or a value is too long.
pub fn encode_change(change: &Change, epoch: Option<Epoch>) -> Result<Vec<u8>, StoreError> {
    encode_parts(&conditions(&change.conditions), &operations(change, epoch))
}

/// Encodes a command that only raises the cluster to level 2.
#[must_use]
pub fn encode_raise() -> Vec<u8> {
    encode(&Command::Change { conditions: List::EMPTY, operations: List::EMPTY })
}

/// Encodes the grant of a lease, whose [id](lease_id) follows from its entry.
#[must_use]
pub fn encode_lease(span: Duration) -> Vec<u8> {
    encode(&Command::Lease { span: milliseconds(span) })
}

/// The command that stands for a long one in a retry token. If the long one has not taken effect,
/// this takes its place: it changes nothing, and is refused with [`Refusal::MissingPieces`].
#[must_use]
pub fn substitute() -> Vec<u8> {
    // Even if such an upload exists, it cannot be used twice.
    let value = Value::Pieces { upload: 0, length: 0 };
    encode_lists(&[], &[Operation::Set { key: &[], value, life: Life::Forever }; 2])
}

/// Whether a token's command is the [`substitute`], which says nothing about the original's keys.
#[must_use]
pub fn is_substitute(command: &[u8]) -> bool {
    command == substitute()
}

/// Converts a command's response into a result.
///
/// # Errors
/// If the store refused the command, or a condition failed.
pub fn applied(entry: EntryId, response: Response) -> Result<Applied, StoreError> {
    let done = Applied { entry, was_set: None, deleted: None };
    match response {
        Response::Deleted(was_set) => Ok(Applied { was_set: Some(was_set), ..done }),
        Response::DeletedKeys(count) => Ok(Applied { deleted: Some(count), ..done }),
        Response::Refused(refusal) => Err(StoreError::Refused(refusal)),
        Response::Unmet { condition, version } => {
            Err(StoreError::Unmet { condition: condition.into(), version })
        }
        Response::UnmetLate { condition, version } => {
            Err(StoreError::Unmet { condition: condition as usize, version })
        }
        _ => Ok(done),
    }
}

/// Describes the longest condition or operation of a change.
pub(crate) fn longest_part(change: &Change) -> String {
    let (conditions, operations) = (conditions(&change.conditions), operations(change, None));
    let conditions = (1..).zip(&conditions).map(|(place, it)| (size(it), "condition", place));
    let operations = (1..).zip(&operations).map(|(place, it)| (size(it), "operation", place));
    let longest = conditions.chain(operations).max_by_key(|(bytes, ..)| *bytes);
    longest.map_or_default(|(bytes, kind, place)| format!("{kind} {place} with {bytes} bytes"))
}

/// Replaces a lease's index with the id that clients know it by.
pub(crate) const fn named(life: Life, epoch: Option<Epoch>) -> Life {
    match (life, epoch) {
        (Life::Lease(index), Some(epoch)) => Life::Lease(lease_id(index.0, epoch)),
        _ => life,
    }
}

fn conditions(conditions: &[(Vec<u8>, Precondition)]) -> Vec<Condition<'_>> {
    let converted = conditions.iter().map(|(key, is)| {
        let is = match is {
            Precondition::Absent => Expected::Absent,
            Precondition::Present => Expected::Present,
            Precondition::Version(version) | Precondition::VersionIn(version, _) => {
                Expected::Version(*version)
            }
            Precondition::Value(value) => Expected::Value(value),
        };
        Condition { key, is }
    });
    converted.collect()
}

fn operations(change: &Change, epoch: Option<Epoch>) -> Vec<Operation<'_>> {
    let converted = change.operations.iter().map(|operation| match operation {
        Mutation::Set { key, value, life } => set(key, value, *life, epoch),
        Mutation::Delete { key } => Operation::Delete { key },
        Mutation::DeletePrefix { prefix } => Operation::DeletePrefix { prefix },
    });
    converted.collect()
}

const fn set<'a>(
    key: &'a [u8],
    value: &'a [u8],
    life: Life,
    epoch: Option<Epoch>,
) -> Operation<'a> {
    let life = match (life, epoch) {
        (Life::Lease(id), Some(epoch)) => Life::Lease(lease_index(id, epoch)),
        _ => life,
    };
    Operation::Set { key, value: Value::Whole(value), life }
}

fn encode_parts(
    conditions: &[Condition<'_>],
    operations: &[Operation<'_>],
) -> Result<Vec<u8>, StoreError> {
    operations.iter().try_for_each(check).map_err(StoreError::Refused)?;
    Ok(match (conditions, operations) {
        ([], &[Operation::Set { key, value: Value::Whole(value), life: Life::Forever }])
            if key.len() <= coracle_machines::MAX_KEY_BYTES
                && value.len() <= coracle_machines::MAX_VALUE_BYTES =>
        {
            encode(&Command::Set { key, value })
        }
        ([], &[Operation::Delete { key }]) => encode(&Command::Delete { key }),
        _ => encode_lists(conditions, operations),
    })
}

/// Rejects what the store would refuse, before anything is sent.
fn check(operation: &Operation<'_>) -> Result<(), Refusal> {
    let (key, value) = match *operation {
        Operation::Set { key, value: Value::Whole(value), .. } => (key, value),
        Operation::Delete { key } | Operation::DeletePrefix { prefix: key } => (key, &[][..]),
        _ => return Ok(()),
    };
    if key.len() > MAX_KEY_BYTES {
        return Err(Refusal::KeyTooLong);
    }
    if value.len() > MAX_VALUE_BYTES { Err(Refusal::ValueTooLong) } else { Ok(()) }
}

/// Encodes a `Change`, or a `Transaction` if that is needed. It writes the lists in place, since a
/// [`List`] would copy every value twice.
fn encode_lists(conditions: &[Condition<'_>], operations: &[Operation<'_>]) -> Vec<u8> {
    let is_change = conditions.len().max(operations.len()) <= MAX_OPERATIONS
        && operations.iter().all(|operation| operation.key().is_some());
    let mut command = encode(&if is_change {
        Command::Change { conditions: List::EMPTY, operations: List::EMPTY }
    } else {
        Command::Transaction { conditions: List::EMPTY, operations: List::EMPTY }
    });
    // Only the tag stays.
    command.truncate(1);
    let lengths = [conditions.iter().map(size).sum(), operations.iter().map(size).sum::<usize>()];
    command.reserve_exact(size(&lengths) + lengths[0] + lengths[1]);
    append(&mut command, &lengths[0]);
    conditions.iter().for_each(|condition| append(&mut command, condition));
    append(&mut command, &lengths[1]);
    operations.iter().for_each(|operation| append(&mut command, operation));
    command
}

fn append(command: &mut Vec<u8>, part: &impl Serialize) {
    // Writing to a vector cannot fail.
    let _written = postcard::serialize_with_flavor(part, command);
}

#[cfg(test)]
mod tests;
