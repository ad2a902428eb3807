//! How entries reach the followers.

use std::collections::VecDeque;

use coracle::internal::RaftInternals;
use coracle::{Index, NodeId, Options, Part, Ticks, Timing};

use crate::support::harness::{
    Bench, HEARTBEAT, Large, ONE, Sent, THREE, TWO, at, chunk_taken, entries, heartbeat, matched,
    mismatch, options, voters,
};

/// A leader with a large window, whose followers are up to date.
fn leader(options: &Options) -> Bench<Large> {
    let mut bench = Bench::tuned(options, Large::fresh(), voters(3), (1, None), &[1]);
    bench.disk.is_forgetful = true;
    bench.lead();
    bench
}

fn wide() -> Options {
    Options { window_bytes: 4096, ..options(TWO) }
}

/// The last entry sent to this node, and the number of datagrams with entries.
fn reached(sent: &Sent, to: NodeId) -> (Index, usize) {
    let ends =
        sent.appends_to(to).filter(|(_, append)| !append.run.is_empty()).map(|(_, append)| {
            Index(append.prev.index.0 + u64::try_from(entries(append.run).count()).unwrap())
        });
    ends.fold((Index(0), 0), |(last, count), end| (last.max(end), count + 1))
}

#[test]
fn commands_that_fill_several_datagrams_all_leave_at_once() {
    for count in 1..=5 {
        let mut bench = leader(&wide());
        let last = (0..count).map(|_| bench.propose(&[7; 100]).index).last().unwrap();
        let sent = bench.drive();
        for peer in [ONE, THREE] {
            assert_eq!(reached(&sent, peer), (last, count));
        }
    }
}

/// Unacknowledged entries are repeated with new ones, unless the ring wraps between them.
#[test]
fn a_command_takes_one_datagram_to_each_follower_wherever_it_lies_in_the_log() {
    let mut bench = Bench::leader(&[1]);
    bench.disk.is_forgetful = true;
    let before = bench.raft.counters().repeats;
    for round in 0..100 {
        bench.propose(&[7; 20]);
        let first = bench.drive();
        let last = bench.propose(&[7; 25]).index;
        let second = bench.drive();
        for peer in [ONE, THREE] {
            assert_eq!(reached(&second, peer), (last, 1), "round {round}");
            bench.accepts(&first, peer);
            bench.accepts(&second, peer);
        }
        bench.drive();
        // The remaining entries move around the ring.
        bench.raft.compact(Index(last.0 - 4));
    }
    let repeats = bench.raft.counters().repeats - before;
    assert!((150..200).contains(&repeats), "{repeats} of 200 datagrams repeated what was before");
}

/// Otherwise it could be the only node with the latest log, and would vote for no other.
#[test]
fn a_member_without_a_vote_gets_what_is_committed_and_no_more() {
    let mut members = voters(3);
    members[2].part = Part::Learner;
    let mut bench = Bench::tuned(&wide(), Large::fresh(), members, (1, None), &[1]);
    bench.lead();
    let committed = bench.propose(b"a").index;
    let sent = bench.drive();
    assert_eq!(reached(&sent, THREE).1, 0);
    bench.accepts(&sent, ONE);
    bench.propose(b"b");
    assert_eq!(reached(&bench.drive(), THREE), (committed, 1));
}

/// Its log may be full.
#[test]
fn a_follower_that_refuses_the_same_entries_twice_gets_them_when_the_timer_runs_out() {
    let mut bench = Bench::leader(&[1]);
    let (term, last) = (bench.raft.term().0, bench.raft.last());
    bench.propose(b"a");
    let mut sent = bench.drive();
    for _ in 0..2 {
        let number = sent.append_number_to(THREE).expect("entries");
        bench.hears(THREE, mismatch(term, number, last));
        bench.propose(b"b");
        sent = bench.drive();
    }
    assert_eq!(reached(&sent, THREE).1, 0, "it would refuse them again");
    assert!(reached(&bench.beats(), THREE).1 > 0);
}

