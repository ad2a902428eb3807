//! Members that lose their directories, or get earlier copies, in a cluster that has grown.

use coracle::{Condition, RoleName};
use coracle_product::{Entry, Sim, Spec};
use coracle_server::address::encode;
use coracle_store::Change;

use crate::{
    FOREVER, all, get, hand_to, join, role, set, status, until_leader, until_logged, until_settled,
    until_voters, warns,
};

/// A cluster that the first nodes have founded, and the others have joined.
fn grow(sim: &Sim, founders: u32, count: u32) {
    sim.cluster(founders, &Spec::default());
    for _ in founders..count {
        join(sim, 1, true);
        until_voters(sim, &all(sim));
    }
    set(sim, "key", "first");
    until_settled(sim);
}

fn lose_directory(sim: &Sim, id: u32) {
    sim.kill(id);
    sim.wipe(id);
}

#[test]
fn founders_without_their_directories_join_their_cluster_again() {
    for (founders, count) in [(1, 3), (2, 5)] {
        Sim::test(move |sim| {
            grow(sim, founders, count);
            let epoch = status(sim, 1).epoch;
            (1..=founders).for_each(|id| lose_directory(sim, id));
            until_leader(sim);
            (1..=founders).for_each(|id| sim.start(id));
            until_voters(sim, &all(sim));
            for id in 1..=founders {
                sim.until("it is ready", || status(sim, id).condition == Condition::Ready);
                assert_eq!(status(sim, id).epoch, epoch);
                until_logged(sim, id, "joins that cluster again, and starts no new one");
            }
            sim.kill(founders + 1);
            set(sim, "other", "second");
            assert_eq!(get(sim, 1, "key").unwrap(), "first");
        });
    }
}

#[test]
fn a_founder_starts_no_cluster_beside_one_that_lacks_a_majority() {
    Sim::test(|sim| {
        grow(sim, 1, 2);
        lose_directory(sim, 1);
        sim.until("node 2 has no leader", || status(sim, 2).leader.is_none());
        sim.start(1);
        until_logged(sim, 1, "an existing cluster has it as a member, so it starts no new one");
        assert_eq!(role(sim, 1), RoleName::Blank);
    });
}

#[test]
fn two_clusters_at_one_address_both_raise_an_alarm_and_continue() {
    Sim::test(|sim| {
        grow(sim, 1, 3);
        lose_directory(sim, 1);
        // The founder hears nobody while it listens.
        (2..=3).for_each(|id| sim.pause(id, FOREVER));
        sim.start(1);
        sim.until("node 1 leads", || role(sim, 1) == RoleName::Leader);
        sim.heal();
        sim.until("node 1 has an alarm", || warns(sim, 1, "other_cluster"));
        until_logged(sim, 1, "belongs to another cluster");
        let is_alarmed = |id| {
            sim.log(id).contains("node 1 belongs to another cluster")
                && warns(sim, id, "other_cluster")
        };
        sim.until("the others have an alarm", || (2..=3).any(is_alarmed));
        sim.client(&[2, 3]).change(&Change::new().set("key", "second")).unwrap();
    });
}

#[test]
fn a_member_that_is_restored_from_an_earlier_copy_is_replaced_and_says_so() {
    for founders in [3, 1] {
        Sim::test(move |sim| {
            grow(sim, founders, 3);
            hand_to(sim, 1);
            sim.kill(3);
            let image = sim.image(3);
            sim.start(3);
            set(sim, "key", "second");
            until_settled(sim);
            let before = status(sim, 3).member;
            sim.kill(3);
            sim.restore(3, image);
            sim.start(3);

            until_logged(sim, 3, "Node 3 went back in time");
            until_voters(sim, &[1, 2, 3]);
            assert_ne!(status(sim, 3).member, before);
            sim.kill(2);
            set(sim, "other", "third");
            assert_eq!(get(sim, 3, "key").unwrap(), "second");
        });
    }
}

#[test]
fn a_founder_without_its_directory_finds_a_leader_that_has_moved() {
    Sim::test(|sim| {
        grow(sim, 3, 3);
        sim.stop(1);
        sim.relocate(1);
        sim.start(1);
        sim.until("it is listed there", || sim.members_at(2)[0].address == encode(sim.address(1)));
        hand_to(sim, 1);
        lose_directory(sim, 2);
        sim.start(2);
        until_voters(sim, &[1, 2, 3]);
        assert_eq!(get(sim, 2, "key").unwrap(), "first");
    });
}

#[test]
fn a_wiped_founder_returns_under_a_founder_whose_options_have_changed() {
    Sim::test(|sim| {
        grow(sim, 3, 3);
        sim.configure(1, |spec| spec.entry = Entry::Joins { via: vec![2, 3], is_voter: true });
        sim.start(1);
        hand_to(sim, 1);
        sim.kill(2);
        sim.wipe(2);
        sim.start(2);
        until_voters(sim, &[1, 2, 3]);
    });
}
