//! The processing of a request before and after its route.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Request, Response, header};
use coracle_server::internal::{Admission, Class};
use hyper::body::{Frame, Incoming, SizeHint};
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::access::{Access, Grant};
use super::bodies::Bodies;
use super::certificate::Encryption;
use super::classes::{class_of, is_watch, refusal, too_many_watchers};
use super::protocol::Protocol;
use super::settings::{Limits, MAX_BODY_BYTES, MAX_TRANSACTION_BYTES};
use super::slots::{Connections, Slot};
use crate::reply::Problem;
use crate::routes::{Dispatcher, Stopping, events};

/// The state that all connections share.
pub struct Frontend {
    pub routes: Dispatcher,
    /// Takes the place of the routes.
    pub protocol: Option<Arc<dyn Protocol>>,
    pub access: Access,
    pub admission: Arc<Admission>,
    pub bodies: Bodies,
    pub connections: Arc<Connections>,
    pub limits: Limits,
    pub certificate: Option<Encryption>,
    pub ending: watch::Receiver<bool>,
}

impl Frontend {
    pub const fn is_encrypted(&self) -> bool {
        self.certificate.is_some()
    }

    /// Whether any response is waiting for memory that others hold.
    pub fn is_short_of_memory(&self) -> bool {
        self.bodies.has_waiting_response() || self.routes.has_waiting_stream()
    }

    /// Waits until shutdown begins.
    pub async fn ended(&self) {
        let mut ending = self.ending.clone();
        let _result = ending.wait_for(|is_requested| *is_requested).await;
    }

    pub fn is_ending(&self) -> bool {
        *self.ending.borrow()
    }

    /// Answers a request, and leaves the token that allows it in `grant`.
    pub async fn answer(
        &self,
        request: Request<Incoming>,
        slot: &Arc<Slot>,
        grant: &Mutex<Option<Grant>>,
    ) -> Response<Tracked> {
        slot.begin();
        let slot = Arc::clone(slot);
        let (given, denial) = match self.access.admit(&request) {
            Ok(given) => (given, None),
            Err(denial) => (None, Some(denial)),
        };
        *grant.lock().unwrap_or_else(PoisonError::into_inner) = given;
        let ((mut parts, body), mut watching) = (request.into_parts(), None);
        let mut response = match denial {
            Some(denial) => *denial,
            None => self.routed(&mut parts, body, &mut watching).await.unwrap_or_else(|problem| {
                events::respond(&parts.headers, Err(refusal(parts.uri.path(), problem)))
            }),
        };
        let headers = response.headers_mut();
        // Browsers must never run stored values as pages or scripts.
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
        if response.body().size_hint().exact().is_none() {
            slot.stream();
        }
        response.map(|body| Tracked { body, slot, _watching: watching })
    }

    /// Fails if the request does not reach its route.
    async fn routed(
        &self,
        parts: &mut Parts,
        body: Incoming,
        watching: &mut Option<OwnedSemaphorePermit>,
    ) -> Result<Response<Body>, Problem> {
        let mut admitted = self.admission.admit(class_of(&parts.method, parts.uri.path()))?;
        if is_watch(parts.uri.path()) {
            *watching = Some(self.connections.keep(Class::Read).ok_or_else(too_many_watchers)?);
        }
        if let Some(expiry) = self.certificate.as_ref().and_then(Encryption::expiry) {
            parts.extensions.insert(expiry);
        }
        if parts.method == Method::POST {
            parts.extensions.insert(Stopping(self.ending.clone()));
        }
        let limit =
            if parts.uri.path() == "/v1/txn" { MAX_TRANSACTION_BYTES } else { MAX_BODY_BYTES };
        let (body, _reservation) = self.bodies.read(body, limit, None, &mut admitted).await?;
        let parts = &*parts;
        Ok(if matches!(parts.method, Method::GET | Method::HEAD) {
            self.bodies.respond(|| self.routes.call(parts, Bytes::new())).await
        } else {
            // A command's response is short, and must never be dropped.
            self.routes.call(parts, body).await
        })
    }
}

/// A response body that marks its connection as idle when it is dropped.
pub struct Tracked {
    body: Body,
    slot: Arc<Slot>,
    _watching: Option<OwnedSemaphorePermit>,
}

impl HttpBody for Tracked {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        self.slot.end();
    }
}
