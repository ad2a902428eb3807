use proptest::collection::vec;
use proptest::prelude::*;

use coracle_machines::store::{Condition, Expected};

use super::*;
use crate::{Mutation, Precondition};

/// Numbers that are as long as numbers get.
fn draw() -> u64 {
    u64::MAX
}

fn prepared(change: &Change) -> Split<'_> {
    Split::new(change, None, draw).unwrap()
}

fn bytes(length: usize) -> Vec<u8> {
    vec![b'v'; length]
}

/// The change that the store sees once the uploads have arrived.
fn understood(prepared: &Split<'_>) -> (Vec<(Vec<u8>, Precondition)>, Vec<Mutation>) {
    let command: Command<'_> = postcard::from_bytes(&prepared.command).unwrap();
    let Command::Change { conditions, operations } = command else { panic!("{command:?}") };
    let conditions = conditions.iter().map(|Condition { key, is }| {
        let is = match is {
            Expected::Absent => Precondition::Absent,
            Expected::Present => Precondition::Present,
            Expected::Version(version) => Precondition::Version(version),
            Expected::Value(value) => Precondition::Value(value.to_vec()),
            other => panic!("{other:?}"),
        };
        (key.to_vec(), is)
    });
    let mut uploads: Vec<&Upload<'_>> = prepared.uploads.iter().collect();
    let operations = operations.iter().map(|operation| match operation {
        Operation::Delete { key } => Mutation::Delete { key: key.to_vec() },
        Operation::Set { key, value: Value::Whole(value), life } => {
            Mutation::Set { key: key.to_vec(), value: value.to_vec(), life }
        }
        Operation::Set { key, value: Value::Pieces { length, .. }, life } => {
            // All have the same number here, so only their contents distinguish them.
            let is_this = |upload: &&Upload<'_>| {
                upload.value.len() == length as usize && upload.value.starts_with(&key[..1])
            };
            let place = uploads.iter().position(is_this).unwrap();
            Mutation::Set { key: key.to_vec(), value: uploads.remove(place).value.to_vec(), life }
        }
        other => panic!("{other:?}"),
    });
    (conditions.collect(), operations.collect())
}

proptest! {
    #![proptest_config(crate::seeded(256))]

    #[test]
    fn a_change_fits_a_datagram_and_means_the_same_or_is_refused(
        conditions in vec((0_usize..300, 0_usize..4), 0..8),
        operations in vec((1_usize..300, 0_usize..3000, any::<bool>()), 0..8),
    ) {
        let mut change = Change::new().if_present("a");
        for (length, kind) in conditions {
            change = match kind {
                0 => change.if_absent(bytes(length)),
                1 => change.if_present(bytes(length)),
                2 => change.if_version(bytes(length), 1 << length.min(63)),
                _ => change.if_value("k", bytes(length)),
            };
        }
        for (place, (key, value, is_set)) in operations.into_iter().enumerate() {
            // Each has bytes of its own.
            let byte = u8::try_from(place).unwrap();
            let key = vec![byte; key];
            let value = vec![byte; value];
            change = if is_set { change.set(key, value) } else { change.delete(key) };
        }
        match Split::new(&change, None, draw) {
            Some(prepared) => {
                prop_assert!(prepared.command.len() <= SHORT_COMMAND_BYTES, "{}", prepared.command.len());
                prop_assert_eq!(understood(&prepared), (change.conditions, change.operations));
            }
            None => {
                let whole = crate::direct::encode_change(&change, None).unwrap();
                prop_assert!(whole.len() + 2 > SHORT_COMMAND_BYTES);
            }
        }
    }
}

#[test]
fn the_pieces_of_a_value_are_the_value() {
    let value: Vec<u8> = (0..=255).cycle().take(2 * MAX_PIECE_BYTES + 1).collect();
    let change = Change::new().set("a", value.clone()).set("b", "short");
    let prepared = prepared(&change);
    assert_eq!(prepared.uploads.len(), 1, "a short value stays where it is");
    let mut whole: Vec<u8> = Vec::new();
    for (piece, _) in prepared.uploads[0].pieces() {
        assert!(encode(&piece).len() <= SHORT_COMMAND_BYTES);
        let Command::Piece { offset, bytes, .. } = piece else { panic!("{piece:?}") };
        assert_eq!(offset as usize, whole.len());
        whole.extend(bytes);
    }
    assert_eq!(whole, value);
}

#[test]
fn a_change_with_long_conditions_or_too_many_long_values_cannot_be_split() {
    let sets = |count| (0..count).fold(Change::new(), |change, _| change.set("a", bytes(2000)));
    assert_eq!(prepared(&sets(MAX_UPLOADS)).uploads.len(), MAX_UPLOADS);
    for change in [
        sets(MAX_UPLOADS + 1),
        Change::new().if_value("b", bytes(2000)).set("b", "1"),
        Change::new().delete(bytes(500)).set(bytes(512), "1").delete(bytes(100)),
    ] {
        assert!(Split::new(&change, None, draw).is_none());
    }
}
