//! Slow, greedy and stuck clients, and the service of others meanwhile.

mod access;
mod budgets;
mod certificate;

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::routing::{get, put};

use super::settings::{Limits, MAX_BODY_BYTES, MAX_HEAD_BYTES, Settings};
use super::{Gateway, Tokens};

/// Limits that a test can wait for.
const SHORT: Limits = Limits {
    head: Duration::from_millis(300),
    body: Duration::from_millis(300),
    queue: Duration::from_millis(300),
    answer: Duration::from_millis(300),
    stall: Duration::from_millis(50),
    reload: Duration::from_millis(10),
    shutdown: Duration::from_secs(1),
};
const PATIENT: Limits = Limits {
    head: Duration::from_secs(60),
    body: Duration::from_secs(60),
    queue: Duration::from_secs(60),
    answer: Duration::from_secs(60),
    stall: Duration::from_secs(60),
    reload: Duration::from_millis(10),
    shutdown: Duration::from_secs(1),
};

fn local() -> Settings {
    Settings::new((Ipv4Addr::LOCALHOST, 0).into())
}

fn start(settings: &Settings, limits: Limits) -> Gateway {
    let routes = Router::new()
        .route("/", get(async || "page"))
        .route("/long", get(async || Body::from(vec![b'x'; LONG])))
        .route("/length", put(async |body: String| body.len().to_string()));
    Gateway::serve(settings, limits, routes.into()).unwrap()
}

/// More than a socket buffers.
const LONG: usize = 32 << 20;

fn connect(at: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(at).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    stream
}

/// Reads until the server closes.
fn rest(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    String::from_utf8(answer).unwrap()
}

/// Reads one response from a connection that stays open.
fn next(stream: &mut TcpStream) -> String {
    let mut answer = [0; 1024];
    let length = stream.read(&mut answer).unwrap();
    String::from_utf8_lossy(&answer[..length]).into_owned()
}

fn ask(at: SocketAddr, request: &str) -> String {
    let mut stream = connect(at);
    // The response may arrive before the whole request is sent.
    let _sent = stream.write_all(request.as_bytes());
    rest(&mut stream)
}

#[track_caller]
fn expect(answer: &str, status: &str, part: &str) {
    assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{answer}");
    assert!(answer.contains(part), "{answer}");
}

const HELLO: &str = "GET / HTTP/1.1\r\nhost: localhost\r\n\r\n";

#[test]
fn a_head_or_a_body_that_comes_too_slowly_is_refused() {
    let gateway = start(&local(), SHORT);
    expect(&ask(gateway.address(), "GET / HTT"), "408", "head came too slowly");
    let half = "PUT /length HTTP/1.1\r\nhost: localhost\r\ncontent-length: 9\r\n\r\nhalf";
    expect(&ask(gateway.address(), half), "408", "body came too slowly");
}

#[test]
fn a_connection_that_asks_for_nothing_is_closed_without_a_word() {
    let gateway = start(&local(), SHORT);
    assert_eq!(ask(gateway.address(), ""), "");
    let answer = ask(gateway.address(), HELLO);
    expect(&answer, "200", "page");
    assert_eq!(answer.matches("HTTP/1.1").count(), 1, "{answer}");
}

#[test]
fn a_head_and_a_body_have_a_length_that_is_not_exceeded() {
    let gateway = start(&local(), PATIENT);
    let long = "x".repeat(MAX_HEAD_BYTES);
    let head = format!("GET / HTTP/1.1\r\nhost: localhost\r\nx: {long}\r\n\r\n");
    expect(&ask(gateway.address(), &head), "431", "");
    let put = |length: usize, close: &str| {
        let head =
            format!("PUT /length HTTP/1.1\r\nhost: localhost\r\n{close}content-length: {length}");
        ask(gateway.address(), &format!("{head}\r\n\r\n{}", "x".repeat(length)))
    };
    let close = "connection: close\r\n";
    expect(&put(MAX_BODY_BYTES, close), "200", &format!("\r\n\r\n{MAX_BODY_BYTES}"));
    // The client gets the response although it is still sending.
    expect(&put(4 * MAX_BODY_BYTES, close), "413", "exceeds 1048576 bytes");
    let chunk = format!("{:x}\r\n{}\r\n", MAX_BODY_BYTES, "x".repeat(MAX_BODY_BYTES));
    let head = "PUT /length HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n";
    expect(&ask(gateway.address(), &format!("{head}{chunk}{chunk}")), "413", "exceeds");
}

