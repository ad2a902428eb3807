//! The state and the command of both sides.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The last value of each key.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Table {
    values: BTreeMap<u32, Value>,
    pub tally: Tally,
}

/// What a table has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub commands: u64,
    pub bytes: u64,
    /// A hash of the keys, in the order of their commands.
    order: u64,
}

/// Sets a key to a value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Put(u32, Value);

/// A shared text, so that neither side copies it when it clones an entry or the state.
#[derive(Clone, Debug)]
struct Value(Arc<str>);

impl Table {
    pub fn put(&mut self, Put(key, value): Put) {
        self.tally.commands += 1;
        self.tally.bytes += value.0.len() as u64;
        self.tally.order = self.tally.order.wrapping_mul(31).wrapping_add(key.into());
        self.values.insert(key, value);
    }
}

impl Put {
    pub fn new(client: u32, value: &str) -> Self {
        Self(client % KEYS, Value(value.into()))
    }
}

impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "put {}", self.0)
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

// serde's own implementation for `Arc<str>` copies the text twice.
impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(Text)
    }
}

struct Text;

impl Visitor<'_> for Text {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        Ok(Value(text.into()))
    }
}

const KEYS: u32 = 1000;
