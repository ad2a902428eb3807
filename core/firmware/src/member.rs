//! The member's task, which waits for a datagram, a timeout or the button.

use core::{marker::PhantomData, net::SocketAddrV4};

use chacha20::ChaCha12Rng;
use coracle::{
    Array, Buffers, Caller, Checksum, Event, Key, MachineEvent, Node, NodeId, Options, Platform,
    Slot, Ticks, Timing,
    rand_core::{Rng, SeedableRng},
};
use coracle_board::{Remedy, Silence};
use coracle_flash::{Flash, Ring, Wear};
use defmt::{Format, info, panic, unwrap, warn};
use embassy_futures::select::{Either3, select3};
use embassy_net::Stack;
use embassy_sync::{blocking_mutex::raw::CriticalSectionRawMutex, signal::Signal};
use embassy_time::{Duration, Instant, Timer};
use embedded_storage::nor_flash::NorFlash;
use static_cell::{ConstStaticCell, StaticCell};

use crate::{
    lamp::{Change, Lamp},
    network::{self, Network},
    settings::{self, ticks},
    sockets::{Buffer, DATAGRAM},
};

/// Signals the board to turn its lamp on or off.
pub static LIGHT: Signal<CriticalSectionRawMutex, bool> = Signal::new();

/// Signals the board to leave its Wi-Fi network and join it again, if it has one.
pub static REJOIN: Signal<CriticalSectionRawMutex, ()> = Signal::new();

/// Signalled by the board when its button is pressed.
pub static PRESSED: Signal<CriticalSectionRawMutex, ()> = Signal::new();

/// The resources that a board provides.
pub struct Board<F: NorFlash + 'static> {
    /// The member's id.
    pub id: NodeId,
    /// The cluster's key.
    pub key: Key,
    /// 32 bytes from the hardware random number generator.
    pub seed: [u8; 32],
    /// Its flash.
    pub flash: F,
    /// The member's region of the flash.
    pub ring: Ring,
    /// The erases that a page lasts.
    pub rated_erases: u32,
    /// Static storage for the member.
    pub place: &'static StaticCell<Member<F>>,
}

/// The initial retry timeout for the button's command.
const RETRY: Ticks = ticks(Duration::from_millis(50));

/// The longest interval between watchdog feeds, not counting flash operations.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// How long the network's tasks get before an erase stops them. A radio's driver needs many polls
/// to move one datagram.
const NETWORK_TIME: Duration = Duration::from_millis(5);

/// Capacity for three members plus a replacement, 8 client sessions (each boot of a board uses one)
/// and 4 pending requests.
pub type Member<F> = Node<Parts<F>, 4, 8, 4>;

/// The in-memory log size, about 400 commands. When it fills, the state is saved and flash pages
/// are erased. It should also cover a member's typical absence.
pub const LOG_BYTES: u32 = 16 << 10;
type Log = Buffers<[u8; LOG_BYTES as usize], [Slot; 1024]>;

/// The member's component types.
pub struct Parts<F>(PhantomData<F>);

impl<F: NorFlash> Platform for Parts<F> {
    type Memory = &'static mut Log;
    type Random = ChaCha12Rng;
    type Seal = Checksum;
    type Storage = Flash<F>;
    type Machine = Lamp;
    type Address = SocketAddrV4;
}

