//! How a program uses its member of a database.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io, thread};

use coracle::Status;

use super::engine::Engine;
use super::{Commands, Database, backup, contents};
use crate::failure::Failure;
use crate::handle::pending::Pending;
use crate::handle::view::View;
use crate::handle::{End, Handle};
use crate::service::{Leadership, Replica, ServiceHandle};

/// A running member of a [`Database`]. Its clones are the same member, which ends with the last one.
///
/// Operations return a [`Pending`], as those of a [`ServiceHandle`] do.
pub struct DatabaseHandle<D: Database> {
    service: ServiceHandle<Commands<D>>,
    engine: Arc<Engine<D>>,
}

/// Defines operations that are those of [`ServiceHandle`].
macro_rules! operations {
    ($($name:ident($($argument:ident: $type:ty),*) -> $output:ty;)*) => {$(
        #[doc = concat!("See [`ServiceHandle::", stringify!($name), "`].")]
        pub fn $name(&self, $($argument: $type),*) -> Pending<$output> {
            self.service.$name($($argument),*)
        }
    )*};
}

impl<D: Database> DatabaseHandle<D> {
    pub(super) fn new(handle: Handle<Replica>, engine: Arc<Engine<D>>) -> Self {
        Self { service: ServiceHandle::new(handle), engine }
    }

    /// Applies a command once on every member, and returns the response. It works on any member, and
    /// commands take effect in the order of these calls.
    pub fn command(&self, command: D::Command) -> Pending<D::Response> {
        self.service.command(command)
    }

    /// Yields a view of this member's database that includes every command that finished before this
    /// call. [`Database::view`] runs on the thread that takes the outcome, and commands go on while
    /// you query the view.
    pub fn read(&self) -> Pending<D::View> {
        let (promise, pending) = self.handle().pending(Failure::Refused);
        let engine = Arc::clone(&self.engine);
        self.handle().begin_read(|_| ()).then(move |confirmed| match confirmed {
            Ok(()) => promise.fulfill_with(move || engine.view()),
            Err(failure) => promise.keep(Err(failure)),
        });
        pending
    }

    /// Like [`read`](Self::read), but waits for nothing. So it works without a majority, and may miss
    /// any number of commands, even those that this handle has completed.
    ///
    /// # Errors
    /// If the member is importing a snapshot or has ended, or the database fails.
    pub fn read_local(&self) -> Result<D::View, Failure> {
        self.engine.view()
    }

    /// Exports what [`read`](Self::read) would show into a file, from which [`restore`](super::restore)
    /// starts a new cluster. This has no time limit, and commands go on meanwhile.
    ///
    /// The file appears once it is complete and synced. It replaces an earlier backup of this cluster.
    /// One of another cluster is kept as `FILE.EPOCH`, and any other file is refused.
    pub fn backup(&self, path: impl Into<PathBuf>) -> Pending<()> {
        let (promise, pending) = self.handle().pending(Failure::Refused);
        let (path, engine) = (path.into(), Arc::clone(&self.engine));
        let last = self
            .handle()
            .begin_read_node(|node| (node.raft().hard_state().epoch, node.raft().last()));
        let service = self.service.clone();
        let save = move || {
            let (last, view) = (last.wait()?, engine.view()?);
            // The view may be ahead of the first read, but not of this one.
            let used = service.handle().begin_read(|it| it.ledger().used_commands());
            drop(service);
            backup::write(&path, last, view, &used.wait()?, &engine).map_err(|why| {
                Failure::refused(format!("{} is not written: {why}", path.display()))
            })
        };
        let thread = thread::Builder::new().name("backup".to_owned());
        match thread.spawn(move || promise.keep(save())) {
            Ok(_) => pending,
            Err(error) => Pending::ready(Err(Failure::refused(error.to_string()))),
        }
    }

    /// Has every member hash all of its rows at one entry of the log, and returns the ids of those
    /// whose hash is not the most common one. They raise the alarm `diverged`, and so does the leader.
    ///
    /// This finds a file that was edited. It takes as long as an export, and commands go on meanwhile.
    /// It fails if a member is down, runs another build, or cannot read its rows.
    pub fn compare(&self) -> Pending<Vec<u32>> {
        self.handle().operate(|session, _| contents::compare(session))
    }

    operations! {
        retry(failure: &Failure) -> D::Response;
        status() -> Status;
        has_caught_up() -> bool;
        view() -> View;
        members_down() -> Vec<u32>;
        leader_change(known: Option<u32>) -> Option<u32>;
        leadership() -> Leadership;
        transfer(to: Option<u32>) -> u32;
        add_member(address: impl Into<String>, is_voter: bool) -> ();
        remove_member(id: u32) -> ();
        set_voter(id: u32, is_voter: bool) -> ();
        compact() -> ();
        upgrade() -> ();
    }

    /// See [`ServiceHandle::while_leading`].
    ///
    /// # Errors
    /// If the member has ended.
    pub async fn while_leading<F: Future>(
        &self,
        task: impl FnMut() -> F,
    ) -> Result<F::Output, Failure> {
        self.service.while_leading(task).await
    }

    /// Ends the member, and blocks until its port and its directory are free and the database is
    /// dropped. It waits for a running transaction. A leader first hands over.
    ///
    /// # Errors
    /// Why it had ended before.
    pub fn stop(self) -> io::Result<End> {
        self.service.stop()
    }

    /// Blocks until the member has ended.
    ///
    /// # Errors
    /// Why it could not continue, such as an error of the database.
    pub fn wait(&self) -> io::Result<End> {
        self.service.wait()
    }

    /// The underlying handle, for [`watch`](Handle::watch), [`leave`](Handle::leave) and
    /// [`kill`](Handle::kill).
    pub const fn handle(&self) -> &Handle<Replica> {
        self.service.handle()
    }
}

impl<D: Database> Clone for DatabaseHandle<D> {
    fn clone(&self) -> Self {
        Self { service: self.service.clone(), engine: Arc::clone(&self.engine) }
    }
}

impl<D: Database> fmt::Debug for DatabaseHandle<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_running = self.handle().is_running();
        f.debug_struct("DatabaseHandle").field("is_running", &is_running).finish_non_exhaustive()
    }
}
