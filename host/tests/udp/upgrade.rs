//! A rolling upgrade under client load, while leaders are killed: nodes of the latest release are
//! replaced one by one, and one of them is rolled back.

#[cfg(all(feature = "service", linux))]
mod agents;
mod sessions;

use std::time::Duration;

use coracle_testing::Faults;
use coracle_udp::Stopwatch;

use crate::book::{Book, Until};
use crate::kit::relayed::{NODES, Relayed};
use crate::kit::{CORACLE, Cluster, Process, STEADY, eventually, run};

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_upgrade_loses_no_command_and_leaves_a_leader() {
    upgrade(1, &[]);
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_upgrade_under_a_lease_gives_no_old_answer() {
    upgrade(2, &["--lease", "--clock-drift", "1%"]);
}

/// Two servers and a witness. Each of them is replaced, and after that each server is gone for a while.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_witness_and_servers_of_two_versions_stand_in_for_each_other() {
    let earlier = earlier();
    let mut team = Cluster::of(3).durable().witness().no_console();
    // A leader relies on a server again once it has nearly caught up.
    let await_whole = |team: &Cluster| {
        let started = Stopwatch::start();
        let has_caught_up = eventually(|| {
            let [one, other] = [0, 1].map(|place| team.status_of(place));
            let leads = one["copies"] == 2 || other["copies"] == 2;
            leads && one["durable"].is_u64() && one["durable"] == other["durable"]
        });
        assert!(has_caught_up && started.elapsed() < SOON, "no server has caught up");
    };
    NODES.iter().for_each(|place| team.start_as(*place, &earlier));
    let mut programs = [earlier.as_str(); 3];
    for (place, program) in [(WITNESS, CORACLE), (0, CORACLE), (WITNESS, &earlier), (1, CORACLE)] {
        await_whole(&team);
        programs[place] = program;
        team[place].kill();
        team.start_as(place, program);
        for gone in [0, 1] {
            await_whole(&team);
            team[gone].kill();
            let value = format!("{place}{gone}");
            team.done(&["set", "last", &value]);
            team.start_as(gone, programs[gone]);
            assert_eq!(team.done(&["get", "last"]), format!("last = {value}"));
        }
    }
}

