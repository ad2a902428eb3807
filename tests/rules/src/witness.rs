//! Witnesses: voters without a log, in clusters of two servers and a third vote.

use coracle::internal::NodeInternals;
use coracle::internal::message::AppendOutcome::Matched;
use coracle::{Condition, EntryId, Epoch, Index, ProposeError, RoleName, Ticks, TransferError};

use crate::harness::cluster::{Cluster, Third, Told};
use crate::harness::{
    Bench, ELECTION_MAX, ELECTION_MIN, HEARTBEAT, ONE, Persisting, Sent, THREE, at, heartbeat,
};

/// Each rule holds for both kinds of witness, in a cluster of two servers and one of them, in this order.
fn for_both_kinds(rule: fn(&mut Cluster<3>)) {
    for is_small in [false, true] {
        let mut cluster = Cluster::new();
        cluster.form_with_witness(is_small);
        rule(&mut cluster);
    }
}

/// The last entry that the witness has seen.
fn seen(cluster: &Cluster<3>) -> EntryId {
    cluster.third.as_ref().map_or_else(|| cluster.nodes[2].raft().last(), Third::seen)
}

/// Whether the witness is in an epoch and does not lead.
fn follows(cluster: &Cluster<3>) -> bool {
    match &cluster.third {
        Some(third) => third.epoch() != Epoch(0),
        None => cluster.nodes[2].raft().role() == RoleName::Follower,
    }
}

/// While the servers are a majority, the witness is shown no entries.
pub fn a_witness_is_told_nothing_while_the_servers_are_a_majority() {
    for_both_kinds(|cluster| {
        let session = cluster.open(1);
        for sequence in 1..=5 {
            let told = cluster.commands(1, session, sequence, 1);
            assert!(matches!(told, Some(Told::Applied(..))), "{told:?}");
        }
        assert_eq!(seen(cluster), EntryId::default());
        assert!(follows(cluster));
        assert_eq!(cluster.nodes[2].raft().applied(), Index::ZERO);
    });
}

/// A witness stands in for a server that is gone, and a command is in effect once it has seen it.
pub fn a_leader_goes_on_with_its_witness() {
    for_both_kinds(|cluster| {
        let session = cluster.open(1);
        let leader = cluster.leader().expect("somebody leads");
        cluster.is_down[1 - leader] = true;
        assert_eq!(cluster.commands(1, session, 1, 4), None, "it waits for the other server");
        cluster.pass(ELECTION_MIN);
        cluster.pass(HEARTBEAT);
        assert!(matches!(cluster.told(), Some(Told::Applied(_, 4))));
        assert_eq!(seen(cluster), cluster.nodes[leader].raft().last());
        assert_eq!(cluster.nodes[leader].raft().copies(), Some(1));
        let told = cluster.commands(1, session, 2, 5);
        assert!(matches!(told, Some(Told::Applied(_, 9))), "at once: {told:?}");
    });
}

/// If more than one copy is required, no command is accepted while a server is gone.
pub fn a_leader_may_be_told_to_need_two_copies() {
    for_both_kinds(|cluster| {
        let leader = cluster.leader().expect("somebody leads");
        cluster.nodes[leader].need_copies(2);
        cluster.is_down[1 - leader] = true;
        cluster.pass(ELECTION_MIN);
        cluster.pass(HEARTBEAT);
        assert_eq!(cluster.nodes[leader].propose(&1), Err(ProposeError::TooFewCopies));
        cluster.is_down[1 - leader] = false;
        cluster.pass(HEARTBEAT);
        assert!(cluster.nodes[leader].propose(&1).is_ok());
    });
}

/// The other server leads with the witness's vote, and has all that is committed.
pub fn a_leader_that_fails_is_replaced_by_the_other_server_and_the_witness() {
    for_both_kinds(|cluster| {
        let session = cluster.open(1);
        let old = cluster.leader().expect("somebody leads");
        assert!(matches!(cluster.commands(1, session, 1, 4), Some(Told::Applied(..))));
        cluster.is_down[old] = true;
        cluster.pass(ELECTION_MAX);
        cluster.pass(ELECTION_MAX);
        assert_eq!(cluster.leader(), Some(1 - old));
        let told = cluster.commands(1, session, 2, 5);
        assert!(matches!(told, Some(Told::Applied(_, 9))), "{told:?}");
    });
}

