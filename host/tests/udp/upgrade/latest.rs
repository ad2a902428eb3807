//! Clusters with nodes of the latest release.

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
    let health = health_beside(RELEASE, "0.1.1");
    assert_eq!(health.code, Some(0), "{health:?}");
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn leases_and_long_transactions_work_in_every_mix_and_after_a_rollback() {
    mix_leases_and_long_transactions(RELEASE);
}

/// Each version reads the other's long log, and catches up from the other's snapshot.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_large_store_is_upgraded_and_rolled_back() {
    let earlier = program_of(RELEASE);
    let mut trio =
        Cluster::of(3).durable().no_console().with(&["--log-bytes", "1MiB", "--log", "info"]);
    NODES.iter().for_each(|place| trio.start_as(*place, &earlier));
    rewrite(&trio, 1);
    // A node says so only once, since its directory then has a long log.
    trio[0].expect_error("takes snapshots in proportion to its state");
    for (round, program) in [(2, CORACLE), (3, &earlier)] {
        trio[2].kill();
        rewrite(&trio, round);
        trio.start_as(2, program);
        trio.until(2, "ready", |status| status["condition"] == "ready");
        assert_ne!(trio.status_of(2)["counters"]["snapshots_installed"], 0);
        (0..2).for_each(|place| restart(&mut trio, place, program));
        let value = round.to_string().repeat(50_000);
        for key in (0..40).map(|key| format!("{}/{}", key / 10, key % 10)) {
            assert!(trio.done(&["get", "--raw", &key]).trim_end() == value, "{round}: {key}");
        }
    }
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_earlier_follower_catches_up_from_the_log_on_its_leaders_disk() {
    let earlier = program_of(RELEASE);
    let mut trio =
        Cluster::of(3).durable().no_console().with(&["--log-bytes", "1MiB", "--log", "info"]);
    (0..2).for_each(|place| trio.start_as(place, CORACLE));
    trio.start_as(2, &earlier);
    rewrite(&trio, 1);
    let written = trio.status_of(0)["applied"].as_u64();
    trio.until(2, "up to date", |status| status["durable"].as_u64() >= written);
    trio[2].kill();
    // More than the memory holds.
    write_parts(&trio, 2, 3);
    let written = trio.status_of(0)["applied"].as_u64();
    trio.start_as(2, &earlier);
    trio.until(2, "up to date", |status| status["applied"].as_u64() >= written);
    assert_eq!(trio.status_of(2)["counters"]["snapshots_installed"], 0);
}

const RELEASE: &str = "77e3ed17";
