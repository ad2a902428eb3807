//! The client side of the lock protocol, without I/O or a clock.

use std::mem;
use std::time::Duration;

use coracle::Status;
use coracle_machines::Refusal;
use coracle_machines::store::{Command, LeaseId, MIN_LEASE, Response};

use super::in_line::{InLine, Topic, join};
use super::keys;
use super::question::{Ask, Question, Reply, Trouble};
use crate::encoding::{encode, milliseconds};

/// A state machine that queues for a lock, and reports when and for how long it holds it.
///
/// Call [`next`](Self::next) for the next action. Send one request at a time, and pass its outcome
/// to [`take`](Self::take). All times must come from one clock that keeps running during a suspend.
///
/// All requests must go through one session or be bound to one epoch, and an abandoned command must
/// not be retried. That keeps an operation from continuing in another epoch.
#[derive(Debug)]
pub struct Contender {
    /// The key prefix of this lock's places.
    line: Vec<u8>,
    who: Vec<u8>,
    /// The number of the latest place.
    number: u64,
    span: Duration,
    phase: Phase,
    /// The purpose of the outstanding request.
    asked: Option<Step>,
    /// After a failure, only renewals are sent before this time.
    pause_until: Duration,
    /// Why it has no place yet.
    refused: Option<Refusal>,
    /// Why the ordinary attempt found no room, while it retries in the reserve for locks. That
    /// needs level 3, which a cluster may not reach while a member is down, so only short spans
    /// begin with it.
    overflow: Option<Refusal>,
    is_leaving: bool,
}

/// The next action of a contender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Send this request.
    Ask(Question),
    /// Wait this long, unless it is told to leave or to look.
    Wait(Duration),
    /// The contender has finished.
    Nothing,
}

/// The status of a contender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockStatus {
    /// It has no place in line yet, or does not know its position.
    Coming,
    /// The store refused its place, or the marker that opens the lock. It will retry.
    Refused(Refusal),
    /// Others are ahead of it.
    Waiting {
        /// Their number when the queue was last read.
        ahead: usize,
    },
    /// It is first, but the cluster has formed again, and an earlier holder may still rely on the
    /// lock.
    Closed {
        /// The remaining wait.
        longest: Duration,
    },
    /// It holds the lock.
    Held(Held),
    /// It held the lock and has lost it for good.
    Lost(LossReason),
    /// It has given up its place.
    Left,
}

/// A lock that is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The fencing token, which grows from holder to holder. A resource that remembers the highest
    /// one can refuse earlier holders.
    pub token: u64,
    /// When the last successful renewal was sent.
    pub since: Duration,
    /// The end of the lock's validity.
    pub until: Duration,
}

/// Why a lock was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossReason {
    /// No renewal was answered in time.
    Silence,
    /// The cluster expired the lease.
    Ended,
    /// The cluster has formed again, and may grant the lock to others once its validity ends.
    FormedAnew,
}

/// The progress of a contender.
#[derive(Debug)]
enum Phase {
    /// It has no place.
    Begin,
    /// It has a lease, and requests this place next.
    Join(LeaseId, Vec<u8>),
    InLine(InLine),
    /// It deletes a place that may exist but is no longer wanted.
    Clear(Vec<u8>),
    /// It has lost the lock, and the protected work may still be stopping.
    Lost(Vec<u8>, LossReason),
    /// It releases this place, and gives up at that time.
    Leave(Vec<u8>, Duration),
    Left,
}

/// The purpose of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Begin,
    Join,
    InLine(Topic),
    Clear,
}

impl Contender {
    /// Creates a contender for the lock with this name. Returns `None` unless the name has 1 to 128
    /// bytes, none of them zero.
    ///
    /// `who` describes it to others, and is truncated to 128 bytes. `random` must differ between
    /// contenders. The place expires unless it is renewed within `span`.
    #[must_use]
    pub fn new(name: &str, who: &str, random: u64, span: Duration) -> Option<Self> {
        Some(Self {
            line: keys::line(name)?,
            who: keys::cut(who).as_bytes().to_vec(),
            number: random,
            span,
            phase: Phase::Begin,
            asked: None,
            pause_until: Duration::ZERO,
            refused: None,
            overflow: None,
            is_leaving: false,
        })
    }

