//! Construction of a node, by value or in place.
//!
//! A node takes kilobytes, which may be most of a microcontroller's stack. So it is built in two
//! steps: a plain struct literal, which the optimiser writes directly to its destination, and then
//! `start`, which works on it there.

use core::mem::MaybeUninit;

use heapless::Vec;
use rand_core::Rng;

use super::election::reluctance::Offers;
use super::epochs::dead_epoch::Inquiry;
use super::epochs::formation::Formation;
use super::invariant::Fault;
use super::latency::Latency;
use super::link::ids_hash;
use super::membership::quorum::Quorums;
use super::membership::standing::OwnMembership;
use super::reads::read_index::ReadQueue;
use super::replication::proposal_fate::AppliedTerms;
use super::role::Role;
use super::status::lag::{Lag, UNKNOWN_COMMIT};
use super::status::sighting::Symptom;
use super::storage::durability::Durability;
use super::storage::health::StorageHealth;
use super::storage::recover::Saved;
use super::{Raft, nonzero};
use crate::configuration::Configuration;
use crate::log::{ENTRY_OVERHEAD_MAX, Log, MIN_LOG_SLOTS, Memory};
use crate::options::{Options, SetupError};
use crate::peer_set::PeerSet;
use crate::seal::Seal;
use crate::sort::sort;
use crate::status::{Counters, Crowding};
use crate::types::{HardState, Incarnation, Index, LastReading, NodeId, Nonce, Term, Ticks};

/// The arguments of [`Raft::new`] or [`Raft::recover`], for a node that is built in place.
///
/// See [`Node::new_in`](crate::Node::new_in) and [`Raft::new_in`].
#[derive(Debug)]
pub struct Setup<'a, M, R, S> {
    options: &'a Options,
    others: &'a [NodeId],
    memory: M,
    random: R,
    seal: S,
    saved: Option<&'a Saved<'a>>,
}

impl<'a, M: Memory, R: Rng, S: Seal> Setup<'a, M, R, S> {
    /// Describes a node with a new incarnation.
    pub const fn new(
        options: &'a Options,
        others: &'a [NodeId],
        memory: M,
        random: R,
        seal: S,
    ) -> Self {
        Self { options, others, memory, random, seal, saved: None }
    }

    /// Makes the node continue from its stored state, as [`Raft::recover`] does.
    #[must_use]
    pub const fn recovering(mut self, saved: &'a Saved<'a>) -> Self {
        self.saved = Some(saved);
        self
    }

    /// Builds a `T` around the protocol. `put` moves the protocol to its final place, where
    /// `raft_of` finds it again.
    #[inline(always)]
    pub(crate) fn build<T, const N: usize>(
        self,
        put: impl FnOnce(Raft<M, R, S, N>) -> T,
        raft_of: impl FnOnce(&mut T) -> &mut Raft<M, R, S, N>,
    ) -> Result<T, SetupError> {
        let Self { options, others, memory, random, seal, saved } = self;
        if saved.is_some_and(|saved| !saved.is_consistent()) {
            return Err(SetupError::Stored);
        }
        options.check(others, N)?;
        let log = Log::new(memory).map_err(SetupError::Log)?;
        let members = options.members_bytes(others, N).saturating_add(ENTRY_OVERHEAD_MAX);
        if log.largest_entry() < members || log.slot_count() < MIN_LOG_SLOTS {
            return Err(SetupError::LogTooSmall);
        }

        // Built in its return slot, to avoid a second copy on the stack.
        let mut built = Ok(put(Raft::unstarted(options, log, random, seal)));
        if let Ok(whole) = &mut built {
            let raft = raft_of(whole);
            raft.start(others, saved.map(|saved| &saved.hard));
            if let Some(saved) = saved {
                raft.load_saved(saved)?;
            }
        }
        built
    }
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Creates a node with a new incarnation. It is blank until it forms or joins an epoch.
    ///
    /// # Errors
    /// [`SetupError`] if the options, ids or memory are invalid.
    pub fn new(
        options: &Options,
        others: &[NodeId],
        memory: M,
        random: R,
        seal: S,
    ) -> Result<Self, SetupError> {
        Setup::new(options, others, memory, random, seal).build(|raft| raft, |raft| raft)
    }

