//! Writes the blocks of an incoming snapshot to its file, on a thread of its own.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{SendError, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::ahead::read_block;
use crate::error::DiskError;
use crate::files::{File, Files, remove};
use crate::names::STAGED;
use crate::snapshot::CONTENTS_AT;
use crate::stepper::Mode;
use crate::sums::{BLOCK_BYTES, Sums};

pub(crate) type Block = Arc<Vec<u8>>;

/// The blocks of a snapshot, each in memory or in the file.
pub(crate) struct Spool<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

struct State<T> {
    /// Present once its space is allocated.
    file: Option<Arc<T>>,
    /// The blocks that are not written yet, and the first few, by number.
    blocks: BTreeMap<u64, Block>,
    pushed: u64,
    written: u64,
    /// Why writing has stopped.
    error: Option<DiskError>,
    /// Whether a sync has failed, so that written blocks may be lost.
    is_lost: bool,
    /// Whether a block was read since [`Spool::take_progress`].
    was_read: bool,
    /// Whether the thread is to exit.
    is_stopped: bool,
}

impl<T: File> Spool<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut State<T>)) {
        change(&mut self.state());
        self.changed.notify_all();
    }

    fn wait_until(
        &self,
        timeout: Duration,
        condition: fn(&State<T>) -> bool,
    ) -> MutexGuard<'_, State<T>> {
        let waited = self.changed.wait_timeout_while(self.state(), timeout, |it| !condition(it));
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    /// Queues the next block.
    pub(crate) fn push(&self, block: Block) {
        self.change(|state| {
            state.blocks.insert(state.pushed, block);
            state.pushed += 1;
        });
    }

    /// A block that was pushed. One from the file is verified.
    pub(crate) fn block(&self, number: u64, sums: &Sums) -> io::Result<Block> {
        let mut state = self.state();
        state.was_read = true;
        if let Some(block) = state.blocks.get(&number) {
            return Ok(Arc::clone(block));
        }
        let file = state.file.clone().ok_or(io::ErrorKind::NotFound)?;
        drop(state);
        read_block(&*file, sums, number).map(Arc::new)
    }

    /// Whether a block was read since the last call.
    pub(crate) fn take_progress(&self) -> bool {
        std::mem::take(&mut self.state().was_read)
    }

    /// Creates the file if needed, and writes the queued blocks. One thread at a time may call this.
    fn drain<F: Files<File = T>>(&self, files: &F, length: u64) -> Result<Arc<T>, DiskError> {
        let fail = |doing, error| DiskError::io(files.path(STAGED), doing, error);
        let known = self.state().file.clone();
        let file = known.map_or_else(|| create(files, length).map(Arc::new), Ok)?;
        self.change(|state| state.file = Some(Arc::clone(&file)));
        while let Some((number, block)) = self.next_block() {
            let written = file.write_at(CONTENTS_AT + number * BLOCK_BYTES, &block);
            written.map_err(|error| fail("written", error))?;
            // Syncs of other files would queue behind all of it otherwise.
            if (number + 1) % UNSYNCED_BLOCKS == 0
                && let Err(error) = file.sync()
            {
                self.state().is_lost = true;
                return Err(fail("synced", error));
            }
            self.change(|state| {
                state.written += 1;
                if number >= RESIDENT_BLOCKS {
                    state.blocks.remove(&number);
                }
            });
        }
        Ok(file)
    }

    fn next_block(&self) -> Option<(u64, Block)> {
        let state = self.state();
        let block = state.blocks.get(&state.written).filter(|_| !state.is_stopped)?;
        Some((state.written, Arc::clone(block)))
    }

    /// Writes what is queued, unless that has failed before. Returns whether it has succeeded.
    fn try_drain<F: Files<File = T>>(&self, files: &F, length: u64) -> bool {
        if self.state().error.is_some() {
            return false;
        }
        self.drain(files, length).map_err(|error| self.change(|it| it.error = Some(error))).is_ok()
    }
}

/// The file of an incoming snapshot, and the thread that writes it. Dropping this waits for the thread.
pub(crate) struct StagingFile<F: Files> {
    files: F,
    length: u64,
    pub(crate) spool: Arc<Spool<F::File>>,
    /// Without a thread, [`outcome`](Self::outcome) writes.
    thread: Option<JoinHandle<()>>,
}

