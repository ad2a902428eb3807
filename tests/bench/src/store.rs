//! Benchmarks stores that hold many keys: see `store-bench --help` and `tests/bench/store`.

use std::any::Any;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use coracle::{Full, Index, Moment, Sink, StateMachine, Time};
use coracle_disk::Later;
use coracle_machines::store::{self, Capacity, Life, List, Operation, Value};
use coracle_machines::{Command, LIMIT_BYTES, Machine, Number, Response, Slot, Standard};
use coracle_store::Store;

/// Fills a store with keys, then runs one kind of command on keys spread across it
///
/// Prints the duration of the slowest command. `tests/bench/store` counts their instructions.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    /// The store
    store: Which,
    /// The workload
    work: Work,
    /// The initial number of keys
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1 << 24))]
    keys: u64,
    /// How many commands, at most one for each key
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    commands: u64,
}

#[derive(Clone, Copy, ValueEnum)]
enum Which {
    /// `coracle_machines::Machine`, in an arena filled to its limit
    Machine,
    /// The program's `coracle_store::Store`
    Host,
}

#[derive(Clone, Copy, ValueEnum)]
enum Work {
    /// Sets new keys
    New,
    /// Sets keys to values of the same length
    Same,
    /// Sets keys to longer and to shorter values, in turn
    Resize,
    /// Deletes keys
    Delete,
    /// Deletes a key and sets a new one, in turn
    Churn,
    /// Sets keys with a TTL, each expiring when the next is set. Host store only
    Expire,
    /// Sets a key while an earlier snapshot is being written. Host store only
    Snapshot,
}

/// The store operations under test.
trait Keys {
    fn set(&mut self, key: &[u8], value: &[u8]);
    fn delete(&mut self, key: &[u8]);
    fn set_for_a_while(&mut self, key: &[u8], value: &[u8]);
    /// Takes a snapshot, replacing the previous one.
    fn freeze(&mut self);
}

fn main() {
    let Arguments { store, work, keys, commands } = Arguments::parse();
    assert!(commands <= keys, "there are fewer keys than commands");
    let slowest = match store {
        Which::Machine => {
            let more = if matches!(work, Work::New) { commands } else { 0 };
            run(&mut machine(keys + more), work, keys, commands)
        }
        Which::Host => run(&mut Host::default(), work, keys, commands),
    };
    println!("slowest_ns={}", slowest.as_nanos());
}

fn run(store: &mut impl Keys, work: Work, keys: u64, commands: u64) -> Duration {
    // Leave gaps for new keys.
    (0..keys).for_each(|number| store.set(&key(2 * number), &VALUE));
    (keys..REMEMBERED).for_each(|number| store.set(&key(2 * (number % keys)), &VALUE));
    // A step coprime to the number of keys visits each key once.
    let step = (keys * 5 / 8 + 1..).find(|step| common_factor(*step, keys) == 1).unwrap_or(1);
    let mut slowest = Duration::ZERO;
    for turn in 0..commands {
        let number = turn * step % keys;
        let (old, new) = (key(2 * number), key(2 * number + 1));
        let began = Instant::now();
        measured(&mut || match work {
            Work::New => store.set(&new, &VALUE),
            Work::Same => store.set(&old, &[1; VALUE.len()]),
            Work::Resize if turn % 2 == 0 => store.set(&old, &[2; VALUE.len() + CHANGE]),
            Work::Resize => store.set(&old, &[3; VALUE.len() - CHANGE]),
            Work::Delete => store.delete(&old),
            Work::Churn if turn % 2 == 0 => store.delete(&old),
            Work::Churn => store.set(&new, &VALUE),
            Work::Expire => store.set_for_a_while(&new, &VALUE),
            Work::Snapshot => {
                store.freeze();
                store.set(&old, &VALUE);
            }
        });
        slowest = slowest.max(began.elapsed());
    }
    slowest
}

/// Only instructions inside this function are counted.
#[inline(never)]
fn measured(work: &mut dyn FnMut()) {
    work();
}

fn key(number: u64) -> [u8; 8] {
    number.to_be_bytes()
}

fn common_factor(one: u64, other: u64) -> u64 {
    if other == 0 { one } else { common_factor(other, one % other) }
}

type Boxed = Standard<Box<[u8]>, Box<[Slot]>>;

/// A machine with capacity for exactly `keys` keys.
fn machine(keys: u64) -> Boxed {
    let keys = usize::try_from(keys).expect("so many fit");
    let arena = (keys * (4 + size_of::<u64>() + VALUE.len()) + CHANGE).div_ceil(7) * 8;
    Machine::new(
        vec![0; arena].into_boxed_slice(),
        vec![Slot::EMPTY; keys].into_boxed_slice(),
        Number::<LIMIT_BYTES>::ZERO,
    )
}

impl Keys for Boxed {
    fn set(&mut self, key: &[u8], value: &[u8]) {
        assert_eq!(self.apply(Command::Set { key, value }), Response::Done);
    }

    fn delete(&mut self, key: &[u8]) {
        assert_eq!(self.apply(Command::Delete { key }), Response::Deleted(true));
    }

    fn set_for_a_while(&mut self, _key: &[u8], _value: &[u8]) {
        panic!("keys of this store do not end");
    }

    fn freeze(&mut self) {
        panic!("this store writes its snapshots at once");
    }
}

/// The program's store, the last entry, and the last snapshot.
struct Host {
    store: Store,
    index: u64,
    frozen: Frozen,
}

impl Default for Host {
    fn default() -> Self {
        let capacity = Capacity { keys: u64::MAX, bytes: u64::MAX };
        let mut host =
            Self { store: Store::new(Number::ZERO, capacity), index: 0, frozen: Frozen(None) };
        host.apply(store::Command::Limit(capacity));
        host
    }
}

impl Host {
    fn apply(&mut self, command: store::Command<'_>) {
        self.index += 1;
        let moment = Moment { index: Index(self.index), time: Time(self.index), level: 2 };
        self.store.advance(moment);
        let expected = match command {
            store::Command::Delete { .. } => store::Response::Deleted(true),
            _ => store::Response::Done,
        };
        assert_eq!(self.store.apply(command), expected);
    }
}

impl Keys for Host {
    fn set(&mut self, key: &[u8], value: &[u8]) {
        self.apply(store::Command::Set { key, value });
    }

    fn delete(&mut self, key: &[u8]) {
        self.apply(store::Command::Delete { key });
    }

    fn set_for_a_while(&mut self, key: &[u8], value: &[u8]) {
        let set = Operation::Set { key, value: Value::Whole(value), life: Life::Span(1) };
        let mut space = [0; 100];
        let operations = List::write([set], &mut space).expect("it fits");
        self.apply(store::Command::Change { conditions: List::EMPTY, operations });
    }

    fn freeze(&mut self) {
        assert_eq!(self.store.snapshot(&mut self.frozen), Ok(()));
    }
}

/// Keeps a snapshot to be written later.
struct Frozen(Option<Later>);

impl Sink for Frozen {
    fn write(&mut self, _bytes: &[u8]) -> Result<(), Full> {
        Err(Full)
    }

    fn defer(&mut self, rest: &dyn Any) -> bool {
        self.0 = rest.downcast_ref::<Later>().cloned();
        self.0.is_some()
    }
}

const VALUE: [u8; 16] = [0; 16];
/// After this many changes, a host's history drops one for each new one.
const REMEMBERED: u64 = 70_000;
/// How many bytes longer or shorter resized values are.
const CHANGE: usize = 8;
