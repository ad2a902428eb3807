//! Reads the data of a stopped node, and sets it aside in a hidden folder of its directory, which may be a
//! mount point.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use coracle::{Epoch, Index, Status};
use coracle_disk::internal::{Ballot, Label, ReadOnly};
use coracle_disk::{Directory, DiskError, Files, Recovered};
use coracle_server::Restore;
use coracle_server::internal::{RestoreInternals, STAGING, contradicted_by, forget_stop, move_up};

use super::site::{hand_over, has_files, is_data, names_in};
use crate::os::thread;
use crate::settings::machines::cache;
use crate::system::files::{self, Owner, named};
use crate::text::print::complain;

/// How far a node's log reaches.
#[derive(Clone, Copy)]
pub struct Position {
    pub epoch: Epoch,
    pub last: Index,
    /// Whether it has committed changes that its cluster has lost.
    pub is_contradicted: bool,
}

impl From<&Status> for Position {
    fn from(status: &Status) -> Self {
        let is_contradicted = status.contradicted_by().is_some();
        Self { epoch: status.epoch, last: status.last.index, is_contradicted }
    }
}

impl Position {
    /// The position of this machine's node, from its status if it runs. `None` if it is blank.
    pub fn of_own(status: Option<&Status>, directory: &Path) -> Result<Option<Self>, DiskError> {
        match status {
            Some(status) => Ok((status.epoch != Epoch(0)).then(|| status.into())),
            None => Self::read(directory),
        }
    }

    /// Reads a directory that is not locked. `None` if it is blank.
    pub fn read(directory: &Path) -> Result<Option<Self>, DiskError> {
        if directory.exists() { Self::of(&ReadOnly::look(directory)?) } else { Ok(None) }
    }

    fn of(files: &impl Files) -> Result<Option<Self>, DiskError> {
        let position = if let Some(ballot) = Ballot::read(files)? {
            Some(Self { epoch: ballot.hard.epoch, last: ballot.seen.index, is_contradicted: false })
        } else {
            let Recovered { hard, last, .. } = Recovered::read(files)?;
            let note = hard.map(|hard| contradicted_by(files, hard.incarnation)).transpose()?;
            let is_contradicted = note.flatten().is_some();
            hard.map(|hard| Self { epoch: hard.epoch, last: last.index, is_contradicted })
        };
        Ok(position.filter(|it| it.epoch != Epoch(0)))
    }
}

/// Reads the label of a directory. A node that is writing can make that look damaged for a moment.
pub fn read_label(directory: &Path) -> Result<Option<Label>, DiskError> {
    Label::read(directory).or_else(|_| {
        thread::sleep(Duration::from_millis(100));
        Label::read(directory)
    })
}

/// Whether a directory belongs to a cluster. The files of a blank node do not count, and it may be running.
pub fn holds_cluster(directory: &Path) -> Result<bool, DiskError> {
    Ok(read_label(directory)?.is_some_and(|label| label.hard.epoch != Epoch(0)))
}

/// Whether a directory holds anything but the files of a blank node.
pub fn holds_data(directory: &Path) -> io::Result<bool> {
    Ok(has_files(directory)? && !matches!(holds_cluster(directory), Ok(false)))
}

/// Whether a node runs in a directory.
pub fn is_in_use(directory: &Path) -> bool {
    matches!(ReadOnly::look(directory), Err(DiskError::InUse(_)))
}

/// Refuses a data directory that holds data.
pub fn check_blank(directory: &Path) -> io::Result<()> {
    if !holds_data(directory)? {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} is not empty, and may hold a cluster's data; nothing was changed. Move it away, or pass \
         --data-dir DIR. To start from a backup, use `coracle restore`",
        directory.display()
    )))
}

/// Moves the files of a blank node away, so that another node can use its directory.
pub fn clear_blank(directory: &Path, account: Option<Owner>) -> io::Result<()> {
    if !has_files(directory)? {
        return Ok(());
    }
    let locked = Locked::new(directory, account)?;
    check_blank(directory)?;
    locked.move_data()
}

/// A data directory in which no node can start for as long as this exists.
pub struct Locked<'a> {
    path: &'a Path,
    directory: Directory,
}

