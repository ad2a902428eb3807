//! A member whose loop its user turns.

#[cfg(test)]
mod allocations;
#[cfg(test)]
mod calls;
mod contacts;
mod forward;
mod full_disk;
mod inquiry;
mod joining;
mod journal;
mod leaving;
mod membership;
mod moving;
mod operations;
mod other_cluster;
mod paths;
#[cfg(test)]
mod prompt;
mod removal;
mod start_over;
#[cfg(test)]
mod told;
mod waiting;

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{SystemTime, UNIX_EPOCH};

use coracle::message::Message;
use coracle::wire::{Header, Route, decode, is_reply, is_request};
use coracle::{
    Address, ClientRequest, Destination, Dropped, Epoch, Event, Index, NodeId, RoleName, Ticks,
};
use coracle_disk::News;
use log::{Level, debug, info, log_enabled, warn};

use crate::entries::Describe;
use crate::event_loop::EventLoop;
use crate::handle::{End, Ending, Handle};
use crate::keyring::Keyring;
use crate::limits::DATAGRAM_BYTES;
use crate::platform::{HostNode, ThreadMachine};
use crate::reload::Staleness;
use crate::request::{Request, Watcher};
use crate::roster::Roster;
use crate::seal::FastChecksum;
use crate::sealing::Addressee;
use crate::settings::Settings;
use crate::socket::Endpoint;
use crate::traffic::Traffic;
use crate::view::View;
use contacts::Contacts;
use forward::Forwarder;
use full_disk::Relief;
use joining::Asking;
use journal::Journal;
use leaving::Leaving;
use membership::Membership;
use moving::Moving;
use operations::Operations;
use other_cluster::OtherCluster;
use paths::Paths;
use removal::Removal;
pub use waiting::Questions;
use waiting::Waiting;

/// A member in single steps, for a program that wants the loop in hand.
///
/// [`turn`](Self::turn) is one round of it: [`pass_time`](Self::pass_time),
/// [`receive`](Self::receive), [`poll`](Self::poll) and [`wait`](Self::wait). Between rounds the program
/// does what it likes, but not for long: a leader that sends no heartbeats is replaced.
pub struct Steps<M: ThreadMachine> {
    event_loop: EventLoop,
    roster: Roster,
    settings: Settings,
    node: Box<HostNode<M>>,
    operations: Operations<M>,
    requests: Sender<Request<M>>,
    inbox: Receiver<Request<M>>,
    watchers: Vec<Watcher>,
    view: View,
    contacts: Contacts,
    moving: Moving,
    /// Whether it is taken in, while it asks for that.
    asking: Option<Asking>,
    /// Who leads in its place while its disk is full.
    relief: Relief,
    removal: Removal,
    other_cluster: OtherCluster,
    /// Whether the others have removed it while it was cut off.
    is_removed: bool,
    /// How it ends, once it is asked to.
    leaving: Option<Leaving>,
    is_killed: bool,
    ending: Arc<Ending>,
    /// Makes the state machine of a blank node that takes the place of this one.
    renewal: Option<Renewal<M>>,
    /// The time that the node knows of.
    now: Ticks,
    /// When all that looks at the node does so again, though nothing seems to have changed: if the loop is
    /// awake then.
    look_at: Ticks,
    /// When the loop wakes up for that.
    look_due: Ticks,
    incoming: Box<[u8]>,
    outgoing: Box<[u8]>,
    describe: Describe,
    journal: Journal,
    membership: Membership,
    paths: Paths,
    forwarder: Forwarder,
    /// Queries that wait for an answer worth telling.
    waiting: Waiting<M>,
    staleness: Staleness,
    wall_clock: fn() -> SystemTime,
    /// When the two are next copied into the status.
    refresh_at: Ticks,
}

/// The state machine of a member, and what belongs to it.
pub struct Machinery<M> {
    pub machine: M,
    pub renewal: Option<Renewal<M>>,
    pub questions: Option<Box<dyn Questions<M>>>,
}

/// Makes a state machine as it is at the start.
pub type Renewal<M> = Box<dyn Fn() -> M + Send>;

