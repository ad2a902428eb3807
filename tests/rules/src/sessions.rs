//! A complete member and its clients (thesis 6.3 and 6.4; PITFALLS 20 and 21).

use coracle::internal::NodeInternals;
use coracle::internal::message::{Message, Request, Want};
use coracle::internal::wire::{self, ClientRoute, Header, Route};
use coracle::{
    BadSnapshot, Checksum, ClientId, EntryId, EntryKind, Epoch, Gauge, Index, NodeError,
    ProposeError, Refusal, RoleName, SessionId, TableLimits, Ticks,
};

use crate::harness::cluster::{Broken, Cluster, Mode, PENDING, SESSIONS, Told, command};
use crate::harness::{DATAGRAM, ELECTION_MAX, HEARTBEAT, Run, append};

/// Thesis 6.3: a command takes effect once, however often it is sent, and each copy is answered
/// alike.
pub fn a_retried_command_takes_effect_once() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let session = cluster.open(7);
    let first = cluster.commands(7, session, 1, 5);
    assert!(matches!(first, Some(Told::Applied(_, 5))));
    for _retry in 0..3 {
        assert_eq!(cluster.commands(7, session, 1, 5), first);
    }
    assert_eq!(cluster.sum(0), 5);
    assert!(matches!(cluster.commands(7, session, 2, 5), Some(Told::Applied(_, 10))));
}

/// Copies that arrive before the first takes effect share its entry and its reply.
pub fn a_command_that_is_sent_again_while_it_waits_is_one_entry() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let session = cluster.open(7);
    cluster.nodes[0].storage_mut().mode = Mode::Later;
    for _copy in 0..3 {
        cluster.ask(0, 7, command(session, 1, &[10]));
        assert_eq!(cluster.told(), None);
    }
    let last = cluster.nodes[0].raft().last();
    cluster.finish(0);
    assert_eq!(cluster.told(), Some(Told::Applied(last, 5)));
    assert_eq!(cluster.told(), None);
}

/// If the copies become two entries, as when two leaders accept them, the second has no effect on
/// any node.
pub fn a_command_that_is_in_the_log_twice_takes_effect_once() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let session = cluster.open(7);
    cluster.nodes[0].storage_mut().mode = Mode::Later;
    cluster.ask(0, 7, command(session, 1, &[10]));
    cluster.run();
    let first = cluster.nodes[0].raft().last();
    // The client appears to have moved on, so the node treats its command as new.
    cluster.ask(0, 7, Want::Status);
    cluster.run();
    cluster.mail.clear();
    cluster.ask(0, 7, command(session, 1, &[10]));
    cluster.run();
    let second = cluster.nodes[0].raft().last();
    assert_eq!(second.index, first.index.next());
    cluster.finish(0);
    assert_eq!(cluster.told(), Some(Told::Applied(first, 5)), "a retry names what took effect");
    assert_eq!(cluster.sum(0), 5);
}

/// Thesis 6.3: a late copy of a command before the last one changes nothing.
pub fn a_late_copy_of_an_earlier_command_changes_nothing() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let session = cluster.open(7);
    cluster.commands(7, session, 1, 5);
    cluster.commands(7, session, 2, 6);
    let late = cluster.commands(7, session, 1, 5);
    assert!(!matches!(late, Some(Told::Applied(..))));
    assert_eq!(cluster.sum(0), 11);
}

/// PITFALLS 21: a client whose session was closed is told so; its command is not run.
pub fn a_command_in_a_closed_session_is_not_run() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let first = cluster.open(1);
    cluster.commands(1, first, 1, 5);
    for client in 2..=1 + u64::try_from(SESSIONS).expect("a few") {
        cluster.open(client);
    }
    assert_eq!(cluster.commands(1, first, 1, 5), Some(Told::Expired), "not even a retry");
    assert_eq!(cluster.commands(1, first, 2, 5), Some(Told::Expired));
    assert_eq!(cluster.sum(0), 5);
    assert_eq!(cluster.nodes[0].raft().counters().sessions_evicted, 1);
}

/// PITFALLS 20, 21: a full table evicts the least recently used session.
pub fn the_session_that_was_silent_longest_is_closed() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let (one, two) = (cluster.open(1), cluster.open(2));
    cluster.commands(1, one, 1, 5);
    cluster.open(3);
    assert_eq!(cluster.nodes[0].status().limits.sessions, Gauge { used: 2, bound: 2 });
    assert!(matches!(cluster.commands(1, one, 2, 5), Some(Told::Applied(_, 10))));
    assert_eq!(cluster.commands(2, two, 1, 5), Some(Told::Expired));
}

