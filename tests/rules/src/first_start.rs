//! Formation by a majority, when the operators declare a first start.

use coracle::internal::message::{BootReply, HelloReply, Message, Standing};
use coracle::internal::wire::{Header, Introduction, Route};
use coracle::internal::{Nonce, RaftInternals};
use coracle::{
    Address, Epoch, Incarnation, Index, Member, MemberId, Members, NodeId, Options, Part, RoleName,
    SetupError, Term, Ticks,
};

use crate::harness::{
    Bench, CLUSTER, DATAGRAM_BYTES, ELECTION_MAX, FIVE, FOUR, HEARTBEAT, Network, ONE, Persisting,
    Sent, Small, THREE, TWO, at, configuration, entries, member, options, sizes, voters,
};

/// A majority that declares a first start is enough. Absent nodes get half a round to answer, and
/// are then listed without an incarnation.
pub fn a_majority_proposes_the_absent_without_a_life() {
    let mut bench = Bench::first_start(3, ONE);
    let nonce = bench.drive().hello_to(TWO).expect("a hello").nonce;
    let sent = bench.answers_outside(member(TWO), starting(nonce));
    assert!(sent.boot_to(TWO).is_none(), "node 3 may be there");
    let before = bench.pass(Ticks(HALF_A_ROUND.0 - 1));
    assert!(before.boot_to(TWO).is_none());
    let sent = bench.pass(Ticks(1));
    let members = sent.boot_to(TWO).expect("half a round is over");
    let lives = [bench.raft.member(), member(TWO), absent(THREE)];
    assert!(members.iter().map(|named| named.member).eq(lives));
    assert!(members.iter().all(|named| named.part == Part::Voter));
    assert!(sent.boot_to(THREE).is_none(), "nobody is there who could accept");
}

/// A blank node may have lost its disk, so no number of blank answers starts a cluster without the
/// declaration.
pub fn without_the_word_of_an_operator_a_majority_proposes_nothing() {
    let mut told = Bench::first_start(5, ONE);
    let mut untold = Bench::blank_coordinator(5);
    for _round in 0..3 {
        let nonce = next_nonce(&mut told);
        told.answers_outside(member(TWO), blank(nonce));
        told.answers_outside(member(THREE), blank(nonce));
        told.answers_outside(member(FOUR), starting(nonce));
        assert!(boots(&told.pass(HALF_A_ROUND)).next().is_none());
        let nonce = next_nonce(&mut untold);
        for peer in [TWO, THREE, FOUR] {
            untold.answers_outside(member(peer), starting(nonce));
        }
        assert!(boots(&untold.pass(HALF_A_ROUND)).next().is_none());
    }
}

/// A blank node that does not declare a first start counts as absent, since it may have lost its
/// data.
pub fn a_blank_answer_without_the_word_counts_as_absent() {
    let mut bench = Bench::first_start(5, ONE);
    let nonce = next_nonce(&mut bench);
    bench.answers_outside(member(TWO), starting(nonce));
    bench.answers_outside(member(THREE), starting(nonce));
    // Its previous incarnation declared one, but is gone.
    bench.answers_outside(member(FOUR), starting(nonce));
    bench.answers_outside(MemberId { incarnation: Incarnation(7), ..member(FOUR) }, blank(nonce));
    let sent = bench.pass(HALF_A_ROUND);
    let members = sent.boot_to(TWO).expect("three of five say so");
    let lives = [bench.raft.member(), member(TWO), member(THREE), absent(FOUR), absent(FIVE)];
    assert!(members.iter().map(|named| named.member).eq(lives));
    assert!(sent.boot_to(FOUR).is_none());
}

