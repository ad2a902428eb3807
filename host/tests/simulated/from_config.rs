//! `coracle init --from-config`, on machines whose files come from configuration management.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use crate::os::thread;
use crate::simulated::kit::eventually;
use crate::simulated::kit::machine::{Machine, succeeded};
use crate::simulated::setup::assert_refused;

const INIT: &[&str] = &["init", "--from-config", "--timeout", "10s"];

/// New machines with one key, whose files list them all. Those that start with `w` are witnesses.
fn listed<const N: usize>(names: [&'static str; N]) -> [Machine; N] {
    let machines = names.map(Machine::new);
    let key = machines[0].done(&["key", "new"]);
    for machine in &machines {
        configure(machine, &machines.each_ref(), &key);
    }
    machines
}

fn configure(machine: &Machine, all: &[&Machine], key: &str) {
    let line = |(id, Machine { name, address, .. }): (u32, &&Machine)| {
        let witness = name.starts_with('w');
        format!("{name} = {{ id = {id}, address = '{address}', witness = {witness} }}\n")
    };
    let (name, lines) = (machine.name, (1..).zip(all).map(line).collect::<String>());
    let text = format!("version = 1\nname = '{name}'\nkey-file = 'key'\n[machines]\n{lines}");
    fs::write(machine.path("coracle.toml"), text).unwrap();
    fs::write(machine.path("key"), key).unwrap();
    fs::set_permissions(machine.path("key"), fs::Permissions::from_mode(0o600)).unwrap();
}

fn formed() -> [Machine; 3] {
    let [mut a, mut b, mut w] = listed(["a", "b", "w"]);
    b.start();
    w.start();
    succeeded(a.run(INIT, ""));
    a.start();
    [&a, &b, &w].into_iter().for_each(Machine::await_vote);
    a.done(&["client", "set", "k", "v"]);
    [a, b, w]
}

#[track_caller]
fn assert_blank(machine: &Machine) {
    assert!(eventually(|| machine.json(&["status"])["condition"] == "blank"));
}

#[test]
fn new_nodes_form_no_cluster_by_themselves_and_say_what_is_missing() {
    let [mut a, mut b, mut w] = listed(["a", "b", "w"]);
    a.start();
    b.start();
    let log = a.node.as_ref().unwrap();
    log.expect_error(&format!("b runs without data, w does not answer at {}", w.address));
    w.start();
    log.expect_error("w runs without data. It never forms one by itself: if the cluster is new, run `coracle init --from-config");
    thread::sleep(Duration::from_secs(120));
    [&a, &b, &w].into_iter().for_each(assert_blank);
    assert!(!log.errors().contains("no server answered"), "{}", log.errors());
    let health = w.run(&["health"], "");
    assert!(health.output.starts_with("CRITICAL: no cluster yet\n"), "{health:?}");
    assert!(
        health.output.contains("--from-config") && !health.output.contains("key"),
        "{health:?}"
    );
    assert_refused(&w.run(INIT, ""), "Run this command on a server");
    assert_refused(&a.run(INIT, ""), "stop this machine's node");
}

#[test]
fn any_server_forms_the_cluster_once_all_answer_and_repeats_change_nothing() {
    let [mut w, mut a, mut b] = listed(["w", "a", "b"]);
    a.start();
    assert_refused(&b.run(INIT, ""), "there is no cluster yet: w does not answer at ");
    w.start();
    let ended = b.run(INIT, "");
    assert!(ended.errors.contains("Created a cluster with b"), "{ended:?}");
    assert_eq!(succeeded(ended), "", "the key stays out of logs");
    assert!(b.run(INIT, "").errors.contains("already belongs to a cluster"));
    b.start();
    [&w, &a, &b].into_iter().for_each(Machine::await_vote);
    a.await_members("1 w, 2 a, 3 b");
    a.done(&["client", "set", "k", "v"]);
    for machine in [&w, &a, &b] {
        succeeded(machine.run(INIT, ""));
        assert_eq!(machine.done(&["client", "--raw", "get", "k"]), "v");
    }
    assert!(eventually(|| a.json(&["health"])["verdict"] == "ok"));
    let invitation = a.done(&["invite"]);
    assert_refused(&Machine::new("a").set_up(&["join"], &invitation), "It is running");
}

#[test]
fn a_server_forms_no_cluster_once_another_has_gone_silent_to_do_so() {
    for gap in [0, 4000, 7000] {
        let [mut a, mut b, mut w] = listed(["a", "b", "w"]);
        w.start();
        a.start();
        // It lets a go first for 3 s, listens for 2 s, and then asks again.
        let mut first = b.spawn(INIT);
        thread::sleep(Duration::from_millis(gap));
        a.node = None;
        let second = a.run(INIT, "");
        let is_formed = first.status().success();
        assert!(!second.errors.contains("Created"), "{gap}: {second:?}");
        assert_eq!(is_formed, gap > 5000, "{gap}: {}", first.errors());
        b.start();
        succeeded(a.run(INIT, ""));
        a.start();
        [&a, &b, &w].into_iter().for_each(Machine::await_vote);
        assert_eq!(a.json(&["status"])["epoch"], b.json(&["status"])["epoch"]);
    }
}

#[test]
fn a_machine_that_lost_its_data_or_is_listed_later_joins() {
    let [mut a, b, w] = formed();
    b.await_copy_of(&a);
    a.lose_data();
    let mut c = Machine::new("c");
    configure(&c, &[&a, &b, &w, &c], &a.read("key"));
    for machine in [&mut a, &mut c] {
        assert!(machine.run(INIT, "").errors.contains("Joining the cluster of "));
        machine.start();
        machine.await_vote();
        assert_eq!(machine.done(&["client", "--raw", "get", "k"]), "v");
    }
}

#[test]
fn no_cluster_is_formed_beside_a_machine_that_is_silent_or_remembers_one() {
    let [mut a, mut b, mut w] = formed();
    w.node = None;
    a.lose_data();
    b.lose_data();
    b.start();
    assert_refused(&a.run(INIT, ""), "b runs without data, w does not answer");
    w.start();
    assert!(a.run(INIT, "").errors.contains("Joining the cluster of w"));
    a.start();
    thread::sleep(Duration::from_secs(60));
    [&a, &b].into_iter().for_each(assert_blank);
}

#[test]
fn a_member_that_is_not_listed_prevents_a_second_cluster() {
    let [mut a, mut b, mut w] = formed();
    let invitation = a.done(&["invite"]);
    let c = Machine::joined("c", &invitation, &[]);
    [&mut a, &mut b, &mut w].into_iter().for_each(Machine::lose_data);
    b.start();
    w.start();
    assert_refused(&a.run(INIT, ""), &format!("{} sends to this address", c.address));
}

#[test]
fn a_file_that_cannot_form_a_cluster_is_refused() {
    assert_refused(&Machine::new("a").run(INIT, ""), "write it, or leave out --from-config");
    let [a, mut b] = listed(["a", "b"]);
    b.start();
    assert_refused(&a.run(INIT, ""), "must list at least 3 machines");
    let [a, ..] = listed(["a", "w1", "w2"]);
    assert_refused(&a.run(INIT, ""), "at least as many servers as witnesses");
    assert_eq!(a.set_up(INIT, "").code, Some(2));

    let [a, mut b, mut w] = listed(["a", "b", "w"]);
    configure(&b, &[&a, &w, &b], &a.read("key"));
    configure(&w, &[&a, &b, &w], &a.done(&["key", "new"]));
    b.start();
    w.start();
    assert_refused(&a.run(INIT, ""), "b answers as node 3, not 2, w does not answer");
}
