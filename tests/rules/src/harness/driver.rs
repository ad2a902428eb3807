//! One node with its storage, applied commands and reads, driven as an embedder would.

use coracle::internal::RaftInternals;
use coracle::{
    BadSnapshot, Checksum, Dropped, EntryId, HardState, Head, Index, Memory, NodeId, Output, Raft,
    ReadId, Reads, Receipt, Received, Summary, Ticks, Violation, Write,
};

use super::disk::Stored;
use super::run::configuration;
use super::{DATAGRAM, Disk, MEMBERS, Persisting, Random, SNAPSHOT_BYTES, Sent, Small, Snapshots};

/// The node under test.
pub type Node<M> = Raft<M, Random, Checksum, MEMBERS>;

/// A node and what it has done.
#[derive(Clone)]
pub struct Driver<M = Small> {
    /// The node.
    pub raft: Node<M>,
    /// Its storage.
    pub disk: Disk,
    /// How its writes complete.
    pub persisting: Persisting,
    /// Writes that were submitted and have not finished.
    pub writing: heapless::Vec<Writing, 3>,
    /// A submitted snapshot of its own, and its outcome.
    pub saving: Option<SavingLater>,
    /// The latest commands applied.
    pub applied: heapless::Deque<EntryId, 16>,
    /// How many commands were applied.
    pub applied_count: u64,
    /// A digest of all commands applied, in order.
    pub applied_digest: u64,
    /// The outcomes of reads.
    pub reads: heapless::Vec<Reads, 8>,
    /// The violation that stopped the node.
    pub violation: Option<Violation>,
    /// How many datagrams it has sent.
    pub sent_count: u64,
    /// Its storage's snapshots.
    pub snapshots: Snapshots,
    /// Whether it takes snapshots and compacts automatically.
    pub is_compacting: bool,
}

/// A pending write.
#[derive(Clone)]
pub struct Writing {
    /// The receipt to pass back on completion.
    pub receipt: Receipt,
    hard: Option<HardState>,
    /// The first entry that it writes.
    pub first: Index,
    run: heapless::Vec<u8, WRITE_BYTES>,
    /// The snapshot that replaces all entries.
    installed: Option<Stored>,
}

/// A local snapshot that is being saved.
#[derive(Clone)]
pub struct SavingLater {
    stored: Stored,
    summary: Summary,
    base: Index,
    bytes: heapless::Vec<u8, SNAPSHOT_BYTES>,
}

impl<M: Memory> Driver<M> {
    /// A node whose storage holds this.
    #[must_use]
    pub fn new(raft: Node<M>, disk: Disk) -> Self {
        Self {
            raft,
            disk,
            persisting: Persisting::AtOnce,
            writing: heapless::Vec::new(),
            saving: None,
            applied: heapless::Deque::new(),
            applied_count: 0,
            applied_digest: 0,
            reads: heapless::Vec::new(),
            violation: None,
            sent_count: 0,
            snapshots: Snapshots::default(),
            is_compacting: false,
        }
    }

    /// Delivers a datagram, and stages any snapshot piece.
    ///
    /// # Errors
    /// The node's own.
    pub fn receive(&mut self, datagram: &[u8]) -> Result<(), Dropped> {
        if let Received::Piece(piece) = self.raft.step(datagram)? {
            let is_kept = self.snapshots.stage(&piece);
            if self.raft.on_piece(&piece, is_kept) && !self.snapshots.has_head() {
                self.raft.refuse_head();
            }
        }
        Ok(())
    }

    /// Saves a snapshot of the applied state. Returns whether it fitted.
    pub fn save(&mut self) -> bool {
        let Some(last) = self.raft.applied_entry() else { return false };
        let raft = &self.raft;
        let state = [self.applied_count, self.applied_digest];
        let saved = self.snapshots.save(|mut sink| raft.write_snapshot_head(&mut sink), state);
        let Some(summary) = saved else {
            self.raft.snapshot_refused();
            return false;
        };
        let counting = self.raft.applied_configuration();
        let members = configuration(&counting.members);
        self.disk.keep(Stored { last, configuration: counting.index, members }, false);
        self.raft.snapshot_saved(last, summary);
        true
    }

