//! Random histories of a store and of the model. After each step both must tell the same.

use std::{cell::RefCell, collections::BTreeSet};

use coracle::{StateMachine, Time};
use coracle_machines::store::{
    self, Answer, Became, Capacity, Cursor, LeaseId, Listed, Query, Response, Shown,
};
use proptest::{prelude::*, test_runner::TestRunner};

use super::{
    Store, advance, apply, change, encoded,
    model::{Change, Command, End, Item, Life, Model, Operation, Precondition, Value},
    snapshot,
};
use crate::STANDARD_CAPACITY;
use crate::machine::Key;

#[derive(Clone, Debug)]
enum Step {
    /// An entry, stamped now, or with the time of the entry before.
    Apply(Command, bool),
    /// An entry without a command.
    Pass,
    Wait(u64),
    Lead,
    /// The lease that began this many leases ago.
    Renew(usize),
    /// A leader's proposal is either applied or lost.
    Errand(bool),
    Restore,
}

/// Leases are named by how many have begun since, until a history is run.
fn lease() -> impl Strategy<Value = u64> {
    0..3_u64
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    let short = prop::collection::vec(0..3_u8, 0..4);
    let long = prop_oneof![Just(64_usize), Just(65), Just(512), Just(513)];
    prop_oneof![12 => short, 1 => long.prop_map(|length| vec![1; length])]
}

fn value() -> impl Strategy<Value = Vec<u8>> {
    let length = prop_oneof![8 => 0..4_usize, 1 => 380..389_usize, 1 => 955..965_usize];
    (length, any::<u8>()).prop_map(|(length, byte)| vec![byte % 3; length])
}

fn operation() -> impl Strategy<Value = Operation> {
    let life = prop_oneof![
        Just(Life::Forever),
        (0..6000_u64).prop_map(Life::Span),
        lease().prop_map(Life::Lease),
    ];
    let length = prop_oneof![9 => 0..4_u32, 1 => Just((1 << 20) + 1)];
    let pieces = (0..3_u64, length).prop_map(|(number, length)| Value::Pieces(number, length));
    let value = prop_oneof![2 => value().prop_map(Value::Whole), 1 => pieces];
    prop_oneof![
        4 => (key(), value, life).prop_map(|(key, value, life)| Operation::Set(key, value, life)),
        1 => key().prop_map(Operation::Delete),
    ]
}

fn condition() -> impl Strategy<Value = (Vec<u8>, Precondition)> {
    let is = prop_oneof![
        Just(Precondition::Absent),
        Just(Precondition::Present),
        (0..40_u64).prop_map(Precondition::Version),
        value().prop_map(Precondition::Value),
    ];
    (key(), is)
}

fn first_command() -> impl Strategy<Value = Command> {
    prop_oneof![
        3 => (key(), value()).prop_map(|(key, value)| Command::Set(key, value)),
        1 => key().prop_map(Command::Delete),
    ]
}

pub(super) fn command() -> impl Strategy<Value = Command> {
    let operations = prop::collection::vec(operation(), 0..5);
    let step = prop_oneof![3 => operation(), 1 => key().prop_map(Operation::DeletePrefix)];
    let steps = prop::collection::vec(step, 0..7);
    let capacity = (0..12_u64, 0..1500_u64).prop_map(|(keys, bytes)| Capacity { keys, bytes });
    let piece = prop::collection::vec(any::<u8>(), 0..3);
    prop_oneof![
        4 => first_command(),
        6 => (prop::collection::vec(condition(), 0..2), operations)
            .prop_map(|(conditions, operations)| Command::Change(conditions, operations)),
        3 => (prop::collection::vec(condition(), 0..2), steps)
            .prop_map(|(conditions, operations)| Command::Transaction(conditions, operations)),
        3 => (2990..6000_u64).prop_map(Command::Lease),
        1 => lease().prop_map(Command::Release),
        2 => (0..3_u64, 0..4_u32, piece)
            .prop_map(|(number, offset, bytes)| Command::Piece(number, offset, bytes)),
        1 => prop::collection::vec(lease(), 0..2).prop_map(Command::End),
        1 => capacity.prop_map(Command::Limit),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (command(), any::<bool>()).prop_map(|(command, is_late)| Step::Apply(command, is_late)),
        1 => Just(Step::Pass),
        4 => prop_oneof![0..3000_u64, 0..70_000_u64].prop_map(Step::Wait),
        1 => Just(Step::Lead),
        3 => (0..3_usize).prop_map(Step::Renew),
        3 => any::<bool>().prop_map(Step::Errand),
        1 => Just(Step::Restore),
    ]
}

