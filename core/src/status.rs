//! The status of a node, and its counters.

use serde::{Deserialize, Serialize};

use crate::configuration::MAX_MEMBERS;
use crate::encode::derived;
use crate::machine::FixedMemory;
#[cfg(feature = "alloc")]
pub use crate::machine::offload::DatabaseAlarms;
use crate::types::{EntryId, Epoch, Index, MemberId, NodeId, Term, Ticks};
use crate::version::Version;

/// The role of a node (section 5.1, and thesis 9.6 for pre-candidates).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RoleName {
    /// It has joined no epoch.
    #[default]
    Blank,
    /// It follows a leader, or waits for one.
    Follower,
    /// It is requesting pre-votes, which does not disturb a leader.
    PreCandidate,
    /// It is requesting votes.
    Candidate,
    /// It leads.
    Leader,
}

impl core::fmt::Display for RoleName {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.pad(match self {
            Self::Blank => "blank",
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        })
    }
}

/// Whether a node is joining its cluster, ready, or unable to continue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Condition {
    /// The node holds no data. It is waiting for all other nodes, or for a leader to add it.
    #[default]
    Blank,
    /// The node is in an epoch, but its role is not committed yet, or a membership change is in
    /// progress, or it has not [caught up](crate::Raft::has_caught_up) since it started, or it lags
    /// far behind its leader. In a rolling restart, wait until each node is ready.
    CatchingUp,
    /// A committed configuration lists the node in its role, and it has caught up.
    Ready,
    /// The node has no leader, and knows of so many members that have lost their data that the rest
    /// are not a majority. It may just be behind, so it keeps participating.
    Hopeless,
    /// All other nodes have confirmed that the epoch can never elect a leader again, or a leader
    /// has [contradicted](crate::Raft::contradicted_by) the node. It keeps its data for the
    /// operator.
    Halted,
}

impl core::fmt::Display for Condition {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.pad(match self {
            Self::Blank => "blank",
            Self::CatchingUp => "catching up",
            Self::Ready => "ready",
            Self::Hopeless => "hopeless",
            Self::Halted => "halted",
        })
    }
}

