//! Parses and formats durations.

use std::time::Duration;

use fundu::{Config, Multiplier, Parser, TimeUnit, TimeUnitsLike};

/// Parses a duration such as `500us`, `1.5s`, `5min`, `2 hours`, `1m30s` or `7d`.
///
/// Units may be in capitals, except for `M`, which means months to other programs.
///
/// # Errors
/// If a number lacks its unit, or the duration, cut to nanoseconds, is not a whole number of
/// microseconds within 64 bits. The message shows the accepted forms.
pub fn parse(text: &str) -> Result<Duration, String> {
    if is_number(text) {
        return Err(format!("{text:?} needs a unit, such as {text}s or {text}ms"));
    }
    parse_seconds(text)
}

/// Like [`parse`], but a bare number is in seconds.
///
/// # Errors
/// As for [`parse`].
pub fn parse_seconds(text: &str) -> Result<Duration, String> {
    // fundu would add any number without a unit as seconds, and so misread `1h30` and `1 500ms`.
    let mut numbers = text.trim().split(char::is_alphabetic).filter(|it| !it.is_empty());
    let has_units =
        text.trim().ends_with(char::is_alphabetic) && numbers.all(|it| is_number(it.trim()));
    let parsed = Parser::with_config(SYNTAX)
        .parse(&text.replace(char::is_whitespace, ""), &Units, None, None)
        .ok()
        .filter(|_| has_units || is_number(text))
        .and_then(|duration| Duration::try_from(duration).ok());
    parsed
        .filter(|duration| *duration == Duration::from_micros(micros(*duration)))
        .ok_or_else(|| format!("{text:?} is not a duration: write 500ms, 1.5s, 5m, 2h or 7d"))
}

/// Formats a duration as `500us`, `50ms` or `1.5s`. The digest of a failover service covers this
/// text, so it must not change.
#[must_use]
pub fn format(duration: Duration) -> String {
    match micros(duration) {
        micros @ ..1000 => format!("{micros}us"),
        micros => format!("{:?}", Duration::from_micros(micros)),
    }
}

/// The whole microseconds of a duration, which are the core's ticks on a host. It saturates.
#[must_use]
pub fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

fn is_number(text: &str) -> bool {
    text.splitn(2, '.').all(|part| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit()))
}

struct Units;

impl TimeUnitsLike for Units {
    fn is_empty(&self) -> bool {
        false
    }

    fn get(&self, name: &str) -> Option<(TimeUnit, Multiplier)> {
        let unit = match name.to_ascii_lowercase().as_str() {
            "us" | "usec" | "\u{b5}s" | "\u{3bc}s" | "microsecond" | "microseconds" => {
                TimeUnit::MicroSecond
            }
            "ms" | "msec" | "millisecond" | "milliseconds" => TimeUnit::MilliSecond,
            "s" | "sec" | "secs" | "second" | "seconds" => TimeUnit::Second,
            "m" | "min" | "mins" | "minute" | "minutes" if name != "M" => TimeUnit::Minute,
            "h" | "hr" | "hrs" | "hour" | "hours" => TimeUnit::Hour,
            "d" | "day" | "days" => TimeUnit::Day,
            _ => return None,
        };
        Some((unit, Multiplier::default()))
    }
}

const SYNTAX: Config<'_> =
    Config::builder().parse_multiple(None).disable_exponent().disable_infinity().build();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_numbers_with_units_or_seconds() {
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
            ("1.5m 0.5s", 90_500_000),
            ("1h 30min", 5_400_000_000),
            ("5min", 300_000_000),
            ("10S", 10_000_000),
            (" 2 Hours ", 7_200_000_000),
            ("50\u{a0}ms", 50_000),
            ("5\u{b5}s", 5),
            ("18446744073709551615us", u64::MAX),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_micros(micros)), "{text}");
            assert_eq!(parse_seconds(text), Ok(Duration::from_micros(micros)), "{text}");
        }
        for (text, millis) in [("30", 30_000), ("0.5", 500), ("0", 0)] {
            assert_eq!(parse_seconds(text), Ok(Duration::from_millis(millis)));
            assert_eq!(
                parse(text),
                Err(format!("\"{text}\" needs a unit, such as {text}s or {text}ms"))
            );
        }
    }

    #[test]
    fn what_is_ambiguous_or_does_not_fit_is_refused() {
        let malformed = ["", ".", "s", "-1s", "+1s", ".5s", "1.s", "5.", "1e3ms", "inf", "1w"];
        let ambiguous = ["5M", "1h30", "1 2s", "1 500ms", "1,5s", "1.5.5s", "5m s"];
        let unfit = ["1.5us", "1.0001ms", "0.0000001", "99999999999999999d", "18446744073710s"];
        for text in malformed.into_iter().chain(ambiguous).chain(unfit) {
            assert!(parse_seconds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_duration_is_formatted_in_the_largest_unit_up_to_seconds() {
        for text in ["0us", "999us", "1ms", "1.001ms", "50ms", "1s", "1.05s", "1.000001s", "3600s"]
        {
            assert_eq!(format(parse(text).unwrap()), text);
        }
        assert_eq!(format(Duration::from_nanos(1_000_999)), "1ms");
    }
}
