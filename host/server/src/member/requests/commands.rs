//! The commands of this member's own program.
//!
//! Each goes to the leader in a session of its own, like any client's, so it takes effect once
//! whatever happens to leaders. An ordered command names its predecessor, and the leader holds it
//! until that one is in the log.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use coracle::internal::{ClientInternals, NodeInternals, OpenSession};
use coracle::{
    ClientEvent, ClientId, Epoch, Fate, Index, NodeId, Outcome, StateMachine, TableLimits, Ticket,
    Ticks,
};
use rand_chacha::ChaCha8Rng;

use super::pace::{Backlog, Pace};
use super::share::{FLOOR, Share};
use crate::addressing::server;
use crate::failure::{Effect, Failure, Reason, Why, member_ended, not_started};
use crate::handle::admission::Headroom;
use crate::handle::request::{Done, Ending};
use crate::handle::submission::{Kind, Submission};
use crate::limits::{DATAGRAM_BYTES, SHORT_BYTES};
use crate::platform::{HostNode, forked_client, ticks};
use crate::text::token;
use crate::transfer::{CommandId, LongClient};

pub struct Commands {
    /// The member's own address, which its clients take for their only server.
    own: SocketAddr,
    patience: Ticks,
    random: ChaCha8Rng,
    now: Ticks,
    /// When a long transfer last advanced. Time limits count from then.
    progress_at: Ticks,
    /// When a command of each queue was last answered. Those that wait behind it lose no time, or an
    /// overloaded member would start each command just before it expires.
    moved_at: [Ticks; QUEUES.len()],
    pace: Pace,
    /// The commands in flight, in the order in which they started.
    running: Vec<Running>,
    /// How many of them came from each queue.
    counts: [usize; QUEUES.len()],
    /// The place of the command that got the last reply. The next reply is usually for its neighbour.
    answered: usize,
    share: Share,
    /// Clients between two commands, the most recently used last.
    idle: Vec<LongClient>,
    /// The same for renewals, which need no session.
    renewers: Vec<LongClient>,
    queues: [VecDeque<(Submission, Caller)>; QUEUES.len()],
}

/// Commands wait in several queues, so that those which can be stuck for long block no others.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Queue {
    /// Queries that keep leases alive.
    Renewals,
    /// Short commands that take effect even while the cluster has too few copies.
    WithoutCopies,
    /// Ordered and long commands.
    Slow,
    Quick,
}

const QUEUES: [Queue; 4] = [Queue::Renewals, Queue::WithoutCopies, Queue::Slow, Queue::Quick];

impl Queue {
    const fn of(submission: &Submission) -> Self {
        match submission.kind {
            Kind::Renewal => Self::Renewals,
            Kind::Ordered => Self::Slow,
            _ if submission.bytes.len() > SHORT_BYTES => Self::Slow,
            _ if submission.needs_copies => Self::Quick,
            _ => Self::WithoutCopies,
        }
    }
}

struct Caller {
    since: Ticks,
    limit: Ticks,
    done: Done,
}

struct Running {
    client: LongClient,
    /// Without its bytes.
    submission: Submission,
    /// `None` once it has ended.
    caller: Option<Caller>,
    queue: Queue,
    length: usize,
    started_at: Ticks,
    /// Whether the cluster has answered it.
    is_answered: bool,
    /// Whether it waits for its predecessor's session to open.
    is_blocked: bool,
}

impl Commands {
    pub const fn new(
        own: SocketAddr,
        patience: Ticks,
        tables: TableLimits,
        random: ChaCha8Rng,
    ) -> Self {
        Self {
            own,
            patience,
            random,
            now: Ticks(0),
            progress_at: Ticks(0),
            moved_at: [Ticks(0); _],
            pace: Pace::NEW,
            running: Vec::new(),
            counts: [0; _],
            answered: 0,
            share: Share::new(tables),
            idle: Vec::new(),
            renewers: Vec::new(),
            queues: [const { VecDeque::new() }; _],
        }
    }

    pub fn add(&mut self, submission: Submission, done: Done, now: Ticks) {
        let limit = submission.limit.map_or(self.patience, ticks);
        self.queues[Queue::of(&submission) as usize]
            .push_back((submission, Caller { since: now, limit, done }));
    }

    #[inline]
    pub fn is_idle(&self) -> bool {
        self.running.is_empty() && self.queues.iter().all(VecDeque::is_empty)
    }

