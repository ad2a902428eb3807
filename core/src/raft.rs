//! The protocol. It takes time, datagrams and proposals, and yields what is to be done.
//!
//! Each chapter of the paper is an `impl Raft` block in a file of its own. They share the fields
//! below, and seldom call each other. `receive` compares terms once and calls one `on_*`.

// Terms, roles and time (section 5.1).
mod receive;
mod role;
mod time;

// Elections and leadership transfer (section 5.2; thesis 3.10 and 9.6).
mod election;
mod lend;
mod transfer;

// Log replication (sections 5.3 and 5.4).
mod fate;
mod follower;
mod leader;
mod narrow;
mod path;
mod progress;
mod propose;
mod witness;

// Linearizable reads (section 8; thesis 6.4).
mod lease;
mod read;

// Membership changes (section 6; thesis 4).
mod change;
mod membership;
mod replace;

// Snapshots (section 7).
mod chunks;
mod compaction;
mod install;
mod pace;
mod send_snapshot;
mod snapshot;

// Epochs: how one begins, and what is done about a dead one.
mod dead_epoch;
mod first_start;
mod formation;
mod other_cluster;
mod survivor;

// Stable storage and restarts.
mod image;
mod medium;
mod persistence;
mod recover;
mod rollback;

// What is to be done, and what is owed to each node.
mod link;
mod output;
mod transmit;

// What can be seen from outside, and what must hold.
mod fingerprint;
mod invariant;
mod levels;
mod news;
mod report;
mod sighting;

pub use fate::ProposalFate;
pub use image::ResumeError;
pub use install::Piece;
pub use invariant::Violation;
pub use narrow::NarrowPath;
pub use news::Situation;
pub use output::{Apply, BufferTooSmall, Install, Output, Persist, Reads, SendChunk, Transmit};
pub use propose::ProposeError;
pub use read::{ReadError, ReadId};
pub use receive::{ClientRequest, Dropped, Received};
pub use recover::{RecoverError, Saved};

pub(crate) use election::Granted;
pub(crate) use image::Retained;
pub(crate) use lease::{Promise, promise_microseconds};
pub(crate) use lend::{Ask, Lend};
pub(crate) use levels::{LevelMessage, is_level_message};
pub(crate) use link::{PeerSet, ids_hash};
pub(crate) use receive::is_leap;
pub(crate) use snapshot::Submitted;
pub(crate) use survivor::Founding;

use heapless::Vec;
use rand_core::Rng;

use crate::configuration::Configuration;
use crate::log::{ENTRY_OVERHEAD_MAX, Log, MIN_LOG_SLOTS, Memory};
use crate::options::{Options, SetupError};
use crate::seal::Seal;
use crate::snapshot::SnapshotName;
use crate::sort::sort;
use crate::status::{Counters, Crowding};
use crate::types::{HardState, Incarnation, Index, MemberId, NodeId, Nonce, Term, Ticks, Told};
use dead_epoch::Inquiry;
use fate::AppliedTerms;
use install::Incoming;
use invariant::Fault;
use link::Link;
use medium::Medium;
use membership::Quorums;
use persistence::Durability;
use read::ReadQueue;
use role::Role;
use sighting::Sighting;

/// One member of a cluster, without storage, state machine or clients: see
/// [`Node`](crate::Node) for all of them together.
///
/// It has room for `N` members, itself included; at most [`MAX_MEMBERS`](crate::MAX_MEMBERS).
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
pub struct Raft<M, R, S, const N: usize> {
    // What never changes.
    options: Options,
    random: R,
    seal: S,
    /// Drawn once per process: an answer to an earlier process of the same incarnation does not count.
    process: Nonce,
    /// A hash of the id list, which must be the same on every node.
    ids: Nonce,

    // Figure 2, persistent state, and how much of it is on the medium.
    hard: HardState,
    log: Log<M>,
    durability: Durability,
    medium: Medium,

