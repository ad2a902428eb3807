//! The routes for monitoring: health, metrics, status and members.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Write};
use std::net::{SocketAddr, UdpSocket};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use coracle::Server;
use coracle_http::{Backend, Gateway, Settings};
use coracle_server::Session;
use coracle_udp::Stopwatch;
use serde_json::{Value, json};

use crate::kit::{CORACLE, Cluster, STEADY, eventually};
use crate::web::{ask, get};

/// The answer to a probe.
fn probe(at: SocketAddr, path: &str) -> (u16, String) {
    let answer = get(at, path);
    (answer.status, answer.text().to_owned())
}

/// The program's JSON output.
fn printed(words: &[&str], at: SocketAddr) -> Value {
    let output = Command::new(CORACLE).args(words).arg(at.to_string()).output().unwrap();
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[test]
fn a_node_is_ready_while_it_has_a_leader_and_answers_without_one() {
    let mut nodes = Cluster::of(3).serve();
    let (id, at) = (1, nodes.web[0]);
    assert_eq!(probe(at, "/health"), (200, format!("node {id} answers\n")));
    assert!(eventually(|| probe(at, "/ready").0 == 200));
    let (_, line) = probe(at, "/ready");
    assert!(line.starts_with("node 1 leads in term ") || line.starts_with("node 1 follows node "));
    nodes[1].kill();
    nodes[2].kill();
    let waits = (503, "node 1 knows no leader\n".to_owned());
    assert!(eventually(|| probe(at, "/ready") == waits));
    assert_eq!(probe(at, "/health").0, 200, "it would not help to restart it");
    assert_eq!(get(at, "/v1/status").json()["leader"], Value::Null);
}

#[test]
fn the_status_and_the_members_are_those_of_the_command_line() {
    let nodes = Cluster::of(3).with(STEADY).serve();
    for (web, udp) in nodes.web.iter().zip((0..3).map(|place| nodes.address(place))) {
        assert!(eventually(|| probe(*web, "/ready").0 == 200));
        // The counters keep rising in the meantime.
        let names =
            |object: &Value| object.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
        let (asked, status) =
            (get(*web, "/v1/status").json(), printed(&["status", "--json", "--server"], udp));
        assert_eq!(names(&asked), names(&status));
        assert_eq!((&asked["id"], &asked["epoch"]), (&status["id"], &status["epoch"]));
        let members = printed(&["member", "list", "--json", "--servers"], udp);
        assert_eq!(get(*web, "/v1/members").json(), members);
    }
}

/// Asserts that `promtool` accepts this.
fn promtool(words: &[&str], input: &str) {
    let started = Command::new("promtool").args(words).stdin(Stdio::piped()).spawn();
    let mut promtool = match started {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            panic!("promtool is missing: install Debian's package `prometheus`")
        }
        started => started.unwrap(),
    };
    promtool.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    assert!(promtool.wait().unwrap().success(), "promtool {words:?} on\n{input}");
}

/// The names of the metrics on a page.
fn names(page: &str) -> BTreeSet<&str> {
    let lines = page.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    lines.map(|line| line.split(' ').next().unwrap()).collect()
}

/// A metric, by its name and its labels.
fn value<'a>(page: &'a str, metric: &str) -> Option<&'a str> {
    page.lines().find_map(|line| line.strip_prefix(metric)?.strip_prefix(' '))
}

