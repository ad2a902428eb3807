//! Counts what a value has at each place, as it was written and as its reader has kept it.
//!
//! A place is a path of names. All elements of a collection share one, so their order does not
//! count, and the census grows with the types and not with the data.

use std::collections::BTreeMap;

use rmpv::ValueRef;

use crate::guards::hash::{hash_bytes, mix};

pub struct Census {
    pub places: Vec<Place>,
    /// Whether the reader's value has more places than fit. The other names count as elements.
    pub is_full: bool,
}

/// An index of [`Census::places`].
pub type Id = usize;

pub const ROOT: Id = 0;

#[derive(Default)]
pub struct Place {
    pub parent: Id,
    /// Empty for the root and for the parts of a collection.
    pub name: Box<str>,
    pub is_variant: bool,
    /// The fields, and the variants that have content. A recursive type leads back to an ancestor.
    pub fields: BTreeMap<Box<str>, Id>,
    /// The variants without content, and the tags.
    pub variants: BTreeMap<Box<str>, Id>,
    /// The elements, keys and values of a collection.
    pub parts: Option<Id>,
    /// What the reader's type is here.
    pub is_tuple: bool,
    pub is_bytes: bool,
    /// Whether `RETIRED_FIELDS` has this place, although the reader keeps some of its values.
    pub is_retired: bool,
    pub written: Tally,
    pub kept: Tally,
}

#[derive(Clone, Copy)]
pub enum Step<'a> {
    Field(&'a str),
    Variant(&'a str),
    Parts,
}

/// The values at one place.
#[derive(Clone, Copy, Default)]
pub struct Tally {
    /// How often its name occurs, and how often the writer has noted it as a name.
    pub count: u64,
    pub noted: u64,
    pub collections: u64,
    /// The elements of sequences and the entries of maps, and the entries alone.
    pub elements: u64,
    pub entries: u64,
    /// The scalars, those that are texts, and the sum of their hashes.
    pub scalars: u64,
    pub texts: u64,
    pub sum: u64,
    /// The same for the variants without content, hashed as texts.
    pub variants: u64,
    pub variant_sum: u64,
    /// The sum of hashes of the kinds of values, some of which are encoded alike. Only if kept.
    pub kinds: u64,
}

impl Census {
    pub fn new() -> Self {
        Self { places: vec![Place::default()], is_full: false }
    }

    pub fn find(&self, from: Id, step: Step<'_>) -> Option<Id> {
        let place = &self.places[from];
        match step {
            Step::Field(name) => place.fields.get(name).copied(),
            Step::Variant(name) => place.variants.get(name).copied(),
            Step::Parts => place.parts,
        }
    }

    /// Finds or adds a place. `None` if the census is full.
    pub fn enter(&mut self, from: Id, step: Step<'_>) -> Option<Id> {
        if let Some(known) = self.find(from, step) {
            return Some(known);
        }
        if self.places.len() == PLACES {
            return None;
        }
        let (name, is_variant, ancestor) = match step {
            Step::Field(name) => {
                (name, false, self.path(from).find(|id| &*self.places[*id].name == name))
            }
            Step::Variant(name) => (name, true, None),
            Step::Parts => ("", false, None),
        };
        let id = ancestor.filter(|_| !name.is_empty()).unwrap_or_else(|| {
            self.places.push(Place {
                parent: from,
                name: name.into(),
                is_variant,
                ..Place::default()
            });
            self.places.len() - 1
        });
        let place = &mut self.places[from];
        match step {
            Step::Field(_) => place.fields.insert(name.into(), id),
            Step::Variant(_) => place.variants.insert(name.into(), id),
            Step::Parts => place.parts.replace(id),
        };
        Some(id)
    }

    /// A place and its ancestors, without the root.
    pub fn path(&self, id: Id) -> impl Iterator<Item = Id> {
        std::iter::successors(Some(id), |id| Some(self.places[*id].parent))
            .take_while(|id| *id != ROOT)
    }

    /// The places directly inside one, without those that lead back to an ancestor.
    pub fn children(&self, id: Id) -> impl Iterator<Item = Id> {
        let place = &self.places[id];
        let inside = place.fields.values().copied().chain(place.parts);
        inside.filter(move |it| *it != id && self.places[*it].parent == id)
    }

    /// The innermost field that contains a place.
    pub fn field_of(&self, id: Id) -> Option<Id> {
        self.path(id).find(|id| self.places[self.places[*id].parent].parts != Some(*id))
    }

    /// The names that lead to a place, after that of the root.
    pub fn describe(&self, root: &str, id: Id) -> String {
        let names = self.path(id).map(|id| &*self.places[id].name).filter(|name| !name.is_empty());
        let mut names: Vec<_> = names.chain([root]).collect();
        names.reverse();
        names.join(".")
    }
}

impl Tally {
    /// Equal numbers and equal bytes have the same hash in any encoding.
    pub fn add_scalar(&mut self, scalar: &ValueRef<'_>) {
        let hash = match scalar {
            ValueRef::Nil | ValueRef::Array(_) | ValueRef::Map(_) => mix(0, 0),
            ValueRef::Boolean(value) => mix(1, u64::from(*value)),
            ValueRef::Integer(number) => {
                let signed = number.as_i64().map_or(0, i128::from);
                hash_bytes(&number.as_u64().map_or(signed, i128::from).to_be_bytes())
            }
            ValueRef::F32(number) => hash_float((*number).into()),
            ValueRef::F64(number) => hash_float(*number),
            ValueRef::String(text) => hash_bytes(text.as_bytes()),
            // An integer of 128 bits is encoded as 16 bytes.
            ValueRef::Binary(bytes) => hash_bytes(bytes),
            ValueRef::Ext(kind, bytes) => mix(kind.cast_unsigned().into(), hash_bytes(bytes)),
        };
        self.scalars += 1;
        self.texts += u64::from(matches!(scalar, ValueRef::String(_)));
        self.sum = self.sum.wrapping_add(hash);
    }

    pub fn add_kind(&mut self, kind: &str) {
        self.kinds = self.kinds.wrapping_add(hash_bytes(kind.as_bytes()));
    }

    pub fn add_variant(&mut self, name: &str) {
        self.variants += 1;
        self.variant_sum = self.variant_sum.wrapping_add(hash_bytes(name.as_bytes()));
    }

    /// Whether the scalars are the same, even if some texts have become variants.
    pub const fn has_scalars_of(&self, other: &Self) -> bool {
        self.sum == other.sum || self.whole_sum() == other.whole_sum()
    }

    /// The sum of the scalars and the variants.
    pub const fn whole_sum(&self) -> u64 {
        self.sum.wrapping_add(self.variant_sum)
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the number is whole and in range")]
fn hash_float(number: f64) -> u64 {
    if number.fract() == 0.0 && number.abs() < 1e30 && number.to_bits() != (-0.0_f64).to_bits() {
        return hash_bytes(&(number as i128).to_be_bytes());
    }
    mix(2, if number.is_nan() { u64::MAX } else { number.to_bits() })
}

pub const PLACES: usize = 16_384;
