//! A running node: the real `Node`, in one of a few sizes.

mod board;
mod long;

#[cfg(feature = "alloc")]
use coracle::internal::NodeInternals;
use coracle::{
    Buffers, Change, ChangeError, Checksum, Contents, Dropped, EntryId, EntryKind, Event, Full,
    HardState, Index, Members, Node, NodeError, NodeId, Options, Persisted, Place, Platform,
    ProposeError, Raft, ReadError, ReadId, Receipt, ResumeError, RetireError, SaveOutcome, Saving,
    Sink, Slot, Snapshot, SnapshotName, Staging, Storage, Summary, TableLimits, Ticks,
    TransferError, Write,
};

use crate::chance::{Chance, Draws};
use crate::disk::{self, DiskError, News, Shared};
use crate::entries::{Known, hash_entry};
use crate::invariants::{Role, View};
use crate::machine::{Command, Machine};
use crate::network::Address;
use crate::plan::{Plan, Tables};

/// The member capacity, which no run reaches.
pub const MEMBERS: usize = 8;

/// The simulation's `Raft` type.
pub type SimRaft = Raft<SimMemory, Draws, Checksum, MEMBERS>;

type SimMemory = Buffers<Box<[u8]>, Box<[Slot]>>;

/// The simulated platform.
#[derive(Debug)]
pub struct Sim;

impl Platform for Sim {
    type Memory = SimMemory;
    type Random = Draws;
    type Seal = Checksum;
    type Storage = Shared;
    type Machine = Machine;
    type Address = Address;
}

/// An event from a node.
pub type NodeEvent<'b> = Event<'b, Address, u64>;

/// The result of a poll.
pub type Polled<'b> = Result<Option<NodeEvent<'b>>, NodeError<DiskError>>;

/// A node with its table sizes erased.
pub trait Peer {
    /// The inner `Raft`, or a stand-in that mirrors a small witness.
    fn raft(&self) -> &SimRaft;
    /// The state machine.
    fn machine(&self) -> &Machine;
    /// The leader that it hears.
    fn leader(&self) -> Option<NodeId>;
    /// The claimed sender of a datagram.
    fn sender(&self, datagram: &[u8]) -> Option<NodeId>;
    /// Advances its time.
    fn tick(&mut self, elapsed: Ticks);
    /// Reports how long it was down before it started.
    fn was_down_for(&mut self, _downtime: Ticks) {}
    /// Sets the number of ticks per millisecond.
    fn set_millisecond(&mut self, millisecond: Ticks);
    /// Ticks until its next timeout.
    fn next_timeout(&self) -> Option<Ticks>;
    /// Handles a datagram.
    fn receive(&mut self, from: Address, datagram: &[u8]) -> Result<(), Dropped>;
    /// Proposes a command without a session.
    fn propose(&mut self, command: &Command<'_>) -> Result<EntryId, ProposeError>;
    /// Proposes a membership change.
    fn change(&mut self, change: Change) -> Result<EntryId, ChangeError>;
    /// Sets the number of copies that it requires, if it is a server.
    fn need_copies(&mut self, _copies: u8) {}
    /// Limits its tables, if it is a server.
    fn limit(&mut self, _limits: TableLimits) {}
    /// Whether it has applied the switch to wide sessions.
    fn has_wide_sessions(&self) -> bool {
        false
    }
    /// Transfers leadership.
    fn transfer(&mut self, to: Option<NodeId>) -> Result<NodeId, TransferError>;
    /// Starts a linearizable read.
    fn read(&mut self) -> Result<ReadId, ReadError>;
    /// Handles a disk completion.
    fn hear(&mut self, news: News);
    /// Shuts down, writing its state to `image`.
    fn retire(&mut self, image: &mut [u8]) -> Result<usize, RetireError>;
    /// Resumes from an image.
    fn resume(&mut self, image: &mut [u8]) -> Result<(), ResumeError>;
    /// Returns the next event.
    fn poll<'b>(&mut self, buffer: &'b mut [u8]) -> Polled<'b>;
}

