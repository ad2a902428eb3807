use std::collections::BTreeMap;

use coracle::{Full, Index, Moment, Sink, StateMachine, Time};
use coracle_machines::store::{self, Answer, Capacity, List, Query, Response};
use coracle_machines::{Number, Refusal};
use proptest::prelude::*;

use super::*;
use crate::machine::StoreSettings as _;
use crate::machine::steps::during;
use crate::numbers::DISTANT;
use crate::{Change, STANDARD_CAPACITY, Store, direct};

fn new() -> Store {
    Store::new(Number::ZERO, STANDARD_CAPACITY)
}

/// Applies an encoded command as the next entry, one millisecond later.
fn apply(store: &mut Store, command: &[u8]) -> Response {
    let index = store.version() + 1;
    let level = store.now().level.max(3);
    store.advance(Moment { index: Index(index), time: Time(index), level });
    store.apply(postcard::from_bytes(command).unwrap())
}

/// Applies `Raise` as the entry of a leader that has level 4.
fn raise(store: &mut Store) {
    let (encoded, index) = (Command::Raise.encode(), store.version() + 1);
    let command = postcard::from_bytes(&encoded).unwrap();
    assert_eq!(Store::level_of(&command), Some(4));
    store.advance(Moment { index: Index(index), time: Time(index), level: 4 });
    assert_eq!(store.apply(command), Response::Done);
}

fn run(store: &mut Store, steps: Vec<Step<'_>>) -> Result<Vec<Outcome>, Refusal> {
    let receipt = Receipt::default();
    store.expect(7, &receipt);
    match apply(store, &Command::Run { tag: 7, steps }.encode()) {
        Response::Refused(refusal) => Err(refusal),
        _ => Ok(receipt.get().unwrap().clone()),
    }
}

fn native(store: &mut Store, change: &Change) {
    apply(store, &direct::encode_change(change, None).unwrap());
}

fn put<'a>(key: &'a str, value: &'a str, lease: i64) -> Step<'a> {
    Step::Put { key: key.as_bytes(), value: Some(value.as_bytes()), lease: Some(lease) }
}

fn all(view: &View) -> Vec<Item> {
    view.items(&KeyRange::ALL).collect()
}

fn snapshot(store: &Store) -> Vec<u8> {
    struct Buffer(Vec<u8>);
    impl Sink for Buffer {
        fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
            self.0.extend(bytes);
            Ok(())
        }
    }
    let mut buffer = Buffer(Vec::new());
    store.snapshot(&mut buffer).unwrap();
    buffer.0
}

fn restored(store: &Store) -> Store {
    let mut other = new();
    other.era_mut().unwrap().resume(store.now());
    other.restore(&mut &snapshot(store)[..]).unwrap();
    other
}

proptest! {
    #![proptest_config(crate::seeded(48))]

    /// Native commands, expiry and leases are mixed in, since they share the keys.
    #[test]
    fn earlier_revisions_and_events_agree_with_what_was_seen(
        script in prop::collection::vec((0..9_u8, "[a-d]", "[a-e]"), 1..60),
    ) {
        let mut store = new();
        run(&mut store, Vec::new()).unwrap();
        let mut seen = vec![Vec::new(), Vec::new()];
        for (kind, key, other) in &script {
            let range = KeyRange { start: key.clone().into(), end: Some(other.clone().into()) };
            match kind {
                0 | 1 => drop(run(&mut store, vec![put(key, other, i64::from(*kind))])),
                2 => drop(run(&mut store, vec![Step::Delete(range), put(other, key, 0)])),
                3 => drop(apply(&mut store, &Command::Grant { id: 1, span: MIN_SPAN }.encode())),
                4 => drop(apply(&mut store, &encode_release(1))),
                5 => native(&mut store, &Change::new().set(&**key, "x").set(&**other, "y")),
                6 => native(&mut store, &Change::new().set("\0hidden", &**key)),
                7 => {
                    let span = std::time::Duration::from_millis(1);
                    native(&mut store, &Change::new().set_for(&**key, "t", span));
                }
                _ => drop(run(&mut store, vec![put(key, "undone", 0), put(other, "", 99)])),
            }
            seen.push(all(&store.view()));
        }
        prop_assert!(seen.iter().flatten().all(|item| *item.value != *b"undone" && item.key[0] != 0));
        let (mut copy, mut from) = (BTreeMap::new(), 1);
        while from <= store.version() {
            let (revisions, next) = store.archive().revisions(&KeyRange::ALL, (from, u64::MAX), 300).unwrap();
            for Revision { number, updates } in revisions {
                for Update { key, before, after } in updates {
                    prop_assert_eq!(copy.remove(&key), before);
                    copy.extend(after.map(|item| (key, item)));
                }
                prop_assert!(copy.values().eq(&seen[usize::try_from(number).unwrap()]));
            }
            from = next;
        }
        prop_assert!(copy.values().eq(seen.last().unwrap()));
        for (revision, items) in (0..).zip(&seen).skip(1) {
            prop_assert_eq!(&all(&store.archive().past(&KeyRange::ALL, revision).unwrap().view()), items);
        }
        prop_assert_eq!(all(&restored(&store).view()), all(&store.view()));
        prop_assert_eq!(snapshot(&restored(&store)), snapshot(&store));
    }

    #[test]
    fn any_body_is_applied_or_refused(body in prop::collection::vec(0..6_u8, 0..24)) {
        let mut store = new();
        run(&mut store, vec![put("\u{1}", "", 0)]).unwrap();
        let before = all(&store.view());
        let response = apply(&mut store, &crate::encoding::encode(&store::Command::Mvcc(&body)));
        prop_assert!(!matches!(response, Response::Refused(_)) || all(&store.view()) == before);
        prop_assert_eq!(snapshot(&restored(&store)), snapshot(&store));
    }
}

