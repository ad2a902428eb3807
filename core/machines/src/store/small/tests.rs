use coracle::{BadSnapshot, Full, Index, Moment, StateMachine, Ticks, Time};
use heapless::Vec;

use super::SmallStore;
use crate::{
    Number, Refusal,
    store::{
        Answer, Capacity, Command, Cursor, LeaseId, List, MIN_LEASE, Operation, Query, Response,
    },
};

type Store = SmallStore<64, 4>;

/// The capacity of a `Store`.
const ROOM: Capacity = Capacity { keys: 4, bytes: 64 };

fn store(capacity: Capacity) -> Store {
    Store::new(Number::ZERO, capacity, Ticks(1))
}

/// Applies a command of level 2 at this entry.
fn apply(store: &mut Store, index: u64, command: Command<'_>) -> Response {
    store.advance(Moment { index: Index(index), time: Time(index), level: 2 });
    store.apply(command)
}

fn set<'a>(key: &'a [u8], value: &'a [u8]) -> Command<'a> {
    Command::Set { key, value }
}

fn snapshot(store: &Store) -> Result<Vec<u8, 1024>, Full> {
    let mut bytes = Vec::new();
    store.snapshot(&mut bytes).map(|()| bytes)
}

#[test]
fn refuses_what_the_common_capacity_refuses() {
    let mut store = store(ROOM);
    for (index, key) in (1..).zip([b"a", b"b", b"c", b"d"]) {
        assert_eq!(apply(&mut store, index, set(key, b"")), Response::Done);
    }
    assert_eq!(apply(&mut store, 5, set(b"e", b"")), Response::Refused(Refusal::TooManyKeys));
    assert_eq!(apply(&mut store, 6, set(b"a", &[0; 44])), Response::Done);
    assert_eq!(apply(&mut store, 7, set(b"a", &[0; 45])), Response::Refused(Refusal::OutOfSpace));
    assert!(!store.has_stopped());
}

#[test]
fn stops_where_others_have_room_that_it_has_not() {
    let mut store = store(ROOM);
    assert_eq!(apply(&mut store, 1, set(b"a", b"1")), Response::Done);
    let more = Capacity { keys: 5, bytes: 65 };
    assert_eq!(apply(&mut store, 2, Command::Limit(more)), Response::Done);
    assert_eq!(apply(&mut store, 3, set(b"a", &[0; 59])), Response::Done);
    assert!(!store.has_stopped(), "it goes on as long as it has room");
    apply(&mut store, 4, set(b"a", &[0; 60]));
    assert!(store.has_stopped());
    assert_eq!(snapshot(&store), Err(Full));
}

#[test]
fn stops_where_a_value_comes_in_pieces() {
    let mut store = store(ROOM);
    apply(&mut store, 1, Command::Piece { upload: 7, offset: 0, bytes: b"1" });
    assert!(store.has_stopped());
    assert_eq!(Store::level_of(&Command::Piece { upload: 7, offset: 0, bytes: b"1" }), None);
}

#[test]
fn does_not_stop_for_a_change_that_all_refuse() {
    let mut store = store(Capacity { keys: 5, bytes: 1000 });
    let sets = [
        (&[0; 100][..], crate::store::Life::Forever),
        (b"", crate::store::Life::Lease(LeaseId(9))),
    ];
    let sets = sets.map(|(value, life)| Operation::Set {
        key: b"a",
        value: crate::store::Value::Whole(value),
        life,
    });
    let mut space = [0; 200];
    let operations = List::write(sets, &mut space).unwrap();
    let change = Command::Change { conditions: List::EMPTY, operations };
    assert_eq!(apply(&mut store, 1, change), Response::Refused(Refusal::NoSuchLease));
    assert!(!store.has_stopped() && store.is_empty());
}

#[test]
fn has_as_many_leases_as_keys() {
    let mut store = store(ROOM);
    let lease = Command::Lease { span: MIN_LEASE };
    (1..=4).for_each(|index| assert_eq!(apply(&mut store, index, lease), Response::Done));
    assert_eq!(apply(&mut store, 5, lease), Response::Refused(Refusal::TooManyLeases));
    assert_eq!(apply(&mut store, 6, Command::Release(LeaseId(2))), Response::Deleted(true));
    assert_eq!(apply(&mut store, 7, lease), Response::Done);
}

#[test]
fn takes_no_snapshot_for_which_it_has_no_room() {
    let mut large = SmallStore::<65, 5>::new(Number::ZERO, ROOM, Ticks(1));
    let mut small = store(ROOM);
    let mut bytes = Vec::<u8, 1024>::new();
    large.advance(Moment { index: Index(1), time: Time(0), level: 2 });
    large.apply(Command::Limit(Capacity { keys: 5, bytes: 65 }));
    for (key, expected) in
        [(b"a", Ok(())), (b"b", Ok(())), (b"c", Ok(())), (b"d", Ok(())), (b"e", Err(BadSnapshot))]
    {
        assert_eq!(large.apply(set(key, b"")), Response::Done);
        bytes.clear();
        large.snapshot(&mut bytes).unwrap();
        assert_eq!(small.restore(&mut &*bytes), expected);
    }
    assert_eq!(snapshot(&small), snapshot(&store(ROOM)), "the initial state");
}

#[test]
fn says_that_nothing_has_changed_since() {
    let mut store = store(ROOM);
    let since = |version| Query::Changes {
        key: crate::Key::new(),
        is_prefix: true,
        from: Cursor { version, skip: 0 },
    };
    assert_eq!(store.query(&since(1)), Answer::Forgotten { from: 0 });
    apply(&mut store, 5, set(b"a", b""));
    apply(&mut store, 6, Command::Sum(1, 1));
    assert_eq!(store.query(&since(5)), Answer::Forgotten { from: 6 });
    let next = Cursor { version: 7, skip: 0 };
    let none = Answer::Changes { next, has_more: false, changes: Vec::new() };
    assert_eq!(store.query(&since(6)), none);
    assert_eq!(store.query(&since(7)), none);
}

/// The table for clients in docs/embed/c.md.
#[test]
fn the_manual_for_c_shows_the_right_bytes() {
    extern crate std;
    use std::{format, string::String};

    fn hex(value: &impl serde::Serialize) -> String {
        let mut space = [0; 32];
        let bytes = postcard::to_slice(value, &mut space).unwrap();
        format!(
            "`{}`",
            bytes.iter().map(|it| format!("{it:02x}")).collect::<std::vec::Vec<_>>().join(" ")
        )
    }
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/embed/c.md");
    let page = std::fs::read_to_string(page).unwrap();
    let mut store = store(ROOM);
    let (set, delete) = (set(b"lamp", b"on"), Command::Delete { key: b"lamp" });
    let get = Query::Get(crate::Key::from_slice(b"lamp").unwrap());
    let rows = [
        format!("{} | {} |", hex(&set), hex(&store.apply(set))),
        format!("{} | {}, or", hex(&get), hex(&store.query(&get))),
        format!(
            "{} | {}, or {}",
            hex(&delete),
            hex(&store.apply(delete)),
            hex(&store.apply(delete))
        ),
        format!(", or {} if it is not set", hex(&store.query(&get))),
    ];
    rows.iter().for_each(|row| assert!(page.contains(row), "{row}"));
    assert!(hex(&Response::Refused(Refusal::OutOfSpace)).starts_with("`03"));
}
