//! Entries that are read back for a follower, compared with a model, and how long their segments stay.

use coracle::{EntryId, Index, Sink, Storage, StoredEntries, Term, Write};
use coracle_devices::files::below;
use coracle_disk::internal::{DiskInternals, Stepper};
use coracle_disk::{Disk, Files, Options, Recovered};
use rand_core::SeedableRng;

use crate::rig::{Rig, contents, hard, receipt};
use crate::script::{Chance, IDENTITY, OPTIONS, SnapshotState, with_snapshot};
use crate::slow::{is_soon, name_of};

const ANY_TERM: Term = Term(u64::MAX);

/// Every entry that the log has or had, and how far it is committed.
#[derive(Default)]
struct Model {
    entries: Vec<(EntryId, Vec<u8>)>,
    committed: usize,
    term: u8,
    /// Makes each version of an entry different.
    written: u32,
}

impl Model {
    fn id(&self, index: usize) -> EntryId {
        index.checked_sub(1).map_or_else(EntryId::default, |place| self.entries[place].0)
    }

    fn push(&mut self, bytes: usize) {
        self.written += 1;
        let index = Index(self.entries.len() as u64 + 1);
        let body = [&[self.term, 2][..], &self.written.to_le_bytes(), &vec![7; bytes]].concat();
        let length = u16::try_from(body.len()).unwrap().to_le_bytes();
        self.entries
            .push((EntryId { term: Term(self.term.into()), index }, [&length[..], &body].concat()));
    }

    /// Writes entries, sometimes of a new term and in the place of uncommitted ones.
    fn write(&mut self, disk: &mut Disk<impl Files>, chance: &mut Chance, most_bytes: usize) {
        if self.term == 0 || self.term < 127 && below(chance, 4) == 0 {
            self.term += 1;
            let kept = self.committed + below(chance, self.entries.len() - self.committed + 1);
            self.entries.truncate(kept);
        }
        let from = self.entries.len();
        (0..=below(chance, 12)).for_each(|_| self.push(below(chance, most_bytes)));
        let run: Vec<u8> = self.entries[from..].iter().flat_map(|it| it.1.clone()).collect();
        let (first, last) = (self.id(from + 1).index, self.id(self.entries.len()));
        let write = Write { hard: Some(hard(self.term.into())), first, runs: [&run, &[]], last };
        disk.persist(&write, receipt()).unwrap();
    }

    fn snapshot_state(&self) -> SnapshotState {
        let last = self.id(self.committed);
        SnapshotState { applied: last, base: last, contents: contents(30_000) }
    }

    /// Returns how many reads found entries.
    fn check(&self, disk: &mut Disk<impl Files>, chance: &mut Chance) -> usize {
        let (floor, upto) = (disk.floor().unwrap(), Index(self.committed as u64));
        assert_eq!(floor, self.id(usize::try_from(floor.index.0).unwrap()));
        let mut found = 0;
        for back in [1, 3, 10, 30, 100, self.committed].map(|most| below(chance, most.max(1)) + 1) {
            let Some(index) = self.committed.checked_sub(back) else { continue };
            let term = Term(self.id(index).term.0.saturating_sub(below(chance, 3) as u64 / 2));
            let place = (0..=index).rfind(|it| self.id(*it).term <= term).unwrap();
            let limit = below(chance, 2000);
            match disk.read_entries(EntryId { term, index: Index(index as u64) }, upto, limit) {
                StoredEntries::Found { prev, run, last } => {
                    let end = usize::try_from(last.index.0).unwrap();
                    let expected = self.entries[place..end].iter().flat_map(|it| it.1.clone());
                    assert_eq!((prev, last), (self.id(place), self.id(end)));
                    assert!(run.iter().copied().eq(expected), "other entries after {prev:?}");
                    assert!(last.index <= upto && (end == place + 1 || run.len() <= limit));
                    assert!(end > place);
                    found += 1;
                }
                StoredEntries::Gone => assert!(self.id(place) < floor),
                StoredEntries::NotYet => panic!("without a thread, every read is synchronous"),
            }
        }
        found
    }
}