/// The witness refuses its vote to a returning server that lacks entries that the other committed
/// alone.
pub fn a_server_that_lacks_what_its_witness_has_seen_is_not_elected() {
    for_both_kinds(|cluster| {
        let session = cluster.open(1);
        let survivor = cluster.leader().expect("somebody leads");
        cluster.is_down[1 - survivor] = true;
        cluster.pass(ELECTION_MAX);
        assert!(matches!(cluster.commands(1, session, 1, 4), Some(Told::Applied(..))));
        cluster.is_down = [survivor == 0, survivor == 1, false];
        cluster.pass(ELECTION_MAX);
        cluster.pass(ELECTION_MAX);
        assert_eq!(cluster.leader(), None);
        cluster.is_down = [false; 3];
        cluster.pass(ELECTION_MAX);
        cluster.pass(ELECTION_MAX);
        let told = cluster.commands(1, session, 2, 5);
        assert!(matches!(told, Some(Told::Applied(_, 9))), "{told:?}");
    });
}

/// A server that has caught up counts again, so the witness is no longer shown entries.
pub fn a_server_that_has_caught_up_is_waited_for_again() {
    for_both_kinds(|cluster| {
        let session = cluster.open(1);
        let leader = cluster.leader().expect("somebody leads");
        cluster.is_down[1 - leader] = true;
        cluster.pass(ELECTION_MAX);
        assert!(matches!(cluster.commands(1, session, 1, 4), Some(Told::Applied(..))));
        let last = seen(cluster);
        cluster.is_down[1 - leader] = false;
        cluster.pass(HEARTBEAT);
        assert_eq!(cluster.nodes[leader].raft().copies(), Some(2));
        assert!(matches!(cluster.commands(1, session, 2, 5), Some(Told::Applied(..))));
        assert_eq!(seen(cluster), last, "it is told nothing any more");
    });
}

/// A witness never leads, and answers no client from its state, since it has none.
pub fn a_witness_serves_nobody() {
    for_both_kinds(|cluster| {
        let leader = cluster.leader().expect("somebody leads");
        let refused = Err(TransferError::Witness);
        assert_eq!(cluster.nodes[leader].transfer(Some(THREE)), refused);
        cluster.ask(2, 1, coracle::internal::message::Want::Query { query: &[0] });
        let id = cluster.nodes[leader].raft().member().id;
        assert_eq!(cluster.told(), Some(Told::NotLeader(Some(id))));
        cluster.is_down = [true, true, false];
        cluster.pass(ELECTION_MAX);
        cluster.pass(ELECTION_MAX);
        assert!(follows(cluster));
    });
}

/// Two servers and a witness of the small kind.
fn two_and_small() -> Cluster<3> {
    let mut cluster = Cluster::new();
    cluster.form_with_witness(true);
    cluster
}

/// A witness that was switched off still knows which entry it has acknowledged.
pub fn a_small_witness_continues_from_what_it_has_stored() {
    let mut cluster = two_and_small();
    let session = cluster.open(1);
    let survivor = cluster.leader().expect("somebody leads");
    cluster.is_down[1 - survivor] = true;
    cluster.pass(ELECTION_MAX);
    assert!(matches!(cluster.commands(1, session, 1, 4), Some(Told::Applied(..))));
    let (member, last) = (cluster.third.as_ref().map(Third::member), seen(&cluster));
    let record = cluster.record;
    cluster.start_third(record.as_ref().map(|record| &record[..]), 7);
    assert_eq!(cluster.third.as_ref().map(Third::member), member);
    assert_eq!(seen(&cluster), last);
    cluster.is_down = [survivor == 0, survivor == 1, false];
    for _timeout in 0..4 {
        cluster.pass(ELECTION_MAX);
    }
    assert_eq!(cluster.leader(), None, "the other server lacks the entry");
}

/// A witness that has lost its record is another member, which replaces the previous one.
pub fn a_small_witness_that_has_forgotten_is_replaced() {
    let mut cluster = two_and_small();
    let session = cluster.open(1);
    cluster.start_third(None, 7);
    for _timeout in 0..4 {
        cluster.pass(ELECTION_MAX);
    }
    let leader = cluster.leader().expect("the servers are a majority");
    let new = cluster.third.as_ref().map(Third::member);
    let members = &cluster.nodes[leader].raft().configuration().members;
    assert_eq!(members.last().map(|it| (Some(it.member), it.is_witness())), Some((new, true)));
    cluster.is_down[leader] = true;
    for _timeout in 0..2 {
        cluster.pass(ELECTION_MAX);
    }
    assert_eq!(cluster.leader(), Some(1 - leader), "the new one votes");
    assert!(matches!(cluster.commands(1, session, 1, 4), Some(Told::Applied(_, 4))));
}

