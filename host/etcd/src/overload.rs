//! What both gateways of an overloaded node refuse, and what they still serve.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_http::internal::Connections;
use coracle_http::{Backend, Gateway, Settings};
use coracle_machines::Number;
use coracle_server::address::server;
use coracle_server::internal::{Admitted, Class, HandleInternals};
use coracle_server::{Handle, Server, Session};
use coracle_store::{STANDARD_CAPACITY, Store};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use hyper::{Request, Response};
use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::messages::{
    DeleteRangeRequest, Lease, LeaseGrantRequest, PutRequest, RangeRequest, WatchRequest,
};
use crate::{Options, grpc};

#[test]
fn a_full_node_refuses_changes_before_their_bodies_and_keeps_its_reserves() {
    with_node(16, async |node| {
        let mut link = connect(node.etcd.address(), 1 << 20).await;
        let grant = LeaseGrantRequest { ttl: 60, id: 7 };
        assert_eq!(call(&mut link, "Lease/LeaseGrant", &grant).await, Ok(()));
        let range = RangeRequest { key: "key".into(), ..RangeRequest::default() };

        let _changes = node.fill(Class::Change);
        let (refusal, _unsent) = open(&mut link, "KV/Put");
        assert_eq!(status(&refusal.await.unwrap()), Err(TOO_MANY.to_owned()));
        let refusal = node.ask("PUT /v1/kv/key", 5).await;
        assert!(refusal.starts_with("HTTP/1.1 503") && refusal.contains("nothing happened"));
        assert_eq!(call(&mut link, "KV/Range", &range).await, Ok(()));
        assert!(node.ask("GET /v1/kv/key", 0).await.starts_with("HTTP/1.1 404"));
        // Filling the node has ended with a refusal too.
        assert!(node.ask("GET /metrics", 0).await.contains("\ncoracle_refused_requests_total 3\n"));
        let release = DeleteRangeRequest { key: "lock".into(), ..DeleteRangeRequest::default() };
        assert_eq!(call(&mut link, "KV/DeleteRange", &release).await, Ok(()));
        let mut leaseless = connect(node.etcd.address(), 1 << 20).await;
        assert_eq!(
            call(&mut leaseless, "KV/DeleteRange", &release).await,
            Err(TOO_MANY.to_owned())
        );

        let _reads = node.fill(Class::Read);
        assert_eq!(call(&mut link, "KV/Range", &range).await, Err(TOO_MANY.to_owned()));
        assert!(node.ask("GET /v1/kv/key", 0).await.starts_with("HTTP/1.1 503"));
        assert_eq!(call(&mut link, KEEP_ALIVE, &Lease { id: 7 }).await, Ok(()));

        let _reserved = node.fill(Class::Reserved);
        assert!(node.ask("GET /health", 0).await.starts_with("HTTP/1.1 200"));
        let retry = node.ask("POST /v1/retry", 5).await;
        assert!(
            retry.starts_with("HTTP/1.1 503") && !retry.contains("nothing happened"),
            "{retry}"
        );
    });
}

#[test]
fn a_client_that_takes_no_responses_is_closed_once_the_node_is_full() {
    with_node(16, async |node| {
        let put = PutRequest { key: "key".into(), ..PutRequest::default() };
        let mut stalled = connect(node.etcd.address(), 0).await;
        let (response, mut body) = open(&mut stalled, "KV/Put");
        body.send_data(framed(&put), true).unwrap();
        let mut response = response.await.unwrap().into_body();
        let _changes = node.fill(Class::Change);
        assert!(response.data().await.unwrap().is_err());
        let mut other = connect(node.etcd.address(), 1 << 20).await;
        assert_eq!(call(&mut other, "KV/Put", &put).await, Ok(()), "its call's place is free");
    });
}

#[test]
fn the_watchers_of_both_ports_leave_a_quarter_of_the_connections() {
    with_node(8, async |node| {
        let mut watchers = Vec::new();
        for _ in 0..6 {
            let mut link = connect(node.etcd.address(), 1 << 20).await;
            // A connection counts once, however many streams it has.
            for _ in 0..2 {
                let (response, body) = open(&mut link, "Watch/Watch");
                watchers.push((response.await.unwrap(), body));
            }
        }
        assert!(watchers.iter().all(|(response, _)| status(response).is_ok()));
        let mut link = connect(node.etcd.address(), 1 << 20).await;
        let refusal = call(&mut link, "Watch/Watch", &WatchRequest::default()).await;
        assert!(refusal.is_err_and(|why| why.contains("for watches are all in use")));
        assert!(node.ask("GET /v1/watch", 0).await.contains("for watches are all in use"));
        let range = RangeRequest { key: "key".into(), ..RangeRequest::default() };
        assert_eq!(call(&mut link, "KV/Range", &range).await, Ok(()));
    });
}

