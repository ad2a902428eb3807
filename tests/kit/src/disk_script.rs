//! A run of storage: what is done one after the other, and what must be there after each.

use std::cell::RefCell;

use coracle::{
    ClusterId, EntryId, Epoch, Full, HardState, Incarnation, Index, LogSize, Member, MemberId,
    Members, NodeId, Sink, Sizes, Snapshot, Summary, Term, encode_members,
};
use coracle_disk::internal::walk;
use coracle_disk::{Batch, DiskError, File, Files, Identity, Medium, Options, Plan, Recovered};
use rand_core::{Rng, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use coracle_devices::files::{Fake, below};

pub type Chance = Xoshiro256PlusPlus;

pub const IDENTITY: Identity = Identity { cluster: ClusterId(5), id: NodeId(3) };
pub const OPTIONS: Options = Options { segment_bytes: 4096, entry_bytes: 256, salt: 77 };

/// One thing that is done.
#[derive(Clone, Debug)]
pub enum Step {
    Write(Batch),
    Save(SnapshotState),
    /// The first of three parts of a save, between which anything but another snapshot may come.
    Begin(SnapshotState),
    /// The second one, and what is written when its file has been made and is not synced.
    Draft(SnapshotState, Batch),
    /// The last one.
    Finish(SnapshotState),
    Install(SnapshotState),
    Found(HardState, SnapshotState),
    Settle,
    Prepare,
}

/// A snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotState {
    pub applied: EntryId,
    pub base: EntryId,
    pub contents: Vec<u8>,
}

/// The expected state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub hard: Option<HardState>,
    pub snapshot_state: Option<SnapshotState>,
    pub base: EntryId,
    pub entries: Vec<(EntryId, Vec<u8>)>,
}

impl SnapshotState {
    fn write(&self, sink: &mut dyn Sink) -> Result<(), Full> {
        self.contents.chunks(7).try_for_each(|piece| sink.write(piece))
    }
}

impl State {
    pub fn last(&self) -> EntryId {
        self.entries.last().map_or(self.base, |(id, _)| *id)
    }

    fn put(&mut self, id: EntryId, bytes: &[u8]) {
        self.entries.retain(|(other, _)| other.index < id.index);
        self.entries.push((id, bytes.to_vec()));
    }

    fn rebase(&mut self, base: EntryId) {
        self.entries.retain(|(id, _)| id.index > base.index);
        self.base = base;
    }

    /// Everything that there may be if the power goes while a step is done; the last is what there
    /// must be afterwards.
    pub fn on_the_way(&self, step: &Step) -> Vec<Self> {
        let mut states = vec![self.clone()];
        let mut state = self.clone();
        match step {
            Step::Write(batch) | Step::Draft(_, batch) => {
                state.hard = batch.hard.or(state.hard);
                states.push(state.clone());
                for (first, run) in &batch.runs {
                    for entry in walk(run, *first).flatten() {
                        state.put(entry.id, entry.bytes);
                        states.push(state.clone());
                    }
                }
            }
            Step::Save(snapshot_state) | Step::Finish(snapshot_state) => {
                state.rebase(snapshot_state.base);
                state.snapshot_state = Some(snapshot_state.clone());
                states.push(state);
            }
            Step::Install(snapshot_state) => {
                state.entries.clear();
                state.rebase(snapshot_state.base);
                state.snapshot_state = Some(snapshot_state.clone());
                states.push(state);
            }
            // All of it or nothing.
            Step::Found(hard, snapshot_state) => {
                state.hard = Some(*hard);
                state.entries.clear();
                state.rebase(snapshot_state.base);
                state.snapshot_state = Some(snapshot_state.clone());
                states.push(state);
            }
            Step::Begin(_) | Step::Settle | Step::Prepare => {}
        }
        states
    }

    /// The actual state.
    pub fn of(files: &Fake, recovered: &Recovered) -> Self {
        let entries = walk(&recovered.run, recovered.base.index.next());
        let entries = entries.map(|entry| entry.unwrap()).map(|it| (it.id, it.bytes.to_vec()));
        let snapshot_state = recovered.snapshot.as_ref().map(|kept| SnapshotState {
            applied: kept.applied,
            base: recovered.base,
            contents: files.bytes("snapshot").unwrap().split_off(4096),
        });
        let entries = entries.collect();
        Self { hard: recovered.hard, snapshot_state, base: recovered.base, entries }
    }
}

/// Steps of every kind, with the expected state after each.
pub fn script(seed: u64, count: usize) -> Vec<(Step, State)> {
    from(&State::default(), seed, count)
}

/// Like [`script`], starting from a given state.
pub fn from(state: &State, seed: u64, count: usize) -> Vec<(Step, State)> {
    let mut chance = Chance::seed_from_u64(seed);
    let mut state = state.clone();
    let mut aside = None;
    let mut steps = Vec::with_capacity(count);
    while steps.len() < count {
        let step = next(&state, aside.as_ref(), &mut chance);
        aside = Aside::after(aside, &step);
        state = state.on_the_way(&step).pop().unwrap();
        steps.push((step, state.clone()));
    }
    steps
}

