//! Members' capacities. Each voter uses only as much log as the smallest has, and the commit index
//! survives a restart. Without either, a full log could stay full forever while one voter is gone.

use coracle::internal::message::{AppendOutcome, AppendReply, Message, Want};
use coracle::{
    Address, Change, ChangeError, Checksum, EntryKind, Index, LogSize, Member, NodeId, Part,
    ProposeError, Raft, RecoverError, SetupError, Sizes, Term, Ticks,
};

use crate::harness::cluster::{Cluster, Told};
use crate::harness::{
    Bench, DATAGRAM_BYTES, FOUR, HEARTBEAT, Large, MEMBERS, ONE, Persisting, Random, Run, Small,
    THREE, TWO, append, at, configuration, member, options, others, pre_vote, sizes, vote, voters,
};

/// The smallest member's log.
const SMALL: (usize, usize) = (640, 32);
/// The other members' logs.
const LARGE: (usize, usize) = (4096, 256);

/// The smallest log can hold whatever any other holds: a leader stops where that one would be full.
pub fn a_leader_uses_no_more_of_its_log_than_the_smallest_voter_has() {
    let mut alike = with_logs([SMALL, SMALL, SMALL], Part::Voter, Small::fresh());
    let mut larger = with_logs([LARGE, LARGE, SMALL], Part::Voter, Large::fresh());
    alike.lead();
    larger.lead();
    let limits = larger.raft.status();
    assert_eq!((limits.log_capacity, limits.limits.log_entries.bound), (640, 32));
    for length in [60, 30, 7] {
        assert_eq!(fill(&mut larger, length), fill(&mut alike, length), "{length} bytes");
    }
    assert_eq!(larger.raft.last(), alike.raft.last());
}

/// And so does a follower, which may lead next.
pub fn a_follower_uses_no_more_of_its_log_than_the_smallest_voter_has() {
    let taken = |mut bench: Bench<Large>| {
        for index in 2..200 {
            let run = bench.run(index, &[1]);
            bench.answers(ONE, append(1, at(1, index - 1), 0, run.bytes()));
        }
        bench.raft.last().index.0
    };
    let with = |logs| with_logs(logs, Part::Voter, Large::fresh());
    assert_eq!(taken(with([LARGE, LARGE, LARGE])), 192, "all but a quarter of 256");
    assert_eq!(taken(with([LARGE, LARGE, SMALL])), 24, "all but a quarter of 32");
}

/// A non-voter is not needed for a commit, so it sets no limit.
pub fn a_learner_with_a_small_log_limits_nobody() {
    let bench = with_logs([LARGE, LARGE, SMALL], Part::Learner, Large::fresh());
    assert_eq!(bench.raft.status().log_capacity, 4096);
    let bench = with_logs([LARGE, LARGE, SMALL], Part::Recruit, Large::fresh());
    assert_eq!(bench.raft.status().log_capacity, 640, "it is to vote soon");
}

/// The existing entries must fit a new voter's log, or the change is refused.
pub fn a_voter_whose_log_is_too_small_for_what_is_there_is_not_taken_in() {
    let mut bench = with_logs([LARGE, LARGE, LARGE], Part::Voter, Large::fresh());
    bench.lead();
    let learner = add(false);
    let voter = add(true);
    (0..20).for_each(|_| _ = bench.commit(&[7; 40]));
    assert_eq!(bench.raft.change(&[voter]), Err(ChangeError::LogFull));
    assert_eq!(bench.raft.status().log_capacity, 4096);
    bench.raft.change(&[learner]).expect("it does not count");
    assert_eq!(bench.raft.status().log_capacity, 4096);

    let mut bench = with_logs([LARGE, LARGE, LARGE], Part::Voter, Large::fresh());
    bench.lead();
    bench.raft.change(&[voter]).expect("there is little in the log");
    assert_eq!(bench.raft.status().log_capacity, 640);
}

/// The limit follows the current members.
pub fn the_log_is_larger_again_when_the_smallest_voter_has_gone() {
    let mut bench = with_logs([LARGE, LARGE, SMALL], Part::Voter, Large::fresh());
    let gone = Member { part: Part::Outgoing, ..bench.voters[2] };
    let joint = [bench.voters[0], bench.voters[1], gone];
    let mut run = Run::new();
    run.push(1, EntryKind::Configuration, &configuration(&joint));
    bench.answers(ONE, append(1, at(1, 1), 0, run.bytes()));
    assert_eq!(bench.raft.status().log_capacity, 640, "it still votes in the old half");
    let mut run = Run::new();
    run.push(1, EntryKind::Configuration, &configuration(&joint[..2]));
    bench.answers(ONE, append(1, at(1, 2), 0, run.bytes()));
    assert_eq!(bench.raft.status().log_capacity, 4096);
}