#[test]
fn after_a_timeout_a_follower_is_asked_for_the_last_entry_before_several_are_resent() {
    let mut bench = leader(&wide());
    let (term, before) = (bench.raft.term().0, bench.raft.last());
    let last = (0..4).map(|_| bench.propose(&[7; 100])).last().unwrap();
    let sent = bench.drive();
    bench.accepts(&sent, ONE);
    assert_eq!(reached(&sent, THREE).1, 4);
    let mut asked = Vec::new();
    for _ in 0..2 * HEARTBEAT.0 {
        let sent = bench.pass(Ticks(1));
        bench.accepts(&sent, ONE);
        assert_eq!(reached(&sent, THREE).1, 0);
        let questions = sent.appends_to(THREE).filter(|(_, append)| append.prev == last);
        asked.extend(questions.map(|(number, _)| number));
        // Its disk is slow.
        asked
            .last()
            .into_iter()
            .for_each(|echo| _ = bench.hears(THREE, matched(term, *echo, before.index.0)));
    }
    assert!(asked.len() >= 2);
    // It has restarted, and lost them.
    bench.hears(THREE, mismatch(term, *asked.last().unwrap(), before));
    assert_eq!(reached(&bench.drive(), THREE), (last.index, 4));
}

/// A follower that still holds pieces of a snapshot answers a heartbeat that it cannot match so.
#[test]
fn a_chunk_reply_to_that_question_makes_the_leader_resend() {
    let mut bench = leader(&wide());
    let (term, before) = (bench.raft.term().0, bench.raft.last().index.0);
    let last = (0..4).map(|_| bench.propose(&[7; 100])).last().unwrap();
    let mut sent = bench.drive();
    bench.accepts(&sent, ONE);
    sent = bench.pass(HEARTBEAT);
    let (echo, _) = sent.appends_to(THREE).find(|(_, append)| append.prev == last).unwrap();
    bench.hears(THREE, chunk_taken(term, echo, 1, 1, 0));
    assert_eq!(reached(&bench.drive(), THREE), (Index(before + 1), 1));
}

#[test]
fn a_receipt_makes_room_in_the_network_and_commits_nothing() {
    let mut bench = leader(&wide());
    let (term, before) = (bench.raft.term().0, bench.raft.last().index);
    (0..12).for_each(|_| _ = bench.propose(&[7; 100]));
    let mut sent = bench.drive();
    assert_eq!(reached(&sent, THREE).1, 6, "as many bytes as four full datagrams");
    bench.hears(THREE, matched(term, sent.append_number_to(THREE).unwrap(), before.0));
    sent = bench.drive();
    assert_eq!(reached(&sent, THREE), (bench.raft.last().index, 6));
    assert_eq!(bench.raft.commit(), before);
}

/// The number of entries in the latest datagram to node 3.
fn length(sent: &Sent) -> usize {
    sent.append_to(THREE).map_or(0, |append| entries(append.run).count())
}

/// Until then, each new command repeats all unacknowledged entries.
#[test]
fn an_answer_to_what_left_before_a_silence_shows_that_nothing_was_lost() {
    for (is_early_answered, is_late, most) in [(false, true, 1), (true, true, 1), (false, false, 3)]
    {
        let mut bench = leader(&wide());
        let term = bench.raft.term().0;
        let before = bench.raft.last().index.0;
        let early = bench.beats();
        bench.accepts(&early, ONE);
        let command = bench.propose(b"a").index.0;
        let first = bench.drive();
        bench.accepts(&first, ONE);
        // It is resent when the timer expires.
        let mut again = Sent::new();
        while length(&again) == 0 {
            again = bench.pass(Ticks(1));
            bench.accepts(&again, ONE);
        }
        if is_early_answered {
            bench.hears(THREE, matched(term, early.append_number_to(THREE).unwrap(), before));
        }
        let answered = if is_late { first } else { again };
        bench.hears(THREE, matched(term, answered.append_number_to(THREE).unwrap(), command));
        let lengths = [b"b", b"c", b"d"].map(|command| {
            bench.propose(command);
            length(&bench.drive())
        });
        assert_eq!(lengths, [1, 2, most]);
    }
}

