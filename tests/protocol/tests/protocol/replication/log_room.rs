//! How much fits a leader's log, and when it is due for compaction.

use coracle::{Address, Change};

use crate::support::harness::behind::answer_appends;
use crate::support::harness::{Bench, FOUR, Large, ONE, THREE, member, voters};

fn leader(bytes: usize, slots: usize) -> Bench<Large> {
    let mut bench = Bench::stored(Large::limited(bytes, slots), voters(3), 1, None, &[1]);
    bench.disk.is_forgetful = true;
    bench.lead();
    bench
}

fn replicate(bench: &mut Bench<Large>) {
    answer_appends(bench, ONE);
    answer_appends(bench, THREE);
}

/// Commits copies of a command until the log is full, and returns their number.
fn fill(bench: &mut Bench<Large>, command: &[u8]) -> usize {
    let fits = |_: &u32| {
        let proposed = bench.raft.propose(command);
        replicate(bench);
        proposed.is_ok()
    };
    (0..300).take_while(fits).count()
}

/// Adds learners and removes them in turn until the log is full. Returns the last index and the
/// free bytes.
fn change_until_full(bench: &mut Bench<Large>) -> (u64, u32) {
    for _ in 0..40 {
        let (member, sizes, address) = (member(FOUR), bench.raft.sizes(), Address::EMPTY);
        let change = match bench.raft.configuration().find(member) {
            None => Change::Add { member, sizes, address, is_voter: false },
            Some(_) => Change::Remove(FOUR),
        };
        if bench.raft.change(&[change]).is_err() {
            break;
        }
        replicate(bench);
    }
    let status = bench.raft.status();
    (status.last.index.0, status.log_capacity - status.log_bytes)
}

/// Commands leave a quarter of the slots and an eighth of the bytes.
#[test]
fn changes_of_members_may_use_half_of_what_commands_leave() {
    let mut bench = leader(4096, 32);
    assert_eq!(fill(&mut bench, b"x"), 22);
    assert_eq!(change_until_full(&mut bench).0, 28);

    let mut bench = leader(4096, 256);
    fill(&mut bench, &[0; 60]);
    let (_, free) = change_until_full(&mut bench);
    assert!((256 + 60..256 + 160).contains(&free), "{free}");
}

#[test]
fn a_large_entry_takes_no_room_once_it_is_dropped() {
    let [last_is_large, last_is_small] = [[10, 120], [120, 10]].map(|lengths| {
        let mut bench = leader(1024, 256);
        for length in lengths {
            bench.commit(&vec![0; length]);
        }
        bench.compact();
        fill(&mut bench, &[0; 20])
    });
    assert_eq!(last_is_large, last_is_small);
}

#[test]
fn compaction_is_due_once_half_of_the_bytes_or_of_the_slots_are_used() {
    for (length, slots, entries) in [(1, 32, 17), (96, 256, 21)] {
        let mut bench = leader(4096, slots);
        let due_at = (0..40).find_map(|_| {
            let entry = bench.commit(&vec![0; length]);
            bench.raft.needs_compaction().then_some(entry.index.0)
        });
        assert_eq!(due_at, Some(entries));
    }
}

/// A busy follower reads both before it replies. A rejection would make the append look lost.
#[cfg(feature = "alloc")]
#[test]
fn an_append_that_does_not_fit_is_answered_despite_the_heartbeat_behind_it() {
    use crate::support::harness::{Persisting, append, at};

    for persisting in [Persisting::AtOnce, Persisting::Submitted] {
        let mut bench = Bench::stored(Large::limited(640, 16), voters(3), 1, None, &[1]);
        bench.persisting = persisting;
        for _append in 0..3 {
            let last = bench.raft.last();
            let run = bench.run(last.index.0 + 1, &[1; 8]);
            bench.answers(ONE, append(1, last, 0, run.bytes()));
        }
        let last = bench.raft.last();
        let (run, beyond) = (bench.run(last.index.0 + 1, &[1]), at(1, last.index.0 + 1));
        let number = bench.hears(ONE, append(1, last, 0, run.bytes()));
        let sent = bench.answers(ONE, append(1, beyond, 0, &[]));
        assert_eq!(bench.raft.last(), last);
        assert_eq!(sent.append_reply_to(ONE).unwrap().echo, number);
        // The next heartbeat gets a reply of its own, which reads need.
        let sent = bench.answers(ONE, append(1, beyond, 0, &[]));
        assert_eq!(sent.append_reply_to(ONE).unwrap().echo, number + 2);
    }
}
