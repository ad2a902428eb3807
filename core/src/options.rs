//! The options of a node, and why they are refused.

use crate::configuration::{Address, MAX_MEMBERS, MEMBER_BYTES_MAX, MIN_DATAGRAM};
use crate::log::{LogError, MIN_LOG_SLOTS};
use crate::types::{ClusterId, NodeId, Ticks};

/// The protocol's timeouts, in the embedder's ticks (section 5.6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Timing {
    /// The time between two heartbeats of a leader.
    pub heartbeat: Ticks,
    /// The shortest election timeout (section 5.2). A node that has heard a leader within it grants
    /// no vote.
    pub election_min: Ticks,
    /// The longest election timeout. Each one is drawn between the two, both included.
    pub election_max: Ticks,
    /// The shortest time after which a datagram is sent again.
    pub retransmit_min: Ticks,
}

impl Timing {
    /// The usual proportions: elections after three to six missed heartbeats, and a retransmission
    /// timer that may fall to one tick.
    #[must_use]
    pub const fn from_heartbeat(heartbeat: Ticks) -> Self {
        Self {
            heartbeat,
            election_min: Ticks(heartbeat.0.saturating_mul(3)),
            election_max: Ticks(heartbeat.0.saturating_mul(6)),
            retransmit_min: Ticks(1),
        }
    }

    /// For round trips of 50 to 300 ms between members: a fifth of the traffic of heartbeats every 50 ms, and a
    /// dead leader is replaced about as soon there. `second` is how many ticks a second has, at least 20.
    #[must_use]
    pub const fn wan(second: Ticks) -> Self {
        let usual = Self::from_heartbeat(Ticks(second.0 / 4));
        Self { retransmit_min: millisecond(second), ..usual }
    }

    /// For links and batteries to which each datagram is a cost: a heartbeat every 3 s, and elections after two
    /// missed ones, 7 to 10 s. `second` is how many ticks a second has.
    ///
    /// Three idle members send 4,800 datagrams an hour then. Commands and reads take as long as with any other
    /// timing.
    ///
    /// ```
    /// # use coracle::{Ticks, Timing};
    /// let timing = Timing::quiet(Ticks(1000)); // where a tick is a millisecond
    /// assert_eq!(timing.heartbeat, Ticks(3000));
    /// ```
    #[must_use]
    pub const fn quiet(second: Ticks) -> Self {
        Self {
            heartbeat: second.times(3),
            election_min: second.times(7),
            election_max: second.times(10),
            retransmit_min: millisecond(second),
        }
    }

    /// How long a voter's promise for a lease lasts.
    #[inline]
    pub(crate) const fn loyalty(&self) -> Ticks {
        self.heartbeat.times(3)
    }

    /// A round trip counts as no longer than eight of the longest election timeouts: candidates and
    /// leaders wait for answers in proportion, and must not wait for as long as a machine has slept.
    #[inline]
    pub(crate) const fn longest_broadcast(&self) -> Ticks {
        self.election_max.times(8)
    }
}

/// One, or a tick if that is longer.
const fn millisecond(second: Ticks) -> Ticks {
    if second.0 < 2000 { Ticks(1) } else { Ticks(second.0 / 1000) }
}

/// Lets a leader answer reads without asking the others, for as long as no other node can have been
/// elected (thesis 6.4.1). This depends on clocks, so it is an option. It matters on the members that
/// may lead.
///
/// A lease lasts three heartbeats, less the drift of the clocks. It counts only on voters that have
/// promised to elect no other node for as long, which they do whatever their own options are. Without
/// a quorum of promises, reads take a round as usual.
///
/// A promise lasts three of the voter's own heartbeats. Call
/// [`Raft::set_millisecond`](crate::Raft::set_millisecond) on every member, and the leader ignores voters
/// with a shorter heartbeat. Otherwise the **heartbeat** must be the same on all members.
/// A restarted voter waits for three of its present heartbeats. Before it starts with a shorter one, it must
/// stay down for three of the old ones.
///
/// The drift must cover everything that changes the rate of a clock, not only the error of its
/// crystal. A time service that slews the clock matters most: chrony does so by up to 8.3 % unless its
/// `maxslewrate` is lower. That takes `drift_permille: 84`, which is `--clock-drift 8.4%` for
/// `coracle node`.
///
/// Ticks must go on while the machine sleeps, as those of Linux' `CLOCK_BOOTTIME` do: a leader that
/// wakes up would otherwise still believe in its lease. The clocks of a virtual machine stand still
/// while it is paused or moved to another host. No drift covers that, so do not use leases there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Lease {
    /// How fast a member's clock may gain or lose time, in thousandths. If one drifts faster, a
    /// read may return a state that is no longer the latest.
    pub drift_permille: u16,
}

