//! An adversary without a key, which records every datagram and sends anything to any process, from
//! any address. It acts until the faults stop.

use super::Leaving;
use crate::chance::Chance;
use crate::network::Address;
use crate::plan::Plan;
use crate::queue::Micros;

/// The adversary's settings and recorded traffic.
#[derive(Debug)]
pub struct Adversary {
    /// Whether it still acts.
    pub is_active: bool,
    /// Whether it returns in the calm, when a leader is stopped.
    pub comes_back: bool,
    habits: Habits,
    chance: Chance,
    passed: Vec<Passed>,
    /// The bytes of all recorded datagrams.
    bytes: Vec<u8>,
    /// The addresses of all processes.
    everybody: Vec<Address>,
}

/// The frequency of each action, per thousand datagrams.
#[derive(Clone, Copy, Debug)]
struct Habits {
    /// Replays an earlier datagram.
    repeats: u64,
    /// Delays the datagram by at most `held_for`, or drops it.
    holds: u64,
    held_for: Micros,
    /// Modifies the datagram.
    changes: u64,
    /// Reflects or redirects the datagram.
    strays: u64,
    /// Forges a datagram.
    forges: u64,
}

#[derive(Clone, Copy, Debug)]
struct Passed {
    from: Address,
    to: Address,
    begin: usize,
    end: usize,
}

/// A datagram from the adversary.
#[derive(Debug)]
pub struct Thrown {
    /// The claimed sender.
    pub from: Address,
    /// The receiver.
    pub to: Address,
    /// The delivery delay.
    pub delay: Micros,
    /// Its bytes.
    pub datagram: Box<[u8]>,
}

impl Adversary {
    /// The adversary of a run. Some runs have none.
    #[must_use]
    pub fn new(plan: &Plan) -> Self {
        let mut chance = Chance::new(plan.seed, ADVERSARY);
        let rare = |chance: &mut Chance| chance.pick(&[0, 10, 50]);
        let habits = Habits {
            repeats: chance.pick(&[0, 20, 100, 300]),
            holds: rare(&mut chance),
            held_for: plan.election().times(chance.pick(&[2, 20])),
            changes: rare(&mut chance),
            strays: rare(&mut chance),
            forges: rare(&mut chance),
        };
        let nodes = (0..plan.nodes()).map(Address::Node);
        let everybody = nodes.chain((0..=plan.clients.count).map(Address::Client)).collect();
        Self {
            is_active: chance.permille(850),
            comes_back: chance.permille(300),
            habits,
            chance,
            passed: Vec::new(),
            bytes: Vec::new(),
            everybody,
        }
    }

    /// Records a datagram and returns whether it may pass. Appends its own datagrams to `thrown`.
    pub fn see(&mut self, from: Address, leaving: &Leaving, thrown: &mut Vec<Thrown>) -> bool {
        let Leaving { to, ref bytes, ref text, .. } = *leaving;
        let begin = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        self.passed.push(Passed { from, to, begin, end: self.bytes.len() });
        if !self.is_active {
            return true;
        }
        let Habits { repeats, holds, held_for, changes, strays, forges } = self.habits;
        if self.chance.permille(repeats) {
            let again = self.recall();
            thrown.extend(again);
        }
        if self.chance.permille(forges) {
            let datagram = self.forge(bytes, text.as_deref());
            let from = if self.chance.coin() { from } else { self.anybody() };
            thrown.push(Thrown { from, to, delay: Micros(0), datagram });
        }
        if self.chance.permille(strays) {
            let (from, to) = match self.chance.below(3) {
                0 => (to, from),
                1 => (from, from),
                _ => (from, self.anybody()),
            };
            thrown.push(Thrown { from, to, delay: Micros(0), datagram: bytes.clone() });
        }
        if self.chance.permille(changes) {
            let datagram = self.change(bytes);
            thrown.push(Thrown { from, to, delay: Micros(0), datagram });
            return self.chance.coin();
        }
        if self.chance.permille(holds) {
            if self.chance.permille(800) {
                let delay = Micros(self.chance.below(held_for.0));
                thrown.push(Thrown { from, to, delay, datagram: bytes.clone() });
            }
            return false;
        }
        true
    }

    /// Replays one of a sender's last datagrams to each of its receivers.
    pub fn haunt(&mut self, from: Address) -> Vec<Thrown> {
        let mut thrown: Vec<Thrown> = Vec::new();
        for place in 0..self.everybody.len() {
            let to = self.everybody[place];
            let is_one = |passed: &&Passed| passed.from == from && passed.to == to;
            let back = self.chance.place(8);
            let late = self.passed.iter().rev().take(RECENT).filter(is_one).nth(back).copied();
            thrown.extend(late.map(|passed| self.again(passed, to)));
        }
        thrown
    }

    /// Picks a recorded datagram, recent or of any age.
    fn recall(&mut self) -> Option<Thrown> {
        let all = self.passed.len();
        let span = self.chance.pick(&[20, 1000, all, all]).min(all);
        let passed = *self.passed.get(all - 1 - self.chance.place(span))?;
        let to = if self.chance.permille(900) { passed.to } else { self.anybody() };
        Some(self.again(passed, to))
    }

    fn again(&self, passed: Passed, to: Address) -> Thrown {
        let datagram = self.bytes[passed.begin..passed.end].into();
        Thrown { from: passed.from, to, delay: Micros(0), datagram }
    }

    fn anybody(&mut self) -> Address {
        self.chance.pick(&self.everybody)
    }

    /// Truncates a datagram, flips its bits or changes its kind.
    fn change(&mut self, bytes: &[u8]) -> Box<[u8]> {
        let mut bytes = bytes.to_vec();
        match self.chance.below(4) {
            0 => bytes.truncate(self.chance.place(bytes.len())),
            1 => bytes[0] = self.chance.between(0, 6) as u8,
            _ => {
                let place = self.chance.place(bytes.len());
                bytes[place] ^= 1 << self.chance.below(8);
            }
        }
        bytes.into()
    }

    /// Forges a datagram: a real header with a random body, or the plaintext without an envelope.
    fn forge(&mut self, bytes: &[u8], text: Option<&[u8]>) -> Box<[u8]> {
        if let Some(text) = text
            && self.chance.coin()
        {
            return text.into();
        }
        let mut bytes = bytes.to_vec();
        let kept = self.chance.pick(&[0, 1, 16, 34]).min(bytes.len());
        bytes.iter_mut().skip(kept).for_each(|byte| *byte = self.chance.number() as u8);
        // An unused counter passes the replay window.
        if kept == 16 {
            bytes[3] = bytes[3].wrapping_add(1);
        }
        bytes.into()
    }
}

const ADVERSARY: u64 = 0x6164_7665;
/// How many recent datagrams it searches for those of one sender.
const RECENT: usize = 2000;
