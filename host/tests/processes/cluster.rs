//! `coracle cluster` as a real process that is driven through a pipe.

mod ends;
mod folders;
mod guide;
mod start;
mod terminal;

use std::fs;

use crate::kit::has_ended;
use crate::kit::prompt::*;

#[test]
fn a_script_is_answered_in_order_and_nothing_is_left_behind() {
    let (mut cluster, nodes) = cluster(&[]);
    assert_eq!(nodes.len(), 3);
    let script = [
        "get",
        "add 5",
        "mul -3",
        "sub 1",
        "get",
        "add 5 3",
        "add 10 -2",
        "get A",
        "set A 42",
        "get A",
        "set A hello you",
        "get A",
        "set A \x1b[2J\u{85}end",
        "get A",
        "del A",
        "del A",
        "get A",
        "",
        "status",
        "quit",
    ];
    for line in script {
        cluster.send(line);
    }
    cluster.expect("0");
    for command in ["add 5", "mul -3", "sub 1"] {
        expect_start(&mut cluster, &format!("committed: {command} (term "));
    }
    cluster.expect("-16");
    expect_start(&mut cluster, "5 + 3 = 8 (term ");
    expect_start(&mut cluster, "10 + -2 = 8 (term ");
    cluster.expect("A is not set");
    expect_start(&mut cluster, "committed: set A 42 (term ");
    cluster.expect("A = 42");
    expect_start(&mut cluster, "committed: set A hello you (term ");
    cluster.expect("A = hello you");
    // Terminal control sequences are escaped.
    expect_start(&mut cluster, "committed: set A \\u{1b}[2J\\u{85}end (term ");
    cluster.expect("A = \\u{1b}[2J\\u{85}end");
    assert!(expect_start(&mut cluster, "committed: del A (term ").ends_with(')'));
    assert!(expect_start(&mut cluster, "committed: del A ").ends_with("); the key was not set"));
    cluster.expect("A is not set");
    let heading = cluster.line();
    for word in ["id", "address", "role", "term", "leader", "commit", "applied", "log"] {
        assert!(heading.split_whitespace().any(|column| column == word), "{heading}");
    }
    let rows = [cluster.line(), cluster.line(), cluster.line()].join("\n");
    assert_eq!(rows.matches(" leader ").count(), 1, "{rows}");
    assert_eq!(rows.matches(" follower ").count(), 2, "{rows}");
    assert!(cluster.status().success());
    assert_eq!(cluster.rest(), "");
    assert_eq!(cluster.errors(), "");
    assert!(nodes.into_iter().all(has_ended));
}
