//! Taking, sending and installing snapshots, which hold the protocol's head, the sessions and the
//! state machine's data.

use rand_core::Rng;

use super::{Node, NodeError, Platform, ResponseOf, Sessions, state};
use crate::configuration::MembersBuffer;
use crate::log::Memory;
use crate::machine::{BadSnapshot, Full, Sink, Source};
#[cfg(feature = "alloc")]
use crate::machine::{StateMachine, offload::Offload};
use crate::raft::{Install, Piece, SendChunk, Submitted};
use crate::seal::{CRC, Seal};
use crate::snapshot::{Head, Snapshot, SnapshotName};
use crate::storage::{Persisted, Place, SaveOutcome, Saving, Staging, Storage, Upcoming};
use crate::types::{EntryId, Index, Ticks};

type ErrorOf<P> = <<P as Platform>::Storage as Storage>::Error;

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Restores the sessions and state from the contents of the stored snapshot.
    ///
    /// # Errors
    /// [`BadSnapshot`] if the contents are not a snapshot of this state machine. The node must not
    /// be used then.
    pub fn restore<K: Source>(&mut self, contents: &mut K) -> Result<(), BadSnapshot> {
        let restored =
            take::<P, MEMBERS, SESSIONS>(contents, &mut self.sessions, &mut self.machine);
        self.on_restored();
        restored
    }

    /// Like [`restore`](Self::restore), but reads the stored snapshot of `length` bytes through the
    /// node's storage.
    ///
    /// # Errors
    /// [`NodeError::Storage`]: the storage failed. [`NodeError::Snapshot`]: this is not a snapshot
    /// of this state machine. The node must not be used.
    pub fn restore_kept(&mut self, length: u64) -> Result<(), NodeError<ErrorOf<P>>> {
        self.read_kept(length).map(drop)
    }

    /// Like `restore_kept`, but returns how many bytes were read.
    pub(crate) fn read_kept(&mut self, length: u64) -> Result<u64, NodeError<ErrorOf<P>>> {
        let name = SnapshotName { length, ..SnapshotName::default() };
        let storage = &mut self.storage;
        let mut reader =
            SnapshotReader { storage, place: Place::Kept, name, offset: 0, error: None };
        let sessions = &mut self.sessions;
        let machine = &mut self.machine;
        let restored = take::<P, MEMBERS, SESSIONS>(&mut reader, sessions, machine);
        let (failure, read) = (reader.error, reader.offset);
        self.on_restored();
        match (failure, restored) {
            (Some(error), _) => Err(NodeError::Storage(error)),
            (None, Err(BadSnapshot)) => Err(NodeError::Snapshot),
            (None, Ok(())) => Ok(read),
        }
    }

    /// Resumes the work that depends on the restored state.
    pub(super) fn on_restored(&mut self) {
        self.restart_clock();
        #[cfg(feature = "alloc")]
        if self.sessions.long.is_used() {
            self.long.has_work = true;
        }
    }

    /// Writes a snapshot of the members, sessions and state. Nodes that have applied the same
    /// entries write the same bytes.
    ///
    /// # Errors
    /// [`Full`] if the sink is full, or nothing has been applied yet.
    pub fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        #[cfg(feature = "alloc")]
        if self.is_state_away() {
            return Err(Full);
        }
        self.raft.write_snapshot_head(sink)?;
        state::write(&self.sessions, &self.machine, sink)
    }

    /// Compacts the log when due, taking a snapshot if one is needed.
    pub(super) fn make_room(&mut self) -> Result<(), ErrorOf<P>> {
        if self.storage.keeps_long_log() {
            return self.compact_long_log();
        }
        if self.raft.needs_compaction() || self.raft.wants_snapshot() {
            self.compact()?;
        }
        Ok(())
    }

    fn compact(&mut self) -> Result<(), ErrorOf<P>> {
        #[cfg(feature = "alloc")]
        self.raft.set_floor(None);
        let is_cheap = !self.storage.is_durable() && !self.raft.wants_snapshot();
        if is_cheap && self.raft.has_enough_to_drop() {
            self.raft.compact(self.raft.compactable());
            return Ok(());
        }
        if self.raft.may_save_snapshot() {
            return self.take_snapshot();
        }
        if !self.storage.is_durable() {
            self.raft.compact(self.raft.compactable());
        }
        Ok(())
    }

    pub(super) fn take_snapshot(&mut self) -> Result<(), ErrorOf<P>> {
        let base = self.raft.base_behind_snapshot();
        // A checkpoint can be due while the log would keep every entry, but a stored snapshot must
        // replace at least one.
        #[cfg(feature = "alloc")]
        let base = if self.machine.offload().runs_ahead() { base.max(Index(1)) } else { base };
        if let Some(Saving::Done(outcome)) = self.save(base)? {
            self.saved(outcome);
        }
        Ok(())
    }

    /// Takes a snapshot that replaces all applied entries, unless that must wait. Returns whether a
    /// snapshot is being saved.
    #[cfg(feature = "alloc")]
    pub(crate) fn compact_now(&mut self) -> bool {
        self.rehearsal.is_compaction_deferred = false;
        if !self.has_stopped && self.raft.can_save_snapshot() {
            match self.save(self.raft.applied()) {
                Ok(Some(Saving::Done(outcome))) => self.saved(outcome),
                Ok(Some(Saving::Submitted)) => {}
                Ok(None) => {
                    self.rehearsal.is_compaction_deferred = self.machine.offload().runs_ahead();
                }
                Err(error) => self.failure = Some(error),
            }
        }
        self.raft.submitted_snapshot().is_some() || self.rehearsal.is_compaction_deferred
    }

    /// Submits a snapshot of the applied state, if there is one and the storage is ready. The log
    /// will then start behind `base`. Kept out of line, because its buffers are large.
    #[inline(never)]
    fn save(&mut self, base: Index) -> Result<Option<Saving>, ErrorOf<P>> {
        let Some(applied) = self.raft.applied_entry() else { return Ok(None) };
        if !self.storage.is_ready_for(Upcoming::Save, self.turn()) {
            return Ok(None);
        }
        let Some(term) = self.raft.term_at(base) else { return Ok(None) };
        #[cfg(feature = "alloc")]
        if !self.prepare_snapshot() {
            return Ok(None);
        }
        let configuration = self.raft.applied_configuration();
        let mut space = MembersBuffer::<MEMBERS>::new();
        let Some(members) = space.write(&configuration.members) else { return Ok(None) };
        let snapshot = Snapshot {
            applied,
            base: EntryId { term, index: base },
            configuration: configuration.index,
            members,
        };
        let raft = &self.raft;
        let sessions = &self.sessions;
        let machine = &self.machine;
        let saving = self.storage.save_snapshot(&snapshot, &|mut sink| {
            raft.write_snapshot_head(&mut sink)?;
            state::write(sessions, machine, &mut sink)
        })?;
        self.raft.snapshot_submitted(applied, base);
        Ok(Some(saving))
    }

    /// Shortens the current delay after a refused snapshot, an election timeout, to at most
    /// `longest`.
    pub(crate) fn limit_snapshot_delay(&mut self, longest: Ticks) {
        self.raft.limit_snapshot_delay(longest);
    }

    /// Reports the outcome of a [submitted](Saving::Submitted) snapshot. If it was stored, the
    /// entries that it covers are dropped. Does nothing if no snapshot is being saved.
    pub fn saved(&mut self, outcome: SaveOutcome) {
        let Some(Submitted { applied, base }) = self.raft.submitted_snapshot() else { return };
        #[cfg(feature = "alloc")]
        self.machine
            .offload_mut()
            .on_snapshot(matches!(outcome, SaveOutcome::Kept(_)).then_some(applied.index));
        match outcome {
            #[cfg(feature = "alloc")]
            SaveOutcome::Kept(_) if self.rehearsal.is_saving_checkpoint => {
                self.raft.checkpoint_saved(base);
            }
            SaveOutcome::Kept(summary) => {
                self.raft.snapshot_saved(applied, summary);
                self.raft.compact(base);
            }
            SaveOutcome::NoRoom => {
                self.raft.snapshot_refused();
                if !self.storage.is_durable() {
                    self.raft.compact(self.raft.compactable());
                }
            }
        }
    }

    /// Handles the result of [`send`]. A read error stops the node, unless a new snapshot can help.
    pub(super) fn on_chunk_written(
        &mut self,
        written: Result<usize, NodeError<ErrorOf<P>>>,
    ) -> Result<usize, NodeError<ErrorOf<P>>> {
        let has_failed = matches!(written, Err(NodeError::Storage(_)));
        if has_failed && self.storage.can_replace_snapshot() {
            self.raft.snapshot_lost();
            return Ok(0);
        }
        self.has_stopped |= has_failed;
        written
    }

    /// Stages a piece of a leader's snapshot.
    pub(super) fn on_piece(&mut self, piece: &Piece<'_>) {
        let upcoming = Upcoming::Stage(&piece.name, piece.offset, piece.bytes);
        if !self.storage.can_stage() || !self.storage.is_ready_for(upcoming, self.turn()) {
            return self.raft.on_piece_dropped();
        }
        match self.storage.stage(piece.name, piece.offset, piece.bytes) {
            Ok(Staging::Kept) => {
                if self.raft.on_piece(piece, true) {
                    self.check_head(piece.name);
                }
            }
            Ok(Staging::NoRoom) => {
                let _has_no_head = self.raft.on_piece(piece, false);
            }
            Err(error) => self.failure = Some(error),
        }
    }

    /// Checks a snapshot's head as soon as it has arrived, to refuse an unusable snapshot early.
    fn check_head(&mut self, name: SnapshotName) {
        match read_head::<_, MEMBERS>(&mut SnapshotReader::staged(&mut self.storage, name)) {
            Ok(Ok(_)) => {}
            Ok(Err(BadSnapshot)) => self.raft.refuse_head(),
            Err(error) => self.failure = Some(error),
        }
    }
}