/// A single node that is in an epoch, or has other ids, proves that this is not a first start.
pub fn a_node_in_an_epoch_or_of_other_ids_prevents_a_first_start() {
    let other = Standing::In { epoch: Epoch(9), hopeless: false, leader: None };
    for standing in [other, Standing::OtherIds] {
        let mut bench = Bench::first_start(5, ONE);
        for _round in 0..2 {
            let nonce = next_nonce(&mut bench);
            for peer in [TWO, THREE, FOUR, FIVE] {
                bench.answers_outside(member(peer), starting(nonce));
                if peer == FOUR {
                    // It was blank a moment ago.
                    bench.answers_outside(member(FOUR), stands(nonce, standing));
                    break;
                }
            }
            assert!(boots(&bench.pass(HALF_A_ROUND)).next().is_none());
        }
    }
}

/// The lowest id among the declaring nodes coordinates.
pub fn the_lowest_of_those_who_start_coordinates() {
    let mut bench = Bench::first_start(3, TWO);
    let nonce = next_nonce(&mut bench);
    bench.answers_outside(member(THREE), starting(nonce));
    let members = bench.pass(HALF_A_ROUND);
    assert!(members.boot_to(THREE).is_some(), "node 1 is absent");
    let mut bench = Bench::first_start(3, TWO);
    let nonce = next_nonce(&mut bench);
    bench.answers_outside(member(ONE), starting(nonce));
    assert!(boots(&bench.pass(HALF_A_ROUND)).next().is_none(), "node 1 does");
}

/// If all nodes are present and blank, all of them form the epoch, with or without a declaration.
pub fn with_everybody_there_all_are_named() {
    let mut bench = Bench::first_start(3, ONE);
    let nonce = next_nonce(&mut bench);
    bench.answers_outside(member(TWO), starting(nonce));
    let sent = bench.answers_outside(member(THREE), blank(nonce));
    assert!(sent.boot_to(TWO).is_some_and(is_of_all), "at once");
    let mut bench = Bench::first_start(3, TWO);
    let nonce = next_nonce(&mut bench);
    bench.answers_outside(member(ONE), blank(nonce));
    bench.answers_outside(member(THREE), starting(nonce));
    assert!(boots(&bench.pass(HALF_A_ROUND)).next().is_none(), "that is node 1's affair");
}

/// A node that arrives during a proposal causes a new proposal that includes it.
pub fn one_that_comes_in_time_is_named() {
    let mut bench = Bench::first_start(3, ONE);
    propose(&mut bench);
    let nonce = next_nonce(&mut bench);
    let sent = bench.answers_outside(member(TWO), starting(nonce));
    assert!(boots(&sent).next().is_none(), "another round, another proposal");
    let sent = bench.answers_outside(member(THREE), starting(nonce));
    assert!(sent.boot_to(TWO).is_some_and(is_of_all));
}

/// The epoch forms in term 1, once all present nodes accept. Its quorums count the absent ones too,
/// so a commit needs a majority of all.
pub fn the_quorums_of_a_first_start_count_the_absent() {
    let mut bench = Bench::first_start(5, ONE);
    let nonce = next_nonce(&mut bench);
    bench.answers_outside(member(TWO), starting(nonce));
    bench.answers_outside(member(THREE), starting(nonce));
    let sent = bench.pass(HALF_A_ROUND);
    let members = sent.boot_to(TWO).expect("three of five say so");
    let epoch = members.epoch(CLUSTER);
    bench.voters = members.iter().collect();
    bench.epoch = epoch;
    let sent = bench.answers_outside(member(TWO), accept(epoch));
    assert!(sent.append_to(TWO).is_none(), "node 3 has not accepted");
    let sent = bench.answers_outside(member(THREE), accept(epoch));
    assert_eq!((bench.raft.role(), bench.raft.term()), (RoleName::Leader, Term(1)));
    let append = sent.append_to(TWO).expect("it leads");
    let (.., data, _) = entries(append.run).next().expect("the first entry");
    assert_eq!(data, &configuration(&bench.voters)[..]);
    bench.accepts(&sent, TWO);
    bench.drive();
    assert_eq!(bench.raft.commit(), Index(0), "two of five");
    bench.accepts(&sent, THREE);
    bench.drive();
    assert_eq!(bench.raft.commit(), Index(1));
}

