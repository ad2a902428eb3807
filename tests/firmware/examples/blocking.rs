//! A whole member as one loop, without an executor and without an operating system: for a board with
//! a serial line that all members share. It links only if no panic can be reached.
//!
//! The loop follows `coracle`'s documentation for drivers: advance the time, receive all datagrams,
//! and poll until the node is idle. A board with a receive interrupt and a timer for
//! `Node::next_timeout` would sleep where this one spins.
#![no_std]
#![no_main]

use coracle::{
    Array, BadSnapshot, Buffers, Checksum, ClusterId, Destination, Event, Full, Node, NodeId,
    Options, Platform, RoleName, Setup, Sink, Slot, Source, StateMachine, Ticks, Timing, Volatile,
};
use coracle_firmware::board::{Address, Clock, Line, stop};
use coracle_firmware::random::Random;
use cortex_m::Peripherals;
use static_cell::{ConstStaticCell, StaticCell};

coracle_firmware::never_panicking!();

/// This board's identity. A product would read it from switches or flash.
const OWN: NodeId = NodeId(1);
const OTHERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

/// The largest datagram that the line carries, in bytes, and the size of the only buffer.
const DATAGRAM: u16 = 512;

/// The log's bytes, and its slots, one for each entry. All zeros: it takes no flash, and in a static
/// of its own it never passes through the stack.
type Log = Buffers<[u8; 4096], [Slot; 64]>;

/// Room for 4 members, the sessions of 4 clients, and 4 requests that wait for an answer.
type Member = Node<Board, 4, 4, 4>;

static LOG: ConstStaticCell<Log> = ConstStaticCell::new(Array::zeroed());
static MEMBER: StaticCell<Member> = StaticCell::new();

struct Board;

impl Platform for Board {
    type Memory = &'static mut Log;
    type Random = Random;
    type Seal = Checksum;
    type Storage = Volatile;
    type Machine = Lamps;
    type Address = Address;
}

/// The replicated state: which of 32 lamps are lit.
#[derive(Default)]
struct Lamps(u32);

impl StateMachine for Lamps {
    /// A lamp, and whether it is to be lit.
    type Command<'a> = (u8, bool);
    /// Whether it was lit before.
    type Response = bool;
    type Query = ();
    type Answer<'a> = u32;

    fn apply(&mut self, (lamp, is_lit): (u8, bool)) -> bool {
        let mask = 1_u32.checked_shl(u32::from(lamp)).unwrap_or(0);
        let was_lit = self.0 & mask != 0;
        self.0 = if is_lit { self.0 | mask } else { self.0 & !mask };
        was_lit
    }

    fn query(&self, (): &()) -> u32 {
        self.0
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.0.to_le_bytes())
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        self.0 = 0;
        let mut bytes = [0; 4];
        source.read(&mut bytes)?;
        self.0 = u32::from_le_bytes(bytes);
        Ok(())
    }
}

#[cortex_m_rt::entry]
fn main() -> ! {
    let Some(peripherals) = Peripherals::take() else { stop() };
    let mut clock = Clock::new(peripherals.SYST);
    let Some(member) = set_up() else { stop() };
    let mut line = Line::new();
    let mut buffer = [0; DATAGRAM as usize];
    let mut next_blink = 1000;
    loop {
        let now = clock.now();
        member.tell_time(Ticks(now));
        while let Some((from, length)) = line.receive(&mut buffer) {
            // `member.status()` counts dropped datagrams.
            let _dropped = member.step(from, buffer.get(..length).unwrap_or(&[]));
        }
        if now >= next_blink {
            next_blink = now + 1000;
            blink(member);
        }
        loop {
            match member.poll(&mut buffer) {
                Ok(Some(Event::Send { to, datagram })) => line.send(address(to), datagram),
                // Here a lamp would be switched.
                Ok(Some(Event::Applied { .. } | Event::Reads(_))) => {}
                Ok(Some(Event::Restored { .. } | Event::LeftEpoch { .. })) => {}
                Ok(None) => break,
                // The member has stopped. A watchdog would restart the board.
                Err(_) => stop(),
            }
        }
    }
}

/// Constructs the member in place. Identities come from random numbers, which must differ between
/// boards and between starts. A product needs an entropy source, or a count of its starts.
#[inline(never)]
fn set_up() -> Option<&'static mut Member> {
    let mut options = Options::new(ClusterId(7), OWN, Timing::from_heartbeat(Ticks(50)));
    options.datagram = DATAGRAM;
    let random = Random::new(u64::from(OWN.0));
    let setup = Setup::new(&options, &OTHERS, LOG.try_take()?, random, Checksum);
    Node::new_in(MEMBER.try_uninit()?, setup, Volatile, Lamps::default).ok()
}

/// The leader switches its own lamp, once a second. If the log is full it tries again in the next.
fn blink(member: &mut Member) {
    let [own, ..] = OWN.0.to_le_bytes();
    if member.raft().role() == RoleName::Leader {
        let is_lit = member.machine().0 & 1 << own != 0;
        let _refused = member.propose(&(own, !is_lit));
    }
}

/// Members are reached at their ids, clients at the addresses that they wrote from.
fn address(to: Destination<Address>) -> Address {
    match to {
        Destination::Peer(id, _) => id.0.to_le_bytes()[0],
        Destination::Client(address) => address,
    }
}
