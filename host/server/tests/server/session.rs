//! Sessions on a simulated transport.

mod world;

use std::time::Duration;

use coracle::{Condition, EntryId, Epoch, Index, NodeId, RoleName, Sizes, Term, Ticks};
use coracle_server::internal::SessionInternals;
use coracle_server::{Cause, Failure, Session};
use world::{State, World};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_session_runs_in_virtual_time_and_repeats_exactly() {
    let run = || {
        let world = World::of(&[3, 1, 2]);
        world.state().nodes.remove(&1);
        let mut session = world.session(&[1, 2, 3]);
        assert_eq!(session.change::<u8>([5]).unwrap().1, 5);
        world.state().nodes.clear();
        let before = session.now();
        session.limit(600 * SECOND);
        assert_eq!(session.change::<u8>([6]).unwrap_err().status(), 3);
        assert_eq!(session.now() - before, 600 * SECOND);
        std::mem::take(&mut world.state().sent)
    };
    assert!(run() == run());
}

#[test]
fn all_members_are_asked_at_once_from_one_socket() {
    let world = World::of(&[1, 2, 3, 4, 5]);
    world.state().nodes.retain(|id, _| ![2, 4].contains(id));
    let mut session = world.session(&[1]);
    let statuses = session.statuses(SECOND).unwrap();
    let ids: Vec<_> = statuses.iter().map(|status| status.member.id.0).collect();
    assert_eq!((ids, session.now()), (vec![1, 3, 5], SECOND));
    assert_eq!(world.state().sockets, 2, "the session's own, and one for all members");
}

#[test]
fn reports_of_closed_ports_end_neither_a_command_nor_a_survey() {
    let world = World::of(&[3, 1, 2]);
    world.state().reports_closed_ports = true;
    world.state().nodes.remove(&1);
    let mut session = world.session(&[1, 2, 3]);
    assert_eq!(session.change::<u8>([5]).unwrap().1, 5);
    assert_eq!(session.statuses(SECOND).unwrap().len(), 2);
    assert!(world.state().sent.iter().any(|(_, port, _)| *port == 1));
}

fn read(session: &mut Session) -> Result<(), Failure> {
    session.query(&0_u8, |_| Some(()))
}

fn ports(session: &Session) -> Vec<u16> {
    session.servers().iter().map(|server| server.address.port()).collect()
}

#[test]
fn a_session_follows_members_that_are_replaced_one_by_one() {
    let world = World::of(&[1, 2, 3]);
    let mut session = world.session(&[1, 2, 3]);
    let mut idle = session.with_servers(session.servers()).unwrap();
    // The leader goes last, so that no request fails before all three have gone.
    for members in [[1, 2, 4], [1, 5, 4], [6, 5, 4], [6, 7, 4], [6, 7, 8], [9, 7, 8]] {
        world.state().form(&members);
        session.sleep(SECOND);
        assert_eq!(session.change::<u8>([5]).unwrap().1, 5, "{members:?}");
    }
    assert_eq!(ports(&session), [1, 2, 3, 7, 8, 9], "former members are dropped unless given");
    read(&mut idle).unwrap();
}

#[test]
fn a_session_stays_with_its_server_while_that_is_a_member() {
    let world = World::of(&[1, 2, 3]);
    let mut session = world.session(&[1]);
    session.sleep(SECOND);
    read(&mut session).unwrap();
    world.state().form(&[2, 1, 3]);
    world.state().nodes.remove(&1);
    read(&mut session).unwrap_err();
    assert_eq!((session.cause(), ports(&session)), (Some(&Cause::Unreachable), vec![1]));
    world.state().form(&[2, 3, 4]);
    read(&mut session).unwrap();
    assert_eq!(session.cause(), None);
}

#[test]
fn a_session_neither_reads_nor_writes_another_cluster_at_a_members_address() {
    for was_in_use in [false, true] {
        let world = World::of(&[1, 2, 3]);
        world.state().members[2].sizes = Sizes::witness(1200);
        let mut session = world.session(&[3]);
        if was_in_use {
            read(&mut session).unwrap();
        }
        world.state().nodes.get_mut(&1).unwrap().epoch = Epoch(8);
        let index = world.state().index;
        read(&mut session).unwrap_err();
        session.change::<u8>([5]).unwrap_err();
        assert_eq!((world.state().index, ports(&session)), (index, vec![3, 2]));

        // It is the same cluster, formed again, once the given server has joined it.
        world.state().nodes.values_mut().for_each(|node| node.epoch = Epoch(8));
        let is_told = read(&mut session).is_err_and(|it| it.why().contains("formed again"));
        assert_eq!(is_told, was_in_use);
        read(&mut session).unwrap();
    }
}

