//! Writes as `rmp_serde` does, but marks options, shortens 128-bit numbers and records the names.

use std::any::type_name;
use std::collections::BTreeMap;
use std::rc::Rc;

use rmp::encode::{write_array_len, write_map_len};
use rmp_serde::encode::Error;
use serde::ser::{self, Serialize, Serializer};

use super::item::{Head, NIL, SOME};
use super::names::{Checkpoint, Cursor, Names};
use super::reader::DEPTH;
use crate::guards::hash::{hash_bytes, mix};
use crate::service::fingerprint::{self, is_name};

#[derive(Default)]
pub struct Writer {
    pub bytes: Vec<u8>,
    pub names: Names,
    pub has_marks: bool,
    /// An empty `Rc` would cost each response an allocation.
    defaults: Option<Rc<Defaults>>,
    sample: Option<Sample>,
    /// A field, and its values so far, except those inside another one.
    watched: Option<(Field, Vec<DefaultValue>)>,
    depth: usize,
    /// After an error, the names that lead to its cause, the innermost first.
    culprit: Vec<String>,
}

/// Identifies a field of a type, within this process.
pub type Field = u64;

pub type Defaults = BTreeMap<Field, DefaultValue>;

/// What a field is if it is missing.
pub struct DefaultValue {
    pub bytes: Vec<u8>,
    /// Recognizes a hash map or a hash set in another order.
    pub digest: u64,
}

/// Where a field occurs first in a sample.
#[derive(Clone, Copy)]
pub struct Occurrence {
    /// That of its name among the names.
    index: usize,
    /// Identifies the type that has the field.
    pub owner: u64,
    /// That of its value, unless the sample has shortened the value.
    pub digest: Option<u64>,
}

/// What a writer learns about a value's types.
#[derive(Default)]
struct Sample {
    /// A long collection keeps this many elements, and those that show a new field.
    elements: usize,
    fields: BTreeMap<Field, Occurrence>,
    /// How many elements have been left out.
    omitted: usize,
    /// The names of the types, by their address.
    types: BTreeMap<u64, &'static str>,
}

/// Writes one value.
struct Place<'w> {
    writer: &'w mut Writer,
    /// Identifies the value's type and variant.
    owner: u64,
}

/// Writes the parts of a value.
struct Parts<'w> {
    place: Place<'w>,
    is_map: bool,
    /// Where the parts start, and whether the header before them has to wait for the count.
    first: Position,
    lacks_header: bool,
    count: usize,
    /// Where the current element or entry starts, and how many fields were known then.
    start: (Position, usize),
    /// The field whose value is next.
    field: Option<Field>,
}

#[derive(Clone, Copy, Default)]
struct Position {
    at: usize,
    names: Checkpoint,
}

impl Writer {
    pub fn with_defaults(defaults: Rc<Defaults>) -> Self {
        Self { defaults: Some(defaults), ..Self::default() }
    }

    /// A writer that shortens collections to this many elements, without losing any field.
    pub fn sampling(elements: usize) -> Self {
        Self { sample: Some(Sample { elements, ..Sample::default() }), ..Self::default() }
    }

    /// A writer that collects the values of one field.
    pub fn watching(field: Field) -> Self {
        Self { watched: Some((field, Vec::new())), ..Self::default() }
    }

    pub fn into_watched(self) -> Vec<DefaultValue> {
        self.watched.map_or_else(Vec::new, |(_, values)| values)
    }

    pub fn write<T: Serialize>(self, value: &T) -> Result<Self, String> {
        self.write_as("response", value)
    }

    /// An error names its place, starting with `root`.
    pub fn write_as<T: Serialize>(mut self, root: &str, value: &T) -> Result<Self, String> {
        let Err(error) = self.value(value) else { return Ok(self) };
        self.culprit.dedup();
        let names = self.culprit.iter().rev().take(SHOWN_NAMES).map(String::as_str);
        Err(format!("{error}, at `{}`", Vec::from_iter([root].into_iter().chain(names)).join(".")))
    }

    /// The fields of a sample, each with the offset of its first name.
    pub fn fields(&self) -> impl Iterator<Item = (Field, usize, Occurrence)> {
        let mut names = Cursor::new(&self.names.packed);
        let offsets: Vec<_> = std::iter::from_fn(|| names.advance()).collect();
        let fields = self.sample.iter().flat_map(|sample| &sample.fields);
        fields.map(move |(field, first)| (*field, offsets[first.index], *first))
    }

