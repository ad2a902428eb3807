//! How long writes have been pending.

use coracle::{Receipt, Ticks};

use super::clock::Clock;

/// The last write that was submitted, and when the disk last made progress.
#[derive(Default)]
pub struct Unwritten(Option<(Receipt, Ticks)>);

impl Unwritten {
    /// Records a submitted write.
    pub fn hand_over(&mut self, receipt: Receipt, clock: Clock) {
        let since = self.0.map_or_else(|| clock.now(), |(_, since)| since);
        self.0 = Some((receipt, since));
    }

    /// Records that this write and all before it are durable.
    pub fn on_durable(&mut self, durable: Receipt, clock: Clock) {
        self.0 = self.0.filter(|(last, _)| *last != durable).map(|(last, _)| (last, clock.now()));
    }

    /// Records that the disk's thread is at work on the oldest of them.
    pub fn on_progress(&mut self, clock: Clock) {
        self.0 = self.0.map(|(last, _)| (last, clock.now()));
    }

    pub fn span(&self, clock: Clock) -> Ticks {
        clock.since(self.0.map(|(_, since)| since))
    }
}
