//! Renews a place in line, and advances it until it holds the lock.

use std::time::Duration;

use coracle::{Epoch, Status};
use coracle_machines::Refusal;
use coracle_machines::store::{
    Answer, Command, Condition, Expected, LeaseId, Life, List, Listed, Operation, Piece, Query,
    Response, Value,
};

use super::contender::{DEFAULT_HOLD, Held, LockStatus, LossReason, RENEWALS, RETRY_DELAY};
use super::keys::{MARKER, Marker};
use super::question::{Ask, Reply};
use crate::encoding::{encode, without_drift};
use crate::machine::Key;
use crate::numbers::DISTANT;

/// A place in line, kept by its lease.
///
/// The place is lost if answers come from more than one epoch.
#[derive(Debug)]
pub(super) struct InLine {
    key: Vec<u8>,
    /// The version of its key, which orders the queue.
    version: u64,
    lease: LeaseId,
    span: Duration,
    epoch: Option<Epoch>,
    /// When the last successful renewal was sent.
    renewed: Option<Duration>,
    renew_at: Duration,
    /// How much later than that a waiter with a watch may renew.
    slack: Duration,
    /// Whether it will be told when the place ahead is gone.
    is_watched: bool,
    /// Whether the place ahead was there when last read, and nothing has suggested otherwise since.
    is_settled: bool,
    goal: Goal,
    /// The earliest time for the goal's next request.
    ask_at: Duration,
    /// The number of places ahead when the queue was read.
    ahead: Option<usize>,
    /// It is first, but the lock stays closed until then.
    closed_until: Duration,
    /// Whether all locks of earlier epochs have expired. The marker proves that for spans up to
    /// `DEFAULT_HOLD`.
    is_epoch_old: bool,
    /// Why the store refused the marker.
    refused: Option<Refusal>,
}

/// The next step towards the lock.
#[derive(Debug)]
enum Goal {
    /// Find the places ahead.
    Count(Count),
    /// Wait until the place just ahead, with this key and version, is gone.
    Follow(Vec<u8>, u64),
    /// It is first: read the marker to see whether the lock is open.
    Enter,
    /// The lock is closed under this marker and version: find out the epoch's age.
    Open(Marker, u64),
    /// Write this marker, replacing that version.
    Mark(Marker, u64),
    /// It holds the lock, with this token.
    Hold(u64),
}

/// The part of the queue that has been read. A server counts it all at once, and a board lists it.
#[derive(Debug, Default)]
struct Count {
    /// The last key of the previous page.
    after: Option<Key>,
    /// Whether the place itself was found.
    is_found: bool,
    ahead: usize,
    /// The nearest place ahead.
    before: Option<(Vec<u8>, u64)>,
}

/// The subject of a place's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    Renewal,
    Goal,
}

impl InLine {
    pub(super) fn new(
        key: Vec<u8>,
        version: u64,
        lease: LeaseId,
        span: Duration,
        now: Duration,
    ) -> Self {
        Self {
            key,
            version,
            lease,
            span,
            epoch: None,
            renewed: None,
            renew_at: now,
            slack: Duration::ZERO,
            is_watched: false,
            is_settled: false,
            goal: Goal::Count(Count::default()),
            ask_at: now,
            ahead: None,
            closed_until: now,
            is_epoch_old: span <= DEFAULT_HOLD,
            refused: None,
        }
    }

    pub(super) fn into_key(self) -> Vec<u8> {
        self.key
    }

    /// Its key and version.
    pub(super) fn place(&self) -> (&[u8], u64) {
        (&self.key, self.version)
    }

    pub(super) const fn holds(&self) -> bool {
        matches!(self.goal, Goal::Hold(_))
    }

    /// The key and version of the place just ahead.
    pub(super) fn before(&self) -> Option<(&[u8], u64)> {
        if let Goal::Follow(key, version) = &self.goal { Some((key, *version)) } else { None }
    }

    /// Checks at once whether the place ahead is gone.
    pub(super) const fn look(&mut self) {
        if let Goal::Follow(..) = &self.goal {
            (self.ask_at, self.is_settled) = (Duration::ZERO, false);
        }
    }

