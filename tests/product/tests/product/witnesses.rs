//! Two servers and a witness.

use coracle::{Key, NodeId};
use coracle_product::{Entry, Exit, Program, Sim, Spec};
use coracle_server::internal::address::encode;
use coracle_server::{Cause, Keyring};
use coracle_store::{Change, Client, Cursor, StoreError};

use crate::{
    SECOND, get, hand_to, set, status, two_and_a_witness, until_logged, until_voters, warns,
};

/// Waits until a server leads with this number of copies.
fn leader_with(sim: &Sim, copies: u8) -> u32 {
    let has_them = |id: &u32| status(sim, *id).copies == Some(copies);
    sim.until("a server leads with these copies", || sim.leader().filter(has_them).is_some());
    sim.leader().unwrap()
}

#[test]
fn each_member_may_be_lost_and_only_a_witness_without_a_disk_is_replaced() {
    for has_disk in [true, false] {
        Sim::test(move |sim| {
            two_and_a_witness(sim, &Spec { has_disk, ..Spec::default() });
            let before = status(sim, 3).member;
            for (round, id) in [1, 2, 3, 2, 1].into_iter().enumerate() {
                sim.kill(id);
                set(sim, "key", &round.to_string());
                if id != 3 {
                    let leader = leader_with(sim, 1);
                    assert_eq!(leader, 3 - id);
                    until_logged(sim, leader, "for gone: from now on new commands have 1 copy");
                    assert!(warns(sim, leader, "one_copy"));
                }
                sim.start(id);
                until_voters(sim, &[1, 2, 3]);
                let leader = leader_with(sim, 2);
                sim.until("the witness follows", || status(sim, 3).leader == Some(NodeId(leader)));
                assert_eq!(get(sim, leader, "key"), Some(round.to_string()));
            }
            assert_eq!(status(sim, 3).member == before, has_disk);
        });
    }
}

#[test]
fn a_learner_that_is_up_to_date_does_not_hide_why_no_server_can_lead() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec::default());
        let entry = Entry::Joins { via: vec![1, 2], is_voter: false };
        sim.start(sim.install(Spec { entry, ..Spec::default() }));
        sim.until("the learner follows", || status(sim, 4).commit.0 > 0);
        hand_to(sim, 2);
        sim.kill(1);
        leader_with(sim, 1);
        set(sim, "key", "value");
        sim.sleep(SECOND);
        sim.kill(2);
        let expect = |cause: Cause| {
            sim.sleep(10 * SECOND);
            let error = sim.client(&[1]).change(&Change::new().delete("key")).unwrap_err();
            assert!(error.to_string().contains(&format!("({cause})")), "{error}");
        };
        sim.start(1);
        expect(Cause::OutOfDate { waits_for: vec![NodeId(2)] });
        sim.kill(4);
        expect(Cause::OutOfDate { waits_for: vec![NodeId(2)] });
        sim.wipe(2);
        [2, 4].into_iter().for_each(|id| sim.start(id));
        expect(Cause::Halted);
    });
}

#[test]
fn no_empty_cluster_forms_after_a_power_cut_if_both_servers_lack_their_directories() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec::default());
        set(sim, "key", "kept");
        let restart = |has_disk| {
            (1..=3).for_each(|id| sim.kill(id));
            (1..=2).for_each(|id| sim.configure(id, |spec| spec.has_disk = has_disk));
            (1..=3).for_each(|id| sim.start(id));
        };
        restart(false);
        until_logged(sim, 3, "To start an empty cluster instead, move this witness's data");
        sim.sleep(10 * SECOND);
        assert_eq!(sim.leader(), None);
        restart(true);
        assert_eq!(get(sim, leader_with(sim, 2), "key").unwrap(), "kept");

        restart(false);
        sim.kill(3);
        sim.wipe(3);
        sim.start(3);
        assert_eq!(get(sim, leader_with(sim, 2), "key"), None);
    });
}

#[test]
fn sealed_datagrams_reach_a_witness_too() {
    Sim::test(|sim| {
        let keys = Keyring::new(&[Key::Member([1; 32])]);
        two_and_a_witness(sim, &Spec { keys: Some(keys.clone()), ..Spec::default() });
        let mut client =
            Client::new(sim.session_on(sim.add_client_host(), &[1, 2, 3], Some(&keys)));
        client.change(&Change::new().set("key", "first")).unwrap();
        sim.kill(1);
        client.change(&Change::new().set("key", "second")).unwrap();
        assert_eq!(leader_with(sim, 1), 2);
    });
}

#[test]
fn a_server_that_needs_two_copies_takes_no_commands_alone() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec { copies: 2, ..Spec::default() });
        set(sim, "key", "first");
        sim.kill(1);
        let leader = leader_with(sim, 1);
        until_logged(sim, leader, "it accepts no commands until another one is back");
        assert!(warns(sim, leader, "too_few_copies"));
        let mut client = sim.client(&[1, 2, 3]);
        client.change(&Change::new().set("key", "alone")).unwrap_err();
        assert_eq!(client.session().cause(), Some(&Cause::TooFewCopies));
        sim.start(1);
        set(sim, "key", "second");
    });
}

#[test]
fn a_witness_reports_the_members_and_does_not_claim_to_hear_a_dead_server() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec::default());
        set(sim, "key", "first");
        let dead = leader_with(sim, 2) as usize - 1;
        sim.kill(leader_with(sim, 2));
        sim.until("its report is true", || {
            let report = sim.client(&[3]).session().report().unwrap();
            let form = serde_json::to_value(report).unwrap();
            let heard = |place: usize| &form["peers"][place]["heard"];
            form["members"] == 3 && heard(dead) == "earlier" && heard(1 - dead) == "now"
        });
    });
}

