//! Serves one connection: HTTP/1 or HTTP/2, and on it JSON or gRPC.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_http::internal::{Grant, Lane, Peer, Protocol, Stream};
use coracle_server::internal::{Admission, Admitted, Class, Overload};
use futures_util::stream::{self, StreamExt as _};
use http_body_util::{Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::select;
use tonic::Code;
use tonic::body::Body;

use crate::authority::{MAX_FRAME_BYTES, Repaired};
use crate::cluster::{CLUSTER_VERSION, VERSION};
use crate::error::{self, Error, Result};
use crate::fairness::Turn;
use crate::member::EtcdApi;
use crate::methods::{Call, Format, Method, Streaming, Unary};
use crate::quota::{MAX_STREAMS, Quota, StreamKind};
use crate::{grpc, json};

impl Protocol for EtcdApi {
    fn name(&self) -> &'static str {
        "etcd's API"
    }

    fn alpn(&self) -> &'static [&'static str] {
        &["h2", "http/1.1"]
    }

    fn admission(&self) -> Arc<Admission> {
        Arc::clone(&self.admission)
    }

    fn serve(
        self: Arc<Self>,
        stream: Box<dyn Stream>,
        peer: Arc<Peer>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            let (client, quota) = (Arc::clone(&peer), Quota::new());
            let (builder, turn) = (builder(), Turn::default());
            let service = service_fn(|request| {
                turn.count_call();
                answer(Arc::clone(&self), Arc::clone(&client), quota.clone(), request)
            });
            let stream = TokioIo::new(turn.throttle(Repaired::new(stream)));
            let mut connection = pin!(builder.serve_connection(stream, service));
            let result = select! {
                result = turn.run(connection.as_mut()) => result,
                () = peer.ended() => {
                    connection.as_mut().graceful_shutdown();
                    turn.run(connection).await
                }
            };
            if let Err(error) = result {
                log::debug!("a connection to etcd's API ends: {error}");
            }
        })
    }
}

fn builder() -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    // Clients keep idle connections, and do not expect them to close. They are evicted if needed.
    builder.http1().header_read_timeout(None).max_buf_size(64 << 10);
    builder
        .http2()
        .auto_date_header(false)
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        // Clients queue their calls at this limit, so streams that stay open must not reach it.
        .max_concurrent_streams(MAX_STREAMS + MAX_UNARY_CALLS)
        // Every call that times out while this process stalls arrives together with its reset.
        .max_pending_accept_reset_streams(MAX_CANCELLED_CALLS)
        // These are counted over the whole life of a connection, which may last for years.
        .max_local_error_reset_streams(1 << 20)
        .max_frame_size(MAX_FRAME_BYTES)
        .max_header_list_size(16 << 10)
        // What each stream of a client that stops reading may keep here, outside the budgets.
        .max_send_buf_size(128 << 10)
        // Growing windows would let bodies arrive before they have memory.
        .adaptive_window(false)
        .initial_stream_window_size(WINDOW_BYTES)
        // Fewer than 2,000 admitted requests wait for memory, and must leave some window to those that have it.
        .initial_connection_window_size(2048 * WINDOW_BYTES);
    builder
}

async fn answer(
    member: Arc<EtcdApi>,
    peer: Arc<Peer>,
    quota: Quota,
    request: Request<Incoming>,
) -> std::result::Result<Response<Body>, Infallible> {
    let (_busy, headers) = (peer.busy(), request.headers());
    let format = if grpc::is_grpc(headers) { Format::Protobuf } else { Format::Json };
    let flag = headers.get("hasleader").or_else(|| headers.get("grpc-metadata-hasleader"));
    let needs_leader = flag.is_some_and(|it| it == "true");
    let call = Call { member, peer, quota, format, needs_leader, grant: None };
    if format == Format::Json
        && call.peer.foreign(&request).is_none()
        && let Some((status, text)) = call.member.probe(request.uri()).await
    {
        return Ok(respond(status, "text/plain; charset=utf-8", full_body(text.into())));
    }
    Ok(match (route(call, request).await, format) {
        (Ok(body), Format::Json) => respond(StatusCode::OK, JSON, body),
        (Ok(body), Format::Protobuf) => respond(StatusCode::OK, grpc::CONTENT_TYPE, body),
        (Err(error), Format::Protobuf) => grpc::refusal(error),
        (Err(error), Format::Json) => {
            let (status, body) = json::error(&error);
            respond(status, JSON, full_body(body))
        }
    })
}

