//! The third vote for two servers that run `coracle node`. It holds no data, so they need no options for it.
#![no_std]
#![no_main]

mod emulated;
mod ethernet;
mod network;
mod peers;
mod sealed;

use core::{net::SocketAddrV4, ops::Range};

use coracle::{
    Checksum, ClusterId, NodeId, Options, Ticks, Timing, WITNESS_RECORD, Witness, WitnessEvent,
};
use coracle_firmware::random::Random;
use coracle_flash::{Identity, LastRecord};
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

/// Capacity for three members plus a replacement.
type Voter = Witness<SocketAddrV4, Random, Checksum, 4>;

/// The vote's storage: four pages of flash, which wear evenly.
type Ballot = LastRecord<Chip, WITNESS_RECORD>;
const PAGES: Range<u32> = 0..4096;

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
    let (voter, ballot) = set_up((id, address), &others, flash);
    let network = Sealed::new(network, Peers(peers), (id, key), Ticks(50));
    serve(voter, ballot, network, Clock::start(peripherals.SYST))
}

/// The witness resumes with its vote, or starts blank if the flash is empty.
#[inline(never)]
fn set_up(
    (id, address): (NodeId, SocketAddrV4),
    others: &[NodeId],
    flash: Chip,
) -> (&'static mut Voter, Ballot) {
    static VOTER: StaticCell<Voter> = StaticCell::new();

    let mut options = Options::new(CLUSTER, id, Timing::from_heartbeat(Ticks(50)));
    options.datagram = DATAGRAM;
    options.address = peers::write(address);
    let identity = Identity { cluster: CLUSTER, id };
    let opened = Ballot::open(flash, PAGES, identity);
    let (ballot, last) = opened.unwrap_or_else(|error| end(error));
    let last = last.as_ref().map(|record| &record[..]);
    let voter = Voter::recover(&options, others, last, Random::new(seed()), Checksum);
    let voter = VOTER.init(voter.unwrap_or_else(|error| end(error)));
    voter.set_millisecond(Ticks(1));
    (voter, ballot)
}

#[inline(never)]
fn serve(voter: &mut Voter, mut ballot: Ballot, mut network: Sealed, mut clock: Clock) -> ! {
    static BUFFER: ConstStaticCell<Buffer> = ConstStaticCell::new(sealed::EMPTY);
    let buffer = BUFFER.take();
    voter.name_key(network.key_name());
    loop {
        let now = clock.now();
        network.tell_time(now);
        voter.tell_time(Ticks(now));
        // A larger batch would delay the answers to its first datagrams.
        for _datagram in 0..8 {
            let Some((from, text)) = network.receive(buffer) else { break };
            if let Ok(Some(id)) = voter.step(from, &buffer[text]) {
                network.hear(id, from);
            }
        }
        while let Some(event) = voter.poll(buffer).unwrap_or_else(|error| end(error)) {
            match event {
                WitnessEvent::Store(record) => {
                    ballot.write(&record).unwrap_or_else(|error| end(error));
                    voter.stored();
                }
                WitnessEvent::Send { to, datagram } => network.send(to, datagram),
            }
        }
        Ethernet::sleep();
    }
}
