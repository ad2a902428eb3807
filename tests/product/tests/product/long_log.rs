//! A store many times the size of the log: snapshots in proportion to it, and a long log on disk.

use std::time::Duration;

use coracle::{Condition, Counters};
use coracle_devices::chance::Chance;
use coracle_devices::network::{LinkConditions, Partition};
use coracle_product::{Entry, FAIR, Sim, Spec};
use coracle_store::Change;

use crate::{SECOND, all, get, hand_to, others, status, until_leader, until_settled};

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
fn a_follower_that_has_missed_half_of_the_store_needs_no_snapshot_from_either_leader() {
    for is_handed_over in [false, true] {
        Sim::test(move |sim| {
            large_trio(sim);
            let leader = until_leader(sim);
            let [absent, other] = others(leader);
            for round in 1..=3 {
                sim.crash(absent);
                write(sim, KEYS / 2, round);
                hand_to(sim, if is_handed_over { other } else { leader });
                sim.start(absent);
                until_settled(sim);
                assert_eq!(counters(sim, absent).snapshots_installed, 0);
                check(sim, absent, KEYS / 2, round);
                hand_to(sim, leader);
            }
        });
    }
}

#[test]
fn a_restart_keeps_the_entries_that_a_follower_has_missed() {
    Sim::test(|sim| {
        large_trio(sim);
        hand_to(sim, 1);
        write(sim, 200, 1);
        sim.crash(3);
        write(sim, 5, 2);
        let last = status(sim, 1).last.index;
        [1, 2].into_iter().for_each(|id| sim.crash(id));
        all(sim).into_iter().for_each(|id| sim.start(id));
        assert!(status(sim, 1).base.index.plus(5) <= last, "they can be lent");
        until_settled(sim);
        assert_eq!(counters(sim, 3).snapshots_installed, 0);
    });
}

#[test]
fn a_follower_with_a_full_or_hung_disk_costs_the_clients_nothing() {
    let troubles: [fn(&Sim); 2] =
        [|sim| sim.limit_disk(3, Some(0)), |sim| sim.hang_disk(3, 1000 * SECOND)];
    for trouble in troubles {
        Sim::test(move |sim| {
            large_trio(sim);
            hand_to(sim, 1);
            let before = counters(sim, 1);
            trouble(sim);
            (1..=4).for_each(|round| rewrite(sim, round));
            let after = counters(sim, 1);
            assert_eq!((after.busy, after.log_full), (before.busy, before.log_full));
            assert!(after.snapshots_saved - before.snapshots_saved <= 7);
            assert_eq!(sim.leader(), Some(1));
        });
    }
}

#[test]
fn a_follower_catches_up_under_steady_writes_with_one_snapshot_that_delays_no_command() {
    Sim::test(|sim| {
        large_trio(sim);
        hand_to(sim, 1);
        sim.crash(3);
        (1..=3).for_each(|round| rewrite(sim, round));
        // Its install outlasts the entries in the leader's memory.
        sim.configure(3, |spec| spec.sync = 3 * spec.sync);
        let before = counters(sim, 1);
        sim.start(3);
        (4..=5).for_each(|round| rewrite(sim, round));
        assert!(status(sim, 3).applied >= status(sim, 1).base.index, "it has caught up");
        assert_eq!(counters(sim, 3).snapshots_installed, 1);
        let after = counters(sim, 1);
        assert_eq!((after.busy, after.log_full), (before.busy, before.log_full));
    });
}

