//! A complete member: protocol, storage, state machine and client sessions.
//!
//! This is the only place that orders *persist, apply, send*.

mod admin;
mod apply;
#[cfg(feature = "alloc")]
mod backlog;
mod caller;
mod command;
mod copies;
mod image;
mod levels;
#[cfg(feature = "alloc")]
mod long;
mod long_log;
mod pending;
#[cfg(feature = "alloc")]
mod rehearsal;
mod reply;
mod request;
mod sessions;
mod setup;
mod snapshot;
mod state;
mod survivor;
#[cfg(feature = "alloc")]
mod switch;

pub use caller::Caller;
pub use command::Content as CommandContent;
#[cfg(feature = "alloc")]
pub use command::Opening;
pub use image::RetireError;
#[cfg(feature = "alloc")]
pub use long::{LONG_LEVEL, LongLimits, LongReadiness, session_switch};
#[cfg(feature = "alloc")]
pub use switch::MIN_SESSIONS;

use core::num::NonZeroU64;

use rand_core::Rng;

use crate::destination::Destination;
use crate::log::Memory;
#[cfg(feature = "alloc")]
use crate::machine::offload::Offload;
use crate::machine::{SmallMembers, StateMachine};
use crate::message::Signal;
use crate::raft::{
    BufferTooSmall, ClientRequest, Dropped, Output, ProposalFate, ProposeError, Raft, ReadError,
    ReadId, Reads, Received, Situation, Violation,
};
use crate::seal::Seal;
#[cfg(feature = "alloc")]
use crate::status::Outsiders;
use crate::status::{Gauge, RoleName, SpareKeys, StaleCredentials, Status};
use crate::storage::{Persisted, Receipt, Storage, Upcoming};
use crate::types::{EntryId, Epoch, MemberId, NodeId, Ticks};
use pending::PendingTable;
use sessions::Sessions;
use survivor::Founder;

/// The types of a node's components. Define it once per application:
///
/// ```
/// # use coracle::*;
/// # struct Counter; struct Random;
/// # impl StateMachine for Counter {
/// #     type Command<'a> = u8; type Response = (); type Query = (); type Answer<'a> = ();
/// #     fn apply(&mut self, _: u8) {} fn query(&self, _: &()) {}
/// #     fn snapshot<K: Sink>(&self, _: &mut K) -> Result<(), Full> { Ok(()) }
/// #     fn restore<K: Source>(&mut self, _: &mut K) -> Result<(), BadSnapshot> { Ok(()) }
/// # }
/// # impl rand_core::TryRng for Random {
/// #     type Error = core::convert::Infallible;
/// #     fn try_next_u32(&mut self) -> Result<u32, Self::Error> { Ok(4) }
/// #     fn try_next_u64(&mut self) -> Result<u64, Self::Error> { Ok(4) }
/// #     fn try_fill_bytes(&mut self, _: &mut [u8]) -> Result<(), Self::Error> { Ok(()) }
/// # }
/// struct Board;
/// impl Platform for Board {
///     type Memory = Array<4096, 128>;
///     type Random = Random;
///     type Seal = Checksum;
///     type Storage = Volatile;
///     type Machine = Counter;
///     type Address = [u8; 6];
/// }
/// type Member = Node<Board, 4, 8, 4>;
/// ```
pub trait Platform {
    /// The log's memory.
    type Memory: Memory;
    /// The generator for identities and election timeouts. Its output must differ between nodes.
    type Random: Rng;
    /// The integrity check of each datagram.
    type Seal: Seal;
    /// The storage.
    type Storage: Storage;
    /// The state machine.
    type Machine: StateMachine;
    /// The address of a client. Members are addressed by their ids.
    type Address: Copy + PartialEq;
}