/// Thesis 6.3: a client that asks twice for a session, because the answer was lost, gets one.
pub fn a_client_that_opens_twice_has_one_session() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let first = cluster.open(1);
    assert_eq!(cluster.open(1), first);
    let other = cluster.open(2);
    assert_ne!(other, first);
    assert!(matches!(cluster.commands(1, first, 1, 5), Some(Told::Applied(_, 5))));
}

/// A session that was never opened does not exist.
pub fn a_command_in_an_unknown_session_is_not_run() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    assert_eq!(cluster.commands(1, SessionId(999), 1, 5), Some(Told::Expired));
    assert_eq!(cluster.sum(0), 0);
}

/// A session of another epoch does not exist in this one.
pub fn a_command_of_another_epoch_is_not_run() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let session = cluster.open(1);
    cluster.epoch = Epoch(cluster.epoch.0 ^ 1);
    assert_eq!(cluster.commands(1, session, 1, 5), Some(Told::Expired));
    assert_eq!(cluster.sum(0), 0);
}

/// Only one of two epochs commits anything. A node of the other, which late datagrams may have
/// formed, ends no session.
pub fn a_node_of_an_epoch_that_has_committed_nothing_ends_no_session() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let session = cluster.open(1);
    cluster.start_again(0, 100);
    cluster.nodes[0].storage_mut().mode = Mode::Later;
    cluster.pass(HEARTBEAT);
    assert_eq!(cluster.nodes[0].raft().commit(), Index::ZERO);
    assert_ne!(cluster.nodes[0].raft().hard_state().epoch, cluster.epoch);
    assert_eq!(cluster.commands(1, session, 1, 5), Some(Told::NotLeader(None)));
    for _write in 0..3 {
        cluster.finish(0);
        cluster.run();
    }
    assert!(cluster.nodes[0].raft().commit() > Index::ZERO);
    assert_eq!(cluster.commands(1, session, 1, 5), Some(Told::Expired));
    assert_eq!(cluster.sum(0), 0);
}

/// PITFALLS 21: sessions, answers and state are the same on every node, and so are their bytes.
pub fn sessions_and_state_are_the_same_on_every_node() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    for client in 1..5 {
        let session = cluster.open(client);
        assert!(matches!(cluster.commands(client, session, 1, 5), Some(Told::Applied(..))));
    }
    cluster.pass(HEARTBEAT);
    cluster.pass(HEARTBEAT);
    let snapshot = |place: usize| {
        let mut bytes: heapless::Vec<u8, 256> = heapless::Vec::new();
        cluster.nodes[place].snapshot(&mut bytes).expect("a small state");
        bytes
    };
    assert_eq!(cluster.sum(0), 20);
    assert_eq!(snapshot(0), snapshot(1));
    assert_eq!(snapshot(0), snapshot(2));
}

/// Thesis 6.3: a new leader knows what the old one has answered.
pub fn a_retry_at_the_next_leader_takes_no_effect_again() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let session = cluster.open(7);
    let first = cluster.commands(7, session, 1, 5);
    cluster.pass(HEARTBEAT);
    let old = cluster.leader().expect("it is formed");
    cluster.is_down[old] = true;
    cluster.pass(Ticks(4 * ELECTION_MAX.0));
    assert_ne!(cluster.leader().expect("the two that are left elect"), old);
    assert_eq!(cluster.commands(7, session, 1, 5), first);
    assert!(matches!(cluster.commands(7, session, 2, 5), Some(Told::Applied(_, 10))));
}

/// Thesis 6.3: snapshots include the sessions, so a node restored from one answers retries too.
pub fn a_snapshot_has_the_sessions() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let session = cluster.open(7);
    let first = cluster.commands(7, session, 1, 5);
    let mut bytes: heapless::Vec<u8, 256> = heapless::Vec::new();
    cluster.nodes[0].snapshot(&mut bytes).expect("a small state");
    let mut other = Cluster::<1>::new();
    other.form();
    other.nodes[0].restore(&mut &bytes[..]).expect("a sound snapshot");
    assert_eq!(other.commands(7, session, 1, 5), first);
    assert_eq!(other.sum(0), 5);
    let mut again: heapless::Vec<u8, 256> = heapless::Vec::new();
    other.nodes[0].snapshot(&mut again).expect("a small state");
    // The header before the sessions differs, because the logs do.
    let head = bytes.len()
        - again.iter().rev().zip(bytes.iter().rev()).take_while(|(a, b)| a == b).count();
    assert!(head < 33, "sessions and state are the same bytes");
}

