//! Nodes' addresses: IPv6, wildcards and names.

use crate::kit::console::{by_name, serve};
use crate::kit::{Process, Scratch, free_ports, run};

#[test]
fn nodes_speak_over_ipv6_too() {
    let [port, other, third] = free_ports();
    let nodes = [(1, port), (2, other), (3, third)].map(|(id, port)| (id, format!("[::1]:{port}")));
    let mut running = [0, 1, 2].map(|place| by_name(&nodes, place, &[]));
    serve(&mut running, &[1, 2, 3]);
}

#[test]
fn localhost_is_a_cluster_that_listens_on_ipv6_alone() {
    let ports: [u16; 3] = free_ports();
    let nodes = [0, 1, 2].map(|id| (id, format!("[::1]:{}", ports[id as usize])));
    let mut running = [0, 1, 2].map(|place| by_name(&nodes, place, &[]));
    for (id, node) in running.iter_mut().enumerate() {
        node.expect(&format!("* start node {id} with init value 0"));
    }
    let names = ports.map(|port| format!("localhost:{port}"));
    let lines = [0, 1, 2].map(|id| format!("node{id}: {}\n", names[id])).concat();
    let file = Scratch::new("both-families", &lines);
    let [all, first] = [names.join(","), names[0].clone()];
    for (words, start) in [
        (["client", "add", "5", "--servers", &all], "committed: add 5 "),
        (["client", "get", "--timeout=25s", "--servers", &first], "5\n"),
        (["member", "list", "--timeout=25s", "--servers", &first], "version "),
        (["status", "--json", "--timeout=25s", "--server", &first], "{\"id\":0,"),
        (["is-leader", "--timeout=25s", "--config", file.path(), "0"], ""),
    ] {
        let ended = run(&words);
        assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{words:?}");
        assert!(ended.output.starts_with(start), "{words:?}: {ended:?}");
    }
}

#[test]
fn a_node_may_listen_elsewhere_than_its_file_says() {
    let ports: [u16; 3] = free_ports();
    let lines = ports.iter().enumerate().map(|(id, port)| format!("node{id}: 127.0.0.2:{port}\n"));
    let file = Scratch::new("elsewhere", &lines.collect::<String>());
    let mut running = [0, 1, 2].map(|place| {
        let (number, listen) = (place.to_string(), format!("0.0.0.0:{}", ports[place]));
        Process::start(&["node", "--config", file.path(), &number, "--listen", &listen])
    });
    serve(&mut running, &[0, 1, 2]);
}

#[test]
fn an_own_address_that_is_not_of_this_machine_or_taken_by_a_peer_is_an_error() {
    let [port, other] = free_ports();
    for (listen, peer, why) in [
        (format!("192.0.2.1:{port}"), format!("127.0.0.1:{other}"), "192.0.2.1"),
        (format!("127.0.0.1:{port}"), format!("127.0.0.1:{port}"), "cannot both be at"),
    ] {
        let mut node = by_name(&[(1, listen), (2, peer)], 0, &[]);
        assert_eq!(node.status().code(), Some(1), "{why}");
        assert!(node.errors().contains(why), "{why}: {}", node.errors());
    }
}

#[test]
fn a_peer_whose_name_is_not_found_stops_no_node() {
    let [port, other] = free_ports();
    // A label of more than 63 letters is invalid, so no name server is asked.
    let nowhere = format!("{}:{other}", "x".repeat(64));
    let nodes = [(1, format!("127.0.0.1:{port}")), (2, nowhere.clone())];
    let mut node = by_name(&nodes, 0, &[]);
    node.expect("* start node 1 with init value 0");
    node.expect_error(&format!(
        "node 2 was not found; its name will be looked up again: {nowhere}"
    ));
    node.expect_error("waiting for 2");
    assert!(node.is_running());
}