/// A member of a cluster. The caller supplies the clock and the network.
///
/// Its capacities are `MEMBERS` members including itself, `SESSIONS` client sessions (the same on
/// every node) and `PENDING` waiting requests. [`limit`](Self::limit) lowers the last two.
///
/// The driver passes in every datagram that has arrived, polls until `None`, and then waits for the
/// next datagram or timeout. One write then covers the whole batch.
pub struct Node<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize> {
    raft: Raft<P::Memory, P::Random, P::Seal, MEMBERS>,
    storage: P::Storage,
    machine: P::Machine,
    sessions: Sessions<<P::Machine as StateMachine>::Response, SESSIONS>,
    pending: PendingTable<P, PENDING>,
    #[cfg(feature = "alloc")]
    long: long::Long,
    #[cfg(feature = "alloc")]
    switch: switch::Switch,
    /// The handler for recovery requests. Without it they are refused, and their code is not
    /// linked.
    founder: Option<Founder<Self, P>>,
    /// The number of the last answer to a client.
    reply_number: u64,
    /// Whether the storage has failed, which stops the node.
    has_stopped: bool,
    /// The name of the sealing key, for the status.
    key: u8,
    spare_keys: Option<SpareKeys>,
    stale: StaleCredentials,
    #[cfg(feature = "alloc")]
    outsiders: Outsiders,
    /// The wall clock in seconds since 1970, for its status.
    date: Option<NonZeroU64>,
    /// The host's findings about the state machine, for the status.
    #[cfg(feature = "alloc")]
    diverged_from: Option<NodeId>,
    #[cfg(feature = "alloc")]
    has_bad_snapshot: bool,
    /// Whether committed commands wait, so that the host can serve its socket.
    #[cfg(feature = "alloc")]
    is_apply_paused: bool,
    /// Used only if the state machine runs ahead on another thread.
    #[cfg(feature = "alloc")]
    rehearsal: rehearsal::Rehearsal<SESSIONS>,
    /// The storage error, until it is reported.
    failure: Option<<P::Storage as Storage>::Error>,
}

/// Run-time limits on a node's tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TableLimits {
    /// The maximum number of open sessions while this node leads.
    pub sessions: usize,
    /// The maximum number of pending requests.
    pub pending: usize,
}

impl TableLimits {
    /// Creates limits for sessions and pending requests.
    #[must_use]
    pub const fn new(sessions: usize, pending: usize) -> Self {
        Self { sessions, pending }
    }
}

/// An action for the driver, or a notification.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Event<'b, A, R> {
    /// Send this datagram.
    Send {
        /// The receiver.
        to: Destination<A>,
        /// The datagram, in the buffer passed to `poll`.
        datagram: &'b [u8],
    },
    /// A command has taken effect. A restarted node applies old commands again, so check
    /// [`Node::is_replay`] before you act on one.
    Applied {
        /// Its entry, as returned by [`Node::propose`].
        entry: EntryId,
        /// The response of the state machine.
        response: R,
    },
    /// Reads started with [`Node::read`] are ready, or have failed.
    Reads(Reads),
    /// A leader's snapshot has replaced the state.
    Restored {
        /// The last entry that the snapshot covers. Entries up to it get no [`Event::Applied`].
        last: EntryId,
    },
    /// The epoch can never elect a leader again, and the node held no acknowledged data. It is now
    /// blank, with a new incarnation and the initial state.
    LeftEpoch {
        /// The epoch that it left. Nothing proposed there will be applied, and the next epoch's
        /// indices start at one.
        epoch: Epoch,
    },
}

/// An error from [`Node::poll`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum NodeError<E> {
    /// The buffer is too small. Nothing was lost; poll again with a larger one.
    BufferTooSmall(BufferTooSmall),
    /// The storage failed and the node has stopped. Restart it from what is stored.
    Storage(E),
    /// A leader's snapshot is invalid for this state machine, or too large. The node has stopped;
    /// its storage is unchanged.
    Snapshot,
    /// The log opens more sessions than this node can hold, so its state would diverge. The node
    /// has stopped, and needs a larger capacity.
    Sessions {
        /// The required session capacity.
        needed: u64,
    },
    /// An invariant was violated, and the node has stopped.
    Violation(Violation),
    /// The node had already stopped.
    Dead,
}