#[test]
fn keys_are_tracked_from_the_first_command_on_every_member_alike() {
    let mut store = new();
    (0..3).for_each(|_| native(&mut store, &Change::new().set("a", "old")));
    assert_eq!((snapshot(&store)[0], store.has_revisions()), (3, false));
    let mut other = restored(&store);
    for store in [&mut store, &mut other] {
        run(store, vec![put("a", "new", 0)]).unwrap();
        native(store, &Change::new().set("a", "newer"));
        let [Item { created, modified, count, .. }] = all(&store.view())[..] else { panic!() };
        assert_eq!((created, modified, count, store.has_revisions()), (3, 5, 3, true));
        assert_eq!(
            store.archive().past(&KeyRange::ALL, 2).err(),
            Some(RevisionError::Compacted(4))
        );
    }
    let bytes = snapshot(&store);
    assert_eq!((bytes[0], &bytes), (4, &snapshot(&other)));
    assert!((0..bytes.len()).all(|length| new().restore(&mut &bytes[..length]).is_err()));
}

#[test]
fn conditions_see_the_state_before_and_reads_see_earlier_writes() {
    let mut store = new();
    let (range, accepts) = (KeyRange::key(b"a"), [false, true, false]);
    let compares = vec![Compare { range, target: Target::Count(0), accepts }];
    let steps = vec![put("a", "1", 0), Step::If { compares, skip: usize::MAX }, Step::Read];
    let outcomes = run(&mut store, steps.clone()).unwrap();
    let [Outcome::Put(None), Outcome::Tested(true), Outcome::Read(view)] = &outcomes[..] else {
        panic!("{outcomes:?}");
    };
    let outcomes = run(&mut store, steps).unwrap();
    assert!(matches!(outcomes[..], [Outcome::Put(Some(_)), Outcome::Tested(false)]));
    assert_eq!(all(view)[0].count, 1);
}

#[test]
fn a_forgotten_revision_serves_only_if_its_range_has_not_changed() {
    let mut store = new();
    for key in ["quiet", "busy", "busy"] {
        run(&mut store, vec![put(key, "", 0)]).unwrap();
    }
    let since = |store: &Store, key: &str| {
        let found =
            store.archive().revisions(&KeyRange::key(key.as_bytes()), (2, u64::MAX), usize::MAX);
        found.map(|(revisions, _)| revisions.iter().map(|it| it.number).collect::<Vec<_>>())
    };
    let mut other = restored(&store);
    assert!(!other.has_revisions());
    run(&mut other, vec![put("quiet", "", 0), put("busy", "", 0)]).unwrap();
    assert_eq!(since(&other, "quiet"), Ok(vec![4]));
    assert_eq!(since(&other, "busy"), Err(RevisionError::Compacted(4)));
    run(&mut store, vec![Step::Delete(KeyRange::key(b"quiet"))]).unwrap();
    assert_eq!(since(&restored(&store), "quiet"), Err(RevisionError::Compacted(5)));
}

/// The revisions of the changes to a range, from one on.
fn numbers(store: &Store, range: &KeyRange, from: u64) -> Result<Vec<u64>, RevisionError> {
    let (revisions, _) = store.archive().revisions(range, (from, u64::MAX), usize::MAX)?;
    Ok(revisions.iter().map(|it| it.number).collect())
}

