//! The witness on a Raspberry Pi Pico W, over Wi-Fi. Its console is a USB serial port.
#![no_std]
#![no_main]

mod radio;
mod seed;
mod usb;

use core::{future::pending, pin::pin};

use coracle_board::{Link, Rating, Wifi};
use cyw43::{Control, JoinAuth, JoinError, JoinOptions, NetDriver};
use defmt::unwrap;
use embassy_executor::Spawner;
use embassy_futures::select::{Either3, select3};
use embassy_net::Stack;
use embassy_rp::{
    flash::{Blocking, Flash},
    watchdog::Watchdog,
};
use embassy_time::{Duration, Timer, with_timeout};
use firmware::{
    arp::WithArp,
    sockets::{self, Resources},
    witness::{self, Hardware, LIGHT, WIFI},
};
use static_cell::StaticCell;
use {defmt_rtt as _, panic_probe as _};

const FLASH_BYTES: usize = 2 << 20;

/// The watchdog's maximum timeout is 8.3 s.
const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(8);

#[embassy_executor::main]
async fn main(spawner: Spawner) -> ! {
    static RESOURCES: StaticCell<Resources> = StaticCell::new();

    let pins = embassy_rp::init(Default::default());
    let mut watchdog = Watchdog::new(pins.WATCHDOG);
    watchdog.start(WATCHDOG_TIMEOUT);
    let mut flash = Flash::<_, Blocking, FLASH_BYTES>::new_blocking(pins.FLASH);
    let mut id = [0; 8];
    unwrap!(flash.blocking_unique_id(&mut id));
    let seed = seed::draw(id);

    let wires = (pins.PIN_23, pins.PIN_24, pins.PIN_25, pins.PIN_29);
    let (card, control) = radio::start(spawner, pins.PIO0, pins.DMA_CH0, wires).await;
    let resources = RESOURCES.init(Resources::new());
    let (stack, runner) =
        embassy_net::new(WithArp(card), Default::default(), resources, sockets::seed(&seed));
    spawner.spawn(unwrap!(carry(runner)));
    spawner.spawn(unwrap!(join_and_light(control, stack)));
    spawner.spawn(unwrap!(usb::serve(pins.USB, id)));

    // The last 128 KB, which memory/pico-w.x leaves free.
    let pages = 1920 << 10..2048 << 10;
    let rating = Rating { erases: 100_000, erase_milliseconds: 400 };
    let hardware = Hardware { seed, flash, pages, rating, has_wifi: true };
    witness::run(hardware, stack, || watchdog.feed(WATCHDOG_TIMEOUT)).await
}

#[embassy_executor::task]
async fn carry(mut network: embassy_net::Runner<'static, WithArp<NetDriver<'static>>>) -> ! {
    network.run().await
}

/// Joins the Wi-Fi network, and rejoins after a loss, a silence or a change. Also drives the LED, which is on
/// the same chip and so pauses during an attempt.
#[embassy_executor::task]
async fn join_and_light(mut control: Control<'static>, stack: Stack<'static>) -> ! {
    let (mut wifi, mut auth) = (Wifi::default(), JoinAuth::Wpa2Wpa3);
    loop {
        let is_set = !wifi.name.is_empty();
        let result =
            if is_set { join(&mut control, stack, &wifi, auth).await } else { Err(Link::Down) };
        witness::report_wifi(result.err());
        if is_set && result.is_err() {
            // Take turns, in case the access point does not accept the mixed mode.
            auth = if auth == JoinAuth::Wpa2 { JoinAuth::Wpa2Wpa3 } else { JoinAuth::Wpa2 };
        }
        let mut retry = pin!(async {
            match result {
                Ok(()) => stack.wait_link_down().await,
                Err(_) if is_set => Timer::after_secs(2).await,
                Err(_) => pending().await,
            }
        });
        loop {
            match select3(WIFI.wait(), LIGHT.wait(), &mut retry).await {
                Either3::First(new) => break wifi = new,
                Either3::Second(is_lit) => control.gpio_set(0, is_lit).await,
                Either3::Third(()) => break,
            }
        }
        if stack.is_link_up() {
            control.leave().await;
        }
    }
}

async fn join(
    control: &mut Control<'_>,
    stack: Stack<'_>,
    wifi: &Wifi,
    auth: JoinAuth,
) -> Result<(), Link> {
    let mut options = JoinOptions::new_open();
    if !wifi.password.is_empty() {
        options = JoinOptions::new(wifi.password.as_bytes());
        options.auth = auth;
    }
    let attempt = async {
        control.join(&wifi.name, options).await.map_err(|error| match error {
            JoinError::NetworkNotFound => Link::NotFound,
            JoinError::AuthenticationFailure => Link::WrongPassword,
            JoinError::JoinFailure(_) => Link::Failed,
        })?;
        stack.wait_link_up().await;
        Ok(())
    };
    with_timeout(Duration::from_secs(15), attempt).await.unwrap_or(Err(Link::Failed))
}
