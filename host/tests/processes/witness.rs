//! Two servers and a witness: a voter without data.

use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::thread;

use coracle::{
    Checksum, ClusterId, Destination, NodeId, Options, Ticks, Timing, Witness, WitnessEvent,
};
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng as _;

use crate::examples::{run as run_steps, steps, with_ports};
use crate::kit::pages::page;
use crate::kit::{
    Cluster, Folder, Process, WITNESS, base_port, client, eventually, free_ports, run,
};

#[test]
fn a_witness_continues_from_its_small_directory() {
    let mut team = Cluster::with_witness(&[]);
    let life = team.status_of(WITNESS)["incarnation"].clone();
    team[0].kill();
    team.done(&["set", "key", "1"]);
    team[WITNESS].kill();
    team.start_all();
    team.await_whole();
    assert_eq!(team.status_of(WITNESS)["incarnation"], life, "it goes on from its directory");
    team[WITNESS].kill();
    let shown = run(&["inspect", team.data(WITNESS).to_str().unwrap()]);
    assert!(shown.output.contains("a witness: it votes"), "{shown:?}");
    assert!(shown.output.contains("\nseen          index "), "{shown:?}");
    let used: u64 = fs::read_dir(team.data(WITNESS))
        .unwrap()
        .map(|it| it.unwrap().metadata().unwrap().len())
        .sum();
    assert!(used < 100_000, "{used} bytes");
}

#[cfg(target_os = "linux")]
#[test]
fn hold_takes_a_lock_with_one_of_two_copies() {
    let mut team = Cluster::with_witness(&["--copies", "2"]);
    team.done(&["lease", "grant", "3s"]);
    team[0].kill();
    team.leader_with(1);
    let servers = [0, 1].map(|place| team.server(place)).join(",");
    let hold =
        ["hold", "--servers", &servers, "--directory", team.folder.path(), "a", "--", "true"];
    let mut holder = Process::start(&hold);
    assert!(holder.status().success(), "{}", holder.errors());
    assert!(!holder.errors().contains("no failover"), "{}", holder.errors());
}

