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
fn a_voter_gives_no_promise_that_it_could_not_store() {
    for is_full in [false, true] {
        Sim::test(move |sim| {
            let lease = Some(Lease { drift_permille: 10 });
            sim.cluster(2, &Spec { lease, ..Spec::default() });
            set(sim, "key", "first");
            sim.kill(2);
            let timing = Timing::from_heartbeat(Ticks(1_000_000));
            sim.configure(1, |spec| spec.timing = timing);
            sim.start(1);
            sim.configure(2, |spec| spec.timing = timing);
            sim.limit_disk(2, is_full.then_some(0));
            sim.start(2);
            sim.until("node 2 runs", || sim.status(2).is_some());
            assert_eq!(sim.log(2).contains("supports no read lease"), is_full);
            sim.limit_disk(2, None);
            until_leader(sim);
            hand_to(sim, 1);
            sim.sleep(3 * SECOND);
            sim.cut(2);
            let mut client = sim.client(&[1]);
            client.session().limit(SECOND);
            assert_eq!(client.value("key").is_ok(), !is_full, "only a lease can serve this read");
        });
    }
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
