//! Build-time capacities, and their export to the header.

use crate::caller::CallerMemory;
use crate::event::Event;
use crate::flash::FlashOptions;
use crate::memory::NodeMemory;
use crate::options::Options;
use crate::status::Status;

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

        const fn with_capacities(text: Text) -> Text {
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

/// The build-dependent header lines, embedded in the library so that they always match it.
/// `grep -a '^#define CORACLE_'` extracts them.
#[unsafe(no_mangle)]
pub(crate) static CORACLE_DEFINES: [u8; TEXT_BYTES] = with_capacities(Text::EMPTY)
    .define("CORACLE_NODE_SIZE", size_of::<NodeMemory>())
    .define("CORACLE_NODE_ALIGN", align_of::<NodeMemory>())
    .define("CORACLE_CALLER_SIZE", size_of::<CallerMemory>())
    .define("CORACLE_OPTIONS_SIZE", size_of::<Options>())
    .define("CORACLE_FLASH_SIZE", size_of::<FlashOptions>())
    .define("CORACLE_EVENT_SIZE", size_of::<Event>())
    .define("CORACLE_STATUS_SIZE", size_of::<Status>())
    .define("CORACLE_BUILD", BUILD)
    .bytes;

const TEXT_BYTES: usize = 1024;

/// A string built at compile time.
struct Text {
    bytes: [u8; TEXT_BYTES],
    length: usize,
}

#[allow(clippy::indexing_slicing, reason = "it runs in the compiler, which would refuse the crate")]
impl Text {
    /// Starts with a newline, so that `grep` sees the first line on its own.
    const EMPTY: Self = Self { bytes: [b'\n'; TEXT_BYTES], length: 1 };

    const fn define(self, name: &str, value: usize) -> Self {
        let mut text = self.add(b"#define ").add(name.as_bytes()).add(b" ");
        #[allow(clippy::cast_possible_truncation, reason = "a digit")]
        const fn digit(value: usize) -> u8 {
            b'0' + (value % 10) as u8
        }
        let mut scale = 1;
        while value / scale >= 10 {
            scale *= 10;
        }
        while scale > 0 {
            text = text.add(&[digit(value / scale)]);
            scale /= 10;
        }
        text.add(b"\n")
    }

    const fn add(mut self, bytes: &[u8]) -> Self {
        let mut at = 0;
        while at < bytes.len() {
            self.bytes[self.length + at] = bytes[at];
            at += 1;
        }
        self.length += bytes.len();
        self
    }
}

#[allow(clippy::indexing_slicing, reason = "it runs in the compiler, which would refuse the crate")]
#[allow(clippy::panic, reason = "it is the compiler's message")]
const fn number(given: Option<&str>, default: usize) -> usize {
    let Some(given) = given else { return default };
    let digits = given.as_bytes();
    assert!(!digits.is_empty(), "a capacity of coracle is empty");
    let (mut value, mut at) = (0, 0);
    while at < digits.len() {
        assert!(digits[at].is_ascii_digit(), "a capacity of coracle is not a number");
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
