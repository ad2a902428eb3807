//! The member's side of a database: its start, its jobs and its snapshots.

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use coracle::internal::SnapshotKind;
use coracle::{DatabaseAlarms, EntryId, Full, Incarnation, Index, Source, Ticks};
use coracle_disk::internal::{DATABASE, create_private, restrict};
use coracle_disk::{Later, Recovered};
use log::{error, info, warn};

use super::checkpoints::{Checkpoints, Totals};
use super::contents::Hashing;
use super::engine::{Engine, FreeSpace, Plan};
use super::export::{Unexported, write_rows};
use super::space::Space;
use super::start::{Directory, Head, Mismatch, REMEDY};
use super::trail::Trail;
use super::watch::Watch;
use super::{Commands, Database, Open, versions};
use crate::database_files::{TORN, markers};
use crate::guards::fault::caught;
use crate::guards::probe::{Contents, Digest};
use crate::service::{Backend, Position, Reply, Task, reading};
use crate::snapshot;
use crate::storage::HostStorage;
use crate::worker::Stored;

pub struct Keeper<D: Database> {
    engine: Arc<Engine<D>>,
    open: Option<Open<D>>,
    options: Options,
    /// The database's folder, once it is open.
    path: PathBuf,
    /// The files that opening it has created, if the folder was empty.
    created: Vec<PathBuf>,
    directory: Directory,
    /// The last entry that the database held at the start, and the responses up to there that the
    /// node has not asked for yet.
    resumed_at: Index,
    stored: VecDeque<(EntryId, Reply)>,
    import: Option<Importing>,
    checkpoints: Checkpoints,
    /// The snapshot that waits for the next transaction to be synced.
    wanted: Option<SnapshotKind>,
    /// How long the transactions since the last sync have taken. `None` without any.
    unsynced: Option<Ticks>,
    is_syncing: bool,
    /// The number of transactions and the trail after the last task.
    transactions: u64,
    trail: Trail,
    hashing: Option<Hashing>,
    /// The difference that the last comparison of contents found, until a transaction has stored
    /// it.
    flaw: Option<u64>,
    /// The result of the last comparison of trails, until a transaction has stored it.
    is_suspect: Option<bool>,
    watch: Watch,
    /// Goes to the engine at the end of the start, during which no command can wait for space.
    free_space: Option<FreeSpace>,
    /// Tells the storage that an export has failed, although the disk had space.
    abandon: Arc<dyn Fn() + Send + Sync>,
}

#[derive(Clone, Default)]
pub struct Options {
    /// Replaces the folder in the data directory.
    pub path: Option<PathBuf>,
    pub log_bytes: usize,
    pub kept_log_bytes: u64,
    pub is_recovery: bool,
}

/// A leader's export that the database does not hold yet.
#[derive(Clone, Copy)]
struct Importing {
    version: u32,
    /// The size of the rows, which end the snapshot.
    bytes: u64,
    has_begun: bool,
}

impl<D: Database> Keeper<D> {
    pub fn new(engine: Arc<Engine<D>>, open: Open<D>, options: Options) -> Self {
        Self {
            engine,
            open: Some(open),
            options,
            path: PathBuf::new(),
            created: Vec::new(),
            directory: Directory::default(),
            resumed_at: Index::ZERO,
            stored: VecDeque::new(),
            import: None,
            checkpoints: Checkpoints::default(),
            wanted: None,
            unsynced: None,
            is_syncing: false,
            transactions: 0,
            trail: Trail::default(),
            hashing: None,
            flaw: None,
            is_suspect: None,
            watch: Watch::default(),
            free_space: None,
            abandon: Arc::new(|| ()),
        }
    }