/// Commands leave a quarter of the slots free, and membership changes half of that.
pub fn changes_of_the_members_leave_room_for_new_leaders() {
    let memory = Small::limited(640, 16);
    let mut bench = Bench::stored(memory, voters(2), 1, None, &[1; 12]);
    bench.lead();
    assert_eq!(bench.raft.last(), at(2, 13));
    let datagram = DATAGRAM_BYTES;
    let learner = |id| {
        let (member, address) = (member(NodeId(id)), Address::EMPTY);
        Change::Add { member, sizes: sizes(datagram), address, is_voter: false }
    };
    bench.raft.change(&[learner(3)]).expect("the fourteenth entry");
    let sent = bench.drive();
    bench.accepts(&sent, ONE);
    bench.drive();
    assert_eq!(bench.raft.change(&[learner(4)]), Err(ChangeError::LogFull));
    assert_eq!(bench.raft.last(), at(2, 14));
}

/// A node cannot restart with a smaller log than it announced, because the others rely on it.
pub fn a_log_smaller_than_the_others_count_on_is_refused() {
    let bench = with_logs([LARGE, LARGE, LARGE], Part::Voter, Large::fresh());
    let saved = bench.disk.saved();
    let again = |saved: &coracle::Saved<'_>| {
        let (options, others, memory) = (options(TWO), others(TWO, 3), Small::fresh());
        Raft::<_, _, _, MEMBERS>::recover(
            &options,
            &others,
            memory,
            Random::new(1),
            Checksum,
            saved,
        )
    };
    let mut smaller = again(&saved).expect("what is stored is in the entries");
    assert_eq!(
        smaller.recover_run(&bench.disk.log),
        Err(RecoverError::Shrunk(SetupError::LogShrunk))
    );
    let members = configuration(&bench.voters);
    let members = coracle::Members::parse(&members).expect("well-formed members");
    let (applied, base) = (Index(1), at(1, 1));
    let snapshot =
        coracle::Saved { applied, base, configuration: Index(1), members: Some(members), ..saved };
    assert_eq!(again(&snapshot).err(), Some(SetupError::LogShrunk));
}

/// Nor with smaller datagrams: it could never send an entry that filled the earlier ones.
pub fn datagrams_smaller_than_the_others_count_on_are_refused() {
    let bench = with_logs([LARGE, LARGE, LARGE], Part::Voter, Large::fresh());
    let mut members = bench.voters.clone();
    members[1].sizes.datagram = 300;
    let run = Run::of(&members, 1, &[1]);
    let recover = |datagram| {
        let (mut options, others, memory) = (options(TWO), others(TWO, 3), Large::fresh());
        options.datagram = datagram;
        let (saved, random) = (bench.disk.saved(), Random::new(1));
        let again =
            Raft::<_, _, _, MEMBERS>::recover(&options, &others, memory, random, Checksum, &saved);
        again.expect("a sound set-up").recover_run(run.bytes())
    };
    assert_eq!(recover(300), Ok(()));
    assert_eq!(recover(299), Err(RecoverError::Shrunk(SetupError::DatagramShrunk)));
}

/// A follower with a higher commit index than its leader reports it, until the leader has caught
/// up.
pub fn a_leader_hears_from_a_follower_what_is_committed() {
    let mut bench = Bench::follower(&[1, 1, 1]);
    bench.answers(ONE, append(1, at(1, 3), 3, &[]));
    assert_eq!(bench.raft.commit(), Index(3));
    // A leader of the next term was restarted, and knows of nothing.
    let run = bench.run(4, &[2]);
    let sent = bench.answers(THREE, append(2, at(1, 3), 0, run.bytes()));
    let outcome =
        |sent: &crate::harness::Sent| sent.append_reply_to(THREE).map(|reply| reply.outcome);
    let both = AppendOutcome::Committed { matched: Index(4), committed: Index(3) };
    assert_eq!(outcome(&sent), Some(both));
    let sent = bench.answers(THREE, append(2, at(2, 4), 3, &[]));
    assert_eq!(outcome(&sent), Some(AppendOutcome::Matched(Index(4))));
}

