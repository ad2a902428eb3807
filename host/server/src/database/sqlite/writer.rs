//! The one connection that runs commands and migrations.

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use log::warn;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, Error, ErrorCode, OptionalExtension, ffi};

use super::changes::{self, Changes};
use super::rules::{Hooked, Rules, Scope, Verdict, flaw_in_layout};
use super::{Refusal, Schema, Sqlite, tables};
use crate::database::{Batch, Result};

pub struct Writer {
    db: Hooked,
    rules: Rules,
    changes: Changes,
    /// The write-ahead log.
    log: PathBuf,
    /// Whether a statement of this batch has the word `ROLLBACK`. A rollback removes new ones from
    /// the schema.
    may_roll_back: Cell<bool>,
}

/// A command's response, and the hash of its changes.
type Outcome<S> = (std::result::Result<<S as Schema>::Response, Refusal>, u64);

impl Writer {
    pub fn open(file: &Path) -> Result<Self> {
        let db = Connection::open(file)?;
        // Without `auto_vacuum`, a `DELETE` would not give a full disk any space back. Without
        // `fullfsync`, macOS leaves synced data in the drive's cache. Without `temp_store`, a
        // command would need space in a temporary directory, which nothing watches.
        db.execute_batch(
            "PRAGMA auto_vacuum = FULL;
             PRAGMA journal_mode = WAL;
             PRAGMA journal_size_limit = 8388608;
             PRAGMA synchronous = NORMAL;
             PRAGMA fullfsync = ON;
             PRAGMA checkpoint_fullfsync = ON;
             PRAGMA temp_store = MEMORY;
             CREATE TABLE IF NOT EXISTS coracle_bookmarks (key INTEGER PRIMARY KEY, bytes BLOB NOT NULL);
             CREATE TEMP TABLE coracle_scratch (key INTEGER PRIMARY KEY)",
        )?;
        db.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
        let (changes, (db, rules)) = (Changes::install(&db)?, Rules::install(db)?);
        let mut log = file.as_os_str().to_owned();
        log.push("-wal");
        let writer = Self { db, rules, changes, log: log.into(), may_roll_back: Cell::new(false) };
        writer.trim_log();
        tables::create_sequence(&writer.db)?;
        Ok(writer)
    }

    pub fn connection(&self) -> &Connection {
        &self.db
    }

    /// Runs the schema in a new file, and refuses a file that was created with another.
    pub fn create(&self, sql: &str, hash: u32) -> Result<()> {
        match self.db.pragma_query_value(None, "user_version", |row| row.get::<_, u32>(0))? {
            0 => {}
            found => return (found == hash).ok_or_else(|| EDITED.into()),
        }
        self.db.pragma_update(None, "foreign_keys", true)?;
        let transaction = self.db.unchecked_transaction()?;
        let (outcome, verdict) = self.rules.judge(Scope::Unwatched, || self.db.execute_batch(sql));
        let flaw = match outcome {
            Ok(()) => flaw_in_layout(&self.db, &tables::all(&self.db)?)?,
            Err(why) => Some(verdict.forbidden.unwrap_or_else(|| why.to_string())),
        };
        if let Some(why) = flaw {
            return Err(format!("its schema has failed: {why}").into());
        }
        self.db.pragma_update(None, "user_version", hash)?;
        Ok(transaction.commit()?)
    }

    /// Prepares the connection for commands.
    pub fn prepare(&self) -> Result<()> {
        changes::watch(&self.db, &tables::all(&self.db)?)?;
        // Without spilling only a commit writes, so no command sees a full disk, or can ignore it.
        self.db.execute_batch("PRAGMA foreign_keys = ON; PRAGMA cache_spill = OFF")?;
        Ok(self.db.busy_timeout(LOCK_WAIT)?)
    }

