//! Which node stops when two clusters meet, and which must not.

use std::fs;
use std::time::Duration;

use super::managed::{cluster, manage, restore, wipe};
use super::setup::assert_refused;
use super::systemd::Host;
use crate::os::thread::sleep;
use crate::simulated::kit::machine::{Machine, succeeded};
use crate::simulated::kit::{Folder, Process, eventually, free_ports, run};

#[track_caller]
fn assert_stops(host: &Host) {
    assert!(eventually(|| !host.is_running()), "{} still runs", host.name);
    assert!(host.read("data/lineage").contains("superseded"));
}

#[track_caller]
fn assert_go_on(hosts: &[&Host]) {
    sleep(Duration::from_secs(10));
    assert!(hosts.iter().all(|host| host.is_running()));
    assert!(writes(hosts[0]));
}

fn writes(host: &Host) -> bool {
    let own = ["--servers", &host.address, "--key-file", &host.path("key")];
    host.run(&[&["client", "--timeout", "3s", "set", "k", host.name], &own[..]].concat(), "").code
        == Some(0)
}

#[test]
fn the_old_cluster_stops_however_it_is_started_and_stays_stopped() {
    let (hosts, backup) = cluster();
    let invitation = restore(&hosts, &backup);
    let [a, b, w] = &hosts;
    [b, w].into_iter().for_each(Host::restart);
    assert!(!writes(b));
    [b, w].into_iter().for_each(assert_stops);
    assert_go_on(&[a]);

    a.crash();
    for ended in [manage(b), manage(w), b.run(&["init"], ""), b.run(&["join"], "")] {
        assert_refused(&ended, SUPERSEDED);
    }
    succeeded(manage(a));
    succeeded(b.run(&["join"], &invitation));
    succeeded(w.run(&["join", "--witness"], &invitation));
    assert_go_on(&[a, b, w]);
    // The manual's way to undo the restore needs no further command.
    assert!(!b.read("data/.old1/lineage").contains("superseded"));
}

#[test]
fn a_mistaken_recovery_is_taken_back() {
    let ([a, b, w], _) = cluster();
    a.set_firewall(true);
    sleep(Duration::from_secs(3));
    succeeded(a.run(&["recover", "--yes"], ""));
    assert!(writes(&b));
    a.set_firewall(false);
    assert_stops(&b);
    w.restart();
    assert_stops(&w);

    let folder = Folder::new("resume");
    let other_key = folder.write("other.key", &a.done(&["key", "new"]));
    for host in [&b, &w] {
        assert_refused(&host.run(&["resume"], ""), "both would serve");
        for key in [&[][..], &["--key-file", &other_key]] {
            let ended = run(&[&["resume", &host.path("data")], key].concat());
            assert_refused(&ended, "pass the --key-file that the node had");
        }
        succeeded(host.run(&["resume", "--ignore-running"], ""));
    }
    assert_go_on(&[&b, &w, &a]);
    assert!(b.run(&["resume"], "").errors.contains("has not stopped"));
    assert_refused(&b.run(&["resume", &b.path("nowhere")], ""), "nowhere");
    succeeded(a.run(&["join", "--force"], &b.done(&["invite"])));
    assert_eq!(a.done(&["client", "--raw", "get", "k"]), "b");
}

#[test]
fn a_restore_from_elsewhere_into_a_cleared_directory_stops_the_old_cluster() {
    let (hosts, _) = cluster();
    let [a, b, w] = &hosts;
    let (other, _) = Machine::first("a");
    other.done(&["backup", "--timeout", "30s", &other.path("backup")]);
    wipe(a);
    restore(&hosts, &other.path("backup"));
    w.restart();
    assert_refused(&manage(b), SUPERSEDED);
    assert_go_on(&[a]);
}

