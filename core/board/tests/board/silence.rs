//! A radio that has hung, and servers that are off.

use coracle::Ticks;
use coracle_board::Remedy::{self, Rejoin, Reset};

use crate::cluster::Cluster;
use crate::{Board, boot, new_flash};

/// The remedies up to a reset or for two hours, each with its second. Garbage keeps arriving.
fn remedies(board: &mut Board, from: u64) -> Vec<(u64, Remedy)> {
    let mut remedies = Vec::new();
    for second in 1..7200 {
        board.tell_time(Ticks(from + second * 1000));
        board.receive("10.0.0.1:9000".parse().unwrap(), &mut [7; 60], &mut |_, _| ());
        board.flush(&mut |_, _| ());
        remedies.extend(board.remedy().map(|remedy| (second, remedy)));
        if remedies.last().is_some_and(|(_, remedy)| *remedy == Reset) {
            break;
        }
    }
    remedies
}

#[test]
fn a_board_that_hears_nothing_rejoins_and_then_resets() {
    let mut cluster = Cluster::formed();
    (0..40_000).for_each(|_| assert_eq!(cluster.step().board.remedy(), None));
    let now = cluster.now();
    let expected = [(30, Rejoin), (90, Rejoin), (210, Rejoin), (450, Reset)];
    assert_eq!(remedies(&mut cluster.board, now), expected);
}

#[test]
fn servers_that_are_off_cause_one_reset_an_hour_and_no_wear() {
    let cluster = Cluster::formed();
    let steps = cluster.flash.steps();
    for _reset in 0..3 {
        let remedies = remedies(&mut boot(&cluster.flash), 0);
        assert_eq!((remedies.len(), remedies.last()), (7, Some(&(3810, Reset))));
    }
    assert_eq!(cluster.flash.steps(), steps);
}

#[test]
fn a_board_that_is_not_set_up_expects_no_datagrams() {
    assert_eq!(remedies(&mut boot(&new_flash()), 0), []);
}
