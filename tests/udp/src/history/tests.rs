use rand_core::{Rng, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History as Actions};
use todc_utils::specifications::Specification;

use super::*;

#[test]
fn a_swap_happens_where_its_value_is_and_tells_what_it_met_elsewhere() {
    let mut history = History::default();
    let first = history.write(0, 5);
    history.happened(first, 10);
    let swap = history.swap(0, Some(5), 6);
    let mut wrong = history.clone();
    wrong.unmet(swap, 10);
    assert!(wrong.check().is_err(), "it was refused though its value was there");
    history.happened(swap, 11);
    let swap = history.swap(0, Some(5), 7);
    let mut wrong = history.clone();
    wrong.happened(swap, 12);
    assert!(wrong.check().is_err(), "it happened though another value was there");
    let mut wrong = history.clone();
    wrong.unmet(swap, 0);
    assert!(wrong.check().is_err(), "it has met nothing, where there was a value");
    history.unmet(swap, 11);
    assert_eq!(history.check(), Ok(()));
}

#[test]
fn what_a_lost_swap_has_written_counts_from_when_it_was_seen_through_others_too() {
    let mut history = History::default();
    let _first = history.write(0, 1);
    let _lost = history.swap(0, Some(1), 2);
    let _lost = history.swap(0, Some(7), 3); // its value never was there
    let last = history.swap(0, Some(2), 4);
    history.happened(last, 9);
    assert_eq!(history.unanswered(), 3);
    assert_eq!(history.check(), Ok(()));
    for old in [1, 2, 3] {
        let mut wrong = history.clone();
        let read = wrong.read(0);
        wrong.answer(read, Some(old));
        assert!(wrong.check().is_err(), "{old} was seen after 4");
    }
}

/// Ten clients, a tenth of whose operations are lost, get correct answers for one key, except for
/// one.
#[test]
fn a_lie_among_thousands_of_answers_is_found_and_shown() {
    let (mut history, mut value, mut lie) = (History::default(), None, None);
    for round in 0..300_u64 {
        let calls: Vec<_> = (0..10)
            .map(|client| match (round + client) % 3 {
                0 => (history.read(0), None),
                1 => (history.write(0, round * 10 + client), Some(round * 10 + client)),
                _ => (history.swap(0, value, round * 10 + client), None),
            })
            .collect();
        for (place, (id, written)) in calls.into_iter().enumerate() {
            let is_lost = (round * 7 + place as u64).is_multiple_of(10);
            match written {
                _ if is_lost => value = written.or(value),
                Some(written) => {
                    value = Some(written);
                    history.happened(id, round * 10 + place as u64 + 1);
                }
                None if matches!(history.operations[id.0].what, What::Read(_)) => {
                    history.answer(id, value);
                    lie = (round == 200).then_some(id).or(lie);
                }
                None => history.refuse(id),
            }
        }
    }
    assert_eq!(history.check(), Ok(()));
    history.operations[lie.unwrap().0].what = What::Read(Some(1000));
    let shown = history.check().unwrap_err();
    assert!(shown.contains("Read(Some(1000))") && shown.lines().count() <= SHOWN + 1, "{shown}");
}

#[test]
fn a_read_that_misses_a_finished_write_is_rejected() {
    let mut history = History::default();
    let write = history.write(0, 5);
    history.acknowledge(write);
    let read = history.read(0);
    history.answer(read, None);
    let why = history.check().unwrap_err();
    assert!(why.contains("key 0"), "{why}");
    assert_eq!(history.answered(), 2);
}

#[test]
fn a_write_that_was_seen_does_not_go_away_again() {
    let mut history = History::default();
    let _open = history.write(1, 5);
    for seen in [None, Some(5), None] {
        assert_eq!(history.check(), Ok(()));
        let read = history.read(1);
        history.answer(read, seen);
    }
    assert!(history.check().is_err());
}

