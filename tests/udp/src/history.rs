//! A history of concurrent operations, and its linearizability check. Keys are checked separately.

mod order;

use std::collections::{HashMap, HashSet};
use std::fmt::Write;

use order::Done;

/// Identifies an operation in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperationId(usize);

/// Operations on keys, in the order of their calls.
#[derive(Clone, Debug, Default)]
pub struct History {
    operations: Vec<Operation>,
    moments: u64,
}

#[derive(Clone, Copy, Debug)]
struct Operation {
    key: usize,
    called: u64,
    what: What,
    end: End,
    /// The version of the value that it wrote, if the store reported one.
    version: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum What {
    /// No value is written twice.
    Write(u64),
    /// The value read, once it is answered.
    Read(Option<u64>),
    /// A write that happens only if the key has the expected value.
    Swap(Option<u64>, u64),
    /// A failed conditional write: the expected value, and the version found instead.
    Unmet(Option<u64>, u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// It may take effect at any time from its call on, or never.
    Open,
    At(u64),
    /// It has no effect.
    Never,
}

impl History {
    /// Records the call of a write, whose value must be unique.
    pub fn write(&mut self, key: usize, value: u64) -> OperationId {
        self.call(key, What::Write(value))
    }

    /// Records the call of a read.
    pub fn read(&mut self, key: usize) -> OperationId {
        self.call(key, What::Read(None))
    }

    /// Records the call of a write that happens only if the key has the `expected` value.
    pub fn swap(&mut self, key: usize, expected: Option<u64>, value: u64) -> OperationId {
        self.call(key, What::Swap(expected, value))
    }

    /// Records that a write succeeded with this version.
    pub fn happened(&mut self, id: OperationId, version: u64) {
        self.operations[id.0].version = Some(version);
        self.acknowledge(id);
    }

    /// Records that a conditional write found another value, of this version. Zero means an unset
    /// key.
    ///
    /// # Panics
    /// If the operation is not a conditional write.
    pub fn unmet(&mut self, id: OperationId, version: u64) {
        let What::Swap(expected, _) = self.operations[id.0].what else {
            panic!("{id:?} is no swap")
        };
        self.operations[id.0].what = What::Unmet(expected, version);
        self.acknowledge(id);
    }

    /// Records that a write was acknowledged.
    pub fn acknowledge(&mut self, id: OperationId) {
        let moment = self.moment();
        self.operations[id.0].end = End::At(moment);
    }

    /// Records the result of a read.
    pub fn answer(&mut self, id: OperationId, value: Option<u64>) {
        self.operations[id.0].what = What::Read(value);
        self.acknowledge(id);
    }

    /// Records that an operation had no effect.
    pub fn refuse(&mut self, id: OperationId) {
        self.operations[id.0].end = End::Never;
    }

    /// How many operations were answered.
    #[must_use]
    pub fn answered(&self) -> usize {
        self.operations.iter().filter(|operation| matches!(operation.end, End::At(_))).count()
    }

    /// The number of writes with an unknown outcome.
    #[must_use]
    pub fn unanswered(&self) -> usize {
        let is_open = |operation: &&Operation| {
            operation.end == End::Open && !matches!(operation.what, What::Read(_))
        };
        self.operations.iter().filter(is_open).count()
    }

    /// Whether there is an order of each key's operations that explains all answers.
    ///
    /// # Errors
    /// The history of a key that has no such order, up to the first inexplicable answer.
    pub fn check(&self) -> Result<(), String> {
        let keys = self.operations.iter().map(|operation| operation.key + 1).max().unwrap_or(0);
        match (0..keys).find(|&key| !self.is_key_linearizable(key, u64::MAX)) {
            None => Ok(()),
            Some(key) => Err(self.describe(key)),
        }
    }

    fn call(&mut self, key: usize, what: What) -> OperationId {
        let called = self.moment();
        self.operations.push(Operation { key, called, what, end: End::Open, version: None });
        OperationId(self.operations.len() - 1)
    }

    const fn moment(&mut self) -> u64 {
        self.moments += 1;
        self.moments
    }

    /// Whether a key's history up to this moment is linearizable, ignoring later answers.
    fn is_key_linearizable(&self, key: usize, moment: u64) -> bool {
        what_was_done(self.known(key, moment)).is_some_and(|done| order::is_there(&done))
    }

    fn known(&self, key: usize, moment: u64) -> impl Iterator<Item = Operation> {
        let of_key = move |it: &&Operation| it.key == key && it.called <= moment;
        self.operations.iter().filter(of_key).map(move |operation| {
            let is_open = matches!(operation.end, End::At(end) if end > moment);
            Operation { end: if is_open { End::Open } else { operation.end }, ..*operation }
        })
    }

    /// Describes a key's history up to its first inconsistency, found by bisection.
    fn describe(&self, key: usize) -> String {
        let (mut sound, mut broken) = (0, self.moments);
        while sound + 1 < broken {
            let middle = sound.midpoint(broken);
            let is_sound = self.is_key_linearizable(key, middle);
            *(if is_sound { &mut sound } else { &mut broken }) = middle;
        }
        let mut text = format!("no order explains what was seen of key {key} until {broken}:");
        let known: Vec<Operation> = self.known(key, broken).collect();
        for operation in known.iter().skip(known.len().saturating_sub(SHOWN)) {
            let Operation { called, what, end, .. } = operation;
            write!(text, "\n  from {called}: {what:?}, {end:?}").expect("a string takes all");
        }
        text
    }
}

/// What each operation on one key read and wrote; `None` if one contradicts itself.
///
/// An unanswered write has no end: it can take effect at any time after its call. An unanswered
/// swap happened if its value was seen. Otherwise it can be treated as not having happened, since
/// the next write overwrote it.
fn what_was_done(operations: impl Iterator<Item = Operation>) -> Option<Vec<Done>> {
    let operations: Vec<Operation> = operations.collect();
    let made: HashMap<u64, u64> = operations.iter().filter_map(Operation::made).collect();
    let (mut all, mut lost) = (Vec::new(), Vec::new());
    for Operation { called, what, end, .. } in operations {
        let ended = match end {
            End::At(end) => end,
            End::Open => u64::MAX,
            End::Never => continue,
        };
        let done = |seen, written| Done { called, ended, seen, written };
        match what {
            What::Write(value) => all.push(done(None, Some(value))),
            What::Swap(expected, value) if end == End::Open => {
                lost.push(done(Some(expected), Some(value)));
            }
            What::Swap(expected, value) => all.push(done(Some(expected), Some(value))),
            What::Read(_) | What::Unmet(..) if end == End::Open => {}
            What::Read(seen) => all.push(done(Some(seen), None)),
            What::Unmet(expected, version) => {
                let seen = made.get(&version).copied();
                if version > 0 && seen.is_none() {
                    continue; // it has met a write without an answer, and nobody knows what that wrote
                }
                if seen == expected {
                    return None;
                }
                all.push(done(Some(seen), None));
            }
        }
    }
    let mut seen: HashSet<u64> = all.iter().filter_map(|done| done.seen?).collect();
    while let Some(at) = lost.iter().position(|it| it.written.is_some_and(|it| seen.contains(&it)))
    {
        let done = lost.swap_remove(at);
        seen.extend(done.seen.flatten());
        all.push(done);
    }
    Some(all)
}

impl Operation {
    /// The version and value that it wrote.
    const fn made(&self) -> Option<(u64, u64)> {
        match (self.version, self.what) {
            (Some(version), What::Write(value) | What::Swap(_, value)) => Some((version, value)),
            _ => None,
        }
    }
}

/// How many operations of a key are shown.
const SHOWN: usize = 40;

#[cfg(test)]
mod tests;
