//! An incoming snapshot from a leader. Its pieces are put in order and summed on the node's thread, and
//! another thread writes them, so that the node neither waits for the disk nor holds the whole snapshot.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::mem;
use std::sync::Arc;

use coracle::{BadSnapshot, SnapshotName, Source};

use crate::files::File;
use crate::spool::{Block, Spool};
use crate::sums::{BLOCK_BYTES, Sums};

/// The bytes of a snapshot received so far.
pub(crate) struct Staged<T> {
    pub(crate) name: SnapshotName,
    spool: Arc<Spool<T>>,
    /// The checksums of the blocks that the spool has.
    sums: Sums,
    /// The bytes that follow those blocks.
    tail: Vec<u8>,
    /// Pieces after a gap, by offset. The protocol's window bounds them.
    out_of_order: BTreeMap<u64, Vec<u8>>,
    /// The block that was read last, and its number.
    cached: Option<(u64, Block)>,
}

impl<T: File> Staged<T> {
    pub(crate) fn new(name: SnapshotName, spool: Arc<Spool<T>>) -> Self {
        let (sums, tail, out_of_order) = (Sums::default(), Vec::new(), BTreeMap::new());
        Self { name, spool, sums, tail, out_of_order, cached: None }
    }

    /// Another reader of a complete snapshot.
    pub(crate) fn share(&self) -> Self {
        Self { sums: self.sums.clone(), ..Self::new(self.name, Arc::clone(&self.spool)) }
    }

    /// Stores a piece. Bytes that have arrived before stay as they are, since a transfer may start again
    /// under the same name.
    pub(crate) fn put(&mut self, offset: u64, bytes: &[u8]) {
        if offset > self.end() {
            let known = self.out_of_order.entry(offset).or_default();
            known.extend(bytes.get(known.len()..).unwrap_or_default());
            return;
        }
        self.append(offset, bytes);
        while let Some((offset, _)) = self.out_of_order.first_key_value()
            && *offset <= self.end()
            && let Some((offset, bytes)) = self.out_of_order.pop_first()
        {
            self.append(offset, &bytes);
        }
    }

    /// The end of the bytes without a gap.
    fn end(&self) -> u64 {
        self.sums.length() + self.tail.len() as u64
    }

    fn append(&mut self, offset: u64, bytes: &[u8]) {
        let mut rest = bytes.get(to_usize(self.end() - offset)..).unwrap_or_default();
        while !rest.is_empty() && !self.is_complete() {
            let size = to_usize(BLOCK_BYTES.min(self.name.length - self.sums.length()));
            let (now, later) = rest.split_at(rest.len().min(size - self.tail.len()));
            self.tail.reserve_exact(size - self.tail.len());
            self.tail.extend(now);
            rest = later;
            if self.tail.len() == size {
                self.sums.add(&self.tail);
                self.spool.push(Arc::new(mem::take(&mut self.tail)));
            }
        }
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.sums.length() == self.name.length
    }

    /// The checksum, once all pieces have arrived.
    pub(crate) fn checksum(&self) -> Option<u32> {
        self.is_complete().then(|| self.sums.summary().checksum)
    }

    /// Whether all pieces have arrived, and they do not match the name.
    pub(crate) fn is_damaged(&self) -> bool {
        self.checksum().is_some_and(|checksum| checksum != self.name.checksum)
    }

    /// Whether any reader has reached another block since the last call.
    pub(crate) fn take_progress(&self) -> bool {
        self.spool.take_progress()
    }

    pub(crate) fn into_sums(self) -> Sums {
        self.sums
    }

    /// Fills `into`, from memory or else from the file. Bytes that have not arrived read as zeros.
    ///
    /// # Errors
    /// If the range passes the end, or the file does not hold what was written.
    pub(crate) fn read(&mut self, mut offset: u64, mut into: &mut [u8]) -> io::Result<()> {
        if offset.checked_add(into.len() as u64).is_none_or(|end| end > self.name.length) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        while !into.is_empty() && offset < self.end() {
            let start = to_usize(offset % BLOCK_BYTES);
            offset += into.write(&self.block(offset / BLOCK_BYTES)?[start..])? as u64;
        }
        if !into.is_empty() {
            self.read_out_of_order(offset, into);
        }
        Ok(())
    }

    #[cold]
    fn read_out_of_order(&self, offset: u64, into: &mut [u8]) {
        into.fill(0);
        for (start, bytes) in self.out_of_order.range(..offset + into.len() as u64) {
            let bytes = bytes.get(to_usize(offset.saturating_sub(*start))..).unwrap_or_default();
            let to = &mut into[to_usize(start.saturating_sub(offset))..];
            to.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
        }
    }

    fn block(&mut self, number: u64) -> io::Result<&[u8]> {
        if number * BLOCK_BYTES >= self.sums.length() {
            return Ok(&self.tail);
        }
        if self.cached.as_ref().is_none_or(|(cached, _)| *cached != number) {
            self.cached = Some((number, self.spool.block(number, &self.sums)?));
        }
        Ok(self.cached.as_ref().map_or(&[], |(_, block)| block))
    }
}

/// Reads a staged snapshot sequentially.
pub(crate) struct StagedSource<'a, T> {
    pub(crate) staged: &'a mut Staged<T>,
    pub(crate) offset: u64,
    /// The I/O error that ended reading, if any.
    pub(crate) error: Option<io::Error>,
}

impl<T: File> Source for StagedSource<'_, T> {
    fn read(&mut self, into: &mut [u8]) -> Result<(), BadSnapshot> {
        if into.len() as u64 > self.staged.name.length - self.offset {
            return Err(BadSnapshot);
        }
        if let Err(error) = self.staged.read(self.offset, into) {
            self.error = Some(error);
            return Err(BadSnapshot);
        }
        self.offset += into.len() as u64;
        Ok(())
    }

    fn left(&self) -> Option<u64> {
        Some(self.staged.name.length - self.offset)
    }
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
