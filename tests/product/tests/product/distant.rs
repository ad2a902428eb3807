//! Snapshots for a member at the end of a long link.

use coracle_devices::network::LinkConditions;
use coracle_devices::queue::Micros;
use coracle_product::{FAIR, Sim, Spec, Trace};
use coracle_store::Change;

use crate::{SECOND, status, until_settled};

#[test]
fn a_snapshot_crosses_a_link_with_50_ms_of_round_trip_at_10_megabytes_per_second() {
    Sim::test(|sim| {
        let (rate, chunks_per_chunk) = transfer(sim, 20, WINDOW, DISTANT, |_| ());
        println!("{rate:.1} MB/s");
        assert!(rate >= 10.0, "{rate:.1} MB/s");
        assert!(chunks_per_chunk < 1.01, "{chunks_per_chunk}");
    });
}

#[test]
fn a_moment_of_reordering_slows_a_transfer_down_only_for_a_moment() {
    Sim::test(|sim| {
        let disturb = |sim: &Sim| {
            sim.sleep(SECOND * 7 / 10);
            sim.set_conditions(LinkConditions { slow: 20, slow_by: Micros(2000), ..DISTANT });
            sim.sleep(SECOND / 20);
            sim.set_conditions(DISTANT);
        };
        let (rate, _) = transfer(sim, 20, WINDOW, DISTANT, disturb);
        assert!(rate >= 6.0, "{rate:.1} MB/s");
    });
}

/// The follower drops what lies beyond its bitmap after a gap, so a wide window could do harm.
#[test]
fn loss_and_reordering_cost_a_wide_window_little_more_than_a_narrow_one() {
    for conditions in [
        LinkConditions { lost: 1, ..DISTANT },
        LinkConditions { lost: 30, ..DISTANT },
        LinkConditions { jitter: Micros(400), ..DISTANT },
        LinkConditions { slow: 2, slow_by: Micros(60_000), ..DISTANT },
    ] {
        // Single transfers differ threefold.
        let [narrow, wide] = [NARROW_WINDOW, WINDOW].map(|window| {
            let (send, rates) = std::sync::mpsc::channel();
            for run in 0..4 {
                let send = send.clone();
                let script = move |sim: &Sim| {
                    let (rate, chunks_per_chunk) = transfer(sim, 3, window, conditions, |_| ());
                    assert!(chunks_per_chunk < 2.0, "{chunks_per_chunk}");
                    send.send(rate / 4.0).unwrap();
                };
                Sim::run(Sim::seed_of_test() + run, Trace::Off, script).verdict.unwrap();
            }
            rates.try_iter().sum::<f64>()
        });
        println!("{conditions:?}: {narrow:.2} and {wide:.2} MB/s");
        assert!(wide >= narrow * 0.9);
    }
}

/// Returns the megabytes per second, and how often the leader has sent each chunk.
fn transfer(
    sim: &Sim,
    megabytes: u32,
    window: usize,
    conditions: LinkConditions,
    meanwhile: fn(&Sim),
) -> (f64, f64) {
    sim.cluster(3, &Spec { log: (2 << 20, 8192), window, ..Spec::default() });
    until_settled(sim);
    let mut client = sim.client(&[1, 2, 3]);
    for key in 0..megabytes * 20 {
        client.change(&Change::new().set(key.to_string(), "v".repeat(50_000))).unwrap();
    }
    let leader = sim.leader().unwrap();
    let follower = leader % 3 + 1;
    sim.crash(follower);
    sim.wipe(follower);
    let sent = status(sim, leader).counters.chunks_sent;
    sim.set_conditions(conditions);
    sim.start(follower);
    sim.until("the transfer begins", || status(sim, follower).counters.chunks_taken > 0);
    let began = sim.now();
    meanwhile(sim);
    sim.until("it ends", || status(sim, follower).counters.snapshots_installed > 0);
    let taken = f64::from(status(sim, follower).counters.chunks_taken);
    let sent = f64::from(status(sim, leader).counters.chunks_sent - sent);
    (taken * CHUNK_MEGABYTES / (sim.now() - began).as_secs_f64(), sent / taken)
}

const DISTANT: LinkConditions =
    LinkConditions { latency: Micros(25_000), jitter: Micros(0), ..FAIR };
/// The program's default, and one that stays within the follower's bitmap.
const WINDOW: usize = 4 << 20;
const NARROW_WINDOW: usize = 64 << 10;
/// A little less than a chunk holds.
const CHUNK_MEGABYTES: f64 = 0.001_1;
