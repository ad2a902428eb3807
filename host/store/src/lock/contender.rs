//! The decisions of a client that stands in line for a lock. There is no I/O here and no clock, so that the same
//! code runs in a program and in a simulator.

use std::mem;
use std::time::Duration;

use coracle::Status;
use coracle_machines::Refusal;
use coracle_machines::store::{Command, LeaseId, Response};

use super::in_line::{InLine, Topic, join};
use super::keys;
use super::question::{Ask, Question, Reply, Trouble};
use crate::client::{encode, milliseconds};

/// Stands in line for a lock, and says when it holds the lock and until when that can be counted on.
///
/// Ask [`next`](Self::next) what to do. A question goes to the cluster, one at a time, and its end to
/// [`take`](Self::take). All times are of one clock, which goes on while the machine sleeps.
///
/// All questions must go through one [`coracle::Client`], or one `Session`, and a command that was given up must not
/// be retried there. So nothing that was begun in one epoch can go on in another.
#[derive(Debug)]
pub struct Contender {
    /// What the keys of all places in line begin with.
    line: Vec<u8>,
    who: Vec<u8>,
    /// That of the last place.
    number: u64,
    span: Duration,
    phase: Phase,
    /// What the question that was asked last is for.
    asked: Option<Step>,
    /// After trouble nothing is asked before this time, but for renewals.
    pause_until: Duration,
    /// Why it has no place yet.
    refused: Option<Refusal>,
    /// Why the ordinary attempt found no room, while it retries in the reserve for locks. That
    /// needs level 3, which older members lack, so it is never the first attempt.
    overflow: Option<Refusal>,
    is_leaving: bool,
}

/// What a [`Contender`] needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// This is to be asked.
    Ask(Question),
    /// Nothing is to be asked for this long, unless [`Contender::leave`] or [`Contender::look`] is called.
    Wait(Duration),
    /// Nothing is to be asked any more.
    Nothing,
}

/// How a contender stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stand {
    /// It has no place in line yet, or does not know which.
    Coming,
    /// The store has refused its place, or to open the lock. It asks again.
    Refused(Refusal),
    /// Others are before it.
    Waiting {
        /// How many there were when the line was read.
        ahead: usize,
    },
    /// It is the first one. But the cluster was formed anew, and somebody may still count on the lock from before.
    Closed {
        /// For how much longer.
        longest: Duration,
    },
    /// It holds the lock.
    Held(Held),
    /// It has held the lock, and will not again.
    Lost(Why),
    /// It has given up its place.
    Left,
}

/// A lock that is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// It grows from holder to holder. What remembers the highest one that it has seen can refuse earlier holders.
    pub token: u64,
    /// When the last renewal was sent that was answered.
    pub since: Duration,
    /// The lock can be counted on until then.
    pub until: Duration,
}

/// Why a lock is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// No renewal was answered in time.
    Silence,
    /// The cluster has ended the lease.
    Ended,
    /// The cluster was formed anew, and may grant the lock to others once its time is over.
    FormedAnew,
}

/// Where a contender is on its way.
#[derive(Debug)]
enum Phase {
    /// It has no place.
    Begin,
    /// It has a lease, and asks for this place at once.
    Join(LeaseId, Vec<u8>),
    InLine(InLine),
    /// There may be a place that it does not want any more.
    Clear(Vec<u8>),
    /// It has lost the lock, and what the lock protects may still be about to end.
    Lost(Vec<u8>, Why),
    /// It gives up this place, and has until then for that.
    Leave(Vec<u8>, Duration),
    Left,
}

/// What a question is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Begin,
    Join,
    InLine(Topic),
    Clear,
}

impl Contender {
    /// A contender for the lock with this name. `None` if no lock can have it: a name has 1 to 128 bytes, none of
    /// them zero.
    ///
    /// `who` tells others who stands in line; what is behind 128 bytes is cut off. `random` must be another number
    /// for each contender. The place ends when it was not renewed for `span`, which is [`MIN_HOLD`] to [`MAX_HOLD`].
    #[must_use]
    pub fn new(name: &str, who: &str, random: u64, span: Duration) -> Option<Self> {
        Some(Self {
            line: keys::line(name)?,
            who: keys::cut(who).as_bytes().to_vec(),
            number: random,
            span: span.clamp(MIN_HOLD, MAX_HOLD),
            phase: Phase::Begin,
            asked: None,
            pause_until: Duration::ZERO,
            refused: None,
            overflow: None,
            is_leaving: false,
        })
    }

    /// The same with another span: up to [`LONGEST_HOLD`], for nodes with slow heartbeats.
    ///
    /// All contenders for the lock must have the same span if it is above [`MAX_HOLD`]. Otherwise two may hold the
    /// lock after a cluster that stores nothing was formed anew. And the next one may find a free lock only after a
    /// fifth of the span.
    #[must_use]
    pub fn with_long_span(self, span: Duration) -> Self {
        Self { span: span.clamp(MIN_HOLD, LONGEST_HOLD), ..self }
    }

