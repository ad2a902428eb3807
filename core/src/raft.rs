//! The protocol: time, datagrams and proposals go in, and actions come out.
//!
//! [`Raft`] is one server of the paper (Ongaro and Ousterhout, *In Search of an Understandable
//! Consensus Algorithm*, extended version). Each chapter is a folder of `impl Raft` blocks, which
//! share the fields below. "Thesis" refers to Ongaro's dissertation.
//!
//! # Figure 2
//!
//! | the paper | here |
//! |---|---|
//! | `currentTerm`, `votedFor` | `hard.term`, `hard.vote` |
//! | `log[]` | `log` |
//! | `commitIndex`, `lastApplied` | `commit`, `applied` |
//! | `nextIndex[]`, `matchIndex[]` | `Progress::next`, `Progress::matched`, in `replication/progress.rs` |
//! | persist before responding | `next_action` and `ready_reply` in `output.rs` |
//! | `leaderId`, `candidateId` | the datagram's sender |
//! | AppendEntries | `Append`. Rule 1 is `step_append` in `receive.rs`, and the others are `on_append` in `replication/follower.rs` |
//! | RequestVote | `VoteRequest`; `on_vote` in `election/vote.rs`, and `Voter::decide_vote` |
//! | all servers: apply committed entries | `next_action` and `Apply::done` in `output.rs` |
//! | all servers: a later term makes a follower | `observe_term` in `receive.rs` |
//! | followers: campaign after a timeout | `on_election_timeout` in `election/candidate.rs` |
//! | candidates | `become_candidate` and `tally_votes` in `election/candidate.rs` |
//! | candidates: yield to a leader | `follow_if_leader` in `replication/follower.rs` |
//! | leaders: send heartbeats | `start_leading` in `role.rs`, then `on_replication_timer` in `replication/retransmission.rs` |
//! | leaders: append commands | `replication/propose.rs`. The caller, such as `Node`, responds to the client |
//! | leaders: send entries from `nextIndex` | `encode_append` in `replication/append.rs` |
//! | leaders: handle success and failure | `on_append_reply` in `replication/leader.rs` |
//! | leaders: advance `commitIndex` | `maybe_commit` in `replication/commit.rs` |
//!
//! # What differs throughout
//!
//! **There is no I/O.** `step` and `tick` only change the state. Where the paper sends a message, a
//! handler adds the peer to `pending_sends` or queues a reply. `poll` then returns the writes,
//! datagrams and commands in a safe order, and the `encode_*` functions write each datagram from
//! the state at that moment.
//!
//! **Messages are datagrams, not RPCs.** They may be lost, duplicated or reordered. Each datagram
//! to a peer has a `number`, and a reply repeats that as its `echo`.
//!
//! **A `peer` is an index into `links`**, which has what we know of each other node. Two nodes that
//! know each other replace their long header by a short `tag`. To *seal* a datagram is to add that
//! header and a checksum.
//!
//! **Not every member is a server of the paper.** A *voter* is. A *learner* gets the log but has no
//! vote, and a *witness* votes but has no log. `epochs.rs` explains *incarnations*, *epochs* and
//! *blank* nodes, which allow a cluster to run without stable storage.

// The chapters.
mod election;
mod epochs;
mod membership;
mod reads;
mod replication;
mod snapshots;
mod storage;

// What all chapters share.
mod invariant;
mod latency;
mod link;
mod output;
mod receive;
mod role;
mod setup;
mod signals;
mod status;
mod time;
mod transmit;

pub use invariant::Violation;
pub use membership::standing::Membership;
pub use output::{Apply, BufferTooSmall, Install, Output, Persist, Reads, SendChunk, Transmit};
pub use reads::read_index::{ReadError, ReadId};
pub use receive::{ClientRequest, Dropped, Received};
pub use replication::narrow_path::NarrowPath;
pub use replication::proposal_fate::ProposalFate;
pub use replication::propose::ProposeError;
pub use setup::Setup;
pub use snapshots::install::Piece;
pub use status::news::Situation;
pub use storage::image::ResumeError;
pub use storage::recover::{RecoverError, Saved};

pub(crate) use election::vote::VoteDecision;
pub(crate) use election::voter;
pub(crate) use epochs::introductions;
pub(crate) use epochs::survivor::Founding;
pub(crate) use link::ids_hash;
pub(crate) use reads::lease::promise_microseconds;
pub(crate) use receive::is_implausible_term;
pub(crate) use snapshots::save::Submitted;
pub(crate) use storage::image::Retained;