impl<'a> Locked<'a> {
    /// Creates the directory if necessary, and gives it to the node's user.
    pub fn new(path: &'a Path, account: Option<Owner>) -> io::Result<Self> {
        hand_over(path, account)?;
        let directory = Directory::take_existing(path).map_err(explain)?;
        // The lock file may be new.
        hand_over(path, account)?;
        Ok(Self { path, directory })
    }

    pub const fn path(&self) -> &Path {
        self.path
    }

    /// Like [`Position::read`].
    pub fn position(&self) -> Result<Option<Position>, DiskError> {
        Position::of(&self.directory)
    }

    /// Has `write` fill a new directory, and only then swaps it in. No node starts between the two.
    pub fn replace<T>(&self, write: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        Restore::discard_staged(self.path)?;
        let written = write(&self.path.join(STAGING)).inspect_err(|_| {
            Restore::discard_staged(self.path)
                .unwrap_or_else(|why| complain(format_args!("warning: {why}")));
        })?;
        let swapped = self.move_data().and_then(|()| {
            move_up(self.path, &self.directory).map_err(|why| io::Error::other(why.to_string()))
        });
        let path = self.path.display();
        swapped.map(|()| written).map_err(|why| {
            io::Error::other(format!(
                "the new data is not in {path} yet ({why}): repeat the command"
            ))
        })
    }

    /// Leaves the directory blank.
    pub fn set_aside(&self) -> io::Result<()> {
        self.move_data()?;
        Restore::discard_staged(self.path)
    }

    /// A move that was interrupted continues in the same folder, so that the old data stays together.
    fn move_data(&self) -> io::Result<()> {
        let mut names = names_in(self.path)?;
        let has_data = names.iter().any(|name| is_data(name));
        names.retain(|name| is_data(name) || has_data && METADATA_FILES.contains(&name.as_str()));
        let unfinished = self.path.join(UNFINISHED);
        let is_blank = !unfinished.exists() && !holds_data(self.path)?;
        // If both have a state file, the directory holds newer data than the interrupted move.
        if unfinished.join(STATE).exists() && self.path.join(STATE).exists() {
            self.finish(&unfinished)?;
        }
        if has_data {
            files::make_directory(&unfinished, 0o750)?;
        }
        // Move the state first, since no node starts without it.
        names.sort_by_key(|name| name != STATE);
        for name in names {
            let path = self.path.join(&name);
            files::rename(&path, &unfinished.join(name)).map_err(named(&path))?;
            coracle_disk::internal::sync_directory(self.path).map_err(named(self.path))?;
        }
        match (unfinished.exists(), is_blank) {
            (false, _) => Ok(()),
            (true, true) => self.rename_numbered(&unfinished, BLANK).map(drop),
            (true, false) => self.finish(&unfinished),
        }
    }

    fn finish(&self, unfinished: &Path) -> io::Result<()> {
        let aside = self.rename_numbered(unfinished, OLD)?;
        // An operator who restores this data has abandoned its successor.
        if let Err(why) = forget_stop(&aside) {
            complain(format_args!("warning: the old data may need `coracle resume`: {why}"));
        }
        complain(format_args!(
            "The old data is in {}. Keep it until all is well.",
            aside.display()
        ));
        Ok(())
    }

    /// Gives a folder the next number of a series.
    fn rename_numbered(&self, folder: &Path, prefix: &str) -> io::Result<PathBuf> {
        let names = names_in(self.path)?;
        let numbers =
            names.iter().filter_map(|name| name.strip_prefix(prefix)?.parse::<u32>().ok());
        let last = u64::from(numbers.max().unwrap_or(0));
        let aside = self.path.join(format!("{prefix}{}", last + 1));
        files::rename(folder, &aside).map_err(named(folder))?;
        Ok(aside)
    }
}

/// Adds the remedy for a directory that is in use.
pub fn explain(error: DiskError) -> io::Error {
    match error {
        DiskError::InUse(_) => io::Error::other(format!("{error}: stop its node first")),
        other => io::Error::other(other),
    }
}

/// Marks a cluster of `init --from-config` whose machines are not registered yet.
pub const FORMING: &str = ".forming";
/// The hidden files that describe the data. The last exists only in older directories.
const METADATA_FILES: [&str; 3] = [cache::NAME, FORMING, ".ancestors"];
/// Distinct from [`OLD`], so that nobody looks for data there.
const BLANK: &str = ".blank";
const OLD: &str = ".old";
const UNFINISHED: &str = ".old.partial";
const STATE: &str = "state";
