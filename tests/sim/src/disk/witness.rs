//! An observer of disk writes, used to compare real storage with the model.

use std::fmt::Debug;

use coracle::{HardState, Index};

use super::{Durable, Snapshot};

/// Receives everything that becomes durable on a disk, in order.
pub trait Witness: Debug {
    /// Stores the hard state, if it changed, and entries that replace the log from `first` onwards.
    fn write(&mut self, hard: Option<HardState>, first: Index, run: &[u8]);

    /// Saves the node's own snapshot and drops the entries up to its base.
    fn save(&mut self, snapshot: &Snapshot);

    /// Replaces the snapshot and all entries with a leader's snapshot.
    fn install(&mut self, snapshot: &Snapshot);

    /// Replaces the disk with an empty one.
    fn wipe(&mut self);

    /// Checks the state from which a node starts.
    ///
    /// # Errors
    /// Describes the mismatch, which ends the run.
    fn start(&mut self, durable: &Durable) -> Result<(), String>;
}
