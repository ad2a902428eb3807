//! A snapshot that is being saved, in a new file next to the current one.

use std::io;

use coracle::{Contents, Summary};

use crate::error::DiskError;
use crate::files::{File, Files, remove};
use crate::format::SnapshotHead;
use crate::names::SNAPSHOT_NEW;
use crate::snapshot::FileSink;
use crate::sums::Sums;

/// A snapshot started by [`Medium::begin_save`](crate::Medium::begin_save).
///
/// Another thread may write its file while the medium accepts more batches.
/// [`Medium::finish_save`](crate::Medium::finish_save) then makes it current.
#[derive(Clone)]
pub struct Plan<F> {
    files: F,
    /// The header, still without the length and the checksum.
    head: SnapshotHead,
}

/// The written file and its checksums, or `None` if there was no space.
pub(crate) type Outcome<F> = Result<Option<(<F as Files>::File, Sums)>, DiskError>;

impl<F: Files> Plan<F> {
    pub(crate) const fn new(files: F, head: SnapshotHead) -> Self {
        Self { files, head }
    }

    /// The first log segment that belongs with it.
    pub(crate) const fn segment(&self) -> u64 {
        self.head.segment
    }

    /// Writes the file, and returns it with the length and checksum of its contents. If there is no
    /// space, deletes it and returns `None`.
    ///
    /// # Errors
    /// The current snapshot is intact after any [`DiskError`], but the medium must not be used
    /// again.
    pub fn write(&self, contents: Contents<'_>) -> Result<Option<(F::File, Summary)>, DiskError> {
        Ok(self.write_summed(contents)?.map(|(file, sums)| (file, sums.summary())))
    }

    /// Like `write`, but returns the checksum of each block.
    pub(crate) fn write_summed(&self, contents: Contents<'_>) -> Outcome<F> {
        match self.write_file(contents) {
            Ok(None) => {}
            Ok(written) => return Ok(written),
            Err(error) if error.is_full() => {}
            Err(error) => return Err(error),
        }
        remove(&self.files, SNAPSHOT_NEW)?;
        Ok(None)
    }

    fn write_file(&self, contents: Contents<'_>) -> Outcome<F> {
        let fail = |doing| move |error| self.fail(doing, error);
        let file = self.files.create(SNAPSHOT_NEW).map_err(fail("made"))?;
        let mut writing = FileSink::new(&file);
        let sums = contents(&mut writing).and_then(|()| writing.finish());
        if let Some(error) = writing.error.take() {
            return Err(fail("written")(error));
        }
        let Ok(sums) = sums else { return Ok(None) };
        let Some(head) = self.encode(sums.summary()) else { return Ok(None) };
        file.write_at(0, &head).map_err(fail("written"))?;
        file.sync().map_err(fail("synced"))?;
        Ok(Some((file, sums)))
    }

    /// Encodes the header for these contents. Returns `None` if the members do not fit.
    pub(crate) fn encode(&self, summary: Summary) -> Option<Vec<u8>> {
        let Summary { length, checksum } = summary;
        SnapshotHead { length, checksum, ..self.head.clone() }.encode()
    }

    pub(crate) fn fail(&self, doing: &'static str, error: io::Error) -> DiskError {
        DiskError::io(self.files.path(SNAPSHOT_NEW), doing, error)
    }
}