/// The status of a node at one moment.
///
/// A bare [`Raft`](crate::Raft) knows nothing of a storage, a host or a state machine, and leaves
/// their fields at the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Status {
    /// The node, and its incarnation.
    pub member: MemberId,
    /// The epoch it has joined; zero while it is blank.
    pub epoch: Epoch,
    /// Its role.
    pub role: RoleName,
    /// Whether it is joining, ready, or unable to continue.
    pub condition: Condition,
    /// Its term.
    pub term: Term,
    /// The leader of that term, if known.
    pub leader: Option<NodeId>,
    /// The last entry known to be committed.
    pub commit: Index,
    /// The last entry applied.
    pub applied: Index,
    /// The entry before the first one in the log.
    pub base: EntryId,
    /// The last entry of the log.
    pub last: EntryId,
    /// The last entry known to be durable.
    pub durable: Index,
    /// The bytes of the log in use.
    pub log_bytes: u32,
    /// The log's capacity in bytes.
    pub log_capacity: u32,
    /// The usage of its other tables.
    pub limits: Limits,
    /// The number of members in its configuration; zero without one.
    pub members: u8,
    /// The length of its initial id list, including itself.
    pub expected: u8,
    /// The number of peers that have answered; see [`PeerStatus::has_answered`].
    pub answered: u8,
    /// Its counters.
    pub counters: Counters,
    /// The version of coracle that it runs.
    pub version: Version,
    /// How long it has been without a leader.
    pub leaderless_for: Ticks,
    /// See [`Raft::other_cluster`](crate::Raft::other_cluster).
    pub other_cluster: Option<NodeId>,
    /// See [`Raft::rolled_back`](crate::Raft::rolled_back).
    pub rolled_back: Option<NodeId>,
    /// The nodes that it had no capacity for as leader.
    pub crowding: Crowding,
    /// See [`Raft::never_lead`](crate::Raft::never_lead).
    #[cfg(feature = "alloc")]
    pub never_leads: bool,

    /// Whether it is a witness; see [`Raft::be_witness`](crate::Raft::be_witness).
    pub is_witness: bool,
    /// The number of servers that would hold a new command. Known only to a leader, in a cluster
    /// with a witness.
    pub copies: Option<u8>,
    /// As leader, it refuses commands while fewer servers than this would hold them.
    pub least_copies: u8,

    /// Whether it has durable storage. Without it, a restart makes it a new member.
    pub is_durable: bool,
    /// Whether its storage has no space for a command of the maximum size.
    pub is_full: bool,
    /// How long its storage has been full; zero if it is not.
    pub full_for: Ticks,
    /// The age of the oldest unconfirmed write, in the node's ticks.
    pub unwritten_for: Ticks,

    /// The cluster's command level. `None` if the state machine has only one level.
    pub upgrade: Option<Upgrade>,
    /// Whether the cluster has wide sessions, as of the last applied entry. A witness does not know.
    #[cfg(feature = "alloc")]
    pub has_wide_sessions: bool,
    /// See [`StateMachine::fixed_memory`](crate::StateMachine::fixed_memory).
    pub fixed_memory: Option<FixedMemory>,
    /// A member whose state differed from this node's at the same index.
    #[cfg(feature = "alloc")]
    pub diverged_from: Option<NodeId>,
    /// Whether its last snapshot was discarded because it could not be restored.
    #[cfg(feature = "alloc")]
    pub has_bad_snapshot: bool,
    /// How long the thread that executes its commands has made no progress, if that is unusually
    /// long.
    #[cfg(feature = "alloc")]
    pub apply_stalled_for: Option<Ticks>,
    /// What is wrong with its database, if its state is one.
    #[cfg(feature = "alloc")]
    pub database: DatabaseAlarms,

    /// The name of the key that seals its datagrams; zero without a key.
    pub key: u8,
    /// The keys that it accepts beside `key`, if it reports them.
    pub spare_keys: Option<SpareKeys>,
    /// Which of its credentials are out of date.
    pub stale: StaleCredentials,
    /// Its wall clock, in seconds since 1970, if it has one. The protocol never uses it.
    pub date: Option<u64>,
    /// Those whom its host has turned away.
    #[cfg(feature = "alloc")]
    pub outsiders: Outsiders,
}

/// Nodes that came back without their data, and that a leader could not add because its member
/// table is full. A replacement needs one slot more than the cluster has members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Crowding {
    /// The number of refusals since the start, including those of repeated attempts.
    pub times: u32,
    /// The last node refused, if this node leads and the members have not changed since.
    pub last: Option<MemberId>,
}

/// The progress of an upgrade; see [`StateMachine::level_of`](crate::StateMachine::level_of).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Upgrade {
    /// The level that the cluster has reached.
    pub level: u8,
    /// The highest level that this node supports.
    pub known: u8,
    /// A member that has not confirmed the highest level, if that has blocked a client. Known only
    /// to a leader.
    pub waits_for: Option<NodeId>,
    /// The milliseconds that this process has spent in its epoch, by its own clock. The epoch is at
    /// least that old.
    pub epoch_milliseconds: u64,
}

/// The keys that a node accepts, but does not seal with. It has some only during a rotation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct SpareKeys(
    /// Each name plus one, and then zeros.
    pub(crate) [u8; 3],
);

impl SpareKeys {
    /// Their [names](crate::Key::name). Zero stands for unsealed datagrams.
    pub fn names(self) -> impl Iterator<Item = u8> {
        self.0.into_iter().filter_map(|slot| slot.checked_sub(1))
    }
}

/// Those whom a node's host has turned away.
#[cfg(feature = "alloc")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Outsiders {
    /// The certificates of clients.
    pub refused_certificates: Option<RefusedCertificates>,
    /// A member from whose address datagrams with another key arrive. That is not authenticated.
    pub other_key: Option<NodeId>,
    /// The address of the node in [`Status::other_cluster`], if that sends to this one.
    pub other_cluster: Option<crate::Address>,
    /// The last address that has sent as a member with another key. That is not authenticated
    /// either.
    pub stranger: Option<crate::Address>,
}

