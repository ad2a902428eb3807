//! A leader that serves a lagging follower from the entries in its storage.

use coracle::{EntryId, Index};

use crate::snapshots::long_log::{base, drop_beyond, fall_silent, snapshot_end, snapshots};
use crate::support::harness::{
    ELECTION_MAX, HEARTBEAT, ONE, Sent, THREE, TWO, at, chunk_taken, entries, matched, mismatch,
    options, voters,
};
use crate::support::scripted::Scripted;

/// A leader whose memory begins after entry 200, and whose silent node 3 has acknowledged entry 8.
fn far_ahead() -> Scripted {
    let mut leader = Scripted::new(voters(3));
    leader.node.storage_mut().floor = Some(EntryId::default());
    (0..6).for_each(|_| leader.commit(&[ONE, THREE]).unwrap());
    fall_silent(&mut leader);
    for index in [70, 140, 200] {
        drop_beyond(&mut leader, index).unwrap();
    }
    leader
}

/// The number, previous entry and last index of each append with entries for node 3.
fn runs(sent: &Sent) -> Vec<(u64, EntryId, u64)> {
    let appends = sent.appends_to(THREE).filter(|(_, append)| !append.run.is_empty());
    let last = |prev: Index, run| prev.0 + entries(run).count() as u64;
    appends.map(|(number, it)| (number, it.prev, last(it.prev.index, it.run))).collect()
}

/// Node 3 rejects the next probe with this hint. Returns what the leader sends then.
fn reject(leader: &mut Scripted, hint: EntryId) -> Sent {
    let (number, _) = leader.beat(&[ONE]).appends_to(THREE).last().unwrap();
    leader.hears(THREE, mismatch(2, number, hint));
    leader.poll()
}

/// Node 3 acknowledges all that it is sent, and every run must continue the one before.
fn catch_up(leader: &mut Scripted, mut sent: Sent, mut held: u64) {
    while let Some(&(number, ..)) = runs(&sent).last() {
        for (_, prev, last) in runs(&sent) {
            assert_eq!(prev.index.0, std::mem::replace(&mut held, last));
        }
        leader.hears(THREE, matched(2, number, held));
        sent = leader.poll();
    }
    assert_eq!(held, leader.node.raft().last().index.0);
    leader.commit(&[THREE]).unwrap();
    assert_eq!(leader.node.raft().commit().0, held + 1, "it follows as usual");
}

#[test]
fn a_follower_beyond_the_memory_catches_up_without_a_snapshot() {
    let mut leader = far_ahead();
    assert_eq!(leader.node.storage().followers, (Index(8), false));
    let sent = reject(&mut leader, at(2, 8));
    assert_eq!(runs(&sent).len(), 1, "one probe");
    catch_up(&mut leader, sent, 8);
    assert_eq!((snapshots(&leader), leader.node.raft().counters().chunks_sent), (0, 0));
}

/// That is one datagram here, and the quota is one chunk per heartbeat.
#[test]
fn stored_entries_ignore_the_quota_and_take_at_most_a_quarter_of_the_followers_log() {
    let mut one_chunk = options(TWO);
    (one_chunk.snapshot_chunks, one_chunk.window_bytes) = (1, 1 << 20);
    let mut leader = Scripted::with_options(&one_chunk, voters(3));
    leader.node.storage_mut().floor = Some(EntryId::default());
    fall_silent(&mut leader);
    for index in (1..=40).map(|step| 60 * step) {
        drop_beyond(&mut leader, index).unwrap();
    }
    let mut sent = reject(&mut leader, at(2, 2));
    let mut bursts = Vec::new();
    for round in 0..8 {
        let burst = runs(&sent);
        bursts.push(burst.len());
        let (number, _, last) = *burst.last().unwrap();
        let is_lost = round == 4;
        let reply =
            if is_lost { mismatch(2, number, burst[0].1) } else { matched(2, number, last) };
        leader.hears(THREE, reply);
        sent = leader.poll();
    }
    assert_eq!(bursts, [1; 8]);
}

