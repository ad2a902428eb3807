//! More writers than a cluster can serve.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use coracle::{TableLimits, Ticks, Timing};
use coracle_machines::store::{Answer, Command, LeaseId, Query};
use coracle_product::{Sim, Spec};
use coracle_server::internal::encoding::encode;
use coracle_server::internal::{Class, HandleInternals, Submission, Submitted};
use coracle_store::internal::direct;

use crate::links::narrow_followers;
use crate::writers::{Writers, outcome};
use crate::{SECOND, defaults, play, term, trio};

/// A member has 30 commands in flight, and so commits about 500 a second.
fn saturable() -> Spec {
    let tables = TableLimits { sessions: 64, pending: 120 };
    Spec { sync: Duration::from_millis(40), tables, ..defaults() }
}

#[test]
fn a_hundred_times_the_writers_get_the_best_rate_and_end_no_lease() {
    for place in [0, 1] {
        play(move |sim| {
            let id = trio(sim, &saturable())[place];
            let (mut writers, before) = (Writers::new(sim, id, 60, 900), term(sim));
            writers.run(sim, SECOND);
            let best = writers.run(sim, 2 * SECOND);
            let slowest_renewal = renew_beside(sim, id);
            writers.add(6000 - 60);
            let onset = writers.run(sim, 4 * SECOND);
            let flooded = writers.run(sim, 8 * SECOND);
            println!("60 writers in 2 s: {best:?}; 6,000 in 8 s: {flooded:?}; {slowest_renewal:?}");
            assert!(best.refused == 0 && flooded.refused > 0);
            assert!(flooded.done / 4 >= best.done * 8 / 10);
            assert_eq!(onset.failed + flooded.failed, 0, "what is admitted succeeds");
            assert!(slowest_renewal.get() < SECOND / 10);
            assert_eq!(term(sim), before);
        });
    }
}

#[test]
fn behind_a_narrow_link_what_is_admitted_ends_before_its_client_gives_up() {
    for (megabits, count, bytes) in [(4, 60, 100_000), (2, 1000, 4000), (1, 1000, 900)] {
        play(move |sim| {
            let [leader, _] = trio(sim, &defaults());
            let mut writers = Writers::new(sim, leader, count, bytes);
            narrow_followers(sim, leader, megabits, 100);
            // Nothing is known about the link while the first of them are admitted.
            writers.run(sim, 20 * SECOND);
            let counts = writers.run(sim, 10 * SECOND);
            println!("{count} writers of {bytes} bytes at {megabits} Mbit/s: {counts:?} in 10 s");
            assert!(counts.failed == 0 && counts.slowest < 4 * SECOND);
            assert!(counts.done * bytes as u64 >= megabits * 1_250_000 * 8 / 10);
        });
    }
}

#[test]
fn an_election_refuses_nothing() {
    play(|sim| {
        let (election_min, election_max) = (Ticks(2_500_000), Ticks(3_000_000));
        let timing = Timing { election_min, election_max, ..saturable().timing };
        let [leader, follower] = trio(sim, &Spec { timing, ..saturable() });
        let mut writers = Writers::new(sim, follower, 200, 100);
        writers.run(sim, SECOND);
        sim.kill(leader);
        let counts = writers.run(sim, 6 * SECOND);
        assert!(counts.done > 200 && counts.refused + counts.failed == 0, "{counts:?}");
    });
}

#[test]
fn callers_of_the_library_wait_for_longer_than_their_patience_while_the_queue_moves() {
    play(|sim| {
        let [_, follower] = trio(sim, &saturable());
        let (handle, start) = (sim.handle(follower).unwrap(), sim.now());
        let set = Command::Set { key: b"key", value: b"value" };
        let mut all: Vec<_> = (0..5000).map(|_| handle.begin_command(&set)).collect();
        for pending in &mut all {
            sim.drive(follower, &handle, || outcome(pending), &|| ()).unwrap().unwrap();
        }
        assert!(sim.now() > start + 11 * SECOND, "{:?}", sim.now().saturating_sub(start));
    });
}

/// Renews a lease at a member's gateway, for ever. The result holds the longest wait so far.
fn renew_beside(sim: &Sim, id: u32) -> Rc<Cell<Duration>> {
    let (world, slowest) = (sim.clone(), Rc::new(Cell::new(Duration::ZERO)));
    let (handle, result) = (sim.handle(id).unwrap(), Rc::clone(&slowest));
    let mut grant = handle.submit(Submission::new(direct::encode_lease(3 * SECOND)));
    let granted = sim.drive(id, &handle, || outcome(&mut grant), &|| ()).unwrap();
    let Ok(Submitted::Applied { entry, .. }) = granted else { panic!("{granted:?}") };
    let query = encode(&<Query>::Renew(LeaseId(entry.index.0))).unwrap();
    sim.spawn(move || {
        loop {
            let (_admitted, start) =
                (handle.admission().admit(Class::Reserved).unwrap(), world.now());
            let mut renewal = handle.begin_renewal_within(SECOND, query.clone());
            let answer = world.drive(id, &handle, || outcome(&mut renewal), &|| ()).unwrap();
            let Ok(Submitted::Applied { response, .. }) = answer else { panic!("{answer:?}") };
            assert_eq!(response, encode(&Answer::Lease(Some(3000))).unwrap());
            slowest.set(slowest.get().max(world.now() - start));
            world.sleep(SECOND);
        }
    });
    result
}
