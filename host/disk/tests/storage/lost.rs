//! What a directory has lost is missed, whatever else is there, and what is left is enough where it can be.

use coracle::{EntryId, HardState, Incarnation, Index, MemberId, NodeId, Term};
use coracle_disk::internal::Ballots;
use coracle_disk::{Batch, DiskError, Files, Medium, Options};

use crate::fake::Fake;
use crate::script::{IDENTITY, OPTIONS, Player, SnapshotState, State, Step, open};

const HARD: HardState = HardState {
    incarnation: Incarnation(9),
    epoch: coracle::Epoch(4),
    term: Term(1),
    vote: None,
    commit: Index::ZERO,
};

/// An encoded command.
fn command(length: u16) -> Vec<u8> {
    let size = (length + 2).to_le_bytes();
    [&[size[0], size[1], 1, 2][..], &vec![7; usize::from(length)]].concat()
}

fn begin(options: Options) -> (Fake, Medium<Fake>) {
    let files = Fake::default();
    let (mut medium, _) = Medium::open(files.clone(), IDENTITY, options).unwrap();
    medium.write(&Batch { hard: Some(HARD), runs: Vec::new() }).unwrap();
    (files, medium)
}

/// Writes one more entry, or several.
fn append(medium: &mut Medium<Fake>, run: Vec<u8>) {
    let runs = vec![(medium.last().index.next(), run)];
    medium.write(&Batch { hard: None, runs }).unwrap();
}

fn segments(files: &Fake) -> Vec<String> {
    files.list().unwrap().into_iter().filter(|name| name.starts_with("log-")).collect()
}

/// The same directory with a byte changed.
fn flipped(files: &Fake, name: &str, at: usize) -> Fake {
    let left = files.copy();
    let mut bytes = left.bytes(name).unwrap();
    bytes[at] ^= 1;
    left.replace(name, bytes);
    left
}

fn is_damaged(files: &Fake) -> bool {
    matches!(open(files), Err(DiskError::Damaged(_)))
}

#[test]
fn a_hard_state_that_is_missing_beside_a_single_segment_is_missed() {
    let (files, mut medium) = begin(OPTIONS);
    append(&mut medium, command(100));
    assert_eq!(segments(&files).len(), 1);
    files.remove("state").unwrap();
    assert!(is_damaged(&files));
}

#[test]
fn no_segment_behind_a_leaders_snapshot_goes_unnoticed() {
    for count in [1, 60] {
        let (files, medium) = begin(OPTIONS);
        let mut player = Player::new(files.clone(), medium);
        let id = EntryId { term: Term(1), index: Index(50) };
        let snapshot_state = SnapshotState { applied: id, base: id, contents: vec![3; 300] };
        assert!(player.act(&Step::Install(snapshot_state)).unwrap());
        (0..count).for_each(|_| append(&mut player.medium, command(100)));
        drop(player);
        let names = segments(&files);
        assert_eq!(names.len() > 2, count > 1);
        for name in names {
            let left = files.copy();
            left.remove(&name).unwrap();
            assert!(is_damaged(&left), "{name} of {count} entries");
        }
    }
}

/// The power may go before the hard state names a segment that was begun.
#[test]
fn a_segment_that_a_start_has_found_is_missed_by_the_next_one() {
    let (files, mut medium) = begin(OPTIONS);
    let mut before = files.bytes("state").unwrap();
    while segments(&files).len() == 1 {
        before = files.bytes("state").unwrap();
        append(&mut medium, command(100));
    }
    drop(medium);
    files.replace("state", before);
    drop(open(&files).unwrap());
    files.remove("log-00000002").unwrap();
    assert!(is_damaged(&files));
}

/// A start hands the node all that was read, and the others may hear of it.
#[test]
fn damage_to_what_a_start_has_found_is_never_taken_for_an_interrupted_write() {
    let (files, mut medium) = begin(OPTIONS);
    append(&mut medium, command(100));
    // It was durable, and the node had not heard so.
    let left = files.cut_off_at(0);
    assert!(!is_damaged(&flipped(&left, "log-00000001", 150)), "it may never have been whole");
    assert_eq!(open(&left).unwrap().1.last.index, Index(1));
    assert!(is_damaged(&flipped(&left.cut_off_at(0), "log-00000001", 150)));
}

#[test]
fn without_room_for_the_end_the_mark_is_synced_and_the_end_follows_later() {
    let (files, mut medium) = begin(OPTIONS);
    append(&mut medium, command(100));
    files.limit(Some(files.used()));
    medium.settle().unwrap();
    assert!(medium.is_settled() && files.bytes("end").is_none());
    assert!(is_damaged(&flipped(&files.cut_off_at(0), "log-00000001", 150)));
    files.limit(None);
    append(&mut medium, command(100));
    medium.settle().unwrap();
    assert!(files.is_settled());
}