#[test]
fn every_metric_that_the_dashboard_the_alerts_and_the_page_name_is_there() {
    let nodes = Cluster::of(3).with(STEADY).serve();
    let page = metrics_of_a_leader(&nodes);
    assert_eq!(value(&page, "coracle_node_answers"), Some("1"));
    assert_eq!(value(&page, "coracle_members"), Some("3"));
    assert_eq!(value(&page, "coracle_warning{kind=\"no_leader\"}"), Some("0"));
    assert!(value(&page, "coracle_datagrams_sent_total").unwrap().parse::<u64>().unwrap() > 0);
    let version = concat!("version=\"", env!("CARGO_PKG_VERSION"), "\"} 1");
    let members = page.lines().filter(|it| it.starts_with("coracle_member_version_info{member="));
    assert_eq!(members.filter(|line| line.ends_with(version)).count(), 3);
    let known = names(&page);
    let (_, table) = PAGE.split_once("## Metrics").unwrap();
    for text in [DASHBOARD, ALERTS, table] {
        let is_name = |word: &&str| word.starts_with("coracle_") || word.starts_with("process_");
        let asked: BTreeSet<&str> = words(text).filter(is_name).collect();
        assert!(asked.len() > 5);
        let missing =
            asked.iter().find(|name| !known.contains(**name) && !OCCASIONAL.contains(name));
        assert_eq!(missing, None, "no node has this metric");
    }
    let listed: BTreeSet<&str> = words(table).collect();
    let is_listed = |name: &str| {
        name.ends_with("_total") || name.starts_with("process_") || listed.contains(name)
    };
    assert_eq!(known.iter().find(|name| !is_listed(name)), None, "the page lacks it");
    let dashboard: Value = serde_json::from_str(DASHBOARD).expect("JSON");
    assert!(dashboard["panels"].as_array().unwrap().len() > 5);
}

#[test]
fn the_leader_alone_reports_how_full_the_store_is() {
    let nodes = Cluster::of(3).with(STEADY).serve();
    assert_eq!(ask(nodes.web[0], "PUT /v1/kv/a", &[], &[b'x'; 995]).status, 200);
    assert_eq!(ask(nodes.web[0], "POST /v1/leases?ttl=1h", &[], b"").status, 200);
    let page = metrics_of_a_leader(&nodes);
    let usage = ["keys", "used_bytes", "capacity_bytes", "leases"];
    let usage = usage.map(|name| value(&page, &format!("coracle_store_{name}")).unwrap());
    assert_eq!(usage, ["1", "1000", "67108864", "1"]);
    let reports = |at: &&SocketAddr| get(**at, "/metrics").text().contains("coracle_store_keys");
    assert!(eventually(|| nodes.web.iter().filter(reports).count() == 1));
}

fn metrics_of_a_leader(nodes: &Cluster) -> String {
    let mut leader = None;
    assert!(eventually(|| {
        let pages = nodes.web.iter().map(|at| get(*at, "/metrics").text().to_owned());
        let leads = |page: &String| value(page, "coracle_role{role=\"leader\"}") == Some("1");
        // These appear only some time after the election.
        let late = ["coracle_store_keys", "coracle_follower_round_trip_seconds"];
        leader = pages.filter(leads).find(|page| late.iter().all(|name| page.contains(name)));
        leader.is_some()
    }));
    leader.unwrap()
}

