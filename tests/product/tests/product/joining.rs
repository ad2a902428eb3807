//! Nodes that join a running cluster.

use std::cell::RefCell;
use std::rc::Rc;

use coracle::{Change, NodeId, RoleName};
use coracle_product::{Entry, Sim, Spec};

use crate::{SECOND, get, join, role, set, trio, until_leader, until_logged, until_voters};

const PROMOTED: &str = "has caught up and is promoted: it is a voter";

#[test]
fn a_node_joins_gets_the_log_and_a_vote_and_asks_nobody_when_it_comes_back() {
    Sim::test(|sim| {
        trio(sim);
        join(sim, 2, true);
        until_logged(sim, 4, "Node 4 has caught up: it has everything up to index ");
        until_logged(sim, 4, PROMOTED);
        until_voters(sim, &[1, 2, 3, 4]);
        let before = sim.log(4).len();
        sim.start(4);
        assert_ne!(role(sim, 4), RoleName::Blank);
        // Three of four voters are needed, and it is one of them.
        sim.kill(if until_leader(sim) == 1 { 2 } else { 1 });
        set(sim, "key", "second");
        assert_eq!(get(sim, 4, "key").unwrap(), "second");
        let asks = "to join their cluster";
        assert!(sim.log(4)[..before].contains(asks) && !sim.log(4)[before..].contains(asks));
    });
}

#[test]
fn a_node_that_joined_and_lost_its_directory_joins_again_with_the_same_options() {
    Sim::test(|sim| {
        trio(sim);
        join(sim, 2, true);
        for _ in 0..2 {
            until_voters(sim, &[1, 2, 3, 4]);
            assert_eq!(get(sim, 4, "key").unwrap(), "first");
            sim.kill(4);
            sim.wipe(4);
            sim.start(4);
        }
    });
}

#[test]
fn nodes_that_ask_at_the_same_time_all_join() {
    Sim::test(|sim| {
        trio(sim);
        [(); 3]
            .map(|()| join(sim, 2, true))
            .into_iter()
            .for_each(|id| until_logged(sim, id, PROMOTED));
        until_voters(sim, &[1, 2, 3, 4, 5, 6]);
    });
}

#[test]
fn a_node_that_starts_before_there_is_a_majority_joins_when_there_is_one() {
    Sim::test(|sim| {
        trio(sim);
        sim.kill(2);
        sim.kill(3);
        join(sim, 1, true);
        until_logged(
            sim,
            4,
            "this node has not joined yet: no answer within 5 s: nodes can be reached, but",
        );
        sim.start(2);
        until_logged(sim, 4, PROMOTED);
    });
}

#[test]
fn a_node_without_a_disk_is_warned_when_it_joins_nodes_with_disks() {
    Sim::test(|sim| {
        trio(sim);
        let entry = Entry::Joins { via: vec![1], is_voter: true };
        sim.start(sim.install(Spec { entry, has_disk: false, ..Spec::default() }));
        until_logged(sim, 4, "node 4 gets a vote but stores nothing, unlike the other nodes");
    });
}

#[test]
fn a_running_watch_follows_when_all_its_servers_are_replaced() {
    Sim::test(|sim| {
        trio(sim);
        let mut client = sim.client(&[1, 2, 3]);
        client.need_versions().unwrap();
        let mut watch = client.watch("key", false, None).unwrap();
        let events = Rc::new(RefCell::new(Vec::new()));
        let seen = Rc::clone(&events);
        sim.spawn(move || {
            loop {
                let event = watch.next_within(60 * SECOND).unwrap();
                seen.borrow_mut().extend(event);
            }
        });
        for old in 1..=3 {
            let new = join(sim, 3, true);
            until_logged(sim, new, PROMOTED);
            sim.client(&[new]).session().change_members(Change::Remove(NodeId(old))).unwrap();
            sim.kill(old);
            // A client refreshes its list at most once a second.
            sim.sleep(SECOND);
            set(sim, "key", &old.to_string());
            sim.until("the watch has the change", || events.borrow().len() == old as usize);
        }
    });
}

#[test]
fn a_blank_node_is_not_believed_where_others_know_the_members() {
    Sim::test(|sim| {
        trio(sim);
        let (blank, dead) = (sim.install(Spec::default()), sim.install(Spec::default()));
        sim.start(blank);
        sim.crash(dead);
        let list = |ids: &[u32]| sim.client(ids).session().listing(SECOND).unwrap().to_string();
        let began = sim.now();
        assert_eq!(list(&[blank, dead, 1, 2, 3]), list(&[1, 2, 3]));
        assert!(sim.now() - began < SECOND, "the dead one is not waited for");
    });
}