impl<F: Files> StagingFile<F> {
    /// Starts allocating a file for contents of this length, once the previous file is removed.
    pub(crate) fn create(files: &F, length: u64, before: Option<Removal>, mode: Mode) -> Self {
        let state = Mutex::new(State {
            file: None,
            blocks: BTreeMap::new(),
            pushed: 0,
            written: 0,
            error: None,
            is_lost: false,
            was_read: false,
            is_stopped: false,
        });
        let spool = Arc::new(Spool { state, changed: Condvar::new() });
        let (thread_files, shared) = (files.clone(), Arc::clone(&spool));
        let work = move || {
            drop(before);
            let has_work = |it: &State<_>| it.is_stopped || it.written < it.pushed;
            while shared.try_drain(&thread_files, length)
                && !shared.wait_until(FOREVER, has_work).is_stopped
            {}
        };
        let thread = thread::Builder::new().name("staging".to_owned());
        let thread = (mode == Mode::Threaded).then(|| thread.spawn(work).ok()).flatten();
        Self { files: files.clone(), length, spool, thread }
    }

    /// Whether the queue can take another piece.
    pub(crate) fn has_room(&self) -> bool {
        let state = self.spool.state();
        state.pushed - state.written < MAX_QUEUED_BLOCKS || state.error.is_some()
    }

    /// Waits at most for `timeout` until the file exists.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub(crate) fn outcome(&self, timeout: Duration) -> Result<(), DiskError> {
        if self.thread.is_none() {
            self.spool.try_drain(&self.files, self.length);
        }
        let is_ready = |it: &State<_>| it.file.is_some() || it.error.is_some();
        self.spool.wait_until(timeout, is_ready).error.clone().map_or(Ok(()), Err)
    }

    fn join(&mut self) {
        if let Some(thread) = self.thread.take() {
            self.spool.change(|state| state.is_stopped = true);
            // After a panic, the caller writes the remaining blocks or deletes the file.
            let _ended = thread.join();
            self.spool.state().is_stopped = false;
        }
    }

    /// Writes the remaining blocks on this thread, and returns the file.
    ///
    /// # Errors
    /// If the file cannot be written, and whether a retry may succeed once there is space.
    pub(crate) fn finish(&mut self) -> Result<Arc<F::File>, (DiskError, bool)> {
        self.join();
        let failure = self.spool.state().error.take();
        let can_retry = |error: &DiskError| error.is_full() && !self.spool.state().is_lost;
        let finished = match failure {
            Some(error) if !can_retry(&error) => Err(error),
            Some(_) | None => self.spool.drain(&self.files, self.length),
        };
        finished.map_err(|error| (error.clone(), can_retry(&error)))
    }
}

impl<F: Files> Drop for StagingFile<F> {
    fn drop(&mut self) {
        self.join();
    }
}

/// Deletes an abandoned snapshot's file on another thread. Dropping this waits for it.
pub(crate) struct Removal(Option<JoinHandle<()>>);

impl Removal {
    /// Starts deleting it. `fail` is called if that fails.
    pub(crate) fn begin<F: Files>(
        file: StagingFile<F>,
        mode: Mode,
        fail: impl FnOnce(DiskError) + Send + 'static,
    ) -> Self {
        let work = move || {
            let files = file.files.clone();
            drop(file);
            remove(&files, STAGED).unwrap_or_else(fail);
        };
        if mode == Mode::Stepped {
            work();
            return Self(None);
        }
        let (sender, receiver) = channel::<Box<dyn FnOnce() + Send>>();
        let thread = thread::Builder::new().name("staging".to_owned());
        let thread = thread.spawn(move || receiver.into_iter().for_each(|work| work()));
        // Without a thread, do it synchronously.
        if let Err(SendError(work)) = sender.send(Box::new(work)) {
            work();
        }
        Self(thread.ok())
    }
}

impl Drop for Removal {
    fn drop(&mut self) {
        // After a panic, the next snapshot or the next start cleans up the file.
        let _ended = self.0.take().map(JoinHandle::join);
    }
}

/// Creates the file with space for its header and contents, and removes it again if the disk is full.
fn create<F: Files>(files: &F, length: u64) -> Result<F::File, DiskError> {
    let fail = |doing| move |error| DiskError::io(files.path(STAGED), doing, error);
    let created = files.create(STAGED).map_err(fail("made")).and_then(|file| {
        file.allocate(CONTENTS_AT.saturating_add(length)).map_err(fail("written"))?;
        Ok(file)
    });
    if created.as_ref().is_err_and(DiskError::is_full) {
        remove(files, STAGED)?;
    }
    created
}

/// A timeout that overflows no system's clock.
pub(crate) const FOREVER: Duration = Duration::from_secs(1 << 30);
/// At most 8 MiB wait for the disk.
const MAX_QUEUED_BLOCKS: u64 = 128;
const UNSYNCED_BLOCKS: u64 = 32;
/// These stay in memory, because the node itself reads the members and sessions from them.
const RESIDENT_BLOCKS: u64 = 64;
