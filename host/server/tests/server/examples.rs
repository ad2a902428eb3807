//! The examples do what they say. They share their ports, so one runs after the other.

use std::fs::File;
use std::process::Command;

/// Runs an example, and returns its output.
fn run(name: &str) -> String {
    let ended = Command::new(crate::built::example(name)).output().unwrap();
    let errors = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{name}: {errors}");
    String::from_utf8(ended.stdout).unwrap()
}

#[test]
fn every_example_works() {
    // Other copies of this suite need the same ports.
    let turn = File::open(std::env::current_exe().unwrap()).unwrap();
    turn.lock().unwrap();
    let locks = run("locks");
    assert!(locks.contains("member 1 has the lock: true; its holder is Some(1)"), "{locks}");
    assert!(locks.contains("member 3 has the lock: false; its holder is Some(1)"), "{locks}");
    let tasks = run("async");
    assert_eq!(tasks.matches("true").count(), 1, "{tasks}");
    let killed = run("killed");
    assert!(
        killed.contains("is back and knows Locks({\"before\": 1, \"meanwhile\": 2})"),
        "{killed}"
    );
}