use heapless::Vec;
use rand_core::Rng;

use crate::configuration::Configuration;
use crate::log::{Log, Memory};
use crate::message::Signal;
use crate::options::Options;
use crate::peer_set::PeerSet;
use crate::seal::Seal;
use crate::snapshot::SnapshotName;
use crate::status::{Counters, Crowding};
use crate::types::{HardState, Index, LastReading, MemberId, NodeId, Nonce, Term, Ticks};
use election::reluctance::Offers;
pub(crate) use election::transfer::Urgency;
use epochs::dead_epoch::Inquiry;
use invariant::Fault;
use latency::Latency;
use link::Link;
use membership::quorum::Quorums;
use membership::standing::OwnMembership;
use reads::read_index::ReadQueue;
use replication::proposal_fate::AppliedTerms;
use role::Role;
use snapshots::install::Incoming;
use status::lag::Lag;
use status::sighting::Symptom;
use storage::durability::Durability;
use storage::health::StorageHealth;

/// The Raft protocol for one member, without storage, state machine or clients.
/// [`Node`](crate::Node) adds those.
///
/// `N` is the member capacity, including this node; at most [`MAX_MEMBERS`](crate::MAX_MEMBERS).
///
/// A cluster of one, which commits at once:
///
/// ```
/// use coracle::{Array, Checksum, ClusterId, NodeId, Options, Output, Raft, RandomFn, Ticks, Timing};
///
/// # fn hardware_random() -> u64 { 4 }
/// let options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(50)));
/// let (memory, random) = (Array::<4096, 128>::zeroed(), RandomFn(hardware_random));
/// let mut raft: Raft<_, _, _, 2> = Raft::new(&options, &[], memory, random, Checksum)?;
/// for now in [Ticks(0), Ticks(1)] {
///     raft.tell_time(now);
///     while let Some(Output::Persist(write)) = raft.poll() {
///         write.done();
///     }
/// }
/// raft.propose(b"hello").expect("it leads");
/// let mut applied = Vec::new();
/// while let Some(output) = raft.poll() {
///     match output {
///         Output::Persist(write) => write.done(),
///         Output::Apply(command) => {
///             applied.extend(command.entry().map(|entry| entry.data.to_vec()));
///             command.done();
///         }
///         _ => {}
///     }
/// }
/// assert_eq!(applied, [b"hello"]);
/// # Ok::<(), coracle::SetupError>(())
/// ```
#[derive(Clone, Debug)]
// Small and busy fields go first: Thumb code reaches the first KiB with shorter instructions.
#[repr(C)]
pub struct Raft<M, R, S, const N: usize> {
    // Flags.
    fault: Fault,
    /// Whether this node is a witness.
    is_witness: bool,
    /// Whether a leader re-adds nodes from its initial list that the configuration lacks.
    readds_initial_members: bool,
    /// Whether this node leads only as a last resort.
    never_leads: bool,
    /// Whether this node refuses every promise for a lease.
    withholds_promises: bool,
    /// Whether a leader has contradicted a committed entry. `rolled_back` then names it.
    is_contradicted: bool,
    /// With witnesses: the servers that must be available for a leader to accept commands.
    min_copies: u8,
    /// Whether a follower may need a snapshot that does not exist yet.
    is_snapshot_wanted: bool,
    /// The signal in the last datagram, with its sender's link, until the node takes it.
    signal: Option<(u8, Signal)>,

    // Sets of peers.
    /// Peers that are due a request, such as an append or a vote request.
    pending_sends: PeerSet,
    /// Peers that are due a reply, which may have to wait for storage.
    pending_replies: PeerSet,
    /// Peers that may be due a snapshot chunk.
    pending_chunks: PeerSet,
    /// The links that a leader replicates to.
    followers: PeerSet,
    /// The links of the voters that are witnesses.
    witnesses: PeerSet,
    /// The voters of the current configuration.
    quorums: Quorums,

    // Figure 2, persistent state, and how much of it is durable.
    /// The maximum encoded size of an entry.
    entry_limit: usize,
    log: Log<M>,
    /// The current term and the vote in it, which etcd calls the hard state. It also has the epoch,
    /// the incarnation and, unlike figure 2, a lower bound on the commit index.
    hard: HardState,
    durability: Durability,

