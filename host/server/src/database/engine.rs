//! The user's database, as the member's thread, the worker and the readers share it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError, RwLock};

use coracle::{Incarnation, Index, Source};
use log::debug;

use super::batch::{Apply, Batch};
use super::bookmarks::{Bookmarks, Mark, Responses};
use super::space::{Shortage, Space};
use super::trail::Trail;
use super::watch::{Findings, ProgressCounter};
use super::{Commands, Database, rows};
use crate::database_files::{TORN, markers};
use crate::failure::{Failure, member_ended};
use crate::guards::fault::caught;
use crate::guards::hash::mix;
use crate::service::{Build, Queued, Run, digest};
use crate::snapshot;

pub struct Engine<D: Database> {
    /// `None` before the start and after the end. Only an import needs the exclusive lock.
    database: RwLock<Option<D>>,
    folder: OnceLock<PathBuf>,
    /// False until the database has been checked, and during an import.
    is_served: AtomicBool,
    is_closing: AtomicBool,
    records: Mutex<Records<D>>,
    /// Present while the member runs. It keeps the directory locked.
    free_space: RwLock<Option<FreeSpace>>,
    pub importing: ProgressCounter,
    pub exporting: ProgressCounter,
}

/// Returns the free space of a disk, if that is known.
pub type FreeSpace = Box<dyn Fn() -> Option<u64> + Send + Sync>;

/// The results of the transactions so far. The member's thread uses it between two jobs.
pub struct Records<D: Database> {
    pub bookmarks: Bookmarks,
    /// Whether a bookmark has been read back since the start.
    pub is_verified: bool,
    /// Whether anything has been written since the start.
    pub has_written: bool,
    /// The size of all commands and bookmarks since the start, and the number of transactions.
    pub bytes: u64,
    pub transactions: u64,
    /// The view that the last transaction was asked for.
    pub view: Option<D::View>,
    pub findings: Findings,
    /// The size of its files at the last check.
    data_bytes: u64,
    /// Present if the last transaction did not fit.
    shortage: Option<Shortage>,
    /// The corruption found while reading rows, until an import or a comparison has succeeded.
    corruption: Option<String>,
}

/// Why a transaction has failed.
enum Failed {
    /// The database has returned this error, and promises that nothing remains.
    Undone { why: String, is_full: bool },
    /// Its commands may have taken effect.
    Other(String),
}

impl Failed {
    fn why(self) -> String {
        let (Self::Undone { why, .. } | Self::Other(why)) = self;
        why
    }
}

impl<T: Into<String>> From<T> for Failed {
    fn from(why: T) -> Self {
        Self::Other(why.into())
    }
}

/// The options of one transaction.
#[derive(Clone, Copy)]
pub struct Plan {
    pub owner: Incarnation,
    pub must_sync: bool,
    pub wants_view: bool,
    pub is_recovery: bool,
    /// The last entry of the stored snapshot.
    pub covered: Index,
    /// These replace those of the trail.
    pub flaw: Option<u64>,
    pub is_suspect: Option<bool>,
}

impl<D: Database> Engine<D> {
    pub fn new() -> Self {
        let records = Records {
            bookmarks: Bookmarks::default(),
            is_verified: false,
            has_written: false,
            bytes: 0,
            transactions: 0,
            view: None,
            findings: Findings::default(),
            data_bytes: 0,
            shortage: None,
            corruption: None,
        };
        Self {
            database: RwLock::new(None),
            folder: OnceLock::new(),
            is_served: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            records: Mutex::new(records),
            free_space: RwLock::new(None),
            importing: ProgressCounter::default(),
            exporting: ProgressCounter::default(),
        }
    }

    /// Takes the opened database, and returns the responses of `owner` after entry `covered`.
    pub fn open(
        &self,
        database: D,
        folder: &Path,
        owner: Option<Incarnation>,
        covered: Index,
    ) -> Result<Responses, String> {
        let (bookmarks, responses) = read_bookmarks(&database, owner, covered)?;
        self.records().bookmarks = bookmarks;
        if markers::is_set(folder, markers::DAMAGED)? {
            self.records().corruption = Some("its data was found damaged before this start".into());
        }
        self.folder.get_or_init(|| folder.to_owned());
        *self.database.write().unwrap_or_else(PoisonError::into_inner) = Some(database);
        Ok(responses)
    }

