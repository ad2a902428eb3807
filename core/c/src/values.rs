//! Opaque byte strings for commands, responses, queries, answers and addresses.

use core::cmp::Ordering;
use core::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::capacities::ADDRESS_BYTES;

/// The address that a datagram came from.
pub(crate) type Origin = InlineBytes<ADDRESS_BYTES>;

/// A borrowed command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Command<'a>(pub(crate) &'a [u8]);

impl Serialize for Command<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Command<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(Self)
    }
}

/// Up to `N` bytes, aligned so that C can read a socket address from them.
#[derive(Clone, Copy, Debug)]
#[repr(C, align(4))]
pub(crate) struct InlineBytes<const N: usize> {
    bytes: [u8; N],
    /// Never above `N`.
    length: u16,
}

impl<const N: usize> InlineBytes<N> {
    pub(crate) const EMPTY: Self = Self { bytes: [0; N], length: 0 };

    /// `N` copies of one byte.
    pub(crate) const fn full(byte: u8) -> Self {
        #[allow(clippy::cast_possible_truncation, reason = "no capacity is so large")]
        Self { bytes: [byte; N], length: N as u16 }
    }

    /// Lets `fill` write the bytes and return their length.
    pub(crate) fn filled(fill: impl FnOnce(&mut [u8; N]) -> usize) -> Self {
        let mut inline = Self::EMPTY;
        let length = fill(&mut inline.bytes).min(N);
        inline.length = u16::try_from(length).unwrap_or(0);
        inline
    }

    /// Returns `None` if there are more than `N` bytes.
    pub(crate) fn new(bytes: &[u8]) -> Option<Self> {
        let mut inline = Self::EMPTY;
        inline.length = u16::try_from(bytes.len()).ok()?;
        let to = inline.bytes.get_mut(..bytes.len())?;
        to.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
        Some(inline)
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.length)).unwrap_or_default()
    }
}

impl<const N: usize> PartialEq for InlineBytes<N> {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl<const N: usize> Eq for InlineBytes<N> {}

impl<const N: usize> PartialOrd for InlineBytes<N> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<const N: usize> Ord for InlineBytes<N> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl<const N: usize> Serialize for InlineBytes<N> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.as_bytes())
    }
}

/// Deserialises as a sequence, which has the same encoding, because snapshots are read byte by
/// byte.
impl<'de, const N: usize> Deserialize<'de> for InlineBytes<N> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Reader::<N>)
    }
}

struct Reader<const N: usize>;

impl<'de, const N: usize> Visitor<'de> for Reader<N> {
    type Value = InlineBytes<N>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<InlineBytes<N>, A::Error> {
        let mut inline = InlineBytes::EMPTY;
        while let Some(byte) = sequence.next_element()? {
            let place = inline.bytes.get_mut(usize::from(inline.length));
            *place.ok_or_else(|| A::Error::custom("there are too many bytes"))? = byte;
            inline.length = inline.length.saturating_add(1);
        }
        Ok(inline)
    }
}