    pub(super) const fn set_watched(&mut self, is_watched: bool) {
        self.is_watched = is_watched;
    }

    pub(super) fn stand(&self, now: Duration) -> LockStatus {
        if let (Goal::Hold(token), Some(since)) = (&self.goal, self.renewed) {
            let held = Held { token: *token, since, until: self.until(since) };
            return if now < held.until {
                LockStatus::Held(held)
            } else {
                LockStatus::Lost(LossReason::Silence)
            };
        }
        match (self.refused, self.ahead) {
            (Some(refusal), _) => LockStatus::Refused(refusal),
            (None, _) if now < self.closed_until => {
                LockStatus::Closed { longest: self.closed_until.saturating_sub(now) }
            }
            (None, None | Some(0)) => LockStatus::Coming,
            (None, Some(ahead)) => LockStatus::Waiting { ahead },
        }
    }

    fn until(&self, since: Duration) -> Duration {
        since.saturating_add(without_drift(self.span))
    }

    /// The next request, or else the time to wait. Renewals take priority.
    pub(super) fn question(&self, line: &[u8], now: Duration) -> Result<(Topic, Ask), Duration> {
        let slack = if self.is_watched && !self.holds() { self.slack } else { Duration::ZERO };
        let renew_at = self.renew_at.saturating_add(slack);
        if renew_at <= now {
            return Ok((Topic::Renewal, Ask::Query(Query::Renew(self.lease))));
        }
        let ask_at = if self.is_watched && self.is_settled { Duration::MAX } else { self.ask_at };
        let pause = ask_at.min(renew_at).saturating_sub(now);
        let read = |key: &[u8]| Query::Read { key: query_key(key), offset: 0, version: 0 };
        let ask = match &self.goal {
            Goal::Hold(_) => return Err(renew_at.saturating_sub(now)),
            _ if !pause.is_zero() => return Err(pause),
            Goal::Count(count) => {
                let (prefix, after) = (query_key(line), count.after.clone());
                Ask::Query(Query::Place { prefix, after, version: self.version })
            }
            Goal::Follow(key, _) => Ask::Query(read(key)),
            Goal::Enter => Ask::Query(read(MARKER)),
            Goal::Open(..) => Ask::Status,
            Goal::Mark(marker, version) => Ask::Command(mark(*marker, *version)),
        };
        Ok((Topic::Goal, ask))
    }

    /// Handles a reply.
    ///
    /// # Errors
    /// If the place is gone.
    pub(super) fn take(
        &mut self,
        topic: Topic,
        reply: Reply<'_>,
        sent: Duration,
        now: Duration,
    ) -> Result<(), LossReason> {
        match (topic, reply) {
            (_, Reply::Answered(epoch, answer)) => {
                if *self.epoch.get_or_insert(epoch) != epoch {
                    return Err(LossReason::FormedAnew);
                }
                match topic {
                    Topic::Renewal => self.on_renewal(&answer, sent),
                    Topic::Goal => self.on_answer(&answer, now),
                }
            }
            (Topic::Goal, Reply::Status(status, date)) => {
                self.on_status(&status, date, now);
                Ok(())
            }
            (Topic::Goal, Reply::Applied(_, response)) => {
                // If another contender was faster, the lock is open all the same.
                self.goal = Goal::Enter;
                self.refused = None;
                if let Response::Refused(refusal) = response {
                    self.refused = Some(refusal);
                    self.ask_at = now.saturating_add(REFUSED);
                }
                Ok(())
            }
            (Topic::Renewal, Reply::Status(..) | Reply::Applied(..)) => Ok(()),
        }
    }

    /// Handles an unanswered request.
    pub(super) fn on_failure(&mut self, topic: Topic, now: Duration) {
        let again = now.saturating_add(RETRY_DELAY);
        match topic {
            Topic::Renewal => (self.renew_at, self.slack) = (again, Duration::ZERO),
            Topic::Goal => {
                self.ask_at = again;
                // The marker may have been replaced.
                if let Goal::Mark(..) = self.goal {
                    self.goal = Goal::Enter;
                }
            }
        }
    }

