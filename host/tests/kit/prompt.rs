//! Drives the prompt of `coracle cluster` through a pipe.

use super::{CALM, Process, base_port, children_of};

/// Why nodes that are there do nothing.
pub const NO_LEADER: &str = "nodes can be reached, but none of them leads";

/// A cluster that is ready, and its nodes' process ids.
pub fn cluster(arguments: &[&str]) -> (Process, Vec<u32>) {
    quick_cluster(&[CALM, arguments].concat())
}

/// Like `cluster`, but with the default election timeout, which ends well before a request's.
pub fn quick_cluster(arguments: &[&str]) -> (Process, Vec<u32>) {
    let base = base_port();
    let all = [&["cluster", "--base-port", &base], arguments].concat();
    let mut cluster = Process::start(&all);
    for start in ["starting ", "from another terminal: ", "ready: node "] {
        expect_start(&mut cluster, start);
    }
    let nodes = children(&cluster);
    (cluster, nodes)
}

/// Takes the next line, which must start like this.
#[track_caller]
pub fn expect_start(cluster: &mut Process, start: &str) -> String {
    let line = cluster.line();
    assert!(line.starts_with(start), "{line:?} does not start with {start:?}");
    line
}

/// Sends a line, and takes the answer's first one, which must start like this.
#[track_caller]
pub fn answer(cluster: &mut Process, line: &str, start: &str) -> String {
    cluster.send(line);
    expect_start(cluster, start)
}

/// The rows of the table that `status` shows, without its heading.
pub fn table(cluster: &mut Process, nodes: usize) -> Vec<String> {
    answer(cluster, "status", " id  address ");
    (0..nodes).map(|_| cluster.line()).collect()
}

/// The node that the answer of an action says to lead.
#[track_caller]
pub fn leader(answer: &str) -> u32 {
    let (_, rest) = answer.rsplit_once("; node ").unwrap_or_else(|| panic!("{answer}"));
    let (id, _) = rest.split_once(" leads in term ").unwrap_or_else(|| panic!("{answer}"));
    id.parse().unwrap()
}

/// The node to which an action was done, as its answer says.
#[track_caller]
pub fn subject(answer: &str) -> u32 {
    let (_, rest) = answer.split_once("node ").unwrap_or_else(|| panic!("{answer}"));
    rest.split([':', ';']).next().unwrap().parse().unwrap()
}

/// The row of a node in the table.
pub fn place(id: u32) -> usize {
    usize::try_from(id).unwrap() - 1
}

/// The processes that a cluster has started, in the order of its ids.
pub fn children(cluster: &Process) -> Vec<u32> {
    children_of(cluster.id())
}
