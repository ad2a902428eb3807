//! An embassy-net driver for the LAN9118. Frames are transferred one word at a time.

use core::task::Context;

use cortex_m::peripheral::NVIC;
use embassy_net::driver::{Capabilities, Driver, HardwareAddress, LinkState, RxToken, TxToken};
use embassy_sync::waitqueue::AtomicWaker;

use crate::machine::{NETWORK_CARD, read, write};

/// The network card, which buffers frames in its own memory.
pub struct Ethernet {
    address: [u8; 6],
    frame: [u8; FRAME_BYTES],
}

static WAKER: AtomicWaker = AtomicWaker::new();

/// Handles the receive interrupt, which stays raised until it is acknowledged.
pub fn on_interrupt() {
    write(CARD + WAKE_FOR, 0);
    WAKER.wake();
}

impl Ethernet {
    /// Enables the card.
    pub fn start() -> Self {
        write(CARD + SEND_CONTROL, SEND_ON);
        let ([a, b, c, d], [e, f, ..]) =
            (read_far(ADDRESS_LOW).to_le_bytes(), read_far(ADDRESS_HIGH).to_le_bytes());
        write_far(CONTROL, SEND | RECEIVE | BOTH_WAYS_AT_ONCE);
        write(CARD + INTERRUPT, INTERRUPT_ON | IS_HIGH | IS_DRIVEN);
        // SAFETY: it only calls the function above.
        unsafe { NVIC::unmask(NETWORK_CARD) };
        Self { address: [a, b, c, d, e, f], frame: [0; FRAME_BYTES] }
    }

    fn has_received() -> bool {
        read(CARD + RECEIVED) & 0x00ff_0000 != 0
    }

    /// Reads a frame. An oversized one is truncated, and then discarded by the stack.
    fn take(&mut self) -> &mut [u8] {
        let bytes = (read(CARD + RECEIVED_STATUS) >> 16 & 0x3fff) as usize;
        let mut words = self.frame.as_chunks_mut().0.iter_mut();
        for _word in 0..bytes.div_ceil(4) {
            let word = read(CARD + RECEIVED_DATA);
            if let Some(to) = words.next() {
                *to = word.to_le_bytes();
            }
        }
        &mut self.frame[..bytes.saturating_sub(CHECKSUM_BYTES).min(FRAME_BYTES)]
    }
}

impl Driver for Ethernet {
    type RxToken<'a> = Received<'a>;
    type TxToken<'a> = Sent;

    fn receive(&mut self, context: &mut Context<'_>) -> Option<(Received<'_>, Sent)> {
        if !Self::has_received() {
            WAKER.register(context.waker());
            write(CARD + EVENTS, HAS_RECEIVED);
            write(CARD + WAKE_FOR, HAS_RECEIVED);
            // A frame may have arrived meanwhile without an interrupt.
            if !Self::has_received() {
                return None;
            }
        }
        Some((Received(self), Sent))
    }

    /// The card buffers several frames and sends faster than we write, so it is always ready.
    fn transmit(&mut self, _: &mut Context<'_>) -> Option<Sent> {
        Some(Sent)
    }

    fn link_state(&mut self, _: &mut Context<'_>) -> LinkState {
        LinkState::Up
    }

    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::default();
        capabilities.max_transmission_unit = 1514;
        capabilities.max_burst_size = Some(1);
        capabilities
    }

    fn hardware_address(&self) -> HardwareAddress {
        HardwareAddress::Ethernet(self.address)
    }
}

/// A token for a received frame.
pub struct Received<'a>(&'a mut Ethernet);

impl RxToken for Received<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, see: F) -> R {
        see(self.0.take())
    }
}

/// A token for sending a frame.
pub struct Sent;

impl TxToken for Sent {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, length: usize, fill: F) -> R {
        let mut frame = [0; FRAME_BYTES];
        let result = fill(&mut frame[..length]);
        // A single segment: first, last, and at offset zero.
        write(CARD + SENT_DATA, 1 << 13 | 1 << 12 | length as u32);
        write(CARD + SENT_DATA, length as u32);
        for word in frame[..length.next_multiple_of(4)].as_chunks().0 {
            write(CARD + SENT_DATA, u32::from_le_bytes(*word));
        }
        while read(CARD + ROOM_TO_SEND) & 0x00ff_0000 != 0 {
            let _what_became_of_it = read(CARD + SENT_STATUS);
        }
        result
    }
}

/// Reads a MAC register, which is accessed indirectly through two others.
fn read_far(register: u32) -> u32 {
    write(CARD + FAR_COMMAND, 1 << 31 | 1 << 30 | register);
    while read(CARD + FAR_COMMAND) >> 31 != 0 {}
    read(CARD + FAR_DATA)
}

fn write_far(register: u32, value: u32) {
    write(CARD + FAR_DATA, value);
    write(CARD + FAR_COMMAND, 1 << 31 | register);
    while read(CARD + FAR_COMMAND) >> 31 != 0 {}
}

/// The longest frame with its checksum, in whole words.
const FRAME_BYTES: usize = 1520;
const CHECKSUM_BYTES: usize = 4;

/// The card's base address and register offsets.
const CARD: usize = 0x4020_0000;
const RECEIVED_DATA: usize = 0x00;
const SENT_DATA: usize = 0x20;
const RECEIVED_STATUS: usize = 0x40;
const SENT_STATUS: usize = 0x48;
const INTERRUPT: usize = 0x54;
const EVENTS: usize = 0x58;
const WAKE_FOR: usize = 0x5c;
const SEND_CONTROL: usize = 0x70;
const RECEIVED: usize = 0x7c;
const ROOM_TO_SEND: usize = 0x80;
const FAR_COMMAND: usize = 0xa4;
const FAR_DATA: usize = 0xa8;

const INTERRUPT_ON: u32 = 1 << 8;
const IS_HIGH: u32 = 1 << 4;
const IS_DRIVEN: u32 = 1;
const HAS_RECEIVED: u32 = 1 << 3;
const SEND_ON: u32 = 1 << 1;

/// The indirect MAC registers.
const CONTROL: u32 = 1;
const ADDRESS_HIGH: u32 = 2;
const ADDRESS_LOW: u32 = 3;

const SEND: u32 = 1 << 3;
const RECEIVE: u32 = 1 << 2;
const BOTH_WAYS_AT_ONCE: u32 = 1 << 20;