impl<M: ThreadMachine> Steps<M> {
    pub(crate) fn new(
        event_loop: EventLoop,
        (roster, settings): (Roster, Settings),
        Machinery { machine, renewal, questions }: Machinery<M>,
        describe: Describe,
    ) -> io::Result<Self> {
        info!("Node {} started on port {}", roster.id, roster.listen.port());
        let waker = event_loop.waker();
        let counted = (Arc::clone(&waker), event_loop.traffic.clone());
        let mut moving = Moving::new(&settings, &roster, Arc::clone(&waker))?;
        let node = settings.node((&roster, moving.address()), machine, counted)?;
        let mut contacts = Contacts::new(&roster, &settings, Arc::clone(&waker));
        let relief = Relief::new(settings.timing, settings.keys.clone(), Arc::clone(&waker));
        let removal = Removal::new(&settings, Arc::clone(&waker));
        let other_cluster = OtherCluster::new(&settings, Arc::clone(&waker));
        let asking = joining::ask(&settings, &mut moving, &node, waker)?;
        for (id, address) in asking.iter().flat_map(|asking| &asking.members) {
            contacts.meet(*id, *address);
        }
        let journal = Journal::new(&node, describe, settings.timing);
        let (requests, inbox) = channel();
        let patience = u64::try_from(settings.patience.as_micros()).map_or(Ticks::NEVER, Ticks);
        Ok(Self {
            operations: Operations::new(roster.listen, patience),
            requests,
            inbox,
            watchers: Vec::new(),
            view: View::of(&node),
            contacts,
            moving,
            asking,
            relief,
            removal,
            other_cluster,
            is_removed: false,
            leaving: None,
            is_killed: false,
            ending: Arc::default(),
            renewal,
            now: Ticks(0),
            look_at: Ticks(0),
            look_due: Ticks(0),
            incoming: vec![0; usize::from(u16::MAX)].into_boxed_slice(),
            outgoing: vec![0; usize::from(DATAGRAM_BYTES)].into_boxed_slice(),
            describe,
            journal,
            membership: Membership::default(),
            paths: Paths::default(),
            forwarder: Forwarder::new(),
            waiting: Waiting::new(questions),
            staleness: Staleness::default(),
            wall_clock: SystemTime::now,
            refresh_at: Ticks(0),
            event_loop,
            roster,
            settings,
            node,
        })
    }

    /// What other threads use the member by, and this one between two turns.
    pub fn handle(&self) -> Handle<M> {
        Handle::new(self.requests.clone(), self.event_loop.waker(), Arc::clone(&self.ending))
    }

    /// The member, without its socket and its clock.
    pub const fn node(&self) -> &HostNode<M> {
        &self.node
    }

    /// What this member sends, receives and syncs.
    pub const fn traffic(&self) -> &Traffic {
        &self.event_loop.traffic
    }

    /// Lets the program report credentials that it cannot reload. The member's status then has a warning.
    pub const fn staleness(&self) -> &Staleness {
        &self.staleness
    }

    /// Replaces the system's wall clock. The member only reports it in its status, where clients read it to choose
    /// the first fencing token of an epoch.
    pub const fn set_wall_clock(&mut self, clock: fn() -> SystemTime) {
        self.wall_clock = clock;
    }

    /// Turns until the member ends.
    ///
    /// # Errors
    /// As [`turn`](Self::turn).
    pub fn run(&mut self) -> io::Result<End> {
        loop {
            match self.turn() {
                Ok(None) => {}
                Ok(Some(end)) => return Ok(end),
                Err(error) => {
                    self.ending.tell(Err(error.to_string()));
                    return Err(error);
                }
            }
        }
    }

    /// Takes everything that has arrived, does everything that follows from it, and only then waits.
    /// Says how the member has ended, if it has.
    ///
    /// # Errors
    /// When the member cannot go on: its storage has failed, or its cluster refuses to take it in.
    pub fn turn(&mut self) -> io::Result<Option<End>> {
        self.pass_time()?;
        self.receive();
        let end = self.poll()?;
        if end.is_none() {
            self.wait()?;
        }
        Ok(end)
    }

    /// Tells the member the time, and what has become durable.
    ///
    /// # Errors
    /// When its storage has failed.
    pub fn pass_time(&mut self) -> io::Result<()> {
        self.tell_time(self.event_loop.now());
        self.operations.tick(self.now, self.node.raft().leader());
        let News { durable, saved, .. } = self.node.storage_mut().take_news()?;
        if let Some(receipt) = durable {
            self.node.durable(receipt);
        }
        if let Some(outcome) = saved {
            self.node.saved(outcome);
        }
        Ok(())
    }

    fn tell_time(&mut self, now: Ticks) {
        self.node.tick(now.since(self.now));
        self.now = now;
    }

    /// Takes the datagrams that have arrived, but no more than 1,024, so that time goes on, and
    /// what was asked by way of handles.
    pub fn receive(&mut self) {
        let mut incoming = std::mem::take(&mut self.incoming);
        for _ in 0..MOST_AT_ONCE {
            let Some((length, from)) = self.event_loop.receive(&mut incoming) else { break };
            // The process may have been stopped since it looked at the clock, and a lease have ended.
            self.tell_time(self.event_loop.received_at());
            self.take_datagram(from, incoming.get(..length).unwrap_or_default());
        }
        self.incoming = incoming;
        while let Ok(request) = self.inbox.try_recv() {
            self.take_request(request);
        }
    }

