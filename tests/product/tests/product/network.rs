//! Lossy networks, cut links, and members that pause, die and restart while clients are at work.

use std::sync::mpsc::channel;

use coracle::Key;
use coracle_devices::network::{LinkConditions, Partition};
use coracle_devices::queue::Micros;
use coracle_product::{FAIR, Load, Sim, Spec, Trace};
use coracle_server::internal::HandleInternals;
use coracle_server::{Failure, Keyring};
use coracle_store::{Change, Client, StoreError};

use crate::{FOREVER, SECOND, all, get, others, set, status, trio, until_leader, until_voters};

/// Forms a cluster without disks in these conditions, and starts its clients.
fn loaded(sim: &Sim, count: u32, conditions: LinkConditions) -> Load {
    sim.set_conditions(conditions);
    sim.cluster(count, &Spec { has_disk: false, ..Spec::default() });
    let load = Load::start(sim, &all(sim));
    load.wait_for(20);
    load
}

const fn losing(lost: u64) -> LinkConditions {
    LinkConditions { lost, ..FAIR }
}

/// Some datagrams are also duplicated and reordered.
const fn disorderly(lost: u64) -> LinkConditions {
    LinkConditions { lost, doubled: 100, slow: 100, slow_by: Micros(20_000), ..FAIR }
}

fn works_in(conditions: LinkConditions, writes: u64) {
    Sim::test(move |sim| {
        let load = loaded(sim, 3, conditions);
        load.wait_for(writes);
        let repeated = |id| status(sim, id).counters.retransmissions > 0;
        assert!(conditions.lost == 0 || (1..=3).any(repeated), "nothing was lost");
        sim.heal();
        load.check(&[1, 2, 3]);
    });
}

fn until_succeeded(sim: &Sim, old: u32) {
    sim.until("the others follow a new leader", || {
        let [one, other] = others(old).map(|id| status(sim, id).leader);
        one == other && one.is_some_and(|leader| leader.0 != old)
    });
}

#[test]
fn with_up_to_half_lost_each_way_every_command_is_applied_once() {
    for (lost, writes) in [(0, 300), (50, 180), (100, 120), (300, 45), (500, 18)] {
        works_in(losing(lost), writes);
    }
}

#[test]
fn with_three_of_ten_lost_every_write_is_acknowledged_within_five_seconds() {
    Sim::test(|sim| {
        sim.cluster(3, &Spec::default());
        sim.set_conditions(losing(300));
        let mut client = sim.client(&all(sim));
        client.session().limit(5 * SECOND);
        for number in 0..100 {
            client.change(&Change::new().set("key", number.to_string())).unwrap();
        }
    });
}

#[test]
fn doubled_datagrams_double_nothing_however_late_the_copy_is() {
    works_in(LinkConditions { doubled: 100, ..FAIR }, 180);
    works_in(LinkConditions { replayed: 300, replayed_by: Micros(100_000), ..disorderly(0) }, 120);
}

#[test]
fn datagrams_may_be_slow_and_overtake_each_other() {
    works_in(LinkConditions { slow: 200, slow_by: Micros(8000), ..FAIR }, 120);
    works_in(LinkConditions { latency: Micros(5000), jitter: Micros(10_000), ..FAIR }, 45);
}

#[test]
fn a_link_that_is_cut_in_one_direction_stops_nobody() {
    Sim::test(|sim| {
        let load = loaded(sim, 3, FAIR);
        for (place, is_outward) in [(0, true), (0, false), (1, true), (1, false)] {
            let leader = until_leader(sim);
            let follower = others(leader)[place];
            let (from, to) = if is_outward { (leader, follower) } else { (follower, leader) };
            sim.cut_one_way(from, to);
            load.wait_for(60);
            sim.heal();
            load.wait_for(20);
        }
        load.check(&[1, 2, 3]);
    });
}

#[test]
fn a_leader_that_is_mute_deaf_or_paused_is_replaced_and_takes_nothing_back() {
    for partition in [Some(Partition::LeaderMute), Some(Partition::LeaderDeaf), None] {
        Sim::test(move |sim| {
            let load = loaded(sim, 3, FAIR);
            let old = until_leader(sim);
            match partition {
                Some(partition) => sim.partition(partition),
                None => sim.pause(old, FOREVER),
            }
            until_succeeded(sim, old);
            load.wait_for(20);
            sim.heal();
            load.wait_for(20);
            load.check(&[1, 2, 3]);
        });
    }
}

#[test]
fn a_paused_follower_delays_nobody_and_catches_up() {
    Sim::test(|sim| {
        let load = loaded(sim, 3, FAIR);
        sim.pause(others(until_leader(sim))[0], FOREVER);
        load.wait_for(60);
        sim.heal();
        load.wait_for(20);
        load.check(&[1, 2, 3]);
    });
}

#[test]
fn nothing_is_lost_with_a_member_that_is_killed() {
    for (is_leader, lost) in [(true, 0), (false, 100)] {
        Sim::test(move |sim| {
            let load = loaded(sim, 3, losing(lost));
            let leader = until_leader(sim);
            let gone = if is_leader { leader } else { others(leader)[0] };
            sim.kill(gone);
            load.wait_for(20);
            sim.heal();
            load.check(&others(gone));
        });
    }
}

