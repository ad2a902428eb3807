//! Reads entries back from the log's segments, without blocking the node.
//!
//! A background thread reads whole spans, ahead of the last request, and verifies their records.

use std::collections::VecDeque;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use coracle::{EntryId, Index, StoredEntries};

use crate::catalog::{SharedCatalog, Span};
use crate::entry::walk;
use crate::error::DiskError;
use crate::files::{File, Files};
use crate::names::segment_name;
use crate::scan::sections;
use crate::stepper::Mode;
use crate::system;

/// A cache of recently read entries. Its thread starts on the first read.
pub(crate) struct EntryReader<F> {
    files: F,
    catalog: SharedCatalog,
    mode: Mode,
    loaded: VecDeque<Loaded>,
    /// The spans being read.
    in_flight: Vec<Span>,
    thread: Option<(Sender<Span>, Receiver<Outcome>)>,
    /// A failed read that has not been reported yet.
    pub(crate) damage: Option<DiskError>,
    /// Whether a read has failed since the disk last looked, whether or not anybody takes the report.
    pub(crate) has_found_damage: bool,
}

/// The index of the first of some entries, and their encoding.
pub(crate) type Run = (Index, Vec<u8>);

type Outcome = (Span, io::Result<Loaded>);

/// The entries of a span.
struct Loaded {
    span: Span,
    run: Vec<u8>,
    /// The offset of each entry, and then the length of the run.
    offsets: Vec<usize>,
}

impl<F: Files> EntryReader<F> {
    pub(crate) fn new(files: F, catalog: SharedCatalog, mode: Mode) -> Self {
        let (loaded, in_flight) = (VecDeque::new(), Vec::new());
        Self {
            files,
            catalog,
            mode,
            loaded,
            in_flight,
            thread: None,
            damage: None,
            has_found_damage: false,
        }
    }

    pub(crate) fn floor(&self) -> EntryId {
        self.catalog.lock().floor()
    }

    /// See [`coracle::Storage::read_entries`]. Only the first request for a span waits, and at most
    /// for `timeout`.
    pub(crate) fn read(
        &mut self,
        at: EntryId,
        upto: Index,
        limit: usize,
        timeout: Duration,
    ) -> StoredEntries<'_> {
        while let Some(outcome) = self.thread.as_ref().and_then(|(_, read)| read.try_recv().ok()) {
            self.cache(outcome);
        }
        let catalog = self.catalog.clone();
        let (prev, spans) = {
            let catalog = catalog.lock();
            let prev = catalog.last_at_or_below(at.index, at.term);
            let Some(prev) = prev.filter(|it| it.index < upto) else { return StoredEntries::Gone };
            let wanted = catalog.spans_from(prev.index.next()).take_while(|it| it.first <= upto);
            let mut wanted = wanted.take(SPANS_AHEAD);
            self.loaded.retain(|it| it.span.version == catalog.version());
            (prev, [(); SPANS_AHEAD].map(|()| wanted.next()))
        };
        let [Some(needed), ahead @ ..] = spans else { return StoredEntries::Gone };
        let first = prev.index.next();
        let is_new = self.request(needed, first);
        if self.mode == Mode::Threaded {
            ahead.into_iter().flatten().for_each(|span| _ = self.request(span, span.first));
        }
        if is_new {
            self.wait_for(needed, timeout);
        }
        let catalog = catalog.lock();
        match self.loaded.iter().find(|it| it.has(first)) {
            _ if prev.index < catalog.floor().index => StoredEntries::Gone,
            Some(loaded) => {
                let (run, last) = loaded.run(first, upto, limit);
                StoredEntries::Found { prev, run, last: catalog.id(last) }
            }
            None => StoredEntries::NotYet,
        }
    }

    /// Reads the entries after `base` and up to `last`, one span at a time, on the caller's thread.
    pub(crate) fn runs(
        &self,
        base: Index,
        last: Index,
    ) -> impl DoubleEndedIterator<Item = Result<Run, DiskError>> + use<F> {
        let (files, first) = (self.files.clone(), base.next());
        let is_wanted = |span: &Span| first <= last && span.first <= last;
        let spans: Vec<Span> =
            self.catalog.lock().spans_from(first).take_while(is_wanted).collect();
        spans.into_iter().map(move |span| match load(&files, span) {
            Ok(loaded) => {
                let first = span.first.max(first);
                Ok((first, loaded.run(first, last, usize::MAX).0.to_vec()))
            }
            Err(error) => {
                Err(DiskError::io(files.path(&segment_name(span.records.segment)), "read", error))
            }
        })
    }

    /// Frees the entries up to this one.
    pub(crate) fn release(&mut self, upto: Index) {
        self.loaded.retain(|it| it.span.last > upto);
    }

    /// Starts reading a span, unless the entry at `index` is cached or being read.
    fn request(&mut self, span: Span, index: Index) -> bool {
        let is_same_span = |it: &Span| it.version == span.version && it.first == span.first;
        if self.loaded.iter().any(|it| it.has(index))
            || self.in_flight.iter().any(is_same_span)
            || self.in_flight.len() == 2 * SPANS_AHEAD
        {
            return false;
        }
        if self.thread.is_none() && self.mode == Mode::Threaded {
            self.thread = spawn(self.files.clone());
        }
        if self.thread.as_ref().is_some_and(|(requests, _)| requests.send(span).is_ok()) {
            self.in_flight.push(span);
        } else {
            // Without a thread, block the node instead.
            self.cache((span, load(&self.files, span)));
        }
        true
    }

    fn wait_for(&mut self, span: Span, timeout: Duration) {
        let began = Instant::now();
        while self.in_flight.contains(&span)
            && let Some((_, read)) = &self.thread
            && let Ok(outcome) = read.recv_timeout(timeout.saturating_sub(began.elapsed()))
        {
            self.cache(outcome);
        }
    }

    fn cache(&mut self, (span, read): Outcome) {
        self.in_flight.retain(|in_flight| *in_flight != span);
        let mut catalog = self.catalog.lock();
        // Its segment may have been deleted meanwhile.
        if span.version != catalog.version() || span.last <= catalog.floor().index {
            return;
        }
        match read {
            Ok(loaded) => {
                if self.loaded.len() == MAX_CACHED_SPANS {
                    self.loaded.pop_front();
                }
                self.loaded.push_back(loaded);
            }
            // The node retries.
            Err(error) if is_resource_exhaustion(&error) => {}
            Err(error) => {
                catalog.forget_upto(span.last);
                let path = self.files.path(&segment_name(span.records.segment));
                self.damage = Some(DiskError::io(path, "read", error));
                self.has_found_damage = true;
            }
        }
    }
}

