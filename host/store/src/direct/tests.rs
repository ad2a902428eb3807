use coracle::{Index, Moment, StateMachine, Time};
use coracle_machines::Number;

use super::*;
use crate::{Cursor, STANDARD_CAPACITY, Store};

fn level(change: &Change) -> Option<u8> {
    postcard::from_bytes::<Command<'_>>(&encode_change(change, None).unwrap()).unwrap().level()
}

fn apply(store: &mut Store, command: &[u8]) -> Result<Applied, StoreError> {
    let index = Index(store.version() + 1);
    store.advance(Moment { index, time: Time(0), level: 3 });
    let response = store.apply(postcard::from_bytes(command).unwrap());
    applied(EntryId { index, ..EntryId::default() }, response)
}

fn commit(store: &mut Store, change: &Change) -> Result<Applied, StoreError> {
    apply(store, &encode_change(change, None)?)
}

fn store() -> Store {
    Store::new(Number::ZERO, STANDARD_CAPACITY)
}

fn sets(count: usize) -> Change {
    (0..count).fold(Change::new(), |change, number| change.set(format!("k/{number:05}"), [7; 40]))
}

#[test]
fn a_change_has_the_lowest_possible_level() {
    let (key, value) = (vec![b'k'; 64], vec![b'v'; 960]);
    let old = coracle_machines::Command::Set { key: &key, value: &value };
    let set = encode_change(&Change::new().set(key.clone(), value.clone()), None);
    assert_eq!(set, Ok(encode(&old)));
    let old = coracle_machines::Command::Delete { key: &key };
    assert_eq!(encode_change(&Change::new().delete(key.clone()), None), Ok(encode(&old)));
    for change in [
        Change::new(),
        Change::new().set([0; 65], ""),
        Change::new().set("a", [0; 961]),
        Change::new().set("a", vec![0; MAX_VALUE_BYTES]),
        Change::new().set_for("a", "1", Duration::from_secs(1)),
        Change::new().if_absent("a").set("a", "1"),
        sets(64),
    ] {
        assert_eq!(level(&change), Some(2));
    }
    let conditions = (0..65).fold(Change::new(), |change, _| change.if_absent("a"));
    for change in [sets(65), conditions, Change::new().delete_prefix("a")] {
        assert_eq!(level(&change), Some(3));
    }
}

#[test]
fn a_key_or_value_that_is_too_long_is_refused_before_it_is_sent() {
    for (change, refusal) in [
        (Change::new().set([0; 513], ""), Refusal::KeyTooLong),
        (Change::new().delete([0; 513]), Refusal::KeyTooLong),
        (Change::new().delete_prefix([0; 513]), Refusal::KeyTooLong),
        (Change::new().set("a", vec![0; MAX_VALUE_BYTES + 1]), Refusal::ValueTooLong),
    ] {
        assert_eq!(encode_change(&change, None), Err(StoreError::Refused(refusal)));
    }
}

#[test]
fn a_failed_condition_is_named_at_any_position() {
    let mut store = store();
    let version = commit(&mut store, &Change::new().set("b", "")).unwrap().version();
    for condition in [0, 255, 256, 70_000] {
        let change = (0..condition).fold(Change::new(), |change, _| change.if_absent("a"));
        let unmet = commit(&mut store, &change.if_absent("b").set("a", ""));
        assert_eq!(unmet, Err(StoreError::Unmet { condition, version }));
    }
    assert_eq!(store.len(), 1);
}

#[test]
fn the_substitute_changes_nothing_even_beside_its_upload() {
    let mut store = store();
    let missing = Err(StoreError::Refused(Refusal::MissingPieces));
    assert_eq!(apply(&mut store, &substitute()), missing);
    apply(&mut store, &encode(&Command::Piece { upload: 0, offset: 0, bytes: &[] })).unwrap();
    assert_eq!(apply(&mut store, &substitute()), missing);
    assert!(store.is_empty() && is_substitute(&substitute()) && !is_substitute(&encode_raise()));
}

#[test]
fn values_pages_and_changes_are_read_from_the_store() {
    let mut store = store();
    assert_eq!(store.changes_since(b"", true, Cursor::default(), 1), Err(0));
    commit(&mut store, &sets(5)).unwrap();
    let deletion = Change::new().delete_prefix("k/00003").delete_prefix("k/00004");
    assert_eq!(commit(&mut store, &deletion).unwrap().deleted, Some(2));
    assert_eq!(store.get(b"k/00004", 0), None);
    assert_eq!(*store.get(b"k/00004", 1).unwrap().value, [7; 40]);
    let page = |after, most| {
        let (page, is_last) = store.page(b"k/", after, most);
        (page.iter().map(|it| it.key[6]).collect::<Vec<_>>(), is_last)
    };
    assert_eq!(page(None, 2), (b"01".to_vec(), false));
    assert_eq!(page(Some(b"k/00000"), 2), (b"12".to_vec(), true));
    let first = store.changes_since(b"k/", true, Cursor { version: 1, skip: 0 }, 6).unwrap();
    assert_eq!((first.changes.len(), first.has_more), (6, true));
    let rest = store.changes_since(b"k/", true, first.next, 6).unwrap();
    let [deleted] = &rest.changes[..] else { panic!("{rest:?}") };
    assert_eq!((deleted.version, &*deleted.key), (2, &b"k/00004"[..]));
    assert_eq!((&deleted.value, deleted.has_expired), (&None, false));
    assert_eq!((rest.next, rest.has_more), (Cursor { version: 3, skip: 0 }, false));
}