    fn take_datagram(&mut self, from: Endpoint, datagram: &[u8]) {
        if let Some(id) = self.contacts.hear(&self.node, (from, datagram), self.now) {
            self.challenge(id, from);
        }
        if is_reply(datagram) && self.take_reply(from, datagram) {
            return;
        }
        self.journal.on_received(&self.node, datagram, self.now);
        if is_request(datagram) {
            self.refresh_status();
            if self.take_client_request(from, datagram) {
                return;
            }
        }
        if let Err(error) = self.node.receive(from, datagram) {
            self.on_dropped(from, datagram, error);
        }
    }

    /// Updates the parts of the status that only the host knows, at most once per interval.
    fn refresh_status(&mut self) {
        if self.now < self.refresh_at {
            return;
        }
        self.refresh_at = self.now.plus(LOOK_INTERVAL);
        let mut stale = self.staleness.credentials();
        stale.keys = self.settings.keys.as_ref().is_some_and(Keyring::is_stale);
        self.node.report_stale(stale);
        // Zero tells clients that the date is unknown.
        let date = (self.wall_clock)().duration_since(UNIX_EPOCH);
        self.node.report_date(date.map_or(0, |date| date.as_secs()));
    }

    /// Sends a second address of this member what stops a clone.
    #[cold]
    fn challenge(&mut self, id: NodeId, at: Endpoint) {
        if let Some(length) = self.node.challenge(id, &mut self.outgoing) {
            self.send_outgoing(Addressee { id: Some(id), at }, length);
        }
    }

    #[cold]
    fn on_dropped(&mut self, from: Endpoint, datagram: &[u8], why: Dropped) {
        tell_dropped(from, why);
        if why == Dropped::Misdirected || why == Dropped::UnknownSender {
            let (node, buffer) = (&self.node, &mut self.outgoing);
            let answer =
                self.other_cluster.on_dropped(node, from.remote, datagram, buffer, self.now);
            if let Some((id, length)) = answer {
                self.send_outgoing(Addressee { id: Some(id), at: from }, length);
            }
        }
    }

    fn send_outgoing(&mut self, to: Addressee, length: usize) {
        self.event_loop.send(to, self.outgoing.get(..length).unwrap_or_default());
    }

    /// Takes a reply to a request of the own program, or to one that was passed on. Whether it was one.
    #[inline(never)]
    fn take_reply(&mut self, from: Endpoint, datagram: &[u8]) -> bool {
        if self.operations.receive(from.remote, datagram) {
            return true;
        }
        let asker = self.forwarder.asker(datagram);
        if let Some(at) = asker {
            self.event_loop.send(Addressee { id: None, at }, datagram);
        }
        asker.is_some()
    }

    /// Takes a client's request, unless the node may have it as it is.
    #[inline(never)]
    fn take_client_request(&mut self, from: Endpoint, datagram: &[u8]) -> bool {
        let leads = self.node.raft().role() == RoleName::Leader;
        // A leader that logs little need not know what is asked.
        if leads && !log_enabled!(Level::Info) && !self.waiting.is_wanted() {
            return false;
        }
        let Ok((Header { number, route: Route::Client(route) }, Message::Request(request))) =
            decode(datagram, &FastChecksum)
        else {
            return false;
        };
        let request = ClientRequest { route, number, request, length: datagram.len() };
        self.membership.on_request(&self.node, &request.request);
        let query = waiting::read_query::<M>(&request);
        let is_renewal = query.as_ref().is_some_and(M::is_renewal);
        if !leads
            && let Some(leader) = self.node.raft().leader()
            && let Some(at) = self.locate(leader)
            && self.forwarder.takes(from, &request, is_renewal, self.now)
        {
            self.event_loop.send(Addressee { id: Some(leader), at }, datagram);
            return true;
        }
        if let Some(query) = query.filter(|_| !is_renewal)
            && self.keeps((from, datagram), &request, &query)
        {
            return true;
        }
        if let Err(error) = self.node.receive_request(from, &request) {
            tell_dropped(from, error);
        }
        true
    }

