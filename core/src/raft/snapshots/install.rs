//! How a follower receives a snapshot (section 7). The storage stages the chunks next to its
//! current snapshot, and replaces that once all have arrived.

use rand_core::Rng;

use super::chunks::CHUNK_WINDOW;
use crate::log::Memory;
use crate::message::Chunk;
use crate::raft::Raft;
use crate::raft::invariant::{Violation, invariant};
use crate::raft::link::PendingReply;
use crate::raft::receive::{Dropped, Received};
use crate::raft::replication::proposal_fate::AppliedTerms;
use crate::raft::role::Role;
use crate::seal::Seal;
use crate::snapshot::{Head, SnapshotName};
use crate::status::count;
use crate::storage::Persisted;
use crate::types::{Index, Term};

/// A snapshot that is being received.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Incoming {
    /// The sender's term, so that chunks from different leaders never mix.
    term: Term,
    name: SnapshotName,
    chunk_bytes: u16,
    /// The sender's link, and the number of its latest datagram.
    peer: usize,
    echo: u64,
    /// The first missing chunk.
    upto: u32,
    /// A bitmap of the chunks received, with `upto` in the lowest bit.
    taken: u64,
    /// Whether this node cannot use the snapshot, and refuses any more of its chunks.
    is_refused: bool,
}

impl Incoming {
    #[inline(never)]
    fn is_of(&self, term: Term, name: SnapshotName, chunk_bytes: u16) -> bool {
        self.term == term && self.name == name && self.chunk_bytes == chunk_bytes
    }

    fn has(&self, chunk: u32) -> bool {
        match chunk.checked_sub(self.upto) {
            None => true,
            Some(place) => self.taken.checked_shr(place).is_some_and(|bits| bits & 1 == 1),
        }
    }

    fn take(&mut self, chunk: u32) {
        let place = chunk.checked_sub(self.upto);
        let bit = place.and_then(|place| 1_u64.checked_shl(place)).unwrap_or(0);
        self.taken |= bit;
        let whole = self.taken.trailing_ones();
        self.taken = self.taken.checked_shr(whole).unwrap_or(0);
        self.upto = self.upto.saturating_add(whole);
    }

    /// Whether it is complete and was not refused.
    fn is_complete(&self) -> bool {
        self.has_bytes(self.name.length) && !self.is_refused
    }

    /// Whether the first `bytes` bytes have arrived.
    fn has_bytes(&self, bytes: u64) -> bool {
        u64::from(self.upto) * u64::from(self.chunk_bytes) >= bytes
    }

    /// The state to include in a fingerprint.
    pub(crate) fn fingerprint_words(&self) -> [u64; 8] {
        let Self { term, name, chunk_bytes, peer, echo, upto, taken, is_refused } = *self;
        let peer = u64::try_from(peer).unwrap_or(u64::MAX);
        let [size, upto] = [chunk_bytes.into(), upto].map(u64::from);
        [term.0, name.last.index.0, size, peer, echo, upto, taken, is_refused.into()]
    }
}