    /// Moves the write-ahead log into the database, unless a view still needs it.
    pub fn empty_log(&self) -> Result<()> {
        self.db.busy_timeout(VIEW_WAIT)?;
        let emptied = self.db.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)");
        self.db.busy_timeout(LOCK_WAIT)?;
        Ok(emptied?)
    }

    pub fn apply<S: Schema>(&self, batch: Batch<'_, Sqlite<S>>) -> Result<()> {
        let must_sync = batch.must_sync();
        if must_sync {
            self.db.pragma_update(None, "synchronous", "FULL")?;
        }
        let outcome = self.transact(batch);
        self.rules.reset();
        let rolled_back =
            if self.db.is_autocommit() { Ok(()) } else { self.db.execute_batch("ROLLBACK") };
        // No error may follow a commit, and these cost only time or space.
        let execute_or_warn = |sql| {
            self.db.execute_batch(sql).unwrap_or_else(|why| warn!("`{sql}` has failed: {why}"));
        };
        if must_sync {
            execute_or_warn("PRAGMA synchronous = NORMAL");
        }
        match outcome {
            Ok(true) => execute_or_warn("PRAGMA wal_checkpoint(PASSIVE)"),
            Ok(false) => {}
            Err(why) if why.downcast_ref().is_some_and(is_full) => {
                self.trim_log();
                return Err(io::Error::new(io::ErrorKind::StorageFull, why).into());
            }
            Err(why) => return Err(why),
        }
        Ok(rolled_back?)
    }

    /// Frees what an unfinished transaction has added to the write-ahead log. A checkpoint cannot: it
    /// needs space itself, and waits for the readers.
    fn trim_log(&self) {
        let trim = || -> Result<()> {
            let page: u32 = self.db.pragma_query_value(None, "page_size", |row| row.get(0))?;
            let frames: u32 =
                self.db.query_row("PRAGMA wal_checkpoint(NOOP)", [], |row| row.get(1))?;
            let committed =
                LOG_HEADER_BYTES + u64::from(frames) * (FRAME_HEADER_BYTES + u64::from(page));
            // SQLite has no lock on this file, which closing it would release.
            let log = File::options().write(true).open(&self.log)?;
            Ok(log.set_len(committed.min(log.metadata()?.len()))?)
        };
        trim().unwrap_or_else(|why| warn!("{} cannot be shortened: {why}", self.log.display()));
    }

    /// Returns whether a command has freed space.
    fn transact<S: Schema>(&self, batch: Batch<'_, Sqlite<S>>) -> Result<bool> {
        self.db.execute_batch("BEGIN IMMEDIATE")?;
        self.may_roll_back.set(false);
        let mut done = Vec::new();
        let bookmark = batch.run_hashed(&mut |command| {
            let outcome = self.run::<S>(&command, Scope::Watched)?;
            if self.db.is_autocommit() {
                self.repeat::<S>(&done)?;
            } else if outcome.0.is_ok() {
                done.push((command, outcome.1));
            }
            Ok(outcome)
        })?;
        self.execute(
            "REPLACE INTO coracle_bookmarks VALUES (?1, ?2)",
            (bookmark.key(), bookmark.bytes()),
        )?;
        let obsolete = bookmark.obsolete();
        if !obsolete.is_empty() {
            self.execute(
                "DELETE FROM coracle_bookmarks WHERE key >= ?1 AND key < ?2",
                [obsolete.start, obsolete.end],
            )?;
        }
        self.db.execute_batch("COMMIT")?;
        Ok(done.iter().any(|(command, _)| S::frees_space(command)))
    }

    /// Begins the transaction again, after a command has rolled these back.
    fn repeat<S: Schema>(&self, done: &[(S::Command, u64)]) -> Result<()> {
        self.db.execute_batch("BEGIN IMMEDIATE")?;
        for (command, changes) in done {
            if !matches!(self.run::<S>(command, Scope::Watched)?, (Ok(_), again) if again == *changes)
            {
                return Err("an earlier command had another effect when it was repeated".into());
            }
        }
        Ok(())
    }

    /// Runs a command in a savepoint. If it rolls the transaction back, none is open afterwards.
    fn run<S: Schema>(&self, command: &S::Command, scope: Scope) -> Result<Outcome<S>> {
        self.execute("SAVEPOINT coracle_command", [])?;
        let is_watched = scope == Scope::Watched;
        if !is_watched {
            changes::watch(&self.db, &[])?;
        }
        // This resets `last_insert_rowid` and `changes`, which would tell of earlier commands.
        self.execute("REPLACE INTO coracle_scratch VALUES (0)", [])?;
        let layout = self.layout_version()?;
        self.changes.take();
        let (response, verdict) = self.rules.judge(scope, || S::apply(&self.db, command));
        let Verdict { forbidden, alters_table, creates_trigger, has_ended_transaction, .. } =
            verdict;
        self.may_roll_back.update(|may| may || verdict.mentions_rollback);
        let mut response = match response {
            Ok(_) if has_ended_transaction => Err(Refusal::Constraint(ROLLED_BACK.to_owned())),
            Ok(response) => Ok(response),
            Err(error) => Err(refusal(error, forbidden)?),
        };
        if has_ended_transaction {
            // A savepoint of the command may have begun another.
            if !self.db.is_autocommit() {
                self.db.execute_batch("ROLLBACK")?;
            }
            // SQLite also rolls back after an error of the disk or the memory, which `apply` may hide.
            let asks = "SELECT 1 FROM sqlite_schema WHERE instr(lower(sql), 'rollback')";
            if !self.may_roll_back.get() && !self.db.prepare(asks)?.exists([])? {
                return Err(IGNORED.into());
            }
            return Ok((response, 0));
        }
        if response.is_ok() && (!is_watched || creates_trigger || self.layout_version()? != layout)
        {
            let tables = tables::all(&self.db)?;
            match flaw_in_layout(&self.db, &tables)? {
                Some(why) => response = Err(Refusal::Forbidden(why)),
                None => changes::watch(&self.db, &tables)?,
            }
        }
        if response.is_ok() && !is_watched {
            match self.find_orphan() {
                Ok(None) => {}
                Ok(Some(table)) => {
                    let why = format!("FOREIGN KEY constraint failed in `{table}`");
                    response = Err(Refusal::Constraint(why));
                }
                Err(error) => response = Err(refusal(error, None)?),
            }
        }
        if response.is_err() || alters_table {
            self.execute("ROLLBACK TO coracle_command", [])?;
        }
        self.execute("RELEASE coracle_command", [])?;
        if alters_table {
            return self.migrate::<S>(command);
        }
        let changes = if response.is_ok() { self.changes.take() } else { 0 };
        Ok((response, changes))
    }

    /// Runs a command that alters or drops a table. With foreign keys, rebuilding a table would delete
    /// the rows that refer to it. Their pragma does nothing inside a transaction.
    fn migrate<S: Schema>(&self, command: &S::Command) -> Result<Outcome<S>> {
        self.db.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, false)?;
        let outcome = self.run::<S>(command, Scope::Unwatched);
        self.db.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
        outcome
    }

    /// The first table with a row that violates a foreign key.
    fn find_orphan(&self) -> rusqlite::Result<Option<String>> {
        // The order of the tables differs after an import, and so would the response.
        let names = "SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name";
        let check = |name: &String| {
            let query = "SELECT \"table\" FROM pragma_foreign_key_check(?1)";
            self.db.query_row(query, [name], |row| row.get(0)).optional().transpose()
        };
        tables::texts(&self.db, names)?.iter().find_map(check).transpose()
    }

    fn layout_version(&self) -> rusqlite::Result<i64> {
        // The comment keeps a command from finding this in the cache, past the authorizer.
        self.db.prepare_cached("PRAGMA schema_version -- coracle")?.query_row([], |row| row.get(0))
    }

    fn execute(&self, sql: &str, parameters: impl rusqlite::Params) -> rusqlite::Result<()> {
        self.db.prepare_cached(sql)?.execute(parameters).map(drop)
    }
}

