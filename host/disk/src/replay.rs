//! Applies a log that is longer than the node's memory, at its start.

use std::io;

use coracle::{Index, Node, Part, Platform, RaftOf};

use crate::disk::Disk;
use crate::entry::{fitting, walk};
use crate::error::{DiskError, RaftError, StartError};
use crate::files::Files;
use crate::recovered::Recovered;

/// The entries of a long log. All but the latest are read from the disk a second time, so that they are
/// not in memory together with the restored state.
pub struct Replay {
    older: Box<dyn Iterator<Item = Result<Vec<u8>, DiskError>>>,
    last_older: Index,
    latest: Vec<u8>,
    directory: String,
}

impl<F: Files> Disk<F> {
    /// Frees `recovered`, and returns what [`Recovered::replay`] would have applied to this node.
    #[doc(hidden)] // For `coracle-server`.
    pub fn prepare_replay<P: Platform, const MEMBERS: usize>(
        &self,
        recovered: Recovered,
        raft: &RaftOf<P, MEMBERS>,
    ) -> Replay {
        let (bytes, last) = recovered.older_entries::<P, MEMBERS>(raft);
        Replay {
            older: Box::new(self.entries.runs(recovered.base.index, last)),
            last_older: last,
            latest: recovered.run[bytes..].to_vec(),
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
        self,
        node: &mut Node<P, MEMBERS, SESSIONS, PENDING>,
    ) -> Result<(), StartError> {
        let fail = |error| StartError::Raft { directory: self.directory.clone(), error };
        for run in self.older {
            apply_older(&run.map_err(StartError::Disk)?, node).map_err(fail)?;
        }
        // Encoded entries have no index, so a gap would shift all later ones.
        if node.raft().last().index != self.last_older {
            let error = io::Error::new(io::ErrorKind::InvalidData, "entries are missing");
            return Err(StartError::Disk(DiskError::io(self.directory, "read", error)));
        }
        load_latest(&self.latest, node).map_err(fail)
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
        let (older, latest) = self.run.split_at(self.older_entries::<P, MEMBERS>(node.raft()).0);
        apply_older(older, node)?;
        load_latest(latest, node)
    }

    /// The size and the last index of the committed entries that do not stay in the node's log.
    fn older_entries<P: Platform, const MEMBERS: usize>(
        &self,
        raft: &RaftOf<P, MEMBERS>,
    ) -> (usize, Index) {
        let commit = self.hard.map_or(Index::ZERO, |hard| hard.commit);
        // Half of the log is certain to fit.
        let members = raft.configuration().members.iter();
        let servers = members.filter(|it| !it.is_witness() && it.part != Part::Learner);
        let logs = servers.map(|it| it.sizes.log).chain([raft.sizes().log]);
        let bytes = logs.clone().map(|log| log.bytes() / 2).min().unwrap_or(0);
        let slots = logs.map(|log| log.slots() as u64 / 2).min().unwrap_or(0);
        let (mut dropped, mut last) = (0, self.base.index);
        for entry in walk(&self.run, self.base.index.next()).flatten() {
            let fits =
                self.run.len() - dropped <= bytes && self.last.index.since(entry.id.index) < slots;
            if fits || entry.id.index > commit {
                break;
            }
            (dropped, last) = (dropped + entry.bytes.len(), entry.id.index);
        }
        (dropped, last)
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

fn load_latest<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
    run: &[u8],
    node: &mut Node<P, MEMBERS, SESSIONS, PENDING>,
) -> Result<(), RaftError> {
    node.recover_entries(|_, load| load(run))?;
    Ok(node.replay_loaded()?)
}

/// More than the largest entry.
const REPLAY_BYTES: usize = 128 << 10;
