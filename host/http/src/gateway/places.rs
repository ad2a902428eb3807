//! The connection limit, and the eviction of idle connections.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// The slots of all connections.
#[derive(Debug)]
pub struct Places {
    most: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    next: u64,
    places: HashMap<u64, Arc<Place>>,
}

/// The slot of one connection.
#[derive(Debug)]
pub struct Place {
    state: Mutex<State>,
    wanted: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Idle since this time: no complete request head has arrived.
    Waiting(Instant),
    /// A request is in progress.
    Answering,
    /// An open-ended response is being sent.
    Streaming,
}

/// Frees its slot when it is dropped.
#[derive(Debug)]
pub struct Claim {
    places: Arc<Places>,
    id: u64,
    pub place: Arc<Place>,
}

impl Places {
    pub fn new(most: usize) -> Self {
        Self { most, taken: Mutex::default() }
    }

    /// Takes a free slot, or evicts the connection that has been idle longest. `None` if all are
    /// busy.
    pub fn claim(self: &Arc<Self>) -> Option<Claim> {
        let mut taken = self.lock();
        if taken.places.len() >= self.most {
            taken.give_up_one()?;
        }
        let id = taken.next;
        taken.next += 1;
        let state = Mutex::new(State::Waiting(Instant::now()));
        let place = Arc::new(Place { state, wanted: Notify::new() });
        taken.places.insert(id, Arc::clone(&place));
        drop(taken);
        Some(Claim { places: Arc::clone(self), id, place })
    }

    /// Closes the connection that has been idle longest, if there is one.
    pub fn give_up_one(&self) -> bool {
        self.lock().give_up_one().is_some()
    }

    pub fn are_free(&self) -> bool {
        self.lock().places.is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Taken {
    fn give_up_one(&mut self) -> Option<()> {
        let idle = self.places.iter().filter_map(|(id, place)| match place.state() {
            State::Waiting(since) if since.elapsed() >= SHORTEST_WAIT => Some((since, *id)),
            State::Waiting(_) | State::Answering | State::Streaming => None,
        });
        let (_, id) = idle.min()?;
        self.places.remove(&id)?.wanted.notify_one();
        Some(())
    }
}

impl Place {
    /// Marks the start of a request.
    pub fn begin(&self) {
        self.set(State::Answering);
    }

    /// Marks the response as open-ended.
    pub fn stream(&self) {
        self.set(State::Streaming);
    }

    /// Marks the end of the response.
    pub fn end(&self) {
        self.set(State::Waiting(Instant::now()));
    }

    /// Whether a request with a finite response is in progress.
    pub fn is_answering(&self) -> bool {
        self.state() == State::Answering
    }

    /// Waits until the connection is evicted.
    pub async fn wanted(&self) {
        self.wanted.notified().await;
    }

    fn state(&self) -> State {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, state: State) {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.places.lock().places.remove(&self.id);
    }
}

/// A connection that has been idle for less time may be about to send a request.
const SHORTEST_WAIT: Duration = Duration::from_secs(1);
