//! The switch to wide sessions, and clients of one version in a cluster of the other.

use std::thread;

use super::*;

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_cluster_can_be_rolled_back_until_an_operator_switches_it() {
    let earlier = earlier();
    let mut trio = formed_by(&earlier, Cluster::of(3));
    let mut sum = 1;
    for program in [CORACLE, &earlier, CORACLE] {
        for place in NODES {
            restart(&mut trio, place, program);
            trio.hand_to(place);
            // The second is a command of the member itself.
            trio.done(&["add", "1"]);
            trio[place].send("add 1");
            sum += 2;
            await_sum(&trio, sum);
        }
        trio.settle();
        assert!(NODES.iter().all(|place| trio.status_of(*place)["wide_sessions"] == false));
    }
    assert!(eventually(|| status_text(&trio).contains(HINT)), "{}", status_text(&trio));
    trio.ask(&["health"]).success();

    switch(&trio);
    for place in NODES {
        trio[place].send("add 1");
    }
    trio.done(&["add", "1"]);
    await_sum(&trio, sum + 4);
    assert_eq!(trio.done(&["get", "kept"]), "kept = 1");
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn the_switch_is_refused_while_an_earlier_server_follows_or_leads() {
    let mut trio = formed_by(&earlier(), Cluster::of(3));
    (0..2).for_each(|place| restart(&mut trio, place, CORACLE));
    for leader in [0, 2] {
        trio.hand_to(leader);
        let ended = trio.ask(&["upgrade", "--yes"]);
        let why = "refused: node 3 runs 0.1.3: upgrade it first; nothing happened\n";
        assert_eq!((ended.code, ended.errors.as_str()), (Some(1), why), "{ended:?}");
        assert!(!status_text(&trio).contains(HINT));
    }
    trio.done(&["add", "1"]);
    trio.settle();
    assert_eq!(trio.status_of(0)["wide_sessions"], false);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_earlier_server_stops_at_the_switch_and_continues_once_it_is_upgraded() {
    let mut trio = switched(Cluster::of(3));
    trio.done(&["add", "1"]);
    let errors = roll_back_in_vain(&mut trio);
    assert!(errors.contains("upgrade it to the version of the other members"), "{errors}");
    await_sum(&trio, 2);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_earlier_server_refuses_a_snapshot_with_wide_sessions() {
    let mut trio = switched(Cluster::of(3).with(&["--log-entries", "64", "--log-bytes", "64KiB"]));
    let switch = trio.status_of(0)["applied"].as_u64();
    let mut sum = 1;
    while trio.status_of(0)["log"]["first"].as_u64() <= switch {
        trio.done(&["add", "1"]);
        sum += 1;
    }
    let errors = roll_back_in_vain(&mut trio);
    assert!(errors.contains("or by a later version; nothing was changed"), "{errors}");
    await_sum(&trio, sum);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_earlier_witness_stands_in_after_the_switch() {
    let mut team = formed_by(&earlier(), Cluster::of(3).witness().no_console());
    for place in [0, 1] {
        team.await_whole();
        restart(&mut team, place, CORACLE);
    }
    team.await_whole();
    assert_eq!(team.ask(&["upgrade", "--yes"]).success(), DONE);
    for gone in [0, 1] {
        team.await_whole();
        team[gone].kill();
        team.done(&["add", "1"]);
        team.start(gone);
    }
    await_sum(&team, 3);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_earlier_client_works_after_the_switch() {
    let trio = switched(Cluster::of(3));
    let ask = |words: &[&str]| {
        let mut client = Process::start_program(&earlier(), words);
        assert!(client.status().success(), "{words:?}: {}", client.errors());
        client.rest()
    };
    let servers = trio.servers();
    ask(&["client", "--timeout", "25s", "--servers", &servers, "add", "1"]);
    assert_eq!(ask(&["client", "--servers", &servers, "get", "kept"]).trim_end(), "kept = 1");
    assert!(ask(&["status", "--server", &trio.server(0)]).contains("ready"));
    ask(&["health", "--servers", &servers]);
    await_sum(&trio, 2);
}

/// An earlier leader does not know the check that follows a pause.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_current_client_keeps_its_session_in_an_earlier_cluster_after_a_pause() {
    let steady = |_| STEADY.iter().map(ToString::to_string).collect();
    let cluster = Relayed::start_with(1, 3, 1, Faults::default(), &earlier(), steady);
    let leader = cluster.leader(&NODES);
    let mut client = cluster.client(0);
    for sum in 1..=3 {
        client.add(&1.into(), SOON).unwrap();
        assert_eq!(client.integer(SOON), Ok(sum.into()));
        thread::sleep(IDLE);
    }
    assert_eq!(cluster.status_of(leader).limits.sessions.used, 1);
}

/// Starts durable nodes of this program, and writes a key and the integer 1.
fn formed_by(program: &str, cluster: Cluster) -> Cluster {
    let mut cluster = cluster.durable();
    NODES.iter().for_each(|place| cluster.start_as(*place, program));
    cluster.leader();
    cluster.done(&["set", "kept", "1"]);
    cluster.done(&["add", "1"]);
    cluster
}

/// Forms a cluster of the earlier release, upgrades its nodes, and switches it.
fn switched(cluster: Cluster) -> Cluster {
    let mut trio = formed_by(&earlier(), cluster);
    NODES.iter().for_each(|place| restart(&mut trio, *place, CORACLE));
    switch(&trio);
    trio
}

fn switch(trio: &Cluster) {
    assert_eq!(trio.ask(&["upgrade", "--yes", "--timeout", "25s"]).success(), DONE);
    for place in NODES {
        trio.until(place, "switched", |status| status["wide_sessions"] == true);
    }
}

/// Returns the errors with which the earlier program ends on the first node's directory. The current
/// one then continues from it.
fn roll_back_in_vain(trio: &mut Cluster) -> String {
    trio.settle();
    trio[0].kill();
    trio.start_as(0, &earlier());
    assert_eq!(trio[0].status().code(), Some(1), "{}", trio[0].errors());
    let errors = trio[0].errors();
    trio.start(0);
    trio.until(0, "ready", |status| status["condition"] == "ready");
    trio.hand_to(0);
    errors
}

#[track_caller]
fn await_sum(trio: &Cluster, sum: u64) {
    let read = || trio.done(&["get"]);
    assert!(eventually(|| read() == sum.to_string()), "{} instead of {sum}", read());
}

fn status_text(trio: &Cluster) -> String {
    run(&["status", "--server", &trio.server(0)]).success()
}

const DONE: &str = "upgraded: the cluster has wide sessions\n";
const HINT: &str = "coracle upgrade";
/// More than the client's longest retry delay.
const IDLE: Duration = Duration::from_millis(300);
