//! Limits on what one connection keeps open.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::{Error, Result};

/// The open streams, the watches and the anonymous calls of a connection.
#[derive(Clone)]
pub struct Quota {
    streams: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    anonymous: Arc<Semaphore>,
}

/// Counts against a quota until it is dropped.
pub type Ticket = OwnedSemaphorePermit;

impl Quota {
    pub fn new() -> Self {
        let [streams, watches, anonymous] = [MAX_STREAMS as usize, MAX_WATCHES / 2, MAX_ANONYMOUS]
            .map(|count| Arc::new(Semaphore::new(count)));
        Self { streams, watches, anonymous }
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

pub const MAX_STREAMS: u32 = 16_384;
/// The watches of a node. One connection may have half of them.
pub const MAX_WATCHES: usize = 65_536;
const MAX_ANONYMOUS: usize = 1024;