    /// What more the cluster could commit in time.
    #[inline]
    pub fn headroom(&self) -> Headroom {
        let Some(oldest) = self.running.iter().find(|it| it.queue != Queue::Renewals) else {
            return Headroom::UNLIMITED;
        };
        let waiting = [Queue::Slow, Queue::Quick].map(|queue| self.queues[queue as usize].len());
        let backlog = Backlog {
            waiting: waiting.iter().sum(),
            running: self.running.len() - self.counts[Queue::Renewals as usize],
            oldest: oldest.started_at,
            progress_at: self.progress_at,
        };
        self.pace.headroom(backlog, self.now)
    }

    /// Advances the clock, and fails the commands that have taken too long.
    #[inline]
    pub fn tell_time(&mut self, now: Ticks, applied: Index, leader: Option<NodeId>) {
        self.share.tell_time(now, applied);
        self.pace.follow(leader, now);
        let elapsed = now.since(self.now);
        self.now = now;
        if !self.is_idle() {
            self.running.iter_mut().for_each(|running| running.client.tick(elapsed));
            self.give_up(now, &|limit| no_answer(limit, leader));
        }
    }

    /// Fails all commands for this reason.
    #[cold]
    pub fn fail_all(&mut self, why: &Why) {
        self.give_up(Ticks::NEVER, &|_| why.clone());
    }

    #[inline(never)]
    fn give_up(&mut self, now: Ticks, why: &dyn Fn(Ticks) -> Why) {
        let progress_at = self.progress_at;
        let is_over = |caller: &Caller| caller.deadline(progress_at) <= now;
        // The client goes too: whoever gets the token takes over its session.
        self.running.retain_mut(|running| {
            let Some(caller) = running.caller.take_if(|caller| is_over(caller)) else {
                return true;
            };
            let ending = match running.client.cancel() {
                Fate::NothingHappened => Ending::Failed(Failure::Refused(why(caller.limit)), None),
                Fate::Unknown => {
                    let ticket = running.client.ticket(running.submission.substitute.as_deref());
                    let token = ticket.map(|ticket| token::encode(&ticket));
                    Ending::Failed(Effect::MayStill.after(why(caller.limit)), token)
                }
            };
            (caller.done)(ending);
            self.counts[running.queue as usize] -= 1;
            false
        });
        for (queue, moved_at) in self.queues.iter_mut().zip(self.moved_at) {
            let is_over = |caller: &Caller| caller.deadline(progress_at.max(moved_at)) <= now;
            while let Some((submission, caller)) = queue.pop_front_if(|(_, it)| is_over(it)) {
                let why = why(caller.limit);
                (caller.done)(if submission.kind == Kind::Ticket {
                    let token = token::encode(&submission.bytes);
                    Ending::Failed(Effect::MayStill.after(why), Some(token))
                } else {
                    Ending::Failed(Failure::Refused(why), None)
                });
            }
        }
    }

    #[inline(never)]
    pub fn deadline(&self) -> Option<Ticks> {
        if self.next_queue().is_some() {
            return Some(self.now);
        }
        let unblocked = self.running.iter().filter(|running| !running.is_blocked);
        let retries =
            unblocked.filter_map(|it| it.client.next_timeout()).map(|it| self.now.plus(it));
        let queued = self.queues.iter().zip(self.moved_at).filter_map(|(queue, moved_at)| {
            queue.front().map(|(_, caller)| caller.deadline(self.progress_at.max(moved_at)))
        });
        let callers = self.running.iter().flat_map(|running| &running.caller);
        let limits = callers.map(|caller| caller.deadline(self.progress_at));
        retries.chain(limits).chain(queued).filter(|at| *at != Ticks::NEVER).min()
    }

    /// Takes a reply. Returns whether it is for one of these clients.
    pub fn receive(&mut self, client: ClientId, from: SocketAddr, datagram: &[u8]) -> bool {
        let from_last = self.answered.min(self.running.len());
        let mut places = (from_last..self.running.len()).chain(0..from_last);
        let Some(place) = places.find(|place| self.running[*place].client.id() == client) else {
            return self.idle.iter().chain(&self.renewers).any(|idle| idle.id() == client);
        };
        self.answered = place;
        let running = &mut self.running[place];
        if let Err(error) = running.client.receive(from, datagram) {
            log::debug!("a datagram from {from} was dropped: {error:?}");
        }
        if running.client.take_progress().is_some() {
            self.progress_at = self.now;
        }
        true
    }

