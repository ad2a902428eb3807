//! Serves small random reads of a snapshot file, for sending it to other nodes.
//!
//! A background thread reads whole blocks, one ahead of the last request. Each block is verified,
//! because a follower would reject a damaged snapshot and then be sent the same one again.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use crate::files::File;
use crate::snapshot::CONTENTS_AT;
use crate::stepper::Mode;
use crate::sums::{BLOCK_BYTES, Sums};

/// A file with read-ahead. Its thread starts on the first read.
pub(crate) struct ReadAhead<T> {
    file: Arc<T>,
    sums: Arc<Sums>,
    /// The most recently read blocks, with their numbers.
    blocks: VecDeque<(u64, Vec<u8>)>,
    /// The numbers of the blocks being read.
    in_flight: Vec<u64>,
    reader: Option<Reader>,
    mode: Mode,
}

struct Reader {
    requests: Sender<u64>,
    read: Receiver<(u64, io::Result<Vec<u8>>)>,
}

impl<T: File> ReadAhead<T> {
    /// Wraps a file whose contents have these checksums.
    pub(crate) fn new((file, sums): (impl Into<Arc<T>>, Sums), mode: Mode) -> Self {
        let (blocks, in_flight) = (VecDeque::new(), Vec::new());
        Self { file: file.into(), sums: Arc::new(sums), blocks, in_flight, reader: None, mode }
    }

    /// Returns the file, which may be slow to close.
    pub(crate) fn into_file(self) -> Arc<T> {
        self.file
    }

    /// Fills `into`, blocking as long as needed.
    ///
    /// # Errors
    /// If the read fails or passes the end.
    pub(crate) fn read(&mut self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        while !self.read_within(Duration::MAX, offset, into)? {}
        Ok(())
    }

    /// Fills `into`, or returns false on a timeout. The read then continues in the background, for
    /// a later call.
    ///
    /// # Errors
    /// If the read fails or passes the end.
    pub(crate) fn read_within(
        &mut self,
        timeout: Duration,
        offset: u64,
        into: &mut [u8],
    ) -> io::Result<bool> {
        let end = offset.checked_add(into.len() as u64).filter(|end| *end <= self.sums.length());
        let Some(end) = end else { return Err(io::ErrorKind::UnexpectedEof.into()) };
        let last = end.saturating_sub(1) / BLOCK_BYTES;
        let began = Instant::now();
        while let Some(read) = self.reader.as_ref().and_then(|reader| reader.read.try_recv().ok()) {
            self.cache(read)?;
        }
        loop {
            let is_cached = self.copy(offset, into);
            // Prefetch the next block too.
            (offset / BLOCK_BYTES..=last + 1).for_each(|number| self.request(number));
            if is_cached {
                return Ok(true);
            }
            let left = timeout.saturating_sub(began.elapsed());
            let fits = end - offset <= BLOCK_BYTES;
            let read = self.reader.as_ref().filter(|_| fits).map(|it| it.read.recv_timeout(left));
            match read {
                Some(Ok(read)) => self.cache(read)?,
                Some(Err(RecvTimeoutError::Timeout)) => return Ok(false),
                // Without a reader thread, which may have failed to spawn, block the node instead.
                Some(Err(RecvTimeoutError::Disconnected)) | None => {
                    return self.read_blocking(offset, into).map(|()| true);
                }
            }
        }
    }

    fn read_blocking(&self, mut offset: u64, mut into: &mut [u8]) -> io::Result<()> {
        while !into.is_empty() {
            let block = read_block(&*self.file, &self.sums, offset / BLOCK_BYTES)?;
            let start = usize::try_from(offset % BLOCK_BYTES).unwrap_or_default();
            offset += into.write(block.get(start..).unwrap_or_default())? as u64;
        }
        Ok(())
    }

    fn cache(&mut self, (number, read): (u64, io::Result<Vec<u8>>)) -> io::Result<()> {
        self.in_flight.retain(|in_flight| *in_flight != number);
        if self.blocks.len() == MAX_CACHED_BLOCKS {
            self.blocks.pop_front();
        }
        self.blocks.push_back((number, read?));
        Ok(())
    }

    fn request(&mut self, number: u64) {
        let is_known = self.in_flight.contains(&number) || self.block(number).is_some();
        if is_known
            || number * BLOCK_BYTES >= self.sums.length()
            || self.in_flight.len() == MAX_IN_FLIGHT
        {
            return;
        }
        if self.reader.is_none() && self.mode == Mode::Threaded {
            self.reader = Reader::begin(&self.file, &self.sums);
        }
        if self.reader.as_ref().is_some_and(|reader| reader.requests.send(number).is_ok()) {
            self.in_flight.push(number);
        }
    }

    fn block(&self, number: u64) -> Option<&[u8]> {
        let found = self.blocks.iter().find(|(cached, _)| *cached == number);
        found.map(|(_, bytes)| bytes.as_slice())
    }

    /// Copies from the cached blocks, and returns whether they held all the bytes.
    fn copy(&self, offset: u64, into: &mut [u8]) -> bool {
        let (mut offset, mut rest) = (offset, into);
        while !rest.is_empty() {
            let start = usize::try_from(offset % BLOCK_BYTES).unwrap_or_default();
            let Some(bytes) = self.block(offset / BLOCK_BYTES).and_then(|block| block.get(start..))
            else {
                return false;
            };
            let count = bytes.len().min(rest.len());
            let (now, later) = rest.split_at_mut_checked(count).unwrap_or_default();
            now.copy_from_slice(&bytes[..count]);
            offset += count as u64;
            rest = later;
        }
        true
    }
}

impl Reader {
    /// Spawns the reader thread, which exits when the request channel closes.
    fn begin<T: File>(file: &Arc<T>, sums: &Arc<Sums>) -> Option<Self> {
        let (requests, numbers) = channel::<u64>();
        let (results, read) = channel();
        let (file, sums) = (Arc::clone(file), Arc::clone(sums));
        let thread = thread::Builder::new().name("reading".to_owned()).spawn(move || {
            for number in numbers {
                if results.send((number, read_block(&*file, &sums, number))).is_err() {
                    return;
                }
            }
        });
        thread.is_ok().then_some(Self { requests, read })
    }
}

pub(crate) fn read_block(file: &impl File, sums: &Sums, number: u64) -> io::Result<Vec<u8>> {
    let start = number * BLOCK_BYTES;
    let length = sums.length().saturating_sub(start).min(BLOCK_BYTES);
    let mut bytes = vec![0; usize::try_from(length).unwrap_or_default()];
    let at = CONTENTS_AT + start;
    file.read_at(at, &mut bytes)?;
    if sums.matches_block(number, &bytes) {
        return Ok(bytes);
    }
    let what = format!("the {length} bytes at offset {at} are corrupt");
    Err(io::Error::new(io::ErrorKind::InvalidData, what))
}

/// Several followers may be receiving different parts.
const MAX_CACHED_BLOCKS: usize = 8;
const MAX_IN_FLIGHT: usize = 4;
