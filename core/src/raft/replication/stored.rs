//! The storage as a second source of entries.
//!
//! With a long log, the log in memory is only a cache, and a lagging follower costs disk space
//! instead of the clients' time. Its appends, probes and retransmissions are the usual ones, except
//! that entries which the memory has dropped are read after all other work.

use rand_core::Rng;

use super::append::{Sent, run_limit};
use super::backlog::{ANY_TERM, Backlog};
use super::path_mtu::SAFE_DATAGRAM;
use super::progress::{Probe, Progress};
use crate::log::Memory;
use crate::message::Append;
use crate::raft::Raft;
use crate::raft::role::Role;
use crate::raft::snapshots::send::CatchUp;
use crate::seal::Seal;
use crate::storage::{Storage, StoredEntries};
use crate::types::{EntryId, Index};
use crate::wire::body::{self, Kind};
use crate::wire::writer::Writer;
use crate::wire::{self, Header};

impl<M: Memory, R: Rng, S: Seal, const N: usize> Raft<M, R, S, N> {
    /// Records the entry before the oldest one that the storage can read, if it reads any.
    pub(crate) fn set_floor(&mut self, floor: Option<EntryId>) {
        let base = self.log.base();
        self.floor = floor.map(|floor| if floor.index < base.index { floor } else { base });
    }

    /// Whether the follower's next entry must come from the storage.
    pub(in crate::raft) fn is_next_stored(&self, progress: &Progress) -> bool {
        progress.next <= self.log.base().index
            && self.floor.is_some_and(|floor| floor.index < progress.next)
            && progress.catch_up.is_by_appends()
    }

    /// Whether the follower is sent entries, as opposed to a snapshot.
    pub(in crate::raft) fn is_sent_entries(&self, peer: usize) -> bool {
        self.role.progress(peer).is_some_and(|progress| progress.catch_up.is_by_appends())
    }

    /// A follower that is due stored entries. The quota of chunks does not apply to them, or the
    /// follower could never match the rate of new commands.
    #[cold]
    pub(in crate::raft) fn next_due_stored(&self) -> Option<usize> {
        (0..self.links.len())
            .find(|peer| self.pending_chunks.contains(*peer) && self.is_sent_entries(*peer))
    }

    /// The entry that a heartbeat names, if the follower is served from the storage. Our base would
    /// be rejected, and the rejection would replace the follower's pending acknowledgement. So it
    /// is the start of the log, unless the last entry sent is in doubt.
    pub(super) fn stored_heartbeat_prev(&self, progress: &Progress) -> Option<EntryId> {
        self.floor.filter(|floor| floor.index < progress.next)?;
        match &progress.backlog {
            Some(backlog) if progress.is_tail_in_doubt() => Some(backlog.last_sent),
            Some(_) => Some(EntryId::default()),
            None => self.is_next_stored(progress).then(EntryId::default),
        }
    }

    /// Where to resume for a follower that lacks our base, and has rejected an append with `hint`.
    /// `None` if the storage does not reach back that far.
    pub(super) fn resume_in_storage(&mut self, peer: usize, hint: EntryId) -> Option<Index> {
        let floor = self.floor?;
        let matched = self.role.progress(peer)?.matched;
        let index = hint.index.min(self.log.base().index.previous());
        let (index, term) = if index > matched { (index, hint.term) } else { (matched, ANY_TERM) };
        if index < floor.index || term < floor.term {
            return None;
        }
        self.backlog_mut(peer)?.hinted_term = term;
        Some(index.next())
    }

    /// The follower's backlog, which begins now if it has none.
    fn backlog_mut(&mut self, peer: usize) -> Option<&mut Backlog> {
        Some(self.role.progress_mut(peer)?.backlog.get_or_insert_with(Backlog::new))
    }

    /// Handles a reply that has raised `matched`. Before it, the oldest entry in flight was `oldest`.
    pub(super) fn on_backlog_ack(&mut self, peer: usize, oldest: Index) {
        let base = self.log.base().index;
        let Some(progress) = self.role.progress_mut(peer) else { return };
        if progress.matched >= base {
            progress.backlog = None;
        }
        let Some(backlog) = &mut progress.backlog else { return };
        backlog.on_ack(progress.next.since(progress.oldest_in_flight), progress.next.since(oldest));
    }