impl<E: core::fmt::Display> core::fmt::Display for NodeError<E> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::BufferTooSmall(BufferTooSmall { needed }) => {
                write!(f, "the datagram buffer has fewer than {needed} bytes")
            }
            Self::Storage(error) => write!(f, "the storage has failed: {error}"),
            Self::Snapshot => f.write_str("a leader's snapshot cannot be restored here"),
            Self::Sessions { needed } => {
                write!(f, "there is no room for {needed} sessions of clients, as other nodes have")
            }
            Self::Violation(Violation::Level) => f.write_str(
                "the log has commands that a later version of this program has brought: start that version",
            ),
            Self::Violation(Violation::Undecodable) => f.write_str(
                "the log has a committed command that this program cannot decode: upgrade it to the \
                 version of the other members, and it continues",
            ),
            Self::Violation(Violation::RolledBack) => f.write_str(
                "the node lacks entries that it has acknowledged, so it was restored from an earlier copy or \
                 cloned: start it with empty storage, and it joins again",
            ),
            Self::Violation(violation) => write!(f, "an invariant was broken: {violation:?}"),
            Self::Dead => f.write_str("the node had stopped before"),
        }
    }
}

/// The [`Raft`] of a node on this platform.
pub type RaftOf<P, const MEMBERS: usize> =
    Raft<<P as Platform>::Memory, <P as Platform>::Random, <P as Platform>::Seal, MEMBERS>;

type ResponseOf<P> = <<P as Platform>::Machine as StateMachine>::Response;

type PollResult<'b, P> = Result<
    Option<Event<'b, <P as Platform>::Address, ResponseOf<P>>>,
    NodeError<<<P as Platform>::Storage as Storage>::Error>,
