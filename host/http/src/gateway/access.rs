//! Who may ask: tokens, hosts and origins.

use std::fs;
use std::io::{self, Error, ErrorKind};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::body::Body;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use axum::response::IntoResponse as _;
use chacha20::{R20, hchacha};
use coracle::Key;
use coracle_server::Keyring;
use subtle::{Choice, ConstantTimeEq as _};

use super::files::{Look, Watched, named};
use super::settings::{Settings, Tokens};
use crate::reply::Problem;

/// Decides which requests are heard.
pub struct Access {
    tokens: Source,
    /// Whether only this machine can ask, so that a name of another one means a trick: a page of another site
    /// whose name leads to this machine.
    is_local: bool,
    hosts: Vec<String>,
}

enum Source {
    Open,
    File(Arc<Watched<Vec<String>>>),
    Keys(Keyring),
}

impl Access {
    /// As it is set.
    ///
    /// # Errors
    /// When the file of tokens is of no use.
    pub fn new(settings: &Settings, is_local: bool) -> io::Result<Self> {
        let tokens = match &settings.tokens {
            Tokens::None => Source::Open,
            Tokens::File(path) => {
                Source::File(Arc::new(Watched::open(std::slice::from_ref(path), read_tokens)?))
            }
            Tokens::Keys(keys) => Source::Keys(keys.clone()),
        };
        Ok(Self { tokens, is_local, hosts: settings.hosts.clone() })
    }

    /// Whether no token is needed.
    pub const fn is_open(&self) -> bool {
        matches!(self.tokens, Source::Open)
    }

    /// This address with a token behind it, where the live page finds it and no server is sent it.
    pub fn link(&self, address: &str) -> String {
        match self.tokens().first() {
            Some(token) => format!("{address}#token={token}"),
            None => address.to_owned(),
        }
    }

    /// The files that may change.
    pub fn files(&self) -> Option<Arc<dyn Look>> {
        match &self.tokens {
            Source::File(file) => Some(Arc::clone(file) as _),
            Source::Open | Source::Keys(_) => None,
        }
    }

    /// What a request is answered that is not heard.
    pub fn refusal<B>(&self, request: &Request<B>) -> Option<Response<Body>> {
        let refused = |why: &str| Some(Problem::new(StatusCode::FORBIDDEN, why).into_response());
        let (headers, host) = (request.headers(), host(request));
        if self.is_local && !host.iter().all(|host| self.is_known(host.host())) {
            return refused(
                "the request is for another host than this machine; --http-host NAME allows a name",
            );
        }
        if !self.is_of_this_site(request.method(), headers, host.first()) {
            return refused("the request comes from a page of another site");
        }
        if self.is_open() || is_public(request) {
            return None;
        }
        let given = headers.get(header::AUTHORIZATION);
        if given.and_then(bearer).is_some_and(|given| self.is_token(given)) {
            return None;
        }
        let (why, challenge) = if given.is_some() {
            ("the token is not valid here", "Bearer realm=\"coracle\", error=\"invalid_token\"")
        } else {
            ("a token is needed: Authorization: Bearer TOKEN", "Bearer realm=\"coracle\"")
        };
        let mut response = Problem::new(StatusCode::UNAUTHORIZED, why).into_response();
        let challenge = HeaderValue::from_static(challenge);
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        Some(response)
    }

    fn is_known(&self, host: &str) -> bool {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let address: Result<IpAddr, _> = host.trim_matches(['[', ']']).parse();
        host == "localhost"
            || host.ends_with(".localhost")
            || address.is_ok_and(|address| address.to_canonical().is_loopback())
            || self.is_named(&host)
    }

    fn is_named(&self, host: &str) -> bool {
        self.hosts.iter().any(|known| known.eq_ignore_ascii_case(host))
    }

