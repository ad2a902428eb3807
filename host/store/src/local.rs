//! A member that runs in the same process, as the store's operations use it.

mod backlog;
mod feed;
mod inbox;
mod watch;

use std::sync::{Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use coracle::{EntryId, Epoch};
use coracle_machines::store::{Answer, LeaseId, Query};
use coracle_server::internal::limits::SHORT_BYTES;
use coracle_server::internal::{HandleInternals, Submission, Submitted};
use coracle_server::{Failure, Handle};

use crate::client::Reader;
use crate::client::transport::{CommandError, Committed, Renewal, Request};
use crate::encoding::encode;
use crate::{Store, StoreError, direct};
use feed::Feed;
pub use watch::LocalWatch;

/// A member in this process, with the methods of a [`Transport`](crate::internal::Transport).
///
/// Its futures work in any runtime, and any number of them may be in progress. Concurrent reads
/// share a round of messages. Each request waits for the cluster for at most its `limit`.
#[derive(Debug)]
pub struct LocalMember {
    handle: Handle<Store>,
    known: Mutex<Known>,
    /// Exists while there are watches.
    feed: Mutex<Weak<Feed>>,
    is_simulated: bool,
}

#[derive(Debug, Default)]
struct Known {
    /// The epoch of the last result.
    epoch: Option<Epoch>,
    /// An epoch that is at level 2.
    versioned: Option<Epoch>,
}

impl LocalMember {
    /// Wraps a member's handle.
    ///
    /// If it `is_simulated`, watches need no thread, so that a simulation repeats exactly. A watch
    /// then looks for changes whenever it is polled, and does not notice a member that is cut off.
    #[must_use]
    pub fn new(handle: Handle<Store>, is_simulated: bool) -> Self {
        Self { handle, known: Mutex::default(), feed: Mutex::default(), is_simulated }
    }

    /// The member's handle.
    pub const fn handle(&self) -> &Handle<Store> {
        &self.handle
    }

    /// See [`Transport::known_epoch`](crate::internal::Transport::known_epoch).
    pub fn known_epoch(&self) -> Option<Epoch> {
        lock(&self.known).epoch
    }

    /// See [`Transport::epoch_with_versions`](crate::internal::Transport::epoch_with_versions).
    pub fn epoch_with_versions(&self) -> Option<Epoch> {
        let known = lock(&self.known);
        known.epoch.filter(|_| known.epoch == known.versioned)
    }

    /// See [`Transport::note_versions`](crate::internal::Transport::note_versions).
    pub fn note_versions(&self, epoch: Epoch) {
        lock(&self.known).versioned = Some(epoch);
    }

    /// See [`Transport::fetch`](crate::internal::Transport::fetch).
    pub async fn fetch<T: Send + 'static>(
        &self,
        limit: Duration,
        look: impl FnOnce(&mut Reader<'_>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.read(limit, |store, epoch| look(&mut Reader::Store(store, epoch))).await?
    }

    /// See [`Transport::keep_alive`](crate::internal::Transport::keep_alive).
    pub async fn keep_alive(&self, limit: Duration, lease: LeaseId) -> Result<Renewal, StoreError> {
        let query = encode(&<Query>::Renew(lease));
        let (bytes, pending) = (query.len(), self.handle.begin_renewal_within(limit, query));
        let submitted = pending.await.map_err(Failure::without_effect)?;
        let (epoch, _, answer) = self.outcome(bytes, submitted).map_err(|failed| failed.error)?;
        match postcard::from_bytes(&answer) {
            Ok(Answer::Lease(span)) => Ok(Renewal { epoch, span }),
            _ => Err(coracle_server::internal::unknown_answer().into()),
        }
    }

    /// See [`Transport::submit`](crate::internal::Transport::submit).
    pub async fn submit(
        &self,
        limit: Duration,
        request: Request,
    ) -> Result<Committed, CommandError> {
        let (bytes, submission) = submission(request);
        let pending = self.handle.submit(submission.within(limit));
        let submitted = pending.await.map_err(StoreError::from)?;
        let (epoch, entry, response) = self.outcome(bytes, submitted)?;
        Ok(Committed { epoch, entry, response })
    }

    /// Calls a function with the store, once that reflects everything committed before this call.
    async fn read<T: Send + 'static>(
        &self,
        limit: Duration,
        look: impl FnOnce(&Store, Epoch) -> T + Send + 'static,
    ) -> Result<T, StoreError> {
        let pending = self.handle.begin_read_node_within(limit, |node| {
            let epoch = node.raft().hard_state().epoch;
            (look(node.machine(), epoch), epoch)
        });
        let (result, epoch) = pending.await?;
        lock(&self.known).epoch = Some(epoch);
        Ok(result)
    }

    /// Interprets the outcome of a request of this many bytes.
    fn outcome<R>(
        &self,
        bytes: usize,
        submitted: Submitted<R>,
    ) -> Result<(Epoch, EntryId, R), CommandError> {
        let error = match submitted {
            Submitted::Applied { epoch, entry, response } => {
                lock(&self.known).epoch = Some(epoch);
                return Ok((epoch, entry, response));
            }
            Submitted::Unknown { failure, token } => {
                return Err(CommandError { error: failure.into(), token });
            }
            Submitted::NotUnderstood => StoreError::Unsupported,
            Submitted::OtherEpoch => StoreError::FormedAnew,
            Submitted::TooLong { limit } => StoreError::too_long(bytes, limit),
            _ => Failure::unknown("the outcome is not understood").into(),
        };
        Err(error.into())
    }
}

/// Converts a request, and also returns its length.
fn submission(request: Request) -> (usize, Submission) {
    let (bytes, epoch, needs_copies) = match request {
        Request::Command { bytes, epoch, needs_copies } => (bytes, epoch, needs_copies),
        Request::Resume(ticket) => return (ticket.len(), Submission::resume(ticket)),
    };
    let (length, mut submission) = (bytes.len(), Submission::new(bytes));
    if let Some(epoch) = epoch {
        submission = submission.in_epoch(epoch);
    }
    if !needs_copies {
        submission = submission.without_copies();
    }
    if length > SHORT_BYTES {
        submission = submission.substitute(direct::substitute());
    }
    (length, submission)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
