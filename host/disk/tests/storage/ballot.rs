//! What a witness keeps, when the power goes at any step and when a block goes bad.

use coracle::{EntryId, Epoch, HardState, Incarnation, Index, MemberId, NodeId, Term, Write};
use coracle_disk::internal::{Ballot, Ballots, WitnessDisk};
use coracle_disk::{Batch, DiskError, Files, Medium, Recovered};
use rand_core::SeedableRng;

use crate::fake::Fake;
use crate::script::{Chance, IDENTITY, OPTIONS, open};
use crate::slow::{begin, is_soon};

type Kept = Option<(HardState, EntryId)>;

/// The two pairs, and their confirmations.
const PLACES: [usize; 6] = [0, 65_536, 4096, 69_632, 32_768, 36_864];

/// Changes of the vote, of the term, and of the entry alone.
fn changes() -> Vec<(Option<HardState>, EntryId)> {
    let hard = |term, voted: u32| HardState {
        incarnation: Incarnation(9),
        epoch: Epoch(4),
        term: Term(term),
        vote: (voted > 0).then_some(MemberId { id: NodeId(voted), incarnation: Incarnation(7) }),
        commit: Index::ZERO,
    };
    let seen = |term, index| EntryId { term: Term(term), index: Index(index) };
    vec![
        (Some(hard(1, 0)), EntryId::default()),
        (Some(hard(1, 1)), EntryId::default()),
        (None, seen(1, 70)),
        (None, seen(1, 71)),
        (Some(hard(2, 2)), seen(1, 71)),
        (Some(hard(3, 1)), seen(3, 20)),
    ]
}

fn reopen(files: &Fake) -> Result<(Ballots<Fake>, Kept), DiskError> {
    let (ballots, kept) = Ballots::open(files.clone(), IDENTITY)?;
    Ok((ballots, kept.map(|it| (it.hard, it.seen))))
}

/// Makes the changes until the power goes; what was acknowledged, and what may be there instead.
fn run(files: &Fake) -> (Kept, Kept) {
    let Ok((mut ballots, mut kept)) = reopen(files) else { return (None, None) };
    for (hard, seen) in changes() {
        let next = hard.or(kept.map(|(hard, _)| hard)).map(|hard| (hard, seen));
        if ballots.write(hard, seen).is_err() {
            return (kept, next);
        }
        kept = next;
    }
    (kept, kept)
}

#[test]
fn what_a_witness_has_acknowledged_is_there_whenever_the_power_goes() {
    let whole = Fake::default();
    let last = run(&whole).0;
    assert!(last.is_some() && whole.steps() > 20);
    for step in 1..=whole.steps() {
        for seed in 0..12 {
            let files = Fake::default();
            files.die_at(step);
            let (acknowledged, tried) = run(&files);
            let mut chance = Chance::seed_from_u64(seed);
            let left = files.after_crash(&mut chance);
            // It goes once more while the witness starts.
            let again = left.copy();
            again.die_at(1 + seed % 8);
            let _cut_off = reopen(&again);
            for left in [left, again.after_crash(&mut chance)] {
                let (mut ballots, kept) = reopen(&left).unwrap();
                assert!(
                    kept == acknowledged || kept == tried,
                    "step {step}, seed {seed}: {kept:?}"
                );
                let (hard, seen) = last.unwrap();
                ballots.write(Some(hard), seen).unwrap();
                assert_eq!(reopen(&left).unwrap().1, last);
            }
        }
    }
}

#[test]
fn what_a_witness_has_found_after_a_kill_outlives_a_loss_of_power() {
    let whole = Fake::default();
    run(&whole);
    for step in 1..=whole.steps() {
        let files = Fake::default();
        files.die_at(step);
        run(&files);
        let files = files.after_kill();
        let found = reopen(&files).unwrap().1;
        for seed in 0..8 {
            let left = files.after_unordered_crash(&mut Chance::seed_from_u64(seed));
            assert_eq!(reopen(&left).unwrap().1, found, "step {step}, seed {seed}");
        }
    }
}

/// The file after this many changes, and the last of them.
fn after(count: usize) -> (Fake, Kept) {
    let files = Fake::default();
    let (mut ballots, _) = reopen(&files).unwrap();
    changes().into_iter().take(count).for_each(|(hard, seen)| ballots.write(hard, seen).unwrap());
    let kept = reopen(&files.copy()).unwrap().1;
    (files, kept)
}

/// A copy of the directory in which these places are zeros.
fn without(files: &Fake, places: impl IntoIterator<Item = usize>) -> Fake {
    let (left, mut bytes) = (files.copy(), files.bytes("state").unwrap());
    places.into_iter().for_each(|at| bytes[at..at + 4096].fill(0));
    left.replace("state", bytes);
    left
}

/// Whether the witness starts. If it does it has its last change, and otherwise it has changed nothing.
#[track_caller]
fn starts(files: &Fake, last: Kept, place: &str) -> bool {
    let steps = files.steps();
    match reopen(files) {
        Ok((_, kept)) => assert_eq!(kept, last, "{place}"),
        Err(DiskError::Damaged(_)) => assert_eq!(files.steps(), steps, "{place}"),
        Err(error) => panic!("{place}: {error}"),
    }
    files.steps() > steps
}

#[test]
fn a_truncated_file_never_brings_back_an_earlier_change() {
    for count in 2..=changes().len() {
        let (files, last) = after(count);
        let bytes = files.bytes("state").unwrap();
        for length in [0, 111, 112, 4096, 4207, 4208, 8192, 36_864, 65_536, 69_632, 69_700] {
            let left = files.copy();
            left.replace("state", bytes[..length].to_vec());
            let place = format!("{count} changes, {length} bytes");
            assert_eq!(starts(&left, last, &place), length >= 4208, "{place}");
        }
    }
}

