//! Simulated clients. Each drives the core's real client with random operations.

mod keeping;
#[cfg(feature = "alloc")]
mod lanes;

use coracle::{
    Checksum, Client as CoreClient, ClientEvent, ClientOptions, Fate, Outcome, Refusal, Server,
    StartError, Ticks,
};
use rand_core::SeedableRng as _;
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::chance::{Chance, mix};
use crate::excuses;
use crate::history::{History, Wish};
use crate::invariants::{Chronicle, Endings, Verdict, ensure};
use crate::machine::{Change, OperationId, WRITE_STEP, encode_command};
use crate::network::{Address, NODES};
use crate::plan::{ClientPlan, Plan, Spans};
use crate::queue::Micros;

/// Records of all operations, shared by all clients.
#[derive(Clone, Debug, Default)]
pub struct Records {
    /// Calls and answers.
    pub history: History,
    /// Operations reported as having had no effect.
    pub denied: Vec<OperationId>,
    /// Number of writes requested, which makes each written value unique.
    writes: u64,
    /// Expiring values and cluster time.
    pub endings: Endings,
    /// Client statistics.
    pub counts: ClientCounts,
    /// The wide sessions and their tickets.
    #[cfg(feature = "alloc")]
    pub teams: lanes::Teams,
}

/// Client statistics.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientCounts {
    /// Operations started.
    pub begun: u64,
    /// Commands that were answered.
    pub applied: u64,
    /// Reads that were answered.
    pub answered: u64,
    /// Operations abandoned.
    pub given_up: u64,
    /// Abandoned commands that were retried.
    pub retried: u64,
    /// Sessions that expired.
    pub expired: u64,
    /// Operations of sessions whose epoch has ended.
    pub worlds_ended: u64,
    /// Commands that were too large.
    pub too_large: u64,
    /// Operations refused for other reasons.
    pub refused: u64,
}

impl Records {
    /// Draws an operation.
    pub fn draw(&mut self, plan: &ClientPlan, chance: &mut Chance) -> (u8, Wish) {
        let key = chance.below(plan.keys) as u8;
        if let Some(spans) = plan.spans.filter(|_| chance.permille(400)) {
            return (key, Wish::Change(self.draw_new(key, spans, chance)));
        }
        let wish = match chance.below(100) {
            0..45 => Wish::Change(Change::Increment),
            45..65 => {
                self.writes += 1;
                Wish::Change(Change::Write(self.writes * WRITE_STEP))
            }
            _ => Wish::Read,
        };
        (key, wish)
    }

    /// Draws a change of level 2.
    fn draw_new(&mut self, key: u8, spans: Spans, chance: &mut Chance) -> Change {
        self.writes += 1;
        let value = self.writes * WRITE_STEP;
        let span = chance.between(spans.least, spans.most);
        match chance.below(3) {
            0 => Change::WriteIf { expected: self.history.latest(key), value },
            1 => Change::WriteFor { value, span },
            _ => Change::WriteKept { value, span },
        }
    }

    /// Records the start of an operation.
    pub fn call(&mut self, key: u8, wish: Wish) -> OperationId {
        self.counts.begun += 1;
        self.history.call(key, wish)
    }

    /// Records that an operation has had no effect and never will.
    pub fn deny(&mut self, operation: OperationId) {
        self.denied.push(operation);
    }
}

/// One client.
#[derive(Debug)]
pub struct Client {
    core: CoreClient<Address, Checksum, Xoshiro256PlusPlus, { NODES + 1 }, 2048>,
    chance: Chance,
    /// The time of its last tick.
    told: Micros,
    /// The operation in flight.
    under_way: Option<OperationId>,
    /// When it abandons that operation or starts the next.
    decides_at: Micros,
    /// The value that it keeps alive.
    kept: Option<keeping::Kept>,
    /// Its part in a wide session.
    #[cfg(feature = "alloc")]
    seat: Option<lanes::Seat>,
}

/// The output of a client's step.
#[derive(Debug, Default)]
pub struct Wants {
    /// Datagrams to send.
    pub datagrams: Vec<(Address, Box<[u8]>)>,
    /// When to wake it, at the latest.
    pub wake_at: Option<Micros>,
}

