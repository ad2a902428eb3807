//! Lists that stay encoded.

use core::marker::PhantomData;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

use super::{MAX_OPERATIONS, Operation};

/// A list of values that stays encoded, so that commands need no buffer for them.
pub struct List<'a, T> {
    encoded: &'a [u8],
    values: PhantomData<T>,
}

impl<'a, T: Serialize + Deserialize<'a>> List<'a, T> {
    /// The empty list.
    pub const EMPTY: Self = Self { encoded: &[], values: PhantomData };

    /// Encodes values at the start of `space`. Returns `None` if they do not fit, or number more
    /// than [`MAX_OPERATIONS`].
    pub fn write(values: impl IntoIterator<Item = T>, space: &'a mut [u8]) -> Option<Self> {
        Self::write_at_most(MAX_OPERATIONS, values, space)
    }

    /// Like [`write`](Self::write), for the lists of a
    /// [`Transaction`](super::Command::Transaction), which may have any number of values.
    pub fn write_unbounded(
        values: impl IntoIterator<Item = T>,
        space: &'a mut [u8],
    ) -> Option<Self> {
        Self::write_at_most(usize::MAX, values, space)
    }

    fn write_at_most(
        most: usize,
        values: impl IntoIterator<Item = T>,
        space: &'a mut [u8],
    ) -> Option<Self> {
        let mut length = 0_usize;
        for (count, value) in values.into_iter().enumerate() {
            let room = space.get_mut(length..).filter(|_| count < most)?;
            length = length.checked_add(postcard::to_slice(&value, room).ok()?.len())?;
        }
        Some(Self { encoded: space.get(..length)?, values: PhantomData })
    }

    /// Decodes the values in order.
    pub fn iter(&self) -> impl Iterator<Item = T> + Clone + 'a {
        let mut rest = self.encoded;
        core::iter::from_fn(move || {
            let (value, behind) = postcard::take_from_bytes(rest).ok()?;
            rest = behind;
            Some(value)
        })
    }

    /// Whether the list is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    /// Decodes a list of any length.
    pub(super) fn unbounded<'de: 'a, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Self, D::Error> {
        Self::read(deserializer, usize::MAX, |_| true)
    }

    /// Accepts at most `most` values, all complete and allowed.
    fn read<'de: 'a, D: Deserializer<'de>>(
        deserializer: D,
        most: usize,
        is_allowed: fn(&T) -> bool,
    ) -> Result<Self, D::Error> {
        let encoded = <&'a [u8]>::deserialize(deserializer)?;
        let mut rest = encoded;
        for _ in 0..most.min(encoded.len()) {
            if rest.is_empty() {
                break;
            }
            let taken = postcard::take_from_bytes(rest).ok().filter(|(value, _)| is_allowed(value));
            (_, rest) =
                taken.ok_or_else(|| D::Error::custom("a list must be made of its values"))?;
        }
        if rest.is_empty() {
            Ok(Self { encoded, values: PhantomData })
        } else {
            Err(D::Error::custom("a list must not have more values than allowed"))
        }
    }
}

impl<'a> List<'a, Operation<'a>> {
    /// Decodes the operations of level 2, so that all members agree on what that level allows.
    pub(super) fn of_level_2<'de: 'a, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Self, D::Error> {
        Self::read(deserializer, MAX_OPERATIONS, |operation| operation.key().is_some())
    }
}

impl<T> Clone for List<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for List<'_, T> {}

impl<T> PartialEq for List<'_, T> {
    fn eq(&self, other: &Self) -> bool {
        self.encoded == other.encoded
    }
}

impl<T> Eq for List<'_, T> {}

impl<'a, T: core::fmt::Debug + Serialize + Deserialize<'a>> core::fmt::Debug for List<'a, T> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(feature = "defmt")]
impl<T> defmt::Format for List<'_, T> {
    fn format(&self, fmt: defmt::Formatter<'_>) {
        defmt::write!(fmt, "{=[u8]}", self.encoded);
    }
}

impl<T> Serialize for List<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.encoded)
    }
}

/// Accepts only complete values, and no more than the maximum.
impl<'de: 'a, 'a, T: Serialize + Deserialize<'a>> Deserialize<'de> for List<'a, T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::read(deserializer, MAX_OPERATIONS, |_| true)
    }
}
