//! Finds what a type has lost of the bytes that it decoded.
//!
//! The decoded value is encoded again, and must contain all that was written. Sets and maps change
//! their order, so the values at one path are compared as a group. A name that is gone may have an
//! alias, or be skipped. serde does not tell, so the bytes are decoded again with that part changed.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use rmpv::ValueRef;

use super::item::{Head, Item, NO_NAME};
use super::writer::Name;

/// What a type does not understand. Each has the name of the field or variant.
#[derive(Debug, PartialEq, Eq)]
pub enum Loss {
    UnknownField(String),
    UnknownVariant(String),
    /// A map or a text takes the name for data.
    Swallowed(String),
    /// A value in this field, if any, has become another one.
    Changed(String),
}

/// The losses to look for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    All,
    /// Those that version 0.1.0 looks for.
    UnknownFields,
}

#[derive(Clone, Copy)]
pub struct Side<'a> {
    pub value: Item<'a>,
    pub names: &'a [Name],
}

pub struct Comparison<'a> {
    written: Side<'a>,
    kept: Side<'a>,
    retired: &'a [&'a str],
    scope: Scope,
    /// Whether other bytes decode to the same value as the written ones.
    reads_alike: &'a dyn Fn(&[u8]) -> bool,
    trials: BTreeMap<Trial<'a>, bool>,
}

/// Stands for all parts that look alike: the enclosing field, the name, the value and its substitute.
type Trial<'a> = (&'a str, &'a str, &'a [u8], &'static [u8]);

/// A key that is a text, and its value.
type Entry<'a> = (Item<'a>, Item<'a>);

/// The values at one path, taken apart.
#[derive(Default)]
struct Group<'a> {
    tokens: BTreeMap<Token<'a>, Vec<Item<'a>>>,
    entries: BTreeMap<&'a str, Vec<Entry<'a>>>,
    /// The elements of arrays, the other keys of maps, and their values.
    parts: [Vec<Item<'a>>; 3],
}

