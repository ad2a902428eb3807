//! Versions and leases from one cluster, sent to its successor, which reuses the same indexes.

use serde_json::{Value, json};

use super::watching::Watcher;
use super::{put, transact};
use crate::kit::Cluster;
use crate::web::{ask, get};

/// The values that a client keeps.
struct Kept {
    nodes: Cluster,
    index: Value,
    tag: String,
    event: String,
    next: String,
    lease: Value,
}

fn history(value: &str) -> Kept {
    let nodes = Cluster::of(1).serve();
    let at = nodes.web[0];
    let lease = ask(at, "POST /v1/leases?ttl=1h", &[], b"").json()["lease"].clone();
    let next = get(at, "/v1/kv").header("coracle-next-tag").unwrap().to_owned();
    let mut watcher = Watcher::start(at, &format!("from={next}"), "");
    // Indexes before this depend on timing.
    let set = loop {
        let set = put(&nodes, "/v1/kv/a", value.as_bytes()).json();
        assert_eq!(watcher.event()["tag"], set["tag"]);
        if set["index"].as_u64().unwrap() >= 20 {
            break set;
        }
    };
    let tag = set["tag"].as_str().unwrap().to_owned();
    Kept { nodes, index: set["index"].clone(), tag, event: watcher.last, next, lease }
}

#[test]
fn nothing_from_an_earlier_epoch_is_accepted() {
    let (old, new) = (history("old"), history("new"));
    assert_eq!(old.index, new.index);
    let (at, Kept { tag, event, next, lease, .. }) = (new.nodes.web[0], &old);
    let nothing = || "accept: */*".to_owned();
    for (request, header, status) in [
        ("GET /v1/kv/a".to_owned(), format!("if-none-match: \"{tag}\""), 200),
        ("GET /v1/kv/a".to_owned(), format!("if-none-match: \"{}\"", old.index), 200),
        ("PUT /v1/kv/a".to_owned(), format!("if-match: \"{tag}\""), 412),
        (format!("DELETE /v1/kv/a?if-version={tag}"), nothing(), 412),
        ("GET /v1/watch".to_owned(), format!("last-event-id: {event}"), 410),
        (format!("GET /v1/watch?from={next}"), nothing(), 410),
        (format!("POST /v1/leases/{lease}"), nothing(), 404),
        (format!("PUT /v1/kv/a?lease={lease}"), nothing(), 422),
    ] {
        let answer = ask(at, &request, &[&header], b"");
        assert_eq!(answer.status, status, "{request} {header}: {answer:?}");
    }
    assert_eq!(ask(at, &format!("DELETE /v1/leases/{lease}"), &[], b"").json()["was_there"], false);
    assert_eq!(ask(at, &format!("POST /v1/leases/{}", new.lease), &[], b"").status, 200);
    let only_at = |tag: &str| json!([{ "op": "if-version", "key": "a", "version": tag }]);
    let refused = transact(&new.nodes, &only_at(tag));
    assert!(refused.status == 412 && refused.text().contains("another epoch"), "{refused:?}");
    assert_eq!(transact(&new.nodes, &only_at(&new.tag)).status, 200);

    let client = |words: &[&str]| new.nodes.client(words).code;
    assert_eq!(client(&["set", "--if-version", tag, "a", "stale"]), Some(5));
    assert_eq!(client(&["watch", "--from", tag]), Some(6));
    assert_eq!(client(&["lease", "keep-alive", &lease.to_string()]), Some(2));
    assert_eq!(get(at, "/v1/kv/a").text(), "new");
    assert_eq!(client(&["set", "--if-version", &new.tag, "a", "newer"]), Some(0));
}