    /// Opens the database of this data directory. Without a snapshot, it also checks it.
    pub fn open_in(&mut self, data_dir: &Path, recovered: &Recovered) -> Result<(), String> {
        let open = self.open.take().ok_or("a database is opened only once")?;
        self.path = self.options.path.clone().unwrap_or_else(|| data_dir.join(DATABASE));
        self.directory = Directory::of(recovered);
        let Directory { owner, covered, .. } = self.directory;
        create_private(&self.path).map_err(|why| self.about(&format!("cannot be made: {why}")))?;
        let is_set = |name| markers::is_set(&self.path, name).map_err(|why| self.about(&why));
        if is_set(markers::TORN)? {
            return Err(self.about(TORN));
        }
        let was_empty = markers::data_files(&self.path).is_ok_and(|files| files.is_empty());
        let database = versions::open::<D>(&self.path, || {
            let opened = caught(|| open(&self.path).map_err(|why| why.to_string())).flatten();
            opened.map_err(|why| format!("cannot be opened: {why}"))
        });
        let database = database.map_err(|why| self.about(&why))?;
        self.directory.is_used = is_set(markers::USED)?;
        // The folder hides them already, but not a copy that keeps their permissions.
        let files = fs::read_dir(&self.path).into_iter().flatten().flatten();
        files.for_each(|file| restrict(&file.path()));
        // A refused start may delete these. Next to older files, a new one may hold their data.
        if was_empty {
            self.created = markers::data_files(&self.path).unwrap_or_default();
        }
        let stored = self.engine.open(database, &self.path, owner, covered);
        self.stored = stored.map_err(|why| self.about(&format!("is unusable: {why}")))?.into();
        let newest = self.engine.records().bookmarks.newest;
        versions::check::<D>(newest.map_or(0, |mark| mark.version))
            .map_err(|why| self.about(&why))?;
        self.resumed_at =
            newest.filter(|mark| Some(mark.owner) == owner).map_or(Index::ZERO, |mark| mark.last);
        if recovered.snapshot.is_none() {
            self.check(None).map_err(|mismatch| self.refuse(mismatch))?;
        }
        Ok(())
    }

    /// Makes the names of the folder and of its files durable, which a checkpoint relies on.
    pub fn sync_folder(&self) -> Result<(), String> {
        let folders = [self.path.as_path(), self.path.parent().unwrap_or(&self.path)];
        let synced = folders.into_iter().try_for_each(coracle_disk::internal::sync_directory);
        synced.map_err(|why| self.about(&format!("cannot be synced: {why}")))
    }

    fn check(&self, head: Option<Head>) -> Result<(), Mismatch> {
        let newest = self.engine.records().bookmarks.newest;
        self.directory.check(newest, head, self.options.is_recovery)
    }

    fn refuse(&self, mismatch: Mismatch) -> String {
        // The empty database that this start has created would look like the lost one.
        if matches!(mismatch, Mismatch::Lost { .. }) {
            self.engine.close();
            self.created.iter().for_each(|file| _ = fs::remove_file(file));
        }
        self.about(&mismatch.describe(self.options.is_recovery))
    }

    fn about(&self, predicate: &str) -> String {
        about(&self.path, predicate)
    }

    fn plan(&self, owner: Incarnation) -> Plan {
        Plan {
            owner,
            must_sync: true,
            wants_view: false,
            is_recovery: self.options.is_recovery,
            covered: self.checkpoints.covered,
            flaw: self.flaw,
            is_suspect: self.is_suspect,
        }
    }

    /// Replaces the data on this thread, by rows that hold the commands up to `last`.
    pub fn import_now(
        &mut self,
        version: u32,
        source: &mut dyn Source,
        last: Index,
    ) -> Result<(), String> {
        (self.resumed_at, self.stored) = (Index::ZERO, VecDeque::new());
        let plan = Plan { covered: last, ..self.plan(self.directory.owner.unwrap_or_default()) };
        let imported = self.engine.import(version, source, plan);
        imported.map_err(|why| self.about(&format!("is incomplete: {why}")))
    }

    fn totals(&self) -> Totals {
        let records = self.engine.records();
        (records.bytes, records.transactions)
    }

