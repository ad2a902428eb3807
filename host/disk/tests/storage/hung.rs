//! A disk that hangs: snapshots from a leader come, and others are sent, while nothing ends.

use std::time::{Duration, Instant};

use coracle::{Index, Persisted, Place, SaveOutcome, Staging, Storage};
use coracle_disk::{Disk, Files, News};
use rand_core::SeedableRng;

use crate::fake::Fake;
use crate::script::{Chance, IDENTITY, OPTIONS, SnapshotState, State, open, with_snapshot};
use crate::slow::{Slow, begin, entries, is_soon, name_of, read, save, snapshot_state, wait_for};

/// Hands a leader's snapshot over, a piece at a time, as far as there is room for it.
fn gather(disk: &mut Disk<Slow>, snapshot_state: &SnapshotState) -> Staging {
    let pieces = snapshot_state.contents.chunks(PIECE).zip(0_u64..);
    let name = name_of(snapshot_state);
    let mut staged =
        pieces.map(|(piece, number)| disk.gather(name, number * PIECE as u64, piece).unwrap());
    staged.find(|staged| *staged == Staging::NoRoom).unwrap_or(Staging::Kept)
}

#[test]
fn a_leaders_snapshot_is_taken_while_the_disk_hangs_and_durable_only_afterwards() {
    let (files, mut disk, receipt) = begin();
    let new = snapshot_state(9, 300_000);
    let hanging = files.hang();
    assert_eq!(gather(&mut disk, &snapshot_state(8, 5000)), Staging::Kept);
    assert_eq!(gather(&mut disk, &new), Staging::Kept, "it takes the place of the other one");
    assert_eq!(read(&mut disk, Place::Staged, 300_000, 256), new.contents);
    let installed = with_snapshot(&new, |snapshot| disk.install(snapshot, receipt));
    assert_eq!(installed.unwrap(), Persisted::Submitted);
    assert_eq!(read(&mut disk, Place::Kept, 300_000, 1100), new.contents);
    let last = entries(&mut disk, receipt, 10, 1);
    std::thread::sleep(Duration::from_millis(20));
    assert_eq!(disk.take_news().unwrap(), News::default(), "nothing of it is durable");
    assert!(!files.was_waited_for());
    drop(hanging);
    wait_for(&mut disk, |news| news.is_installed);
    assert_eq!(read(&mut disk, Place::Kept, 300_000, 1100), new.contents);
    drop(disk);
    let (_, recovered) = open(&files.files).unwrap();
    assert_eq!(recovered.last, last);
    assert_eq!(State::of(&files.files, &recovered).snapshot_state, Some(new));
}

#[test]
fn a_kept_snapshot_is_read_later_where_the_disk_hangs() {
    let (files, mut disk, _) = begin();
    let own = snapshot_state(1, 300_000);
    save(&mut disk, &own);
    let news = wait_for(&mut disk, |news| news.saved.is_some());
    assert!(matches!(news.saved, Some(SaveOutcome::Kept(_))));
    let hanging = files.hang();
    let mut piece = [0; PIECE];
    for offset in [0, 100_000, 0] {
        assert!(!disk.read_soon(offset, &mut piece).unwrap());
    }
    assert!(!files.was_waited_for());
    drop(hanging);
    let mut contents = Vec::new();
    while contents.len() < own.contents.len() {
        let left = own.contents.len() - contents.len();
        let into = &mut piece[..left.min(PIECE)];
        while !disk.read_soon(contents.len() as u64, into).unwrap() {}
        contents.extend_from_slice(into);
    }
    assert!(contents == own.contents);
    assert!(disk.read_soon(299_999, &mut [0; 2]).is_err(), "it has no more");
}

/// A healthy disk is given five milliseconds once, and not for each of these pieces.
#[test]
fn the_pieces_of_a_leaders_snapshot_do_not_wait_each_for_a_disk_that_hangs() {
    let (files, mut disk, _) = begin();
    let new = snapshot_state(9, 100 * PIECE);
    let name = name_of(&new);
    let hanging = files.hang();
    let spans = new.contents.chunks(PIECE).zip(0_u64..).map(|(piece, number)| {
        let began = Instant::now();
        assert_eq!(disk.gather(name, number * PIECE as u64, piece).unwrap(), Staging::Kept);
        began.elapsed()
    });
    // Other processes may hold up some of them.
    let slow = spans.filter(|span| *span >= Duration::from_millis(5)).count();
    assert!(slow < 50, "{slow} of 100 pieces have waited");
    drop(hanging);
}

