//! Limits on lengths.

use coracle_machines::Refusal;
use coracle_machines::store::{MAX_KEY_BYTES, MAX_VALUE_BYTES};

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

/// The limits from level 2 on.
pub(super) const LEVEL_2: Limits = Limits { key: MAX_KEY_BYTES, value: MAX_VALUE_BYTES };

/// The limits of [`mvcc`] commands from level 4 on.
pub(super) const LEVEL_4: Limits =
    Limits { key: mvcc::MAX_KEY_BYTES, value: mvcc::MAX_VALUE_BYTES };
