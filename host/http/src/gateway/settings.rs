//! What a gateway is told, and its limits.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use coracle_machines::store::MAX_VALUE_BYTES;
use coracle_server::{Keyring, Staleness};

/// How a gateway is reached, and by whom.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// Where it listens.
    pub listen: SocketAddr,
    /// Who may ask.
    pub tokens: Tokens,
    /// Names by which browsers reach it, beside those of this machine: those of a proxy in front of it.
    pub hosts: Vec<String>,
    /// With it, only HTTPS is answered.
    pub certificate: Option<Certificate>,
    /// The most connections at a time.
    pub connections: usize,
    /// Where to report a token file or a certificate that has changed and cannot be loaded.
    pub staleness: Option<Staleness>,
    /// Accepts a token file that everybody on this machine may read, as containers mount secrets.
    pub allow_readable_secrets: bool,
}

impl Settings {
    /// Listens here, for every program of this machine.
    #[must_use]
    pub const fn new(listen: SocketAddr) -> Self {
        Self {
            listen,
            tokens: Tokens::None,
            hosts: Vec::new(),
            certificate: None,
            connections: MAX_CONNECTIONS,
            staleness: None,
            allow_readable_secrets: false,
        }
    }

    /// Whether only programs of this machine reach it.
    pub(super) fn are_local(&self) -> bool {
        self.listen.ip().to_canonical().is_loopback()
    }

    /// Whether other machines could ask without a token, which no gateway allows.
    #[must_use]
    pub fn lack_a_token(&self) -> bool {
        !self.are_local() && matches!(self.tokens, Tokens::None)
    }
}

/// The tokens that requests may bring.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Tokens {
    /// None is needed, so that only this machine may ask.
    None,
    /// One per line of a file, which is reloaded when it changes. `operator` before a token also allows backups.
    File(PathBuf),
    /// The [`token`](crate::token) or [`operator_token`](crate::operator_token) of any of these keys.
    Keys(Keyring),
}

/// Two files in PEM or DER, read again when they change.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The certificate, with those behind it that lead to a root.
    pub chain: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// The most connections that a gateway has by itself.
const MAX_CONNECTIONS: usize = 4096;
/// The most bytes of a request's first line and its headers.
pub const MAX_HEAD_BYTES: usize = 16 << 10;
/// The most bytes of a request's body.
pub const MAX_BODY_BYTES: usize = MAX_VALUE_BYTES;
/// The most bytes of long bodies, and of long answers, that are in memory at a time.
pub const MAX_HELD_BYTES: usize = 64 << 20;
/// What a body may have without counting there.
pub const SHORT_BYTES: usize = 16 << 10;

/// How long clients may take.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// From an answer, or the beginning, to the end of the next request's head. It is above the minute after
    /// which proxies usually close: they must be the first, or they send a request into a closed connection.
    pub head: Duration,
    /// For a request's body, as a whole.
    pub body: Duration,
    /// Without taking a byte of the answer.
    pub answer: Duration,
    /// How often files are looked at.
    pub look: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            head: Duration::from_secs(75),
            body: Duration::from_secs(30),
            answer: Duration::from_secs(30),
            look: Duration::from_secs(1),
        }
    }
}
