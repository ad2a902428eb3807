//! An asynchronous client for a member that runs in the same process.

mod backlog;
mod feed;
mod inbox;
mod watch;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use coracle::{EntryId, Epoch};
use coracle_machines::store::{LeaseId, Response};
use coracle_server::limits::SHORT_BYTES;
use coracle_server::{Failure, Handle, Submission, Submitted, system_clock};

use crate::direct::{self, Stored};
use crate::json::Unmet;
use crate::{Applied, Change, Event, Store, StoreError, lease_id};
use feed::Feed;
pub use watch::LocalWatch;

/// An asynchronous client that uses a member in the same process, through its [`Handle`].
///
/// Its futures work in any runtime, and any number of them may be in progress. Reads are
/// linearizable, and concurrent ones share a round of messages. Clones share their state.
///
/// Each result comes with its epoch; see [`Client`](crate::Client#epochs). Dropping the future of a
/// command does not cancel the command.
///
/// ```no_run
/// use coracle_server::Handle;
/// use coracle_store::{Change, LocalClient, Store};
///
/// # async fn example(member: Handle<Store>) -> Result<(), Box<dyn std::error::Error>> {
/// let client = LocalClient::new(member);
/// let mut watch = client.watch("jobs/", true, None).await?;
/// client.change(&Change::new().set("jobs/1", "compact")).await?;
/// assert_eq!(watch.next().await?.key, b"jobs/1");
/// let (found, _epoch) = client.get(b"jobs/1").await?;
/// assert!(found.is_some_and(|found| *found.value == *b"compact"));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct LocalClient {
    pub(crate) member: Handle<Store>,
    timeout: Duration,
    cluster: Arc<Mutex<Option<Cluster>>>,
    /// Exists while there are watches.
    feed: Arc<Mutex<Weak<Feed>>>,
    is_simulated: bool,
}

/// The cluster's state according to the last result.
#[derive(Clone, Copy, Debug)]
struct Cluster {
    epoch: Epoch,
    has_versions: bool,
}

/// A command that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Committed {
    /// The epoch of its entry.
    pub epoch: Epoch,
    /// Its log entry.
    pub entry: EntryId,
    /// The store's response, which may be a refusal.
    pub response: Response,
}

/// The failure of a [`LocalClient`]'s command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommandError {
    /// The reason.
    pub error: StoreError,
    /// If the outcome is unknown, a token that [resumes](LocalClient::resume) the command.
    pub token: Option<String>,
}

impl LocalClient {
    /// Creates a client of this member, with a timeout of 5 seconds.
    #[must_use]
    pub fn new(member: Handle<Store>) -> Self {
        let (cluster, feed) = Default::default();
        Self { member, timeout: TIMEOUT, cluster, feed, is_simulated: false }
    }

    /// Serves watches without a thread, so that a simulation repeats exactly. A watch then looks for
    /// changes whenever it is polled, and does not notice a member that is cut off.
    #[must_use]
    pub fn simulated(self) -> Self {
        Self { is_simulated: true, ..self }
    }

    /// Sets how long each command or read may wait for the cluster.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Calls a function with the store, once that reflects everything committed before this call.
    /// It runs on the member's thread, so it must be quick.
    ///
    /// # Errors
    /// If no majority answers in time.
    pub async fn read<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<(T, Epoch), StoreError> {
        let pending = self.member.begin_read_node_within(self.timeout, |node| {
            let (store, epoch) = (node.machine(), node.raft().hard_state().epoch);
            (look(store), Cluster { epoch, has_versions: store.has_versions() })
        });
        let (result, cluster) = pending.await?;
        *lock(&self.cluster) = Some(cluster);
        Ok((result, cluster.epoch))
    }

    /// Reads a key without copying its value. Its version is zero below level 2.
    ///
    /// # Errors
    /// If no majority answers in time.
    pub async fn get(&self, key: &[u8]) -> Result<(Option<Stored>, Epoch), StoreError> {
        let key = key.to_vec();
        let (stored, epoch) = self.read(move |store| store.get(&key, 0)).await?;
        Ok((stored.map(|stored| with_lease_id(stored, epoch)), epoch))
    }

    /// Fetches the value that a key was given at a version, or `None` if that has left the history.
    /// It sends no message, so the version must come from a read or watch of this member.
    ///
    /// # Errors
    /// [`StoreError::FormedAnew`] if the epoch has ended, and a failure if the member has stopped.
    pub async fn get_at(
        &self,
        key: &[u8],
        version: u64,
        epoch: Epoch,
    ) -> Result<Option<Stored>, StoreError> {
        let key = key.to_vec();
        let pending = self.member.begin_look(move |node| {
            (node.raft().hard_state().epoch == epoch).then(|| node.machine().get(&key, version))
        });
        let stored = pending.await?.ok_or(StoreError::FormedAnew)?;
        Ok(stored.map(|stored| with_lease_id(stored, epoch)))
    }

