//! Validates keys, values and lifetimes, for single commands and for transactions.

use std::time::Duration;

use coracle_machines::store::{Life, MAX_KEY_BYTES, MAX_VALUE_BYTES};

use crate::text::commands::LineError;

/// Validates a key against the limits of level 2.
///
/// # Errors
/// If it is empty or too long.
pub fn checked_key(key: &str, form: &'static str) -> Result<String, LineError> {
    if key.is_empty() { Err(LineError::Usage(form)) } else { checked_prefix(key) }
}

/// Validates a prefix, which may be empty.
///
/// # Errors
/// If it is too long.
pub fn checked_prefix(prefix: &str) -> Result<String, LineError> {
    if prefix.len() > MAX_KEY_BYTES {
        return Err(LineError::KeyTooLong { most: MAX_KEY_BYTES });
    }
    Ok(prefix.to_owned())
}

/// Validates the length of a value.
///
/// # Errors
/// If it is too long.
pub fn check_value(value: &[u8]) -> Result<(), LineError> {
    let is_short = value.len() <= MAX_VALUE_BYTES;
    is_short.ok_or(LineError::ValueTooLong { most: MAX_VALUE_BYTES })
}

/// Converts a duration into a key's lifetime.
pub fn expires_after(life: Duration) -> Life {
    Life::Span(u64::try_from(life.as_millis()).unwrap_or(u64::MAX))
}
