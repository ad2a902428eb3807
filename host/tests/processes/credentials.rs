//! Every kind of access ends with its credential, as the table in docs/operate/security.md says.

mod accesses;
mod certificates;
mod node;
mod pki;

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::{Duration, SystemTime};

use coracle_server::{Session, servers_on};
use coracle_store::{Change, Client};
use coracle_udp::Stopwatch;

use crate::kit::{Cluster, PATIENCE, key, other_than, until};
use accesses::{Accesses, Credential, Web};
use node::{Node, TOKEN};
use pki::{Issued, LATER};

/// The time that the manual states.
const LIMIT: Duration = Duration::from_secs(5);

#[test]
fn every_kind_of_access_ends_with_its_credential() {
    thread::scope(|scope| {
        scope.spawn(a_key_is_retired);
        scope.spawn(tokens_leave_their_file);
        scope.spawn(an_authority_leaves_its_file);
        // A slow machine may need longer than this to open all accesses.
        scope.spawn(|| assert!([5, 25].into_iter().any(certificates_expire)));
    });
}

fn a_key_is_retired() {
    let node = Node::start(false);
    let (own, old) = (&node.key_file, node.folder.write("old", &other_than(&node.key_file)));
    let [kept, retired] = [own, &old].map(|file| std::fs::read_to_string(file).unwrap());
    node.folder.write("key", &format!("{kept}{retired}"));
    let of_key = |age: &str, file: &str| {
        let derive = |kind| key(&[kind, "--key-file", file]);
        let mut all = vec![(format!("{age}-member"), Credential::Key(file.to_owned()))];
        for kind in ["operator", "client"] {
            let name = format!("{age}-{kind}");
            all.push((name.clone(), Credential::Key(node.folder.write(&name, &derive(kind)))));
        }
        for kind in ["http", "http-operator"] {
            all.push((format!("{age}-{kind}"), Credential::Web(node.with_token(&derive(kind)))));
        }
        all.push((
            format!("{age}-monitor"),
            Credential::Monitor(node.with_token(&derive("http-monitor"))),
        ));
        all
    };
    let mut kept = of_key("new", &node.folder.write("new", &kept));
    kept.retain(|(name, _)| name == "new-client" || name == "new-http");
    let (lost, kept) = (Accesses::open(&node, of_key("old", &old)), Accesses::open(&node, kept));
    node.folder.write("key", &std::fs::read_to_string(node.folder.join("new")).unwrap());
    expect_end(&node, lost, kept);
}

fn tokens_leave_their_file() {
    let node = Node::start(true);
    let [client, operator, monitor, demoted] =
        ["client", "operator", "monitor", "demoted"].map(|name| format!("{name}-0123456789"));
    let lines = format!("{client} # leaked\noperator {operator}\nmonitor {monitor}\n{demoted}\n");
    node.folder.write("tokens", &format!("{TOKEN}\n{lines}"));
    let web = |token: &str| (token.to_owned(), Credential::Web(node.with_token(token)));
    let monitor = (monitor.clone(), Credential::Monitor(node.with_token(&monitor)));
    let lost = Accesses::open(&node, vec![web(&client), web(&operator), web(&demoted), monitor]);
    let kept = Accesses::open(&node, vec![web(TOKEN)]);
    node.folder.write("tokens", &format!("{TOKEN}\nmonitor {demoted}\n"));
    expect_end(&node, lost, kept);
}

fn an_authority_leaves_its_file() {
    let node = Node::start(true);
    let other = Issued::authority("other", None, LATER);
    node.trust(&[&other]);
    let lost = Accesses::open(&node, vec![certified(&node, "removed", &other.client("a", LATER))]);
    let kept = certified(&node, "kept", &node.authority.client("b", LATER));
    let kept = Accesses::open(&node, vec![kept]);
    node.trust(&[]);
    expect_end(&node, lost, kept);
}

