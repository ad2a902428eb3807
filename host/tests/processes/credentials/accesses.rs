//! Opens every kind of access that a credential allows, and tells which ones last.

use std::io::{self, Read, Write as _};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coracle_server::{Keyring, Session, servers_on};
use coracle_store::Change;
use coracle_store::lock::{LockOptions, Place};

use super::node::Node;
use crate::kit::tls::{self, Identity, Stream};
use crate::kit::{Process, run, until};

pub enum Credential {
    /// A key file.
    Key(String),
    Web(Web),
    Monitor(Web),
}

/// A client of both APIs.
#[derive(Clone)]
pub struct Web {
    pub identity: Identity,
    pub token: Option<String>,
}

#[derive(Default)]
pub struct Accesses {
    all: Vec<Access>,
    /// What the watches on both APIs have received.
    watched: Vec<Arc<Mutex<Vec<u8>>>>,
    /// The watches over UDP.
    watchers: Vec<Process>,
    /// The holders of locks and leases, and those who wait for them.
    processes: Vec<Process>,
    /// The locks that requests over HTTP wait for.
    locks: Vec<Place>,
}

struct Access {
    name: String,
    /// How long it may outlast its last renewal.
    ttl: Duration,
    lasts: Box<dyn FnMut(&Node) -> bool + Send>,
}

impl Accesses {
    /// Opens the accesses of each named credential, once the node has loaded it.
    pub fn open(node: &Node, credentials: Vec<(String, Credential)>) -> Self {
        let mut accesses = Self::default();
        for (name, credential) in credentials {
            match credential {
                Credential::Key(file) => accesses.open_udp(node, &name, &file),
                Credential::Web(web) => accesses.open_web(node, &name, &web),
                Credential::Monitor(web) => {
                    accesses.add(node, format!("{name}: scrapes"), move |node| {
                        web.status(node.http, "GET /metrics", "") == Some(200)
                    });
                }
            }
        }
        accesses
    }

    /// The names and lifetimes of those that have not ended.
    pub fn lasting(&mut self, node: &Node) -> Vec<(String, Duration)> {
        self.all.retain_mut(|it| (it.lasts)(node));
        self.all.iter().map(|it| (it.name.clone(), it.ttl)).collect()
    }

    pub fn expect_all_to_last(&mut self, node: &Node, value: &str) {
        self.all.iter_mut().for_each(|it| until(&it.name, || (it.lasts)(node)));
        self.watched.iter().for_each(|it| until("a watch gets the value", || shows(it, value)));
        for watcher in &mut self.watchers {
            while !watcher.line().contains(value) {}
        }
    }

    pub fn expect_none_to_see(&mut self, value: &str) {
        assert!(!self.watched.iter().any(|it| shows(it, value)));
        for watcher in &mut self.watchers {
            watcher.kill();
            assert!(!watcher.rest().contains(value));
        }
    }

    fn add(
        &mut self,
        node: &Node,
        name: String,
        lasts: impl FnMut(&Node) -> bool + Send + 'static,
    ) {
        self.add_with_ttl(node, name, Duration::ZERO, lasts);
    }

    fn add_with_ttl(
        &mut self,
        node: &Node,
        name: String,
        ttl: Duration,
        mut lasts: impl FnMut(&Node) -> bool + Send + 'static,
    ) {
        until(&name, || lasts(node));
        self.all.push(Access { name, ttl, lasts: Box::new(lasts) });
    }

