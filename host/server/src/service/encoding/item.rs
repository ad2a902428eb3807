//! The structure of encoded bytes, without a copy of them.

use rmp::Marker;
use rmpv::ValueRef;

/// One value with all of its parts.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    /// Its offset in the whole.
    pub at: usize,
    pub bytes: &'a [u8],
    /// Whether it contains a [`SOME`].
    pub has_marks: bool,
}

/// The start of a value.
pub enum Head<'a> {
    Some,
    Array(usize),
    Map(usize),
    Scalar(ValueRef<'a>),
}

impl<'a> Item<'a> {
    /// The value at the start of the bytes.
    pub fn first(bytes: &'a [u8]) -> Result<Self, String> {
        Self::read(bytes, 0).ok_or_else(|| "it is not MessagePack".to_owned())
    }

    fn read(bytes: &'a [u8], at: usize) -> Option<Self> {
        let (mut rest, mut open, mut has_marks) = (bytes, 1_usize, false);
        while open > 0 {
            has_marks |= rest.first() == Some(&SOME);
            open = (open - 1).checked_add(skip_head(&mut rest)?)?;
        }
        Some(Self { at, bytes: &bytes[..bytes.len() - rest.len()], has_marks })
    }

    pub fn head(self) -> Head<'a> {
        Head::read(&mut &*self.bytes).expect("an item was read before")
    }

    /// The elements of an array, the keys and values of a map in turn, or the content of a `Some`.
    pub fn parts(self) -> impl Iterator<Item = Self> {
        let mut rest = self.bytes;
        Head::read(&mut rest);
        std::iter::from_fn(move || {
            let part = Self::read(rest, self.at + self.bytes.len() - rest.len())?;
            rest = &rest[part.bytes.len()..];
            Some(part)
        })
    }

    pub fn entries(self) -> impl Iterator<Item = (Self, Self)> {
        let mut parts = self.parts();
        std::iter::from_fn(move || parts.next().zip(parts.next()))
    }

    /// The part that starts at an offset of this whole value.
    pub fn part_at(self, at: usize) -> Self {
        Self::read(&self.bytes[at - self.at..], at).expect("a walk has found a value there")
    }

    pub const fn end(self) -> usize {
        self.at + self.bytes.len()
    }

    /// The head of this value and those of all its parts, each with its bytes.
    pub fn heads(self) -> impl Iterator<Item = (Head<'a>, &'a [u8])> {
        let mut rest = self.bytes;
        std::iter::from_fn(move || {
            let before = rest;
            Some((Head::read(&mut rest)?, &before[..before.len() - rest.len()]))
        })
    }

    /// The scalars in this value, at any depth.
    pub fn scalars(self) -> impl Iterator<Item = Self> {
        let mut at = self.at;
        self.heads().filter_map(move |(head, bytes)| {
            let item = Self { at, bytes, has_marks: false };
            at = item.end();
            matches!(head, Head::Scalar(_)).then_some(item)
        })
    }

    pub fn text(self) -> Option<&'a str> {
        let Head::Scalar(ValueRef::String(text)) = self.head() else { return None };
        text.into_str()
    }

    /// The texts among the keys that lead to the byte before an offset.
    pub fn keys_before(mut self, end: usize) -> Vec<&'a str> {
        let (mut keys, has_it) = (Vec::new(), |it: &Self| it.at < end && end <= it.end());
        // Each step reads the whole value, which may nest without limit.
        for _ in 0..super::reader::DEPTH {
            let inner = match self.head() {
                Head::Map(_) => {
                    self.entries().find(|(_, value)| has_it(value)).map(|(key, value)| {
                        keys.extend(key.text());
                        value
                    })
                }
                Head::Some | Head::Array(_) | Head::Scalar(_) => self.parts().find(has_it),
            };
            let Some(inner) = inner else { break };
            self = inner;
        }
        keys
    }

    /// A copy of this value, in which one of its parts is replaced.
    pub fn replacing(self, part: Self, by: &[u8]) -> Vec<u8> {
        let start = part.at - self.at;
        [&self.bytes[..start], by, &self.bytes[start + part.bytes.len()..]].concat()
    }
}

