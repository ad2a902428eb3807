//! Log memory that a rule can limit, so that rules about small logs need no extra code on a
//! microcontroller.

use coracle::{Memory, Slot};

/// Bytes and slots for a log.
#[derive(Clone)]
pub struct Room<const BYTES: usize, const SLOTS: usize> {
    bytes: [u8; BYTES],
    slots: [Slot; SLOTS],
    byte_count: usize,
    slot_count: usize,
}

/// The default size.
pub type Small = Room<640, 32>;

/// The size that a working member needs. It is lent to the node, since it is large.
pub type Large = Room<4096, 256>;

impl<const BYTES: usize, const SLOTS: usize> Room<BYTES, SLOTS> {
    /// The whole memory, zeroed.
    #[must_use]
    pub const fn fresh() -> Self {
        Self { bytes: [0; BYTES], slots: [Slot::ZERO; SLOTS], byte_count: BYTES, slot_count: SLOTS }
    }

    /// Limits it to these bytes and slots.
    #[must_use]
    pub fn limited(byte_count: usize, slot_count: usize) -> Self {
        assert!(byte_count <= BYTES && slot_count <= SLOTS, "there is no such room");
        Self { byte_count, slot_count, ..Self::fresh() }
    }
}

/// The contents would fill pages.
impl<const BYTES: usize, const SLOTS: usize> core::fmt::Debug for Room<BYTES, SLOTS> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Room({}, {})", self.byte_count, self.slot_count)
    }
}

impl<const BYTES: usize, const SLOTS: usize> Memory for Room<BYTES, SLOTS> {
    fn bytes(&self) -> &[u8] {
        &self.bytes[..self.byte_count]
    }

    fn slots(&self) -> &[Slot] {
        &self.slots[..self.slot_count]
    }

    fn parts_mut(&mut self) -> (&mut [u8], &mut [Slot]) {
        (&mut self.bytes[..self.byte_count], &mut self.slots[..self.slot_count])
    }
}
