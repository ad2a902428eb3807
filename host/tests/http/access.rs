//! Access control, and slow, stuck or hostile clients.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use coracle::Server;
use coracle_server::Session;
use coracle_store::{Change, Client};
use coracle_udp::Stopwatch;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::kit::{CORACLE, Cluster, PATIENCE, Process, STEADY, eventually, free_ports};
use crate::web::{ask, get};

/// Half of a thousand connections are idle or send a byte a second, and half of them ask all the time.
#[test]
fn a_thousand_connections_hold_up_nobody() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let enough = maximum.map_or(4096, |maximum| maximum.min(4096));
    setrlimit(Resource::Nofile, Rlimit { current: Some(enough), maximum }).unwrap();
    let nodes = Cluster::of(3).with(STEADY).serve();
    let (at, id) = (nodes.web[0], nodes[0].id());
    let mut client = client(&nodes);
    let (before, memory_before) = (latency(&mut client), memory(id));
    let mut connections: Vec<_> =
        (0..CONNECTIONS).map(|_| TcpStream::connect(at).unwrap()).collect();
    let asking = connections.split_off(CONNECTIONS / 2);
    let mut slow = connections.split_off(CONNECTIONS / 4);
    let (is_over, answered) = (AtomicBool::new(false), AtomicUsize::new(0));
    let busy = || !is_over.load(Ordering::Relaxed);
    let during = thread::scope(|scope| {
        scope.spawn(|| {
            for byte in REQUEST.bytes().cycle().take_while(|_| busy()) {
                slow.iter_mut().for_each(|stream| stream.write_all(&[byte]).unwrap());
                thread::sleep(Duration::from_secs(1));
            }
        });
        scope.spawn(|| {
            for mut stream in asking.iter().cycle().take_while(|_| busy()) {
                stream.set_read_timeout(Some(PATIENCE)).unwrap();
                stream.write_all(REQUEST.as_bytes()).unwrap();
                let mut answer = [0; 512];
                let length = stream.read(&mut answer).unwrap();
                assert!(answer[..length].starts_with(b"HTTP/1.1 404 "), "{length}");
                answered.fetch_add(1, Ordering::Relaxed);
            }
        });
        // All of them have asked, and were answered.
        let start = Instant::now();
        while answered.load(Ordering::Relaxed) < CONNECTIONS / 2 && start.elapsed() < PATIENCE {
            thread::sleep(Duration::from_millis(10));
        }
        let during = latency(&mut client);
        assert_eq!(get(at, "/v1/kv/none").status, 404, "a new connection is served as well");
        is_over.store(true, Ordering::Relaxed);
        during
    });
    let answered = answered.into_inner();
    assert!(answered >= CONNECTIONS / 2, "only {answered} requests were answered");
    let grown = memory(id).saturating_sub(memory_before);
    println!("a command took {before:?}, then {during:?}; {answered} answers; {grown} KiB more");
    assert!(during < 5 * before + Duration::from_millis(20), "{during:?} after {before:?}");
    assert!(grown < MAX_GROWTH, "{grown} KiB");
}

#[test]
fn status_and_metrics_warn_until_refused_credential_files_are_loaded() {
    let folder = tempfile::tempdir().unwrap();
    let [keys, tokens] = ["keys", "tokens"].map(|name| folder.path().join(name));
    let chmod = |path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    let write = |path, text: &str, mode| {
        fs::write(path, text).unwrap();
        chmod(path, mode);
    };
    write(&keys, "plain", 0o600);
    write(&tokens, "first-first-first", 0o600);
    let [key_file, token_file] = [&keys, &tokens].map(|path| path.to_str().unwrap());
    let nodes =
        Cluster::of(1).with(&["--key-file", key_file, "--http-token-file", token_file]).serve();
    let with = |token: &str, path: &str| {
        let header = format!("authorization: Bearer {token}");
        ask(nodes.web[0], &format!("GET {path}"), &[&header], &[])
    };
    let warns = |text: &str| {
        let server = nodes.server(0);
        let status = Command::new(CORACLE).args(["status", "--server", &server]).output().unwrap();
        String::from_utf8(status.stdout).unwrap().contains(text)
    };
    let metric = |token, value: u8| {
        let line = format!("coracle_warning{{kind=\"stale_credentials\"}} {value}\n");
        with(token, "/metrics").text().contains(&line)
    };

    write(&keys, "plain\n", 0o644);
    write(&tokens, "second-second-second", 0o644);
    assert!(eventually(|| warns("still uses its old keys and HTTP tokens: ")));
    assert!(eventually(|| metric("first-first-first", 1)));
    chmod(&keys, 0o600);
    assert!(eventually(|| warns("still uses its old HTTP tokens: ")));
    chmod(&tokens, 0o600);
    assert!(eventually(|| metric("second-second-second", 0)));
    assert_eq!(with("first-first-first", "/metrics").status, 401);
}

