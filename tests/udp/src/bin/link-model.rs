//! Prints a Markdown table of the default timing on slow links, in virtual time. It is
//! deterministic.
//!
//! With `--seeds NUMBER` it prints the durations for each seed up to that number.

use coracle_udp::model::links::{LIMIT_MS, Link, Spans, run};

fn main() {
    let is_each = std::env::args().nth(1).is_some_and(|it| it == "--seeds");
    let seeds = std::env::args().nth(2).map_or(SEEDS, |it| it.parse().expect("a number of seeds"));
    if !is_each {
        println!(
            "| one way, ms | loss | promise | first leader | next leader | next command | vote back |"
        );
        println!("|---:|---:|---:|---:|---:|---:|---:|");
    }
    for (varies, way_ms) in WAYS {
        for lost in [0, 200] {
            let link = Link { way_ms, varies, lost };
            let all: Vec<Spans> = (1..=seeds).map(|seed| run(link, seed)).collect();
            if is_each {
                for (seed, spans) in (1..).zip(&all) {
                    println!("{link:?} seed {seed}: {spans:?}");
                }
                continue;
            }
            let way = match varies {
                true => format!("{} to {}", way_ms / 2, way_ms * 3 / 2),
                false => way_ms.to_string(),
            };
            println!(
                "| {way} | {} % | {} | {} | {} | {} | {} |",
                lost / 10,
                link.promise_ms(),
                cell(&all, |spans| spans.formation),
                cell(&all, |spans| spans.election),
                cell(&all, |spans| spans.command),
                cell(&all, |spans| spans.vote),
            );
        }
    }
}

/// The median and the longest.
fn cell(all: &[Spans], take: fn(&Spans) -> Option<u64>) -> String {
    let mut spans: Vec<u64> = all.iter().map(|spans| take(spans).unwrap_or(u64::MAX)).collect();
    spans.sort_unstable();
    let show = |span: u64| match span {
        u64::MAX => format!("over {LIMIT_MS}"),
        span => span.to_string(),
    };
    format!("{}, {}", show(spans[spans.len() / 2]), show(spans[spans.len() - 1]))
}

/// Whether delays vary, and the mean delay.
const WAYS: [(bool, u64); 11] = [
    (false, 0),
    (false, 10),
    (false, 35),
    (false, 100),
    (false, 250),
    (false, 500),
    (true, 10),
    (true, 35),
    (true, 100),
    (true, 250),
    (true, 500),
];
const SEEDS: u64 = 21;
