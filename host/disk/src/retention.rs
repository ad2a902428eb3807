//! Decides how long segments stay after a snapshot has covered them.
//!
//! They serve members that lag, so they stay until every member holds them. But the whole log keeps to a
//! budget, and leaves space for the next snapshot. A start deletes them all.

use std::collections::VecDeque;

use coracle::Index;

/// A segment that is no longer written.
#[derive(Clone, Copy)]
pub(crate) struct FullSegment {
    pub(crate) number: u64,
    pub(crate) bytes: u64,
    /// The highest index in it or before it.
    pub(crate) highest: Index,
}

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

/// The covered segments, oldest first.
#[derive(Default)]
pub(crate) struct Covered(VecDeque<FullSegment>);

impl Covered {
    pub(crate) fn extend(&mut self, segments: impl Iterator<Item = FullSegment>) {
        self.0.extend(segments);
    }

    /// The index that every member must hold for the oldest segment to go.
    pub(crate) fn released_at(&self) -> Option<Index> {
        self.0.front().map(|oldest| oldest.highest)
    }

    /// Removes the segments that must go, and returns them. `uncovered` is the size of the other
    /// segments, and `spare` how many bytes are free beyond what a long log needs, or lacking if negative.
    pub(crate) fn release(
        &mut self,
        retention: Retention,
        uncovered: u64,
        mut spare: i128,
    ) -> Vec<FullSegment> {
        let mut bytes = uncovered + self.0.iter().map(|covered| covered.bytes).sum::<u64>();
        let mut released = Vec::new();
        while let Some(oldest) = self.0.pop_front_if(|oldest| {
            oldest.highest <= retention.held || bytes > retention.budget || spare < 0
        }) {
            bytes -= oldest.bytes;
            spare += i128::from(oldest.bytes);
            released.push(oldest);
        }
        released
    }

    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = FullSegment> {
        self.0.drain(..)
    }
}
