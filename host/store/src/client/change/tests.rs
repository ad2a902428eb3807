use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

/// Numbers that are as long as numbers get.
fn draw() -> u64 {
    u64::MAX
}

fn prepared(change: &Change) -> Prepared<'_> {
    change.prepare(None, draw).unwrap()
}

fn bytes(length: usize) -> Vec<u8> {
    vec![b'v'; length]
}

/// What the store takes the change for, once the uploads are there.
fn understood(prepared: &Prepared<'_>) -> (Vec<(Vec<u8>, Is)>, Vec<Do>) {
    let command: Command<'_> = postcard::from_bytes(&prepared.command).unwrap();
    let Command::Change { conditions, operations } = command else { panic!("{command:?}") };
    let conditions = conditions.iter().map(|Condition { key, is }| {
        let is = match is {
            Expected::Absent => Is::Absent,
            Expected::Present => Is::Present,
            Expected::Version(version) => Is::Version(version),
            Expected::Value(value) => Is::Value(value.to_vec()),
            other => panic!("{other:?}"),
        };
        (key.to_vec(), is)
    });
    let mut uploads: Vec<&Upload<'_>> = prepared.uploads.iter().collect();
    let operations = operations.iter().map(|operation| match operation {
        Operation::Delete { key } => Do::Delete { key: key.to_vec() },
        Operation::Set { key, value: Value::Whole(value), life } => {
            Do::Set { key: key.to_vec(), value: value.to_vec(), life }
        }
        Operation::Set { key, value: Value::Pieces { length, .. }, life } => {
            // All have the same number here, so they are told apart by what they hold.
            let is_this = |upload: &&Upload<'_>| {
                upload.value.len() == length as usize && upload.value.starts_with(&key[..1])
            };
            let place = uploads.iter().position(is_this).unwrap();
            Do::Set { key: key.to_vec(), value: uploads.remove(place).value.to_vec(), life }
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
        match change.prepare(None, draw) {
            Ok(prepared) => {
                prop_assert!(prepared.command.len() <= COMMAND_BYTES, "{}", prepared.command.len());
                prop_assert_eq!(understood(&prepared), (change.conditions, change.operations));
            }
            Err(StoreError::TooLong { bytes, limit, .. }) => prop_assert!(bytes > limit),
            Err(other) => prop_assert!(false, "{}", other),
        }
    }
}

#[test]
fn what_every_member_knows_is_said_in_its_words() {
    let (key, value) = (bytes(64), bytes(960));
    let old = coracle_machines::Command::Set { key: &key, value: &value };
    let set = Change::new().set(key.clone(), value.clone());
    assert_eq!(prepared(&set).command, postcard::to_stdvec(&old).unwrap());
    assert_eq!(prepared(&set).command.len(), COMMAND_BYTES, "the longest that there was");
    let old = coracle_machines::Command::Delete { key: &key };
    let delete = Change::new().delete(key.clone());
    assert_eq!(prepared(&delete).command, postcard::to_stdvec(&old).unwrap());
    for new in [
        Change::new(),
        Change::new().set(bytes(65), ""),
        Change::new().set("a", bytes(961)),
        Change::new().set_for("a", "1", Duration::from_secs(1)),
        Change::new().set("a", "1").set("b", "2"),
        Change::new().if_absent("a").set("a", "1"),
    ] {
        assert!(prepared(&new).is_new, "{new:?}");
    }
}

#[test]
fn the_pieces_of_a_value_are_the_value() {
    let value: Vec<u8> = (0..=255).cycle().take(2 * MAX_PIECE_BYTES + 1).collect();
    let change = Change::new().set("a", value.clone()).set("b", "short");
    let prepared = prepared(&change);
    assert_eq!(prepared.uploads.len(), 1, "a short value stays where it is");
    let mut whole: Vec<u8> = Vec::new();
    for piece in prepared.uploads[0].pieces() {
        assert!(encode(&piece).len() <= COMMAND_BYTES);
        let Command::Piece { offset, bytes, .. } = piece else { panic!("{piece:?}") };
        assert_eq!(offset as usize, whole.len());
        whole.extend(bytes);
    }
    assert_eq!(whole, value);
}

#[test]
fn what_is_too_long_is_named() {
    let refused = |change: Change| change.prepare(None, draw).unwrap_err();
    let long = refused(Change::new().if_present("a").if_value("b", bytes(2000)).set("b", "1"));
    let StoreError::TooLong { part, bytes: all, limit: COMMAND_BYTES } = &long else {
        panic!("{long}")
    };
    assert_eq!(part, "condition 2 with 2005 bytes");
    assert!(*all > 2005, "{all}");
    let keys = refused(Change::new().delete(bytes(500)).set(bytes(512), "1").delete(bytes(100)));
    assert!(keys.to_string().contains("operation 2 with 5"), "{keys}");
    let key = refused(Change::new().set(bytes(513), "1"));
    assert_eq!(key, StoreError::Refused(Refusal::KeyTooLong));
    let value = refused(Change::new().set("a", bytes(MAX_VALUE_BYTES + 1)));
    assert_eq!(value, StoreError::Refused(Refusal::ValueTooLong));
    let many = (0..=MAX_OPERATIONS).fold(Change::new(), |change, _| change.delete("a"));
    assert_eq!(refused(many), StoreError::TooMany);
    let long = (0..=MAX_UPLOADS).fold(Change::new(), |change, _| change.set("a", bytes(2000)));
    assert_eq!(refused(long), StoreError::TooMany);
}

#[test]
fn a_span_is_never_shortened() {
    assert_eq!(milliseconds(Duration::from_nanos(1)), 1);
    assert_eq!(milliseconds(Duration::from_micros(1_000)), 1);
    assert_eq!(milliseconds(Duration::from_micros(1_001)), 2);
}
