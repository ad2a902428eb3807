//! The witness on ST's NUCLEO-H743ZI2, over Ethernet. Its console is the ST-LINK's serial port.
#![no_std]
#![no_main]

mod clocks;
mod flash;

use coracle_board::Rating;
use defmt::unwrap;
use embassy_executor::Spawner;
use embassy_stm32::{
    bind_interrupts,
    eth::{self, Ethernet, GenericPhy, PacketQueue, Sma},
    gpio::{Level, Output, Speed},
    peripherals::{ETH, ETH_SMA, RNG, USART3},
    rng::{self, Rng},
    uid::uid,
    usart::{self, BufferedUart, BufferedUartRx, BufferedUartTx},
    wdg::IndependentWatchdog,
};
use embedded_io_async::{Read, Write};
use firmware::{
    arp::WithArp,
    sockets::{self, Resources},
    witness::{self, Hardware, INPUT, LIGHT, OUTPUT},
};
use static_cell::{ConstStaticCell, StaticCell};
use {defmt_rtt as _, panic_probe as _};

use flash::SecondBank;

bind_interrupts!(struct Interrupts {
    ETH => eth::InterruptHandler;
    RNG => rng::InterruptHandler<RNG>;
    USART3 => usart::BufferedInterruptHandler<USART3>;
});

type Card = WithArp<Ethernet<'static, ETH, GenericPhy<Sma<'static, ETH_SMA>>>>;

#[embassy_executor::main]
async fn main(spawner: Spawner) -> ! {
    static FRAMES: StaticCell<PacketQueue<8, 8>> = StaticCell::new();
    static RESOURCES: StaticCell<Resources> = StaticCell::new();
    static SERIAL: ConstStaticCell<[[u8; 1024]; 2]> = ConstStaticCell::new([[0; _]; _]);

    let pins = embassy_stm32::init(clocks::config());
    // It is fed before each page erase, which takes up to 4 s.
    let mut watchdog = IndependentWatchdog::new(pins.IWDG1, 8_000_000);
    watchdog.unleash();
    let mut seed = [0; 32];
    unwrap!(Rng::new(pins.RNG, Interrupts).async_fill_bytes(&mut seed).await);

    let card = Ethernet::new(
        FRAMES.init(PacketQueue::new()),
        pins.ETH,
        Interrupts,
        pins.PA1,
        pins.PA7,
        pins.PC4,
        pins.PC5,
        pins.PG13,
        pins.PB13,
        pins.PG11,
        mac_address(),
        pins.ETH_SMA,
        pins.PA2,
        pins.PC1,
    );
    let resources = RESOURCES.init(Resources::new());
    let (stack, runner) =
        embassy_net::new(WithArp(card), Default::default(), resources, sockets::seed(&seed));
    spawner.spawn(unwrap!(carry(runner)));
    spawner.spawn(unwrap!(light(Output::new(pins.PB0, Level::Low, Speed::Low))));

    let [sent, received] = SERIAL.take();
    let config = usart::Config::default();
    let serial =
        BufferedUart::new(pins.USART3, pins.PD9, pins.PD8, sent, received, Interrupts, config);
    let (sender, receiver) = unwrap!(serial).split();
    spawner.spawn(unwrap!(listen(receiver)));
    spawner.spawn(unwrap!(answer(sender)));

    let flash = SecondBank::new(pins.FLASH);
    let rating = Rating { erases: 10_000, erase_milliseconds: 4000 };
    let hardware = Hardware { seed, flash, pages: 0..1 << 20, rating, has_wifi: false };
    witness::run(hardware, stack, || watchdog.pet()).await
}

/// A locally administered address from the FNV-1a hash of the chip's id. It never changes, so DHCP
/// reservations hold.
fn mac_address() -> [u8; 6] {
    let mix = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    let [a, b, c, d, e, ..] = uid().into_iter().fold(0xcbf2_9ce4_8422_2325, mix).to_le_bytes();
    [2, a, b, c, d, e]
}

#[embassy_executor::task]
async fn carry(mut network: embassy_net::Runner<'static, Card>) -> ! {
    network.run().await
}

#[embassy_executor::task]
async fn light(mut led: Output<'static>) -> ! {
    loop {
        led.set_level(LIGHT.wait().await.into());
    }
}

#[embassy_executor::task]
async fn listen(mut serial: BufferedUartRx<'static>) -> ! {
    let mut bytes = [0; 64];
    loop {
        match serial.read(&mut bytes).await {
            Ok(length) => INPUT.write_all(&bytes[..length]).await,
            // Bytes were lost. A NUL makes the console refuse their line.
            Err(_) => INPUT.write_all(&[0]).await,
        }
    }
}

#[embassy_executor::task]
async fn answer(mut serial: BufferedUartTx<'static>) -> ! {
    let mut bytes = [0; 64];
    loop {
        let length = OUTPUT.read(&mut bytes).await;
        unwrap!(serial.write_all(&bytes[..length]).await);
    }
}