impl<const SESSIONS: usize, const PENDING: usize> Peer for Node<Sim, MEMBERS, SESSIONS, PENDING> {
    fn raft(&self) -> &SimRaft {
        self.raft()
    }

    fn machine(&self) -> &Machine {
        self.machine()
    }

    fn leader(&self) -> Option<NodeId> {
        self.raft().leader()
    }

    fn sender(&self, datagram: &[u8]) -> Option<NodeId> {
        self.raft().sender(datagram)
    }

    fn tick(&mut self, elapsed: Ticks) {
        self.tick(elapsed);
    }

    fn was_down_for(&mut self, downtime: Ticks) {
        self.was_down_for(downtime);
    }

    fn set_millisecond(&mut self, millisecond: Ticks) {
        self.set_millisecond(millisecond);
    }

    fn next_timeout(&self) -> Option<Ticks> {
        self.next_timeout()
    }

    fn receive(&mut self, from: Address, datagram: &[u8]) -> Result<(), Dropped> {
        match self.machine().long_bytes() {
            0 => self.step(from, datagram),
            _ => long::receive(self, from, datagram),
        }
    }

    fn propose(&mut self, command: &Command<'_>) -> Result<EntryId, ProposeError> {
        self.propose(command)
    }

    fn change(&mut self, change: Change) -> Result<EntryId, ChangeError> {
        self.change(change)
    }

    fn need_copies(&mut self, copies: u8) {
        self.need_copies(copies);
    }

    fn limit(&mut self, limits: TableLimits) {
        self.limit(limits);
    }

    #[cfg(feature = "alloc")]
    fn has_wide_sessions(&self) -> bool {
        NodeInternals::has_wide_sessions(self)
    }

    fn transfer(&mut self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        self.transfer(to)
    }

    fn read(&mut self) -> Result<ReadId, ReadError> {
        self.read()
    }

    fn hear(&mut self, news: News) {
        match news {
            News::Durable(receipt) => self.durable(receipt),
            News::Saved(outcome) => {
                self.storage().0.borrow_mut().told(outcome);
                self.saved(outcome);
            }
            // Only small witnesses write these.
            News::Recorded(_) => {}
        }
    }

    fn retire(&mut self, image: &mut [u8]) -> Result<usize, RetireError> {
        self.retire(image)
    }

    fn resume(&mut self, image: &mut [u8]) -> Result<(), ResumeError> {
        self.resume(image)
    }

    fn poll<'b>(&mut self, buffer: &'b mut [u8]) -> Polled<'b> {
        self.poll(buffer)
    }
}

/// Boots a node from its disk.
///
/// # Errors
/// If the core rejects data that it wrote itself.
pub fn boot(
    plan: &Plan,
    (place, life): (usize, u32),
    random: Draws,
    disk: &Shared,
    machine: Machine,
) -> Result<Box<dyn Peer>, String> {
    let (options, others) = options(plan, (place, life), disk);
    disk.0.borrow_mut().ask_witness()?;
    let machine = machine.with_ballast(plan.ballast).with_long_bytes(plan.long_bytes);
    if plan.is_board(place) {
        return board::boot((options, others), random, disk, machine);
    }
    let mut raft = recover(plan, place, (options, others), random, disk)?;
    if plan.is_witness(place) {
        raft.be_witness(disk.0.borrow().durable().last());
    }
    if plan.lease.is_some() {
        let heartbeats = (1..life).map(|earlier| plan.timing_of(place, earlier).heartbeat);
        raft.keep_promise(heartbeats.max().unwrap_or_default().times(3));
    }
    let own = plan.own_of(place, life);
    if own.is_some_and(|own| own.never_leads) {
        raft.never_lead();
    }
    if let Some(copies) = plan.copies.get(place) {
        raft.need_copies(*copies);
    }
    if plan.listens && !plan.is_witness(place) {
        let timing = plan.timing_of(place, life);
        let election = timing.election_max.plus(timing.election_min).plus(timing.heartbeat);
        // The handshake may have to start again.
        let is_slow = plan.is_sealed && plan.slowness.longest.0 > 0;
        let handshake = if is_slow { plan.pace().times(4).0 / plan.tick.0 } else { 0 };
        let nap = plan.naps.longest(place).0.div_ceil(plan.tick.0);
        raft.listen_before_forming(election.plus(Ticks(handshake + nap)));
    }
    let who = (place, life);
    match plan.tables {
        _ if plan.is_small(place) => node::<4, 4>(raft, disk, machine, plan, who),
        Tables::Tiny => node::<2, 1>(raft, disk, machine, plan, who),
        Tables::Small => node::<4, 4>(raft, disk, machine, plan, who),
        Tables::Roomy => node::<16, 8>(raft, disk, machine, plan, who),
    }
}

