//! Serves one connection.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::select;
use tokio::time::timeout;

use super::LAST_MOMENT;
use super::answer::Front;
use super::patience::{Patient, Stream};
use super::places::{Claim, Place};
use super::settings::MAX_HEAD_BYTES;

/// Serves requests until the connection closes or is evicted.
pub async fn serve(stream: TcpStream, claim: Claim, front: Arc<Front>) {
    select! {
        () = talk(stream, &claim.place, &front) => {}
        () = claim.place.wanted() => {}
    }
}

async fn talk(stream: TcpStream, place: &Arc<Place>, front: &Arc<Front>) {
    let Some(stream) = encrypted(stream, front).await else { return };
    let stream = Patient::new(stream, front.limits.answer);
    let service = service_fn(|request| {
        let (front, place) = (Arc::clone(front), Arc::clone(place));
        Box::pin(async move { Ok::<_, hyper::Error>(front.answer(request, &place).await) })
    });
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(front.limits.head)
        .max_header_size(MAX_HEAD_BYTES)
        .max_buf_size(4 * MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    let result = select! {
        result = poll_fn(|context| connection.poll_without_shutdown(context)) => result,
        () = front.ended() => {
            Pin::new(&mut connection).graceful_shutdown();
            let moment = if place.is_answering() { LAST_MOMENT } else { INSTANT };
            let rest = poll_fn(|context| connection.poll_without_shutdown(context));
            timeout(moment, rest).await.unwrap_or(Ok(()))
        }
    };
    let rest = connection.into_parts();
    let mut stream = rest.io.into_inner();
    if result.is_err_and(|error| error.is_timeout()) && !rest.read_buf.is_empty() {
        let _gone = stream.write_all(message(LATE).as_bytes()).await;
    }
    linger(stream, if front.is_ending() { INSTANT } else { LINGER }).await;
}

/// Performs the TLS handshake, if there is a certificate.
async fn encrypted(stream: TcpStream, front: &Front) -> Option<Box<dyn Stream>> {
    let Some(encryption) = &front.certificate else { return Some(Box::new(stream)) };
    let mut first = [0];
    timeout(HANDSHAKE, stream.peek(&mut first)).await.ok()?.ok()?;
    if first != [TLS_HANDSHAKE] {
        refuse(stream, PLAIN).await;
        return None;
    }
    let stream = timeout(HANDSHAKE, encryption.acceptor.accept(stream)).await.ok()?.ok()?;
    Some(Box::new(stream))
}

/// Sends a fixed response, and closes the connection.
pub async fn refuse(mut stream: TcpStream, why: &str) {
    let _gone = timeout(LINGER, stream.write_all(message(why).as_bytes())).await;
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
async fn linger(mut stream: impl Stream, patience: Duration) {
    let _time = timeout(patience, async {
        let mut rest = [0; 1024];
        if stream.shutdown().await.is_ok() {
            while let Ok(1..) = stream.read(&mut rest).await {}
        }
    })
    .await;
}

/// The first byte that a TLS client sends.
const TLS_HANDSHAKE: u8 = 22;
const HANDSHAKE: Duration = Duration::from_secs(10);
const LINGER: Duration = Duration::from_secs(1);
/// Enough for data that is already in flight.
const INSTANT: Duration = Duration::from_millis(20);
const LATE: &str = "408 Request Timeout\r\n\n{\"error\":\"the request's head came too slowly\"}";
const PLAIN: &str = "400 Bad Request\r\n\n{\"error\":\"this port speaks HTTPS: ask for https://\"}";
