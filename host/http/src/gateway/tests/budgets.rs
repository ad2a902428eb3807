//! Long bodies and responses wait for memory, and short ones pass them.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

use axum::body::Bytes;
use futures_util::stream::once;
use tokio::sync::Semaphore;

use super::*;
use crate::backend::NoCluster;
use crate::budget::BUFFER_BYTES;
use crate::clients::Clients;
use crate::routes::Dispatcher;

/// A gateway that reports each upload that it has read, and answers one for each permit.
fn gated(queue: Duration) -> (Gateway, Receiver<()>, Arc<Semaphore>) {
    let ((report, arrivals), gate) = (channel(), Arc::new(Semaphore::new(0)));
    let permits = Arc::clone(&gate);
    let upload = move |_: Bytes| async move {
        report.send(()).unwrap();
        permits.acquire().await.unwrap().forget();
    };
    let routes = Router::new().route("/", put(upload).get(async || "page"));
    let gateway = Gateway::serve(&local(), Limits { queue, ..PATIENT }, routes.into()).unwrap();
    (gateway, arrivals, gate)
}

fn upload(at: SocketAddr) -> String {
    let head = "PUT / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length";
    ask(at, &format!("{head}: {MAX_BODY_BYTES}\r\n\r\n{}", "x".repeat(MAX_BODY_BYTES)))
}

/// Requests a response that takes half of the budget, and reads only its start.
fn stall(at: SocketAddr) -> TcpStream {
    let mut stream = connect(at);
    stream.write_all(GET_LONG.as_bytes()).unwrap();
    stream.read_exact(&mut [0; 12]).unwrap();
    stream
}

/// Fills the budget with stalled readers, of which one must make way for another client.
fn expect_to_displace(at: SocketAddr) {
    let stalled = [stall(at), stall(at)];
    assert!(ask(at, GET_LONG).len() > LONG);
    assert!(stalled.into_iter().any(|mut stream| rest(&mut stream).len() < LONG));
}

const GET_LONG: &str = "GET /long HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
const FITTING: usize = BUFFER_BYTES / MAX_BODY_BYTES;
const LAST_HELLO: &str = "GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";

#[test]
#[cfg_attr(any(target_os = "macos", coracle_portable), ignore = "needs over 256 descriptors")]
fn uploads_beyond_the_budget_wait_for_their_turn() {
    let (gateway, arrivals, gate) = gated(PATIENT.queue);
    let at = gateway.address();
    let uploads: Vec<_> =
        (0..3 * FITTING).map(|_| std::thread::spawn(move || upload(at))).collect();
    (0..FITTING).for_each(|_| arrivals.recv_timeout(PATIENT.body).unwrap());
    expect(&ask(at, LAST_HELLO), "200", "page");
    assert!(arrivals.try_recv().is_err(), "the budget is exceeded");
    gate.add_permits(3 * FITTING);
    uploads.into_iter().for_each(|upload| expect(&upload.join().unwrap(), "200", ""));
}

#[test]
fn an_upload_that_waits_too_long_is_refused() {
    let (gateway, arrivals, gate) = gated(SHORT.queue);
    let at = gateway.address();
    let uploads: Vec<_> = (0..FITTING).map(|_| std::thread::spawn(move || upload(at))).collect();
    (0..FITTING).for_each(|_| arrivals.recv_timeout(PATIENT.body).unwrap());
    expect(&upload(at), "503", "too many long values");
    gate.add_permits(FITTING);
    uploads.into_iter().for_each(|upload| expect(&upload.join().unwrap(), "200", ""));
}

#[test]
fn a_long_response_waits_until_a_stalled_one_is_gone() {
    let gateway = start(&local(), Limits { queue: SHORT.queue, ..PATIENT });
    let _first = stall(gateway.address());
    assert!(ask(gateway.address(), GET_LONG).len() > LONG, "one client holds the whole budget");
    let _second = stall(gateway.address());
    expect(&ask(gateway.address(), GET_LONG), "503", "too many long values");

    let gateway = start(&local(), PATIENT);
    let _first = stall(gateway.address());
    let (stalled, mut waiting) = (stall(gateway.address()), connect(gateway.address()));
    waiting.write_all(GET_LONG.as_bytes()).unwrap();
    expect(&ask(gateway.address(), LAST_HELLO), "200", "page");
    drop(stalled);
    assert!(rest(&mut waiting).len() > LONG);
}

#[test]
fn a_stalled_reader_is_closed_only_if_another_needs_its_memory() {
    let gateway = start(&local(), Limits { stall: SHORT.stall, ..PATIENT });
    let mut undisturbed = stall(gateway.address());
    std::thread::sleep(4 * SHORT.stall);
    assert!(rest(&mut undisturbed).len() > LONG);

    expect_to_displace(gateway.address());
}

#[test]
fn a_stalled_stream_makes_way_for_one_that_waits() {
    let clients = Clients::new(Arc::new(NoCluster));
    let shared = Arc::clone(&clients);
    let long = async move || {
        let part = shared.streams.reserve(LONG).await.attach(vec![b'x'; LONG]);
        Body::from_stream(once(async { Ok::<_, std::io::Error>(part) }))
    };
    let routes = Dispatcher::with_store(Router::new().route("/long", get(long)), clients);
    let limits = Limits { stall: SHORT.stall, ..PATIENT };
    let gateway = Gateway::serve(&local(), limits, routes).unwrap();
    expect_to_displace(gateway.address());
}

#[test]
fn stalled_uploads_make_way_for_one_that_waits() {
    let gateway = start(&local(), Limits { stall: SHORT.stall, ..PATIENT });
    let head = "PUT /length HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length";
    let request = |sent| format!("{head}: {MAX_BODY_BYTES}\r\n\r\n{}", "x".repeat(sent));
    let (report, responses) = channel();
    // All stop halfway, and the budget lacks room for one of them.
    for _ in 0..=FITTING {
        let (at, report, half) = (gateway.address(), report.clone(), request(MAX_BODY_BYTES / 2));
        std::thread::spawn(move || {
            let (mut stream, mut status) = (connect(at), [0; 12]);
            // The others stay open until the gateway stops.
            if stream.write_all(half.as_bytes()).is_ok() && stream.read_exact(&mut status).is_ok() {
                let _over = report.send(status);
            }
        });
    }
    assert_eq!(&responses.recv_timeout(PATIENT.body / 2).unwrap(), b"HTTP/1.1 408");
}

#[test]
fn uploads_that_trickle_make_way_for_one_that_waits() {
    let gateway = start(&local(), Limits { stall: 10 * SHORT.stall, ..PATIENT });
    let head = "PUT /length HTTP/1.1\r\nhost: localhost\r\ncontent-length";
    let half = format!("{head}: {MAX_BODY_BYTES}\r\n\r\n{}", "x".repeat(32 << 10));
    let mut streams: Vec<_> = (0..=FITTING).map(|_| connect(gateway.address())).collect();
    for stream in &mut streams {
        stream.write_all(half.as_bytes()).unwrap();
        stream.set_nonblocking(true).unwrap();
    }
    let (start, mut status) = (Instant::now(), [0; 12]);
    let mut is_answered = |stream: &mut TcpStream| {
        let _closed = stream.write(b"x");
        stream.read(&mut status).is_ok()
    };
    while !streams.iter_mut().any(&mut is_answered) {
        assert!(start.elapsed() < PATIENT.body / 2, "they keep their memory");
        std::thread::sleep(Duration::from_millis(5));
    }
    assert_eq!(&status, b"HTTP/1.1 408");
}
