//! Locks over HTTP, alone and beside `coracle hold`.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::keys::threads;
use crate::kit::{Cluster, Process, STEADY, awaited, eventually};
use crate::web::{Answer, ask, get};

fn send(at: SocketAddr, request: &str) -> Answer {
    ask(at, request, &[], b"")
}

/// Takes a lock. A new cluster grants none for ten seconds.
#[track_caller]
fn take(at: SocketAddr, query: &str) -> Value {
    let answer = send(at, &format!("POST /v1/locks/{query}&wait=25s"));
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.json()
}

/// Renews (`PUT`) or releases (`DELETE`) what `take` returned.
fn with_claim(at: SocketAddr, method: &str, held: &Value) -> Answer {
    let [lock, claim] = ["lock", "claim"].map(|field| held[field].as_str().unwrap());
    send(at, &format!("{method} /v1/locks/{lock}?claim={claim}"))
}

fn waiting(at: SocketAddr, lock: &str) -> Value {
    get(at, &format!("/v1/locks/{lock}")).json()["waiting"].clone()
}

/// Runs `coracle hold`.
fn hold(nodes: &Cluster, words: &[&str]) -> Process {
    Process::start(&[&["hold", "--servers", &nodes.servers()], words].concat())
}

#[test]
fn a_lock_passes_between_http_and_hold_with_growing_tokens() {
    let nodes = Cluster::of(1).serve();
    let at = nodes.web[0];
    let first = take(at, "shop?who=web");
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().to_str().unwrap();
    let mut standby =
        hold(&nodes, &["--who", "machine", "--ttl", "8s", "--directory", directory, "shop"]);
    assert!(eventually(|| {
        assert_eq!(with_claim(at, "PUT", &first).status, 200);
        waiting(at, "shop") == json!(["machine"])
    }));
    let line =
        json!({ "lock": "shop", "holder": "web", "token": first["token"], "waiting": ["machine"] });
    assert_eq!(get(at, "/v1/locks").json(), json!([line]));
    let listed = hold(&nodes, &["--list", "--json"]).rest();
    assert_eq!(serde_json::from_str::<Value>(&listed).unwrap(), line);
    let metrics = get(at, "/metrics");
    for series in [
        "coracle_locks 1\n".to_owned(),
        "coracle_lock_held{lock=\"shop\"} 1\n".to_owned(),
        "coracle_lock_waiting{lock=\"shop\"} 1\n".to_owned(),
        "coracle_lock_holder_info{lock=\"shop\",holder=\"web\"} 1\n".to_owned(),
        format!("coracle_lock_token{{lock=\"shop\"}} {}\n", first["token"]),
    ] {
        assert!(metrics.text().contains(&series), "{series}{}", metrics.text());
    }

    assert_eq!(with_claim(at, "DELETE", &first).json()["was_held"], true);
    let second = get(at, "/v1/locks/shop").json();
    assert_eq!(second["holder"], "machine");
    // The old claim neither revives the lock nor takes it from the new holder.
    assert_eq!(with_claim(at, "PUT", &first).status, 404);
    assert_eq!(with_claim(at, "DELETE", &first).json()["was_held"], false);
    for wait in ["0s", "300ms"] {
        assert_eq!(send(at, &format!("POST /v1/locks/shop?wait={wait}")).status, 409);
    }
    assert!(eventually(|| get(at, "/v1/locks/shop").json() == second));

    standby.kill();
    let third = take(at, "shop?who=web");
    let tokens = [&first, &second, &third].map(|held| held["token"].as_u64().unwrap());
    assert!(tokens[0] < tokens[1] && tokens[1] < tokens[2], "{tokens:?}");
    let failover = awaited(|| {
        let latest = get(at, "/v1/failovers").json()[0].clone();
        (latest["token"] == third["token"]).then_some(latest)
    });
    let failover = failover.expect("the failover is recorded");
    assert_eq!((&failover["from"], &failover["to"]), (&json!("machine"), &json!("web")));
}

