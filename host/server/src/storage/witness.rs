//! The storage of a witness: its vote, with or without a directory. It has no entries or snapshots.

use coracle::{Persisted, Receipt, Ticks, Write};
use coracle_disk::internal::WitnessDisk;
use coracle_disk::{DiskError, News};

use super::clock::Clock;
use super::notes::Notes;
use super::unwritten::Unwritten;

/// A witness's directory, if it has one.
#[derive(Default)]
pub struct Ballots {
    disk: Option<WitnessDisk>,
    pub(super) notes: Option<Notes>,
    unwritten: Unwritten,
    pub(super) clock: Clock,
}

impl Ballots {
    /// Stores the vote in this directory.
    pub fn on(disk: WitnessDisk, notes: Notes) -> Self {
        Self { disk: Some(disk), notes: Some(notes), ..Self::default() }
    }

    pub const fn is_durable(&self) -> bool {
        self.disk.is_some()
    }

    pub fn unwritten_for(&self) -> Ticks {
        self.unwritten.span(self.clock)
    }

    pub fn take_news(&mut self) -> Result<News, DiskError> {
        let Some(disk) = &self.disk else { return Ok(News::default()) };
        let durable = disk.take_durable()?;
        if let Some(durable) = durable {
            self.unwritten.on_durable(durable, self.clock);
        }
        Ok(News { durable, ..News::default() })
    }

    pub fn persist(&mut self, write: &Write<'_>, receipt: Receipt) -> Result<Persisted, DiskError> {
        let Some(disk) = &self.disk else { return Ok(Persisted::Done) };
        self.unwritten.hand_over(receipt, self.clock);
        disk.submit(write, receipt)?;
        Ok(Persisted::Submitted)
    }
}
