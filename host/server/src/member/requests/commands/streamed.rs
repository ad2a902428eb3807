//! A command that the stream carries.

use coracle::Ticks;
use coracle::internal::Lane;

use crate::platform::RETRY;
use crate::stream::{Fragment, Mark, Stream, backed_off};
use crate::transfer::MAX_SINGLE_COMMAND;

/// The copies of one command. Their requests are numbered like those of a client in its lane.
pub struct Streamed {
    state: State,
    pub copies: u64,
    /// How often a copy was declared lost, and how often one was refused as busy.
    pub repeats: u32,
    pauses: u32,
    /// The length of the reply, if the leader has named it.
    pub reply_bytes: usize,
    /// Whether all of it was sent, so that it may take effect.
    pub is_exposed: bool,
    /// Present if it exceeds a datagram.
    fragments: Option<Box<Fragments>>,
}

#[derive(Clone, Copy)]
enum State {
    Due,
    /// Some fragments of this copy wait for the window.
    Sending,
    Sent(Mark),
    Paused(Ticks),
    Answered,
}

struct Fragments {
    total: u32,
    /// A bitmap of those to send.
    due: u64,
    furthest: u8,
    /// The bundle in which each was last sent, or zero.
    bundles: Vec<u64>,
}

impl Streamed {
    pub fn new(length: usize) -> Self {
        let fragments = (length > MAX_SINGLE_COMMAND).then(|| {
            let (total, due) = (u32::try_from(length).unwrap_or(u32::MAX), Fragment::all(length));
            Box::new(Fragments {
                total,
                due,
                furthest: 0,
                bundles: vec![0; due.count_ones() as usize],
            })
        });
        let (copies, repeats, pauses, reply_bytes, is_exposed) = Default::default();
        Self { state: State::Due, copies, repeats, pauses, reply_bytes, is_exposed, fragments }
    }

    pub const fn mark(&self) -> Option<Mark> {
        if let State::Sent(mark) = self.state { Some(mark) } else { None }
    }

    /// Whether the leader may be about to answer its last copy.
    pub const fn is_under_way(&self) -> bool {
        matches!(self.state, State::Sending | State::Sent(_))
    }

    /// Whether it needs the receipt of any bundle.
    pub fn needs_receipts(&self) -> bool {
        self.is_under_way()
            || self.fragments.as_ref().is_some_and(|it| it.bundles.iter().any(|at| *at != 0))
    }

    /// When more may be sent, unless the last copy is awaited.
    pub const fn due_at(&self) -> Option<Ticks> {
        match self.state {
            State::Due | State::Sending => Some(Ticks(0)),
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

    /// Begins or continues a copy, and returns the next fragment with its bytes. If the leader should
    /// have them all, an empty one asks for the reply.
    pub fn next<'a>(&mut self, command: &'a [u8], is_whole: bool) -> (Option<Fragment>, &'a [u8]) {
        self.copies += u64::from(!matches!(self.state, State::Sending));
        let Some(fragments) = &mut self.fragments else { return (None, command) };
        if is_whole {
            fragments.due = 0;
            return (None, command);
        }
        let index = u8::try_from(fragments.due.trailing_zeros()).unwrap_or(u8::MAX);
        let fragment = Fragment { index, total: fragments.total };
        (Some(fragment), &command[fragment.range()])
    }

    /// Whether this fragment is further into the command than any before it.
    pub fn advances(&mut self, fragment: Option<Fragment>) -> bool {
        let (Some(fragments), Some(fragment)) = (&mut self.fragments, fragment) else {
            return false;
        };
        let is_new = fragment.index > fragments.furthest && !fragment.range().is_empty();
        if is_new {
            fragments.furthest = fragment.index;
        }
        is_new
    }

    /// Notes where the stream has put what [`next`](Self::next) returned.
    pub fn on_sent(&mut self, mark: Mark) {
        self.state = State::Sent(mark);
        if let Some(fragments) = self.fragments.as_mut().filter(|it| it.due != 0) {
            fragments.bundles[fragments.due.trailing_zeros() as usize] = mark.bundle;
            fragments.due &= fragments.due - 1;
            if fragments.due != 0 {
                self.state = State::Sending;
                return;
            }
        }
        self.is_exposed = true;
    }

    pub const fn on_answered(&mut self) {
        self.state = State::Answered;
    }

    pub const fn repeat(&mut self) {
        self.state = State::Due;
    }

    /// Makes the fragments due whose bundles were lost.
    pub fn repeat_fragments(&mut self, stream: &Stream) {
        let Some(fragments) = &mut self.fragments else { return };
        for (index, bundle) in fragments.bundles.iter_mut().enumerate() {
            if stream.has_lost(*bundle) && !matches!(self.state, State::Answered) {
                (fragments.due, *bundle) = (fragments.due | 1 << index, 0);
                self.state = State::Due;
            }
        }
    }

    /// Waits before the next copy, for longer each time.
    pub fn pause(&mut self, now: Ticks) {
        self.state = State::Paused(now.plus(backed_off(RETRY.0, self.pauses, RETRY.1)));
        self.pauses = self.pauses.saturating_add(1);
        self.forget_fragments();
    }

    /// Starts over, for another leader.
    pub fn restart(&mut self) {
        if !matches!(self.state, State::Answered) {
            self.repeats = self.repeats.saturating_add(self.is_under_way().into());
            (self.state, self.pauses) = (State::Due, 0);
            self.forget_fragments();
        }
    }

    fn forget_fragments(&mut self) {
        if let Some(fragments) = &mut self.fragments {
            fragments.due = Fragment::all(fragments.total as usize);
            fragments.bundles.fill(0);
        }
    }
}