/// A malformed snapshot is refused, and leaves no sessions.
pub fn a_damaged_snapshot_is_refused() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let session = cluster.open(7);
    cluster.commands(7, session, 1, 5);
    let mut bytes: heapless::Vec<u8, 256> = heapless::Vec::new();
    cluster.nodes[0].snapshot(&mut bytes).expect("a small state");
    for length in 0..bytes.len() {
        let restored = cluster.nodes[0].restore(&mut &bytes[..length]);
        assert_eq!(restored, Err(BadSnapshot), "{length} bytes of {}", bytes.len());
    }
}

/// PITFALLS 20: a full pending table answers `Busy` without any effect, and works again once there
/// is space.
pub fn a_full_table_of_requests_says_busy() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let (one, two) = (cluster.open(1), cluster.open(2));
    cluster.nodes[0].storage_mut().mode = Mode::Later;
    cluster.ask(0, 1, command(one, 1, &[10]));
    cluster.ask(0, 2, command(two, 1, &[10]));
    assert_eq!(cluster.told(), None);
    let last = cluster.nodes[0].raft().last();
    assert_eq!(cluster.nodes[0].status().limits.pending, Gauge { used: 2, bound: 2 });
    cluster.ask(0, 3, Want::Open);
    assert_eq!(cluster.told(), Some(Told::Busy));
    assert_eq!(cluster.nodes[0].raft().last(), last, "nothing happened");
    cluster.finish(0);
    assert!(matches!(cluster.told(), Some(Told::Applied(..))));
    assert!(matches!(cluster.told(), Some(Told::Applied(..))));
    assert_eq!(cluster.nodes[0].status().limits.pending, Gauge { used: 0, bound: 2 });
    cluster.nodes[0].storage_mut().mode = Mode::AtOnce;
    assert!(cluster.open(3) > two);
}

/// A limit below the capacity acts like that capacity.
pub fn a_node_may_use_less_of_its_table_of_requests() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let (one, two) = (cluster.open(1), cluster.open(2));
    cluster.nodes[0].storage_mut().mode = Mode::Later;
    for (limit, bound) in [(1, 1), (0, 1)] {
        cluster.nodes[0].limit(TableLimits { sessions: SESSIONS, pending: limit });
        cluster.ask(0, 1, command(one, 1, &[10]));
        assert_eq!(cluster.told(), None);
        assert_eq!(cluster.nodes[0].status().limits.pending, Gauge { used: 1, bound });
        cluster.ask(0, 2, command(two, 1, &[10]));
        assert_eq!(cluster.told(), Some(Told::Busy));
    }
    // A limit above the capacity is clamped.
    cluster.nodes[0].limit(TableLimits { sessions: SESSIONS, pending: 99 });
    cluster.ask(0, 2, command(two, 1, &[10]));
    assert_eq!(cluster.told(), None);
    assert_eq!(cluster.nodes[0].status().limits.pending, Gauge { used: 2, bound: 2 });
    cluster.finish(0);
    cluster.run();
    cluster.finish(0);
    assert!(matches!(cluster.told(), Some(Told::Applied(..))));
    assert!(matches!(cluster.told(), Some(Told::Applied(..))));
}

/// Thesis 6.3: sessions must be "deterministic across all servers". Their limit is in the log, set
/// by the leader that opened each, whatever the other nodes' options.
pub fn the_leader_of_an_opening_decides_how_many_sessions_there_are() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let leader = cluster.leader().expect("it is formed");
    for client in 1..=2 {
        cluster.open(client);
    }
    cluster.pass(HEARTBEAT);
    assert!(cluster.nodes.iter().all(|node| node.session_count() == 2));
    cluster.nodes[leader].limit(TableLimits { sessions: 1, pending: PENDING });
    assert_eq!(cluster.nodes[leader].status().limits.sessions, Gauge { used: 2, bound: 1 });
    let last = cluster.open(3);
    cluster.pass(HEARTBEAT);
    assert!(cluster.nodes.iter().all(|node| node.session_count() == 1), "all close two");
    for node in &cluster.nodes {
        assert_eq!(node.raft().counters().sessions_evicted, 2);
    }
    assert!(matches!(cluster.commands(3, last, 1, 5), Some(Told::Applied(_, 5))));
    // A follower's own limit changes nothing while it follows.
    cluster.nodes[leader].limit(TableLimits { sessions: SESSIONS, pending: PENDING });
    cluster.nodes[(leader + 1) % 3].limit(TableLimits { sessions: 1, pending: PENDING });
    cluster.open(4);
    cluster.pass(HEARTBEAT);
    assert!(cluster.nodes.iter().all(|node| node.session_count() == 2));
}

