//! In-memory files. In a crash, each unsynced write is independently kept, lost or truncated at any
//! byte, and a prefix of the unsynced name changes survives. A file uses space only where it was
//! written, and only while it has a name or is open.
//!
//! A failed sync leaves on disk what a crash would, while reads still return all written data. As
//! on Linux, a later sync stores only the pages that were written again.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use coracle_disk::{File, Files};
use rand_core::{Rng, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

/// A directory.
#[derive(Clone, Default)]
pub struct Fake(Arc<Mutex<World>>);

/// A file in it.
pub struct FakeFile {
    world: Fake,
    place: usize,
}

#[derive(Clone, Default)]
struct World {
    contents: Vec<Contents>,
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    pending_names: Vec<Change>,
    /// The number of changes and syncs requested.
    steps: u64,
    syncs: u64,
    /// The bytes that were read, or made durable by a sync.
    moved: u64,
    dies_at: Option<u64>,
    fails_at: Option<(u64, ErrorKind)>,
    is_dead: bool,
    room: Option<usize>,
}

#[derive(Clone, Default)]
struct Contents {
    now: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<Write>,
    /// Whole pages that were never written.
    holes: BTreeSet<usize>,
    /// Pages that cannot be read before they are written again.
    bad: BTreeSet<usize>,
    /// The number of open handles.
    users: u32,
}

#[derive(Clone)]
enum Write {
    Bytes(usize, Vec<u8>),
    Length(usize),
}

#[derive(Clone)]
enum Change {
    Name(String, usize),
    Rename(String, String, usize),
    Remove(String),
}

impl Fake {
    fn world(&self) -> MutexGuard<'_, World> {
        self.0.lock().unwrap()
    }

    /// Whether the log's end is recorded, and all writes are durable except the last mark.
    pub fn is_settled(&self) -> bool {
        let world = self.world();
        let Some(end) = world.durable_names.get("end") else { return false };
        let Some(next) = world.contents[*end].durable.get(40..48) else { return false };
        let confirmed = (u64::from_le_bytes(next.try_into().unwrap()) - 1).to_le_bytes();
        let is_last_mark = |write: &Write| match write {
            Write::Bytes(_, bytes) => bytes.starts_with(b"ack\0") && bytes.ends_with(&confirmed),
            Write::Length(_) => false,
        };
        world.contents.iter().all(|contents| contents.pending.iter().all(is_last_mark))
    }

    /// The offsets of a file's unsynced writes.
    pub fn unsynced_offsets(&self, name: &str) -> Vec<usize> {
        let world = self.world();
        let writes = world.contents[world.names[name]].pending.iter();
        let offset = |write: &Write| match write {
            Write::Bytes(offset, _) => Some(*offset),
            Write::Length(_) => None,
        };
        writes.filter_map(offset).collect()
    }

    /// How many steps were taken.
    pub fn steps(&self) -> u64 {
        self.world().steps
    }

    /// How many of the steps were syncs.
    pub fn syncs(&self) -> u64 {
        self.world().syncs
    }

    /// The bytes that were read, or made durable by a sync.
    pub fn moved(&self) -> u64 {
        self.world().moved
    }

    /// The step during which the power fails.
    pub fn die_at(&self, step: u64) {
        self.world().dies_at = Some(step);
    }

    /// This step fails.
    pub fn fail_at(&self, step: u64, kind: ErrorKind) {
        self.world().fails_at = Some((step, kind));
    }

    /// The capacity for all files, in bytes.
    pub fn limit(&self, room: Option<usize>) {
        self.world().room = room;
    }

    /// The space that the files use, in bytes.
    pub fn used(&self) -> usize {
        self.world().used()
    }

    /// Another directory with the same contents.
    pub fn copy(&self) -> Self {
        let mut world = self.world().clone();
        world.contents.iter_mut().for_each(|contents| contents.users = 0);
        Self(Arc::new(Mutex::new(world)))
    }

    /// The files after a process crash. Unsynced writes stay unsynced.
    pub fn after_kill(&self) -> Self {
        let next = self.copy();
        let mut world = next.world();
        (world.dies_at, world.is_dead) = (None, false);
        drop(world);
        next
    }

    /// Whether names have changed since they were synced.
    pub fn has_unsynced_names(&self) -> bool {
        !self.world().pending_names.is_empty()
    }

    /// The files after a power loss.
    pub fn after_crash(&self, chance: &mut impl Rng) -> Self {
        let kept = below(chance, self.world().pending_names.len() + 1);
        self.crash(|number| number < kept, chance)
    }

    /// Like `after_crash`, on a file system that may reorder name changes.
    pub fn after_unordered_crash(&self, chance: &mut impl Rng) -> Self {
        let kept = chance.next_u64();
        self.crash(|number| kept >> (number % 64) & 1 == 1, chance)
    }

    fn crash(&self, is_kept: impl Fn(usize) -> bool, chance: &mut impl Rng) -> Self {
        let world = self.world();
        let mut names = world.durable_names.clone();
        let kept = world.pending_names.iter().enumerate().filter(|(number, _)| is_kept(*number));
        kept.for_each(|(_, change)| change.apply(&mut names));
        let contents = world.contents.iter().map(|contents| contents.after_crash(chance));
        let contents = contents.collect();
        let durable_names = names.clone();
        let survivor = World { contents, names, durable_names, ..World::default() };
        Self(Arc::new(Mutex::new(survivor)))
    }

    /// The files after a power loss that keeps this many bytes of each unsynced write, and no
    /// unsynced name.
    pub fn cut_off_at(&self, length: usize) -> Self {
        let world = self.world();
        let names = world.durable_names.clone();
        let durable_names = names.clone();
        let contents = world.contents.iter().map(|contents| contents.cut_off_at(length)).collect();
        let survivor = World { contents, names, durable_names, ..World::default() };
        Self(Arc::new(Mutex::new(survivor)))
    }

    /// The bytes of a file.
    pub fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        let world = self.world();
        world.names.get(name).map(|place| world.contents[*place].now.clone())
    }

    /// Durably replaces a file's contents.
    pub fn replace(&self, name: &str, bytes: Vec<u8>) {
        let mut world = self.world();
        let place = world.names[name];
        let durable = bytes.clone();
        let users = world.contents[place].users;
        world.contents[place] = Contents { now: bytes, durable, users, ..Contents::default() };
    }

    /// Makes a file's bytes on disk silently differ from those that reads return.
    pub fn lose(&self, name: &str, durable: Vec<u8>) {
        let mut world = self.world();
        let place = world.names[name];
        world.contents[place].durable = durable;
    }

    /// Makes this offset of a file unreadable until it is rewritten.
    pub fn spoil(&self, name: &str, offset: usize) {
        let mut world = self.world();
        let place = world.names[name];
        world.contents[place].bad.insert(offset / PAGE);
    }

    /// Applies a change. If the power or the step fails, it may or may not be applied.
    fn change(&self, act: impl FnOnce(&mut World)) -> io::Result<()> {
        Self::change_in(self.world(), act)
    }

    fn change_in(mut world: MutexGuard<'_, World>, act: impl FnOnce(&mut World)) -> io::Result<()> {
        if world.is_dead {
            return Err(ErrorKind::Interrupted.into());
        }
        let step = world.steps;
        world.steps += 1;
        if let Some((at, kind)) = world.fails_at
            && at == step
        {
            return Err(kind.into());
        }
        act(&mut world);
        if world.dies_at == Some(step) {
            world.is_dead = true;
            return Err(ErrorKind::Interrupted.into());
        }
        Ok(())
    }

    /// Makes something durable, unless the power fails first.
    fn sync(&self, act: impl FnOnce(&mut World)) -> io::Result<()> {
        let (is_alive, step) = {
            let mut world = self.world();
            world.syncs += 1;
            (world.dies_at != Some(world.steps) && !world.is_dead, world.steps)
        };
        let fails = self.world().fails_at.is_some_and(|(at, _)| at == step);
        self.change(|world| {
            if is_alive && !fails {
                act(world);
            }
        })
    }
}

