//! Writes that come while the disk is busy wait, and are written as one. Nothing of them is lost thereby.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use coracle::{EntryId, HardState, Incarnation, Index, Receipt, Storage, Term, Write};
use coracle_disk::internal::{Ballot, WitnessDisk, walk};
use coracle_disk::{Batch, Disk, News};
use rand_core::{Rng, SeedableRng};

use crate::script::{Chance, IDENTITY, OPTIONS, State, Step, from, open, with_snapshot};
use crate::slow::{Slow, begin, entries, is_soon, name_of, save, snapshot_state, wait_for};

const SEEDS: u64 = 100;
/// So many writes come while the disk is about the first of them.
const TOGETHER: usize = 5;

/// Does this several times while the disk hangs, and has it go on.
fn have_wait(files: &Slow, mut submit: impl FnMut()) {
    let held = files.hold();
    submit();
    files.wait_until_held();
    (1..TOGETHER).for_each(|_| submit());
    drop(held);
}

/// Something that a node might write next.
fn next_batch(state: &State, chance: &mut Chance) -> Batch {
    loop {
        if let Some((Step::Write(batch), _)) = from(state, chance.next_u64(), 1).pop() {
            return batch;
        }
    }
}

fn submit(disk: &mut Disk<Slow>, batch: &Batch, receipt: Receipt) {
    let mut hard = batch.hard;
    for (first, run) in &batch.runs {
        let last = walk(run, *first).flatten().last().unwrap().id;
        let write = Write { hard: hard.take(), first: *first, runs: [run, &[]], last };
        disk.persist(&write, receipt).unwrap();
    }
    if hard.is_some() {
        let (first, last) = (Index(1), EntryId::default());
        let write = Write { hard, first, runs: [&[], &[]], last };
        disk.persist(&write, receipt).unwrap();
    }
}

/// Counts how often a node is woken.
#[derive(Clone, Default)]
struct Wakes(Arc<AtomicU32>);

impl Wakes {
    fn count(&self) -> u32 {
        self.0.load(Ordering::SeqCst)
    }

