//! Members that lose their directories, or get earlier copies, in a cluster that has grown.

use std::time::Duration;

use coracle::{Condition, Key, RoleName, Ticks, Timing};
use coracle_product::{Entry, Exit, Naming, Sim, Spec};
use coracle_server::Keyring;
use coracle_server::internal::address::encode;
use coracle_store::Change;

use crate::{
    FOREVER, SECOND, all, get, hand_to, join, role, set, status, until_leader, until_logged,
    until_settled, until_voters, warns,
};

/// A cluster that the first nodes have founded, and the others have joined.
fn grow(sim: &Sim, founders: u32, count: u32) {
    grow_with(sim, founders, count, &Spec::default());
}

fn grow_with(sim: &Sim, founders: u32, count: u32, spec: &Spec) {
    sim.cluster(founders, spec);
    for _ in founders..count {
        let entry = Entry::Joins { via: vec![1], is_voter: true };
        sim.start(sim.install(Spec { entry, ..spec.clone() }));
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
fn a_founder_without_its_directory_rejoins_servers_that_never_lead() {
    Sim::test(|sim| {
        grow(sim, 1, 3);
        for id in [2, 3] {
            sim.configure(id, |spec| spec.never_leads = true);
            sim.start(id);
            until_settled(sim);
        }
        lose_directory(sim, 1);
        sim.start(1);
        sim.until("it is ready", || status(sim, 1).condition == Condition::Ready);
        assert_eq!(status(sim, 1).epoch, status(sim, 3).epoch);
    });
}

/// The leader tries the silent founder's old address too, and the node there must not keep its session.
#[test]
fn a_founder_without_its_directory_is_heard_although_its_id_and_key_are_at_its_old_address() {
    for delay in (0..20).map(|step| step * SECOND / 4) {
        Sim::test(move |sim| {
            let keys = Some(Keyring::new(&[Key::Member([7; 32])]));
            let spec = Spec { keys, ..Spec::default() };
            sim.cluster(1, &spec);
            for _ in 2..=3 {
                let entry = Entry::Joins { via: vec![1], is_voter: true };
                sim.start(sim.install(Spec { entry, ..spec.clone() }));
                until_voters(sim, &all(sim));
            }
            let foreign = sim.install(Spec { entry: Entry::Foreign { id: 1 }, ..spec });
            sim.start(foreign);
            sim.sleep(5 * SECOND);
            [1, foreign].into_iter().for_each(|id| sim.kill(id));
            sim.reassign_address(1, foreign);
            until_leader(sim);
            sim.start(1);
            sim.sleep(10 * SECOND);
            sim.start(foreign);

            lose_directory(sim, 1);
            sim.sleep(delay);
            sim.start(1);
            sim.until("it is ready", || status(sim, 1).condition == Condition::Ready);
            assert_eq!(status(sim, 1).epoch, status(sim, 2).epoch, "after {delay:?}");
        });
    }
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

/// A candidate requests no votes until its own is stored.
#[test]
fn a_founder_hears_a_candidate_that_waits_for_its_disk() {
    Sim::test(|sim| {
        grow(sim, 1, 3);
        lose_directory(sim, 1);
        (2..=3).for_each(|id| sim.hang_disk(id, 3 * SECOND));
        let is_candidate = |id| role(sim, id) == RoleName::Candidate;
        sim.until("a node campaigns", || is_candidate(2) || is_candidate(3));
        // The other is as silent as a witness.
        sim.pause(if is_candidate(2) { 3 } else { 2 }, 2 * SECOND);
        sim.start(1);
        sim.sleep(SECOND);
        assert_eq!(role(sim, 1), RoleName::Blank);
        until_voters(sim, &[1, 2, 3]);
    });
}

#[test]
fn a_founder_hears_its_cluster_despite_slow_starts_and_slow_elections() {
    let (election_min, election_max) = (Ticks(3_000_000), Ticks(4_000_000));
    let timing = Timing { election_min, election_max, ..Spec::default().timing };
    let specs = [
        Spec { sync: Duration::from_millis(300), timing, ..Spec::default() },
        Spec { start_delay: 3 * SECOND, ..Spec::default() },
        Spec { timing, ..Spec::default() },
    ];
    for (spec, has_disk) in specs.iter().flat_map(|it| [(it.clone(), true), (it.clone(), false)]) {
        Sim::test(move |sim| {
            grow_with(sim, 1, 3, &spec);
            hand_to(sim, 1);
            let epoch = status(sim, 1).epoch;
            lose_directory(sim, 1);
            sim.configure(1, |spec| spec.has_disk = has_disk);
            sim.start(1);
            if has_disk {
                until_voters(sim, &[1, 2, 3]);
                assert_eq!(status(sim, 1).epoch, epoch);
            } else {
                until_logged(sim, 1, "it had a data directory until now");
                sim.sleep(10 * SECOND);
                assert_eq!(role(sim, 1), RoleName::Blank);
            }
        });
    }
}

/// Node 1 loses its directory, and forms a second cluster while the others are paused.
fn form_second_cluster(sim: &Sim, is_first_start: bool) {
    grow(sim, 1, 3);
    lose_directory(sim, 1);
    (2..=3).for_each(|id| sim.pause(id, FOREVER));
    start_alone(sim, is_first_start);
    sim.client(&[1]).change(&Change::new().set("key", "stray")).unwrap();
}

fn start_alone(sim: &Sim, is_first_start: bool) {
    sim.configure(1, |spec| spec.entry = Entry::Forms { peers: vec![], is_first_start });
    sim.start(1);
}

#[test]
fn a_second_cluster_stops_and_keeps_its_data_until_the_operator_overrides_that() {
    Sim::test(|sim| {
        form_second_cluster(sim, false);
        // The guess outlasts a restart.
        sim.start(1);
        sim.heal();
        let has_stopped = || {
            let advice = ["second cluster", "--join", "--first-start"];
            matches!(sim.exit(1), Some(Exit::Failed(why)) if advice.iter().all(|it| why.contains(it)))
        };
        sim.until("node 1 stops", has_stopped);
        sim.start(1);
        assert!(has_stopped());
        for is_first_start in [true, false] {
            start_alone(sim, is_first_start);
            sim.sleep(10 * SECOND);
            assert_eq!(get(sim, 1, "key").unwrap(), "stray");
        }
    });
}

#[test]
fn only_a_working_majority_stops_a_lone_founder() {
    Sim::test(|sim| {
        form_second_cluster(sim, false);
        sim.kill(3);
        sim.heal();
        sim.until("node 1 has an alarm", || warns(sim, 1, "other_cluster"));
        sim.sleep(20 * SECOND);
        assert!(sim.runs(1));
    });
}

#[test]
fn a_founder_that_was_recovered_or_has_had_a_member_is_never_stopped() {
    for is_recovered in [true, false] {
        Sim::test(move |sim| {
            form_second_cluster(sim, false);
            if is_recovered {
                sim.kill(1);
                sim.recover(1).unwrap();
            } else {
                let learner = join(sim, 1, false);
                sim.until("it is added", || sim.members_at(1).len() == 2);
                let member = status(sim, learner).member.id;
                sim.sleep(SECOND);
                sim.client(&[1]).session().change_members(coracle::Change::Remove(member)).unwrap();
                sim.kill(1);
            }
            sim.start(1);
            sim.heal();
            sim.until("node 1 has an alarm", || warns(sim, 1, "other_cluster"));
            sim.sleep(20 * SECOND);
            assert_eq!(get(sim, 1, "key").unwrap(), "stray");
        });
    }
}

#[test]
fn two_clusters_at_one_address_both_raise_an_alarm_and_continue() {
    Sim::test(|sim| {
        form_second_cluster(sim, true);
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

/// A founder that listens on all interfaces is listed without an address at first.
#[test]
fn a_founder_that_loses_its_directory_at_once_is_found_by_a_leader_that_has_never_heard_it() {
    Sim::test(|sim| {
        sim.cluster(1, &Spec { naming: Naming::Wildcard, ..Spec::default() });
        let join_through = |via| {
            let entry = Entry::Joins { via: vec![via], is_voter: true };
            sim.start(sim.install(Spec { entry, ..Spec::default() }));
            until_voters(sim, &all(sim));
        };
        join_through(1);
        hand_to(sim, 2);
        join_through(2);
        hand_to(sim, 3);
        let epoch = status(sim, 3).epoch;
        lose_directory(sim, 1);
        sim.start(1);
        sim.until("it is ready", || status(sim, 1).condition == Condition::Ready);
        assert_eq!(status(sim, 1).epoch, epoch);
    });
}
