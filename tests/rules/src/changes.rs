//! Membership changes (thesis chapter 4): one runs at a time, a refused one has no effect, and
//! removed members are notified (PITFALLS 8 to 10 and 20).

use coracle::internal::RaftInternals;
use coracle::internal::message::Want;
use coracle::{
    Address, Admin, Change, ChangeError, EntryKind, Incarnation, Index, Member, MemberId, NodeId,
    Part, RoleName, Ticks,
};

use crate::candidacy::slowly_elected_leader;
use crate::harness::cluster::{Cluster, Told};
use crate::harness::{
    Bench, DATAGRAM_BYTES, ELECTION_MAX, ELECTION_MIN, FIVE, FOUR, HEARTBEAT, MEMBERS, ONE, Run,
    Sent, Small, THREE, TWO, append, at, configuration, entries, heartbeat, matched, member,
    mismatch, pre_vote, sizes, vote,
};

/// Thesis 4.3: the joint configuration first, then the new one; the change is done when that is
/// committed.
pub fn a_change_of_voters_goes_through_a_joint_configuration() {
    let mut bench = Bench::leader(&[1]);
    let entry = bench.raft.change(&[Change::Remove(THREE)]).expect("a leader changes its members");
    assert_eq!(parts(&bench), [(1, Part::Voter), (2, Part::Voter), (3, Part::Outgoing)]);
    assert_eq!(bench.raft.change_is_done(entry), Some(false));
    let sent = bench.drive();
    bench.accepts(&sent, ONE);
    let sent = bench.drive();
    assert_eq!(parts(&bench), [(1, Part::Voter), (2, Part::Voter)]);
    assert_eq!(bench.raft.change_is_done(entry), Some(false));
    bench.accepts(&sent, ONE);
    bench.drive();
    assert_eq!(bench.raft.change_is_done(entry), Some(true));
    assert_eq!(bench.raft.counters().changes, 1);
}

/// A change that leaves the voters as they are is one entry.
pub fn a_change_of_learners_needs_no_joint_configuration() {
    let mut bench = Bench::leader(&[1]);
    let entry = bench.raft.change(&[add(FOUR, false)]).expect("there is room");
    assert!(!bench.raft.configuration().is_joint() && bench.raft.is_changing());
    commit(&mut bench);
    assert_eq!(bench.raft.change_is_done(entry), Some(true));
    assert_eq!(bench.raft.configuration().members.len(), 4);
}

/// Thesis 4.3: "any set of changes at once".
pub fn all_voters_may_change_at_once() {
    let mut bench = learners_at_hand();
    let changes =
        [Change::Promote(FOUR), Change::Promote(FIVE), Change::Remove(ONE), Change::Demote(THREE)];
    bench.raft.change(&changes).expect("a leader changes its members");
    for _entry in 0..2 {
        commit_by(&mut bench, &[ONE, THREE, FOUR, FIVE]);
    }
    let after = [(2, Part::Voter), (3, Part::Learner), (4, Part::Voter), (5, Part::Voter)];
    assert_eq!(parts(&bench), after);
    assert!(!bench.raft.is_changing());
}

/// The leader still knows the progress of a node that it has just removed. The rule for logs without
/// space relies on a committed entry that lists each newcomer before it votes.
pub fn one_change_cannot_both_add_a_node_and_give_it_a_vote() {
    let mut bench = learners_at_hand();
    bench.raft.change(&[Change::Remove(FOUR)]).expect("a leader changes its members");
    commit_by(&mut bench, &[ONE, THREE, FOUR, FIVE]);
    bench.raft.change(&[add(FOUR, false), Change::Promote(FOUR)]).expect("the removal is done");
    assert!(parts(&bench).contains(&(4, Part::Recruit)));
}