    fn on_renewal(&mut self, answer: &Answer<'_>, sent: Duration) -> Result<(), LossReason> {
        match answer {
            Answer::Lease(Some(_)) => {
                self.renewed = Some(sent);
                self.renew_at = sent.saturating_add(self.span / RENEWALS);
                self.slack = (self.span / WAITING_RENEWALS).saturating_sub(self.span / RENEWALS);
                Ok(())
            }
            _ => Err(LossReason::Ended),
        }
    }

    fn on_answer(&mut self, answer: &Answer<'_>, now: Duration) -> Result<(), LossReason> {
        match (&mut self.goal, answer) {
            (Goal::Count(count), Answer::Keys { is_last, keys, .. }) => {
                count.add(keys, &self.key, self.version);
                if *is_last || keys.is_empty() {
                    return self.decide(now);
                }
            }
            (Goal::Count(count), Answer::Place { ahead, before, at }) => {
                count.is_found = at.is_some_and(|at| at.key == self.key);
                count.ahead = usize::try_from(*ahead).unwrap_or(usize::MAX);
                count.before = before.map(|before| (before.key.to_vec(), before.version));
                return self.decide(now);
            }
            (Goal::Follow(_, version), Answer::Piece(piece)) => {
                self.is_settled = piece.is_some_and(|piece| piece.version == *version);
                if self.is_settled {
                    let is_next = self.ahead == Some(1) && self.span <= DEFAULT_HOLD;
                    let polls = if is_next { POLLS } else { RENEWALS };
                    self.ask_at = now.saturating_add(self.span / polls);
                } else if self.ahead == Some(1) {
                    // New places join only at the end, so it is first now.
                    self.ahead = Some(0);
                    self.goal = Goal::Enter;
                } else {
                    self.goal = Goal::Count(Count::default());
                }
            }
            (Goal::Enter, Answer::Piece(piece)) => self.enter(piece.as_ref(), now),
            _ => self.ask_at = now.saturating_add(RETRY_DELAY),
        }
        Ok(())
    }

    /// Acts on the whole queue. Places ahead can only disappear between pages, so if none was
    /// found, there is none.
    fn decide(&mut self, now: Duration) -> Result<(), LossReason> {
        let Goal::Count(count) = &mut self.goal else { return Ok(()) };
        if !count.is_found {
            return Err(LossReason::Ended);
        }
        self.ahead = Some(count.ahead);
        self.ask_at = now;
        self.goal = match count.before.take() {
            Some((key, version)) => Goal::Follow(key, version),
            None => Goal::Enter,
        };
        Ok(())
    }

    fn enter(&mut self, marker: Option<&Piece<'_>>, now: Duration) {
        let version = marker.map_or(0, |piece| piece.version);
        let marker = marker.map(|piece| Marker::decode(piece.bytes)).unwrap_or_default();
        if self.epoch != Some(marker.epoch) || !self.is_epoch_old {
            self.goal = Goal::Open(marker, version);
        } else if self.version > version.saturating_add(STEP / 2) {
            // The marker's version is the stored bound on tokens: see `first_base`.
            self.goal = Goal::Mark(marker, version);
        } else if self.renewed.is_some_and(|since| now < since.saturating_add(self.span / 5 * 2)) {
            self.goal = Goal::Hold(marker.base.saturating_add(self.version));
        } else {
            // Too little of the span is left to start with.
            (self.renew_at, self.slack) = (now, Duration::ZERO);
        }
    }

    fn on_status(&mut self, status: &Status, date: Duration, now: Duration) {
        let Goal::Open(old, version) = self.goal else { return };
        let Some(epoch) = self.epoch.filter(|epoch| *epoch == status.epoch) else {
            self.ask_at = now.saturating_add(RETRY_DELAY);
            return;
        };
        let left = self.closed_for(status);
        self.is_epoch_old |= left.is_zero();
        if left.is_zero() && old.epoch == epoch {
            self.goal = Goal::Enter;
        } else if left.is_zero() {
            let base = self.first_base(old, version, date);
            self.goal = Goal::Mark(Marker { epoch, base }, version);
        } else {
            // Another contender may open it meanwhile.
            self.goal = Goal::Enter;
            self.ask_at = now.saturating_add(left);
            self.closed_until = self.ask_at;
        }
    }

