//! The builder of a database's member.

use std::io;
use std::marker::PhantomData;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::engine::Engine;
use super::handle::DatabaseHandle;
use super::keeper::{Keeper, Options};
use super::{Commands, Database, Open, Result};
use crate::keys::keyring::Keyring;
use crate::server::Server;
use crate::service::{self, Replica, ServiceWorker, options};
use crate::witness::Witness;

/// Builds a member of a [`Database`]. It needs an [`id`](Self::id), a [`data_dir`](Self::data_dir), and
/// either [`members`](Self::members), or [`join`](Self::join) with an address of its own. Off loopback, it
/// also needs [`keys`](Self::keys) or [`plain`](Self::plain).
#[must_use = "a member runs once it is started"]
pub struct Builder<D: Database> {
    server: Server<Replica>,
    open: Open<D>,
    options: Options,
}

impl Server<Witness> {
    /// A member of a replicated database. At the start, `open` gets a folder inside the data
    /// directory. It opens the database there, or creates an empty one with its tables.
    pub fn database<D: Database>(
        open: impl FnOnce(&Path) -> Result<D> + Send + 'static,
    ) -> Builder<D> {
        // It cannot run in memory, so its keeper refuses a missing directory, without offering that.
        let mut server = Server::service(Commands::<D>(PhantomData)).memory().into_server();
        // Another database cannot be opened beside it.
        server.application.constructor = None;
        let options = Options { kept_log_bytes: KEPT_LOG_BYTES, ..Options::default() };
        Builder { server, open: Box::new(open), options }
    }
}

impl<D: Database> Builder<D> {
    options!();

    /// Sets how many bytes of the log stay on the disk for a member that lags: 1 GiB by default. A
    /// member that has missed more gets an export. With 0, only the [log](Self::log) in memory stays.
    ///
    /// It must hold the commands that arrive while a new member receives and imports the data.
    pub const fn keep_log(mut self, bytes: u64) -> Self {
        self.options.kept_log_bytes = bytes;
        self
    }

    /// Sets how often the members compare the effects of their commands: every 5 seconds by default.
    pub fn compare_every(self, interval: Duration) -> Self {
        self.with(|server| server.compare_snapshots(interval))
    }

    /// Sets any other option of a [`Server`].
    pub fn with(mut self, set: impl FnOnce(Server<Replica>) -> Server<Replica>) -> Self {
        self.server = set(self.server);
        self
    }

    /// The underlying builder, for a simulator whose data directory is not real. The database is in
    /// `folder`.
    pub(crate) fn into_server(mut self, folder: PathBuf) -> Server<Replica> {
        self.options.path = Some(folder);
        self.assemble().0
    }

    /// See [`Server::found`].
    ///
    /// # Errors
    /// As there, and if the database cannot be opened.
    pub fn found(self) -> io::Result<()> {
        service::found(self.assemble().0)
    }

    /// Opens and checks the database, and starts the member on its own thread. It need not have met
    /// the others yet: operations wait for them.
    ///
    /// # Errors
    /// As [`Server::start`], and if the database cannot be opened, or is lost, stale or another
    /// member's.
    pub fn start(self) -> io::Result<DatabaseHandle<D>> {
        let (server, engine) = self.assemble();
        service::start(server).map(|handle| DatabaseHandle::new(handle, engine))
    }

    fn assemble(self) -> (Server<Replica>, Arc<Engine<D>>) {
        let Self { mut server, open, options } = self;
        let engine = Arc::new(Engine::new());
        let options = Options { log_bytes: server.settings.log_bytes, ..options };
        server.application.machine.attach(Box::new(Keeper::new(
            Arc::clone(&engine),
            open,
            options,
        )));
        // A checkpoint holds no state, so only the interval of another comparison method is kept.
        if let Some((freeze, _)) = &mut server.application.checks.digest {
            *freeze = Box::new(Replica::freeze);
        }
        let at_end = Box::new(Cancel(Arc::clone(&engine)));
        (server.with_worker(ServiceWorker { _at_end: Some(at_end) }), engine)
    }
}

/// Cancels a running export, which would otherwise delay the member's shutdown.
struct Cancel<D: Database>(Arc<Engine<D>>);

impl<D: Database> Drop for Cancel<D> {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

const KEPT_LOG_BYTES: u64 = 1 << 30;
