//! What cannot be written is never taken for written, whatever comes after it.

use std::io::ErrorKind;
use std::thread;
use std::time::Duration;

use coracle::{EntryId, HardState, MemberId, Receipt, Storage, Term, Write};
use coracle_disk::{Disk, DiskError, Medium};

use crate::fake::Fake;
use crate::script::{IDENTITY, OPTIONS, Player, open, script};
use crate::slow::{Fault, Slow, begin, entries, is_soon, name_of, snapshot_state, wait_for};

/// Something is confirmed, and how long the log is: a mark behind it waits to be made durable.
fn written() -> (Slow, Disk<Slow>, Receipt, EntryId) {
    let (files, mut disk, receipt) = begin();
    let last = entries(&mut disk, receipt, 2, 10);
    wait_for(&mut disk, |news| news.durable.is_some());
    (files, disk, receipt, last)
}

/// Nothing is confirmed, and nothing more is taken, however much time has passed.
#[track_caller]
fn has_stopped(disk: &mut Disk<Slow>, receipt: Receipt, last: EntryId) {
    assert!(is_soon(|| match disk.take_news() {
        Ok(news) => {
            assert_eq!(news.durable, None);
            false
        }
        Err(_) => true,
    }));
    thread::sleep(Duration::from_millis(100));
    let news = disk.take_news();
    assert!(news.is_err(), "{news:?}");
    let next = EntryId { index: last.index.next(), ..last };
    let write = Write { hard: None, first: next.index, runs: [&[2, 0, 1, 0], &[]], last: next };
    assert!(disk.persist(&write, receipt).is_err());
}

/// Linux reports what it could not write to one sync only: the next one succeeds.
#[test]
fn a_sync_that_succeeds_behind_one_that_failed_confirms_nothing() {
    let (files, mut disk, receipt, last) = written();
    // The step behind the write of the record.
    files.files.fail_at(files.files.steps() + 1, ErrorKind::Other);
    let last = entries(&mut disk, receipt, last.index.0 + 1, 10);
    has_stopped(&mut disk, receipt, last);
}

#[test]
fn a_vote_whose_sync_failed_is_not_confirmed_by_a_later_write() {
    let (files, mut disk, receipt, last) = written();
    let before = open(&files.files.copy()).unwrap().1.hard.unwrap();
    let hard = HardState { term: Term(2), vote: Some(MemberId::default()), ..before };
    files.files.fail_at(files.files.steps() + 1, ErrorKind::Other);
    let write = Write { hard: Some(hard), first: last.index.next(), runs: [&[], &[]], last };
    disk.persist(&write, receipt).unwrap();
    has_stopped(&mut disk, receipt, last);
}

#[test]
fn a_node_hears_of_it_when_the_thread_that_writes_panics() {
    let (files, mut disk, receipt) = begin();
    files.spoil("spare", Fault::Panics);
    let last = entries(&mut disk, receipt, 2, 10);
    // What it prints before may take a while.
    let heard = (0..10_000).any(|_| {
        thread::sleep(Duration::from_millis(1));
        disk.take_news().is_err()
    });
    assert!(heard);
    has_stopped(&mut disk, receipt, last);
}

#[test]
fn nothing_that_the_system_refuses_is_passed_over() {
    // It begins the log anew twice.
    let script = script(2, 27);
    let play = |files: &Fake| -> Result<(), DiskError> {
        let mut player = Player::new(files.clone(), open(files)?.0);
        script.iter().try_for_each(|(step, _)| player.act(step).map(|_| ()))
    };
    let whole = Fake::default();
    play(&whole).unwrap();
    for step in 0..whole.steps() {
        let files = Fake::default();
        files.fail_at(step, ErrorKind::Other);
        assert!(play(&files).is_err(), "step {step}");
    }
}

#[test]
fn a_disk_that_refuses_a_leaders_snapshot_is_not_taken_for_a_full_one() {
    let (files, mut disk, _) = begin();
    let new = snapshot_state(9, 1000);
    files.files.fail_at(files.files.steps(), ErrorKind::Other);
    let staged = disk.stage(name_of(&new), 0, &new.contents);
    assert!(staged.is_err(), "{staged:?}");
}

/// Taken for an empty one, it would let the log allocate the space of the next snapshot.
#[test]
fn a_snapshot_of_unknown_length_stops_the_allocation_of_a_segment() {
    let files = Slow::default();
    files.files.limit(Some(1 << 20));
    let (mut medium, _) = Medium::open(files.clone(), IDENTITY, OPTIONS).unwrap();
    medium.prepare().unwrap();
    files.spoil("snapshot", Fault::Unopenable);
    let error = medium.prepare().unwrap_err().to_string();
    assert!(error.contains("snapshot cannot be read"), "{error}");
}