    fn open_udp(&mut self, node: &Node, name: &str, file: &str) {
        let keys = Keyring::open(file).unwrap();
        let mut session = Session::sealed(&servers_on(&[node.udp.port()]), &keys).unwrap();
        session.limit(Duration::from_millis(300));
        self.add(node, format!("{name}: requests"), move |_| session.members().is_ok());

        let (servers, ttl) = (node.udp.to_string(), format!("{}s", TTL.as_secs()));
        let words = |command, rest: &[&str]| -> Vec<String> {
            let common = [command, "--key-file", file, "--servers", &servers];
            common.iter().chain(rest).map(ToString::to_string).collect()
        };
        let client = |rest: &[&str]| {
            let words = words("client", rest);
            run(&words.iter().map(String::as_str).collect::<Vec<_>>()).success()
        };
        let version = node.client().change(&Change::new().set("watched", "before")).unwrap();
        let from = version.version().to_string();
        let mut watcher = Process::start(&words("client", &["watch", "--from", &from, "watched"]));
        assert!(watcher.line().contains("before"));
        self.watchers.push(watcher);

        let lease = client(&["lease", "grant", &ttl]);
        self.processes
            .push(Process::start(&words("client", &["lease", "keep-alive", lease.trim()])));
        client(&["set", "--lease", lease.trim(), name, "alive"]);
        let (key, mut observer) = (name.to_owned(), node.client());
        let lasts = move |_: &Node| observer.value(&key).unwrap().is_some();
        self.add_with_ttl(node, format!("{name}: lease"), TTL, lasts);

        for (place, kind) in ["holder", "waiter"].into_iter().enumerate() {
            let folder = node.folder.join(&format!("{name}-{kind}"));
            let rest = ["--ttl", &ttl, "--directory", &folder, name, "--", "sleep", "600"];
            self.processes.push(Process::start(&words("hold", &rest)));
            // Once the waiter has ended too, nobody is left.
            let (lock, mut observer) = (name.to_owned(), node.client());
            self.add_with_ttl(node, format!("{name}: {kind} of a lock"), TTL, move |_| {
                observer.lines(Some(&lock)).unwrap().iter().any(|it| it.places.len() > place)
            });
        }
    }

