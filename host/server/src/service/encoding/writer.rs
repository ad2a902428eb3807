//! Writes the same bytes as `rmp_serde`, but marks options and records where the names are.

use std::any::type_name;
use std::collections::BTreeMap;

use rmp::encode::{write_array_len, write_map_len};
use rmp_serde::encode::Error;
use serde::ser::{self, Serialize, Serializer};

use super::item::{NIL, SOME};
use crate::guards::hash::{hash_bytes, mix};
use crate::service::fingerprint::is_name;

#[derive(Default)]
pub struct Writer {
    pub bytes: Vec<u8>,
    /// In ascending order.
    pub names: Vec<Name>,
    pub has_marks: bool,
    defaults: Defaults,
    sample: Option<Sample>,
}

/// A text that names a field or a variant, and is not data.
#[derive(Clone, Copy)]
pub struct Name {
    pub at: usize,
    /// Whether the writer's type would give the field this value if it were missing.
    pub is_default: bool,
}

/// Identifies a field of a type, within this process.
pub type Field = u64;

/// The encoded defaults of fields.
pub type Defaults = BTreeMap<Field, Vec<u8>>;

/// What a writer learns about a value's types.
#[derive(Default)]
struct Sample {
    /// A collection keeps this many elements, and those that show a new field.
    elements: usize,
    /// Where each field occurs first, as an index of `names`.
    fields: BTreeMap<Field, usize>,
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
    /// Where the header belongs, if that has to wait for the count.
    header_at: Option<usize>,
    count: usize,
    /// Where the current element or entry starts, and how many fields were known then.
    start: (usize, usize),
    /// The field whose value is next, and the index of its name.
    field: Option<(Field, usize)>,
}

impl Writer {
    pub fn with_defaults(defaults: Defaults) -> Self {
        Self { defaults, ..Self::default() }
    }

    /// A writer that shortens collections to this many elements, without losing any field.
    pub fn sampling(elements: usize) -> Self {
        Self { sample: Some(Sample { elements, ..Sample::default() }), ..Self::default() }
    }

    pub fn write<T: Serialize>(mut self, value: &T) -> Result<Self, String> {
        self.value(value).map_err(|error| error.to_string())?;
        Ok(self)
    }

    /// The fields of a sample, each with the offset of its first name.
    pub fn fields(&self) -> impl Iterator<Item = (Field, usize)> {
        let fields = self.sample.iter().flat_map(|sample| &sample.fields);
        fields.map(|(field, index)| (*field, self.names[*index].at))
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
        self.names.push(Name { at: self.bytes.len(), is_default: false });
    }

    fn insert(&mut self, at: usize, bytes: &[u8]) {
        self.bytes.splice(at..at, bytes.iter().copied());
        let moved = self.names.iter_mut().rev().take_while(|name| name.at >= at);
        moved.for_each(|name| name.at += bytes.len());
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
        let header_at = match length.filter(|_| self.writer.sample.is_none()) {
            Some(length) => write_header(&mut self.writer.bytes, is_map, length).map(|()| None)?,
            None => Some(self.writer.bytes.len()),
        };
        Ok(Parts { place: self, is_map, header_at, count: 0, start: (0, 0), field: None })
    }
}

fn write_header(bytes: &mut Vec<u8>, is_map: bool, length: usize) -> Result<(), Error> {
    let length = u32::try_from(length).map_err(<Error as ser::Error>::custom)?;
    if is_map { write_map_len(bytes, length) } else { write_array_len(bytes, length) }?;
    Ok(())
}

impl Parts<'_> {
    fn begin(&mut self) {
        let writer = &self.place.writer;
        self.start = (writer.bytes.len(), writer.sample.as_ref().map_or(0, |it| it.fields.len()));
        self.count += 1;
    }

    /// Takes the last element or entry back, if a sample does not need it.
    fn prune(&mut self) {
        let (writer, (at, fields)) = (&mut *self.place.writer, self.start);
        let is_spare = |it: &Sample| self.count > it.elements && it.fields.len() == fields;
        if writer.sample.as_ref().is_some_and(is_spare) {
            writer.bytes.truncate(at);
            writer.names.truncate(writer.names.partition_point(|name| name.at < at));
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
        let index = writer.names.len();
        writer.begin_name();
        writer.value(key)?;
        let field = mix(self.place.owner, hash_bytes(&writer.bytes[self.start.0..]));
        if let Some(sample) = writer.sample.as_mut().filter(|it| it.fields.len() < SAMPLED_FIELDS) {
            sample.fields.entry(field).or_insert(index);
        }
        self.field = Some((field, index));
        Ok(())
    }

    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let writer = &mut *self.place.writer;
        let Some((field, index)) = self.field.take() else {
            return writer.value(value).map(|()| self.prune());
        };
        let at = writer.bytes.len();
        if is_name::<T>() {
            // The variant of a `#[serde(tag)]` enum, to which the fields after it belong.
            writer.begin_name();
            writer.value(value)?;
            self.place.owner = mix(self.place.owner, hash_bytes(&writer.bytes[at..]));
        } else {
            writer.value(value)?;
        }
        writer.names[index].is_default =
            writer.defaults.get(&field).is_some_and(|default| *default == writer.bytes[at..]);
        Ok(())
    }

    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        self.key(name)?;
        self.value(value)
    }

    fn close(self) -> Result<(), Error> {
        let (Some(at), mut header) = (self.header_at, Vec::new()) else { return Ok(()) };
        write_header(&mut header, self.is_map, self.count)?;
        self.place.writer.insert(at, &header);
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
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_f32(f32) serialize_f64(f64) serialize_char(char)
        serialize_str(&str) serialize_bytes(&[u8]) serialize_none() serialize_unit()
        serialize_unit_struct(&'static str)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        let at = self.writer.bytes.len();
        self.writer.value(value)?;
        if matches!(self.writer.bytes.get(at), Some(&(NIL | SOME))) {
            self.writer.insert(at, &[SOME]);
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