/// A value without its parts. Equal numbers and equal bytes are the same token in any encoding.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Token<'a> {
    Array,
    Map,
    Integer(i128),
    Float(u64),
    Bytes(Cow<'a, [u8]>),
    Other(&'a [u8]),
}

impl<'a> Comparison<'a> {
    pub const fn new(
        written: Side<'a>,
        kept: Side<'a>,
        retired: &'a [&'a str],
        scope: Scope,
        reads_alike: &'a dyn Fn(&[u8]) -> bool,
    ) -> Self {
        Self { written, kept, retired, scope, reads_alike, trials: BTreeMap::new() }
    }

    pub fn run(mut self) -> Result<(), Loss> {
        self.compare("", &[self.written.value], &[self.kept.value])
    }

    /// `field` is the last name on the path of these values.
    fn compare(
        &mut self,
        field: &'a str,
        written: &[Item<'a>],
        kept: &[Item<'a>],
    ) -> Result<(), Loss> {
        if written.is_empty() || kept.is_empty() && self.scope == Scope::UnknownFields {
            return Ok(());
        }
        let is_binary = |item: &Item<'_>| matches!(item.head(), Head::Scalar(ValueRef::Binary(_)));
        let has_bytes = written.iter().chain(kept).any(is_binary);
        let (written, kept) = (Group::of(written, has_bytes), Group::of(kept, has_bytes));
        if self.scope == Scope::All {
            self.compare_tokens(field, &written, &kept)?;
        }
        self.compare_entries(field, &written, &kept)?;
        let mut parts = written.parts.iter().zip(&kept.parts);
        parts.try_for_each(|(written, kept)| self.compare(field, written, kept))
    }

    fn compare_tokens(
        &mut self,
        field: &'a str,
        written: &Group<'a>,
        kept: &Group<'a>,
    ) -> Result<(), Loss> {
        for (token, items) in &written.tokens {
            let same = kept.tokens.get(token).map_or(&[][..], Vec::as_slice);
            let (item, text) = (items[0], items[0].text().unwrap_or_default());
            if self.is_swallowed(items.iter().copied(), same.iter().copied()) {
                return Err(Loss::Swallowed(text.to_owned()));
            }
            if items.len() <= same.len() {
                continue;
            }
            let has_variants = kept.tokens.values().flatten().any(|it| self.kept.is_name(*it));
            if text.is_empty() || !has_variants {
                return Err(Loss::Changed(field.to_owned()));
            }
            // An alias matters, and the name of a variant that `#[serde(other)]` takes does not.
            if self.matters((field, text, &[], NO_NAME), item) != Some(true) {
                return Err(Loss::UnknownVariant(text.to_owned()));
            }
        }
        Ok(())
    }

    fn compare_entries(
        &mut self,
        field: &'a str,
        written: &Group<'a>,
        kept: &Group<'a>,
    ) -> Result<(), Loss> {
        let is_new = |(name, entries): &(&&str, &Vec<Entry<'_>>)| {
            entries.len() > written.entries_of(name).len() && self.kept.is_name(entries[0].0)
        };
        let new: Vec<_> = kept.entries.iter().filter(is_new).map(|(_, it)| values(it)).collect();
        for (&name, entries) in &written.entries {
            let same = kept.entries_of(name);
            if self.retired.contains(&name) {
                continue;
            }
            if self.scope == Scope::All && self.is_swallowed(keys(entries), keys(same)) {
                return Err(Loss::Swallowed(name.to_owned()));
            }
            let sorted = (entries.len() > same.len()).then(|| likeliest_first(entries, same));
            let entries = sorted.as_ref().unwrap_or(entries);
            let (present, missing) = entries.split_at(same.len().min(entries.len()));
            let inner = if keys(same).any(|key| self.kept.is_name(key)) { name } else { field };
            self.compare(inner, &values(present), &values(same))?;
            let is_lost =
                |(key, _): &Entry<'_>| !self.written.name(*key).is_some_and(|it| it.is_default);
            let missing: Vec<_> = missing.iter().copied().filter(is_lost).collect();
            self.account_for((field, name), &missing, &new)?;
        }
        Ok(())
    }

    /// Looks for entries that are gone, the longest first, among the values of each new name.
    fn account_for(
        &mut self,
        (field, name): (&'a str, &'a str),
        missing: &[Entry<'a>],
        new: &[Vec<Item<'a>>],
    ) -> Result<(), Loss> {
        let Some((_, value)) = missing.first() else { return Ok(()) };
        if self.matters((field, name, &[], NO_VALUE), *value) == Some(false) {
            return Err(Loss::UnknownField(name.to_owned()));
        }
        let mut loss = Loss::Changed(name.to_owned());
        for renamed in new.iter().map(Vec::as_slice).chain([&[][..]]) {
            let (moved, skipped) = missing.split_at(renamed.len().min(missing.len()));
            let found = self.compare(name, &values(moved), renamed).and_then(|()| {
                skipped.iter().try_for_each(|entry| self.check_skipped((field, name), *entry))
            });
            match found {
                Ok(()) => return Ok(()),
                Err(unknown @ Loss::UnknownField(_)) => loss = unknown,
                Err(Loss::UnknownVariant(_) | Loss::Swallowed(_) | Loss::Changed(_)) => {}
            }
        }
        Err(loss)
    }

    /// Accepts a field that the type reads, but does not write while it has this value.
    fn check_skipped(
        &mut self,
        (field, name): (&'a str, &'a str),
        (key, value): Entry<'a>,
    ) -> Result<(), Loss> {
        if self.matters((field, name, value.bytes, NO_VALUE), value) == Some(false) {
            return Err(Loss::UnknownField(name.to_owned()));
        }
        let is_kept = self.scope == Scope::UnknownFields
            || self.matters((field, name, value.bytes, NO_NAME), key) == Some(false);
        is_kept.then_some(()).ok_or_else(|| Loss::Changed(name.to_owned()))
    }

    /// Whether replacing a part changes the result. `None` after too many trials.
    fn matters(&mut self, trial: Trial<'a>, part: Item<'a>) -> Option<bool> {
        if !self.trials.contains_key(&trial) && self.trials.len() < TRIALS {
            let changed = self.written.value.replacing(part, trial.3);
            self.trials.insert(trial, !(self.reads_alike)(&changed));
        }
        self.trials.get(&trial).copied()
    }

    /// Whether some of these equal texts were names, and have become data.
    fn is_swallowed(
        &self,
        written: impl Iterator<Item = Item<'a>>,
        kept: impl Iterator<Item = Item<'a>>,
    ) -> bool {
        let ((names, data), (kept_names, kept_data)) =
            (self.written.count(written), self.kept.count(kept));
        names > kept_names && kept_data > data
    }
}

/// Sorts entries by how likely they are among the kept ones: equal values, then long ones.
fn likeliest_first<'a>(entries: &[Entry<'a>], kept: &[Entry<'a>]) -> Vec<Entry<'a>> {
    let mut unmatched = BTreeMap::<&[u8], usize>::new();
    kept.iter().for_each(|(_, value)| *unmatched.entry(value.bytes).or_default() += 1);
    let mut sorted = entries.to_vec();
    sorted.sort_by_cached_key(|(_, value)| {
        let twin = unmatched.get_mut(value.bytes).filter(|count| **count > 0).map(|it| *it -= 1);
        // Among values of one byte, `nil` and the empty ones are the likeliest to be skipped.
        let is_empty = matches!(value.bytes, [0 | 0x80 | 0x90 | 0xa0 | 0xc0 | 0xc2]);
        (twin.is_none(), is_empty, Reverse(value.bytes.len()))
    });
    sorted
}

fn keys<'a>(entries: &[Entry<'a>]) -> impl Iterator<Item = Item<'a>> {
    entries.iter().map(|(key, _)| *key)
}

fn values<'a>(entries: &[Entry<'a>]) -> Vec<Item<'a>> {
    entries.iter().map(|(_, value)| *value).collect()
}

