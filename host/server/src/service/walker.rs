//! Turns a serde value into events for a [`Sink`].
//!
//! This is the only `Serializer` of a service, so each of the user's types is compiled for it once.

use std::any::type_name;

pub use rmp_serde::encode::Error;
use serde::ser::{self, Serializer};
use serde::{Deserialize, Serialize};

use crate::guards::hash::{hash_bytes, mix};

/// Any serde value.
pub trait Value {
    fn walk(&self, sink: &mut dyn Sink) -> Result<(), Error>;
}

/// Gets [`begin`](Self::begin) before each value, and then a scalar, or a compound and its parts.
pub trait Sink {
    /// `of` is the name of the value's type.
    fn begin(&mut self, role: Role, of: &'static str);
    fn scalar(&mut self, scalar: Scalar<'_>) -> Result<(), Error>;
    fn open(&mut self, compound: &Compound) -> Result<(), Error>;
    fn close(&mut self, form: Form) -> Result<(), Error>;
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Role {
    /// The whole value, or the content of a `Some` or a newtype.
    #[default]
    Content,
    Element,
    Key,
    Value,
}

#[derive(Clone, Copy)]
pub enum Scalar<'a> {
    Bool(bool),
    I64(i64),
    U64(u64),
    I128(i128),
    U128(u128),
    F32(f32),
    F64(f64),
    Text(&'a str),
    Bytes(&'a [u8]),
    None,
    Unit,
    UnitStruct(&'static str),
    Variant(Variant),
}

#[derive(Clone, Copy)]
pub struct Variant {
    pub index: u32,
    pub name: &'static str,
}

pub struct Compound {
    pub form: Form,
    /// The name of a struct.
    pub name: Option<&'static str>,
    pub variant: Option<Variant>,
    pub length: Option<usize>,
    /// The name of its type.
    pub of: &'static str,
    /// Only for a collection that may have several elements.
    pub order: Option<Order>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Some,
    Newtype,
    Sequence,
    Tuple,
    /// A map or a struct.
    Map,
}

/// What the order of a collection means. It is stored.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// It is data, as in a list. This holds a hash of the name of the collection's type.
    Counts(u16),
    /// It follows from the elements.
    Sorted,
    /// It may differ each time.
    Arbitrary,
}

impl<T: Serialize> Value for T {
    fn walk(&self, sink: &mut dyn Sink) -> Result<(), Error> {
        part(sink, Role::Content, self)
    }
}

/// Two sinks share one pass.
impl Sink for [&mut dyn Sink; 2] {
    fn begin(&mut self, role: Role, of: &'static str) {
        self.iter_mut().for_each(|sink| sink.begin(role, of));
    }

    fn scalar(&mut self, scalar: Scalar<'_>) -> Result<(), Error> {
        self.iter_mut().try_for_each(|sink| sink.scalar(scalar))
    }

    fn open(&mut self, compound: &Compound) -> Result<(), Error> {
        self.iter_mut().try_for_each(|sink| sink.open(compound))
    }

    fn close(&mut self, form: Form) -> Result<(), Error> {
        self.iter_mut().try_for_each(|sink| sink.close(form))
    }
}

/// Data in an owned type is a `String`. A bare `str` is a name that serde's derived code supplies.
pub fn is_name(of: &str) -> bool {
    of == type_name::<str>()
}

/// The name of a type without its module, its parameters and any pointer around it.
pub fn base_name(of: &str) -> &str {
    let is_wrapper = |name: &&str| WRAPPERS.iter().any(|wrapper| name.ends_with(wrapper));
    let outer = of.split('<').find(|name| !is_wrapper(name)).unwrap_or_default();
    outer.rsplit(':').next().unwrap_or_default()
}

fn part<T: Serialize + ?Sized>(sink: &mut dyn Sink, role: Role, value: &T) -> Result<(), Error> {
    let of = type_name::<T>();
    sink.begin(role, of);
    value.serialize(Walker { sink, outermost: of, of })
}

/// Walks one value.
struct Walker<'s> {
    sink: &'s mut dyn Sink,
    /// The name of its type with and without the newtypes around it.
    outermost: &'static str,
    of: &'static str,
}

/// Walks the parts of a value.
struct Parts<'s> {
    sink: &'s mut dyn Sink,
    form: Form,
}

impl<'s> Walker<'s> {
    const fn compound(&self, form: Form) -> Compound {
        Compound { form, name: None, variant: None, length: None, of: self.of, order: None }
    }

    fn open(self, compound: &Compound) -> Result<Parts<'s>, Error> {
        self.sink.open(compound).map(|()| Parts { sink: self.sink, form: compound.form })
    }

    fn fixed(
        self,
        form: Form,
        name: Option<&'static str>,
        variant: Option<Variant>,
        length: usize,
    ) -> Result<Parts<'s>, Error> {
        let compound = Compound { name, variant, length: Some(length), ..self.compound(form) };
        self.open(&compound)
    }