/// A store, the model of it, and the clock of their node.
struct Both {
    store: Store,
    model: Model,
    now: u64,
    index: u64,
    leases: Vec<u64>,
    /// The results so far.
    reached: BTreeSet<String>,
}

impl Both {
    fn new(wanted: Capacity) -> Self {
        let store = Store::new(coracle_machines::Number::ZERO, wanted);
        Self {
            store,
            model: Model::new(wanted),
            now: 0,
            index: 0,
            leases: Vec::new(),
            reached: BTreeSet::new(),
        }
    }

    /// Applies an entry to both.
    fn enter(&mut self, command: Option<&Command>, time: u64) {
        self.index += 1;
        advance(&mut self.store, self.index, time);
        self.model.advance(self.index, time);
        let Some(command) = command else { return };
        let response = apply(&mut self.store, command);
        assert_eq!(response, self.model.apply(command), "{command:?}");
        let outcome = match response {
            Response::DeletedKeys(2..) => "DeletedKeys(several)".to_owned(),
            _ => format!("{response:?}"),
        };
        self.reached.insert(outcome.split(' ').next().unwrap().to_owned());
        if matches!((command, response), (Command::Lease(_), Response::Done)) {
            self.leases.push(self.index);
        }
    }

    fn lease(&self, ago: usize) -> u64 {
        self.leases.iter().rev().nth(ago).copied().unwrap_or(0)
    }

