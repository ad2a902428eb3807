//! Throughput under loss, in virtual time.

use coracle_udp::model::{Outcome, Plan, run};

fn outcome(lost: u32, inflight: usize) -> Outcome {
    run(&Plan { seed: 3, lost, inflight, span: 200_000 })
}

#[test]
fn the_same_seed_gives_the_same_outcome() {
    let (one, other) = (outcome(100, 4), outcome(100, 4));
    assert_eq!(one.latencies, other.latencies);
    assert!((8..12).contains(&(one.lost * 100 / one.sent)), "{}", one.lost);
}

#[test]
fn a_lone_command_costs_four_datagrams_where_nothing_is_lost() {
    let Outcome { answered, sent, retransmissions, .. } = outcome(0, 1);
    assert!(answered > 5000, "{answered}");
    // Allow for heartbeats and the unfinished last command.
    assert!(sent.abs_diff(4 * answered) < 40, "{sent} for {answered}");
    assert_eq!(retransmissions, 0);
}

#[test]
fn the_goals_are_met_at_every_loss() {
    for inflight in [1, 16] {
        let good = outcome(0, inflight).answered;
        for (lost, goal) in [(10, 98), (50, 90), (100, 75), (200, 50), (300, 30)] {
            let answered = outcome(lost, inflight).answered;
            let left = answered * 100 / good;
            assert!(left >= goal, "{inflight} in flight: {left} % left at {lost} of 1000 lost");
        }
    }
}