    fn open_web(&mut self, node: &Node, name: &str, web: &Web) {
        for (to, request, body) in [
            (node.http, "PUT /v1/kv/a", "value"),
            (node.etcd, "POST /v3/kv/put", r#"{"key":"YQ=="}"#),
        ] {
            let own = web.clone();
            self.add(node, format!("{name}: {request}"), move |_| {
                own.status(to, request, body) == Some(200)
            });
        }
        let mut own = node.client();
        let lock = format!("POST /v1/locks/{name}?wait=10m");
        self.locks.push(own.stand_in_line(name, &LockOptions::new()).unwrap());
        until("the lock is taken", || !own.lines(Some(name)).unwrap().is_empty());
        // Whether the request is complete, and how it shows that it is being served.
        for (to, request, body, is_whole, kind) in [
            (node.http, "GET /v1/watch?key=watched", "", true, Kind::Watch),
            (node.http, "GET /v1/live", "", true, Kind::Stream),
            (node.http, &*lock, "", true, Kind::Silent),
            (node.http, "PUT /v1/kv/slow", "half", false, Kind::Silent),
            (
                node.etcd,
                "POST /v3/watch",
                r#"{"create_request":{"key":"d2F0Y2hlZA=="}}"#,
                true,
                Kind::Watch,
            ),
            (node.etcd, "POST /v3/lease/keepalive", r#"{"ID":7}"#, false, Kind::Stream),
            (node.etcd, "POST /v3/election/observe", r#"{"name":"bA=="}"#, true, Kind::Stream),
            (node.etcd, "POST /v3/election/campaign", r#"{"name":"bA=="}"#, true, Kind::Silent),
            (node.etcd, "POST /v3/lock/lock", r#"{"name":"bA=="}"#, true, Kind::Silent),
            (node.etcd, "POST /v3/kv/put", r#"{"key":"#, false, Kind::Silent),
        ] {
            let mut stream = web.request(to, request, body, is_whole).unwrap();
            if kind != Kind::Silent {
                assert_eq!(tls::status(&mut stream).unwrap(), 200, "{name}: {request}");
            }
            self.follow(node, format!("{name}: {request}"), kind, stream, read_http_1);
        }
        for (method, message, kind) in [
            ("etcdserverpb.Watch/Watch", &b"\x0a\x09\x0a\x07watched"[..], Kind::Watch),
            ("etcdserverpb.Lease/LeaseKeepAlive", b"\x08\x07", Kind::Stream),
            ("v3electionpb.Election/Observe", b"\x0a\x01l", Kind::Stream),
            ("v3electionpb.Election/Campaign", b"\x0a\x01l", Kind::Silent),
            ("v3lockpb.Lock/Lock", b"\x0a\x01l", Kind::Silent),
        ] {
            let stream = web.call(node.etcd, method, message, kind == Kind::Silent).unwrap();
            let received =
                self.follow(node, format!("{name}: {method}"), kind, stream, read_http_2);
            until(method, || kind == Kind::Silent || !received.lock().unwrap().is_empty());
        }
        until("the request for the lock waits", || {
            own.lines(Some(name)).unwrap().iter().any(|line| line.places.len() == 2)
        });
    }

    /// Reads a response in a thread. The access lasts as long as that.
    fn follow(
        &mut self,
        node: &Node,
        name: String,
        kind: Kind,
        mut stream: Stream,
        read: fn(&mut Stream) -> Option<Vec<u8>>,
    ) -> Arc<Mutex<Vec<u8>>> {
        stream.sock.set_read_timeout(None).unwrap();
        let received = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&received);
        let reader: JoinHandle<()> = thread::spawn(move || {
            while let Some(bytes) = read(&mut stream) {
                shared.lock().unwrap().extend(bytes);
            }
        });
        self.watched.extend((kind == Kind::Watch).then(|| Arc::clone(&received)));
        self.add(node, name, move |_| !reader.is_finished());
        received
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Watch,
    /// Another response that has begun.
    Stream,
    /// A request without a response yet.
    Silent,
}

/// Whether a watch has received this value, whose length is a multiple of three, as it is or in base64.
fn shows(received: &Mutex<Vec<u8>>, value: &str) -> bool {
    let text = String::from_utf8_lossy(&received.lock().unwrap()).into_owned();
    text.contains(value) || text.contains(&data_encoding::BASE64.encode(value.as_bytes()))
}

impl Web {
    /// The status of a request on a new connection, unless TLS fails.
    pub fn status(&self, to: SocketAddr, request: &str, body: &str) -> Option<u16> {
        self.request(to, request, body, true).and_then(|mut it| tls::status(&mut it)).ok()
    }

    /// Sends a request in HTTP/1.1. Unless it is whole, the server waits for more of its body.
    pub fn request(
        &self,
        to: SocketAddr,
        request: &str,
        body: &str,
        is_whole: bool,
    ) -> io::Result<Stream> {
        let token = self.token.as_ref().map(|it| format!("authorization: Bearer {it}\r\n"));
        let (token, length) = (token.unwrap_or_default(), body.len() + usize::from(!is_whole));
        let headers =
            format!("host: {to}\r\nconnection: close\r\ncontent-length: {length}\r\n{token}");
        let mut stream = tls::connect(&self.identity, to)?;
        stream.write_all(format!("{request} HTTP/1.1\r\n{headers}\r\n{body}").as_bytes())?;
        Ok(stream)
    }

    /// Starts a call of gRPC as stream 1 of a new connection.
    fn call(
        &self,
        to: SocketAddr,
        method: &str,
        message: &[u8],
        is_last: bool,
    ) -> io::Result<Stream> {
        let short = |bytes: &[u8]| u8::try_from(bytes.len()).unwrap();
        let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
            [&[0, 0, short(payload), kind, flags, 0, 0, 0, stream], payload].concat()
        };
        let path = format!("/{method}");
        let fields = [
            (":method", "POST"),
            (":scheme", "https"),
            (":path", &path),
            ("content-type", "application/grpc"),
        ];
        let fields = fields.into_iter().chain(self.token.as_deref().map(|it| ("token", it)));
        let literal = |(name, value): (&str, &str)| {
            let (name, value) = (name.as_bytes(), value.as_bytes());
            [&[0, short(name)], name, &[short(value)], value].concat()
        };
        let settings = frame(4, 0, 0, &[]);
        let headers = frame(1, 4, 1, &fields.flat_map(literal).collect::<Vec<_>>());
        let data = frame(0, is_last.into(), 1, &[&[0, 0, 0, 0, short(message)], message].concat());
        let mut stream = tls::connect(&self.identity, to)?;
        stream.write_all(
            &[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &*settings, &headers, &data].concat(),
        )?;
        Ok(stream)
    }
}

fn read_http_1(stream: &mut Stream) -> Option<Vec<u8>> {
    let mut bytes = [0; 4096];
    let length = stream.read(&mut bytes).ok().filter(|length| *length > 0)?;
    Some(bytes[..length].to_vec())
}

/// The data of the next frame, unless that ends the call.
fn read_http_2(stream: &mut Stream) -> Option<Vec<u8>> {
    let mut head = [0; 9];
    stream.read_exact(&mut head).ok()?;
    let [_, high, low, kind, flags, ..] = head;
    let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
    stream.read_exact(&mut payload).ok()?;
    match (kind, flags & 1) {
        // The end of the stream, or its reset.
        (0 | 1, 1) | (3, _) => None,
        (0, _) => Some(payload),
        _ => Some(Vec::new()),
    }
}

/// With less, a busy machine loses a lock by itself.
const TTL: Duration = Duration::from_secs(8);
