//! openraft's log: entries in memory, and optionally in an append-only file too.
//!
//! A thread encodes all queued records, writes them at once, calls `fdatasync`, and then calls
//! their callbacks. The leader replicates meanwhile. As with coracle, the file is filled with
//! zeros first, so that a sync does not wait for the file system's journal. Here that happens
//! before the turn, and only for the start of the file: a turn that writes more has long writes.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{iter, thread};

use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use serde::Serialize;

use super::frames;
use super::types::{Entry, LogId, Types, Vote};

/// The log of one member. Its clones are its readers.
#[derive(Clone)]
pub struct Log {
    memory: Arc<Mutex<Memory>>,
    disk: Option<Sender<(Record, IOFlushed<Types>)>>,
}

#[derive(Default)]
struct Memory {
    vote: Option<Vote>,
    purged: Option<LogId>,
    /// Consecutive, from the entry after `purged`.
    entries: VecDeque<Entry>,
}

#[derive(Serialize)]
enum Record {
    Entries(Vec<Entry>),
    Vote(Vote),
    TruncateAfter(Option<LogId>),
}

impl Log {
    pub fn new(file: Option<&Path>) -> io::Result<Self> {
        let disk = file.map(create).transpose()?.map(|file| {
            let (sender, queue) = channel();
            thread::spawn(move || write(file, &queue));
            sender
        });
        Ok(Self { memory: Arc::default(), disk })
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a record if there is a file, and calls the callback once it is durable.
    fn store(&self, record: impl FnOnce() -> Record, callback: IOFlushed<Types>) -> io::Result<()> {
        let Some(disk) = &self.disk else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        disk.send((record(), callback)).map_err(|_| io::Error::other("the writer has ended"))
    }
}

impl Memory {
    /// The number of entries before this index.
    fn before(&self, index: u64) -> usize {
        let first = self.purged.map_or(0, |id| id.index + 1);
        usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX).min(self.entries.len())
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let memory = self.memory();
        let start = match range.start_bound() {
            Bound::Included(index) => memory.before(*index),
            Bound::Excluded(index) => memory.before(index + 1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => memory.before(index + 1),
            Bound::Excluded(index) => memory.before(*index),
            Bound::Unbounded => memory.entries.len(),
        };
        Ok(memory.entries.range(start..end.max(start)).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.memory().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let memory = self.memory();
        let last_log_id = memory.entries.back().map(|entry| entry.log_id).or(memory.purged);
        Ok(LogState { last_purged_log_id: memory.purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (signal, synced) = Types::oneshot();
        self.store(|| Record::Vote(*vote), IOFlushed::signal(signal))?;
        synced.await.map_err(io::Error::other)??;
        self.memory().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let start = {
            let mut memory = self.memory();
            let start = memory.entries.len();
            memory.entries.extend(entries);
            start
        };
        let added = || Record::Entries(self.memory().entries.range(start..).cloned().collect());
        self.store(added, callback)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let mut memory = self.memory();
        let kept = last.map_or(0, |id| memory.before(id.index + 1));
        memory.entries.truncate(kept);
        self.store(|| Record::TruncateAfter(last), IOFlushed::noop())
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        let mut memory = self.memory();
        let count = memory.before(last.index + 1);
        memory.entries.drain(..count);
        memory.purged = Some(last);
        Ok(())
    }
}

fn create(path: &Path) -> io::Result<File> {
    let mut file = File::create_new(path)?;
    for _ in 0..ZEROED_BYTES / PAGE_BYTES {
        file.write_all(&[0; PAGE_BYTES])?;
    }
    file.sync_all()?;
    file.rewind()?;
    Ok(file)
}

/// Stores the queued records in groups, until the log is dropped or the file fails.
fn write(mut file: File, queue: &Receiver<(Record, IOFlushed<Types>)>) {
    let (mut bytes, mut callbacks) = (Vec::new(), Vec::new());
    for first in queue {
        let group = || {
            for (record, callback) in iter::once(first).chain(queue.try_iter()) {
                callbacks.push(callback);
                frames::encode(&record, &mut bytes)?;
                if bytes.len() >= GROUP_BYTES {
                    break;
                }
            }
            file.write_all(&bytes)?;
            file.sync_data()
        };
        let result = group();
        for callback in callbacks.drain(..) {
            callback.io_completed(result.as_ref().copied().map_err(|error| error.kind().into()));
        }
        if result.is_err() {
            return;
        }
        bytes.clear();
    }
}

const ZEROED_BYTES: usize = 64 << 20;
const PAGE_BYTES: usize = 4096;
/// A group ends here, so that a steady stream of records cannot delay its sync for ever.
const GROUP_BYTES: usize = 32 << 20;
