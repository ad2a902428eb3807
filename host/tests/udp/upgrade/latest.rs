//! Clusters with nodes of the latest release.

use coracle::NodeId;

use super::*;
use crate::kit::relayed::relay_id;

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
    let health = health_beside(RELEASE, "0.1.2");
    assert_eq!(health.code, Some(0), "{health:?}");
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn leases_and_long_transactions_work_in_every_mix_and_after_a_rollback() {
    mix_leases_and_long_transactions(RELEASE);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_large_store_is_upgraded_and_rolled_back() {
    upgrade_a_large_store(RELEASE);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_earlier_follower_catches_up_from_the_log_on_its_leaders_disk() {
    catch_up_from_disk(RELEASE);
}

/// A current leader renews the sessions of idle clients with duplicates that carry a stand-in.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_earlier_node_keeps_a_renewed_session_and_executes_no_duplicate() {
    let folder = tempfile::TempDir::new().unwrap();
    let arguments = |place: usize| {
        let data = folder.path().join(place.to_string());
        let own = ["--data-dir", data.to_str().unwrap(), "--sessions", "4"];
        own.iter().chain(STEADY).map(|argument| (*argument).to_owned()).collect()
    };
    let mut cluster = Relayed::lay(1, 3, 3, 1, Faults::default(), arguments);
    let earlier = program_of(RELEASE);
    for (place, program) in [CORACLE, CORACLE, &earlier].into_iter().enumerate() {
        cluster.start_again_as(place, program);
    }
    let hand_to = |cluster: &Relayed, place: usize| {
        assert!(eventually(|| {
            let _asked = cluster.client_of(place).transfer(NodeId(relay_id(place)), SOON);
            cluster.leader(&NODES) == place
        }));
    };
    hand_to(&cluster, 0);
    let mut idle = cluster.client(0);
    idle.add(&100.into(), SOON).unwrap();

    // Each restart leaves a member's session behind.
    for sum in 101..=108 {
        cluster.nodes[1].send("add 1");
        assert!(eventually(|| cluster.client_of(2).integer(SOON) == Ok(sum.into())), "{sum}");
        cluster.kill(&[1]);
        cluster.start_again(1);
    }
    assert!(cluster.status_of(2).counters.sessions_evicted >= 5);

    hand_to(&cluster, 2);
    idle.add(&100.into(), SOON).unwrap();
    for place in NODES {
        assert_eq!(cluster.client_of(place).integer(SOON), Ok(208.into()), "node {place}");
        assert_eq!(cluster.status_of(place).counters.sessions_expired, 0, "node {place}");
    }
}

/// An agent keeps its program until it is restarted, so a machine has both versions for a while.
#[cfg(all(feature = "service", linux))]
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn agents_of_two_versions_share_a_watchdog() {
    use std::fs;

    use crate::kit::Signal;
    use crate::kit::machine::Machine;

    let (machine, _) = Machine::first("a");
    let (file, device) = (machine.path("coracle.toml"), machine.folder.write("watchdog", ""));
    let writes = || fs::read_to_string(&device).unwrap();
    let start = |program: &str, service: &str| {
        let own = ["--config-file", &file, "service"];
        let add = ["add", service, "--watchdog", &device, "--ttl", "20s", "--", "sleep", "600"];
        let mut added = Process::start_program(program, &[&own[..], &add].concat());
        assert!(added.status().success(), "{}", added.errors());
        let agent = Process::start_program(program, &[&own[..], &["run", service]].concat());
        let is_active = || machine.run(&["service", "active", service], "").code == Some(0);
        assert!(eventually(is_active), "{}", agent.errors());
        agent
    };
    let stop = |mut agent: Process| {
        agent.signal(Signal::TERM);
        assert!(agent.status().success(), "{}", agent.errors());
    };
    let earlier = program_of(RELEASE);
    // A service starts only once the agent that feeds the device obeys its deadline.
    let mut feeder = start(&earlier, "shop");
    for (program, service) in [(CORACLE, "till"), (&earlier, "shop")] {
        let successor = start(program, service);
        stop(std::mem::replace(&mut feeder, successor));
        let fed = writes().len();
        assert!(eventually(|| writes().len() > fed), "{}", feeder.errors());
        assert!(!writes().contains('V'), "it was disarmed under a running service");
    }
    stop(feeder);
    assert!(writes().ends_with('V'));
}

const RELEASE: &str = "a9d73d3e";
