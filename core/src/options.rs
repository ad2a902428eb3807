//! A node's options, and their validation.

use crate::configuration::{Address, MAX_MEMBERS, MEMBER_BYTES_MAX, MIN_DATAGRAM};
use crate::congestion::WindowBounds;
use crate::log::{LogError, MIN_LOG_SLOTS};
use crate::types::{ClusterId, NodeId, Ticks};

/// The protocol's timeouts, in ticks (section 5.6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Timing {
    /// The interval between a leader's heartbeats.
    pub heartbeat: Ticks,
    /// The shortest election timeout (section 5.2). A node refuses votes for this long after
    /// hearing a leader.
    pub election_min: Ticks,
    /// The longest election timeout. Each timeout is drawn from `election_min..=election_max`.
    pub election_max: Ticks,
    /// The shortest retransmission timeout.
    pub retransmit_min: Ticks,
}

impl Timing {
    /// The usual proportions: an election after three to six missed heartbeats, and a
    /// retransmission timeout that can drop to one tick.
    #[must_use]
    pub const fn from_heartbeat(heartbeat: Ticks) -> Self {
        Self {
            heartbeat,
            election_min: Ticks(heartbeat.0.saturating_mul(3)),
            election_max: Ticks(heartbeat.0.saturating_mul(6)),
            retransmit_min: Ticks(1),
        }
    }

    /// Timing for round trips of 50 to 300 ms between members.
    ///
    /// It sends a fifth of the traffic of a 50 ms heartbeat, and on such a network replaces a dead
    /// leader about as quickly. `second` is the number of ticks per second, at least 20.
    #[must_use]
    pub const fn wan(second: Ticks) -> Self {
        let usual = Self::from_heartbeat(Ticks(second.0 / 4));
        Self { retransmit_min: millisecond(second), ..usual }
    }

    /// Timing for metered links and battery power: a heartbeat every 3 s, and an election after 7
    /// to 10 s, or two missed heartbeats. `second` is the number of ticks per second.
    ///
    /// Three idle members then send 4,800 datagrams an hour. The latency of commands and reads is
    /// unaffected.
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
    pub(crate) const fn promise_duration(&self) -> Ticks {
        self.heartbeat.times(3)
    }

    /// The cap on measured round trips: eight of the longest election timeouts. Candidates and
    /// leaders scale their waits by it, and must not wait for as long as a machine was asleep.
    pub(crate) const fn longest_broadcast(&self) -> Ticks {
        self.election_max.times(8)
    }
}

/// One millisecond, but at least one tick.
const fn millisecond(second: Ticks) -> Ticks {
    if second.0 < 2000 { Ticks(1) } else { Ticks(second.0 / 1000) }
}

/// Lets a leader answer reads alone, for as long as no other node can have been elected (thesis
/// 6.4.1).
///
/// This relies on clocks, so it is optional. Set it on the members that may lead.
///
/// A lease lasts three heartbeats, minus the clock drift. It relies only on voters that have
/// promised not to elect another node for that long, which they do regardless of their own options.
/// Without a quorum of promises, reads take a round trip as usual.
///
/// A promise lasts three of the voter's own heartbeats. Call
/// [`Raft::set_millisecond`](crate::Raft::set_millisecond) on every member, and the leader ignores
/// voters with a shorter heartbeat. Otherwise the **heartbeat** must be the same on all members. A
/// restarted voter waits for three of its current heartbeats, so before you start it with a shorter
/// one, keep it down for three of the old ones.
///
/// The drift must cover everything that changes a clock's rate, not just crystal error. A time
/// service that slews the clock matters most: chrony slews by up to 8.3 % unless its `maxslewrate`
/// is lower. That needs `drift_permille: 84`, or `--clock-drift 8.4%` for `coracle node`.
///
/// Ticks must keep counting while the machine sleeps, like Linux's `CLOCK_BOOTTIME`, or a leader
/// would wake up still trusting its lease. A virtual machine's clocks stop while it is paused or
/// migrated. No drift covers that, so do not use leases there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Lease {
    /// The maximum rate error of any member's clock, in thousandths. If a clock drifts faster,
    /// reads may be stale.
    pub drift_permille: u16,
}

