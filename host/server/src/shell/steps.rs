//! A member driven by the caller's event loop: [`Member`] with a socket, a clock and threads.

#[cfg(test)]
mod allocations;
#[cfg(test)]
mod budgets;
#[cfg(test)]
mod calls;
#[cfg(test)]
mod prompt;
#[cfg(test)]
mod told;

use std::io;
use std::time::SystemTime;

use coracle::{EntryId, ProposeError};

use crate::datagram::traffic::Traffic;
use crate::guards::fault::caught;
use crate::handle::{End, Handle};
use crate::keys::reload::Staleness;
use crate::limits::MAX_TURN;
use crate::member::Member;
use crate::member::inbox::Inbox;
use crate::platform::{HostNode, ThreadMachine};
use crate::shell::event_loop::EventLoop;
use crate::shell::system::System;

/// A member driven by the caller's event loop.
///
/// [`turn`](Self::turn) runs one round: [`pass_time`](Self::pass_time), [`receive`](Self::receive),
/// [`poll`](Self::poll) and [`wait`](Self::wait). Work between rounds must be short: a leader that
/// sends no heartbeats is replaced.
pub struct Steps<M: ThreadMachine> {
    event_loop: EventLoop,
    member: Member<M>,
    inbox: Inbox<M>,
    incoming: Box<[u8]>,
}

impl<M: ThreadMachine> Steps<M> {
    /// Creates the member on this machine. One that joins a cluster runs until it has been answered.
    pub(crate) fn new(
        event_loop: EventLoop,
        member: impl FnOnce(System<M>) -> io::Result<Member<M>>,
    ) -> io::Result<Self> {
        let inbox = Inbox::new(event_loop.waker());
        let system = System::new(inbox.sender.clone(), &event_loop);
        let mut steps = Self {
            member: member(system)?,
            event_loop,
            inbox,
            incoming: vec![0; usize::from(u16::MAX)].into_boxed_slice(),
        };
        while steps.member.is_starting() {
            steps.turn()?;
        }
        Ok(steps)
    }

    /// Creates a handle for other threads, or for this one between two turns.
    pub fn handle(&self) -> Handle<M> {
        self.inbox.handle()
    }

    /// The member's Raft node.
    pub const fn node(&self) -> &HostNode<M> {
        self.member.node()
    }

    /// Counters of the member's datagrams and syncs.
    pub(crate) const fn traffic(&self) -> &Traffic {
        &self.event_loop.traffic
    }

    /// Lets the program report credentials that it cannot reload. The member's status then has a warning.
    pub(crate) const fn staleness(&self) -> &Staleness {
        self.member.staleness()
    }

    /// Replaces the system's wall clock. The member only reports it in its status, where clients read it to choose
    /// the first fencing token of an epoch.
    pub(crate) const fn set_wall_clock(&mut self, clock: fn() -> SystemTime) {
        self.member.set_wall_clock(clock);
    }

    /// Changes the speed of the member's clock. Full speed is 1,000, and zero stops it. Leases are
    /// safe only while all clocks run at the same speed.
    pub(crate) fn set_speed(&mut self, ticks_per_millisecond: u32) {
        self.event_loop.clock.set_speed(ticks_per_millisecond);
    }

    /// See [`Member::propose`].
    pub(crate) fn propose(&mut self, command: &M::Command<'_>) -> Result<EntryId, ProposeError> {
        self.member.propose(self.event_loop.now(), command)
    }

    /// Calls [`turn`](Self::turn) until the member ends.
    ///
    /// # Errors
    /// As [`turn`](Self::turn).
    pub fn run(&mut self) -> io::Result<End> {
        loop {
            if let Some(end) = self.turn()? {
                return Ok(end);
            }
        }
    }

    /// Like [`run`](Self::run), but tells the handles the message of a panic.
    pub(crate) fn run_on_own_thread(&mut self) -> io::Result<End> {
        caught(|| self.run()).unwrap_or_else(|why| {
            let why = format!("its thread has panicked: {why}");
            self.inbox.ending.publish(Err(why.clone()));
            Err(io::Error::other(why))
        })
    }

    /// Handles all pending input, sends the output, and then waits. Returns how the member ended, if it
    /// has.
    ///
    /// # Errors
    /// When the member cannot continue: its storage has failed, or its cluster refuses to add it.
    pub fn turn(&mut self) -> io::Result<Option<End>> {
        self.pass_time()?;
        self.receive();
        let end = self.poll()?;
        if end.is_none() {
            self.wait()?;
        }
        Ok(end)
    }

    /// Advances the member's clock and collects completed writes.
    ///
    /// # Errors
    /// When its storage has failed.
    pub fn pass_time(&mut self) -> io::Result<()> {
        let now = self.event_loop.now();
        self.event_loop.turns.begin(now);
        self.member.tell_time(now).map_err(|error| self.fail(error))
    }

    /// Handles the requests of handles, and datagrams for at most 10 ms or up to 1,024, so that timers are not starved.
    pub fn receive(&mut self) {
        // The clock is read for each input: the process may have been stopped for longer than a lease.
        let mut end = None;
        for _ in 0..MAX_AT_ONCE {
            let Some((length, from)) = self.event_loop.receive(&mut self.incoming) else { break };
            let datagram = self.incoming.get_mut(..length).unwrap_or_default();
            let now = self.event_loop.now();
            self.member.step(now, from, datagram, &mut self.event_loop);
            if now >= *end.get_or_insert(now.plus(MAX_TURN)) {
                break;
            }
        }
        self.inbox.deliver(&mut self.member, || self.event_loop.now());
    }

    /// Does the work that follows from the input so far. Returns how the member ended, if it has.
    ///
    /// # Errors
    /// When the member cannot continue.
    pub fn poll(&mut self) -> io::Result<Option<End>> {
        let end = self.member.poll(&mut self.event_loop).map_err(|error| self.fail(error))?;
        Ok(end.inspect(|end| self.inbox.ending.publish(Ok(*end))))
    }

    /// Waits for a datagram, a handle, the disk or the next deadline.
    ///
    /// # Errors
    /// When the system's poll call fails.
    pub fn wait(&mut self) -> io::Result<()> {
        self.event_loop.wait(self.member.deadline()).map_err(|error| self.fail(error))
    }

    /// Tells the handles why the member has ended.
    fn fail(&self, error: io::Error) -> io::Error {
        let error = self.member.explain(error);
        self.inbox.ending.publish(Err(error.to_string()));
        error
    }
}

/// Wakes the threads that wait for the member's end.
impl<M: ThreadMachine> Drop for Steps<M> {
    fn drop(&mut self) {
        self.inbox.ending.publish(if std::thread::panicking() {
            Err("its thread has panicked".to_owned())
        } else {
            Ok(End::Killed)
        });
    }
}

const MAX_AT_ONCE: usize = 1024;
