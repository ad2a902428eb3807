//! `coracle health`.

use crate::simulated::kit::{Cluster, Process, await_health, eventually, free_ports, run};

#[test]
fn the_exit_status_follows_the_members_as_they_die() {
    let mut trio = Cluster::trio(&[]);
    let servers = trio.server(0);
    let text = await_health(&servers, 0, "survives 1 more failure\n");
    assert!(text.starts_with("OK: 3 of 3 voters up, node "), "{text}");
    assert_eq!(text.matches(": follower\n").count(), 2, "{text}");
    assert_eq!(trio.status_of(0)["level"], 1, "a check changes nothing");

    trio[2].kill();
    let dead = trio.ports[2];
    let text =
        await_health(&servers, 1, &format!("\nWARNING: node {dead} does not answer\n  to do: "));
    assert!(text.contains(&format!("\nnode {dead} at 127.0.0.1:{dead}: down\n")), "{text}");
    assert!(text.contains("survives no further failure\n"), "{text}");

    trio[1].kill();
    await_health(&servers, 2, "\nCRITICAL: commands and reads fail: no majority");
    trio[0].kill();
    await_health(&servers, 3, "\nUNKNOWN: no server answered");
}

#[test]
fn a_full_store_shows_in_health_and_in_status() {
    let trio = Cluster::steady(&["--store-keys", "10"]);
    let set = |number: u32| trio.done(&["set", "--if-absent", &format!("key-{number}"), "v"]);
    (1..=9).for_each(|number| drop(set(number)));
    await_health(&trio.servers(), 1, "\nWARNING: the store is 90 % full, counting keys\n");
    set(10);
    await_health(&trio.servers(), 2, "\nstore: 10 of 10 keys, ");
    let status = || run(&["status", "--servers", &trio.servers()]).output;
    assert!(
        eventually(|| status().contains("\nwarning       the store is 100 % full")),
        "{}",
        status()
    );
}

#[test]
fn a_mistake_in_the_call_is_unknown_and_not_critical() {
    for words in [["--timeout", "soon"], ["--servers", ""], ["--key-file", "/nonexistent/key"]] {
        let ended = run(&[&["health"], &words[..]].concat());
        assert_eq!(ended.code, Some(3), "{words:?}: {ended:?}");
    }
}

#[test]
fn a_cluster_that_has_not_formed_names_the_nodes_that_it_waits_for() {
    let [own, second, third] = free_ports().map(|port| port.to_string());
    let _node = Process::start(&["node", "-m", &own, "-o", &second, &third]);
    let text =
        await_health(&format!("127.0.0.1:{own}"), 2, "has not formed yet; it waits for node ");
    assert!([second, third].iter().all(|id| text.contains(&format!(" node {id}"))), "{text}");
}
