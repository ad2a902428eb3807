//! The store limit that `init` chooses, and the warnings for a machine that is too small for it.

use std::fs;
use std::time::Duration;

use serde_json::json;

use crate::os::thread;
use crate::simulated::kit::eventually;
use crate::simulated::kit::machine::{Machine, succeeded};

/// A machine with this many MiB of memory.
fn machine(name: &'static str, memory: u64) -> Machine {
    let machine = Machine::new(name);
    fs::create_dir_all(machine.path("root/proc")).unwrap();
    let summary = format!("MemTotal: {} kB\n", memory << 10);
    fs::write(machine.path("root/proc/meminfo"), summary).unwrap();
    machine
}

fn first(memory: u64) -> (Machine, String) {
    let mut a = machine("a", memory);
    let invitation = succeeded(a.set_up(&["init"], ""));
    a.start();
    (a, invitation)
}

fn change_file(machine: &mut Machine, old: &str, new: &str) {
    let file = machine.read("coracle.toml");
    assert!(file.contains(old), "{file}");
    fs::write(machine.path("coracle.toml"), file.replace(old, new)).unwrap();
    machine.node = None;
    machine.start();
    machine.await_vote();
}

/// The nodes that `coracle health` reports as short of memory.
fn short_of_memory(asker: &Machine) -> Vec<u64> {
    let problems = asker.json(&["health"])["problems"].as_array().cloned().unwrap();
    let low = problems.iter().filter(|it| it["kind"] == "low_memory");
    low.map(|it| it["node"].as_u64().unwrap()).collect()
}

#[test]
fn init_chooses_a_limit_that_servers_copy_and_witnesses_do_not() {
    let (a, invitation) = first(64_000);
    let [mut b, mut w] = [machine("b", 7800), machine("w", 100)];
    b.join(&invitation, &[]);
    w.join(&invitation, &["--witness"]);
    for server in [&a, &b] {
        assert!(server.read("coracle.toml").contains("\nstore-bytes = \"2GiB\"\n"));
    }
    assert!(!w.read("coracle.toml").contains("store-"));
    assert!(eventually(|| a.json(&["health"])["verdict"] == "ok"));
    assert_eq!(a.json(&["health"])["store"]["max_bytes"], 2_u64 << 30);
    for node in [&a, &b, &w].map(|it| it.node.as_ref().unwrap()) {
        assert!(!node.errors().contains("of memory"), "{}", node.errors());
    }
}

#[test]
fn limits_below_the_default_are_copied_too() {
    let (mut a, invitation) = first(240);
    let line = "store-bytes = \"32MiB\"";
    change_file(&mut a, line, &format!("{line}\nstore-keys = 5000"));
    let b = Machine::joined("b", &invitation, &[]);
    let file = b.read("coracle.toml");
    assert!(file.contains(&format!("\nstore-keys = \"5000\"\n{line}\n")), "{file}");
}

#[test]
fn a_small_machine_is_warned_by_join_and_its_log_and_health() {
    let (a, invitation) = first(7800);
    let mut b = machine("b", 900);
    let warning = "has 900 MiB of memory, but may need 3136 MiB for a store of up to 1024 MiB";
    let joined = b.set_up(&["join", "--timeout", "30s"], &invitation);
    assert!(joined.code == Some(0) && joined.errors.contains(warning), "{joined:?}");
    b.start();
    b.node.as_ref().unwrap().expect_error(warning);
    b.await_vote();
    assert!(eventually(|| short_of_memory(&a) == [2]));
    let health = a.run(&["health"], "");
    assert!(health.output.contains(&format!("WARNING: node 2 (b) {warning}\n")), "{health:?}");
}

#[test]
fn a_member_is_warned_when_its_leader_raises_the_limit() {
    let (mut a, invitation) = first(900);
    let mut b = machine("b", 900);
    b.join(&invitation, &[]);
    assert_eq!(short_of_memory(&a), [0; 0]);
    change_file(&mut a, "128MiB", "512MiB");
    assert!(eventually(|| {
        a.run(&["transfer", "--to", "a"], "");
        a.json(&["health"])["store"]["max_bytes"] == json!(512 << 20)
    }));
    assert!(eventually(|| short_of_memory(&a) == [1, 2]));
    thread::sleep(Duration::from_secs(100));
    let log = b.node.as_ref().unwrap().errors();
    assert_eq!(log.matches("for a store of up to 512 MiB").count(), 1, "{log}");
}

#[test]
fn a_restore_keeps_the_limit_and_warns_a_small_machine() {
    let (mut a, _) = first(7800);
    let backup = a.path("backup");
    a.done(&["backup", "--timeout", "30s", &backup]);
    a.node = None;
    let new = machine("new", 900);
    let restored = new.set_up(&["restore", &backup], "");
    assert!(restored.code == Some(0) && restored.errors.contains("has 900 MiB"), "{restored:?}");
    assert!(new.read("coracle.toml").contains("\nstore-bytes = \"1GiB\"\n"));

    let small = machine("small", 900);
    succeeded(small.set_up(&["init"], ""));
    let restored = small.run(&["restore", "--force", &backup], "");
    assert!(restored.errors.contains("--store-bytes 1073741824: give"), "{restored:?}");
    assert!(!a.run(&["restore", "--force", &backup], "").errors.contains("--store-bytes"));
}
