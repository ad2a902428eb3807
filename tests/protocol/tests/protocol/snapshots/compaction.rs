//! When a leader compacts its log, and what happens to followers that lack the dropped entries.

use coracle::internal::message::Message;
use coracle::internal::{RaftInternals, wire};
use coracle::{
    Address, Change, Checksum, Full, Index, LogSize, Member, NodeId, Options, Output, Sizes,
    Summary, Ticks,
};

use crate::support::harness::behind::{
    answer, behind, behind_with, chunks, commit_by_one, newest, tight,
};
use crate::support::harness::{
    Bench, DATAGRAM, DATAGRAM_BYTES, ELECTION_MAX, ELECTION_MIN, HEARTBEAT, Large, ONE, THREE, TWO,
    at, chunk_taken, configuration, entries, heartbeat, matched, member, mismatch, options, sizes,
    voters,
};

/// A leader that is about to send a snapshot to node 3.
fn sending(members: heapless::Vec<Member, 5>) -> Bench<Large> {
    let mut bench = Bench::tuned(&options(TWO), Large::fresh(), members, (1, None), &[1]);
    let sent = bench.get_elected();
    bench.accepts(&sent, ONE);
    commit_by_one(&mut bench, 1);
    bench.compact();
    bench
}

#[test]
fn only_a_leader_wants_a_snapshot_for_a_follower_and_not_soon_after_there_was_no_room() {
    let mut bench = behind(4);
    bench.raft.snapshot_refused();
    for _ in 0..ELECTION_MAX.0 {
        assert!(!bench.raft.wants_snapshot());
        bench.raft.tick(Ticks(1));
        chunks(&mut bench);
    }
    assert!(bench.raft.wants_snapshot());
    bench.hears(ONE, heartbeat(3, at(1, 1), 0));
    assert!(!bench.raft.wants_snapshot());
}

/// Three eighths of the log must be free, or followers are not considered.
#[test]
fn a_snapshot_lets_the_log_drop_all_but_an_eighth_and_what_followers_are_about_to_get() {
    let options = Options { window_bytes: 4096, ..options(TWO) };
    let mut bench = Bench::tuned(&options, Large::fresh(), voters(3), (1, None), &[1]);
    bench.disk.is_forgetful = true;
    bench.lead();
    // The log has 4,096 bytes, and each command takes 104.
    let kept = 4096 / 8 / 104;
    for _ in 0..10 {
        bench.commit(&[7; 100]);
    }
    let all_have = bench.raft.last().index;
    assert_eq!(bench.raft.base_behind_snapshot(), Index(all_have.0 - kept));
    for _ in 0..8 {
        bench.propose(&[7; 100]);
        let sent = bench.drive();
        bench.accepts(&sent, ONE);
    }
    assert_eq!(bench.raft.base_behind_snapshot(), all_have, "node 3 was heard just now");
    for _ in 0..ELECTION_MIN.0 / HEARTBEAT.0 {
        let sent = bench.beats();
        bench.accepts(&sent, ONE);
    }
    let tail = Index(bench.raft.last().index.0 - kept);
    assert_eq!(bench.raft.base_behind_snapshot(), tail, "it is silent");
    let mut members = voters(3);
    members.iter_mut().for_each(|it| it.sizes.log = LogSize::new(4096, 256));
    members[2].sizes = Sizes::witness(DATAGRAM_BYTES);
    let mut bench = Bench::exact(&options, Large::fresh(), members, (1, None), &[1]);
    let sent = bench.get_elected();
    bench.accepts(&sent, ONE);
    commit_by_one(&mut bench, 40);
    let number = newest(&mut bench);
    bench.hears(THREE, matched(2, number, 0));
    assert!(bench.raft.base_behind_snapshot() > Index(0), "a witness gets no entries");
    let mut bench = behind(4);
    commit_by_one(&mut bench, 40);
    let number = newest(&mut bench);
    answer(&mut bench, number, 1, 0);
    assert!(bench.raft.base_behind_snapshot() > bench.raft.base().index, "it gets a snapshot");
}

#[test]
fn entries_that_all_have_are_dropped_when_they_are_more_than_a_quarter() {
    let mut bench = Bench::tuned(&options(TWO), Large::fresh(), voters(3), (1, None), &[1]);
    bench.disk.is_forgetful = true;
    bench.lead();
    while bench.raft.last().index < Index(10) {
        bench.commit(b"a");
    }
    assert_eq!(bench.raft.compactable(), Index(10));
    while bench.raft.has_enough_to_drop() {
        commit_by_one(&mut bench, 1);
    }
    assert_eq!(bench.raft.last().index, Index(40));
}

