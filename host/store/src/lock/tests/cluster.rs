//! A cluster of one store, and the way to it.

use std::time::Duration;

use coracle::{
    Condition, Counters, EntryId, Epoch, Incarnation, Index, Limits, MemberId, Moment, NodeId,
    RoleName, StateMachine, Status, Term, Time, Upgrade,
};
use coracle_machines::Number;
use coracle_machines::store::{Answer, Capacity, Command, Query, Response};
use serde::Serialize;

use super::super::keys::{LOCKS, MARKER};
use super::super::{Ask, Contender, Question, Reply, Trouble};
use crate::Store;
use crate::machine::Key;

pub struct Cluster {
    store: Store,
    epoch: Epoch,
    formed: Duration,
    index: u64,
    /// The true time.
    pub now: Duration,
    /// The duration of a request.
    pub delay: Duration,
    /// The rate of its nodes' clocks.
    pub rate: f64,
    /// The offset of their wall clocks from `now`.
    pub date: Duration,
}

/// The fate of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Answered,
    QuestionLost,
    AnswerLost,
    /// It arrives when its client has given it up.
    Late,
}

impl Cluster {
    pub fn new(capacity: Capacity) -> Self {
        let mut cluster = Self {
            store: Store::new(Number::ZERO, capacity),
            epoch: Epoch(7),
            formed: Duration::from_secs(1000),
            index: 0,
            now: Duration::from_secs(1000),
            delay: Duration::from_millis(1),
            rate: 1.0,
            date: Duration::ZERO,
        };
        cluster.limit(capacity);
        cluster
    }

    /// Time passes, and the leader ends what is over.
    pub fn pass(&mut self, span: Duration) {
        self.now += span;
        let now = self.time();
        let errand = self.store.errand(now).map(|errand| encoded(&errand));
        if let Some(errand) = errand {
            self.apply(&errand);
        }
    }

    /// All nodes have lost everything, or one has kept the keys.
    pub fn form_anew(&mut self, keeps_keys: bool) {
        self.epoch = Epoch(self.epoch.0 + 1);
        self.formed = self.now;
        if keeps_keys {
            self.store.lead(self.time());
        } else {
            self.store = Store::new(Number::ZERO, self.store.capacity());
            self.index = 0;
            self.limit(self.store.capacity());
        }
    }

    /// Other clients write this many entries, or a recovery skips them.
    pub const fn skip(&mut self, entries: u64) {
        self.index += entries;
    }

    fn limit(&mut self, capacity: Capacity) {
        self.apply(&encoded(&Command::Limit(capacity)));
    }

    pub fn set(&mut self, key: &str) {
        self.apply(&encoded(&Command::Set { key: key.as_bytes(), value: b"" }));
    }

    pub fn delete(&mut self, key: &str) {
        self.apply(&encoded(&Command::Delete { key: key.as_bytes() }));
    }

    /// The total number of queue entries.
    pub fn places(&self) -> usize {
        let query = Query::List { prefix: Key::new(LOCKS).unwrap(), after: None };
        let Answer::Keys { keys, .. } = self.store.query(&query) else { panic!("not a list") };
        keys.len()
    }

    pub fn marker(&self) -> Option<Vec<u8>> {
        let Answer::Value(value) = self.store.query(&Query::Get(Key::new(MARKER).unwrap())) else {
            panic!("not a value")
        };
        value.map(<[u8]>::to_vec)
    }

    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// A node's encoded answer.
    pub fn answer(&mut self, ask: &Ask) -> Told {
        match ask {
            Ask::Command(command) => {
                let (index, response) = self.apply(command);
                Told::Applied(index, response)
            }
            Ask::Query(query) => {
                let now = self.time();
                if Store::is_renewal(query) && !self.store.renew(query, now) {
                    return Told::Nothing;
                }
                Told::Answered(self.epoch, encoded(&self.store.query(query)))
            }
            Ask::Status => Told::Status(self.status(), self.date + self.now),
        }
    }

    /// Another node leads, and has heard of no lease before.
    pub fn change_leader(&mut self) {
        self.store.lead(self.time());
    }

    fn apply(&mut self, command: &[u8]) -> (u64, Response) {
        self.index += 1;
        let (index, time) = (Index(self.index), self.time());
        self.store.advance(Moment { index, time, level: 2 });
        (self.index, self.store.apply(postcard::from_bytes(command).unwrap()))
    }

    fn time(&self) -> Time {
        Time(u64::try_from(self.now.mul_f64(self.rate).as_millis()).unwrap())
    }

    fn status(&self) -> Status {
        let entry = EntryId { term: Term(1), index: Index(self.index) };
        let mut upgrade = Upgrade::default();
        upgrade.epoch_milliseconds = {
            let age = (self.now - self.formed).mul_f64(self.rate);
            u64::try_from(age.as_millis()).unwrap()
        };
        Status {
            member: MemberId { id: NodeId(1), incarnation: Incarnation(1) },
            epoch: self.epoch,
            role: RoleName::Leader,
            condition: Condition::Ready,
            term: entry.term,
            leader: Some(NodeId(1)),
            commit: entry.index,
            applied: entry.index,
            base: entry,
            last: entry,
            durable: entry.index,
            log_bytes: 0,
            log_capacity: 0,
            limits: Limits::default(),
            members: 1,
            expected: 1,
            answered: 0,
            counters: Counters::default(),
            upgrade: Some(upgrade),
            ..Status::default()
        }
    }
}

/// A reply that owns its bytes.
#[allow(clippy::large_enum_variant, reason = "there are few")]
pub enum Told {
    Applied(u64, Response),
    Answered(Epoch, Vec<u8>),
    Status(Status, Duration),
    Nothing,
}

impl Told {
    pub fn reply(&self) -> Result<Reply<'_>, Trouble> {
        match self {
            Self::Applied(index, response) => Ok(Reply::Applied(*index, *response)),
            Self::Answered(epoch, answer) => {
                Ok(Reply::Answered(*epoch, postcard::from_bytes(answer).unwrap()))
            }
            Self::Status(status, date) => Ok(Reply::Status(*status, *date)),
            Self::Nothing => Err(Trouble::Unanswered),
        }
    }
}

/// Carries one question to its end.
pub fn carry(cluster: &mut Cluster, contender: &mut Contender, question: &Question, fate: Fate) {
    let sent = cluster.now;
    let told = match fate {
        Fate::Answered | Fate::AnswerLost => {
            cluster.pass(cluster.delay / 2);
            cluster.answer(&question.ask)
        }
        Fate::QuestionLost | Fate::Late => Told::Nothing,
    };
    if fate == Fate::Answered {
        cluster.pass(cluster.delay - cluster.delay / 2);
        return contender.take(told.reply(), sent, cluster.now);
    }
    cluster.pass(question.longest);
    contender.take(Err(Trouble::Unanswered), sent, cluster.now);
    if fate == Fate::Late {
        cluster.answer(&question.ask);
    }
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).unwrap()
}
