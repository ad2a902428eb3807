//! What a node logs when it cannot serve: whom it misses, and the remedy for just that case.

use coracle::{Address, Condition, Key, NodeId};
use coracle_product::{Entry, Sim, Spec};
use coracle_server::internal::CauseInternals;
use coracle_server::{Cause, Keyring};

use crate::{
    FOREVER, SECOND, others, set, slow_elections, status, trio, until_leader, until_logged,
};

#[test]
fn a_node_without_a_majority_names_the_silent_ones_and_logs_the_end() {
    Sim::test(|sim| {
        trio(sim);
        (2..=3).for_each(|id| sim.pause(id, FOREVER));
        until_logged(sim, 1, "WARN Node 1 has had no leader for ");
        let silent = "there is no answer from 2 (10.0.0.2:7000), 3 (10.0.0.3:7000)";
        until_logged(sim, 1, &format!("it reaches no majority, since {silent}"));
        sim.heal();
        until_logged(sim, 1, "can serve again: node ");
    });
}

#[test]
fn a_founder_without_a_listed_address_counts_as_missing_once_nobody_leads() {
    Sim::test(|sim| {
        sim.cluster(2, &Spec::default());
        let mut members = sim.members_at(2);
        members[0].address = Address::EMPTY;
        assert_eq!(Cause::of(&members, &[status(sim, 2)]), None);
        sim.cut(1);
        sim.until("node 2 has no leader", || status(sim, 2).leader.is_none());
        let missing = Cause::NoMajority { silent: vec![NodeId(1)], voters: 2 };
        assert_eq!(Cause::of(&members, &[status(sim, 2)]), Some(missing));
    });
}

#[test]
fn a_node_that_is_about_to_join_again_is_not_told_to_recover_anything() {
    Sim::test(|sim| {
        sim.cluster(3, &Spec { has_disk: false, ..slow_elections() });
        let [id, _] = others(until_leader(sim));
        let before = sim.log(id).len();
        sim.start(id);
        sim.until("it is ready", || status(sim, id).condition == Condition::Ready);
        let log = &sim.log(id)[before..];
        assert!(log.contains("waits until the others admit it"), "{log}");
        assert!(!log.contains("recover") && !log.contains("WARN "), "{log}");
    });
}

#[test]
fn a_node_that_is_only_in_the_options_of_the_others_is_told_how_to_join() {
    Sim::test(|sim| {
        sim.cluster(2, &Spec::default());
        set(sim, "key", "first");
        sim.install(Spec::default());
        for id in 1..=3 {
            let entry = Entry::Forms { peers: vec![1, 2, 3], is_first_start: false };
            sim.configure(id, |spec| spec.entry = entry);
            sim.start(id);
        }
        until_logged(sim, 3, "it is not a member (see `coracle member list`), and has to join");
    });
}

#[test]
fn a_wrong_key_is_logged_at_once_after_a_missing_one() {
    Sim::test(|sim| {
        let keys = |byte| Some(Keyring::new(&[Key::Member([byte; 32])]));
        sim.cluster(2, &Spec { keys: keys(1), ..Spec::default() });
        for (keys, warning) in [(None, "are not sealed"), (keys(2), "are sealed with key")] {
            sim.configure(2, |spec| spec.keys = keys);
            sim.start(2);
            sim.sleep(5 * SECOND);
            assert_eq!(sim.log(1).matches(warning).count(), 1, "{warning}");
        }
    });
}
