//! The status of a node, and its counters.

use serde::{Deserialize, Serialize};

use crate::configuration::MAX_MEMBERS;
use crate::encode::derived;
use crate::types::{EntryId, Epoch, Index, MemberId, NodeId, Term, Ticks};

/// The role of a node (section 5.1; pre-candidates are of thesis 9.6).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RoleName {
    /// It has joined no epoch.
    Blank,
    /// It follows a leader, or waits for one.
    Follower,
    /// It asks whether it would be elected, without disturbing a leader.
    PreCandidate,
    /// It asks to be elected.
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

/// Whether a node takes part in its cluster yet, or cannot any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Condition {
    /// The node holds no data. It waits for all other nodes, or for a leader that adds it.
    Blank,
    /// The node is in an epoch, but has not got its part in the committed configuration yet, or the
    /// members are being changed. To restart nodes one after the other, wait until each one is
    /// ready.
    CatchingUp,
    /// A committed configuration lists the node with its part.
    Ready,
    /// The node has no leader, and knows of too many members that have lost their data: the others
    /// are no majority. It may merely be behind, so it goes on taking part.
    Hopeless,
    /// All others have confirmed that their epoch can never elect a leader again. The node keeps
    /// its data for the operator.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Status {
    /// The node, and its incarnation.
    pub member: MemberId,
    /// The epoch it has joined; zero while it is blank.
    pub epoch: Epoch,
    /// Its role.
    pub role: RoleName,
    /// Whether it takes part in its cluster.
    pub condition: Condition,
    /// Its term.
    pub term: Term,
    /// The leader it knows in that term.
    pub leader: Option<NodeId>,
    /// The last entry known to be committed.
    pub commit: Index,
    /// The last entry applied.
    pub applied: Index,
    /// The entry before the first one kept.
    pub base: EntryId,
    /// The last entry of the log.
    pub last: EntryId,
    /// The last entry known to be durable.
    pub durable: Index,
    /// How many bytes of the log are taken.
    pub log_bytes: u32,
    /// How many there are.
    pub log_capacity: u32,
    /// How full its other tables are.
    pub limits: Limits,
    /// How many members its configuration names; zero while it knows none.
    pub members: u8,
    /// How many it was started with, itself included.
    pub expected: u8,
    /// How many others have answered while it is blank.
    pub answered: u8,
    /// Its counters.
    pub counters: Counters,
    /// The state of its storage, and how long it has had no leader. None where a node of an earlier
    /// version was asked, or only the protocol.
    #[serde(skip)]
    pub health: Option<Health>,
    /// The level of commands that the cluster has reached. None where a node of an earlier version was asked,
    /// or one whose state machine has only one level.
    #[serde(skip)]
    pub upgrade: Option<Upgrade>,
    /// What the node knows of witnesses. None where a node of an earlier version was asked: it could not be a
    /// member beside one.
    #[serde(skip)]
    pub witness: Option<Witnessing>,
    /// Whom a leader had no room for. None where a node of an earlier version was asked.
    #[serde(skip)]
    pub crowding: Option<Crowding>,
}

/// Nodes that have come back as other members, without their data, and that a leader could not take in: there
/// is no place beside the members that it has. It takes one more than the cluster has members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Crowding {
    /// How often that has happened since the start; each of them asks again.
    pub times: u32,
    /// The last one, if this node leads and the members are the same since.
    pub last: Option<MemberId>,
}

/// What a node says of voters without a log: see [`Raft::be_witness`](crate::Raft::be_witness).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Witnessing {
    /// Whether it is one.
    pub is_witness: bool,
    /// How many servers hold new commands now. Only a leader knows, and only where there is a witness.
    pub copies: Option<u8>,
    /// The node takes no commands when it leads and fewer servers would hold them.
    pub least_copies: u8,
}

/// How far a cluster is upgraded: see [`StateMachine::level_of`](crate::StateMachine::level_of).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Upgrade {
    /// The level that it has reached.
    pub level: u8,
    /// The latest level that the node knows.
    pub known: u8,
    /// A member that has not said that it knows the latest level, if clients have asked for it in vain. Only
    /// leaders know.
    pub waits_for: Option<NodeId>,
    /// For how many milliseconds the node has been in its epoch, by its own clock since it was started. The epoch
    /// has existed for at least as long.
    pub epoch_milliseconds: u64,
}

