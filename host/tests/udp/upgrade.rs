//! A rolling upgrade: nodes of an earlier version are replaced by today's one by one, and one of them
//! goes back, while clients are at work and leaders are killed.

use std::time::Duration;

use coracle_udp::{Faults, Stopwatch};

use crate::book::{Book, Until};
use crate::kit::relayed::{NODES, Relayed};
use crate::kit::{CORACLE, Cluster, Process, eventually};

#[test]
#[ignore = "needs the program of an earlier version: run tests/run upgrade"]
fn an_upgrade_loses_no_command_and_leaves_a_leader() {
    upgrade(1, "CORACLE_EARLIER", &[]);
}

#[test]
#[ignore = "needs the program of an earlier version: run tests/run upgrade"]
fn an_upgrade_from_the_oldest_version_loses_no_command_and_leaves_a_leader() {
    upgrade(3, "CORACLE_OLDEST", &[]);
}

#[test]
#[ignore = "needs the program of an earlier version: run tests/run upgrade"]
fn an_upgrade_under_a_lease_gives_no_old_answer() {
    upgrade(2, "CORACLE_EARLIER", &["--lease", "--clock-drift", "1%"]);
}

/// Two servers and a witness. Each of them is replaced, and after that each server is gone for a while.
#[test]
#[ignore = "needs the program of an earlier version: run tests/run upgrade"]
fn a_witness_and_servers_of_two_versions_stand_in_for_each_other() {
    let earlier = std::env::var("CORACLE_EARLIER").expect("the program of an earlier version");
    let mut team = Cluster::of(3).durable().witness().no_console();
    // A leader counts on a server again when that lacks little, and not only when it lacks nothing.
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

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs the program of an earlier version: run tests/run upgrade"]
fn hold_says_at_the_start_that_two_copies_prevent_failover_with_earlier_servers() {
    let earlier = std::env::var("CORACLE_EARLIER").expect("the program of an earlier version");
    for (copies, is_warned) in [("2", true), ("1", false)] {
        let mut team = Cluster::of(3).witness().with(&["--copies", copies]);
        NODES.iter().for_each(|place| team.start_as(*place, &earlier));
        team.done(&["set", "a", "1"]);
        let (all, path) = (team.servers(), team.folder.path());
        let mut hold =
            Process::start(&["hold", "--servers", &all, "--directory", path, "--wait", "1ms", "a"]);
        assert!(!hold.status().success());
        let warning = "a: no failover when a server dies: with --copies 2";
        assert_eq!(hold.errors().contains(warning), is_warned, "{}", hold.errors());
    }
}

/// The nodes store nothing, so each mix of versions is a new epoch. The versions take turns in opening its locks.
#[test]
#[ignore = "needs the program of an earlier version: run tests/run upgrade"]
fn holders_of_two_versions_take_turns_with_growing_tokens() {
    let earlier = std::env::var("CORACLE_EARLIER").expect("the program of an earlier version");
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

/// An earlier member would stop at a long entry, so none may be appended while it is a member.
#[test]
#[ignore = "needs the program of an earlier version: run tests/run upgrade"]
fn long_values_work_in_every_mix_and_long_transactions_wait_for_the_last_upgrade() {
    let earlier = std::env::var("CORACLE_EARLIER").expect("the program of an earlier version");
    let folder = tempfile::TempDir::new().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let arguments = |place: usize| vec!["--data-dir".to_owned(), path(&place.to_string())];
    let mut cluster = Relayed::start_with(4, 3, 1, Faults::default(), &earlier, arguments);
    let servers = cluster.nodes.servers();
    let client = |program: &str, words: &[&str]| {
        let options = ["client", "--timeout", "30s", "--servers", &servers];
        Process::start_program(program, &[&options, words].concat())
    };
    let transaction = || {
        let mut writer = client(CORACLE, &["txn"]);
        (0..100).for_each(|key| writer.send(&format!("set many/{key} {}", "v".repeat(40))));
        writer.end_input();
        (writer.status().code(), writer.errors())
    };
    for upgraded in 0..=NODES.len() {
        for (writer, reader) in [(CORACLE, earlier.as_str()), (&earlier, CORACLE)] {
            let value = format!("{upgraded}{}", writer == CORACLE).repeat(20_000) + "\n";
            std::fs::write(path("value"), &value).unwrap();
            let mut set = client(writer, &["set", "--file", &path("value"), "long"]);
            assert!(set.status().success(), "{}", set.errors());
            assert!(client(reader, &["get", "--raw", "long"]).rest() == value, "{upgraded}");
        }
        let (status, errors) = transaction();
        if upgraded == NODES.len() {
            assert_eq!(status, Some(0), "{errors}");
            break;
        }
        let node = &mut cluster.nodes[upgraded];
        assert!(status == Some(1) && errors.contains("upgrade"), "{status:?}: {errors}");
        node.end_input();
        assert!(node.status().success(), "{}", node.errors());
        cluster.start_again_as(upgraded, CORACLE);
        cluster.client_of(upgraded).integer(SOON).expect("it has caught up");
    }
    assert_eq!(client(&earlier, &["list", "many/"]).rest().matches("many/").count(), 100);
}

/// The variable names the earlier program.
fn upgrade(seed: u64, variable: &str, more: &[&str]) {
    let earlier = std::env::var(variable).expect("the program of an earlier version");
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
            // As an operator does: it ends by itself, and hands over if it leads.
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

/// A node that was started again has soon all that was acknowledged before, and commands go on.
#[track_caller]
fn goes_on(cluster: &Relayed, book: &Book, place: usize) {
    let (started, promised) = (Stopwatch::start(), book.promised());
    let sum = cluster.client_of(place).integer(SOON).expect("it has the value soon");
    assert_eq!(promised.holds(&sum), Ok(()), "node {place}");
    cluster.leader(&NODES);
    assert!(started.elapsed() < SOON, "{:?}", started.elapsed());
    book.wait_for(10);
}

const CLIENTS: usize = 3;
/// The place of the third vote, where it has no data.
const WITNESS: usize = 2;
/// The books have room for a minute.
const PAUSE: Duration = Duration::from_millis(100);
/// How soon there must be a leader, and a node must have the value.
const SOON: Duration = Duration::from_secs(10);
