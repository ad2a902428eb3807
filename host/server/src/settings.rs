//! A member's options, and the construction of its node.

pub mod choices;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use coracle::internal::NodeInternals;
use coracle::{
    Address, Buffers, EntryId, Epoch, HardState, Lease, LongLimits, MIN_LOG_SLOTS, Memory as _,
    Node, NodeId, Options, SetupError, Slot, StateMachine, TableLimits, Ticks, Timing,
};
use coracle_disk::internal::Ballot;
use coracle_disk::{Identity, RaftError, Recovered};
use log::{info, warn};
use rand_core::SeedableRng;

use crate::addressing::roster::Roster;
use crate::addressing::{Own, encode, known_servers};
use crate::datagram::seal::FastChecksum;
use crate::environment::{Environment, Network};
use crate::guards::fault::Fault;
use crate::guards::name::Name;
use crate::guards::verifier::Verifier;
use crate::keys::keyring::Keyring;
use crate::limits::{COMMAND_BYTES, DATAGRAM_BYTES, MAX_PENDING, RESPONSE_BYTES, RESPONSE_GRACE};
use crate::platform::{CLUSTER, HostNode, HostRaft, Memory, restore_stored};
use crate::storage::{self, HostStorage};
use crate::worker::Worker;

/// A member's options, except for its identity, socket and state machine.
#[derive(Clone, Debug)]
pub struct Settings {
    pub timing: Timing,
    pub lease: Option<Lease>,
    pub priority: u8,
    pub log_bytes: usize,
    pub log_entries: usize,
    pub window_bytes: usize,
    pub command_bytes: usize,
    pub snapshot_chunks: u16,
    pub tables: TableLimits,
    /// The maximum size of a snapshot without a directory. Memory is allocated on demand.
    pub snapshot_bytes: usize,
    pub data_dir: Option<PathBuf>,
    /// Whether it may run without a directory.
    pub is_memory: bool,
    pub is_first_start: bool,
    pub founding: Founding,
    /// Whether it listens for an existing cluster even without a directory.
    pub listens_first: bool,
    pub advertised: Option<String>,
    pub joining: Joining,
    /// The keys that seal its datagrams, if any.
    pub keys: Option<Keyring>,
    /// Whether it may run without keys on any address.
    pub is_plain: bool,
    /// Whether it runs without keys only because the cluster that it joins does.
    pub inherits_plain: bool,
    /// The timeout for the operations of a [`Handle`](crate::Handle).
    pub patience: Duration,
    /// How many servers must hold new commands, where there are witnesses.
    pub least_copies: u8,
    /// Whether it votes without a log.
    pub is_witness: bool,
    /// Whether it leaves leadership to others.
    pub never_leads: bool,
    /// Whether it discards its data after halting.
    pub starts_over: bool,
    /// Whether it runs only to prepare its directory, and so looks for no other cluster.
    pub is_private: bool,
    pub name: Option<Name>,
    pub verifier: Option<Verifier>,
    pub trusts_snapshots: bool,
    /// Why the last snapshot was discarded, if it was.
    pub bad_snapshot: Fault,
    /// Why the state machine has stopped the member, if it has.
    pub stop: Fault,
}

/// The state machine of a node that is about to start.
pub struct Start<'a, M: StateMachine> {
    pub machine: M,
    pub worker: Option<&'a dyn Worker<M>>,
}

/// How a member enters its cluster.
#[derive(Clone, Debug, Default)]
pub enum Joining {
    /// It forms a cluster with its peers, or resumes as a member.
    #[default]
    Forms,
    /// It asks these members to add it.
    Asks {
        /// Their addresses, separated by commas.
        members: String,
        /// Whether it asks to be a voter.
        is_voter: bool,
    },
    /// It waits for an operator to add it.
    Waits,
}

/// Whether a member with an empty directory and no peers forms a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Founding {
    /// Anywhere else, its disk may be lost or not mounted yet.
    #[default]
    OnLoopback,
    /// For simulators, and for commands that have checked that themselves.
    Anywhere,
    /// It does, and then ends.
    Only,
}

impl Default for Settings {
    fn default() -> Self {
        let heartbeat = Ticks(50_000);
        Self {
            timing: Timing { retransmit_min: Ticks(100), ..Timing::from_heartbeat(heartbeat) },
            lease: None,
            priority: 100,
            log_bytes: 16 << 20,
            log_entries: 1 << 19,
            window_bytes: 4 << 20,
            command_bytes: COMMAND_BYTES,
            // No cap: congestion control finds the rate.
            snapshot_chunks: u16::MAX,
            tables: TableLimits { sessions: 1024, pending: usize::from(MAX_PENDING) },
            snapshot_bytes: usize::try_from(64_u64 << 30).unwrap_or(usize::MAX),
            data_dir: None,
            is_memory: false,
            is_first_start: false,
            founding: Founding::default(),
            listens_first: false,
            advertised: None,
            joining: Joining::default(),
            keys: None,
            is_plain: false,
            inherits_plain: false,
            patience: Duration::from_secs(10),
            least_copies: 1,
            is_witness: false,
            never_leads: false,
            starts_over: false,
            is_private: false,
            name: None,
            verifier: None,
            trusts_snapshots: false,
            bad_snapshot: Fault::default(),
            stop: Fault::default(),
        }
    }
}

