//! The protocol's part of an image: the state that a retiring node leaves for the next process.

use rand_core::Rng;

use crate::configuration::{Configuration, Members, MembersBuffer};
use crate::log::Memory;
use crate::machine::{Full, Sink};
use crate::raft::Raft;
use crate::raft::replication::proposal_fate::AppliedTerms;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::sizes::Sizes;
use crate::types::{EntryId, Epoch, HardState, Incarnation, Index, MemberId, NodeId, Term};

/// The protocol state that outlives a process, except members and entries. Encoded as 64-bit words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Retained {
    cluster: u64,
    id: u64,
    /// The hash of the initial id list.
    ids: u64,
    /// The sizes announced to the other members.
    sizes: Sizes,
    hard: HardState,
    base: EntryId,
    last: EntryId,
    commit: Index,
    applied: Index,
    /// The index of the configuration at the base; zero if the log was never compacted.
    configuration: Index,
    pub(crate) members_bytes: u64,
    pub(crate) log_bytes: u64,
}

/// Why a node cannot resume from an image.
///
/// The image is invalidated. Except after [`State`](Self::State), the node is still blank, with a
/// new incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ResumeError {
    /// There is no image, or it has already been read.
    NoImage,
    /// Another version wrote it, in a different format.
    Version,
    /// It is damaged or incomplete.
    Damaged,
    /// It belongs to another cluster or node, or to a node with a different id list or larger
    /// sizes.
    Other,
    /// Its members or entries exceed this node's capacity.
    TooSmall,
    /// Its sessions or state do not belong to this state machine, or do not fit. The state machine
    /// may have been modified, so the node has stopped permanently. Create a new one.
    State,
    /// The storage is durable: recover the node from it instead.
    Durable,
    /// The node has already run.
    Running,
}

impl core::fmt::Display for ResumeError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::NoImage => "there is no image",
            Self::Version => "the image has an unsupported version",
            Self::Damaged => "the image is damaged",
            Self::Other => "the image belongs to another node or configuration",
            Self::TooSmall => "the image's members or entries do not fit",
            Self::State => "the image's state does not belong to this state machine",
            Self::Durable => {
                "a node with durable storage needs no image: recover it from its storage"
            }
            Self::Running => "the node has already run",
        })
    }
}

impl core::error::Error for ResumeError {}

impl Retained {
    const WORDS: usize = 18;
    /// The encoded size.
    pub(crate) const BYTES: usize = Self::WORDS * 8;

    fn write(&self, sink: &mut impl Sink) -> Result<(), Full> {
        let HardState { incarnation, epoch, term, vote, commit: _ } = self.hard;
        // No incarnation is zero, so zero means no vote.
        let vote = vote.unwrap_or_default();
        let words: [u64; Self::WORDS] = [
            self.cluster,
            self.id,
            self.ids,
            self.sizes.word(),
            incarnation.0,
            epoch.0,
            term.0,
            u64::from(vote.id.0),
            vote.incarnation.0,
            self.base.term.0,
            self.base.index.0,
            self.last.term.0,
            self.last.index.0,
            self.commit.0,
            self.applied.0,
            self.configuration.0,
            self.members_bytes,
            self.log_bytes,
        ];
        words.iter().try_for_each(|word| sink.write(&word.to_le_bytes()))
    }

