//! The writer thread. It runs queued jobs in order, and merges consecutive writes into one batch
//! with one sync. Only the node's own snapshots are written on another thread, and then renamed
//! into place by this one.

mod queue;
mod stepped;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use coracle::Index;

use crate::error::DiskError;
use crate::files::{File, Files};
use crate::medium::{Batch, Medium};
use crate::names::STAGED;
use crate::retention::Retention;
use crate::saving::PendingSave;
use crate::snapshot::{Blocks, SnapshotMeta};
use crate::stepper::Mode;
pub(crate) use queue::{Complete, News};
use queue::{Job, Queue, space_needed};
pub(crate) use stepped::Stepped;

/// The state shared by the node's thread and the writer thread.
pub(crate) struct Shared<F: Files, T> {
    queue: Mutex<Queue<F, T>>,
    /// Signalled when the queue changes.
    changed: Condvar,
    /// Locked during writes.
    medium: Mutex<Medium<F>>,
    /// The fields of [`Retention`]. The space is zero if no long log is wanted.
    long_log_space: AtomicU64,
    budget: AtomicU64,
    held: AtomicU64,
    pub(crate) mode: Mode,
}

impl<F: Files, T: Copy + Send + 'static> Shared<F, T> {
    pub(crate) fn new(medium: Medium<F>, mode: Mode) -> Arc<Self> {
        let queue = Queue {
            jobs: VecDeque::with_capacity(4),
            news: News::none(),
            failure: None,
            room: medium.room(),
            room_after_install: medium.room_after_install(),
            is_out_of_space: medium.is_out_of_space(),
            is_long: medium.is_long(),
            released_at: None,
            is_writing: false,
            is_saving: false,
            is_closed: false,
            is_sleeping: false,
            is_awaited: false,
            needs_wake: false,
        };
        Arc::new(Self {
            queue: Mutex::new(queue),
            changed: Condvar::new(),
            medium: Mutex::new(medium),
            long_log_space: AtomicU64::new(0),
            budget: AtomicU64::new(0),
            held: AtomicU64::new(0),
            mode,
        })
    }

    fn queue(&self) -> MutexGuard<'_, Queue<F, T>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn medium(&self) -> MutexGuard<'_, Medium<F>> {
        self.medium.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a write, merging it into the last queued batch if possible.
    pub(crate) fn submit(&self, more: Batch, receipt: T) -> Result<(), DiskError> {
        let mut queue = self.healthy_queue()?;
        queue.room = queue.room.saturating_sub(space_needed(&more));
        match queue.jobs.back_mut() {
            Some(Job::Write(batch, last)) => {
                batch.hard = more.hard.or(batch.hard);
                batch.runs.extend(more.runs);
                *last = receipt;
            }
            Some(Job::Save(..) | Job::Finish | Job::Sweep | Job::Install(..) | Job::Close(_))
            | None => {
                queue.jobs.push_back(Job::Write(more, receipt));
            }
        }
        self.wake_writer(queue);
        Ok(())
    }

    /// Queues the saving of the node's own snapshot.
    pub(crate) fn save(&self, meta: SnapshotMeta, blocks: Blocks) -> Result<(), DiskError> {
        let mut queue = self.healthy_queue()?;
        queue.jobs.push_back(Job::Save(meta, blocks));
        self.wake_writer(queue);
        Ok(())
    }

    /// Queues the installation of a leader's snapshot.
    pub(crate) fn install(&self, complete: Complete<F>, receipt: T) -> Result<(), DiskError> {
        let mut queue = self.healthy_queue()?;
        // Earlier jobs may use up the space that would be left after the install.
        let is_next =
            !queue.is_writing && queue.jobs.iter().all(|job| matches!(job, Job::Close(_)));
        let room_after = if is_next { queue.room_after_install } else { 0 };
        queue.room = queue.room.min(room_after);
        queue.jobs.push_back(Job::Install(Box::new(complete), receipt));
        self.wake_writer(queue);
        Ok(())
    }

    /// Queues a file for closing.
    pub(crate) fn close_file(&self, file: Arc<F::File>) {
        let mut queue = self.queue();
        queue.jobs.push_back(Job::Close(file));
        self.wake_writer(queue);
    }

    /// Wakes the writer thread. Unlocks the queue first, or the thread would wake only to block on
    /// it.
    fn wake_writer(&self, mut queue: MutexGuard<'_, Queue<F, T>>) {
        let was_sleeping = std::mem::take(&mut queue.is_sleeping);
        drop(queue);
        if was_sleeping {
            self.changed.notify_all();
        }
    }

    fn healthy_queue(&self) -> Result<MutexGuard<'_, Queue<F, T>>, DiskError> {
        let queue = self.queue();
        match &queue.failure {
            Some(failure) => Err(failure.clone()),
            None => Ok(queue),
        }
    }

    /// Returns the work completed since the last call, and whether the current segment is long.
    pub(crate) fn take_news(&self) -> Result<(News<F, T>, bool), DiskError> {
        let mut queue = self.healthy_queue()?;
        Ok((std::mem::replace(&mut queue.news, News::none()), queue.is_long))
    }

    /// See [`Retention`].
    pub(crate) fn want_long_log(&self, space: Option<u64>, budget: u64) {
        self.long_log_space.store(space.unwrap_or(0), Ordering::Relaxed);
        self.budget.store(budget, Ordering::Relaxed);
    }

    /// Records that every member holds the entries up to here, and has their covered segments deleted.
    pub(crate) fn release(&self, held: Index) {
        self.held.store(held.0, Ordering::Relaxed);
        let mut queue = self.queue();
        if queue.released_at.take_if(|index| *index <= held).is_some() {
            queue.jobs.push_back(Job::Sweep);
            self.wake_writer(queue);
        }
    }

    pub(crate) fn room(&self) -> u64 {
        self.queue().room
    }

    pub(crate) fn is_out_of_space(&self) -> bool {
        self.queue().is_out_of_space
    }

    /// Waits for all submitted jobs, then runs `act` on the medium. Unreported snapshot results are
    /// discarded.
    pub(crate) fn after_all<R>(
        &self,
        act: impl FnOnce(&mut Medium<F>) -> Result<R, DiskError>,
    ) -> Result<R, DiskError> {
        let mut queue = self.queue();
        while queue.failure.is_none() && !queue.is_done() {
            queue.is_awaited = true;
            queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        queue.is_awaited = false;
        if let Some(failure) = &queue.failure {
            return Err(failure.clone());
        }
        let mut medium = self.medium();
        let done = act(&mut medium);
        (queue.news.saved, queue.news.installed) = (None, None);
        queue.measure(&medium);
        if let Err(error) = &done {
            queue.failure = Some(error.clone());
        }
        done
    }

    /// Stops all writing, for this reason.
    pub(crate) fn fail(&self, why: DiskError) {
        self.queue().failure.get_or_insert(why);
        self.changed.notify_all();
    }

    /// Makes the thread exit once all jobs are done.
    pub(crate) fn close(&self) {
        self.queue().is_closed = true;
        self.changed.notify_all();
    }

    /// Runs jobs until the queue is closed or one fails, calling `wake` when there is news. Nothing
    /// is written after this returns.
    pub(crate) fn run(self: &Arc<Self>, wake: &impl Fn()) {
        let mut saving = None;
        self.write_all(wake, &mut saving);
        // After a failure, wait for a snapshot that is still being written, but do not make it
        // current.
        if let Some(saving) = saving {
            let _outcome = saving.end();
        }
    }

    fn write_all(self: &Arc<Self>, wake: &impl Fn(), saving: &mut Option<PendingSave<F>>) {
        let mut queue = self.queue();
        // When allocating the next segment was last put off, and when it last failed.
        let (mut deferred_at, mut failed_at) = (None, None);
        loop {
            queue = self.notify(queue, wake);
            if queue.failure.is_some() {
                return;
            }
            if let Some(job) = queue.take_job() {
                queue = self.work(queue, |medium, news| self.run_job(job, medium, saving, news));
                queue.is_saving = saving.is_some();
                queue = self.notify(queue, wake);
            } else if queue.should_exit() {
                return drop(self.work(queue, |medium, _| medium.settle()));
            }
            let (is_settled, is_prepared, is_low, room) = {
                let medium = self.medium();
                (medium.is_settled(), medium.is_prepared(), medium.is_running_low(), medium.room())
            };
            let is_idle = queue.is_idle();
            let is_due = |at: Option<Instant>| at.is_none_or(|at| at.elapsed() >= RESERVE_INTERVAL);
            if is_low && is_due(if is_prepared { deferred_at } else { failed_at }) {
                // Do this even when busy: without a reserve, commands are eventually refused.
                queue = self.work(queue, |medium, _| medium.allocate());
                deferred_at = (self.medium().room() == room).then(Instant::now);
                failed_at = (!self.medium().is_prepared()).then(Instant::now);
            } else if is_idle && !is_settled {
                queue = self.wait(queue, Some(SETTLE_AFTER));
                if queue.is_idle() {
                    queue = self.work(queue, |medium, _| medium.settle());
                }
            } else if is_idle {
                queue = self.wait(queue, (!is_prepared).then_some(RESERVE_INTERVAL));
            }
        }
    }

    fn run_job(
        self: &Arc<Self>,
        job: Job<F, T>,
        medium: &mut Medium<F>,
        saving: &mut Option<PendingSave<F>>,
        news: &mut News<F, T>,
    ) -> Result<(), DiskError> {
        let [space, budget, held] =
            [&self.long_log_space, &self.budget, &self.held].map(|it| it.load(Ordering::Relaxed));
        medium.set_retention(Retention {
            space: (space > 0).then_some(space),
            budget,
            held: Index(held),
        });
        if medium.release_covered() && !matches!(job, Job::Sweep) {
            self.sweep(medium)?;
        }
        match job {
            Job::Write(batch, receipt) => {
                medium.write(&batch)?;
                news.durable = Some(receipt);
            }
            Job::Save(meta, blocks) => match medium.begin_save(&meta.snapshot()?)? {
                Some(plan) if self.mode == Mode::Stepped => {
                    *saving = Some(PendingSave::defer(plan, blocks));
                }
                Some(plan) => {
                    *saving = Some(PendingSave::begin(plan, blocks, OnWritten(Arc::clone(self))));
                }
                None => news.saved = Some(None),
            },
            Job::Finish => {
                if let Some((plan, outcome)) = saving.take().map(PendingSave::end) {
                    let saved = outcome?;
                    if saved.is_some() {
                        medium.switch_snapshot(&plan)?;
                        self.sweep(medium)?;
                    }
                    news.saved = Some(saved);
                }
            }
            Job::Install(mut complete, receipt) => {
                let file = self.fill(&mut complete)?;
                // This comes first, so that a snapshot which the machine rejects replaces nothing.
                complete.restore(medium.path(STAGED))?;
                let Complete { staged, meta, .. } = *complete;
                let extent = (staged.name.length, staged.name.checksum);
                medium.install(&file, &meta.snapshot()?, extent)?;
                (news.durable, news.installed) = (Some(receipt), Some((file, staged.into_sums())));
            }
            Job::Sweep => self.sweep(medium)?,
            Job::Close(file) => self.free(file),
        }
        Ok(())
    }

    fn sweep(&self, medium: &mut Medium<F>) -> Result<(), DiskError> {
        if medium.sweep()? {
            self.queue().jobs.push_back(Job::Sweep);
        }
        Ok(())
    }

    /// Closes a replaced snapshot. Freeing a large one would hold up the writes behind it.
    fn free(&self, file: Arc<F::File>) {
        if self.mode == Mode::Threaded
            && file.length().is_ok_and(|length| length > LARGE_FILE_BYTES)
        {
            // Without a thread, the file is closed here.
            let _detached = thread::Builder::new().name("closing".to_owned()).spawn(|| drop(file));
        }
    }

    /// Writes the rest of a leader's snapshot. If the disk is full, this waits for space: the node
    /// has already given up its log for the snapshot, but has not acknowledged it.
    fn fill(&self, complete: &mut Complete<F>) -> Result<Arc<F::File>, DiskError> {
        let can_wait = self.mode == Mode::Threaded;
        loop {
            match complete.file.finish() {
                Err((_, true)) if can_wait && !self.queue().is_closed => {
                    self.queue().is_out_of_space = true;
                    thread::sleep(RESERVE_INTERVAL);
                }
                filled => return filled.map_err(|(error, _)| error),
            }
        }
    }

    /// Runs `act` on the medium with the queue unlocked, and records the result. Does nothing after
    /// a failure, because a later sync says nothing about what an earlier one lost.
    fn work<'q>(
        &'q self,
        mut queue: MutexGuard<'q, Queue<F, T>>,
        act: impl FnOnce(&mut Medium<F>, &mut News<F, T>) -> Result<(), DiskError>,
    ) -> MutexGuard<'q, Queue<F, T>> {
        if queue.failure.is_some() {
            return queue;
        }
        queue.is_writing = true;
        drop(queue);
        let mut medium = self.medium();
        let mut news = News::none();
        let done = act(&mut medium, &mut news);
        let mut queue = self.queue();
        queue.finish_job(done, news, &medium);
        queue
    }

    /// Wakes the threads that wait for results. Unlocks the queue first, or they would only block
    /// on it.
    fn notify<'q>(
        &'q self,
        mut queue: MutexGuard<'q, Queue<F, T>>,
        wake: &impl Fn(),
    ) -> MutexGuard<'q, Queue<F, T>> {
        let (is_awaited, needs_wake) = (queue.is_awaited, std::mem::take(&mut queue.needs_wake));
        if !is_awaited && !needs_wake {
            return queue;
        }
        drop(queue);
        if is_awaited {
            self.changed.notify_all();
        }
        if needs_wake {
            wake();
        }
        self.queue()
    }

    fn wait<'q>(
        &self,
        mut queue: MutexGuard<'q, Queue<F, T>>,
        timeout: Option<Duration>,
    ) -> MutexGuard<'q, Queue<F, T>> {
        queue.is_sleeping = true;
        let mut queue = match timeout {
            None => self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner),
            Some(timeout) => {
                let waited = self.changed.wait_timeout(queue, timeout);
                waited.unwrap_or_else(PoisonError::into_inner).0
            }
        };
        queue.is_sleeping = false;
        queue
    }
}

/// Queues `Job::Finish` on drop, when the snapshot's file is written or has failed.
struct OnWritten<F: Files, T: Copy + Send + 'static>(Arc<Shared<F, T>>);

impl<F: Files, T: Copy + Send + 'static> Drop for OnWritten<F, T> {
    fn drop(&mut self) {
        // Jump the queue: another snapshot may be at the front, waiting for this one.
        let mut queue = self.0.queue();
        queue.jobs.push_front(Job::Finish);
        self.0.wake_writer(queue);
    }
}

/// How long the log must be idle before its end is recorded.
const SETTLE_AFTER: Duration = Duration::from_millis(20);
/// The retry interval for allocations on a full disk.
const RESERVE_INTERVAL: Duration = Duration::from_millis(200);
const LARGE_FILE_BYTES: u64 = 32 << 20;
