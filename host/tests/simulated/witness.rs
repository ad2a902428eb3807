//! Two servers and a witness: a voter without data.

use crate::simulated::kit::{
    Cluster, Process, WITNESS, await_health, base_port, client, eventually, free_ports, run,
};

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
        ("--log-bytes=1MiB", "--log-bytes cannot be used with --witness: a witness has no log"),
        ("--store-keys=9", "--store-keys cannot be used with --witness: a witness holds no data"),
        ("--copies=2", "--copies cannot be used with --witness: a witness never leads"),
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
fn a_witness_without_its_servers_does_not_deny_its_cluster() {
    let mut team = Cluster::with_witness(&[]);
    (0..2).for_each(|server| team[server].kill());
    team.until(2, "without a leader", |status| status["leader"].is_null());
    let ended = team.ask(&["member", "list"]);
    assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""), "{ended:?}");
    assert!(ended.errors.starts_with("error: only a witness answers"), "{ended:?}");
    await_health(&team.servers(), 2, "CRITICAL: no server answers\n");
}

#[test]
fn a_witness_leads_to_the_members_when_it_is_named_after_dead_servers() {
    let team = Cluster::with_witness(&[]).spare(3);
    let servers = [3, 4, 5, 2].map(|index| team.server(index)).join(",");
    await_health(&servers, 0, "OK: 3 of 3 voters up");
}

#[test]
fn a_server_that_has_moved_is_missed_at_its_new_address() {
    let mut team = Cluster::with_witness(&[]);
    let (leader, [port]) = (team.leader(), free_ports());
    let other = 1 - leader;
    team[other].kill();
    let (old, new) = (team.server(other), format!("127.0.0.1:{port}"));
    let words: Vec<_> = team.arguments(other).iter().map(|it| it.replace(&old, &new)).collect();
    let mut moved = Process::start(&words);
    let name = format!("node {}", team.id(other));
    await_health(&team.server(leader), 0, &format!("{name} at {new}: follower"));
    moved.kill();
    team[leader].expect_error(&format!("takes {name} ({new}) for gone"));
    team[WITNESS].kill();
    team[leader].expect_error(&format!("no answer from {} ({new})", team.id(other)));
}
