//! The writer thread's jobs and results.

use std::collections::VecDeque;
use std::sync::Arc;

use coracle::Index;
use coracle::internal::Restorer;

use crate::error::DiskError;
use crate::files::Files;
use crate::format::RECORD_OVERHEAD;
use crate::medium::{Batch, Medium};
use crate::snapshot::{Blocks, SnapshotMeta};
use crate::spool::StagingFile;
use crate::staged::{Staged, StagedSource};
use crate::sums::Sums;

/// The shared queue. Both threads lock it only briefly.
pub(super) struct Queue<F: Files, T> {
    pub(super) jobs: VecDeque<Job<F, T>>,
    pub(super) news: News<F, T>,
    pub(super) failure: Option<DiskError>,
    /// The bytes of commands that are guaranteed to fit after everything submitted.
    pub(super) room: u64,
    /// What `room` would be if a leader's snapshot replaced the log now.
    pub(super) room_after_install: u64,
    pub(super) is_out_of_space: bool,
    /// Whether the current segment belongs to a long log.
    pub(super) is_long: bool,
    /// The index that every member must hold for a covered segment to go.
    pub(super) released_at: Option<Index>,
    pub(super) is_writing: bool,
    /// Whether the node's own snapshot is being saved. Other snapshots wait until it is in place.
    pub(super) is_saving: bool,
    pub(super) is_closed: bool,
    /// Whether the writer thread is waiting for a job. A busy thread needs no wakeup.
    pub(super) is_sleeping: bool,
    /// Whether the node's thread is waiting for all jobs to finish.
    pub(super) is_awaited: bool,
    /// Whether there is news that the node has not been woken for.
    pub(super) needs_wake: bool,
}

/// An operation on the medium.
pub(super) enum Job<F: Files, T> {
    /// Writes a batch with this receipt.
    Write(Batch, T),
    /// Starts saving the node's own snapshot.
    Save(SnapshotMeta, Blocks),
    /// Makes that snapshot current, once its file is written.
    Finish,
    /// Deletes a few of the segments that it covers, so that writes never wait for all of them.
    Sweep,
    /// Finishes the file of a leader's snapshot, restores from it if asked to, and makes it current.
    Install(Box<Complete<F>>, T),
    /// Closes a replaced file, since freeing its space may be slow.
    Close(Arc<F::File>),
}

/// A leader's snapshot that was received completely.
pub(crate) struct Complete<F: Files> {
    pub(crate) staged: Staged<F::File>,
    pub(crate) file: StagingFile<F>,
    pub(crate) meta: SnapshotMeta,
    /// Restores the state machine, whose data begins at this offset.
    pub(crate) restorer: Option<(u64, Restorer)>,
}

impl<F: Files> Complete<F> {
    /// Runs the restorer, if there is one. The file's path is for errors.
    pub(super) fn restore(&mut self, path: String) -> Result<(), DiskError> {
        let Some((offset, restorer)) = self.restorer.take() else { return Ok(()) };
        let length = self.staged.name.length;
        let mut source = StagedSource { staged: &mut self.staged, offset, error: None };
        let is_restored = restorer(&mut source).is_ok() && source.offset == length;
        match source.error {
            Some(error) => Err(DiskError::io(path, "read", error)),
            None if is_restored => Ok(()),
            None => {
                let what = "a leader's snapshot cannot be restored here".to_owned();
                Err(DiskError::Foreign { file: path, what })
            }
        }
    }
}

/// Completed work that has not been reported yet.
pub(crate) struct News<F: Files, T> {
    /// The last receipt.
    pub(crate) durable: Option<T>,
    /// The node's own snapshot, or `Some(None)` if there was no space.
    pub(crate) saved: Option<Option<(F::File, Sums)>>,
    /// The file and checksums of an installed snapshot.
    pub(crate) installed: Option<(Arc<F::File>, Sums)>,
}

impl<F: Files, T> Queue<F, T> {
    /// Removes the next job, if it is ready.
    pub(super) fn take_job(&mut self) -> Option<Job<F, T>> {
        if self.has_ready_job() { self.jobs.pop_front() } else { None }
    }

    pub(super) fn has_ready_job(&self) -> bool {
        match self.jobs.front() {
            None => false,
            Some(Job::Write(..) | Job::Finish | Job::Sweep | Job::Close(_)) => true,
            Some(Job::Save(..) | Job::Install(..)) => !self.is_saving,
        }
    }

    /// Whether all submitted jobs are done.
    pub(super) fn is_done(&self) -> bool {
        self.jobs.is_empty() && !self.is_writing && !self.is_saving
    }

    pub(super) fn should_exit(&self) -> bool {
        self.is_closed && self.is_done()
    }

    /// Whether there is nothing to do until something changes.
    pub(super) fn is_idle(&self) -> bool {
        !self.has_ready_job() && !self.should_exit()
    }

    /// Records the outcome of the job that was being written.
    pub(super) fn finish_job(
        &mut self,
        done: Result<(), DiskError>,
        news: News<F, T>,
        medium: &Medium<F>,
    ) {
        self.is_writing = false;
        self.failure = self.failure.take().or(done.err());
        self.needs_wake |= news.is_any() || self.failure.is_some();
        self.news.add(news);
        self.measure(medium);
    }

    /// Recomputes `room` from the medium's space, less the queued writes.
    pub(super) fn measure(&mut self, medium: &Medium<F>) {
        self.room_after_install = medium.room_after_install();
        self.is_out_of_space = medium.is_out_of_space();
        self.is_long = medium.is_long();
        self.released_at = medium.released_at();
        let install = self.jobs.iter().position(|job| matches!(job, Job::Install(..)));
        let initial = match install {
            None => medium.room(),
            Some(0) => self.room_after_install,
            Some(_) => 0,
        };
        let later_jobs = self.jobs.iter().skip(install.map_or(0, |position| position + 1));
        let taken = later_jobs.map(|job| match job {
            Job::Write(batch, _) => space_needed(batch),
            Job::Save(..) | Job::Finish | Job::Sweep | Job::Install(..) | Job::Close(_) => 0,
        });
        self.room = initial.saturating_sub(taken.sum());
    }
}

impl<F: Files, T> News<F, T> {
    pub(super) const fn none() -> Self {
        Self { durable: None, saved: None, installed: None }
    }

    pub(super) const fn is_any(&self) -> bool {
        self.durable.is_some() || self.saved.is_some() || self.installed.is_some()
    }

    pub(super) fn add(&mut self, more: Self) {
        let Self { durable, saved, installed } = more;
        self.durable = durable.or(self.durable.take());
        self.saved = saved.or(self.saved.take());
        self.installed = installed.or(self.installed.take());
    }
}

/// An upper bound on the log space that a batch needs.
pub(super) fn space_needed(batch: &Batch) -> u64 {
    let bytes: usize = batch.runs.iter().map(|(_, run)| run.len()).sum();
    bytes as u64 + RECORD_OVERHEAD * (batch.runs.len() as u64).max(1)
}