fn settle(disk: &mut Disk<impl Files>, stepper: &Stepper) {
    stepper.flush();
    disk.take_news().unwrap();
}

#[test]
fn a_read_returns_the_last_version_of_each_entry_through_overwrites_snapshots_and_power_cuts() {
    let mut found = 0;
    for seed in 0..60 {
        let chance = &mut Chance::seed_from_u64(seed);
        // Large segments have several spans.
        let (segment_bytes, most_bytes) = if seed % 6 == 0 { (1 << 20, 1400) } else { (8192, 200) };
        let options = Options { segment_bytes, entry_bytes: 1500, salt: seed };
        let mut files = coracle_devices::files::Fake::default();
        let mut model = Model::default();
        for _life in 0..4 {
            let (mut disk, stepper, _) =
                Disk::open_stepped(files.clone(), IDENTITY, options).unwrap();
            disk.allow_long_log(1000);
            for _ in 0..40 {
                // These are merged, so one record may overwrite its own entries.
                (0..=below(chance, 3)).for_each(|_| model.write(&mut disk, chance, most_bytes));
                settle(&mut disk, &stepper);
                model.committed += below(chance, model.entries.len() - model.committed + 1);
                match below(chance, 40) {
                    0..3 if model.committed > 0 => {
                        let snapshot_state = model.snapshot_state();
                        with_snapshot(&snapshot_state, |it| {
                            disk.save_snapshot(it, &|to| to.write(&snapshot_state.contents))
                        })
                        .unwrap();
                    }
                    3 => {
                        model.entries.truncate(model.committed);
                        (0..20).for_each(|_| model.push(0));
                        model.committed = model.entries.len();
                        let snapshot_state = model.snapshot_state();
                        disk.stage(name_of(&snapshot_state), 0, &snapshot_state.contents).unwrap();
                        with_snapshot(&snapshot_state, |it| disk.install(it, receipt())).unwrap();
                        assert_eq!(disk.floor(), None, "the segments hold another log");
                    }
                    4..8 => disk
                        .report_followers(Index(below(chance, model.committed + 1) as u64), false),
                    _ => {}
                }
                settle(&mut disk, &stepper);
                found += model.check(&mut disk, chance);
            }
            files = files.after_crash(chance);
        }
    }
    assert!(found > 20_000, "{found}");
}

/// A disk with a snapshot of 20,000 bytes that covers entry 1, and 10,000 bytes of entries after it.
fn long(mut rig: Rig) -> Rig {
    rig.disk.allow_long_log(1000);
    rig.save(20_000);
    (0..10).for_each(|_| rig.append(10, 100));
    rig
}

fn floor(rig: &Rig) -> u64 {
    rig.disk.floor().unwrap().index.0
}

fn segments(rig: &Rig) -> u64 {
    rig.files.list().unwrap().iter().filter(|name| name.starts_with("log-")).count() as u64
}

fn read(rig: &mut Rig, after: u64) -> StoredEntries<'_> {
    rig.disk.read_entries(EntryId { term: ANY_TERM, index: Index(after) }, Index(100), 250)
}

#[test]
fn covered_segments_stay_until_every_member_holds_them() {
    let (rig, stepper) = Rig::stepped(OPTIONS);
    let mut rig = long(rig);
    rig.save(20_000);
    assert_eq!(floor(&rig), 0);
    for (held, is_kept) in [(60, true), (101, false)] {
        rig.disk.report_followers(Index(held), false);
        stepper.flush();
        assert!((1..=held).contains(&floor(&rig)));
        assert_eq!(segments(&rig) > 1, is_kept);
    }
}

#[test]
fn covered_segments_keep_to_the_budget_and_leave_space() {
    let mut rig = long(Rig::stepped(OPTIONS).0);
    for _ in 0..8 {
        rig.save(20_000);
        (0..10).for_each(|_| rig.append(10, 100));
        // One more may have begun since the last look.
        assert!((segments(&rig) - 1) * OPTIONS.segment_bytes <= 2 * 21_000);
    }
    assert!(segments(&rig) * OPTIONS.segment_bytes > 30_000, "it uses the budget");
    rig.save(20_000);
    rig.files.report_free(Some(1000));
    rig.append(1, 100);
    rig.append(1, 100);
    assert!(segments(&rig) <= 2);
}

