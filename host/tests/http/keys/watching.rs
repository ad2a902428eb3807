//! Changes as server-sent events.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};

use super::{put, threads, transact};
use crate::kit::{Cluster, PATIENCE, STEADY, eventually};
use crate::web::{ask, get};

/// A client that watches for changes.
pub struct Watcher {
    lines: BufReader<TcpStream>,
    /// The id of the last event, as a browser keeps it.
    pub last: String,
}

impl Watcher {
    pub fn start(at: SocketAddr, query: &str, last: &str) -> Self {
        Self::with_header(at, query, &format!("last-event-id: {last}"))
    }

    pub fn with_header(at: SocketAddr, query: &str, header: &str) -> Self {
        let mut stream = TcpStream::connect(at).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        // In this version of HTTP the body is not in pieces.
        let request = format!("GET /v1/watch?{query} HTTP/1.0\r\nhost: {at}\r\n{header}\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let mut watcher = Self { lines: BufReader::new(stream), last: String::new() };
        assert!(watcher.line().contains(" 200 "));
        let headers: Vec<_> =
            std::iter::repeat_with(|| watcher.line()).take_while(|it| !it.is_empty()).collect();
        assert!(headers.iter().any(|it| it == "x-accel-buffering: no"), "nginx would buffer it");
        watcher
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        assert!(self.lines.read_line(&mut line).unwrap() > 0, "the stream has ended");
        line.trim_end().to_owned()
    }

    /// The data of the next event that has some.
    pub fn event(&mut self) -> Value {
        loop {
            let line = self.line();
            if let Some(id) = line.strip_prefix("id: ") {
                id.clone_into(&mut self.last);
            }
            if let Some(data) = line.strip_prefix("data: ") {
                return serde_json::from_str(data).unwrap();
            }
        }
    }
}

#[test]
fn each_change_is_told_once_whatever_becomes_of_the_connection() {
    let nodes = Cluster::of(1).serve();
    let at = nodes.web[0];
    let both = json!([
        { "op": "set", "key": "a/1", "value": "x\n\ndata: y" },
        { "op": "set", "key": "b", "value": "not meant" },
        { "op": "set", "key": "a/2", "value_hex": "ff" },
    ]);
    let mut watcher = Watcher::start(at, "prefix=a/", "");
    let done = ask(at, "POST /v1/txn", &[], both.to_string().as_bytes()).json();
    let (version, tag) = (&done["index"], &done["tag"]);
    let first = json!({ "version": version, "tag": tag, "event": "set", "key": "a/1", "value": "x\n\ndata: y" });
    let second =
        json!({ "version": version, "tag": tag, "event": "set", "key": "a/2", "value_hex": "ff" });
    assert_eq!(watcher.event(), first);

    // Between two changes of one version.
    let mut again = Watcher::start(at, "prefix=a/", &watcher.last);
    assert_eq!(again.event(), second);
    assert_eq!(watcher.event(), second);
    assert_eq!(again.last, watcher.last);

    assert_eq!(ask(at, "DELETE /v1/kv/a/1", &[], b"").status, 200);
    let mut after = Watcher::start(at, "prefix=a/", &watcher.last);
    for watcher in [&mut watcher, &mut after] {
        let event = watcher.event();
        assert_eq!((&event["event"], &event["key"]), (&json!("deleted"), &json!("a/1")));
    }

    // From a version on, and one key alone.
    put(&nodes, "/v1/kv/a/11?ttl=100ms", b"");
    put(&nodes, "/v1/kv/a/1", b"last");
    let mut one = Watcher::start(at, &format!("key=a/1&from={version}"), "");
    assert_eq!(one.event(), first);
    assert_eq!(one.event()["event"], "deleted");
    assert_eq!(one.event()["value"], "last");
    assert!((0..3).any(|_| watcher.event()["event"] == "expired"));

    for (path, status) in [
        ("/v1/watch?from=1", 410),
        ("/v1/watch?from=99999999", 410),
        ("/v1/watch?from=x", 400),
        ("/v1/watch?key=a&prefix=b", 400),
    ] {
        assert_eq!(get(at, path).status, status, "{path}");
    }
}

/// Fills a node with watches, and checks that it refuses more and serves everything else.
fn fill(at: SocketAddr, limit: usize) -> Vec<Watcher> {
    let query = |number: usize| if number.is_multiple_of(2) { "" } else { "key=a" };
    let mut watchers: Vec<_> = (0..limit).map(|it| Watcher::start(at, query(it), "")).collect();
    let refused = get(at, "/v1/watch");
    assert!(refused.status == 503 && refused.header("retry-after").is_some(), "{refused:?}");
    let refused = ask(at, "GET /v1/watch", &["accept: text/event-stream"], b"");
    let why = format!("{limit} watches");
    assert!(refused.status == 200 && refused.text().contains(&why), "{refused:?}");
    // The second value is too long for the watches' queues.
    for value in ["1".to_owned(), "2".repeat(2000)] {
        assert_eq!(ask(at, "PUT /v1/kv/a", &[], value.as_bytes()).status, 200);
        watchers.iter_mut().for_each(|watcher| assert_eq!(watcher.event()["value"], value));
    }
    watchers
}

#[test]
fn a_node_serves_ten_thousand_watches_with_one_thread() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    assert!(maximum.is_none_or(|files| files >= 16_384), "this test needs `ulimit -Hn 16384`");
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let nodes = Cluster::of(1).serve();
    let watchers = fill(nodes.web[0], 10_000);
    let names = threads(&nodes[0]);
    assert!(names.len() < 20 && names.contains(&"watches".to_owned()), "{names:?}");
    drop(watchers);
    assert!(eventually(|| !threads(&nodes[0]).contains(&"watches".to_owned())));
    let mut another = Watcher::start(nodes.web[0], "", "");
    put(&nodes, "/v1/kv/b", b"1");
    assert_eq!(another.event()["key"], "b");
}

