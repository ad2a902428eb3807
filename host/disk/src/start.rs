//! Starts a node from its directory in one call.

use std::path::Path;

use coracle::internal::RaftInternals;
use coracle::rand_core::Rng;
use coracle::{
    Memory, Node, NodeId, Options as NodeOptions, Platform, Raft, RaftOf, RecoverError, Seal,
    SetupError,
};

use crate::disk::{Disk, News};
use crate::error::{DiskError, RaftError, StartError};
use crate::files::{Directory, Files};
use crate::format::Identity;
use crate::options::Options;
use crate::recovered::{Load, Recovered};

impl Disk<Directory> {
    /// Starts a node from its directory, creating that if needed. If it is empty, the node is new.
    /// Otherwise it resumes with everything that it acknowledged, and restores its snapshot if
    /// there is one.
    ///
    /// - The cluster and the id come from the options. Another node's directory is refused.
    /// - `parts` are the log's memory, the random number generator and the seal.
    /// - `machine` is the initial state machine.
    /// - `wake` is called from another thread when the disk has completed work. Pass that on to the
    ///   node with [`tell_node`](Self::tell_node).
    ///
    /// See the [crate documentation](crate#example) for a complete program.
    ///
    /// # Errors
    /// Any [`StartError`] leaves acknowledged data unchanged.
    pub fn start_node<P, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
        path: impl AsRef<Path>,
        members: (&NodeOptions, &[NodeId]),
        parts: (P::Memory, P::Random, P::Seal),
        machine: P::Machine,
        wake: impl Fn() + Send + 'static,
    ) -> Result<Node<P, MEMBERS, SESSIONS, PENDING>, StartError>
    where
        P: Platform<Storage = Self>,
    {
        let (memory, mut random, seal) = parts;
        let options = Options::new(members.0.datagram, random.next_u64());
        let files = Directory::take(path.as_ref()).map_err(StartError::Disk)?;
        Self::start_node_on((files, options), members, (memory, random, seal), machine, wake)
    }
}

impl<F: Files> Disk<F> {
    /// Like [`start_node`](Disk::start_node), with custom files or directory options.
    ///
    /// # Errors
    /// Any [`StartError`] leaves acknowledged data unchanged.
    pub fn start_node_on<P, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
        (files, disk_options): (F, Options),
        (options, others): (&NodeOptions, &[NodeId]),
        parts: (P::Memory, P::Random, P::Seal),
        machine: P::Machine,
        wake: impl Fn() + Send + 'static,
    ) -> Result<Node<P, MEMBERS, SESSIONS, PENDING>, StartError>
    where
        P: Platform<Storage = Self>,
    {
        let directory = files.path("");
        let identity = Identity::new(options.cluster, options.id);
        let opened = Self::open_loading(Load::UnlessLong, files, identity, disk_options, wake);
        let (disk, recovered) = opened.map_err(StartError::Disk)?;
        let raft: Result<RaftOf<P, MEMBERS>, _> = disk.raft(&recovered, options, others, parts);
        let raft = raft.map_err(|error| StartError::Raft { directory, error })?;
        let contents = recovered.snapshot.as_ref().map(|kept| disk.reader(kept)).transpose();
        let contents = contents.map_err(StartError::Disk)?;
        let replay = disk.needs_replay().then(|| disk.prepare_replay(recovered));
        let mut node: Node<P, MEMBERS, SESSIONS, PENDING> = Node::new(raft, disk, machine);
        if let Some(mut contents) = contents
            && node.restore(&mut contents).is_err()
        {
            return Err(contents.into_error());
        }
        replay.map(|replay| replay.apply(&mut node)).transpose()?;
        Ok(node)
    }

    /// Like [`Recovered::raft`], but loads no entries if the disk [needs a replay](Self::needs_replay).
    /// Restore the snapshot then, and call [`Recovered::replay`].
    ///
    /// # Errors
    /// [`RaftError`]. Nothing has changed.
    pub fn raft<M: Memory, R: Rng, S: Seal, const N: usize>(
        &self,
        recovered: &Recovered,
        options: &NodeOptions,
        others: &[NodeId],
        parts: (M, R, S),
    ) -> Result<Raft<M, R, S, N>, RaftError> {
        if self.needs_replay() {
            recovered.empty_raft(options, others, parts)
        } else {
            recovered.raft(options, others, parts)
        }
    }

    /// Tells a node which writes have become durable, and whether its snapshot was saved. Also
    /// frees an incoming snapshot that the node has abandoned. Call it on every turn of the event
    /// loop, before polling the node.
    ///
    /// # Errors
    /// If a write has failed. The node must stop.
    pub fn tell_node<P, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>(
        node: &mut Node<P, MEMBERS, SESSIONS, PENDING>,
    ) -> Result<(), DiskError>
    where
        P: Platform<Storage = Self>,
    {
        // An installed snapshot is reported through its receipt.
        let News { durable, saved, is_installed: _ } = node.storage_mut().take_news()?;
        if let Some(receipt) = durable {
            node.durable(receipt);
        }
        if let Some(outcome) = saved {
            node.saved(outcome);
        }
        if !node.raft().is_receiving_snapshot() {
            node.storage_mut().discard_staged();
        }
        Ok(())
    }
}

impl Recovered {
    /// Creates a [`Raft`] from the stored state, or a new one if nothing was ever acknowledged.
    /// This is for storages that wrap a [`Disk`]. If there is a snapshot, call
    /// [`coracle::Node::restore`] next. A directory that may have a long log needs [`Disk::raft`].
    ///
    /// # Errors
    /// [`RaftError`]. Nothing has changed.
    pub fn raft<M: Memory, R: Rng, S: Seal, const N: usize>(
        &self,
        options: &NodeOptions,
        others: &[NodeId],
        parts: (M, R, S),
    ) -> Result<Raft<M, R, S, N>, RaftError> {
        let mut raft = self.empty_raft(options, others, parts)?;
        raft.recover_run(&self.run)?;
        Ok(raft)
    }

    fn empty_raft<M: Memory, R: Rng, S: Seal, const N: usize>(
        &self,
        options: &NodeOptions,
        others: &[NodeId],
        (memory, random, seal): (M, R, S),
    ) -> Result<Raft<M, R, S, N>, RaftError> {
        Ok(match self.saved() {
            None => Raft::new(options, others, memory, random, seal)?,
            Some(saved) => Raft::recover(options, others, memory, random, seal, &saved)?,
        })
    }
}

impl From<SetupError> for RaftError {
    fn from(error: SetupError) -> Self {
        Self::Setup(error)
    }
}

/// A shrunken log or datagram size is a setup error, whenever it is detected.
impl From<RecoverError> for RaftError {
    fn from(error: RecoverError) -> Self {
        match error {
            RecoverError::Shrunk(error) => Self::Setup(error),
            error => Self::Entries(error),
        }
    }
}
