//! Decides how long segments stay after a snapshot has covered them.
//!
//! They serve members that lag, so they stay until every member holds them. But the whole log keeps to a
//! budget, and leaves space for the next snapshot. A start deletes them all.

use std::collections::VecDeque;

use coracle::Index;

/// The node's limits on keeping covered segments.
#[derive(Clone, Copy, Default)]
pub(crate) struct Retention {
    /// If the node wants a long log: the free bytes that this needs.
    pub(crate) space: Option<u64>,
    /// The most bytes that the whole log may take with covered segments.
    pub(crate) budget: u64,
    /// Every member holds the entries up to here.
    pub(crate) held: Index,
}

/// The covered segments, oldest first, each with the highest index in it or before it.
#[derive(Default)]
pub(crate) struct Covered(VecDeque<(u64, Index)>);

impl Covered {
    pub(crate) fn extend(&mut self, segments: impl Iterator<Item = (u64, Index)>) {
        self.0.extend(segments);
    }

    /// The index that every member must hold for the oldest segment to go.
    pub(crate) fn released_at(&self) -> Option<Index> {
        self.0.front().map(|(_, highest)| *highest)
    }

    /// Removes the segments that must go, and returns their numbers. `newest` is the segment being
    /// written, and `spare` how many bytes are free beyond what a long log needs, or lacking if negative.
    pub(crate) fn release(
        &mut self,
        retention: Retention,
        (newest, segment_bytes): (u64, u64),
        mut spare: i128,
    ) -> Vec<u64> {
        let mut released = Vec::new();
        while let Some(&(number, highest)) = self.0.front() {
            let bytes = (newest + 1 - number) * segment_bytes;
            if highest > retention.held && bytes <= retention.budget && spare >= 0 {
                break;
            }
            self.0.pop_front();
            spare += i128::from(segment_bytes);
            released.push(number);
        }
        released
    }

    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = u64> {
        self.0.drain(..).map(|(number, _)| number)
    }
}
