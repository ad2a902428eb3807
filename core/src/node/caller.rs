//! A client built into a member, whose commands take effect once whichever member leads.

use rand_core::Rng;

use super::{Destination, Event, Node, Platform, PollResult, ResponseOf};
use crate::client::{
    Client, ClientOptions, ClientSetupError, Fate, MachineClient, MachineEvent, Server, StartError,
};
use crate::machine::StateMachine;
use crate::types::Ticks;
use crate::wire;

/// Runs commands and queries for the program that drives a [`Node`], whichever member leads.
///
/// [`Node::propose`] works only on the leader, and its proposals may be lost when leadership
/// changes. A caller sends each command to the leader, which may be its own node, and retries until
/// it gets a response. The command takes effect once, and queries are linearizable. It runs one
/// operation at a time.
///
/// It wraps the node: call its [`step`](Self::step), [`poll`](Self::poll) and
/// [`next_timeout`](Self::next_timeout) instead of the node's, and [`finished`](Self::finished)
/// once `poll` returns `None`. `BYTES` is the maximum size of a command, query, response or answer.
///
/// ```
/// # use coracle::*;
/// # struct Sum(u64);
/// # impl StateMachine for Sum {
/// #     type Command<'a> = u64; type Response = u64; type Query = (); type Answer<'a> = u64;
/// #     fn apply(&mut self, number: u64) -> u64 { self.0 += number; self.0 }
/// #     fn query(&self, _: &()) -> u64 { self.0 }
/// #     fn snapshot<K: Sink>(&self, _: &mut K) -> Result<(), Full> { Ok(()) }
/// #     fn restore<K: Source>(&mut self, _: &mut K) -> Result<(), BadSnapshot> { Ok(()) }
/// # }
/// # struct Board;
/// # impl Platform for Board {
/// #     type Memory = Array<4096, 128>; type Random = RandomFn<fn() -> u64>; type Seal = Checksum;
/// #     type Storage = Volatile; type Machine = Sum; type Address = u8;
/// # }
/// # fn hardware_random() -> u64 { 4 }
/// # fn send(_: Destination<u8>, _: &[u8]) {}
/// # let options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(50)));
/// # let random = RandomFn(hardware_random as fn() -> u64);
/// # let raft = Raft::new(&options, &[], Array::zeroed(), random, Checksum).unwrap();
/// # let mut node = Node::<Board, 4, 4, 4>::new(raft, Volatile, Sum(0));
/// // 1 is this node's address, and a tick is a millisecond.
/// let mut caller = Caller::<Board, _, 64>::new(&node, 1, Checksum, random, Ticks(20)).unwrap();
/// caller.command(&5).unwrap();
///
/// # for now in 0..100 {
/// # node.tell_time(Ticks(now));
/// let mut buffer = [0; 1200];
/// while let Some(event) = caller.poll(&mut node, &mut buffer).unwrap() {
///     if let Event::Send { to, datagram } = event {
///         send(to, datagram);
///     }
/// }
/// if let Some(MachineEvent::Applied { response, .. }) = caller.finished(&mut buffer) {
///     assert_eq!(response, 5);
/// #   return;
/// }
/// # }
/// # panic!("it never took effect");
/// ```
#[derive(Debug)]
pub struct Caller<P: Platform, R, const BYTES: usize> {
    /// Its only server is the current leader.
    client: MachineClient<P::Machine, (), P::Seal, R, 1, BYTES>,
    /// This node's address, used as the source of requests to itself.
    own: P::Address,
}

/// A node's event, without the borrow of the buffer.
enum Yield<A, R> {
    Event(Event<'static, A, R>),
    Datagram(Destination<A>, usize),
}

impl<P: Platform, R: Rng, const BYTES: usize> Caller<P, R, BYTES> {
    /// Creates a caller for `node`.
    ///
    /// `own` is the node's address, which no client or other member may share. `retry_min` is the
    /// first retry timeout, and should exceed the usual response time.
    ///
    /// # Errors
    /// [`ClientSetupError`] if `retry_min` or the node's datagram size is invalid.
    pub fn new<const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
        node: &Node<P, MEMBERS, SESSIONS, PENDING>,
        own: P::Address,
        seal: P::Seal,
        random: R,
        retry_min: Ticks,
    ) -> Result<Self, ClientSetupError> {
        let options = ClientOptions::new(node.raft.cluster(), retry_min);
        let options = ClientOptions { datagram: node.raft.datagram(), ..options };
        Self::with_options(options, own, seal, random)
    }

    /// Like [`new`](Self::new), for a node that does not exist yet.
    pub(crate) fn with_options(
        options: ClientOptions,
        own: P::Address,
        seal: P::Seal,
        random: R,
    ) -> Result<Self, ClientSetupError> {
        let client = Client::new(options, &[Server::new(())], random, seal)?;
        Ok(Self { client: MachineClient::new(client), own })
    }

    /// Starts a command.
    ///
    /// # Errors
    /// See [`Client::command`].
    pub fn command(
        &mut self,
        command: &<P::Machine as StateMachine>::Command<'_>,
    ) -> Result<(), StartError> {
        self.client.command(command)
    }

