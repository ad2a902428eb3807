//! Parses and formats durations.

use std::fmt;

/// A duration in microseconds, displayed in the largest unit that fits: `1.5s`, `50ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span(pub u64);

impl Span {
    /// Parses a duration such as `500us`, `1.5s`, `5min`, `2 hours`, `1m30s` or `7d`.
    ///
    /// Units may be in capitals, except for `M`, which means months to other programs. A duration
    /// that is not a whole number of microseconds is refused.
    #[must_use]
    pub fn read(text: &str) -> Option<Self> {
        let (mut rest, mut total, mut previous) = (text.trim(), 0_u64, u64::MAX);
        loop {
            let (number, after) = rest.split_at(rest.find(char::is_alphabetic)?);
            let end = after.find(|it: char| !it.is_alphabetic()).unwrap_or(after.len());
            let (unit, after) = after.split_at(end);
            let unit = unit_micros(unit).filter(|unit| *unit < previous)?;
            total = total.checked_add(times(number.trim(), unit)?)?;
            if after.is_empty() {
                return Some(Self(total));
            }
            (rest, previous) = (after, unit);
        }
    }

    /// Like [`read`](Self::read), but a bare number is in seconds.
    #[must_use]
    pub fn read_seconds(text: &str) -> Option<Self> {
        if Self::lacks_unit(text) { Self::read(&format!("{text}s")) } else { Self::read(text) }
    }

    /// Whether this is a number without a unit.
    #[must_use]
    pub fn lacks_unit(text: &str) -> bool {
        let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
        is_number(whole) && is_number(part)
    }
}

/// The humantime crate does not fit: it refuses `0.123h`, and reads `1 2s` as twelve seconds.
fn unit_micros(unit: &str) -> Option<u64> {
    const SECOND: u64 = 1_000_000;
    Some(match unit.to_ascii_lowercase().as_str() {
        "us" | "usec" | "\u{b5}s" | "\u{3bc}s" | "microsecond" | "microseconds" => 1,
        "ms" | "msec" | "millisecond" | "milliseconds" => 1000,
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
        "m" | "min" | "mins" | "minute" | "minutes" if unit != "M" => 60 * SECOND,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3600 * SECOND,
        "d" | "day" | "days" => 86_400 * SECOND,
        _ => return None,
    })
}

/// Multiplies a decimal number by `unit`, if the product is whole.
fn times(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    if !is_number(whole) || !is_number(fraction) {
        return None;
    }
    let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let scaled = format!("{whole}{fraction}").parse::<u128>().ok()?.checked_mul(unit.into())?;
    u64::try_from(scaled / scale).ok().filter(|_| scaled.is_multiple_of(scale))
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit())
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit, size) = match self.0 {
            micros if micros >= 1_000_000 => ("s", 1_000_000),
            micros if micros >= 1000 => ("ms", 1000),
            _ => ("us", 1),
        };
        let (whole, part) = (self.0 / size, self.0 % size);
        if part == 0 {
            return f.pad(&format!("{whole}{unit}"));
        }
        let width = size.ilog10() as usize;
        let part = format!("{part:0width$}");
        f.pad(&format!("{whole}.{}{unit}", part.trim_end_matches('0')))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_a_number_and_its_unit_or_seconds() {
        for (text, micros) in [
            ("500us", 500),
            ("0.1ms", 100),
            ("1.5s", 1_500_000),
            ("1.5m", 90_000_000),
            ("2h", 7_200_000_000),
            ("7d", 604_800_000_000),
            ("0.123h", 442_800_000),
            ("0.000001d", 86_400),
            ("1m30s", 90_000_000),
            ("1h 30min", 5_400_000_000),
            ("5min", 300_000_000),
            ("10S", 10_000_000),
            (" 2 Hours ", 7_200_000_000),
            ("5\u{b5}s", 5),
        ] {
            assert_eq!(Span::read(text), Some(Span(micros)), "{text}");
            assert_eq!(Span::read_seconds(text), Some(Span(micros)), "{text}");
        }
        assert_eq!((Span::read("30"), Span::read("0.5")), (None, None));
        assert_eq!(Span::read_seconds("30"), Some(Span(30_000_000)));
        assert_eq!(Span::read_seconds("0.5"), Some(Span(500_000)));
        let wrong =
            ["", ".", "s", "-1s", "+1s", "1 2s", "1.5us", ".5s", "1.s", "5.", "1e3ms", "1w"];
        let long = ["1.0001ms", "0.0000001", "99999999999999999d", "5M", "1m30", "1s1s", "1,5s"];
        for text in wrong.into_iter().chain(long) {
            assert_eq!(Span::read_seconds(text), None, "{text}");
        }
    }
}
