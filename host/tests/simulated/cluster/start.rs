//! How a cluster gets its ports and its first leader.

use std::time::Duration;

use super::*;
use crate::os::Instant;
use crate::simulated::kit::{Process, base_port};

#[test]
fn the_line_for_another_terminal_works_there_though_a_node_is_down() {
    let base = base_port();
    let mut cluster = Process::start(&["cluster", "--base-port", &base]);
    expect_start(&mut cluster, "starting 3 nodes ");
    let line = expect_start(&mut cluster, "from another terminal: ");
    expect_start(&mut cluster, "ready: ");
    answer(&mut cluster, "add 7", "committed: add 7 ");
    answer(&mut cluster, "kill leader", "killed node ");
    let (_, arguments) = line.split_once(" client ").unwrap();
    let arguments: Vec<&str> = ["client"].into_iter().chain(arguments.split(' ')).collect();
    let mut client = Process::start(&arguments);
    client.expect("7");
    assert!(client.status().success());
}

#[test]
fn too_few_ports_are_an_error_and_no_node_runs() {
    let mut cluster = Process::start(&["cluster", "--base-port", "65535", "-n", "2"]);
    assert_eq!(cluster.status().code(), Some(1));
    let why = "error: not started: fewer than 2 UDP ports are free at or above 65535\n";
    assert_eq!(cluster.errors(), why);
    assert_eq!(cluster.rest(), "");
}

#[test]
fn the_prompt_waits_for_an_election_as_slow_as_requested() {
    let start = Instant::now();
    let (mut cluster, _) = quick_cluster(&["--memory", "--election=4s..5s"]);
    let killed = answer(&mut cluster, "kill leader", "killed node ");
    assert_ne!(leader(&killed), subject(&killed));
    assert!(start.elapsed() > Duration::from_secs(4), "{:?}", start.elapsed());

    // The survivor takes this long to notice that it has no followers.
    let (survivor, follower) = (leader(&killed), 6 - leader(&killed) - subject(&killed));
    answer(&mut cluster, &format!("kill {follower}"), "killed node ");
    answer(&mut cluster, &format!("recover {survivor}"), "recovered: ");

    let wrong = run(&["cluster", "--election", "10ms..20ms"]);
    assert!(wrong.code == Some(2) && wrong.errors.contains("than the heartbeat"), "{wrong:?}");
}

#[test]
fn three_nodes_have_a_leader_within_a_second_of_the_start_of_the_last() {
    let base = base_port();
    let mut cluster = Process::start(&["cluster", "--base-port", &base]);
    // It is written when all of them listen.
    expect_start(&mut cluster, "starting 3 nodes ");
    let start = Instant::now();
    expect_start(&mut cluster, "from another terminal: ");
    let elapsed = start.elapsed();
    assert!(elapsed < Duration::from_secs(1), "{elapsed:?}");
}

#[test]
fn a_client_without_servers_does_not_choose_between_two_local_clusters() {
    let start = || {
        let mut cluster = Process::start(&["cluster"]);
        while !cluster.line().starts_with("ready: ") {}
        cluster
    };
    let mut first = start();
    assert_eq!(run(&["client", "add", "1"]).code, Some(0));
    let _second = start();
    let why = "2 clusters run on this machine: choose one with \
               --servers 127.0.0.1:50051,127.0.0.1:50052,127.0.0.1:50053 or \
               --servers 127.0.0.1:50054,127.0.0.1:50055";
    for words in [&["client", "add", "1"][..], &["status"], &["member", "remove", "3"]] {
        let ended = run(words);
        assert!(ended.code == Some(1) && ended.errors.contains(why), "{ended:?}");
    }
    answer(&mut first, "get", "1");
}