fn client(nodes: &Cluster) -> Client {
    let servers = [0, 1, 2].map(|place| Server { address: nodes.address(place), id: None });
    Client::new(Session::new(&servers).unwrap())
}

/// The median of how long commands take, over UDP.
fn latency(client: &mut Client) -> Duration {
    let mut times: Vec<_> = (0..COMMANDS)
        .map(|_| {
            let start = Stopwatch::start();
            client.change(&Change::new().set("key", "value")).unwrap();
            start.elapsed()
        })
        .collect();
    times.sort_unstable();
    times[COMMANDS / 2]
}

/// The resident memory of a process in KiB, or 0 if the system does not report it.
fn memory(id: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.map_or(0, |line| line.trim().trim_end_matches(" kB").parse().unwrap())
}

/// Two nodes, one after the other, each with the requests beneath it.
#[test]
#[ignore = "needs openssl: run tests/run http"]
fn every_line_of_the_page_does_what_it_says() {
    let page = include_str!("../../../docs/use/http.md");
    let ports = free_ports::<3>().map(|port| port.to_string());
    let [udp, web, tls] = &ports;
    let page = page.replace("10.0.0.1:9000", &format!("127.0.0.1:{udp}"));
    let page = page.replace("127.0.0.1:8080", &format!("127.0.0.1:{web}"));
    let page = page.replace("10.0.0.1:8443", &format!("127.0.0.1:{tls}"));
    let page = page.replace("node1.example:8443", &format!("localhost:{tls}"));
    let lines = page.split("```sh\n").skip(1).map(|block| block.split("```").next().unwrap());
    let [node, asked, node_with_tls, asked_by_tls] = lines.collect::<Vec<_>>().try_into().unwrap();
    let script = format!(
        r#"set -e
        coracle() {{ {CORACLE} "$@"; }}
        (umask 077; coracle key new > cluster.key)
        openssl req -x509 -newkey rsa:2048 -nodes -keyout privkey.pem -out fullchain.pem -days 2 \
            -subj /CN=localhost -addext subjectAltName=DNS:localhost 2> /dev/null
        cp fullchain.pem ca.pem
        set_greeting() {{ coracle client --servers 127.0.0.1:{udp} --key-file cluster.key --timeout 20s set greeting $1; }}
        exec_node() {{ exec {CORACLE} "$@"; }}
        {}
        node=$!; trap 'kill $node' EXIT
        set_greeting hello
        {asked}
        kill $node; wait $node || true
        {}
        node=$!
        set_greeting hidden
        {asked_by_tls}"#,
        node.trim_end().replacen("coracle", "exec_node", 1) + " &",
        node_with_tls.trim_end().replacen("coracle", "exec_node", 1) + " &",
    );
    let folder = tempfile::tempdir().unwrap();
    let output = Command::new("bash").current_dir(&folder).args(["-c", &script]).output().unwrap();
    let printed = String::from_utf8(output.stdout.clone()).unwrap();
    let answers: Vec<&str> = printed.split("committed: set greeting ").skip(1).collect();
    let is_answered = |place: usize, value: &str| {
        answers.get(place).is_some_and(|it| it.starts_with(value) && it.trim_end().ends_with(value))
    };
    assert!(is_answered(0, "hello") && is_answered(1, "hidden"), "{output:?}");
}