#[test]
#[ignore = "needs promtool: run tests/run http"]
fn prometheus_likes_the_metrics_the_alerts_and_the_configuration_of_the_page() {
    let nodes = Cluster::of(3).with(STEADY).serve();
    promtool(&["check", "metrics"], &metrics_of_a_leader(&nodes));
    promtool(&["check", "rules", concat!(env!("CARGO_MANIFEST_DIR"), "/http/alerts.yml")], "");
    // Each alert has what sets it off there.
    promtool(&["test", "rules", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/http/alerts.yml")], "");
    let mut blocks = PAGE.split("```yaml\n").map(|rest| rest.split("```").next().unwrap());
    let configuration = blocks.find(|it| it.contains("scrape_configs")).unwrap();
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in
        [("prometheus.yml", configuration), ("alerts.yml", ALERTS), ("coracle.token", "token")]
    {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let file = folder.path().join("prometheus.yml");
    promtool(&["check", "config", file.to_str().unwrap()], "");
}

#[test]
#[ignore = "needs promtool: run tests/run http"]
fn prometheus_counts_dead_and_stuck_nodes_for_the_dashboard() {
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let expect = |title: &str, minute: u8, value: u8| {
        let panel = panels.iter().find(|panel| panel["title"] == title).unwrap();
        assert_eq!(panel["targets"][0]["instant"], true, "{title} would show an old value");
        let query = panel["targets"][0]["expr"].as_str().unwrap().replace("$job", "coracle");
        json!({ "expr": query, "eval_time": format!("{minute}m"), "exp_samples": [{ "labels": "{}", "value": value }] })
    };
    let series = |name: &str, node: &str, values: &str| json!({ "series": format!("{name}{{job=\"coracle\",instance=\"{node}\"}}"), "values": values });
    // Node a dies, then b is stuck, then b dies.
    let input = [
        series("up", "a", "1 0 0 0"),
        series("up", "b", "1 1 1 0"),
        series("coracle_node_answers", "a", "1 stale"),
        series("coracle_node_answers", "b", "1 1 0 stale"),
    ];
    let mut checks: Vec<_> = (0..)
        .zip([0, 1, 2, 2])
        .map(|(minute, count)| expect("Nodes that do not answer", minute, count))
        .collect();
    checks.push(expect("Nodes with a leader", 3, 0));
    let test = json!({ "tests": [{ "interval": "1m", "input_series": input, "promql_expr_test": checks }] });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, test.to_string()).unwrap();
    promtool(&["test", "rules", file.path().to_str().unwrap()], "");
}

/// The names in a text.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
}

/// A node that receives datagrams but never answers, and the number of requests started.
struct Stuck(UdpSocket, Arc<AtomicUsize>);

impl Backend for Stuck {
    fn session(&self) -> io::Result<Session> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Session::new(&[Server { address: self.0.local_addr()?, id: None }])
    }
}

#[test]
fn a_node_that_is_stuck_is_reported_at_once_whatever_the_number_of_probes() {
    let asked = Arc::new(AtomicUsize::new(0));
    let stuck = Stuck(UdpSocket::bind("127.0.0.1:0").unwrap(), Arc::clone(&asked));
    let settings = Settings::new("127.0.0.1:0".parse().unwrap());
    let gateway = Gateway::start(&settings, Arc::new(stuck)).unwrap();
    let at = gateway.address();
    let begun = Stopwatch::start();
    let paths = ["/health", "/ready", "/v1/status", "/v1/members", "/metrics"];
    std::thread::scope(|scope| {
        for path in paths.iter().cycle().take(50) {
            scope.spawn(move || {
                let answer = get(at, path);
                assert_eq!(answer.status, if *path == "/metrics" { 200 } else { 503 }, "{path}");
            });
        }
    });
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
    let asked = asked.load(Ordering::Relaxed);
    assert!(asked < 20, "50 requests have asked the node {asked} times");
    let page = get(at, "/metrics").text().to_owned();
    assert_eq!(value(&page, "coracle_node_answers"), Some("0"));
    assert_eq!(names(&page).iter().filter(|name| name.starts_with("coracle_")).count(), 2);
}

/// The prefix of all names, and metrics that need a witness, a lock or a certificate. The tests of
/// those check them.
const OCCASIONAL: [&str; 13] = [
    "coracle_",
    "coracle_service_running",
    "coracle_service_failing",
    "coracle_service_maintenance",
    "coracle_service_standbys",
    "coracle_service_recent_failovers",
    "coracle_service_warnings",
    "coracle_copies",
    "coracle_lock_held",
    "coracle_lock_waiting",
    "coracle_lock_token",
    "coracle_lock_holder_info",
    "coracle_certificate_expiry_timestamp_seconds",
];
const DASHBOARD: &str = include_str!("../../http/grafana.json");
const ALERTS: &str = include_str!("../../http/alerts.yml");
const PAGE: &str = include_str!("../../../docs/operate/metrics.md");