/// A node with a lower session capacity than the log requires would evict a session that others
/// keep. It stops instead, and reports what it needs.
pub fn a_node_with_too_little_room_for_sessions_dies_before_it_differs() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let leader = cluster.leader().expect("it is formed");
    let place = (leader + 1) % 3;
    let term = cluster.nodes[leader].raft().term().0;
    let mut run = Run::new();
    for client in 0..=u8::try_from(SESSIONS).expect("a few") {
        let mut opening = [0; 10];
        (opening[0], opening[1], opening[9]) = (1, client, 99);
        run.push(term, EntryKind::Command, &opening);
    }
    let last = cluster.nodes[place].raft().last();
    let all = last.index.0 + u64::try_from(SESSIONS).expect("a few") + 1;
    cluster.gives(place, leader, append(term, last, last.index.0, run.bytes()));
    cluster.run();
    assert_eq!(cluster.nodes[place].raft().last().index.0, all);
    cluster.gives(place, leader, append(term, EntryId { index: Index(all), ..last }, all, &[]));
    let mut buffer = [0; DATAGRAM];
    let died = (0..20).find_map(|_| cluster.nodes[place].poll(&mut buffer).err());
    assert_eq!(died, Some(NodeError::Sessions { needed: 99 }));
    assert_eq!(cluster.nodes[place].session_count(), SESSIONS, "none was closed");
    assert_eq!(cluster.nodes[place].poll(&mut buffer), Err(NodeError::Dead));
}

/// PITFALLS 20: a request whose entry was replaced is answered and frees its slot, even if the next
/// leader's log is shorter.
pub fn the_requests_of_a_deposed_leader_are_answered() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let sessions = [cluster.open(1), cluster.open(2)];
    cluster.pass(HEARTBEAT);
    let old = cluster.leader().expect("it is formed");
    cluster.is_cut[old] = true;
    for (client, session) in (1..).zip(sessions) {
        cluster.ask(old, client, command(session, 1, &[10]));
    }
    cluster.run();
    cluster.pass(Ticks(5 * ELECTION_MAX.0));
    cluster.is_cut[old] = false;
    cluster.mail.clear();
    cluster.pass(Ticks(2 * ELECTION_MAX.0));
    assert_ne!(cluster.leader(), Some(old));
    let mut answered = 0;
    while let Some(told) = cluster.told() {
        assert!(!matches!(told, Told::Applied(..)), "it was never committed");
        answered += 1;
    }
    // Or they were answered when it stepped down.
    cluster.ask(old, 3, Want::Query { query: &[0] });
    cluster.pass(Ticks(3 * HEARTBEAT.0));
    let told = cluster.told();
    assert!(matches!(told, Some(Told::Answered(_, 0))), "{told:?} after {answered} answers");
}

/// Section 8: a reply refers to the proposed entry, not to whatever is at its index now.
pub fn a_request_whose_entry_was_replaced_is_not_told_as_applied() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let (one, two) = (cluster.open(1), cluster.open(2));
    cluster.pass(HEARTBEAT);
    let old = cluster.leader().expect("it is formed");
    // The next leader's first entry replaces the first of these, and its command the second.
    cluster.is_cut[old] = true;
    cluster.ask(old, 3, Want::Open);
    cluster.ask(old, 1, command(one, 1, &[10]));
    cluster.run();
    let lost = cluster.nodes[old].raft().last();
    cluster.is_down[old] = true;
    cluster.pass(Ticks(4 * ELECTION_MAX.0));
    cluster.mail.clear();
    assert!(matches!(cluster.commands(2, two, 1, 7), Some(Told::Applied(entry, 7))
        if entry.index == lost.index && entry.term > lost.term));
    // It was paused, and still believes that it leads when all of that arrives at once.
    (cluster.is_cut[old], cluster.is_down[old]) = (false, false);
    for _tick in 0..3 * HEARTBEAT.0 {
        (0..3).filter(|place| *place != old).for_each(|place| cluster.nodes[place].tick(Ticks(1)));
        while let Some(told) = cluster.told() {
            assert!(!matches!(told, Told::Applied(..) | Told::Opened(_)), "{told:?}");
        }
    }
    assert_eq!(cluster.sum(old), 7);
}

