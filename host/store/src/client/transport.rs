//! What the store's operations need from their way to the cluster.

use std::fmt;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use coracle::{EntryId, Epoch};
use coracle_machines::store::{LeaseId, Response};

use super::Reader;
use crate::{Applied, StoreError, direct};

/// A way to the cluster: a session, or a member in this process.
///
/// The [operations](super::operations) are written once, over this trait. A
/// [`Client`](super::Client) implements it by blocking, so its futures are always ready.
pub trait Transport: Send {
    /// The epoch that the caller's versions and leases belong to, once there has been a result.
    fn known_epoch(&self) -> Option<Epoch>;

    /// The epoch of the last result, if that is [known](Self::note_versions) to be at level 2.
    fn epoch_with_versions(&self) -> Option<Epoch>;

    /// Remembers that an epoch has reached level 2.
    fn note_versions(&mut self, epoch: Epoch);

    /// Reads the clock by which leases are counted.
    fn now(&self) -> Duration;

    /// Runs linearizable reads. `look` may run on a member's thread, so it must not block.
    fn fetch<T: Send + 'static>(
        &mut self,
        look: impl FnOnce(&mut Reader<'_>) -> Result<T, StoreError> + Send + 'static,
    ) -> impl Future<Output = Result<T, StoreError>> + Send;

    /// Asks the leader to renew the lease with this [index](crate::numbers::lease_index).
    fn keep_alive(
        &mut self,
        lease: LeaseId,
    ) -> impl Future<Output = Result<Renewal, StoreError>> + Send;

    /// Commits a command, which takes effect at most once. Dropping the future does not cancel it.
    fn submit(
        &mut self,
        request: Request,
    ) -> impl Future<Output = Result<Committed, CommandError>> + Send;
}

/// What to commit.
#[derive(Debug)]
pub enum Request {
    /// A new command.
    Command {
        /// Its encoding.
        bytes: Vec<u8>,
        /// The only epoch in which it may take effect. In another, it fails with
        /// [`StoreError::FormedAnew`].
        epoch: Option<Epoch>,
        /// See [`coracle::StateMachine::needs_copies`].
        needs_copies: bool,
    },
    /// The command of a [decoded token](coracle_server::decode_token).
    Resume(Vec<u8>),
}

/// A command that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The epoch of its entry.
    pub epoch: Epoch,
    /// Its log entry.
    pub entry: EntryId,
    /// The store's response, which may be a refusal.
    pub response: Response,
}

/// The leader's answer to a renewal.
#[derive(Clone, Copy, Debug)]
pub struct Renewal {
    /// The leader's epoch.
    pub epoch: Epoch,
    /// The lease's span in milliseconds, or `None` if it has ended.
    pub span: Option<u64>,
}

/// The failure of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandError {
    /// The reason.
    pub error: StoreError,
    /// If the outcome is unknown, a token that [resumes](Request::Resume) the command.
    pub token: Option<String>,
}

impl Request {
    /// A command that waits for the required copies, and is valid in any epoch.
    #[must_use]
    pub const fn new(bytes: Vec<u8>) -> Self {
        Self::Command { bytes, epoch: None, needs_copies: true }
    }
}

impl Committed {
    /// Converts the response into a result.
    ///
    /// # Errors
    /// If the store refused the command, or a condition failed.
    pub fn applied(self) -> Result<Applied, StoreError> {
        direct::applied(self.entry, self.response)
    }
}

impl From<StoreError> for CommandError {
    fn from(error: StoreError) -> Self {
        Self { error, token: None }
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

impl std::error::Error for CommandError {}

/// Runs an operation whose transport is a [`Client`](super::Client).
///
/// # Panics
/// If the operation waits for anything else.
pub fn complete<T>(operation: impl Future<Output = T>) -> T {
    match pin!(operation).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("a session blocks instead of yielding"),
    }
}
