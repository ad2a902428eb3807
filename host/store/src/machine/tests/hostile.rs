//! Bytes from anywhere: they are refused, or they are what they say.

use coracle::{Index, Moment, StateMachine, Time};
use coracle_machines::store::{self, Cursor, LeaseId, Query, Response};
use proptest::prelude::*;

use super::{
    Store, advance, apply, change, encoded,
    histories::command,
    model::{Command, Life, Operation, Value},
    new, snapshot,
};
use crate::machine::Key;

/// A store in which nothing is as it was at first.
fn lived() -> Store {
    let mut store = new();
    let set = |key: &str, life| {
        let value = Value::Whole(b"value".to_vec());
        Operation::Set(key.as_bytes().to_vec(), value, life)
    };
    apply(&mut store, &Command::Set(b"a".to_vec(), b"1".to_vec()));
    advance(&mut store, 3, 10);
    apply(&mut store, &Command::Lease(3000));
    let operations =
        vec![set("b", Life::Lease(3)), set("c", Life::Span(500)), set("d", Life::Forever)];
    assert_eq!(apply(&mut store, &Command::Change(vec![], operations)), Response::Done);
    advance(&mut store, 4, 20);
    apply(&mut store, &Command::Lease(5000));
    apply(&mut store, &Command::Piece(1, 0, b"piece".to_vec()));
    apply(&mut store, &Command::Piece(2, 0, b"other".to_vec()));
    store
}

/// Snapshots of levels 2 and 3. In the second, all leases but one have a limit.
fn snapshots() -> [Vec<u8>; 2] {
    let mut store = lived();
    store.advance(Moment { index: Index(5), time: Time(30), level: 3 });
    store.apply(store::Command::Doubt);
    store.apply(store::Command::LockLease { span: 4000 });
    [snapshot(&lived()), snapshot(&store)]
}

fn is_initial(store: &Store) -> bool {
    snapshot(store) == snapshot(&new()) && store.used_bytes() == 0
}

#[test]
fn a_cut_snapshot_leaves_the_initial_state() {
    for bytes in snapshots() {
        for length in 0..bytes.len() {
            let mut store = lived();
            assert!(store.restore(&mut &bytes[..length]).is_err(), "{length}");
            assert!(is_initial(&store), "{length}");
        }
    }
}

#[test]
fn bytes_behind_a_snapshot_are_refused() {
    let mut bytes = snapshot(&lived());
    bytes.push(0);
    let mut store = lived();
    assert!(store.restore(&mut bytes.as_slice()).is_err());
    assert!(is_initial(&store));
}

#[test]
fn a_changed_byte_gives_the_state_that_it_says_or_the_initial_one() {
    snapshots().iter().for_each(|bytes| change_each_byte(bytes));
}

fn change_each_byte(bytes: &[u8]) {
    let mut taken = 0;
    for place in 0..bytes.len() {
        for change in (0..8).map(|bit| 1 << bit).chain([0xff]) {
            let mut changed = bytes.to_vec();
            changed[place] ^= change;
            let mut store = lived();
            if store.restore(&mut changed.as_slice()).is_err() {
                assert!(is_initial(&store), "{place}");
                continue;
            }
            taken += 1;
            assert_eq!(snapshot(&store), changed, "{place}");
            // Whatever times and numbers it has, it works.
            advance(&mut store, 5, 30_000);
            apply(&mut store, &Command::Release(3));
            apply(&mut store, &Command::Set(b"b".to_vec(), vec![]));
            snapshot(&store);
        }
    }
    assert!(taken > bytes.len());
}

#[test]
fn clients_may_not_ask_for_what_leaders_propose() {
    for (command, level) in [
        (Command::Change(vec![], vec![]), Some(2)),
        (Command::Transaction(vec![], vec![]), Some(3)),
        (Command::Lease(3000), Some(2)),
        (Command::Release(1), Some(2)),
        (Command::Piece(1, 0, vec![]), Some(2)),
        (Command::End(vec![1]), None),
        (Command::Limit(crate::STANDARD_CAPACITY), None),
    ] {
        let bytes = change::encode(&command);
        assert_eq!(Store::level_of(&postcard::from_bytes(&bytes).unwrap()), level, "{command:?}");
    }
}

/// Members of level 2 would stop at them.
#[test]
fn a_change_has_neither_deletions_by_prefix_nor_more_than_64_operations() {
    let tag = change::encode(&Command::Change(vec![], vec![]))[0];
    let delete = Operation::Delete(vec![1]);
    for (operations, is_change) in [
        (vec![delete.clone(); 64], true),
        (vec![delete.clone(); 65], false),
        (vec![delete, Operation::DeletePrefix(vec![1])], false),
    ] {
        let mut bytes = change::encode(&Command::Transaction(vec![], operations));
        assert!(postcard::from_bytes::<store::Command<'_>>(&bytes).is_ok());
        bytes[0] = tag;
        assert_eq!(postcard::from_bytes::<store::Command<'_>>(&bytes).is_ok(), is_change);
    }
}

fn query() -> impl Strategy<Value = Query<Key>> {
    let key = || prop::collection::vec(any::<u8>(), 0..4).prop_map(|key| Key::new(&key).unwrap());
    prop_oneof![
        (key(), any::<u32>(), 0..9_u64).prop_map(|(key, offset, version)| Query::Read {
            key,
            offset,
            version
        }),
        (key(), prop::option::of(key())).prop_map(|(prefix, after)| Query::List { prefix, after }),
        (key(), any::<bool>(), 0..9_u64, any::<u32>()).prop_map(
            |(key, is_prefix, version, skip)| {
                Query::Changes { key, is_prefix, from: Cursor { version, skip } }
            }
        ),
        (key(), 0..9_u64).prop_map(|(key, version)| Query::LongRead { key, version }),
        (key(), prop::option::of(key()), any::<u32>()).prop_map(|(prefix, after, most)| {
            Query::LongList { prefix, after, most, has_long_values: true }
        }),
        (key(), 0..9_u64, any::<u32>()).prop_map(|(key, version, skip)| {
            Query::LongChanges { key, is_prefix: true, from: Cursor { version, skip } }
        }),
        any::<u64>().prop_map(|lease| Query::Renew(LeaseId(lease))),
    ]
}

proptest! {
    #![proptest_config(crate::seeded(1500))]

    #[test]
    fn a_changed_command_or_query_is_refused_or_taken_and_never_fails(
        command in command(),
        query in query(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
    ) {
        let mut store = lived();
        let (mut command, mut query) = (change::encode(&command), encoded(&query));
        for (place, byte) in changes {
            *place.get_mut(&mut command) = byte;
            *place.get_mut(&mut query) = byte;
        }
        if let Ok(command) = postcard::from_bytes(&command) {
            let before = snapshot(&store);
            advance(&mut store, 5, 20);
            if let Response::Refused(_) | Response::Unmet { .. } = store.apply(command) {
                prop_assert_eq!(snapshot(&store), before);
            }
            let mut restored = new();
            let bytes = snapshot(&store);
            restored.restore(&mut bytes.as_slice()).unwrap();
            prop_assert_eq!(snapshot(&restored), bytes);
        }
        if let Ok(query) = postcard::from_bytes::<Query<Key>>(&query) {
            prop_assert!(encoded(&store.query(&query)).len() <= 1060);
        }
    }
}