impl<F> Drop for EntryReader<F> {
    /// Waits for the thread, whose files keep the directory locked.
    fn drop(&mut self) {
        if let Some((requests, read)) = self.thread.take() {
            drop(requests);
            read.into_iter().for_each(drop);
        }
    }
}

impl Loaded {
    fn has(&self, index: Index) -> bool {
        (self.span.first..=self.span.last).contains(&index)
    }

    fn position(&self, index: Index) -> usize {
        usize::try_from(index.since(self.span.first)).unwrap_or(usize::MAX)
    }

    /// The entries from `first` on that fit in `limit` bytes, but at least one, and the last index.
    fn run(&self, first: Index, upto: Index, limit: usize) -> (&[u8], Index) {
        let offsets =
            &self.offsets[self.position(first)..=self.position(upto.min(self.span.last).next())];
        let count = offsets.partition_point(|end| end - offsets[0] <= limit).max(2) - 1;
        (&self.run[offsets[0]..offsets[count]], first.previous().plus(count as u64))
    }
}

/// Whether the process or the system has run out of memory or file descriptors.
fn is_resource_exhaustion(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::OutOfMemory || system::lacks_handles(error)
}

/// Spawns the reader thread, which exits when the request channel closes.
fn spawn<F: Files>(files: F) -> Option<(Sender<Span>, Receiver<Outcome>)> {
    let (requests, spans) = channel::<Span>();
    let (results, read) = channel();
    let thread = thread::Builder::new().name("reading".to_owned()).spawn(move || {
        for span in spans {
            if results.send((span, load(&files, span))).is_err() {
                break;
            }
        }
        // Release the directory before the channel closes, which is what `drop` waits for.
        drop(files);
    });
    thread.is_ok().then_some((requests, read))
}

/// Reads a span's records, and replays those of their entries that belong to it.
fn load(files: &impl Files, span: Span) -> io::Result<Loaded> {
    let Span { first, last, records, .. } = span;
    let mut bytes = vec![0; usize::try_from(records.end - records.start).unwrap_or_default()];
    files.open(&segment_name(records.segment))?.read_at(records.start, &mut bytes)?;
    let mut loaded = Loaded { span, run: Vec::with_capacity(bytes.len()), offsets: vec![0] };
    for (from, run) in sections(&bytes, records.salt, records.sequence) {
        // A record may begin with a run that a later one of its runs replaces.
        let kept = loaded.position(from);
        let Some(&length) = loaded.offsets.get(kept) else { continue };
        loaded.offsets.truncate(kept + 1);
        loaded.run.truncate(length);
        for entry in walk(run, from).flatten().filter(|it| it.id.index >= first) {
            loaded.run.extend(entry.bytes);
            loaded.offsets.push(loaded.run.len());
        }
    }
    if loaded.offsets.len() > loaded.position(last.next()) {
        return Ok(loaded);
    }
    let what = format!("a record after offset {} is corrupt", records.start);
    Err(io::Error::new(io::ErrorKind::InvalidData, what))
}

/// The span in use and those that are read ahead. Together they exceed what a follower has in flight.
const SPANS_AHEAD: usize = 6;
/// Several followers may be receiving different parts, and each may go back after a loss.
const MAX_CACHED_SPANS: usize = 32;