/// Thesis 4.2.1: a new voter catches up first, and is promoted once it has the log.
pub fn a_recruit_is_promoted_when_it_has_the_log() {
    let mut bench = Bench::leader(&[1]);
    bench.raft.change(&[add(FOUR, true)]).expect("there is room");
    commit(&mut bench);
    for _beat in 0..5 {
        let sent = bench.beats();
        bench.accepts(&sent, ONE);
        bench.accepts(&sent, THREE);
        bench.drive();
        assert_eq!(parts(&bench)[3], (4, Part::Recruit), "it has said nothing");
    }
    let sent = bench.beats();
    let echo = sent.append_number_to(FOUR).expect("a heartbeat");
    let last = bench.raft.last().index.0;
    bench.accepts(&sent, ONE);
    bench.hears(FOUR, matched(2, echo, last));
    let sent = bench.beats();
    assert_eq!(parts(&bench)[3], (4, Part::Incoming));
    bench.accepts(&sent, ONE);
    bench.accepts(&sent, FOUR);
    bench.drive();
    assert_eq!(parts(&bench)[3], (4, Part::Voter));
}

/// A recruit that lacks more than a window of entries is not promoted yet.
pub fn a_recruit_that_lags_is_not_promoted() {
    let mut bench = Bench::leader(&[1]);
    bench.raft.change(&[add(FOUR, true)]).expect("there is room");
    commit(&mut bench);
    let sent = bench.beats();
    let echo = sent.append_number_to(FOUR).expect("a heartbeat");
    bench.hears(FOUR, matched(2, echo, 1));
    for _command in 0..6 {
        bench.propose(&[7; 30]);
        let sent = bench.drive();
        bench.accepts(&sent, ONE);
    }
    for _beat in 0..2 {
        let sent = bench.beats();
        bench.accepts(&sent, ONE);
        bench.hears(FOUR, matched(2, echo, 1));
        assert_eq!(parts(&bench)[3], (4, Part::Recruit));
    }
}

/// Thesis 4.2.1: under steady load a recruit always lacks the entries in flight, here more than
/// half a window. That does not delay its promotion.
pub fn a_recruit_is_promoted_under_a_steady_load() {
    let mut bench = Bench::leader(&[1]);
    // The log has room for the commands until the next heartbeat, when the leader looks for
    // recruits.
    bench.pass_unseen(Ticks(3));
    bench.raft.change(&[add(FOUR, true)]).expect("there is room");
    commit(&mut bench);
    bench.disk.is_forgetful = true;
    // It is up to date. Then a command follows every tick, and node 4 takes three ticks to reply.
    let (mut held, mut answers) = (bench.raft.last().index.0, heapless::Deque::<_, 3>::new());
    for _tick in 3..HEARTBEAT.0 {
        bench.propose(&[7; 34]);
        let sent = bench.pass(Ticks(1));
        [ONE, THREE].iter().for_each(|peer| bench.accepts(&sent, *peer));
        let committed = bench.drive();
        let mut answer = None;
        for (number, append) in sent.appends_to(FOUR).chain(committed.appends_to(FOUR)) {
            let has_before = append.prev.index.0 <= held;
            let end = append.prev.index.0 + entries(append.run).map(|_| 1).sum::<u64>();
            held = if has_before { end.max(held) } else { held };
            let refusal = mismatch(2, number, at(2, held));
            answer = Some(if has_before { matched(2, number, held) } else { refusal });
        }
        if answers.is_full()
            && let Some(answer) = answers.pop_front().flatten()
        {
            bench.hears(FOUR, answer);
        }
        answers.push_back(answer).expect("room was made");
        if parts(&bench)[3].1 != Part::Recruit {
            return;
        }
    }
    panic!("it never gets its vote");
}

/// It receives only committed entries, so it needs only those, however many are uncommitted.
pub fn a_recruit_with_all_that_is_committed_is_promoted() {
    let mut bench = Bench::leader(&[1]);
    bench.raft.change(&[add(FOUR, true)]).expect("there is room");
    commit(&mut bench);
    let last = bench.raft.last().index.0;
    for _command in 0..6 {
        bench.propose(&[7; 30]);
    }
    bench.drive();
    assert_eq!(bench.raft.commit().0, last);
    let sent = bench.beats();
    let echo = sent.append_number_to(FOUR).expect("a heartbeat");
    bench.hears(FOUR, matched(2, echo, last));
    bench.beats();
    assert_eq!(parts(&bench)[3], (4, Part::Incoming));
}