    /// Takes what was asked by way of a handle.
    #[inline(never)]
    fn take_request(&mut self, request: Request<M>) {
        // As with a datagram: what was asked now is answered as of now.
        self.tell_time(self.event_loop.now());
        self.refresh_status();
        match request {
            Request::Command(bytes, promise) => self.operations.command(bytes, promise),
            Request::Read(answer) => self.operations.read(answer),
            Request::Look(look) => look(&self.node),
            Request::Watch(mut watcher) => {
                watcher(&self.view);
                self.watchers.push(watcher);
            }
            Request::Leave(reason) => {
                let timing = self.settings.timing;
                self.leaving.get_or_insert_with(|| Leaving::new(reason, timing));
            }
            Request::Kill => self.is_killed = true,
        }
    }

    /// Does everything that follows from what has arrived, and says how the member has ended, if it
    /// has.
    ///
    /// # Errors
    /// When the member cannot go on.
    pub fn poll(&mut self) -> io::Result<Option<End>> {
        if self.is_killed {
            return Ok(Some(self.end(End::Killed)));
        }
        self.heed_refusal()?;
        self.node.name_key(self.event_loop.key_name());
        if let Some(leaving) = &mut self.leaving {
            leaving.begin(&mut self.node, self.now);
        }
        self.poll_all()?;
        // Others wait for what is due: it leaves before anything is looked at.
        self.event_loop.flush();
        if self.may_have_news() {
            self.look()?;
        }
        if self.is_removed || self.node.raft().is_removed() {
            return Ok(Some(self.end(End::Removed)));
        }
        let has_left = |leaving: &Leaving| leaving.is_over(&self.node, self.now);
        let has_left = self.leaving.as_ref().is_some_and(has_left);
        Ok(has_left.then(|| self.end(End::Left)))
    }

    /// Whether there may be something to tell of the node, or to do about how it is. Datagrams that change
    /// only its log are no such news; while it knows no leader, each answer is.
    fn may_have_news(&self) -> bool {
        self.now >= self.look_at
            || self.event_loop.was_called()
            || self.view.leader.is_none()
            || log_enabled!(Level::Info)
            || self.view.is_outdated(&self.node)
    }

    /// Has everything look at the node that tells of it, or that does something about how it is.
    ///
    /// It stands apart, like all that is seldom done: a node that wakes up for a datagram pays for each page of
    /// memory that its way leads through.
    #[cold]
    fn look(&mut self) -> io::Result<()> {
        self.journal.update(&self.node, &self.roster, self.now);
        self.paths.update(&self.node, self.now);
        self.membership.update(&self.node);
        self.contacts.update(&self.node, self.now);
        self.moving.update(&self.node, (&self.roster, &self.contacts), self.now);
        // Questions of its own would pass by a filter.
        if self.event_loop.filter.is_none() {
            self.relief.update(&mut self.node, &self.contacts, self.now);
            let is_asking = self.asking.as_ref().is_some_and(Asking::goes_on);
            self.is_removed = self.removal.update(&self.node, &self.contacts, is_asking, self.now);
            if !is_asking {
                self.other_cluster.rejoin(&self.node, &self.roster, &mut self.moving, self.now);
            }
        }
        if !self.node.raft().is_receiving_snapshot() {
            self.node.storage_mut().discard_staged();
        }
        self.start_over_if_halted()?;
        if self.view.is_outdated(&self.node) {
            self.view = View::of(&self.node);
            self.watchers.iter_mut().for_each(|watcher| watcher(&self.view));
        }
        let due = self.contacts.deadline();
        self.look_due = self.journal.deadline().map_or(due, |at| at.min(due));
        self.look_at = self.now.plus(LOOK_INTERVAL).min(self.look_due);
        Ok(())
    }

    #[cold]
    fn end(&self, end: End) -> End {
        self.ending.tell(Ok(end));
        end
    }

    /// Waits for a datagram, a handle, the disk, or the time at which something is due.
    ///
    /// # Errors
    /// When the system cannot wait.
    pub fn wait(&mut self) -> io::Result<()> {
        let node = self.node.next_timeout().map(|span| self.now.plus(span));
        let leaving = self.leaving.as_ref().and_then(Leaving::deadline);
        let asked = if self.operations.is_idle() { None } else { self.operations.deadline() };
        let others = [self.waiting.deadline(), leaving, Some(self.look_due)];
        let deadline = node.into_iter().chain(asked).chain(others.into_iter().flatten()).min();
        self.event_loop.wait(deadline)
    }

    /// What is told of the node begins anew with it.
    #[cold]
    fn begin_journal(&mut self) {
        self.journal = Journal::new(&self.node, self.describe, self.settings.timing);
        self.membership = Membership::default();
    }

