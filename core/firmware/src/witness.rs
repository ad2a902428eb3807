//! The witness's task, which waits for a datagram, serial input or a timeout.

use core::{
    cell::{Cell, RefCell},
    fmt,
    future::pending,
    ops::Range,
};

use chacha20::ChaCha12Rng;
use coracle::{Ticks, rand_core::SeedableRng};
use coracle_board::{Board, Chip, FixedAddress, Link, Network, Rating, Remedy, Settings, Wifi};
use embassy_futures::{
    select::{Either3, select3},
    yield_now,
};
use embassy_net::{ConfigV4, HardwareAddress, Ipv4Cidr, Stack, StaticConfigV4};
use embassy_sync::{
    blocking_mutex::{Mutex, raw::CriticalSectionRawMutex},
    pipe::Pipe,
    signal::Signal,
};
use embassy_time::{Instant, Timer};
use embedded_storage::nor_flash::NorFlash;
use static_cell::ConstStaticCell;

use crate::sockets::{Buffer, Sockets};

/// Bytes from the serial port.
pub static INPUT: Pipe<CriticalSectionRawMutex, 1024> = Pipe::new();

/// Bytes for the serial port. They are dropped when it is full, so that the vote never waits.
pub static OUTPUT: Pipe<CriticalSectionRawMutex, 2048> = Pipe::new();

/// Signals the board to turn its LED on or off.
pub static LIGHT: Signal<CriticalSectionRawMutex, bool> = Signal::new();

/// Signals the board to leave its Wi-Fi network and join this one, or none if the name is empty.
pub static WIFI: Signal<CriticalSectionRawMutex, Wifi> = Signal::new();

static WIFI_PROBLEM: Mutex<CriticalSectionRawMutex, Cell<Option<Link>>> =
    Mutex::new(Cell::new(None));

/// The resources that a board provides.
pub struct Hardware<F> {
    /// 32 bytes from the hardware random number generator.
    pub seed: [u8; 32],
    /// Its flash.
    pub flash: F,
    /// The witness's region of the flash: at least four pages.
    pub pages: Range<u32>,
    /// What the flash's datasheet promises.
    pub rating: Rating,
    /// Whether a task serves [`WIFI`].
    pub has_wifi: bool,
}

/// Reports why the Wi-Fi network was not joined, or `None` if it was.
pub fn report_wifi(problem: Option<Link>) {
    // A result for the previous credentials would mislead.
    if !WIFI.signaled() {
        WIFI_PROBLEM.lock(|cell| cell.set(problem));
    }
}

/// Runs the witness and feeds the watchdog. The stack must start without an address.
pub async fn run<F: NorFlash>(
    hardware: Hardware<F>,
    stack: Stack<'static>,
    feed: impl FnMut(),
) -> ! {
    static BUFFER: ConstStaticCell<Buffer> = ConstStaticCell::new([0; _]);

    let Hardware { seed, flash, pages, rating, has_wifi } = hardware;
    let (buffer, flash, feed) = (BUFFER.take(), RefCell::new(flash), RefCell::new(feed));
    let feed = || feed.borrow_mut()();
    let chip = Chip { flash: &flash, before_erase: &feed };
    let mut board = Board::new(chip, pages, ChaCha12Rng::from_seed(seed), has_wifi, now());
    board.tell_rating(rating);
    let mut sockets = Sockets::new(stack, Settings::default().port);
    let (mut applied, mut shown, mut typed) = (None, None, [0; 64]);
    loop {
        feed();
        if board.settings() != applied.as_ref() {
            apply(applied.as_ref(), board.settings(), stack, &mut sockets);
            applied = board.settings().cloned();
        }
        board.flush(&mut |to, datagram| sockets.send(to, datagram));
        match (board.remedy(), &applied) {
            (Some(Remedy::Rejoin), Some(settings)) => WIFI.signal(settings.wifi.clone()),
            // Unlike a reset of the processor, the watchdog also resets the peripherals.
            (Some(Remedy::Reset), _) => pending().await,
            _ => {}
        }
        let is_lit = board.is_lit();
        if shown.replace(is_lit) != Some(is_lit) {
            LIGHT.signal(is_lit);
        }
        // Let the network task drain the sockets, even during a flood.
        yield_now().await;
        let timeout = Timer::after_millis(board.next_timeout().0);
        let event = select3(INPUT.read(&mut typed), sockets.receive(buffer), timeout).await;
        board.tell_time(now());
        board.tell_network(network(stack));
        match event {
            Either3::First(length) => {
                for byte in &typed[..length] {
                    let _is_complete = board.input(*byte, &mut Output);
                }
            }
            Either3::Second((from, length)) => {
                let send = &mut |to, datagram: &[u8]| sockets.send(to, datagram);
                board.receive(from, &mut buffer[..length], send);
            }
            Either3::Third(()) => {}
        }
    }
}

/// Applies the network settings that have changed. An unchanged DHCP lease or Wi-Fi link stays up.
fn apply(old: Option<&Settings>, new: Option<&Settings>, stack: Stack<'_>, sockets: &mut Sockets) {
    if old.map(|it| it.address) != new.map(|it| it.address) {
        stack.set_config_v4(match new.map(|it| it.address) {
            None => ConfigV4::None,
            Some(None) => ConfigV4::Dhcp(Default::default()),
            Some(Some(FixedAddress { ip, prefix, gateway })) => {
                let address = Ipv4Cidr::new(ip, prefix);
                ConfigV4::Static(StaticConfigV4 {
                    address,
                    gateway,
                    dns_servers: Default::default(),
                })
            }
        });
    }
    // This also wakes the network task, which a new configuration alone does not.
    sockets.bind(new.map_or(Settings::default().port, |it| it.port));
    let wifi = |settings: Option<&Settings>| settings.map(|it| it.wifi.clone()).unwrap_or_default();
    if wifi(old) != wifi(new) {
        WIFI_PROBLEM.lock(|cell| cell.set(Some(Link::Down)));
        WIFI.signal(wifi(new));
    }
}

fn network(stack: Stack<'_>) -> Network {
    let HardwareAddress::Ethernet(mac) = stack.hardware_address();
    let link = if stack.is_link_up() { Link::Up } else { Link::Down };
    Network {
        link: WIFI_PROBLEM.lock(Cell::get).unwrap_or(link),
        ip: stack.config_v4().map(|config| config.address.address()),
        mac: mac.0,
    }
}

/// Writes to [`OUTPUT`], and fails when that is full.
struct Output;

impl fmt::Write for Output {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let mut rest = text.as_bytes();
        while !rest.is_empty() {
            rest = &rest[OUTPUT.try_write(rest).or(Err(fmt::Error))?..];
        }
        Ok(())
    }
}

fn now() -> Ticks {
    Ticks(Instant::now().as_millis())
}