/// Returns `false` if the certificates would expire before their accesses are open.
fn certificates_expire(seconds: u64) -> bool {
    let (node, life) = (Node::start(true), Duration::from_secs(seconds));
    let end = SystemTime::now() + life;
    let root = Issued::authority("brief", None, life);
    let intermediate = Issued::authority("intermediate", Some(&node.authority), life);
    node.trust(&[&root]);
    let lost = vec![
        certified(&node, "own", &node.authority.client("a", life)),
        certified(&node, "intermediate", &intermediate.client("b", LATER)),
        certified(&node, "authority", &root.client("c", LATER)),
    ];
    let kept = certified(&node, "kept", &node.authority.client("d", LATER));
    let kept = Accesses::open(&node, vec![kept]);
    let opened = catch_unwind(AssertUnwindSafe(|| Accesses::open(&node, lost)));
    let Ok(left) = end.duration_since(SystemTime::now()) else { return false };
    thread::sleep(left);
    expect_end(&node, opened.unwrap(), kept);
    true
}

fn certified(node: &Node, name: &str, client: &Issued) -> (String, Credential) {
    (name.to_owned(), Credential::Web(node.with_certificate(name, client)))
}

/// Checks that the lost accesses end in time from now, and that the others go on.
fn expect_end(node: &Node, mut lost: Accesses, mut kept: Accesses) {
    let removed = Stopwatch::start();
    loop {
        let elapsed = removed.elapsed();
        let left = lost.lasting(node);
        let late: Vec<_> = left.iter().filter(|(_, ttl)| elapsed > LIMIT + *ttl).collect();
        assert!(late.is_empty(), "these go on after {elapsed:?}: {late:?}");
        if left.is_empty() {
            break;
        }
        thread::sleep(Duration::from_millis(250));
    }
    node.client().change(&Change::new().set("watched", "secret")).unwrap();
    kept.expect_all_to_last(node, "secret");
    lost.expect_none_to_see("secret");
}

/// Without a key and TLS, which an unoptimised node needs a minute for.
#[test]
fn a_backup_ends_when_its_token_is_no_longer_an_operators() {
    let mut node = Cluster::of(1).no_console().http();
    let tokens = node.folder.write("tokens", &format!("operator {TOKEN}"));
    node.start_with(0, &["--log", "info", "--http-token-file", &tokens]);
    let mut client = Client::new(Session::new(&servers_on(&node.ports)).unwrap());
    client.session().limit(PATIENCE);
    // More than the sockets buffer.
    for key in 0..8 {
        client.change(&Change::new().set(key.to_string(), "x".repeat(1 << 20))).unwrap();
    }
    let mut backup = TcpStream::connect(node.web[0]).unwrap();
    backup.set_read_timeout(Some(PATIENCE)).unwrap();
    let headers = format!("host: localhost\r\nconnection: close\r\nauthorization: Bearer {TOKEN}");
    write!(backup, "GET /v1/backup HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
    let mut status = [0; 12];
    backup.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    node.folder.write("tokens", TOKEN);
    node[0].expect_error("closing a connection whose token is no longer accepted");
    let length = io::copy(&mut backup, &mut io::sink()).unwrap();
    assert!(length < 8 << 20, "{length}");
}

#[test]
fn a_monitoring_token_allows_status_health_and_metrics_and_nothing_else() {
    let node = Node::start(false);
    let token = key(&["http-monitor", "--key-file", &node.key_file]);
    let monitor: Web = node.with_token(&token);
    let description: serde_json::Value =
        serde_json::from_str(include_str!("../../http/openapi.json")).unwrap();
    let mut allowed = Vec::new();
    for (path, methods) in description["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            let request = format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], ""));
            if monitor.status(node.http, &request, "") != Some(403)
                && node.with_token("wrong").status(node.http, &request, "") == Some(401)
            {
                until(&request, || monitor.status(node.http, &request, "") == Some(200));
                allowed.push(request);
            }
        }
    }
    allowed.sort();
    assert_eq!(allowed, ["GET /metrics", "GET /v1/health", "GET /v1/status"]);
    assert_eq!(monitor.status(node.etcd, "POST /v3/kv/range", r#"{"key":"aw=="}"#), Some(401));
    let password = format!(r#"{{"password":"{}"}}"#, token.trim());
    assert_eq!(monitor.status(node.etcd, "POST /v3/auth/authenticate", &password), Some(400));
}
