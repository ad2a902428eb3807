//! Several members change their addresses, and their options go stale.

use coracle::{Address, Key};
use coracle_product::{Entry, Naming, Program, Sim, Spec};
use coracle_server::Keyring;
use coracle_server::internal::address::encode;

use crate::{
    SECOND, hand_to, set, slow_elections, status, two_and_a_witness, until_leader, until_voters,
};

/// Runs a scenario with plain and with sealed datagrams.
fn plain_and_sealed(naming: Naming, script: fn(&Sim, Spec)) {
    for keys in [None, Some(Keyring::new(&[Key::Member([7; 32])]))] {
        Sim::test(move |sim| script(sim, Spec { naming, keys, ..Spec::default() }));
    }
}

#[test]
fn a_follower_finds_a_leader_with_which_it_has_swapped_addresses() {
    plain_and_sealed(Naming::Wildcard, |sim, spec| {
        sim.cluster(3, &spec);
        (1..=3).for_each(|id| sim.kill(id));
        sim.swap_addresses(1, 2);
        // Node 1 campaigns first.
        sim.configure(3, |spec| spec.timing.election_min = slow_elections().timing.election_min);
        sim.configure(3, |spec| spec.timing.election_max = slow_elections().timing.election_max);
        [1, 3].into_iter().for_each(|id| sim.start(id));
        assert_eq!(until_leader(sim), 1);
        sim.start(2);
        sim.until("node 2 follows", || status(sim, 2).leader.is_some());
    });
}

#[test]
fn a_witness_finds_a_server_by_its_name_when_both_have_moved() {
    plain_and_sealed(Naming::Names, |sim, spec| {
        sim.cluster(1, &spec);
        let entry = Entry::Joins { via: vec![1], is_voter: true };
        sim.start(sim.install(Spec { program: Program::Witness, entry, ..spec }));
        until_voters(sim, &[1, 2]);
        sim.sleep(SECOND);
        [Sim::kill, Sim::relocate, Sim::start]
            .iter()
            .for_each(|step| (1..=2).for_each(|id| step(sim, id)));
        assert_eq!(until_leader(sim), 1);
    });
}

#[test]
fn a_witness_that_moves_with_its_leader_finds_a_follower_that_has_moved_before() {
    plain_and_sealed(Naming::Wildcard, |sim, spec| {
        two_and_a_witness(sim, &spec);
        let leader = until_leader(sim);
        let follower = 3 - leader;
        [Sim::kill, Sim::relocate, Sim::start].iter().for_each(|step| step(sim, 3));
        sim.sleep(10 * SECOND);
        // The witness misses the follower's campaign.
        sim.cut_one_way(follower, 3);
        [Sim::kill, Sim::relocate, Sim::start].iter().for_each(|step| step(sim, follower));
        sim.until("the server follows", || status(sim, follower).leader.is_some());
        sim.heal();
        sim.sleep(10 * SECOND);
        [3, leader].into_iter().for_each(|id| sim.kill(id));
        sim.swap_addresses(leader, 3);
        [3, leader].into_iter().for_each(|id| sim.start(id));
        sim.until("the witness follows", || status(sim, 3).leader.is_some());
    });
}

#[test]
fn a_follower_with_stale_options_wins_a_transfer() {
    Sim::test(|sim| {
        sim.cluster(4, &Spec { naming: Naming::Wildcard, ..Spec::default() });
        hand_to(sim, 1);
        for id in [2, 3] {
            [Sim::kill, Sim::relocate, Sim::start].iter().for_each(|step| step(sim, id));
            sim.sleep(10 * SECOND);
        }
        set(sim, "key", "value");
        sim.start(4);
        // A candidate tries other addresses every two seconds, which must not rescue this election.
        sim.sleep(9 * SECOND);
        let term = status(sim, 1).term.0;
        hand_to(sim, 4);
        assert_eq!(status(sim, 4).term.0, term + 1);
    });
}

/// A lone server that listens on all interfaces does not know its address.
#[test]
fn the_list_of_a_server_without_an_address_is_current() {
    for naming in [Naming::Wildcard, Naming::Debian] {
        Sim::test(move |sim| {
            sim.cluster(1, &Spec { naming, ..Spec::default() });
            assert!(sim.client(&[1]).session().listing(SECOND).unwrap().is_current);
            assert_eq!(sim.members_at(1)[0].address, Address::EMPTY);
        });
    }
}

#[test]
fn a_server_lists_its_address_as_soon_as_a_learner_has_joined() {
    for naming in [Naming::Wildcard, Naming::Debian] {
        Sim::test(move |sim| {
            let spec = Spec { naming, ..Spec::default() };
            sim.cluster(1, &spec);
            let entry = Entry::Joins { via: vec![1], is_voter: false };
            sim.start(sim.install(Spec { entry, ..spec }));
            sim.until("it has joined", || sim.members_at(1).len() == 2);
            sim.sleep(SECOND / 10);
            assert_eq!(sim.members_at(1)[0].address, encode(sim.address(1)));
        });
    }
}
