//! MessagePack with names, and the check that it reads back the same.
//!
//! A command, a state or a row is followed by its writer's [`notes`]. MessagePack has one `nil`, so a
//! `Some` around it is marked by the unused byte `0xc1`.
//!
//! The generic functions only decode. All other work is compiled once.

mod compare;
mod defaults;
pub mod example;
mod item;
mod loss;
mod names;
mod notes;
mod reader;
mod types;
mod writer;

use std::any::type_name;
use std::collections::BTreeSet;
use std::mem::discriminant;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fingerprint::{Fingerprint, Hasher};
use super::legacy::Extent;
use super::walker::{Sink, Value};
use compare::{Leniency, Pair, compare};
use defaults::Defaults;
use item::{Head, Item, NIL};
pub use loss::{COMMAND, Loss, ROW, Rules, STATE};
pub use notes::Stamp;
use notes::{Document, Hashes, Hint, Stored};
use reader::{Reread, reread};
pub use types::is_shared;
use writer::{Style, Writer};

/// A value's bytes.
pub struct Encoded {
    pub bytes: Vec<u8>,
    pub shape: u64,
    /// The places that read back differently.
    pub changed: BTreeSet<String>,
}

/// Why stored bytes are refused.
#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    Undecodable(String),
    Differs(Loss),
}

/// Encodes a command, unless it would not decode, or lose structure. Returns what it decodes to.
pub fn encode<T: Serialize + DeserializeOwned>(
    value: &T,
    root: &'static str,
    stamp: Stamp,
) -> Result<(Encoded, T), String> {
    read_back(Draft::new(value, root, reread::<T>, Some(type_name::<T>()))?, value, stamp)
}

/// Like [`encode`], but looks for the defaults again.
pub fn encode_state<T: Serialize + DeserializeOwned>(
    value: &T,
    stamp: Stamp,
) -> Result<(Encoded, T), String> {
    read_back(Draft::new(value, STATE, reread::<T>, None)?, value, stamp)
}

/// Decodes a command or a state, if it reads back the same as far as the rules demand. Also returns
/// the places whose differences stop no member.
pub fn read<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    rules: Rules<'_>,
) -> Result<(T, BTreeSet<String>), Refusal> {
    let stored = parse(bytes, rules.root).map_err(Refusal::Undecodable)?;
    let decoded: T = decode_at(rules.root, stored.value).map_err(Refusal::Undecodable)?;
    let changed = check(&stored, &decoded, reread::<T>, rules)?;
    Ok((decoded, changed))
}

/// Encodes a row, which may borrow its data and so cannot be read back.
///
/// It follows a `nil`, because a row without notes has the format of a response.
pub fn encode_row(value: &dyn Value, stamp: Stamp) -> Result<Vec<u8>, String> {
    let mut bytes =
        notes::append_to(Writer::default().write(ROW, value)?, Hashes::default(), stamp);
    bytes.insert(0, NIL);
    Ok(bytes)
}

/// Encodes a response. One with marks follows a copy without them.
///
/// Sessions drop long responses by their length, so that must be the same on every member, and in
/// every replay of a log.
pub fn encode_response(value: &dyn Value) -> Result<Vec<u8>, String> {
    let write = |style| Writer::new(style).write("response", value);
    let marked = write(Style::Marked)?;
    if !marked.has_marks {
        return Ok(marked.bytes);
    }
    Ok([write(Style::Plain)?.bytes, marked.bytes].concat())
}

pub fn decode_response<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    decode(after_copy(bytes)?)
}

/// Decodes a value, and ignores what its type has no place for.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    reader::read(Item::first(bytes)?).map_err(|(why, _)| why)
}

/// Skips the first value, if anything follows it.
fn after_copy(bytes: &[u8]) -> Result<&[u8], String> {
    let rest = &bytes[Item::first(bytes)?.end()..];
    Ok(if rest.is_empty() { bytes } else { rest })
}

fn parse<'a>(bytes: &'a [u8], root: &str) -> Result<Stored<'a>, String> {
    match root {
        ROW => Stored::parse(after_copy(bytes)?, Extent::BareRow),
        _ => Stored::parse(bytes, Extent::Nothing),
    }
}

fn decode_at<T: DeserializeOwned>(root: &str, whole: Item<'_>) -> Result<T, String> {
    reader::read(whole).map_err(|(why, end)| locate(why, root, whole, end))
}

/// The error for a state, which is large, says how far it was read.
fn locate(why: String, root: &str, whole: Item<'_>, end: usize) -> String {
    match whole.keys_before(end) {
        keys if root == STATE && !keys.is_empty() => {
            format!("{why}, near `{root}.{}`", keys.join("."))
        }
        _ => why,
    }
}

