//! MessagePack with names, and the checks that nothing is lost in it.
//!
//! A command or a state is followed by its writer's [`Notes`]. MessagePack has one `nil`, so a
//! `Some` around it is marked by the unused byte `0xc1`.

mod census;
mod defaults;
mod effect;
mod grouping;
mod item;
mod kept;
mod leaves;
mod loss;
mod names;
mod reader;
mod regrouped;
mod search;
mod suspects;
mod trace;
mod trials;
mod writer;
mod written;

use std::any::type_name;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::mem::discriminant;
use std::ops::Range;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fingerprint::{self, Fingerprint};
use crate::encoding::{DecodeError, explain};
use crate::guards::fault::caught;
use crate::guards::hash::mix;
use crate::guards::probe::append;
use item::{Head, Item};
pub use loss::{Findings, Loss, Lost};
use names::Cursor;
use writer::Writer;

/// A value's bytes, and what they decode to.
pub struct Encoded<T> {
    pub bytes: Vec<u8>,
    pub shape: u64,
    pub decoded: T,
    /// The places whose scalars read back differently.
    pub changed: BTreeSet<String>,
}

/// An encoded value. It is copied for a [comparison](Self::read), unless it is owned.
pub struct Document<'a> {
    bytes: Cow<'a, [u8]>,
    /// That of the value, without the notes.
    length: usize,
    has_marks: bool,
    notes: Option<Notes>,
}

/// What only the writer knows about a value.
struct Notes {
    /// That of the value which the writer has read back. A reader with the same has lost nothing.
    fingerprint: u64,
    /// Where the [`names`] are.
    names: Range<usize>,
    /// Data of 0.1.1 has none.
    writer: Option<Stamp>,
}

/// Identifies a build in the data that it writes.
pub type Stamp = [u8; 4];

/// What a reader may lose, and how its places are named.
#[derive(Clone, Copy)]
pub struct Rules<'a> {
    /// [`STATE`] or [`COMMAND`].
    pub root: &'static str,
    pub retired: &'a [&'a str],
    pub converted: &'a [&'a str],
    /// The reader's build, whose own data is not compared.
    pub stamp: Option<Stamp>,
}

pub const STATE: &str = "state";
pub const COMMAND: &str = "command";

/// Encodes a value, unless it would not decode, or lose structure. Notes the fields that have their
/// default, which a reader may lack.
pub fn encode<T: Serialize + DeserializeOwned>(
    value: &T,
    root: &'static str,
    stamp: Stamp,
) -> Result<Encoded<T>, String> {
    let (writer, fingerprint) = write(value, Writer::default(), root)?;
    let defaults = defaults::of_shape(value, fingerprint.shape);
    let writer = match defaults.is_empty() {
        true => writer,
        false => Writer::with_defaults(defaults).write_as(root, value)?,
    };
    annotate(value, (writer, fingerprint), root, stamp)
}

/// Like [`encode`], for a value that is too large to be written twice.
pub fn encode_state<T: Serialize + DeserializeOwned>(
    value: &T,
    stamp: Stamp,
) -> Result<Encoded<T>, String> {
    let writer = Writer::with_defaults(defaults::of(value).into());
    annotate(value, write(value, writer, STATE)?, STATE, stamp)
}

/// Whether a value has a lock or an atomic, which its clones probably share.
pub fn is_shared(value: &impl Serialize) -> bool {
    Writer::sampling(0).write(value).is_ok_and(|writer| writer.has_shared_type())
}

fn write<T: Serialize>(
    value: &T,
    writer: Writer,
    root: &str,
) -> Result<(Writer, Fingerprint), String> {
    let writer =
        writer.write_as(root, value).map_err(|why| format!("it cannot be encoded: {why}"))?;
    Ok((writer, fingerprint::unordered(value)?))
}

fn annotate<T: Serialize + DeserializeOwned>(
    value: &T,
    (writer, written): (Writer, Fingerprint),
    root: &'static str,
    stamp: Stamp,
) -> Result<Encoded<T>, String> {
    let Writer { mut bytes, names, .. } = writer;
    bytes.shrink_to_fit();
    let decoded = Item::first(&bytes)
        .and_then(|whole| decode_at(root, whole))
        .map_err(|why| format!("it cannot be read back: {why}"))?;
    if is_other_variant(value, &decoded, &bytes) {
        return Err(format!("{ANOTHER_VALUE}, at `{root}`"));
    }
    let read = fingerprint::unordered(&decoded)?;
    let head = append(Vec::new(), &(combine(read), names.count));
    bytes.reserve_exact(head.len() + names.packed.len() + stamp.len());
    [&head[..], &names.packed, &stamp].into_iter().for_each(|part| bytes.extend_from_slice(part));
    drop(names);
    let mut changed = BTreeSet::new();
    if written != read {
        let mut document = Document::parse(bytes)?;
        let rules = Rules { root, retired: &[], converted: &[], stamp: None };
        let findings = loss::find(&mut document, &decoded, read, rules)?;
        (changed, bytes) = (findings.changed, document.bytes.into_owned());
        let culprit = findings.loss.map(|loss| format!(", with the loss at `{}`", loss.place));
        // Without a finding, the same bytes were taken for another variant.
        let other = kept::other_kind(value, &decoded, root)?;
        let culprit = culprit.or_else(|| other.map(|place| format!(", at `{place}`")));
        if let Some(culprit) = culprit.or(changed.is_empty().then(String::new)) {
            return Err(format!("{ANOTHER_VALUE}{culprit}"));
        }
    }
    Ok(Encoded { bytes, shape: written.shape, decoded, changed })
}

