//! Parses request targets: binary keys in the path, and query parameters.

use std::time::Duration;

use axum::http::{HeaderMap, Uri, header};
use coracle_server::internal::duration;
use coracle_store::{LeaseId, Life, Version};
use percent_encoding::percent_decode_str;

use crate::reply::Problem;

/// The key in a path.
pub fn key(uri: &Uri) -> Result<Vec<u8>, Problem> {
    let key = uri.path().strip_prefix("/v1/kv/").unwrap_or_default();
    checked(decode(key)?)
}

/// Rejects internal keys, such as those of locks.
pub fn checked(key: Vec<u8>) -> Result<Vec<u8>, Problem> {
    if key.first() == Some(&0) {
        return Err(Problem::bad(
            "keys that begin with a zero byte are reserved: choose another key",
        ));
    }
    Ok(key)
}

/// Whether the client wants JSON.
pub fn wants_json(headers: &HeaderMap) -> bool {
    accepts(headers, "application/json")
}

/// Whether `Accept` names this media type.
pub fn accepts(headers: &HeaderMap, wanted: &str) -> bool {
    let accepted = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    accepted.flat_map(|value| value.split([',', ';'])).any(|kind| kind.trim() == wanted)
}

/// The query parameters. Each is consumed once. An unknown one is an error, so that a misspelt
/// condition is not ignored.
#[derive(Debug)]
pub struct Parameters(Vec<(String, Vec<u8>)>);

impl Parameters {
    pub fn of(uri: &Uri) -> Result<Self, Problem> {
        let mut all: Vec<(String, Vec<u8>)> = Vec::new();
        let parts = uri.query().unwrap_or_default().split('&').filter(|part| !part.is_empty());
        for part in parts {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            if all.iter().any(|(known, _)| known == name) {
                return Err(Problem::bad(format!("the parameter {name} is given twice")));
            }
            all.push((name.to_owned(), decode(&value.replace('+', " "))?));
        }
        Ok(Self(all))
    }

    pub fn take(&mut self, name: &str) -> Option<Vec<u8>> {
        let position = self.0.iter().position(|(known, _)| known == name)?;
        Some(self.0.swap_remove(position).1)
    }

    /// Takes a parameter without a value.
    pub fn flag(&mut self, name: &str) -> Result<bool, Problem> {
        match self.take(name) {
            None => Ok(false),
            Some(value) if value.is_empty() || value == b"true" => Ok(true),
            Some(_) => Err(Problem::bad(format!("the parameter {name} can only be true"))),
        }
    }

    pub fn number(&mut self, name: &str) -> Result<Option<u64>, Problem> {
        let invalid = || Problem::bad(format!("the parameter {name} must be a number"));
        self.take(name).map(|value| number(&value).ok_or_else(invalid)).transpose()
    }

    pub fn version(&mut self, name: &str) -> Result<Option<Version>, Problem> {
        let invalid = || Problem::bad(format!("the parameter {name} must be a number or a tag"));
        self.take(name).map(|value| version(&value).ok_or_else(invalid)).transpose()
    }

    pub fn span(&mut self, name: &str) -> Result<Option<Duration>, Problem> {
        let value = self.take(name);
        value.map(|value| span(&String::from_utf8_lossy(&value))).transpose()
    }

    /// Takes a key's lifetime.
    pub fn life(&mut self) -> Result<Life, Problem> {
        life(self.span("ttl")?, self.number("lease")?)
    }

    /// Fails if any parameter is left.
    pub fn end(self) -> Result<(), Problem> {
        match self.0.first() {
            None => Ok(()),
            Some((name, _)) => {
                Err(Problem::bad(format!("there is no parameter {name} here; nothing happened")))
            }
        }
    }
}

/// Builds a lifetime from a TTL or a lease, but not both.
pub fn life(span: Option<Duration>, lease: Option<u64>) -> Result<Life, Problem> {
    match (span, lease) {
        (None, None) => Ok(Life::Forever),
        (Some(span), None) => Ok(Life::Span(u64::try_from(span.as_millis()).unwrap_or(u64::MAX))),
        (None, Some(id)) => Ok(Life::Lease(LeaseId(id))),
        (Some(_), Some(_)) => Err(Problem::bad("a key can have a ttl or a lease, not both")),
    }
}

