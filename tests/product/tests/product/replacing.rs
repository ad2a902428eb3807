//! An operator changes the members.

use coracle::{Change, NodeId};
use coracle_product::{Entry, Exit, FAIR, Load, Sim};
use coracle_server::Failure;
use coracle_sim::network::Weather;

use crate::{SECOND, all, join, slow_elections, trio, until_leader, until_voters};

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
fn nothing_is_said_to_have_happened_to_a_stranger_when_answers_are_lost() {
    Sim::test(|sim| {
        // After an election the outcome would rightly be unknown.
        sim.cluster(3, &slow_elections());
        sim.set_weather(Weather { lost: 250, ..FAIR });
        let refusal = Failure::Refused("no member has this id".to_owned());
        for _ in 0..20 {
            let mut client = sim.client(&[1, 2, 3]);
            let session = client.session();
            session.limit(20 * SECOND);
            assert_eq!(session.change_members(Change::Remove(NodeId(7))), Err(refusal.clone()));
            assert_eq!(session.transfer(Some(NodeId(7))), Err(refusal.clone()));
        }
    });
}
