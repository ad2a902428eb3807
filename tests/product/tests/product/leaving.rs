//! Leaders that are stopped, or told to hand over.

use coracle::NodeId;
use coracle_product::{Exit, Load, Sim};

use crate::{SECOND, others, set, slow_elections, trio, until_leader, until_settled};

#[test]
fn a_leader_that_nobody_can_succeed_ends_all_the_same() {
    Sim::test(|sim| {
        trio(sim);
        let leader = until_leader(sim);
        others(leader).into_iter().for_each(|id| sim.kill(id));
        let began = sim.now();
        sim.stop(leader);
        assert_eq!(sim.exit(leader), Some(Exit::Left));
        assert!(sim.now() - began < 2 * SECOND && sim.log(leader).contains(" ends"));
    });
}

#[test]
fn a_leader_whose_followers_end_too_does_not_wait_for_a_successor() {
    Sim::test(|sim| {
        sim.cluster(3, &slow_elections());
        set(sim, "key", "first");
        let leader = until_leader(sim);
        for id in others(leader).into_iter().chain([leader]) {
            sim.stop(id);
            assert_eq!(sim.exit(id), Some(Exit::Left));
            assert!(!sim.log(id).contains("no new leader is known"));
        }
    });
}

#[test]
fn with_slow_heartbeats_a_stopping_leader_waits_longer_for_an_answer() {
    Sim::test(|sim| {
        sim.cluster(3, &slow_elections());
        set(sim, "key", "first");
        let leader = until_leader(sim);
        others(leader).into_iter().for_each(|id| sim.pause(id, SECOND / 4));
        sim.stop(leader);
        let line = format!("Node {leader} ends: node {} leads", until_leader(sim));
        assert!(sim.log(leader).contains(&line), "{}", sim.log(leader));
    });
}

#[test]
fn a_stopping_leader_repeats_a_lost_order_to_campaign() {
    Sim::test(|sim| {
        sim.cluster(3, &slow_elections());
        set(sim, "key", "first");
        // At different times between two heartbeats.
        for round in 0..5 {
            sim.sleep(5 * SECOND + round * SECOND / 10);
            let (leader, network) = (until_leader(sim), sim.clone());
            others(leader).into_iter().for_each(|id| sim.cut_one_way(leader, id));
            sim.spawn(move || {
                network.sleep(SECOND / 100);
                network.heal();
            });
            let began = sim.now();
            sim.stop(leader);
            assert_ne!(until_leader(sim), leader);
            assert!(sim.now() - began < SECOND, "round {round}: {:?}", sim.now() - began);
            sim.start(leader);
        }
    });
}

#[test]
fn transfers_under_load_lose_no_command_and_double_none() {
    Sim::test(|sim| {
        trio(sim);
        until_settled(sim);
        let load = Load::start(sim, &[1, 2, 3]);
        for _ in 0..5 {
            load.wait_for(5);
            let next = NodeId(others(until_leader(sim))[0]);
            assert_eq!(sim.client(&[1, 2, 3]).session().transfer(Some(next)), Ok(next));
        }
        load.check(&[1, 2, 3]);
    });
}
