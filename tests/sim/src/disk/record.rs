//! A small witness's record, which is its entire stored state and is replaced atomically.

use coracle::{
    EntryId, Epoch, HardState, Incarnation, Index, MemberId, NodeId, Term, WITNESS_RECORD,
};

use super::{Disk, DiskError, News, Work};

/// An encoded record.
pub type Record = [u8; WITNESS_RECORD];

impl Disk {
    /// Submits a replacement record. Returns its number if it is not durable yet; the node is then
    /// notified later.
    ///
    /// # Errors
    /// The node must stop; either the old or the new record is durable.
    pub fn write_record(&mut self, record: Record) -> Result<Option<u64>, DiskError> {
        self.counts.writes += 1;
        if self.chance_of(self.habits.failing) {
            self.counts.failed += 1;
            return Err(DiskError::Refused);
        }
        let at_once = self.is_at_once();
        self.push(None, Work::Record(record));
        let is_done = self.begin(at_once)?;
        Ok((!is_done).then_some(self.submitted))
    }

    /// Makes a record durable.
    pub(super) fn keep_record(&mut self, record: Record) {
        let (hard, seen) = read(&record);
        self.remember_witness(hard, seen);
        self.durable.record = Some(record);
        if let Some(witness) = &mut self.witness {
            witness.write(Some(hard), Index(1), &[]);
        }
        self.untold.push(News::Recorded(self.synced));
    }

    /// Records a witness's state, whether it is on disk or only in memory.
    pub fn remember_witness(&mut self, hard: HardState, seen: EntryId) {
        (self.durable.hard, self.durable.seen) = (Some(hard), Some(seen));
    }
}

/// Decodes a record independently of the core.
fn read(record: &Record) -> (HardState, EntryId) {
    let number = |place: usize| {
        let bytes = record.iter().skip(8 * place).take(8).rev();
        bytes.fold(0, |number, byte| number << 8 | u64::from(*byte))
    };
    let vote =
        MemberId { id: NodeId((number(0) >> 32) as u32), incarnation: Incarnation(number(4)) };
    let hard = HardState {
        incarnation: Incarnation(number(1)),
        epoch: Epoch(number(2)),
        term: Term(number(3)),
        vote: (vote.incarnation.0 != 0).then_some(vote),
        commit: Index::ZERO,
    };
    (hard, EntryId { term: Term(number(5)), index: Index(number(6)) })
}