    /// Like [`new`](Self::new) or [`recover`](Self::recover), but builds the node in `place`, which
    /// never drops it. In an optimised build the node does not pass through the stack.
    ///
    /// # Errors
    /// [`SetupError`]: `place` holds no usable node.
    pub fn new_in<'p>(
        place: &'p mut MaybeUninit<Self>,
        setup: Setup<'_, M, R, S>,
    ) -> Result<&'p mut Self, SetupError> {
        setup.build(move |raft| place.write(raft), |raft| raft)
    }

    #[inline(always)]
    fn unstarted(options: &Options, log: Log<M>, random: R, seal: S) -> Self {
        Self {
            ids: Nonce(0),
            entry_limit: log.largest_entry(),
            options: *options,
            random,
            seal,
            process_nonce: Nonce(0),
            hard: HardState::default(),
            log,
            durability: Durability::default(),
            storage_health: StorageHealth::HEALTHY,
            offers: Offers::default(),
            commit: Index::ZERO,
            applied: Index::ZERO,
            applied_terms: AppliedTerms::default(),
            replicated_on_all: Index::ZERO,
            configuration: Configuration::default(),
            base_configuration: Configuration::default(),
            quorums: Quorums::default(),
            followers: PeerSet::EMPTY,
            own_membership: OwnMembership::NEW,
            lag: Lag::UNKNOWN,
            replay_end: UNKNOWN_COMMIT,
            term_leader: None,
            readds_initial_members: false,
            is_witness: false,
            witnesses: PeerSet::EMPTY,
            never_leads: false,
            withholds_promises: false,
            is_contradicted: false,
            min_copies: 1,
            role: Role::Blank(Formation::default()),
            reads: ReadQueue::default(),
            snapshot: None,
            is_snapshot_wanted: false,
            signal: None,
            saving: None,
            snapshot_retry_at: Ticks(0),
            incoming: None,
            #[cfg(feature = "alloc")]
            floor: None,
            #[cfg(feature = "alloc")]
            has_checkpoints: false,
            #[cfg(feature = "alloc")]
            is_machine_behind: false,
            #[cfg(feature = "alloc")]
            approval: None,
            #[cfg(feature = "alloc")]
            bars_small_members: false,
            #[cfg(feature = "alloc")]
            is_small_member_waiting: false,
            #[cfg(feature = "alloc")]
            needs_wide_recruits: false,
            #[cfg(feature = "alloc")]
            unconfirmed_recruits: PeerSet::EMPTY,
            #[cfg(feature = "alloc")]
            fits_small_members_in: None,
            now: Ticks(0),
            last_reading: LastReading::default(),
            wake_at: Ticks(0),
            election_timeout: Ticks(0),
            refuse_votes_until: Ticks(0),
            promise_microseconds: 0,
            pre_vote_term: Term(0),
            latency: Latency::UNKNOWN,
            others: Vec::new(),
            links: Vec::new(),
            inquiry: Inquiry::default(),
            listens_for: None,
            other_cluster: Symptom::NONE,
            rolled_back: Symptom::NONE,
            pending_sends: PeerSet::EMPTY,
            pending_replies: PeerSet::EMPTY,
            pending_chunks: PeerSet::EMPTY,
            counters: Counters::default(),
            crowding: Crowding::default(),
            reported_situation: None,
            fault: Fault::None,
        }
    }

    /// Starts as a blank node, with the stored hard state or a new incarnation.
    fn start(&mut self, others: &[NodeId], stored: Option<&HardState>) {
        if let Some(hard) = stored {
            self.hard = *hard;
        } else {
            self.hard.incarnation = Incarnation(nonzero(&mut self.random)).of_kind(false);
            // Peers will rely on this incarnation, so it must be durable first.
            self.durability.hard_changed();
        }
        self.process_nonce = Nonce(nonzero(&mut self.random));
        self.log.limit(self.log.memory_capacity());
        // Cannot fail: the options were checked against the capacity.
        let _room = self.others.extend_from_slice(others);
        sort(&mut self.others);
        self.ids = ids_hash(self.options.id, &self.others);
        self.link_others();
        self.randomize_election_timeout();
        self.start_hello_round();
    }
}
