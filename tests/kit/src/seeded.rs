//! The seeded random generator of the core's tests, the rules and the test firmware.

use core::convert::Infallible;

use rand_core::TryRng;

/// splitmix64: eight bytes of state, and good enough to draw timeouts and incarnations.
#[derive(Clone, Debug, Default)]
pub struct Random(u64);

impl Random {
    /// The sequence for this seed.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number.
    pub const fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number in `0..end`.
    pub const fn below(&mut self, end: u64) -> u64 {
        (self.next() >> 8) % end
    }

    /// A length or an index in `0..end`.
    pub fn size_below(&mut self, end: u64) -> usize {
        usize::try_from(self.below(end)).unwrap_or(usize::MAX)
    }

    /// Any byte.
    pub const fn byte(&mut self) -> u8 {
        self.below(256).to_le_bytes()[0]
    }

    /// Returns true with this probability, in percent.
    pub const fn happens(&mut self, percent: u64) -> bool {
        self.next() % 100 < percent
    }
}

impl TryRng for Random {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let [a, b, c, d, ..] = self.next().to_le_bytes();
        Ok(u32::from_le_bytes([a, b, c, d]))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.next())
    }

    fn try_fill_bytes(&mut self, into: &mut [u8]) -> Result<(), Infallible> {
        for chunk in into.chunks_mut(8) {
            let bytes = self.next().to_le_bytes();
            chunk.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
        }
        Ok(())
    }
}
