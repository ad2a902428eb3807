//! Commands and reads that this member's own program asks for.
//!
//! A command goes to the leader as that of any client does, in a session, so that it takes effect once
//! whatever happens to leaders on the way. A read goes through this member, whose state machine answers
//! it.

use std::collections::VecDeque;
use std::net::SocketAddr;

use coracle::{ClientEvent, ClientId, Fate, NodeId, ReadId, Reads, Ticks};
use rand_chacha::ChaCha8Rng;

use crate::address::server;
use crate::failure::{Failure, applied, not_started};
use crate::pending::Promise;
use crate::platform::{HostClient, HostNode, ThreadMachine, forked_client};
use crate::request::Answer;

/// All operations under way.
pub struct Operations<M: ThreadMachine> {
    /// Where this member listens, which its clients take for their only server.
    own: SocketAddr,
    /// How long each operation may take.
    patience: Ticks,
    random: ChaCha8Rng,
    /// The time that the clients know of.
    now: Ticks,
    /// As many as there were commands at once: those of one session follow one another.
    sessions: Vec<Session<M::Response>>,
    /// Commands for which no session is free, the longest waiting first.
    waiting: VecDeque<Command<M::Response>>,
    /// Reads to be asked for, but not before `ask_at`.
    due: VecDeque<Read<M>>,
    ask_at: Ticks,
    /// Reads that wait for the cluster, by ascending id.
    asked: VecDeque<(ReadId, Read<M>)>,
}

/// A client, and the command that it is about.
struct Session<R> {
    client: Box<HostClient>,
    command: Option<(Ticks, Promise<R>)>,
}

struct Command<R> {
    until: Ticks,
    bytes: Vec<u8>,
    promise: Promise<R>,
}

struct Read<M> {
    until: Ticks,
    answer: Answer<M>,
}

impl<M: ThreadMachine> Operations<M> {
    /// None yet, of a member that listens here.
    pub const fn new(own: SocketAddr, patience: Ticks, random: ChaCha8Rng) -> Self {
        Self {
            own,
            patience,
            random,
            now: Ticks(0),
            sessions: Vec::new(),
            waiting: VecDeque::new(),
            due: VecDeque::new(),
            ask_at: Ticks(0),
            asked: VecDeque::new(),
        }
    }

    /// Begins a command, given as its postcard bytes.
    pub fn command(&mut self, bytes: Vec<u8>, promise: Promise<M::Response>) {
        let command = Command { until: self.now.plus(self.patience), bytes, promise };
        let free = self.sessions.iter().position(|session| session.command.is_none());
        match free {
            Some(at) => self.start(at, command),
            None if self.sessions.len() < MOST_SESSIONS => {
                match forked_client(&[server(self.own)], &mut self.random) {
                    Ok(client) => {
                        self.sessions.push(Session { client, command: None });
                        self.start(self.sessions.len() - 1, command);
                    }
                    Err(error) => command.promise.keep(Err(Failure::Refused(error.to_string()))),
                }
            }
            None => self.waiting.push_back(command),
        }
    }

    fn start(&mut self, at: usize, command: Command<M::Response>) {
        let Some(session) = self.sessions.get_mut(at) else { return };
        match session.client.command(&command.bytes) {
            Ok(()) => session.command = Some((command.until, command.promise)),
            Err(error) => command.promise.keep(Err(not_started(error))),
        }
    }

    /// Begins a read.
    pub fn read(&mut self, answer: Answer<M>) {
        if self.due.is_empty() {
            self.ask_at = self.now;
        }
        self.due.push_back(Read { until: self.now.plus(self.patience), answer });
    }

    /// Whether the own program has asked for nothing yet, as where only clients do.
    pub fn is_idle(&self) -> bool {
        let reads = self.due.len() + self.asked.len();
        self.sessions.is_empty() && self.waiting.is_empty() && reads == 0
    }

    /// Lets time pass, and gives up what has taken too long.
    pub fn tick(&mut self, now: Ticks, leader: Option<NodeId>) {
        let elapsed = now.since(self.now);
        self.now = now;
        if !self.is_idle() {
            self.pass_time(elapsed, leader);
        }
    }

    #[inline(never)]
    fn pass_time(&mut self, elapsed: Ticks, leader: Option<NodeId>) {
        let now = self.now;
        let span = std::time::Duration::from_micros(self.patience.0).as_secs_f32();
        let why = || match leader {
            None => format!("no answer within {span} s: no leader is known"),
            Some(leader) => format!("no answer within {span} s from node {leader}, the leader"),
        };
        self.sessions.iter_mut().for_each(|session| session.client.tick(elapsed));
        self.give_up(now, why);
    }

    /// Fails all operations for this reason, however long they may still take.
    #[cold]
    pub fn fail_all(&mut self, why: &str) {
        self.give_up(Ticks::NEVER, || why.to_owned());
    }