/// The nodes store nothing, so each mix of versions is a new epoch. The versions take turns in opening its locks.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn holders_of_two_versions_take_turns_with_growing_tokens() {
    let earlier = earlier();
    let (old, new) = (earlier.as_str(), CORACLE);
    let folder = tempfile::TempDir::new().unwrap();
    let path = folder.path().to_str().unwrap();
    let trio = Cluster::of(3).legacy();
    let servers = trio.servers();
    let start = |programs: [&str; 3]| {
        NODES.map(|own| Process::start_program(programs[own], &trio.arguments(own)))
    };
    let hold = |program: &str, work: &str| {
        // The second of two commands that overlap fails.
        let script = format!(
            "cd {path} && mkdir runs && echo $CORACLE_TOKEN >> tokens && {work} && rmdir runs"
        );
        let lock = ["hold", "db", "--servers", &servers, "--directory", path];
        Process::start_program(program, &[&lock[..], &["--", "sh", "-c", &script]].concat())
    };
    let tokens = || -> Vec<u64> {
        let lines = std::fs::read_to_string(folder.path().join("tokens")).unwrap();
        lines.lines().map(|token| token.parse().unwrap()).collect()
    };
    let succeeds =
        |mut process: Process| assert!(process.status().success(), "{}", process.errors());
    for (programs, opener) in [([old; 3], new), ([new, old, new], old), ([old, new, old], new)] {
        let _nodes = start(programs);
        succeeds(hold(opener, "true"));
        [old, new, old, new].map(|it| hold(it, "sleep 0.2")).into_iter().for_each(succeeds);
    }

    // A current leader protects the lock of an earlier holder from an earlier client.
    let _nodes = start([new; 3]);
    let revoke = format!("'{old}' client --servers {servers} lease revoke $id");
    let list = format!("'{old}' hold --list --servers {servers} | grep -q 'db: held'");
    succeeds(hold(old, &format!("for id in $(seq 20); do {revoke}; done; {list}")));
    let tokens = tokens();
    assert!(tokens.len() == 16 && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

/// Level 3 and long commands are in both versions, so nothing waits for the last upgrade.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn leases_and_long_transactions_work_in_every_mix_and_after_a_rollback() {
    let earlier = earlier();
    let mut trio = Cluster::of(3).durable().no_console();
    NODES.iter().for_each(|place| trio.start_as(*place, &earlier));
    let lease = trio.done(&["lease", "grant", "1h"]);
    let steps =
        NODES.map(|place| (place, CORACLE)).into_iter().chain(NODES.map(|it| (it, &*earlier)));
    for (round, (place, program)) in steps.enumerate() {
        restart(&mut trio, place, program);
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

/// Each version reads the other's long log, and catches up from the other's snapshot.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn a_large_store_is_upgraded_and_rolled_back() {
    let earlier = earlier();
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

/// An earlier follower catches up from the log on its leader's disk.
#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn an_earlier_follower_catches_up_from_the_log_on_its_leaders_disk() {
    let earlier = earlier();
    // With frequent elections, as on busy cores, the follower can end up needing a snapshot.
    let options = [&["--log-bytes", "1MiB", "--log", "info"], STEADY].concat();
    let mut trio = Cluster::of(3).durable().no_console().with(&options);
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

/// Overwrites a store of 2 MB until a log of 1 MiB has had two new segments on disk.
fn rewrite(trio: &Cluster, round: u8) {
    write_parts(trio, round, 20);
}

/// Overwrites this many quarters of that store.
fn write_parts(trio: &Cluster, round: u8, parts: usize) {
    for part in (0..4).cycle().take(parts) {
        let mut writer =
            Process::start(&["client", "--timeout", "60s", "--servers", &trio.servers(), "txn"]);
        for key in 0..10 {
            writer.send(&format!("set {part}/{key} {}", round.to_string().repeat(50_000)));
        }
        writer.end_input();
        assert!(writer.status().success(), "{}", writer.errors());
    }
}

/// Kills a node, and waits until it is ready with this program.
fn restart(trio: &mut Cluster, place: usize, program: &str) {
    trio[place].kill();
    trio.start_as(place, program);
    trio.until(place, "ready", |status| status["condition"] == "ready");
}

#[test]
#[ignore = "needs an earlier release: run tests/run upgrade"]
fn health_shows_the_versions_and_stays_ok() {
    let earlier = earlier();
    let printed = Process::start_program(&earlier, &["--version"]).line();
    let version = printed.split(' ').nth(1).unwrap();
    let mut trio = Cluster::of(3).no_console();
    trio.start(0);
    trio.start(1);
    trio.start_as(2, &earlier);
    trio.done(&["add", "1"]);
    let versions = format!(" {VERSION} on nodes 1 and 2; {version} on node 3\n");
    let status = run(&["status", "--server", &trio.server(0)]).success();
    assert!(status.contains(&versions), "{status}");
    for program in [CORACLE, &earlier] {
        let mut health = Process::start_program(program, &["health", "--servers", &trio.servers()]);
        let (is_ok, output) = (health.status().success(), health.rest());
        assert!(is_ok && output.contains(&versions), "{program}: {output}");
    }
}

/// The program of the latest release, which `tests/run` has built.
fn earlier() -> String {
    std::env::var("CORACLE_EARLIER").expect("run by tests/run")
}

fn upgrade(seed: u64, more: &[&str]) {
    let earlier = earlier();
    let folder = tempfile::TempDir::new().unwrap();
    let arguments = |place: usize| {
        // Short logs, so that there are snapshots of both versions too.
        let data = folder.path().join(place.to_string()).to_str().unwrap().to_owned();
        let own = ["--data-dir", &data, "--log-entries", "256", "--log-bytes", "64KiB"];
        own.iter().chain(more).map(|argument| (*argument).to_owned()).collect()
    };
    let mut cluster = Relayed::start_with(seed, 3, CLIENTS, Faults::default(), &earlier, arguments);
    let book = Book::paced(PAUSE);
    let clients = (0..CLIENTS).map(|place| cluster.client(place)).collect();
    let mut programs = [earlier.as_str(); 3];
    book.keep_of(clients, Until::Told, || {
        book.wait_for(20);
        for (place, program) in [(0, CORACLE), (1, CORACLE), (2, CORACLE), (0, &earlier)] {
            // Stops it as an operator would: it exits gracefully, and hands over if it leads.
            cluster.nodes[place].end_input();
            assert!(cluster.nodes[place].status().success());
            programs[place] = program;
            cluster.start_again_as(place, program);
            goes_on(&cluster, &book, place);
            let leader = cluster.leader(&NODES);
            cluster.kill(&[leader]);
            let rest: Vec<usize> = NODES.into_iter().filter(|node| *node != leader).collect();
            let killed = Stopwatch::start();
            cluster.leader(&rest);
            assert!(killed.elapsed() < SOON, "{:?}", killed.elapsed());
            book.wait_for(10);
            cluster.start_again_as(leader, programs[leader]);
            goes_on(&cluster, &book, leader);
            let servers = cluster.nodes.servers();
            for client in [&earlier, CORACLE] {
                let asking = ["client", "--servers", &servers, "get"];
                let mut client = Process::start_program(client, &asking);
                assert!(client.status().success(), "{}", client.errors());
            }
        }
    });
    book.check(&cluster, &NODES);
    for place in NODES {
        let base = cluster.status_of(place).base;
        assert!(base.index.0 > 0, "node {place} has made no snapshot");
    }
}

/// A restarted node soon has all acknowledged commands, and the cluster accepts new ones.
#[track_caller]
fn goes_on(cluster: &Relayed, book: &Book, place: usize) {
    let (started, promised) = (Stopwatch::start(), book.promised());
    let sum = cluster.client_of(place).integer(SOON).expect("it has the value soon");
    assert_eq!(promised.holds(&sum), Ok(()), "node {place}");
    cluster.leader(&NODES);
    assert!(started.elapsed() < SOON, "{:?}", started.elapsed());
    book.wait_for(10);
}

const VERSION: &str = env!("CARGO_PKG_VERSION");
const CLIENTS: usize = 3;
/// The index of the third voter, if it is a witness.
const WITNESS: usize = 2;
/// The ledger has room for a minute of work.
const PAUSE: Duration = Duration::from_millis(100);
/// The time limit for electing a leader, and for a node to have the value.
const SOON: Duration = Duration::from_secs(10);
