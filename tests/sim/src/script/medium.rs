//! Script control of a disk: how many writes complete, and how many survive a crash.

use crate::disk::{Disk, News};

impl Disk {
    /// The number of pending writes.
    pub(crate) fn waiting(&self) -> u64 {
        self.journal.len() as u64
    }

    /// Completes the next `count` writes.
    pub(crate) fn sync_some(&mut self, count: u64) -> Vec<News> {
        self.sync(self.synced + count)
    }

    /// Completes the next `count` writes without notifying the node, and loses the rest.
    pub(crate) fn keep_only(&mut self, count: u64) {
        let _nobody_hears = self.sync_some(count);
        self.lose();
    }
}
