//! Three members on the loopback interface.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, SystemTime};

use coracle::Checksum;
use coracle::internal::message::Message;
use coracle::internal::wire;
use coracle_machines::Number;
use coracle_server::internal::address::loopback;
use coracle_server::internal::limits::COMMAND_BYTES;
use coracle_server::internal::{ServerInternals, StepsInternals, Way};
use coracle_server::{Handle, Server};
use coracle_store::{Client, STANDARD_CAPACITY, Store, Watches};
use coracle_udp::members::{STEADY, leader, losing, placed, session};
use coracle_udp::waiting::PATIENCE;
use tempfile::TempDir;

pub type Loss = fn(&Message<'_>) -> bool;

pub struct Cluster {
    pub members: Vec<Handle<Store>>,
    pub addresses: [SocketAddr; 3],
    /// Whether answers to clients are lost.
    pub is_mute: Arc<AtomicBool>,
    /// Which other messages are lost.
    pub loses: Arc<Mutex<Option<Loss>>>,
    /// The wall clocks of the members.
    clocks: Option<[fn() -> SystemTime; 3]>,
    /// The longest command of each member. With zero it takes only short ones, like a board.
    pub command_bytes: [usize; 3],
    /// The parent of the members' data directories, if they have any.
    folder: Option<TempDir>,
    election: RangeInclusive<Duration>,
}

const QUICK: RangeInclusive<Duration> = Duration::from_millis(300)..=Duration::from_millis(500);

impl Cluster {
    pub fn start() -> Self {
        Self::with_clocks(None)
    }

    /// A cluster that keeps its leader. Each election would restart the long commands.
    pub fn steady() -> Self {
        Self::new(None, [COMMAND_BYTES; 3], STEADY, None)
    }

    pub fn with_clocks(clocks: Option<[fn() -> SystemTime; 3]>) -> Self {
        Self::new(clocks, [COMMAND_BYTES; 3], QUICK, None)
    }

    pub fn with_command_bytes(command_bytes: [usize; 3]) -> Self {
        Self::new(None, command_bytes, QUICK, None)
    }

    pub fn durable(command_bytes: [usize; 3]) -> Self {
        Self::new(None, command_bytes, QUICK, Some(tempfile::tempdir().unwrap()))
    }

    fn new(
        clocks: Option<[fn() -> SystemTime; 3]>,
        command_bytes: [usize; 3],
        election: RangeInclusive<Duration>,
        folder: Option<TempDir>,
    ) -> Self {
        let addresses = coracle_udp::ports::free_ports().map(loopback);
        let mut cluster = Self {
            members: Vec::new(),
            addresses,
            is_mute: Arc::default(),
            loses: Arc::default(),
            clocks,
            command_bytes,
            folder,
            election,
        };
        cluster.members = (0..3).map(|place| cluster.member(place)).collect();
        cluster
    }

    /// A member that soon sends snapshots in place of its log.
    pub fn member(&self, place: usize) -> Handle<Store> {
        let (addresses, is_mute, loses) =
            (self.addresses, self.is_mute.clone(), self.loses.clone());
        let filter = losing(move |way, other, datagram| {
            let is_lost =
                |loses: Loss| wire::decode(datagram, &Checksum).is_ok_and(|it| loses(&it.1));
            loses.lock().unwrap().is_some_and(is_lost)
                || way == Way::Out && !addresses.contains(&other) && is_mute.load(Ordering::SeqCst)
        });
        let member = Server::new(Store::new(Number::default(), STANDARD_CAPACITY));
        let member = placed(member, &addresses.map(|it| it.port()), place)
            .heartbeat(Duration::from_millis(20))
            .election(self.election.clone())
            .log(1 << 16, 128)
            .command_bytes(self.command_bytes[place])
            .waiting(Watches::default())
            .filter(filter);
        let member = match &self.folder {
            Some(folder) => member.data_dir(folder.path().join(place.to_string())),
            None => member,
        };
        let Some(clocks) = self.clocks else { return member.start().unwrap() };
        let (tell, told) = channel();
        thread::spawn(move || {
            let mut steps = member.open().unwrap();
            steps.set_wall_clock(clocks[place]);
            tell.send(steps.handle()).unwrap();
            steps.run().unwrap();
        });
        told.recv_timeout(PATIENCE).unwrap()
    }

    pub fn client(&self) -> Client {
        client(&self.addresses)
    }

    pub fn leader(&self) -> usize {
        leader(&self.members)
    }

    /// All members lose everything, for they store nothing.
    pub fn restart(&mut self) {
        (0..3).for_each(|place| self.kill(place));
        self.members = (0..3).map(|place| self.member(place)).collect();
    }

    pub fn kill(&self, place: usize) {
        self.members[place].kill();
        self.members[place].wait().unwrap();
    }
}

pub fn client(addresses: &[SocketAddr]) -> Client {
    Client::new(session(&addresses.iter().map(SocketAddr::port).collect::<Vec<_>>()))
}
