//! Tests of backups that are made from another system's keys.

use coracle::Epoch;
use coracle_machines::Number;
use coracle_machines::store::{Capacity, MAX_LEASE_KEYS, MAX_LEASES};

use super::{Backup, imported_backup};
use crate::machine::mvcc::{
    Foreign, Import, KeyRange, Keyspace as _, Lifetime, MAX_KEY_BYTES, MAX_VALUE_BYTES,
    MIN_LEASE_ID, MIN_SPAN, Misfit,
};
use crate::{STANDARD_CAPACITY, Store};

const ROOMY: Capacity = Capacity { keys: 1 << 20, bytes: 1 << 30 };
const PLAIN: Foreign<'_> =
    Foreign { key: b"k", value: b"v", created: 2, modified: 7, count: 3, lease: 0 };

fn load(import: Import) -> Result<Store, Vec<Misfit>> {
    let backup = Backup::read(imported_backup(import, Epoch(5))?.as_bytes()).unwrap();
    assert_eq!((backup.version(), backup.epoch(), backup.level()), (9, Epoch(5), 4));
    Ok(backup.load(Store::new(Number::default(), STANDARD_CAPACITY)).unwrap())
}

/// Imports numbered keys with these leases.
fn leased(capacity: Capacity, leases: impl Iterator<Item = i64>) -> Result<Store, Vec<Misfit>> {
    let mut import = Import::new(9, capacity);
    for (number, lease) in leases.enumerate() {
        import.add(Foreign { key: format!("{number:05}").as_bytes(), lease, ..PLAIN });
    }
    load(import)
}

#[test]
fn keys_at_the_limits_keep_their_revisions_and_leases() {
    let (key, value) = (vec![b'z'; MAX_KEY_BYTES], vec![7; MAX_VALUE_BYTES]);
    let all = [
        Foreign { key: &[1], value: b"", created: 1, modified: 9, lease: i64::MAX, ..PLAIN },
        Foreign { key: b"a", lease: MIN_LEASE_ID, ..PLAIN },
        Foreign { key: b"b", lease: i64::MAX, ..PLAIN },
        Foreign { key: &key, value: &value, ..PLAIN },
    ];
    let mut import = Import::new(9, ROOMY);
    assert_eq!(all.map(|it| import.add(it)), [true, true, false, false]);
    import.set_lifetime(i64::MAX, Lifetime { span: 60_000, left: 5000 });
    let used = import.used();
    let store = load(import).unwrap();

    assert_eq!((store.capacity(), store.used_bytes()), (ROOMY, used.bytes));
    let items: Vec<_> = store.view().items(&KeyRange::ALL).collect();
    let found =
        items.iter().map(|it| (&*it.key, &*it.value, it.created, it.modified, it.count, it.lease));
    assert!(found.eq(all.map(|it| (
        it.key,
        it.value,
        it.created,
        it.modified,
        it.count,
        it.lease
    ))));
    let lease = |id| store.granted_lease(id).map(|(span, keys)| (span, keys.count()));
    assert_eq!([lease(i64::MAX), lease(MIN_LEASE_ID)], [Some((60_000, 2)), Some((MIN_SPAN, 1))]);
}

#[test]
fn every_key_beyond_a_limit_is_named() {
    let (key, value) = (vec![b'z'; MAX_KEY_BYTES + 1], vec![7; MAX_VALUE_BYTES + 1]);
    let mut import = Import::new(9, ROOMY);
    for foreign in [
        Foreign { key: b"\0lock", ..PLAIN },
        Foreign { key: b"a", value: &value, lease: MIN_LEASE_ID - 1, ..PLAIN },
        Foreign { key: b"b", modified: 10, ..PLAIN },
        Foreign { key: b"c", created: 8, ..PLAIN },
        Foreign { key: b"d", count: 0, ..PLAIN },
        Foreign { key: &key, ..PLAIN },
    ] {
        import.add(foreign);
    }
    let expected = [
        Misfit::LeaseId(MIN_LEASE_ID - 1),
        Misfit::HiddenKey(r#""\x00lock""#.into()),
        Misfit::LongValue(r#""a""#.into(), value.len()),
        Misfit::Revisions(r#""b""#.into()),
        Misfit::Revisions(r#""c""#.into()),
        Misfit::Revisions(r#""d""#.into()),
        Misfit::LongKey(format!("\"{}\"...", "z".repeat(200)), key.len()),
    ];
    assert_eq!(load(import).err().unwrap(), expected);
}

#[test]
fn leases_fit_up_to_their_limits() {
    let one = |keys| leased(ROOMY, std::iter::repeat_n(7, keys)).err();
    assert_eq!(one(MAX_LEASE_KEYS), None);
    assert_eq!(one(MAX_LEASE_KEYS + 1), Some(vec![Misfit::LeaseKeys(7, MAX_LEASE_KEYS + 1)]));
    let many = |count| leased(ROOMY, (1..).take(count)).err();
    assert_eq!(many(MAX_LEASES), None);
    assert_eq!(many(MAX_LEASES + 1), Some(vec![Misfit::Leases(MAX_LEASES + 1)]));
}

#[test]
fn a_store_that_would_be_full_is_refused_with_all_that_it_needs() {
    let small = Capacity { keys: 100, bytes: 1000 };
    let fill = |keys| leased(small, std::iter::repeat_n(0, keys)).map(|store| store.len());
    assert_eq!(fill(0), Ok(0));
    assert_eq!(fill(98), Ok(98));
    assert_eq!(fill(99), Err(vec![Misfit::Keys(99, 100), Misfit::Bytes(990, 1000)]));
    assert_eq!(fill(500), Err(vec![Misfit::Keys(500, 100), Misfit::Bytes(5000, 1000)]));
}