    fn collection(
        self,
        form: Form,
        of: &'static str,
        length: Option<usize>,
    ) -> Result<Parts<'s>, Error> {
        // A map of unknown length is a struct with `flatten`.
        let has_several = length.map_or(form == Form::Sequence, |length| length > 1);
        let order = has_several.then(|| self.order(form, of));
        let compound = Compound { length, of, order, ..self.compound(form) };
        self.open(&compound)
    }

    /// serde writes sets as sequences, so only the name of their type tells them apart.
    fn order(&self, form: Form, of: &str) -> Order {
        // Without the brackets of an `Option` or a `Box` around it.
        let [outer, name] = [self.outermost, of].map(|it| base_name(it).trim_end_matches('>'));
        if !name.starts_with("Index") && !name.starts_with("Linked") {
            if ["HashSet", "HashMap", "BinaryHeap"].iter().any(|end| name.ends_with(end)) {
                return Order::Arbitrary;
            }
            if form == Form::Map || name.ends_with("Set") {
                return Order::Sorted;
            }
        }
        let [outer, inner] = [outer, name].map(|it| hash_bytes(it.as_bytes()));
        let [low, high, ..] = mix(outer, inner).to_le_bytes();
        // In two bytes of a varint.
        Order::Counts(u16::from_le_bytes([low, high]) >> 2)
    }

    fn wrap<T: Serialize + ?Sized>(self, compound: &Compound, value: &T) -> Result<(), Error> {
        let Self { sink, outermost, of } = self;
        sink.open(compound)?;
        sink.begin(Role::Content, type_name::<T>());
        let of = if compound.form == Form::Some { of } else { type_name::<T>() };
        value.serialize(Walker { sink, outermost, of })?;
        sink.close(compound.form)
    }
}

/// Defines the methods that pass their argument on as a scalar.
macro_rules! scalars {
    ($($scalar:ident: $($method:ident($type:ty))+;)*) => {$($(
        fn $method(self, value: $type) -> Result<(), Error> {
            self.sink.scalar(Scalar::$scalar(value.into()))
        }
    )+)*};
}

impl<'s> Serializer for Walker<'s> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Parts<'s>;
    type SerializeTuple = Parts<'s>;
    type SerializeTupleStruct = Parts<'s>;
    type SerializeTupleVariant = Parts<'s>;
    type SerializeMap = Parts<'s>;
    type SerializeStruct = Parts<'s>;
    type SerializeStructVariant = Parts<'s>;

    scalars! {
        Bool: serialize_bool(bool);
        I64: serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64);
        U64: serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64);
        I128: serialize_i128(i128);
        U128: serialize_u128(u128);
        F32: serialize_f32(f32);
        F64: serialize_f64(f64);
        Text: serialize_str(&str);
        Bytes: serialize_bytes(&[u8]);
        UnitStruct: serialize_unit_struct(&'static str);
    }

    fn serialize_char(self, value: char) -> Result<(), Error> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.sink.scalar(Scalar::None)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        let compound = self.compound(Form::Some);
        self.wrap(&compound, value)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        self.sink.scalar(Scalar::Unit)
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        index: u32,
        name: &'static str,
    ) -> Result<(), Error> {
        self.sink.scalar(Scalar::Variant(Variant { index, name }))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        let compound = Compound { name: Some(name), ..self.compound(Form::Newtype) };
        self.wrap(&compound, value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        name: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        let variant = Some(Variant { index, name });
        let compound = Compound { variant, ..self.compound(Form::Newtype) };
        Self { outermost: type_name::<T>(), ..self }.wrap(&compound, value)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Parts<'s>, Error> {
        let of = self.of;
        self.collection(Form::Sequence, of, length)
    }

    fn collect_seq<I>(self, items: I) -> Result<(), Error>
    where
        I: IntoIterator<Item: Serialize>,
    {
        let mut items = items.into_iter();
        let (least, most) = items.size_hint();
        let length = most.filter(|most| *most == least);
        let Parts { sink, form } = self.collection(Form::Sequence, type_name::<I>(), length)?;
        items.try_for_each(|item| part(sink, Role::Element, &item))?;
        sink.close(form)
    }

    fn serialize_tuple(self, length: usize) -> Result<Parts<'s>, Error> {
        self.fixed(Form::Tuple, None, None, length)
    }

    fn serialize_tuple_struct(self, name: &'static str, length: usize) -> Result<Parts<'s>, Error> {
        self.fixed(Form::Tuple, Some(name), None, length)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        name: &'static str,
        length: usize,
    ) -> Result<Parts<'s>, Error> {
        self.fixed(Form::Tuple, None, Some(Variant { index, name }), length)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Parts<'s>, Error> {
        let of = self.of;
        self.collection(Form::Map, of, length)
    }

    fn serialize_struct(self, name: &'static str, length: usize) -> Result<Parts<'s>, Error> {
        self.fixed(Form::Map, Some(name), None, length)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        name: &'static str,
        length: usize,
    ) -> Result<Parts<'s>, Error> {
        self.fixed(Form::Map, None, Some(Variant { index, name }), length)
    }
}

/// Implements serde's traits for compound values, whose methods each walk a part in this role.
macro_rules! parts {
    ($($trait:ident { $($method:ident($($name:ident)?) => $role:ident),* })*) => {$(
        impl ser::$trait for Parts<'_> {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                value: &T,
            ) -> Result<(), Error> {
                $(part(self.sink, Role::Key, $name)?;)?
                part(self.sink, Role::$role, value)
            })*

            fn end(self) -> Result<(), Error> {
                self.sink.close(self.form)
            }
        }
    )*};
}

parts! {
    SerializeSeq { serialize_element() => Element }
    SerializeTuple { serialize_element() => Element }
    SerializeTupleStruct { serialize_field() => Element }
    SerializeTupleVariant { serialize_field() => Element }
    SerializeMap { serialize_key() => Key, serialize_value() => Value }
    SerializeStruct { serialize_field(name) => Value }
    SerializeStructVariant { serialize_field(name) => Value }
}

/// Types that serialize as their content does.
const WRAPPERS: [&str; 8] =
    ["::Arc", "::Rc", "::Box", "::Cow", "::Option", "::Mutex", "::RwLock", "::RefCell"];
