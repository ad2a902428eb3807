//! In-memory snapshots for members without a directory, written by another thread.

use std::any::Any;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::thread;

use coracle::{Contents, Full, Place, SaveOutcome, Saving, Sink, SnapshotName, Staging, Summary};
use coracle_disk::Later;

use super::area::Area;

/// The current snapshot, and a leader's while its chunks arrive.
pub struct Snapshots {
    /// The maximum size of each.
    most: usize,
    kept: Area,
    staged: Option<(SnapshotName, Area)>,
    /// The next one, while another thread writes it.
    next: Option<Receiver<Option<Written>>>,
    spawn: Box<dyn Fn(Task) -> io::Result<()> + Send + Sync>,
}

/// Writes a snapshot into memory.
pub type Task = Box<dyn FnOnce() + Send>;

type Written = (Area, Summary);

impl Snapshots {
    /// Starts without a snapshot. Another thread calls `wake` when one is complete.
    pub fn new(most: usize, wake: impl Fn() + Send + Sync + 'static) -> Self {
        let wake: Arc<dyn Fn() + Send + Sync> = Arc::new(wake);
        Self::with_spawner(most, move |task| {
            let woken = WakeOnDrop(Arc::clone(&wake));
            let thread = thread::Builder::new().name("snapshot".to_owned()).spawn(move || {
                // Dropped last, also if writing panics.
                let _woken = woken;
                task();
            });
            thread.map(drop)
        })
    }

    /// Like `new`, but `spawn` runs the tasks.
    pub fn with_spawner(
        most: usize,
        spawn: impl Fn(Task) -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self { most, kept: Area::new(0), staged: None, next: None, spawn: Box::new(spawn) }
    }

    /// Returns the outcome of a snapshot that has completed since the last call.
    ///
    /// # Errors
    /// If the writing thread has panicked.
    pub fn take_saved(&mut self) -> io::Result<Option<SaveOutcome>> {
        let Some(next) = &self.next else { return Ok(None) };
        let written = match next.try_recv() {
            Ok(written) => written,
            Err(TryRecvError::Empty) => return Ok(None),
            Err(TryRecvError::Disconnected) => {
                return Err(io::Error::other("the thread that wrote a snapshot has panicked"));
            }
        };
        self.next = None;
        Ok(Some(self.keep(written)))
    }

    fn keep(&mut self, written: Option<Written>) -> SaveOutcome {
        let Some((area, summary)) = written else { return SaveOutcome::NoRoom };
        self.kept = area;
        SaveOutcome::Kept(summary)
    }

    /// Writes the synchronous part of a snapshot, and leaves the rest to another thread.
    pub fn save(&mut self, contents: Contents<'_>) -> Saving {
        let mut draft = Draft { written: Area::new(self.most), rest: None };
        if contents(&mut draft).is_err() {
            return Saving::Done(SaveOutcome::NoRoom);
        }
        if draft.rest.is_none() && draft.written.length() <= SHORT_BYTES {
            return Saving::Done(self.keep(draft.finish()));
        }
        let (sender, receiver) = channel();
        let spawned = (self.spawn)(Box::new(move || {
            // The storage may have been dropped.
            let _sent = sender.send(draft.finish());
        }));
        if spawned.is_err() {
            // The node retries later.
            return Saving::Done(SaveOutcome::NoRoom);
        }
        self.next = Some(receiver);
        Saving::Submitted
    }

    /// Reads from one of the snapshots.
    pub fn read(&self, place: Place, offset: u64, into: &mut [u8]) {
        let area = match place {
            Place::Kept => Some(&self.kept),
            Place::Staged => self.staged.as_ref().map(|(_, area)| area),
        };
        if let (Some(area), Ok(offset)) = (area, usize::try_from(offset)) {
            area.read(offset, into);
        }
    }

    /// Stores a chunk of a leader's snapshot.
    pub fn stage(&mut self, name: SnapshotName, offset: u64, bytes: &[u8]) -> Staging {
        let is_other = self.staged.as_ref().is_none_or(|(staged, _)| *staged != name);
        if is_other {
            let most = usize::try_from(name.length).ok().filter(|length| *length <= self.most);
            self.staged = most.map(|most| (name, Area::new(most)));
        }
        let put = self.staged.as_mut().zip(usize::try_from(offset).ok());
        match put.map(|((_, area), offset)| area.put(offset, bytes)) {
            Some(Ok(())) => Staging::Kept,
            Some(Err(Full)) | None => {
                self.staged = None;
                Staging::NoRoom
            }
        }
    }

    /// Frees a leader's snapshot that will not be completed.
    pub fn discard_staged(&mut self) {
        self.staged = None;
    }

    /// Makes the leader's complete snapshot the current one.
    pub fn install(&mut self) {
        if let Some((_, area)) = self.staged.take() {
            self.kept = area;
        }
    }
}

/// The part of a snapshot that is already written, and the job that writes the rest.
struct Draft {
    written: Area,
    rest: Option<Later>,
}

impl Draft {
    /// Completes the snapshot. Returns `None` if it does not fit.
    fn finish(self) -> Option<Written> {
        let Self { mut written, rest } = self;
        rest.map_or(Ok(()), |rest| rest.write_to(&mut written)).ok()?;
        let mut hasher = crc32fast::Hasher::new();
        written.blocks().for_each(|block| hasher.update(block));
        let summary = Summary { length: written.length() as u64, checksum: hasher.finalize() };
        Some((written, summary))
    }
}

impl Sink for Draft {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        // Nothing may follow the deferred part.
        if self.rest.is_some() { Err(Full) } else { self.written.write(bytes) }
    }

    fn defer(&mut self, rest: &dyn Any) -> bool {
        let rest = rest.downcast_ref::<Later>().filter(|_| self.rest.is_none());
        self.rest = self.rest.take().or_else(|| rest.cloned());
        rest.is_some()
    }
}

