//! Byte helpers. With `with = "crate::bytes"`, serde encodes a slice as one length-prefixed string
//! instead of a sequence.

use serde::{Deserialize, Deserializer, Serializer};

/// Copies as many bytes as both slices hold. Unlike `copy_from_slice` it cannot panic, even
/// unoptimised.
///
/// Separate arguments cannot overlap, so this compiles to one block copy. Inlined into an
/// unoptimised crate, it would take a tenth of the simulators' time.
#[cfg_attr(not(debug_assertions), inline)]
pub(crate) fn copy(into: &mut [u8], from: &[u8]) {
    for (into, from) in into.iter_mut().zip(from) {
        *into = *from;
    }
}

pub(crate) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<&'de [u8], D::Error> {
    <&[u8]>::deserialize(deserializer)
}