#[test]
fn a_bad_block_that_has_taken_a_record_and_its_mark_is_noticed_by_what_stands_behind_them() {
    let (files, mut medium) = begin(OPTIONS);
    append(&mut medium, command(100));
    append(&mut medium, command(100));
    // The mark of the last record is not on the disk.
    let left = files.cut_off_at(0);
    let mut bytes = left.bytes("log-00000001").unwrap();
    let mut records = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"run\0"));
    let (first, second) = (records.next().unwrap(), records.next().unwrap());
    bytes[first..second].fill(0);
    left.replace("log-00000001", bytes);
    assert!(is_damaged(&left));
}

#[test]
fn damage_is_noticed_in_a_segment_that_is_used_up_to_its_last_block() {
    let options = Options { segment_bytes: 32_768, entry_bytes: 1004, ..OPTIONS };
    let (files, mut medium) = begin(options);
    (0..6).for_each(|_| append(&mut medium, command(1000).repeat(5)));
    medium.settle().unwrap();
    assert_eq!(segments(&files).len(), 1);
    let bytes = files.bytes("log-00000001").unwrap();
    assert!(bytes.iter().rev().take_while(|byte| **byte == 0).count() < 4096);
    for at in (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"run\0")) {
        assert!(is_damaged(&flipped(&files, "log-00000001", at + 100)), "the record at {at}");
    }
}

/// Some disks say that a block is written and have the old one afterwards.
#[test]
fn an_old_copy_of_the_hard_state_never_brings_a_vote_back() {
    let (files, mut medium) = begin(OPTIONS);
    let old = files.bytes("state").unwrap();
    let vote = Some(MemberId { id: NodeId(1), incarnation: Incarnation(7) });
    let hard = HardState { term: Term(2), vote, ..HARD };
    medium.write(&Batch { hard: Some(hard), runs: Vec::new() }).unwrap();
    for place in [0, 4096, 65_536] {
        let left = files.copy();
        let mut bytes = left.bytes("state").unwrap();
        bytes[place..place + 4096].copy_from_slice(&old[place..place + 4096]);
        left.replace("state", bytes);
        assert_eq!(open(&left).unwrap().1.hard, Some(hard), "the copy at {place}");
    }
}

#[test]
fn a_hard_state_that_is_cut_short_is_damaged_where_no_copy_is_whole() {
    let (files, _) = begin(OPTIONS);
    let bytes = files.bytes("state").unwrap();
    for length in [0, 1, 111, 112, 4095, 4096 + 50, 8192, 65_536 + 50] {
        let left = files.copy();
        left.replace("state", bytes[..length].to_vec());
        assert_eq!(is_damaged(&left), length < 112, "{length} bytes");
    }
}

#[test]
fn a_hard_state_of_a_later_version_is_refused_by_its_number() {
    let (files, _) = begin(OPTIONS);
    let mut bytes = files.bytes("state").unwrap();
    for place in [0, 4096, 65_536] {
        let copy = &mut bytes[place..place + 112];
        copy[8] = 3;
        let sum = crc32fast::hash(&[&copy[..16], &copy[24..]].concat());
        copy[16..20].copy_from_slice(&sum.to_le_bytes());
    }
    files.replace("state", bytes);
    let before = files.steps();
    let (server, witness) = (open(&files).err(), Ballots::open(files.clone(), IDENTITY).err());
    for error in [server, witness] {
        let error = error.unwrap().to_string();
        assert!(error.contains("the format 3, which this program does not know"), "{error}");
    }
    assert_eq!(files.steps(), before);
}

#[test]
fn a_snapshot_of_another_length_is_damaged_where_the_shorter_one_ends() {
    for length in [0, 5000] {
        let (files, mut medium) = begin(OPTIONS);
        append(&mut medium, command(100));
        let id = medium.last();
        let snapshot_state = SnapshotState { applied: id, base: id, contents: vec![7; length] };
        let mut player = Player::new(files.clone(), medium);
        assert!(player.act(&Step::Save(snapshot_state.clone())).unwrap());
        let recovered = open(&files.copy()).unwrap().1;
        assert_eq!(State::of(&files, &recovered).snapshot_state, Some(snapshot_state));
        let bytes = files.bytes("snapshot").unwrap();
        for other in [0, 1000, 4095, 4096, 4097, 6000, 9095, 9097, 12_000] {
            let left = files.copy();
            let mut changed = bytes.clone();
            changed.resize(other, 0);
            left.replace("snapshot", changed);
            if other != bytes.len() {
                let Err(DiskError::Damaged(damage)) = open(&left) else { panic!("{other} bytes") };
                assert_eq!(damage.offset, other.min(bytes.len()) as u64, "{other} of {length}");
            }
        }
    }
}
