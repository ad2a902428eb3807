//! The three ways to say which nodes a cluster has.

use crate::simulated::kit::console::{PROMPT, by_name, serve};
use crate::simulated::kit::{Process, Scratch, free_ports};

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