    /// Whether a sample has a type that cannot be cloned, and so is normally behind an `Arc`.
    pub fn has_shared_type(&self) -> bool {
        let mut types = self.sample.iter().flat_map(|sample| sample.types.values());
        types.any(|name| {
            ["::Mutex<", "::RwLock<", "atomic::Atomic"].iter().any(|it| name.contains(it))
        })
    }

    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let name = type_name::<T>();
        let owner = name.as_ptr().addr() as u64;
        if let Some(sample) = &mut self.sample {
            sample.types.insert(owner, name);
        }
        value.serialize(Place { writer: self, owner })
    }

    /// Notes that a name is next.
    fn begin_name(&mut self) {
        self.names.push(self.bytes.len());
    }

    const fn position(&self) -> Position {
        Position { at: self.bytes.len(), names: self.names.checkpoint() }
    }

    fn insert(&mut self, Position { at, names }: Position, bytes: &[u8]) {
        self.bytes.splice(at..at, bytes.iter().copied());
        self.names.shift(names, bytes.len());
    }

    /// Writes a field's value, and notes it if the field is watched or new to the sample.
    fn field_value<T: Serialize + ?Sized>(&mut self, field: Field, value: &T) -> Result<(), Error> {
        let (at, index) = (self.bytes.len(), self.names.count - 1);
        let omitted = self.sample.as_ref().map(|sample| sample.omitted);
        let watched = self.watched.take_if(|(watched, _)| *watched == field);
        self.value(value)?;
        if let Some((_, mut values)) = watched {
            let bytes = self.bytes[at..].to_vec();
            values.extend(digest(value).map(|digest| DefaultValue { bytes, digest }));
            self.watched = Some((field, values));
        }
        if let Some(sample) = self.sample.as_mut().filter(|sample| Some(sample.omitted) == omitted)
            && let Some(first) = sample.fields.get_mut(&field).filter(|first| first.index == index)
        {
            first.digest = digest(value);
        }
        Ok(())
    }

    /// Compares a field's value, which starts at this offset, with the default.
    fn is_default<T: Serialize + ?Sized>(&self, field: Field, at: usize, value: &T) -> bool {
        let bytes = &self.bytes[at..];
        let has_parts =
            || matches!(Head::read(&mut &*bytes), Some(Head::Array(1..) | Head::Map(1..)));
        self.defaults.as_ref().and_then(|it| it.get(&field)).is_some_and(|default| {
            let may_be_reordered = default.bytes.len() == bytes.len() && has_parts();
            default.bytes == bytes || may_be_reordered && digest(value) == Some(default.digest)
        })
    }
}

impl<'w> Place<'w> {
    fn plain(&mut self) -> rmp_serde::Serializer<&mut Vec<u8>> {
        rmp_serde::Serializer::new(&mut self.writer.bytes)
    }

    /// Starts a variant that has content.
    fn enter(mut self, variant: &str) -> Result<Self, Error> {
        write_map_len(&mut self.writer.bytes, 1)?;
        self.writer.begin_name();
        self.plain().serialize_str(variant)?;
        Ok(Self { owner: mix(self.owner, hash_bytes(variant.as_bytes())), ..self })
    }

    fn open(self, is_map: bool, length: Option<usize>) -> Result<Parts<'w>, Error> {
        self.writer.depth += 1;
        if self.writer.depth >= DEPTH {
            return Err(ser::Error::custom(format_args!(
                "values nest more than {} deep",
                DEPTH - 1
            )));
        }
        let length = length.filter(|_| self.writer.sample.is_none());
        length.map_or(Ok(()), |length| write_header(&mut self.writer.bytes, is_map, length))?;
        let (first, lacks_header) = (self.writer.position(), length.is_none());
        let start = (first, 0);
        Ok(Parts { place: self, is_map, first, lacks_header, count: 0, start, field: None })
    }
}

fn digest<T: Serialize + ?Sized>(value: &T) -> Option<u64> {
    fingerprint::ordered(&value).ok().map(|fingerprint| fingerprint.digest)
}

fn write_header(bytes: &mut Vec<u8>, is_map: bool, length: usize) -> Result<(), Error> {
    let length = u32::try_from(length).map_err(<Error as ser::Error>::custom)?;
    if is_map { write_map_len(bytes, length) } else { write_array_len(bytes, length) }?;
    Ok(())
}