    // Figure 2, volatile state.
    /// The highest index known to be committed. It never falls, and is never above the last entry.
    commit: Index,
    /// The highest index applied. Never above `commit`. Entries other than commands are skipped
    /// automatically.
    applied: Index,
    /// Every member holds the log up to here, according to the leader. Never above `commit`.
    replicated_on_all: Index,
    /// The evidence on whether this node is a member.
    own_membership: OwnMembership,
    /// The latest term for which we requested pre-votes.
    pre_vote_term: Term,
    reads: ReadQueue,

    // Time.
    now: Ticks,
    /// A lower bound on the next deadline.
    wake_at: Ticks,
    /// The current election timeout.
    election_timeout: Ticks,
    /// Until then our last leader may be alive, so we vote for no other node (thesis 4.2.3).
    refuse_votes_until: Ticks,
    latency: Latency,
    options: Options,

    // Snapshots (section 7).
    /// The stored snapshot, which can be sent to followers.
    snapshot: Option<SnapshotName>,
    /// Our own snapshot, while it is being saved. `None` while a leader's is.
    saving: Option<Submitted>,
    /// When to retry after a snapshot did not fit.
    snapshot_retry_at: Ticks,
    /// The snapshot being received.
    incoming: Option<Incoming>,
    /// The entry before the oldest one that the storage can read for a follower. Not above the
    /// base.
    #[cfg(feature = "alloc")]
    floor: Option<crate::types::EntryId>,
    /// Whether the state machine saves checkpoints, which cannot be sent, unless a follower needs
    /// more.
    #[cfg(feature = "alloc")]
    has_checkpoints: bool,
    /// Whether the state machine's other thread imports a snapshot, or makes no progress.
    #[cfg(feature = "alloc")]
    is_machine_behind: bool,
    /// If a recruit needs the host's approval to be promoted: the one that has it.
    #[cfg(feature = "alloc")]
    approval: Option<Option<MemberId>>,
    /// Whether the node's sessions would not fit a board, and whether one was refused for that.
    #[cfg(feature = "alloc")]
    bars_small_members: bool,
    #[cfg(feature = "alloc")]
    is_small_member_waiting: bool,
    /// Whether a recruit must confirm that it applies wide sessions before it gets its vote.
    #[cfg(feature = "alloc")]
    needs_wide_recruits: bool,
    /// The recruits that have caught up, and have not.
    #[cfg(feature = "alloc")]
    unconfirmed_recruits: PeerSet,
    /// If the node's log or snapshot may not fit a board: the last term in which it found that they do.
    #[cfg(feature = "alloc")]
    fits_small_members_in: Option<Term>,

    // The role, and the members.
    role: Role<N>,
    /// The current configuration, derived from the log.
    configuration: Configuration<N>,
    /// The configuration at the log's base.
    base_configuration: Configuration<N>,
    /// What we know of each other node. A `peer` is an index into this.
    links: Vec<Link, N>,
    /// The other nodes that this one was started with.
    others: Vec<NodeId, N>,

    // Formation and dead epochs.
    /// Evidence gathered about the other nodes while there is no leader.
    inquiry: Inquiry,
    /// How long a blank node listens for an existing cluster; `None` if it ignores them.
    listens_for: Option<Ticks>,
    other_cluster: Symptom,

    // Diagnostics.
    lag: Lag,
    /// The last entry that may have been committed before this process started, or
    /// `UNKNOWN_COMMIT`.
    replay_end: Index,
    /// The leader of the current term, if this process has followed it or been it.
    term_leader: Option<MemberId>,
    storage_health: StorageHealth,
    offers: Offers,
    applied_terms: AppliedTerms,
    rolled_back: Symptom,
    counters: Counters,
    crowding: Crowding,
    /// The last value returned by `news`.
    reported_situation: Option<Situation>,

    // The rest of the set-up.
    last_reading: LastReading,
    /// How long a promise for a lease lasts; zero while the length of a tick is unknown.
    promise_microseconds: u64,
    /// Drawn per process, so that answers to an earlier process of this incarnation are ignored.
    process_nonce: Nonce,
    /// A hash of the id list, which must be the same on every node.
    ids: Nonce,
    random: R,
    seal: S,
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// The id and the incarnation of this node.
    #[must_use]
    pub const fn member(&self) -> MemberId {
        MemberId { id: self.options.id, incarnation: self.hard.incarnation }
    }
}

/// Draws a nonzero random number, since zero means "none".
#[inline(never)]
fn nonzero<R: Rng>(random: &mut R) -> u64 {
    draw(random).max(1)
}

/// Not inlined, so that the generator's code exists once.
#[inline(never)]
fn draw<R: Rng>(random: &mut R) -> u64 {
    random.next_u64()
}
