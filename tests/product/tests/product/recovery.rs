//! One survivor starts a new cluster.

use coracle::Condition;
use coracle_product::{Sim, Spec, Trace};
use coracle_server::Failure;
use coracle_sim::network::Weather;

use crate::bulk::link;
use crate::{SECOND, get, set, status, trio, until_leader, until_settled};

#[test]
fn a_long_command_in_the_log_is_recovered() {
    Sim::test(|sim| {
        trio(sim);
        set(sim, "key", &"v".repeat(5000));
        until_settled(sim);
        (1..=3).for_each(|id| sim.crash(id));
        sim.recover(2).unwrap();
        sim.start(2);
        assert_eq!(until_leader(sim), 2);
        assert_eq!(get(sim, 2, "key"), Some("v".repeat(5000)));
        set(sim, "key", &"w".repeat(5000));
    });
}

#[test]
fn a_live_recovery_is_reported_although_its_reply_is_late_or_lost() {
    for seed in 0..20 {
        let outcome = Sim::run(seed, Trace::Off, |sim| {
            sim.cluster(3, &Spec { has_disk: false, ..Spec::default() });
            set(sim, "key", "first");
            until_settled(sim);
            (2..=3).for_each(|id| sim.kill(id));
            sim.until("node 1 has no leader", || status(sim, 1).leader.is_none());
            (2..=3).for_each(|id| sim.start(id));
            sim.until("it has halted", || status(sim, 1).condition == Condition::Halted);

            sim.set_weather(Weather { doubled: 300, ..link(1, 300) });
            let (mut client, old) = (sim.client(&[1]), status(sim, 1).epoch);
            client.session().limit(30 * SECOND);
            let (new, _) = client.session().found_alone(old).unwrap();
            assert!(new != old && new == status(sim, 1).epoch);
            assert!(matches!(client.session().found_alone(old), Err(Failure::Refused(_))));
            assert_eq!(client.value("key").unwrap().unwrap(), b"first");
        });
        assert_eq!(outcome.verdict, Ok(()), "seed {seed}");
    }
}