/// The coordinator's epoch is durable before it is announced.
pub fn the_epoch_of_a_first_start_is_durable_before_anybody_is_in_it() {
    let mut bench = Bench::first_start(3, ONE);
    let epoch = propose(&mut bench);
    bench.persisting = Persisting::Submitted;
    let sent = bench.answers_outside(member(TWO), accept(epoch));
    assert!(sent.append_to(TWO).is_none());
    bench.finish(0);
    assert_eq!(bench.disk.hard.epoch, epoch);
    assert!(bench.drive().append_to(TWO).is_some());
}

/// A coordinator that stops before its record is durable starts over, blank. One that has the
/// record leads the same epoch again, with or without a declaration.
pub fn a_coordinator_that_comes_back_has_its_own_epoch_or_none() {
    let mut bench = Bench::first_start(3, ONE);
    let epoch = propose(&mut bench);
    bench.voters[2] = Member::voter(absent(THREE), sizes(DATAGRAM_BYTES));
    bench.voters[0].member = bench.raft.member();
    let mut early = bench.clone();
    early.persisting = Persisting::Submitted;
    early.answers_outside(member(TWO), accept(epoch));
    early.restart();
    assert_eq!((early.raft.role(), early.disk.hard.epoch), (RoleName::Blank, Epoch(0)));
    bench.answers_outside(member(TWO), accept(epoch));
    bench.restart();
    bench.epoch = epoch;
    assert_eq!((bench.raft.role(), bench.raft.last()), (RoleName::Follower, at(1, 1)));
    bench.get_elected();
    assert_eq!((bench.raft.role(), bench.raft.term()), (RoleName::Leader, Term(2)));
    assert_eq!(bench.disk.hard.epoch, epoch);
}

/// An acceptance from a node that the proposal does not name is ignored.
pub fn an_accept_of_the_absent_does_not_count() {
    let mut bench = Bench::first_start(5, ONE);
    let nonce = next_nonce(&mut bench);
    bench.answers_outside(member(TWO), starting(nonce));
    bench.answers_outside(member(THREE), starting(nonce));
    bench.answers_outside(member(FOUR), blank(nonce));
    let sent = bench.pass(HALF_A_ROUND);
    let epoch = sent.boot_to(TWO).expect("three of five say so").epoch(CLUSTER);
    bench.answers_outside(member(TWO), accept(epoch));
    bench.answers_outside(member(FOUR), accept(epoch));
    assert_eq!(bench.raft.role(), RoleName::Blank);
}

/// A node agrees to leave others out only if it declares a first start itself.
pub fn a_node_accepts_a_first_start_only_if_its_operator_says_so() {
    let mut untold = Bench::blank(3);
    assert_eq!(offer(&mut untold, [true, true, false]), Some(false));
    let mut told = Bench::first_start(3, TWO);
    told.drive();
    let before = told.state();
    assert_eq!(offer(&mut told, [true, true, false]), Some(true));
    assert_eq!(told.state(), before, "nothing is bound by it yet");
}

/// A proposal must name a majority of our ids, including this incarnation, and come from its lowest
/// present id.
pub fn a_first_start_that_is_none_is_refused() {
    let mut bench = Bench::first_start(5, TWO);
    assert_eq!(offer(&mut bench, [true, true, false, false, false]), Some(false), "a minority");
    assert_eq!(offer(&mut bench, [true, false, true, true, false]), Some(false), "without us");
    let from_three = |bench: &mut Bench, lives| offer_from(bench, THREE, lives);
    assert_eq!(from_three(&mut bench, [true, true, true, false, false]), Some(false));
    let mut foreign = lives(&bench, [true, true, true, false, false]);
    foreign[4].member.id = NodeId(9);
    assert_eq!(offer_members(&mut bench, ONE, &foreign), Some(false), "other ids");
    let mut learner = lives(&bench, [true, true, true, false, false]);
    learner[3].part = Part::Learner;
    assert_eq!(offer_members(&mut bench, ONE, &learner), Some(false), "voters only");
    let few = lives(&bench, [true, true, true, false, false]);
    assert_eq!(offer_members(&mut bench, ONE, &few[..4]), Some(false), "all ids");
    assert_eq!(offer(&mut bench, [true, true, true, false, false]), Some(true));
}

