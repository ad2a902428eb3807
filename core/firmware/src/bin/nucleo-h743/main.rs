//! ST's NUCLEO-H743ZI2, over Ethernet. The green LED is the lamp, and the blue button switches it.
#![no_std]
#![no_main]

mod clocks;
mod flash;

use coracle_flash::{Layout, Ring};
use defmt::unwrap;
use embassy_executor::Spawner;
use embassy_stm32::{
    bind_interrupts,
    eth::{self, Ethernet, GenericPhy, PacketQueue, Sma},
    exti::{self, ExtiInput},
    gpio::{Level, Output, Pull, Speed},
    interrupt::typelevel::EXTI15_10,
    mode::Async,
    peripherals::{ETH, ETH_SMA, RNG},
    rng::{self, Rng},
    wdg::IndependentWatchdog,
};
use embassy_time::Timer;
use firmware::{
    arp::WithArp,
    member::{self, Board, LIGHT, LOG_BYTES, Member, PRESSED},
    network,
    sockets::{self, Resources},
};
use static_cell::StaticCell;
use {defmt_rtt as _, panic_probe as _};

use flash::SecondBank;

bind_interrupts!(struct Interrupts {
    ETH => eth::InterruptHandler;
    EXTI15_10 => exti::InterruptHandler<EXTI15_10>;
    RNG => rng::InterruptHandler<RNG>;
});

type Card = WithArp<Ethernet<'static, ETH, GenericPhy<Sma<'static, ETH_SMA>>>>;

/// Four pages, which take 1 to 4 s each to erase.
const LAYOUT: Layout = Layout::new(0..512 << 10, LOG_BYTES);
/// The whole second bank.
const RING: Ring = Ring::new(LAYOUT, 1 << 20);

#[embassy_executor::main]
async fn main(spawner: Spawner) -> ! {
    static FRAMES: StaticCell<PacketQueue<4, 4>> = StaticCell::new();
    static RESOURCES: StaticCell<Resources> = StaticCell::new();
    static MEMBER: StaticCell<Member<SecondBank>> = StaticCell::new();

    let pins = embassy_stm32::init(clocks::config());
    // Allow for the page erases of a start that repairs an interrupted write.
    let mut watchdog = IndependentWatchdog::new(pins.IWDG1, 24_000_000);
    watchdog.unleash();
    let mut seed = [0; 32];
    unwrap!(Rng::new(pins.RNG, Interrupts).async_fill_bytes(&mut seed).await);

    let id = const { network::own_id() };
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
        network::card_address(id),
        pins.ETH_SMA,
        pins.PA2,
        pins.PC1,
    );
    let resources = RESOURCES.init(Resources::new());
    let (stack, runner) =
        embassy_net::new(WithArp(card), network::config(id), resources, sockets::seed(&seed));
    spawner.spawn(unwrap!(carry(runner)));
    spawner.spawn(unwrap!(light(Output::new(pins.PB0, Level::Low, Speed::Low))));
    spawner.spawn(unwrap!(press(ExtiInput::new(pins.PC13, pins.EXTI13, Pull::Down, Interrupts))));

    let board = Board {
        id,
        key: const { network::own_key() },
        seed,
        flash: SecondBank::new(pins.FLASH),
        ring: RING,
        rated_erases: 10_000,
        place: &MEMBER,
    };
    member::run(board, stack, || watchdog.pet()).await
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
async fn press(mut button: ExtiInput<'static, Async>) -> ! {
    loop {
        button.wait_for_rising_edge().await;
        PRESSED.signal(());
        // Debounce.
        Timer::after_millis(200).await;
    }
}
