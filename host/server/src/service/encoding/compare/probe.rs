//! Asks the reader's type whether it reads a stored name, has an alias, or uses a collection.
//!
//! serde does not tell. So the value is decoded again with that part replaced, for example by
//! nonsense, which only a type that ignores the part decodes to the same. That is done once for each
//! kind of record that has the part, so the count depends on the types alone.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};

use super::{Field, Outcome, Walk};
use crate::guards::hash::{hash_bytes, mix};
use crate::service::encoding::item::{Head, Item, NO_NAME};
use crate::service::encoding::loss::Lost;
use crate::service::encoding::reader::Reread;
use crate::service::fingerprint::{Fingerprint, Hasher};

pub struct Probes {
    /// The fingerprint of the value as it was decoded.
    fingerprint: Fingerprint,
    reread: Reread,
    /// The answer to each question in each context.
    answers: HashMap<u64, bool>,
    /// Each question and answer, with each part of its contexts.
    known: HashSet<(u64, bool, u64)>,
    /// Whether the unchanged bytes decode to the same value again.
    is_repeatable: OnceCell<bool>,
}

impl Probes {
    pub fn new(fingerprint: Fingerprint, reread: Reread) -> Self {
        Self {
            fingerprint,
            reread,
            answers: HashMap::new(),
            known: HashSet::new(),
            is_repeatable: OnceCell::new(),
        }
    }

    /// Whether the decoded value depends on a part of the whole, which `nonsense` replaces.
    fn matters(&self, whole: Item<'_>, part: Item<'_>, nonsense: &[u8]) -> bool {
        // A default that is random, or the time, changes the result by itself.
        let repeat = || self.read(whole.bytes) == Some(self.fingerprint);
        self.read(&whole.replacing(part, nonsense)).is_none_or(|spoiled| {
            spoiled != self.fingerprint && *self.is_repeatable.get_or_init(repeat)
        })
    }

    fn read(&self, bytes: &[u8]) -> Option<Fingerprint> {
        let mut hasher = Hasher::default();
        (self.reread)(bytes, &mut hasher).then(|| hasher.fingerprint())
    }
}

impl<'a> Walk<'a> {
    /// Fails if the reader ignores the innermost field.
    pub(super) fn check_field_is_read(&mut self) -> Outcome {
        let Some(field) = self.path.last() else { return Ok(()) };
        let outer = self.outer_name();
        let is_data =
            self.stored.has_data_as_names(outer) && self.stored.has_name_under(outer, field.name);
        let Field { key, value, .. } = *field;
        // A type that falls back to a default may get the same from nonsense, but misses the name.
        let is_read =
            is_data || self.is_read(key, value, NO_VALUE) || self.is_read(key, key, NO_NAME);
        if is_read { Ok(()) } else { self.lose(Lost::Field) }
    }

    /// Fails if the reader takes a variant for any other that it does not know.
    pub(super) fn check_variant_is_read(&mut self, name: Item<'a>) -> Outcome {
        if self.stored.has_data_as_names(self.innermost().0) || self.is_read(name, name, NO_NAME) {
            return Ok(());
        }
        self.lose(Lost::Variant(name.text().unwrap_or_default().to_owned()))
    }

    /// Whether a stored variant has become a kept one through an alias. It has not if the type reads
    /// them differently, or if it merges two variants that are stored.
    pub(super) fn is_renamed(&mut self, old: Item<'a>, new: Item<'a>) -> bool {
        let [old_name, new_name] = [old, new].map(|name| name.text().unwrap_or_default());
        let (stored, kept) = self.innermost();
        if !self.kept.has_name_under(kept, old_name)
            && !self.stored.has_name_under(stored, new_name)
        {
            return true;
        }
        // The other occurrence may belong to another type.
        self.ask(hash_bytes(&[old.bytes, new.bytes].concat()), |walk| {
            let whole = walk.stored.value;
            let differs = |name, other: Item<'_>| walk.probes.matters(whole, name, other.bytes);
            !differs(old, new)
                && walk.find(whole, &walk.path, new_name).is_none_or(|it| differs(it, old))
        })
    }

    /// Whether a stored field would be read in the same way under another name.
    pub(super) fn is_alias(&mut self, old: Item<'a>, new: Item<'a>) -> bool {
        !self.is_read(old, old, new.bytes)
    }