/// A node that knows of a peer in an epoch accepts no proposal.
pub fn who_knows_of_an_epoch_accepts_no_first_start() {
    let mut bench = Bench::first_start(3, TWO);
    let nonce = next_nonce(&mut bench);
    let standing = Standing::In { epoch: Epoch(9), hopeless: false, leader: None };
    bench.answers_outside(member(THREE), stands(nonce, standing));
    assert_eq!(offer(&mut bench, [true, true, false]), Some(false));
}

/// First start: a node that has accepted gives the coordinator six election timeouts to store its epoch,
/// and then proposes another within a round.
pub fn who_has_accepted_waits_before_it_proposes() {
    let mut bench = Bench::first_start(3, TWO);
    let nonce = bench.drive().hello_to(THREE).expect("a hello").nonce;
    bench.pass(Ticks(HALF_A_ROUND.0 - 1));
    bench.answers_outside(member(THREE), starting(nonce));
    assert_eq!(offer(&mut bench, [true, true, false]), Some(true));
    let least = 8 * ELECTION_MAX.0;
    let proposed_after = (1..=least + 2 * HALF_A_ROUND.0).find(|_| {
        let sent = bench.pass(Ticks(1));
        if let Some(hello) = sent.hello_to(THREE) {
            let answered = bench.answers_outside(member(THREE), starting(hello.nonce));
            assert!(boots(&answered).next().is_none());
        }
        sent.boot_to(THREE).is_some()
    });
    assert!(proposed_after.expect("node 1 has given up") >= least);
}

/// The first append binds a node durably: that incarnation accepts no other epoch, even after a
/// restart.
pub fn a_member_of_a_first_start_is_in_no_other() {
    let mut bench = Bench::first_start(3, TWO);
    bench.drive();
    bench.voters = lives(&bench, [true, true, false]);
    let bytes = configuration(&bench.voters);
    let epoch = Members::parse(&bytes).expect("well-formed members").epoch(CLUSTER);
    bench.epoch = epoch;
    bench.persisting = Persisting::Submitted;
    let run = bench.run(1, &[1]);
    let append = crate::harness::append(1, at(0, 0), 0, run.bytes());
    let sent = bench.answers(ONE, append);
    assert!(sent.append_reply_to(ONE).is_none(), "not before it is durable");
    bench.finish(0);
    assert!(bench.drive().append_reply_to(ONE).is_some());
    bench.persisting = Persisting::AtOnce;
    for _process in 0..2 {
        assert_eq!(bench.disk.hard.epoch, epoch);
        let mut other = bench.voters.clone();
        other[0].member.incarnation = Incarnation(99);
        let from = other[0].member;
        let bytes = configuration(&other);
        let members = Members::parse(&bytes).expect("well-formed members");
        let sent = bench.answers_outside(from, Message::Boot(members));
        assert_eq!(sent.boot_reply_to(ONE).map(|reply| reply.accepted), Some(false));
        let run = bench.run(1, &[1]);
        let append = crate::harness::append(1, at(0, 0), 0, run.bytes());
        assert!(!bench.hears_from(from, members.epoch(CLUSTER), append));
        bench.restart();
    }
}

/// An operator may leave the declaration in place. A node that restarts with it stays in its epoch,
/// even if it has only voted there, and helps no second first start to a majority.
pub fn a_restart_that_declares_a_first_start_again_keeps_the_epoch() {
    let declared = Options { is_first_start: true, ..options(TWO) };
    for terms in [&[][..], &[1, 1]] {
        let mut bench = Bench::tuned(&declared, Small::fresh(), voters(3), (1, Some(ONE)), terms);
        assert_eq!(offer(&mut bench, [true, true, false]), Some(false));
        assert_eq!(bench.raft.role(), RoleName::Follower);
        assert_eq!(bench.raft.hard_state().epoch, bench.epoch);
    }
}