/// A non-leader names the leader, and nothing happens.
pub fn a_follower_names_the_leader_to_a_client() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let leader = cluster.leader().expect("it is formed");
    let last = cluster.nodes[leader].raft().last();
    cluster.ask((leader + 1) % 3, 7, Want::Open);
    let id = cluster.nodes[leader].raft().member().id;
    assert_eq!(cluster.told(), Some(Told::NotLeader(Some(id))));
    assert_eq!(cluster.nodes[leader].raft().last(), last);
}

/// Thesis 6.4: a query is answered on any node, with all that was committed before.
pub fn a_query_is_answered_on_every_node() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let session = cluster.open(7);
    cluster.commands(7, session, 1, 5);
    for place in 0..3 {
        cluster.ask(place, 8, Want::Query { query: &[0] });
        cluster.pass(Ticks(2));
        assert!(matches!(cluster.told(), Some(Told::Answered(_, 5))));
    }
}

/// An undecodable command is refused permanently, and leaves no entry.
pub fn a_malformed_command_is_refused() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let session = cluster.open(7);
    let last = cluster.nodes[0].raft().last();
    for bytes in [&[][..], &[0x80], &[10, 0], &[0xff; 9]] {
        cluster.ask(0, 7, command(session, 1, bytes));
        assert_eq!(cluster.told(), Some(Told::Refused(Refusal::Malformed)));
        cluster.ask(0, 7, Want::Query { query: &[1, 2, 3] });
        assert_eq!(cluster.told(), Some(Told::Refused(Refusal::Malformed)));
    }
    assert_eq!((cluster.nodes[0].raft().last(), cluster.sum(0)), (last, 0));
}

/// PITFALLS 24: no reply is longer than its request. A client pads to get a long one.
pub fn no_answer_is_longer_than_its_question() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let session = cluster.open(7);
    let peers = Want::Peers { first: 0 };
    let query = Want::Query { query: &[0] };
    for want in [Want::Open, command(session, 1, &[10]), query, Want::Status, peers] {
        for padding in 0..90 {
            let asked = cluster.ask_padded(0, 9, want, padding);
            cluster.run();
            for mail in &cluster.mail {
                let told = mail.bytes.len();
                assert!(told <= asked, "{told} bytes for {asked}: {want:?}");
            }
            cluster.mail.clear();
        }
    }
}

/// PITFALLS 24: a client refused for that reason learns how much to pad, and then gets its answer.
pub fn a_padded_request_gets_the_long_answer() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let length = cluster.ask_padded(0, 9, Want::Status, 30);
    let needed = match cluster.told() {
        Some(Told::Refused(Refusal::AnswerLongerThanRequest(needed))) => needed,
        other => panic!("{other:?}"),
    };
    let needed = usize::try_from(needed).expect("a datagram");
    assert!(needed > length && needed <= DATAGRAM);
    cluster.ask_padded(0, 9, Want::Status, 30 + needed - length);
    let Some(Told::Status(status)) = cluster.told() else { panic!("it is long enough now") };
    assert_eq!((status.role, status.members), (RoleName::Leader, 1));
}

/// PITFALLS 24: peers are listed in pages, each no longer than its request. Together the pages list
/// each peer once.
pub fn the_others_are_told_in_pages_that_fit_the_question() {
    let mut cluster = Cluster::<5>::new();
    cluster.form();
    let leader = cluster.leader().expect("somebody leads");
    let ids = (1..=5).filter(|id| usize::try_from(*id) != Ok(leader + 1));
    let ids: heapless::Vec<u32, 4> = ids.collect();
    for padding in [60, 100, 150, 250] {
        let mut known = heapless::Vec::<u32, 4>::new();
        while known.len() < 4 {
            let first = u8::try_from(known.len()).expect("a few");
            let asked = cluster.ask_padded(leader, 9, Want::Peers { first }, padding);
            cluster.run();
            let told = cluster.mail.front().expect("an answer").bytes.len();
            assert!(told <= asked, "{told} bytes for {asked}");
            let Some(Told::Peers { first: passed, total, peers }) = cluster.told() else {
                panic!("there is room for one")
            };
            assert_eq!((passed, total), (first, 4));
            assert!(peers[0].is_some(), "there is progress");
            for peer in peers.iter().flatten() {
                assert!(peer.has_answered && peer.progress.is_some(), "{peer:?}");
                known.push(peer.member.id.0).expect("each once");
            }
        }
        assert_eq!(known, ids, "with {padding}");
    }
    for first in [4, 5, u8::MAX] {
        cluster.ask(leader, 9, Want::Peers { first });
        assert_eq!(cluster.told(), Some(Told::Peers { first, total: 4, peers: [None; 5] }));
    }
}