impl<'a> Head<'a> {
    pub fn read(bytes: &mut &'a [u8]) -> Option<Self> {
        let (&marker, mut rest) = bytes.split_first()?;
        let head = match marker {
            SOME => Self::Some,
            // Most values are names, which are worth a shortcut.
            0xa0..=0xbf if let Some((text, after)) = short_text(marker, rest) => {
                rest = after;
                Self::Scalar(text.into())
            }
            0x80..=0x8f => Self::Map(usize::from(marker & 0xf)),
            0x90..=0x9f => Self::Array(usize::from(marker & 0xf)),
            0xdc => Self::Array(length(&mut rest, 2)?),
            0xdd => Self::Array(length(&mut rest, 4)?),
            0xde => Self::Map(length(&mut rest, 2)?),
            0xdf => Self::Map(length(&mut rest, 4)?),
            _ => return rmpv::decode::read_value_ref(bytes).ok().map(Self::Scalar),
        };
        *bytes = rest;
        Some(head)
    }
}

/// Skips what [`Head::read`] would read, and returns the number of parts that follow.
fn skip_head(bytes: &mut &[u8]) -> Option<usize> {
    let (content, parts) = match Marker::from_u8(*bytes.split_off_first()?) {
        Marker::FixPos(_) | Marker::FixNeg(_) | Marker::Null | Marker::True | Marker::False => {
            (0, 0)
        }
        Marker::Reserved => (0, 1),
        Marker::FixArray(count) => (0, count.into()),
        Marker::Array16 => (0, length(bytes, 2)?),
        Marker::Array32 => (0, length(bytes, 4)?),
        Marker::FixMap(count) => (0, usize::from(count) * 2),
        Marker::Map16 => (0, length(bytes, 2)? * 2),
        Marker::Map32 => (0, length(bytes, 4)?.checked_mul(2)?),
        Marker::U8 | Marker::I8 => (1, 0),
        Marker::U16 | Marker::I16 | Marker::FixExt1 => (2, 0),
        Marker::U32 | Marker::I32 | Marker::F32 => (4, 0),
        Marker::U64 | Marker::I64 | Marker::F64 => (8, 0),
        Marker::FixStr(count) => (count.into(), 0),
        Marker::Str8 | Marker::Bin8 => (length(bytes, 1)?, 0),
        Marker::Str16 | Marker::Bin16 => (length(bytes, 2)?, 0),
        Marker::Str32 | Marker::Bin32 => (length(bytes, 4)?, 0),
        // An extension has a byte for its type.
        Marker::FixExt2 => (3, 0),
        Marker::FixExt4 => (5, 0),
        Marker::FixExt8 => (9, 0),
        Marker::FixExt16 => (17, 0),
        Marker::Ext8 => (length(bytes, 1)? + 1, 0),
        Marker::Ext16 => (length(bytes, 2)? + 1, 0),
        Marker::Ext32 => (length(bytes, 4)?.checked_add(1)?, 0),
    };
    bytes.split_off(..content).map(|_| parts)
}

fn length(bytes: &mut &[u8], size: usize) -> Option<usize> {
    Some(bytes.split_off(..size)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
}

fn short_text(marker: u8, bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (text, rest) = bytes.split_at_checked(usize::from(marker & 0x1f))?;
    Some((str::from_utf8(text).ok()?, rest))
}

pub const NIL: u8 = 0xc0;
/// Marks a `Some` around `nil`, or around another such `Some`.
pub const SOME: u8 = 0xc1;
/// A text that names no field and no variant.
pub const NO_NAME: &[u8] = b"\xa2\0\0";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_head_is_skipped_as_it_is_read() {
        for (marker, size) in (0..=u8::MAX).flat_map(|it| [0, 1, 3].map(|size| (it, size))) {
            let mut bytes = [2; 600];
            bytes[0] = marker;
            bytes[1..=size].fill(0);
            for end in [1, 2, 3, 5, 9, 600] {
                let (mut read, mut skipped) = (&bytes[..end], &bytes[..end]);
                let parts = Head::read(&mut read).map(|head| match head {
                    Head::Some => (1, read.len()),
                    Head::Array(length) => (length, read.len()),
                    Head::Map(length) => (2 * length, read.len()),
                    Head::Scalar(_) => (0, read.len()),
                });
                assert_eq!(
                    skip_head(&mut skipped).map(|it| (it, skipped.len())),
                    parts,
                    "{marker}"
                );
            }
        }
    }
}
