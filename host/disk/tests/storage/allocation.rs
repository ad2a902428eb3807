//! When the next segment is allocated, how large it is, and how much room a node is promised.

use coracle::Storage;
use coracle_disk::internal::ReadOnly;
use coracle_disk::{Files, Medium, Options};

use crate::rig::Rig;
use crate::script::{IDENTITY, OPTIONS};
use crate::watched::Watched;

const SEGMENT: u64 = 65_536;
const LARGE: Options = Options { segment_bytes: SEGMENT, ..OPTIONS };
/// Kept free for entries other than commands.
const MARGIN: u64 = SEGMENT / 64;
/// A segment without its header, and without the end that the largest record may not fit in.
const USABLE: u64 = SEGMENT - 80 - (64 + OPTIONS.entry_bytes);

fn room(rig: &Rig) -> u64 {
    rig.disk.room() as u64
}

/// Appends entries until exactly this much room is left. A record adds 56 bytes.
fn fill_until(rig: &mut Rig, left: u64) {
    let count = (room(rig) - left - 200) / 104;
    rig.append(count.try_into().unwrap(), 104);
    rig.append(1, (room(rig) - left - 56).try_into().unwrap());
    assert_eq!(room(rig), left);
}

/// The size of the segment that a start allocates.
fn allocated(files: &Watched) -> Option<u64> {
    drop(Medium::open(files.clone(), IDENTITY, LARGE).unwrap());
    files.length("spare")
}

#[test]
fn segments_have_four_mebibytes_by_default() {
    let Options { segment_bytes, entry_bytes, salt } = Options::new(1200, 7);
    assert_eq!((segment_bytes, entry_bytes, salt), (4 * 1024 * 1024, 1200, 7));
}

#[test]
fn the_next_segment_is_allocated_half_a_segment_ahead_only_if_four_would_fit() {
    let plenty = MARGIN + 4 * SEGMENT;
    for (free, left) in
        [(None, SEGMENT / 2), (Some(plenty), SEGMENT / 2), (Some(plenty - 1), MARGIN)]
    {
        let (mut rig, _) = Rig::stepped(LARGE);
        rig.files.report_free(free);
        fill_until(&mut rig, left);
        assert_eq!(rig.files.length("spare"), None, "{free:?}");
        rig.append(1, 8);
        assert_eq!(room(&rig), left - 64 + USABLE, "{free:?}");
    }
}

/// The sizes of the first six segments, and the most that one append has allocated.
fn sizes_of_segments(free: Option<u64>, mut entries: impl FnMut(u64) -> u16) -> (Vec<u64>, u64) {
    let (mut rig, _) = Rig::stepped(LARGE);
    rig.files.report_free(free);
    let size = |rig: &Rig, number: u64| rig.files.length(&format!("log-{number:08}"));
    let mut most = 0;
    for number in 1..6 {
        while size(&rig, number + 1).is_none() {
            let (used, stepper) = (rig.files.files.used(), rig.stepper());
            rig.submit(entries(number), 200);
            assert!(stepper.begin());
            stepper.write();
            stepper.complete();
            most = most.max(rig.files.files.used() - used);
        }
    }
    let files = rig.files.clone();
    let sizes = (1..=6).map(|number| size(&rig, number).unwrap() / SEGMENT).collect();
    let last = rig.snapshot_state(0).applied;
    drop(rig);
    assert_eq!(Medium::open(files, IDENTITY, LARGE).unwrap().1.last, last);
    (sizes, most as u64)
}

#[test]
fn large_batches_get_larger_segments_in_steps_and_only_if_space_is_plentiful() {
    let plenty = Some(1 << 30);
    assert_eq!(sizes_of_segments(plenty, |_| 1), (vec![1; 6], SEGMENT));
    assert_eq!(sizes_of_segments(plenty, |_| 25), (vec![1, 1, 4, 4, 4, 4], SEGMENT));
    let calming = |segment| if segment < 3 { 25 } else { 1 };
    assert_eq!(sizes_of_segments(plenty, calming).0, [1, 1, 4, 4, 1, 1]);
    assert_eq!(sizes_of_segments(Some(MARGIN + 48 * SEGMENT), |_| 25).0, [1, 1, 3, 3, 3, 3]);
    assert_eq!(sizes_of_segments(None, |_| 25).0, [1; 6]);
}