    /// Starts a linearizable read.
    ///
    /// # Errors
    /// See [`Client::command`].
    pub fn query(&mut self, query: &<P::Machine as StateMachine>::Query) -> Result<(), StartError> {
        self.client.query(query)
    }

    /// Whether another operation can be started.
    #[must_use]
    pub const fn is_idle(&self) -> bool {
        self.client.client().is_idle()
    }

    /// Cancels the current operation; see [`Client::cancel`].
    pub const fn cancel(&mut self) -> Fate {
        self.client.cancel()
    }

    /// Handles a datagram for the node or for this caller.
    ///
    /// # Errors
    /// See [`Node::step`]. Late replies to this caller are dropped silently.
    pub fn step<const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
        &mut self,
        node: &mut Node<P, MEMBERS, SESSIONS, PENDING>,
        from: P::Address,
        datagram: &[u8],
    ) -> Result<(), crate::Dropped> {
        if self.is_for_us(datagram) {
            // The client counts what it drops.
            let _late = self.client.client_mut().step_for::<false>((), datagram);
            return Ok(());
        }
        node.step(from, datagram)
    }

    fn is_for_us(&self, datagram: &[u8]) -> bool {
        wire::client_of(datagram) == Some(self.client.client().id()) && wire::is_reply(datagram)
    }

    /// Like [`Node::poll`], but also yields this caller's requests.
    ///
    /// # Errors
    /// See [`Node::poll`].
    pub fn poll<'b, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
        &mut self,
        node: &mut Node<P, MEMBERS, SESSIONS, PENDING>,
        buffer: &'b mut [u8],
    ) -> PollResult<'b, P> {
        self.client.tell_time(node.raft.now());
        loop {
            // A request that waits for a leader is known to have had no effect if it is cancelled.
            if node.raft.leader().is_some()
                && let Some(length) = self.next_request(buffer)
            {
                match node.raft.route_to_leader() {
                    Some((id, at)) => {
                        return Ok(super::send(Destination::Peer(id, at), buffer, length));
                    }
                    // Our node leads.
                    None => {
                        let request = buffer.get(..length).unwrap_or_default();
                        let _dropped = node.step(self.own, request);
                    }
                }
            }
            let yielded = match node.poll(buffer)? {
                None => {
                    self.leave_ended_session(node);
                    return Ok(None);
                }
                Some(Event::Send { to, datagram }) => Yield::Datagram(to, datagram.len()),
                Some(Event::Applied { entry, response }) => {
                    Yield::Event(Event::Applied { entry, response })
                }
                Some(Event::Reads(reads)) => Yield::Event(Event::Reads(reads)),
                Some(Event::Restored { last }) => Yield::Event(Event::Restored { last }),
                Some(Event::LeftEpoch { epoch }) => Yield::Event(Event::LeftEpoch { epoch }),
            };
            match yielded {
                Yield::Datagram(to, length) => {
                    let datagram = buffer.get(..length).unwrap_or_default();
                    if to != Destination::Client(self.own) {
                        return Ok(super::send(to, buffer, length));
                    }
                    let _late = self.client.client_mut().step_for::<false>((), datagram);
                }
                Yield::Event(event) => return Ok(Some(event)),
            }
        }
    }

    /// The length of the next request, if any. A finished operation is left for `finished`.
    fn next_request(&mut self, buffer: &mut [u8]) -> Option<usize> {
        if self.is_finished() {
            return None;
        }
        match self.client.poll_for::<false>(buffer)? {
            MachineEvent::Send { datagram, .. } => Some(datagram.len()),
            MachineEvent::Applied { .. }
            | MachineEvent::Answered { .. }
            | MachineEvent::Ended(_) => None,
        }
    }

    /// Takes the operation's outcome, if it has finished. Another operation can then be started.
    /// Never returns [`MachineEvent::Send`].
    pub fn finished<'b>(
        &mut self,
        buffer: &'b mut [u8],
    ) -> Option<MachineEvent<'b, (), ResponseOf<P>>> {
        if self.is_finished() { self.client.poll_for::<false>(buffer) } else { None }
    }

    /// Whether an outcome waits to be taken.
    pub(crate) const fn is_finished(&self) -> bool {
        self.client.client().is_finished()
    }

    /// Gives up a session of an earlier epoch, so that the next command opens a new one. In the old
    /// one it would end with an unknown outcome.
    fn leave_ended_session<const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
        &mut self,
        node: &Node<P, MEMBERS, SESSIONS, PENDING>,
    ) {
        let client = self.client.client_mut();
        let is_ended = client.session_epoch().is_some_and(|it| it != node.raft.hard_state().epoch);
        if is_ended && client.is_idle() {
            client.drop_session();
        }
    }

    /// The ticks until the next timer of the node or this caller expires.
    #[must_use]
    pub fn next_timeout<const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
        &self,
        node: &Node<P, MEMBERS, SESSIONS, PENDING>,
    ) -> Option<Ticks> {
        let can_act = node.raft.leader().is_some() || self.is_finished();
        node.next_timeout().into_iter().chain(self.client.next_timeout().filter(|_| can_act)).min()
    }
}