#[test]
#[ignore = "needs openssl: run tests/run http"]
fn a_certificate_that_expires_is_reported_until_it_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| {
        let output = Command::new("sh").current_dir(&folder).args(["-c", line]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    // Returns the expiry, as openssl reads it.
    let issue = |days: u32| {
        run(&format!(
            r#"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem \
                -out cert.pem -days {days} -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 &&
            date +%s -d "$(openssl x509 -in cert.pem -noout -enddate | cut -d = -f 2)""#
        ))
    };
    let [udp, web] = free_ports().map(|port| format!("127.0.0.1:{port}"));
    let [chain, key] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
    let fetch = |path: &str| run(&format!("curl -s --cacert cert.pem https://{web}{path}"));
    let shows = |expiry: &str| {
        fetch("/metrics")
            .contains(&format!("\ncoracle_certificate_expiry_timestamp_seconds {expiry}"))
    };
    let soon = issue(1);
    assert!(soon.trim().parse::<u64>().is_ok(), "openssl has failed");
    let node = ["node", "--no-console", "--id", "1", "--listen", &udp, "--http", &web];
    let tls = ["--http-cert", chain.to_str().unwrap(), "--http-key", key.to_str().unwrap()];
    let _node = Process::start(&[&node[..], &tls].concat());
    let warns = || {
        let health = Process::start(&["health", "--json", "--servers", &udp]).rest();
        let health: serde_json::Value = serde_json::from_str(&health).unwrap();
        health["problems"].to_string().contains("certificate")
    };
    assert!(eventually(|| shows(&soon) && warns()));
    let later = issue(90);
    assert!(later != soon && eventually(|| shows(&later) && !warns()));
}

#[test]
fn a_node_with_a_key_wants_the_token_that_is_made_of_it() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("cluster.key");
    let key = |arguments: &[&str]| {
        let output = Command::new(CORACLE).arg("key").args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    fs::write(&file, key(&["new"])).unwrap();
    Command::new("chmod").arg("600").arg(&file).status().unwrap();
    let file = file.to_str().unwrap();
    let nodes = Cluster::of(1).with(&["--key-file", file]).serve();
    let refused = get(nodes.web[0], "/v1/kv/a");
    assert_eq!(refused.status, 401);
    assert_eq!(refused.header("www-authenticate"), Some("Bearer realm=\"coracle\""));
    let token = key(&["http", "--key-file", file]);
    let bearer = format!("authorization: Bearer {}", token.trim());
    assert_eq!(ask(nodes.web[0], "GET /v1/kv/a", &[&bearer], &[]).status, 404);
    let operator =
        format!("authorization: Bearer {}", key(&["http-operator", "--key-file", file]).trim());
    assert_eq!(ask(nodes.web[0], "GET /v1/kv/a", &[&operator], &[]).status, 404);
    assert_eq!(ask(nodes.web[0], "GET /v1/backup", &[&bearer], &[]).status, 403);
    let wrong = bearer.replace(&token[..4], "0000");
    assert_eq!(ask(nodes.web[0], "GET /v1/kv/a", &[&wrong], &[]).status, 401);
    let foreign = ask(nodes.web[0], "GET /v1/kv/a", &[&bearer, "origin: http://a.example"], &[]);
    assert_eq!(foreign.status, 403);
}

#[test]
fn a_node_says_what_is_missing_and_does_not_start() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cert.pem");
    fs::write(&path, "nothing of use").unwrap();
    let path = path.to_str().unwrap();
    let huge = folder.path().join("huge");
    fs::File::create(&huge).unwrap().set_len(2 << 30).unwrap();
    let huge = huge.to_str().unwrap();
    let [udp, tcp] = free_ports().map(|port| format!("127.0.0.1:{port}"));
    for (arguments, why) in [
        (vec!["--http", "192.0.2.1:8080"], "Name a file with a token, --http-token-file FILE, or"),
        (vec!["--http", ":8080"], "other machines could change the cluster"),
        (vec!["--http", &tcp, "--http-token-file", "/none"], "/none: No such file"),
        (
            vec!["--http", &tcp, "--http-cert", path, "--http-key", path],
            "cert.pem: it contains no certificate",
        ),
        (vec!["--http", &tcp, "--http-cert", path], "--http-key <FILE>"),
        (
            vec!["--http", &tcp, "--http-token-file", huge],
            "huge: it is larger than the limit of 1 MiB",
        ),
        (vec!["--http", &tcp, "--http-token-file", "/dev/zero"], "the limit of 1 MiB"),
        (vec!["--http", &tcp, "--http-cert", huge, "--http-key", path], "the limit of 1 MiB"),
    ] {
        let node = ["node", "--no-console", "--id", "1", "--listen", &udp];
        let mut process = Process::start(&[&node, &arguments[..]].concat());
        assert!(!process.status().success(), "{why}");
        assert!(process.errors().contains(why), "{}", process.errors());
    }
}

/// A request for a key that is not set.
const REQUEST: &str = "GET /v1/kv/none HTTP/1.1\r\nhost: localhost\r\n\r\n";
const CONNECTIONS: usize = 1000;
const COMMANDS: usize = 101;
/// The additional memory that a node may use for them, in KiB.
const MAX_GROWTH: u64 = 64 << 10;