#[test]
fn a_short_outage_does_not_drive_a_session_from_a_forwarded_port() {
    for limit in (300..1500).step_by(50).map(Duration::from_millis) {
        // An outage at the very end is indistinguishable from a server that has left.
        for start in (0..8).map(|tenths| limit * tenths / 10) {
            let world = World::of(&[1, 2, 3]);
            let mut state = world.state();
            let leader = state.nodes[&1];
            state.nodes.insert(9, leader);
            (state.is_stuck, state.outage) = (true, start..start + SECOND / 20);
            drop(state);
            let mut session = world.session(&[9]);
            session.limit(limit);
            read(&mut session).unwrap_err();
            assert_eq!(ports(&session), [9], "an outage at {start:?} of {limit:?}");
        }
    }
}

#[test]
fn a_membership_change_waits_for_another_for_half_its_limit() {
    for (millis, is_done) in [(1800, true), (2100, false)] {
        let world = World::of(&[1, 2, 3]);
        world.state().changing_until = Some(Duration::from_millis(millis));
        let mut session = world.session(&[1]);
        session.limit(4 * SECOND);
        let result = session.change_members(coracle::Change::Demote(NodeId(3)));
        let refused = Failure::refused("another change of the members is in progress");
        assert_eq!(result.err(), (!is_done).then_some(refused));
    }
}

#[test]
fn a_transfer_waits_for_a_membership_change() {
    let world = World::of(&[1, 2, 3]);
    world.state().changing_until = Some(SECOND);
    let mut session = world.session(&[1, 2, 3]);
    assert_eq!(session.transfer(Some(NodeId(2))), Ok(NodeId(2)));
    assert!(session.now() >= SECOND);
}

#[test]
fn a_change_that_may_have_waited_for_its_own_first_copy_is_never_called_refused() {
    for deposed_at in [None, Some(SECOND)] {
        let world = World::of(&[1, 2, 3]);
        let mut state = world.state();
        state.loses_change_reply = true;
        (state.changing_until, state.deposed_at) = (Some(Duration::MAX), deposed_at);
        drop(state);
        let result = world.session(&[1]).change_members(coracle::Change::Demote(NodeId(3)));
        assert!(matches!(result, Err(Failure::Unknown(_))), "{result:?}");
    }
}

#[test]
fn a_patient_session_sends_a_query_once() {
    let world = World::default();
    let mut session = world.session(&[1]);
    session.limit(Duration::from_millis(400));
    let count = |session: &mut Session| {
        assert!(matches!(session.ask(&0_u8, |_| Some(())), Err(Failure::Refused(_))));
        std::mem::take(&mut world.state().sent).len()
    };
    assert!(count(&mut session) > 1);
    session.pace(SECOND, SECOND);
    assert_eq!(count(&mut session), 1);
}

#[test]
fn a_held_query_starts_no_survey_when_a_witness_redirects_its_repetition() {
    let world = World::of(&[1, 2, 3]);
    world.state().is_stuck = true;
    let mut session = world.session(&[1, 3]);
    session.pace(SECOND, SECOND);
    session.limit(2 * SECOND);
    read(&mut session).unwrap_err();
    let asked: Vec<_> = world.state().sent.iter().map(|(_, port, _)| *port).collect();
    assert!(asked.starts_with(&[1, 3]) && asked.len() <= 4, "{asked:?}");
}

#[test]
fn a_late_held_query_adds_few_datagrams_to_the_load() {
    let world = World::default();
    let mut session = world.session(&[1]);
    session.pace(SECOND, SECOND);
    session.limit(3 * SECOND);
    read(&mut session).unwrap_err();
    // At most four queries, and as many status requests.
    assert!((5..=8).contains(&world.state().sent.len()));
}

#[test]
fn related_sessions_refresh_the_members_once() {
    let world = World::of(&[1, 2, 3]);
    let first = world.session(&[1]);
    let sessions = [(); 10].map(|()| first.with_servers(first.servers()).unwrap());
    world.state().now += SECOND;
    for mut session in sessions {
        read(&mut session).unwrap();
    }
    assert_eq!(world.state().sent.len(), 10 + 1);
}