/// Whether a record has read back as another variant of its enum. serde writes `untagged` variants
/// with the same fields exactly alike, and only the outermost value can be asked for its variant.
fn is_other_variant<T>(original: &T, copy: &T, bytes: &[u8]) -> bool {
    discriminant(original) != discriminant(copy)
        && matches!(Head::read(&mut { bytes }), Some(Head::Map(_)))
        && !type_name::<T>().starts_with("alloc::borrow::Cow<")
}

/// Encodes a response. One with marks follows a copy without them.
///
/// Sessions drop long responses by their length, so that must be the same on every member, and in
/// every replay of a log.
pub fn encode_response(value: &impl Serialize) -> Result<Vec<u8>, String> {
    let writer = Writer::default().write(value)?;
    if !writer.has_marks {
        return Ok(writer.bytes);
    }
    let mut plain = rmp_serde::Serializer::new(Vec::new()).with_struct_map().with_human_readable();
    value.serialize(&mut plain).map_err(|error| error.to_string())?;
    Ok([plain.into_inner(), writer.bytes].concat())
}

pub fn decode_response<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let marked = &bytes[Item::first(bytes)?.bytes.len()..];
    decode(if marked.is_empty() { bytes } else { marked })
}

/// Decodes a value, and ignores what its type has no place for.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    reader::read(Item::first(bytes)?).map_err(|(why, _)| why)
}

/// Like [`decode`], for bytes that no writer has produced, at which a conversion may panic.
fn decode_altered<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    caught(|| decode(bytes))?
}

/// Like [`decode`], but the error for a state, which is large, says how far it was read.
fn decode_at<T: DeserializeOwned>(root: &str, whole: Item<'_>) -> Result<T, String> {
    reader::read(whole).map_err(|(why, end)| match whole.keys_before(end) {
        keys if root == STATE && !keys.is_empty() => {
            format!("{why}, near `{root}.{}`", keys.join("."))
        }
        _ => why,
    })
}

impl<'a> Document<'a> {
    pub fn parse(bytes: impl Into<Cow<'a, [u8]>>) -> Result<Self, String> {
        let bytes = bytes.into();
        let value = Item::first(&bytes)?;
        let (length, has_marks) = (value.bytes.len(), value.has_marks);
        let notes = (length < bytes.len()).then(|| Notes::parse(&bytes, length)).transpose();
        let notes = notes.map_err(|error| format!("its notes are damaged: {}", explain(&error)))?;
        Ok(Self { bytes, length, has_marks, notes })
    }

    /// Whether its writer has added notes, as all but 0.1.0 do.
    pub const fn has_notes(&self) -> bool {
        self.notes.is_some()
    }

    /// Decodes the value, and finds how that differs from what was written.
    pub fn read<T: Serialize + DeserializeOwned>(
        &mut self,
        rules: Rules<'_>,
    ) -> Result<(T, Findings), String> {
        let whole = Item { at: 0, bytes: &self.bytes[..self.length], has_marks: self.has_marks };
        let decoded = decode_at(rules.root, whole)?;
        let notes = self.notes.as_ref();
        if rules.stamp.is_some() && notes.and_then(|notes| notes.writer) == rules.stamp {
            return Ok((decoded, Findings::default()));
        }
        let fingerprint = fingerprint::unordered(&decoded)?;
        if notes.is_some_and(|notes| notes.fingerprint == combine(fingerprint)) {
            return Ok((decoded, Findings::default()));
        }
        let findings = loss::find(self, &decoded, fingerprint, rules)?;
        Ok((decoded, findings))
    }

    fn names(&self) -> Cursor<'_> {
        Cursor::new(self.notes.as_ref().map_or(&[], |notes| &self.bytes[notes.names.clone()]))
    }
}

impl Notes {
    /// Reads the notes that start at an offset.
    fn parse(bytes: &[u8], at: usize) -> Result<Self, DecodeError> {
        let ((fingerprint, count), mut rest) =
            postcard::take_from_bytes::<(u64, usize)>(&bytes[at..])?;
        let start = bytes.len() - rest.len();
        for _ in 0..count {
            (_, rest) = postcard::take_from_bytes::<usize>(rest)?;
        }
        let writer = (!rest.is_empty()).then(|| postcard::from_bytes(rest)).transpose()?;
        Ok(Self { fingerprint, names: start..bytes.len() - rest.len(), writer })
    }
}

const fn combine(fingerprint: Fingerprint) -> u64 {
    mix(fingerprint.digest, fingerprint.shape)
}

const ANOTHER_VALUE: &str = "it reads back as another value: look for `skip_deserializing`, and for \
    `untagged` variants that look alike";

#[cfg(test)]
mod tests;