    /// Decodes the words. `None` if no node could have written them.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let mut words = [0; Self::WORDS];
        for (word, eight) in words.iter_mut().zip(bytes.as_chunks().0) {
            *word = u64::from_le_bytes(*eight);
        }
        let [cluster, id, ids, sizes, incarnation, epoch, term, voted, vote, rest @ ..] = words;
        let [base_term, base, last_term, last, commit, applied, rest @ ..] = rest;
        let [configuration, members_bytes, log_bytes] = rest;
        let voted = NodeId(u32::try_from(voted).ok()?);
        let vote = MemberId { id: voted, incarnation: Incarnation(vote) };
        let vote = (vote.incarnation.0 != 0).then_some(vote);
        let hard = HardState {
            incarnation: Incarnation(incarnation),
            epoch: Epoch(epoch),
            term: Term(term),
            vote,
            commit: Index(commit),
        };
        let retained = Self {
            cluster,
            id,
            ids,
            sizes: Sizes::from_word(sizes),
            hard,
            base: EntryId { term: Term(base_term), index: Index(base) },
            last: EntryId { term: Term(last_term), index: Index(last) },
            commit: Index(commit),
            applied: Index(applied),
            configuration: Index(configuration),
            members_bytes,
            log_bytes,
        };
        retained.is_valid().then_some(retained)
    }

    /// Whether this state is reachable.
    fn is_valid(&self) -> bool {
        let Self { hard, base, last, commit, applied, configuration, .. } = *self;
        let is_blank = hard.epoch.0 == 0;
        let has_base = base.index > Index::ZERO;
        let is_ordered = base.index <= applied && applied <= commit && commit <= last.index;
        let has_members = self.members_bytes > 0;
        hard.incarnation.0 != 0
            && is_ordered
            && base.term <= last.term
            && last.term <= hard.term
            && (base.term.0 > 0) == has_base
            && (configuration > Index::ZERO) == has_base
            && has_members == has_base
            && configuration <= applied
            && (last.index > base.index) == (self.log_bytes > 0)
            && !(is_blank && (hard.term.0 > 0 || hard.vote.is_some() || last.index > Index::ZERO))
    }
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Writes the fixed fields, the members at the log's base, and the entries.
    pub(crate) fn retain(&self, sink: &mut impl Sink) -> Result<(), Full> {
        let base = self.log.base();
        let mut space = MembersBuffer::<N>::new();
        let members = space.encode(&self.base_configuration.members).ok_or(Full)?;
        let runs = self.log.slices(base.index.next());
        let log_bytes = runs.iter().map(|run| run.len()).sum::<usize>();
        Retained {
            cluster: self.options.cluster.0,
            id: u64::from(self.options.id.0),
            ids: self.ids.0,
            sizes: self.sizes(),
            hard: self.hard,
            base,
            last: self.log.last(),
            commit: self.commit,
            applied: self.applied,
            configuration: self.base_configuration.index,
            members_bytes: u64::try_from(members.len()).map_err(|_| Full)?,
            log_bytes: u64::try_from(log_bytes).map_err(|_| Full)?,
        }
        .write(sink)?;
        sink.write(members)?;
        runs.iter().try_for_each(|run| sink.write(run))
    }

    /// Loads an image's entries into the log, and returns the configuration at its base. Nothing
    /// else changes, and [`drop_retained`](Self::drop_retained) undoes it.
    pub(crate) fn load_retained(
        &mut self,
        retained: &Retained,
        members: &[u8],
        run: &[u8],
    ) -> Result<Configuration<N>, ResumeError> {
        let is_new = matches!(self.role, Role::Blank(_)) && self.now.0 == 0;
        if !is_new || self.is_poisoned() || self.log.last() != EntryId::default() {
            return Err(ResumeError::Running);
        }
        let sizes = self.sizes();
        let is_ours = retained.cluster == self.options.cluster.0
            && retained.id == u64::from(self.options.id.0)
            && retained.ids == self.ids.0
            && retained.sizes.datagram <= sizes.datagram
            && sizes.log.covers(retained.sizes.log);
        if !is_ours {
            return Err(ResumeError::Other);
        }
        let mut configuration = Configuration::default();
        if !members.is_empty() {
            let members = Members::parse(members).ok_or(ResumeError::Damaged)?;
            let named = Configuration::of(retained.configuration, members);
            configuration = named.ok_or(ResumeError::TooSmall)?;
        }
        self.log.reset(retained.base);
        let taken = self.log.extend(retained.base.index, run, Index::ZERO, retained.hard.term);
        let outcome = match taken {
            Ok(_) if self.log.last() == retained.last => Ok(configuration),
            Ok(_) if self.log.used_bytes() < run.len() => Err(ResumeError::TooSmall),
            Ok(_) | Err(_) => Err(ResumeError::Damaged),
        };
        if outcome.is_err() {
            self.drop_retained();
        }
        outcome
    }

    /// Empties the log.
    pub(crate) fn drop_retained(&mut self) {
        self.log.reset(EntryId::default());
    }

    /// Continues as the image's incarnation, once its entries are loaded.
    pub(crate) fn resume(&mut self, retained: &Retained, configuration: Configuration<N>) {
        self.hard = retained.hard;
        self.commit = retained.commit;
        self.applied = retained.applied;
        self.applied_terms = AppliedTerms::skip(retained.applied);
        self.replicated_on_all = retained.base.index;
        self.base_configuration = configuration;
        // Without storage, the whole log counts as durable.
        self.durability.all_durable(self.log.last().index);
        self.adopt_configuration();
        if self.hard.epoch.0 != 0 {
            self.resume_following();
        }
        self.check_invariants();
    }
}
