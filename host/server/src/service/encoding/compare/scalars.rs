//! Compares two values, of which at least one has no parts.

use std::borrow::Cow;
use std::mem::discriminant;

use rmpv::ValueRef;

use super::{Leniency, Outcome, Walk};
use crate::service::encoding::item::{Head, Item};
use crate::service::encoding::loss::Lost;
use crate::service::encoding::notes::{Document, Hint};

/// A number by its value. Minus zero is zero.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Number {
    Natural(u128),
    Negative(i128),
    /// The bits of any other `f64`.
    Float(u64),
}

impl<'a> Walk<'a> {
    pub(super) fn scalars(&mut self, stored: Item<'a>, kept: Item<'a>) -> Outcome {
        let is_same = match (self.stored.name(stored), self.kept.name(kept)) {
            // A variant has become data.
            (Some(_), None) => false,
            (_, Some(new)) if stored.text().is_some_and(|old| old != new) => {
                self.check_variant_is_read(stored)?;
                if self.stored.name(stored).is_none() && self.stored.extent.has_names() {
                    return self.tolerate(stored);
                }
                self.is_renamed(stored, kept)
            }
            _ => self.are_equal(stored, kept),
        };
        match (stored.head(), kept.head()) {
            _ if is_same => Ok(()),
            // An unchanged type may write them in another way, such as a time in the local zone.
            (Head::Scalar(ValueRef::String(_)), Head::Scalar(ValueRef::String(text)))
                if !text.as_bytes().is_empty() && self.stored.name(stored).is_none() =>
            {
                self.tolerate(stored)
            }
            (Head::Scalar(ValueRef::Binary(_)), Head::Scalar(ValueRef::Binary([_, ..])))
                if number(self.stored, stored).or(number(self.kept, kept)).is_none() =>
            {
                self.tolerate(stored)
            }
            (_, Head::Scalar(ValueRef::Nil)) if self.stored.elements(stored) > Some(0) => {
                self.differs(Lost::AllElements, stored, &[kept])
            }
            (Head::Array(1..), Head::Scalar(ValueRef::Nil)) if self.is_writer => {
                self.lose(Lost::AllElements)
            }
            _ => self.changed(stored, kept),
        }
    }

    /// Judges a value that has become another one.
    pub(super) fn changed(&mut self, stored: Item<'a>, kept: Item<'a>) -> Outcome {
        if self.leniency == Leniency::Unverified && !self.is_converted && is_same_kind(stored, kept)
        {
            return self.tolerate(stored);
        }
        self.differs(Lost::Value, stored, &[kept])
    }

    /// Whether a difference may be that of a sign, which only a writer's detail hash covers.
    pub(super) fn may_be_sign(&self, stored: Item<'a>, kept: &[Item<'a>]) -> bool {
        let is_wide = |item| wide_bits(item).is_some();
        !self.stored.extent.has_hints() && kept.iter().any(|it| is_wide(*it) != is_wide(stored))
    }

    fn are_equal(&self, stored: Item<'a>, kept: Item<'a>) -> bool {
        match (number(self.stored, stored), number(self.kept, kept)) {
            (None, Some(kept)) if !self.stored.extent.has_hints() => {
                // Without a hint, only the length of an integer can show its sign.
                let is_short = self.stored.extent.shortens_integers();
                wide_bits(stored).is_some_and(|bits| match kept {
                    Number::Natural(kept) => bits == kept,
                    Number::Negative(kept) => {
                        bits == kept.cast_unsigned() && !(is_short && i64::try_from(kept).is_ok())
                    }
                    Number::Float(_) => false,
                })
            }
            (None, None) => {
                stored.bytes == kept.bytes
                    || content(stored).is_some_and(|bytes| Some(bytes) == content(kept))
            }
            (stored, kept) => stored == kept,
        }
    }
}

