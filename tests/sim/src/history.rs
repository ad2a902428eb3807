//! The history of client operations, and its linearizability check.
//!
//! A history is linearizable exactly when each key's history is, so keys are checked separately. In
//! a correct run, the order in which machines applied the changes explains every key, and that is
//! quick to verify (`applied.rs`). Only a key that it does not explain is searched for another
//! order, which can take exponential time.
//!
//! The search is `todc_utils::WGLChecker`, the algorithm of Wing and Gong as improved by Lowe: it
//! remembers which partial orders it has tried. The other maintained checker for Rust, stateright's
//! `LinearizabilityTester`, remembers nothing and clones the history at each step, which is meant
//! for histories of a dozen operations.
//!
//! An operation whose outcome its client never learned may have taken effect at any time after its
//! call, and each such operation doubles the work of the search. But the simulator also sees the
//! machines, so it treats an unanswered operation as answered when the first machine applied it. An
//! operation that no machine applied is left out: if any client had seen its effect, the remaining
//! history would fail the check.

mod applied;

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History as Actions};
use todc_utils::specifications::Specification;

use crate::chance::Chance;
use crate::machine::{Change, KEYS, OperationId};

/// A client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wish {
    /// Reads a value.
    Read,
    /// Changes a value.
    Change(Change),
}

impl Wish {
    /// Returns the value that results from applying this to `before`.
    const fn after(self, before: u64) -> u64 {
        match self {
            Self::Read => before,
            Self::Change(change) => change.after(before),
        }
    }
}

/// One operation, from its call to its response.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// The key that it accesses.
    pub key: u8,
    /// The request.
    pub wish: Wish,
    /// The position of its call among all calls and responses.
    called: u32,
    /// When it was answered, and the value returned.
    answered: Option<(u32, u64)>,
    /// When the first machine applied it, and the resulting value.
    applied: Option<(u32, u64)>,
}

/// Every operation of a run.
#[derive(Clone, Debug, Default)]
pub struct History {
    operations: Vec<Operation>,
    moments: u32,
}

impl History {
    /// Records a call.
    pub fn call(&mut self, key: u8, wish: Wish) -> OperationId {
        let id = OperationId(self.operations.len() as u32);
        let called = self.moment();
        self.operations.push(Operation { key, wish, called, answered: None, applied: None });
        id
    }

    /// Records an answer and the value returned. A repeated one does not prolong the operation.
    pub fn answer(&mut self, id: OperationId, value: u64) {
        let moment = self.moment();
        self.operations[id.0 as usize].answered.get_or_insert((moment, value));
    }

    /// Records that a machine applied an operation, with the resulting value.
    pub fn apply(&mut self, id: OperationId, value: u64) {
        let moment = self.moment();
        if let Some(operation) = self.operations.get_mut(id.0 as usize) {
            operation.applied.get_or_insert((moment, value));
        }
    }

    /// Records that a value expired, on the first machine to get that far. No client can have seen
    /// the expiry earlier.
    pub fn end(&mut self, key: u8) {
        let id = self.call(key, Wish::Change(Change::End { written: 0 }));
        self.apply(id, 0);
    }

    /// The value in the latest answer for a key.
    #[must_use]
    pub fn latest(&self, key: u8) -> u64 {
        let of_key = self.operations.iter().filter(|operation| operation.key == key);
        of_key.filter_map(|operation| operation.answered).max().map_or(INITIAL, |(_, value)| value)
    }

    /// Looks up an operation.
    #[must_use]
    pub fn operation(&self, id: OperationId) -> &Operation {
        &self.operations[id.0 as usize]
    }

