//! Members that store what they must not forget, and are replaced by others.

use crate::simulated::kit::{CALM, Cluster, Process, eventually, free_ports, run};

/// Forms a durable cluster of nodes 1 to 3, with addresses for nodes 4 to 6.
fn founders() -> Cluster {
    let cluster = Cluster::of(3).spare(3).durable().with(&[&["--log=info"], CALM].concat()).form();
    cluster.done(&["add", "5"]);
    cluster
}

/// Starts a node that waits to be added.
fn newcomer(cluster: &Cluster, index: usize) -> Process {
    let node = cluster.spawn(index, &["--wait-to-be-added"]);
    node.expect_error(&format!("Node {} waits to be added", cluster.id(index)));
    node
}

/// Returns each member's id and part, once the list is committed.
#[track_caller]
fn members(cluster: &Cluster) -> Vec<String> {
    let mut list = String::new();
    assert!(eventually(|| {
        let ended = cluster.ask(&["member", "list"]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        // During an election, or if members answer late, it says that the list may be old.
        let is_old = ended.errors.starts_with("this list may be old");
        assert!(is_old || ended.errors.is_empty(), "{ended:?}");
        list = ended.output;
        !is_old && list.lines().next().is_some_and(|it| it.ends_with(", committed"))
    }));
    list.lines().skip(1).map(|row| row.split_once(" 127.").unwrap().0.to_owned()).collect()
}

#[test]
fn a_node_that_was_removed_while_it_was_cut_off_lists_what_the_leader_knows() {
    let mut cluster = founders();
    let mut node = cluster.spawn(3, &["--join", &cluster.server(0), "--controlled"]);
    node.expect(&format!("listening on {}", cluster.server(3)));
    node.expect_error("Node 4 has caught up and is promoted: it is a voter");
    let meets = [1, 2, 3].map(|id| format!("meet {id}={}; ", cluster.server(id - 1))).concat();
    let cut = format!("{meets}cut 1,2,3");
    node.send(&cut);
    node.expect(&format!("ok {cut}"));
    let servers = cluster.server(0);
    let removed = run(&["member", "remove", "4", "--servers", &servers]);
    assert_eq!(removed.code, Some(0), "{removed:?}");
    let list = |server: &str| run(&["member", "list", "--servers", server]);
    let ended = list(&cluster.server(3));
    assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{ended:?}");
    assert_eq!(ended.output, list(&servers).output);
    assert!(!ended.output.contains("\n4 "), "{ended:?}");
    // Without the others, no node has a newer address.
    cluster.kill_all();
    let ended = run(&["member", "list", "--json", "--servers", &cluster.server(3)]);
    assert!(ended.errors.starts_with("this list may be old: "), "{ended:?}");
    assert!(ended.output.contains(r#""current":false"#), "{ended:?}");
}

#[test]
fn a_node_that_waits_is_added_as_a_voter_or_as_a_learner() {
    let cluster = founders();
    let (fourth, fifth) = (newcomer(&cluster, 3), newcomer(&cluster, 4));
    assert_eq!(cluster.status_of(3)["role"], "blank");
    let added = cluster.ask(&["member", "add", &cluster.server(3)]).success();
    assert!(added.starts_with("added: node 4 (version "), "{added}");
    assert!(added.ends_with("); it gets its vote when it has the log\n"), "{added}");
    fourth.expect_error("Node 4 has caught up and is promoted: it is a voter");
    let added = cluster.ask(&["member", "add", &cluster.server(4), "--learner"]).success();
    assert!(added.starts_with("added: node 5 (version ") && added.ends_with(")\n"), "{added}");
    fifth.expect_error("Node 5 has caught up: it has everything up to index ");
    let all = ["1 voter", "2 voter", "3 voter", "4 voter", "5 learner"];
    assert_eq!(members(&cluster), all);
    for (address, status, why) in [
        (cluster.server(0), 1, "refused: node 1 at 127.0.0.1:"),
        (cluster.server(3), 1, "refused: node 4 at 127.0.0.1:"),
        (cluster.server(5), 1, "error: no server answered within 0.5 s "),
        ("0.0.0.0:7".to_owned(), 1, "error: other nodes cannot reach 0.0.0.0:7"),
    ] {
        let timeout = if address == cluster.server(5) { "500ms" } else { "25s" };
        let ended = cluster.ask(&["member", "add", &address, "--timeout", timeout]);
        assert_eq!((ended.code, ended.output.as_str()), (Some(status), ""), "{ended:?}");
        assert!(ended.errors.starts_with(why), "{ended:?}");
        assert!(ended.errors.ends_with("; nothing happened\n"), "{ended:?}");
    }
    assert_eq!(members(&cluster), all);
}

#[test]
fn the_id_of_a_member_is_taken_in_at_its_own_address_only() {
    let mut cluster = founders();
    cluster[1].kill();
    let all = ["1 voter", "2 voter", "3 voter"];
    let own = cluster.server(3);
    // It may be directed to its own address, and then answers that it knows no members.
    let servers = format!("{own},{}", cluster.server(0));
    let join = ["--join", &cluster.server(0)];
    // One member is dead, and the other lives.
    for id in [2, 3] {
        let place = cluster.server(id - 1);
        let why = format!(
            "node {id} is a member at {place}: start it there, or give this one another id; nothing \
             happened\n"
        );
        let named = id.to_string();
        let line = ["node", "--id", &named, "--listen", &own];
        let mut node = Process::start(&[&line[..], &join].concat());
        assert_eq!(node.status().code(), Some(1));
        assert_eq!(node.errors(), format!("error: {why}"));
        let node = Process::start(&[&line[..], &["--wait-to-be-added", "--log=info"]].concat());
        node.expect_error(&format!("Node {id} waits to be added"));
        for words in [&["member", "add", &own][..], &["member", "replace", &named, &own]] {
            let ended = run(&[words, &["--servers", &servers]].concat());
            assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""), "{ended:?}");
            assert_eq!(ended.errors, format!("refused: {why}"));
        }
    }
    assert_eq!(members(&cluster), all);
    std::fs::remove_dir_all(cluster.data(1)).unwrap();
    let mut line = cluster.arguments_without_peers(1);
    line.extend(join.map(str::to_owned));
    let node = Process::start(&line);
    node.expect_error("Node 2 has caught up and is promoted: it is a voter");
    assert_eq!(members(&cluster), all);
}

#[test]
fn a_replacement_that_cannot_go_on_says_what_was_done_and_goes_on_when_it_is_asked_again() {
    let mut cluster = founders();
    let mut newcomer = cluster.spawn(3, &["--wait-to-be-added", "--controlled"]);
    newcomer.expect(&format!("listening on {}", cluster.server(3)));
    // Clients reach it, and members do not.
    let meets = [1, 2, 3].map(|id| format!("meet {id}={}; ", cluster.server(id - 1))).concat();
    let cut = format!("{meets}cut 1,2,3");
    newcomer.send(&cut);
    newcomer.expect(&format!("ok {cut}"));
    let replace = ["member", "replace", "1", &cluster.server(3)].map(str::to_owned);
    let replace: Vec<&str> = replace.iter().map(String::as_str).collect();
    let unknown = cluster.ask(&["member", "replace", "7", replace[3]]);
    let why = "refused: no other member has the id 7; nothing happened\n";
    assert_eq!((unknown.code, unknown.errors.as_str()), (Some(1), why), "{unknown:?}");
    let ended = cluster.ask(&[&replace[..], &["--catch-up", "2s"]].concat());
    assert_eq!(ended.code, Some(3), "{ended:?}");
    assert!(ended.output.starts_with("added: node 4 (version "), "{ended:?}");
    let why = "done in part: node 4 was added, but node 4 is a recruit after 2 s; node 1 was not \
               removed: the same command continues from there\n";
    assert_eq!(ended.errors, why);
    assert_eq!(members(&cluster), ["1 voter", "2 voter", "3 voter", "4 recruit"]);
    newcomer.send("heal");
    newcomer.expect("ok heal");
    let ended = cluster.ask(&replace);
    // The leader may have promoted it before the command looks.
    let notes = ["", "node 4 is a member already: node 1 is only removed\n"];
    assert!(ended.code == Some(0) && notes.contains(&ended.errors.as_str()), "{ended:?}");
    let steps: Vec<&str> = ended.output.lines().collect();
    assert_eq!(steps.len(), 2, "{steps:?}");
    assert!(steps[0].starts_with("promoted: node 4 (version "), "{steps:?}");
    assert!(steps[1].starts_with("removed: node 1 (version "), "{steps:?}");
    assert_eq!(cluster[0].status().code(), Some(0));
    assert!(cluster[0].errors().contains("Node 1 is no longer a member of the cluster\n"));
    assert_eq!(members(&cluster), ["2 voter", "3 voter", "4 voter"]);
}

#[test]
fn a_replacement_goes_on_although_a_deposed_leader_keeps_answering() {
    let flags = [&["--log=info", "--controlled"], CALM].concat();
    let mut cluster = Cluster::of(3).spare(1).durable().with(&flags).form();
    let mut newcomer = cluster.spawn(3, &["--wait-to-be-added"]);
    newcomer.expect(&format!("listening on {}", cluster.server(3)));
    let meets = [1, 2, 3, 4].map(|id| format!("meet {id}={}; ", cluster.server(id - 1)));
    let control = |node: &mut Process, line: &str| {
        node.send(line);
        node.expect(&format!("ok {line}"));
    };
    control(&mut newcomer, &format!("{}cut 1,2,3", meets[..3].concat()));
    let leader = cluster.leader();
    let (old, servers) = (cluster.id(leader).to_string(), cluster.servers());
    let mut replace =
        Process::start(&["member", "replace", &old, &cluster.server(3), "--servers", &servers]);
    assert!(eventually(|| members(&cluster).len() == 4));
    let others: Vec<usize> = (0..4).filter(|index| *index != leader).collect();
    let meet: String = others.iter().map(|index| meets[*index].as_str()).collect();
    let ids: Vec<String> = others.iter().map(|index| (index + 1).to_string()).collect();
    let listening = format!("listening on {}", cluster.server(leader));
    cluster[leader].expect(&listening);
    control(&mut cluster[leader], &format!("{meet}cut {}", ids.join(",")));
    control(&mut newcomer, "heal");
    assert_eq!(replace.status().code(), Some(0), "{}", replace.errors());
}

#[test]
fn where_nothing_is_stored_a_node_is_added_as_a_learner_only_and_replaces_no_voter() {
    let trio = Cluster::steady(&[]);
    let [port] = free_ports();
    let own = format!("127.0.0.1:{port}");
    let newcomer =
        Process::start(&["node", "--id=4", "--listen", &own, "--wait-to-be-added", "--log=info"]);
    newcomer.expect_error("Node 4 waits to be added");
    let old = trio.ports[0].to_string();
    let servers = trio.servers();
    let ask = |words: &[&str]| run(&[words, &["--servers", &servers]].concat());
    for words in [&["member", "add", &own][..], &["member", "replace", &old, &own]] {
        let ended = ask(words);
        assert_eq!((ended.code, ended.output.as_str()), (Some(1), ""), "{ended:?}");
        let why = "refused: a cluster that stores nothing keeps the voters";
        assert!(ended.errors.starts_with(why), "{ended:?}");
        assert!(ended.errors.ends_with("; nothing happened\n"), "{ended:?}");
    }
    let added = ask(&["member", "add", &own, "--learner"]);
    assert!(added.output.starts_with("added: node 4 (version "), "{added:?}");
    newcomer.expect_error("Node 4 has caught up: it has everything up to index ");
}