/// Section 6; PITFALLS, invariant 10: "at most one configuration change under way as its leader sees
/// it".
pub fn one_change_at_a_time() {
    let mut bench = Bench::leader(&[1]);
    bench.raft.change(&[Change::Demote(THREE)]).expect("a leader changes its members");
    for _entry in 0..2 {
        is_refused(&mut bench, &[Change::Remove(ONE)], ChangeError::InProgress);
        commit(&mut bench);
    }
    bench.raft.change(&[Change::Remove(THREE)]).expect("the first one is done");
}

/// One entry updates the address of a member that has moved, and nothing else changes.
pub fn a_member_that_has_moved_is_named_where_it_is() {
    let mut bench = Bench::leader(&[1]);
    let address = Address::new(&[10, 0, 0, 7, 1, 2]).expect("it is short");
    let moved = |is_voter| Change::Add {
        member: member(THREE),
        sizes: sizes(DATAGRAM_BYTES),
        address,
        is_voter,
    };
    let before = parts(&bench);
    bench.raft.change(&[moved(true)]).expect("it has another address");
    assert!(bench.raft.is_changing());
    commit(&mut bench);
    assert!(!bench.raft.is_changing());
    assert_eq!(parts(&bench), before);
    let named = bench.raft.configuration().find(member(THREE)).expect("it is a member");
    assert_eq!(named.address, address);
    is_refused(&mut bench, &[moved(false)], ChangeError::AlreadyMember);
    // An address update must not bring back a member that was removed meanwhile.
    let gone = added(member(FOUR), 0, true);
    is_refused(&mut bench, &[gone], ChangeError::DatagramTooSmall { least: DATAGRAM_BYTES });
    is_refused(&mut bench, &[add(THREE, true)], ChangeError::AlreadyMember);
}

/// An impossible change is refused with a reason, and has no effect.
pub fn a_change_that_cannot_be_is_refused() {
    let mut bench = Bench::leader(&[1]);
    let nobody = MemberId { id: FOUR, incarnation: Incarnation(0) };
    let refusals: [(&[Change], ChangeError); 10] = [
        (&[], ChangeError::NothingToDo),
        (&[Change::Remove(FOUR)], ChangeError::UnknownMember),
        (&[Change::Promote(FOUR)], ChangeError::UnknownMember),
        (&[Change::Demote(FOUR)], ChangeError::UnknownMember),
        (&[Change::Promote(ONE)], ChangeError::NothingToDo),
        (&[add(ONE, true)], ChangeError::AlreadyMember),
        (&[add(ONE, false)], ChangeError::AlreadyMember),
        (&[added(nobody, DATAGRAM_BYTES, false)], ChangeError::UnknownMember),
        (
            &[added(member(FOUR), DATAGRAM_BYTES - 1, false)],
            ChangeError::DatagramTooSmall { least: DATAGRAM_BYTES },
        ),
        (
            &[Change::Remove(ONE), Change::Demote(TWO), Change::Remove(THREE)],
            ChangeError::LastVoter,
        ),
    ];
    for (changes, error) in refusals {
        is_refused(&mut bench, changes, error);
    }
    assert_eq!(bench.raft.counters().changes, 0);
    // The smallest datagram of a member is enough.
    bench.raft.change(&[added(member(FOUR), DATAGRAM_BYTES, false)]).expect("it is large enough");
}

/// The last voter can be neither removed nor demoted.
pub fn the_last_voter_stays() {
    let mut bench = Bench::of_one(&[1]);
    bench.pass_unseen(Ticks(ELECTION_MAX.0 + 1));
    assert_eq!(bench.raft.role(), RoleName::Leader);
    is_refused(&mut bench, &[Change::Remove(TWO)], ChangeError::LastVoter);
    is_refused(&mut bench, &[Change::Demote(TWO)], ChangeError::LastVoter);
}

/// PITFALLS 20: the member capacity, at its boundary.
pub fn members_beyond_the_capacity_are_refused() {
    let mut bench = Bench::leader(&[1]);
    for id in 4..=5 {
        bench.raft.change(&[add(NodeId(id), false)]).expect("there is room for five");
        commit(&mut bench);
    }
    assert_eq!(bench.raft.configuration().members.len(), MEMBERS);
    let full = ChangeError::TooManyMembers { capacity: 5 };
    is_refused(&mut bench, &[add(NodeId(6), false)], full);
    // A removal frees a slot, even within the same change.
    let changes = [Change::Remove(FIVE), add(NodeId(6), false)];
    bench.raft.change(&changes).expect("there is room again");
}