/// Reads a snapshot's head. The outer error is the storage's, the inner one the content's.
fn read_head<S: Storage, const N: usize>(
    reader: &mut SnapshotReader<'_, S>,
) -> Result<Result<Head<N>, BadSnapshot>, S::Error> {
    let head = Head::read(reader);
    reader.error.take().map_or(Ok(head), Err)
}

/// Writes a chunk of the stored snapshot and returns its length; zero if there is nothing left to
/// send.
#[inline(never)]
pub(super) fn send<M, R, S, K, const N: usize>(
    chunk: SendChunk<'_, M, R, S, N>,
    storage: &mut K,
    buffer: &mut [u8],
) -> Result<usize, NodeError<K::Error>>
where
    M: Memory,
    R: Rng,
    S: Seal,
    K: Storage,
{
    #[cfg(feature = "alloc")]
    if chunk.is_of_entries() {
        return chunk.write_entries(buffer, storage).map_err(NodeError::BufferTooSmall);
    }
    let mut failure = None;
    let written = chunk.write(buffer, |offset, into| {
        failure = storage.read_snapshot(Place::Kept, offset, into).err();
        failure.is_none()
    });
    match failure {
        Some(error) => Err(NodeError::Storage(error)),
        None => written.map_err(NodeError::BufferTooSmall),
    }
}

