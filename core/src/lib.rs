//! Raft consensus without std, without allocation and without I/O.
//!
//! # Where to begin
//!
//! [`Node`] is one member of a cluster: it replicates a [`StateMachine`] that you write. A program that
//! embeds one has three parts: the state machine, the [`Platform`] that names the types of the node's parts, and
//! a loop that moves datagrams and tells the time. [`Client`] and [`MachineClient`] are the other side, for programs that are
//! no members, and a [`Caller`] lets a member's own program have commands take effect, whichever member leads.
//! On a server with threads, `coracle-server` has all of that in ten lines. From C there is `coracle.h`
//! (`docs/embed/c.md`), and `docs/embed/boards.md` has a firmware to copy.
//!
//! # The idea
//!
//! Nothing here uses sockets, clocks, disks or threads, and all memory is in the values themselves. You hand the
//! node what has happened, and ask it what is to be done. To the protocol a datagram that was lost, late or
//! doubled is nothing special, so the network need not do more than UDP does.
//!
//! - A **command** changes the state. It is proposed on the leader, and each member applies it once a majority
//!   has it.
//! - A **query** reads the state on any member, and sees all that was committed when it was asked.
//! - Each start of a node without its storage is another **incarnation**, which is another member. An **epoch**
//!   is the life of a cluster, from its first election on. `docs/concepts.md` has a picture.
//!
//! # The loop
//!
//! ```
//! # use coracle::*;
//! struct Sum(u64);
//!
//! impl StateMachine for Sum {
//!     type Command<'a> = u64;
//!     type Response = u64;
//!     type Query = ();
//!     type Answer<'a> = u64;
//!
//!     fn apply(&mut self, number: u64) -> u64 {
//!         self.0 = self.0.wrapping_add(number);
//!         self.0
//!     }
//!
//!     fn query(&self, (): &()) -> u64 {
//!         self.0
//!     }
//!
//!     fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
//!         sink.write(&self.0.to_le_bytes())
//!     }
//!
//!     fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
//!         let mut bytes = [0; 8];
//!         self.0 = 0;
//!         source.read(&mut bytes)?;
//!         self.0 = u64::from_le_bytes(bytes);
//!         Ok(())
//!     }
//! }
//!
//! struct Board;
//!
//! impl Platform for Board {
//!     type Memory = Array<4096, 128>;
//!     type Random = RandomFn<fn() -> u64>;
//!     type Seal = Checksum;
//!     type Storage = Volatile;
//!     type Machine = Sum;
//!     type Address = core::net::SocketAddr;
//! }
//!
//! type Member = Node<Board, 4, 4, 4>; // three members, and one that takes the place of another
//!
//! /// Member 1 of three. A tick is a millisecond here, and `random` asks the hardware.
//! fn start(random: fn() -> u64) -> Result<Member, SetupError> {
//!     let options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(50)));
//!     let others = [NodeId(2), NodeId(3)];
//!     let raft = Raft::new(&options, &others, Array::zeroed(), RandomFn(random), Checksum)?;
//!     Ok(Node::new(raft, Volatile, Sum(0)))
//! }
//!
//! /// A network: whatever sends and receives datagrams.
//! trait Network {
//!     fn receive(&mut self, into: &mut [u8]) -> Option<(usize, core::net::SocketAddr)>;
//!     fn send(&mut self, to: Destination<core::net::SocketAddr>, datagram: &[u8]);
//! }
//!
//! /// To be called when datagrams have arrived, and when `next_timeout` has passed.
//! fn turn(
//!     node: &mut Member,
//!     now: Ticks,
//!     network: &mut impl Network,
//! ) -> Result<(), NodeError<core::convert::Infallible>> {
//!     let mut buffer = [0; 1200];
//!     node.tell_time(now);
//!     while let Some((length, from)) = network.receive(&mut buffer) {
//!         // What is dropped is counted.
//!         let _dropped = node.receive(from, &buffer[..length]);
//!     }
//!     while let Some(event) = node.poll(&mut buffer)? {
//!         match event {
//!             Event::Send { to, datagram } => network.send(to, datagram),
//!             Event::Applied { .. } | Event::Reads(_) => {}
//!             Event::Restored { .. } | Event::LeftEpoch { .. } => {}
//!         }
//!     }
//!     if let Some(news) = node.news() {
//!         let _led_by = news.leader; // and its term, and whether this node takes part
//!     }
//!     Ok(())
//! }
//! # struct Nowhere;
//! # impl Network for Nowhere {
//! #     fn receive(&mut self, _: &mut [u8]) -> Option<(usize, core::net::SocketAddr)> { None }
//! #     fn send(&mut self, _: Destination<core::net::SocketAddr>, _: &[u8]) {}
//! # }
//! # fn random() -> u64 { 4 }
//! # start(random).unwrap();
//! # let options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(50)));
//! # let raft = Raft::new(&options, &[], Array::zeroed(), RandomFn(random as _), Checksum).unwrap();
//! # let mut node = Member::new(raft, Volatile, Sum(0));
//! # turn(&mut node, Ticks(0), &mut Nowhere).unwrap();
//! # turn(&mut node, Ticks(1), &mut Nowhere).unwrap();
//! # node.propose(&7).unwrap();
//! # turn(&mut node, Ticks(1), &mut Nowhere).unwrap();
//! # assert_eq!(node.machine().query(&()), 7);
//! ```
//!
//! - Hand over **every** datagram that has arrived, then poll until there is nothing left, then
//!   wait for a datagram or for [`Node::next_timeout`], whichever comes first. So one write covers
//!   everything that has arrived.
//! - Call [`Node::tell_time`] before you hand datagrams over. You may call it at a fixed rate, or only
//!   when something is due; several timeouts within one span fire once.
//! - Poll again whenever you have called anything else: [`Node::receive`], [`Node::tell_time`],
//!   [`Node::propose`], [`Node::read`] or [`Node::durable`].
//! - Drop a datagram that cannot be sent: to the protocol it is a lost one.
//! - Clients send commands to the leader in a session ([`Client`]), so each takes effect once even
//!   if it is sent several times. A [`Caller`] does that for the program of a member.
//! - [`Node::propose`] is for commands of a leader itself, and costs no session. If its leadership ends, the command
//!   may be lost: [`Node::fate`] says what has become of it.
//! - When [`Event::Restored`] comes, a leader's snapshot has replaced the state, and there is no
//!   event for the commands that it covers.
//! - When too many nodes have lost their data at once, their epoch is dead (`docs/design/protocol.md`). Then a
//!   node starts anew and says so with [`Event::LeftEpoch`], or its [`Condition`] is `Halted` and it
//!   keeps its data. To give up the data, start a new node in its place.
//! - Begin reads with [`Node::read`] on any node. Query the state machine when [`Event::Reads`]
//!   names the read, or a later one, as ready.
//! - After any [`NodeError`] except a small buffer the node has stopped for good. With a durable
//!   storage it can be started again from what is stored.
//!
//! # Where its state is kept
//!
//! | storage | for | after a restart |
//! |---|---|---|
//! | [`Volatile`] | boards and tests without any | another incarnation, which gets everything from the others |
//! | [`VolatileSnapshots`] | the same, with room for members that were away for long | the same |
//! | `coracle-flash` | NOR flash behind `embedded-storage` | the same member, with everything that it has acknowledged |
//! | `coracle-disk` | a directory | the same |
//!
//! The last two start a node in one call, `Flash::start_node` and `Disk::start_node`, the first time and every time
//! after.
//! For another medium, implement [`Storage`].
//!
//! # A storage of your own
//!
//! A [`Storage`] must make its writes durable in the order in which it gets them, and
//! [`Node::durable`] must not be told of a write before: what the node sends to others depends on
//! it. A [`Write`] holds the hard state, which must be written first, and entries. In the other
//! order a crash may leave entries of a term above the one in the stored hard state. They were
//! never acknowledged: delete them, since [`Raft::recover_run`] would take them for damage. To
//! restart a node, call [`Raft::recover`], then [`Raft::recover_run`] for the entries, and
//! [`Node::restore`] for the snapshot.
//!
//! Without a durable storage a crashed node has forgotten its votes and its log. When it is started
//! again it draws another [`Incarnation`], and is another member to the others: the leader adds it,
//! and it replaces the old one once it has the log. For that each node needs room for one more
//! member than the cluster has. It survives the restart of less than half of its voters at once
//! (`docs/operate/recovery.md`). The voters of such a cluster keep the ids that it was formed with; other
//! nodes can only be learners.
//!
//! A node that ends on purpose, for a reset or an update of the firmware, can leave an
//! [image](Node::retire) of itself in memory. The next process [continues from it](Node::resume) as
//! the same incarnation.
//!
//! # Beneath the node
//!
//! Use [`Raft`] alone if you need another kind of storage, of sessions or of commands. Its
//! [`Raft::poll`] yields guards, which you must complete before it goes on: see [`Output`].
//! [`wire`] encodes datagrams, which `WIRE.md` describes byte by byte.
//!
//! # Features
//!
//! - `defmt` derives `defmt::Format` for the public types.
//! - `envelope` brings `Envelope`, which seals datagrams, so that nobody without the cluster's key can
//!   read, change or forge one.
//!
//! # What an embedder must choose
//!
//! All capacities are in types or in [`Options`], and `size_of` of the node is their total cost. What
//! one more of each costs on a microcontroller is in `docs/figures.md`.
//!
//! | choice | where | what it costs, and how to size it |
//! |---|---|---|
//! | members | `MEMBERS` of [`Node`], `N` of [`Raft`] | memory for each. As many as the cluster ever has at one time, this node included, and one more for each voter that is replaced, since the new one is a member beside the old one until it votes; at most [`MAX_MEMBERS`] |
//! | log bytes | [`Platform::Memory`], [`Memory`] | themselves, at least [`MIN_LOG_BYTES`]. An entry may have a quarter of them. They should hold what a member misses during a short absence: the rate, times the bytes of an entry, times that span. After a longer absence it gets a snapshot; [without one](#when-a-log-is-full) they must hold everything that it has missed |
//! | log slots | the same | 4 bytes each, a power of two and at least [`MIN_LOG_SLOTS`]. One for each entry that the bytes may hold. Commands can use three quarters of the slots and seven eighths of the bytes |
//! | sessions | `SESSIONS` of [`Node`] | one [response](StateMachine::Response) each, and some bytes more. One for each client that should be remembered: when they run out, the session that was silent longest ends. **The same number on every node**, since it decides what commands do. With the feature `alloc` this table and the next one are on the heap, allocated once by [`Node::new`] |
//! | pending requests | `PENDING` of [`Node`] | the larger of a response and a [query](StateMachine::Query) each, and some bytes more. One for each client that may be waiting at this node at one time; other clients are told to ask again |
//! | datagram | [`Options::datagram`] | one buffer of this size for [`Node::poll`], and one for what arrives. 1200 bytes cross any network whole. An entry must fit into the smallest datagram of all members, beside 111 bytes |
//! | window | [`Options::window_bytes`] | nothing, since entries on their way stay in the log. At least the rate in bytes times the round trip |
//! | chunks | [`Options::snapshot_chunks`] | this many datagrams between two heartbeats, while a member is sent a snapshot |
//! | tick unit | [`Ticks`] | nothing. Any unit that the clock counts. It must be finer than the round trip for losses to be noticed soon |
//! | timing | [`Timing`] | a datagram to each follower and back in each [heartbeat](Timing::heartbeat). The shortest election timeout should be several times the slowest round trip, or elections take some round trips more, and with a disk several times the slowest write |
//! | storage | [`Platform::Storage`], [`Storage`] | with [`Volatile`] nothing: then a node that is started again is another member. [`VolatileSnapshots`] takes two areas of memory, each of which must hold a whole snapshot |
//! | seal | [`Platform::Seal`], [`Seal`] | [`Checksum`] has a table of 1 KiB. A faster implementation of the same CRC-32 can take its place |
//! | randomness | [`Platform::Random`] | the size of the generator. It must differ from node to node and from start to start, since identities are drawn from it |
//!
//! For larger logs there is [`Buffers`]: slices in boxes or in statics, which never pass through the
//! stack.
//!
//! # On a microcontroller
//!
//! `docs/figures.md` lists what a member needs on a Cortex-M3: flash, RAM, stack, and
//! instructions for each call. Whole programs are in `tests/firmware/examples`: a blocking loop, a
//! task that waits for a datagram or for [`Node::next_timeout`], whichever comes first, as one does
//! under embassy, and a member that goes on after a reset. The core contains no executor.
//!
//! - Give the log a static of its own and the node a `&'static mut` of it: an [`Array`] that is
//!   [zeroed](Array::zeroed) takes no flash and never passes through the stack.
//! - The stack is deepest while the node is set up, since the node is returned by value. Do it in a
//!   function that is not inlined, so that the loop does not need this stack.
//! - At opt-level s and z with fat LTO no panic can be reached. Nothing allocates.
//!
//! # When a log is full
//!
//! When a log or a table is full, the error or answer says that nothing happened
//! ([`ProposeError::LogFull`], [`message::Answer::Busy`]), and there is room again later. The log
//! drops entries that every member holds, or that a kept snapshot covers. A member that lacks
//! dropped entries is sent the snapshot, piece by piece, and stages the pieces in its own storage.
//!
//! **Where the storage has no room for snapshots**, as with [`Volatile`], the logs of the others
//! fill up while a member is away. Then they take no more commands until it is back or
//! [removed](Change::Remove).
#![no_std]
#![forbid(unsafe_code)]
#![deny(missing_docs)]
// Core has no panic but that of a broken invariant in its own tests.
#![cfg_attr(
    not(test),
    deny(
        clippy::as_conversions,
        clippy::expect_used,
        clippy::indexing_slicing,
        clippy::panic,
        clippy::string_slice,
        clippy::todo,
        clippy::unimplemented,
        clippy::unreachable,
        clippy::unwrap_used
    )
)]