    /// Returns whether a transaction has committed since the last call.
    fn take_records(&mut self) -> bool {
        let records = self.engine.records();
        self.watch.update(records.findings.clone(), |predicate| about(&self.path, predicate));
        self.trail = records.bookmarks.trail;
        self.flaw.take_if(|flaw| *flaw == self.trail.flaw);
        self.is_suspect.take_if(|is_suspect| *is_suspect == self.trail.is_suspect);
        std::mem::replace(&mut self.transactions, records.transactions) != records.transactions
    }

    fn diverges(&self, index: Index) -> String {
        self.about(&format!(
            "does not hold the log's command at index {index}, although it reaches index {}, so one \
             of them is an earlier copy. {REMEDY}",
            self.resumed_at
        ))
    }
}

impl<D: Database> Backend for Keeper<D> {
    fn open(
        &mut self,
        data_dir: Option<&Path>,
        (storage, recovered): Stored<'_>,
    ) -> Result<(), String> {
        self.open_in(data_dir.ok_or("a database needs a `data_dir`")?, recovered)?;
        storage.allow_long_log(self.options.log_bytes);
        storage.expect_checkpoints(self.options.kept_log_bytes);
        self.free_space = Some(Box::new(storage.free_space()));
        self.abandon = Arc::new(storage.snapshot_abandoner());
        // Only committed entries were executed, and the stored commit index may be lower.
        if let Some(hard) = &mut recovered.hard {
            hard.commit = hard.commit.max(self.resumed_at.min(recovered.last.index));
        }
        self.sync_folder()
    }

    fn restore(&mut self, mut source: &mut dyn Source) -> Result<(), String> {
        let head = read_head::<D>(&mut source)?;
        self.checkpoints.on_found(self.directory.covered, head.is_export);
        match self.check(Some(head)) {
            // A recovery requires that its snapshot is read to the end.
            Ok(()) if head.is_export && self.options.is_recovery => skip_rest(source),
            Ok(()) => Ok(()),
            Err(mismatch) if head.is_export && mismatch.is_fixed_by_import() => {
                info!("{}", self.about("is imported again from the snapshot"));
                self.import_now(head.mark.version, source, self.directory.covered)
            }
            Err(mismatch) => Err(self.refuse(mismatch)),
        }
    }

    fn stored_response(&mut self, entry: EntryId) -> Result<Option<Reply>, String> {
        match self.stored.pop_front() {
            Some((stored, response)) if stored == entry => Ok(Some(response)),
            None if entry.index > self.resumed_at => Ok(None),
            Some(_) | None => Err(self.diverges(entry.index)),
        }
    }

    fn resume(&mut self, owner: Incarnation) -> Result<(), String> {
        if let Some((entry, _)) = self.stored.front() {
            return Err(self.diverges(entry.index));
        }
        // The node relies on the database's last entry from now on. A blank one has no owner yet.
        if self.engine.records().bookmarks.newest.is_some() {
            let synced = self.engine.sync_at(self.plan(owner), None);
            synced.map_err(|why| self.about(&format!("cannot be written: {why}")))?;
            self.unsynced = None;
        } else {
            self.unsynced = Some(Ticks(0));
        }
        self.engine.measure_with(self.free_space.take());
        self.engine.check();
        self.take_records();
        self.engine.serve(true);
        Ok(())
    }

    fn begin_import(&mut self, mut source: &mut dyn Source) -> Result<(), String> {
        let head = read_head::<D>(&mut source)?;
        let bytes = source.left().filter(|_| head.is_export).ok_or(NO_EXPORT)?;
        self.engine.serve(false);
        (self.hashing, self.flaw, self.is_suspect) = (None, None, None);
        self.import = Some(Importing { version: head.mark.version, bytes, has_begun: false });
        Ok(())
    }

    fn is_importing(&self) -> bool {
        self.import.is_some()
    }