/// Verifies the staged snapshot, and replaces the sessions, state and log with it. Returns its last
/// entry, or `None` if it was damaged.
// Out of line, this would make `poll` keep every output on the stack.
#[cfg_attr(target_pointer_width = "64", inline(always))]
#[cfg_attr(not(target_pointer_width = "64"), inline(never))]
pub(super) fn install<P: Platform, const MEMBERS: usize, const SESSIONS: usize>(
    install: Install<'_, P::Memory, P::Random, P::Seal, MEMBERS>,
    storage: &mut P::Storage,
    sessions: &mut Sessions<ResponseOf<P>, SESSIONS>,
    machine: &mut P::Machine,
) -> Result<Option<EntryId>, NodeError<ErrorOf<P>>> {
    let name = install.name();
    let is_intact = is_intact(storage, name).map_err(NodeError::Storage)?;
    let mut reader = SnapshotReader::staged(storage, name);
    let head = read_head::<_, MEMBERS>(&mut reader).map_err(NodeError::Storage)?;
    let is_it = |head: &Head<MEMBERS>| head.last == name.last && head.epoch == install.epoch();
    let head = match head {
        Ok(head) if is_intact && is_it(&head) => head,
        Ok(_) | Err(BadSnapshot) => {
            install.damaged();
            return Ok(None);
        }
    };
    let restored = restore_staged::<P, SESSIONS>(&mut reader, sessions, machine);
    if let Some(error) = reader.error.take() {
        return Err(NodeError::Storage(error));
    }
    let Ok(is_deferred) = restored else { return Err(NodeError::Snapshot) };
    let configuration = head.configuration.index;
    let mut space = MembersBuffer::<MEMBERS>::new();
    let members = space.write(&head.configuration.members).ok_or(NodeError::Snapshot)?;
    let snapshot = Snapshot { applied: name.last, base: name.last, configuration, members };
    match storage.install(&snapshot, install.receipt()).map_err(NodeError::Storage)? {
        Persisted::Done => install.done(head),
        Persisted::Submitted => install.submit_with(head, is_deferred),
    }
    Ok(Some(name.last))
}

