//! Buffers the bodies of requests and responses within a memory budget.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody as _, to_bytes};
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse as _;
use coracle_server::internal::Admitted;
use hyper::body::{Frame, Incoming};
use tokio::select;
use tokio::time::{Instant, timeout, timeout_at};

use super::settings::Limits;
use crate::budget::{BUFFER_BYTES, Budget, Holdings, PROGRESS_BYTES, Reservation, SHORT_BYTES};
use crate::reply::Problem;

/// Separate budgets, so that slow downloads cannot block uploads.
pub struct Bodies {
    requests: Budget,
    responses: Budget,
    streams: Budget,
    limits: Limits,
}

/// What one connection may hold, if its protocol has several requests at a time.
pub struct Parts {
    requests: Budget,
    responses: Output,
    streams: Output,
}

/// A connection's memory in one [`Lane`].
struct Output {
    /// Its part of the shared budget.
    part: Budget,
    /// Memory of its own, so that modest output never waits for other clients.
    own: Budget,
    /// What it holds of the shared budget.
    holdings: Arc<Holdings>,
}

impl Output {
    fn new(shared: &Budget) -> Self {
        let own = Budget::new(2 * OWN_BYTES, SHORT_BYTES).part();
        Self { part: shared.part(), own, holdings: Arc::default() }
    }
}

impl Parts {
    pub const fn holdings(&self, lane: Lane) -> &Arc<Holdings> {
        &self.output(lane).holdings
    }

    /// Marks a reservation's output as ready. From now on, the client must read it if others wait.
    pub fn sending(&self, lane: Lane, reservation: Reservation) -> Reservation {
        if reservation.is_within_part() {
            self.holdings(lane).add(reservation)
        } else {
            reservation
        }
    }

    const fn output(&self, lane: Lane) -> &Output {
        match lane {
            Lane::Responses => &self.responses,
            Lane::Streams => &self.streams,
        }
    }
}

/// The budget that a protocol's output counts against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Responses, which wait for a limited time.
    Responses,
    /// Messages of streams, which wait for any time.
    Streams,
}

impl Lane {
    /// Output up to this length is not counted.
    pub const EXEMPT_BYTES: usize = SHORT_BYTES;
}

impl Bodies {
    pub fn new(limits: Limits) -> Self {
        let budget = || Budget::new(BUFFER_BYTES, SHORT_BYTES);
        Self { requests: budget(), responses: budget(), streams: budget(), limits }
    }

    pub fn parts(&self) -> Parts {
        let (responses, streams) = (Output::new(&self.responses), Output::new(&self.streams));
        Parts { requests: self.requests.part(), responses, streams }
    }

    /// Reads a request body of at most `limit` bytes. Keep the reservation until it is processed.
    ///
    /// # Errors
    /// If it is too long or too slow, or no memory becomes free for it.
    pub async fn read(
        &self,
        body: Incoming,
        limit: usize,
        parts: Option<&Parts>,
        admitted: &mut Admitted,
    ) -> Result<(Bytes, Reservation), Problem> {
        if body.is_end_stream() {
            return Ok(Default::default());
        }
        let collected = self.collect(body, limit, parts, admitted);
        timeout(self.limits.body, collected).await.map_err(|_| too_slow())?
    }

