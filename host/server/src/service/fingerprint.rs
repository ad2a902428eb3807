//! Hashes a serde value in one pass: its content, and what it shows of its types.
//!
//! Digests of two builds are compared only if their outlines agree. An outline hashes the field
//! lists, variant names and kinds of values at each place in the state into 64 groups. A group that
//! is empty in one state is ignored.

use std::any::type_name;
use std::collections::BTreeSet;

use serde::de::value::Error;
use serde::ser::{self, Serialize, Serializer};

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
pub fn ordered(value: &impl Serialize) -> Result<Fingerprint, String> {
    Walk::new(true).take(value)
}

/// The order of a sequence never counts, since restoring a set may change it.
pub fn unordered(value: &impl Serialize) -> Result<Fingerprint, String> {
    Walk::new(false).take(value)
}

/// The shape and the outline of a state.
///
/// `method` gets the state's default digest, and identifies how this build takes its digest, unless
/// it does so as usual. Builds with different methods have different shapes and outlines.
pub fn outline(
    value: &impl Serialize,
    method: impl FnOnce(u64) -> Option<u64>,
) -> Result<(u64, Outline), String> {
    let mut walk = Walk { traits: Some(BTreeSet::new()), ..Walk::new(true) };
    let Fingerprint { digest, mut shape, .. } = walk.take(value)?;
    if let Some(method) = method(digest) {
        walk.show(ROOT, method);
        shape = mix(shape, method);
    }
    Ok((shape, Outline::of(walk.traits.into_iter().flatten())))
}

/// The place of the whole value.
const ROOT: u64 = mix(0, 0);

struct Walk {
    is_ordered: bool,
    /// A hash of each kind of value with the names that lead to it, and the one that was added last.
    features: BTreeSet<u64>,
    last: u64,
    structs: u64,
    /// For an outline: places, and what their values show of their type.
    traits: Option<BTreeSet<(u64, u64)>>,
}

/// Hashes one value.
struct Place<'w> {
    walk: &'w mut Walk,
    /// A hash of the names that lead here.
    path: u64,
    depth: u64,
    /// The name of the value's type.
    of: &'static str,
}

/// Hashes the parts of a value.
struct Parts<'w> {
    place: Place<'w>,
    is_ordered: bool,
    /// The hashes of the value's kind and variant, and of its parts so far.
    head: u64,
    parts: u64,
    /// The hash of the key whose value is next, and the path of that value.
    key: (u64, u64),
    /// The value's own place, and a hash of its names so far.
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

impl Walk {
    const fn new(is_ordered: bool) -> Self {
        Self { is_ordered, features: BTreeSet::new(), last: 0, structs: 0, traits: None }
    }

    fn take<T: Serialize>(&mut self, value: &T) -> Result<Fingerprint, String> {
        let digest = value.serialize(Place { walk: self, path: 0, depth: 0, of: type_name::<T>() });
        let digest = digest.map_err(|error| error.to_string())?;
        let shape = self.features.iter().copied().fold(0, mix);
        Ok(Fingerprint { digest, shape, structs: self.structs })
    }

    fn add_struct(&mut self, name: &str) {
        self.structs = self.structs.wrapping_add(hash_bytes(name.as_bytes()));
    }

    fn show(&mut self, place: u64, shown: u64) {
        if let Some(traits) = &mut self.traits {
            traits.insert((place, shown));
        }
    }
}

impl<'w> Place<'w> {
    const fn id(&self) -> u64 {
        mix(self.path, self.depth)
    }

    fn note(&mut self, kind: Kind, content: u64) -> u64 {
        // `None` shows nothing of the type inside.
        if !matches!(kind, Kind::None) {
            self.walk.show(self.id(), kind as u64);
        }
        let feature = mix(self.path, kind as u64);
        if std::mem::replace(&mut self.walk.last, feature) != feature {
            self.walk.features.insert(feature);
        }
        mix(kind as u64, content)
    }

    /// Enters a variant, and returns its hash.
    fn enter(&mut self, (index, variant): (u32, &str)) -> u64 {
        let name = hash_bytes(variant.as_bytes());
        self.walk.show(mix(self.id(), index.into()), name);
        self.path = mix(self.path, name);
        self.note(Kind::Variant, name)
    }

