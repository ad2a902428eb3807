//! What the writing thread is to do, and what it has done.

use std::collections::VecDeque;
use std::sync::Arc;

use coracle::Summary;

use crate::error::DiskError;
use crate::files::Files;
use crate::format::RECORD_OVERHEAD;
use crate::gathered::{Gathered, StagingFile};
use crate::medium::{Batch, Medium};
use crate::snapshot::{Blocks, SnapshotMeta};
use crate::sums::Sums;

/// Locked by either thread for a moment only.
pub(super) struct Queue<F: Files, T> {
    pub(super) jobs: VecDeque<Job<F, T>>,
    pub(super) news: News<F, T>,
    pub(super) failure: Option<DiskError>,
    /// How many bytes of commands are sure to find room beside all that was submitted.
    pub(super) room: u64,
    /// The same, as the medium is now, if a leader's snapshot takes the place of the log.
    pub(super) room_after_install: u64,
    pub(super) is_writing: bool,
    /// Whether a snapshot of the node's own state is under way. No other replaces the one that is
    /// kept before that one has done so.
    pub(super) is_saving: bool,
    pub(super) is_closed: bool,
    /// Whether the writing thread waits for something to do: while it is busy it need not be woken.
    pub(super) is_sleeping: bool,
    /// Whether the node's thread waits until all is done.
    pub(super) is_awaited: bool,
    /// Whether there is something that the node was not woken for yet.
    pub(super) needs_wake: bool,
}

/// Something to be done with the medium.
pub(super) enum Job<F: Files, T> {
    /// Writes a batch, which has this receipt.
    Write(Batch, T),
    /// Keeps a snapshot of the node's own state.
    Save(SnapshotMeta, Blocks),
    /// Puts it in place: its file is written.
    Finish,
    /// Writes a leader's snapshot and puts it in place.
    Install(Box<Complete<F>>, T),
    /// Closes a file that another one has replaced: the system may take its time to free the room.
    Close(Arc<F::File>),
}

/// A leader's snapshot of which all pieces have come.
pub(crate) struct Complete<F: Files> {
    pub(crate) gathered: Arc<Gathered>,
    pub(crate) room: StagingFile<F>,
    pub(crate) meta: SnapshotMeta,
    pub(crate) summary: Summary,
}

/// What is done and was not told.
pub(crate) struct News<F: Files, T> {
    /// The last receipt.
    pub(crate) durable: Option<T>,
    /// The snapshot of the node's own state, or none for want of room.
    pub(crate) saved: Option<Option<(F::File, Sums)>>,
    /// The file of a leader's snapshot that is in place, and the checksums of its contents.
    pub(crate) installed: Option<(F::File, Sums)>,
}

impl<F: Files, T> Queue<F, T> {
    /// What is to be done next, if anything can be.
    pub(super) fn take_job(&mut self) -> Option<Job<F, T>> {
        if self.has_ready_job() { self.jobs.pop_front() } else { None }
    }

    pub(super) fn has_ready_job(&self) -> bool {
        match self.jobs.front() {
            None => false,
            Some(Job::Write(..) | Job::Finish | Job::Close(_)) => true,
            Some(Job::Save(..) | Job::Install(..)) => !self.is_saving,
        }
    }

    /// Whether all that was submitted is done.
    pub(super) fn is_done(&self) -> bool {
        self.jobs.is_empty() && !self.is_writing && !self.is_saving
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.is_closed && self.is_done()
    }

    /// Whether there is nothing to do before something changes.
    pub(super) fn is_idle(&self) -> bool {
        !self.has_ready_job() && !self.is_at_end()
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

    /// Takes the room that the medium has, less what has come meanwhile and is not written yet.
    pub(super) fn measure(&mut self, medium: &Medium<F>) {
        self.room_after_install = medium.room_after_install();
        let install = self.jobs.iter().position(|job| matches!(job, Job::Install(..)));
        let at_first = match install {
            None => medium.room(),
            Some(0) => self.room_after_install,
            Some(_) => 0,
        };
        let behind = self.jobs.iter().skip(install.map_or(0, |place| place + 1));
        let taken = behind.map(|job| match job {
            Job::Write(batch, _) => taken_by(batch),
            Job::Save(..) | Job::Finish | Job::Install(..) | Job::Close(_) => 0,
        });
        self.room = at_first.saturating_sub(taken.sum());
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

/// How many bytes a batch takes of the room for commands, at most.
pub(super) fn taken_by(batch: &Batch) -> u64 {
    let bytes: usize = batch.runs.iter().map(|(_, run)| run.len()).sum();
    bytes as u64 + RECORD_OVERHEAD * (batch.runs.len() as u64).max(1)
}
