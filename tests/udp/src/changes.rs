//! A history of concurrent multi-key changes and lists, and its linearizability check.
//!
//! A change is conditional and atomic, and a list shows all keys. So the keys are checked together,
//! not one by one as in [`History`](crate::History).

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History as Actions};
use todc_utils::specifications::Specification;

/// How many keys there are.
pub const CHANGED_KEYS: usize = 3;

/// The value of each key, if it has one.
pub type Values = [Option<u64>; CHANGED_KEYS];

/// A change: if every key in `expected` has that value (or is unset), the keys in `to` are set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyChange {
    /// The conditions, by key.
    pub expected: Vec<(usize, Option<u64>)>,
    /// The new values; `None` deletes a key. No value is written twice.
    pub to: Vec<(usize, Option<u64>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum What {
    /// Whether it happened, once that is known.
    Change(KeyChange, Option<bool>),
    List(Values),
}

/// Changes and lists, in the order of their calls.
#[derive(Clone, Debug, Default)]
pub struct ChangeHistory {
    /// Each operation's call time, contents and answer time, if any.
    operations: Vec<(u64, What, Option<u64>)>,
    moments: u64,
}

impl ChangeHistory {
    /// Returns a new logical timestamp.
    pub const fn now(&mut self) -> u64 {
        self.moments += 1;
        self.moments
    }

    /// Records a completed change, which either happened or failed a condition.
    pub fn changed(&mut self, called: u64, change: KeyChange, has_happened: bool) {
        let now = self.now();
        self.operations.push((called, What::Change(change, Some(has_happened)), Some(now)));
    }

    /// Records a change that may take effect at any time after its call, or never.
    pub fn lost(&mut self, called: u64, change: KeyChange) {
        self.operations.push((called, What::Change(change, None), None));
    }

    /// Records a completed list and its result.
    pub fn listed(&mut self, called: u64, values: Values) {
        let now = self.now();
        self.operations.push((called, What::List(values), Some(now)));
    }

    /// The numbers of successful changes, of changes that failed a condition, and of lists.
    #[must_use]
    pub fn counts(&self) -> [usize; 3] {
        let count =
            |is_it: fn(&What) -> bool| self.operations.iter().filter(|it| is_it(&it.1)).count();
        [
            count(|what| matches!(what, What::Change(_, Some(true)))),
            count(|what| matches!(what, What::Change(_, Some(false)))),
            count(|what| matches!(what, What::List(_))),
        ]
    }

    /// Whether there is an order of all operations that explains all answers.
    #[must_use]
    pub fn is_linearizable(&self) -> bool {
        let mut actions = Vec::new();
        for (process, (called, what, ended)) in self.operations.iter().enumerate() {
            actions.push((*called, process, Action::Call(what.clone())));
            actions.push((ended.unwrap_or(u64::MAX), process, Action::Response(what.clone())));
        }
        actions.sort_by_key(|(moment, process, _)| (*moment, *process));
        let actions = actions.into_iter().map(|(_, process, action)| (process, action)).collect();
        self.operations.is_empty()
            || WGLChecker::<Keys>::is_linearizable(Actions::from_actions(actions))
    }
}

/// The sequential specification of the keys.
struct Keys;

impl Specification for Keys {
    type State = Values;
    type Operation = What;

    fn init() -> Values {
        [None; CHANGED_KEYS]
    }

    fn apply(operation: &What, state: &Values) -> (bool, Values) {
        let (change, told) = match operation {
            What::List(seen) => return (seen == state, *state),
            What::Change(change, told) => (change, told),
        };
        let holds = change.expected.iter().all(|(key, value)| state[*key] == *value);
        let mut after = *state;
        if holds {
            change.to.iter().for_each(|(key, value)| after[*key] = *value);
        }
        (told.is_none_or(|told| told == holds), after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(key: usize, expected: Option<u64>, value: u64) -> KeyChange {
        KeyChange { expected: vec![(key, expected)], to: vec![(key, Some(value))] }
    }

    #[test]
    fn of_two_changes_with_one_condition_one_happens() {
        for (second, is_right) in [(false, true), (true, false)] {
            let mut history = ChangeHistory::default();
            let both = [history.now(), history.now()];
            history.changed(both[0], set(0, None, 1), true);
            history.changed(both[1], set(0, None, 2), second);
            assert_eq!(history.is_linearizable(), is_right);
        }
    }

    #[test]
    fn a_list_never_shows_half_of_a_change() {
        let both = KeyChange { expected: vec![], to: vec![(0, Some(1)), (1, Some(2))] };
        let seen =
            [([None; 3], true), ([Some(1), Some(2), None], true), ([Some(1), None, None], false)];
        for (values, is_right) in seen {
            let mut history = ChangeHistory::default();
            let called = history.now();
            history.lost(called, both.clone());
            let called = history.now();
            history.listed(called, values);
            assert_eq!(history.is_linearizable(), is_right, "{values:?}");
        }
    }
}
