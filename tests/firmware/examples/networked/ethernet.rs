//! The network card of the LM3S6965, as QEMU emulates it: a device for smoltcp.
//!
//! Both queues are accessed through one register, a word at a time. A received frame starts with a
//! two-byte length that includes itself and the checksum. An outgoing frame starts with the length
//! of its payload.

use cortex_m::{interrupt::InterruptNumber, peripheral::NVIC};
use smoltcp::{
    phy::{Device, DeviceCapabilities, Medium, RxToken, TxToken},
    time::Instant,
};

/// The card, with room for one frame each way.
pub struct Ethernet {
    received: Frame,
    sent: Frame,
}

/// Two bytes of length, and a frame with its checksum.
type Frame = [u8; COUNT_BYTES + FRAME_BYTES + CHECKSUM_BYTES];

impl Ethernet {
    /// An inactive card: [`start`](Self::start) switches it on.
    pub const fn new() -> Self {
        let empty = [0; COUNT_BYTES + FRAME_BYTES + CHECKSUM_BYTES];
        Self { received: empty, sent: empty }
    }

    /// Switches the card on, and returns its hardware address.
    pub fn start(&mut self) -> [u8; 6] {
        write(RECEIVE_CONTROL, RESET_QUEUE);
        write(RECEIVE_CONTROL, RECEIVE);
        write(SEND_CONTROL, SEND | PAD | ADD_CHECKSUM | BOTH_WAYS_AT_ONCE);
        write(WAKE_FOR, FRAME_HAS_ARRIVED);
        let ([a, b, c, d], [e, f, ..]) =
            (read(ADDRESS_LOW).to_le_bytes(), read(ADDRESS_HIGH).to_le_bytes());
        [a, b, c, d, e, f]
    }

    /// Waits for a frame, or for another interrupt, such as that of the clock.
    pub fn sleep() {
        // An interrupt that is already pending ends the wait immediately.
        cortex_m::interrupt::free(|_| {
            write(EVENTS, FRAME_HAS_ARRIVED);
            // SAFETY: the handler of this interrupt only switches it off again.
            unsafe { NVIC::unmask(Card) };
            if !has_arrived() {
                cortex_m::asm::wfi();
            }
        });
    }

    /// Dequeues a frame, and returns the end of its bytes. A frame that is too long is dropped.
    fn take(&mut self) -> Option<usize> {
        if !has_arrived() {
            return None;
        }
        let first = read(DATA).to_le_bytes();
        let bytes = usize::from(u16::from_le_bytes([first[0], first[1]]));
        let mut words = self.received.chunks_mut(WORD_BYTES);
        let mut keep = |word: [u8; WORD_BYTES]| {
            if let Some(to) = words.next() {
                to.copy_from_slice(&word[..to.len()]);
            }
        };
        keep(first);
        for _word in 1..bytes.div_ceil(WORD_BYTES) {
            keep(read(DATA).to_le_bytes());
        }
        bytes.checked_sub(CHECKSUM_BYTES)
    }
}

/// Cortex-M's name for the card's interrupt.
#[derive(Clone, Copy)]
struct Card;

// SAFETY: that is its number.
unsafe impl InterruptNumber for Card {
    fn number(self) -> u16 {
        42
    }
}

/// A frame has ended the wait. It stays in its queue, so the interrupt would come again at once.
#[cortex_m_rt::exception]
unsafe fn DefaultHandler(_interrupt: i16) {
    NVIC::mask(Card);
}

impl Device for Ethernet {
    type RxToken<'a> = Received<'a>;
    type TxToken<'a> = Sent<'a>;

    fn receive(&mut self, _now: Instant) -> Option<(Received<'_>, Sent<'_>)> {
        let end = self.take()?;
        let frame = self.received.get(COUNT_BYTES..end)?;
        Some((Received(frame), Sent(&mut self.sent)))
    }

    fn transmit(&mut self, _now: Instant) -> Option<Sent<'_>> {
        Some(Sent(&mut self.sent))
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        capabilities.medium = Medium::Ethernet;
        capabilities.max_transmission_unit = FRAME_BYTES;
        capabilities.max_burst_size = Some(1);
        capabilities
    }
}

/// A frame that has arrived.
pub struct Received<'a>(&'a [u8]);

impl RxToken for Received<'_> {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, read: F) -> R {
        read(self.0)
    }
}

/// A buffer for an outgoing frame.
pub struct Sent<'a>(&'a mut Frame);

impl TxToken for Sent<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, bytes: usize, fill: F) -> R {
        let Self(frame) = self;
        let behind_header = u16::try_from(bytes.saturating_sub(HEADER_BYTES)).unwrap_or(0);
        frame[..COUNT_BYTES].copy_from_slice(&behind_header.to_le_bytes());
        // smoltcp asks for no more than the capabilities allow.
        let result = fill(&mut frame[COUNT_BYTES..COUNT_BYTES + bytes]);
        for bytes in frame[..COUNT_BYTES + bytes].chunks(WORD_BYTES) {
            let mut word = [0; WORD_BYTES];
            word[..bytes.len()].copy_from_slice(bytes);
            write(DATA, u32::from_le_bytes(word));
        }
        write(SEND_NOW, 1);
        result
    }
}

fn has_arrived() -> bool {
    read(FRAMES_WAITING) != 0
}

fn read(register: usize) -> u32 {
    // SAFETY: one of the card's registers, all of which may be read at any time.
    unsafe { ((CARD + register) as *const u32).read_volatile() }
}

fn write(register: usize, value: u32) {
    // SAFETY: one of the card's registers, which change nothing but the card.
    unsafe { ((CARD + register) as *mut u32).write_volatile(value) }
}

const COUNT_BYTES: usize = 2;
/// The longest frame: a header and 1,500 bytes.
const FRAME_BYTES: usize = HEADER_BYTES + 1500;
const HEADER_BYTES: usize = 14;
const CHECKSUM_BYTES: usize = 4;
const WORD_BYTES: usize = 4;

/// The base address of the card's registers, and their offsets.
const CARD: usize = 0x4004_8000;
const EVENTS: usize = 0x00;
const WAKE_FOR: usize = 0x04;
const RECEIVE_CONTROL: usize = 0x08;
const SEND_CONTROL: usize = 0x0c;
const DATA: usize = 0x10;
const ADDRESS_LOW: usize = 0x14;
const ADDRESS_HIGH: usize = 0x18;
const FRAMES_WAITING: usize = 0x34;
const SEND_NOW: usize = 0x38;

const FRAME_HAS_ARRIVED: u32 = 1;
const RECEIVE: u32 = 1;
const RESET_QUEUE: u32 = 1 << 4;
const SEND: u32 = 1;
const PAD: u32 = 1 << 1;
const ADD_CHECKSUM: u32 = 1 << 2;
const BOTH_WAYS_AT_ONCE: u32 = 1 << 4;
