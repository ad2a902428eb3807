//! An incarnation that is removed and added again (thesis 4.2.2). While catching up it replays its
//! removal first, and must not conclude that it was removed.

use coracle::internal::message::Message;
use coracle::{Address, EntryKind, Incarnation, Index, Member, MemberId, NodeId, Part};

use crate::harness::{
    Bench, DATAGRAM_BYTES, ELECTION_MAX, ONE, Run, THREE, TWO, append, at, configuration,
    heartbeat, member, sizes, vote,
};

/// Entries that the leader has reported as committed may add it again, so it cannot tell until it
/// has them all.
pub fn an_entry_that_takes_a_member_out_may_be_followed_by_one_that_takes_it_back() {
    let mut bench = Bench::follower(&[1]);
    bench.restart();
    bench.answers(ONE, append(1, at(1, 1), 3, run(&[(1, OUT)]).bytes()));
    assert_eq!((bench.raft.commit(), bench.raft.is_removed()), (Index(2), false));
    bench.answers(ONE, append(1, at(1, 2), 3, run(&[(1, BACK)]).bytes()));
    assert_eq!((bench.raft.commit(), bench.raft.is_removed()), (Index(3), false));
    bench.answers(ONE, append(1, at(1, 3), 4, run(&[(1, OUT)]).bytes()));
    assert!(bench.raft.is_removed(), "nothing more is committed");
}

/// Section 8: a new leader does not know the commit index until it commits its own entry. Until
/// then its reports may omit the entry that adds the member again.
pub fn a_new_leader_may_not_know_yet_that_a_member_is_back() {
    for (last, is_removed) in [(BACK, false), (OUT, true)] {
        let mut bench = Bench::follower(&[1]);
        bench.restart();
        bench.answers(ONE, append(2, at(1, 1), 2, run(&[(1, OUT)]).bytes()));
        assert_eq!((bench.raft.commit(), bench.raft.is_removed()), (Index(2), false));
        bench.answers(ONE, append(2, at(1, 2), 4, run(&[(1, last), (2, last)]).bytes()));
        assert_eq!((bench.raft.commit(), bench.raft.is_removed()), (Index(4), is_removed));
    }
}

/// A restarted incarnation may be added again if another incarnation of its node is listed, since
/// this is the one that its operator runs. If none is, it was removed, and remembers that in later
/// terms.
pub fn a_life_that_another_has_replaced_may_be_taken_back() {
    let mut bench = Bench::follower(&[1]);
    bench.restart();
    bench.answers(ONE, append(1, at(1, 1), 2, replaced().bytes()));
    assert_eq!((bench.raft.commit(), bench.raft.is_removed()), (Index(2), false));
    bench.answers(ONE, append(1, at(1, 2), 3, run(&[(1, OUT)]).bytes()));
    assert!(bench.raft.is_removed());
    bench.pass_unseen(ELECTION_MAX);
    bench.may_hear(THREE, vote(2, at(1, 3)));
    bench.drive();
    assert!(bench.raft.is_removed(), "that was for good");
}

/// Very late appends can make an incarnation believe that it is still a member. It stops when it
/// finds itself replaced, unless a leader is about to add it again; once it is back, that exception
/// ends.
pub fn a_life_that_a_leader_asks_back_does_not_end_on_its_way_in() {
    for is_asked in [false, true] {
        let mut bench = Bench::follower(&[1]);
        bench.restart();
        (0..2).for_each(|_| _ = bench.answers(ONE, heartbeat(1, at(1, 1), 1)));
        if is_asked {
            let hello = Bench::blank(3).drive().hello_to(ONE).expect("a hello");
            bench.answers_outside(member(ONE), Message::Hello(hello));
        }
        bench.answers(ONE, heartbeat(1, at(1, 1), 1));
        bench.answers(ONE, append(1, at(1, 1), 2, replaced().bytes()));
        assert_eq!(bench.raft.is_removed(), !is_asked);
        bench.answers(ONE, append(1, at(1, 2), 3, run(&[(1, BACK)]).bytes()));
        bench.answers(ONE, append(1, at(1, 3), 4, replaced().bytes()));
        assert!(bench.raft.is_removed());
    }
}

/// Two appends with a gap in their numbers may both be very late.
pub fn a_life_takes_part_again_when_two_appends_have_come_in_a_row() {
    for (second, is_removed) in [(11, true), (12, false)] {
        let mut bench = Bench::follower(&[1]);
        bench.restart();
        for number in [10, second] {
            assert!(bench.hears_number(ONE, number, heartbeat(1, at(1, 1), 1)));
        }
        assert!(bench.hears_number(ONE, 20, append(1, at(1, 1), 2, replaced().bytes())));
        assert_eq!(bench.raft.is_removed(), is_removed);
    }
}

/// After a short start from a wrong directory, the leader may still give the vote to the incarnation
/// of that directory. It is dead, since this one runs at its address.
pub fn a_restarted_life_does_not_end_for_a_successor_at_its_own_address() {
    let mut bench = Bench::follower(&[1]);
    bench.restart();
    (0..2).for_each(|_| _ = bench.answers(ONE, heartbeat(1, at(1, 1), 1)));
    bench.answers(ONE, append(1, at(1, 1), 2, replaced_at(Address::EMPTY).bytes()));
    assert_eq!((bench.raft.commit(), bench.raft.is_removed()), (Index(2), false));
    bench.answers(ONE, append(1, at(1, 2), 3, run(&[(1, OUT)]).bytes()));
    assert!(bench.raft.is_removed());
}

/// A configuration in which another incarnation of node 2 votes, on another machine.
fn replaced() -> Run {
    replaced_at(Address::new(b"elsewhere").expect("it is short"))
}

fn replaced_at(address: Address) -> Run {
    let other = MemberId { id: TWO, incarnation: Incarnation(77) };
    let voter = |life| Member::voter(life, sizes(DATAGRAM_BYTES));
    let voters = [voter(member(ONE)), Member { address, ..voter(other) }, voter(member(THREE))];
    let mut replaced = Run::new();
    replaced.push(1, EntryKind::Configuration, &configuration(&voters));
    replaced
}

/// A configuration with voters 1 and 3, and this part for node 2.
type Place = Option<Part>;
const OUT: Place = None;
const BACK: Place = Some(Part::Recruit);

/// Configurations of these terms.
fn run(places: &[(u64, Place)]) -> Run {
    let mut run = Run::new();
    for (term, place) in places {
        let of = |id| Member::voter(member(NodeId(id)), sizes(DATAGRAM_BYTES));
        let us = Member { part: place.unwrap_or(Part::Voter), ..of(TWO.0) };
        let members = [of(1), us, of(3)];
        let members: heapless::Vec<Member, 3> =
            members.into_iter().filter(|named| named.member.id != TWO || place.is_some()).collect();
        run.push(*term, EntryKind::Configuration, &configuration(&members));
    }
    run
}
