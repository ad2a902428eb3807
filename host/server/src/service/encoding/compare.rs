//! Walks a stored value beside what its reader has kept, which is the decoded value encoded again.
//!
//! The two must be the same, apart from what the [`Rules`] allow and from these differences:
//!
//! | in | may differ |
//! |---|---|
//! | [`records`] | a field that is new, has an alias, or is gone while it has its default |
//! | [`collections`] | the order of a set or a map |
//! | [`scalars`] | the type of an equal number, and a text, which is reported |
//!
//! At a converted place, a difference only has to pass the checks of a [`conversion`].

mod collections;
mod conversion;
mod matching;
mod probe;
mod records;
mod scalars;
mod signatures;

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use super::item::{Head, Item};
use super::loss::{Loss, Lost, Rules};
use super::notes::{Document, Hint};
use super::reader::Reread;
use crate::service::fingerprint::Fingerprint;
use probe::Probes;

/// A stored value, and what a type makes of it.
#[derive(Clone, Copy)]
pub struct Pair<'a> {
    pub stored: &'a Document<'a>,
    pub kept: &'a Document<'a>,
    /// The fingerprint of the decoded value.
    pub fingerprint: Fingerprint,
    pub reread: Reread,
    pub leniency: Leniency,
}

/// Which values may differ, and are only reported. Lost names and elements are always a fault.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Leniency {
    /// The writer has noted the values that it reads back differently itself.
    #[default]
    None,
    /// The writer has not read its data back, so an unchanged type may be the cause. A value may
    /// become another of its kind, and a list may have another order.
    Unverified,
    /// This is what the writer itself reads back.
    Own,
}

/// The differences that stop no member.
#[derive(Default)]
pub struct Changes {
    pub places: BTreeSet<String>,
    /// The offsets of the values that differ, if the data is the reader's own.
    pub inexact: Vec<usize>,
}

pub fn compare(pair: Pair<'_>, rules: Rules<'_>) -> Result<Changes, Loss> {
    run(pair, rules).map_err(|loss| {
        // Advise `CONVERTED_FIELDS` only if that would help.
        let converted = [rules.converted, &[&loss.place]].concat();
        let worse = (!loss.discards()).then(|| run(pair, Rules { converted: &converted, ..rules }));
        worse.and_then(Result::err).filter(Loss::discards).unwrap_or_else(|| loss.clone())
    })
}

fn run<'a>(pair: Pair<'a>, rules: Rules<'a>) -> Result<Changes, Loss> {
    let Pair { stored, kept, fingerprint, reread, leniency } = pair;
    let mut walk = Walk {
        stored,
        kept,
        rules,
        leniency,
        is_writer: leniency == Leniency::Own && stored.extent.has_hints(),
        place: rules.root.to_owned(),
        path: Vec::new(),
        is_converted: false,
        changes: Changes::default(),
        probes: Probes::new(fingerprint, reread),
        unmatched: HashMap::new(),
    };
    walk.under_lists(|walk| walk.value(stored.value, kept.value))?;
    Ok(walk.changes)
}

struct Walk<'a> {
    stored: &'a Document<'a>,
    kept: &'a Document<'a>,
    rules: Rules<'a>,
    leniency: Leniency,
    /// Whether the data is being written. Unlike the leniency, a strict pass leaves it as it is.
    is_writer: bool,
    /// The stored names that lead to the current value, as a text and as fields.
    place: String,
    path: Vec<Field<'a>>,
    /// Whether this place or one around it is in `CONVERTED_FIELDS`.
    is_converted: bool,
    changes: Changes,
    probes: Probes,
    /// The collections that are known to differ. Without it, nested ones would take exponential time.
    unmatched: HashMap<(usize, usize, bool, Leniency), Loss>,
}

/// A stored field, or a variant with content.
#[derive(Clone)]
struct Field<'a> {
    name: &'a str,
    /// Another name if the reader has an alias.
    kept_name: &'a str,
    key: Item<'a>,
    value: Item<'a>,
    /// The keys and values of its record.
    record: Rc<[(Item<'a>, Item<'a>)]>,
}