/// Reads the rest of the staged snapshot. Returns whether the storage restores the state machine
/// instead.
#[cfg_attr(not(feature = "alloc"), inline(always))]
fn restore_staged<P: Platform, const SESSIONS: usize>(
    reader: &mut SnapshotReader<'_, P::Storage>,
    sessions: &mut Sessions<ResponseOf<P>, SESSIONS>,
    machine: &mut P::Machine,
) -> Result<bool, BadSnapshot> {
    #[cfg(feature = "alloc")]
    {
        state::read_before_machine(reader, sessions, machine)?;
        if let Some(begun) = machine.offload_mut().begin_import(reader) {
            return begun.map(|()| false);
        }
        let bytes = reader.name.length.saturating_sub(reader.offset);
        if reader
            .storage
            .defer_restore(reader.offset, &mut || machine.offload_mut().begin_restore(bytes))
        {
            return Ok(true);
        }
        machine.restore(reader)?;
    }
    #[cfg(not(feature = "alloc"))]
    state::read(reader, sessions, machine)?;
    if reader.offset == reader.name.length { Ok(false) } else { Err(BadSnapshot) }
}

/// Whether the staged bytes match the checksum in their name.
fn is_intact<S: Storage>(storage: &mut S, name: SnapshotName) -> Result<bool, S::Error> {
    if let Some(checksum) = storage.staged_checksum() {
        return Ok(checksum == name.checksum);
    }
    let mut digest = CRC.digest();
    let mut offset = 0;
    let mut buffer = [0; READ_BYTES];
    while offset < name.length {
        let left = usize::try_from(name.length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let Some(into) = buffer.get_mut(..left.min(READ_BYTES)) else { return Ok(false) };
        storage.read_snapshot(Place::Staged, offset, into)?;
        digest.update(into);
        offset = offset.saturating_add(u64::try_from(into.len()).unwrap_or(u64::MAX));
    }
    Ok(digest.finalize() == name.checksum)
}

/// Restores from a whole snapshot, including its head.
fn take<P: Platform, const MEMBERS: usize, const SESSIONS: usize>(
    contents: &mut impl Source,
    sessions: &mut Sessions<ResponseOf<P>, SESSIONS>,
    machine: &mut P::Machine,
) -> Result<(), BadSnapshot> {
    Head::<MEMBERS>::read(contents)?;
    state::read(contents, sessions, machine)
}

/// The buffer size for computing a checksum.
const READ_BYTES: usize = 256;

/// Reads a snapshot sequentially.
struct SnapshotReader<'s, S: Storage> {
    storage: &'s mut S,
    place: Place,
    name: SnapshotName,
    offset: u64,
    error: Option<S::Error>,
}

impl<'s, S: Storage> SnapshotReader<'s, S> {
    fn staged(storage: &'s mut S, name: SnapshotName) -> Self {
        Self { storage, place: Place::Staged, name, offset: 0, error: None }
    }
}

impl<S: Storage> Source for SnapshotReader<'_, S> {
    fn read(&mut self, into: &mut [u8]) -> Result<(), BadSnapshot> {
        let length = u64::try_from(into.len()).map_err(|_| BadSnapshot)?;
        let end = self.offset.checked_add(length).ok_or(BadSnapshot)?;
        if end > self.name.length {
            return Err(BadSnapshot);
        }
        match self.storage.read_snapshot(self.place, self.offset, into) {
            Ok(()) => {
                self.offset = end;
                Ok(())
            }
            Err(error) => {
                self.error = Some(error);
                Err(BadSnapshot)
            }
        }
    }

    fn left(&self) -> Option<u64> {
        Some(self.name.length.saturating_sub(self.offset))
    }
}