#[test]
fn no_set_of_lost_copies_brings_back_an_earlier_change() {
    for count in 2..=changes().len() {
        let (files, last) = after(count);
        for lost in 0..64_u32 {
            let is_lost = |number: &usize| lost >> number & 1 == 1;
            let left = without(&files, (0..6).filter(is_lost).map(|number| PLACES[number]));
            let has_started = starts(&left, last, &format!("{count} changes, {lost:06b}"));
            assert!(has_started || lost.count_ones() > 2, "{count} changes, {lost:06b}");
        }
    }
}

/// Earlier versions write no confirmations.
#[test]
fn a_start_does_not_overwrite_the_only_good_copy_first() {
    for count in 2..=3 {
        let (files, last) = after(count);
        for lost in [0, 65_536].map(|at| at + count % 2 * 4096) {
            let damaged = without(&files, [lost, PLACES[4], PLACES[5]]);
            let whole = damaged.copy();
            assert!(starts(&whole, last, "undisturbed"));
            for step in damaged.steps()..whole.steps() {
                let left = damaged.copy();
                left.die_at(step);
                assert!(reopen(&left).is_err());
                // The power has garbled whichever place was being written.
                let left = without(&left.after_kill(), left.unsynced_offsets("state"));
                assert!(starts(&left, last, &format!("{count} changes, {lost} lost, step {step}")));
            }
        }
    }
}

#[test]
fn an_idle_or_stopped_witness_makes_its_last_confirmation_durable() {
    let (_, _, receipt) = begin();
    for is_stopped in [false, true] {
        let (files, _) = after(1);
        let (disk, _) = WitnessDisk::open(files.clone(), IDENTITY, || ()).unwrap();
        let (hard, last) = changes()[1];
        disk.submit(&Write { hard, first: Index(1), runs: [&[], &[]], last }, receipt).unwrap();
        assert!(is_soon(|| disk.take_durable().unwrap().is_some()));
        let found = || reopen(&without(&files.cut_off_at(0), [0, 65_536])).unwrap().1;
        if is_stopped {
            drop(disk);
        } else {
            assert!(is_soon(|| files.unsynced_offsets("state").is_empty()));
        }
        assert_eq!(found(), after(2).1);
    }
}

#[test]
fn a_bad_block_takes_nothing_that_a_witness_has_acknowledged() {
    let files = Fake::default();
    let last = run(&files).0;
    let bytes = files.bytes("state").unwrap();
    for block in 0..bytes.len() / 4096 {
        let (spoilt, changed) = (files.copy(), files.copy());
        spoilt.spoil("state", block * 4096);
        let mut other = bytes.clone();
        other[block * 4096 + 40] ^= 1;
        changed.replace("state", other);
        for damaged in [spoilt, changed] {
            assert_eq!(reopen(&damaged).unwrap().1, last, "block {block}");
            let repaired = Ballot::read(&damaged).unwrap().unwrap();
            assert!(!repaired.is_repaired, "it is whole again");
        }
    }
    files.replace("state", vec![0; bytes.len()]);
    assert!(matches!(reopen(&files), Err(DiskError::Damaged(_))));
}

#[test]
fn a_witness_and_a_server_refuse_each_others_directories_and_change_nothing() {
    let (of_witness, of_server) = (Fake::default(), Fake::default());
    run(&of_witness);
    let (mut medium, _) = open(&of_server).unwrap();
    let hard = changes()[0].0;
    medium.write(&Batch { hard, runs: Vec::new() }).unwrap();
    drop(medium);

    let steps = (of_witness.steps(), of_server.steps());
    let refusal = |error: DiskError| error.to_string();
    let server = Medium::open(of_witness.clone(), IDENTITY, OPTIONS).map(|_| ()).map_err(refusal);
    assert!(server.unwrap_err().contains("belongs to a witness"));
    assert!(Recovered::read(&of_witness).is_err());
    let witness = reopen(&of_server).map(|_| ()).map_err(refusal);
    assert!(witness.unwrap_err().contains("belongs to a server"));
    assert_eq!(Ballot::read(&of_server).unwrap(), None);
    assert_eq!((of_witness.steps(), of_server.steps()), steps);
}

#[test]
fn a_witness_takes_a_directory_in_which_a_server_has_acknowledged_nothing() {
    let files = Fake::default();
    drop(open(&files).unwrap());
    assert!(files.list().unwrap().len() > 1, "it has made room for a log");
    assert!(run(&files).0.is_some());
    assert_eq!(files.list().unwrap(), ["state"], "the room for a log is free again");
}

#[test]
fn a_start_says_whether_a_copy_of_the_vote_was_damaged() {
    let is_repaired = |files: &Fake| {
        Ballots::open(files.clone(), IDENTITY).unwrap().1.expect("it has voted").is_repaired
    };
    for count in 1..=changes().len() {
        let files = Fake::default();
        let (mut ballots, _) = Ballots::open(files.clone(), IDENTITY).unwrap();
        for (hard, seen) in changes().into_iter().take(count) {
            ballots.write(hard, seen).unwrap();
        }
        drop(ballots);
        assert!(!is_repaired(&files), "after {count} changes");
        // The one that was written last is in the second place or in the first.
        let mut bytes = files.bytes("state").unwrap();
        bytes[count % 2 * 4096] ^= 1;
        files.replace("state", bytes);
        assert!(is_repaired(&files) && !is_repaired(&files), "after {count} changes");
    }
}