    pub fn records(&self) -> MutexGuard<'_, Records<D>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn serve(&self, is_served: bool) {
        self.is_served.store(is_served, Ordering::SeqCst);
    }

    /// Makes imports and exports give up.
    pub fn cancel(&self) {
        self.is_closing.store(true, Ordering::SeqCst);
    }

    pub fn is_cancelled(&self) -> bool {
        self.is_closing.load(Ordering::SeqCst)
    }

    /// Waits for a running transaction, and drops the database.
    pub fn close(&self) {
        self.cancel();
        let database = self.database.write().unwrap_or_else(PoisonError::into_inner).take();
        self.records().view = None;
        drop(database);
        self.measure_with(None);
    }

    /// Begins a view for a reader.
    pub fn view(&self) -> Result<D::View, Failure> {
        let guard = self.database.try_read().ok();
        let database = guard.as_deref().and_then(Option::as_ref);
        let is_served = self.is_served.load(Ordering::SeqCst);
        let why = match database.filter(|_| is_served && !self.is_cancelled()) {
            Some(database) => match database.view() {
                Ok(view) => return Ok(view),
                Err(why) => format!("the database gives no view: {why}").into(),
            },
            None if self.is_cancelled() => member_ended(),
            None => "this node is still importing a snapshot: retry, or ask another".into(),
        };
        Err(Failure::Refused(why))
    }

    pub fn folder(&self) -> Result<&Path, String> {
        Ok(self.folder.get().ok_or(CLOSED)?)
    }

    pub fn free(&self) -> Option<u64> {
        self.free_space.read().unwrap_or_else(PoisonError::into_inner).as_ref()?()
    }

    pub fn measure_with(&self, free_space: Option<FreeSpace>) {
        *self.free_space.write().unwrap_or_else(PoisonError::into_inner) = free_space;
    }

    pub fn space_with(&self, free: u64) -> Space {
        Space::of(free, self.records().data_bytes)
    }

    fn space(&self) -> Space {
        let least = if self.records().shortage.is_some() { Space::Short } else { Space::Plenty };
        self.free().map_or(Space::Plenty, |free| self.space_with(free).max(least))
    }

    /// Measures the files and the disk, and looks for damage that shows without reading the rows.
    pub fn check(&self) {
        if self.space() >= Space::Short {
            caught(|| self.release_space()).flatten().unwrap_or_else(|why| debug!("{why}"));
        }
        let damage = caught(|| self.find_damage()).flatten().err();
        let (space, free) = (self.space(), self.free());
        let Records { findings, shortage, corruption, .. } = &mut *self.records();
        let may_fit = shortage.as_mut().zip(free).is_none_or(|(it, free)| it.is_retry_due(free));
        findings.blocked.take_if(|_| space < Space::Out && may_fit);
        (findings.space, findings.damage) = (space, damage.or_else(|| corruption.clone()));
    }

    fn release_space(&self) -> Result<(), String> {
        let guard = self.database.read().unwrap_or_else(PoisonError::into_inner);
        let released = guard.as_ref().ok_or(CLOSED)?.release_space();
        released.map_err(|why| format!("the database releases no space: {why}"))
    }

    /// Records whether an export has found the data damaged.
    pub fn on_exported<T>(&self, outcome: super::Result<T>) -> super::Result<T> {
        outcome.inspect_err(|why| {
            if why.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::InvalidData) {
                self.note_corruption(Some(format!("its data is damaged: {why}")));
            }
        })
    }

    /// Raises or clears the alarm for damaged rows, also for later starts.
    pub fn note_corruption(&self, why: Option<String>) {
        let mut records = self.records();
        if let Some(folder) = self.folder.get()
            && records.corruption.is_some() != why.is_some()
        {
            let change = if why.is_some() { markers::set } else { markers::clear };
            if let Err(error) = change(folder, markers::DAMAGED) {
                log::warn!(
                    "{} cannot be changed: {error}",
                    folder.join(markers::DAMAGED).display()
                );
            }
        }
        records.corruption = why;
    }

    fn find_damage(&self) -> Result<(), String> {
        let bytes = markers::data_bytes(self.folder()?)
            .map_err(|why| format!("its folder cannot be listed: {why}"))?;
        if bytes == 0 && self.records().data_bytes > 0 {
            return Err("its files were deleted".to_owned());
        }
        self.records().data_bytes = bytes;
        let guard = self.database.read().unwrap_or_else(PoisonError::into_inner);
        let database = guard.as_ref().ok_or(CLOSED)?;
        database.view().map_err(|why| format!("it gives no view: {why}"))?;
        let (found, _) = read_bookmarks(database, None, Index::ZERO)?;
        let is_unchanged = found.newest == self.records().bookmarks.newest;
        is_unchanged.ok_or_else(|| "its last bookmark was deleted or replaced".to_owned())
    }

    /// Executes commands in one transaction. If the disk has no space for that, they stay in the run.
    pub fn transact(&self, run: &mut Run<'_>, plan: Plan) -> Result<(), String> {
        let before = self.records().bookmarks.newest;
        let outcome = match self.space() {
            Space::Out if run.has_commands() => {
                Err(Failed::Undone { why: "the rest is kept for the log".into(), is_full: false })
            }
            _ => self.transact_from(run, plan, None),
        };
        let is_full = matches!(outcome, Err(Failed::Undone { is_full: true, .. }));
        let shortage = self.free().filter(|_| is_full).map(Shortage::new);
        self.records().shortage = shortage;
        let space = self.space();
        self.records().findings.space = space;
        let why = match outcome {
            Err(Failed::Undone { why, .. }) if space >= Space::Short => why,
            other => return other.map_err(Failed::why),
        };
        let guard = self.database.read().unwrap_or_else(PoisonError::into_inner);
        let database = guard.as_ref().ok_or(CLOSED)?;
        let (bookmarks, _) = read_bookmarks(database, Some(plan.owner), plan.covered)
            .map_err(|unread| format!("{why}; {unread}"))?;
        if bookmarks.newest != before {
            return Err(why);
        }
        run.rewind();
        let mut records = self.records();
        (records.bookmarks, records.findings.blocked) = (bookmarks, Some(why));
        Ok(())
    }

    /// Like `transact`, but the database may be at an entry that no bookmark names.
    fn transact_from(
        &self,
        run: &mut Run<'_>,
        plan: Plan,
        at: Option<Index>,
    ) -> Result<(), Failed> {
        let guard = self.database.read().unwrap_or_else(PoisonError::into_inner);
        let database = guard.as_ref().ok_or(CLOSED)?;
        // The member's thread must not wait for a slow command.
        let mut bookmarks = {
            let mut records = self.records();
            (records.view, records.has_written) = (None, true);
            std::mem::take(&mut records.bookmarks)
        };
        bookmarks.release(plan.covered);
        let (before, mut stored) = (bookmarks.newest.unwrap_or_default(), None);
        let build = Build::of::<Commands<D>>().0;
        let mut execute = |apply: Apply<'_, D>| {
            let trail = &mut bookmarks.trail;
            trail.flaw = plan.flaw.unwrap_or(trail.flaw);
            trail.is_suspect = plan.is_suspect.unwrap_or(trail.is_suspect);
            run.execute::<Commands<D>>(&mut |command, Queued { entry, builds, .. }| {
                let (response, changes) = apply(command)?;
                trail.add(entry.index, *builds, build, mix(digest(&response), changes));
                Ok(response)
            })?;
            let mark = Mark {
                version: D::VERSION,
                owner: plan.owner,
                sequence: before.sequence + 1,
                last: run
                    .executed
                    .last()
                    .map(|(entry, _)| entry.index)
                    .or(at)
                    .unwrap_or(before.last),
                is_recovery: plan.is_recovery,
            };
            let bookmark = bookmarks.add(mark, &run.executed);
            stored = Some(run.bytes + bookmark.bytes.len());
            Ok(bookmark)
        };
        if let Err(why) = database.apply(Batch::new(plan.must_sync, &mut execute)) {
            let newest = bookmarks.newest.filter(|_| stored.is_some() && !run.executed.is_empty());
            self.check_rollback(database, newest).map_err(|torn| format!("{why}; {torn}"))?;
            let kind = why.downcast_ref().map(io::Error::kind);
            let is_full = kind == Some(io::ErrorKind::StorageFull);
            return Err(Failed::Undone { why: why.to_string(), is_full });
        }
        let bytes = stored.ok_or("`apply` has not run its batch, or has ignored its error")?;
        if !self.records().is_verified {
            let (found, _) = read_bookmarks(database, None, Index::ZERO)?;
            if found.newest != bookmarks.newest {
                return Err(UNSTORED.into());
            }
            self.mark(markers::USED)?;
        }
        let view = plan.wants_view.then(|| database.view()).transpose();
        let view = view.map_err(|why| format!("the database gives no view: {why}"))?;
        let mut records = self.records();
        (records.bookmarks, records.view, records.is_verified) = (bookmarks, view, true);
        records.bytes += bytes as u64;
        records.transactions += 1;
        Ok(())
    }

    /// Checks that a transaction which has failed has not stored its bookmark. Otherwise the next
    /// start would answer its commands, which may have had no effect.
    fn check_rollback(&self, database: &D, failed: Option<Mark>) -> Result<(), String> {
        if failed.is_none() || read_bookmarks(database, None, Index::ZERO)?.0.newest != failed {
            return Ok(());
        }
        self.mark(markers::TORN)?;
        Err(format!("the database {TORN}"))
    }

    fn mark(&self, name: &str) -> Result<(), String> {
        let folder = self.folder()?;
        markers::set(folder, name)
            .map_err(|why| format!("{} cannot be written: {why}", folder.join(name).display()))
    }

    /// Replaces the data by rows that hold the commands up to `plan.covered`, durably.
    pub fn import(
        &self,
        version: u32,
        mut source: &mut dyn Source,
        plan: Plan,
    ) -> Result<(), String> {
        {
            let mut guard = self.database.write().unwrap_or_else(PoisonError::into_inner);
            let database = guard.as_mut().ok_or(CLOSED)?;
            self.records().has_written = true;
            let is_cancelled = || self.importing.except(|| self.is_cancelled());
            self.importing
                .during(|| caught(|| rows::import(database, version, source, &is_cancelled)))
                .map_err(|why| format!("its import has panicked: {why}"))?
                .map_err(|why| format!("its import has failed: {why}"))?;
            // The import may have deleted the bookmarks, or copied those of another member.
            let (mut bookmarks, _) = read_bookmarks(database, None, Index::ZERO)?;
            // The exports and backups of earlier releases have no trail.
            bookmarks.trail = match source.left() {
                Some(1..) => snapshot::read(&mut source).map_err(|_| "the export is damaged")?,
                Some(0) | None => Trail::default(),
            };
            let mut records = self.records();
            (records.bookmarks, records.shortage) = (bookmarks, None);
        }
        self.note_corruption(None);
        self.sync_at(Plan { must_sync: true, ..plan }, Some(plan.covered))
    }

    /// Runs a transaction without commands.
    pub fn sync_at(&self, plan: Plan, at: Option<Index>) -> Result<(), String> {
        caught(|| self.transact_from(&mut Run::new([].into(), &mut || true), plan, at))
            .map_err(|why| format!("it has panicked: {why}"))?
            .map_err(Failed::why)
    }
}

fn read_bookmarks<D: Database>(
    database: &D,
    owner: Option<Incarnation>,
    covered: Index,
) -> Result<(Bookmarks, Responses), String> {
    let stored =
        database.bookmarks().map_err(|why| format!("its bookmarks cannot be read: {why}"))?;
    Bookmarks::read(stored, owner, covered)
}

const CLOSED: &str = "the database is closed";
const UNSTORED: &str = "`bookmarks` lacks the last bookmark: `apply` must store it, and commit";

#[cfg(test)]
mod tests;