type Outcome = Result<(), Loss>;

impl<'a> Walk<'a> {
    fn value(&mut self, stored: Item<'a>, kept: Item<'a>) -> Outcome {
        match (stored.head(), kept.head()) {
            (Head::Some, Head::Some) => self.in_order(stored.parts(), kept.parts()),
            (Head::Array(written), Head::Array(read)) => self.arrays(stored, kept, [written, read]),
            (Head::Map(_), Head::Map(_)) => self.maps(stored, kept),
            (Head::Array(written), Head::Map(read)) if written <= read && !self.is_converted => {
                self.tuple_as_record(stored, kept)
            }
            _ => self.scalars(stored, kept),
        }
    }

    fn in_order(
        &mut self,
        stored: impl Iterator<Item = Item<'a>>,
        kept: impl Iterator<Item = Item<'a>>,
    ) -> Outcome {
        stored.zip(kept).try_for_each(|(stored, kept)| self.value(stored, kept))
    }

    /// Judges a stored value that does not read back the same. Its data can only be in `kept`.
    fn differs(&mut self, kind: Lost, stored: Item<'a>, kept: &[Item<'a>]) -> Outcome {
        match kind {
            Lost::Value if self.stored.has(stored, Hint::Inexact) => Ok(()),
            _ if self.is_converted => self.conversion(&[stored], kept),
            Lost::Value if self.is_own() && !self.may_be_sign(stored, kept) => {
                self.tolerate(stored)
            }
            _ => self.lose(kind),
        }
    }

    fn is_own(&self) -> bool {
        self.leniency == Leniency::Own
    }

    /// Reports a value that differs, and fails only if the reader ignores it.
    fn tolerate(&mut self, stored: Item<'a>) -> Outcome {
        if !self.stored.has(stored, Hint::Inexact) {
            self.check_field_is_read()?;
            let is_own = self.is_own();
            self.changes.inexact.extend(is_own.then_some(stored.at));
            self.report();
        }
        Ok(())
    }

    fn report(&mut self) {
        let is_listed = self.is_converted || self.rules.retires(&self.place);
        if !is_listed && !self.changes.places.contains(&self.place) {
            self.changes.places.insert(self.place.clone());
        }
    }

    fn lose(&self, kind: Lost) -> Outcome {
        let loss = || Loss { kind, place: self.place.clone() };
        self.rules.retires(&self.place).ok_or_else(loss)
    }

    /// Runs a step at the place of a field.
    fn enter<T>(&mut self, field: &Field<'a>, step: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.place.len();
        self.place.extend([".", field.name]);
        self.path.push(field.clone());
        let result = step(self);
        self.path.pop();
        self.place.truncate(outer);
        result
    }

    /// Runs a step with the entries for the current place in force.
    fn under_lists(&mut self, step: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        let is_listed = self.rules.converts(&self.place);
        if is_listed && self.rules.retires(&self.place) {
            return Ok(());
        }
        let outer = self.is_converted;
        self.is_converted |= is_listed;
        let outcome = step(self);
        self.is_converted = outer;
        outcome
    }

    /// Tries a pairing of values. Its changes count only once they are [accepted](Self::accept).
    fn attempt(&mut self, step: impl FnOnce(&mut Self) -> Outcome) -> Result<Changes, Loss> {
        let earlier = std::mem::take(&mut self.changes);
        let outcome = step(self);
        let changes = std::mem::replace(&mut self.changes, earlier);
        outcome.map(|()| changes)
    }

    fn accept(&mut self, changes: Changes) {
        self.changes.places.extend(changes.places);
        self.changes.inexact.extend(changes.inexact);
    }

    /// The stored and the kept name of the innermost field, which are empty at the root.
    fn innermost(&self) -> (&'a str, &'a str) {
        self.path.last().map_or(("", ""), |field| (field.name, field.kept_name))
    }
}
