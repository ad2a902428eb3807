//! What crosses a narrow link, a lossy one, and one to a slow disk.

use std::time::Duration;

use coracle_devices::network::{Address, Bottleneck, LinkConditions};
use coracle_devices::queue::Micros;
use coracle_product::{Entry, FAIR, Sim, Spec};
use coracle_store::{Change, Client};

use crate::writers::Writers;
use crate::{SECOND, defaults, node, play, term, trio};

/// Links as Mbit/s, and their round trips and queues in milliseconds.
const LINKS: [(u64, u64, u64); 6] =
    [(1, 0, 100), (1, 20, 20), (10, 0, 5), (10, 20, 20), (100, 0, 20), (100, 20, 100)];

#[test]
fn a_long_value_crosses_each_hop_of_a_narrow_link_about_once() {
    for (megabits, round_trip, queue) in LINKS {
        play(move |sim| {
            let [leader, follower] = trio(sim, &defaults());
            let host = sim.add_client_host();
            let hops = [(Address::Client(host), node(leader)), (node(leader), node(follower))];
            sim.set_conditions(link(round_trip, 0));
            narrow_followers(sim, leader, megabits, queue);
            sim.narrow(hops[0].0, hops[0].1, bottleneck(megabits, queue));
            let mut client = Client::new(sim.session_on(host, &[leader], None));
            let (value, before) = (vec![7; 1_000_000], term(sim));

            // It is the cluster's first long value.
            client.change(&Change::new().set("long", value.clone())).unwrap();
            sim.until("the follower has it", || has_caught_up(sim, follower));
            let set = hops.map(|hop| take_offered(sim, hop));
            assert!(client.value("long").unwrap() == Some(value));
            let get = [hops[0], (hops[0].1, hops[0].0)].map(|hop| take_offered(sim, hop));
            println!(
                "{megabits} Mbit/s, {round_trip} ms, queue {queue} ms: set {set:?}, get {get:?}"
            );
            assert!(set.into_iter().chain(get).all(|bytes| bytes <= 1_300_000));
            assert_eq!(term(sim), before);
        });
    }
}

#[test]
fn a_follower_catches_up_over_a_narrow_link_without_flooding_it() {
    // With a disk it gets stored entries, and without one a snapshot.
    for (has_disk, (megabits, round_trip, queue)) in [true, false].into_iter().cycle().zip(LINKS) {
        play(move |sim| {
            let [leader, follower] =
                trio(sim, &Spec { has_disk, log: (256 << 10, 1024), ..defaults() });
            let mut client = sim.client(&[leader]);
            client.change(&Change::new().set("first", [7; 2000])).unwrap();
            sim.cut(follower);
            for key in 0..20 {
                client.change(&Change::new().set(format!("{key}"), vec![7; 100_000])).unwrap();
            }
            sim.heal();
            sim.set_conditions(link(round_trip, 0));
            sim.narrow(node(leader), node(follower), bottleneck(megabits, queue));
            sim.until("it has caught up", || has_caught_up(sim, follower));
            let sent = take_offered(sim, (node(leader), node(follower)));
            println!(
                "{megabits} Mbit/s, {round_trip} ms, queue {queue} ms, disk {has_disk}: {sent}"
            );
            assert!(sent <= 2_600_000);
        });
    }
}

#[test]
fn ordinary_writes_fill_a_link_with_a_short_queue() {
    for queue in [5, 20, 100] {
        play(move |sim| {
            let [leader, _] = trio(sim, &defaults());
            let (mut writers, before) = (Writers::new(sim, leader, 200, 900), term(sim));
            narrow_followers(sim, leader, 10, queue);
            writers.run(sim, SECOND / 2);
            let counts = writers.run(sim, SECOND);
            println!("10 Mbit/s, queue {queue} ms: {counts:?} in a second");
            // The link carries 1,280 of these a second.
            assert!(counts.done >= 1100 && counts.failed + counts.refused == 0);
            assert_eq!(term(sim), before);
        });
    }
}

