//! Conditional requests (RFC 9110, section 13).

use std::thread;

use serde_json::json;

use super::{put, transact};
use crate::kit::Cluster;
use crate::web::{Answer, ask, get};

fn etag(answer: &Answer) -> String {
    answer.header("etag").unwrap().to_owned()
}

/// Sends header lines separated by `|`. `$T` and `$J` are the current tags of the key `a`, raw and as
/// JSON, and `$N` is its tag as earlier releases gave it.
fn send(nodes: &Cluster, request: &str, headers: &str) -> Answer {
    let at = nodes.web[0];
    let (raw, json) = (get(at, "/v1/kv/a"), get(at, "/v1/kv/a?json"));
    let bare = format!("\"{}\"", json.json()["version"]);
    let headers =
        headers.replace("$T", &etag(&raw)).replace("$J", &etag(&json)).replace("$N", &bare);
    ask(at, request, &headers.split('|').collect::<Vec<_>>(), b"")
}

#[test]
fn a_read_evaluates_if_match_and_then_if_none_match() {
    let nodes = Cluster::of(1).serve();
    put(&nodes, "/v1/kv/a", b"value");
    for (path, headers, status) in [
        ("/v1/kv/a", "if-none-match: $T", 304),
        ("/v1/kv/a", "if-none-match: W/$T", 304),
        ("/v1/kv/a", "if-none-match: \"x,y\", , $T", 304),
        ("/v1/kv/a", "if-none-match: \"1\"|if-none-match: $T", 304),
        ("/v1/kv/a", "if-none-match: *", 304),
        ("/v1/kv/a", "if-none-match: $J, $N", 200),
        ("/v1/kv/a", "if-none-match: unquoted", 200),
        ("/v1/kv/a", "accept: application/json|if-none-match: $T", 200),
        ("/v1/kv/a", "accept: application/json|if-none-match: $J", 304),
        ("/v1/kv/a", "if-match: \"1\", $T", 200),
        ("/v1/kv/a", "if-match: *", 200),
        ("/v1/kv/a?json", "if-match: $N", 200),
        ("/v1/kv/a", "if-match: W/$T", 412),
        ("/v1/kv/a", "if-match: $J", 412),
        ("/v1/kv/a", "if-match: \"1\"|if-none-match: $T", 412),
        ("/v1/kv/a", "if-match: $T|if-none-match: $T", 304),
        ("/v1/kv/a", "if-modified-since: Sat, 29 Oct 2994 19:43:31 GMT", 200),
        ("/v1/kv/none", "if-match: *", 404),
        ("/v1/kv/none", "if-none-match: *", 404),
        ("/v1/kv", "if-match: $T", 412),
        ("/v1/status", "if-none-match: *", 304),
    ] {
        for method in ["GET", "HEAD"] {
            let answer = send(&nodes, &format!("{method} {path}"), headers);
            assert_eq!(answer.status, status, "{method} {path} {headers}: {answer:?}");
        }
    }
    let (whole, cached) =
        (get(nodes.web[0], "/v1/kv/a"), send(&nodes, "GET /v1/kv/a", "if-none-match: *"));
    for name in ["etag", "vary", "cache-control"] {
        assert_eq!(cached.header(name), Some(whole.header(name).unwrap()));
    }
    assert_eq!((cached.header("content-length"), cached.body.len()), (None, 0));
    let known = format!("if-none-match: W/{}", etag(&get(nodes.web[0], "/page/main.js")));
    assert_eq!(send(&nodes, "GET /page/main.js", &known).status, 304);
    assert_eq!(send(&nodes, "GET /page/style.css", &known).status, 200);
}

#[test]
fn a_change_happens_only_if_its_preconditions_hold() {
    let nodes = Cluster::of(1).serve();
    for (headers, status) in [
        ("if-match: $T", 200),
        ("if-match: $J", 200),
        ("if-match: $N", 200),
        ("if-match: \"other\", $T", 200),
        ("if-match: \"1\"|if-match: $N", 200),
        ("if-match: W/$T", 412),
        ("if-match: \"other\"", 412),
        ("if-match: \"1\", \"2@0000000000000001\"", 412),
        ("if-match: ", 412),
        ("if-none-match: \"1\", \"other\"", 200),
        ("if-none-match: $T", 412),
        ("if-none-match: \"1\", W/$J", 412),
        ("if-none-match: $N", 412),
        ("if-match: *|if-none-match: $T", 412),
        ("if-match: *, $T", 400),
        ("if-none-match: unquoted", 400),
    ] {
        for method in ["PUT", "DELETE"] {
            put(&nodes, "/v1/kv/a", b"old");
            let answer = send(&nodes, &format!("{method} /v1/kv/a"), headers);
            assert_eq!(answer.status, status, "{method} {headers}: {answer:?}");
            assert_eq!(
                get(nodes.web[0], "/v1/kv/a").body == b"old",
                status != 200,
                "{method} {headers}"
            );
            if status == 412 {
                assert_eq!(answer.json()["unmet"]["value"], "old", "{method} {headers}");
            }
        }
    }
    for (request, headers, status) in [
        ("PUT /v1/kv/none", "if-match: \"1\", $T", 412),
        ("PUT /v1/kv/new", "if-none-match: $T", 200),
        ("PUT /v1/kv/a?if-value=other", "if-match: \"1\", $T", 412),
        ("POST /v1/integer?add=1", "if-match: $T", 412),
        ("POST /v1/integer?add=10", "if-match: *", 200),
        ("POST /v1/leases?ttl=1m", "if-match: *", 412),
    ] {
        assert_eq!(send(&nodes, request, headers).status, status, "{request} {headers}");
    }
    assert_eq!(get(nodes.web[0], "/v1/integer").text(), "10\n");
}

#[test]
fn the_tag_of_json_changes_with_its_bytes_and_still_names_the_version() {
    let nodes = Cluster::of(1).serve();
    let read = || get(nodes.web[0], "/v1/kv/a?json");
    let opaque = || etag(&read()).replace('"', "");
    put(&nodes, "/v1/kv/a?ttl=1h", b"1");
    let first = read();
    assert!(etag(&first).ends_with(&format!("-json-{}\"", first.json()["ttl_ms"])), "{first:?}");
    assert_eq!(put(&nodes, &format!("/v1/kv/a?if-version={}", opaque()), b"2").status, 200);
    let condition = json!([{ "op": "if-version", "key": "a", "version": opaque() }]);
    assert_eq!(transact(&nodes, &condition).status, 200);
}

#[test]
fn a_list_of_tags_loses_no_update() {
    let nodes = Cluster::of(1).serve();
    let at = nodes.web[0];
    put(&nodes, "/v1/kv/count", b"0");
    let increment = || {
        let found = get(at, "/v1/kv/count");
        let next = (found.text().parse::<u32>().unwrap() + 1).to_string();
        let header = format!("if-match: \"other\", {}", etag(&found));
        ask(at, "PUT /v1/kv/count", &[&header], next.as_bytes()).status == 200
    };
    let done: usize = thread::scope(|scope| {
        let writers = [(); 4].map(|()| scope.spawn(|| (0..25).filter(|_| increment()).count()));
        writers.into_iter().map(|writer| writer.join().unwrap()).sum()
    });
    assert!(done >= 25);
    assert_eq!(get(at, "/v1/kv/count").text(), done.to_string());
}
