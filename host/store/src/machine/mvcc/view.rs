//! Immutable views of the keys, which can be searched outside the member's loop.

use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use super::command::{Compare, KeyRange, Step, Target, external};
use crate::machine::map::{Bytes, Map};
use crate::machine::records::{End, Record};

/// The keys at one revision. It shares them with the store, so taking one costs nothing.
#[derive(Clone, Debug)]
pub struct View {
    pub(super) map: Map<Record>,
    pub(super) origin: u64,
}

/// A key with its value and revisions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Item {
    /// The key.
    pub key: Arc<[u8]>,
    /// Its value.
    pub value: Arc<[u8]>,
    /// The revision of its creation.
    pub created: u64,
    /// The revision of its last change.
    pub modified: u64,
    /// The number of times that it was set since its creation.
    pub count: u64,
    /// Its lease: zero for none, and below [`MIN_LEASE_ID`](super::MIN_LEASE_ID) if [`Grant`](super::Command::Grant) did
    /// not create it.
    pub lease: i64,
}

/// The result of a [`Step`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Outcome {
    /// Whether the conditions held.
    Tested(bool),
    /// The key before it was set.
    Put(Option<Item>),
    /// The deleted keys.
    Deleted(Vec<Item>),
    /// The state.
    Read(View),
}

/// Receives the outcomes of a transaction. They can be far longer than a session could keep.
pub type Receipt = Arc<OnceLock<Vec<Outcome>>>;

impl View {
    /// The keys of a range, in order.
    pub fn items<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = Item> {
        self.records(range).map(|(key, record)| Item::new(key, record, self.origin))
    }

    /// The number of keys in a range.
    #[must_use]
    pub fn count(&self, range: &KeyRange) -> usize {
        self.records(range).count()
    }

    /// Runs a transaction without its writes.
    #[must_use]
    pub fn run(&self, steps: &[Step<'_>]) -> Vec<Outcome> {
        let outcome = |(step, holds): (&Step<'_>, bool)| match step {
            Step::If { .. } => Some(Outcome::Tested(holds)),
            Step::Read => Some(Outcome::Read(self.clone())),
            Step::Skip(_) | Step::Put { .. } | Step::Delete(_) => None,
        };
        self.path(steps).into_iter().filter_map(outcome).collect()
    }

    /// The steps that a transaction takes in this state, and for a test whether it holds.
    pub(super) fn path<'s, 'a>(&self, steps: &'s [Step<'a>]) -> Vec<(&'s Step<'a>, bool)> {
        let (mut path, mut next) = (Vec::new(), 0_usize);
        while let Some(step) = steps.get(next) {
            let (holds, skip) = match step {
                Step::If { compares, skip } if !compares.iter().all(|it| self.holds(it)) => {
                    (false, *skip)
                }
                Step::Skip(skip) => (true, *skip),
                _ => (true, 0),
            };
            path.push((step, holds));
            next = (next + 1).saturating_add(skip);
        }
        path
    }

    fn holds(&self, compare: &Compare<'_>) -> bool {
        let order = |number: u64, operand: i64| i128::from(number).cmp(&operand.into());
        let holds = |item: Item| {
            compare.accepts(match compare.target {
                Target::Count(operand) => order(item.count, operand),
                Target::Created(operand) => order(item.created, operand),
                Target::Modified(operand) => order(item.modified, operand),
                Target::Value(operand) => (*item.value).cmp(operand),
                Target::Lease(operand) => item.lease.cmp(&operand),
            })
        };
        let mut items = self.items(&compare.range).peekable();
        if items.peek().is_some() {
            return items.all(holds);
        }
        match compare.target {
            Target::Value(_) => false,
            Target::Count(operand)
            | Target::Created(operand)
            | Target::Modified(operand)
            | Target::Lease(operand) => compare.accepts(0.cmp(&operand)),
        }
    }

    pub(super) fn records<'a>(
        &'a self,
        range: &'a KeyRange,
    ) -> impl Iterator<Item = (&'a Bytes, &'a Record)> {
        self.map.range(Bound::Included(range.first())).take_while(|(key, _)| range.contains(key))
    }
}

impl Item {
    /// Keys from before level 2 have no revision of their own, and get `origin`.
    pub(super) fn new(key: &Bytes, record: &Record, origin: u64) -> Self {
        Self {
            key: key.clone(),
            value: record.value.clone(),
            created: record.created.max(origin),
            modified: record.version.max(origin),
            count: record.count,
            lease: if let End::With(lease) = record.end { external(lease) } else { 0 },
        }
    }
}