/// Only a leader changes members, and only when it knows what is committed (section 8).
pub fn only_a_ready_leader_changes_members() {
    let mut follower = Bench::follower(&[1]);
    follower.answers(ONE, heartbeat(1, at(1, 1), 1));
    is_refused(&mut follower, &[Change::Remove(THREE)], ChangeError::NotLeader(Some(ONE)));
    let (mut leader, sent) = Bench::new_leader(&[1]);
    is_refused(&mut leader, &[Change::Remove(THREE)], ChangeError::NotReady);
    leader.accepts(&sent, ONE);
    leader.drive();
    leader.raft.change(&[Change::Remove(THREE)]).expect("it knows what is committed");
}

/// Thesis 4.2.2: "a leader that is removed from the configuration steps down once the C_new entry is
/// committed", counts without itself until then, and hands over first (PITFALLS 10).
pub fn a_removed_leader_commits_hands_over_and_steps_down() {
    let mut bench = Bench::leader(&[1]);
    let entry = bench.raft.change(&[Change::Remove(TWO)]).expect("a leader changes its members");
    let sent = bench.drive();
    bench.accepts(&sent, ONE);
    bench.drive();
    assert!(bench.raft.commit() < entry.index, "itself counts in the old half only");
    bench.accepts(&sent, THREE);
    let sent = bench.drive();
    assert_eq!(parts(&bench), [(1, Part::Voter), (3, Part::Voter)]);
    bench.accepts(&sent, ONE);
    bench.drive();
    assert_eq!(bench.raft.commit(), entry.index, "itself counts no more");
    assert!(bench.raft.propose(b"late").is_ok(), "it leads until the change is committed");
    bench.accepts(&sent, THREE);
    assert_eq!(bench.raft.change_is_done(entry), Some(true));
    assert!(bench.raft.propose(b"later").is_err());
    // The up-to-date voter is told to campaign.
    let mut is_told = false;
    for _exchange in 0..4 {
        let sent = if is_told { break } else { bench.beats() };
        is_told |= sent.timeout_now_to(ONE).is_some() || sent.timeout_now_to(THREE).is_some();
        bench.may_accept(&sent, ONE);
        bench.may_accept(&sent, THREE);
    }
    assert!(is_told, "nobody is told to stand");
    bench.pass_unseen(Ticks(2 * ELECTION_MIN.0));
    assert_eq!(bench.raft.role(), RoleName::Follower, "it steps down, heard or not");
    assert!(bench.raft.is_removed());
    for _beat in 0..3 * ELECTION_MAX.0 / HEARTBEAT.0 {
        assert!(bench.beats().is_empty(), "it disturbs nobody");
    }
}

/// PITFALLS 10: a removed member is notified for a while.
pub fn a_removed_voter_is_told() {
    let mut bench = Bench::leader(&[1]);
    bench.raft.change(&[Change::Remove(THREE)]).expect("a leader changes its members");
    is_told(&mut bench);
}

/// So is a learner, which would otherwise wait for a leader forever.
pub fn a_removed_learner_is_told() {
    let mut bench = Bench::leader(&[1]);
    bench.raft.change(&[Change::Demote(THREE)]).expect("a leader changes its members");
    commit(&mut bench);
    commit(&mut bench);
    bench.raft.change(&[Change::Remove(THREE)]).expect("the first one is done");
    is_told(&mut bench);
}

/// The grace period grows with the broadcast time, but is short for a member that has the news.
pub fn a_removed_member_that_holds_its_removal_is_soon_let_go() {
    let served = [false, true].map(|is_answering| {
        let (mut bench, sent) = slowly_elected_leader();
        [ONE, THREE].iter().for_each(|peer| bench.accepts(&sent, *peer));
        bench.raft.change(&[Change::Remove(THREE)]).expect("a leader changes its members");
        for _joint_then_final in 0..2 {
            let sent = bench.drive();
            bench.accepts(&sent, ONE);
            if is_answering {
                bench.accepts(&sent, THREE);
            }
        }
        let mut last = 0;
        for beat in 0..12 * ELECTION_MAX.0 / HEARTBEAT.0 {
            let sent = bench.beats();
            bench.accepts(&sent, ONE);
            if is_answering {
                bench.accepts(&sent, THREE);
            }
            last = if sent.has_to(THREE) { beat } else { last };
        }
        last * HEARTBEAT.0 / ELECTION_MAX.0
    });
    assert_eq!(served, [9, 2]);
}