impl Parts<'_> {
    fn begin(&mut self) {
        let writer = &self.place.writer;
        self.start = (writer.position(), writer.sample.as_ref().map_or(0, |it| it.fields.len()));
        self.count += 1;
    }

    /// Takes the last element or entry back, if a sample does not need it.
    fn prune(&mut self) {
        let (writer, (start, fields)) = (&mut *self.place.writer, self.start);
        // A type may insist on the length of a short collection.
        let is_long = start.at - self.first.at > MAX_WHOLE_BYTES;
        if let Some(sample) = writer.sample.as_mut().filter(|_| is_long)
            && self.count > sample.elements
            && sample.fields.len() == fields
        {
            sample.omitted += 1;
            writer.bytes.truncate(start.at);
            writer.names.truncate(start.names);
            self.count -= 1;
        }
    }

    fn position<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.begin();
        self.place.writer.value(value)
    }

    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.position(value).map(|()| self.prune())
    }

    fn key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.begin();
        let writer = &mut *self.place.writer;
        if !is_name::<T>() {
            return writer.value(key);
        }
        let index = writer.names.count;
        writer.begin_name();
        writer.value(key)?;
        let field = mix(self.place.owner, hash_bytes(&writer.bytes[self.start.0.at..]));
        if let Some(sample) = writer.sample.as_mut().filter(|it| it.fields.len() < SAMPLED_FIELDS) {
            let first = Occurrence { index, owner: self.place.owner, digest: None };
            sample.fields.entry(field).or_insert(first);
        }
        self.field = Some(field);
        Ok(())
    }

    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let writer = &mut *self.place.writer;
        let Some(field) = self.field.take() else {
            return writer.value(value).map(|()| self.prune());
        };
        let (name, at) = (self.start.0, writer.bytes.len());
        if is_name::<T>() {
            // The variant of a `#[serde(tag)]` enum, to which the fields after it belong.
            writer.begin_name();
            writer.value(value)?;
            self.place.owner = mix(self.place.owner, hash_bytes(&writer.bytes[at..]));
        } else if let Err(error) = writer.field_value(field, value) {
            writer.culprit.extend(rmp_serde::from_slice(&writer.bytes[name.at..at]).ok());
            return Err(error);
        }
        if writer.is_default(field, at, value) {
            writer.names.flag_as_default(name.names);
        }
        Ok(())
    }

    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        self.key(name)?;
        self.value(value)
    }

    fn close(self) -> Result<(), Error> {
        self.place.writer.depth -= 1;
        if self.lacks_header {
            let mut header = Vec::new();
            write_header(&mut header, self.is_map, self.count)?;
            self.place.writer.insert(self.first, &header);
        }
        Ok(())
    }
}

/// Defines methods that `rmp_serde` carries out.
macro_rules! plain {
    ($($method:ident($($type:ty)?))*) => {$(plain!(@ $method $(value: $type)?);)*};
    (@ $method:ident $($value:ident: $type:ty)?) => {
        fn $method(mut self, $($value: $type)?) -> Result<(), Error> {
            self.plain().$method($($value)?)
        }
    };
}

impl<'w> Serializer for Place<'w> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Parts<'w>;
    type SerializeTuple = Parts<'w>;
    type SerializeTupleStruct = Parts<'w>;
    type SerializeTupleVariant = Parts<'w>;
    type SerializeMap = Parts<'w>;
    type SerializeStruct = Parts<'w>;
    type SerializeStructVariant = Parts<'w>;

    plain! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_bool(bool) serialize_f32(f32) serialize_f64(f64) serialize_char(char)
        serialize_str(&str) serialize_bytes(&[u8]) serialize_none() serialize_unit()
        serialize_unit_struct(&'static str)
    }

    /// A version with a narrower type can read the number for as long as it fits.
    fn serialize_i128(mut self, value: i128) -> Result<(), Error> {
        match (i64::try_from(value), u64::try_from(value)) {
            (Ok(value), _) => self.serialize_i64(value),
            (_, Ok(value)) => self.serialize_u64(value),
            _ => self.plain().serialize_i128(value),
        }
    }

    fn serialize_u128(mut self, value: u128) -> Result<(), Error> {
        match u64::try_from(value) {
            Ok(value) => self.serialize_u64(value),
            Err(_) => self.plain().serialize_u128(value),
        }
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        let start = self.writer.position();
        self.writer.value(value)?;
        if matches!(self.writer.bytes.get(start.at), Some(&(NIL | SOME))) {
            self.writer.insert(start, &[SOME]);
            self.writer.has_marks = true;
        }
        Ok(())
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<(), Error> {
        self.writer.begin_name();
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        mut self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        if name == rmp_serde::MSGPACK_EXT_STRUCT_NAME {
            return self.plain().serialize_newtype_struct(name, value);
        }
        self.writer.value(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        self.enter(variant)?.writer.value(value)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Parts<'w>, Error> {
        self.open(false, length)
    }

    fn serialize_tuple(self, length: usize) -> Result<Parts<'w>, Error> {
        self.open(false, Some(length))
    }

    fn serialize_tuple_struct(self, _: &'static str, length: usize) -> Result<Parts<'w>, Error> {
        self.open(false, Some(length))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Parts<'w>, Error> {
        self.enter(variant)?.open(false, Some(length))
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Parts<'w>, Error> {
        self.open(true, length)
    }

    fn serialize_struct(self, _: &'static str, length: usize) -> Result<Parts<'w>, Error> {
        self.open(true, Some(length))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Parts<'w>, Error> {
        self.enter(variant)?.open(true, Some(length))
    }
}

crate::service::fingerprint::serialize_parts!(());

/// The defaults of further fields are not looked for.
const SAMPLED_FIELDS: usize = 1024;
/// A sample shortens only longer collections.
const MAX_WHOLE_BYTES: usize = 4096;
/// The most names in the place of an error.
const SHOWN_NAMES: usize = 8;
