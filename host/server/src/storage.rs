//! Where a node keeps itself: in a directory, or nowhere.

mod area;
mod memory;
mod metered;
mod stored;
mod unwritten;
mod witness;

use std::io;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use coracle::{
    Contents, HardState, Persisted, Place, Receipt, SaveOutcome, Saving, Snapshot, SnapshotName,
    Source, Staging, Storage, Ticks, VolatileSnapshots, Write,
};
use coracle_disk::{
    Ballot, Directory, Disk, DiskError, Identity, Kept, News, Options, Recovered, WitnessDisk,
};
use log::{info, warn};
use rand_core::Rng;

use crate::limits::DATAGRAM_BYTES;
use crate::traffic::Traffic;

use memory::Snapshots;
use metered::Metered;
pub use stored::{log_needed, members, restore, stated_log};
use unwritten::Unwritten;
use witness::Ballots;

/// Where a member keeps its state.
#[non_exhaustive]
pub enum HostStorage {
    /// Nowhere. Snapshots for others are in memory, and the node waits until they are written.
    Memory(VolatileSnapshots<Box<[u8]>>),
    /// The same, but another thread writes them.
    Background(Box<Background>),
    /// In a directory.
    Disk(Box<Timed>),
    /// That of a witness, in a directory or nowhere.
    Witness(Box<Ballots>),
}

/// Snapshots in memory, and since when one is written.
pub struct Background {
    snapshots: Snapshots,
    saving: Option<Held>,
}

/// When a snapshot of the node's own state was begun, and for how long the node did nothing else.
#[derive(Clone, Copy)]
struct Held {
    began: Instant,
    span: Duration,
}

/// A disk, and since when it is about a snapshot.
pub struct Timed {
    disk: Disk<Metered<Directory>>,
    saving: Option<Held>,
    /// When one of a leader was handed over.
    installing: Option<Instant>,
    unwritten: Unwritten,
    /// Whether the node was told bytes of the kept snapshot that the disk has not given yet.
    is_missing: bool,
    /// Since when it has no room for every command, or for a snapshot.
    full_since: Option<Instant>,
    lacks_snapshot: bool,
}

impl HostStorage {
    /// Nothing is stored; each of two snapshots may have this many bytes. They take memory from the
    /// system only as they are written.
    pub fn memory(bytes: usize) -> Self {
        let area = || vec![0; bytes].into_boxed_slice();
        Self::Memory(VolatileSnapshots::new(area(), area()))
    }

    /// Nothing is stored, and another thread writes snapshots, of at most this many bytes each. `wake` is
    /// called from there when there is news. They take memory from the system only as they are written.
    pub fn background(bytes: usize, wake: impl Fn() + Send + Sync + 'static) -> Self {
        let snapshots = Snapshots::new(bytes, wake);
        Self::Background(Box::new(Background { snapshots, saving: None }))
    }

    /// A directory, and what was found in it. `wake` is called from another thread whenever there is
    /// news. Every sync is counted.
    ///
    /// # Errors
    /// When it cannot be used. Nothing that it holds is lost.
    pub fn open(
        path: &Path,
        identity: Identity,
        random: &mut impl Rng,
        wake: impl Fn() + Send + 'static,
        traffic: Traffic,
    ) -> Result<(Self, Recovered), DiskError> {
        let options = Options::new(DATAGRAM_BYTES, random.next_u64());
        let files = Metered::new(take(path)?, traffic);
        let (disk, recovered) = Disk::open(files, identity, options, wake)?;
        if recovered.summary.is_state_repaired {
            warn_of_repair(path);
        }
        if recovered.summary.torn > 0 {
            warn!(
                "{}: cut {} bytes off the log behind index {}. They are no whole record, and nothing says \
                 that they were confirmed. That is normal after a crash; otherwise check the disk",
                path.display(),
                recovered.summary.torn,
                recovered.last.index
            );
        }
        let timed = Timed {
            disk,
            saving: None,
            installing: None,
            unwritten: Unwritten::default(),
            is_missing: false,
            full_since: None,
            lacks_snapshot: false,
        };
        Ok((Self::Disk(Box::new(timed)), recovered))
    }

    /// What a witness keeps, in a directory if one is given, and what was found there. The rest is as in
    /// [`open`](Self::open).
    ///
    /// # Errors
    /// When it cannot be used. Nothing that it holds is lost.
    pub fn witness(
        path: Option<&Path>,
        identity: Identity,
        wake: impl Fn() + Send + 'static,
        traffic: Traffic,
    ) -> Result<(Self, Option<Ballot>), DiskError> {
        let Some(path) = path else { return Ok((Self::Witness(Box::default()), None)) };
        let files = Metered::new(take(path)?, traffic);
        let (disk, ballot) = WitnessDisk::open(files, identity, wake)?;
        if ballot.is_some_and(|ballot| ballot.is_repaired) {
            warn_of_repair(path);
        }
        Ok((Self::Witness(Box::new(Ballots::on(disk))), ballot))
    }

