//! Nodes that come back with nothing stored, started again with the same arguments.

use crate::simulated::kit::{Cluster, eventually};

/// The value that a node's console reports.
fn value_at(trio: &mut Cluster, place: usize) -> String {
    trio[place].send("get");
    // Every line except a bare value starts with a star.
    loop {
        let line = trio[place].line();
        if !line.starts_with('*') {
            return line;
        }
    }
}

#[test]
fn the_console_of_a_halted_node_answers_with_the_reason() {
    let mut trio = with_the_first_one_halted();
    let node = &mut trio[0];
    for command in ["get", "add 1", "get"] {
        node.send(command);
        let answer = std::iter::repeat_with(|| node.line()).find(|it| it != "* Enter a command: ");
        let answer = answer.unwrap();
        assert!(answer.starts_with("* error: "), "{command}: {answer}");
        assert!(answer.contains("this node has halted: too many other nodes"), "{answer}");
    }
}

/// Three nodes of which the first one holds 9, and the others have come back with nothing.
fn with_the_first_one_halted() -> Cluster {
    let mut trio = Cluster::trio(&["-i", "4"]);
    trio.done(&["add", "5"]);
    agree(&mut trio, "9");
    // While it still leads, it may begin to replace a node that comes back, which is then not blank.
    (1..3).for_each(|place| trio[place].kill());
    assert!(eventually(|| trio.status_of(0)["role"] != "leader"));
    trio.start_all();
    trio.until(0, "halted", |status| status["condition"] == "halted");
    trio
}

#[test]
fn who_is_told_to_reset_gives_up_what_it_holds_by_itself() {
    let arguments = ["-i", "4", "--on-halt", "reset"];
    let mut trio = Cluster::trio(&arguments);
    trio.done(&["add", "5"]);
    agree(&mut trio, "9");
    trio[0].kill();
    trio[2].kill();
    trio.start_all();
    trio[1].expect_error("gives up its data");
    agree(&mut trio, "4");
    trio.done(&["add", "1"]);
    agree(&mut trio, "5");
}

/// Each of the three has this value.
fn agree(trio: &mut Cluster, value: &str) {
    let values = [0, 1, 2].map(|place| value_at(trio, place));
    assert_eq!(values, [value; 3]);
}