/// Returns a node's options and its peers.
fn options(plan: &Plan, (place, life): (usize, u32), disk: &Shared) -> (Options, Vec<NodeId>) {
    let (id, timing) = (plan.ids[place], plan.timing_of(place, life));
    let mut options = Options::new(plan.cluster, id, timing);
    options.datagram = plan.datagrams[place];
    options.window_bytes = plan.window_bytes;
    options.lease = plan.lease;
    if let Some(own) = plan.own_of(place, life) {
        (options.lease, options.priority) = (own.lease.and(plan.lease), own.priority);
        (options.window_bytes, options.snapshot_chunks) = (own.window_bytes, own.snapshot_chunks);
        options.timing.retransmit_min = own.retransmit_min.min(timing.heartbeat);
    }
    options.is_joining = place >= plan.founders;
    let founders = plan.ids.iter().copied().take(plan.founders);
    let others = founders.filter(|other| *other != id && !options.is_joining).collect();
    // An operator who replaces a disk knows that this is not the first start.
    let is_replacement = disk.0.borrow().is_replacement();
    options.is_first_start = plan.is_first_start && !options.is_joining && !is_replacement;
    (options, others)
}

fn recover(
    plan: &Plan,
    place: usize,
    (options, others): (Options, Vec<NodeId>),
    random: Draws,
    disk: &Shared,
) -> Result<SimRaft, String> {
    let size = plan.logs[place];
    let memory = Buffers::new(
        vec![0; size.bytes].into_boxed_slice(),
        vec![Slot::ZERO; size.slots].into_boxed_slice(),
    );
    let disk = disk.0.borrow();
    let durable = disk.durable();
    let Some(hard) = durable.hard.filter(|_| !plan.is_warm) else {
        return Raft::new(&options, &others, memory, random, Checksum)
            .map_err(|error| error.to_string());
    };
    let saved = durable.saved(hard);
    let raft = Raft::recover(&options, &others, memory, random, Checksum, &saved);
    let mut raft = raft.map_err(|error| error.to_string())?;
    if !durable.run().is_empty() {
        raft.recover_run(durable.run()).map_err(|error| format!("{error:?}"))?;
    }
    Ok(raft)
}

fn node<const SESSIONS: usize, const PENDING: usize>(
    raft: SimRaft,
    disk: &Shared,
    machine: Machine,
    plan: &Plan,
    (place, life): (usize, u32),
) -> Result<Box<dyn Peer>, String> {
    let mut node = Node::<Sim, MEMBERS, SESSIONS, PENDING>::new(raft, disk.clone(), machine);
    #[cfg(feature = "alloc")]
    if plan.long_bytes > 0 && !plan.is_small(place) {
        node.allow_long_commands(coracle::LongLimits::new(1 << 16, 1 << 16));
    } else if !plan.programs.is_empty() && !plan.is_small(place) {
        // This only marks it as a server.
        node.allow_long_commands(coracle::LongLimits::default());
    }
    #[cfg(feature = "alloc")]
    if plan.allows_wide(place, life) {
        node.allow_wide_sessions();
    }
    if let Some(own) = plan.own_of(place, life) {
        node.limit(own.limits);
    }
    if let Some(snapshot) = &disk.0.borrow().durable().snapshot
        && disk.is_durable()
    {
        let contents = &mut &snapshot.contents[..];
        node.restore(contents).map_err(|error| format!("{error:?}"))?;
    }
    Ok(Box::new(node))
}