impl Settings {
    /// Turns the member into a witness, with minimal buffers.
    pub const fn be_witness(&mut self) {
        (self.is_witness, self.command_bytes) = (true, 0);
        (self.log_bytes, self.log_entries) = (8 << 10, MIN_LOG_SLOTS);
        self.tables = TableLimits { sessions: 1, pending: 64 };
    }

    /// The servers that it is to join, as the operator wrote them.
    pub fn joined(&self) -> Option<String> {
        match &self.joining {
            Joining::Asks { members, .. } => Some(members.clone()),
            Joining::Forms | Joining::Waits => None,
        }
    }

    /// The name of its state machine. A witness has none.
    pub fn name(&self) -> Option<&Name> {
        self.name.as_ref().filter(|_| !self.is_witness)
    }

    /// Creates a node that never runs, to restore a snapshot into.
    pub fn scratch_node<M: StateMachine>(machine: M) -> io::Result<Box<HostNode<M>>> {
        let settings = Self::default();
        let options = settings.options(&Roster::of_ports(1, &[]), None);
        let (memory, random) = (memory(64 << 10, 256), ChaCha8Rng::seed_from_u64(0));
        let storage = HostStorage::memory(0);
        let raft = raft(&storage, &Recovered::default(), (&options, &[]), (memory, random))?;
        Ok(settings.assemble(raft, storage, machine))
    }

    /// Creates the node, blank or from its directory. Others reach it at `own`.
    ///
    /// # Errors
    /// When the nodes cannot form a cluster, or the directory cannot be used.
    pub fn node<M: StateMachine>(
        &self,
        roster: &Roster,
        own: Option<SocketAddr>,
        Start { mut machine, worker }: Start<'_, M>,
        environment: &mut dyn Environment,
        random: &mut ChaCha8Rng,
    ) -> io::Result<Box<HostNode<M>>> {
        let options = self.options(roster, own);
        let (identity, mut random) =
            (Identity::new(CLUSTER, roster.id), ChaCha8Rng::from_rng(random));
        if self.is_witness {
            let (storage, ballot) = environment.open_witness(self.data_dir.as_deref(), identity)?;
            let raft = self.witness(roster, &options, (&storage, ballot), random)?;
            return Ok(self.assemble(raft, storage, machine));
        }
        let (mut storage, mut recovered) = match &self.data_dir {
            None => (environment.open_memory(self.snapshot_bytes), Recovered::default()),
            Some(path) => environment.open_disk(path, identity, &mut random)?,
        };
        if let Some(worker) = worker {
            worker.open(&mut machine, self.data_dir.as_deref(), (&mut storage, &mut recovered))?;
        }
        let others: Vec<NodeId> = roster.others.iter().map(|peer| peer.id).collect();
        let memory = memory(self.log_bytes, self.log_entries);
        self.log_start(roster.id, recovered.hard.as_ref());
        let raft = raft(&storage, &recovered, (&options, &others), (memory, random))?;
        let mut node = self.assemble(raft, storage, machine);
        node.need_copies(self.least_copies);
        node.storage_mut().verify_with(self.verifier.clone().filter(|_| !self.trusts_snapshots));
        if self.never_leads {
            node.never_lead();
        }
        restore(&mut node, recovered).map_err(|error| self.stop.explain(error))?;
        if let Some(worker) = worker {
            worker.resume(&mut node).map_err(|error| self.stop.explain(error))?;
        }
        node.storage_mut().allow_long_log(self.log_bytes);
        node.allow_founding();
        Ok(node)
    }

    /// Whether only an operator adds this node.
    pub(crate) const fn waits(&self) -> bool {
        matches!(self.joining, Joining::Waits)
    }

    pub(crate) fn assemble<M: StateMachine>(
        &self,
        raft: HostRaft,
        storage: HostStorage,
        machine: M,
    ) -> Box<HostNode<M>> {
        let mut node = Box::new(Node::new(raft, storage, machine));
        node.set_millisecond(MILLISECOND);
        node.limit(self.tables);
        if self.command_bytes > 0 {
            let responses = RESPONSE_BYTES.max(2 * self.command_bytes);
            let mut limits = LongLimits::new(self.command_bytes, responses);
            limits.grace = RESPONSE_GRACE;
            node.allow_long_commands(limits);
        }
        node.allow_wide_sessions();
        node
    }

