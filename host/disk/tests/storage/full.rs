//! No room.

use std::thread;
use std::time::{Duration, Instant};

use coracle::{EntryId, HardState, Incarnation, Index, Sink, Staging, Storage, Term};
use coracle_disk::{Batch, Medium, Options};

use crate::fake::Fake;
use crate::script::{IDENTITY, OPTIONS, Player, SnapshotState, State, Step, open, with_snapshot};
use crate::slow::{begin as begin_disk, name_of, snapshot_state, wait_for};

pub fn command(term: u8, length: u8) -> Vec<u8> {
    [&[length + 2, 0, term, 2][..], &vec![7; usize::from(length)]].concat()
}

fn begin(files: &Fake) -> Medium<Fake> {
    let (mut medium, _) = Medium::open(files.clone(), IDENTITY, OPTIONS).unwrap();
    let hard = HardState { incarnation: Incarnation(9), term: Term(1), ..HardState::default() };
    medium.write(&Batch { hard: Some(hard), runs: Vec::new() }).unwrap();
    medium
}

#[test]
fn what_is_said_to_find_room_finds_it_and_there_is_room_again_later() {
    for room in (24 * 1024..40 * 1024).step_by(512) {
        let files = Fake::default();
        files.limit(Some(room));
        let mut medium = begin(&files);
        let mut written = 0;
        let run = command(1, 200);
        while medium.room() >= run.len() as u64 {
            written += 1;
            let batch = Batch { hard: None, runs: vec![(Index(written), run.clone())] };
            medium.write(&batch).unwrap_or_else(|error| panic!("{room}: {error}"));
            medium.prepare().unwrap();
        }
        assert!(written > 5, "{room}: {written}");
        // The margin is for what is no command.
        let hard = HardState { incarnation: Incarnation(9), term: Term(2), ..HardState::default() };
        let noop = vec![(Index(written + 1), vec![2, 0, 2, 0])];
        medium.write(&Batch { hard: Some(hard), runs: noop }).unwrap();
        // Somebody makes room.
        files.limit(Some(room + 16 * 1024));
        medium.prepare().unwrap();
        assert!(medium.room() >= run.len() as u64, "{room}");
        drop(medium);
        let (_, recovered) = open(&files).unwrap();
        assert_eq!(recovered.last.index, Index(written + 1));
    }
}

#[test]
fn a_first_start_finds_room_for_its_state_before_the_log_takes_all_that_there_is() {
    let mut begun = 0;
    for room in (0..40 * 1024).step_by(128) {
        let files = Fake::default();
        files.limit(Some(room));
        let Ok((mut medium, _)) = Medium::open(files.clone(), IDENTITY, OPTIONS) else {
            assert!(room < 8192, "{room}: there is no room for the state alone");
            continue;
        };
        // Somebody else takes all that is left.
        files.limit(Some(files.used()));
        let hard = HardState { incarnation: Incarnation(9), term: Term(1), ..HardState::default() };
        let runs = vec![(Index(1), vec![2, 0, 1, 0])];
        match medium.write(&Batch { hard: Some(hard), runs }) {
            Ok(()) => {
                begun += 1;
                let segment = files.bytes("log-00000001").unwrap().len() as u64;
                assert!(segment > 4 * OPTIONS.entry_bytes, "{room}: no few large entries fit");
            }
            Err(error) => assert!(error.is_full() && room < 12 * 1024, "{room}: {error}"),
        }
    }
    assert!(begun > 200, "{begun}");
}

#[test]
fn a_reserve_that_was_taken_when_there_was_little_room_grows_when_there_is_more() {
    for room in (20 * 1024..64 * 1024).step_by(512) {
        let files = Fake::default();
        files.limit(Some(room));
        let mut medium = begin(&files);
        medium.prepare().unwrap();
        let before = medium.room();
        for _ in 0..3 {
            medium.prepare().unwrap();
            assert!(medium.room() >= before, "{room}: nothing that was taken is given up");
        }
        files.limit(None);
        medium.prepare().unwrap();
        assert!(medium.is_prepared(), "{room}");
        let free = OPTIONS.segment_bytes - 1024;
        assert!(medium.room() >= free, "{room}: {} of {free}", medium.room());
        let run = command(1, 200);
        for index in 1..=medium.room() / run.len() as u64 {
            let batch = Batch { hard: None, runs: vec![(Index(index), run.clone())] };
            medium.write(&batch).unwrap_or_else(|error| panic!("{room}, {index}: {error}"));
        }
        let last = medium.last();
        drop(medium);
        assert_eq!(open(&files).unwrap().1.last, last, "{room}");
    }
}

#[test]
fn all_that_is_said_to_find_room_finds_it_at_once() {
    let files = Fake::default();
    files.limit(Some(26 * 1024));
    let mut medium = begin(&files);
    let run = command(1, 200);
    let count = medium.room() / run.len() as u64;
    let bytes = run.repeat(usize::try_from(count).unwrap());
    medium.write(&Batch { hard: None, runs: vec![(Index(1), bytes)] }).unwrap();
    assert_eq!(medium.last().index, Index(count));
}

