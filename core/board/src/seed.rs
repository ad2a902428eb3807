//! A random seed for chips whose only entropy source is a free-running oscillator.

use chacha20::{R20, hchacha};

/// Hashes 4,096 samples of an oscillator and the chip's unique id into a seed.
///
/// `sample` must wait for the given number of microseconds, and then read the oscillator. Only its
/// jitter is random, and that needs time to accumulate: back-to-back samples are nearly periodic.
/// The id keeps two boards apart even if their samples are equal.
pub fn seed_from_oscillator(id: [u8; 8], mut sample: impl FnMut(u64) -> bool) -> [u8; 32] {
    let mut seed = *b"coracle: seed from an oscillator";
    let mut absorb = |block: u128| {
        seed = hchacha::<R20>(&seed.into(), &block.to_le_bytes().into()).into();
    };
    absorb(u64::from_le_bytes(id).into());
    for _block in 0..SAMPLES / u128::BITS {
        absorb((0..u128::BITS).fold(0, |bits, _| bits << 1 | u128::from(sample(PAUSE))));
    }
    seed
}

const SAMPLES: u32 = 4096;
/// In microseconds, as in the Pico SDK's `pico_rand`.
const PAUSE: u64 = 10;
