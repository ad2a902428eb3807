//! A store many times the size of the log: snapshots in proportion to it, and a long log on disk.

use coracle::Condition;
use coracle_product::{Sim, Spec};
use coracle_store::Change;

use crate::{SECOND, all, get, status, until_leader, until_logged, until_settled};

#[test]
fn rewriting_a_large_store_takes_few_snapshots() {
    Sim::test(|sim| {
        large_trio(sim);
        let before = saved(sim, &[1, 2, 3]);
        (1..=2).for_each(|round| rewrite(sim, round));
        // One for every two thirds of the state. The log fills about fifty times meanwhile.
        for (before, after) in before.into_iter().zip(saved(sim, &[1, 2, 3])) {
            assert!((2..=4).contains(&(after - before)), "{before} snapshots, then {after}");
        }
    });
}

#[test]
fn a_follower_that_is_down_costs_no_snapshots_and_catches_up_later() {
    Sim::test(|sim| {
        large_trio(sim);
        let leader = until_leader(sim);
        let follower = leader % 3 + 1;
        sim.crash(follower);
        sim.sleep(SECOND);
        let before = saved(sim, &[leader])[0];
        (1..=2).for_each(|round| rewrite(sim, round));
        let taken = saved(sim, &[leader])[0] - before;
        assert!((2..=4).contains(&taken), "{taken} snapshots");

        sim.start(follower);
        sim.until("it has the state", || {
            let now = status(sim, follower);
            let has_state = now.counters.snapshots_installed > 0;
            assert!(has_state || now.leader.is_none() || now.condition == Condition::CatchingUp);
            has_state
        });
        until_settled(sim);
        let counters = status(sim, follower).counters;
        assert_eq!((counters.snapshots_installed, counters.snapshots_saved), (1, 0));
        check(sim, follower, KEYS, 2);
    });
}

#[test]
fn a_leader_keeps_office_while_a_slow_snapshot_holds_up_its_log() {
    Sim::test(|sim| {
        large_trio(sim);
        for id in all(sim) {
            sim.stop(id);
            sim.configure(id, |spec| spec.encoding = SECOND * 19 / 10);
            sim.start(id);
        }
        until_settled(sim);
        let leader = until_leader(sim);
        let (term, follower) = (status(sim, leader).term, leader % 3 + 1);
        sim.crash(follower);
        sim.sleep(SECOND);
        write(sim, 200, 1);
        sim.sleep(3 * SECOND);
        write(sim, 150, 1);
        // The leader keeps the entries that this follower will need after a new snapshot.
        sim.start(follower);
        sim.sleep(SECOND / 5);
        write(sim, 200, 2);
        until_settled(sim);
        assert_eq!(status(sim, leader).term, term);
    });
}

#[test]
fn every_acknowledged_write_survives_a_power_failure_at_any_length_of_the_log() {
    Sim::test(|sim| {
        large_trio(sim);
        let mut replayed = 0;
        for (round, keys) in (1..).zip([7, 60, 250, 333, 420, KEYS]) {
            write(sim, keys, round);
            all(sim).into_iter().for_each(|id| sim.crash(id));
            all(sim).into_iter().for_each(|id| sim.start(id));
            // A replay empties the log, before the node has heard any other.
            replayed += u32::from(status(sim, 1).counters.compactions > 0);
            until_settled(sim);
            all(sim).into_iter().for_each(|id| check(sim, id, keys, round));
        }
        assert!(replayed >= 4, "only {replayed} restarts replayed a long log");
    });
}

#[test]
fn one_survivor_recovers_its_long_log() {
    Sim::test(|sim| {
        large_trio(sim);
        write(sim, 250, 1);
        until_settled(sim);
        all(sim).into_iter().for_each(|id| sim.crash(id));
        sim.recover(1).unwrap();
        sim.start(1);
        check(sim, 1, 250, 1);
    });
}

#[test]
fn a_server_that_has_not_shown_its_version_keeps_the_log_short() {
    Sim::test(|sim| {
        sim.cluster(3, &spec());
        until_settled(sim);
        sim.crash(3);
        rewrite(sim, 0);
        let before = saved(sim, &[1])[0];
        rewrite(sim, 1);
        assert!(saved(sim, &[1])[0] - before > 10);
        assert!(!sim.log(1).contains(ALLOWED));
        sim.start(3);
        until_logged(sim, 1, ALLOWED);
    });
}

#[test]
fn a_long_log_leaves_room_for_the_next_snapshot() {
    Sim::test(|sim| {
        large_trio(sim);
        // Enough for another snapshot, but not for a long log beside it.
        all(sim).into_iter().for_each(|id| sim.limit_disk(id, Some(KEYS * VALUE_BYTES * 3 / 2)));
        (1..=3).for_each(|round| rewrite(sim, round));
        all(sim).into_iter().for_each(|id| check(sim, id, KEYS, 3));
    });
}

fn spec() -> Spec {
    Spec { log: (64 << 10, 256), ..Spec::default() }
}

/// Three servers whose store is ten times their log.
fn large_trio(sim: &Sim) {
    sim.cluster(3, &spec());
    (0..2).for_each(|_| rewrite(sim, 0));
    assert!(all(sim).into_iter().all(|id| sim.log(id).contains(ALLOWED)));
}

fn rewrite(sim: &Sim, round: u8) {
    write(sim, KEYS, round);
}

fn write(sim: &Sim, keys: usize, round: u8) {
    let mut client = sim.client(&all(sim));
    for key in 0..keys {
        client.change(&Change::new().set(key.to_string(), value(round))).unwrap();
    }
}

#[track_caller]
fn check(sim: &Sim, id: u32, keys: usize, round: u8) {
    for key in (0..keys).rev().step_by(5) {
        assert_eq!(get(sim, id, &key.to_string()), Some(value(round)), "key {key} on node {id}");
    }
}

fn value(round: u8) -> String {
    round.to_string().repeat(VALUE_BYTES)
}

fn saved(sim: &Sim, ids: &[u32]) -> Vec<u32> {
    ids.iter().map(|id| status(sim, *id).counters.snapshots_saved).collect()
}

const KEYS: usize = 700;
const VALUE_BYTES: usize = 900;
const ALLOWED: &str = "takes snapshots in proportion to its state";
