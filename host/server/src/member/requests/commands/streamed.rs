//! A short command that the stream carries.

use coracle::Ticks;
use coracle::internal::Lane;

use crate::platform::RETRY;
use crate::stream::{Mark, backed_off};

/// The copies of one command. Their requests are numbered like those of a client in its lane.
#[derive(Default)]
pub struct Streamed {
    state: State,
    pub copies: u64,
    /// How often a copy was given up for lost, and how often one was turned away.
    pub repeats: u32,
    pauses: u32,
    /// The length of the reply, if the leader has named it.
    pub reply_bytes: usize,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Due,
    Sent(Mark),
    Paused(Ticks),
    Answered,
}

impl Streamed {
    pub const fn mark(&self) -> Option<Mark> {
        if let State::Sent(mark) = self.state { Some(mark) } else { None }
    }

    /// When the next copy may be sent, unless the last is still awaited.
    pub const fn due_at(&self) -> Option<Ticks> {
        match self.state {
            State::Due => Some(Ticks(0)),
            State::Paused(until) => Some(until),
            State::Sent(_) | State::Answered => None,
        }
    }

    /// The number of the last request.
    pub const fn number(&self, lane: Lane) -> u64 {
        lane.number() + self.copies
    }

    /// Whether the request with this number was a copy of this command.
    pub const fn has_sent(&self, lane: Lane, number: u64) -> bool {
        lane.number() < number && number <= self.number(lane)
    }

    pub const fn on_sent(&mut self, mark: Mark) {
        (self.state, self.copies) = (State::Sent(mark), self.copies + 1);
    }

    pub const fn on_answered(&mut self) {
        self.state = State::Answered;
    }

    pub const fn repeat(&mut self) {
        self.state = State::Due;
    }

    /// Waits before the next copy, for longer each time.
    pub fn pause(&mut self, now: Ticks) {
        self.state = State::Paused(now.plus(backed_off(RETRY.0, self.pauses, RETRY.1)));
        self.pauses = self.pauses.saturating_add(1);
    }

    /// Ends a pause, since another leader may take the command.
    pub const fn resume(&mut self) {
        if matches!(self.state, State::Paused(_)) {
            (self.state, self.pauses) = (State::Due, 0);
        }
    }
}
