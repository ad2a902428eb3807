//! Serves one connection.

use std::convert::Infallible;
use std::future::{pending, poll_fn, ready};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::http::Request;
use futures_util::FutureExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use log::{debug, info};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::select;
use tokio::time::timeout;

use super::bodies::Lane;
use super::classes::refusal;
use super::client_certificate::{Certified, ClientCertificate};
use super::frontend::Frontend;
use super::protocol::Peer;
use super::settings::MAX_HEAD_BYTES;
use super::slots::{Slot, SlotGuard};
use super::write_timeout::{Stream, WriteTimeout};
use crate::reply::Problem;
use crate::routes::events;

/// Serves requests until the connection closes or is evicted.
pub async fn serve(stream: TcpStream, from: SocketAddr, claim: SlotGuard, frontend: Arc<Frontend>) {
    let served = async {
        let Some((stream, client)) = encrypted(stream, from, &frontend).await else { return };
        let exchange = exchange(stream, client.as_ref().map(|_| Certified), &claim.slot, &frontend);
        let until_invalid = async {
            match client.zip(frontend.certificate.as_ref()) {
                Some((client, encryption)) => {
                    encryption.until_invalid(client, frontend.limits.reload).await;
                }
                None => pending().await,
            }
        };
        select! {
            // A slow handshake may have outlasted its certificate.
            biased;
            () = until_invalid => {}
            () = exchange => {}
        }
    };
    select! {
        () = served => {}
        () = claim.slot.evicted() => {}
    }
}

async fn exchange(
    stream: Box<dyn Stream>,
    certified: Option<Certified>,
    slot: &Arc<Slot>,
    frontend: &Arc<Frontend>,
) {
    let mut stream = WriteTimeout::new(stream, Arc::clone(frontend));
    if let Some(protocol) = frontend.protocol.clone() {
        let peer = Peer::new(Arc::clone(frontend), Arc::clone(slot), certified.is_some());
        for lane in [Lane::Responses, Lane::Streams] {
            stream.report_to(Arc::clone(peer.parts.holdings(lane)));
        }
        return select! {
            () = protocol.serve(Box::new(stream), Arc::clone(&peer)) => {}
            () = peer.starves_others() => debug!("closing a connection that does not read its responses"),
        };
    }
    let grant = Mutex::new(None);
    let is_revoked = || {
        let grant = grant.lock().unwrap_or_else(PoisonError::into_inner);
        !slot.is_idle() && grant.as_ref().is_some_and(|it| !frontend.access.honours(it))
    };
    let service = service_fn(|mut request: Request<Incoming>| {
        if let Some(certified) = certified {
            request.extensions_mut().insert(certified);
        }
        frontend.answer(request, slot, &grant).map(Ok::<_, Infallible>)
    });
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(frontend.limits.head)
        .max_header_size(MAX_HEAD_BYTES)
        .max_buf_size(4 * MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    let result = select! {
        result = &mut connection => result,
        // A status of 401 would claim that a change in progress has no effect.
        () = frontend.access.until(is_revoked) => {
            return info!("closing a connection whose token is no longer accepted");
        }
        () = frontend.ended() => {
            Pin::new(&mut connection).graceful_shutdown();
            let grace = if slot.is_answering() { frontend.limits.shutdown } else { BRIEF_LINGER };
            timeout(grace, &mut connection).await.unwrap_or(Ok(()))
        }
    };
    let rest = connection.into_parts();
    let mut stream = rest.io.into_inner();
    if result.is_err_and(|error| error.is_timeout()) && !rest.read_buf.is_empty() {
        let _result = stream.write_all(message(HEAD_TIMEOUT_RESPONSE).as_bytes()).await;
    }
    linger(stream, if frontend.is_ending() { BRIEF_LINGER } else { LINGER }).await;
}

/// Performs the TLS handshake, if there is a certificate.
async fn encrypted(
    stream: TcpStream,
    from: SocketAddr,
    frontend: &Frontend,
) -> Option<(Box<dyn Stream>, Option<ClientCertificate>)> {
    let Some(encryption) = &frontend.certificate else { return Some((Box::new(stream), None)) };
    let mut first = [0];
    timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await.ok()?.ok()?;
    if first != [TLS_HANDSHAKE] {
        refuse(stream, HTTPS_REQUIRED_RESPONSE).await;
        return None;
    }
    match timeout(HANDSHAKE_TIMEOUT, encryption.accept(stream, from)).await.ok()? {
        Ok((stream, client)) => Some((Box::new(stream), client)),
        Err((error, stream)) => {
            debug!("the TLS handshake with {from} fails: {error}");
            // The alert tells the client why.
            linger(stream, LINGER).await;
            None
        }
    }
}

/// Tells a client that there are too many connections. It reads the request first, because an
/// `EventSource` needs a different response to keep retrying.
pub async fn reject_overload(stream: TcpStream) {
    let service = service_fn(|request: Request<Incoming>| {
        let problem = refusal(request.uri().path(), Problem::unavailable("too many connections"));
        ready(Ok::<_, Infallible>(events::respond(request.headers(), Err(problem))))
    });
    let mut connection = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    let served = poll_fn(|context| connection.poll_without_shutdown(context));
    // Whatever happens, the connection is closed.
    let _served = timeout(LINGER, served).await;
    linger(connection.into_parts().io.into_inner(), LINGER).await;
}

/// Sends a fixed response, and closes the connection.
async fn refuse(mut stream: TcpStream, why: &str) {
    let _result = timeout(LINGER, stream.write_all(message(why).as_bytes())).await;
    linger(stream, LINGER).await;
}

/// Builds a response from a status, headers, an empty line and a body.
fn message(parts: &str) -> String {
    let (head, body) = parts.split_once("\r\n\n").unwrap_or((parts, ""));
    format!(
        "HTTP/1.1 {head}\r\ncontent-type: application/json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    )
}

/// Drains the input before closing. Otherwise the reset could discard the response.
async fn linger(mut stream: impl Stream, duration: Duration) {
    let _timed_out = timeout(duration, async {
        let mut rest = [0; 1024];
        if stream.shutdown().await.is_ok() {
            while let Ok(1..) = stream.read(&mut rest).await {}
        }
    })
    .await;
}

/// The first byte that a TLS client sends.
const TLS_HANDSHAKE: u8 = 22;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const LINGER: Duration = Duration::from_secs(1);
/// Enough for data that is already in flight.
const BRIEF_LINGER: Duration = Duration::from_millis(20);
const HEAD_TIMEOUT_RESPONSE: &str =
    "408 Request Timeout\r\n\n{\"error\":\"the request's head came too slowly\"}";
const HTTPS_REQUIRED_RESPONSE: &str =
    "400 Bad Request\r\n\n{\"error\":\"this port speaks HTTPS: use https://\"}";