    /// Starts a sequence that has this type.
    fn sequence(self, type_name: &str) -> Parts<'w> {
        if !self.walk.is_ordered {
            return self.open(Kind::Sequence, None, false);
        }
        let collection = collection_of(type_name);
        let has_order = !collection.ends_with("HashSet") && !collection.ends_with("BinaryHeap");
        // The same elements have another digest in another kind of set, or in a list.
        if self.walk.traits.is_some() && (!has_order || collection.ends_with("Set")) {
            let kind = hash_bytes(collection.as_bytes());
            self.walk.show(self.id(), kind);
            self.walk.features.insert(mix(self.path, kind));
        }
        self.open(Kind::Sequence, None, has_order)
    }

    fn open(mut self, kind: Kind, variant: Option<(u32, &str)>, is_ordered: bool) -> Parts<'w> {
        let variant = variant.map_or(0, |variant| self.enter(variant));
        let (head, origin, names) = (self.note(kind, variant), self.id(), is_ordered.into());
        Parts { head, place: self, is_ordered, parts: 0, key: (0, 0), origin, names }
    }
}

impl Parts<'_> {
    fn hash<T: Serialize + ?Sized>(&mut self, path: u64, value: &T) -> Result<u64, Error> {
        let depth = self.place.depth + 1;
        value.serialize(Place { walk: self.place.walk, path, depth, of: type_name::<T>() })
    }

    fn add(&mut self, part: u64) {
        self.parts =
            if self.is_ordered { mix(self.parts, part) } else { self.parts.wrapping_add(part) };
    }

    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let part = self.hash(self.place.path, value)?;
        self.add(part);
        Ok(())
    }

    /// Unlike a sequence's, the elements of a tuple each have a type of their own.
    fn position<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.place.path = mix(self.place.path, 0);
        self.element(value)
    }

    fn key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        let (path, key) = (self.place.path, self.hash(self.place.path, key)?);
        self.key = (key, path);
        if is_name::<T>() {
            self.key.1 = mix(path, key);
            self.names = self.names.wrapping_add(key);
        }
        Ok(())
    }

    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let (key, path) = self.key;
        let value = self.hash(path, value)?;
        if is_name::<T>() {
            // The variant of a `#[serde(tag)]` enum, to which the fields after it belong.
            self.place.path = mix(path, value);
            self.place.note(Kind::Variant, value);
            self.names = self.names.wrapping_add(value);
        }
        self.add(mix(key, value));
        Ok(())
    }

    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        self.key(name)?;
        self.value(value)
    }

    fn close(self) -> Result<u64, Error> {
        self.place.walk.show(self.origin, mix(self.names, 0));
        Ok(mix(self.head, self.parts))
    }
}

/// Data in an owned type is a `String`. A bare `str` is a name that serde's derived code supplies.
pub fn is_name<T: ?Sized>() -> bool {
    type_name::<T>() == type_name::<str>()
}

/// serde writes sets as sequences, so only the name of their type tells them apart.
fn collection_of(type_name: &str) -> &str {
    let is_wrapper = |name: &&str| WRAPPERS.iter().any(|wrapper| name.ends_with(wrapper));
    let outer = type_name.split('<').find(|name| !is_wrapper(name)).unwrap_or_default();
    outer.rsplit(':').next().unwrap_or_default()
}

/// Types that serialize as their content does.
const WRAPPERS: [&str; 8] =
    ["::Arc", "::Rc", "::Box", "::Cow", "::Option", "::Mutex", "::RwLock", "::RefCell"];

/// Defines methods that convert their argument and pass it to a wider one.
macro_rules! widen {
    ($($method:ident($type:ty) => $wider:ident),* $(,)?) => {$(
        fn $method(self, value: $type) -> Result<u64, Error> {
            self.$wider(value.into())
        }
    )*};
}

impl<'w> Serializer for Place<'w> {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Parts<'w>;
    type SerializeTuple = Parts<'w>;
    type SerializeTupleStruct = Parts<'w>;
    type SerializeTupleVariant = Parts<'w>;
    type SerializeMap = Parts<'w>;
    type SerializeStruct = Parts<'w>;
    type SerializeStructVariant = Parts<'w>;

    widen! {
        serialize_i8(i8) => serialize_i128,
        serialize_i16(i16) => serialize_i128,
        serialize_i32(i32) => serialize_i128,
        serialize_i64(i64) => serialize_i128,
        serialize_u8(u8) => serialize_u128,
        serialize_u16(u16) => serialize_u128,
        serialize_u32(u32) => serialize_u128,
        serialize_u64(u64) => serialize_u128,
        serialize_f32(f32) => serialize_f64,
    }

