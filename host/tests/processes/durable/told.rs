//! What a node says of its storage, and of a majority that is missing.

use serde_json::Value;

use super::Cluster;
use crate::process::{Process, eventually};
use crate::trio::run;

#[test]
fn a_member_that_stores_nothing_and_one_without_a_majority_say_so() {
    let mut nodes = Cluster::blank::<3>("told");
    nodes.start(0);
    nodes.start(1);
    let arguments = nodes.arguments(2);
    let forgotten = arguments.iter().position(|argument| argument == "--data-dir").unwrap();
    nodes.nodes[2] = Some(Process::start(&arguments[..forgotten]));
    nodes.leader();
    let servers = nodes.servers();
    let [first, second, third] = [0, 1, 2].map(|place| format!("127.0.0.1:{}", nodes.ports[place]));
    let all = format!("\n1 voter {first}\n2 voter {second}\n3 voter {third}, stores nothing\n");
    let listed = run(&["member", "list", "--servers", &servers]);
    assert!(listed.output.ends_with(&all), "{listed:?}");
    let stored = || {
        let listed = run(&["member", "list", "--json", "--servers", &servers]).output;
        let listed: Value = serde_json::from_str(&listed).unwrap();
        [0, 1, 2].map(|place| listed["members"][place]["stored"].as_bool())
    };
    assert_eq!(stored(), [Some(true), Some(true), Some(false)]);

    assert_eq!(nodes.status_of(0)["warnings"], Value::Array(Vec::new()));
    nodes.kill(1);
    assert_eq!(stored(), [Some(true), None, Some(false)], "one that does not answer says nothing");
    let listed = run(&["member", "list", "--servers", &servers]);
    let dead = format!("\n1 voter {first}\n2 voter {second}, does not answer\n3 voter");
    assert!(listed.output.contains(&dead), "{listed:?}");
    nodes.kill(2);
    let status = || run(&["status", "--server", &first]).output;
    let alone = "\ncondition     no leader\nwarning       no leader for ";
    assert!(eventually(|| status().contains(alone)), "{}", status());
    assert_eq!(nodes.status_of(0)["warnings"][0]["kind"], "no_leader");
}
