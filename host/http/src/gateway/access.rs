//! Access control by token, certificate, host and origin.

use std::io::{self, Error, ErrorKind};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use axum::body::Body;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use axum::response::IntoResponse as _;
use chacha20::{R20, hchacha};
use coracle::Key;
use coracle_server::Keyring;
use subtle::ConstantTimeEq as _;

use super::client_certificate::Certified;
use super::files::{Reload, Watched, named, read_bounded};
use super::settings::{Settings, Tokens};
use crate::reply::Problem;

/// Decides which requests are allowed.
pub struct Access {
    tokens: Source,
    /// Whether the listener is on loopback. A request for another host name then indicates DNS
    /// rebinding.
    is_local: bool,
    hosts: Vec<String>,
    takes_certificates: bool,
}

enum Source {
    Open,
    File(Arc<Watched<Vec<Token>>>),
    Keys(Derived),
}

/// The tokens of a keyring, which are derived again only when its keys change.
struct Derived {
    keys: Keyring,
    /// The keyring's version, and its tokens.
    last: Mutex<Option<(u32, Arc<Vec<Token>>)>>,
}

type Token = (Role, String);

/// The permissions of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Client,
    /// May also download backups.
    Operator,
}

impl Access {
    /// Loads the tokens that the settings name.
    ///
    /// # Errors
    /// If the token file is unusable.
    pub fn new(settings: &Settings, is_local: bool) -> io::Result<Self> {
        let tokens = match &settings.tokens {
            Tokens::None => Source::Open,
            Tokens::File(path) => {
                let read = if settings.allow_readable_secrets {
                    read_tokens::<true>
                } else {
                    read_tokens::<false>
                };
                Source::File(Arc::new(Watched::open(std::slice::from_ref(path), read)?))
            }
            Tokens::Keys(keys) => {
                Source::Keys(Derived { keys: keys.clone(), last: Mutex::new(None) })
            }
        };
        let takes_certificates = settings.client_authorities.is_some();
        Ok(Self { tokens, is_local, hosts: settings.hosts.clone(), takes_certificates })
    }

    /// Whether neither a token nor a certificate is needed.
    pub const fn is_open(&self) -> bool {
        matches!(self.tokens, Source::Open) && !self.takes_certificates
    }

    /// Appends a token to a URL as its fragment, which the live page reads and browsers never send.
    pub fn link(&self, address: &str) -> String {
        match self.tokens().iter().min_by_key(|(role, _)| *role) {
            Some((_, token)) => format!("{address}#token={token}"),
            None => address.to_owned(),
        }
    }

    /// The files to reload when they change.
    pub fn files(&self) -> Option<Arc<dyn Reload>> {
        match &self.tokens {
            Source::File(file) => Some(Arc::clone(file) as _),
            Source::Open | Source::Keys(_) => None,
        }
    }

    /// Returns the error response if the request is not allowed.
    pub fn refusal<B>(&self, request: &Request<B>) -> Option<Response<Body>> {
        let refused = |why: &str| Some(Problem::new(StatusCode::FORBIDDEN, why).into_response());
        if let Some(why) = self.foreign(request) {
            return refused(why);
        }
        if self.is_open() || is_public(request) {
            return None;
        }
        let given = request.headers().get(header::AUTHORIZATION);
        let certified = request.extensions().get::<Certified>().map(|_| Role::Client);
        match given.and_then(bearer).and_then(|given| self.role(given)).max(certified) {
            Some(Role::Client) if request.uri().path() == "/v1/backup" => {
                return refused(
                    "this needs an operator's token: that of `coracle key http-operator`, or a line \
                     `operator TOKEN` in the token file",
                );
            }
            Some(Role::Client | Role::Operator) => return None,
            None => {}
        }
        let (why, challenge) = if given.is_some() {
            ("the token is not valid here", "Bearer realm=\"coracle\", error=\"invalid_token\"")
        } else if self.takes_certificates {
            ("a client certificate or a token is needed", "Bearer realm=\"coracle\"")
        } else {
            ("a token is needed: Authorization: Bearer TOKEN", "Bearer realm=\"coracle\"")
        };
        let mut response = Problem::new(StatusCode::UNAUTHORIZED, why).into_response();
        let challenge = HeaderValue::from_static(challenge);
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        Some(response)
    }