fn prefix(name: &str) -> KeyRange {
    KeyRange { start: format!("{name}/").into(), end: Some(format!("{name}0").into()) }
}

/// Writes this many MiB to one key.
fn churn(store: &mut Store, mebibytes: usize) {
    let value = "x".repeat(1 << 20);
    (0..mebibytes).for_each(|_| drop(run(store, vec![put("busy", &value, 0)]).unwrap()));
}

#[test]
fn a_removal_concerns_only_the_ranges_that_had_its_key() {
    let mut store = new();
    run(&mut store, vec![put("quiet/a", "", 0), put("other/a", "", 0)]).unwrap();
    run(&mut store, vec![Step::Delete(prefix("other"))]).unwrap();
    churn(&mut store, 60);
    let mut restarted = restored(&store);
    for store in [&mut store, &mut restarted] {
        run(store, vec![Step::Delete(prefix("quiet"))]).unwrap();
        assert_eq!(numbers(store, &KeyRange::key(b"quiet/a"), 2), Ok(vec![63]));
        assert!(numbers(store, &KeyRange::key(b"other/a"), 2).is_err());
        assert!(numbers(store, &prefix("other"), 2).is_err());
        assert_eq!(numbers(store, &prefix("quiet"), 3), Ok(vec![63]));
    }
    assert_eq!(numbers(&store, &prefix("quiet"), 2), Ok(vec![63]));
    assert_eq!(numbers(&store, &KeyRange::key(b"absent"), 2), Ok(vec![]));
    // A snapshot does not say which key was removed.
    assert_eq!(numbers(&restarted, &prefix("quiet"), 2), Err(RevisionError::Compacted(63)));
}

#[test]
fn a_node_remembers_65_536_removals_or_4_mib_of_their_keys() {
    for (key, most) in [(1, 65_536), (512, 8192)] {
        let (mut removals, key) = (Removals::default(), std::sync::Arc::from(vec![b'k'; key]));
        (1..=most).for_each(|it| removals.push(it, std::sync::Arc::clone(&key), it - 1));
        assert!(removals.spare(&prefix("a"), 1..most));
        removals.push(most + 1, key, most);
        assert!(!removals.spare(&prefix("a"), 1..most) && removals.spare(&prefix("a"), 2..most));
    }
}

#[test]
fn the_history_grows_to_the_capacity_of_the_store_and_shrinks_after_a_compaction() {
    let (mut store, busy) = (new(), KeyRange::key(b"busy"));
    churn(&mut store, 55);
    assert_eq!(numbers(&store, &busy, 1).unwrap().len(), 55);
    churn(&mut store, 5);
    assert_eq!(numbers(&store, &busy, 1), Err(RevisionError::Compacted(6)));
    apply(&mut store, &Command::Compact(30).encode());
    churn(&mut store, 1);
    assert_eq!((store.history.from(), numbers(&store, &busy, 30).unwrap().len()), (30, 32));
    // The store's own watchers keep their 16 MiB.
    apply(&mut store, &Command::Compact(62).encode());
    churn(&mut store, 1);
    assert_eq!(store.history.end() - store.history.first(), 15);
}

/// Raises the capacity to 256 MiB.
fn enlarged(mut store: Store) -> Store {
    let capacity = Capacity { keys: 100, bytes: 256 << 20 };
    apply(&mut store, &crate::encoding::encode(&store::Command::Limit(capacity)));
    store
}

/// The number of changes that the history keeps of 300 with 1 MiB each.
fn kept(store: &mut Store) -> u64 {
    churn(store, 300);
    store.history.end() - store.history.first()
}

#[test]
fn the_history_takes_128_mib_until_the_first_compaction() {
    let mut store = enlarged(new());
    // The oldest change also keeps the value that it replaced.
    assert_eq!(kept(&mut store), 126);
    apply(&mut store, &Command::Compact(2).encode());
    assert_eq!(kept(&mut store), 255);
    assert_eq!(kept(&mut restored(&store)), 255);

    // An import leaves a floor from before its restore.
    let mut store = restored(&store);
    store.advance(Moment { index: Index(store.version() + DISTANT), ..store.now() });
    assert_eq!(kept(&mut store), 126);
}

#[test]
fn a_setting_limits_the_history_before_and_after_a_compaction() {
    for (mebibytes, changes) in [(0, 15), (40, 38), (280, 278)] {
        let mut store = enlarged(new().with_history_bytes(Some(mebibytes << 20)));
        assert_eq!(kept(&mut store), changes);
        apply(&mut store, &Command::Compact(2).encode());
        store.restore(&mut &snapshot(&store)[..]).unwrap();
        assert_eq!(kept(&mut store), changes);
    }
}

