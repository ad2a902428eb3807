//! The Wi-Fi chip.

use core::hint::black_box;

use cyw43::{A4, Aligned, Control, NetDriver, PowerManagementMode, SpiBus, aligned_bytes};
use cyw43_pio::{DEFAULT_CLOCK_DIVIDER, PioSpi};
use defmt::{panic, unwrap};
use embassy_executor::Spawner;
use embassy_rp::{
    Peri, bind_interrupts,
    dma::{self, Channel},
    gpio::{Level, Output},
    peripherals::{DMA_CH0, PIN_23, PIN_24, PIN_25, PIN_29, PIO0},
    pio::{self, Pio},
};
use static_cell::StaticCell;

bind_interrupts!(struct Interrupts {
    DMA_IRQ_0 => dma::InterruptHandler<DMA_CH0>;
    PIO0_IRQ_0 => pio::InterruptHandler<PIO0>;
});

/// The Wi-Fi chip's firmware, board settings and regulatory data.
static PROGRAM: &Aligned<A4, [u8]> = aligned_bytes!(concat!(env!("OUT_DIR"), "/43439A0.bin"));
static CHIP: &Aligned<A4, [u8]> = aligned_bytes!(concat!(env!("OUT_DIR"), "/nvram_rp2040.bin"));
static COUNTRIES: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/43439A0_clm.bin"));

/// The chip's power, data, select and clock pins.
type Wires =
    (Peri<'static, PIN_23>, Peri<'static, PIN_24>, Peri<'static, PIN_25>, Peri<'static, PIN_29>);

/// Powers the chip up, and loads its firmware.
pub async fn start(
    spawner: Spawner,
    pio: Peri<'static, PIO0>,
    dma: Peri<'static, DMA_CH0>,
    (power, data, select, clock): Wires,
) -> (NetDriver<'static>, Control<'static>) {
    static STATE: StaticCell<cyw43::State> = StaticCell::new();

    // Hide the value from the compiler, which would otherwise drop the rest as dead code.
    if black_box(PROGRAM).is_empty() {
        panic!("this image was built without the Wi-Fi chip's firmware: see docs/embed/boards.md");
    }
    let mut pio = Pio::new(pio, Interrupts);
    let bus = PioSpi::new(
        &mut pio.common,
        pio.sm0,
        DEFAULT_CLOCK_DIVIDER,
        pio.irq0,
        Output::new(select, Level::High),
        data,
        clock,
        Channel::new(dma, Interrupts),
    );
    let power = Output::new(power, Level::Low);
    let (card, mut control, chip) =
        cyw43::new(STATE.init(cyw43::State::new()), power, bus, PROGRAM, CHIP).await;
    spawner.spawn(unwrap!(run_chip(chip)));
    control.init(COUNTRIES).await;
    // Otherwise the chip sleeps between beacons, and datagrams take 100 ms or more.
    control.set_power_management(PowerManagementMode::None).await;
    (card, control)
}

#[embassy_executor::task]
async fn run_chip(
    chip: cyw43::Runner<'static, SpiBus<Output<'static>, PioSpi<'static, PIO0, 0>>>,
) -> ! {
    chip.run().await
}