#[cfg(feature = "alloc")]
impl Outsiders {
    pub(crate) const NONE: Self =
        Self { refused_certificates: None, other_key: None, other_cluster: None, stranger: None };
}

/// The TLS certificates of clients that a node's process has refused.
#[cfg(feature = "alloc")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct RefusedCertificates {
    /// How many, since it started.
    pub count: u64,
    /// When it refused the last one, in seconds since 1970.
    pub date: u64,
    /// Why, as `WIRE.md` numbers the reasons.
    pub reason: u8,
}

/// Credentials whose file has changed but cannot be loaded, so the node still uses the old ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct StaleCredentials {
    /// The keys that seal datagrams.
    pub keys: bool,
    /// The tokens of its HTTP API.
    pub tokens: bool,
    /// The TLS certificate of its HTTP API.
    pub certificate: bool,
    /// When the certificate in use expires, in seconds since 1970.
    #[cfg(feature = "alloc")]
    pub certificate_expires: Option<u64>,
}

impl Status {
    /// Whether the node's version is too old to share a cluster with this one.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        // Only a small witness has no member table. It omits its version if there is no room.
        let is_unknown = self.version == Version::UNREPORTED && self.limits.members.bound == 0;
        self.version < Version::OLDEST_SUPPORTED && !is_unknown
    }

    /// See [`Raft::contradicted_by`](crate::Raft::contradicted_by).
    #[must_use]
    pub fn contradicted_by(&self) -> Option<NodeId> {
        self.rolled_back.filter(|_| self.condition == Condition::Halted)
    }
}

/// The usage of a node's capacities, other than the log's bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Limits {
    /// The entries in the log, out of its slots.
    pub log_entries: Gauge,
    /// The bytes of the log that are not known to be committed.
    pub uncommitted_bytes: u32,
    /// The maximum unacknowledged bytes per follower, apart from catching up. Compare it with
    /// [`ProgressStatus::in_flight_bytes`].
    pub window_bytes: u32,
    /// The members in the configuration.
    pub members: Gauge,
    /// The open client sessions; zeros from a bare [`Raft`](crate::Raft).
    pub sessions: Gauge,
    /// The pending client requests, including reads and unsent replies; zeros from a bare
    /// [`Raft`](crate::Raft).
    pub pending: Gauge,
}

/// The usage of a bounded resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Gauge {
    /// The amount in use.
    pub used: u32,
    /// The capacity.
    pub bound: u32,
}

impl Gauge {
    pub(crate) fn new(used: usize, bound: usize) -> Self {
        let word = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        Self { used: word(used), bound: word(bound) }
    }
}

/// A node's view of one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct PeerStatus {
    /// The peer. Its incarnation is zero while unknown.
    pub member: MemberId,
    /// Whether it has sent from inside the epoch or, if this node is blank, answered the current
    /// round.
    pub has_answered: bool,
    /// Its progress, if this node leads.
    pub progress: Option<ProgressStatus>,
}

/// A sequence of encoded [`PeerStatus`] values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct PeerPage<'a>(&'a [u8]);

impl<'a> PeerPage<'a> {
    /// Validates a page. `None` unless it is the canonical encoding of at most [`MAX_MEMBERS`]
    /// peers.
    #[must_use]
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut rest = bytes;
        for _ in 0..MAX_MEMBERS {
            if rest.is_empty() {
                break;
            }
            let (_, behind) = postcard::take_from_bytes::<PeerStatus>(rest).ok()?;
            let length = rest.len().checked_sub(behind.len())?;
            let _peer: PeerStatus = derived(rest.get(..length)?)?;
            rest = behind;
        }
        rest.is_empty().then_some(Self(bytes))
    }

    /// The peers, by ascending id.
    pub fn iter(self) -> impl Iterator<Item = PeerStatus> + 'a {
        let mut rest = self.0;
        core::iter::from_fn(move || {
            let (peer, behind) = postcard::take_from_bytes(rest).ok()?;
            rest = behind;
            Some(peer)
        })
    }
}

