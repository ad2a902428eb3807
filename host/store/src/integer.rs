//! Conversions for the replicated integer, which may have thousands of bits.

use coracle_machines::store::Answer;
use coracle_machines::{Integer, Number};
use num_bigint::{BigInt, Sign};

/// Parses an optional sign and decimal digits. Unlike `num-bigint`, it rejects underscores.
#[must_use]
pub fn parse(text: &str) -> Option<BigInt> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let is_integer = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_integer { text.parse().ok() } else { None }
}

/// Converts to the state machine's integer, or `None` if it does not fit.
#[must_use]
pub fn to_number<const BYTES: usize>(integer: &BigInt) -> Option<Number<BYTES>> {
    let (sign, magnitude) = integer.to_bytes_le();
    Number::new(Integer::new(sign == Sign::Minus, &magnitude)).ok()
}

/// Converts from the state machine's integer.
#[must_use]
pub fn to_big(integer: Integer<'_>) -> BigInt {
    let sign = if integer.is_negative() { Sign::Minus } else { Sign::Plus };
    BigInt::from_bytes_le(sign, integer.magnitude())
}

/// Extracts the integer from an answer, or `None` if that answers another query.
#[must_use]
pub fn value(answer: &Answer<'_>) -> Option<BigInt> {
    match *answer {
        Answer::Integer { a, b, init } => Some(to_big(a) * to_big(init) + to_big(b)),
        _ => None,
    }
}
