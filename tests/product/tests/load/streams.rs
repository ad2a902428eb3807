//! Writers at a follower, whose commands cross a narrow or a lossy link to the leader.

use coracle::NodeId;
use coracle_devices::network::LinkConditions;
use coracle_devices::queue::Micros;
use coracle_machines::store::Response;
use coracle_server::internal::encoding::decode;
use coracle_server::internal::{HandleInternals, Submission, Submitted};
use coracle_store::Change;
use coracle_store::internal::direct;

use crate::links::{bottleneck, link, take_offered};
use crate::writers::{Writers, outcome};
use crate::{SECOND, defaults, node, play, term, trio};

#[test]
fn more_writers_at_a_follower_only_wait_longer() {
    for (megabits, queue) in [(10, 500), (10, 5), (2, 50)] {
        play(move |sim| {
            let [leader, follower] = trio(sim, &defaults());
            let (mut writers, before) = (Writers::new(sim, follower, 32, 900), term(sim));
            let hop = (node(follower), node(leader));
            sim.narrow(hop.0, hop.1, bottleneck(megabits, queue));
            for more in [0, 500 - 32] {
                writers.add(more);
                writers.run(sim, SECOND);
                take_offered(sim, hop);
                let counts = writers.run(sim, 2 * SECOND);
                let each = take_offered(sim, hop) / counts.done.max(1);
                println!(
                    "{megabits} Mbit/s, queue {queue} ms: {counts:?} in 2 s, {each} bytes each"
                );
                assert!(counts.done >= megabits * 250_000 / 900 * 6 / 10 && counts.failed == 0);
                assert!(each <= 1500);
            }
            assert_eq!(term(sim), before);
        });
    }
}

#[test]
fn random_loss_does_not_stop_a_stream() {
    play(|sim| {
        let [_, follower] = trio(sim, &defaults());
        let mut writers = Writers::new(sim, follower, 256, 16);
        let done = [0, 100, 300].map(|lost| {
            sim.set_conditions(link(2, lost));
            writers.run(sim, SECOND / 2);
            writers.run(sim, SECOND / 2).done
        });
        println!("a follower's writers with 0, 10 and 30 % lost: {done:?} in half a second");
        assert!(done[1] >= done[0] / 3 && done[2] >= done[0] / 10);
    });
}

#[test]
fn ordered_commands_of_4_kb_do_not_take_a_round_trip_each() {
    play(|sim| {
        let [_, follower] = trio(sim, &defaults());
        let change = Change::new().set("key", vec![7; 4000]);
        sim.client(&[1, 2, 3]).change(&change).unwrap();
        sim.set_conditions(link(20, 0));
        let (handle, bytes) = (sim.handle(follower).unwrap(), direct::encode_change(&change, None));
        let command = decode(bytes.as_ref().unwrap()).unwrap();
        let mut all: Vec<_> = (0..200).map(|_| handle.begin_command(&command)).collect();
        sim.serve_handles(follower);
        sim.sleep(SECOND);
        assert!(all.iter_mut().all(|it| matches!(outcome(it), Some(Ok(_)))));
    });
}

#[test]
fn commands_of_a_few_datagrams_fill_a_narrow_link_and_cross_it_once() {
    for (bytes, lost) in [(1200, 0), (4000, 0), (60_000, 0), (4000, 200)] {
        play(move |sim| {
            let [leader, follower] = trio(sim, &defaults());
            let (mut writers, hop) =
                (Writers::new(sim, follower, 256, bytes), (node(follower), node(leader)));
            sim.set_conditions(link(10, lost));
            sim.narrow(hop.0, hop.1, bottleneck(4, 100));
            writers.run(sim, 3 * SECOND);
            take_offered(sim, hop);
            let counts = writers.run(sim, 4 * SECOND);
            let (useful, sent) = (counts.done * bytes as u64, take_offered(sim, hop));
            println!("{bytes} bytes, {lost} ‰ lost: {counts:?}, {useful} of {sent} bytes");
            // The link carries 2 MB in that time.
            assert!(useful >= if lost == 0 { 1_200_000 } else { 400_000 } && counts.failed == 0);
            assert!(lost > 0 || sent <= useful / 10 * 15);
        });
    }
}

#[test]
fn commands_of_all_lengths_keep_their_order_through_loss_and_changes_of_leader() {
    play(|sim| {
        let [_, id] = trio(sim, &defaults());
        let mut client = sim.client(&[1, 2, 3]);
        client.change(&Change::new().set("last", "0").set("key", vec![7; 80_000])).unwrap();
        let handle = sim.handle(id).unwrap();
        sim.set_conditions(LinkConditions { jitter: Micros(2000), doubled: 100, ..link(2, 150) });
        let mut all = Vec::new();
        for number in 1..=600_usize {
            let length = if number % 100 == 1 { 60_000 + 40 * number } else { number * 997 % 5000 };
            let change = Change::new().if_value("last", (number - 1).to_string());
            let change = change.set("last", number.to_string()).set("key", vec![7; length]);
            let bytes = direct::encode_change(&change, None).unwrap();
            all.push(handle.begin_command(&decode(&bytes).unwrap()));
            if number % 100 == 0 {
                sim.serve_handles(id);
                sim.sleep(SECOND / 5);
                let next = u32::try_from(number / 100 % 3 + 1).unwrap();
                // Under this loss a handover may fail, and still end the term.
                let _or_election = client.session().transfer(Some(NodeId(next)));
            }
        }
        for mut pending in all {
            let outcome = loop {
                match outcome(&mut pending) {
                    Some(outcome) => break outcome,
                    None => sim.sleep(SECOND / 100),
                }
            };
            assert_eq!(outcome, Ok(Response::Done));
        }
        assert!(term(sim).0 > 4);
    });
}

#[test]
fn fragments_that_keep_arriving_do_not_time_out() {
    play(|sim| {
        let [leader, follower] = trio(sim, &defaults());
        let handle = sim.handle(follower).unwrap();
        let bytes =
            direct::encode_change(&Change::new().set("key", vec![7; 60_000]), None).unwrap();
        let mut client = sim.client(&[1, 2, 3]);
        client.change(&Change::new().set("key", vec![7; 2000])).unwrap();
        let run = |limit| {
            let mut pending = handle.submit(Submission::new(bytes.clone()).within(limit));
            sim.serve_handles(follower);
            sim.sleep(5 * SECOND);
            assert!(matches!(outcome(&mut pending), Some(Ok(Submitted::Applied { .. }))));
        };
        run(SECOND);
        sim.narrow(node(follower), node(leader), bottleneck(1, 100));
        run(SECOND / 4);
    });
}

#[test]
fn the_fragments_of_newer_commands_do_not_delay_a_timeout() {
    play(|sim| {
        let [leader, follower] = trio(sim, &defaults());
        let handle = sim.handle(follower).unwrap();
        let change = Change::new().set("key", vec![7; 2000]);
        sim.client(&[1, 2, 3]).change(&change).unwrap();
        // This opens the window.
        let mut writers = Writers::new(sim, follower, 64, 2000);
        writers.run(sim, SECOND);
        drop(writers);
        sim.sleep(SECOND);
        sim.cut_one_way(follower, leader);
        let bytes = direct::encode_change(&change, None).unwrap();
        let mut pending = [(); 6].map(|()| {
            let pending = handle.submit(Submission::new(bytes.clone()).within(SECOND / 4));
            sim.serve_handles(follower);
            sim.sleep(SECOND / 10);
            pending
        });
        assert!(outcome(&mut pending[0]).is_some());
    });
}
