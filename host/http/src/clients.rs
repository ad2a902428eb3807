//! The gateway's access to the cluster.
//!
//! A request takes a [`Link`], and runs the store's operations over it. That leads to the member in
//! this process if there is one, and otherwise through a session. Sessions also serve all requests
//! during an outage, because they can find out and report its cause.

mod link;
mod member;
mod sessions;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use coracle_store::StoreError;
use coracle_store::internal::{CommandError, LocalMember};
use tokio::time::timeout;

use crate::backend::Backend;
use crate::batcher::Batcher;
use crate::budget::{BUFFER_BYTES, Budget, Reservation, SHORT_BYTES};
pub use link::Link;
use link::Route;
use member::Member;
use sessions::Sessions;
pub use sessions::{Loan, TIMEOUT};

/// The clients that all requests share.
pub struct Clients {
    member: Option<Member>,
    sessions: Arc<Sessions>,
    /// The long values of lists and watches, while they are sent.
    pub streams: Budget,
    /// The long values that lists keep until they are sent.
    pub listed: Budget,
    /// The keys and short values of lists with many keys. They share that memory with the store
    /// until it replaces them.
    pub long_lists: Budget,
}

/// Why a request has failed.
#[derive(Debug)]
pub enum RequestError {
    /// The client's error, with a token for a retry if the outcome is unknown.
    Store(CommandError),
    /// Too many requests are waiting for the cluster; nothing happened.
    Busy,
    /// No session could be opened; nothing happened.
    NoClient(io::Error),
}

/// Waits for a share of a budget, but only for as long as a request may be queued.
pub async fn queue_for(budget: &Budget, bytes: usize) -> Result<Reservation, RequestError> {
    timeout(QUEUE_TIMEOUT, budget.reserve(bytes)).await.map_err(|_| RequestError::Busy)
}

impl Clients {
    pub fn new(backend: Arc<dyn Backend>) -> Arc<Self> {
        Arc::new(Self {
            member: backend.member().as_ref().map(Member::new),
            sessions: Sessions::new(backend),
            streams: Budget::new(BUFFER_BYTES, SHORT_BYTES),
            listed: Budget::new(BUFFER_BYTES, SHORT_BYTES),
            long_lists: Budget::new(4 * BUFFER_BYTES, SHORT_BYTES),
        })
    }

    pub fn backend(&self) -> &dyn Backend {
        self.sessions.backend()
    }

    /// The member in this process, whatever its state.
    pub fn local(&self) -> Option<&LocalMember> {
        self.member.as_ref().map(|member| &member.local)
    }

    /// The batcher of the member in this process, which the gateway must run.
    pub fn batcher(&self) -> Option<&Batcher> {
        self.member.as_ref().map(|member| &member.batcher)
    }

    /// A link for reads, locks and retries, which may work while changes do not.
    ///
    /// # Errors
    /// If it needs a session, and none is available.
    pub async fn link(&self) -> Result<Link<'_>, RequestError> {
        self.link_for(false).await
    }

    /// A link for changes. After one has failed, later ones are sent only once a no-op succeeds, so
    /// most requests during an outage learn that nothing happened.
    ///
    /// # Errors
    /// As for [`link`](Self::link).
    pub async fn writer(&self) -> Result<Link<'_>, RequestError> {
        self.link_for(true).await
    }

    /// Borrows a session, for what a member's handle cannot do.
    ///
    /// # Errors
    /// If none is available.
    pub async fn session(&self) -> Result<Loan, RequestError> {
        self.sessions.borrow(false).await
    }

    /// Like [`link`](Self::link), but always through a session.
    ///
    /// # Errors
    /// If none is available.
    pub async fn session_link(&self) -> Result<Link<'_>, RequestError> {
        Ok(Link::new(Route::Session(self.session().await?), None))
    }

    async fn link_for(&self, is_change: bool) -> Result<Link<'_>, RequestError> {
        let is_outage = is_change && self.sessions.is_silent();
        let route = match &self.member {
            Some(member) if member.is_connected() && !is_outage => Route::Member(&member.local),
            _ => Route::Session(self.sessions.borrow(is_change).await?),
        };
        Ok(Link::new(route, is_change.then_some(&self.sessions)))
    }
}

impl From<StoreError> for RequestError {
    fn from(error: StoreError) -> Self {
        Self::Store(error.into())
    }
}

impl From<CommandError> for RequestError {
    fn from(error: CommandError) -> Self {
        Self::Store(error)
    }
}

const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
