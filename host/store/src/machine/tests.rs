mod change;
mod costs;
mod first_level;
mod histories;
mod hostile;
mod limits;
mod model;

use coracle::{Full, Index, Moment, Sink, StateMachine, Time};
use coracle_machines::{
    Number,
    store::{Answer, Capacity, Command, Cursor, Query, Response},
};
use serde::Serialize;

use super::{Key, STANDARD_CAPACITY, Store};

/// A sink without an end.
#[derive(Default)]
struct Bytes(Vec<u8>);

impl Sink for Bytes {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

fn snapshot<M: StateMachine>(machine: &M) -> Vec<u8> {
    let mut sink = Bytes::default();
    machine.snapshot(&mut sink).unwrap();
    sink.0
}

fn encoded<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).unwrap()
}

fn new() -> Store {
    Store::new(Number::ZERO, STANDARD_CAPACITY)
}

/// One with room for a million keys, in which the first entry of level 2 was applied.
fn roomy() -> Store {
    let capacity = Capacity { keys: 1_000_000, bytes: 1 << 30 };
    let mut store = Store::new(Number::ZERO, capacity);
    advance(&mut store, 1, 0);
    assert_eq!(apply(&mut store, &model::Command::Limit(capacity)), Response::Done);
    store
}

/// An entry of level 2 comes.
fn advance(store: &mut Store, index: u64, time: u64) {
    store.advance(Moment { index: Index(index), time: Time(time), level: 2 });
}

/// Applies a command as a log has it.
fn apply(store: &mut Store, command: &model::Command) -> Response {
    store.apply(postcard::from_bytes(&change::encode(command)).unwrap())
}

/// A survivor without a disk keeps its process, and the changes that it remembers.
#[test]
fn a_watch_that_has_seen_lost_changes_does_not_resume_after_a_recovery() {
    let (mut store, distant) = (roomy(), 1 << 41);
    for index in [2, distant] {
        advance(&mut store, index, 0);
        store.apply(Command::Set { key: b"a", value: b"" });
    }
    let since = |version| {
        let from = Cursor { version, skip: 0 };
        match store.query(&Query::Changes { key: Key::default(), is_prefix: true, from }) {
            Answer::Changes { changes, .. } => Ok(changes.len()),
            Answer::Forgotten { from } => Err(from),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!([2, 3, 4, distant].map(since), [Ok(2), Ok(1), Err(distant), Ok(1)]);
}

#[test]
fn only_a_write_near_the_capacity_of_level_1_asks_for_level_2() {
    let set = Command::Set { key: b"new", value: b"" };
    for (keys, wanted) in [(1 << 20, 2), (STANDARD_CAPACITY.keys, 1)] {
        let mut store = Store::new(Number::ZERO, Capacity { keys, ..STANDARD_CAPACITY });
        for number in 0..65_000_u32 {
            store.apply(Command::Set { key: &number.to_le_bytes(), value: b"" });
            if number == 60_000 {
                assert!(store.admits(&set));
            }
        }
        assert_eq!(store.wanted_level(), 1, "upgrading alone raises no level");
        assert!(store.admits(&set));
        assert_eq!(store.wanted_level(), wanted);
    }
}
