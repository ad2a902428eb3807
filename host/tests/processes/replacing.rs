//! Nodes that come back with nothing stored, started again with the same arguments.

use crate::kit::{Process, Trio, eventually, status, status_of};

/// What a node's console says that it holds.
fn value_at(trio: &mut Trio, place: usize) -> String {
    trio.nodes[place].send("get");
    // All but a bare value begins with a star.
    loop {
        let line = trio.nodes[place].line();
        if !line.starts_with('*') {
            return line;
        }
    }
}

#[test]
fn the_console_of_a_halted_node_answers_with_the_reason() {
    let mut trio = with_the_first_one_halted();
    let node = &mut trio.nodes[0];
    for command in ["get", "add 1", "get"] {
        node.send(command);
        let answer = std::iter::repeat_with(|| node.line()).find(|it| it != "* Enter a command: ");
        let answer = answer.unwrap();
        assert!(answer.starts_with("* error: "), "{command}: {answer}");
        assert!(answer.contains("this node has halted: too many other nodes"), "{answer}");
    }
}

/// Three nodes of which the first one holds 9, and the others have come back with nothing.
fn with_the_first_one_halted() -> Trio {
    let mut trio = Trio::start(&["-i", "4"]);
    trio.done(&["add", "5"]);
    agree(&mut trio, "9");
    // While it still leads, it may begin to replace a node that comes back, which is then not blank.
    trio.nodes[1..].iter_mut().for_each(Process::kill);
    assert!(eventually(|| status_of(trio.ports[0])["role"] != "leader"));
    for place in [1, 2] {
        trio.nodes[place] = Process::start(&trio.arguments(place, &["-i", "4"]));
    }
    become_one_of(&trio, 0, &["halted"]);
    trio
}

#[test]
fn who_is_told_to_reset_gives_up_what_it_holds_by_itself() {
    let arguments = ["-i", "4", "--on-halt", "reset"];
    let mut trio = Trio::start(&arguments);
    trio.done(&["add", "5"]);
    agree(&mut trio, "9");
    start_again(&mut trio, [0, 2], &arguments);
    trio.nodes[1].expect_error("gives up its data");
    agree(&mut trio, "4");
    trio.done(&["add", "1"]);
    agree(&mut trio, "5");
}

fn start_again<const COUNT: usize>(trio: &mut Trio, places: [usize; COUNT], arguments: &[&str]) {
    places.iter().for_each(|place| trio.nodes[*place].kill());
    for place in places {
        trio.nodes[place] = Process::start(&trio.arguments(place, arguments));
    }
}

/// Each of the three has this value.
fn agree(trio: &mut Trio, value: &str) {
    let values = [0, 1, 2].map(|place| value_at(trio, place));
    assert_eq!(values, [value; 3]);
}

fn become_one_of(trio: &Trio, place: usize, conditions: &[&str]) {
    let is_there = eventually(|| {
        let told = status(trio.ports[place]);
        told.is_some_and(|it| conditions.iter().any(|condition| it["condition"] == *condition))
    });
    assert!(is_there, "node {} is none of {conditions:?}", trio.ports[place]);
}
