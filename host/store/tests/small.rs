//! The store for hosts and the one for microcontrollers were written apart, from one specification. Here both get
//! the same histories, and must not differ.

use coracle::{Full, Index, Moment, Sink, StateMachine, Ticks, Time};
use coracle_machines::{
    Command as Plain, LIMIT_BYTES, Machine, Number, Query as PlainQuery, Slot,
    store::{
        Answer, Capacity, Command, Condition, Cursor, Expected, LeaseId, Life, List, Listed,
        Operation, Query, Response, SmallStore, Value,
    },
};
use coracle_store::internal::Key;
use coracle_store::{STANDARD_CAPACITY, Store};
use proptest::{prelude::*, sample::Index as Pick, test_runner::RngSeed};
use serde::Serialize;

const ROOM_BYTES: usize = 1 << 17;
const ROOM_KEYS: usize = 64;

type Small = SmallStore<ROOM_BYTES, ROOM_KEYS, heapless::Vec<u8, 512>>;

/// A command whose leases and versions are chosen among those that there are when its turn comes.
#[derive(Clone, Debug)]
enum Step {
    Add(i64),
    Mul(i64),
    Sum(i64, i64),
    Set(Name, usize),
    Delete(Name),
    Change(Vec<(Name, Precondition)>, Vec<(Name, Option<(usize, Lives)>)>),
    /// Raises the level to 3. An operation without a value deletes a prefix of its key.
    Transaction(Vec<(Name, Result<usize, Pick>)>),
    Lease(u64),
    /// Raises the level to 3.
    LockLease(u64),
    Release(Pick),
    End(Vec<Pick>),
    Limit(u64, u64),
    /// The node becomes the leader.
    Lead,
    /// Runs the leader's own pending command, if there is one.
    Errand,
    Renew(Pick),
    Restore,
}

/// A key: which one of a few, and how long it is. Some belong to programs.
#[derive(Clone, Debug)]
struct Name(u8, usize, bool);

#[derive(Clone, Debug)]
enum Precondition {
    Absent,
    Present,
    Unchanged,
    At(u64),
    Holding(usize),
}

#[derive(Clone, Debug)]
enum Lives {
    Forever,
    Span(u64),
    Lease(Pick),
}

impl Name {
    fn bytes(&self) -> Vec<u8> {
        let mut bytes = vec![b'k'; self.1];
        bytes.push(self.0);
        if self.2 && self.0 > b'b' {
            bytes.splice(..0, *b"\0lock\0");
        } else if self.2 {
            bytes[0] = 0;
        }
        bytes
    }
}

fn name() -> impl Strategy<Value = Name> {
    let length = prop_oneof![
        20 => 0..3_usize,
        1 => 62..66_usize,
        1 => 509..514_usize,
    ];
    let is_hidden = proptest::bool::weighted(0.2);
    (b'a'..b'f', length, is_hidden)
        .prop_map(|(last, length, is_hidden)| Name(last, length, is_hidden))
}

/// The length of a value. Its bytes all say what it is.
fn length() -> impl Strategy<Value = usize> {
    prop_oneof![10 => 0..40_usize, 1 => 380..390_usize, 1 => 955..1100_usize]
}

fn span() -> impl Strategy<Value = u64> {
    prop_oneof![5 => 0..20_000_u64, 1 => Just(u64::MAX)]
}

fn is() -> impl Strategy<Value = Precondition> {
    prop_oneof![
        1 => Just(Precondition::Absent),
        1 => Just(Precondition::Present),
        4 => Just(Precondition::Unchanged),
        1 => (0..40_u64).prop_map(Precondition::At),
        1 => length().prop_map(Precondition::Holding),
    ]
}

fn lives() -> impl Strategy<Value = Lives> {
    prop_oneof![
        Just(Lives::Forever),
        span().prop_map(Lives::Span),
        any::<Pick>().prop_map(Lives::Lease),
    ]
}

