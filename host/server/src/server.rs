//! The builder of a member.

mod scratch;

use std::net::{SocketAddr, UdpSocket};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{io, thread};

use chacha20::ChaCha8Rng;
use coracle::{Lease, NodeId, TableLimits, Ticks, Timing};
use rand_core::SeedableRng;

use crate::addressing::list;
use crate::addressing::roster::Roster;
use crate::datagram::filter::Filter;
use crate::datagram::seen::Seen;
use crate::environment::{Environment, Network};
use crate::guards::digest::{self, Frozen};
use crate::guards::name::Name;
use crate::guards::probe::Digest;
use crate::handle::Handle;
use crate::keys::keyring::Keyring;
use crate::limits::MAX_COMMAND_BYTES;
use crate::member::{Application, Checks, Member, Questions};
use crate::platform::{HostNode, ThreadMachine, random};
use crate::settings::{Founding, Joining, Settings};
use crate::shell::event_loop::{EventLoop, bind};
use crate::shell::network::SystemNetwork;
use crate::shell::steps::Steps;
use crate::text::entries::{self, Describe};
use crate::witness::Witness;

/// A builder for a member: its state machine, id, addresses and options.
///
/// [`id`](Self::id) and [`listen`](Self::listen) are required, as is [`peer`](Self::peer) for each
/// other member, unless the member joins a running cluster or has [founded](Self::found) one. It also needs a
/// [`data_dir`](Self::data_dir) or [`memory`](Self::memory) and, unless it listens on loopback,
/// [`keys`](Self::keys) or [`plain`](Self::plain). The options of `coracle node` have the same names
/// and defaults, and its help describes them in detail.
#[must_use = "a member runs once it is started"]
pub struct Server<M: ThreadMachine> {
    pub(crate) application: Application<M>,
    id: Option<NodeId>,
    listen: String,
    peers: Vec<(NodeId, String)>,
    members: Option<String>,
    roster: Option<Roster>,
    socket: Option<UdpSocket>,
    filter: Option<Box<dyn Filter + Send>>,
    pub(crate) settings: Settings,
    /// The size of a state that the machine keeps in a box, and moves over the stack.
    pub(crate) boxed_bytes: usize,
}

impl Server<Witness> {
    /// Creates a witness: a voter without data, to add to two servers (or two of them to three). It
    /// needs little memory, and stores only its vote and one entry id. Witnesses can never be a
    /// majority of the voters.
    ///
    /// Options for logs, snapshots, tables, reads and leadership have no effect on it, and the
    /// operations of its [`Handle`] fail.
    pub fn witness() -> Self {
        let mut server = Self::new(Witness);
        server.settings.be_witness();
        server
    }
}

impl<M: ThreadMachine> Server<M> {
    /// Creates a member with this state machine. Its initial state must be the same on all members,
    /// or they would diverge.
    pub fn new(machine: M) -> Self {
        Self {
            application: Application {
                machine,
                constructor: None,
                questions: None,
                describe: entries::length,
                observer: None,
                checks: Checks { digest: None, gate: None },
                worker: None,
            },
            id: None,
            listen: String::new(),
            peers: Vec::new(),
            members: None,
            roster: None,
            socket: None,
            filter: None,
            settings: Settings::default(),
            boxed_bytes: 0,
        }
    }

    /// Sets the member's id, which no other member has or had.
    pub fn id(mut self, id: u32) -> Self {
        self.id = Some(NodeId(id));
        self
    }