#[test]
fn a_client_that_reaches_only_the_witness_says_so() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec::default());
        set(sim, "key", "first");
        (1..=2).for_each(|id| sim.crash(id));
        let error = sim.client(&[3]).value("key").unwrap_err().to_string();
        assert!(error.contains("only witnesses answer, and they are no majority"), "{error}");
    });
}

#[test]
fn a_client_names_the_server_that_an_outdated_one_waits_for() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec::default());
        set(sim, "key", "first");
        sim.kill(1);
        set(sim, "key", "second");
        sim.kill(2);
        sim.start(1);
        until_logged(sim, 1, "Node 1 is out of date and cannot lead");
        let mut client = sim.client(&[1, 2, 3]);
        client.value("key").unwrap_err();
        assert_eq!(
            client.session().cause(),
            Some(&Cause::OutOfDate { waits_for: vec![NodeId(2)] })
        );
    });
}

#[test]
fn a_witness_that_has_joined_is_found_after_a_move() {
    Sim::test(|sim| {
        sim.cluster(2, &Spec::default());
        let entry = Entry::Joins { via: vec![1], is_voter: true };
        sim.start(sim.install(Spec { program: Program::Witness, entry, ..Spec::default() }));
        until_voters(sim, &[1, 2, 3]);
        sim.sleep(SECOND);
        hand_to(sim, 2);
        relocate(sim, 3);
        sim.until("it is listed there", || sim.members_at(2)[2].address == encode(sim.address(3)));
        sim.until("it follows", || status(sim, 3).leader.is_some());
    });
}

fn relocate(sim: &Sim, id: u32) {
    sim.stop(id);
    sim.relocate(id);
    sim.start(id);
}

/// Moves both servers, so that the witness's options name no running node.
fn move_servers(sim: &Sim) {
    for id in 1..=2 {
        relocate(sim, id);
        sim.until("it is listed there", || {
            let listed = sim.leader().map(|leader| sim.members_at(leader)).unwrap_or_default();
            listed.iter().any(|it| it.address == encode(sim.address(id)))
        });
        hand_to(sim, id);
        sim.until("the witness follows", || status(sim, 3).leader == Some(NodeId(id)));
        sim.sleep(SECOND);
    }
}

#[test]
fn a_witness_that_moves_after_its_servers_still_gives_them_a_majority() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec::default());
        move_servers(sim);
        (2..=3).for_each(|id| sim.crash(id));
        sim.relocate(3);
        sim.start(3);
        sim.until("the other server leads", || sim.leader() == Some(1));
        set(sim, "key", "served");
    });
}

#[test]
fn a_witness_that_was_down_learns_of_its_removal_from_servers_that_have_moved() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec::default());
        move_servers(sim);
        sim.crash(3);
        sim.client(&[1, 2]).session().change_members(coracle::Change::Remove(NodeId(3))).unwrap();
        sim.sleep(5 * SECOND);
        sim.start(3);
        sim.until("it ends", || sim.exit(3) == Some(Exit::Removed));
    });
}

#[test]
fn a_witness_that_has_joined_is_found_after_a_move_while_nobody_leads() {
    for keys in [None, Some(Keyring::new(&[Key::Member([1; 32])]))] {
        Sim::test(move |sim| {
            let spec = Spec { keys, ..Spec::default() };
            sim.cluster(2, &spec);
            let entry = Entry::Joins { via: vec![1], is_voter: true };
            sim.start(sim.install(Spec { program: Program::Witness, entry, ..spec }));
            until_voters(sim, &[1, 2, 3]);
            sim.sleep(SECOND);
            [1, 3].into_iter().for_each(|id| sim.crash(id));
            sim.until("nobody leads", || status(sim, 2).leader.is_none());
            sim.relocate(3);
            sim.start(3);
            sim.until("the other server leads", || sim.leader() == Some(2));
        });
    }
}

#[test]
fn a_backup_that_was_taken_through_a_witness_can_be_restored() {
    for has_versions in [false, true] {
        Sim::test(move |sim| {
            two_and_a_witness(sim, &Spec::default());
            let mut writer = sim.client(&[1, 2]);
            if has_versions {
                writer.need_versions().unwrap();
            }
            let written = writer.change(&Change::new().set("key", "kept")).unwrap().version();
            let backup = sim.client(&[3]).backup().unwrap();
            assert!(backup.last().index.0 >= written, "{backup:?}");
            (1..=3).for_each(|id| sim.kill(id));
            sim.restore_backup(1, &backup);
            let alone = Entry::Forms { peers: Vec::new(), is_first_start: false };
            sim.configure(1, |spec| spec.entry = alone);
            sim.start(1);
            assert_eq!(get(sim, 1, "key").as_deref(), Some("kept"));
        });
    }
}

#[test]
fn a_watch_through_a_witness_starts_at_any_applied_index_but_not_beyond() {
    Sim::test(|sim| {
        two_and_a_witness(sim, &Spec::default());
        let mut writer = sim.client(&[1, 2]);
        writer.need_versions().unwrap();
        // The new leader's first entry leaves the store's version behind the log.
        let leader = 3 - leader_with(sim, 2);
        hand_to(sim, leader);
        writer.value("key").unwrap();
        let version = status(sim, leader).applied.0 + 1;
        let watch =
            |version| sim.client(&[3]).watch("key", false, Some(Cursor { version, skip: 0 }));
        assert_eq!(watch(version).err(), None);
        assert_eq!(watch(version + 100).err(), Some(StoreError::FormedAnew));
    });
}
