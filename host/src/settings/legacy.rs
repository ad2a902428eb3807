//! Readers for syntax that only stored files may have.

use std::time::Duration;

use coracle_server::internal::duration;
use fundu::{Config, Multiplier, Parser, TimeUnit, TimeUnitsLike};
use toml::{Table, Value};

/// The text of a TOML file that is UTF-8 except in its comments, which releases up to 0.1.3 read.
pub fn with_non_utf8_comments(bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    let content = text.parse::<Table>().ok()?.to_string();
    (!content.contains(char::REPLACEMENT_CHARACTER)).then(|| text.into_owned())
}

/// Today's spelling of a value under `[node]`, if it has an earlier one.
///
/// Up to 0.1.3, `etcd-progress` had further units, and ignored spaces within a number.
pub fn respelled(key: &str, value: &Value) -> Option<Value> {
    let text = value.as_str().filter(|_| key == "etcd-progress")?;
    if duration::parse_seconds(text).is_ok() || !text.trim_end().ends_with(char::is_alphabetic) {
        return None;
    }
    let parser = Parser::with_config(Config::builder().parse_multiple(None).build());
    let parsed = parser.parse(&text.replace(char::is_whitespace, ""), &Units, None, None).ok()?;
    Some(duration::format(Duration::try_from(parsed).ok()?).into())
}

struct Units;

impl TimeUnitsLike for Units {
    fn is_empty(&self) -> bool {
        false
    }

    fn get(&self, name: &str) -> Option<(TimeUnit, Multiplier)> {
        let seconds = match name {
            "nanos" | "nsec" | "ns" => Multiplier(1, -9),
            "millis" => Multiplier(1, -3),
            "weeks" | "week" | "wks" | "wk" | "w" => Multiplier(604_800, 0),
            "months" | "month" | "M" => Multiplier(2_630_016, 0),
            "years" | "year" | "yrs" | "yr" | "y" => Multiplier(31_557_600, 0),
            _ => {
                let unit = duration::parse(&format!("1{name}")).ok()?;
                Multiplier(unit.as_micros().try_into().ok()?, -6)
            }
        };
        Some((TimeUnit::Second, seconds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_progress_interval_keeps_its_meaning() {
        for (stored, now) in [
            ("200millis", "200ms"),
            ("100000000ns", "100ms"),
            ("5millis 1m", "60.005s"),
            ("1 500ms", "1.5s"),
            ("0.1w", "60480s"),
        ] {
            assert_eq!(respelled("etcd-progress", &stored.into()), Some(now.into()));
            assert_eq!(respelled("heartbeat", &stored.into()), None);
        }
        for other in ["5s", "5s 1m", "1h30", "soon"] {
            assert_eq!(respelled("etcd-progress", &other.into()), None, "{other}");
        }
    }
}
