//! Access control by token, certificate, host and origin.

use std::io::{self, Error, ErrorKind};
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use axum::response::IntoResponse as _;
use chacha20::{R20, hchacha};
use coracle::Key;
use coracle_server::Keyring;
use subtle::ConstantTimeEq as _;
use tokio::sync::watch;
use tokio::time::sleep;

use super::client_certificate::Certified;
use super::files::{Reload, Watched, check_mode, named, read_bounded, text};
use super::settings::{Settings, Tokens};
use crate::reply::Problem;

/// Decides which requests are allowed.
pub struct Access {
    tokens: Source,
    /// Signals that the tokens have changed.
    changes: watch::Sender<()>,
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

type Token = (Role, Arc<str>);

/// The token that a request relies on, for as long as it runs.
#[derive(Clone)]
pub struct Grant {
    token: Arc<str>,
    needs: Role,
}

/// The permissions of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    /// May only read the status, the health and the metrics.
    Monitor,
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
                let (file, allow_readable) = (path.clone(), settings.allow_readable_secrets);
                let read =
                    move || read_tokens(&file, allow_readable).map_err(|it| named(&file, &it));
                Source::File(Arc::new(Watched::open(vec![path.clone()], read)?))
            }
            Tokens::Keys(keys) => {
                Source::Keys(Derived { keys: keys.clone(), last: Mutex::new(None) })
            }
        };
        let takes_certificates = settings.client_authorities.is_some();
        let (changes, hosts) = (watch::Sender::new(()), settings.hosts.clone());
        Ok(Self { tokens, changes, is_local, hosts, takes_certificates })
    }

    /// Whether neither a token nor a certificate is needed.
    pub const fn is_open(&self) -> bool {
        matches!(self.tokens, Source::Open) && !self.takes_certificates
    }

    /// Appends a token to a URL as its fragment, which the live page reads and browsers never send.
    pub fn link(&self, address: &str) -> String {
        let tokens = self.tokens();
        match tokens.iter().filter(|(role, _)| *role >= Role::Client).min_by_key(|(role, _)| *role)
        {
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

    /// Checks a request. Returns the token that allows it, unless it needs none.
    ///
    /// # Errors
    /// The response, if the request is not allowed.
    pub fn admit<B>(&self, request: &Request<B>) -> Result<Option<Grant>, Box<Response<Body>>> {
        let refused =
            |why: &str| Err(Problem::new(StatusCode::FORBIDDEN, why).into_response().into());
        if let Some(why) = self.foreign(request) {
            return refused(why);
        }
        let Some(needs) = needed_role(request).filter(|_| !self.is_open()) else { return Ok(None) };
        let certified = request.extensions().get::<Certified>().map(|_| Role::Client);
        if certified >= Some(needs) {
            return Ok(None);
        }
        let given = request.headers().get(header::AUTHORIZATION);
        match (given.and_then(bearer).and_then(|given| self.find(given)), certified) {
            (Some((role, token)), _) if role >= needs => return Ok(Some(Grant { token, needs })),
            (None, None) => {}
            _ if needs == Role::Operator => {
                return refused(
                    "this needs an operator's token: that of `coracle key http-operator`, or a line \
                     `operator TOKEN` in the token file",
                );
            }
            _ => {
                return refused(
                    "a monitoring token allows only /metrics, /v1/status and /v1/health",
                );
            }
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
        Err(response.into())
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

    /// Checks that a token allows what a client may do.
    pub fn grant(&self, token: &str) -> Option<Grant> {
        let (role, token) = self.find(token)?;
        (role >= Role::Client).then_some(Grant { token, needs: Role::Client })
    }

    /// Whether a token still allows what it did.
    pub fn honours(&self, Grant { token, needs }: &Grant) -> bool {
        self.tokens().iter().any(|(role, known)| known == token && role >= needs)
    }

    /// Waits until a condition holds. It is checked now, and after each change of the tokens.
    pub async fn until(&self, condition: impl Fn() -> bool) {
        // `self` owns the sender, so the channel cannot close.
        let _open = self.changes.subscribe().wait_for(|()| condition()).await.is_ok();
    }

    /// Signals changes of the tokens, for as long as the runtime runs. Other threads load them.
    pub async fn watch(&self, interval: Duration) {
        if matches!(self.tokens, Source::Open) {
            return;
        }
        loop {
            let seen = self.tokens();
            self.changes.send_replace(());
            while Arc::ptr_eq(&seen, &self.tokens()) {
                sleep(interval).await;
            }
        }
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

    /// This token with its highest role, if it is valid.
    fn find(&self, given: &str) -> Option<Token> {
        // Every token is compared, in constant time.
        let tokens = self.tokens();
        let known =
            tokens.iter().filter(|(_, token)| token.as_bytes().ct_eq(given.as_bytes()).into());
        known.max_by_key(|(role, _)| *role).cloned()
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
            let of_key = |key: Key| {
                let tokens = [monitor_token(&key), token(&key), operator_token(&key)];
                let roles = [Role::Monitor, Role::Client, Role::Operator].into_iter();
                roles.zip(tokens).filter_map(|(role, token)| Some((role, token?.into())))
            };
            (version, Arc::new(self.keys.keys().into_iter().flat_map(of_key).collect()))
        });
        Arc::clone(tokens)
    }
}

/// The token of all gateways of a cluster with this key. It is derived from the client key, which
/// cannot be recovered from it.
#[must_use]
pub fn token(key: &Key) -> Option<String> {
    let Some(Key::Client(secret)) = key.client() else { return None };
    Some(derive(secret, TOKEN_LABEL))
}

/// Like [`token`], but derived from the operator key. It also allows backups.
#[must_use]
pub fn operator_token(key: &Key) -> Option<String> {
    let Some(Key::Operator(secret)) = key.operator() else { return None };
    Some(derive(secret, TOKEN_LABEL))
}

/// Like [`token`], but it allows only `/metrics`, `/v1/status` and `/v1/health`. No other token can be
/// recovered from it.
#[must_use]
pub fn monitor_token(key: &Key) -> Option<String> {
    let Some(Key::Client(secret)) = key.client() else { return None };
    Some(derive(secret, MONITOR_LABEL))
}

fn derive(secret: [u8; 32], label: [u8; 16]) -> String {
    let token: [u8; 32] = hchacha::<R20>(&secret.into(), &label.into()).into();
    let digits = token.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

/// The least role that may make a request. Probes and the live page need none: the page contains no data.
fn needed_role<B>(request: &Request<B>) -> Option<Role> {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    match request.uri().path() {
        "/" | "/health" | "/ready" if is_read => None,
        path if is_read && path.starts_with("/page/") => None,
        "/metrics" | "/v1/status" | "/v1/health" if is_read => Some(Role::Monitor),
        "/v1/backup" => Some(Role::Operator),
        _ => Some(Role::Client),
    }
}

/// The hosts that a request names; HTTP/1.0 may name none. A malformed one matches nothing.
fn host<B>(request: &Request<B>) -> Vec<Authority> {
    let read = |value: &HeaderValue| Authority::try_from(value.as_bytes()).ok();
    let invalid = || Authority::from_static("invalid.");
    let named = request.headers().get_all(header::HOST).iter();
    let named = named.map(|value| read(value).unwrap_or_else(invalid));
    request.uri().authority().cloned().into_iter().chain(named).collect()
}

fn same(origin: &Authority, host: &Authority) -> bool {
    origin.as_str().eq_ignore_ascii_case(host.as_str())
}

fn bearer(value: &HeaderValue) -> Option<&str> {
    let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// Reads a file with a token on each line. Blank lines and comments are skipped.
fn read_tokens(path: &Path, allow_readable: bool) -> io::Result<Vec<Token>> {
    let bytes = read_bounded(path)?;
    check_mode(path, allow_readable)?;
    let text = text(&bytes)?;
    let refuse = |problem: &str| {
        let why = format!(
            "{problem}: it must have a token on each line, of at least {MIN_TOKEN_BYTES} letters and \
             digits, such as `openssl rand -hex 32` prints"
        );
        Error::new(ErrorKind::InvalidData, why)
    };
    let lines = (1..).zip(text.lines().map(str::trim));
    let tokens = lines
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
        .map(|(number, line)| {
            parse_token(line).ok_or_else(|| refuse(&format!("line {number} is invalid")))
        })
        .collect::<io::Result<Vec<_>>>()?;
    if tokens.iter().any(|(_, token)| token.starts_with(['"', '\''])) {
        let path = path.display();
        log::warn!("{path}: a token starts with a quote, which clients must send as part of it");
    }
    if tokens.is_empty() { Err(refuse("there is no token")) } else { Ok(tokens) }
}

fn parse_token(line: &str) -> Option<Token> {
    let words: Vec<_> = line.split_whitespace().collect();
    let (role, token, rest) = match words.as_slice() {
        ["operator", token, rest @ ..] => (Role::Operator, *token, rest),
        ["monitor", token, rest @ ..] => (Role::Monitor, *token, rest),
        [token, rest @ ..] => (Role::Client, *token, rest),
        [] => return None,
    };
    // A token may contain `#`, so a comment needs a space before it.
    if rest.first().is_some_and(|word| !word.starts_with('#')) {
        return None;
    }
    let is_valid = token.len() >= MIN_TOKEN_BYTES && token.bytes().all(|it| it.is_ascii_graphic());
    is_valid.then(|| (role, token.into()))
}

const TOKEN_LABEL: [u8; 16] = *b"coracle http key";
const MONITOR_LABEL: [u8; 16] = *b"coracle monitors";
/// Shorter tokens could be guessed.
const MIN_TOKEN_BYTES: usize = 16;
