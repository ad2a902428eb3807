use super::*;
use crate::machine::records::End;

fn record(version: u64) -> Record {
    let value = version.to_le_bytes().into();
    Record { value, version, end: End::Never, created: 1, count: version }
}

/// Two changes in three go to a few keys. Of the rest, half go to keys that change less often than
/// the history turns over.
fn key(version: u64) -> Bytes {
    let name = match version % 6 {
        0 => format!("cold/{}", version % 90_000),
        3 => format!("warm/{}", version % 6_000),
        _ => format!("hot/{}", version % 5),
    };
    name.as_bytes().into()
}

#[test]
fn replaced_records_and_the_index_outlive_the_changes_that_leave() {
    let mut history = History::default();
    let mut present = std::collections::HashMap::new();
    let mut replaced = Vec::new();
    for version in 1..=150_000 {
        let (new_state, before) = if version % 7 == 0 {
            (NewState::Deleted, present.remove(&key(version)))
        } else {
            (NewState::Set(record(version)), present.insert(key(version), record(version)))
        };
        // A record can also change without an entry in the history.
        let before =
            before.map(|it| Record { count: it.count + u64::from(version % 11 == 0), ..it });
        history.begin(version);
        history.push(version, key(version), new_state, before.clone());
        replaced.push(before);
    }
    let (first, end) = (history.first(), history.end());
    assert_eq!(end - first, MAX_CHANGES as u64);
    for (number, before) in (0..).zip(&replaced).skip_while(|(number, _)| *number < first) {
        let version = number + 1;
        assert_eq!(history.timeline.replaced_by(number), before.as_ref(), "change {number}");
        let set = (version % 7 != 0).then(|| record(version));
        assert_eq!(history.value_at(&key(version), version), set.as_ref());
    }
    for (name, is_prefix) in [("hot/1", false), ("warm/3", false), ("warm/33", true), ("c", true)] {
        let name = name.as_bytes();
        let is_meant = |key: Bytes| if is_prefix { key.starts_with(name) } else { *key == *name };
        for from in [first, first + 40_000] {
            let expected = (from..end).filter(|number| is_meant(key(number + 1))).take(500);
            let found = history.matching(name, is_prefix, from, 500, Effort::Bounded);
            assert_eq!(found, (expected.collect(), None));
        }
    }
}

#[test]
fn changes_of_one_key_do_not_copy_the_records_that_they_replace() {
    let mut history = History::default();
    for version in 2..100_000 {
        history.begin(version);
        let new_state = NewState::Set(record(version));
        history.push(version, Bytes::from(*b"key"), new_state, Some(record(version - 1)));
    }
    assert_eq!(
        history.timeline.changes.iter_from(0).filter(|change| change.before.is_some()).count(),
        1
    );
    assert!(size_of::<Change>() <= 96);
}

#[test]
fn a_large_deletion_does_not_evict_the_older_history() {
    let value = Bytes::from(vec![0; 1 << 20]);
    let long = |version| Record { value: value.clone(), ..record(version) };
    let key = |version: u64| Bytes::from(version.to_le_bytes());
    let versions: Vec<u64> = (1..=1000).collect();
    // The keys whose changes are still in the history go last, or first.
    for order in [versions.clone(), versions.iter().rev().copied().collect()] {
        let mut history = History::default();
        history.extend(0, Capacity { keys: 1000, bytes: 1 << 30 }, None);
        for &version in &versions {
            history.begin(version);
            history.push(version, key(version), NewState::Set(long(version)), None);
        }
        let first = history.first();
        history.begin(1001);
        for version in order {
            history.push(1001, key(version), NewState::Deleted, Some(long(version)));
        }
        assert!(history.first() - first <= 5, "{} have left", history.first() - first);
        while history.first() < history.end() {
            history.forget_first();
        }
        assert_eq!(history.memory, 0);
    }
}

#[test]
fn small_changes_count_with_their_overhead_against_the_memory() {
    let mut history = History::default();
    for version in 1..=400_000 {
        history.begin(version);
        history.extend(0, Capacity { keys: 1, bytes: 1 << 30 }, None);
        history.push(version, Bytes::from(*b"key"), NewState::Set(record(version)), None);
    }
    assert_eq!(history.end() - history.first(), (128 << 20) / (384 + 3 + 8));
}
