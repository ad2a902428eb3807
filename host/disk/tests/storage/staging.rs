//! A leader's snapshot that streams to its file, and is restored from there.

use std::io::ErrorKind;
use std::sync::mpsc::{Receiver, channel};

use coracle::{BadSnapshot, Place, Source, Staging, Storage};
use coracle_disk::internal::DiskInternals;
use coracle_disk::{Disk, DiskError, Files};
use rand_core::SeedableRng;

use crate::fake::below;
use crate::script::{Chance, SnapshotState, open, with_snapshot};
use crate::slow::{Slow, begin, is_soon, name_of, read, snapshot_state, wait_for};

#[test]
fn pieces_of_any_size_and_order_that_repeat_and_overlap_give_the_same_file() {
    for seed in 0..20 {
        let (files, mut disk, receipt) = begin();
        let (new, mut chance) = (counting(200_000), Chance::seed_from_u64(seed));
        let mut pieces = Vec::new();
        // A transfer starts again under the same name when the chunk size changes.
        for (size, end) in
            [(1100, below(&mut chance, 200_000)), (500 + below(&mut chance, 70_000), 200_000)]
        {
            let first = pieces.len();
            pieces.extend((0..end).step_by(size).map(|at| at..(at + size).min(200_000)));
            for place in first..pieces.len() {
                let other = (place + below(&mut chance, 8)).min(pieces.len() - 1);
                pieces.swap(place, other);
            }
        }
        for piece in pieces {
            disk.stage(name_of(&new), piece.start as u64, &new.contents[piece]).unwrap();
        }
        assert_eq!(disk.staged_checksum(), Some(name_of(&new).checksum), "seed {seed}");
        with_snapshot(&new, |snapshot| disk.install(snapshot, receipt)).unwrap();
        drop(disk);
        assert!(files.files.bytes("snapshot").unwrap()[4096..] == new.contents, "seed {seed}");
    }
}

#[test]
fn a_damaged_snapshot_is_staged_again_under_the_same_name() {
    let (_, mut disk, _) = begin();
    let new = counting(100_000);
    disk.stage(name_of(&new), 0, &vec![1; 100_000]).unwrap();
    assert!(disk.staged_checksum().is_some_and(|it| it != name_of(&new).checksum));
    disk.stage(name_of(&new), 50_000, &new.contents[50_000..]).unwrap();
    assert_eq!(disk.staged_checksum(), None);
    disk.stage(name_of(&new), 0, &new.contents[..50_000]).unwrap();
    assert!(read(&mut disk, Place::Staged, 100_000, 256) == new.contents);
}

#[test]
fn at_most_8_mib_wait_for_a_disk_that_hangs() {
    let (files, mut disk, _) = begin();
    let new = counting(9 * MIB);
    let hanging = files.hang();
    let mut offset = 0;
    while disk.can_stage() {
        let piece = &new.contents[offset..offset + 4096];
        assert_eq!(disk.gather(name_of(&new), offset as u64, piece).unwrap(), Staging::Kept);
        offset += piece.len();
    }
    assert_eq!(offset, 8 * MIB);
    assert!(!files.was_waited_for());
    drop(hanging);
    assert!(is_soon(|| disk.can_stage()));
    disk.gather(name_of(&new), offset as u64, &new.contents[offset..]).unwrap();
    assert!(read(&mut disk, Place::Staged, 9 * MIB, 50_000) == new.contents);
}

#[test]
fn a_large_snapshot_is_restored_from_its_file_before_it_replaces_anything() {
    let (files, mut disk, receipt) = begin();
    let new = stage_large(&mut disk);
    let (seen, there) = channel();
    let names = files.files.clone();
    let mut restorer = Some(Box::new(move |source: &mut dyn Source| {
        let mut rest = vec![0; usize::try_from(source.left().unwrap()).unwrap()];
        source.read(&mut rest)?;
        seen.send((rest, names.bytes("snapshot").is_none())).unwrap();
        Ok(())
    }) as _);
    assert!(disk.defer_restore(100, &mut || restorer.take()));
    with_snapshot(&new, |snapshot| disk.install(snapshot, receipt)).unwrap();
    wait_for(&mut disk, |news| news.durable.is_some());
    assert!(there.try_recv().unwrap() == (new.contents[100..].to_vec(), true));
    assert!(files.read() >= 2 * MIB, "only its front stays in memory");
}

