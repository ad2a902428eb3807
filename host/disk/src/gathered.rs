//! An incoming snapshot from a leader. Its pieces are buffered in memory, so that the node's thread
//! never waits for the disk, while another thread allocates its file.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SendError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::error::DiskError;
use crate::files::{File, Files, remove};
use crate::names::STAGED;
use crate::snapshot::CONTENTS_AT;
use crate::stepper::Mode;
use crate::sums::Sums;

/// The bytes of a snapshot received so far.
pub(crate) struct Gathered {
    length: u64,
    /// Keyed by block number.
    blocks: BTreeMap<u64, Vec<u8>>,
}

impl Gathered {
    /// Creates an empty buffer for a snapshot of this length.
    pub(crate) const fn new(length: u64) -> Self {
        Self { length, blocks: BTreeMap::new() }
    }

    /// Stores a piece.
    pub(crate) fn put(&mut self, offset: u64, bytes: &[u8]) {
        let (mut offset, mut rest) = (offset, bytes);
        while !rest.is_empty() {
            let (number, start) = place(offset);
            let block = self.blocks.entry(number).or_insert_with(|| vec![0; BLOCK_BYTES]);
            let to = block.get_mut(start..).unwrap_or_default();
            let count = to.len().min(rest.len());
            let (now, later) = rest.split_at_checked(count).unwrap_or_default();
            to[..count].copy_from_slice(now);
            offset = offset.saturating_add(count as u64);
            rest = later;
        }
    }

    /// Fills `into`. Bytes not yet received read as zeros.
    ///
    /// # Errors
    /// If the range passes the end.
    pub(crate) fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        if offset.checked_add(into.len() as u64).is_none_or(|end| end > self.length) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let (mut offset, mut rest) = (offset, into);
        while !rest.is_empty() {
            let (number, start) = place(offset);
            let count = rest.len().min(BLOCK_BYTES - start);
            let (now, later) = rest.split_at_mut_checked(count).unwrap_or_default();
            match self.blocks.get(&number).and_then(|block| block.get(start..start + count)) {
                Some(bytes) => now.copy_from_slice(bytes),
                None => now.fill(0),
            }
            offset += count as u64;
            rest = later;
        }
        Ok(())
    }

    /// The checksums of what [`read`](Self::read) returns.
    pub(crate) fn sums(&self) -> Sums {
        let (mut sums, zeros) = (Sums::default(), vec![0; BLOCK_BYTES]);
        while sums.length() < self.length {
            let block = self.blocks.get(&place(sums.length()).0).unwrap_or(&zeros);
            let left = usize::try_from(self.length - sums.length()).unwrap_or(usize::MAX);
            sums.add(block.get(..left).unwrap_or(block));
        }
        sums
    }

    /// Writes the received bytes after the file's header.
    ///
    /// # Errors
    /// If a write fails.
    pub(crate) fn write_to(&self, file: &impl File) -> io::Result<()> {
        self.blocks.iter().try_for_each(|(number, block)| {
            let start = number * BLOCK_BYTES as u64;
            let left = usize::try_from(self.length.saturating_sub(start)).unwrap_or(usize::MAX);
            let bytes = block.get(..left.min(BLOCK_BYTES)).unwrap_or_default();
            file.write_at(CONTENTS_AT + start, bytes)
        })
    }
}

/// The block number of an offset, and its position in that block.
fn place(offset: u64) -> (u64, usize) {
    let start = usize::try_from(offset % BLOCK_BYTES as u64).unwrap_or_default();
    (offset / BLOCK_BYTES as u64, start)
}

/// A file for an incoming snapshot, which another thread allocates by filling it with zeros.
pub(crate) struct StagingFile<F: Files> {
    files: F,
    length: u64,
    /// The thread until it is joined, and a channel that closes when it finishes.
    thread: Option<(JoinHandle<Made<F>>, Receiver<()>)>,
    /// `None` until the thread is joined.
    made: Option<Made<F>>,
}

type Made<F> = Result<<F as Files>::File, DiskError>;

