//! Other protocols behind a gateway's listener, tokens and certificate.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use axum::body::Bytes;
use axum::http::{Request, StatusCode};
use coracle_server::internal::{Admission, Admitted, Class};
use hyper::body::Incoming;
use tokio::select;
use tokio::sync::OwnedSemaphorePermit;

use super::access::Grant;
use super::bodies::{Lane, Parts};
use super::frontend::Frontend;
use super::slots::Slot;
use super::write_timeout::Stream;
use crate::budget::Reservation;

/// A protocol for [`Gateway::with_protocol`](crate::Gateway::with_protocol). It checks tokens itself.
pub trait Protocol: Send + Sync + 'static {
    /// Its name in the log.
    fn name(&self) -> &'static str;

    /// The protocols to offer in a TLS handshake, the preferred one first.
    fn alpn(&self) -> &'static [&'static str];

    /// The admission of its node.
    fn admission(&self) -> Arc<Admission>;

    /// Serves a connection, after any TLS handshake.
    fn serve(
        self: Arc<Self>,
        stream: Box<dyn Stream>,
        peer: Arc<Peer>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// The gateway's access control and limits, for one connection.
pub struct Peer {
    frontend: Arc<Frontend>,
    slot: Arc<Slot>,
    requests: AtomicUsize,
    is_certified: bool,
    lasting: Mutex<Weak<OwnedSemaphorePermit>>,
    pub(super) parts: Parts,
}

/// Protects a connection from being evicted as idle.
pub struct Busy(Arc<Peer>);

/// Counts a connection as one with a call that never ends by itself.
pub struct Lasting {
    _permit: Arc<OwnedSemaphorePermit>,
}

impl Peer {
    pub(super) fn new(frontend: Arc<Frontend>, slot: Arc<Slot>, is_certified: bool) -> Arc<Self> {
        let parts = frontend.bodies.parts();
        let (requests, lasting) = Default::default();
        Arc::new(Self { frontend, slot, requests, is_certified, lasting, parts })
    }

    /// Waits until the client stalls on memory that another needs. HTTP/2's flow control lets it do
    /// that without ever blocking a write.
    pub(super) async fn starves_others(&self) {
        select! {
            biased;
            () = self.starves_lane(Lane::Responses) => {}
            () = self.starves_lane(Lane::Streams) => {}
        }
    }

    async fn starves_lane(&self, lane: Lane) {
        loop {
            self.parts.holdings(lane).stalled(self.frontend.limits.stall).await;
            let is_full = lane == Lane::Responses && self.frontend.admission.is_full();
            if is_full || self.frontend.bodies.is_contended(lane, &self.parts) {
                return;
            }
        }
    }

    /// Whether requests need a token. They do not if the client has shown a valid certificate.
    #[must_use]
    pub fn needs_token(&self) -> bool {
        !self.is_certified && !self.frontend.access.is_open()
    }

    /// Whether a token is valid, and not just for monitoring.
    #[must_use]
    pub fn accepts(&self, token: &str) -> bool {
        self.grant(token).is_some()
    }

    /// Like `accepts`, but returns what [`revoked`](Self::revoked) needs.
    #[must_use]
    pub fn grant(&self, token: &str) -> Option<Grant> {
        self.frontend.access.grant(token)
    }

    /// Waits until a token is no longer accepted.
    pub async fn revoked(&self, grant: &Grant) {
        let access = &self.frontend.access;
        access.until(|| !access.honours(grant)).await;
    }

    /// Why a request must be refused because a browser may have sent it for another site.
    #[must_use]
    pub fn foreign<B>(&self, request: &Request<B>) -> Option<&'static str> {
        self.frontend.access.foreign(request)
    }

    /// Marks a request as in progress, until the result is dropped.
    #[must_use]
    pub fn busy(self: &Arc<Self>) -> Busy {
        if self.requests.fetch_add(1, Ordering::Relaxed) == 0 {
            self.slot.begin();
        }
        Busy(Arc::clone(self))
    }

    /// Allows a lasting call, unless that leaves too few connections to other requests.
    #[must_use]
    pub fn keep(&self, class: Class) -> Option<Lasting> {
        let mut shared = self.lasting.lock().unwrap_or_else(PoisonError::into_inner);
        let permit =
            shared.upgrade().or_else(|| self.frontend.connections.keep(class).map(Arc::new))?;
        *shared = Arc::downgrade(&permit);
        Some(Lasting { _permit: permit })
    }

    /// Keeps `admitted` until a response has been sent. The client must read it if others wait.
    #[must_use]
    pub fn attach(&self, response: Bytes, admitted: impl Send + 'static) -> Bytes {
        let hold = self.parts.holdings(Lane::Responses).add(Reservation::default());
        Bytes::from_owner(Attached(response, (admitted, hold)))
    }

    /// Reads a body of at most `limit` bytes. Keep the reservation until it is processed.
    ///
    /// # Errors
    /// A status and a reason if it is too long or too slow, or no memory becomes free for it.
    pub async fn read(
        &self,
        body: Incoming,
        limit: usize,
        admitted: &mut Admitted,
    ) -> Result<(Bytes, Reservation), (StatusCode, String)> {
        let read = self.frontend.bodies.read(body, limit, Some(&self.parts), admitted).await;
        read.map_err(|problem| (problem.status(), problem.why()))
    }

    /// Waits for the memory of a response. `None` if none becomes free in time.
    pub async fn reserve(&self, bytes: usize) -> Option<Reservation> {
        self.frontend.bodies.reserve(bytes, &self.parts).await
    }

    /// Waits for the memory to build a response. `None` if none becomes free in time.
    pub async fn claim(&self, lane: Lane, bytes: usize) -> Option<Reservation> {
        self.frontend.bodies.claim(lane, bytes, &self.parts).await
    }

    /// Raises a claim to `bytes` without waiting. If that fails, the claim is emptied.
    pub fn try_claim(&self, lane: Lane, claim: &mut Reservation, bytes: usize) -> bool {
        self.frontend.bodies.try_claim(lane, claim, bytes, &self.parts)
    }

    /// Marks a claim's response as ready. From now on, the client must read it if others wait.
    #[must_use]
    pub fn sending(&self, lane: Lane, claim: Reservation) -> Reservation {
        self.parts.sending(lane, claim)
    }

    /// Waits until shutdown begins.
    pub async fn ended(&self) {
        self.frontend.ended().await;
    }
}

struct Attached<T>(Bytes, T);

impl<T> AsRef<[u8]> for Attached<T> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        if self.0.requests.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.slot.end();
        }
    }
}
