//! Hashes the elements of two collections so that partners are likely to have equal signatures.

use std::collections::{HashMap, HashSet};

use super::Walk;
use super::matching::Elements;
use super::scalars::{Number, wide_bits};
use crate::guards::hash::{hash_bytes, mix};
use crate::service::encoding::item::{Head, Item};
use crate::service::encoding::loss::Rules;
use crate::service::encoding::notes::Document;
use crate::service::walker::Order;

/// What equal signatures have in common.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SignatureKind {
    /// The bytes of the element or the key.
    Bytes,
    /// The scalars, and the keys and positions that lead to each.
    Places,
    /// The scalars, each together with the one before it.
    Neighbours,
    Scalars,
}

/// What the elements of both sides show of their types.
struct Layout<'a> {
    rules: Rules<'a>,
    /// The keys of all maps, on each side.
    keys: [HashSet<u64>; 2],
    /// Where the sets are, in which a position means nothing.
    sets: HashSet<Slot>,
}

/// The depth of a value in its element, and the hash of its field or else zero.
type Slot = (usize, u64);

impl Walk<'_> {
    /// A feature counts only if both sides have it equally often, which leaves out a new field.
    pub(super) fn signatures(&self, sides: &[Elements; 2], by: SignatureKind) -> [Vec<u64>; 2] {
        let documents = [self.stored, self.kept];
        let parts = |side: usize, at: usize| sides[side].parts(documents[side].value, at);
        let each = |side: usize| sides[side].offsets.iter().copied();
        if by == SignatureKind::Bytes {
            let bytes = |side: usize, at| hash_bytes(documents[side].value.part_at(at).bytes);
            return [0, 1].map(|side| each(side).map(|at| bytes(side, at)).collect());
        }
        let mut layout =
            Layout { rules: self.rules, keys: Default::default(), sets: HashSet::new() };
        for side in [0, 1].into_iter().filter(|_| by == SignatureKind::Places) {
            let all = each(side).flat_map(|at| parts(side, at));
            all.for_each(|part| layout.learn(side, documents[side], part, (0, 0)));
        }
        let features = |side: usize, at: usize| {
            let mut features = Vec::new();
            for (part, path) in parts(side, at).zip(0..) {
                if by == SignatureKind::Places {
                    layout.features(
                        documents[side],
                        part,
                        (0, 0),
                        path,
                        &self.place,
                        &mut features,
                    );
                } else {
                    features.extend(part.scalars().filter_map(hash));
                }
            }
            if by == SignatureKind::Neighbours {
                let mut last = 0;
                for it in &mut features {
                    *it = mix(std::mem::replace(&mut last, *it), *it);
                }
            }
            features
        };
        // This is the peak of a comparison's memory, so its entries have no padding.
        let mut surplus = HashMap::<[u8; 8], i32>::new();
        for (side, step) in [(0, 1), (1, -1)] {
            for feature in each(side).flat_map(|at| features(side, at)) {
                let count = surplus.entry(feature.to_le_bytes()).or_default();
                *count = count.wrapping_add(step);
            }
        }
        let signature = |side, at| {
            let shared =
                features(side, at).into_iter().filter(|it| surplus[&it.to_le_bytes()] == 0);
            shared.fold(0, u64::wrapping_add)
        };
        [0, 1].map(|side| each(side).map(|at| signature(side, at)).collect())
    }
}

impl Layout<'_> {
    fn learn(&mut self, side: usize, document: &Document<'_>, item: Item<'_>, slot: Slot) {
        let inner = (slot.0 + 1, 0);
        if let Head::Map(_) = item.head() {
            for (key, value) in item.entries() {
                self.keys[side].extend(hash(key));
                self.learn(side, document, key, inner);
                let name = document.field(key).and_then(|_| hash(key));
                self.learn(side, document, value, (inner.0, name.unwrap_or(0)));
            }
            return;
        }
        if matches!(document.order(item), Some(Order::Sorted | Order::Arbitrary)) {
            self.sets.insert(slot);
        }
        item.parts().for_each(|part| self.learn(side, document, part, inner));
    }

    /// Adds each scalar, alone and with its path. The path leaves out a key that only one side has,
    /// so it is the same under an alias.
    fn features(
        &self,
        document: &Document<'_>,
        item: Item<'_>,
        slot: Slot,
        path: u64,
        place: &str,
        to: &mut Vec<u64>,
    ) {
        let inner = (slot.0 + 1, 0);
        let Head::Map(_) = item.head() else {
            to.extend(hash(item).into_iter().flat_map(|it| [it, mix(path, it)]));
            let is_set = self.sets.contains(&slot) || self.sets.contains(&(slot.0, 0));
            for (part, position) in item.parts().zip(1..) {
                let path = mix(path, if is_set { 0 } else { position });
                self.features(document, part, inner, path, place, to);
            }
            return;
        };
        for (key, value) in item.entries() {
            let name = hash(key).unwrap_or(0);
            let is_shared = self.keys.iter().all(|keys| keys.contains(&name));
            // Data without notes shows no names.
            let field = key.text().filter(|_| document.field(key).is_some() || !is_shared);
            let field = field.filter(|_| !self.rules.retired.is_empty());
            let inside = field.map(|field| format!("{place}.{field}"));
            let place = inside.as_deref().unwrap_or(place);
            if is_shared || !self.rules.retires(place) {
                self.features(document, key, inner, path, place, to);
                let path = mix(path, if is_shared { name } else { 0 });
                self.features(document, value, (inner.0, name), path, place, to);
            }
        }
    }
}

/// Equal numbers have one hash, however they are written. `None` if this is no scalar.
fn hash(item: Item<'_>) -> Option<u64> {
    let Head::Scalar(scalar) = item.head() else { return None };
    let bits = Number::of(&scalar).map(Number::bits).or_else(|| wide_bits(item));
    Some(bits.map_or_else(|| hash_bytes(item.bytes), |bits| hash_bytes(&bits.to_le_bytes())))
}