    async fn collect(
        &self,
        mut body: Incoming,
        limit: usize,
        parts: Option<&Parts>,
        admitted: &mut Admitted,
    ) -> Result<(Bytes, Reservation), Problem> {
        let too_long = || {
            let why = format!("the body exceeds {limit} bytes");
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, why)
        };
        let expected = body.size_hint().exact().map_or(Ok(limit), usize::try_from);
        let expected = expected.ok().filter(|length| *length <= limit).ok_or_else(too_long)?;
        let (mut bytes, mut reservation) = (Vec::new(), Reservation::default());
        // Once memory is reserved: the length that counts as progress, and when it is due.
        let (mut goal, mut due) = (0, None);
        while let Some(frame) = self.next_frame(&mut body, &mut due).await? {
            let read_error =
                |error| Problem::new(StatusCode::BAD_REQUEST, format!("the body: {error}"));
            let Ok(data) = frame.map_err(read_error)?.into_data() else { continue };
            let length = bytes.len() + data.len();
            if length > limit {
                return Err(too_long());
            }
            // A short body counts twice, for its copy in the command. Long ones have a budget.
            let is_short = self.requests.is_exempt(length);
            admitted.hold_body(length, if is_short { 2 * length } else { WAITING_BODY_BYTES })?;
            // All at once, because half-read bodies could block each other. And only now, so that
            // a mere Content-Length reserves nothing.
            if !is_short && reservation.bytes() == 0 {
                reservation =
                    self.reserve_request(expected, parts).await.ok_or_else(out_of_memory)?;
                // Commands may have piled up during the wait.
                admitted.hold_body(length, WAITING_BODY_BYTES)?;
                bytes.reserve_exact(expected - bytes.len());
            }
            if reservation.bytes() > 0 && length >= goal {
                (goal, due) = (length + PROGRESS_BYTES, Some(Instant::now() + self.limits.stall));
            }
            bytes.extend_from_slice(&data);
        }
        if reservation.bytes() > bytes.len() {
            bytes.shrink_to_fit();
            reservation.shrink_to(bytes.len());
        }
        Ok((bytes.into(), reservation))
    }

    async fn reserve_request(&self, bytes: usize, parts: Option<&Parts>) -> Option<Reservation> {
        let (requests, queue) = (&self.requests, self.limits.queue);
        match parts {
            Some(it) => timeout(queue, requests.reserve_within(&it.requests, bytes)).await.ok(),
            None => timeout(queue, requests.reserve(bytes)).await.ok(),
        }
    }

    /// Fails if the client stalls on memory that another request needs.
    async fn next_frame(
        &self,
        body: &mut Incoming,
        due: &mut Option<Instant>,
    ) -> Result<Option<hyper::Result<Frame<Bytes>>>, Problem> {
        let mut frame = poll_fn(|context| Pin::new(&mut *body).poll_frame(context));
        let Some(due) = due else { return Ok(frame.await) };
        loop {
            match timeout_at(*due, &mut frame).await {
                Ok(frame) => return Ok(frame),
                Err(_) if self.requests.is_contended() => return Err(too_slow()),
                Err(_) => *due = Instant::now() + self.limits.stall,
            }
        }
    }

    /// Whether a response is waiting for memory.
    pub fn has_waiting_response(&self) -> bool {
        self.responses.is_contended() || self.streams.is_contended()
    }

    /// Waits for the memory of a response. `None` if none becomes free.
    pub async fn reserve(&self, bytes: usize, parts: &Parts) -> Option<Reservation> {
        if self.responses.is_exempt(bytes) {
            return Some(Reservation::default());
        }
        Some(parts.sending(Lane::Responses, self.claim(Lane::Responses, bytes, parts).await?))
    }

    /// Like `reserve`, but the client need not make progress yet.
    pub async fn claim(&self, lane: Lane, bytes: usize, parts: &Parts) -> Option<Reservation> {
        let Output { part, own, .. } = parts.output(lane);
        let reserved = async {
            select! {
                biased;
                own = own.reserve(bytes), if bytes <= OWN_BYTES => own,
                shared = self.budget(lane).reserve_within(part, bytes) => shared,
            }
        };
        match lane {
            Lane::Responses => timeout(self.limits.queue, reserved).await.ok(),
            Lane::Streams => Some(reserved.await),
        }
    }

    /// Raises a claim to `bytes` without waiting. If that fails, the claim is emptied.
    pub fn try_claim(
        &self,
        lane: Lane,
        claim: &mut Reservation,
        bytes: usize,
        parts: &Parts,
    ) -> bool {
        let Output { part, own, .. } = parts.output(lane);
        if (claim.bytes().max(SHORT_BYTES) + 1..=OWN_BYTES).contains(&bytes) {
            *claim = Reservation::default();
            *claim = own.try_resize(Reservation::default(), bytes).unwrap_or_default();
        }
        self.budget(lane).try_raise(part, claim, bytes)
    }

    /// Whether a request waits for the memory that this connection holds in a lane. A stream would
    /// wait forever, so the connection's own streams count too.
    pub fn is_contended(&self, lane: Lane, parts: &Parts) -> bool {
        self.budget(lane).is_contended()
            || lane == Lane::Streams && parts.streams.part.is_contended()
    }

    const fn budget(&self, lane: Lane) -> &Budget {
        match lane {
            Lane::Responses => &self.responses,
            Lane::Streams => &self.streams,
        }
    }

    /// Runs a read, and counts its response until the client has received it.
    ///
    /// A response that does not fit is dropped, and the read is repeated once there is memory.
    /// Keeping it while waiting would defeat the budget.
    pub async fn respond<F>(&self, read: impl Fn() -> F) -> Response<Body>
    where
        F: Future<Output = Response<Body>>,
    {
        let (mut reservation, mut deadline) = (Reservation::default(), None);
        loop {
            let response = read().await;
            let length = response.body().size_hint().exact();
            let length = length.and_then(|length| usize::try_from(length).ok());
            let Some(length) = length.filter(|length| !self.responses.is_exempt(*length)) else {
                return response;
            };
            if let Some(reservation) = self.responses.try_resize(reservation, length) {
                return counted(response, length, reservation).await;
            }
            drop(response);
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.limits.queue);
            match timeout_at(deadline, self.responses.reserve(length)).await {
                Ok(reserved) => reservation = reserved,
                Err(_) => return out_of_memory().into_response(),
            }
        }
    }
}

async fn counted(response: Response<Body>, length: usize, share: Reservation) -> Response<Body> {
    let (parts, body) = response.into_parts();
    match to_bytes(body, length).await {
        Ok(bytes) => Response::from_parts(parts, share.attach(bytes).into()),
        Err(error) => {
            Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response()
        }
    }
}

fn too_slow() -> Problem {
    Problem::new(StatusCode::REQUEST_TIMEOUT, "the request's body came too slowly")
}

fn out_of_memory() -> Problem {
    Problem::unavailable("too many long values are in transit to or from slow clients")
}

/// What has arrived of a long body while it waits for memory: one window of HTTP/2, and a frame.
const WAITING_BODY_BYTES: usize = 80 << 10;
/// The memory that a connection has for itself in each lane.
const OWN_BYTES: usize = 128 << 10;
