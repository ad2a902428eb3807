//! Monitoring queries that concurrent requests share.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_store::{Client, StoreError};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::backend::Backend;
use crate::clients::Clients;

/// Runs one query at a time and caches the result briefly, so frequent probes cost the node
/// nothing. It has its own session, and never queues behind other requests.
pub struct CachedQuery<T> {
    ask: Query<T>,
    latest: Arc<Mutex<Latest<T>>>,
}

/// The last result and when it arrived, and the client for the next query.
struct Latest<T> {
    result: Option<(Instant, Cached<T>)>,
    client: Option<Client>,
}

type Query<T> = fn(&mut Client, &dyn Backend) -> Result<T, StoreError>;

/// A result, or an error message.
type Cached<T> = Result<Arc<T>, String>;

impl<T: Send + Sync + 'static> CachedQuery<T> {
    /// Creates a cache for this query.
    pub fn new(ask: Query<T>) -> Self {
        Self { ask, latest: Arc::new(Mutex::new(Latest { result: None, client: None })) }
    }

    /// Returns a fresh or very recent result.
    ///
    /// # Errors
    /// If the query fails. A stuck node takes at most [`TIMEOUT`].
    pub async fn get(&self, clients: Arc<Clients>) -> Cached<T> {
        let since = Instant::now();
        let mut latest = Arc::clone(&self.latest).lock_owned().await;
        if let Some((ended, result)) = &latest.result
            && (*ended >= since || ended.elapsed() < MAX_AGE)
        {
            return result.clone();
        }
        let ask = self.ask;
        // The task keeps the lock after a disconnect, so that abandoned queries do not pile up.
        let task = spawn_blocking(move || {
            latest.client.take_if(|client| clients.backend().is_outdated(client.session()));
            let client = latest.client.take().map_or_else(|| open(&clients), Ok);
            let result = client.and_then(|mut client| {
                let result = ask(&mut client, clients.backend()).map_err(|error| match error {
                    StoreError::Failure(failure) => failure.why(),
                    other => other.to_string(),
                })?;
                latest.client = Some(client);
                Ok(Arc::new(result))
            });
            latest.result = Some((Instant::now(), result.clone()));
            result
        });
        task.await.unwrap_or_else(|error| Err(error.to_string()))
    }
}

fn open(clients: &Clients) -> Result<Client, String> {
    let session = clients.backend().session();
    let mut session = session.map_err(|error| format!("no socket for a client: {error}"))?;
    session.limit(TIMEOUT);
    Ok(Client::new(session))
}

/// The timeout of a query. Kubernetes gives a probe one second.
pub const TIMEOUT: Duration = Duration::from_millis(700);
/// How long a result is cached.
const MAX_AGE: Duration = Duration::from_millis(100);
