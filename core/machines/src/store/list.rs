//! Lists that stay encoded.

use core::marker::PhantomData;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

use super::MAX_OPERATIONS;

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
        let mut length = 0_usize;
        for (count, value) in values.into_iter().enumerate() {
            let room = space.get_mut(length..).filter(|_| count < MAX_OPERATIONS)?;
            length = length.checked_add(postcard::to_slice(&value, room).ok()?.len())?;
        }
        Some(Self { encoded: space.get(..length)?, values: PhantomData })
    }

    /// Decodes the values in order.
    pub fn iter(&self) -> impl Iterator<Item = T> + 'a {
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
        let encoded = <&'a [u8]>::deserialize(deserializer)?;
        let mut rest = encoded;
        for _ in 0..MAX_OPERATIONS {
            if rest.is_empty() {
                break;
            }
            let taken = postcard::take_from_bytes::<T>(rest);
            (_, rest) = taken.map_err(|_| D::Error::custom("a list must be made of its values"))?;
        }
        if rest.is_empty() {
            Ok(Self { encoded, values: PhantomData })
        } else {
            Err(D::Error::custom("a list must not have more values than allowed"))
        }
    }
}
