//! Raspberry Pi Pico W, over Wi-Fi. The board's LED is the lamp, and BOOTSEL switches it.
#![no_std]
#![no_main]

mod radio;
mod seed;

use coracle_flash::{Layout, Ring};
use cyw43::{Control, JoinOptions, NetDriver};
use defmt::{info, panic, unwrap, warn};
use embassy_executor::Spawner;
use embassy_futures::select::{Either3, select3};
use embassy_net::Stack;
use embassy_rp::{
    Peri,
    bootsel::is_bootsel_pressed,
    flash::{Blocking, Flash},
    peripherals::{BOOTSEL, FLASH},
    watchdog::Watchdog,
};
use embassy_time::{Duration, Timer};
use firmware::{
    arp::WithArp,
    member::{self, Board, LIGHT, LOG_BYTES, Member, PRESSED, REJOIN},
    network, settings,
    sockets::{self, Resources},
};
use static_cell::StaticCell;
use {defmt_rtt as _, panic_probe as _};

type Kept = Flash<'static, FLASH, Blocking, FLASH_BYTES>;
const FLASH_BYTES: usize = 2 << 20;

/// Twelve copies of 80 KB, which memory/pico-w.x leaves free.
const RING: Ring = Ring::new(LAYOUT, 960 << 10);

/// A 4 KB page takes up to 0.4 s to erase.
const LAYOUT: Layout = Layout {
    offset: 1040 << 10,
    log_bytes: 32 << 10,
    snapshot_bytes: 8 << 10,
    memory_bytes: LOG_BYTES,
};

#[embassy_executor::main]
async fn main(spawner: Spawner) -> ! {
    static RESOURCES: StaticCell<Resources> = StaticCell::new();
    static MEMBER: StaticCell<Member<Kept>> = StaticCell::new();

    let pins = embassy_rp::init(Default::default());
    // It comes first, because a Wi-Fi chip that does not answer would hang the start.
    let mut watchdog = Watchdog::new(pins.WATCHDOG);
    watchdog.start(WATCHDOG_TIMEOUT);
    let mut flash = Kept::new_blocking(pins.FLASH);
    let mut unique = [0; 8];
    unwrap!(flash.blocking_unique_id(&mut unique));
    let (id, seed) = (const { network::own_id() }, seed::draw(unique));

    let wires = (pins.PIN_23, pins.PIN_24, pins.PIN_25, pins.PIN_29);
    let (card, control) = radio::start(spawner, pins.PIO0, pins.DMA_CH0, wires).await;
    let resources = RESOURCES.init(Resources::new());
    let (stack, runner) =
        embassy_net::new(WithArp(card), network::config(id), resources, sockets::seed(&seed));
    spawner.spawn(unwrap!(carry(runner)));
    spawner.spawn(unwrap!(join_and_light(control, stack)));
    spawner.spawn(unwrap!(press(pins.BOOTSEL)));

    let board = Board {
        id,
        key: const { network::own_key() },
        seed,
        flash,
        ring: RING,
        rated_erases: 100_000,
        place: &MEMBER,
    };
    member::run(board, stack, || watchdog.feed(WATCHDOG_TIMEOUT)).await
}

/// The watchdog's maximum timeout is 8.3 s.
const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(8);

#[embassy_executor::task]
async fn carry(mut network: embassy_net::Runner<'static, WithArp<NetDriver<'static>>>) -> ! {
    network.run().await
}

/// Joins the Wi-Fi network and rejoins after a loss or a silence. Also drives the LED, which is on the same
/// chip.
#[embassy_executor::task]
async fn join_and_light(mut control: Control<'static>, stack: Stack<'static>) -> ! {
    let (Some(name), password) = settings::WIFI else {
        panic!("this image was built without WIFI_NAME");
    };
    let options = password
        .map_or_else(JoinOptions::new_open, |password| JoinOptions::new(password.as_bytes()));
    loop {
        while let Err(why) = control.join(name, options.clone()).await {
            warn!("cannot join the Wi-Fi {=str}: {}", name, why);
            Timer::after_secs(1).await;
        }
        info!("joined the Wi-Fi {=str}", name);
        stack.wait_link_up().await;
        REJOIN.reset();
        loop {
            match select3(LIGHT.wait(), stack.wait_link_down(), REJOIN.wait()).await {
                Either3::First(is_lit) => control.gpio_set(0, is_lit).await,
                Either3::Second(()) => break,
                Either3::Third(()) => break control.leave().await,
            }
        }
    }
}

#[embassy_executor::task]
async fn press(mut button: Peri<'static, BOOTSEL>) -> ! {
    let mut was_pressed = false;
    loop {
        // BOOTSEL shares a pin with the flash, so it must be polled.
        let is_pressed = is_bootsel_pressed(button.reborrow());
        if is_pressed && !was_pressed {
            PRESSED.signal(());
        }
        was_pressed = is_pressed;
        Timer::after_millis(50).await;
    }
}
