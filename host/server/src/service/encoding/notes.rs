//! The notes after an encoded value, which tell a reader what MessagePack does not show.
//!
//! In postcard they are the fingerprint, the [`names`] with their count, the stamp, the detail
//! hash, and the hints with their count, each after its distance from the one before.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::item::{Head, Item};
use super::names::{self, MAX_NAMES};
use super::writer::Writer;
use crate::encoding::{DecodeError, explain};
use crate::guards::hash::{hash_bytes, mix};
use crate::guards::probe::append;
use crate::service::fingerprint::Hasher;
use crate::service::legacy::Extent;
use crate::service::walker::Order;

/// Identifies a build in the data that it writes.
pub type Stamp = [u8; 4];

/// What the writer knows about the value at an offset.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hint {
    Order(Order),
    /// Its 16 bytes are an `i128`.
    Signed,
    /// Its 16 bytes are a `u128`.
    Unsigned,
    /// It is a variant that a map has as a key, and so names no field.
    Key,
    /// The writer itself has read it back as another value.
    Inexact,
}

/// The hashes of a value as its writer has read it back. A reader with the same needs no comparison.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Hashes {
    pub fingerprint: u64,
    /// Covers the orders and the signs, which the fingerprint does not.
    pub detail_hash: u32,
}

/// A value and its notes, as they are stored.
pub struct Stored<'a> {
    pub value: Item<'a>,
    pub extent: Extent,
    pub hashes: Hashes,
    pub stamp: Option<Stamp>,
    names: &'a [u8],
    hints: Vec<(usize, Hint)>,
}

/// A value whose notes can be looked up.
pub struct Document<'a> {
    pub value: Item<'a>,
    pub extent: Extent,
    /// Two bits for each offset: whether a name is there, and whether its field has the default.
    names: Vec<u8>,
    hints: &'a [(usize, Hint)],
    /// The names that occur directly under each field, by their hashes.
    vocabulary: OnceCell<BTreeMap<u64, BTreeSet<u64>>>,
}

impl Hashes {
    pub fn of(hasher: &Hasher) -> Self {
        let fingerprint = hasher.fingerprint();
        let [a, b, c, d, ..] = (mix(hasher.orders, hasher.signs) ^ mix(0, 0)).to_le_bytes();
        let detail_hash = u32::from_le_bytes([a, b, c, d]);
        Self { fingerprint: mix(fingerprint.digest, fingerprint.shape), detail_hash }
    }
}

/// Returns the writer's bytes, followed by their notes.
pub fn append_to(writer: Writer, hashes: Hashes, stamp: Stamp) -> Vec<u8> {
    let Writer { mut bytes, names, mut hints, .. } = writer;
    let mut last = 0;
    hints.iter_mut().for_each(|(at, _)| *at -= std::mem::replace(&mut last, *at));
    // Growing by itself would double a large state.
    bytes.reserve_exact(names.packed.len() + 4 * hints.len() + 32);
    bytes = append(bytes, &(hashes.fingerprint, names.count));
    bytes.extend_from_slice(&names.packed);
    append(bytes, &(stamp, hashes.detail_hash, hints))
}

/// The hints for the value at an offset.
fn hints_at(hints: &[(usize, Hint)], at: usize) -> impl Iterator<Item = Hint> {
    let from = hints.partition_point(|(offset, _)| *offset < at);
    hints[from..].iter().take_while(move |(offset, _)| *offset == at).map(|(_, hint)| *hint)
}

pub fn order_at(hints: &[(usize, Hint)], at: usize) -> Option<Order> {
    hints_at(hints, at)
        .find_map(|hint| if let Hint::Order(order) = hint { Some(order) } else { None })
}

impl<'a> Stored<'a> {
    /// `bare` is the extent of a value without notes.
    pub fn parse(bytes: &'a [u8], bare: Extent) -> Result<Self, String> {
        let (value, hashes) = (Item::first(bytes)?, Hashes::default());
        let mut stored =
            Self { value, extent: bare, hashes, stamp: None, names: &[], hints: Vec::new() };
        let notes = stored.read_notes(&bytes[value.end()..]);
        notes.map_err(|error| format!("its notes are damaged: {}", explain(&error)))?;
        Ok(stored)
    }

