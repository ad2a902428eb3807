//! UDP sockets on which an unreachable host delays no other.

use core::{
    net::{Ipv4Addr, SocketAddrV4},
    pin::pin,
    task::{Context, Waker},
};

use coracle::ENVELOPE_BYTES;
use defmt::unwrap;
use embassy_net::{
    IpAddress, Stack, StackResources,
    udp::{PacketMetadata, UdpSocket},
};
use embassy_time::{Duration, Instant};
use static_cell::{ConstStaticCell, StaticCell};

use crate::arp;

/// The largest datagram, small enough to avoid fragmentation.
pub const DATAGRAM: u16 = 1200;

/// A buffer for a sealed datagram.
pub type Buffer = [u8; SEALED_BYTES];
const SEALED_BYTES: usize = DATAGRAM as usize + ENVELOPE_BYTES;

/// embassy-net's resources for the sending sockets, the receiving one and DHCP.
pub type Resources = StackResources<{ LANES + 2 }>;

/// The seed for the network stack's random numbers.
pub fn seed(random: &[u8; 32]) -> u64 {
    let parts = random.as_chunks().0.iter();
    parts.fold(0, |seed, part| seed ^ u64::from_le_bytes(*part))
}

/// A receiving socket, and a sending one for each recent host. A datagram to a host that is off
/// blocks everything queued after it in its socket.
///
/// The stack's driver must be wrapped in [`arp::WithArp`].
pub struct Sockets {
    stack: Stack<'static>,
    port: u16,
    arrivals: UdpSocket<'static>,
    lanes: [Lane; LANES],
}

struct Lane {
    socket: UdpSocket<'static>,
    host: Ipv4Addr,
    used_at: Instant,
    /// When to look up the host, if the queue has not drained by then.
    look_up_at: Instant,
}

impl Sockets {
    /// Opens the sockets. Call this only once.
    pub fn new(stack: Stack<'static>, port: u16) -> Self {
        static ARRIVALS: Room<4> = Room::new();
        static DEPARTURES: [Room<2>; LANES] = [const { Room::new() }; _];

        // Of the sockets on one port, the first receives everything.
        let (places, bytes) = ARRIVALS.take();
        let arrivals = UdpSocket::new(stack, places, bytes, &mut [], &mut []);
        let lanes = DEPARTURES.each_ref().map(|room| {
            let (places, bytes) = room.take();
            let socket = UdpSocket::new(stack, &mut [], &mut [], places, bytes);
            let host = Ipv4Addr::UNSPECIFIED;
            Lane { socket, host, used_at: Instant::MIN, look_up_at: Instant::MIN }
        });
        let mut sockets = Self { stack, port, arrivals, lanes };
        sockets.bind(port);
        sockets
    }

    /// Moves to another port, which must not be zero, and drops all queued datagrams.
    pub fn bind(&mut self, port: u16) {
        self.port = port;
        rebind(&mut self.arrivals, port);
        self.lanes.iter_mut().for_each(|lane| rebind(&mut lane.socket, port));
    }

    /// Waits for a datagram, and returns its source and length. Cancel-safe.
    pub async fn receive(&mut self, into: &mut Buffer) -> (SocketAddrV4, usize) {
        loop {
            let Ok((length, from)) = self.arrivals.recv_from(into).await else { continue };
            let IpAddress::Ipv4(ip) = from.endpoint.addr;
            return (SocketAddrV4::new(ip, from.endpoint.port), length);
        }
    }

    /// Queues a datagram. A full socket means that its host is gone, so the queue is dropped.
    pub fn send(&mut self, to: SocketAddrV4, datagram: &[u8]) {
        if !self.stack.is_config_up() {
            return;
        }
        let (host, now) = (*to.ip(), Instant::now());
        let mut context = Context::from_waker(Waker::noop());
        let lanes = self.lanes.iter_mut().map(|lane| {
            let is_waiting = pin!(lane.socket.flush()).poll(&mut context).is_pending();
            (lane, is_waiting)
        });
        let best =
            lanes.min_by_key(|(lane, is_waiting)| (lane.host != host, *is_waiting, lane.used_at));
        let Some((lane, is_waiting)) = best else { return };
        if lane.host != host || !is_waiting {
            rebind(&mut lane.socket, self.port);
            lane.look_up_at = now + LOOKUP_INTERVAL;
        } else if now >= lane.look_up_at {
            arp::look_up(self.stack, host);
            lane.look_up_at = now + LOOKUP_INTERVAL;
        }
        (lane.host, lane.used_at) = (host, now);
        if lane.socket.poll_send_to(datagram, to, &mut context).is_pending() {
            rebind(&mut lane.socket, self.port);
            let _sent = lane.socket.poll_send_to(datagram, to, &mut context);
        }
    }
}

/// Empties a socket.
fn rebind(socket: &mut UdpSocket<'_>, port: u16) {
    socket.close();
    unwrap!(socket.bind(port));
}

/// Socket buffers for this many full-size datagrams, or for more short ones.
struct Room<const DATAGRAMS: usize> {
    places: StaticCell<[PacketMetadata; 8]>,
    /// All zeros, so that it takes no flash.
    bytes: ConstStaticCell<[Buffer; DATAGRAMS]>,
}

impl<const DATAGRAMS: usize> Room<DATAGRAMS> {
    const fn new() -> Self {
        let bytes = ConstStaticCell::new([[0; SEALED_BYTES]; DATAGRAMS]);
        Self { places: StaticCell::new(), bytes }
    }

    fn take(&'static self) -> (&'static mut [PacketMetadata], &'static mut [u8]) {
        (self.places.init([PacketMetadata::EMPTY; _]), self.bytes.take().as_flattened_mut())
    }
}

/// Two other members and two clients. More hosts take turns.
const LANES: usize = 4;
const LOOKUP_INTERVAL: Duration = Duration::from_millis(250);