/// A save of which one part is done, or two.
enum Aside {
    Begun(SnapshotState),
    Drafted(SnapshotState),
}

impl Aside {
    fn after(before: Option<Self>, step: &Step) -> Option<Self> {
        match step {
            Step::Begin(snapshot_state) => Some(Self::Begun(snapshot_state.clone())),
            Step::Draft(snapshot_state, _) => Some(Self::Drafted(snapshot_state.clone())),
            Step::Finish(_) => None,
            _ => before,
        }
    }

    const fn snapshot_state(&self) -> &SnapshotState {
        match self {
            Self::Begun(snapshot_state) | Self::Drafted(snapshot_state) => snapshot_state,
        }
    }

    fn next(&self, state: &State, hard: HardState, chance: &mut Chance) -> Step {
        match self {
            Self::Begun(snapshot_state) => {
                let hard =
                    if chance.next_u64().is_multiple_of(2) { hard } else { later(hard, chance) };
                let runs = runs(state, Some(self), hard.term, 20, chance);
                Step::Draft(snapshot_state.clone(), Batch { hard: Some(hard), runs })
            }
            Self::Drafted(snapshot_state) => Step::Finish(snapshot_state.clone()),
        }
    }
}

fn next(state: &State, aside: Option<&Aside>, chance: &mut Chance) -> Step {
    let Some(hard) = state.hard else {
        let hard = HardState { incarnation: Incarnation(9), ..HardState::default() };
        return Step::Write(Batch { hard: Some(hard), runs: Vec::new() });
    };
    let kind = chance.next_u64() % 16;
    let last = state.last();
    if let (Some(aside), 3 | 4 | 8 | 9 | 10) = (aside, kind) {
        return aside.next(state, hard, chance);
    }
    match kind {
        0 | 1 => Step::Write(Batch { hard: Some(later(hard, chance)), runs: Vec::new() }),
        2 => {
            let hard = later(hard, chance);
            Step::Write(Batch { hard: Some(hard), runs: runs(state, aside, hard.term, 2, chance) })
        }
        3 if state.entries.len() > 6 => Step::Save(snapshot_state(state, chance)),
        9 | 10 if state.entries.len() > 6 => Step::Begin(snapshot_state(state, chance)),
        4 if hard.term > Term(2) && chance.next_u64().is_multiple_of(3) => {
            let index = last.index.plus(1 + chance.next_u64() % 5);
            let id = EntryId { term: hard.term, index };
            Step::Install(SnapshotState { applied: id, base: id, contents: contents(chance) })
        }
        5 => Step::Settle,
        6 => Step::Prepare,
        8 if last.index > Index::ZERO && chance.next_u64().is_multiple_of(2) => {
            let incarnation = Incarnation(chance.next_u64());
            let (id, term) = (IDENTITY.id, hard.term.next());
            let vote = Some(MemberId { id, incarnation });
            let id = EntryId { term, index: last.index.next() };
            let (epoch, commit) = (Epoch(chance.next_u64()), id.index);
            let hard = HardState { incarnation, epoch, term, vote, commit };
            Step::Found(hard, SnapshotState { applied: id, base: id, contents: contents(chance) })
        }
        7 if hard.term > Term(0) => {
            Step::Write(Batch { hard: None, runs: runs(state, aside, hard.term, 40, chance) })
        }
        _ if hard.term > Term(0) => {
            Step::Write(Batch { hard: None, runs: runs(state, aside, hard.term, 4, chance) })
        }
        _ => Step::Write(Batch { hard: Some(later(hard, chance)), runs: Vec::new() }),
    }
}

/// A snapshot of what is there.
fn snapshot_state(state: &State, chance: &mut Chance) -> SnapshotState {
    let at = |place: usize| state.entries[place].0;
    let applied = 2 + below(chance, state.entries.len() - 2);
    let base = below(chance, applied);
    SnapshotState { applied: at(applied), base: at(base), contents: contents(chance) }
}

fn later(hard: HardState, chance: &mut Chance) -> HardState {
    let vote = MemberId { id: NodeId(1), incarnation: Incarnation(chance.next_u64()) };
    let vote = chance.next_u64().is_multiple_of(2).then_some(vote);
    let epoch = if hard.epoch == Epoch(0) { Epoch(4) } else { hard.epoch };
    HardState { epoch, term: hard.term.next(), vote, commit: hard.commit.next(), ..hard }
}

/// One run or two, the first of which may replace entries that are not in a snapshot.
fn runs(
    state: &State,
    aside: Option<&Aside>,
    term: Term,
    most: usize,
    chance: &mut Chance,
) -> Vec<(Index, Vec<u8>)> {
    let pictures = state.snapshot_state.iter().chain(aside.map(Aside::snapshot_state));
    let applied =
        pictures.map(|snapshot_state| snapshot_state.applied.index).max().unwrap_or_default();
    let last = state.last();
    let mut first = last.index.next();
    // Only entries of an earlier term are ever replaced.
    if last.term < term && last.index > applied && chance.next_u64().is_multiple_of(2) {
        first = applied.plus(1 + chance.next_u64() % last.index.since(applied));
    }
    let mut runs = Vec::with_capacity(2);
    for _run in 0..=below(chance, 2) {
        let count = 1 + below(chance, most);
        let run: Vec<u8> = (0..count).flat_map(|_| entry(term, chance)).collect();
        runs.push((first, run));
        first = first.plus(count as u64);
    }
    runs
}