#[test]
fn short_writes_that_fill_a_link_do_not_starve_a_long_one() {
    play(|sim| {
        let [leader, _] = trio(sim, &defaults());
        let mut writers = Writers::new(sim, leader, 200, 100);
        narrow_followers(sim, leader, 1, 100);
        let world = sim.clone();
        sim.spawn(move || _ = writers.run(&world, 60 * SECOND));
        sim.sleep(SECOND);
        let start = sim.now();
        sim.client(&[leader]).change(&Change::new().set("long", vec![7; 20_000])).unwrap();
        assert!(sim.now() < start + 4 * SECOND);
    });
}

#[test]
fn a_newcomer_whose_disk_hangs_gets_no_vote_for_its_receipts() {
    play(|sim| {
        sim.cluster(1, &defaults());
        let mut client = sim.client(&[1]);
        client.change(&Change::new().set("long", vec![7; 1_000_000])).unwrap();
        let entry = Entry::Joins { via: vec![1], is_voter: true };
        let id = sim.install(Spec { entry, ..defaults() });
        sim.narrow(node(1), node(id), bottleneck(10, 100));
        sim.start(id);
        sim.until("it has stored some", || sim.status(id).unwrap().durable.0 > 50);
        sim.hang_disk(id, 60 * SECOND);
        sim.sleep(3 * SECOND);
        client.change(&Change::new().set("short", "value")).unwrap();
        assert!(sim.now() < 30 * SECOND);
    });
}

#[test]
fn writers_of_4_kb_share_slow_syncs() {
    for sync in [40, 200].map(Duration::from_millis) {
        play(move |sim| {
            let [leader, follower] = trio(sim, &Spec { sync, ..defaults() });
            let mut writers = Writers::new(sim, leader, 200, 4000);
            sim.set_conditions(link(1, 0));
            writers.run(sim, 10 * sync);
            sim.narrow(node(leader), node(follower), bottleneck(10_000, 100));
            let counts = writers.run(sim, 20 * sync);
            let sent = take_offered(sim, (node(leader), node(follower)));
            println!("syncs of up to {sync:?}: {counts:?} in the time of 20, and {sent} bytes");
            assert!(counts.done >= 20 * 60 && counts.failed + counts.refused == 0);
            assert!(sent <= (counts.done + 200) * 4000 / 10 * 13);
        });
    }
}

#[test]
fn random_loss_does_not_close_the_window() {
    play(|sim| {
        let [leader, _] = trio(sim, &defaults());
        let mut writers = Writers::new(sim, leader, 64, 4000);
        let done = [0, 100, 300].map(|lost| {
            sim.set_conditions(link(2, lost));
            writers.run(sim, SECOND / 4);
            writers.run(sim, SECOND / 2).done
        });
        println!("4 KB values with 0, 10 and 30 % lost: {done:?} in half a second");
        assert!(done[1] >= done[0] / 3 && done[2] >= done[0] / 10);
    });
}

/// `lost` is in thousandths.
pub const fn link(round_trip_ms: u64, lost: u64) -> LinkConditions {
    LinkConditions { latency: Micros(50 + round_trip_ms * 500), jitter: Micros(0), lost, ..FAIR }
}

pub const fn bottleneck(megabits: u64, queue_ms: u64) -> Bottleneck {
    Bottleneck::new(megabits * 1_000_000, Micros(queue_ms * 1000))
}

pub fn narrow_followers(sim: &Sim, leader: u32, megabits: u64, queue_ms: u64) {
    for follower in (1..=3).filter(|id| *id != leader) {
        sim.narrow(node(leader), node(follower), bottleneck(megabits, queue_ms));
    }
}

/// The bytes sent to a narrow link since the last call, with all headers.
pub fn take_offered(sim: &Sim, hop: (Address, Address)) -> u64 {
    std::mem::take(&mut sim.net().bottlenecks.get_mut(&hop).unwrap().offered_bytes)
}

fn has_caught_up(sim: &Sim, id: u32) -> bool {
    let last = sim.leader().map(|leader| sim.status(leader).unwrap().last.index);
    Some(sim.status(id).unwrap().applied) == last
}
