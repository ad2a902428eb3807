//! Where a witness's disk writes, and when.

use std::io::ErrorKind;

use coracle::{EntryId, Index, Term, Write};
use coracle_disk::internal::{Ballot, Ballots, Stepper, WitnessDisk};

use crate::fake::Fake;
use crate::rig::{hard, receipt};
use crate::script::IDENTITY;
use crate::slow::is_soon;

fn submit(disk: &WitnessDisk, term: u64) {
    let (hard, last) = (Some(hard(term)), EntryId::default());
    disk.submit(&Write { hard, first: Index(1), runs: [&[], &[]], last }, receipt()).unwrap();
}

fn durable_term(files: &Fake) -> Term {
    Ballot::read(&files.cut_off_at(0)).unwrap().unwrap().hard.term
}

/// A witness in term 1.
fn stepped() -> (Fake, WitnessDisk, Stepper) {
    let files = Fake::default();
    let (disk, stepper, _) = WitnessDisk::open_stepped(files.clone(), IDENTITY).unwrap();
    submit(&disk, 1);
    stepper.flush();
    assert!(disk.take_durable().unwrap().is_some());
    (files, disk, stepper)
}

/// Other versions look for the copies at these offsets.
#[test]
fn changes_alternate_between_two_sets_of_slots_and_need_no_more_space() {
    let files = Fake::default();
    let (mut ballots, _) = Ballots::open(files.clone(), IDENTITY).unwrap();
    let mut before = vec![0; 73_728];
    let (even, odd) = ([0, 32_768, 65_536], [4096, 36_864, 69_632]);
    let all = [0, 4096, 32_768, 36_864, 65_536, 69_632];
    for (term, expected) in [(1, &all[..]), (2, &even), (3, &odd), (4, &even)] {
        ballots.write(Some(hard(term)), EntryId::default()).unwrap();
        files.limit(Some(files.used()));
        let after = files.bytes("state").unwrap();
        assert_eq!(after.len(), before.len());
        let is_changed = |at: &usize| before[*at..at + 4096] != after[*at..at + 4096];
        let changed: Vec<_> = (0..after.len()).step_by(4096).filter(is_changed).collect();
        assert_eq!(changed, expected, "term {term}");
        before = after;
    }
}

#[test]
fn a_witness_that_was_idle_still_writes() {
    let files = Fake::default();
    let (disk, _) = WitnessDisk::open(files.clone(), IDENTITY, || ()).unwrap();
    for term in 1..=3 {
        assert!(is_soon(|| term < 3 || files.unsynced_offsets("state").is_empty()));
        submit(&disk, term);
        assert!(is_soon(|| disk.take_durable().unwrap().is_some()), "term {term}");
        assert_eq!(durable_term(&files), Term(term));
    }
}

#[test]
fn a_change_does_not_begin_before_the_previous_one_is_complete() {
    let (files, disk, stepper) = stepped();
    assert!(!stepper.begin() && !stepper.has_snapshot());
    submit(&disk, 2);
    assert!(stepper.begin());
    submit(&disk, 3);
    assert!(!stepper.begin());
    stepper.write();
    assert!(!stepper.begin());
    stepper.complete();
    assert_eq!(durable_term(&files), Term(2));
    stepper.flush();
    assert_eq!(durable_term(&files), Term(3));
}

#[test]
fn tidying_syncs_the_last_confirmation_once_and_not_during_a_change() {
    let (files, disk, stepper) = stepped();
    assert!(stepper.is_tidy());
    submit(&disk, 2);
    assert!(stepper.begin());
    stepper.write();
    let syncs = files.syncs();
    stepper.tidy();
    stepper.complete();
    assert!(!stepper.is_tidy() && files.syncs() == syncs);
    stepper.tidy();
    assert!(stepper.is_tidy() && files.unsynced_offsets("state").is_empty());
    stepper.tidy();
    assert_eq!(files.syncs(), syncs + 1);
}

#[test]
fn a_witness_writes_nothing_after_a_failure() {
    let (files, disk, stepper) = stepped();
    submit(&disk, 2);
    assert!(stepper.begin());
    submit(&disk, 3);
    files.fail_at(files.steps(), ErrorKind::Other);
    stepper.write();
    stepper.complete();
    let steps = files.steps();
    stepper.flush();
    assert!(disk.take_durable().is_err());
    assert_eq!(files.steps(), steps);
}