#[test]
fn concurrent_writes_have_either_order_but_one_for_all() {
    let mut history = History::default();
    let both = [history.write(0, 1), history.write(0, 2)];
    for write in both {
        history.acknowledge(write);
    }
    for order in [[1, 1], [2, 2]] {
        let mut fine = history.clone();
        for seen in order {
            let read = fine.read(0);
            fine.answer(read, Some(seen));
        }
        assert_eq!(fine.check(), Ok(()));
    }
    for seen in [1, 2] {
        let read = history.read(0);
        history.answer(read, Some(seen));
    }
    assert!(history.check().is_err());
}

#[test]
fn what_was_refused_explains_nothing() {
    let mut history = History::default();
    let refused = history.write(0, 7);
    history.refuse(refused);
    let _open = history.read(0);
    assert_eq!(history.check(), Ok(()));
    let read = history.read(0);
    history.answer(read, Some(7));
    assert!(history.check().is_err());
}

/// An operation for the Wing and Gong search, and whether it was answered.
#[derive(Clone, Copy, Debug)]
struct Said(What, bool);

struct Register;

impl Specification for Register {
    type State = Option<u64>;
    type Operation = Said;

    fn init() -> Option<u64> {
        None
    }

    fn apply(Said(what, is_answered): &Said, state: &Option<u64>) -> (bool, Option<u64>) {
        match what {
            What::Write(value) => (true, Some(*value)),
            What::Read(value) => (value == state, *state),
            What::Swap(expected, value) if expected == state => (true, Some(*value)),
            What::Swap(..) => (!is_answered, *state),
            What::Unmet(..) => unreachable!("there is none"),
        }
    }
}

/// The search tries every order, which takes too long for more than a few operations.
fn is_order_found(history: &History) -> bool {
    let mut actions = Vec::new();
    for (process, operation) in history.operations.iter().enumerate() {
        let (end, is_answered) = match operation.end {
            End::At(end) => (end, true),
            End::Open if matches!(operation.what, What::Read(_)) => continue,
            End::Open => (u64::MAX, false),
            End::Never => continue,
        };
        let said = Said(operation.what, is_answered);
        actions.push((operation.called, process, Action::Call(said)));
        actions.push((end, process, Action::Response(said)));
    }
    actions.sort_by_key(|(moment, process, _)| (*moment, *process));
    let actions: Vec<_> =
        actions.into_iter().map(|(_, process, action)| (process, action)).collect();
    actions.is_empty() || WGLChecker::<Register>::is_linearizable(Actions::from_actions(actions))
}

#[test]
fn the_judgement_is_that_of_a_search_through_all_orders() {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(1);
    let mut draw = |below: u64| random.next_u64() % below;
    let mut counts = [0, 0];
    for case in 0..20_000 {
        let (mut history, mut open, mut value) = (History::default(), Vec::new(), 0);
        for _ in 0..4 + draw(10) {
            if open.len() < 4 && draw(2) == 0 {
                // Prefer recent values, so that many histories are linearizable.
                let lately =
                    Some(value.max(draw(3)) - draw(3).min(value)).filter(|value| *value > 0);
                open.push(match draw(3) {
                    0 => (history.read(0), lately),
                    kind => {
                        value += 1;
                        let swap = (kind == 1).then(|| history.swap(0, lately, value));
                        (swap.unwrap_or_else(|| history.write(0, value)), None)
                    }
                });
            } else if !open.is_empty() {
                let (id, seen) =
                    open.swap_remove(usize::try_from(draw(open.len() as u64)).unwrap());
                match history.operations[id.0].what {
                    What::Read(_) => history.answer(id, seen),
                    _ if draw(5) == 0 => {} // it stays without an answer
                    _ => history.acknowledge(id),
                }
            }
        }
        let is_found = is_order_found(&history);
        assert_eq!(history.check().is_ok(), is_found, "case {case}: {history:#?}");
        counts[usize::from(is_found)] += 1;
    }
    assert!(counts[0] > 2000 && counts[1] > 2000, "{counts:?}");
}