#[test]
fn a_long_history_of_other_keys_is_searched_in_pages() {
    let mut store = new();
    (0..100).for_each(|_| drop(run(&mut store, vec![put("busy", "", 0)])));
    assert_eq!(store.archive().revisions(&prefix("quiet"), (1, 100), 160), Ok((Vec::new(), 12)));
}

#[test]
fn a_native_watch_searches_a_long_history_in_pages() {
    let mut store = new();
    // Neither the changes nor the index by key lead to the last change quickly.
    let keys: Vec<_> = (0..30_000).map(|number| format!("a/{number}")).collect();
    run(&mut store, keys.iter().map(|key| put(key, "", 0)).collect()).unwrap();
    run(&mut store, keys.iter().map(|_| put("busy", "", 0)).collect()).unwrap();
    run(&mut store, vec![put("a/last", "", 0)]).unwrap();
    let from = store::Cursor { version: 2, skip: 0 };
    let (steps, first) = during(|| store.some_changes_since(b"a/", true, from, 16).unwrap());
    assert_eq!((steps, first.changes.len(), first.has_more), (16_384, 0, true));
    let rest = store.some_changes_since(b"a/", true, first.next, 16).unwrap();
    assert_eq!((rest.changes.len(), rest.has_more), (1, false));
    assert_eq!(during(|| store.changes(b"a/", true, from)).0, 16_384);
    assert_eq!(during(|| store.long_changes(b"a/", true, from)).0, 16_384);
    // Programs may take an empty page for the end.
    assert_eq!(store.changes_since(b"a/", true, from, 16), Ok(rest));
}

#[test]
fn an_archive_is_taken_without_a_search_and_outlives_the_history() {
    let mut store = new();
    run(&mut store, vec![put("quiet/a", "", 0)]).unwrap();
    (0..70_000).for_each(|_| drop(run(&mut store, vec![put("busy", "", 0)])));
    let (steps, archive) = during(|| store.archive());
    assert_eq!((steps, archive.reaches(2)), (0, false));
    churn(&mut store, 60);
    run(&mut store, vec![Step::Delete(prefix("quiet"))]).unwrap();
    assert!(store.archive().past(&KeyRange::ALL, 5000).is_err());

    // Each key is undone once, however often it has changed.
    let past = archive.past(&KeyRange::ALL, 5000).unwrap();
    let (steps, view) = during(|| past.view());
    assert!(steps < 10, "{steps}");
    assert_eq!(all(&view).iter().map(|it| it.modified).collect::<Vec<_>>(), [5000, 1]);
    let quiet = archive.revisions(&prefix("quiet"), (2, u64::MAX), usize::MAX);
    assert_eq!(quiet, Ok((Vec::new(), 70_002)));
    assert!(archive.revisions(&KeyRange::ALL, (2, u64::MAX), 0).is_err());
}

#[test]
fn a_range_with_too_many_keys_is_not_deleted() {
    let mut store = new();
    let keys: Vec<_> = (0..store::MAX_DELETIONS).map(|number| number.to_string()).collect();
    run(&mut store, keys.iter().map(|key| put(key, "", 0)).collect()).unwrap();
    let refused = run(&mut store, vec![put("new", "", 0), Step::Delete(KeyRange::ALL)]);
    assert_eq!((refused.err(), store.len()), (Some(Refusal::TooManyDeletions), keys.len()));
    run(&mut store, vec![Step::Delete(KeyRange::ALL)]).unwrap();
    assert!(store.is_empty());
}

#[test]
fn a_compaction_is_replicated_and_only_moves_forward() {
    let mut store = new();
    (0..3).for_each(|_| drop(run(&mut store, vec![put("a", "", 0)])));
    let responses = [9, 2, 2].map(|it| apply(&mut store, &Command::Compact(it).encode()));
    let refused = [Refusal::FutureRevision, Refusal::Compacted].map(Response::Refused);
    assert_eq!(responses, [refused[0], Response::Done, refused[1]]);
    let errors = [1, 2, 9].map(|revision| store.archive().past(&KeyRange::ALL, revision).err());
    assert_eq!(errors, [Some(RevisionError::Compacted(2)), None, Some(RevisionError::Future)]);
    assert_eq!(apply(&mut restored(&store), &Command::Compact(1).encode()), refused[1]);
}

