//! Encodings and conversions that the state machine and its clients share.

use std::time::Duration;

use coracle::Moment;
use postcard::serialized_size;
use serde::Serialize;

/// Encodes a command or a query.
pub fn encode(message: &impl Serialize) -> Vec<u8> {
    // Writing to a vector cannot fail.
    postcard::to_vec(message).unwrap_or_default()
}

/// Converts to milliseconds, rounding up.
pub fn milliseconds(span: Duration) -> u64 {
    u64::try_from(span.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// The part of a span that the client can rely on, if its clock is 1 % slow and the cluster's 1 %
/// fast.
pub fn without_drift(span: Duration) -> Duration {
    span / 100 * 98
}

/// The start of an image, which the store's snapshot follows.
pub fn encode_moment(Moment { index, time, level }: Moment) -> Vec<u8> {
    // Before the first entry with a time, a node has not recorded a level.
    [&[level.max(1)][..], &time.0.to_le_bytes(), &index.0.to_le_bytes()].concat()
}

/// The encoded size of a part of a command.
pub fn size(part: &impl Serialize) -> usize {
    // Measuring fails only for types that cannot be encoded.
    serialized_size(part).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_never_shortened() {
        assert_eq!(milliseconds(Duration::from_nanos(1)), 1);
        assert_eq!(milliseconds(Duration::from_micros(1_000)), 1);
        assert_eq!(milliseconds(Duration::from_micros(1_001)), 2);
    }
}
