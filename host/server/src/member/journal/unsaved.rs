//! A disk without room for a snapshot of the node's own state.

use coracle::{Counters, NodeId};
use log::warn;

use super::HANDS_OVER;

/// What was told of it.
#[derive(Default)]
pub struct Unsaved {
    refused: u32,
    /// How many snapshots had been saved when it was told that there is no room, until another one is.
    told: Option<u32>,
}

impl Unsaved {
    /// Tells it once, since the node tries again all the time, and when there is room again.
    pub fn update(&mut self, id: NodeId, counters: &Counters) {
        let Counters { snapshots_saved: saved, snapshots_refused: refused, .. } = *counters;
        if self.told.take_if(|before| *before != saved).is_some() {
            warn!("Node {id} has saved a snapshot again: its disk has room");
        }
        if std::mem::replace(&mut self.refused, refused) != refused && self.told.is_none() {
            self.told = Some(saved);
            warn!(
                "Node {id} has no room on its disk for the next snapshot: it accepts no commands once its log is \
                 full. It looks for room all the time{HANDS_OVER}"
            );
        }
    }
}
