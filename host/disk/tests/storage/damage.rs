//! Bits that flip, files that get shorter or go away: never a silent loss, never a panic.

use coracle::{Epoch, HardState, Incarnation, Index, Sink, Term};
use coracle_disk::{Batch, DiskError, Files, Identity, Medium};
use rand_core::SeedableRng;

use crate::fake::Fake;
use crate::script::{
    Chance, IDENTITY, OPTIONS, Player, SnapshotState, State, entry, open, script, with_snapshot,
};

/// A log of this many records, each with an entry; the last one is confirmed as all others are.
fn log_of(records: u64) -> (Fake, State) {
    let files = Fake::default();
    let (mut medium, _) = open(&files).unwrap();
    let mut chance = Chance::seed_from_u64(3);
    let hard = HardState {
        incarnation: Incarnation(9),
        epoch: Epoch(4),
        term: Term(1),
        ..HardState::default()
    };
    medium.write(&Batch { hard: Some(hard), runs: Vec::new() }).unwrap();
    for index in 1..=records {
        let run = entry(Term(1), &mut chance);
        medium.write(&Batch { hard: None, runs: vec![(Index(index), run)] }).unwrap();
    }
    medium.settle().unwrap();
    medium.prepare().unwrap();
    let state = State::of(&files, &open(&files.copy()).unwrap().1);
    assert_eq!(state.entries.len() as u64, records);
    (files, state)
}

/// Opens a directory after damage to a file: all is there, or an error names the file.
fn all_or_error(files: &Fake, damaged: &str, state: &State, place: &str) -> bool {
    match open(files) {
        Ok((_, recovered)) => {
            assert_eq!(State::of(files, &recovered), *state, "{place}");
            true
        }
        Err(DiskError::Damaged(damage)) => {
            assert_eq!(damage.file, damaged, "{place}: {}", damage.what);
            false
        }
        Err(error) => panic!("{place}: {error}"),
    }
}

#[test]
fn no_bit_of_a_log_flips_unnoticed() {
    flip_bits_of_a_log(1);
}

/// In a moment.
#[test]
fn one_bit_in_61_of_a_log_does_not_flip_unnoticed_either() {
    flip_bits_of_a_log(61);
}

fn flip_bits_of_a_log(every: usize) {
    let (files, state) = log_of(64);
    let names = files.list().unwrap();
    let segments: Vec<&String> = names.iter().filter(|name| name.starts_with("log-")).collect();
    assert!(segments.len() > 1, "{names:?}");
    let (mut flips, mut refused) = (0, 0);
    for name in segments {
        let bytes = files.bytes(name).unwrap();
        for bit in (0..bytes.len() * 8).step_by(every) {
            let left = files.copy();
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            left.replace(name, flipped);
            let is_open = all_or_error(&left, name, &state, &format!("{name}, bit {bit}"));
            flips += 1;
            refused += u32::from(!is_open);
        }
    }
    println!("{flips} bits flipped, {refused} times refused");
}

#[test]
fn no_log_is_cut_short_unnoticed() {
    let (files, state) = log_of(64);
    for name in files.list().unwrap().iter().filter(|name| name.starts_with("log-")) {
        let bytes = files.bytes(name).unwrap();
        for length in 0..bytes.len() {
            let left = files.copy();
            left.replace(name, bytes[..length].to_vec());
            assert!(!all_or_error(&left, name, &state, &format!("{name} of {length} bytes")));
        }
    }
}

#[test]
fn one_copy_of_the_hard_state_is_enough_and_none_is_too_few() {
    flip_bits_of_the_hard_state(1);
}

/// In a moment.
#[test]
fn one_bit_in_61_of_the_hard_state_is_repaired_too() {
    flip_bits_of_the_hard_state(61);
}