/// A leader with no space for its first entry, and with one voter gone, continues once another
/// voter reports the commit index.
pub fn a_full_log_moves_on_when_a_follower_knows_what_is_committed() {
    let memory = Small::limited(640, 16);
    let mut bench = Bench::stored(memory, voters(3), 1, None, &[1; 12]);
    // What earlier leaders have left of the reserve.
    let mut run = Run::new();
    (0..4).for_each(|_| run.push(1, EntryKind::Noop, &[]));
    bench.answers(ONE, append(1, at(1, 12), 0, run.bytes()));
    bench.get_elected();
    let last = bench.raft.last();
    assert_eq!((last, bench.raft.commit()), (at(1, 16), Index(0)), "there is no room");
    let sent = bench.beats();
    bench.accepts(&sent, ONE);
    bench.drive();
    assert_eq!(bench.raft.commit(), Index(0), "entries of an earlier term alone commit nothing");
    let sent = bench.beats();
    let echo = sent.append_number_to(ONE).expect("a heartbeat");
    let outcome = AppendOutcome::Committed { matched: Index(16), committed: Index(16) };
    bench.hears(ONE, Message::AppendReply(AppendReply { term: Term(2), echo, outcome }));
    bench.drive();
    assert_eq!((bench.raft.commit(), bench.raft.applied()), (Index(16), Index(16)));
    bench.compact();
    let sent = bench.beats();
    bench.accepts(&sent, ONE);
    bench.drive();
    let sent = bench.beats();
    bench.accepts(&sent, ONE);
    bench.drive();
    assert_eq!(bench.raft.commit(), Index(17), "its own first entry");
}

/// A follower's report about entries that the leader lacks is counted and ignored.
pub fn a_follower_cannot_have_more_committed_than_the_leader_has() {
    let mut bench = Bench::leader(&[1]);
    let (last, commit) = (bench.raft.last().index, bench.raft.commit());
    let sent = bench.beats();
    let echo = sent.append_number_to(ONE).expect("a heartbeat");
    let outcome = AppendOutcome::Committed { matched: last.next(), committed: last.next() };
    let before = bench.raft.counters().impossible;
    bench.hears(ONE, Message::AppendReply(AppendReply { term: Term(2), echo, outcome }));
    assert_eq!((bench.raft.commit(), bench.raft.counters().impossible), (commit, before + 1));
}

/// The commit index is stored with the term and the vote, so that a full log can be compacted although
/// every node was restarted.
pub fn what_is_committed_is_known_after_a_restart() {
    let mut bench = Bench::follower(&[1, 1, 1]);
    bench.answers(ONE, append(1, at(1, 3), 3, &[]));
    bench.restart();
    assert_eq!(bench.raft.commit(), Index(0), "nothing else was to be written since");
    bench.answers(ONE, append(1, at(1, 3), 3, &[]));
    bench.hears(THREE, pre_vote(2, at(1, 3)));
    bench.pass_unseen(crate::harness::ELECTION_MIN);
    bench.answers(THREE, vote(2, at(1, 3)));
    assert_eq!(bench.disk.hard.commit, Index(3));
    bench.restart();
    assert_eq!(bench.raft.commit(), Index(3));
    bench.drive();
    assert_eq!(bench.raft.applied(), Index(3));
}

/// Entries that a crash may lose are not stored as committed.
pub fn what_is_not_on_the_medium_is_not_known_as_committed_there() {
    let mut bench = Bench::follower(&[1]);
    bench.persisting = Persisting::Submitted;
    let run = bench.run(2, &[1, 1]);
    bench.answers(ONE, append(1, at(1, 1), 3, run.bytes()));
    assert_eq!((bench.raft.commit(), bench.raft.durable_index()), (Index(3), Index(1)));
    bench.pass_unseen(crate::harness::ELECTION_MIN);
    bench.answers(THREE, vote(2, at(1, 3)));
    assert_eq!(bench.raft.hard_state().commit, Index(1));
}