#[test]
fn without_a_majority_operations_fail_in_time_and_have_no_effect() {
    Sim::test(|sim| {
        let load = loaded(sim, 3, FAIR);
        for id in 1..=3 {
            others(id).into_iter().for_each(|other| sim.cut_one_way(id, other));
        }
        let fails_after = |seconds: u32, operation: &dyn Fn() -> StoreError| {
            let began = sim.now();
            let error = operation();
            assert!(matches!(error, StoreError::Failure(Failure::Refused(_))), "{error}");
            assert!((sim.now() - began).abs_diff(seconds * SECOND) < SECOND / 10);
        };
        fails_after(3, &|| sim.client(&[1, 2, 3]).value("key").unwrap_err());
        let change = Change::new().set("key", "refused");
        fails_after(5, &|| sim.client(&[1, 2, 3]).change(&change).unwrap_err());
        sim.heal();
        set(sim, "other", "value");
        assert_eq!(get(sim, 1, "key"), None);
        load.check(&[1, 2, 3]);
    });
}

#[test]
fn minorities_without_disks_restart_again_and_again_and_have_the_data_soon() {
    for (count, conditions) in
        [(3, FAIR), (3, disorderly(100)), (3, disorderly(200)), (5, disorderly(100))]
    {
        Sim::test(move |sim| {
            let load = loaded(sim, count, conditions);
            for round in 0..10 {
                let first = if round % 3 == 0 { until_leader(sim) } else { round % count + 1 };
                let victims = [first, first % count + 1];
                let victims = &victims[..if count == 5 && round % 2 == 0 { 2 } else { 1 }];
                victims.iter().for_each(|id| sim.kill(*id));
                sim.sleep(round * SECOND / 100);
                let began = sim.now();
                victims.iter().for_each(|id| sim.start(*id));
                victims.iter().for_each(|id| load.read_at(*id));
                assert!(sim.now() - began < 10 * SECOND);
                until_voters(sim, &all(sim));
                sim.until("the change is committed", || {
                    all(sim)
                        .iter()
                        .all(|id| status(sim, *id).condition == coracle::Condition::Ready)
                });
                load.wait_for(10);
            }
            sim.heal();
            load.check(&all(sim));
        });
    }
}

#[test]
fn a_sealed_watch_starts_at_once_even_if_its_query_overtakes_the_handshake() {
    Sim::test(|sim| {
        let keys = Keyring::new(&[Key::Member([1; 32])]);
        sim.cluster(3, &Spec { keys: Some(keys.clone()), ..Spec::default() });
        let mut client =
            Client::new(sim.session_on(sim.add_client_host(), &[1, 2, 3], Some(&keys)));
        // The usual jitter reorders half of the datagrams that are sent together.
        for round in 0..20 {
            let mut watch = client.watch("key", false, None).unwrap();
            client.change(&Change::new().set("key", round.to_string())).unwrap();
            assert!(watch.next_within(SECOND / 2).unwrap().is_some(), "round {round}");
        }
    });
}

#[test]
fn a_read_through_a_handle_fails_on_a_member_that_is_cut_off() {
    for id in 1..=3 {
        Sim::test(move |sim| {
            trio(sim);
            sim.cut(id);
            let (sender, results) = channel();
            // It outlasts the election timeout, at which the node fails its pending reads.
            let read = sim.handle(id).unwrap().begin_read_node_within(5 * SECOND, |_| ());
            read.then(move |result| sender.send(result).unwrap());
            sim.serve_handles(id);
            sim.sleep(6 * SECOND);
            assert!(matches!(results.try_recv(), Ok(Err(Failure::Refused(_)))));
        });
    }
}

/// Earlier versions ignore questions about a feature, so a leader could take loss for an old member.
fn first_use_survives_loss(has_versions: bool, change: &Change) {
    let failure = |seed| {
        let change = change.clone();
        let outcome = Sim::run(seed, Trace::Off, move |sim| {
            sim.cluster(5, &Spec { has_disk: false, ..Spec::default() });
            let mut client = sim.client(&all(sim));
            client.session().limit(60 * SECOND);
            if has_versions {
                client.need_versions().unwrap();
                client.session().transfer(None).unwrap();
            }
            sim.set_conditions(losing(300));
            client.change(&change).unwrap_or_else(|why| sim.fail(why));
        });
        outcome.verdict.err().map(|why| format!("seed {seed} {why}"))
    };
    let failures: Vec<String> = (0..100).filter_map(failure).collect();
    assert!(failures.is_empty(), "{} seeds fail:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn the_first_command_of_a_level_is_not_refused_because_of_loss() {
    first_use_survives_loss(false, &Change::new().if_absent("key").set("key", ""));
    first_use_survives_loss(true, &Change::new().delete_prefix("key"));
}

#[test]
fn the_first_long_command_is_not_refused_because_of_loss() {
    let change = (0..60).fold(Change::new(), |all, key| all.set(format!("{key:040}"), "value"));
    first_use_survives_loss(true, &change);
}
