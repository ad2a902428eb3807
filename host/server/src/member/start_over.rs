//! Replaces a node that cannot continue with a blank one, in the same process.

use std::io;

use coracle::{Condition, NodeError, Violation};
use coracle_disk::DiskError;
use log::warn;

use super::{End, Member};
use crate::addressing::place;
use crate::platform::ThreadMachine;
use crate::settings::{Settings, Start};

impl<M: ThreadMachine> Member<M> {
    /// Discards the data of a halted node, if its settings allow that. Otherwise fails its commands
    /// and reads, since no leader will ever answer them.
    #[cold]
    pub(super) fn start_over_if_halted(&mut self) -> io::Result<()> {
        if self.node.raft().condition() != Condition::Halted {
            return Ok(());
        }
        let is_contradicted = self.node.raft().contradicted_by().is_some();
        if !self.settings.starts_over || is_contradicted {
            let why = &if is_contradicted { CONTRADICTED } else { HALTED }.into();
            self.commands.fail_all(why);
            self.reads.fail_all(why);
            return Ok(());
        }
        let (id, last) = (self.roster.id, self.node.raft().last().index);
        warn!("Node {id} gives up its data, up to index {last}, and starts over");
        self.replace_node()
    }

    /// Handles a node that has stopped permanently.
    ///
    /// # Errors
    /// The reason that it stopped, unless a blank node has replaced it, or it was removed anyway.
    #[cold]
    pub(super) fn on_stopped(&mut self, error: &NodeError<DiskError>) -> io::Result<()> {
        match error {
            NodeError::Violation(Violation::RolledBack) => self.on_rolled_back(),
            // The cluster may use later commands as soon as its last old member is gone.
            NodeError::Violation(Violation::Level | Violation::Undecodable)
                if self.node.raft().is_removed() =>
            {
                self.end = Some(End::Removed);
                Ok(())
            }
            NodeError::Dead if self.end.is_some() => Ok(()),
            NodeError::Violation(Violation::Undecodable) => {
                let (id, index) = (self.roster.id, self.node.raft().applied().next());
                Err(io::Error::other(format!("node {id} stops before index {index}: {error}")))
            }
            _ => Err(io::Error::other(error.to_string())),
        }
    }

    /// Treats the node like one that has lost its disk.
    fn on_rolled_back(&mut self) -> io::Result<()> {
        let (id, last) = (self.roster.id, self.node.raft().last().index);
        let mut what = format!(
            "{id} went back in time: its log ends at index {last}, before entries that it has acknowledged, so it \
             was restored from an earlier copy or cloned"
        );
        if let Some(path) = &self.settings.data_dir {
            let aside = self.environment.set_aside(path).map_err(io::Error::other)?;
            what = format!("{what}. Its files move to {}", aside.display());
        }
        // Joining again would displace the original, if this is a copy of a member that still runs.
        let raft = self.node.raft();
        let listed = raft.configuration().find(raft.member()).and_then(|it| place(&it.address));
        // Right after a start, a member that listens on all addresses has not chosen its own yet.
        let (moving, others) = (&mut self.maintenance.moving, self.contacts.addresses());
        let own = moving.address().or_else(|| moving.toward(others, self.environment.network()));
        if let Some(listed) = listed.filter(|listed| Some(*listed) != own) {
            return Err(io::Error::other(format!(
                "node {what}. The cluster knows node {id} at {listed}: if it still runs there, give this copy \
                 another id. Otherwise start it again, and it joins as a new member"
            )));
        }
        if self.constructor.is_none() {
            return Err(io::Error::other(format!(
                "node {what}. Start it again, and it joins as a new member"
            )));
        }
        warn!("Node {what}. It joins again as a new member");
        self.settings.is_first_start = false;
        self.maintenance.other_cluster.allow_rejoining();
        self.replace_node()
    }

    /// The new node is empty, so pending reads are restarted.
    fn replace_node(&mut self) -> io::Result<()> {
        let Some(constructor) = &self.constructor else { return Ok(()) };
        let mut blank = |settings: &Settings| {
            let (own, environment) = (self.maintenance.moving.address(), &mut *self.environment);
            let start = Start { machine: constructor(), worker: self.worker.as_deref() };
            settings.node(&self.roster, own, start, environment, &mut self.random)
        };
        if self.settings.data_dir.is_some() {
            // The old node must release the directory first.
            self.node = blank(&Settings { data_dir: None, ..self.settings.clone() })?;
        }
        self.node = blank(&self.settings)?;
        self.node.storage_mut().tell_time(self.now);
        self.prepare_node()?;
        self.reads.retry_all();
        self.waiting.release_all();
        self.restart_logger();
        Ok(())
    }
}

const HALTED: &str = "this node has halted: too many other nodes have restarted without their data, so \
    the cluster can never elect a leader again (see `coracle recover`)";
const CONTRADICTED: &str = "this node has halted: the leader lacks committed changes that it has, and it \
    keeps them for the operator (see `coracle health`)";
