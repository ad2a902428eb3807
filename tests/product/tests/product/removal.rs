//! Members that are removed while they are away, and find out when they are back.

use std::time::Duration;

use coracle::{Change, Index, NodeId, Part, RoleName, Sizes};
use coracle_devices::network::Partition;
use coracle_product::{Entry, Exit, Program, Sim, Spec};
use coracle_server::Failure;
use coracle_server::internal::SessionInternals;
use coracle_server::internal::address::encode;
use coracle_server::internal::limits::DATAGRAM_BYTES;

use crate::{join, set, trio, until_leader, until_logged, until_settled, until_voters};

/// A leader tells a removed member so for less than this.
const FAREWELL: Duration = Duration::from_secs(2);

#[track_caller]
pub fn remove(sim: &Sim, id: u32) {
    sim.client(&[1, 2]).session().change_members(Change::Remove(NodeId(id))).unwrap();
}

pub fn until_removed(sim: &Sim, id: u32) {
    sim.until("the removed node ends", || !sim.runs(id));
    assert_eq!(sim.exit(id), Some(Exit::Removed));
}

#[test]
fn a_node_that_was_removed_while_it_was_away_ends_when_a_majority_confirms_it() {
    Sim::test(|sim| {
        trio(sim);
        sim.kill(3);
        remove(sim, 3);
        sim.kill(2);
        sim.until("node 1 has no leader", || sim.status(1).unwrap().leader.is_none());
        sim.start(3);
        sim.sleep(Duration::from_secs(20));
        assert!(sim.runs(3), "without a majority no member list is believed");
        sim.kill(3);

        sim.start(2);
        set(sim, "key", "second");
        sim.sleep(FAREWELL);
        sim.start(3);
        until_removed(sim, 3);
        until_logged(sim, 3, "Node 3 was removed from its cluster while it heard no");
    });
}

/// The level can rise as soon as the last old member is gone, while that is still being told.
#[test]
fn an_old_member_ends_as_removed_although_the_next_entry_has_a_later_level() {
    Sim::test(|sim| {
        trio(sim);
        sim.stop(3);
        sim.configure(3, |spec| spec.program = Program::FirstLevel);
        sim.start(3);
        until_settled(sim);
        sim.pause(3, Duration::from_millis(100));
        remove(sim, 3);
        sim.client(&[1, 2]).need_versions().unwrap();
        until_removed(sim, 3);
    });
}

fn a_learner_comes_back_and_ends(meanwhile: fn(&Sim)) {
    Sim::test(move |sim| {
        trio(sim);
        join(sim, 1, false);
        until_logged(sim, 4, "Node 4 has caught up");
        sim.kill(4);
        remove(sim, 4);
        sim.sleep(FAREWELL);
        sim.start(4);
        meanwhile(sim);
        until_removed(sim, 4);
        until_logged(sim, 4, "Node 4 was removed from its cluster while it heard no leader");
    });
}

#[test]
fn a_node_that_has_joined_and_was_removed_while_it_was_away_ends_too() {
    a_learner_comes_back_and_ends(|_| {});
}

/// A new leader sends it the entry that removes it. That does not end a node that has asked to join.
#[test]
fn a_node_that_has_joined_ends_also_when_it_has_applied_its_removal() {
    a_learner_comes_back_and_ends(|sim| {
        _ = sim.client(&[1, 2, 3]).session().transfer(None).unwrap();
    });
}

/// Lets node 4 ask a leader that is cut off from the others, and crashes it once it has heard that
/// leader.
fn crash_while_joining(sim: &Sim) {
    trio(sim);
    let leader = until_leader(sim);
    sim.partition(Partition::Split(1 << (leader - 1) | 1 << 3));
    join(sim, leader, true);
    sim.until("it has heard the leader", || sim.status(4).unwrap().role != RoleName::Blank);
    sim.sleep(Duration::from_millis(20));
    sim.crash(4);
}

#[test]
fn a_node_that_restarts_after_its_addition_was_lost_asks_again() {
    Sim::test(|sim| {
        crash_while_joining(sim);
        sim.sleep(FAREWELL);
        sim.heal();
        sim.sleep(FAREWELL);
        assert_eq!(sim.members_at(until_leader(sim)).len(), 3);
        sim.start(4);
        until_logged(sim, 4, "Node 4 continues from its directory");
        until_voters(sim, &[1, 2, 3, 4]);

        sim.kill(4);
        remove(sim, 4);
        sim.sleep(FAREWELL);
        sim.start(4);
        until_removed(sim, 4);
    });
}

#[test]
fn a_witness_whose_addition_was_lost_asks_again_although_it_has_heard_a_leader() {
    Sim::test(|sim| {
        trio(sim);
        let leader = until_leader(sim);
        let entry = Entry::Joins { via: vec![leader], is_voter: true };
        sim.start(sim.install(Spec { program: Program::Witness, entry, ..Spec::default() }));
        // The first witness needs the status of every member before it asks.
        while !sim.log(4).contains("to join their cluster") {
            sim.sleep(Duration::from_micros(10));
        }
        sim.partition(Partition::Split(1 << (leader - 1) | 1 << 3));
        until_logged(sim, 4, "joined: the cluster has node 4 as a member");
        sim.sleep(FAREWELL);
        assert_eq!(sim.members_at(until_leader(sim)).len(), 3);
        sim.heal();
        until_voters(sim, &[1, 2, 3, 4]);

        // Less than an election timeout, after which it would ask for the list anyway.
        sim.sleep(Duration::from_millis(100));
        sim.cut(4);
        remove(sim, 4);
        sim.sleep(FAREWELL);
        sim.heal();
        until_removed(sim, 4);
    });
}