impl Number {
    pub fn of(scalar: &ValueRef<'_>) -> Option<Self> {
        match *scalar {
            ValueRef::Integer(integer) => {
                let natural = integer.as_u64().map(i128::from);
                natural.or_else(|| integer.as_i64().map(i128::from)).map(Self::signed)
            }
            ValueRef::F32(float) => Some(Self::float(float.into())),
            ValueRef::F64(float) => Some(Self::float(float)),
            _ => None,
        }
    }

    pub fn bits(self) -> u128 {
        match self {
            Self::Natural(bits) => bits,
            Self::Negative(integer) => integer.cast_unsigned(),
            Self::Float(bits) => bits.into(),
        }
    }

    fn signed(integer: i128) -> Self {
        u128::try_from(integer).map_or(Self::Negative(integer), Self::Natural)
    }

    #[expect(clippy::cast_possible_truncation, reason = "the number is whole and in range")]
    fn float(float: f64) -> Self {
        if float.fract() == 0.0 && float.abs() < 1e38 {
            return Self::signed(float as i128);
        }
        Self::Float(if float.is_nan() { u64::MAX } else { float.to_bits() })
    }
}

fn number(document: &Document<'_>, item: Item<'_>) -> Option<Number> {
    let Head::Scalar(scalar) = item.head() else { return None };
    match wide_bits(item) {
        Some(bits) if document.has(item, Hint::Signed) => Some(Number::signed(bits.cast_signed())),
        Some(bits) if document.has(item, Hint::Unsigned) => Some(Number::Natural(bits)),
        _ => Number::of(&scalar),
    }
}

/// Whether a value is `None`, empty, zero or `false`.
pub fn is_empty(value: Item<'_>) -> bool {
    match value.head() {
        Head::Array(length) | Head::Map(length) => length == 0,
        Head::Scalar(ValueRef::Nil | ValueRef::Boolean(false) | ValueRef::Binary([])) => true,
        Head::Scalar(scalar) => {
            value.text() == Some("") || Number::of(&scalar) == Some(Number::Natural(0))
        }
        Head::Some => false,
    }
}

/// Whether two values that differ may have one type.
fn is_same_kind(stored: Item<'_>, kept: Item<'_>) -> bool {
    match (stored.head(), kept.head()) {
        // An optional value may take an empty one for `None`.
        (_, Head::Scalar(ValueRef::Nil)) => is_empty(stored),
        // With the same bits, they differ in their signs.
        _ if let (Some(old), Some(new)) = (integer_bits(stored), integer_bits(kept)) => old != new,
        (Head::Scalar(old), Head::Scalar(new)) => discriminant(&old) == discriminant(&new),
        (old, new) => discriminant(&old) == discriminant(&new),
    }
}

/// An integer in two's complement, however it is written.
fn integer_bits(item: Item<'_>) -> Option<u128> {
    let Head::Scalar(scalar) = item.head() else { return None };
    match Number::of(&scalar) {
        _ if matches!(scalar, ValueRef::F32(_) | ValueRef::F64(_)) => None,
        Some(number) => Some(number.bits()),
        None => wide_bits(item),
    }
}

/// A 128-bit integer is written as a byte string.
pub fn wide_bits(item: Item<'_>) -> Option<u128> {
    let Head::Scalar(ValueRef::Binary(bytes)) = item.head() else { return None };
    bytes.try_into().ok().map(u128::from_be_bytes)
}

/// The bytes in a text, a byte string or a list of bytes.
fn content(item: Item<'_>) -> Option<Cow<'_, [u8]>> {
    let byte = |part: Item<'_>| match part.bytes {
        [byte @ ..0x80] | [0xcc, byte] => Some(*byte),
        _ => None,
    };
    match item.head() {
        Head::Scalar(ValueRef::String(text)) => text.into_str().map(|it| it.as_bytes().into()),
        Head::Scalar(ValueRef::Binary(bytes)) => Some(bytes.into()),
        Head::Array(_) => item.parts().map(byte).collect::<Option<Vec<_>>>().map(Cow::Owned),
        Head::Some | Head::Map(_) | Head::Scalar(_) => None,
    }
}
