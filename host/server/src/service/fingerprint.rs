//! Hashes a serde value twice in one pass: its content, and the names that a reader must know.

use std::any::type_name;
use std::collections::BTreeSet;

use serde::de::value::Error;
use serde::ser::{self, Serialize, Serializer};

use crate::guards::hash::{hash_bytes, mix};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    /// Depends on all data, but not on the order of a map's entries.
    pub digest: u64,
    /// Depends on the fields, variants and kinds of values that occur, but not on the data.
    pub shape: u64,
}

/// The order of a sequence counts, unless it is that of a hash set or a heap.
pub fn ordered(value: &impl Serialize) -> Result<Fingerprint, String> {
    take(value, true)
}

/// The order of a sequence never counts, since restoring a set may change it.
pub fn unordered(value: &impl Serialize) -> Result<Fingerprint, String> {
    take(value, false)
}

fn take(value: &impl Serialize, is_ordered: bool) -> Result<Fingerprint, String> {
    let mut walk = Walk { is_ordered, features: BTreeSet::new(), last: 0 };
    let digest = value.serialize(Place { walk: &mut walk, path: 0 });
    let digest = digest.map_err(|error| error.to_string())?;
    Ok(Fingerprint { digest, shape: walk.features.into_iter().fold(0, mix) })
}

struct Walk {
    is_ordered: bool,
    /// A hash of each kind of value with the names that lead to it, and the one that was added last.
    features: BTreeSet<u64>,
    last: u64,
}

/// Hashes one value.
struct Place<'w> {
    walk: &'w mut Walk,
    /// A hash of the names that lead here.
    path: u64,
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

impl<'w> Place<'w> {
    fn note(&mut self, kind: Kind, content: u64) -> u64 {
        let feature = mix(self.path, kind as u64);
        if std::mem::replace(&mut self.walk.last, feature) != feature {
            self.walk.features.insert(feature);
        }
        mix(kind as u64, content)
    }

    /// Enters a variant, and returns its hash.
    fn enter(&mut self, variant: &str) -> u64 {
        let name = hash_bytes(variant.as_bytes());
        self.path = mix(self.path, name);
        self.note(Kind::Variant, name)
    }

    fn open(mut self, kind: Kind, variant: Option<&str>, is_ordered: bool) -> Parts<'w> {
        let variant = variant.map_or(0, |variant| self.enter(variant));
        Parts { head: self.note(kind, variant), place: self, is_ordered, parts: 0, key: (0, 0) }
    }
}

impl Parts<'_> {
    fn hash<T: Serialize + ?Sized>(&mut self, path: u64, value: &T) -> Result<u64, Error> {
        value.serialize(Place { walk: self.place.walk, path })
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
        self.key = (key, if is_name::<T>() { mix(path, key) } else { path });
        Ok(())
    }

    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let (key, path) = self.key;
        let value = self.hash(path, value)?;
        if is_name::<T>() {
            // The variant of a `#[serde(tag)]` enum, to which the fields after it belong.
            self.place.path = mix(path, value);
            self.place.note(Kind::Variant, value);
        }
        self.add(mix(key, value));
        Ok(())
    }

    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        self.key(name)?;
        self.value(value)
    }
}

/// Data in an owned type is a `String`. A bare `str` is a name that serde's derived code supplies.
fn is_name<T: ?Sized>() -> bool {
    type_name::<T>() == type_name::<str>()
}