/// Replication progress of one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ProgressStatus {
    /// Its log durably matches the leader's up to here.
    pub matched: Index,
    /// The next entry to send.
    pub next: Index,
    /// The number of unacknowledged entries, or of chunks during a snapshot transfer.
    pub in_flight: u32,
    /// Their total size; at most one datagram above [`Limits::window_bytes`].
    pub in_flight_bytes: u32,
    /// The smoothed round trip, if one was measured.
    pub round_trip: Option<Ticks>,
    /// How long ago it was last heard.
    pub silent_for: Ticks,
}

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// Event counts since the start. Each saturates at its maximum.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[cfg_attr(feature = "defmt", derive(defmt::Format))]
        pub struct Counters { $($(#[$doc])* pub $name: u32),* }

        impl Counters {
            /// Every counter with its name.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u32)> {
                [$((stringify!($name), self.$name)),*].into_iter()
            }
        }
    };
}

counters! {
    /// Datagrams dropped: wrong format, version or seal, or not exactly one message.
    undecodable,
    /// Datagrams dropped: the sender is unknown, or claims our id.
    unknown_sender,
    /// Datagrams dropped: meant for another cluster, node, incarnation or epoch.
    misdirected,
    /// Messages dropped: from an earlier term, round or request, or a chunk that arrived while the
    /// storage was still installing the previous snapshot.
    stale,
    /// Messages dropped: well-formed, but no correct node sends them.
    impossible,
    /// Hellos and replies with a different id list.
    other_ids,
    /// Pre-vote campaigns started.
    pre_elections,
    /// Elections started.
    elections,
    /// Elections won.
    leaderships,
    /// Epochs confirmed as dead by all other nodes.
    epochs_lost,
    /// Leaderships given up because no quorum answered (thesis 6.2).
    quorums_lost,
    /// Votes granted.
    votes_granted,
    /// Rounds of heartbeats sent.
    heartbeats,
    /// Appends resent after a timeout.
    retransmissions,
    /// Appends that also repeated the previous run.
    repeats,
    /// Appends that a follower rejected because it lacked the preceding entry.
    mismatches,
    /// Conflicting suffixes removed (section 5.3).
    truncations,
    /// Entries refused because the log was full.
    log_full,
    /// Commands refused because they do not fit a datagram.
    too_large,
    /// Log compactions.
    compactions,
    /// Times that a follower needed compacted entries.
    too_far_behind,
    /// Local snapshots stored.
    snapshots_saved,
    /// Local snapshots that did not fit the storage.
    snapshots_refused,
    /// Snapshot transfers started.
    snapshots_sent,
    /// Transfers of a snapshot or entries that our next snapshot made obsolete.
    transfers_cut_short,
    /// Times that our next snapshot waited for a follower whose previous transfer was cut short.
    transfers_awaited,
    /// Refusals from followers that have no space for our snapshot.
    snapshots_unwanted,
    /// Snapshot chunks sent.
    chunks_sent,
    /// Snapshot chunks staged.
    chunks_taken,
    /// Snapshots installed from a leader.
    snapshots_installed,
    /// Received snapshots that failed their checksum, and local ones that could not be read.
    snapshots_damaged,
    /// Chunks refused because the snapshot does not fit the storage, or has too many members.
    snapshots_too_large,
    /// Membership changes started.
    changes,
    /// Leadership transfers started.
    transfers,
    /// Leadership transfers that timed out.
    transfers_failed,
    /// Reads or batches of reads answered under a lease.
    lease_reads,
    /// Read rounds started (thesis 6.4).
    read_rounds,
    /// Reads that failed because the leader was lost.
    reads_failed,
    /// Receipts for entries that had since been overwritten.
    late_receipts,
    /// Client requests refused because a table was full.
    busy,
    /// Sessions evicted to make space.
    sessions_evicted,
    /// Requests in expired sessions.
    sessions_expired,
    /// Commands that had already taken effect.
    duplicates,
}

/// Increments a counter, saturating.
#[cfg_attr(not(target_pointer_width = "64"), inline(never))]
pub(crate) fn count(counter: &mut u32) {
    *counter = counter.saturating_add(1);
}
