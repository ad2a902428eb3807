//! Monitoring queries that concurrent requests share.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_store::{Client, StoreError};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::clients::Clients;

/// Runs one query at a time and caches the result briefly, so frequent probes cost the node
/// nothing. It has its own session, and never queues behind other requests.
pub struct CachedQuery<T> {
    ask: fn(&mut Client) -> Result<T, StoreError>,
    latest: Mutex<Latest<T>>,
}

/// The last result and when it arrived, and the client for the next query.
struct Latest<T> {
    seen: Option<(Instant, Cached<T>)>,
    client: Option<Client>,
}

/// A result, or an error message.
type Cached<T> = Result<Arc<T>, String>;

impl<T: Send + Sync + 'static> CachedQuery<T> {
    /// Creates a cache for this query.
    pub fn new(ask: fn(&mut Client) -> Result<T, StoreError>) -> Arc<Self> {
        Arc::new(Self { ask, latest: Mutex::new(Latest { seen: None, client: None }) })
    }

    /// Returns a fresh or very recent result.
    ///
    /// # Errors
    /// If the query fails. A stuck node takes at most [`TIMEOUT`].
    pub async fn get(self: &Arc<Self>, clients: Arc<Clients>) -> Cached<T> {
        // A separate task survives a disconnect, so that abandoned queries do not pile up.
        let task = tokio::spawn(Arc::clone(self).refresh(clients, Instant::now()));
        task.await.unwrap_or_else(|error| Err(error.to_string()))
    }

    async fn refresh(self: Arc<Self>, clients: Arc<Clients>, since: Instant) -> Cached<T> {
        let mut latest = self.latest.lock().await;
        if let Some((ended, seen)) = &latest.seen
            && (*ended >= since || ended.elapsed() < MAX_AGE)
        {
            return seen.clone();
        }
        let (ask, client) = (self.ask, latest.client.take());
        let result = spawn_blocking(move || {
            let mut client = match client {
                Some(client) => client,
                None => open(&clients)?,
            };
            let seen = ask(&mut client).map_err(|error| match error {
                StoreError::Failure(failure) => failure.why(),
                other => other.to_string(),
            })?;
            Ok((Arc::new(seen), client))
        });
        let seen = match result.await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok((seen, client)) => {
                latest.client = Some(client);
                Ok(seen)
            }
            Err(why) => Err(why),
        };
        latest.seen = Some((Instant::now(), seen.clone()));
        seen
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
