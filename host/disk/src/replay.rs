//! Applies a log that is longer than the node's memory, at its start.

use std::io;

use coracle::internal::NodeInternals;
use coracle::{Index, Node, Part, Platform, RaftOf};

use crate::disk::Disk;
use crate::entries::Run;
use crate::entry::{fitting, walk};
use crate::error::{DiskError, RaftError, StartError};
use crate::files::Files;
use crate::recovered::Recovered;

/// The entries of a long log, which are read from the disk while they are applied. So a start needs no
/// more memory for them than the running node does.
pub struct Replay {
    runs: Box<dyn DoubleEndedIterator<Item = Result<Run, DiskError>>>,
    commit: Index,
    last: Index,
    directory: String,
}

/// Decides which entries stay in the node's log: the uncommitted ones, and the latest that fit.
struct Capacity {
    bytes: usize,
    slots: u64,
    commit: Index,
    last: Index,
}

impl<F: Files> Disk<F> {
    /// Frees `recovered`, and returns what [`Recovered::replay`] would have applied. Its entries
    /// need not be loaded.
    pub(crate) fn prepare_replay(&self, recovered: Recovered) -> Replay {
        let Recovered { hard, base, last, .. } = recovered;
        Replay {
            runs: Box::new(self.entries.runs(base.index, last.index)),
            commit: hard.map_or(Index::ZERO, |hard| hard.commit),
            last: last.index,
            directory: self.files.path(""),
        }
    }
}

impl Replay {
    /// Like [`Recovered::replay`].
    ///
    /// # Errors
    /// [`StartError`]. The node must not be used, and the directory is unchanged.
    pub fn apply<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
        mut self,
        node: &mut Node<P, MEMBERS, SESSIONS, PENDING>,
    ) -> Result<(), StartError> {
        let capacity = Capacity::of::<P, MEMBERS>(node.raft(), self.commit, self.last);
        let (first, latest) = self.take_latest(&capacity).map_err(StartError::Disk)?;
        let fail = |error| StartError::Raft { directory: self.directory.clone(), error };
        for run in self.runs {
            apply_older(&run.map_err(StartError::Disk)?.1, node).map_err(fail)?;
        }
        // Encoded entries have no index, so a gap would shift all later ones.
        if node.raft().last().index.next() != first {
            let error = io::Error::new(io::ErrorKind::InvalidData, "entries are missing");
            return Err(StartError::Disk(DiskError::io(self.directory, "read", error)));
        }
        capacity.replay(first, &latest, node).map_err(fail)
    }

    /// Reads back from the log's end until it has all entries that stay in memory.
    fn take_latest(&mut self, capacity: &Capacity) -> Result<Run, DiskError> {
        let (mut first, mut bytes, mut runs) = (self.last.next(), 0, Vec::new());
        while capacity.keeps(first, bytes)
            && let Some((from, run)) = self.runs.next_back().transpose()?
        {
            (first, bytes) = (from, bytes + run.len());
            runs.push(run);
        }
        runs.reverse();
        Ok((first, runs.concat()))
    }
}

impl Recovered {
    /// Applies the committed entries to a node that has restored the snapshot, and loads the rest.
    /// The latest ones stay in its log, for members that lag.
    ///
    /// # Errors
    /// [`RaftError`]. The node must not be used, and the directory is unchanged.
    pub fn replay<
        P: Platform,
        const MEMBERS: usize,
        const SESSIONS: usize,
        const PENDING: usize,
    >(
        &self,
        node: &mut Node<P, MEMBERS, SESSIONS, PENDING>,
    ) -> Result<(), RaftError> {
        let commit = self.hard.map_or(Index::ZERO, |hard| hard.commit);
        let capacity = Capacity::of::<P, MEMBERS>(node.raft(), commit, self.last.index);
        capacity.replay(self.base.index.next(), &self.run, node)
    }
}

impl Capacity {
    fn of<P: Platform, const MEMBERS: usize>(
        raft: &RaftOf<P, MEMBERS>,
        commit: Index,
        last: Index,
    ) -> Self {
        // Half of the log is certain to fit.
        let members = raft.configuration().members.iter();
        let servers = members.filter(|it| !it.is_witness() && it.part != Part::Learner);
        let logs = servers.map(|it| it.sizes.log).chain([raft.sizes().log]);
        let bytes = logs.clone().map(|log| log.bytes() / 2).min().unwrap_or(0);
        let slots = logs.map(|log| log.slots() as u64 / 2).min().unwrap_or(0);
        Self { bytes, slots, commit, last }
    }

    /// Whether the entries from `first` on, which take this many bytes, stay in the log.
    fn keeps(&self, first: Index, bytes: usize) -> bool {
        first > self.commit || bytes <= self.bytes && self.last.since(first) < self.slots
    }

    /// Applies and loads the end of the log, which begins at `first`.
    fn replay<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
        &self,
        first: Index,
        run: &[u8],
        node: &mut Node<P, MEMBERS, SESSIONS, PENDING>,
    ) -> Result<(), RaftError> {
        let mut dropped = 0;
        for entry in walk(run, first).flatten() {
            if self.keeps(entry.id.index, run.len() - dropped) {
                break;
            }
            dropped += entry.bytes.len();
        }
        let (older, latest) = run.split_at(dropped);
        apply_older(older, node)?;
        node.recover_entries(|_, load| load(latest))?;
        Ok(node.replay_loaded()?)
    }
}

fn apply_older<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
    mut run: &[u8],
    node: &mut Node<P, MEMBERS, SESSIONS, PENDING>,
) -> Result<(), RaftError> {
    while !run.is_empty() {
        // The log validates all of a run, however little of it fits.
        let (now, rest) = run.split_at(fitting(run, REPLAY_BYTES).0);
        node.replay(now)?;
        run = rest;
    }
    Ok(())
}

/// More than the largest entry.
const REPLAY_BYTES: usize = 128 << 10;
