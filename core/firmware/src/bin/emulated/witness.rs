//! The witness on QEMU's mps2-an385, with its console on the serial port.
#![no_std]
#![no_main]

mod ethernet;
mod flash;
mod machine;

use coracle_board::Rating;
use defmt::{info, unwrap};
use embassy_executor::Spawner;
use firmware::{
    arp::WithArp,
    sockets::{self, Resources},
    witness::{self, Hardware, INPUT, LIGHT, OUTPUT},
};
use semihosting::experimental::random::fill_bytes;
use static_cell::StaticCell;

use ethernet::Ethernet;
use flash::Kept;

#[embassy_executor::task]
async fn live(spawner: Spawner) -> ! {
    static RESOURCES: StaticCell<Resources> = StaticCell::new();

    machine::start_watchdog();
    let mut seed = [0; 32];
    unwrap!(fill_bytes(&mut seed).ok());
    let (card, resources) = (WithArp(Ethernet::start()), RESOURCES.init(Resources::new()));
    let (stack, runner) =
        embassy_net::new(card, Default::default(), resources, sockets::seed(&seed));
    spawner.spawn(unwrap!(carry(runner)));
    spawner.spawn(unwrap!(answer()));
    spawner.spawn(unwrap!(light()));

    let flash = Kept::take();
    let rating = Rating { erases: 100_000, erase_milliseconds: flash.erase_milliseconds() };
    let hardware = Hardware { seed, flash, pages: 0..128 << 10, rating, has_wifi: false };
    witness::run(hardware, stack, machine::feed_watchdog).await
}

/// Called by the serial port's interrupt handler. Like a UART, it loses what does not fit.
fn on_serial(byte: u8) {
    let _fits = INPUT.try_write(&[byte]);
}

#[embassy_executor::task]
async fn carry(mut network: embassy_net::Runner<'static, WithArp<Ethernet>>) -> ! {
    network.run().await
}

#[embassy_executor::task]
async fn answer() -> ! {
    let mut bytes = [0; 64];
    loop {
        let length = OUTPUT.read(&mut bytes).await;
        for byte in &bytes[..length] {
            while machine::read(machine::SERIAL + machine::STATE) & IS_SENDING != 0 {}
            machine::write(machine::SERIAL, (*byte).into());
        }
    }
}

#[embassy_executor::task]
async fn light() -> ! {
    loop {
        let is_lit = LIGHT.wait().await;
        info!("the LED is {=str}", if is_lit { "on" } else { "off" });
    }
}

const IS_SENDING: u32 = 1;