#[test]
fn a_kept_snapshot_is_read_once_however_small_its_pieces_are_and_a_part_ahead() {
    const PART: usize = 65_536;
    let (files, mut disk, _) = begin();
    let own = snapshot_state(1, 300_000);
    save(&mut disk, &own);
    wait_for(&mut disk, |news| news.saved.is_some());
    let before = files.read();
    while !disk.read_soon(0, &mut [0; 1]).unwrap() {}
    assert!(is_soon(|| files.read() - before == 2 * PART), "{}", files.read() - before);
    assert!(read(&mut disk, Place::Kept, 300_000, PIECE) == own.contents);
    assert_eq!(files.read() - before, 300_000);
}

#[test]
fn a_snapshot_that_came_before_its_room_waits_for_that() {
    let (files, mut disk, receipt) = begin();
    let new = snapshot_state(9, 100_000);
    let hanging = files.hang();
    assert_eq!(gather(&mut disk, &new), Staging::Kept);
    files.files.limit(Some(files.files.used()));
    with_snapshot(&new, |snapshot| disk.install(snapshot, receipt)).unwrap();
    drop(hanging);
    std::thread::sleep(Duration::from_millis(20));
    assert_eq!(disk.take_news().unwrap(), News::default());
    files.files.limit(None);
    wait_for(&mut disk, |news| news.is_installed);
    drop(disk);
    assert_eq!(open(&files.files).unwrap().1.last, new.applied);
}

#[test]
fn a_snapshot_without_room_is_refused_and_taken_when_there_is_some() {
    let (files, mut disk, _) = begin();
    let new = snapshot_state(9, 100_000);
    files.files.limit(Some(files.files.used() + 50_000));
    // A disk that is slow to say so is asked again, as a leader does.
    let is_refused = (0..1000).any(|_| gather(&mut disk, &new) == Staging::NoRoom);
    assert!(is_refused);
    files.files.limit(None);
    assert_eq!(gather(&mut disk, &new), Staging::Kept);
    assert_eq!(read(&mut disk, Place::Staged, 100_000, 256), new.contents);
}

#[test]
fn a_crash_on_the_way_of_a_leaders_snapshot_leaves_what_was_there_or_all_of_it() {
    let (files, disk, receipt) = begin();
    drop(disk);
    let before = State::of(&files.files, &open(&files.files.copy()).unwrap().1);
    let new = snapshot_state(9, 3000);
    let after = State {
        snapshot_state: Some(new.clone()),
        base: new.base,
        entries: vec![],
        ..before.clone()
    };
    let (mut old, mut whole, mut points) = (0, 0, 0);
    for step in 0.. {
        let files = files.files.copy();
        let begun = files.steps();
        files.die_at(begun + step);
        let is_told = install(&files, &new, receipt);
        for survivors in 0..8 {
            let left = files.after_crash(&mut Chance::seed_from_u64(survivors));
            let recovered = open(&left).unwrap_or_else(|error| panic!("step {step}: {error}")).1;
            let state = State::of(&left, &recovered);
            let is_new = state == after;
            assert!(is_new || !is_told && state == before, "step {step}, {survivors}: {state:#?}");
            assert!(!left.list().unwrap().contains(&"staged".to_owned()));
            (old, whole) = (old + u32::from(!is_new), whole + u32::from(is_new && !is_told));
            points += 1;
        }
        if is_told {
            break;
        }
    }
    println!("{points} crashes; {old} times the old state, {whole} times one that was not told");
    assert!(old > 50 && whole > 0, "{old}, {whole}");
}

/// Whether the snapshot was said to be durable before the power went.
fn install(files: &Fake, new: &SnapshotState, receipt: coracle::Receipt) -> bool {
    let opened = Disk::open(Slow::of(files.clone()), IDENTITY, OPTIONS, || ());
    let Ok((mut disk, recovered)) = opened else { return false };
    assert_eq!(recovered.last.index, Index(1));
    let staged = disk.stage(name_of(new), 0, &new.contents);
    if staged.is_err() || with_snapshot(new, |it| disk.install(it, receipt)).is_err() {
        return false;
    }
    loop {
        match disk.take_news() {
            Ok(news) if news.is_installed => return true,
            Ok(_) => std::thread::sleep(Duration::from_micros(100)),
            Err(_) => return false,
        }
    }
}

const PIECE: usize = 1000;