    /// A node that has become a member was refused only what it had already.
    fn heed_refusal(&self) -> io::Result<()> {
        let Some(why) = self.asking.as_ref().and_then(Asking::refusal) else { return Ok(()) };
        let raft = self.node.raft();
        if raft.configuration().find(raft.member()).is_some() {
            return Ok(());
        }
        Err(io::Error::other(format!("node {} did not join: {why}", self.roster.id)))
    }

    fn locate(&self, id: NodeId) -> Option<Endpoint> {
        let mut members = self.node.raft().configuration().members.iter();
        let stated = members.rfind(|member| member.member.id == id).map(|member| &member.address);
        self.contacts.locate(id, stated.unwrap_or(&Address::EMPTY))
    }

    /// Polls until neither the node nor the clients of its own program have anything left. What they
    /// say to each other takes no way over the socket.
    fn poll_all(&mut self) -> io::Result<()> {
        if self.operations.is_idle() && self.waiting.is_idle() {
            return self.poll_node();
        }
        self.poll_in_turn()
    }

    #[inline(never)]
    fn poll_in_turn(&mut self) -> io::Result<()> {
        loop {
            self.operations.begin_reads(&mut self.node);
            self.poll_node()?;
            let has_asked = self.ask_for_waiting();
            if !self.poll_operations() && !has_asked {
                return Ok(());
            }
        }
    }

    #[inline(never)]
    fn poll_node(&mut self) -> io::Result<()> {
        loop {
            let event = match self.node.poll(&mut self.outgoing) {
                Ok(event) => event,
                Err(error) => return self.on_stopped(&error),
            };
            match event {
                Some(Event::Send { to: Destination::Peer(id, address), datagram }) => {
                    let is_whole = !self.node.storage_mut().take_missing();
                    if is_whole && let Some(at) = self.contacts.locate(id, &address) {
                        let known = (&*self.node, &self.roster);
                        self.journal.on_sent(known, (id, datagram), self.now);
                        self.event_loop.send(Addressee { id: Some(id), at }, datagram);
                    }
                    // A follower's answer does not wait while its state machine applies earlier commands.
                    let raft = self.node.raft();
                    if raft.applied() < raft.commit() && raft.role() == RoleName::Follower {
                        self.event_loop.flush();
                    }
                }
                Some(Event::Send { to: Destination::Client(to), datagram }) => {
                    if to.remote == self.roster.listen {
                        self.operations.receive(to.remote, datagram);
                    } else {
                        self.event_loop.send(Addressee { id: None, at: to }, datagram);
                    }
                }
                Some(Event::Reads(reads)) => self.operations.on_reads(reads, &self.node),
                Some(Event::Applied { .. }) => {}
                Some(Event::LeftEpoch { epoch }) => self.on_left(epoch),
                Some(Event::Restored { last }) => self.tell_restored(last.index),
                None => return Ok(()),
            }
        }
    }

    #[cold]
    fn on_left(&mut self, epoch: Epoch) {
        warn!(
            "Node {} starts over: it held no data of epoch {epoch}, which can never elect a leader again",
            self.node.raft().member().id
        );
        self.begin_journal();
    }

    #[cold]
    fn tell_restored(&self, last: Index) {
        let id = self.node.raft().member().id;
        info!("Node {id} continues from a snapshot up to index {last}");
    }

    /// Whether the node may have something to do now.
    fn poll_operations(&mut self) -> bool {
        let mut has_spoken = false;
        while let Some(length) = self.operations.poll(&mut self.outgoing) {
            has_spoken = true;
            let raft = self.node.raft();
            let leader = raft.leader().filter(|_| raft.role() != RoleName::Leader);
            let leader =
                leader.and_then(|id| Some(Addressee { id: Some(id), at: self.locate(id)? }));
            let datagram = self.outgoing.get(..length).unwrap_or_default();
            if let Some(to) = leader {
                self.event_loop.send(to, datagram);
            } else if let Err(error) = self.node.receive(self.roster.listen.into(), datagram) {
                debug!("our own datagram is dropped: {error:?}");
            }
        }
        has_spoken
    }
}

/// Threads that wait for the end of a member learn of this one too.
impl<M: ThreadMachine> Drop for Steps<M> {
    fn drop(&mut self) {
        self.ending.tell(if std::thread::panicking() {
            Err("its thread has panicked".to_owned())
        } else {
            Ok(End::Killed)
        });
    }
}

#[cold]
fn tell_dropped(from: Endpoint, why: Dropped) {
    debug!("a datagram from {from} is dropped: {why:?}");
}

const MOST_AT_ONCE: usize = 1024;
/// Less than people notice, and more than a command takes.
const LOOK_INTERVAL: Ticks = Ticks(10_000);