/// Two of three nodes form the cluster and commit. The third joins when it starts, with or without
/// a declaration, and gets its vote.
pub fn two_of_three_start_and_the_third_comes_in() {
    for missing in 0..3 {
        let mut network = Network::<3>::new(50);
        network.start_first();
        network.stop(missing);
        network.settle();
        let entry = network.propose(b"early");
        network.settle();
        let leader = network.leader().expect("two of three elect");
        assert!(network.nodes[leader].raft.commit() >= entry.index);
        assert!(network.nodes[missing].raft.commit() == Index(0));
        network.resume(missing);
        comes_in(&mut network, missing);
    }
}

/// A member that never ran cannot still be alive, so the leader adds its first incarnation without
/// waiting for an election timeout.
pub fn a_node_that_just_missed_the_first_start_votes_within_two_heartbeats() {
    let mut network = Network::<3>::new(54);
    network.start_first();
    network.stop(2);
    network.settle();
    network.resume(2);
    network.pass(Ticks(2 * HEARTBEAT.0));
    let leader = &network.nodes[network.leader().expect("two of three elect")].raft;
    let late = leader.configuration().find(network.nodes[2].raft.member());
    assert_eq!(late.map(|named| named.part), Some(Part::Voter));
    assert!(!leader.is_changing());
}

/// First start: a leader may be busy with another latecomer, or be elected just after it has
/// answered. So a node that may be left out asks again with every heartbeat.
pub fn a_node_that_may_be_left_out_asks_with_every_heartbeat() {
    let formed = Standing::In { epoch: Epoch(9), hopeless: false, leader: Some(ONE) };
    for standing in [formed, Standing::FirstStart] {
        let mut bench = Bench::first_start(5, TWO);
        let nonce = next_nonce(&mut bench);
        for peer in [ONE, THREE, FOUR] {
            bench.answers_outside(member(peer), stands(nonce, standing));
        }
        for _beat in 0..3 {
            assert!(bench.pass(HEARTBEAT).hello_to(ONE).is_some(), "{standing:?}");
        }
    }
    let mut bench = Bench::first_start(5, TWO);
    let nonce = next_nonce(&mut bench);
    bench.answers_outside(member(ONE), starting(nonce));
    assert!(bench.pass(HEARTBEAT).hello_to(ONE).is_none(), "a minority starts nothing");
}

/// Three of four can start too, with capacity for one more incarnation.
pub fn three_of_four_start_and_the_fourth_comes_in() {
    for missing in 0..4 {
        let mut network = Network::<4>::new(51);
        network.start_first();
        network.stop(missing);
        network.settle();
        network.resume(missing);
        comes_in(&mut network, missing);
    }
}

/// At the full capacity of five, three are enough and two are not.
pub fn three_of_five_start_and_two_never_do() {
    let mut network = Network::<5>::new(52);
    network.start_first();
    [0, 2, 4].iter().for_each(|place| network.stop(*place));
    network.pass(Ticks(10 * ELECTION_MAX.0));
    assert!(network.running().all(|node| node.raft.role() == RoleName::Blank));
    network.resume(4);
    network.settle();
    network.propose(b"three of five");
    network.settle();
    let leader = network.leader().expect("three of five elect");
    let named = &network.nodes[leader].raft.configuration().members;
    assert_eq!(named.iter().filter(|named| named.member.has_incarnation()).count(), 3);
}

/// Half of an even number is not a majority.
pub fn two_halves_never_start() {
    let mut network = Network::<4>::new(53);
    network.start_first();
    for (one, other) in [(0, 2), (0, 3), (1, 2), (1, 3)] {
        network.cut(one, other);
    }
    network.pass(Ticks(20 * ELECTION_MAX.0));
    assert!(network.running().all(|node| node.raft.role() == RoleName::Blank));
    network.heal();
    network.settle();
    let leader = network.leader().expect("all four are there");
    let named = &network.nodes[leader].raft.configuration().members;
    assert!(named.iter().all(|named| named.member.has_incarnation()));
}

