//! A steady mixed workload on a store of constant size.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use chacha20::ChaCha8Rng;
use coracle_machines::store::{Command, LeaseId, Life, List, Operation, Value};
use coracle_udp::{Client, Failure};
use rand_core::{Rng, SeedableRng};

pub const CLIENTS: usize = 5;

/// The clients' progress.
#[derive(Default)]
pub struct Load(AtomicU64);

impl Load {
    /// How many operations were answered.
    pub fn done(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Works until the test ends, with a new session about once a minute.
    pub fn work(&self, place: usize, mut clients: impl FnMut() -> Client, is_over: &AtomicBool) {
        let mut worker = Worker {
            place,
            random: ChaCha8Rng::seed_from_u64(place as u64),
            kept: [0; KEYS],
            next: 0,
        };
        let mut due = Instant::now();
        while !is_over.load(Ordering::Relaxed) {
            let mut client = clients();
            for _ in 0..SESSION {
                // Missed operations are skipped.
                due = (due + PAUSE).max(Instant::now());
                thread::sleep(due.saturating_duration_since(Instant::now()));
                if is_over.load(Ordering::Relaxed) {
                    return;
                }
                if worker.does_one(&mut client).is_ok() {
                    self.0.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }
}

struct Worker {
    place: usize,
    random: ChaCha8Rng,
    /// A lower bound for each of its keys: values only grow, and no other client sets them.
    kept: [u64; KEYS],
    next: u64,
}

impl Worker {
    fn does_one(&mut self, client: &mut Client) -> Result<(), Failure> {
        let key = self.random.next_u32() as usize % KEYS;
        let name = format!("{}/{key}", self.place);
        self.next += 1;
        match self.random.next_u32() % 100 {
            0..50 => {
                let seen = client.get(&name, LIMIT)?.unwrap_or(0);
                assert!(seen >= self.kept[key], "{name} is {seen}, after {}", self.kept[key]);
            }
            50..70 => {
                client.set(&name, self.next, LIMIT)?;
                self.kept[key] = self.next;
            }
            70..80 => {
                let seen = Some(self.kept[key]).filter(|value| *value > 0);
                if client.compare_and_set(&name, seen, self.next, LIMIT)?.is_ok() {
                    self.kept[key] = self.next;
                }
            }
            80..95 => {
                let name = format!("ends/{}", self.random.next_u32() % 5000);
                let span = 1000 + u64::from(self.random.next_u32() % 9000);
                self.set_for(client, &name, Life::Span(span))?;
            }
            95..98 => {
                let name = format!("ends/{}", self.random.next_u32() % 5000);
                client.command(&Command::Delete { key: name.as_bytes() }, LIMIT)?;
            }
            _ => {
                let (lease, _) = client.command(&Command::Lease { span: 5000 }, LIMIT)?;
                self.set_for(client, &format!("leased/{lease}"), Life::Lease(LeaseId(lease)))?;
            }
        }
        Ok(())
    }

    fn set_for(&mut self, client: &mut Client, name: &str, life: Life) -> Result<(), Failure> {
        let (key, value) = (name.as_bytes(), [b'v'; 200]);
        let value = Value::Whole(&value[..self.random.next_u32() as usize % 200]);
        let mut room = [0; 400];
        let operations = List::write([Operation::Set { key, value, life }], &mut room).unwrap();
        client.command(&Command::Change { conditions: List::EMPTY, operations }, LIMIT).map(drop)
    }
}

/// A hundred operations per second for each client.
const PAUSE: Duration = Duration::from_millis(10);
/// The number of operations per session.
const SESSION: usize = 5000;
const KEYS: usize = 500;
const LIMIT: Duration = Duration::from_secs(10);
