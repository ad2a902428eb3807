//! The linearizable reads of this member's own program, which its own state machine answers.

use std::collections::VecDeque;
use std::time::Duration;

use coracle::internal::{NodeInternals, Offload, RaftInternals};
use coracle::{ReadId, Ticks};

use super::commands::no_answer;
use crate::environment::Environment;
use crate::failure::{Failure, Reason, Why};
use crate::handle::request::Answer;
use crate::member::budget::Budget;
use crate::platform::{HostNode, ThreadMachine, ticks};

pub struct Reads<M: ThreadMachine> {
    patience: Ticks,
    /// Reads to start, but not before `ask_at`.
    due: VecDeque<Read<M>>,
    ask_at: Ticks,
    /// No read times out before then.
    check_at: Ticks,
    /// Reads that wait for the cluster, by ascending id.
    asked: VecDeque<(ReadId, Read<M>)>,
    /// Confirmed reads for which the last round had no time left.
    ready: VecDeque<Read<M>>,
}

struct Read<M: ThreadMachine> {
    until: Ticks,
    limit: Ticks,
    answer: Answer<M>,
}

impl<M: ThreadMachine> Reads<M> {
    pub const fn new(patience: Ticks) -> Self {
        Self {
            patience,
            due: VecDeque::new(),
            ask_at: Ticks(0),
            check_at: Ticks::NEVER,
            asked: VecDeque::new(),
            ready: VecDeque::new(),
        }
    }

    pub fn add(&mut self, answer: Answer<M>, limit: Option<Duration>, now: Ticks) {
        if self.due.is_empty() {
            self.ask_at = now;
        }
        let limit = limit.map_or(self.patience, ticks);
        self.check_at = self.check_at.min(now.plus(limit));
        self.due.push_back(Read { until: now.plus(limit), limit, answer });
    }

    pub fn is_idle(&self) -> bool {
        self.due.is_empty() && self.asked.is_empty() && self.ready.is_empty()
    }

    /// Whether confirmed reads wait for the next round.
    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Fails the reads that have taken too long.
    #[inline]
    pub fn tell_time(&mut self, now: Ticks, node: &HostNode<M>) {
        if self.check_at <= now {
            let raft = node.raft();
            self.give_up(now, &|limit| match raft.leader() {
                Some(_) if raft.is_receiving_snapshot() || raft.is_restoring() => {
                    Reason::Timeout.because(CATCHING_UP)
                }
                Some(_) if node.machine().offload().is_importing() => {
                    Reason::Timeout.because(CATCHING_UP)
                }
                Some(_) if node.machine().offload().first_unexecuted().is_some() => {
                    Reason::Timeout.because(APPLYING)
                }
                leader => no_answer(limit, leader),
            });
        }
    }

    /// Fails all reads for this reason.
    #[cold]
    pub fn fail_all(&mut self, why: &Why) {
        self.give_up(Ticks::NEVER, &|_| why.clone());
    }

    #[inline(never)]
    fn give_up(&mut self, now: Ticks, why: &dyn Fn(Ticks) -> Why) {
        self.check_at = Ticks::NEVER;
        let mut check = |read: Read<M>| {
            if read.until <= now {
                (read.answer)(Err(Failure::Refused(why(read.limit))));
                return None;
            }
            self.check_at = self.check_at.min(read.until);
            Some(read)
        };
        self.due = self.due.drain(..).filter_map(&mut check).collect();
        self.ready = self.ready.drain(..).filter_map(&mut check).collect();
        self.asked =
            self.asked.drain(..).filter_map(|(id, read)| Some((id, check(read)?))).collect();
    }

    #[inline]
    pub fn deadline(&self) -> Option<Ticks> {
        let next = if self.due.is_empty() { self.check_at } else { self.check_at.min(self.ask_at) };
        (!self.is_idle() && next != Ticks::NEVER).then_some(next)
    }

    /// Starts the reads that are due, in one round.
    pub fn start(&mut self, node: &mut HostNode<M>, now: Ticks) {
        if self.due.is_empty() || self.ask_at > now {
            return;
        }
        match node.read() {
            Ok(id) => self.asked.extend(self.due.drain(..).map(|read| (id, read))),
            // There is no leader to ask. A node that has failed reports that when polled.
            Err(_) => self.ask_at = now.plus(PAUSE),
        }
    }

    /// Answers the reads that are ready, and retries those that have failed.
    pub fn finish(
        &mut self,
        reads: coracle::Reads,
        node: &HostNode<M>,
        environment: &dyn Environment,
    ) {
        let (mut again, has_time) = (VecDeque::new(), self.ready.is_empty());
        while let Some((_, read)) = self.asked.pop_front_if(|(id, _)| *id <= reads.upto) {
            if reads.is_ready {
                self.ready.push_back(read);
            } else {
                again.push_back(read);
            }
        }
        self.retry(again);
        if has_time {
            self.answer(node, environment);
        }
    }

    /// Answers confirmed reads, within the budget of a round.
    pub fn answer(&mut self, node: &HostNode<M>, environment: &dyn Environment) {
        if node.raft().is_restoring() {
            let again = std::mem::take(&mut self.ready);
            return self.retry(again);
        }
        if node.is_state_away() {
            return;
        }
        let mut answers = Budget::default();
        while let Some(read) = self.ready.pop_front() {
            (read.answer)(Ok(node));
            if answers.spend(environment) {
                break;
            }
        }
    }

    /// Retries all reads, after the node has been replaced.
    pub fn retry_all(&mut self) {
        let again =
            self.ready.drain(..).chain(self.asked.drain(..).map(|(_, read)| read)).collect();
        self.retry(again);
    }

    /// They have waited longer than those that are due, so they go first.
    fn retry(&mut self, mut reads: VecDeque<Read<M>>) {
        if !reads.is_empty() {
            reads.append(&mut self.due);
            (self.due, self.ask_at) = (reads, Ticks(0));
        }
    }
}

/// How long a read waits before it looks for a leader again.
const PAUSE: Ticks = Ticks(5000);
const CATCHING_UP: &str = "this node is still receiving a snapshot: retry, or ask another";
const APPLYING: &str = "this node is still applying earlier commands: retry, or ask another";