#[test]
fn hold_that_knows_only_the_witness_gets_its_lock_in_a_new_cluster() {
    let team = Cluster::with_witness(&[]);
    let (witness, folder) = (team.server(WITNESS), team.folder.path());
    let words = ["hold", "--servers", &witness, "--directory", folder, "--wait", "25s"];
    let ended = run(&[&words[..], &["a", "--", "true"]].concat());
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

#[test]
fn a_witness_and_a_server_do_not_take_each_others_directories() {
    let mut team = Cluster::with_witness(&[]);
    team.kill_all();
    let refused = |id: &str, place: usize, more: &[&str]| {
        let (own, path) = (team.server(place), team.data(place).display().to_string());
        let words = ["node", "--no-console", "--id", id, "--listen", &own, "--data-dir", &path];
        let ended = run(&[&words, more].concat());
        assert_eq!(ended.code, Some(1), "{ended:?}");
        ended.errors
    };
    let told = refused("3", WITNESS, &[]);
    assert!(told.contains("it belongs to a witness, and holds no data"), "{told}");
    let told = refused("1", 0, &["--witness"]);
    assert!(told.contains("it belongs to a server, and holds its data"), "{told}");
}

#[test]
fn a_witness_is_added_to_two_servers_and_replaced_when_it_is_lost() {
    let cluster = Cluster::of(2).spare(3).durable().no_console();
    let address = |place| cluster.server(place);
    let start = |place, more: &[&str]| {
        let node = cluster.spawn(place, more);
        cluster.status_of(place);
        node
    };
    let servers = format!("{},{}", address(0), address(1));
    let (mut first, _second) = (start(0, &[]), start(1, &[]));
    let ask = |words: &[&str]| run(&[words, &["--servers", &servers]].concat());
    assert_eq!(client(&servers, &["set", "a", "1"]).code, Some(0));

    let mut witness = start(2, &["--witness", "--wait-to-be-added"]);
    let _server = start(3, &["--wait-to-be-added"]);
    let refused = |words: &[&str], why: &str| {
        let ended = ask(words);
        assert_eq!(ended.code, Some(1), "{words:?}: {ended:?}");
        assert!(ended.errors.contains(why), "{words:?}: {ended:?}");
    };
    refused(
        &["member", "add", &address(2)],
        "is a witness, which votes but holds no data: add it with --witness",
    );
    refused(&["member", "add", "--witness", &address(3)], "is a server, not a witness");
    let added = ask(&["member", "add", "--witness", &address(2)]);
    assert!(added.output.starts_with("added: node 3 "), "{added:?}");
    let is_listed = |line: &str| {
        let is_there = eventually(|| ask(&["member", "list"]).output.contains(line));
        assert!(is_there, "{line:?}: {:?}", ask(&["member", "list"]));
    };
    is_listed(&format!("\n3 voter {}, a witness", address(2)));
    refused(&["transfer", "--to", "3"], "the node is a witness");

    // Its directory is lost with it.
    witness.kill();
    let _another = start(4, &["--witness", "--wait-to-be-added"]);
    refused(&["member", "replace", "3", &address(3)], "node 3 is a witness, and the node at");
    let replaced = ask(&["member", "replace", "3", &address(4)]);
    let steps: Vec<_> =
        replaced.output.lines().filter_map(|it| it.split(" (version ").next()).collect();
    assert_eq!(steps, ["added: node 5", "promoted: node 5", "removed: node 3"], "{replaced:?}");
    first.kill();
    assert_eq!(client(&servers, &["set", "a", "2"]).code, Some(0));
    assert_eq!(cluster.status_of(4)["witness"], true);
}

#[test]
fn a_witness_refuses_options_that_are_about_data() {
    for (option, why) in [
        ("--log-bytes=1MiB", "--log-bytes does not go with --witness: a witness has no log"),
        ("--store-keys=9", "--store-keys does not go with --witness: a witness holds no data"),
        ("--copies=2", "--copies does not go with --witness: a witness never leads"),
    ] {
        let ended = run(&["node", "--id=3", "--listen=127.0.0.1:0", "--witness", option]);
        assert_eq!((ended.code, ended.output.as_str()), (Some(2), ""), "{ended:?}");
        assert!(ended.errors.contains(why), "{ended:?}");
    }
}

#[test]
fn a_local_cluster_has_a_witness_if_it_is_asked_for() {
    let base = base_port();
    let mut cluster = Process::start(&["cluster", "--witness", "--base-port", &base]);
    while !cluster.line().starts_with("ready: node ") {}
    cluster.send("kill 1");
    assert!(cluster.line().starts_with("killed node 1; node 2 leads"), "{}", cluster.output);
    cluster.send("add 5");
    assert!(cluster.line().starts_with("committed: add 5"), "{}", cluster.output);
    cluster.send("quit");
    assert!(cluster.status().success());
}

#[test]
fn every_command_of_the_page_of_witnesses_prints_what_is_shown() {
    let ports: [u16; 3] = free_ports();
    let folder = Folder::new("witness-page");
    let page = page("use/witness.md#set-up-a-witness").replace("/var/lib/coracle", folder.path());
    let steps = steps(&with_ports(&page, &["9001", "9002", "9003"], ports.into_iter()));
    assert_eq!(steps.len(), 5, "{steps:#?}");
    run_steps(&steps);
}

/// What runs on a board, here in a thread.
#[test]
fn a_small_witness_shows_its_status() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let timing = Timing::from_heartbeat(Ticks(50));
    let options = Options::new(ClusterId(u64::from_le_bytes(*b"coracle\0")), NodeId(3), timing);
    let (others, random) = ([NodeId(1), NodeId(2)], ChaCha8Rng::seed_from_u64(3));
    let witness = Witness::<SocketAddr, _, _, 4>::new(&options, &others, random, Checksum);
    let mut witness = witness.unwrap();
    thread::spawn(move || {
        let mut buffer = [0; 1200];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            witness.receive(from, &buffer[..length]).unwrap();
            while let Some(event) = witness.poll(&mut buffer).unwrap() {
                if let WitnessEvent::Send { to: Destination::Client(to), datagram } = event {
                    socket.send_to(datagram, to).unwrap();
                }
            }
        }
    });
    let ended = run(&["status", "--server", &address]);
    assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{ended:?}");
    assert!(ended.output.starts_with("node          3, incarnation "), "{ended:?}");
    assert!(ended.output.contains("\ncondition     blank\n"), "{ended:?}");
}