fn flip_bits_of_the_hard_state(every: usize) {
    let (files, state) = log_of(3);
    let bytes = files.bytes("state").unwrap();
    for bit in PLACES.into_iter().flat_map(|at| (at * 8..(at + 4096) * 8).step_by(every)) {
        let left = files.copy();
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        left.replace("state", flipped);
        assert!(all_or_error(&left, "state", &state, &format!("bit {bit}")));
        // It is whole again.
        let bytes = left.bytes("state").unwrap();
        let [first, second, third] = PLACES.map(|place| &bytes[place..place + 4096]);
        assert!(first == second && first == third);
    }
    let left = files.copy();
    left.replace("state", vec![0; bytes.len()]);
    assert!(!all_or_error(&left, "state", &state, "zeros"));
}

#[test]
fn a_bad_block_of_64_kib_does_not_take_all_copies_of_the_hard_state() {
    let (files, state) = log_of(3);
    let mut bytes = files.bytes("state").unwrap();
    bytes[..65_536].fill(0);
    files.replace("state", bytes);
    assert!(all_or_error(&files, "state", &state, "the first 64 KiB"));
}

/// 0c29d7f writes the first two copies, and removes `state.new` before.
#[test]
fn a_copy_of_the_hard_state_that_an_earlier_version_has_not_written_counts_no_more() {
    let (files, state) = log_of(3);
    let old = files.bytes("state").unwrap();
    drop(open(&files).unwrap());
    let new = files.bytes("state").unwrap();
    files.remove("state.new").unwrap();
    files.replace("state", [&new[..8192], &old[8192..]].concat());
    let lost = files.copy();
    lost.replace("state", [&[0; 8192], &old[8192..]].concat());
    assert!(!all_or_error(&lost, "state", &state, "both copies"));
    // From the next start on it counts again.
    assert!(all_or_error(&files, "state", &state, "none"));
    let mut bytes = files.bytes("state").unwrap();
    bytes[..8192].fill(0);
    files.replace("state", bytes);
    assert!(all_or_error(&files, "state", &state, "the first two copies"));
}

/// One copy is torn, or a failed sync has left it in the system's memory alone; then the power goes
/// in the middle of the start.
#[test]
fn no_copy_of_the_hard_state_is_written_before_the_other_one_is_on_the_disk() {
    let (files, state) = log_of(3);
    let old = files.bytes("state").unwrap();
    drop(open(&files).unwrap());
    let new = files.bytes("state").unwrap();
    assert_ne!(old, new);
    let torn = |bytes: &[u8], place: usize| {
        let mut bytes = bytes.to_vec();
        bytes[place + 60..place + 4096].fill(0);
        bytes
    };
    let half = [&new[..4096], &old[4096..]].concat();
    // What is read, and what the disk has.
    let cases = [
        (torn(&new, 0), torn(&new, 0)),
        (torn(&new, 4096), torn(&new, 4096)),
        (torn(&new, 65_536), torn(&new, 65_536)),
        (half.clone(), torn(&half, 0)),
        (new.clone(), torn(&torn(&new, 4096), 65_536)),
    ];
    for (case, (read, durable)) in cases.into_iter().enumerate() {
        files.replace("state", read);
        files.lose("state", durable);
        let whole = files.copy();
        assert!(all_or_error(&whole, "state", &state, &format!("case {case}")));
        for step in files.steps()..whole.steps() {
            let left = files.copy();
            left.die_at(step);
            assert!(open(&left).is_err());
            let place = format!("case {case}, step {step}");
            // The checksum is new, and what it is of is not.
            assert!(all_or_error(&left.cut_off_at(20), "state", &state, &place), "{place}");
        }
    }
}

#[test]
fn a_copy_of_the_hard_state_that_cannot_be_read_is_missed_only_without_the_other() {
    let (files, state) = log_of(3);
    for place in PLACES {
        let left = files.copy();
        left.spoil("state", place);
        assert!(all_or_error(&left, "state", &state, &format!("the copy at {place}")));
        assert!(!open(&left).unwrap().1.summary.is_state_repaired, "it is whole again");
        let mut bytes = files.bytes("state").unwrap();
        PLACES.into_iter().for_each(|other| bytes[other] ^= 1);
        left.replace("state", bytes);
        left.spoil("state", place);
        let Err(error) = open(&left) else { panic!("opened") };
        let error = error.to_string();
        assert!(error.contains("state cannot be read (the medium is bad here)"), "{error}");
    }
}