/// A removed member is notified for a while, and may lack compacted entries.
#[test]
fn a_member_that_was_removed_is_sent_no_snapshot_that_ends_before_the_log() {
    let mut bench = sending(voters(3));
    bench.drive();
    bench.raft.change(&[Change::Remove(THREE)]).unwrap();
    commit_by_one(&mut bench, 3);
    assert!(!bench.raft.is_changing() && bench.raft.is_sending_snapshot());
    let upto = bench.raft.compactable();
    assert!(bench.raft.compact(upto) > bench.raft.kept_snapshot().unwrap().last.index);
    assert!(!bench.raft.is_sending_snapshot() && bench.raft.wants_snapshot());
}

#[test]
fn a_piece_that_cannot_be_read_is_not_offered_without_end_but_again_later() {
    let mut bench = behind(4);
    let mut offered = 0;
    for beat in 1..=3 {
        let mut buffer = [0; DATAGRAM];
        while let Some(output) = bench.raft.poll() {
            match output {
                Output::Chunk(chunk) => {
                    offered += 1;
                    assert_eq!(chunk.write(&mut buffer, |_, _| false), Ok(0));
                }
                Output::Transmit(datagram) => drop(datagram.write(&mut buffer).unwrap()),
                other => panic!("{other:?}"),
            }
            assert!(offered <= beat);
        }
        assert_eq!(offered, beat);
        bench.raft.tick(HEARTBEAT);
        let upto = bench.raft.commit().0;
        bench.hears(ONE, matched(2, 1, upto));
    }
}

/// That snapshot came from another leader, or from this one in an earlier term. Replies from before
/// the follower rejected an entry are stale.
#[test]
fn a_follower_that_gathers_a_snapshot_is_sent_one_at_once() {
    let mut bench = behind(4);
    bench.pass_unseen(ELECTION_MAX.times(3));
    let sent = bench.get_elected();
    bench.accepts(&sent, ONE);
    bench.drive();
    let (term, base) = (bench.raft.term().0, bench.raft.base());
    let number = sent.append_number_to(THREE).unwrap();
    bench.hears(THREE, mismatch(term, number, base));
    bench.hears(THREE, chunk_taken(term, number, base.index.0, 1, 0));
    assert!(!bench.raft.is_sending_snapshot());
    let number = newest(&mut bench);
    bench.hears(THREE, chunk_taken(term, number, base.index.0, 1, 0));
    assert!(bench.raft.is_sending_snapshot());
}

#[test]
fn a_transfer_counts_as_cut_short_and_is_waited_for_when_some_of_it_was_taken() {
    for (upto, taken) in [(0, 0), (1, 0), (0, 0b10)] {
        let mut bench = behind(4);
        let first = chunks(&mut bench)[0].0;
        answer(&mut bench, first, upto, taken);
        commit_by_one(&mut bench, 1);
        bench.compact();
        let has_begun = u32::from(upto > 0 || taken > 0);
        assert_eq!(bench.raft.counters().transfers_cut_short, has_begun);
        let number = newest(&mut bench);
        answer(&mut bench, number, 0, 0);
        assert_eq!(bench.raft.counters().transfers_awaited, 0, "it has taken nothing");
        let number = newest(&mut bench);
        answer(&mut bench, number, 1, 0);
        assert_eq!(bench.raft.counters().transfers_awaited, has_begun);
    }
}

/// It must first make space for that entry.
#[test]
fn a_leader_with_a_full_log_waits_for_a_follower_once_its_first_entry_is_committed() {
    for is_awaited in [false, true] {
        let terms = [1; 6];
        let mut bench = Bench::tuned(&options(TWO), Large::fresh(), voters(3), (1, None), &terms);
        bench.disk.is_forgetful = true;
        bench.snapshots.padding = 300;
        let sent = bench.get_elected();
        bench.accepts(&sent, ONE);
        bench.drive();
        assert!(bench.save());
        bench.raft.compact(Index(4));
        let number = sent.append_number_to(THREE).expect("the first entry of the term");
        bench.hears(THREE, mismatch(2, number, at(1, 1)));
        for is_first in [true, false] {
            let number = bench.drive().chunks_to(THREE).last().expect("a piece").0;
            answer(&mut bench, number, 1, 0);
            if is_first && is_awaited {
                // The next snapshot cuts it short.
                assert!(bench.save());
            }
        }
        while bench.raft.propose(b"next").is_ok() {}
        assert_eq!(bench.raft.commit(), Index(7));
        assert_eq!(bench.raft.may_save_snapshot(), !is_awaited);
    }
}