/// With links that are lossy or cut one by one, at most one epoch commits anything.
pub fn one_epoch_at_most_commits() {
    for seed in 60..72 {
        let mut network = Network::<3>::new(seed);
        network.start_first();
        (network.loss_percent, network.double_percent, network.late_percent) = (30, 20, 30);
        for turn in 0..12 {
            let (one, other) = [(0, 1), (1, 2), (0, 2)][(turn + usize::from(seed % 2 == 0)) % 3];
            network.cut(one, other);
            network.pass(HALF_A_ROUND);
            if turn % 2 == 0 {
                network.join(one, other);
            }
            let mut epochs = network.running().filter(|node| node.raft.commit() > Index(0));
            if let Some(first) = epochs.next() {
                let epoch = first.raft.hard_state().epoch;
                assert!(epochs.all(|node| node.raft.hard_state().epoch == epoch), "seed {seed}");
            }
        }
    }
}

/// A node cannot join a cluster and start one.
pub fn to_join_and_to_start_is_refused() {
    let both = Options { is_first_start: true, is_joining: true, ..options(ONE) };
    let memory = Small::fresh();
    let random = crate::harness::Random::new(1);
    let raft: Result<coracle::Raft<_, _, _, 5>, _> =
        coracle::Raft::new(&both, &[], memory, random, coracle::Checksum);
    assert_eq!(raft.err(), Some(SetupError::FirstStart));
}

/// First start: a coordinator with a slow disk is silent while it stores its epoch, and again while
/// it stores its first vote. A second cluster without it would leave it stranded.
pub fn a_slow_coordinator_is_not_left_out_of_a_second_proposal() {
    let mut bench = Bench::first_start(3, THREE);
    bench.drive();
    let without_one = |bench: &mut Bench| offer_from(bench, TWO, [false, true, true]);
    assert_eq!(without_one(&mut bench.clone()), Some(true));
    assert_eq!(offer(&mut bench, [true, false, true]), Some(true));
    let almost = Ticks(8 * ELECTION_MAX.0 - 1);
    bench.pass_unseen(almost);
    assert_eq!(without_one(&mut bench), None);
    assert!(bench.hears_from(member(ONE), Epoch(9), crate::harness::pre_vote(2, at(1, 1))));
    bench.drive();
    bench.pass_unseen(almost);
    assert_eq!(without_one(&mut bench), None, "it is alive, and stores its vote");
    bench.pass_unseen(Ticks(1));
    assert_eq!(without_one(&mut bench), Some(true), "it is given up");
}

/// First start: the cluster tolerates one failure fewer until a node that was left out is added.
pub fn a_node_that_was_left_out_asks_again_within_a_fraction_of_a_heartbeat() {
    let mut bench = Bench::first_start(3, TWO);
    let nonce = bench.drive().hello_to(ONE).expect("a hello").nonce;
    let formed = Standing::In { epoch: Epoch(9), hopeless: false, leader: Some(ONE) };
    bench.answers_outside(member(ONE), stands(nonce, formed));
    assert!(bench.pass(Ticks(HEARTBEAT.0 / 4)).hello_to(ONE).is_some());
}

/// First start: the lowest id waits for the absent, while the others may already have formed the cluster.
pub fn a_node_that_a_founder_addresses_as_absent_asks_it_again_at_once() {
    let mut bench = Bench::first_start(5, ONE);
    let nonce = bench.drive().hello_to(TWO).expect("a hello").nonce;
    bench.answers_outside(member(TWO), starting(nonce));
    for is_asked in [true, false] {
        let to = absent(ONE);
        let route = Route::Full(Introduction { to, epoch: Epoch(9), ..bench.introduction(TWO) });
        let header = Header { route, number: bench.next_number(TWO) };
        assert!(!bench.hears_route(header, crate::harness::heartbeat(1, at(1, 1), 0)));
        assert_eq!(bench.drive().hello_to(TWO).is_some(), is_asked);
    }
}

