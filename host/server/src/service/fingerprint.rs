//! Hashes a serde value in one pass: its content, and what it shows of its types.
//!
//! Digests of two builds are compared only if their outlines agree. An outline hashes the field
//! lists, variant names and kinds of values at each place in the state into 64 groups. A group that
//! is empty in one state is ignored.

use std::collections::BTreeSet;

use super::walker::{
    Compound, Error, Form, Order, Role, Scalar, Sink, Value, Variant, base_name, is_name,
};
use crate::guards::hash::{hash_bytes, mix};
use crate::guards::probe::Outline;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    /// Depends on all data, but not on the order of a map's entries.
    pub digest: u64,
    /// Depends on the fields, variants and kinds of values that occur.
    pub shape: u64,
    /// Depends on the names of the structs, which tell some `untagged` variants apart. It is not
    /// stored.
    pub structs: u64,
}

/// The order of a sequence counts, unless it is that of a hash set or a heap.
pub fn ordered(value: &dyn Value) -> Result<Fingerprint, String> {
    Hasher { is_ordered: true, ..Hasher::default() }.take(value)
}

/// The order of a sequence never counts, since restoring a set may change it.
pub fn unordered(value: &dyn Value) -> Result<Fingerprint, String> {
    Hasher::default().take(value)
}

/// The shape and the outline of a state.
///
/// `method` gets the state's default digest, and identifies how this build takes its digest, unless
/// it does so as usual. Builds with different methods have different shapes and outlines.
pub fn outline(
    value: &dyn Value,
    method: impl FnOnce(u64) -> Option<u64>,
) -> Result<(u64, Outline), String> {
    let mut hasher =
        Hasher { is_ordered: true, traits: Some(BTreeSet::new()), ..Hasher::default() };
    let Fingerprint { digest, mut shape, .. } = hasher.take(value)?;
    if let Some(method) = method(digest) {
        hasher.show(Place::default().id(), method);
        shape = mix(shape, method);
    }
    Ok((shape, Outline::of(hasher.traits.into_iter().flatten())))
}

/// By default it takes the [`unordered`] fingerprint.
#[derive(Default)]
pub struct Hasher {
    is_ordered: bool,
    /// The place of the next value.
    place: Place,
    open: Vec<Frame>,
    digest: u64,
    /// A hash of each kind of value with the names that lead to it, and the one that was added last.
    features: BTreeSet<u64>,
    last: u64,
    structs: u64,
    /// For an outline: places, and what their values show of their type.
    traits: Option<BTreeSet<(u64, u64)>>,
    /// What the unordered fingerprint misses: the order wherever that counts, and the sign of each
    /// 128-bit integer whose highest bit is set.
    pub orders: u64,
    pub signs: u64,
}

#[derive(Clone, Copy, Default)]
struct Place {
    /// A hash of the names that lead here.
    path: u64,
    depth: u64,
}

/// A compound whose parts are being hashed.
struct Frame {
    form: Form,
    place: Place,
    is_ordered: bool,
    /// The hashes of its kind and variant, and of its parts so far.
    head: u64,
    parts: u64,
    /// The hash of its parts in order, if that counts.
    order: Option<u64>,
    /// What the current part is.
    role: Role,
    is_name: bool,
    /// The hash of the key whose value is next, and the path of that value.
    key: (u64, u64),
    /// The id of its own place, and a hash of its names so far.
    origin: u64,
    names: u64,
}

#[derive(Clone, Copy)]
enum Kind {
    Bool = 1,
    Integer,
    Float,
    Text,
    Bytes,
    None,
    Some,
    Unit,
    Variant,
    Sequence,
    Map,
}

impl Place {
    const fn id(self) -> u64 {
        mix(self.path, self.depth)
    }
}

impl Hasher {
    pub fn take(&mut self, value: &dyn Value) -> Result<Fingerprint, String> {
        value.walk(self).map_err(|error| error.to_string())?;
        Ok(self.fingerprint())
    }

    pub fn fingerprint(&self) -> Fingerprint {
        let shape = self.features.iter().copied().fold(0, mix);
        Fingerprint { digest: self.digest, shape, structs: self.structs }
    }

    fn add_struct(&mut self, name: &str) {
        self.structs = self.structs.wrapping_add(hash_bytes(name.as_bytes()));
    }

    fn show(&mut self, place: u64, shown: u64) {
        if let Some(traits) = &mut self.traits {
            traits.insert((place, shown));
        }
    }

    fn note(&mut self, kind: Kind, content: u64) -> u64 {
        // `None` shows nothing of the type inside.
        if self.traits.is_some() && !matches!(kind, Kind::None) {
            self.show(self.place.id(), kind as u64);
        }
        let feature = mix(self.place.path, kind as u64);
        if std::mem::replace(&mut self.last, feature) != feature {
            self.features.insert(feature);
        }
        mix(kind as u64, content)
    }

    fn integer(&mut self, bits: u128) -> u64 {
        let word = u64::try_from(bits).unwrap_or_else(|_| hash_bytes(&bits.to_le_bytes()));
        self.note(Kind::Integer, word)
    }

    fn float(&mut self, value: f64) -> u64 {
        // The bits of a NaN differ between processors.
        self.note(Kind::Float, if value.is_nan() { u64::MAX } else { value.to_bits() })
    }

    /// Enters a variant, and returns its hash.
    fn enter(&mut self, variant: Variant) -> u64 {
        let name = hash_bytes(variant.name.as_bytes());
        self.show(mix(self.place.id(), variant.index.into()), name);
        self.place.path = mix(self.place.path, name);
        self.note(Kind::Variant, name)
    }

