//! Adds the encoded bytes to the census of what they have decoded to, and picks samples of names.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rmpv::ValueRef;

use super::census::{Census, Id, PLACES, Place, ROOT, Step, Tally};
use super::item::{Head, Item};
use super::names::Cursor;
use super::reader::DEPTH;
use super::trials::TRIALS;
use super::{Document, Rules};
use crate::guards::hash::{hash_bytes, mix};

pub struct Walk<'a> {
    census: &'a mut Census,
    rules: Rules<'a>,
    bytes: &'a [u8],
    rest: &'a [u8],
    names: Cursor<'a>,
    /// Whether no names are noted, because version 0.1.0 wrote the bytes.
    is_earlier: bool,
    depth: usize,
    /// The root's name, and those that lead to the current value.
    path: Vec<&'a str>,
    /// Hashes of the names, tags and tuple positions around it, which may decide its type.
    context: Vec<u64>,
    /// The places whose data a bare entry of `RETIRED_FIELDS` has discarded.
    pub retired: BTreeSet<String>,
    /// For each place that is wanted, where its name is: once for each kind of value that has it.
    pub samples: BTreeMap<Id, Samples>,
}

#[derive(Default)]
pub struct Samples {
    pub names: Vec<Sample>,
    seen: BTreeSet<u64>,
    /// The field with the longest value, which a narrower type is the likeliest to ignore.
    pub longest: Option<Sample>,
    /// The shortest distinct values, by length and hash: how often each occurs, and its first name.
    pub values: BTreeMap<(usize, u64), (u64, Range<usize>)>,
    /// How often the field may be missing, because it has its default or is retired.
    pub excused: u64,
    /// How many scalars the reader lacks, and the sum of their hashes. A value that fits comes first.
    missing: (u64, u64),
}

impl Samples {
    pub fn of(Place { written, kept, .. }: &Place) -> Self {
        let times = written.count.saturating_sub(kept.count);
        Self {
            missing: (times, written.whole_sum().wrapping_sub(kept.whole_sum())),
            ..Self::default()
        }
    }
}