async fn route(mut call: Call, request: Request<Incoming>) -> Result<Body> {
    let (path, is_json) = (request.uri().path(), call.format == Format::Json);
    if is_json && let Some(why) = call.peer.foreign(&request) {
        return Err(Error::new(Code::PermissionDenied, format!("coracle: {why}")));
    }
    match path {
        "/version" => {
            let versions = format!(
                r#"{{"etcdserver":"{VERSION}","etcdcluster":"{CLUSTER_VERSION}","storage":"{CLUSTER_VERSION}"}}"#
            );
            return Ok(full_body(versions.into()));
        }
        "/health" => {
            let _admitted = call.member.admission.admit(Class::Probe)?;
            call.member.check_linearizable().await?;
            return Ok(full_body(r#"{"health":"true"}"#.into()));
        }
        _ => {}
    }
    let versioned = ["/v3/", "/v3beta/", "/v3alpha/"].iter().find_map(|it| path.strip_prefix(it));
    let method = Method::at(versioned.unwrap_or(path))?;
    if request.method() != hyper::Method::POST {
        return Err(Error::unsupported("etcd's methods are called with POST"));
    }
    if !method.is_public() {
        call.grant = authorize(&call.peer, request.headers())?;
    }
    let is_anonymous = method.is_public() && call.peer.needs_token();
    let anonymous = is_anonymous.then(|| call.quota.anonymous()).transpose()?;
    if call.needs_leader && *call.member.is_leaderless.borrow() {
        return Err(error::NO_LEADER);
    }
    // Libraries build locks from a lease, a transaction and a deletion.
    let lock_step = match method {
        Method::Unary(Unary::Grant) | Method::Streaming(Streaming::KeepAlive) => {
            call.quota.note_lease();
            None
        }
        Method::Unary(Unary::Txn | Unary::DeleteRange) => call.quota.lock_step(),
        _ => None,
    };
    let class = if lock_step.is_some() { Class::Read } else { method.class() };
    let admitted = call.member.admission.admit(class)?;
    match method {
        Method::Unary(unary) => answer_unary(&call, unary, request.into_body(), admitted).await,
        // The stream owns a guard, so that its connection is never idle, unless anybody may open it.
        Method::Streaming(method) => {
            let guard = anonymous.ok_or_else(|| call.peer.busy());
            answer_streaming(call, method, request.into_body(), guard)
        }
    }
}

async fn answer_unary(
    call: &Call,
    unary: Unary,
    body: Incoming,
    mut admitted: Admitted,
) -> Result<Body> {
    let (method, is_json) = (Method::Unary(unary), call.format == Format::Json);
    let is_ordinary = matches!(method.class(), Class::Change | Class::Read);
    let ticket = is_ordinary.then(|| call.quota.call()).transpose();
    let ticket = ticket.inspect_err(|_| call.member.admission.count_refusal(Overload::Count))?;
    let limit = if method.is_public() { MAX_PUBLIC_BYTES } else { MAX_BODY_BYTES };
    let (mut body, _reservation) = select! {
        biased;
        read = call.peer.read(body, limit, &mut admitted) => read.map_err(read_error)?,
        error = call.revoked() => return Err(error),
    };
    if !is_json {
        body = grpc::message(&body)?;
    }
    let mut admitted = (!unary.waits()).then_some(admitted);
    let response = call.unary(unary, body).await?;
    if let Some(admitted) = &mut admitted
        && response.len() <= Lane::EXEMPT_BYTES
    {
        // The response to a change must not be dropped. A long one has its own budget.
        let held = admitted.hold(response.len()).or_else(|it| (!unary.is_read()).ok_or(it));
        held.inspect_err(|why| call.member.admission.count_refusal(*why))?;
    }
    let response = call.peer.attach(response, (admitted, ticket));
    if is_json {
        return Ok(full_body(response));
    }
    let frames = [Frame::data(response), Frame::trailers(grpc::success())];
    Ok(Body::new(StreamBody::new(stream::iter(frames.map(Ok::<_, tonic::Status>)))))
}

fn answer_streaming(
    call: Call,
    method: Streaming,
    body: Incoming,
    guard: impl Send + 'static,
) -> Result<Body> {
    let kind = match method {
        Streaming::Watch | Streaming::Observe => StreamKind::Watch,
        Streaming::KeepAlive => StreamKind::Lease,
        Streaming::Health => StreamKind::Health,
    };
    let (guards, is_json) = ((guard, call.open(kind)?), call.format == Format::Json);
    let requests = if is_json { json::objects(body) } else { grpc::messages(body) };
    let responses = call.streaming(method, requests).inspect(move |_| {
        let _guards = &guards;
    });
    if !is_json {
        return Ok(grpc::body(responses.boxed()));
    }
    let lines = responses.boxed().map(|it| Ok::<_, Infallible>(Frame::data(json::line(it))));
    Ok(Body::new(StreamBody::new(lines)))
}

/// Returns the token that allows a call, unless it needs none.
fn authorize(peer: &Peer, headers: &HeaderMap) -> Result<Option<Grant>> {
    if !peer.needs_token() {
        return Ok(None);
    }
    let names = ["token", "authorization", "grpc-metadata-token"];
    let given = names.iter().find_map(|name| headers.get(*name)).ok_or(error::NO_TOKEN)?;
    let token = given.to_str().map_err(|_| error::WRONG_TOKEN)?;
    peer.grant(token.strip_prefix("Bearer ").unwrap_or(token)).ok_or(error::WRONG_TOKEN).map(Some)
}

fn read_error((status, why): (StatusCode, String)) -> Error {
    match status {
        StatusCode::PAYLOAD_TOO_LARGE => error::TOO_LARGE,
        StatusCode::SERVICE_UNAVAILABLE => error::TOO_MANY_REQUESTS,
        _ => Error::invalid(why),
    }
}

fn full_body(bytes: Bytes) -> Body {
    Body::new(Full::new(bytes))
}

fn respond(status: StatusCode, kind: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

const JSON: &str = "application/json";
/// Enough for the longest command in base64.
const MAX_BODY_BYTES: usize = 2304 << 10;
/// Requests without a token must not use the memory for long bodies.
const MAX_PUBLIC_BYTES: usize = 16 << 10;
/// The calls that a connection can still make when it has all its streams open.
const MAX_UNARY_CALLS: u32 = 1024;
const MAX_CANCELLED_CALLS: usize = 32_768;
const WINDOW_BYTES: u32 = 64 << 10;
/// Finds clients that have vanished while they were watching.
const PING_INTERVAL: Duration = Duration::from_secs(600);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