    /// Browsers say which page has made a request; other programs do not.
    fn is_of_this_site(
        &self,
        method: &Method,
        headers: &HeaderMap,
        host: Option<&Authority>,
    ) -> bool {
        if let Some(origin) = headers.get(header::ORIGIN) {
            let origin = origin.to_str().ok().and_then(|origin| origin.parse::<Uri>().ok());
            // A page in a sandbox or a file has the origin `null`.
            let Some(origin) = origin.as_ref().filter(|it| it.scheme().is_some()) else {
                return false;
            };
            return origin.authority().is_some_and(|origin| {
                host.is_some_and(|host| same(origin, host)) || self.is_named(origin.host())
            });
        }
        let is_own = |site: &HeaderValue| site == "same-origin" || site == "none";
        // A link on another site may lead here: the browser shows the answer to nobody but its user.
        let is_link = || {
            method == Method::GET
                && headers.get("sec-fetch-mode").is_some_and(|it| it == "navigate")
        };
        headers.get("sec-fetch-site").is_none_or(is_own) || is_link()
    }

    fn is_token(&self, given: &str) -> bool {
        // All are compared, and each in the same time, wherever it differs.
        let known = self
            .tokens()
            .iter()
            .fold(Choice::from(0), |known, token| known | token.as_bytes().ct_eq(given.as_bytes()));
        known.into()
    }

    fn tokens(&self) -> Vec<String> {
        match &self.tokens {
            Source::Open => Vec::new(),
            Source::File(file) => file.value().to_vec(),
            Source::Keys(keys) => keys.keys().iter().filter_map(token).collect(),
        }
    }
}

/// The token of all gateways of a cluster with this key. A client's key, or one that is above it, makes it; it
/// makes no key.
#[must_use]
pub fn token(key: &Key) -> Option<String> {
    let Some(Key::Client(secret)) = key.client() else { return None };
    let token: [u8; 32] = hchacha::<R20>(&secret.into(), &(*b"coracle http key").into()).into();
    Some(token.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// What load balancers ask, and the live page, which has nothing in it before it has a token.
fn is_public<B>(request: &Request<B>) -> bool {
    let path = request.uri().path();
    matches!(*request.method(), Method::GET | Method::HEAD)
        && (matches!(path, "/" | "/health" | "/ready") || path.starts_with("/page/"))
}

/// The hosts that a request is for: one, or none from a program that speaks HTTP/1.0. What cannot be read is no
/// host of ours.
fn host<B>(request: &Request<B>) -> Vec<Authority> {
    let read = |value: &HeaderValue| Authority::try_from(value.as_bytes()).ok();
    let nobody = || Authority::from_static("invalid.");
    let named = request.headers().get_all(header::HOST).iter();
    let named = named.map(|value| read(value).unwrap_or_else(nobody));
    request.uri().authority().cloned().into_iter().chain(named).collect()
}

fn same(origin: &Authority, host: &Authority) -> bool {
    origin.as_str().eq_ignore_ascii_case(host.as_str())
}

fn bearer(value: &HeaderValue) -> Option<&str> {
    let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// Reads a file with a token on each line. Blank lines and those with a # at the beginning say nothing.
fn read_tokens(paths: &[PathBuf]) -> io::Result<Vec<String>> {
    let [path] = paths else { return Ok(Vec::new()) };
    let read = || {
        check_is_private(path)?;
        let text = fs::read_to_string(path)?;
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let tokens: Vec<_> = lines.filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
        let is_good =
            |token: &&str| token.len() >= SHORTEST && token.bytes().all(|it| it.is_ascii_graphic());
        if tokens.is_empty() || !tokens.iter().all(is_good) {
            let why = format!(
                "it must have a token on each line, of at least {SHORTEST} letters and digits, such as \
                 `openssl rand -hex 32` prints"
            );
            return Err(Error::new(ErrorKind::InvalidData, why));
        }
        Ok(tokens.into_iter().map(str::to_owned).collect())
    };
    read().map_err(|error| named(path, &error))
}

#[cfg(unix)]
fn check_is_private(path: &std::path::Path) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let data = fs::metadata(path)?;
    if data.is_file() && data.permissions().mode() & 0o007 != 0 {
        let why = "everybody on this machine may read it: protect it with `chmod 600`";
        return Err(Error::new(ErrorKind::PermissionDenied, why));
    }
    Ok(())
}

#[cfg(not(unix))]
fn check_is_private(_: &std::path::Path) -> io::Result<()> {
    Ok(())
}

/// Shorter ones could be guessed.
const SHORTEST: usize = 16;