    /// Returns the next action. Any outstanding request is abandoned.
    pub fn next(&mut self, now: Duration) -> Next {
        if let Some(step) = self.asked.take() {
            self.on_failure(step, now);
        }
        self.expire(now);
        self.continue_leaving(now);
        let pause = self.pause_until.saturating_sub(now);
        let command = |command: &Command<'_>| Ask::Command(encode(command));
        let (step, ask, longest) = match &self.phase {
            Phase::InLine(place) => match place.question(&self.line, now) {
                Ok((topic, ask)) => (Step::InLine(topic), ask, self.span / RENEWALS),
                Err(wait) => return Next::Wait(wait),
            },
            Phase::Lost(..) => return Next::Wait(Duration::MAX),
            Phase::Left => return Next::Nothing,
            _ if !pause.is_zero() => return Next::Wait(pause),
            Phase::Begin => {
                let span = milliseconds(self.span);
                let lease = if self.overflow.is_some() || span < MIN_LEASE {
                    Command::LockLease { span }
                } else {
                    Command::Lease { span }
                };
                (Step::Begin, command(&lease), self.span / 2)
            }
            Phase::Join(lease, key) => {
                (Step::Join, Ask::Command(join(key, &self.who, *lease)), self.span / 2)
            }
            Phase::Clear(key) | Phase::Leave(key, _) => {
                (Step::Clear, command(&Command::Delete { key }), self.span / RENEWALS)
            }
        };
        self.asked = Some(step);
        Next::Ask(Question { ask, longest })
    }

    /// Handles the outcome of the request from [`next`](Self::next). `sent` is a time before it was
    /// first sent, and `now` a time after it ended.
    pub fn take(&mut self, end: Result<Reply<'_>, Trouble>, sent: Duration, now: Duration) {
        // An expired lock is lost, whatever arrives later.
        self.expire(now);
        let Some(step) = self.asked.take() else { return };
        match (step, end, &mut self.phase) {
            (Step::InLine(topic), Ok(reply), Phase::InLine(place)) => {
                if let Err(why) = place.take(topic, reply, sent, now) {
                    self.end_place(why);
                }
            }
            (Step::InLine(_), Err(Trouble::FormedAnew), _) => {
                self.end_place(LossReason::FormedAnew);
            }
            (_, Ok(Reply::Applied(index, response)), _) => {
                self.on_applied(step, index, response, now);
            }
            _ => self.on_failure(step, now),
        }
    }

    /// Whether this status makes it open the locks of a new epoch, which needs the members' clocks.
    #[must_use]
    pub fn needs_date(&self, status: &Status) -> bool {
        matches!(&self.phase, Phase::InLine(place) if place.opens_epoch(status))
    }

    /// Releases the place. Call it once the protected work has stopped.
    pub const fn leave(&mut self) {
        self.is_leaving = true;
    }

    /// The key and version of its place, once it has one.
    #[must_use]
    pub fn place(&self) -> Option<(&[u8], u64)> {
        if let Phase::InLine(place) = &self.phase { Some(place.place()) } else { None }
    }

    /// The key and version of the place just ahead. Call [`look`](Self::look) when that may be
    /// gone.
    #[must_use]
    pub fn before(&self) -> Option<(&[u8], u64)> {
        if let Phase::InLine(place) = &self.phase { place.before() } else { None }
    }

    /// Checks at once whether the place ahead still exists.
    pub const fn look(&mut self) {
        if let Phase::InLine(place) = &mut self.phase {
            place.look();
        }
    }

    /// Says whether the caller is sure to call [`look`](Self::look) when the place ahead is gone.
    /// The contender then does not poll. Safety does not depend on it.
    pub(super) const fn set_watched(&mut self, is_watched: bool) {
        if let Phase::InLine(place) = &mut self.phase {
            place.set_watched(is_watched);
        }
    }

    /// The current status.
    #[must_use]
    pub fn stand(&self, now: Duration) -> LockStatus {
        match &self.phase {
            _ if self.is_leaving => LockStatus::Left,
            Phase::Begin | Phase::Join(..) | Phase::Clear(_) => {
                self.refused.map_or(LockStatus::Coming, LockStatus::Refused)
            }
            Phase::InLine(place) => place.stand(now),
            Phase::Lost(_, why) => LockStatus::Lost(*why),
            Phase::Leave(..) | Phase::Left => LockStatus::Left,
        }
    }

