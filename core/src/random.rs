//! Adapts a function into a random number generator.

use core::convert::Infallible;

use rand_core::TryRng;

/// A random number generator that calls a function for every 64 bits. Use it for a hardware source,
/// or a generator with a different interface.
///
/// The numbers must differ between nodes and between starts. A node draws a few at startup, and one
/// per election timeout.
///
/// ```
/// use coracle::{RandomFn, rand_core::Rng};
///
/// # fn hardware() -> u64 { 7 }
/// let mut random = RandomFn(hardware);
/// assert_eq!(random.next_u64(), hardware());
/// ```
#[derive(Clone, Copy, Debug)]
pub struct RandomFn<F>(pub F);

impl<F: FnMut() -> u64> TryRng for RandomFn<F> {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let [a, b, c, d, ..] = (self.0)().to_le_bytes();
        Ok(u32::from_le_bytes([a, b, c, d]))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok((self.0)())
    }

    fn try_fill_bytes(&mut self, into: &mut [u8]) -> Result<(), Infallible> {
        for piece in into.chunks_mut(size_of::<u64>()) {
            piece.iter_mut().zip((self.0)().to_le_bytes()).for_each(|(to, from)| *to = from);
        }
        Ok(())
    }
}
