//! Every limit, when it is reached.

use coracle::{StateMachine, Time};
use coracle_machines::{
    Refusal,
    store::{self, Answer, Cursor, Piece, Query, Response},
};

use super::{
    Store, advance, apply,
    model::{Command, Life, Operation, Value},
    new, roomy, snapshot,
};
use crate::machine::Key;

const FULL_LEASE: u32 = 4096;

fn refused(refusal: Refusal) -> Response {
    Response::Refused(refusal)
}

fn set(key: impl AsRef<[u8]>, life: Life) -> Operation {
    Operation::Set(key.as_ref().to_vec(), Value::Whole(Vec::new()), life)
}

fn change(store: &mut Store, operations: impl IntoIterator<Item = Operation>) -> Response {
    apply(store, &Command::Change(Vec::new(), operations.into_iter().collect()))
}

/// Begins a lease with as many keys as it may have, by the entries from here on.
fn fill_lease(store: &mut Store, index: u64) {
    advance(store, index, 0);
    assert_eq!(apply(store, &Command::Lease(3000)), Response::Done);
    for first in (0..FULL_LEASE).step_by(64) {
        let keys =
            (first..first + 64).map(|key| [index.to_be_bytes(), u64::from(key).to_be_bytes()]);
        let sets = keys.map(|key| set(key.as_flattened(), Life::Lease(index)));
        assert_eq!(change(store, sets), Response::Done);
    }
}