    fn wake(self) -> impl Fn() + Send {
        move || {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn wait_for(&self, count: u32) {
        let is_there = (0..10_000).any(|_| {
            thread::sleep(Duration::from_millis(1));
            self.count() >= count
        });
        assert!(is_there, "it sleeps for ever");
    }
}

/// What a disk does for itself, when it is idle or has used up a segment, is nothing to wake up for.
#[test]
fn a_node_is_woken_for_what_is_durable_and_for_nothing_else() {
    let (_, _, receipt) = begin();
    let (disks, witnesses) = (Wakes::default(), Wakes::default());
    let (mut disk, _) =
        Disk::open(Slow::default(), IDENTITY, OPTIONS, disks.clone().wake()).unwrap();
    let (witness, _) =
        WitnessDisk::open(Slow::default(), IDENTITY, witnesses.clone().wake()).unwrap();
    let entry = [&[202, 0, 1, 2][..], &[7; 200]].concat();
    for count in 1..=40 {
        let hard = HardState {
            incarnation: Incarnation(9),
            term: Term(1),
            commit: Index(u64::from(count)),
            ..HardState::default()
        };
        let last = EntryId { term: Term(1), index: Index(u64::from(count)) };
        let write = Write { hard: Some(hard), first: last.index, runs: [&entry, &[]], last };
        disk.persist(&write, receipt).unwrap();
        witness.submit(&write, receipt).unwrap();
        disks.wait_for(count);
        witnesses.wait_for(count);
        assert_eq!(disk.take_news().unwrap(), News { durable: Some(receipt), ..News::default() });
        assert_eq!(witness.take_durable().unwrap(), Some(receipt));
        assert_eq!(witness.take_durable().unwrap(), None);
    }
    // It records the log's end.
    thread::sleep(Duration::from_millis(50));
    assert_eq!((disks.count(), witnesses.count()), (40, 40));
    save(&mut disk, &snapshot_state(40, 100));
    disks.wait_for(41);
    assert!(disk.take_news().unwrap().saved.is_some());
}

#[test]
fn what_has_waited_for_the_disk_is_all_there() {
    let (_, _, receipt) = begin();
    for seed in 0..SEEDS {
        let mut chance = Chance::seed_from_u64(seed);
        let files = Slow::default();
        let (mut disk, _) = Disk::open(files.clone(), IDENTITY, OPTIONS, || ()).unwrap();
        let mut state = State::default();
        for _round in 0..4 {
            have_wait(&files, || {
                let batch = next_batch(&state, &mut chance);
                submit(&mut disk, &batch, receipt);
                state = state.on_the_way(&Step::Write(batch)).pop().unwrap();
            });
        }
        // It ends when all is written.
        drop(disk);
        let left = files.files.after_crash(&mut chance);
        assert_eq!(State::of(&left, &open(&left).unwrap().1), state, "seed {seed}");
    }
}

#[test]
fn what_has_waited_for_the_disk_of_a_witness_is_all_there() {
    let (_, _, receipt) = begin();
    for seed in 0..SEEDS {
        let mut chance = Chance::seed_from_u64(seed);
        let files = Slow::default();
        let (disk, _) = WitnessDisk::open(files.clone(), IDENTITY, || ()).unwrap();
        let mut hard = HardState { incarnation: Incarnation(9), ..HardState::default() };
        let mut last = EntryId::default();
        for _round in 0..4 {
            have_wait(&files, || {
                // A later term, or a later entry, or both.
                let which = chance.next_u64() % 3;
                let is_first = hard.term == Term(0);
                if is_first || which < 2 {
                    hard.term = hard.term.next();
                }
                if !is_first && which > 0 {
                    last = EntryId { term: hard.term, index: last.index.next() };
                }
                let hard = (is_first || which < 2).then_some(hard);
                let write = Write { hard, first: last.index, runs: [&[], &[]], last };
                disk.submit(&write, receipt).unwrap();
            });
        }
        drop(disk);
        let left = files.files.after_crash(&mut chance);
        let ballot = Ballot::read(&left).unwrap().expect("it has voted");
        assert_eq!((ballot.hard, ballot.seen), (hard, last), "seed {seed}");
    }
}

#[test]
fn room_is_promised_less_all_that_waits_to_be_written() {
    let (files, mut disk, receipt) = begin();
    let before = open(&files.files.copy()).unwrap().1.hard.unwrap();
    // The hard state is written to its own file.
    let state = files.hold_file("state.new");
    let hard = HardState { commit: Index(1), ..before };
    let (first, last) = (Index(2), EntryId { term: Term(1), index: Index(1) });
    disk.persist(&Write { hard: Some(hard), first, runs: [&[], &[]], last }, receipt).unwrap();
    files.wait_until_held();
    for index in 2..10 {
        entries(&mut disk, receipt, index, 1);
    }
    let log = files.hold_file("spare");
    wait_for(&mut disk, |news| news.durable.is_some());
    let promised = disk.room();
    drop((state, log));
    wait_for(&mut disk, |news| news.durable.is_some());
    let left = disk.room();
    assert!(promised <= left && left < promised + 8 * 64, "{promised} were promised of {left}");
}

/// What is written before it may need the room that is free behind it.
#[test]
fn no_room_is_promised_behind_a_leaders_snapshot_that_waits_for_a_write() {
    let (files, mut disk, receipt) = begin();
    entries(&mut disk, receipt, 2, 34);
    // The next segment is there.
    assert!(is_soon(|| disk.room() > 3000));
    let held = files.hold();
    entries(&mut disk, receipt, 36, 1);
    files.wait_until_held();
    let new = snapshot_state(49, 1000);
    disk.stage(name_of(&new), 0, &new.contents).unwrap();
    with_snapshot(&new, |snapshot| disk.install(snapshot, receipt)).unwrap();
    assert_eq!(disk.room(), 0);
    drop(held);
    wait_for(&mut disk, |news| news.is_installed);
    assert!(disk.room() > 0);
}
