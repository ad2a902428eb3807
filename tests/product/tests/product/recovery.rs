//! One survivor starts a new cluster.

use coracle_product::Sim;

use crate::{get, set, trio, until_leader, until_settled};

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