/// Leaders are cut off with uncommitted entries, which they overwrite later, and then serve others.
#[test]
fn followers_that_are_served_from_disks_with_overwritten_entries_get_the_same_state() {
    Sim::test(|sim| {
        large_trio(sim);
        let mut chance = Chance::new(Sim::seed_of_test(), 0);
        for round in 1..=6 {
            let first = until_leader(sim);
            sim.partition(Partition::Split(1 << (first - 1)));
            let mut client = sim.client(&[first]);
            client.session().limit(Duration::from_millis(100));
            client.change(&Change::new().set("0", "lost")).unwrap_err();
            sim.until("another leads", || sim.leader().is_some_and(|it| it != first));
            let absent = others(first).into_iter().find(|it| Some(*it) != sim.leader()).unwrap();
            sim.heal();
            until_settled(sim);
            assert!(counters(sim, first).truncations > 0);
            sim.crash(absent);
            let keys = 100 + chance.place(250);
            write(sim, keys, round);
            hand_to(sim, first);
            sim.set_conditions(LinkConditions { lost: 50, ..FAIR });
            sim.start(absent);
            until_settled(sim);
            sim.heal();
            assert_eq!(counters(sim, absent).snapshots_installed, 0);
            hand_to(sim, absent);
            check(sim, absent, keys, round);
            assert_eq!(get(sim, absent, "0"), Some(value(round)));
        }
    });
}

#[test]
fn a_larger_log_on_some_servers_leaves_their_long_log_on() {
    Sim::test(|sim| {
        large_trio(sim);
        for id in all(sim) {
            sim.stop(id);
            sim.configure(id, |spec| spec.log.0 = 4 << 20);
            sim.start(id);
            until_settled(sim);
        }
        let before = saved(sim, &[1])[0];
        (1..=2).for_each(|round| rewrite(sim, round));
        assert!(saved(sim, &[1])[0] - before < 30);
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
fn a_server_that_is_down_does_not_keep_the_log_short() {
    Sim::test(|sim| {
        sim.cluster(3, &spec());
        until_settled(sim);
        sim.crash(3);
        (0..2).for_each(|_| rewrite(sim, 0));
        let before = saved(sim, &[1])[0];
        rewrite(sim, 1);
        let taken = saved(sim, &[1])[0] - before;
        assert!(taken <= 3, "{taken} snapshots");
    });
}

#[test]
fn a_server_that_joins_blank_beside_a_dead_one_keeps_a_long_log() {
    Sim::test(|sim| {
        large_trio(sim);
        hand_to(sim, 1);
        sim.crash(3);
        let new =
            sim.install(Spec { entry: Entry::Joins { via: vec![1], is_voter: false }, ..spec() });
        sim.start(new);
        sim.until("it has the state", || counters(sim, new).snapshots_installed > 0);
        rewrite(sim, 1);
        let taken = saved(sim, &[new])[0];
        assert!(taken <= 3, "{taken} snapshots");
    });
}

#[test]
fn a_follower_without_space_for_the_snapshot_reports_a_full_disk() {
    Sim::test(|sim| {
        large_trio(sim);
        hand_to(sim, 1);
        sim.crash(3);
        (1..=3).for_each(|round| rewrite(sim, round));
        sim.start(3);
        sim.limit_disk(3, Some(KEYS * VALUE_BYTES / 2));
        let is_full = || status(sim, 3).is_full;
        sim.until("it refuses", || counters(sim, 3).snapshots_too_large > 0);
        for _ in 0..30 {
            sim.sleep(SECOND);
            assert!(is_full());
        }
        sim.limit_disk(3, None);
        until_settled(sim);
        assert!(!is_full());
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

/// A snapshot takes four heartbeats to write, as that of a much larger store does on a real disk.
fn spec() -> Spec {
    Spec { log: (64 << 10, 256), megabyte: Duration::from_millis(300), ..Spec::default() }
}

/// Three servers whose store is ten times their log.
fn large_trio(sim: &Sim) {
    sim.cluster(3, &spec());
    (0..2).for_each(|_| rewrite(sim, 0));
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

fn counters(sim: &Sim, id: u32) -> Counters {
    status(sim, id).counters
}

fn saved(sim: &Sim, ids: &[u32]) -> Vec<u32> {
    ids.iter().map(|id| status(sim, *id).counters.snapshots_saved).collect()
}

const KEYS: usize = 700;
const VALUE_BYTES: usize = 900;
