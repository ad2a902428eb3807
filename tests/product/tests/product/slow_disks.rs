//! Syncs that take longer than an election timeout, as on SD cards.

use std::time::Duration;

use coracle::NodeId;
use coracle_product::{Load, Sim, Spec};

use crate::{others, status, two_and_a_witness, until_leader, until_settled};

fn slow() -> Spec {
    Spec { sync: Duration::from_millis(400), ..Spec::default() }
}

#[test]
fn a_cluster_elects_serves_and_hands_over() {
    Sim::test(|sim| {
        sim.cluster(3, &slow());
        let load = Load::start(sim, &[1, 2, 3]);
        let old = until_leader(sim);
        sim.crash(old);
        load.wait_for(10);
        sim.start(old);
        until_settled(sim);
        let next = NodeId(others(until_leader(sim))[0]);
        assert_eq!(sim.client(&[1, 2, 3]).session().transfer(Some(next)), Ok(next));
        load.check(&[1, 2, 3]);
    });
}

#[test]
fn a_leader_that_depends_on_its_witness_stays() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &slow());
        let load = Load::start(sim, &[1, 2]);
        sim.crash(3 - until_leader(sim));
        load.wait_for(5);
        let leader = until_leader(sim);
        let term = status(sim, leader).term;
        load.wait_for(40);
        assert_eq!(status(sim, leader).term, term);
        load.check(&[leader]);
    });
}
