//! How a witness joins an epoch, and detects that its own is dead.

extern crate std;

use std::vec::Vec;

use super::*;
use crate::configuration::{Address, Member, Members, Part, encode_members};
use crate::message::{HelloReply, Standing};
use crate::sizes::{LogSize, Sizes};

const IN: Epoch = Epoch(9);
const LATER: Epoch = Epoch(8);

/// The recipients and nonce of its hellos.
fn questions(witness: &mut Third) -> Vec<(NodeId, Nonce)> {
    let mut asked = Vec::new();
    let mut buffer = [0; 1200];
    while let Some(event) = witness.poll(&mut buffer).unwrap() {
        if let WitnessEvent::Send { to: Destination::Peer(id, _), datagram } = event
            && let Ok((_, Message::Hello(hello))) = wire::decode(datagram, &Checksum)
        {
            asked.push((id, hello.nonce));
        }
    }
    asked
}

fn sizes() -> Sizes {
    Sizes { datagram: 1200, log: LogSize::new(65_536, 1024) }
}

fn answer_hello(witness: &mut Third, from: MemberId, nonce: Nonce, standing: Standing) {
    let reply = HelloReply { nonce, standing, sizes: sizes(), address: Address::EMPTY };
    let told = tell_in(witness, Epoch(0), from, &Message::HelloReply(reply));
    assert_eq!(told, Ok(Some(from.id)));
}

/// Advances to the next hellos, and delivers these answers.
fn ask(witness: &mut Third, answers: &[(MemberId, Standing)]) {
    witness.tick(Ticks(300));
    for (id, nonce) in questions(witness) {
        for (member, standing) in answers.iter().filter(|(member, _)| member.id == id) {
            answer_hello(witness, *member, nonce, *standing);
        }
    }
}

const fn inside(epoch: Epoch) -> Standing {
    Standing::In { epoch, hopeless: true, leader: None }
}

#[test]
fn a_witness_leaves_an_epoch_when_two_rounds_have_shown_that_nobody_is_in_it() {
    let gone = [(LEADER, inside(LATER)), (OTHER, inside(LATER))];
    let moved = [(LEADER, inside(LATER)), (OTHER, inside(Epoch(7)))];
    let blank = [(LEADER, Standing::Blank), (OTHER, Standing::Blank)];
    let one_stays = [(LEADER, inside(LATER)), (OTHER, inside(IN))];
    let other_ids = [(LEADER, inside(LATER)), (OTHER, Standing::OtherIds)];
    let one_is_silent = [(LEADER, inside(LATER))];
    // The answers to each round, and whether the witness leaves after them.
    for (case, (rounds, has_left)) in [
        (&[&gone[..]][..], false),
        (&[&gone, &gone], true),
        (&[&blank, &blank], true),
        (&[&gone, &moved], false),
        (&[&gone, &moved, &moved], true),
        (&[&one_stays, &one_stays, &one_stays], false),
        (&[&other_ids, &other_ids, &other_ids], false),
        (&[&one_is_silent, &one_is_silent, &one_is_silent], false),
    ]
    .into_iter()
    .enumerate()
    {
        let mut witness = follower();
        let before = witness.member();
        rounds.iter().for_each(|answers| ask(&mut witness, answers));
        assert_eq!(witness.epoch() == Epoch(0), has_left, "case {case}");
        assert_eq!(witness.member() != before, has_left, "case {case}");
        assert_eq!(witness.seen() == EntryId::default(), has_left, "case {case}");
    }
}

#[test]
fn a_witness_leaves_a_dead_epoch_although_answers_outlast_a_round() {
    let mut witness = follower();
    let mut asked = std::collections::VecDeque::new();
    for _timeout in 0..80 {
        witness.tick(Ticks(300));
        asked.push_back(questions(&mut witness));
        let due = if asked.len() > 12 { asked.pop_front() } else { None };
        for (id, nonce) in due.unwrap_or_default() {
            let member = if id == LEADER.id { LEADER } else { OTHER };
            answer_hello(&mut witness, member, nonce, inside(LATER));
        }
        if witness.epoch() != IN {
            return;
        }
    }
    panic!("it is still in its epoch");
}

