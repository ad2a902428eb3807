//! Disks that fill up, and later have space again.

use std::time::Duration;

use coracle::{Condition, NodeId, Ticks};
use coracle_product::{Sim, Spec};
use coracle_server::Cause;
use coracle_server::internal::CauseInternals;
use coracle_store::{Change, Client};

use crate::{
    FOREVER, get, join, others, set, slow_elections, status, trio, until_leader, until_logged,
    warns,
};

fn value() -> String {
    "v".repeat(900)
}

/// Sets new keys until one fails. Returns how many were set, and the error.
fn fill(client: &mut Client) -> (usize, String) {
    client.session().limit(Duration::from_secs(2));
    let mut set = |number| client.change(&Change::new().set(format!("key{number}"), value()));
    (0..1000)
        .find_map(|number| Some((number, set(number).err()?.to_string())))
        .expect("a full disk")
}

#[test]
fn a_node_without_room_for_the_leaders_snapshot_says_so_and_gets_it_when_there_is_room() {
    Sim::test(|sim| {
        trio(sim);
        sim.kill(3);
        (0..200).for_each(|number| set(sim, &format!("key{number}"), &value()));
        sim.limit_disk(3, Some(50_000));
        sim.start(3);
        until_logged(sim, 3, "Node 3 cannot catch up: it has no room for the leader's snapshot");
        assert_eq!(get(sim, 1, "key199"), Some(value()));
        sim.sleep(Duration::from_secs(60));
        assert!(!sim.log(until_leader(sim)).contains("MTU"), "the network is not at fault");
        sim.limit_disk(3, None);
        let commit = sim.status(until_leader(sim)).unwrap().commit;
        sim.until("node 3 has caught up", || {
            sim.status(3).is_some_and(|it| it.condition == Condition::Ready && it.applied >= commit)
        });
    });
}

#[test]
fn a_disk_without_room_for_the_next_snapshot_is_named_until_there_is_room() {
    Sim::test(|sim| {
        sim.cluster(1, &Spec::default());
        sim.limit_disk(1, Some(300_000));
        let (count, error) = fill(&mut sim.client(&[1]));
        assert!(count > 50 && error.contains("out of room"), "{count}: {error}");
        until_logged(sim, 1, "Node 1 has no room on its disk for the next snapshot");
        assert!(warns(sim, 1, "disk_full"));
        sim.limit_disk(1, None);
        until_logged(sim, 1, "Node 1 has saved a snapshot again: its disk has room");
        set(sim, "room", "again");
        assert!(!warns(sim, 1, "disk_full"));
    });
}

#[test]
fn a_leader_without_room_hands_over_to_a_member_that_has_room() {
    Sim::test(|sim| {
        trio(sim);
        let leader = until_leader(sim);
        sim.limit_disk(leader, Some(300_000));
        (0..400).for_each(|number| set(sim, &format!("key{number}"), &value()));
        assert_ne!(until_leader(sim), leader);
        until_logged(
            sim,
            leader,
            &format!("Node {} hands leadership over to node", NodeId(leader)),
        );
    });
}

#[test]
fn a_membership_change_does_not_keep_a_leader_without_room_from_handing_over() {
    Sim::test(|sim| {
        sim.cluster(4, &Spec::default());
        let leader = until_leader(sim);
        let followers: Vec<u32> = (1..=4).filter(|id| *id != leader).collect();
        (1..=4).for_each(|id| sim.limit_disk(id, Some(300_000)));
        let mut client = sim.client(&[leader]);
        fill(&mut client);
        let demote = coracle::Change::Demote(NodeId(followers[0]));
        client.session().change_members(demote).unwrap();
        assert_eq!(until_leader(sim), leader);
        followers.iter().for_each(|id| sim.limit_disk(*id, None));
        sim.until("another node leads", || sim.leader().is_some_and(|id| id != leader));
        set(sim, "room", "again");
    });
}