    /// The long command that one of these clients has offered in the request with this number.
    pub fn hand_over(&mut self, client: ClientId, number: u64) -> Option<&[u8]> {
        self.running.iter_mut().find(|it| it.client.id() == client)?.client.hand_over(number)
    }

    /// Reports the commands that have ended, starts queued ones, and passes on their datagrams.
    pub fn poll<M: StateMachine>(&mut self, node: &HostNode<M>, send: &mut dyn FnMut(&[u8])) {
        let is_stale = |client: &LongClient| {
            let (raft, session) = (node.raft(), client.command_id().zip(client.session_epoch()));
            session.is_some_and(|((session, _), epoch)| {
                let is_evicted = raft.applied().0 >= session.0 && !node.has_session(session);
                let own = raft.hard_state().epoch;
                if own == epoch { is_evicted } else { own != Epoch(0) }
            })
        };
        self.poll_running(0, send);
        let started = self.running.len();
        if self.queues.iter().any(|queue| !queue.is_empty()) && self.share.is_stale(self.now, node)
        {
            self.count_sessions(node);
        }
        while let Some(queue) = self.next_queue() {
            // A command in a session that has ended would fail with an unknown outcome.
            while self.idle.pop_if(|client| is_stale(client)).is_some() {}
            if let Some((submission, caller)) = self.queues[queue as usize].pop_front() {
                self.start(queue, submission, caller);
            }
        }
        self.poll_running(started, send);
    }

    /// The queue whose command has waited longest, of those that may start one. With a fixed order,
    /// a busy queue would take every session that becomes free.
    fn next_queue(&self) -> Option<Queue> {
        let since = |queue: &Queue| self.queues[*queue as usize].front().map(|(_, it)| it.since);
        QUEUES.into_iter().filter(|queue| self.may_start(*queue)).min_by_key(since)
    }

    /// Whether this queue has a command, and there is room for it.
    fn may_start(&self, queue: Queue) -> bool {
        let (limit, count) = (self.share.limit(), self.counts[queue as usize]);
        let has_session = self.running.len() - self.counts[Queue::Renewals as usize] < limit;
        let has_room = match queue {
            Queue::Renewals => count < RENEWALS,
            Queue::WithoutCopies => has_session || count == 0,
            Queue::Slow => has_session && count < limit * 3 / 4,
            Queue::Quick => has_session,
        };
        has_room && !self.queues[queue as usize].is_empty()
    }

    #[cold]
    fn count_sessions<M: StateMachine>(&mut self, node: &HostNode<M>) {
        let clients = self.running.iter().map(|running| &running.client).chain(&self.idle);
        let mut own: Vec<ClientId> = clients.map(|client| client.id()).collect();
        own.sort_unstable();
        self.share.count(self.now, node, |client| own.binary_search(&client).is_ok());
        if let Some(capacity) = node.session_limit()
            && self.idle.len() > FLOOR
            && node.session_count() > capacity / 2
        {
            self.drop_endangered(node.sessions_after_log(), capacity);
        }
    }

    /// Drops the idle clients whose sessions the other members could evict at any moment, since a
    /// command in one might end with an unknown outcome. The last few stay, or a light load would
    /// open a session for each command.
    fn drop_endangered(&mut self, mut sessions: Vec<OpenSession>, capacity: usize) {
        sessions.sort_unstable_by_key(|session| session.used);
        sessions.truncate(sessions.len().saturating_sub(capacity / 2));
        sessions.sort_unstable_by_key(|session| session.client);
        let is_endangered = |client: &mut LongClient| {
            sessions.binary_search_by_key(&client.id(), |session| session.client).is_ok()
        };
        let older = ..self.idle.len().saturating_sub(FLOOR);
        self.idle.extract_if(older, is_endangered).for_each(drop);
    }

    fn start(&mut self, queue: Queue, mut submission: Submission, caller: Caller) {
        let bytes = std::mem::take(&mut submission.bytes);
        let length = bytes.len();
        match self.start_client(&submission, bytes) {
            Ok(client) => {
                let since = caller.since.max(self.moved_at[queue as usize]);
                self.counts[queue as usize] += 1;
                self.running.push(Running {
                    client,
                    submission,
                    caller: Some(Caller { since, ..caller }),
                    queue,
                    length,
                    started_at: self.now,
                    is_answered: false,
                    is_blocked: false,
                });
            }
            Err(failure) => (caller.done)(Ending::Failed(failure, None)),
        }
    }

