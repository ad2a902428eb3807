//! An operator changes the members.

use coracle::{Change, NodeId};
use coracle_devices::network::LinkConditions;
use coracle_product::{Entry, Exit, FAIR, Load, Sim, Spec};
use coracle_server::Failure;

use crate::{SECOND, all, join, slow_elections, trio, until_leader, until_logged, until_voters};

#[test]
fn all_members_are_replaced_under_load_and_the_new_ones_restart_from_their_disks_alone() {
    Sim::test(|sim| {
        trio(sim);
        let load = Load::start(sim, &[1, 2, 3]);
        let serves_soon = || {
            let began = sim.now();
            load.wait_for(6);
            assert!(sim.now() - began < 2 * SECOND);
        };
        for old in 1..=3 {
            let new = join(sim, 3, true);
            serves_soon();
            until_voters(sim, &all(sim)[old as usize - 1..]);
            // It is refused until the promotion is committed.
            let (mut operator, removal) = (sim.client(&[new]), Change::Remove(NodeId(old)));
            sim.until("it is removed", || operator.session().change_members(removal).is_ok());
            serves_soon();
            sim.until("it has ended", || sim.exit(old) == Some(Exit::Removed));
            // A client refreshes its list at most once a second.
            sim.sleep(SECOND);
        }
        until_voters(sim, &[4, 5, 6]);
        (4..=6).for_each(|id| sim.kill(id));
        for id in 4..=6 {
            sim.configure(id, |spec| spec.entry = Entry::Waits);
            sim.start(id);
        }
        until_leader(sim);
        load.wait_for(6);
        load.check(&[4, 5, 6]);
    });
}

#[test]
fn a_redundant_change_is_refused_even_when_answers_are_lost() {
    Sim::test(|sim| {
        sim.cluster(3, &slow_elections());
        let entry = Entry::Joins { via: vec![1], is_voter: false };
        sim.start(sim.install(Spec { entry, ..slow_elections() }));
        until_logged(sim, 4, "has caught up");
        sim.sleep(10 * SECOND);
        let coracle::Member { member, sizes, address, .. } = sim.members_at(4)[3];
        let add = Change::Add { member, sizes, address, is_voter: false };
        sim.set_conditions(LinkConditions { lost: 250, ..FAIR });
        for (change, why) in [
            (Change::Promote(NodeId(2)), "the member already has this role"),
            (Change::Demote(NodeId(4)), "the member already has this role"),
            (add, "the node is a member already"),
        ] {
            for _ in 0..10 {
                let mut client = sim.client(&[1, 2, 3]);
                client.session().limit(20 * SECOND);
                let refusal = Failure::refused(why.to_owned());
                assert_eq!(client.session().change_members(change), Err(refusal));
            }
        }
    });
}

#[test]
fn nothing_is_said_to_have_happened_to_a_stranger_when_answers_are_lost() {
    Sim::test(|sim| {
        // After an election the outcome would rightly be unknown.
        sim.cluster(3, &slow_elections());
        sim.set_conditions(LinkConditions { lost: 250, ..FAIR });
        let refusal = Failure::refused("no member has this id");
        for _ in 0..20 {
            let mut client = sim.client(&[1, 2, 3]);
            let session = client.session();
            session.limit(20 * SECOND);
            assert_eq!(session.change_members(Change::Remove(NodeId(7))), Err(refusal.clone()));
            assert_eq!(session.transfer(Some(NodeId(7))), Err(refusal.clone()));
        }
    });
}

/// The outage outlasts the client's first look at the members.
#[test]
fn a_stranger_is_not_reported_as_removed_after_an_outage() {
    Sim::test(|sim| {
        sim.cluster(3, &slow_elections());
        let mut client = sim.client(&[1, 2, 3]);
        client.session().limit(4 * SECOND);
        (1..=3).for_each(|id| sim.pause(id, 2 * SECOND));
        let result = client.session().change_members(Change::Remove(NodeId(7)));
        assert!(result.is_err(), "{result:?}");
    });
}