#[cfg(feature = "alloc")]
extern crate alloc;

mod admin;
mod bytes;
mod client;
mod configuration;
mod encode;
#[cfg(feature = "envelope")]
mod envelope;
mod era;
mod hash;
mod log;
mod machine;
pub mod message;
mod node;
mod options;
mod raft;
mod random;
mod round_trip;
mod seal;
mod sizes;
mod snapshot;
mod sort;
mod status;
mod storage;
#[cfg(feature = "alloc")]
mod table;
mod types;
mod varint;
pub mod wire;
mod witness;
mod words;

#[cfg(not(feature = "alloc"))]
use heapless::Vec as Table;
#[cfg(feature = "alloc")]
use table::Table;

#[allow(deprecated, reason = "users of an earlier version have it")]
pub use admin::FoundError;
pub use admin::{Change, ChangeError, FoundAloneError, TransferError};
pub use client::{
    AnswerBytes, Client, ClientCounters, ClientDropped, ClientEvent, ClientOptions,
    ClientSetupError, Fate, MachineClient, MachineEvent, Outcome, RetryError, Server, StartError,
    Ticket,
};
pub use configuration::{
    Address, Configuration, MAX_MEMBERS, MIN_DATAGRAM, Member, Members, Part, encode_members,
};
#[cfg(feature = "envelope")]
pub use envelope::{
    ENVELOPE_BYTES, ENVELOPE_FRONT, Envelope, EnvelopeCounters, Key, KeyError, MAX_KEYS,
    MEETING_BYTES, Opened, Refused,
};
pub use era::{Era, Moment, Time};
pub use log::{
    Array, Buffers, Entry, EntryKind, LogError, MIN_LOG_BYTES, MIN_LOG_SLOTS, Memory, Slot,
};
pub use machine::{BadSnapshot, Full, Sink, Source, StateMachine};
pub use node::{
    Caller, Destination, Event, Node, NodeError, Platform, RaftOf, RetireError, TableLimits,
};
pub use options::{Lease, Options, SetupError, Timing};
pub use raft::{
    Apply, BufferTooSmall, ClientRequest, Dropped, Install, NarrowPath, Output, Persist, Piece,
    ProposalFate, ProposeError, Raft, ReadError, ReadId, Reads, Received, RecoverError,
    ResumeError, Saved, SendChunk, Situation, Transmit, Violation,
};
pub use rand_core;
pub use random::RandomFn;
pub use seal::{Checksum, Seal};
pub use sizes::{LogSize, Sizes};
pub use snapshot::{Contents, Head, Snapshot, SnapshotName, Summary};
pub use status::{
    Condition, Counters, Crowding, Gauge, Health, Limits, PeerPage, PeerStatus, ProgressStatus,
    RoleName, StaleCredentials, Status, Upgrade, Witnessing,
};
pub use storage::{
    Persisted, Place, Receipt, SaveOutcome, Saving, Staging, Storage, Volatile, VolatileSnapshots,
    Write,
};
pub use types::{
    ClientId, ClusterId, EntryId, Epoch, HardState, Incarnation, Index, MemberId, NodeId, Nonce,
    SessionId, Term, Ticks,
};
pub use witness::{WITNESS_RECORD, Witness, WitnessEvent};