/// Parses a duration. The default unit is seconds.
pub fn span(text: &str) -> Result<Duration, Problem> {
    duration::parse_seconds(text).map_err(Problem::bad)
}

/// Parses decimal digits, without a sign.
pub fn number(text: &[u8]) -> Option<u64> {
    let is_number = text.iter().all(u8::is_ascii_digit);
    str::from_utf8(text).ok().filter(|_| is_number)?.parse().ok()
}

/// Parses a number, a tag, or the `ETag` of a key as JSON.
pub fn version(text: &[u8]) -> Option<Version> {
    let text = str::from_utf8(text).ok().filter(|text| !text.starts_with('+'))?;
    text.split(JSON_SUFFIX).next()?.parse().ok()
}

/// Decodes percent-encoding.
pub fn decode(text: &str) -> Result<Vec<u8>, Problem> {
    let bytes: Vec<u8> = percent_decode_str(text).collect();
    // The library leaves a malformed escape as it is, and shortens each other one by two bytes.
    if bytes.len() + 2 * text.matches('%').count() != text.len() {
        return Err(Problem::bad(
            "% must be followed by two hexadecimal digits; write %25 for a literal %",
        ));
    }
    Ok(bytes)
}

/// Follows the version in the `ETag` of a key as JSON.
pub const JSON_SUFFIX: &str = "-json";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_any_bytes() {
        for (path, expected) in [
            ("/v1/kv/a", &b"a"[..]),
            ("/v1/kv/a/b//c/", b"a/b//c/"),
            ("/v1/kv/a%2Fb+c%20d", b"a/b+c d"),
            ("/v1/kv//%ff%FE%25", b"/\xff\xfe%"),
            ("/v1/kv/%C3%A9?json", "\u{e9}".as_bytes()),
        ] {
            assert_eq!(key(&path.parse().unwrap()).unwrap(), expected, "{path}");
        }
        for path in ["/v1/kv/%", "/v1/kv/a%2", "/v1/kv/%zz", "/v1/kv/%+1", "/v1/kv/%00a"] {
            assert!(key(&path.parse().unwrap()).is_err(), "{path}");
        }
    }

    #[test]
    fn a_parameter_is_taken_once_and_none_is_left() {
        let of = |query: &str| Parameters::of(&format!("/v1/kv?{query}").parse().unwrap());
        let mut parameters = of("prefix=a+b%2B%ff&limit=7&json&after=").unwrap();
        assert_eq!(parameters.take("prefix").as_deref(), Some(&b"a b+\xff"[..]));
        assert_eq!(parameters.number("limit").unwrap(), Some(7));
        assert!(parameters.flag("json").unwrap() && !parameters.flag("json").unwrap());
        assert_eq!(parameters.take("after"), Some(Vec::new()));
        assert!(parameters.end().is_ok());
        assert!(of("if-abset").unwrap().end().is_err());
        assert!(of("ttl=1s&ttl=2s").is_err());
        assert!(of("limit=+1").unwrap().number("limit").is_err());
        assert!(of("limit=").unwrap().number("limit").is_err());
        assert!(of("json=false").unwrap().flag("json").is_err());
        assert!(of("ttl=1s&lease=3").unwrap().life().is_err());
    }

    #[test]
    fn a_span_has_a_unit_or_is_in_seconds() {
        for (text, milliseconds) in [
            ("30", 30_000),
            ("30s", 30_000),
            ("1 s", 1000),
            ("1500ms", 1500),
            ("2h", 7_200_000),
            ("1d", 86_400_000),
        ] {
            assert_eq!(span(text).unwrap(), Duration::from_millis(milliseconds), "{text}");
        }
        for text in ["", "s", "-1s", "+1s", "1w", "1 2s", "99999999999999999d"] {
            assert!(span(text).is_err(), "{text}");
        }
    }
}