impl Contents {
    /// The number of allocated bytes.
    fn used(&self) -> usize {
        self.now.len() - self.holes.len() * PAGE
    }

    /// The additional bytes that this write would allocate.
    fn more(&self, offset: usize, length: usize) -> usize {
        let filled = self.holes.range(pages(offset, length)).count();
        (offset + length).saturating_sub(self.now.len()) + filled * PAGE
    }

    /// All dirty pages are on the disk. Returns the bytes that were written to them.
    fn sync(&mut self) -> u64 {
        let mut written = 0;
        for write in std::mem::take(&mut self.pending) {
            match write {
                Write::Length(length) => set_length(&mut self.durable, length),
                Write::Bytes(offset, bytes) => {
                    written += bytes.len() as u64;
                    let from = offset / PAGE * PAGE;
                    let upto = (offset + bytes.len()).next_multiple_of(PAGE).min(self.now.len());
                    put(&mut self.durable, from, self.now.get(from..upto).unwrap_or_default());
                }
            }
        }
        set_length(&mut self.durable, self.now.len());
        written
    }

    /// Any part may be on the disk, but the system treats all of it as clean.
    fn fail_to_sync(&mut self, chance: &mut impl Rng) {
        self.durable = self.after_crash(chance).durable;
        self.pending.clear();
    }