#[test]
fn what_was_answered_before_a_leader_was_heard_counts_no_more() {
    let gone = [(LEADER, inside(LATER)), (OTHER, inside(LATER))];
    let mut witness = follower();
    ask(&mut witness, &gone);
    tell(&mut witness, LEADER, &heartbeat(5, SEEN));
    ask(&mut witness, &gone);
    assert_eq!(witness.epoch(), IN);
    ask(&mut witness, &gone);
    assert_eq!(witness.epoch(), Epoch(0));
}

/// It may be switched on again with what it has stored, as long as it is the same one that is gone.
#[test]
fn a_witness_stays_while_a_server_has_come_back_without_what_it_had_stored() {
    let others = [LEADER.id, OTHER.id];
    let mut witness = Third::new(&options(false), &others, Random::new(1), Checksum).unwrap();
    let stored = MemberId { incarnation: LEADER.incarnation.of_kind(true), ..LEADER };
    tell(&mut witness, stored, &heartbeat(5, SEEN));
    drain(&mut witness);
    for _ in 0..5 {
        ask(&mut witness, &[(LEADER, Standing::Blank), (OTHER, Standing::Blank)]);
    }
    assert_eq!(witness.epoch(), IN);
}

#[test]
fn a_restarted_witness_leaves_only_for_servers_that_have_left_no_storage_behind() {
    let others = [LEADER.id, OTHER.id];
    let start = |record: Option<&[u8]>| {
        Third::recover(&options(false), &others, record, Random::new(1), Checksum).unwrap()
    };
    let of_kind =
        |is_stored| MemberId { incarnation: LEADER.incarnation.of_kind(is_stored), ..LEADER };
    for (had_storage, has_storage) in [(true, false), (true, true), (false, false)] {
        let mut witness = start(None);
        tell(&mut witness, of_kind(had_storage), &heartbeat(5, SEEN));
        let Ok(Some(WitnessEvent::Store(record))) = witness.poll(&mut []) else { panic!() };
        let mut witness = start(Some(&record));
        let again = MemberId { incarnation: Incarnation(77).of_kind(has_storage), ..LEADER };
        for _ in 0..2 {
            ask(&mut witness, &[(again, Standing::Blank), (OTHER, Standing::Blank)]);
        }
        assert_eq!(witness.epoch() == IN, had_storage && !has_storage);
    }
}

#[test]
fn a_clock_of_32_bits_may_overflow_with_or_without_its_sign() {
    let widenings: [fn(u32) -> u64; 2] =
        [u64::from, |it| i64::from(it.cast_signed()).cast_unsigned()];
    for (widen, start) in widenings.into_iter().flat_map(|it| [(it, u32::MAX), (it, u32::MAX / 2)])
    {
        let mut witness = follower();
        (0..100).for_each(|now| witness.tell_time(Ticks(widen((start - 50).wrapping_add(now)))));
        assert!(matches!(witness.next_timeout(), Some(Ticks(201 | 202))), "from {start}");
    }
}

#[test]
fn only_those_that_have_not_answered_are_asked_again() {
    let mut witness = follower();
    witness.tick(Ticks(300));
    let asked = questions(&mut witness);
    let [(_, nonce), (_, same)] = asked[..] else { panic!("{asked:?}") };
    assert_eq!(nonce, same);
    answer_hello(&mut witness, LEADER, nonce, inside(IN));
    for _ in 1..8 {
        witness.tick(Ticks(300));
        assert_eq!(questions(&mut witness), [(OTHER.id, nonce)]);
    }
    // Old answers may no longer be true.
    witness.tick(Ticks(300));
    let asked = questions(&mut witness);
    assert!(asked.len() == 2 && asked.iter().all(|(_, new)| *new != nonce), "{asked:?}");
}

