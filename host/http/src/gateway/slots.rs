//! The connection limits, and the eviction of idle connections.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use coracle_server::internal::Class;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// A number of connections, which several gateways can share.
#[derive(Debug)]
pub struct Connections {
    limit: usize,
    taken: Mutex<Occupied>,
    /// For connections with calls that never end by themselves. They leave an eighth to others.
    lasting: Arc<Semaphore>,
}

/// One gateway's use of its [`Connections`].
#[derive(Debug)]
pub struct Slots {
    all: Arc<Connections>,
    open: AtomicUsize,
}

#[derive(Debug, Default)]
struct Occupied {
    next: u64,
    slots: HashMap<u64, Arc<Slot>>,
}

/// The slot of one connection.
#[derive(Debug)]
pub struct Slot {
    state: Mutex<State>,
    evicted: Notify,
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
pub struct SlotGuard {
    slots: Arc<Slots>,
    id: u64,
    pub slot: Arc<Slot>,
}

impl Connections {
    /// Allows this many connections.
    #[must_use]
    pub fn new(limit: usize) -> Arc<Self> {
        let lasting = Semaphore::new((limit - limit / 8).min(Semaphore::MAX_PERMITS));
        Arc::new(Self { limit, taken: Mutex::default(), lasting: Arc::new(lasting) })
    }

    /// Counts a connection as one with a lasting call, unless too many are. Watches leave a
    /// further eighth to renewals and locks.
    pub(super) fn keep(&self, class: Class) -> Option<OwnedSemaphorePermit> {
        let reserve = if class == Class::Reserved { 0 } else { self.limit / 4 - self.limit / 8 };
        let has_room = self.lasting.available_permits() > reserve.min(Semaphore::MAX_PERMITS / 2);
        Arc::clone(&self.lasting).try_acquire_owned().ok().filter(|_| has_room)
    }
}

impl Slots {
    pub const fn new(all: Arc<Connections>) -> Self {
        Self { all, open: AtomicUsize::new(0) }
    }

    /// Takes a free slot, or evicts the connection that has been idle longest. `None` if all are
    /// busy.
    pub fn claim(self: &Arc<Self>) -> Option<SlotGuard> {
        let mut taken = self.lock();
        if taken.slots.len() >= self.all.limit {
            taken.evict_idle()?;
        }
        let id = taken.next;
        taken.next += 1;
        let state = Mutex::new(State::Waiting(Instant::now()));
        let slot = Arc::new(Slot { state, evicted: Notify::new() });
        taken.slots.insert(id, Arc::clone(&slot));
        drop(taken);
        self.open.fetch_add(1, Ordering::Relaxed);
        Some(SlotGuard { slots: Arc::clone(self), id, slot })
    }

    /// Closes the connection that has been idle longest, if there is one.
    pub fn evict_idle(&self) -> bool {
        self.lock().evict_idle().is_some()
    }

    pub fn are_all_free(&self) -> bool {
        self.open.load(Ordering::Relaxed) == 0
    }

    fn lock(&self) -> MutexGuard<'_, Occupied> {
        self.all.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Occupied {
    fn evict_idle(&mut self) -> Option<()> {
        let idle = self.slots.iter().filter_map(|(id, slot)| match slot.state() {
            State::Waiting(since) if since.elapsed() >= MIN_IDLE => Some((since, *id)),
            State::Waiting(_) | State::Answering | State::Streaming => None,
        });
        let (_, id) = idle.min()?;
        self.slots.remove(&id)?.evicted.notify_one();
        Some(())
    }
}

impl Slot {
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

    /// Whether no request is in progress.
    pub fn is_idle(&self) -> bool {
        matches!(self.state(), State::Waiting(_))
    }

    /// Waits until the connection is evicted.
    pub async fn evicted(&self) {
        self.evicted.notified().await;
    }

    fn state(&self) -> State {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, state: State) {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        self.slots.lock().slots.remove(&self.id);
        self.slots.open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A connection that has been idle for less time may be about to send a request.
const MIN_IDLE: Duration = Duration::from_secs(1);
