//! The random seed. The RP2040 has no generator but its ring oscillator.

use embassy_rp::clocks::RoscRng;
use embassy_time::{Duration, block_for};

/// Draws a seed, which takes about 50 ms. `id` is the flash chip's unique id.
pub fn draw(id: [u8; 8]) -> [u8; 32] {
    coracle_board::seed_from_oscillator(id, |microseconds| {
        // The timer may tick right after it is read.
        block_for(Duration::from_micros(microseconds + 1));
        // The other seven bits were read back to back.
        RoscRng::next_u8() & 1 == 1
    })
}
