//! Snapshots between nodes: damaged bytes are never handed out, and an abandoned transfer is freed.

use coracle::{Place, Storage};
use coracle_disk::internal::DiskInternals;
use coracle_disk::{Disk, Files};

use crate::script::{IDENTITY, OPTIONS, SnapshotState, with_snapshot};
use crate::slow::{Slow, begin, is_soon, name_of, read, save, snapshot_state, wait_for};

const LENGTH: usize = 200_000;

/// A disk that keeps this snapshot: its own one, a leader's, or one that it found at its start.
fn keeping(kept: &SnapshotState, origin: &str) -> (Slow, Disk<Slow>) {
    let (files, mut disk, receipt) = begin();
    if origin == "leader" {
        disk.stage(name_of(kept), 0, &kept.contents).unwrap();
        with_snapshot(kept, |snapshot| disk.install(snapshot, receipt)).unwrap();
    } else {
        save(&mut disk, kept);
    }
    wait_for(&mut disk, |news| news.is_installed || news.saved.is_some());
    if origin == "start" {
        drop(disk);
        disk = Disk::open(files.clone(), IDENTITY, OPTIONS, || ()).unwrap().0;
    }
    (files, disk)
}

#[test]
fn a_damaged_snapshot_is_an_error_and_can_be_replaced() {
    let kept = snapshot_state(1, LENGTH);
    for origin in ["own", "leader", "start"] {
        for (at, piece) in [(0, 1000), (65_536, 1000), (LENGTH - 1, 1000), (131_071, 100_000)] {
            let (files, mut disk) = keeping(&kept, origin);
            let mut bytes = files.files.bytes("snapshot").unwrap();
            bytes[4096 + at] ^= 1;
            files.files.replace("snapshot", bytes);
            let error = kept.contents.chunks(piece).enumerate().find_map(|(number, expected)| {
                let mut into = vec![0; piece];
                let error =
                    disk.read_snapshot(Place::Kept, (number * piece) as u64, &mut into).err();
                assert!(error.is_some() || into == expected, "{origin}: byte {at} is handed out");
                error
            });
            assert!(error.unwrap().to_string().contains("are corrupt"));
            assert!(disk.can_replace_snapshot());
            save(&mut disk, &kept);
            wait_for(&mut disk, |news| news.saved.is_some());
            assert_eq!(read(&mut disk, Place::Kept, LENGTH, piece), kept.contents);
        }
    }
}

#[test]
fn a_discarded_transfer_frees_its_file_without_waiting_and_spares_the_next_one() {
    let (files, mut disk, receipt) = begin();
    let (used, next) = (files.files.used(), snapshot_state(9, LENGTH));
    disk.stage(name_of(&next), 0, &next.contents[..1000]).unwrap();
    assert!(files.files.used() > used + LENGTH);
    disk.discard_staged();
    assert!(is_soon(|| files.files.used() == used));
    assert!(!files.list().unwrap().contains(&"staged".to_owned()));
    assert!(disk.read_snapshot(Place::Staged, 0, &mut [0; 8]).is_err());

    disk.stage(name_of(&next), 0, &next.contents[..1000]).unwrap();
    let hanging = files.hang();
    disk.discard_staged();
    disk.gather(name_of(&next), 0, &next.contents).unwrap();
    drop(hanging);
    assert!(!files.was_waited_for());
    with_snapshot(&next, |snapshot| disk.install(snapshot, receipt)).unwrap();
    wait_for(&mut disk, |news| news.is_installed);
    assert_eq!(read(&mut disk, Place::Kept, LENGTH, 1000), next.contents);
}