/// Its reply to a proposed cluster, if any.
fn accepts(witness: &mut Third, from: MemberId, members: &[Member]) -> Option<bool> {
    let (mut space, mut buffer) = ([0; 256], [0; 1200]);
    let length = encode_members(members, &mut space).unwrap();
    let members = Members::parse(&space[..length]).unwrap();
    assert_eq!(tell_in(witness, Epoch(0), from, &Message::Boot(members)), Ok(Some(from.id)));
    let Some(WitnessEvent::Send { datagram, .. }) = witness.poll(&mut buffer).unwrap() else {
        return None;
    };
    let Ok((_, Message::BootReply(reply))) = wire::decode(datagram, &Checksum) else { panic!() };
    assert_eq!(reply.epoch, members.epoch(CLUSTER));
    Some(reply.accepted)
}

#[test]
fn a_blank_witness_accepts_a_cluster_of_all_nodes_from_its_first_server_alone() {
    let others = [LEADER.id, OTHER.id];
    let start = || Third::new(&options(false), &others, Random::new(1), Checksum).unwrap();
    let (one, two) = (Member::voter(LEADER, sizes()), Member::voter(OTHER, sizes()));
    let us = Member::voter(start().member(), Sizes::witness(1200));
    let former = MemberId { incarnation: Incarnation(77), ..us.member };
    for (case, (from, members, accepted)) in [
        (LEADER, &[one, two, us][..], true),
        (OTHER, &[one, two, us], false),
        (LEADER, &[one, us], false),
        (LEADER, &[one, Member { part: Part::Learner, ..two }, us], false),
        (LEADER, &[one, two, Member { member: former, ..us }], false),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(accepts(&mut start(), from, members), Some(accepted), "case {case}");
    }
    assert_eq!(accepts(&mut follower(), LEADER, &[one, two, us]), Some(false), "it is in one");
}

#[test]
fn no_cluster_begins_while_the_state_of_an_earlier_one_is_stored() {
    let others = [LEADER.id, OTHER.id];
    let mut witness = Third::new(&options(false), &others, Random::new(1), Checksum).unwrap();
    let us = Member::voter(witness.member(), Sizes::witness(1200));
    let stored = MemberId { incarnation: LEADER.incarnation.of_kind(true), ..LEADER };
    ask(&mut witness, &[(stored, inside(IN))]);
    drain(&mut witness);
    let two = Member::voter(OTHER, sizes());
    let proposal = |one| [Member::voter(one, sizes()), two, us];
    assert_eq!(accepts(&mut witness, LEADER, &proposal(LEADER)), None);
    assert_eq!(accepts(&mut witness, stored, &proposal(stored)), Some(true));
}

#[test]
fn a_witness_tells_time_and_when_something_is_due() {
    let mut witness = follower();
    witness.tell_time(Ticks(1000));
    assert_eq!(witness.next_timeout(), Some(Ticks(300)));
    witness.tell_time(Ticks(1200));
    assert_eq!((witness.next_timeout(), witness.leader()), (Some(Ticks(100)), None));
    let mut added = Third::new(&options(true), &[], Random::new(1), Checksum).unwrap();
    added.tick(Ticks(1));
    assert_eq!(added.next_timeout(), None);
}

/// A witness would leave an epoch that is alive.
#[test]
fn answers_to_what_a_witness_has_not_asked_now_do_not_count() {
    let mut witness = follower();
    let gone = [(LEADER, inside(LATER)), (OTHER, inside(LATER))];
    for _ in 0..3 {
        witness.tick(Ticks(300));
        for (id, Nonce(nonce)) in questions(&mut witness) {
            for (member, standing) in gone.iter().filter(|(member, _)| member.id == id) {
                answer_hello(&mut witness, *member, Nonce(nonce + 1), *standing);
            }
        }
    }
    assert_eq!(witness.epoch(), IN);
}