    /// Fails the operations whose time is over at `now`.
    fn give_up(&mut self, now: Ticks, why: impl Fn() -> String) {
        for session in &mut self.sessions {
            if session.command.as_ref().is_some_and(|(until, _)| *until <= now) {
                let fate = session.client.cancel();
                if let Some((_, promise)) = session.command.take() {
                    promise.keep(Err(match fate {
                        Fate::NothingHappened => Failure::Refused(why()),
                        Fate::Unknown => {
                            Failure::Unknown(format!("{}; it may still take effect", why()))
                        }
                    }));
                }
            }
        }
        while let Some(command) = self.waiting.pop_front_if(|command| command.until <= now) {
            command.promise.keep(Err(Failure::Refused(why())));
        }
        while let Some(read) = self.due.pop_front_if(|read| read.until <= now) {
            (read.answer)(Err(Failure::Refused(why())));
        }
        while let Some((_, read)) = self.asked.pop_front_if(|(_, read)| read.until <= now) {
            (read.answer)(Err(Failure::Refused(why())));
        }
    }

    /// When there is something to do next.
    #[inline(never)]
    pub fn deadline(&self) -> Option<Ticks> {
        let sessions = self.sessions.iter().filter_map(|session| {
            let (until, _) = session.command.as_ref()?;
            let next = session.client.next_timeout().map(|span| self.now.plus(span));
            Some(next.map_or(*until, |next| next.min(*until)))
        });
        let waiting = self.waiting.front().map(|command| command.until);
        let due = self.due.front().map(|read| read.until.min(self.ask_at));
        let asked = self.asked.front().map(|(_, read)| read.until);
        sessions.chain(waiting).chain(due).chain(asked).filter(|at| *at != Ticks::NEVER).min()
    }

    /// Takes a reply to one of these clients. Whether it was one.
    pub fn receive(&mut self, client: ClientId, from: SocketAddr, datagram: &[u8]) -> bool {
        let ours = self.sessions.iter_mut().find(|session| session.client.id() == client);
        let Some(session) = ours else { return false };
        if let Err(error) = session.client.receive(from, datagram) {
            log::debug!("a datagram from {from} is of no use: {error:?}");
        }
        true
    }

    /// Writes the next datagram that a client has to send to the leader, and says how long it is. Tells
    /// what has come to an end.
    pub fn poll(&mut self, buffer: &mut [u8]) -> Option<usize> {
        for at in 0..self.sessions.len() {
            while let Some(session) = self.sessions.get_mut(at)
                && session.command.is_some()
            {
                match session.client.poll(buffer) {
                    Some(ClientEvent::Send { datagram, .. }) => return Some(datagram.len()),
                    Some(ClientEvent::Finished { outcome, .. }) => {
                        let outcome = applied(outcome).map(|(_, response)| response);
                        if let Some((_, promise)) = session.command.take() {
                            promise.keep(outcome);
                        }
                        if let Some(next) = self.waiting.pop_front() {
                            self.start(at, next);
                        }
                    }
                    None => break,
                }
            }
        }
        None
    }

    /// Asks the node for the reads that are due, all at once.
    pub fn begin_reads(&mut self, node: &mut HostNode<M>) {
        if self.due.is_empty() || self.ask_at > self.now {
            return;
        }
        match node.read() {
            Ok(id) => self.asked.extend(self.due.drain(..).map(|read| (id, read))),
            // Without a leader there is no node to ask; one that has failed says so when polled.
            Err(_) => self.ask_at = self.now.plus(READ_PAUSE),
        }
    }

    /// Some reads have come to an end: answers those that may be, and asks again for the others.
    pub fn on_reads(&mut self, reads: Reads, node: &HostNode<M>) {
        let mut again = VecDeque::new();
        while let Some((_, read)) = self.asked.pop_front_if(|(id, _)| *id <= reads.upto) {
            if reads.is_ready {
                (read.answer)(Ok(node.machine()));
            } else {
                again.push_back(read);
            }
        }
        self.ask_later(again);
    }

    /// Another node has taken the place of the one that was asked.
    pub fn ask_again(&mut self) {
        let again = self.asked.drain(..).map(|(_, read)| read).collect();
        self.ask_later(again);
    }

    /// These have waited longer than those that are due.
    fn ask_later(&mut self, mut reads: VecDeque<Read<M>>) {
        if !reads.is_empty() {
            reads.append(&mut self.due);
            self.due = reads;
            self.ask_at = self.now;
        }
    }
}

/// How long a read waits before it looks for a leader again.
const READ_PAUSE: Ticks = Ticks(5000);
/// How many commands are under way at once; the others wait for their turn.
const MOST_SESSIONS: usize = 64;