/// The keys and fates of a page of changes, or the version from which on they are remembered.
fn changes(store: &Store, version: u64, skip: u32) -> Result<usize, u64> {
    let from = Cursor { version, skip };
    match store.query(&Query::Changes { key: Key::default(), is_prefix: true, from }) {
        Answer::Changes { changes, .. } => Ok(changes.len()),
        Answer::Forgotten { from } => Err(from),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_lease_has_4096_keys_and_may_set_them_again() {
    let mut store = new();
    fill_lease(&mut store, 5);
    assert_eq!(
        change(&mut store, [set("more", Life::Lease(5))]),
        refused(Refusal::TooManyLeaseKeys)
    );
    let again = [5_u64.to_be_bytes(), 9_u64.to_be_bytes()];
    let again = again.as_flattened();
    assert_eq!(change(&mut store, [set(again, Life::Lease(5))]), Response::Done);
    // A key that lives on makes room for another one.
    let moved = [set(again, Life::Forever), set("more", Life::Lease(5))];
    assert_eq!(change(&mut store, moved), Response::Done);
    let mut restored = new();
    restored.restore(&mut snapshot(&store).as_slice()).unwrap();
    assert_eq!(apply(&mut store, &Command::Release(5)), Response::Deleted(true));
    assert_eq!(store.len(), 1);
    advance(&mut restored, 6, 0);
    assert_eq!(apply(&mut restored, &Command::Release(5)), Response::Deleted(true));
    assert!(snapshot(&restored) == snapshot(&store));
}

#[test]
fn there_are_65536_leases() {
    let mut store = new();
    for index in 1..=65_536 {
        advance(&mut store, index, 0);
        assert_eq!(apply(&mut store, &Command::Lease(3000)), Response::Done);
    }
    advance(&mut store, 65_537, 0);
    assert_eq!(apply(&mut store, &Command::Lease(3000)), refused(Refusal::TooManyLeases));
    assert_eq!(apply(&mut store, &Command::Release(7)), Response::Deleted(true));
    assert_eq!(apply(&mut store, &Command::Lease(3000)), Response::Done);
    let errand = store.errand(Time(3000));
    let Some(store::Command::End { leases }) = errand else { panic!("{errand:?}") };
    assert_eq!(leases.iter().count(), 64);
}

#[test]
fn leases_with_many_keys_are_ended_one_by_one() {
    let mut store = new();
    for index in 1..=3 {
        fill_lease(&mut store, index);
    }
    for left in (0..3).rev() {
        let errand = store.errand(Time(3000)).map(|errand| super::encoded(&errand)).unwrap();
        assert_eq!(store.apply(postcard::from_bytes(&errand).unwrap()), Response::Done);
        assert_eq!(store.len(), left * 4096);
    }
    assert_eq!(store.errand(Time(3000)), None);
}

#[test]
fn a_key_ends_a_hundredth_and_a_millisecond_late() {
    let mut store = new();
    advance(&mut store, 1, 10);
    assert_eq!(change(&mut store, [set("key", Life::Span(1000))]), Response::Done);
    for (index, time, keys) in [(2, 1020, 1), (3, 1021, 0)] {
        let errand = store.errand(Time(time)).map(|errand| super::encoded(&errand));
        assert_eq!(errand.is_some(), keys == 0);
        advance(&mut store, index, time);
        assert_eq!(store.len(), keys);
    }
}

#[test]
fn an_entry_ends_256_keys_the_earliest_first() {
    let mut store = new();
    advance(&mut store, 1, 0);
    // None of them begins with zero, or it would be hidden.
    let key = |number: u16| (256 + number).to_be_bytes();
    for number in (0..300).rev() {
        // Two of them end at each time.
        let life = Life::Span(u64::from(number / 2));
        assert_eq!(change(&mut store, [set(key(number), life)]), Response::Done);
    }
    let mut watched = Vec::new();
    for (index, left) in [(2, 44), (3, 0)] {
        advance(&mut store, index, 10_000);
        assert_eq!(store.len(), left);
    }
    let mut from = Cursor { version: 2, skip: 0 };
    loop {
        let query = Query::Changes { key: Key::default(), is_prefix: true, from };
        let Answer::Changes { next, has_more, changes } = store.query(&query) else { panic!() };
        watched.extend(changes.iter().map(|change| change.key.to_vec()));
        from = next;
        if !has_more {
            break;
        }
    }
    assert!(watched.iter().map(Vec::as_slice).eq((0..300).map(key).collect::<Vec<_>>().iter()));
}

#[test]
fn a_value_of_1_mib_comes_and_goes_in_pieces() {
    let mut store = new();
    advance(&mut store, 1, 0);
    let value: Vec<u8> =
        (0..1_u32 << 20).map(|number| number.to_le_bytes()[usize::from(number % 3 == 0)]).collect();
    for (piece, bytes) in (0..).zip(value.chunks(960)) {
        let command = Command::Piece(9, piece * 960, bytes.to_vec());
        assert_eq!(apply(&mut store, &command), Response::Done);
    }
    let more = Command::Piece(9, 1 << 20, vec![0]);
    assert_eq!(apply(&mut store, &more), refused(Refusal::ValueTooLong));
    let mut restored = new();
    restored.restore(&mut snapshot(&store).as_slice()).unwrap();
    advance(&mut restored, 1, 0);
    let set = |length| Operation::Set(b"key".to_vec(), Value::Pieces(9, length), Life::Forever);
    for mut store in [store, restored] {
        assert_eq!(change(&mut store, [set((1 << 20) + 1)]), refused(Refusal::ValueTooLong));
        assert_eq!(change(&mut store, [set((1 << 20) - 1)]), refused(Refusal::MissingPieces));
        assert_eq!(change(&mut store, [set(1 << 20)]), Response::Done);
        assert_eq!(change(&mut store, [set(1 << 20)]), refused(Refusal::MissingPieces));
        let mut read = Vec::<u8>::new();
        while read.len() < value.len() {
            let offset = u32::try_from(read.len()).unwrap();
            let query = Query::Read { key: Key::new(b"key").unwrap(), offset, version: 0 };
            let Answer::Piece(Some(Piece { bytes, .. })) = store.query(&query) else { panic!() };
            read.extend(bytes);
        }
        assert!(read == value);
    }
}

#[test]
fn the_upload_that_has_waited_longest_makes_room_for_the_seventeenth() {
    let mut store = new();
    for (index, upload) in (1..).zip((0..16).chain([0])) {
        advance(&mut store, index, index);
        assert_eq!(apply(&mut store, &Command::Piece(upload, 0, vec![1])), Response::Done);
    }
    advance(&mut store, 18, 18);
    assert_eq!(apply(&mut store, &Command::Piece(16, 0, vec![1])), Response::Done);
    let next = |upload| Command::Piece(upload, 1, vec![1]);
    assert_eq!(apply(&mut store, &next(1)), refused(Refusal::MissingPieces));
    assert_eq!(apply(&mut store, &next(0)), Response::Done);
    // The last piece of upload 2 came at 3.
    advance(&mut store, 19, 60_002);
    assert_eq!(apply(&mut store, &next(3)), Response::Done);
    advance(&mut store, 20, 60_003);
    assert_eq!(apply(&mut store, &next(2)), refused(Refusal::MissingPieces));
    assert_eq!(apply(&mut store, &next(4)), Response::Done);
}

#[test]
fn the_last_65536_changes_are_remembered() {
    let mut store = new();
    for index in 1..=65_536 {
        advance(&mut store, index, 0);
        apply(&mut store, &Command::Set(b"key".to_vec(), Vec::new()));
    }
    assert_eq!(changes(&store, 1, 0), Ok(32));
    advance(&mut store, 65_537, 0);
    apply(&mut store, &Command::Set(b"key".to_vec(), Vec::new()));
    assert_eq!(changes(&store, 1, 0), Err(2));
    assert_eq!(changes(&store, 2, 0), Ok(32));
}

#[test]
fn changes_are_remembered_up_to_16_mib() {
    let mut store = new();
    let value = vec![0; (1 << 20) - 1];
    for index in 1..=17 {
        advance(&mut store, index, 0);
        apply(&mut store, &Command::Set(b"k".to_vec(), value.clone()));
        assert_eq!(
            changes(&store, 1, 0),
            if index < 17 { Ok(usize::try_from(index).unwrap()) } else { Err(2) }
        );
    }
    // The value of an earlier version goes with its change.
    let read =
        |version| store.query(&Query::Read { key: Key::new(b"k").unwrap(), offset: 0, version });
    assert_eq!(read(1), Answer::Piece(None));
    assert!(matches!(read(2), Answer::Piece(Some(Piece { version: 2, .. }))));
}

#[test]
fn an_entry_that_sets_more_than_is_remembered_is_forgotten_as_a_whole() {
    let mut store = roomy();
    advance(&mut store, 18, 0);
    for key in 1..=17 {
        apply(&mut store, &Command::Set(vec![key], vec![0; 1 << 20]));
    }
    assert_eq!(changes(&store, 18, 0), Err(19));
    assert_eq!(changes(&store, 19, 0), Ok(0));
    advance(&mut store, 19, 0);
    apply(&mut store, &Command::Set(b"key".to_vec(), Vec::new()));
    assert_eq!(changes(&store, 19, 0), Ok(1));
}

fn transact(store: &mut Store, operations: impl IntoIterator<Item = Operation>) -> Response {
    advance(store, store.version() + 1, 0);
    apply(store, &Command::Transaction(Vec::new(), operations.into_iter().collect()))
}

#[test]
fn a_transaction_whose_prefixes_match_too_many_keys_changes_nothing() {
    let sets = (0..store::MAX_DELETIONS).map(|it| set(format!("a/{it}"), Life::Forever));
    let delete = |prefix: &str| Operation::DeletePrefix(prefix.into());
    let mut store = roomy();
    assert_eq!(transact(&mut store, sets.chain([set("b", Life::Forever)])), Response::Done);
    let (keys, bytes, history) = (store.len(), store.used_bytes(), store.history().end());
    for operations in [
        vec![delete("")],
        vec![delete("b"), delete("a/")],
        vec![set("a/new", Life::Forever), delete("a/")],
    ] {
        assert_eq!(transact(&mut store, operations), refused(Refusal::TooManyDeletions));
        assert_eq!(
            (store.len(), store.used_bytes(), store.history().end()),
            (keys, bytes, history)
        );
    }
    assert_eq!(transact(&mut store, [delete("a/")]), Response::DeletedKeys(32_768));
}

#[test]
fn watchers_see_every_key_that_a_transaction_deletes_from_a_full_store() {
    let key = |number: u32| format!("k/{number:06}").into_bytes();
    let sets = |from, to| (from..to).map(move |number| set(key(number), Life::Forever));
    let mut store = roomy();
    apply(&mut store, &Command::Limit(store::Capacity { keys: 70_001, bytes: 1 << 30 }));
    let other = || set("other", Life::Forever);
    assert_eq!(transact(&mut store, sets(0, 70_000).chain([other()])), Response::Done);
    assert_eq!(transact(&mut store, sets(70_000, 70_001)), refused(Refusal::TooManyKeys));
    // The cursor of a watcher that has waited since before some unrelated changes.
    let mut from = Cursor { version: store.version() + 1, skip: 0 };
    assert_eq!(transact(&mut store, [other()]), Response::Done);
    let prefixes = ["k/00", "k/01", "k/02"].map(|it| Operation::DeletePrefix(it.into()));
    let others = (30_000..70_000).map(|number| Operation::Delete(key(number)));
    let deleted = transact(&mut store, prefixes.into_iter().chain(others));
    assert_eq!(deleted, Response::DeletedKeys(30_000));
    assert_eq!((store.len(), store.used_bytes()), (1, 9));
    assert_eq!(transact(&mut store, [other()]), Response::Done);
    let (mut expected, mut pages) = ((0..70_000).map(key), 0);
    loop {
        let query = Query::LongChanges { key: Key::new(b"k/").unwrap(), is_prefix: true, from };
        let Answer::LongChanges { next, has_more, changes } = store.query(&query) else { panic!() };
        for change in changes.items::<store::Changed<'_>>().map(Option::unwrap) {
            assert_eq!(
                (change.key, change.to),
                (&*expected.next().unwrap(), store::Became::Deleted)
            );
        }
        (from, pages) = (next, pages + 1);
        if !has_more {
            break;
        }
    }
    assert_eq!((expected.next(), pages), (None, 9));
    // Later changes displace it as they would any other.
    let version = store.version();
    for _ in 0..4 {
        assert_eq!(transact(&mut store, sets(0, 16_384)), Response::Done);
    }
    assert_eq!(changes(&store, version - 1, 0), Err(version + 1));
}

#[test]
fn a_long_page_has_256_kib_or_one_key() {
    let mut store = roomy();
    for (key, length) in (1..).zip([100 << 10, 100 << 10, 100 << 10, 1 << 20, 0]) {
        apply(&mut store, &Command::Set(vec![key], vec![0; length]));
    }
    for (after, count) in [(0, 2), (2, 1), (3, 1), (4, 1)] {
        let (prefix, after) = (Key::default(), Key::new(&[after]));
        let query = Query::LongList { prefix, after, most: 9, has_long_values: true };
        let Answer::LongKeys { keys, .. } = store.query(&query) else { panic!() };
        assert_eq!(keys.items::<store::Listed<'_>>().count(), count);
    }
}

#[test]
fn only_a_lock_has_a_lease_of_a_second() {
    let mut store = new();
    store.advance(coracle::Moment { index: coracle::Index(1), time: Time(0), level: 3 });
    for short in [store::Command::Lease { span: 2999 }, store::Command::LockLease { span: 999 }] {
        assert_eq!(store.apply(short), refused(Refusal::SpanTooShort));
    }
    assert_eq!(store.apply(store::Command::LockLease { span: 1000 }), Response::Done);
    new().restore(&mut snapshot(&store).as_slice()).unwrap();
}
