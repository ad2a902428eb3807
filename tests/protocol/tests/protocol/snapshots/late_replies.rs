//! Replies to snapshot chunks that arrive late, twice or out of order.

use coracle::internal::RaftInternals;

use crate::support::harness::behind::{answer, behind, chunks, newest, numbers};
use crate::support::harness::{Bench, Large, THREE, at, matched, mismatch};

/// A leader with chunks 1 to 4 in flight, and the number of the last one's datagram.
fn sending() -> (Bench<Large>, u64) {
    let mut bench = behind(64);
    let (echo, _) = chunks(&mut bench)[0];
    answer(&mut bench, echo, 1, 0);
    let (echo, chunk) = *chunks(&mut bench).last().unwrap();
    assert_eq!(chunk, 4);
    (bench, echo)
}

fn in_flight(bench: &Bench<Large>) -> u32 {
    bench.raft.peers().last().unwrap().progress.unwrap().in_flight
}

/// A follower echoes the newest datagram that it has seen.
#[test]
fn a_chunk_that_was_overtaken_is_acknowledged_with_the_same_echo() {
    let (mut bench, echo) = sending();
    for (upto, taken, lacking) in [(3, 0b10, 1), (5, 0, 0), (3, 0b10, 0)] {
        answer(&mut bench, echo, upto, taken);
        assert_eq!(in_flight(&bench), lacking);
    }
}

#[test]
fn a_duplicate_reply_does_not_end_the_probing_after_a_timeout() {
    let (mut bench, echo) = sending();
    answer(&mut bench, echo - 3, 2, 0);
    newest(&mut bench);
    answer(&mut bench, echo - 3, 2, 0);
    assert_eq!(numbers(&mut bench), [0; 0]);
}

/// The chunks were held up for longer than a heartbeat, which is more than reordering.
#[test]
fn the_window_shrinks_if_a_heartbeat_was_answered_before_the_chunks() {
    let (mut bench, _) = sending();
    let probe = newest(&mut bench);
    answer(&mut bench, probe - 1, 1, 0);
    answer(&mut bench, probe, 5, 0);
    assert_eq!(numbers(&mut bench), [5, 6]);
}

#[test]
fn a_reply_that_arrives_after_the_install_starts_no_other_transfer() {
    let (mut bench, echo) = sending();
    let base = bench.raft.base().index.0;
    bench.hears(THREE, matched(2, echo, base));
    answer(&mut bench, echo, 5, 0);
    assert!(!bench.raft.is_sending_snapshot());
    bench.hears(THREE, mismatch(2, echo - 1, at(1, 1)));
    assert!(!bench.raft.is_sending_snapshot(), "nor does a refusal");
}
