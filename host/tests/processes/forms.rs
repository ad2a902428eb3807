//! The three ways to say which nodes a cluster has.

use crate::kit::console::{PROMPT, by_name, serve};
use crate::kit::{Process, Scratch, free_ports, run};

#[test]
fn nodes_have_the_ids_and_addresses_that_they_are_given() {
    let [port, other, third] = free_ports();
    let nodes = [
        (3, format!("127.0.0.1:{port}")),
        (1, format!("localhost:{other}")),
        (2, format!("127.0.0.2:{third}")),
    ];
    let mut running = [0, 1, 2].map(|place| by_name(&nodes, place, &[]));
    serve(&mut running, &[3, 1, 2]);
}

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
fn as_many_nodes_as_fit_a_datagram_make_a_cluster_over_ipv6() {
    let [port] = free_ports();
    let start = |others: u32| {
        let peers = (2..2 + others).map(|id| format!("--peer={id}=[::1]:{}", 40_000 + id));
        let own = ["node", "--id", "1", "--listen", &format!("[::1]:{port}")].map(str::to_owned);
        Process::start(&[own.to_vec(), peers.collect()].concat())
    };
    let mut node = start(27);
    assert_eq!(node.status().code(), Some(1));
    let errors = node.errors();
    assert!(errors.contains("a list of 28 members with addresses this long"), "{errors}");
    assert!(errors.ends_with("but a datagram has at most 1200\n"), "{errors}");
    start(26).expect("* start node 1 with init value 0");
}

#[test]
fn a_file_names_the_nodes_from_zero_on() {
    let [port, other, third] = free_ports();
    let text = format!(
        "# three\nnode0: localhost:{port}\n\nnode1: localhost:{other}\nnode2: localhost:{third}\n"
    );
    let file = Scratch::new("nodes", &text);
    let start = |number: &str| Process::start(&["node", "--config", file.path(), number]);
    let mut running = ["0", "1", "2"].map(start);
    serve(&mut running, &[0, 1, 2]);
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
fn a_file_of_no_use_is_an_error_that_names_it_and_the_line() {
    let refused = |name: &str, text: &str, number: &str| {
        let file = Scratch::new(name, text);
        let mut node = Process::start(&["node", "--config", file.path(), number]);
        assert_eq!(node.status().code(), Some(1), "{text}");
        assert_eq!(node.rest(), "", "{text}");
        node.errors().replace(file.path(), "FILE")
    };
    let form = "a line has the form node0: host:port";
    let garbage = refused("garbage", "node0: a:1\n\nfrob\n", "0");
    assert_eq!(garbage, format!("error: FILE:3: {form}\n"));
    let twice = refused("twice", "node0: a:1\nnode0: a:2\n", "0");
    assert_eq!(twice, "error: FILE:2: node0 is listed twice\n");
    let other = refused("other", "node0: a:1\nnode1: a:2\n", "2");
    assert_eq!(other, "error: FILE: it does not list node2, only node0, node1\n");
    assert_eq!(refused("none", "", "0"), format!("error: FILE:1: it lists no node; {form}\n"));
    let mut node = Process::start(&["node", "--config", "/nowhere/nodes", "0"]);
    assert_eq!(node.status().code(), Some(1));
    assert!(node.errors().starts_with("error: /nowhere/nodes: "), "{}", node.errors());
}

#[test]
fn a_node_that_waits_says_for_whom_and_where() {
    let [port, other, third] = free_ports();
    let nodes = [(1, port), (2, other), (3, third)];
    let nodes = nodes.map(|(id, port)| (id, format!("127.0.0.1:{port}")));
    let first = by_name(&nodes, 0, &[]);
    let second = by_name(&nodes, 1, &[]);
    second.expect_error(&format!("waiting for 3 ({})", nodes[2].1));
    drop(first);
}

#[test]
fn a_cluster_is_as_fast_as_it_is_told() {
    let [port, other, third] = free_ports();
    let nodes = [(1, port), (2, other), (3, third)];
    let nodes = nodes.map(|(id, port)| (id, format!("127.0.0.1:{port}")));
    let quick = ["--heartbeat", "5ms", "--election", "20ms..40ms"];
    let mut running = [0, 1, 2].map(|place| by_name(&nodes, place, &quick));
    serve(&mut running, &[1, 2, 3]);
    let slow = ["--heartbeat", "6s", "--election", "20s..30s"];
    let [port] = free_ports();
    let mut alone = by_name(&[(4, format!("127.0.0.1:{port}"))], 0, &slow);
    alone.send("add 1");
    alone.expect("* start node 4 with init value 0");
    alone.expect("* others are: ");
    alone.expect(PROMPT);
    alone.expect("* commit command: add 1");
    for (wrong, why) in [
        (
            ["--heartbeat", "200ms", "--election", "150ms..300ms"],
            "must be longer than the heartbeat",
        ),
        (["--heartbeat", "50ms", "--election", "300ms..150ms"], "is below the shortest"),
        (["--heartbeat", "50", "--election", "150ms..300ms"], "\"50\" needs a unit"),
        (["--heartbeat", "2h", "--election", "3h..4h"], "must be from 1ms to 3600s"),
        (["--heartbeat", "2x", "--election", "3x..4x"], "is not a duration"),
    ] {
        let mut node = by_name(&nodes, 0, &wrong);
        assert_eq!(node.status().code(), Some(2), "{wrong:?}");
        assert!(node.errors().contains(why), "{wrong:?}: {}", node.errors());
    }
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
    // No name has a part of more than 63 letters, so nobody is asked for it.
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

#[test]
fn a_file_may_be_written_as_other_programs_write_it() {
    let ports: [u16; 3] = free_ports();
    let [first, second, third] = ports;
    let text = format!(
        "\u{feff}; three\r\nNode0: \"localhost:{first}\"\r\nnode1 = localhost:{second}\r\n\
         'node2': 'localhost:{third}',\r\n"
    );
    let file = Scratch::new("written", "");
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(file.path(), wide).unwrap();
    let start = |number: &str| Process::start(&["node", "--config", file.path(), number]);
    let mut running = ["0", "1", "2"].map(start);
    serve(&mut running, &[0, 1, 2]);
}