#[test]
fn a_granted_lease_never_meets_one_that_is_named_after_its_entry() {
    let mut store = new();
    let grant = Command::Grant { id: 2, span: 5000 }.encode();
    assert_eq!(apply(&mut store, &grant), Response::Done);
    assert_eq!(
        apply(&mut store, &direct::encode_lease(std::time::Duration::from_secs(9))),
        Response::Done
    );
    assert_eq!(apply(&mut store, &grant), Response::Refused(Refusal::LeaseExists));
    assert_eq!(apply(&mut store, &encode_release(i64::MIN + 2)), Response::Deleted(false));
    let query: Query<crate::machine::Key> = postcard::from_bytes(&encode_time_left(2)).unwrap();
    assert!(Store::is_renewal(&query) && store.renew(&query, Time(4000)));
    assert_eq!(store.query(&query), Answer::Lease(Some(5001)));
    assert_eq!(apply(&mut store, &encode_release(2)), Response::Deleted(true));
    assert_eq!((store.granted_leases().len(), store.records.leases().len()), (0, 1));
}

#[test]
fn hidden_keys_are_out_of_reach_and_small_stores_refuse_everything() {
    let mut store = new();
    native(&mut store, &Change::new().set("\0lock\0a", "").set("a", ""));
    assert_eq!(run(&mut store, vec![put("\0lock\0a", "", 0)]).err(), Some(Refusal::Malformed));
    run(&mut store, vec![Step::Delete(KeyRange::ALL)]).unwrap();
    assert_eq!(store.len(), 1);
    let mut small = Store::new(Number::ZERO, Capacity { keys: 64, bytes: 4096 });
    assert!(store.admits(&store::Command::Mvcc(&[])) && !small.admits(&store::Command::Mvcc(&[])));
    assert!(small.admits(&store::Command::Confirm { leases: List::EMPTY }));
}

#[test]
fn long_keys_long_values_and_negative_leases_need_level_4_and_survive_a_snapshot() {
    let mut store = new();
    let (key, value) = ("k".repeat(MAX_KEY_BYTES), "v".repeat(MAX_VALUE_BYTES));
    let grant = |id| Command::Grant { id, span: MIN_SPAN }.encode();
    let malformed = Response::Refused(Refusal::Malformed);
    assert_eq!(apply(&mut store, &Command::Raise.encode()), malformed);
    assert_eq!(snapshot(&store)[0], 3, "an older member would have another state");
    assert_eq!(apply(&mut store, &grant(-1)), malformed);
    assert_eq!(run(&mut store, vec![put(&key[..513], "", 0)]).err(), Some(Refusal::KeyTooLong));
    let refused = run(&mut store, vec![put("k", &value[..=1 << 20], 0)]);
    assert_eq!(refused.err(), Some(Refusal::ValueTooLong));

    raise(&mut store);
    let responses =
        [MIN_LEASE_ID, -1, 1, 0, MIN_LEASE_ID - 1].map(|id| apply(&mut store, &grant(id)));
    assert_eq!(responses, [Response::Done, Response::Done, Response::Done, malformed, malformed]);
    run(&mut store, vec![put(&key, &value, -1)]).unwrap();
    let mut other = restored(&store);
    assert_eq!((snapshot(&other), all(&other.view())[0].lease), (snapshot(&store), -1));
    assert_eq!(other.granted_leases(), [MIN_LEASE_ID, -1, 1]);
    assert_eq!(run(&mut other, vec![put(&(key + "k"), "", 0)]).err(), Some(Refusal::KeyTooLong));
    let refused = run(&mut other, vec![put("k", &(value + "v"), 0)]);
    assert_eq!(refused.err(), Some(Refusal::ValueTooLong));
    assert_eq!((apply(&mut other, &encode_release(-1)), other.len()), (Response::Deleted(true), 0));
}

#[test]
fn a_full_store_at_level_4_lets_keys_grow_a_little() {
    let mut store = new();
    raise(&mut store);
    let capacity = Capacity { keys: 100, bytes: 256_000 };
    apply(&mut store, &crate::encoding::encode(&store::Command::Limit(capacity)));
    let mut write = |key, bytes| run(&mut store, vec![put(key, &"v".repeat(bytes), 0)]).err();
    assert_eq!([write("l", 0), write("a", 253_990)], [None, None]);
    assert_eq!([write("b", 0), write("l", 1025)], [Some(Refusal::OutOfSpace); 2]);
    assert_eq!([write("l", 1024), write("l", 2000)], [None, None]);
    assert_eq!(write("l", 2001), Some(Refusal::OutOfSpace));
}
