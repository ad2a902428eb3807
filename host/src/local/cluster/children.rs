//! Owns a local cluster's processes, directories and key.

#[cfg(feature = "http")]
mod reporting;

use std::fs;
use std::io::{self, Write};
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle::NodeId;
use tempfile::TempPath;

use super::ClusterArguments;
use super::folder::Folder;
use crate::os::process::{Child, ChildStdin};
use crate::settings::key;

/// All running processes and their directories, shared so that every exit path can clean up.
#[derive(Clone, Default)]
pub struct Children {
    running: Arc<Mutex<Running>>,
    /// The receiver of their traffic reports.
    #[cfg(feature = "http")]
    reporting: reporting::Reporting,
}

#[derive(Default)]
struct Running {
    processes: Vec<Process>,
    folder: Folder,
    /// The generated key file, if it is temporary.
    key: Option<TempPath>,
}

struct Process {
    id: NodeId,
    child: Child,
    #[cfg_attr(not(feature = "http"), allow(dead_code, reason = "only reports use it"))]
    input: Option<Input>,
    /// Whether it was told to report.
    #[cfg(feature = "http")]
    reports: bool,
}

/// A node's standard input. Each line is written in one piece.
#[derive(Clone)]
pub struct Input(Arc<Mutex<ChildStdin>>);

impl Input {
    /// Wraps a process's standard input.
    pub fn new(input: ChildStdin) -> Self {
        Self(Arc::new(Mutex::new(input)))
    }

    /// Writes a line.
    ///
    /// # Errors
    /// If the process has exited.
    pub fn write(&self, line: &str) -> io::Result<()> {
        let mut input = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        input.write_all(format!("{line}\n").as_bytes())
    }
}

impl Children {
    /// Registers a process.
    pub fn add(&self, id: NodeId, child: Child, input: Option<Input>) {
        self.lock().processes.push(Process {
            id,
            child,
            input,
            #[cfg(feature = "http")]
            reports: false,
        });
        // Its first datagrams show how it catches up.
        #[cfg(feature = "http")]
        self.keep_reporting();
    }

    /// Kills a process and waits for it.
    pub fn end(&self, id: NodeId) {
        let processes = &mut self.lock().processes;
        if let Some(at) = processes.iter().position(|process| process.id == id) {
            end(&mut processes.swap_remove(at));
        }
    }

    /// The exit status of a process that ended by itself.
    pub fn ended(&self, id: NodeId) -> Option<ExitStatus> {
        let processes = &mut self.lock().processes;
        let process = processes.iter_mut().find(|process| process.id == id)?;
        process.child.try_wait().ok().flatten()
    }

    /// Makes nodes started from now on use a key: the one in the cluster's directory, or a new one.
    pub fn seal(&self, arguments: &ClusterArguments) -> io::Result<()> {
        if let Some(folder) = &arguments.data_dir {
            fs::create_dir_all(folder)?;
            return key::load_or_create(&folder.join("cluster.key"));
        }
        let file = tempfile::Builder::new().prefix("coracle-").suffix(".key").tempfile()?;
        key::load_or_create(file.path())?;
        self.lock().key = Some(file.into_temp_path());
        Ok(())
    }

    /// Removes the key if it is temporary.
    pub fn forget_key(&self) {
        self.lock().key = None;
    }

    /// Sets the directory for nodes started from now on.
    pub fn keep(&self, folder: Folder) {
        self.lock().folder = folder;
    }

    /// Whether the nodes have data directories.
    pub fn are_durable(&self) -> bool {
        !matches!(self.lock().folder, Folder::None)
    }

    /// A node's directory, as a command-line argument.
    pub fn folder_of(&self, id: NodeId) -> Option<String> {
        self.lock().folder.of(id)
    }

    /// Removes a node's directory and its contents.
    ///
    /// # Errors
    /// If some of it may remain.
    pub fn remove_folder(&self, id: NodeId) -> io::Result<()> {
        self.lock().folder.remove(id)
    }

    /// Kills all processes, waits for them, and removes a temporary directory.
    pub fn end_all(&self) {
        let mut running = self.lock();
        running.processes.iter_mut().for_each(|Process { id, child, .. }| {
            if let Err(error) = child.kill() {
                log::debug!("node {id}: {error}");
            }
        });
        running.processes.drain(..).for_each(|mut process| end(&mut process));
        running.folder = Folder::None;
    }

    fn lock(&self) -> MutexGuard<'_, Running> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[cfg(not(feature = "http"))]
    #[allow(clippy::unused_self, reason = "the HTTP variant needs self")]
    pub fn take_report(&self, _id: NodeId, _line: &str) -> bool {
        false
    }
}

fn end(Process { id, child, .. }: &mut Process) {
    if let Err(error) = child.kill().and_then(|()| child.wait()) {
        log::debug!("node {id}: {error}");
    }
}
