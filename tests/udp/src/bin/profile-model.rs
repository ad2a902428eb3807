//! Prints a Markdown table of the profiles `wan` and `quiet` under delay and loss, in virtual time.
//! It is deterministic.

use coracle::{Ticks, Timing};
use coracle_udp::model::profiles::{Link, failover, idle};

fn main() {
    println!(
        "| profile | loss | a leader is replaced after | 99 % within | replaced though it lives |"
    );
    println!("|---|--:|--:|--:|--:|");
    for (name, timing) in [("wan", Timing::wan(SECOND)), ("quiet", Timing::quiet(SECOND))] {
        for lost in [0, 10, 50] {
            let link = Link { round_trip_ms: 50, lost };
            let mut times: Vec<u64> =
                (1..=SEEDS).map(|seed| failover(timing, link, seed).1).collect();
            times.sort_unstable();
            let seconds = |percent: usize| times[times.len() * percent / 100] as f64 / 1000.0;
            let idle = idle(timing, link, HOURS, 1);
            println!(
                "| `{name}` | {} % | {:.1} s | {:.1} s | {} times in {HOURS} hours |",
                lost / 10,
                seconds(50),
                seconds(99),
                idle.elections,
            );
        }
    }
}

const SECOND: Ticks = Ticks(1_000_000);
const SEEDS: u64 = 1000;
const HOURS: u64 = 100;