/// Compares a stored value with what it has decoded to.
fn check(
    stored: &Stored<'_>,
    decoded: &dyn Value,
    reread: Reread,
    rules: Rules<'_>,
) -> Result<BTreeSet<String>, Refusal> {
    if rules.stamp.is_some() && stored.stamp == rules.stamp {
        return Ok(BTreeSet::new());
    }
    let mut hasher = Hasher::default();
    let fingerprint = hasher.take(decoded).map_err(Refusal::Undecodable)?;
    let hashes = Hashes::of(&hasher);
    let is_alike = hashes.fingerprint == stored.hashes.fingerprint;
    let has_hints = stored.extent.has_hints();
    if is_alike && if has_hints { hashes == stored.hashes } else { hasher.signs == 0 } {
        return Ok(BTreeSet::new());
    }
    let mut kept = Writer::default();
    // Leave room for new fields, since growing would double a large state.
    kept.bytes.reserve_exact(stored.value.end() / 2 * 3);
    let mut kept = kept.write(rules.root, decoded).map_err(Refusal::Undecodable)?;
    kept.shrink();
    let (stored, kept) = (&stored.document(), &Document::of(&kept));
    let leniency = if rules.root == ROW || !stored.extent.has_names() {
        Leniency::Unverified
    } else if is_alike && !has_hints {
        Leniency::Own
    } else {
        Leniency::None
    };
    let changes = compare(Pair { stored, kept, fingerprint, reread, leniency }, rules);
    changes.map(|changes| changes.places).map_err(Refusal::Differs)
}

/// An encoded value that has yet to be read back.
struct Draft {
    writer: Writer,
    written: Fingerprint,
    root: &'static str,
    reread: Reread,
}

fn read_back<T: Serialize + DeserializeOwned>(
    draft: Draft,
    value: &T,
    stamp: Stamp,
) -> Result<(Encoded, T), String> {
    let decoded: T = decode_at(draft.root, draft.writer.value()).map_err(unreadable)?;
    let is_other_variant = discriminant(value) != discriminant(&decoded)
        && !type_name::<T>().starts_with("alloc::borrow::Cow<");
    Ok((draft.finish(value, &decoded, is_other_variant, stamp)?, decoded))
}

fn unreadable(why: String) -> String {
    format!("it cannot be read back: {why}")
}

impl Draft {
    /// With the name of the value's type, it reuses the defaults of an earlier value of that shape.
    fn new(
        value: &dyn Value,
        root: &'static str,
        reread: Reread,
        of: Option<&'static str>,
    ) -> Result<Self, String> {
        let (mut writer, mut hasher) = (Writer::default(), Hasher::default());
        writer.bytes.reserve(USUAL_BYTES);
        let walked = value.walk(&mut [&mut writer as &mut dyn Sink, &mut hasher]);
        walked.map_err(|why| format!("it cannot be encoded: {}", writer.explain(root, &why)))?;
        let written = hasher.fingerprint();
        match of {
            Some(of) => Defaults::of_shape(&writer, reread, (of, written.shape)).flag(&mut writer),
            None => {
                Defaults::find(&writer, reread).flag(&mut writer);
                writer.shrink();
            }
        }
        Ok(Self { writer, written, root, reread })
    }

    /// Appends the notes, unless the decoded value has lost structure.
    fn finish(
        mut self,
        value: &dyn Value,
        decoded: &dyn Value,
        is_other_variant: bool,
        stamp: Stamp,
    ) -> Result<Encoded, String> {
        // serde writes `untagged` variants with the same fields exactly alike, and only the outermost
        // value can be asked for its variant.
        if is_other_variant && matches!(self.writer.value().head(), Head::Map(_)) {
            return Err(format!("{ANOTHER_VALUE}, at `{}`", self.root));
        }
        let (mut hasher, mut changed) = (Hasher::default(), BTreeSet::new());
        let fingerprint = hasher.take(decoded)?;
        if fingerprint != self.written {
            let Self { root, reread, .. } = self;
            let kept = Writer::default().write(root, decoded)?;
            let (stored, kept) = (&Document::of(&self.writer), &Document::of(&kept));
            let rules = Rules { root, retired: &[], converted: &[], stamp: None };
            let pair = Pair { stored, kept, fingerprint, reread, leniency: Leniency::Own };
            let changes = compare(pair, rules)
                .map_err(|loss| format!("{ANOTHER_VALUE}, with the loss at `{}`", loss.place))?;
            if let Some(place) = types::other_kind(value, decoded, root) {
                return Err(format!("{ANOTHER_VALUE}, at `{place}`"));
            }
            changed = changes.places;
            self.writer.hints.extend(changes.inexact.into_iter().map(|at| (at, Hint::Inexact)));
            self.writer.hints.sort_by_key(|(at, _)| *at);
        }
        let bytes = notes::append_to(self.writer, Hashes::of(&hasher), stamp);
        Ok(Encoded { bytes, shape: self.written.shape, changed })
    }
}

impl Refusal {
    pub fn with_advice(&self) -> String {
        match self {
            Self::Undecodable(why) => why.clone(),
            Self::Differs(loss) => loss.with_advice(),
        }
    }
}

/// Most commands fit this with their notes, and so need one allocation.
const USUAL_BYTES: usize = 256;
const ANOTHER_VALUE: &str = "it reads back as another value: look for `skip_deserializing`, and for \
    `untagged` variants that look alike";

#[cfg(test)]
mod tests;
