//! A disk without threads writes only when it is stepped.

use coracle::{
    Array, Checksum, EntryId, Epoch, HardState, Index, NodeId, Options, Output, Place, Raft,
    Receipt, SaveOutcome, Storage, Term, Ticks, Timing, Write,
};
use coracle_disk::internal::{Ballot, DiskInternals, WitnessDisk};
use coracle_disk::{Disk, News};
use rand_core::SeedableRng;
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::fake::Fake;
use crate::full::command;
use crate::script::{IDENTITY, OPTIONS, open, summary, with_snapshot};
use crate::slow::snapshot_state;

const LAST: EntryId = EntryId { term: Term(1), index: Index(1) };

/// A hard state with one entry. Only a node can issue a receipt.
fn first_write() -> (Write<'static>, Receipt) {
    let options = Options::new(IDENTITY.cluster, NodeId(3), Timing::from_heartbeat(Ticks(10)));
    let (memory, random) = (Array::<2048, 64>::zeroed(), Xoshiro256PlusPlus::seed_from_u64(1));
    let mut raft = Raft::<_, _, _, 1>::new(&options, &[], memory, random, Checksum).unwrap();
    let hard = Some(HardState { epoch: Epoch(9), term: Term(1), ..raft.hard_state() });
    let Some(Output::Persist(persist)) = raft.poll() else { panic!("a new node persists first") };
    (Write { hard, first: Index(1), runs: [&[2, 0, 1, 0], &[]], last: LAST }, persist.receipt())
}

#[test]
fn a_write_is_durable_after_its_second_step_and_reported_after_its_third() {
    let (files, (write, receipt)) = (Fake::default(), first_write());
    let (mut disk, stepper, _) = Disk::open_stepped(files.clone(), IDENTITY, OPTIONS).unwrap();
    let stored = || open(&files.cut_off_at(0)).unwrap().1.last;
    assert!(!stepper.begin(), "nothing is queued");
    disk.persist(&write, receipt).unwrap();
    assert!(stepper.begin());
    assert_eq!(stored(), EntryId::default());
    stepper.write();
    assert_eq!((stored(), disk.take_news().unwrap()), (LAST, News::default()));
    stepper.complete();
    assert_eq!(disk.take_news().unwrap().durable, Some(receipt));
    assert!(!stepper.is_tidy());
    stepper.tidy();
    assert!(stepper.is_tidy() && files.is_settled());
}

#[test]
fn a_snapshot_waits_for_its_own_step() {
    let (write, receipt) = first_write();
    let (mut disk, stepper, _) = Disk::open_stepped(Fake::default(), IDENTITY, OPTIONS).unwrap();
    disk.persist(&write, receipt).unwrap();
    stepper.flush();
    let snapshot_state = snapshot_state(1, 5000);
    let contents = &snapshot_state.contents;
    with_snapshot(&snapshot_state, |it| disk.save_snapshot(it, &|sink| sink.write(contents)))
        .unwrap();
    assert!(stepper.begin());
    stepper.write();
    stepper.complete();
    assert!(stepper.has_snapshot() && !stepper.begin());
    assert_eq!(disk.take_news().unwrap().saved, None);
    stepper.flush();
    assert_eq!(disk.take_news().unwrap().saved, Some(SaveOutcome::Kept(summary(contents))));
    let mut read = vec![0; 5000];
    disk.read_snapshot(Place::Kept, 0, &mut read).unwrap();
    assert_eq!(&read, contents);
}

#[test]
fn a_witness_takes_the_same_steps() {
    let (files, (write, receipt)) = (Fake::default(), first_write());
    let (disk, stepper, _) = WitnessDisk::open_stepped(files.clone(), IDENTITY).unwrap();
    let stored = || Ballot::read(&files.cut_off_at(0)).unwrap().map(|ballot| ballot.seen);
    let syncs_of_opening = files.syncs();
    disk.submit(&write, receipt).unwrap();
    assert!(stepper.begin());
    assert_eq!((stored(), files.syncs()), (None, syncs_of_opening));
    stepper.write();
    assert_eq!((stored(), disk.take_durable().unwrap()), (Some(LAST), None));
    stepper.complete();
    assert_eq!(disk.take_durable().unwrap(), Some(receipt));
}

/// Writes commands across several segments, and returns the least room that the disk reported.
fn least_room(files: &Fake, commands: u64) -> usize {
    let (first, receipt) = first_write();
    let (mut disk, stepper, _) = Disk::open_stepped(files.clone(), IDENTITY, OPTIONS).unwrap();
    disk.persist(&first, receipt).unwrap();
    let command = command(1, 100);
    let rooms = (2..2 + commands).map(Index).map(|index| {
        let (runs, last) = ([&command[..], &[]], EntryId { index, ..LAST });
        disk.persist(&Write { hard: None, first: index, runs, last }, receipt).unwrap();
        stepper.flush();
        disk.room()
    });
    rooms.min().unwrap()
}

/// A burst that finds no room is refused, and forces a snapshot.
#[test]
fn half_a_segment_is_kept_ready_only_while_space_is_plentiful() {
    let half = usize::try_from(OPTIONS.segment_bytes / 2).unwrap();
    assert!(least_room(&Fake::default(), 100) >= half);
    let scarce = Fake::default();
    scarce.limit(Some(16 * half));
    assert!((1..half).contains(&least_room(&scarce, 100)));
}
