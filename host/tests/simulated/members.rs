//! `coracle member` and `coracle transfer`.

use serde_json::Value;

use crate::simulated::kit::{
    Cluster, Folder, Process, Scratch, eventually, free_ports, run, status, status_of,
};

#[test]
fn the_members_are_listed_with_the_version_of_their_configuration() {
    let trio = Cluster::steady(&[]);
    let ended = trio.ask(&["member", "list"]);
    assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{ended:?}");
    assert!(ended.output.starts_with("version "), "{ended:?}");
    let ports = [0, 1, 2].map(|place| trio.ports[place]);
    let voters = ports.map(|port| format!("\n{port} voter 127.0.0.1:{port}")).concat();
    assert!(ended.output.trim_end().ends_with(&voters), "{ended:?}");
    let ended = trio.ask(&["member", "list", "--json"]);
    let listed: Value = serde_json::from_str(&ended.output).expect("JSON");
    assert_eq!(listed["members"].as_array().map(Vec::len), Some(3));
    for member in listed["members"].as_array().expect("members") {
        let port = u16::try_from(member["id"].as_u64().expect("an id")).expect("a port");
        let own = status_of(port)["incarnation"].clone();
        assert!(own.is_string() && member["incarnation"] == own, "{member} of {own}");
    }
    assert!(listed["version"].as_u64().is_some_and(|version| version > 0), "{listed}");
}

#[test]
fn a_node_without_a_cluster_lists_no_members_and_says_why() {
    let [port] = free_ports();
    let own = format!("127.0.0.1:{port}");
    let line = ["node", "--id=4", "--listen", &own, "--wait-to-be-added", "--log=info"];
    let node = Process::start(&line);
    node.expect_error("Node 4 waits to be added");
    let ended = run(&["member", "list", "--servers", &own]);
    let why = "no cluster yet: the node that answered does not belong to one\n";
    assert_eq!((ended.code, ended.output.as_str()), (Some(0), why), "{ended:?}");
}

#[test]
fn a_cluster_that_stores_nothing_refuses_other_voters_and_says_why() {
    let trio = Cluster::steady(&[]);
    let before = trio.ask(&["member", "list"]).output;
    let id = trio.ports[0].to_string();
    for (verb, id, why) in [
        ("remove", id.as_str(), "a cluster that stores nothing keeps the voters"),
        ("demote", id.as_str(), "a cluster that stores nothing keeps the voters"),
        ("promote", id.as_str(), "a cluster that stores nothing keeps the voters"),
        ("remove", "7", NO_MEMBER),
        ("remove", "node7", NO_MEMBER),
    ] {
        let ended = trio.ask(&["member", verb, id]);
        assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""), "{verb}: {ended:?}");
        assert!(ended.errors.starts_with(&format!("refused: {why}")), "{verb}: {ended:?}");
        assert!(ended.errors.ends_with("; nothing happened\n"), "{verb}: {ended:?}");
    }
    assert_eq!(trio.ask(&["member", "list"]).output, before);
    let ended = trio.ask(&["member", "remove", "127.0.0.1:7"]);
    assert!(ended.errors.contains("is not the number of a node"), "{ended:?}");
}