impl Side<'_> {
    fn name(&self, item: Item<'_>) -> Option<Name> {
        self.names.binary_search_by_key(&item.at, |name| name.at).ok().map(|it| self.names[it])
    }

    fn is_name(&self, item: Item<'_>) -> bool {
        self.name(item).is_some()
    }

    /// Counts the names, and the others.
    fn count<'a>(&self, items: impl Iterator<Item = Item<'a>>) -> (usize, usize) {
        items.fold((0, 0), |(names, data), item| match self.is_name(item) {
            true => (names + 1, data),
            false => (names, data + 1),
        })
    }
}

impl<'a> Group<'a> {
    /// With `has_bytes`, an array of small numbers counts as bytes.
    fn of(items: &[Item<'a>], has_bytes: bool) -> Self {
        let mut group = Self::default();
        for &item in items {
            let token = Token::of(item, has_bytes);
            match token {
                Token::Array => group.parts[0].extend(item.parts()),
                Token::Map => item.entries().for_each(|entry| group.add(entry)),
                Token::Integer(_) | Token::Float(_) | Token::Bytes(_) | Token::Other(_) => {}
            }
            group.tokens.entry(token).or_default().push(item);
        }
        group
    }

    fn add(&mut self, (key, value): Entry<'a>) {
        if let Some(name) = key.text() {
            return self.entries.entry(name).or_default().push((key, value));
        }
        self.parts[1].push(key);
        self.parts[2].push(value);
    }

    fn entries_of(&self, name: &str) -> &[Entry<'a>] {
        self.entries.get(name).map_or(&[], Vec::as_slice)
    }
}

impl<'a> Token<'a> {
    fn of(item: Item<'a>, has_bytes: bool) -> Self {
        let byte = |part: Item<'_>| match part.bytes {
            [byte @ ..0x80] | [0xcc, byte] => Some(*byte),
            _ => None,
        };
        let other = Self::Other(item.bytes);
        match item.head() {
            Head::Array(_) if has_bytes => {
                let bytes = item.parts().map(byte).collect::<Option<Vec<_>>>();
                bytes.map_or(Self::Array, |bytes| Self::of_bytes(bytes.into()))
            }
            Head::Array(_) => Self::Array,
            Head::Map(_) => Self::Map,
            Head::Scalar(ValueRef::Integer(number)) => {
                let number = number.as_u64().map(i128::from).or(number.as_i64().map(i128::from));
                number.map_or(other, Self::Integer)
            }
            Head::Scalar(ValueRef::F32(number)) => Self::of_float(number.into()),
            Head::Scalar(ValueRef::F64(number)) => Self::of_float(number),
            Head::Scalar(ValueRef::Binary(bytes)) => Self::of_bytes(bytes.into()),
            Head::Scalar(ValueRef::String(text)) if has_bytes => {
                text.into_str().map_or(other, |text| Self::of_bytes(text.as_bytes().into()))
            }
            Head::Some | Head::Scalar(_) => other,
        }
    }

    /// An integer of 128 bits is encoded as 16 bytes.
    fn of_bytes(bytes: Cow<'a, [u8]>) -> Self {
        match <[u8; 16]>::try_from(&*bytes) {
            Ok(number) => Self::Integer(i128::from_be_bytes(number)),
            Err(_) => Self::Bytes(bytes),
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "the number is whole and in range")]
    fn of_float(number: f64) -> Self {
        if number.fract() == 0.0 && number.abs() < 1e30 {
            return Self::Integer(number as i128);
        }
        Self::Float(if number.is_nan() { u64::MAX } else { number.to_bits() })
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownField(name) => write!(f, "unknown field `{name}`"),
            Self::UnknownVariant(name) => {
                write!(f, "unknown variant `{name}`, which `#[serde(other)]` would hide")
            }
            Self::Swallowed(name) => {
                write!(
                    f,
                    "unknown name `{name}`, which `flatten` or `untagged` would take for data"
                )
            }
            Self::Changed(field) if field.is_empty() => f.write_str("a value would change"),
            Self::Changed(field) => write!(f, "a value in `{field}` would change"),
        }
    }
}

/// `{[nil, true]: nil}`, which hardly any type accepts.
const NO_VALUE: &[u8] = b"\x81\x92\xc0\xc3\xc0";
/// Each trial decodes the whole value again.
const TRIALS: usize = 256;