/// What keeps a node from serving, or may do so soon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Health {
    /// Whether the node stores its state. One that does not is another member after a restart.
    pub is_durable: bool,
    /// Whether its storage has no room for another command of the largest size.
    pub is_full: bool,
    /// For how long the oldest write has been on its way to the storage, in the node's ticks.
    pub unwritten_for: Ticks,
    /// For how long the node has known no leader.
    pub leaderless_for: Ticks,
    /// For how long its storage has been full; zero if it is not.
    pub full_for: Ticks,
    /// The name of the key that seals what the node sends; zero if nothing does.
    pub key: u8,
    /// Which of its credentials are out of date. On the wire this follows [`Crowding`].
    #[serde(skip)]
    pub stale: StaleCredentials,
    /// Its wall clock, in seconds since 1970, if it has one. The protocol never uses it. On the wire this follows
    /// `stale`.
    #[serde(skip)]
    pub date: Option<u64>,
    /// See [`Raft::other_cluster`](crate::Raft::other_cluster). On the wire this follows `date`.
    #[serde(skip)]
    pub other_cluster: Option<NodeId>,
    /// See [`Raft::rolled_back`](crate::Raft::rolled_back). On the wire this follows `other_cluster`.
    #[serde(skip)]
    pub rolled_back: Option<NodeId>,
}

/// Credentials whose file has changed and cannot be loaded, so that the node still uses the old ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct StaleCredentials {
    /// The keys that seal datagrams.
    pub keys: bool,
    /// The tokens of its HTTP API.
    pub tokens: bool,
    /// The TLS certificate of its HTTP API.
    pub certificate: bool,
}

impl Status {
    /// Reads the bytes of an [`Answer::Status`](crate::message::Answer::Status). `None` if they are
    /// not the one encoding of a status. Later versions may add more behind the node's [`Health`].
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (_, more) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        let status: Self = derived(bytes.get(..bytes.len().checked_sub(more.len())?)?)?;
        if more.is_empty() {
            return Some(status);
        }
        let (mut health, more) = postcard::take_from_bytes::<Health>(more).ok()?;
        // Nodes whose state machine has one level know no latest one.
        let (upgrade, more) = next::<Upgrade>(more);
        let upgrade = upgrade.filter(|it| it.known > 0);
        let (witness, more) = next(more);
        let (crowding, more) = next(more);
        let (host, more) = next(more);
        let (alarms, _later) = next(more);
        (health.other_cluster, health.rolled_back) = alarms.unwrap_or_default();
        (health.stale, health.date) = host.unwrap_or_default();
        Some(Self { health: Some(health), upgrade, witness, crowding, ..status })
    }
}

/// What stands next, if anything does, and what is behind it.
fn next<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> (Option<T>, &'b [u8]) {
    match postcard::take_from_bytes(bytes) {
        Ok((value, behind)) => (Some(value), behind),
        Err(_) => (None, &[]),
    }
}

/// How full a node is, beside the bytes of its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Limits {
    /// The entries of the log, and its slots.
    pub log_entries: Gauge,
    /// How many bytes of the log are not known to be committed; the log bounds them.
    pub uncommitted_bytes: u32,
    /// How many bytes of entries, or of a snapshot, may be sent to one follower before it
    /// acknowledges some, to compare with [`ProgressStatus::in_flight_bytes`].
    pub window_bytes: u32,
    /// The members that the configuration names.
    pub members: Gauge,
    /// The sessions of clients that are open; zeros where only the protocol was asked.
    pub sessions: Gauge,
    /// The requests of clients, reads and answers that are not sent among them; zeros where only the
    /// protocol was asked.
    pub pending: Gauge,
}

/// How much of something is taken, and how much there is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Gauge {
    /// How much is taken.
    pub used: u32,
    /// How much there is in all.
    pub bound: u32,
}

impl Gauge {
    pub(crate) fn new(used: usize, bound: usize) -> Self {
        let word = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        Self { used: word(used), bound: word(bound) }
    }
}

/// What a node knows of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct PeerStatus {
    /// The other node; its incarnation is zero while unknown.
    pub member: MemberId,
    /// Whether it has answered: from inside the epoch, or while blank in the current round.
    pub has_answered: bool,
    /// Its progress, if this node leads.
    pub progress: Option<ProgressStatus>,
}

/// Several [`PeerStatus`], one encoded after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct PeerPage<'a>(&'a [u8]);