    fn serialize_bool(mut self, value: bool) -> Result<u64, Error> {
        Ok(self.note(Kind::Bool, value.into()))
    }

    fn serialize_i128(self, value: i128) -> Result<u64, Error> {
        self.serialize_u128(value.cast_unsigned())
    }

    fn serialize_u128(mut self, value: u128) -> Result<u64, Error> {
        let word = u64::try_from(value).unwrap_or_else(|_| hash_bytes(&value.to_le_bytes()));
        Ok(self.note(Kind::Integer, word))
    }

    fn serialize_f64(mut self, value: f64) -> Result<u64, Error> {
        // The bits of a NaN differ between processors.
        Ok(self.note(Kind::Float, if value.is_nan() { u64::MAX } else { value.to_bits() }))
    }

    fn serialize_char(self, value: char) -> Result<u64, Error> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(mut self, value: &str) -> Result<u64, Error> {
        Ok(self.note(Kind::Text, hash_bytes(value.as_bytes())))
    }

    fn serialize_bytes(mut self, value: &[u8]) -> Result<u64, Error> {
        Ok(self.note(Kind::Bytes, hash_bytes(value)))
    }

    fn serialize_none(mut self) -> Result<u64, Error> {
        Ok(self.note(Kind::None, 0))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Error> {
        self.walk.show(self.id(), Kind::Some as u64);
        Ok(mix(Kind::Some as u64, value.serialize(self)?))
    }

    fn serialize_unit(mut self) -> Result<u64, Error> {
        Ok(self.note(Kind::Unit, 0))
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result<u64, Error> {
        self.walk.add_struct(name);
        self.serialize_unit()
    }

    fn serialize_unit_variant(
        mut self,
        _: &'static str,
        index: u32,
        variant: &'static str,
    ) -> Result<u64, Error> {
        Ok(self.enter((index, variant)))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<u64, Error> {
        self.walk.add_struct(name);
        value.serialize(Self { of: type_name::<T>(), ..self })
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        mut self,
        _: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<u64, Error> {
        let variant = self.enter((index, variant));
        Ok(mix(variant, value.serialize(Self { of: type_name::<T>(), ..self })?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'w>, Error> {
        let type_name = self.of;
        Ok(self.sequence(type_name))
    }

    fn collect_seq<I>(self, items: I) -> Result<u64, Error>
    where
        I: IntoIterator,
        I::Item: Serialize,
    {
        let mut parts = self.sequence(type_name::<I>());
        items.into_iter().try_for_each(|item| parts.element(&item))?;
        ser::SerializeSeq::end(parts)
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts<'w>, Error> {
        Ok(self.open(Kind::Sequence, None, true))
    }

    fn serialize_tuple_struct(self, name: &'static str, length: usize) -> Result<Parts<'w>, Error> {
        self.walk.add_struct(name);
        self.serialize_tuple(length)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'w>, Error> {
        Ok(self.open(Kind::Sequence, Some((index, variant)), true))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Parts<'w>, Error> {
        Ok(self.open(Kind::Map, None, false))
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Parts<'w>, Error> {
        self.walk.add_struct(name);
        self.serialize_map(None)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'w>, Error> {
        Ok(self.open(Kind::Map, Some((index, variant)), false))
    }
}

/// Implements serde's traits for compound values by the methods of a type `Parts`.
macro_rules! serialize_parts {
    ($ok:ty) => {
        $crate::service::fingerprint::serialize_parts! {
            $ok;
            SerializeSeq { serialize_element() => element }
            SerializeTuple { serialize_element() => position }
            SerializeTupleStruct { serialize_field() => position }
            SerializeTupleVariant { serialize_field() => position }
            SerializeMap { serialize_key() => key, serialize_value() => value }
            SerializeStruct { serialize_field(name) => field }
            SerializeStructVariant { serialize_field(name) => field }
        }
    };
    ($ok:ty; $($trait:ident { $($method:ident($($name:ident)?) => $own:ident),* })*) => {$(
        impl ser::$trait for Parts<'_> {
            type Ok = $ok;
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                value: &T,
            ) -> Result<(), Error> {
                self.$own($($name,)? value)
            })*

            fn end(self) -> Result<$ok, Error> {
                self.close()
            }
        }
    )*};
}
pub(super) use serialize_parts;

serialize_parts!(u64);

#[cfg(test)]
mod tests;
