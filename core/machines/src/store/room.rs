//! The reserve that lets clients take locks in a full store, from level 3 on.

use super::{Capacity, LOCK_PREFIX};
use crate::machine::Refusal;

/// The key whose value names the epoch in which locks are granted.
pub const LOCK_MARKER: &[u8] = b"\0lock";

/// Whether a key belongs to the locks: the marker, or a place in line.
#[must_use]
pub fn is_lock_key(key: &[u8]) -> bool {
    key.starts_with(LOCK_PREFIX) || key == LOCK_MARKER
}

impl Capacity {
    /// The keys and bytes that locks can always use, however full a store of this capacity is. It
    /// also allows that many extra [leases](super::Command::LockLease).
    ///
    /// It is 8 keys and 640 bytes below 4,096 keys, where a [`SmallStore`](super::SmallStore) may be
    /// a member, and otherwise 4,096 keys and 1 MiB.
    #[must_use]
    pub const fn lock_reserve(self) -> Self {
        if self.keys < LARGE_RESERVE.keys { SMALL_RESERVE } else { LARGE_RESERVE }
    }

    /// Checks an operation that adds or enlarges a lock key. `all` and `locks` are the sizes of all
    /// keys and of the lock keys afterwards.
    ///
    /// # Errors
    /// If it fits neither the capacity nor the reserve.
    pub const fn check_lock(self, all: Self, locks: Self) -> Result<(), Refusal> {
        if self.holds(all) || self.lock_reserve().holds(locks) {
            Ok(())
        } else if all.keys > self.keys {
            Err(Refusal::TooManyKeys)
        } else {
            Err(Refusal::OutOfSpace)
        }
    }

    const fn holds(self, size: Self) -> bool {
        size.keys <= self.keys && size.bytes <= self.bytes
    }
}

// All members must agree on these, so changing them takes a new level.
pub(super) const SMALL_RESERVE_KEYS: usize = 8;
pub(super) const SMALL_RESERVE_BYTES: usize = 640;
const SMALL_RESERVE: Capacity = Capacity { keys: 8, bytes: 640 };
const LARGE_RESERVE: Capacity = Capacity { keys: 4096, bytes: 1 << 20 };
