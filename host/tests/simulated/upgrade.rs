//! `coracle upgrade`, on a directory of the previous release.

use std::{fs, process};

use crate::simulated::kit::{Cluster, key, run};

#[test]
fn a_new_cluster_has_switched_by_itself() {
    let mut team = Cluster::with_witness(&[]);
    for server in [0, 1] {
        team.until(server, "switched", |status| status["wide_sessions"] == true);
    }
    assert!(team.status_of(2)["wide_sessions"].is_null(), "a witness does not know");
    team[2].kill();
    assert_eq!(team.ask(&["upgrade"]).success(), ALREADY);
}

#[test]
fn an_upgraded_cluster_switches_only_once_that_is_confirmed() {
    let cluster = upgraded();
    let value = cluster.done(&["get"]);
    assert_eq!(sessions(&cluster), "plain; all servers support wide ones: see `coracle upgrade`");
    let health = cluster.ask(&["health"]);
    assert!(!health.output.contains("session"), "{health:?}");

    let ended = cluster.ask(&["upgrade"]);
    assert_eq!(ended.code, Some(2), "{ended:?}");
    assert!(
        ended.output.contains("cannot be undone") && ended.errors.contains("--yes"),
        "{ended:?}"
    );
    assert_eq!(cluster.status_of(0)["wide_sessions"], false);

    assert_eq!(cluster.ask(&["upgrade", "--yes"]).success(), DONE);
    assert_eq!(sessions(&cluster), "wide");
    assert_eq!(cluster.ask(&["upgrade", "--yes"]).success(), ALREADY);
    assert_eq!(cluster.done(&["get"]), value);
    assert_eq!(cluster.ask(&["health"]).code, health.code);
}

#[test]
fn a_learner_that_is_down_prevents_the_switch() {
    let mut cluster = upgraded();
    let joining = ["--join", &cluster.server(0), "--learner"];
    cluster.start_with(1, &joining);
    cluster.until(1, "ready", |status| status["condition"] == "ready");
    cluster[1].kill();
    let ended = cluster.ask(&["upgrade", "--yes"]);
    let why = "refused: node 2 is down: start it, or remove it; nothing happened\n";
    assert_eq!((ended.code, ended.errors.as_str()), (Some(1), why), "{ended:?}");
    assert_eq!(sessions(&cluster), "plain");

    cluster.start_with(1, &joining);
    cluster.until(1, "ready", |status| status["condition"] == "ready");
    assert_eq!(cluster.ask(&["upgrade", "--yes"]).success(), DONE);
    cluster.until(1, "switched", |status| status["wide_sessions"] == true);
}

#[test]
fn the_switch_needs_the_key_of_an_operator() {
    let mut cluster = upgraded();
    let member = cluster.folder.write("member", &key(&["new"]));
    let [client, operator] = ["client", "operator"]
        .map(|role| cluster.folder.write(role, &key(&[role, "--key-file", &member])));
    cluster[0].kill();
    cluster.start_with(0, &["--key-file", &member]);
    cluster.done(&["--key-file", &client, "get"]);
    let ended = cluster.ask(&["upgrade", "--yes", "--key-file", &client]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.errors.contains("coracle key operator"), "{ended:?}");
    assert_eq!(cluster.ask(&["upgrade", "--yes", "--key-file", &operator]).success(), DONE);
}

#[test]
fn nothing_happens_without_a_cluster() {
    let mut trio = Cluster::of(3);
    let ended = trio.ask(&["upgrade", "--yes"]);
    assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""), "{ended:?}");
    trio.start(0);
    trio.status_of(0);
    let ended = trio.ask(&["upgrade", "--yes"]);
    assert!(ended.code == Some(1) && ended.errors.contains("no cluster yet"), "{ended:?}");
}

/// Starts a cluster of one node, whose log has plain sessions. A second node may join.
fn upgraded() -> Cluster {
    let mut cluster = Cluster::of(1).spare(1).durable().no_console();
    let mut tar = process::Command::new("tar");
    assert!(tar.args(["-xzf", ARCHIVE, "-C", cluster.folder.path()]).status().unwrap().success());
    fs::rename(cluster.folder.join("node"), cluster.data(0)).unwrap();
    cluster.start(0);
    cluster.until(0, "ready", |status| status["condition"] == "ready");
    cluster
}

/// What the status of the first node says about sessions.
fn sessions(cluster: &Cluster) -> String {
    let status = run(&["status", "--server", &cluster.server(0)]).success();
    let line = status.lines().find_map(|line| line.strip_prefix("sessions "));
    line.unwrap_or_else(|| panic!("{status}")).trim_start().to_owned()
}

const ARCHIVE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/promises/directories/ada1a16a-entries.tar.gz");
const DONE: &str = "upgraded: the cluster has wide sessions\n";
const ALREADY: &str = "the cluster has wide sessions already\n";