#[test]
fn pieces_that_wait_for_the_next_heartbeat_are_not_taken_for_lost() {
    let mut bench = behind_with(&Options { snapshot_chunks: 2, ..tight(8) });
    let mut upto = 0;
    while upto < 12 {
        let sent = chunks(&mut bench);
        if let Some((number, chunk)) = sent.last() {
            upto = chunk + 1;
            answer(&mut bench, *number, upto, 0);
        }
        bench.raft.tick(Ticks(1));
    }
    assert_eq!(bench.raft.counters().retransmissions, 0);
}

#[test]
fn a_dead_follower_does_not_use_up_the_chunks_of_one_that_answers() {
    let options = Options { snapshot_chunks: 1, ..options(TWO) };
    let mut bench = Bench::tuned(&options, Large::fresh(), voters(5), (1, None), &[1]);
    bench.disk.is_forgetful = true;
    bench.get_elected();
    // Nodes 1 and 3 lack the log, and the others are a majority with the leader.
    let beat = |bench: &mut Bench<Large>, dead: Option<NodeId>| {
        let (mut appends, mut has_chunk) = (Vec::new(), false);
        bench.raft.tick(HEARTBEAT);
        bench.drive_into(&mut |to, bytes| match wire::decode(bytes, &Checksum) {
            Ok((header, Message::Append(_))) if Some(to) != dead => {
                appends.push((to, header.number));
            }
            Ok((_, Message::Chunk(_))) => has_chunk |= to == THREE,
            _ => {}
        });
        for (from, echo) in appends {
            let last = bench.raft.last().index.0;
            let lacks = mismatch(2, echo, at(0, 0));
            bench.hears(
                from,
                if [ONE, THREE].contains(&from) { lacks } else { matched(2, echo, last) },
            );
        }
        has_chunk
    };
    for _ in 0..=ELECTION_MIN.0 / HEARTBEAT.0 {
        beat(&mut bench, None);
    }
    bench.drive();
    bench.compact();
    beat(&mut bench, None);
    assert_eq!(bench.raft.counters().snapshots_sent, 2);
    let beats_with_a_chunk = (0..40).filter(|_| beat(&mut bench, Some(ONE))).count();
    assert!(beats_with_a_chunk > 30, "{beats_with_a_chunk} of 40");
}

#[test]
fn a_follower_that_has_lost_all_pieces_gets_them_again_at_once() {
    let mut bench = behind(12);
    let mut upto = 0;
    for _ in 0..2 {
        let (number, chunk) = *chunks(&mut bench).last().unwrap();
        upto = chunk + 1;
        answer(&mut bench, number, upto, 0);
    }
    let sent = chunks(&mut bench);
    assert_eq!((upto, sent.len()), (5, 8));
    answer(&mut bench, sent[7].0, 0, 0);
    assert!(chunks(&mut bench).iter().map(|(_, chunk)| *chunk).eq([0, 1]));
}

#[test]
fn a_snapshot_that_is_discarded_again_and_again_is_sent_after_growing_pauses() {
    let mut bench = behind(4);
    let mut number = chunks(&mut bench)[0].0;
    let longest = 4 * ELECTION_MAX.0 / HEARTBEAT.0;
    for expected in [0, 1, 3, 7, 15, 31, 63, 127, 255, 255] {
        answer(&mut bench, number, 1, 0);
        let sent = chunks(&mut bench);
        answer(&mut bench, sent[0].0, 0, 0);
        if expected > 0 {
            // The follower stages a chunk that was still in flight.
            answer(&mut bench, sent[0].0, 0, 0b100);
        }
        let mut beats = 0;
        number = loop {
            if let Some((number, _)) = chunks(&mut bench).first() {
                break *number;
            }
            assert!(beats < longest, "it is never sent again");
            bench.raft.tick(HEARTBEAT);
            beats += 1;
        };
        assert_eq!(beats, longest.min(expected));
    }
}