impl Lease {
    /// A lease for clocks that drift by at most `drift_permille` thousandths.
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
    /// The cluster id, which must be the same on every node.
    pub cluster: ClusterId,
    /// This node's id.
    pub id: NodeId,
    /// The protocol's timeouts.
    pub timing: Timing,
    /// The largest datagram that this node receives or sends, in bytes.
    pub datagram: u16,
    /// The maximum bytes of entries that a follower was sent and has not stored yet. Must not be zero.
    /// Congestion control decides how many of them are in the network.
    pub window_bytes: usize,
    /// The maximum number of snapshot chunks sent per heartbeat, to all followers together. Must
    /// not be zero.
    pub snapshot_chunks: u16,
    /// Enables lease reads.
    pub lease: Option<Lease>,
    /// The preference for this node as leader, from 0 to 100. Below 100 it waits longer before it
    /// campaigns, by up to one shortest election timeout. It has no other effect.
    pub priority: u8,
    /// This node's address, which the configuration passes on to the other members. May be empty.
    pub address: Address,
    /// Whether the node waits for a leader to add it, instead of forming a cluster.
    pub is_joining: bool,
    /// Declares that this is the cluster's first start. A majority of nodes with this option can
    /// form the cluster, and the others join later.
    ///
    /// Set it only on a node that has never stored data of this cluster, and remove it once the
    /// cluster has formed. A node that has lost its disk and starts with this option while others
    /// are unreachable can form a second cluster. It has no effect on a node that has stored its
    /// epoch, or on a [`Node`](crate::Node) without durable storage.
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

    /// How long a voter refuses other candidates after hearing a leader (thesis 4.2.3). With a lease,
    /// that is never shorter than a promise.
    #[cfg_attr(target_pointer_width = "64", inline)]
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(crate) fn vote_refusal_time(&self) -> Ticks {
        match self.lease {
            None => self.timing.election_min,
            Some(_) => self.timing.election_min.max(self.timing.promise_duration()),
        }
    }

    /// The limits of the congestion window for a follower that takes datagrams of this size.
    pub(crate) fn window_bounds(&self, datagram: u16) -> WindowBounds {
        // How long a tick is, and so a queue, is not known here.
        WindowBounds {
            datagram,
            tolerance: Ticks(self.timing.heartbeat.0 / 4),
            least_queue: Ticks(0),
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

    /// The maximum size of the member list, which must fit one entry and one datagram. It allows
    /// for the initial members plus one replacement.
    pub(crate) fn members_bytes(&self, others: &[NodeId], capacity: usize) -> usize {
        let each = MEMBER_BYTES_MAX - Address::MAX_BYTES + self.address.as_bytes().len();
        each.saturating_mul(capacity.min(others.len().saturating_add(2)))
    }
}

/// Why a node cannot be created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum SetupError {
    /// Two members have the same id.
    DuplicateId,
    /// The members exceed the capacity in the type, or that capacity exceeds [`MAX_MEMBERS`].
    TooManyMembers {
        /// The member capacity, including this node.
        capacity: usize,
    },
    /// The heartbeat or `retransmit_min` is zero, or `retransmit_min` exceeds the heartbeat.
    Heartbeat,
    /// `election_min` is not above the heartbeat, or `election_max` is below `election_min`.
    ElectionTimeout,
    /// After allowing for clock drift, `election_min` is not above the heartbeat, which renews the
    /// lease.
    Lease,
    /// The window is zero, so no entry could be sent.
    Window,
    /// `snapshot_chunks` is zero, so no snapshot could be sent.
    SnapshotChunks,
    /// The datagram size is too small.
    Datagram {
        /// The minimum size, in bytes.
        least: u16,
    },
    /// The memory is unsuitable for a log.
    Log(LogError),
    /// The log has fewer than [`MIN_LOG_SLOTS`] slots, or a configuration entry would take more
    /// than a quarter of its bytes.
    LogTooSmall,
    /// The log is smaller than when the node became a member, and the other members rely on that
    /// size. Only a node without stored data may shrink its log.
    LogShrunk,
    /// The datagram size is smaller than when the node became a member. The log may hold entries
    /// that no longer fit, which this node could not send as leader.
    DatagramShrunk,
    /// The stored state has no incarnation, or is inconsistent.
    Stored,
    /// Both `is_joining` and `is_first_start` are set.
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
                "the election timeout, minus the clock drift, must be longer than a heartbeat for a lease",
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
                "the log is smaller than when the node was added, and the other members rely on its size",
            ),
            Self::DatagramShrunk => f.write_str(
                "datagrams are smaller than when the node was added, and the log's entries may not fit them",
            ),
            Self::Stored => f.write_str("the parts of the stored state contradict each other"),
            Self::FirstStart => {
                f.write_str("a node cannot both join a cluster and start a new one")
            }
        }
    }
}

impl core::error::Error for SetupError {}