#[test]
fn a_snapshot_that_the_machine_rejects_or_does_not_finish_replaces_nothing() {
    for result in [Err(BadSnapshot), Ok(())] {
        let (files, mut disk, receipt) = begin();
        let new = stage_large(&mut disk);
        assert!(disk.defer_restore(100, &mut || Some(Box::new(move |_| result))));
        with_snapshot(&new, |snapshot| disk.install(snapshot, receipt)).unwrap();
        let error = failure(&mut disk).to_string();
        assert!(error.contains("a leader's snapshot cannot be restored here"), "{error}");
        drop(disk);
        let recovered = open(&files.files).unwrap().1;
        assert_eq!((recovered.snapshot, recovered.last.index.0), (None, 1));
    }
}

#[test]
fn bytes_that_the_disk_has_changed_are_not_restored() {
    let (files, mut disk, receipt) = begin();
    let new = stage_large(&mut disk);
    let (go, wait): (_, Receiver<()>) = channel();
    let (begun, has_begun) = channel();
    let mut restorer = Some(Box::new(move |source: &mut dyn Source| {
        source.read(&mut [0])?;
        begun.send(()).unwrap();
        wait.recv().unwrap();
        source.read(&mut vec![0; 6 * MIB - 1])
    }) as _);
    assert!(disk.defer_restore(0, &mut || restorer.take()));
    with_snapshot(&new, |snapshot| disk.install(snapshot, receipt)).unwrap();
    has_begun.recv().unwrap();
    assert!(disk.take_restore_progress() && !disk.take_restore_progress());
    let mut bytes = files.files.bytes("staged").unwrap();
    bytes[5 * MIB] ^= 1;
    files.files.replace("staged", bytes);
    go.send(()).unwrap();
    assert!(failure(&mut disk).to_string().contains("are corrupt"));
    assert_eq!(files.files.bytes("snapshot"), None);
}

/// A failed sync may have dropped the written pages, even if it only reports a full disk.
#[test]
fn whichever_step_finds_the_disk_full_an_installed_snapshot_is_whole() {
    let new = counting(2 * MIB + 70_000);
    let (mut installed, mut refused) = (0, 0);
    // The file is created and filled with zeros, and then its 34 blocks and one sync follow.
    for step in 60..72 {
        let (files, mut disk, receipt) = begin();
        files.files.fail_at(files.files.steps() + step, ErrorKind::StorageFull);
        disk.stage(name_of(&new), 0, &new.contents).unwrap();
        with_snapshot(&new, |snapshot| disk.install(snapshot, receipt)).unwrap();
        let mut is_installed = false;
        assert!(is_soon(|| disk.take_news().map_or(true, |news| {
            is_installed = news.is_installed;
            is_installed
        })));
        drop(disk);
        let left = files.files.after_crash(&mut Chance::seed_from_u64(step));
        let recovered = open(&left).unwrap_or_else(|error| panic!("step {step}: {error}")).1;
        assert!(recovered.snapshot.is_some() || !is_installed, "step {step}");
        assert!(!left.list().unwrap().contains(&"staged".to_owned()));
        (installed, refused) =
            (installed + u32::from(is_installed), refused + u32::from(!is_installed));
    }
    assert!(installed > 0 && refused > 0, "{installed}, {refused}");
}

fn stage_large(disk: &mut Disk<Slow>) -> SnapshotState {
    let new = counting(6 * MIB);
    disk.stage(name_of(&new), 0, &new.contents).unwrap();
    new
}

/// A snapshot whose blocks all differ.
fn counting(length: usize) -> SnapshotState {
    let contents = (0_u32..).flat_map(u32::to_le_bytes).take(length).collect();
    SnapshotState { contents, ..snapshot_state(9, 0) }
}

fn failure(disk: &mut Disk<Slow>) -> DiskError {
    assert!(is_soon(|| disk.take_news().is_err()));
    disk.take_news().unwrap_err()
}

const MIB: usize = 1 << 20;