#[test]
fn each_piece_names_the_address_that_the_configuration_has() {
    let address = |id: NodeId| Address::new(&id.0.to_le_bytes()).unwrap();
    let members = [ONE, TWO, THREE].map(|id| Member {
        address: address(id),
        ..Member::voter(member(id), sizes(DATAGRAM_BYTES))
    });
    let mut bench = sending(heapless::Vec::from_slice(&members).unwrap());
    match bench.raft.poll() {
        Some(Output::Chunk(chunk)) => {
            assert_eq!((chunk.to(), chunk.address()), (THREE, address(THREE)));
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_node_keeps_no_snapshot_of_what_it_has_not_applied() {
    let mut bench = Bench::follower(&[1, 1]);
    assert_eq!(bench.raft.applied_entry(), None);
    assert_eq!(bench.raft.write_snapshot_head(&mut heapless::Vec::<u8, 200>::new()), Err(Full));
    let kept = |bench: &mut Bench, last, length| {
        bench.raft.snapshot_saved(last, Summary { length, checksum: 0 });
        bench.raft.kept_snapshot().map(|name| name.last)
    };
    let last = at(1, 2);
    assert_eq!(kept(&mut bench, last, 100), None);
    bench.answers(ONE, heartbeat(1, last, 2));
    assert_eq!([0, 100].map(|length| kept(&mut bench, last, length)), [None, Some(last)]);
}

#[test]
fn a_follower_that_is_far_away_is_waited_for_longer_and_others_that_have_all_change_nothing() {
    let near = patience(3, 1);
    assert_eq!(patience(5, 1), near);
    let far = patience(3, 5);
    assert!(far > 2 * near, "{far} ticks, and {near}");
}

/// The number of ticks for which the log stays full for node 3, which accepts a chunk now and then.
/// Its first replies take the given delay; the other nodes have all entries.
fn patience(count: u32, delay: u64) -> u64 {
    let options = Options { snapshot_chunks: 16, ..tight(8) };
    let mut members = voters(count);
    members[2].sizes.datagram = 128;
    let padding = 340 - configuration(&members).len();
    let mut bench = Bench::tuned(&options, Large::fresh(), members, (1, None), &[1]);
    bench.disk.is_forgetful = true;
    bench.snapshots.padding = padding;
    let mut group = Group { bench, piece: None, upto: 0 };
    let sent = group.bench.get_elected();
    group.in_step().iter().for_each(|peer| group.bench.accepts(&sent, *peer));
    // The second snapshot cuts the first one short.
    for answers in [2, 1] {
        group.bench.propose(b"a");
        group.pass(0);
        group.bench.compact();
        group.upto = 0;
        for _ in 0..answers {
            group.pass(delay);
            group.take();
        }
    }
    assert_eq!(group.bench.raft.counters().transfers_awaited, 1);
    while group.bench.raft.propose(b"next").is_ok() {
        group.pass(0);
    }
    let mut ticks = 0;
    while !group.bench.raft.may_save_snapshot() {
        group.pass(1);
        ticks += 1;
        if ticks % 25 == 0 {
            group.take();
        }
        assert!(ticks < 1000, "it is waited for without end");
    }
    ticks
}

/// A leader that is sending a snapshot to node 3.
struct Group {
    bench: Bench<Large>,
    /// The number of the first chunk datagram since the last reply, and the number of chunks
    /// received.
    piece: Option<u64>,
    upto: u32,
}

impl Group {
    fn in_step(&self) -> Vec<NodeId> {
        self.bench.peers().into_iter().filter(|peer| *peer != THREE).collect()
    }

    /// Advances time, while all nodes but node 3 reply at once.
    fn pass(&mut self, ticks: u64) {
        for tick in 0..=ticks {
            self.bench.raft.tick(Ticks(u64::from(tick > 0)));
            loop {
                let mut answers = Vec::new();
                let piece = &mut self.piece;
                self.bench.drive_into(&mut |to, bytes| match wire::decode(bytes, &Checksum) {
                    Ok((header, Message::Append(append))) if to != THREE => {
                        let upto = append.prev.index.0 + entries(append.run).count() as u64;
                        answers.push((to, matched(2, header.number, upto)));
                    }
                    Ok((header, Message::Chunk(_))) => drop(piece.get_or_insert(header.number)),
                    _ => {}
                });
                if answers.is_empty() {
                    break;
                }
                for (from, answer) in answers {
                    self.bench.hears(from, answer);
                }
            }
        }
    }

    /// Node 3 accepts and acknowledges one more chunk.
    fn take(&mut self) {
        self.upto += 1;
        let echo = self.piece.take().expect("a piece has left");
        answer(&mut self.bench, echo, self.upto, 0);
    }
}