/// The leader gives up on a member that was removed while it was down, and wakes only for
/// heartbeats.
pub fn a_leader_forgets_who_was_removed_while_it_was_down() {
    let mut bench = Bench::leader(&[1]);
    bench.pass(Ticks(3));
    bench.propose(b"lost");
    bench.raft.change(&[Change::Remove(THREE)]).expect("a leader changes its members");
    for _beat in 0..4 * ELECTION_MAX.0 / HEARTBEAT.0 {
        let sent = bench.beats();
        bench.accepts(&sent, ONE);
        let sent = bench.drive();
        bench.accepts(&sent, ONE);
        bench.drive();
    }
    for _beat in 0..3 {
        let sent = bench.beats();
        assert!(sent.has_to(ONE) && !sent.has_to(THREE), "it is let go");
        bench.accepts(&sent, ONE);
        bench.drive();
        let due = bench.raft.next_timeout().expect("a heartbeat is due");
        assert!(due > Ticks(0) && due <= HEARTBEAT, "something is always due");
    }
    // Nor does it wake when that member returns, or when the log is compacted.
    let before = bench.sent_count;
    bench.may_hear(THREE, mismatch(2, 1, at(1, 1)));
    bench.may_hear(THREE, matched(2, 1, 1));
    bench.drive();
    bench.compact();
    bench.drive();
    assert_eq!(bench.sent_count, before);
    assert!(!bench.raft.wants_snapshot() && !bench.raft.is_sending_snapshot());
    let due = bench.raft.next_timeout().expect("a heartbeat is due");
    assert!(due > Ticks(0), "something is always due");
}

/// PITFALLS 10: "a removed or partitioned-and-removed node disturbs nobody".
pub fn a_removed_node_disturbs_nobody() {
    // If it knows of its removal, it sends nothing.
    let mut bench = Bench::follower(&[1, 1]);
    let mut run = Run::new();
    run.push(1, EntryKind::Configuration, &configuration(&[voter(1), voter(3), voter(4)]));
    bench.answers(ONE, append(1, at(1, 2), 3, run.bytes()));
    assert!(bench.raft.is_removed());
    for _beat in 0..3 * ELECTION_MAX.0 / HEARTBEAT.0 {
        assert!(bench.beats().is_empty());
    }
    // If it does not, nodes that hear a leader refuse it and keep their term.
    let mut bench = Bench::follower(&[1, 1]);
    bench.answers(ONE, append(1, at(1, 2), 3, run.bytes()));
    let epoch = bench.epoch;
    for term in [2, 9] {
        bench.answers(ONE, heartbeat(1, at(1, 3), 3));
        let removed = MemberId { id: FIVE, incarnation: Incarnation(5) };
        bench.hears_from(removed, epoch, pre_vote(term, at(1, 9)));
        assert_eq!(bench.drive().pre_verdict_to(FIVE), Some(false));
        bench.hears_from(removed, epoch, vote(term, at(1, 9)));
        assert_eq!(bench.drive().verdict_to(FIVE), Some(false));
        assert_eq!(bench.raft.term().0, 1);
    }
}

/// After a restart it learns of its removal again, once it knows the commit index.
pub fn a_removed_node_knows_it_after_a_restart() {
    let mut bench = Bench::follower(&[1, 1]);
    let mut run = Run::new();
    run.push(1, EntryKind::Configuration, &configuration(&[voter(1), voter(3), voter(4)]));
    bench.answers(ONE, append(1, at(1, 2), 2, run.bytes()));
    bench.restart();
    assert!(!bench.raft.is_removed(), "that may still be taken back");
    bench.answers(ONE, heartbeat(1, at(1, 3), 3));
    assert!(bench.raft.is_removed());
}

