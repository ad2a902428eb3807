//! The options of a member, and its start.

use std::io;
use std::net::UdpSocket;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

use coracle::{Lease, NodeId, TableLimits, Ticks, Timing};
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng;

use crate::entries::{self, Describe};
use crate::environment::{Environment, Network};
use crate::event_loop::{EventLoop, bind};
use crate::filter::Filter;
use crate::handle::Handle;
use crate::keyring::Keyring;
use crate::member::{Application, Member, Questions};
use crate::platform::{HostNode, ThreadMachine, random};
use crate::roster::Roster;
use crate::seen::Seen;
use crate::settings::{Joining, Settings};
use crate::steps::Steps;
use crate::system::SystemNetwork;
use crate::witness::Witness;

/// A member that is about to start: its state machine, its id, addresses and options.
///
/// [`id`](Self::id) and [`listen`](Self::listen) are required, and [`peer`](Self::peer) for each other
/// member, unless it joins a running cluster. The options of `coracle node` have the same names and
/// defaults, and its help says more about them.
#[must_use = "a member runs once it is started"]
pub struct Server<M: ThreadMachine> {
    application: Application<M>,
    id: Option<NodeId>,
    listen: String,
    peers: Vec<(NodeId, String)>,
    roster: Option<Roster>,
    socket: Option<UdpSocket>,
    filter: Option<Box<dyn Filter + Send>>,
    settings: Settings,
}

impl Server<Witness> {
    /// A witness: a voter without data, for a cluster of two servers and a third machine, or of three and two. It
    /// takes little memory, and its directory holds its vote and the id of one entry. Witnesses are
    /// never a majority of the voters.
    ///
    /// Settings of logs, snapshots, tables, reads and leadership have no effect on it, and operations of its
    /// [`Handle`] fail.
    pub fn witness() -> Self {
        let mut server = Self::new(Witness);
        server.settings.be_witness();
        server
    }
}

impl<M: ThreadMachine> Server<M> {
    /// A member with this state machine, in its first state. That must be the same on all members, or they
    /// would stay different.
    pub fn new(machine: M) -> Self {
        Self {
            application: Application {
                machine,
                constructor: None,
                questions: None,
                describe: entries::length,
                observer: None,
            },
            id: None,
            listen: String::new(),
            peers: Vec::new(),
            roster: None,
            socket: None,
            filter: None,
            settings: Settings::default(),
        }
    }

    /// Its id, a number that no other member has or had.
    pub fn id(mut self, id: u32) -> Self {
        self.id = Some(NodeId(id));
        self
    }