impl<'a> PeerPage<'a> {
    /// Reads a page. `None` if its bytes are not the one encoding of at most [`MAX_MEMBERS`] peers.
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

/// What a leader knows of a follower's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ProgressStatus {
    /// The last entry up to which its log equals the leader's, durably.
    pub matched: Index,
    /// The next entry to send.
    pub next: Index,
    /// How many entries were sent and are not acknowledged; while it is sent a snapshot, how many
    /// chunks of that.
    pub in_flight: u32,
    /// How many bytes they have; at most one datagram above [`Limits::window_bytes`].
    pub in_flight_bytes: u32,
    /// The smoothed round trip, if one was measured.
    pub round_trip: Option<Ticks>,
    /// How long ago it was last heard.
    pub silent_for: Ticks,
}

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// How often something has happened since the start. Each counter stops at its largest
        /// value.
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
    /// Datagrams dropped: not of this format, version or seal, or not one whole message.
    undecodable,
    /// Datagrams dropped: the sender is not one that we know, or claims to be us.
    unknown_sender,
    /// Datagrams dropped: meant for another cluster, node, incarnation or epoch.
    misdirected,
    /// Messages dropped: of an earlier term, round or request than the one that counts, or a chunk of a
    /// snapshot while the medium is still putting the one before in place.
    stale,
    /// Messages dropped: well-formed, but no correct node sends them.
    impossible,
    /// Nodes that answered with another list of ids.
    other_ids,
    /// Pre-votes that we asked for.
    pre_elections,
    /// Elections that we stood for.
    elections,
    /// Elections that we won.
    leaderships,
    /// Times that all others confirmed that the epoch is dead.
    epochs_lost,
    /// Leaderships given up because no quorum answered (thesis 6.2).
    quorums_lost,
    /// Votes that we granted.
    votes_granted,
    /// Rounds of heartbeats sent.
    heartbeats,
    /// Appends sent again because a timer ran out.
    retransmissions,
    /// Appends that also repeated the run before theirs.
    repeats,
    /// Appends refused because the entry before was not there.
    mismatches,
    /// Conflicting suffixes removed (section 5.3).
    truncations,
    /// Entries refused because the log was full.
    log_full,
    /// Commands refused because they fit no datagram.
    too_large,
    /// Times that the log's applied front was dropped.
    compactions,
    /// Times that a follower needed entries which are no longer kept.
    too_far_behind,
    /// Snapshots of our own state that the medium keeps.
    snapshots_saved,
    /// Snapshots of our own state that the medium has no room for.
    snapshots_refused,
    /// Snapshots that we began to send to a follower.
    snapshots_sent,
    /// Times that our next snapshot replaced what a follower was being sent: the snapshot before,
    /// or entries.
    transfers_cut_short,
    /// Times that our next snapshot waited for a follower, since what it was sent before was cut
    /// short.
    transfers_awaited,
    /// Refusals of a follower that has no room for our snapshot.
    snapshots_unwanted,
    /// Chunks of snapshots sent.
    chunks_sent,
    /// Chunks of snapshots that the medium gathers.
    chunks_taken,
    /// Snapshots of a leader that have taken the place of our state.
    snapshots_installed,
    /// Snapshots of a leader that did not have the sum of their name, and own ones that could not be read.
    snapshots_damaged,
    /// Chunks of a leader's snapshot refused: the medium has no room for it, or it names more members
    /// than we have room for.
    snapshots_too_large,
    /// Changes of the members begun.
    changes,
    /// Transfers of leadership begun.
    transfers,
    /// Transfers of leadership that took too long.
    transfers_failed,
    /// Reads, or batches of them, that a lease spared a round.
    lease_reads,
    /// Rounds that confirmed a leader for reads (thesis 6.4).
    read_rounds,
    /// Reads that failed because the leader was lost.
    reads_failed,
    /// Receipts for entries since overwritten.
    late_receipts,
    /// Client requests refused because a table was full.
    busy,
    /// Sessions closed to make room.
    sessions_evicted,
    /// Requests of sessions that are no longer known.
    sessions_expired,
    /// Commands that had already taken effect.
    duplicates,
}

/// Adds one, stopping at the top.
#[cfg_attr(not(target_pointer_width = "64"), inline(never))]
pub(crate) fn count(counter: &mut u32) {
    *counter = counter.saturating_add(1);
}