#[test]
fn no_bit_of_a_snapshot_flips_unnoticed() {
    let files = Fake::default();
    let mut player = Player::new(files.clone(), open(&files).unwrap().0);
    let mut state = State::default();
    for (step, after) in script(1, 60) {
        player.act(&step).unwrap();
        state = after;
    }
    let bytes = files.bytes("snapshot").unwrap();
    for bit in 0..bytes.len() * 8 {
        let left = files.copy();
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        left.replace("snapshot", flipped);
        assert!(!all_or_error(&left, "snapshot", &state, &format!("bit {bit}")));
    }
    for length in 0..bytes.len() {
        let left = files.copy();
        left.replace("snapshot", bytes[..length].to_vec());
        assert!(!all_or_error(&left, "snapshot", &state, &format!("{length} bytes")));
    }
}

#[test]
fn a_file_that_is_missing_is_missed() {
    let (files, state) = log_of(64);
    let dispensable = ["end", "spare", "state.new"];
    for name in files.list().unwrap().iter().filter(|name| !dispensable.contains(&name.as_str())) {
        let left = files.copy();
        left.remove(name).unwrap();
        assert!(!all_or_error(&left, name, &state, name));
    }
    for name in dispensable {
        let left = files.copy();
        left.remove(name).unwrap();
        assert!(all_or_error(&left, name, &state, name));
    }
}

#[test]
fn a_directory_of_another_node_or_cluster_is_refused() {
    let (files, _) = log_of(3);
    let before = files.steps();
    let (id, cluster) = (coracle::NodeId(4), coracle::ClusterId(6));
    for (identity, difference) in [
        (Identity { id, ..IDENTITY }, "node 3, not node 4;".to_owned()),
        (
            Identity { cluster, ..IDENTITY },
            format!("the cluster {}, not the cluster {cluster};", IDENTITY.cluster),
        ),
        (
            Identity { id, cluster },
            format!("node 3 of the cluster {}, not node 4", IDENTITY.cluster),
        ),
    ] {
        let Err(error) = Medium::open(files.clone(), identity, OPTIONS) else { panic!("opened") };
        let error = error.to_string();
        assert!(error.contains(&format!("belongs to {difference}")), "{error}");
        assert!(error.ends_with("nothing was changed"), "{error}");
    }
    assert_eq!(files.steps(), before);
}

#[test]
fn a_snapshot_of_another_node_or_another_life_is_refused() {
    let saved = |identity, incarnation| {
        let files = Fake::default();
        let (mut medium, _) = Medium::open(files.clone(), identity, OPTIONS).unwrap();
        let incarnation = Incarnation(incarnation);
        let hard = HardState { incarnation, term: Term(1), ..HardState::default() };
        let runs = vec![(Index(1), vec![2, 0, 1, 0])];
        medium.write(&Batch { hard: Some(hard), runs }).unwrap();
        let id = medium.last();
        let snapshot_state = SnapshotState { applied: id, base: id, contents: vec![7; 9] };
        let contents = |sink: &mut dyn Sink| sink.write(&snapshot_state.contents);
        with_snapshot(&snapshot_state, |snapshot| medium.save(snapshot, &contents))
            .unwrap()
            .unwrap();
        files
    };
    let other = Identity { id: coracle::NodeId(4), ..IDENTITY };
    for (of, refusal) in [
        (saved(IDENTITY, 9), None),
        (saved(IDENTITY, 8), Some("snapshot: this snapshot belongs to incarnation ")),
        (saved(other, 9), Some("snapshot: this snapshot belongs to node 4, not node 3;")),
    ] {
        let files = saved(IDENTITY, 9);
        files.replace("snapshot", of.bytes("snapshot").unwrap());
        let error = open(&files).err().map(|error| error.to_string());
        assert_eq!(error.is_some(), refusal.is_some(), "{error:?}");
        assert!(error.unwrap_or_default().starts_with(refusal.unwrap_or_default()), "{refusal:?}");
    }
}