    /// Starts saving a snapshot if the node may take one, and returns whether it did.
    /// [`finish_saving`](Self::finish_saving) completes it.
    pub fn save_later(&mut self) -> bool {
        let Some(last) = self.raft.applied_entry().filter(|_| self.raft.may_save_snapshot()) else {
            return false;
        };
        let (base, kept) = (self.raft.base_behind_snapshot(), self.snapshots.kept.clone());
        let raft = &self.raft;
        let state = [self.applied_count, self.applied_digest];
        let saved = self.snapshots.save(|mut sink| raft.write_snapshot_head(&mut sink), state);
        let summary = saved.expect("there is room for a snapshot");
        let bytes = core::mem::replace(&mut self.snapshots.kept, kept);
        let counting = self.raft.applied_configuration();
        let members = configuration(&counting.members);
        let stored = Stored { last, configuration: counting.index, members };
        assert!(self.saving.is_none(), "one snapshot is taken at a time");
        self.saving = Some(SavingLater { stored, summary, base, bytes });
        self.raft.snapshot_submitted(last, base);
        true
    }

    /// Completes the pending snapshot, and compacts the log.
    pub fn finish_saving(&mut self) {
        let saving = self.saving.take().expect("a snapshot is on its way");
        self.snapshots.kept = saving.bytes;
        let last = saving.stored.last;
        self.disk.keep(saving.stored, false);
        self.raft.snapshot_saved(last, saving.summary);
        self.raft.compact(saving.base);
    }

    /// Saves a snapshot, and compacts the log.
    pub fn compact(&mut self) {
        assert!(self.save(), "there is room for a snapshot");
        let applied = self.raft.applied();
        assert_eq!(self.raft.compact(applied), applied);
    }

    fn make_room(&mut self) {
        if !self.raft.needs_compaction() && !self.raft.wants_snapshot() {
            return;
        }
        if self.raft.may_save_snapshot() {
            let base = self.raft.base_behind_snapshot();
            if self.save() {
                self.raft.compact(base);
                return;
            }
        }
        self.raft.compact(self.raft.compactable());
    }

    /// Polls until idle, and returns what was sent.
    #[inline(never)]
    pub fn drive(&mut self) -> Sent {
        let mut sent = Sent::new();
        self.drive_into(&mut |to, bytes| sent.push(to, bytes));
        sent
    }

    /// Polls until idle, or until the storage refuses a write.
    #[inline(never)]
    pub fn drive_into(&mut self, send: &mut dyn FnMut(NodeId, &[u8])) {
        for _output in 0..MAX_OUTPUTS {
            if !self.poll_into(send) {
                if !self.is_compacting {
                    return;
                }
                self.make_room();
                if !self.poll_into(send) {
                    return;
                }
            }
        }
        panic!("poll has always something left");
    }

    /// Polls once, and returns whether there was an output.
    fn poll_into(&mut self, send: &mut dyn FnMut(NodeId, &[u8])) -> bool {
        match self.raft.poll() {
            None => return false,
            Some(Output::Transmit(transmit)) => {
                let to = transmit.to();
                let mut buffer = [0; DATAGRAM];
                let length = transmit.write(&mut buffer).expect("the buffer is large enough");
                if length > 0 {
                    self.sent_count += 1;
                    send(to, &buffer[..length]);
                }
            }
            Some(Output::Persist(persist)) => match self.persisting {
                Persisting::AtOnce => {
                    self.disk.write(&persist.write());
                    persist.done();
                }
                Persisting::Submitted => {
                    let (hard, first, run) = copy(&persist.write());
                    let receipt = persist.submit();
                    let writing = Writing { receipt, hard, first, run, installed: None };
                    let room = self.writing.push(writing);
                    assert!(room.is_ok(), "more writes under way than a test looks at");
                }
                Persisting::Never => return false,
            },
            Some(Output::Apply(apply)) => {
                let entry = apply.entry().expect("what is committed is there");
                if self.applied.is_full() {
                    self.applied.pop_front();
                }
                self.applied.push_back(entry.id).expect("room was made");
                self.applied_count += 1;
                self.applied_digest = digest(self.applied_digest, entry.data);
                apply.done();
            }
            Some(Output::Reads(reads)) => {
                self.reads.push(reads).expect("more reads end than a test looks at");
            }
            Some(Output::Install(install)) => {
                let staged = self.snapshots.read_staged(install.name());
                let epoch = install.epoch();
                match staged {
                    Some(Ok((head, state)))
                        if head.last == install.name().last && head.epoch == epoch =>
                    {
                        self.install(head, state);
                    }
                    Some(Ok(_) | Err(BadSnapshot)) | None => install.damaged(),
                }
            }
            Some(Output::Chunk(chunk)) => {
                let to = chunk.to();
                let mut buffer = [0; DATAGRAM];
                let kept = &self.snapshots.kept;
                let length = chunk.write(&mut buffer, |offset, into| {
                    let offset = usize::try_from(offset).expect("a small snapshot");
                    into.copy_from_slice(&kept[offset..offset + into.len()]);
                    true
                });
                let length = length.expect("the buffer is large enough");
                if length > 0 {
                    self.sent_count += 1;
                    send(to, &buffer[..length]);
                }
            }
            Some(Output::Failed(violation)) => self.violation = Some(violation),
        }
        true
    }

