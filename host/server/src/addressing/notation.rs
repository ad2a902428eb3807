//! Accepted notations of an address.

use std::io::{self, Error, ErrorKind};

/// The port of an address that has none.
pub const DEFAULT_PORT: u16 = 50051;

/// Rewrites an address as `HOST:PORT`, without looking it up.
///
/// Quotes, spaces and `udp://` are removed, and a missing port is [`DEFAULT_PORT`]. The host of
/// `:8080` stays empty: it means all interfaces to a listener, and this machine to everyone else.
///
/// # Errors
/// [`ErrorKind::InvalidInput`] if the text can never be an address.
pub fn normalize(text: &str) -> io::Result<String> {
    split(text).map(|(host, port)| format!("{host}:{port}"))
}

/// The host, which may be empty, and the port.
pub(crate) fn split(text: &str) -> io::Result<(&str, u16)> {
    let text = bare(text);
    let invalid = |why: &str| Error::new(ErrorKind::InvalidInput, format!("{text}: {why}"));
    if text.is_empty() {
        return Err(Error::new(ErrorKind::InvalidInput, format!("an address is empty: {FORM}")));
    }
    let address = match text.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("udp") => rest.trim_end_matches('/'),
        Some(_) => return Err(invalid(&format!("{FORM}, or udp://HOST:PORT"))),
        None => text,
    };
    if is_host(address) {
        return Ok((address, DEFAULT_PORT));
    }
    let parts = address.rsplit_once(':').filter(|(host, _)| !host.contains('/'));
    let (host, port) = parts.ok_or_else(|| invalid(FORM))?;
    if host.contains(':') && !host.starts_with('[') {
        return Err(invalid("an IPv6 address has brackets, as in [::1]:7000"));
    }
    match port.parse() {
        Ok(port @ 1..) => Ok((host, port)),
        Ok(0) | Err(_) => Err(invalid("the port must be a number from 1 to 65535")),
    }
}

/// Whether this is a host without a port. The resolver would read a lone `9000` or `10.0.1` as an
/// IPv4 address, which nobody means.
fn is_host(text: &str) -> bool {
    if text.starts_with('[') && text.ends_with(']') || text.parse::<std::net::Ipv4Addr>().is_ok() {
        return true;
    }
    let is_name = text.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    is_name && text.contains(|it: char| it.is_ascii_alphabetic())
}

/// Strips the spaces and quotes that configuration files leave around values, and invisible marks.
pub(super) fn bare(text: &str) -> &str {
    let around = ['"', '\'', '\u{feff}', '\u{200b}'];
    text.trim_matches(|letter: char| letter.is_whitespace() || around.contains(&letter))
}

const FORM: &str = "it must have the form HOST:PORT";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_a_host_and_the_scheme_are_optional() {
        for (text, expected) in [
            ("db-1.example:9000", "db-1.example:9000"),
            ("db-1.example", "db-1.example:50051"),
            ("10.0.0.1", "10.0.0.1:50051"),
            ("[::1]", "[::1]:50051"),
            ("[::1]:7", "[::1]:7"),
            (":8080", ":8080"),
            ("udp://a:1", "a:1"),
            (" 'UDP://[::1]/' ", "[::1]:50051"),
            ("udp://:8080", ":8080"),
        ] {
            assert_eq!(normalize(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn an_ambiguous_address_is_refused() {
        let wrong = ["9000", "10.0.1", "10.0.0.1.9000", "::1", "a:", ":", "udp://", "2=a", "a b"];
        for text in wrong.into_iter().chain(["tcp://a:1", "udp://a:1/b", "a:0"]) {
            let error = normalize(text).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
            assert!(error.to_string().starts_with(&format!("{text}: ")), "{error}");
        }
    }
}
