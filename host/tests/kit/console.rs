//! Starts nodes with consoles, and talks to them.

use super::Process;

pub const PROMPT: &str = "* Enter a command: ";

/// A node of a cluster on these ports.
pub fn node(ports: &[u16], place: usize, init: &str) -> Process {
    let arguments = arguments(ports, place, ["-i", init]);
    Process::start(&arguments)
}

pub fn arguments<const N: usize>(ports: &[u16], place: usize, more: [&str; N]) -> Vec<String> {
    let mut arguments = vec!["node".to_owned(), "-m".to_owned(), ports[place].to_string()];
    arguments.push("-o".to_owned());
    let others = ports.iter().enumerate().filter(|(other, _)| *other != place);
    arguments.extend(others.map(|(_, port)| port.to_string()));
    arguments.extend(more.map(str::to_owned));
    arguments
}

/// A node of a cluster of these, by name.
pub fn by_name(nodes: &[(u32, String)], place: usize, more: &[&str]) -> Process {
    let (id, listen) = &nodes[place];
    let mut arguments =
        ["node", "--id", &id.to_string(), "--listen", listen].map(str::to_owned).to_vec();
    let others = nodes.iter().enumerate().filter(|(at, _)| *at != place);
    arguments.extend(others.map(|(_, (id, address))| format!("--peer={id}={address}")));
    arguments.extend(more.iter().map(|argument| (*argument).to_owned()));
    Process::start(&arguments)
}

pub fn serve(nodes: &mut [Process], ids: &[u32]) {
    for (node, id) in nodes.iter_mut().zip(ids) {
        node.expect(&format!("* start node {id} with init value 0"));
        let others = ids.iter().filter(|other| *other != id).map(u32::to_string);
        node.expect(&format!("* others are: {}", others.collect::<Vec<_>>().join(" ")));
        node.expect(PROMPT);
    }
    for node in nodes.iter_mut() {
        node.send("add 2");
        node.expect("* commit command: add 2");
        node.expect(PROMPT);
    }
    for node in nodes {
        node.send("get");
        node.expect("* current value is: 6");
        node.expect("6");
    }
}
