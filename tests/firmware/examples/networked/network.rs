//! Datagrams over IPv4, and the network's clock.

use core::{
    net::SocketAddrV4,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use cortex_m::peripheral::{SYST, syst::SystClkSource};
use smoltcp::{
    iface::{Config, Interface, PollIngressSingleResult, SocketHandle, SocketSet, SocketStorage},
    socket::udp::{PacketBuffer, PacketMetadata, Socket},
    time::Instant,
    wire::{EthernetAddress, HardwareAddress, IpAddress, IpCidr},
};
use static_cell::{ConstStaticCell, StaticCell};

use crate::ethernet::Ethernet;

/// One UDP port on the board's network card.
pub struct Network {
    card: &'static mut Ethernet,
    interface: Interface,
    sockets: SocketSet<'static>,
    arrivals: SocketHandle,
    departures: [Departures; RECEIVERS],
    port: u16,
    now: Instant,
}

/// A socket for one receiver at a time. A datagram waits in it until ARP resolves the address,
/// which never happens if that machine is off.
struct Departures {
    socket: SocketHandle,
    to: Option<SocketAddrV4>,
    used_at: Instant,
}

/// The number of sockets. Receivers that are off must leave one free for the others.
const RECEIVERS: usize = 4;

/// A socket's capacity: one datagram of the largest size, and a small one.
const BYTES: usize = 1344;
const DATAGRAMS: usize = 4;
type Bytes = [[u8; BYTES]; 1 + RECEIVERS];
type Places = [[PacketMetadata; DATAGRAMS]; 1 + RECEIVERS];

impl Network {
    /// Creates the network with this address, and a socket on this port.
    pub fn start(own: IpCidr, port: u16) -> Option<Self> {
        static CARD: ConstStaticCell<Ethernet> = ConstStaticCell::new(Ethernet::new());
        static BUFFERS: ConstStaticCell<Bytes> = ConstStaticCell::new([[0; _]; _]);
        static PLACES: ConstStaticCell<Places> =
            ConstStaticCell::new([[PacketMetadata::EMPTY; _]; _]);
        static SOCKETS: StaticCell<[SocketStorage<'static>; 1 + RECEIVERS]> = StaticCell::new();

        let card = CARD.try_take()?;
        let address = HardwareAddress::Ethernet(EthernetAddress(card.start()));
        let mut interface = Interface::new(Config::new(address), card, Instant::ZERO);
        interface.update_ip_addrs(|addresses| {
            let _room = addresses.push(own);
        });
        let ([received, sent @ ..], [arrived, waiting @ ..]) =
            (BUFFERS.try_take()?, PLACES.try_take()?);
        let mut sockets = SocketSet::new(&mut SOCKETS.try_init([SocketStorage::EMPTY; _])?[..]);
        // If sockets share a port, the first one receives the datagrams.
        let room = PacketBuffer::new(&mut arrived[..], &mut received[..]);
        let arrivals = add(&mut sockets, port, (room, none()))?;
        let mut rooms = waiting.iter_mut().zip(sent);
        let departures = core::array::from_fn(|_| {
            let (places, bytes) = rooms.next()?;
            let room = PacketBuffer::new(&mut places[..], &mut bytes[..]);
            let socket = add(&mut sockets, port, (none(), room))?;
            Some(Departures { socket, to: None, used_at: Instant::ZERO })
        });
        let [Some(a), Some(b), Some(c), Some(d)] = departures else { return None };
        let departures = [a, b, c, d];
        Some(Self { card, interface, sockets, arrivals, departures, port, now: Instant::ZERO })
    }

    /// Sets the milliseconds since the start.
    pub fn tell_time(&mut self, milliseconds: u64) {
        self.now = Instant::from_millis(i64::try_from(milliseconds).unwrap_or(i64::MAX));
        self.interface.poll_maintenance(self.now);
        self.interface.poll_egress(self.now, self.card, &mut self.sockets);
    }

    /// Receives a datagram if it fits, and returns its source and length.
    ///
    /// Frames are read one at a time, so that a flood waits in the card instead of overflowing a
    /// socket.
    pub fn receive(&mut self, into: &mut [u8]) -> Option<(SocketAddrV4, usize)> {
        loop {
            let arrived =
                self.interface.poll_ingress_single(self.now, self.card, &mut self.sockets);
            let socket = self.sockets.get_mut::<Socket<'_>>(self.arrivals);
            if let Ok((length, of)) = socket.recv_slice(into) {
                let IpAddress::Ipv4(ip) = of.endpoint.addr;
                return Some((SocketAddrV4::new(ip, of.endpoint.port), length));
            }
            if matches!(arrived, PollIngressSingleResult::None) {
                return None;
            }
        }
    }

    /// Sends a datagram. Those queued for an unresponsive receiver are dropped when others need the
    /// socket.
    pub fn send(&mut self, to: SocketAddrV4, datagram: &[u8]) {
        let own = self.departures.iter().position(|it| it.to == Some(to));
        let longest_unused = || {
            let places = self.departures.iter().enumerate();
            places.min_by_key(|(_, it)| it.used_at).map_or(0, |(place, _)| place)
        };
        let departures = &mut self.departures[own.unwrap_or_else(longest_unused)];
        let socket = self.sockets.get_mut::<Socket<'_>>(departures.socket);
        if own.is_none() || socket.send_slice(datagram, to).is_err() {
            socket.close();
            let _bound = socket.bind(self.port);
            let _sent = socket.send_slice(datagram, to);
        }
        (departures.to, departures.used_at) = (Some(to), self.now);
        self.interface.poll_egress(self.now, self.card, &mut self.sockets);
    }
}

/// Adds a socket on this port, with receive and send buffers.
fn add(
    sockets: &mut SocketSet<'static>,
    port: u16,
    (arrivals, departures): (PacketBuffer<'static>, PacketBuffer<'static>),
) -> Option<SocketHandle> {
    let mut socket = Socket::new(arrivals, departures);
    socket.bind(port).ok()?;
    Some(sockets.add(socket))
}

/// No room.
fn none() -> PacketBuffer<'static> {
    PacketBuffer::new(&mut [][..], &mut [][..])
}

/// The time since the start, which an interrupt counts.
pub struct Clock {
    last: u32,
    now: u64,
}

static MILLISECONDS: AtomicU32 = AtomicU32::new(0);

#[cortex_m_rt::exception]
fn SysTick() {
    // This is the only writer.
    MILLISECONDS.store(MILLISECONDS.load(Relaxed).wrapping_add(1), Relaxed);
}

impl Clock {
    /// Starts the timer of the core.
    pub fn start(mut timer: SYST) -> Self {
        timer.set_clock_source(SystClkSource::Core);
        timer.set_reload(TICKS_PER_MILLISECOND - 1);
        timer.clear_current();
        timer.enable_counter();
        timer.enable_interrupt();
        Self { last: 0, now: 0 }
    }

    /// Returns the milliseconds since the start. It must be called again before the interrupt
    /// counter wraps, after 49 days.
    pub fn now(&mut self) -> u64 {
        let counted = MILLISECONDS.load(Relaxed);
        let elapsed = counted.wrapping_sub(core::mem::replace(&mut self.last, counted));
        self.now += u64::from(elapsed);
        self.now
    }
}

const TICKS_PER_MILLISECOND: u32 = 12_500;
