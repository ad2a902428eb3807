//! The first start of nodes with disks, without some of them.

use coracle::{Part, RoleName, Ticks, Timing};
use coracle_product::{Entry, Sim, Spec};

use crate::{SECOND, get, role, set, until_leader, until_logged, until_settled, until_voters};

fn install(sim: &Sim, count: u32, is_first_start: bool, spec: &Spec) {
    let entry = Entry::Forms { peers: (1..=count).collect(), is_first_start };
    (0..count).for_each(|_| _ = sim.install(Spec { entry: entry.clone(), ..spec.clone() }));
}

#[test]
fn two_of_three_start_and_the_third_takes_the_place_of_the_absent_one() {
    Sim::test(|sim| {
        install(sim, 3, true, &Spec::default());
        sim.start(1);
        until_logged(sim, 1, "it starts the cluster for the first time");
        until_logged(sim, 1, "waiting for");
        assert_eq!(role(sim, 1), RoleName::Blank);
        sim.start(2);
        set(sim, "key", "first");
        let listing = sim.client(&[1, 2]).session().listing(SECOND).unwrap();
        let [_, _, absent] = listing.list.members[..] else { panic!("{listing}") };
        assert!(absent.part == Part::Voter && !absent.member.has_incarnation());
        assert!(listing.to_string().contains("3 voter, absent from the first start"), "{listing}");
        assert!(serde_json::to_value(&listing).unwrap()["members"][2]["incarnation"].is_null());

        sim.configure(3, Spec::end_first_start);
        sim.start(3);
        until_logged(sim, 3, "it is new, or has lost its data");
        until_voters(sim, &[1, 2, 3]);
        sim.kill(1);
        set(sim, "key", "second");
        sim.start(1);
        until_settled(sim);
        (1..=3).for_each(|id| assert_eq!(get(sim, id, "key").unwrap(), "second"));
    });
}

#[test]
fn without_the_option_nodes_wait_for_all() {
    Sim::test(|sim| {
        install(sim, 3, false, &Spec::default());
        (1..=2).for_each(|id| sim.start(id));
        for id in 1..=2 {
            until_logged(sim, id, "or a majority in a first start");
            assert_eq!(role(sim, id), RoleName::Blank);
        }
        sim.start(3);
        until_leader(sim);
    });
}

#[test]
fn three_nodes_serve_within_a_second_of_the_last_start() {
    for has_disk in [false, true] {
        Sim::test(move |sim| {
            install(sim, 3, false, &Spec { has_disk, ..Spec::default() });
            (1..=2).for_each(|id| sim.start(id));
            sim.sleep(3 * SECOND);
            let start = sim.now();
            sim.start(3);
            set(sim, "key", "first");
            assert!(sim.now() < start + SECOND, "from {start:?} to {:?}", sim.now());
        });
    }
}

#[test]
fn latecomers_vote_within_a_second_even_with_slow_heartbeats() {
    Sim::test(|sim| {
        install(sim, 5, true, &Spec { timing: Timing::quiet(Ticks(1_000_000)), ..Spec::default() });
        (1..=3).for_each(|id| sim.start(id));
        until_leader(sim);
        (4..=5).for_each(|id| sim.start(id));
        sim.sleep(SECOND);
        (1..=2).for_each(|id| sim.crash(id));
        until_leader(sim);
        set(sim, "key", "three of five");
    });
}
