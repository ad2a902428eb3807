//! Rules that the small store and that of servers share.

use coracle::Time;

/// The expiry time of a key that is set at `now` for `span` milliseconds. It allows for 1 % of
/// clock drift, so that nothing expires early.
#[must_use]
pub const fn deadline(now: Time, span: u64) -> Time {
    now.plus(span.saturating_add(span / 100).saturating_add(1))
}

/// Whether lists and watches of `prefix` include this key.
///
/// Keys that start with a zero byte are internal, such as those of locks. Only a prefix that starts
/// with a zero byte matches them.
#[must_use]
pub fn is_listed(key: &[u8], prefix: &[u8]) -> bool {
    key.starts_with(prefix) && (!prefix.is_empty() || key.first() != Some(&0))
}
