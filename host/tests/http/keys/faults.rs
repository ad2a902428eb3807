//! The responses when nodes fail: nothing happened, or the outcome is unknown.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use coracle_udp::Stopwatch;

use crate::kit::{Cluster, PATIENCE, Signal, eventually};
use crate::web::{Answer, ask, get};

/// Sets a private key, retrying as the responses advise until it succeeds. `asked` counts the
/// requests whose outcome was unknown.
fn set_once(at: &[SocketAddr], key: &str, value: &str, asked: &mut u32) {
    let begun = Instant::now();
    let request = format!("PUT /v1/kv/{key}?if-absent");
    let mut servers = at.iter().cycle();
    let mut next =
        |request: &str, body: &str| ask(*servers.next().unwrap(), request, &[], body.as_bytes());
    let mut answer = next(&request, value);
    while answer.status != 200 {
        assert!(begun.elapsed() < PATIENCE, "{key}: {answer:?}");
        answer = match answer.status {
            // If anything had happened, the key would be there.
            503 => next(&request, value),
            504 => {
                *asked += 1;
                let token = answer.json()["token"].as_str().expect("a token").to_owned();
                next("POST /v1/retry", &token)
            }
            _ => panic!("{key}: {answer:?}"),
        };
    }
}

#[test]
fn without_a_majority_a_change_is_refused_or_unknown_and_is_done_once() {
    let nodes = Cluster::of(3).serve();
    let [first, second] = [nodes.web[0], nodes.web[1]];
    assert_eq!(ask(first, "PUT /v1/kv/before", &[], b"1").status, 200);
    nodes.signal(&[1, 2], Signal::STOP);
    let timed = |request: &str| -> Answer {
        let begun = Stopwatch::start();
        let answer = ask(first, request, &[], b"me");
        assert!(begun.elapsed() < Duration::from_secs(12), "{request}");
        answer
    };
    // This one was sent before the silence was known.
    let unknown = timed("PUT /v1/kv/lock?if-absent");
    assert_eq!(unknown.status, 504, "{unknown:?}");
    let token = unknown.json()["token"].as_str().unwrap().to_owned();
    assert_eq!(unknown.header("coracle-token"), Some(token.as_str()));
    thread::scope(|scope| {
        for request in
            ["PUT /v1/kv/other", "DELETE /v1/kv/before", "GET /v1/kv/before", "GET /v1/kv"]
        {
            scope.spawn(move || {
                let refused = timed(request);
                assert_eq!(
                    (refused.status, refused.header("retry-after")),
                    (503, Some("1")),
                    "{refused:?}"
                );
            });
        }
    });
    nodes.signal(&[1, 2], Signal::CONT);
    // Any node takes it, and however often it is asked, it has taken effect once.
    let retry = |at| ask(at, "POST /v1/retry", &[], token.as_bytes());
    let mut answer = retry(second);
    assert!(
        eventually(|| {
            answer = retry(second);
            answer.status == 200
        }),
        "{answer:?}"
    );
    assert_eq!(retry(first).json(), answer.json());
    assert_eq!(get(second, "/v1/kv/lock").text(), "me");
    assert_eq!(get(second, "/v1/kv/before").text(), "1");
    assert_eq!(get(second, "/v1/kv/other").status, 404);
    assert_eq!(ask(first, "POST /v1/retry", &[], &token.as_bytes()[1..]).status, 400);
}

#[test]
fn every_acknowledged_value_outlives_the_leader() {
    const CLIENTS: usize = 8;
    const KEYS: usize = 40;
    let mut nodes = Cluster::of(3).serve();
    let leader = nodes.leader();
    let others: Vec<SocketAddr> =
        (0..3).filter(|place| *place != leader).map(|place| nodes.web[place]).collect();
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let others = &others;
            scope.spawn(move || {
                let mut asked = 0;
                for key in 0..KEYS {
                    let value = format!("{client} {key}");
                    set_once(others, &format!("{client}/{key:02}"), &value, &mut asked);
                }
            });
        }
        let is_under_way = || get(others[0], "/v1/kv/0/05").status == 200;
        assert!(eventually(is_under_way));
        nodes[leader].kill();
    });
    let all = get(others[0], "/v1/kv").json();
    let found: Vec<(&str, &str)> = all
        .as_array()
        .unwrap()
        .iter()
        .map(|item| (item["key"].as_str().unwrap(), item["value"].as_str().unwrap()))
        .collect();
    let expected: Vec<(String, String)> = (0..CLIENTS)
        .flat_map(|client| {
            (0..KEYS).map(move |key| (format!("{client}/{key:02}"), format!("{client} {key}")))
        })
        .collect();
    assert!(
        found.iter().copied().eq(expected.iter().map(|(key, value)| (&key[..], &value[..]))),
        "{found:?}"
    );
}

#[test]
fn a_witness_gives_a_token_for_every_command_of_unknown_outcome() {
    let nodes = Cluster::of(3).witness().serve();
    let send = |request: &str, body: &str| ask(nodes.web[2], request, &[], body.as_bytes());
    for (first, request) in [
        ("POST /v1/integer?add=0", "POST /v1/integer?add=5"),
        ("PUT /v1/kv/first", "PUT /v1/kv/key?if-absent"),
        ("POST /v1/leases?ttl=1h", "POST /v1/leases?ttl=1h"),
    ] {
        // A command is sent only in an open session.
        assert!(eventually(|| send(first, "").status == 200));
        nodes.signal(&[0, 1], Signal::STOP);
        let unknown = send(request, "");
        nodes.signal(&[0, 1], Signal::CONT);
        assert_eq!(unknown.status, 504, "{request}: {unknown:?}");
        let token = unknown.header("coracle-token").expect(request);
        assert!(eventually(|| send("POST /v1/retry", token).status == 200), "{request}");
    }
    assert_eq!(send("GET /v1/integer", "").text(), "5\n");
}
