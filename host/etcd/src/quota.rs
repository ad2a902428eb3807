//! Limits on what a connection and a node keep open.

use std::sync::{Arc, OnceLock};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::{self, Error, Result};

/// The open streams, the watches, the brief calls and the anonymous calls of a connection.
#[derive(Clone)]
pub struct Quota {
    streams: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    calls: Arc<Semaphore>,
    anonymous: Arc<Semaphore>,
    /// Exists once the connection has used a lease.
    lock_steps: Arc<OnceLock<Arc<Semaphore>>>,
}

/// The open streams of a node. Each kind has its own limit, so that watches leave room for renewals.
pub struct NodeStreams([Arc<Semaphore>; 3]);

#[derive(Clone, Copy)]
pub enum StreamKind {
    Watch,
    /// Renewals, and calls that wait for a lock.
    Lease,
    Health,
}

/// Counts against a quota until it is dropped.
pub type Ticket = OwnedSemaphorePermit;

impl Quota {
    pub fn new() -> Self {
        let counts = [MAX_STREAMS as usize, MAX_WATCHES / 2, MAX_CALLS, MAX_ANONYMOUS];
        let [streams, watches, calls, anonymous] = counts.map(|it| Arc::new(Semaphore::new(it)));
        Self { streams, watches, calls, anonymous, lock_steps: Arc::default() }
    }

    /// Admits an ordinary call. The limit keeps one connection from taking all of the node's slots.
    pub fn call(&self) -> Result<Ticket> {
        Arc::clone(&self.calls).try_acquire_owned().map_err(|_| error::TOO_MANY_REQUESTS)
    }

    pub fn note_lease(&self) {
        self.lock_steps.get_or_init(|| Arc::new(Semaphore::new(1)));
    }

    /// Admits one change at a time from a lease's holder, even while other calls flood the node.
    pub fn lock_step(&self) -> Option<Ticket> {
        Arc::clone(self.lock_steps.get()?).try_acquire_owned().ok()
    }

    /// Admits a call that can stay open for any time.
    pub fn stream(&self) -> Result<Ticket> {
        let why = "this connection has reached its limit of 16,384 open streams: open another one";
        Arc::clone(&self.streams).try_acquire_owned().map_err(|_| Error::exhausted(why))
    }

    /// Admits a call that skips the check of its token.
    pub fn anonymous(&self) -> Result<Ticket> {
        let why = "this connection has reached its limit of 1,024 calls without a token";
        Arc::clone(&self.anonymous).try_acquire_owned().map_err(|_| Error::exhausted(why))
    }

    pub fn watch(&self) -> Option<Ticket> {
        Arc::clone(&self.watches).try_acquire_owned().ok()
    }
}

impl NodeStreams {
    pub fn new() -> Self {
        Self([(); 3].map(|()| Arc::new(Semaphore::new(MAX_NODE_STREAMS))))
    }

    pub fn open(&self, kind: StreamKind) -> Result<Ticket> {
        let why = "this node has reached its limit of 65,536 such streams: try another node";
        Arc::clone(&self.0[kind as usize]).try_acquire_owned().map_err(|_| Error::exhausted(why))
    }
}

pub const MAX_STREAMS: u32 = 16_384;
/// The watches of a node. One connection may have half of them.
pub const MAX_WATCHES: usize = 65_536;
const MAX_ANONYMOUS: usize = 1024;
const MAX_CALLS: usize = 8192;
const MAX_NODE_STREAMS: usize = 65_536;
