//! A `no_std`, sans-IO implementation of Raft for datagram networks. By default it never allocates.
//!
//! # Where to begin
//!
//! | to | use |
//! |---|---|
//! | define the replicated state | [`State`], or [`StateMachine`] for queries, timers and your own snapshots |
//! | run a member, and send commands from it | [`Replica`], [`Config`], [`ReplicaEvent`] |
//! | choose each part of a member yourself | [`Node`], [`Platform`], [`Options`], [`Event`], [`Caller`] |
//! | send commands from outside | [`Client`], [`MachineClient`], [`Server`], [`Ticket`] |
//! | read without a round trip | [`Lease`] |
//! | upgrade the state machine in a running cluster | [`Era`], [`StateMachine::level_of`] |
//! | store state | [`Storage`], [`Open`], [`Volatile`], [`VolatileSnapshots`] |
//! | change the members | [`Change`], [`Configuration`] |
//! | monitor a member | [`Status`], [`Condition`] |
//! | add a third vote on a small board | [`Witness`] |
//! | encrypt and authenticate datagrams | `Envelope` and `Key`, with the `envelope` feature |
//! | use the protocol alone | [`Raft`], [`Output`] |
//!
//! The modules group the other types by topic. Each can also be imported from the crate's root.
//!
//! On a server, `coracle-server` provides the socket, threads and disk.
//!
//! The repository also has C bindings, a firmware template and a manual, which `mdbook serve docs`
//! renders.
//!
//! # Overview
//!
//! The crate uses no sockets, clocks, disks or threads. You feed a node datagrams and the time, and
//! poll it for actions. It tolerates lost, delayed and duplicated datagrams, so plain UDP is
//! enough.
//!
//! - A **command** changes the state. The leader appends it, and every member applies it once a
//!   majority has it.
//! - A **query** reads the state on any member, and sees everything committed before it began.
//! - A node that starts without its data is a new **incarnation**, and counts as a different
//!   member. An **epoch** is one formation of a cluster.
//!
//! # The loop
//!
//! ```
//! use core::{net::SocketAddr, time::Duration};
//! use coracle::{Config, Destination, Replica, ReplicaEvent, State, VolatileSnapshots};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Sum(u64);
//!
//! impl State for Sum {
//!     type Command = u64;
//!     type Response = u64;
//!
//!     fn apply(&mut self, number: u64) -> u64 {
//!         self.0 = self.0.wrapping_add(number);
//!         self.0
//!     }
//! }
//!
//! # let (hardware_random, mut now) = (|| 4, Duration::ZERO);
//! # let mut uptime = || { now += Duration::from_millis(1); now };
//! # fn receive(_: &mut [u8], _: Duration) -> Option<(usize, SocketAddr)> { None }
//! # fn send(_: Destination<SocketAddr>, _: &[u8]) {}
//! // A cluster of one, without storage. For three, list `&[1, 2, 3]`.
//! let config = Config::new(1, &[1], hardware_random());
//! let mut member = Replica::<Sum, VolatileSnapshots<[u8; 1024]>>::start(config, (), Sum(0))?;
//! member.command(&7, Duration::from_secs(2))?;
//!
//! let mut buffer = [0; 1200];
//! while !member.is_idle() {
//!     let received = receive(&mut buffer, member.next_timeout());
//!     member.tick(uptime());
//!     if let Some((length, from)) = received {
//!         let _dropped = member.step(from, &buffer[..length]);
//!     }
//!     while let Some(event) = member.poll(&mut buffer)? {
//!         match event {
//!             ReplicaEvent::Send { to, datagram } => send(to, datagram),
//!             ReplicaEvent::Done(sum) => assert_eq!(sum, 7),
//!             _ => {}
//!         }
//!     }
//! }
//! # assert_eq!(member.state().unwrap().0, 7);
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```
//!
//! # The node inside
//!
//! A [`Node`] is a replica without its client, and has the same loop.
//!
//! - Pass in **every** datagram that has arrived, poll until `None`, then wait for a datagram or
//!   [`Node::next_timeout`]. One write then covers the whole batch.
//! - Call [`Node::tell_time`] before passing in datagrams, either at a fixed rate or only when
//!   something is due. A timer that expired several times in between fires once.
//! - Poll after every call to [`Node::step`], [`Node::tell_time`], [`Node::propose`],
//!   [`Node::read`] or [`Node::durable`].
//! - Drop any datagram that cannot be sent; the protocol retransmits.
//! - A [`Client`] or [`Caller`] uses a session, so that retried commands take effect once.
//! - [`Node::propose`] works only on the leader and needs no session. Its command may be lost if
//!   leadership changes; [`Node::fate`] reports the result.
//! - After [`Event::Restored`], a leader's snapshot has replaced the state. The commands that it
//!   covers produce no events.
//! - If too many nodes lose their data at once, their epoch can never elect a leader again. A
//!   node then either starts over, with [`Event::LeftEpoch`], or keeps its data in the
//!   [`Condition`] `Halted`. To discard that data, replace it with a new node. A node that a leader
//!   has [contradicted](Raft::contradicted_by) halts too, and may have the only copy of its data.
//! - Start a read with [`Node::read`] on any node. Query the state machine once [`Event::Reads`]
//!   reports that read, or a later one, as ready.
//! - Every [`NodeError`] except a small buffer stops the node. With durable storage, restart it
//!   from what is stored.
//!
//! # Storage
//!
//! | storage | for | after a restart |
//! |---|---|---|
//! | [`Volatile`] | tests, and boards without storage | a new incarnation, which catches up from the others |
//! | [`VolatileSnapshots`] | the same, with support for long absences | a new incarnation |
//! | `coracle-flash` | NOR flash, through `embedded-storage` | the same member, with everything it acknowledged |
//! | `coracle-disk` | a directory | the same member |
//!
//! [`Replica::start`] creates or resumes a member in one call, and `Disk::start_node` a node on a disk.
//!
//! A node without durable storage forgets its votes and log in a crash, and restarts as a new
//! [`Incarnation`]. The leader adds it, and swaps it in for the old one once it has caught up, so
//! every node needs capacity for one extra member. Such a cluster survives the simultaneous restart
//! of fewer than half its voters. Its voter ids are fixed; other nodes
//! can only be learners. Before a planned reset, a node can leave an [image](Node::retire) in
//! memory, from which the next process [resumes](Node::resume) as the same incarnation.
//!
//! # Implementing a storage
//!
//! A [`Storage`] must make writes durable in order, and [`Node::durable`] must not be called
//! earlier, because the node's messages depend on it. Write the hard state of a [`Write`] before
//! its entries. In the opposite order, a crash can leave entries whose term exceeds the stored hard
//! state's. Those were never acknowledged: delete them, or [`Raft::recover_run`] reports damage.
//! Implement [`Open`] too, so that a [`Replica`] can start from it.
//!
//! # The protocol alone
//!
//! Use [`Raft`] directly to supply your own storage, sessions or commands. [`Raft::poll`] yields
//! guards that you must complete; see [`Output`]. `WIRE.md`, at the top of this crate's source,
//! specifies the datagrams.
//!
//! `examples/storage.rs` is a model of a storage, with snapshots and restarts. It stores each of
//! [`Write::entries`], and takes a snapshot between two calls of `poll`, in this order:
//!
//! 1. [`Raft::needs_compaction`] or [`Raft::wants_snapshot`] says that one is due.
//! 2. [`Raft::may_save_snapshot`] says that it can be taken now.
//! 3. [`Raft::applied_entry`] is the last entry that it covers.
//! 4. [`Raft::base_behind_snapshot`] is the last entry that the log will drop. With its
//!    [term](Raft::term_at), it becomes [`Saved::base`].
//! 5. [`Raft::write_snapshot_head`] writes the start of the snapshot, and your state follows.
//!    [`Summary::of`] computes the length and the checksum of both.
//! 6. [`Raft::snapshot_submitted`] reports that it is being saved. The node may run meanwhile, and
//!    its chunks must still be read from the old snapshot.
//! 7. Replace the stored snapshot and base in one atomic step. [`Raft::snapshot_saved`] reports
//!    that they are durable, or [`Raft::snapshot_refused`] that they could not be stored.
//! 8. Once it is saved, [`Raft::compact`] drops the entries up to the base, and the storage may
//!    drop them too.
//!
//! After a restart, pass [`Raft::recover_run`] **only the entries after the stored base**. A power
//! cut may have left earlier ones, and the node would apply them again: an encoding has no index.
//!
//! Store a checksum with everything, and do not start from data that fails it. If the snapshot is
//! found damaged while a chunk is read, fail that read and then call [`Raft::snapshot_lost`]. After
//! [`Violation::RolledBack`], **empty the storage** before the node starts again.
//!
//! # Features
//!
//! - `alloc` moves the tables of sessions, requests and clients to the heap, and adds commands that
//!   exceed one entry (`Node::allow_long_commands`). It also lets a lagging follower catch up from
//!   entries on the leader's disk.
//! - `defmt` derives `defmt::Format` for the public types.
//! - `envelope` adds `Envelope`, which encrypts and authenticates datagrams.
//! - `ring` makes `Envelope` several times as fast on a server, and needs a C compiler. Nodes with
//!   and without it exchange the same datagrams.
//!
//! # Sizing
//!
//! All capacities are in types or in [`Options`], so a node's memory is its `size_of`.
//! The manual's figures include the unit costs on a microcontroller.
//!
//! | setting | where | cost and sizing |
//! |---|---|---|
//! | members | `MEMBERS` of [`Node`], `N` of [`Raft`] | memory per member. Allow for the largest cluster, including this node, plus one per voter being replaced; at most [`MAX_MEMBERS`] |
//! | log bytes | [`Platform::Memory`], [`Memory`] | at least [`MIN_LOG_BYTES`]; an entry may take a quarter. Size it for a short absence: rate × entry size × duration. Longer absences need a snapshot; [without snapshots](#when-a-log-is-full) the log must cover them too |
//! | log slots | the same | 4 bytes each; a power of two, at least [`MIN_LOG_SLOTS`]. One per entry. Commands may use three quarters of the slots and seven eighths of the bytes |
//! | sessions | `SESSIONS` of [`Node`] | one [response](StateMachine::Response) each, plus a few bytes. One per client; the least recently used is evicted. **Must be equal on every node** |
//! | pending requests | `PENDING` of [`Node`] | the larger of a response and a [query](StateMachine::Query) each, plus a few bytes. One per client waiting at this node; others are told to retry. With `alloc`, [`Node::new`] allocates this table and the sessions once |
//! | datagram | [`Options::datagram`] | one buffer for [`Node::poll`], and one for receiving. 1200 bytes cross any network unfragmented. An entry plus 111 bytes must fit every member's datagram |
//! | window | [`Options::window_bytes`] | free, since entries in flight stay in the log. At least byte rate × round-trip time |
//! | chunks | [`Options::snapshot_chunks`] | this many datagrams per heartbeat during a snapshot transfer |
//! | tick | [`Ticks`] | any unit. It must be finer than the round-trip time to detect loss quickly |
//! | timing | [`Timing`] | one round trip per follower and [heartbeat](Timing::heartbeat). The minimum election timeout should be several times the slowest round trip and the slowest write |
//! | storage | [`Platform::Storage`], [`Storage`] | [`Volatile`] is free. [`VolatileSnapshots`] takes two areas, each large enough for a snapshot |
//! | seal | [`Platform::Seal`], [`Seal`] | [`Checksum`] has a 1 KiB table. Any faster implementation of the same CRC-32 can replace it |
//! | randomness | [`Platform::Random`] | the generator's size. Its output must differ between nodes and starts, since identities come from it |
//!
//! For large logs, [`Buffers`] takes boxed or static slices that never pass through the stack.
//!
//! # On a microcontroller
//!
//! `tests/firmware/examples` has complete programs: a blocking loop, an async task as under
//! embassy, and a member that resumes after a reset. The crate needs no executor.
//!
//! - Put the log in its own static, and give the node a `&'static mut` to it. A
//!   [zeroed](Array::zeroed) [`Array`] takes no flash and never passes through the stack.
//! - [`Node::new_in`] builds a node in a static. [`Node::new`] passes it through the stack, which
//!   takes about twice its size.
//! - At opt-level s or z with fat LTO, no panic is reachable.
//!
//! # When a log is full
//!
//! A full log or table refuses the request, and nothing happens ([`ProposeError::LogFull`]);
//! retry later. The log drops entries that every member holds, or that
//! a saved snapshot covers. A member that lacks dropped entries receives the snapshot in chunks.
//!
//! **Without space for snapshots**, as with [`Volatile`], the logs fill while a member is away.
//! Commands then stop until it returns or is [removed](Change::Remove).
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
mod congestion;
mod destination;
mod encode;
#[cfg(feature = "envelope")]
mod envelope;
mod era;
mod hash;
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "alloc")]
mod lanes;
mod log;
mod machine;
mod message;
mod node;
mod options;
mod peer_set;
mod raft;
mod random;
mod replica;
mod round_trip;
mod seal;
mod sizes;
mod snapshot;
mod sort;
mod state;
mod status;
mod storage;
#[cfg(feature = "alloc")]
mod table;
mod take;
mod types;
mod varint;
mod version;
mod wire;
mod witness;
mod words;