    /// Fetches the value of an event that a [`LocalWatch`] of this member has given only by its
    /// length, or `None` if that has left the history. Unlike [`get_at`](Self::get_at), it tells
    /// apart the values of a transaction that has changed the key more than once.
    ///
    /// # Errors
    /// As for [`get_at`](Self::get_at).
    pub async fn value_of(
        &self,
        event: &Event,
        epoch: Epoch,
    ) -> Result<Option<Arc<[u8]>>, StoreError> {
        let (key, version, place) = (event.key.clone(), event.version, event.place);
        let pending = self.member.begin_look(move |node| {
            let is_current = node.raft().hard_state().epoch == epoch;
            is_current.then(|| node.machine().value_of(&key, version, place))
        });
        pending.await?.ok_or(StoreError::FormedAnew)
    }

    /// Raises the cluster to level 2 if necessary, so that keys have versions. Returns the epoch
    /// that is known to be at that level.
    ///
    /// # Errors
    /// [`StoreError::Unsupported`] unless all members support that level.
    pub async fn need_versions(&self) -> Result<Epoch, StoreError> {
        if let Some(epoch) = self.epoch_with_versions() {
            return Ok(epoch);
        }
        let (has_versions, epoch) = self.read(Store::has_versions).await?;
        if has_versions {
            return Ok(epoch);
        }
        let raised = self.command(direct::encode_raise()).await;
        let epoch = raised.map_err(CommandError::unnoticed)?.epoch;
        *lock(&self.cluster) = Some(Cluster { epoch, has_versions: true });
        Ok(epoch)
    }

    /// Applies all operations of a change if all its conditions hold, and otherwise none.
    ///
    /// # Errors
    /// As for [`Client::change`](crate::Client::change).
    pub async fn change(&self, change: &Change) -> Result<(Applied, Epoch), CommandError> {
        let named = direct::named_epoch(change)?;
        let epoch = direct::bound_epoch(change, Some(self.epoch().await?))?;
        let command = direct::encode_change(change, epoch)?;
        let (bytes, mut submission) = (command.len(), Submission::new(command));
        if let Some(epoch) = epoch {
            submission = submission.in_epoch(epoch);
        }
        if bytes > SHORT_BYTES {
            submission = submission.substitute(direct::substitute());
        }
        match self.submit(bytes, submission).await {
            Ok(Committed { epoch, entry, response }) => {
                Ok((direct::applied(entry, response)?, epoch))
            }
            Err(CommandError { error: StoreError::FormedAnew, .. })
                if named.is_some() && named != self.known_epoch() =>
            {
                Err(StoreError::OtherEpoch.into())
            }
            Err(CommandError { error: StoreError::TooLong { limit, .. }, .. }) => {
                Err(StoreError::too_long(change, bytes, limit).into())
            }
            Err(error) => Err(error),
        }
    }

    /// Describes a failed condition, with the key's value at that version if it is available.
    pub async fn unmet(&self, key: &[u8], version: u64) -> Unmet {
        let (epoch, wanted) = (self.known_epoch(), key.to_vec());
        let mut found = None;
        // The value is optional: if it cannot be read, it is omitted.
        if version > 0
            && let Ok((stored, now)) = self.read(move |store| store.get(&wanted, version)).await
            && Some(now) == epoch
        {
            found = stored;
        }
        Unmet::with_value(None, key, version, found.as_ref(), epoch)
    }

    /// Grants a lease that expires unless it is renewed within `span`.
    ///
    /// # Errors
    /// If the cluster refuses or does not answer.
    pub async fn lease(&self, span: Duration) -> Result<LeaseId, CommandError> {
        let command = direct::encode_lease(span);
        let granted = self.submit(command.len(), Submission::new(command).without_copies());
        let Committed { epoch, entry, response } = granted.await?;
        Ok(lease_id(direct::applied(entry, response)?.version(), epoch))
    }

    /// Renews a lease. Returns how long it remains valid, or `None` if it has expired.
    ///
    /// # Errors
    /// If no leader answers; retry then.
    pub async fn renew(&self, lease: LeaseId) -> Result<Option<Duration>, StoreError> {
        let (assumed, sent) = (self.epoch().await?, system_clock());
        let (answer, epoch) = self.ask_leader(direct::encode_renewal(lease, assumed)).await?;
        if epoch != assumed {
            return Err(StoreError::FormedAnew);
        }
        let elapsed = system_clock().saturating_sub(sent);
        Ok(direct::renewed(&answer)?.map(|span| span.saturating_sub(elapsed)))
    }