    fn start_client(
        &mut self,
        submission: &Submission,
        bytes: Vec<u8>,
    ) -> Result<LongClient, Failure> {
        let kind = submission.kind;
        let idle = match kind {
            Kind::Ordered | Kind::Unordered => self.idle.pop(),
            Kind::Renewal => self.renewers.pop(),
            Kind::Ticket => None,
        };
        let mut client = match idle {
            Some(client) => client,
            None => forked_client(&[server(self.own)], &mut self.random)
                .map(LongClient::new)
                .map_err(|error| Failure::refused(error.to_string()))?,
        };
        client.belong_to_member();
        if !submission.needs_copies {
            client.open_without_copies();
        }
        let started = match kind {
            Kind::Ordered | Kind::Unordered => client.command(bytes),
            Kind::Renewal => client.query(&bytes),
            Kind::Ticket => {
                let none = || Failure::refused("this is not a token");
                client.resume(&Ticket::decode(&bytes).ok_or_else(none)?)
            }
        };
        started.map(|()| client).map_err(not_started)
    }

    /// Polls the commands from this place on, in order.
    fn poll_running(&mut self, from: usize, send: &mut dyn FnMut(&[u8])) {
        // The last ordered command that has not ended, which has no id until its session is open.
        let mut before: Option<Option<CommandId>> = None;
        for (place, running) in self.running.iter_mut().enumerate() {
            let is_ordered = running.submission.kind == Kind::Ordered;
            if is_ordered {
                running.is_blocked = before == Some(None) && running.client.command_id().is_some();
                running.client.order_after(before.flatten());
            }
            if place >= from && !running.is_blocked {
                running.poll(send);
            }
            if is_ordered && running.caller.is_some() {
                before = Some(running.client.command_id());
            }
        }
        for mut ended in self.running.extract_if(from.., |running| running.caller.is_none()) {
            self.counts[ended.queue as usize] -= 1;
            if ended.is_answered {
                self.moved_at[ended.queue as usize] = self.now;
                if ended.queue != Queue::Renewals {
                    self.pace.on_answered(ended.length, ended.started_at, self.now);
                }
            }
            ended.client.restart(None);
            match ended.submission.kind {
                Kind::Ordered | Kind::Unordered => self.idle.push(ended.client),
                Kind::Renewal => self.renewers.push(ended.client),
                // A ticket's session belongs to whoever holds the token.
                Kind::Ticket => {}
            }
        }
    }
}

/// Gives the callers of commands in flight their tokens.
impl Drop for Commands {
    fn drop(&mut self) {
        self.fail_all(&member_ended());
    }
}

impl Running {
    fn poll(&mut self, send: &mut dyn FnMut(&[u8])) {
        let is_other =
            self.submission.epoch.zip(self.client.session_epoch()).is_some_and(|(a, b)| a != b);
        if is_other && let Some(caller) = self.caller.take() {
            self.client.cancel();
            return (caller.done)(Ending::OtherEpoch);
        }
        while self.client.next_timeout() == Some(Ticks(0)) {
            let (refusal, mut buffer) = (self.client.refusal(), [0; DATAGRAM_BYTES as usize]);
            match self.client.poll(&mut buffer) {
                Some(ClientEvent::Send { datagram, .. }) => send(datagram),
                Some(ClientEvent::Finished { epoch, outcome, .. }) => {
                    self.is_answered =
                        matches!(outcome, Outcome::Applied { .. } | Outcome::Answered { .. });
                    let ending = match (refusal, &outcome) {
                        (Some(refusal), Outcome::Refused { fate: Fate::NothingHappened, .. }) => {
                            Ending::TooLong(refusal)
                        }
                        _ => Ending::Outcome(epoch, &outcome),
                    };
                    return self.caller.take().map_or((), |caller| (caller.done)(ending));
                }
                None => return,
            }
        }
    }
}

impl Caller {
    fn deadline(&self, progress_at: Ticks) -> Ticks {
        self.since.max(progress_at).plus(self.limit)
    }
}

/// The cause of an operation that has timed out.
pub fn no_answer(limit: Ticks, leader: Option<NodeId>) -> Why {
    let seconds = Duration::from_micros(limit.0).as_secs_f32();
    Reason::Timeout.because(match leader {
        None => format!("no answer within {seconds} s: no leader is known"),
        Some(leader) => format!("no answer within {seconds} s from node {leader}, the leader"),
    })
}

/// The most renewals in flight.
const RENEWALS: usize = 128;