impl Client {
    /// Creates a client that knows the servers' addresses, but not always their ids.
    ///
    /// # Panics
    /// If the plan gives invalid client options.
    #[must_use]
    pub fn new(plan: &Plan, place: usize) -> Self {
        let mut chance = Chance::new(plan.seed, 0x636c_0000 + place as u64);
        let options = ClientOptions {
            cluster: plan.cluster,
            retry_min: Ticks(plan.clients.patience.0.max(1)),
            retry_max: Ticks(plan.pace().times(2).0.max(plan.clients.patience.0)),
            datagram: plan.datagrams.iter().copied().min().unwrap_or(1200),
        };
        let server =
            |(place, id)| Server { address: Address::Node(place), id: chance.coin().then_some(id) };
        let mut servers: Vec<_> = plan.ids.iter().copied().enumerate().map(server).collect();
        if plan.has_leftover {
            servers.insert(chance.place(servers.len()), Server { address: LEFTOVER, id: None });
        }
        let random = Xoshiro256PlusPlus::seed_from_u64(mix(plan.seed, 0x6372_0000 + place as u64));
        let core = CoreClient::new(options, &servers, random, Checksum).expect("sound options");
        let decides_at = Micros(chance.below(plan.clients.think.0 + 1));
        Self {
            core,
            chance,
            told: Micros(0),
            under_way: None,
            decides_at,
            kept: None,
            #[cfg(feature = "alloc")]
            seat: lanes::Seat::new(plan, place),
        }
    }

    /// Whether it waits for an answer.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        #[cfg(feature = "alloc")]
        if self.seat.is_some_and(lanes::Seat::is_opening) {
            return true;
        }
        self.under_way.is_some() || self.kept.is_some_and(|kept| kept.asked.is_some())
    }

    /// The time of its first wakeup.
    #[must_use]
    pub const fn begins_at(&self) -> Micros {
        self.decides_at
    }

    /// Handles a datagram.
    pub fn receive(&mut self, from: Address, datagram: &[u8]) {
        // The client counts dropped datagrams itself.
        let _dropped = self.core.step(from, datagram);
    }

    /// Advances the client to `now` and does any work that is due.
    ///
    /// # Errors
    /// If it receives an impossible answer.
    pub fn step(
        &mut self,
        now: Micros,
        plan: &ClientPlan,
        may_begin: bool,
        records: &mut Records,
        chronicle: &Chronicle,
    ) -> Result<Wants, crate::invariants::Violation> {
        self.core.tick(Ticks(now.since(self.told).0));
        self.told = now;
        let mut wants = Wants::default();
        // At most one new operation follows one that completes.
        for _ in 0..4 {
            if self.decide(now, plan, may_begin, records) {
                self.begin(now, plan, records, &mut wants);
            }
            if !self.poll(now, plan, records, chronicle, &mut wants)? {
                break;
            }
        }
        let retry = self.core.next_timeout().map(|ticks| now.plus(Micros(ticks.0)));
        let idle = may_begin || self.under_way.is_some();
        let decision = (idle && self.decides_at > now).then_some(self.decides_at);
        wants.wake_at = match (retry, decision) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        };
        Ok(wants)
    }

    /// Abandons an operation if that is due. Returns whether to start one.
    fn decide(
        &mut self,
        now: Micros,
        plan: &ClientPlan,
        may_begin: bool,
        records: &mut Records,
    ) -> bool {
        if now < self.decides_at {
            return false;
        }
        if let Some(operation) = self.under_way {
            self.give_up(now, plan, operation, records);
        } else if may_begin && records.counts.begun < plan.operations {
            return true;
        } else {
            self.decides_at = NEVER;
        }
        false
    }

    #[cfg_attr(not(feature = "alloc"), expect(unused_variables, reason = "there are no teams"))]
    fn begin(&mut self, now: Micros, plan: &ClientPlan, records: &mut Records, wants: &mut Wants) {
        if self.renew(now) {
            return;
        }
        #[cfg(feature = "alloc")]
        if self.serve_team(records, wants) {
            return;
        }
        let (key, wish) = records.draw(plan, &mut self.chance);
        let operation = records.call(key, wish);
        records.endings.ask(operation, now);
        let started = match wish {
            Wish::Read => self.core.query(&[key]),
            Wish::Change(change) => {
                let padding = vec![0x55; self.chance.below(plan.padding + 1) as usize];
                #[cfg(feature = "alloc")]
                self.take_lane(&mut records.teams);
                self.core.command(&encode_command(operation, key, change, &padding))
            }
        };
        match started {
            Ok(()) => {
                self.under_way = Some(operation);
                let gives_up = self.chance.permille(plan.quitting);
                let patience = plan.patience.times(self.chance.below(8));
                self.decides_at = if gives_up { now.plus(patience) } else { NEVER };
            }
            Err(error) => {
                records.counts.too_large += u64::from(matches!(error, StartError::TooLarge { .. }));
                records.deny(operation);
                #[cfg(feature = "alloc")]
                self.end_teamwork(None, &mut records.teams);
                self.think(now, plan);
            }
        }
    }

    /// Abandons an operation. Half of the abandoned commands are retried at once.
    fn give_up(
        &mut self,
        now: Micros,
        plan: &ClientPlan,
        operation: OperationId,
        records: &mut Records,
    ) {
        records.counts.given_up += 1;
        let fate = self.core.cancel();
        if fate == Fate::Unknown && self.chance.coin() && self.core.retry().is_ok() {
            records.counts.retried += 1;
            self.decides_at = NEVER;
            return;
        }
        if fate == Fate::NothingHappened {
            records.deny(operation);
        }
        #[cfg(feature = "alloc")]
        self.end_teamwork(Some(operation), &mut records.teams);
        self.under_way = None;
        self.think(now, plan);
    }

    fn think(&mut self, now: Micros, plan: &ClientPlan) {
        self.decides_at = now.plus(Micros(1 + self.chance.below(plan.think.0 + 1)));
    }

    /// Polls until idle. Returns whether an operation completed.
    fn poll(
        &mut self,
        now: Micros,
        plan: &ClientPlan,
        records: &mut Records,
        chronicle: &Chronicle,
        wants: &mut Wants,
    ) -> Result<bool, crate::invariants::Violation> {
        let mut buffer = [0; 2048];
        let mut has_ended = false;
        for _ in 0..MAX_POLLS {
            match self.core.poll(&mut buffer) {
                None => return Ok(has_ended),
                Some(ClientEvent::Send { to, datagram }) => {
                    wants.datagrams.push((to, datagram.into()));
                }
                Some(ClientEvent::Finished { from, outcome, .. }) => {
                    has_ended = true;
                    self.think(now, plan);
                    #[cfg(feature = "alloc")]
                    self.tell_team(&outcome, &mut records.teams);
                    if let Some(operation) = self.under_way.take() {
                        end(operation, &outcome, records, chronicle)?;
                        let asked = *records.history.operation(operation);
                        if let (Outcome::Applied { .. }, Wish::Change(change)) =
                            (&outcome, asked.wish)
                        {
                            self.keep(asked.key, change, plan);
                        }
                    } else if let Some(pause) = self.end_renewal(from, &outcome, records)? {
                        self.decides_at = now.plus(pause);
                    }
                    #[cfg(feature = "alloc")]
                    self.end_teamwork(None, &mut records.teams);
                }
            }
        }
        ensure(13, false, || "a client is polled without end".to_owned())?;
        Ok(has_ended)
    }
}