    /// Returns the number of operations, and how many were answered.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        let answered = self.operations.iter().filter(|operation| operation.answered.is_some());
        (self.operations.len(), answered.count())
    }

    /// Returns the first key whose history is not linearizable, if any.
    #[must_use]
    pub fn unexplained_key(&self) -> Option<u8> {
        self.doubtful_keys().find(|&key| !self.is_key_linearizable(key))
    }

    /// The keys that the applied order does not explain, which must be searched.
    pub fn doubtful_keys(&self) -> impl Iterator<Item = u8> {
        (0..KEYS as u8).filter(|&key| !self.is_key_explained_as_applied(key))
    }

    /// Returns a copy of the history with one false answer, and the affected key. The false value
    /// was never written, or was overwritten before the call. `None` if nothing was answered.
    #[must_use]
    pub fn with_a_lie(&self, chance: &mut Chance) -> Option<(Self, u8)> {
        let answered = |operation: &&Operation| {
            operation.answered.is_some()
                && !matches!(operation.wish, Wish::Change(Change::Write(_)))
        };
        let count = self.operations.iter().filter(answered).count();
        let place = chance.place(count);
        let truth = self.operations.iter().filter(answered).nth(place)?;
        let lie = match self.overwritten_before(truth) {
            Some(stale) if chance.coin() => stale,
            Some(_) | None => NEVER_WRITTEN,
        };
        let called = truth.called;
        let key = truth.key;
        let mut lying = self.clone();
        for operation in &mut lying.operations {
            if operation.called == called {
                operation.answered = operation.answered.map(|(moment, _)| (moment, lie));
            }
        }
        Some((lying, key))
    }

    /// Whether one key's history is linearizable. The search can take time exponential in the
    /// number of overlapping operations.
    #[must_use]
    pub fn is_key_linearizable(&self, key: u8) -> bool {
        let actions = self.actions(key);
        actions.is_empty()
            || WGLChecker::<Register>::is_linearizable(Actions::from_actions(actions))
    }

    /// The maximum number of concurrent operations on one key.
    #[must_use]
    pub fn most_at_once(&self, key: u8) -> usize {
        let mut under_way = 0;
        let after_each = self.actions(key).into_iter().map(|(_, action)| {
            match action {
                Action::Call(_) => under_way += 1,
                Action::Response(_) => under_way -= 1,
            }
            under_way
        });
        after_each.max().unwrap_or(0)
    }

    /// The calls and responses of one key as the search sees them, in their order.
    fn actions(&self, key: u8) -> Vec<(usize, Action<Known>)> {
        let mut actions: Vec<(u32, usize, Action<Known>)> = Vec::new();
        for (process, operation) in self.operations.iter().enumerate() {
            let Some((end, value)) = operation.answered.or(operation.applied) else { continue };
            if operation.key != key {
                continue;
            }
            let known = Known { wish: operation.wish, value };
            actions.push((operation.called, process, Action::Call(known)));
            actions.push((end, process, Action::Response(known)));
        }
        actions.sort_by_key(|(moment, process, _)| (*moment, *process));
        actions.into_iter().map(|(_, process, action)| (process, action)).collect()
    }

    /// A value that was overwritten by a write that completed before `operation` was called. No
    /// client can have seen it since, as no value is written twice.
    fn overwritten_before(&self, operation: &Operation) -> Option<u64> {
        let writes = |before: u32| {
            self.operations.iter().filter(move |write| {
                let ended = write.answered.is_some_and(|(moment, _)| moment < before);
                write.key == operation.key
                    && ended
                    && matches!(write.wish, Wish::Change(Change::Write(_)))
            })
        };
        let later = writes(operation.called).max_by_key(|write| write.called)?;
        writes(later.called).next_back()?.answered.map(|(_, value)| value)
    }

    const fn moment(&mut self) -> u32 {
        self.moments += 1;
        self.moments
    }
}

/// The initial value of every key.
const INITIAL: u64 = 0;

/// A value that no writes and increments can produce.
const NEVER_WRITTEN: u64 = u64::MAX / 3;

/// An operation as the checker sees it.
#[derive(Clone, Copy, Debug)]
struct Known {
    wish: Wish,
    value: u64,
}

/// The sequential specification of one key.
struct Register;

impl Specification for Register {
    type State = u64;
    type Operation = Known;

    fn init() -> u64 {
        INITIAL
    }

    fn apply(operation: &Known, state: &u64) -> (bool, u64) {
        let after = operation.wish.after(*state);
        let is_so = operation.value == after;
        (is_so, if is_so { after } else { *state })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::WRITE_STEP;

    const WRITE: Wish = Wish::Change(Change::Write(WRITE_STEP));
    const INCREMENT: Wish = Wish::Change(Change::Increment);

    #[test]
    fn a_read_that_misses_a_finished_write_is_rejected() {
        let mut history = History::default();
        let write = history.call(0, WRITE);
        history.answer(write, WRITE_STEP);
        let read = history.call(0, Wish::Read);
        history.answer(read, 0);
        assert_eq!(history.unexplained_key(), Some(0));
    }

    #[test]
    fn two_reads_that_see_a_write_come_and_go_are_rejected() {
        let mut history = History::default();
        let _write = history.call(2, WRITE);
        for value in [WRITE_STEP, 0] {
            let read = history.call(2, Wish::Read);
            history.answer(read, value);
        }
        history.apply(OperationId(0), WRITE_STEP);
        assert_eq!(history.unexplained_key(), Some(2));
    }

    #[test]
    fn an_unanswered_increment_may_take_effect_late_but_only_once() {
        let mut history = History::default();
        let lost = history.call(0, INCREMENT);
        let read = history.call(0, Wish::Read);
        history.answer(read, 0);
        let read = history.call(0, Wish::Read);
        history.apply(lost, 1);
        history.answer(read, 1);
        assert!(history.is_key_linearizable(0));
        let read = history.call(0, Wish::Read);
        history.answer(read, 2);
        assert_eq!(history.unexplained_key(), Some(0));
    }

    #[test]
    fn what_no_machine_applied_explains_nothing() {
        let mut history = History::default();
        let _lost = history.call(0, INCREMENT);
        let read = history.call(0, Wish::Read);
        history.answer(read, 1);
        assert_eq!(history.unexplained_key(), Some(0));
    }

    #[test]
    fn every_lie_is_rejected() {
        let mut history = History::default();
        for round in 1..20 {
            let write = history.call(1, Wish::Change(Change::Write(round * WRITE_STEP)));
            let increment = history.call(1, INCREMENT);
            history.answer(write, round * WRITE_STEP);
            history.answer(increment, round * WRITE_STEP + 1);
            let read = history.call(1, Wish::Read);
            history.answer(read, round * WRITE_STEP + 1);
        }
        assert!(history.is_key_linearizable(1));
        for seed in 0..100 {
            let lie = history.with_a_lie(&mut Chance::new(seed, 0));
            let (lying, key) = lie.expect("there are answers to falsify");
            assert!(!lying.is_key_linearizable(key), "seed {seed}");
        }
    }
}
