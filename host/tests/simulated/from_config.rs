//! `coracle init --from-config`, on machines whose files come from configuration management.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use coracle_machines::internal::LOCK_MARKER;
use coracle_server::address::server;
use coracle_store::Client;

use crate::os::{self, thread};
use crate::settings::key;
use crate::settings::machines::Registry;
use crate::simulated::kit::eventually;
use crate::simulated::kit::machine::{Machine, succeeded};
use crate::simulated::setup::assert_refused;

const INIT: &[&str] = &["init", "--from-config", "--timeout", "10s"];
const MARKER: &str = "data/.forming";
const KEY_LINE: &str = "key-file = 'key'\n";

/// New machines with one key, whose files list them all. Those that start with `w` are witnesses.
pub fn listed<const N: usize>(names: [&'static str; N]) -> [Machine; N] {
    let machines = names.map(Machine::new);
    let key = machines[0].done(&["key", "new"]);
    for machine in &machines {
        configure(machine, &machines.each_ref(), &key);
    }
    machines
}

pub fn configure(machine: &Machine, all: &[&Machine], key: &str) {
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

pub fn edit(machine: &Machine, old: &str, new: &str) {
    fs::write(machine.path("coracle.toml"), machine.read("coracle.toml").replace(old, new))
        .unwrap();
}

fn formed() -> [Machine; 3] {
    form(listed(["a", "b", "w"]))
}

fn form([mut a, mut b, mut w]: [Machine; 3]) -> [Machine; 3] {
    b.start();
    w.start();
    succeeded(a.run(INIT, ""));
    a.start();
    [&a, &b, &w].into_iter().for_each(Machine::await_vote);
    // As the manual says for the profile `quiet`, which some of these clusters have.
    a.done(&["client", "--timeout", "20s", "set", "k", "v"]);
    [a, b, w]
}

fn client(machine: &Machine, key: &str) -> Client {
    let keys = key::open(Path::new(&machine.path(key))).unwrap();
    let servers = [server(machine.address.parse().unwrap())];
    Client::new(os::session(&servers, Some(&keys)).unwrap())
}

fn registered(machine: &Machine, key: &str) -> Vec<String> {
    let machines = Registry::read(&mut client(machine, key)).unwrap().machines;
    machines.into_iter().map(|it| it.name).collect()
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
        let ended = machine.run(INIT, "");
        assert!(!ended.errors.contains("Start the node"), "{ended:?}");
        succeeded(ended);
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
        assert!(machine.run(INIT, "").errors.contains("Found the cluster of "));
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
    let refused = a.run(INIT, "");
    assert_refused(&refused, "Only a witness has the state of a cluster");
    assert_refused(&refused, "`coracle restore`");
    a.start();
    a.node.as_ref().unwrap().expect_error("Only a witness has the state of a cluster");
    thread::sleep(Duration::from_secs(60));
    [&a, &b].into_iter().for_each(assert_blank);
    assert!(!a.node.as_ref().unwrap().errors().contains("--from-config"));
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
fn unlisted_members_are_heard_without_a_key_and_with_slow_timers() {
    for new in ["", "key-file = 'key'\n[node]\nprofile = 'quiet'\n"] {
        // A sender's rhythm must not matter.
        for gap in [0, 2500] {
            let machines = listed(["a", "b", "w"]);
            machines.iter().for_each(|it| edit(it, KEY_LINE, new));
            let [mut a, mut b, mut w] = form(machines);
            let mut c = Machine::new("c");
            configure(&c, &[&a, &b, &w, &c], &a.read("key"));
            edit(&c, KEY_LINE, new);
            c.start();
            c.await_vote();
            [&mut a, &mut b, &mut w].into_iter().for_each(Machine::lose_data);
            b.start();
            w.start();
            thread::sleep(Duration::from_millis(gap));
            assert_refused(&a.run(INIT, ""), &format!("{} sends to this address", c.address));
        }
    }
}

#[test]
fn the_locks_stay_closed_because_the_key_is_not_new() {
    let are_open = |machine: &Machine, key: &str| {
        client(machine, key).read_at(LOCK_MARKER, 0).unwrap().is_some()
    };
    assert!(are_open(&Machine::first("new").0, "cluster.key"));
    let [a, _b, _w] = formed();
    assert!(!are_open(&a, "key"));
}

#[test]
fn the_key_may_come_from_a_flag() {
    let mut machines = listed(["a", "b", "w"]);
    machines.iter().for_each(|it| edit(it, KEY_LINE, ""));
    let key = machines[0].path("key");
    let start = |it: &mut Machine| it.node = Some(it.spawn(&["node", "--key-file", &key]));
    machines[1..].iter_mut().for_each(start);
    let ended = machines[0].run(&[INIT, &["--key-file", key.as_str()]].concat(), "");
    assert!(ended.errors.contains("Created"), "{ended:?}");
    start(&mut machines[0]);
    for machine in &machines {
        assert!(eventually(
            || machine.json(&["status", "--key-file", &key])["condition"] == "ready"
        ));
    }
}

#[test]
fn the_command_can_be_killed_while_it_forms_the_cluster() {
    for millis in (0..10).map(|it| (1 << it) - 1) {
        let [mut a, mut b, mut w] = listed(["a", "b", "w"]);
        b.start();
        w.start();
        let (first, marker) = (a.spawn(INIT), a.path(MARKER));
        let is_forming = || Path::new(&marker).exists();
        for _ in (0..50_000).take_while(|_| !is_forming()) {
            thread::sleep(Duration::from_micros(100));
        }
        thread::sleep(Duration::from_millis(millis));
        drop(first);
        if !is_forming() {
            assert!(millis > 0, "it was never interrupted");
            break;
        }
        a.done(&["init", "--from-config"]);
        assert!(!is_forming());
        a.start();
        [&a, &b, &w].into_iter().for_each(Machine::await_vote);
        assert_eq!(registered(&a, "key"), ["a", "b", "w"], "after {millis} ms");
    }
}

#[test]
fn a_repeat_registers_the_machines_whether_the_node_runs_or_not() {
    for is_running in [false, true] {
        // A cluster of one, which knows no other machine yet.
        let [mut a, b] = ["a", "b"].map(Machine::new);
        succeeded(a.set_up(&["init"], ""));
        edit(&a, "[machines]", &format!("[machines]\nb = {{ id = 2, address = '{}' }}", b.address));
        fs::write(a.path(MARKER), "").unwrap();
        if is_running {
            a.start();
            a.await_vote();
        }
        a.done(INIT);
        assert!(!Path::new(&a.path(MARKER)).exists());
        if !is_running {
            a.start();
            a.await_vote();
        }
        assert_eq!(registered(&a, "cluster.key"), ["a", "b"]);
    }
}

#[test]
fn a_listed_address_that_the_node_would_not_advertise_is_reported() {
    let [a, ..] = listed(["a", "b", "w"]);
    let is_reported = || a.run(&["config", "check"], "").errors.contains("add advertise = ");
    assert!(!is_reported());
    edit(&a, "[machines]", "[node]\nlisten = ':7'\n[machines]");
    assert!(is_reported());
    edit(&a, "[machines]", &format!("advertise = '{}'\n[machines]", a.address));
    assert!(!is_reported());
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