/// How long the absent have to answer.
const HALF_A_ROUND: Ticks = Ticks(4 * HEARTBEAT.0);

fn comes_in<const N: usize>(network: &mut Network<N>, place: usize) {
    let member = network.nodes[place].raft.member();
    for _tick in 0..20 * ELECTION_MAX.0 {
        network.pass(Ticks(1));
        let Some(leader) = network.leader() else { continue };
        let raft = &network.nodes[leader].raft;
        let has_vote = raft.configuration().find(member).is_some_and(|it| it.part == Part::Voter);
        if has_vote && !raft.is_changing() && raft.configuration().members.len() == N {
            network.settle();
            assert!(network.nodes.iter().all(|node| node.raft.commit() > Index(0)));
            return;
        }
    }
    panic!("node {} is not taken in", member.id);
}

const fn absent(id: NodeId) -> MemberId {
    MemberId { id, incarnation: Incarnation(0) }
}

fn stands(nonce: Nonce, standing: Standing) -> Message<'static> {
    let address = Address::EMPTY;
    Message::HelloReply(HelloReply { nonce, standing, sizes: sizes(DATAGRAM_BYTES), address })
}

fn starting(nonce: Nonce) -> Message<'static> {
    stands(nonce, Standing::FirstStart)
}

fn blank(nonce: Nonce) -> Message<'static> {
    stands(nonce, Standing::Blank)
}

fn accept(epoch: Epoch) -> Message<'static> {
    Message::BootReply(BootReply { epoch, accepted: true })
}

fn is_of_all(members: Members<'_>) -> bool {
    members.iter().all(|named| named.member.has_incarnation())
}

fn boots(sent: &Sent) -> impl Iterator<Item = Members<'_>> {
    sent.messages().filter_map(|(_, _, message)| match message {
        Message::Boot(members) => Some(members),
        _ => None,
    })
}

/// The nonce of the current round, or of the next.
fn next_nonce(bench: &mut Bench) -> Nonce {
    for _beat in 0..10 {
        let sent = bench.pass(HEARTBEAT);
        let hello = [ONE, TWO, THREE].iter().find_map(|peer| sent.hello_to(*peer));
        if let Some(hello) = hello {
            return hello.nonce;
        }
    }
    panic!("a blank node asks");
}

/// Node 2 declares a first start, and node 1 of three proposes. Returns the epoch.
fn propose(bench: &mut Bench) -> Epoch {
    let nonce = bench.drive().hello_to(TWO).expect("a hello").nonce;
    bench.answers_outside(member(TWO), starting(nonce));
    let sent = bench.pass(HALF_A_ROUND);
    sent.boot_to(TWO).expect("two of three say so").epoch(CLUSTER)
}

/// The bench's members, of which only the `present` ones have an incarnation.
fn lives<const N: usize>(bench: &Bench, present: [bool; N]) -> heapless::Vec<Member, 5> {
    let with = |(voter, present): (&Member, bool)| match present {
        true => *voter,
        false => Member::voter(absent(voter.member.id), sizes(DATAGRAM_BYTES)),
    };
    bench.voters.iter().zip(present).map(with).collect()
}

/// Node 1 proposes a first start of the present nodes. Returns whether it is accepted.
fn offer<const N: usize>(bench: &mut Bench, present: [bool; N]) -> Option<bool> {
    offer_from(bench, ONE, present)
}

fn offer_from<const N: usize>(bench: &mut Bench, from: NodeId, present: [bool; N]) -> Option<bool> {
    let members = lives(bench, present);
    offer_members(bench, from, &members)
}

fn offer_members(bench: &mut Bench, from: NodeId, members: &[Member]) -> Option<bool> {
    let bytes = configuration(members);
    let members = Members::parse(&bytes).expect("well-formed members");
    let sent = bench.answers_outside(bench.member(from), Message::Boot(members));
    sent.boot_reply_to(from).map(|reply| reply.accepted)
}
