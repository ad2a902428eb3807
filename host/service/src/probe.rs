//! The kinds of health checks, as users write them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// What a health check does.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub enum Probe {
    /// `http://HOST[:PORT]/PATH`: passes with a status of 200 to 399.
    Http {
        /// The host, and the port if the URL has one.
        authority: String,
        /// The path and query.
        path: String,
    },
    /// `tcp://HOST:PORT`: passes if the connection is accepted.
    Tcp(String),
    /// A shell command, which passes with status 0.
    Command(String),
}

impl Probe {
    /// The `HOST:PORT` to connect to, unless it is a command.
    #[must_use]
    pub fn endpoint(&self) -> Option<String> {
        match self {
            Self::Http { authority, .. } if port(authority).is_none() => {
                Some(format!("{authority}:80"))
            }
            Self::Http { authority, .. } | Self::Tcp(authority) => Some(authority.clone()),
            Self::Command(_) => None,
        }
    }
}

impl FromStr for Probe {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_scheme = |word: &str| word.chars().all(|it| it.is_ascii_alphabetic());
        let Some((scheme, rest)) = text.split_once("://").filter(|(word, _)| is_scheme(word))
        else {
            if text.trim().is_empty() {
                return Err("the check is empty: give a URL or a command".to_owned());
            }
            if !text.contains(' ') && port(text).is_some_and(|it| it.parse::<u16>().is_ok()) {
                return Err(format!("{text} needs a scheme: write tcp://{text} or http://{text}"));
            }
            return Ok(Self::Command(text.to_owned()));
        };
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let is_valid = rest.chars().all(|it| it.is_ascii_graphic())
            && !authority.is_empty()
            && !authority.starts_with(':')
            && !authority.contains('@')
            && port(authority).is_none_or(|port| port.parse::<u16>().is_ok_and(|it| it > 0));
        let authority = authority.to_owned();
        match scheme.to_ascii_lowercase().as_str() {
            "http" if is_valid => {
                let path = format!("/{}", path.trim_prefix('/'));
                Ok(Self::Http { authority, path })
            }
            "tcp" if is_valid && path.is_empty() && port(&authority).is_some() => {
                Ok(Self::Tcp(authority))
            }
            "http" => Err(format!("{text:?} must have the form http://HOST[:PORT]/PATH")),
            "tcp" => Err(format!("{text:?} must have the form tcp://HOST:PORT")),
            _ => Err(format!(
                "only http:// and tcp:// are built in: use a command, such as 'curl -fsS {text}'"
            )),
        }
    }
}

impl TryFrom<String> for Probe {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Probe> for String {
    fn from(probe: Probe) -> Self {
        probe.to_string()
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Http { authority, path } => write!(f, "http://{authority}{path}"),
            Self::Tcp(authority) => write!(f, "tcp://{authority}"),
            Self::Command(command) => f.write_str(command),
        }
    }
}

fn port(authority: &str) -> Option<&str> {
    authority.rsplit_once(':').map(|(_, port)| port).filter(|_| !authority.ends_with(']'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_a_url_or_a_command() {
        for (text, endpoint) in [
            ("http://localhost/health?full=1", Some("localhost:80")),
            ("http://[::1]/", Some("[::1]:80")),
            ("http://[::1]:8080/", Some("[::1]:8080")),
            ("tcp://localhost:5432", Some("localhost:5432")),
            ("curl -f https://localhost/", None),
            ("pg_isready", None),
        ] {
            let probe: Probe = text.parse().unwrap();
            assert_eq!((probe.endpoint().as_deref(), &*probe.to_string()), (endpoint, text));
        }
        for text in [
            "",
            "localhost:5432",
            "tcp://localhost",
            "http://",
            "http://a:99999/",
            "http://a/b\r\nc",
            "https://localhost/",
        ] {
            assert!(text.parse::<Probe>().is_err(), "{text:?}");
        }
    }
}
