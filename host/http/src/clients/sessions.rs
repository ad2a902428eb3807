//! A pool of blocking clients, each of which serves one request at a time.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use coracle_machines::store::{Command, Response};
use coracle_server::Failure;
use coracle_store::{Client, StoreError};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use super::RequestError;
use super::threads::Threads;
use crate::backend::Backend;

/// The pool.
///
/// The cluster keeps a session for each client that changes something, and evicts the idlest when
/// it has too many. So clients are reused, and changes prefer those that already have a session.
pub struct Sessions {
    backend: Arc<dyn Backend>,
    idle: Mutex<Vec<Idle>>,
    permits: Arc<Semaphore>,
    threads: Threads,
    /// Whether the last change went unanswered.
    is_silent: AtomicBool,
}

/// A client that is not in use.
struct Idle {
    client: Client,
    /// The time of its last change. Without one it has no session in the cluster.
    changed: Option<Instant>,
}

/// What a client is needed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Read,
    Change,
    /// To resume a command in another client's session.
    Resume,
}

impl Sessions {
    pub fn new(backend: Arc<dyn Backend>) -> Arc<Self> {
        Arc::new(Self {
            backend,
            idle: Mutex::default(),
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT)),
            threads: Threads::default(),
            is_silent: AtomicBool::new(false),
        })
    }

    pub fn backend(&self) -> &dyn Backend {
        &*self.backend
    }

    /// Whether the last change went unanswered. The next answered one clears this.
    pub fn is_silent(&self) -> bool {
        self.is_silent.load(Ordering::Relaxed)
    }

    pub fn note_silence(&self) {
        self.is_silent.store(true, Ordering::Relaxed);
    }

    /// Runs `work` with a client, on a thread where it may block.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        purpose: Purpose,
        work: impl FnOnce(&mut Client) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, RequestError> {
        let permit = timeout(QUEUE_TIMEOUT, Arc::clone(&self.permits).acquire_owned()).await;
        let Ok(Ok(permit)) = permit else { return Err(RequestError::Busy) };
        let sessions = Arc::clone(self);
        let (sender, outcome) = oneshot::channel();
        let job = move || {
            let idle = sessions.take(purpose).map_err(RequestError::NoClient);
            let outcome = idle.and_then(|idle| sessions.execute(purpose, idle, work));
            drop(permit);
            // The HTTP client may have disconnected.
            let _sent = sender.send(outcome);
        };
        self.threads.run(Box::new(job)).map_err(RequestError::NoClient)?;
        outcome.await.unwrap_or_else(|_| {
            let why = "the request has failed".to_owned();
            Err(RequestError::Store(Failure::Unknown(why).into(), None))
        })
    }

    fn execute<T>(
        &self,
        purpose: Purpose,
        mut idle: Idle,
        work: impl FnOnce(&mut Client) -> Result<T, StoreError>,
    ) -> Result<T, RequestError> {
        if purpose == Purpose::Change
            && self.needs_probe(&idle)
            && let Err(failure) = probe(&mut idle.client)
        {
            self.note_silence();
            self.lock().push(idle);
            return Err(RequestError::Store(failure.into(), None));
        }
        let result = work(&mut idle.client);
        if purpose == Purpose::Change {
            let is_silent = matches!(result, Err(StoreError::Failure(_)));
            self.is_silent.store(is_silent, Ordering::Relaxed);
            idle.changed = Some(Instant::now());
        }
        let is_resumed = purpose == Purpose::Resume;
        let token = match &result {
            Err(error) if error.is_unknown() && is_resumed => idle.client.session().token(),
            // The session now belongs to the token, so the client is not reused.
            Err(error) if error.is_unknown() => idle.client.token(),
            _ if is_resumed => None,
            _ => {
                self.lock().push(idle);
                None
            }
        };
        result.map_err(|error| RequestError::Store(error, token))
    }

    /// Whether the client's session may have been evicted, or the cluster may be down.
    fn needs_probe(&self, idle: &Idle) -> bool {
        idle.changed.is_some_and(|changed| self.is_silent() || changed.elapsed() > MAX_IDLE)
    }

    fn take(&self, purpose: Purpose) -> io::Result<Idle> {
        if purpose != Purpose::Resume {
            let mut idle = self.lock();
            idle.retain_mut(|idle| !self.backend.is_outdated(idle.client.session()));
            let fits = |idle: &Idle| idle.changed.is_some() == (purpose == Purpose::Change);
            // The most recently used one, so that the other sessions can expire.
            if let Some(position) = idle.iter().rposition(fits).or(idle.len().checked_sub(1)) {
                return Ok(idle.remove(position));
            }
        }
        let mut session = self.backend.session()?;
        session.limit(TIMEOUT);
        session.limit_refusals(REFUSAL_LIMIT);
        Ok(Idle { client: Client::new(session), changed: None })
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Idle>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Commits a no-op in the client's session. If that has expired, the next change opens another.
fn probe(client: &mut Client) -> Result<(), Failure> {
    let nothing = postcard::to_vec(&Command::Sum(0, 0)).unwrap_or_default();
    let session = client.session();
    session.limit(PROBE_TIMEOUT);
    let answered = session.change::<Response>(nothing);
    session.limit(TIMEOUT);
    match answered {
        Err(failure) if session.token().is_some() => Err(failure.unnoticed()),
        Err(failure @ Failure::Refused(_)) => Err(failure),
        _ => Ok(()),
    }
}

/// The maximum number of clients in use. Further requests queue.
const MAX_CONCURRENT: usize = 64;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the cluster may take for one operation.
pub const TIMEOUT: Duration = Duration::from_secs(5);
const REFUSAL_LIMIT: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// After this time, other clients may have evicted a session.
const MAX_IDLE: Duration = Duration::from_secs(30);