/// serde writes sets as sequences, so only their type tells them apart.
fn has_no_order<T>() -> bool {
    let outer = type_name::<T>().split('<').next().unwrap_or_default();
    outer.ends_with("HashSet") || outer.ends_with("BinaryHeap")
}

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
        Ok(mix(Kind::Some as u64, value.serialize(self)?))
    }

    fn serialize_unit(mut self) -> Result<u64, Error> {
        Ok(self.note(Kind::Unit, 0))
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<u64, Error> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(
        mut self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<u64, Error> {
        Ok(self.enter(variant))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<u64, Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        mut self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<u64, Error> {
        let variant = self.enter(variant);
        Ok(mix(variant, value.serialize(self)?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'w>, Error> {
        let is_ordered = self.walk.is_ordered;
        Ok(self.open(Kind::Sequence, None, is_ordered))
    }

    fn collect_seq<I>(self, items: I) -> Result<u64, Error>
    where
        I: IntoIterator,
        I::Item: Serialize,
    {
        let is_ordered = self.walk.is_ordered && !has_no_order::<I>();
        let mut parts = self.open(Kind::Sequence, None, is_ordered);
        items.into_iter().try_for_each(|item| parts.element(&item))?;
        ser::SerializeSeq::end(parts)
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts<'w>, Error> {
        Ok(self.open(Kind::Sequence, None, true))
    }

    fn serialize_tuple_struct(self, _: &'static str, length: usize) -> Result<Parts<'w>, Error> {
        self.serialize_tuple(length)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'w>, Error> {
        Ok(self.open(Kind::Sequence, Some(variant), true))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Parts<'w>, Error> {
        Ok(self.open(Kind::Map, None, false))
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Parts<'w>, Error> {
        self.serialize_map(None)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'w>, Error> {
        Ok(self.open(Kind::Map, Some(variant), false))
    }
}

/// Implements serde's traits for compound values by the methods of [`Parts`].
macro_rules! parts {
    ($($trait:ident { $($method:ident($($name:ident)?) => $own:ident),* })*) => {$(
        impl ser::$trait for Parts<'_> {
            type Ok = u64;
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                value: &T,
            ) -> Result<(), Error> {
                self.$own($($name,)? value)
            })*

            fn end(self) -> Result<u64, Error> {
                Ok(mix(self.head, self.parts))
            }
        }
    )*};
}

parts! {
    SerializeSeq { serialize_element() => element }
    SerializeTuple { serialize_element() => position }
    SerializeTupleStruct { serialize_field() => position }
    SerializeTupleVariant { serialize_field() => position }
    SerializeMap { serialize_key() => key, serialize_value() => value }
    SerializeStruct { serialize_field(name) => field }
    SerializeStructVariant { serialize_field(name) => field }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet};

    use serde::Serialize;
    use serde_json::json;

    use super::*;

    fn digest(value: &impl Serialize) -> u64 {
        ordered(value).unwrap().digest
    }

    fn shape(value: &impl Serialize) -> u64 {
        ordered(value).unwrap().shape
    }

    #[test]
    fn the_order_of_maps_and_hash_sets_does_not_count() {
        let set = || (0..100).collect::<HashSet<u32>>();
        let map = || (0..100).map(|key| (key, set())).collect::<HashMap<u32, _>>();
        assert!(map().keys().ne(map().keys()), "each has an order of its own");
        assert_eq!(digest(&map()), digest(&map()));
        assert_eq!(digest(&map()), digest(&map().into_iter().collect::<BTreeMap<_, _>>()));
        let heap = |items: [u8; 3]| BinaryHeap::from(items);
        assert_eq!(digest(&heap([3, 1, 2])), digest(&heap([3, 2, 1])));
    }

    #[test]
    fn any_other_difference_counts() {
        let digests = [
            digest(&vec![1, 2]),
            digest(&vec![2, 1]),
            digest(&vec![set_of(1), set_of(2)]),
            digest(&vec![set_of(2), set_of(1)]),
            digest(&BTreeMap::from([(1, 2), (3, 4)])),
            digest(&BTreeMap::from([(1, 4), (3, 2)])),
            digest(&BTreeMap::from([(2, 1), (4, 3)])),
            digest(&None::<Option<u8>>),
            digest(&Some(None::<u8>)),
            digest(&("a", "")),
            digest(&("", "a")),
            digest(&-1),
            digest(&u64::MAX),
            digest(&Ok::<u8, u8>(1)),
            digest(&Err::<u8, u8>(1)),
        ];
        assert_eq!(BTreeSet::from(digests).len(), digests.len());
        assert_eq!(unordered(&vec![1, 2]), unordered(&vec![2, 1]));
    }

    fn set_of(item: u8) -> HashSet<u8> {
        HashSet::from([item])
    }

    #[test]
    fn a_shape_has_the_names_and_not_the_data() {
        #[derive(Serialize)]
        #[serde(tag = "type")]
        enum Tagged {
            Push { job: String },
            Cancel { job: String },
            Note { job: String, extra: u8 },
            Flat(Flat),
        }
        #[derive(Serialize)]
        struct Flat {
            #[serde(skip_serializing_if = "Option::is_none")]
            extra: Option<u8>,
            #[serde(flatten)]
            rest: serde_json::Value,
        }
        let job = String::new;
        let flat = |extra, rest| shape(&Tagged::Flat(Flat { extra, rest }));
        assert_eq!(shape(&Tagged::Push { job: job() }), shape(&Tagged::Push { job: "a".into() }));
        assert_eq!(flat(None, json!({"a": 1})), flat(None, json!({"b": 2, "c": 3})));
        let shapes = [
            shape(&Tagged::Push { job: job() }),
            shape(&Tagged::Cancel { job: job() }),
            shape(&Tagged::Note { job: job(), extra: 0 }),
            flat(None, json!({"a": 1})),
            flat(Some(1), json!({"a": 1})),
        ];
        assert_eq!(BTreeSet::from(shapes).len(), shapes.len());
    }

    /// Shapes are stored in logs, and digests are compared between versions.
    #[test]
    fn the_hashes_never_change() {
        let value = (Ok::<_, ()>("text"), BTreeMap::from([(-1, Some(0.5))]), [true]);
        assert_eq!(
            ordered(&value),
            Ok(Fingerprint { digest: 15178422736271730907, shape: 12657060576538379481 })
        );
    }
}