#[test]
fn a_lock_outlives_the_node_that_granted_it_but_not_its_renewals() {
    let mut nodes = Cluster::of(3).serve();
    let (second, third) = (nodes.web[1], nodes.web[2]);
    let held = take(nodes.web[0], "jobs/a?ttl=3s");
    assert_eq!(with_claim(second, "PUT", &held).status, 200);
    nodes[0].kill();
    let (killed, mut until) = (Instant::now(), Instant::now());
    while killed.elapsed() < Duration::from_secs(4) {
        let sent = Instant::now();
        let renewed = with_claim(second, "PUT", &held);
        assert_eq!(renewed.status, 200, "{renewed:?}");
        until = sent + Duration::from_millis(renewed.json()["valid_ms"].as_u64().unwrap());
        thread::sleep(Duration::from_millis(200));
    }
    let sent = Instant::now();
    let next = take(third, "jobs/a?ttl=3s");
    assert!(Instant::now() >= until, "two holders at once");
    assert!(next["token"].as_u64() > held["token"].as_u64());
    assert_eq!(with_claim(second, "PUT", &held).status, 404);

    // The time spent waiting counts, since the client measures from its request.
    let until = sent + Duration::from_millis(next["valid_ms"].as_u64().unwrap());
    assert!(until > Instant::now(), "{next}");
    take(second, "jobs/a?ttl=3s");
    assert!(Instant::now() >= until, "two holders at once");
}

#[test]
fn waiting_requests_are_limited_and_leave_the_line_with_their_clients() {
    let nodes = Cluster::of(1).serve();
    let at = nodes.web[0];
    let closed = send(at, "POST /v1/locks/a");
    assert!(
        closed.status == 503 && closed.text().contains("a new cluster grants no lock"),
        "{closed:?}"
    );
    let held = take(at, "a?who=first");
    let queue = |_| {
        let mut stream = TcpStream::connect(at).unwrap();
        write!(stream, "POST /v1/locks/a?wait=1h HTTP/1.1\r\nhost: {at}\r\n\r\n").unwrap();
        stream
    };
    let count = || {
        assert_eq!(with_claim(at, "PUT", &held).status, 200);
        waiting(at, "a").as_array().unwrap().len()
    };
    // One more than the limit, in case the last request has not returned its permit yet.
    let waiters: Vec<_> = (0..65).map(queue).collect();
    assert!(eventually(|| count() == 64), "{}", count());
    let names = threads(&nodes[0]);
    assert!(names.len() < 32, "waiters take threads: {names:?}");
    assert_eq!(send(at, "POST /v1/locks/free").status, 200);
    let refused = send(at, "POST /v1/locks/b?wait=1s");
    assert!(refused.status == 503 && refused.text().contains("64 requests"), "{refused:?}");
    assert_eq!(ask(at, "PUT /v1/kv/served", &[], b"1").status, 200);
    drop(waiters);
    assert!(eventually(|| count() == 0), "{}", count());
    assert!(eventually(|| send(at, "POST /v1/locks/b?wait=1s").status == 200));

    // A claim of another epoch renews nothing, even if a recovery has kept its place.
    let mut foreign = held.clone();
    foreign["claim"] = json!(format!("{}{:016x}", &held["claim"].as_str().unwrap()[..16], 1));
    assert_eq!(with_claim(at, "PUT", &foreign).status, 404);
}

#[test]
fn waiters_at_all_nodes_hold_a_lock_one_at_a_time() {
    take_turns(&Cluster::of(3).with(STEADY).serve().web);
    take_turns(&Cluster::of(3).witness().with(STEADY).serve().web);
}

fn take_turns(web: &[SocketAddr]) {
    with_claim(web[0], "DELETE", &take(web[0], "a?who=first"));
    let last_token = Mutex::new(None);
    let contend = |at| {
        let held = take(at, "a?who=next");
        let mut last = last_token.try_lock().expect("two holders at once");
        assert!(held["token"].as_u64() > *last);
        *last = held["token"].as_u64();
        assert_eq!(with_claim(web[1], "PUT", &held).status, 200);
        drop(last);
        assert_eq!(with_claim(web[2], "DELETE", &held).json()["was_held"], true);
    };
    // If waiters only polled, the last ones would time out.
    thread::scope(|scope| {
        for at in web.iter().cycle().take(90) {
            scope.spawn(|| contend(*at));
        }
    });
}

