//! Members that store nothing, and restart with the same options.

use std::time::Duration;

use coracle::{Condition, Index, RoleName};
use coracle_product::{Entry, Sim, Spec};

use crate::{get, role, set, until_logged, until_voters};

fn trio(sim: &Sim, resets: bool) {
    sim.cluster(3, &Spec { has_disk: false, resets, ..Spec::default() });
    set(sim, "key", "first");
    (1..=3).for_each(|id| assert_eq!(get(sim, id, "key").unwrap(), "first"));
}

#[test]
fn whichever_node_restarts_has_the_value_soon_and_gets_its_vote_back() {
    Sim::test(|sim| {
        trio(sim, false);
        for (value, id) in [1, 2, 3, 3, 1, 2].into_iter().enumerate() {
            set(sim, "key", &value.to_string());
            let began = sim.now();
            sim.start(id);
            until_voters(sim, &[1, 2, 3]);
            assert_eq!(get(sim, id, "key"), Some(value.to_string()));
            assert!(sim.now() - began < Duration::from_secs(2));
        }
    });
}

#[test]
fn two_of_three_that_restart_halt_the_third_which_keeps_its_data() {
    Sim::test(|sim| {
        trio(sim, false);
        sim.kill(2);
        sim.kill(3);
        // While it leads, it may begin to replace a node that comes back.
        sim.until("node 1 does not lead", || role(sim, 1) != RoleName::Leader);
        sim.start(2);
        sim.start(3);
        until_logged(sim, 1, "has halted and keeps its data");
        let status = sim.status(1).unwrap();
        assert_eq!((status.condition, status.counters.epochs_lost), (Condition::Halted, 1));
        assert!(status.last.index > Index(1));
        for id in [2, 3] {
            until_logged(
                sim,
                id,
                "if one has halted (see `coracle status` of each), see `coracle recover`",
            );
            assert_eq!(sim.status(id).unwrap().condition, Condition::Blank);
        }
        // The operator gives up the data.
        sim.start(1);
        until_voters(sim, &[1, 2, 3]);
        (1..=3).for_each(|id| assert_eq!(get(sim, id, "key"), None));
    });
}

#[test]
fn a_node_that_is_told_to_reset_gives_up_its_data_by_itself() {
    Sim::test(|sim| {
        trio(sim, true);
        sim.start(1);
        sim.start(3);
        until_logged(sim, 2, "gives up its data");
        until_voters(sim, &[1, 2, 3]);
        (1..=3).for_each(|id| assert_eq!(get(sim, id, "key"), None));
        set(sim, "key", "second");
    });
}

#[test]
fn a_learner_that_is_down_or_blank_does_not_keep_a_lost_cluster_from_halting() {
    for is_down in [true, false] {
        Sim::test(move |sim| {
            trio(sim, false);
            let entry = Entry::Joins { via: vec![1], is_voter: false };
            sim.start(sim.install(Spec { entry, ..sim.spec(1) }));
            until_logged(sim, 4, "Node 4 has caught up");
            (2..=4).for_each(|id| sim.kill(id));
            sim.until("node 1 does not lead", || role(sim, 1) != RoleName::Leader);
            (2..=if is_down { 3 } else { 4 }).for_each(|id| sim.start(id));
            until_logged(sim, 1, "has halted and keeps its data");
        });
    }
}
