//! Clients of the cluster, each for one request at a time.

mod threads;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use coracle_machines::store::{Command, Response};
use coracle_server::Failure;
use coracle_store::{Client, StoreError};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use crate::backend::Backend;
use threads::Threads;

/// Clients that requests share. A client blocks, so each request uses it in a thread that waits for nothing
/// else.
///
/// The cluster remembers a session for each client that changes something, and forgets the one that was silent
/// longest when it has too many. So clients are kept and used again, those with a session for changes first.
pub struct Clients {
    backend: Arc<dyn Backend>,
    idle: Mutex<Vec<Idle>>,
    places: Arc<Semaphore>,
    threads: Threads,
    /// Whether the cluster has not answered the last change.
    is_silent: AtomicBool,
}

/// A client that waits for a request.
struct Idle {
    client: Client,
    /// When it changed something last, if it has ever done so: then it has a session.
    changed: Option<Instant>,
}

/// Why a request has no outcome.
#[derive(Debug)]
pub enum RequestError {
    /// As the client says, with the token that finds out the outcome where that is unknown.
    Store(StoreError, Option<String>),
    /// More requests than the gateway takes at a time wait for the cluster; nothing happened.
    Busy,
    /// There is no client; nothing happened.
    NoClient(io::Error),
}

/// What a request wants of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aim {
    Read,
    Change,
    /// To go on with a command in the session of another client.
    Resume,
}

impl Clients {
    /// None yet.
    pub fn new(backend: Arc<dyn Backend>) -> Arc<Self> {
        let places = Arc::new(Semaphore::new(MAX_AT_ONCE));
        let is_silent = AtomicBool::new(false);
        Arc::new(Self {
            backend,
            idle: Mutex::default(),
            places,
            threads: Threads::default(),
            is_silent,
        })
    }

    /// The cluster behind them.
    pub fn backend(&self) -> &dyn Backend {
        &*self.backend
    }

    /// Has a client do this, in a thread where it may block. What changes something is for
    /// [`change`](Self::change).
    ///
    /// # Errors
    /// Those of the work, and [`Trouble::Busy`] when no client was free in time.
    pub async fn with<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Client) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, RequestError> {
        self.run(Aim::Read, work).await
    }

    /// The same for a change. When the cluster is known to be silent, it is not sent before something harmless
    /// was answered: so most requests during an outage are told that nothing happened.
    ///
    /// # Errors
    /// As [`with`](Self::with).
    pub async fn change<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Client) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, RequestError> {
        self.run(Aim::Change, work).await
    }

    /// Has a client of its own go on with a command whose outcome is unknown.
    ///
    /// # Errors
    /// As [`with`](Self::with).
    pub async fn resume<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Client) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, RequestError> {
        self.run(Aim::Resume, work).await
    }

    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        aim: Aim,
        work: impl FnOnce(&mut Client) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, RequestError> {
        let place = timeout(LONGEST_WAIT, Arc::clone(&self.places).acquire_owned()).await;
        let Ok(Ok(place)) = place else { return Err(RequestError::Busy) };
        let clients = Arc::clone(self);
        let (sender, outcome) = oneshot::channel();
        let job = move || {
            let idle = clients.take(aim).map_err(RequestError::NoClient);
            let outcome = idle.and_then(|idle| clients.done(aim, idle, work));
            drop(place);
            // Nobody may wait for it any more.
            let _sent = sender.send(outcome);
        };
        self.threads.run(job).map_err(RequestError::NoClient)?;
        outcome.await.unwrap_or_else(|_| {
            let why = "the request has failed".to_owned();
            Err(RequestError::Store(Failure::Unknown(why).into(), None))
        })
    }

    fn done<T>(
        &self,
        aim: Aim,
        mut idle: Idle,
        work: impl FnOnce(&mut Client) -> Result<T, StoreError>,
    ) -> Result<T, RequestError> {
        if aim == Aim::Change
            && self.is_in_doubt(&idle)
            && let Err(failure) = wake(&mut idle.client)
        {
            self.is_silent.store(true, Ordering::Relaxed);
            self.lock().push(idle);
            return Err(RequestError::Store(failure.into(), None));
        }
        let result = work(&mut idle.client);
        if aim == Aim::Change {
            let is_silent = matches!(result, Err(StoreError::Failure(_)));
            self.is_silent.store(is_silent, Ordering::Relaxed);
            idle.changed = Some(Instant::now());
        }
        let token = match &result {
            Err(error) if error.is_unknown() && aim == Aim::Resume => idle.client.session().token(),
            // Its session is for this command, and for those that ask for its outcome.
            Err(error) if error.is_unknown() => idle.client.token(),
            _ if aim == Aim::Resume => None,
            _ => {
                self.lock().push(idle);
                None
            }
        };
        result.map_err(|error| RequestError::Store(error, token))
    }

    /// Whether its session may have ended, or the cluster may not answer.
    fn is_in_doubt(&self, idle: &Idle) -> bool {
        let is_old = |changed: Instant| changed.elapsed() > LONGEST_TRUST;
        let is_silent = self.is_silent.load(Ordering::Relaxed);
        idle.changed.is_some_and(|changed| is_silent || is_old(changed))
    }

    /// A client that is shared with nobody.
    ///
    /// # Errors
    /// When there is no socket for it.
    pub fn new_client(&self) -> io::Result<Client> {
        let mut session = self.backend.session()?;
        session.limit(PATIENCE);
        session.limit_refusals(REFUSAL_LIMIT);
        Ok(Client::new(session))
    }

    fn take(&self, aim: Aim) -> io::Result<Idle> {
        if aim == Aim::Resume {
            return Ok(Idle { client: self.new_client()?, changed: None });
        }
        let mut idle = self.lock();
        let fits = |idle: &Idle| idle.changed.is_some() == (aim == Aim::Change);
        // The one that was used last, so that the others can be forgotten.
        let place = idle.iter().rposition(fits).or(idle.len().checked_sub(1));
        if let Some(place) = place {
            return Ok(idle.remove(place));
        }
        drop(idle);
        Ok(Idle { client: self.new_client()?, changed: None })
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Idle>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Has the cluster do something without an effect, in the session of this client. If the session has ended, the
/// next change begins another one.
fn wake(client: &mut Client) -> Result<(), Failure> {
    let nothing = postcard::to_stdvec(&Command::Sum(0, 0)).unwrap_or_default();
    let session = client.session();
    session.limit(WAKING);
    let answered = session.change::<Response>(nothing);
    session.limit(PATIENCE);
    match answered {
        Err(failure) if session.token().is_some() => Err(failure.unnoticed()),
        Err(failure @ Failure::Refused(_)) => Err(failure),
        _ => Ok(()),
    }
}

/// Requests that the cluster is asked for at a time; more wait for their turn.
const MAX_AT_ONCE: usize = 64;
/// How long a request waits for its turn.
const LONGEST_WAIT: Duration = Duration::from_secs(2);
/// How long the cluster may take for one.
const PATIENCE: Duration = Duration::from_secs(5);
const REFUSAL_LIMIT: Duration = Duration::from_secs(1);
/// How long a cluster that was silent may take to show that it answers again.
const WAKING: Duration = Duration::from_secs(2);
/// After this time other clients may have pushed a session out.
const LONGEST_TRUST: Duration = Duration::from_secs(30);