    /// Replaces the log and state with the staged snapshot, which becomes durable now or later.
    fn install(&mut self, head: Head<MEMBERS>, state: [u64; 2]) {
        let Some(Output::Install(install)) = self.raft.poll() else { panic!("it was offered") };
        let name = install.name();
        self.snapshots.install(name);
        [self.applied_count, self.applied_digest] = state;
        let members = configuration(&head.configuration.members);
        let configuration = head.configuration.index;
        let stored = Stored { last: name.last, configuration, members };
        match self.persisting {
            Persisting::AtOnce | Persisting::Never => {
                install.done(head);
                self.writing.clear();
                self.disk.keep(stored, true);
            }
            Persisting::Submitted => {
                let receipt = install.submit(head);
                let (first, run) = (name.last.index.next(), heapless::Vec::new());
                let writing = Writing { receipt, hard: None, first, run, installed: Some(stored) };
                let room = self.writing.push(writing);
                assert!(room.is_ok(), "more writes under way than a test looks at");
            }
        }
    }

    /// Ticks and polls repeatedly, and returns everything sent.
    #[inline(never)]
    pub fn pass(&mut self, ticks: Ticks) -> Sent {
        let mut sent = Sent::new();
        for _tick in 0..ticks.0 {
            self.raft.tick(Ticks(1));
            self.drive_into(&mut |to, bytes| sent.push(to, bytes));
        }
        sent
    }

    /// Lets time pass, ignoring what is sent.
    pub fn pass_unseen(&mut self, ticks: Ticks) {
        for _tick in 0..ticks.0 {
            self.raft.tick(Ticks(1));
            self.drive_into(&mut |_, _| ());
        }
    }

    /// Completes the submitted write at this position of `writing`.
    pub fn finish(&mut self, place: usize) {
        let writing = self.writing.remove(place);
        match writing.installed {
            Some(stored) => self.disk.keep(stored, true),
            None => self.disk.put(writing.hard, writing.first, &writing.run, &[]),
        }
        self.raft.durable(writing.receipt);
    }

    /// Whether the command of this entry is among the latest applied.
    #[must_use]
    pub fn has_applied(&self, entry: EntryId) -> bool {
        self.applied.iter().any(|applied| *applied == entry)
    }

    /// Whether a read was answered, if it has ended.
    #[must_use]
    pub fn read_end(&self, read: ReadId) -> Option<bool> {
        self.reads.iter().find(|reads| reads.upto >= read).map(|reads| reads.is_ready)
    }
}

fn copy(write: &Write<'_>) -> (Option<HardState>, Index, heapless::Vec<u8, WRITE_BYTES>) {
    let mut run = heapless::Vec::new();
    for part in write.runs {
        run.extend_from_slice(part).expect("a submitted write is small");
    }
    (write.hard, write.first, run)
}

/// The entries of a submitted write.
const WRITE_BYTES: usize = 128;

/// A bound on a node's outputs at one time.
const MAX_OUTPUTS: usize = 300;

/// A state after a command with this data.
fn digest(state: u64, data: &[u8]) -> u64 {
    data.iter().fold(state, |state, byte| {
        (state.rotate_left(7) ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    })
}