#[test]
fn a_slowly_paced_query_at_a_witness_finds_the_servers() {
    let world = World::of(&[1, 2, 3]);
    world.state().members[2].sizes = Sizes::witness(1200);
    let mut session = world.session(&[3]);
    session.pace(SECOND, SECOND);
    session.limit(SECOND);
    read(&mut session).unwrap();
    assert_eq!(ports(&session), [3, 1, 2]);

    let mut related = session.with_servers(&session.servers()[..1]).unwrap();
    related.pace(SECOND, SECOND);
    world.state().sent.clear();
    read(&mut related).unwrap();
    assert_eq!(world.state().sent.len(), 1, "a related session needs no survey");
}

#[test]
fn a_session_does_not_follow_into_another_cluster() {
    let world = World::of(&[1, 2, 3]);
    let mut session = world.session(&[1]);
    session.sleep(SECOND);
    read(&mut session).unwrap();
    world.state().form(&[2, 7, 8]);
    world.state().nodes.values_mut().for_each(|node| node.epoch.0 += 1);
    session.change::<u8>([5]).unwrap_err();
    assert_eq!(ports(&session), [1]);
}

#[test]
fn an_idle_cluster_is_not_asked_for_its_members_again() {
    let world = World::of(&[1, 2, 3]);
    let mut session = world.session(&[1, 2, 3]);
    for _ in 0..10 {
        session.sleep(SECOND);
        read(&mut session).unwrap();
    }
    assert_eq!(world.state().sent.len(), 10 + 1);
}

/// The cause and the text of a read that fails after `fault`.
fn failure_after(fault: impl FnOnce(&mut State)) -> (Cause, String) {
    let world = World::of(&[1, 2, 3]);
    fault(&mut world.state());
    let mut session = world.session(&[1]);
    let why = read(&mut session).unwrap_err().why();
    assert_eq!(session.now(), 3 * SECOND, "finding the cause takes no extra time");
    (session.cause().unwrap().clone(), why)
}

fn without_leader(state: &mut State, condition: Condition) {
    for node in state.nodes.values_mut() {
        (node.role, node.leader, node.condition) = (RoleName::Follower, None, condition);
    }
}

#[test]
fn a_leader_that_has_just_lost_its_majority_is_not_called_silent() {
    let (cause, why) = failure_after(|state| {
        state.is_stuck = true;
        state.nodes.retain(|id, _| *id == 1);
    });
    assert_eq!(cause, Cause::NoMajority { silent: vec![NodeId(2), NodeId(3)], voters: 3 });
    assert_eq!(why, "no answer within 3 s (no majority, with 2 of 3 voters missing)");
}

#[test]
fn a_timeout_names_its_cause() {
    let cause = |fault: fn(&mut State)| failure_after(fault).0;
    assert_eq!(cause(|state| state.nodes.clear()), Cause::Unreachable);
    assert_eq!(cause(|state| state.is_stuck = true), Cause::Unanswered);
    assert_eq!(cause(|state| without_leader(state, Condition::Ready)), Cause::NoLeader);
    assert_eq!(cause(|state| without_leader(state, Condition::Halted)), Cause::Halted);
    let blank = |state: &mut State| {
        state.members.clear();
        without_leader(state, Condition::Blank);
    };
    assert_eq!(cause(blank), Cause::NotFormed);
    let hung = |state: &mut State| {
        state.is_stuck = true;
        state.nodes.get_mut(&2).unwrap().unwritten_for = Ticks(2_000_000);
    };
    assert_eq!(cause(hung), Cause::Disk { node: NodeId(2), is_full: false });
    let outgrown = |state: &mut State| {
        state.is_stuck = true;
        state.nodes.get_mut(&1).unwrap().is_full = true;
    };
    assert_eq!(cause(outgrown), Cause::StateTooLarge { node: NodeId(1) });
    let behind = |state: &mut State| {
        without_leader(state, Condition::Ready);
        state.nodes.remove(&2);
        state.members[2].sizes = Sizes::witness(1200);
        let witness = state.nodes.get_mut(&3).unwrap();
        witness.is_witness = true;
        witness.last = EntryId { term: Term(2), index: Index(9) };
    };
    assert_eq!(cause(behind), Cause::OutOfDate { waits_for: vec![NodeId(2)] });
}
