//! The key of a query.

use core::fmt;

use coracle_machines::store::MAX_KEY_BYTES;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::mvcc;

/// An owned key for queries, of at most 512 bytes. A decoded one may be as long as any stored key, so
/// that a listing can continue after it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(Box<[u8]>);

impl Key {
    /// Copies a key, or returns `None` if it is too long.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Option<Self> {
        (bytes.len() <= MAX_KEY_BYTES).then(|| Self(Box::from(bytes)))
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(Visitor)
    }
}

struct Visitor;

impl de::Visitor<'_> for Visitor {
    type Value = Key;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a key of at most {} bytes", mvcc::MAX_KEY_BYTES)
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Key, E> {
        let key = (bytes.len() <= mvcc::MAX_KEY_BYTES).then(|| Key(Box::from(bytes)));
        key.ok_or_else(|| E::invalid_length(bytes.len(), &self))
    }
}