/// On a network where replies take a few ticks.
#[test]
fn a_busy_follower_has_a_fiftieth_of_a_heartbeat_to_answer_until_something_was_lost() {
    let timing = Timing::from_heartbeat(Ticks(5000));
    let options = Options { timing, ..wide() };
    let mut bench = Bench::tuned(&options, Large::fresh(), voters(3), (1, None), &[1]);
    bench.raft.tick(timing.election_max.times(2));
    bench.lead();
    bench.disk.is_forgetful = true;
    let mut wait = || {
        for _ in 0..10 {
            bench.propose(b"a");
            let sent = bench.drive();
            bench.pass_unseen(Ticks(2));
            [ONE, THREE].iter().for_each(|peer| bench.accepts(&sent, *peer));
            bench.drive();
        }
        bench.propose(b"b");
        bench.drive();
        let before = bench.raft.counters().retransmissions;
        let mut ticks = 0;
        while bench.raft.counters().retransmissions == before {
            let sent = bench.pass(Ticks(1));
            bench.accepts(&sent, ONE);
            bench.accepts(&sent, THREE);
            ticks += 1;
        }
        ticks
    };
    assert_eq!(wait(), 100);
    let wait = wait();
    assert!((2..10).contains(&wait), "{wait} ticks");
}

/// An unmeasured follower is assumed to be as distant as the others.
#[test]
fn a_follower_that_has_never_answered_is_given_half_as_much_time_again_as_the_slowest() {
    let mut bench = Bench::tuned(&wide(), Large::fresh(), voters(3), (1, None), &[1]);
    let mut sent = bench.get_elected();
    let (mut under_way, mut left) = (VecDeque::new(), Vec::new());
    for now in 0..500 {
        for (number, append) in sent.appends_to(ONE) {
            let count = u64::try_from(entries(append.run).count()).unwrap();
            under_way.push_back((now + 40, matched(2, number, append.prev.index.0 + count)));
        }
        if length(&sent) > 0 {
            left.push(now);
        }
        while let Some((_, answer)) = under_way.pop_front_if(|(at, _)| *at <= now) {
            bench.hears(ONE, answer);
        }
        sent = bench.pass(Ticks(1));
    }
    let spans: Vec<u64> = left.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(spans.ends_with(&[60, 60, 60]), "{spans:?}");
}

#[test]
fn a_question_for_a_read_that_is_lost_is_asked_again_less_and_less_often() {
    let options = Options { timing: Timing::from_heartbeat(Ticks(50)), ..wide() };
    let mut bench = Bench::tuned(&options, Large::fresh(), voters(3), (1, None), &[1, 1]);
    bench.pass_unseen(HEARTBEAT);
    bench.catches_up(heartbeat(1, at(1, 2), 2));
    bench.raft.read().unwrap();
    // From a quarter of a heartbeat to a whole one.
    for wait in [12, 24, 48, 50] {
        assert!(bench.drive().read_request_to(ONE).is_some());
        assert_eq!(bench.raft.next_timeout(), Some(Ticks(wait)));
        assert!(bench.pass(Ticks(wait - 1)).is_empty());
        bench.raft.tick(Ticks(1));
    }
}

/// Otherwise model checkers would treat both states as one.
#[test]
fn a_read_that_waits_for_the_next_round_is_part_of_what_a_leader_remembers() {
    let mut bench = Bench::leader(&[1]);
    let prints = [(); 3].map(|()| {
        bench.raft.read().unwrap();
        bench.drive();
        bench.raft.fingerprint()
    });
    assert!(prints[0] != prints[1] && prints[1] != prints[2]);
}
