//! The nodes' portraits, and the entries that they have discarded.

use std::collections::BTreeMap;

use coracle::NodeId;
use serde::Serialize;

use crate::sightings::portrait::{Cell, FULL_SPEED, Portrait};

/// The latest portrait of each node, and those that browsers have not received yet.
#[derive(Default)]
pub struct Gallery {
    latest: BTreeMap<NodeId, Framed>,
    /// Portraits that were replaced since the last batch.
    superseded: Vec<Framed>,
    /// When the newest portrait was taken, and its speed.
    speed: Option<(u64, u32)>,
    has_changed: bool,
}

/// A portrait, as it appears in the stream.
#[derive(Clone, Serialize)]
pub struct Framed {
    id: u32,
    #[serde(flatten)]
    portrait: Portrait,
    /// The entries that a leader has overwritten, at most one per index.
    discarded: Vec<Cell>,
    #[serde(skip)]
    is_sent: bool,
}

impl Gallery {
    /// Records a node's new state, and returns the entries that it has just discarded.
    pub fn add(&mut self, id: NodeId, portrait: Portrait) -> Vec<Cell> {
        let (mut discarded, mut newly_discarded) = (Vec::new(), Vec::new());
        if let Some(before) = self.latest.remove(&id) {
            if before.portrait.outline.epoch == portrait.outline.epoch {
                newly_discarded = overwritten(&before.portrait, &portrait);
                let oldest = portrait.entries.first().map_or(0, |cell| cell.index);
                let stays = |old: &&Cell| {
                    old.index >= oldest && newly_discarded.iter().all(|new| new.index != old.index)
                };
                discarded
                    .extend(before.discarded.iter().filter(stays).chain(&newly_discarded).cloned());
            }
            if !before.is_sent && self.superseded.len() < MAX_SUPERSEDED {
                self.superseded.push(before);
            }
        }
        self.speed = self.speed.max(Some((portrait.at_us, portrait.outline.speed)));
        self.latest.insert(id, Framed { id: id.0, portrait, discarded, is_sent: false });
        self.has_changed = true;
        newly_discarded
    }

    /// The speed of the nodes' clocks.
    pub fn speed(&self) -> u32 {
        self.speed.map_or(FULL_SPEED, |(_, speed)| speed)
    }

    /// Forgets the nodes that have left.
    pub fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.latest.retain(|id, _| is_member(*id));
    }

    /// The portraits since the last call, if there are any. Each batch has the latest of every node,
    /// so a browser may miss one.
    pub fn take_batch(&mut self) -> Option<Vec<Framed>> {
        if !std::mem::take(&mut self.has_changed) {
            return None;
        }
        let mut batch = std::mem::take(&mut self.superseded);
        for framed in self.latest.values_mut() {
            framed.is_sent = true;
            batch.push(framed.clone());
        }
        Some(batch)
    }
}

/// The entries that a later leader has overwritten (section 5.3).
fn overwritten(before: &Portrait, now: &Portrait) -> Vec<Cell> {
    let is_gone = |old: &&Cell| match now.entries.iter().find(|new| new.index == old.index) {
        Some(new) => new.term != old.term,
        // A log that is merely shorter has lost its unsynced end in a crash.
        None => old.index > now.outline.last && now.outline.last_term > before.outline.last_term,
    };
    before.entries.iter().filter(is_gone).cloned().collect()
}

const MAX_SUPERSEDED: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sightings::portrait::{Kind, Outline};

    fn log(epoch: u64, terms: &[u64]) -> Portrait {
        let cell = |(index, term): (u64, &u64)| Cell {
            index,
            term: *term,
            kind: Kind::Command,
            command: None,
            is_repeat: false,
        };
        let entries: Vec<Cell> = (1..).zip(terms).map(cell).collect();
        let (last, last_term) = entries.last().map_or((0, 0), |cell| (cell.index, cell.term));
        let outline = Outline { epoch, last, last_term, ..Outline::default() };
        Portrait { outline, entries, ..Portrait::default() }
    }

    #[test]
    fn only_a_later_leader_makes_an_entry_count_as_discarded() {
        let mut gallery = Gallery::default();
        let mut discards = |epoch, terms: &[u64]| -> Vec<u64> {
            gallery.add(NodeId(1), log(epoch, terms)).iter().map(|cell| cell.index).collect()
        };
        assert!(discards(7, &[1, 1, 1, 1, 1]).is_empty());
        assert!(discards(7, &[1, 1, 1, 1]).is_empty(), "a crash");
        assert_eq!(discards(7, &[1, 1, 2]), [3, 4]);
        assert!(discards(7, &[1, 1, 2, 2]).is_empty());
        assert!(discards(8, &[3]).is_empty(), "another cluster");
        let batch = gallery.take_batch().unwrap();
        let kept: Vec<usize> = batch.iter().map(|framed| framed.discarded.len()).collect();
        assert_eq!(kept, [0, 0, 2, 2, 0]);
        assert!(gallery.take_batch().is_none());
    }
}