#[test]
fn a_watch_through_a_session_ends_with_its_client() {
    let nodes = Cluster::of(3).witness().with(STEADY).serve();
    let count = || threads(&nodes[2]).iter().filter(|name| *name == "watch").count();
    let watchers = fill(nodes.web[2], 200);
    assert_eq!(count(), 200);
    drop(watchers);
    assert!(eventually(|| count() == 0), "{}", count());
    let _another = Watcher::start(nodes.web[2], "", "");
}

#[test]
fn a_stalled_watch_delays_nobody_and_then_catches_up() {
    let nodes = Cluster::of(1).serve();
    let [mut stalled, mut quick] = [(); 2].map(|()| Watcher::start(nodes.web[0], "", ""));
    // More than the sockets buffer, since JSON has six bytes for each of these.
    let (rounds, value) = (20, "\u{1}".repeat(1000));
    let key = |round, number| format!("{round}/{number}");
    let expect = |watcher: &mut Watcher, round| {
        (0..100).for_each(|number| assert_eq!(watcher.event()["key"], key(round, number)));
    };
    for round in 0..rounds {
        let set = |number| json!({ "op": "set", "key": key(round, number), "value": value });
        assert_eq!(transact(&nodes, &(0..100).map(set).collect()).status, 200);
        expect(&mut quick, round);
    }
    (0..rounds).for_each(|round| expect(&mut stalled, round));
    put(&nodes, "/v1/kv/last", b"");
    assert_eq!(stalled.event()["key"], "last");
}

#[test]
fn a_cut_off_node_ends_its_watches_and_lets_an_event_source_reconnect() {
    let mut nodes = Cluster::of(3).serve();
    let at = nodes.web[0];
    let mut watcher = Watcher::start(at, "", "");
    put(&nodes, "/v1/kv/a", b"1");
    watcher.event();
    nodes[1].kill();
    nodes[2].kill();
    let (begun, mut rest) = (Instant::now(), String::new());
    while watcher.lines.read_line(&mut rest).unwrap() > 0 {
        assert!(begun.elapsed() < PATIENCE, "the stream stays open: {rest}");
    }
    assert!(rest.ends_with(": the cluster does not answer\n\n"), "{rest}");

    let last = format!("last-event-id: {}", watcher.last);
    let again = ask(at, "GET /v1/watch", &["accept: text/event-stream", &last], b"");
    assert_eq!((again.status, again.header("content-type")), (200, Some("text/event-stream")));
    assert!(
        again.text().starts_with(&format!("retry: 1000\nid: {}\n: ", watcher.last)),
        "{again:?}"
    );
    assert_eq!(ask(at, "GET /v1/watch", &[&last], b"").status, 503);
    assert_eq!(ask(at, "GET /v1/watch?from=x", &["accept: text/event-stream"], b"").status, 400);
}