/// Checks and records the outcome of an operation.
fn end(
    operation: OperationId,
    outcome: &Outcome<'_>,
    records: &mut Records,
    chronicle: &Chronicle,
) -> Verdict {
    match outcome {
        Outcome::Applied { entry, response } => {
            records.counts.applied += 1;
            let value = number(response)?;
            records.history.answer(operation, value);
            let wish = records.history.operation(operation).wish;
            if let Wish::Change(Change::WriteIf { value: wanted, .. }) = wish {
                records.endings.decide(value == wanted);
            }
            chronicle.told(operation, *entry, value)
        }
        Outcome::Answered { answer, .. } => {
            records.counts.answered += 1;
            records.history.answer(operation, number(answer)?);
            Ok(())
        }
        Outcome::Refused { refusal, fate } => {
            match refusal {
                Refusal::TooLarge(_) => records.counts.too_large += 1,
                Refusal::Malformed | Refusal::AnswerLongerThanRequest(_) => {
                    records.counts.refused += 1;
                }
            }
            let wish = records.history.operation(operation).wish;
            let may_come = matches!(wish, Wish::Change(change) if change.is_new());
            if *fate == Fate::NothingHappened && !excuses::REFUSED_LEVEL.covers(may_come) {
                records.deny(operation);
            }
            Ok(())
        }
        Outcome::SessionExpired => {
            records.counts.expired += 1;
            Ok(())
        }
        Outcome::EpochEnded => {
            records.counts.worlds_ended += 1;
            ensure(11, chronicle.worlds() > 1, || {
                "a client was told that its world has ended, and there is no other".to_owned()
            })
        }
        Outcome::Status(_)
        | Outcome::Peers { .. }
        | Outcome::Admin(_)
        | Outcome::AnswerTooLong { .. } => {
            ensure(11, false, || format!("an operation ended with {outcome:?}"))
        }
    }
}

/// Decodes a response or an answer.
fn number(bytes: &[u8]) -> Result<u64, crate::invariants::Violation> {
    postcard::from_bytes(bytes).map_err(|_| crate::invariants::Violation {
        invariant: 15,
        seen: format!("{bytes:?} is no number"),
    })
}

const NEVER: Micros = Micros(u64::MAX);

/// A client yields at most one datagram and one outcome at a time.
const MAX_POLLS: usize = 8;

/// The leftover's address. No member sends to it, and no partition cuts it off from clients.
pub const LEFTOVER: Address = Address::Client(usize::MAX);