    /// The address at which it takes datagrams, as `HOST:PORT`.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = address.into();
        self
    }

    /// Another member, and where it is, as `HOST:PORT`.
    pub fn peer(mut self, id: u32, address: impl Into<String>) -> Self {
        self.peers.push((NodeId(id), address.into()));
        self
    }

    /// All of the above, looked up already.
    pub fn roster(mut self, roster: Roster) -> Self {
        self.roster = Some(roster);
        self
    }

    /// Uses a socket that is bound already, at the address that is listened on.
    pub fn socket(mut self, socket: UdpSocket) -> Self {
        self.socket = Some(socket);
        self
    }

    /// Stores its state in this directory, and continues from it. Without this nothing is stored.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.settings.data_dir = Some(path.into());
        self
    }

    /// Forms a new cluster with a majority of the members, each started with this. Use it once, at the
    /// first start. Without this all of them must be running, so that a member that lost its state is not
    /// taken for a new one.
    pub const fn first_start(mut self) -> Self {
        self.settings.is_first_start = true;
        self
    }

    /// Joins the running cluster of these members, given as `HOST:PORT,...`, with a vote or without
    /// one.
    pub fn join(mut self, members: impl Into<String>, is_voter: bool) -> Self {
        self.settings.joining = Joining::Asks { members: members.into(), is_voter };
        self
    }

    /// Waits until it is added to a running cluster.
    pub fn wait_to_be_added(mut self) -> Self {
        self.settings.joining = Joining::Waits;
        self
    }

    /// The address at which the others reach it, if that is another one than it listens on.
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.settings.advertised = Some(address.into());
        self
    }

    /// Seals its datagrams with these keys, which all members must have. Without this, anybody who can send
    /// datagrams to it can change or end the cluster.
    pub fn keys(mut self, keys: Keyring) -> Self {
        self.settings.keys = Some(keys);
        self
    }

    /// Its preference as the leader, from 0 to 100.
    pub const fn priority(mut self, priority: u8) -> Self {
        self.settings.priority = priority;
        self
    }

    /// It votes and holds the data, but leaves leading to others: for a slow or distant server.
    pub const fn never_lead(mut self) -> Self {
        self.settings.never_leads = true;
        self
    }

    /// The interval between heartbeats. Election timeouts are three to six times as long.
    pub fn heartbeat(self, span: Duration) -> Self {
        let retransmit_min = self.settings.timing.retransmit_min;
        self.timing(Timing { retransmit_min, ..Timing::from_heartbeat(ticks(span)) })
    }

    /// How long a leader must be silent before this member becomes a candidate, drawn anew from this range
    /// each time.
    pub fn election(mut self, spans: RangeInclusive<Duration>) -> Self {
        self.settings.timing.election_min = ticks(*spans.start());
        self.settings.timing.election_max = ticks(*spans.end());
        self
    }

    /// Heartbeat, election and retransmission timeouts at once, in microseconds. `Timing::quiet(Ticks(1_000_000))` is
    /// what `coracle node --profile quiet` has.
    pub const fn timing(mut self, timing: Timing) -> Self {
        self.settings.timing = timing;
        self
    }

    /// Answers reads under a lease, without asking a majority. All members must do so, and their
    /// clocks must keep to the drift that it states.
    pub const fn lease(mut self, lease: Lease) -> Self {
        self.settings.lease = Some(lease);
        self
    }

    /// How many bytes and how many entries its log has room for; the entries are a power of two.
    pub const fn log(mut self, bytes: usize, entries: usize) -> Self {
        self.settings.log_bytes = bytes;
        self.settings.log_entries = entries;
        self
    }

    /// How many bytes of entries may be on their way to one follower.
    pub const fn window(mut self, bytes: usize) -> Self {
        self.settings.window_bytes = bytes;
        self
    }

    /// How many datagrams of snapshots may leave between two heartbeats.
    pub const fn snapshot_chunks(mut self, count: u16) -> Self {
        self.settings.snapshot_chunks = count;
        self
    }

    /// The maximum size of a snapshot in memory, for a member without a directory: 64 GiB by default. Memory
    /// is allocated as the snapshot is written.
    pub const fn snapshot_bytes(mut self, bytes: usize) -> Self {
        self.settings.snapshot_bytes = bytes;
        self
    }

    /// How many sessions of clients it remembers when it leads, and how many requests may wait at it.
    pub const fn tables(mut self, limits: TableLimits) -> Self {
        self.settings.tables = limits;
        self
    }

    /// When it leads, and has witnesses beside it, it takes no commands while fewer servers than these would
    /// hold them; 1 by default. Clients are told to ask again.
    pub const fn least_copies(mut self, copies: u8) -> Self {
        self.settings.least_copies = copies;
        self
    }

    /// How long an operation of a [`Handle`] may take before it fails: 10 seconds by default.
    pub const fn patience(mut self, span: Duration) -> Self {
        self.settings.patience = span;
        self
    }

    /// When its cluster can never elect a leader again, a member that stores nothing gives up its data and
    /// starts over with this state machine. Without this it keeps its data, and waits for its operator.
    pub fn start_over(mut self, machine: impl Fn() -> M + Send + 'static) -> Self {
        self.settings.starts_over = true;
        self.constructor(machine)
    }

    /// Lets the member create its state machine again, in its initial state.
    ///
    /// A member that finds that it was restored from an earlier copy, or cloned, must join again as a blank one.
    /// With a constructor it does so at once. Without, it ends with an error and does so at its next start.
    pub fn constructor(mut self, machine: impl Fn() -> M + Send + 'static) -> Self {
        self.application.constructor = Some(Box::new(machine));
        self
    }

    /// Has queries of clients wait here until there is an answer worth telling, for 2 seconds at most. Without
    /// this all are answered at once, and a client that waits for something to happen asks all the time.
    pub fn waiting(mut self, questions: impl Questions<M> + 'static) -> Self {
        self.application.questions = Some(Box::new(questions));
        self
    }

    /// Puts commands in words for the log of this program.
    pub fn describe(mut self, describe: Describe) -> Self {
        self.application.describe = describe;
        self
    }

    /// Puts a filter between the member and its socket: for tests that want a bad network.
    pub fn filter(mut self, filter: impl Filter + Send + 'static) -> Self {
        self.filter = Some(Box::new(filter));
        self
    }

    /// Has a function told of each datagram that the member sends and receives. It runs on the member's own
    /// thread, so it must not block.
    pub fn observe(mut self, observer: impl FnMut(&Seen<'_>) + Send + 'static) -> Self {
        self.application.observer = Some(Box::new(observer));
        self
    }

    /// Starts the member on a thread of its own, and returns when it runs. It need not have met the
    /// others by then: operations wait for them.
    ///
    /// # Errors
    /// When an address is not found or stays in use, its directory cannot be used, its options contradict
    /// each other, or the cluster that it is to join does not answer.
    pub fn start(self) -> io::Result<Handle<M>> {
        let (tell, told) = sync_channel(1);
        let name = self.id.or(self.roster.as_ref().map(|roster| roster.id)).unwrap_or_default();
        // The node is built on the stack, with its state machine in it.
        let stack = STACK_BYTES + 4 * size_of::<HostNode<M>>();
        let thread = thread::Builder::new().name(format!("member {name}")).stack_size(stack);
        thread.spawn(move || {
            let (mut steps, handle) = match self.open() {
                Ok(steps) => {
                    let handle = steps.handle().guarded();
                    (steps, handle)
                }
                // The caller of `start` waits for this.
                Err(error) => return drop(tell.send(Err(error))),
            };
            drop(tell.send(Ok(handle)));
            if let Err(error) = steps.run() {
                log::error!("Node {name} has ended: {error}");
            }
        })?;
        told.recv().unwrap_or_else(|_| Err(io::Error::other("its thread has panicked")))
    }

    /// Prepares the member for a program that turns its loop itself.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn open(mut self) -> io::Result<Steps<M>> {
        let roster = self.take_roster(&SystemNetwork)?;
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => bind(roster.listen, BIND_PATIENCE)?,
        };
        let mut event_loop = EventLoop::new(socket)?;
        event_loop.filter = self.filter.take().map(|filter| filter as Box<dyn Filter>);
        self.settings.keys.as_ref().map_or(Ok(()), Keyring::watch)?;
        Steps::new(event_loop, |system| {
            Member::new(roster, self.settings, self.application, Box::new(system), random()?)
        })
    }

    /// Creates the member without I/O, for a simulator. It ignores [`socket`](Self::socket) and
    /// [`filter`](Self::filter). All its random numbers come from `seed`, which must never be used again.
    ///
    /// # Errors
    /// As [`start`](Self::start), except that [`Member::poll`] reports a failure to join.
    pub fn member(
        mut self,
        environment: Box<dyn Environment>,
        seed: [u8; 32],
    ) -> io::Result<Member<M>> {
        let roster = self.take_roster(environment.network())?;
        Member::new(
            roster,
            self.settings,
            self.application,
            environment,
            ChaCha8Rng::from_seed(seed),
        )
    }

    fn take_roster(&mut self, network: &dyn Network) -> io::Result<Roster> {
        match (self.roster.take(), self.id) {
            (Some(roster), _) => Ok(roster),
            (None, Some(id)) => Roster::resolve(id, &self.listen, &self.peers, network),
            (None, None) => Err(io::Error::other("the member has no id")),
        }
    }
}

fn ticks(span: Duration) -> Ticks {
    u64::try_from(span.as_micros()).map_or(Ticks::NEVER, Ticks)
}

const BIND_PATIENCE: Duration = Duration::from_secs(5);
const STACK_BYTES: usize = 2 << 20;
