//! Sessions on a simulated transport.

mod world;

use std::time::Duration;

use world::World;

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