#[test]
fn a_lone_server_grants_and_releases_locks_although_it_needs_two_copies() {
    pass_a_lock_with_one_copy(0);
}

#[test]
fn the_witness_of_a_lone_server_grants_and_releases_locks_too() {
    pass_a_lock_with_one_copy(2);
}

fn pass_a_lock_with_one_copy(gateway: usize) {
    let mut nodes = Cluster::of(3).witness().durable().with(&["--copies", "2"]).serve();
    // Taken at the other server, so that this one has no session yet.
    let held = take(nodes.web[1], "a?who=first");
    nodes[1].kill();
    let at = nodes.web[gateway];
    nodes.until(0, "it leads alone", |it| it["role"] == "leader" && it["copies"] == 1);
    assert_ne!(send(at, "PUT /v1/kv/key").status, 200);
    assert_eq!(with_claim(at, "DELETE", &held).status, 200);
    assert!(take(at, "a?who=next")["token"].as_u64() > held["token"].as_u64());
}

#[test]
fn a_node_that_stops_takes_its_waiters_out_of_the_line() {
    let nodes = Cluster::of(3).with(STEADY).serve();
    let leader = nodes.leader();
    let (at, follower) = (nodes.web[leader], (leader + 1) % 3);
    let held = take(at, "a?who=first");
    let stopping = nodes.web[follower];
    let waiter = thread::spawn(move || send(stopping, "POST /v1/locks/a?who=next&wait=1h"));
    assert!(eventually(|| {
        assert_eq!(with_claim(at, "PUT", &held).status, 200);
        waiting(at, "a") == json!(["next"])
    }));
    nodes.signal(&[follower], Signal::TERM);
    let answer = waiter.join().unwrap();
    assert!(answer.status == 503 && answer.text().contains("is stopping"), "{answer:?}");
    assert_eq!(waiting(at, "a"), json!([]));
}

#[test]
fn a_wait_ends_in_a_conflict_only_if_a_majority_answers() {
    let mut nodes = Cluster::of(2).with(STEADY).serve();
    let at = nodes.web[0];
    take(at, "a?who=first");
    let busy = send(at, "POST /v1/locks/a?wait=100ms");
    assert!(busy.status == 409 && busy.text().contains("after 100ms"), "{busy:?}");
    let waiter = thread::spawn(move || send(at, "POST /v1/locks/a?who=next&wait=6s"));
    assert!(eventually(|| waiting(at, "a") == json!(["next"])));
    nodes[1].kill();
    assert_eq!(waiter.join().unwrap().status, 503);
}

#[test]
fn bad_requests_for_locks_are_refused_and_monitoring_raises_no_level() {
    let nodes = Cluster::of(1).serve();
    let at = nodes.web[0];
    for request in [
        "POST /v1/locks/a%00b",
        "POST /v1/locks/%ff",
        &format!("POST /v1/locks/{}", "a".repeat(129)),
        "POST /v1/locks/a?ttl=2s",
        "POST /v1/locks/a?ttl=11s",
        "POST /v1/locks/a?wait=61m",
        "POST /v1/locks/a?wiat=1s",
        "PUT /v1/locks/a",
        "DELETE /v1/locks/a?claim=17",
        &format!("DELETE /v1/locks/a?claim=a{}a", "%C3%A9".repeat(15)),
    ] {
        assert_eq!(send(at, request).status, 400, "{request}");
    }
    assert_eq!(get(at, "/v1/locks").json(), json!([]));
    let free = json!({ "lock": "a", "holder": null, "token": null, "waiting": [] });
    assert_eq!(get(at, "/v1/locks/a").json(), free);
    assert!(get(at, "/metrics").text().contains("\ncoracle_locks 0\n"));
    let requests = || get(at, "/metrics").text().to_owned();
    let (first, mut last) = (requests(), String::new());
    // The status is cached briefly.
    let datagrams = |page: &str| {
        page.lines().find(|it| it.starts_with("coracle_datagrams_sent_total")).map(str::to_owned)
    };
    assert!(eventually(|| {
        last = requests();
        datagrams(&last) != datagrams(&first)
    }));
    assert!(last.contains("\ncoracle_level 1\n"), "{last}");
}