    /// Puts the ids of leases where a history has only said which one.
    fn named(&self, mut command: Command) -> Command {
        let name = |ago: &mut u64| *ago = self.lease(usize::try_from(*ago).unwrap());
        match &mut command {
            Command::Release(lease) => name(lease),
            Command::End(leases) => leases.iter_mut().for_each(name),
            Command::Change(_, operations) | Command::Transaction(_, operations) => {
                for operation in operations {
                    if let Operation::Set(_, _, Life::Lease(lease)) = operation {
                        name(lease);
                    }
                    // Half of them have the length that is there.
                    if let Operation::Set(_, Value::Pieces(number, length), _) = operation
                        && *length % 2 == 0
                    {
                        *length = self.model.uploaded(*number).unwrap_or(*length);
                    }
                }
            }
            _ => {}
        }
        command
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Apply(command, is_late) => {
                let command = self.named(command);
                let time = if is_late { self.model.time } else { self.now };
                self.enter(Some(&command), time);
            }
            Step::Pass => self.enter(None, self.now),
            Step::Wait(milliseconds) => self.now += milliseconds,
            Step::Lead => self.lead(),
            Step::Renew(ago) => {
                let lease = self.lease(ago);
                let renewed = self.store.renew(&Query::Renew(LeaseId(lease)), Time(self.now));
                assert_eq!(renewed, self.model.renew(lease, self.now));
            }
            Step::Errand(is_applied) => {
                let expected = self.model.errand(self.now);
                let is_due = self.store.next_errand().is_some_and(|next| next.0 <= self.now);
                assert_eq!(is_due, expected.is_some());
                let errand = self.store.errand(Time(self.now)).map(|errand| encoded(&errand));
                assert_eq!(
                    errand.as_deref().map(ended),
                    expected.as_ref().map(|command| ended(&change::encode(command)))
                );
                if let Some(command) = &expected {
                    let outcome = match command {
                        Command::Limit(_) => "errand: a limit",
                        Command::End(leases) if leases.is_empty() => "errand: keys",
                        _ => "errand: leases",
                    };
                    self.reached.insert(outcome.to_owned());
                }
                if let Some(command) = expected.filter(|_| is_applied) {
                    self.enter(Some(&command), self.now);
                }
            }
            Step::Restore => {
                let bytes = snapshot(&self.store);
                self.store.restore(&mut bytes.as_slice()).unwrap();
                assert_eq!(snapshot(&self.store), bytes);
                self.model.from = self.index + 1;
                self.model.changes.clear();
                self.enter(None, self.now);
                self.lead();
            }
        }
    }

    fn lead(&mut self) {
        self.store.lead(Time(self.now));
        self.model.lead(self.now);
    }

    fn compare(&self) {
        assert_eq!(snapshot(&self.store), self.model.snapshot());
        assert_eq!(self.store.used_bytes(), self.model.bytes() as u64);
        for lease in &self.leases {
            let known =
                self.model.leases.iter().find(|known| known.id == *lease && !known.is_ending);
            let answer = self.store.query(&Query::Renew(LeaseId(*lease)));
            assert_eq!(answer, Answer::Lease(known.map(|lease| lease.span)));
        }
        for prefix in [&[][..], &[0], &[0, 1], &[1], &[1, 1], &[2, 0, 1]] {
            self.compare_list(prefix);
            self.compare_long_list(prefix);
            for version in [
                self.model.from.max(1) - 1,
                self.model.from,
                self.index - self.index / 3,
                self.index + 1,
            ] {
                for (skip, is_prefix) in [(0, true), (1, true), (2, false)] {
                    self.compare_changes(prefix, is_prefix, Cursor { version, skip });
                }
            }
        }
        self.compare_reads();
    }

    fn compare_list(&self, prefix: &[u8]) {
        let mut rest = self.model.items.iter().filter(|item| is_told(&item.key, prefix));
        let mut after = None;
        loop {
            let query = Query::List { prefix: Key::new(prefix).unwrap(), after };
            let answer = self.store.query(&query);
            assert!(encoded(&answer).len() <= 1050);
            let Answer::Keys { at, is_last, keys } = answer else { panic!("{answer:?}") };
            assert_eq!(at, self.model.index);
            for listed in &keys {
                let item = rest.next().unwrap();
                assert_eq!((listed.key, listed.version), (&*item.key, item.version));
                assert_eq!(listed.value, shown(&item.value));
            }
            if is_last {
                break;
            }
            after = Some(Key::new(keys.last().unwrap().key).unwrap());
        }
        assert_eq!(rest.next(), None);
    }

    fn compare_long_list(&self, prefix: &[u8]) {
        let mut rest = self.model.items.iter().filter(|item| is_told(&item.key, prefix));
        let mut after = None;
        for has_long_values in [false, true].into_iter().cycle() {
            let prefix = Key::new(prefix).unwrap();
            let query = Query::LongList { prefix, after: after.take(), most: 2, has_long_values };
            let Answer::LongKeys { at, is_last, keys } = self.store.query(&query) else { panic!() };
            assert_eq!(at, self.model.index);
            assert_eq!(keys.items::<Listed<'_>>().count(), rest.clone().count().min(2));
            for listed in keys.items() {
                let Item { key, value, version, .. } = rest.next().unwrap();
                let value = if has_long_values { Shown::Whole(value) } else { shown(value) };
                assert_eq!(listed, Some(Listed { key, version: *version, value }));
                after = Key::new(key);
            }
            assert_eq!(is_last, rest.clone().next().is_none());
            if is_last {
                break;
            }
        }
    }

    fn compare_changes(&self, key: &[u8], is_prefix: bool, begin: Cursor) {
        let is_meant = |change: &&Change| {
            if is_prefix { is_told(&change.key, key) } else { change.key == key }
        };
        let earlier = |change: &&Change| change.version == begin.version;
        let skipped = self.model.changes.iter().filter(earlier).take(begin.skip as usize).count();
        let later = self.model.changes.iter().filter(|change| change.version >= begin.version);
        let mut rest = later.skip(skipped).filter(is_meant);
        let is_older = |item: &Item| item.key == key && item.version < begin.version;
        let is_quiet = !is_prefix && self.model.items.iter().any(is_older);
        let is_forgotten = self.model.level == 1 || begin.version < self.model.from && !is_quiet;
        let long = Query::LongChanges { key: Key::new(key).unwrap(), is_prefix, from: begin };
        let long = self.store.query(&long);
        let mut all = Vec::new();
        let mut from = begin;
        loop {
            let query = Query::Changes { key: Key::new(key).unwrap(), is_prefix, from };
            let answer = self.store.query(&query);
            if is_forgotten {
                assert_eq!(answer, Answer::Forgotten { from: self.model.from });
                assert_eq!(long, answer);
                return;
            }
            assert!(encoded(&answer).len() <= 1050);
            let Answer::Changes { next, has_more, changes } = answer else { panic!("{answer:?}") };
            for change in &changes {
                let expected = rest.next().unwrap();
                assert_eq!((change.version, change.key), (expected.version, &*expected.key));
                let to = match &expected.to {
                    Ok(item) => Became::Set(shown(&item.value)),
                    Err(false) => Became::Deleted,
                    Err(true) => Became::Ended,
                };
                assert_eq!(change.to, to);
                all.extend(encoded(change));
            }
            assert_eq!(has_more, rest.clone().next().is_some());
            if !has_more {
                assert_eq!(next, from.max(Cursor { version: self.index + 1, skip: 0 }));
                assert_eq!(long, Answer::LongChanges { next, has_more, changes: all.into() });
                return;
            }
            assert!(next > from);
            from = next;
        }
    }

    /// Reads each key as it is, and as it was at each of its versions that are remembered.
    fn compare_reads(&self) {
        let present = self.model.items.iter().map(|item| (0, item));
        let changes = self.model.changes.iter();
        let earlier =
            changes.clone().filter_map(|change| Some((change.version, change.to.as_ref().ok()?)));
        for (version, item) in present.chain(earlier) {
            let is_replaced = |change: &&Change| {
                change.key == item.key
                    && change.version == version
                    && change.to.as_ref() != Ok(item)
            };
            if version > 0 && changes.clone().any(|change| is_replaced(&change)) {
                // The same entry has changed it more than once.
                continue;
            }
            let offset = u32::try_from(item.value.len() / 2).unwrap();
            let query = Query::Read { key: Key::new(&item.key).unwrap(), offset, version };
            let Answer::Piece(Some(piece)) = self.store.query(&query) else { panic!("{query:?}") };
            assert_eq!((piece.version, piece.length as usize), (item.version, item.value.len()));
            assert_eq!(piece.bytes, &item.value[offset as usize..]);
            let life = match item.end {
                End::Never => store::Life::Forever,
                End::At(time) => store::Life::Span(time.saturating_sub(self.model.time)),
                End::With(lease) => store::Life::Lease(LeaseId(lease)),
            };
            assert_eq!(piece.life, life);
            let whole = Query::LongRead { key: Key::new(&item.key).unwrap(), version };
            let expected = store::Piece { bytes: &item.value, ..piece };
            assert_eq!(self.store.query(&whole), Answer::Piece(Some(expected)));
        }
    }
}