/// Both servers have lost their data. The witness alone cannot elect a leader, so it joins their
/// next epoch.
pub fn a_small_witness_leaves_an_epoch_that_is_dead() {
    let mut cluster = two_and_small();
    let old = cluster.epoch;
    cluster.start_blank(0, 100);
    cluster.start_blank(1, 200);
    for _timeout in 0..20 {
        cluster.pass(ELECTION_MAX);
    }
    let leader = cluster.leader().expect("a new cluster");
    let epoch = cluster.nodes[leader].raft().hard_state().epoch;
    assert!(epoch != old && cluster.third.as_ref().is_some_and(|third| third.epoch() == epoch));
}

/// Both servers restart without their storage. Their data can still come back, so the witness
/// stays, and no empty cluster replaces theirs.
pub fn a_witness_stays_where_servers_have_left_their_storage_behind() {
    for is_small in [false, true] {
        let mut cluster = Cluster::<3>::new();
        cluster.is_durable = true;
        cluster.form_with_witness(is_small);
        cluster.is_durable = false;
        cluster.start_blank(0, 100);
        cluster.start_blank(1, 200);
        for _timeout in 0..20 {
            cluster.pass(ELECTION_MAX);
        }
        assert_eq!(cluster.leader(), None);
    }
}

/// To spare its flash, a witness covers many commands with one record.
pub fn a_small_witness_spares_its_storage() {
    let mut cluster = two_and_small();
    let session = cluster.open(1);
    let pause = Ticks(5 * HEARTBEAT.0);
    cluster.third.as_mut().expect("it is small").spare_storage(pause);
    let leader = cluster.leader().expect("somebody leads");
    cluster.is_down[1 - leader] = true;
    cluster.pass(ELECTION_MAX);
    cluster.stores = 0;
    let mut sum = 0;
    for sequence in 1..=10 {
        let mut told = cluster.commands(1, session, sequence, 1);
        let mut waited = Ticks(0);
        while told.is_none() {
            cluster.pass(Ticks(1));
            waited = waited.plus(Ticks(1));
            told = cluster.told();
        }
        sum += 1;
        assert!(matches!(told, Some(Told::Applied(_, of)) if of == sum), "{told:?}");
        assert!(waited <= pause.plus(HEARTBEAT), "it has waited for {waited}");
        // Others would have sent theirs meanwhile.
        for _own in 0..3 {
            assert!(cluster.nodes[leader].propose(&0).is_ok());
        }
    }
    assert!(cluster.stores <= 11, "{} records for 40 commands", cluster.stores);
}

/// A witness's refusal gives no reason. A server that is told of the witness's later entry knows
/// that it can never lead, and halts once the only newer log is lost.
pub fn a_server_behind_its_witness_halts_once_it_is_told_so() {
    for_both_kinds(|cluster| {
        let session = cluster.open(1);
        cluster.commands(1, session, 1, 4);
        cluster.pass(HEARTBEAT);
        let leader = cluster.leader().expect("somebody leads");
        let stale = 1 - leader;
        cluster.is_cut[stale] = true;
        cluster.commands(1, session, 2, 5);
        cluster.pass(ELECTION_MAX);
        cluster.start_again(leader, 77);
        cluster.is_cut[stale] = false;
        let members = &cluster.nodes[stale].raft().configuration().members;
        let witness = members.iter().find(|it| it.is_witness()).expect("a witness").member;
        let (last, seen) = (cluster.nodes[stale].raft().last(), seen(cluster));
        assert!(seen > last);
        for (reported, halts) in [(last, false), (seen, true)] {
            cluster.nodes[stale].report_witness(witness, reported);
            cluster.pass(Ticks(10 * ELECTION_MAX.0));
            let condition = cluster.nodes[stale].raft().condition();
            assert_eq!(condition == Condition::Halted, halts, "{condition:?}");
        }
    });
}

/// A leader that needs the witness would step down if that were silent for as long as it writes.
pub fn a_witness_answers_heartbeats_while_its_disk_is_busy() {
    let mut bench = Bench::follower(&[1]);
    bench.raft.be_witness(at(1, 1));
    bench.persisting = Persisting::Submitted;
    let outcome = |sent: Sent| sent.append_reply_to(ONE).map(|it| it.outcome);
    for shown in [2, 3] {
        assert_eq!(outcome(bench.answers(ONE, heartbeat(1, at(1, shown), 0))), None);
        let sent = bench.answers(ONE, heartbeat(1, at(1, shown), 0));
        assert_eq!(outcome(sent), Some(Matched(Index(1))), "only what is durable");
    }
    let receipt = bench.writing.last().expect("it writes").receipt;
    bench.raft.durable(receipt);
    assert_eq!(outcome(bench.drive()), Some(Matched(Index(3))));
}