#[test]
fn where_no_member_has_room_the_leader_stays_reads_go_on_and_nothing_is_lost() {
    Sim::test(|sim| {
        trio(sim);
        // If the followers filled up first, the last command would be accepted, with an unknown outcome.
        let first = until_leader(sim);
        (1..=3)
            .for_each(|id| sim.limit_disk(id, Some(if id == first { 297_000 } else { 300_000 })));
        let mut client = sim.client(&[1, 2, 3]);
        let (count, error) = fill(&mut client);
        assert!(error.contains("out of room"), "{error}");
        let term = || sim.status(until_leader(sim)).unwrap().term;
        let before = term();
        let leader = until_leader(sim);
        for _ in 0..5 {
            let busy = status(sim, leader).counters.busy;
            let error = client.change(&Change::new().set("more", value())).unwrap_err().to_string();
            assert!(error.contains("out of room"), "{error}");
            assert!(error.contains(&format!("the disk of node {leader} is full")), "{error}");
            assert!(status(sim, leader).counters.busy > busy);
        }
        assert!(warns(sim, leader, "disk_full"));
        assert_eq!(term(), before);
        let check = |id| {
            (0..count).for_each(|number| {
                assert_eq!(get(sim, id, &format!("key{number}")), Some(value()));
            });
        };
        check(until_leader(sim));
        (1..=3).for_each(|id| sim.reboot(id, Duration::from_secs(1)));
        sim.heal();
        until_leader(sim);
        set(sim, "room", "again");
        (1..=3).for_each(check);
    });
}

#[test]
fn a_new_leader_whose_followers_are_full_hands_over_so_that_reads_go_on() {
    check_reads_with_full_followers(|_, _| {});
}

#[test]
fn a_new_leader_whose_followers_are_full_hands_over_during_a_membership_change() {
    check_reads_with_full_followers(|sim, leader| {
        let joiner = join(sim, leader, false);
        sim.until("the change has begun", || sim.members_at(leader).len() == 4);
        sim.kill(joiner);
    });
}

/// Fills the followers' disks, calls `meanwhile` with the leader's id, and restarts the leader.
fn check_reads_with_full_followers(meanwhile: fn(&Sim, u32)) {
    Sim::test(move |sim| {
        trio(sim);
        let leader = until_leader(sim);
        others(leader).into_iter().for_each(|id| sim.limit_disk(id, Some(0)));
        let (_, error) = fill(&mut sim.client(&[1, 2, 3]));
        let is_named = |id| error.contains(&format!("the disk of node {id} is full"));
        assert!(others(leader).into_iter().any(is_named), "{error}");
        meanwhile(sim, leader);
        // It is elected again, with entries that the others cannot store.
        // They resume one after the other, or they might elect each other.
        for (id, span) in others(leader).into_iter().zip([400, 500]) {
            sim.pause(id, Duration::from_millis(span));
        }
        sim.start(leader);
        assert_eq!(until_leader(sim), leader);
        assert_eq!(sim.client(&[1, 2, 3]).value("key").unwrap().unwrap(), b"first");
        until_logged(sim, leader, "the others have no room for its entries");
    });
}

#[test]
fn a_disk_that_was_full_does_not_hide_one_that_hangs() {
    Sim::test(|sim| {
        trio(sim);
        let [mut full, mut hung] = others(until_leader(sim)).map(|id| status(sim, id));
        full.is_full = true;
        hung.unwritten_for = Ticks(5_000_000);
        let disk = |node, is_full| Some(Cause::Disk { node, is_full });
        assert_eq!(Cause::of(&[], &[full, hung]), disk(hung.member.id, false));
        assert_eq!(Cause::of(&[], &[hung, full, full]), disk(full.member.id, true));
    });
}

#[test]
fn a_full_disk_that_hangs_is_named_as_both_and_serves_soon_after_it_is_repaired() {
    Sim::test(|sim| {
        sim.cluster(1, &slow_elections());
        set(sim, "key", "first");
        sim.limit_disk(1, Some(0));
        let (_, error) = fill(&mut sim.client(&[1]));
        assert!(error.contains("(the disk of node 1 is full)"), "{error}");
        sim.hang_disk(1, FOREVER);
        let write = Change::new().set("key", value());
        let error = sim.client(&[1]).change(&write).unwrap_err().to_string();
        let both = "(the disk of node 1 is slow or hangs, and the disk of node 1 is full)";
        assert!(error.contains(both), "{error}");
        sim.heal();
        let mut client = sim.client(&[1]);
        client.session().limit(Duration::from_secs(2));
        client.change(&write).unwrap();
    });
}