    /// Sends an encoded renewal, and returns the encoded answer.
    pub(crate) async fn ask_leader(&self, query: Vec<u8>) -> Result<(Vec<u8>, Epoch), StoreError> {
        let (bytes, pending) = (query.len(), self.member.begin_renewal_within(self.timeout, query));
        let submitted = pending.await.map_err(Failure::unnoticed)?;
        let (epoch, _, answer) = self.outcome(bytes, submitted).map_err(CommandError::unnoticed)?;
        Ok((answer, epoch))
    }

    /// Revokes a lease and deletes its keys. Returns whether it still existed.
    ///
    /// # Errors
    /// If the cluster does not answer, and [`StoreError::LeaseOfLock`].
    pub async fn release(&self, lease: LeaseId) -> Result<bool, CommandError> {
        let epoch = self.epoch().await?;
        let command = direct::encode_release(lease, epoch);
        match self.submit(command.len(), Submission::new(command).in_epoch(epoch)).await {
            Ok(done) => Ok(direct::applied(done.entry, done.response)?.was_set == Some(true)),
            // At level 2 every member knows the command, so the leader must have rejected it.
            Err(CommandError { error: StoreError::Unsupported, .. })
                if self.read(Store::has_versions).await?.0 =>
            {
                Err(StoreError::LeaseOfLock.into())
            }
            Err(error) => Err(error),
        }
    }

    /// Commits any command, given as postcard bytes. It takes effect at most once.
    ///
    /// # Errors
    /// If it was not committed, or its outcome is unknown.
    pub async fn command(&self, command: Vec<u8>) -> Result<Committed, CommandError> {
        self.submit(command.len(), Submission::new(command)).await
    }

    /// Resumes a command whose outcome is unknown, given the result of
    /// [`decode_token`](coracle_server::decode_token). It takes effect at most once.
    ///
    /// # Errors
    /// As for [`command`](Self::command).
    pub async fn resume(&self, ticket: Vec<u8>) -> Result<Committed, CommandError> {
        self.submit(ticket.len(), Submission::resume(ticket)).await
    }

    pub(crate) async fn submit(
        &self,
        bytes: usize,
        submission: Submission,
    ) -> Result<Committed, CommandError> {
        let pending = self.member.submit(submission.within(self.timeout));
        let submitted = pending.await.map_err(StoreError::from)?;
        if matches!(submitted, Submitted::OtherEpoch) {
            // Moves this client to the current epoch, so that the error is reported only once.
            self.read(|_| ()).await?;
        }
        let (epoch, entry, response) = self.outcome(bytes, submitted)?;
        Ok(Committed { epoch, entry, response })
    }

    /// Interprets the outcome of a request of this many bytes.
    fn outcome<R>(
        &self,
        bytes: usize,
        submitted: Submitted<R>,
    ) -> Result<(Epoch, EntryId, R), CommandError> {
        let error = match submitted {
            Submitted::Applied { epoch, entry, response } => {
                let mut cluster = lock(&self.cluster);
                if cluster.is_none_or(|cluster| cluster.epoch != epoch) {
                    *cluster = Some(Cluster { epoch, has_versions: false });
                }
                return Ok((epoch, entry, response));
            }
            Submitted::Unknown { failure, token } => {
                return Err(CommandError { error: failure.into(), token });
            }
            Submitted::NotUnderstood => StoreError::Unsupported,
            Submitted::OtherEpoch => StoreError::FormedAnew,
            Submitted::TooLong { limit } => {
                StoreError::TooLong { part: "the command".to_owned(), bytes, limit }
            }
            _ => Failure::Unknown("the outcome is not understood".to_owned()).into(),
        };
        Err(error.into())
    }

    /// The epoch of the last result. Asks the cluster if there has been none.
    async fn epoch(&self) -> Result<Epoch, StoreError> {
        match self.known_epoch() {
            Some(epoch) => Ok(epoch),
            None => Ok(self.read(|_| ()).await?.1),
        }
    }

    fn known_epoch(&self) -> Option<Epoch> {
        lock(&self.cluster).map(|cluster| cluster.epoch)
    }

    fn epoch_with_versions(&self) -> Option<Epoch> {
        lock(&self.cluster).filter(|cluster| cluster.has_versions).map(|cluster| cluster.epoch)
    }
}

impl CommandError {
    /// For a request without a visible effect, whose unknown outcome counts as a refusal.
    fn unnoticed(self) -> StoreError {
        match self.error {
            StoreError::Failure(failure) => failure.unnoticed().into(),
            other => other,
        }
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

/// Replaces the index of a key's lease with the id that clients use.
fn with_lease_id(stored: Stored, epoch: Epoch) -> Stored {
    Stored { life: direct::named(stored.life, Some(epoch)), ..stored }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const TIMEOUT: Duration = Duration::from_secs(5);
