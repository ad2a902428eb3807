//! The keys of a lock: its places in line, and the marker that opens all locks.

use coracle::Epoch;
use coracle_machines::internal::LOCK_MARKER;
use coracle_machines::store::LOCK_PREFIX;

/// The maximum length of a lock's name and of a place's description, in bytes.
const MAX_BYTES: usize = 128;

/// The prefix of all places.
pub(super) const LOCKS: &[u8] = LOCK_PREFIX;

/// Its value says in which epoch locks are granted: see [`Marker`].
pub(super) const MARKER: &[u8] = LOCK_MARKER;

/// Whether a lock may have this name.
#[must_use]
pub fn is_lock_name(name: &str) -> bool {
    !name.is_empty() && name.len() <= MAX_BYTES && !name.contains('\0')
}

/// The key prefix of a lock's places, or `None` if the name is invalid.
pub(super) fn line(name: &str) -> Option<Vec<u8>> {
    is_lock_name(name).then(|| [LOCKS, name.as_bytes(), b"\0"].concat())
}

/// Truncates a description to the maximum length.
pub(super) fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_BYTES)]
}

/// The key of a place with a unique number.
pub(super) fn place(line: &[u8], number: u64) -> Vec<u8> {
    [line, format!("{number:016x}").as_bytes()].concat()
}

/// The inverse of [`place`].
pub(super) fn number_of(key: &[u8]) -> Option<u64> {
    u64::from_str_radix(str::from_utf8(key.last_chunk::<16>()?).ok()?, 16).ok()
}

/// The name of the lock that a place is for.
pub(super) fn name_of(key: &[u8]) -> Option<&str> {
    let rest = key.strip_prefix(LOCKS)?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    str::from_utf8(&rest[..end]).ok()
}

/// The epoch in which locks are granted, and the base of their tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) epoch: Epoch,
    /// A token is this plus the place's version.
    pub(super) base: u64,
}

impl Marker {
    pub(super) fn encode(self) -> [u8; 16] {
        (u128::from(self.base) << 64 | u128::from(self.epoch.0)).to_le_bytes()
    }

    /// An unreadable marker opens no epoch.
    pub(super) fn decode(value: &[u8]) -> Self {
        let Some(value) = value.first_chunk::<16>() else { return Self::default() };
        let both = u128::from_le_bytes(*value);
        let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or(0);
        Self { epoch: Epoch(half(both)), base: half(both >> 64) }
    }
}