    /// Sets the address to listen on, as `HOST:PORT`.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = address.into();
        self
    }

    /// Adds another member and its address, as `HOST:PORT`.
    pub fn peer(mut self, id: u32, address: impl Into<String>) -> Self {
        self.peers.push((NodeId(id), address.into()));
        self
    }

    /// All members, including this one, as `ID=HOST:PORT,...`. Without ids they are numbered from 1.
    /// It listens on its own entry, unless [`listen`](Self::listen) is set.
    pub fn members(mut self, list: impl Into<String>) -> Self {
        self.members = Some(list.into());
        self
    }

    /// Names the state machine, with 1 to 64 bytes. The member then refuses nodes and commands that
    /// have another name or none: see [`Session::named`](crate::Session::named). Witnesses, status
    /// requests and operators need no name.
    pub fn name(mut self, name: &str) -> Self {
        self.settings.name = Some(Name::new(name));
        self
    }

    /// Sets the id, the address and the peers at once, already resolved.
    pub(crate) fn roster(mut self, roster: Roster) -> Self {
        self.roster = Some(roster);
        self
    }

    /// Uses a socket that is already bound to the listening address.
    pub fn socket(mut self, socket: UdpSocket) -> Self {
        self.socket = Some(socket);
        self
    }

    /// Stores the state in this directory, and resumes from it.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.settings.data_dir = Some(path.into());
        self
    }

    /// Lets the member run without a [directory](Self::data_dir), if it has none. The cluster then
    /// loses its data when half of its voters restart at once.
    pub const fn memory(mut self) -> Self {
        self.settings.is_memory = true;
        self
    }

    /// Lets a majority of the members form a new cluster, if each has this option. Use it only at
    /// the first start. By default all members must be running, so that one that lost its state is
    /// not mistaken for a new one.
    pub const fn first_start(mut self) -> Self {
        self.settings.is_first_start = true;
        self
    }

    /// Makes a member without peers and without a directory listen for half a second, with the default
    /// timing, before it forms a cluster. A member with a directory always does.
    ///
    /// Use it if the directory comes from an option that an operator can forget. The founder of a
    /// cluster that has since grown would otherwise form a second one.
    pub const fn listen_before_forming(mut self) -> Self {
        self.settings.listens_first = true;
        self
    }

    /// Runs it only to prepare its directory. It then looks for no other cluster.
    pub(crate) const fn private(mut self) -> Self {
        self.settings.is_private = true;
        self.founding(Founding::Anywhere)
    }

    pub(crate) const fn founding(mut self, founding: Founding) -> Self {
        self.settings.founding = founding;
        self
    }

    /// Joins the running cluster of these members, as a voter or a learner.
    ///
    /// The list is `HOST:PORT,...`, or `ID=HOST:PORT,...` as for [`members`](Self::members). If it has
    /// this member's id, the member listens there, unless [`listen`](Self::listen) is set.
    pub fn join(mut self, members: impl Into<String>, is_voter: bool) -> Self {
        self.settings.joining = Joining::Asks { members: members.into(), is_voter };
        self
    }

    /// Waits until an operator adds it to a running cluster.
    pub fn wait_to_be_added(mut self) -> Self {
        self.settings.joining = Joining::Waits;
        self
    }

    /// Sets the address at which the others reach it, if that differs from the listening address.
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.settings.advertised = Some(address.into());
        self
    }

    /// Seals datagrams with these keys, which all members must have. `coracle key new` makes a file
    /// for [`Keyring::open`].
    pub fn keys(mut self, keys: Keyring) -> Self {
        self.settings.keys = Some(keys);
        self
    }

    /// Lets the member run without [keys](Self::keys) on any address, if it has none. Anyone who can
    /// reach it can then change or destroy the cluster.
    ///
    /// A member needs neither to [join](Self::join) a cluster that answers plain datagrams over the
    /// network.
    pub const fn plain(mut self) -> Self {
        self.settings.is_plain = true;
        self
    }

    /// Sets its priority for leadership, from 0 to 100.
    pub const fn priority(mut self, priority: u8) -> Self {
        self.settings.priority = priority;
        self
    }

    /// Makes it lead only as a last resort, and hand over as soon as another server is ready. This
    /// suits a slow or distant server.
    pub const fn never_lead(mut self) -> Self {
        self.settings.never_leads = true;
        self
    }

    /// Sets the heartbeat interval. Election timeouts are three to six times as long.
    pub fn heartbeat(self, span: Duration) -> Self {
        let retransmit_min = self.settings.timing.retransmit_min;
        self.timing(Timing { retransmit_min, ..Timing::from_heartbeat(ticks(span)) })
    }

    /// Sets the range of election timeouts: how long the leader must be silent before this member
    /// campaigns. Each timeout is drawn at random.
    pub fn election(mut self, spans: RangeInclusive<Duration>) -> Self {
        self.settings.timing.election_min = ticks(*spans.start());
        self.settings.timing.election_max = ticks(*spans.end());
        self
    }

    /// Sets the heartbeat, election and retransmission timeouts, in microseconds.
    /// `Timing::quiet(Ticks(1_000_000))` equals `coracle node --profile quiet`.
    pub const fn timing(mut self, timing: Timing) -> Self {
        self.settings.timing = timing;
        self
    }

    /// Serves reads under a lease, without asking a majority. All members need this option, and
    /// their clocks must stay within the lease's drift.
    pub const fn lease(mut self, lease: Lease) -> Self {
        self.settings.lease = Some(lease);
        self
    }

    /// Sets the log's capacity in bytes and in entries. The latter must be a power of two.
    pub const fn log(mut self, bytes: usize, entries: usize) -> Self {
        self.settings.log_bytes = bytes;
        self.settings.log_entries = entries;
        self
    }

    /// Sets how many bytes of entries a follower may have been sent without having stored them. The
    /// default is 4 MiB. Congestion control decides how many of them are in the network.
    pub const fn window(mut self, bytes: usize) -> Self {
        self.settings.window_bytes = bytes;
        self
    }

    /// The longest command, query, response or answer: 1,088 KiB by default, and at most 64 MiB.
    /// For commands the leader's setting applies. With zero, this member keeps the whole cluster to
    /// commands that fit one entry, as a board does.
    pub fn command_bytes(mut self, bytes: usize) -> Self {
        self.settings.command_bytes = bytes.min(MAX_COMMAND_BYTES);
        self
    }

    /// Caps the snapshot datagrams per heartbeat. By default only congestion control limits them.
    pub const fn snapshot_chunks(mut self, count: u16) -> Self {
        self.settings.snapshot_chunks = count;
        self
    }

    /// Sets the maximum size of a snapshot in memory, for a member without a directory: 64 GiB by
    /// default. Memory is allocated as the snapshot is written.
    pub const fn snapshot_bytes(mut self, bytes: usize) -> Self {
        self.settings.snapshot_bytes = bytes;
        self
    }

    /// Sets the limits for client sessions, which apply while it leads, and for pending requests.
    pub const fn tables(mut self, limits: TableLimits) -> Self {
        self.settings.tables = limits;
        self
    }

    /// In a cluster with witnesses, refuses commands while fewer servers would store them; 1 by
    /// default. Clients are told to retry.
    pub const fn least_copies(mut self, copies: u8) -> Self {
        self.settings.least_copies = copies;
        self
    }

    /// Sets the timeout for the operations of a [`Handle`]: 10 seconds by default.
    pub const fn patience(mut self, span: Duration) -> Self {
        self.settings.patience = span;
        self
    }

    /// Makes a member without storage discard its data and restart with this state machine, once
    /// its cluster can never elect a leader again. By default it keeps its data and waits for an
    /// operator.
    pub fn start_over(mut self, machine: impl Fn() -> M + Send + 'static) -> Self {
        self.settings.starts_over = true;
        self.constructor(machine)
    }

    /// Lets the member create its state machine again, in its initial state.
    ///
    /// A member that finds that it was restored from an earlier copy, or cloned, must join again as a blank one.
    /// With a constructor it does so at once. Without, it ends with an error and does so at its next start.
    ///
    /// The member also restores each new snapshot into such a machine, in the background. If that fails it
    /// keeps its log, and raises the alarm `bad_snapshot`.
    pub fn constructor(mut self, machine: impl Fn() -> M + Send + 'static) -> Self {
        let shared = Arc::new(Mutex::new(machine));
        let machine = move || shared.lock().unwrap_or_else(PoisonError::into_inner)();
        self.settings.verifier =
            Some(scratch::verifier(machine.clone(), self.settings.bad_snapshot.clone()));
        self.application.constructor = Some(Box::new(machine));
        self
    }

    /// Keeps snapshots without restoring them first, which saves two copies of the state in memory.
    pub const fn trust_snapshots(mut self) -> Self {
        self.settings.trusts_snapshots = true;
        self
    }

    /// Compares a checksum of the members' snapshots at this interval, or less often if that takes
    /// long. If two differ, they log an error and raise the alarm `diverged`. An unchanged state is not
    /// read again.
    ///
    /// Equal states must give equal bytes, in every version of the program. Otherwise use
    /// [`compare_digests`](Self::compare_digests).
    pub fn compare_snapshots(mut self, interval: Duration) -> Self {
        self.application.checks.digest = Some((Box::new(digest::of_snapshot::<M>), interval));
        self
    }

    /// Like [`compare_snapshots`](Self::compare_snapshots), with your own digest, such as
    /// [`service::digest`](crate::service::digest) of a serde value. It runs on the member's thread.
    pub fn compare_digests(
        mut self,
        interval: Duration,
        digest: impl Fn(&M) -> u64 + Send + 'static,
    ) -> Self {
        let freeze = move |machine: &M| -> Frozen {
            let digest = Digest { value: digest(machine), ..Digest::default() };
            Box::new(move || Some(digest))
        };
        self.application.checks.digest = Some((Box::new(freeze), interval));
        self
    }

    /// Holds clients' queries for up to 2 seconds, until their answer changes (long polling). By
    /// default queries are answered at once, and a waiting client has to poll.
    pub fn waiting(mut self, questions: impl Questions<M> + 'static) -> Self {
        self.application.questions = Some(Box::new(questions));
        self
    }

    /// Sets how commands are described in log messages.
    pub(crate) fn describe(mut self, describe: Describe) -> Self {
        self.application.describe = describe;
        self
    }

    /// Inserts a filter between the member and its socket, to simulate a bad network in tests.
    pub(crate) fn filter(mut self, filter: impl Filter + Send + 'static) -> Self {
        self.filter = Some(Box::new(filter));
        self
    }

    /// Sets a callback for each datagram sent or received. It runs on the member's thread, so it
    /// must not block.
    pub(crate) fn observe(mut self, observer: impl FnMut(&Seen<'_>) + Send + 'static) -> Self {
        self.application.observer = Some(Box::new(observer));
        self
    }

    /// Creates a cluster of this one member in its empty [directory](Self::data_dir), and returns. Then
    /// [`start`](Self::start) the member with the same options, and let others [`join`](Self::join) it.
    ///
    /// Off loopback, a member without peers starts only from such a directory. Call this from a command
    /// that an operator runs once, never at a start: a disk that is lost or not mounted looks empty too.
    ///
    /// # Errors
    /// As [`start`](Self::start), and if it has peers, its directory holds a cluster, or a running
    /// cluster has it as a member.
    pub fn found(self) -> io::Result<()> {
        self.founding(Founding::Only).open()?.run().map(drop)
    }

    /// Starts the member on its own thread, and returns once it runs. It may not have reached the
    /// others yet; operations wait for them.
    ///
    /// # Errors
    /// If it lacks a directory or keys that it [needs](Self), an address does not resolve or stays in
    /// use, the directory is unusable, options conflict, or the cluster to join does not answer.
    pub fn start(self) -> io::Result<Handle<M>> {
        let (sender, receiver) = sync_channel(1);
        let name = self.id.or(self.roster.as_ref().map(|roster| roster.id)).unwrap_or_default();
        // The node, including its state machine, is built on the stack.
        let stack = STACK_BYTES + 4 * (size_of::<HostNode<M>>() + self.boxed_bytes);
        let thread = thread::Builder::new().name(format!("member {name}")).stack_size(stack);
        thread.spawn(move || {
            let (mut steps, handle) = match self.open() {
                Ok(steps) => {
                    let handle = steps.handle().guarded();
                    (steps, handle)
                }
                // The caller of `start` waits for this.
                Err(error) => return drop(sender.send(Err(error))),
            };
            let hold = handle.hold();
            drop(sender.send(Ok(handle)));
            if let Err(error) = steps.run_on_own_thread() {
                log::error!("Node {name} has ended: {error}");
            }
            drop(steps);
            drop(hold);
        })?;
        receiver.recv().unwrap_or_else(|_| Err(io::Error::other("its thread has panicked")))
    }

    /// Prepares the member for a program that drives it from its own event loop.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn open(mut self) -> io::Result<Steps<M>> {
        let roster = self.take_roster(&SystemNetwork)?;
        let bound = self.socket.as_ref().map(UdpSocket::local_addr).transpose()?;
        self.settings.check_choices(bound.into_iter().chain([roster.listen]))?;
        self.settings.check_founding(&roster)?;
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => bind(roster.listen, BIND_LIMIT)?,
        };
        let mut event_loop = EventLoop::new(socket)?;
        event_loop.filter = self.filter.take().map(|filter| filter as Box<dyn Filter>);
        self.settings.keys.as_ref().map_or(Ok(()), Keyring::watch)?;
        let stop = self.settings.stop.clone();
        Steps::new(event_loop, |system| {
            Member::new(roster, self.settings, self.application, Box::new(system), random()?)
        })
        .map_err(|error| stop.explain(error))
    }

    /// Creates the member without I/O, for a simulator. It ignores [`socket`](Self::socket) and
    /// [`filter`](Self::filter). All its random numbers come from `seed`, which must never be used again.
    ///
    /// # Errors
    /// As [`start`](Self::start), except that [`Member::poll`] reports a failure to join.
    pub(crate) fn member(
        mut self,
        environment: Box<dyn Environment>,
        seed: [u8; 32],
    ) -> io::Result<Member<M>> {
        let roster = self.take_roster(environment.network())?;
        self.settings.check_choices([roster.listen])?;
        self.settings.check_founding(&roster)?;
        let stop = self.settings.stop.clone();
        Member::new(
            roster,
            self.settings,
            self.application,
            environment,
            ChaCha8Rng::from_seed(seed),
        )
        .map_err(|error| stop.explain(error))
    }

    /// Refuses what a start at this address would refuse for lack of a directory or keys. Without an
    /// address, only the directory is checked.
    pub(crate) fn check_choices(mut self, listen: Option<SocketAddr>) -> io::Result<()> {
        self.settings.check_choices(listen)
    }

    /// Refuses what a start with this roster would refuse for lack of a cluster.
    pub(crate) fn check_founding(self, roster: &Roster) -> io::Result<()> {
        self.settings.check_founding(roster)
    }

    fn take_roster(&mut self, network: &dyn Network) -> io::Result<Roster> {
        match (self.roster.take(), self.id) {
            (Some(roster), _) => Ok(roster),
            (None, Some(id)) => {
                self.take_members(id)?;
                self.take_joined(id)?;
                Roster::resolve(id, &self.listen, &self.peers, network)
            }
            (None, None) => Err(io::Error::other("the member has no id")),
        }
    }

    /// Removes the ids and the own entry from the list of the cluster to join.
    fn take_joined(&mut self, id: NodeId) -> io::Result<()> {
        let Joining::Asks { members, .. } = &mut self.settings.joining else { return Ok(()) };
        if !members.contains('=') {
            return Ok(());
        }
        let (own, others): (Vec<_>, Vec<_>) =
            list::parse(members)?.into_iter().partition(|(other, _)| *other == id);
        if others.is_empty() {
            return Err(io::Error::other(format!("the members {members:?} have no node to join")));
        }
        if let Some((_, own)) = own.into_iter().find(|_| self.listen.is_empty()) {
            self.listen = own;
        }
        *members = others.into_iter().map(|(_, at)| at).collect::<Vec<_>>().join(",");
        Ok(())
    }

    /// Turns the list of members into the own address and the peers.
    fn take_members(&mut self, id: NodeId) -> io::Result<()> {
        let Some(members) = self.members.take() else { return Ok(()) };
        let (own, others): (Vec<_>, Vec<_>) =
            list::parse(&members)?.into_iter().partition(|(other, _)| *other == id);
        let Some((_, own)) = own.into_iter().next() else {
            return Err(io::Error::other(format!(
                "the members {members:?} do not include node {id}"
            )));
        };
        if self.listen.is_empty() {
            self.listen = own;
        }
        self.peers.extend(others);
        Ok(())
    }
}

fn ticks(span: Duration) -> Ticks {
    u64::try_from(span.as_micros()).map_or(Ticks::NEVER, Ticks)
}

const BIND_LIMIT: Duration = Duration::from_secs(5);
const STACK_BYTES: usize = 2 << 20;
