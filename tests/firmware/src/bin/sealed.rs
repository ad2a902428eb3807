//! The echoing board with an envelope, to measure what sealing adds to a program.
#![no_std]
#![no_main]

use core::panic::PanicInfo;

use coracle::{
    Destination, ENVELOPE_BYTES, ENVELOPE_FRONT, Envelope, Key, MEETING_BYTES, NodeId, Opened,
    Ticks,
};
use coracle_firmware::board::{Clock, Line, stop};
use coracle_firmware::random::Random;
use coracle_firmware::thin::{DATAGRAM, Sealing};
use cortex_m::Peripherals;
use static_cell::ConstStaticCell;

/// The cipher libraries assert conditions that always hold, but the linker cannot prove that.
#[panic_handler]
fn panic(_: &PanicInfo<'_>) -> ! {
    stop()
}

static BUFFER: ConstStaticCell<[u8; DATAGRAM + ENVELOPE_BYTES]> =
    ConstStaticCell::new([0; DATAGRAM + ENVELOPE_BYTES]);

#[cortex_m_rt::entry]
fn main() -> ! {
    let (Some(peripherals), Some(buffer)) = (Peripherals::take(), BUFFER.try_take()) else {
        stop()
    };
    let mut clock = Clock::new(peripherals.SYST);
    let mut random = Random::new(7);
    let mut line = Line::new();
    // A real program takes both from a true random number generator.
    let (mut secret, mut salt) = ([0; 32], [0; 16]);
    secret.iter_mut().chain(&mut salt).for_each(|byte| *byte = random.next().to_le_bytes()[0]);
    let key = [Key::Member(secret)];
    let envelope: Result<Sealing, _> = Envelope::new(&key, salt, Some(NodeId(1)), Ticks(50));
    let Ok(mut envelope) = envelope else { stop() };
    loop {
        envelope.tell_time(Ticks(clock.now()));
        while let Some((from, length)) = line.receive(buffer) {
            let datagram = buffer.get_mut(..length).unwrap_or_default();
            match envelope.open(from, datagram) {
                Ok(Opened::Datagram(text)) => {
                    // Envelopes start at the front, so the text is already where the next one needs
                    // it.
                    let length = text.len();
                    let to = Destination::Client(from);
                    let mut greeting = [0; MEETING_BYTES];
                    if envelope.greet(to, &mut greeting) {
                        line.send(from, &greeting);
                    }
                    if text.start == ENVELOPE_FRONT
                        && let Some(sealed) = envelope.seal(to, buffer, length)
                    {
                        line.send(from, buffer.get(sealed).unwrap_or_default());
                    }
                }
                Ok(Opened::Answer { length, .. }) => {
                    line.send(from, buffer.get(..length).unwrap_or_default());
                }
                Ok(Opened::Met(_)) | Err(_) => {}
            }
        }
    }
}
