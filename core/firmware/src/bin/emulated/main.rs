//! An emulated board: QEMU's mps2-an385, with Ethernet. `./emulate` starts three.
//!
//! Each byte on the serial port is a button press, except `x`, which hangs the board until the
//! watchdog fires. The last byte of the MAC address is the member id.
#![no_std]
#![no_main]

mod ethernet;
mod flash;
mod machine;

use coracle::NodeId;
use coracle_flash::{Layout, Ring};
use defmt::unwrap;
use embassy_executor::Spawner;
use embassy_net::driver::{Driver, HardwareAddress};
use firmware::{
    arp::WithArp,
    member::{self, Board, LOG_BYTES, Member, PRESSED},
    network,
    sockets::{self, Resources},
};
use semihosting::experimental::random::fill_bytes;
use static_cell::StaticCell;

use ethernet::Ethernet;
use flash::Kept;

const LAYOUT: Layout =
    Layout { offset: 0, log_bytes: 32 << 10, snapshot_bytes: 4 << 10, memory_bytes: LOG_BYTES };
const RING: Ring = Ring::new(LAYOUT, flash::BYTES);

#[embassy_executor::task]
async fn live(spawner: Spawner) -> ! {
    static RESOURCES: StaticCell<Resources> = StaticCell::new();
    static MEMBER: StaticCell<Member<Kept>> = StaticCell::new();

    machine::start_watchdog();
    let card = Ethernet::start();
    let HardwareAddress::Ethernet([.., last]) = card.hardware_address() else {
        defmt::unreachable!()
    };
    let id = NodeId(last.into());
    let mut seed = [0; 32];
    unwrap!(fill_bytes(&mut seed).ok());
    let resources = RESOURCES.init(Resources::new());
    let (stack, runner) =
        embassy_net::new(WithArp(card), network::config(id), resources, sockets::seed(&seed));
    spawner.spawn(unwrap!(carry(runner)));

    let board = Board {
        id,
        key: const { network::own_key() },
        seed,
        flash: Kept::take(),
        ring: RING,
        rated_erases: 100_000,
        place: &MEMBER,
    };
    member::run(board, stack, machine::feed_watchdog).await
}

/// Called by the serial port's interrupt handler.
fn on_serial(byte: u8) {
    match byte {
        b'x' => loop {
            cortex_m::asm::nop();
        },
        _ => PRESSED.signal(()),
    }
}

#[embassy_executor::task]
async fn carry(mut network: embassy_net::Runner<'static, WithArp<Ethernet>>) -> ! {
    network.run().await
}
