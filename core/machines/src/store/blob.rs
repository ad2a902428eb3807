//! The body of an answer that may be longer than a datagram.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Bytes that a client borrows from an answer, and that a host builds while it answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blob<'a>(Bytes<'a>);

#[cfg(feature = "alloc")]
type Bytes<'a> = alloc::borrow::Cow<'a, [u8]>;
#[cfg(not(feature = "alloc"))]
type Bytes<'a> = &'a [u8];

impl Blob<'_> {
    /// Decodes the bytes as a sequence of items. An item is `None` if they are malformed, and is
    /// then the last one.
    pub fn items<'b, T: Deserialize<'b>>(&'b self) -> impl Iterator<Item = Option<T>> {
        let mut rest = self.as_ref();
        core::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            let taken = postcard::take_from_bytes(rest).ok();
            rest = taken.as_ref().map_or(&[], |(_, behind)| behind);
            Some(taken.map(|(item, _)| item))
        })
    }
}

impl AsRef<[u8]> for Blob<'_> {
    fn as_ref(&self) -> &[u8] {
        AsRef::as_ref(&self.0)
    }
}

impl<'a> From<&'a [u8]> for Blob<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self(Bytes::from(bytes))
    }
}

#[cfg(feature = "alloc")]
impl From<alloc::vec::Vec<u8>> for Blob<'_> {
    fn from(bytes: alloc::vec::Vec<u8>) -> Self {
        Self(Bytes::from(bytes))
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Blob<'_> {
    fn format(&self, fmt: defmt::Formatter<'_>) {
        defmt::write!(fmt, "{=[u8]}", self.as_ref());
    }
}

impl Serialize for Blob<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.as_ref())
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Blob<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&'a [u8]>::deserialize(deserializer).map(Self::from)
    }
}
