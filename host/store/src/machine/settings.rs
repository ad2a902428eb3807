//! The settings of a store that concern only its own node.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::{Duration, Instant};

use super::exports::Exports;
use super::restore::Background;
use super::{SnapshotProgress, Store};

/// What the program and the simulators set on a [`Store`].
pub trait StoreSettings {
    /// Serves backups without threads, and times them by `clock`, so that a simulation repeats
    /// exactly. Encoding a backup then blocks the member.
    #[must_use]
    fn simulated(
        self,
        clock: impl Fn() -> Duration + Send + Sync + UnwindSafe + RefUnwindSafe + 'static,
    ) -> Self;

    /// Tells the store how many bytes of memory its node may use, so that
    /// [`health::check`](crate::health::check) can warn if they are too few for the capacity.
    #[must_use]
    fn with_memory(self, bytes: u64) -> Self;

    /// Sets the memory that this node's history may take once the store has [`mvcc`](super::mvcc) revisions. It
    /// keeps 65,536 changes or 16 MiB in any case.
    ///
    /// With `None`, it keeps as many bytes as the store's capacity, but takes at most 128 MiB until
    /// the first [compaction](super::mvcc::Command::Compact).
    #[must_use]
    fn with_history_bytes(self, bytes: Option<u64>) -> Self;

    /// Calls `observer` about once for each MiB of a snapshot that is written or restored, possibly
    /// on another thread.
    fn on_snapshot_progress(
        &mut self,
        observer: impl Fn(SnapshotProgress) + Send + Sync + UnwindSafe + RefUnwindSafe + 'static,
    );

    /// Lets the storage's thread restore a leader's snapshot, if the old and the new state together take
    /// at least `least_bytes`. The store is empty meanwhile, which a member hides from its handles, but not
    /// from a caller that holds its node.
    ///
    /// That thread calls `on_freed` between freeing the old state and reading the new one.
    #[must_use]
    fn restoring_in_background(self, least_bytes: u64, on_freed: fn()) -> Self;
}

impl StoreSettings for Store {
    fn simulated(
        self,
        clock: impl Fn() -> Duration + Send + Sync + UnwindSafe + RefUnwindSafe + 'static,
    ) -> Self {
        let origin = Instant::now();
        Self { exports: Exports::simulated(Box::new(move || origin + clock())), ..self }
    }

    fn with_memory(mut self, bytes: u64) -> Self {
        self.memory = bytes;
        self
    }

    fn with_history_bytes(mut self, bytes: Option<u64>) -> Self {
        self.history_bytes = bytes;
        self
    }

    fn on_snapshot_progress(
        &mut self,
        observer: impl Fn(SnapshotProgress) + Send + Sync + UnwindSafe + RefUnwindSafe + 'static,
    ) {
        self.observer = Some(std::sync::Arc::new(observer));
    }

    fn restoring_in_background(mut self, least_bytes: u64, on_freed: fn()) -> Self {
        self.background = Some(Background { least_bytes, on_freed });
        self
    }
}