/// Captures a node's observable state.
#[must_use]
pub fn view(peer: &dyn Peer) -> View {
    let raft = peer.raft();
    // A witness reports the last entry that it has seen, and keeps no log.
    let base = if raft.is_witness() { EntryId::default() } else { raft.base() };
    View {
        hard: raft.hard_state(),
        member: raft.member(),
        role: Role(raft.role()),
        commit: raft.commit(),
        applied: raft.applied(),
        base,
        last: raft.last(),
        is_witness: raft.is_witness(),
    }
}

/// An entry that a node keeps.
#[must_use]
pub fn known(peer: &dyn Peer, index: Index) -> Option<Known> {
    let entry = peer.raft().entry(index)?;
    let kind = match entry.kind {
        EntryKind::Configuration if names_witness(entry.data) => WITNESSED,
        kind => kind as u8 + (entry.level - 1),
    };
    Some(Known { id: entry.id, hash: hash_entry(kind, entry.data) })
}

fn names_witness(members: &[u8]) -> bool {
    Members::parse(members).is_some_and(|members| members.iter().any(|it| it.is_witness()))
}

/// The stored kind of a configuration entry that includes a witness.
const WITNESSED: u8 = 64;

impl Storage for Shared {
    type Error = DiskError;

    fn is_durable(&self) -> bool {
        !self.0.borrow().habits.is_memory
    }

    fn room(&self) -> usize {
        if self.0.borrow().habits.is_full { 0 } else { usize::MAX }
    }

    fn persist(&mut self, write: &Write<'_>, receipt: Receipt) -> Result<Persisted, DiskError> {
        let is_done = self.0.borrow_mut().write(write, Some(receipt))?;
        Ok(if is_done { Persisted::Done } else { Persisted::Submitted })
    }

    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, DiskError> {
        let mut bytes = Bytes::default();
        let summary = Summary::of(contents, &mut bytes).map_err(|Full| DiskError::Refused)?;
        self.0.borrow_mut().save(stored(snapshot, bytes.0), summary)
    }

    fn read_snapshot(
        &mut self,
        place: Place,
        offset: u64,
        into: &mut [u8],
    ) -> Result<(), DiskError> {
        self.0.borrow_mut().read(place, offset, into)
    }

    fn stage(
        &mut self,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Staging, DiskError> {
        let kept = self.0.borrow_mut().stage(name, offset, bytes)?;
        Ok(if kept { Staging::Kept } else { Staging::NoRoom })
    }

    fn install(
        &mut self,
        snapshot: &Snapshot<'_>,
        receipt: Receipt,
    ) -> Result<Persisted, DiskError> {
        let is_done = self.0.borrow_mut().install(stored(snapshot, Vec::new()), receipt)?;
        Ok(if is_done { Persisted::Done } else { Persisted::Submitted })
    }

    fn found(
        &mut self,
        hard: &HardState,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<SaveOutcome, DiskError> {
        let mut bytes = Bytes::default();
        let summary = Summary::of(contents, &mut bytes).map_err(|Full| DiskError::Refused)?;
        // Nothing of the old cluster is left.
        let habits = self.0.borrow().habits;
        let fresh = Self::new(habits, Chance::new(summary.length, hard.epoch.0));
        self.0.swap(&fresh.0);
        let mut disk = self.0.borrow_mut();
        let (first, last) = (Index(1), EntryId::default());
        disk.write(&Write { hard: Some(*hard), first, runs: [&[], &[]], last }, None)?;
        let _saving = disk.save(stored(snapshot, bytes.0), summary)?;
        let _told = disk.sync(u64::MAX);
        let outcome = SaveOutcome::Kept(summary);
        disk.told(outcome);
        Ok(outcome)
    }
}

fn stored(snapshot: &Snapshot<'_>, contents: Vec<u8>) -> disk::Snapshot {
    disk::Snapshot {
        applied: snapshot.applied,
        base: snapshot.base,
        configuration: snapshot.configuration,
        members: snapshot.members.bytes().to_vec(),
        contents,
    }
}

/// A sink without a limit.
#[derive(Debug, Default)]
struct Bytes(Vec<u8>);

impl Sink for Bytes {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}
