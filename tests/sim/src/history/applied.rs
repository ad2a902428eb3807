//! Checks clients' answers against the order in which machines applied the changes.

use std::collections::BTreeSet;

use super::{History, INITIAL, Wish};

impl History {
    /// Whether one key's operations are explained by the order in which its changes were first
    /// applied. It takes n log n steps, however many operations overlap.
    ///
    /// A key that passes is linearizable. Let each change take effect at the moment when the first
    /// machine had applied it, and each read at a moment when the value that it returned was
    /// current. All these moments lie between call and answer, so in their order each operation
    /// comes after those that had ended before its call. And in that order every answer is the one
    /// that a single copy of the value would have given.
    ///
    /// A key that fails may still be linearizable in another order, since clients cannot see the
    /// machines.
    #[must_use]
    pub fn is_key_explained_as_applied(&self, key: u8) -> bool {
        let Some(numbers) = self.numbers_as_applied(key) else { return false };
        let places: BTreeSet<(u64, usize)> =
            numbers.iter().enumerate().map(|(place, (_, number))| (*number, place)).collect();
        // The initial value precedes every moment, so the subtraction cannot underflow.
        let place_at = |moment| numbers.partition_point(|(since, _)| *since < moment) - 1;
        self.operations.iter().filter(|read| read.key == key && read.wish == Wish::Read).all(
            |read| {
                let Some((answered, number)) = read.answered else { return true };
                let (first, last) = (place_at(read.called), place_at(answered));
                places.range((number, first)..=(number, last)).next().is_some()
            },
        )
    }

    /// The values that a key had, each with the moment at which it became current. `None` if a
    /// change was answered but never applied, was not applied between its call and its answer, or
    /// gave a value that does not follow from the previous one.
    fn numbers_as_applied(&self, key: u8) -> Option<Vec<(u32, u64)>> {
        let mut changes = Vec::new();
        for operation in &self.operations {
            if operation.key != key || operation.wish == Wish::Read {
                continue;
            }
            match (operation.applied, operation.answered) {
                (None, None) => {}
                (None, Some(_)) => return None,
                (Some((applied, number)), answered) => {
                    let is_so = answered.is_none_or(|(at, told)| applied < at && told == number);
                    if applied < operation.called || !is_so {
                        return None;
                    }
                    changes.push((applied, number, operation.wish));
                }
            }
        }
        changes.sort_unstable_by_key(|(applied, ..)| *applied);
        let mut numbers = vec![(0, INITIAL)];
        let mut current = INITIAL;
        for (applied, number, wish) in changes {
            current = wish.after(current);
            if number != current {
                return None;
            }
            numbers.push((applied, number));
        }
        Some(numbers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chance::Chance;
    use crate::machine::{Change, OperationId, WRITE_STEP};

    const WRITE: Wish = Wish::Change(Change::Write(WRITE_STEP));
    const INCREMENT: Wish = Wish::Change(Change::Increment);

    /// A change that is called, applied and answered before anything else happens.
    fn change(history: &mut History, wish: Wish, number: u64) -> OperationId {
        let id = history.call(0, wish);
        history.apply(id, number);
        history.answer(id, number);
        id
    }

    fn read(history: &mut History, number: u64) {
        let id = history.call(0, Wish::Read);
        history.answer(id, number);
    }

    #[test]
    fn a_read_may_name_each_number_that_was_current_while_it_waited() {
        for (number, is_explained) in
            [(0, false), (1, true), (WRITE_STEP, true), (WRITE_STEP + 1, true), (2, false)]
        {
            let mut history = History::default();
            change(&mut history, INCREMENT, 1);
            let waits = history.call(0, Wish::Read);
            change(&mut history, WRITE, WRITE_STEP);
            change(&mut history, INCREMENT, WRITE_STEP + 1);
            history.answer(waits, number);
            change(&mut history, INCREMENT, WRITE_STEP + 2);
            assert_eq!(history.is_key_explained_as_applied(0), is_explained, "{number}");
            assert_eq!(history.is_key_linearizable(0), is_explained, "{number}");
        }
    }

    #[test]
    fn a_read_that_names_a_later_number_is_not_explained() {
        let mut history = History::default();
        read(&mut history, 1);
        change(&mut history, INCREMENT, 1);
        assert!(!history.is_key_explained_as_applied(0));
    }

    #[test]
    fn a_change_that_is_applied_before_its_call_is_not_explained() {
        let mut history = History::default();
        let early = history.call(0, INCREMENT);
        history.apply(early, 1);
        history.operations[0].called = history.moment();
        assert!(!history.is_key_explained_as_applied(0));
    }

    #[test]
    fn a_change_that_is_applied_after_its_answer_is_not_explained() {
        let mut history = History::default();
        let late = history.call(0, INCREMENT);
        history.answer(late, 1);
        assert!(!history.is_key_explained_as_applied(0), "it is not applied at all");
        history.apply(late, 1);
        assert!(!history.is_key_explained_as_applied(0));
    }

    #[test]
    fn a_change_whose_answer_names_another_number_is_not_explained() {
        let mut history = History::default();
        let told_wrongly = history.call(0, INCREMENT);
        history.apply(told_wrongly, 1);
        assert!(history.is_key_explained_as_applied(0));
        history.answer(told_wrongly, 2);
        assert!(!history.is_key_explained_as_applied(0));
    }

    #[test]
    fn a_change_that_does_not_follow_from_those_before_it_is_not_explained() {
        let mut history = History::default();
        change(&mut history, WRITE, WRITE_STEP);
        change(&mut history, INCREMENT, 1);
        assert!(!history.is_key_explained_as_applied(0));
    }

    #[test]
    fn another_order_than_that_of_the_machines_is_left_to_the_search() {
        let mut history = History::default();
        let (write, increment) = (history.call(0, WRITE), history.call(0, INCREMENT));
        history.apply(write, WRITE_STEP);
        history.apply(increment, WRITE_STEP + 1);
        history.answer(write, WRITE_STEP);
        history.answer(increment, 1);
        assert_eq!(history.doubtful_keys().collect::<Vec<_>>(), [0]);
        assert_eq!(history.unexplained_key(), None);
    }

    #[test]
    fn no_lie_is_explained_however_much_overlaps() {
        let mut history = History::default();
        for round in 1..20 {
            let number = round * WRITE_STEP;
            change(&mut history, Wish::Change(Change::Write(number)), number);
            let calls: Vec<_> = (0..40).map(|_| history.call(0, INCREMENT)).collect();
            let waits = history.call(0, Wish::Read);
            for (id, number) in calls.iter().zip(number + 1..) {
                history.apply(*id, number);
            }
            history.answer(waits, number + 20);
            for (id, number) in calls.iter().zip(number + 1..) {
                history.answer(*id, number);
            }
        }
        assert!(history.is_key_explained_as_applied(0));
        for seed in 0..100 {
            let lie = history.with_a_lie(&mut Chance::new(seed, 0));
            let (lying, key) = lie.expect("there are answers to falsify");
            assert!(!lying.is_key_explained_as_applied(key), "seed {seed}");
        }
    }
}