fn plain() -> impl Strategy<Value = Step> {
    prop_oneof![
        1 => any::<i64>().prop_map(Step::Add),
        1 => any::<i64>().prop_map(Step::Mul),
        1 => any::<(i64, i64)>().prop_map(|(left, right)| Step::Sum(left, right)),
        10 => (name(), length()).prop_map(|(name, length)| Step::Set(name, length)),
        3 => name().prop_map(Step::Delete),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let operation = (name(), proptest::option::weighted(0.8, (length(), lives())));
    let conditions = proptest::collection::vec((name(), is()), 0..3);
    let change = (conditions, proptest::collection::vec(operation, 0..6));
    let set_or_prefix = proptest::result::maybe_ok_weighted(0.7, length(), any::<Pick>());
    prop_oneof![
        4 => proptest::collection::vec((name(), set_or_prefix), 0..9).prop_map(Step::Transaction),
        6 => plain(),
        8 => change.prop_map(|(conditions, operations)| Step::Change(conditions, operations)),
        2 => span().prop_map(Step::Lease),
        1 => span().prop_map(Step::LockLease),
        1 => any::<Pick>().prop_map(Step::Release),
        1 => proptest::collection::vec(any::<Pick>(), 0..3).prop_map(Step::End),
        1 => (4..30_u64, 50..4000_u64).prop_map(|(keys, bytes)| Step::Limit(keys, bytes)),
        1 => Just(Step::Lead),
        4 => Just(Step::Errand),
        2 => any::<Pick>().prop_map(Step::Renew),
        1 => Just(Step::Restore),
    ]
}

/// Both stores, and what a node and its clients know.
struct Both {
    host: Store,
    small: Box<Small>,
    moment: Moment,
    /// The last one has never begun.
    leases: Vec<LeaseId>,
}

impl Both {
    fn new() -> Self {
        let room = Capacity { keys: 64, bytes: 1 << 17 };
        Self {
            host: Store::new(Number::new(Number::<16>::from(4_i64).as_integer()).unwrap(), room),
            small: Box::new(Small::new(Number::from(4_i64), STANDARD_CAPACITY, Ticks(1000))),
            moment: Moment { index: Index(0), time: Time(0), level: 1 },
            leases: vec![LeaseId(0)],
        }
    }

    fn take(&mut self, step: &Step) {
        let leases = self.leases.clone();
        let lease = |pick: &Pick| *pick.get(&leases);
        match step {
            Step::Add(by) => self.apply(Command::Add(Number::<16>::from(*by).as_integer())),
            Step::Mul(by) => self.apply(Command::Mul(Number::<16>::from(*by).as_integer())),
            Step::Sum(left, right) => self.apply(Command::Sum(*left, *right)),
            Step::Set(name, length) => {
                self.apply(Command::Set { key: &name.bytes(), value: &value(*length) });
            }
            Step::Delete(name) => self.apply(Command::Delete { key: &name.bytes() }),
            Step::Change(conditions, operations) => self.change(conditions, operations),
            Step::Transaction(operations) => self.transact(operations),
            Step::Lease(span) => {
                self.apply(Command::Lease { span: *span });
                self.leases.insert(0, LeaseId(self.moment.index.0));
            }
            Step::LockLease(span) => {
                self.apply(Command::LockLease { span: *span });
                self.leases.insert(0, LeaseId(self.moment.index.0));
            }
            Step::Release(pick) => self.apply(Command::Release(lease(pick))),
            Step::End(picks) => {
                let mut space = [0; 100];
                let leases = List::write(picks.iter().map(lease), &mut space).unwrap();
                self.apply(Command::End { leases });
            }
            Step::Limit(keys, bytes) => {
                self.apply(Command::Limit(Capacity { keys: *keys, bytes: *bytes }));
            }
            Step::Lead => {
                self.host.lead(self.moment.time);
                self.small.lead(self.moment.time);
            }
            Step::Errand => self.errand(),
            Step::Renew(pick) => {
                let (lease, now) = (lease(pick), self.moment.time);
                let heard = self.host.renew(&Query::Renew(lease), now);
                assert_eq!(self.small.renew(&Query::Renew(lease), now), heard);
            }
            Step::Restore => self.restore(),
        }
    }

    fn apply(&mut self, command: Command<'_>) {
        self.moment.index = self.moment.index.next();
        self.moment.level = self.moment.level.max(Store::level_of(&command).unwrap_or(2));
        if self.moment.level > 1 {
            self.host.advance(self.moment);
            self.small.advance(self.moment);
        }
        let response = self.host.apply(command);
        assert_eq!(self.small.apply(command), response, "{command:?}");
        assert!(!self.small.has_stopped());
    }

    fn change(
        &mut self,
        conditions: &[(Name, Precondition)],
        operations: &[(Name, Option<(usize, Lives)>)],
    ) {
        let conditions: Vec<_> =
            conditions.iter().map(|(name, is)| (name.bytes(), is, self.version(name))).collect();
        let operations: Vec<_> = operations.iter().map(|(name, set)| (name.bytes(), set)).collect();
        let longest = value(1100);
        let conditions = conditions.iter().map(|(key, is, version)| Condition {
            key,
            is: match is {
                Precondition::Absent => Expected::Absent,
                Precondition::Present => Expected::Present,
                Precondition::Unchanged if *version == 0 => Expected::Absent,
                Precondition::Unchanged => Expected::Version(*version),
                Precondition::At(version) => Expected::Version(*version),
                Precondition::Holding(length) => Expected::Value(&longest[..*length]),
            },
        });
        let operations = operations.iter().map(|(key, set)| match set {
            None => Operation::Delete { key },
            Some((length, lives)) => Operation::Set {
                key,
                value: Value::Whole(&longest[..*length]),
                life: match lives {
                    Lives::Forever => Life::Forever,
                    Lives::Span(span) => Life::Span(*span),
                    Lives::Lease(pick) => Life::Lease(*pick.get(&self.leases)),
                },
            },
        });
        let (mut first, mut second) = (vec![0; 10_000], vec![0; 10_000]);
        let conditions = List::write(conditions, &mut first).unwrap();
        let operations = List::write(operations, &mut second).unwrap();
        self.apply(Command::Change { conditions, operations });
    }

    fn transact(&mut self, operations: &[(Name, Result<usize, Pick>)]) {
        let operations: Vec<_> = operations.iter().map(|(name, how)| (name.bytes(), how)).collect();
        let (longest, mut space) = (value(1100), vec![0; 20_000]);
        let operations = operations.iter().map(|(key, how)| match how {
            Ok(length) => Operation::Set {
                key,
                value: Value::Whole(&longest[..*length]),
                life: Life::Forever,
            },
            Err(pick) => Operation::DeletePrefix { prefix: &key[..pick.index(key.len() + 1)] },
        });
        let operations = List::write_unbounded(operations, &mut space).unwrap();
        self.apply(Command::Transaction { conditions: List::EMPTY, operations });
    }

    fn version(&self, name: &Name) -> u64 {
        let Some(key) = Key::new(&name.bytes()) else { return 0 };
        match self.host.query(&Query::Read { key, offset: 0, version: 0 }) {
            Answer::Piece(piece) => piece.map_or(0, |piece| piece.version),
            _ => panic!("an answer to another question"),
        }
    }

    /// Both leaders' proposals, encoded as in the log.
    fn errand(&mut self) {
        if self.moment.level == 1 {
            return;
        }
        let now = self.moment.time;
        assert_eq!(self.small.next_errand(), self.host.next_errand());
        assert_eq!(self.small.next_deadline(), self.host.next_deadline());
        let encoded = self.host.errand(now).map(|errand| bytes_of(&errand));
        let errand = encoded.as_deref().map(|encoded| postcard::from_bytes(encoded).unwrap());
        assert_eq!(self.small.errand(now).as_ref().map(sorted), errand.as_ref().map(sorted));
        self.compare();
        if let Some(errand) = errand {
            self.apply(errand);
        }
    }

    /// Each continues from the other's snapshot.
    fn restore(&mut self) {
        let (host, small) = (snapshot(&self.host), snapshot(&*self.small));
        self.host.restore(&mut &*small).unwrap();
        self.small.restore(&mut &*host).unwrap();
        // After a snapshot, only nodes know the time.
        let moment = Moment { index: self.moment.index.next(), ..self.moment };
        if moment.level > 1 {
            self.host.advance(moment);
            self.small.advance(moment);
            self.host.lead(moment.time);
            self.small.lead(moment.time);
        }
        self.moment = moment;
    }

    fn compare(&self) {
        assert_eq!(snapshot(&*self.small), snapshot(&self.host));
        assert_eq!(self.small.query(&Query::Integer), self.host.query(&Query::Integer));
        assert_eq!(self.listed(&[]) + self.listed(&[0]), self.host.len());
        assert_eq!(self.small.query(&Query::Usage), self.host.query(&Query::Usage));
        self.listed(b"k");
        for lease in &self.leases {
            let renewed = self.host.query(&Query::Renew(*lease));
            assert_eq!(self.small.query(&Query::Renew(*lease)), renewed);
        }
        self.changes();
    }

    /// Returns how many keys begin with this.
    fn listed(&self, prefix: &[u8]) -> usize {
        let keys = pages(prefix, |query| self.host.query(&query));
        let small = pages(prefix, |query| {
            self.small.query(&postcard::from_bytes(&bytes_of(&query)).unwrap())
        });
        assert_eq!(small, keys);
        keys.iter().for_each(|listed| self.read(listed.key, listed.version));
        keys.len()
    }

    fn read(&self, key: &[u8], version: u64) {
        let (host, small) = queries(key, Query::Get);
        assert_eq!(self.small.query(&small), self.host.query(&host));
        for (offset, version) in [(0, 0), (1, version), (900, 0), (2000, 0)] {
            let (host, small) = queries(key, |key| Query::Read { key, offset, version });
            assert_eq!(self.small.query(&small), self.host.query(&host), "{offset} {version}");
        }
    }

    /// The small store's answers about changes are correct, although it keeps no history.
    fn changes(&self) {
        let since = |version| {
            let from = Cursor { version, skip: 0 };
            queries(&[], |key| Query::Changes { key, is_prefix: true, from })
        };
        let (host, small) = since(1);
        let Answer::Forgotten { from } = self.small.query(&small) else {
            return assert_eq!(self.small.query(&small), self.host.query(&host));
        };
        let (host, small) = since(from);
        assert_eq!(self.small.query(&small), self.host.query(&host));
    }
}

/// A leader's own proposal: a limit, or the expiry of leases in any order.
fn sorted(errand: &Command<'_>) -> (Option<Capacity>, Vec<LeaseId>) {
    match errand {
        Command::Limit(capacity) => (Some(*capacity), Vec::new()),
        Command::Doubt => (None, vec![LeaseId(u64::MAX)]),
        Command::End { leases } | Command::Confirm { leases } => {
            let mut leases: Vec<_> = leases.iter().collect();
            leases.sort_unstable();
            (None, leases)
        }
        _ => panic!("clients propose {errand:?}"),
    }
}

/// A whole list. Its pages may end at other keys, but each fits a datagram.
fn pages<'a>(prefix: &[u8], ask: impl Fn(Query<Key>) -> Answer<'a>) -> Vec<Listed<'a>> {
    let mut all = Vec::<Listed<'a>>::new();
    loop {
        let after = all.last().map(|last| Key::new(last.key).unwrap());
        let page = ask(Query::List { prefix: Key::new(prefix).unwrap(), after });
        assert!(bytes_of(&page).len() < 1100);
        let Answer::Keys { is_last, keys, .. } = page else { panic!("not a list") };
        all.extend(keys);
        if is_last {
            return all;
        }
    }
}

