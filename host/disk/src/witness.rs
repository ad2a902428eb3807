//! A witness's writer thread, which keeps a slow disk from delaying its answers.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coracle::{EntryId, HardState, Receipt, Write};

use crate::ballot::{Ballot, Ballots};
use crate::error::DiskError;
use crate::files::Files;
use crate::format::Identity;
use crate::stepper::{Stepper, Steps};

/// A witness's directory, written by a background thread.
///
/// Dropping it waits until everything submitted is written, unless a write has failed.
pub struct WitnessDisk {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
}

/// Holds at most one pending change; a newer one replaces it.
#[derive(Default)]
struct Queue {
    next: Option<Change>,
    durable: Option<Receipt>,
    failure: Option<DiskError>,
    is_closed: bool,
}

type Change = (Option<HardState>, EntryId, Receipt);

/// The writing thread's work, run one step at a time by the caller.
struct Stepped<F: Files> {
    shared: Arc<Shared>,
    ballots: Ballots<F>,
    begun: Option<Change>,
    written: Option<Result<Receipt, DiskError>>,
}

impl WitnessDisk {
    /// Opens an existing or empty directory. `wake` is called from another thread whenever
    /// [`take_durable`](Self::take_durable) has something to report.
    ///
    /// # Errors
    /// [`DiskError`]. Nothing has changed, unless a write failed.
    pub fn open<F: Files<File: Send>>(
        files: F,
        identity: Identity,
        wake: impl Fn() + Send + 'static,
    ) -> Result<(Self, Option<Ballot>), DiskError> {
        let path = files.path("");
        let fail = |error| DiskError::io(path.clone(), "written", error);
        let (ballots, ballot) = Ballots::open(files, identity)?;
        let shared = Arc::new(Shared::default());
        let (writer, failed) =
            (Arc::clone(&shared), fail(io::Error::other("the writer thread panicked")));
        let thread = thread::Builder::new().name("disk".to_owned()).stack_size(STACK_BYTES);
        let thread = thread.spawn(move || {
            if catch_unwind(AssertUnwindSafe(|| writer.write_all(ballots, &wake))).is_err() {
                writer.queue().failure = Some(failed);
                wake();
            }
        });
        Ok((Self { shared, thread: Some(thread.map_err(fail)?) }, ballot))
    }

    /// Like [`open`](Self::open), but starts no thread: the [`Stepper`] writes.
    ///
    /// # Errors
    /// [`DiskError`]. Nothing has changed, unless a write failed.
    pub fn open_stepped<F: Files>(
        files: F,
        identity: Identity,
    ) -> Result<(Self, Stepper, Option<Ballot>), DiskError> {
        let (ballots, ballot) = Ballots::open(files, identity)?;
        let shared = Arc::new(Shared::default());
        let stepped = Stepped { shared: Arc::clone(&shared), ballots, begun: None, written: None };
        Ok((Self { shared, thread: None }, Stepper::new(stepped), ballot))
    }

    /// Queues a change. Of several pending changes only the last is written, and its receipt covers
    /// them all.
    ///
    /// # Errors
    /// If an earlier write has failed.
    pub fn submit(&self, write: &Write<'_>, receipt: Receipt) -> Result<(), DiskError> {
        let mut queue = self.shared.queue();
        if let Some(failure) = &queue.failure {
            return Err(failure.clone());
        }
        let hard = write.hard.or_else(|| queue.next.and_then(|(hard, ..)| hard));
        queue.next = Some((hard, write.last, receipt));
        self.shared.changed.notify_all();
        Ok(())
    }

    /// Returns the receipt of the last change that became durable since the previous call.
    ///
    /// # Errors
    /// If a write has failed. The node must stop.
    pub fn take_durable(&self) -> Result<Option<Receipt>, DiskError> {
        let mut queue = self.shared.queue();
        queue.failure.clone().map_or_else(|| Ok(queue.durable.take()), Err)
    }
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes until the queue is closed or a write fails.
    fn write_all<F: Files>(&self, mut ballots: Ballots<F>, wake: &impl Fn()) {
        // Unlock the queue before each `wake`, because the woken loop locks it.
        if let Err(error) = self.write_until_closed(&mut ballots, wake) {
            self.queue().failure = Some(error);
            wake();
        }
    }

    fn write_until_closed<F: Files>(
        &self,
        ballots: &mut Ballots<F>,
        wake: &impl Fn(),
    ) -> Result<(), DiskError> {
        let is_idle = |queue: &mut Queue| queue.next.is_none() && !queue.is_closed;
        loop {
            let mut queue = if ballots.is_settled() {
                let waited = self.changed.wait_while(self.queue(), is_idle);
                waited.unwrap_or_else(PoisonError::into_inner)
            } else {
                let waited = self.changed.wait_timeout_while(self.queue(), SETTLE_AFTER, is_idle);
                waited.unwrap_or_else(PoisonError::into_inner).0
            };
            let (next, is_closed) = (queue.next.take(), queue.is_closed);
            drop(queue);
            match next {
                Some((hard, seen, receipt)) => {
                    ballots.write(hard, seen)?;
                    self.queue().durable = Some(receipt);
                    wake();
                }
                None if is_closed => return ballots.settle(),
                None => ballots.settle()?,
            }
        }
    }
}

impl<F: Files> Stepped<F> {
    fn is_ready(&self) -> bool {
        self.begun.is_none() && self.written.is_none() && self.shared.queue().failure.is_none()
    }
}

impl<F: Files> Steps for Stepped<F> {
    fn begin(&mut self) -> bool {
        if !self.is_ready() {
            return false;
        }
        self.begun = self.shared.queue().next.take();
        self.begun.is_some()
    }

    fn write(&mut self) {
        if let Some((hard, seen, receipt)) = self.begun.take() {
            self.written = Some(self.ballots.write(hard, seen).map(|()| receipt));
        }
    }

    fn complete(&mut self) {
        match self.written.take() {
            Some(Ok(receipt)) => self.shared.queue().durable = Some(receipt),
            Some(Err(error)) => self.shared.queue().failure = Some(error),
            None => {}
        }
    }

    fn is_tidy(&self) -> bool {
        self.ballots.is_settled()
    }

    fn tidy(&mut self) {
        if self.is_ready() {
            self.shared.queue().failure = self.ballots.settle().err();
        }
    }
}

impl Drop for WitnessDisk {
    fn drop(&mut self) {
        self.shared.queue().is_closed = true;
        self.shared.changed.notify_all();
        if let Some(thread) = self.thread.take() {
            // A panic was already reported as a failure.
            let _ended = thread.join();
        }
    }
}

const STACK_BYTES: usize = 128 << 10;
/// How long a witness is idle before it syncs its last confirmation.
const SETTLE_AFTER: Duration = Duration::from_secs(1);