    /// Starts a sequence that has this type, and returns whether its order changes the digest.
    fn begin_sequence(&mut self, of: &str) -> bool {
        let collection = base_name(of);
        let has_order = !collection.ends_with("HashSet") && !collection.ends_with("BinaryHeap");
        // The same elements have another digest in another kind of set, or in a list.
        if self.traits.is_some() && (!has_order || collection.ends_with("Set")) {
            let kind = hash_bytes(collection.as_bytes());
            self.show(self.place.id(), kind);
            self.features.insert(mix(self.place.path, kind));
        }
        has_order
    }

    /// Adds the hash of a whole value to the compound around it.
    fn add(&mut self, hash: u64) {
        let Some(frame) = self.open.last_mut() else { return self.digest = hash };
        match frame.role {
            Role::Content => frame.parts = hash,
            Role::Element => frame.add(hash),
            Role::Key if frame.is_name => {
                frame.key = (hash, mix(frame.place.path, hash));
                frame.names = frame.names.wrapping_add(hash);
            }
            Role::Key => frame.key = (hash, frame.place.path),
            Role::Value => {
                frame.add(mix(frame.key.0, hash));
                if frame.is_name {
                    // The variant of a `#[serde(tag)]` enum, to which the fields after it belong.
                    frame.place.path = mix(frame.key.1, hash);
                    frame.names = frame.names.wrapping_add(hash);
                    self.place = frame.place;
                    self.note(Kind::Variant, hash);
                }
            }
        }
    }
}

impl Frame {
    fn add(&mut self, part: u64) {
        self.order = self.order.map(|order| mix(order, part));
        self.parts =
            if self.is_ordered { mix(self.parts, part) } else { self.parts.wrapping_add(part) };
    }
}

impl Sink for Hasher {
    fn begin(&mut self, role: Role, of: &'static str) {
        let Some(frame) = self.open.last_mut().filter(|_| role != Role::Content) else { return };
        (frame.role, frame.is_name) = (role, is_name(of));
        // Unlike a sequence's, the elements of a tuple each have a type of their own.
        if frame.form == Form::Tuple {
            frame.place.path = mix(frame.place.path, 0);
        }
        let path = if role == Role::Value { frame.key.1 } else { frame.place.path };
        self.place = Place { path, depth: frame.place.depth + 1 };
    }

    fn scalar(&mut self, scalar: Scalar<'_>) -> Result<(), Error> {
        let hash = match scalar {
            Scalar::Bool(value) => self.note(Kind::Bool, value.into()),
            Scalar::I64(value) => self.integer(i128::from(value).cast_unsigned()),
            Scalar::U64(value) => self.integer(value.into()),
            Scalar::I128(value) => {
                self.signs += u64::from(value < 0);
                self.integer(value.cast_unsigned())
            }
            Scalar::U128(value) => {
                self.signs = self.signs.wrapping_add(u64::from(value.cast_signed() < 0) << 32);
                self.integer(value)
            }
            Scalar::F32(value) => self.float(value.into()),
            Scalar::F64(value) => self.float(value),
            Scalar::Text(text) => self.note(Kind::Text, hash_bytes(text.as_bytes())),
            Scalar::Bytes(bytes) => self.note(Kind::Bytes, hash_bytes(bytes)),
            Scalar::None => self.note(Kind::None, 0),
            Scalar::Unit => self.note(Kind::Unit, 0),
            Scalar::UnitStruct(name) => {
                self.add_struct(name);
                self.note(Kind::Unit, 0)
            }
            Scalar::Variant(variant) => self.enter(variant),
        };
        self.add(hash);
        Ok(())
    }

    fn open(&mut self, compound: &Compound) -> Result<(), Error> {
        let Compound { form, name, variant, of, order, .. } = *compound;
        name.into_iter().for_each(|name| self.add_struct(name));
        let is_ordered = form == Form::Tuple
            || form == Form::Sequence && self.is_ordered && self.begin_sequence(of);
        let variant = variant.map(|variant| self.enter(variant));
        let (form, head) = match (form, variant) {
            (Form::Some, _) => {
                self.show(self.place.id(), Kind::Some as u64);
                (form, Kind::Some as u64)
            }
            // A variant changes the hash of its content, as `Some` does.
            (Form::Newtype, Some(variant)) => (Form::Some, variant),
            (Form::Newtype, None) => (form, 0),
            (Form::Map, _) => (form, self.note(Kind::Map, variant.unwrap_or(0))),
            (Form::Sequence | Form::Tuple, _) => {
                (form, self.note(Kind::Sequence, variant.unwrap_or(0)))
            }
        };
        self.open.push(Frame {
            form,
            place: self.place,
            is_ordered,
            head,
            parts: 0,
            order: matches!(order, Some(Order::Counts(_))).then_some(0),
            role: Role::Content,
            is_name: false,
            key: (0, 0),
            origin: self.place.id(),
            names: is_ordered.into(),
        });
        Ok(())
    }

    fn close(&mut self, _: Form) -> Result<(), Error> {
        let Frame { form, head, parts, order, origin, names, .. } =
            self.open.pop().expect("it was opened");
        if !matches!(form, Form::Some | Form::Newtype) {
            self.show(origin, mix(names, 0));
        }
        self.orders = self.orders.wrapping_add(order.unwrap_or(0));
        self.add(if form == Form::Newtype { parts } else { mix(head, parts) });
        Ok(())
    }
}

#[cfg(test)]
mod tests;
