//! Versions and lease ids that name their epoch.
//!
//! In the log both are indexes, and a cluster that forms again without its data reuses those.

use std::fmt;
use std::str::FromStr;

use coracle::Epoch;
use coracle_machines::store::LeaseId;

/// A version as a user passes it on: `9@00c0ffee00c0ffee` with its epoch, which is called a *tag*, or a bare `9`.
///
/// A tag is refused in any other epoch. A bare number is trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    /// The index of the entry.
    pub number: u64,
    /// The epoch that issued it.
    pub epoch: Option<Epoch>,
}

/// The text is neither a number nor a tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ParseVersionError;

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.epoch {
            Some(epoch) => write!(f, "{}@{epoch}", self.number),
            None => write!(f, "{}", self.number),
        }
    }
}

impl FromStr for Version {
    type Err = ParseVersionError;

    fn from_str(text: &str) -> Result<Self, ParseVersionError> {
        let (number, epoch) = text.split_once('@').map_or((text, None), |(a, b)| (a, Some(b)));
        let epoch = epoch.map(|digits| {
            let is_whole = digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit());
            let epoch = u64::from_str_radix(digits, 16).ok().filter(|_| is_whole);
            epoch.map(Epoch).ok_or(ParseVersionError)
        });
        Ok(Self { number: number.parse().or(Err(ParseVersionError))?, epoch: epoch.transpose()? })
    }
}

impl fmt::Display for ParseVersionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a version is a number, or a tag such as 9@00c0ffee00c0ffee")
    }
}

impl std::error::Error for ParseVersionError {}

/// The id that a [`Client`](crate::Client) hands out for the lease that began at `index` in `epoch`.
///
/// It is the index plus an offset that depends on the epoch, so another epoch has no lease with this id. It stays
/// below 2^53, which JSON readers represent exactly.
#[must_use]
pub const fn lease_id(index: u64, epoch: Epoch) -> LeaseId {
    LeaseId(match index {
        ..FIRST_OFFSET => FIRST_OFFSET + (offset(epoch) + index) % FIRST_OFFSET,
        // Only a cluster that has been recovered dozens of times gets here.
        FIRST_OFFSET..FIRST_CHOSEN => index + FIRST_OFFSET,
        FIRST_CHOSEN.. => index,
    })
}

/// The inverse of [`lease_id`]: the id that commands and queries use in `epoch`. A bare index is
/// unchanged. An id from another epoch gives a distant index, which matches no lease.
#[must_use]
pub const fn lease_index(id: LeaseId, epoch: Epoch) -> LeaseId {
    match id.0 / FIRST_OFFSET {
        _ if id.0 >= FIRST_CHOSEN => id,
        0 => id,
        1 => LeaseId(id.0.wrapping_sub(offset(epoch)) % FIRST_OFFSET),
        _ => LeaseId(id.0 - FIRST_OFFSET),
    }
}

/// Whether an id has an epoch's offset. Programs that send commands themselves use bare indexes.
pub(crate) const fn has_offset(id: LeaseId) -> bool {
    id.0 >= FIRST_OFFSET
}

/// An epoch is a hash, so offsets are spread evenly.
const fn offset(epoch: Epoch) -> u64 {
    FIRST_OFFSET + epoch.0 % (FIRST_OFFSET - DISTANT)
}

/// A recovery skips at least this many indexes.
pub const DISTANT: u64 = 1 << 40;
const FIRST_OFFSET: u64 = 1 << 52;
/// From here on, ids belong to etcd's API and are not indexes.
const FIRST_CHOSEN: u64 = 1 << 63;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_a_number_or_a_whole_tag() {
        for text in ["9", "9@00c0ffee00c0ffee"] {
            assert_eq!(text.parse::<Version>().unwrap().to_string(), text);
        }
        for text in ["", "@", "9@", "9@c0ffee", "@00c0ffee00c0ffee", "9@+0c0ffee00c0ffee", "-9"] {
            assert_eq!(text.parse::<Version>(), Err(ParseVersionError), "{text}");
        }
    }

    #[test]
    fn the_largest_indexes_and_the_ids_of_etcds_api_resolve_too() {
        for index in [FIRST_OFFSET, 1 << 60, FIRST_CHOSEN, u64::MAX] {
            assert_eq!(lease_index(lease_id(index, Epoch(7)), Epoch(7)), LeaseId(index));
        }
        assert_eq!(lease_id(FIRST_CHOSEN + 1, Epoch(7)), LeaseId(FIRST_CHOSEN + 1));
    }

    #[test]
    fn a_lease_id_resolves_in_its_own_epoch_only() {
        let other = Epoch(0x9e37_79b9_7f4a_7c15);
        for epoch in [1, FIRST_OFFSET - DISTANT - 1, u64::MAX].map(Epoch) {
            for index in [1, DISTANT - 1, DISTANT, 1 << 50] {
                let id = lease_id(index, epoch);
                assert!(id.0 < 1 << 53);
                assert_eq!(lease_index(id, epoch), LeaseId(index));
                assert_eq!(lease_index(LeaseId(index), epoch), LeaseId(index));
                assert!(lease_index(id, other).0.abs_diff(index) > DISTANT);
            }
        }
    }
}