#[cfg(not(feature = "alloc"))]
use heapless::Vec as Table;
#[cfg(feature = "alloc")]
use table::Table;

pub use client::Client;
pub use machine::StateMachine;
pub use node::{Caller, Event, Node, NodeError, Platform};
pub use options::{Options, Timing};
pub use raft::Raft;
pub use rand_core;
pub use replica::{Config, Replica, ReplicaEvent};
pub use state::State;
pub use storage::Storage;
pub use types::{ClusterId, NodeId, Ticks};
pub use witness::Witness;

// The rest is documented by topic, and can be imported from the root too.
#[cfg(feature = "envelope")]
#[doc(no_inline)]
pub use self::encryption::*;
#[doc(no_inline)]
pub use self::{
    clients::*, durability::*, identifiers::*, membership::*, monitoring::*, node_setup::*,
    polling::*, state_machine::*,
};

/// The options, events and outcomes of a [`Client`], and its typed variant.
pub mod clients {
    pub use crate::client::{
        AnswerBytes, ClientCounters, ClientDropped, ClientEvent, ClientOptions, ClientSetupError,
        Fate, MachineClient, MachineEvent, Outcome, RetryError, Server, StartError, Ticket,
    };
    pub use crate::message::{Admin, AdminAnswer, Refusal};
    pub use crate::replica::Unanswered;
}