/// A query with this key, for each of the two.
fn queries(
    key: &[u8],
    query: impl Fn(Key) -> Query<Key>,
) -> (Query<Key>, Query<heapless::Vec<u8, 512>>) {
    let query = query(Key::new(key).unwrap());
    let encoded = bytes_of(&query);
    (query, postcard::from_bytes(&encoded).unwrap())
}

fn value(length: usize) -> Vec<u8> {
    vec![b'v'; length]
}

fn bytes_of(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).unwrap()
}

struct Bytes(Vec<u8>);

impl Sink for Bytes {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

fn snapshot(machine: &impl StateMachine) -> Vec<u8> {
    let mut sink = Bytes(Vec::new());
    machine.snapshot(&mut sink).unwrap();
    sink.0
}

fn seeded(cases: u32) -> ProptestConfig {
    ProptestConfig {
        cases,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(1),
        ..Default::default()
    }
}

proptest! {
    #![proptest_config(seeded(150))]

    #[test]
    fn both_stores_agree(
        before in proptest::collection::vec(plain(), 0..10),
        steps in proptest::collection::vec((step(), 0..5000_u64), 0..60),
    ) {
        let mut both = Both::new();
        before.iter().for_each(|step| both.take(step));
        both.compare();
        for (step, elapsed) in &steps {
            both.moment.time = both.moment.time.plus(*elapsed);
            both.take(step);
            both.compare();
        }
    }

    /// The small store has no room beyond the capacity, so only its reserve can take more.
    #[test]
    fn both_stores_agree_on_the_reserve_for_locks(
        steps in proptest::collection::vec(
            (proptest::collection::vec((0..16_u8, proptest::option::weighted(0.75, 0..200_usize)), 1..7), any::<bool>()),
            0..80,
        ),
    ) {
        let capacity = Capacity { keys: 6, bytes: 600 };
        let mut host = Store::new(Number::ZERO, capacity);
        let mut small = SmallStore::<600, 6>::new(Number::ZERO, capacity, Ticks(1));
        let mut moment = Moment { index: Index(1), time: Time(0), level: 3 };
        host.advance(moment);
        host.apply(Command::Limit(capacity));
        small.advance(moment);
        let (bytes, mut space) = (value(200), [0; 2000]);
        let key = |number| if number < 12 { [b"\0lock\0", &[number][..]].concat() } else { vec![number % 2, number] };
        for (operations, is_restored) in steps {
            moment.index = moment.index.next();
            host.advance(moment);
            small.advance(moment);
            let operations: Vec<_> = operations.into_iter().map(|(number, length)| (key(number), length)).collect();
            let operations = operations.iter().map(|(key, length)| match length {
                Some(length) => Operation::Set { key, value: Value::Whole(&bytes[..*length]), life: Life::Forever },
                None if key[key.len() - 1] % 5 == 0 => Operation::DeletePrefix { prefix: &key[..1] },
                None => Operation::Delete { key },
            });
            let operations = List::write(operations, &mut space).unwrap();
            let change = Command::Transaction { conditions: List::EMPTY, operations };
            assert_eq!(small.apply(change), host.apply(change));
            assert_eq!(snapshot(&small), snapshot(&host));
            if is_restored {
                small.restore(&mut &*snapshot(&host)).unwrap();
            }
        }
    }

    #[test]
    fn until_level_2_it_is_a_machine(steps in proptest::collection::vec(plain(), 0..100)) {
        type Reference = Machine<[u8; 4096], [Slot; 12], LIMIT_BYTES>;
        let new = || Reference::new([0; 4096], [Slot::EMPTY; 12], Number::from(4_i64));
        let capacity = Capacity { keys: 12, bytes: 3584 };
        let mut machine = new();
        let mut store = SmallStore::<3584, 12>::new(Number::from(4_i64), capacity, Ticks(1));
        for step in &steps {
            let mut both = |command: Command<'_>| {
                let encoded = bytes_of(&command);
                let response = machine.apply(postcard::from_bytes::<Plain<'_>>(&encoded).unwrap());
                assert_eq!(bytes_of(&store.apply(command)), bytes_of(&response), "{command:?}");
            };
            match step {
                Step::Add(by) => both(Command::Add(Number::<16>::from(*by).as_integer())),
                Step::Mul(by) => both(Command::Mul(Number::<16>::from(*by).as_integer())),
                Step::Sum(left, right) => both(Command::Sum(*left, *right)),
                Step::Set(name, length) => {
                    both(Command::Set { key: &name.bytes(), value: &value(*length) });
                }
                Step::Delete(name) => both(Command::Delete { key: &name.bytes() }),
                _ => unreachable!("not a plain command"),
            }
            assert_eq!(snapshot(&store), snapshot(&machine));
            let answer = bytes_of(&machine.query(&PlainQuery::Integer));
            assert_eq!(bytes_of(&store.query(&Query::Integer)), answer);
        }
        for (key, value) in machine.store().iter() {
            let key = coracle_machines::Key::from_slice(key).unwrap();
            assert_eq!(store.query(&Query::Get(key)), Answer::Value(Some(value)));
        }
        let bytes = snapshot(&machine);
        let mut restored = new();
        restored.restore(&mut &*snapshot(&store)).unwrap();
        store.restore(&mut &*bytes).unwrap();
        assert_eq!(snapshot(&store), snapshot(&restored));
    }
}

#[test]
fn both_name_a_failed_condition_beyond_the_256th() {
    let mut both = Both::new();
    let condition = |is| Condition { key: b"", is };
    let conditions = [condition(Expected::Absent); 300].into_iter();
    let mut space = [0; 1000];
    let conditions = conditions.chain([condition(Expected::Present)]);
    let conditions = List::write_unbounded(conditions, &mut space).unwrap();
    let transaction = Command::Transaction { conditions, operations: List::EMPTY };
    both.apply(transaction);
    assert_eq!(both.small.apply(transaction), Response::UnmetLate { condition: 300, version: 0 });
}

#[test]
fn a_host_with_the_capacity_of_a_small_store_admits_no_uploads() {
    let piece = Command::Piece { upload: 1, offset: 0, bytes: b"a" };
    assert!(!Both::new().host.admits(&piece));
    assert!(Store::new(Number::ZERO, STANDARD_CAPACITY).admits(&piece));
}

#[test]
fn a_host_keeps_within_the_memory_that_a_small_store_reports() {
    let piece = Command::Piece { upload: 1, offset: 0, bytes: b"a" };
    let (mut host, mut small) =
        (Store::new(Number::ZERO, STANDARD_CAPACITY), coracle::SmallMembers::default());
    (small.has_unknown, small.is_asking) = (true, true);
    assert!(!host.fit(small) && !host.is_ready_for(&piece));
    small.is_asking = false;
    assert!(!host.fit(small) && host.is_ready_for(&piece) && host.admits(&piece));

    small.least = Some(coracle::FixedMemory { items: 32, bytes: 2048 });
    assert!(host.fit(small) && !host.admits(&piece) && host.wanted_level() == 2);
    host.advance(Moment { index: Index(7), time: Time(0), level: 2 });
    let capacity = Capacity { keys: 32, bytes: 2048 };
    assert!(matches!(host.errand(Time(0)), Some(Command::Limit(it)) if it == capacity));
    host.apply(Command::Limit(capacity));

    // It has restarted, and the small member is off.
    small.least = None;
    assert!(host.fit(small) && !host.admits(&piece) && host.next_errand().is_none());
    small.has_unknown = false;
    assert!(!host.fit(small) && host.admits(&piece));
    assert!(matches!(host.errand(Time(0)), Some(Command::Limit(STANDARD_CAPACITY))));
}

#[test]
fn neither_admits_the_release_of_a_locks_lease() {
    let mut both = Both::new();
    (0..3).for_each(|_| both.take(&Step::Lease(5000)));
    let [proposed, applied, ordinary, _] = both.leases[..] else { panic!("three leases") };
    let mut spaces = [[0; 64]; 3];
    let [first, second, third] = spaces.each_mut();
    let set = |key, lease, space| {
        let set = Operation::Set { key, value: Value::Whole(b""), life: Life::Lease(lease) };
        Command::Change { conditions: List::EMPTY, operations: List::write([set], space).unwrap() }
    };
    let join = set(b"\0lock\0a\0one", proposed, first);
    assert!(both.host.admits(&join) && both.small.admits(&join));
    both.apply(set(b"\0lock\0a\0two", applied, second));
    let other = set(b"lock", ordinary, third);
    assert!(both.host.admits(&other) && both.small.admits(&other));
    both.apply(other);
    for (lease, is_admitted) in [(proposed, false), (applied, false), (ordinary, true)] {
        let release = Command::Release(lease);
        assert_eq!([both.host.admits(&release), both.small.admits(&release)], [is_admitted; 2]);
    }
}

#[test]
fn both_propose_an_expiry_again_that_found_the_log_full() {
    let mut both = Both::new();
    both.take(&Step::Lease(5000));
    both.errand();
    both.moment.time = Time(5000);
    let first = both.small.errand(Time(5000)).as_ref().map(sorted);
    assert_eq!(first, Some((None, vec![both.leases[0]])));
    assert_eq!(both.host.errand(Time(5000)).as_ref().map(sorted), first);
    both.errand();
    assert_eq!(both.small.next_errand(), None);
    assert!(both.small.renew(&Query::Renew(both.leases[0]), Time(5000)), "the lease is gone");
}
