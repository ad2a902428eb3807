//! The work depends on the keys touched, not on the size of the store.

use coracle::{Full, Sink, StateMachine, Time};
use coracle_disk::Later;
use coracle_machines::store::{Answer, Cursor, Query, Response};

use super::{
    Store, advance, apply,
    model::{Command, Life, Operation, Value},
    roomy, snapshot,
};
use crate::machine::{Key, steps::during};

fn key(number: u64) -> Vec<u8> {
    format!("directory {:03}/{number:06}", number % 1000).into_bytes()
}

/// A store with this many keys, each with a time of its own, all in one entry each.
fn filled(keys: u64) -> Store {
    let mut store = roomy();
    for number in 0..keys {
        advance(&mut store, number + 1, 0);
        let life = Life::Span(1_000_000 + number * 100);
        let set = Operation::Set(key(number), Value::Whole(vec![0; 8]), life);
        assert_eq!(apply(&mut store, &Command::Change(vec![], vec![set])), Response::Done);
    }
    store
}

fn work(store: &mut Store, keys: u64) -> [u64; 6] {
    let (set, _) = during(|| apply(store, &Command::Set(key(7), vec![1])));
    let (delete, _) = during(|| apply(store, &Command::Delete(key(8))));
    let prefix = Key::new(b"directory 500/").unwrap();
    let (list, answer) = during(|| match store.query(&Query::List { prefix, after: None }) {
        Answer::Keys { keys, .. } => keys.len(),
        other => panic!("{other:?}"),
    });
    assert!(answer > 0);
    let since = Cursor { version: keys, skip: 0 };
    let changes = |prefix: &[u8], from| {
        let query = Query::Changes { key: Key::new(prefix).unwrap(), is_prefix: true, from };
        match store.query(&query) {
            Answer::Changes { changes, .. } => changes.len(),
            other => panic!("{other:?}"),
        }
    };
    // All changes lately, and the few ones of some keys since long ago.
    let (late, count) = during(|| changes(b"directory", since));
    assert_eq!(count, 3);
    let Answer::Forgotten { from } = store.query(&Query::Changes {
        key: Key::default(),
        is_prefix: true,
        from: Cursor::default(),
    }) else {
        panic!()
    };
    let (rare, count) = during(|| changes(&key(keys - 1), Cursor { version: from, skip: 0 }));
    assert_eq!(count, 1);
    // The first two keys end, and no other.
    let (end, ()) = during(|| advance(store, keys + 1, 1_010_000 + 150));
    assert_eq!(store.len() as u64, keys - 3);
    [set, delete, list, late, rare, end]
}

#[test]
fn a_hundred_times_as_many_keys_cost_a_few_steps_more() {
    let few = work(&mut filled(1000), 1000);
    let many = work(&mut filled(100_000), 100_000);
    for (few, many) in few.into_iter().zip(many) {
        // A search takes seven steps more, and a directory has a page of keys instead of one.
        assert!(few > 0 && many <= 4 * few + 40, "{few} {many}");
    }
}

#[test]
fn a_transaction_costs_in_proportion_to_its_operations_and_the_keys_that_it_deletes() {
    let cost = |count: u64| {
        let mut store = filled(1000);
        let operations = (0..count).flat_map(|number| {
            let key = format!("new/{number:06}").into_bytes();
            let set = Operation::Set(key.clone(), Value::Whole(vec![]), Life::Forever);
            let prefix = if number % 2 == 0 { key } else { b"none".to_vec() };
            [set, Operation::DeletePrefix(prefix)]
        });
        let transaction = Command::Transaction(vec![], operations.collect());
        let (steps, response) = during(|| apply(&mut store, &transaction));
        assert_eq!(response, Response::DeletedKeys(count / 2));
        steps
    };
    let (few, many) = (cost(200), cost(20_000));
    assert!(few > 0 && many <= 150 * few, "{few} {many}");
}

/// Defers all writes.
#[derive(Default)]
struct Deferring(Option<Later>);

impl Sink for Deferring {
    fn write(&mut self, _: &[u8]) -> Result<(), Full> {
        panic!("this could have been written later");
    }

    fn defer(&mut self, rest: &dyn std::any::Any) -> bool {
        self.0 = rest.downcast_ref::<Later>().cloned();
        self.0.is_some()
    }
}

#[test]
fn a_snapshot_that_is_written_later_is_that_of_its_moment() {
    let mut store = filled(1000);
    let before = snapshot(&store);
    let mut sink = Deferring::default();
    let (steps, taken) = during(|| store.snapshot(&mut sink));
    assert_eq!((steps, taken), (0, Ok(())));
    for number in (0..1000).step_by(3) {
        apply(&mut store, &Command::Delete(key(number)));
        apply(&mut store, &Command::Set(key(number + 1), vec![2; 20]));
    }
    apply(&mut store, &Command::Piece(1, 0, vec![3]));
    assert_eq!(store.errand(Time(0)), None);
    assert!(snapshot(&store) != before);
    let later = sink.0.unwrap();
    let written = std::thread::spawn(move || {
        let mut bytes = super::Bytes::default();
        later.write_to(&mut bytes).unwrap();
        bytes.0
    });
    assert!(written.join().unwrap() == before);
}
