//! Refused certificates leave a trace, and unusable authorities are named.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, ExtendedKeyUsagePurpose, IsCa, date_time_ymd};
use serde_json::Value;

use super::node::{Node, TOKEN};
use super::pki::{Issued, LATER};
use crate::kit::{awaited, run, until};

#[test]
fn a_refusal_is_logged_counted_and_shown_without_changing_the_verdict() {
    let node = Node::start(true);
    let ask = |words: &[&str]| {
        run(&[words, &["--key-file", &node.key_file, "--servers", &node.udp.to_string()]].concat())
    };
    let before: Value = serde_json::from_str(&ask(&["health", "--json"]).output).unwrap();
    assert_eq!(before["members"][0]["refused_certificates"], Value::Null);
    let own = |name, change: fn(&mut _)| Issued::new(name, Some(&node.authority), LATER, change);
    let refused = [
        (own("early", |it| it.not_before = it.not_after), node.http, "it is not valid yet"),
        (
            own("server", |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]),
            node.http,
            "its extended key usage, or an intermediate's, lacks clientAuth",
        ),
        (
            Issued::authority("marked", Some(&node.authority), LATER),
            node.http,
            "it is marked as an authority",
        ),
        (
            expired("middle", Some(&node.authority)).client("below", LATER),
            node.etcd,
            "its authority or an intermediate has expired",
        ),
        (
            Issued::authority("root", None, LATER).client("a\nstranger", LATER),
            node.etcd,
            "its authority is not in the file",
        ),
        (own("late", |it| it.not_after = date_time_ymd(2020, 1, 1)), node.etcd, "it has expired"),
    ];
    for (client, to, why) in &refused {
        let client = node.with_certificate("refused", client);
        (0..5).for_each(|_| assert_eq!(client.status(*to, "GET /health", ""), None));
        node.process.expect_error(&format!("at 127.0.0.1 is refused: {why}"));
    }
    let log = node.process.errors();
    assert!(log.contains(r#"the client "CN=late" at"#) && !log.contains("\nstranger"), "{log}");
    assert_eq!(log.matches("is refused").count(), refused.len(), "{log}");

    let counted = || {
        let health: Value = serde_json::from_str(&ask(&["health", "--json"]).output).unwrap();
        Some(health).filter(|it| it["members"][0]["refused_certificates"]["count"] == 30)
    };
    let after = awaited(counted).expect("all refusals are counted");
    assert_eq!((&after["verdict"], &after["problems"]), (&before["verdict"], &before["problems"]));
    let text = ask(&["health"]).output;
    assert!(
        text.contains("\nnote: node 1 refused client certificates 30 times, the last "),
        "{text}"
    );
    assert!(text.contains("s ago: it has expired; its log names the client"), "{text}");
    until("the metric", || {
        let mut page = String::new();
        let stream = node.with_token(TOKEN).request(node.http, "GET /metrics", "", true);
        std::io::Read::read_to_string(&mut stream.unwrap(), &mut page).unwrap();
        page.contains("\ncoracle_refused_certificates_total 30\n")
    });
}

#[test]
fn a_client_with_a_certificate_may_authenticate_with_a_password_too() {
    let node = Node::start(true);
    let status = |password: &str| {
        let body = format!(r#"{{"name":"any","password":"{password}"}}"#);
        node.admin().status(node.etcd, "POST /v3/auth/authenticate", &body)
    };
    assert_eq!([status(TOKEN), status("wrong")], [Some(200), Some(400)]);
}

#[test]
fn an_authority_that_has_expired_admits_nobody_and_its_renewal_does() {
    let node = Node::start(true);
    let mut old = expired("old", None);
    let client = node.with_certificate("client", &old.client("client", LATER));
    node.trust(&[&old]);
    node.process.expect_error(r#"the authority "CN=old" admits nobody now: it has expired"#);
    until("the reason is logged", || {
        assert_eq!(client.status(node.http, "GET /v1/status", ""), None);
        node.process.errors().contains("is refused: its authority or an intermediate has expired")
    });
    old.chain += &old.renewed();
    node.trust(&[&old]);
    until("it is admitted", || client.status(node.http, "GET /v1/status", "") == Some(200));
    until("the old one no longer counts", || days_left(&node).is_some_and(|days| days > 90));
}

#[test]
fn an_authority_is_removed_even_if_the_key_cannot_be_loaded() {
    let node = Node::start(true);
    let other = Issued::authority("other", None, LATER);
    let client = node.with_certificate("client", &other.client("client", LATER));
    let status = || client.status(node.http, "GET /v1/status", "");
    node.trust(&[&other]);
    until("it is admitted", || status() == Some(200));
    node.folder.write("node.key", "half a key");
    node.process.expect_error("the previous version stays in use");
    node.trust(&[]);
    until("it is refused", || status().is_none());
    assert_eq!(node.admin().status(node.http, "GET /v1/status", ""), Some(200));
}

#[test]
fn the_expiry_of_an_intermediate_is_announced_if_a_connected_client_needs_it() {
    let node = Node::start(true);
    let middle =
        |name, days: u32| Issued::authority(name, Some(&node.authority), DAY * days + DAY / 2);
    let needed = middle("needed", 5);
    let mut client = needed.client("client", LATER);
    client.chain += &middle("spare", 1).chain;
    let client = node.with_certificate("client", &client);
    assert_eq!(client.status(node.http, "GET /v1/status", ""), Some(200));
    until("health keeps the date of a brief client", || days_left(&node) == Some(5));
    let _watch = client.request(node.http, "GET /v1/watch?key=a", "", true).unwrap();
    node.process.expect_error(
        r#"the intermediate "CN=needed" of the client "CN=client" expires in 5 days"#,
    );
    (0..3).for_each(|_| assert_eq!(client.status(node.http, "GET /v1/status", ""), Some(200)));
    node.folder.write("authorities", &(needed.renewed() + &node.authority.chain));
    until("the renewal counts", || days_left(&node).is_some_and(|days| days > 90));
    assert_eq!(node.process.errors().matches("days: renew it").count(), 1);
}

#[test]
fn a_tls_key_that_all_users_can_read_is_refused() {
    let node = Node::start(true);
    assert!(!node.process.errors().contains("chmod 600"));
    fs::set_permissions(node.folder.join("node.key"), Permissions::from_mode(0o644)).unwrap();
    node.process.expect_error("node.key: every user on this machine can read it");
    assert!(!node.process.errors().contains("reloaded after a change"));
    fs::set_permissions(node.folder.join("node.key"), Permissions::from_mode(0o600)).unwrap();
    node.process.expect_error("reloaded after a change");
}

#[test]
#[ignore = "needs openssl and curl: run tests/run http"]
fn what_openssl_makes_and_rustls_does_not_support_is_named() {
    let node = Node::start(true);
    let shell = |line: &str| {
        let output = Command::new("sh").current_dir(node.folder.path()).args(["-c", line]).output();
        output.unwrap().status.success()
    };
    let new = |key: &str| format!("openssl req -nodes -newkey {key} -subj");
    let [p256, p384, p521] =
        [256, 384, 521].map(|it| format!("ec -pkeyopt ec_paramgen_curve:P-{it}"));
    let (algorithm, nobody) = ("its key or signature algorithm", "admits nobody: its key must be");
    // OpenSSL 3.2 makes version 3 unless it is told otherwise.
    let version_1 = if shell("openssl x509 -help 2>&1 | grep -q x509v1") { "-x509v1" } else { "" };
    for (name, key, options, flaw, why) in [
        ("p521", &*p521, "-extfile extensions", Some(nobody), algorithm),
        ("short", "rsa:1024", "-extfile extensions", Some(nobody), "its authority"),
        (
            "sha512",
            &p384,
            "-extfile extensions -sha512",
            Some("has signed itself with an"),
            algorithm,
        ),
        ("plain", &p256, version_1, None, "it has X.509 version 1"),
    ] {
        assert!(shell(&format!(
            "{} /CN={name} -x509 -sha512 -keyout ca.key -out ca.crt && echo extendedKeyUsage=clientAuth > extensions &&
            {} /CN=of-{name} -keyout client.key |
                openssl x509 -req -CA ca.crt -CAkey ca.key {options} -out client.crt && cat root ca.crt > authorities",
            new(key),
            new(&p256),
        )));
        node.process.expect_error(&format!("the authority \"CN={name}\" {}", flaw.unwrap_or("")));
        let curl =
            format!("curl --cacert root --cert client.crt --key client.key https://{}/", node.http);
        assert!(!shell(&curl), "{name}");
        node.process.expect_error(&format!("\"CN=of-{name}\" at 127.0.0.1 is refused: {why}"));
    }
    // An authority that is not in the file, although one with its name is.
    assert!(shell(&format!(
        "{} /CN=plain -x509 -keyout old.key -out old.crt && {} /CN=migrated -keyout client.key |
            openssl x509 -req -CA old.crt -CAkey old.key -extfile extensions -out client.crt &&
            ! curl --cacert root --cert client.crt --key client.key https://{}/",
        new("rsa:2048"),
        new(&p256),
        node.etcd,
    )));
    node.process.expect_error("\"CN=migrated\" at 127.0.0.1 is refused: its authority is not in");
    assert!(shell(&format!(
        "{} /CN=weak -keyout client.key |
            openssl x509 -req -CA ca.crt -CAkey ca.key -extfile extensions -out client.crt",
        new("rsa:1024"),
    )));
    // curl would refuse to load this key.
    let options = "-cipher DEFAULT@SECLEVEL=1 -cert client.crt -key client.key";
    shell(&format!("openssl s_client {options} -connect {}", node.etcd));
    node.process.expect_error(&format!("\"CN=weak\" at 127.0.0.1 is refused: {algorithm}"));
}

fn expired(name: &str, parent: Option<&Issued>) -> Issued {
    Issued::new(name, parent, LATER, |it| {
        it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // Longer than the standard allows, which TLS libraries overlook.
        it.serial_number = Some(vec![1; 32].into());
        it.not_after = date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().unwrap() - DAY;
    })
}

/// The whole days until the first certificate expires, according to `health`.
fn days_left(node: &Node) -> Option<u64> {
    let server = node.udp.to_string();
    let health = run(&["health", "--json", "--key-file", &node.key_file, "--servers", &server]);
    let health: Value = serde_json::from_str(&health.output).unwrap();
    let end = Duration::from_secs(health["members"][0]["certificate_expires"].as_u64()?);
    Some(end.checked_sub(SystemTime::UNIX_EPOCH.elapsed().unwrap())?.as_secs() / DAY.as_secs())
}

const DAY: Duration = Duration::from_secs(24 * 3600);
