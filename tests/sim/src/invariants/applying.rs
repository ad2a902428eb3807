//! The state machine checks of invariants 2 and 11.

use coracle::{EntryId, Index};

use super::{Annals, Chronicle, Verdict, View, ensure};
use crate::machine::{OperationId, Taken};

/// Where an operation took effect, and with what result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Application {
    /// The entry that it was applied from.
    pub index: Index,
    /// The resulting value.
    pub value: u64,
}

impl Annals {
    /// Invariant 2: machines that applied the same entries have the same state. Skipping, repeating
    /// or reordering an entry changes the digest permanently.
    pub(super) fn on_applied(&mut self, view: &View, digest: u64) -> Verdict {
        let first = *self.states.entry(view.applied).or_insert(digest);
        ensure(2, first == digest, || {
            format!(
                "the machine of {} after entry {} is another than elsewhere",
                view.member.id, view.applied
            )
        })
    }
}

impl Chronicle {
    /// Invariant 11: records an applied operation, which no machine may apply from another entry or
    /// with another result.
    ///
    /// # Errors
    /// The operation that took effect twice.
    pub fn take(&mut self, taken: Taken, index: Index) -> Verdict {
        let application = Application { index, value: taken.value };
        let first = *self.taken.entry(taken.operation).or_insert(application);
        ensure(11, first == application, || {
            format!(
                "operation {} took effect at entry {} as {} and at entry {index} as {}",
                taken.operation.0, first.index, first.value, taken.value
            )
        })
    }

    /// Invariant 11: checks the entry and result reported to a client.
    ///
    /// # Errors
    /// An answer that no machine has given.
    pub fn told(&self, operation: OperationId, entry: EntryId, value: u64) -> Verdict {
        let told = Application { index: entry.index, value };
        let taken = self.application(operation);
        ensure(11, taken == Some(told), || {
            format!("a client was told {told:?} of operation {}, which is {taken:?}", operation.0)
        })
    }

    /// Where an operation took effect.
    #[must_use]
    pub fn application(&self, operation: OperationId) -> Option<Application> {
        self.taken.get(&operation).copied()
    }
}
