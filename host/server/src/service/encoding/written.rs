//! Adds the encoded bytes to the census of what they have decoded to, and picks samples of names
//! and the leaves of some places.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rmpv::ValueRef;

use super::census::{Census, Id, PLACES, ROOT, Step, Tally};
use super::item::{Head, Item};
use super::leaves::{Class, Leaves, Role};
use super::names::Cursor;
use super::reader::DEPTH;
use super::{COMMAND, Document, Rules, STATE};
use crate::guards::hash::{hash_bytes, mix};

pub struct Walk<'a> {
    census: &'a mut Census,
    rules: Rules<'a>,
    bytes: &'a [u8],
    rest: &'a [u8],
    names: Cursor<'a>,
    /// Whether no names are noted, because version 0.1.0 wrote the bytes.
    lacks_names: bool,
    /// The variants that are keys of the reader's maps, and the names of all of its fields.
    variant_keys: BTreeSet<Box<str>>,
    field_names: BTreeSet<Box<str>>,
    depth: usize,
    /// The root's name, and those that lead to the current value.
    path: Vec<&'a str>,
    /// Hashes of the names, tags and tuple positions around it, which may decide its type.
    context: Vec<u64>,
    /// What the next scalar is, and whether it is in a field that may be missing.
    role: Role,
    is_excused: bool,
    /// How many scalars with data have been passed.
    passed: u64,
    /// The places whose data a bare entry of `RETIRED_FIELDS` has discarded.
    pub retired: BTreeSet<String>,
    /// For each place that is wanted, where its name is: once for each kind of value that has it.
    pub samples: BTreeMap<Id, Samples>,
    /// For each place that is wanted, where its leaves are.
    pub leaves: BTreeMap<Id, BTreeMap<Class, Leaves>>,
    /// For each place with a map, where its first key is.
    pub first_keys: BTreeMap<Id, usize>,
}

#[derive(Default)]
pub struct Samples {
    pub names: Vec<Sample>,
    seen: BTreeSet<u64>,
}

pub struct Sample {
    pub name: Range<usize>,
    /// Its whole path. The census has one place for a field and an ancestor of the same name.
    pub place: String,
}

/// What a key of a map is.
enum Key<'a> {
    Data,
    Name { name: &'a str, is_noted: bool, is_default: bool },
}

impl<'a> Walk<'a> {
    pub fn new(document: &'a Document<'_>, census: &'a mut Census, rules: Rules<'a>) -> Self {
        census.places.iter_mut().for_each(|place| place.written = Tally::default());
        census.places[ROOT].is_converted = rules.converted.contains(&rules.root);
        Self {
            variant_keys: census.variant_keys(),
            field_names: census.field_names(),
            census,
            rules,
            bytes: &document.bytes,
            rest: &document.bytes,
            names: document.names(),
            lacks_names: !document.has_notes(),
            depth: 0,
            path: vec![rules.root],
            context: Vec::new(),
            role: Role::Value,
            is_excused: false,
            passed: 0,
            retired: BTreeSet::new(),
            samples: BTreeMap::new(),
            leaves: BTreeMap::new(),
            first_keys: BTreeMap::new(),
        }
    }

    pub fn run(mut self) -> Result<Self, String> {
        self.value(ROOT).map(|()| self)
    }

