//! The clients' workload during the faults, and its history.

use std::fmt::{self, Display, Formatter};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use coracle_udp::{Client, Failure, History, Ledger};
use rand_core::{Rng, SeedableRng};

use crate::kit::SetOnDrop;

pub const CLIENTS: usize = 10;
const KEYS: usize = 20;

/// Reads, writes and swaps of keys, and additions to the integer.
#[derive(Default)]
pub struct Work {
    begun: AtomicU64,
    ended: AtomicU64,
    is_over: AtomicBool,
    history: Mutex<History>,
    /// Shows whether a command took effect twice.
    ledger: Mutex<Ledger>,
}

impl Work {
    /// Runs clients during `trouble`.
    pub fn keep(&self, seed: u64, clients: Vec<Client>, trouble: impl FnOnce()) {
        thread::scope(|scope| {
            for (place, client) in clients.into_iter().enumerate() {
                let random = ChaCha8Rng::seed_from_u64(seed << 8 | place as u64);
                let mut worker = Worker { work: self, client, random, seen: [None; KEYS] };
                scope.spawn(move || {
                    while !self.is_over.load(Ordering::Relaxed) {
                        worker.does_one(1 + self.begun.fetch_add(1, Ordering::Relaxed));
                        self.ended.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
            let _over = SetOnDrop(&self.is_over);
            trouble();
        });
    }

    /// How many operations have ended, answered or not.
    pub fn ended(&self) -> u64 {
        self.ended.load(Ordering::Relaxed)
    }

    /// How many were answered.
    pub fn answered(&self) -> usize {
        self.history.lock().unwrap().answered()
    }

    /// Reads everything once more, from each node.
    pub fn read_all(&self, nodes: impl Iterator<Item = Client>, patience: Duration) {
        for mut node in nodes {
            for key in 0..KEYS {
                let id = self.history.lock().unwrap().read(key);
                let value = node.get(&name(key), patience).expect("it answers when all is well");
                self.history.lock().unwrap().answer(id, value);
            }
            let sum = node.integer(patience).expect("it answers when all is well");
            assert_eq!(self.ledger.lock().unwrap().check(&sum), Ok(()));
        }
    }

    /// Whether the history is linearizable.
    pub fn check(&self) -> Result<(), String> {
        self.history.lock().unwrap().check()
    }
}

impl Display for Work {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (history, ledger) = (self.history.lock().unwrap(), self.ledger.lock().unwrap());
        let (answered, unanswered) = (history.answered(), history.unanswered());
        let added = ledger.acknowledged();
        write!(
            f,
            "{answered} answers and {unanswered} open writes of {KEYS} keys, {added} additions"
        )
    }
}

struct Worker<'a> {
    work: &'a Work,
    client: Client,
    random: ChaCha8Rng,
    /// The last value that this client knows of each key.
    seen: [Option<u64>; KEYS],
}

impl Worker<'_> {
    fn does_one(&mut self, value: u64) {
        let key = self.random.next_u32() as usize % KEYS;
        let kind = self.random.next_u32() % 100;
        match kind {
            // The integer has room for 1365 of them.
            0..8 if value < 10_000 => self.add(),
            0..12 => {
                // Fills the logs and disks. It is never read.
                let name = format!("long{key}");
                let _answered = self.client.put(name.as_bytes(), &[b'v'; 1000], LIMIT);
            }
            12..45 => self.read(key),
            45..65 => self.write(key, value),
            _ => self.swap(key, value),
        }
    }

    fn add(&mut self) {
        let (place, operand) = self.work.ledger.lock().unwrap().begin();
        let result = self.client.add(&operand, LIMIT);
        let mut ledger = self.work.ledger.lock().unwrap();
        match result {
            Ok(()) => ledger.acknowledge(place),
            Err(Failure::NothingHappened) => ledger.refuse(place),
            Err(Failure::Unknown) => {}
        }
    }

    fn read(&mut self, key: usize) {
        let id = self.work.history.lock().unwrap().read(key);
        let result = self.client.get(&name(key), LIMIT);
        let mut history = self.work.history.lock().unwrap();
        match result {
            Ok(value) => {
                history.answer(id, value);
                self.seen[key] = value;
            }
            Err(_) => history.refuse(id),
        }
    }

    fn write(&mut self, key: usize, value: u64) {
        let id = self.work.history.lock().unwrap().write(key, value);
        let result = self.client.write(&name(key), value, LIMIT);
        let mut history = self.work.history.lock().unwrap();
        match result {
            Ok(version) => {
                history.happened(id, version);
                self.seen[key] = Some(value);
            }
            Err(Failure::NothingHappened) => history.refuse(id),
            Err(Failure::Unknown) => {}
        }
    }

    fn swap(&mut self, key: usize, value: u64) {
        let expected = self.seen[key];
        let id = self.work.history.lock().unwrap().swap(key, expected, value);
        let result = self.client.compare_and_set(&name(key), expected, value, LIMIT);
        let mut history = self.work.history.lock().unwrap();
        match result {
            Ok(Ok(version)) => {
                history.happened(id, version);
                self.seen[key] = Some(value);
            }
            Ok(Err(version)) => {
                history.unmet(id, version);
                drop(history);
                // So that the next one has a chance.
                self.read(key);
            }
            Err(Failure::NothingHappened) => history.refuse(id),
            Err(Failure::Unknown) => {}
        }
    }
}

fn name(key: usize) -> String {
    format!("key{key}")
}

/// How long a client waits: short, so that some operations end without an answer.
const LIMIT: Duration = Duration::from_secs(2);