pub struct Sample {
    pub name: Range<usize>,
    /// The length of a field's value.
    pub length: usize,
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
        Self {
            census,
            rules,
            bytes: &document.bytes,
            rest: &document.bytes,
            names: document.names(),
            is_earlier: document.is_earlier(),
            depth: 0,
            path: vec![rules.root],
            context: Vec::new(),
            retired: BTreeSet::new(),
            samples: BTreeMap::new(),
        }
    }

    pub fn run(mut self) -> Result<Self, String> {
        self.value(ROOT).map(|()| self)
    }

    fn value(&mut self, id: Id) -> Result<(), String> {
        let (at, whole) = (self.at(), self.rest);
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
                    self.tally(id).add_scalar(&ValueRef::Binary(&bytes));
                    (0..length).try_for_each(|_| self.skip())?;
                }
                None => self.array(id, length)?,
            },
            Head::Scalar(scalar) => self.scalar(id, at, &scalar)?,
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
                self.tally(id).add_variant(name);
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
                bytes.iter().for_each(|byte| self.tally(parts).add_scalar(&(*byte).into()));
            }
            _ => self.tally(id).add_scalar(scalar),
        }
        Ok(())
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
            self.context.extend(is_tuple.then(|| mix(id as u64, position as u64)));
            let parts = self.parts(id)?;
            self.value(parts)?;
            self.context.truncate(outer);
        }
        Ok(())
    }

    fn map(&mut self, id: Id, length: usize, whole: &[u8]) -> Result<(), String> {
        let (outer, mut has_entries) = (self.context.len(), false);
        let all_names = self.add_names(id, length, whole)?;
        for _ in 0..length {
            let at = self.at();
            let Key::Name { name, is_noted, is_default } = self.key(id, length) else {
                has_entries = true;
                self.entry(id)?;
                continue;
            };
            self.skip()?;
            let range = at..self.at();
            self.path.push(name);
            let is_placed = self.is_placed();
            let is_excused = is_default || is_placed;
            if is_excused && !self.is_kept(id, name) || self.is_bare(id, name) {
                self.skip()?;
                self.path.pop();
                continue;
            }
            let field = self.name(id, Step::Field(name), is_noted)?;
            self.census.places[field].is_retired |= is_placed && field != id;
            self.value(field)?;
            self.path.pop();
            match self.samples.get_mut(&field) {
                Some(samples) if is_excused => samples.excused += 1,
                Some(_) => {
                    self.sample(field, name, range.clone(), all_names);
                    self.sample_value(field, name, range);
                }
                None => {}
            }
        }
        self.tally(id).collections += u64::from(has_entries);
        self.context.truncate(outer);
        Ok(())
    }

    /// Adds the names of the record at the start of `whole` to the context, and returns their hash.
    fn add_names(&mut self, id: Id, length: usize, whole: &[u8]) -> Result<u64, String> {
        let mut all_names = 0_u64;
        if self.samples.is_empty() || length > RECORD_FIELDS {
            return Ok(all_names);
        }
        for (key, _) in Item::first(whole)?.entries() {
            if let Head::Scalar(ValueRef::String(text)) = key.head()
                && let Some(field) =
                    text.as_str().and_then(|it| self.census.find(id, Step::Field(it)))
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
        for side in [u64::MAX, u64::MAX - 1] {
            self.context.push(mix(id as u64, side));
            self.value(parts)?;
            self.context.truncate(outer);
        }
        Ok(())
    }

    /// Looks at the next key. One that the writer has not noted is a name if the reader expects names.
    fn key(&mut self, id: Id, length: usize) -> Key<'a> {
        let Some(Head::Scalar(ValueRef::String(text))) = Head::read(&mut { self.rest }) else {
            return Key::Data;
        };
        let Some(name) = text.into_str() else { return Key::Data };
        if let Some(is_default) = self.names.flag_at(self.at()) {
            return Key::Name { name, is_noted: true, is_default };
        }
        let kept = self.census.places[id].kept;
        let is_record = kept.elements == 0 && length <= RECORD_FIELDS;
        match self.is_kept(id, name) || is_record && (self.is_earlier || self.has_fields(id)) {
            true => Key::Name { name, is_noted: false, is_default: false },
            false => Key::Data,
        }
    }

    fn is_kept(&self, id: Id, name: &str) -> bool {
        self.census
            .find(id, Step::Field(name))
            .is_some_and(|it| self.census.places[it].kept.count > 0)
    }

    fn has_fields(&self, id: Id) -> bool {
        self.census.places[id].fields.values().any(|it| self.census.places[*it].kept.count > 0)
    }

    /// Whether the field at the end of the path is retired by its place.
    fn is_placed(&self) -> bool {
        self.rules.retired.iter().any(|entry| {
            let mut path = self.path.iter().rev();
            entry.contains('.') && entry.rsplit('.').all(|name| path.next() == Some(&name))
        })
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
        let length = self.at() - name.end;
        let Some(samples) = self.samples.get_mut(&id) else { return };
        let (before, count) = (samples.seen.len(), samples.names.len());
        // One more than can be tried makes the comparison fail.
        if count <= TRIALS {
            samples.seen.extend(&self.context);
            samples.seen.extend((count < COMBINATIONS).then_some(neighbours));
        }
        if samples.seen.len() > before {
            samples.names.push(Sample { name, length, place: place(&self.path, text) });
        }
    }

    /// Counts the value of a wanted field, which ends here.
    fn sample_value(&mut self, id: Id, text: &str, name: Range<usize>) {
        let value = &self.bytes[name.end..self.at()];
        let Some(samples) = self.samples.get_mut(&id) else { return };
        let (length, mut tally) = (value.len(), Tally::default());
        if let Some(Head::Scalar(scalar)) = Head::read(&mut { value }) {
            tally.add_scalar(&scalar);
        }
        let (times, sum) = samples.missing;
        let rank =
            if tally.scalars > 0 && tally.sum.wrapping_mul(times) == sum { 0 } else { length };
        samples.values.entry((rank, hash_bytes(value))).or_insert_with(|| (0, name.clone())).0 += 1;
        if samples.values.len() > VALUES {
            samples.values.pop_last();
        }
        if samples.longest.as_ref().is_none_or(|it| it.length < length) {
            samples.longest = Some(Sample { name, length, place: place(&self.path, text) });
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

fn place(path: &[&str], name: &str) -> String {
    format!("{}.{name}", path.join("."))
}

/// A longer map whose keys are not noted as names is taken for data.
const RECORD_FIELDS: usize = 256;
/// After this many samples of a place, a new combination of known names is no new kind of record.
const COMBINATIONS: usize = 256;
const VALUES: usize = 1024;
const RETIRED_PLACES: usize = 16;