#[test]
fn a_follower_with_entries_of_an_earlier_term_is_sent_ours_from_where_the_logs_agree() {
    let mut leader = Scripted::just_elected();
    leader.node.storage_mut().floor = Some(EntryId::default());
    drop_beyond(&mut leader, 70).unwrap();
    let index = base(&leader);
    let sent = reject(&mut leader, at(1, index));
    assert_eq!(runs(&sent)[0].1, at(1, 1));
    catch_up(&mut leader, sent, 1);
}

#[test]
fn a_follower_that_answers_but_stores_nothing_delays_no_command_and_gets_only_probes() {
    let mut leader = far_ahead();
    reject(&mut leader, at(2, 8));
    for _ in 0..20 {
        let sent = leader.beat(&[ONE]);
        assert!(runs(&sent).len() <= 1 && runs(&sent).iter().all(|it| it.1 == at(2, 8)));
        sent.appends_to(THREE).for_each(|(number, _)| leader.hears(THREE, matched(2, number, 8)));
        let before = base(&leader);
        assert_eq!(drop_beyond(&mut leader, before).map(|(_, taken)| taken), Ok(0));
    }
}

/// A rejection would replace the acknowledgement that the follower owes.
#[test]
fn heartbeats_name_an_entry_that_the_follower_has() {
    let mut leader = far_ahead();
    reject(&mut leader, at(2, 8));
    let sent = leader.beat(&[ONE]);
    let beats: Vec<_> = sent.appends_to(THREE).filter(|(_, it)| it.run.is_empty()).collect();
    assert!(!beats.is_empty() && beats.iter().all(|(_, it)| it.prev.index.0 <= 8));
}

#[test]
fn a_slow_read_is_retried() {
    let mut leader = far_ahead();
    let (number, _) = leader.beat(&[ONE]).appends_to(THREE).last().unwrap();
    leader.node.storage_mut().is_reading = true;
    leader.hears(THREE, mismatch(2, number, at(2, 8)));
    assert_eq!(runs(&leader.poll()), []);
    leader.node.storage_mut().is_reading = false;
    let sent = leader.beat(&[ONE]);
    catch_up(&mut leader, sent, 8);
}

#[test]
fn a_follower_below_the_floor_gets_the_stored_snapshot_however_old_and_then_entries() {
    let mut leader = far_ahead();
    leader.node.storage_mut().is_asking = true;
    leader.poll();
    let end = snapshot_end(&leader);
    leader.node.storage_mut().floor = Some(at(2, end));
    drop_beyond(&mut leader, end + 40).unwrap();
    let sent = leader.beat(&[ONE]);
    let (number, chunk) = sent.chunks_to(THREE).next().unwrap();
    assert_eq!(chunk.name.last, at(2, end));

    leader.hears(THREE, chunk_taken(2, number, end, 1, 0));
    assert_eq!(drop_beyond(&mut leader, end + 120).map(|(_, taken)| taken), Ok(0));
    assert_eq!(leader.node.storage().followers, (Index(8), true));
    // It answers, but accepts no more.
    for _ in 0..=4 * ELECTION_MAX.0 / HEARTBEAT.0 {
        let (number, append) =
            leader.beat(&[ONE]).appends_to(THREE).map(|(n, it)| (n, it.prev)).last().unwrap();
        assert_eq!(append, at(2, end), "it will have this entry after the install");
        leader.hears(THREE, chunk_taken(2, number, end, 1, 0));
    }
    assert_eq!(leader.node.storage().followers, (Index(8), false));
    leader.hears(THREE, matched(2, number, end));
    let sent = leader.poll();
    catch_up(&mut leader, sent, end);
    assert_eq!(snapshots(&leader), 1);
}

#[test]
fn a_follower_gets_a_new_snapshot_if_the_storage_stops_reading_entries_during_its_transfer() {
    let mut leader = far_ahead();
    leader.node.storage_mut().is_asking = true;
    leader.poll();
    let end = snapshot_end(&leader);
    leader.node.storage_mut().floor = Some(at(2, end));
    drop_beyond(&mut leader, end + 40).unwrap();
    let (number, _) = leader.beat(&[ONE]).chunks_to(THREE).next().unwrap();
    leader.node.storage_mut().floor = None;
    leader.poll();
    leader.hears(THREE, matched(2, number, end));
    let sent = leader.poll();
    let (_, chunk) = sent.chunks_to(THREE).next().unwrap();
    assert!(chunk.name.last.index.0 > end + 40);
}