#[test]
fn streams_of_renewals_leave_an_eighth_of_the_connections() {
    with_node(8, async |node| {
        let mut streams = Vec::new();
        for _ in 0..8 {
            let (response, body) = open(&mut connect(node.etcd.address(), 0).await, KEEP_ALIVE);
            streams.push((response.await.unwrap(), body));
        }
        let refusals = streams.iter().filter_map(|(response, _)| status(response).err());
        let why = "this node's connections for renewals and locks are all in use";
        assert_eq!(Vec::from_iter(refusals.map(|it| it.contains(why))), [true]);
    });
}

/// A gateway cannot be dropped within a runtime.
fn with_node(connections: usize, test: impl AsyncFnOnce(&Node)) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(test(&Node::start(connections)));
}

struct Node {
    member: Handle<Store>,
    etcd: Gateway,
    http: Gateway,
}

struct Local(Handle<Store>, SocketAddr);

impl Backend for Local {
    fn session(&self) -> io::Result<Session> {
        Session::new(&[server(self.1)])
    }

    fn member(&self) -> Option<Handle<Store>> {
        Some(self.0.clone())
    }
}

impl Node {
    fn start(connections: usize) -> Self {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        let member = Server::new(Store::new(Number::ZERO, STANDARD_CAPACITY)).id(1).memory();
        let member = member.listen(address.to_string()).socket(socket).start().unwrap();
        member.read(|_| ()).unwrap();
        let mut settings = Settings::new((Ipv4Addr::LOCALHOST, 0).into());
        settings.shared_connections = Some(Connections::new(connections));
        let options = Options::new(String::new(), Duration::from_secs(1));
        let etcd = crate::start(&settings, member.clone(), options).unwrap();
        let http = Gateway::start(&settings, Arc::new(Local(member.clone(), address))).unwrap();
        Self { member, etcd, http }
    }

    /// Admits requests of a class until no more fit.
    fn fill(&self, class: Class) -> Vec<Admitted> {
        std::iter::from_fn(|| self.member.admission().admit(class).ok()).collect()
    }

    /// Sends a request of the HTTP API, without the body that it announces.
    async fn ask(&self, request: &str, body_bytes: usize) -> String {
        let mut stream = TcpStream::connect(self.http.address()).await.unwrap();
        let head = format!(
            "{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
             content-length: {body_bytes}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }
}

/// `window` is what each stream may receive before it is read.
async fn connect(at: SocketAddr, window: u32) -> SendRequest<Bytes> {
    let stream = TcpStream::connect(at).await.unwrap();
    let handshake = h2::client::Builder::new().initial_window_size(window).handshake(stream);
    let (link, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    link.ready().await.unwrap()
}

fn open(
    link: &mut SendRequest<Bytes>,
    method: &str,
) -> (h2::client::ResponseFuture, SendStream<Bytes>) {
    let request = Request::post(format!("http://localhost/etcdserverpb.{method}"));
    let request = request.header("content-type", grpc::CONTENT_TYPE).body(()).unwrap();
    link.send_request(request, false).unwrap()
}

/// Sends one message, and waits for the first of the response.
async fn call(
    link: &mut SendRequest<Bytes>,
    method: &str,
    message: &impl Message,
) -> Result<(), String> {
    let (response, mut body) = open(link, method);
    body.send_data(framed(message), true).unwrap();
    let response = response.await.unwrap();
    status(&response)?;
    let first = response.into_body().data().await;
    first.is_some_and(|it| it.is_ok()).ok_or_else(|| "no message".to_owned())
}

fn framed(message: &impl Message) -> Bytes {
    grpc::frame(message, message.encoded_len()).unwrap().into()
}

/// The error of a call that was refused.
fn status(response: &Response<RecvStream>) -> Result<(), String> {
    let status = tonic::Status::from_header_map(response.headers());
    status.map_or(Ok(()), |status| Err(status.message().to_owned()))
}

const KEEP_ALIVE: &str = "Lease/LeaseKeepAlive";
const TOO_MANY: &str = "etcdserver: too many requests";
