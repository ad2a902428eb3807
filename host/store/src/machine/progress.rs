//! Reports how far a snapshot has been written or read.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use coracle::{BadSnapshot, Full, Sink, Source};

/// How far a store has got with a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotProgress {
    /// Whether it writes the snapshot. Otherwise it restores it.
    pub is_writing: bool,
    /// The bytes so far.
    pub done: u64,
    /// About how many there are in all; never less than `done`.
    pub total: u64,
}

pub(super) type Observer = Arc<dyn Fn(SnapshotProgress) + Send + Sync + UnwindSafe + RefUnwindSafe>;

/// A sink or a source that counts its bytes.
pub(super) struct Counted<'a, T> {
    inner: &'a mut T,
    observer: Option<&'a Observer>,
    progress: SnapshotProgress,
    report_at: u64,
}

impl<'a, T> Counted<'a, T> {
    pub(super) const fn sink(inner: &'a mut T, observer: Option<&'a Observer>, total: u64) -> Self {
        let progress = SnapshotProgress { is_writing: true, done: 0, total };
        Self { inner, observer, progress, report_at: 0 }
    }

    pub(super) fn source(inner: &'a mut T, observer: Option<&'a Observer>) -> Self
    where
        T: Source,
    {
        let total = inner.left().unwrap_or(0);
        let progress = SnapshotProgress { is_writing: false, done: 0, total };
        Self { inner, observer, progress, report_at: 0 }
    }

    fn count(&mut self, bytes: usize) {
        let Some(observer) = self.observer else { return };
        self.progress.done += bytes as u64;
        let SnapshotProgress { done, total, .. } = self.progress;
        if done >= self.report_at {
            self.report_at = done + STEP_BYTES;
            observer(SnapshotProgress { total: total.max(done), ..self.progress });
        }
    }
}

impl<T: Sink> Sink for Counted<'_, T> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.inner.write(bytes).inspect(|()| self.count(bytes.len()))
    }
}

impl<T: Source> Source for Counted<'_, T> {
    fn read(&mut self, into: &mut [u8]) -> Result<(), BadSnapshot> {
        self.inner.read(into).inspect(|()| self.count(into.len()))
    }

    fn left(&self) -> Option<u64> {
        self.inner.left()
    }
}

const STEP_BYTES: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use coracle::StateMachine;
    use coracle_machines::Number;
    use coracle_machines::store::Command;

    use super::*;
    use crate::machine::StoreSettings as _;
    use crate::{STANDARD_CAPACITY, Store};

    struct Buffer(Vec<u8>);

    impl Sink for Buffer {
        fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
            self.0.extend_from_slice(bytes);
            Ok(())
        }
    }

    #[test]
    fn each_snapshot_that_is_written_or_restored_is_reported_by_the_mebibyte() {
        let mut store = Store::new(Number::default(), STANDARD_CAPACITY);
        for key in 0..5000_u32 {
            store.apply(Command::Set { key: &key.to_le_bytes(), value: &[0; 500] });
        }
        let seen = Arc::new(Mutex::new(Vec::new()));
        let reports = Arc::clone(&seen);
        store.on_snapshot_progress(move |it| {
            reports.lock().unwrap().push((it.is_writing, it.done >> 20, it.total >> 20));
        });
        for _ in 0..2 {
            let mut snapshot = Buffer(Vec::new());
            store.snapshot(&mut snapshot).unwrap();
            store.restore(&mut &snapshot.0[..]).unwrap();
        }
        let expected = [true, false, true, false].map(|way| [0, 1, 2].map(|done| (way, done, 2)));
        assert_eq!(*seen.lock().unwrap(), expected.as_flattened());
    }
}