#[test]
fn a_snapshot_without_room_leaves_all_as_it_was() {
    let files = Fake::default();
    let mut medium = begin(&files);
    for index in 1..=8 {
        let run = command(1, 100);
        medium.write(&Batch { hard: None, runs: vec![(Index(index), run)] }).unwrap();
    }
    let id = |index| EntryId { term: Term(1), index: Index(index) };
    let mut player = Player::new(files.clone(), medium);
    let snapshot_state =
        |length| SnapshotState { applied: id(6), base: id(4), contents: vec![1; length] };
    assert!(player.act(&Step::Save(snapshot_state(100))).unwrap());
    let before = State::of(&files, &open(&files.copy()).unwrap().1);
    files.limit(Some(24 * 1024));
    let mut later = snapshot_state(20_000);
    (later.applied, later.base) = (id(8), id(8));
    assert!(!player.act(&Step::Save(later)).unwrap());
    let mut later = snapshot_state(20_000);
    (later.applied, later.base) = (id(9), id(9));
    let hard = HardState { incarnation: Incarnation(8), term: Term(2), ..HardState::default() };
    assert!(!player.act(&Step::Found(hard, later)).unwrap());
    files.limit(None);
    let (_, recovered) = open(&files).unwrap();
    assert_eq!(State::of(&files, &recovered), before);
}

#[test]
fn a_whole_segment_is_taken_where_it_is_not_known_how_much_room_there_is() {
    let (_, disk, _) = begin_disk();
    assert!(disk.room() as u64 > OPTIONS.segment_bytes * 3 / 4, "{} bytes", disk.room());
}

/// Segments are as large as the disk or larger: the log must not take all of it.
#[test]
fn on_a_small_disk_there_is_always_room_for_the_next_snapshot_and_for_commands_behind_it() {
    let options = Options { segment_bytes: 512 * 1024, ..OPTIONS };
    for room in (192 * 1024..512 * 1024).step_by(8192) {
        let files = Fake::default();
        files.limit(Some(room));
        let (mut medium, _) = Medium::open(files.clone(), IDENTITY, options).unwrap();
        let hard = HardState { incarnation: Incarnation(9), term: Term(1), ..HardState::default() };
        medium.write(&Batch { hard: Some(hard), runs: Vec::new() }).unwrap();
        let run = command(1, 200).repeat(4);
        for round in 1..=100 {
            for _ in 0..5 {
                // As the writing thread does.
                if !medium.is_prepared() {
                    medium.prepare().unwrap();
                }
                assert!(medium.room() >= run.len() as u64, "{room}: no room in round {round}");
                let next = medium.last().index.0 + 1;
                let runs = vec![(Index(next), run.clone())];
                medium.write(&Batch { hard: None, runs }).unwrap();
            }
            let last = medium.last();
            let snapshot_state =
                SnapshotState { applied: last, base: last, contents: vec![1; 4000] };
            let contents = |sink: &mut dyn Sink| sink.write(&snapshot_state.contents);
            let saved = with_snapshot(&snapshot_state, |snapshot| medium.save(snapshot, &contents));
            assert!(saved.unwrap().is_some(), "{room}: no snapshot in round {round}");
        }
    }
}

/// The entries are given up for it, and their room is there for the log behind it.
#[test]
fn a_leaders_snapshot_is_installed_where_nothing_is_left_for_another_segment() {
    for count in 1..40 {
        let files = Fake::default();
        let mut medium = begin(&files);
        for index in 1..=count {
            let batch = Batch { hard: None, runs: vec![(Index(index), command(1, 200))] };
            medium.write(&batch).unwrap();
        }
        let new = snapshot_state(count + 50, 300);
        files.limit(Some(files.used() + 4096 + new.contents.len()));
        let mut player = Player::new(files.clone(), medium);
        let done = player.act(&Step::Install(new.clone()));
        assert!(done.unwrap_or_else(|error| panic!("{count}: {error}")));
        let batch = Batch { hard: None, runs: vec![(Index(count + 51), command(1, 200))] };
        player.medium.write(&batch).unwrap();
        drop(player);
        assert_eq!(open(&files).unwrap().1.last.index, Index(count + 51), "{count}");
    }
}

#[test]
fn a_leaders_snapshot_that_has_come_whole_needs_no_more_room() {
    let (files, mut disk, receipt) = begin_disk();
    let new = snapshot_state(50, 20_000);
    disk.stage(name_of(&new), 0, &new.contents).unwrap();
    // Somebody else takes all that is left.
    files.files.limit(Some(files.files.used()));
    with_snapshot(&new, |snapshot| disk.install(snapshot, receipt)).unwrap();
    wait_for(&mut disk, |news| news.is_installed);
    drop(disk);
    assert_eq!(open(&files.files).unwrap().1.last, new.applied);
}

#[test]
fn a_leaders_snapshot_that_finds_the_disk_full_waits_for_space() {
    let (files, mut disk, receipt) = begin_disk();
    let new = snapshot_state(50, 20_000);
    let hanging = files.hang();
    assert_eq!(disk.gather(name_of(&new), 0, &new.contents).unwrap(), Staging::Kept);
    with_snapshot(&new, |snapshot| disk.install(snapshot, receipt)).unwrap();
    files.files.limit(Some(files.files.used()));
    drop(hanging);
    let deadline = Instant::now() + Duration::from_secs(60);
    while !disk.is_out_of_space() {
        assert!(Instant::now() < deadline, "the disk is not reported as full");
        thread::sleep(Duration::from_millis(1));
    }
    assert!(!disk.take_news().unwrap().is_installed);
    files.files.limit(None);
    wait_for(&mut disk, |news| news.is_installed);
    drop(disk);
    assert_eq!(open(&files.files).unwrap().1.last, new.applied);
}

/// The margin of a small segment is less than one entry.
#[test]
fn the_next_segment_is_allocated_before_the_largest_entry_finds_no_room() {
    let mut medium = begin(&Fake::default());
    for index in 1..=200 {
        if !medium.is_prepared() {
            medium.prepare().unwrap();
        }
        assert!(medium.room() >= OPTIONS.entry_bytes, "{index}: {} bytes", medium.room());
        medium.write(&Batch { hard: None, runs: vec![(Index(index), command(1, 100))] }).unwrap();
    }
}