    fn value(&mut self, id: Id) -> Result<(), String> {
        let (at, whole) = (self.at(), self.rest);
        let role = std::mem::replace(&mut self.role, Role::Value);
        self.depth += 1;
        // The decoder does not count variants.
        if self.depth > 4 * DEPTH {
            return Err("depth limit exceeded".to_owned());
        }
        match Head::read(&mut self.rest).ok_or("it is not MessagePack")? {
            Head::Some => self.value(id)?,
            Head::Map(length) => self.map(id, length, whole)?,
            Head::Array(length) => match self.as_bytes(id, whole) {
                Some(bytes) => {
                    self.add_scalar(id, &ValueRef::Binary(&bytes));
                    self.passed += 1;
                    (0..length).try_for_each(|_| self.skip())?;
                }
                None => self.array(id, length)?,
            },
            Head::Scalar(scalar) => {
                self.scalar(id, at, &scalar)?;
                let item = Item { at, bytes: &self.bytes[at..self.at()], has_marks: false };
                if let Some(class) = Class::of(item, role, self.names.flag_at(at).is_some()) {
                    self.passed += 1;
                    self.leaf(id, at, class);
                }
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn scalar(&mut self, id: Id, at: usize, scalar: &ValueRef<'a>) -> Result<(), String> {
        let place = &self.census.places[id];
        let is_list = place.kept.collections > 0 && place.kept.texts == 0 && !place.is_bytes;
        match *scalar {
            ValueRef::String(text) if self.names.flag_at(at).is_some() => {
                let name = text.into_str().ok_or("a name is not UTF-8")?;
                let hash = self.tally(id).add_variant(name);
                self.census.balance.add(id, hash);
                let variant = self.name(id, Step::Variant(name), true)?;
                let hash = mix(id as u64, hash_bytes(name.as_bytes()));
                if self.census.places[variant].is_variant {
                    self.sample(variant, name, at..self.at(), hash);
                }
                self.context.push(hash);
            }
            // The reader takes bytes for a list of numbers.
            ValueRef::Binary(bytes) if is_list => {
                self.tally(id).collections += 1;
                self.tally(id).elements += bytes.len() as u64;
                let parts = self.parts(id)?;
                bytes.iter().for_each(|byte| self.add_scalar(parts, &(*byte).into()));
            }
            _ => self.add_scalar(id, scalar),
        }
        Ok(())
    }

    fn add_scalar(&mut self, id: Id, scalar: &ValueRef<'_>) {
        let hash = self.tally(id).add_scalar(scalar);
        self.census.balance.add(id, hash);
    }

    fn leaf(&mut self, id: Id, at: usize, class: Class) {
        if let Some(classes) = self.leaves.get_mut(&id).filter(|_| !self.is_excused) {
            classes.entry(class).or_default().push(at);
        }
    }

    /// The list of numbers at the start of `whole`, if the reader takes it for bytes.
    fn as_bytes(&self, id: Id, whole: &[u8]) -> Option<Vec<u8>> {
        let byte = |part: Item<'_>| match part.bytes {
            [byte @ ..0x80] | [0xcc, byte] => Some(*byte),
            _ => None,
        };
        let place = Some(&self.census.places[id]).filter(|it| it.is_bytes)?;
        (place.kept.collections == 0)
            .then(|| Item::first(whole).ok()?.parts().map(byte).collect())?
    }

    fn array(&mut self, id: Id, length: usize) -> Result<(), String> {
        self.tally(id).collections += 1;
        self.tally(id).elements += length as u64;
        let (outer, is_tuple) = (self.context.len(), self.census.places[id].is_tuple);
        for position in 0..length {
            let position = position.min(MAX_TUPLE_LENGTH);
            self.context.extend(is_tuple.then(|| mix(id as u64, position as u64)));
            let (parts, at, passed) = (self.parts(id)?, self.at(), self.passed);
            self.value(parts)?;
            if self.passed == passed {
                self.tally(parts).hollow += 1;
                self.leaf(parts, at, Class::HOLLOW);
            }
            self.context.truncate(outer);
        }
        Ok(())
    }

    fn map(&mut self, id: Id, length: usize, whole: &[u8]) -> Result<(), String> {
        let (outer, mut has_entries) = (self.context.len(), false);
        let all_names = self.add_names(id, length, whole)?;
        for _ in 0..length {
            let at = self.at();
            let Key::Name { name, is_noted, is_default } = self.key(id) else {
                if !std::mem::replace(&mut has_entries, true) && !self.is_excused {
                    self.first_keys.entry(id).or_insert(at);
                }
                self.entry(id)?;
                continue;
            };
            self.skip()?;
            let range = at..self.at();
            self.path.push(name);
            let (is_placed, is_converted) = (self.is_placed(), self.is_converted());
            let is_excused = is_default || is_placed;
            let is_discarded = is_excused && !self.is_kept(id, name) || is_placed && is_converted;
            if is_discarded || self.is_bare(id, name) {
                self.skip()?;
                self.path.pop();
                continue;
            }
            let field = self.name(id, Step::Field(name), is_noted)?;
            self.census.places[field].is_retired |= is_placed && field != id;
            self.census.places[field].is_converted |= is_converted && field != id;
            let (was_excused, passed) = (self.is_excused, self.passed);
            self.is_excused |= is_default;
            self.value(field)?;
            if self.passed == passed && is_noted && !self.is_excused && !self.is_kept(id, name) {
                self.tally(field).hollow += 1;
                let key = Item { at, bytes: &self.bytes[range.clone()], has_marks: false };
                if let Some(class) = Class::of(key, Role::Name, true) {
                    self.leaf(field, at, class);
                }
            }
            self.is_excused = was_excused;
            self.path.pop();
            if !is_excused {
                self.sample(field, name, range, all_names);
            }
        }
        self.tally(id).collections += u64::from(has_entries);
        self.context.truncate(outer);
        Ok(())
    }

    /// Adds the names of the record at the start of `whole` to the context, and returns their hash.
    fn add_names(&mut self, id: Id, length: usize, whole: &[u8]) -> Result<u64, String> {
        let mut all_names = 0_u64;
        if self.samples.is_empty() || length > MAX_CONTEXT_FIELDS {
            return Ok(all_names);
        }
        for (key, _) in Item::first(whole)?.entries() {
            if let Some(field) = key.text().and_then(|name| self.census.find(id, Step::Field(name)))
            {
                let hash = mix(mix(id as u64, field as u64), 0);
                self.context.push(hash);
                all_names = all_names.wrapping_add(hash);
            }
        }
        // The size of a map of data says nothing about its kind.
        self.context.extend((all_names != 0).then(|| mix(mix(id as u64, length as u64), 1)));
        Ok(all_names)
    }

    fn entry(&mut self, id: Id) -> Result<(), String> {
        self.tally(id).elements += 1;
        self.tally(id).entries += 1;
        let (parts, outer) = (self.parts(id)?, self.context.len());
        for (side, role) in [(u64::MAX, Role::Key), (u64::MAX - 1, Role::Value)] {
            self.role = role;
            self.context.push(mix(id as u64, side));
            self.value(parts)?;
            self.context.truncate(outer);
        }
        Ok(())
    }

    /// Looks at the next key. One that the writer has not noted is a name if the reader has or
    /// retires that field.
    fn key(&mut self, id: Id) -> Key<'a> {
        let Some(Head::Scalar(ValueRef::String(text))) = Head::read(&mut { self.rest }) else {
            return Key::Data;
        };
        let Some(name) = text.into_str() else { return Key::Data };
        let is_kept = self.is_kept(id, name);
        match self.names.flag_at(self.at()) {
            Some(false) if !is_kept && self.is_variant_key(id, name) => Key::Data,
            Some(is_default) => Key::Name { name, is_noted: true, is_default },
            None if is_kept || self.is_retired_key(id, name) => {
                Key::Name { name, is_noted: false, is_default: false }
            }
            None => Key::Data,
        }
    }

    /// Whether the reader has variants as keys here, or has this one as a key anywhere.
    fn is_variant_key(&mut self, id: Id, name: &'a str) -> bool {
        let is_key = self.census.has_variants_as_keys(id) || self.variant_keys.contains(name);
        is_key && !self.field_names.contains(name) && !self.is_retired_key(id, name)
    }

    fn is_retired_key(&mut self, id: Id, name: &'a str) -> bool {
        self.path.push(name);
        let is_listed = self.is_placed() || self.rules.retired.contains(&name);
        self.path.pop();
        let has_no_elements = self.census.places[id].kept.elements == 0;
        is_listed && (self.census.is_record(id) || self.lacks_names && has_no_elements)
    }

    fn is_kept(&self, id: Id, name: &str) -> bool {
        self.census
            .find(id, Step::Field(name))
            .is_some_and(|it| self.census.places[it].kept.count > 0)
    }

    /// Whether the field at the end of the path is retired by its place.
    fn is_placed(&self) -> bool {
        self.rules.retired.iter().any(|entry| entry.contains('.') && self.is_at(entry))
    }

    /// An entry that names a root means no field of that name.
    fn is_converted(&self) -> bool {
        let is_field = |entry: &&&str| ![STATE, COMMAND].contains(entry);
        self.rules.converted.iter().filter(is_field).any(|entry| self.is_at(entry))
    }

    /// Whether the path ends with the names of an entry.
    fn is_at(&self, entry: &str) -> bool {
        let mut path = self.path.iter().rev();
        entry.rsplit('.').all(|name| path.next() == Some(&name))
    }

    /// Whether a field is retired by its bare name.
    fn is_bare(&mut self, id: Id, name: &str) -> bool {
        let is_retired = self.rules.retired.contains(&name);
        if is_retired && !self.is_kept(id, name) && self.retired.len() < RETIRED_PLACES {
            self.retired.insert(format!("{}.{name}", self.census.describe(self.rules.root, id)));
        }
        is_retired
    }

    /// Counts a name, and returns its place.
    fn name(&mut self, from: Id, step: Step<'_>, is_noted: bool) -> Result<Id, String> {
        let Some(id) = self.enter(from, step)? else {
            self.tally(from).elements += 1;
            return Ok(from);
        };
        self.tally(id).count += 1;
        self.tally(id).noted += u64::from(is_noted);
        Ok(id)
    }

    fn parts(&mut self, id: Id) -> Result<Id, String> {
        Ok(self.enter(id, Step::Parts)?.unwrap_or(id))
    }

    fn enter(&mut self, from: Id, step: Step<'_>) -> Result<Option<Id>, String> {
        match self.census.enter(from, step) {
            None if !self.census.is_full => {
                Err(format!("its names occur at more than {PLACES} places, too many to compare"))
            }
            entered => Ok(entered),
        }
    }

    /// Keeps a wanted name if its surroundings show anything new.
    fn sample(&mut self, id: Id, text: &str, name: Range<usize>, neighbours: u64) {
        let Some(samples) = self.samples.get_mut(&id) else { return };
        let (before, count) = (samples.seen.len(), samples.names.len());
        if count < MAX_SAMPLES {
            samples.seen.extend(&self.context);
            samples.seen.extend((count < COMBINATIONS).then_some(neighbours));
        }
        if samples.seen.len() > before {
            samples.names.push(Sample { name, place: format!("{}.{text}", self.path.join(".")) });
        }
    }

    fn skip(&mut self) -> Result<(), String> {
        self.rest = &self.rest[Item::first(self.rest)?.bytes.len()..];
        Ok(())
    }

    fn tally(&mut self, id: Id) -> &mut Tally {
        &mut self.census.places[id].written
    }

    const fn at(&self) -> usize {
        self.bytes.len() - self.rest.len()
    }
}

/// The names of a longer record are no part of the context.
const MAX_CONTEXT_FIELDS: usize = 256;
/// Further positions are taken to have one type, as in an array or a list.
pub const MAX_TUPLE_LENGTH: usize = 32;
/// The samples of one name. What they miss is left to the [trace](super::trace).
const MAX_SAMPLES: usize = 4096;
/// After this many samples of a place, a new combination of known names is no new kind of record.
const COMBINATIONS: usize = 256;
const RETIRED_PLACES: usize = 16;
