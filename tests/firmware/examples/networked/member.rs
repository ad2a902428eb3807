//! A member that holds the data, leads and serves clients, beside servers that run `coracle node`.
//!
//! They ask it for its limits, and keep within them.
#![no_std]
#![no_main]

mod emulated;
mod ethernet;
mod network;
mod peers;
mod sealed;

use core::net::SocketAddrV4;

use coracle::{
    Array, Buffers, Checksum, ClusterId, Event, Key, Node, NodeId, Options, Platform, Slot, Ticks,
    Timing,
};
use coracle_firmware::random::Random;
use coracle_flash::{Flash, Layout};
use coracle_machines::{
    Number,
    store::{Capacity, SmallStore},
};
use cortex_m::Peripherals;
use heapless::Vec;
use smoltcp::wire::{IpAddress, IpCidr};
use static_cell::{ConstStaticCell, StaticCell};

use emulated::{Chip, Settings, end, seed};
use ethernet::Ethernet;
use network::{Clock, Network};
use peers::Peers;
use sealed::{Buffer, DATAGRAM, Sealed};

/// The cluster id of the `coracle` program, whose clusters differ by their members' ids.
const CLUSTER: ClusterId = ClusterId(u64::from_le_bytes(*b"coracle\0"));

/// It counts microseconds as servers do, so that `coracle status` shows the right durations.
const MILLISECOND: Ticks = Ticks(1000);

/// The initial state of all members. The servers have room for it, and this board for the limits
/// that they then agree on.
const FIRST_CAPACITY: Capacity = Capacity { keys: 1 << 16, bytes: 56 << 20 };

/// Room for 2 KiB in 32 keys, which clients can ask for if they have at most 160 bytes.
type Store = SmallStore<2048, 32, Vec<u8, 160>>;

type Log = Buffers<[u8; LOG_BYTES as usize], [Slot; 128]>;
const LOG_BYTES: u32 = 6144;

/// Capacity for three members plus a replacement, 32 sessions, and 8 pending requests.
type Member = Node<Board, 4, 32, 8>;

struct Board;

impl Platform for Board {
    type Memory = &'static mut Log;
    type Random = Random;
    type Seal = Checksum;
    type Storage = Flash<Chip>;
    type Machine = Store;
    type Address = SocketAddrV4;
}

#[cortex_m_rt::entry]
fn main() -> ! {
    let Some(Settings { id, address, peers, flash, key }) = Settings::read() else {
        end("its settings")
    };
    let own = IpCidr::new(IpAddress::v4(10, 0, 2, 15), 24);
    let (Some(peripherals), Some(network)) = (Peripherals::take(), Network::start(own, 7000))
    else {
        end("its network")
    };
    let others: Vec<NodeId, 4> = peers.iter().map(|(id, _)| *id).collect();
    static BUFFER: ConstStaticCell<Buffer> = ConstStaticCell::new(sealed::EMPTY);
    let buffer = BUFFER.take();
    let member = set_up((id, address), &others, flash, buffer);
    serve(member, (network, Peers(peers), key), Clock::start(peripherals.SYST), buffer)
}

/// The member resumes from its flash, or starts blank if that is empty.
#[inline(never)]
fn set_up(
    (id, address): (NodeId, SocketAddrV4),
    others: &[NodeId],
    flash: Chip,
    buffer: &mut Buffer,
) -> &'static mut Member {
    static LOG: ConstStaticCell<Log> = ConstStaticCell::new(Array::zeroed());
    static MEMBER: StaticCell<Member> = StaticCell::new();

    let mut options = Options::new(CLUSTER, id, Timing::from_heartbeat(MILLISECOND.times(50)));
    options.datagram = DATAGRAM;
    options.address = peers::write(address);
    let layout =
        Layout { offset: 0, log_bytes: 32 << 10, snapshot_bytes: 8 << 10, memory_bytes: LOG_BYTES };
    let parts = (LOG.take(), Random::new(seed()), Checksum);
    let machine = || Store::new(Number::ZERO, FIRST_CAPACITY, MILLISECOND);
    let (flash, members) = ((flash, layout), (&options, others));
    let started = Flash::start_node(MEMBER.uninit(), flash, members, parts, machine, buffer);
    let member = started.unwrap_or_else(|error| end(error));
    member.set_millisecond(MILLISECOND);
    member
}

#[inline(never)]
fn serve(
    member: &mut Member,
    (network, peers, key): (Network, Peers, Key),
    mut clock: Clock,
    buffer: &mut Buffer,
) -> ! {
    // Here, where the stack has room again.
    let id = member.raft().member().id;
    let mut network = Sealed::new(network, peers, (id, key), Ticks(50));
    member.name_key(network.key_name());
    loop {
        let now = clock.now();
        network.tell_time(now);
        member.tell_time(MILLISECOND.times(now));
        // A larger batch would delay the answers to its first datagrams.
        for _datagram in 0..8 {
            let Some((from, text)) = network.receive(buffer) else { break };
            let datagram = &buffer[text];
            // The member's status counts dropped datagrams.
            if member.step(from, datagram).is_ok()
                && let Some(id) = member.raft().sender(datagram)
            {
                network.hear(id, from);
            }
        }
        loop {
            match member.poll(buffer) {
                Ok(Some(Event::Send { to, datagram })) => network.send(to, datagram),
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(error) => end(error),
            }
        }
        Ethernet::sleep();
    }
}