    /// What it needs now. A question that has not ended yet is given up.
    pub fn next(&mut self, now: Duration) -> Next {
        if let Some(step) = self.asked.take() {
            self.on_trouble(step, now);
        }
        self.expire(now);
        self.go_on_leaving(now);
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
                let lease = match self.overflow {
                    Some(_) => Command::LockLease { span },
                    None => Command::Lease { span },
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

    /// The end of the question that [`next`](Self::next) has asked for. `sent` is a time before its first copy was
    /// sent, and `now` one after its end.
    pub fn take(&mut self, end: Result<Reply<'_>, Trouble>, sent: Duration, now: Duration) {
        // A lock whose time is over is lost, whatever comes after that.
        self.expire(now);
        let Some(step) = self.asked.take() else { return };
        match (step, end, &mut self.phase) {
            (Step::InLine(topic), Ok(reply), Phase::InLine(place)) => {
                if let Err(why) = place.take(topic, reply, sent, now) {
                    self.end_place(why);
                }
            }
            (Step::InLine(_), Err(Trouble::FormedAnew), _) => self.end_place(Why::FormedAnew),
            (_, Ok(Reply::Applied(index, response)), _) => {
                self.on_applied(step, index, response, now);
            }
            _ => self.on_trouble(step, now),
        }
    }

    /// Whether this status makes it open the locks of a new epoch, for which it needs the members' clocks.
    #[must_use]
    pub fn needs_date(&self, status: &Status) -> bool {
        matches!(&self.phase, Phase::InLine(place) if place.opens_epoch(status))
    }

    /// Gives the place up. Call it when all has ended that the lock protects.
    pub const fn leave(&mut self) {
        self.is_leaving = true;
    }

    /// The key of its place, and the version of that, once it has one.
    #[must_use]
    pub fn place(&self) -> Option<(&[u8], u64)> {
        if let Phase::InLine(place) = &self.phase { Some(place.place()) } else { None }
    }

    /// The key of the place right before its own, and the version of that. When it may have gone, call
    /// [`look`](Self::look).
    #[must_use]
    pub fn before(&self) -> Option<(&[u8], u64)> {
        if let Phase::InLine(place) = &self.phase { place.before() } else { None }
    }

    /// Looks at once whether the place before its own is still there.
    pub const fn look(&mut self) {
        if let Phase::InLine(place) = &mut self.phase {
            place.look();
        }
    }

    /// How it stands.
    #[must_use]
    pub fn stand(&self, now: Duration) -> Stand {
        match &self.phase {
            _ if self.is_leaving => Stand::Left,
            Phase::Begin | Phase::Join(..) | Phase::Clear(_) => {
                self.refused.map_or(Stand::Coming, Stand::Refused)
            }
            Phase::InLine(place) => place.stand(now),
            Phase::Lost(_, why) => Stand::Lost(*why),
            Phase::Leave(..) | Phase::Left => Stand::Left,
        }
    }

    fn expire(&mut self, now: Duration) {
        if let Phase::InLine(place) = &self.phase
            && let Stand::Lost(why) = place.stand(now)
        {
            self.end_place(why);
        }
    }

    /// A holder has lost the lock. Any other contender stands in line anew.
    fn end_place(&mut self, why: Why) {
        let phase = mem::replace(&mut self.phase, Phase::Begin);
        self.phase = match phase {
            Phase::InLine(place) if place.holds() => Phase::Lost(place.into_key(), why),
            Phase::InLine(place) => Phase::Clear(place.into_key()),
            other => other,
        };
    }

    fn go_on_leaving(&mut self, now: Duration) {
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
            // Nothing was asked yet that would make this place.
            Phase::Join(..) => return,
            Phase::InLine(place) => place.into_key(),
            Phase::Clear(key) | Phase::Lost(key, _) => key,
        };
        // Behind that the cluster has ended it by itself.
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
            // The lease has ended before, since this machine has slept.
            (_, _, Response::Refused(Refusal::NoSuchLease)) => Phase::Begin,
            (_, _, Response::Refused(refusal)) => {
                match self.overflow {
                    None => self.overflow = Some(refusal),
                    Some(_) => self.back_off(refusal, now),
                }
                Phase::Begin
            }
            (Step::Clear, Phase::Leave(..), _) => Phase::Left,
            // Another contender has drawn the same number, or the place is cleared away.
            _ => Phase::Begin,
        };
    }

    /// Reports a refusal, and waits until the unused lease has expired.
    const fn back_off(&mut self, refusal: Refusal, now: Duration) {
        (self.refused, self.overflow) = (Some(refusal), None);
        self.pause_until = now.saturating_add(self.span);
    }

    fn on_trouble(&mut self, step: Step, now: Duration) {
        if let (Step::Begin, Some(refusal)) = (step, self.overflow) {
            return self.back_off(refusal, now);
        }
        let phase = mem::replace(&mut self.phase, Phase::Begin);
        self.phase = match (step, phase) {
            // The place may be there, or may still come.
            (Step::Join, Phase::Join(_, key)) => Phase::Clear(key),
            (Step::InLine(topic), Phase::InLine(mut place)) => {
                place.on_trouble(topic, now);
                Phase::InLine(place)
            }
            (_, phase) => phase,
        };
        self.pause_until = now.saturating_add(AGAIN);
    }
}

/// The shortest span of a lock.
pub const MIN_HOLD: Duration = Duration::from_secs(3);
/// The longest span of a lock, as a rule. For this time nobody gets a lock after the cluster was formed anew.
pub const MAX_HOLD: Duration = Duration::from_secs(10);
/// The longest span of a lock where heartbeats are slow. Nobody gets such a lock for its span after the cluster
/// was formed anew.
pub const LONGEST_HOLD: Duration = Duration::from_secs(60);
/// How often a place is renewed in its span.
pub(super) const RENEWALS: u32 = 5;
/// The pause after a question that was not answered.
pub(super) const AGAIN: Duration = Duration::from_millis(100);
/// From the number of one place to the next one of the same contender: 2^64 by the golden ratio.
const STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;