#[test]
fn leadership_goes_to_the_node_that_is_named_and_commands_stay() {
    let trio = Cluster::steady(&[]);
    trio.done(&["add", "5"]);
    for _ in 0..2 {
        let next = trio.ports[(trio.leader() + 1) % 3];
        let ended = trio.ask(&["transfer", "--to", &next.to_string()]);
        assert_eq!(ended.output, format!("node {next} leads\n"), "{ended:?}");
        assert_eq!(trio.ports[trio.leader()], next);
        trio.done(&["add", "5"]);
    }
    let ended = trio.ask(&["transfer"]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(trio.done(&["get"]), "15");
}

#[test]
fn leadership_is_not_handed_to_the_leader_or_to_a_stranger() {
    let trio = Cluster::steady(&[]);
    let leader = trio.ports[trio.leader()];
    for (id, why) in [(leader, format!("node {leader} leads already")), (7, NO_MEMBER.to_owned())] {
        let ended = trio.ask(&["transfer", "--to", &id.to_string()]);
        let why = format!("refused: {why}; nothing happened\n");
        assert_eq!((ended.code, ended.errors), (Some(1), why));
    }
    assert_eq!(trio.ports[trio.leader()], leader);
}

#[test]
fn where_nobody_answers_a_change_that_was_sent_has_an_unknown_outcome() {
    let [port] = free_ports();
    let server = format!("127.0.0.1:{port}");
    let more = ["--timeout", "300ms", "--servers", &server];
    let ended = run(&[&["member", "remove", "1"][..], &more].concat());
    assert_eq!(ended.code, Some(3), "{ended:?}");
    assert!(ended.errors.starts_with("outcome unknown: no server answered within"), "{ended:?}");
    assert!(ended.errors.contains("it may have been done, or may still be"), "{ended:?}");
    // A list changes nothing, so its outcome is not unknown.
    let ended = run(&[&["member", "list"][..], &more].concat());
    let why = format!("error: no server answered within 0.3 s ({server})\n");
    assert_eq!((ended.code, ended.errors), (Some(1), why));
}

#[test]
fn a_learner_joins_by_any_member_gets_the_log_and_ends_when_it_is_removed() {
    let trio = Cluster::steady(&["--log=info"]);
    trio.done(&["add", "5"]);
    let [port] = free_ports();
    let listen = format!("127.0.0.1:{port}");
    let follower = trio.server((trio.leader() + 1) % 3);
    let joining = ["node", "--id", "4", "--listen", &listen, "--join", &follower];
    let mut refused = Process::start(&joining);
    assert_eq!(refused.status().code(), Some(1));
    let errors = refused.errors();
    assert!(
        errors.contains("node 4 did not join: a cluster that stores nothing keeps"),
        "{errors}"
    );
    let mut learner = Process::start(&[&joining[..], &["--learner", "--log=info"]].concat());
    let applied = |port| status(port).and_then(|it| it["applied"].as_u64());
    let leader = trio.ports[trio.leader()];
    assert!(eventually(|| applied(port).is_some_and(|it| it > 0 && Some(it) == applied(leader))));
    assert!(trio.ask(&["member", "list"]).output.contains(&format!("\n4 learner {listen}\n")));
    let place = trio.leader();
    let (next, id) = ((place + 1) % 3, trio.ports[(place + 1) % 3]);
    let redirects = format!("Node {id} redirects Node 4 to the leader, Node {leader}");
    trio[next].expect_error(&format!("Node {id} received join request from Node 4"));
    trio[next].expect_error(&redirects);
    trio[place].expect_error(&format!("Node {leader} received join request from Node 4"));
    for node in [&trio[place], &learner] {
        node.expect_error(&format!(": Node 4 is a learner at {listen}"));
    }
    learner.expect_error("Node 4 has caught up: it has everything up to index ");
    let ended = trio.ask(&["member", "remove", "4"]);
    assert!(ended.output.starts_with("removed: node 4 (version "), "{ended:?}");
    trio[place].expect_error(": Node 4 is no longer a member");
    assert_eq!(learner.status().code(), Some(0));
    assert!(learner.errors().contains("Node 4 is no longer a member of the cluster"));
}

#[test]
fn a_node_of_a_file_joins_the_members_that_it_is_told_of() {
    let trio = Cluster::steady(&[]);
    trio.done(&["add", "5"]);
    let [port, nowhere] = free_ports();
    // The file may name nodes that there are no more.
    let lines = format!("node4: 127.0.0.1:{port}\nnode9: 127.0.0.1:{nowhere}\n");
    let (file, folder) = (Scratch::new("joining", &lines), Folder::new("joined"));
    let line = ["node", "--config", file.path(), "4", "--join", &trio.servers(), "--learner"];
    let line = [&line[..], &["--data-dir", folder.path(), "--log=info"]].concat();
    for _start in 0..2 {
        let mut learner = Process::start(&line);
        learner.expect("* start node 4 with init value 0");
        learner.expect("* others are: ");
        learner.expect("* Enter a command: ");
        learner.send("get");
        learner.expect("* current value is: 5");
        learner.kill();
    }
    let listed = trio.ask(&["member", "list"]).output;
    assert!(
        listed.contains(&format!("\n4 learner 127.0.0.1:{port}, does not answer\n")),
        "{listed}"
    );
}

#[test]
fn of_two_voters_the_one_of_higher_priority_succeeds_a_leader_that_is_killed() {
    // They campaign after 4 s and 3 s. Each refuses its vote for 2 s after the last heartbeat.
    let timing = ["--heartbeat", "100ms", "--election", "2s..2010ms"];
    let mut trio = Cluster::of(3).legacy().with(&timing);
    for (place, priority) in ["100", "0", "50"].into_iter().enumerate() {
        trio.start_with(place, &["--priority", priority]);
    }
    trio.hand_to(0);
    trio.settle();
    trio[0].kill();
    assert_eq!(trio.leader(), 2);
}

const NO_MEMBER: &str = "no member has this id";