/// A voter's new incarnation replaces it in one change, once it has the log. Until then the old one
/// counts.
pub fn another_life_of_a_voter_takes_its_place() {
    let mut bench = Bench::leader(&[1]);
    let newer = MemberId { id: THREE, incarnation: Incarnation(0xffff) };
    bench.raft.change(&[added(newer, DATAGRAM_BYTES, true)]).expect("a leader changes its members");
    commit(&mut bench);
    assert_eq!(parts(&bench)[2..], [(3, Part::Voter), (3, Part::Recruit)]);
    let epoch = bench.epoch;
    let last = bench.raft.last().index.0;
    let sent = bench.beats();
    assert_eq!(sent.appends_to(THREE).count(), 3, "a heartbeat for each, and what is committed");
    bench.accepts(&sent, ONE);
    assert!(bench.hears_from(newer, epoch, matched(2, 1, last)));
    bench.beats();
    assert_eq!(parts(&bench)[2..], [(3, Part::Outgoing), (3, Part::Incoming)]);
    let last = bench.raft.last().index.0;
    let sent = bench.beats();
    bench.accepts(&sent, ONE);
    assert!(bench.hears_from(newer, epoch, matched(2, 2, last)));
    commit(&mut bench);
    assert_eq!(parts(&bench)[2..], [(3, Part::Voter)]);
    assert!(bench.raft.configuration().find(newer).is_some());
}

/// Thesis 4.2.1: a learner receives only committed entries. Otherwise it might be the only node
/// with the latest log, and refuse a vote that others need.
pub fn a_learner_gets_what_is_committed_and_no_more() {
    let mut bench = learners_at_hand();
    let entry = bench.propose(b"x");
    let sent = bench.drive();
    let has_entry = |sent: &Sent, to| sent.appends_to(to).any(|(_, append)| !append.run.is_empty());
    assert!(has_entry(&sent, ONE) && has_entry(&sent, THREE));
    assert!(!has_entry(&sent, FOUR) && !has_entry(&sent, FIVE));
    bench.accepts(&sent, ONE);
    let sent = bench.drive();
    assert!(bench.has_applied(entry));
    assert!(has_entry(&sent, FOUR) && has_entry(&sent, FIVE));
}

/// A change to an id with two incarnations applies to the voter.
pub fn a_voter_is_meant_rather_than_its_successor() {
    for incarnation in [1, 0xffff] {
        let newer = MemberId { id: THREE, incarnation: Incarnation(incarnation) };
        let mut bench = Bench::leader(&[1]);
        bench.raft.change(&[added(newer, DATAGRAM_BYTES, true)]).expect("there is room");
        commit(&mut bench);
        assert_eq!(bench.raft.transfer(Some(THREE)), Ok(THREE));
        let mut bench = Bench::leader(&[1]);
        bench.raft.change(&[added(newer, DATAGRAM_BYTES, true)]).expect("there is room");
        commit(&mut bench);
        bench.raft.change(&[Change::Demote(THREE)]).expect("it has a vote");
        let old = bench.raft.configuration().find(member(THREE)).map(|member| member.part);
        assert_eq!(old, Some(Part::Demoted));
    }
}

/// A cluster without storage keeps its voters' ids. Learners may join, and a voter's new
/// incarnation may replace it.
pub fn a_cluster_that_stores_nothing_keeps_its_voters() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let leader = cluster.leader().expect("it has formed");
    let node = &mut cluster.nodes[leader];
    let last = node.raft().last();
    for change in [
        add(FOUR, true),
        Change::Remove(THREE),
        Change::Promote(THREE),
        Change::Demote(THREE),
        add(THREE, false),
    ] {
        assert_eq!(node.change(change), Err(ChangeError::FixedVoters), "{change:?}");
    }
    assert_eq!(node.raft().last(), last);
    assert_eq!(node.change(add(FOUR, false)).map(|entry| entry.index), Ok(last.index.next()));
    cluster.run();
    let node = &mut cluster.nodes[leader];
    assert!(node.change(add(THREE, true)).is_ok(), "another life of a voter");
}

