//! Files that record each call and its thread, refuse chosen calls, and report chosen sizes.

use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};

use coracle_disk::{File, Files};

use crate::fake::{Fake, FakeFile};

#[derive(Clone, Default)]
pub struct Watched {
    pub files: Fake,
    state: Arc<Mutex<State>>,
}

pub struct WatchedFile {
    file: FakeFile,
    files: Watched,
    /// The name that it was opened or created with.
    name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Open,
    Remove,
    Read,
    Write,
    Sync,
    Close,
}

#[derive(Clone)]
pub struct Call {
    action: Action,
    name: String,
    pub offset: u64,
    pub thread: Thread,
}

#[derive(Default)]
struct State {
    calls: Vec<Call>,
    refused: Option<(Action, &'static str, ErrorKind)>,
    free: Option<u64>,
    length: Option<(&'static str, u64)>,
}

impl Watched {
    /// The calls of one kind on one file, in order.
    pub fn calls(&self, action: Action, name: &str) -> Vec<Call> {
        let state = self.state();
        state.calls.iter().filter(|it| it.action == action && it.name == name).cloned().collect()
    }

    /// Whether the current thread has made all calls.
    pub fn is_single_threaded(&self) -> bool {
        self.state().calls.iter().all(|call| call.thread.id() == thread::current().id())
    }

    /// Makes all later calls of one kind on one file fail.
    pub fn refuse(&self, action: Action, name: &'static str, kind: ErrorKind) {
        self.state().refused = Some((action, name, kind));
    }

    /// Sets the free space that is reported, whatever the files use. It is unknown at first.
    pub fn report_free(&self, bytes: Option<u64>) {
        self.state().free = bytes;
    }

    /// Sets the length that is reported for a file.
    pub fn report_length(&self, name: &'static str, bytes: u64) {
        self.state().length = Some((name, bytes));
    }

    /// The real length of a file, if it exists.
    pub fn length(&self, name: &str) -> Option<u64> {
        self.files.open(name).and_then(|file| file.length()).ok()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(&self, action: Action, name: &str, offset: u64) -> io::Result<()> {
        let mut state = self.state();
        state.calls.push(Call { action, name: name.to_owned(), offset, thread: thread::current() });
        match state.refused {
            Some((refused, of, kind)) if (refused, of) == (action, name) => Err(kind.into()),
            _ => Ok(()),
        }
    }

    fn wrap(&self, name: &str, file: FakeFile) -> WatchedFile {
        WatchedFile { file, files: self.clone(), name: name.to_owned() }
    }
}

impl Files for Watched {
    type File = WatchedFile;

    fn list(&self) -> io::Result<Vec<String>> {
        self.files.list()
    }

    fn create(&self, name: &str) -> io::Result<WatchedFile> {
        Ok(self.wrap(name, self.files.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<WatchedFile> {
        self.record(Action::Open, name, 0)?;
        Ok(self.wrap(name, self.files.open(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.record(Action::Remove, name, 0)?;
        self.files.remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.files.sync_names()
    }

    fn path(&self, name: &str) -> String {
        self.files.path(name)
    }

    fn free(&self) -> Option<u64> {
        self.state().free
    }
}

impl File for WatchedFile {
    fn length(&self) -> io::Result<u64> {
        let reported = self.files.state().length.filter(|(name, _)| *name == self.name);
        reported.map_or_else(|| self.file.length(), |(_, bytes)| Ok(bytes))
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.files.record(Action::Read, &self.name, offset)?;
        self.file.read_at(offset, into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.files.record(Action::Write, &self.name, offset)?;
        self.file.write_at(offset, bytes)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.file.set_length(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.files.record(Action::Sync, &self.name, 0)?;
        self.file.sync()
    }
}

impl Drop for WatchedFile {
    fn drop(&mut self) {
        let _cannot_fail = self.files.record(Action::Close, &self.name, 0);
    }
}
