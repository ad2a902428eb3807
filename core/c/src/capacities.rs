//! Build-time capacities.

use crate::text::Text;

macro_rules! capacities {
    ($($(#[$doc:meta])* $name:ident = $default:literal, $variable:literal;)*) => {
        $(
            $(#[$doc])*
            pub const $name: usize = number(option_env!($variable), $default);
        )*

        /// A fingerprint that matches a header to its library. Later versions must include new
        /// capacities only when they differ from the default, so that existing programs keep
        /// working.
        pub const BUILD: usize = {
            let mut sum = 0x811c_9dc5_u32;
            $( sum = mix(sum, $name); )*
            let sum = mix(mix(sum, size_of::<usize>()), align_of::<u64>());
            // Positive as an `int` on every platform.
            (sum >> 1) as usize
        };

        pub(crate) const fn with_capacities(text: Text) -> Text {
            $( let text = text.define($variable, $name); )*
            text
        }
    };
}

capacities! {
    /// Maximum members: the cluster's, plus one for a replacement.
    MEMBERS = 4, "CORACLE_MEMBERS";
    /// The log size in bytes. A command may take slightly less than a quarter.
    LOG_BYTES = 4096, "CORACLE_LOG_BYTES";
    /// Maximum log entries; a power of two.
    LOG_SLOTS = 128, "CORACLE_LOG_SLOTS";
    /// Maximum client sessions; equal on every member.
    SESSIONS = 4, "CORACLE_SESSIONS";
    /// Maximum clients waiting for an answer.
    PENDING = 4, "CORACLE_PENDING";
    /// The longest command that a member sends to the leader.
    COMMAND_BYTES = 256, "CORACLE_COMMAND_BYTES";
    /// The longest response to a command; the same on every member.
    RESPONSE_BYTES = 32, "CORACLE_RESPONSE_BYTES";
    /// The longest query of a client.
    QUERY_BYTES = 32, "CORACLE_QUERY_BYTES";
    /// The longest answer to a query.
    ANSWER_BYTES = 128, "CORACLE_ANSWER_BYTES";
    /// The largest datagram, unless the options lower it.
    DATAGRAM_BYTES = 1200, "CORACLE_DATAGRAM_BYTES";
    /// The longest client address; by default a `sockaddr_in6`.
    ADDRESS_BYTES = 28, "CORACLE_ADDRESS_BYTES";
    /// The flash's erase size.
    FLASH_PAGE_BYTES = 4096, "CORACLE_FLASH_PAGE_BYTES";
    /// The flash's write size.
    FLASH_WORD_BYTES = 8, "CORACLE_FLASH_WORD_BYTES";
}

#[allow(clippy::indexing_slicing, reason = "evaluated at compile time")]
#[allow(clippy::panic, reason = "it fails the build")]
const fn number(given: Option<&str>, default: usize) -> usize {
    let Some(given) = given else { return default };
    let digits = given.as_bytes();
    assert!(!digits.is_empty(), "a CORACLE_* capacity is empty");
    let (mut value, mut at) = (0, 0);
    while at < digits.len() {
        assert!(digits[at].is_ascii_digit(), "a CORACLE_* capacity is not a number");
        value = value * 10 + (digits[at] - b'0') as usize;
        at += 1;
    }
    value
}

/// FNV-1a, four bytes at a time.
const fn mix(sum: u32, value: usize) -> u32 {
    (sum ^ low(value)).wrapping_mul(0x0100_0193)
}

#[allow(clippy::cast_possible_truncation, reason = "no capacity has more bits")]
const fn low(value: usize) -> u32 {
    value as u32
}
