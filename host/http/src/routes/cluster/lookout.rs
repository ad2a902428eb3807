//! Looks at the cluster, shared by all requests that come at the same time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_store::{Client, StoreError};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::clients::Clients;

/// Asks a node one question at a time, whatever the number of requests: a load balancer that asks too often costs
/// the node nothing. It has a session of its own, and waits for no other request.
pub struct Lookout<T> {
    ask: fn(&mut Client) -> Result<T, StoreError>,
    latest: Mutex<Latest<T>>,
}

/// What was seen last, and when that was over.
struct Latest<T> {
    seen: Option<(Instant, Seen<T>)>,
    client: Option<Client>,
}

/// What there is to see, or why there is nothing.
type Seen<T> = Result<Arc<T>, String>;

impl<T: Send + Sync + 'static> Lookout<T> {
    /// One that asks this.
    pub fn new(ask: fn(&mut Client) -> Result<T, StoreError>) -> Arc<Self> {
        Arc::new(Self { ask, latest: Mutex::new(Latest { seen: None, client: None }) })
    }

    /// What is to be seen now, or was a moment ago.
    ///
    /// # Errors
    /// Says why there is no answer, after [`PATIENCE`] at the latest where the node is stuck.
    pub async fn look(self: &Arc<Self>, clients: Arc<Clients>) -> Seen<T> {
        // In a task of its own: a client that gives up does not leave a look behind that nobody waits for, while the
        // next one begins another.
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

/// How long the node may take. Kubernetes gives a probe a second.
pub const PATIENCE: Duration = Duration::from_millis(700);
/// What was seen is as good as new for this long.
const FRESH: Duration = Duration::from_millis(100);