/// The disk holds a later restore, which names no ancestor of the cluster that went on.
#[test]
fn an_old_disk_stops_nobody() {
    let (hosts, backup) = cluster();
    let [a, b, w] = &hosts;
    let invitation = restore(&hosts, &backup);
    wipe(b);
    restore_on(b, &hosts, &backup);
    b.disable();
    a.restart();
    succeeded(b.run(&["join"], &invitation));
    succeeded(w.run(&["join", "--witness"], &invitation));
    b.disable();
    fs::rename(b.path("data"), b.path("new")).unwrap();
    fs::rename(b.path("new/.old1"), b.path("data")).unwrap();
    b.restart();
    assert_stops(b);
    assert_go_on(&[a, w]);
}

fn restore_on(host: &Host, hosts: &[Host; 3], backup: &str) {
    hosts.iter().for_each(Host::disable);
    succeeded(host.run(&["restore", "--force", backup], ""));
}

#[test]
fn a_drill_on_a_removed_server_stops_no_member_that_has_missed_the_removal() {
    let ([a, b, w], backup) = cluster();
    let c = Host::new(Machine::new("c"), true);
    succeeded(c.run(&["join", "--name", "c", "--address", &c.address], &a.done(&["invite"])));
    b.await_copy_of(&a);
    [&b, &w].into_iter().for_each(Host::restart);
    sleep(Duration::from_secs(2));
    b.disable();
    a.done(&["member", "remove", "c", "--timeout", "30s"]);
    succeeded(c.run(&["restore", "--force", "--ignore-running", &backup], ""));
    [&b, &w].into_iter().for_each(Host::restart);
    assert_go_on(&[&a, &b, &w, &c]);
}

#[test]
fn of_two_restores_behind_a_firewall_the_later_one_goes_on() {
    let (hosts, backup) = cluster();
    let [a, b, _] = &hosts;
    restore(&hosts, &backup);
    a.set_firewall(true);
    succeeded(b.run(&["restore", "--force", &backup], ""));
    assert!(writes(a) && writes(b));
    a.set_firewall(false);
    assert_stops(a);
    assert_go_on(&[b]);
}

#[test]
fn a_restore_that_has_not_served_gives_way() {
    let (hosts, backup) = cluster();
    let [a, b, _] = &hosts;
    restore(&hosts, &backup);
    assert_refused(&b.run(&["restore", "--force", "--ignore-running", &backup], ""), SUPERSEDED);
    assert_go_on(&[a]);
}

#[test]
fn nodes_with_flags_that_have_each_restored_the_backup_leave_one_cluster() {
    let (donor, _) = Machine::first("donor");
    donor.done(&["backup", "--timeout", "30s", &donor.path("backup")]);
    let (folder, at) =
        (Folder::new("flags"), free_ports::<3>().map(|it| format!("127.0.0.1:{it}")));
    let peers = format!("1={},2={},3={}", at[0], at[1], at[2]);
    let own = |place: usize| [(place + 1).to_string(), folder.join(&place.to_string())];
    for [id, data] in (0..3).map(own) {
        run(&["restore", &donor.path("backup"), "--id", &id, "--data-dir", &data]).success();
    }
    let mut nodes = [0, 1, 2].map(|place| {
        let [id, data] = own(place);
        let words = ["node", "--no-console", "--id", &id, "--listen", &at[place], "--peer", &peers];
        Process::start(&[&words[..], &["--data-dir", &data]].concat())
    });
    let wins = |at: &&String| {
        run(&["client", "--servers", at, "set", "--if-absent", "owner", at]).code == Some(0)
    };
    assert_eq!(at.iter().filter(wins).count(), 1);
    let mut stopped: Vec<_> =
        nodes.iter_mut().filter_map(|it| (!it.is_running()).then_some(it)).collect();
    assert_eq!(stopped.len(), 2);
    assert!(
        stopped
            .iter_mut()
            .all(|it| it.status().code() == Some(1) && it.errors().contains(SUPERSEDED))
    );
}

const SUPERSEDED: &str = "which supersedes this machine's data";