#[test]
fn an_idle_connection_gives_way_to_a_new_one_and_a_busy_one_does_not() {
    let mut settings = local();
    settings.connections = 2;
    let gateway = start(&settings, PATIENT);
    let mut pair = [connect(gateway.address()), connect(gateway.address())];
    // Both are new, so neither can be evicted.
    expect(&ask(gateway.address(), HELLO), "503", "retry-after: 1\r\n");
    pair[0].write_all(HELLO.as_bytes()).unwrap();
    expect(&next(&mut pair[0]), "200", "page");
    std::thread::sleep(Duration::from_millis(1100));
    pair[0].write_all(HELLO.as_bytes()).unwrap();
    expect(&next(&mut pair[0]), "200", "page");
    let mut third = connect(gateway.address());
    third.write_all(HELLO.as_bytes()).unwrap();
    expect(&next(&mut third), "200", "page");
    assert_eq!(rest(&mut pair[1]), "", "it has waited longest");
    pair[0].write_all(HELLO.as_bytes()).unwrap();
    expect(&next(&mut pair[0]), "200", "page");
}

#[test]
fn an_event_source_keeps_retrying_when_there_are_too_many_connections() {
    let mut settings = local();
    settings.connections = 0;
    let gateway = start(&settings, PATIENT);
    let headers = "host: localhost\r\naccept: text/event-stream\r\nlast-event-id: 7";
    let answer = ask(gateway.address(), &format!("GET / HTTP/1.1\r\n{headers}\r\n\r\n"));
    expect(&answer, "200", "content-type: text/event-stream");
    expect(&answer, "200", "retry: 1000\nid: 7\n: too many connections; nothing happened\n\n");
    expect(&ask(gateway.address(), HELLO), "503", "too many connections; nothing happened");
}

#[test]
fn a_client_that_does_not_take_its_answer_is_closed() {
    let gateway = start(&local(), SHORT);
    let mut stuck = connect(gateway.address());
    stuck.write_all(b"GET /long HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    stuck.read_exact(&mut [0; 12]).unwrap();
    let start = Instant::now();
    while !gateway.ending.slots.are_all_free() {
        assert!(start.elapsed() < Duration::from_secs(20), "it holds its place");
        std::thread::sleep(Duration::from_millis(10));
    }
    let mut answer = Vec::new();
    let _end = stuck.read_to_end(&mut answer);
    assert!(answer.len() < LONG, "{}", answer.len());
}

#[test]
fn a_request_under_way_is_answered_before_the_end_and_no_other_one_is_waited_for() {
    let (enter, entered) = std::sync::mpsc::channel();
    let release = Arc::new(tokio::sync::Notify::new());
    let released = Arc::clone(&release);
    let held = async move || {
        enter.send(()).unwrap();
        released.notified().await;
        "done"
    };
    let limits = Limits { shutdown: Duration::from_secs(600), ..PATIENT };
    let routes = Router::new().route("/", get(held));
    let gateway = Gateway::serve(&local(), limits, routes.into()).unwrap();
    let (mut idle, mut asking) = (connect(gateway.address()), connect(gateway.address()));
    asking.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    entered.recv_timeout(PATIENT.head).unwrap();
    let (end, ended) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        drop(gateway);
        end.send(())
    });
    assert_eq!(rest(&mut idle), "");
    release.notify_one();
    expect(&rest(&mut asking), "200", "done");
    ended.recv_timeout(PATIENT.head / 2).expect("the shutdown waits for neither client to close");
}

#[test]
fn beyond_this_machine_a_token_is_needed() {
    let settings = Settings::new((Ipv4Addr::new(192, 0, 2, 1), 8080).into());
    let error = Gateway::serve(&settings, PATIENT, Router::new().into()).unwrap_err();
    assert!(error.to_string().contains("needs a token"), "{error}");
    assert!(matches!(settings.tokens, Tokens::None));
}

#[test]
fn beyond_this_machine_tls_or_plain_is_needed() {
    let mut settings = Settings::new((Ipv4Addr::UNSPECIFIED, 0).into());
    let keys = coracle_server::Keyring::new(&[coracle::Key::Member([7; 32])]);
    settings.tokens = Tokens::Keys(keys);
    let error = Gateway::serve(&settings, PATIENT, Router::new().into()).unwrap_err().to_string();
    assert!(error.contains("`certificate`") && error.contains("`plain`"), "{error}");
    settings.plain = true;
    Gateway::serve(&settings, PATIENT, Router::new().into()).unwrap();
}
