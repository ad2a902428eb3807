//! What simulated nodes write, written here too: a start finds what the simulator's own disk has.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, thread};

use coracle::{HardState, Index, Members, Sink};
use coracle_disk::{Batch, DiskError, File, Files, Medium, Options, Recovered};
use coracle_sim::dimensions::{Choice, Dimension};
use coracle_sim::disk::{Durable, Snapshot, Witness};
use coracle_sim::plan::Plan;
use coracle_sim::run::run_witnessed;
use rand_core::SeedableRng;

use crate::fake::Fake;
use crate::script::{Chance, IDENTITY, summary};

/// Entries of the simulator are larger than those of the other tests.
const OPTIONS: Options = Options { segment_bytes: 8192, entry_bytes: 1500, salt: 77 };

/// A directory beside one simulated disk.
struct Beside {
    files: Fake,
    medium: Result<Medium<Fake>, DiskError>,
    found: Found,
}

/// How many starts found a hard state, entries and a snapshot.
#[derive(Clone, Default)]
struct Found(Arc<[AtomicU64; 3]>);

impl Beside {
    fn new(found: &Found) -> Self {
        let files = Fake::default();
        let medium = Medium::open(files.clone(), IDENTITY, OPTIONS).map(|(medium, _)| medium);
        Self { files, medium, found: found.clone() }
    }

    /// Does something with the medium, unless that has failed before.
    fn act(&mut self, act: impl FnOnce(&mut Medium<Fake>, &Fake) -> Result<(), DiskError>) {
        if let Ok(medium) = &mut self.medium
            && let Err(error) = act(medium, &self.files)
        {
            self.medium = Err(error);
        }
    }
}

impl fmt::Debug for Beside {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Beside").finish_non_exhaustive()
    }
}

fn described(snapshot: &Snapshot) -> coracle::Snapshot<'_> {
    let Snapshot { applied, base, configuration, ref members, .. } = *snapshot;
    coracle::Snapshot { applied, base, configuration, members: Members::parse(members).unwrap() }
}

impl Witness for Beside {
    fn write(&mut self, hard: Option<HardState>, first: Index, run: &[u8]) {
        self.act(|medium, _| {
            medium.write(&Batch { hard, runs: vec![(first, run.to_vec())] })?;
            medium.prepare()
        });
    }

    fn save(&mut self, snapshot: &Snapshot) {
        self.act(|medium, _| {
            let contents = |sink: &mut dyn Sink| sink.write(&snapshot.contents);
            let saved = medium.save(&described(snapshot), &contents)?;
            assert!(saved.is_some(), "there is room");
            Ok(())
        });
    }

    fn install(&mut self, snapshot: &Snapshot) {
        self.act(|medium, files| {
            let staged = files.create("staged").unwrap();
            staged.write_at(4096, &snapshot.contents).unwrap();
            let sum = summary(&snapshot.contents);
            medium.install(&staged, &described(snapshot), (sum.length, sum.checksum))
        });
    }

    fn wipe(&mut self) {
        *self = Self::new(&self.found);
    }

    fn start(&mut self, durable: &Durable) -> Result<(), String> {
        if let Err(error) = &self.medium {
            return Err(error.to_string());
        }
        self.files = self.files.after_crash(&mut Chance::seed_from_u64(self.files.steps()));
        let opened = Medium::open(self.files.clone(), IDENTITY, OPTIONS);
        let (medium, recovered) = opened.map_err(|error| error.to_string())?;
        self.medium = Ok(medium);
        let has =
            [recovered.hard.is_some(), !recovered.run.is_empty(), recovered.snapshot.is_some()];
        for (count, has) in self.found.0.iter().zip(has) {
            count.fetch_add(u64::from(has), Ordering::Relaxed);
        }
        let contents = self.files.bytes("snapshot").map(|mut bytes| bytes.split_off(4096));
        if is_same(&recovered, contents, durable) {
            Ok(())
        } else {
            Err(format!("there is {recovered:?}, and not {durable:?}"))
        }
    }
}

fn is_same(recovered: &Recovered, contents: Option<Vec<u8>>, durable: &Durable) -> bool {
    let kept = recovered.snapshot.as_ref().zip(contents);
    let kept = kept.map(|(kept, contents)| Snapshot {
        applied: kept.applied,
        base: recovered.base,
        configuration: kept.configuration,
        members: kept.members.clone(),
        contents,
    });
    recovered.hard == durable.hard
        && (recovered.base, recovered.last) == (durable.base(), durable.last())
        && recovered.run == durable.run()
        && kept == durable.snapshot
}

fn run(seed: u64, found: &Found) {
    // The medium beside a disk does not go with it when another one is put in its place.
    let mut choice = Choice::default();
    choice.remove(Dimension::Directories);
    choice.remove(Dimension::Rollbacks);
    // A witness stores a record, not a log.
    choice.remove(Dimension::Witnesses);
    let mut plan = Plan::of(seed, &choice);
    let habits = &mut plan.disk.habits;
    if habits.is_memory {
        return;
    }
    // Here a hard state is never behind its entries, nor a snapshot before earlier writes.
    (habits.hard_first, habits.snapshot_is_barrier) = (true, true);
    let outcome = run_witnessed(plan, || Beside::new(found));
    if let Err(violation) = outcome.verdict {
        let again = format!(
            "{SEEDS}={seed}..{} cargo test -p coracle-disk --test storage simulated",
            seed + 1
        );
        panic!("seed {seed}: {violation}\nagain: {again}");
    }
}

#[test]
fn a_simulated_node_finds_here_what_its_own_disk_has() {
    let seeds = std::env::var(SEEDS).unwrap_or_else(|_| ENOUGH.to_owned());
    let (first, end) = seeds.split_once("..").expect("two numbers, with .. between them");
    let (first, end): (u64, u64) = (first.parse().unwrap(), end.parse().unwrap());
    let found = Found::default();
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        for place in 0..threads {
            let mine = (first..end).skip(place).step_by(threads);
            scope.spawn(|| mine.for_each(|seed| run(seed, &found)));
        }
    });
    let found = found.0.each_ref().map(|count| count.load(Ordering::Relaxed));
    println!("starts with a hard state, entries and a snapshot: {found:?}");
    assert!(seeds != ENOUGH || found.iter().all(|count| *count > 500), "{found:?}");
}

/// Other seeds than these are run if this variable names them.
const SEEDS: &str = "DISK_SEEDS";
const ENOUGH: &str = "0..300";