    fn expire(&mut self, now: Duration) {
        if let Phase::InLine(place) = &self.phase
            && let LockStatus::Lost(why) = place.stand(now)
        {
            self.end_place(why);
        }
    }

    /// A holder has lost the lock; a waiter queues again.
    fn end_place(&mut self, why: LossReason) {
        let phase = mem::replace(&mut self.phase, Phase::Begin);
        self.phase = match phase {
            Phase::InLine(place) if place.holds() => Phase::Lost(place.into_key(), why),
            Phase::InLine(place) => Phase::Clear(place.into_key()),
            other => other,
        };
    }

    fn continue_leaving(&mut self, now: Duration) {
        if !self.is_leaving {
            return;
        }
        let phase = mem::replace(&mut self.phase, Phase::Left);
        let key = match phase {
            Phase::Leave(key, until) if now < until => {
                self.phase = Phase::Leave(key, until);
                return;
            }
            Phase::Begin | Phase::Leave(..) | Phase::Left => return,
            // The place has not been requested yet.
            Phase::Join(..) => return,
            Phase::InLine(place) => place.into_key(),
            Phase::Clear(key) | Phase::Lost(key, _) => key,
        };
        // After that it has expired anyway.
        self.phase = Phase::Leave(key, now.saturating_add(self.span));
        self.pause_until = now;
    }

    fn on_applied(&mut self, step: Step, index: u64, response: Response, now: Duration) {
        let phase = mem::replace(&mut self.phase, Phase::Begin);
        self.phase = match (step, phase, response) {
            (Step::Begin, _, Response::Done) => {
                self.number = self.number.wrapping_add(STRIDE);
                Phase::Join(LeaseId(index), keys::place(&self.line, self.number))
            }
            (Step::Join, Phase::Join(lease, key), Response::Done) => {
                (self.refused, self.overflow) = (None, None);
                Phase::InLine(InLine::new(key, index, lease, self.span, now))
            }
            // The lease expired first, for example during a suspend.
            (_, _, Response::Refused(Refusal::NoSuchLease)) => Phase::Begin,
            (_, _, Response::Refused(refusal)) => {
                match self.overflow {
                    None => self.overflow = Some(refusal),
                    Some(_) => self.back_off(refusal, now),
                }
                Phase::Begin
            }
            (Step::Clear, Phase::Leave(..), _) => Phase::Left,
            // Another contender drew the same number, or the place has been deleted.
            _ => Phase::Begin,
        };
    }

    /// Reports a refusal, and waits until the unused lease has expired.
    const fn back_off(&mut self, refusal: Refusal, now: Duration) {
        (self.refused, self.overflow) = (Some(refusal), None);
        self.pause_until = now.saturating_add(self.span);
    }

    fn on_failure(&mut self, step: Step, now: Duration) {
        if let (Step::Begin, Some(refusal)) = (step, self.overflow) {
            return self.back_off(refusal, now);
        }
        let phase = mem::replace(&mut self.phase, Phase::Begin);
        self.phase = match (step, phase) {
            // The place may exist, or may still be created.
            (Step::Join, Phase::Join(_, key)) => Phase::Clear(key),
            (Step::InLine(topic), Phase::InLine(mut place)) => {
                place.on_failure(topic, now);
                Phase::InLine(place)
            }
            (_, phase) => phase,
        };
        self.pause_until = now.saturating_add(RETRY_DELAY);
    }
}

/// The minimum span of a lock.
pub const SHORTEST_HOLD: Duration = Duration::from_secs(1);
/// The default span of a lock. A new epoch grants no lock for this long.
pub const DEFAULT_HOLD: Duration = Duration::from_secs(10);
/// The maximum span of a lock. Above the default, a new epoch grants it only after its span.
pub const LONGEST_HOLD: Duration = Duration::from_secs(60);
/// Renewals per span.
pub(super) const RENEWALS: u32 = 5;
/// The delay before retrying a request.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The step between a contender's place numbers: 2^64 divided by the golden ratio.
const STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;