/// Turns an error that every member gets into a response. Any other stops this member.
fn refusal(error: Error, forbidden: Option<String>) -> rusqlite::Result<Refusal> {
    use ErrorCode as E;

    // Only a statement that is not in the cache fails with its text and an offset.
    let error = match error {
        Error::SqlInputError { error, msg, .. } => Error::SqliteFailure(error, Some(msg)),
        other => other,
    };
    match error.sqlite_error_code() {
        Some(E::ConstraintViolation) => Ok(Refusal::Constraint(error.to_string())),
        None
        | Some(
            E::Unknown
            | E::AuthorizationForStatementDenied
            | E::TypeMismatch
            | E::TooBig
            | E::ParameterOutOfRange
            | E::DatabaseLocked
            | E::OperationAborted
            | E::ApiMisuse,
        ) => Ok(forbidden.map_or_else(|| Refusal::Failed(error.to_string()), Refusal::Forbidden)),
        Some(_) => Err(error),
    }
}

fn is_full(error: &Error) -> bool {
    matches!(error.sqlite_extended_error_code(), Some(ffi::SQLITE_FULL | ffi::SQLITE_IOERR_SHMSIZE))
}

const EDITED: &str = "it was created with another text in `Schema::SQL`: put the earlier text back, and \
    change the tables with a new command. An empty directory does not help, since the others refuse this build";
/// Another program that holds the write lock stalls the member, and does not stop it.
const LOCK_WAIT: Duration = Duration::from_hours(24);
const VIEW_WAIT: Duration = Duration::from_millis(100);
const IGNORED: &str = "SQLite has rolled the transaction back, as it does when the disk or the memory \
    fails, and `apply` has not returned that error";
/// From SQLite's file format.
const LOG_HEADER_BYTES: u64 = 32;
const FRAME_HEADER_BYTES: u64 = 24;
const ROLLED_BACK: &str = "one of its statements has rolled the transaction back";
const CACHED_STATEMENTS: usize = 128;