/// Wakes the member's loop when it is dropped.
struct WakeOnDrop(Arc<dyn Fn() + Send + Sync>);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        (self.0)();
    }
}

/// A snapshot this small is written and checksummed within a millisecond, and needs no thread.
const SHORT_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use coracle::{EntryId, Index, Term};

    use super::*;

    /// Creates snapshots with this limit, and a receiver for their wake-ups.
    fn snapshots(most: usize) -> (Snapshots, Receiver<()>) {
        let (sender, receiver) = channel();
        let wake = move || sender.send(()).unwrap_or_default();
        (Snapshots::new(most, wake), receiver)
    }

    fn kept(bytes: &[u8]) -> SaveOutcome {
        let (length, checksum) = (bytes.len() as u64, crc32fast::hash(bytes));
        SaveOutcome::Kept(Summary { length, checksum })
    }

    fn read(snapshots: &Snapshots, place: Place, length: usize) -> Vec<u8> {
        let mut bytes = vec![9; length];
        snapshots.read(place, 0, &mut bytes);
        bytes
    }

    #[test]
    fn a_snapshot_is_kept_when_all_of_it_is_written() {
        let (mut snapshots, receiver) = snapshots(100);
        assert_eq!(snapshots.save(&|sink| sink.write(b"old")), Saving::Done(kept(b"old")));
        let (go, wait) = sync_channel::<()>(0);
        let wait = std::sync::Mutex::new(wait);
        let rest = Later::new(move |sink| {
            wait.lock().unwrap().recv().unwrap();
            sink.write(b" rest")
        });
        let saving = snapshots.save(&|sink| {
            sink.write(b"first")?;
            assert!(sink.defer(&rest));
            assert_eq!(sink.write(b"more"), Err(Full), "that was all");
            Ok(())
        });
        assert_eq!(saving, Saving::Submitted);
        assert_eq!(snapshots.take_saved().unwrap(), None);
        assert_eq!(read(&snapshots, Place::Kept, 3), b"old");
        go.send(()).unwrap();
        receiver.recv().unwrap();
        assert_eq!(read(&snapshots, Place::Kept, 3), b"old", "the node does not know of it yet");
        assert_eq!(snapshots.take_saved().unwrap(), Some(kept(b"first rest")));
        assert_eq!(read(&snapshots, Place::Kept, 10), b"first rest");
        assert_eq!(snapshots.take_saved().unwrap(), None);
    }

    #[test]
    fn one_that_is_too_long_finds_no_room_now_or_later() {
        let (mut snapshots, receiver) = snapshots(2 * SHORT_BYTES);
        let bytes = vec![1; 2 * SHORT_BYTES];
        assert_eq!(snapshots.save(&|sink| sink.write(&bytes)), Saving::Submitted);
        receiver.recv().unwrap();
        assert_eq!(snapshots.take_saved().unwrap(), Some(kept(&bytes)));
        let save = |sink: &mut dyn Sink| sink.write(&bytes).and_then(|()| sink.write(&[1]));
        assert_eq!(snapshots.save(&save), Saving::Done(SaveOutcome::NoRoom));
        let rest = Later::new(move |sink| sink.write(&bytes));
        let save = |sink: &mut dyn Sink| sink.write(&[1]).map(|()| assert!(sink.defer(&rest)));
        assert_eq!(snapshots.save(&save), Saving::Submitted);
        receiver.recv().unwrap();
        assert_eq!(snapshots.take_saved().unwrap(), Some(SaveOutcome::NoRoom));
    }

    #[test]
    fn a_thread_that_panics_is_told_and_one_that_nobody_waits_for_ends() {
        let (mut snapshots, receiver) = snapshots(100);
        let panics = Later::new(|_| panic!("as it was told"));
        snapshots.save(&|sink| sink.defer(&panics).then_some(()).ok_or(Full));
        receiver.recv().unwrap();
        assert!(snapshots.take_saved().unwrap_err().to_string().contains("panicked"));
        let (go, wait) = sync_channel::<()>(0);
        let wait = std::sync::Mutex::new(wait);
        let rest = Later::new(move |sink| {
            wait.lock().unwrap().recv().unwrap();
            sink.write(b"rest")
        });
        snapshots.save(&|sink| sink.defer(&rest).then_some(()).ok_or(Full));
        drop((snapshots, rest));
        go.send(()).unwrap();
        assert_eq!(receiver.recv(), Ok(()));
        assert!(receiver.recv().is_err(), "the thread has ended, and let go of all");
    }

    #[test]
    fn a_leaders_snapshot_is_gathered_and_takes_the_place_of_the_other() {
        let (mut snapshots, _) = snapshots(8);
        let name = |index, length| {
            let last = EntryId { term: Term(1), index: Index(index) };
            SnapshotName { last, length, checksum: 0 }
        };
        assert_eq!(snapshots.stage(name(1, 9), 0, b"x"), Staging::NoRoom);
        assert_eq!(snapshots.stage(name(2, 8), 4, b"old!"), Staging::Kept);
        assert_eq!(snapshots.stage(name(3, 8), 4, b"ader"), Staging::Kept);
        assert_eq!(read(&snapshots, Place::Staged, 8), b"\0\0\0\0ader");
        assert_eq!(snapshots.stage(name(3, 8), 0, b"a le"), Staging::Kept);
        assert_eq!(
            snapshots.stage(name(3, 8), 5, b"more"),
            Staging::NoRoom,
            "it has no such piece"
        );
        snapshots.stage(name(3, 8), 0, b"a leader");
        snapshots.install();
        assert_eq!(read(&snapshots, Place::Kept, 8), b"a leader");
    }
}