    /// Like [`is_alias`](Self::is_alias), which also holds for two names that have no effect.
    pub(super) fn is_moved(&mut self, old: Item<'a>, new: Item<'a>) -> bool {
        self.ask(hash_bytes(&[old.bytes, new.bytes, NO_NAME].concat()), |walk| {
            let differs = |name| walk.probes.matters(walk.stored.value, old, name);
            !differs(new.bytes) && differs(NO_NAME)
        })
    }

    /// Whether the decoded value would be another if a stored collection were empty. Collections of
    /// one `kind` share the answer.
    pub(super) fn uses_elements(&mut self, collection: Item<'a>, kind: u64) -> bool {
        self.ask(kind, |walk| {
            let mut emptied = Vec::new();
            if let Head::Map(_) = collection.head() {
                // A struct with a flattened map keeps its fields.
                let fields =
                    collection.entries().filter(|(key, _)| walk.stored.field(*key).is_some());
                let fields = Vec::from_iter(fields.map(|(key, value)| [key.bytes, value.bytes]));
                let length = fields.len().try_into().expect("the map had more");
                rmp::encode::write_map_len(&mut emptied, length).expect("a vector grows");
                emptied.extend(fields.as_flattened().concat());
            } else {
                emptied.push(EMPTY_ARRAY);
            }
            let Probes { fingerprint, .. } = walk.probes;
            walk.probes.read(&walk.stored.value.replacing(collection, &emptied))
                != Some(fingerprint)
        })
    }

    /// The first stored name with this text, at the end of a path.
    fn find(&self, item: Item<'a>, path: &[Field<'a>], name: &str) -> Option<Item<'a>> {
        let Head::Map(_) = item.head() else {
            let is_match = path.is_empty() && self.stored.name(item) == Some(name);
            return is_match
                .then_some(item)
                .or_else(|| item.parts().find_map(|it| self.find(it, path, name)));
        };
        item.entries().find_map(|(key, value)| {
            self.find(key, path, name).or_else(|| match (self.stored.field(key), path) {
                (None, _) => self.find(value, path, name),
                (Some(field), [next, rest @ ..]) if field == next.name => {
                    self.find(value, rest, name)
                }
                (Some(_), _) => None,
            })
        })
    }

    pub(super) fn is_read(&mut self, name: Item<'a>, part: Item<'a>, nonsense: &[u8]) -> bool {
        let question = mix(hash_bytes(name.bytes), hash_bytes(nonsense));
        self.ask(question, |walk| walk.probes.matters(walk.stored.value, part, nonsense))
    }

    /// Runs a probe, unless its question was answered in this context.
    fn ask(&mut self, question: u64, probe: impl FnOnce(&Self) -> bool) -> bool {
        let context = self.context();
        let key = context.iter().copied().fold(question, mix);
        if let Some(answer) = self.probes.answers.get(&key) {
            return *answer;
        }
        // Optional fields occur in many combinations, so only a new part makes a new context.
        let known = &self.probes.known;
        let is_known =
            |answer| context.iter().all(|part| known.contains(&(question, answer, *part)));
        if let Some(answer) = [true, false].into_iter().find(|answer| is_known(*answer)) {
            return answer;
        }
        let answer = probe(self);
        self.probes.answers.insert(key, answer);
        self.probes.known.extend(context.into_iter().map(|part| (question, answer, part)));
        answer
    }

    /// Hashes of what may decide the type of the current value: the names that lead to it, and the
    /// size, the names and the variants of its record.
    fn context(&self) -> Vec<u64> {
        let mut context = Vec::from_iter(self.path.iter().map(|it| hash_bytes(it.key.bytes)));
        let record = self.path.last().map_or(&[][..], |field| &field.record);
        let mut size = 0;
        for (key, value) in record {
            let Some(name) = self.stored.field(*key) else { continue };
            let variant = self.stored.name(*value).filter(|_| !self.stored.has_data_as_names(name));
            context.push(mix(hash_bytes(key.bytes), hash_bytes(variant.unwrap_or("").as_bytes())));
            size += 1;
        }
        context.push(size);
        context
    }

    /// The name of the field around the innermost one.
    fn outer_name(&self) -> &'a str {
        self.path.iter().rev().nth(1).map_or("", |field| field.name)
    }
}

/// `[[[[]]], true]`, which hardly any type accepts. It is valid JSON, since a type may buffer its input
/// as that before it picks the names that it reads.
const NO_VALUE: &[u8] = b"\x92\x91\x91\x90\xc3";
const EMPTY_ARRAY: u8 = 0x90;
