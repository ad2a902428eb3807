//! Configures a node from a container's environment.
//!
//! `NODE_ID=1` and `PEER_IDS=2,3` stand for `--id 1 --listen node1:50051 --peer 2=node2:50051
//! --peer 3=node3:50051`. They apply only if the command line names no nodes. With an empty
//! `PEER_IDS`, the node joins a running cluster through the nodes with lower numbers.

use std::ffi::OsString;

use clap::{ArgMatches, Command};
use coracle_server::internal::address::DEFAULT_PORT;

use crate::os::env;

/// Appends the options that the environment implies to the command line.
///
/// # Errors
/// If the variables apply and are invalid.
pub fn complete(command: fn() -> Command, words: Vec<OsString>) -> Result<Vec<OsString>, String> {
    let [id, peers] = [ID, PEERS].map(|name| {
        let value = env::var_os(name)?;
        Some(value.to_string_lossy().into_owned())
    });
    if id.is_none() && peers.is_none() {
        return Ok(words);
    }
    let more = implied_options(command(), &words, id.as_deref(), peers.as_deref())?;
    Ok(words.into_iter().chain(more.into_iter().map(OsString::from)).collect())
}

fn implied_options(
    command: Command,
    words: &[OsString],
    id: Option<&str>,
    peers: Option<&str>,
) -> Result<Vec<String>, String> {
    // The real parse reports errors in the command line itself.
    let lenient = command
        .mut_subcommand("node", |node| node.mut_group("form", |group| group.required(false)));
    let Ok(matches) = lenient.try_get_matches_from(words) else { return Ok(Vec::new()) };
    let Some(node) = matches.subcommand_matches("node") else { return Ok(Vec::new()) };
    let is_given = |name: &str| node.contains_id(name);
    if ["port", "id", "config"].into_iter().any(is_given) {
        return Ok(Vec::new());
    }
    let Some(id) = id else {
        return Err(format!(
            "{PEERS} is set, but {ID} is not: set it to the number of this node, such as 1"
        ));
    };
    let id = number(ID, id)?;
    let mut more = vec!["--id".to_owned(), id.to_string()];
    if !is_given("listen") {
        more.extend(["--listen".to_owned(), address(id)]);
    }
    if is_given("join") {
        return Ok(more);
    }
    if waits_to_be_added(node) && peers.is_none_or(|peers| peers.trim().is_empty()) {
        return Ok(more);
    }
    let Some(peers) = peers else {
        return Err(format!(
            "{ID} is set, but {PEERS} is not: set it to the numbers of all other nodes, such as 2,3, \
             or to nothing to join a running cluster"
        ));
    };
    if peers.trim().is_empty() {
        more.extend(["--join".to_owned(), earlier_nodes(id)?]);
        return Ok(more);
    }
    let mut known = vec![id];
    for peer in peers.trim_end().trim_suffix(',').split(',') {
        let peer = number(PEERS, peer)?;
        if known.contains(&peer) {
            let why = if peer == id {
                format!("the {ID} of this node")
            } else {
                "given twice".to_owned()
            };
            return Err(format!("{peer} in {PEERS} is {why}"));
        }
        known.push(peer);
        more.extend(["--peer".to_owned(), format!("{peer}={}", address(peer))]);
    }
    Ok(more)
}

/// The addresses at which a joining node looks for its cluster.
fn earlier_nodes(id: u32) -> Result<String, String> {
    let earlier: Vec<String> = (1..id).take(MAX_CONTACTS).map(address).collect();
    if earlier.is_empty() {
        return Err(format!(
            "{PEERS} is empty, and node {id} has no node before it to join: set it to the numbers of \
             all other nodes, such as 2,3, or pass --join HOST:PORT"
        ));
    }
    Ok(earlier.join(","))
}

/// Whether the node waits for an operator to add it, and so needs no peers.
fn waits_to_be_added(node: &ArgMatches) -> bool {
    node.get_flag("wait_to_be_added")
}

fn number(name: &str, text: &str) -> Result<u32, String> {
    let form =
        if name == ID { "a number, such as 1" } else { "comma-separated numbers, such as 2,3" };
    text.trim()
        .parse()
        .map_err(|_| format!("{text:?} in {name} is not a number: it must be set to {form}"))
}

fn address(id: u32) -> String {
    format!("node{id}:{DEFAULT_PORT}")
}

const ID: &str = "NODE_ID";
const PEERS: &str = "PEER_IDS";
/// Any one member is enough, and each unknown name costs a lookup.
const MAX_CONTACTS: usize = 5;

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    fn with(line: &str, id: Option<&str>, peers: Option<&str>) -> Result<String, String> {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        implied_options(Cli::command(), &words, id, peers).map(|more| more.join(" "))
    }

    #[test]
    fn a_container_is_told_its_nodes() {
        let options = with("coracle node --no-console", Some("1"), Some("2, 3,"));
        let expected = "--id 1 --listen node1:50051 --peer 2=node2:50051 --peer 3=node3:50051";
        assert_eq!(options.as_deref(), Ok(expected));
        let listens = with("coracle node --listen 0.0.0.0:50051", Some("3"), Some("1"));
        assert_eq!(listens.as_deref(), Ok("--id 3 --peer 1=node1:50051"));
        for joins in ["--join node1:50051", "--wait-to-be-added"] {
            let options = with(&format!("coracle node {joins}"), Some("6"), None);
            assert_eq!(options.as_deref(), Ok("--id 6 --listen node6:50051"), "{joins}");
        }
    }

    #[test]
    fn a_container_without_peers_joins_the_nodes_before_it() {
        let options = |line, id| with(line, Some(id), Some("")).unwrap();
        let third = "--id 3 --listen node3:50051";
        assert_eq!(options("coracle node", "3"), format!("{third} --join node1:50051,node2:50051"));
        assert!(options("coracle node", "4000").ends_with(",node4:50051,node5:50051"));
        assert_eq!(options("coracle node --join a:1", "3"), third);
        assert_eq!(options("coracle node --wait-to-be-added", "3"), third);
    }

    #[test]
    fn the_command_line_counts_first() {
        for line in [
            "coracle node -m 8001 -o 8002",
            "coracle node --id 1 --listen a:1",
            "coracle node --config nodes 1",
            "coracle node --unknown",
            "coracle node --help",
            "coracle status",
            "coracle",
        ] {
            assert_eq!(with(line, Some("x"), None).as_deref(), Ok(""), "{line}");
        }
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (id, peers, wrong) in [
            (None, Some("2,3"), "PEER_IDS is set, but NODE_ID is not"),
            (Some("1"), None, "NODE_ID is set, but PEER_IDS is not"),
            (Some("node1"), Some("2"), "\"node1\" in NODE_ID is not a number"),
            (Some(""), Some("2"), "\"\" in NODE_ID is not a number"),
            (Some("1"), Some(""), "PEER_IDS is empty, and node 1 has no node before it"),
            (Some("1"), Some("2,,3"), "\"\" in PEER_IDS is not a number"),
            (Some("1"), Some("2 3"), "\"2 3\" in PEER_IDS is not a number"),
            (Some("1"), Some("1,2"), "1 in PEER_IDS is the NODE_ID of this node"),
            (Some("1"), Some("2,3,2"), "2 in PEER_IDS is given twice"),
        ] {
            let error = with("coracle node", id, peers).unwrap_err();
            assert!(error.starts_with(wrong), "{error}");
        }
    }
}