#[test]
fn a_segment_is_halved_until_two_fit_beside_the_next_snapshot() {
    let (mut rig, _) = Rig::stepped(LARGE);
    rig.save(16_000 - 4096);
    let files = rig.files.clone();
    drop(rig);
    let snapshot = 16_000 + 16_000 / 16 + MARGIN;
    for size in [SEGMENT, SEGMENT / 2, SEGMENT / 16] {
        files.report_free(Some(snapshot + 2 * size));
        assert_eq!(allocated(&files), Some(size));
        files.report_free(Some(snapshot + 2 * size - 1));
        assert_eq!(allocated(&files), Some(size / 2));
    }
    files.report_free(Some(0));
    assert_eq!(allocated(&files), Some(80 + 4 * (64 + OPTIONS.entry_bytes)), "four entries fit");
}

#[test]
fn a_segment_that_the_disk_refuses_is_halved_until_it_fits() {
    for (free, size) in [(40_000, Some(32_768)), (3000, Some(2048)), (2000, None)] {
        let files = Watched::default();
        // The hard state takes two blocks first.
        files.files.limit(Some(8192 + free));
        assert_eq!(allocated(&files), size, "{free}");
    }
}

#[test]
fn a_small_segment_grows_by_what_fits_and_keeps_nothing_of_a_refused_attempt() {
    let (files, options) = (Watched::default(), Options { segment_bytes: 400_000, ..OPTIONS });
    files.files.limit(Some(120_000));
    let (mut medium, _) = Medium::open(files.clone(), IDENTITY, options).unwrap();
    assert_eq!(files.length("spare"), Some(100_000));
    for (limit, size) in [(Some(files.files.used() + 140_000), 175_000), (None, 400_000)] {
        files.files.limit(limit);
        medium.prepare().unwrap();
        assert_eq!(files.length("spare"), Some(size));
    }
}

#[test]
fn a_disk_is_out_of_space_until_it_has_a_new_segment() {
    for is_installed in [false, true] {
        let (mut rig, stepper) = Rig::stepped(LARGE);
        rig.files.files.limit(Some(rig.files.files.used()));
        fill_until(&mut rig, MARGIN);
        assert!(!rig.disk.is_out_of_space() && stepper.is_tidy());
        rig.append(1, 8);
        assert!(rig.disk.is_out_of_space() && !stepper.is_tidy());
        rig.files.files.limit(None);
        if is_installed {
            rig.install(100);
        } else {
            stepper.tidy();
        }
        assert!(!rig.disk.is_out_of_space() && stepper.is_tidy());
    }
}

#[test]
fn only_the_next_segment_is_promised_after_a_leaders_snapshot() {
    let (mut rig, _) = Rig::stepped(LARGE);
    assert_eq!(room(&rig), USABLE - MARGIN - 64);
    rig.append(400, 100);
    let staged = rig.stage(100);
    rig.submit_install(&staged);
    assert_eq!(room(&rig), USABLE - MARGIN);
}

#[test]
fn nothing_is_promised_after_a_leaders_snapshot_until_earlier_writes_are_done() {
    for is_begun in [false, true] {
        let (mut rig, stepper) = Rig::stepped(LARGE);
        rig.append(400, 100);
        rig.submit(1, 100);
        assert!(!is_begun || stepper.begin());
        let staged = rig.stage(100);
        rig.submit_install(&staged);
        assert_eq!(room(&rig), 0);
        rig.submit(1, 100);
        rig.submit(1, 200);
        assert!(is_begun || stepper.begin());
        stepper.write();
        stepper.complete();
        assert_eq!(room(&rig), USABLE - MARGIN - (100 + 64) - (200 + 64));
    }
}

#[test]
fn an_incoming_snapshot_reserves_exactly_its_file() {
    let (mut rig, _) = Rig::stepped(OPTIONS);
    rig.stage(200_000);
    assert_eq!(rig.files.length("staged"), Some(4096 + 200_000));
}

#[test]
fn files_that_do_not_measure_their_free_space_report_it_as_unknown() {
    let path = std::env::temp_dir().join(format!("coracle-disk-free-{}", std::process::id()));
    std::fs::create_dir_all(&path).unwrap();
    let free = ReadOnly::look(&path).unwrap().free();
    std::fs::remove_dir(&path).unwrap();
    assert_eq!(free, None);
}