#[test]
fn a_recruit_that_has_missed_its_admission_and_applies_nothing_stays_removed() {
    Sim::test(|sim| {
        crash_while_joining(sim);
        sim.heal();
        sim.sleep(FAREWELL);
        assert_eq!(sim.members_at(until_leader(sim)).len(), 4);
        // It now needs a snapshot, and has no room for it.
        (0..600).for_each(|_| set(sim, "key", "value"));
        sim.limit_disk(4, Some(0));
        sim.start(4);
        sim.sleep(5 * FAREWELL);
        assert_eq!(sim.status(4).unwrap().applied, Index::ZERO);
        remove(sim, 4);
        until_removed(sim, 4);
        assert_eq!(sim.members_at(until_leader(sim)).len(), 3);
    });
}

/// Adds node 4 as `coracle member add` does.
fn add(sim: &Sim, through: u32) -> Result<Index, Failure> {
    let status = sim.client(&[4]).session().status(0).unwrap();
    let (member, address) = (status.member, sim.address(4));
    let sizes = match status.is_witness {
        true => Sizes::witness(DATAGRAM_BYTES),
        false => sim.members_at(through)[0].sizes,
    };
    let mut client = sim.client(&[through]);
    client.session().check_newcomer(&status, address)?;
    let add = Change::Add { member, sizes, address: encode(address), is_voter: true };
    client.session().change_members(add)
}

#[test]
fn a_node_keeps_waiting_when_adding_it_fails_and_can_be_added_again() {
    for program in [Spec::default().program, Program::Witness] {
        Sim::test(move |sim| {
            trio(sim);
            let leader = until_leader(sim);
            sim.start(sim.install(Spec { program, entry: Entry::Waits, ..Spec::default() }));
            until_logged(sim, 4, "Node 4 waits to be added");
            sim.partition(Partition::Split(1 << (leader - 1) | 1 << 3));
            assert!(add(sim, leader).is_err());
            assert_ne!(sim.status(4).unwrap().role, RoleName::Blank, "it has heard the leader");
            sim.heal();
            sim.sleep(Duration::from_secs(20));
            assert!(sim.runs(4));
            sim.start(4);
            sim.sleep(Duration::from_secs(20));
            assert!(sim.runs(4), "after a restart too");
            until_logged(sim, 4, "run `coracle member add` again");

            add(sim, until_leader(sim)).unwrap();
            until_voters(sim, &[1, 2, 3, 4]);
            assert!(
                matches!(add(sim, 1), Err(Failure::Refused(why)) if why.to_string().contains("already"))
            );
            sim.sleep(Duration::from_secs(1));
            remove(sim, 4);
            until_removed(sim, 4);
        });
    }
}

#[test]
fn a_node_that_has_joined_gets_its_place_back_after_a_start_with_an_empty_directory() {
    Sim::test(|sim| {
        trio(sim);
        join(sim, 1, true);
        until_voters(sim, &[1, 2, 3, 4]);
        let own = sim.status(4).unwrap().member;
        let holder = || {
            let members = sim.members_at(until_leader(sim)).into_iter();
            let ours: Vec<_> = members.filter(|it| it.member.id == own.id).collect();
            (ours.len() == 1 && ours[0].part == Part::Voter).then(|| ours[0].member)
        };
        sim.kill(4);
        let directory = sim.image(4);
        sim.wipe(4);
        sim.start(4);
        sim.until("the empty directory has the vote", || holder().is_some_and(|it| it != own));
        sim.sleep(FAREWELL);
        sim.kill(4);
        sim.restore(4, directory);
        sim.start(4);
        sim.until("the own directory has it again", || !sim.runs(4) || holder() == Some(own));
        assert_eq!(sim.exit(4), None);
    });
}

#[test]
fn a_node_that_was_removed_and_hears_nobody_is_told_what_to_do() {
    Sim::test(|sim| {
        trio(sim);
        join(sim, 2, true);
        until_voters(sim, &[1, 2, 3, 4]);
        remove(sim, 4);
        until_removed(sim, 4);
        (1..=3).for_each(|id| sim.kill(id));
        // Their last datagrams must not reach it.
        sim.sleep(Duration::from_secs(1));
        sim.configure(4, |spec| {
            spec.entry = Entry::Forms { peers: Vec::new(), is_first_start: false }
        });
        sim.start(4);
        until_logged(sim, 4, "if it was removed, move its directory away");
    });
}

#[test]
fn a_node_that_is_removed_while_it_restarts_ends_after_its_first_check() {
    Sim::test(|sim| {
        trio(sim);
        join(sim, 1, true);
        until_voters(sim, &[1, 2, 3, 4]);
        sim.sleep(FAREWELL);
        sim.start(4);
        remove(sim, 4);
        sim.sleep(Duration::from_secs(5));
        assert_eq!(sim.exit(4), Some(Exit::Removed));
    });
}
