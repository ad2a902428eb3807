//! Storage without threads: the caller decides when each write happens.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Does the work of a storage's threads, one step per call. Simulators use it to make a disk slow,
/// or to crash it between two steps, and to replay that exactly.
///
/// A job takes three steps: [`begin`](Self::begin), [`write`](Self::write) and
/// [`complete`](Self::complete). Errors reach the node through the storage, as they do with threads.
/// Dropping the storage writes nothing: call [`flush`](Self::flush) for an orderly shutdown.
#[derive(Clone)]
pub struct Stepper(Arc<Mutex<dyn Steps>>);

/// The steps of one kind of storage. [`Stepper`] documents them.
pub(crate) trait Steps: Send {
    fn begin(&mut self) -> bool;
    fn write(&mut self);
    fn complete(&mut self);
    fn is_tidy(&self) -> bool;
    fn tidy(&mut self);

    fn has_snapshot(&self) -> bool {
        false
    }

    fn write_snapshot(&mut self) {}
}

/// Whether a storage may start threads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Threaded,
    Stepped,
}

impl Stepper {
    pub(crate) fn new(steps: impl Steps + 'static) -> Self {
        Self(Arc::new(Mutex::new(steps)))
    }

    fn steps(&self) -> MutexGuard<'_, dyn Steps + 'static> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the next job from the queue, so that later writes form another batch. Returns false if
    /// no job is ready, or the previous one is not complete.
    #[must_use]
    pub fn begin(&self) -> bool {
        self.steps().begin()
    }

    /// Writes and syncs the job that has begun, if any.
    pub fn write(&self) {
        self.steps().write();
    }

    /// Reports the job that was written, if any, to the node.
    pub fn complete(&self) {
        self.steps().complete();
    }

    /// Whether a snapshot of the node's own state waits for [`write_snapshot`](Self::write_snapshot).
    pub fn has_snapshot(&self) -> bool {
        self.steps().has_snapshot()
    }

    /// Writes the file of that snapshot, and queues the job that puts it in place.
    pub fn write_snapshot(&self) {
        self.steps().write_snapshot();
    }

    /// Whether [`tidy`](Self::tidy) has nothing to do.
    pub fn is_tidy(&self) -> bool {
        self.steps().is_tidy()
    }

    /// Does the work of an idle disk: records the end of the log, and allocates the next segment.
    /// Does nothing while a job is under way.
    pub fn tidy(&self) {
        self.steps().tidy();
    }

    /// Completes everything that was submitted, unless a write fails.
    pub fn flush(&self) {
        let mut steps = self.steps();
        loop {
            steps.write();
            steps.complete();
            steps.write_snapshot();
            if !steps.begin() {
                return steps.tidy();
            }
        }
    }
}