    // Figure 2, volatile state.
    /// Never falls, never above the last entry.
    commit: Index,
    /// Never above `commit`. Entries that are not commands pass by themselves.
    applied: Index,
    applied_terms: AppliedTerms,
    /// Every member holds the log up to here, as far as the leader has said. Never above `commit`.
    everywhere: Index,
    /// The members that count, derived from the log.
    configuration: Configuration<N>,
    /// Those that counted at the log's base.
    base_configuration: Configuration<N>,
    /// Its voters, and the links that it names; both follow from it.
    quorums: Quorums,
    followers: PeerSet,
    /// The first configuration that has named this incarnation of this node, if it was not taken
    /// back; zero while none has.
    named_at: Index,
    /// How far the log is committed, as leaders have stated to this process; [`NOT_STATED`] while none
    /// has.
    stated: Index,
    /// Whether we knew all that is committed when a leader spoke to us last.
    knows_all: bool,
    /// Whether this process has been a member then.
    has_taken_part: bool,
    /// Whether a leader has asked it back, and no configuration has named it since.
    is_asked_back: bool,
    /// Whether it goes on in a life that another process has begun.
    is_restarted: bool,
    /// Whether a leader takes in nodes that it was started with and its configuration does not name.
    takes_back: bool,
    /// Whether this node votes without a log, and the links of the voters that do.
    is_witness: bool,
    witnesses: PeerSet,
    /// Whether this node leaves leading to others.
    never_leads: bool,
    /// How many servers must be there for a leader to take commands, where some voters are witnesses.
    least_copies: u8,
    /// How many bytes an entry may take in the log's encoding.
    entry_limit: usize,
    role: Role<N>,
    reads: ReadQueue,

    // Snapshots (section 7).
    /// The one that the medium keeps and that can be sent.
    snapshot: Option<SnapshotName>,
    /// Whether a follower may wait for one that is not kept.
    is_snapshot_wanted: bool,
    /// One of our own state that is on its way to the medium. None while one of a leader is.
    saving: Option<Submitted>,
    /// None is taken before then, since there was no room for the last one.
    snapshot_retry_at: Ticks,
    /// The one that is being received.
    incoming: Option<Incoming>,

    // Time.
    now: Ticks,
    told: Told,
    /// Nothing is due before; it may be earlier than the next deadline, never later.
    wake: Ticks,
    /// The election timeout drawn last.
    timeout: Ticks,
    /// Until then a leader that we have heard may be alive, so we vote for no other node (thesis 4.2.3).
    loyal_until: Ticks,
    /// How long a promise for a lease lasts; zero while the length of a tick is unknown.
    promise_microseconds: u64,
    /// The latest term that pre-votes were asked for.
    surveyed: Term,
    /// How long a question to the voters and their answers take (section 5.6), as the last election or
    /// leadership has shown; zero while nothing has.
    broadcast: Ticks,

    /// The nodes that it was started with.
    others: Vec<NodeId, N>,
    /// What is learned of them while no leader is heard.
    inquiry: Inquiry,
    /// Until when a blank node listens for an existing cluster; `None` if it ignores them.
    listens_until: Option<Ticks>,
    other_cluster: Sighting,
    rolled_back: Sighting,

    // What is owed to each node.
    links: Vec<Link, N>,
    /// The nodes that are owed a datagram that acknowledges nothing.
    sends: PeerSet,
    /// The nodes that are owed a reply; it may have to wait for the medium.
    replies: PeerSet,
    /// The nodes to which a chunk of a snapshot may be due.
    chunks: PeerSet,