/// A leader that delays its first entry for lack of space starts its term once a quorum has its
/// log, even if it already knows that log to be committed.
pub fn a_leader_of_a_full_log_that_is_all_committed_begins_its_term() {
    for commit in [0, 14] {
        let memory = Small::limited(640, 16);
        let mut bench = Bench::stored(memory, voters(3), 1, None, &[1; 12]);
        let mut run = Run::new();
        (0..2).for_each(|_| run.push(1, EntryKind::Noop, &[]));
        bench.answers(ONE, append(1, at(1, 12), commit, run.bytes()));
        assert_eq!((bench.raft.last(), bench.raft.commit()), (at(1, 14), Index(commit)));
        bench.get_elected();
        assert_eq!(bench.raft.last(), at(1, 14), "it waits for a quorum");
        for _exchange in 0..20 {
            let sent = bench.beats();
            bench.accepts(&sent, ONE);
            bench.drive();
        }
        assert_eq!(bench.raft.commit(), Index(15), "{commit} were known as committed");
    }
}

/// So queries are answered under any leader, although no log can be compacted while a member is
/// away.
pub fn a_full_log_answers_queries_while_a_member_is_away() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    cluster.nodes.iter_mut().for_each(|node| node.storage_mut().has_room = false);
    let session = cluster.open(7);
    let away = (cluster.leader().expect("a leader") + 1) % 3;
    cluster.is_cut[away] = true;
    let full = (1..1000).find(|sequence| {
        !matches!(cluster.commands(7, session, *sequence, 1), Some(Told::Applied(..)))
    });
    assert!(full.is_some(), "the log is never full");
    for handover in 0..6 {
        let leader = cluster.leader().expect("somebody leads");
        cluster.nodes[leader].transfer(None).expect("the other one is there");
        cluster.pass(Ticks(10 * HEARTBEAT.0));
        let leader = cluster.leader().expect("somebody leads");
        cluster.ask(leader, 8, Want::Query { query: &[0] });
        cluster.pass(Ticks(10 * HEARTBEAT.0));
        let told = cluster.told();
        assert!(matches!(told, Some(Told::Answered(..))), "after {handover} handovers: {told:?}");
    }
}

/// The entries in the log when a voter with a smaller log is added fit that log too.
pub fn a_voter_that_is_taken_in_has_room_for_all_that_is_there() {
    let mut taken_in = 0;
    for count in 0..30 {
        let mut bench = with_logs([LARGE, LARGE, LARGE], Part::Voter, Large::fresh());
        bench.lead();
        (0..count).for_each(|_| _ = bench.commit(&[]));
        if bench.raft.change(&[add(true)]).is_err() {
            continue;
        }
        taken_in += 1;
        let mut newcomer = with_logs([SMALL, SMALL, SMALL], Part::Voter, Small::fresh());
        for index in 2..=bench.raft.last().index.0 {
            let entry = bench.raft.entry(Index(index)).expect("it is kept");
            let mut run = Run::new();
            run.push(2, entry.kind, entry.data);
            let before = newcomer.raft.last();
            newcomer.answers(ONE, append(2, before, 0, run.bytes()));
            assert_eq!(newcomer.raft.last().index, Index(index), "behind {count} commands");
        }
    }
    assert!((10..30).contains(&taken_in), "{taken_in}");
}

/// Node 2 of three with these logs, of which the third one has this part.
fn with_logs<M: coracle::Memory>(logs: [(usize, usize); 3], part: Part, memory: M) -> Bench<M> {
    let mut members = voters(3);
    for (member, (bytes, slots)) in members.iter_mut().zip(logs) {
        member.sizes.log = LogSize::new(bytes, slots);
    }
    members[2].part = part;
    let mut bench = Bench::exact(&options(TWO), memory, members, (1, None), &[1]);
    bench.disk.is_forgetful = true;
    bench
}

/// Proposes commands of this length until the log is full, and returns the number accepted.
fn fill<M: coracle::Memory>(bench: &mut Bench<M>, length: usize) -> usize {
    let command = [7; 64];
    for taken in 0..1000 {
        match bench.raft.propose(&command[..length]) {
            Ok(_) => _ = bench.drive(),
            Err(error) => {
                assert_eq!(error, ProposeError::LogFull);
                return taken;
            }
        }
    }
    panic!("the log is never full");
}

/// Adds a fourth member with the small log.
fn add(is_voter: bool) -> Change {
    let (bytes, slots) = SMALL;
    let sizes = Sizes { datagram: DATAGRAM_BYTES, log: LogSize::new(bytes, slots) };
    Change::Add { member: member(FOUR), sizes, address: Address::EMPTY, is_voter }
}