/// Keys that start with a zero byte are reported only on request.
fn is_told(key: &[u8], prefix: &[u8]) -> bool {
    match (key, prefix) {
        ([0, ..], []) => false,
        _ => key.starts_with(prefix),
    }
}

fn shown(value: &[u8]) -> Shown<'_> {
    if value.len() > 384 {
        Shown::Long(u32::try_from(value.len()).unwrap())
    } else {
        Shown::Whole(value)
    }
}

/// An errand; the order of the leases that it ends does not matter.
fn ended(errand: &[u8]) -> (BTreeSet<LeaseId>, Option<Capacity>) {
    match postcard::from_bytes(errand).unwrap() {
        store::Command::End { leases } => (leases.iter().collect(), None),
        store::Command::Limit(capacity) => (BTreeSet::new(), Some(capacity)),
        other => panic!("{other:?}"),
    }
}

/// The minimum coverage that makes the histories meaningful.
const OUTCOMES: [&str; 18] = [
    "Deleted(false)",
    "Deleted(true)",
    "DeletedKeys(0)",
    "DeletedKeys(1)",
    "DeletedKeys(several)",
    "Done",
    "Refused(KeyTooLong)",
    "Refused(MissingPieces)",
    "Refused(NoSuchLease)",
    "Refused(OutOfSpace)",
    "Refused(SpanTooShort)",
    "Refused(TooManyKeys)",
    "Refused(TooManyLeases)",
    "Refused(ValueTooLong)",
    "Unmet",
    "errand: a limit",
    "errand: keys",
    "errand: leases",
];

#[test]
fn a_store_tells_what_the_model_tells() {
    let small = Capacity { keys: 9, bytes: 1200 };
    let wanted = prop_oneof![Just(STANDARD_CAPACITY), Just(small)];
    let first = prop::collection::vec(first_command(), 0..12);
    let history = (wanted, first, prop::collection::vec(step(), 0..80));
    let reached = RefCell::new(BTreeSet::new());
    let run = |(wanted, first, steps)| {
        let mut both = Both::new(wanted);
        for command in &first {
            both.index += 1;
            assert_eq!(apply(&mut both.store, command), both.model.apply(command));
        }
        both.compare();
        for step in Vec::into_iter(steps) {
            both.step(step);
            both.compare();
        }
        reached.borrow_mut().append(&mut both.reached);
        Ok(())
    };
    TestRunner::new(crate::seeded(400)).run(&history, run).unwrap();
    let reached = reached.into_inner();
    assert!(reached.iter().eq(&OUTCOMES), "{reached:?}");
}