/// PITFALLS 24, at the boundary: a request too short for one peer learns the length that it needs.
pub fn a_page_without_room_for_one_says_how_much_that_takes() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let length = cluster.ask_padded(0, 9, Want::Peers { first: 1 }, 5);
    let Some(Told::Refused(Refusal::AnswerLongerThanRequest(needed))) = cluster.told() else {
        panic!("there is no room for one")
    };
    let missing = usize::try_from(needed).expect("a datagram") - length;
    cluster.ask_padded(0, 9, Want::Peers { first: 1 }, 5 + missing - 1);
    let told = cluster.told();
    assert!(matches!(told, Some(Told::Refused(Refusal::AnswerLongerThanRequest(_)))), "{told:?}");
    cluster.ask_padded(0, 9, Want::Peers { first: 1 }, 5 + missing);
    let Some(Told::Peers { peers, .. }) = cluster.told() else { panic!("there is room for one") };
    assert!(peers[0].is_some() && peers[1].is_none());
}

/// The wire: a client of another cluster is not answered.
pub fn a_client_of_another_cluster_is_not_answered() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let route =
        ClientRoute { cluster: coracle::ClusterId(1), epoch: Epoch(0), client: ClientId(1) };
    let header = Header { number: 1, route: Route::Client(route) };
    let request = Message::Request(Request { want: Want::Open, padding: &[0; 30] });
    let mut buffer = [0; DATAGRAM];
    let length = wire::encode(&header, &request, &Checksum, &mut buffer).expect("it fits");
    assert!(cluster.nodes[0].step(1, &buffer[..length]).is_err());
    assert_eq!(cluster.told(), None);
}

/// A node's own command, outside any session, is applied once and reported with the entry that
/// `propose` returned.
pub fn a_nodes_own_command_is_applied_and_told() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let leader = cluster.leader().expect("it is formed");
    let entry = cluster.nodes[leader].propose(&5).expect("it leads");
    cluster.pass(HEARTBEAT);
    cluster.pass(HEARTBEAT);
    assert_eq!(cluster.applied, Some((entry, 5)));
    assert!((0..3).all(|place| cluster.sum(place) == 5));
    let follower = (leader + 1) % 3;
    let refused = cluster.nodes[follower].propose(&5);
    assert_eq!(
        refused,
        Err(ProposeError::NotLeader(Some(cluster.nodes[leader].raft().member().id)))
    );
}

/// Persist before send: "a storage error ends the node: it never goes on after a failed write".
pub fn a_storage_error_ends_the_node() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let leader = cluster.leader().expect("it is formed");
    let node = &mut cluster.nodes[leader];
    node.storage_mut().mode = Mode::Fails;
    node.propose(&5).expect("it leads");
    let mut buffer = [0; DATAGRAM];
    let mut error = None;
    for _output in 0..10 {
        error = node.poll(&mut buffer).err();
        if error.is_some() {
            break;
        }
    }
    assert_eq!(error, Some(NodeError::Storage(Broken)));
    node.storage_mut().mode = Mode::AtOnce;
    for _time in 0..5 {
        node.tick(ELECTION_MAX);
        assert_eq!(node.poll(&mut buffer), Err(NodeError::Dead), "it goes on");
    }
    assert_eq!(node.machine().sum, 0);
}

/// A buffer that is too small is no failure of the node.
pub fn a_small_buffer_is_an_error_and_no_end() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    let node = &mut cluster.nodes[0];
    node.propose(&5).expect("it leads");
    let error = node.poll(&mut [0; DATAGRAM - 1]).expect_err("the buffer is too small");
    assert!(matches!(error, NodeError::BufferTooSmall(small) if small.needed == DATAGRAM));
    cluster.run();
    assert_eq!(cluster.sum(0), 5);
}

/// The log compacts itself, so a small one works indefinitely.
pub fn a_small_log_serves_clients_for_ever() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let session = cluster.open(7);
    for sequence in 1..300 {
        let told = cluster.commands(7, session, sequence, 1);
        assert!(matches!(told, Some(Told::Applied(..))), "command {sequence}: {told:?}");
        if sequence % 10 == 0 {
            cluster.pass(HEARTBEAT);
        }
    }
    assert_eq!(cluster.leader().map(|leader| cluster.sum(leader)), Some(299));
}