    fn after_crash(&self, chance: &mut impl Rng) -> Self {
        let mut now = self.durable.clone();
        for write in &self.pending {
            match (write, chance.next_u64() % 4) {
                (_, 0) => {}
                (Write::Length(length), _) => set_length(&mut now, *length),
                (Write::Bytes(offset, bytes), 1) => put(&mut now, *offset, bytes),
                (Write::Bytes(offset, bytes), 2) => {
                    put(&mut now, *offset, &bytes[..cut(chance, bytes.len())]);
                }
                (Write::Bytes(offset, bytes), _) => {
                    let from = cut(chance, bytes.len());
                    put(&mut now, offset + from, &bytes[from..]);
                }
            }
        }
        Self { durable: now.clone(), now, ..Self::default() }
    }

    fn cut_off_at(&self, length: usize) -> Self {
        let mut now = self.durable.clone();
        for write in &self.pending {
            match write {
                Write::Length(length) => set_length(&mut now, *length),
                Write::Bytes(offset, bytes) => {
                    put(&mut now, *offset, &bytes[..length.min(bytes.len())]);
                }
            }
        }
        Self { durable: now.clone(), now, ..Self::default() }
    }
}

impl Change {
    fn apply(&self, names: &mut BTreeMap<String, usize>) {
        match self {
            Self::Name(name, place) => {
                names.insert(name.clone(), *place);
            }
            Self::Rename(from, to, place) => {
                names.retain(|name, other| name != from || other != place);
                names.insert(to.clone(), *place);
            }
            Self::Remove(name) => {
                names.remove(name);
            }
        }
    }
}

impl Files for Fake {
    type File = FakeFile;

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.world().names.keys().cloned().collect())
    }

    fn create(&self, name: &str) -> io::Result<FakeFile> {
        let mut place = 0;
        self.change(|world| {
            place = world.contents.len();
            world.contents.push(Contents::default());
            world.name(Change::Name(name.to_owned(), place));
        })?;
        Ok(FakeFile::new(self, place))
    }

    fn open(&self, name: &str) -> io::Result<FakeFile> {
        let place = self.world().names.get(name).copied().ok_or(ErrorKind::NotFound)?;
        Ok(FakeFile::new(self, place))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        assert!(self.world().is_dead || self.world().names.contains_key(from), "no {from}");
        self.change(|world| {
            world.name(Change::Rename(from.to_owned(), to.to_owned(), world.names[from]));
        })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        if !self.world().names.contains_key(name) {
            return Err(ErrorKind::NotFound.into());
        }
        self.change(|world| world.name(Change::Remove(name.to_owned())))
    }

    fn sync_names(&self) -> io::Result<()> {
        self.sync(|world| {
            world.durable_names = world.names.clone();
            world.pending_names.clear();
        })
    }

    fn path(&self, name: &str) -> String {
        name.to_owned()
    }

    fn free(&self) -> Option<u64> {
        let world = self.world();
        Some(world.room?.saturating_sub(world.used()) as u64)
    }
}