#[test]
fn a_damaged_record_raises_the_floor_and_causes_a_snapshot() {
    let mut rig = long(Rig::stepped(OPTIONS).0);
    let first = rig.files.list().unwrap().into_iter().filter(|it| it.starts_with("log-")).min();
    let first = first.unwrap();
    let mut bytes = rig.files.files.bytes(&first).unwrap();
    bytes[500] ^= 1;
    rig.files.files.replace(&first, bytes);
    assert!(!rig.disk.wants_snapshot());
    assert_eq!(read(&mut rig, 1), StoredEntries::Gone);
    rig.disk.report_followers(Index::ZERO, false);
    let after = floor(&rig);
    assert!(after > 1 && matches!(read(&mut rig, after), StoredEntries::Found { .. }));
    assert!(rig.disk.wants_snapshot());
    rig.save(20_000);
    rig.disk.report_followers(Index::ZERO, false);
    assert!(!rig.disk.wants_snapshot());
    assert!(rig.disk.take_damage().unwrap().to_string().contains("corrupt"));
}

#[test]
fn the_snapshot_after_damage_keeps_no_tail_and_the_directory_opens_again() {
    let mut rig = long(Rig::stepped(OPTIONS).0);
    let first = rig.files.list().unwrap().into_iter().filter(|it| it.starts_with("log-")).min();
    rig.files.files.spoil(&first.unwrap(), 500);
    assert_eq!(read(&mut rig, 1), StoredEntries::Gone);
    rig.disk.report_followers(Index::ZERO, false);

    // The node wants to keep a tail that begins in the damaged segment.
    let base = EntryId { term: Term(1), index: Index(1) };
    let state = SnapshotState { base, ..rig.snapshot_state(20_000) };
    let contents = |sink: &mut dyn Sink| sink.write(&state.contents);
    with_snapshot(&state, |snapshot| rig.disk.save_snapshot(snapshot, &contents)).unwrap();
    rig.finish(|news| news.saved.is_some()).unwrap();
    assert_eq!(Recovered::read(&rig.files).unwrap().base, state.applied);
}

#[test]
fn a_floor_that_damage_has_raised_follows_an_overwrite() {
    let mut rig = long(Rig::stepped(OPTIONS).0);
    let first = rig.files.list().unwrap().into_iter().filter(|it| it.starts_with("log-")).min();
    rig.files.files.spoil(&first.unwrap(), 500);
    assert_eq!(read(&mut rig, 1), StoredEntries::Gone);
    let index = rig.disk.floor().unwrap().index;
    let last = EntryId { term: Term(2), index: index.next() };
    let write = Write { hard: Some(hard(2)), first: index, runs: [&[2, 0, 2, 0]; 2], last };
    rig.disk.persist(&write, receipt()).unwrap();
    rig.finish(|news| news.durable.is_some()).unwrap();
    let old = EntryId { term: Term(1), index };
    assert_eq!(rig.disk.read_entries(old, last.index, 100), StoredEntries::Gone);
    assert_eq!(rig.disk.floor(), Some(EntryId { term: Term(2), index }));
}

#[test]
fn a_large_record_of_many_writes_is_read_once() {
    let mut rig = Rig::stepped(Options { segment_bytes: 2 << 20, ..OPTIONS }).0;
    (0..200).for_each(|_| rig.submit(20, 100));
    rig.finish(|news| news.durable.is_some()).unwrap();
    let at = EntryId { term: ANY_TERM, index: Index(1) };
    let found = rig.disk.read_entries(at, Index(4001), usize::MAX);
    assert!(matches!(found, StoredEntries::Found { last, .. } if last.index == Index(4001)));
}

#[test]
fn a_thread_reads_the_entries() {
    let mut rig = long(Rig::threaded(OPTIONS));
    let mut held = 1;
    assert!(is_soon(|| {
        while held < 100
            && let StoredEntries::Found { run, last, .. } = read(&mut rig, held)
        {
            assert_eq!(run.len() as u64, 100 * (last.index.0 - held));
            held = last.index.0;
        }
        held == 100
    }));
}
