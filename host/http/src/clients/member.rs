//! The member in the gateway's own process.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use coracle::Epoch;
use coracle_server::{Failure, Handle};
use coracle_store::{
    Applied, Change, CommandError, LocalClient, Mutation, Precondition, Store, StoreError,
};
use tokio::time::timeout;

use super::RequestError;
use super::sessions::TIMEOUT;
use crate::batcher::Batcher;
use crate::budget::Budget;

/// A [`LocalClient`] with the gateway's limits.
pub struct LimitedClient {
    batcher: Batcher,
    client: LocalClient,
    /// When the member lost its leader, if it has none.
    leaderless_since: Arc<Mutex<Option<Instant>>>,
    /// Long commands in flight. The member and its log each hold a copy of them.
    commands: Budget,
}

impl LimitedClient {
    pub fn new(handle: Handle<Store>) -> Self {
        let leaderless_since = Arc::new(Mutex::new(Some(Instant::now())));
        let shared = Arc::clone(&leaderless_since);
        handle.watch(move |view| {
            let mut since = shared.lock().unwrap_or_else(PoisonError::into_inner);
            *since = view.leader.is_none().then(|| since.unwrap_or_else(Instant::now));
        });
        let batcher = Batcher::new(&handle);
        let client = LocalClient::new(batcher.handle().clone()).with_timeout(TIMEOUT);
        #[cfg(test)]
        let client = client.simulated();
        let commands = Budget::new(COMMAND_BYTES, SHORT_COMMAND_BYTES);
        Self { batcher, client, leaderless_since, commands }
    }

    pub const fn client(&self) -> &LocalClient {
        &self.client
    }

    pub const fn handle(&self) -> &Handle<Store> {
        self.batcher.handle()
    }

    pub const fn batcher(&self) -> &Batcher {
        &self.batcher
    }

    /// Whether it has a leader, or an election may be about to provide one.
    pub fn is_connected(&self) -> bool {
        let since = *self.leaderless_since.lock().unwrap_or_else(PoisonError::into_inner);
        since.is_none_or(|since| since.elapsed() < ELECTION)
    }

    /// Commits a change. A long one first waits for its turn.
    pub async fn change(&self, change: &Arc<Change>) -> Result<(Applied, Epoch), RequestError> {
        let bytes = size(change);
        if self.commands.is_exempt(bytes) {
            return command(self.client.change(change)).await;
        }
        let reservation = timeout(QUEUE_TIMEOUT, self.commands.reserve(bytes)).await;
        let reservation = reservation.map_err(|_| RequestError::Busy)?;
        let (client, change) = (self.client.clone(), Arc::clone(change));
        // The command continues if the HTTP client disconnects, so its reservation must too.
        let task = tokio::spawn(async move {
            let _reservation = reservation;
            client.change(&change).await
        });
        Ok(task.await.map_err(|error| StoreError::from(Failure::Unknown(error.to_string())))??)
    }
}

/// Waits for a read. The member enforces the timeout, unless its own loop is stuck.
pub async fn read<T>(read: impl Future<Output = Result<T, StoreError>>) -> Result<T, RequestError> {
    let stuck = |_| Err(Failure::Refused(STUCK.to_owned()).into());
    Ok(timeout(STUCK_AFTER, read).await.unwrap_or_else(stuck)?)
}

/// Like [`read`], for a short command.
pub async fn command<T>(
    command: impl Future<Output = Result<T, CommandError>>,
) -> Result<T, RequestError> {
    let stuck = |_| Err(StoreError::from(Failure::Unknown(STUCK.to_owned())).into());
    Ok(timeout(STUCK_AFTER, command).await.unwrap_or_else(stuck)?)
}

/// The approximate size of a change's command.
fn size(change: &Change) -> usize {
    let conditions = change.conditions.iter().map(|(key, is)| match is {
        Precondition::Value(value) => key.len() + value.len(),
        _ => key.len(),
    });
    let operations = change.operations.iter().map(|operation| match operation {
        Mutation::Set { key, value, .. } => key.len() + value.len(),
        Mutation::Delete { key } | Mutation::DeletePrefix { prefix: key } => key.len(),
        _ => 0,
    });
    conditions.chain(operations).map(|bytes| bytes + STEP_BYTES).sum()
}

const COMMAND_BYTES: usize = 4 << 20;
const SHORT_COMMAND_BYTES: usize = 1024;
/// The overhead of one condition or operation.
const STEP_BYTES: usize = 16;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long requests keep waiting at a member without a leader.
const ELECTION: Duration = Duration::from_secs(1);
/// An operation has at most three steps, each within [`TIMEOUT`].
const STUCK_AFTER: Duration = Duration::from_secs(16);
const STUCK: &str = "the node does not answer";
