//! Blocking, unary gRPC calls on one connection.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use hyper::{Request, StatusCode};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::{self, Runtime};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::{Code, Status};

use super::endpoint::Endpoint;
use super::tls::explain;
use crate::grpc;

pub struct Channel {
    runtime: Runtime,
    sender: SendRequest<Bytes>,
    /// The scheme and the authority.
    origin: String,
    timeout: Duration,
    /// The likely reason for a broken connection, until the server has answered once.
    hint: &'static str,
}

pub enum CallError {
    /// The server answered with an error.
    Refused(Status),
    /// It did not answer, or not in gRPC.
    Failed(String),
}

impl Channel {
    pub fn open(
        endpoint: &Endpoint,
        tls: Option<&TlsConnector>,
        timeout: Duration,
    ) -> Result<Self, String> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build().map_err(text)?;
        let (scheme, hint) = match tls {
            Some(_) => ("https", "; if etcd asks for a client certificate, check --cert and --key"),
            None => ("http", "; is this etcd's client port? If it uses TLS, pass --cacert"),
        };
        let sender = runtime.block_on(with_timeout(timeout, async {
            let stream = TcpStream::connect(endpoint.authority.as_str()).await.map_err(text)?;
            stream.set_nodelay(true).map_err(text)?;
            let sender = match tls {
                Some(tls) => {
                    let name = ServerName::try_from(endpoint.host().to_owned()).map_err(text)?;
                    let stream =
                        tls.connect(name, stream).await.map_err(|error| explain(&error))?;
                    handshake(stream).await
                }
                None => handshake(stream).await,
            };
            sender.map_err(|error| format!("{error}{hint}"))
        }))??;
        let origin = format!("{scheme}://{}", endpoint.authority);
        Ok(Self { runtime, sender, origin, timeout, hint })
    }

    pub fn call<R: Message + Default>(
        &mut self,
        path: &str,
        message: &impl Message,
        token: Option<&str>,
    ) -> Result<R, CallError> {
        let mut request = Request::post(format!("{}{path}", self.origin))
            .header("content-type", grpc::CONTENT_TYPE)
            .header("te", "trailers")
            // A member without a leader then refuses at once.
            .header("hasleader", "true");
        if let Some(token) = token {
            request = request.header("token", token);
        }
        let request = request.body(()).map_err(text)?;
        let body = grpc::frame(message, message.encoded_len()).map_err(|it| text(it.text))?;
        let (status, body) = self.runtime.block_on(self.exchange(request, body.into()))?;
        self.hint = "";
        if status.code() != Code::Ok {
            return Err(CallError::Refused(status));
        }
        let response = grpc::message(&body).ok().and_then(|message| R::decode(message).ok());
        Ok(response.ok_or_else(|| NOT_ETCD.to_owned())?)
    }

    async fn exchange(&self, request: Request<()>, body: Bytes) -> Result<(Status, Bytes), String> {
        let broken = |error: h2::Error| format!("the connection broke: {error}{}", self.hint);
        let mut sender =
            with_timeout(self.timeout, self.sender.clone().ready()).await?.map_err(broken)?;
        let (response, mut stream) = sender.send_request(request, false).map_err(broken)?;
        stream.send_data(body, true).map_err(broken)?;
        let (head, mut stream) =
            with_timeout(self.timeout, response).await?.map_err(broken)?.into_parts();
        if head.status != StatusCode::OK {
            return Err(format!("{NOT_ETCD} (HTTP status {})", head.status));
        }
        let mut body = Vec::new();
        while let Some(chunk) = with_timeout(self.timeout, stream.data()).await? {
            let chunk = chunk.map_err(broken)?;
            stream.flow_control().release_capacity(chunk.len()).map_err(broken)?;
            body.extend_from_slice(&chunk);
            if body.len() > MAX_RESPONSE_BYTES {
                return Err(NOT_ETCD.to_owned());
            }
        }
        let trailers = with_timeout(self.timeout, stream.trailers()).await?.map_err(broken)?;
        // A refusal may have its status among the headers.
        let status = Status::from_header_map(&trailers.unwrap_or(head.headers));
        Ok((status.ok_or(NOT_ETCD)?, body.into()))
    }
}

impl From<String> for CallError {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<SendRequest<Bytes>, h2::Error> {
    let (sender, connection) = h2::client::Builder::new()
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .handshake(stream)
        .await?;
    // Its error also reaches the calls.
    tokio::spawn(connection);
    Ok(sender)
}

async fn with_timeout<T>(timeout: Duration, work: impl Future<Output = T>) -> Result<T, String> {
    let result = tokio::time::timeout(timeout, work).await;
    result.map_err(|_| format!("no answer within {timeout:?}; --timeout waits longer"))
}

fn text(error: impl fmt::Display) -> String {
    error.to_string()
}

const NOT_ETCD: &str = "the answer is not one of etcd's v3 API";
const WINDOW_BYTES: u32 = 8 << 20;
/// The most that etcd sends.
const MAX_RESPONSE_BYTES: usize = 2 << 30;
