//! Starts a new cluster from a saved state, such as a backup.

use std::error::Error;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use chacha20::ChaCha8Rng;
use coracle::{
    Address, EntryId, Epoch, HardState, Incarnation, LogSize, Member, MemberId, Members, NodeId,
    Raft, Saved, Sizes, StateMachine, encode_members,
};
use coracle_disk::internal::{Label, is_ignored};
use coracle_disk::{Batch, Directory, DiskError, Files, Identity, Medium};
use rand_core::Rng;

use super::owner::Owner;
use super::{found, generator, options, refused};
use crate::datagram::seal::FastChecksum;
use crate::failure::Failure;
use crate::guards::standing::Renewal;
use crate::limits::DATAGRAM_BYTES;
use crate::lineage::{Lineage, NOTE, milliseconds};
use crate::platform::CLUSTER;
use crate::settings::{Settings, memory};
use crate::storage::{HostStorage, STAGING, take, write_note};

/// Creates the data directory of a new one-member cluster that holds a given state.
///
/// Start the member on it at any address. It leads alone, and others join with empty directories.
/// As after a [recovery](crate::recover), the cluster has a new epoch and no sessions, and its log
/// continues at least 2^40 entries after the old one.
#[derive(Clone, Debug)]
#[must_use]
pub struct Restore {
    path: PathBuf,
    id: NodeId,
    log_bytes: usize,
    log_entries: usize,
    owner: Option<Owner>,
    seed: Option<[u8; 32]>,
    randomizes_index: bool,
    date: SystemTime,
    ancestors: Vec<Epoch>,
    machines: Vec<String>,
}

impl Restore {
    /// Prepares to create the directory of member `id`. It must be empty or missing.
    pub fn new(path: impl Into<PathBuf>, id: u32) -> Self {
        let Settings { log_bytes, log_entries, .. } = Settings::default();
        Self {
            path: path.into(),
            id: NodeId(id),
            log_bytes,
            log_entries,
            owner: None,
            seed: None,
            randomizes_index: true,
            date: SystemTime::now(),
            ancestors: Vec::new(),
            machines: Vec::new(),
        }
    }

    /// Sets the smallest [log](crate::Server::log) that the member may be started with.
    pub const fn log(mut self, bytes: usize, entries: usize) -> Self {
        (self.log_bytes, self.log_entries) = (bytes, entries);
        self
    }

    /// Sets who gets the directory and its files if this process runs as root. The default is the
    /// owner of the directory, or of its nearest existing parent.
    pub const fn owner(mut self, user: u32, group: u32) -> Self {
        self.owner = Some(Owner { user, group });
        self
    }

    /// Draws the new cluster's ids from this seed, so that a simulation repeats exactly.
    pub(crate) const fn seed(mut self, seed: [u8; 32]) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Records this date instead of the system's.
    pub(crate) const fn date(mut self, date: SystemTime) -> Self {
        self.date = date;
        self
    }

    /// Names the clusters that the new one supersedes, the latest first, and the addresses of machines
    /// that may have been restored too.
    pub(crate) fn superseding(self, ancestors: Vec<Epoch>, machines: Vec<String>) -> Self {
        Self { ancestors, machines, ..self }
    }

    /// Continues exactly 2^40 entries after the old log, for a caller that keeps its restores apart.
    pub(crate) const fn exact(mut self) -> Self {
        self.randomizes_index = false;
        self
    }

