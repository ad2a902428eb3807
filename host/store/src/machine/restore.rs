//! Replaces the state with a snapshot's, on the caller's thread or on another.

use std::mem;
use std::sync::{Arc, Mutex, PoisonError};

use coracle::internal::Restorer;
use coracle::{BadSnapshot, Source, StateMachine, Time};

use super::Store;
use super::progress::Counted;
use super::snapshot::{self, Restored};

/// Where another thread leaves the state that it has read.
pub(super) type Slot = Arc<Mutex<Option<Restored>>>;

/// See [`restoring_in_background`](super::StoreSettings::restoring_in_background).
#[derive(Clone, Copy)]
pub(super) struct Background {
    pub(super) least_bytes: u64,
    pub(super) on_freed: fn(),
}

impl Store {
    pub(super) fn restore_now(&mut self, source: &mut impl Source) -> Result<(), BadSnapshot> {
        // The old keys are freed first, so the two states never take memory together.
        drop(self.take_state());
        let restored = snapshot::read(&mut Counted::source(source, self.observer.as_ref()))?;
        self.adopt(restored);
        Ok(())
    }

    pub(super) fn restorer(&mut self, bytes: u64) -> Option<Restorer> {
        let items = self.len() as u64 + (self.history.end() - self.history.first());
        let bytes = bytes + self.used_bytes() + items * ITEM_BYTES;
        let on_freed = self.background.filter(|it| bytes >= it.least_bytes)?.on_freed;
        let (old, observer, slot) = (self.take_state(), self.observer.clone(), Slot::default());
        self.restoring = Some(Arc::clone(&slot));
        Some(Box::new(move |mut source| {
            drop(old);
            on_freed();
            let restored = snapshot::read(&mut Counted::source(&mut source, observer.as_ref()))?;
            *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(restored);
            Ok(())
        }))
    }

    /// # Panics
    /// If the restorer has not succeeded. Going on without keys would corrupt this member.
    pub(super) fn adopt_restored(&mut self) {
        let slot = self.restoring.take();
        let restored = slot.and_then(|it| it.lock().unwrap_or_else(PoisonError::into_inner).take());
        self.adopt(restored.expect("the storage confirms an install only after its restore"));
    }

    /// Checks that the store is not the empty stand-in of one that is being restored.
    #[inline]
    pub(super) fn assert_restored(&self) {
        assert!(self.restoring.is_none(), "the store is used while it is being restored");
    }

    /// Empties the store but for what is local to this node, and returns the old state.
    fn take_state(&mut self) -> Box<Self> {
        let empty = Self {
            memory: self.memory,
            history_bytes: self.history_bytes,
            observer: self.observer.take(),
            background: self.background,
            small: self.small,
            era: self.era.clone(),
            history: self.history.interrupted(self.era.moment().index.0),
            exports: mem::take(&mut self.exports),
            receipts: mem::take(&mut self.receipts),
            ..Self::new(self.init, self.configured)
        };
        Box::new(mem::replace(self, empty))
    }

    fn adopt(&mut self, restored: Restored) {
        self.function = restored.function;
        self.records = restored.records;
        self.uploads = restored.uploads;
        self.capacity = restored.capacity;
        self.origin = restored.origin;
        self.has_level_3 = restored.has_level_3;
        self.tracking = restored.tracking;
        self.lead(Time(0));
    }
}

/// Freeing a key or a change takes about as long as reading this many bytes of small keys.
const ITEM_BYTES: u64 = 32;