impl Lease {
    /// A lease for clocks that drift this much at most, in thousandths.
    #[must_use]
    pub const fn new(drift_permille: u16) -> Self {
        Self { drift_permille }
    }
}

/// The options of a node.
///
/// ```
/// use coracle::{ClusterId, Lease, NodeId, Options, Ticks, Timing};
///
/// // A tick is a millisecond: a heartbeat every 50 of them, and elections after 150 to 300.
/// let mut options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(50)));
/// options.datagram = 512;
/// options.lease = Some(Lease::new(10)); // clocks differ by at most 1 %
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Options {
    /// The cluster, the same on every node.
    pub cluster: ClusterId,
    /// This node.
    pub id: NodeId,
    /// The protocol's timeouts.
    pub timing: Timing,
    /// The largest datagram that this node takes and sends, in bytes.
    pub datagram: u16,
    /// How many bytes of entries may be sent to one follower before it acknowledges some; not zero.
    pub window_bytes: usize,
    /// How many chunks of snapshots are sent between two heartbeats at most, to all followers
    /// together; not zero.
    pub snapshot_chunks: u16,
    /// Whether reads are answered under a lease.
    pub lease: Option<Lease>,
    /// How much this node is preferred as the leader, from 0 to 100: with less than 100 it waits
    /// longer before it campaigns, up to one more shortest election timeout. Nothing else depends
    /// on it.
    pub priority: u8,
    /// The address that the log tells other members for this node; it may be empty.
    pub address: Address,
    /// Whether the node waits until the leader of a cluster adds it, instead of forming a cluster.
    pub is_joining: bool,
    /// Whether the operator states that this is the first start of the cluster. Then a majority of
    /// the nodes that are started so can form it, and the others join later.
    ///
    /// Set it only for a node that has never stored anything of this cluster, and remove it once
    /// the cluster is formed. A node that has lost its disk, and is started so while others are cut
    /// off, can form a second cluster beside the one that it has forgotten. It has no effect on a
    /// node that has stored its epoch, nor on a [`Node`](crate::Node) whose storage is not durable.
    pub is_first_start: bool,
}

impl Options {
    /// Options with datagrams of 1200 bytes, which no network fragments, and a window of 64 KiB for
    /// each follower.
    #[must_use]
    pub const fn new(cluster: ClusterId, id: NodeId, timing: Timing) -> Self {
        Self {
            cluster,
            id,
            timing,
            datagram: 1200,
            window_bytes: 64 * 1024,
            snapshot_chunks: 256,
            lease: None,
            priority: 100,
            address: Address::EMPTY,
            is_joining: false,
            is_first_start: false,
        }
    }

    /// For how long a voter votes for no other node after it has heard a leader (thesis 4.2.3). A leader of
    /// release 78343af asks for no promise, and relies on the longer time.
    #[inline]
    pub(crate) fn loyalty(&self) -> Ticks {
        match self.lease {
            None => self.timing.election_min,
            Some(_) => self.timing.election_min.max(self.timing.loyalty()),
        }
    }

    pub(crate) fn check(&self, others: &[NodeId], capacity: usize) -> Result<(), SetupError> {
        let Timing { heartbeat, election_min, election_max, retransmit_min } = self.timing;
        let twice =
            |(at, id): (usize, &NodeId)| others.iter().skip(at + 1).any(|other| other == id);
        if others.contains(&self.id) || others.iter().enumerate().any(twice) {
            return Err(SetupError::DuplicateId);
        }
        if others.len() >= capacity || capacity > MAX_MEMBERS {
            return Err(SetupError::TooManyMembers { capacity });
        }
        if heartbeat.0 == 0 || retransmit_min.0 == 0 || retransmit_min > heartbeat {
            return Err(SetupError::Heartbeat);
        }
        if election_min <= heartbeat || election_max < election_min {
            return Err(SetupError::ElectionTimeout);
        }
        if self.lease.is_some_and(|lease| lease.shortened(election_min) <= heartbeat) {
            return Err(SetupError::Lease);
        }
        if self.is_joining && self.is_first_start {
            return Err(SetupError::FirstStart);
        }
        if self.window_bytes == 0 {
            return Err(SetupError::Window);
        }
        if self.snapshot_chunks == 0 {
            return Err(SetupError::SnapshotChunks);
        }
        let members = self.members_bytes(others, capacity);
        let least = u16::try_from(members.saturating_add(128)).unwrap_or(u16::MAX);
        let least = least.max(MIN_DATAGRAM);
        if self.datagram < least {
            return Err(SetupError::Datagram { least });
        }
        Ok(())
    }