    counters: Counters,
    crowding: Crowding,
    /// What `news` has told last.
    told_situation: Option<Situation>,
    fault: Fault,
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// A node without data. It draws a new incarnation, and is blank until it forms or joins an
    /// epoch.
    ///
    /// # Errors
    /// [`SetupError`] says what is wrong with the options, the ids or the memory.
    pub fn new(
        options: &Options,
        others: &[NodeId],
        memory: M,
        mut random: R,
        seal: S,
    ) -> Result<Self, SetupError> {
        let incarnation = Incarnation(nonzero(&mut random)).of_kind(false);
        let hard = HardState { incarnation, ..HardState::default() };
        // A node that hears of this incarnation counts on it: it must be on the medium first.
        let mut durability = Durability::default();
        durability.hard_changed();
        Self::with_hard_state(options, others, memory, random, seal, (hard, durability))
    }

    fn with_hard_state(
        options: &Options,
        others: &[NodeId],
        memory: M,
        mut random: R,
        seal: S,
        (hard, durability): (HardState, Durability),
    ) -> Result<Self, SetupError> {
        options.check(others, N)?;
        let mut log = Log::new(memory).map_err(SetupError::Log)?;
        let members = options.members_bytes(others, N).saturating_add(ENTRY_OVERHEAD_MAX);
        if log.largest_entry() < members || log.slot_count() < MIN_LOG_SLOTS {
            return Err(SetupError::LogTooSmall);
        }
        log.limit(log.memory_capacity());
        let mut ids = Vec::<NodeId, N>::new();
        let room = ids.extend_from_slice(others);
        room.map_err(|_| SetupError::TooManyMembers { capacity: N })?;
        sort(&mut ids);
        let mut links = Vec::new();
        for id in &ids {
            let room = links.push(Link::new(*id));
            room.map_err(|_| SetupError::TooManyMembers { capacity: N })?;
        }
        let process = Nonce(nonzero(&mut random));
        // Changed where it is returned: on its way out it would be on the stack twice.
        let mut set_up = Ok(Self {
            ids: ids_hash(options.id, &ids),
            entry_limit: log.largest_entry(),
            options: *options,
            random,
            seal,
            process,
            hard,
            log,
            durability,
            medium: Medium::WELL,
            commit: Index::ZERO,
            applied: Index::ZERO,
            applied_terms: AppliedTerms::default(),
            everywhere: Index::ZERO,
            configuration: Configuration::default(),
            base_configuration: Configuration::default(),
            quorums: Quorums::default(),
            followers: PeerSet::EMPTY,
            named_at: Index::ZERO,
            stated: NOT_STATED,
            knows_all: false,
            has_taken_part: false,
            is_asked_back: false,
            is_restarted: false,
            takes_back: false,
            is_witness: false,
            witnesses: PeerSet::EMPTY,
            never_leads: false,
            least_copies: 1,
            role: Role::Blank(formation::Formation::default()),
            reads: ReadQueue::default(),
            snapshot: None,
            is_snapshot_wanted: false,
            saving: None,
            snapshot_retry_at: Ticks(0),
            incoming: None,
            now: Ticks(0),
            told: Told::default(),
            wake: Ticks(0),
            timeout: Ticks(0),
            loyal_until: Ticks(0),
            promise_microseconds: 0,
            surveyed: Term(0),
            broadcast: Ticks(0),
            others: ids,
            links,
            inquiry: Inquiry::default(),
            listens_until: None,
            other_cluster: Sighting::NONE,
            rolled_back: Sighting::NONE,
            sends: PeerSet::EMPTY,
            replies: PeerSet::EMPTY,
            chunks: PeerSet::EMPTY,
            counters: Counters::default(),
            crowding: Crowding::default(),
            told_situation: None,
            fault: Fault::None,
        });
        if let Ok(raft) = &mut set_up {
            raft.draw_timeout();
            raft.start_hello_round();
        }
        set_up
    }

    /// The id and the incarnation of this node.
    #[must_use]
    pub const fn member(&self) -> MemberId {
        MemberId { id: self.options.id, incarnation: self.hard.incarnation }
    }
}

/// No index reaches it.
const NOT_STATED: Index = Index(u64::MAX);

/// A random number other than zero, which everywhere means none.
fn nonzero<R: Rng>(random: &mut R) -> u64 {
    random.next_u64().max(1)
}