    /// Writes the directory, and returns the new cluster's first entry. `last` is the last entry
    /// that was applied to `machine`, or a later one of the old cluster.
    ///
    /// # Errors
    /// After [`Failure::Refused`] the directory holds nothing new. After [`Failure::Unknown`] it may
    /// hold part of the state, on which a member refuses to start: move its files away and restore again.
    pub fn run<M: StateMachine>(self, machine: M, last: EntryId) -> Result<EntryId, Failure> {
        self.run_with(|_| Ok((machine, last)))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Like [`run`](Self::run), for a state machine that has files of its own. `build` creates them
    /// in the folder that it gets.
    pub(crate) fn run_with<M: StateMachine>(
        self,
        build: impl FnOnce(&Path) -> Result<(M, EntryId), Box<dyn Error>>,
    ) -> Result<EntryId, Failure> {
        let (directory, owner) = self.take_directory().map_err(refused)?;
        // A member that found a half-written directory could take it for an empty cluster.
        let staging = self.path.join(STAGING);
        let written =
            build(&staging).and_then(|(machine, last)| self.write(&staging, machine, last));
        let first = match written.and_then(|first| Ok(owner.take_tree(&staging).map(|()| first)?)) {
            Ok(first) => first,
            Err(why) => {
                return Err(match Self::discard_staged(&self.path) {
                    Ok(()) => refused(why),
                    Err(left) => refused(format!("{why}; {left}")),
                });
            }
        };
        move_up(&self.path, &directory).map_err(|error| {
            let path = self.path.display();
            Failure::unknown(format!(
                "{path} is incomplete ({error}): move its files away and restore again"
            ))
        })?;
        Ok(first)
    }

    /// Deletes what an unfinished restore has left in a data directory.
    ///
    /// # Errors
    /// If that cannot be deleted.
    pub(crate) fn discard_staged(path: &Path) -> io::Result<()> {
        let staging = path.join(STAGING);
        match fs::remove_dir_all(&staging) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                let why = format!("cannot remove {}: {error}", staging.display());
                Err(io::Error::new(error.kind(), why))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Creates and locks the directory, and checks that it is empty.
    fn take_directory(&self) -> Result<(Directory, Owner), Box<dyn Error>> {
        let path = std::path::absolute(&self.path)?;
        let missing = path.ancestors().take_while(|it| !it.exists()).count();
        let existing = path.ancestors().nth(missing).unwrap_or(&path);
        let owner = self.owner.map_or_else(|| Owner::of(existing), Ok)?;
        let directory = Directory::take(&path)?;
        let is_data = |name: &String| !is_ignored(name) && name != LOCK;
        if let Some(name) = directory.list()?.into_iter().filter(is_data).min() {
            let path = self.path.display();
            return Err(
                format!("{path} is not empty (it holds {name}): use a new directory").into()
            );
        }
        for made in path.ancestors().take(missing.max(1)) {
            owner.take(&made.canonicalize()?)?;
        }
        owner.take(&path.join(LOCK))?;
        Self::discard_staged(&path)?;
        Ok((directory, owner))
    }

    fn write<M: StateMachine>(
        &self,
        path: &Path,
        machine: M,
        last: EntryId,
    ) -> Result<EntryId, Box<dyn Error>> {
        let first = self.write_files(|| take(path), generator(self.seed)?, machine, last)?;
        let epoch = Label::read(path)?.ok_or("the new state is missing")?.hard.epoch;
        let renewal = Renewal { is_restore: true, date: milliseconds(self.date) };
        let lineage =
            Lineage::renewed(epoch, renewal, self.ancestors.clone(), self.machines.clone());
        write_note(&take(path)?, NOTE, Some(&lineage.to_string()))?;
        Ok(first)
    }

    /// Like [`run`](Self::run), but for a simulator: ignores the path and the owner. Every call
    /// of `open` must return the same files, which are empty at first.
    ///
    /// # Errors
    /// If the files are unusable. They may then hold part of the state.
    pub(crate) fn write_files<M: StateMachine, F: Files + Sync>(
        &self,
        open: impl Fn() -> Result<F, DiskError>,
        mut random: ChaCha8Rng,
        machine: M,
        last: EntryId,
    ) -> Result<EntryId, Box<dyn Error>> {
        // This recovers an imaginary survivor whose log ends at `last` and whose state is `machine`.
        let identity = Identity::new(CLUSTER, self.id);
        let (incarnation, epoch, term) = (STORED, Epoch(1), last.term);
        let hard = HardState { incarnation, epoch, term, ..HardState::default() };
        let mut disk_options = || coracle_disk::Options::new(DATAGRAM_BYTES, random.next_u64());
        let (mut medium, _) = Medium::open(open()?, identity, disk_options())?;
        medium.write(&Batch { hard: Some(hard), runs: Vec::new() })?;
        drop(medium);
        let (storage, _stepper, _) = HostStorage::stepped(open()?, identity, disk_options())?;

        let log = LogSize::new(self.log_bytes, self.log_entries);
        let member = MemberId { id: self.id, incarnation };
        let member = Member::voter(member, Sizes { datagram: DATAGRAM_BYTES, log });
        let mut space = [0; DATAGRAM_BYTES as usize];
        let length = encode_members(&[member], &mut space);
        let members = length.and_then(|length| Members::parse(space.get(..length)?));
        let saved =
            Saved { hard, applied: last.index, base: last, configuration: last.index, members };
        let (options, memory) =
            (options(identity, Address::EMPTY), memory(self.log_bytes, self.log_entries));
        let raft = Raft::recover(&options, &[], memory, random, FastChecksum, &saved)?;
        let mut node = Settings::default().assemble(raft, storage, machine);
        Ok(found(&mut node, self.randomizes_index).map_err(Failure::why)?)
    }
}

/// Moves the staged files into the data directory. A member refuses a snapshot without a hard state, so the
/// snapshot goes first and the hard state last.
///
/// # Errors
/// If one cannot be moved.
pub fn move_up(path: &Path, directory: &Directory) -> Result<(), Box<dyn Error>> {
    let staging = &path.join(STAGING);
    let names = fs::read_dir(staging)?.map(|entry| entry.map(|entry| entry.file_name()));
    let mut names = names.collect::<Result<Vec<_>, _>>()?;
    names.retain(|name| name != LOCK);
    names.sort_by_key(|name| (name != "snapshot", name == "state"));
    for name in names {
        fs::rename(staging.join(&name), path.join(&name))?;
        directory.sync_names()?;
    }
    Ok(Restore::discard_staged(path)?)
}

/// Any incarnation of a member with a disk; the new one inherits only that.
const STORED: Incarnation = Incarnation(0xd15c << 48 | 1);
const _: () = assert!(STORED.is_stored());
const LOCK: &str = "lock";