/// An operator's change is answered when it is done, with the configuration's version.
pub fn an_operator_is_told_when_a_change_is_done() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let leader = cluster.leader().expect("it has formed");
    let change = Admin::Change(add(FOUR, false));
    cluster.ask(leader, 1, Want::Admin(change));
    let Some(Told::Changed(version)) = cluster.told() else { panic!("it is done") };
    cluster.ask_padded(leader, 1, Want::Admin(Admin::Members), 120);
    assert_eq!(cluster.told(), Some(Told::Members(version, true, 4)));
    cluster.ask(leader, 1, Want::Admin(change));
    assert_eq!(cluster.told(), Some(Told::NotChanged(ChangeError::AlreadyMember)));
    let change = Admin::Change(add(FIVE, true));
    cluster.ask(leader, 1, Want::Admin(change));
    assert_eq!(cluster.told(), Some(Told::NotChanged(ChangeError::FixedVoters)));
    // A non-leader names the leader.
    let other = (leader + 1) % 3;
    cluster.ask(other, 1, Want::Admin(change));
    assert!(matches!(cluster.told(), Some(Told::NotLeader(Some(_)))));
}

fn of(id: u32, part: Part) -> Member {
    Member { part, ..Member::voter(member(NodeId(id)), sizes(DATAGRAM_BYTES)) }
}

fn voter(id: u32) -> Member {
    of(id, Part::Voter)
}

fn added(member: MemberId, datagram: u16, is_voter: bool) -> Change {
    Change::Add { member, sizes: sizes(datagram), address: Address::EMPTY, is_voter }
}

fn add(id: NodeId, is_voter: bool) -> Change {
    added(member(id), DATAGRAM_BYTES, is_voter)
}

fn parts(bench: &Bench) -> heapless::Vec<(u32, Part), MEMBERS> {
    let members = bench.raft.configuration().members.iter();
    members.map(|member| (member.member.id.0, member.part)).collect()
}

/// Nothing has changed.
fn is_refused(bench: &mut Bench, changes: &[Change], error: ChangeError) {
    let before =
        (bench.raft.last(), bench.raft.configuration().clone(), bench.raft.counters().changes);
    assert_eq!(bench.raft.change(changes), Err(error), "{changes:?}");
    let after =
        (bench.raft.last(), bench.raft.configuration().clone(), bench.raft.counters().changes);
    assert_eq!(before, after);
}

/// Nodes 1 and 3 acknowledge what they are sent.
fn commit(bench: &mut Bench) {
    commit_by(bench, &[ONE, THREE]);
}

fn commit_by(bench: &mut Bench, peers: &[NodeId]) {
    let sent = bench.drive();
    peers.iter().for_each(|peer| bench.may_accept(&sent, *peer));
}

/// Node 2 leads the voters 1 to 3 and the learners 4 and 5, which have the log.
fn learners_at_hand() -> Bench {
    let members = [voter(1), voter(2), voter(3), of(4, Part::Learner), of(5, Part::Learner)];
    let members = heapless::Vec::from_slice(&members).expect("a few members");
    let mut bench = Bench::stored(Small::fresh(), members, 1, None, &[1]);
    bench.lead();
    bench
}

/// The current change removes node 3, which receives the change and its commit, and then nothing.
fn is_told(bench: &mut Bench) {
    let (mut is_named, mut commit) = (false, Index::ZERO);
    for _beat in 0..6 {
        let sent = bench.beats();
        for (_, append) in sent.appends_to(THREE) {
            commit = commit.max(append.commit);
            is_named |= entries(append.run).any(|(_, kind, data, _)| {
                let members = coracle::Members::parse(data).map(coracle::Members::count);
                kind == EntryKind::Configuration && members == Some(2)
            });
        }
        bench.accepts(&sent, ONE);
        bench.may_accept(&sent, THREE);
    }
    assert_eq!(parts(bench), [(1, Part::Voter), (2, Part::Voter)]);
    assert!(is_named, "it does not hear that it is removed");
    assert!(commit >= bench.raft.configuration().index, "it does not hear that this is committed");
    for _beat in 0..4 * ELECTION_MAX.0 / HEARTBEAT.0 {
        let sent = bench.beats();
        bench.accepts(&sent, ONE);
    }
    assert!(!bench.beats().has_to(THREE), "it is told for ever");
}