    /// Creates a witness, blank or from its stored vote and entry id.
    fn witness(
        &self,
        roster: &Roster,
        options: &Options,
        (storage, ballot): (&HostStorage, Option<Ballot>),
        random: ChaCha8Rng,
    ) -> io::Result<HostRaft> {
        self.log_start(roster.id, ballot.as_ref().map(|ballot| &ballot.hard));
        match &ballot {
            Some(ballot) => info!(
                "Node {} continues as a witness from its directory, in term {}",
                roster.id, ballot.hard.term
            ),
            None => info!("Node {} is a witness: it votes, and holds no data", roster.id),
        }
        let others: Vec<NodeId> = roster.others.iter().map(|peer| peer.id).collect();
        let memory = memory(self.log_bytes, self.log_entries);
        let stored = Recovered { hard: ballot.map(|ballot| ballot.hard), ..Recovered::default() };
        let mut raft = raft(storage, &stored, (options, &others), (memory, random))?;
        raft.be_witness(ballot.map_or_else(EntryId::default, |ballot| ballot.seen));
        Ok(raft)
    }

    fn options(&self, roster: &Roster, own: Option<SocketAddr>) -> Options {
        Options {
            datagram: DATAGRAM_BYTES,
            window_bytes: self.window_bytes,
            snapshot_chunks: self.snapshot_chunks,
            lease: self.lease,
            priority: self.priority,
            address: own.map_or(Address::EMPTY, encode),
            is_joining: !matches!(self.joining, Joining::Forms),
            is_first_start: self.is_first_start,
            ..Options::new(CLUSTER, roster.id, self.timing)
        }
    }

    /// This member's configured addresses, and the one at which others reach it, if that is known
    /// yet.
    ///
    /// # Errors
    /// If the advertised address does not resolve.
    pub fn own_address(
        &self,
        roster: &Roster,
        network: &dyn Network,
    ) -> io::Result<(Own, Option<SocketAddr>)> {
        let mut own = Own::new(roster.id, roster.listen, self.advertised.as_deref(), network)?;
        let joined = match &self.joining {
            Joining::Asks { members, .. } => known_servers(members, roster.listen, network),
            Joining::Forms | Joining::Waits => Vec::new(),
        };
        let asks = matches!(self.joining, Joining::Asks { .. });
        let is_missing = roster.others.iter().any(|peer| peer.address.is_none());
        let others = roster.others.iter().filter_map(|peer| peer.address);
        let others = others.chain(joined.iter().copied());
        let address = own.toward(others, is_missing || (asks && joined.is_empty()), network);
        Ok((own, address))
    }

    /// Logs how an empty directory is treated, or that the first start is over.
    fn log_start(&self, id: NodeId, hard: Option<&HardState>) {
        let is_blank = hard.is_none_or(|hard| hard.epoch == Epoch(0));
        match (self.data_dir.is_some(), is_blank, self.is_first_start) {
            (true, true, true) => info!(
                "Node {id} has an empty directory: it starts the cluster for the first time, with a majority of \
                 nodes that do so too"
            ),
            (true, true, false) => info!(
                "Node {id} has an empty directory: it is new, or has lost its data and joins again"
            ),
            (true, false, true) => warn!(
                "node {id} is in a cluster already, so the option for a first start is no longer needed; remove \
                 it: if the directory is ever lost, the node could form a second cluster"
            ),
            (true, false, false) | (false, ..) => {}
        }
    }
}

pub fn memory(bytes: usize, entries: usize) -> Memory {
    let slots = vec![Slot::ZERO; entries];
    Buffers::new(vec![0; bytes].into_boxed_slice(), slots.into_boxed_slice())
}

/// Restores the directory's snapshot, if there is one.
fn restore<M: StateMachine>(node: &mut HostNode<M>, recovered: Recovered) -> io::Result<()> {
    if let Some(hard) = recovered.hard {
        info!(
            "Node {} continues from its directory, in term {} with entries up to index {}",
            node.raft().member().id,
            hard.term,
            recovered.last.index
        );
    }
    restore_stored(node, recovered).map(drop)
}

/// Creates the protocol state, blank or recovered.
pub fn raft(
    storage: &HostStorage,
    recovered: &Recovered,
    (options, others): (&Options, &[NodeId]),
    (memory, random): (Memory, ChaCha8Rng),
) -> io::Result<HostRaft> {
    let size = (memory.bytes().len(), memory.slots().len());
    let raft = storage.raft(recovered, options, others, (memory, random, FastChecksum));
    raft.map_err(|error| match error {
        RaftError::Setup(error @ SetupError::LogShrunk) => {
            let (bytes, entries) = storage::log_needed(recovered, size);
            io::Error::other(format!(
                "not started: {error}; start it with at least --log-bytes {bytes} and --log-entries \
                 {entries}. Its data is unchanged"
            ))
        }
        RaftError::Setup(error) => io::Error::other(why(&error, others.len() + 1)),
        error => io::Error::other(format!("not started: {error}")),
    })
}

/// Explains why a node cannot start in a cluster of this size.
fn why(error: &SetupError, members: usize) -> String {
    match error {
        SetupError::Datagram { least } if *least > DATAGRAM_BYTES => format!(
            "not started: a list of {members} members with addresses this long, and room for a \
             replacement, takes {least} bytes, but a datagram has at most {DATAGRAM_BYTES}"
        ),
        error => error.to_string(),
    }
}

const MILLISECOND: Ticks = Ticks(1000);
