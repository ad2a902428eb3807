//! Read-only accessors and status reports.

use heapless::Vec;
use rand_core::Rng;

use crate::configuration::{Configuration, Part};
use crate::log::{Entry, Memory};
use crate::raft::Raft;
use crate::raft::link::Link;
use crate::raft::replication::progress::Progress;
use crate::raft::role::Role;
use crate::raft::snapshots::send::CatchUp;
use crate::seal::Seal;
use crate::snapshot::SnapshotName;
use crate::sort::sort_by_key;
use crate::status::{
    Condition, Counters, Crowding, Gauge, Limits, PeerStatus, ProgressStatus, RoleName, Status,
};
use crate::types::{ClusterId, EntryId, HardState, Index, Term, Ticks};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// The status of the node.
    #[must_use]
    pub fn status(&self) -> Status {
        let answered = match &self.role {
            Role::Blank(formation) => formation.answered.len(),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => {
                self.links.iter().filter(|link| link.knows_tag).count()
            }
        };
        Status {
            member: self.member(),
            epoch: self.hard.epoch,
            role: self.role(),
            condition: self.condition(),
            term: self.hard.term,
            leader: self.leader(),
            commit: self.commit,
            applied: self.applied,
            base: self.log.base(),
            last: self.log.last(),
            durable: self.durability.durable_last(),
            log_bytes: u32::try_from(self.log.used_bytes()).unwrap_or(u32::MAX),
            log_capacity: u32::try_from(self.log.capacity_bytes()).unwrap_or(u32::MAX),
            limits: self.limits(),
            members: u8::try_from(self.configuration.members.len()).unwrap_or(u8::MAX),
            expected: u8::try_from(self.others.len() + 1).unwrap_or(u8::MAX),
            answered: u8::try_from(answered).unwrap_or(u8::MAX),
            counters: self.counters,
            leaderless_for: self.leaderless_for(),
            other_cluster: self.other_cluster(),
            rolled_back: self.rolled_back(),
            crowding: self.crowding(),
            #[cfg(feature = "alloc")]
            never_leads: self.never_leads,
            is_witness: self.is_witness,
            copies: self.copies().map(|copies| u8::try_from(copies).unwrap_or(u8::MAX)),
            least_copies: self.min_copies,
            ..Status::default()
        }
    }

    /// Whether the node is joining, ready, or unable to continue.
    #[must_use]
    pub fn condition(&self) -> Condition {
        let is_alone = self.leader().is_none();
        let is_settled = self.configuration.index <= self.commit;
        // Until a recruit is promoted, the incarnation that it replaces holds the vote.
        let is_what_it_will_be = self.listing().is_some_and(|named| named.part != Part::Recruit);
        match &self.role {
            Role::Blank(_) => Condition::Blank,
            _ if self.inquiry.is_dead && is_alone || self.is_contradicted => Condition::Halted,
            // A witness has no configuration, so having a leader is its only sign of membership.
            _ if self.is_witness && !is_alone => Condition::Ready,
            _ if is_alone && self.has_lost_majority() => Condition::Hopeless,
            #[cfg(feature = "alloc")]
            _ if self.is_machine_behind => Condition::CatchingUp,
            _ if !self.has_caught_up() => Condition::CatchingUp,
            Role::Follower(_) if !is_alone && self.is_far_behind() => Condition::CatchingUp,
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_)
                if is_settled && !self.quorums.is_joint && is_what_it_will_be =>
            {
                Condition::Ready
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => {
                Condition::CatchingUp
            }
        }
    }

    #[cfg(feature = "alloc")]
    pub(crate) const fn set_machine_behind(&mut self, is_behind: bool) {
        self.is_machine_behind = is_behind;
    }

    /// Only a leader knows whether a node is still waiting.
    fn crowding(&self) -> Crowding {
        let leads = matches!(self.role, Role::Leader(_));
        Crowding { last: self.crowding.last.filter(|_| leads), ..self.crowding }
    }

    /// How long the node has been without a leader.
    fn leaderless_for(&self) -> Ticks {
        if self.leader().is_some() { Ticks(0) } else { self.now.since(self.refuse_votes_until) }
    }

    fn limits(&self) -> Limits {
        let word = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let base = self.log.base().index;
        let last = self.log.last().index;
        let entries = usize::try_from(last.since(base)).unwrap_or(usize::MAX);
        Limits {
            log_entries: Gauge::new(entries, self.log.slot_count()),
            uncommitted_bytes: word(self.log.bytes_between(self.commit.max(base), last)),
            window_bytes: word(self.options.window_bytes),
            members: Gauge::new(self.configuration.members.len(), N),
            sessions: Gauge::default(),
            pending: Gauge::default(),
        }
    }

    /// The status of each peer, by ascending id.
    pub fn peers(&self) -> impl Iterator<Item = PeerStatus> + '_ {
        // Links are in insertion order.
        let mut peers = Vec::<usize, N>::new();
        for peer in 0..self.links.len() {
            // Cannot fail: the links have the same capacity.
            let _room = peers.push(peer);
        }
        sort_by_key(&mut peers, |peer| self.links.get(peer).map(Link::member));
        // Dropping the iterator of a `heapless::Vec` has a bounds check, which would link a panic.
        (0..peers.len()).filter_map(move |place| self.peer(*peers.get(place)?))
    }

    #[inline(never)]
    fn peer(&self, peer: usize) -> Option<PeerStatus> {
        let link = self.links.get(peer)?;
        let (has_answered, progress) = match &self.role {
            Role::Blank(formation) => (formation.answered.contains(peer), None),
            Role::Leader(leader) => (link.knows_tag, leader.progress.get(peer)),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                (link.knows_tag, None)
            }
        };
        let progress = progress.map(|progress| {
            let (in_flight, in_flight_bytes) = self.in_flight(progress);
            ProgressStatus {
                matched: progress.matched,
                next: progress.next,
                in_flight,
                in_flight_bytes,
                round_trip: progress.timer.round_trip(),
                silent_for: self.now.since(progress.heard_at),
            }
        });
        Some(PeerStatus { member: link.member(), has_answered, progress })
    }

    /// The number and total size of the entries or snapshot chunks in flight to a follower.
    fn in_flight(&self, progress: &Progress) -> (u32, u32) {
        let (count, bytes) = match &progress.catch_up {
            CatchUp::Snapshot(chunks) => chunks.in_flight(),
            CatchUp::Log => (
                progress.next.since(progress.oldest_in_flight),
                progress.unacknowledged_bytes(&self.log),
            ),
            CatchUp::NeedsSnapshot => (0, 0),
        };
        (u32::try_from(count).unwrap_or(u32::MAX), u32::try_from(bytes).unwrap_or(u32::MAX))
    }

    /// The counters of the node.
    #[must_use]
    pub const fn counters(&self) -> &Counters {
        &self.counters
    }

    pub(crate) const fn counters_mut(&mut self) -> &mut Counters {
        &mut self.counters
    }

    /// The node's role.
    #[must_use]
    pub const fn role(&self) -> RoleName {
        self.role.name()
    }

    /// The latest term that the node has seen.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.hard.term
    }

    /// The current hard state, which may not be durable yet.
    #[must_use]
    pub const fn hard_state(&self) -> HardState {
        self.hard
    }

    /// The last entry known to be committed.
    #[must_use]
    pub const fn commit(&self) -> Index {
        self.commit
    }

    /// The last entry applied.
    #[must_use]
    pub const fn applied(&self) -> Index {
        self.applied
    }

    /// The last entry of the log.
    #[must_use]
    pub const fn last(&self) -> EntryId {
        self.log.last()
    }

    /// The entry before the first one in the log.
    #[must_use]
    pub const fn base(&self) -> EntryId {
        self.log.base()
    }

    /// The last entry known to be durable.
    #[must_use]
    pub const fn durable_index(&self) -> Index {
        self.durability.durable_last()
    }

    /// The entry at `index`, if it is in the log.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<Entry<'_>> {
        self.log.entry(index)
    }

    /// The term of an entry in the log, or of the base.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }

    /// The current configuration, derived from the log.
    #[must_use]
    pub const fn configuration(&self) -> &Configuration<N> {
        &self.configuration
    }

    /// Whether the node is blank and configured for the cluster's first start.
    #[must_use]
    pub(crate) const fn is_first_start(&self) -> bool {
        matches!(self.role, Role::Blank(_)) && self.options.is_first_start
    }

    /// The configured cluster id.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.options.cluster
    }

    pub(crate) const fn seal_ref(&self) -> &S {
        &self.seal
    }

    /// The largest datagram that this node sends, in bytes. Buffers for `poll` must be this large.
    #[must_use]
    pub const fn datagram(&self) -> u16 {
        self.options.datagram
    }

    /// The configuration at the last applied entry.
    #[must_use]
    pub(crate) fn applied_configuration(&self) -> Configuration<N> {
        self.configuration_at(self.applied)
    }

    /// The stored snapshot, which can be sent to followers.
    #[must_use]
    pub(crate) const fn kept_snapshot(&self) -> Option<SnapshotName> {
        self.snapshot
    }
}
