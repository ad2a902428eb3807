//! A member with the store that clients coordinate with: versions, conditions, expiry and leases, without an
//! allocator. Otherwise it is the loop of `blocking.rs`, and it links only if no panic can be reached.
//!
//! All members have this type, so they begin with the same capacity and have room for it.
#![no_std]
#![no_main]

use coracle::{
    Array, Buffers, Checksum, ClusterId, Destination, Event, Node, NodeId, Options, Platform,
    Setup, Slot, Ticks, Timing, Volatile,
};
use coracle_firmware::board::{Address, Clock, Line, stop};
use coracle_firmware::random::Random;
use coracle_machines::{
    Number,
    store::{Capacity, SmallStore},
};
use cortex_m::Peripherals;
use static_cell::{ConstStaticCell, StaticCell};

coracle_firmware::never_panicking!();

/// This board's identity. A product would read it from switches or flash.
const OWN: NodeId = NodeId(1);
const OTHERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

/// The largest datagram, in bytes: a page of a list fits it.
const DATAGRAM: u16 = 1200;

/// The store's capacity, and the initial state of all members.
const CAPACITY: Capacity = Capacity { keys: 32, bytes: 1024 };
type Store = SmallStore<1024, 32>;

type Log = Buffers<[u8; 4096], [Slot; 64]>;

/// Room for 4 members, the sessions of 4 clients, and 4 requests that wait for an answer.
type Member = Node<Board, 4, 4, 4>;

static LOG: ConstStaticCell<Log> = ConstStaticCell::new(Array::zeroed());
static MEMBER: StaticCell<Member> = StaticCell::new();
static BUFFER: ConstStaticCell<[u8; DATAGRAM as usize]> =
    ConstStaticCell::new([0; DATAGRAM as usize]);

struct Board;

impl Platform for Board {
    type Memory = &'static mut Log;
    type Random = Random;
    type Seal = Checksum;
    type Storage = Volatile;
    type Machine = Store;
    type Address = Address;
}

#[cortex_m_rt::entry]
fn main() -> ! {
    let (Some(peripherals), Some(member)) = (Peripherals::take(), set_up()) else { stop() };
    serve(member, &mut Clock::new(peripherals.SYST))
}

/// Constructs the member in place. The board's clock counts milliseconds.
#[inline(never)]
fn set_up() -> Option<&'static mut Member> {
    let mut options = Options::new(ClusterId(7), OWN, Timing::from_heartbeat(Ticks(50)));
    options.datagram = DATAGRAM;
    let random = Random::new(u64::from(OWN.0));
    let setup = Setup::new(&options, &OTHERS, LOG.try_take()?, random, Checksum);
    let store = || Store::new(Number::ZERO, CAPACITY, Ticks(1));
    Node::new_in(MEMBER.try_uninit()?, setup, Volatile, store).ok()
}

#[inline(never)]
fn serve(member: &mut Member, clock: &mut Clock) -> ! {
    let Some(buffer) = BUFFER.try_take() else { stop() };
    let mut line = Line::new();
    loop {
        member.tell_time(Ticks(clock.now()));
        while let Some((from, length)) = line.receive(buffer) {
            // `member.status()` counts dropped datagrams.
            let _dropped = member.step(from, buffer.get(..length).unwrap_or(&[]));
        }
        loop {
            match member.poll(buffer) {
                Ok(Some(Event::Send { to, datagram })) => line.send(address(to), datagram),
                Ok(Some(_)) => {}
                Ok(None) => break,
                // The member has stopped, for example because it has less capacity than the others.
                Err(_) => stop(),
            }
        }
    }
}

/// Members are reached at their ids, clients at the addresses that they wrote from.
fn address(to: Destination<Address>) -> Address {
    match to {
        Destination::Peer(id, _) => id.0.to_le_bytes()[0],
        Destination::Client(address) => address,
    }
}