    /// What is done since this was called last.
    ///
    /// # Errors
    /// Something could not be written, and the node must end.
    pub fn take_news(&mut self) -> io::Result<News> {
        match self {
            Self::Memory(_) => Ok(News::default()),
            Self::Background(background) => background.take_news(),
            Self::Disk(timed) => timed.take_news().map_err(io::Error::other),
            Self::Witness(ballots) => ballots.take_news().map_err(io::Error::other),
        }
    }
}

impl HostStorage {
    /// Whether a datagram that the node has written since this was called last lacks bytes of a snapshot:
    /// the disk has not given them yet, and it must not be sent. The node takes it for lost and writes
    /// it again.
    pub(crate) const fn take_missing(&mut self) -> bool {
        match self {
            Self::Memory(_) | Self::Background(_) | Self::Witness(_) => false,
            Self::Disk(timed) => std::mem::replace(&mut timed.is_missing, false),
        }
    }

    /// Frees a leader's snapshot that will not be completed.
    pub(crate) fn discard_staged(&mut self) {
        match self {
            Self::Memory(_) | Self::Witness(_) => {}
            Self::Background(background) => background.snapshots.discard_staged(),
            Self::Disk(timed) => timed.disk.discard_staged(),
        }
    }
}

impl Background {
    fn take_news(&mut self) -> io::Result<News> {
        let saved = self.snapshots.take_saved()?;
        if let Some(held) = self.saving.take_if(|_| saved.is_some()) {
            held.tell(saved, "in memory");
        }
        Ok(News { saved, ..News::default() })
    }

    fn save(&mut self, contents: Contents<'_>) -> Saving {
        let began = Instant::now();
        let saving = self.snapshots.save(contents);
        self.saving = matches!(saving, Saving::Submitted).then(|| Held::since(began));
        saving
    }
}

impl Held {
    /// It was held until now.
    fn since(began: Instant) -> Self {
        Self { began, span: began.elapsed() }
    }

    /// Logs how long the node was held: it was silent for that time.
    fn tell(self, saved: Option<SaveOutcome>, place: &str) {
        if let Some(SaveOutcome::Kept(summary)) = saved {
            info!(
                "a snapshot of {} bytes is {place} after {}; the node was held for {}",
                summary.length,
                milliseconds(self.began.elapsed()),
                milliseconds(self.span)
            );
        }
    }
}

impl Timed {
    /// Waits no longer than a moment for bytes of the kept snapshot.
    fn read_snapshot(
        &mut self,
        place: Place,
        offset: u64,
        into: &mut [u8],
    ) -> Result<(), DiskError> {
        match place {
            Place::Staged => self.disk.read_snapshot(place, offset, into),
            Place::Kept => {
                let read = self.disk.read_soon(offset, into);
                if let Err(DiskError::Io { file, error, .. }) = &read {
                    warn!(
                        "{file} is damaged ({error}): this node writes a new snapshot from its memory. \
                         Check the disk"
                    );
                }
                self.is_missing |= !read?;
                Ok(())
            }
        }
    }

    /// See [`Disk::contents`].
    ///
    /// # Errors
    /// The snapshot cannot be opened.
    pub fn contents(&self, kept: &Kept) -> Result<impl Source + use<>, DiskError> {
        self.disk.contents(kept)
    }

    fn take_news(&mut self) -> Result<News, DiskError> {
        let news = self.disk.take_news()?;
        if let Some(saved) = news.saved {
            self.lacks_snapshot = saved == SaveOutcome::NoRoom;
        }
        let is_full = self.lacks_snapshot || self.disk.room() < usize::from(DATAGRAM_BYTES);
        self.full_since = is_full.then(|| self.full_since.unwrap_or_else(Instant::now));
        if let Some(held) = self.saving.take_if(|_| news.saved.is_some()) {
            held.tell(news.saved, "on the disk");
        }
        if let Some(durable) = news.durable {
            self.unwritten.on_durable(durable);
        }
        if news.is_installed
            && let Some(began) = self.installing.take()
        {
            let span = milliseconds(began.elapsed());
            info!("a snapshot of the leader is on the disk after {span}");
        }
        Ok(news)
    }

    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, DiskError> {
        let began = Instant::now();
        let saving = self.disk.save_snapshot(snapshot, contents)?;
        self.saving = Some(Held::since(began));
        Ok(saving)
    }
}

impl Storage for HostStorage {
    type Error = DiskError;

    fn is_durable(&self) -> bool {
        match self {
            Self::Memory(memory) => memory.is_durable(),
            Self::Background(_) => false,
            Self::Disk(timed) => timed.disk.is_durable(),
            Self::Witness(ballots) => ballots.is_durable(),
        }
    }

    fn room(&self) -> usize {
        match self {
            Self::Memory(memory) => memory.room(),
            Self::Background(_) | Self::Witness(_) => usize::MAX,
            Self::Disk(timed) => timed.disk.room(),
        }
    }

