//! The commands of etcd's API beside native ones, on two servers and a witness.

use coracle_product::{Load, Sim, Spec};

use crate::{two_and_a_witness, until_leader, until_logged, until_settled};

#[test]
fn swaps_are_linearizable_through_crashes_snapshots_and_restarts() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec { log: (64 << 10, 64), ..Spec::default() });
        let load = Load::start(sim, &[1, 2]).with_revisions();
        for _ in 0..6 {
            load.wait_for(20);
            let leader = until_leader(sim);
            sim.crash(leader);
            load.wait_for(100);
            sim.start(leader);
            until_logged(sim, leader, "continues from a snapshot");
            let missed = sim.status(3 - leader).unwrap().commit;
            sim.until("it has caught up", || {
                sim.status(leader).is_some_and(|it| it.commit > missed)
            });
        }
        load.check(&[1, 2]);
        until_settled(sim);
    });
}