    fn import(
        &mut self,
        owner: Incarnation,
        last: Index,
        storage: &HostStorage,
    ) -> Result<Task, String> {
        let import = self.import.as_mut().ok_or(NO_EXPORT)?;
        import.has_begun = true;
        let Importing { version, bytes, .. } = *import;
        let mut source = storage.end_of_snapshot(bytes).map_err(|why| why.to_string())?;
        info!("{}", self.about(&format!("imports {bytes} bytes, up to index {last}")));
        self.checkpoints.on_found(last, true);
        (self.wanted, self.is_syncing) = (None, true);
        let (engine, plan, subject) = (Arc::clone(&self.engine), self.plan(owner), self.about(""));
        Ok(Box::new(move |_| {
            let imported = engine.import(version, &mut source, plan);
            imported.map_err(|why| format!("{subject}is incomplete: {why}"))
        }))
    }

    fn wants_transaction(&self) -> bool {
        self.wanted.is_some() || self.flaw.is_some() || self.is_suspect.is_some()
    }

    fn transaction(&mut self, owner: Incarnation, must_sync: bool) -> Task {
        let (is_wanted, wanted) = (self.wants_transaction(), self.wanted.take());
        let is_overdue = self.unsynced.is_some_and(|took| took >= MAX_UNSYNCED);
        let is_first = !self.engine.records().is_verified;
        self.is_syncing = must_sync || is_overdue || is_first || is_wanted;
        let plan = Plan {
            must_sync: self.is_syncing,
            wants_view: wanted == Some(SnapshotKind::Complete),
            ..self.plan(owner)
        };
        let engine = Arc::clone(&self.engine);
        Box::new(move |run| engine.transact(run, plan))
    }

    fn on_finished(&mut self, took: Ticks) {
        if self.take_records() {
            let before = self.unsynced.unwrap_or_default();
            self.unsynced = (!self.is_syncing).then(|| before.plus(took));
        }
        if self.import.take_if(|import| import.has_begun).is_some() {
            info!("{}", self.about("has imported the snapshot"));
            self.engine.serve(true);
        }
    }

    fn digest(&self) -> Digest {
        let mut trail = self.trail;
        trail.flaw = self.flaw.unwrap_or(trail.flaw);
        trail.digest()
    }

    fn on_compared(&mut self, differs: bool) {
        self.is_suspect = (differs != self.trail.is_suspect).then_some(differs);
    }

    fn on_marker(&mut self, index: Index) {
        self.hashing = (index > self.resumed_at).then(|| Hashing::new(index));
    }

    fn pauses_at(&self) -> Option<Index> {
        self.hashing.as_ref().filter(|hashing| !hashing.has_begun).map(|hashing| hashing.index)
    }

    fn maintenance_task(&mut self, is_at_pause: bool) -> Option<Task> {
        if let Some(hashing) = self.hashing.as_mut().filter(|_| is_at_pause) {
            return Some(hashing.begin(&self.engine));
        }
        let engine = self.watch.take_check().then(|| Arc::clone(&self.engine))?;
        Some(Box::new(move |_| {
            engine.check();
            Ok(())
        }))
    }

    fn tell_time(&mut self, now: Ticks) {
        self.watch.tell_time(now, [&self.engine.importing, &self.engine.exporting]);
    }

    fn alarms(&self) -> DatabaseAlarms {
        self.watch.alarms()
    }

    fn has_space_for(&self, command: &[u8]) -> bool {
        // A command that this build does not know goes on to its refusal.
        self.watch.findings.space < Space::Short
            || reading::command::<Commands<D>>(command).ok().is_none_or(|it| D::frees_space(&it))
    }

    fn is_blocked(&self) -> bool {
        self.watch.findings.blocked.is_some()
    }

    fn take_rejected_export(&mut self) -> bool {
        let is_rejected = std::mem::take(&mut self.checkpoints.has_rejected_export);
        if is_rejected {
            warn!("{}", self.about(EXPORT_REJECTED));
        }
        is_rejected
    }