    fn unwritten_for(&self) -> Ticks {
        match self {
            Self::Memory(_) | Self::Background(_) => Ticks(0),
            Self::Disk(timed) => timed.unwritten.span(),
            Self::Witness(ballots) => ballots.unwritten_for(),
        }
    }

    fn full_for(&self) -> Ticks {
        match self {
            Self::Memory(_) | Self::Background(_) | Self::Witness(_) => Ticks(0),
            Self::Disk(timed) => ticks_since(timed.full_since),
        }
    }

    fn persist(&mut self, write: &Write<'_>, receipt: Receipt) -> Result<Persisted, DiskError> {
        match self {
            Self::Memory(memory) => memory.persist(write, receipt).map_err(|never| match never {}),
            Self::Background(_) => Ok(Persisted::Done),
            Self::Disk(timed) => {
                timed.unwritten.hand_over(receipt);
                timed.disk.persist(write, receipt)
            }
            Self::Witness(ballots) => ballots.persist(write, receipt),
        }
    }

    fn save_snapshot(
        &mut self,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<Saving, DiskError> {
        match self {
            Self::Memory(memory) => {
                memory.save_snapshot(snapshot, contents).map_err(|never| match never {})
            }
            Self::Background(background) => Ok(background.save(contents)),
            Self::Disk(timed) => timed.save_snapshot(snapshot, contents),
            Self::Witness(_) => Ok(Saving::Done(SaveOutcome::NoRoom)),
        }
    }

    fn read_snapshot(
        &mut self,
        place: Place,
        offset: u64,
        into: &mut [u8],
    ) -> Result<(), DiskError> {
        match self {
            Self::Memory(memory) => {
                memory.read_snapshot(place, offset, into).map_err(|never| match never {})
            }
            Self::Background(background) => {
                background.snapshots.read(place, offset, into);
                Ok(())
            }
            Self::Disk(timed) => timed.read_snapshot(place, offset, into),
            Self::Witness(_) => Ok(()),
        }
    }

    fn can_replace_snapshot(&self) -> bool {
        match self {
            Self::Memory(_) | Self::Background(_) | Self::Witness(_) => false,
            Self::Disk(timed) => timed.disk.can_replace_snapshot(),
        }
    }

    fn stage(
        &mut self,
        name: SnapshotName,
        offset: u64,
        bytes: &[u8],
    ) -> Result<Staging, DiskError> {
        match self {
            Self::Memory(memory) => {
                memory.stage(name, offset, bytes).map_err(|never| match never {})
            }
            Self::Background(background) => Ok(background.snapshots.stage(name, offset, bytes)),
            Self::Disk(timed) => timed.disk.gather(name, offset, bytes),
            Self::Witness(_) => Ok(Staging::NoRoom),
        }
    }

    fn found(
        &mut self,
        hard: &HardState,
        snapshot: &Snapshot<'_>,
        contents: Contents<'_>,
    ) -> Result<SaveOutcome, DiskError> {
        match self {
            Self::Memory(memory) => {
                memory.found(hard, snapshot, contents).map_err(|never| match never {})
            }
            Self::Background(_) | Self::Witness(_) => Ok(SaveOutcome::NoRoom),
            Self::Disk(timed) => timed.disk.found(hard, snapshot, contents),
        }
    }

    fn install(
        &mut self,
        snapshot: &Snapshot<'_>,
        receipt: Receipt,
    ) -> Result<Persisted, DiskError> {
        match self {
            Self::Memory(memory) => {
                memory.install(snapshot, receipt).map_err(|never| match never {})
            }
            Self::Background(background) => {
                background.snapshots.install();
                Ok(Persisted::Done)
            }
            Self::Disk(timed) => {
                timed.installing = Some(Instant::now());
                timed.unwritten.hand_over(receipt);
                timed.disk.install(snapshot, receipt)
            }
            Self::Witness(_) => Ok(Persisted::Done),
        }
    }
}

fn warn_of_repair(path: &Path) {
    warn!(
        "{}: rewrote a redundant record that was damaged or unfinished; nothing is lost. That is \
         normal after a crash; otherwise check the disk",
        path.display()
    );
}

/// Zero where nothing has begun.
fn ticks_since(began: Option<Instant>) -> Ticks {
    let span = began.map_or(Duration::ZERO, |began| began.elapsed());
    Ticks(u64::try_from(span.as_micros()).unwrap_or(u64::MAX))
}

fn milliseconds(span: Duration) -> String {
    format!("{:.1} ms", span.as_secs_f64() * 1000.0)
}

/// Takes a directory, and waits a while for one that is still in use: a node that was just ended may
/// be about to let go of it.
fn take(path: &Path) -> Result<Directory, DiskError> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match Directory::take(path) {
            Err(DiskError::InUse(_)) if Instant::now() < deadline => thread::sleep(PAUSE),
            taken => return taken,
        }
    }
}

const PATIENCE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(20);