/// Storages in memory, and the types that a [`Storage`] handles.
pub mod durability {
    pub use crate::replica::{Open, Owner, Stored};
    pub use crate::snapshot::{Contents, Head, Snapshot, SnapshotName, Summary};
    pub use crate::storage::{
        Persisted, Place, Receipt, SaveOutcome, Saving, Staging, StoredEntries, Upcoming, Volatile,
        VolatileSnapshots, Write,
    };
    pub use crate::types::HardState;
}

/// Encryption and authentication of datagrams, with the `envelope` feature.
#[cfg(feature = "envelope")]
pub mod encryption {
    pub use crate::envelope::{
        ENVELOPE_BYTES, ENVELOPE_FRONT, Envelope, EnvelopeCounters, Key, KeyError, MAX_KEYS,
        MEETING_BYTES, Opened, Refused,
    };
}

/// Terms, indexes, and the ids of members, clients and entries.
pub mod identifiers {
    pub use crate::types::{
        ClientId, EntryId, Epoch, Incarnation, Index, MemberId, SessionId, Term,
    };
}

/// A cluster's members, and the requests that change them.
pub mod membership {
    pub use crate::admin::{Change, ChangeError, FoundAloneError, TransferError};
    pub use crate::configuration::{
        Address, Configuration, MAX_MEMBERS, Member, Members, Part, encode_members,
    };
}

