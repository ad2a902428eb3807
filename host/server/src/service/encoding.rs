//! MessagePack with names, and the checks that nothing is lost in it.
//!
//! A command or a state is followed by its writer's [`Notes`], which version 0.1.0 neither writes nor
//! reads. MessagePack has one `nil`, so a `Some` around it is marked by the unused byte `0xc1`.

mod defaults;
mod item;
mod loss;
mod reader;
mod writer;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::fingerprint::{self, Fingerprint};
use crate::guards::hash::mix;
use crate::guards::probe::append;
use item::Item;
use loss::{Comparison, Side};
pub use loss::{Loss, Scope};
use writer::{Name, Writer};

/// A value's bytes, and what they decode to.
pub struct Encoded<T> {
    pub bytes: Vec<u8>,
    pub shape: u64,
    /// Whether version 0.1.0 cannot read it.
    pub has_marks: bool,
    pub decoded: T,
}

/// An encoded value.
pub struct Document<'a> {
    value: Item<'a>,
    notes: Option<Notes>,
}

/// What only the writer's type knows about a value.
#[derive(Serialize, Deserialize)]
struct Notes {
    /// A reader that arrives at the same has understood everything.
    fingerprint: u64,
    /// For each name, twice its distance from the one before, plus one if its field has the default.
    names: Vec<usize>,
}

/// Encodes a command, unless it would decode to another value.
pub fn encode_command<T: Serialize + DeserializeOwned>(value: &T) -> Result<Encoded<T>, String> {
    annotate(value, Writer::default())
}

/// Like [`encode_command`], and notes the fields that have their default, which a reader may lack.
pub fn encode_state<T: Serialize + DeserializeOwned>(value: &T) -> Result<Encoded<T>, String> {
    annotate(value, Writer::with_defaults(defaults::of(value)))
}

/// Whether a value has a lock or an atomic, which its clones probably share.
pub fn is_shared(value: &impl Serialize) -> bool {
    Writer::sampling(0).write(value).is_ok_and(|writer| writer.has_shared_type())
}

fn annotate<T: Serialize + DeserializeOwned>(
    value: &T,
    writer: Writer,
) -> Result<Encoded<T>, String> {
    let Writer { bytes, names, has_marks, .. } =
        writer.write(value).map_err(|why| format!("it cannot be encoded: {why}"))?;
    let decoded = decode(&bytes).map_err(|why| format!("it cannot be read back: {why}"))?;
    let written = fingerprint::unordered(value)?;
    if fingerprint::unordered(&decoded)? != written {
        return Err("it reads back as another value: look for `skip_deserializing`, and for \
            `untagged` variants that look alike"
            .to_owned());
    }
    let bytes = append(bytes, &Notes::new(written, &names));
    Ok(Encoded { bytes, shape: written.shape, has_marks, decoded })
}

/// Encodes a response. One with marks follows a copy without them, for clients of version 0.1.0.
pub fn encode_response(value: &impl Serialize) -> Result<Vec<u8>, String> {
    let writer = Writer::default().write(value)?;
    if !writer.has_marks {
        return Ok(writer.bytes);
    }
    Ok([encode_without_marks(value)?, writer.bytes].concat())
}

pub fn decode_response<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let marked = &bytes[Item::first(bytes)?.bytes.len()..];
    decode(if marked.is_empty() { bytes } else { marked })
}

/// Encodes as version 0.1.0 does.
fn encode_without_marks(value: &impl Serialize) -> Result<Vec<u8>, String> {
    let mut serializer =
        rmp_serde::Serializer::new(Vec::new()).with_struct_map().with_human_readable();
    value.serialize(&mut serializer).map_err(|error| error.to_string())?;
    Ok(serializer.into_inner())
}

/// Decodes a value, and ignores what its type has no place for.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    reader::read(Item::first(bytes)?)
}

impl<'a> Document<'a> {
    pub fn parse(bytes: &'a [u8]) -> Result<Self, String> {
        let value = Item::first(bytes)?;
        let rest = Some(&bytes[value.bytes.len()..]).filter(|rest| !rest.is_empty());
        let notes = rest.map(postcard::from_bytes).transpose();
        Ok(Self { value, notes: notes.map_err(|error| format!("its notes are damaged: {error}"))? })
    }

    /// Whether version 0.1.0 wrote it.
    pub const fn is_earlier(&self) -> bool {
        self.notes.is_none()
    }

    /// Whether version 0.1.0 cannot read it.
    pub const fn has_marks(&self) -> bool {
        self.value.has_marks
    }

    /// Decodes the value, and ignores what its type has no place for.
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, String> {
        reader::read(self.value)
    }

    /// Decodes the value, and fails if any of it is lost, except for the `retired` fields.
    pub fn understand<T: Serialize + DeserializeOwned>(
        &self,
        retired: &[&str],
    ) -> Result<T, String> {
        let value = self.decode()?;
        self.loss(&value, retired, Scope::All)?.map_or(Ok(value), |loss| Err(loss.to_string()))
    }

    /// Finds what is missing from the value that this has decoded to.
    pub fn loss<T: Serialize + DeserializeOwned>(
        &self,
        decoded: &T,
        retired: &[&str],
        scope: Scope,
    ) -> Result<Option<Loss>, String> {
        let fingerprint = fingerprint::unordered(decoded)?;
        if self.notes.as_ref().is_some_and(|notes| notes.fingerprint == combine(fingerprint)) {
            return Ok(None);
        }
        let again = Writer::default().write(decoded)?;
        if self.is_earlier() && again.bytes == self.value.bytes {
            return Ok(None);
        }
        let names = self.notes.as_ref().map(Notes::names).unwrap_or_default();
        let written = Side { value: self.value, names: &names };
        let kept = Side { value: Item::first(&again.bytes)?, names: &again.names };
        let reads_alike = |bytes: &[u8]| {
            decode::<T>(bytes).and_then(|it| fingerprint::unordered(&it)) == Ok(fingerprint)
        };
        Ok(Comparison::new(written, kept, retired, scope, &reads_alike).run().err())
    }
}

impl Notes {
    fn new(fingerprint: Fingerprint, names: &[Name]) -> Self {
        let mut last = 0;
        let pack = |name: &Name| {
            2 * (name.at - std::mem::replace(&mut last, name.at)) + usize::from(name.is_default)
        };
        Self { fingerprint: combine(fingerprint), names: names.iter().map(pack).collect() }
    }

    fn names(&self) -> Vec<Name> {
        let mut at = 0_usize;
        let unpack = |packed: &usize| {
            at = at.saturating_add(packed / 2);
            Name { at, is_default: packed % 2 == 1 }
        };
        self.names.iter().map(unpack).collect()
    }
}

const fn combine(fingerprint: Fingerprint) -> u64 {
    mix(fingerprint.digest, fingerprint.shape)
}

#[cfg(test)]
mod tests;