#[test]
fn damage_to_what_was_settled_is_never_taken_for_an_interrupted_write() {
    let (files, state) = log_of(3);
    let name = "log-00000001";
    for left in [files.copy(), files.cut_off_at(0)] {
        let mut bytes = left.bytes(name).unwrap();
        let at = place_of(&bytes, &state.entries.last().unwrap().1);
        bytes[at] ^= 1;
        left.replace(name, bytes);
        assert!(!all_or_error(&left, name, &state, "the last entry"));
    }
}

#[test]
fn what_cannot_stand_in_a_log_is_found_with_its_place() {
    let (gap, nothing) = (vec![3, 0, 1, 0, 77], vec![3, 0, 0, 0, 77]);
    for (first, run, what) in
        [(6, gap, "entry 6 follows entry 4"), (5, nothing, "the entries are malformed")]
    {
        let (files, _) = log_of(3);
        let (mut medium, _) = open(&files).unwrap();
        let runs = vec![(Index(4), vec![2, 0, 1, 0]), (Index(first), run.clone())];
        medium.write(&Batch { hard: None, runs }).unwrap();
        drop(medium);
        let Err(DiskError::Damaged(damage)) = open(&files) else { panic!("{what}") };
        let place = place_of(&files.bytes(&damage.file).unwrap(), &run);
        assert_eq!((damage.what.as_str(), damage.offset), (what, place as u64));
    }
}

#[test]
fn a_hard_state_that_is_older_than_the_entries_is_damaged() {
    let (files, _) = log_of(3);
    let (mut medium, _) = open(&files).unwrap();
    medium.write(&Batch { hard: None, runs: vec![(Index(4), vec![2, 0, 2, 0])] }).unwrap();
    drop(medium);
    let Err(DiskError::Damaged(damage)) = open(&files) else { panic!("a vote may be lost") };
    assert_eq!(damage.file, "state");
    assert_eq!(damage.what, "its term is 1, but there are entries of term 2");
}

/// Where these bytes stand.
fn place_of(bytes: &[u8], part: &[u8]) -> usize {
    bytes.windows(part.len()).position(|window| window == part).unwrap()
}

#[test]
fn a_start_says_how_the_log_lies_and_whether_the_hard_state_was_damaged() {
    let (files, _) = log_of(64);
    let names = files.list().unwrap();
    let last = names.iter().filter(|name| name.starts_with("log-")).count() as u64;
    let summary = open(&files.copy()).unwrap().1.summary;
    assert_eq!((summary.segments, summary.records, summary.torn), ((1, last), 64, 0));
    assert!(!summary.is_state_repaired);
    let mut bytes = files.bytes("state").unwrap();
    bytes[PLACES[1]] ^= 1;
    files.replace("state", bytes);
    assert!(open(&files).unwrap().1.summary.is_state_repaired);
}

#[test]
fn an_error_says_where_and_what_to_do() {
    let (files, _) = log_of(64);
    let mut bytes = files.bytes("log-00000001").unwrap();
    bytes[100] ^= 1;
    files.replace("log-00000001", bytes);
    let before = files.steps();
    let Err(error) = open(&files) else { panic!("opened") };
    let error = error.to_string();
    assert!(error.starts_with("log-00000001 is damaged at byte 80: "), "{error}");
    assert!(error.contains("move the whole directory away"), "{error}");
    assert_eq!(files.steps(), before, "something was changed");
}

/// Where the copies of the hard state are.
const PLACES: [usize; 3] = [0, 4096, 65_536];