/// An encoded command.
pub fn entry(term: Term, chance: &mut impl Rng) -> Vec<u8> {
    let data: Vec<u8> = (0..chance.next_u64() % 150)
        .map(|_| u8::try_from(chance.next_u64() % 256).unwrap())
        .collect();
    let term = u8::try_from(term.0).unwrap();
    assert!(term < 128);
    let length = u16::try_from(data.len() + 2).unwrap();
    let mut bytes = length.to_le_bytes().to_vec();
    bytes.extend([term, 2]);
    bytes.extend(data);
    bytes
}

fn contents(chance: &mut Chance) -> Vec<u8> {
    (0..1 + chance.next_u64() % 300)
        .map(|_| u8::try_from(chance.next_u64() % 256).unwrap())
        .collect()
}

/// Does one step after the other.
pub struct Player {
    pub files: Fake,
    pub medium: Medium<Fake>,
    /// The save that is under way.
    pub plan: Option<Plan<Fake>>,
}

impl Player {
    pub const fn new(files: Fake, medium: Medium<Fake>) -> Self {
        Self { files, medium, plan: None }
    }

    /// Does a step; whether there was room.
    pub fn act(&mut self, step: &Step) -> Result<bool, DiskError> {
        match step {
            Step::Write(batch) => self.medium.write(batch).map(|()| true),
            Step::Settle => self.medium.settle().map(|()| true),
            Step::Prepare => self.medium.prepare().map(|()| true),
            Step::Save(snapshot_state) => with_snapshot(snapshot_state, |snapshot| {
                let saved = self.medium.save(snapshot, &|sink| snapshot_state.write(sink))?;
                Ok(saved.is_some())
            }),
            Step::Begin(snapshot_state) => {
                let plan =
                    with_snapshot(snapshot_state, |snapshot| self.medium.begin_save(snapshot));
                self.plan = plan?;
                Ok(self.plan.is_some())
            }
            Step::Draft(snapshot_state, batch) => self.draft(snapshot_state, batch),
            Step::Finish(_) => {
                let plan = self.plan.take().unwrap();
                self.medium.finish_save(&plan).map(|()| true)
            }
            Step::Found(hard, snapshot_state) => with_snapshot(snapshot_state, |snapshot| {
                let saved =
                    self.medium.found(hard, snapshot, &|sink| snapshot_state.write(sink))?;
                Ok(saved.is_some())
            }),
            Step::Install(snapshot_state) => self.install(snapshot_state),
        }
    }

    /// Writes the file of a snapshot, and a batch when it is there and empty.
    fn draft(&mut self, snapshot_state: &SnapshotState, batch: &Batch) -> Result<bool, DiskError> {
        let plan = self.plan.as_ref().unwrap();
        let medium = RefCell::new((&mut self.medium, Ok(())));
        let drafted = plan.write(&|sink| {
            let (medium, done) = &mut *medium.borrow_mut();
            *done = medium.write(batch);
            snapshot_state.write(sink)
        });
        medium.into_inner().1?;
        Ok(drafted?.is_some())
    }

    fn install(&mut self, snapshot_state: &SnapshotState) -> Result<bool, DiskError> {
        let broken = |error: std::io::Error| DiskError::Foreign {
            file: "staged".to_owned(),
            what: error.to_string(),
        };
        let file = self.files.create("staged").map_err(broken)?;
        file.write_at(4096, &snapshot_state.contents).map_err(broken)?;
        let Summary { length, checksum } = summary(&snapshot_state.contents);
        with_snapshot(snapshot_state, |snapshot| {
            self.medium.install(&file, snapshot, (length, checksum)).map(|()| true)
        })
    }
}

pub fn with_snapshot<R>(snapshot_state: &SnapshotState, act: impl FnOnce(&Snapshot<'_>) -> R) -> R {
    let mut space = [0; 256];
    let voter = MemberId { id: NodeId(3), incarnation: Incarnation(9) };
    let sizes = Sizes { datagram: 1200, log: LogSize::new(65_536, 1024) };
    let length = encode_members(&[Member::voter(voter, sizes)], &mut space).unwrap();
    let members = Members::parse(&space[..length]).unwrap();
    let SnapshotState { applied, base, .. } = *snapshot_state;
    act(&Snapshot { applied, base, configuration: Index(1), members })
}

pub fn summary(bytes: &[u8]) -> Summary {
    Summary { length: bytes.len() as u64, checksum: crc32fast::hash(bytes) }
}

/// Opens what is there.
pub fn open(files: &Fake) -> Result<(Medium<Fake>, Recovered), DiskError> {
    Medium::open(files.clone(), IDENTITY, OPTIONS)
}
