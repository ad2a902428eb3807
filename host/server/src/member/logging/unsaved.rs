//! Warns when there is no space for a snapshot of the node's own state.

use coracle::{Counters, NodeId, Storage};
use log::warn;

use super::HANDS_OVER;
use crate::guards::fault::Fault;
use crate::storage::HostStorage;

/// The state of the warning.
pub struct Unsaved {
    refused: u32,
    /// The number of saved snapshots at the time of the warning, until another is saved.
    saved_at_warning: Option<u32>,
    /// A snapshot that cannot be restored counts as refused too, but has its own alarm.
    bad_snapshot: Fault,
}

impl Unsaved {
    pub const fn new(counters: &Counters, bad_snapshot: Fault) -> Self {
        Self { refused: counters.snapshots_refused, saved_at_warning: None, bad_snapshot }
    }

    /// Warns once, since the node retries constantly, and logs when there is space again.
    pub fn update(&mut self, id: NodeId, counters: &Counters, storage: &HostStorage) {
        let is_durable = storage.is_durable();
        let Counters { snapshots_saved: saved, snapshots_refused: refused, .. } = *counters;
        if self.saved_at_warning.take_if(|before| *before != saved).is_some() {
            let place = if is_durable { "disk" } else { "memory" };
            warn!("Node {id} has saved a snapshot again: its {place} has room");
        }
        if std::mem::replace(&mut self.refused, refused) != refused
            && self.saved_at_warning.is_none()
            && self.bad_snapshot.get().is_none()
            && !storage.is_snapshot_abandoned()
        {
            self.saved_at_warning = Some(saved);
            if !is_durable {
                return warn!(
                    "Node {id} cannot hold a snapshot of its state in memory: no blank node can catch up from \
                     it, and it accepts no commands once its log is full. Free memory, raise \
                     `Server::snapshot_bytes` or give it a data directory"
                );
            }
            warn!(
                "Node {id} has no room on its disk for the next snapshot: it accepts no commands once its log is \
                 full. It keeps checking for free space{HANDS_OVER}"
            );
        }
    }
}