impl World {
    fn name(&mut self, change: Change) {
        change.apply(&mut self.names);
        self.pending_names.push(change);
    }

    fn used(&self) -> usize {
        let named: BTreeSet<usize> = self.names.values().copied().collect();
        let contents = self.contents.iter().enumerate();
        let there = contents.filter(|(place, file)| file.users > 0 || named.contains(place));
        there.map(|(_, contents)| contents.used()).sum()
    }
}

impl FakeFile {
    fn new(world: &Fake, place: usize) -> Self {
        world.world().contents[place].users += 1;
        Self { world: world.clone(), place }
    }
}

impl Drop for FakeFile {
    fn drop(&mut self) {
        // A failing test may have poisoned the lock.
        if let Ok(mut world) = self.world.0.lock() {
            world.contents[self.place].users -= 1;
        }
    }
}

impl File for FakeFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.world.world().contents[self.place].now.len() as u64)
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let mut world = self.world.world();
        world.moved += into.len() as u64;
        let offset = usize::try_from(offset).unwrap();
        let contents = &world.contents[self.place];
        if contents.bad.range(pages(offset, into.len())).next().is_some() {
            return Err(io::Error::other("the medium is bad here"));
        }
        let bytes = contents.now.get(offset..offset + into.len());
        into.copy_from_slice(bytes.ok_or(ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let (offset, place) = (usize::try_from(offset).unwrap(), self.place);
        let world = self.world.world();
        let more = world.contents[place].more(offset, bytes.len());
        if world.room.is_some_and(|room| world.used() + more > room) {
            return Err(ErrorKind::StorageFull.into());
        }
        // Another thread must not allocate the same space in the meantime.
        Fake::change_in(world, |world| {
            let contents = &mut world.contents[place];
            put(&mut contents.now, offset, bytes);
            for page in pages(offset, bytes.len()) {
                contents.holes.remove(&page);
                contents.bad.remove(&page);
            }
            contents.pending.push(Write::Bytes(offset, bytes.to_vec()));
        })
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        let (length, place) = (usize::try_from(length).unwrap(), self.place);
        self.world.change(|world| {
            let contents = &mut world.contents[place];
            contents.holes.extend(contents.now.len().div_ceil(PAGE)..length / PAGE);
            contents.holes.retain(|page| (page + 1) * PAGE <= length);
            set_length(&mut contents.now, length);
            contents.pending.push(Write::Length(length));
        })
    }

    fn sync(&self) -> io::Result<()> {
        let place = self.place;
        let synced = self.world.sync(|world| world.moved += world.contents[place].sync());
        let mut world = self.world.world();
        if synced.is_err() && !world.is_dead {
            let mut chance = Xoshiro256PlusPlus::seed_from_u64(world.steps);
            world.contents[place].fail_to_sync(&mut chance);
        }
        synced
    }
}

fn pages(offset: usize, length: usize) -> Range<usize> {
    offset / PAGE..(offset + length).div_ceil(PAGE)
}

/// Like `resize`, which works byte by byte in a test build and would double the time of these
/// tests.
fn set_length(bytes: &mut Vec<u8>, length: usize) {
    bytes.truncate(length);
    bytes.extend_from_slice(&vec![0; length - bytes.len()]);
}

fn put(into: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    if bytes.is_empty() {
        return;
    }
    if into.len() < offset + bytes.len() {
        set_length(into, offset + bytes.len());
    }
    into[offset..offset + bytes.len()].copy_from_slice(bytes);
}

/// The unit of an atomic write. It is smaller than on a real system, because segments are too.
const PAGE: usize = 512;
/// The longest data that is padded with zeros.
const HEAD: usize = 128;

/// Chooses where a write of this length is truncated. Half are cut near the front, which holds a
/// record's header and the whole hard state.
fn cut(chance: &mut impl Rng, length: usize) -> usize {
    let most = if chance.next_u64().is_multiple_of(2) { length } else { length.min(HEAD) };
    below(chance, most + 1)
}

/// A random number below this bound.
pub fn below(chance: &mut impl Rng, limit: usize) -> usize {
    usize::try_from(chance.next_u64() % limit as u64).unwrap()
}