    pub(super) fn opens_epoch(&self, status: &Status) -> bool {
        matches!(self.goal, Goal::Open(old, _) if old.epoch != status.epoch)
            && self.closed_for(status).is_zero()
    }

    /// How much longer a holder from an earlier epoch may rely on the lock.
    fn closed_for(&self, status: &Status) -> Duration {
        let age = status.upgrade.map_or(0, |upgrade| upgrade.epoch_milliseconds);
        // A node's clock may be 1 % fast, and an earlier holder's 1 % slow.
        let closed = self.span.max(DEFAULT_HOLD) / 100 * 102;
        closed.saturating_sub(Duration::from_millis(age))
    }

    /// The base that puts the tokens of a new epoch above the date, and above all tokens under the `old` marker.
    /// `version` is that of the marker, or zero if there is none.
    fn first_base(&self, old: Marker, version: u64, date: Duration) -> u64 {
        let stored = if version == 0 {
            0
        } else if self.version.saturating_sub(version) < DISTANT {
            old.base.saturating_add(STEP)
        } else {
            // A recovery has jumped. Tokens must not follow: they would be years ahead of the clocks, and fall
            // when the cluster next loses all its data.
            old.base.saturating_add(version).saturating_add(2 * STEP).saturating_sub(self.version)
        };
        let date = date.as_secs().saturating_mul(1 << DATE_BITS);
        date.saturating_sub(self.version).max(stored)
    }
}

impl Count {
    fn add(&mut self, page: &[Listed<'_>], key: &[u8], version: u64) {
        for listed in page {
            self.is_found |= listed.key == key && listed.version == version;
            if listed.version < version {
                self.ahead += 1;
                if self.before.as_ref().is_none_or(|(_, before)| *before < listed.version) {
                    self.before = Some((listed.key.to_vec(), listed.version));
                }
            }
        }
        self.after = page.last().map(|listed| query_key(listed.key));
    }
}

/// The command that creates a place. It succeeds once, and only while the lease exists.
pub(super) fn join(key: &[u8], who: &[u8], lease: LeaseId) -> Vec<u8> {
    let set = Operation::Set { key, value: Value::Whole(who), life: Life::Lease(lease) };
    change(Condition { key, is: Expected::Absent }, set)
}

/// The command that replaces a marker, if it is still the one that was read.
fn mark(marker: Marker, version: u64) -> Vec<u8> {
    let is = if version > 0 { Expected::Version(version) } else { Expected::Absent };
    let value = marker.encode();
    let set = Operation::Set { key: MARKER, value: Value::Whole(&value), life: Life::Forever };
    change(Condition { key: MARKER, is }, set)
}

fn change(condition: Condition<'_>, operation: Operation<'_>) -> Vec<u8> {
    let (mut first, mut second) = ([0; CHANGE_BYTES], [0; CHANGE_BYTES]);
    let conditions = List::write([condition], &mut first);
    let operations = List::write([operation], &mut second);
    // The buffers fit the longest key and description.
    let (Some(conditions), Some(operations)) = (conditions, operations) else { return Vec::new() };
    encode(&Command::Change { conditions, operations })
}

/// Converts a key for a query. Lock keys and listed keys always fit.
fn query_key(key: &[u8]) -> Key {
    Key::new(key).unwrap_or_default()
}

/// Enough for a key and a description.
const CHANGE_BYTES: usize = 512;
/// Polls per span by the next in line while it has no watch. Long spans poll less, to save traffic.
const POLLS: u32 = 20;
/// Renewals per span by a waiter with a watch. Enough of the span is left to enter at any time.
const WAITING_RENEWALS: u32 = 3;
/// The delay before retrying a refused marker.
const REFUSED: Duration = Duration::from_secs(1);
/// The date adds 2^20 to tokens per second, which is more than entries can.
pub(super) const DATE_BITS: u32 = 20;
/// The minimum growth of tokens in a new epoch that has kept the marker. The date normally adds
/// more, so this matters only with wrong clocks. Holders rewrite the marker after half as many
/// entries.
const STEP: u64 = 1 << 23;
