//! coracle's side: three members on UDP, with their default settings.
//!
//! Each member has its own thread, and the clients share one more. Beyond what openraft does here,
//! coracle deduplicates commands with sessions, checksums datagrams and records, controls
//! congestion, and encodes and stores snapshots. A `Service` or a `Database` also checks that each
//! command reads back the same, and its members compare their states.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
use coracle_server::database::{Batch, Export, Import};
use coracle_server::{Database, Handle, Remote, Server, Service, ThreadMachine, View, snapshot};
use tokio::runtime::Builder;

use crate::Result;
use crate::load::{Load, Outcome, Side};
use crate::table::{Put, Table, Tally};

/// Measures the leader's handle of a `StateMachine`.
pub fn machine(load: Load, directory: Option<&Path>) -> Result<Outcome> {
    let (members, _) =
        start(directory, |place| Ok(place.set(Server::new(Table::default())).start()?))?;
    let leader = elected(&members[0])?;
    let handle = Arc::new(members[index_of(&leader)].clone());
    let send = move |put| succeeds(handle.begin_command(&put));
    let read = async |index: usize| Ok(members[index].begin_read(|table| table.tally).await?);
    measure(load, &members[0], &leader, send, read)
}

/// Measures a `Service` on the leader, on a follower or through a `Remote`.
pub fn service(side: Side, load: Load, directory: Option<&Path>) -> Result<Outcome> {
    let (members, list) = start(directory, |place| {
        Ok(Server::service(Table::default()).with(|server| place.set(server)).start()?)
    })?;
    let leader = elected(members[0].handle())?;
    let read = async |index: usize| Ok(members[index].read(|table| table.tally).await?);
    if side == Side::Remote {
        let remote = Remote::<Table>::connect(list)?;
        let send = move |put| succeeds(remote.command(put));
        return measure(load, members[0].handle(), &leader, send, read);
    }
    let index = (index_of(&leader) + usize::from(side == Side::Follower)) % members.len();
    let handle = Arc::new(members[index].clone());
    measure(load, members[0].handle(), &leader, move |put| succeeds(handle.command(put)), read)
}

/// Measures the leader's handle of a `Database`.
pub fn database(load: Load, directory: Option<&Path>) -> Result<Outcome> {
    let (members, _) = start(directory, |place| {
        let builder = Server::database(|_| Ok(Volatile::default()));
        Ok(builder.with(|server| place.set(server)).start()?)
    })?;
    let leader = elected(members[0].handle())?;
    let handle = Arc::new(members[index_of(&leader)].clone());
    let read = async |index: usize| Ok(members[index].read().await?.tally);
    measure(load, members[0].handle(), &leader, move |put| succeeds(handle.command(put)), read)
}

/// The options that differ between members.
struct Place<'a> {
    id: u32,
    list: &'a str,
    socket: UdpSocket,
    directory: Option<&'a Path>,
}

impl Place<'_> {
    fn set<M: ThreadMachine>(self, server: Server<M>) -> Server<M> {
        let server = server.id(self.id).members(self.list).socket(self.socket);
        match self.directory {
            Some(directory) => server.data_dir(directory.join(self.id.to_string())),
            None => server.memory(),
        }
    }
}

/// Starts three members on free ports, and returns them and the list of their addresses.
fn start<H>(
    directory: Option<&Path>,
    member: impl Fn(Place<'_>) -> Result<H>,
) -> Result<(Vec<H>, String)> {
    let (mut sockets, mut addresses) = (Vec::new(), Vec::new());
    for id in 1..=3 {
        let socket = UdpSocket::bind("127.0.0.1:0")?;
        addresses.push(format!("{id}={}", socket.local_addr()?));
        sockets.push((id, socket));
    }
    let list = addresses.join(",");
    let places =
        sockets.into_iter().map(|(id, socket)| Place { id, list: &list, socket, directory });
    Ok((places.map(member).collect::<Result<_>>()?, list))
}

/// Waits for a view with a leader.
fn elected<M: ThreadMachine>(member: &Handle<M>) -> Result<View> {
    loop {
        member.read(|_| ())?;
        let view = member.view()?;
        if view.leader.is_some() {
            return Ok(view);
        }
        thread::sleep(Duration::from_millis(10));
    }
}

fn index_of(elected: &View) -> usize {
    elected.leader.map_or(0, |id| id.0 as usize - 1)
}

/// Runs the clients on this thread, and warns if an election may have changed the members' roles.
fn measure<M: ThreadMachine, S: Future<Output = bool> + Send, R: Future<Output = Result<Tally>>>(
    load: Load,
    member: &Handle<M>,
    before: &View,
    send: impl Fn(Put) -> S + Clone + Send + 'static,
    read: impl Fn(usize) -> R,
) -> Result<Outcome> {
    let runtime = Builder::new_current_thread().enable_time().build()?;
    // A new cluster switches to wide sessions by itself, but a client could open a plain one first.
    runtime.block_on(member.upgrade())?;
    let outcome = runtime.block_on(load.run(send, read))?;
    if member.view()?.term != before.term {
        eprintln!("coracle had an election under {} clients of {} B", load.clients, load.bytes);
    }
    Ok(outcome)
}

async fn succeeds<E>(pending: impl Future<Output = std::result::Result<(), E>>) -> bool {
    pending.await.is_ok()
}

/// Stands in for two methods in a build against a release that has no need of them.
#[allow(dead_code, reason = "inherent methods take precedence")]
trait Fallback: Sized {
    fn memory(self) -> Self {
        self
    }

    async fn upgrade(&self) -> Result<()> {
        Ok(())
    }
}

impl<M: ThreadMachine> Fallback for Server<M> {}

impl<M: ThreadMachine> Fallback for Handle<M> {}

impl StateMachine for Table {
    type Command<'a> = Put;
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, put: Put) {
        self.put(put);
    }

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, sink: &mut K) -> std::result::Result<(), Full> {
        snapshot::write_later(self.clone(), sink)
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> std::result::Result<(), BadSnapshot> {
        *self = Self::default();
        *self = snapshot::read(source)?;
        Ok(())
    }
}

impl Service for Table {
    const NAME: &str = "table";
    type Command = Put;
    type Response = ();

    fn apply(&mut self, put: Put) {
        self.put(put);
    }
}

/// A database that stores nothing, so that only coracle's part of the cost is measured.
#[derive(Default)]
struct Volatile(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    table: Table,
    bookmarks: BTreeMap<u32, Vec<u8>>,
}

impl Volatile {
    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Database for Volatile {
    const NAME: &str = "table";
    type Command = Put;
    type Response = ();
    type View = Table;

    fn apply(&self, batch: Batch<'_, Self>) -> Result<()> {
        let mut contents = self.lock();
        let bookmark = batch.run(|put| {
            contents.table.put(put);
            Ok(())
        })?;
        for key in bookmark.obsolete() {
            contents.bookmarks.remove(&key);
        }
        contents.bookmarks.insert(bookmark.key(), bookmark.bytes().to_vec());
        Ok(())
    }

    fn bookmarks(&self) -> Result<Vec<Vec<u8>>> {
        Ok(self.lock().bookmarks.values().cloned().collect())
    }

    fn view(&self) -> Result<Table> {
        Ok(self.lock().table.clone())
    }

    fn export(view: Table, to: &mut Export<'_>) -> Result<()> {
        to.write(&view)
    }

    fn import(&mut self, from: &mut Import<'_>) -> Result<()> {
        while let Some(table) = from.read()? {
            self.lock().table = table;
        }
        Ok(())
    }
}
