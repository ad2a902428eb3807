//! Nodes with disks that are killed and started again.

use coracle::RoleName;
use coracle_product::{Entry, Sim, Spec};

use crate::{
    SECOND, all, get, hand_to, role, set, slow_elections, status, two_and_a_witness, until_leader,
    until_logged, until_settled,
};

fn five(sim: &Sim, spec: &Spec) -> (u32, Vec<u32>) {
    sim.cluster(5, spec);
    set(sim, "key", "first");
    until_settled(sim);
    let leader = until_leader(sim);
    (leader, all(sim).into_iter().filter(|id| *id != leader).collect())
}

/// Waits until each running node has asked twice more for votes, in vain.
fn elect_nobody(sim: &Sim) {
    let rounds = |id| status(sim, id).counters.pre_elections;
    for id in all(sim).into_iter().filter(|id| sim.runs(*id)) {
        let before = rounds(id);
        sim.until("it has campaigned twice", || rounds(id) >= before + 2);
        assert_eq!((status(sim, id).leader, sim.leader()), (None, None));
    }
}

#[test]
fn five_nodes_elect_a_leader_when_three_run_and_never_with_fewer() {
    Sim::test(|sim| {
        five(sim, &Spec::default());
        (1..=5).for_each(|id| sim.kill(id));
        sim.start(1);
        elect_nobody(sim);
        assert_eq!(role(sim, 1), RoleName::PreCandidate);
        sim.start(2);
        elect_nobody(sim);

        sim.start(3);
        let leader = until_leader(sim);
        let mut term = status(sim, leader).term;
        for id in [4, 5] {
            sim.start(id);
            until_settled(sim);
            assert_eq!((sim.leader(), status(sim, leader).term), (Some(leader), term));
        }
        assert_eq!(get(sim, 5, "key").unwrap(), "first");

        for value in ["second", "third"] {
            sim.kill(until_leader(sim));
            let (leader, before) = (until_leader(sim), term);
            term = status(sim, leader).term;
            assert!(term > before);
            set(sim, "key", value);
            assert_eq!(get(sim, leader, "key").unwrap(), value);
        }
        sim.kill(until_leader(sim));
        elect_nobody(sim);
        sim.client(&all(sim)).value("key").unwrap_err();

        (1..=5).filter(|id| !sim.runs(*id)).for_each(|id| sim.start(id));
        until_settled(sim);
        (1..=5).for_each(|id| assert_eq!(get(sim, id, "key").unwrap(), "third"));
    });
}

#[test]
fn a_node_that_crashed_catches_up_and_then_counts_towards_a_majority() {
    Sim::test(|sim| {
        let (leader, followers) = five(sim, &Spec::default());
        let away = followers[0];
        sim.crash(away);
        (1..=20).for_each(|number| set(sim, "count", &number.to_string()));
        sim.start(away);
        until_settled(sim);
        assert_eq!(get(sim, away, "count").unwrap(), "20");
        (1..=5).for_each(|id| sim.crash(id));
        [away, leader, followers[1]].into_iter().for_each(|id| sim.start(id));
        until_settled(sim);
        assert_eq!(get(sim, away, "count").unwrap(), "20");
        assert_eq!(get(sim, away, "key").unwrap(), "first");
    });
}

/// Section 5.3, figure 7: a leader returns with entries that no majority has.
#[test]
fn an_uncommitted_suffix_on_two_nodes_is_replaced_by_what_three_have() {
    Sim::test(|sim| {
        // The leader stays for a while after its majority is gone.
        let (leader, followers) = five(sim, &slow_elections());
        let (friend, rest) = (followers[0], &followers[1..]);
        let mut client = sim.client(&[leader]);
        let write = |value| coracle_store::Change::new().set("key", value);
        client.change(&write("first")).unwrap();
        until_settled(sim);
        let before = status(sim, leader).last.index;
        rest.iter().for_each(|id| sim.kill(*id));
        client.session().limit(SECOND);
        assert!(client.change(&write("orphan")).unwrap_err().is_unknown());
        let orphan = status(sim, leader).last;
        for id in [leader, friend] {
            let status = status(sim, id);
            assert_eq!((status.commit, status.durable), (before, before.next()));
            sim.kill(id);
        }

        rest.iter().for_each(|id| sim.start(*id));
        let next = until_leader(sim);
        set(sim, "other", "second");
        for id in [leader, friend] {
            sim.start(id);
            until_settled(sim);
            assert!(status(sim, id).last.term > orphan.term);
            assert!(status(sim, id).counters.truncations > 0);
            assert_eq!(get(sim, id, "key").unwrap(), "first");
            let entry = format!("entry at index {} of term {}", orphan.index, orphan.term);
            until_logged(sim, id, &format!("Node {id} replaces the uncommitted {entry} with th"));
            until_logged(sim, id, &format!(" from the leader, Node {next}"));
        }
    });
}

/// A witness stores no member list, so after a restart it cannot recognize its leader's tag.
#[test]
fn a_quick_restart_of_a_witness_does_not_depose_the_only_server() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &slow_elections());
        hand_to(sim, 1);
        sim.kill(2);
        let term = status(sim, 1).term;
        for _ in 0..5 {
            sim.start(3);
            sim.sleep(7 * SECOND);
            assert_eq!((sim.leader(), status(sim, 1).term), (Some(1), term));
        }
    });
}

/// Its stored log is empty, so it does not know its leader's tag either.
#[test]
fn a_learner_that_restarts_before_its_first_entry_hears_its_leader_within_heartbeats() {
    Sim::test(|sim| {
        let spec = Spec { sync: SECOND / 10, ..slow_elections() };
        sim.cluster(3, &spec);
        let entry = Entry::Joins { via: vec![1], is_voter: false };
        sim.start(sim.install(Spec { entry, ..spec }));
        sim.until("it has entries", || status(sim, 4).last.index.0 > 0);
        sim.crash(4);
        sim.start(4);
        assert_eq!((role(sim, 4), status(sim, 4).last.index.0), (RoleName::Follower, 0));
        sim.sleep(2 * SECOND);
        assert!(status(sim, 4).leader.is_some());
    });
}
