//! gRPC's framing and trailers, around messages that are already encoded.

use std::task::{Context, Poll};

use bytes::{Buf as _, Bytes};
use coracle_http::internal::Lane;
use futures_util::stream::{self, Fuse};
use futures_util::{StreamExt as _, TryStreamExt as _};
use http_body_util::StreamBody;
use hyper::body::{Frame, Incoming};
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Response};
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, Streaming};

use crate::error::{Error, Result};
use crate::stream::{MAX_STREAMED_BYTES, Messages};

/// Whether a request is gRPC.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get("content-type").is_some_and(|it| it.as_bytes().starts_with(CONTENT_TYPE.as_bytes()))
}

/// The only message in a request's body. Unary calls skip tonic's streams, which cost more than a read.
pub fn message(body: &Bytes) -> Result<Bytes> {
    match body.split_first_chunk() {
        Some((&[0, a, b, c, d], rest))
            if u32::try_from(rest.len()) == Ok(u32::from_be_bytes([a, b, c, d])) =>
        {
            Ok(body.slice_ref(rest))
        }
        Some(([1, ..], _)) => Err(Error::unsupported("compression is not supported: turn it off")),
        _ => Err(Error::invalid("the request must have exactly one message")),
    }
}

/// Encodes a message of this length after its prefix.
pub fn frame(message: &impl Message, length: usize) -> Result<Vec<u8>> {
    let mut out = Vec::with_capacity(5 + length);
    out.push(0);
    out.extend(u32::try_from(length).map_err(Error::invalid)?.to_be_bytes());
    message.encode(&mut out).map_err(Error::invalid)?;
    Ok(out)
}

/// The trailers of a call that has succeeded.
pub fn success() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    trailers
}

/// The messages in a request's body, as they arrive.
pub fn messages(body: Incoming) -> Messages {
    Streaming::new_request(Raw, body, None, Some(MAX_STREAMED_BYTES)).map_err(error).boxed()
}

/// The body of a response with these [framed](frame) messages. An error goes into its trailers.
///
/// tonic's would copy long messages into a buffer that no budget counts, and never shrink that.
pub fn body(messages: Messages) -> Body {
    let mut frames = Frames { messages: messages.fuse(), next: None, has_ended: false };
    Body::new(StreamBody::new(stream::poll_fn(move |context| frames.poll_next(context))))
}

pub fn refusal(error: Error) -> Response<Body> {
    Status::from(error).into_http()
}

fn error(status: Status) -> Error {
    Error::new(status.code(), status.message().to_owned())
}

/// Joins the short messages that are ready, and passes long ones on as they are.
struct Frames {
    messages: Fuse<Messages>,
    /// The item that ended the last batch, and is sent next.
    next: Option<Result<Bytes>>,
    has_ended: bool,
}

impl Frames {
    fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<std::result::Result<Frame<Bytes>, Status>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let mut batch = Vec::new();
        while self.next.is_none() && batch.len() < BATCH_BYTES {
            match self.messages.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(message))) if message.len() <= Lane::EXEMPT_BYTES => {
                    batch.extend_from_slice(&message);
                }
                Poll::Ready(Some(other)) => self.next = Some(other),
                Poll::Pending if batch.is_empty() => return Poll::Pending,
                Poll::Pending | Poll::Ready(None) => break,
            }
        }
        let next = if batch.is_empty() { self.next.take() } else { Some(Ok(batch.into())) };
        self.has_ended = !matches!(next, Some(Ok(_)));
        Poll::Ready(Some(match next {
            Some(Ok(data)) => Ok(Frame::data(data)),
            Some(Err(error)) => {
                let mut trailers = HeaderMap::new();
                Status::from(error).add_header(&mut trailers).map(|()| Frame::trailers(trailers))
            }
            None => Ok(Frame::trailers(success())),
        }))
    }
}

/// Leaves messages encoded, so that tonic's generic code is compiled only once.
struct Raw;

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> std::result::Result<Option<Bytes>, Status> {
        Ok(Some(source.copy_to_bytes(source.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BATCH_BYTES)
    }
}

pub const CONTENT_TYPE: &str = "application/grpc";
/// Most messages are short, and each stream allocates this.
const BUFFER_BYTES: usize = 256;
/// Ready messages are sent in one batch, up to this size.
const BATCH_BYTES: usize = 32 << 10;