    /// Why the request may come from a hostile page in a browser, if it may.
    pub fn foreign<B>(&self, request: &Request<B>) -> Option<&'static str> {
        let host = host(request);
        if self.is_local && !host.iter().all(|host| self.is_known(host.host())) {
            return Some(
                "the request is for another host than this machine; --http-host NAME allows a name",
            );
        }
        let is_same_site = self.is_same_site(request.method(), request.headers(), host.first());
        (!is_same_site).then_some("the request comes from a page of another site")
    }

    /// Whether this token is valid.
    pub fn accepts(&self, token: &str) -> bool {
        self.role(token).is_some()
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

    /// Rejects cross-site requests. Only browsers report a request's origin.
    fn is_same_site(&self, method: &Method, headers: &HeaderMap, host: Option<&Authority>) -> bool {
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
        // Another site may link here, since it cannot read the response.
        let is_link = || {
            method == Method::GET
                && headers.get("sec-fetch-mode").is_some_and(|it| it == "navigate")
        };
        headers.get("sec-fetch-site").is_none_or(is_own) || is_link()
    }

    /// The highest role of this token, if it is valid.
    fn role(&self, given: &str) -> Option<Role> {
        // Every token is compared, in constant time.
        let tokens = self.tokens();
        let known =
            tokens.iter().filter(|(_, token)| token.as_bytes().ct_eq(given.as_bytes()).into());
        known.map(|(role, _)| *role).max()
    }

    fn tokens(&self) -> Arc<Vec<Token>> {
        match &self.tokens {
            Source::Open => Arc::default(),
            Source::File(file) => file.value(),
            Source::Keys(derived) => derived.tokens(),
        }
    }
}

impl Derived {
    fn tokens(&self) -> Arc<Vec<Token>> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let version = self.keys.version();
        last.take_if(|(seen, _)| *seen != version);
        let (_, tokens) = last.get_or_insert_with(|| {
            let keys = self.keys.keys();
            let clients = keys.iter().filter_map(|key| Some((Role::Client, token(key)?)));
            let operators =
                keys.iter().filter_map(|key| Some((Role::Operator, operator_token(key)?)));
            (version, Arc::new(clients.chain(operators).collect()))
        });
        Arc::clone(tokens)
    }
}

/// The token of all gateways of a cluster with this key. It is derived from the client key, which
/// cannot be recovered from it.
#[must_use]
pub fn token(key: &Key) -> Option<String> {
    let Some(Key::Client(secret)) = key.client() else { return None };
    Some(derive(secret))
}

/// Like [`token`], but derived from the operator key. It also allows backups.
#[must_use]
pub fn operator_token(key: &Key) -> Option<String> {
    let Some(Key::Operator(secret)) = key.operator() else { return None };
    Some(derive(secret))
}

fn derive(secret: [u8; 32]) -> String {
    let token: [u8; 32] = hchacha::<R20>(&secret.into(), &(*b"coracle http key").into()).into();
    let digits = token.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

/// Probes and the live page need no token. The page contains no data.
fn is_public<B>(request: &Request<B>) -> bool {
    let path = request.uri().path();
    matches!(*request.method(), Method::GET | Method::HEAD)
        && (matches!(path, "/" | "/health" | "/ready") || path.starts_with("/page/"))
}

/// The hosts that a request names; HTTP/1.0 may name none. A malformed one matches nothing.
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

/// Reads a file with a token on each line. Blank lines and lines that start with # are skipped.
fn read_tokens<const ALLOW_READABLE: bool>(paths: &[PathBuf]) -> io::Result<Vec<Token>> {
    let [path] = paths else { return Ok(Vec::new()) };
    let read = || {
        let bytes = read_bounded(path)?;
        check_mode(path, ALLOW_READABLE)?;
        let text = String::from_utf8_lossy(&bytes);
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let lines = lines.filter(|it| !it.is_empty() && !it.starts_with('#'));
        let tokens: Option<Vec<_>> = lines.map(parse_token).collect();
        if tokens.iter().flatten().any(|(_, token)| token.starts_with(['"', '\''])) {
            let path = path.display();
            log::warn!(
                "{path}: a token starts with a quote, which clients must send as part of it"
            );
        }
        tokens.filter(|tokens| !tokens.is_empty()).ok_or_else(|| {
            let why = format!(
                "it must have a token on each line, of at least {MIN_TOKEN_BYTES} letters and digits, such as \
                 `openssl rand -hex 32` prints"
            );
            Error::new(ErrorKind::InvalidData, why)
        })
    };
    read().map_err(|error| named(path, &error))
}

fn parse_token(line: &str) -> Option<Token> {
    let (role, token) = match line.split_once([' ', '\t']) {
        Some(("operator", token)) => (Role::Operator, token.trim_start()),
        _ => (Role::Client, line),
    };
    let is_valid = token.len() >= MIN_TOKEN_BYTES && token.bytes().all(|it| it.is_ascii_graphic());
    is_valid.then(|| (role, token.to_owned()))
}

#[cfg(unix)]
fn check_mode(path: &std::path::Path, allow_readable: bool) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let data = std::fs::metadata(path)?;
    let others = if data.is_file() { data.permissions().mode() & 0o007 } else { 0 };
    let why = if others & 0o002 != 0 {
        "every user on this machine can write it: protect it with `chmod 600`"
    } else if others != 0 && !allow_readable {
        "every user on this machine can read it: protect it with `chmod 600`, or pass \
         --allow-readable-secrets for a secret mounted into a container"
    } else {
        return Ok(());
    };
    Err(Error::new(ErrorKind::PermissionDenied, why))
}

#[cfg(not(unix))]
fn check_mode(_: &std::path::Path, _: bool) -> io::Result<()> {
    Ok(())
}

/// Shorter tokens could be guessed.
const MIN_TOKEN_BYTES: usize = 16;
