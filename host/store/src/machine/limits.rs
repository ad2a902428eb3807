//! Limits on lengths and capacity.

use coracle_machines::{
    MAX_KEY_BYTES as FIRST_KEY_BYTES, MAX_VALUE_BYTES as FIRST_VALUE_BYTES, Refusal,
    store::{Capacity, MAX_KEY_BYTES, MAX_VALUE_BYTES},
};

use super::mvcc;

/// The maximum lengths of a key and a value.
pub(super) struct Limits {
    pub(super) key: usize,
    pub(super) value: usize,
}

impl Limits {
    pub(super) const fn check(&self, key: &[u8], value: usize) -> Result<(), Refusal> {
        if key.len() > self.key {
            return Err(Refusal::KeyTooLong);
        }
        if value > self.value { Err(Refusal::ValueTooLong) } else { Ok(()) }
    }
}

/// The limits at level 1.
pub(super) const FIRST: Limits = Limits { key: FIRST_KEY_BYTES, value: FIRST_VALUE_BYTES };

/// The limits from level 2 on.
pub(super) const SECOND: Limits = Limits { key: MAX_KEY_BYTES, value: MAX_VALUE_BYTES };

/// The limits of [`mvcc`] commands from level 4 on.
pub(super) const FOURTH: Limits = Limits { key: mvcc::MAX_KEY_BYTES, value: mvcc::MAX_VALUE_BYTES };

/// The capacity until a leader proposes another at level 2: that of a
/// [`KeyValue`](coracle_machines::KeyValue) with a 64 MiB arena.
pub(super) const FIRST_CAPACITY: Capacity = Capacity { keys: 1 << 16, bytes: (64 << 20) / 8 * 7 };