impl<F: Files> StagingFile<F> {
    /// Starts allocating a file for contents of this length, once the previous file is removed.
    pub(crate) fn take(files: &F, length: u64, before: Option<Removal>, mode: Mode) -> Self {
        if mode == Mode::Stepped {
            return Self {
                files: files.clone(),
                length,
                thread: None,
                made: Some(make(files, length)),
            };
        }
        let there = files.clone();
        let (open, done) = channel();
        let thread = thread::Builder::new().name("staging".to_owned()).spawn(move || {
            let _open: Sender<()> = open;
            drop(before);
            make(&there, length)
        });
        let (thread, made) = match thread {
            Ok(thread) => (Some((thread, done)), None),
            // Without a thread, allocate synchronously.
            Err(_) => (None, Some(make(files, length))),
        };
        Self { files: files.clone(), length, thread, made }
    }

    /// The result, or `None` if the thread is still running after `timeout`.
    pub(crate) fn made_within(&mut self, timeout: Duration) -> Option<&Made<F>> {
        let is_running = |(_, done): &(_, Receiver<()>)| {
            done.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout)
        };
        if !self.thread.as_ref().is_some_and(is_running) {
            self.wait();
        }
        self.made.as_ref()
    }

    /// Waits for the thread.
    pub(crate) fn wait(&mut self) {
        if let Some((thread, _)) = self.thread.take() {
            self.made = Some(thread.join().unwrap_or_else(|_| {
                let panicked = io::Error::other("the staging thread panicked");
                Err(DiskError::io(self.files.path(STAGED), "made", panicked))
            }));
        }
    }

    /// Waits for the thread, and deletes the file.
    fn remove(mut self) -> Result<(), DiskError> {
        self.wait();
        remove(&self.files, STAGED)
    }

    /// Waits for the thread, and writes the snapshot to the file.
    ///
    /// # Errors
    /// If the disk [is full](DiskError::is_full), a retry may succeed.
    pub(crate) fn fill(&mut self, gathered: &Gathered) -> Made<F> {
        self.wait();
        let file = self.made.take().unwrap_or_else(|| make(&self.files, self.length))?;
        let written = gathered.write_to(&file);
        written.map_err(|error| DiskError::io(self.files.path(STAGED), "written", error))?;
        Ok(file)
    }
}

/// Frees an abandoned snapshot's file and memory on another thread. Dropping this waits for it.
pub(crate) struct Removal(Option<JoinHandle<()>>);

impl Removal {
    /// Starts freeing them. `fail` is called if the file cannot be deleted.
    pub(crate) fn begin<F: Files>(
        gathered: Gathered,
        room: StagingFile<F>,
        mode: Mode,
        fail: impl FnOnce(DiskError) + Send + 'static,
    ) -> Self {
        let work = move || {
            drop(gathered);
            room.remove().unwrap_or_else(fail);
        };
        if mode == Mode::Stepped {
            work();
            return Self(None);
        }
        let (hand_over, handed) = channel::<Box<dyn FnOnce() + Send>>();
        let thread = thread::Builder::new().name("staging".to_owned());
        let thread = thread.spawn(move || handed.into_iter().for_each(|work| work()));
        // Without a thread, do it synchronously.
        if let Err(SendError(work)) = hand_over.send(Box::new(work)) {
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

/// Allocates the file, and removes it again if the disk is full.
fn make<F: Files>(files: &F, length: u64) -> Made<F> {
    let made = fill_with_zeros(files, length);
    if made.as_ref().is_err_and(DiskError::is_full) {
        remove(files, STAGED)?;
    }
    made
}

fn fill_with_zeros<F: Files>(files: &F, length: u64) -> Made<F> {
    let fail = |doing| move |error| DiskError::io(files.path(STAGED), doing, error);
    let file = files.create(STAGED).map_err(fail("made"))?;
    // Reserve space for the header too, which is written last.
    let mut left = CONTENTS_AT.saturating_add(length);
    let zeros = vec![0; ZEROS_BYTES];
    let mut offset = 0;
    while left > 0 {
        let part = usize::try_from(left).unwrap_or(usize::MAX).min(ZEROS_BYTES);
        let written = file.write_at(offset, zeros.get(..part).unwrap_or_default());
        written.map_err(fail("written"))?;
        offset += part as u64;
        left -= part as u64;
    }
    Ok(file)
}

const BLOCK_BYTES: usize = 1 << 20;
const ZEROS_BYTES: usize = 1 << 16;