/// A node's status and counters.
pub mod monitoring {
    pub use crate::raft::Situation;
    pub use crate::status::{
        Condition, Counters, Crowding, Gauge, Limits, PeerPage, PeerStatus, ProgressStatus,
        RoleName, SpareKeys, StaleCredentials, Status, Upgrade,
    };
    #[cfg(feature = "alloc")]
    pub use crate::status::{DatabaseAlarms, Outsiders, RefusedCertificates};
    pub use crate::version::Version;
}

/// The parts of a [`Platform`], a node's capacities, and the errors of starting one.
pub mod node_setup {
    pub use crate::configuration::MIN_DATAGRAM;
    pub use crate::log::{Array, Buffers, MIN_LOG_BYTES, MIN_LOG_SLOTS, Memory, Slot};
    #[cfg(feature = "alloc")]
    pub use crate::node::LongLimits;
    pub use crate::node::{RaftOf, RetireError, TableLimits};
    pub use crate::options::{Lease, SetupError};
    pub use crate::raft::{RecoverError, ResumeError, Saved, Setup};
    pub use crate::random::RandomFn;
    pub use crate::replica::{NodeOf, OpenError, Parts, Seeded};
    pub use crate::seal::{Checksum, Seal};
    pub use crate::sizes::{LogSize, Sizes};
}

/// The inputs and outputs of a loop around a [`Node`], a [`Raft`] or a [`Witness`].
pub mod polling {
    pub use crate::destination::Destination;
    pub use crate::log::{Entry, EntryKind, LogError};
    pub use crate::message::{Request, Want};
    pub use crate::raft::{
        Apply, BufferTooSmall, ClientRequest, Dropped, Install, Output, Persist, Piece,
        ProposalFate, ProposeError, ReadError, ReadId, Reads, Received, SendChunk, Transmit,
        Violation,
    };
    pub use crate::wire::{ClientRoute, DecodeError};
    pub use crate::witness::{WITNESS_RECORD, WitnessEvent};
}

/// Snapshots, command levels and the cluster's time, for a [`StateMachine`].
pub mod state_machine {
    pub use crate::era::{Era, Moment, Time};
    pub use crate::machine::{BadSnapshot, FixedMemory, Full, Sink, SmallMembers, Source};
}
