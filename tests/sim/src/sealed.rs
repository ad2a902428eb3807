//! Runs with sealed datagrams. As in a real host, each process has an envelope between its core and
//! the network, where an adversary without a key may interfere.
//!
//! A process is one start of a program. This module tracks all processes and what each has sealed.

mod adversary;
mod ledger;
mod process;
mod wishes;

pub use adversary::{Adversary, Thrown};
pub use ledger::Ledger;
pub use process::{Leaving, Process, ProcessName};
pub use wishes::Wishes;

use std::collections::BTreeMap;

use coracle::{Destination, Key, Opened, Refused, Ticks};

use crate::chance::{Chance, mix_bytes};
use crate::invariants::Violation;
use crate::network::Address;
use crate::plan::Plan;

/// All processes of a run, and the adversary between them.
#[derive(Debug)]
pub struct Sealed {
    processes: BTreeMap<Address, Process>,
    ledger: Ledger,
    /// Draws salts: no two processes have the same.
    salts: Chance,
    member: Key,
    /// Replays and modifies traffic.
    pub adversary: Adversary,
    /// The operator's admin requests.
    pub wishes: Wishes,
}

/// The result of opening a datagram.
#[derive(Debug, Default)]
pub struct Opening {
    /// The plaintext for the core.
    pub text: Option<Box<[u8]>>,
    /// A reply to the sender.
    pub answer: Option<Leaving>,
    /// A datagram that was waiting for the handshake with the sender.
    pub released: Option<Leaving>,
    /// Why it was dropped.
    pub refused: Option<Refused>,
}

impl Sealed {
    /// Creates the state if the run is sealed. Clients run from the start.
    #[must_use]
    pub fn new(plan: &Plan) -> Option<Box<Self>> {
        if !plan.is_sealed {
            return None;
        }
        let mut salts = Chance::new(plan.seed, SALTS);
        let member = Key::Member(std::array::from_fn(|_| salts.number() as u8));
        let mut sealed = Self {
            processes: BTreeMap::new(),
            ledger: Ledger::default(),
            salts,
            member,
            adversary: Adversary::new(plan),
            wishes: Wishes::new(plan),
        };
        let beat = Ticks(plan.timing.heartbeat.0 * plan.tick.0);
        for place in 0..plan.clients.count {
            let is_operator = sealed.salts.coin();
            let key = if is_operator { member.operator() } else { member.client() };
            sealed.start(Address::Client(place), key.unwrap_or(member), plan, beat);
        }
        let operator = member.operator().unwrap_or(member);
        sealed.start(sealed.wishes.from, operator, plan, beat);
        Some(Box::new(sealed))
    }

    /// Starts a new process for a node.
    pub fn start_node(&mut self, node: usize, heartbeat: Ticks, plan: &Plan) {
        // Clients do not know the cluster's heartbeat, and assume the default.
        let beat = heartbeat.max(plan.timing.heartbeat);
        self.start(Address::Node(node), self.member, plan, beat);
    }

    fn start(&mut self, at: Address, key: Key, plan: &Plan, beat: Ticks) {
        let start = self.processes.get(&at).map_or(0, |before| before.name.start + 1);
        let salt = std::array::from_fn(|_| self.salts.number() as u8);
        let process = Process::new(ProcessName { at, start }, key, salt, &plan.ids, beat);
        self.processes.insert(at, process);
    }

    /// Returns the datagrams that a process emits in order to send `text`.
    pub fn send(&mut self, from: Address, to: Address, text: &[u8], now: Ticks) -> Vec<Leaving> {
        let Some(process) = self.processes.get_mut(&from) else { return Vec::new() };
        let leaving = process.send(to, text, now);
        leaving.iter().for_each(|leaving| self.ledger.note(process.name, leaving));
        leaving
    }

    /// Opens a datagram that a process has received.
    ///
    /// # Errors
    /// Invariant 18: the process accepts a datagram that it must refuse.
    pub fn open(
        &mut self,
        at: Address,
        from: Address,
        mut datagram: Box<[u8]>,
        now: Ticks,
    ) -> Result<Opening, Violation> {
        let Some(process) = self.processes.get_mut(&at) else { return Ok(Opening::default()) };
        let seen = mix_bytes(0, &datagram);
        let opened = match process.open(from, &mut datagram, now) {
            Ok(opened) => opened,
            Err(refused) => return Ok(Opening { refused: Some(refused), ..Opening::default() }),
        };
        let is_greeted = matches!(opened, Opened::Answer { met: None, .. });
        let sender = self.ledger.take(process.name, seen, is_greeted)?;
        let mut opening = Opening::default();
        let met: Option<Destination<Address>> = match opened {
            Opened::Datagram(text) => {
                opening.text = datagram.get(text).map(Into::into);
                None
            }
            Opened::Answer { length, met } => {
                let bytes = datagram.get(..length).unwrap_or_default().into();
                let answer = Leaving { to: from, receiver: Some(sender), bytes, text: None };
                self.ledger.note(process.name, &answer);
                opening.answer = Some(answer);
                met
            }
            Opened::Met(met) => Some(met),
        };
        if let Some(met) = met {
            opening.released = process.meet(met, sender);
            opening.released.iter().for_each(|it| self.ledger.note(process.name, it));
        }
        Ok(opening)
    }
}

const SALTS: u64 = 0x7361_6c74;
