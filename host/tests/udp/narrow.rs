//! A path between two networks with a smaller MTU than the nodes use, like a tunnel, whose router
//! drops large datagrams silently.

use coracle_testing::Faults;

use crate::kit::namespace::{Namespace, run};
use crate::kit::relayed::{NODES, Relayed, relay_id};
use crate::kit::{CALM, CORACLE, Process, client, eventually};

#[test]
fn a_follower_that_gets_no_large_datagrams_catches_up_and_the_log_says_why() {
    let calm = |_| CALM.iter().map(ToString::to_string).collect();
    let cluster = Relayed::start_with(12, 3, 1, Faults::default(), CORACLE, calm);
    let leader = cluster.leader(&NODES);
    let term = cluster.status_of(leader).term;
    let behind = (leader + 1) % 3;
    for (from, to) in [(1, 2), (1, 3), (2, 3)] {
        cluster.relay.set_link_faults(from, to, Faults::new().max_bytes(1000));
        cluster.relay.set_link_faults(to, from, Faults::new().max_bytes(1000));
    }
    miss_entries(&cluster, leader, behind);
    cluster.nodes[leader].expect_error("Check the MTU of the path to it");
    cluster.heal();
    miss_entries(&cluster, leader, behind);
    assert_eq!(cluster.status_of(leader).term, term, "it costs no election");
}

/// A node is cut off while the others commit more entries than fit one datagram, and then catches
/// up.
fn miss_entries(cluster: &Relayed, leader: usize, behind: usize) {
    let others = NODES.into_iter().filter(|other| *other != behind).map(relay_id);
    others.clone().for_each(|other| cluster.relay.cut(other, relay_id(behind)));
    let server = cluster.addresses[leader].to_string();
    for key in 0..8 {
        let (key, value) = (format!("key{key}"), "v".repeat(300));
        client(&server, &["set", &key, &value]).success();
    }
    others.for_each(|other| cluster.relay.mend(other, relay_id(behind)));
    let commit = cluster.status_of(leader).commit;
    let has_caught_up = || cluster.status(behind).is_some_and(|status| status.applied >= commit);
    assert!(eventually(has_caught_up), "it does not catch up");
}

#[test]
#[ignore = "needs root, ip and nft: run tests/run namespaces"]
fn in_a_namespace_behind_a_narrow_path_large_commands_arrive() {
    let [near, _router, far] = narrow_path("commands");
    let at = ["10.30.1.2:7001", "10.30.2.2:7002", "10.30.2.2:7003"];
    let nodes = [0, 1, 2].map(|place| {
        let id = |place: usize| (place + 1).to_string();
        let others = (0..3).filter(|other| *other != place);
        let others = others.map(|other| format!("--peer={}={}", id(other), at[other]));
        let own = ["--no-console", "--id", &id(place), "--listen", at[place]].map(str::to_owned);
        let namespace = if place == 0 { &near } else { &far };
        let program = env!("CARGO_BIN_EXE_coracle");
        let start = ["netns", "exec", namespace.name(), program, "node"].map(str::to_owned);
        let words: Vec<String> = start.into_iter().chain(own).chain(others).collect();
        Process::start_program("ip", &words)
    });
    let value = "v".repeat(900);
    let client = |words: &[&str]| {
        let program = env!("CARGO_BIN_EXE_coracle");
        let start = ["netns", "exec", near.name(), program, "client", "--timeout", "10s"];
        run("ip", &[&start[..], &["--servers", &at.join(",")], words].concat())
    };
    client(&["add", "1"]);
    // Some of them cross the router, whichever side leads.
    for key in ["one", "two", "three"] {
        client(&["set", key, &value]);
    }
    assert_eq!(client(&["get", "three"]), format!("three = {value}\n"));
    drop(nodes);
}

#[test]
#[ignore = "needs root, ip and nft: run tests/run namespaces"]
fn in_a_namespace_a_socket_of_both_families_sends_large_replies_over_a_narrow_path_of_ipv4() {
    let [near, _router, far] = narrow_path("replies");
    let program = env!("CARGO_BIN_EXE_coracle");
    let start = ["netns", "exec", near.name(), program, "node", "--no-console", "--id=1"];
    let words = start.into_iter().chain(["--listen=[::]:7001"]).map(str::to_owned);
    let _node = Process::start_program("ip", &Vec::from_iter(words));
    let client = |words: &[&str]| {
        let start = ["netns", "exec", far.name(), program, "client", "--timeout", "10s"];
        run("ip", &[&start[..], &["--servers", "10.30.1.2:7001"], words].concat())
    };
    let value = "v".repeat(1000);
    client(&["set", "key", &value]);
    assert_eq!(client(&["get", "key"]), format!("key = {value}\n"));
}

/// The host 10.30.1.2, a router that sends no ICMP, and 10.30.2.2 behind an MTU of 800.
fn narrow_path(test: &str) -> [Namespace; 3] {
    let [near, router, far] =
        ["near", "router", "far"].map(|name| Namespace::new(&format!("{test}-{name}")));
    for (place, namespace, mtu) in [(1, &near, "1500"), (2, &far, "800")] {
        let link = format!("link{place}");
        let peer = ["peer", "name", &link, "netns", router.name()];
        namespace.inside("ip", &[&["link", "add", "eth0", "type", "veth"], &peer[..]].concat());
        router.inside("ip", &["link", "set", &link, "mtu", mtu, "up"]);
        router.inside("ip", &["address", "add", &format!("10.30.{place}.1/24"), "dev", &link]);
        namespace.inside("ip", &["link", "set", "eth0", "mtu", mtu, "up"]);
        let own = format!("10.30.{place}.2/24");
        namespace.inside("ip", &["address", "add", &own, "dev", "eth0"]);
        let way = format!("10.30.{place}.1");
        namespace.inside("ip", &["route", "add", "default", "via", &way]);
    }
    router.inside("sysctl", &["-w", "net.ipv4.ip_forward=1"]);
    router.inside("nft", &["add table ip silent"]);
    let hook = "{ type filter hook output priority 0; }";
    router.inside("nft", &[&format!("add chain ip silent output {hook}")]);
    router.inside("nft", &["add rule ip silent output ip protocol icmp drop"]);
    [near, router, far]
}
