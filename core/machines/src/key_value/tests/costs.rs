//! Long runs on larger stores: they behave like a map, and every command is cheap.

use std::{vec, vec::Vec};

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

use super::{
    super::{KeyValue, tree::Link},
    Model, Store, check, set_model, snapshot, store,
};

/// The same numbers in each run.
struct Random(SplitMix64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.0.next_u32()).unwrap() % limit
    }
}

/// A snapshot as its format says, by a model that knows nothing of arenas and trees.
fn snapshot_of(model: &Model) -> Vec<u8> {
    let mut bytes = u32::try_from(model.len()).unwrap().to_le_bytes().to_vec();
    for (key, value) in model {
        bytes.push(u8::try_from(key.len()).unwrap());
        bytes.extend(u16::try_from(value.len()).unwrap().to_le_bytes());
        bytes.extend(key);
        bytes.extend(value);
    }
    bytes
}

/// The position of each slot's record.
fn places(store: &Store) -> Vec<u32> {
    store.slots.iter().map(|slot| slot.start).collect()
}

/// Checks that the tree is balanced, and gives its height.
fn height(store: &Store, link: Link) -> u8 {
    let Some(slot) = store.slots.get(link.index()) else { return 0 };
    let before = height(store, slot.branches.before);
    let behind = height(store, slot.branches.behind);
    assert!(before.abs_diff(behind) <= 1);
    assert_eq!(slot.height, before.max(behind) + 1);
    slot.height
}

/// Sets and deletes random keys in a nearly full store, and returns the most records that one
/// command moved.
fn live(slots: usize, bytes: usize) -> usize {
    let (mut store, mut model) = (store(bytes, slots), Model::new());
    let mut random = Random(SplitMix64::seed_from_u64(7));
    let (mut most_moved, mut refused) = (0, 0);
    for step in 0..5 * slots {
        let key = u32::try_from(random.below(slots)).unwrap().to_le_bytes();
        let key = &key[..2 + random.below(3)];
        let before = places(&store);
        if random.below(10) < 2 {
            assert_eq!(store.delete(key), model.remove(key).is_some());
        } else {
            let value = vec![u8::try_from(step % 251).unwrap(); random.below(40)];
            let expected = set_model(&mut model, &store, key, &value);
            refused += usize::from(expected.is_err());
            assert_eq!(store.set(key, &value), expected);
        }
        assert_eq!(store.get(key), model.get(key).map(Vec::as_slice));
        let moved = places(&store).iter().zip(before).filter(|(now, then)| **now != *then).count();
        most_moved = most_moved.max(moved);
        if step % 500 == 0 {
            check(&store, &model);
            height(&store, store.tree.0);
        }
    }
    assert!(refused > slots / 4, "it was seldom full: {refused}");
    assert!(snapshot(&store) == snapshot_of(&model));
    let mut restored = KeyValue::new(store.bytes.clone(), store.slots.clone());
    restored.restore(&mut snapshot_of(&model).as_slice()).unwrap();
    for store in [&store, &restored] {
        check(store, &model);
        let highest = f64::from(u32::try_from(model.len() + 2).unwrap()).log2() * 1.4405;
        assert!(f64::from(height(store, store.tree.0)) < highest);
    }
    most_moved
}

#[test]
fn a_full_store_lives_as_a_map_does_and_no_command_moves_many_records() {
    // Either the keys are scarce or the bytes: a record has 26 of them on average.
    for bytes in [20, 40] {
        let most = [500, 2000].map(|slots| live(slots, slots * bytes));
        assert!(most.iter().all(|most| (10..150).contains(most)), "{most:?}");
    }
}

#[test]
fn a_store_of_a_few_bytes_lives_as_a_map_does() {
    for slots in 1..40 {
        live(slots, slots * 20 + 50);
    }
}
