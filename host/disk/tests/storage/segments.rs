//! How the log lies in its segments, and how much room they take.

use coracle::{HardState, Incarnation, Index, Term};
use coracle_disk::{Batch, Files, Medium, Options};

use crate::fake::Fake;
use crate::script::{IDENTITY, OPTIONS, Player, SnapshotState, Step, open};
use crate::slow::Slow;

/// An encoded command of 200 bytes.
fn command() -> Vec<u8> {
    [&[198, 0, 1, 2][..], &[7; 196]].concat()
}

fn begin<F: Files>(files: &F, options: Options) -> Medium<F> {
    let (mut medium, _) = Medium::open(files.clone(), IDENTITY, options).unwrap();
    let hard = HardState { incarnation: Incarnation(9), term: Term(1), ..HardState::default() };
    medium.write(&Batch { hard: Some(hard), runs: Vec::new() }).unwrap();
    medium
}

fn append<F: Files>(medium: &mut Medium<F>, run: Vec<u8>) {
    let runs = vec![(medium.last().index.next(), run)];
    medium.write(&Batch { hard: None, runs }).unwrap();
}

#[test]
fn entries_that_are_written_together_are_one_record() {
    let files = Fake::default();
    let mut medium = begin(&files, OPTIONS);
    let runs = (1..=5).map(|index| (Index(index), command())).collect();
    medium.write(&Batch { hard: None, runs }).unwrap();
    let recovered = open(&files).unwrap().1;
    assert_eq!((recovered.last.index, recovered.summary.records), (Index(5), 1));
}

/// Clients choose what stands in a log. With the salt they could have a command taken for a record, when the one
/// that has it in it is damaged.
#[test]
fn each_bit_of_the_salt_enters_the_checksums_of_a_log() {
    let checksum = |salt| {
        let files = Fake::default();
        append(&mut begin(&files, Options { salt, ..OPTIONS }), command());
        let bytes = files.bytes("log-00000001").unwrap();
        let record = bytes.windows(4).position(|part| part == b"run\0").unwrap();
        bytes[record + 4..record + 8].to_vec()
    };
    let usual = checksum(OPTIONS.salt);
    for bit in 0..64 {
        assert_ne!(checksum(OPTIONS.salt ^ 1 << bit), usual, "bit {bit}");
    }
}

#[test]
fn a_snapshot_takes_the_place_of_just_the_segments_that_it_covers() {
    let files = Fake::default();
    let mut medium = begin(&files, OPTIONS);
    let mut newest = Vec::new();
    while newest.len() < 60 {
        append(&mut medium, command());
        newest.push(files.list().unwrap().into_iter().rfind(|name| name.starts_with("log-")));
    }
    let last = medium.last();
    drop(medium);
    // The entry behind the base is the first one that is still needed.
    for (base, needed) in newest.iter().enumerate().skip(1) {
        let left = files.copy();
        let snapshot_state = SnapshotState {
            applied: last,
            base: coracle::EntryId { index: Index(base as u64), ..last },
            contents: vec![1; 100],
        };
        let mut player = Player::new(left.clone(), open(&left).unwrap().0);
        assert!(player.act(&Step::Save(snapshot_state)).unwrap());
        let first = left.list().unwrap().into_iter().find(|name| name.starts_with("log-"));
        assert_eq!(&first, needed, "{base}");
    }
}

#[test]
fn a_segment_that_the_disk_had_no_room_for_is_smaller_and_sound() {
    let options = Options { segment_bytes: 300_000, ..OPTIONS };
    for more in (0..300_000).step_by(10_000) {
        // It is not known how much room there is before there is none.
        let files = Slow::default();
        files.files.limit(Some(100_000));
        let mut medium = begin(&files, options);
        for limit in [150_000, 150_000 + more] {
            files.files.limit(Some(limit));
            medium.prepare().unwrap();
        }
        let run = command().repeat(20);
        let mut written = 0;
        while medium.room() >= run.len() as u64 {
            append(&mut medium, run.clone());
            written += run.len();
        }
        assert!(written > 60_000, "{more}: {written}");
        let last = medium.last();
        drop(medium);
        assert_eq!(open(&files.files).unwrap().1.last, last, "{more}");
    }
}

#[test]
fn a_log_takes_no_room_that_the_next_snapshot_may_need() {
    let options = Options { segment_bytes: 256 * 1024, ..OPTIONS };
    let mut grown = 0;
    for free in (190_000..250_000).step_by(1500) {
        let files = Fake::default();
        files.limit(Some(16_384));
        let mut medium = begin(&files, options);
        medium.prepare().unwrap();
        append(&mut medium, command());
        files.limit(None);
        let id = medium.last();
        let snapshot_state = SnapshotState { applied: id, base: id, contents: vec![1; 200_000] };
        let mut player = Player::new(files.clone(), medium);
        assert!(player.act(&Step::Save(snapshot_state)).unwrap());
        files.limit(Some(files.used() + free));
        player.medium.prepare().unwrap();
        let left = usize::try_from(files.free().unwrap()).unwrap();
        // It may be a sixteenth larger than this one.
        assert!(left == free || left >= 212_500, "{left} of {free}");
        grown += u32::from(left < free);
    }
    assert!(grown > 10, "{grown}");
}