>;

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Limits the node's tables to less than their capacity, but at least one slot each.
    ///
    /// The leader's session limit is replicated through the log. Nodes may therefore have different
    /// limits, but must have the same capacity.
    pub fn limit(&mut self, limits: TableLimits) {
        self.sessions.limit(limits.sessions);
        self.pending.limit(limits.pending);
    }

    /// Tells the state machine what the other members can hold; see [`StateMachine::fit`].
    pub(crate) fn fit(&mut self, small: SmallMembers) -> bool {
        self.machine.fit(small)
    }

    /// See [`Raft::never_lead`].
    pub const fn never_lead(&mut self) {
        self.raft.never_lead();
    }

    /// See [`Raft::stay_contradicted`].
    pub fn stay_contradicted(&mut self, leader: NodeId) {
        self.raft.stay_contradicted(leader);
    }

    /// See [`Raft::set_millisecond`].
    pub fn set_millisecond(&mut self, millisecond: Ticks) {
        self.raft.set_millisecond(millisecond);
    }

    /// Stops granting promises for a leader's [`Lease`](crate::Lease).
    pub(crate) const fn withhold_promises(&mut self) {
        self.raft.withhold_promises();
    }

    /// See [`Raft::keep_promise`].
    pub fn keep_promise(&mut self, duration: Ticks) {
        self.raft.keep_promise(duration);
    }

    /// See [`Raft::was_down_for`].
    pub const fn was_down_for(&mut self, downtime: Ticks) {
        self.raft.was_down_for(downtime);
    }

    /// See [`Raft::listen_before_forming`].
    pub const fn listen_before_forming(&mut self, duration: Ticks) {
        self.raft.listen_before_forming(duration);
    }

    /// See [`Raft::challenge`].
    pub(crate) fn challenge(&mut self, id: NodeId, buffer: &mut [u8]) -> Option<usize> {
        self.raft.challenge(id, buffer)
    }

    /// See [`Raft::write_rejection`].
    #[cfg(feature = "alloc")]
    pub(crate) fn write_rejection(&mut self, buffer: &mut [u8]) -> Option<usize> {
        if self.has_stopped { None } else { self.raft.write_rejection(buffer) }
    }

    /// See [`Raft::need_copies`].
    pub const fn need_copies(&mut self, copies: u8) {
        self.raft.need_copies(copies);
    }

    /// Sets the key name that the status reports. Zero means unsealed.
    pub const fn name_key(&mut self, key: u8) {
        self.key = key;
    }

    /// Reports [`Envelope::spare_keys`](crate::Envelope::spare_keys) in its status, so that an
    /// unfinished rotation can be seen.
    pub const fn report_spare_keys(&mut self, keys: SpareKeys) {
        self.spare_keys = Some(keys);
    }

    /// Reports in its status whom the host has turned away. Clients see that only with the spare
    /// keys.
    #[cfg(feature = "alloc")]
    pub(crate) const fn report_outsiders(&mut self, outsiders: Outsiders) {
        self.outsiders = outsiders;
    }

    /// Reports in its status which credentials are out of date.
    pub(crate) const fn report_stale(&mut self, stale: StaleCredentials) {
        self.stale = stale;
    }

    /// Reports the wall clock in its status, in seconds since 1970; zero if it is unknown.
    pub(crate) const fn report_date(&mut self, seconds: u64) {
        self.date = NonZeroU64::new(seconds);
    }

    /// Reports in its status a member whose state differs, and whether its last snapshot could not
    /// be restored.
    #[cfg(feature = "alloc")]
    pub(crate) const fn report_machine(
        &mut self,
        diverged_from: Option<NodeId>,
        has_bad_snapshot: bool,
    ) {
        self.diverged_from = diverged_from;
        self.has_bad_snapshot = has_bad_snapshot;
    }

    /// Advances time by `elapsed` ticks.
    pub fn tick(&mut self, elapsed: Ticks) {
        self.raft.tick(elapsed);
        self.note_pause(elapsed);
    }

    /// Sets the current time from any monotonic clock, such as ticks since boot.
    ///
    /// Prefer this to [`tick`](Self::tick) if you have a clock. Rounding down each interval for
    /// `tick` would slow the node's time.
    pub fn tell_time(&mut self, now: Ticks) {
        let elapsed = self.raft.elapsed(now);
        self.tick(elapsed);
    }

    /// The ticks until the next timer, or `None` if none is running.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Ticks> {
        if self.has_stopped {
            return None;
        }
        if self.storage.is_preparing() {
            return Some(Ticks(1));
        }
        let errand = self.next_errand();
        self.raft.next_timeout().into_iter().chain(errand).min()
    }

    /// Confirms that a submitted write is durable; see [`Raft::durable`].
    pub fn durable(&mut self, receipt: Receipt) {
        #[cfg(feature = "alloc")]
        let was_restoring = self.raft.is_restoring();
        self.raft.durable(receipt);
        #[cfg(feature = "alloc")]
        if was_restoring && !self.raft.is_restoring() {
            self.machine.offload_mut().finish_restore();
        }
    }

    /// Handles a datagram from a member or a client at `from`.
    ///
    /// # Errors
    /// [`Dropped`] gives the reason if the datagram was dropped. Drops are also counted.
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub fn step(&mut self, from: P::Address, datagram: &[u8]) -> Result<(), Dropped> {
        self.raft.set_room(self.storage.room());
        #[cfg(feature = "alloc")]
        self.judge_newcomers();
        match self.raft.step(datagram)? {
            Received::Peer => {
                if let Some((peer, member, signal)) = self.raft.take_signal() {
                    self.on_signal(peer, member, signal);
                }
            }
            Received::Client(request) => self.on_request(from, &request),
            Received::Piece(piece) => self.on_piece(&piece),
        }
        Ok(())
    }

    /// A node drops the signals that concern features which it lacks.
    fn on_signal(&mut self, peer: usize, member: MemberId, signal: Signal) {
        match signal {
            Signal::LevelQuestion(level) => self.on_level(member, level, Some(peer)),
            Signal::LevelAnswer(level) => self.on_level(member, level, None),
            #[cfg(feature = "alloc")]
            Signal::LongQuestion => self.on_long_question(peer),
            #[cfg(feature = "alloc")]
            Signal::LongAnswer => self.on_long_answer(member),
            #[cfg(feature = "alloc")]
            Signal::CommitRequest => self.on_commit_request(peer),
            #[cfg(feature = "alloc")]
            Signal::WideQuestion => self.on_wide_question(peer),
            #[cfg(feature = "alloc")]
            Signal::WideAnswer => self.on_wide_answer(member),
            #[cfg(not(feature = "alloc"))]
            Signal::LongQuestion
            | Signal::LongAnswer
            | Signal::CommitRequest
            | Signal::WideQuestion
            | Signal::WideAnswer => {}
        }
    }

    /// Handles a client request that is already decoded, for drivers that log or forward requests.
    ///
    /// # Errors
    /// As for [`step`](Self::step).
    pub fn receive_request(
        &mut self,
        from: P::Address,
        request: &ClientRequest<'_>,
    ) -> Result<(), Dropped> {
        self.raft.admit(&request.route)?;
        self.raft.set_room(self.storage.room());
        self.on_request(from, request);
        Ok(())
    }

    /// Proposes a command outside any session, and returns its entry.
    ///
    /// It takes effect at most once, when [`Event::Applied`] reports that entry. If the machine
    /// uses time, update the clock first.
    ///
    /// # Errors
    /// [`ProposeError`]; nothing has changed.
    pub fn propose(
        &mut self,
        command: &<P::Machine as StateMachine>::Command<'_>,
    ) -> Result<EntryId, ProposeError> {
        if self.has_stopped {
            return Err(ProposeError::Failed);
        }
        self.raft.set_room(self.storage.room());
        let Ok(level) = self.admit_level(command) else { return Err(ProposeError::NotReady) };
        // An entry that cannot be decoded would stop every member.
        let mut is_decodable = true;
        let proposed = self.propose_content(level, |space| {
            let length = command::write_plain(command, space)?;
            is_decodable = command::is_decodable::<P::Machine>(space.get(..length)?);
            is_decodable.then_some(length)
        });
        if is_decodable { proposed } else { Err(ProposeError::Undecodable) }
    }

    /// The fate of an entry returned by [`propose`](Self::propose); see [`Raft::fate`].
    #[must_use]
    pub fn fate(&self, entry: EntryId) -> ProposalFate {
        self.raft.fate(entry)
    }

    /// Returns the leader and this node's role, if they changed since the last call. Call it after
    /// polling.
    pub fn news(&mut self) -> Option<Situation> {
        self.raft.news()
    }

    /// Starts a linearizable read. Query [`machine`](Self::machine) once [`Event::Reads`] reports
    /// it ready.
    ///
    /// # Errors
    /// [`ReadError`]; nothing has changed.
    pub fn read(&mut self) -> Result<ReadId, ReadError> {
        if self.has_stopped { Err(ReadError::Failed) } else { self.raft.read() }
    }

    /// Whether [`poll`](Self::poll) has reported an error that stops the node.
    #[must_use]
    pub const fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    /// Returns the next event, or `None` when there is nothing to do.
    ///
    /// # Errors
    /// [`NodeError`]. Unless the buffer was too small, the node has stopped, and every later call
    /// fails too.
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    #[expect(clippy::too_many_lines, reason = "one arm for each output")]
    pub fn poll<'b>(&mut self, buffer: &'b mut [u8]) -> PollResult<'b, P> {
        self.may_poll(buffer.len())?;
        // No command was applied, so the machine is still in its initial state.
        if let Some(epoch) = self.raft.leave_dead_epoch(self.storage.is_durable()) {
            #[cfg(feature = "alloc")]
            {
                self.rehearsal = rehearsal::Rehearsal::new();
                self.forget_switch();
            }
            return Ok(Some(Event::LeftEpoch { epoch }));
        }
        self.run_errand();
        let (turn, mut may_store) = (self.turn(), true);
        loop {
            match self.raft.poll_with(may_store) {
                Some(Output::Transmit(transmit)) => {
                    let to = Destination::Peer(transmit.to(), transmit.address());
                    let written = transmit.write(buffer);
                    let length = written.map_err(NodeError::BufferTooSmall)?;
                    if length > 0 {
                        return Ok(send(to, buffer, length));
                    }
                }
                Some(Output::Persist(persist)) => {
                    let write = persist.write();
                    if !self.storage.is_ready_for(Upcoming::Write(&write), turn) {
                        may_store = false;
                        continue;
                    }
                    match self.storage.persist(&write, persist.receipt()) {
                        Ok(Persisted::Done) => persist.done(),
                        Ok(Persisted::Submitted) => {
                            let _receipt = persist.submit();
                        }
                        Err(error) => return self.die(error),
                    }
                }
                #[cfg(feature = "alloc")]
                Some(Output::Apply(_)) if self.is_apply_paused => return self.poll_paused(buffer),
                #[cfg(feature = "alloc")]
                Some(Output::Apply(apply))
                    if !self.rehearsal.has_executed(&self.machine, apply.index()) =>
                {
                    if !self.rehearse() {
                        return self.poll_paused(buffer);
                    }
                }
                Some(Output::Apply(apply)) => {
                    let applied = apply::apply(apply, &mut self.machine, &mut self.sessions);
                    self.has_stopped |= applied.is_err();
                    if let Some(event) = self.on_applied(applied?) {
                        return Ok(Some(event));
                    }
                }
                Some(Output::Install(_)) if !self.storage.is_ready_for(Upcoming::Install, turn) => {
                    may_store = false;
                }
                Some(Output::Install(install)) => {
                    let storage = &mut self.storage;
                    let sessions = &mut self.sessions;
                    let installed = snapshot::install::<P, MEMBERS, SESSIONS>(
                        install,
                        storage,
                        sessions,
                        &mut self.machine,
                    );
                    self.has_stopped |= installed.is_err();
                    if let Some(last) = installed? {
                        #[cfg(feature = "alloc")]
                        self.note_machine_lag();
                        self.on_restored();
                        return Ok(Some(Event::Restored { last }));
                    }
                }
                Some(Output::Chunk(chunk)) => {
                    let to = Destination::Peer(chunk.to(), chunk.address());
                    let sent = snapshot::send(chunk, &mut self.storage, buffer);
                    let length = self.on_chunk_written(sent)?;
                    if length > 0 {
                        return Ok(send(to, buffer, length));
                    }
                }
                Some(Output::Reads(reads)) => {
                    self.pending.on_reads(reads);
                    return Ok(Some(Event::Reads(reads)));
                }
                Some(Output::Failed(violation)) => return self.on_violation(violation),
                None => {
                    #[cfg(feature = "alloc")]
                    if self.advance_switch() || self.long.has_work && self.advance_long() {
                        if let Some(error) = self.failure.take() {
                            return self.die(error);
                        }
                        continue;
                    }
                    break;
                }
            }
        }
        self.poll_replies(buffer)
    }

    /// The rest of `poll`, once the protocol has no more output.
    fn poll_replies<'b>(&mut self, buffer: &'b mut [u8]) -> PollResult<'b, P> {
        if self.raft.role() != RoleName::Leader {
            self.pending.abandon_proposals();
        }
        if self.pending.has_changes() {
            self.answer_changes();
        }
        if let Err(error) = self.make_room() {
            return self.die(error);
        }
        if let Some((to, length)) = self.write_level(buffer) {
            return Ok(send(to, buffer, length));
        }
        #[cfg(feature = "alloc")]
        if self.long.has_work
            && let Some((to, length)) = self.write_signal(buffer)
        {
            return Ok(send(to, buffer, length));
        }
        if let Some((to, length)) = self.write_answer(buffer) {
            return Ok(send(to, buffer, length));
        }
        if self.storage.is_preparing() {
            self.raft.postpone_quorum_check();
            if let Err(error) = self.storage.prepare(self.turn()) {
                return self.die(error);
            }
        }
        Ok(None)
    }

    /// Stops the node. One that went back in time discards its data first.
    fn on_violation<'b>(&mut self, violation: Violation) -> PollResult<'b, P> {
        self.has_stopped = true;
        if violation == Violation::RolledBack {
            self.storage.abandon().map_err(NodeError::Storage)?;
        }
        Err(NodeError::Violation(violation))
    }

    /// Numbers the turns, in each of which the storage may block for one step. A turn lasts until
    /// the clock advances, so that the heartbeats which have become due are sent before the next
    /// step. A node without peers owes none, so there a new entry starts a turn too.
    fn turn(&self) -> u64 {
        let entries = if self.raft.is_alone() { self.raft.last().index.0 } else { 0 };
        self.raft.now().0.wrapping_add(entries)
    }

    fn may_poll(&mut self, room: usize) -> Result<(), NodeError<<P::Storage as Storage>::Error>> {
        let needed = usize::from(self.raft.datagram());
        if room < needed {
            return Err(NodeError::BufferTooSmall(BufferTooSmall { needed }));
        }
        if let Some(error) = self.failure.take() {
            return self.die(error);
        }
        if self.has_stopped { Err(NodeError::Dead) } else { Ok(()) }
    }

    fn die<T>(
        &mut self,
        error: <P::Storage as Storage>::Error,
    ) -> Result<T, NodeError<<P::Storage as Storage>::Error>> {
        self.has_stopped = true;
        Err(NodeError::Storage(error))
    }

    /// The status of the node.
    #[must_use]
    pub fn status(&self) -> Status {
        let mut status = self.raft.status();
        status.limits.sessions = Gauge::new(self.sessions.len(), self.sessions.max_len());
        status.limits.pending = Gauge::new(self.pending.len(), self.pending.max_len());
        status.is_durable = self.storage.is_durable();
        status.is_full = self.raft.is_storage_full() && self.storage.is_out_of_space()
            || self.raft.lacks_snapshot()
            || self.storage.refuses_snapshot();
        status.full_for = self.storage.full_for();
        status.unwritten_for = self.storage.unwritten_for();
        status.upgrade = self.upgrade();
        status.fixed_memory = self.machine.fixed_memory();
        status.key = self.key;
        status.spare_keys = self.spare_keys;
        status.stale = self.stale;
        status.date = self.date.map(NonZeroU64::get);
        #[cfg(feature = "alloc")]
        {
            status.diverged_from = self.diverged_from;
            status.has_bad_snapshot = self.has_bad_snapshot;
            status.apply_stalled_for = self.machine.offload().stalled_for();
            status.database = self.machine.offload().database_alarms();
            status.outsiders = self.outsiders;
            status.has_wide_sessions = self.has_wide_sessions();
        }
        #[cfg(feature = "alloc")]
        if self.machine.offload().is_importing() {
            // Its state is that of no entry yet.
            status.applied = crate::types::Index::ZERO;
        }
        status
    }

    /// The underlying protocol state.
    #[must_use]
    pub const fn raft(&self) -> &RaftOf<P, MEMBERS> {
        &self.raft
    }

    /// The state machine, once the node [has caught up](Raft::has_caught_up). It may lag behind the
    /// cluster, but no restart takes it back in time. It is also `None` while a snapshot is being
    /// restored.
    #[must_use]
    pub fn local_state(&self) -> Option<&P::Machine> {
        let is_current = self.raft.has_caught_up() && !self.raft.is_restoring();
        #[cfg(feature = "alloc")]
        let is_current = is_current && !self.machine.offload().is_importing();
        is_current.then_some(&self.machine)
    }

    /// Whether the command of an [`Event::Applied`] may have been applied here before a restart; see
    /// [`Raft::is_replay`].
    #[must_use]
    pub fn is_replay(&self, entry: EntryId) -> bool {
        self.raft.is_replay(entry.index)
    }

    /// The state machine. It may lag behind the cluster unless a read is ready, and after a restart
    /// it may be older than before.
    #[must_use]
    pub const fn machine(&self) -> &P::Machine {
        &self.machine
    }

    /// The storage.
    #[must_use]
    pub const fn storage(&self) -> &P::Storage {
        &self.storage
    }

    /// Mutable access to the storage, for its own maintenance calls.
    pub const fn storage_mut(&mut self) -> &mut P::Storage {
        &mut self.storage
    }

    /// The number of open sessions.
    #[must_use]
    pub(crate) fn session_count(&self) -> usize {
        self.sessions.len()
    }

    /// The number of pending requests.
    #[must_use]
    pub(crate) fn pending_count(&self) -> usize {
        self.pending.len()
    }
}

fn send<A, R>(to: Destination<A>, buffer: &[u8], length: usize) -> Option<Event<'_, A, R>> {
    buffer.get(..length).map(|datagram| Event::Send { to, datagram })
}