    fn contents(&mut self, index: Index, common: Option<u64>) -> Option<Contents> {
        let contents = self.hashing.as_ref().filter(|it| it.index == index)?.answer::<D>();
        if let (Contents::Hashed { hash, .. }, Some(common)) = (&contents, common) {
            self.flaw = Some(hash ^ common);
        }
        Some(contents)
    }

    fn is_checkpoint_due(&mut self, position: &Position) -> bool {
        self.checkpoints.is_due(position, self.totals())
    }

    fn prepare_snapshot(
        &mut self,
        is_for_follower: bool,
        is_at_rest: bool,
    ) -> Option<SnapshotKind> {
        if self.import.is_some() {
            return None;
        }
        let kind = self.checkpoints.choose(is_for_follower)?;
        let has_view = || kind == SnapshotKind::Checkpoint || self.engine.records().view.is_some();
        let is_ready = is_at_rest && self.unsynced.is_none() && has_view();
        self.wanted = (!is_ready).then_some(kind);
        if is_ready {
            self.checkpoints.on_submitted(kind, self.totals());
        }
        is_ready.then_some(kind)
    }

    fn snapshot(&self) -> Later {
        let (mark, trail, view) = {
            let mut records = self.engine.records();
            (
                records.bookmarks.newest.unwrap_or_default(),
                records.bookmarks.trail,
                records.view.take(),
            )
        };
        let view = view.filter(|_| self.checkpoints.is_exporting);
        let head = Head { mark, is_export: view.is_some() };
        if head.is_export {
            info!("{}", self.about("exports its rows for a member that lacks earlier commands"));
        }
        let (view, engine, subject) = (Mutex::new(view), Arc::clone(&self.engine), self.about(""));
        let reserve = 4 * self.options.log_bytes as u64;
        let abandon = Arc::clone(&self.abandon);
        Later::new(move |mut sink| {
            snapshot::write(&head, &mut sink)?;
            if !head.is_export {
                return Ok(());
            }
            let view = view.lock().unwrap_or_else(PoisonError::into_inner).take().ok_or(Full)?;
            let store = &mut |bytes: &[u8]| sink.write(bytes).is_ok();
            write_rows(view, &engine, reserve, store).map_err(|Unexported { why, is_full }| {
                if !is_full {
                    abandon();
                }
                if !engine.is_cancelled() {
                    error!("{subject}cannot be exported, so a member cannot catch up: {why}");
                }
                Full
            })?;
            // This follows the rows, so a reader that does not know it can stop before it.
            snapshot::write(&trail, &mut sink)
        })
    }

    fn on_snapshot(&mut self, stored: Option<Index>) {
        self.checkpoints.on_saved(stored);
    }
}

impl<D: Database> Drop for Keeper<D> {
    fn drop(&mut self) {
        self.engine.close();
    }
}

fn about(folder: &Path, predicate: &str) -> String {
    format!("the database in {} {predicate}", folder.display())
}

fn read_head<D: Database>(source: &mut impl Source) -> Result<Head, String> {
    let head: Head =
        snapshot::read(source).map_err(|_| "the snapshot is not that of a database")?;
    versions::check::<D>(head.mark.version).map_err(|why| format!("the snapshot {why}"))?;
    Ok(head)
}

fn skip_rest(source: &mut dyn Source) -> Result<(), String> {
    let mut buffer = vec![0; SKIPPED_BYTES];
    while let Some(left @ 1..) = source.left() {
        let length = usize::try_from(left).map_or(buffer.len(), |left| left.min(buffer.len()));
        source.read(&mut buffer[..length]).map_err(|_| "the snapshot cannot be read")?;
    }
    Ok(())
}

/// After a crash, commands that took this long are executed again.
const MAX_UNSYNCED: Ticks = Ticks(500_000);
const SKIPPED_BYTES: usize = 1 << 20;
const EXPORT_REJECTED: &str = "is sent again and again to a member that does not keep it. If that \
    member runs an older build, upgrade it: its log says why it stops";
const NO_EXPORT: &str = "the leader's snapshot holds no rows";