    fn read_notes(&mut self, mut rest: &'a [u8]) -> Result<(), DecodeError> {
        if !rest.is_empty() {
            let count: usize;
            ((self.hashes.fingerprint, count), rest) = postcard::take_from_bytes(rest)?;
            let names = rest;
            for _ in 0..count {
                (_, rest) = postcard::take_from_bytes::<usize>(rest)?;
            }
            (self.names, self.extent) = (&names[..names.len() - rest.len()], Extent::Names);
        }
        if !rest.is_empty() {
            let stamp;
            (stamp, rest) = postcard::take_from_bytes(rest)?;
            (self.stamp, self.extent) = (Some(stamp), Extent::Stamp);
        }
        if !rest.is_empty() {
            ((self.hashes.detail_hash, self.hints), _) = postcard::take_from_bytes(rest)?;
            let mut last = 0_usize;
            for (at, _) in &mut self.hints {
                last = last.saturating_add(*at);
                *at = last;
            }
            self.extent = Extent::Hints;
        }
        Ok(())
    }

    pub fn document(&self) -> Document<'_> {
        Document::new(self.value, self.extent, self.names, &self.hints)
    }
}

impl<'a> Document<'a> {
    pub fn of(writer: &'a Writer) -> Self {
        Self::new(writer.value(), Extent::Hints, &writer.names.packed, &writer.hints)
    }

    fn new(value: Item<'a>, extent: Extent, packed: &[u8], hints: &'a [(usize, Hint)]) -> Self {
        let mut names = vec![0; value.end().div_ceil(4)];
        for (at, is_default) in names::unpack(packed).take_while(|(at, _)| *at < value.end()) {
            names[at / 4] |= (1 | u8::from(is_default) << 1) << (at % 4 * 2);
        }
        Self { value, extent, names, hints, vocabulary: OnceCell::new() }
    }

    /// The name of a field or a variant, if this is one.
    pub fn name(&self, item: Item<'a>) -> Option<&'a str> {
        (self.flags(item) & 1 != 0).then(|| item.text())?
    }

    /// The name of the field, or the variant with content, if this key of a map is one.
    pub fn field(&self, key: Item<'a>) -> Option<&'a str> {
        self.name(key).filter(|_| !self.has(key, Hint::Key))
    }

    /// Whether the field with this key has its default.
    pub fn is_default(&self, key: Item<'_>) -> bool {
        self.flags(key) & 2 != 0
    }

    pub fn has(&self, item: Item<'_>, hint: Hint) -> bool {
        hints_at(self.hints, item.at).any(|it| it == hint)
    }

    pub fn order(&self, item: Item<'_>) -> Option<Order> {
        order_at(self.hints, item.at)
    }

    /// The number of elements, if this is a collection, and no tuple or record.
    pub fn elements(&self, item: Item<'a>) -> Option<usize> {
        match item.head() {
            Head::Array(2..) if self.extent.has_hints() && self.order(item).is_none() => None,
            Head::Array(length) | Head::Map(length @ 0) => Some(length),
            Head::Map(_) => {
                let data = item.entries().filter(|(key, _)| self.field(*key).is_none());
                Some(data.count()).filter(|count| *count > 0)
            }
            Head::Some | Head::Scalar(_) => None,
        }
    }

    /// Whether a name occurs directly under any field that is called `field`.
    pub fn has_name_under(&self, field: &str, name: &str) -> bool {
        self.vocabulary().get(&hash(field)).is_some_and(|names| names.contains(&hash(name)))
    }

    /// Whether the names under such fields are really data.
    pub fn has_data_as_names(&self, field: &str) -> bool {
        self.vocabulary().get(&hash(field)).is_some_and(|names| names.len() > MAX_NAMES)
    }

    fn vocabulary(&self) -> &BTreeMap<u64, BTreeSet<u64>> {
        self.vocabulary.get_or_init(|| {
            let mut vocabulary = BTreeMap::<_, BTreeSet<_>>::new();
            self.visit(self.value, "", &mut |field, item| {
                if let Some(name) = self.name(item) {
                    vocabulary.entry(hash(field)).or_default().insert(hash(name));
                }
            });
            vocabulary
        })
    }

    /// Calls `see` with a value and all its parts, each with the innermost field around it.
    pub fn visit(&self, item: Item<'a>, field: &'a str, see: &mut dyn FnMut(&'a str, Item<'a>)) {
        see(field, item);
        let Head::Map(_) = item.head() else {
            return item.parts().for_each(|part| self.visit(part, field, see));
        };
        for (key, value) in item.entries() {
            self.visit(key, field, see);
            self.visit(value, self.field(key).unwrap_or(field), see);
        }
    }

    fn flags(&self, item: Item<'_>) -> u8 {
        self.names[item.at / 4] >> (item.at % 4 * 2)
    }
}

fn hash(name: &str) -> u64 {
    hash_bytes(name.as_bytes())
}
