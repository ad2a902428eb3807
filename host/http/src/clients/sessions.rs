//! A pool of blocking clients, each of which serves one request at a time.

use std::mem::DropGuard;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use coracle_machines::store::{Command, LOCK_PREFIX};
use coracle_server::Failure;
use coracle_server::internal::SessionInternals;
use coracle_store::internal::{CommandError, Committed, Request, Transport as _, complete};
use coracle_store::{Client, StoreError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::RequestError;
use crate::backend::Backend;

/// The pool.
///
/// The cluster keeps a session for each client that changes something, and evicts the idlest when
/// it has too many. So clients are reused, and changes prefer those that already have a session.
pub struct Sessions {
    backend: Arc<dyn Backend>,
    idle: Mutex<Vec<Pooled>>,
    permits: Arc<Semaphore>,
    /// Whether the last change went unanswered.
    is_silent: AtomicBool,
}

struct Pooled {
    client: Client,
    /// The time of its last command. Without one it has no session in the cluster.
    last_change: Option<Instant>,
}

/// A client that a request has borrowed. It returns to the pool once the request is over and no
/// thread uses it any more.
pub struct Loan(Arc<Mutex<ReturnOnDrop>>);

type ReturnOnDrop = DropGuard<Borrowed, fn(Borrowed)>;

struct Borrowed {
    pooled: Pooled,
    /// Whether its commands are [changes](super::Clients::writer), which show if the cluster is down.
    is_for_changes: bool,
    /// Whether its session belongs to a token, so that it must not be reused.
    is_retired: bool,
    sessions: Arc<Sessions>,
    _permit: OwnedSemaphorePermit,
}

impl Sessions {
    pub fn new(backend: Arc<dyn Backend>) -> Arc<Self> {
        Arc::new(Self {
            backend,
            idle: Mutex::default(),
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT)),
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

    pub fn set_silent(&self, is_silent: bool) {
        self.is_silent.store(is_silent, Ordering::Relaxed);
    }

    /// Lends an idle client, or else a new one.
    pub async fn borrow(self: &Arc<Self>, is_change: bool) -> Result<Loan, RequestError> {
        let permit = timeout(QUEUE_TIMEOUT, Arc::clone(&self.permits).acquire_owned()).await;
        let Ok(Ok(permit)) = permit else { return Err(RequestError::Busy) };
        let pooled = match self.take(is_change) {
            Some(pooled) => pooled,
            None => {
                let mut session = self.backend.session().map_err(RequestError::NoClient)?;
                session.limit_refusals(REFUSAL_LIMIT);
                Pooled { client: Client::new(session), last_change: None }
            }
        };
        let borrowed = Borrowed {
            pooled,
            is_for_changes: is_change,
            is_retired: false,
            sessions: Arc::clone(self),
            _permit: permit,
        };
        Ok(Loan(Arc::new(Mutex::new(DropGuard::new(borrowed, Borrowed::return_to_pool)))))
    }

    fn take(&self, is_change: bool) -> Option<Pooled> {
        let mut idle = lock(&self.idle);
        idle.retain_mut(|idle| !self.backend.is_outdated(idle.client.session()));
        // The most recently used one, so that the other sessions can expire.
        let preferred = idle.iter().rposition(|idle| idle.last_change.is_some() == is_change);
        preferred.or(idle.len().checked_sub(1)).map(|position| idle.remove(position))
    }
}

impl Loan {
    /// Calls a function that does not block with the client.
    pub fn with<T>(&self, call: impl FnOnce(&mut Client) -> T) -> T {
        call(&mut lock(&self.0).pooled.client)
    }

    /// Runs reads on a thread where they may block. Each may take as long as `limit`.
    ///
    /// # Errors
    /// Those of `read`.
    pub async fn read<T: Send + 'static>(
        &self,
        limit: Duration,
        read: impl FnOnce(&mut Client) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.run(move |borrowed| {
            borrowed.pooled.client.session().limit(limit);
            read(&mut borrowed.pooled.client)
        })
        .await
    }

    pub(super) async fn submit(
        &self,
        limit: Duration,
        request: Request,
    ) -> Result<Committed, CommandError> {
        self.run(move |borrowed| borrowed.submit(limit, request)).await
    }

    async fn run<T: Send + 'static, E: From<StoreError> + Send + 'static>(
        &self,
        work: impl FnOnce(&mut Borrowed) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let shared = Arc::clone(&self.0);
        spawn_blocking(move || work(&mut lock(&shared))).await.unwrap_or_else(|error| {
            lock(&self.0).is_retired = true;
            Err(StoreError::from(Failure::unknown(error.to_string())).into())
        })
    }
}

impl Borrowed {
    fn submit(&mut self, limit: Duration, request: Request) -> Result<Committed, CommandError> {
        let is_outage = self.is_for_changes && self.sessions.is_silent();
        let needs_probe = |last_change: Instant| is_outage || last_change.elapsed() > MAX_IDLE;
        match request {
            Request::Resume(_) => self.is_retired = true,
            // Its session may have been evicted, or the cluster may be down.
            Request::Command { .. } if self.pooled.last_change.is_some_and(needs_probe) => {
                self.probe()?;
            }
            Request::Command { .. } => {}
        }
        self.pooled.client.session().limit(limit);
        self.pooled.last_change = Some(Instant::now());
        let result = complete(self.pooled.client.submit(request));
        self.is_retired |= result.as_ref().is_err_and(|failed| failed.error.is_unknown());
        if self.is_for_changes && result.is_ok() {
            self.sessions.set_silent(false);
        }
        result
    }

    /// Commits a no-op in the client's session. If that has expired, the next command opens another.
    fn probe(&mut self) -> Result<(), StoreError> {
        // Locks work without the required copies, and so must their no-op. No lock has this key.
        let needs_copies = self.is_for_changes;
        let no_op =
            if needs_copies { Command::Sum(0, 0) } else { Command::Delete { key: LOCK_PREFIX } };
        let bytes = postcard::to_vec(&no_op).unwrap_or_default();
        let client = &mut self.pooled.client;
        client.session().limit(PROBE_TIMEOUT);
        match complete(client.submit(Request::Command { bytes, epoch: None, needs_copies })) {
            Err(CommandError { error: StoreError::Failure(failure), token })
                if token.is_some() || matches!(failure, Failure::Refused(_)) =>
            {
                Err(failure.without_effect().into())
            }
            _ => Ok(()),
        }
    }

    fn return_to_pool(self) {
        if !self.is_retired {
            lock(&self.sessions.idle).push(self.pooled);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The maximum number of clients in use. Further requests queue.
const MAX_CONCURRENT: usize = 64;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the cluster may take for one request.
pub const TIMEOUT: Duration = Duration::from_secs(5);
const REFUSAL_LIMIT: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// After this time, other clients may have evicted a session.
const MAX_IDLE: Duration = Duration::from_secs(30);