    /// How many bytes the members may take, which travel in one entry and one datagram: beside
    /// those of the start there is, for a while, the new incarnation of one.
    pub(crate) fn members_bytes(&self, others: &[NodeId], capacity: usize) -> usize {
        let each = MEMBER_BYTES_MAX - Address::MAX_BYTES + self.address.as_bytes().len();
        each.saturating_mul(capacity.min(others.len().saturating_add(2)))
    }
}

/// Why a node cannot be set up. Nothing has been created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum SetupError {
    /// Two members have the same id.
    DuplicateId,
    /// There are more members than the capacity in the type, or that is above [`MAX_MEMBERS`].
    TooManyMembers {
        /// The largest number of members, this node included.
        capacity: usize,
    },
    /// The heartbeat or the retransmission floor is zero, or the floor is above the heartbeat.
    Heartbeat,
    /// The shortest election timeout is not above the heartbeat, or the longest is below it.
    ElectionTimeout,
    /// Less the drift of the clocks, the shortest election timeout is not above the heartbeat,
    /// which renews a lease.
    Lease,
    /// The window is zero, so that no entry could be sent.
    Window,
    /// The number of chunks between two heartbeats is zero, so that no snapshot could be sent.
    SnapshotChunks,
    /// Datagrams are too small.
    Datagram {
        /// The smallest datagram that works, in bytes.
        least: u16,
    },
    /// No log can be made of the memory.
    Log(LogError),
    /// The log has fewer than [`MIN_LOG_SLOTS`] slots, or the entry that names the members takes
    /// more than a quarter of its bytes.
    LogTooSmall,
    /// The log is smaller than it was when the node became a member, and the other members rely on
    /// its size. Only a node without stored data may have a smaller one.
    LogShrunk,
    /// The node takes smaller datagrams than it did when it became a member. The log may hold
    /// entries that do not fit them, which this node could not send as a leader.
    DatagramShrunk,
    /// The stored state names no incarnation, or its parts contradict each other.
    Stored,
    /// The options say both that the node joins a cluster and that it starts one.
    FirstStart,
}

impl core::fmt::Display for SetupError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::DuplicateId => f.write_str("two members have the same id"),
            Self::TooManyMembers { capacity } => {
                write!(f, "there are more than {capacity} members")
            }
            Self::Heartbeat => f.write_str(
                "the heartbeat must be positive and not below the retransmission floor",
            ),
            Self::ElectionTimeout => f.write_str(
                "the election timeout must be longer than the heartbeat, its maximum not below its minimum",
            ),
            Self::Lease => f.write_str(
                "the drift of the clocks leaves less than a heartbeat of the election timeout for a lease",
            ),
            Self::Window => f.write_str(
                "the window is zero bytes, so that no entry could be sent",
            ),
            Self::SnapshotChunks => f.write_str(
                "no chunks are allowed between two heartbeats, so that no snapshot could be sent",
            ),
            Self::Datagram { least } => write!(f, "datagrams must have at least {least} bytes"),
            Self::Log(error) => write!(f, "the memory cannot hold a log: {error}"),
            Self::LogTooSmall => write!(
                f,
                "the log has fewer than {MIN_LOG_SLOTS} slots, or too few bytes for the members"
            ),
            Self::LogShrunk => f.write_str(
                "the log is smaller than when the node was taken in, and the others count on its size",
            ),
            Self::DatagramShrunk => f.write_str(
                "datagrams are smaller than when the node was taken in, and the log has entries that need them",
            ),
            Self::Stored => f.write_str("the parts of the stored state contradict each other"),
            Self::FirstStart => {
                f.write_str("a node either joins a cluster or starts one for the first time")
            }
        }
    }
}

impl core::error::Error for SetupError {}
