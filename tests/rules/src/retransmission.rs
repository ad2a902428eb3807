//! When a leader retransmits (RFC 6298): soon on a fast link, and on a slow one not before a reply
//! could have arrived.

use coracle::{RoleName, Ticks};

use crate::harness::{Bench, ELECTION_MIN, HEARTBEAT, ONE, THREE, at, matched, mismatch};

/// RFC 6298, 5.7: timeouts increase the backoff. It is reset once everything is acknowledged.
pub fn the_wait_is_short_again_when_all_is_acknowledged() {
    let mut bench = Bench::leader(&[1]);
    let entry = bench.propose(b"lost");
    let first = wait(&mut bench);
    assert!(first < HEARTBEAT, "answers took a tick, and it waits for {first:?}");
    let newest = fall_silent(&mut bench);
    bench.hears(THREE, matched(2, newest, entry.index.0));
    bench.propose(b"lost too");
    assert_eq!(wait(&mut bench), first);
}

/// A partial acknowledgement resets it too.
pub fn the_wait_is_short_again_when_something_is_acknowledged() {
    let mut bench = Bench::leader(&[1]);
    let entry = bench.propose(&[1; 40]);
    bench.propose(&[2; 40]);
    let first = wait(&mut bench);
    assert!(first < HEARTBEAT, "answers took a tick, and it waits for {first:?}");
    let newest = fall_silent(&mut bench);
    bench.hears(THREE, matched(2, newest, entry.index.0));
    assert_eq!(wait(&mut bench), first);
}

/// Section 5.3: a rejection shows the match point even if its append has been resent since.
/// Otherwise a follower that replies slower than the timeout would get nothing.
pub fn a_refusal_counts_when_its_append_was_sent_again() {
    let (mut bench, sent) = Bench::new_leader(&[1, 1, 1, 1]);
    let first = sent.append_number_to(ONE).expect("the first entry of the term");
    bench.accepts(&sent, THREE);
    let before = bench.raft.counters().retransmissions;
    bench.pass_unseen(Ticks(2 * HEARTBEAT.0));
    assert!(bench.raft.counters().retransmissions > before, "it was sent again");
    let sent = bench.reacts(ONE, mismatch(2, first, at(1, 2)));
    let append = sent.append_to(ONE).expect("what it lacks");
    assert_eq!((append.prev, append.run.is_empty()), (at(1, 2), false));
}

/// RFC 6298, 2: the timeout follows the measured round trip, however long. Otherwise everything
/// would be sent several times when a round trip exceeds a heartbeat.
pub fn nothing_is_sent_again_before_an_answer_can_have_come() {
    let mut bench = Bench::leader(&[1]);
    let mut before = 0;
    for command in 0..20 {
        bench.propose(b"far");
        let sent = bench.drive();
        bench.pass_unseen(FAR);
        [ONE, THREE].iter().for_each(|peer| bench.accepts(&sent, *peer));
        bench.drive();
        let count = bench.raft.counters().retransmissions;
        assert!(command < 10 || count == before, "the round trip is known");
        before = count;
    }
    assert_eq!(bench.raft.role(), RoleName::Leader);
}

/// A round trip that is longer than a heartbeat, and shorter than an election timeout.
const FAR: Ticks = Ticks(ELECTION_MIN.0 - 5);

/// The time until a retransmission, while node 1 replies at once and node 3 is silent.
fn wait(bench: &mut Bench) -> Ticks {
    let before = bench.raft.counters().retransmissions;
    let sent = bench.drive();
    bench.accepts(&sent, ONE);
    for ticks in 1..=5 * HEARTBEAT.0 {
        let sent = bench.pass(Ticks(1));
        bench.accepts(&sent, ONE);
        if bench.raft.counters().retransmissions > before {
            return Ticks(ticks);
        }
    }
    panic!("what is lost is never sent again");
}

/// Continues until the backoff is at its limit. Returns the number of the newest append to node 3.
fn fall_silent(bench: &mut Bench) -> u64 {
    let mut newest = 0;
    for _beat in 0..10 {
        let sent = bench.beats();
        bench.accepts(&sent, ONE);
        newest = sent.append_number_to(THREE).expect("a heartbeat");
    }
    wait(bench);
    assert!(wait(bench) > Ticks(HEARTBEAT.0 / 2), "silences make the wait longer");
    newest
}
