//! Raspberry Pi Pico W, over Wi-Fi. The board's LED is the lamp, and BOOTSEL switches it.
#![no_std]
#![no_main]

use core::hint::black_box;

use coracle_flash::Layout;
use cyw43::{
    A4, Aligned, Control, JoinOptions, NetDriver, PowerManagementMode, SpiBus, aligned_bytes,
};
use cyw43_pio::{DEFAULT_CLOCK_DIVIDER, PioSpi};
use defmt::{info, panic, unwrap, warn};
use embassy_executor::Spawner;
use embassy_futures::select::{Either, select};
use embassy_net::Stack;
use embassy_rp::{
    Peri, bind_interrupts,
    bootsel::is_bootsel_pressed,
    clocks::RoscRng,
    dma::{self, Channel},
    flash::{Blocking, Flash},
    gpio::{Level, Output},
    peripherals::{BOOTSEL, DMA_CH0, FLASH, PIO0},
    pio::{self, Pio},
    watchdog::Watchdog,
};
use embassy_time::{Duration, Timer};
use lamp::{
    member::{self, Board, LIGHT, LOG_BYTES, Member, PRESSED},
    network::{self, Resources},
    settings,
};
use static_cell::StaticCell;
use {defmt_rtt as _, panic_probe as _};

bind_interrupts!(struct Interrupts {
    DMA_IRQ_0 => dma::InterruptHandler<DMA_CH0>;
    PIO0_IRQ_0 => pio::InterruptHandler<PIO0>;
});

type Kept = Flash<'static, FLASH, Blocking, FLASH_BYTES>;
const FLASH_BYTES: usize = 2 << 20;

/// The last 128 KB, which memory/pico-w.x leaves free. A 4 KB page takes up to 0.4 s to erase.
const LAYOUT: Layout = Layout {
    offset: 1920 << 10,
    log_bytes: 32 << 10,
    snapshot_bytes: 8 << 10,
    memory_bytes: LOG_BYTES,
};

/// The Wi-Fi chip's firmware, board settings and regulatory data.
static PROGRAM: &Aligned<A4, [u8]> = aligned_bytes!(concat!(env!("OUT_DIR"), "/43439A0.bin"));
static CHIP: &Aligned<A4, [u8]> = aligned_bytes!(concat!(env!("OUT_DIR"), "/nvram_rp2040.bin"));
static COUNTRIES: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/43439A0_clm.bin"));

#[embassy_executor::main]
async fn main(spawner: Spawner) -> ! {
    static STATE: StaticCell<cyw43::State> = StaticCell::new();
    static RESOURCES: StaticCell<Resources> = StaticCell::new();
    static MEMBER: StaticCell<Member<Kept>> = StaticCell::new();

    let pins = embassy_rp::init(Default::default());
    // Hide the value from the compiler, which would otherwise drop the rest as dead code.
    if black_box(PROGRAM).is_empty() {
        panic!("this image was built without the Wi-Fi chip's firmware: see docs/embed/boards.md");
    }
    let mut pio = Pio::new(pins.PIO0, Interrupts);
    let bus = PioSpi::new(
        &mut pio.common,
        pio.sm0,
        DEFAULT_CLOCK_DIVIDER,
        pio.irq0,
        Output::new(pins.PIN_25, Level::High),
        pins.PIN_24,
        pins.PIN_29,
        Channel::new(pins.DMA_CH0, Interrupts),
    );
    let power = Output::new(pins.PIN_23, Level::Low);
    let (card, mut control, chip) =
        cyw43::new(STATE.init(cyw43::State::new()), power, bus, PROGRAM, CHIP).await;
    spawner.spawn(unwrap!(run_chip(chip)));
    control.init(COUNTRIES).await;
    // Otherwise the chip sleeps between beacons, and datagrams take 100 ms or more.
    control.set_power_management(PowerManagementMode::None).await;

    let (id, seed) = (const { network::own_id() }, seed());
    let resources = RESOURCES.init(Resources::new());
    let (stack, runner) =
        embassy_net::new(card, network::config(id), resources, network::seed(&seed));
    spawner.spawn(unwrap!(carry(runner)));
    spawner.spawn(unwrap!(join_and_light(control, stack)));
    spawner.spawn(unwrap!(press(pins.BOOTSEL)));

    let mut watchdog = Watchdog::new(pins.WATCHDOG);
    watchdog.start(PATIENCE);
    let board =
        Board { id, seed, flash: Flash::new_blocking(pins.FLASH), layout: LAYOUT, place: &MEMBER };
    member::run(board, stack, || watchdog.feed(PATIENCE)).await
}

/// The watchdog's maximum timeout is 8.3 s.
const PATIENCE: Duration = Duration::from_secs(8);

#[embassy_executor::task]
async fn run_chip(
    chip: cyw43::Runner<'static, SpiBus<Output<'static>, PioSpi<'static, PIO0, 0>>>,
) -> ! {
    chip.run().await
}

#[embassy_executor::task]
async fn carry(mut network: embassy_net::Runner<'static, NetDriver<'static>>) -> ! {
    network.run().await
}

/// Joins the Wi-Fi network and rejoins after a loss. Also drives the LED, which is on the same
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
        while let Either::First(is_lit) = select(LIGHT.wait(), stack.wait_link_down()).await {
            control.gpio_set(0, is_lit).await;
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

/// Draws a seed from the ring oscillator. Adjacent bits are correlated, so each byte mixes 16
/// samples.
fn seed() -> [u8; 32] {
    let mut seed = [0_u8; 32];
    for _round in 0..16 {
        seed = seed.map(|byte| byte.rotate_left(3) ^ RoscRng::next_u8());
    }
    seed
}