/// A piece of a leader's snapshot, to be staged next to the stored snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Piece<'d> {
    /// The snapshot that it belongs to. If this differs from the previous piece's, discard
    /// everything staged.
    pub name: SnapshotName,
    /// Its offset in the snapshot. Pieces arrive in any order.
    pub offset: u64,
    /// The data.
    pub bytes: &'d [u8],
    number: u32,
    chunk_bytes: u16,
    term: Term,
}

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Handles a chunk of any term. A new chunk is returned to the caller for staging.
    pub(in crate::raft) fn step_chunk<'d>(
        &mut self,
        peer: usize,
        number: u64,
        chunk: &Chunk<'d>,
    ) -> Result<Received<'d>, Dropped> {
        if self.is_implausible_term(chunk.term) {
            return Err(Dropped::Impossible);
        }
        if chunk.term < self.hard.term {
            self.queue_reply(peer, PendingReply::Stale { echo: number });
            return Ok(Received::Peer);
        }
        self.observe_term(chunk.term);
        if !self.accept_leader(peer) {
            return Err(Dropped::Impossible);
        }
        if self.contradicts(chunk.name.last) {
            self.on_contradiction(peer);
        }
        if self.distrusts(peer) {
            return Ok(Received::Peer);
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.leader_commit = follower.leader_commit.max(chunk.name.last.index);
        }
        self.own_membership.on_leader_commit(chunk.name.last.index, self.commit);
        if self.already_has(chunk.name) {
            self.incoming = None;
            self.acknowledge_committed(peer, number, chunk.name.last.index);
            return Ok(Received::Peer);
        }
        if self.durability.is_installing() {
            // The storage's only staging area is still busy, so treat the chunk as lost.
            self.count_stale();
            return Ok(Received::Peer);
        }
        let term = self.hard.term;
        let is_current = self
            .incoming
            .is_some_and(|incoming| incoming.is_of(term, chunk.name, chunk.chunk_bytes));
        let is_late = self.incoming.is_some_and(|incoming| {
            incoming.term == term && chunk.name.last.index < incoming.name.last.index
        });
        if is_late {
            self.count_stale();
            return Ok(Received::Peer);
        }
        if !is_current {
            self.incoming = Some(Incoming {
                term,
                name: chunk.name,
                chunk_bytes: chunk.chunk_bytes,
                peer,
                echo: number,
                upto: 0,
                taken: 0,
                is_refused: false,
            });
        }
        let Some(incoming) = &mut self.incoming else { return Ok(Received::Peer) };
        incoming.peer = peer;
        incoming.echo = incoming.echo.max(number);
        if incoming.is_refused {
            self.refuse_snapshot();
            return Ok(Received::Peer);
        }
        let is_near = chunk.number.saturating_sub(incoming.upto) < CHUNK_WINDOW;
        if incoming.has(chunk.number) || !is_near {
            self.queue_chunk_reply(peer, number);
            return Ok(Received::Peer);
        }
        let (offset, _) = chunk.name.chunk_extent(chunk.chunk_bytes, chunk.number);
        Ok(Received::Piece(Piece {
            name: chunk.name,
            offset,
            bytes: chunk.bytes,
            number: chunk.number,
            chunk_bytes: chunk.chunk_bytes,
            term,
        }))
    }

    /// Whether we already hold everything that the snapshot covers.
    fn already_has(&self, name: SnapshotName) -> bool {
        name.last.index <= self.commit || self.log.term_at(name.last.index) == Some(name.last.term)
    }

    /// Acknowledges that our log matches the leader's up to `index`, which is committed.
    fn acknowledge_committed(&mut self, peer: usize, number: u64, index: Index) {
        let Role::Follower(follower) = &mut self.role else { return };
        follower.matched = follower.matched.max(index);
        self.advance_commit(index);
        self.queue_ack(peer, number, index);
    }

    /// Reports whether the piece was staged (`is_kept`), or the snapshot does not fit. A piece that
    /// is never reported counts as lost.
    ///
    /// Returns true when the bytes that [`Head::read`] needs have just become complete. Read the
    /// head then, and call [`refuse_head`](Self::refuse_head) if that fails.
    #[must_use]
    pub fn on_piece(&mut self, piece: &Piece<'_>, is_kept: bool) -> bool {
        let Some(incoming) = &mut self.incoming else { return false };
        if !incoming.is_of(piece.term, piece.name, piece.chunk_bytes) {
            return false;
        }
        if !is_kept {
            self.refuse_snapshot();
            self.incoming = None;
            return false;
        }
        let head_bytes = u64::try_from(Head::<N>::BYTES_MAX).unwrap_or(u64::MAX);
        let head_bytes = head_bytes.min(incoming.name.length);
        let had_head = incoming.has_bytes(head_bytes);
        incoming.take(piece.number);
        let has_head = incoming.has_bytes(head_bytes);
        let peer = incoming.peer;
        let echo = incoming.echo;
        count(&mut self.counters.chunks_taken);
        self.queue_chunk_reply(peer, echo);
        has_head && !had_head
    }

    /// Reports that the storage was too busy for a piece. The reply tells the leader that it has
    /// arrived.
    pub(crate) fn on_piece_dropped(&mut self) {
        if let Some(Incoming { peer, echo, .. }) = self.incoming {
            self.queue_chunk_reply(peer, echo);
        }
    }

    /// Reports that [`Head::read`] failed on the staged bytes, because the snapshot has too many
    /// members or a newer format.
    ///
    /// Nothing has changed. The leader is notified, and no more of this snapshot is staged in this
    /// term.
    pub fn refuse_head(&mut self) {
        if let Some(incoming) = &mut self.incoming {
            incoming.is_refused = true;
        }
        self.refuse_snapshot();
    }

    /// Whether the staged pieces may still be needed. If not, the storage can free them.
    #[must_use]
    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        self.has_incoming_snapshot()
            && self.incoming.is_some_and(|incoming| !self.already_has(incoming.name))
    }

    /// Whether the current leader is sending us a snapshot.
    pub(in crate::raft) fn has_incoming_snapshot(&self) -> bool {
        self.incoming
            .is_some_and(|incoming| incoming.term == self.hard.term && !incoming.is_refused)
    }

    /// Queues a progress report that answers the leader's newest datagram.
    pub(in crate::raft) fn queue_chunk_reply(&mut self, peer: usize, number: u64) {
        let Some(incoming) = &mut self.incoming else { return };
        incoming.peer = peer;
        incoming.echo = incoming.echo.max(number);
        let Incoming { name, echo, upto, taken, .. } = *incoming;
        self.queue_reply(peer, PendingReply::Chunk { echo, last: name.last.index, upto, taken });
    }

    /// The complete snapshot, if it can be installed now.
    ///
    /// It cannot if its last entry has meanwhile arrived by replication, because we may have
    /// acknowledged later entries too. The storage also replaces only one snapshot at a time.
    pub(in crate::raft) fn complete_snapshot(&self) -> Option<SnapshotName> {
        if self.is_replacing_snapshot() {
            return None;
        }
        let incoming = self.incoming.filter(Incoming::is_complete)?;
        let is_follower = matches!(self.role, Role::Follower(_));
        let is_current = is_follower && incoming.term == self.hard.term;
        (is_current && !self.already_has(incoming.name)).then_some(incoming.name)
    }

    /// Replaces the log and the applied state with the snapshot, which is durable or being written.
    pub(in crate::raft) fn on_installed(&mut self, head: Head<N>, persisted: Persisted) {
        let Some(incoming) = self.incoming.take() else { return };
        let last = incoming.name.last;
        invariant!(self, head.last == last && last.index > self.commit, Violation::Install);
        count(&mut self.counters.snapshots_installed);
        // Unverified entries are discarded, including any configuration that listed us.
        self.own_membership.on_truncated(self.matched_with_leader().next());
        self.log.reset(last);
        match persisted {
            Persisted::Done => self.durability.replaced(last.index),
            Persisted::Submitted => self.durability.replaced_later(last.index, self.commit),
        }
        self.commit = last.index;
        self.applied = last.index;
        self.applied_terms = AppliedTerms::skip(last.index);
        self.snapshot = Some(incoming.name);
        self.base_configuration = head.configuration;
        self.adopt_configuration();
        if let Role::Follower(follower) = &mut self.role {
            follower.matched = last.index;
        }
        self.queue_reply(
            incoming.peer,
            PendingReply::Matched { echo: incoming.echo, awaited_index: Index::ZERO, original: 0 },
        );
        self.check_invariants();
    }

    /// Tells the leader that its snapshot does not fit.
    fn refuse_snapshot(&mut self) {
        let Some(Incoming { name, peer, echo, .. }) = self.incoming else { return };
        count(&mut self.counters.snapshots_too_large);
        self.queue_reply(peer, PendingReply::ChunkRefused { echo, last: name.last.index });
    }

    /// Restarts the transfer, because the staged bytes do not match the snapshot's name.
    pub(in crate::raft) fn on_damaged(&mut self) {
        if let Some(incoming) = self.incoming.take() {
            count(&mut self.counters.snapshots_damaged);
            let last = incoming.name.last.index;
            let echo = incoming.echo;
            self.queue_reply(incoming.peer, PendingReply::Chunk { echo, last, upto: 0, taken: 0 });
        }
    }
}
