//! Promises for read leases outlast a restart, and leases of keys do not outlast a recovery.

use coracle::{Lease, Ticks, Timing};
use coracle_product::{Sim, Spec};

use crate::{SECOND, hand_to, set, status, until_leader};

#[test]
fn voters_keep_their_promises_across_restarts_with_a_shorter_heartbeat() {
    Sim::test(|sim| {
        let timing = Timing::from_heartbeat(Ticks(1_000_000));
        let lease = Some(Lease { drift_permille: 10 });
        sim.cluster(3, &Spec { timing, lease, ..Spec::default() });
        hand_to(sim, 1);
        set(sim, "key", "first");
        sim.sleep(2 * SECOND);
        sim.cut(1);
        let restart = || {
            for id in [2, 3] {
                sim.configure(id, |spec| spec.timing = Spec::default().timing);
                sim.start(id);
            }
            sim.now()
        };
        let until_elected = || {
            sim.until("2 or 3 leads", || status(sim, 2).leader.is_some_and(|id| id.0 != 1));
            sim.now()
        };
        restart();
        sim.sleep(SECOND / 10);
        let restarted = restart();
        assert!(until_elected() >= restarted + SECOND * 29 / 10);
        sim.sleep(3 * SECOND);
        let restarted = restart();
        assert!(until_elected() < restarted + 2 * SECOND, "the old promise has expired");
    });
}

#[test]
fn no_recovery_leaves_a_lease_renewable() {
    Sim::test(|sim| {
        sim.cluster(1, &Spec::default());
        for _ in 0..3 {
            let lease = sim.client(&[1]).lease(60 * SECOND).unwrap();
            assert!(sim.client(&[1]).renew(lease).unwrap().is_some());
            sim.kill(1);
            sim.recover(1).unwrap();
            sim.start(1);
            until_leader(sim);
            assert!(sim.client(&[1]).renew(lease).unwrap().is_none());
        }
    });
}
