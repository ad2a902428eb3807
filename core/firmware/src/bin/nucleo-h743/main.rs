//! ST's NUCLEO-H743ZI2, over Ethernet. The green LED is the lamp, and the blue button switches it.
#![no_std]
#![no_main]

mod flash;

use coracle_flash::Layout;
use defmt::unwrap;
use embassy_executor::Spawner;
use embassy_stm32::{
    Config, bind_interrupts,
    eth::{self, Ethernet, GenericPhy, PacketQueue, Sma},
    exti::{self, ExtiInput},
    gpio::{Level, Output, Pull, Speed},
    interrupt::typelevel::EXTI15_10,
    mode::Async,
    peripherals::{ETH, ETH_SMA, RNG},
    rcc,
    rng::{self, Rng},
    wdg::IndependentWatchdog,
};
use embassy_time::Timer;
use lamp::{
    member::{self, Board, LIGHT, LOG_BYTES, Member, PRESSED},
    network::{self, Resources},
};
use static_cell::StaticCell;
use {defmt_rtt as _, panic_probe as _};

use flash::SecondBank;

bind_interrupts!(struct Interrupts {
    ETH => eth::InterruptHandler;
    EXTI15_10 => exti::InterruptHandler<EXTI15_10>;
    RNG => rng::InterruptHandler<RNG>;
});

type Card = Ethernet<'static, ETH, GenericPhy<Sma<'static, ETH_SMA>>>;

/// Four pages, which take 1 to 4 s each to erase.
const LAYOUT: Layout = Layout::new(0..512 << 10, LOG_BYTES);

#[embassy_executor::main]
async fn main(spawner: Spawner) -> ! {
    static FRAMES: StaticCell<PacketQueue<4, 4>> = StaticCell::new();
    static RESOURCES: StaticCell<Resources> = StaticCell::new();
    static MEMBER: StaticCell<Member<SecondBank>> = StaticCell::new();

    let pins = embassy_stm32::init(clocks());
    // Allow for two page erases between feeds.
    let mut watchdog = IndependentWatchdog::new(pins.IWDG1, 16_000_000);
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
        embassy_net::new(card, network::config(id), resources, network::seed(&seed));
    spawner.spawn(unwrap!(carry(runner)));
    spawner.spawn(unwrap!(light(Output::new(pins.PB0, Level::Low, Speed::Low))));
    spawner.spawn(unwrap!(press(ExtiInput::new(pins.PC13, pins.EXTI13, Pull::Down, Interrupts))));

    let board =
        Board { id, seed, flash: SecondBank::new(pins.FLASH), layout: LAYOUT, place: &MEMBER };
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

/// 400 MHz from the internal oscillator.
fn clocks() -> Config {
    let mut config = Config::default();
    config.rcc.pll1 = Some(rcc::Pll {
        source: rcc::PllSource::HSI,
        prediv: rcc::PllPreDiv::DIV4,
        mul: rcc::PllMul::MUL50,
        fracn: None,
        divp: Some(rcc::PllDiv::DIV2),
        divq: None,
        divr: None,
    });
    config.rcc.sys = rcc::Sysclk::PLL1_P;
    config.rcc.ahb_pre = rcc::AHBPrescaler::DIV2;
    config.rcc.apb1_pre = rcc::APBPrescaler::DIV2;
    config.rcc.apb2_pre = rcc::APBPrescaler::DIV2;
    config.rcc.apb3_pre = rcc::APBPrescaler::DIV2;
    config.rcc.apb4_pre = rcc::APBPrescaler::DIV2;
    config.rcc.voltage_scale = rcc::VoltageScale::Scale1;
    config
}
