//! The address of a member of etcd.

use std::fmt;
use std::str::FromStr;

use hyper::Uri;
use hyper::http::uri::{Authority, Scheme};

/// `HOST:PORT`, optionally after `http://` or `https://`.
#[derive(Clone, Debug)]
pub struct Endpoint {
    scheme: Option<Scheme>,
    pub(super) authority: Authority,
}

impl Endpoint {
    /// The host, without the brackets of an IPv6 address.
    pub(super) fn host(&self) -> &str {
        self.authority.host().trim_matches(['[', ']'])
    }

    /// Checks that the scheme agrees with the options, so that nothing is unencrypted by mistake.
    pub(super) fn check_scheme(&self, has_tls: bool) -> Result<(), String> {
        match self.scheme.as_ref().map(|it| *it == Scheme::HTTPS) {
            Some(true) if !has_tls => {
                Err(format!("{self} needs --cacert, the authority that signed its certificate"))
            }
            Some(false) if has_tls => {
                Err(format!("{self} is not encrypted: write https://, or leave out --cacert"))
            }
            _ => Ok(()),
        }
    }
}

impl FromStr for Endpoint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let uri: Uri = text.parse().ok()?;
            let (scheme, authority) = (uri.scheme().cloned(), uri.authority()?.clone());
            let is_valid = matches!(uri.scheme_str(), None | Some("http" | "https"))
                && matches!(uri.path(), "" | "/")
                && !text.contains(['@', '?', '#'])
                && !authority.host().is_empty()
                && authority.port_u16().is_some();
            is_valid.then_some(Self { scheme, authority })
        };
        parse().ok_or("write https://HOST:PORT, http://HOST:PORT or HOST:PORT")
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.scheme {
            Some(scheme) => write!(f, "{scheme}://{}", self.authority),
            None => self.authority.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_has_a_host_and_a_port_and_nothing_else() {
        for (text, host) in [("a:1", "a"), ("https://[::1]:2", "::1"), ("http://a.b:3/", "a.b")] {
            assert_eq!(text.parse::<Endpoint>().unwrap().host(), host);
        }
        for text in ["", "a", ":1", "a:65536", "https://a", "unix://a:1", "http://a:1/v3", "u@a:1"]
        {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }
}