    /// Writes the follower's next append, if one is due and the storage has its entries at hand.
    pub(in crate::raft) fn encode_stored_append(
        &mut self,
        peer: usize,
        buffer: &mut [u8],
        storage: &mut impl Storage,
    ) -> Option<usize> {
        self.pending_chunks.remove(peer);
        let link = self.links.get(peer)?;
        let progress = self.role.progress(peer)?;
        let (_, may_send) = self.first_to_send(link, progress, self.last_sendable_index(peer));
        if !may_send || !self.is_next_stored(progress) {
            return None;
        }
        let room = |datagram| run_limit::<S>(link.knows_tag, datagram, buffer.len());
        let limit = room(link.sizes.datagram.min(progress.path.limit));
        // A snapshot's small chunks get past an entry that the path cannot carry.
        let is_blocked = progress.path.blocked_by().is_some();
        let most = if is_blocked { limit } else { room(link.sizes.datagram) };
        let term = progress.backlog.map_or(ANY_TERM, |backlog| backlog.hinted_term);
        let at = EntryId { term, index: progress.next.previous() };
        let (prev, run, last) = match storage.read_entries(at, self.log.base().index, limit) {
            StoredEntries::Found { prev, run, last } if run.len() <= most => (prev, run, last),
            StoredEntries::NotYet => {
                self.retry_chunks_later(peer);
                return None;
            }
            StoredEntries::Found { .. } | StoredEntries::Gone => {
                self.set_floor(storage.floor());
                self.start_snapshot_transfer(peer);
                return None;
            }
        };
        if prev.index < progress.matched {
            // A delayed rejection has understated the follower's log.
            self.backlog_mut(peer)?.hinted_term = ANY_TERM;
            self.pending_chunks.insert(peer);
            return None;
        }

        let Role::Leader(leader) = &self.role else { return None };
        let replicated_on_all = self.index_on_all_members(leader);
        let append =
            Append { term: self.hard.term, prev, commit: self.commit, replicated_on_all, run };
        let header = Header { number: link.number.saturating_add(1), route: self.route(link) };
        let write = |writer: &mut Writer<'_>| body::write_append(&append, writer);
        let written = wire::encode_with(&header, Kind::Append, &self.seal, buffer, write);
        let number = self.next_number(peer)?;
        let Some(length) = written else {
            self.retry_chunks_later(peer);
            return None;
        };
        self.on_stored_sent(peer, number, prev.index.next(), last, length)?;
        Some(length)
    }

    fn on_stored_sent(
        &mut self,
        peer: usize,
        number: u64,
        from: Index,
        last: EntryId,
        length: usize,
    ) -> Option<()> {
        let progress = self.role.progress_mut(peer)?;
        if from < progress.next {
            // The storage has skipped our entries of later terms than the hinted one.
            progress.rewind(from, Probe::Ready, progress.resent_after);
        }
        // The first append after a rejection goes alone, to get a reply of its own. A follower with
        // a full log would reject the heartbeat after it, as if the append had been lost.
        let is_alone = number == progress.resent_after.saturating_add(1);
        let is_probe = progress.probe == Probe::Ready && !is_alone;
        self.backlog_mut(peer)?.last_sent = last;
        self.on_append_sent(peer, number, Some(Sent { from, upto: last.index, length }));
        if length > usize::from(SAFE_DATAGRAM) {
            // Only a heartbeat reveals that a large probe was lost.
            self.on_large_sent(peer, number, length, is_probe);
        }
        self.pending_sends.insert(peer);
        Some(())
    }

    /// Goes on with a follower that needed a snapshot, and now holds our entries up to `matched`,
    /// which is below our base.
    pub(in crate::raft) fn continue_below_base(&mut self, peer: usize, matched: Index) {
        let is_stored = self.floor.is_some_and(|floor| floor.index <= matched);
        let (Some(progress), Some(link)) = (self.role.progress_mut(peer), self.links.get(peer))
        else {
            return;
        };
        if is_stored {
            progress.catch_up = CatchUp::Log;
            progress.rewind(progress.matched.next(), Probe::Ready, link.number);
            progress.timer.reset();
        } else if let CatchUp::Snapshot(chunks) = &progress.catch_up
            && chunks.name.last.index <= matched
        {
            // The storage has stopped reading entries since the transfer began.
            self.start_snapshot_transfer(peer);
        }
    }
}
