//! A third vote: the small witness in place of a member, which keeps its vote.
#![no_std]
#![no_main]

use coracle::{Destination, NodeId, Ticks, WITNESS_RECORD, WitnessEvent};
use coracle_firmware::board::{Clock, Line, stop};
use coracle_firmware::thin::{self, DATAGRAM, Third};
use cortex_m::Peripherals;
use static_cell::{ConstStaticCell, StaticCell};

coracle_firmware::never_panicking!();

static WITNESS: StaticCell<Third> = StaticCell::new();
static BUFFER: ConstStaticCell<[u8; DATAGRAM]> = ConstStaticCell::new([0; DATAGRAM]);

#[cortex_m_rt::entry]
fn main() -> ! {
    let mut line = Line::new();
    let (Some(peripherals), Some(witness)) = (Peripherals::take(), set_up(&mut line)) else {
        stop()
    };
    serve(witness, &mut Clock::new(peripherals.SYST), line)
}

/// Here the storage is at the other end of the serial line. A product would use flash.
#[inline(never)]
fn set_up(line: &mut Line) -> Option<&'static mut Third> {
    let mut record = [0; WITNESS_RECORD];
    let stored = (line.greet(&mut record) > 0).then_some(&record[..]);
    thin::witness(&WITNESS, stored, NodeId(3), &[NodeId(1), NodeId(2)])
}

#[inline(never)]
fn serve(witness: &mut Third, clock: &mut Clock, mut line: Line) -> ! {
    let Some(buffer) = BUFFER.try_take() else { stop() };
    loop {
        line.wait();
        witness.tell_time(Ticks(clock.now()));
        while let Some((from, length)) = line.receive(buffer) {
            let _dropped = witness.step(from, buffer.get(..length).unwrap_or(&[]));
        }
        while let Ok(Some(event)) = witness.poll(buffer) {
            match event {
                WitnessEvent::Store(record) => {
                    line.send(0, &record);
                    witness.stored();
                }
                WitnessEvent::Send { to: Destination::Peer(id, _), datagram } => {
                    line.send(id.0.to_le_bytes()[0], datagram);
                }
                WitnessEvent::Send { to: Destination::Client(from), datagram } => {
                    line.send(from, datagram);
                }
            }
        }
    }
}
