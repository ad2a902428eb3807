//! The lock on a data directory.

use crate::kit::{CALM, Cluster, Process, free_ports};

#[test]
fn a_directory_is_used_by_one_process_only() {
    let mut nodes = Cluster::of(3).durable().with(CALM).form();
    let before = nodes.done(&["add", "5"]);
    assert!(before.starts_with("committed: add 5"), "{before}");
    // The same directory at another address: it is not the port that is in use.
    let mut arguments = nodes.arguments(0);
    let listen = arguments.iter().position(|it| it == "--listen").unwrap();
    let [port] = free_ports();
    arguments[listen + 1] = format!("127.0.0.1:{port}");
    let mut second = Process::start(&arguments);
    assert_eq!(second.status().code(), Some(1), "{}", second.errors());
    let said = format!("{} is in use by another process", nodes.data(0).display());
    assert!(second.errors().contains(&said), "{}", second.errors());
    nodes.done(&["add", "1"]);
    assert_eq!(nodes.value(0), "6");
}
