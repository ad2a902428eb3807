//! Clusters with nodes of the latest release.

use std::collections::BTreeMap;
use std::fs;

use super::*;

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_upgrade_loses_no_command_and_leaves_a_leader() {
    upgrade(1, RELEASE, &[]);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_upgrade_under_a_lease_gives_no_old_answer() {
    upgrade(2, RELEASE, &["--lease", "--clock-drift", "1%"]);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_witness_and_servers_of_two_versions_stand_in_for_each_other() {
    replace_beside_a_witness(RELEASE);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn holders_of_two_versions_take_turns_with_growing_tokens() {
    take_turns_holding(RELEASE);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn health_shows_the_versions_and_stays_ok() {
    let health = health_beside(RELEASE, 3);
    assert_eq!(health.code, Some(0), "{health:?}");
}

/// Both versions have level 3 and long commands, so nothing waits for the last upgrade.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn leases_and_long_transactions_work_in_every_mix_and_after_a_rollback() {
    let earlier = program_of(RELEASE);
    let mut trio = Cluster::of(3).durable().no_console();
    NODES.iter().for_each(|place| trio.start_as(*place, &earlier));
    let lease = trio.done(&["lease", "grant", "1h"]);
    let steps =
        NODES.map(|place| (place, CORACLE)).into_iter().chain(NODES.map(|it| (it, &*earlier)));
    for (round, (place, program)) in steps.enumerate() {
        trio[place].kill();
        trio.start_as(place, program);
        trio.until(place, "ready", |status| status["condition"] == "ready");
        trio.done(&["set", "--lease", &lease, &format!("leased/{round}"), "1"]);
        for client in [CORACLE, &earlier] {
            let options = ["client", "--timeout", "30s", "--servers", &trio.servers()];
            let mut writer = Process::start_program(client, &[&options[..], &["txn"]].concat());
            (0..10).for_each(|key| {
                writer.send(&format!("set many/{round}/{key} {}", "v".repeat(500)));
            });
            writer.end_input();
            assert!(writer.status().success(), "{round}: {}", writer.errors());
        }
    }
    assert_eq!(trio.done(&["list", "many/"]).matches("many/").count(), 60);
    assert_eq!(trio.done(&["list", "leased/"]).matches("leased/").count(), 6);
    trio.done(&["lease", "revoke", &lease]);
    assert!(!trio.client(&["list", "leased/"]).output.contains("leased/0"));
}

/// The store is twice the log, and is rewritten until the log on disk has had two new segments.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_large_store_can_be_rolled_back_until_the_last_server_is_upgraded() {
    let earlier = program_of(RELEASE);
    let mut trio =
        Cluster::of(3).durable().no_console().with(&["--log-bytes", "1MiB", "--log", "info"]);
    let rewrite = |trio: &Cluster, round: u8| {
        for part in (0..4).cycle().take(20) {
            let mut writer = Process::start(&[
                "client",
                "--timeout",
                "60s",
                "--servers",
                &trio.servers(),
                "txn",
            ]);
            for key in 0..10 {
                writer.send(&format!("set {part}/{key} {}", round.to_string().repeat(50_000)));
            }
            writer.end_input();
            assert!(writer.status().success(), "{}", writer.errors());
        }
    };
    let restart = |trio: &mut Cluster, place: usize, program: &str| {
        trio[place].kill();
        trio.start_as(place, program);
        trio.until(place, "ready", |status| status["condition"] == "ready");
    };
    (0..2).for_each(|place| trio.start(place));
    trio.start_as(2, &earlier);
    rewrite(&trio, 1);
    restart(&mut trio, 0, &earlier);
    for place in [0, 2] {
        restart(&mut trio, place, CORACLE);
    }
    trio[0].expect_error("takes snapshots in proportion to its state");
    rewrite(&trio, 2);

    trio[0].kill();
    let files = || -> BTreeMap<_, _> {
        let paths = fs::read_dir(trio.data(0)).unwrap().map(|entry| entry.unwrap().path());
        paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
    };
    let before = files();
    let mut refusing = Process::start_program(&earlier, &trio.arguments(0));
    assert!(!refusing.status().success());
    assert!(refusing.errors().contains("it has the format 2"), "{}", refusing.errors());
    assert!(files() == before, "the earlier version has changed the directory");
    trio.kill_all();
    trio.start_all();
    assert!(trio.done(&["get", "3/9"]).contains("2222"));

    // The way back is an empty directory.
    trio[0].kill();
    fs::remove_dir_all(trio.data(0)).unwrap();
    trio.start_as(0, &earlier);
    trio.until(0, "ready", |status| status["condition"] == "ready");
}

const RELEASE: &str = "2879136d";