/// Runs the member and feeds the watchdog. If the member fails, this panics, and the watchdog
/// restarts the board.
pub async fn run<F: NorFlash<Error: Format>>(
    board: Board<F>,
    stack: Stack<'static>,
    mut feed: impl FnMut(),
) -> ! {
    static BUFFER: ConstStaticCell<Buffer> = ConstStaticCell::new([0; _]);

    let buffer = BUFFER.take();
    let mut random = ChaCha12Rng::from_seed(board.seed);
    let mut salt = [0; 16];
    random.fill_bytes(&mut salt);
    let (id, rated_erases) = (board.id, board.rated_erases);
    let mut network = Network::new(stack, id, board.key, salt);
    let own_random = ChaCha12Rng::from_rng(&mut random);
    // After a power loss, the start may erase a whole log.
    feed();
    let member = set_up(board, random, buffer);
    member.set_millisecond(ticks(Duration::from_millis(1)));
    member.name_key(network.key_name());
    member.report_spare_keys(network.spare_keys());
    let caller = Caller::new(member, network::own_address(id), Checksum, own_random, RETRY);
    let mut caller: Caller<Parts<F>, _, 64> = unwrap!(caller.ok());
    let (mut wish, mut asked, mut shown) = (None, None, None);
    let mut silence = Silence::new(milliseconds(), Ticks(settings::HEARTBEAT.as_millis() * 6));
    let mut wear = None;
    loop {
        feed();
        match silence.poll(milliseconds()) {
            Some(Remedy::Rejoin) => REJOIN.signal(()),
            Some(Remedy::Reset) => panic!("nothing was heard for a long time"),
            None => {}
        }
        member.tell_time(now());
        network.tell_time(now());
        // Only one command can be in progress.
        if wish.is_some_and(|change| caller.command(&change).is_ok()) {
            asked = wish.take();
        }
        while let Some(event) = unwrap!(caller.poll(member, buffer)) {
            match event {
                Event::Send { to, datagram } => {
                    network.send(to, datagram).await;
                    if member.storage().is_erasing() {
                        Timer::after(NETWORK_TIME).await;
                    }
                }
                // The lamp is checked below, whatever changed it.
                Event::Applied { .. }
                | Event::Restored { .. }
                | Event::LeftEpoch { .. }
                | Event::Reads(_) => {}
            }
        }
        match caller.finished(buffer) {
            Some(MachineEvent::Ended(why)) => {
                info!("resending the button's command: {}", why);
                wish = wish.or(asked);
            }
            // Another button press may be waiting.
            Some(_done) => continue,
            None => {}
        }
        show(member, &mut shown);
        show_wear(member, rated_erases, &mut wear);
        let due = caller
            .next_timeout(member)
            .map_or(MAX_WAIT, |due| Duration::from_micros(due.0).min(MAX_WAIT));
        let due = if member.storage().is_erasing() { NETWORK_TIME } else { due };
        match select3(network.receive(buffer), PRESSED.wait(), Timer::after(due)).await {
            Either3::First((from, text)) => {
                member.tell_time(now());
                // Drops are counted in the member's status.
                if caller.step(member, from, &buffer[text]).is_ok() {
                    silence.hear(milliseconds());
                }
            }
            Either3::Second(()) => {
                info!("the button was pressed");
                wish = Some(if member.machine().is_lit { Change::Darken } else { Change::Light });
            }
            Either3::Third(()) => {}
        }
    }
}

/// Resumes the member from flash, or creates it if the flash is empty. The stack peaks here.
#[inline(never)]
fn set_up<F: NorFlash<Error: Format>>(
    board: Board<F>,
    random: ChaCha12Rng,
    buffer: &mut Buffer,
) -> &'static mut Member<F> {
    static LOG: ConstStaticCell<Log> = ConstStaticCell::new(Array::zeroed());

    let mut options = Options::new(
        settings::CLUSTER,
        board.id,
        Timing::from_heartbeat(ticks(settings::HEARTBEAT)),
    );
    options.datagram = DATAGRAM;
    options.address = network::stated(board.id);
    let mut members = settings::MEMBERS.map(|(id, _)| id);
    members.sort_unstable_by_key(|id| *id != board.id);
    unwrap!(Flash::start_node_in_ring(
        board.place.uninit(),
        (board.flash, board.ring),
        (&options, &members[1..]),
        (LOG.take(), random, Checksum),
        Lamp::default,
        buffer,
    ))
}

/// Logs changes of the lamp and the leader.
fn show<F: NorFlash>(member: &Member<F>, shown: &mut Option<(Lamp, Option<NodeId>)>) {
    let (lamp, leader) = (*member.machine(), member.raft().leader());
    let before = shown.replace((lamp, leader));
    if before.is_none_or(|(before, _)| before != lamp) {
        let state = if lamp.is_lit { "lit" } else { "dark" };
        info!("the lamp is {=str}, switched {=u32} times", state, lamp.count);
        LIGHT.signal(lamp.is_lit);
    }
    match leader {
        _ if before.is_some_and(|(_, before)| before == leader) => {}
        Some(id) => info!("member {=u32} leads", id.0),
        None => info!("nobody leads"),
    }
}

/// Logs the wear of the flash when it grows.
fn show_wear<F: NorFlash>(member: &Member<F>, rated_erases: u32, shown: &mut Option<Wear>) {
    let wear = member.storage().wear();
    let before = shown.replace(wear);
    if wear.failures() > before.map_or(0, |before| before.failures()) {
        warn!("a part of the flash is worn out and was skipped: replace the board soon");
    }
    if before.map(|before| before.erases()) != Some(wear.erases()) {
        let days = wear.life(rated_erases, Instant::now().as_secs()).map(|life| life / 86_400);
        info!("{=u64} of {=u32} erases are used; days left: {}", wear.erases(), rated_erases, days);
    }
}

fn milliseconds() -> Ticks {
    Ticks(Instant::now().as_millis())
}

/// The time since boot.
fn now() -> Ticks {
    Ticks(Instant::now().as_micros())
}
