//! Monitoring queries that concurrent requests share.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_store::{Client, StoreError};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::clients::Clients;

/// Runs one query at a time and caches the result briefly, so frequent probes cost the node
/// nothing. It has its own session, and never queues behind other requests.
pub struct Lookout<T> {
    ask: fn(&mut Client) -> Result<T, StoreError>,
    latest: Mutex<Latest<T>>,
}

/// The last result and when it arrived, and the client for the next query.
struct Latest<T> {
    seen: Option<(Instant, Seen<T>)>,
    client: Option<Client>,
}

/// A result, or an error message.
type Seen<T> = Result<Arc<T>, String>;

impl<T: Send + Sync + 'static> Lookout<T> {
    /// Creates a cache for this query.
    pub fn new(ask: fn(&mut Client) -> Result<T, StoreError>) -> Arc<Self> {
        Arc::new(Self { ask, latest: Mutex::new(Latest { seen: None, client: None }) })
    }

    /// Returns a fresh or very recent result.
    ///
    /// # Errors
    /// If the query fails. A stuck node takes at most [`PATIENCE`].
    pub async fn look(self: &Arc<Self>, clients: Arc<Clients>) -> Seen<T> {
        // A separate task survives a disconnect, so that abandoned queries do not pile up.
        let looks = tokio::spawn(Arc::clone(self).take_turn(clients, Instant::now()));
        looks.await.unwrap_or_else(|error| Err(error.to_string()))
    }

    async fn take_turn(self: Arc<Self>, clients: Arc<Clients>, since: Instant) -> Seen<T> {
        let mut latest = self.latest.lock().await;
        if let Some((ended, seen)) = &latest.seen
            && (*ended >= since || ended.elapsed() < FRESH)
        {
            return seen.clone();
        }
        let (ask, client) = (self.ask, latest.client.take());
        let looked = spawn_blocking(move || {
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
        let seen = match looked.await.unwrap_or_else(|error| Err(error.to_string())) {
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
    session.limit(PATIENCE);
    Ok(Client::new(session))
}

/// The timeout of a query. Kubernetes gives a probe one second.
pub const PATIENCE: Duration = Duration::from_millis(700);
/// How long a result is cached.
const FRESH: Duration = Duration::from_millis(100);
